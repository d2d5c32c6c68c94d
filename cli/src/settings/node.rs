//! Settings of `tidemark node`.
//!
//! Owns: the flags, their defaults and their help, and the configuration of a coordinator in the same process.
//! Does not own: their effects (`tidemark_node`).

use super::access::AccessSettings;
use super::alerts::AlertSettings;
use super::gossip::GossipSettings;
use super::history::HistorySettings;
use super::quotas::{IngestQuotas, QueryQuotas, SiteMultiples};
use super::sources::SourceSettings;
use super::values::{self, ByteSize, duration_text, size_text};
use super::{ClusterSettings, ConfigFileOption, DEFAULT_HTTP, DEFAULT_LISTEN, LogSettings, TraceSettings};
use crate::failure::UsageError;
use crate::serve::coordinator_extensions;
use clap::Args;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;
use tidemark_coordinator::{CoordinatorConfig, ProxyPath};
use tidemark_destinations::DestinationConfig;
use tidemark_destinations::config::DestinationSettings;
use tidemark_model::cluster::member::{NodeId, Zone};
use tidemark_model::data::canonical::KeepParams;
use tidemark_model::data::event::{DEFAULT_ACCEPT_LATE, TimeRules};
use tidemark_node::NodeConfig;
use tidemark_node::config::{
    DEFAULT_BACKUP_FLUSH, DEFAULT_CHECK_EVERY, DEFAULT_DRAIN_TIMEOUT, DEFAULT_FORWARD_TIMEOUT,
    DEFAULT_IN_FLIGHT_BYTES, DEFAULT_MAX_CONNECTIONS, DEFAULT_MAX_QUERIES, DEFAULT_MEMORY_BUDGET_BYTES,
    DEFAULT_PEER_BYTES, DEFAULT_QUERY_TIMEOUT, DEFAULT_REFUSED_KEEP, DEFAULT_VERIFY_EVERY,
    RefusedEventsConfig,
};
use tidemark_server::refused_events::DEFAULT_SPACE_BYTES;
use tidemark_tables::Tables;

/// Settings of a node.
#[derive(Clone, Debug, Args)]
pub(crate) struct NodeSettings {
    #[command(flatten)]
    pub(crate) sources: ConfigFileOption,

    #[command(flatten)]
    pub(crate) log: LogSettings,

    #[command(flatten)]
    pub(crate) trace: TraceSettings,

    /// Name of the node, unique in the cluster: letters, digits, and - _ . :
    ///
    /// The name decides about the shards: with another name, a node gets other shards. By default it derives from the address of --listen,
    /// like 127.0.0.1-7100, or node-7100 for all interfaces.
    #[arg(long, value_name = "NAME", value_parser = values::node_id, help_heading = "Cluster")]
    pub(crate) id: Option<NodeId>,

