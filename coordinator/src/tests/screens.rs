//! Screens, once and live, with paused time.

mod usual;

use super::support::fake_node::{Behavior, NodeCall};
use super::support::paused_cluster::{PausedCluster, paused_config};
use super::support::test_cluster::{event, now};
use crate::{CoordinatorConfig, answer_to_json};
use axum::http::Method;
use serde_json::{Value, json};
use std::time::Duration;
use tidemark_model::query::change::apply;
use tidemark_proto::v1;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Status, Streaming};
use v1::update::Kind;

fn views(urls: &[&str]) -> Vec<v1::Event> {
    urls.iter().map(|url| event("s.de", url, "ann", &[])).collect()
}

fn total() -> Value {
    json!({"site": "s.de"})
}

fn by(group: &str) -> Value {
    json!({"site": "s.de", "groupBy": [group]})
}

fn pages_among(rows: Value) -> Value {
    json!({"site": "s.de", "groupBy": ["url"], "filters": [{"dimension": "url", "rowsOf": rows}]})
}

async fn post(cluster: &PausedCluster, screen: Value) -> (u16, Value) {
    let (status, body) = cluster.request(Method::POST, "/v1/screen", screen.to_string()).await;
    (status.as_u16(), serde_json::from_slice(&body).unwrap())
}

async fn ask(cluster: &PausedCluster, queries: &[Value]) -> Value {
    let (status, mut reply) = post(cluster, json!({"queries": queries})).await;
    assert_eq!(status, 200, "{reply}");
    reply["answers"].take()
}

/// Returns the number of queries that the first node has got since the last call.
fn take_queries(cluster: &PausedCluster) -> usize {
    cluster.nodes[0].take_calls().into_iter().filter(|call| *call == NodeCall::Partial).count()
}

fn request(queries: &[Value]) -> v1::SubscribeRequest {
    let subscriptions = queries.iter().map(|query| v1::Subscription {
        query: serde_json::from_value(query.clone()).unwrap(),
        ..v1::Subscription::default()
    });
    v1::SubscribeRequest { subscriptions: subscriptions.collect(), screen: true }
}

struct Tab {
    stream: Streaming<v1::Update>,
    cards: Vec<Result<v1::Answer, v1::Failure>>,
}

impl Tab {
    async fn open(cluster: &PausedCluster, request: v1::SubscribeRequest) -> Self {
        let cards = vec![Err(v1::Failure::default()); request.subscriptions.len()];
        Self { stream: cluster.analytics().subscribe(request).await.unwrap().into_inner(), cards }
    }

    /// Applies the updates of one moment, and returns their positions.
    async fn next(&mut self) -> Vec<u32> {
        let mut positions = Vec::new();
        loop {
            let update = self.stream.message().await.unwrap().unwrap();
            let card = &mut self.cards[update.subscription as usize];
            match update.kind {
                Some(Kind::Answer(answer)) => *card = Ok(answer),
                Some(Kind::Change(change)) => apply(card.as_mut().unwrap(), change).unwrap(),
                None => *card = Err(update.failure.unwrap()),
            }
            positions.push(update.subscription);
            if !update.more {
                return positions;
            }
        }
    }

    async fn settle(&mut self) {
        while timeout(Duration::from_secs(2), self.next()).await.is_ok() {}
    }

    fn is_complete(&self, at: usize) -> bool {
        self.cards[at].as_ref().unwrap().facts.as_ref().unwrap().complete
    }

    fn rows(&self, at: usize) -> Value {
        answer_to_json(self.cards[at].as_ref().unwrap())["rows"].take()
    }
}

