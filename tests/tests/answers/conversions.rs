//! Conversions of made-up visits through real edges, compared with a plain count of the same visits, in memory and from the store.
#![allow(clippy::unwrap_used, reason = "a panic fails the test")]

use crate::forms::support::{clock, days_before, relax_timeouts, restart, until_files};
use futures::{StreamExt as _, stream};
use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tidemark_edge::{Edge, EdgeConfig, EdgeMetrics, EdgeParts, RunningEdge, Sites};
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::Clock as _;
use tidemark_server::net::{link::Dialer, port::Port};
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::in_process::{Cluster, TestClock};
use tidemark_tests::http::{Http, until_ready};
use tidemark_tests::traffic::history_support::DAY;
use tokio_util::sync::CancellationToken;

const SITE: &str = "paper.example";
const READERS: usize = 200;
const CONNECTIONS: usize = 50;
const MINUTE_MS: i64 = 60_000;
const PAGES: [&str; 7] = ["/", "/sport", "/about", "/story/1", "/story/2", "/story/3", "/story/4"];
/// Referrers with their sources.
const SOURCES: [(&str, &str); 3] =
    [("", ""), ("https://www.google.com/", "Google"), ("https://www.facebook.com/", "Facebook")];
const PROVIDER: (&str, &str) = ("https://pay.example/", "pay.example");
/// Goals by kind, and by kind and page.
const GOALS: [(&str, Option<&str>); 3] = [("purchase", None), ("signup", None), ("view", Some("/thanks"))];

/// Source of repeatable random numbers.
struct Dice(u64);

impl Dice {
    fn below(&mut self, limit: usize) -> usize {
        self.0 += 1;
        usize::from(Sha256::digest(self.0.to_le_bytes())[0]) % limit
    }
}

#[derive(Clone, Default)]
struct Action {
    kind: &'static str,
    page: &'static str,
    time_ms: i64,
    referrer: &'static str,
    source: &'static str,
    campaign: &'static str,
    currency: &'static str,
    cents: u64,
    is_new_campaign: bool,
}

impl Action {
    fn view(page: &'static str) -> Self {
        Self { kind: "view", page, ..Self::default() }
    }

    fn is_story(&self) -> bool {
        self.page.starts_with("/story/")
    }

    fn address(&self) -> String {
        let query = if self.campaign.is_empty() { "" } else { "?utm_campaign=" };
        format!("https://{SITE}{}{query}{}", self.page, self.campaign)
    }

    /// Returns markup like that of Yoast, which dates every page.
    fn markup(&self) -> Value {
        let mut graph =
            vec![json!({"@type": "WebPage", "@id": self.address(), "datePublished": "2020-01-01"})];
        if self.is_story() {
            graph.push(json!({"@type": "Article", "headline": "Ferry", "datePublished": "2026-03-01"}));
        }
        let class = if self.is_story() { "single single-post" } else { "page page-id-7" };
        json!({"meta": [["og:type", "article"], ["html:class", class]], "linked": [{"@graph": graph}]})
    }
}

/// Makes up one reader's actions. A long pause can come before any of them.
fn make_actions(dice: &mut Dice, mut time_ms: i64) -> Vec<Action> {
    let mut actions = Vec::new();
    for _ in 0..=dice.below(4) {
        let (referrer, source) = SOURCES[dice.below(SOURCES.len())];
        let campaign = ["", "", "spring", "sale"][dice.below(4)];
        let view = Action { referrer, source, campaign, ..Action::view(PAGES[dice.below(PAGES.len())]) };
        actions.push(view.clone());
        if dice.below(4) == 0 {
            actions.push(Action { kind: "signup", ..view });
        }
    }
    for _ in 0..dice.below(3) {
        let (referrer, source) = PROVIDER;
        actions.extend(["/cart", "/address"].map(Action::view));
        actions.extend([Action { referrer, source, ..Action::view("/confirm") }, Action::view("/thanks")]);
        let currency = ["EUR", "USD"][dice.below(2)];
        let cents = 500 + dice.below(200) as u64;
        actions.push(Action { kind: "purchase", currency, cents, ..Action::view("/thanks") });
    }
    for action in &mut actions {
        time_ms += match dice.below(12) {
            0 => 30 * MINUTE_MS + 1,
            1 => 30 * MINUTE_MS,
            _ => 1_000,
        };
        action.time_ms = time_ms;
    }
    actions
}

