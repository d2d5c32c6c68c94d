//! A partial that follows new events.

use super::increment::IncrementWriter;
use super::sent::SentRows;
use super::window::{RecentVisitors, visitors_column};
use super::{Partial, TooManyRows};
use crate::data::allowance::{Allowance, Stopped};
use crate::data::frames::active::window_start;
use crate::data::frames::dictionary::mix;
use crate::data::frames::frame::Frame;
use crate::data::frames::measure::{MeasureColumn, NO_ROW};
use crate::data::time::{EventTime, Granularity};
use crate::query::Query;
use crate::query::scan::{RowScan, ScanKind};
use hashbrown::HashTable;
use std::mem::{replace, take};

/// Rows for which a growth makes room at once.
const USUAL_ROWS: usize = 224;

/// All rows of a node's part of a live answer.
#[derive(Debug)]
pub struct KeptPartial {
    rows: Partial,
    /// Not set until a receiver has got the whole.
    sent: Option<SentRows>,
    /// Not set until the window of `active` has moved.
    visitors: Option<RecentVisitors>,
}

/// Changes of a kept partial in one update.
#[derive(Debug, Default)]
pub struct Growth {
    /// Rows that have gained events.
    pub(super) rows: Vec<u32>,
    /// Positions in `rows`.
    index: HashTable<u32>,
    /// Gains, by position in `rows`.
    pub(crate) measures: Vec<MeasureColumn>,
    /// Readers who have a later event.
    pub(super) readers: Vec<u64>,
    /// New start of the window of `active`.
    pub(super) window: Option<EventTime>,
}

/// Records that a scan keeps while it adds to a kept partial.
#[derive(Debug)]
pub(crate) struct GrowthLog<'a> {
    pub(crate) growth: &'a mut Growth,
    pub(crate) visitors: Option<&'a mut RecentVisitors>,
}

impl Growth {
    /// Returns the position of each row, which is added if it is new.
    pub(crate) fn positions(&mut self, targets: &[u32]) -> Vec<u32> {
        let Self { rows, index, measures, .. } = self;
        let room = targets.len().min(USUAL_ROWS);
        rows.reserve(room);
        index.reserve(room, |&at| mix(rows[at as usize].into()));
        let position = |&row: &u32| {
            if row == NO_ROW {
                return NO_ROW;
            }
            if let Some(&at) = index.find(mix(row.into()), |&at| rows[at as usize] == row) {
                return at;
            }
            let new = rows.len() as u32;
            rows.push(row);
            index.insert_unique(mix(row.into()), new, |&at| mix(rows[at as usize].into()));
            new
        };
        let positions = targets.iter().map(position).collect();
        for column in measures {
            column.resize(rows.len());
        }
        positions
    }
}

impl KeptPartial {
    /// Keeps a partial that was not cut. From now on the caller reserves its memory.
    pub fn new(mut rows: Partial) -> Self {
        // An allowance without limits refuses nothing.
        _ = rows.charge_to(&Allowance::default());
        Self { rows, sent: None, visitors: None }
    }

    /// Returns all rows. They are useless once they are [over the limit](Partial::is_over_limit).
    pub fn rows(&self) -> &Partial {
        &self.rows
    }

    /// Returns the approximate size in memory.
    pub fn bytes(&self) -> usize {
        self.rows.counted_bytes() + self.visitors.as_ref().map_or(0, RecentVisitors::bytes)
    }

    /// Returns the rows for a receiver that has none. Later increments add to these.
    ///
    /// # Errors
    /// If the allowance refuses the copy.
    pub fn whole(&mut self, query: &Query, allowance: &Allowance) -> Result<Partial, Stopped> {
        if !query.can_be_cut() {
            self.sent = Some(SentRows::all(&self.rows));
            return self.rows.copy_within(allowance);
        }
        // The size of the first rows is known only afterwards.
        let at_most = allowance.reserve(self.rows.counted_bytes())?;
        let top = self.rows.top_rows(u32::MAX, query);
        let mut first = self.rows.pick(&top);
        self.sent = Some(SentRows::first(&self.rows, top, query));
        drop(at_most);
        first.charge_to(allowance)?;
        Ok(first)
    }

    /// Adds further events. Also returns the numbers of their values.
    pub fn scan(&mut self, frames: &[&Frame], query: &Query, allowance: &Allowance) -> Growth {
        let known_frames = take(&mut self.rows.facts.rollups_from_memory);
        self.rows.readers.moved = Some(Vec::new());
        let mut growth = self.run(RowScan::new(ScanKind::All, query, allowance), frames);
        growth.readers = self.rows.readers.moved.take().unwrap_or_default();
        for (column, gains) in self.rows.measures.iter_mut().zip(&growth.measures) {
            for (at, &row) in growth.rows.iter().enumerate() {
                column.merge_cell(row as usize, (gains, at), &mut self.rows.memory);
            }
        }
        // The new events are in frames that have mostly been counted.
        self.rows.facts.rollups_from_memory = self.rows.facts.rollups_from_memory.max(known_frames);
        growth
    }

