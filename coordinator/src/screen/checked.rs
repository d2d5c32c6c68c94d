//! One query of a screen, from its check to its answer.
//!
//! Invariant: references read finished answers, so a link passes on only the rows that it may see.

mod live;

pub(crate) use live::LiveQuery;

use super::facts::FEW_PAGES;
use super::references::{self, Reference};
use super::{Asker, ScreenService, add_gaps, daily_visitors, goals, pages, past, revenue, site_limit, usual};
use crate::admission::{Held, rows_bytes, run_in_place};
use crate::query::link_scope::{LinkQuery, LinkScope, redact_error};
use crate::query::{AnswerError, QueryService, RefreshCache, has_long_range, request_bytes};
use futures::future::BoxFuture;
use prost::Message as _;
use std::borrow::Cow;
use std::future::poll_fn;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::Granularity;
use tidemark_model::plan::Plan;
use tidemark_model::query::QueryError;
use tidemark_model::query::SiteSelection;
use tidemark_model::query::stories::codes::{has_codes, has_odd_codes};
use tidemark_model::query::stories::funnel::refuse_moments;
use tidemark_model::query::stories::hints::{may_have_hints, sender_hint};
use tidemark_model::query::stories::labels::Labels;
use tidemark_model::query::stories::revenue::NetRevenue;
use tidemark_model::usual::counted::ComparedCount;
use tidemark_proto::v1;
use tidemark_server::access::Caller;

/// Valid query that its caller may ask. It stays valid as time passes, apart from limits on its size.
#[derive(Clone)]
pub(crate) struct CheckedQuery {
    /// With the filters of a link, and without references.
    pub(crate) plan: Plan,
    pub(crate) references: Vec<Reference>,
    /// True if the first answer may take seconds.
    pub(crate) is_long: bool,
    /// True if the answer comes straight from the nodes, so that no copy of it is needed.
    is_direct: bool,
    /// True if [`finish_direct`](Self::finish_direct) also leaves each answer as it is, unless `compared` raises a doubt.
    needs_only_nodes: bool,
    compared: Option<ComparedCount>,
    is_in_screen: bool,
    link_scope: Option<LinkScope>,
    /// Settings of owners under which the plan was made, if they are known.
    settings_digest: Option<u64>,
}

impl ScreenService {
    /// Checks a query. `earlier` has the queries before it, if it is a part of a screen.
    pub(crate) fn check(
        &self,
        query: &v1::Query,
        earlier: Option<&[Result<CheckedQuery, AnswerError>]>,
        caller: &Caller,
    ) -> Result<CheckedQuery, AnswerError> {
        let mut query = query.clone();
        let sources: Vec<_> = earlier
            .unwrap_or_default()
            .iter()
            .map(|source| source.as_ref().map(CheckedQuery::wire))
            .collect();
        let references = references::take(&mut query, &sources)?;
        if query.uncorrected && LinkScope::for_caller(caller).is_some() {
            return Err(QueryError::new("uncorrected", "is not for shared links: leave it out").into());
        }
        let followed = self.queries.followed();
        let plan = self.queries.plan_with(
            &followed,
            query.uncorrected,
            &*self.queries.restrict(&query, caller)?,
            self.queries.now(),
        )?;
        refuse_moments(&plan.query)?;
        self.queries.authorize(&plan.query, caller)?;
        Ok(CheckedQuery {
            settings_digest: (!query.uncorrected).then(|| followed.digest(plan.query.site.name())),
            ..CheckedQuery::new(
                plan,
                references,
                earlier.is_some(),
                LinkScope::for_caller(caller),
                self.queries.schema(),
            )
        })
    }
}

