//! Formats of a post.
//!
//! Browsers add `"referrer"`, `"canonical"`, `"webdriver"`, `"status"`, `"markup"`, `"click"` and the fields of `trail` to an event, servers `"userAgent"`, `"address"` and the text of a
//! `"visit"`. Unknown fields are ignored, so that a tracker and its edge can be replaced in any order.

mod click;
mod copies;
pub(crate) mod ids;
pub(crate) mod new_values;
pub(crate) mod post_result;
pub(crate) mod refused_events;
pub(crate) mod retries;
mod strict;
pub(crate) mod trail;

use crate::api::json::readable;
use crate::config::EdgeConfig;
use crate::story::Story;
use crate::visits::texts::TEXT_PREFIX;
use click::Click;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_model::data::blocks::order::IdRule;
use tidemark_model::data::events::json;
use tidemark_model::data::events::post::{BodyError, JsonEvent, JsonPost};
use tidemark_model::data::events::sender_clock::SenderClock;
use tidemark_model::data::web::canonical::MAX_RAW_URL_BYTES;
use tidemark_model::headlines;
use trail::{Landing, PostedSession, PostedTrail};
use url::form_urlencoded;

/// Content of a request, for a single site.
#[derive(Debug, Default, Deserialize, PartialEq, Serialize)]
pub(crate) struct Post<'a> {
    /// The site as the client sent it.
    pub(crate) site: Cow<'a, str>,
    /// Time at which the client sent the post, by its own clock: milliseconds since the Unix epoch.
    pub(crate) sent_ms: Option<i64>,
    /// Id from the client, so that a retry counts once.
    pub(crate) id: Option<Cow<'a, str>>,
    /// Events, and an error for each element that is not an event.
    pub(crate) events: Vec<Result<PostedEvent<'a>, UnreadableEvent>>,
    pub(crate) trail: Option<PostedTrail<'a>>,
    /// True if the page wants the text of its visit.
    pub(crate) asks_for_visit: bool,
    /// False for pixels and other products' trackers. Their second copy of an order is a retry, so the first one has nothing to wait for.
    pub(crate) may_hold_sales: bool,
}

/// Element that is not an event.
#[derive(Debug, Deserialize, PartialEq, Serialize)]
pub(crate) struct UnreadableEvent {
    /// The element, as the client sent it.
    pub(crate) text: String,
    /// Names the field, its value and the valid values.
    pub(crate) message: String,
}

/// Texts by the name of their dimension.
type Dimensions<'a> = BTreeMap<Cow<'a, str>, Cow<'a, str>>;

/// An event as the client sent it.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Serialize)]
pub(crate) struct PostedEvent<'a> {
    pub(crate) kind: Cow<'a, str>,
    /// Empty if the event has none.
    pub(crate) id: String,
    /// True if the id names an order; `None` if the sender does not say.
    pub(crate) order: Option<bool>,
    pub(crate) url: Cow<'a, str>,
    /// Canonical link of the page; empty if it is not known.
    pub(crate) canonical: Cow<'a, str>,
    pub(crate) referrer: Cow<'a, str>,
    /// True if a program drives the browser.
    pub(crate) is_driven: bool,
    /// By the client's clock.
    pub(crate) time_ms: Option<i64>,
    pub(crate) visitor: Cow<'a, str>,
    /// Hash of another product's id for the browser, which is the visitor until the reader signs in.
    pub(crate) device_hash: Option<u64>,
    pub(crate) user_agent: Cow<'a, str>,
    pub(crate) address: Cow<'a, str>,
    pub(crate) dimensions: Dimensions<'a>,
    pub(crate) values: BTreeMap<String, i64>,
    /// Names of the values that were `NaN`, infinite, no amount of money, or fractions that need a smaller unit.
    pub(crate) unreadable_values: Vec<String>,
    /// HTTP status of the page; 0 if it is unknown.
    pub(crate) status: u16,
    /// JSON with the markup of the page (`story`); empty if the event has none.
    pub(crate) markup: Cow<'a, str>,
    /// Meaning of the markup, once it is read. The dimensions above take precedence.
    #[serde(skip)]
    pub(crate) story: Option<Arc<Story>>,
    /// True if a tracker on the page is known to have sent the event.
    pub(crate) is_from_page: bool,
    /// True for the request of an image, which crawlers and mail scanners make too.
    pub(crate) is_pixel: bool,
    /// True for the view of a page that reported a paid order while it loaded. The site before it has taken the payment.
    pub(crate) confirms_order: bool,
    /// JSON as it was sent; empty if the event has none.
    pub(crate) properties: Cow<'a, str>,
    pub(crate) session: Option<PostedSession>,
    pub(crate) landing: Option<Landing>,
    pub(crate) click: Option<Box<Click>>,
    /// Text of a visit, which a page has handed to its server.
    pub(crate) visit_text: Option<String>,
}

