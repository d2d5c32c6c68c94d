//! Counts a group of small blocks in one pass over each column.
//!
//! Invariant: the numbers are the same as if each block had come from a replica by itself.

use super::Shard;
use super::scratch_pool::BlockScratch;
use crate::data::blocks::block::{BlockGroup, BlockId, DecodedBlock, JoinedMember};
use crate::data::frames::frame::{CountScratch, Timeliness};
use crate::data::time::BucketStart;
use std::collections::BTreeMap;

impl Shard {
    /// Empties a group and counts its blocks, except for those that were counted before. Returns all of them, by the buckets of their events.
    pub fn apply_group(&mut self, group: &mut BlockGroup) -> BTreeMap<BucketStart, Vec<BlockId>> {
        let mut scratch = self.scratch_pool.take();
        let BlockScratch { joined, apply, .. } = &mut *scratch;
        let mut blocks = BTreeMap::new();
        let mut count = |block: &DecodedBlock, members: &[JoinedMember]| {
            self.count_joined(block, members, &mut apply.count, &mut blocks);
        };
        for (label, columns) in group.blocks() {
            if joined.is_full() {
                joined.drain(&mut count);
            }
            joined.add_checked(label, columns);
        }
        joined.drain(count);
        self.scratch_pool.give_back(scratch);
        group.clear();
        blocks
    }

    fn count_joined(
        &mut self,
        block: &DecodedBlock,
        members: &[JoinedMember],
        scratch: &mut CountScratch,
        blocks: &mut BTreeMap<BucketStart, Vec<BlockId>>,
    ) {
        // Nearly all groups have a single bucket.
        let mut by_bucket: BTreeMap<BucketStart, Vec<(&JoinedMember, bool)>> = BTreeMap::new();
        for member in members {
            assert_eq!(member.id.shard, self.id, "a group has blocks of one shard");
            let is_unknown = self.known.insert(member.id);
            for event in member.events.clone() {
                let of_bucket = by_bucket.entry(block.bucket_of(event as usize)).or_default();
                if of_bucket.last().is_none_or(|(last, _)| last.events != member.events) {
                    of_bucket.push((member, is_unknown));
                }
            }
        }
        let missed_columns = block.missed_columns(&self.rules.schema);
        for (start, mut members) in by_bucket {
            blocks.entry(start).or_default().extend(members.iter().map(|(member, _)| member.id));
            members.retain(|&(_, is_unknown)| is_unknown);
            if members.is_empty() {
                continue;
            }
            let bucket = self.bucket_mut(start);
            members.retain(|(member, _)| bucket.coverage.insert(member.id.producer, member.id.seq));
            let mut events: Vec<u32> = Vec::with_capacity(block.len());
            let mut timeliness = vec![Timeliness::new(start, 0); block.len()];
            for (member, _) in members {
                let of_member = Timeliness::new(start, member.sealed_at_ms);
                for event in member.events.clone().filter(|&event| block.bucket_of(event as usize) == start) {
                    events.push(event);
                    timeliness[event as usize] = of_member;
                }
            }
            bucket.count(block, &events, |event| timeliness[event as usize], scratch);
            for missed in &missed_columns {
                super::miss_name(bucket, block, missed, |event| events.binary_search(&event).is_ok());
            }
        }
    }
}
