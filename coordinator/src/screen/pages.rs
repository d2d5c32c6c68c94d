//! The layer for facts of pages: `url.title`, `visit_story.author`.

use super::{Asker, add_gaps, corrections, facts, is_lasting};
use crate::query::{AnswerError, Merged};
use futures::future::{BoxFuture, try_join_all};
use std::collections::BTreeSet;
use std::sync::Arc;
use tidemark_model::data::calendar::SiteCalendars;
use tidemark_model::pages::site_lists;
use tidemark_model::plan::Plan;
use tidemark_model::query::Query;
use tidemark_model::query::stories::bylines::Bylines;
use tidemark_model::query::stories::codes::{all_codes, has_codes, has_odd_codes, has_split_codes};
use tidemark_model::query::stories::fields::{KnownPages, WantedPages};
use tidemark_model::query::stories::labels::Labels;
use tidemark_model::query::stories::regroup::{Regrouped, Regrouping};
use tidemark_model::query::stories::selection::Selection;
use tidemark_proto::v1;

/// Each lookup takes several rounds, and a permit on each node.
const LOOKUPS_AT_ONCE: usize = 4;

/// Answers a query that may name facts of pages.
pub(super) async fn ask(asker: &Asker, query: &v1::Query) -> Result<v1::Answer, AnswerError> {
    answer(asker, &asker.plan(query)?).await
}

/// Does the same for one that is planned already.
pub(super) fn answer<'a>(asker: &'a Asker, plan: &'a Plan) -> BoxFuture<'a, Result<v1::Answer, AnswerError>> {
    Box::pin(async move {
        if plan.stages.facts.is_none() {
            return answer_plain(asker, plan).await;
        }
        let Some(labels) = Labels::split(&plan.wire, &plan.query.site) else {
            return select_and_regroup(asker, (*plan.wire).clone(), &plan.query).await;
        };
        let mut answer = select_and_regroup(asker, labels.rows.clone(), &plan.query).await?;
        add_labels(asker, &plan.query, &labels, BTreeSet::new(), &mut answer).await?;
        Ok(answer)
    })
}

/// Adds the labels of a query to the answer for its rows. `sites` may have some without rows. They keep the lists of sites, and so the cached
/// facts, the same for all such queries.
pub(super) async fn add_labels(
    asker: &Asker,
    query: &Query,
    labels: &Labels,
    sites: BTreeSet<String>,
    answer: &mut v1::Answer,
) -> Result<(), AnswerError> {
    let lookup = match query.site.only() {
        Some(site) => Lookup::default()
            .with(site, facts::for_list(asker, site, &labels.urls(answer), &labels.facts()).await?),
        None => {
            let mut wanted = labels.pages(answer);
            for site in sites {
                wanted.urls.entry(site).or_default();
            }
            Lookup::run(asker, wanted).await?
        }
    };
    labels.insert(answer, &lookup.pages, &|bytes| asker.reserve(bytes))?;
    for gap in &lookup.gaps {
        add_gaps(answer, gap);
    }
    Ok(())
}

/// Like [`answer`], but it looks up only the pages whose views disagree.
pub(super) async fn answer_by_bylines(
    asker: &Asker,
    query: &v1::Query,
    bylines: &Bylines<'_>,
) -> Result<v1::Answer, AnswerError> {
    let plan = asker.plan(query)?;
    let mut corrected = BTreeSet::new();
    let mut gaps = Vec::new();
    for &fact in &bylines.facts {
        let found =
            corrections::in_days(asker, plan.query.site.name(), Bylines::days(&plan.query), fact).await?;
        let Some(found) = &*found else { return answer(asker, &plan).await };
        corrected.extend(found.corrections.names.values().map(|page| page.url.clone()));
        gaps.extend_from_slice(&found.gaps);
    }
    let parts: Result<Vec<Plan>, _> = bylines.parts(corrected).iter().map(|part| asker.plan(part)).collect();
    let mut all = match parts?.as_slice() {
        [only] => answer(asker, only).await?,
        parts => regroup(asker, parts).await?,
    };
    for gap in &gaps {
        add_gaps(&mut all, gap);
    }
    Ok(all)
}

