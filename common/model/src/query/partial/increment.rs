//! Increments: the changes of a node's partial, as bytes that a coordinator adds to its merged rows.
//!
//! ```text
//! increment = window, newest event, gain of each counter of the facts, entries
//! entry     = GAIN number cells | ROW step texts cells | VISITORS number cell | READER hash order count numbers
//! ```
//!
//! Integers are varints, times are milliseconds plus one or 0, and texts and sketches follow their lengths. A row is named by its number among those
//! that the node has sent. With a window, the receiver first drops all active visitors, and the readers from before its start.

use super::window::visitors_column;
use super::{Growth, Partial, PartialFacts, Sighting};
use crate::data::allowance::MemoryMeter;
use crate::data::frames::dictionary::hash_text;
use crate::data::frames::measure::distribution::Distribution;
use crate::data::frames::measure::moments::Moments;
use crate::data::frames::measure::unique::Unique;
use crate::data::frames::measure::{MeasureColumn, NO_ROW};
use crate::data::time::EventTime;
use crate::data::wire::{put_varint, take_bytes, take_varint};
use crate::query::Query;
use smallvec::SmallVec;

const GAIN: u8 = 0;
const ROW: u8 = 1;
const VISITORS: u8 = 2;
const READER: u8 = 3;

/// Room that most increments do not exceed.
const USUAL_BYTES: usize = 2 << 10;

/// The merged row for each row that one node has sent.
#[derive(Clone, Debug, Default)]
pub struct FollowedRows {
    pub(super) rows: Vec<u32>,
}

impl FollowedRows {
    /// Returns the size on the heap in bytes.
    pub fn heap_bytes(&self) -> usize {
        self.rows.capacity() * size_of::<u32>()
    }

    fn take_row(&self, input: &mut &[u8]) -> Option<u32> {
        self.rows.get(usize::try_from(take_varint(input)?).ok()?).copied()
    }
}

/// Rows that increments have changed or added.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChangedRows {
    /// These rows, which may repeat.
    Some(Vec<u32>),
    /// Any row.
    All,
}

pub(super) struct IncrementWriter<'a> {
    all: &'a Partial,
    out: Vec<u8>,
    sketch: Vec<u8>,
}

impl<'a> IncrementWriter<'a> {
    /// Brings the receiver's facts up to date. Returns `None` if more than their numbers have changed.
    pub(super) fn new(all: &'a Partial, growth: &Growth, sent: &mut PartialFacts) -> Option<Self> {
        let mut out = Vec::with_capacity(USUAL_BYTES);
        let facts = &all.facts;
        for time_ms in [growth.window.map(|start| start.as_unix_ms()), facts.newest_event_ms] {
            put_varint(time_ms.map_or(0, |ms| (ms as u64).wrapping_add(1)), &mut out);
        }
        sent.newest_event_ms = facts.newest_event_ms;
        let totals = [facts.late, facts.rejected, facts.rows_scanned, facts.rollups_from_memory];
        for (known, total) in counters(sent).into_iter().zip(totals) {
            put_varint(total.checked_sub(std::mem::replace(known, total))?, &mut out);
        }
        (*sent == *facts).then_some(Self { all, out, sketch: Vec::new() })
    }

    pub(super) fn add_gain(&mut self, number: u32, gains: &[MeasureColumn], at: usize) {
        self.begin(GAIN, number.into());
        self.put_cells(gains, at);
    }

    pub(super) fn add_row(&mut self, row: usize) {
        let all = self.all;
        self.begin(ROW, all.time[row].into());
        for group in &all.groups {
            put_bytes(group.values.get(group.ids[row]).as_bytes(), &mut self.out);
        }
        self.put_cells(&all.measures, row);
    }

    pub(super) fn add_visitors(&mut self, number: u32, column: &MeasureColumn, row: usize) {
        self.begin(VISITORS, number.into());
        self.put_cell(column, row);
    }

