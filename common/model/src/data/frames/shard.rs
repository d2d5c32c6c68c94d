//! One shard's buckets in memory.
//!
//! Invariants:
//! * The numbers of a shard are a function of the set of applied blocks. Order and repetition do not matter.
//! * No setting decides if an event counts. That was decided before the block was acknowledged.
//! * No event of a malformed block is counted. Each event of a valid block is counted, or rejected with a reason.
//! * A block that is known to be counted, in memory or in commits, is not counted again.

mod group;
mod known;
mod scratch_pool;

pub use known::{KnownBlocks, RecentBlocks};
pub use scratch_pool::ScratchPool;

use crate::data::blocks::block::{BlockError, BlockId, DecodedBlock, MissedColumn, is_too_large};
use crate::data::blocks::coverage::Coverage;
use crate::data::blocks::sharding::{ShardCount, ShardId};
use crate::data::events::event::TimeRules;
use crate::data::frames::frame::{Frame, SiteFacts, Timeliness};
use crate::data::schema::Schema;
use crate::data::time::{BucketStart, EventTime};
use scratch_pool::{ApplyScratch, BlockScratch};
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;
use tidemark_proto::v1;
use tidemark_proto::v1::{IgnoredWhy, Reason};

/// Largest number of buckets with counts of repeated events. The oldest are dropped first.
const MAX_DUPLICATE_BUCKETS: usize = 10_000;

/// Settings that all shards of a cluster share.
#[derive(Clone, Debug)]
pub struct ShardRules {
    /// Dimensions and measures to count.
    pub schema: Arc<Schema>,
    /// Number of shards.
    pub shards: ShardCount,
    /// Times that this node accepts from senders. A shard uses them only for the time for which it remembers blocks.
    pub times: TimeRules,
}

/// Outcome of applying a block.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ApplyOutcome {
    /// True if an earlier copy of the block was counted.
    pub repeated: bool,
    /// Buckets in which events of the block are counted or rejected. For a repeated block, these are the buckets of its first copy if both copies are
    /// equal.
    pub buckets: Vec<BucketStart>,
    /// Number of events counted now.
    pub counted: u32,
    /// Number of events that an earlier copy of the block had counted.
    pub duplicate: u32,
    /// Number of events that never count, by reason.
    pub rejected: BTreeMap<Reason, u32>,
    /// Dimensions and values that the schema lacks, with the number of events that count without them.
    pub ignored: BTreeMap<(IgnoredWhy, String), u32>,
}

impl ApplyOutcome {
    /// Returns the outcome of a block that is certainly new, without counting it; `None` if the block is empty or has rejected events.
    pub fn predict(block: &DecodedBlock, schema: &Schema) -> Option<Self> {
        let all_count = (0..block.len()).all(|event| assign_bucket(block, event).is_ok());
        if block.is_empty() || !all_count || !block.rejected.is_empty() {
            return None;
        }
        let mut outcome = Self { buckets: block.buckets(), counted: block.len() as u32, ..Self::default() };
        for missed in block.missed_columns(schema).into_iter().filter(|missed| !missed.events.is_empty()) {
            if let Some(why) = missed.why {
                outcome.ignored.insert((why, missed.name.to_owned()), missed.events.len() as u32);
            }
        }
        Some(outcome)
    }
}

/// Origin of a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BlockOrigin {
    /// The producer. A repeated block is a duplicate, and receipts list it.
    Producer,
    /// Another member, or a second attempt of the same delivery. A repeated block is expected, and receipts ignore it.
    Replica,
}

/// Frames of one shard.
#[derive(Debug)]
pub struct Shard {
    id: ShardId,
    rules: ShardRules,
    /// Blocks that are known to be counted. Each bucket covers those of its events.
    known: KnownBlocks,
    buckets: BTreeMap<BucketStart, Arc<Frame>>,
    /// Buckets with rows that may not be grouped by site.
    ungrouped: BTreeSet<BucketStart>,
    /// Repeated events by bucket and site.
    duplicates: BTreeMap<BucketStart, BTreeMap<String, u64>>,
    scratch_pool: ScratchPool,
    /// Sites of the last block, end to end, and the end of each name.
    last_sites: (String, Vec<u32>),
}

