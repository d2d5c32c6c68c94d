//! Turns a posted event into one for the cluster.
//!
//! A dimension in the posted event overrides the derived one.

pub(crate) mod geo;
pub(crate) mod place;
mod search;
mod visit;
pub(crate) mod visitor;

use crate::api::address;
use crate::api::cdn::CLOUDFRONT_AGENT;
use crate::known_sites::KnownSites;
use crate::post::PostedEvent;
use crate::story::StoryCache;
use crate::visits::VisitOf;
use bytes::{Bytes, BytesMut};
use ipnet::IpNet;
use parking_lot::Mutex;
use place::{Place, Places};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::io;
use std::net::IpAddr;
use tidemark_model::data::events::event::{OTHER_REQUEST, TimeRules, check_kind, check_value};
use tidemark_model::data::events::refund::stored_value;
use tidemark_model::data::events::sender_clock::time_by_receiver;
use tidemark_model::data::schema::{PREVIOUS_URL, SITE_SEARCH};
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical::{self, KeepParams};
use tidemark_model::data::web::enrich::{self, AgentCache, ClientHints, LinkTags, PageLoad, UserAgent};
use tidemark_model::data::web::visitor::DAILY_VIEW;
use tidemark_model::data::web::visits;
use tidemark_model::headlines;
use tidemark_proto::v1;
use tidemark_proto::v1::Reason;
use tidemark_proto::v1::event::{DimensionsEntry, ValuesEntry};
use visitor::{VisitorMode, Visitors};

/// Usual numbers of dimensions from the request, from a referrer, and from a story. Unused room costs page faults while events wait for their batch.
const REQUEST_DIMENSIONS: usize = 5;
const REFERRER_DIMENSIONS: usize = 4;
const STORY_DIMENSIONS: usize = 6;
/// Most events have one of these kinds, and one of these channels.
const FREQUENT_WORDS: [&str; 5] = ["view", "engage", "direct", "internal", "search"];

const SERVER: UserAgent = UserAgent { device: "other", browser: "other", os: "other", bot_class: "" };

/// Buffer that the texts of an event share. The thread that seals the batch then reads and frees one allocation instead of twenty.
struct EventTexts(BytesMut);

impl EventTexts {
    /// Room for each dimension, which includes a share of the URL and the other texts.
    const BYTES_PER_DIMENSION: usize = 32;

    fn new(dimensions: usize) -> Self {
        Self(BytesMut::with_capacity(dimensions * Self::BYTES_PER_DIMENSION))
    }

    /// A constant needs no atomic counting of references.
    fn add_word(&mut self, word: &str) -> Bytes {
        match FREQUENT_WORDS.into_iter().find(|&frequent| frequent == word) {
            Some(frequent) => Bytes::from_static(frequent.as_bytes()),
            None => self.add(word),
        }
    }

    fn add(&mut self, text: &str) -> Bytes {
        if text.is_empty() {
            return Bytes::new();
        }
        self.0.extend_from_slice(text.as_bytes());
        self.0.split().freeze()
    }

    fn add_lossy(&mut self, text: Option<impl AsRef<[u8]>>) -> Option<Bytes> {
        text.map(|text| self.add(&String::from_utf8_lossy(text.as_ref())))
    }
}

/// Properties of a request besides its body.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestContext<'a> {
    /// Canonical name of the site.
    pub(crate) site: &'a str,
    pub(crate) address: IpAddr,
    /// Place of the address, by a trusted proxy or the database.
    pub(crate) place: Option<&'a Place>,
    /// True if the browser fetches ahead.
    pub(crate) is_prefetch: bool,
    pub(crate) agent: &'a [u8],
    pub(crate) hints: ClientHints<'a>,
    /// Time at which the client sent the post, by its own clock.
    pub(crate) sent_ms: Option<i64>,
    /// Time at which the post arrived.
    pub(crate) now: EventTime,
    /// Accepted times of events, as far as they are known.
    pub(crate) times: TimeRules,
    /// True if the events are built only for the reply to a retry. `now` is then in the past, whose salt for visitors may be gone.
    pub(crate) is_retry: bool,
}

