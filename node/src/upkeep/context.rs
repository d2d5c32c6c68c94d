//! Dependencies of the background tasks.

use super::JobContexts;
use crate::committed::history::NodeHistory;
use crate::committed::past_orders::PastOrders;
use crate::config::NodeConfig;
use crate::ingest::acceptance::Acceptance;
use crate::ingest::admission::Admission;
use crate::ingest::quotas::QuotaTracker;
use crate::metrics::NodeMeter;
use crate::query::job::QueryBudgets;
use crate::regions::Exchange;
use crate::replication::anti_entropy::AntiEntropy;
use crate::replication::peers::Peers;
use crate::shard::{ShardHandle, ShardResources};
use std::sync::Arc;
use tidemark_history::imported_logs::StateCopies;
use tidemark_model::cluster::member::View;
use tidemark_model::data::time::Clock;
use tokio::sync::watch;

#[derive(Clone)]
pub(crate) struct TaskContext {
    pub(crate) config: NodeConfig,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) view: watch::Receiver<Arc<View>>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) acceptance: Arc<Acceptance>,
    pub(crate) resources: Arc<ShardResources>,
    /// All shards of the cluster.
    pub(crate) shards: Vec<ShardHandle>,
    pub(crate) anti_entropy: Arc<AntiEntropy>,
    pub(crate) history: Arc<NodeHistory>,
    pub(crate) past_orders: Arc<PastOrders>,
    pub(crate) job_contexts: JobContexts,
    pub(crate) settings: Arc<super::SettingsCache>,
    pub(crate) log_copies: Arc<StateCopies>,
    pub(crate) regions: Arc<Exchange>,
    pub(crate) admission: Arc<Admission>,
    pub(crate) query_budgets: Arc<QueryBudgets>,
    pub(crate) quotas: Arc<QuotaTracker>,
    pub(crate) resident_bytes: Option<fn() -> Option<u64>>,
    pub(crate) meter: NodeMeter,
}
