//! The active visitors of a kept partial, by interval.
//!
//! A sketch cannot lose a visitor. So the sketches of a new window are merged from those of its intervals.

use super::{GroupColumn, Partial, TooManyRows};
use crate::data::frames::active::INTERVAL_MS;
use crate::data::frames::frame::SiteRows;
use crate::data::frames::measure::unique::Unique;
use crate::data::frames::measure::{MeasureColumn, NO_ROW};
use crate::data::schema::Aggregate;
use crate::data::time::EventTime;
use crate::query::Query;
use crate::query::scan::first_order;
use smallvec::SmallVec;
use std::collections::BTreeMap;

/// Events that are sorted into sets at once.
const MAX_UNSORTED: usize = 1 << 14;
/// Memory of a set without its hashes, in a tree that can be half empty.
const SET_BYTES: usize = 2 * size_of::<(Cell, Unique)>();

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Cell {
    /// Number since the Unix epoch.
    interval: u32,
    row: u32,
}

#[derive(Debug, Default)]
pub(crate) struct RecentVisitors {
    sets: BTreeMap<Cell, Unique>,
    hash_bytes: usize,
    unsorted: Vec<(Cell, u64)>,
}

impl RecentVisitors {
    pub(crate) fn bytes(&self) -> usize {
        self.sets.len() * SET_BYTES + self.hash_bytes + self.unsorted.capacity() * size_of::<(Cell, u64)>()
    }

    /// Adds the visitor of each event to its row. An event that makes none active must have no row.
    pub(crate) fn add(&mut self, site: &SiteRows<'_>, rows: &[u32]) {
        let first = interval_at(site.frame.start().time());
        for ((visitor, offset_ms), &row) in site.timed_visitors().into_iter().zip(rows) {
            if row != NO_ROW {
                self.unsorted.push((Cell { interval: first + offset_ms / INTERVAL_MS as u32, row }, visitor));
            }
            if self.unsorted.len() == MAX_UNSORTED {
                self.sort();
            }
        }
    }

    fn sort(&mut self) {
        let mut events = std::mem::take(&mut self.unsorted);
        events.sort_unstable_by_key(|&(cell, _)| cell);
        let mut hashes = Vec::new();
        for same in events.chunk_by(|a, b| a.0 == b.0) {
            hashes.extend(same.iter().map(|&(_, visitor)| visitor));
            let set = self.sets.entry(same[0].0).or_default();
            self.hash_bytes -= set.heap_bytes();
            set.insert_all(&mut hashes);
            self.hash_bytes += set.heap_bytes();
        }
    }

    /// Returns the same visitors in other rows. `rows` has the new row for each present one.
    pub(super) fn in_rows(mut self, rows: &[u32]) -> Self {
        self.sort();
        let sets =
            self.sets.into_iter().map(|(cell, set)| (Cell { row: rows[cell.row as usize], ..cell }, set));
        Self { sets: sets.collect(), ..self }
    }

    /// Drops the intervals before `start`, and adds the others to a column.
    pub(super) fn refill(&mut self, start: EventTime, partial: &mut Partial, column: usize) {
        self.sort();
        self.sets = self.sets.split_off(&Cell { interval: interval_at(start), row: 0 });
        self.hash_bytes = self.sets.values().map(Unique::heap_bytes).sum();
        let mut pending = partial.pending_hashes();
        if let MeasureColumn::Uniques(sets) = &mut partial.measures[column] {
            let mut by_row = Vec::from_iter(&self.sets);
            by_row.sort_by_key(|(cell, _)| cell.row);
            for same in by_row.chunk_by(|a, b| a.0.row == b.0.row) {
                pending[column].merge_into_one(sets, same[0].0.row, same.iter().map(|&(_, set)| set));
            }
        }
        partial.finish(pending);
    }
}

impl Partial {
    /// Takes the active visitors and the readers of another partial. Returns the own row for each of its rows that has any.
    pub(super) fn take_window(&mut self, other: Self, query: &Query) -> Result<Vec<u32>, TooManyRows> {
        let columns: Vec<usize> = visitors_column(query).into_iter().chain(self.readers.column).collect();
        let mut own_rows = vec![NO_ROW; other.len()];
        for (row, own_row) in own_rows.iter_mut().enumerate() {
            if columns.iter().all(|&at| other.measures[at].number(row) == 0) {
                continue;
            }
            *own_row = self.row_like(&other, row).ok_or(TooManyRows)?;
            for &at in &columns {
                self.measures[at].merge_cell(*own_row as usize, (&other.measures[at], row), &mut self.memory);
            }
        }
        self.take_readers(other.readers, &own_rows);
        Ok(own_rows)
    }

    /// Returns the row with the key of a row of another partial. It is added if it is new.
    fn row_like(&mut self, other: &Self, row: usize) -> Option<u32> {
        let mut key: SmallVec<u32, 4> = SmallVec::new();
        for (at, GroupColumn { values, ids }) in other.groups.iter().enumerate() {
            key.push(self.intern(at, values.get(ids[row]), values.hash_of(ids[row]))?);
        }
        let own_row = Some(self.row(other.time[row], &key)).filter(|&row| row != NO_ROW)?;
        self.fit_measures();
        Some(own_row)
    }

    /// Drops all active visitors, and the readers whose latest event is before `start`.
    pub(super) fn begin_window(&mut self, start: EventTime, query: &Query) {
        if let Some(column) = visitors_column(query).map(|at| &mut self.measures[at]) {
            self.memory.subtract(column.sketch_bytes());
            column.resize(0);
        }
        self.fit_measures();
        self.drop_readers_before(first_order(start));
    }
}

/// Returns the position of `active` among the columns.
pub(super) fn visitors_column(query: &Query) -> Option<usize> {
    query.columns.iter().position(|column| *column.cell_aggregate() == Aggregate::Active)
}

fn interval_at(time: EventTime) -> u32 {
    (time.as_unix_ms() / INTERVAL_MS) as u32
}
