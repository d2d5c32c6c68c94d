//! Settings of `tidemark node`.

use super::access::AccessSettings;
use super::alerts::AlertSettings;
use super::gossip::GossipSettings;
use super::history::{RetentionSettings, StoreSettings};
use super::sign_in::SignInSettings;
use super::sources::SourceSettings;
use super::{
    ClusterSettings, ConfigFileOption, DEFAULT_LISTEN, LogSettings, SiteMultiples, TraceSettings, values,
};
use crate::commands::serve::coordinator_extensions;
use crate::failure::UsageError;
use crate::process::memory::fit_budget;
use clap::builder::BoolValueParser;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;
use tidemark_coordinator::query::field_access::FieldAccess;
use tidemark_coordinator::query::quotas::SiteQuotas as QueryQuotas;
use tidemark_coordinator::{CoordinatorConfig, Extension as _, ProxyPath};
use tidemark_destinations::DestinationConfig;
use tidemark_destinations::config::DestinationSettings;
use tidemark_model::cluster::member::{NodeId, Zone};
use tidemark_model::data::events::event::{DEFAULT_ACCEPT_LATE, TimeRules};
use tidemark_model::data::web::canonical::KeepParams;
use tidemark_node::NodeConfig;
use tidemark_node::ingest::quotas::SiteQuotas as IngestQuotas;
use tidemark_server::settings::{Flag, Flatten};
use tidemark_tables::{DeltaTable, Tables};

/// Smallest memory budget of the coordinator in a node, so that a node without room for events still answers.
const MIN_COORDINATOR_BYTES: u64 = 32 << 20;

