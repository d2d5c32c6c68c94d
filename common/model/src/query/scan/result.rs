//! Result of scans.

use crate::data::allowance::Allowance;
use crate::query::Query;
use crate::query::partial::Partial;

/// Result of a scan.
#[derive(Clone, Debug)]
pub struct ScanResult {
    /// Rows and facts.
    pub partial: Partial,
}

impl ScanResult {
    /// Empty result for `query`.
    pub fn new(query: &Query) -> Self {
        Self { partial: Partial::new(query) }
    }

    /// Empty result that reserves its memory, see [`Partial::within`].
    pub fn within(query: &Query, allowance: &Allowance) -> Self {
        Self { partial: Partial::within(query, allowance) }
    }

    /// Adds the result of another scan of the same kind and allowance, see [`Partial::absorb`].
    pub fn absorb(&mut self, other: Self) {
        self.partial.absorb(other.partial);
    }

    /// Adds the result of another scan of the same kind.
    pub fn merge(&mut self, other: &Self) {
        self.merge_all(std::slice::from_ref(other));
    }

    /// Adds the results of other scans of the same kind, see [`Partial::merge_all`].
    pub fn merge_all(&mut self, others: &[Self]) {
        self.partial.merge_all(others.iter().map(|other| &other.partial));
    }
}