impl Shard {
    /// Makes a shard without blocks.
    pub fn new(id: ShardId, rules: ShardRules) -> Self {
        Self {
            id,
            rules,
            known: KnownBlocks::default(),
            buckets: BTreeMap::new(),
            ungrouped: BTreeSet::new(),
            duplicates: BTreeMap::new(),
            scratch_pool: ScratchPool::for_threads(1),
            last_sites: Default::default(),
        }
    }

    /// Uses a scratch pool that other shards share.
    #[must_use]
    pub fn with_scratch(mut self, pool: &ScratchPool) -> Self {
        self.scratch_pool = pool.clone();
        self
    }

    /// Returns the shard's id.
    pub fn id(&self) -> ShardId {
        self.id
    }

    /// Returns the buckets, oldest first.
    pub fn buckets(&self) -> impl DoubleEndedIterator<Item = &Arc<Frame>> {
        self.buckets.values()
    }

    /// Returns a bucket, if it is in memory.
    pub fn bucket(&self, start: BucketStart) -> Option<&Arc<Frame>> {
        self.buckets.get(&start)
    }

    /// Returns the starts of the buckets in a range.
    pub fn starts_in(&self, range: RangeInclusive<BucketStart>) -> impl Iterator<Item = BucketStart> {
        self.buckets.range(range).map(|(&start, _)| start)
    }

    /// Removes a bucket from memory. Its blocks stay known, so they are not counted again.
    pub fn forget(&mut self, start: BucketStart) -> Option<Arc<Frame>> {
        self.buckets.remove(&start)
    }

    /// Adds a bucket that was rebuilt from blocks of this shard, in place of the one with the same start.
    pub fn replace_bucket(&mut self, bucket: Arc<Frame>) {
        self.ungrouped.insert(bucket.start());
        self.buckets.insert(bucket.start(), bucket);
    }

    /// Counts the events of a block that belong to some buckets, without checking if the shard knows the block. This rebuilds evicted buckets, or
    /// buckets from the journal or the archive.
    ///
    /// # Errors
    /// If the block is malformed. None of its events are counted then.
    pub fn restore(
        &mut self,
        block: &v1::Block,
        buckets: &dyn Fn(BucketStart) -> bool,
    ) -> Result<ApplyOutcome, BlockError> {
        self.with_decoded(block, |shard, decoded, scratch, id| {
            shard.apply_to_buckets(decoded, scratch, id, BlockOrigin::Replica, Some(buckets), &|_| false)
        })
    }

    /// Returns and resets the repeated events of a bucket, by site.
    pub fn take_duplicates(&mut self, start: BucketStart) -> BTreeMap<String, u64> {
        self.duplicates.remove(&start).unwrap_or_default()
    }

    /// Adds repeated events of a bucket.
    pub fn add_duplicates(&mut self, start: BucketStart, by_site: BTreeMap<String, u64>) {
        for (site, events) in by_site {
            *self.duplicates.entry(start).or_default().entry(site).or_default() += events;
        }
    }

    /// Returns the repeated events by bucket and site, without resetting them.
    pub fn duplicates(
        &self,
        from: BucketStart,
        to: BucketStart,
    ) -> impl Iterator<Item = (BucketStart, &str, u64)> {
        let buckets = self.duplicates.range(from..to);
        buckets.flat_map(|(&start, sites)| {
            sites.iter().map(move |(site, &events)| (start, site.as_str(), events))
        })
    }

