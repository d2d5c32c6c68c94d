//! Posts of events in JSON, as coordinators and edges receive them.
//!
//! A post is `{"site", "sent", "id", "events": []}`. An event is `{"url", "time", "kind", "visitor", "dimensions": {}, "values": {},
//! "properties"}`. Fields that are null or absent are not set. Each element is parsed by itself, so an invalid one costs no other.

pub mod recent;

use crate::data::events::json::{self, BrokenArray, Elements, WrongValue};
use crate::data::events::list::ListDimension;
use crate::data::events::sender_clock::SenderClock;
use crate::data::web::canonical;
use serde::Serialize;
use serde_json::Value;
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::collections::BTreeMap;

/// Longest site that is passed on as it was sent, with any spaces around it.
const MAX_SITE_TEXT_BYTES: usize = 2 * canonical::MAX_SITE_BYTES;

/// Reason for which no element of a body can be read.
#[derive(Debug, thiserror::Error)]
pub enum BodyError {
    /// Send the whole array.
    #[error("the body is not a JSON array: {0}")]
    Broken(#[from] BrokenArray),
    /// Correct the fields of the post.
    #[error("{0}")]
    Post(String),
}

/// Body whose elements are not parsed yet.
#[derive(Debug, Default)]
pub struct JsonPost<'a> {
    /// Site as it was sent; empty if the post names none.
    pub site: String,
    /// Id of the post, so that a retry counts once.
    pub id: Option<String>,
    /// Clock of the sender.
    pub clock: SenderClock,
    /// Names of further fields.
    pub unknown: Vec<String>,
    /// The first elements, up to the limit, so that a body such as `[[],[],...` does not use more memory than its own size.
    pub elements: Vec<&'a str>,
    /// Number of all elements.
    pub count: usize,
}

impl<'a> JsonPost<'a> {
    /// Splits a post. Returns `None` if the text has no field `events` with an array.
    pub fn of_post(text: &'a str, limit: usize) -> Option<Result<Self, BodyError>> {
        let (fields, events) = json::separate_events(text)?;
        Some(Self::with_fields(&fields).and_then(|post| post.with_array(events, limit)))
    }

    /// Splits a post, an array, a single value, or lines with one value each. Blank lines are ignored.
    ///
    /// # Errors
    /// If a field of the post is invalid, or an array has no end: its last elements are missing.
    pub fn of_any_form(text: &'a str, limit: usize) -> Result<Self, BodyError> {
        if let Some((fields, events)) = json::separate_events(text)
            && !is_single_event(&fields, events)
        {
            return Self::with_fields(&fields)?.with_array(events, limit);
        }
        let mut post = Self::default();
        if text.starts_with('[') {
            return post.with_array(text, limit);
        }
        if !text.is_empty() && json::is_one_value(text) {
            post.push(text, limit);
            return Ok(post);
        }
        for line in text.split(['\n', '\r']).map(str::trim).filter(|line| !line.is_empty()) {
            post.push(line, limit);
        }
        Ok(post)
    }

