//! Compares the events that a flush reads from the journal with those in memory. A shard's events may take several tables.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_model::data::blocks::checksum::EventsChecksum;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::ShardId;

/// Blocks, and the checksum of their events in one bucket.
pub(super) type SummedBlocks = (Coverage, EventsChecksum);

/// Blocks that one flush has written so far. Clones share them.
#[derive(Clone, Default)]
pub(super) struct FlushChecksums(Arc<Mutex<BTreeMap<ShardId, SummedBlocks>>>);

impl FlushChecksums {
    pub(super) fn add(&self, shard: ShardId, blocks: &Coverage, checksum: EventsChecksum) {
        let mut shards = self.0.lock();
        let written = shards.entry(shard).or_default();
        // Blocks are written again if their table was not committed.
        if !written.0.is_disjoint(blocks) {
            *written = SummedBlocks::default();
        }
        written.0.merge(blocks);
        written.1 += checksum;
    }

    /// Returns true if exactly these blocks were written, but with other events.
    pub(super) fn contradict(&self, shard: ShardId, (blocks, checksum): &SummedBlocks) -> bool {
        self.0.lock().get(&shard).is_some_and(|written| written.0 == *blocks && written.1 != *checksum)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_model::data::blocks::block::{BlockId, ProducerId};
    use tidemark_model::data::blocks::sharding::ShardCount;

    #[test]
    fn a_shard_is_compared_once_its_last_table_is_written() {
        let shard = ShardCount::DEFAULT.shard_of(0);
        let producer = ProducerId::from_u128(7);
        let blocks =
            |seqs: &[u64]| -> Coverage { seqs.iter().map(|&seq| BlockId { producer, shard, seq }).collect() };
        let checksums = FlushChecksums::default();
        let contradict = |sum| checksums.contradict(shard, &(blocks(&[1, 2]), EventsChecksum(sum)));
        for _attempt in 0..2 {
            checksums.add(shard, &blocks(&[1]), EventsChecksum(10));
        }
        assert_eq!([30, 31].map(contradict), [false, false]);
        checksums.add(shard, &blocks(&[2]), EventsChecksum(20));
        assert_eq!([30, 31].map(contradict), [false, true]);
    }
}
