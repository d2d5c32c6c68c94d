//! Reads a well-formed post in one pass, and borrows its texts.
//!
//! This reader accepts valid JSON that has only known fields with their documented types, as the tracker sends it. The lenient reader (`post`) gets every other
//! body.
//!
//! Nearly all posts have this form. The lenient reader passes over a body several times, and copies each name and text.
//!
//! Invariant: a post that both readers accept has the same content for both.

use super::click::Click;
use super::trail::{self, JsonTrail, PostedSession};
use super::{Dimensions, Post, PostedEvent, http_status};
use crate::config::EdgeConfig;
use serde::de::value::MapAccessDeserializer;
use serde::de::{Error as _, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::Value;
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;
use tidemark_model::data::events::json;
use tidemark_model::data::events::sender_clock::SenderClock;
use tidemark_model::data::web::canonical::{MAX_RAW_URL_BYTES, MAX_SITE_BYTES};

/// Returns the post in a body; `None` if it needs the lenient reader.
pub(super) fn parse(body: &[u8]) -> Option<Post<'_>> {
    let Object::<StrictPost<'_>>(post) = serde_json::from_str(str::from_utf8(body).ok()?).ok()?;
    if post.events.is_empty() || post.site.len() > MAX_SITE_BYTES {
        return None;
    }
    let clock = SenderClock::of_post(&post.sent).ok()?;
    let mut events = Vec::with_capacity(post.events.len());
    for event in post.events {
        events.push(Ok(event.into_posted(clock)?));
    }
    let id = Some(post.id).filter(|id| !id.is_empty());
    Some(Post {
        site: post.site,
        sent_ms: clock.sent_ms(),
        id,
        events,
        trail: trail::parse(post.trail.map(|Object(trail)| trail), clock),
        asks_for_visit: post.ask,
        may_hold_sales: false,
    })
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields)]
struct StrictPost<'a> {
    #[serde(borrow)]
    site: Cow<'a, str>,
    #[serde(borrow)]
    id: Cow<'a, str>,
    sent: Value,
    #[serde(borrow, deserialize_with = "events")]
    events: Vec<StrictEvent<'a>>,
    #[serde(borrow)]
    trail: Option<Object<JsonTrail<'a>>>,
    ask: bool,
}

#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, rename_all = "camelCase", bound = "'de: 'a")]
struct StrictEvent<'a> {
    kind: Text<'a>,
    id: Text<'a>,
    url: Text<'a>,
    canonical: Text<'a>,
    referrer: Text<'a>,
    webdriver: bool,
    time: Option<Value>,
    visitor: Text<'a>,
    user_agent: Text<'a>,
    address: Text<'a>,
    #[serde(deserialize_with = "dimensions")]
    dimensions: Dimensions<'a>,
    values: BTreeMap<String, i64>,
    properties: Option<&'a RawValue>,
    status: Option<&'a RawValue>,
    markup: Option<&'a RawValue>,
    session: Option<Object<PostedSession>>,
    click: Option<Object<Box<Click>>>,
}

impl<'a> StrictEvent<'a> {
    fn into_posted(self, clock: SenderClock) -> Option<PostedEvent<'a>> {
        Some(PostedEvent {
            kind: self.kind.0,
            id: self.id.0.into_owned(),
            order: None,
            url: self.url.0,
            canonical: Some(self.canonical.0).filter(|link| link.len() <= MAX_RAW_URL_BYTES)?,
            referrer: self.referrer.0,
            is_driven: self.webdriver,
            time_ms: self.time.map(|time| clock.time_ms("time", &time)).transpose().ok()?,
            visitor: self.visitor.0,
            user_agent: self.user_agent.0,
            address: self.address.0,
            dimensions: self.dimensions,
            values: self.values,
            unreadable_values: Vec::new(),
            status: self.status.map_or(0, |status| http_status(status.get())),
            markup: valid_json(self.markup),
            story: None,
            is_from_page: false,
            is_pixel: false,
            confirms_order: false,
            properties: valid_json(self.properties),
            session: self.session.map(|Object(session)| session),
            landing: None,
            click: self.click.map(|Object(click)| click),
            device_hash: None,
            visit_text: None,
        })
    }
}

/// Returns the text of a raw value, in which the parser lets half of an emoji pass.
fn valid_json(raw: Option<&RawValue>) -> Cow<'_, str> {
    let text = raw.map_or("", RawValue::get);
    text.contains("\\u").then(|| json::repaired(text)).flatten().map_or(text.into(), Cow::Owned)
}

/// String that is borrowed unless it has an escape.
#[derive(Default, Deserialize)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

/// Struct that must be an object. Serde would also read its fields from an array.
struct Object<T>(T);

