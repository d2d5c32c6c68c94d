//! CSV form of stored events.
//!
//! Each dimension and value that an event has is a column. Anybody can send events with new names, so their number is limited: the fields
//! of the most events have columns, and the others are together in the last column, as JSON.

use crate::output::answer_csv::answer_to_csv;
use crate::output::stored_event_json::{calendar_of, event_json, text};
use serde_json::{Map, Value};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use tidemark_proto::v1;
use v1::value::Kind;

/// Columns that all files have, with their names in JSON.
const COLUMNS: [(&str, &str); 11] = [
    ("time", "time"),
    ("site", "site"),
    ("url", "url"),
    ("kind", "kind"),
    ("visitor", "visitor"),
    ("id", "id"),
    ("sealed_at", "sealedAt"),
    ("late", "late"),
    ("commit", "commit"),
    ("committed_at", "committedAt"),
    ("handed_on", "handedOn"),
];
/// Columns for properties, and for fields without a column.
const PROPERTIES: &str = "properties";
const OTHER_FIELDS: &str = "other_fields";
/// Largest number of columns for dimensions and values.
const MAX_FIELDS: usize = 200;
/// Longest name of a column, in bytes.
const MAX_NAME_BYTES: usize = 100;

/// Part of an event's JSON with fields that its sender chose, and a name in it. Dimensions come first.
type Field<'a> = (&'static str, &'a str);

/// Converts a reply to CSV, with a column for each dimension and value that an event has.
pub fn events_to_csv(reply: &v1::EventsReply) -> Vec<u8> {
    let calendar = calendar_of(reply);
    let (fields, others) = columns(reply);
    let has_properties = reply
        .events
        .iter()
        .filter_map(|event| event.event.as_ref())
        .any(|event| !event.properties.is_empty());
    let row = |stored: &v1::StoredEvent| {
        let event = event_json(stored, &calendar);
        let mut values: Vec<v1::Value> = COLUMNS.iter().map(|(_, name)| cell(&event[name])).collect();
        values.extend(fields.iter().map(|&(part, name)| cell(&event[part][name])));
        if has_properties {
            // As they were sent, without a change to long numbers.
            let sent = stored.event.as_ref().map(|event| text(&event.properties)).unwrap_or_default();
            values.push(cell(&sent.into()));
        }
        if !others.is_empty() {
            values.push(cell(&other_fields(&event, &others)));
        }
        v1::Row { values }
    };
    let mut names: Vec<String> = COLUMNS.iter().map(|(name, _)| (*name).to_owned()).collect();
    names.extend(fields.iter().map(|field| column_name(field, &fields)));
    names.extend(has_properties.then(|| PROPERTIES.to_owned()));
    names.extend((!others.is_empty()).then(|| OTHER_FIELDS.to_owned()));
    answer_to_csv(&v1::Answer {
        columns: names,
        rows: reply.events.iter().map(row).collect(),
        ..v1::Answer::default()
    })
}