tidemark_server::settings! {
    /// Settings of a node.
    #[derive(Clone, Debug)]
    pub(crate) struct NodeSettings {
        pub(crate) sources: ConfigFileOption => Flatten,

        /// Name of the node, unique in the cluster: letters, digits, and - _ . :
        ///
        /// The name determines the shards: with another name, a node gets other shards. By default it derives from the address of
        /// --listen, like 127.0.0.1-7100, or node-7100 for all interfaces.
        pub(crate) id: Option<NodeId> => Flag::new("NAME", str::parse::<NodeId>).optional().example("n1").under("Cluster"),

        /// Address for gRPC and /metrics, IP:PORT
        ///
        /// 127.0.0.1 is reachable from this machine only. 0.0.0.0 is reachable from everywhere, and needs --tls and --tokens. Port 0 is any
        /// free port.
        pub(crate) listen: SocketAddr = DEFAULT_LISTEN => Flag::address().under("Cluster"),

        /// Zone of the node: a rack or a building
        ///
        /// Owners of a shard are spread over zones, so that a failed zone takes away only one of them.
        pub(crate) zone: Option<Zone> => Flag::new("NAME", str::parse::<Zone>).optional().example("rack-1").under("Cluster"),

        /// Also run a coordinator, for queries and the dashboard
        ///
        /// The process then also answers queries, on --http. This is simple, but node and coordinator share their cores, and fail together.
        pub(crate) single: bool => Flag::new("BOOL", BoolValueParser::new()).format(ToString::to_string).under("Cluster")
            .with(|arg| arg.num_args(0..=1).require_equals(true).default_missing_value("true")),

        /// Address of the coordinator for HTTP and gRPC, with --single [default: 127.0.0.1:8100]
        http: Option<SocketAddr> => Flag::address().optional().example("127.0.0.1:8100").under("Cluster"),

        /// Path below which a proxy serves the coordinator, like /stats, with --single
        ///
        /// Only for a proxy that forwards the path. One that removes it needs no setting.
        proxy_path: Option<ProxyPath> => Flag::new("PATH", str::parse::<ProxyPath>).optional().example("/stats").under("Cluster"),

        pub(crate) gossip: GossipSettings => Flatten,
        pub(crate) access: AccessSettings => Flatten,
        /// Used with `--single`.
        pub(crate) sign_in: SignInSettings => Flatten,
        pub(crate) cluster: ClusterSettings => Flatten,

        /// Query parameters that stay in URLs, as site:parameter, separated by commas
        ///
        /// An asterisk stands for all sites or all parameters. Each value of such a parameter makes a page of its own. Other parameters are
        /// removed; utm_... become channel and campaign. The setting does not apply to events that arrive in blocks, like those of replay:
        /// their sender decides.
        keep_params: Vec<String> => Flag::new("SITE:PARAMETER", values::keep_param).list().example("example.com:page,*:id").under("Events"),

        pub(crate) source_table: SourceSettings => Flatten,

        /// Largest accepted age of events when they are sent; older ones are rejected as too_late
        ///
        /// A longer time accepts delayed events, and lets old buckets grow again. For a backfill use 20years. With --single and the
        /// default, the node accepts events of the whole period that it keeps (--keep-days).
        accept_late: Duration = DEFAULT_ACCEPT_LATE => Flag::duration().under("Events"),

        pub(crate) store: StoreSettings => Flatten,
        retention: RetentionSettings => Flatten,
        node: NodeConfig => Flatten,

        /// Delta Lake tables to write, separated by commas: rows, receipts, raw, events, all_events
        ///
        /// raw is the folder raw of the store, and takes no further space. The others are in the folder tables, and take about as much
        /// space as the history that they contain. Set it on all nodes.
        tables: Vec<DeltaTable> => Flag::new("TABLE", str::parse::<DeltaTable>).list().example("rows,receipts,raw").under("Storage"),

        /// Services that get committed events, as NAME={kind="file", address="/folder"}
        ///
        /// The configuration file can have a table for each instead: [destinations.NAME]. docs/destinations.md describes its settings. Give all
        /// nodes the same ones.
        destinations: Vec<DestinationSettings> => Flag::new("DESTINATION", str::parse::<DestinationSettings>).repeated().under("Storage")
            .example(r#"archive={kind="file", address="/var/lib/tidemark/archive"}"#),

        /// Time limit for the node's part of a query [default: 10s; with --single 2s for the whole query]
        ///
        /// Coordinators have their own limit, and tell the node how long they wait. This one is for queries whose coordinator is gone.
        query_timeout: Option<Duration> => Flag::timeout().optional().example("10s").under("Limits"),

        /// Connections with open streams, like those of producers; further ones are refused [default: 1150; 14000 for the coordinator of
        /// --single]
        ///
        /// A quarter more are accepted for short requests; idle ones close first. Each takes a file descriptor and a few kilobytes. Reduced
        /// at the start if the limit on open files is lower.
        max_connections: Option<NonZeroUsize> => Flag::positive_count().optional().example("1150").under("Limits"),

        /// Used with `--single`.
        query_quotas: QueryQuotas => Flatten,
        field_access: FieldAccess => Flatten,
        site_times: SiteMultiples => Flatten,
        pub(crate) alerts: AlertSettings => Flatten,
        pub(crate) log: LogSettings => Flatten,
        pub(crate) trace: TraceSettings => Flatten,
    }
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
        if self.store.store.is_none() && self.gossip.seeds.iter().any(|seed| !own.contains(seed)) {
            return Err(UsageError::new(
                "store is not set: nodes of a cluster share their history; give all of them the same --store, a shared folder or \
                 s3://bucket/prefix"
                    .to_owned(),
            ));
        }
        self.node.regions.validate().map_err(|error| UsageError::new(error.to_string()))?;
        let keep_params = KeepParams::parse(self.keep_params.iter().map(String::as_str));
        let schema = self.cluster.schema()?;
        let tables = Tables(self.tables.iter().copied().collect());
        let destinations = DestinationConfig::check_all(&self.destinations, &schema)
            .map_err(|error| UsageError::new(error.to_string()))?;
        let times = self.site_times.multipliers();
        Ok(NodeConfig {
            id,
            listen: address,
            replication: self.gossip.replication,
            shards: self.cluster.shards,
            schema,
            calendars: self.cluster.calendars(),
            old_events: self.cluster.site_old_events.iter().cloned().collect(),
            keep_params: keep_params.map_err(|error| UsageError::new(error.to_string()))?,
            times: TimeRules { accept_late: self.accept_late, accept_old: self.accept_old() },
            data: self.store.data.clone(),
            store: self.store.store.clone(),
            retention: self.retention.retention(),
            publisher: (!tables.0.is_empty()).then(|| Arc::new(tables) as _),
            destinations: destinations.into_iter().map(|destination| Arc::new(destination) as _).collect(),
            duties: self.alerts.extension()?.duties(),
            query_timeout: self.query_timeout.unwrap_or(self.node.query_timeout),
            max_connections: self.max_connections.unwrap_or(self.node.max_connections),
            site_quotas: IngestQuotas { times, ..self.node.site_quotas.clone() },
            ..self.node.clone()
        })
    }

    /// Fits a default memory budget to the machine.
    pub(crate) fn fitted(mut self) -> Self {
        let budget = &mut self.node.memory_budget_bytes;
        *budget = fit_budget(*budget, NodeConfig::default().memory_budget_bytes);
        self
    }

    /// Returns the age of events that a single node accepts: the whole period that it keeps, so that old logs can be imported. An
    /// `accept_late` other than the default is a limit for all events.
    fn accept_old(&self) -> Duration {
        let has_default = self.accept_late == DEFAULT_ACCEPT_LATE;
        if self.single && has_default { self.retention.retention().or_default().days } else { Duration::ZERO }
    }

    /// Returns the node's name. `address` is that of the open listener.
    ///
    /// # Errors
    /// If no valid name derives from the address.
    pub(crate) fn node_id(&self, address: SocketAddr) -> Result<NodeId, UsageError> {
        self.id.clone().map_or_else(|| id_of(address), Ok)
    }

    /// Returns the configuration of the coordinator in the same process. Without `single`, only alerts need one, and it has no port.
    ///
    /// # Errors
    /// If settings contradict each other.
    pub(crate) fn coordinator_config(&self) -> Result<Option<CoordinatorConfig>, UsageError> {
        if let Some(http) = self.http.filter(|_| !self.single) {
            if self.gossip.seeds.is_empty() {
                return Err(UsageError::new(format!(
                    "http = {http} is the address of the coordinator in a single node: give --single as well"
                )));
            }
            // The nodes of a cluster may share the file of one that is single.
            tracing::warn!(%http, "http has no effect without single");
        }
        let alerts = self.alerts.extension()?;
        if !self.single && alerts.duties().is_empty() {
            return Ok(None);
        }
        let defaults = CoordinatorConfig::default();
        let times = self.site_times.multipliers();
        Ok(Some(CoordinatorConfig {
            http: self.http.unwrap_or(defaults.http),
            proxy_path: self.proxy_path.clone(),
            shards: self.cluster.shards,
            replication: self.gossip.replication,
            schema: self.cluster.schema()?,
            query_timeout: self.query_timeout.unwrap_or(defaults.query_timeout),
            max_queries: self.node.max_queries,
            memory_budget_bytes: (self.node.memory_budget_bytes / 4).max(MIN_COORDINATOR_BYTES),
            regions: self.node.regions.clone(),
            max_connections: self.max_connections.unwrap_or(defaults.max_connections),
            site_quotas: QueryQuotas { times, ..self.query_quotas.clone() },
            field_access: self.field_access.clone(),
            calendars: self.cluster.calendars(),
            extensions: coordinator_extensions(alerts),
            ..defaults
        }))
    }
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
