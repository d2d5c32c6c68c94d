//! State of a shard, changed by its actor and read by queries.
//!
//! Owns: the lock around the state, and rebuilding the shard without holding the lock.
//! Does not own: the changes and reads (`state`), the order of changes (`actor`).
//!
//! A query reads the state on its own thread, so it waits for at most one block that is being counted. A message to the actor would wait
//! for all earlier messages, and then for a core, in each shard.
//!
//! Invariants:
//! * The lock is held for short work only: never across an `await`, and never during disk access.
//! * A panic during a change poisons the state. Nothing reads it any more, and the supervisor starts another actor.

use super::error::ShardError;
use super::message::{Receipts, ShardView};
use super::read_preferring_lock::ReadPreferringLock;
use super::resources::ShardResources;
use super::state::ShardState;
use super::state::commits::CommitChange;
use super::state::view::ViewError;
use crate::committed::closed_tables::ClosedTables;
use crate::committed::commit_snapshot::CommitSnapshot;
use crate::query::plan::ReadPass;
use crate::query::query_context::QueryContext;
use crate::shard::rebuild::{
    RebuiltShard, UncommittedBlocks, rebuild_shard, uncommitted_blocks, wait_for_journal,
};

use std::sync::Arc;

use tidemark_model::data::shard::Shard;
use tidemark_model::data::sharding::ShardId;
use tidemark_model::data::time::BucketStart;
use tidemark_server::work;

/// Shared state of a shard. Clones refer to the same state.
#[derive(Clone)]
pub(super) struct SharedShard(Arc<ReadPreferringLock<GuardedState>>);

struct GuardedState {
    state: ShardState,
    /// Set during a change. It stays set if the change panics.
    is_poisoned: bool,
}

/// The state is poisoned: a change panicked. The supervisor must restart the shard.
#[derive(Debug, thiserror::Error)]
#[error("the shard failed during an earlier change, and is restarting")]
pub(super) struct Poisoned;

impl SharedShard {
    pub(super) fn new(id: ShardId, resources: Arc<ShardResources>) -> Self {
        Self(Arc::new(ReadPreferringLock::new(GuardedState {
            state: ShardState::new(id, resources),
            is_poisoned: false,
        })))
    }

    /// Changes the state, after all current reads.
    pub(super) fn update<T>(&self, update: impl FnOnce(&mut ShardState) -> T) -> Result<T, Poisoned> {
        let mut held = self.0.write();
        if std::mem::replace(&mut held.is_poisoned, true) {
            return Err(Poisoned);
        }
        let done = update(&mut held.state);
        held.is_poisoned = false;
        Ok(done)
    }

    /// Returns the shard as a query sees it; `None` if its actor must do work first.
    pub(super) fn try_view(&self, ctx: &QueryContext, pass: &ReadPass) -> Option<ShardView> {
        let held = self.0.read();
        (!held.is_poisoned).then(|| held.state.try_view(ctx, pass))?
    }

    /// Takes over new commits, and moves the buckets that they cover to the tables.
    pub(super) fn hand_over(&self, change: CommitChange<'_>, tables: &mut ClosedTables) {
        // The successor of a poisoned shard is built from the commits.
        let _ = self.update(|state| state.hand_over(change, tables));
    }

    /// Makes the actor rebuild the shard before it handles its next message or query.
    pub(super) fn note_dropped_block(&self) {
        self.0.read().state.note_dropped_block();
    }

    /// Rebuilds the shard from the journal and the known commits.
    pub(super) async fn rebuild(&self) -> Result<(), Poisoned> {
        let rebuilt = self.build_from_journal().await?;
        self.update(|state| state.finish_rebuild(rebuilt))
    }

