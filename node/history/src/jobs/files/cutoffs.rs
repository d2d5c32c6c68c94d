//! Limit on distinct values, over all frames of a bucket.
//!
//! Owns: finding the dimensions that may exceed the limit, and their cutoffs.
//! Does not own: applying a cutoff (`tidemark_model::data::rows`), cutoffs over several nodes (`tidemark-coordinator`).
//!
//! Invariant: the cutoff is a function of the set of blocks alone, so it equals the one that coordinators compute.

use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use tidemark_model::data::cardinality::{BottomKSketch, LATENESS_FIELD};
use tidemark_model::data::frame::Frame;
use tidemark_model::data::time::BucketStart;
use tidemark_model::query::scan::{CardinalityCutoffs, DimensionOfBucket, take_census};

/// Returns the dimensions that may have more than `over` values in these frames together.
pub(crate) fn dimensions_over_limit(frames: &[Arc<Frame>], over: u64) -> BTreeSet<DimensionOfBucket> {
    let mut counts: HashMap<(BucketStart, &str, &str), u64> = HashMap::new();
    for frame in frames {
        for site in frame.sites() {
            for dimension in frame.dimensions().iter().filter(|name| *name != LATENESS_FIELD) {
                let values = frame.value_count(site, dimension);
                if values > 0 {
                    *counts.entry((frame.start(), site, dimension)).or_default() += values;
                }
            }
        }
    }
    let many = counts.into_iter().filter(|&(_, values)| values > over);
    many.map(|((bucket, site, dimension), _)| DimensionOfBucket {
        site: site.to_owned(),
        bucket,
        dimension: dimension.to_owned(),
    })
    .collect()
}

/// Sketches of the values of some dimensions, over any number of frames.
pub(crate) struct CutoffFinder {
    dimensions: Vec<DimensionOfBucket>,
    sketches: Vec<BottomKSketch>,
    limit: u32,
}

impl CutoffFinder {
    pub(crate) fn new(dimensions: Vec<DimensionOfBucket>, limit: u32) -> Self {
        Self { sketches: vec![BottomKSketch::default(); dimensions.len()], dimensions, limit }
    }

    pub(crate) fn add(&mut self, frames: &[Arc<Frame>]) {
        let mut by_start: HashMap<BucketStart, Vec<Arc<Frame>>> = HashMap::new();
        for frame in frames {
            by_start.entry(frame.start()).or_default().push(Arc::clone(frame));
        }
        for (dimension, sketch) in self.dimensions.iter().zip(&mut self.sketches) {
            let Some(parts) = by_start.get(&dimension.bucket) else { continue };
            for census in take_census(parts, std::slice::from_ref(dimension)) {
                sketch.merge(&census, self.limit);
            }
        }
    }

    pub(crate) fn finish(self, cutoffs: &mut CardinalityCutoffs) {
        for (dimension, sketch) in self.dimensions.into_iter().zip(self.sketches) {
            if let Some(kept) = sketch.kept_values(&dimension.dimension, self.limit) {
                cutoffs.keep(dimension, kept);
            }
        }
    }
}

/// Returns all cutoffs of these frames, which must be complete. They go by hash alone, as those of stored rows do.
pub(crate) fn cutoffs_of(frames: &[Arc<Frame>], limit: u32) -> CardinalityCutoffs {
    let mut cutoffs = CardinalityCutoffs::default();
    let mut finder =
        CutoffFinder::new(dimensions_over_limit(frames, u64::from(limit)).into_iter().collect(), limit);
    finder.add(frames);
    for (dimension, sketch) in finder.dimensions.into_iter().zip(finder.sketches) {
        if let Some(max_kept_hash) = sketch.max_kept_hash(limit) {
            cutoffs.insert(dimension, max_kept_hash);
        }
    }
    cutoffs
}
