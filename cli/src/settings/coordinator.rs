//! Settings of `tidemark coordinator`.
//!
//! Owns: the flags, their defaults and their help.
//! Does not own: their effects (`tidemark_coordinator`).

use super::access::AccessSettings;
use super::alerts::AlertSettings;
use super::gossip::GossipSettings;
use super::quotas::{QueryQuotas, SiteMultiples};
use super::values::{self, duration_text};
use super::{ClusterSettings, ConfigFileOption, DEFAULT_HTTP, LogSettings, TraceSettings};
use crate::failure::UsageError;
use crate::serve::coordinator_extensions;
use clap::Args;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::time::Duration;
use tidemark_coordinator::{CoordinatorConfig, ProxyPath};
use tidemark_model::cluster::member::NodeId;

/// Settings of a coordinator.
#[derive(Clone, Debug, Args)]
pub(crate) struct CoordinatorSettings {
    #[command(flatten)]
    pub(crate) sources: ConfigFileOption,

    #[command(flatten)]
    pub(crate) log: LogSettings,

    #[command(flatten)]
    pub(crate) trace: TraceSettings,

    /// Address for HTTP and gRPC, IP:PORT
    ///
    /// 127.0.0.1 is reachable from this machine only. 0.0.0.0 is reachable from everywhere, and needs --tls and --tokens. Port 0 is any
    /// free port.
    #[arg(
        long,
        value_name = "ADDRESS",
        value_parser = values::listen,
        default_value_t = DEFAULT_HTTP,
        help_heading = "Cluster"
    )]
    pub(crate) http: SocketAddr,

    /// Path of a proxy that serves the coordinator below it, like /stats
    ///
    /// Only for a proxy that forwards the path. One that removes it needs no setting.
    #[arg(long, value_name = "PATH", help_heading = "Cluster")]
    pub(crate) proxy_path: Option<ProxyPath>,

    /// Name of the coordinator, unique in the cluster [default: a random name]
    #[arg(long, value_name = "NAME", value_parser = values::node_id, help_heading = "Cluster")]
    pub(crate) id: Option<NodeId>,

    #[command(flatten)]
    pub(crate) gossip: GossipSettings,

    #[command(flatten)]
    pub(crate) access: AccessSettings,

    #[command(flatten)]
    pub(crate) cluster: ClusterSettings,

    /// Time limit for a query; then its answer is partial
    ///
    /// A longer time waits for slow nodes. A shorter one gives a partial answer sooner.
    #[arg(
        long,
        value_name = "DURATION",
        value_parser = values::timeout,
        default_value = duration_text(defaults().query_timeout),
        help_heading = "Limits"
    )]
    pub(crate) query_timeout: Duration,

    /// Time limit for a post of events, including retries at other nodes
    ///
    /// A longer time outlasts the restart of a node. A shorter one frees the slot for the next post sooner.
    #[arg(
        long,
        value_name = "DURATION",
        value_parser = values::timeout,
        default_value = duration_text(defaults().ingest_timeout),
        help_heading = "Limits"
    )]
    pub(crate) ingest_timeout: Duration,

    /// Queries at a time; further ones are refused until one ends
    ///
    /// Each query holds the replies of all nodes until they are merged. More queries use many cores better. Fewer limit memory, and are
    /// faster each.
    #[arg(long, value_name = "COUNT", default_value_t = defaults().max_queries, help_heading = "Limits")]
    pub(crate) max_queries: NonZeroUsize,

    /// Subscriptions at a time; further ones are refused
    ///
    /// Subscriptions to the same query share its cost. Each takes a few kilobytes of its own.
    #[arg(long, value_name = "COUNT", default_value_t = defaults().max_subscriptions, help_heading = "Limits")]
    pub(crate) max_subscriptions: NonZeroUsize,

    /// Posts of events at a time; further ones are refused until one ends
    ///
    /// Each post holds up to 4 MiB of JSON, and several times that as events. A higher limit accepts more slow senders.
    #[arg(long, value_name = "COUNT", default_value_t = defaults().max_posts, help_heading = "Limits")]
    pub(crate) max_posts: NonZeroUsize,

    /// Connections with open streams, like those of live views; further ones are refused
    ///
    /// A quarter more are accepted for short requests; idle ones close first. Each takes a file descriptor and a few kilobytes. Reduced at
    /// the start if the limit on open files is lower.
    #[arg(long, value_name = "COUNT", default_value_t = defaults().max_connections, help_heading = "Limits")]
    pub(crate) max_connections: NonZeroUsize,

    #[command(flatten)]
    pub(crate) quotas: QueryQuotas,

    #[command(flatten)]
    pub(crate) site_times: SiteMultiples,

    #[command(flatten)]
    pub(crate) alerts: AlertSettings,
}

fn defaults() -> CoordinatorConfig {
    CoordinatorConfig::default()
}

impl CoordinatorSettings {
    /// Returns the coordinator's configuration.
    ///
    /// # Errors
    /// If settings contradict each other, or there is no seed.
    pub(crate) fn config(&self) -> Result<CoordinatorConfig, UsageError> {
        if self.gossip.seeds.is_empty() {
            return Err(UsageError::new(
                "a coordinator needs the address of a node: give --seeds host:port,...",
            ));
        }
        Ok(CoordinatorConfig {
            http: self.http,
            proxy_path: self.proxy_path.clone(),
            shards: self.cluster.shards,
            replication: self.gossip.replication,
            schema: self.cluster.schema()?,
            dimension_values: self.cluster.dimension_values,
            calendars: self.cluster.calendars(),
            query_timeout: self.query_timeout,
            ingest_timeout: self.ingest_timeout,
            max_queries: self.max_queries,
            max_subscriptions: self.max_subscriptions,
            max_posts: self.max_posts,
            max_connections: self.max_connections,
            site_quotas: self.quotas.quotas(&self.site_times),
            extensions: coordinator_extensions(self.alerts.configs()?),
        })
    }
}
