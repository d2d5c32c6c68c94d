//! Events of one frame, as columns.
//!
//! Nearly all events of five minutes differ in their URL or a dimension. Rows that add them up would save nothing, and finding a row costs more than
//! storing an event. So events stay as they are, and queries add them up.

use super::more::MoreRecords;
use crate::data::frames::active::{ACTIVE_INTERVAL, INTERVAL_MS};
use crate::data::frames::column::{Column, RowSet, positions_where};
use crate::data::frames::dictionary::Dictionary;
use crate::data::frames::measure::distribution::Distribution;
use crate::data::frames::measure::moments::Moments;
use crate::data::frames::measure::unique::{PendingHashes, Unique};
use crate::data::frames::measure::{MeasureColumn, NO_ROW, TargetRows};
use crate::data::schema::{Measure, Schema};
use std::borrow::Cow;

/// Added to the interval of an event that makes its visitor active. All intervals of a bucket are below it.
pub(super) const ACTIVE_FLAG: u32 = 32;
const INTERVALS_PER_MINUTE: u32 = 60 / ACTIVE_INTERVAL.as_secs() as u32;

/// Columns of events, in the order of arrival.
#[derive(Clone, Debug, Default)]
pub(crate) struct EventColumns {
    /// Ids in the frame's dictionary of kinds.
    pub(crate) kind: Column,
    /// Interval of ten seconds within the bucket, with or without [`ACTIVE_FLAG`].
    pub(crate) interval: Column,
    /// Milliseconds within the interval, which order the events of a reader. 0 without a visitor.
    pub(crate) millis: Column,
    /// Hash of the visitor, or 0.
    pub(crate) visitor: Column,
    /// Values that the schema reads ([`Schema::values`]): each plus one, or 0 if it is not set.
    pub(crate) values: Vec<Column>,
    /// Numbers in the frame's [`MoreRecords`].
    pub(crate) more: Column,
}

/// Meaning of the positions and ids in [`EventColumns`].
#[derive(Clone, Copy)]
pub(crate) struct EventNames<'a> {
    pub(crate) schema: &'a Schema,
    pub(crate) kinds: &'a Dictionary,
    pub(crate) more: Option<&'a MoreRecords>,
}

impl EventColumns {
    pub(crate) fn new(schema: &Schema) -> Self {
        Self { values: vec![Column::default(); schema.values().len()], ..Self::default() }
    }

    /// Adds these events to a measure: event `i` of `from` to target row `i`.
    pub(crate) fn merge_into(
        &self,
        from: &RowSet,
        names: EventNames<'_>,
        measure: &Measure,
        to: TargetRows<'_>,
        (out, pending): (&mut MeasureColumn, &mut PendingHashes),
    ) {
        // All bits or none: the processor cannot predict a branch on the kind.
        let masks: Vec<u64> =
            names.kinds.iter().map(|kind| if measure.counts(kind) { u64::MAX } else { 0 }).collect();
        if !masks.contains(&u64::MAX) {
            return;
        }
        if let MeasureColumn::Moments(part, rows) = out {
            let kinds = self.kind.ids(from);
            for (at, (visitor, offset_ms)) in self.timed_visitors(from).into_iter().enumerate() {
                let Some(row) = rows.get_mut(to.row(at) as usize) else { continue };
                let visitor = visitor & masks[kinds[at] as usize];
                pending.memory().track(row, Moments::heap_bytes, |row| row.record(*part, visitor, offset_ms));
            }
            return;
        }
        let has_other_kinds = masks.contains(&0);
        let inputs = match (measure.aggregate.value(), &mut *out, to) {
            (.., TargetRows::All(NO_ROW)) => None,
            (Some(name), ..) => self.value(name, from, names),
            (None, MeasureColumn::Uniques(_), _) => Some(self.visitor.values(from)),
            (None, MeasureColumn::Integers(counts), TargetRows::All(row)) if !has_other_kinds => {
                return counts[row as usize] += from.len() as u64;
            }
            // A count adds up the value 1, which is stored plus one like any other.
            (None, ..) => Some(vec![1 + 1; from.len()].into()),
        };
        let Some(mut inputs) = inputs else { return };
        if has_other_kinds {
            for (input, &kind) in inputs.to_mut().iter_mut().zip(&*self.kind.ids(from)) {
                *input &= masks[kind as usize];
            }
        }
        match to {
            TargetRows::Each(rows) => add_to_rows(&inputs, rows, out, pending),
            TargetRows::All(row) => add_to_row(&inputs, row, out, pending),
        }
    }