/// Marks the views that start a visit by their campaign.
fn mark_campaigns(actions: &mut [Action]) {
    for at in 0..actions.len() {
        let Action { kind, campaign, .. } = actions[at];
        if kind == "view" && !campaign.is_empty() {
            let first = views_in_visit(&actions[..=at])[0];
            let is_new = campaign != first.campaign;
            actions[at].is_new_campaign = is_new;
        }
    }
}

/// Returns the views since the last long pause or new campaign, including the last action.
fn views_in_visit(actions: &[Action]) -> Vec<&Action> {
    let pause = actions
        .windows(2)
        .rposition(|pair| pair[1].is_new_campaign || pair[1].time_ms - pair[0].time_ms > 30 * MINUTE_MS);
    actions[pause.map_or(0, |at| at + 1)..].iter().filter(|action| action.kind == "view").collect()
}

/// Returns the right value of a dimension for the last action.
fn expected_value(actions: &[Action], dimension: &str) -> &'static str {
    let action = actions.last().unwrap();
    let views = views_in_visit(actions);
    let value = match dimension {
        "visit_source" => views.first().map(|view| view.source),
        "visit_campaign" => views.first().map(|view| view.campaign),
        "visit_entry" => views.first().map(|view| view.page),
        "visit_story" => {
            views.iter().rfind(|view| view.is_story() && view.time_ms < action.time_ms).map(|view| view.page)
        }
        "currency" => Some(action.currency),
        _ => unreachable!("{dimension}"),
    };
    value.unwrap_or_default()
}

/// Returns a reader's posts. A device with storage gets no reply, so each post has all earlier views as its trail.
fn tracked_posts(reader: usize, actions: &[Action], has_storage: bool) -> Vec<Value> {
    let mut posts = Vec::new();
    let mut steps = Vec::new();
    let mut session_start_ms = 0;
    let mut last_ms = 0;
    for action in actions {
        if action.time_ms - last_ms > 30 * MINUTE_MS {
            session_start_ms = action.time_ms;
            last_ms = action.time_ms;
        }
        let mut event = json!({"kind": action.kind, "url": action.address(), "referrer": action.referrer, "time": action.time_ms,
            "address": format!("203.0.113.{reader}"), "markup": action.markup()});
        if action.cents > 0 {
            event["dimensions"] = json!({"currency": action.currency});
            event["values"] = json!({"revenue_cents": action.cents});
        }
        let mut post = json!({"site": SITE});
        if has_storage {
            event["session"] =
                json!({"id": format!("{reader} {session_start_ms}"), "ms": action.time_ms - last_ms});
            post["trail"] = json!({"steps": steps});
        }
        post["events"] = json!([event]);
        posts.push(post);
        if action.kind == "view" {
            steps.push(event);
        }
        last_ms = action.time_ms;
    }
    posts
}

#[derive(Default)]
struct Tally {
    conversions: u64,
    readers: BTreeSet<usize>,
    cents: u64,
}

/// Counts the rows of a goal, in the order of their keys.
fn count(readers: &[Vec<Action>], kind: &str, page: Option<&str>, by: &[&str]) -> Vec<Vec<Value>> {
    let mut groups = BTreeMap::<Vec<&str>, Tally>::new();
    for (reader, actions) in readers.iter().enumerate() {
        for (at, action) in actions.iter().enumerate() {
            if action.kind == kind && page.is_none_or(|page| page == action.page) {
                let key = by.iter().map(|dimension| expected_value(&actions[..=at], dimension)).collect();
                let tally = groups.entry(key).or_default();
                tally.conversions += 1;
                tally.readers.insert(reader);
                tally.cents += action.cents;
            }
        }
    }
    let mut rows = Vec::new();
    for (key, tally) in groups {
        let numbers = [tally.conversions, tally.readers.len() as u64, tally.cents].map(Value::from);
        rows.push(key.into_iter().map(Value::from).chain(numbers).collect());
    }
    rows
}

