//! Refused events as JSON and as a table.
//!
//! Posted JSON is shown as it came. An event that came encoded has the fields of `POST /v1/events`, so that it can be corrected and
//! posted. Content that is neither is a text, or bytes in Base64.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use prost::Message as _;
use serde_json::value::RawValue;
use serde_json::{Map, Value, json};
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;
use tidemark_proto::v1::refused_event::Content;

#[derive(serde::Serialize)]
#[serde(rename_all = "camelCase")]
struct ReplyJson {
    events: Vec<EventJson>,
    left_out: Vec<Value>,
    has_more: bool,
    complete: bool,
    missing: Vec<String>,
}

#[derive(serde::Serialize)]
#[serde(rename_all = "camelCase")]
struct EventJson {
    time: String,
    reason: String,
    site: String,
    refused_by: String,
    #[serde(skip_serializing_if = "String::is_empty")]
    message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    event: Option<Box<RawValue>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    text: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cut_from_bytes: Option<u64>,
}

impl EventJson {
    fn of(copy: &v1::RefusedEvent) -> Self {
        let mut event = None;
        let mut text = None;
        let mut base64 = None;
        match &copy.content {
            Some(Content::Event(bytes)) => {
                let (fields, is_text) = fields(bytes);
                event = serde_json::value::to_raw_value(&fields).ok();
                base64 = (!is_text).then(|| STANDARD.encode(bytes));
            }
            Some(Content::Json(bytes) | Content::Other(bytes)) => {
                match (serde_json::from_slice::<Box<RawValue>>(bytes), std::str::from_utf8(bytes)) {
                    (Ok(json), _) => event = Some(json),
                    (_, Ok(utf8)) => text = Some(utf8.to_owned()),
                    // The cut may be within a character.
                    (_, Err(error)) if error.error_len().is_none() => {
                        text = Some(String::from_utf8_lossy(bytes).trim_end_matches('\u{fffd}').to_owned());
                    }
                    (_, Err(_)) => base64 = Some(STANDARD.encode(bytes)),
                }
            }
            None => {}
        }
        Self {
            time: time(copy.refused_at_ms),
            reason: copy.reason().name(),
            site: copy.site.clone(),
            refused_by: copy.refused_by.clone(),
            message: copy.message.clone(),
            event,
            text,
            base64,
            cut_from_bytes: Some(copy.cut_from_bytes).filter(|&bytes| bytes > 0),
        }
    }

    /// Returns the content as one text.
    fn content(&self) -> &str {
        let event = self.event.as_ref().map(|json| json.get());
        event.or(self.text.as_deref()).or(self.base64.as_deref()).unwrap_or_default()
    }
}

fn time(ms: i64) -> String {
    EventTime::from_unix_ms(ms).to_string()
}

/// Returns the fields of an encoded event, and `false` if a text is not UTF-8.
fn fields(bytes: &bytes::Bytes) -> (Value, bool) {
    let Ok(event) = v1::Event::decode(bytes.clone()) else { return (Value::Null, false) };
    let mut is_text = true;
    let mut text = |bytes: &bytes::Bytes| {
        let text = String::from_utf8_lossy(bytes);
        is_text &= matches!(text, std::borrow::Cow::Borrowed(_));
        text.into_owned()
    };
    let mut fields = Map::new();
    for (name, value) in [("site", &event.site), ("url", &event.url), ("kind", &event.kind)] {
        if !value.is_empty() {
            fields.insert(name.to_owned(), text(value).into());
        }
    }
    if event.time_ms != 0 {
        fields.insert("time".to_owned(), event.time_ms.into());
    }
    for (name, value) in [("visitor", &event.visitor), ("id", &event.id)] {
        if !value.is_empty() {
            fields.insert(name.to_owned(), text(value).into());
        }
    }
    if event.visitor_hash != 0 {
        fields.insert("visitorHash".to_owned(), format!("{:016x}", event.visitor_hash).into());
    }
    if !event.dimensions.is_empty() {
        let entries = event.dimensions.iter().map(|entry| (text(&entry.key), text(&entry.value).into()));
        fields.insert("dimensions".to_owned(), Value::Object(entries.collect()));
    }
    if !event.values.is_empty() {
        let entries = event.values.iter().map(|entry| (text(&entry.key), entry.value.into()));
        fields.insert("values".to_owned(), Value::Object(entries.collect()));
    }
    (Value::Object(fields), is_text)
}

