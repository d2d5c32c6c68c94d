//! Keeps the answer to one query up to date, for all its subscribers.
//!
//! Owns: the times at which the query is repeated, and the newest answer with its change from the previous one.
//! Does not own: answering (`query`), the answer that each subscriber has (`live::feed`).
//!
//! The query is repeated when a node reports a change, when time alone changes the answer (a step begins, or visitors of five minutes
//! ago no longer count as active), and regularly while data is missing or another region answers. The pause between two answers is
//! four fifths of the interval that the subscriber asked for. So a change that just missed an answer shows within the interval.

use super::change_notifier::{ChangeListener, ChangeNotifier};
use super::error::SubscriptionError;
use crate::cluster::peers::Peers;
use crate::metrics::CoordinatorMetrics;
use crate::output::answer_json::change_event;
use crate::query::link_scope::{LinkScope, redact_error};
use crate::query::{
    AnswerError, BUSY_RETRY, QueryService, RefreshCache, has_long_range, is_from_other_region,
};
use bytes::Bytes;
use dashmap::DashMap;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tidemark_model::data::active::ACTIVE_INTERVAL;
use tidemark_model::data::schema::ACTIVE;
use tidemark_model::data::time::BUCKET_SECONDS;
use tidemark_model::query::change::{QueryFingerprint, diff, token};
use tidemark_model::query::{MINUTE_STEPS, SiteSelection};
use tidemark_proto::v1;
use tokio::sync::{Semaphore, watch};
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::task::AbortOnDropHandle;
use tonic::Code;

/// Minimum interval at which an incomplete answer is retried.
const INCOMPLETE_RETRY: Duration = Duration::from_secs(1);

pub(super) struct UpstreamContext {
    pub(super) queries: Arc<QueryService>,
    pub(super) peers: Arc<Peers>,
    pub(super) permits: AnswerPermits,
    /// Editors never wait behind shared links.
    pub(super) link_permits: AnswerPermits,
    pub(super) metrics: CoordinatorMetrics,
}

/// Limits the number of upstreams that query the nodes at the same time.
pub(super) struct AnswerPermits {
    short_range: Semaphore,
    /// Separate, so that the view of a year does not keep all others waiting.
    long_range: Semaphore,
}

impl AnswerPermits {
    pub(super) fn new(each: usize) -> Self {
        Self { short_range: Semaphore::new(each), long_range: Semaphore::new(each) }
    }
}

/// Identity of an upstream. Subscriptions with the same key share one.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct UpstreamKey {
    /// Encoded query.
    pub(super) query: Vec<u8>,
    pub(super) interval: Duration,
    /// Shared links get fewer facts than other subscribers of the same query.
    pub(super) link_scope: Option<LinkScope>,
}

pub(super) type UpstreamRegistry = DashMap<UpstreamKey, Weak<Upstream>>;

/// Registry entry of an upstream. Dropping it removes the entry.
pub(super) struct UpstreamRegistration {
    pub(super) key: UpstreamKey,
    pub(super) registry: Arc<UpstreamRegistry>,
}

impl Drop for UpstreamRegistration {
    fn drop(&mut self) {
        // A new upstream may have replaced the entry already.
        self.registry.remove_if(&self.key, |_, upstream| upstream.strong_count() == 0);
    }
}

/// State of an upstream, as its feeds see it.
#[derive(Clone)]
pub(super) enum UpstreamState {
    Pending,
    /// Newest answer.
    Answered(Arc<AnswerVersion>),
    /// No further answers follow.
    Ended(SubscriptionError),
}

/// One in the sequence of answers of an upstream.
pub(crate) struct AnswerVersion {
    /// Consecutive number.
    pub(crate) number: u64,
    pub(crate) answer: v1::Answer,
    pub(crate) answered_at: Instant,
    /// Change from the previous version.
    pub(crate) change: Option<v1::Change>,
    /// Token with which a subscriber resumes from this version.
    pub(crate) resume_token: String,
    /// `change` as a server-sent event. Encoded once for all subscribers.
    change_event: OnceLock<Bytes>,
}