    /// Returns the receipts by bucket and site, from memory alone.
    pub fn receipts(&self, from: BucketStart, to: BucketStart) -> Vec<(BucketStart, String, SiteFacts)> {
        let mut receipts: BTreeMap<(BucketStart, String), SiteFacts> = BTreeMap::new();
        for (&start, bucket) in self.buckets.range(from..to) {
            for site in bucket.sites() {
                let facts = bucket.facts(site).cloned().unwrap_or_default();
                receipts.insert((start, site.to_owned()), facts);
            }
        }
        for (&start, sites) in self.duplicates.range(from..to) {
            for (site, events) in sites {
                receipts.entry((start, site.clone())).or_default().duplicate += events;
            }
        }
        receipts.into_iter().map(|((start, site), facts)| (start, site, facts)).collect()
    }

    /// Returns the approximate size on the heap in bytes.
    pub fn heap_bytes(&self) -> usize {
        self.heap_bytes_by_bucket().map(|(_, bytes)| bytes).sum::<usize>() + self.heap_bytes_outside_buckets()
    }

    /// Returns the same for each bucket, including its entry in the shard.
    pub fn heap_bytes_by_bucket(&self) -> impl Iterator<Item = (BucketStart, usize)> {
        self.buckets.iter().map(|(&start, bucket)| (start, bucket.heap_bytes() + size_of::<Frame>()))
    }

    /// Returns the same for all data outside of the buckets.
    pub fn heap_bytes_outside_buckets(&self) -> usize {
        self.known.heap_bytes()
    }

    /// Returns the number of rows in all buckets.
    pub fn row_count(&self) -> usize {
        self.buckets.values().map(|bucket| bucket.row_count()).sum()
    }

    /// Returns the blocks known to be counted.
    pub fn known_blocks(&self) -> &KnownBlocks {
        &self.known
    }

    /// Forgets blocks whose copies are no longer accepted, except for those in `keep`. Must be called periodically.
    ///
    /// A copy can still arrive, from a member that was absent for long. A bucket in memory detects such a copy by its coverage. For other buckets,
    /// the block counts as new, as after a rebuild of the shard.
    pub fn forget_blocks(&mut self, now: EventTime, keep: impl FnOnce() -> Coverage) {
        self.known.rotate(now, self.rules.times.dedup_window(), keep);
    }

    /// Returns the sites of the last block. A site may occur several times.
    pub fn last_sites(&self) -> impl Iterator<Item = &str> {
        let (names, ends) = &self.last_sites;
        let starts = [0].iter().chain(ends);
        starts.zip(ends).map(|(&start, &end)| &names[start as usize..end as usize])
    }

    /// Same as [`apply_uncommitted`](Self::apply_uncommitted), for a block from its producer and a shard without commits.
    ///
    /// # Errors
    /// If the block is malformed.
    pub fn apply(&mut self, block: &v1::Block) -> Result<ApplyOutcome, BlockError> {
        self.apply_uncommitted(block, BlockOrigin::Producer, &|_| false)
    }

    /// Counts a block, unless a block with the same identity was counted. If two copies differ, the first one counts. Events in buckets whose
    /// commits have the block are duplicates.
    ///
    /// # Errors
    /// If the block is malformed. None of its events are counted then.
    pub fn apply_uncommitted(
        &mut self,
        block: &v1::Block,
        origin: BlockOrigin,
        is_committed: &dyn Fn(BucketStart) -> bool,
    ) -> Result<ApplyOutcome, BlockError> {
        self.with_decoded(block, |shard, decoded, scratch, id| {
            let applied = shard.apply_to_buckets(decoded, scratch, id, origin, None, is_committed);
            debug_assert_eq!(
                (applied.counted + applied.duplicate + applied.rejected.values().sum::<u32>()) as usize,
                decoded.len(),
                "each event is counted, a duplicate, or rejected"
            );
            shard.known.insert(id);
            applied
        })
    }

    /// Notes all events of a producer's block as duplicates. The block does not become known: its first copy may still have to be counted here.
    ///
    /// # Errors
    /// If the block is malformed.
    pub fn apply_repetition(&mut self, block: &v1::Block) -> Result<ApplyOutcome, BlockError> {
        self.with_decoded(block, |shard, decoded, scratch, id| {
            shard.apply_to_buckets(decoded, scratch, id, BlockOrigin::Producer, None, &|_| true)
        })
    }

