//! Blocks that arrive although a commit covers them.
//!
//! Commits cover a block bucket by bucket. A copy with the same times may have events that are not committed yet, and these count. A copy
//! with other times has the same events in other buckets, and none of them may count.

use super::ShardState;
use crate::committed::commit_snapshot::CommitSnapshot;
use std::sync::Arc;
use tidemark_model::data::blocks::block::{BlockId, DecodedBlock};
use tidemark_model::data::blocks::time_filter::is_timed_by_receiver;
use tidemark_model::data::frames::shard::BlockOrigin;
use tidemark_proto::v1;

/// Relation of a block to recent commits.
pub(super) enum Repetition {
    /// None of them covers the block. Older ones may, in the buckets of its events.
    Unknown,
    /// These commits tell the buckets in which it is covered.
    SameTimes(Arc<CommitSnapshot>),
    /// These commits have the events, so none of this copy counts, whatever its buckets are.
    OtherTimes(Arc<CommitSnapshot>),
}

impl ShardState {
    /// Returns true if only the commits could tell that a block is repeated, and they are not loaded. Repetitions with the same times can
    /// wait for that: a flush leaves them out.
    pub(super) fn may_repeat_unknown_commit(&self, id: BlockId, block: &v1::Block) -> bool {
        !self.resources.committed.borrow().is_loaded()
            && !self.shard.known_blocks().contains(id)
            && is_timed_by_receiver(block)
    }

    pub(super) fn find_repetition(&self, id: BlockId, block: &v1::Block, origin: BlockOrigin) -> Repetition {
        let Some(committed) = self.resources.committed_blocks.find(id, &self.resources.committed) else {
            return Repetition::Unknown;
        };
        let mut decoded = DecodedBlock::default();
        if decoded.read(block, self.resources.rules.shards).is_err() {
            // Counting reports the error.
            return Repetition::Unknown;
        }
        // Copies from other members may be the first one, of which a commit has only a part.
        let has_new_times = decoded.is_timed_by_receiver() && origin == BlockOrigin::Producer;
        let is_covered_elsewhere = committed.covers_in_none(&decoded.buckets(), id);
        if id.producer.has_single_events() || has_new_times || is_covered_elsewhere {
            Repetition::OtherTimes(committed)
        } else {
            Repetition::SameTimes(committed)
        }
    }
}