pub(crate) struct EventBuilder {
    pub(crate) sites: KnownSites,
    pub(crate) agents: Mutex<AgentCache>,
    pub(crate) stories: StoryCache,
    pub(crate) keep_params: KeepParams,
    pub(crate) places: Places,
    pub(crate) ignored_addresses: Vec<IpNet>,
    pub(crate) visitors: Visitors,
}

/// An event, with the reason if nodes will certainly reject it. Such events are sent as well, so that receipts include them.
#[derive(Debug, PartialEq)]
pub(crate) struct BuiltEvent {
    pub(crate) event: v1::Event,
    pub(crate) rejected: Option<Reason>,
    /// Name of the bot that sent the event.
    pub(crate) bot: Option<&'static str>,
    pub(crate) visit: VisitOf,
}

impl EventBuilder {
    /// Returns true if the settings leave out the address of an event's visitor.
    pub(crate) fn ignores(&self, posted: &PostedEvent<'_>, context: &RequestContext<'_>) -> bool {
        let address = visitor_address(posted, context);
        self.ignored_addresses.iter().any(|network| network.contains(&address))
    }

    /// Builds an event, and moves the values into it. A posted event is too large to pass by value.
    ///
    /// # Errors
    /// If the system has no random numbers for the salt of the day.
    pub(crate) fn event(
        &self,
        posted: &mut PostedEvent<'_>,
        context: &RequestContext<'_>,
    ) -> io::Result<BuiltEvent> {
        let agent = if posted.user_agent.is_empty() { context.agent } else { posted.user_agent.as_bytes() };
        let address = visitor_address(posted, context);
        let parameters = self.stories.addresses.for_page(posted, context.site);
        let url = canonical::url(context.site, &posted.url, &self.keep_params)
            .map(|page| parameters.add_to(page.url));
        let client = self.agents.lock().agent(agent);
        let client = if posted.user_agent.is_empty() { client_of(client, posted, context) } else { client };
        let client = if posted.is_driven { client.driven() } else { client };
        let expected = expected_dimensions(posted);
        let mut dimensions = Vec::with_capacity(expected + visits::DIMENSIONS);
        let mut set = |name: &'static str, value: Option<Bytes>| {
            // Unlike a lookup, this compares the lengths first.
            if let Some(value) = value.filter(|_| posted.dimensions.keys().all(|key| *key != name)) {
                dimensions.push(DimensionsEntry { key: Bytes::from_static(name.as_bytes()), value });
            }
        };
        let constant = |value: &'static str| Some(Bytes::from_static(value.as_bytes()));
        set("device", constant(client.device));
        set("browser", constant(client.browser));
        set("os", constant(client.os));
        let mut texts = EventTexts::new(expected);
        // A proxy knows only the place of the server that posts for a visitor.
        let place =
            if address == context.address { context.place.cloned() } else { self.places.find(address, None) };
        if let Some(place) = place.filter(|place| place.agrees_with(posted)) {
            set("country", Some(texts.add(&place.country)));
            set("subdivision", texts.add_lossy(place.subdivision));
            set("city", texts.add_lossy(place.city));
        }
        let query = posted.url.split_once('?').map_or("", |(_, query)| query);
        let tags = LinkTags::in_query(query.as_bytes());
        let origin =
            self.keep_params.sources().origin(posted.referrer.as_bytes(), tags, client.app(), context.site);
        let is_page = posted.is_view();
        // A reader of an error page can still sign up there.
        let status = if is_page { posted.status } else { 0 };
        let load =
            PageLoad { agent: &client, query: query.as_bytes(), status, is_prefetch: context.is_prefetch };
        let purpose = if origin.is_spam() && client.bot_class.is_empty() { "spam" } else { load.purpose() };
        set("status", constant(enrich::status_class(status)).filter(|_| purpose == enrich::ERROR));
        // Only views are judged by their page. Other events keep the reason, so that shared links can hide drafts.
        let is_of_person = purpose == enrich::PAGE
            || (matches!(purpose, enrich::PREVIEW | enrich::PREFETCH) && !posted.belongs_to_view());
        set("request", constant(purpose).filter(|_| is_page || purpose != enrich::PAGE));
        let referrer = origin.referrer.as_deref().filter(|_| origin.channel == "link");
        let is_own = referrer.is_some_and(|host| {
            posted.confirms_order || self.sites.get().has_host(context.site, &String::from_utf8_lossy(host))
        });
        set("channel", Some(texts.add_word(if is_own { "internal" } else { &origin.channel })));
        set("campaign", origin.campaign.map(Bytes::from));
        set("source", texts.add_lossy(origin.source));
        set("referrer", texts.add_lossy(origin.referrer));
        set("referrer_url", texts.add_lossy(origin.referrer_url));
        if let Ok(page) = &url {
            let parameters = self.stories.addresses.for_referrer(&posted.referrer, context.site);
            let referrer = posted.referrer.as_bytes();
            let previous = enrich::previous_url(referrer, page, context.site, &self.keep_params, &parameters);
            set(PREVIOUS_URL, previous.map(|url| texts.add(&url)));
        }
        let term = if query.is_empty() {
            None
        } else {
            self.sites.get().search_parameter(context.site).and_then(|name| search::term(query, name))
        };
        for (name, value) in posted.story.iter().flat_map(|story| story.dimensions()) {
            // The title of a search page repeats the term, and shared links show titles.
            if term.is_none() || name != "title" {
                set(name, Some(texts.add(value)));
            }
        }
        set(SITE_SEARCH, term.filter(|_| is_page && is_of_person).map(Bytes::from));
        for (name, value) in &posted.dimensions {
            dimensions.push(DimensionsEntry { key: texts.add(name), value: texts.add(value) });
        }
        if !is_of_person && !is_page {
            // Bots are not engaged.
            posted.values.clear();
        }
        let kind = if is_of_person { posted.kind.trim() } else { OTHER_REQUEST };
        let time_ms = time_by_receiver(posted.time_ms, context.sent_ms, context.now);
        let wrong_url = match &url {
            Ok(Cow::Borrowed(_)) => None,
            // The splitter gets the rewritten URL, which may grow when it is read again.
            Ok(page) => canonical::url(context.site, page, &self.keep_params).err(),
            Err(reason) => Some(*reason),
        };
        let rejected = wrong_url.or_else(|| check(kind, time_ms, &posted.values, context).err());
        let visitor_hash = if posted.visitor.is_empty() && !context.is_retry {
            self.visitors.hash(context.site, address, agent, EventTime::from_unix_ms(time_ms), context.now)?
        } else {
            0
        };
        let is_daily_view = is_page
            && is_of_person
            && visitor_hash != 0
            && matches!(self.visitors.mode, VisitorMode::Daily { .. });
        let mut event = v1::Event {
            site: texts.add(context.site),
            url: texts.add(url.as_deref().unwrap_or(&posted.url)),
            time_ms,
            kind: texts.add_word(kind),
            visitor: texts.add(&posted.visitor),
            visitor_hash,
            dimensions,
            values: Vec::with_capacity(posted.values.len() + visits::VALUES + usize::from(is_daily_view)),
            properties: texts.add(&posted.properties),
            ..v1::Event::default()
        };
        if is_of_person && rejected.is_none() {
            let has_browser = client.browser != SERVER.browser;
            posted.identify(&mut event, has_browser);
            if posted.lacks_reader(has_browser) {
                if posted.visit_text.is_some() {
                    // Only the visit can tell the visitor.
                    event.visitor_hash = 0;
                } else if event.id.is_empty() || event.order == Some(true) {
                    // The sender stays a visitor only if it has a visit itself, as an app on a phone has.
                    event.set_order_sender(v1::OrderSender::Server);
                }
            }
        }
        let values = std::mem::take(&mut posted.values);
        event.values.extend(values.into_iter().map(|(key, value)| ValuesEntry { key: key.into(), value }));
        event.values.extend(is_daily_view.then(|| ValuesEntry { key: DAILY_VIEW.into(), value: 1 }));
        // A read has the time of its showing, at which the reader was not on this page yet.
        let is_backdated = kind == headlines::READ;
        if is_backdated {
            (event.visitor, event.visitor_hash) = (Bytes::new(), 0);
        }
        let bot = (!client.bot_class.is_empty()).then_some(client.browser);
        let visit = if rejected.is_some() || context.is_retry || is_backdated {
            VisitOf::Nobody
        } else {
            self.visit(posted, &event, context)?
        };
        Ok(BuiltEvent { event, rejected, bot, visit })
    }
}

