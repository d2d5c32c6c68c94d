//! Exchange of events with the clusters of other regions.
//!
//! ```text
//! other region                             this node
//!
//! journals --- whole blocks -------------> journals --> router --> shards
//! commits ---- coverage -----------------> comparison
//! commits ---- parts of blocks ----------> import ----> commits
//! old days --- files --------------------> old_days --> a replacement
//! erasures ------------------------------> erasures --> forget
//! ```
//!
//! Each region pulls, and `serve` only reads. The progress is kept in memory: after a restart a node compares again. Every step is
//! idempotent, so a crash of either side, a repetition or a block that comes back changes no number.

mod bindings;
mod comparison;
mod erasures;
mod import;
mod journals;
mod old_days;
mod pacer;
mod progress;
mod serve;
mod votes;
mod wire;

pub(crate) use serve::RegionService;

use crate::committed::commit_snapshot::CommitSnapshot;
use crate::committed::history::{HistoryError, NodeHistory};
use crate::ingest::acceptance::Acceptance;
use crate::ingest::admission::Admission;
use crate::metrics::RegionSeries;
use crate::replication::completeness::Completeness;
use crate::replication::router::Router;
use crate::replication::routing::ShardRouting;
use crate::shard::{ShardError, ShardResources};
use crate::upkeep::JobContexts;
use futures::future::join_all;
use pacer::Pacer;
use parking_lot::{Mutex, MutexGuard};
use progress::{Gap, Progress};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tidemark_history::jobs::{JobContext, JobError};
use tidemark_history::regions::bindings::BindingLogError;
use tidemark_history::retention::Retention;
use tidemark_history::store::StoreError;
use tidemark_model::cluster::binding_log::BindingLog;
use tidemark_model::cluster::member::{Member, MemberState, View};
use tidemark_model::cluster::region::SiteBindings;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::time::{Clock, EventTime};
use tidemark_proto::v1::regions_client::RegionsClient;
use tidemark_proto::{MAX_MEMBER_MESSAGE_BYTES, v1};
use tidemark_server::log_throttle::LogThrottle;
use tidemark_server::net::link::{Connect, Link, cause_of};
use tidemark_server::regions::{RegionConfig, RegionWatcher, add_protocol};
use tokio::sync::{Notify, Semaphore, watch};
use tokio::time::{Instant, sleep};
use tonic::service::Interceptor;
use tonic::service::interceptor::InterceptedService;
use tonic::{Request, Status};

/// Interval at which tasks look for work.
const POLL_EVERY: Duration = Duration::from_millis(500);
/// Timeout for a call that lists something.
const LIST_WITHIN: Duration = Duration::from_secs(10);
/// Timeout for a reply that waits for its share of the bandwidth. Keep-alive probes find a broken connection much sooner.
const TRANSFER_WITHIN: Duration = Duration::from_secs(600);
/// Timeout for a shard of this node.
const SHARD_WITHIN: Duration = Duration::from_secs(10);
/// Time for which an error is reported.
const ERROR_FOR: Duration = Duration::from_secs(60);
/// Concurrent transfers of history to other regions. Each may hold a table of a day in memory.
const HISTORY_TRANSFERS: usize = 2;
const ALL_TIMES: [(EventTime, EventTime); 1] = [(EventTime::EPOCH, EventTime::MAX)];

type RegionClient = RegionsClient<InterceptedService<Link, NameProtocol>>;

/// Adds the protocol to each call.
struct NameProtocol;

impl Interceptor for NameProtocol {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        add_protocol(request.metadata_mut());
        Ok(request)
    }
}