    /// Lets a scan find and add rows, within its allowance. Their gains are only in the result.
    fn run(&mut self, scan: RowScan<'_>, frames: &[&Frame]) -> Growth {
        let mut growth = Growth::default();
        let log = GrowthLog { growth: &mut growth, visitors: self.visitors.as_mut() };
        let earlier = replace(&mut self.rows.memory, scan.allowance.meter());
        scan.grow(&mut self.rows, frames, log);
        let added = replace(&mut self.rows.memory, earlier);
        _ = self.rows.memory.add(added.bytes());
        self.rows.over_limit |= added.allowance().is_stopped();
        growth
    }

    /// Adds the rows of further events, and returns their [increment](Self::increment).
    pub fn add(&mut self, new: &Partial, query: &Query) -> Option<Vec<u8>> {
        self.visitors = None;
        self.rows.readers.moved = Some(Vec::new());
        let rows = self.rows.merge_followed(new).rows;
        let readers = self.rows.readers.moved.take().unwrap_or_default();
        // An increment has no packed pages.
        self.sent = Some(self.sent.take().filter(|_| new.pages.is_empty())?);
        self.increment(&Growth { rows, readers, measures: new.measures.clone(), ..Growth::default() }, query)
    }

    /// Adapts the rows to a query whose range has moved. The receiver then needs the whole.
    pub fn move_to(&mut self, query: &Query) {
        self.sent = None;
        self.rows.move_to(query);
    }

    /// Takes the active visitors and the readers from the partial of an earlier range. The own rows were read without them.
    ///
    /// # Errors
    /// If the rows exceed the limit.
    pub fn take_window(&mut self, earlier: Self, query: &Query) -> Result<(), TooManyRows> {
        let own_rows = self.rows.take_window(earlier.rows, query)?;
        self.visitors = earlier.visitors.map(|visitors| visitors.in_rows(&own_rows));
        Ok(())
    }

    /// Returns true if the window can move only after [`recall_visitors`](Self::recall_visitors) for all of its frames.
    pub fn lacks_visitors(&self, query: &Query) -> bool {
        self.visitors.is_none() && visitors_column(query).is_some()
    }

    /// Notes the times of the active visitors in a frame whose events the rows already have.
    pub fn recall_visitors(&mut self, frame: &Frame, query: &Query, allowance: &Allowance) {
        let facts = take(&mut self.rows.facts);
        self.visitors.get_or_insert_default();
        self.run(RowScan::new(ScanKind::Active, query, allowance), &[frame]);
        self.rows.facts = facts;
    }

    /// Drops the visitors and readers who are no longer active at the time of the query. All rows stay.
    pub fn move_window(&mut self, query: &Query, growth: &mut Growth) {
        let start = window_start(query.as_of);
        growth.window = Some(start);
        self.rows.begin_window(start, query);
        if let Some(column) = visitors_column(query) {
            self.visitors.get_or_insert_default().refill(start, &mut self.rows, column);
        }
    }

    /// Returns the [increment](Partial::add_increments) for a receiver that has all earlier ones, or `None` if it needs the [whole](Self::whole).
    pub fn increment(&mut self, growth: &Growth, query: &Query) -> Option<Vec<u8>> {
        let all = &self.rows;
        let mut sent = self.sent.take().filter(|_| !all.is_over_limit())?;
        let mut writer = IncrementWriter::new(all, growth, &mut sent.facts)?;
        for (at, &row) in growth.rows.iter().enumerate() {
            if let Some(number) = sent.number(row) {
                writer.add_gain(number, &growth.measures, at);
            }
        }
        for row in sent.admit(all, growth, query)? {
            writer.add_row(row as usize);
        }
        if let Some(column) = growth.window.and(visitors_column(query)) {
            for row in 0..all.len() {
                if let Some(number) = sent.number(row as u32) {
                    writer.add_visitors(number, &all.measures[column], row);
                }
            }
        }
        // Such a list is never cut, so the receiver has the same numbers for its rows.
        for (seen, rows) in growth.readers.iter().filter_map(|&reader| all.readers.find(reader)) {
            writer.add_reader(seen, rows);
        }
        self.sent = Some(sent);
        Some(writer.finish())
    }
}

impl Partial {
    /// Adapts the rows to a query whose range has moved: without steps, their time is its start.
    pub fn move_to(&mut self, query: &Query) {
        let start = query.step_of(query.from);
        if query.granularity == Granularity::All && self.time.first().is_some_and(|&time| time != start) {
            self.time.fill(start);
            self.index_rows();
        }
    }
}
