//! Settings of a node.

use crate::quotas::SiteQuotas;
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::cold::OldEvents;
use tidemark_history::export::Destination;
use tidemark_history::flat_files::Publisher;
use tidemark_history::retention::Retention;
use tidemark_history::store::{StoreIdentity, StoreLocation};
use tidemark_journal::SyncPolicy;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::cluster::placement::Replication;
use tidemark_model::data::calendar::SiteCalendars;
use tidemark_model::data::canonical::KeepParams;
use tidemark_model::data::event::TimeRules;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::sharding::ShardCount;
use tidemark_server::refused_events::DEFAULT_SPACE_BYTES;

/// Settings of a node. Dependencies like clock and metrics are passed to [`Node::start`](crate::Node::start).
#[derive(Clone, Debug)]
pub struct NodeConfig {
    /// Name of the node, unique in the cluster. Placement is a function of the names: a new name moves shards.
    pub id: NodeId,
    /// Address of gRPC and `/metrics`. With port 0 the system picks one.
    pub listen: SocketAddr,
    /// Number of nodes that own each shard. The same on all members.
    ///
    /// One node less than that may fail at a time. Each further replica costs about as much as the first.
    pub replication: Replication,
    /// Minimum number of owners that store an event before it is acknowledged. All present owners store it in any case.
    ///
    /// A larger number protects acknowledged events against more failures. While fewer nodes are present, no events are accepted.
    pub min_owners: NonZeroUsize,
    /// Shards of the cluster. Fixed when the cluster is created, and the same on all members.
    ///
    /// More shards spread better over many nodes and cores. Each costs a few kilobytes per site and bucket.
    pub shards: ShardCount,
    /// Dimensions and measures. The same on all members.
    pub schema: Arc<Schema>,
    /// Query parameters that stay in URLs.
    pub keep_params: KeepParams,
    /// Limits of event times.
    pub times: TimeRules,
    /// Distinct values per site, dimension and bucket, at least 1. Further values count under `(other)`.
    pub dimension_values: u32,
    /// Bytes of unacknowledged batches and blocks. Beyond it senders have to wait.
    ///
    /// More lets producers with long round trips send faster. Less limits memory during a burst. At least one batch (4 MiB).
    pub in_flight_bytes: usize,
    /// Bytes of rollups in memory. If the process runs this node only, its other memory for events is included. From four fifths on, closed
    /// buckets are evicted, oldest first: commits answer for them, or the journal while the store is away. From fifteen sixteenths on,
    /// senders have to wait. Queries continue.
    pub memory_budget_bytes: u64,
    /// Folder of the node, with its journal and its cache of segments. Only one process can use it.
    pub data: PathBuf,
    /// Location of history, the same for all members. Without it, a folder `history` in `data` is used, which is enough for a single node.
    pub store: Option<StoreLocation>,
    /// Identity of a store that was emptied or replaced on purpose. The node no longer expects this store, and accepts the one that it
    /// finds.
    pub forget_store: Option<StoreIdentity>,
    /// Condition under which a block counts as stored in the journal.
    pub sync: SyncPolicy,
    /// Size limit of the journal in bytes; without it, the disk is the limit. At the limit senders have to wait.
    pub journal_limit_bytes: Option<u64>,
    /// Time after its end for which a committed bucket stays in memory, if the budget allows it.
    pub keep: Duration,
    /// Time without further events after which a late bucket is flushed. At most five minutes.
    pub settle: Duration,
    /// Time without nodes of version 0.1.0 after which a store of that version gets tables, which it cannot read.
    pub keep_rollback: Duration,
    /// Disk cache for segments of remote stores, in bytes. Eviction is LRU.
    pub cache_disk_bytes: u64,
    /// Memory cache for the parts of segments that queries read, in bytes. Eviction is LRU.
    pub cache_memory_bytes: u64,
    /// Time after its end when a day is compacted.
    pub compact_after: Duration,
    /// Pause between two commits of this node that it verifies against their raw events. `None` disables this.
    ///
    /// A bucket of 300,000 events takes a quarter of a second of one core. Verification never uses more than about a tenth of a core: after
    /// a larger bucket the pause is longer.
    pub verify_every: Option<Duration>,
    /// Retention of history.
    pub retention: Retention,
    /// Writer of files that derive from history, such as tables for other engines. The same on all nodes.
    pub publisher: Option<Arc<dyn Publisher>>,
    /// Timeout for another owner to acknowledge blocks.
    pub forward_timeout: Duration,
    /// Bytes of blocks in the queue to one other node. Beyond it senders have to wait. Other nodes are not affected.
    pub peer_bytes: usize,
    /// Timeout for a leaving node to hand over its uncommitted blocks. After it, the remaining blocks are in its own journal only.
    pub drain_timeout: Duration,
    /// Time for which an owner waits for the first owner of a shard to commit a bucket, before it does so itself.
    ///
    /// Longer wastes less work if the first owner is slow. Shorter commits sooner if it is gone or cut off from the store.
    pub backup_flush: Duration,
    /// Interval at which owners compare their blocks even without a reason.
    pub check_every: Duration,
    /// Timeout of a query on this node.
    pub query_timeout: Duration,
    /// Concurrent queries. Further ones are refused. Each may hold a million rows.
    pub max_queries: NonZeroUsize,
    /// Connections with open streams, like those of producers. Further ones are refused. A quarter more are accepted for short requests;
    /// idle ones are closed first.
    ///
    /// Each costs a file descriptor and some kilobytes.
    pub max_connections: NonZeroUsize,
    /// Quotas of each site.
    pub site_quotas: SiteQuotas,
    /// Time zones of sites, which divide new rows of days.
    pub calendars: SiteCalendars,
    /// Form of events after their retention as raw events, by site; `*` stands for all other sites.
    pub old_events: BTreeMap<String, OldEvents>,
    /// Services that get committed events. The same on all nodes.
    pub destinations: Vec<Arc<dyn Destination>>,
    /// Copies of refused events.
    pub refused_events: RefusedEventsConfig,
}

