//! Top lists from history, for a site with more URLs in an hour than an answer may have groups.

use object_store::memory::InMemory;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tidemark_history::store::Store;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::time::EventTime;
use tidemark_tests::clusters::in_process::{Cluster, TestClock};
use tidemark_tests::traffic::many_urls::{BUCKETS, ManyUrls, Numbers, SITE};

/// 2026-03-10T12:00:00Z. The hour before has ended and is committed.
const NOON_MS: i64 = 1_773_144_000_000;
/// More than the largest number of groups in a partial.
const URLS: u32 = 1_100_000;

/// Starts a node with this hour in its store and nothing in memory.
async fn cluster(hour: ManyUrls) -> Cluster {
    let store = Store::of(Arc::new(InMemory::new()));
    hour.commit_to(&store, ShardCount::DEFAULT).await;
    let clock = TestClock::at(EventTime::from_unix_ms(NOON_MS + 60_000));
    let cluster = Cluster::start_on(Some(store), 1, ShardCount::DEFAULT.get(), clock, |node, coordinator| {
        // Timeouts for debug builds on a busy machine, because the test does not measure speed.
        node.query_timeout = Duration::from_secs(60);
        coordinator.query_timeout = Duration::from_secs(60);
    })
    .await;
    cluster.until_history_is_read().await;
    cluster
}

/// Function that returns the sort key of a list.
type OrderOf = fn(&Numbers) -> u64;

fn question(more: &Value) -> Value {
    let mut question = json!({
        "site": SITE, "from": "2026-03-10T11:00:00Z", "to": "2026-03-10T12:00:00Z",
        "groupBy": ["url"], "measures": ["views", "visitors", "bytes"], "limit": 10,
    });
    question.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    question
}

fn row((url, numbers): &(String, Numbers)) -> Vec<Value> {
    vec![json!(url), json!(numbers.views), json!(numbers.visitors), json!(numbers.bytes)]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes minutes: `tests/long` runs it"]
async fn top_lists_over_more_urls_than_groups_fit_into_an_answer_are_exact_after_a_restart() {
    let _turn = crate::TURN.write().await;
    let hour = ManyUrls { from: EventTime::from_unix_ms(NOON_MS - 3_600_000), urls: URLS };
    let cluster = cluster(hour).await;
    let orders: [(&str, OrderOf); 2] =
        [("views", |numbers| numbers.views), ("bytes", |numbers| numbers.bytes)];
    for (order, key) in orders {
        let started = Instant::now();
        let rows = cluster.http.rows(question(&json!({"orderBy": order}))).await;
        println!("by {order}: {:?}", started.elapsed());
        let expected: Vec<Vec<Value>> = hour.top(0..BUCKETS, 10, key).iter().map(row).collect();
        assert_eq!(rows, expected, "by {order}");
    }

    let rows = cluster.http.rows(question(&json!({"granularity": "5m", "limit": 3}))).await;
    let of_bucket = |at: u32| {
        let time = json!(format!("2026-03-10T11:{:02}:00Z", at * 5));
        let first = hour.top(at..at + 1, 3, |numbers| numbers.views);
        first.iter().map(|of| [vec![time.clone()], row(of)].concat()).collect::<Vec<_>>()
    };
    assert_eq!(rows, (0..BUCKETS).flat_map(of_bucket).collect::<Vec<_>>());

    // Sums cannot rank the rows of a URL and a dimension, and a node cannot hold them all: it answers for half of its shards at a time.
    let rows =
        cluster.http.rows(question(&json!({"groupBy": ["url", "campaign"], "measures": ["views"]}))).await;
    let first = hour.top(0..BUCKETS, 10, |numbers| numbers.views);
    assert_eq!(
        rows,
        first
            .iter()
            .map(|(url, numbers)| vec![json!(url), json!(""), json!(numbers.views)])
            .collect::<Vec<_>>()
    );

    // In a query over all sites, a URL may be in several shards, so lists cannot be cut before they are merged.
    let (status, refused) = cluster.http.post("/v1/query", question(&json!({"site": "*"})).to_string()).await;
    assert_eq!((status, &refused["code"]), (400, &json!("invalid_argument")), "{refused}");
    let message = refused["message"].as_str().unwrap();
    assert!(message.contains("1000000 groups") && message.contains("narrow the range"), "{message}");
}
