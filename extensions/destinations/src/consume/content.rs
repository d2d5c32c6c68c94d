//! Conversion of a message to a post.
//!
//! A producer may give a message any timestamp, or none. But it cannot have sent the message before its latest event.
//!
//! Invariant: the seal time follows from the message alone, if that has a time in the past. Nodes then recognise a repetition, or refuse it
//! for its age. With the time of reading, old events without a time would count again.

use super::messages::Message;
use bytes::Bytes;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use serde_json::value::RawValue;
use tidemark_model::data::blocks::block::{MAX_BLOCK_EVENTS, ProducerId};
use tidemark_model::data::events::event::MAX_AHEAD;
use tidemark_model::data::events::json;
use tidemark_model::data::events::post::{JsonEvent, JsonPost};
use tidemark_model::data::events::sender_clock::SenderClock;
use tidemark_model::data::time::EventTime;
use tidemark_proto::MAX_BATCH_BYTES;

pub(super) struct Post {
    pub(super) producer: ProducerId,
    pub(super) seq: i64,
    /// `None` if neither the message nor an event has a time.
    pub(super) sealed_at: Option<EventTime>,
    pub(super) body: Bytes,
}

/// Output of Kafka Connect's `JsonConverter` with `schemas.enable`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Envelope<'a> {
    #[serde(rename = "schema")]
    _schema: Option<IgnoredAny>,
    #[serde(borrow)]
    payload: &'a RawValue,
}

#[derive(Deserialize)]
struct TimeField {
    time: Option<Value>,
}

impl Post {
    pub(super) fn new(producer: ProducerId, message: Message, now: EventTime) -> Self {
        let body = without_schema_id(message.value.into());
        let mut post = Self { producer, seq: message.offset, sealed_at: message.time, body };
        if let Some(payload) = envelope_payload(&post.body) {
            post.body = payload.into();
            // A store can have a receipt of the rejected envelope under the partition's identity, and has counted payloads under this one.
            post.producer = producer.child(b"payload");
        }
        post.seal_after_events(now);
        // A clock that is ahead must not make a message wait.
        post.sealed_at = post.sealed_at.map(|time| time.min(now));
        post
    }

    /// Moves the seal time to the latest event, if nodes would otherwise reject that event as `from_future`.
    fn seal_after_events(&mut self, now: EventTime) {
        let body = self.body.clone();
        let text = json::utf8(&body);
        let Ok(post) = JsonPost::of_any_form(text.trim(), MAX_BLOCK_EVENTS) else { return };
        // With `sent`, times are distances from the seal time.
        if post.clock.sent_ms().is_some() {
            return;
        }
        let times = post.elements.iter().copied().filter_map(event_time);
        let Some(latest) = times.filter(|&time| time <= now.plus(MAX_AHEAD)).max() else { return };
        if let Some(timestamp) = self.sealed_at {
            if latest <= timestamp.plus(MAX_AHEAD) {
                return;
            }
            let timed = with_default_time(&text, &post.elements, timestamp);
            if timed.len() <= MAX_BATCH_BYTES {
                self.body = timed.into();
            }
        }
        self.sealed_at = Some(latest);
    }
}

/// Removes the framing of Confluent's schema registry from JSON: a zero, and four bytes that name the schema.
fn without_schema_id(value: Bytes) -> Bytes {
    if let [0, _, _, _, _, rest @ ..] = &value[..]
        // In UTF-16, another zero follows the bracket.
        && matches!(rest.trim_ascii_start(), [b'{' | b'[', 1..=u8::MAX, ..])
    {
        return value.slice(5..);
    }
    value
}

fn envelope_payload(value: &[u8]) -> Option<String> {
    // Serde would also take an array of two events for the two fields.
    if !value.trim_ascii_start().starts_with(b"{") {
        return None;
    }
    let text = json::utf8(value);
    let payload = serde_json::from_str::<Envelope<'_>>(&text).ok()?.payload.get();
    // Connectors that read lines have the JSON in a string. A deleted row is null.
    Some(match serde_json::from_str::<Option<String>>(payload) {
        Ok(line) => line.unwrap_or_default(),
        Err(_) => payload.to_owned(),
    })
}

