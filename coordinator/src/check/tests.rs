//! Tests of the judgement: events in, findings out.

use super::*;
use prost::Message as _;
use serde_json::json;
use tidemark_proto::v1::Reason;
use tidemark_proto::v1::event::{DimensionsEntry, ValuesEntry};
use tidemark_proto::v1::refused_event::Content;

const NOW: EventTime = EventTime::from_unix_ms(1_795_000_000_000);
const STORY: &str = "/news/ferry-line-opens-in-the-spring";
const NONE: [&str; 0] = [];
const ORIGIN: &str = "pages of this origin may not send events of this site";
const UNKNOWN_SITE: &str = "this edge does not accept events of this site";

#[derive(Clone)]
struct Sent(v1::Event);

impl Sent {
    /// Returns an event as a server posts it to a coordinator.
    fn plain(kind: &str, url: &str) -> Self {
        let event =
            v1::Event { kind: kind.to_owned().into(), url: url.to_owned().into(), ..v1::Event::default() };
        Self(event).ago(5)
    }

    fn pixel(url: &str) -> Self {
        Self::plain("view", url)
            .by(1)
            .with("request", "page")
            .with("browser", "Firefox")
            .with("channel", "direct")
    }

    fn tracked(url: &str) -> Self {
        Self::pixel(url).with("title", url).value("load_ms", 300)
    }

    fn story(url: &str) -> Self {
        Self::tracked(url)
            .with("author", "Ann")
            .with("section", "News")
            .with("published_at", "2026-11-18T08:00:00Z")
    }

    fn ago(mut self, seconds: i64) -> Self {
        self.0.time_ms = NOW.as_unix_ms() - seconds * 1000;
        self
    }

    fn by(mut self, visitor: u64) -> Self {
        self.0.visitor_hash = visitor;
        self
    }

    fn with(self, name: &str, value: &str) -> Self {
        let mut sent = self.without(name);
        sent.0
            .dimensions
            .push(DimensionsEntry { key: name.to_owned().into(), value: value.to_owned().into() });
        sent
    }

    fn value(mut self, name: &str, value: i64) -> Self {
        self.0.values.push(ValuesEntry { key: name.to_owned().into(), value });
        self
    }

    fn without(mut self, name: &str) -> Self {
        self.0.dimensions.retain(|entry| entry.key != name.as_bytes());
        self.0.values.retain(|entry| entry.key != name.as_bytes());
        self
    }
}

fn subject() -> Subject {
    Subject {
        site: "example.com".to_owned(),
        path: None,
        schema: Arc::default(),
        field_access: FieldAccess::default(),
        calendar: Calendar::default(),
        is_added: false,
        similar_sites: Vec::new(),
        goal_kinds: Vec::new(),
        is_browser_untracked: false,
        sees_posts: true,
    }
}

fn sample(subject: Subject, events: Vec<Sent>, copies: Vec<v1::RefusedEvent>) -> Sample {
    let mut sample = Sample::new(subject, NOW.minus(DEFAULT_PERIOD), NOW);
    let events = events
        .into_iter()
        .map(|Sent(event)| v1::StoredEvent { event: Some(event), ..v1::StoredEvent::default() });
    sample.add_events(&v1::EventsReply { events: events.collect(), ..v1::EventsReply::default() });
    sample.set_refusals(&[v1::ListRefusedReply { events: copies, ..v1::ListRefusedReply::default() }]);
    sample
}

fn judge(events: Vec<Sent>, copies: Vec<v1::RefusedEvent>) -> Report {
    sample(subject(), events, copies).judge(NOW)
}

/// Returns the names of the findings. Those of problems end in `!`.
fn names(report: &Report) -> Vec<String> {
    let name = |finding: &Finding| {
        format!("{}{}", finding.name, if finding.severity == Severity::Problem { "!" } else { "" })
    };
    report.findings.iter().map(name).collect()
}

fn findings(events: Vec<Sent>) -> Vec<String> {
    names(&judge(events, Vec::new()))
}

