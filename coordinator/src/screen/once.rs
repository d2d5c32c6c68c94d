//! Answers a query or a screen once.
//!
//! The queries about one site are one job, with one permit. They start in one task, so that they reach the nodes together.

use super::{Asker, CheckedQuery, MAX_QUERIES, ScreenService, source_failed};
use crate::admission::{Held, Reader};
use crate::query::{AnswerError, link_scope};
use futures::future::join_all;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::query::QueryError;
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::explain::Step;
use tokio::sync::SetOnce;
use tokio::time::Instant;

type Outcome = Result<Held<v1::Answer>, AnswerError>;
/// By site, and by `uncorrected`.
type Askers = BTreeMap<(String, bool), Result<Asker, AnswerError>>;

impl ScreenService {
    /// Answers a query. `caller_timeout` shortens the configured time limit.
    pub(crate) async fn answer(
        self: &Arc<Self>,
        query: &v1::Query,
        caller: &Caller,
        caller_timeout: Option<Duration>,
    ) -> Outcome {
        let start = Instant::now();
        let answering = Box::pin(async {
            let query = self.check(query, None, caller)?;
            self.queries.peers().wait_for_settings().await;
            query.answer(&self.asker(&query, caller, caller_timeout)?, &[]).await
        });
        let outcome: Outcome = answering.await;
        self.queries.count(outcome.as_ref(), start);
        outcome
    }

    /// Answers a query, and reports its steps. The route must require a token for all sites: sites share files, so the number and size of
    /// files, and even the choice of a strategy, show the traffic of other sites.
    pub(crate) async fn explain(
        self: &Arc<Self>,
        query: &v1::Query,
        caller: &Caller,
        caller_timeout: Option<Duration>,
    ) -> Result<Held<v1::Explanation>, AnswerError> {
        let root = Step::root();
        let answering = self.answer(query, caller, caller_timeout);
        let answer = root.run(async { Step::new("query").run(answering).await }).await?;
        Ok(answer
            .job
            .hold(v1::Explanation { answer: Some(answer.value), plan: root.to_wire() }, answer.lease))
    }

    /// Answers a screen in one message.
    pub(crate) async fn answer_screen(
        self: &Arc<Self>,
        screen: &v1::Screen,
        caller: &Caller,
        caller_timeout: Option<Duration>,
    ) -> Result<Held<v1::ScreenReply>, AnswerError> {
        let mut root = Step::default();
        if screen.explain {
            self.queries.authorize_sites(None, caller)?;
            root = Step::root();
        }
        let answers = root.run(self.answer_all(&screen.queries, caller, caller_timeout)).await?;
        // The first site pays for the reply.
        let first = answers.iter().flatten().next();
        let job = first
            .map_or_else(|| self.queries.job(&Reader::without_site(caller)), |answer| answer.job.clone());
        let memory = job.empty_lease();
        let mut outcomes = Vec::new();
        for answer in answers {
            let answer = answer.and_then(|Held { value, lease, .. }| {
                let bytes = lease.bytes();
                drop(lease);
                memory.grow(bytes)?;
                Ok(value)
            });
            outcomes.push(match answer {
                Ok(answer) => v1::Outcome { answer: Some(answer), failure: None },
                Err(error) => v1::Outcome { answer: None, failure: Some(error.into()) },
            });
        }
        Ok(job.hold(v1::ScreenReply { outcomes, plan: root.to_wire() }, memory))
    }

    /// Returns the outcome of each query.
    ///
    /// # Errors
    /// If the number of queries is wrong, the caller may not ask about one of the sites, or none of them is admitted.
    pub(crate) async fn answer_all(
        self: &Arc<Self>,
        queries: &[v1::Query],
        caller: &Caller,
        caller_timeout: Option<Duration>,
    ) -> Result<Vec<Outcome>, AnswerError> {
        let start = Instant::now();
        let queries =
            self.check_all(queries, caller).inspect_err(|error| self.queries.count(Err(error), start))?;
        self.queries.peers().wait_for_settings().await;
        let askers = self
            .askers(&queries, caller, caller_timeout)
            .inspect_err(|error| self.queries.count(Err(error), start))?;
        let outcomes: Vec<SetOnce<Outcome>> = queries.iter().map(|_| SetOnce::new()).collect();
        let mut answering = Vec::new();
        for (at, query) in queries.iter().enumerate() {
            let step = Step::new(format_args!("query {at}"));
            let outcome = Box::pin(answer_after_sources(query, &askers, &outcomes));
            let place = &outcomes[at];
            answering.push(async move {
                let outcome = step.run(outcome).await;
                self.queries.count(outcome.as_ref(), start);
                // Only this future sets the place.
                let _ = place.set(outcome);
            });
        }
        join_all(answering).await;
        Ok(outcomes.into_iter().filter_map(SetOnce::into_inner).collect())
    }

    fn check_all(
        &self,
        queries: &[v1::Query],
        caller: &Caller,
    ) -> Result<Vec<Result<CheckedQuery, AnswerError>>, AnswerError> {
        if !(1..=MAX_QUERIES).contains(&queries.len()) {
            let message = format!("has {} entries: give 1 to {MAX_QUERIES}", queries.len());
            return Err(QueryError::new("queries", message).into());
        }
        let mut checked = Vec::new();
        for query in queries {
            match self.check(query, Some(&checked), caller) {
                Err(error @ AnswerError::Forbidden(_)) => return Err(error),
                outcome => checked.push(outcome),
            }
        }
        Ok(checked)
    }

    /// Admits each site of a screen.
    fn askers(
        self: &Arc<Self>,
        queries: &[Result<CheckedQuery, AnswerError>],
        caller: &Caller,
        caller_timeout: Option<Duration>,
    ) -> Result<Askers, AnswerError> {
        let mut askers = Askers::new();
        for query in queries.iter().flatten() {
            askers.entry(asker_key(query)).or_insert_with(|| self.asker(query, caller, caller_timeout));
        }
        if askers.values().all(Result::is_err)
            && let Some((_, Err(refusal))) = askers.pop_first()
        {
            return Err(refusal);
        }
        for asker in askers.values().flatten() {
            self.share_snapshot(asker.job());
        }
        Ok(askers)
    }

    fn asker(
        self: &Arc<Self>,
        query: &CheckedQuery,
        caller: &Caller,
        caller_timeout: Option<Duration>,
    ) -> Result<Asker, AnswerError> {
        let job = self.queries.admit_for(&Reader::new(query.site().name(), caller))?;
        Ok(Asker::new(
            self,
            job,
            link_scope::filters(caller).to_vec(),
            query.wire().uncorrected,
            caller_timeout,
        ))
    }
}

fn asker_key(query: &CheckedQuery) -> (String, bool) {
    (query.site().name().to_owned(), query.wire().uncorrected)
}

async fn answer_after_sources(
    query: &Result<CheckedQuery, AnswerError>,
    askers: &Askers,
    outcomes: &[SetOnce<Outcome>],
) -> Outcome {
    let query = query.as_ref().map_err(Clone::clone)?;
    let asker = askers[&asker_key(query)].clone()?;
    let mut sources = Vec::new();
    for reference in &query.references {
        let source = outcomes[reference.source].wait().await;
        sources.push(&source.as_ref().map_err(source_failed)?.value);
    }
    query.answer(&asker, &sources).await
}
