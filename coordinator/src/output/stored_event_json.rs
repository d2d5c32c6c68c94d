//! JSON form of stored events.
//!
//! The fields of the event have the names that `POST /v1/events` accepts, except for the visitor, of whom only a hash is stored.

use crate::output::answer_json::MissingJson;
use serde::{Serialize, Serializer};
use serde_json::{Map, Value, json};
use tidemark_model::data::calendar::Calendar;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;

/// Converts a reply to JSON.
pub fn events_to_json(reply: &v1::EventsReply) -> Value {
    serde_json::to_value(EventsJson::new(reply)).unwrap_or_default()
}

/// JSON of a reply. It converts one event at a time, because a tree of all events takes many times their size.
#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct EventsJson<'a> {
    #[serde(serialize_with = "serialize_events")]
    events: &'a v1::EventsReply,
    next: Option<&'a String>,
    complete: bool,
    missing: Vec<MissingJson>,
    timezone: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    left_out: Option<u64>,
}

impl<'a> EventsJson<'a> {
    pub(crate) fn new(reply: &'a v1::EventsReply) -> Self {
        Self {
            events: reply,
            next: (!reply.next.is_empty()).then_some(&reply.next),
            complete: reply.missing.is_empty(),
            missing: reply.missing.iter().cloned().map(MissingJson::from).collect(),
            timezone: &reply.timezone,
            left_out: (reply.left_out > 0).then_some(reply.left_out),
        }
    }
}

fn serialize_events<S: Serializer>(reply: &v1::EventsReply, serializer: S) -> Result<S::Ok, S::Error> {
    let calendar = calendar_of(reply);
    serializer.collect_seq(reply.events.iter().map(|event| event_json(event, &calendar)))
}

/// Converts an event to JSON. Times have the offset of the time zone in `reply`.
pub fn stored_event_to_json(event: &v1::StoredEvent, reply: &v1::EventsReply) -> Value {
    event_json(event, &calendar_of(reply))
}

/// Returns the calendar in which times are written.
pub(crate) fn calendar_of(reply: &v1::EventsReply) -> Calendar {
    Calendar { timezone: reply.timezone.parse().unwrap_or_default(), ..Calendar::default() }
}

pub(crate) fn text(bytes: &[u8]) -> &str {
    // Stored texts are valid UTF-8.
    std::str::from_utf8(bytes).unwrap_or_default()
}

pub(crate) fn event_json(stored: &v1::StoredEvent, calendar: &Calendar) -> Value {
    let time = |ms: i64| calendar.format(EventTime::from_unix_ms(ms));
    let event = stored.event.clone().unwrap_or_default();
    let dimensions = event.dimensions.iter().map(|set| (text(&set.key).to_owned(), text(&set.value).into()));
    let values = event.values.iter().map(|set| (text(&set.key).to_owned(), set.value.into()));
    let mut json = json!({
        "time": time(event.time_ms),
        "site": text(&event.site),
        "url": text(&event.url),
        "kind": text(&event.kind),
        "visitor": (event.visitor_hash != 0).then(|| format!("{:016x}", event.visitor_hash)),
        "dimensions": dimensions.collect::<Map<String, Value>>(),
        "values": values.collect::<Map<String, Value>>(),
        "id": stored.id,
        "sealedAt": time(stored.sealed_at_ms),
        "late": stored.late,
    });
    if let Ok(properties) = serde_json::from_slice::<Value>(&event.properties) {
        json["properties"] = properties;
    }
    if stored.commit > 0 {
        json["commit"] = stored.commit.into();
    }
    if stored.committed_at_ms > 0 {
        json["committedAt"] = time(stored.committed_at_ms).into();
    }
    if !stored.handed_on.is_empty() {
        let handed_on = stored.handed_on.iter();
        let handed_on = handed_on
            .map(|delivery| json!({ "destination": delivery.destination, "at": time(delivery.at_ms) }));
        json["handedOn"] = handed_on.collect();
    }
    json
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use v1::event::{DimensionsEntry, ValuesEntry};

    pub(crate) fn reply() -> v1::EventsReply {
        let event = v1::Event {
            site: "example.com".into(),
            url: "=1+1".into(),
            kind: "buy".into(),
            time_ms: 1_795_000_200_000,
            visitor_hash: 255,
            dimensions: vec![DimensionsEntry { key: "device".into(), value: "tv".into() }],
            values: vec![ValuesEntry { key: "price".into(), value: 7 }],
            properties: r#"{"order": 1017}"#.into(),
            ..v1::Event::default()
        };
        let stored = v1::StoredEvent {
            id: "00".into(),
            event: Some(event),
            sealed_at_ms: 1_795_000_201_000,
            commit: 2,
            handed_on: vec![v1::HandedOn { destination: "crm".into(), at_ms: 1_795_000_800_000 }],
            ..v1::StoredEvent::default()
        };
        v1::EventsReply {
            events: vec![stored],
            timezone: "Europe/Berlin".into(),
            ..v1::EventsReply::default()
        }
    }

    #[test]
    fn an_event_in_json_says_only_what_is_known() {
        let json = events_to_json(&reply());
        let event = &json["events"][0];
        assert_eq!(event["time"], "2026-11-18T12:10:00+01:00");
        assert_eq!((&event["visitor"], &event["values"]["price"]), (&json!("00000000000000ff"), &json!(7)));
        assert_eq!((&event["commit"], &event["handedOn"][0]["destination"]), (&json!(2), &json!("crm")));
        assert_eq!((&event["properties"]["order"], event.get("committedAt")), (&json!(1017), None));
        assert_eq!((&json["complete"], &json["next"]), (&json!(true), &Value::Null));
    }
}
