//! Counts a group of small blocks in one pass over each column.
//!
//! Invariant: the numbers are the same as if each block had come from a replica by itself.

use super::Shard;
use crate::data::block::{BlockGroup, BlockId};
use crate::data::frame::Timeliness;
use crate::data::time::BucketStart;
use smallvec::SmallVec;
use std::collections::BTreeMap;

impl Shard {
    /// Empties a group and counts its blocks, except for those that were counted before. Returns all of them, by the buckets of their events.
    pub fn apply_group(&mut self, group: &mut BlockGroup) -> BTreeMap<BucketStart, Vec<BlockId>> {
        let (block, members) = group.finish();
        let mut blocks: BTreeMap<BucketStart, Vec<BlockId>> = BTreeMap::new();
        // Nearly all groups have a single entry.
        let mut new_events: BTreeMap<(BucketStart, Timeliness), Vec<u32>> = BTreeMap::new();
        for member in members {
            let id = member.id;
            assert_eq!(id.shard, self.id, "a group has blocks of one shard");
            let is_unknown = self.known.insert(id);
            // Buckets of the block, and whether it is new there.
            let mut buckets: SmallVec<[(BucketStart, bool); 2]> = SmallVec::new();
            for event in member.events.clone() {
                let start = block.bucket_of(event as usize);
                if !buckets.iter().any(|&(seen, _)| seen == start) {
                    let is_new = is_unknown && self.bucket_mut(start).coverage.insert(id.producer, id.seq);
                    buckets.push((start, is_new));
                    blocks.entry(start).or_default().push(id);
                }
                if buckets.contains(&(start, true)) {
                    let time_ms = block.time_ms[event as usize];
                    let timeliness = Timeliness::new(start, member.sealed_at_ms).for_event(time_ms);
                    new_events.entry((start, timeliness)).or_default().push(event);
                }
            }
        }
        let missed_columns = block.missed_columns(&self.rules.schema);
        let limit = self.rules.dimension_values;
        let mut scratch = self.scratch_pool.take();
        for ((start, timeliness), events) in new_events {
            let bucket = self.bucket_mut(start);
            bucket.count(block, &events, timeliness, limit, &mut scratch.apply.count);
            for missed in &missed_columns {
                super::miss_name(bucket, block, missed, |event| events.binary_search(&event).is_ok());
            }
        }
        self.scratch_pool.give_back(scratch);
        group.clear();
        blocks
    }
}
