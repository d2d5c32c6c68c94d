//! Mappings: the fields of an event in JSON.

use crate::event::{ArchivedEvent, Field, text};
use crate::filter::unknown;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;
use tidemark_model::data::schema::Schema;

/// Names and fields of the JSON object of an event.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Mapping(Vec<(String, Field)>);

impl Mapping {
    /// Parses a table from a name in the object to a field of the event. An empty table stands for all fields except the visitor.
    ///
    /// # Errors
    /// Describes the first unknown field.
    pub(crate) fn parse(table: &BTreeMap<String, String>, schema: &Schema) -> Result<Self, String> {
        let field = |name: &str| {
            let fixed = Field::FIXED.into_iter().find(|(fixed, _)| *fixed == name).map(|(_, field)| field);
            let dimension = || schema.dimension_index(name).map(|_| Field::Dimension(name.to_owned()));
            let value = || schema.reads_value(name).then(|| Field::Value(name.to_owned()));
            fixed.or_else(dimension).or_else(value).ok_or_else(|| {
                let fixed = Field::FIXED.iter().map(|(name, _)| *name);
                let schema_names = schema.dimensions().iter().chain(schema.values()).map(String::as_str);
                unknown(name, fixed.chain(schema_names))
            })
        };
        table.iter().map(|(name, from)| Ok((name.clone(), field(from)?))).collect::<Result<_, _>>().map(Self)
    }

    /// Returns whether the configuration names no fields.
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns the fields of the event that are set.
    pub(crate) fn object(&self, event: &ArchivedEvent) -> Map<String, Value> {
        if self.0.is_empty() {
            return everything(event);
        }
        let value = |field: &Field| match field {
            Field::Value(name) => event.value(name).map(Value::from),
            Field::Properties => event.properties(),
            field => event.text(field).map(|text| Value::from(text.into_owned())),
        };
        self.0.iter().filter_map(|(name, field)| Some((name.clone(), value(field)?))).collect()
    }

    /// Returns the fields of the event that are set, with dimensions and values beside the others.
    pub(crate) fn flat_object(&self, event: &ArchivedEvent) -> Map<String, Value> {
        if !self.0.is_empty() {
            return self.object(event);
        }
        let mut object = everything(event);
        for inner in ["dimensions", "values"].map(|inner| object.remove(inner)) {
            let Some(Value::Object(fields)) = inner else { continue };
            // Senders choose these names. A dimension `site` must not move the event to another site.
            object.extend(fields.into_iter().filter(|(name, _)| name != "site"));
        }
        object
    }
}

/// Returns an event in the form that `POST /v1/events` accepts.
fn everything(event: &ArchivedEvent) -> Map<String, Value> {
    let fields = &event.fields;
    let dimensions = fields.dimensions.iter().map(|set| (text(&set.key).to_owned(), text(&set.value).into()));
    let values = fields.values.iter().map(|set| (text(&set.key).to_owned(), set.value.into()));
    let dimensions: Map<_, _> = dimensions.collect();
    let values: Map<_, _> = values.collect();
    let mut object = Map::new();
    object.insert("id".to_owned(), event.id.to_string().into());
    object.insert("time".to_owned(), event.time().to_string().into());
    object.insert("site".to_owned(), text(&fields.site).into());
    object.insert("url".to_owned(), text(&fields.url).into());
    object.insert("kind".to_owned(), text(&fields.kind).into());
    object.insert("dimensions".to_owned(), json!(dimensions));
    object.insert("values".to_owned(), json!(values));
    object.extend(event.properties().map(|properties| ("properties".to_owned(), properties)));
    object
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::segment_events::tests::event;

    fn mapping(pairs: &[(&str, &str)]) -> Result<Mapping, String> {
        let table = pairs.iter().map(|&(name, field)| (name.to_owned(), field.to_owned())).collect();
        Mapping::parse(&table, &Schema::default())
    }

    #[test]
    fn without_a_mapping_everything_but_the_visitor_goes_out() {
        let event = event("/a", "view", &[("device", "mobile")]);
        let object = Value::from(mapping(&[]).unwrap().object(&event));
        assert_eq!(
            object,
            json!({
                "id": event.id.to_string(), "time": "2026-11-22T10:05:01Z", "site": "example.com", "url": "/a", "kind": "view",
                "dimensions": { "device": "mobile" }, "values": { "engaged_ms": 7 },
            })
        );
    }

    #[test]
    fn a_mapping_names_the_fields_and_may_include_the_visitor() {
        let event = event("/a", "view", &[]);
        let mapping =
            mapping(&[("page", "url"), ("who", "visitor"), ("read", "engaged_ms"), ("on", "device")]);
        let object = Value::from(mapping.unwrap().object(&event));
        assert_eq!(object, json!({ "page": "/a", "read": 7, "who": "0000000000000009" }));
    }

    #[test]
    fn properties_go_out_as_json_under_any_name() {
        let mut event = event("/a", "purchase", &[]);
        event.fields.properties = r#"{"order": 17}"#.into();
        let order = json!({ "order": 17 });
        assert_eq!(mapping(&[]).unwrap().object(&event)["properties"], order);
        assert_eq!(mapping(&[]).unwrap().flat_object(&event)["properties"], order);
        let named = mapping(&[("debug", "properties")]).unwrap().object(&event);
        assert_eq!(Value::from(named), json!({ "debug": order }));
    }

    #[test]
    fn a_flat_object_has_dimensions_and_values_at_the_top() {
        let object = mapping(&[]).unwrap().flat_object(&event("/a", "view", &[("device", "mobile")]));
        assert_eq!(
            (&object["device"], &object["engaged_ms"], &object["url"]),
            (&"mobile".into(), &7.into(), &"/a".into())
        );
    }

    #[test]
    fn a_dimension_does_not_replace_the_site_of_a_flat_object() {
        let event = event("/a", "view", &[("site", "other.example"), ("values", "x")]);
        let object = mapping(&[]).unwrap().flat_object(&event);
        assert_eq!((&object["site"], &object["engaged_ms"]), (&"example.com".into(), &7.into()));
    }

    #[test]
    fn an_unknown_field_is_an_error() {
        assert!(mapping(&[("page", "urls")]).unwrap_err().contains("did you mean url"));
    }
}
