//! Queue between callers and the writer.
//!
//! Invariants:
//! * A block is open from the moment it is queued until its callbacks are called. A block that was kept is in the index before that.
//! * Callbacks are called without any lock held.

use crate::disk::FileNumber;
use crate::error::AppendError;
use foldhash::fast::RandomState;
use parking_lot::{Condvar, Mutex, MutexGuard};
use std::collections::{HashMap, VecDeque};
use std::time::{Duration, Instant};
use tidemark_model::data::blocks::block::BlockId;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;

/// One-shot callback with the outcome of an append. It must neither block nor panic, because all other blocks wait for it.
pub type AppendCallback = Box<dyn FnOnce(Result<(), AppendError>) + Send>;

pub(crate) struct AppendJob {
    pub(crate) id: BlockId,
    pub(crate) buckets: Vec<BucketStart>,
    pub(crate) block: v1::Block,
    /// Size of the record.
    pub(crate) bytes: u64,
    pub(crate) done: AppendCallback,
}

/// Work for one round of the writer.
pub(crate) struct WriterBatch {
    pub(crate) jobs: VecDeque<AppendJob>,
    /// Files without live blocks, to be deleted.
    pub(crate) dead_files: Vec<FileNumber>,
    pub(crate) closing: bool,
}

/// Contents of the queue, locked by [`Queue::lock`].
#[derive(Default)]
pub(crate) struct QueueState {
    jobs: VecDeque<AppendJob>,
    /// Size of the blocks whose outcome is open, and of reservations.
    queued_bytes: u64,
    /// Blocks whose outcome is open, with the further callbacks that wait for it.
    open: HashMap<BlockId, Vec<AppendCallback>, RandomState>,
    /// Last queued block of each shard. Outcomes come in the order of the queue.
    newest: HashMap<ShardId, BlockId, RandomState>,
    /// Time since which `jobs` wait for the writer; `None` if there are none, or all are behind a plug.
    submitted: Option<Instant>,
    /// The same time for the blocks that the writer has.
    taken: Option<Instant>,
    /// Time of the last outcome.
    settled_at: Option<Instant>,
    dead_files: Vec<FileNumber>,
    closing: bool,
    nudged: bool,
}

#[derive(Default)]
pub(crate) struct Queue {
    state: Mutex<QueueState>,
    wake: Condvar,
}

impl QueueState {
    pub(crate) fn queued_bytes(&self) -> u64 {
        self.queued_bytes
    }

    /// Counts the bytes of a block that will be queued soon.
    pub(crate) fn reserve(&mut self, bytes: u64) {
        self.queued_bytes += bytes;
    }

    pub(crate) fn release(&mut self, bytes: u64) {
        self.queued_bytes = self.queued_bytes.saturating_sub(bytes);
    }

    pub(crate) fn is_open(&self, id: &BlockId) -> bool {
        self.open.contains_key(id)
    }

    /// Returns the time at which the oldest open block was submitted.
    pub(crate) fn oldest(&self) -> Option<Instant> {
        self.taken.or(self.submitted)
    }

    /// Time since the last outcome, while a block waits for one.
    pub(crate) fn stalled_for(&self, now: Instant) -> Duration {
        let since = self.oldest().map(|oldest| self.settled_at.map_or(oldest, |settled| settled.max(oldest)));
        since.map_or(Duration::ZERO, |since| now.saturating_duration_since(since))
    }

    pub(crate) fn closing(&self) -> bool {
        self.closing
    }

    /// Calls `done` with the outcome of the block. Returns it if the block is not open.
    pub(crate) fn wait_for(&mut self, id: &BlockId, done: AppendCallback) -> Result<(), AppendCallback> {
        match self.open.get_mut(id) {
            Some(waiting) => {
                waiting.push(done);
                Ok(())
            }
            None => Err(done),
        }
    }

    /// Calls `done` once all blocks of the shard that are queued now have an outcome. Returns it if none is open.
    pub(crate) fn wait_for_shard(
        &mut self,
        shard: ShardId,
        done: AppendCallback,
    ) -> Result<(), AppendCallback> {
        match self.newest.get(&shard).copied() {
            Some(newest) => self.wait_for(&newest, done),
            None => Err(done),
        }
    }

    /// Queues a block that is not open. [`Queue::submit`] must follow.
    pub(crate) fn push(&mut self, job: AppendJob) {
        debug_assert!(!self.is_open(&job.id), "a copy waits for the outcome of the first one");
        self.queued_bytes += job.bytes;
        self.open.insert(job.id, Vec::new());
        self.newest.insert(job.id.shard, job.id);
        self.jobs.push_back(job);
    }
}

impl Queue {
    pub(crate) fn lock(&self) -> MutexGuard<'_, QueueState> {
        self.state.lock()
    }

    /// Wakes the writer for the queued blocks.
    pub(crate) fn submit(&self, now: Instant) {
        let mut state = self.lock();
        // Waking the writer costs a system call even if it does not wait.
        if !state.jobs.is_empty() && state.submitted.is_none() {
            state.submitted = Some(now);
            drop(state);
            self.wake.notify_one();
        }
    }

    /// Wakes the writer for a round without blocks.
    pub(crate) fn nudge(&self) {
        self.lock().nudged = true;
        self.wake.notify_one();
    }

    /// Lets the writer delete files. A deletion blocks on a stalled disk, so no other thread does it.
    pub(crate) fn delete(&self, files: Vec<FileNumber>) {
        if !files.is_empty() {
            self.lock().dead_files.extend(files);
            self.nudge();
        }
    }

    /// Accepts no more blocks. The writer stops once the queued ones are written.
    pub(crate) fn close(&self) {
        self.lock().closing = true;
        self.wake.notify_one();
    }

    /// Waits for work, at most until `due` if that is given.
    pub(crate) fn wait(&self, due: Option<Instant>) {
        let mut state = self.lock();
        while state.submitted.is_none() && !state.closing && !state.nudged {
            match due {
                None => self.wake.wait(&mut state),
                Some(due) if self.wake.wait_until(&mut state, due).timed_out() => break,
                Some(_) => {}
            }
        }
    }

    /// Takes all work.
    pub(crate) fn take(&self, now: Instant) -> WriterBatch {
        let mut state = self.lock();
        state.nudged = false;
        if !state.jobs.is_empty() {
            state.taken = state.submitted.take().or(Some(now));
        }
        let next_jobs = VecDeque::with_capacity(state.jobs.len().next_power_of_two());
        WriterBatch {
            jobs: std::mem::replace(&mut state.jobs, next_jobs),
            dead_files: std::mem::take(&mut state.dead_files),
            closing: state.closing,
        }
    }

    /// Calls all callbacks that wait for these blocks.
    pub(crate) fn settle(
        &self,
        blocks: Vec<(BlockId, u64, AppendCallback)>,
        outcome: &Result<(), AppendError>,
        now: Instant,
    ) {
        let mut callbacks = Vec::with_capacity(blocks.len());
        {
            let mut state = self.lock();
            state.settled_at = Some(now);
            for (id, bytes, done) in blocks {
                state.release(bytes);
                callbacks.push(done);
                callbacks.extend(state.open.remove(&id).unwrap_or_default());
            }
            // All other open blocks are still queued, so the writer has none.
            if state.open.len() == state.jobs.len() {
                state.taken = None;
            }
        }
        for done in callbacks {
            done(outcome.clone());
        }
    }
}