impl CheckedQuery {
    fn new(
        plan: Plan,
        references: Vec<Reference>,
        is_in_screen: bool,
        link_scope: Option<LinkScope>,
        schema: &Schema,
    ) -> Self {
        let is_direct = plan.is_plain() && references.is_empty();
        let needs_only_nodes = is_direct
            && link_scope.is_none()
            && !has_codes(&plan.wire)
            && NetRevenue::for_query(&plan.wire, schema).is_none()
            && !may_have_hints(&plan.wire, schema);
        Self {
            is_long: has_long_range(&plan.query),
            is_direct,
            needs_only_nodes,
            compared: needs_only_nodes.then(|| ComparedCount::new(&plan.wire, &plan.query, schema)).flatten(),
            is_in_screen,
            link_scope,
            settings_digest: None,
            plan,
            references,
        }
    }

    /// Divides a short list until now into its labels and its rows, if those need no other layer.
    fn without_labels(&self, queries: &QueryService) -> Option<(Labels, Self)> {
        let Plan { wire, query, .. } = &self.plan;
        let is_short =
            query.site.only().is_some() && query.granularity == Granularity::All && query.limit <= FEW_PAGES;
        if !is_short
            || self.plan.stages.per_site
            || past::range(query).is_some()
            || may_have_hints(wire, queries.schema())
        {
            return None;
        }
        let labels = Labels::split(wire, &query.site)?;
        let plan = queries.plan(&labels.rows, query.as_of).ok()?;
        let rows =
            Self::new(plan, self.references.clone(), self.is_in_screen, self.link_scope, queries.schema());
        rows.needs_only_nodes.then_some((labels, rows))
    }

    pub(crate) fn site(&self) -> &SiteSelection {
        &self.plan.query.site
    }

    pub(crate) fn wire(&self) -> &v1::Query {
        &self.plan.wire
    }

    /// Answers once. `sources` has an answer for each reference.
    pub(super) async fn answer(
        &self,
        asker: &Asker,
        sources: &[&v1::Answer],
    ) -> Result<Held<v1::Answer>, AnswerError> {
        let answering = async {
            let current = self.renewed(asker)?;
            let mut answer = if self.is_direct {
                current.answer_directly(asker).await?
            } else {
                current.compose(asker, sources).await?
            };
            if !self.is_in_screen && self.link_scope.is_none() {
                let hint = sender_hint(self.wire(), asker.schema(), &answer.value);
                answer.value.facts.get_or_insert_default().hints.extend(hint.map(str::to_owned));
            }
            let facts = answer.value.facts.get_or_insert_default();
            facts.daily_visitors =
                daily_visitors::are_added_up(asker, &current.plan.query, facts).await == Some(true);
            asker.note_corrections(&current.plan, facts);
            Ok(answer)
        };
        answering.await.map_err(|error| self.redact(error))
    }

    /// Returns the query at the time of an evaluation, as all further steps need it.
    fn renewed(&self, asker: &Asker) -> Result<Self, AnswerError> {
        let settings_digest = Some(asker.settings_digest(self.site().name()));
        let plan = if settings_digest == self.settings_digest {
            asker.renew(&self.plan)?
        } else {
            asker.plan(self.wire())?
        };
        Ok(Self { plan, settings_digest, ..self.clone() })
    }

    async fn answer_directly(&self, asker: &Asker) -> Result<Held<v1::Answer>, AnswerError> {
        let _request = asker.job().lease(request_bytes(self.wire(), &self.wire().filters))?;
        let is_long = self.plan.query.is_part() || (self.is_in_screen && self.is_long);
        let timeout = if is_long { asker.long_timeout() } else { asker.timeout() };
        let answer = asker.service().answer_plain(asker.job(), &self.plan, timeout).await?;
        self.finish_direct(asker, answer).await
    }

    /// Finishes an answer of the nodes. The few with refunds, several currencies or odd codes need the layers after all.
    async fn finish_direct(
        &self,
        asker: &Asker,
        mut answer: Held<v1::Answer>,
    ) -> Result<Held<v1::Answer>, AnswerError> {
        if (self.is_in_screen && has_odd_codes(self.wire(), &answer.value))
            || pages::splits_codes(asker, self.wire(), &answer.value).await?
            || revenue::may_be_wrong(asker, self.wire(), &mut answer.value).await?
        {
            drop(answer);
            return Box::pin(self.compose(asker, &[])).await;
        }
        self.finish(asker, &self.plan, answer).await
    }

