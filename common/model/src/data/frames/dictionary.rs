//! String interning: strings as small numbers.
//!
//! Invariant: equal strings have equal ids. Ids count up from 0 in the order of insertion, and never change.

pub(crate) mod id_index;
mod order;

use crate::data::frames::measure::{extend, push_text};
use crate::data::wire::is_same_text;
use id_index::{IdIndex, NO_ID};
use std::hint::black_box;
use std::ops::Range;
use std::str::Utf8Error;
use xxhash_rust::xxh3::xxh3_64;

/// Number of lookups that are prefetched together. Their data stays in the caches until it is used.
pub(crate) const PREFETCHED: usize = 256;

/// Returns the hash under which texts are interned and ordered.
#[inline]
pub fn hash_text(text: &str) -> u64 {
    hash_bytes(text.as_bytes())
}

/// Same as [`hash_text`], for the bytes of a text.
#[inline]
pub(crate) fn hash_bytes(text: &[u8]) -> u64 {
    xxh3_64(text)
}

/// Spreads the bits of a small integer key over all 64 (a folded multiplication, as in wyhash).
#[inline]
pub fn mix(key: u64) -> u64 {
    let product = u128::from(key ^ 0x9E37_79B9_7F4A_7C15) * u128::from(0xD6E8_FEB8_6659_FD93_u64);
    (product as u64) ^ ((product >> 64) as u64)
}

/// Set of strings, each with an id.
#[derive(Debug, Default)]
pub struct Dictionary {
    /// All strings, end to end.
    text: String,
    /// By id.
    entries: Vec<DictionaryEntry>,
    index: IdIndex,
}

#[derive(Clone, Copy, Debug)]
struct DictionaryEntry {
    /// End of the string in `text`.
    end: u64,
    /// Stored so that growing the index does not read the texts.
    hash: u64,
}

impl Clone for Dictionary {
    /// Copies the dictionary with room for a few more strings: a shared one is copied to add some.
    fn clone(&self) -> Self {
        let mut copy = Self { text: String::new(), entries: Vec::new(), index: self.index.clone() };
        push_text(&mut copy.text, &self.text);
        extend(&mut copy.entries, &self.entries);
        copy
    }
}

impl Dictionary {
    /// Makes an empty dictionary with room for this many strings, and for their bytes.
    pub(crate) fn with_capacity(count: usize, bytes: usize) -> Self {
        Self {
            text: String::with_capacity(bytes),
            entries: Vec::with_capacity(count),
            index: IdIndex::with_capacity(count),
        }
    }

    /// Returns the id of `text`, which is added if it is new.
    pub fn intern(&mut self, text: &str) -> u32 {
        self.intern_hashed(text, hash_text(text))
    }

    /// Same as [`intern`](Self::intern), for callers that know the hash. A dictionary must always get the same hash for a text.
    pub fn intern_hashed(&mut self, text: &str, hash: u64) -> u32 {
        match self.find_hashed(text, hash) {
            Some(id) => id,
            None => self.add(text, hash),
        }
    }

    /// Interns many texts, whose cache misses overlap. `text` returns the text for a key with its hash, and `found` gets the key and the id.
    pub(crate) fn intern_all<'a>(
        &mut self,
        keys: &[u32],
        text: impl Fn(u32) -> (&'a str, u64),
        mut found: impl FnMut(u32, u32),
    ) {
        let mut candidates = Vec::with_capacity(keys.len().min(PREFETCHED));
        for keys in keys.chunks(PREFETCHED) {
            prefetch(keys.iter().map(|&key| (&*self, text(key).1)), &mut candidates);
            for &key in keys {
                let (text, hash) = text(key);
                found(key, self.intern_hashed(text, hash));
            }
        }
    }

    /// Adds a text that is not in the dictionary.
    fn add(&mut self, text: &str, hash: u64) -> u32 {
        let Self { text: all, entries, index } = self;
        let id = entries.len() as u32;
        index.insert(id, hash, |id| entries[id as usize].hash);
        push_text(all, text);
        extend(entries, &[DictionaryEntry { end: all.len() as u64, hash }]);
        id
    }

    /// Returns the id of a text in bytes, under its [hash](hash_text). The bytes are validated only if they are new.
    ///
    /// # Errors
    /// If the bytes are not valid UTF-8.
    pub fn intern_utf8(&mut self, bytes: &[u8]) -> Result<u32, Utf8Error> {
        let hash = hash_bytes(bytes);
        match self.find_bytes(bytes, hash) {
            Some(id) => Ok(id),
            None => Ok(self.add(std::str::from_utf8(bytes)?, hash)),
        }
    }

    /// Returns the id of `text`, if it is in the dictionary.
    pub fn find(&self, text: &str) -> Option<u32> {
        self.find_hashed(text, hash_text(text))
    }

    /// Same as [`find`](Self::find), for callers that know the hash.
    pub fn find_hashed(&self, text: &str, hash: u64) -> Option<u32> {
        self.find_bytes(text.as_bytes(), hash)
    }

    fn find_bytes(&self, bytes: &[u8], hash: u64) -> Option<u32> {
        self.index.find(hash, |id| is_same_text(&self.text.as_bytes()[self.position(id)], bytes))
    }

