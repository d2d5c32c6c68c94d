//! One query of an upstream.

use super::fallback;
use super::pace::Delay;
use super::version::AnswerVersion;
use crate::admission::{Held, Job, run_in_place};
use crate::metrics::CoordinatorMetrics;
use crate::query::{AnswerError, BUSY_RETRY, QueryService};
use crate::screen::{Asker, CheckedQuery, LiveQuery, is_lasting, source_failed};
use futures::FutureExt as _;
use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::query::change::{EncodedAnswer, QueryFingerprint};
use tidemark_proto::v1;
use tokio::time::Instant;

/// Minimum interval at which an incomplete answer is retried.
const INCOMPLETE_RETRY: Duration = Duration::from_secs(1);
/// Time for which a refused query is retried. Then it fails, so that no subscriber takes an old answer for the current one.
pub(super) const BUSY_PATIENCE: Duration = Duration::from_secs(10);
/// The same for the memory of the first answer, for which the caller is waiting.
const FIRST_PATIENCE: Duration = Duration::from_millis(200);
/// Pause after a query of a screen has failed.
const FAILED_RETRY: Duration = Duration::from_secs(5);
/// The same if it was too large, which is expensive to find out.
const TOO_LARGE_RETRY: Duration = Duration::from_secs(300);

/// Newest answer of a query, or the reason that it has none.
pub(super) type CardState = Result<Arc<AnswerVersion>, Arc<AnswerError>>;

/// States of the queries that an upstream refers to, by their position in the request.
pub(super) type SourceStates = BTreeMap<usize, CardState>;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Health {
    /// The answer changes only with time, or with a notification from the own nodes.
    Settled,
    /// The same, but the facts beside its pages may be old, and get a check at this time.
    Unchecked {
        until: Instant,
    },
    /// Data is missing, another region has answered, or an inner query has reused an old result.
    Unsettled,
    Refused {
        since: Instant,
    },
    Failed {
        until: Instant,
    },
}

/// Outcome of an update.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Progress {
    Changed,
    Unchanged,
}

impl Progress {
    fn name(self) -> &'static str {
        match self {
            Self::Changed => "changed",
            Self::Unchanged => "unchanged",
        }
    }
}

pub(super) struct Card {
    /// Position in the group.
    pub(super) at: usize,
    /// Number of changes that the upstream had seen when the last update began.
    pub(super) changes: u64,
    /// Position of a source in the request.
    fallback_for: Option<usize>,
    pub(super) query: Box<LiveQuery>,
    pub(super) health: Health,
    fingerprint: QueryFingerprint,
    /// Outlives a failure, so that the numbers of versions stay consecutive.
    newest: Option<Arc<AnswerVersion>>,
    /// True while subscribers have an error in place of `newest`.
    shows_error: bool,
}

impl Card {
    pub(super) fn new(
        at: usize,
        query: CheckedQuery,
        fallback_for: Option<usize>,
        queries: &QueryService,
    ) -> Self {
        let fingerprint = QueryFingerprint::of(query.wire());
        Self {
            at,
            changes: 0,
            fallback_for,
            query: Box::new(LiveQuery::new(query, queries)),
            health: Health::Settled,
            fingerprint,
            newest: None,
            shows_error: false,
        }
    }

    /// Returns the time at which the query is repeated even without a change.
    pub(super) fn retry_at(&self, interval: Duration) -> Option<Instant> {
        match self.health {
            Health::Settled => None,
            Health::Unsettled => Some(Instant::now() + INCOMPLETE_RETRY.max(interval)),
            Health::Refused { .. } => Some(Instant::now() + BUSY_RETRY),
            Health::Unchecked { until } | Health::Failed { until } => Some(until),
        }
    }

    /// Returns true if the card takes part in a round after this number of changes.
    pub(super) fn is_due(&self, changes: u64) -> bool {
        match self.health {
            Health::Settled => self.changes < changes,
            Health::Unchecked { until } => self.changes < changes || until <= Instant::now(),
            Health::Unsettled | Health::Refused { .. } => true,
            Health::Failed { until } => until <= Instant::now(),
        }
    }

    fn state(&self) -> Option<CardState> {
        self.newest.clone().map(Ok)
    }

    /// Returns true if the newest answer may have waited for a failed node.
    pub(super) fn lacks_nodes(&self) -> bool {
        self.health == Health::Unsettled
            && self.newest.as_ref().is_some_and(|newest| !is_lasting(&newest.answer.facts))
    }

