//! Mergeable aggregates.
//!
//! Each kind of measure has a file of its own. Counts and sums are integers that saturate: `min(a + b, MAX)` is still commutative and associative.

pub mod distribution;
pub mod moments;
pub mod unique;

use crate::data::schema::Aggregate;
use crate::data::wire::{UintColumn, uint_column};
use bytes::Bytes;
use distribution::Distribution;
use moments::{Moments, VisitorPart};
use std::ops::Range;
use tidemark_proto::v1;
use unique::{PendingHashes, Unique};

/// Smallest growth of a column. Most columns of a shard's bucket have few rows, and would otherwise be moved many times.
const CACHE_LINE_BYTES: usize = 64;

/// Values of one measure, one per row. Rows beyond the end of the column are empty, so a measure without events takes no memory.
#[derive(Clone, Debug)]
pub enum MeasureColumn {
    /// Counts and sums.
    Integers(Vec<u64>),
    /// Distinct visitors.
    Uniques(Vec<Unique>),
    /// Distributions.
    Distributions(Vec<Distribution>),
    /// Visitors and times, for a part of the visitors.
    Moments(VisitorPart, Vec<Moments>),
}

/// Adds the amounts of some events to the sums of their keys. `keys` has an entry for each event.
pub fn add_by_key(amounts: &[(usize, u64)], keys: &[impl Copy + Into<u32>], sums: &mut [u64]) {
    let mut add = |&(event, amount): &(usize, u64)| {
        let sum = &mut sums[keys[event].into() as usize];
        *sum = sum.saturating_add(amount);
    };
    // Neighbours often have the same key, and each would wait for the one before.
    let (first, second) = amounts.split_at(amounts.len() / 2);
    for (first, second) in first.iter().zip(second) {
        add(first);
        add(second);
    }
    for last in &second[first.len()..] {
        add(last);
    }
}

impl MeasureColumn {
    /// Makes an empty column for a measure with this aggregate.
    pub fn new(source: &Aggregate) -> Self {
        match source {
            Aggregate::Count | Aggregate::Sum(_) => Self::Integers(Vec::new()),
            Aggregate::Unique | Aggregate::Active => Self::Uniques(Vec::new()),
            Aggregate::Distribution(_) => Self::Distributions(Vec::new()),
            Aggregate::Moments(part) => Self::Moments(*part, Vec::new()),
        }
    }

    /// Appends or drops rows at the end. New rows are empty.
    pub fn resize(&mut self, len: usize) {
        match self {
            Self::Integers(values) => grow(values, len),
            Self::Uniques(values) => grow(values, len),
            Self::Distributions(values) => grow(values, len),
            Self::Moments(_, values) => grow(values, len),
        }
    }

    /// Returns the count, sum or distinct visitors of a row; 0 for a distribution.
    #[inline]
    pub fn number(&self, row: usize) -> u64 {
        match self {
            Self::Integers(integers) => integers.get(row).copied().unwrap_or(0),
            Self::Uniques(sets) => sets.get(row).map_or(0, Unique::count),
            Self::Distributions(_) | Self::Moments(..) => 0,
        }
    }

    /// Merges rows of `other` into rows of this column: row `i` into row `rows[i]`. Rows with [`NO_ROW`] are skipped.
    pub fn merge_rows(&mut self, other: &Self, rows: &[u32]) {
        let mut pending = PendingHashes::default();
        self.merge_rows_deferred(other, rows, &mut pending);
        self.finish(&mut pending);
    }

    /// Same as [`merge_rows`](Self::merge_rows), but defers some hashes until [`finish`](Self::finish). This is faster for several columns in a row.
    pub fn merge_rows_deferred(&mut self, other: &Self, rows: &[u32], pending: &mut PendingHashes) {
        self.merge_range(other, 0..rows.len(), TargetRows::Each(rows), pending);
    }