    /// Resolves the references, and asks the layers.
    async fn compose(&self, asker: &Asker, sources: &[&v1::Answer]) -> Result<Held<v1::Answer>, AnswerError> {
        debug_assert_eq!(self.references.len(), sources.len());
        // A conversion has no author or tag, so a link selects it by the story that gets its credit.
        let asker = if self.plan.stages.goal.is_some() { &asker.unscoped() } else { asker };
        let mut query = Cow::Borrowed(self.wire());
        for (reference, source) in self.references.iter().zip(sources) {
            reference.resolve(query.to_mut(), source);
        }
        let _request = asker.job().lease(request_bytes(&*query, &query.filters))?;
        let plan = if sources.is_empty() { &self.plan } else { &asker.plan(&query)? };
        let answer = ask_layers(asker, plan).await?;
        let lease = asker.job().lease(rows_bytes(&answer.rows) + 2 * answer.encoded_len())?;
        let mut answer = self.finish(asker, plan, asker.job().hold(answer, lease)).await?;
        for facts in sources.iter().filter_map(|source| source.facts.as_ref()) {
            add_gaps(&mut answer.value, facts);
        }
        Ok(answer)
    }

    async fn finish(
        &self,
        asker: &Asker,
        plan: &Plan,
        mut answer: Held<v1::Answer>,
    ) -> Result<Held<v1::Answer>, AnswerError> {
        if self.link_scope.is_some() && plan.stages.goal.is_none() {
            answer = keep_viewed(asker, plan, answer).await?;
        }
        if !plan.wire.versus.is_empty() {
            let checking = Box::pin(usual::check_basis(asker, plan, &mut answer.value));
            if self.is_in_screen {
                checking.await;
            } else {
                // Past days have a longer time limit than the caller of a single query expects.
                _ = tokio::time::timeout(asker.timeout(), checking).await;
            }
        }
        goals::add_hints(&plan.wire, asker.schema(), &mut answer.value);
        // Before the redaction, which hides the causes of gaps.
        asker.poll_unless_lasting(answer.value.facts.as_ref());
        if let Some(scope) = self.link_scope {
            answer.value = scope.redact_answer(answer.value);
        }
        Ok(answer)
    }

    fn redact(&self, error: AnswerError) -> AnswerError {
        if self.link_scope.is_some() { redact_error(error) } else { error }
    }
}

/// Boxed, so that direct queries need no space for the layers.
fn ask_layers<'a>(asker: &'a Asker, plan: &'a Plan) -> BoxFuture<'a, Result<v1::Answer, AnswerError>> {
    Box::pin(site_limit::answer(asker, plan))
}

/// See [`LinkQuery::keep_viewed`].
async fn keep_viewed(
    asker: &Asker,
    plan: &Plan,
    answer: Held<v1::Answer>,
) -> Result<Held<v1::Answer>, AnswerError> {
    let Held { value, lease, job } = answer;
    let ask = |further: v1::Query| {
        let lease = &lease;
        async move {
            let further = asker.plan(&further)?;
            if !further.is_plain() {
                let answer = ask_layers(asker, &further).await?;
                lease.grow(rows_bytes(&answer.rows))?;
                return Ok(answer);
            }
            let mut cache = RefreshCache::unnamed();
            let answer = asker.service().refresh::<v1::Answer>(asker.job(), &further, &mut cache).await?;
            let answer = answer.ok_or(AnswerError::Failed)?;
            lease.absorb(&answer.lease);
            Ok(answer.value)
        }
    };
    let link_query = LinkQuery {
        wire: &plan.wire,
        parsed: &plan.query,
        scope: asker.scope(),
        schema: asker.schema(),
        ask,
    };
    let viewed = {
        let mut keeping = Box::pin(link_query.keep_viewed(value));
        poll_fn(|context| run_in_place(lease.bytes(), || keeping.as_mut().poll(context))).await?
    };
    Ok(job.hold(viewed, lease))
}