impl AnswerVersion {
    /// Returns the change as a server-sent event, or no bytes for the first version.
    pub(crate) fn change_event(&self) -> Bytes {
        let encode =
            |change| self.change_event.get_or_init(|| change_event(change, &self.resume_token)).clone();
        self.change.as_ref().map(encode).unwrap_or_default()
    }

    /// Returns the facts with the current age of the newest event.
    pub(crate) fn facts_now(&self) -> Option<v1::Facts> {
        let age = |ms: u64| ms.saturating_add(self.answered_at.elapsed().as_millis() as u64);
        self.answer
            .facts
            .clone()
            .map(|facts| v1::Facts { freshness_ms: facts.freshness_ms.map(age), ..facts })
    }
}

/// Upstream of one query. It ends when its last subscriber drops it.
pub(super) struct Upstream {
    pub(super) fingerprint: QueryFingerprint,
    pub(super) state: watch::Receiver<UpstreamState>,
    _registration: UpstreamRegistration,
    _task: AbortOnDropHandle<()>,
}

impl Upstream {
    pub(super) fn start(
        query: v1::Query,
        interval: Duration,
        context: Arc<UpstreamContext>,
        notifier: Arc<ChangeNotifier>,
        registration: UpstreamRegistration,
    ) -> Arc<Self> {
        let (publisher, state) = watch::channel(UpstreamState::Pending);
        let fingerprint = QueryFingerprint::of(&query);
        // The query is valid, because it was parsed before.
        let parsed = context.queries.parse(&query);
        let has_long_range = parsed.as_ref().is_ok_and(has_long_range);
        let sites = parsed.map_or(SiteSelection::All, |query| query.site);
        let listener = notifier.listen(&sites);
        let period_seconds = match query.granularity.as_str() {
            _ if query.measures.iter().any(|measure| measure == ACTIVE) => ACTIVE_INTERVAL.as_secs(),
            MINUTE_STEPS => 60,
            _ => BUCKET_SECONDS.into(),
        };
        let task = UpstreamTask {
            query,
            fingerprint,
            has_long_range,
            link_scope: registration.key.link_scope,
            needs_polling: false,
            period_seconds,
            min_pause: interval * 4 / 5,
            interval,
            context,
            listener,
            cache: RefreshCache::default(),
            publisher,
            _notifier: notifier,
        };
        Arc::new(Self {
            fingerprint,
            state,
            _registration: registration,
            _task: AbortOnDropHandle::new(tokio::spawn(task.run())),
        })
    }
}

/// Background task of an upstream.
struct UpstreamTask {
    query: v1::Query,
    fingerprint: QueryFingerprint,
    has_long_range: bool,
    link_scope: Option<LinkScope>,
    /// True if the answer can change without a notification from the own nodes.
    needs_polling: bool,
    /// Interval in which the answer changes by time alone.
    period_seconds: u64,
    interval: Duration,
    /// Minimum time between the starts of two answers.
    min_pause: Duration,
    context: Arc<UpstreamContext>,
    listener: Arc<ChangeListener>,
    cache: RefreshCache,
    publisher: watch::Sender<UpstreamState>,
    _notifier: Arc<ChangeNotifier>,
}

impl UpstreamTask {
    async fn run(mut self) {
        loop {
            let started = Instant::now();
            match self.answer().await {
                Ok(Some(answer)) => self.publish(answer, started),
                Ok(None) => self.context.metrics.subscription_answers.with(["unchanged"]).inc(),
                Err(error) if is_transient(&error) => {
                    sleep(BUSY_RETRY).await;
                    continue;
                }
                Err(error) => {
                    self.publisher.send_replace(UpstreamState::Ended(error.into()));
                    return;
                }
            }
            tokio::select! {
                biased;
                () = self.listener.changed() => {}
                () = sleep(self.until_next_step()) => {}
                () = sleep(INCOMPLETE_RETRY.max(self.interval)), if self.needs_polling => {}
            }
            sleep_until(started + self.min_pause).await;
        }
    }