/// Returns the copy of a post that an edge turned away ten seconds ago.
fn post(site: &str, url: &str, message: &str) -> v1::RefusedEvent {
    let body = json!({ "site": site, "events": [{ "kind": "view", "url": url }] });
    v1::RefusedEvent {
        refused_at_ms: NOW.as_unix_ms() - 10_000,
        reason: Reason::SiteNotAllowed.into(),
        message: message.to_owned(),
        cause: if message == ORIGIN { v1::Cause::OriginNotAllowed } else { v1::Cause::Other }.into(),
        content: Some(Content::Other(body.to_string().into())),
        ..v1::RefusedEvent::default()
    }
}

fn rejected() -> v1::RefusedEvent {
    v1::RefusedEvent {
        refused_at_ms: NOW.as_unix_ms() - 10_000,
        reason: Reason::NegativeValue.into(),
        site: "example.com".to_owned(),
        content: Some(Content::Event(Sent::plain("view", "/a").value("bytes", -1).0.encode_to_vec().into())),
        ..v1::RefusedEvent::default()
    }
}

/// Returns a healthy site's views, each by another reader, and some engaged time.
fn readers(count: u64) -> Vec<Sent> {
    let sources = ["Google", "Facebook", "Bing"];
    let view = |reader: u64| Sent::tracked("/").by(reader).with("source", sources[reader as usize % 3]);
    (1..=count).map(view).chain([Sent::plain("engage", "/").value("engaged_ms", 900).ago(1)]).collect()
}

#[test]
fn a_site_with_a_complete_tracker_is_well() {
    let view = Sent::story(STORY).with("source", "Google").with("channel", "search").value("visit_start", 1);
    let report = judge(vec![Sent::tracked("/").ago(9), view], Vec::new());
    assert_eq!((report.verdict, names(&report)), (Verdict::Ok, Vec::new()));
    let row = &report.events[0];
    assert_eq!(
        [&row.url, &row.visit, &row.source, &row.dimensions["section"]],
        [STORY, "starts", "Google (search)", "News"]
    );
    assert_eq!(row.measures, ["views", "visitors", "load_ms", "requests", "visits"]);
    assert_eq!(report.pages.iter().map(|page| page.story).collect::<Vec<_>>(), [true, false]);
}

#[test]
fn a_story_is_judged_by_its_latest_view() {
    let bare = Sent::tracked(STORY).without("title").ago(20);
    assert_eq!(findings(vec![bare.clone()]), ["no-title", "no-author", "no-section", "no-published"]);
    assert_eq!(findings(vec![bare, Sent::story(STORY)]), NONE);
    assert_eq!(findings(vec![Sent::story("/a").without("author")]), ["no-author"]);
    let same = ["/a", "/b", "/c"].map(|url| Sent::story(url).with("title", "The Daily"));
    assert_eq!(findings(same.to_vec()), ["same-title"]);
}

#[test]
fn only_stories_need_an_author() {
    for url in ["/", "/about-us", "/2026/12/", "/2026/12/21", "/order/550e8400-e29b-41d4-a716-446655440000"] {
        assert_eq!(findings(vec![Sent::tracked(url)]), NONE, "{url}");
    }
    assert_eq!(findings(vec![Sent::tracked("/2026/12/ferry")]).len(), 3);
}

#[test]
fn servers_logs_and_pixels_lack_nothing() {
    let log = Sent::tracked(STORY).without("title").with("status", "2xx");
    let library = Sent::tracked(STORY).with("browser", "other");
    for sent in [Sent::plain("view", STORY), log, library, Sent::pixel(STORY)] {
        let report = judge((0..200).map(|seconds| sent.clone().ago(seconds * 2)).collect(), Vec::new());
        assert_eq!((report.verdict, names(&report), report.pages.len()), (Verdict::Ok, Vec::new(), 0));
    }
}

