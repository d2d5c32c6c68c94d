//! Cluster-wide cutoffs for dimensions with more values than the limit.
//!
//! Owns: upper bounds on the number of distinct values per shard, and the cutoffs that all shards agreed on.
//! Does not own: the limit and the sketches of a single shard (`cardinality`).
//!
//! No shard sees all values of a dimension, so the shards agree in up to three rounds. First, each partial result comes with upper bounds
//! ([`DistinctCounts`]). If their sum exceeds the limit, the coordinator merges the sketches of all shards to count the union. If the union exceeds
//! the limit too, the query is repeated with the cutoff ([`CardinalityCutoffs`]).

use crate::data::frames::cardinality::KeptValues;
use crate::data::time::BucketStart;
use std::collections::{BTreeMap, HashMap};

/// Dimension of one site and bucket.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DimensionOfBucket {
    /// The site.
    pub site: String,
    /// The bucket.
    pub bucket: BucketStart,
    /// The dimension.
    pub dimension: String,
}

/// Values that keep their names, for dimensions whose values in all shards exceed the limit.
#[derive(Clone, Debug, Default)]
pub struct CardinalityCutoffs(HashMap<(BucketStart, String), BTreeMap<String, KeptValues>>);

impl CardinalityCutoffs {
    /// Adds the cutoff of a dimension, by hash alone.
    pub fn insert(&mut self, key: DimensionOfBucket, max_kept_hash: u64) {
        let kept = KeptValues::new(&key.dimension, max_kept_hash, []);
        self.keep(key, kept);
    }

    /// Sets the values of a dimension that keep their names.
    pub fn keep(&mut self, key: DimensionOfBucket, kept: KeptValues) {
        self.0.entry((key.bucket, key.dimension)).or_default().insert(key.site, kept);
    }

    /// Returns the cutoffs, without their exceptions.
    pub fn iter(&self) -> impl Iterator<Item = (DimensionOfBucket, u64)> + '_ {
        self.kept_values().map(|(key, kept)| (key, kept.max_kept_hash()))
    }

    /// Returns the values that keep their names.
    pub fn kept_values(&self) -> impl Iterator<Item = (DimensionOfBucket, &KeptValues)> {
        self.0.iter().flat_map(|((bucket, dimension), sites)| {
            sites.iter().map(|(site, kept)| {
                let key =
                    DimensionOfBucket { site: site.clone(), bucket: *bucket, dimension: dimension.clone() };
                (key, kept)
            })
        })
    }

    /// Returns true if there are no cutoffs.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(crate) fn of(&self, bucket: BucketStart, dimension: &str, site: &str) -> Option<&KeptValues> {
        if self.0.is_empty() {
            return None;
        }
        self.0.get(&(bucket, dimension.to_owned()))?.get(site)
    }
}

/// Upper bounds for dimensions that might exceed the limit over all shards: number of values, and number of shards counted.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DistinctCounts(BTreeMap<DimensionOfBucket, (u64, u32)>);

impl DistinctCounts {
    /// Adds the count of a shard, or of a part of history, which is not a shard.
    pub fn add(&mut self, key: DimensionOfBucket, values: u64, is_shard: bool) {
        let count = self.0.entry(key).or_default();
        *count = (count.0.saturating_add(values), count.1 + u32::from(is_shard));
    }

    /// Drops counts up to `share`. Called after all of a node's history is counted.
    pub fn drop_within(&mut self, share: u32) {
        self.0.retain(|_, &mut (values, _)| values > u64::from(share));
    }

    /// Adds the counts of other shards.
    pub fn merge(&mut self, other: &Self) {
        for (key, &(values, shards)) in &other.0 {
            let mine = self.0.entry(key.clone()).or_default();
            *mine = (mine.0.saturating_add(values), mine.1 + shards);
        }
    }

    /// Returns for each dimension an upper bound on the number of values in `shards` shards of a node. Shards that are not counted here have at most
    /// `share` values each, and so has the node's history.
    pub fn bounds(&self, shards: u32, share: u32) -> impl Iterator<Item = (&DimensionOfBucket, u64)> {
        self.0.iter().map(move |(key, &(values, counted))| {
            let not_counted = u64::from(shards.saturating_sub(counted)) + 1;
            (key, values.saturating_add(not_counted * u64::from(share)))
        })
    }

    /// Returns the approximate size on the heap in bytes.
    pub fn heap_bytes(&self) -> usize {
        // The names are short.
        self.0.len() * 3 * size_of::<DimensionOfBucket>()
    }

    /// Returns true if nothing is counted.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}
