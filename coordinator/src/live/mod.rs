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

pub(crate) use error::SubscriptionError;
pub(crate) use feed::{Feed, FeedUpdate, UpdateContent};

use crate::cluster::peers::Peers;
use crate::metrics::CoordinatorMetrics;
use crate::permit::Permit;
use crate::query::link_scope::LinkScope;
use crate::query::{AnswerError, QueryService};
use change_notifier::{ChangeListener, ChangeNotifier};
use dashmap::mapref::entry::Entry;
use prost::Message as _;
use std::num::NonZeroUsize;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;
use tidemark_model::query::{QueryError, SiteSelection};
use tidemark_proto::v1;
use tidemark_server::access::{Caller, Forbidden};
use tidemark_server::net::listener::{OpenStream, RequestConnection};
use tokio::sync::Semaphore;
use tokio_util::sync::CancellationToken;
use upstream::{
    AnswerPermits, Upstream, UpstreamContext, UpstreamKey, UpstreamRegistration, UpstreamRegistry,
};

const MAX_PER_STREAM: usize = 32;
/// Default of the time within which a change shows.
const DEFAULT_INTERVAL: Duration = Duration::from_secs(1);
const MIN_INTERVAL: Duration = Duration::from_millis(100);
const MIN_LINK_INTERVAL: Duration = Duration::from_secs(1);
const MAX_INTERVAL: Duration = Duration::from_secs(60);
/// Maximum number of upstreams that query the nodes at the same time; others wait. Long ranges and single queries have limits of their own.
const MAX_CONCURRENT_ANSWERS: usize = 8;
/// The same for all shared links together.
const MAX_CONCURRENT_LINK_ANSWERS: usize = 2;

pub(crate) struct Subscriptions {
    context: Arc<UpstreamContext>,
    upstreams: Arc<UpstreamRegistry>,
    /// Runs while at least one upstream exists.
    notifier: Mutex<Weak<ChangeNotifier>>,
    permits: Arc<Semaphore>,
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
        let permits = AnswerPermits::new(MAX_CONCURRENT_ANSWERS);
        let link_permits = AnswerPermits::new(MAX_CONCURRENT_LINK_ANSWERS);
        Self {
            context: Arc::new(UpstreamContext { queries, peers, permits, link_permits, metrics }),
            upstreams: Arc::default(),
            notifier: Mutex::default(),
            permits: Arc::new(Semaphore::new(max.get().min(Semaphore::MAX_PERMITS))),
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
        sites: &SiteSelection,
        connection: Option<&RequestConnection>,
    ) -> Result<SiteChanges, SubscriptionError> {
        let stream = connection.map(RequestConnection::open_stream).transpose();
        let permit = Arc::clone(&self.permits).try_acquire_owned();
        let full = |_| SubscriptionError::Full { max: self.max };
        let opened =
            stream.map_err(SubscriptionError::from).and_then(|stream| Ok((stream, permit.map_err(full)?)));
        let (stream, permit) = opened.inspect_err(|_| self.context.metrics.subscriptions_refused.inc())?;
        let notifier = self.notifier();
        Ok(SiteChanges {
            listener: notifier.listen(sites),
            shutdown: self.shutdown.clone(),
            _notifier: notifier,
            _permits: (Permit::new(permit, &self.context.metrics.subscriptions), stream),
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
        if let Err(SubscriptionError::Full { .. } | SubscriptionError::Connections(_)) = &opened {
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
        let stream = connection.map(RequestConnection::open_stream).transpose()?;
        let open = |(at, subscription)| {
            self.open_one(subscription, caller, stream.clone()).map_err(|error| match error {
                OpenError::Invalid(error) => SubscriptionError::Invalid { at, error },
                OpenError::Forbidden(forbidden) => SubscriptionError::Forbidden(forbidden),
                OpenError::OutOfScope(error) => error.into(),
                OpenError::Full => SubscriptionError::Full { max: self.max },
            })
        };
        subscriptions.into_iter().enumerate().map(open).collect()
    }

    fn open_one(
        &self,
        subscription: v1::Subscription,
        caller: &Caller,
        stream: Option<OpenStream>,
    ) -> Result<Feed, OpenError> {
        let query = subscription.query.unwrap_or_default();
        let query = self.context.queries.restrict(&query, caller).map_err(OpenError::OutOfScope)?;
        let interval = interval(subscription.every_ms)?;
        // A query that is valid now stays valid, apart from limits on its size.
        let parsed = self.context.queries.parse(&query)?;
        self.context.queries.authorize(&parsed, caller)?;
        let link_scope = LinkScope::for_caller(caller);
        let interval = if link_scope.is_some() { interval.max(MIN_LINK_INTERVAL) } else { interval };
        // A link on a busy page must not lock out the editors.
        if link_scope.is_some()
            && self.permits.available_permits() <= self.max.get().min(Semaphore::MAX_PERMITS) / 2
        {
            return Err(OpenError::Full);
        }
        let permit = Arc::clone(&self.permits).try_acquire_owned().map_err(|_| OpenError::Full)?;
        let permit = Permit::new(permit, &self.context.metrics.subscriptions);
        let upstream = self.upstream(query.into_owned(), interval, link_scope);
        Ok(Feed::new(upstream, subscription.resume, (permit, stream), &self.shutdown))
    }

    /// Returns the upstream of a query, and starts it if necessary.
    fn upstream(&self, query: v1::Query, interval: Duration, link_scope: Option<LinkScope>) -> Arc<Upstream> {
        let key = UpstreamKey { query: query.encode_to_vec(), interval, link_scope };
        let start = || {
            let registration =
                UpstreamRegistration { key: key.clone(), registry: Arc::clone(&self.upstreams) };
            Upstream::start(query, interval, Arc::clone(&self.context), self.notifier(), registration)
        };
        match self.upstreams.entry(key.clone()) {
            Entry::Occupied(mut entry) => match entry.get().upgrade() {
                Some(upstream) => upstream,
                None => {
                    let upstream = start();
                    entry.insert(Arc::downgrade(&upstream));
                    upstream
                }
            },
            Entry::Vacant(vacant) => {
                let upstream = start();
                vacant.insert(Arc::downgrade(&upstream));
                upstream
            }
        }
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
    _permits: (Permit, Option<OpenStream>),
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

enum OpenError {
    Invalid(QueryError),
    Forbidden(Forbidden),
    OutOfScope(AnswerError),
    Full,
}

impl From<QueryError> for OpenError {
    fn from(error: QueryError) -> Self {
        Self::Invalid(error)
    }
}

impl From<Forbidden> for OpenError {
    fn from(forbidden: Forbidden) -> Self {
        Self::Forbidden(forbidden)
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