fn expected_dimensions(posted: &PostedEvent<'_>) -> usize {
    let of_referrer = if posted.referrer.is_empty() { 0 } else { REFERRER_DIMENSIONS };
    let of_story = if posted.story.is_some() { STORY_DIMENSIONS } else { 0 };
    REQUEST_DIMENSIONS + of_referrer + of_story + posted.dimensions.len()
}

fn visitor_address(posted: &PostedEvent<'_>, context: &RequestContext<'_>) -> IpAddr {
    address::parse(&posted.address).unwrap_or(context.address)
}

/// Returns the client that sent a request. Servers post as HTTP libraries or as `WordPress`, which are bots if they fetch pages.
fn client_of(agent: UserAgent, posted: &PostedEvent<'_>, context: &RequestContext<'_>) -> UserAgent {
    let client = agent.with_hints(context.hints);
    match client.bot_class {
        // The name shows a wrong setup in the dashboard, and to `tidemark check`.
        "library" if context.agent == CLOUDFRONT_AGENT.as_bytes() => {
            UserAgent { browser: CLOUDFRONT_AGENT, ..SERVER }
        }
        "library" => SERVER,
        // These run the scripts of pages, and no shop posts under their names.
        "" | "search engine" | "ai crawler" | "headless browser" => client,
        _ if posted.may_be_sale_of_server() => SERVER,
        _ => client,
    }
}