#[tokio::test(start_paused = true)]
async fn a_screen_has_the_answers_of_its_queries_for_one_permit_and_one_call() {
    let config = CoordinatorConfig { max_queries: 1.try_into().unwrap(), ..paused_config() };
    let cluster = PausedCluster::with(1, config).await;
    cluster.ingest(views(&["/a", "/a", "/b"]));
    let answers = ask(&cluster, &[total(), by("planet"), by("url")]).await;
    assert!(cluster.nodes[0].take_calls().contains(&NodeCall::Partials(2)));
    assert_eq!(answers[0], cluster.query(&total()).await);
    assert_eq!(answers[1]["error"]["field"], "groupBy[0]");
    assert_eq!(answers[2], cluster.query(&by("url")).await);
    let (_, explained) = post(&cluster, json!({"queries": [total()], "explain": true})).await;
    assert_eq!(explained["plan"][0]["name"], "query 0");
}

#[tokio::test(start_paused = true)]
async fn a_screen_has_1_to_64_queries() {
    let cluster = PausedCluster::of(1).await;
    for (count, status, code) in
        [(0, 400, Some(Code::InvalidArgument)), (64, 200, None), (65, 400, Some(Code::InvalidArgument))]
    {
        let queries = vec![total(); count];
        assert_eq!(post(&cluster, json!({"queries": queries})).await.0, status);
        assert_eq!(
            cluster.analytics().subscribe(request(&queries)).await.err().map(|status| status.code()),
            code
        );
    }
}

#[tokio::test(start_paused = true)]
async fn a_reference_selects_the_first_values_of_any_group_or_nothing() {
    let cluster = PausedCluster::of(2).await;
    cluster.ingest(views(&["/", "/", "/", "/a", "/a"]));
    cluster.ingest(vec![event("s.de", "/no-rows", "ann", &[("visit_story", "/a")])]);
    let queries = [
        by("url"),
        by("visit_story"),
        json!({"site": "empty.de", "groupBy": ["url"]}),
        pages_among(json!({"query": 0, "first": 2})),
        pages_among(json!({"query": 1, "column": "visit_story", "first": 1})),
        pages_among(json!({"query": 2})),
        pages_among(json!({"query": 3, "first": 1})),
    ];
    let answers = ask(&cluster, &queries).await;
    let mut tab = Tab::open(&cluster, request(&queries)).await;
    tab.settle().await;
    for (at, rows) in
        [(3, json!([["/", 3], ["/a", 2]])), (4, json!([["/a", 2]])), (5, json!([])), (6, json!([["/", 3]]))]
    {
        assert_eq!([&answers[at]["rows"], &tab.rows(at)], [&rows; 2], "{at}");
        assert_eq!(answers[at]["facts"]["complete"], true);
    }
}

#[tokio::test(start_paused = true)]
async fn a_wrong_reference_fails_alone_and_names_its_field() {
    let cluster = PausedCluster::of(1).await;
    for (query, field) in [
        (pages_among(json!({"query": 2})), "filters[0].rowsOf.query"),
        (pages_among(json!({"query": 3})), "filters[0].rowsOf.query"),
        (pages_among(json!({"column": "views"})), "filters[0].rowsOf.column"),
        (pages_among(json!({"query": 1})), "filters"),
        (
            json!({"site": "s.de", "filters": [{"dimension": "url", "prefix": "/", "rowsOf": {}}]}),
            "filters[0]",
        ),
    ] {
        let queries = [by("url"), by("planet"), query, by("url")];
        assert_eq!(ask(&cluster, &queries).await[2]["error"]["field"], field);
        let mut tab = Tab::open(&cluster, request(&queries)).await;
        tab.settle().await;
        assert_eq!(tab.cards[2].as_ref().unwrap_err().field, field);
        assert!(tab.cards[0].is_ok() && tab.cards[3].is_ok());
    }
    assert_eq!(cluster.request(Method::POST, "/v1/query", pages_among(json!({})).to_string()).await.0, 400);
}