/// Settings for copies of refused events.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RefusedEventsConfig {
    /// Space in `data`, in bytes. 0: no copies. The oldest ones are deleted when it is used up.
    pub space_bytes: u64,
    /// Time after which copies are deleted.
    pub keep: Duration,
}

impl Default for RefusedEventsConfig {
    fn default() -> Self {
        Self { space_bytes: DEFAULT_SPACE_BYTES, keep: DEFAULT_REFUSED_KEEP }
    }
}

impl NodeConfig {
    /// Returns the defaults for a node with this name, address and folder.
    pub fn new(id: NodeId, listen: SocketAddr, data: PathBuf) -> Self {
        Self {
            id,
            listen,
            replication: Replication::DEFAULT,
            min_owners: NonZeroUsize::MIN,
            shards: ShardCount::DEFAULT,
            schema: Arc::new(Schema::default()),
            keep_params: KeepParams::default(),
            times: TimeRules::default(),
            dimension_values: tidemark_model::data::cardinality::DEFAULT_LIMIT,
            in_flight_bytes: DEFAULT_IN_FLIGHT_BYTES,
            memory_budget_bytes: DEFAULT_MEMORY_BUDGET_BYTES,
            data,
            store: None,
            forget_store: None,
            sync: SyncPolicy::Always,
            journal_limit_bytes: None,
            keep: DEFAULT_KEEP,
            settle: DEFAULT_SETTLE,
            keep_rollback: DEFAULT_KEEP_ROLLBACK,
            cache_disk_bytes: DEFAULT_CACHE_DISK_BYTES,
            cache_memory_bytes: DEFAULT_CACHE_MEMORY_BYTES,
            compact_after: DEFAULT_COMPACT_AFTER,
            verify_every: Some(DEFAULT_VERIFY_EVERY),
            retention: Retention::default(),
            publisher: None,
            forward_timeout: DEFAULT_FORWARD_TIMEOUT,
            peer_bytes: DEFAULT_PEER_BYTES,
            drain_timeout: DEFAULT_DRAIN_TIMEOUT,
            backup_flush: DEFAULT_BACKUP_FLUSH,
            check_every: DEFAULT_CHECK_EVERY,
            query_timeout: DEFAULT_QUERY_TIMEOUT,
            max_queries: DEFAULT_MAX_QUERIES,
            max_connections: DEFAULT_MAX_CONNECTIONS,
            site_quotas: SiteQuotas::default(),
            calendars: SiteCalendars::default(),
            old_events: BTreeMap::new(),
            destinations: Vec::new(),
            refused_events: RefusedEventsConfig::default(),
        }
    }
}

/// Default of [`NodeConfig::in_flight_bytes`]: 64 MiB.
pub const DEFAULT_IN_FLIGHT_BYTES: usize = 64 << 20;
/// Default of [`NodeConfig::memory_budget_bytes`]: 4 GiB.
pub const DEFAULT_MEMORY_BUDGET_BYTES: u64 = 4 << 30;
/// Default of [`NodeConfig::keep`].
pub const DEFAULT_KEEP: Duration = Duration::from_secs(24 * 3600);
/// Default of [`NodeConfig::keep_rollback`].
pub const DEFAULT_KEEP_ROLLBACK: Duration = Duration::from_secs(24 * 3600);
/// Default of [`NodeConfig::settle`].
pub const DEFAULT_SETTLE: Duration = Duration::from_secs(10);
/// Default of [`NodeConfig::cache_disk_bytes`]: 4 GiB.
pub const DEFAULT_CACHE_DISK_BYTES: u64 = 4 << 30;
/// Default of [`NodeConfig::cache_memory_bytes`]: 256 MiB.
pub const DEFAULT_CACHE_MEMORY_BYTES: u64 = 256 << 20;
/// Default of [`NodeConfig::compact_after`].
pub const DEFAULT_COMPACT_AFTER: Duration = Duration::from_secs(3600);
/// Default of [`NodeConfig::verify_every`].
pub const DEFAULT_VERIFY_EVERY: Duration = Duration::from_secs(30);
/// Default of [`NodeConfig::forward_timeout`].
pub const DEFAULT_FORWARD_TIMEOUT: Duration = Duration::from_secs(3);
/// Default of [`NodeConfig::peer_bytes`]: 16 MiB.
pub const DEFAULT_PEER_BYTES: usize = 16 << 20;
/// Default of [`NodeConfig::drain_timeout`].
pub const DEFAULT_DRAIN_TIMEOUT: Duration = Duration::from_secs(30);
/// Default of [`NodeConfig::backup_flush`].
pub const DEFAULT_BACKUP_FLUSH: Duration = Duration::from_secs(30);
/// Default of [`NodeConfig::check_every`].
pub const DEFAULT_CHECK_EVERY: Duration = Duration::from_secs(10);
/// Default of [`NodeConfig::query_timeout`].
pub const DEFAULT_QUERY_TIMEOUT: Duration = Duration::from_secs(10);
/// Default of [`NodeConfig::max_queries`].
pub const DEFAULT_MAX_QUERIES: NonZeroUsize = NonZeroUsize::new(64).unwrap();
/// Default of [`RefusedEventsConfig::keep`].
pub const DEFAULT_REFUSED_KEEP: Duration = Duration::from_secs(3 * 24 * 3600);
/// Default of [`NodeConfig::max_connections`].
pub const DEFAULT_MAX_CONNECTIONS: NonZeroUsize = NonZeroUsize::new(1_000).unwrap();