/// Checks kind, time and values of an event with the functions of the splitter.
fn check(
    kind: &str,
    time_ms: i64,
    values: &BTreeMap<String, i64>,
    context: &RequestContext<'_>,
) -> Result<(), Reason> {
    check_kind(kind)?;
    context.times.check(EventTime::from_unix_ms(time_ms), context.now)?;
    values
        .iter()
        .try_for_each(|(name, &value)| check_value(stored_value(kind.as_bytes(), name.as_bytes(), value)))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use std::borrow::Cow;
    use std::path::Path;
    use std::sync::LazyLock;
    use tidemark_model::data::blocks::sharding::ShardCount;
    use tidemark_model::data::blocks::split::{SplitRules, split};

    const CHROME: &str = "Mozilla/5.0 (Linux; Android 10; K) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/122.0.0.0 Mobile Safari/537.36";
    const NOW: EventTime = EventTime::from_unix_ms(1_700_000_000_000);
    /// Place that the database of the tests has for the address of the context.
    static GERMANY: LazyLock<Option<Place>> = LazyLock::new(|| Place::new("DE", "", ""));

    pub(crate) fn builder() -> EventBuilder {
        let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/countries.mmdb");
        EventBuilder {
            sites: KnownSites::default(),
            agents: Mutex::default(),
            stories: StoryCache::default(),
            keep_params: KeepParams::default(),
            places: Places {
                database: Some(geo::PlaceDatabase::open(&file).unwrap()),
                detail: place::PlaceDetail::Country,
            },
            ignored_addresses: Vec::new(),
            visitors: Visitors::fixed(),
        }
    }

    pub(crate) fn context() -> RequestContext<'static> {
        RequestContext {
            site: "a.example",
            address: "203.0.113.7".parse().unwrap(),
            place: GERMANY.as_ref(),
            is_prefetch: false,
            agent: CHROME.as_bytes(),
            hints: ClientHints::default(),
            sent_ms: None,
            now: NOW,
            times: TimeRules::of_producers(),
            is_retry: false,
        }
    }

    fn posted(url: &str) -> PostedEvent<'_> {
        PostedEvent { url: Cow::Borrowed(url), ..PostedEvent::default() }
    }

    fn dimensions(event: &v1::Event) -> BTreeMap<&str, &str> {
        let text = |bytes| std::str::from_utf8(bytes).unwrap();
        event.dimensions.iter().map(|entry| (text(&entry.key), text(&entry.value))).collect()
    }

    #[test]
    fn an_event_has_dimensions_from_its_request_and_its_url() {
        let mut posted = PostedEvent {
            referrer: "https://www.Google.com/search?q=x".into(),
            ..posted("https://a.example/p/../a?utm_campaign=spring&utm_medium=letter&x=1#top")
        };
        let made = builder().event(&mut posted, &context()).unwrap();
        assert_eq!((&made.event.url[..], made.rejected), (&b"/a"[..], None));
        let expected = [
            ("browser", "Chrome"),
            ("campaign", "spring"),
            ("channel", "letter"),
            ("country", "DE"),
            ("device", "mobile"),
            ("os", "Android"),
            ("referrer", "www.google.com"),
            ("referrer_url", "https://www.google.com/search"),
            ("request", "page"),
            ("source", "Google"),
        ];
        assert_eq!(dimensions(&made.event), expected.into());
        assert_eq!(made.event.time_ms, NOW.as_unix_ms());
        assert_ne!(made.event.visitor_hash, 0);
    }

    #[test]
    fn without_a_campaign_the_channel_derives_from_the_referrer() {
        let channel = |referrer: &str| {
            let made = builder()
                .event(&mut PostedEvent { referrer: referrer.to_owned().into(), ..posted("/a") }, &context())
                .unwrap();
            dimensions(&made.event)["channel"].to_owned()
        };
        assert_eq!(channel(""), "direct");
        assert_eq!(channel("https://www.google.com/"), "search");
        assert_eq!(channel("https://www.a.example/b"), "internal");
        assert_eq!(channel("https://www.paypal.com/"), "internal");
        assert_eq!(channel("https://notpaypal.com/"), "link");
    }

    #[test]
    fn a_reader_inside_the_site_keeps_the_previous_page() {
        let mut posted =
            PostedEvent { referrer: "https://www.a.example/?utm_source=x".into(), ..posted("/a") };
        let made = builder().event(&mut posted, &context()).unwrap();
        assert_eq!(dimensions(&made.event)[PREVIOUS_URL], "/");
    }

    #[test]
    fn bots_are_requests_and_not_views_but_servers_that_post_are_not_bots() {
        let event_of = |agent: &'static str, kind: &'static str| {
            let mut posted = PostedEvent {
                kind: kind.into(),
                values: [("engaged_ms".to_owned(), 7)].into(),
                ..posted("/a")
            };
            builder()
                .event(&mut posted, &RequestContext { agent: agent.as_bytes(), ..context() })
                .unwrap()
                .event
        };
        let crawler = "Mozilla/5.0 (compatible; GPTBot/1.2; +https://openai.com/gptbot)";
        let bot = event_of(crawler, "view");
        assert_eq!(&bot.kind[..], OTHER_REQUEST.as_bytes());
        assert_eq!((dimensions(&bot)["browser"], dimensions(&bot)["request"]), ("GPTBot", "ai crawler"));
        assert_eq!(
            (&event_of(crawler, "engage").kind[..], event_of(crawler, "engage").values.len()),
            (OTHER_REQUEST.as_bytes(), 0)
        );
        assert_eq!(&event_of("curl/8.5.0", "view").kind[..], b"view");
        assert_eq!(dimensions(&event_of("curl/8.5.0", "view"))["device"], "other");
    }

    #[test]
    fn dimensions_of_the_event_override_derived_ones() {
        let said = [("device", "fridge"), ("country", "XX")].map(|(key, value)| (key.into(), value.into()));
        let mut posted = PostedEvent { visitor: "ann".into(), dimensions: said.into(), ..posted("/a") };
        let made = builder().event(&mut posted, &context()).unwrap();
        assert_eq!((dimensions(&made.event)["device"], dimensions(&made.event)["country"]), ("fridge", "XX"));
        assert_eq!((&made.event.visitor[..], made.event.visitor_hash), (&b"ann"[..], 0));
    }

    #[test]
    fn a_server_can_post_for_a_visitor() {
        let builder = builder();
        let direct = builder.event(&mut posted("/a"), &context()).unwrap();
        let server = RequestContext { address: "10.0.0.1".parse().unwrap(), agent: b"curl/8", ..context() };
        let mut spoken =
            PostedEvent { user_agent: CHROME.into(), address: "203.0.113.7".into(), ..posted("/a") };
        assert_eq!(builder.event(&mut spoken, &server).unwrap(), direct);
        assert_ne!(builder.event(&mut posted("/a"), &server).unwrap(), direct);
    }

    #[test]
    fn times_are_by_the_edges_clock_even_if_the_clients_clock_is_wrong() {
        let time = |time_ms, sent_ms| {
            let made = builder().event(
                &mut PostedEvent { time_ms, ..posted("/a") },
                &RequestContext { sent_ms, ..context() },
            );
            made.unwrap().event.time_ms - NOW.as_unix_ms()
        };
        // A clock that is a year ahead. The event happened 5 s before the post.
        let ahead = NOW.as_unix_ms() + 31_536_000_000;
        assert_eq!(time(Some(ahead - 5_000), Some(ahead)), -5_000);
        assert_eq!(time(Some(ahead + 5_000), Some(ahead)), 0, "no event is later than its post");
        assert_eq!(time(None, Some(ahead)), 0);
        assert_eq!(time(Some(NOW.as_unix_ms() - 7), None), -7);
        assert_eq!(time(Some(i64::MIN), Some(i64::MAX)), -i64::MAX, "rejected as too late");
    }

    #[test]
    fn the_producer_rejects_the_same_events() {
        let crawler = "Mozilla/5.0 (compatible; GPTBot/1.2; +https://openai.com/gptbot)";
        let at = |after_ms: i64| Some(NOW.as_unix_ms() + after_ms);
        let timed = |time_ms| PostedEvent { time_ms, ..posted("/a") };
        let long_kind = || PostedEvent { kind: "k".repeat(65).into(), ..posted("/a") };
        let of_bot = |event: PostedEvent<'static>| PostedEvent { user_agent: crawler.into(), ..event };
        let events = [
            (timed(at(60_000)), None),
            (timed(at(60_001)), Some(Reason::FromFuture)),
            (timed(Some(i64::MAX)), Some(Reason::FromFuture)),
            (timed(Some(-1)), Some(Reason::TooLate)),
            (long_kind(), Some(Reason::KindTooLong)),
            // A bot's event is a request, whatever its kind is.
            (of_bot(long_kind()), None),
            (of_bot(timed(at(60_001))), Some(Reason::FromFuture)),
            (posted(""), Some(Reason::MissingUrl)),
        ];
        let builder = builder();
        let mut built = Vec::new();
        let mut expected = Vec::new();
        for (index, (mut event, reason)) in events.into_iter().enumerate() {
            let made = builder.event(&mut event, &context()).unwrap();
            assert_eq!(made.rejected, reason, "{:?}", made.event);
            built.push(made.event);
            expected.extend(reason.map(|reason| (index as u32, reason)));
        }
        let producer = vec![7; 16].into();
        let batch = v1::EventBatch { producer, seq: 1, sealed_at_ms: NOW.as_unix_ms(), events: built };
        let shards = ShardCount::new(1).unwrap();
        let keep_params = KeepParams::default();
        let times = TimeRules::of_producers();
        let rules = SplitRules { schema: None, keep_params: &keep_params, times, shards };
        let rejected = split(&batch, &rules, NOW).unwrap().rejected;
        let rejected: Vec<_> = rejected.iter().map(|event| (event.index, event.reason())).collect();
        assert_eq!(rejected, expected);
    }

    #[test]
    fn invalid_events_are_built_with_their_reason() {
        let rejected =
            |mut posted: PostedEvent<'_>| builder().event(&mut posted, &context()).unwrap().rejected;
        assert_eq!(rejected(posted("")), Some(Reason::MissingUrl));
        assert_eq!(rejected(posted("http://[::1")), Some(Reason::BadUrl));
        assert_eq!(
            rejected(PostedEvent { kind: "k".repeat(65).into(), ..posted("/") }),
            Some(Reason::KindTooLong)
        );
        assert_eq!(
            rejected(PostedEvent { values: [("x".to_owned(), -1)].into(), ..posted("/") }),
            Some(Reason::NegativeValue)
        );
        assert_eq!(
            rejected(PostedEvent { values: [("x".to_owned(), i64::MAX)].into(), ..posted("/") }),
            Some(Reason::ValueTooLarge)
        );
    }
}
