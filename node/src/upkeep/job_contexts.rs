//! Contexts for the jobs of history, with the settings of a node.

use super::SettingsCache;
use crate::committed::history::NodeHistory;
use crate::config::NodeConfig;
use crate::replication::routing::ShardRouting;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::jobs::merge::{BYTES_PER_EVENT, Schedule};
use tidemark_history::jobs::{JobContext, JobSettings};
use tidemark_history::rules::StoreRules;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::time::Clock;
use tidemark_server::work::budget::Budget;

/// A merge gets a quarter of the budget, but at least this much.
const MIN_MERGE_BYTES: u64 = 32 << 20;

/// Source of contexts. There are none until the store has answered.
#[derive(Clone)]
pub(crate) struct JobContexts {
    history: Arc<NodeHistory>,
    clock: Arc<dyn Clock>,
    id: NodeId,
    shards: ShardCount,
    merged_events: u64,
    compact_after: Duration,
    /// Memory of the current step of the merge.
    pub(super) merge_memory: Budget,
    rules: Arc<StoreRules>,
    settings: Arc<SettingsCache>,
}

impl JobContexts {
    pub(crate) fn new(
        config: &NodeConfig,
        history: &Arc<NodeHistory>,
        clock: &Arc<dyn Clock>,
        settings: Arc<SettingsCache>,
    ) -> Self {
        let rules = StoreRules {
            schema: Arc::clone(&config.schema),
            calendars: config.calendars.clone(),
            old_events: config.old_events.clone(),
            retention: config.retention.or_default(),
        };
        let merge_bytes = (config.memory_budget_bytes / 4).max(MIN_MERGE_BYTES);
        Self {
            history: Arc::clone(history),
            clock: Arc::clone(clock),
            id: config.id.clone(),
            shards: config.shards,
            merged_events: config.merged_events.min(merge_bytes / BYTES_PER_EVENT),
            compact_after: config.compact_after,
            merge_memory: Budget::new(merge_bytes),
            rules: Arc::new(rules),
            settings,
        }
    }

    /// Returns the rules of this node.
    pub(super) const fn rules(&self) -> &Arc<StoreRules> {
        &self.rules
    }

    pub(crate) fn get(&self) -> Option<JobContext> {
        self.with_rules(&self.rules)
    }

    /// Returns the schedule of the merge for this node.
    pub(super) fn schedule(&self, context: &JobContext, routing: &ShardRouting) -> Schedule {
        Schedule {
            own: routing.placement.shards().filter(|&shard| routing.rank(shard) == Some(0)).collect(),
            compact_after: Some(self.compact_after),
            keep_raw: self.rules.retention.raw,
            ..Schedule::new(context)
        }
    }

    pub(super) fn with_rules(&self, rules: &StoreRules) -> Option<JobContext> {
        let catalog = Arc::clone(self.history.catalog()?);
        let mut settings =
            JobSettings::new(self.shards, self.id.clone(), self.history.new_attempt()).with_rules(rules);
        settings.merged_events = self.merged_events;
        settings.calendars = self.settings.known()?.settings.calendars(&settings.calendars);
        Some(JobContext::new(self.history.store().clone(), catalog, settings, Arc::clone(&self.clock)))
    }
}