#[test]
fn a_dimension_that_the_cluster_has_left_out_is_not_missed() {
    let schema = Schema::new(vec!["title".to_owned()], vec!["views=count(view)".parse().unwrap()]).unwrap();
    let subject = Subject { schema: Arc::new(schema), ..subject() };
    assert_eq!(names(&sample(subject, vec![Sent::tracked(STORY)], Vec::new()).judge(NOW)), NONE);
}

#[test]
fn times_and_visitors_are_missed_only_when_they_are_due() {
    let views = |age| ["/a", "/b", "/c"].map(|url| Sent::tracked(url).ago(age)).to_vec();
    assert_eq!(findings(views(5)), NONE);
    assert_eq!(findings(views(90)), ["no-engaged-time"]);
    assert_eq!(
        findings(views(5).into_iter().map(|view| view.without("load_ms")).collect()),
        ["no-load-time"]
    );
    assert_eq!(findings(vec![Sent::tracked("/").by(0)]), ["no-visitor"]);
}

#[test]
fn two_trackers_are_a_problem_and_one_double_click_is_none() {
    let twice = vec![Sent::tracked("/a"), Sent::pixel("/a")];
    assert_eq!(findings(twice.clone()), ["views-twice!"]);
    assert_eq!(findings([readers(100), twice].concat()), NONE);
    assert_eq!(findings(vec![Sent::tracked("/a"), Sent::tracked("/a").ago(3)]), NONE);
    let template = (1..=3).flat_map(|reader| [Sent::tracked("/a").by(reader), Sent::pixel("/a").by(reader)]);
    assert_eq!(findings(readers(500).into_iter().chain(template).collect()), ["views-twice!"]);
}

#[test]
fn readers_behind_a_proxy_are_recognised_by_their_many_sources() {
    assert_eq!(findings(readers(60)), NONE);
    let two_browsers = (0..).zip(readers(60)).map(|(at, view)| view.by(1 + at % 2));
    assert_eq!(findings(two_browsers.collect()), ["shared-visitor!"]);
}

#[test]
fn a_foreign_host_is_a_problem_only_if_it_is_almost_the_site() {
    assert_eq!(findings(vec![Sent::tracked("http://localhost:3000/a")]), ["foreign-host"]);
    assert_eq!(findings(vec![Sent::tracked("https://shop.example.com/a")]), ["foreign-host"]);
    assert_eq!(findings(vec![Sent::tracked("https://www.exampel.com/a")]), ["site-name!"]);
    assert_eq!(findings(vec![Sent::tracked("/a"), Sent::tracked("/a/")]), ["two-addresses"]);
}

#[test]
fn a_misspelled_name_is_a_problem_and_a_new_one_a_notice() {
    assert_eq!(findings(vec![Sent::tracked("/").with("secton", "x")]), ["unknown-dimension!"]);
    assert_eq!(findings(vec![Sent::tracked("/").with("section_id", "7")]), ["unknown-dimension"]);
    assert_eq!(findings(vec![Sent::tracked("/").value("price", 7)]), ["unknown-value"]);
    assert_eq!(findings(vec![Sent::plain("page_view", "/")]), ["kind-not-view!"]);
    assert_eq!(findings(vec![Sent::plain("purchase", "/").by(1).value("visit_ms", 5)]), ["unknown-kind"]);
    assert_eq!(findings(vec![Sent::plain("share", "/"), Sent::plain("link_click", "/")]), NONE);
}

#[test]
fn bots_are_explained_and_prove_nothing() {
    let bot = Sent::plain("http_request", "/").with("request", "headless browser").with("device", "bot");
    let bot = bot.with("browser", "Playwright");
    let report = judge(vec![bot.clone()], Vec::new());
    assert_eq!((report.verdict, names(&report)), (Verdict::Waiting, vec!["headless-browser".to_owned()]));
    assert_eq!(report.events[0].why, "a bot: Playwright (headless browser)");
    assert_eq!(findings(vec![bot, Sent::tracked("/")]), NONE);
}

