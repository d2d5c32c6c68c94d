//! Hashes that wait to be inserted into the sets of a column.

use super::{EXACT_MAX, Unique, observe};
use crate::data::allowance::{Allowance, MemoryMeter};

/// Size of a set from which hashes are deferred. Inserting them one at a time into a larger set is slower.
const DEFER_FROM: usize = 16;
/// Largest number of deferred hashes per set. If they are all distinct, the set is too large to stay exact.
const MAX_DEFERRED: usize = 2 * EXACT_MAX;
/// For smaller sets, the deferred hashes are limited to this multiple of the set's size. So repeated hashes do not take memory for long.
const MAX_DEFERRED_RATIO: usize = 4;

/// Deferred hashes for the large sets of a column. A large set takes many hashes at once, because each single insertion would move half of its
/// elements. The sets are complete only after `finish`.
#[derive(Debug, Default)]
pub struct PendingHashes {
    /// By row: position in `by_slot` plus one, or 0 if no hash was ever deferred.
    slots: Vec<u32>,
    /// Rows, each with its deferred hashes.
    by_slot: Vec<(u32, Vec<u64>)>,
    memory: MemoryMeter,
}

impl PendingHashes {
    /// Returns an empty list that reserves the growth of its column. Once that is refused, hashes are lost.
    pub fn within(allowance: &Allowance) -> Self {
        Self { memory: allowance.meter(), ..Self::default() }
    }

    /// Returns the meter of the deferred hashes, and of the growth of the column's sketches.
    pub fn memory(&mut self) -> &mut MemoryMeter {
        &mut self.memory
    }

    /// Adds a hash to the set of this row, now or later.
    pub fn insert(&mut self, sets: &mut [Unique], row: u32, hash: u64) {
        match &mut sets[row as usize] {
            Unique::Exact(hashes) if hashes.len() >= DEFER_FROM => self.defer(sets, row, &[hash]),
            Unique::Registers(registers) => observe(registers, hash),
            set => self.memory.track(set, Unique::heap_bytes, |set| set.insert(hash)),
        }
    }

    /// Adds all hashes of `other` to the set of this row, now or later.
    pub(crate) fn merge(&mut self, sets: &mut [Unique], row: u32, other: &Unique) {
        match (&mut sets[row as usize], other) {
            (_, Unique::One(hash)) => self.insert(sets, row, *hash),
            (Unique::Exact(hashes), Unique::Exact(others)) if hashes.len() >= DEFER_FROM => {
                self.defer(sets, row, others);
            }
            (set, other) => self.memory.track(set, Unique::heap_bytes, |set| set.merge(other)),
        }
    }

    /// Adds all hashes of `others` to the set of this row, now or later.
    pub(crate) fn merge_into_one<'a>(
        &mut self,
        sets: &mut [Unique],
        row: u32,
        others: impl IntoIterator<Item = &'a Unique>,
    ) {
        let mut hashes = Vec::new();
        for other in others {
            match other {
                Unique::One(hash) => hashes.push(*hash),
                Unique::Exact(several) => hashes.extend_from_slice(several),
                other => self.merge(sets, row, other),
            }
            if hashes.len() >= MAX_DEFERRED {
                self.memory
                    .track(&mut sets[row as usize], Unique::heap_bytes, |set| set.insert_all(&mut hashes));
            }
        }
        self.insert_all(sets, row, hashes);
    }

    /// Adds hashes to the set of this row, now or later.
    pub fn insert_all(&mut self, sets: &mut [Unique], row: u32, mut hashes: Vec<u64>) {
        match &mut sets[row as usize] {
            _ if hashes.is_empty() => {}
            // Defers the hashes, because many small tables would otherwise each copy the whole set.
            Unique::Exact(there) if there.len() >= DEFER_FROM => self.defer(sets, row, &hashes),
            set => self.memory.track(set, Unique::heap_bytes, |set| set.insert_all(&mut hashes)),
        }
    }

    fn defer(&mut self, sets: &mut [Unique], row: u32, hashes: &[u64]) {
        if self.slots.len() < sets.len() {
            self.slots.resize(sets.len(), 0);
        }
        let slot = &mut self.slots[row as usize];
        if *slot == 0 {
            self.by_slot.push((row, Vec::new()));
            *slot = self.by_slot.len() as u32;
        }
        let (_, deferred) = &mut self.by_slot[*slot as usize - 1];
        self.memory.track(deferred, list_bytes, |deferred| deferred.extend_from_slice(hashes));
        let set = &mut sets[row as usize];
        if deferred.len() >= MAX_DEFERRED.min(MAX_DEFERRED_RATIO * set.exact().len()) {
            self.memory.track(&mut (set, deferred), pair_bytes, |(set, deferred)| set.insert_all(deferred));
        }
    }

    /// Adds all deferred hashes.
    pub(crate) fn finish(&mut self, sets: &mut [Unique]) {
        self.slots.clear();
        for (row, mut deferred) in self.by_slot.drain(..) {
            self.memory.track(
                &mut (&mut sets[row as usize], &mut deferred),
                pair_bytes,
                |(set, deferred)| {
                    set.insert_all(&mut std::mem::take(*deferred));
                },
            );
        }
    }
}

fn list_bytes(hashes: &Vec<u64>) -> usize {
    hashes.capacity() * size_of::<u64>()
}

fn pair_bytes((set, deferred): &(&mut Unique, &mut Vec<u64>)) -> usize {
    set.heap_bytes() + list_bytes(deferred)
}