    pub(super) fn add_reader(&mut self, seen: Sighting, numbers: &[u32]) {
        self.begin(READER, seen.reader);
        put_varint(seen.order, &mut self.out);
        put_varint(numbers.len() as u64, &mut self.out);
        for &number in numbers {
            put_varint(number.into(), &mut self.out);
        }
    }

    pub(super) fn finish(self) -> Vec<u8> {
        self.out
    }

    fn begin(&mut self, entry: u8, first: u64) {
        self.out.push(entry);
        put_varint(first, &mut self.out);
    }

    /// The receiver counts the readers itself.
    fn put_cells(&mut self, columns: &[MeasureColumn], row: usize) {
        for (at, column) in columns.iter().enumerate() {
            if self.all.readers.column != Some(at) {
                self.put_cell(column, row);
            }
        }
    }

    fn put_cell(&mut self, column: &MeasureColumn, row: usize) {
        self.sketch.clear();
        match column {
            MeasureColumn::Integers(sums) => return put_varint(sums[row], &mut self.out),
            MeasureColumn::Uniques(sets) => sets[row].encode(&mut self.sketch),
            MeasureColumn::Distributions(values) => values[row].encode(&mut self.sketch),
            MeasureColumn::Moments(_, values) => values[row].encode(&mut self.sketch),
        }
        put_bytes(&self.sketch, &mut self.out);
    }
}

impl Partial {
    /// Like [`merge`](Self::merge), for the whole of a node that will send increments.
    pub fn merge_followed(&mut self, whole: &Self) -> FollowedRows {
        let mut waiting = self.pending_hashes();
        let rows = self.merge_waiting(whole, &mut waiting);
        self.finish(waiting);
        FollowedRows { rows: rows.ok().filter(|_| !self.is_over_limit()).unwrap_or_default() }
    }

    /// Adds the increments of all nodes for one time. That of a node without a change is empty. Rows keep their positions.
    ///
    /// Returns `None` if an increment is malformed, the rows exceed the limit, or the nodes have different windows. The partial is useless then.
    pub fn add_increments<'a>(
        &mut self,
        query: &Query,
        nodes: impl IntoIterator<Item = (&'a mut FollowedRows, &'a [u8])>,
    ) -> Option<ChangedRows> {
        let mut changed = Vec::new();
        let mut window = None;
        let readers = self.readers.column.map(|at| (at, self.measures[at].clone(), self.len() as u32));
        for (at, (followed, mut input)) in nodes.into_iter().enumerate() {
            let own_window = if input.is_empty() { None } else { self.read_head(&mut input)? };
            if let (0, Some(start)) = (at, own_window) {
                self.begin_window(start, query);
                window = own_window;
            }
            if own_window != window {
                return None;
            }
            self.read_entries(input, followed, &mut changed, query)?;
        }
        // A reader who moves also changes a row that no increment names.
        if let Some((at, before, rows)) = readers {
            changed.extend(
                (0..rows)
                    .filter(|&row| before.number(row as usize) != self.measures[at].number(row as usize)),
            );
        }
        (!self.is_over_limit()).then_some(if window.is_some() {
            ChangedRows::All
        } else {
            ChangedRows::Some(changed)
        })
    }

    /// Adds the facts, and returns the start of the window if that has moved.
    fn read_head(&mut self, input: &mut &[u8]) -> Option<Option<EventTime>> {
        let [window_ms, newest_ms] =
            [take_varint(input)?, take_varint(input)?].map(|time| time.checked_sub(1).map(|ms| ms as i64));
        self.facts.newest_event_ms = self.facts.newest_event_ms.max(newest_ms);
        for counter in counters(&mut self.facts) {
            *counter = counter.saturating_add(take_varint(input)?);
        }
        Some(window_ms.map(EventTime::from_unix_ms))
    }

    fn read_entries(
        &mut self,
        mut entries: &[u8],
        followed: &mut FollowedRows,
        changed: &mut Vec<u32>,
        query: &Query,
    ) -> Option<()> {
        let input = &mut entries;
        changed.reserve(followed.rows.len().min(input.len()));
        while let Some(&entry) = input.split_off_first() {
            match entry {
                GAIN | ROW => {
                    let row = if entry == GAIN {
                        followed.take_row(input)?
                    } else {
                        self.read_key(input, followed)?
                    };
                    changed.push(row);
                    for (at, column) in self.measures.iter_mut().enumerate() {
                        if self.readers.column != Some(at) {
                            column.read_cell(row as usize, input, &mut self.memory)?;
                        }
                    }
                }
                VISITORS => {
                    let row = followed.take_row(input)?;
                    self.measures[visitors_column(query)?].read_cell(
                        row as usize,
                        input,
                        &mut self.memory,
                    )?;
                }
                READER => {
                    let seen = Sighting { reader: take_varint(input)?, order: take_varint(input)? };
                    let mut rows: SmallVec<u32, 4> = SmallVec::new();
                    for _ in 0..take_varint(input)? {
                        rows.push(followed.take_row(input)?);
                    }
                    self.place_reader(seen, rows.into_iter()).ok()?;
                }
                _ => return None,
            }
        }
        Some(())
    }

    /// Returns the row for one that the node sends for the first time.
    fn read_key(&mut self, input: &mut &[u8], followed: &mut FollowedRows) -> Option<u32> {
        let step = u32::try_from(take_varint(input)?).ok()?;
        let mut key: SmallVec<u32, 4> = SmallVec::new();
        for group in 0..self.groups.len() {
            let text = std::str::from_utf8(take_bytes(input)?).ok()?;
            key.push(self.intern(group, text, hash_text(text))?);
        }
        let row = Some(self.row(step, &key)).filter(|&row| row != NO_ROW)?;
        self.fit_measures();
        followed.rows.push(row);
        Some(row)
    }
}

