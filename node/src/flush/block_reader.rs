//! Reads blocks of the journal for flushes.
//!
//! A block of an import has events of many buckets. It is read and decoded once for all of them.

use super::FlushError;
use crate::shard::ShardResources;
use std::collections::HashMap;
use std::fmt::Display;
use tidemark_journal::{Entry, ReadError};
use tidemark_model::data::blocks::block::{BlockId, DecodedBlock};
use tidemark_model::data::blocks::slice::BlockPart;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;

/// Maximum number of events in memory.
const MAX_EVENTS: usize = 1 << 19;
/// Usual size of an event in memory. One with long texts counts as several.
const EVENT_BYTES: usize = 100;

#[derive(Default)]
pub(crate) struct BlockReader {
    waiting: HashMap<BlockId, WaitingBlock>,
    waiting_events: usize,
}

/// Block with events of further buckets.
struct WaitingBlock {
    block: DecodedBlock,
    /// Events that its buffers have room for. They may have held a larger block before.
    capacity: usize,
    unread_buckets: usize,
}

/// Receiver of the blocks of a bucket.
pub(super) trait BlockSink {
    /// Returns true if it has taken the whole block, which then needs no decoding.
    fn take_encoded(&mut self, id: BlockId, block: &v1::Block) -> bool;

    fn take_part(&mut self, id: BlockId, block: &DecodedBlock, part: BlockPart) -> Result<(), FlushError>;
}

impl BlockReader {
    /// Gives blocks and their parts of a bucket to a sink. Stops after the block that reaches `most_events`.
    pub(super) fn read(
        &mut self,
        resources: &ShardResources,
        bucket: BucketStart,
        entries: &[Entry],
        most_events: usize,
        sink: &mut impl BlockSink,
    ) -> Result<(), FlushError> {
        let mut read = resources.journal.reader();
        let mut block = DecodedBlock::default();
        let mut capacity = 0;
        let mut events = 0;
        for entry in entries {
            if events >= most_events {
                break;
            }
            let mut unread_buckets = None;
            if let Some(waiting) = self.waiting.remove(&entry.id) {
                self.waiting_events -= waiting.capacity;
                block = waiting.block;
                capacity = waiting.capacity;
                unread_buckets = Some(waiting.unread_buckets);
            } else {
                let encoded = read(entry).map_err(|error| match error {
                    ReadError::Trimmed { .. } => FlushError::Overtaken,
                    error => report_loss(resources, entry.id, &error),
                })?;
                if sink.take_encoded(entry.id, &encoded) {
                    events += encoded.event_count as usize;
                    continue;
                }
                block
                    .read(&encoded, resources.rules.shards)
                    .map_err(|error| report_loss(resources, entry.id, &error))?;
                capacity = capacity.max(block.len()).max(encoded.columns.len() / EVENT_BYTES);
            }
            let part = BlockPart::in_bucket(&block, bucket);
            let has_other_events = part.events.len() < block.len();
            events += part.events.len();
            sink.take_part(entry.id, &block, part)?;
            if has_other_events {
                let unread_buckets = unread_buckets.unwrap_or_else(|| block.bucket_count()) - 1;
                if unread_buckets > 0 {
                    let block = std::mem::take(&mut block);
                    self.keep(entry.id, WaitingBlock { block, capacity, unread_buckets });
                    capacity = 0;
                }
            }
        }
        Ok(())
    }

    fn keep(&mut self, id: BlockId, waiting: WaitingBlock) {
        if self.waiting_events + waiting.capacity > MAX_EVENTS {
            // Forgotten blocks are read again. Other nodes may have committed the remaining buckets of some of them.
            *self = Self::default();
        }
        self.waiting_events += waiting.capacity;
        self.waiting.insert(id, waiting);
    }
}

fn report_loss(resources: &ShardResources, block: BlockId, error: &dyn Display) -> FlushError {
    resources.metrics.journal_blocks_lost.inc();
    tracing::error!(%block, %error, "cannot archive a block of the journal");
    FlushError::Failed
}