    /// Merges some rows of `other` into rows of this column. Rows beyond the end of `other` are empty.
    pub(crate) fn merge_range(
        &mut self,
        other: &Self,
        range: Range<usize>,
        to: TargetRows<'_>,
        pending: &mut PendingHashes,
    ) {
        match (self, other) {
            (Self::Integers(a), Self::Integers(b)) => match (clip(b, range), to) {
                (b, TargetRows::Each(rows)) => merge_each(a, b, rows, |a, &b| *a = a.saturating_add(b)),
                (_, TargetRows::All(NO_ROW)) => {}
                (b, TargetRows::All(row)) => {
                    let sum = &mut a[row as usize];
                    *sum = b.iter().fold(*sum, |sum, &value| sum.saturating_add(value));
                }
            },
            (Self::Uniques(a), Self::Uniques(b)) => match (clip(b, range), to) {
                (b, TargetRows::Each(rows)) => {
                    let pairs = b.iter().zip(rows).filter(|&(_, &row)| row != NO_ROW);
                    for (set, &row) in pairs {
                        pending.merge(a, row, set);
                    }
                }
                (_, TargetRows::All(NO_ROW)) => {}
                (b, TargetRows::All(row)) => pending.merge_into_one(a, row, b),
            },
            (Self::Moments(_, a), Self::Moments(_, b)) => {
                for (at, other) in clip(b, range).iter().enumerate() {
                    if let Some(all) = a.get_mut(to.row(at) as usize) {
                        pending.memory().track(all, Moments::heap_bytes, |all| all.merge(other));
                    }
                }
            }
            (Self::Distributions(a), Self::Distributions(b)) => match (clip(b, range), to) {
                (b, TargetRows::Each(rows)) => merge_each(a, b, rows, |a, b| {
                    pending.memory().track(a, Distribution::heap_bytes, |all| all.merge(b));
                }),
                (_, TargetRows::All(NO_ROW)) => {}
                (b, TargetRows::All(row)) => {
                    for other in b {
                        pending
                            .memory()
                            .track(&mut a[row as usize], Distribution::heap_bytes, |all| all.merge(other));
                    }
                }
            },
            (Self::Integers(_) | Self::Uniques(_) | Self::Distributions(_) | Self::Moments(..), _) => {
                unreachable!("columns of one measure have one kind")
            }
        }
    }

    /// Merges the rows of `other` at some positions, one by one: positions may repeat, and copies of their sketches would be large.
    pub(crate) fn merge_picked(
        &mut self,
        other: &Self,
        positions: impl Iterator<Item = u32>,
        to: TargetRows<'_>,
        pending: &mut PendingHashes,
    ) {
        for (at, position) in positions.enumerate() {
            let row = to.row(at);
            self.merge_range(
                other,
                position as usize..position as usize + 1,
                TargetRows::Each(&[row]),
                pending,
            );
        }
    }

    /// Merges the deferred hashes.
    pub fn finish(&mut self, pending: &mut PendingHashes) {
        if let Self::Uniques(sets) = self {
            pending.finish(sets);
        }
    }

    /// Merges entries of `other` into rows of this column: entry `from[i]` into row `to[i]`. Rows beyond the end of `other` are empty.
    pub fn merge_entries(&mut self, other: &Self, from: &[u32], to: &[u32]) {
        match (self, other) {
            (Self::Integers(a), Self::Integers(b)) => {
                merge_pairs(a, b, from, to, |a, &b| *a = a.saturating_add(b))
            }
            (Self::Uniques(a), Self::Uniques(b)) => merge_pairs(a, b, from, to, Unique::merge),
            (Self::Moments(_, a), Self::Moments(_, b)) => merge_pairs(a, b, from, to, Moments::merge),
            (Self::Distributions(a), Self::Distributions(b)) => {
                merge_pairs(a, b, from, to, Distribution::merge)
            }
            (Self::Integers(_) | Self::Uniques(_) | Self::Distributions(_) | Self::Moments(..), _) => {
                unreachable!("columns of one measure have one kind")
            }
        }
    }

