//! JSON logs, one object per line, as written by nginx, Caddy and Traefik. Also lines of other formats that a log shipper wrapped in JSON.

use super::hit::Hit;
use super::names::{Field, RequestFields, field};
use super::w3c::{OF_CLOUDFRONT, sent_to_cloudfront};
use super::{LineFault, ParseOptions};
use serde_json::{Map, Number, Value};
use std::borrow::Cow;

/// Keys under which log shippers store the original line: Docker, Kubernetes, Filebeat.
const WRAPPED: [&str; 3] = ["log", "message", "MESSAGE"];
/// Nesting depth beyond which objects are ignored.
const DEEPEST: usize = 4;
/// An object with a longer path is ignored, because each of its keys would repeat the work on that path.
const MAX_PATH_BYTES: usize = 128;

pub(super) enum JsonLine {
    Hit(Hit<'static>),
    /// Wrapped line of another format.
    Line(String),
}

/// Parses a line that is not blank.
pub(super) fn parse(line: &[u8], options: &ParseOptions) -> Result<JsonLine, LineFault> {
    let line = line.trim_ascii();
    if !line.starts_with(b"{") {
        return Err(LineFault::UnmatchedLine);
    }
    // Exports separate the objects.
    let line = line.strip_suffix(b",").unwrap_or(line);
    let object: Map<String, Value> = serde_json::from_slice(line)
        .or_else(|_| serde_json::from_slice(&with_escaped_bytes(line)))
        .map_err(|_| LineFault::BadJson)?;
    let mut collector = Collector {
        fields: RequestFields::default(),
        client: options.client.as_deref(),
        is_cloudfront: object.contains_key(OF_CLOUDFRONT),
    };
    collector.collect(&mut String::new(), &object, DEEPEST);
    let fields = collector.fields;
    if !fields.has_target()
        && let Some(Value::String(line)) = WRAPPED.iter().find_map(|&key| object.get(key))
    {
        return Ok(JsonLine::Line(line.trim_end_matches('\n').to_owned()));
    }
    Ok(JsonLine::Hit(fields.into_hit()?))
}

/// Escapes the backslash of `\xHH`, as nginx writes bytes without `escape=json`. The text then has them as in other logs.
fn with_escaped_bytes(line: &[u8]) -> Vec<u8> {
    let mut escaped = Vec::with_capacity(line.len());
    let mut rest = line;
    while let Some((first, after)) = rest.split_first() {
        let length = match (first, after.first()) {
            (b'\\', Some(b'x')) => {
                escaped.push(b'\\');
                2
            }
            (b'\\', Some(_)) => 2,
            _ => 1,
        };
        escaped.extend(&rest[..length]);
        rest = &rest[length..];
    }
    escaped
}

/// Formats a number. Some programs write all numbers with a decimal point, like `200.0`.
fn text_of(number: &Number) -> String {
    let text = number.to_string();
    text.strip_suffix(".0").map(str::to_owned).unwrap_or(text)
}

struct Collector<'a> {
    fields: RequestFields<'static>,
    client: Option<&'a str>,
    is_cloudfront: bool,
}

impl Collector<'_> {
    fn collect(&mut self, path: &mut String, object: &Map<String, Value>, depth: usize) {
        for (key, value) in object {
            let length = path.len();
            path.push_str(key);
            let value = value.as_array().and_then(|values| values.first()).unwrap_or(value);
            match value {
                Value::Object(inner) if depth > 0 && path.len() <= MAX_PATH_BYTES => {
                    if path == "request.headers" && !inner.is_empty() {
                        // Caddy lists the headers that the client has sent.
                        self.fields.set(Field::Agent, Cow::default());
                    }
                    path.push('.');
                    self.collect(path, inner, depth - 1);
                }
                Value::String(text) => self.set(path, text.clone().into_bytes()),
                Value::Number(number) => self.set(path, text_of(number).into_bytes()),
                _ => {}
            }
            path.truncate(length);
        }
    }

    fn set(&mut self, name: &str, text: Vec<u8>) {
        let Some(field) = field(name, self.client) else { return };
        let text = if self.is_cloudfront { sent_to_cloudfront(field, &text) } else { text };
        self.fields.set(field, Cow::Owned(text));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_object_past_the_limit_on_paths_is_not_entered() {
        for (bytes, is_read) in [(MAX_PATH_BYTES, true), (MAX_PATH_BYTES + 1, false)] {
            let key = "k".repeat(bytes);
            let client = format!("{key}.ip");
            let object = serde_json::json!({ key: {"ip": "203.0.113.7"} });
            let mut collector =
                Collector { fields: RequestFields::default(), client: Some(&client), is_cloudfront: false };
            collector.collect(&mut String::new(), object.as_object().unwrap(), DEEPEST);
            assert_eq!(format!("{:?}", collector.fields).contains("Some"), is_read);
        }
    }
}
