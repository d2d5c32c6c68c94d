//! Readers on their way to a sale. Pages below `/s` are stories, and `/gone` is an error page.

mod returns;

use super::budget::MemoryBudget;
use super::*;
use crate::event::tests::{builder, context};
use crate::event::visitor::{RandomSource, Visitors};
use crate::post::retries::{Arrival, PostKey, PostSender};
use crate::readers::{ReaderMemory, old_files};
use crate::sites::Sites;
use serde_json::{Value, json};
use std::sync::atomic::{AtomicU8, Ordering};
use tidemark_model::data::calendar::Timezone;
use tidemark_model::data::events::event::MAX_DIMENSION_BYTES;
use tidemark_model::data::events::post::recent::PostHash;

const MIDNIGHT: i64 = 20_000 * DAY;
const DAY: i64 = 86_400_000;
const GOOGLE: &str = "https://www.google.com/";
const OWN: &str = "https://a.example/";
const KEY: Option<&str> = Some("sixteen characters");

struct TestEdge {
    builder: EventBuilder,
    memory: Arc<ReaderMemory>,
}

impl TestEdge {
    fn new() -> Self {
        Self::start(KEY, MemoryBudget::default())
    }

    fn start(key: Option<&str>, budget: MemoryBudget) -> Self {
        static DRAWN: AtomicU8 = AtomicU8::new(0);
        let mode = VisitorMode::Daily { key: key.map(str::to_owned) };
        let entropy: RandomSource = Arc::new(|bytes| {
            bytes.fill(DRAWN.fetch_add(1, Ordering::Relaxed));
            Ok(())
        });
        let memory = Arc::new(ReaderMemory::new(&mode, budget, &entropy));
        let origins = [
            "a.example=https://a.example",
            "a.example=https://pay.a.example",
            "a.example=https://till.example",
        ];
        let builder = EventBuilder {
            sites: Sites::parse(origins).unwrap().into(),
            visitors: Visitors { mode, memory: Arc::clone(&memory) },
            ..builder()
        };
        Self { builder, memory }
    }

    /// Returns the events and marks of a post that arrives at this time after midnight.
    fn post(&self, body: &Value, at_ms: i64) -> (Vec<v1::Event>, PostResult) {
        let body = body.to_string();
        let post = crate::post::from_body(body.as_bytes()).unwrap();
        let now = EventTime::from_unix_ms(MIDNIGHT + at_ms);
        let context = RequestContext { site: &post.site, now, sent_ms: post.sent_ms, ..context() };
        let trail = post.trail.map(|trail| self.memory.visits.trail(trail, &self.builder, &context, &[]));
        let mut told = ToldVisits { by_event: Vec::new(), trail, asks_for_visit: post.asks_for_visit };
        let mut events = Vec::new();
        for mut event in post.events.into_iter().flatten() {
            StoryReader::new(&self.builder.stories).describe(&mut event, context.site);
            let built = self.builder.event(&mut event, &context).unwrap();
            events.push(built.event);
            told.by_event.push(built.visit);
        }
        let mut result = PostResult::default();
        self.memory.visits.place(context.site, &mut events, told, now, &mut result);
        (events, result)
    }

    fn send(&self, event: Value, at_ms: i64) -> v1::Event {
        self.post(&body(event, at_ms), at_ms).0.remove(0)
    }
}

/// A browser with storage.
#[derive(Default)]
struct Device {
    session: u32,
    known: String,
    steps: Vec<Value>,
    loses_replies: bool,
}

impl Device {
    fn send(&mut self, edge: &TestEdge, event: Value, at_ms: i64) -> v1::Event {
        let event = with(event, "session", json!({"id": self.session.to_string(), "ms": 1}));
        let body = with(body(event, at_ms), "trail", json!({"known": self.known, "steps": self.steps}));
        let (mut events, result) = edge.post(&body, at_ms);
        if self.loses_replies {
            self.steps.push(body["events"][0].clone());
        } else {
            self.known = result.visit.known.unwrap();
            self.steps.clear();
        }
        events.remove(0)
    }
}

