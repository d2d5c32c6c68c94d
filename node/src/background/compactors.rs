//! Compactors with the settings of a node.

use crate::config::NodeConfig;
use crate::history::NodeHistory;
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_history::cold::OldEvents;
use tidemark_history::compact::{Compactor, CompactorSettings};
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::calendar::SiteCalendars;
use tidemark_model::data::sharding::ShardCount;
use tidemark_model::data::time::Clock;

/// Source of compactors. There are none until the store has answered.
#[derive(Clone)]
pub(crate) struct Compactors {
    history: Arc<NodeHistory>,
    clock: Arc<dyn Clock>,
    id: NodeId,
    shards: ShardCount,
    limit: u32,
    calendars: SiteCalendars,
    old_events: BTreeMap<String, OldEvents>,
}

impl Compactors {
    pub(crate) fn new(config: &NodeConfig, history: &Arc<NodeHistory>, clock: &Arc<dyn Clock>) -> Self {
        Self {
            history: Arc::clone(history),
            clock: Arc::clone(clock),
            id: config.id.clone(),
            shards: config.shards,
            limit: config.dimension_values.max(1),
            calendars: config.calendars.clone(),
            old_events: config.old_events.clone(),
        }
    }

    pub(crate) fn get(&self) -> Option<Compactor> {
        let catalog = Arc::clone(self.history.catalog()?);
        let settings =
            CompactorSettings::new(self.shards, self.limit, self.id.clone(), self.history.new_attempt());
        let settings = CompactorSettings {
            calendars: self.calendars.clone(),
            old_events: self.old_events.clone(),
            ..settings
        };
        Some(Compactor::new(self.history.store().clone(), catalog, settings, Arc::clone(&self.clock)))
    }
}
