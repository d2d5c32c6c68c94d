//! A partial that follows new events, and the part of it that its receiver has.
//!
//! Owns: the increments that keep the receiver's rows exact, and the choice of these rows.
//! Does not own: finding the new events (`tidemark-node`).
//!
//! Of a list that can be cut, the receiver has the first rows of the last ranking, and each row that has since passed the last of those. So only
//! changed rows are compared, each with one other. The list is ranked again when the receiver has a quarter too many rows.

use super::Partial;
use super::readers::Readers;
use crate::data::allowance::{Allowance, Stopped};
use crate::data::frames::measure::MeasureColumn;
use crate::data::schema::Aggregate;
use crate::data::time::Granularity;
use crate::query::statistic::{order_key, read};
use crate::query::{Field, Query};
use std::collections::BTreeMap;

/// Rows that a short list may gain beyond its quarter.
const SPARE_ROWS: usize = 8;

/// All rows of a node's part of a live answer.
#[derive(Debug)]
pub struct KeptPartial {
    rows: Partial,
    /// Not set if the receiver has all rows.
    sent: Option<SentRows>,
}

#[derive(Debug)]
struct SentRows {
    /// By row.
    is_sent: Vec<bool>,
    /// Rows that may still be added.
    room: usize,
    /// By time step that was cut. All rows that are not sent are behind it, and as many as the limit are not.
    floors: BTreeMap<u32, Rank>,
    salted_urls: usize,
}

/// Place in the order of a query. The groups of the row break a tie.
#[derive(Clone, Copy, Debug)]
struct Rank {
    key: u64,
    row: u32,
}

impl KeptPartial {
    /// Keeps a partial that was not cut. From now on the caller reserves its memory.
    pub fn new(mut rows: Partial) -> Self {
        // An allowance without limits refuses nothing.
        _ = rows.charge_to(&Allowance::default());
        Self { rows, sent: None }
    }

    /// Returns all rows.
    pub fn rows(&self) -> &Partial {
        &self.rows
    }

    /// Returns the rows for a receiver that has none. Later increments add to these.
    ///
    /// # Errors
    /// If the allowance refuses the copy.
    pub fn whole(&mut self, query: &Query, allowance: &Allowance) -> Result<Partial, Stopped> {
        if !query.has_shard_local_groups() {
            return self.rows.copy_within(allowance);
        }
        // The size of the first rows is known only afterwards.
        let at_most = allowance.reserve(self.rows.counted_bytes())?;
        let top = self.rows.top_rows(u32::MAX, query);
        self.sent = Some(SentRows::new(&self.rows, &top, query));
        let mut first = self.rows.pick(&top);
        drop(at_most);
        first.charge_to(allowance)?;
        Ok(first)
    }

    /// Adds the scan of further events. Returns the [increment](Partial::add_increment), or `None` if the receiver needs the [whole](Self::whole).
    pub fn add(&mut self, mut new: Partial, query: &Query) -> Option<Partial> {
        // The new events are in frames that have mostly been counted.
        let frames = new.facts.rollups_from_memory.max(self.rows.facts.rollups_from_memory);
        new.facts.merge(&self.rows.facts);
        new.facts.rollups_from_memory = frames;
        let changed = self.rows.add_increment(&new);
        match &mut self.sent {
            _ if self.rows.is_over_limit() => None,
            Some(sent) => sent.increment(&self.rows, new, &changed, query),
            None => Some(new),
        }
    }

    /// Adapts the rows to a query whose range has moved. The receiver then needs the whole.
    pub fn move_to(&mut self, query: &Query) {
        self.rows.move_to(query);
    }

    /// Replaces the visitors of the last five minutes by those of a scan of their buckets. The receiver then needs the whole.
    pub fn renew_active(&mut self, mut scanned: Partial, query: &Query) {
        let columns = self.rows.measures.iter_mut().zip(&mut scanned.measures);
        for ((kept, new), column) in columns.zip(query.columns.iter().cycle()) {
            let dropped = if column.aggregate == Aggregate::Active { kept } else { new };
            *dropped = MeasureColumn::new(column.cell_aggregate());
        }
        scanned.facts = Default::default();
        self.rows.readers = Readers::new(query);
        self.rows.recount();
        self.rows.merge(&scanned);
    }
}

impl SentRows {
    fn new(all: &Partial, top: &[u32], query: &Query) -> Self {
        let mut is_sent = vec![false; all.len()];
        let mut steps: BTreeMap<u32, (usize, Rank)> = BTreeMap::new();
        for &row in top {
            is_sent[row as usize] = true;
            if !all.is_salted(row, query) {
                let rank = all.rank(row, query);
                let (rows, last) = steps.entry(all.time[row as usize]).or_insert((0, rank));
                *rows += 1;
                if all.is_behind(rank, *last) {
                    *last = rank;
                }
            }
        }
        let full = steps.into_iter().filter(|(_, (rows, _))| *rows >= query.limit);
        Self {
            is_sent,
            room: query.limit.max(top.len()) * 5 / 4 + SPARE_ROWS - top.len(),
            floors: full.map(|(step, (_, last))| (step, last)).collect(),
            salted_urls: all.salted_urls.len(),
        }
    }

    /// `changed` has the row of `all` to which each row of `new` was added.
    fn increment(&mut self, all: &Partial, new: Partial, changed: &[u32], query: &Query) -> Option<Partial> {
        if all.salted_urls.len() != self.salted_urls {
            return None;
        }
        let only_grows = query.derived_order.is_none()
            && matches!(all.measures[query.order_column()], MeasureColumn::Integers(_));
        let is_below = |row: u32| {
            let floor = self.floors.get(&all.time[row as usize]);
            floor.is_some_and(|&floor| all.is_behind(all.rank(row, query), floor))
                && !all.is_salted(row, query)
        };
        self.is_sent.resize(all.len(), false);
        let mut grown = Vec::new();
        let mut entered = Vec::new();
        for (at, &row) in (0..).zip(changed) {
            if self.is_sent[row as usize] {
                if !only_grows && is_below(row) {
                    return None;
                }
                grown.push(at);
            } else if !is_below(row) {
                self.is_sent[row as usize] = true;
                entered.push(row);
            }
        }
        self.room = self.room.checked_sub(entered.len())?;
        let mut increment = if grown.len() == new.len() { new } else { new.pick(&grown) };
        if !entered.is_empty() {
            increment.add_increment(&all.pick(&entered));
        }
        Some(increment)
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

    fn rank(&self, row: u32, query: &Query) -> Rank {
        let measure = &query.measures[query.order_by];
        let key = match &query.derived_order {
            Some(derived) => derived.order_key(self, query, row as usize),
            None => order_key(read(&self.measures[measure.column], row as usize, measure.statistic)),
        };
        Rank { key, row }
    }

    fn is_behind(&self, one: Rank, other: Rank) -> bool {
        other.key.cmp(&one.key).then_with(|| self.compare_groups(one.row, other.row)).is_gt()
    }

    fn is_salted(&self, row: u32, query: &Query) -> bool {
        let mut urls = query.group_by.iter().zip(&self.groups).filter(|(field, _)| **field == Field::Url);
        !self.salted_urls.is_empty()
            && urls.any(|(_, urls)| self.salted_urls.contains(urls.values.get(urls.ids[row as usize])))
    }
}
