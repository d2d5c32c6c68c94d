//! Rebuilds shards and buckets from the journal.

use crate::shard::ShardResources;
use std::sync::Arc;
use std::time::Instant;
use tidemark_journal::{Entry, ReadError};
use tidemark_model::data::allowance::{Allowance, MemoryMeter};
use tidemark_model::data::blocks::block::BlockId;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::frames::frame::Frame;
use tidemark_model::data::frames::shard::Shard;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;
use tokio::sync::oneshot;

/// Bytes of blocks after which a growing bucket is measured. That visits each of its sites.
const MEASURE_EVERY_BYTES: usize = 256 << 10;

/// A shard that was rebuilt from the journal.
pub(crate) struct RebuiltShard {
    pub(crate) shard: Shard,
    /// Blocks that the shard lacks because they could not be read, by bucket.
    pub(crate) unreadable: Vec<(BucketStart, BlockId)>,
}

/// Rebuilds a shard from the blocks of the journal, without what known commits cover. Blocks the thread.
pub(crate) fn rebuild_shard(id: ShardId, resources: &ShardResources) -> RebuiltShard {
    let started = Instant::now();
    let committed = Arc::clone(&resources.committed.borrow());
    let mut shard = Shard::new(id, resources.rules.clone()).with_scratch(&resources.scratch_pool);
    let mut unreadable = Vec::new();
    let entries = resources.journal.blocks(id);
    let quarantine = resources.quarantine(id);
    for entry in &entries {
        let is_new = |start| committed.covers(start, entry.id) != Ok(true);
        let block = match read_block(resources, entry) {
            Some(Ok(block)) => block,
            // Commits cover the whole block.
            None => continue,
            Some(Err(UnreadableBlock)) => {
                let lacking = resources.journal.buckets_of(entry).into_iter().filter(|&start| is_new(start));
                unreadable.extend(lacking.map(|start| (start, entry.id)));
                continue;
            }
        };
        if !quarantine.begin(entry.id) {
            continue;
        }
        let restored = shard.restore(&block, &is_new);
        quarantine.end();
        if let Err(error) = restored {
            tracing::error!(shard = %id, %error, "cannot count a block of the journal");
        }
        shard.add_known(&Coverage::from_iter([entry.id]));
    }
    if !entries.is_empty() {
        tracing::debug!(shard = %id, blocks = entries.len(), took = ?started.elapsed(), "rebuilt the shard from the journal");
    }
    RebuiltShard { shard, unreadable }
}

struct UnreadableBlock;

/// Reads a block; `None` if commits cover it meanwhile.
fn read_block(resources: &ShardResources, entry: &Entry) -> Option<Result<v1::Block, UnreadableBlock>> {
    match resources.journal.read(entry) {
        // It may have been acknowledged, so answers must say that they lack it.
        Ok(_) if resources.quarantine(entry.id.shard).contains(entry.id) => Some(Err(UnreadableBlock)),
        Ok(block) => Some(Ok(block)),
        Err(ReadError::Trimmed { .. }) => None,
        Err(error) => {
            resources.metrics.journal_blocks_lost.inc();
            if let Some(left_out) = resources.unreadable_log.due() {
                tracing::error!(block = %entry.id, %error, left_out, "cannot read a block of the journal");
            }
            Some(Err(UnreadableBlock))
        }
    }
}

/// Returns once the journal has written, or failed to write, every block that the shard passed to it: its lists lack blocks in the write
/// queue.
pub(crate) async fn wait_for_journal(resources: &ShardResources, shard: ShardId) {
    let (settled, waiting) = oneshot::channel();
    resources.journal.barrier_for_shard(shard, Box::new(move |_| _ = settled.send(())));
    // The journal calls back in any case.
    let _ = waiting.await;
}

/// A bucket that was rebuilt from the journal.
pub(crate) struct RebuiltBucket {
    pub(crate) frame: Option<Arc<Frame>>,
    pub(crate) unreadable: Vec<BlockId>,
    _memory: MemoryMeter,
}

/// Counts the journal's blocks of a bucket one by one, except those in `covered`. Blocks the thread. The bucket is incomplete if the allowance
/// is stopped.
pub(crate) fn rebuild_bucket(
    resources: &ShardResources,
    id: ShardId,
    start: BucketStart,
    covered: &Coverage,
    allowance: &Allowance,
) -> RebuiltBucket {
    let mut shard = Shard::new(id, resources.rules.clone());
    let mut unreadable = Vec::new();
    let mut memory = allowance.meter();
    let mut unmeasured_bytes = 0;
    for entry in resources.journal.blocks_of(id, start) {
        if allowance.is_stopped() {
            break;
        }
        if covered.contains(entry.id.producer, entry.id.seq) {
            continue;
        }
        match read_block(resources, &entry) {
            Some(Ok(block)) => {
                restore_block(&mut shard, start, &block);
                unmeasured_bytes += block.columns.len();
            }
            Some(Err(UnreadableBlock)) => unreadable.push(entry.id),
            None => {}
        }
        if unmeasured_bytes >= MEASURE_EVERY_BYTES {
            unmeasured_bytes = 0;
            // A refusal stops the allowance.
            _ = memory.set(shard.heap_bytes());
        }
    }
    RebuiltBucket { frame: shard.forget(start), unreadable, _memory: memory }
}

/// Counts the events of a block that belong to the bucket, unless the bucket has the block.
pub(crate) fn restore_block(shard: &mut Shard, bucket: BucketStart, block: &v1::Block) {
    if let Err(error) = shard.restore(block, &|start| start == bucket) {
        tracing::error!(shard = %shard.id(), %error, "cannot count a block of the journal");
    }
}
