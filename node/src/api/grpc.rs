//! gRPC services of a node: `Ingest`, `Cluster` and `Admin`.

mod acceptance;
mod admin;
mod cluster;
pub(crate) mod edges;
mod events;
mod follow;
mod health;
pub(crate) mod ingest;
mod partials;
mod reads;
mod schema_mismatch;
mod settings;

use crate::api::grpc::edges::reports::EdgeReports;
use crate::api::grpc::ingest::orders::WaitingOrders;
use crate::api::notes::NoteService;
use crate::committed::history::NodeHistory;
use crate::committed::past_orders::PastOrders;
use crate::ingest::acceptance::Acceptance;
use crate::ingest::admission::Admission;
use crate::ingest::quotas::QuotaTracker;
use crate::metrics::NodeMeter;
use crate::query::QueryExecutor;
use crate::query::stored_events::EventFinder;
use crate::regions::{Exchange, RegionService};
use crate::replication::anti_entropy::AntiEntropy;
use crate::replication::completeness::Completeness;
use crate::replication::peers::Peers;
use crate::replication::router::Router;
use crate::replication::routing::ShardRouting;
use crate::shard::ShardResources;
use crate::upkeep::SettingsCache;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Duration;
use tidemark_history::imported_logs::StateCopies;
use tidemark_model::cluster::member::{NodeId, View};
use tidemark_model::cluster::placement::Replication;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::calendar::SiteCalendars;
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::frames::shard::ShardRules;
use tidemark_model::data::time::{Clock, EventTime};
use tidemark_model::data::web::canonical::KeepParams;
use tidemark_refused::{Keeper, KeeperService};
use tidemark_server::log_throttle::LogThrottle;
use tidemark_server::net::tls::MemberTls;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

#[derive(Clone)]
pub(crate) struct Services(Arc<Inner>);

pub(crate) struct Inner {
    pub(crate) id: NodeId,
    pub(crate) view: watch::Receiver<Arc<View>>,
    pub(crate) router: Arc<Router>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) anti_entropy: Arc<AntiEntropy>,
    pub(crate) regions: Arc<Exchange>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) quotas: Arc<QuotaTracker>,
    pub(crate) queries: QueryExecutor,
    pub(crate) events: EventFinder,
    pub(crate) resources: Arc<ShardResources>,
    pub(crate) history: Arc<NodeHistory>,
    pub(crate) settings: Arc<SettingsCache>,
    pub(crate) log_copies: Arc<StateCopies>,
    pub(crate) replication: Replication,
    pub(crate) completeness: Arc<Completeness>,
    /// True once the shards have counted the journal.
    pub(crate) recovered: Arc<AtomicBool>,
    pub(crate) rules: ShardRules,
    pub(crate) import_times: TimeRules,
    pub(crate) keep_days: Duration,
    pub(crate) keep_params: KeepParams,
    /// Those that stay in the URLs of rows.
    pub(crate) row_params: KeepParams,
    /// Without those that owners have set.
    pub(crate) calendars: SiteCalendars,
    pub(crate) acceptance: Arc<Acceptance>,
    pub(crate) orders: WaitingOrders,
    pub(crate) edge_reports: parking_lot::Mutex<EdgeReports>,
    pub(crate) past_orders: Arc<PastOrders>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) tls: Option<MemberTls>,
    pub(crate) metrics: NodeMeter,
    pub(crate) timeout: Duration,
    pub(crate) overloaded: LogThrottle,
    /// Limits log messages about names that the schema lacks.
    pub(crate) ignored_names: LogThrottle,
    /// Copies of refused events, unless they are off.
    pub(crate) refused: Option<Arc<Keeper>>,
    /// Ends open streams.
    pub(crate) shutdown: CancellationToken,
    /// Starts a drain: the node hands over its uncommitted blocks and stops.
    pub(crate) drain: CancellationToken,
}

impl Inner {
    /// Returns the reasons for which these shards may lack acknowledged events of a site, or of all sites, at these times.
    fn gaps(
        &self,
        routing: &ShardRouting,
        site: Option<&str>,
        shards: &[ShardId],
        ranges: &[(EventTime, EventTime)],
    ) -> Vec<String> {
        let mut gaps =
            self.completeness.gaps(routing, shards, ranges, &self.acceptance.rules(), self.clock.now());
        gaps.extend(self.regions.gaps(site, shards, ranges));
        gaps
    }
}

impl Services {
    /// Returns the memory for messages that have not arrived completely.
    pub(crate) fn upload_bytes(&self) -> u64 {
        self.0.admission.memory_budget_bytes() / 8
    }

    pub(crate) fn regions(&self) -> RegionService {
        RegionService { exchange: Arc::clone(&self.0.regions), shutdown: self.0.shutdown.clone() }
    }

    pub(crate) fn refused_events(&self) -> KeeperService {
        KeeperService(self.0.refused.clone())
    }

    pub(crate) fn notes(&self) -> NoteService {
        NoteService::new(
            Arc::clone(&self.0.history),
            Arc::clone(&self.0.resources.changes),
            Arc::clone(&self.0.clock),
        )
    }

    pub(crate) fn new(inner: Inner) -> Self {
        Self(Arc::new(inner))
    }
}
