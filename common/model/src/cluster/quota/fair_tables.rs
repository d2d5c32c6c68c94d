//! Tables in memory, one for each site or token, under a common limit.
//!
//! Owns: the choice of the owner that has to evict.
//! Does not own: the entries and their order (each table). Owners come from settings, so their number is bounded.
//!
//! Invariant: a table within half of an equal share loses nothing. Of the others, the one with the oldest entry evicts, or else the largest.
//! So quiet owners cannot take more than half of the memory from a busy one with unused entries.

use crate::data::time::EventTime;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// Entries of one owner.
pub trait FairTable {
    /// Returns the size, in the unit of the limit.
    fn size(&self) -> usize;

    /// Returns the time of the oldest entry. Tables whose entries expire soon need not tell it.
    fn oldest(&self) -> Option<EventTime> {
        None
    }

    /// Removes at least one entry. Removing many spreads the cost of choosing the table.
    fn make_room(&mut self);
}

/// Tables by owner.
#[derive(Debug)]
pub struct FairTables<T> {
    tables: BTreeMap<String, T>,
    empty_table: fn() -> T,
    size: usize,
    limit: usize,
}

impl<T: FairTable> FairTables<T> {
    /// Creates tables whose sizes add up to at most `limit`.
    pub fn new(limit: usize, empty_table: fn() -> T) -> Self {
        Self { tables: BTreeMap::new(), empty_table, size: 0, limit }
    }

    /// Returns true if no table has an entry.
    pub fn is_empty(&self) -> bool {
        self.size == 0
    }

    /// Returns the size of all tables.
    pub fn size(&self) -> usize {
        self.size
    }

    /// Returns the table of an owner. It can be empty.
    pub fn get(&self, owner: &str) -> Option<&T> {
        self.tables.get(owner)
    }

    /// Returns the owners with their tables.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&str, &T)> {
        self.tables.iter().map(|(owner, table)| (owner.as_str(), table))
    }

    /// Changes the table of an owner, and then evicts until all tables fit.
    pub fn update<R>(&mut self, owner: &str, change: impl FnOnce(&mut T) -> R) -> R {
        let table = match self.tables.get_mut(owner) {
            Some(table) => table,
            None => self.tables.entry(owner.to_owned()).or_insert_with(self.empty_table),
        };
        let before = table.size();
        let result = change(table);
        self.size = self.size + table.size() - before;
        while self.size > self.limit {
            let protected = self.limit / 2 / self.tables.len();
            let large = self.tables.values_mut().filter(|table| table.size() > protected);
            let Some(table) = large.min_by_key(|table| (table.oldest(), Reverse(table.size()))) else {
                break;
            };
            let before = table.size();
            table.make_room();
            self.size -= before - table.size();
        }
        result
    }

    /// Removes an owner with all entries.
    pub fn remove(&mut self, owner: &str) {
        self.size -= self.tables.remove(owner).map_or(0, |table| table.size());
    }

    /// Lets each table remove entries.
    pub fn expire(&mut self, expire: impl Fn(&mut T)) {
        for table in self.tables.values_mut() {
            expire(table);
        }
        self.size = self.tables.values().map(T::size).sum();
    }
}
