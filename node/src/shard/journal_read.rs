//! Reads of the journal that an actor leaves to another task, so that it never waits for the disk.
//!
//! Owns: waiting for the journal and for a thread, and the result that the actor receives.
//! Does not own: selecting and counting the blocks (`rebuild`), applying the result (`actor`).

use super::error::ShardError;
use super::message::Receipts;
use super::rebuild::{RebuiltShard, UncommittedBlocks, rebuild_shard, uncommitted_blocks, wait_for_journal};
use super::resources::ShardResources;
use super::state::receipts::ReceiptsInMemory;
use ractor::RpcReplyPort;
use std::sync::Arc;
use tidemark_model::data::coverage::Coverage;
use tidemark_model::data::shard::Shard;
use tidemark_model::data::sharding::ShardId;
use tidemark_model::data::time::BucketStart;
use tidemark_server::work;

/// Reason for rebuilding a whole shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RebuildCause {
    /// The shard is empty: its actor starts, or the node owns it again.
    Empty,
    /// The shard has counted blocks that the journal does not have.
    LostBlocks,
}

/// Request for a read.
pub(super) enum JournalRead {
    Shard(RebuildCause),
    /// The blocks of a bucket, except for the covered ones.
    Bucket {
        start: BucketStart,
        covered: Coverage,
    },
    /// The receipts that memory lacks. The task replies itself.
    Receipts {
        in_memory: ReceiptsInMemory,
        reply: RpcReplyPort<Result<Receipts, ShardError>>,
    },
}

/// Result of a [`JournalRead`].
pub(super) enum ReadOutcome {
    Shard { rebuilt: Box<RebuiltShard>, cause: RebuildCause },
    Bucket { start: BucketStart, uncommitted: UncommittedBlocks },
    Replied,
}

impl JournalRead {
    pub(super) async fn run(self, id: ShardId, resources: Arc<ShardResources>) -> ReadOutcome {
        match self {
            Self::Shard(cause) => {
                // The semaphore is never closed.
                let _turn = resources.rebuild_slots.acquire().await;
                wait_for_journal(&resources, id).await;
                let resources = Arc::clone(&resources);
                let rebuilt = work::run(move || Box::new(rebuild_shard(id, &resources))).await;
                ReadOutcome::Shard { rebuilt, cause }
            }
            Self::Bucket { start, covered } => {
                wait_for_journal(&resources, id).await;
                let uncommitted =
                    work::run(move || uncommitted_blocks(&resources, id, start, &covered)).await;
                ReadOutcome::Bucket { start, uncommitted }
            }
            Self::Receipts { in_memory, reply } => {
                _ = reply.send(work::run(move || complete_receipts(in_memory, id, &resources)).await);
                ReadOutcome::Replied
            }
        }
    }
}

/// Adds the receipts of the buckets that only the journal has. Blocks the thread if there are any.
pub(super) fn complete_receipts(
    in_memory: ReceiptsInMemory,
    id: ShardId,
    resources: &ShardResources,
) -> Result<Receipts, ShardError> {
    let mut from_journal = Vec::new();
    for (start, covered) in &in_memory.journal_only {
        let uncommitted = uncommitted_blocks(resources, id, *start, covered);
        if !uncommitted.unreadable.is_empty() {
            return Err(ShardError::Unreadable);
        }
        from_journal.push(uncommitted);
    }
    Ok(in_memory.with(&from_journal, Shard::new(id, resources.rules.clone())))
}
