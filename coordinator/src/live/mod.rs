//! Live queries: subscriptions to answers that are kept up to date.
//!
//! Owns: the open subscriptions, one shared upstream for all subscribers of the same query, and the limits on both.
//! Does not own: repeating a query (`live::upstream`), updates for one subscriber (`live::feed`), detecting changes
//! (`live::change_notifier`), the wire formats (`grpc`, `http::watch`).
//!
//! ```text
//! nodes -- changes --> change notifier --> upstream (one per query) ----> feed (one per subscriber) ----> gRPC, SSE
//!       <------- partials, if changed ---'  newest answer, and its         difference to the answer
//!                                           change from the last one       that the subscriber has
//! ```
//!
//! Nothing is queued. An upstream keeps only its newest answer, and a feed takes it when the subscriber is ready for more.

mod change_notifier;
mod error;
pub(crate) mod event_feed;
mod feed;
mod upstream;
mod version;

pub(crate) use error::SubscriptionError;
pub(crate) use feed::Feed;

use crate::admission::{FairQueue, Job, Lease, MemoryError, Permit, Reader};
use crate::cluster::peers::Peers;
use crate::metrics::CoordinatorMetrics;
use crate::query::link_scope::LinkScope;
use crate::query::{AnswerError, BUSY_RETRY, CheckedSearch, QueryService, request_bytes};
use change_notifier::{ChangeListener, ChangeNotifier};
use dashmap::mapref::entry::Entry;
use prost::Message as _;
use std::num::NonZeroUsize;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;
use tidemark_model::query::QueryError;
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::net::listener::{OpenStream, RequestConnection};
use tidemark_server::work::budget::{Budget, Reservation};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use upstream::{Upstream, UpstreamContext, UpstreamKey, UpstreamRegistration, UpstreamRegistry};

const MAX_PER_STREAM: usize = 32;
/// Default of the time within which a change shows.
const DEFAULT_INTERVAL: Duration = Duration::from_secs(1);
const MIN_INTERVAL: Duration = Duration::from_millis(100);
const MIN_LINK_INTERVAL: Duration = Duration::from_secs(1);
const MAX_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of upstreams of a site that query the nodes at the same time; others wait. Long ranges and single queries have limits of their own.
const MAX_CONCURRENT_ANSWERS: usize = 8;
/// The same for the shared links of a site.
const MAX_CONCURRENT_LINK_ANSWERS: usize = 2;
/// Memory of a stream's connection: its task and its buffers.
const STREAM_BYTES: usize = 24 << 10;
/// Memory of a subscription within a stream.
const SEAT_BYTES: usize = 2 << 10;

/// Permits and memory of one subscription.
struct Seat {
    job: Job,
    /// A gRPC stream keeps a buffer of the size of its largest message.
    buffer: Arc<Lease>,
    _memory: Lease,
    _permit: Permit<Reservation>,
    _stream: Option<OpenStream>,
}

pub(crate) struct Subscriptions {
    context: Arc<UpstreamContext>,
    upstreams: Arc<UpstreamRegistry>,
    /// Runs while at least one upstream exists.
    notifier: Mutex<Weak<ChangeNotifier>>,
    permits: Budget,
    max: NonZeroUsize,
    shutdown: CancellationToken,
}

impl Subscriptions {
    pub(crate) fn new(
        queries: Arc<QueryService>,
        peers: Arc<Peers>,
        max: NonZeroUsize,
        metrics: CoordinatorMetrics,
        shutdown: CancellationToken,
    ) -> Self {
        let short_ranges = FairQueue::new(MAX_CONCURRENT_ANSWERS, MAX_CONCURRENT_LINK_ANSWERS);
        let long_ranges = FairQueue::new(MAX_CONCURRENT_ANSWERS, MAX_CONCURRENT_LINK_ANSWERS);
        Self {
            context: Arc::new(UpstreamContext { queries, peers, short_ranges, long_ranges, metrics }),
            upstreams: Arc::default(),
            notifier: Mutex::default(),
            permits: Budget::new(max.get() as u64),
            max,
            shutdown,
        }
    }

