//! The first rows of a growing partial.
//!
//! A row that has not changed cannot enter the list, unless another one falls to its end. Only then are all rows compared again.

use super::compare_rows;
use crate::query::Query;
use crate::query::partial::{Partial, select_top};
use crate::query::statistic::{order_key, read};

#[derive(Debug, Default)]
pub(super) struct Ranking {
    /// The first rows of each time step, in their order.
    pub(super) first: Vec<Ranked>,
    /// By row.
    pub(super) keys: Vec<u64>,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Ranked {
    pub(super) row: u32,
    /// Position in the last answer; `None` if the row has changed since.
    pub(super) shown_at: Option<u32>,
    /// Differs from the key that selects the row if an estimate has given way to a bound.
    pub(super) shown_key: u64,
}

impl Ranked {
    fn changed(row: u32) -> Self {
        Self { row, shown_at: None, shown_key: 0 }
    }
}

impl Ranking {
    pub(super) fn new(partial: &Partial, query: &Query) -> Self {
        let mut ranking = Self { first: Vec::new(), keys: partial.order_keys(query) };
        ranking.select(partial, query.limit);
        ranking
    }

    /// Moves these rows to their places. They may repeat.
    pub(super) fn update(&mut self, mut changed: Vec<u32>, partial: &Partial, query: &Query) {
        let is_cut = self.first.len() < self.keys.len();
        self.keys.resize(partial.len(), 0);
        let mut is_changed = vec![false; partial.len()];
        changed.retain(|&row| !std::mem::replace(&mut is_changed[row as usize], true));
        let mut moved = Vec::with_capacity(changed.len());
        let mut has_fallen = false;
        let floor = self.floor(partial, query.limit);
        self.first.retain_mut(|ranked| {
            let row = ranked.row as usize;
            if !std::mem::take(&mut is_changed[row]) {
                return true;
            }
            ranked.shown_at = None;
            let key = key_of(partial, query, row);
            let before = std::mem::replace(&mut self.keys[row], key);
            has_fallen |=
                key < before && floor.is_none_or(|(step, least)| key <= least || step != partial.time[row]);
            moved.extend((key != before).then_some(ranked.row));
            key == before
        });
        for row in changed.into_iter().filter(|&row| is_changed[row as usize]) {
            let key = key_of(partial, query, row as usize);
            self.keys[row as usize] = key;
            if has_fallen
                || floor.is_none_or(|(step, least)| key >= least || step != partial.time[row as usize])
            {
                moved.push(row);
            }
        }
        if has_fallen && is_cut {
            self.select(partial, query.limit);
        } else if !moved.is_empty() {
            self.insert(moved, partial, query.limit);
        }
    }

    /// Returns the last time step and the key of its last row, if it is full.
    fn floor(&self, partial: &Partial, limit: usize) -> Option<(u32, u64)> {
        let last = self.first.last()?.row as usize;
        let top = self.first[self.first.len().checked_sub(limit)?].row as usize;
        (partial.time[top] == partial.time[last]).then_some((partial.time[last], self.keys[last]))
    }

    fn select(&mut self, partial: &Partial, limit: usize) {
        let mut rows: Vec<u32> = (0..partial.len() as u32).collect();
        rows.sort_by_key(|&row| partial.time[row as usize]);
        let mut top = Vec::new();
        for step in rows.chunk_by_mut(|&a, &b| partial.time[a as usize] == partial.time[b as usize]) {
            top.extend_from_slice(select_top(step, limit, &self.keys, |a, b| partial.compare_groups(a, b)));
        }
        self.first.clear();
        self.insert(top, partial, limit);
    }

    fn insert(&mut self, mut rows: Vec<u32>, partial: &Partial, limit: usize) {
        let compare = |a: u32, b: u32| compare_rows(partial, a, b, |row| self.keys[row as usize]);
        rows.sort_unstable_by(|&a, &b| compare(a, b));
        let mut all = Vec::with_capacity(self.first.len() + rows.len());
        let mut rest = self.first.as_slice();
        for row in rows {
            let (before, after) =
                rest.split_at(rest.partition_point(|other| compare(other.row, row).is_lt()));
            all.extend_from_slice(before);
            all.push(Ranked::changed(row));
            rest = after;
        }
        all.extend_from_slice(rest);
        self.first.clear();
        for step in all.chunk_by(|a, b| partial.time[a.row as usize] == partial.time[b.row as usize]) {
            self.first.extend_from_slice(&step[..limit.min(step.len())]);
        }
    }
}

fn key_of(partial: &Partial, query: &Query, row: usize) -> u64 {
    let measure = &query.measures[query.order_by];
    match &query.derived_order {
        Some(derived) => derived.order_key(partial, query, row),
        None => order_key(read(&partial.measures[measure.column], row, measure.statistic)),
    }
}