    async fn answer(&mut self) -> Result<Option<v1::Answer>, AnswerError> {
        let is_slow = self.has_long_range || self.cache.is_slow();
        let permits =
            if self.link_scope.is_some() { &self.context.link_permits } else { &self.context.permits };
        let permits = if is_slow { &permits.long_range } else { &permits.short_range };
        // Acquiring cannot fail, because the semaphore is never closed.
        let _permit = permits.acquire().await;
        let queries = &self.context.queries;
        let refreshed = match queries.refresh(&self.query, &mut self.cache).await {
            Ok(Some(answer)) if self.link_scope.is_some() => {
                let viewed = queries.keep_viewed(&self.query, answer).await;
                if !viewed
                    .as_ref()
                    .is_ok_and(|answer| answer.facts.as_ref().is_some_and(|facts| facts.complete))
                {
                    // The next attempt can give more rows from the same partials.
                    self.cache.forget_answer();
                }
                viewed.map(Some)
            }
            refreshed => refreshed,
        };
        if let Ok(Some(answer)) = &refreshed {
            self.needs_polling =
                is_from_other_region(answer) || answer.facts.as_ref().is_none_or(|facts| !facts.complete);
        }
        let Some(scope) = self.link_scope else { return refreshed };
        Ok(refreshed.map_err(redact_error)?.map(|answer| scope.redact_answer(answer)))
    }

    fn publish(&self, answer: v1::Answer, answered_at: Instant) {
        let (number, change) = match &*self.publisher.borrow() {
            UpstreamState::Answered(version) => {
                let change = diff(&version.answer, &answer);
                if !is_relevant(&change, &version.answer) {
                    self.context.metrics.subscription_answers.with(["unchanged"]).inc();
                    return;
                }
                (version.number + 1, Some(change))
            }
            UpstreamState::Pending | UpstreamState::Ended(_) => (1, None),
        };
        self.context.metrics.subscription_answers.with(["changed"]).inc();
        let resume_token = token(self.fingerprint, &answer);
        let change_event = OnceLock::new();
        let version = AnswerVersion { number, answer, answered_at, change, resume_token, change_event };
        self.publisher.send_replace(UpstreamState::Answered(Arc::new(version)));
    }

    /// Returns the time until the answer changes even without new events.
    fn until_next_step(&self) -> Duration {
        let period_ms = self.period_seconds * 1000;
        let now_ms = self.context.queries.now().as_unix_ms().rem_euclid(period_ms as i64) as u64;
        Duration::from_millis(period_ms - now_ms)
    }
}

/// Returns `true` if a retry a moment later may succeed.
fn is_transient(error: &AnswerError) -> bool {
    matches!(error, AnswerError::Busy { .. } | AnswerError::Refused { code: Code::ResourceExhausted, .. })
}

/// Returns `true` if the change is worth sending to subscribers. Facts that change with time alone are not sent.
fn is_relevant(change: &v1::Change, before: &v1::Answer) -> bool {
    let lasting = |facts: &Option<v1::Facts>| {
        let facts = facts.clone().unwrap_or_default();
        v1::Facts {
            freshness_ms: None,
            from_memory: 0,
            from_history: 0,
            versus_until: String::new(),
            ..facts
        }
    };
    let rows = change.added.len() + change.changed.len() + change.gone.len();
    rows > 0 || lasting(&change.facts) != lasting(&before.facts)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_node_is_sent_and_the_growing_age_of_the_newest_event_is_not() {
        let facts = |freshness_ms, complete| v1::Facts { freshness_ms, complete, ..v1::Facts::default() };
        let answer = v1::Answer { facts: Some(facts(Some(7), true)), ..v1::Answer::default() };
        let change = |facts| v1::Change { facts: Some(facts), ..v1::Change::default() };
        assert!(!is_relevant(&change(facts(Some(900), true)), &answer));
        assert!(is_relevant(&change(facts(Some(7), false)), &answer));
    }
}