    /// Address for gRPC and /metrics, IP:PORT
    ///
    /// 127.0.0.1 is reachable from this machine only. 0.0.0.0 is reachable from everywhere, and needs --tls and --tokens. Port 0 is any
    /// free port.
    #[arg(
        long,
        value_name = "ADDRESS",
        value_parser = values::listen,
        default_value_t = DEFAULT_LISTEN,
        help_heading = "Cluster"
    )]
    pub(crate) listen: SocketAddr,

    /// Zone of the node: a rack, a building or a region
    ///
    /// Owners of a shard are spread over zones, so that a failed zone takes away only one of them.
    #[arg(long, value_name = "NAME", value_parser = values::zone, help_heading = "Cluster")]
    pub(crate) zone: Option<Zone>,

    #[command(flatten)]
    pub(crate) gossip: GossipSettings,

    #[command(flatten)]
    pub(crate) access: AccessSettings,

    /// Run a coordinator in the same process
    ///
    /// The process then also answers queries, on --http. This is simple, but node and coordinator share their cores, and fail together.
    #[arg(
        long,
        num_args = 0..=1,
        require_equals = true,
        default_value_t = false,
        default_missing_value = "true",
        value_name = "BOOL",
        action = clap::ArgAction::Set,
        help_heading = "Cluster"
    )]
    pub(crate) single: bool,

    /// Address of the coordinator for HTTP and gRPC, with --single [default: 127.0.0.1:8100]
    #[arg(long, value_name = "ADDRESS", value_parser = values::listen, help_heading = "Cluster")]
    pub(crate) http: Option<SocketAddr>,

    /// Path of a proxy that serves the coordinator below it, like /stats, with --single
    ///
    /// Only for a proxy that forwards the path. One that removes it needs no setting.
    #[arg(long, value_name = "PATH", help_heading = "Cluster")]
    pub(crate) proxy_path: Option<ProxyPath>,

    #[command(flatten)]
    pub(crate) cluster: ClusterSettings,

    /// Query parameters that stay in URLs, as site:parameter, separated by commas
    ///
    /// An asterisk stands for all sites or all parameters. Each value of such a parameter makes a page of its own. Other parameters are
    /// removed; utm_... become channel and campaign. The setting does not apply to events that arrive in blocks, like those of replay:
    /// their sender decides.
    #[arg(
        long,
        value_name = "SITE:PARAMETER",
        value_parser = values::keep_param,
        value_delimiter = ',',
        help_heading = "Events"
    )]
    pub(crate) keep_params: Vec<String>,

    #[command(flatten)]
    pub(crate) source_table: SourceSettings,

    /// Largest accepted age of events when they are sent; older ones are rejected as too_late
    ///
    /// A longer time accepts delayed events, and lets old buckets grow again. For a backfill use 20years. With --single and the default, the
    /// node accepts events of the whole period that it keeps (--keep-days).
    #[arg(
        long,
        value_name = "DURATION",
        value_parser = values::duration,
        default_value = duration_text(DEFAULT_ACCEPT_LATE),
        help_heading = "Events"
    )]
    pub(crate) accept_late: Duration,

    /// Limit for unacknowledged events in bytes; beyond it senders have to wait
    ///
    /// A higher limit helps many or distant producers. A lower one limits memory in a burst. At least one batch, 4MiB.
    #[arg(
        long,
        value_name = "SIZE",
        value_parser = values::size_of_batches,
        default_value = size_text(DEFAULT_IN_FLIGHT_BYTES as u64),
        help_heading = "Limits"
    )]
    pub(crate) in_flight_bytes: ByteSize,

    /// Memory budget of the process for rollups, batches and caches; near it senders have to wait
    ///
    /// From 4/5 of the budget on, the oldest buckets leave memory, and history answers for them. From 15/16 on, no events are accepted;
    /// queries continue. A larger budget answers more queries from memory. Leave a quarter of the machine's memory for queries and other
    /// uses.
    #[arg(
        long,
        value_name = "SIZE",
        value_parser = values::size,
        default_value = size_text(DEFAULT_MEMORY_BUDGET_BYTES),
        help_heading = "Limits"
    )]
    pub(crate) memory_budget: ByteSize,

    #[command(flatten)]
    pub(crate) history: HistorySettings,

    /// Pause between two commits that the node verifies in the background; 0s or off: none
    ///
    /// Verification recounts raw events. A difference is logged as an error, and shown in /metrics and on the dashboard. A shorter pause
    /// finds differences sooner. A bucket of 300,000 events (1,000 per second) takes a quarter of a second of a core. After larger buckets
    /// the pause is longer, so that verification takes at most about a tenth of a core.
    #[arg(
        long,
        value_name = "DURATION",
        value_parser = pause,
        default_value = duration_text(DEFAULT_VERIFY_EVERY),
        help_heading = "Storage"
    )]
    pub(crate) verify_every: Duration,

    /// Disk space for copies of refused events, which `tidemark events --refused` lists; off: none
    ///
    /// The oldest copies are deleted when the space is used up. A site may add a sixteenth of the space per day, so that a broken sender
    /// leaves space for the others. The copies contain personal data, like the events themselves.
    #[arg(
        long,
        value_name = "SIZE",
        value_parser = space,
        default_value = size_text(DEFAULT_SPACE_BYTES),
        help_heading = "Storage"
    )]
    pub(crate) refused_space: ByteSize,

    /// Time after which copies of refused events are deleted
    #[arg(
        long,
        value_name = "DURATION",
        value_parser = values::duration,
        default_value = duration_text(DEFAULT_REFUSED_KEEP),
        help_heading = "Storage"
    )]
    pub(crate) refused_keep: Duration,

    /// Smallest number of owners that must have an event before it is acknowledged
    ///
    /// All present owners have it in any case. A higher number protects acknowledged events against more failures, but no events are
    /// accepted while fewer nodes are present.
    #[arg(long, value_name = "COUNT", default_value_t = NonZeroUsize::MIN, help_heading = "Events")]
    pub(crate) min_owners: NonZeroUsize,

    /// Time limit for handing over uncommitted events when the node stops
    ///
    /// Events that were not handed over are only in the node's journal, until it is started again.
    #[arg(
        long,
        value_name = "DURATION",
        value_parser = values::duration,
        default_value = duration_text(DEFAULT_DRAIN_TIMEOUT),
        help_heading = "Limits"
    )]
    pub(crate) drain_timeout: Duration,

    /// Time limit for another node to acknowledge forwarded events
    ///
    /// A longer time outlasts a pause of that node. A shorter one tells the sender sooner to retry, which is harmless.
    #[arg(
        long,
        value_name = "DURATION",
        value_parser = values::timeout,
        default_value = duration_text(DEFAULT_FORWARD_TIMEOUT),
        help_heading = "Limits"
    )]
    pub(crate) forward_timeout: Duration,

    /// Limit for unacknowledged events to another node in bytes; beyond it senders have to wait
    ///
    /// A higher limit keeps a distant node busy. A lower one limits the effect of a node that hangs. At least two batches, 8MiB.
    #[arg(
        long,
        value_name = "SIZE",
        value_parser = values::size_of_batches,
        default_value = size_text(DEFAULT_PEER_BYTES as u64),
        help_heading = "Limits"
    )]
    pub(crate) peer_bytes: ByteSize,

    /// Time limit for the node's part of a query [default: 10s; with --single 2s for the whole query]
    ///
    /// Coordinators have their own limit, and tell the node how long they wait. This one is for queries whose coordinator is gone.
    #[arg(long, value_name = "DURATION", value_parser = values::timeout, help_heading = "Limits")]
    pub(crate) query_timeout: Option<Duration>,

    /// Queries at a time; further ones are refused until one ends
    ///
    /// Each query may hold a million rows in memory. More queries use many cores better. Fewer are faster each.
    #[arg(long, value_name = "COUNT", default_value_t = DEFAULT_MAX_QUERIES, help_heading = "Limits")]
    pub(crate) max_queries: NonZeroUsize,

    /// Connections with open streams, like those of producers; further ones are refused [default: 1000; 10000 for the coordinator of
    /// --single]
    ///
    /// A quarter more are accepted for short requests; idle ones close first. Each takes a file descriptor and a few kilobytes. Reduced at
    /// the start if the limit on open files is lower.
    #[arg(long, value_name = "COUNT", help_heading = "Limits")]
    pub(crate) max_connections: Option<NonZeroUsize>,

    /// Services that get committed events, as NAME={kind="file", address="/folder"}
    ///
    /// The configuration file can have a table for each instead: [destinations.NAME]. docs/tables.md describes its settings. Give
    /// all nodes the same ones.
    #[arg(long, value_name = "DESTINATION", value_parser = destination, help_heading = "Storage")]
    pub(crate) destinations: Vec<DestinationSettings>,

    #[command(flatten)]
    pub(crate) quotas: IngestQuotas,

    /// Used with `--single`.
    #[command(flatten)]
    pub(crate) query_quotas: QueryQuotas,

    #[command(flatten)]
    pub(crate) site_times: SiteMultiples,

    /// Used with `--single`.
    #[command(flatten)]
    pub(crate) alerts: AlertSettings,
}

