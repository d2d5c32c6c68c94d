//! Events of a body of `POST /v1/events`.
//!
//! Unknown fields are reported as ignored, and the event counts.

use serde_json::Value;
use std::collections::BTreeMap;
use tidemark_model::cluster::identity_scope::SiteSet;
use tidemark_model::data::blocks::block::MAX_BLOCK_EVENTS;
use tidemark_model::data::events::json::{self, shortened};
use tidemark_model::data::events::post::{self, JsonEvent, JsonPost};
use tidemark_model::data::events::sender_clock::{SenderClock, time_by_receiver};
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical;
use tidemark_proto::v1;
use tidemark_refused::MAX_CONTENT_BYTES;
use v1::event::{DimensionsEntry, ValuesEntry};

const PUBLISHED_AT: &str = "published_at";

/// Maximum number of unknown names that are listed. Further ones are counted under the empty name.
const MAX_UNKNOWN_NAMES: usize = 64;
/// Maximum length of an unknown name, in bytes. Longer names are truncated.
const MAX_UNKNOWN_NAME_BYTES: usize = 64;

/// Maximum number of refused elements of a body that are copied for people to look at.
const MAX_REFUSED: usize = 100;
/// Most withheld sites that nodes learn. Metadata has room for this many of the longest names.
const MAX_WITHHELD_SITES: usize = 16;

#[derive(Debug, Default)]
pub(crate) struct EventBody {
    /// Id of the post, so that a retry counts once.
    pub(crate) id: Option<String>,
    clock: SenderClock,
    /// Beginning of a body without any JSON.
    not_json: Option<String>,
    pub(crate) events: Vec<v1::Event>,
    /// Index of the element of each event.
    pub(crate) indexes: Vec<u32>,
    /// Index and error of each element that is not an event.
    pub(crate) unreadable: Vec<(u32, String)>,
    /// The first of these elements, in the same order, up to [`MAX_REFUSED`].
    pub(crate) unreadable_json: Vec<RefusedJson>,
    /// Indexes of events for sites that the caller may not send to.
    pub(crate) not_allowed: Vec<u32>,
    /// The first of these events, up to [`MAX_REFUSED`].
    pub(crate) not_allowed_events: Vec<v1::Event>,
    /// Sites of the events that the caller may not send.
    pub(crate) withheld_sites: SiteSet,
    /// Unknown fields, with the number of events that have them.
    pub(crate) unknown: BTreeMap<String, u32>,
    /// Values that were rounded, with the number of events.
    pub(crate) rounded: BTreeMap<String, u32>,
    /// Values that were `NaN` or infinite, with the number of events.
    pub(crate) not_finite: BTreeMap<String, u32>,
    /// The same for values that rounding would spoil.
    pub(crate) needs_smaller_unit: BTreeMap<String, u32>,
    /// Dimensions that should have a time and have another text, with the number of events. They are stored as sent.
    pub(crate) not_a_time: BTreeMap<String, u32>,
}

/// Element that is not an event.
#[derive(Debug)]
pub(crate) struct RefusedJson {
    pub(crate) text: Vec<u8>,
    /// Value of the field `site`, if there is a valid one.
    pub(crate) site: Option<String>,
}

impl RefusedJson {
    fn of(element: &str, post: &JsonPost<'_>) -> Self {
        let fields: Option<Value> = serde_json::from_str(element).ok();
        let site = fields.as_ref().and_then(|fields| fields.get("site")?.as_str());
        let site = canonical::site(site.unwrap_or(&post.site)).ok();
        // One byte more shows that it was cut.
        let text = element.as_bytes()[..element.len().min(MAX_CONTENT_BYTES + 1)].to_vec();
        Self { text, site: site.map(std::borrow::Cow::into_owned) }
    }
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum BodyError {
    /// Send events.
    #[error("the body has no events: send a JSON array, one object, or one object per line")]
    Empty,
    /// Send several smaller bodies.
    #[error("the body has {0} elements: send at most {MAX_BLOCK_EVENTS} at a time")]
    TooMany(usize),
    /// Correct the body.
    #[error(transparent)]
    Malformed(#[from] post::BodyError),
    /// Send JSON.
    #[error(
        "the body is not JSON, it begins with {0:?}: send a JSON array, one object, or one object per line"
    )]
    NotJson(String),
}

