//! A live answer equals the same query asked once, whatever happens to its buckets and nodes.
#![allow(clippy::unwrap_used, reason = "tests")]

use serde_json::json;
use std::sync::Arc;
use tidemark_client::QueryClient;
use tidemark_model::cluster::placement::Replication;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_proto::v1;
use tidemark_tests::clusters::in_process::{Cluster, TestClock};
use tidemark_tests::traffic::history_support::{DAY, quick};
use tidemark_tests::traffic::watching::{Random, SITE, Subscriber, lines, questions};

/// Cluster with separate subscriptions to all queries, and a screen of them.
struct Watched {
    cluster: Cluster,
    clock: Arc<TestClock>,
    client: QueryClient,
    queries: Vec<v1::Query>,
    subscribers: Vec<Subscriber>,
    random: Random,
}

fn in_march(day_and_time: &str) -> EventTime {
    EventTime::parse_rfc3339(&format!("2026-03-{day_and_time}Z")).unwrap()
}

fn queries() -> Vec<v1::Query> {
    let further = [
        json!({"from": "today", "measures": ["views", "visitors"], "groupBy": ["url"], "limit": 2}),
        json!({"from": "-2d", "granularity": "1d", "measures": ["visitors", "load_ms.p50"], "fill": true}),
        json!({"from": "-10m", "granularity": "1m", "groupBy": ["device"], "fill": true}),
        json!({"from": "-1h", "measures": ["views", "visitors"], "versus": "1h"}),
        json!({"from": "-1h", "to": "-5m", "groupBy": ["country"], "versus": "1h"}),
        json!({"from": "-5m", "measures": ["reading"], "groupBy": ["url"], "limit": 4}),
        json!({"from": "-30m", "groupBy": ["url", "url.title"], "limit": 3}),
        // New events can move a row of these two lists down.
        json!({"from": "-30m", "measures": ["load_ms.p50"], "groupBy": ["url"], "limit": 1}),
        json!({"from": "-30m", "measures": ["visitors/views"], "groupBy": ["url"], "limit": 1}),
    ];
    let further =
        further.map(|query| v1::Query { site: SITE.into(), ..serde_json::from_value(query).unwrap() });
    [questions(), further.into()].concat()
}

impl Watched {
    async fn start(time: &str) -> Self {
        let clock = TestClock::at(in_march(time));
        let cluster = Cluster::start(3, 8, Arc::clone(&clock) as _, |node, coordinator| {
            quick(node, coordinator);
            node.replication = Replication::DEFAULT;
        })
        .await;
        let client = QueryClient::connect(&format!("http://{}", cluster.http_address)).await.unwrap();
        let queries = queries();
        let mut subscribers = Vec::new();
        for screen in [false, true] {
            subscribers.push(Subscriber::open(&cluster.http_address, &queries, screen).await);
        }
        Self { cluster, clock, client, queries, subscribers, random: Random(7) }
    }

    async fn post_and_compare(&mut self, late: bool, when: &str) {
        let events = lines(&mut self.random, 40, late, self.clock.now());
        let (status, reply) = self.cluster.http.post("/v1/events", events).await;
        assert_eq!(status, 200, "{when}: {reply}");
        for subscriber in &mut self.subscribers {
            subscriber.until_fresh(&self.client, &self.queries, when).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn live_answers_equal_single_ones_across_buckets_commits_late_events_and_midnight() {
    let mut watched = Watched::start("10T23:52:01").await;
    for (time, late, is_commit_due, when) in [
        ("10T23:52:01", true, false, "the first events"),
        ("10T23:52:01", false, false, "an open bucket grows"),
        ("10T23:52:14", false, false, "the window of readers has moved"),
        ("10T23:55:05", false, false, "a bucket has closed"),
        ("10T23:56:01", false, true, "the bucket is committed"),
        ("10T23:56:01", true, false, "committed buckets get late events"),
        ("11T00:00:05", false, false, "a day has begun"),
        ("11T00:01:01", true, true, "yesterday is committed, and gets late events"),
        ("11T01:01:01", false, true, "the events have moved to the earlier range"),
        ("11T01:01:01", false, false, "the new range grows"),
        ("11T01:03:40", true, false, "the earlier numbers of the open bucket grow"),
    ] {
        let commits = watched.cluster.metric("tidemark_commits_total");
        watched.clock.set(in_march(time));
        if is_commit_due {
            watched.cluster.until(when, |cluster| cluster.metric("tidemark_commits_total") > commits).await;
        }
        watched.post_and_compare(late, when).await;
    }
    assert!(watched.cluster.metric_where("tidemark_live_queries_total", "read=\"since\"") > 100);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn live_answers_equal_single_ones_across_a_failover_and_the_return_of_the_node() {
    let mut watched = Watched::start("10T12:02:01").await;
    watched.post_and_compare(true, "the first events").await;
    // The second update is the first that needs nothing but increments.
    for _ in 0..2 {
        watched.post_and_compare(false, "before the failure").await;
    }
    watched.cluster.lose_node(1).await;
    for node in [0, 2] {
        watched.cluster.until_active(node, 2).await;
    }
    for late in [false, true] {
        watched.post_and_compare(late, "a node has failed").await;
    }
    watched.cluster.start_node(1).await;
    for late in [true, false] {
        watched.post_and_compare(late, "the node is back").await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn late_events_count_once_while_only_one_node_knows_that_their_day_is_compacted() {
    let clock = TestClock::at(in_march("10T12:02:01"));
    let cluster = Cluster::start(3, 8, Arc::clone(&clock) as _, |node, coordinator| {
        quick(node, coordinator);
        node.compact_after = DAY;
    })
    .await;
    let events = lines(&mut Random(7), 100, false, in_march("10T10:02:01"));
    assert_eq!(cluster.http.post("/v1/events", events).await.0, 200);
    clock.set(in_march("10T13:02:01"));
    cluster.until_committed().await;
    let client = QueryClient::connect(&format!("http://{}", cluster.http_address)).await.unwrap();
    let day = json!({"site": "*", "from": "2026-03-10", "to": "2026-03-11"});
    let queries: [v1::Query; 1] = [serde_json::from_value(day).unwrap()];
    let mut subscriber = Subscriber::open(&cluster.http_address, &queries, false).await;
    subscriber.until_fresh(&client, &queries, "the day has commits").await;

    clock.set(in_march("12T01:02:01"));
    cluster.until("the day is compacted", |cluster| cluster.metric("tidemark_replaced_days_total") > 0).await;
    // A stalled node misses its time to catch up, and the answer says so. A long wait would pass by the periodic refresh alone.
    let mut facts = v1::Facts::default();
    for _ in 0..5 {
        facts = client.query(queries[0].clone()).await.unwrap().facts.unwrap();
        if facts.hints.is_empty() {
            break;
        }
    }
    assert_eq!(facts.late, 100, "{facts:?}");
    subscriber.until_fresh(&client, &queries, "the day is compacted").await;
}
