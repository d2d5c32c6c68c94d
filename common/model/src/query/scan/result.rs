//! Context and result of scans.

use crate::data::allowance::Allowance;
use crate::data::frames::cutoffs::{CardinalityCutoffs, DistinctCounts};
use crate::query::Query;
use crate::query::partial::Partial;

/// Input of a scan beside the query.
#[derive(Clone, Debug, Default)]
pub struct ScanContext {
    /// Cutoffs that all shards agreed on.
    pub cutoffs: CardinalityCutoffs,
    /// Sets with more values than this are reported in [`ScanResult::distinct`]. It is the limit divided by twice the number of
    /// shards, so that the shards of a node and its history may have that many each.
    pub share: u32,
    /// The reader of the first shard adds totals that have no shards, and all other readers leave their events out.
    pub shares_totals: bool,
}

/// Result of a scan.
#[derive(Clone, Debug)]
pub struct ScanResult {
    /// Rows and facts.
    pub partial: Partial,
    /// Dimensions that may exceed the limit on values.
    pub distinct: DistinctCounts,
}

impl ScanResult {
    /// Empty result for `query`.
    pub fn new(query: &Query) -> Self {
        Self { partial: Partial::new(query), distinct: DistinctCounts::default() }
    }

    /// Empty result that reserves its memory, see [`Partial::within`].
    pub fn within(query: &Query, allowance: &Allowance) -> Self {
        Self { partial: Partial::within(query, allowance), distinct: DistinctCounts::default() }
    }

    /// Adds the result of another scan of the same kind and allowance, see [`Partial::absorb`].
    pub fn absorb(&mut self, other: Self) {
        self.partial.absorb(other.partial);
        self.distinct.merge(&other.distinct);
    }

    /// Adds the result of another scan of the same kind.
    pub fn merge(&mut self, other: &Self) {
        self.merge_all(std::slice::from_ref(other));
    }

    /// Adds the results of other scans of the same kind, see [`Partial::merge_all`].
    pub fn merge_all(&mut self, others: &[Self]) {
        self.partial.merge_all(others.iter().map(|other| &other.partial));
        for other in others {
            self.distinct.merge(&other.distinct);
        }
    }
}
