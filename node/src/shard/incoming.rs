//! A block on its way into a shard and the journal.

use super::ack_collector::ApplyReply;
use super::error::ApplyError;
use super::resources::ShardResources;
use super::write_targets::WriteTargets;
use crate::ingest::admission::Permit;
use crate::metrics::NodeMeter;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tidemark_journal::{AppendError, Journal, Plug, Reservation};
use tidemark_model::data::blocks::block::BlockId;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::frames::shard::ApplyOutcome;
use tidemark_proto::v1;

pub(crate) struct IncomingBlock {
    pub(crate) block: v1::Block,
    /// `None` for a block that was pulled from another owner.
    pub(crate) targets: Option<WriteTargets>,
    /// Travels with the block, so a sender that gives up does not free memory that is still in use.
    pub(crate) permit: Permit,
    /// The blocks of a batch share a plug, and so one write of the journal.
    pub(crate) plug: Plug,
    pub(crate) reply: ApplyReply,
}

/// Decision for a block that has yet to be journaled.
pub(super) struct AcceptedBlock {
    pub(super) id: BlockId,
    pub(super) applied: ApplyOutcome,
    pub(super) space: Reservation,
}

/// Part of a shard that the journal's callbacks update. They must not keep the resources, which have the journal.
pub(super) struct JournalOutcomes {
    /// Counted blocks that the journal failed to store, or has dropped as repetitions.
    pub(super) lost_blocks: AtomicU64,
    pub(super) metrics: NodeMeter,
}

impl IncomingBlock {
    /// Returns false if this node knows of an owner that the sender does not write to.
    pub(super) fn reaches_all_owners(&self, shard: ShardId, resources: &ShardResources) -> bool {
        let Some(targets) = &self.targets else { return true };
        resources.routing.borrow().are_all_writers_among(shard, &targets.writers)
    }

    /// Appends the block to the journal, and replies once it is there.
    pub(super) fn journal(self, accepted: AcceptedBlock, journal: &Journal, outcomes: &Arc<JournalOutcomes>) {
        let Self { block, permit, plug, reply, .. } = self;
        let AcceptedBlock { id, mut applied, space } = accepted;
        let outcomes = Arc::clone(outcomes);
        let buckets = std::mem::take(&mut applied.buckets);
        let on_journaled = move |stored: Result<(), AppendError>| {
            match &stored {
                Ok(()) => outcomes.metrics.applied(&applied),
                // Before the reply: the sender's next copy must find the shard rebuilt.
                Err(_) => _ = outcomes.lost_blocks.fetch_add(1, Ordering::SeqCst),
            }
            reply.send(stored.map(|()| applied).map_err(ApplyError::Journal));
            drop(permit);
        };
        journal.append_reserved(&plug, space, id, buckets, block, Box::new(on_journaled));
    }
}