    /// Marks blocks as counted in all their buckets. Later copies are ignored.
    pub fn add_known(&mut self, blocks: &Coverage) {
        self.known.merge(blocks);
    }

    fn with_decoded(
        &mut self,
        block: &v1::Block,
        act: impl FnOnce(&mut Self, &DecodedBlock, &mut ApplyScratch, BlockId) -> ApplyOutcome,
    ) -> Result<ApplyOutcome, BlockError> {
        let id = BlockId::of(block, self.rules.shards)?;
        if id.shard != self.id {
            return Err(BlockError::NoSuchShard(block.shard));
        }
        let mut scratch = self.scratch_pool.take();
        let BlockScratch { decoded, apply, .. } = &mut *scratch;
        let outcome = decoded.read(block, self.rules.shards);
        let applied = outcome.map(|()| {
            self.record_sites(decoded);
            act(self, decoded, apply, id)
        });
        self.scratch_pool.give_back(scratch);
        applied
    }

    fn record_sites(&mut self, block: &DecodedBlock) {
        let (names, ends) = &mut self.last_sites;
        names.clear();
        ends.clear();
        // Pages of one site are mostly adjacent.
        for pages in block.pages.chunk_by(|a, b| a.site == b.site) {
            names.push_str(block.text(pages[0].site));
            ends.push(names.len() as u32);
        }
    }

    /// Counts a block in all buckets, or only in those for which `only` is true.
    fn apply_to_buckets(
        &mut self,
        block: &DecodedBlock,
        scratch: &mut ApplyScratch,
        id: BlockId,
        origin: BlockOrigin,
        only: Option<&dyn Fn(BucketStart) -> bool>,
        is_committed: &dyn Fn(BucketStart) -> bool,
    ) -> ApplyOutcome {
        let ApplyScratch { count, placed, events } = scratch;
        let mut applied = ApplyOutcome::default();
        let mut rejections: Vec<(BucketStart, &str, Reason, u32)> = Vec::new();
        for rejected in &block.rejected {
            rejections.push((rejected.bucket, &rejected.site, rejected.reason, rejected.events));
        }
        placed.clear();
        for event in 0..block.len() {
            match assign_bucket(block, event) {
                Ok(bucket) => placed.push((bucket, event as u32)),
                Err((bucket, reason)) => {
                    *applied.rejected.entry(reason).or_default() += 1;
                    let site = block.pages[block.page[event] as usize].site;
                    rejections.push((bucket, block.text(site), reason, 1));
                }
            }
        }
        let is_known = only.is_none() && self.known.contains(id);
        // Most blocks have one bucket. The sort is stable, so that rows keep the order of their events.
        if !placed.is_sorted_by_key(|&(bucket, _)| bucket) {
            placed.sort_by_key(|&(bucket, _)| bucket);
        }
        let mut starts: SmallVec<BucketStart, 4> = rejections.iter().map(|&(bucket, ..)| bucket).collect();
        starts.extend(placed.chunk_by(|a, b| a.0 == b.0).map(|chunk| chunk[0].0));
        starts.sort_unstable();
        starts.dedup();

        let missed_columns = block.missed_columns(&self.rules.schema);
        for start in starts.into_iter().filter(|&start| only.is_none_or(|only| only(start))) {
            let range = placed.partition_point(|&(bucket, _)| bucket < start)
                ..placed.partition_point(|&(bucket, _)| bucket <= start);
            // The coverage of a bucket remembers the block longer than the shard does.
            let covers = |bucket: &Arc<Frame>| bucket.coverage().contains(id.producer, id.seq);
            if is_known || is_committed(start) || self.buckets.get(&start).is_some_and(covers) {
                if only.is_none() {
                    applied.repeated = true;
                    applied.duplicate += range.len() as u32;
                    applied.buckets.push(start);
                    if origin == BlockOrigin::Producer {
                        self.record_duplicates(start, block, &placed[range]);
                    }
                }
                continue;
            }
            let bucket = self.bucket_mut(start);
            bucket.cover(id.producer, id.seq);
            applied.buckets.push(start);
            applied.counted += range.len() as u32;
            events.clear();
            events.extend(placed[range].iter().map(|&(_, event)| event));
            let timeliness = Timeliness::new(start, block.sealed_at_ms);
            bucket.count(block, events, move |_| timeliness, count);
            for missed in &missed_columns {
                let events =
                    miss_name(bucket, block, missed, |event| block.bucket_of(event as usize) == start);
                if let Some(why) = missed.why.filter(|_| events > 0) {
                    *applied.ignored.entry((why, missed.name.to_owned())).or_default() += events;
                }
            }
            for &(_, site, reason, events) in rejections.iter().filter(|rejection| rejection.0 == start) {
                bucket.reject(site, reason, events);
            }
        }
        applied
    }

