//! Sorts the strings of a dictionary.
//!
//! URLs share long prefixes, which each comparison of two strings would read again. This sort compares a few bytes at a time as integers, and
//! reads further bytes only of the strings that are equal so far.

use super::Dictionary;

/// Bytes of a string in a key. The eighth byte has their number, so that a string comes before the same one with zeros at its end.
const KEY_BYTES: usize = 7;

impl Dictionary {
    /// Returns all ids, in the ascending order of their strings.
    pub fn sorted_ids(&self) -> Vec<u32> {
        let mut keyed_ids: Vec<(u64, u32)> = (0..self.len() as u32).map(|id| (0, id)).collect();
        let mut unsorted = vec![(0..keyed_ids.len(), 0)];
        while let Some((range, equal_bytes)) = unsorted.pop() {
            let mut start = range.start;
            let group = &mut keyed_ids[range];
            for (key, id) in group.iter_mut() {
                *key = sort_key(&self.text.as_bytes()[self.position(*id)][equal_bytes..]);
            }
            group.sort_unstable_by_key(|&(key, _)| key);
            for tied in group.chunk_by(|a, b| a.0 == b.0) {
                let may_continue = tied[0].0 & 0xFF == KEY_BYTES as u64;
                if tied.len() > 1 && may_continue {
                    unsorted.push((start..start + tied.len(), equal_bytes + KEY_BYTES));
                }
                start += tied.len();
            }
        }
        keyed_ids.iter().map(|&(_, id)| id).collect()
    }
}

fn sort_key(bytes: &[u8]) -> u64 {
    if let Some(&first) = bytes.first_chunk() {
        return u64::from_be_bytes(first) & !0xFF | KEY_BYTES as u64;
    }
    let mut key = bytes.len() as u64;
    for (at, &byte) in bytes.iter().enumerate() {
        key |= u64::from(byte) << (8 * (KEY_BYTES - at));
    }
    key
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn the_order_is_that_of_strings(texts in prop::collection::hash_set("(/news/){0,3}[\\x00aü]{0,9}", 0..80)) {
            let mut dictionary = Dictionary::default();
            let mut ids: Vec<u32> = texts.iter().map(|text| dictionary.intern(text)).collect();
            ids.sort_by_key(|&id| dictionary.get(id));
            prop_assert_eq!(dictionary.sorted_ids(), ids);
        }
    }
}
