//! The rows of a kept partial that its receiver has, and the rows that a truncated list must add.
//!
//! Of such a list, the receiver has the first rows of each ranking, and each row that has passed the last of those. So only changed rows are
//! compared, each with one other. A row that was sent stays exact, even if it falls behind.

use super::{Growth, Partial, PartialFacts};
use crate::data::frames::measure::{MeasureColumn, NO_ROW};
use crate::query::statistic::{order_key, read};
use crate::query::{Field, Query};
use std::collections::BTreeMap;

/// Rows that a short list counts beyond its limit.
const SPARE_ROWS: usize = 8;
/// Multiple of a list's length beyond which the receiver starts again.
const MAX_SURPLUS: usize = 4;

/// The rows have numbers in the order in which they were sent.
#[derive(Debug)]
pub(super) struct SentRows {
    pub(super) facts: PartialFacts,
    len: u32,
    /// Not set if the receiver has all rows, in their own order.
    ranking: Option<Ranking>,
    /// With a ranking, by row: its number, or [`NO_ROW`].
    numbers: Vec<u32>,
}

#[derive(Debug)]
struct Ranking {
    /// The first rows, ascending.
    top: Vec<u32>,
    /// By time step that was cut. All rows that are not sent are behind it, and those of `top` are not.
    floors: BTreeMap<u32, Rank>,
    salted_urls: usize,
    /// Changes of rows since the ranking. As many as there are rows pay for the next one.
    changes: usize,
}

/// Place in the order of a query. The groups of the row break a tie.
#[derive(Clone, Copy, Debug)]
struct Rank {
    key: u64,
    row: u32,
}

impl SentRows {
    pub(super) fn all(all: &Partial) -> Self {
        Self { facts: all.facts.clone(), len: all.len() as u32, ranking: None, numbers: Vec::new() }
    }

    pub(super) fn first(all: &Partial, top: Vec<u32>, query: &Query) -> Self {
        let mut sent = Self { len: 0, numbers: vec![NO_ROW; all.len()], ..Self::all(all) };
        sent.append(&top);
        Self { ranking: Some(Ranking::new(all, top, query)), ..sent }
    }

    pub(super) fn number(&self, row: u32) -> Option<u32> {
        let number = if self.ranking.is_some() { *self.numbers.get(row as usize)? } else { row };
        (number < self.len).then_some(number)
    }

    /// Returns the rows that the receiver needs now, and gives them the next numbers. Returns `None` if it would have too many.
    pub(super) fn admit(&mut self, all: &Partial, growth: &Growth, query: &Query) -> Option<Vec<u32>> {
        let Some(ranking) = &mut self.ranking else {
            let known = std::mem::replace(&mut self.len, all.len() as u32);
            return Some((known..self.len).collect());
        };
        self.numbers.resize(all.len(), NO_ROW);
        let is_new = |row: &u32| self.numbers[*row as usize] == NO_ROW;
        let changed = growth.rows.iter().copied();
        let mut entering: Vec<u32> =
            changed.filter(|row| is_new(row) && !ranking.cuts(all, *row, query)).collect();
        ranking.changes += growth.rows.len();
        let is_due = entering.len() > ranking.length(query) / 4
            || !entering.is_empty() && ranking.changes >= all.len();
        if is_due || !ranking.holds(all, growth, query) {
            *ranking = Ranking::new(all, all.top_rows(u32::MAX, query), query);
            entering = ranking.top.iter().copied().filter(is_new).collect();
        }
        let most = MAX_SURPLUS * ranking.length(query);
        self.append(&entering);
        (self.len as usize <= most).then_some(entering)
    }

    fn append(&mut self, rows: &[u32]) {
        for &row in rows {
            self.numbers[row as usize] = self.len;
            self.len += 1;
        }
    }
}

impl Ranking {
    fn new(all: &Partial, mut top: Vec<u32>, query: &Query) -> Self {
        top.sort_unstable();
        let mut steps: BTreeMap<u32, (usize, Rank)> = BTreeMap::new();
        for &row in top.iter().filter(|&&row| !all.is_spread_row(row, query)) {
            let rank = all.rank(row, query);
            let (rows, last) = steps.entry(all.time[row as usize]).or_insert((0, rank));
            *rows += 1;
            if all.is_behind(rank, *last) {
                *last = rank;
            }
        }
        let full = steps.into_iter().filter(|(_, (rows, _))| *rows >= query.limit);
        let floors = full.map(|(step, (_, last))| (step, last)).collect();
        Self { top, floors, salted_urls: all.salted_urls.len(), changes: 0 }
    }

    fn length(&self, query: &Query) -> usize {
        query.limit.max(self.top.len()) + SPARE_ROWS
    }

    fn cuts(&self, all: &Partial, row: u32, query: &Query) -> bool {
        let floor = self.floors.get(&all.time[row as usize]);
        floor.is_some_and(|&floor| all.is_behind(all.rank(row, query), floor))
            && !all.is_spread_row(row, query)
    }

    /// Returns false if the receiver may need a row that has not changed.
    fn holds(&self, all: &Partial, growth: &Growth, query: &Query) -> bool {
        let only_grows = query.derived_order.is_none()
            && matches!(all.measures[query.order_column()], MeasureColumn::Integers(_));
        let has_fallen = |row: &u32| self.top.binary_search(row).is_ok() && self.cuts(all, *row, query);
        growth.window.is_none()
            && all.salted_urls.len() == self.salted_urls
            && (only_grows || !growth.rows.iter().any(has_fallen))
    }
}

impl Partial {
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

    fn is_spread_row(&self, row: u32, query: &Query) -> bool {
        let mut urls = query.group_by.iter().zip(&self.groups).filter(|(field, _)| **field == Field::Url);
        self.has_spread_rows(query)
            && urls.any(|(_, urls)| self.is_spread(urls.values.get(urls.ids[row as usize]), query))
    }
}
