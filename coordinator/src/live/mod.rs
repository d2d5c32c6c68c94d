//! Live queries: subscriptions to answers that are kept up to date.
//!
//! A newsroom has *Now* open on 200 screens, and a new view should show on all of them within a second. If each screen polled, the nodes would
//! scan the same day 200 times a second. Instead, the screens share one loop, which usually reads only the new events:
//!
//! 1. The queries of a screen are divided into groups (`group`). All subscribers of an equal group share one *upstream*, which repeats it.
//! 2. A node reports that the site has new events (`change_notifier`). The upstream waits for the site's next tick (`ticker`), so a thousand
//!    views within a tick cause one round.
//! 3. The upstream repeats each query (`card`). The nodes have kept its rows, and reply with an increment, such as three more views of
//!    `/budget`. If the range has moved or a node has failed, the upstream asks for whole partials again.
//! 4. The upstream publishes the answers of the round together (`latest_cards`). A slow query skips ticks, and is published when it is done.
//! 5. Each subscriber's `feed` sends the difference between the answer that the subscriber has and the newest one.
//!
//! ```text
//! nodes -- changes --> notifier --> ticker (one per site) --> upstream (one per group) --> feed (one per subscriber) --> gRPC, SSE
//!       <------ one call per tick, for increments -----------' newest answer, and its       difference to the answer
//!                                                              change from the last one     that the subscriber has
//! ```
//!
//! Nothing is queued. An upstream keeps only its newest answer, and a feed takes it when the subscriber is ready for more.

mod card;
mod change_notifier;
mod context;
mod error;
pub(crate) mod event_feed;
mod fallback;
mod feed;
mod group;
mod latest_cards;
mod pace;
mod ticker;
mod upstream;
mod version;

pub(crate) use error::SubscriptionError;
pub(crate) use feed::Feed;

use crate::admission::{FairQueue, Job, Lease, MemoryError, Permit, Reader};
use crate::cluster::peers::Peers;
use crate::metrics::CoordinatorMetrics;
use crate::query::link_scope::LinkScope;
use crate::query::{AnswerError, BUSY_RETRY, CheckedSearch, request_bytes};
use crate::screen::{self, CheckedQuery, ScreenService};
use change_notifier::{ChangeListener, ChangeNotifier};
use context::UpstreamContext;
use dashmap::mapref::entry::Entry;
use feed::Slot;
use group::{Group, Source, belong_together};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;
use ticker::Tickers;
use tidemark_model::query::QueryError;
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::net::listener::{OpenStream, RequestConnection};
use tidemark_server::work::budget::{Budget, Reservation};
use tokio::time::{Instant, sleep};
use tokio_util::sync::CancellationToken;
use upstream::{Upstream, UpstreamRegistration, UpstreamRegistry};

const MAX_PER_STREAM: usize = 32;
/// Most subscriptions that a screen counts as. Its queries share their rounds, so further ones need only memory.
const MAX_PERMITS_PER_SCREEN: usize = 16;
/// Default of the time within which a change shows.
const DEFAULT_INTERVAL: Duration = Duration::from_secs(1);
const MIN_INTERVAL: Duration = Duration::from_millis(100);
const MIN_LINK_INTERVAL: Duration = Duration::from_secs(1);
const MAX_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of turns of a site at the same time, each for up to 64 queries; others wait. Long ranges and single queries have limits of their own.
const MAX_CONCURRENT_ANSWERS: usize = 8;
/// The same for the shared links of a site.
const MAX_CONCURRENT_LINK_ANSWERS: usize = 2;
/// Memory of a stream's connection: its task and its buffers.
const STREAM_BYTES: usize = 24 << 10;
/// Memory of a subscription within a stream.
const SUBSCRIPTION_BYTES: usize = 2 << 10;

/// Permits and memory of one subscription.
struct SubscriptionResources {
    job: Job,
    /// A gRPC stream keeps a buffer of the size of its largest message.
    buffer: Arc<Lease>,
    _memory: Lease,
    _permit: Option<Permit<Reservation>>,
    _stream: Option<OpenStream>,
}

pub(crate) struct Subscriptions {
    context: Arc<UpstreamContext>,
    upstreams: Arc<UpstreamRegistry>,
    tickers: Mutex<Tickers>,
    permits: Budget,
    max: NonZeroUsize,
    shutdown: CancellationToken,
}

