//! State of the HTTP handlers.

use crate::api::extension::FixedSetting;
use crate::check::CheckSources;
use crate::cluster::peers::Peers;
use crate::cluster::readiness::Readiness;
use crate::cluster::regions::Regions;
use crate::cluster::shared_links::SharedLinks;
use crate::events::event_forwarder::EventForwarder;
use crate::events::refused_events::RefusedEventService;
use crate::health::flow::FlowMonitor;
use crate::live::Subscriptions;
use crate::metrics::CoordinatorMetrics;
use crate::query::QueryService;
use crate::query::sites::similar::SimilarSites;
use crate::screen::ScreenService;
use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use std::sync::Arc;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::schema::Schema;
use tidemark_server::access::Access;
use tidemark_server::work::budget::Budget;

pub(crate) struct AppState {
    pub(crate) similar_sites: Arc<SimilarSites>,
    pub(crate) queries: Arc<QueryService>,
    pub(crate) screens: Arc<ScreenService>,
    pub(crate) subscriptions: Arc<Subscriptions>,
    pub(crate) flow: Arc<FlowMonitor>,
    pub(crate) schema: Arc<Schema>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) regions: Arc<Regions>,
    pub(crate) events: Arc<EventForwarder>,
    pub(crate) refused: Arc<RefusedEventService>,
    pub(crate) readiness: Arc<Readiness>,
    pub(crate) shared_links: Arc<SharedLinks>,
    pub(crate) member: Option<NodeId>,
    pub(crate) duties: Vec<String>,
    pub(crate) fixed_settings: Vec<FixedSetting>,
    pub(crate) file_permits: Budget,
    /// Limits the concurrent requests of shared links, including those whose body has not arrived.
    pub(crate) link_permits: Budget,
    pub(crate) access: Access,
    /// `None` if the coordinator listens on all addresses.
    pub(crate) url: Option<String>,
    pub(crate) metrics: CoordinatorMetrics,
    pub(crate) registry: Arc<Mutex<Registry>>,
}

impl AppState {
    pub(crate) fn check_sources(&self) -> CheckSources {
        CheckSources {
            queries: Arc::clone(&self.queries),
            subscriptions: Arc::clone(&self.subscriptions),
            refused: Arc::clone(&self.refused),
            peers: Arc::clone(&self.peers),
            schema: Arc::clone(&self.schema),
        }
    }
}
