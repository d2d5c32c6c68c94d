//! Tables in memory, one for each site or token, under a common limit.
//!
//! Owns: the choice of the owner that has to evict.
//! Does not own: the entries and their order (each table). Owners come from settings, so their number is bounded.
//!
//! Invariant: only the largest table evicts. So an owner that is alone has all the memory, and one within an equal share loses nothing.

use std::collections::BTreeMap;

/// Entries of one owner.
pub trait FairTable {
    /// Returns the size, in the unit of the limit.
    fn size(&self) -> usize;

    /// Removes at least one entry. Removing many spreads the cost of finding the largest table.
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

    /// Changes the table of an owner, and then evicts until all tables fit.
    pub fn update<R>(&mut self, owner: &str, change: impl FnOnce(&mut T) -> R) -> R {
        let table = match self.tables.get_mut(owner) {
            Some(table) => table,
            None => self.tables.entry(owner.to_owned()).or_insert_with(self.empty_table),
        };
        let before = table.size();
        let result = change(table);
        self.size = self.size + table.size() - before;
        while self.size > self.limit
            && let Some(largest) = self.tables.values_mut().max_by_key(|table| table.size())
        {
            let before = largest.size();
            largest.make_room();
            self.size -= before - largest.size();
        }
        result
    }

    /// Lets each table remove entries.
    pub fn expire(&mut self, expire: impl Fn(&mut T)) {
        for table in self.tables.values_mut() {
            expire(table);
        }
        self.size = self.tables.values().map(T::size).sum();
    }
}
