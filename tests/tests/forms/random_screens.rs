//! Random screens have the same answers from totals as from events alone, once and live.
//!
//! Two clusters get the same events. One never commits them, so it has no totals. The other takes them through closed tables into parts.
//! If that one has corrections, the first gets the events as they should have been.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use super::support::{clock, days_before, relax_timeouts, restart};
use serde_json::{Value, json};
use std::collections::BTreeSet;
use std::ops::Range;
use std::time::Duration;
use tidemark_client::Subscription;
use tidemark_coordinator::answer_to_json;
use tidemark_history::store::retry::SplitMix64;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_model::owner::Content;
use tidemark_proto::v1;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::churn::members::until;
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::traffic::history_support::{DAY, MINUTE, advance};
use tidemark_tests::traffic::owner_records::{hide, moved};

const SITE: &str = "news.example";

/// Enough for totals and sketches, in each bucket and in half an hour.
const EVENTS_PER_BUCKET: usize = 2_800;
/// Pages that count under the address of their last digit.
const MOVED: Range<u32> = 10..110;
/// Minutes in which tablets are left out.
const HIDDEN: Range<u32> = 65..75;
const SCREENS_PER_FORM: usize = 4;

struct Newspaper {
    random: SplitMix64,
    midnight: EventTime,
    is_corrected: bool,
}

impl Newspaper {
    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[self.random.next() as usize % choices.len()]
    }

    fn time(&self, minute: u32) -> String {
        self.midnight.plus(minute * MINUTE).to_string()
    }

    fn event(&mut self, minute: u32) -> Value {
        let page = self.random.next() % self.pick(&[2, 10, 2_500]);
        let visitor = self.random.next() % 600 + u64::from(5 * minute);
        let kind =
            if self.random.next().is_multiple_of(100) { "share" } else { self.pick(&["view", "engage"]) };
        let authors = [&["Ann"][..], &["Bo"], &["Ann", "Cy"], &[]][page as usize % 4];
        let title =
            if page % 7 == 1 && minute >= 70 { "Corrected".to_owned() } else { format!("Story {page}") };
        // Only the second hour has a time that does not begin with its date.
        let published = if page == 3 && minute >= 60 {
            "March 1, 2026".to_owned()
        } else {
            self.midnight.minus(page as u32 * 10 * MINUTE).to_string()
        };
        let device = ["mobile", "desktop", "tablet"][visitor as usize % 3];
        json!({
            "site": SITE, "url": format!("/{page}"), "kind": kind, "time": self.time(minute), "visitor": visitor.to_string(),
            "dimensions": {"title": title, "author": authors, "device": device, "section": (page % 5).to_string(), "published_at": published},
            "values": {"engaged_ms": self.random.next() % 9_000},
        })
    }

    fn corrections(&self) -> Vec<Content> {
        let [from, to] = [HIDDEN.start, HIDDEN.end].map(|minute| self.midnight.plus(minute * MINUTE));
        let moves = MOVED.map(|page| moved(SITE, &format!("/{page}"), &format!("/{}", page % 10)));
        moves.chain([hide(SITE, from..to, &[("device", "tablet")], None)]).collect()
    }

    async fn post(&mut self, clusters: [&Cluster; 2], minute: u32, count: usize) {
        let sent = Vec::from_iter((0..count).map(|_| self.event(minute)));
        let mut right = sent.clone();
        if self.is_corrected {
            right.retain(|event| !HIDDEN.contains(&minute) || event["dimensions"]["device"] != "tablet");
            for event in &mut right {
                let page: u32 = event["url"].as_str().unwrap()[1..].parse().unwrap();
                if MOVED.contains(&page) {
                    event["url"] = format!("/{}", page % 10).into();
                }
            }
        }
        for (cluster, events) in clusters.into_iter().zip([right, sent]) {
            assert_eq!(
                cluster.http.post("/v1/events", json!(events).to_string()).await.1["accepted"],
                events.len()
            );
        }
    }

    /// Returns cards with one range and filter. Every second screen has none, and begins before the events.
    fn screen(&mut self, is_whole: bool) -> Vec<v1::Query> {
        let [from, to] = [self.pick(&[0, 35, 50, 65]), self.pick(&[70, 85, 180])];
        let (dimension, value) = self.pick(&[
            ("device", "tablet"),
            ("author", "Ann"),
            ("url", "/1"),
            ("kind", "share"),
            ("site", SITE),
        ]);
        let filter = v1::Filter {
            dimension: dimension.to_owned(),
            r#in: vec![value.to_owned()],
            ..v1::Filter::default()
        };
        let timezone = self.pick(&["UTC", "Asia/Kathmandu", "Atlantic/Cape_Verde"]);
        let names = |list: &str| Vec::from_iter(list.split_whitespace().map(str::to_owned));
        let cards = [
            "",
            "author",
            "device",
            "section device",
            "url",
            "url title",
            "url url.title url.author",
            "url.author",
        ]
        .map(|groups| v1::Query {
            site: SITE.to_owned(),
            from: self.time(if is_whole { 0 } else { from }),
            to: self.time(to),
            timezone: timezone.to_owned(),
            granularity: self.pick(&["all", "all", "all", "1d", "1h", "5m"]).to_owned(),
            measures: names(self.pick(&["views", "views visitors engaged_ms", "visitors shares"])),
            group_by: names(groups),
            filters: Vec::from_iter((!is_whole).then(|| filter.clone())),
            limit: self.pick(&[3, 40]),
            ..v1::Query::default()
        });
        cards.into()
    }

    /// Compares some screens, also after further events. Returns the tables that have answered.
    async fn compare(&mut self, events: &Cluster, totals: &Cluster) -> BTreeSet<String> {
        let mut tables = BTreeSet::new();
        for nth in 0..SCREENS_PER_FORM {
            let screen = self.screen(nth % 2 == 0);
            let address = format!("http://{}", totals.http_address);
            let mut live = Subscription::new(vec![address], screen.clone(), Duration::from_millis(100), 1)
                .unwrap()
                .into_screen();
            for minute in [65, 175] {
                self.post([events, totals], minute, 10).await;
                let expected = ask(events, &screen).await;
                for ((card, answer), expected) in screen.iter().zip(ask(totals, &screen).await).zip(&expected)
                {
                    assert_eq!(answer["rows"], expected["rows"], "{card:?}");
                    tables.extend(
                        answer["facts"]["fromTables"]
                            .as_array()
                            .into_iter()
                            .flatten()
                            .map(|name| name.as_str().unwrap().to_owned()),
                    );
                }
                follow(&mut live, &expected).await;
            }
        }
        tables
    }
}