/// Answers a plain query, with one row for all spellings of a code.
async fn answer_plain(asker: &Asker, plan: &Plan) -> Result<v1::Answer, AnswerError> {
    let answer = asker.answer(plan).await?;
    if has_odd_codes(&plan.wire, &answer) || splits_codes(asker, &plan.wire, &answer).await? {
        return regroup(asker, std::slice::from_ref(plan)).await;
    }
    Ok(answer)
}

/// Returns true if the nodes have several rows for one code, within the limit of their answer or beyond it.
pub(super) async fn splits_codes(
    asker: &Asker,
    query: &v1::Query,
    answer: &v1::Answer,
) -> Result<bool, AnswerError> {
    // An incomplete answer promises no whole rows, and a second query would wait for the same node again.
    if !has_codes(query) || !answer.facts.as_ref().is_some_and(|facts| facts.truncated && is_lasting(facts)) {
        return Ok(has_split_codes(query, answer));
    }
    let codes = all_codes(query);
    Ok(has_split_codes(&codes, &Box::pin(asker.ask(&codes)).await?))
}

async fn select_and_regroup(
    asker: &Asker,
    mut query: v1::Query,
    parsed: &Query,
) -> Result<v1::Answer, AnswerError> {
    let gaps = select(asker, &mut query, parsed).await?;
    let plan = asker.plan(&query)?;
    let mut answer =
        if plan.is_plain() { answer_plain(asker, &plan).await? } else { regroup(asker, &[plan]).await? };
    for gap in &gaps {
        add_gaps(&mut answer, gap);
    }
    Ok(answer)
}

/// Replaces filters on facts by a list of pages, if that pays. Returns the gaps of the search.
async fn select(asker: &Asker, query: &mut v1::Query, parsed: &Query) -> Result<Vec<v1::Facts>, AnswerError> {
    let Some(mut selection) = Selection::plan(query, parsed) else { return Ok(Vec::new()) };
    let listings =
        try_join_all(selection.listings.iter().map(|listing| asker.partial(listing, false))).await?;
    let mut gaps = Vec::new();
    for listed in listings {
        asker.reserve(selection.add_candidates(&listed.partial))?;
        gaps.push(listed.facts.clone());
    }
    let site = parsed.site.name();
    let lookup = if let Some(filters) = selection.search_filters(query)
        && let Some(matching) = facts::matching(asker, site, &filters).await?
    {
        Lookup::default().with(site, matching)
    } else {
        Lookup::run(asker, selection.pages()).await?
    };
    selection.narrow(query, &lookup.pages);
    Ok([gaps, lookup.gaps, lookup.lost].concat())
}

/// Returns one answer for the events of some queries, which have the same rows and columns.
async fn regroup(asker: &Asker, plans: &[Plan]) -> Result<v1::Answer, AnswerError> {
    let asking: Vec<_> = plans.iter().map(|plan| RowsByPage::ask(asker, plan)).collect();
    let parts = try_join_all(asking).await?;
    let bytes = parts.iter().map(|part| part.merged.regrouped_bytes()).sum();
    let merging = asker.job().compute(bytes, move |job| {
        let lease = job.empty_lease();
        merge_parts(&parts, &|bytes| {
            if job.is_abandoned() {
                Err(AnswerError::Failed)
            } else {
                lease.grow(bytes).map_err(AnswerError::from)
            }
        })
    });
    merging.await
}

