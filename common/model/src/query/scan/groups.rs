//! Groups of rows by several columns.

use crate::data::frames::dictionary::mix;
use crate::data::frames::measure::NO_ROW;
use hashbrown::HashTable;

/// Up to this many combinations per row, a plain table of all combinations finds the groups. It is faster than a hash table.
const MAX_COMBINATIONS_PER_ROW: usize = 4;

/// Rows in groups. At first all rows are in one group, and each [`split`](Self::split) divides the groups by another column.
#[derive(Debug)]
pub struct Groups {
    /// Per row: its group, or [`NO_ROW`] if a filter excludes it.
    of_row: Vec<u32>,
    len: usize,
    /// Keys by group, end to end.
    keys: Vec<u32>,
    /// Number of ids in a key.
    width: usize,
}

impl Groups {
    /// Puts all rows into one group.
    pub fn new(rows: usize) -> Self {
        Self { of_row: vec![0; rows], len: 1, keys: Vec::new(), width: 0 }
    }

    /// Excludes the rows whose entry is false. An empty mask excludes none.
    pub fn filter(&mut self, passes: &[bool]) {
        for (group, &passes) in self.of_row.iter_mut().zip(passes) {
            *group = if passes { *group } else { NO_ROW };
        }
    }

    /// Excludes the rows whose id does not pass.
    pub fn filter_by(&mut self, ids: &[u32], passes: &[bool]) {
        for (group, &id) in self.of_row.iter_mut().zip(ids) {
            *group = if passes[id as usize] { *group } else { NO_ROW };
        }
    }

    /// Divides the groups by ids below `id_count`.
    pub fn split(&mut self, ids: &[u32], id_count: usize) {
        let combinations = self.len * id_count;
        let old = std::mem::take(&mut self.keys);
        let width = self.width;
        let keys = Vec::with_capacity(self.len * (width + 1));
        let mut new = NewGroups { old, width, keys, len: 0 };
        let rows = self.of_row.iter_mut().zip(ids).filter(|(group, _)| **group != NO_ROW);
        if combinations <= MAX_COMBINATIONS_PER_ROW * ids.len() {
            let mut new_groups = vec![NO_ROW; combinations];
            for (group, &id) in rows {
                let slot = &mut new_groups[*group as usize * id_count + id as usize];
                if *slot == NO_ROW {
                    *slot = new.add(*group, id);
                }
                *group = *slot;
            }
        } else {
            // By group: its first id, and the new group of that. Most pages have one headline and one author, and need no hash.
            let mut firsts = vec![(0, NO_ROW); self.len];
            let mut others: HashTable<(u64, u32)> = HashTable::new();
            for (group, &id) in rows {
                let first = &mut firsts[*group as usize];
                if first.1 == NO_ROW {
                    *first = (id, new.add(*group, id));
                }
                if first.0 == id {
                    *group = first.1;
                    continue;
                }
                let key = u64::from(*group) << 32 | u64::from(id);
                let entry = others.entry(mix(key), |&(other, _)| other == key, |&(other, _)| mix(other));
                *group = entry.or_insert_with(|| (key, new.add(*group, id))).get().1;
            }
        }
        (self.keys, self.len, self.width) = (new.keys, new.len, width + 1);
    }

    /// Adds an id of 0 to all keys, for a column that the frame lacks.
    pub(super) fn split_by_nothing(&mut self) {
        let width = self.width;
        let keys =
            (0..self.len).flat_map(|group| self.keys[group * width..][..width].iter().copied().chain([0]));
        self.keys = keys.collect();
        self.width += 1;
    }

    /// Returns for each row the result of `resolve` for the key of its group, or [`NO_ROW`]. `resolve` is called for groups with rows, in the order of
    /// their first row.
    pub fn rows(mut self, mut resolve: impl FnMut(&[u32]) -> u32) -> Vec<u32> {
        let mut resolved = vec![None; self.len];
        for group in self.of_row.iter_mut().filter(|group| **group != NO_ROW) {
            let at = *group as usize;
            *group =
                *resolved[at].get_or_insert_with(|| resolve(&self.keys[at * self.width..][..self.width]));
        }
        self.of_row
    }
}

struct NewGroups {
    /// Keys before the split.
    old: Vec<u32>,
    width: usize,
    keys: Vec<u32>,
    len: usize,
}

impl NewGroups {
    fn add(&mut self, group: u32, id: u32) -> u32 {
        // Keys are too short for a call of `memcpy`.
        self.keys.extend(self.old[group as usize * self.width..][..self.width].iter().copied().chain([id]));
        self.len += 1;
        self.len as u32 - 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn each_row_gets_the_key_of_its_ids(rows in prop::collection::vec((0..3_u32, 0..900_u32, any::<bool>()), 0..300)) {
            let first: Vec<u32> = rows.iter().map(|row| row.0).collect();
            let second: Vec<u32> = rows.iter().map(|row| row.1).collect();
            let passes: Vec<bool> = rows.iter().map(|row| row.2).collect();
            let mut groups = Groups::new(rows.len());
            groups.split(&first, 3);
            groups.filter(&passes);
            groups.split_by_nothing();
            groups.split(&second, 900);
            let mut keys = Vec::new();
            let group_rows = groups.rows(|key| {
                keys.push(key.to_vec());
                keys.len() as u32 - 1
            });
            for (row, (first, second, passes)) in group_rows.iter().zip(rows) {
                if passes {
                    prop_assert_eq!(&keys[*row as usize], &[first, 0, second]);
                } else {
                    prop_assert_eq!(*row, NO_ROW);
                }
            }
            let distinct: std::collections::BTreeSet<&Vec<u32>> = keys.iter().collect();
            prop_assert_eq!(distinct.len(), keys.len());
        }
    }
}