pub(crate) fn read(body: &[u8]) -> Result<EventBody, BodyError> {
    let text = json::utf8(body);
    let text = text.trim();
    let post = JsonPost::of_any_form(text, MAX_BLOCK_EVENTS)?;
    match post.count {
        0 => return Err(BodyError::Empty),
        count if count > MAX_BLOCK_EVENTS => return Err(BodyError::TooMany(count)),
        _ => {}
    }
    let is_json = |element: &&str| {
        element.starts_with('{') || serde_json::from_str::<serde::de::IgnoredAny>(element).is_ok()
    };
    let not_json = (!post.elements.iter().any(is_json)).then(|| shortened(text).into_owned());
    let mut body = EventBody { id: post.id.clone(), clock: post.clock, not_json, ..EventBody::default() };
    for name in &post.unknown {
        count_name(&mut body.unknown, name);
    }
    for (index, element) in (0..).zip(&post.elements) {
        body.add(index, element, &post);
    }
    Ok(body)
}

impl EventBody {
    fn add(&mut self, index: u32, element: &str, post: &JsonPost<'_>) {
        match parse(element, post) {
            Ok(parsed) => {
                if parsed.event.dimensions.iter().any(lacks_time) {
                    count_name(&mut self.not_a_time, PUBLISHED_AT);
                }
                self.events.push(parsed.event);
                self.indexes.push(index);
                for name in &parsed.unknown {
                    count_name(&mut self.unknown, name);
                }
                for name in &parsed.needs_smaller_unit {
                    count_name(&mut self.needs_smaller_unit, name);
                }
                for name in &parsed.not_finite {
                    count_name(&mut self.not_finite, name);
                }
                for name in &parsed.rounded {
                    count_name(&mut self.rounded, name);
                }
            }
            Err(message) => {
                self.unreadable.push((index, message));
                if self.unreadable_json.len() < MAX_REFUSED {
                    self.unreadable_json.push(RefusedJson::of(element, post));
                }
            }
        }
    }

    /// Refuses a body without any JSON. Only for senders that do not claim to send JSON: the others know the reply that names each line.
    pub(crate) fn checked(self) -> Result<Self, BodyError> {
        match self.not_json {
            Some(beginning) => Err(BodyError::NotJson(beginning)),
            None => Ok(self),
        }
    }

    /// Converts the times of events to this coordinator's clock, if the post has the time at which it was sent. Returns the difference of the clocks.
    pub(crate) fn convert_times(&mut self, now: EventTime) -> Option<i64> {
        let sent_ms = self.clock.sent_ms()?;
        for event in self.events.iter_mut().filter(|event| event.time_ms != 0) {
            event.time_ms = time_by_receiver(Some(event.time_ms), Some(sent_ms), now);
        }
        Some(now.as_unix_ms().saturating_sub(sent_ms))
    }

    /// Removes the events of sites that the caller may not send to.
    pub(crate) fn retain_allowed(&mut self, may_send: impl Fn(&[u8]) -> bool) {
        let mut indexes = self.indexes.iter().copied();
        let mut kept = Vec::with_capacity(self.events.len());
        let mut others = Vec::new();
        let refused = &mut self.not_allowed_events;
        self.events.retain(|event| {
            let may = may_send(&event.site);
            if let Some(index) = indexes.next() {
                if may { kept.push(index) } else { others.push(index) }
            }
            if !may
                && self.withheld_sites.len() < MAX_WITHHELD_SITES
                && let Ok(site) = canonical::site(&String::from_utf8_lossy(&event.site))
            {
                self.withheld_sites.insert(site.into_owned());
            }
            if !may && refused.len() < MAX_REFUSED {
                refused.push(event.clone());
            }
            may
        });
        (self.indexes, self.not_allowed) = (kept, others);
    }
}

/// Returns true for a time of publication that is neither a date nor a time of ISO 8601.
fn lacks_time(dimension: &DimensionsEntry) -> bool {
    if dimension.key != PUBLISHED_AT {
        return false;
    }
    let text = String::from_utf8_lossy(dimension.value.trim_ascii());
    let mut completed = ["", "Z", "T00:00:00Z"].iter().map(|rest| format!("{text}{rest}"));
    !text.is_empty() && completed.all(|time| EventTime::parse_rfc3339(&time).is_err())
}

fn count_name(counts: &mut BTreeMap<String, u32>, name: &str) {
    let mut name = &name[..name.floor_char_boundary(MAX_UNKNOWN_NAME_BYTES)];
    if counts.len() >= MAX_UNKNOWN_NAMES && !counts.contains_key(name) {
        name = "";
    }
    *counts.entry(name.to_owned()).or_default() += 1;
}

/// Parses a single event. Returns `None` if it is not valid.
pub(crate) fn read_one(element: &[u8]) -> Option<v1::Event> {
    parse(&json::utf8(element), &JsonPost::default()).ok().map(|parsed| parsed.event)
}