/// Returns the content of a refused event as one text.
pub fn refused_event_text(event: &v1::RefusedEvent) -> String {
    EventJson::of(event).content().to_owned()
}

/// Converts refused events to JSON.
pub fn refused_to_json(reply: &v1::ListRefusedReply) -> String {
    let left_out = |left_out: &v1::LeftOutEvents| json!({"site": left_out.site, "reason": left_out.reason().name(), "events": left_out.events});
    let json = ReplyJson {
        events: reply.events.iter().map(EventJson::of).collect(),
        left_out: reply.left_out.iter().map(left_out).collect(),
        has_more: reply.has_more,
        complete: reply.missing.is_empty(),
        missing: reply.missing.clone(),
    };
    // Serialization cannot fail, as for answers.
    serde_json::to_string(&json).unwrap_or_default()
}

/// Converts refused events to a table of texts.
pub fn refused_to_table(reply: &v1::ListRefusedReply) -> v1::Answer {
    let value =
        |text: &str| v1::Value { kind: (!text.is_empty()).then(|| v1::value::Kind::Text(text.to_owned())) };
    let row = |copy: &v1::RefusedEvent| {
        let json = EventJson::of(copy);
        let fields = [&json.time, &json.reason, &json.site, &json.refused_by, &json.message];
        let fields = fields.into_iter().map(String::as_str).chain([json.content()]);
        v1::Row { values: fields.map(value).collect() }
    };
    v1::Answer {
        columns: ["time", "reason", "site", "refused_by", "message", "event"].map(str::to_owned).to_vec(),
        rows: reply.events.iter().map(row).collect(),
        facts: None,
    }
}

/// Converts the result of sending events again to JSON.
pub fn resent_to_json(reply: &v1::ResendReply) -> Value {
    let rejected = reply.rejected.iter().map(|rejected| (rejected.reason().name(), rejected.events.into()));
    json!({
        "sent": reply.sent,
        "counted": reply.counted,
        "duplicate": reply.duplicate,
        "rejected": Value::Object(rejected.collect()),
        "failed": reply.failed,
        "failure": Some(&reply.failure).filter(|failure| !failure.is_empty()),
        "hasMore": reply.has_more,
        "complete": reply.missing.is_empty(),
        "missing": reply.missing,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use v1::Reason;

    fn reply(content: Content) -> v1::ListRefusedReply {
        let event = v1::RefusedEvent {
            reason: Reason::TooLate.into(),
            site: "a.example".into(),
            refused_by: "edge".into(),
            content: Some(content),
            ..v1::RefusedEvent::default()
        };
        v1::ListRefusedReply { events: vec![event], ..v1::ListRefusedReply::default() }
    }

    fn event(content: Content) -> Value {
        let json: Value = serde_json::from_str(&refused_to_json(&reply(content))).unwrap();
        json["events"][0].clone()
    }

    #[test]
    fn posted_json_is_shown_as_it_came() {
        let text = r#"{"url": "/a",  "values": {"n": 1e999, "m": 12345678901234567890123}}"#;
        let shown = refused_to_json(&reply(Content::Json(text.into())));
        assert!(shown.contains(&format!(r#""event":{text}"#)), "{shown}");
        assert_eq!(event(Content::Json("{\"url\": ".into()))["text"], "{\"url\": ");
        assert_eq!(event(Content::Other(vec![0xff, 0].into()))["base64"], "/wA=");
    }

    #[test]
    fn an_encoded_event_has_the_fields_of_a_post_and_its_bytes_if_it_is_not_text() {
        let encoded = |url: &'static [u8]| {
            let values = vec![v1::event::ValuesEntry { key: "n".into(), value: -1 }];
            let url = bytes::Bytes::from_static(url);
            v1::Event { site: "a.example".into(), url, time_ms: 5, values, ..v1::Event::default() }
                .encode_to_vec()
        };
        let shown = event(Content::Event(encoded(b"/a").into()));
        assert_eq!(shown["event"], json!({"site": "a.example", "url": "/a", "time": 5, "values": {"n": -1}}));
        assert_eq!(shown.get("base64"), None);
        let shown = event(Content::Event(encoded(b"/\xff").into()));
        assert_eq!((&shown["event"]["url"], shown["base64"].is_string()), (&json!("/\u{fffd}"), true));
    }
}