fn is_added_by_tracker(kind: &str) -> bool {
    matches!(kind, "engage" | "link_click") || headlines::KINDS.contains(&kind)
}

impl PostedEvent<'_> {
    pub(crate) fn is_view(&self) -> bool {
        matches!(self.kind.trim(), "" | "view")
    }

    /// Returns true for a view, and for the events that a tracker adds to one by itself.
    pub(crate) fn belongs_to_view(&self) -> bool {
        self.is_view() || (self.is_from_page && is_added_by_tracker(&self.kind))
    }

    /// Returns true if the sender names the visitor or the address, which need not be its own.
    pub(crate) fn is_relayed(&self) -> bool {
        !self.visitor.is_empty() || !self.address.is_empty()
    }

    /// Returns true if a program has sent an event other than a view, and names neither a visitor nor an address. `has_browser` is true if the
    /// event's user agent is that of a browser.
    pub(crate) fn lacks_reader(&self, has_browser: bool) -> bool {
        let is_from_browser = self.is_from_page || (has_browser && self.user_agent.is_empty());
        !self.is_view() && !is_from_browser && !self.is_relayed()
    }

    /// Keeps tracker and edge from filling default dimensions that are the user's own.
    pub(crate) fn reserve(&mut self, own_defaults: &[String]) {
        for name in own_defaults {
            // An empty value is not set, but no later step replaces it.
            let value = self.dimensions.entry(name.clone().into()).or_default();
            let loyalty = self.session.as_ref().and_then(|session| session.loyalty.as_deref());
            if name == "loyalty" && loyalty == Some(&**value) {
                *value = Cow::default();
            }
        }
    }
}

/// Reasons why a post cannot be read. Nothing of it counts.
#[derive(Debug, thiserror::Error)]
pub(crate) enum PostError {
    #[error(
        "the body is not a post: {0}; send {{\"site\": \"example.com\", \"events\": [{{\"url\": \"/\"}}]}}"
    )]
    NoPost(String),
    #[error(transparent)]
    Malformed(#[from] BodyError),
    #[error("the post has no events")]
    Empty,
    /// There are too many events. Send several posts.
    #[error("the post has {0} events: send at most {most} at a time", most = EdgeConfig::MAX_EVENTS)]
    TooMany(usize),
}

/// Parses the body of `POST /v1/collect`. An invalid event does not affect the others, even if it is not JSON.
pub(crate) fn from_body(body: &[u8]) -> Result<Post<'_>, PostError> {
    // The reader of an event must see `NaN` to name it.
    strict::parse(body).map_or_else(|| from_json(&readable(body, None)), Ok)
}