    /// Registers a stream that is notified of changes, like a subscription.
    ///
    /// # Errors
    /// If too many subscriptions are open.
    fn listen(
        &self,
        checked: &CheckedSearch,
        connection: Option<&RequestConnection>,
    ) -> Result<SiteChanges, SubscriptionError> {
        let bytes = STREAM_BYTES + request_bytes(&checked.wire, &checked.wire.filters);
        let seat = self.seat(&checked.reader, bytes, connection);
        let seat = seat.inspect_err(|_| self.context.metrics.subscriptions_refused.inc())?;
        let notifier = self.notifier();
        Ok(SiteChanges {
            listener: notifier.listen(&checked.search.site),
            shutdown: self.shutdown.clone(),
            _notifier: notifier,
            seat,
        })
    }

    fn seat(
        &self,
        reader: &Reader,
        bytes: usize,
        connection: Option<&RequestConnection>,
    ) -> Result<Seat, SubscriptionError> {
        let max = self.max;
        let Ok(permit) = self.permits.reserve(reader.owner(), 1) else {
            let is_full = self.permits.used() == self.permits.total();
            return Err(if is_full {
                SubscriptionError::Full { max }
            } else {
                SubscriptionError::OverShare { max }
            });
        };
        // Updates may use the whole share of the site, so that open subscriptions go on when new ones are refused.
        let job = self.context.queries.job(reader);
        Ok(Seat {
            _memory: self.context.queries.job(&reader.subscribing()).lease(SEAT_BYTES + bytes)?,
            _permit: Permit::new(permit, &self.context.metrics.subscriptions),
            _stream: connection.map(|connection| connection.open_stream(reader.owner())).transpose()?,
            buffer: Arc::new(job.empty_lease()),
            job,
        })
    }

    /// Opens a feed for each subscription, in their order. `connection` is the one that carries the updates, if the port limits
    /// connections.
    ///
    /// # Errors
    /// If one of the subscriptions is refused. Then none is open.
    pub(crate) fn open(
        &self,
        subscriptions: Vec<v1::Subscription>,
        caller: &Caller,
        connection: Option<&RequestConnection>,
    ) -> Result<Vec<Feed>, SubscriptionError> {
        let opened = self.open_all(subscriptions, caller, connection);
        if let Err(
            SubscriptionError::Full { .. }
            | SubscriptionError::OverShare { .. }
            | SubscriptionError::Connections(_)
            | SubscriptionError::Ended(AnswerError::Memory(_)),
        ) = &opened
        {
            self.context.metrics.subscriptions_refused.inc();
        }
        opened
    }

    fn open_all(
        &self,
        subscriptions: Vec<v1::Subscription>,
        caller: &Caller,
        connection: Option<&RequestConnection>,
    ) -> Result<Vec<Feed>, SubscriptionError> {
        if !(1..=MAX_PER_STREAM).contains(&subscriptions.len()) {
            return Err(SubscriptionError::Count { count: subscriptions.len(), max: MAX_PER_STREAM });
        }
        connection.map_or(Ok(()), RequestConnection::check_room)?;
        let subscriptions = subscriptions.into_iter().enumerate();
        subscriptions.map(|(at, subscription)| self.open_one(at, subscription, caller, connection)).collect()
    }

    fn open_one(
        &self,
        at: usize,
        subscription: v1::Subscription,
        caller: &Caller,
        connection: Option<&RequestConnection>,
    ) -> Result<Feed, SubscriptionError> {
        let invalid = |error| SubscriptionError::Invalid { at, error };
        let query = subscription.query.unwrap_or_default();
        let query = self.context.queries.restrict(&query, caller)?;
        let interval = interval(subscription.every_ms).map_err(invalid)?;
        // A query that is valid now stays valid, apart from limits on its size.
        let parsed = self.context.queries.parse(&query).map_err(invalid)?;
        self.context.queries.authorize(&parsed, caller)?;
        let link_scope = LinkScope::for_caller(caller);
        let interval = if link_scope.is_some() { interval.max(MIN_LINK_INTERVAL) } else { interval };
        let reader = Reader::new(parsed.site.name(), caller);
        let stream_bytes = if at == 0 { STREAM_BYTES } else { 0 };
        let seat = self.seat(&reader, stream_bytes + subscription.resume.len(), connection)?;
        let upstream = self.upstream(query.into_owned(), interval, link_scope, reader)?;
        Ok(Feed::new(upstream, subscription.resume, seat, &self.shutdown))
    }