fn with(mut object: Value, name: &str, value: impl Into<Value>) -> Value {
    object[name] = value.into();
    object
}

fn body(event: Value, at_ms: i64) -> Value {
    json!({"site": "a.example", "sent": MIDNIGHT + at_ms, "events": [with(event, "time", MIDNIGHT + at_ms)]})
}

fn view(page: &str, referrer: &str) -> Value {
    let url = if page.starts_with('/') { format!("https://a.example{page}") } else { page.to_owned() };
    let title = if page.starts_with("/gone") { "Page not found" } else { "Ferry" };
    let published = if page.starts_with("/s") { "2024-03-12" } else { "" };
    json!({"url": url, "referrer": referrer, "markup": {"meta": [["html:title", title], ["data-published", published]]}})
}

fn sale() -> Value {
    json!({"kind": "purchase", "url": "/thanks"})
}

fn dimension<'a>(event: &'a v1::Event, name: &str) -> &'a str {
    event
        .dimensions
        .iter()
        .find(|entry| entry.key == name)
        .map_or("", |entry| str::from_utf8(&entry.value).unwrap())
}

fn credit(event: &v1::Event) -> String {
    ["visit_source", "visit_campaign", "visit_entry", "visit_story"]
        .map(|name| dimension(event, name))
        .join(",")
}

fn is_start(event: &v1::Event) -> bool {
    event.values.iter().any(|entry| entry.key == "visit_start")
}

/// Checks the sale after these pages: at one edge, and with storage at a new edge for each post, with and without replies.
fn check(pages: &[Value], visits: usize, expected: &str) {
    check_with(credit, pages, visits, expected);
}

fn check_with(credit: fn(&v1::Event) -> String, pages: &[Value], visits: usize, expected: &str) {
    for (has_storage, loses_replies) in [(false, false), (true, false), (true, true)] {
        let edge = TestEdge::new();
        let mut device = Device { loses_replies, ..Device::default() };
        let mut events = Vec::new();
        for (at_ms, event) in (-1..).zip(pages.iter().cloned().chain([sale()])) {
            events.push(if has_storage {
                device.send(&TestEdge::new(), event, at_ms)
            } else {
                edge.send(event, at_ms)
            });
        }
        let case = format!("storage: {has_storage}, lost replies: {loses_replies}, {pages:?}");
        assert_eq!(credit(&events[pages.len()]), expected, "{case}");
        assert_eq!(events.iter().filter(|event| is_start(event)).count(), visits, "{case}");
        assert!(
            loses_replies || events.iter().all(|event| event.visitor_hash == events[0].visitor_hash),
            "{case}"
        );
    }
}

#[test]
fn a_subdomain_and_a_payment_provider_are_no_source() {
    let checkout = view("https://pay.a.example/pay", OWN);
    check(
        &[view("/storm", GOOGLE), checkout, view("/thanks", "https://bank.example/")],
        1,
        "Google,,/storm,/storm",
    );
    for referrer in ["https://www.paypal.com/", "https://checkout.stripe.com/", "https://pay.a.example/"] {
        check(&[view("/thanks", referrer)], 1, ",,/thanks,");
    }
    check(&[view("/a", "https://notpaypal.com/")], 1, "notpaypal.com,,/a,");
}

#[test]
fn the_link_to_an_error_page_is_the_source() {
    for error in [view("/gone", GOOGLE), with(view("/storm", GOOGLE), "status", 404)] {
        check(&[error.clone(), view("/?utm_source=error", OWN)], 1, "Google,,/,");
        check(&[error.clone(), view("/", "https://www.bing.com/")], 1, "Bing,,/,");
        check(&[error], 0, "Google,,,");
    }
    check(&[view("/a", GOOGLE), view("/gone?utm_campaign=may", ""), view("/b", OWN)], 2, ",may,/b,");
}