impl MeasureColumn {
    /// Adds a row of another column to a row of this one.
    pub(super) fn merge_cell(&mut self, row: usize, (other, at): (&Self, usize), memory: &mut MemoryMeter) {
        match (self, other) {
            (Self::Integers(sums), Self::Integers(new)) => sums[row] = sums[row].saturating_add(new[at]),
            (Self::Uniques(sets), Self::Uniques(new)) => {
                memory.track(&mut sets[row], Unique::heap_bytes, |set| set.merge(&new[at]));
            }
            (Self::Distributions(values), Self::Distributions(new)) => {
                memory.track(&mut values[row], Distribution::heap_bytes, |all| all.merge(&new[at]));
            }
            (Self::Moments(_, values), Self::Moments(_, new)) => {
                memory.track(&mut values[row], Moments::heap_bytes, |all| all.merge(&new[at]));
            }
            _ => unreachable!("columns of one measure have one kind"),
        }
    }

    /// The same for an encoded cell.
    fn read_cell(&mut self, row: usize, input: &mut &[u8], memory: &mut MemoryMeter) -> Option<()> {
        match self {
            Self::Integers(sums) => sums[row] = sums[row].saturating_add(take_varint(input)?),
            Self::Uniques(sets) => {
                let new = Unique::decode(take_bytes(input)?)?;
                memory.track(&mut sets[row], Unique::heap_bytes, |set| set.merge(&new));
            }
            // A funnel does not follow increments.
            Self::Moments(..) => return None,
            Self::Distributions(values) => {
                let new = Distribution::decode(take_bytes(input)?)?;
                memory.track(&mut values[row], Distribution::heap_bytes, |all| all.merge(&new));
            }
        }
        Some(())
    }
}

fn counters(facts: &mut PartialFacts) -> [&mut u64; 4] {
    [&mut facts.late, &mut facts.rejected, &mut facts.rows_scanned, &mut facts.rollups_from_memory]
}

fn put_bytes(bytes: &[u8], out: &mut Vec<u8>) {
    put_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}