    /// Keeps only these rows, in this order.
    pub fn select(&mut self, rows: &[u32]) {
        fn take<T: Default>(values: &mut Vec<T>, rows: &[u32]) {
            *values = rows.iter().map(|&row| std::mem::take(&mut values[row as usize])).collect();
        }
        match self {
            Self::Integers(values) => *values = rows.iter().map(|&row| values[row as usize]).collect(),
            Self::Uniques(values) => take(values, rows),
            Self::Distributions(values) => take(values, rows),
            Self::Moments(_, values) => take(values, rows),
        }
    }

    /// Copies these rows, in this order.
    pub fn pick(&self, rows: &[u32]) -> Self {
        fn pick<T: Clone + Default>(values: &[T], rows: &[u32]) -> Vec<T> {
            // Rows beyond the end are empty.
            rows.iter().map(|&row| values.get(row as usize).cloned().unwrap_or_default()).collect()
        }
        match self {
            Self::Integers(values) => Self::Integers(pick(values, rows)),
            Self::Uniques(values) => Self::Uniques(pick(values, rows)),
            Self::Distributions(values) => Self::Distributions(pick(values, rows)),
            Self::Moments(part, values) => Self::Moments(*part, pick(values, rows)),
        }
    }

    /// Returns the size of a row in bytes, without the heap memory of its sketch.
    pub fn cell_bytes(&self) -> usize {
        match self {
            Self::Integers(_) => size_of::<u64>(),
            Self::Uniques(_) => size_of::<Unique>(),
            Self::Distributions(_) => size_of::<Distribution>(),
            Self::Moments(..) => size_of::<Moments>(),
        }
    }

    /// Returns the size of the column in bytes, without the heap memory of its sketches.
    pub fn column_bytes(&self) -> usize {
        match self {
            Self::Integers(values) => values.capacity() * size_of::<u64>(),
            Self::Uniques(values) => values.capacity() * size_of::<Unique>(),
            Self::Distributions(values) => values.capacity() * size_of::<Distribution>(),
            Self::Moments(_, values) => values.capacity() * size_of::<Moments>(),
        }
    }

    /// Returns the heap memory of the sketches in bytes.
    pub fn sketch_bytes(&self) -> usize {
        match self {
            Self::Integers(_) => 0,
            Self::Uniques(values) => values.iter().map(Unique::heap_bytes).sum(),
            Self::Distributions(values) => values.iter().map(Distribution::heap_bytes).sum(),
            Self::Moments(_, values) => values.iter().map(Moments::heap_bytes).sum(),
        }
    }

    /// Encodes the column for the wire.
    pub fn to_wire(&self) -> v1::MeasureColumn {
        match self {
            Self::Integers(values) => {
                v1::MeasureColumn { integers: uint_column(values), ..Default::default() }
            }
            Self::Uniques(values) => sketches_to_wire(values, Unique::encode),
            Self::Distributions(values) => sketches_to_wire(values, Distribution::encode),
            Self::Moments(_, values) => sketches_to_wire(values, Moments::encode),
        }
    }

    /// Decodes `len` rows of a measure with this aggregate; `None` if the bytes are malformed.
    pub fn from_wire(wire: v1::MeasureColumn, source: &Aggregate, len: usize) -> Option<Self> {
        match Self::new(source) {
            Self::Integers(mut values) => {
                UintColumn::of(wire.integers, len)?.read_into(len, &mut values);
                Some(Self::Integers(values))
            }
            Self::Uniques(_) => sketches_from_wire(&wire, len, Unique::decode).map(Self::Uniques),
            Self::Moments(part, _) => {
                Some(Self::Moments(part, sketches_from_wire(&wire, len, Moments::decode)?))
            }
            Self::Distributions(_) => {
                sketches_from_wire(&wire, len, Distribution::decode).map(Self::Distributions)
            }
        }
    }
}

/// Target row of values that are skipped, in [`MeasureColumn::merge_rows`].
pub const NO_ROW: u32 = u32::MAX;