/// Parses a post in any accepted form, element by element.
fn from_json<'a>(body: &str) -> Result<Post<'a>, PostError> {
    let Some(post) = JsonPost::of_post(body, EdgeConfig::MAX_EVENTS) else {
        let fields = json::fields(body, "an object").map_err(PostError::NoPost)?;
        let has_events = fields.contains_key("events");
        return Err(if has_events {
            PostError::NoPost("events is not an array".to_owned())
        } else {
            PostError::Empty
        });
    };
    let JsonPost { site, id, clock, elements, count, .. } = post?;
    match count {
        0 => return Err(PostError::Empty),
        count if count > EdgeConfig::MAX_EVENTS => return Err(PostError::TooMany(count)),
        _ => {}
    }
    let parse =
        |text| posted(text, clock).map_err(|message| UnreadableEvent { text: text.to_owned(), message });
    let events = elements.into_iter().map(parse).collect();
    let has_more = body.contains(r#""trail""#) || body.contains(r#""ask""#);
    let fields = has_more.then(|| json::fields(body, "an object").ok()).flatten().unwrap_or_default();
    Ok(Post {
        site: site.into(),
        sent_ms: clock.sent_ms(),
        id: id.map(Cow::Owned),
        events,
        trail: trail::parse(trail::object(fields.get("trail").copied()), clock),
        asks_for_visit: fields.get("ask").is_some_and(|ask| ask.get() == "true"),
        may_hold_sales: false,
    })
}

fn posted(element: &str, clock: SenderClock) -> Result<PostedEvent<'static>, String> {
    JsonEvent::parse(element, clock, r#"an event like {"url": "/"}"#, |mut json| {
        // Any other value is from a sender that has its own use for the name.
        let text = json.take("visit").and_then(|visit| serde_json::from_str::<String>(visit.get()).ok());
        let link = json.take("canonical").and_then(|link| serde_json::from_str::<String>(link.get()).ok());
        let markup = json.take("markup");
        Ok(PostedEvent {
            canonical: link.filter(|link| link.len() <= MAX_RAW_URL_BYTES).unwrap_or_default().into(),
            is_driven: json.take("webdriver").is_some_and(|flag| flag.get() == "true"),
            visit_text: text.map(|text| text.trim().to_owned()).filter(|text| text.starts_with(TEXT_PREFIX)),
            session: trail::object(json.take("session")),
            landing: trail::object(json.take("landing")),
            click: trail::object(json.take("click")),
            status: json.take("status").map_or(0, |status| http_status(status.get())),
            markup: markup.map(|markup| markup.get().to_owned().into()).unwrap_or_default(),
            story: None,
            is_from_page: false,
            is_pixel: false,
            confirms_order: json.take("paid").is_some_and(|kind| {
                kind.get().starts_with('"') && IdRule::new(kind.get(), Some(1), None) == IdRule::Order
            }) && markup.is_some(),
            device_hash: None,
            referrer: json.take_text("referrer")?.into(),
            user_agent: json.take_text("userAgent")?.into(),
            address: json.take_text("address")?.into(),
            id: ids::parse(json.take("id")),
            order: json.take_order(),
            kind: json.kind.into(),
            url: json.url.into(),
            time_ms: json.time_ms,
            visitor: json.visitor.into(),
            dimensions: json.dimensions.into_iter().map(|(name, text)| (name.into(), text.into())).collect(),
            values: json.values,
            unreadable_values: [json.not_finite, json.needs_smaller_unit].concat(),
            properties: json.properties.to_owned().into(),
        })
    })
}

/// Parses a status. Any other value is from a sender that has its own use for the name.
fn http_status(text: &str) -> u16 {
    let status = text.trim_matches(['"', ' ']).parse::<f64>().ok();
    status.filter(|status| (100.0..600.0).contains(status)).map_or(0, |status| status as u16)
}