async fn ask(cluster: &Cluster, screen: &[v1::Query]) -> Vec<Value> {
    let queries = screen.iter().map(|card| {
        let filters = Vec::from_iter(card.filters.iter().map(|filter| json!({"dimension": filter.dimension, "in": filter.r#in})));
        json!({
            "site": card.site, "from": card.from, "to": card.to, "timezone": card.timezone, "granularity": card.granularity,
            "measures": card.measures, "groupBy": card.group_by, "filters": filters, "limit": card.limit,
        })
    });
    let (_, reply) =
        cluster.http.post("/v1/screen", json!({"queries": Vec::from_iter(queries)}).to_string()).await;
    let answers = reply["answers"].as_array().unwrap().clone();
    for answer in &answers {
        assert_eq!(answer["facts"]["complete"], true, "{answer}");
    }
    answers
}

async fn follow(live: &mut Subscription, expected: &[Value]) {
    for (card, expected) in expected.iter().enumerate() {
        while live.answer(card).is_none_or(|answer| answer_to_json(answer)["rows"] != expected["rows"]) {
            let update = tokio::time::timeout(WAIT_TIMEOUT, live.next()).await;
            assert!(
                update.is_ok_and(|update| update.is_ok()),
                "card {card} has {:?}, not {expected}",
                live.answer(card)
            );
        }
    }
}

async fn compare_all_forms(nodes: usize, seed: u64, is_corrected: bool) {
    let clocks = [clock(), clock()];
    let mut paper =
        Newspaper { random: SplitMix64::new(seed), midnight: days_before(clocks[0].now(), 0), is_corrected };
    for clock in &clocks {
        advance(clock, 175 * MINUTE);
    }
    let events = Cluster::start(1, 8, clocks[0].clone(), |node, coordinator| {
        relax_timeouts(node, coordinator);
        node.settle = DAY;
    });
    let events = events.await;
    let totals = Cluster::start(nodes, 8, clocks[1].clone(), |node, coordinator| {
        relax_timeouts(node, coordinator);
        node.verify_every = None;
    });
    let mut totals = totals.await;
    if is_corrected {
        totals.set_records(SITE, paper.corrections()).await;
    }
    for minute in (30..90).step_by(5) {
        paper.post([&events, &totals], minute, EVENTS_PER_BUCKET).await;
    }
    totals.until_committed().await;
    assert_eq!(paper.compare(&events, &totals).await, BTreeSet::new());

    // Half an hour fills a run, so the visitors of two parts overlap.
    advance(&clocks[1], MINUTE);
    restart(&mut totals, nodes, |node| {
        node.compact_after = MINUTE;
        node.merged_events = 6 * EVENTS_PER_BUCKET as u64 + 1_000;
    })
    .await;
    let by_author = json!({"site": SITE, "from": "today", "groupBy": ["author"], "measures": ["visitors"]});
    let differs = || async {
        let answer = totals.http.query(by_author.clone()).await;
        (!answer["facts"]["fromTables"].to_string().contains("totals by author")).then(|| answer.to_string())
    };
    until("sketches answer", WAIT_TIMEOUT, differs).await;
    assert_eq!(totals.http.rows(by_author.clone()).await, events.http.rows(by_author).await);
    for date in ["2026-02", "2026-02-28", "2026-03-01", "2026-03"] {
        let stories = json!({"site": SITE, "from": "today", "filters": [{"dimension": "published_at", "prefix": date}]});
        assert_eq!(totals.http.rows(stories.clone()).await, events.http.rows(stories).await, "{date}");
    }
    let tables = paper.compare(&events, &totals).await;
    assert!(["events", "totals"].iter().all(|&table| tables.contains(table)), "{tables:?}");
    assert_eq!(events.metric("tidemark_commits_total"), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn totals_of_one_node_answer_like_its_events() {
    compare_all_forms(1, 1, false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn totals_of_three_nodes_answer_like_their_events() {
    compare_all_forms(3, 2, false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrected_totals_of_one_node_answer_like_the_right_events() {
    compare_all_forms(1, 3, true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn corrected_totals_of_three_nodes_answer_like_the_right_events() {
    compare_all_forms(3, 4, true).await;
}