impl NodeSettings {
    /// Returns the node's configuration. `address` is that of the open listener.
    ///
    /// # Errors
    /// If settings contradict each other.
    pub(crate) fn node_config(&self, address: SocketAddr) -> Result<NodeConfig, UsageError> {
        let id = self.node_id(address)?;
        let own = [Some(address), self.gossip.advertise, self.gossip.gossip];
        let own: Vec<String> = own.into_iter().flatten().map(|own| own.to_string()).collect();
        if self.history.store.store.is_none() && self.gossip.seeds.iter().any(|seed| !own.contains(seed)) {
            return Err(UsageError::new(
                "store is not set: nodes of a cluster share their history; give all of them the same --store, a shared folder or \
                 s3://bucket/prefix"
                    .to_owned(),
            ));
        }
        let keep_params = KeepParams::parse(self.keep_params.iter().map(String::as_str));
        let schema = self.cluster.schema()?;
        let tables = Tables(self.history.tables.iter().copied().collect());
        let destinations = DestinationConfig::check_all(&self.destinations, &schema)
            .map_err(|error| UsageError::new(error.to_string()))?;
        Ok(NodeConfig {
            id,
            listen: address,
            replication: self.gossip.replication,
            min_owners: self.min_owners,
            shards: self.cluster.shards,
            schema,
            keep_params: keep_params.map_err(|error| UsageError::new(error.to_string()))?,
            times: TimeRules { accept_late: self.accept_late, accept_old: self.accept_old() },
            dimension_values: self.cluster.dimension_values,
            in_flight_bytes: usize::try_from(self.in_flight_bytes.0).unwrap_or(usize::MAX),
            memory_budget_bytes: self.memory_budget.0,
            data: self.history.store.data.clone(),
            store: self.history.store.store.clone(),
            forget_store: self.history.forget_store,
            sync: self.history.sync,
            journal_limit_bytes: self.history.journal_limit.map(|limit| limit.0),
            keep: self.history.keep,
            settle: self.history.settle,
            keep_rollback: self.history.keep_rollback,
            cache_disk_bytes: self.history.cache_disk.0,
            cache_memory_bytes: self.history.cache_memory.0,
            compact_after: self.history.compact_after,
            verify_every: (!self.verify_every.is_zero()).then_some(self.verify_every),
            retention: self.history.retention.retention(),
            publisher: (!tables.0.is_empty()).then(|| Arc::new(tables) as _),
            forward_timeout: self.forward_timeout,
            peer_bytes: usize::try_from(self.peer_bytes.0).unwrap_or(usize::MAX),
            drain_timeout: self.drain_timeout,
            backup_flush: DEFAULT_BACKUP_FLUSH,
            check_every: DEFAULT_CHECK_EVERY,
            query_timeout: self.query_timeout.unwrap_or(DEFAULT_QUERY_TIMEOUT),
            max_queries: self.max_queries,
            max_connections: self.max_connections.unwrap_or(DEFAULT_MAX_CONNECTIONS),
            site_quotas: self.quotas.quotas(&self.site_times),
            calendars: self.cluster.calendars(),
            old_events: self.cluster.site_old_events.iter().cloned().collect(),
            destinations: destinations.into_iter().map(|destination| Arc::new(destination) as _).collect(),
            refused_events: RefusedEventsConfig {
                space_bytes: self.refused_space.0,
                keep: self.refused_keep,
            },
        })
    }

