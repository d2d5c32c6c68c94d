//! Blocks that made a shard fail.
//!
//! The record of these blocks, and of the block that a shard is counting, outlives the shard's actor.
//!
//! Each shard has a lock of its own, which is practically uncontended: only the shard's actor takes it.
//!
//! Catching the panic of each block instead would leave a partially updated state, so the supervisor rebuilds the shard without that block.

use parking_lot::{Mutex, MutexGuard};
use std::collections::VecDeque;
use tidemark_model::data::blocks::block::BlockId;

/// Quarantined blocks of a shard. Beyond this number the oldest are forgotten.
const MAX_QUARANTINED: usize = 1024;

/// Quarantine of one shard. It does not outlive the process: after a restart of the node, a block that is still in the journal is tried,
/// and quarantined, again.
#[derive(Debug, Default)]
pub struct Quarantine(Mutex<QuarantineState>);

#[derive(Debug, Default)]
struct QuarantineState {
    /// Block that is being counted. If it is set when the shard starts, that block made the last actor fail.
    counting: Option<BlockId>,
    blocks: VecDeque<BlockId>,
}

impl Quarantine {
    fn state(&self) -> MutexGuard<'_, QuarantineState> {
        // No code under this lock panics halfway through a change.
        self.0.lock()
    }

    /// Returns `true` if no block is quarantined.
    pub fn is_empty(&self) -> bool {
        self.state().blocks.is_empty()
    }

    /// Returns `true` if the block is quarantined.
    pub fn contains(&self, id: BlockId) -> bool {
        self.state().blocks.contains(&id)
    }

    /// Records that a block is about to be counted. Returns `false` if the block is quarantined.
    pub fn begin(&self, id: BlockId) -> bool {
        let mut state = self.state();
        if state.blocks.contains(&id) {
            return false;
        }
        state.counting = Some(id);
        true
    }

    /// Records that the block was counted.
    pub fn end(&self) {
        self.state().counting = None;
    }

    /// Quarantines the block that was being counted when the shard failed, if there is one.
    pub fn quarantine_unfinished(&self) -> Option<BlockId> {
        let mut state = self.state();
        let unfinished = state.counting.take()?;
        if state.blocks.len() == MAX_QUARANTINED {
            state.blocks.pop_front();
        }
        state.blocks.push_back(unfinished);
        Some(unfinished)
    }
}
