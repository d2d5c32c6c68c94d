//! Reusable buffers for decoding and counting blocks.

use crate::data::blocks::block::{BlockHead, DecodedBlock, JoinedBlocks};
use crate::data::frames::frame::CountScratch;
use crate::data::time::BucketStart;
use std::sync::{Arc, Mutex};

/// Pool of buffers for decoding and counting blocks.
///
/// Shards share a pool ([`Shard::with_scratch`](super::Shard::with_scratch)), so the buffers are still in the CPU caches when the next shard needs
/// them. Buffers of a single shard would have left the caches before its next block.
#[derive(Clone, Debug)]
#[allow(clippy::vec_box, reason = "one is a kilobyte of pointers, and is moved with each block")]
pub struct ScratchPool {
    idle: Arc<Mutex<Vec<Box<BlockScratch>>>>,
    max_idle: usize,
}

#[derive(Debug, Default)]
pub(super) struct BlockScratch {
    pub(super) decoded: DecodedBlock,
    pub(super) joined: JoinedBlocks,
    head: BlockHead,
    pub(super) apply: ApplyScratch,
}

#[derive(Debug, Default)]
pub(super) struct ApplyScratch {
    pub(super) count: CountScratch,
    /// Bucket and position of each event of the current block, in the order of buckets.
    pub(super) placed: Vec<(BucketStart, u32)>,
    pub(super) events: Vec<u32>,
}

impl ScratchPool {
    /// Makes a pool for shards on this number of threads, which is also the largest number of idle buffers.
    pub fn for_threads(threads: usize) -> Self {
        Self { idle: Arc::default(), max_idle: threads }
    }

    /// Lends buffers for checking blocks.
    pub fn with_head<T>(&self, check: impl FnOnce(&mut BlockHead) -> T) -> T {
        let mut scratch = self.take();
        let result = check(&mut scratch.head);
        self.give_back(scratch);
        result
    }

    /// Takes the buffers that were given back last, because they are in the CPU caches. Never blocks: if another thread holds the lock, it returns new
    /// buffers.
    pub(super) fn take(&self) -> Box<BlockScratch> {
        self.idle.try_lock().ok().and_then(|mut idle| idle.pop()).unwrap_or_default()
    }

    /// Gives buffers back to the pool, unless it is full. Without the limit, each conflict in [`take`](Self::take) would leave one more.
    pub(super) fn give_back(&self, scratch: Box<BlockScratch>) {
        if let Ok(mut idle) = self.idle.try_lock()
            && idle.len() < self.max_idle
        {
            idle.push(scratch);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn conflicts_of_threads_do_not_raise_the_number_of_idle_buffers() {
        let pool = ScratchPool::for_threads(2);
        for _ in 0..100 {
            let held = pool.idle.lock().unwrap();
            let new = pool.take();
            drop(held);
            pool.give_back(new);
        }
        assert_eq!(pool.idle.lock().unwrap().len(), 2);
    }

    #[test]
    fn buffers_that_were_returned_last_are_taken_first() {
        let pool = ScratchPool::for_threads(2);
        let mut last = Box::<BlockScratch>::default();
        last.apply.events.push(7);
        pool.give_back(Box::default());
        pool.give_back(last);
        assert_eq!(pool.take().apply.events, [7]);
        assert!(pool.take().apply.events.is_empty());
    }
}