    /// Returns the age of events that a single node accepts: the whole period that it keeps, so that old logs can be imported. An
    /// `accept_late` other than the default is a limit for all events.
    fn accept_old(&self) -> Duration {
        let has_default = self.accept_late == DEFAULT_ACCEPT_LATE;
        if self.single && has_default { self.history.retention.keep_days } else { Duration::ZERO }
    }

    /// Returns the node's name. `address` is that of the open listener.
    ///
    /// # Errors
    /// If no valid name derives from the address.
    pub(crate) fn node_id(&self, address: SocketAddr) -> Result<NodeId, UsageError> {
        self.id.clone().map_or_else(|| id_of(address), Ok)
    }

    /// Returns the configuration of the coordinator in the same process, if there is one.
    ///
    /// # Errors
    /// If settings contradict each other.
    pub(crate) fn coordinator_config(&self) -> Result<Option<CoordinatorConfig>, UsageError> {
        match (self.single, self.http) {
            (false, _) if !self.alerts.alerts.is_empty() => Err(UsageError::new(
                "alerts are sent by a coordinator: give --single as well, or configure them on a coordinator",
            )),
            (false, None) => Ok(None),
            (false, Some(http)) => Err(UsageError::new(format!(
                "http = {http} is the address of the coordinator in a single node: give --single as well"
            ))),
            (true, http) => {
                let defaults = CoordinatorConfig::default();
                Ok(Some(CoordinatorConfig {
                    http: http.unwrap_or(DEFAULT_HTTP),
                    proxy_path: self.proxy_path.clone(),
                    shards: self.cluster.shards,
                    replication: self.gossip.replication,
                    schema: self.cluster.schema()?,
                    dimension_values: self.cluster.dimension_values,
                    query_timeout: self.query_timeout.unwrap_or(defaults.query_timeout),
                    max_queries: self.max_queries,
                    max_connections: self.max_connections.unwrap_or(defaults.max_connections),
                    site_quotas: self.query_quotas.quotas(&self.site_times),
                    calendars: self.cluster.calendars(),
                    extensions: coordinator_extensions(self.alerts.configs()?),
                    ..defaults
                }))
            }
        }
    }
}

/// Parses a length of time, or `off`.
fn pause(text: &str) -> Result<Duration, String> {
    match text {
        "off" => Ok(Duration::ZERO),
        text => values::duration(text).map_err(|error| format!("{error}; or off")),
    }
}

/// Parses a size that may be off.
fn space(text: &str) -> Result<ByteSize, String> {
    match text {
        "off" | "0" => Ok(ByteSize(0)),
        text => values::size(text).map_err(|error| format!("{error}; or off")),
    }
}

fn destination(text: &str) -> Result<DestinationSettings, String> {
    text.parse()
}

fn id_of(address: SocketAddr) -> Result<NodeId, UsageError> {
    let name = if address.ip().is_unspecified() {
        format!("node-{}", address.port())
    } else {
        format!("{}-{}", address.ip(), address.port())
    };
    NodeId::new(name).map_err(|error| UsageError::new(format!("{error}; give --id")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_name_of_a_node_derives_from_its_address() {
        for (address, name) in [
            ("127.0.0.1:7100", "127.0.0.1-7100"),
            ("0.0.0.0:7101", "node-7101"),
            ("[::]:1", "node-1"),
            ("[::1]:7", "::1-7"),
        ] {
            assert_eq!(id_of(address.parse().unwrap()).unwrap().as_str(), name);
        }
    }
}