/// Returns the fields that have a column, and the others.
fn columns(reply: &v1::EventsReply) -> (BTreeSet<Field<'_>>, BTreeSet<Field<'_>>) {
    let mut events: BTreeMap<Field<'_>, usize> = BTreeMap::new();
    for event in reply.events.iter().filter_map(|event| event.event.as_ref()) {
        let dimensions = event.dimensions.iter().map(|set| ("dimensions", text(&set.key)));
        for field in dimensions.chain(event.values.iter().map(|set| ("values", text(&set.key)))) {
            *events.entry(field).or_default() += 1;
        }
    }
    let mut fields: Vec<(Field<'_>, usize)> = events.into_iter().collect();
    fields.sort_by_key(|&((_, name), events)| (name.len() > MAX_NAME_BYTES, Reverse(events)));
    let short = fields.partition_point(|((_, name), _)| name.len() <= MAX_NAME_BYTES);
    let others = fields.split_off(short.min(MAX_FIELDS));
    (names(fields), names(others))
}

fn names(fields: Vec<(Field<'_>, usize)>) -> BTreeSet<Field<'_>> {
    fields.into_iter().map(|(field, _)| field).collect()
}

/// Returns the name of a field's column. It names the part if two columns would have the same name otherwise.
fn column_name(field: &Field<'_>, fields: &BTreeSet<Field<'_>>) -> String {
    let &(part, name) = field;
    let is_taken = COLUMNS.iter().any(|(column, _)| *column == name)
        || [PROPERTIES, OTHER_FIELDS].contains(&name)
        || (part == "values" && fields.contains(&("dimensions", name)));
    if is_taken { format!("{part}.{name}") } else { name.to_owned() }
}

fn other_fields(event: &Value, others: &BTreeSet<Field<'_>>) -> Value {
    let mut parts = Map::new();
    for part in ["dimensions", "values"] {
        let fields = event[part].as_object().into_iter().flatten();
        let fields: Map<String, Value> = fields
            .filter(|(name, _)| others.contains(&(part, name.as_str())))
            .map(|(name, value)| (name.clone(), value.clone()))
            .collect();
        if !fields.is_empty() {
            parts.insert(part.to_owned(), fields.into());
        }
    }
    if parts.is_empty() { Value::Null } else { Value::Object(parts).to_string().into() }
}

fn cell(value: &Value) -> v1::Value {
    let kind = match value {
        Value::String(text) if !text.is_empty() => Some(Kind::Text(text.clone())),
        Value::Number(number) => number.as_u64().map(Kind::Integer),
        Value::Bool(flag) => Some(Kind::Text(flag.to_string())),
        // Destinations that got the event.
        Value::Array(handed_on) => {
            let names: Vec<&str> =
                handed_on.iter().filter_map(|delivery| delivery["destination"].as_str()).collect();
            Some(Kind::Text(names.join(" ")))
        }
        _ => None,
    };
    v1::Value { kind }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::output::stored_event_json::tests::reply;
    use v1::event::{DimensionsEntry, ValuesEntry};

    fn lines(reply: &v1::EventsReply) -> Vec<String> {
        String::from_utf8(events_to_csv(reply)).unwrap().lines().map(str::to_owned).collect()
    }

    fn with_dimensions(names: impl IntoIterator<Item = String>) -> v1::EventsReply {
        let mut reply = reply();
        let event = reply.events[0].event.as_mut().unwrap();
        let entry = |name: String| DimensionsEntry { key: name.into(), value: "x".into() };
        event.dimensions = names.into_iter().map(entry).collect();
        reply
    }

    #[test]
    fn an_event_is_a_line_with_its_fields() {
        let lines = lines(&reply());
        assert!(lines[0].ends_with("committed_at,handed_on,device,price,properties"), "{}", lines[0]);
        assert!(lines[1].contains(",'=1+1,buy,00000000000000ff,00,"), "{}", lines[1]);
        assert!(lines[1].ends_with(r#",crm,tv,7,"{""order"": 1017}""#), "{}", lines[1]);
    }

    #[test]
    fn no_name_of_a_field_is_a_formula() {
        let lines = lines(&with_dimensions(["=HYPERLINK(\"http://a.example\")".to_owned()]));
        assert!(lines[0].contains(r#",handed_on,"'=HYPERLINK(""http://a.example"")","#), "{}", lines[0]);
    }

    #[test]
    fn fields_beyond_the_limit_share_a_column() {
        let long = "n".repeat(60_000);
        let names = (0..5_000).map(|name| format!("d{name:04}")).chain([long.clone()]);
        let lines = lines(&with_dimensions(names));
        let columns: Vec<&str> = lines[0].split(',').collect();
        // With `properties` and `other_fields`.
        assert_eq!(columns.len(), COLUMNS.len() + MAX_FIELDS + 2);
        assert_eq!(columns.last(), Some(&OTHER_FIELDS));
        assert!(lines[1].contains(r#"""d4999"":""x"""#) && lines[1].contains(&long), "nothing is lost");
    }

    #[test]
    fn no_two_columns_have_the_same_name() {
        let mut reply = with_dimensions(["site", "price"].map(str::to_owned));
        reply.events[0].event.as_mut().unwrap().values.push(ValuesEntry { key: "id".into(), value: 1 });
        let lines = lines(&reply);
        assert!(
            lines[0].ends_with(",price,dimensions.site,values.id,values.price,properties"),
            "{}",
            lines[0]
        );
    }
}
