//! Hand-over: publishes commits, and moves the buckets that they cover from the shards to closed tables.
//!
//! Shards change first, and then the snapshot is published. A query takes no lock at first. If a shard has changed since its snapshot, the shard says so, and
//! the query reads the shards again while it [pauses](HandOver::pause) hand-overs.
//!
//! Invariant: for the current snapshot, each block counts in exactly one place: its shard, a table, or the store.

use crate::committed::closed_tables::{ClosedTables, SizedTable};
use crate::committed::commit_snapshot::CommitSnapshot;
use crate::shard::{CommitChange, ShardError, ShardHandle};
use futures::future::join_all;
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::frames::frame::Frame;
use tidemark_model::data::time::BucketStart;
use tokio::sync::{OwnedRwLockWriteGuard, RwLock, RwLockReadGuard, watch};

/// Longest wait for a shard. The store answers for the buckets of a shard that replies later.
const SHARD_TIMEOUT: Duration = Duration::from_secs(10);

/// Current commits and tables of a node.
#[derive(Debug, Default)]
pub(crate) struct HandOver {
    current: watch::Sender<Arc<CommitSnapshot>>,
    /// Set once the shards run. Until then they are built from the current snapshot.
    shards: OnceLock<Vec<ShardHandle>>,
    lock: Arc<RwLock<()>>,
}

impl HandOver {
    /// Sets the shards that hand their buckets over.
    pub(crate) fn attach(&self, shards: Vec<ShardHandle>) {
        let _ = self.shards.set(shards);
    }

    pub(crate) fn current(&self) -> Arc<CommitSnapshot> {
        Arc::clone(&self.current.borrow())
    }

    pub(crate) fn watch(&self) -> watch::Receiver<Arc<CommitSnapshot>> {
        self.current.subscribe()
    }

    /// Waits for the current hand-over, and delays further ones. The holder must not change the snapshot.
    pub(crate) async fn pause(&self) -> RwLockReadGuard<'_, ()> {
        self.lock.read().await
    }

    /// Publishes the commits that `change` makes of the current ones, if it returns any.
    pub(crate) async fn apply_commits(&self, change: impl FnOnce(&CommitSnapshot) -> Option<CommitSnapshot>) {
        let lock = Arc::clone(&self.lock).write_owned().await;
        let before = self.current();
        if let Some(next) = change(&before) {
            let change = CommitChange {
                since: before.version(),
                commits: Arc::new(next.with_tables(ClosedTables::default())),
                tables: before.tables().clone(),
                buckets: next.changed_since(&before),
            };
            self.publish(change, lock).await;
        }
    }

    /// Drops the tables of buckets before `first`. The store answers for them from now on.
    pub(crate) async fn drop_tables(&self, first: BucketStart) {
        if self.current().tables().iter().next().is_none_or(|(oldest, _)| oldest >= first) {
            return;
        }
        self.change_tables(|tables, _| tables.remove_before(first).into_iter().collect()).await;
    }

    /// Adds committed events of a bucket from the store. A shard that still has some of their blocks is rebuilt without them.
    pub(crate) async fn add_tables(&self, start: BucketStart, frames: Vec<(ShardId, Arc<Frame>)>) {
        let add = |tables: &mut ClosedTables, commits: &CommitSnapshot| {
            for (shard, frame) in frames {
                let blocks = frame.coverage();
                if commits.coverage(start, shard).is_ok_and(|covered| covered.includes(blocks))
                    && tables.blocks_of(start, shard).is_none_or(|known| known.is_disjoint(blocks))
                {
                    tables.add(shard, frame);
                }
            }
            BTreeSet::from([start])
        };
        self.change_tables(add).await;
    }

    /// Publishes other tables for the same commits. `change` returns their buckets.
    async fn change_tables(
        &self,
        change: impl FnOnce(&mut ClosedTables, &CommitSnapshot) -> BTreeSet<BucketStart>,
    ) {
        let lock = Arc::clone(&self.lock).write_owned().await;
        let before = self.current();
        let mut tables = before.tables().clone();
        let buckets = change(&mut tables, &before);
        let commits = Arc::new(before.next_version().with_tables(ClosedTables::default()));
        self.publish(CommitChange { since: before.version(), commits, tables, buckets }, lock).await;
    }

    /// Replaces tables by their merged one. The events stay the same, so shards and watchers need not know.
    pub(crate) async fn replace_tables(&self, sources: &[Arc<SizedTable>], merged: Arc<SizedTable>) {
        let _lock = self.lock.write().await;
        self.current.send_if_modified(|current| {
            let mut tables = current.tables().clone();
            tables.replace(sources, merged);
            *current = Arc::new(current.with_tables(tables));
            false
        });
    }

    /// Hands a change to the shards, and then publishes it.
    async fn publish(&self, change: CommitChange, lock: OwnedRwLockWriteGuard<()>) {
        let shards = self.shards.get().cloned().unwrap_or_default();
        let current = self.current.clone();
        // In a task of its own, because the caller may be cancelled. Shards that know the change answer no query until it is published.
        let task = tokio::spawn(async move {
            let change = Arc::new(change);
            let tables = collect_tables(&shards, &change).await;
            current.send_replace(Arc::new(change.commits.with_tables(tables)));
            drop(lock);
        });
        if let Err(error) = task.await
            && error.is_panic()
        {
            std::panic::resume_unwind(error.into_panic());
        }
    }
}

/// Returns the tables of a change, with the buckets that leave the shards.
async fn collect_tables(shards: &[ShardHandle], change: &Arc<CommitChange>) -> ClosedTables {
    let replies =
        join_all(shards.iter().map(|shard| shard.hand_over(Arc::clone(change), SHARD_TIMEOUT))).await;
    let mut tables = change.tables.clone();
    for (shard, reply) in shards.iter().zip(replies) {
        if let Err(ShardError::NoReply { waited }) = &reply {
            tracing::warn!(shard = %shard.id(), ?waited, "a shard missed a hand-over");
        }
        // The successor of a failed shard is built from the commits.
        for bucket in reply.unwrap_or_default() {
            tables.add(shard.id(), bucket);
        }
    }
    for &start in &change.buckets {
        tables.update_complete(start, |shard, blocks| {
            let covered = change.commits.coverage(start, shard);
            covered.is_ok_and(|covered| !covered.is_empty() && blocks.includes(&covered))
        });
    }
    tables
}
