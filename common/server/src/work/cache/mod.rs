//! The cache of the read path: for files, answers about the past, facts of pages, snapshots and live queries.
//!
//! Thousands of sites share a process. With one order of use, a newspaper that opens its year would evict the entries of every blog. So each entry
//! has an owner, and a full cache evicts the least recently used entry of the owner who has most.
//!
//! The cache does not know if a value still holds. Stored files never change, and other values carry the stamp of their events.

mod single_flight;

pub use single_flight::SingleFlight;

use foldhash::fast::RandomState;
use lru::LruCache;
use std::borrow::Borrow;
use std::collections::{BTreeSet, HashMap};
use std::hash::Hash;
use std::sync::Arc;

/// Owner of entries that serve many sites, like a file.
pub const EVERYONE: &str = "";

/// Values by owner and key. Their sizes never exceed the limit, and have its unit, which is mostly bytes.
#[derive(Debug)]
pub struct Cache<K: Eq + Hash, V> {
    shares: HashMap<Arc<str>, Share<K, V>, RandomState>,
    owners_by_size: BTreeSet<(u64, Arc<str>)>,
    size: u64,
    limit: u64,
    min_entries: u64,
}

#[derive(Debug)]
struct Share<K: Eq + Hash, V> {
    entries: LruCache<K, (V, u64), RandomState>,
    size: u64,
}

impl<K: Eq + Hash, V> Cache<K, V> {
    /// Makes a cache with room for at least `min_entries`. It refuses larger entries, which would evict most others.
    pub fn new(limit: u64, min_entries: u64) -> Self {
        Self { shares: HashMap::default(), owners_by_size: BTreeSet::new(), size: 0, limit, min_entries }
    }

    /// Returns the size of all entries.
    pub const fn size(&self) -> u64 {
        self.size
    }

    /// Changes the limit. Returns the evicted entries.
    pub fn set_limit(&mut self, limit: u64) -> Vec<(K, V)> {
        self.limit = limit;
        self.make_room(0)
    }

    /// Returns false if an entry of this size would be refused.
    pub const fn admits(&self, size: u64) -> bool {
        size.saturating_mul(self.min_entries) <= self.limit
    }

    /// Returns a value, and marks it as used.
    pub fn get<Q: Eq + Hash + ?Sized>(&mut self, owner: &str, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        self.shares.get_mut(owner)?.entries.get(key).map(|(value, _)| value)
    }

    /// Returns the entries of each owner, the least recently used first.
    pub fn by_owner(&self) -> impl Iterator<Item = impl Iterator<Item = (&K, &V)>> {
        let shares = self.owners_by_size.iter().map(|(_, owner)| &self.shares[owner]);
        shares.map(|share| share.entries.iter().rev().map(|(key, (value, _))| (key, value)))
    }

    /// Replaces the value of a key. Returns the evicted entries, so that the caller can free them outside of its lock.
    pub fn insert(&mut self, owner: &str, key: K, value: V, size: u64) -> Vec<(K, V)> {
        self.remove(owner, &key);
        if self.admits(size) {
            self.change_share(owner, |share| {
                share.entries.put(key, (value, size));
                share.size += size;
            });
        }
        self.make_room(0)
    }

    /// Takes a value out of the cache.
    pub fn remove(&mut self, owner: &str, key: &K) -> Option<V> {
        let (value, size) = self.shares.get_mut(owner)?.entries.pop(key)?;
        self.change_share(owner, |share| share.size -= size);
        Some(value)
    }

    /// Removes the values that fail a test.
    pub fn retain(&mut self, stays: impl Fn(&V) -> bool)
    where
        K: Clone,
    {
        let mut leaving = Vec::new();
        for (_, owner) in &self.owners_by_size {
            let failing = self.shares[owner].entries.iter().filter(|(_, (value, _))| !stays(value));
            leaving.extend(failing.map(|(key, _)| (Arc::clone(owner), key.clone())));
        }
        for (owner, key) in leaving {
            self.remove(&owner, &key);
        }
    }

