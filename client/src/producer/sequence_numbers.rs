//! Sequence numbers of blocks.
//!
//! Invariants:
//! * A shard's number is used once.
//! * The blocks of a shard have consecutive numbers, independently of other shards. Their coverage is a single range, and stays
//!   small.

use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_proto::v1;

/// Next number of each shard.
#[derive(Debug)]
pub(crate) struct SequenceNumbers {
    next: Vec<u64>,
}

impl SequenceNumbers {
    /// Starts all shards with `first`.
    pub(crate) fn from(first: u64, shards: ShardCount) -> Self {
        Self { next: vec![first; shards.get() as usize] }
    }

    /// Assigns the next numbers to the blocks of a batch, which ascend by shard. The numbers stay unused.
    pub(crate) fn assign(&self, blocks: &mut [v1::Block]) {
        for of_shard in blocks.chunk_by_mut(|a, b| a.shard == b.shard) {
            let next = self.next.get(of_shard[0].shard as usize).copied().unwrap_or_default();
            for (block, seq) in of_shard.iter_mut().zip(next..) {
                block.seq = seq;
            }
        }
    }

    /// Marks the numbers of the blocks of a batch as used.
    pub(crate) fn mark_used(&mut self, blocks: &[v1::Block]) {
        for block in blocks {
            if let Some(next) = self.next.get_mut(block.shard as usize) {
                debug_assert_eq!(block.seq, *next, "the numbers of a shard are consecutive, and used once");
                *next = block.seq + 1;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(shards: &[u32]) -> Vec<v1::Block> {
        shards.iter().map(|&shard| v1::Block { shard, ..v1::Block::default() }).collect()
    }

    #[test]
    fn each_shard_counts_separately_and_unused_numbers_are_assigned_again() {
        let mut numbers = SequenceNumbers::from(100, ShardCount::new(4).unwrap());
        let mut given = Vec::new();
        for (shards, is_taken) in [(&[0, 1][..], true), (&[1], false), (&[1, 3], true), (&[1, 1], true)] {
            let mut blocks = batch(shards);
            numbers.assign(&mut blocks);
            given.push(blocks.iter().map(|block| (block.shard, block.seq)).collect::<Vec<_>>());
            if is_taken {
                numbers.mark_used(&blocks);
            }
        }
        let first = vec![(0, 100), (1, 100)];
        assert_eq!(given, [first, vec![(1, 101)], vec![(1, 101), (3, 100)], vec![(1, 102), (1, 103)]]);
    }
}
