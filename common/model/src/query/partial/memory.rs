//! The memory of a partial, which it reserves while it grows.

use super::Partial;
use crate::data::allowance::{Allowance, Stopped};
use crate::data::frames::measure::MeasureColumn;
use crate::data::frames::measure::unique::PendingHashes;
use crate::query::Query;

/// Bytes of a row beside its groups and measures: its time, its entry in the index, and its keys while rows are ordered.
const ROW_BYTES: usize = 36;
/// Bytes of a group's value beside its text.
pub(super) const VALUE_BYTES: usize = 28;

impl Partial {
    /// Returns an empty partial that reserves its memory. If that is refused, the partial is [over the limit](Self::is_over_limit).
    pub fn within(query: &Query, allowance: &Allowance) -> Self {
        Self { memory: allowance.meter(), ..Self::new(query) }
    }

    /// Returns the approximate size of the rows that were scanned or merged into the partial.
    pub fn counted_bytes(&self) -> usize {
        self.memory.bytes()
    }

    /// Moves the partial's memory to another allowance.
    ///
    /// # Errors
    /// If that one refuses.
    pub fn charge_to(&mut self, allowance: &Allowance) -> Result<(), Stopped> {
        self.over_limit = self.is_over_limit();
        self.memory = allowance.reserve(self.memory.bytes())?;
        Ok(())
    }

    /// Returns a copy whose memory is reserved.
    ///
    /// # Errors
    /// If the allowance refuses.
    pub fn copy_within(&self, allowance: &Allowance) -> Result<Self, Stopped> {
        let memory = allowance.reserve(self.memory.bytes())?;
        Ok(Self { memory, over_limit: self.is_over_limit(), ..self.clone() })
    }

    /// Merges a partial of the same allowance. Copies no rows if this one has none.
    pub fn absorb(&mut self, mut other: Self) {
        if self.is_empty() {
            other.has_fixed_rows = self.has_fixed_rows;
            std::mem::swap(self, &mut other);
        }
        self.merge(&other);
    }

    pub(crate) fn allowance(&self) -> &Allowance {
        self.memory.allowance()
    }

    /// Returns an entry for each measure, which counts the growth of its sketches until [`finish`](Self::finish).
    pub(crate) fn pending_hashes(&self) -> Vec<PendingHashes> {
        self.measures.iter().map(|_| PendingHashes::within(self.allowance())).collect()
    }

    /// Ends a scan or merge. If it was stopped, the partial is over the limit, so that it cannot pass for a complete one.
    pub(crate) fn finish(&mut self, pending: Vec<PendingHashes>) {
        for (column, mut pending) in self.measures.iter_mut().zip(pending) {
            column.finish(&mut pending);
            self.memory.take_over(pending.memory());
        }
        self.fit_measures();
        self.over_limit |= self.allowance().is_stopped();
    }

    /// Counts the memory again after rows were dropped.
    pub(super) fn recount(&mut self) {
        let values: usize = self.groups.iter().map(|group| group.values.heap_bytes()).sum();
        let sketches: usize = self.measures.iter().map(MeasureColumn::sketch_bytes).sum();
        // The meter remembers a refusal.
        _ = self.memory.set(self.len() * self.row_bytes + values + sketches);
    }
}

/// Returns the bytes of a row without its texts and the contents of its sketches.
pub(super) fn row_bytes(groups: usize, measures: &[MeasureColumn]) -> usize {
    ROW_BYTES + groups * size_of::<u32>() + measures.iter().map(MeasureColumn::cell_bytes).sum::<usize>()
}
