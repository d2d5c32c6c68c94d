//! Routes as an OpenAPI 3.1 description.

use super::{Content, Field, Route, Shape};
use crate::access::Requirement;
use http::StatusCode;
use serde_json::{Map, Value, json};
use std::collections::BTreeMap;

pub(super) fn describe(server: &str, routes: &[Route]) -> Value {
    let mut writer = Writer::default();
    let mut paths = json!({});
    for route in routes {
        paths[route.path.replace("{*", "{")][route.method.as_str().to_lowercase()] = writer.operation(route);
    }
    let token =
        json!({ "type": "http", "scheme": "bearer", "description": "Needed if the process has `--tokens`." });
    json!({
        "openapi": "3.1.0",
        "info": { "title": server, "version": env!("CARGO_PKG_VERSION") },
        // Relative to the description, so that it also holds below the path of a proxy.
        "servers": [{ "url": "." }],
        "paths": paths,
        "components": { "schemas": writer.objects, "securitySchemes": { "token": token } },
    })
}

#[derive(Default)]
struct Writer {
    /// Schemas of the objects that were referred to.
    objects: BTreeMap<&'static str, Value>,
}

impl Writer {
    fn operation(&mut self, route: &Route) -> Value {
        let words = route.path.split(|letter: char| !letter.is_ascii_alphanumeric());
        let words: Vec<&str> =
            [route.method.as_str()].into_iter().chain(words).filter(|word| !word.is_empty()).collect();
        let mut operation = json!({
            "operationId": words.join("_").to_lowercase(),
            "summary": route.summary,
            "x-permission": route.requirement.to_string(),
            "security": if route.requirement == Requirement::Open { json!([]) } else { json!([{ "token": [] }]) },
            "parameters": self.parameters(route),
        });
        if let Some(place) = route.manual {
            operation["x-manual"] = place.into();
        }
        if !route.body.is_empty() {
            operation["requestBody"] = json!({ "required": true, "content": self.content(&route.body) });
        }
        for (&status, forms) in &route.replies {
            let reason = StatusCode::from_u16(status).ok().and_then(|status| status.canonical_reason());
            let reply = &mut operation["responses"][status.to_string()];
            reply["description"] = reason.unwrap_or_default().into();
            if !forms.is_empty() {
                reply["content"] = self.content(forms);
            }
        }
        operation
    }

    fn parameters(&mut self, route: &Route) -> Vec<Value> {
        let in_path = route.path.split('/').filter(|part| part.starts_with('{'));
        let in_path: Vec<Field> =
            in_path.map(|part| Field::required(part.trim_matches(['{', '*', '}']), Shape::Text)).collect();
        let mut parameters = Vec::new();
        for (place, fields) in [("path", &in_path), ("query", &route.parameters), ("header", &route.headers)]
        {
            for field in fields {
                let schema = self.field(&Field { about: None, ..*field });
                let mut parameter = json!({ "name": field.name, "in": place, "required": field.is_required, "schema": schema });
                if let Some(about) = field.about {
                    parameter["description"] = about.into();
                }
                parameters.push(parameter);
            }
        }
        parameters
    }

    fn content(&mut self, forms: &[Content]) -> Value {
        let mut content = json!({});
        for form in forms {
            match *form {
                Content::Json(shape) => content["application/json"]["schema"] = self.schema(shape),
                Content::Media(media_type) => content[media_type] = json!({}),
            }
        }
        content
    }

    fn field(&mut self, field: &Field) -> Value {
        let mut schema = self.schema(field.shape);
        if let Some(about) = field.about {
            schema["description"] = about.into();
        }
        if let Some(example) = field.example {
            schema["examples"] =
                if field.shape == Shape::TEXTS { json!([[example]]) } else { json!([example]) };
        }
        schema
    }

    fn schema(&mut self, shape: Shape) -> Value {
        match shape {
            Shape::Any => json!({}),
            Shape::Null => json!({ "type": "null" }),
            Shape::Boolean => json!({ "type": "boolean" }),
            Shape::Integer => json!({ "type": "integer" }),
            Shape::Number => json!({ "type": "number" }),
            Shape::Text => json!({ "type": "string" }),
            Shape::Choice(names) => json!({ "type": "string", "enum": names }),
            Shape::List(&element) => json!({ "type": "array", "items": self.schema(element) }),
            Shape::Map(&value) => json!({ "type": "object", "additionalProperties": self.schema(value) }),
            Shape::Either(shapes) => {
                json!({ "anyOf": shapes.iter().map(|&shape| self.schema(shape)).collect::<Value>() })
            }
            Shape::Object(name, fields) => {
                let properties: Map<_, _> =
                    fields.iter().map(|field| (field.name.to_owned(), self.field(field))).collect();
                let required: Value =
                    fields.iter().filter(|field| field.is_required).map(|field| field.name).collect();
                let object = json!({ "type": "object", "properties": properties, "required": required });
                debug_assert!(
                    self.objects.get(name).is_none_or(|other| *other == object),
                    "two objects are named {name}"
                );
                self.objects.insert(name, object);
                json!({ "$ref": format!("#/components/schemas/{name}") })
            }
        }
    }
}