    async fn build_from_journal(&self) -> Result<RebuiltShard, Poisoned> {
        let (id, resources) = self.update(ShardState::begin_rebuild)?;
        // The semaphore is never closed.
        let _turn = resources.rebuild_slots.acquire().await;
        wait_for_journal(&resources, id).await;
        let for_work = Arc::clone(&resources);
        // If a block of the journal makes this panic, the actor fails as well, and the block is quarantined.
        Ok(work::run(move || rebuild_shard(id, &for_work)).await)
    }

    /// Rebuilds the shard if it has counted blocks that the journal could not store.
    pub(super) async fn drop_lost_blocks(&self) -> Result<(), Poisoned> {
        // This check runs before each message. It only reads, so it does not wait for other readers.
        let lost_blocks = self.0.read().state.must_drop_lost_blocks();
        let Some(shard) = lost_blocks else { return Ok(()) };
        let (_, resources) = self.resources();
        if let Some(left_out) = resources.rebuild_log.due() {
            tracing::warn!(%shard, left_out, "rebuilding the shard without lost journal blocks");
        }
        let rebuilt = self.build_from_journal().await?;
        self.update(|state| {
            if rebuilt.unreadable.is_empty() { state.finish_rebuild(rebuilt) } else { state.abort_rebuild() }
        })
    }

    /// Returns the shard as a query sees it. Splits partly committed buckets first if the query needs that.
    pub(super) async fn view(
        &self,
        ctx: &QueryContext,
        pass: &ReadPass,
    ) -> Result<Result<ShardView, ShardError>, Poisoned> {
        self.update(ShardState::catch_up)?;
        loop {
            match self.update(|state| state.view(ctx, pass))? {
                Ok(view) => return Ok(Ok(view)),
                Err(ViewError::NotOwned) => return Ok(Err(ShardError::NotOwned)),
                Err(ViewError::PartlyCommitted(bucket)) => self.drop_committed(bucket).await?,
            }
        }
    }

    /// Rebuilds a bucket from its uncommitted blocks. The actor counts nothing meanwhile; queries can read the other buckets.
    async fn drop_committed(&self, bucket: BucketStart) -> Result<(), Poisoned> {
        let (id, resources) = self.resources();
        wait_for_journal(&resources, id).await;
        let covered = self.0.read().state.committed_blocks_of(bucket);
        let uncommitted = work::run(move || uncommitted_blocks(&resources, id, bucket, &covered)).await;
        self.update(|state| state.drop_committed(bucket, &uncommitted))
    }

    /// Returns the receipts of uncommitted blocks in these buckets.
    pub(super) async fn receipts(
        &self,
        from: BucketStart,
        to: BucketStart,
        committed: &CommitSnapshot,
    ) -> Result<Result<Receipts, ShardError>, Poisoned> {
        self.update(ShardState::catch_up)?;
        let in_memory = match self.update(|state| state.receipts(from, to, committed))? {
            Ok(in_memory) => in_memory,
            Err(days) => return Ok(Ok(Err(days))),
        };
        let (id, resources) = self.resources();
        let buckets = in_memory.journal_only.clone();
        let for_work = Arc::clone(&resources);
        let read_journal = move || -> Vec<UncommittedBlocks> {
            buckets
                .iter()
                .map(|(bucket, covered)| uncommitted_blocks(&for_work, id, *bucket, covered))
                .collect()
        };
        let of_journal =
            if in_memory.journal_only.is_empty() { Vec::new() } else { work::run(read_journal).await };
        if of_journal.iter().any(|uncommitted| !uncommitted.unreadable.is_empty()) {
            return Ok(Err(ShardError::Unreadable));
        }
        Ok(Ok(in_memory.with(&of_journal, Shard::new(id, resources.rules.clone()))))
    }

    fn resources(&self) -> (ShardId, Arc<ShardResources>) {
        self.0.read().state.resources()
    }

    /// Loads the shard into memory again.
    pub(super) async fn restore(&self) -> Result<(), Poisoned> {
        if self.update(ShardState::reclaim)? { self.rebuild().await } else { Ok(()) }
    }
}

impl std::fmt::Debug for SharedShard {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SharedShard")
    }
}
