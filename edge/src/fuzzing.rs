//! Entry points for `tests/fuzz/`: posts of browsers and servers without a port.

use crate::event::place::{PlaceDetail, Places};
use crate::event::visitor::Visitors;
use crate::event::{EventBuilder, RequestContext};
use crate::known_sites::KnownSites;
use crate::post::{self, Post, PostedEvent};
use crate::story::{StoryCache, StoryReader};
use parking_lot::Mutex;
use std::fmt;
use std::net::{IpAddr, Ipv4Addr};
use tidemark_model::data::events::event::{MAX_DIMENSION_BYTES, TimeRules};
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical::{self, KeepParams};
use tidemark_model::data::web::enrich::ClientHints;
use tidemark_proto::v1;

/// Time at which all posts arrive.
const NOW: EventTime = EventTime::from_unix_ms(1_795_000_200_000);
/// Address of the client.
const ADDRESS: IpAddr = IpAddr::V4(Ipv4Addr::new(203, 0, 113, 7));

/// An event, and if nodes will certainly reject it.
pub type CollectedEvent = (v1::Event, bool);

/// An edge without a port.
pub struct Collector(EventBuilder);

impl fmt::Debug for Collector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Collector")
    }
}

impl Default for Collector {
    /// Creates a collector without countries and with a fixed visitor key.
    fn default() -> Self {
        Self(EventBuilder {
            sites: KnownSites::default(),
            agents: Mutex::default(),
            stories: StoryCache::default(),
            keep_params: KeepParams::default(),
            places: Places { database: None, detail: PlaceDetail::None },
            ignored_addresses: Vec::new(),
            visitors: Visitors::fixed(),
        })
    }
}

impl Collector {
    /// Returns the events of `POST /v1/collect`; `None` if the body is not a post.
    pub fn body(&self, body: &[u8]) -> Option<Vec<CollectedEvent>> {
        self.events(post::from_body(body).ok()?)
    }

    /// Returns the event of `GET /t.gif`.
    pub fn pixel(&self, query: &str, referer: Option<&str>) -> Option<Vec<CollectedEvent>> {
        self.events(post::from_query(query, referer))
    }

    fn events(&self, post: Post<'_>) -> Option<Vec<CollectedEvent>> {
        let site = canonical::site_spelling(&post.site).ok()?;
        let hints = ClientHints::default();
        let context = RequestContext {
            is_retry: false,
            site: &site,
            address: ADDRESS,
            place: None,
            is_prefetch: false,
            agent: b"",
            hints,
            sent_ms: post.sent_ms,
            now: NOW,
            times: TimeRules::of_producers(),
        };
        let mut stories = StoryReader::new(&self.0.stories);
        let mut events = Vec::new();
        for mut posted in post.events.into_iter().flatten() {
            posted.classify_click(&site, &self.0.sites.get());
            stories.describe(&mut posted, &site);
            let built = self.0.event(&mut posted, &context).ok()?;
            events.push((built.event, built.rejected.is_some()));
        }
        Some(events)
    }
}

/// Reads the markup of the page `https://a.example/a`, and returns the number of dimensions that it yields.
///
/// # Panics
/// If nodes would ignore one of them.
pub fn markup(json: &str) -> usize {
    let mut event =
        PostedEvent { url: "https://a.example/a".into(), markup: json.into(), ..PostedEvent::default() };
    StoryReader::new(&StoryCache::default()).describe(&mut event, "a.example");
    let story = event.story.unwrap_or_default();
    assert!(story.dimensions().all(|(_, value)| value.len() <= MAX_DIMENSION_BYTES), "{story:?}");
    story.dimensions().count()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn posts_of_browsers_become_events() {
        let collector = Collector::default();
        let of_body = collector.body(br#"{"site":"A.example","events":[{"url":"/a"},7]}"#).unwrap();
        let of_pixel = collector.pixel("site=a.example&url=%2Fa", None).unwrap();
        assert_eq!((of_body.len(), &of_body), (1, &of_pixel));
        assert!(!of_body[0].1);
        assert_eq!(collector.body(b"{}"), None);
        assert_eq!(markup(r#"{"meta": [["og:title", "Ferry"]]}"#), 1);
    }
}