impl<'de, T: Deserialize<'de>> Deserialize<'de> for Object<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_map(ObjectVisitor(PhantomData)).map(Self)
    }
}

struct ObjectVisitor<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for ObjectVisitor<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<T, A::Error> {
        T::deserialize(MapAccessDeserializer::new(fields))
    }
}

/// Reads events up to their limit, because `{}` takes a hundred times its size in memory.
fn events<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<StrictEvent<'de>>, D::Error> {
    deserializer.deserialize_seq(EventsVisitor)
}

struct EventsVisitor;

impl<'de> Visitor<'de> for EventsVisitor {
    type Value = Vec<StrictEvent<'de>>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array of events")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut elements: A) -> Result<Self::Value, A::Error> {
        // Most posts have one event, which is large.
        let mut events = Vec::with_capacity(1);
        while let Some(Object(event)) = elements.next_element()? {
            if events.len() == EdgeConfig::MAX_EVENTS {
                return Err(A::Error::custom("too many events"));
            }
            events.push(event);
        }
        Ok(events)
    }
}

/// Reads dimensions as borrowed texts. Serde would copy those of a map.
fn dimensions<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Dimensions<'de>, D::Error> {
    deserializer.deserialize_map(DimensionsVisitor)
}

struct DimensionsVisitor;

impl<'de> Visitor<'de> for DimensionsVisitor {
    type Value = Dimensions<'de>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object of texts")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Self::Value, A::Error> {
        let mut dimensions = Dimensions::new();
        while let Some((Text(name), Text(value))) = entries.next_entry()? {
            dimensions.insert(name, value);
        }
        Ok(dimensions)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::json::readable;
    use crate::post::from_json;

    const POST: &str = r#"{"site":"a.example","id":"x1","sent":1700000000000,"trail":{"known":"k","steps":[]},"events":[
        {"kind":"view","url":"/\u00e9","referrer":"","time":1699999999000,"visitor":"v","userAgent":"u","address":"1.2.3.4",
         "canonical":"/?p=1","webdriver":true,"status":200,"markup":{"meta":[["title","A"]]},"click":{"url":"/","name":null},
         "dimensions":{"title":"\"Maß\"","a":"1"},"values":{"load_ms":12},"properties":{"p": [1.0]},"session":{"id":"x","ms":5}}]}"#;

    /// Returns true if the strict reader accepts a body, and then compares it with the lenient one.
    fn is_accepted(body: &str) -> bool {
        let Some(post) = parse(body.as_bytes()) else { return false };
        assert_eq!(Some(post), from_json(&readable(body.as_bytes(), None)).ok(), "{body}");
        true
    }

    #[test]
    fn both_readers_agree_on_any_value_in_any_field() {
        assert!(is_accepted(POST));
        let values = r#"null true 0 -0 -7 1.5 1e3 1.7e12 45000 1700000000 9223372036854775808 NaN "" "7" "\ud83c" "\uD83C\uDF89" "\u0000"
            "2026-01-05T08:30:00Z" [] [[]] [{}] ["x",2,5,"/","/",""] {} {"a":null} {"a":"1","a":"2"} {"a":1,"a":2} {"a":1,}"#;
        for (colon, _) in POST.match_indices("\":") {
            let (before, rest) = POST.split_at(colon + 2);
            let original = <&RawValue>::deserialize(&mut serde_json::Deserializer::from_str(rest)).unwrap();
            let after = &rest.trim_start()[original.get().len()..];
            let name = before.rsplit('"').nth(1).unwrap();
            for value in values.split_whitespace() {
                is_accepted(&format!("{before}{value}{after}"));
                is_accepted(&format!("{before}{value},\"{name}\":{rest}"));
            }
        }
    }

    #[test]
    fn both_readers_agree_after_any_small_damage() {
        for (at, character) in POST.char_indices() {
            for text in ["", " ", "\n", ",", "0", "\\", "\"", "]", "}", "\\ud83c"] {
                is_accepted(&format!("{}{text}{}", &POST[..at], &POST[at..]));
                is_accepted(&format!("{}{text}{}", &POST[..at], &POST[at + character.len_utf8()..]));
            }
        }
    }

    #[test]
    fn a_post_beyond_a_limit_is_declined() {
        for (site_bytes, events, expected) in [
            (MAX_SITE_BYTES, EdgeConfig::MAX_EVENTS, true),
            (MAX_SITE_BYTES + 1, 1, false),
            (1, EdgeConfig::MAX_EVENTS + 1, false),
            (1, 0, false),
        ] {
            let body = format!(
                r#"{{"site":"{}","events":[{}]}}"#,
                "a".repeat(site_bytes),
                vec!["{}"; events].join(",")
            );
            assert_eq!(is_accepted(&body), expected);
        }
    }
}