    /// Returns the upstream of a query, and starts it if necessary.
    fn upstream(
        &self,
        query: v1::Query,
        interval: Duration,
        link_scope: Option<LinkScope>,
        reader: Reader,
    ) -> Result<Arc<Upstream>, MemoryError> {
        let key = UpstreamKey { query: query.encode_to_vec(), interval, link_scope };
        // Declared first, so that it outlives the lock of the entry: dropping the last reference to an upstream takes that lock.
        let existing;
        let entry = self.upstreams.entry(key.clone());
        if let Entry::Occupied(entry) = &entry {
            existing = entry.get().upgrade();
            // A subscriber that does not read can keep an upstream that has ended.
            if let Some(upstream) = existing.as_ref().filter(|upstream| !upstream.has_ended()) {
                return Ok(Arc::clone(upstream));
            }
        }
        let memory =
            self.context.queries.job(&reader.subscribing()).lease(request_bytes(&query, &query.filters))?;
        let registration = UpstreamRegistration { key, registry: Arc::clone(&self.upstreams) };
        let upstream = Upstream::start(
            query,
            interval,
            Arc::clone(&self.context),
            self.notifier(),
            registration,
            reader,
            memory,
        );
        entry.insert(Arc::downgrade(&upstream));
        Ok(upstream)
    }

    /// Returns the notifier, and starts it if necessary.
    fn notifier(&self) -> Arc<ChangeNotifier> {
        let mut notifier = self.notifier.lock().unwrap_or_else(PoisonError::into_inner);
        notifier.upgrade().unwrap_or_else(|| {
            let started = ChangeNotifier::start(Arc::clone(&self.context.peers));
            *notifier = Arc::downgrade(&started);
            started
        })
    }
}

/// Notifications of changes of a site. Counts as a subscription until it is dropped.
pub(crate) struct SiteChanges {
    listener: Arc<ChangeListener>,
    shutdown: CancellationToken,
    _notifier: Arc<ChangeNotifier>,
    seat: Seat,
}

impl SiteChanges {
    /// Waits for a change since the last call.
    ///
    /// # Errors
    /// If the coordinator is stopping.
    pub(crate) async fn changed(&self) -> Result<(), SubscriptionError> {
        let changed = self.shutdown.run_until_cancelled(self.listener.changed()).await;
        changed.ok_or(SubscriptionError::Stopping)
    }
}

/// Repeats a step of an open stream while it gets no memory, so that a short peak does not end the stream.
async fn retry_while_busy<T, F>(step: impl Fn() -> F) -> Result<T, MemoryError>
where
    F: Future<Output = Result<T, MemoryError>>,
{
    let started = Instant::now();
    loop {
        match step().await {
            Err(MemoryError::Busy) if started.elapsed() < upstream::BUSY_PATIENCE => {}
            outcome => return outcome,
        }
        sleep(BUSY_RETRY).await;
    }
}

fn interval(every_ms: u32) -> Result<Duration, QueryError> {
    let interval = match every_ms {
        0 => DEFAULT_INTERVAL,
        ms => Duration::from_millis(ms.into()),
    };
    let is_valid = (MIN_INTERVAL..=MAX_INTERVAL).contains(&interval);
    is_valid.then_some(interval).ok_or_else(|| {
        let message = format!("{interval:?} is not between {MIN_INTERVAL:?} and {MAX_INTERVAL:?}");
        QueryError::new("every", message)
    })
}
