//! Snapshot of the conditions under which the edge accepts events.
//!
//! The batcher publishes it, and each post reads it once.

use super::TakeError;
use crate::api::refusal;
use std::collections::BTreeSet;
use std::sync::Arc;
use tidemark_model::cluster::region::SiteBindings;
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::web::canonical::site_name;
use tidemark_server::http_error::ApiError;

pub(crate) struct IntakeRules {
    /// Accepted times of events; or the reason while none are accepted: [`TakeError::NotReady`] or [`TakeError::Full`].
    pub(crate) status: Result<TimeRules, TakeError>,
    pub(crate) schema: Option<Arc<Schema>>,
    /// Default dimensions that only senders may fill. They are known without the schema, too.
    pub(crate) own_defaults: Vec<String>,
    /// Sites of other regions than that of the first nodes.
    pub(crate) foreign: SiteBindings,
    /// Sites of regions that the edge does not send to.
    pub(super) unreachable: SiteBindings,
    /// Sites that the edge's token is known to be limited to.
    pub(super) token_sites: Option<Arc<BTreeSet<String>>>,
    /// Sites over their quota at the nodes that would fill the spool.
    pub(super) paused_sites: BTreeSet<Arc<str>>,
    /// Site that has used up its share of the spool in an outage.
    pub(super) site_without_room: Option<String>,
}

impl Default for IntakeRules {
    fn default() -> Self {
        Self {
            status: Err(TakeError::NotReady),
            schema: None,
            own_defaults: Vec::new(),
            foreign: SiteBindings::default(),
            unreachable: SiteBindings::default(),
            token_sites: None,
            paused_sites: BTreeSet::new(),
            site_without_room: None,
        }
    }
}

impl IntakeRules {
    /// Refuses a site whose events the edge could acknowledge, but not deliver.
    pub(crate) fn check_deliverable(&self, site: &str) -> Result<(), ApiError> {
        if self.token_sites.as_ref().is_some_and(|sites| !sites.contains(&*site_name(site))) {
            return Err(refusal::site_not_allowed());
        }
        if !self.paused_sites.is_empty() && self.paused_sites.contains(&*site_name(site)) {
            return Err(refusal::over_quota());
        }
        if self.site_without_room.as_deref().is_some_and(|refused| refused == site_name(site)) {
            return Err(refusal::unavailable(TakeError::Full("the spool is full for this site".into())));
        }
        self.unreachable.region_of(site).map_or(Ok(()), |region| Err(refusal::other_region(region)))
    }

    /// Returns the reason if the spool is full.
    pub(super) fn full(&self) -> Option<Arc<str>> {
        match &self.status {
            Err(TakeError::Full(why)) => Some(Arc::clone(why)),
            _ => None,
        }
    }
}