fn event_time(element: &str) -> Option<EventTime> {
    // Only JSON that needs a repair pays for parsing all fields.
    let time_ms = match serde_json::from_str::<TimeField>(element) {
        Ok(field) => json::time_ms("time", &field.time?).ok()?,
        Err(_) => JsonEvent::parse(element, SenderClock::default(), "", |event| Ok(event.time_ms)).ok()??,
    };
    (time_ms > 0).then_some(EventTime::from_unix_ms(time_ms))
}

/// Writes `time` into the events without one, so that they do not move with the seal time. `elements` are slices of `text`.
fn with_default_time(text: &str, elements: &[&str], time: EventTime) -> String {
    let mut timed = String::new();
    let mut copied = 0;
    for element in elements {
        // A time would change the identity of an event with an id.
        let needs_time = JsonEvent::parse(element, SenderClock::default(), "", |mut event| {
            Ok(event.time_ms.is_none() && !event.url.is_empty() && event.take_text("id")?.is_empty())
        });
        if needs_time == Ok(true)
            && let Some(fields) = element.trim_end().strip_suffix('}')
        {
            let start = element.as_ptr().addr() - text.as_ptr().addr();
            let end = start + fields.trim_end().trim_end_matches(',').len();
            timed += &text[copied..end];
            timed += &format!(r#","time":"{time}""#);
            copied = end;
        }
    }
    timed + &text[copied..]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn minute(minute: i64) -> EventTime {
        EventTime::from_unix_ms(1_797_820_200_000 + minute * 60_000)
    }

    fn event(at: i64) -> String {
        format!(r#"{{"url":"/","time":"{}"}}"#, minute(at))
    }

    fn post(timestamp: Option<i64>, value: &str) -> Post {
        let message = Message { offset: 7, time: timestamp.map(minute), value: value.into() };
        Post::new(ProducerId::from_u128(u128::MAX), message, minute(100))
    }

    #[test]
    fn a_message_is_sealed_no_earlier_than_its_latest_event() {
        let ten: Vec<_> = (0..10).map(event).collect();
        for (timestamp, value, expected) in [
            (Some(0), ten.join("\n"), Some(9)),
            (Some(0), format!(r#"{{"site":"a.example","events":[{}]}}"#, ten.join(",")), Some(9)),
            (Some(0), format!("[7,{},{}]", event(5), event(102)), Some(5)),
            (Some(0), event(5).replace('}', r#","values":{"a":NaN}}"#), Some(5)),
            (Some(0), event(1), Some(0)),
            (Some(0), event(101), Some(100)),
            (Some(50), event(0), Some(50)),
            (Some(200), event(0), Some(100)),
            (Some(0), format!(r#"{{"sent":"{}","events":[{}]}}"#, minute(9), event(9)), Some(0)),
            (None, event(3), Some(3)),
            (None, r#"{"url":"/"}"#.to_owned(), None),
        ] {
            let post = post(timestamp, &value);
            assert_eq!(post.sealed_at, expected.map(minute), "{timestamp:?} {value}");
            assert_eq!(post.body, value);
        }
    }

    #[test]
    fn an_event_without_a_time_keeps_that_of_the_message_and_its_identity() {
        let others = format!(r#"{},{{"url":"/ü","id":1}},{{}}"#, event(9));
        let post = post(Some(0), &format!(r#" [{others},{{"url":"/"}}]"#));
        assert_eq!(post.body, format!(" [{others},{}]", event(0)));
    }

    #[test]
    fn wrappers_of_serializers_are_removed() {
        let event = event(9);
        for value in [
            format!("\0\0\0\x01\n{event}"),
            format!(r#"{{"schema":{{"type":"struct"}},"payload":{event}}}"#),
            format!(r#"{{"payload":{event:?},"schema":null}}"#),
        ] {
            let post = post(Some(0), &value);
            assert_eq!(post.body, event);
            assert_eq!(post.sealed_at, Some(minute(9)));
        }
        assert!(post(None, r#"{"schema":null,"payload":null}"#).body.is_empty());
        for value in [r#"{"schema":1,"payload":{},"url":"/"}"#, "[{},{}]", "{}", "\0\0\0\0\x01avro", "\0"] {
            assert_eq!(post(None, value).body, value);
        }
    }
}
