//! Dimensions and values that events have and the schema lacks.
//!
//! A column for each name would need a limit on names, which one site could use up for all others. Records grow only with what is sent.

use crate::data::blocks::block::DecodedBlock;
use crate::data::events::event::MAX_DIMENSION_BYTES;
use crate::data::frames::column::Column;
use crate::data::frames::dictionary::Dictionary;
use crate::data::schema::{MORE_NAMES, Schema, join_more_names};

/// Records of one frame, numbered from 1. Number 0 stands for an event without one.
#[derive(Clone, Debug, Default)]
pub(crate) struct MoreRecords {
    dimension_names: Dictionary,
    value_names: Dictionary,
    /// Texts of all dimensions. If there are any, the first one is empty.
    texts: Dictionary,
    /// By record: the end of its entries.
    ends: Column,
    /// By entry: twice the id of its name, plus one for a value.
    keys: Column,
    /// By entry: the id of a text, or a value plus one.
    numbers: Column,
}

const fn dimension_key(name: u32) -> u64 {
    2 * name as u64
}

const fn value_key(name: u32) -> u64 {
    2 * name as u64 + 1
}

impl MoreRecords {
    /// Returns true if a block has columns for records.
    pub(super) fn are_in(block: &DecodedBlock, schema: &Schema) -> bool {
        block.dimensions.iter().any(|column| schema.misses_dimension(&column.name))
            || block.values.iter().any(|column| schema.misses_value(&column.name))
    }

    /// Adds the records of some events. Returns their numbers.
    pub(super) fn add(&mut self, block: &DecodedBlock, events: &[u32], schema: &Schema) -> Vec<u64> {
        self.texts.intern("");
        let mut dimensions = Vec::new();
        for column in block.dimensions.iter().filter(|column| schema.misses_dimension(&column.name)) {
            dimensions.push((dimension_key(self.dimension_names.intern(&column.name)), &column.ids));
        }
        let mut values = Vec::new();
        for column in block.values.iter().filter(|column| schema.misses_value(&column.name)) {
            values.push((value_key(self.value_names.intern(&column.name)), &column.plus_one));
        }
        let mut records = Vec::with_capacity(events.len());
        let mut entries: Vec<(u64, u64)> = Vec::new();
        // Most events of a block have the same names.
        let mut named_keys: Vec<u64> = Vec::new();
        let mut names_entry = (0, 0);
        for &event in events {
            entries.clear();
            for &(key, ids) in &dimensions {
                let id = ids[event as usize];
                let text = block.text(id);
                if (1..=MAX_DIMENSION_BYTES).contains(&text.len()) {
                    entries
                        .push((key, self.texts.intern_hashed(text, block.text_hashes[id as usize]).into()));
                }
            }
            if !entries.is_empty() {
                let keys = entries.iter().map(|&(key, _)| key);
                if !keys.clone().eq(named_keys.iter().copied()) {
                    named_keys = keys.collect();
                    names_entry = self.names_entry(&named_keys);
                }
                entries.insert(0, names_entry);
            }
            let numbers = values.iter().map(|&(key, plus_one)| (key, plus_one[event as usize]));
            entries.extend(numbers.filter(|&(_, plus_one)| plus_one != 0));
            records.push(if entries.is_empty() { 0 } else { self.push(&entries) });
        }
        records
    }

    /// Returns the entry of [`MORE_NAMES`] for an event with these dimensions.
    fn names_entry(&mut self, keys: &[u64]) -> (u64, u64) {
        let names =
            join_more_names(keys.iter().map(|key| self.dimension_names.get((key / 2) as u32)).collect());
        (dimension_key(self.dimension_names.intern(MORE_NAMES)), self.texts.intern(&names).into())
    }

    fn push(&mut self, entries: &[(u64, u64)]) -> u64 {
        self.keys.extend(entries.iter().map(|&(key, _)| key));
        self.numbers.extend(entries.iter().map(|&(_, number)| number));
        self.ends.extend(std::iter::once(self.keys.len() as u64));
        self.count()
    }

    /// Adds the records of another frame. Their numbers grow by the previous [`count`](Self::count).
    pub(super) fn append(&mut self, other: &Self) {
        let dimensions = intern_all(&mut self.dimension_names, &other.dimension_names);
        let values = intern_all(&mut self.value_names, &other.value_names);
        let texts = intern_all(&mut self.texts, &other.texts);
        let mut entries = Vec::new();
        for record in 1..=other.ends.len() as u32 {
            entries.clear();
            entries.extend(other.entries(record).map(|(key, number)| match (key as usize / 2, key % 2) {
                (name, 0) => (dimension_key(dimensions[name]), texts[number as usize].into()),
                (name, _) => (value_key(values[name]), number),
            }));
            self.push(&entries);
        }
    }

    /// Adds one record of another frame. Returns its number.
    pub(super) fn copy(&mut self, other: &Self, record: u32) -> u64 {
        self.texts.intern("");
        let mut entries: Vec<(u64, u64)> = Vec::new();
        for (key, number) in other.entries(record) {
            let name = (key / 2) as u32;
            entries.push(if key == dimension_key(name) {
                let text = self.texts.intern(other.texts.get(number as u32));
                (dimension_key(self.dimension_names.intern(other.dimension_names.get(name))), text.into())
            } else {
                (value_key(self.value_names.intern(other.value_names.get(name))), number)
            });
        }
        self.push(&entries)
    }

    pub(super) fn count(&self) -> u64 {
        self.ends.len() as u64
    }

    /// Returns the texts that the ids of a dimension refer to; `None` if no event has it.
    pub(super) fn texts(&self, dimension: &str) -> Option<&Dictionary> {
        self.dimension_names.find(dimension).map(|_| &self.texts)
    }

    /// Returns for each of these records the id of a dimension's text.
    pub(super) fn dimension(&self, name: &str, records: &[u32]) -> Vec<u32> {
        let key = self.dimension_names.find(name).map(dimension_key);
        records.iter().map(|&record| key.map_or(0, |key| self.find(record, key) as u32)).collect()
    }

    /// Returns for each of these records a value plus one, or 0; `None` if no event has it.
    pub(super) fn value(&self, name: &str, records: &[u32]) -> Option<Vec<u64>> {
        let key = value_key(self.value_names.find(name)?);
        Some(records.iter().map(|&record| self.find(record, key)).collect())
    }

    fn find(&self, record: u32, wanted: u64) -> u64 {
        self.entries(record).find(|&(key, _)| key == wanted).map_or(0, |(_, number)| number)
    }

    fn entries(&self, record: u32) -> impl Iterator<Item = (u64, u64)> {
        (self.end(record.saturating_sub(1))..self.end(record))
            .map(|at| (self.keys.get(at), self.numbers.get(at)))
    }

    fn end(&self, record: u32) -> usize {
        record.checked_sub(1).map_or(0, |at| self.ends.get(at as usize) as usize)
    }

    pub(super) fn heap_bytes(&self) -> usize {
        let dictionaries =
            [&self.dimension_names, &self.value_names, &self.texts].map(Dictionary::heap_bytes);
        let columns = [&self.ends, &self.keys, &self.numbers].map(Column::heap_bytes);
        size_of::<Self>() + dictionaries.iter().chain(&columns).sum::<usize>()
    }
}

/// Returns the new id of each text.
fn intern_all(dictionary: &mut Dictionary, texts: &Dictionary) -> Vec<u32> {
    (0..texts.len() as u32).map(|id| dictionary.intern_hashed(texts.get(id), texts.hash_of(id))).collect()
}
