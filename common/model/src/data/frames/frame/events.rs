//! Events of one frame, as columns.
//!
//! Owns: the columns that measures read, and feeding measures from them.
//! Does not own: sites, URLs and dimensions of the events (`columns`).
//!
//! Nearly all events of five minutes differ in their URL or a dimension. Rows that add them up would save nothing, and finding a row costs more than
//! storing an event. So events stay as they are, and queries add them up.

use super::more::MoreRecords;
use crate::data::frames::active::{ACTIVE_INTERVAL, INTERVAL_MS};
use crate::data::frames::column::{Column, RowSet};
use crate::data::frames::dictionary::Dictionary;
use crate::data::frames::measure::distribution::Distribution;
use crate::data::frames::measure::unique::{PendingHashes, Unique};
use crate::data::frames::measure::{MeasureColumn, NO_ROW, TargetRows};
use crate::data::schema::{Aggregate, Measure, Schema};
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
    /// Milliseconds within the interval, which order the events of a reader. 0 without a visitor, or if the event was too late to make one active.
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
        let counted: Vec<bool> = names.kinds.iter().map(|kind| measure.counts(kind)).collect();
        if !counted.contains(&true) {
            return;
        }
        let values = match measure.aggregate.value().map(|name| self.value(name, from, names)) {
            Some(None) => return,
            values => values.flatten().unwrap_or_default(),
        };
        let source = Source { events: self, from, values: &values, aggregate: &measure.aggregate };
        let kind = counted.contains(&false).then(|| self.kind.ids(from));
        let counts = |at: usize| kind.as_ref().is_none_or(|kind| counted[kind[at] as usize]);
        match to {
            TargetRows::Each(rows) => {
                let pairs = rows.iter().enumerate().filter(|&(at, &row)| row != NO_ROW && counts(at));
                source.feed(pairs.map(|(at, &row)| (at, row)), out, pending);
            }
            TargetRows::All(NO_ROW) => {}
            TargetRows::All(row) => {
                source.feed_one((0..from.len()).filter(|&at| counts(at)), row, out, pending)
            }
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

/// Input of one measure.
struct Source<'a> {
    events: &'a EventColumns,
    from: &'a RowSet,
    /// Empty unless the measure reads a value.
    values: &'a [u64],
    aggregate: &'a Aggregate,
}

impl Source<'_> {
    /// Adds events to rows, as pairs of both.
    fn feed(
        self,
        pairs: impl Iterator<Item = (usize, u32)>,
        out: &mut MeasureColumn,
        pending: &mut PendingHashes,
    ) {
        let values = self.values;
        match (out, self.aggregate) {
            (MeasureColumn::Integers(sums), Aggregate::Sum(_)) => {
                for (at, row) in pairs {
                    let sum = &mut sums[row as usize];
                    *sum = sum.saturating_add(values[at].saturating_sub(1));
                }
            }
            (MeasureColumn::Integers(counts), _) => {
                for (_, row) in pairs {
                    counts[row as usize] += 1;
                }
            }
            (MeasureColumn::Uniques(sets), _) => {
                let visitors = self.events.visitor.values(self.from);
                let pairs = pairs.filter(|&(at, _)| visitors[at] != 0);
                for (at, row) in pairs {
                    pending.insert(sets, row, visitors[at]);
                }
            }
            (MeasureColumn::Distributions(distributions), _) => {
                let pairs = pairs.filter(|&(at, _)| values[at] != 0);
                for (at, row) in pairs {
                    let target = &mut distributions[row as usize];
                    pending
                        .memory()
                        .track(target, Distribution::heap_bytes, |all| all.record(values[at] - 1));
                }
            }
        }
    }

    /// Adds events to one row.
    fn feed_one(
        self,
        events: impl Iterator<Item = usize>,
        row: u32,
        out: &mut MeasureColumn,
        pending: &mut PendingHashes,
    ) {
        let values = self.values;
        match (out, self.aggregate) {
            (MeasureColumn::Integers(sums), Aggregate::Sum(_)) => {
                let sum = &mut sums[row as usize];
                *sum = events.fold(*sum, |sum, at| sum.saturating_add(values[at].saturating_sub(1)));
            }
            (MeasureColumn::Integers(counts), _) => counts[row as usize] += events.count() as u64,
            (MeasureColumn::Uniques(sets), _) => {
                let visitors = self.events.visitor.values(self.from);
                let hashes = events.map(|at| visitors[at]).filter(|&visitor| visitor != 0);
                pending.insert_all(sets, row, hashes.collect());
            }
            (MeasureColumn::Distributions(distributions), _) => {
                let set = events.map(|at| values[at]).filter(|&value| value != 0);
                let set = set.map(|value| value - 1).collect();
                let target = &mut distributions[row as usize];
                pending.memory().track(target, Distribution::heap_bytes, |all| all.record_all(set));
            }
        }
    }
}