impl Subscriptions {
    pub(crate) fn new(
        screens: Arc<ScreenService>,
        peers: Arc<Peers>,
        max: NonZeroUsize,
        metrics: CoordinatorMetrics,
        shutdown: CancellationToken,
    ) -> Self {
        let short_ranges = Arc::new(FairQueue::new(MAX_CONCURRENT_ANSWERS, MAX_CONCURRENT_LINK_ANSWERS));
        let long_ranges = FairQueue::new(MAX_CONCURRENT_ANSWERS, MAX_CONCURRENT_LINK_ANSWERS);
        Self {
            context: Arc::new(UpstreamContext {
                queries: Arc::clone(&screens.queries),
                screens,
                peers,
                short_ranges,
                long_ranges,
                metrics,
            }),
            upstreams: Arc::default(),
            tickers: Mutex::default(),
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
        let resources = self.reserve(&checked.reader, bytes, connection);
        let resources = resources.inspect_err(|_| self.context.metrics.subscriptions_refused.inc())?;
        let notifier = self.tickers.lock().notifier(&self.context.peers);
        Ok(SiteChanges {
            listener: notifier.listen(&checked.search.site),
            shutdown: self.shutdown.clone(),
            seen: 0,
            _notifier: notifier,
            resources,
        })
    }

    fn reserve(
        &self,
        reader: &Reader,
        bytes: usize,
        connection: Option<&RequestConnection>,
    ) -> Result<SubscriptionResources, SubscriptionError> {
        let max = self.max;
        let Ok(permit) = self.permits.reserve(reader.owner(), 1) else {
            let is_full = self.permits.used() == self.permits.total();
            return Err(if is_full {
                SubscriptionError::Full { max }
            } else {
                SubscriptionError::OverShare { max }
            });
        };
        let resources = self.reserve_without_permit(reader, bytes)?;
        Ok(SubscriptionResources {
            _permit: Some(Permit::new(permit, &self.context.metrics.subscriptions)),
            _stream: connection.map(|connection| connection.open_stream(reader.owner())).transpose()?,
            ..resources
        })
    }

    fn reserve_without_permit(
        &self,
        reader: &Reader,
        bytes: usize,
    ) -> Result<SubscriptionResources, MemoryError> {
        // Updates may use the whole share of the site, so that open subscriptions go on when new ones are refused.
        let job = self.context.queries.job(reader);
        Ok(SubscriptionResources {
            _memory: self.context.queries.job(&reader.subscribing()).lease(SUBSCRIPTION_BYTES + bytes)?,
            _permit: None,
            _stream: None,
            buffer: Arc::new(job.empty_lease()),
            job,
        })
    }

    /// Opens the feed of a stream. `connection` is the one that carries the updates, if the port limits
    /// connections.
    ///
    /// # Errors
    /// If one of the subscriptions is refused. Then none is open. In a screen, an invalid query gets its error as an update.
    pub(crate) fn open(
        &self,
        request: &v1::SubscribeRequest,
        caller: &Caller,
        connection: Option<&RequestConnection>,
    ) -> Result<Feed, SubscriptionError> {
        let opened = self.open_all(request, caller, connection);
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
        request: &v1::SubscribeRequest,
        caller: &Caller,
        connection: Option<&RequestConnection>,
    ) -> Result<Feed, SubscriptionError> {
        let count = request.subscriptions.len();
        let max = if request.screen { screen::MAX_QUERIES } else { MAX_PER_STREAM };
        if !(1..=max).contains(&count) {
            return Err(SubscriptionError::Count { count, max });
        }
        connection.map_or(Ok(()), RequestConnection::check_room)?;
        let mut feed = Feed::new(request.screen, &self.shutdown);
        let mut groups: Vec<(Group, Vec<Slot>)> = Vec::new();
        for (at, query) in self.check_all(request, caller)?.into_iter().enumerate() {
            let subscription = &request.subscriptions[at];
            let interval = interval(subscription.every_ms, caller)
                .map_err(|error| SubscriptionError::Invalid { at, error })?;
            let bytes = subscription.resume.len() + if at == 0 { STREAM_BYTES } else { 0 };
            let reader = match &query {
                Ok(query) => Reader::new(query.site().name(), caller),
                Err(_) => Reader::without_site(caller),
            };
            let resources = if request.screen && at >= MAX_PERMITS_PER_SCREEN {
                self.reserve_without_permit(&reader, bytes)?
            } else {
                self.reserve(&reader, bytes, connection)?
            };
            let query = match query {
                Ok(query) => query,
                Err(error) => {
                    feed.add_invalid(at, error, resources);
                    continue;
                }
            };
            let shared = groups.iter().position(|(_, slots)| {
                request.screen && belong_together(&request.subscriptions[slots[0].position], subscription)
            });
            let number = shared.unwrap_or_else(|| {
                let group = Group {
                    queries: Vec::new(),
                    sources: BTreeMap::new(),
                    fallback_for: subscription.fallback_for.map(|position| position as usize),
                    interval,
                    is_in_screen: request.screen,
                };
                groups.push((group, Vec::new()));
                groups.len() - 1
            });
            let (group, slots) = &mut groups[number];
            slots.push(Slot::new(at, group.add(query), subscription.resume.clone(), resources));
        }
        self.follow(groups, caller, &mut feed)?;
        Ok(feed)
    }

    fn check_all(
        &self,
        request: &v1::SubscribeRequest,
        caller: &Caller,
    ) -> Result<Vec<Result<CheckedQuery, AnswerError>>, SubscriptionError> {
        let absent = v1::Query::default();
        let mut checked = Vec::new();
        for (at, subscription) in request.subscriptions.iter().enumerate() {
            let query = subscription.query.as_ref().unwrap_or(&absent);
            let earlier = request.screen.then_some(checked.as_slice());
            let outcome = fallback::check(subscription, earlier.unwrap_or_default())
                .and_then(|()| self.context.screens.check(query, earlier, caller));
            match outcome {
                Err(error @ AnswerError::Forbidden(_)) => return Err(error.into()),
                outcome if request.screen => checked.push(outcome),
                Err(AnswerError::Invalid(error)) if LinkScope::for_caller(caller).is_none() => {
                    return Err(SubscriptionError::Invalid { at, error });
                }
                outcome => checked.push(Ok(outcome?)),
            }
        }
        Ok(checked)
    }

    /// Connects each group to the earlier ones that it refers to, and to the feed.
    fn follow(
        &self,
        groups: Vec<(Group, Vec<Slot>)>,
        caller: &Caller,
        feed: &mut Feed,
    ) -> Result<(), MemoryError> {
        let mut earlier: BTreeMap<usize, Source> = BTreeMap::new();
        for (mut group, slots) in groups {
            let referred = group.queries[0].references.iter().map(|reference| reference.source);
            for position in referred.chain(group.fallback_for) {
                group.sources.insert(position, earlier[&position].clone());
            }
            let upstream = self.upstream(group, caller)?;
            for slot in &slots {
                earlier.insert(slot.position, Source { upstream: Arc::clone(&upstream), card: slot.card });
            }
            feed.add(upstream, slots);
        }
        Ok(())
    }

    /// Returns the upstream of a group, and starts it if necessary.
    fn upstream(&self, group: Group, caller: &Caller) -> Result<Arc<Upstream>, MemoryError> {
        let key = group.key(caller);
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
        let reader = Reader::new(group.queries[0].site().name(), caller).subscribing();
        let bytes =
            group.queries.iter().map(|query| request_bytes(query.wire(), &query.wire().filters)).sum();
        let memory = self.context.queries.job(&reader).lease(bytes)?;
        let registration = UpstreamRegistration { key, registry: Arc::clone(&self.upstreams) };
        let ticker = self.tickers.lock().for_group(&group, caller, &self.context);
        let upstream =
            Upstream::start(group, caller, Arc::clone(&self.context), &ticker, registration, memory);
        entry.insert(Arc::downgrade(&upstream));
        Ok(upstream)
    }
}

/// Notifications of changes of a site. Counts as a subscription until it is dropped.
pub(crate) struct SiteChanges {
    listener: Arc<ChangeListener>,
    seen: u64,
    shutdown: CancellationToken,
    _notifier: Arc<ChangeNotifier>,
    resources: SubscriptionResources,
}

impl SiteChanges {
    /// Waits for a change since the last call.
    ///
    /// # Errors
    /// If the coordinator is stopping.
    pub(crate) async fn changed(&mut self) -> Result<(), SubscriptionError> {
        let changed = self.shutdown.run_until_cancelled(self.listener.changed(self.seen)).await;
        self.seen = self.listener.changes();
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
            Err(MemoryError::Busy) if started.elapsed() < card::BUSY_PATIENCE => {}
            outcome => return outcome,
        }
        sleep(BUSY_RETRY).await;
    }
}

fn interval(every_ms: u32, caller: &Caller) -> Result<Duration, QueryError> {
    let interval = match every_ms {
        0 => DEFAULT_INTERVAL,
        ms => Duration::from_millis(ms.into()),
    };
    let is_valid = (MIN_INTERVAL..=MAX_INTERVAL).contains(&interval);
    let least = if LinkScope::for_caller(caller).is_some() { MIN_LINK_INTERVAL } else { MIN_INTERVAL };
    is_valid.then_some(interval.max(least)).ok_or_else(|| {
        let message = format!("{interval:?} is not between {MIN_INTERVAL:?} and {MAX_INTERVAL:?}");
        QueryError::new("every", message)
    })
}