#[test]
fn only_a_new_campaign_from_outside_starts_a_visit() {
    let first = view("/storm", GOOGLE);
    let mail = "/offer?utm_campaign=welcome";
    check(&[first.clone(), view(mail, ""), view(mail, "https://bank.example/")], 2, ",welcome,/offer,");
    check(&[first.clone(), view("/offer?utm_source=letter", GOOGLE)], 2, "letter,,/offer,");
    let back = with(view(mail, ""), "dimensions", json!({"previous_url": ""}));
    for second in [back, view(mail, OWN), view(mail, "https://pay.a.example/"), view("/a", "https://t.co/")] {
        check(&[first.clone(), second], 1, "Google,,/storm,/storm");
    }
}

#[test]
fn the_link_before_a_consent_is_the_source() {
    let tagged = "https://a.example/?utm_campaign=may";
    for (url, referrer, expected) in [(tagged, GOOGLE, "Google,may,/b,"), (OWN, tagged, ",may,/b,")] {
        check(&[with(view("/b", OWN), "landing", json!({"url": url, "referrer": referrer}))], 1, expected);
    }
}

#[test]
fn every_edge_has_the_same_rule_for_a_story() {
    let teaser = json!({"@type": "NewsArticle", "headline": "Ferry", "url": "https://a.example/s1", "datePublished": "2024-03-12"});
    let list =
        json!({"@type": "CollectionPage", "mainEntity": {"@type": "ItemList", "itemListElement": [teaser]}});
    let video = json!({"@type": "VideoObject", "name": "Ferry", "uploadDate": "2024-03-12"});
    let undated = json!({"@type": "Article", "headline": "About us"});
    for (page, thing, story) in [
        ("/local", &list, "/storm"),
        ("/", &list, "/storm"),
        ("/video", &video, "/video"),
        ("/about", &undated, "/storm"),
    ] {
        let second = with(view(page, OWN), "markup", json!({"linked": [thing]}));
        check(&[view("/storm", GOOGLE), second], 1, &format!("Google,,/storm,{story}"));
    }
}

