//! Resources that all shards of a node share.

use crate::committed::commit_snapshot::CommitSnapshot;
use crate::committed::committed_blocks::CommittedBlocks;
use crate::metrics::NodeMeter;
use crate::query::change_notifier::ChangeNotifier;
use crate::replication::routing::ShardRouting;
use crate::shard::backlog::Backlog;
use crate::shard::quarantine::Quarantine;
use crate::shard::unreadable::UnreadableBlocks;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use tidemark_journal::Journal;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::frames::shard::{ScratchPool, ShardRules};
use tidemark_server::log_throttle::LogThrottle;
use tokio::sync::{Semaphore, watch};

/// Resources that all shards of a node share.
pub struct ShardResources {
    /// Schema and limits for counting.
    pub rules: ShardRules,
    /// Scratch memory for counting.
    pub scratch_pool: ScratchPool,
    /// Source from which shards are rebuilt.
    pub journal: Journal,
    /// Quarantined blocks, one entry per shard of the cluster.
    pub quarantines: Vec<Quarantine>,
    /// Blocks that wait to be counted, by shard.
    pub(crate) backlogs: Vec<Backlog>,
    /// Known commits. An unknown commit costs work, but never leads to a wrong number.
    pub committed: watch::Receiver<Arc<CommitSnapshot>>,
    /// Blocks that recent commits cover in any bucket.
    pub(crate) committed_blocks: Arc<CommittedBlocks>,
    /// Current owners of all shards.
    pub(crate) routing: watch::Receiver<Arc<ShardRouting>>,
    /// Limits concurrent rebuilds to one per core.
    pub rebuild_slots: Semaphore,
    /// Number of completed rebuilds of shards.
    pub(crate) rebuilds: AtomicU64,
    /// Blocks that the shards lack because the journal cannot read them.
    pub(crate) unreadable: UnreadableBlocks,
    /// Limits log messages about unreadable blocks.
    pub(crate) unreadable_log: LogThrottle,
    /// Limits log messages about rebuilt shards.
    pub(crate) rebuild_log: LogThrottle,
    /// Receives the sites of each counted block.
    pub(crate) changes: Arc<ChangeNotifier>,
    /// Metrics of the node.
    pub metrics: NodeMeter,
}

impl ShardResources {
    pub(crate) fn backlog(&self, id: ShardId) -> &Backlog {
        &self.backlogs[id.index()]
    }

    /// Returns the quarantined blocks of a shard. They outlive its actor.
    pub fn quarantine(&self, id: ShardId) -> &Quarantine {
        &self.quarantines[id.index()]
    }
}
