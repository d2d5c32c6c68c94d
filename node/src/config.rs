//! Settings of a node.

use crate::ingest::quotas::SiteQuotas;
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::export::Destination;
use tidemark_history::format::cold::OldEvents;
use tidemark_history::jobs::JobSettings;
use tidemark_history::jobs::publish::Publisher;
use tidemark_history::retention::GivenRetention;
use tidemark_history::store::{StoreIdentity, StoreLocation};
use tidemark_journal::SyncPolicy;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::cluster::placement::Replication;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::calendar::SiteCalendars;
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::web::canonical::KeepParams;
use tidemark_refused::DEFAULT_SPACE_BYTES;
use tidemark_server::regions::RegionConfig;
use tidemark_server::settings::{Flag, Flatten, values};

/// Default address of a node.
pub const DEFAULT_LISTEN: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 7100);

tidemark_server::settings! {
    /// Settings of a node. Dependencies like clock and metrics are passed to [`Node::start`](crate::Node::start).
    #[derive(Clone, Debug)]
    pub struct NodeConfig {
        /// Smallest number of owners that must have an event before it is acknowledged
        ///
        /// All present owners have it in any case. A higher number protects acknowledged events against more failures, but no events are
        /// accepted while fewer nodes are present.
        pub min_owners: NonZeroUsize = NonZeroUsize::MIN => Flag::positive_count().under("Events"),

        /// Identity of a store that was emptied or replaced on purpose: lets the node use the new one
        ///
        /// A node writes only to the store that it knows, because an empty folder may be a missing mount. Its log has the identity. The
        /// setting has no effect once the node has joined the new store.
        pub forget_store: Option<StoreIdentity>
            => Flag::new("ID", str::parse::<StoreIdentity>).optional().example("5f3a91c2d4e5f607").under("Storage"),

        /// Acknowledge events when they are on disk (always), or up to 100 ms before (interval)
        ///
        /// interval:250ms sets another interval. Only a power failure makes a difference, not a crash of the process: it loses acknowledged
        /// events of the last interval.
        pub sync: SyncPolicy = SyncPolicy::Always
            => Flag::new("POLICY", str::parse::<SyncPolicy>).format(ToString::to_string).under("Storage"),

        /// Disk space for uncommitted events; beyond it senders have to wait [default: the free space]
        ///
        /// The journal grows while the store is unavailable. 64 MiB of the disk always stay free.
        pub journal_limit_bytes: Option<u64> => Flag::size().key("journal_limit").optional().example("100GiB").under("Storage"),

        /// Time for which committed buckets stay in memory, if the memory budget allows it
        ///
        /// A longer time answers more queries without reading segments.
        pub keep: Duration = Duration::from_hours(24) => Flag::duration().under("Storage"),

        /// Time that late events wait for others before they are committed, up to 5min
        ///
        /// A longer time makes fewer and larger commits during a backfill.
        pub settle: Duration = Duration::from_secs(10) => Flag::duration().under("Storage"),

        /// Disk space for cached parts of segments in a remote store (LRU)
        pub cache_disk_bytes: u64 = 4 << 30 => Flag::size().key("cache_disk").under("Storage"),

        /// Memory for cached parts of segments (LRU)
        ///
        /// The cache takes at most half of the memory budget, and shrinks if events need the room.
        pub cache_memory_bytes: u64 = 256 << 20 => Flag::size().key("cache_memory").under("Storage"),

        /// Time between the end of a day or a busy hour and its compaction
        ///
        /// Late events wait as long, and are then merged without the rest of their day.
        pub compact_after: Duration = Duration::from_hours(1) => Flag::duration().under("Storage"),

        /// Pause of the background verification when no commit waits for it; 0s or off: no verification
        ///
        /// Verification recounts raw events. A difference is logged as an error, and shown in /metrics and on the dashboard. A shorter
        /// pause finds differences sooner. A bucket of 300,000 events (1,000 per second) takes a quarter of a second of a core.
        /// Verification takes at most about a tenth of a core, or half of one while a commit has waited for over an hour.
        pub verify_every: Option<Duration> = Some(Duration::from_secs(30))
            => Flag::new("DURATION", pause_or_off).format(|pause| values::duration_text(pause.unwrap_or_default())).under("Storage"),

        /// Disk space for copies of refused events, which `tidemark events --refused` lists; off: none
        ///
        /// The oldest copies are deleted when the space is used up. A site may add a sixteenth of the space per day, so that a broken
        /// sender leaves space for the others. The copies contain personal data, like the events themselves.
        pub refused_space: u64 = DEFAULT_SPACE_BYTES => Flag::size().parser(size_or_off).under("Storage"),

        /// Time after which copies of refused events are deleted
        pub refused_keep: Duration = Duration::from_hours(3 * 24) => Flag::duration().under("Storage"),

        /// Limit for unacknowledged events in bytes; beyond it senders have to wait
        ///
        /// A higher limit helps many or distant producers. A lower one limits memory in a burst. At least one batch, 4MiB.
        pub in_flight_bytes: usize = 64 << 20 => Flag::size().parser(values::size_of_batches).into_usize().under("Limits"),

        /// Memory budget of the process for events and caches; near it senders have to wait
        ///
        /// From 4/5 of the budget on, the oldest buckets leave memory, and history answers for them. From 15/16 on, no events are accepted;
        /// queries continue. A larger budget answers more queries from memory. Queries get another quarter of the budget, so the machine
        /// needs that much more. The default is at most half of the memory of the machine or container.
        pub memory_budget_bytes: u64 = 4 << 30 => Flag::size().key("memory_budget").under("Limits"),

        /// Time limit for handing over uncommitted events when the node stops
        ///
        /// Events that were not handed over are only in the node's journal, until it is started again.
        pub drain_timeout: Duration = Duration::from_secs(30) => Flag::duration().under("Limits"),

        /// Time limit for another node to acknowledge forwarded events
        ///
        /// A longer time outlasts a pause of that node. A shorter one tells the sender sooner to retry, which is harmless. A busy node that
        /// still answers other calls gets three times as long.
        pub forward_timeout: Duration = Duration::from_secs(3) => Flag::timeout().under("Limits"),

        /// Limit for unacknowledged events to another node in bytes; beyond it senders have to wait
        ///
        /// A higher limit keeps a distant node busy. A lower one limits the effect of a node that hangs. At least two batches, 8MiB.
        pub peer_bytes: usize = 16 << 20 => Flag::size().parser(values::size_of_batches).into_usize().under("Limits"),

        /// Queries at a time; further ones are refused until one ends
        ///
        /// One site gets three quarters of them. More queries use many cores better. Fewer are faster each.
        pub max_queries: NonZeroUsize = const { NonZeroUsize::new(88).unwrap() } => Flag::positive_count().under("Limits"),

        /// Quotas of each site.
        pub site_quotas: SiteQuotas => Flatten,

        /// Other regions.
        pub regions: RegionConfig => Flatten,

        /// Name of the node, unique in the cluster.
        pub id: NodeId = default_id(),
        /// Address of gRPC and `/metrics`. With port 0 the system picks one.
        pub listen: SocketAddr = DEFAULT_LISTEN,
        /// Number of nodes that own each shard. The same on all members.
        pub replication: Replication = Replication::DEFAULT,
        /// Shards of the cluster. The same on all members.
        pub shards: ShardCount = ShardCount::DEFAULT,
        /// Dimensions and measures. The same on all members.
        pub schema: Arc<Schema>,
        /// Time zones of sites, which divide new rows of days.
        pub calendars: SiteCalendars,
        /// Form of events after their retention as raw events, by site; `*` stands for all other sites.
        pub old_events: BTreeMap<String, OldEvents>,
        /// Query parameters that stay in URLs.
        pub keep_params: KeepParams,
        /// Limits of event times.
        pub times: TimeRules,
        /// Folder with the journal and the cache of segments. Only one process can use it.
        pub data: PathBuf = PathBuf::from("tidemark-data"),
        /// Location of history; without it, the folder `history` in `data`.
        pub store: Option<StoreLocation>,
        /// Retention of history. The node takes absent periods from its store.
        pub retention: GivenRetention,
        /// Most events that a merge has in memory, if the budget has room for them. Tests lower it, so that small days have many parts.
        pub merged_events: u64 = JobSettings::MAX_MERGED_EVENTS,
        /// Writer of files that derive from history, such as tables for other engines. The same on all nodes.
        pub publisher: Option<Arc<dyn Publisher>>,
        /// Services that get committed events. The same on all nodes.
        pub destinations: Vec<Arc<dyn Destination>>,
        /// Names of jobs that one of the nodes that have them does, such as sending an alert.
        pub duties: Vec<String>,
        /// Timeout of a query on this node.
        pub query_timeout: Duration = Duration::from_secs(10),
        /// Connections with open streams, like those of producers.
        pub max_connections: NonZeroUsize = const { NonZeroUsize::new(1_150).unwrap() },
        /// Time for which an owner waits for the first owner of a shard to commit a bucket, before it does so itself.
        ///
        /// Longer wastes less work if the first owner is slow. Shorter commits sooner if it is gone or cut off from the store.
        pub backup_flush: Duration = Duration::from_secs(30),
        /// Interval at which owners compare their blocks even without a reason.
        pub check_every: Duration = Duration::from_secs(10),
    }
}

impl NodeConfig {
    /// Returns the defaults for a node with this name, address and folder.
    pub fn new(id: NodeId, listen: SocketAddr, data: PathBuf) -> Self {
        Self { id, listen, data, ..Self::default() }
    }

    /// Returns the parameters that stay in the URLs of rows. Unlike the events of an edge, these have no canonical link.
    pub(crate) fn row_params(&self) -> KeepParams {
        self.keep_params.clone().with_page_ids()
    }

    /// Returns the location of history.
    pub fn store_location(&self) -> StoreLocation {
        self.store.clone().unwrap_or_else(|| StoreLocation::Folder(self.data.join("history")))
    }
}

#[allow(clippy::expect_used)]
fn default_id() -> NodeId {
    NodeId::new("node").expect("the name is a constant")
}

fn pause_or_off(text: &str) -> Result<Option<Duration>, String> {
    if text == "off" {
        return Ok(None);
    }
    let pause = values::duration(text).map_err(|error| format!("{error}; or off"))?;
    Ok((!pause.is_zero()).then_some(pause))
}

fn size_or_off(text: &str) -> Result<u64, String> {
    match text {
        "off" | "0" => Ok(0),
        text => values::size(text).map_err(|error| format!("{error}; or off")),
    }
}