    /// Returns the string with this id.
    ///
    /// # Panics
    /// If the dictionary does not have the id.
    #[inline]
    pub fn get(&self, id: u32) -> &str {
        &self.text[self.position(id)]
    }

    /// Returns the hash of the string with this id.
    pub fn hash_of(&self, id: u32) -> u64 {
        self.entries[id as usize].hash
    }

    /// Returns the number of strings.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Returns true if there are no strings.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Returns the strings in the order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = &str> {
        (0..self.len() as u32).map(|id| self.get(id))
    }

    /// Reads the end of a text, which may not exist.
    fn touch_end(&self, id: u32) -> u64 {
        self.entries.get(id as usize).map_or(0, |entry| entry.end)
    }

    /// Reads the first and last byte of a text, which may not exist.
    fn touch_text(&self, id: u32) -> u8 {
        let text = self.text.as_bytes();
        let end = self.touch_end(id) as usize;
        let start = id.checked_sub(1).map_or(0, |before| self.touch_end(before)) as usize;
        text.get(start).copied().unwrap_or(0) ^ text.get(end.saturating_sub(1)).copied().unwrap_or(0)
    }

    /// Returns the strings in ascending order, and by id the position of each.
    pub fn ranked(&self) -> (Vec<String>, Vec<u32>) {
        let ids = self.sorted_ids();
        let mut ranks = vec![0; ids.len()];
        for (&id, position) in ids.iter().zip(0..) {
            ranks[id as usize] = position;
        }
        (ids.iter().map(|&id| self.get(id).to_owned()).collect(), ranks)
    }

    /// Returns the position of a string in `text`.
    #[inline]
    fn position(&self, id: u32) -> Range<usize> {
        let id = id as usize;
        let start = if id == 0 { 0 } else { self.entries[id - 1].end as usize };
        start..self.entries[id].end as usize
    }

    /// Frees the room for further strings.
    pub(crate) fn shrink_to_fit(&mut self) {
        self.text.shrink_to_fit();
        self.entries.shrink_to_fit();
    }

    /// Returns the size on the heap in bytes.
    pub fn heap_bytes(&self) -> usize {
        self.text.capacity()
            + self.entries.capacity() * size_of::<DictionaryEntry>()
            + self.index.heap_bytes()
    }
}

/// Lists the texts of these events whose entry in `ids` is [`NO_ID`], each once, and sets that entry to 0 until the caller has the id.
/// No CPU could predict a branch here.
pub(crate) fn list_unknown(texts: &[u32], events: &[u32], ids: &mut [u32], unknown: &mut Vec<u32>) {
    unknown.resize(events.len().min(ids.len() + 1), 0);
    let mut len = 0;
    for &event in events {
        let text = texts[event as usize];
        let id = &mut ids[text as usize];
        let is_unknown = *id == NO_ID;
        *id = if is_unknown { 0 } else { *id };
        unknown[len] = text;
        len += usize::from(is_unknown);
    }
    unknown.truncate(len);
}

/// Loads the data for lookups of these hashes into the CPU caches. Each step uses the results of the previous one for all lookups, and no load within
/// a step depends on another. So the cache misses of all lookups overlap.
pub(crate) fn prefetch<'a>(
    lookups: impl Iterator<Item = (&'a Dictionary, u64)> + Clone,
    candidates: &mut Vec<u32>,
) {
    black_box(lookups.clone().fold(0, |sum, (dictionary, hash)| sum ^ dictionary.index.touch(hash)));
    candidates.clear();
    candidates.extend(lookups.clone().map(|(dictionary, hash)| dictionary.index.candidate(hash)));
    let pairs = lookups.map(|(dictionary, _)| dictionary).zip(&*candidates);
    black_box(pairs.clone().fold(0, |sum, (dictionary, &id)| sum ^ dictionary.touch_end(id)));
    black_box(pairs.fold(0, |sum, (dictionary, &id)| sum ^ dictionary.touch_text(id)));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn equal_strings_have_equal_ids_in_order_of_arrival() {
        let mut dictionary = Dictionary::default();
        assert_eq!(["", "a", "ä", "a", ""].map(|text| dictionary.intern(text)), [0, 1, 2, 1, 0]);
        assert_eq!(dictionary.iter().collect::<Vec<_>>(), ["", "a", "ä"]);
        assert_eq!(dictionary.find("b"), None);
    }

    #[test]
    fn bytes_are_interned_if_they_are_valid_utf_8() {
        let mut dictionary = Dictionary::default();
        let id = dictionary.intern("ä");
        assert_eq!(dictionary.intern_utf8("ä".as_bytes()), Ok(id));
        let new = dictionary.intern_utf8(b"b").expect("a text");
        assert_eq!((dictionary.find("b"), dictionary.get(new)), (Some(new), "b"));
        assert!(dictionary.intern_utf8(&[0xFF]).is_err());
        assert_eq!(dictionary.len(), 2);
    }

    #[test]
    fn strings_with_equal_hashes_have_different_ids() {
        let mut dictionary = Dictionary::default();
        assert_ne!(dictionary.intern_hashed("a", 7), dictionary.intern_hashed("b", 7));
        assert_eq!(dictionary.find_hashed("b", 7), Some(1));
    }
}