async fn check(http: &Http, readers: &[Vec<Action>]) {
    for (kind, page) in GOALS {
        let measures = [
            format!("count({kind})"),
            format!("unique(visitor, {kind})"),
            format!("sum(revenue_cents, {kind})"),
        ];
        let filters: Vec<Value> = page.iter().map(|page| json!({"dimension": "url", "in": [page]})).collect();
        let mut query =
            json!({"site": SITE, "from": "-2d", "measures": measures, "filters": filters, "limit": 1_000});
        let total = http.rows(query.clone()).await;
        assert_eq!(total, count(readers, kind, page, &[]));
        for by in [
            ["visit_source", "currency"],
            ["visit_campaign", "currency"],
            ["visit_story", "currency"],
            ["visit_entry", "visit_story"],
        ] {
            query["groupBy"] = json!(by);
            let mut rows = http.rows(query.clone()).await;
            rows.retain(|row| row[2] != 0);
            rows.sort_by_key(|row| [&row[0], &row[1]].map(|key| key.as_str().unwrap().to_owned()));
            assert_eq!(rows, count(readers, kind, page, &by), "{kind} by {by:?}");
            assert_eq!(total[0][0], rows.iter().map(|row| row[2].as_u64().unwrap()).sum::<u64>());
            assert!(rows.len() > 2 && rows.iter().any(|row| row[0] == "" || row[1] == ""), "{rows:?}");
        }
    }
}

async fn start_edge(
    cluster: &Cluster,
    clock: Arc<TestClock>,
    number: u128,
    stop: CancellationToken,
) -> RunningEdge {
    let mut config = EdgeConfig::new(vec![cluster.url(0)], Sites::parse([SITE]).unwrap());
    config.spool = cluster.folder.path().join(format!("edge-{number}"));
    config.address_rate = 10_000;
    let mut registry = Registry::default();
    let parts = EdgeParts {
        access: tidemark_server::access::Access::OPEN,
        tls: None,
        clock,
        port: Port::Listener(tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap()),
        connect: Arc::new(Dialer::default()),
        producer: ProducerId::from_u128(number << 64),
        // All edges get the same salt, as with a shared key.
        entropy: Arc::new(|bytes| {
            bytes.fill(7);
            Ok(())
        }),
        geo: None,
        metrics: EdgeMetrics::new(&mut registry),
        telemetry: Default::default(),
        registry: Arc::new(Mutex::new(registry)),
    };
    let edge = Edge::start(config, parts, stop).await.unwrap();
    until_ready(&[edge.address().to_string()]).await;
    edge
}

/// Sends the next post of every reader in each round, to any of the edges.
async fn post_in_rounds(posts: &[Vec<Value>], edges: &[RunningEdge], dice: &mut Dice) {
    let clients: Vec<Http> = edges.iter().map(|edge| Http::new(&edge.address().to_string())).collect();
    for round in 0..posts.iter().map(Vec::len).max().unwrap() {
        let mut requests = Vec::new();
        for post in posts.iter().filter_map(|posts| posts.get(round)) {
            requests.push(clients[dice.below(edges.len())].try_post("/v1/collect", post.to_string()));
        }
        let mut replies = stream::iter(requests).buffer_unordered(CONNECTIONS);
        while let Some(reply) = replies.next().await {
            let reply = reply.unwrap();
            let status = reply.status();
            let text = reply.text().await.unwrap();
            assert!(status.is_success(), "{status}: {text}");
        }
    }
}

