//! The services and queues that all tickers and upstreams of a coordinator share.

use crate::admission::FairQueue;
use crate::cluster::peers::Peers;
use crate::metrics::CoordinatorMetrics;
use crate::query::QueryService;
use crate::screen::ScreenService;
use std::sync::Arc;

pub(super) struct UpstreamContext {
    pub(super) queries: Arc<QueryService>,
    pub(super) screens: Arc<ScreenService>,
    pub(super) peers: Arc<Peers>,
    /// Limits the number of upstreams that query the nodes at the same time.
    pub(super) short_ranges: Arc<FairQueue>,
    /// Separate, so that the view of a year does not keep all others waiting.
    pub(super) long_ranges: FairQueue,
    pub(super) metrics: CoordinatorMetrics,
}