#[tokio::test(start_paused = true)]
async fn a_slow_query_delays_only_those_that_refer_to_it_and_passes_on_its_gaps() {
    let cluster = PausedCluster::of(1).await;
    cluster.nodes[0].set_behavior(Behavior::HangsOnWholeSites);
    let part = json!({"dimension": "url", "part": "0/1"});
    // The first two are one group. Steps of a day round the start, so they share no call.
    let queries = [
        by("url"),
        json!({"site": "s.de", "granularity": "1d", "filters": [part]}),
        json!({"site": "s.de", "filters": [part, {"dimension": "url", "rowsOf": {}}]}),
    ];
    let start = Instant::now();
    let mut tab = Tab::open(&cluster, request(&queries)).await;
    assert_eq!(tab.next().await, [1]);
    cluster.ingest(views(&["/a"]));
    assert_eq!(tab.next().await, [1]);
    assert!(start.elapsed() < Duration::from_secs(1));
    tab.settle().await;
    assert_eq!(answer_to_json(tab.cards[2].as_ref().unwrap())["facts"]["complete"], false);

    cluster.nodes[0].set_behavior(Behavior::Healthy);
    sleep(Duration::from_secs(30)).await;
    tab.settle().await;
    assert_eq!([tab.rows(0), tab.rows(2)], [json!([["/a", 1]]), json!([[1]])]);
}

#[tokio::test(start_paused = true)]
async fn the_cards_of_a_group_arrive_together_and_a_second_tab_asks_no_node() {
    let cluster = PausedCluster::of(1).await;
    cluster.ingest(views(&["/a"]));
    let queries = [total(), by("url"), pages_among(json!({"query": 1, "first": 1})), total()];
    let mut tab = Tab::open(&cluster, request(&queries)).await;
    tab.settle().await;
    cluster.ingest(views(&["/b", "/b"]));
    // The two groups may come in any order.
    let mut moments = [tab.next().await, tab.next().await];
    moments.sort();
    assert_eq!(moments, [vec![0, 1, 3], vec![2]]);
    tab.settle().await;
    take_queries(&cluster);
    let mut second = Tab::open(&cluster, request(&queries)).await;
    second.settle().await;
    assert_eq!([tab.rows(2), second.rows(2)], [json!([["/b", 2]]), json!([["/b", 2]])]);
    assert_eq!(take_queries(&cluster), 0);

    drop((tab, second));
    sleep(Duration::from_millis(1)).await;
    assert_eq!(cluster.metric("tidemark_reader_memory_bytes").await, 0);
}

#[tokio::test(start_paused = true)]
async fn a_failed_query_comes_back_with_a_whole_answer() {
    let cluster = PausedCluster::of(1).await;
    cluster.ingest(views(&["/a"]));
    let mut tab = Tab::open(&cluster, request(&[total()])).await;
    tab.settle().await;
    cluster.nodes[0].set_behavior(Behavior::Fails(Status::resource_exhausted("busy")));
    cluster.ingest(vec![event("other.de", "/", "ann", &[])]);
    sleep(Duration::from_secs(20)).await;
    tab.next().await;
    assert_eq!(tab.cards[0].as_ref().unwrap_err().code, "resource_exhausted");
    cluster.nodes[0].set_behavior(Behavior::Healthy);
    sleep(Duration::from_secs(10)).await;
    tab.next().await;
    assert_eq!(tab.rows(0), json!([[1]]));
}

#[tokio::test(start_paused = true)]
async fn a_fallback_runs_only_while_its_card_has_no_values() {
    let cluster = PausedCluster::of(1).await;
    let mut request = request(&[by("section"), by("author"), by("tag")]);
    request.subscriptions[1].fallback_for = Some(0);
    request.subscriptions[2].fallback_for = Some(2);
    let mut tab = Tab::open(&cluster, request).await;
    tab.settle().await;
    assert_eq!(tab.cards[2].as_ref().unwrap_err().field, "fallbackFor");
    for (dimension, rows, columns) in [("author", json!([["A", 1]]), 2), ("section", json!([]), 0)] {
        cluster.ingest(vec![event("s.de", "/", "ann", &[(dimension, "A")])]);
        tab.settle().await;
        assert_eq!((tab.rows(1), tab.cards[1].as_ref().unwrap().columns.len()), (rows, columns));
    }
}

