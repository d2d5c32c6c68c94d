//! The column `more` of a table: the dimensions and values of an event that the schema lacks, as JSON.

use super::EventTable;
use crate::data::blocks::block::{DecodedBlock, DimensionColumn, ValueColumn};
use crate::data::blocks::checksum::{dimension_cell, value_cell};
use crate::data::events::event::MAX_DIMENSION_BYTES;
use crate::data::events::personal_names::is_personal;
use crate::data::frames::dictionary::hash_text;
use crate::data::schema::{MORE_NAMES, Schema, is_automatic_dimension, join_more_names};
use crate::data::web::personal::without_mail_addresses;
use foldhash::fast::RandomState;
use serde_json::{Map, Value, json};
use std::borrow::Cow;
use std::collections::{BTreeMap, HashMap};

pub(super) const MALFORMED: &str = "the further dimensions of an event are malformed";
const DIMENSIONS: &str = "dimensions";
const VALUES: &str = "values";
/// Most JSON of an event's dimensions in old days, where a text has up to 4,096 bytes.
const MAX_LASTING_BYTES: usize = 4_000;

/// Decoded entry of [`EventTable::more`](super::EventTable::more).
#[derive(Debug, Default)]
pub struct MoreObject(Map<String, Value>);

impl MoreObject {
    /// Decodes an entry, which may be empty; `None` if it is malformed.
    pub fn parse(text: &str) -> Option<Self> {
        if text.is_empty() { Some(Self::default()) } else { serde_json::from_str(text).ok().map(Self) }
    }

    /// Returns the text of a dimension.
    pub fn dimension(&self, name: &str) -> Option<Cow<'_, str>> {
        let dimensions = self.0.get(DIMENSIONS)?.as_object()?;
        if name == MORE_NAMES {
            return Some(join_more_names(dimensions.keys().map(String::as_str).collect()).into());
        }
        dimensions.get(name)?.as_str().map(Cow::Borrowed)
    }

    /// Returns the number of a value.
    pub fn value(&self, name: &str) -> Option<u64> {
        self.0.get(VALUES)?.get(name)?.as_u64()
    }

    /// Returns the part of an entry that outlasts the raw events: the sender's dimensions, except personal names and mail addresses. An anonymous
    /// day could not forget these. Of dimensions that are too long together, the shortest stay.
    pub fn lasting(text: &str) -> String {
        let Self(mut more) = Self::parse(text).unwrap_or_default();
        let Some(Value::Object(dimensions)) = more.remove(DIMENSIONS) else { return String::new() };
        let lasting =
            dimensions.iter().filter(|(name, _)| !is_personal(name) && !is_automatic_dimension(name));
        let mut entries = Vec::from_iter(lasting.filter_map(|(name, value)| {
            let value = value.as_str().filter(|value| value.len() <= MAX_DIMENSION_BYTES)?;
            Some(format!("{}:{}", json!(name), json!(without_mail_addresses(value.into()))))
        }));
        entries.sort_unstable_by(|a, b| (a.len(), a).cmp(&(b.len(), b)));
        let mut bytes = 0;
        entries.retain(|entry| {
            bytes += entry.len() + 1;
            bytes <= MAX_LASTING_BYTES
        });
        if entries.is_empty() {
            String::new()
        } else {
            format!(r#"{{"{DIMENSIONS}":{{{}}}}}"#, entries.join(","))
        }
    }

    /// Returns the share of an entry in the checksum of its event; `None` if the entry is malformed.
    pub(super) fn cells(&self) -> Option<u64> {
        let mut cells = 0;
        for (name, text) in self.entries(DIMENSIONS) {
            cells ^= dimension_cell(name)(hash_text(text.as_str()?));
        }
        for (name, number) in self.entries(VALUES) {
            cells ^= value_cell(name)(number.as_u64()?.checked_add(1)?);
        }
        Some(cells)
    }

    fn entries(&self, part: &str) -> impl Iterator<Item = (&String, &Value)> {
        self.0.get(part).and_then(Value::as_object).into_iter().flatten()
    }

    /// Returns an entry without its dimensions.
    pub(super) fn without_dimensions(text: &str) -> String {
        let Self(more) = Self::parse(text).unwrap_or_default();
        more.get(VALUES).map(|values| json!({ VALUES: values }).to_string()).unwrap_or_default()
    }
}

