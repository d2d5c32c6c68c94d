//! Hash index of interned keys: it maps hashes to ids.
//!
//! Counting spends most of its time waiting for memory, and this table is built for that. A slot holds an id and as many bits of the hash as fit, so
//! a lookup rarely compares a wrong key. The slots take less memory than those of a general hash table. And the address of a lookup is known in
//! advance ([`touch`](IdIndex::touch), [`candidate`](IdIndex::candidate)), so that the cache misses of many lookups overlap.
//!
//! Only the low half of a hash is used, because the high bits of a URL's hash are the same in the whole shard.

pub(crate) const NO_ID: u32 = u32::MAX;

/// Ids by hash. They must count up from 0 in the order of insertion.
#[derive(Clone, Debug, Default)]
pub(crate) struct IdIndex {
    /// An empty slot is 0. Otherwise the low bits, as many as the index of a slot has, are the id plus one, and the high bits are those of the hash.
    /// The number of slots is a power of two. Collisions are resolved by linear probing.
    slots: Box<[u32]>,
}

impl IdIndex {
    /// Makes an index that takes this many ids without growing.
    pub(crate) fn with_capacity(ids: usize) -> Self {
        Self { slots: vec![0; (ids * 5).div_ceil(4).next_power_of_two()].into_boxed_slice() }
    }

    /// Returns the first id with this hash for which `is_same` returns true.
    #[inline]
    pub(crate) fn find(&self, hash: u64, mut is_same: impl FnMut(u32) -> bool) -> Option<u32> {
        let mask = self.mask()?;
        let mut at = hash as u32;
        loop {
            let slot = self.slots[(at & mask) as usize];
            if slot == 0 {
                return None;
            }
            if (slot ^ hash as u32) & !mask == 0 {
                let id = (slot & mask) - 1;
                if is_same(id) {
                    return Some(id);
                }
            }
            at = at.wrapping_add(1);
        }
    }

    /// Adds the next id, whose key must be new. `hash_of` returns the hashes of earlier ids.
    #[inline]
    pub(crate) fn insert(&mut self, id: u32, hash: u64, hash_of: impl Fn(u32) -> u64) {
        // Grows at a load of four fifths. Probe sequences get long beyond that.
        if (id as usize + 1) * 5 > self.slots.len() * 4 {
            self.slots = vec![0; (self.slots.len() * 2).max(4)].into_boxed_slice();
            for id in 0..id {
                self.place(id, hash_of(id));
            }
        }
        self.place(id, hash);
    }

    fn place(&mut self, id: u32, hash: u64) {
        let Some(mask) = self.mask() else { return };
        let mut at = hash as u32;
        while self.slots[(at & mask) as usize] != 0 {
            at = at.wrapping_add(1);
        }
        self.slots[(at & mask) as usize] = (hash as u32 & !mask) | (id + 1);
    }

    /// Prefetches the first slot of a lookup. The result has no meaning.
    #[inline]
    pub(crate) fn touch(&self, hash: u64) -> u32 {
        self.mask().map_or(0, |mask| self.slots[(hash as u32 & mask) as usize])
    }

    /// Returns the id whose key a lookup compares first, or [`NO_ID`].
    #[inline]
    pub(crate) fn candidate(&self, hash: u64) -> u32 {
        self.find(hash, |_| true).unwrap_or(NO_ID)
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.slots.len() * size_of::<u32>()
    }

    #[inline]
    fn mask(&self) -> Option<u32> {
        (self.slots.len() as u32).checked_sub(1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::frames::dictionary::mix;

    /// Inserts `len` ids and finds each of them.
    fn check(len: u32, hash_of: impl Fn(u32) -> u64) {
        let mut index = IdIndex::default();
        for id in 0..len {
            assert_eq!(index.find(hash_of(id), |candidate| candidate == id), None);
            index.insert(id, hash_of(id), &hash_of);
        }
        assert!((0..len).all(|id| index.find(hash_of(id), |candidate| candidate == id) == Some(id)));
        assert!(index.heap_bytes() as u32 <= 10 * len.max(4), "no more than ten bytes for each");
    }

    #[test]
    fn every_id_is_found_by_its_hash() {
        for len in [0, 1, 3, 4, 5, 1_000, 100_000] {
            check(len, |id| mix(u64::from(id)));
        }
    }

    #[test]
    fn ids_with_equal_hashes_are_distinct_even_at_the_end_of_the_table() {
        for hash in [0, 7, u64::MAX, u64::from(u32::MAX) << 32] {
            check(300, |_| hash);
        }
    }

    #[test]
    fn the_candidate_is_the_first_id_that_a_lookup_compares() {
        let mut index = IdIndex::default();
        assert_eq!((index.candidate(5), index.touch(5)), (NO_ID, 0));
        index.insert(0, 5, |_| 5);
        index.insert(1, 5, |_| 5);
        assert_eq!((index.candidate(5), index.candidate(9)), (0, NO_ID));
    }
}