    /// Repeats the query. Returns the state to publish, if it is new.
    pub(super) async fn update(
        &mut self,
        asker: &Asker,
        sources: &SourceStates,
        delay: &Delay,
        metrics: &CoordinatorMetrics,
    ) -> Option<CardState> {
        // A panic must not leave subscribers with an answer that looks current.
        let updated = AssertUnwindSafe(self.try_update(asker, sources, delay)).catch_unwind().await;
        let error = match updated.unwrap_or(Err(AnswerError::Failed)) {
            Ok(progress) => {
                metrics.subscription_answers.with([progress.name()]).inc();
                let has_recovered = std::mem::take(&mut self.shows_error);
                return self.state().filter(|_| progress == Progress::Changed || has_recovered);
            }
            Err(error) => error,
        };
        self.query.clear();
        let since = if let Health::Refused { since } = self.health { since } else { Instant::now() };
        if since.elapsed() < self.patience(&error) {
            self.health = Health::Refused { since };
            return None;
        }
        metrics.subscriptions_refused.add(error.retry_after().is_some().into());
        let pause = if error.is_too_large() { TOO_LARGE_RETRY } else { FAILED_RETRY };
        self.health = Health::Failed { until: Instant::now() + pause };
        self.shows_error = true;
        Some(Err(Arc::new(error)))
    }

    /// Returns the time for which a query is retried after this error.
    fn patience(&self, error: &AnswerError) -> Duration {
        match error {
            _ if self.shows_error || error.retry_after().is_none() => Duration::ZERO,
            AnswerError::Memory(_) if self.newest.is_none() => FIRST_PATIENCE,
            _ => BUSY_PATIENCE,
        }
    }

    async fn try_update(
        &mut self,
        asker: &Asker,
        states: &SourceStates,
        delay: &Delay,
    ) -> Result<Progress, AnswerError> {
        if !self.is_needed(states)? {
            self.query.clear();
            self.health = Health::Settled;
            let answer = asker.job().hold(fallback::unneeded().into(), asker.job().empty_lease());
            return self.advance(answer, QueryFingerprint::of(&v1::Query::default()));
        }
        let mut sources = Vec::new();
        for reference in &self.query.checked.references {
            sources
                .push(states[&reference.source].as_ref().map_err(|error| source_failed(error))?.decoded()?);
        }
        let progress = match self.query.update(asker, &sources).await? {
            Some(mut answer) => {
                answer.value.facts.delay_ms = delay.current_ms();
                self.advance(answer, self.fingerprint)?
            }
            None => self.renew_delay(asker.job(), delay.current_ms())?,
        };
        self.health = match self.query.awaited_check() {
            Some(until) => Health::Unchecked { until },
            None if self.query.needs_polling() => Health::Unsettled,
            None => Health::Settled,
        };
        Ok(progress)
    }

    /// Returns false for a fallback whose source has something to show.
    fn is_needed(&self, states: &SourceStates) -> Result<bool, AnswerError> {
        match self.fallback_for.map(|position| &states[&position]) {
            Some(Ok(version)) => Ok(fallback::is_needed(version.decoded()?)),
            Some(Err(_)) => Ok(false),
            None => Ok(true),
        }
    }

    /// Makes a version with the same numbers, if the newest one tells another delay.
    fn renew_delay(&mut self, job: &Job, delay_ms: u32) -> Result<Progress, AnswerError> {
        let outdated = self.newest.as_ref().filter(|newest| newest.answer.facts.delay_ms != delay_ms);
        let Some(newest) = outdated else { return Ok(Progress::Unchanged) };
        let answer =
            EncodedAnswer { facts: v1::Facts { delay_ms, ..newest.facts_now() }, ..newest.answer.clone() };
        self.advance(job.hold(answer, job.empty_lease()), self.fingerprint)
    }

    fn advance(
        &mut self,
        answer: Held<EncodedAnswer>,
        fingerprint: QueryFingerprint,
    ) -> Result<Progress, AnswerError> {
        let bytes = answer.value.rows.heap_bytes();
        let version = run_in_place(bytes, || {
            AnswerVersion::after(self.newest.as_deref(), answer, fingerprint, Instant::now())
        });
        let Some(version) = version? else { return Ok(Progress::Unchanged) };
        self.newest = Some(Arc::new(version));
        Ok(Progress::Changed)
    }
}
