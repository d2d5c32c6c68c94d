//! Reads of the journal that an actor leaves to another task, so that it never waits for the disk.

use super::rebuild::{RebuiltBucket, RebuiltShard, rebuild_bucket, rebuild_shard, wait_for_journal};
use super::resources::ShardResources;
use std::sync::Arc;
use tidemark_model::data::allowance::Allowance;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::ShardId;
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
}

/// Result of a [`JournalRead`].
pub(super) enum ReadOutcome {
    Shard { rebuilt: Box<RebuiltShard>, cause: RebuildCause },
    Bucket(Box<RebuiltBucket>),
}

impl JournalRead {
    pub(super) async fn run(self, id: ShardId, resources: Arc<ShardResources>) -> ReadOutcome {
        // The semaphore is never closed.
        let _turn = resources.rebuild_slots.acquire().await;
        wait_for_journal(&resources, id).await;
        let resources = Arc::clone(&resources);
        let read = work::run(move || match self {
            Self::Shard(cause) => {
                ReadOutcome::Shard { rebuilt: Box::new(rebuild_shard(id, &resources)), cause }
            }
            Self::Bucket { start, covered } => ReadOutcome::Bucket(Box::new(rebuild_bucket(
                &resources,
                id,
                start,
                &covered,
                &Allowance::default(),
            ))),
        });
        read.await
    }
}
