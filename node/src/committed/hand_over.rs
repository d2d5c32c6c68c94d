//! Hand-over: publishes commits, and moves the buckets that they cover from the shards to closed tables.
//!
//! Owns: the current snapshot of commits and tables, and the one lock under which it changes.
//! Does not own: reading commits (`history`), the fate of a shard's bucket (`shard::state::commits`), the tables (`closed_tables`).
//!
//! Shards change first, and then the snapshot is published. A query takes no lock at first. If a shard has changed since its snapshot, the shard says so, and
//! the query reads the shards again while it [pauses](HandOver::pause) hand-overs.
//!
//! Invariant: for the current snapshot, each block counts in exactly one place: its shard, a table, or the store.

use crate::committed::closed_tables::{ClosedTables, SizedTable};
use crate::committed::commit_snapshot::CommitSnapshot;
use crate::shard::{CommitChange, ShardHandle};
use std::collections::BTreeSet;
use std::sync::{Arc, OnceLock};
use tidemark_model::data::time::BucketStart;
use tokio::sync::{RwLock, RwLockReadGuard, watch};

/// Current commits and tables of a node.
#[derive(Debug, Default)]
pub(crate) struct HandOver {
    current: watch::Sender<Arc<CommitSnapshot>>,
    /// Set once the shards run. Until then they are built from the current snapshot.
    shards: OnceLock<Vec<ShardHandle>>,
    lock: RwLock<()>,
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
        let _lock = self.lock.write().await;
        let before = self.current();
        if let Some(next) = change(&before) {
            let changed = next.changed_since(&before);
            self.hand_over(&before, next, before.tables().clone(), &changed);
        }
    }

    /// Drops the tables of buckets before `first`. The store answers for them from now on.
    pub(crate) async fn drop_tables(&self, first: BucketStart) {
        if self.current().tables().iter().next().is_none_or(|(oldest, _)| oldest >= first) {
            return;
        }
        let _lock = self.lock.write().await;
        let before = self.current();
        let mut tables = before.tables().clone();
        let dropped = tables.remove_before(first).into_iter().collect();
        self.hand_over(&before, before.next_version(), tables, &dropped);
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

    /// Moves what `next` covers of the changed buckets from the shards to the tables, and publishes both. The caller holds the lock.
    fn hand_over(
        &self,
        before: &CommitSnapshot,
        next: CommitSnapshot,
        mut tables: ClosedTables,
        buckets: &BTreeSet<BucketStart>,
    ) {
        // Shards keep this snapshot, and must not keep tables alive.
        let commits = Arc::new(next.with_tables(ClosedTables::default()));
        let change = CommitChange { since: before.version(), commits: &commits, buckets };
        for shard in self.shards.get().into_iter().flatten() {
            shard.hand_over(change, &mut tables);
        }
        for &start in buckets {
            tables.update_complete(start, |shard, blocks| {
                commits
                    .coverage(start, shard)
                    .is_ok_and(|covered| !covered.is_empty() && blocks.includes(&covered))
            });
        }
        self.current.send_replace(Arc::new(next.with_tables(tables)));
    }
}