#[test]
fn posts_that_an_edge_turned_away_are_found_by_their_content() {
    for (site, url, message, without_readers, with_readers) in [
        ("example.com", "https://example.com/a", UNKNOWN_SITE, "unknown-site!", "unknown-site!"),
        ("exampel.com", "https://example.com/a", UNKNOWN_SITE, "other-site!", "other-site!"),
        ("localhost", "http://localhost/a", UNKNOWN_SITE, "other-site", ""),
        ("example.com", "https://m.example.com/a", ORIGIN, "origin!", "origin!"),
        ("example.com", "https://copy.example/a", ORIGIN, "origin!", "origin"),
        ("example.org", "https://copy.example/a", ORIGIN, "", ""),
    ] {
        let copies = vec![post(site, url, message)];
        assert_eq!(names(&judge(Vec::new(), copies.clone())).concat(), without_readers, "{site} {url}");
        assert_eq!(names(&judge(readers(3), copies)).concat(), with_readers, "{site} {url}");
    }
}

#[test]
fn posts_from_before_a_site_was_added_or_restored_are_no_problem() {
    let copies = vec![post("example.com", "https://example.com/a", UNKNOWN_SITE)];
    let report = sample(Subject { is_added: true, ..subject() }, readers(3), copies).judge(NOW);
    assert_eq!((report.verdict, names(&report).concat()), (Verdict::Ok, "unknown-site".to_owned()));
}

#[test]
fn the_cause_of_a_refused_post_decides_whatever_its_message() {
    for (cause, message, finding) in
        [(v1::Cause::OriginNotAllowed, "reworded", "origin!"), (v1::Cause::Other, ORIGIN, "unknown-site!")]
    {
        let mut copy = post("example.com", "https://example.com/a", message);
        copy.set_cause(cause);
        assert_eq!(names(&judge(Vec::new(), vec![copy])).concat(), finding);
    }
}

#[test]
fn a_later_view_of_the_page_clears_its_refusal() {
    let copies = vec![post("exampel.com", "https://example.com/a?utm_source=x", UNKNOWN_SITE)];
    assert_eq!(judge(vec![Sent::tracked("/a")], copies.clone()).verdict, Verdict::Ok);
    assert_eq!(judge(vec![Sent::tracked("/a").ago(20)], copies).verdict, Verdict::Problems);
}

#[test]
fn a_rejected_event_is_a_problem_unless_it_is_rare() {
    let report = judge(readers(3), vec![rejected()]);
    assert_eq!(names(&report), ["rejected!"]);
    assert!(report.findings[0].remedy.contains("values.bytes is -1"), "{report:?}");
    assert_eq!(names(&judge(readers(500), vec![rejected()])), ["rejected"]);
}

#[test]
fn a_check_of_one_page_leaves_out_the_refusals_of_others() {
    let refused = |path: &str| {
        let subject = Subject { path: Some(path.to_owned()), ..subject() };
        sample(subject, Vec::new(), vec![rejected()]).judge(NOW).counts.refused
    };
    assert_eq!([refused("/a"), refused("/b")], [1, 0]);
}

#[test]
fn a_busy_site_has_a_bounded_report_that_keeps_its_refusals() {
    let mut events = readers(3_000);
    events.push(Sent::tracked("/long").with("title", &"x".repeat(1_000)).ago(0));
    let sample = sample(subject(), events, vec![rejected()]);
    let report = sample.judge(NOW);
    assert_eq!(
        (sample.events.len(), report.events.len(), report.sampled),
        (MAX_EVENTS, MAX_EVENT_ROWS, true)
    );
    assert_eq!(report.events[MAX_EVENT_ROWS - 1].outcome, Outcome::Refused);
    assert!(report.pages[0].title.len() < 300);
}