    /// Returns for each of these events a value plus one, or 0; `None` if no event has it.
    fn value(&self, name: &str, from: &RowSet, names: EventNames<'_>) -> Option<Cow<'_, [u64]>> {
        match names.schema.value_index(name).map(|at| &self.values[at]) {
            Some(column) => (!column.is_zero()).then(|| column.values(from)),
            None => names.more?.value(name, &self.more.ids(from)).map(Cow::Owned),
        }
    }

    /// Returns for each of these events if its visitor was active in the intervals from `first` on.
    pub(crate) fn active(&self, from: &RowSet, first: u8) -> Vec<bool> {
        self.interval.ids(from).iter().map(|&interval| interval >= ACTIVE_FLAG + u32::from(first)).collect()
    }

    /// Returns for each of these events if it is in this minute of the bucket.
    pub(crate) fn in_minute(&self, from: &RowSet, minute: u32) -> Vec<bool> {
        self.interval
            .ids(from)
            .iter()
            .map(|&interval| interval % ACTIVE_FLAG / INTERVALS_PER_MINUTE == minute)
            .collect()
    }

    /// Returns the visitor of each of these events, and its milliseconds since the start of the bucket.
    pub(crate) fn timed_visitors(&self, from: &RowSet) -> Vec<(u64, u32)> {
        let intervals = self.interval.ids(from);
        let millis = self.millis.ids(from);
        let times = intervals
            .iter()
            .zip(&*millis)
            .map(|(interval, ms)| interval % ACTIVE_FLAG * INTERVAL_MS as u32 + ms);
        self.visitor.values(from).iter().copied().zip(times).collect()
    }

    /// Adds the active visitors of these events to the sets of their target rows.
    pub(crate) fn merge_active(
        &self,
        from: &RowSet,
        first: u8,
        to: &[u32],
        (sets, pending): (&mut [Unique], &mut PendingHashes),
    ) {
        let visitors = self.visitor.values(from);
        for ((&row, &visitor), is_active) in to.iter().zip(&*visitors).zip(self.active(from, first)) {
            if is_active && row != NO_ROW {
                pending.insert(sets, row, visitor);
            }
        }
    }

    pub(crate) fn select(&self, rows: &RowSet) -> Self {
        Self {
            kind: self.kind.select(rows),
            interval: self.interval.select(rows),
            millis: self.millis.select(rows),
            visitor: self.visitor.select(rows),
            more: self.more.select(rows),
            values: self.values.iter().map(|column| column.select(rows)).collect(),
        }
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let columns = [&self.kind, &self.interval, &self.millis, &self.visitor, &self.more]
            .into_iter()
            .chain(&self.values);
        columns.map(Column::heap_bytes).sum::<usize>() + self.values.capacity() * size_of::<Column>()
    }
}

/// Adds each input to its row. An input is the hash of a visitor or a value plus one, and 0 stands for none.
fn add_to_rows(inputs: &[u64], rows: &[u32], out: &mut MeasureColumn, pending: &mut PendingHashes) {
    let given = || {
        let events = positions_where(inputs, |input| input != 0).into_iter();
        events.map(|at| (inputs[at as usize], rows[at as usize])).filter(|&(_, row)| row != NO_ROW)
    };
    match out {
        MeasureColumn::Integers(sums) => {
            for (input, &row) in inputs.iter().zip(rows).filter(|&(_, &row)| row != NO_ROW) {
                let sum = &mut sums[row as usize];
                *sum = sum.saturating_add(input.saturating_sub(1));
            }
        }
        MeasureColumn::Uniques(sets) => {
            for (visitor, row) in given() {
                pending.insert(sets, row, visitor);
            }
        }
        MeasureColumn::Moments(..) => unreachable!("moments have two inputs"),
        MeasureColumn::Distributions(distributions) => {
            for (input, row) in given() {
                let target = &mut distributions[row as usize];
                pending.memory().track(target, Distribution::heap_bytes, |all| all.record(input - 1));
            }
        }
    }
}

/// Adds all inputs to one row.
fn add_to_row(inputs: &[u64], row: u32, out: &mut MeasureColumn, pending: &mut PendingHashes) {
    let given = || positions_where(inputs, |input| input != 0).into_iter().map(|at| inputs[at as usize]);
    match out {
        MeasureColumn::Integers(sums) => {
            let sum = &mut sums[row as usize];
            *sum = inputs.iter().fold(*sum, |sum, input| sum.saturating_add(input.saturating_sub(1)));
        }
        MeasureColumn::Uniques(sets) => pending.insert_all(sets, row, given().collect()),
        MeasureColumn::Moments(..) => unreachable!("moments have two inputs"),
        MeasureColumn::Distributions(distributions) => {
            let values = given().map(|input| input - 1).collect();
            let target = &mut distributions[row as usize];
            pending.memory().track(target, Distribution::heap_bytes, |all| all.record_all(values));
        }
    }
}