impl EventTable {
    /// Returns the result of `read` for the entry of each event, or 0 for those without one; `None` if an entry is malformed or `read` fails.
    /// Each distinct entry is decoded once.
    pub fn read_more(&self, read: impl Fn(&MoreObject) -> Option<u64>) -> Option<Vec<u64>> {
        let mut by_text = HashMap::with_hasher(RandomState::default());
        let mut results = vec![0; self.more.len()];
        for (result, &text) in results.iter_mut().zip(&self.more).filter(|(_, text)| **text != 0) {
            *result = (*by_text
                .entry(text)
                .or_insert_with(|| read(&MoreObject::parse(&self.texts[text as usize])?)))?;
        }
        Some(results)
    }
}

/// Returns the dimensions and values that the schema lacks, by the position of their event in `events`.
pub(super) fn collect_more(
    block: &DecodedBlock,
    events: &[u32],
    schema: &Schema,
) -> BTreeMap<usize, Map<String, Value>> {
    let mut more: BTreeMap<usize, Map<String, Value>> = BTreeMap::new();
    let mut add = |at: usize, part: &str, name: &str, value: Value| {
        let part = more.entry(at).or_default().entry(part).or_insert_with(|| json!({}));
        part[name] = value;
    };
    for dimension in
        block.dimensions.iter().filter(|dimension| schema.dimension_index(&dimension.name).is_none())
    {
        let ids = events.iter().map(|&at| dimension.ids[at as usize]).enumerate();
        for (at, text) in ids.filter(|&(_, text)| text != 0) {
            add(at, DIMENSIONS, &dimension.name, block.text(text).into());
        }
    }
    for value in block.values.iter().filter(|value| !schema.reads_value(&value.name)) {
        let values = events.iter().map(|&at| value.plus_one[at as usize]).enumerate();
        for (at, plus_one) in values.filter(|&(_, plus_one)| plus_one != 0) {
            add(at, VALUES, &value.name, (plus_one - 1).into());
        }
    }
    more
}

/// Adds the dimensions and values of a JSON object to an event.
pub(super) fn add_more(block: &mut DecodedBlock, at: usize, text: &str, len: usize) -> Option<()> {
    let more = MoreObject::parse(text)?;
    for (name, value) in more.entries(DIMENSIONS) {
        let id = block.add_text(value.as_str()?);
        let existing = block.dimensions.iter().position(|dimension| dimension.name == *name);
        let column = existing.unwrap_or_else(|| {
            block.dimensions.push(DimensionColumn { name: name.clone(), ids: vec![0; len] });
            block.dimensions.len() - 1
        });
        block.dimensions[column].ids[at] = id;
    }
    for (name, value) in more.entries(VALUES) {
        let plus_one = value.as_u64()?.checked_add(1)?;
        let existing = block.values.iter().position(|value| value.name == *name);
        let column = existing.unwrap_or_else(|| {
            block.values.push(ValueColumn { name: name.clone(), plus_one: vec![0; len] });
            block.values.len() - 1
        });
        block.values[column].plus_one[at] = plus_one;
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lasting(dimensions: &Value) -> Value {
        let text = MoreObject::lasting(&json!({DIMENSIONS: dimensions, VALUES: {"cents": 1}}).to_string());
        serde_json::from_str(&text).unwrap()
    }

    #[test]
    fn personal_names_and_mail_addresses_end_with_the_raw_events() {
        let sent = json!({"plan": "\"pro\"", "user_id": "7", "user": "ann@mail.example"});
        assert_eq!(lasting(&sent), json!({DIMENSIONS: {"plan": "\"pro\"", "user": "(mail)"}}));
    }

    #[test]
    fn the_shortest_dimensions_last_if_all_are_too_long_for_a_text() {
        let long = "x".repeat(1_000);
        let sent =
            json!({"a": long, "b": long, "c": long, "d": long, "e": "\u{1}".repeat(1_000), "plan": "pro"});
        assert_eq!(lasting(&sent), json!({DIMENSIONS: {"a": long, "b": long, "c": long, "plan": "pro"}}));
    }
}
