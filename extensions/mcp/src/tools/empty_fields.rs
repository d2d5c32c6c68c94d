//! Fields that a model fills although it does not use them.
//!
//! The values null, `""`, `[]` and `{}`, and the limit 0, mean "not given".

use rmcp::model::JsonObject;
use serde_json::{Value, json};

/// Conditions with a list of values. In such a list, `""` selects events without a value.
const LISTS: [&str; 2] = ["in", "notIn"];

/// Removes the empty fields of a call. Returns a note if the model may take the result for a filtered one.
pub(super) fn remove(arguments: &mut JsonObject) -> Option<String> {
    let mut ignored = Vec::new();
    if let Some(Value::Array(filters)) = arguments.get_mut("filters") {
        for (index, filter) in filters.iter_mut().enumerate() {
            let Some(filter) = filter.as_object_mut() else { continue };
            remove_empty_conditions(filter);
            if filter.len() == 1 && filter.remove("dimension").is_some() {
                ignored.push(index);
            }
        }
    }
    for list in arguments.values_mut().filter_map(Value::as_array_mut) {
        list.retain(|entry| !is_empty(entry));
    }
    arguments.retain(|name, value| !(is_empty(value) || name == "limit" && value.as_f64() == Some(0.0)));
    let first = ignored.first()?;
    Some(format!(
        "IGNORED: {} of the filters, first filters[{first}], had no condition and left out no events. To select events without a value, \
         give \"in\": [\"\"].",
        ignored.len()
    ))
}

fn remove_empty_conditions(filter: &mut JsonObject) {
    for list in filter.values_mut().filter_map(Value::as_array_mut) {
        list.retain(|entry| !entry.is_null());
    }
    filter.retain(|_, value| !is_empty(value));
    // `[""]` is a real condition, unless the rest of the filter contradicts or implies it.
    let no_value = json!([""]);
    let needs_value = ["in", "prefix", "suffix", "contains"]
        .iter()
        .any(|name| filter.get(*name).is_some_and(|value| *value != no_value));
    let is_contradiction = LISTS.iter().all(|name| filter.get(*name) == Some(&no_value));
    if needs_value || is_contradiction || !filter.contains_key("dimension") {
        filter.retain(|_, value| *value != no_value);
    }
}

fn is_empty(value: &Value) -> bool {
    match value {
        Value::Null => true,
        Value::String(text) => text.is_empty(),
        Value::Array(list) => list.is_empty(),
        Value::Object(fields) => fields.is_empty(),
        Value::Bool(_) | Value::Number(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::ToolKind;
    use rmcp::model::object;

    fn cleaned(arguments: Value) -> (Value, Option<String>) {
        let mut arguments = object(arguments);
        let note = remove(&mut arguments);
        (arguments.into(), note)
    }

    /// Fills every field of a schema as a model does. Each list gets `entries` entries.
    fn filled(schema: &Value, entries: usize) -> Value {
        match schema["type"].as_str().unwrap() {
            "string" => json!(""),
            "integer" => json!(0),
            "boolean" => Value::Null,
            "array" => vec![filled(&schema["items"], entries); entries].into(),
            _ => {
                let fields = schema["properties"].as_object().unwrap();
                fields.iter().map(|(name, field)| (name.clone(), filled(field, entries))).collect()
            }
        }
    }

    #[test]
    fn every_field_of_every_tool_may_be_empty() {
        for tool in ToolKind::ALL {
            for entries in [0, 1] {
                let arguments = filled(&json!(*tool.definition().input_schema), entries);
                assert_eq!(cleaned(arguments), (json!({}), None), "{tool:?}");
            }
        }
    }

    #[test]
    fn a_filter_keeps_its_only_condition() {
        let schema = json!(*ToolKind::Query.definition().input_schema);
        for (name, value, entries) in [
            ("prefix", json!("/news/"), 0),
            ("prefix", json!("/news/"), 1),
            ("notSuffix", json!(".pdf"), 1),
            ("contains", json!(" "), 0),
            ("in", json!(["/a"]), 1),
            ("in", json!([""]), 0),
            ("notIn", json!([""]), 0),
            ("notIn", json!(["", "/a"]), 0),
        ] {
            let mut filter = filled(&schema["properties"]["filters"]["items"], entries);
            filter["dimension"] = json!("url");
            filter[name] = value.clone();
            let expected = json!({ "filters": [{ "dimension": "url", name: value }] });
            assert_eq!(cleaned(json!({ "filters": [filter], "limit": 0 })), (expected, None));
        }
    }

    #[test]
    fn a_filter_without_a_condition_is_ignored_with_a_note() {
        let (arguments, note) = cleaned(json!({ "filters": [null, { "dimension": "country", "in": [] }] }));
        assert_eq!(arguments, json!({}));
        assert!(note.unwrap().contains("filters[1]"));
    }

    #[test]
    fn mistakes_are_left_for_their_errors() {
        let filters = json!([{ "prefix": "/a" }, { "dimension": "url", "notIn": [""], "notPrefix": "/a" }]);
        let arguments = json!({ "limit": -1, "fill": false, "filters": filters });
        assert_eq!(cleaned(arguments.clone()), (arguments, None));
    }
}
