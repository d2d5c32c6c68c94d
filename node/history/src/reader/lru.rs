//! LRU cache with a limit in bytes.
//!
//! Owns: the order of use, and choosing the entries to evict.
//! Does not own: cleaning up after evicted entries (the caller).
//!
//! Invariant: the entries never exceed the limit.

use lru::LruCache;
use std::hash::Hash;

/// Values by key, each with its size.
#[derive(Debug)]
pub(super) struct Lru<K: Eq + Hash, V> {
    entries: LruCache<K, (V, u64)>,
    bytes: u64,
    limit: u64,
}

impl<K: Eq + Hash, V> Lru<K, V> {
    pub(super) fn new(limit: u64) -> Self {
        Self { entries: LruCache::unbounded(), bytes: 0, limit }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Changes the limit. Returns the evicted entries.
    pub(super) fn set_limit(&mut self, limit: u64) -> Vec<(K, V)> {
        self.limit = limit;
        self.make_room(0)
    }

    /// Returns whether an entry of this size is accepted. One entry must not evict most others.
    pub(super) fn admits(&self, bytes: u64) -> bool {
        bytes <= self.limit / 4
    }

    pub(super) fn contains(&self, key: &K) -> bool {
        self.entries.contains(key)
    }

    /// Returns a value, and marks it as used.
    pub(super) fn get(&mut self, key: &K) -> Option<&V> {
        self.entries.get(key).map(|(value, _)| value)
    }

    /// Inserts a value unless it is too large. Returns the evicted entries.
    pub(super) fn insert(&mut self, key: K, value: V, bytes: u64) -> Vec<(K, V)> {
        self.remove(&key);
        if !self.admits(bytes) {
            return Vec::new();
        }
        let evicted = self.make_room(bytes);
        self.bytes += bytes;
        debug_assert!(self.bytes <= self.limit, "the entries never exceed the limit");
        self.entries.put(key, (value, bytes));
        evicted
    }

    /// Evicts the least recently used entries until there is room for this many bytes. Returns them.
    pub(super) fn make_room(&mut self, bytes: u64) -> Vec<(K, V)> {
        let mut evicted = Vec::new();
        while self.bytes.saturating_add(bytes) > self.limit {
            let Some((key, (value, size))) = self.entries.pop_lru() else { break };
            self.bytes -= size;
            evicted.push((key, value));
        }
        evicted
    }

    pub(super) fn remove(&mut self, key: &K) -> Option<V> {
        let (value, size) = self.entries.pop(key)?;
        self.bytes -= size;
        Some(value)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[derive(Clone, Debug)]
    enum Step {
        Get(u8),
        Insert(u8, u64),
        Remove(u8),
    }

    fn step() -> impl Strategy<Value = Step> {
        prop_oneof![
            (0_u8..12).prop_map(Step::Get),
            (0_u8..12, 0_u64..40).prop_map(|(key, bytes)| Step::Insert(key, bytes)),
            (0_u8..12).prop_map(Step::Remove),
        ]
    }

    proptest! {
        /// Compares the cache with a plain list, the least recently used entry first.
        #[test]
        fn the_least_recently_used_goes_first_and_the_limit_holds(steps in prop::collection::vec(step(), 0..200)) {
            const LIMIT: u64 = 100;
            let mut lru: Lru<u8, u64> = Lru::new(LIMIT);
            let mut naive: Vec<(u8, u64)> = Vec::new();
            for step in steps {
                match step {
                    Step::Get(key) => {
                        let at = naive.iter().position(|&(cached, _)| cached == key);
                        let expected = at.map(|at| naive.remove(at));
                        naive.extend(expected);
                        prop_assert_eq!(lru.get(&key).copied(), expected.map(|(_, bytes)| bytes));
                    }
                    Step::Insert(key, bytes) => {
                        naive.retain(|&(cached, _)| cached != key);
                        let mut evicted = Vec::new();
                        if bytes <= LIMIT / 4 {
                            while naive.iter().map(|&(_, bytes)| bytes).sum::<u64>() + bytes > LIMIT {
                                evicted.push(naive.remove(0));
                            }
                            naive.push((key, bytes));
                        }
                        prop_assert_eq!(lru.insert(key, bytes, bytes), evicted);
                    }
                    Step::Remove(key) => {
                        lru.remove(&key);
                        naive.retain(|&(cached, _)| cached != key);
                    }
                }
                prop_assert!(lru.bytes() <= LIMIT);
                prop_assert_eq!(lru.bytes(), naive.iter().map(|&(_, bytes)| bytes).sum::<u64>());
            }
        }
    }
}
