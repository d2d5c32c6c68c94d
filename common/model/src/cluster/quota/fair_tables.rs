//! Tables in memory, one for each site or token, under a common limit.
//!
//! Owners come from settings, so their number is bounded.
//!
//! Invariant: a table within half of an equal share loses nothing. Of the others, the one with the oldest entry evicts, or else the largest.
//! So quiet owners cannot take more than half of the memory from a busy one with unused entries.

use crate::data::time::EventTime;
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;

/// Entries of one owner.
pub trait FairTable {
    /// Returns the size, in the unit of the limit.
    fn size(&self) -> usize;

    /// Returns the number of entries.
    fn entries(&self) -> usize {
        self.size()
    }

    /// Returns the time of the oldest entry. Tables whose entries expire soon need not tell it.
    fn oldest(&self) -> Option<EventTime> {
        None
    }

    /// Removes at least one entry. Removing many spreads the cost of choosing the table.
    fn make_room(&mut self);
}

/// Entries that were removed because the tables were full.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Evictions {
    /// Number of entries.
    pub entries: u64,
    /// Owner of the last one.
    pub owner: String,
}

/// Tables by owner.
pub struct FairTables<T> {
    tables: BTreeMap<String, T>,
    empty_table: Box<dyn Fn() -> T + Send + Sync>,
    size: usize,
    limit: usize,
    evicts_by_age: bool,
    evictions: Evictions,
}

impl<T: fmt::Debug> fmt::Debug for FairTables<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.tables.fmt(f)
    }
}

impl<T: FairTable> FairTables<T> {
    /// Creates tables whose sizes add up to at most `limit`.
    pub fn new(limit: usize, empty_table: impl Fn() -> T + Send + Sync + 'static) -> Self {
        Self {
            tables: BTreeMap::new(),
            empty_table: Box::new(empty_table),
            size: 0,
            limit,
            evicts_by_age: true,
            evictions: Evictions::default(),
        }
    }

    /// Lets the largest table evict, whatever the age of its entries. The caller must [trim](Self::trim) unused entries instead.
    #[must_use]
    pub fn largest_first(self) -> Self {
        Self { evicts_by_age: false, ..self }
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
            None => self.tables.entry(owner.to_owned()).or_insert_with(&self.empty_table),
        };
        let before = table.size();
        let result = change(table);
        self.size = self.size + table.size() - before;
        while self.size > self.limit {
            let protected = self.limit / 2 / self.tables.len();
            let large = self.tables.iter_mut().filter(|(_, table)| table.size() > protected);
            let first = large
                .min_by_key(|(_, table)| (self.evicts_by_age.then(|| table.oldest()), Reverse(table.size())));
            let Some((owner, table)) = first else { break };
            let before = table.size();
            let entries = table.entries();
            table.make_room();
            self.size -= before - table.size();
            self.evictions.entries += (entries - table.entries()) as u64;
            self.evictions.owner.clone_from(owner);
        }
        result
    }

    /// Returns the evictions since the last call.
    pub fn take_evictions(&mut self) -> Evictions {
        std::mem::take(&mut self.evictions)
    }

    /// Asks tables to remove entries that they can spare, until all fit into `target`. `forget` gets the size that is wanted from a table.
    pub fn trim(&mut self, target: usize, forget: impl Fn(&mut T, usize)) {
        if self.size <= target {
            return;
        }
        let protected = target / 2 / self.tables.len();
        let mut large: Vec<&mut T> =
            self.tables.values_mut().filter(|table| table.size() > protected).collect();
        large.sort_by_cached_key(|table| (table.oldest(), Reverse(table.size())));
        for table in large {
            let before = table.size();
            forget(table, (self.size - target).min(before - protected));
            self.size -= before - table.size();
            if self.size <= target {
                return;
            }
        }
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