#[test]
fn neither_old_nor_missing_events_prove_that_all_is_well() {
    let mut sample = sample(subject(), readers(3), Vec::new());
    assert_eq!(sample.judge(NOW.plus(DEFAULT_PERIOD)).verdict, Verdict::Waiting);
    let missing = vec![v1::Missing { reason: "n2 did not answer".to_owned(), ..v1::Missing::default() }];
    sample.add_events(&v1::EventsReply { missing, ..v1::EventsReply::default() });
    assert_eq!(sample.judge(NOW).verdict, Verdict::Incomplete);
}

#[test]
fn a_site_without_events_gets_every_clue() {
    let similar_sites = vec!["exampel.com".to_owned()];
    let subject = Subject { similar_sites, is_browser_untracked: true, sees_posts: false, ..subject() };
    let clues = |events| names(&sample(subject.clone(), events, Vec::new()).judge(NOW));
    assert_eq!(clues(Vec::new()), ["similar-site", "posts-unknown", "do-not-track"]);
    assert_eq!(clues(readers(1)), ["do-not-track"]);
}

#[test]
fn own_names_of_the_schema_can_be_personal() {
    let event = Sent::plain("view", "/")
        .with("tag", "ann@example.com")
        .with("author", "desk@example.com")
        .value("user_id", 7);
    let measures = vec!["users=distribution(user_id)".parse().unwrap()];
    let own = Schema::new(vec!["tag".to_owned(), "author".to_owned()], measures)
        .unwrap()
        .with_own_defaults(&["tag".to_owned()]);
    for (schema, expected) in [(Schema::default(), 0), (own, 2)] {
        let report =
            sample(Subject { schema: Arc::new(schema), ..subject() }, vec![event.clone()], Vec::new())
                .judge(NOW);
        assert_eq!(names(&report).iter().filter(|name| *name == "personal-values").count(), expected);
    }
}

/// Returns two views of each reader. The second one of the first `split` readers starts a visit, and its hash is larger by `hash_offset`.
fn two_views_each(readers: u64, split: u64, hash_offset: u64) -> Vec<Sent> {
    let mut views = Vec::new();
    for reader in 1..=readers {
        views.push(Sent::pixel("/").by(reader).ago(60).value("visit_start", 1));
        let next = Sent::pixel("/next").by(reader).with("channel", "internal").with("previous_url", "/");
        views.push(if reader <= split {
            next.by(reader + hash_offset).value("visit_start", 1)
        } else {
            next
        });
    }
    views
}

#[test]
fn visitors_who_start_again_within_their_visits_are_a_problem() {
    assert_eq!(findings(two_views_each(40, 2, 0)), ["split-visits!"]);
    assert_eq!(findings(two_views_each(41, 2, 0)), NONE);
    assert_eq!(findings(two_views_each(1, 1, 0)), NONE);
    let campaigns = two_views_each(9, 9, 0).into_iter().map(|view| view.with("channel", "email"));
    assert_eq!(findings(campaigns.collect()), NONE);
    let with_source = two_views_each(9, 9, 0).into_iter().map(|view| view.with("visit_source", "Google"));
    assert_eq!(findings(with_source.collect()), NONE);
    let starts = two_views_each(4, 4, 0).into_iter().skip(1).step_by(2);
    assert_eq!(findings(starts.flat_map(|view| [view.clone().ago(30), view]).collect()), NONE);
}

#[test]
fn readers_who_go_on_after_a_pause_are_not_split() {
    let views = two_views_each(9, 9, 0).into_iter().zip([2_000, 1].into_iter().cycle());
    let mut hour = sample(subject(), views.map(|(view, seconds)| view.ago(seconds)).collect(), Vec::new());
    hour.period = 6 * DEFAULT_PERIOD;
    hour.start = NOW.minus(hour.period);
    assert_eq!(names(&hour.judge(NOW)), NONE);
}

#[test]
fn many_visits_that_start_with_a_link_of_the_site_are_a_notice() {
    assert_eq!(findings(two_views_each(25, 5, 100)), ["split-visits"]);
    assert_eq!(findings(two_views_each(26, 5, 100)), NONE);
    assert_eq!(findings(two_views_each(4, 4, 100)), NONE);
}
