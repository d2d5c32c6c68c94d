//! Commits an uploaded table under the next free number of its bucket.
//!
//! All nodes flush a bucket at the same time, each its own shards. So a number is mostly taken by a commit of other blocks, and the table is
//! still good.

use super::Flusher;
use crate::committed::commit_snapshot::CommitSnapshot;
use crate::committed::history::HistoryError;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::catalog::commit::CommitOutcome;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;
use tokio::time::Instant;

/// Time for which a table tries further numbers: far less than the age at which objects without a commit are deleted.
const RENUMBER_WITHIN: Duration = Duration::from_secs(30);

/// Commit of an uploaded table, before it has a number.
pub(super) struct DraftCommit {
    pub(super) message: v1::Commit,
    pub(super) coverage: Vec<(ShardId, Coverage)>,
}

impl Flusher {
    /// Commits a table of blocks that `committed` lacks. [`CommitOutcome::Taken`] means that a new table must be written.
    pub(super) async fn commit(
        &self,
        bucket: BucketStart,
        mut committed: Arc<CommitSnapshot>,
        mut draft: DraftCommit,
    ) -> Result<CommitOutcome, HistoryError> {
        let began = Instant::now();
        loop {
            // The number comes from the snapshot that lacks the blocks. If it is free, no other commit has them.
            let number = committed.history().map_or(1, |history| history.next_number(bucket));
            let outcome = self.history.commit(number, draft.message.clone()).await?;
            if matches!(outcome, CommitOutcome::Committed(_)) {
                return Ok(outcome);
            }
            committed = self.history.load_bucket(bucket).await?;
            if began.elapsed() > RENUMBER_WITHIN || !self.is_uncommitted(bucket, &draft, &committed).await {
                return Ok(outcome);
            }
            draft.message.committed_at_ms = self.clock.now().as_unix_ms();
        }
    }

    /// Returns true if no block of a draft is committed, in this bucket or as a repetition in another one.
    async fn is_uncommitted(
        &self,
        bucket: BucketStart,
        draft: &DraftCommit,
        committed: &CommitSnapshot,
    ) -> bool {
        for &(shard, ref blocks) in &draft.coverage {
            self.drop_repetitions(bucket, shard).await;
            let is_disjoint =
                committed.coverage(bucket, shard).is_ok_and(|covered| covered.is_disjoint(blocks));
            if !is_disjoint || !self.resources.journal.coverage(shard).includes(blocks) {
                return false;
            }
        }
        true
    }
}
