//! Identities of the blocks that recent commits cover in any bucket, as one set for each shard.
//!
//! A repetition may have other times than the first attempt, and so other buckets. Only these sets recognise it after a restart, at a new
//! owner, and if the commit came from another region.
//!
//! Invariant: the sets have the blocks of a commit before its snapshot is published, and keep them for at least one period.

use crate::committed::closed_tables::ClosedTables;
use crate::committed::commit_snapshot::CommitSnapshot;
use parking_lot::{Mutex, RwLock};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::catalog::commit::CommitRecord;
use tidemark_history::catalog::replacement::DayCoverage;
use tidemark_history::catalog::{DayHistory, History};
use tidemark_history::day::DayStart;
use tidemark_model::data::blocks::block::BlockId;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId};
use tidemark_model::data::frames::shard::RecentBlocks;
use tidemark_model::data::time::EventTime;
use tokio::sync::watch;

#[derive(Debug)]
pub(crate) struct CommittedBlocks {
    by_shard: Vec<RwLock<RecentBlocks>>,
    /// The newest snapshot whose commits were added, without tables. It is published after its hand-over.
    newest: RwLock<Arc<CommitSnapshot>>,
    /// Days in which a replacement took the place of commits before this node read them.
    unread_days: Mutex<BTreeSet<DayStart>>,
}

impl CommittedBlocks {
    pub(crate) fn new(shards: ShardCount) -> Self {
        let by_shard = shards.shards().map(|_| RwLock::default()).collect();
        Self { by_shard, newest: RwLock::default(), unread_days: Mutex::default() }
    }

    pub(crate) fn contains(&self, id: BlockId) -> bool {
        self.by_shard[id.shard.index()].read().contains(id)
    }

    /// Returns those of these blocks that no recent commit covers.
    pub(crate) fn missing(&self, shard: ShardId, blocks: &Coverage) -> Coverage {
        self.by_shard[shard.index()].read().missing(blocks)
    }

    /// Returns a snapshot that has the commit of a block; `None` if no recent commit covers the block. During a hand-over, the result is newer
    /// than the published snapshot.
    pub(crate) fn find(
        &self,
        id: BlockId,
        published: &watch::Receiver<Arc<CommitSnapshot>>,
    ) -> Option<Arc<CommitSnapshot>> {
        if !self.contains(id) {
            return None;
        }
        let newest = Arc::clone(&self.newest.read());
        Some(std::cmp::max_by_key(newest, Arc::clone(&published.borrow()), |snapshot| snapshot.version()))
    }

    /// Adds the commits that the next snapshot has beyond `before`.
    pub(crate) fn add_commits(&self, before: Option<&Arc<History>>, next: &CommitSnapshot) {
        let Some(history) = next.history() else { return };
        *self.newest.write() = Arc::new(next.with_tables(ClosedTables::default()));
        let mut blocks: BTreeMap<ShardId, Coverage> = BTreeMap::new();
        for day in history.all_days() {
            let earlier = before.and_then(|before| before.day(day.start()));
            if earlier.is_some_and(|earlier| Arc::ptr_eq(earlier, day)) {
                continue;
            }
            for commit in new_commits(earlier.map(Arc::as_ref), day) {
                for shard in commit.shards() {
                    blocks.entry(shard).or_default().merge(&commit.coverage(shard));
                }
            }
            if replaces_unread_commits(earlier.map(Arc::as_ref), day) {
                self.unread_days.lock().insert(day.start());
            }
        }
        self.add(&blocks);
    }

    /// Returns the days that must be added with [`add_day`](Self::add_day). Gives up those that were replaced before `since`.
    pub(crate) fn unread_days(&self, history: &History, since: EventTime) -> Vec<DayStart> {
        let mut days = self.unread_days.lock();
        days.retain(|&day| {
            let replacement = history.day(day).and_then(|day| day.replacement());
            replacement.is_some_and(|replacement| replacement.committed_at_ms >= since.as_unix_ms())
        });
        days.iter().copied().collect()
    }

    /// Adds the replaced commits of a day.
    pub(crate) fn add_day(&self, day: DayStart, coverage: &DayCoverage) {
        let mut blocks: BTreeMap<ShardId, Coverage> = BTreeMap::new();
        for (_, packed) in coverage.buckets() {
            for shard in packed.shards() {
                blocks.entry(shard).or_default().merge(&packed.of(shard));
            }
        }
        self.add(&blocks);
        self.unread_days.lock().remove(&day);
    }

    fn add(&self, blocks: &BTreeMap<ShardId, Coverage>) {
        for (shard, blocks) in blocks {
            // A record with another number of shards makes its day damaged.
            if let Some(recent) = self.by_shard.get(shard.index()) {
                recent.write().merge(blocks);
            }
        }
    }

    pub(crate) fn heap_bytes(&self) -> u64 {
        self.by_shard.iter().map(|recent| recent.read().heap_bytes() as u64).sum()
    }

    /// Drops blocks that were added longer than `period` ago. Must be called periodically.
    pub(crate) fn rotate(&self, now: EventTime, period: Duration) {
        for recent in &self.by_shard {
            recent.write().rotate(now, period);
        }
    }
}

/// Returns the commits that a day has got since an earlier version of it.
pub(super) fn new_commits<'a>(
    earlier: Option<&'a DayHistory>,
    day: &'a DayHistory,
) -> impl Iterator<Item = &'a Arc<CommitRecord>> {
    day.commits().filter(move |commit| {
        let known = earlier.map_or(&[][..], |earlier| earlier.bucket(commit.bucket()).commits);
        known.iter().all(|known| known.number() != commit.number())
    })
}

/// Returns true if the replacement of a day includes commits that an earlier version of the day lacks.
pub(super) fn replaces_unread_commits(earlier: Option<&DayHistory>, day: &DayHistory) -> bool {
    let Some(replacement) = day.replacement() else { return false };
    let Some(earlier) = earlier else { return true };
    earlier.replacement().is_none_or(|known| known.number != replacement.number)
        && day.start().buckets().any(|bucket| replacement.through(bucket) >= earlier.next_number(bucket))
}
