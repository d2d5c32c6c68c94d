//! Filter for rows by shard and bucket.

use crate::format::ShardSet;
use std::collections::BTreeMap;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::time::BucketStart;

/// Rows that history answers for: those of some shards, except for buckets that memory answers for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ShardFilter {
    /// Included shards.
    pub shards: ShardSet,
    /// Excluded shards by bucket.
    pub in_memory: BTreeMap<BucketStart, ShardSet>,
    /// The late and rejected events of a table belong to their own shards, as in memory. Otherwise all facts of a flush belong to its first
    /// shard, as receipts need it.
    pub divides_flushes: bool,
}

/// Predicate for single rows, for a segment with included and excluded rows. A part of the cache key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct RowShardFilter {
    /// Included shards of the segment.
    shards: ShardSet,
    /// Excluded shards of buckets that are partly excluded, ascending.
    in_memory: Vec<(BucketStart, ShardSet)>,
    pub(super) divides_flushes: bool,
}

impl RowShardFilter {
    pub(super) fn includes(&self, bucket: BucketStart, shard: ShardId) -> bool {
        let in_memory = self.in_memory.binary_search_by_key(&bucket, |(start, _)| *start).ok();
        self.shards.contains(shard) && !in_memory.is_some_and(|at| self.in_memory[at].1.contains(shard))
    }

    /// Returns the shards that are included in at least some buckets.
    pub(super) fn shards(&self) -> &ShardSet {
        &self.shards
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let in_memory = self
            .in_memory
            .iter()
            .map(|(_, shards)| shards.heap_bytes() + size_of::<(BucketStart, ShardSet)>());
        self.shards.heap_bytes() + in_memory.sum::<usize>()
    }
}

#[derive(Debug)]
pub(super) struct SegmentFilter<'a> {
    /// Predicate for single rows. `None` if only whole buckets are excluded.
    pub(super) filter: Option<RowShardFilter>,
    /// Included shards of the segment.
    shards: ShardSet,
    in_memory: Option<&'a BTreeMap<BucketStart, ShardSet>>,
}

impl<'a> SegmentFilter<'a> {
    /// Applies a filter to a segment of `shards` between `from` and `to`. Returns `None` if it excludes all rows.
    ///
    /// If memory answers for all included shards of a bucket, the reader loads the bucket with the others and drops it
    /// afterwards. So cached data stays the same while buckets enter and leave memory.
    pub(super) fn of(
        shards: &ShardSet,
        shard_filter: &'a ShardFilter,
        (from, to): (BucketStart, BucketStart),
    ) -> Option<Self> {
        let mine = shard_filter.shards.intersection(shards);
        if mine.is_empty() || from >= to {
            return None;
        }
        let partly = |in_memory: &ShardSet| !in_memory.is_disjoint(&mine) && !in_memory.is_superset(&mine);
        let in_memory: Vec<(BucketStart, ShardSet)> = shard_filter
            .in_memory
            .range(from..to)
            .filter(|(_, in_memory)| partly(in_memory))
            .map(|(&start, in_memory)| (start, in_memory.intersection(&mine)))
            .collect();
        let filter = (mine != *shards || !in_memory.is_empty()).then(|| RowShardFilter {
            shards: mine.clone(),
            in_memory,
            divides_flushes: shard_filter.divides_flushes,
        });
        Some(Self { filter, shards: mine, in_memory: Some(&shard_filter.in_memory) })
    }

    /// Applies a filter to a segment of days. Memory must not answer for any of its buckets.
    pub(super) fn of_days(
        shards: &ShardSet,
        shard_filter: &'a ShardFilter,
        days: (BucketStart, BucketStart),
    ) -> Option<Self> {
        let segment_filter = Self::of(shards, shard_filter, days)?;
        debug_assert!(
            shard_filter
                .in_memory
                .range(days.0..days.1)
                .all(|(_, in_memory)| in_memory.is_disjoint(&segment_filter.shards)),
            "rows of a day cannot be told apart by bucket, so none of them may be in memory"
        );
        let filter = segment_filter.filter.map(|filter| RowShardFilter { in_memory: Vec::new(), ..filter });
        let filter = filter.filter(|filter| filter.shards != *shards);
        Some(Self { filter, shards: segment_filter.shards, in_memory: None })
    }

    /// Returns whether memory answers for all included shards of a bucket.
    pub(super) fn excludes(&self, bucket: BucketStart) -> bool {
        let in_memory = self.in_memory.and_then(|in_memory| in_memory.get(&bucket));
        in_memory.is_some_and(|in_memory| in_memory.is_superset(&self.shards))
    }
}
