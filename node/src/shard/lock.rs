//! The lock around a shard's state, with one writer and many readers.
//!
//! Owns: the two ends of the lock. The actor has the only [`StateWriter`], which cannot be cloned.
//! Does not own: the changes and reads (`state`), the order of changes (`actor`).
//!
//! A query reads the state on its own thread, so it waits for at most one block that is being counted. A message to the actor would wait
//! for all earlier messages, and then for a core, in each shard.
//!
//! Invariants:
//! * The lock is held for short work only: never across an `await`, and never during disk access.
//! * A panic during a change poisons the state. Nothing reads it any more, and the supervisor starts another actor.

mod read_preferring;

use super::message::ShardView;
use super::state::ShardState;
use crate::query::plan::ReadPass;
use crate::query::query_context::QueryContext;
use read_preferring::ReadPreferringLock;
use std::sync::Arc;

struct GuardedState {
    state: ShardState,
    /// Set during a change. It stays set if the change panics.
    is_poisoned: bool,
}

/// The actor's end of the lock.
pub(super) struct StateWriter(Arc<ReadPreferringLock<GuardedState>>);

/// A query's end of the lock.
#[derive(Clone)]
pub(super) struct StateReader(Arc<ReadPreferringLock<GuardedState>>);

/// Puts a state behind a lock, and returns its two ends.
pub(super) fn share(state: ShardState) -> (StateWriter, StateReader) {
    let lock = Arc::new(ReadPreferringLock::new(GuardedState { state, is_poisoned: false }));
    (StateWriter(Arc::clone(&lock)), StateReader(lock))
}

impl StateWriter {
    /// Changes the state, after all current reads.
    pub(super) fn write<T>(&mut self, change: impl FnOnce(&mut ShardState) -> T) -> T {
        let mut guarded = self.0.write();
        guarded.is_poisoned = true;
        let result = change(&mut guarded.state);
        guarded.is_poisoned = false;
        result
    }

    /// Reads the state beside the queries, without waiting for them.
    pub(super) fn read<T>(&self, read: impl FnOnce(&ShardState) -> T) -> T {
        read(&self.0.read().state)
    }
}

impl StateReader {
    /// Returns the shard as a query sees it; `None` if its actor must do work first.
    pub(super) fn try_view(&self, ctx: &QueryContext, pass: &ReadPass) -> Option<ShardView> {
        let guarded = self.0.read();
        if guarded.is_poisoned { None } else { guarded.state.try_view(ctx, pass) }
    }
}

impl std::fmt::Debug for StateReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("StateReader")
    }
}
