//! One query of an upstream.
//!
//! Owns: its newest version, and the retries after its errors.
//! Does not own: the times of its updates, and publishing them (`live::upstream`).

use super::fallback;
use super::pace::Delay;
use super::version::AnswerVersion;
use crate::admission::Held;
use crate::metrics::CoordinatorMetrics;
use crate::query::{AnswerError, BUSY_RETRY};
use crate::screen::{Asker, CheckedQuery, LiveQuery, source_failed};
use futures::FutureExt as _;
use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::query::change::QueryFingerprint;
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
    /// Data is missing, or another region has answered.
    Unsettled,
    Refused {
        since: Instant,
    },
    Failed {
        until: Instant,
    },
}

pub(super) struct Card {
    /// Position in the group.
    pub(super) at: usize,
    /// Number of changes that the upstream had seen when the last update began.
    pub(super) changes: u64,
    /// Position of a source in the request.
    fallback_for: Option<usize>,
    pub(super) query: LiveQuery,
    pub(super) health: Health,
    fingerprint: QueryFingerprint,
    /// Outlives a failure, so that the numbers of versions stay consecutive.
    newest: Option<Arc<AnswerVersion>>,
    /// True while subscribers have an error in place of `newest`.
    shows_error: bool,
}

impl Card {
    pub(super) fn new(at: usize, query: CheckedQuery, fallback_for: Option<usize>) -> Self {
        let fingerprint = QueryFingerprint::of(&query.wire);
        Self {
            at,
            changes: 0,
            fallback_for,
            query: LiveQuery::new(query),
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
            Health::Failed { until } => Some(until),
        }
    }

    /// Returns true if the card takes part in a round after this number of changes.
    pub(super) fn is_due(&self, changes: u64) -> bool {
        match self.health {
            Health::Settled => self.changes < changes,
            Health::Unsettled | Health::Refused { .. } => true,
            Health::Failed { until } => until <= Instant::now(),
        }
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
            Ok(has_changed) => {
                metrics.subscription_answers.with([if has_changed { "changed" } else { "unchanged" }]).inc();
                let has_recovered = std::mem::take(&mut self.shows_error);
                return self.newest.clone().filter(|_| has_changed || has_recovered).map(Ok);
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

    /// Returns `true` if there is a new version.
    async fn try_update(
        &mut self,
        asker: &Asker,
        states: &SourceStates,
        delay: &Delay,
    ) -> Result<bool, AnswerError> {
        let started = Instant::now();
        if let Some(position) = self.fallback_for
            && !states[&position].as_ref().is_ok_and(|version| fallback::is_needed(&version.answer))
        {
            self.query.clear();
            self.health = Health::Settled;
            let answer = asker.job().hold(fallback::unneeded(), asker.job().empty_lease());
            return self.advance(answer, QueryFingerprint::of(&v1::Query::default()), started).await;
        }
        let mut sources = Vec::new();
        for reference in &self.query.checked.references {
            sources.push(&states[&reference.source].as_ref().map_err(|error| source_failed(error))?.answer);
        }
        let Some(mut answer) = self.query.refresh(asker, &sources).await? else {
            return self.renew_delay(asker, delay.current_ms()).await;
        };
        answer.value.facts.get_or_insert_default().delay_ms = delay.current_ms();
        let needs_polling = self.query.needs_polling(&answer.value);
        let has_changed = self.advance(answer, self.fingerprint, started).await?;
        self.health = if needs_polling { Health::Unsettled } else { Health::Settled };
        Ok(has_changed)
    }

    /// Makes a version with the same numbers, if the newest one tells another delay.
    async fn renew_delay(&mut self, asker: &Asker, delay_ms: u32) -> Result<bool, AnswerError> {
        let Some(newest) = &self.newest else { return Ok(false) };
        if newest.answer.facts.as_ref().is_none_or(|facts| facts.delay_ms == delay_ms) {
            return Ok(false);
        }
        let lease = asker.job().lease(newest.answer_bytes)?;
        let mut answer = newest.answer_now();
        answer.facts.get_or_insert_default().delay_ms = delay_ms;
        self.advance(asker.job().hold(answer, lease), self.fingerprint, Instant::now()).await
    }

    async fn advance(
        &mut self,
        answer: Held<v1::Answer>,
        fingerprint: QueryFingerprint,
        started: Instant,
    ) -> Result<bool, AnswerError> {
        let previous = self.newest.clone();
        // Comparing is several times faster than the first digest of all rows.
        let bytes = answer.lease.bytes() / if previous.is_some() { 4 } else { 1 };
        let job = answer.job.clone();
        let comparing = job
            .compute(bytes, move |_| AnswerVersion::after(previous.as_deref(), answer, fingerprint, started));
        let Some(version) = comparing.await? else { return Ok(false) };
        self.newest = Some(Arc::new(version));
        Ok(true)
    }
}
