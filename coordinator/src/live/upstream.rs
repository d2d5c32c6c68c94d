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
use super::version::AnswerVersion;
use crate::admission::{FairQueue, Held, Lease, Reader};
use crate::cluster::peers::Peers;
use crate::metrics::CoordinatorMetrics;
use crate::query::link_scope::{LinkScope, redact_error};
use crate::query::{
    AnswerError, BUSY_RETRY, QueryService, RefreshCache, has_long_range, is_from_other_region,
};
use dashmap::DashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tidemark_model::data::active::ACTIVE_INTERVAL;
use tidemark_model::data::schema::ACTIVE;
use tidemark_model::data::time::BUCKET_SECONDS;
use tidemark_model::query::change::QueryFingerprint;
use tidemark_model::query::{MINUTE_STEPS, SiteSelection};
use tidemark_proto::v1;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::task::AbortOnDropHandle;

/// Minimum interval at which an incomplete answer is retried.
const INCOMPLETE_RETRY: Duration = Duration::from_secs(1);
/// Time for which a refused query is retried. Then the subscription ends, so that no subscriber takes an old answer for the current one.
pub(super) const BUSY_PATIENCE: Duration = Duration::from_secs(10);
/// The same for the memory of the first answer, for which the caller is waiting.
const FIRST_PATIENCE: Duration = Duration::from_millis(200);

pub(super) struct UpstreamContext {
    pub(super) queries: Arc<QueryService>,
    pub(super) peers: Arc<Peers>,
    /// Limits the number of upstreams that query the nodes at the same time.
    pub(super) short_ranges: FairQueue,
    /// Separate, so that the view of a year does not keep all others waiting.
    pub(super) long_ranges: FairQueue,
    pub(super) metrics: CoordinatorMetrics,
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

/// Upstream of one query. It ends when its last subscriber drops it.
pub(super) struct Upstream {
    pub(super) fingerprint: QueryFingerprint,
    pub(super) state: watch::Receiver<UpstreamState>,
    _registration: UpstreamRegistration,
    /// Memory of the query and the task.
    _memory: Lease,
    _task: AbortOnDropHandle<()>,
}

impl Upstream {
    pub(super) fn has_ended(&self) -> bool {
        matches!(*self.state.borrow(), UpstreamState::Ended(_))
    }

    /// Starts an upstream. Its memory is charged to `reader`, the first subscriber.
    pub(super) fn start(
        query: v1::Query,
        interval: Duration,
        context: Arc<UpstreamContext>,
        notifier: Arc<ChangeNotifier>,
        registration: UpstreamRegistration,
        reader: Reader,
        memory: Lease,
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
            reader,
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
            _memory: memory,
            _task: AbortOnDropHandle::new(tokio::spawn(task.run())),
        })
    }
}

/// Background task of an upstream.
struct UpstreamTask {
    reader: Reader,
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
        let mut refused_at = None;
        loop {
            let started = Instant::now();
            match self.update(started).await {
                Ok(has_changed) => {
                    refused_at = None;
                    let outcome = if has_changed { "changed" } else { "unchanged" };
                    self.context.metrics.subscription_answers.with([outcome]).inc();
                }
                Err(error)
                    if refused_at.get_or_insert_with(Instant::now).elapsed() < self.patience(&error) =>
                {
                    self.cache.clear();
                    sleep(BUSY_RETRY).await;
                    continue;
                }
                Err(error) => {
                    self.context.metrics.subscriptions_refused.add(error.retry_after().is_some().into());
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

    /// Returns the time for which a query is retried after this error.
    fn patience(&self, error: &AnswerError) -> Duration {
        match error {
            _ if error.retry_after().is_none() => Duration::ZERO,
            AnswerError::Memory(_) if self.newest().is_none() => FIRST_PATIENCE,
            _ => BUSY_PATIENCE,
        }
    }

    fn newest(&self) -> Option<Arc<AnswerVersion>> {
        match &*self.publisher.borrow() {
            UpstreamState::Answered(version) => Some(Arc::clone(version)),
            UpstreamState::Pending | UpstreamState::Ended(_) => None,
        }
    }

    /// Repeats the query. Returns `true` if it has published a new version.
    async fn update(&mut self, started: Instant) -> Result<bool, AnswerError> {
        let is_slow = self.has_long_range || self.cache.is_slow();
        let queue = if is_slow { &self.context.long_ranges } else { &self.context.short_ranges };
        let _turn = queue.turn(&self.reader).await;
        let Some(answer) = self.answer().await? else { return Ok(false) };
        let previous = self.newest();
        let fingerprint = self.fingerprint;
        let bytes =
            answer.lease.bytes() + previous.as_ref().map_or(0, |previous| previous.answer_size.heap_bytes);
        let job = answer.job.clone();
        let comparing = job
            .compute(bytes, move |_| AnswerVersion::after(previous.as_deref(), answer, fingerprint, started));
        let Some(version) = comparing.await? else { return Ok(false) };
        self.publisher.send_replace(UpstreamState::Answered(Arc::new(version)));
        Ok(true)
    }

    async fn answer(&mut self) -> Result<Option<Held<v1::Answer>>, AnswerError> {
        let job = if self.newest().is_some() {
            self.context.queries.job(&self.reader)
        } else {
            self.context.queries.job(&self.reader.subscribing())
        };
        // Boxed, so that a waiting upstream does not keep the space for a running query.
        let refreshed = match Box::pin(self.context.queries.refresh(&job, &self.query, &mut self.cache)).await
        {
            Ok(Some(answer)) if self.link_scope.is_some() => {
                let viewed = self.context.queries.keep_viewed(&self.query, answer).await;
                if !viewed
                    .as_ref()
                    .is_ok_and(|answer| answer.value.facts.as_ref().is_some_and(|facts| facts.complete))
                {
                    // The next attempt can give more rows from the same partials.
                    self.cache.forget_answer();
                }
                viewed.map(Some)
            }
            refreshed => refreshed,
        };
        if let Ok(Some(Held { value: answer, .. })) = &refreshed {
            self.needs_polling =
                is_from_other_region(answer) || answer.facts.as_ref().is_none_or(|facts| !facts.complete);
        }
        let Some(scope) = self.link_scope else { return refreshed };
        let Some(answer) = refreshed.map_err(redact_error)? else { return Ok(None) };
        Ok(Some(Held { value: scope.redact_answer(answer.value), ..answer }))
    }

    /// Returns the time until the answer changes even without new events.
    fn until_next_step(&self) -> Duration {
        let period_ms = self.period_seconds * 1000;
        let now_ms = self.context.queries.now().as_unix_ms().rem_euclid(period_ms as i64) as u64;
        Duration::from_millis(period_ms - now_ms)
    }
}