    /// Returns a bucket to count in. Adds it if it is missing.
    fn bucket_mut(&mut self, start: BucketStart) -> &mut Frame {
        let Self { buckets, ungrouped, rules, .. } = self;
        if !buckets.contains_key(&start) {
            // The earlier buckets have probably ended.
            ungrouped.retain(|earlier| {
                buckets.get_mut(earlier).is_some_and(|earlier| !Frame::group_rows(earlier))
            });
        }
        ungrouped.insert(start);
        let empty = || Arc::new(Frame::new(start, Arc::clone(&rules.schema)));
        // Copies the bucket only if a query still reads it.
        Arc::make_mut(buckets.entry(start).or_insert_with(empty))
    }

    fn record_duplicates(&mut self, start: BucketStart, block: &DecodedBlock, placed: &[(BucketStart, u32)]) {
        while self.duplicates.len() > MAX_DUPLICATE_BUCKETS {
            self.duplicates.pop_first();
        }
        for &(_, event) in placed {
            let site = block.text(block.pages[block.page[event as usize] as usize].site);
            let of_bucket = self.duplicates.entry(start).or_default();
            match of_bucket.get_mut(site) {
                Some(events) => *events += 1,
                None => _ = of_bucket.insert(site.to_owned(), 1),
            }
        }
    }
}

/// Records a dimension or value that the schema lacks for the sites of the counted events. Returns the number of those that have it.
fn miss_name(
    bucket: &mut Frame,
    block: &DecodedBlock,
    missed: &MissedColumn<'_>,
    is_counted: impl Fn(u32) -> bool,
) -> u32 {
    let events: Vec<u32> = missed.events.iter().copied().filter(|&event| is_counted(event)).collect();
    let site_of = |event: u32| block.pages[block.page[event as usize] as usize].site;
    for of_site in events.chunk_by(|&a, &b| site_of(a) == site_of(b)) {
        bucket.miss_name(block.text(site_of(of_site[0])), missed.name);
    }
    events.len() as u32
}

/// Returns the bucket of an event, or the reason for its rejection and the bucket whose receipt lists it.
pub(crate) fn assign_bucket(
    block: &DecodedBlock,
    event: usize,
) -> Result<BucketStart, (BucketStart, Reason)> {
    let sealed_at = EventTime::from_unix_ms(block.sealed_at_ms);
    let time = EventTime::from_unix_ms(block.time_ms[event]);
    let bucket = block.bucket_of(event);
    TimeRules::ANY_AGE.check(time, sealed_at).map_err(|reason| {
        let holdable = (EventTime::EPOCH..=EventTime::MAX).contains(&time);
        (if holdable { bucket } else { BucketStart::containing(sealed_at) }, reason)
    })?;
    if block.has_too_large_value && block.values.iter().any(|value| is_too_large(value.plus_one[event])) {
        return Err((bucket, Reason::ValueTooLarge));
    }
    Ok(bucket)
}

#[cfg(test)]
mod tests;