fn merge_parts(parts: &[RowsByPage], reserve: Reserve<'_>) -> Result<v1::Answer, AnswerError> {
    let (first, others) = parts.split_first().ok_or(AnswerError::Failed)?;
    let mut rows = first.regroup(reserve)?;
    for other in others {
        rows.merge(&other.regroup(reserve)?);
    }
    let mut answer = first.plan.answer(rows, reserve)?;
    let v1::Facts { truncated, limit, errors, versus_until, .. } = answer.facts.take().unwrap_or_default();
    answer.facts = Some(v1::Facts { truncated, limit, errors, versus_until, ..first.merged.facts.clone() });
    for gap in others.iter().map(|part| &part.merged.facts).chain(parts.iter().flat_map(|part| &part.gaps)) {
        add_gaps(&mut answer, gap);
    }
    Ok(answer)
}

type Reserve<'a> = &'a dyn Fn(usize) -> Result<(), AnswerError>;

/// Rows of a query by page, and the facts of these pages.
struct RowsByPage {
    plan: Regrouping,
    merged: Arc<Merged>,
    calendars: Arc<SiteCalendars>,
    pages: KnownPages,
    gaps: Vec<v1::Facts>,
}

impl RowsByPage {
    async fn ask(asker: &Asker, Plan { wire, stages, query }: &Plan) -> Result<Self, AnswerError> {
        let mut plan = Regrouping::plan(
            wire,
            stages.facts.as_ref().unwrap_or(wire),
            Query::clone(query),
            asker.schema(),
        );
        let calendars = Arc::clone(asker.calendars());
        let merged = asker.partial(&plan.by_page, plan.packs_pages(&calendars)).await?;
        let found = corrections::in_rows(asker, &plan.by_page, &merged, &plan.counted_facts()).await?;
        plan.corrections = found.corrections;
        let mut wanted = WantedPages::default();
        plan.add_pages(&merged.partial, &mut wanted);
        if let Some(probed) = &merged.probe {
            plan.add_pages(&probed.partial, &mut wanted);
        }
        let Lookup { pages, gaps, lost } = Lookup::run(asker, wanted).await?;
        Ok(Self { plan, merged, calendars, pages, gaps: [found.gaps, gaps, lost].concat() })
    }

    fn regroup(&self, reserve: Reserve<'_>) -> Result<Regrouped, AnswerError> {
        let probed = self.merged.probe.as_deref().map(|probed| probed.page_rows(&self.calendars));
        self.plan.regroup(self.merged.page_rows(&self.calendars), probed, &self.pages, reserve)
    }
}

/// Facts of pages of any sites.
#[derive(Default)]
struct Lookup {
    pages: KnownPages,
    gaps: Vec<v1::Facts>,
    /// Gaps for pages whose facts are no longer stored. They change no number if the facts are only labels.
    lost: Vec<v1::Facts>,
}

impl Lookup {
    async fn run(asker: &Asker, wanted: WantedPages) -> Result<Self, AnswerError> {
        let mut lookup = Self::default();
        let wanted_facts = Vec::from_iter(wanted.facts.iter().copied());
        let sizes = wanted.urls.iter().map(|(site, urls)| (site.as_str(), urls.len()));
        for lists in
            site_lists(sizes, |site| asker.may_share_query(site), asker.calendars()).chunks(LOOKUPS_AT_ONCE)
        {
            let names = Vec::from_iter(lists.iter().map(|list| wanted.names(list)));
            let names =
                Vec::from_iter(names.iter().map(|names| Vec::from_iter(names.iter().map(|name| &**name))));
            let asking: Vec<_> = lists
                .iter()
                .zip(&names)
                .map(|(list, names)| facts::lookup(asker, list, names, &wanted_facts))
                .collect();
            for (list, pages) in lists.iter().zip(try_join_all(asking).await?) {
                lookup = lookup.with(list, pages);
            }
        }
        Ok(lookup)
    }

    fn with(mut self, sites: &str, pages: facts::Pages) -> Self {
        self.pages.add(sites, pages.by_url);
        self.gaps.extend(pages.gaps);
        self.lost.extend(pages.lost);
        self
    }
}
