//! Relation of a shard's buckets to commits.
//!
//! An owner may have more or fewer blocks than a commit, which any owner may have made:
//!
//! | blocks of the shard's bucket | the bucket | committed events are read from |
//! | --- | --- | --- |
//! | none is committed | stays | tables if they have all, otherwise the store |
//! | all are committed | moves to the tables | the same |
//! | some are committed, and the tables have all other committed ones | stays until the next commit | the bucket and the tables |
//! | some are committed, and other committed ones are missing | is rebuilt from its uncommitted blocks | the store |

use super::ShardState;
use crate::committed::closed_tables::ClosedTables;
use crate::committed::commit_snapshot::CommitSnapshot;
use crate::shard::rebuild::{RebuiltBucket, restore_block};
use std::collections::BTreeSet;
use std::sync::Arc;
use tidemark_model::data::blocks::block::BlockId;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::frames::frame::Frame;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;

/// Step from one snapshot of the commits to the next.
pub(crate) struct CommitChange {
    /// The previous snapshot's version.
    pub(crate) since: u64,
    /// The next snapshot, without tables: shards keep it, and must not keep tables alive.
    pub(crate) commits: Arc<CommitSnapshot>,
    /// The tables to which the covered buckets will be added.
    pub(crate) tables: ClosedTables,
    /// Buckets whose commits or tables differ.
    pub(crate) buckets: BTreeSet<BucketStart>,
}

/// State of a bucket that stays in its shard although commits may cover some of its blocks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum PartlyCommitted {
    /// The bucket and the tables together have all committed blocks, and count in place of the store.
    HasAllCommits,
    /// The bucket must be rebuilt without the committed blocks before it counts.
    LacksCommits,
    /// The coverage of its compacted day is not loaded.
    Unknown,
}

/// Rebuild of a partly committed bucket, while the shard goes on counting.
pub(super) struct BucketRebuild {
    start: BucketStart,
    /// Blocks of the bucket that the read of the journal may miss.
    arrived: Vec<(BlockId, v1::Block)>,
}

impl ShardState {
    /// Takes over new commits. Removes the buckets that they cover, and returns those that the tables can take.
    pub(in crate::shard) fn hand_over(&mut self, change: &CommitChange) -> Vec<Arc<Frame>> {
        // The sender has stopped waiting, and the shard has caught up by itself.
        if change.commits.version() <= self.commits.version() {
            return Vec::new();
        }
        let has_missed_changes = self.commits.version() != change.since;
        self.commits = Arc::clone(&change.commits);
        let starts: Vec<BucketStart> = match (change.buckets.first(), change.buckets.last()) {
            _ if has_missed_changes => self.bucket_starts(),
            (Some(&first), Some(&last)) => {
                self.shard.starts_in(first..=last).filter(|start| change.buckets.contains(start)).collect()
            }
            _ => Vec::new(),
        };
        starts
            .into_iter()
            .filter_map(|start| self.compare_with_commits(start, Some(&change.tables)))
            .collect()
    }

    /// Takes over the published commits without a hand-over, which the shard has missed while it started.
    pub(in crate::shard) fn catch_up(&mut self) {
        if self.commits.version() < self.resources.committed.borrow().version() {
            self.compare_all_with_commits();
        }
    }

    /// Compares all buckets with the newest commits.
    pub(super) fn compare_all_with_commits(&mut self) {
        let published = Arc::clone(&self.resources.committed.borrow());
        if published.version() > self.commits.version() {
            self.commits = Arc::new(published.with_tables(ClosedTables::default()));
        }
        for start in self.bucket_starts() {
            self.compare_with_commits(start, None);
        }
    }

    /// Checks a bucket that has just counted blocks: another owner may have committed one before it arrived here.
    pub(super) fn check_counted(&mut self, start: BucketStart, blocks: &[BlockId]) {
        if blocks.iter().any(|&id| self.commits.covers(start, id) != Ok(false)) {
            self.compare_with_commits(start, None);
        }
    }

    /// Decides where the events of a bucket count. Returns the bucket if it moves to the tables. Without `tables`, its committed events
    /// are left to the store.
    fn compare_with_commits(
        &mut self,
        start: BucketStart,
        tables: Option<&ClosedTables>,
    ) -> Option<Arc<Frame>> {
        let id = self.shard.id();
        let blocks = self.shard.bucket(start)?.coverage();
        let nothing = Coverage::default();
        let in_tables = tables.map(|tables| tables.blocks_of(start, id).unwrap_or(&nothing));
        // A rebuilt shard may have counted blocks again that tables have.
        let in_tables = in_tables.filter(|in_tables| in_tables.is_disjoint(blocks));
        let state = match self.commits.coverage(start, id) {
            Err(_) => PartlyCommitted::Unknown,
            Ok(covered) if covered.is_disjoint(blocks) => {
                self.partly_committed_buckets.remove(&start);
                return None;
            }
            Ok(covered) if covered.includes(blocks) => {
                self.require_commits(self.commits.version());
                return self.forget(start).filter(|_| in_tables.is_some());
            }
            Ok(covered)
                if in_tables.is_some_and(|in_tables| blocks.includes(&covered.without(in_tables))) =>
            {
                PartlyCommitted::HasAllCommits
            }
            Ok(_) => PartlyCommitted::LacksCommits,
        };
        self.partly_committed_buckets.insert(start, state);
        self.require_commits(self.commits.version());
        None
    }

    /// Begins to rebuild a bucket. Returns the blocks that it may leave out. While the coverage is not loaded it keeps all, and stays
    /// [`PartlyCommitted::Unknown`].
    pub(in crate::shard) fn begin_bucket_rebuild(&mut self, start: BucketStart) -> Coverage {
        self.bucket_rebuild = Some(BucketRebuild { start, arrived: Vec::new() });
        self.commits.coverage(start, self.shard.id()).unwrap_or_default()
    }

    pub(in crate::shard) fn is_rebuilding_bucket(&self) -> bool {
        self.bucket_rebuild.is_some()
    }

    /// Keeps a block that has counted in the bucket which is being rebuilt.
    pub(super) fn keep_for_rebuild(&mut self, id: BlockId, block: &v1::Block) {
        if let Some(rebuild) = &mut self.bucket_rebuild
            && let Some(bucket) = self.shard.bucket(rebuild.start)
            && bucket.coverage().contains(id.producer, id.seq)
        {
            rebuild.arrived.push((id, block.clone()));
        }
    }

    /// Replaces the bucket by the blocks that were uncommitted when they were read, and those that have arrived since.
    pub(in crate::shard) fn drop_committed(&mut self, rebuilt: RebuiltBucket) {
        let Some(BucketRebuild { start: bucket, arrived }) = self.bucket_rebuild.take() else { return };
        // A commit has covered the whole bucket meanwhile.
        if !self.partly_committed_buckets.contains_key(&bucket) {
            return;
        }
        self.forget(bucket);
        if let Some(frame) = rebuilt.frame {
            self.shard.replace_bucket(frame);
        }
        let covered = self.commits.coverage(bucket, self.shard.id()).unwrap_or_default();
        for (_, block) in arrived.iter().filter(|(id, _)| !covered.contains(id.producer, id.seq)) {
            restore_block(&mut self.shard, bucket, block);
        }
        if !rebuilt.unreadable.is_empty() {
            self.resources.unreadable.note(rebuilt.unreadable.iter().map(|&id| (bucket, id)));
            self.resources.changes.mark_all();
        }
        self.catch_up();
        self.compare_with_commits(bucket, None);
        self.require_commits(self.commits.version());
    }
}