    fn with_fields(fields: &str) -> Result<Self, BodyError> {
        let repaired = json::repaired(fields);
        let fields =
            json::fields(repaired.as_deref().unwrap_or(fields), r#"{"site": "example.com", "events": []}"#);
        let mut post = Self::default();
        for (name, raw) in fields.map_err(BodyError::Post)? {
            post.set(name, raw).map_err(|error| BodyError::Post(error.to_string()))?;
        }
        Ok(post)
    }

    fn set(&mut self, name: String, raw: &RawValue) -> Result<(), WrongValue> {
        match name.trim() {
            "site" | "id" | "sent" if is_null(raw) => {}
            "site" => self.site = site(raw)?,
            "id" => self.id = Some(text("id", raw)?).filter(|id| !id.is_empty()),
            "sent" => self.clock = SenderClock::of_post(&json::plain_value("sent", raw)?)?,
            _ => self.unknown.push(name),
        }
        Ok(())
    }

    fn with_array(mut self, array: &'a str, limit: usize) -> Result<Self, BodyError> {
        for element in Elements::of_array(array).into_iter().flatten() {
            self.push(element?, limit);
        }
        Ok(self)
    }

    fn push(&mut self, element: &'a str, limit: usize) {
        self.count += 1;
        if self.elements.len() < limit {
            self.elements.push(element);
        }
    }
}

/// Fields of an event as they were posted.
#[derive(Debug, Default)]
pub struct JsonEvent<'a> {
    /// Path or whole address.
    pub url: String,
    /// Kind; empty for a view.
    pub kind: String,
    /// Name of the visitor.
    pub visitor: String,
    /// Time by the sender's clock.
    pub time_ms: Option<i64>,
    /// Dimensions by name.
    pub dimensions: BTreeMap<String, String>,
    /// Values by name.
    pub values: BTreeMap<String, i64>,
    /// Names of the values that had a fraction.
    pub rounded: Vec<String>,
    /// Names of the values that were `NaN` or infinite. The event counts without them.
    pub not_finite: Vec<String>,
    /// The same for those that [rounding would spoil](json::needs_smaller_unit).
    pub needs_smaller_unit: Vec<String>,
    /// JSON as it was sent, so that long numbers keep their digits, and at any depth: nodes check it.
    pub properties: &'a str,
    /// Fields that only the receiver may know.
    pub others: Vec<(String, &'a RawValue)>,
}

impl<'a> JsonEvent<'a> {
    /// Parses an element, after a repair if necessary. `finish` adds the receiver's own fields. `example` is a valid event.
    ///
    /// # Errors
    /// If the JSON is invalid, or a field has a wrong value. The message names the field.
    pub fn parse<Event>(
        element: &str,
        clock: SenderClock,
        example: &'static str,
        finish: impl Fn(JsonEvent<'_>) -> Result<Event, WrongValue>,
    ) -> Result<Event, String> {
        let parse = |element: &str, not_finite| {
            let event = JsonEvent::of(json::fields(element, example)?, clock);
            event
                .and_then(|event| finish(JsonEvent { not_finite, ..event }))
                .map_err(|error| error.to_string())
        };
        parse(element, Vec::new()).or_else(|error| match json::repaired(element) {
            Some(repaired) => parse(&repaired, not_finite_values(element).unwrap_or_default()),
            None => Err(error),
        })
    }

    fn of(fields: json::Fields<'a>, clock: SenderClock) -> Result<Self, WrongValue> {
        let mut event = Self::default();
        for (name, raw) in fields {
            match name.trim() {
                "url" | "kind" | "visitor" | "time" | "dimensions" | "values" | "properties"
                    if is_null(raw) => {}
                "url" => event.url = string("url", raw, "a path like /news, or a whole address")?,
                "kind" => event.kind = text("kind", raw)?,
                "visitor" => event.visitor = text("visitor", raw)?,
                "time" => event.time_ms = Some(clock.time_ms("time", &json::plain_value("time", raw)?)?),
                "dimensions" => event.set_dimensions(raw)?,
                "values" => event.set_values(raw)?,
                "properties" => event.properties = raw.get(),
                _ => event.others.push((name, raw)),
            }
        }
        Ok(event)
    }

    fn set_dimensions(&mut self, raw: &RawValue) -> Result<(), WrongValue> {
        for (name, raw) in set_fields("dimensions", raw, r#"{"name": "text"}"#)? {
            let value = dimension(&name, raw)?;
            self.dimensions.insert(name, value);
        }
        Ok(())
    }

    fn set_values(&mut self, raw: &RawValue) -> Result<(), WrongValue> {
        for (name, raw) in set_fields("values", raw, r#"{"name": 1}"#)? {
            let field = format!("values.{name}");
            let value = json::value(&field, raw)?;
            let number = json::number(&field, &value)?;
            if number.is_rounded && json::needs_smaller_unit(&name, &value) {
                self.needs_smaller_unit.push(name);
                continue;
            }
            if number.is_rounded {
                self.rounded.push(name.clone());
            }
            self.values.insert(name, number.whole);
        }
        Ok(())
    }

    /// Removes one of the other fields. Returns it unless it is null.
    pub fn take(&mut self, name: &str) -> Option<&'a RawValue> {
        let named = self.others.extract_if(.., |(other, _)| other.trim() == name);
        named.map(|(_, raw)| raw).filter(|raw| !is_null(raw)).last()
    }

    /// Removes the field `order` if it is true or false. Any other value is from a sender that has its own use for the name.
    pub fn take_order(&mut self) -> Option<bool> {
        let (_, raw) = self.others.iter().rfind(|(name, _)| name.trim() == "order")?;
        let order = raw.get().trim_matches(['"', ' ']).to_ascii_lowercase().parse().ok()?;
        self.take("order");
        Some(order)
    }

    /// Removes one of the other fields. Returns its text, which is empty if the field is not set.
    ///
    /// # Errors
    /// For arrays and objects.
    pub fn take_text(&mut self, name: &str) -> Result<String, WrongValue> {
        self.take(name).map_or(Ok(String::new()), |raw| text(name, raw))
    }

    /// Removes the field `id`, and returns it as a text.
    ///
    /// # Errors
    /// If it is an array or an object.
    pub fn take_id(&mut self) -> Result<String, WrongValue> {
        let Some(raw) = self.take("id") else { return Ok(String::new()) };
        number_as_id(raw).map_or_else(|| text("id", raw), |id| Ok(id.to_owned()))
    }

