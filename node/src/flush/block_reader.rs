//! Reads blocks of the journal for flushes.
//!
//! Owns: the decoded blocks that further buckets need.
//! Does not own: choosing the blocks (`uncommitted`).
//!
//! A block of an import has events of many buckets. It is read and decoded once for all of them.

use super::FlushError;
use crate::shard::ShardResources;
use std::collections::HashMap;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use tidemark_journal::Entry;
use tidemark_model::data::block::{BlockId, DecodedBlock};

/// Maximum number of events in memory. An event takes about a hundred bytes.
const MAX_EVENTS: usize = 1 << 19;

/// Decoded block, or the reason why it cannot be read.
type ReadBlock = Result<Arc<DecodedBlock>, String>;

#[derive(Default)]
pub(crate) struct BlockReader {
    waiting: Mutex<WaitingBlocks>,
}

/// Blocks with events of further buckets.
#[derive(Default)]
struct WaitingBlocks {
    blocks: HashMap<BlockId, WaitingBlock>,
    events: usize,
}

#[derive(Default)]
struct WaitingBlock {
    /// Concurrent flushes wait for the first one that reads the block.
    read: Arc<OnceLock<ReadBlock>>,
    /// Number of buckets that have read it.
    reads: usize,
}

impl BlockReader {
    /// Returns a block for one of its buckets.
    pub(super) fn read(
        &self,
        resources: &ShardResources,
        entry: &Entry,
    ) -> Result<Arc<DecodedBlock>, FlushError> {
        let cell = {
            let mut waiting = self.waiting.lock().unwrap_or_else(PoisonError::into_inner);
            Arc::clone(&waiting.blocks.entry(entry.id).or_default().read)
        };
        let loaded = cell.get_or_init(|| {
            let block = resources.journal.read(entry).map_err(|error| error.to_string())?;
            let mut decoded = DecodedBlock::default();
            decoded.read(&block, resources.rules.shards).map_err(|error| error.to_string())?;
            Ok(Arc::new(decoded))
        });
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner).note(entry.id, loaded);
        loaded.clone().map_err(|error| {
            resources.metrics.journal_blocks_lost.inc();
            tracing::error!(block = %entry.id, %error, "cannot archive a block of the journal");
            FlushError::Failed
        })
    }
}

impl WaitingBlocks {
    /// Notes that a bucket has read a block. Forgets the block if no other bucket needs it.
    fn note(&mut self, id: BlockId, loaded: &ReadBlock) {
        let Some(block) = self.blocks.get_mut(&id) else { return };
        block.reads += 1;
        let (events, buckets) = loaded.as_ref().map_or((0, 0), |block| (block.len(), block.bucket_count()));
        if block.reads == 1 {
            self.events += events;
        }
        if block.reads >= buckets {
            self.events -= events;
            self.blocks.remove(&id);
        } else if self.events > MAX_EVENTS {
            // Forgotten blocks are read again. Other nodes may have committed the remaining buckets of some of them.
            *self = Self::default();
        }
    }
}
