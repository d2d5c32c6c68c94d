//! Small blocks that wait, so that they are counted in one pass.
//!
//! A group leaves the CPU caches between two blocks, and each buffer that a block is added to would cost a cache miss. So there is only one.

use super::{BlockId, ProducerId};
use crate::data::blocks::sharding::ShardId;
use crate::data::wire::{put_varint, take_bytes, take_varint};
use tidemark_proto::v1;

/// Least size of a decoded event. Equal events take few bytes until then.
const EVENT_BYTES: usize = 32;

/// Encoded blocks of one shard.
#[derive(Debug, Default)]
pub struct BlockGroup {
    /// `None` if there are no blocks.
    shard: Option<ShardId>,
    records: Vec<u8>,
    events: usize,
}

/// Fields of a block beside its columns.
#[derive(Clone, Copy, Debug)]
pub(crate) struct BlockLabel {
    pub(crate) id: BlockId,
    pub(crate) sealed_at_ms: i64,
    pub(crate) event_count: u32,
}

impl BlockGroup {
    /// Adds a block whose outcome was [predicted](super::BlockHead::predict): it is valid, and all of its events count.
    ///
    /// # Panics
    /// If the group has blocks of another shard.
    pub fn add(&mut self, id: BlockId, block: &v1::Block) {
        assert_eq!(*self.shard.get_or_insert(id.shard), id.shard, "a group has blocks of one shard");
        let records = &mut self.records;
        records.extend_from_slice(&id.producer.as_u128().to_le_bytes());
        records.extend_from_slice(&id.seq.to_le_bytes());
        records.extend_from_slice(&block.sealed_at_ms.to_le_bytes());
        put_varint(block.event_count.into(), records);
        put_varint(block.columns.len() as u64, records);
        records.extend_from_slice(&block.columns);
        self.events += block.event_count as usize;
    }

    /// Returns true if the group has no blocks.
    pub fn is_empty(&self) -> bool {
        self.shard.is_none()
    }

    /// Returns the approximate size of the contents in bytes.
    pub fn bytes(&self) -> usize {
        self.records.len().max(self.events * EVENT_BYTES)
    }

    /// Returns the blocks with their encoded columns.
    pub(crate) fn blocks(&self) -> impl Iterator<Item = (BlockLabel, &[u8])> {
        let mut rest = self.records.as_slice();
        std::iter::from_fn(move || {
            let producer = ProducerId::from_u128(u128::from_le_bytes(take_array(&mut rest)?));
            let id =
                BlockId { producer, shard: self.shard?, seq: u64::from_le_bytes(take_array(&mut rest)?) };
            let sealed_at_ms = i64::from_le_bytes(take_array(&mut rest)?);
            let event_count = take_varint(&mut rest)? as u32;
            Some((BlockLabel { id, sealed_at_ms, event_count }, take_bytes(&mut rest)?))
        })
    }

    /// Removes all blocks, and keeps the buffer for the next ones.
    pub(crate) fn clear(&mut self) {
        self.shard = None;
        self.records.clear();
        self.events = 0;
    }
}

fn take_array<const N: usize>(input: &mut &[u8]) -> Option<[u8; N]> {
    input.split_off(..N)?.try_into().ok()
}