struct ParsedElement {
    event: v1::Event,
    unknown: Vec<String>,
    rounded: Vec<String>,
    not_finite: Vec<String>,
    needs_smaller_unit: Vec<String>,
}

fn parse(element: &str, post: &JsonPost<'_>) -> Result<ParsedElement, String> {
    JsonEvent::parse(
        element,
        post.clock,
        r#"an event like {"site": "example.com", "url": "/"}"#,
        |mut json| {
            let site = json.take_site()?.unwrap_or_else(|| post.site.clone());
            let id = json.take_id()?;
            let order = json.take_order();
            let dimensions = json
                .dimensions
                .into_iter()
                .map(|(key, value)| DimensionsEntry { key: key.into(), value: value.into() });
            let values = json.values.into_iter().map(|(key, value)| ValuesEntry { key: key.into(), value });
            let event = v1::Event {
                site: site.into(),
                id: id.into(),
                order,
                url: json.url.into(),
                kind: json.kind.into(),
                visitor: json.visitor.into(),
                time_ms: json.time_ms.unwrap_or(0),
                dimensions: dimensions.collect(),
                values: values.collect(),
                properties: json.properties.to_owned().into(),
                ..v1::Event::default()
            };
            let unknown = json.others.into_iter().map(|(name, _)| name).collect();
            Ok(ParsedElement {
                event,
                unknown,
                rounded: json.rounded,
                not_finite: json.not_finite,
                needs_smaller_unit: json.needs_smaller_unit,
            })
        },
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn body(text: &str) -> EventBody {
        read(text.as_bytes()).unwrap()
    }

    fn event_of(text: &str) -> Option<v1::Event> {
        let mut body = body(text);
        assert_eq!(body.events.len() + body.unreadable.len(), 1);
        body.events.pop()
    }

    const GOOD: &str = r#"{"site":"s.de","url":"/"}"#;

    #[test]
    fn an_array_lines_and_one_object_hold_the_same_events() {
        let array = body(&format!("\n [{GOOD} ,\n{GOOD}] \n"));
        let lines = body(&format!("{GOOD}\r\n\n  {GOOD}\n"));
        let pretty = body("{\n  \"site\": \"s.de\",\n  \"url\": \"/\"\n}\n");
        assert_eq!(array.events, lines.events);
        assert_eq!((array.indexes, lines.indexes), (vec![0, 1], vec![0, 1]));
        assert_eq!(pretty.events, lines.events[..1]);
    }

    #[test]
    fn a_long_site_of_a_post_is_not_copied_to_each_event() {
        let site_of = |site: String| {
            let mut body = body(&format!(r#"{{"site":"{site}","events":[{{"url":"/"}}]}}"#));
            String::from_utf8(body.events.remove(0).site.to_vec()).unwrap()
        };
        assert_eq!(site_of(format!("{}s.de", " ".repeat(100_000))), "s.de");
        for long in ["x".repeat(100_000), format!("s.de{}x", " ".repeat(100_000))] {
            let site = site_of(long);
            assert!(site.len() < 1_000 && canonical::site(&site) == Err(v1::Reason::BadSite), "{site}");
        }
    }

    #[test]
    fn every_field_reaches_the_event() {
        let event = event_of(
            r#"{"site":"s.de","url":"/é","time":"2015-05-17T10:05:00.5Z","kind":"share","visitor":"v",
                "id":17,"dimensions":{"device":"mobile","country":null},"values":{"load_ms":2.0,"bytes":3e3},
                "properties":{"order": 1.50}}"#,
        )
        .unwrap();
        assert_eq!((&event.site[..], &event.url[..]), ("s.de".as_bytes(), "/é".as_bytes()));
        assert_eq!(event.time_ms, 1_431_857_100_500);
        assert_eq!(
            (&event.kind[..], &event.visitor[..], &event.id[..]),
            (&b"share"[..], &b"v"[..], &b"17"[..])
        );
        assert_eq!(&event.properties[..], br#"{"order": 1.50}"#);
        assert_eq!(event.dimensions.len(), 1);
        let values: Vec<i64> = event.values.iter().map(|entry| entry.value).collect();
        assert_eq!(values, [3000, 2]);
    }

    #[test]
    fn an_invalid_element_does_not_affect_the_others() {
        for bad in [
            "7",
            "null",
            "[]",
            r#""text""#,
            r#"{"site":7}"#,
            r#"{"time":"yesterday"}"#,
            r#"{"time":1.5}"#,
            r#"{"time":true}"#,
            r#"{"dimensions":[]}"#,
            r#"{"dimensions":{"device":[1]}}"#,
            r#"{"values":{"bytes":"many"}}"#,
            r#"{"values":{"bytes":9223372036854775808}}"#,
            r#"{"values":{"bytes":1e999}}"#,
            r#"{"url":"/", "title": "He said "hi""}"#,
            r#"{url: "/"}"#,
        ] {
            for text in [format!("[{GOOD},{bad},{GOOD}]"), format!("{GOOD}\n{bad}\n{GOOD}")] {
                let body = body(&text);
                let unreadable: Vec<u32> = body.unreadable.iter().map(|(index, _)| *index).collect();
                assert_eq!((&body.indexes[..], &unreadable[..]), (&[0, 2][..], &[1][..]), "{text}");
            }
        }
    }

    #[test]
    fn values_of_other_types_count_and_rounded_ones_are_reported() {
        let body = body(
            r#"[{"site":"s.de","url":"/","visitor":4711,"time":"2026-12-21 02:30:00",
                "dimensions":{"section":7,"paid":true},"values":{"load_ms":123.4,"bytes":"12"}},]"#,
        );
        let event = &body.events[0];
        assert_eq!((&event.visitor[..], event.time_ms), (&b"4711"[..], 1_797_820_200_000));
        let dimensions: Vec<&[u8]> = event.dimensions.iter().map(|entry| &entry.value[..]).collect();
        assert_eq!(dimensions, [&b"true"[..], b"7"]);
        assert_eq!(event.values.iter().map(|entry| entry.value).sum::<i64>(), 135);
        assert_eq!(body.rounded, [("load_ms".to_owned(), 1)].into());
    }

    #[test]
    fn a_fraction_that_rounding_would_spoil_is_named_and_its_event_counts() {
        let body = body(
            r#"{"site":"s.de","url":"/","values":{"cls":0.31,"stars":"4.5","input_ms":0.31,"metres":10.4,"zero":0.0}}"#,
        );
        let kept = Vec::from_iter(body.events[0].values.iter().map(|entry| (&entry.key[..], entry.value)));
        assert_eq!(kept, [(&b"input_ms"[..], 0), (b"metres", 10), (b"zero", 0)]);
        assert_eq!(Vec::from_iter(body.needs_smaller_unit.keys()), ["cls", "stars"]);
    }

    #[test]
    fn an_error_names_the_field_its_value_and_the_valid_type() {
        let body = body(&format!(r#"[{GOOD},{{"site":"s.de","url":"/","dimensions":{{"section":["a"]}}}}]"#));
        assert_eq!(body.unreadable, [(1, r#"dimensions.section is ["a"]: give a text"#.to_owned())]);
    }

    #[test]
    fn a_line_with_invalid_json_does_not_affect_the_others() {
        let body = body(&format!("{GOOD}\n\"site\":\"s.de\"\n{{\n{GOOD}"));
        let unreadable: Vec<u32> = body.unreadable.iter().map(|(index, _)| *index).collect();
        assert_eq!((&body.indexes[..], &unreadable[..]), (&[0, 3][..], &[1, 2][..]));
    }

    #[test]
    fn a_truncated_array_is_refused_with_the_position() {
        for (text, place) in [
            (format!("[{GOOD}"), "breaks off at element 1"),
            (format!("[{GOOD},{{"), "breaks off at element 2"),
            (format!("[{GOOD}]{GOOD}"), "more text follows its end, after element 1"),
        ] {
            let error = read(text.as_bytes()).expect_err(&text).to_string();
            assert!(error.contains(place), "{error}");
        }
    }

    #[test]
    fn a_body_that_is_not_json_is_refused_with_its_beginning() {
        for text in ["site=a.example&url=/", "<events/>", "site,url\na.example,/"] {
            let error = body(text).checked().expect_err(text).to_string();
            assert!(error.contains("is not JSON") && error.contains(&text[..4]), "{error}");
        }
        assert!(body(&"x".repeat(5_000)).checked().unwrap_err().to_string().len() < 250);
        assert!(body("7").checked().is_ok() && body("{").checked().is_ok());
    }

    #[test]
    fn broken_texts_and_missing_numbers_cost_no_event_in_any_form_of_body() {
        let emoji = br#"{"url":"/","dimensions":{"title":"Summer party \ud83c"}}"#.as_slice();
        let latin_1 = b"{\"url\":\"/\",\"dimensions\":{\"title\":\"Stra\xdfe\"}}".as_slice();
        let nan = br#"{"url":"/","values":{"bytes":NaN},"dimensions":{"title":"x"}}"#.as_slice();
        let both = |separator: &[u8]| [emoji, latin_1, nan].join(separator);
        let post = [b"{\"site\":\"a.example\",\"events\":[", &*both(b","), b"]}"].concat();
        for body in [[b"[", &*both(b","), b"]"].concat(), both(b"\n"), both(b"\r"), post] {
            let body = read(&body).unwrap();
            let titles: Vec<&[u8]> = body.events.iter().map(|event| &event.dimensions[0].value[..]).collect();
            assert_eq!(titles, ["Summer party \u{fffd}".as_bytes(), "Stra\u{fffd}e".as_bytes(), b"x"]);
            assert_eq!(body.not_finite, [("bytes".to_owned(), 1)].into());
        }
    }

    #[test]
    fn a_post_gives_its_events_a_site_an_id_and_its_clock() {
        let mut body = body(
            r#"{"site":"a.example","id":"x1","sent":254253436200000,"later":1,"events":[
                {"url":"/a","time":254253435600000},{"url":"/b","site":"b.example"},{"url":"/c","time":"+010026-12-21T02:20:00Z"}]}"#,
        );
        let now = EventTime::from_unix_ms(1_797_820_200_000);
        body.convert_times(now);
        let ten_minutes_ago = now.as_unix_ms() - 600_000;
        let events: Vec<(&[u8], i64)> =
            body.events.iter().map(|event| (&event.site[..], event.time_ms)).collect();
        assert_eq!(
            events,
            [(&b"a.example"[..], ten_minutes_ago), (b"b.example", 0), (b"a.example", ten_minutes_ago)]
        );
        assert_eq!((body.id.as_deref(), body.unknown), (Some("x1"), [("later".to_owned(), 1)].into()));
        for (post, error) in [
            (r#"{"site":7,"events":[{}]}"#, "site is 7: give a host name like example.com"),
            (r#"{"sent":"noon","events":[{}]}"#, r#"sent is "noon": give a time"#),
        ] {
            assert!(read(post.as_bytes()).unwrap_err().to_string().starts_with(error), "{post}");
        }
        assert!(matches!(read(br#"{"site":"a.example","events":[]}"#), Err(BodyError::Empty)));
    }

    #[test]
    fn properties_of_any_depth_cost_no_event() {
        for levels in [127, 128, 5_000] {
            let properties = "[".repeat(levels) + &"]".repeat(levels);
            let event = event_of(&format!(r#"{{"url":"/","properties":{properties},"other":{properties}}}"#))
                .unwrap();
            assert_eq!(event.properties, properties);
        }
    }

    #[test]
    fn a_body_without_elements_is_empty() {
        for text in ["", " \n\n", "[]", " [ ] "] {
            assert!(matches!(read(text.as_bytes()), Err(BodyError::Empty)), "{text:?}");
        }
    }

    #[test]
    fn a_body_with_too_many_elements_is_refused_with_the_limit() {
        let text = format!("[{}{{}}]", "{},".repeat(MAX_BLOCK_EVENTS));
        let error = read(text.as_bytes()).unwrap_err();
        assert!(matches!(error, BodyError::TooMany(count) if count == MAX_BLOCK_EVENTS + 1));
        assert!(error.to_string().contains("at most 65536"));
    }

    #[test]
    fn an_unknown_field_is_reported_and_the_event_counts() {
        let body = body(&format!(r#"[{{"site":"s.de","URL":"/"}},{GOOD},{{"URL":1,"x":null}}]"#));
        assert_eq!(body.events.len(), 3);
        assert_eq!(body.unknown, [("URL".to_owned(), 2), ("x".to_owned(), 1)].into());
    }

    #[test]
    fn unknown_names_beyond_the_limit_are_counted_together() {
        let names: Vec<String> = (0..70).map(|name| format!(r#""n{name}":0"#)).collect();
        let body = body(&format!("{{{}}}", names.join(",")));
        assert_eq!(body.unknown.len(), MAX_UNKNOWN_NAMES + 1);
        assert_eq!(body.unknown[""], 6);
    }

    #[test]
    fn the_epoch_is_a_time_and_not_the_absence_of_one() {
        assert_eq!(event_of(r#"{"time":0}"#).unwrap().time_ms, 1);
        assert_eq!(event_of(r#"{"time":null}"#).unwrap().time_ms, 0);
    }

    proptest! {
        #[test]
        fn any_bytes_are_read_or_refused_without_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = read(&bytes);
        }

        #[test]
        fn anything_like_json_is_read_or_refused_without_a_panic(
            text in r#"[\[{]?(["{}\[\],:0-9.eE\\u \n-]|site|url|time|values|null|true){0,60}"#,
        ) {
            if let Ok(body) = read(text.as_bytes()) {
                prop_assert_eq!(body.events.len(), body.indexes.len());
            }
        }
    }
}