/// Parses the query string of `GET /t.gif`. Without `url`, the event is of the page in `referer`.
///
/// Dimensions are `d.NAME`, values `v.NAME`. A value that is not a number makes the event invalid.
pub(crate) fn from_query<'a>(query: &'a str, referer: Option<&'a str>) -> Post<'a> {
    let mut post = Post::default();
    let mut posted = PostedEvent { is_pixel: true, ..PostedEvent::default() };
    let mut wrong = None;
    for (name, value) in form_urlencoded::parse(query.as_bytes()) {
        match name.as_ref() {
            "site" => post.site = value,
            "id" => post.id = Some(value).filter(|id| !id.is_empty()),
            "order" => posted.order = value.parse().ok(),
            "url" => posted.url = value,
            "status" => posted.status = http_status(&value),
            "kind" => posted.kind = value,
            "referrer" => posted.referrer = value,
            "visitor" => posted.visitor = value,
            name => match name.split_once('.') {
                Some(("d", name)) => _ = posted.dimensions.insert(name.to_owned().into(), value),
                Some(("v", short)) => {
                    // A query string has no other form for numbers, so a point is always that of a decimal.
                    let number = value.parse().map(Value::Number);
                    let number = number.unwrap_or_else(|_| Value::String(value.into_owned()));
                    match json::number(name, &number) {
                        Ok(_) if json::needs_smaller_unit(short, &number) => {
                            posted.unreadable_values.push(short.to_owned())
                        }
                        Ok(number) => _ = posted.values.insert(short.to_owned(), number.whole),
                        Err(error) => wrong = Some(error.to_string()),
                    }
                }
                _ => {}
            },
        }
    }
    posted.id = post.id.as_deref().unwrap_or_default().to_owned();
    if posted.url.is_empty() {
        posted.url = Cow::Borrowed(referer.unwrap_or_default());
    }
    let unreadable = wrong.map(|message| UnreadableEvent { text: query.to_owned(), message });
    post.events = vec![unreadable.map_or(Ok(posted), Err)];
    post
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn a_pixel_counts_without_a_fraction_that_rounding_would_spoil() {
        let event = from_query("url=/&v.cls=0.31&v.metres=10.4", None).events.remove(0).ok().unwrap();
        assert_eq!(
            (event.values, event.unreadable_values),
            ([("metres".to_owned(), 10)].into(), vec!["cls".to_owned()])
        );
    }

    #[test]
    fn every_field_of_a_post_is_parsed_and_unknown_ones_are_ignored() {
        let body = r#"{"site":"a.example","sent":1700000000000,"id":"x1","later":1,"events":[
            {"kind":"share","url":"/\u00e9","referrer":"https://x.example/","time":"2015-05-17T10:05:00Z","visitor":"v",
             "userAgent":"u","address":"1.2.3.4","dimensions":{"section":"news","country":null},"values":{"load_ms":12},"properties":[1.0],"new":{}}]}"#;
        let post = from_json(body).unwrap();
        assert_eq!(
            (&*post.site, post.sent_ms, post.id.as_deref()),
            ("a.example", Some(1_700_000_000_000), Some("x1"))
        );
        let posted = post.events[0].as_ref().unwrap();
        assert_eq!((&*posted.kind, &*posted.url, &*posted.referrer), ("share", "/é", "https://x.example/"));
        assert_eq!(posted.time_ms, Some(1_431_857_100_000));
        assert_eq!((&*posted.visitor, &*posted.user_agent, &*posted.address), ("v", "u", "1.2.3.4"));
        assert_eq!(posted.dimensions, [("section".into(), "news".into())].into());
        assert_eq!(posted.values, [("load_ms".to_owned(), 12)].into());
        assert_eq!(posted.properties, "[1.0]");
    }

    #[test]
    fn a_status_is_a_number_of_http_in_any_form() {
        assert_eq!(["404", "404.0", r#""404""#, r#""paid""#, "600"].map(http_status), [404, 404, 404, 0, 0]);
    }

    #[test]
    fn a_visit_that_is_no_text_of_an_edge_is_ignored() {
        for (visit, expected) in [
            (r#"" tm1pAA ""#, Some("tm1pAA")),
            (r#""7""#, None),
            ("7", None),
            (r#"{"id":"x","views":2}"#, None),
        ] {
            let body = format!(r#"{{"site":"a.example","events":[{{"url":"/","visit":{visit}}}]}}"#);
            let post = from_body(body.as_bytes()).unwrap();
            assert_eq!(post.events[0].as_ref().unwrap().visit_text.as_deref(), expected, "{visit}");
        }
    }

    #[test]
    fn an_invalid_event_does_not_affect_the_others() {
        let body = r#"{"site":"a.example","events":[{"url":"/a"},7,{"url":1},{"values":{"x":"y"}},{"time":"noon"},{"url":null}]}"#;
        let post = from_json(body).unwrap();
        let fine: Vec<bool> = post.events.iter().map(Result::is_ok).collect();
        assert_eq!(fine, [true, false, false, false, false, true]);
        let body =
            r#"{"events":[{"url":"/a"},{"url":"/b","kind":"say "hi""},{"url":"/c"}],"site":"a.example"}"#;
        let post = from_json(body).unwrap();
        let fine: Vec<bool> = post.events.iter().map(Result::is_ok).collect();
        assert_eq!((&*post.site, fine), ("a.example", vec![true, false, true]));
    }

    #[test]
    fn the_last_of_repeated_keys_counts() {
        let event = r#"{"url":"/a","values":{"a":1},"kind":"share","url":"/b","values":{"b":2},"kind":null}"#;
        let posted = posted(event, SenderClock::default()).unwrap();
        assert_eq!((&*posted.url, &*posted.kind), ("/b", ""));
        assert_eq!(posted.values, [("b".to_owned(), 2)].into());
    }

    #[test]
    fn a_malformed_post_is_an_error() {
        for body in [
            "",
            "{",
            "[]",
            "7",
            r#"{"site":"a"}"#,
            r#"{"site":"a","events":[]}"#,
            r#"{"site":1,"events":[{}]}"#,
        ] {
            assert!(from_json(body).is_err(), "{body}");
        }
        let no_array = from_json(r#"{"site":"a","events":{"url":"/"}}"#).unwrap_err().to_string();
        assert!(no_array.contains("events is not an array"), "{no_array}");
        let many = format!(r#"{{"site":"a","events":[{}0]}}"#, "0,".repeat(EdgeConfig::MAX_EVENTS));
        assert!(from_json(&many).unwrap_err().to_string().contains("at most 1000"));
    }

    #[test]
    fn a_query_string_is_one_event_by_default_of_the_referring_page() {
        let post = from_query(
            "site=a.example&url=%2Fa%3Fb&kind=share&d.section=news&v.load_ms=12.345&x=y",
            Some("https://a.example/p"),
        );
        let posted = post.events[0].as_ref().unwrap();
        assert_eq!((&*post.site, &*posted.url, &*posted.kind), ("a.example", "/a?b", "share"));
        assert_eq!((&*posted.dimensions["section"], posted.values["load_ms"]), ("news", 12));
        let post = from_query("site=a.example", Some("https://a.example/p"));
        assert_eq!(post.events[0].as_ref().unwrap().url, "https://a.example/p");
        let text = "site=a.example&v.load_ms=soon";
        let message = r#"v.load_ms is "soon": give a number"#.to_owned();
        assert_eq!(from_query(text, None).events, [Err(UnreadableEvent { text: text.to_owned(), message })]);
    }

    proptest! {
        #[test]
        fn any_bytes_are_parsed_or_refused_without_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
            let _ = from_body(&bytes);
        }

        #[test]
        fn any_text_like_a_post_is_parsed_or_refused_without_a_panic(
            text in r#"\{"site":"a","events":\[(["{}\[\],:0-9.eE\\u -]|url|time|values|null){0,60}\]\}"#, query in any::<String>(),
        ) {
            let _ = from_json(&text);
            prop_assert_eq!(from_query(&query, None).events.len(), 1);
        }
    }
}