/// Rows of a column that the rows of a frame are added to.
#[derive(Clone, Copy, Debug)]
pub(crate) enum TargetRows<'a> {
    /// One for each row, or [`NO_ROW`].
    Each(&'a [u32]),
    /// The same for all rows.
    All(u32),
}

impl TargetRows<'_> {
    pub(crate) fn row(self, at: usize) -> u32 {
        match self {
            Self::Each(rows) => rows[at],
            Self::All(row) => row,
        }
    }
}

/// Returns the part of a range that a column has.
fn clip<T>(values: &[T], range: Range<usize>) -> &[T] {
    &values[range.start.min(values.len())..range.end.min(values.len())]
}

fn merge_each<T>(mine: &mut [T], theirs: &[T], rows: &[u32], mut merge: impl FnMut(&mut T, &T)) {
    for (theirs, &row) in theirs.iter().zip(rows) {
        if row != NO_ROW {
            merge(&mut mine[row as usize], theirs);
        }
    }
}

fn merge_pairs<T>(mine: &mut [T], theirs: &[T], from: &[u32], to: &[u32], mut merge: impl FnMut(&mut T, &T)) {
    for (&from, &to) in from.iter().zip(to) {
        if let Some(theirs) = theirs.get(from as usize) {
            merge(&mut mine[to as usize], theirs);
        }
    }
}

/// Resizes a column. It grows by half or a third instead of doubling, because rows are most of the memory.
pub(crate) fn grow<T: Clone + Default>(values: &mut Vec<T>, len: usize) {
    make_room(values, len.saturating_sub(values.len()));
    values.resize(len, T::default());
}

/// Appends to a column, which grows in the same steps.
pub(crate) fn extend<T: Copy>(values: &mut Vec<T>, more: &[T]) {
    make_room(values, more.len());
    values.extend_from_slice(more);
}

/// Appends to texts that are stored end to end, which grow in the same steps.
pub(crate) fn push_text(all: &mut String, text: &str) {
    if all.len() + text.len() > all.capacity() {
        all.reserve_exact(growth::<u8>(all.len(), text.len()));
    }
    all.push_str(text);
}

pub(crate) fn make_room<T>(values: &mut Vec<T>, more: usize) {
    if values.len() + more > values.capacity() {
        values.reserve_exact(growth::<T>(values.len(), more));
    }
}

/// Returns the entries to reserve for `more`. Sizes are powers of two and the halves between them: allocators round others up, and waste the rest.
fn growth<T>(len: usize, more: usize) -> usize {
    let entry_bytes = size_of::<T>().max(1);
    let least = (CACHE_LINE_BYTES / entry_bytes).max(4);
    if more > len / 2 {
        return more.max(least);
    }
    let needed_bytes = (len + more.max(len / 8).max(least)) * entry_bytes;
    needed_bytes.next_multiple_of(needed_bytes.next_power_of_two() / 4) / entry_bytes - len
}

fn sketches_to_wire<T>(values: &[T], encode: impl Fn(&T, &mut Vec<u8>)) -> v1::MeasureColumn {
    let mut sketches = Vec::new();
    let mut lengths = Vec::with_capacity(values.len());
    for value in values {
        let before = sketches.len();
        encode(value, &mut sketches);
        lengths.push((sketches.len() - before) as u64);
    }
    v1::MeasureColumn {
        integers: Bytes::new(),
        sketch_lengths: uint_column(&lengths),
        sketches: sketches.into(),
    }
}

fn sketches_from_wire<T>(
    wire: &v1::MeasureColumn,
    len: usize,
    decode: impl Fn(&[u8]) -> Option<T>,
) -> Option<Vec<T>> {
    let mut lengths = Vec::new();
    UintColumn::of(wire.sketch_lengths.clone(), len)?.read_into(len, &mut lengths);
    let mut rest: &[u8] = &wire.sketches;
    let mut values = Vec::with_capacity(len);
    for length in lengths {
        let (sketch, tail) = rest.split_at_checked(usize::try_from(length).ok()?)?;
        rest = tail;
        values.push(decode(sketch)?);
    }
    rest.is_empty().then_some(values)
}