#[test]
fn posts_that_the_network_holds_up_keep_their_order() {
    let pages = [view("/s1", GOOGLE), view("/s2", OWN), view("/cart", OWN)];
    for order in [[0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
        let edge = TestEdge::new();
        let mut events = Vec::new();
        for (arrival, at) in (10..).zip(order) {
            events.extend(edge.post(&body(pages[at].clone(), at as i64), arrival).0);
        }
        assert_eq!(credit(&edge.send(sale(), 20)), "Google,,/s1,/s2", "{order:?}");
        assert_eq!((events.len(), events.iter().filter(|event| is_start(event)).count()), (5, 1));
    }
}

#[test]
fn a_server_joins_the_visit_by_address_and_browser() {
    let agent = str::from_utf8(context().agent).unwrap();
    let sale = with(with(sale(), "address", "203.0.113.7"), "userAgent", agent);
    let first = view("/storm", GOOGLE);
    let edges = [TestEdge::new(), TestEdge::new()];
    edges[0].send(first.clone(), 0);
    Device::default().send(&edges[1], first, 0);
    for edge in edges {
        for visitor in ["", "customer 17"] {
            assert_eq!(
                credit(&edge.send(with(sale.clone(), "visitor", visitor), 1)),
                "Google,,/storm,/storm"
            );
        }
    }
}

#[test]
fn a_server_joins_the_visit_at_any_edge_by_its_text_for_30_days_and_only_at_its_site() {
    let first = view("/storm", GOOGLE);
    let stored = with(
        body(with(first.clone(), "session", json!({"id": "x", "ms": 0})), 0),
        "trail",
        json!({"steps": []}),
    );
    for (post, is_readable) in [(body(first, 0), false), (stored, true)] {
        let (views, result) = TestEdge::new().post(&with(post, "ask", true), 0);
        let text = result.visit.visit.unwrap();
        assert_eq!(texts::read_plain(&text).is_some(), is_readable);
        let sale = with(with(sale(), "visit", text.as_str()), "address", "192.0.2.1");
        assert_eq!(TestEdge::new().send(sale.clone(), 1).visitor_hash, views[0].visitor_hash);
        assert_eq!(credit(&TestEdge::new().send(sale.clone(), 30 * DAY)), "Google,,/storm,/storm");
        for (site, expected) in [("www.a.example", "Google,,/storm,/storm"), ("b.example", ",,,")] {
            let (events, _) = TestEdge::new().post(&with(body(sale.clone(), 1), "site", site), 1);
            assert_eq!(credit(&events[0]), expected, "{site}");
        }
        for (sale, at_ms) in [(sale.clone(), 30 * DAY + 1), (with(sale, "visit", &text[..40]), 1)] {
            let (events, result) = TestEdge::new().post(&body(sale, at_ms), at_ms);
            assert_eq!((credit(&events[0]).as_str(), result.ignored.contains("visit")), (",,,", true));
        }
    }
}

#[test]
fn texts_without_a_site_and_a_channel_open() {
    for text in [
        "tm1efihtV3d6P-6ceJ9JPWnlh5tTLy-t6FdUKmajN-addowDByBvTRkkyGtIsogWpb0EnXJhl2WVMP4kc2tC7g7XU3Z1F72wFeFD18GEIbcZ9EsTn2cdTG2HbgSNBaOQA0qkxJqS6w_GY9w",
        "tm1pAAEBAAZHb29nbGUAAAAGL29mZmVyAgEAAgCl0MGUof7ViVPKhfL0rDQA",
    ] {
        let visit = TestEdge::new().memory.visits.texts.read("a.example", text, EventTime::EPOCH).unwrap();
        assert!(format!("{visit:?}").contains("/offer"), "{visit:?}");
        let mut sale = v1::Event::default();
        assert!(visit.credit(&mut sale, &Timezone::default()));
        assert_eq!(details(&sale), ",,,", "a channel that was not recorded is not `direct`");
    }
}

#[test]
fn a_device_names_its_last_story_for_30_days() {
    for (at_ms, expected) in [(30 * DAY, "/storm"), (30 * DAY + 1, "")] {
        let mut device = Device::default();
        device.send(&TestEdge::new(), view("/storm", GOOGLE), 0);
        device.session += 1;
        device.send(&TestEdge::new(), view("/offer", ""), at_ms - 1);
        let sale = device.send(&TestEdge::new(), sale(), at_ms);
        assert_eq!((credit(&sale).as_str(), dimension(&sale, "recent_story")), (",,/offer,", expected));
    }
}

#[test]
fn a_host_without_the_cookie_continues_the_visit_of_the_address_and_cannot_read_it() {
    let edge = TestEdge::new();
    Device::default().send(&edge, view("/storm", GOOGLE), 0);
    let mut till = Device { session: 1, ..Device::default() };
    assert!(!is_start(&till.send(&edge, view("https://till.example/pay", OWN), 1)));
    assert_eq!(credit(&till.send(&edge, sale(), 2)), "Google,,/storm,/storm");
    assert!(!format!("{:?}", texts::read_plain(&till.known).unwrap()).contains("storm"));
}

#[test]
fn a_step_without_markup_is_a_story_only_at_an_edge_that_has_seen_the_page() {
    let edge = TestEdge::new();
    let mut device = Device { loses_replies: true, ..Device::default() };
    device.send(&edge, view("/storm", GOOGLE), 0);
    device.steps[0]["markup"] = Value::Null;
    assert_eq!(credit(&device.send(&edge, sale(), 1)), "Google,,/storm,/storm");
    assert_eq!(credit(&device.send(&TestEdge::new(), sale(), 1)), "Google,,,");
}

#[test]
fn a_reader_is_one_visitor_of_each_local_day_and_a_visit_outlasts_every_midnight() {
    const HOUR: i64 = 3_600_000;
    for key in [None, KEY] {
        let edge = TestEdge::start(key, MemoryBudget::default());
        let zone = v1::SiteSalts {
            site: "a.example".into(),
            timezone: "Asia/Tokyo".into(),
            ..v1::SiteSalts::default()
        };
        edge.memory.salts.merge(&[zone], EventTime::from_unix_ms(MIDNIGHT));
        let midnight = 15 * HOUR;
        let views =
            [-16 * HOUR, -14 * HOUR, -1, 1, 10 * HOUR, DAY - 1, DAY + 1, DAY + 10 * HOUR, 2 * DAY + HOUR]
                .map(|after| edge.send(view("/storm", GOOGLE), midnight + after));
        let first_of = |view: &v1::Event| {
            views.iter().position(|other| other.visitor_hash == view.visitor_hash).unwrap()
        };
        assert_eq!(views.each_ref().map(first_of), [0, 0, 0, 0, 0, 0, 6, 6, 8], "{key:?}");
        assert_eq!(views.each_ref().map(is_start), [true, true, true, false, true, true, false, true, true]);
    }
}

#[test]
fn a_copy_of_the_memory_has_visits_and_ids_and_replaces_no_later_state() {
    let now = EventTime::from_unix_ms(MIDNIGHT + 5);
    let begin = |edge: &TestEdge| {
        let key = PostKey::Id(PostHash::of_key(b"a.example", b"1"), PostSender::default());
        let begun = edge.memory.retries.begin("a.example", key, Arrival { now, times: TimeRules::ANY_AGE });
        begun.map(|(_, outcome)| outcome.counts()).is_ok()
    };
    let [first, second] = [TestEdge::new(), TestEdge::new()];
    first.send(view("/storm", GOOGLE), 1);
    let earlier = first.memory.copy("a.example");
    first.send(view("/ship", OWN), 2);
    assert!(begin(&first));
    for piece in first.memory.copy("a.example").iter().chain(&earlier) {
        second.memory.apply(piece.as_bytes(), now, |_| true).unwrap();
    }
    assert_eq!(credit(&second.send(sale(), 6)), "Google,,/storm,/ship");
    assert!(!begin(&second));
}

#[test]
fn the_files_of_an_older_spool_give_its_visitor_its_visit_and_the_key_of_its_texts() {
    let edge = TestEdge::start(None, MemoryBudget::default());
    let folder = tempfile::tempdir().unwrap();
    let stored = std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/data/spool-6");
    for name in ["salt", "visits", "visit-key"] {
        std::fs::copy(stored.join(name), folder.path().join(name)).unwrap();
    }
    old_files::read(folder.path(), &edge.memory, EventTime::from_unix_ms(MIDNIGHT + DAY / 2));
    assert_eq!(credit(&edge.send(sale(), DAY / 2)), "Google,,/storm,/storm");
    let text = std::fs::read_to_string(stored.join("text")).unwrap();
    assert_eq!(credit(&edge.send(with(sale(), "visit", text.trim()), 3 * DAY)), "Google,,/storm,/storm");
}

#[test]
fn a_device_continues_the_visit_of_a_page_without_storage() {
    let edge = TestEdge::new();
    edge.send(view("/storm", GOOGLE), 0);
    assert_eq!(credit(&Device::default().send(&edge, view("/thanks", OWN), 1)), "Google,,/storm,/storm");
}

#[test]
fn a_flood_of_visitors_splits_only_the_visits_of_its_site() {
    let edge = TestEdge::new();
    *edge.memory.visits.lock() = FairTables::new(20_000, || VisitTracker::in_groups(2_500));
    let events = |site: &str, visitor: u32| {
        edge.post(&json!({"site": site, "events": [{"url": "/", "visitor": visitor.to_string()}]}), 0).0.len()
    };
    events("a.example", 1);
    for visitor in 1..200 {
        events("b.example", visitor);
    }
    assert_eq!([events("a.example", 1), events("b.example", 1)], [2, 1]);
    let kept = edge.memory.visits.lock().get("b.example").unwrap().len() as u64;
    let evictions = edge.memory.visits.forget_ended(EventTime::from_unix_ms(MIDNIGHT));
    assert_eq!(evictions, Evictions { entries: 200 - kept, owner: "b.example".to_owned() });
}

#[test]
fn the_default_budget_holds_500_new_visits_a_second_and_the_ended_visit_of_a_small_site() {
    // One visit a second, in that part of the memory.
    let Share { limit, spare } = MemoryBudget::default().visit_bytes;
    let visit_bytes = Share { limit: limit / 500, spare: spare / 500 };
    let edge = TestEdge::start(KEY, MemoryBudget { visit_bytes, ..MemoryBudget::default() });
    edge.send(view("/storm", GOOGLE), 0);
    let about = json!({"title": "The council decides on the future of the old harbour", "author": "Ann Lee", "section": "News",
        "tag": ["harbour", "council"], "published_at": "2024-01-01T08:00:00Z"});
    for second in 0..4_000 {
        for (page, visitor) in [(1, second), (2, second - 120)] {
            let url = format!("/news/the-council-decides-on-the-old-harbour-{page}");
            let event =
                json!({"url": url, "visitor": visitor.to_string(), "referrer": GOOGLE, "dimensions": about});
            edge.post(&json!({"site": "b.example", "events": [event]}), second * 1_000);
        }
        let now = EventTime::from_unix_ms(MIDNIGHT + second * 1_000);
        assert_eq!(edge.memory.visits.forget_ended(now).entries, 0, "after {second} s");
    }
    assert!((1_800..2_600).contains(&edge.memory.visits.lock().get("b.example").unwrap().len()));
    assert!(edge.memory.visits.has_readers("a.example"));
}

#[test]
fn later_events_do_not_copy_a_campaign_that_is_too_long() {
    for (bytes, copied) in [(MAX_DIMENSION_BYTES, MAX_DIMENSION_BYTES), (MAX_DIMENSION_BYTES + 1, 0)] {
        let first = with(view("/a", ""), "dimensions", json!({"campaign": "x".repeat(bytes)}));
        check(&[first], 1, &format!(",{},/a,", "x".repeat(copied)));
    }
}

#[test]
fn a_sale_that_is_repeated_hours_later_has_the_visit_of_its_time() {
    const HOUR: i64 = DAY / 24;
    for (view_ms, arrival_ms) in [(HOUR, 20 * HOUR), (-1, 4 * HOUR), (-HOUR, HOUR)] {
        for key in [None, KEY] {
            let edge = TestEdge::start(key, MemoryBudget::default());
            edge.send(view("/storm", GOOGLE), view_ms);
            edge.memory.visits.forget_ended(EventTime::from_unix_ms(MIDNIGHT + arrival_ms));
            assert!(is_start(&edge.send(view("/s2", ""), arrival_ms)));
            let retry = with(body(sale(), view_ms + 2), "sent", MIDNIGHT + arrival_ms);
            assert_eq!(credit(&edge.post(&retry, arrival_ms).0[0]), "Google,,/storm,/storm", "{view_ms}");
            edge.memory.visits.forget_ended(EventTime::from_unix_ms(MIDNIGHT + arrival_ms + DAY + HOUR));
            assert!(edge.memory.visits.lock().is_empty());
        }
    }
}

#[test]
fn a_sale_that_overtakes_its_view_has_its_link_and_the_view_counts_once() {
    let edge = TestEdge::new();
    edge.send(view("/storm", GOOGLE), 0);
    let mail = body(view("/offer?utm_campaign=may", ""), 1);
    let sale = with(body(sale(), 2), "trail", json!({"steps": mail["events"]}));
    let (events, result) = edge.post(&sale, 2);
    assert_eq!(
        (credit(&events[0]).as_str(), events.len(), result.visit),
        (",may,/offer,", 1, VisitReply::default())
    );
    assert!(is_start(&edge.post(&mail, 3).0[0]));
    assert_eq!(credit(&edge.post(&sale, 4).0[0]), ",may,/offer,");
}

#[test]
fn a_mark_at_another_edge_has_the_author_and_the_source_of_its_page() {
    for (loses_replies, tag, carried) in [(false, 400, 400), (true, 400, 400), (false, 513, 0)] {
        let mut device = Device { loses_replies, ..Device::default() };
        let first =
            with(view("/storm", GOOGLE), "dimensions", json!({"author": "Ann Lee", "tag": "x".repeat(tag)}));
        device.send(&TestEdge::new(), first, 0);
        let second = body(with(view("/b", OWN), "session", json!({"id": "0", "ms": 1})), 1);
        let second = with(second, "trail", json!({"known": device.known, "steps": device.steps}));
        let mark = TestEdge::new().post(&second, 1).0.remove(1);
        assert_eq!(
            ["author", "source", "channel"].map(|name| dimension(&mark, name)),
            ["Ann Lee", "Google", "search"]
        );
        assert_eq!(dimension(&mark, "tag").len(), carried);
    }
}

#[test]
fn a_site_that_sends_the_buyer_to_the_confirmation_is_no_source() {
    for (page, referrer, expected) in [
        ("/tack", "https://acs.bank.example/", ",,/tack,"),
        ("/tack", GOOGLE, "Google,,/tack,"),
        ("/tack?utm_source=letter", "https://acs.bank.example/", "letter,,/tack,"),
    ] {
        check(&[with(view(page, referrer), "paid", "köp")], 1, expected);
    }
    check(&[with(view("/cup", "https://blog.example/"), "paid", "view_item")], 1, "blog.example,,/cup,");
}

#[test]
fn the_buyers_edge_adds_the_story_that_a_text_has_overtaken() {
    let edge = TestEdge::new();
    let (_, result) = edge.post(&with(body(view("/pay", "https://a.example/storm"), 2), "ask", true), 2);
    edge.post(&body(view("/storm", GOOGLE), 1), 3);
    edge.send(view("/s2", OWN), 4);
    assert_eq!(credit(&edge.send(with(sale(), "visit", result.visit.visit), 5)), "Google,,/storm,/storm");
}

const AD: &str = "/a?utm_source=google&utm_medium=CPC&utm_content=Blue&utm_term=Rain+Coat";
const AD_DETAILS: &str = "paid search,cpc,blue,rain coat";

fn details(event: &v1::Event) -> String {
    ["visit_channel", "visit_medium", "visit_content", "visit_term"]
        .map(|name| dimension(event, name))
        .join(",")
}

#[test]
fn a_sale_has_the_channel_and_the_tags_of_its_first_view() {
    let landed =
        with(view("/b", OWN), "landing", json!({"url": format!("https://a.example{AD}"), "referrer": ""}));
    for (first, expected) in [
        (view(AD, GOOGLE), AD_DETAILS),
        (landed, AD_DETAILS),
        (view("/a?gclid=abc", GOOGLE), "paid search,,,"),
        (view("/a", GOOGLE), "search,,,"),
        (view("/gone?mtm_kwd=coat", GOOGLE), "search,,,coat"),
        (view("/a", ""), "direct,,,"),
        (view("/a", OWN), "direct,,,"),
        (view("/a", "https://www.paypal.com/"), "direct,,,"),
    ] {
        check_with(details, &[first, view("/pay?utm_content=banner", OWN)], 1, expected);
    }
    let mail = view("/b?utm_source=letter&utm_medium=email", "");
    check_with(details, &[view(AD, GOOGLE), mail], 2, "email,email,,");
}

#[test]
fn channel_and_tags_reach_a_servers_sale_and_a_mark_at_another_edge() {
    let (_, result) = TestEdge::new().post(&with(body(view(AD, GOOGLE), 0), "ask", true), 0);
    assert_eq!(details(&TestEdge::new().send(with(sale(), "visit", result.visit.visit), 1)), AD_DETAILS);

    let mut device = Device::default();
    device.send(&TestEdge::new(), view(AD, GOOGLE), 0);
    let next = with(view("/b", OWN), "session", json!({"id": "0", "ms": 1}));
    let (events, _) =
        TestEdge::new().post(&with(body(next, 1), "trail", json!({"known": device.known, "steps": []})), 1);
    assert_eq!(Vec::from_iter(events.iter().map(details)), [AD_DETAILS; 2]);
}
