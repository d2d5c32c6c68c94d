//! Values that the views of a page have.
//!
//! Owns: the proof that all views agree on a fact. Nearly all do, and then no reader needs to be counted.
//! Does not own: the choice among values that differ (`rule`).

use super::{ByFact, Fact};
use crate::data::events::list::MAX_GROUPED_ITEMS;
use std::collections::BTreeMap;

/// Most rows that the authors or the tags of one view have, with `(other)`.
const MAX_VALUES: usize = MAX_GROUPED_ITEMS + 1;

#[derive(Debug, Default)]
pub(super) struct Variants {
    values: ByFact<Vec<String>>,
    /// Views by the positions of an author and a tag. A view counts in each of its pairs.
    pairs: BTreeMap<(usize, usize), u64>,
    /// All views, if [`needs_views`](Self::needs_views).
    views: u64,
    /// Views without any fact.
    blanks: u64,
    are_too_many: bool,
    has_empty_row: bool,
}

impl Variants {
    pub(super) fn add_row(&mut self, row: ByFact<&str>, views: u64) {
        if self.are_too_many {
            return;
        }
        self.has_empty_row |= row.iter().all(|value| value.is_empty());
        let mut positions = [0; Fact::ALL.len()];
        for ((values, value), position) in self.values.iter_mut().zip(row).zip(&mut positions) {
            *position = values.iter().position(|known| known == value).unwrap_or(values.len());
            if *position == values.len() {
                values.push(value.to_owned());
                self.are_too_many |= values.len() > MAX_VALUES;
            }
        }
        let pair = (positions[Fact::Author as usize], positions[Fact::Tag as usize]);
        let sum = self.pairs.entry(pair).or_default();
        *sum = sum.saturating_add(views);
    }

    /// Notes that rows are missing, so that nothing is proven.
    pub(super) fn give_up(&mut self) {
        self.are_too_many = true;
    }

    /// Returns true if only the number of all views tells co-authors from a corrected name.
    pub(super) fn needs_views(&self) -> bool {
        self.pairs.len() > 1 && !self.are_too_many
    }

    /// Returns false if each view states one of the wanted facts.
    pub(super) fn may_have_blanks(&self) -> bool {
        self.has_empty_row || self.are_too_many
    }

    pub(super) fn add_views(&mut self, views: u64) {
        self.views = self.views.saturating_add(views);
    }

    pub(super) fn add_blanks(&mut self, views: u64) {
        self.blanks = self.blanks.saturating_add(views);
    }

    pub(super) fn are_all_blanks(&self) -> bool {
        let has_no_value = self.has_empty_row && self.values.iter().flatten().all(String::is_empty);
        has_no_value && !self.are_too_many && self.blanks == self.most_views()
    }

    /// Returns an upper bound on the views.
    pub(super) fn most_views(&self) -> u64 {
        self.pairs.values().copied().fold(0, u64::saturating_add)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.pairs.is_empty() && !self.are_too_many
    }

    /// Returns the values of a fact if all views have the same.
    pub(super) fn agreed(&self, fact: Fact) -> Option<&[String]> {
        let values = self.values[fact as usize].as_slice();
        let agree = values.len() <= 1
            || (fact.list().is_some() && self.pairs.values().all(|&views| views == self.views));
        (agree && !self.are_too_many).then_some(values)
    }
}