#[tokio::test(start_paused = true)]
async fn a_past_range_is_asked_again_only_after_a_gap_or_a_late_event() {
    let cluster = PausedCluster::of(1).await;
    cluster.ingest(views(&["/a"]));
    let mut past = pages_among(json!({}));
    past["to"] = json!("-5m");
    let queries = [by("url"), past];
    let current = v1::Event { time_ms: now().as_unix_ms(), ..event("s.de", "/a", "ann", &[]) };
    for (events, count, asked) in
        [(vec![current.clone()], 1, 2), (vec![current], 1, 1), (views(&["/a"]), 2, 2)]
    {
        cluster.ingest(events);
        assert_eq!(ask(&cluster, &queries).await[1]["rows"], json!([["/a", count]]));
        assert_eq!(take_queries(&cluster), asked);
    }
    cluster.ingest(views(&["/a"]));
    for (behavior, is_complete) in [(Behavior::LacksHistory, false), (Behavior::Healthy, true)] {
        cluster.nodes[0].set_behavior(behavior);
        assert_eq!(ask(&cluster, &queries).await[1]["facts"]["complete"], is_complete);
    }
}

#[tokio::test(start_paused = true)]
async fn a_screen_counts_as_at_most_16_subscriptions() {
    let cluster = PausedCluster::of(1).await;
    let _tab = Tab::open(&cluster, request(&vec![total(); 17])).await;
    assert_eq!(cluster.metric("tidemark_subscriptions ").await, 16);
}

#[tokio::test(start_paused = true)]
async fn a_site_reads_16_past_ranges_at_a_time() {
    for (ranges, seconds) in [(16_usize, 2), (17, 3)] {
        let cluster = PausedCluster::of(1).await;
        cluster.nodes[0].set_behavior(Behavior::Slow(Duration::from_secs(1)));
        let mut queries = vec![by("url")];
        for hours in 1..=ranges {
            let mut past = pages_among(json!({}));
            past["from"] = json!(format!("-{hours}h"));
            past["to"] = json!("-5m");
            queries.push(past);
        }
        let start = Instant::now();
        assert_eq!(ask(&cluster, &queries).await[ranges]["facts"]["complete"], true);
        assert_eq!(start.elapsed().as_secs(), seconds);
    }
}

fn earlier_headlines() -> Value {
    json!({
        "site": "s.de", "from": "2026-11-22", "to": "2026-11-22T12:00:00Z",
        "groupBy": ["url", "url.title"], "filters": [{"dimension": "url", "in": ["/a"]}],
    })
}

#[tokio::test(start_paused = true)]
async fn a_loading_card_waits_five_minutes_for_one_read_of_the_past() {
    for (node_seconds, is_complete) in [(299, true), (301, false)] {
        let cluster = PausedCluster::of(1).await;
        cluster.nodes[0].set_behavior(Behavior::SlowWithDigest(Duration::from_secs(node_seconds), 0));
        let start = Instant::now();
        let mut tab = Tab::open(&cluster, request(&[earlier_headlines()])).await;
        tab.next().await;
        assert_eq!(start.elapsed().as_secs(), node_seconds.min(300));
        assert_eq!((tab.is_complete(0), take_queries(&cluster)), (is_complete, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_complete_card_shows_a_gap_before_it_waits_that_long() {
    let cluster = PausedCluster::of(1).await;
    let mut tab = Tab::open(&cluster, request(&[earlier_headlines()])).await;
    tab.settle().await;
    cluster.nodes[0].set_behavior(Behavior::SlowWithDigest(Duration::from_secs(100), 0));
    cluster.ingest(views(&["/late"]));
    for (seconds, is_complete) in [(20, false), (100, true)] {
        let start = Instant::now();
        while tab.is_complete(0) != is_complete && start.elapsed().as_secs() < 2 * seconds {
            tab.next().await;
        }
        assert!((seconds..seconds + 5).contains(&start.elapsed().as_secs()), "{:?}", start.elapsed());
    }
}
