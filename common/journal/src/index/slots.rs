//! Identities and places of the live blocks, in 28 bytes each.
//!
//! With many producers most blocks have a single event, so this is a large part of a node's memory.

use super::{Entry, RecordLocation};
use crate::disk::FileNumber;
use foldhash::fast::RandomState;
use slab::Slab;
use std::collections::HashMap;
use tidemark_model::data::blocks::block::{BlockId, ProducerId};
use tidemark_model::data::blocks::sharding::ShardId;

/// Part that the blocks of a producer share within 4 GiB of a file.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Origin {
    producer: ProducerId,
    file: FileNumber,
    offset_high: u32,
}

#[repr(Rust, packed(4))]
struct LiveBlock {
    seq: u64,
    /// Key in `origins`.
    origin: u32,
    offset_low: u32,
    bytes: u32,
    plain_bytes: u32,
    /// Number of buckets in which no commit covers it.
    uncovered: u32,
}

const _: () = assert!(size_of::<LiveBlock>() == 28);

#[derive(Default)]
pub(super) struct Slots {
    blocks: Vec<LiveBlock>,
    unused: Vec<u32>,
    /// Each with the number of its blocks.
    origins: Slab<(Origin, usize)>,
    origin_keys: HashMap<Origin, u32, RandomState>,
}

impl Slots {
    /// Adds a block, and returns its number.
    pub(super) fn insert(&mut self, Entry { id, at }: Entry, buckets: usize) -> u32 {
        let shared = Origin { producer: id.producer, file: at.file, offset_high: (at.offset >> 32) as u32 };
        let origin =
            *self.origin_keys.entry(shared).or_insert_with(|| self.origins.insert((shared, 0)) as u32);
        self.origins[origin as usize].1 += 1;
        let block = LiveBlock {
            seq: id.seq,
            origin,
            offset_low: at.offset as u32,
            bytes: at.bytes,
            plain_bytes: at.plain_bytes,
            uncovered: buckets as u32,
        };
        if let Some(number) = self.unused.pop() {
            self.blocks[number as usize] = block;
            return number;
        }
        self.blocks.push(block);
        (self.blocks.len() - 1) as u32
    }

    pub(super) fn entry(&self, shard: ShardId, number: u32) -> Entry {
        let LiveBlock { seq, origin, offset_low, bytes, plain_bytes, .. } = self.blocks[number as usize];
        let (Origin { producer, file, offset_high }, _) = self.origins[origin as usize];
        let offset = u64::from(offset_high) << 32 | u64::from(offset_low);
        Entry {
            id: BlockId { producer, shard, seq },
            at: RecordLocation { file, bytes, plain_bytes, offset },
        }
    }

    /// Notes that a commit covers a block in one of its buckets. Returns true if that was the last one, which frees its number.
    pub(super) fn cover(&mut self, number: u32) -> bool {
        let block = &mut self.blocks[number as usize];
        block.uncovered -= 1;
        if block.uncovered > 0 {
            return false;
        }
        self.unused.push(number);
        let (origin, blocks) = &mut self.origins[block.origin as usize];
        *blocks -= 1;
        if *blocks == 0 {
            self.origin_keys.remove(origin);
            self.origins.remove(block.origin as usize);
        }
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_model::data::blocks::sharding::ShardCount;

    #[test]
    fn blocks_keep_offsets_beyond_four_gibibytes_and_leave_nothing_behind() {
        let shard = ShardCount::DEFAULT.shard_of(0);
        let entries = [32, u64::from(u32::MAX), 1 << 32].map(|offset| Entry {
            id: BlockId { producer: ProducerId::from_u128(7), shard, seq: u64::MAX - offset },
            at: RecordLocation { file: 3, bytes: 100, plain_bytes: 200, offset },
        });
        let mut slots = Slots::default();
        let numbers = entries.map(|entry| slots.insert(entry, 2));
        assert_eq!(slots.origins.len(), 2);
        for (number, entry) in numbers.into_iter().zip(entries) {
            assert!(!slots.cover(number));
            assert_eq!(slots.entry(shard, number), entry);
            assert!(slots.cover(number));
        }
        assert!(slots.origins.is_empty() && slots.origin_keys.is_empty());
    }
}