/// Failed step of the exchange. It is repeated, and no data is lost.
#[derive(Debug, thiserror::Error)]
enum ExchangeError {
    /// Another node of that region may succeed.
    #[error("{}", cause_of(.0))]
    Call(#[from] Status),
    #[error(transparent)]
    History(#[from] HistoryError),
    #[error(transparent)]
    Job(#[from] JobError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Shard(#[from] ShardError),
    #[error(transparent)]
    Bindings(#[from] BindingLogError),
    /// The message has the remedy.
    #[error("{0}")]
    Refused(String),
}

/// Parts of a node that the exchange uses.
pub(crate) struct ExchangeParts {
    pub(crate) config: RegionConfig,
    pub(crate) retention: Retention,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) view: watch::Receiver<Arc<View>>,
    pub(crate) acceptance: Arc<Acceptance>,
    pub(crate) resources: Arc<ShardResources>,
    pub(crate) router: Arc<Router>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) history: Arc<NodeHistory>,
    pub(crate) job_contexts: JobContexts,
    pub(crate) completeness: Arc<Completeness>,
    /// Random number of this run of the node.
    pub(crate) run: u64,
}

/// Exchange of one node with all other regions. Without regions it does nothing.
pub(crate) struct Exchange {
    node: ExchangeParts,
    bindings: SiteBindings,
    /// Bindings to other regions.
    foreign_sites: SiteBindings,
    /// `None` until it is read.
    binding_log: Mutex<Option<Arc<BindingLog>>>,
    others: Vec<Arc<OtherRegion>>,
    history_transfers: Semaphore,
}

/// Another region, and the progress with its events.
struct OtherRegion {
    watcher: RegionWatcher,
    progress: Mutex<Progress>,
    /// Notified when commits were listed, and when buckets were compared.
    listed: Notify,
    compared: Notify,
    /// Limits the bytes that this node sends there.
    pacer: Pacer,
    /// Position of the node that is asked about history and votes. It advances when a call fails.
    turn: AtomicUsize,
    last_error: Mutex<Option<(Instant, String)>>,
    error_log: LogThrottle,
    series: RegionSeries,
}

impl Exchange {
    pub(crate) fn new(node: ExchangeParts, connect: &Arc<dyn Connect>) -> Self {
        let other = |watcher: RegionWatcher| {
            Arc::new(OtherRegion {
                progress: Mutex::new(Progress::new(node.config.region_lag, Instant::now())),
                listed: Notify::new(),
                compared: Notify::new(),
                pacer: Pacer::new(node.config.region_bandwidth),
                turn: AtomicUsize::new(node.run as u16 as usize),
                last_error: Mutex::default(),
                error_log: LogThrottle::default(),
                series: node.resources.metrics.region(watcher.name()),
                watcher,
            })
        };
        let others =
            node.config.watchers(node.resources.rules.shards, connect).into_iter().map(other).collect();
        let bindings = node.config.bindings();
        let foreign_sites = bindings.outside(node.config.region.as_ref());
        let history_transfers = Semaphore::new(HISTORY_TRANSFERS);
        Self { node, bindings, foreign_sites, binding_log: Mutex::default(), others, history_transfers }
    }

    /// Pulls from all other regions until the task is aborted.
    pub(crate) async fn run(self: Arc<Self>) {
        if self.others.is_empty() {
            return;
        }
        let of_regions = self.others.iter().map(|region| async {
            tokio::join!(
                region.watcher.run(),
                self.follow_journals(region),
                self.compare_commits(region),
                self.import_commits(region),
                self.copy_old_days(region),
                self.report(region),
            )
        });
        tokio::join!(join_all(of_regions), self.follow_erasures(), self.follow_bindings());
    }

    /// Updates the metrics. Notifies live queries when their answers gain or lose a gap, which time alone can cause.
    async fn report(&self, region: &OtherRegion) {
        let mut previous_gap = None;
        loop {
            let flow = self.flow_of(region);
            region.series.lag_seconds.set(Duration::from_millis(flow.lag_ms));
            region.series.buckets_lacking.set(flow.lacking_buckets);
            let gap = self.gap(region, &self.own_shards(), &ALL_TIMES);
            if std::mem::replace(&mut previous_gap, gap) != gap {
                self.node.resources.changes.mark_all();
            }
            sleep(POLL_EVERY).await;
        }
    }

    /// Returns the progress with each region, for the judge of health.
    pub(crate) fn flows(&self) -> Vec<v1::RegionFlow> {
        self.others.iter().map(|region| self.flow_of(region)).collect()
    }

    fn flow_of(&self, region: &OtherRegion) -> v1::RegionFlow {
        let shards = self.own_shards();
        let is_behind = self.gap(region, &shards, &ALL_TIMES).is_some();
        let last_error = region.last_error.lock().clone();
        let last_error = last_error.filter(|(at, _)| at.elapsed() < ERROR_FOR).map(|(_, error)| error);
        let progress = region.progress();
        v1::RegionFlow {
            name: region.watcher.name().to_string(),
            pulled_events: region.series.events_pulled.since_start(),
            lag_ms: progress.lag(&shards, Instant::now()).as_millis() as u64,
            is_behind,
            lacking_buckets: progress.lacking_buckets(&shards),
            error: region.watcher.error().or(last_error).filter(|_| is_behind).unwrap_or_default(),
            is_given_up: progress.is_given_up(),
        }
    }

    /// Returns the reasons for which an answer may lack events of other regions. `site` is `None` for all sites.
    pub(crate) fn gaps(
        &self,
        site: Option<&str>,
        shards: &[ShardId],
        ranges: &[(EventTime, EventTime)],
    ) -> Vec<String> {
        let mut gaps = self.gaps_of_bindings(site, ranges);
        let shared_until = site.and_then(|site| self.exclusive_since(site)).unwrap_or(EventTime::MAX);
        let shared = ranges.iter().filter(|(from, _)| *from < shared_until);
        let shared: Vec<_> = shared.map(|&(from, to)| (from, to.min(shared_until))).collect();
        if shared.is_empty() {
            return gaps;
        }
        let reason = |region: &Arc<OtherRegion>| {
            let name = region.watcher.name();
            Some(match self.gap(region, shards, &shared)? {
                Gap::Unheard if region.watcher.contact().is_none() => format!(
                    "may lack events of region {name}, which is unreachable: restore it, or give it up with `tidemark members --forget {name}`"
                ),
                Gap::Unheard | Gap::Lacking => {
                    format!("may lack events of region {name}, which are still being copied: ask again later")
                }
            })
        };
        gaps.extend(self.others.iter().filter_map(reason));
        gaps
    }

    fn gap(
        &self,
        region: &OtherRegion,
        shards: &[ShardId],
        ranges: &[(EventTime, EventTime)],
    ) -> Option<Gap> {
        let now = self.node.clock.now();
        // The other region may accept older events than this one.
        let accept_late = region.watcher.accepted_since().map_or(Duration::ZERO, |since| now.since(since));
        let theirs = TimeRules { accept_late, accept_old: Duration::ZERO };
        let oldest_accepted =
            now.minus(self.node.acceptance.rules().times_since(now).or(theirs).oldest_on_arrival());
        region.progress().gap(shards, ranges, oldest_accepted, Instant::now())
    }

    /// Stops reporting gaps of a region until it answers again. Returns `None` if no other region has this name, and `false` if it answers.
    pub(crate) fn give_up(&self, name: &str) -> Option<bool> {
        let region = self.other(name)?;
        let is_unreachable = region.watcher.contact().is_none();
        if is_unreachable {
            region.progress().give_up();
        }
        Some(is_unreachable)
    }

    /// Returns the name of this node's region as on the wire.
    pub(crate) fn name(&self) -> &str {
        self.node.config.name()
    }

    /// Returns the bound sites of all regions.
    pub(crate) fn bindings(&self) -> &SiteBindings {
        &self.bindings
    }

    /// Returns the sites that are bound to other regions.
    pub(crate) fn foreign_sites(&self) -> &SiteBindings {
        &self.foreign_sites
    }

    fn other(&self, name: &str) -> Option<&Arc<OtherRegion>> {
        self.others.iter().find(|region| region.watcher.name().as_str() == name)
    }

    fn routing(&self) -> Arc<ShardRouting> {
        Arc::clone(&self.node.resources.routing.borrow())
    }

    fn own_shards(&self) -> Vec<ShardId> {
        let routing = self.routing();
        routing.placement.shards_of(&routing.me).collect()
    }

    /// Returns true if this node can show that it lacks no block of a shard that its own region has acknowledged.
    fn is_complete(&self, routing: &ShardRouting, shard: ShardId) -> bool {
        routing.is_ready(shard, &self.node.view.borrow())
            && !self.node.resources.unreadable.has_any()
            && self
                .node
                .completeness
                .gaps(routing, &[shard], &ALL_TIMES, &self.node.acceptance.rules(), self.node.clock.now())
                .is_empty()
    }

    fn committed(&self) -> Result<Arc<CommitSnapshot>, HistoryError> {
        Some(self.node.history.committed())
            .filter(|committed| committed.is_loaded())
            .ok_or(HistoryError::NotLoaded)
    }

    fn job_context(&self) -> Result<JobContext, HistoryError> {
        self.node.job_contexts.get().ok_or(HistoryError::NotLoaded)
    }
}

impl OtherRegion {
    /// The lock is never held across an `await`.
    fn progress(&self) -> MutexGuard<'_, Progress> {
        self.progress.lock()
    }

    fn client(&self, node: &Member) -> Result<RegionClient, Status> {
        let link =
            self.watcher.link(&node.address).map_err(|error| Status::unavailable(error.to_string()))?;
        Ok(RegionsClient::with_interceptor(link, NameProtocol)
            .max_decoding_message_size(MAX_MEMBER_MESSAGE_BYTES))
    }

    /// Returns a client of the node that is asked about history. All nodes of a region read the same store.
    fn history_client(&self) -> Result<RegionClient, Status> {
        self.client(&self.node_in_turn()?)
    }

    fn node_in_turn(&self) -> Result<Member, Status> {
        let view = Arc::clone(&self.watcher.view().borrow());
        let nodes: Vec<&Member> = view.nodes().filter(|node| node.state != MemberState::Joining).collect();
        let position = self.turn.load(Ordering::Relaxed).checked_rem(nodes.len());
        Ok(nodes[position.ok_or_else(|| Status::unavailable("no node is known"))?].clone())
    }

    /// Records the outcome of a step that called [`history_client`](Self::history_client). Pauses after an error.
    async fn note_history_step(&self, outcome: Result<(), ExchangeError>) {
        let Err(error) = outcome else { return };
        if matches!(error, ExchangeError::Call(_)) {
            self.turn.fetch_add(1, Ordering::Relaxed);
        }
        self.note_failure(&error);
        sleep(2 * POLL_EVERY).await;
    }

    fn note_failure(&self, error: &ExchangeError) {
        self.series.failures.inc();
        if let Some(left_out) = self.error_log.due() {
            tracing::warn!(region = %self.watcher.name(), %error, left_out, "cannot pull from another region; retrying");
        }
        *self.last_error.lock() = Some((Instant::now(), error.to_string()));
    }
}
