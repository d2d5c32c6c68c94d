//! Blocks that answers lack because the journal cannot read them.

use crate::committed::commit_snapshot::CommitSnapshot;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use tidemark_model::data::blocks::block::BlockId;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::time::{BucketStart, EventTime};

type Blocks = BTreeMap<(ShardId, BucketStart), Coverage>;

/// Acknowledged blocks that a shard should have counted and the journal cannot read.
#[derive(Debug, Default)]
pub(crate) struct UnreadableBlocks {
    /// Avoids the lock for each block and answer as long as there are none.
    has_any: AtomicBool,
    blocks: Mutex<Blocks>,
}

impl UnreadableBlocks {
    /// Adds blocks that a shard lacks in these buckets.
    pub(crate) fn note(&self, lacking: impl IntoIterator<Item = (BucketStart, BlockId)>) {
        let mut blocks = self.blocks.lock();
        for (bucket, id) in lacking {
            blocks.entry((id.shard, bucket)).or_default().insert(id.producer, id.seq);
        }
        self.has_any.store(!blocks.is_empty(), Ordering::Release);
    }

    /// Removes the blocks of a shard before it is rebuilt.
    pub(crate) fn forget(&self, shard: ShardId) {
        if self.has_any() {
            self.retain(|entry_shard, _| *entry_shard != shard);
        }
    }

    /// Removes a block that was counted after all: another owner had it.
    pub(crate) fn counted(&self, id: BlockId) {
        if self.has_any() {
            let counted = Coverage::from_iter([id]);
            self.retain(|shard, lacking| {
                if *shard == id.shard {
                    *lacking = lacking.without(&counted);
                }
                !lacking.is_empty()
            });
        }
    }

    fn retain(&self, mut keep: impl FnMut(&ShardId, &mut Coverage) -> bool) {
        let mut blocks = self.blocks.lock();
        blocks.retain(|(shard, _), lacking| keep(shard, lacking));
        self.has_any.store(!blocks.is_empty(), Ordering::Release);
    }

    pub(crate) fn has_any(&self) -> bool {
        self.has_any.load(Ordering::Acquire)
    }

    /// Returns the gap in an answer of these shards for these times, unless commits have the blocks.
    pub(crate) fn gap(
        &self,
        shards: &[ShardId],
        ranges: &[(EventTime, EventTime)],
        committed: &CommitSnapshot,
    ) -> Option<String> {
        if !self.has_any() {
            return None;
        }
        let is_asked =
            |bucket: BucketStart| ranges.iter().any(|&(from, to)| bucket.time() < to && from < bucket.end());
        let is_committed = |bucket, shard, lacking: &Coverage| {
            committed.coverage(bucket, shard).is_ok_and(|covered| covered.includes(lacking))
        };
        let blocks = self.blocks.lock();
        let lacking = blocks.iter().filter(|((shard, bucket), lacking)| {
            shards.contains(shard) && is_asked(*bucket) && !is_committed(*bucket, *shard, lacking)
        });
        let count: u64 = lacking.map(|(_, lacking)| lacking.len()).sum();
        (count > 0)
            .then(|| format!("{count} blocks of the journal cannot be read: check the node's data disk"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_model::data::blocks::block::ProducerId;
    use tidemark_model::data::blocks::sharding::ShardCount;

    #[test]
    fn an_answer_has_a_gap_as_long_as_a_block_in_its_range_is_lacking() {
        let shard = |number| ShardCount::DEFAULT.shard(number).unwrap();
        let bucket = |number: u32| BucketStart::from_unix_seconds(number * 300).unwrap();
        let id = BlockId { producer: ProducerId::from_u128(1), shard: shard(3), seq: 7 };
        let blocks = UnreadableBlocks::default();
        let gap = |shards: &[ShardId], from, to| {
            let range = (bucket(from).time(), bucket(to).time());
            blocks.gap(shards, &[range], &CommitSnapshot::default())
        };
        assert_eq!(gap(&[shard(3)], 0, 9), None);
        blocks.note([(bucket(2), id)]);
        assert!(gap(&[shard(1), shard(3)], 2, 3).unwrap().contains("1 blocks"));
        assert_eq!((gap(&[shard(1)], 0, 9), gap(&[shard(3)], 3, 9)), (None, None));
        blocks.counted(id);
        assert_eq!(gap(&[shard(3)], 0, 9), None);
        blocks.note([(bucket(2), id)]);
        blocks.forget(shard(3));
        assert!(!blocks.has_any());
    }
}
