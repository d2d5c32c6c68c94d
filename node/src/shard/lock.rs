//! The lock around a shard's state, with one writer and many readers.
//!
//! The actor has the only `StateWriter`, which cannot be cloned.
//!
//! A query holds the lock only to take a snapshot: references to buckets. It scans them without the lock. If the actor changes such a bucket
//! meanwhile, it changes a copy. Most scans end sooner than a large bucket is copied, so the actor first gives them [`SCAN_GRACE`].
//!
//! Invariants:
//! * The actor waits as a task, and never blocks a thread of the runtime.
//! * A panic during a change poisons the state. Nothing reads it any more, and the supervisor starts another actor.

use super::state::ShardState;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{RwLock, watch};

/// Longest time for which a scan delays its shard.
const SCAN_GRACE: Duration = Duration::from_millis(2);

struct GuardedState {
    state: ShardState,
    /// Set during a change. It stays set if the change panics.
    is_poisoned: bool,
    /// Each scan that has begun since the last change holds a receiver.
    scans: watch::Sender<()>,
}

/// The actor's end of the lock.
pub(super) struct StateWriter(Arc<RwLock<GuardedState>>);

/// A query's end of the lock.
#[derive(Clone)]
pub(super) struct StateReader(Arc<RwLock<GuardedState>>);

/// Puts a state behind a lock, and returns its two ends.
pub(super) fn share(state: ShardState) -> (StateWriter, StateReader) {
    let lock =
        Arc::new(RwLock::new(GuardedState { state, is_poisoned: false, scans: watch::Sender::new(()) }));
    (StateWriter(Arc::clone(&lock)), StateReader(lock))
}

impl StateWriter {
    /// Changes the state.
    pub(super) async fn write<T>(&mut self, change: impl FnOnce(&mut ShardState) -> T) -> T {
        let mut guarded = match self.0.try_write() {
            Ok(guarded) => guarded,
            Err(_) => self.0.write().await,
        };
        if !guarded.scans.is_closed() {
            let scans = std::mem::replace(&mut guarded.scans, watch::Sender::new(()));
            // Boxed, because it is rare and would enlarge the future of each message.
            _ = Box::pin(tokio::time::timeout(SCAN_GRACE, scans.closed())).await;
        }
        guarded.is_poisoned = true;
        let result = change(&mut guarded.state);
        guarded.is_poisoned = false;
        result
    }

    /// Reads the state beside the queries, without waiting for them.
    pub(super) fn read<T>(&self, read: impl FnOnce(&ShardState) -> T) -> T {
        let Ok(guarded) = self.0.try_read() else { unreachable!("there is no other writer") };
        read(&guarded.state)
    }
}

impl StateReader {
    /// Takes a snapshot under the lock, and scans it without. Blocks the thread during a change.
    pub(super) fn scan<S, T>(
        &self,
        snapshot: impl FnOnce(&ShardState) -> Option<S>,
        scan: impl FnOnce(S) -> T,
    ) -> Option<T> {
        // A runtime with one thread scans in its tasks, where blocking is forbidden. There the lock is always free.
        let guarded = self.0.try_read().unwrap_or_else(|_| self.0.blocking_read());
        if guarded.is_poisoned {
            return None;
        }
        let snapshot = snapshot(&guarded.state)?;
        let _scanning = guarded.scans.subscribe();
        drop(guarded);
        Some(scan(snapshot))
    }

    /// Holds the lock as a change does.
    #[cfg(test)]
    pub(super) async fn hold(&self) -> impl Send {
        self.0.write().await
    }
}

impl std::fmt::Debug for StateReader {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("StateReader")
    }
}
