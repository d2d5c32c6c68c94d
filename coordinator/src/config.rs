//! Settings of a coordinator.

use crate::api::extension::Extension;
use crate::api::extension::{FixedKind, FixedSetting};
use crate::api::http::ProxyPath;
use crate::query::QuerySettings;
use crate::query::field_access::FieldAccess;
use crate::query::quotas::SiteQuotas;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::cluster::placement::Replication;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::calendar::ALL_SITES;
use tidemark_model::data::calendar::SiteCalendars;
use tidemark_model::data::schema::Schema;
use tidemark_server::regions::RegionConfig;
use tidemark_server::settings::{Flag, Flatten};

/// Default address of a coordinator.
pub const DEFAULT_HTTP: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 8100);

tidemark_server::settings! {
    /// Settings of a coordinator.
    #[derive(Clone, Debug)]
    pub struct CoordinatorConfig {
        /// Address for HTTP and gRPC, IP:PORT
        ///
        /// 127.0.0.1 is reachable from this machine only. 0.0.0.0 is reachable from everywhere, and needs --tls and --tokens. Port 0 is any
        /// free port.
        pub http: SocketAddr = DEFAULT_HTTP => Flag::address().under("Cluster"),

        /// Path below which a proxy serves the coordinator, like /stats
        ///
        /// Only for a proxy that forwards the path. One that removes it needs no setting.
        pub proxy_path: Option<ProxyPath> => Flag::new("PATH", str::parse::<ProxyPath>).optional().example("/stats").under("Cluster"),

        /// Time limit for a query; then its answer is partial
        ///
        /// A longer time waits for slow nodes. A shorter one gives a partial answer sooner.
        pub query_timeout: Duration = Duration::from_secs(2) => Flag::timeout().under("Limits"),

        /// Time limit for a post of events, including retries at other nodes
        ///
        /// A longer time outlasts the restart of a node. A shorter one frees the slot for the next post sooner. Before it begins, the
        /// body may take as long to arrive, and a large post may wait half as long for its turn.
        pub ingest_timeout: Duration = Duration::from_secs(5) => Flag::timeout().under("Limits"),

        /// Memory budget for queries, live answers, unsent replies and posts; beyond it they are refused
        ///
        /// Posts get a quarter of it. No site, token or link can take all of it. A larger budget allows larger answers, and more of them at
        /// a time. The default is at most half of the memory of the machine or container.
        pub memory_budget_bytes: u64 = 2 << 30 => Flag::size().key("memory_budget").under("Limits"),

        /// Queries at a time; further ones are refused until one ends
        ///
        /// One site gets three quarters of them. More queries use many cores better. Fewer are faster each.
        pub max_queries: NonZeroUsize = const { NonZeroUsize::new(88).unwrap() } => Flag::positive_count().under("Limits"),

        /// Subscriptions at a time; further ones are refused
        ///
        /// Subscriptions to the same query share its cost. One site gets three quarters of them.
        pub max_subscriptions: NonZeroUsize = const { NonZeroUsize::new(28_000).unwrap() } => Flag::positive_count().under("Limits"),

        /// Posts of events at a time; further ones are refused until one ends
        ///
        /// A post counts from the moment that its events are read. If one site has all of them, a third more are accepted for others.
        /// --memory-budget limits their bytes.
        pub max_posts: NonZeroUsize = const { NonZeroUsize::new(32).unwrap() } => Flag::positive_count().under("Limits"),

        /// Connections with open streams, like those of live views; further ones are refused
        ///
        /// A quarter more are accepted for short requests; idle ones close first. Each takes a file descriptor and a few kilobytes. Reduced
        /// at the start if the limit on open files is lower.
        pub max_connections: NonZeroUsize = const { NonZeroUsize::new(14_000).unwrap() } => Flag::positive_count().under("Limits"),

        /// Limits on the queries of a single site.
        pub site_quotas: SiteQuotas => Flatten,

        /// Names outside the schema that every caller may query.
        pub field_access: FieldAccess => Flatten,

        /// Other regions.
        pub regions: RegionConfig => Flatten,

        /// Number of shards of the cluster. Must be the same on all members: nodes refuse queries with another number.
        pub shards: ShardCount = ShardCount::DEFAULT,
        /// Number of owners per shard. Must be the same on all members: a coordinator with another number asks nodes for shards that they
        /// do not have.
        pub replication: Replication = Replication::DEFAULT,
        /// Dimensions and measures that can be queried. Names that only the nodes know cannot be queried here. Names that only the
        /// coordinator knows are empty in answers.
        pub schema: Arc<Schema>,
        /// Time zones and weeks of sites. A query follows those of its site, unless it names others.
        pub calendars: SiteCalendars,
        /// Interval at which receipts are compared with those of other regions.
        pub compare_regions_every: Duration = Duration::from_secs(60),
        /// Member that stands for this coordinator when members share duties: itself, or the node in whose process it runs.
        pub member: Option<NodeId>,
        /// Parts of other crates that run within the coordinator.
        pub extensions: Vec<Arc<dyn Extension>>,
    }
}

impl CoordinatorConfig {
    /// Returns the part of the memory budget that is for posts. Readers have the rest.
    pub fn post_budget_bytes(&self) -> u64 {
        self.memory_budget_bytes / 4
    }

    pub(crate) fn fixed_settings(&self) -> Vec<FixedSetting> {
        let named = self.calendars.timezones().filter(|&(site, _)| site != ALL_SITES);
        let timezones = named.map(|(site, zone)| FixedSetting {
            kind: FixedKind::Timezone,
            sites: vec![site.to_owned()],
            text: zone.to_string(),
        });
        timezones.chain(self.extensions.iter().flat_map(|extension| extension.fixed_settings())).collect()
    }

    pub(crate) fn query_settings(&self) -> QuerySettings {
        QuerySettings {
            schema: Arc::clone(&self.schema),
            shard_count: self.shards.get(),
            calendars: self.calendars.clone().into(),
            timeout: self.query_timeout,
            max_queries: self.max_queries,
            memory_bytes: self.memory_budget_bytes.saturating_sub(self.post_budget_bytes()),
            site_quotas: self.site_quotas.clone(),
            field_access: self.field_access.clone(),
        }
    }

    pub(crate) fn validate(&self) -> Result<(), ConfigError> {
        for (setting, value) in
            [("query_timeout", self.query_timeout), ("ingest_timeout", self.ingest_timeout)]
        {
            if value.is_zero() || value > MAX_TIMEOUT {
                return Err(ConfigError { setting, value });
            }
        }
        Ok(())
    }
}

const MAX_TIMEOUT: Duration = Duration::from_secs(3600);

/// Invalid setting. Change it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{setting} is {value:?}: set more than 0 and at most {MAX_TIMEOUT:?}")]
pub struct ConfigError {
    setting: &'static str,
    value: Duration,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_limit_of_zero_or_of_days_is_refused_by_name() {
        for timeout in [Duration::ZERO, Duration::MAX] {
            let config = CoordinatorConfig { ingest_timeout: timeout, ..CoordinatorConfig::default() };
            let error = config.validate().expect_err("refused").to_string();
            assert!(error.starts_with("ingest_timeout is"), "{error}");
        }
        assert_eq!(CoordinatorConfig::default().validate(), Ok(()));
    }
}
