//! Explanations of rejected events, for their senders.

use crate::data::events::event::{MAX_AHEAD, MAX_KIND_BYTES, MAX_VALUE};
use crate::data::events::event_ref::EventRef;
use crate::data::events::json::shortened;
use crate::data::time::EventTime;
use crate::data::web::canonical::{MAX_RAW_URL_BYTES, MAX_SITE_BYTES, MAX_URL_BYTES};
use tidemark_proto::v1::Reason;

/// Maximum number of rejected events of a batch that are explained. Further ones have the reason only.
pub const MAX_EXPLAINED: usize = 100;

/// Explains why an event was rejected.
pub fn explain(reason: Reason, event: &EventRef<'_>) -> String {
    let site = shown(event.site);
    let url = shown(event.url);
    let kind = shown(event.kind);
    match reason {
        Reason::MissingSite => "site is missing: give a host name like example.com".to_owned(),
        Reason::BadSite => format!(
            "site is {site}: give a host name of up to {MAX_SITE_BYTES} bytes, without spaces and / * ? # @"
        ),
        Reason::MissingUrl => "url is missing: give a path like /news, or a whole address".to_owned(),
        Reason::BadUrl => format!("url is {url}: give a path like /news, or a whole address"),
        Reason::UrlTooLong => format!(
            "url is {url}, of {} bytes: give at most {MAX_URL_BYTES}, or {MAX_RAW_URL_BYTES} with parameters that are removed",
            event.url.len()
        ),
        Reason::KindTooLong => {
            format!("kind is {kind}, of {} bytes: give at most {MAX_KIND_BYTES}", event.kind.len())
        }
        Reason::FromFuture => format!(
            "time is {}, over {} s ahead: check the clock of the sender, and the unit of the time",
            EventTime::from_unix_ms(event.time_ms),
            MAX_AHEAD.as_secs()
        ),
        Reason::TooLate => format!(
            "time is {}, which is too long ago: check the unit of the time, or raise accept_late of the nodes",
            EventTime::from_unix_ms(event.time_ms)
        ),
        Reason::NegativeValue | Reason::ValueTooLarge => {
            let is_wrong = |value: &i64| !(0..=MAX_VALUE).contains(value);
            let wrong = event.values.iter().find(|(_, value)| is_wrong(value));
            let &(name, value) = wrong.unwrap_or(&(b"", 0));
            format!("values.{} is {value}: give 0 to {MAX_VALUE}", shortened(&String::from_utf8_lossy(name)))
        }
        Reason::InvalidUtf8 => invalid_text(event),
        Reason::SiteNotAllowed => format!("site is {site}: the token is not valid for it, use another one"),
        Reason::Unreadable => "the event cannot be decoded: encode it as in events.proto".to_owned(),
        Reason::Unspecified => String::new(),
    }
}

/// Names the first text that is not UTF-8.
fn invalid_text(event: &EventRef<'_>) -> String {
    let fields = [("site", event.site), ("url", event.url), ("kind", event.kind)];
    let names = event.dimensions.iter().map(|&(name, _)| ("the name of a dimension", name));
    let names = names.chain(event.values.iter().map(|&(name, _)| ("the name of a value", name)));
    let texts = event.dimensions.iter().map(|&(_, text)| ("the text of a dimension", text));
    let mut all = fields.into_iter().chain(names).chain(texts);
    let (field, text) = all.find(|(_, text)| std::str::from_utf8(text).is_err()).unwrap_or(("a text", b""));
    format!("{field} is {}, which is not UTF-8: encode all texts as UTF-8", shown(text))
}

/// Returns the beginning of a text in quotation marks.
fn shown(text: &[u8]) -> String {
    format!("{:?}", shortened(&String::from_utf8_lossy(text)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_message_has_the_field_its_value_and_the_remedy() {
        let long = "x".repeat(5_000);
        let event = EventRef {
            site: long.as_bytes(),
            url: b"http://",
            kind: long.as_bytes(),
            time_ms: 20_240_312_100_000,
            values: vec![(b"bytes", 5), (b"load_ms", -7)],
            dimensions: vec![(b"section", b"Stra\xdfe")],
            ..EventRef::default()
        };
        for (reason, parts) in [
            (Reason::BadSite, ["site is \"xxx", "up to 253 bytes"]),
            (Reason::BadUrl, ["url is \"http://\"", "a path like /news"]),
            (Reason::KindTooLong, ["of 5000 bytes", "at most 64"]),
            (Reason::FromFuture, ["time is 2611-05-23T", "check the clock"]),
            (Reason::NegativeValue, ["values.load_ms is -7", "give 0 to 1099511627776"]),
            (Reason::InvalidUtf8, ["the text of a dimension is \"Stra\u{fffd}e\"", "UTF-8"]),
        ] {
            let message = explain(reason, &event);
            assert!(parts.iter().all(|part| message.contains(part)) && message.len() < 250, "{message}");
        }
        for reason in Reason::ALL {
            assert!(!explain(reason, &EventRef::default()).is_empty(), "{reason:?}");
        }
    }
}