    /// Evicts entries until there is room for this size. Returns them.
    pub fn make_room(&mut self, size: u64) -> Vec<(K, V)> {
        let mut evicted = Vec::new();
        while self.size.saturating_add(size) > self.limit
            && let Some((_, largest)) = self.owners_by_size.last().cloned()
        {
            self.change_share(&largest, |share| {
                if let Some((key, (value, size))) = share.entries.pop_lru() {
                    share.size -= size;
                    evicted.push((key, value));
                }
            });
        }
        evicted
    }

    /// Keeps the sizes in step with a change. An owner without entries leaves nothing behind.
    fn change_share(&mut self, owner: &str, change: impl FnOnce(&mut Share<K, V>)) {
        let (owner, mut share) = self.shares.remove_entry(owner).unwrap_or_else(|| {
            let entries = LruCache::unbounded_with_hasher(RandomState::default());
            (owner.into(), Share { entries, size: 0 })
        });
        self.owners_by_size.remove(&(share.size, Arc::clone(&owner)));
        self.size -= share.size;
        change(&mut share);
        if !share.entries.is_empty() {
            self.size += share.size;
            self.owners_by_size.insert((share.size, Arc::clone(&owner)));
            self.shares.insert(owner, share);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const LIMIT: u64 = 100;
    const OWNERS: [&str; 3] = ["a", "b", "c"];

    #[derive(Clone, Debug)]
    enum Step {
        Get,
        Insert(u64),
        Remove,
        RetainOdd,
    }

    fn step() -> impl Strategy<Value = (&'static str, u8, Step)> {
        let step = prop_oneof![
            Just(Step::Get),
            (1_u64..40).prop_map(Step::Insert),
            Just(Step::Remove),
            Just(Step::RetainOdd)
        ];
        (prop::sample::select(&OWNERS[..]), 0_u8..8, step)
    }

    /// Evicts from a list of owners, keys and sizes, which has the least recently used entry first.
    fn evict(list: &mut Vec<(&str, u8, u64)>) -> Option<(u8, u64)> {
        let sizes = OWNERS.map(|owner| {
            (list.iter().filter(|entry| entry.0 == owner).map(|entry| entry.2).sum::<u64>(), owner)
        });
        let (_, largest) =
            sizes.into_iter().max().filter(|_| sizes.iter().map(|(size, _)| size).sum::<u64>() > LIMIT)?;
        let (_, key, size) = list.remove(list.iter().position(|entry| entry.0 == largest)?);
        Some((key, size))
    }

    proptest! {
        #[test]
        fn the_largest_owner_loses_its_least_recently_used_entry(steps in prop::collection::vec(step(), 0..200)) {
            let mut cache: Cache<u8, u64> = Cache::new(LIMIT, 4);
            let mut list: Vec<(&str, u8, u64)> = Vec::new();
            for (owner, key, step) in steps {
                let known = list.iter().position(|entry| (entry.0, entry.1) == (owner, key)).map(|at| list.remove(at));
                match step {
                    Step::Get => {
                        list.extend(known);
                        prop_assert_eq!(cache.get(owner, &key).copied(), known.map(|entry| entry.2));
                    }
                    Step::Insert(size) => {
                        list.extend((size <= LIMIT / 4).then_some((owner, key, size)));
                        let evicted = Vec::from_iter(std::iter::from_fn(|| evict(&mut list)));
                        prop_assert_eq!(cache.insert(owner, key, size, size), evicted);
                    }
                    Step::RetainOdd => {
                        cache.remove(owner, &key);
                        cache.retain(|size| size % 2 == 1);
                        list.retain(|entry| entry.2 % 2 == 1);
                    }
                    Step::Remove => prop_assert_eq!(cache.remove(owner, &key), known.map(|entry| entry.2)),
                }
                prop_assert_eq!(cache.size(), list.iter().map(|entry| entry.2).sum::<u64>());
                prop_assert_eq!(cache.by_owner().count(), BTreeSet::from_iter(list.iter().map(|entry| entry.0)).len());
            }
        }
    }
}
