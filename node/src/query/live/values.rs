//! Upper bounds on the distinct values that a live query has read, for each dimension and bucket.
//!
//! Owns: keeping the bounds low enough to spare coordinators a needless census.
//! Does not own: the limit on values (`tidemark_model::data::cardinality`), reading a bucket (`moment`).
//!
//! At first each update adds the number of its values, even of those that are not new. Once a bound is large, the bucket is read, and its values are
//! kept until it is committed.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use tidemark_model::data::frame::Frame;
use tidemark_model::data::time::BucketStart;
use tidemark_model::query::scan::{DimensionOfBucket, DistinctCounts};

#[derive(Clone)]
pub(super) struct ValueBounds {
    shards: u32,
    share: u32,
    /// A dimension without an entry has at most a share for each shard, and one for history.
    bounds: BTreeMap<DimensionOfBucket, u64>,
    hashes: BTreeMap<DimensionOfBucket, HashSet<u64>>,
}

impl ValueBounds {
    pub(super) fn new(shards: u32, share: u32) -> Self {
        Self { shards, share, bounds: BTreeMap::new(), hashes: BTreeMap::new() }
    }

    pub(super) fn bytes(&self) -> usize {
        let hashes: usize = self.hashes.values().map(HashSet::capacity).sum();
        self.bounds.len() * 3 * size_of::<DimensionOfBucket>() + hashes * size_of::<u64>() * 4 / 3
    }

    /// Adds the counts of a read of whole buckets.
    pub(super) fn add_read(&mut self, counts: &DistinctCounts) {
        self.hashes.clear();
        self.bounds.extend(counts.bounds(self.shards, self.share).map(|(of, at_most)| (of.clone(), at_most)));
    }

    /// Adds new events, with the counts of their scan.
    pub(super) fn add_events(&mut self, frames: &[&Frame], counts: &DistinctCounts) {
        let uncounted = u64::from(self.shards + 1) * u64::from(self.share);
        for (of, values) in counts.bounds(0, 0) {
            let bound = self.bounds.entry(of.clone()).or_insert(uncounted);
            if let Some(known) = self.hashes.get_mut(of)
                && let Some(frame) = frames.iter().find(|frame| frame.start() == of.bucket)
                && let Some(new) = frame.value_hashes(&of.site, &of.dimension)
            {
                known.extend(new);
                *bound = known.len() as u64;
            } else {
                self.hashes.remove(of);
                *bound += values;
            }
        }
    }

    /// Returns the bounds above the one that a coordinator assumes without a report.
    pub(super) fn large(&self) -> impl Iterator<Item = (&DimensionOfBucket, u64)> {
        let assumed = 2 * u64::from(self.share) * u64::from(self.shards);
        self.bounds.iter().map(|(of, &at_most)| (of, at_most)).filter(move |&(_, at_most)| at_most > assumed)
    }

    /// Returns the large bounds that a read could lower.
    pub(super) fn doubtful(&self, uncommitted: &BTreeSet<BucketStart>) -> Vec<DimensionOfBucket> {
        let large = self.large().map(|(of, _)| of);
        large
            .filter(|&of| uncommitted.contains(&of.bucket) && !self.hashes.contains_key(of))
            .cloned()
            .collect()
    }

    /// Replaces these by exact numbers, if `read` finds the hashes of all values.
    pub(super) fn tighten(
        &mut self,
        uncommitted: &BTreeSet<BucketStart>,
        read: impl Fn(&DimensionOfBucket) -> Option<HashSet<u64>>,
    ) {
        self.hashes.retain(|of, _| uncommitted.contains(&of.bucket));
        for of in self.doubtful(uncommitted) {
            if let Some(hashes) = read(&of) {
                self.bounds.insert(of.clone(), hashes.len() as u64);
                self.hashes.insert(of, hashes);
            }
        }
    }
}