    /// Removes the field `site`, and returns it if it is set.
    ///
    /// # Errors
    /// If it is not a string.
    pub fn take_site(&mut self) -> Result<Option<String>, WrongValue> {
        self.take("site").map(site).transpose()
    }
}

/// Element that does not count, as a reply lists it.
#[derive(Clone, Debug, Serialize)]
pub struct RejectedElement {
    /// Position in the body, from 0.
    pub index: u32,
    /// Name of the reason.
    pub reason: String,
    /// The field, its value and a remedy. Only the first elements of a body have one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
}

/// Returns true if an object is an event that happens to have a field `events`: it has a URL, and no element of that field has one.
fn is_single_event(fields: &str, events: &str) -> bool {
    has_url(fields) && !Elements::of_array(events).into_iter().flatten().flatten().any(has_url)
}

fn has_url(object: &str) -> bool {
    let repaired = json::repaired(object);
    let fields = serde_json::from_str::<json::Fields<'_>>(repaired.as_deref().unwrap_or(object));
    fields.is_ok_and(|fields| fields.keys().any(|name| name.trim() == "url"))
}

/// Returns the names of the values that are `NaN` or infinite. After a repair they look like values that the sender has not set.
fn not_finite_values(element: &str) -> Option<Vec<String>> {
    const MARK: &str = r#""NaN""#;
    let marked = json::repaired_with(element, Some(MARK))?;
    let fields: json::Fields<'_> = serde_json::from_str(&marked).ok()?;
    let (_, values) = fields.iter().find(|(name, _)| name.trim() == "values")?;
    let values: json::Fields<'_> = serde_json::from_str(values.get()).ok()?;
    Some(values.into_iter().filter(|(_, value)| value.get() == MARK).map(|(name, _)| name).collect())
}

fn is_null(raw: &RawValue) -> bool {
    raw.get() == "null"
}

/// Returns an id that is a number as it was written, so that a long one keeps its digits. Returns `None` for any other value.
pub fn number_as_id(id: &RawValue) -> Option<&str> {
    let json = id.get();
    json.starts_with(|first: char| first.is_ascii_digit()).then(|| json.strip_suffix(".0").unwrap_or(json))
}

fn text(field: &str, raw: &RawValue) -> Result<String, WrongValue> {
    json::text(field, json::value(field, raw)?)
}

fn dimension(name: &str, raw: &RawValue) -> Result<String, WrongValue> {
    let field = format!("dimensions.{name}");
    match (json::value(&field, raw)?, ListDimension::from_name(name.trim())) {
        (Value::Array(items), Some(list)) => {
            let items = items.into_iter().filter(|item| !item.is_null()).map(|item| json::text(&field, item));
            Ok(list.join(items.collect::<Result<Vec<_>, _>>()?.iter().map(String::as_str)))
        }
        (value, _) => json::text(&field, value),
    }
}

fn site(raw: &RawValue) -> Result<String, WrongValue> {
    let mut site = string("site", raw, "a host name like example.com")?;
    // Each event of a post gets a copy. A text that is too long for a site is cut, and stays invalid.
    if site.len() > MAX_SITE_TEXT_BYTES {
        site = canonical::site(&site).map_or_else(
            |_| site[..site.floor_char_boundary(MAX_SITE_TEXT_BYTES)].to_owned() + "*",
            Cow::into_owned,
        );
    }
    Ok(site)
}

/// Parses a field for which a number cannot stand.
fn string(field: &str, raw: &RawValue, takes: &'static str) -> Result<String, WrongValue> {
    match json::value(field, raw)? {
        Value::String(text) => Ok(text),
        other => Err(WrongValue::new(field, &other, takes)),
    }
}

/// Parses the fields of `dimensions` or `values`, without those that are null.
fn set_fields<'a>(
    field: &str,
    raw: &'a RawValue,
    takes: &'static str,
) -> Result<json::Fields<'a>, WrongValue> {
    let fields = serde_json::from_str::<json::Fields<'_>>(raw.get());
    let mut fields = fields.or_else(|_| Err(WrongValue::new(field, &json::value(field, raw)?, takes)))?;
    fields.retain(|_, value| !is_null(value));
    Ok(fields)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_may_have_an_exponent() {
        let time = JsonEvent::parse(r#"{"time": 1.7978202E9}"#, SenderClock::default(), "", |event| {
            Ok(event.time_ms)
        });
        assert_eq!(time, Ok(Some(1_797_820_200_000)));
    }

    #[test]
    fn an_event_with_a_field_events_is_not_a_post() {
        for events in [r#"["a"]"#, "[]", r#"[{"name": "click"}]"#] {
            let event = format!(r#"{{"site": "a.example", "url": "/", "events": {events}}}"#);
            assert_eq!(JsonPost::of_any_form(&event, 10).unwrap().elements, [&event]);
        }
        let post = r#"{"url": "/", "events": [7, {"url": "/a"}]}"#;
        assert_eq!(JsonPost::of_any_form(post, 10).unwrap().elements, ["7", r#"{"url": "/a"}"#]);
    }
}
