//! Properties of events: JSON that is kept with the raw event, and that no number includes.

use crate::data::wire::{UintColumn, uint_column};
use bytes::Bytes;
use serde_json::Value;
use tidemark_proto::v1::IgnoredWhy;

/// Longest properties of an event, in bytes.
pub const MAX_PROPERTIES_BYTES: usize = 4096;

/// Checks the properties of an event.
///
/// # Errors
/// The reason for which they are ignored.
pub fn check(properties: &[u8]) -> Result<&str, IgnoredWhy> {
    if properties.len() > MAX_PROPERTIES_BYTES {
        return Err(IgnoredWhy::PropertiesTooLong);
    }
    // Readers of the archive parse the text, so it must be valid for the same parser, which limits the depth.
    let text = std::str::from_utf8(properties).ok();
    text.filter(|text| serde_json::from_str::<Value>(text).is_ok()).ok_or(IgnoredWhy::BadProperties)
}

/// Properties of the events of a block. Without any, it takes no memory.
#[derive(Clone, Debug, Default)]
pub(crate) struct PropertiesColumn {
    text: String,
    /// End of each event's properties in `text`, up to the last event that has some.
    ends: Vec<u32>,
}

impl PropertiesColumn {
    /// Returns the properties of an event; empty if it has none.
    pub(crate) fn get(&self, at: usize) -> &str {
        let Some(&end) = self.ends.get(at) else { return "" };
        let start = at.checked_sub(1).map_or(0, |before| self.ends[before]);
        &self.text[start as usize..end as usize]
    }

    /// Sets the properties of an event after all events that have some.
    pub(crate) fn set(&mut self, at: usize, properties: &str) {
        if !properties.is_empty() {
            self.ends.resize(at, self.text.len() as u32);
            self.text.push_str(properties);
            self.ends.push(self.text.len() as u32);
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.ends.is_empty()
    }

    pub(crate) fn text_bytes(&self) -> usize {
        self.text.len()
    }

    /// Replaces the column by that of an encoded block of `len` events; `None` if it is malformed.
    pub(crate) fn read(&mut self, all: &[u8], encoded_lengths: &[u8], len: usize) -> Option<()> {
        self.text.clear();
        self.ends.clear();
        if all.is_empty() && encoded_lengths.is_empty() {
            return Some(());
        }
        let mut lengths = Vec::new();
        UintColumn::of(encoded_lengths, len)?.read_into(len, &mut lengths);
        let mut rest = all;
        for (at, length) in lengths.into_iter().enumerate().filter(|&(_, length)| length > 0) {
            let (properties, others) = rest.split_at_checked(usize::try_from(length).ok()?)?;
            self.set(at, check(properties).ok()?);
            rest = others;
        }
        rest.is_empty().then_some(())
    }

    /// Encodes the column of a block of `len` events: all properties, and the length of each.
    pub(crate) fn to_wire(&self, len: usize) -> (Bytes, Bytes) {
        if self.is_empty() {
            return Default::default();
        }
        let lengths: Vec<u64> = (0..len).map(|at| self.get(at).len() as u64).collect();
        (Bytes::copy_from_slice(self.text.as_bytes()), uint_column(&lengths))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn properties_are_any_json_up_to_a_size_and_depth() {
        let nested = |levels: usize| "[".repeat(levels) + &"]".repeat(levels);
        let text = |bytes: usize| format!("\"{}\"", "x".repeat(bytes - 2));
        for valid in [r#"{"order": 17, "app": "2.1"}"#, "7", "null", " [1] ", &nested(127), &text(4096)] {
            assert_eq!(check(valid.as_bytes()), Ok(valid));
        }
        for invalid in ["", "{", "{a: 1}", "1e999", "7 7", &nested(128)] {
            assert_eq!(check(invalid.as_bytes()), Err(IgnoredWhy::BadProperties), "{invalid}");
        }
        assert_eq!(check(b"\"\xff\""), Err(IgnoredWhy::BadProperties));
        assert_eq!(check(text(4097).as_bytes()), Err(IgnoredWhy::PropertiesTooLong));
    }

    proptest! {
        #[test]
        fn a_column_has_the_properties_of_each_event(all in prop::collection::vec("(|7|\"é\"|\\[1, 2\\])", 0..20)) {
            let mut column = PropertiesColumn::default();
            for (at, properties) in all.iter().enumerate() { column.set(at, properties); }
            let (properties, property_lengths) = column.to_wire(all.len());
            prop_assert_eq!(column.is_empty(), property_lengths.is_empty());
            let mut column = PropertiesColumn::default();
            column.set(3, "\"of the previous block\"");
            prop_assert_eq!(column.read(&properties, &property_lengths, all.len()), Some(()));
            let texts: Vec<&str> = (0..all.len()).map(|at| column.get(at)).collect();
            prop_assert_eq!(texts, all);
        }

        #[test]
        fn arbitrary_bytes_are_a_column_or_malformed(
            properties in prop::collection::vec(0_u8..128, 0..9), lengths in prop::collection::vec(0_u8..9, 0..9), len in 0..9_usize,
        ) {
            let mut column = PropertiesColumn::default();
            if column.read(&properties, &lengths, len).is_some() {
                prop_assert!((0..len).all(|at| column.get(at).is_empty() || check(column.get(at).as_bytes()).is_ok()));
            }
        }
    }
}
