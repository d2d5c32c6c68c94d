//! Settings of a coordinator.
//!
//! Owns: the settings, their defaults and their validation.
//! Does not own: dependencies such as the clock, view and metrics: see [`CoordinatorParts`](crate::CoordinatorParts).

use crate::extension::Extension;
use crate::http::ProxyPath;
use crate::quotas::SiteQuotas;
use std::net::{Ipv4Addr, SocketAddr};
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::cluster::placement::Replication;
use tidemark_model::data::calendar::SiteCalendars;
use tidemark_model::data::cardinality;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::sharding::ShardCount;

/// Settings of a coordinator.
#[derive(Clone, Debug)]
pub struct CoordinatorConfig {
    /// Address to listen on with [`Port::Address`](tidemark_server::port::Port::Address), for JSON and gRPC. With port 0 the system chooses a port;
    /// see [`RunningCoordinator::address`](crate::RunningCoordinator::address).
    pub http: SocketAddr,
    /// Path below which a proxy serves the coordinator, if the proxy forwards it.
    pub proxy_path: Option<ProxyPath>,
    /// Number of shards of the cluster. Must be the same on all members: nodes refuse queries with another number.
    pub shards: ShardCount,
    /// Number of owners per shard. Must be the same on all members: a coordinator with another number asks nodes for shards that they do not
    /// have.
    pub replication: Replication,
    /// Dimensions and measures that can be queried. Names that only the nodes know cannot be queried here. Names that only the
    /// coordinator knows are empty in answers.
    pub schema: Arc<Schema>,
    /// Maximum number of distinct values per site, dimension and bucket that keep their names. Must be the same on all members.
    ///
    /// A higher limit shows more of the long tail, but makes it more expensive to agree on a cutoff: up to eight bytes per value, node
    /// and bucket. A lower limit counts more values under `(other)`.
    pub dimension_values: u32,
    /// Time limit of a query. After that, the answer is partial.
    ///
    /// A longer limit outlasts a failover during which no owner of a shard answers. A shorter one returns a partial answer sooner. The
    /// caller's deadline (`grpc-timeout`) can only shorten the limit.
    pub query_timeout: Duration,
    /// Time limit of a post of events, from its first byte to the acknowledgement, including all retries.
    ///
    /// A longer limit outlasts the restart of a node. A shorter one frees capacity for other posts sooner.
    pub ingest_timeout: Duration,
    /// Maximum number of concurrent queries. Further ones are refused, with a time to retry.
    ///
    /// Each query holds the replies of all nodes in memory until they are merged. A higher limit uses many cores better. A lower one
    /// bounds memory, and keeps the admitted queries fast.
    pub max_queries: NonZeroUsize,
    /// Maximum number of open subscriptions. Further ones are refused.
    ///
    /// The cost depends on the number of different queries: each one keeps its newest answer, and the last replies of the nodes.
    /// Subscriptions to the same query share these.
    pub max_subscriptions: NonZeroUsize,
    /// Maximum number of concurrent posts of events. Further ones are refused, with a time to retry.
    ///
    /// Each post holds up to 4 MiB of body, and several times that as events. A higher limit admits more slow senders.
    pub max_posts: NonZeroUsize,
    /// Maximum number of connections with open streams, for example of browsers with a live query. Further streams are refused. A quarter
    /// as many connections are accepted in addition, for short requests; idle ones close first.
    ///
    /// Each connection costs a file descriptor and some kilobytes. An `EventSource` has one per subscription, a gRPC client one for all.
    pub max_connections: NonZeroUsize,
    /// Limits on the queries of a single site.
    pub site_quotas: SiteQuotas,
    /// Time zones and weeks of sites. A query follows those of its site, unless it names others.
    pub calendars: SiteCalendars,
    /// Parts of other crates that run within the coordinator.
    pub extensions: Vec<Arc<dyn Extension>>,
}

const fn non_zero(number: usize) -> NonZeroUsize {
    match NonZeroUsize::new(number) {
        Some(number) => number,
        None => NonZeroUsize::MIN,
    }
}

impl Default for CoordinatorConfig {
    fn default() -> Self {
        Self {
            http: SocketAddr::from((Ipv4Addr::LOCALHOST, 8100)),
            proxy_path: None,
            shards: ShardCount::DEFAULT,
            replication: Replication::DEFAULT,
            schema: Arc::new(Schema::default()),
            dimension_values: cardinality::DEFAULT_LIMIT,
            query_timeout: Duration::from_secs(2),
            ingest_timeout: Duration::from_secs(5),
            max_queries: non_zero(64),
            max_subscriptions: non_zero(10_000),
            max_posts: non_zero(32),
            max_connections: non_zero(10_000),
            site_quotas: SiteQuotas::default(),
            calendars: SiteCalendars::default(),
            extensions: Vec::new(),
        }
    }
}

impl CoordinatorConfig {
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
