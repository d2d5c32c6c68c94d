//! Index of the live blocks by shard and bucket.
//!
//! Invariants:
//! * A block is live while it is in the list of at least one of its buckets. Its slot counts those lists.
//! * A list is in append order. File numbers and the offsets in a file only grow, so that is the order of (file, offset) too.

mod slots;

use crate::disk::FileNumber;
use slots::Slots;
use std::collections::BTreeMap;
use tidemark_model::data::blocks::block::{BlockId, ProducerId};
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::time::BucketStart;

/// Live block of a journal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Identity of the block.
    pub id: BlockId,
    pub(crate) at: RecordLocation,
}

impl Entry {
    /// Returns the file number and offset of the record. Records that were written later have greater ones.
    pub fn place(&self) -> (u32, u64) {
        (self.at.file, self.at.offset)
    }

    /// Returns the size of the record without compression, which is a little more than the size of the block.
    pub fn record_bytes(&self) -> u32 {
        self.at.plain_bytes
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct RecordLocation {
    pub(crate) file: FileNumber,
    pub(crate) bytes: u32,
    /// Size without compression.
    pub(crate) plain_bytes: u32,
    pub(crate) offset: u64,
}

#[derive(Clone, Copy, Debug, Default)]
struct FileUsage {
    bytes: u64,
    live: usize,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct IndexTotals {
    pub(crate) disk_bytes: u64,
    pub(crate) live_bytes: u64,
    pub(crate) blocks: usize,
    pub(crate) files: usize,
}

/// Files that have no live blocks after a trim.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Trimmed {
    /// Files to delete. The index no longer has them.
    pub(crate) files: Vec<FileNumber>,
    /// The active file has no live blocks.
    pub(crate) active_is_dead: bool,
}

/// Index of the live blocks.
#[derive(Default)]
pub(crate) struct Index {
    slots: Slots,
    /// By shard: the identities of its live blocks, as ranges.
    live: Vec<Coverage>,
    lists: BTreeMap<(ShardId, BucketStart), Vec<u32>>,
    files: BTreeMap<FileNumber, FileUsage>,
    /// File that is being written. It is not deleted.
    active: Option<FileNumber>,
    totals: IndexTotals,
    /// Greatest place of a block that has left a list.
    pub(crate) last_trimmed_place: Option<(FileNumber, u64)>,
}

impl Index {
    /// Sets the size of a file, and adds the file if it is new.
    pub(crate) fn set_file_bytes(&mut self, file: FileNumber, bytes: u64) {
        let files_before = self.files.len();
        let entry = self.files.entry(file).or_default();
        self.totals.disk_bytes = self.totals.disk_bytes - entry.bytes + bytes;
        entry.bytes = bytes;
        self.totals.files += self.files.len() - files_before;
    }

    /// Adds a block. Returns `false` without a change if the block is live already or has no buckets.
    pub(crate) fn insert(&mut self, id: BlockId, at: RecordLocation, buckets: &[BucketStart]) -> bool {
        if self.live.len() <= id.shard.index() {
            self.live.resize_with(id.shard.index() + 1, Coverage::default);
        }
        if buckets.is_empty() || !self.live[id.shard.index()].insert(id.producer, id.seq) {
            return false;
        }
        let number = self.slots.insert(Entry { id, at }, buckets.len());
        for &bucket in buckets {
            self.lists.entry((id.shard, bucket)).or_default().push(number);
        }
        self.files.entry(at.file).or_default().live += 1;
        self.totals.live_bytes += u64::from(at.bytes);
        self.totals.blocks += 1;
        true
    }

    /// Returns `true` if the block is live.
    pub(crate) fn contains(&self, id: &BlockId) -> bool {
        self.live.get(id.shard.index()).is_some_and(|live| live.contains(id.producer, id.seq))
    }

    pub(crate) fn has_producer(&self, shard: ShardId, is_wanted: fn(ProducerId) -> bool) -> bool {
        self.live.get(shard.index()).is_some_and(|live| live.producers().any(is_wanted))
    }

    pub(crate) fn coverage(&self, shard: ShardId) -> Coverage {
        self.live.get(shard.index()).cloned().unwrap_or_default()
    }

    /// Returns `true` if a file has live blocks or is open for writing.
    pub(crate) fn has_file(&self, file: FileNumber) -> bool {
        self.files.contains_key(&file)
    }

    /// Returns the live blocks of a bucket, in append order.
    pub(crate) fn blocks_of(&self, shard: ShardId, bucket: BucketStart) -> Vec<Entry> {
        let list = self.lists.get(&(shard, bucket)).map(Vec::as_slice).unwrap_or_default();
        list.iter().map(|&slot| self.slots.entry(shard, slot)).collect()
    }

    /// Returns the live blocks of a bucket in the first file that has some in these shards, from the file `first` on.
    pub(crate) fn blocks_in_next_file(
        &self,
        shards: &[ShardId],
        bucket: BucketStart,
        first: FileNumber,
    ) -> Vec<Entry> {
        let from_first = |&shard: &ShardId| {
            let list = self.lists.get(&(shard, bucket)).map(Vec::as_slice).unwrap_or_default();
            let start = list.partition_point(|&slot| self.slots.entry(shard, slot).at.file < first);
            list[start..].iter().map(move |&slot| self.slots.entry(shard, slot))
        };
        let lists = shards.iter().map(from_first);
        let file = lists.clone().filter_map(|mut list| list.next()).map(|entry| entry.at.file).min();
        lists.flat_map(|list| list.take_while(move |entry| Some(entry.at.file) == file)).collect()
    }

    /// Returns each live block of a shard once, in append order.
    pub(crate) fn blocks(&self, shard: ShardId) -> Vec<Entry> {
        let lists = self.lists_of(shard).flat_map(|(_, list)| list);
        let mut entries: Vec<Entry> = lists.map(|&slot| self.slots.entry(shard, slot)).collect();
        entries.sort_unstable_by_key(|entry| (entry.at.file, entry.at.offset));
        entries.dedup();
        entries
    }

    /// Returns the place of the live block that was appended last.
    pub(crate) fn last_place(&self) -> Option<(FileNumber, u64)> {
        self.lists
            .iter()
            .filter_map(|(&(shard, _), list)| Some(self.slots.entry(shard, *list.last()?).place()))
            .max()
    }

    /// Returns the live blocks of a shard that were appended after a place, in append order.
    pub(crate) fn blocks_after(&self, shard: ShardId, place: (FileNumber, u64)) -> Vec<Entry> {
        let new = |list: &Vec<u32>| {
            let entries = list.iter().rev().map(|&slot| self.slots.entry(shard, slot));
            entries.take_while(|entry| entry.place() > place).collect::<Vec<Entry>>()
        };
        let mut entries: Vec<Entry> = self.lists_of(shard).flat_map(|(_, list)| new(list)).collect();
        entries.sort_unstable_by_key(Entry::place);
        entries.dedup();
        entries
    }

    /// Returns the buckets in which a block is uncovered.
    pub(crate) fn buckets_of(&self, id: &BlockId) -> Vec<BucketStart> {
        let has_it = |list: &[u32]| list.iter().any(|&slot| self.slots.entry(id.shard, slot).id == *id);
        self.lists_of(id.shard).filter(|(_, list)| has_it(list)).map(|((_, bucket), _)| *bucket).collect()
    }

    fn lists_of(&self, shard: ShardId) -> impl Iterator<Item = (&(ShardId, BucketStart), &Vec<u32>)> {
        let first = BucketStart::containing(tidemark_model::data::time::EventTime::EPOCH);
        self.lists.range((shard, first)..).take_while(move |((list_shard, _), _)| *list_shard == shard)
    }

    /// Returns the buckets with live blocks and the number of those blocks, by time.
    pub(crate) fn buckets(&self) -> Vec<(BucketStart, ShardId, usize)> {
        let mut buckets: Vec<_> =
            self.lists.iter().map(|(&(shard, bucket), list)| (bucket, shard, list.len())).collect();
        buckets.sort_unstable();
        buckets
    }

    /// Returns the buckets with live blocks, in the order of the oldest block of each.
    pub(crate) fn buckets_by_age(&self) -> Vec<BucketStart> {
        let mut oldest: BTreeMap<BucketStart, (FileNumber, u64)> = BTreeMap::new();
        for (&(shard, bucket), list) in &self.lists {
            let Some(&first) = list.first() else { continue };
            let place = self.slots.entry(shard, first).place();
            let earliest = oldest.entry(bucket).or_insert(place);
            *earliest = place.min(*earliest);
        }
        let mut buckets: Vec<BucketStart> = oldest.keys().copied().collect();
        buckets.sort_by_key(|bucket| oldest[bucket]);
        buckets
    }

    /// Removes the covered blocks from the list of a bucket. A block that was in no other list is no longer live.
    pub(crate) fn trim(&mut self, shard: ShardId, bucket: BucketStart, covered: &Coverage) -> Trimmed {
        let mut trimmed = Trimmed::default();
        let Some(list) = self.lists.get_mut(&(shard, bucket)) else { return trimmed };
        let mut emptied = Vec::new();
        // Each commit of a large bucket covers the oldest of its blocks, and the others need no look.
        let mut unseen = covered.intersection(&self.live[shard.index()]).len();
        list.retain(|&number| {
            if unseen == 0 {
                return true;
            }
            let entry = self.slots.entry(shard, number);
            let keep = !covered.contains(entry.id.producer, entry.id.seq);
            if !keep {
                unseen -= 1;
                self.last_trimmed_place = self.last_trimmed_place.max(Some(entry.place()));
            }
            if !keep && self.slots.cover(number) {
                emptied.push(entry);
            }
            keep
        });
        if list.is_empty() {
            self.lists.remove(&(shard, bucket));
        }
        let mut ids: Vec<BlockId> = emptied.iter().map(|entry| entry.id).collect();
        // Event ids are hashes. In any other order, collecting them would take quadratic time.
        ids.sort_unstable_by_key(|id| id.seq);
        self.live[shard.index()].subtract(&ids.into_iter().collect());
        for entry in emptied {
            trimmed.files.extend(self.remove(entry.at));
        }
        trimmed.active_is_dead = self.active_is_dead();
        trimmed
    }

    /// Removes a block that is in no list. Returns its file if that has no other live block.
    fn remove(&mut self, at: RecordLocation) -> Option<FileNumber> {
        self.totals.live_bytes -= u64::from(at.bytes);
        self.totals.blocks -= 1;
        self.files.get_mut(&at.file)?.live -= 1;
        self.remove_if_dead(at.file)
    }

    fn remove_if_dead(&mut self, file: FileNumber) -> Option<FileNumber> {
        if self.active == Some(file) || self.files.get(&file)?.live > 0 {
            return None;
        }
        let removed = self.files.remove(&file)?;
        self.totals.disk_bytes -= removed.bytes;
        self.totals.files -= 1;
        Some(file)
    }

    /// Sets the active file. Returns the previous one if it has no live blocks.
    pub(crate) fn set_active(&mut self, file: Option<FileNumber>) -> Option<FileNumber> {
        let former = std::mem::replace(&mut self.active, file);
        former.and_then(|former| self.remove_if_dead(former))
    }

    pub(crate) fn active_is_dead(&self) -> bool {
        self.active.is_some_and(|active| self.files.get(&active).is_some_and(|file| file.live == 0))
    }

    /// Removes the files without live blocks, except the active one.
    pub(crate) fn remove_dead_files(&mut self) -> Vec<FileNumber> {
        let numbers: Vec<FileNumber> = self.files.keys().copied().collect();
        numbers.into_iter().filter_map(|file| self.remove_if_dead(file)).collect()
    }

    pub(crate) fn totals(&self) -> IndexTotals {
        self.totals
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{bucket, covering, id, shard};

    fn at(file: FileNumber, offset: u64) -> RecordLocation {
        RecordLocation { file, bytes: 10, plain_bytes: 10, offset }
    }

    fn seqs(entries: &[Entry]) -> Vec<u64> {
        entries.iter().map(|entry| entry.id.seq).collect()
    }

    #[test]
    fn a_block_of_two_buckets_is_removed_once_both_are_covered() {
        let mut index = Index::default();
        index.set_file_bytes(1, 100);
        assert!(index.insert(id(1, 2, 1), at(1, 32), &[bucket(1), bucket(2)]));
        assert_eq!(index.trim(shard(2), bucket(1), &covering(&[(1, 1)])), Trimmed::default());
        assert!(index.blocks_of(shard(2), bucket(1)).is_empty());
        assert_eq!(seqs(&index.blocks_of(shard(2), bucket(2))), [1]);
        // Trimming is idempotent.
        assert_eq!(index.trim(shard(2), bucket(1), &covering(&[(1, 1)])), Trimmed::default());
        assert_eq!(index.trim(shard(2), bucket(2), &covering(&[(1, 1)])).files, [1]);
        assert_eq!(index.totals(), IndexTotals::default());
        assert!(!index.contains(&id(1, 2, 1)));
    }

    #[test]
    fn buckets_come_in_the_order_of_their_oldest_blocks() {
        let mut index = Index::default();
        for (seq, shard, buckets) in
            [(1, 2, vec![3]), (2, 3, vec![1, 2]), (3, 2, vec![1]), (4, 1, vec![0, 3])]
        {
            let buckets: Vec<_> = buckets.into_iter().map(bucket).collect();
            index.insert(id(1, shard, seq), at(1, seq * 10), &buckets);
        }
        assert_eq!(index.buckets_by_age(), [3, 1, 2, 0].map(bucket));
    }

    #[test]
    fn the_blocks_of_a_shard_come_once_and_in_append_order() {
        let mut index = Index::default();
        let blocks = [(7, vec![bucket(2)]), (5, vec![bucket(1), bucket(2)]), (6, vec![bucket(1)])];
        for (place, (seq, buckets)) in blocks.iter().enumerate() {
            assert!(index.insert(id(1, 2, *seq), at(1 + place as u32 / 2, 90 - place as u64), buckets));
        }
        assert!(index.insert(id(1, 3, 1), at(1, 32), &[bucket(1)]));
        // File 1 has two blocks, of which the second has the smaller offset. File 2 has one.
        assert_eq!(seqs(&index.blocks(shard(2))), [5, 7, 6]);
        assert_eq!(seqs(&index.blocks(shard(3))), [1]);
        assert_eq!(
            index.buckets(),
            [(bucket(1), shard(2), 2), (bucket(1), shard(3), 1), (bucket(2), shard(2), 2)]
        );
    }

    #[test]
    fn blocks_after_a_place_are_those_that_were_appended_later() {
        let mut index = Index::default();
        assert_eq!(index.last_place(), None);
        let places = [(1, 32), (1, 64), (2, 32)];
        for (seq, (file, offset)) in (1..).zip(places) {
            assert!(index.insert(id(1, 2, seq), at(file, offset), &[bucket(1), bucket(seq as u32)]));
        }
        assert_eq!(index.last_place(), Some((2, 32)));
        assert_eq!(seqs(&index.blocks_after(shard(2), (0, 0))), [1, 2, 3]);
        assert_eq!(seqs(&index.blocks_after(shard(2), (1, 32))), [2, 3]);
        assert!(index.blocks_after(shard(2), (2, 32)).is_empty());
        assert!(index.blocks_after(shard(3), (0, 0)).is_empty());
    }

    #[test]
    fn the_blocks_of_some_shards_come_file_by_file() {
        let mut index = Index::default();
        for (seq, shard, file) in [(1, 4, 1), (2, 3, 2), (3, 2, 2), (4, 2, 2), (5, 3, 5), (6, 2, 6)] {
            assert!(index.insert(id(1, shard, seq), at(file, seq * 10), &[bucket(1)]));
        }
        let from = |file| seqs(&index.blocks_in_next_file(&[shard(1), shard(2), shard(3)], bucket(1), file));
        assert_eq!([0, 3, 6, 7].map(from), [vec![3_u64, 4, 2], vec![5], vec![6], vec![]]);
    }

    #[test]
    fn the_first_of_two_copies_is_used() {
        let mut index = Index::default();
        assert!(index.insert(id(1, 2, 1), at(1, 32), &[bucket(1)]));
        assert!(!index.insert(id(1, 2, 1), at(1, 64), &[bucket(9)]));
        assert_eq!(index.blocks(shard(2))[0].at, at(1, 32));
        assert_eq!(index.buckets().len(), 1);
    }

    #[test]
    fn the_active_file_is_removed_only_after_it_was_replaced() {
        let mut index = Index::default();
        index.set_active(Some(1));
        index.set_file_bytes(1, 100);
        index.insert(id(1, 2, 1), at(1, 32), &[bucket(1)]);
        let trimmed = index.trim(shard(2), bucket(1), &covering(&[(1, 1)]));
        assert_eq!(trimmed, Trimmed { files: vec![], active_is_dead: true });
        assert_eq!(index.set_active(Some(2)), Some(1));
    }
}