async fn count_through_edges(edge_count: u128, has_storage: bool) {
    let clock = clock();
    let mut cluster = Cluster::start(1, 2, clock.clone(), |node, coordinator| {
        relax_timeouts(node, coordinator);
        node.verify_every = None;
        node.keep = 2 * DAY;
    })
    .await;
    let stop = CancellationToken::new();
    let running = stop.clone().drop_guard();
    let mut edges = Vec::new();
    for number in 1..=edge_count {
        edges.push(start_edge(&cluster, clock.clone(), number, stop.clone()).await);
    }
    let mut dice = Dice(63);
    let start_ms = clock.now().minus(DAY / 2).as_unix_ms();
    let mut readers: Vec<_> = (0..READERS).map(|_| make_actions(&mut dice, start_ms)).collect();
    for actions in &mut readers {
        mark_campaigns(actions);
    }
    let posts: Vec<_> = (0..READERS).map(|at| tracked_posts(at, &readers[at], has_storage)).collect();
    post_in_rounds(&posts, &edges, &mut dice).await;

    let sent = json!([[readers.iter().map(Vec::len).sum::<usize>()]]);
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while json!(cluster.http.rows(json!({"site": SITE, "from": "-2d", "measures": ["count()"]})).await)
        != sent
    {
        assert!(Instant::now() < deadline, "not all events are counted");
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    check(&cluster.http, &readers).await;

    drop(running);
    restart(&mut cluster, 1, |node| node.keep = Duration::ZERO).await;
    cluster.until_committed().await;
    cluster.until("memory is empty", |cluster| cluster.metric("tidemark_buckets_in_memory") == 0).await;
    check(&cluster.http, &readers).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn conversions_agree_with_a_plain_count_if_the_edge_follows_visits() {
    count_through_edges(1, false).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn conversions_agree_with_a_plain_count_over_two_edges_if_devices_remember_visits() {
    count_through_edges(2, true).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_day_without_the_columns_of_goals_answers_from_raw_events_and_then_names_its_gap() {
    let clock = clock();
    let day = days_before(clock.now(), 40);
    let defaults = Arc::new(Schema::default());
    let dimensions = &defaults.dimensions()[..defaults.dimension_index("reader").unwrap()];
    let measures = &defaults.measures()[..defaults.measure_index("revenue_cents").unwrap()];
    let earlier = Arc::new(Schema::new(dimensions.to_vec(), measures.to_vec()).unwrap());
    let mut cluster = Cluster::start(1, 2, clock, |node, coordinator| {
        relax_timeouts(node, coordinator);
        node.verify_every = None;
        node.compact_after = Duration::ZERO;
        node.schema = Arc::clone(&earlier);
    })
    .await;
    let history = cluster.folder.path().join("history");
    let purchase = json!({"site": SITE, "url": "/thanks", "kind": "purchase", "time": day.to_string(),
        "dimensions": {"currency": "EUR", "reader": "registered"}, "values": {"revenue_cents": 900}});
    assert_eq!(cluster.http.post("/v1/events", purchase.to_string()).await.1["accepted"], 1);
    until_files(&history, "replacements", 1).await;
    restart(&mut cluster, 1, |node| node.schema = Arc::clone(&defaults)).await;

    let cases = [
        ("revenue_cents", "currency", json!([["EUR", 900]])),
        ("sum(revenue_cents, purchase)", "more.currency", json!([["EUR", 900]])),
        ("count(purchase)", "more.reader", json!([["registered", 1]])),
        ("count(purchase)", "visit_story", json!([["", 1]])),
    ];
    let mut queries = Vec::new();
    for (measure, by, rows) in cases {
        let query = json!({"site": SITE, "from": "-50d", "measures": [measure], "groupBy": [by]});
        let answer = cluster.http.query(query.clone()).await;
        assert_eq!((&answer["rows"], &answer["facts"]["complete"]), (&rows, &json!(true)), "{query}");
        queries.push(query);
    }

    restart(&mut cluster, 1, |node| node.retention.raw = Some(DAY)).await;
    until_files(&history, "replacements", 3).await;
    restart(&mut cluster, 1, |_| {}).await;
    // Names of the schema alone read as empty. The dimensions that a sender has given last, but its values do not.
    for (query, is_complete) in queries.into_iter().zip([true, false, true, false]) {
        let answer = cluster.http.query(query).await;
        assert_eq!(answer["facts"]["complete"] == true, is_complete, "{answer}");
    }
}
