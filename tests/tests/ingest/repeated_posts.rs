//! Posts without ids that are refused and repeated: every acknowledged event counts once.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

use prost::Message as _;
use serde_json::{Value, json};
use std::sync::Arc;
use tidemark_model::data::canonical::{EarlierRelease, KeepParams};
use tidemark_model::data::event::TimeRules;
use tidemark_model::data::sharding::ShardCount;
use tidemark_model::data::split::{SplitRules, split_as};
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_node::NodeConfig;
use tidemark_proto::encoded::EncodedBatch;
use tidemark_proto::v1;
use tidemark_proto::v1::ingest_client::IngestClient;
use tidemark_tests::clusters::in_process::{Cluster, TestClock};
use tidemark_tests::http::client;
use tidemark_tests::traffic::history_support::{DAY, MINUTE, SITE, advance, noon, quick};

const EVENTS: u64 = 100;
const POSTS: u64 = 60;
/// Enough for a few posts.
const JOURNAL_LIMIT_BYTES: u64 = 24 << 10;

fn body(post: u64) -> String {
    let event =
        |page: u64| json!({ "site": SITE, "url": format!("/{post}/{page}"), "visitor": format!("v{page}") });
    Value::from_iter((0..EVENTS).map(event)).to_string()
}

/// Results of posts that were repeated until each was acknowledged.
#[derive(Debug, Default)]
struct PostResults {
    refused: u64,
    /// Refusals after which some events may have been counted.
    in_part: u64,
    duplicate: u64,
}

/// Posts bodies as `curl --retry` does: repeats the same post after each 429.
async fn post_all(cluster: &Cluster, clock: &Arc<TestClock>) -> PostResults {
    let mut sent = PostResults::default();
    for post in 0..POSTS {
        loop {
            let (status, reply) = cluster.http.post("/v1/events", body(post)).await;
            if status == 200 {
                assert_eq!(reply["accepted"], EVENTS, "{reply}");
                sent.duplicate += reply["duplicate"].as_u64().unwrap();
                break;
            }
            assert_eq!((status, &reply["code"]), (429, &json!("overloaded")), "{reply}");
            sent.refused += 1;
            sent.in_part += u64::from(reply.get("repeatAt").is_some());
            assert!(sent.refused < 1_000, "{sent:?}");
            // The journal has space again after its content is committed.
            advance(clock, 6 * MINUTE);
            cluster.until_committed().await;
        }
    }
    sent
}

async fn views(cluster: &Cluster, now: EventTime) -> u64 {
    let from = now.minus(2 * DAY).to_string();
    let to = now.plus(MINUTE).to_string();
    let rows =
        cluster.http.rows(json!({ "site": SITE, "from": from, "to": to, "measures": ["views"] })).await;
    rows[0][0].as_u64().unwrap()
}

async fn cluster(nodes: usize, clock: &Arc<TestClock>, is_small: impl Fn(&NodeConfig) -> bool) -> Cluster {
    Cluster::start(nodes, 16, clock.clone(), |node, coordinator| {
        quick(node, coordinator);
        if is_small(node) {
            node.journal_limit_bytes = Some(JOURNAL_LIMIT_BYTES);
        }
    })
    .await
}

#[tokio::test]
async fn events_count_once_although_a_small_journal_refuses_their_posts_repeatedly() {
    let clock = noon();
    let cluster = cluster(1, &clock, |_| true).await;
    let sent = post_all(&cluster, &clock).await;
    assert!(sent.refused > 0, "{sent:?}");
    assert_eq!(views(&cluster, clock.now()).await, POSTS * EVENTS, "{sent:?}");
}

#[tokio::test]
async fn events_count_once_although_one_of_two_nodes_refuses_its_part_of_their_posts() {
    let clock = noon();
    let cluster = cluster(2, &clock, |node| node.id.as_str() == "n1").await;
    let sent = post_all(&cluster, &clock).await;
    assert!(
        sent.in_part > 0 && sent.duplicate > 0,
        "a node counted its part before the other refused: {sent:?}"
    );
    assert_eq!(views(&cluster, clock.now()).await, POSTS * EVENTS, "{sent:?}");
}

#[tokio::test]
async fn a_post_with_a_key_and_an_event_with_an_id_count_once_across_commits_and_a_restart() {
    let clock = noon();
    let mut cluster = cluster(1, &clock, |_| false).await;
    let time = clock.now().as_unix_ms();
    let post = async |cluster: &Cluster, body: Value| {
        let request =
            client(&cluster.http_address).post(format!("http://{}/v1/events", cluster.http_address));
        let reply =
            request.header("idempotency-key", "delivery 1").body(body.to_string()).send().await.unwrap();
        serde_json::from_str::<Value>(&reply.text().await.unwrap()).unwrap()
    };
    let in_time =
        json!([{ "site": SITE, "url": "/a", "time": time }, { "site": SITE, "url": "/b", "time": time }]);
    let with_ids =
        json!([{ "site": SITE, "url": "/c", "id": 7, "time": time }, { "site": SITE, "url": "/d", "id": 8 }]);
    for is_first in [true, false, false] {
        let duplicate = if is_first { 0 } else { 2 };
        assert_eq!(post(&cluster, in_time.clone()).await["duplicate"], duplicate);
        let (_, reply) = cluster.http.post("/v1/events", with_ids.to_string()).await;
        assert_eq!(reply["duplicate"], duplicate, "{reply}");
        assert_eq!(views(&cluster, clock.now()).await, 4);
        advance(&clock, 20 * MINUTE);
        cluster.until_committed().await;
        cluster.stop_node(0).await;
        cluster.start_node(0).await;
        cluster.until_history_is_read().await;
    }
    assert_eq!(views(&cluster, clock.now()).await, 4);
}

/// Returns a batch with URLs to which earlier releases gave other names and shards, and with one that has the same name. The last event has an id.
fn batch_of_odd_urls(producer: u8, now: EventTime) -> v1::EventBatch {
    let event = |url: &str| v1::Event {
        site: SITE.into(),
        url: url.to_owned().into(),
        time_ms: now.as_unix_ms(),
        ..v1::Event::default()
    };
    let urls = ["/%7Eann/", "https://www.history.example/a", "/a", "/R%26D", "/cart;jsessionid=1"];
    let mut events = urls.map(event).to_vec();
    events[4].id = format!("order {producer}").into();
    v1::EventBatch { producer: vec![producer; 16].into(), seq: 1, sealed_at_ms: now.as_unix_ms(), events }
}

/// Sends a batch to a node. Returns the numbers of accepted and of duplicate events.
async fn send(cluster: &Cluster, node: usize, batch: &v1::EventBatch) -> (u32, u32) {
    let mut client = IngestClient::connect(cluster.url(node)).await.unwrap();
    let mut acks = client.send_rows(tokio_stream::once(batch.clone())).await.unwrap().into_inner();
    let ack = acks.message().await.unwrap().unwrap();
    assert_eq!(ack.refused, None);
    (ack.accepted, ack.duplicate)
}

/// Sends batches to a cluster that was upgraded from `release`. Only this version has these `files` in the data folder of a node.
async fn counts_once_after_an_upgrade(release: EarlierRelease, files: &[&str]) {
    let clock = noon();
    let mut cluster = cluster(2, &clock, |_| false).await;
    let (status, _) = cluster.http.post("/v1/events", body(0)).await;
    assert_eq!(status, 200);
    advance(&clock, 20 * MINUTE);
    cluster.until_committed().await;
    for node in 0..2 {
        cluster.stop_node(node).await;
        for file in files {
            // A node that ran only for seconds may not have written it.
            let _ = std::fs::remove_file(cluster.folder.path().join(format!("n{node}/{file}")));
        }
        cluster.start_node(node).await;
    }
    cluster.until_history_is_read().await;

    let old = batch_of_odd_urls(1, clock.now());
    let new = batch_of_odd_urls(2, clock.now());
    let encoded = EncodedBatch::decode(old.encode_to_vec().as_slice()).unwrap();
    let shards = ShardCount::new(16).unwrap();
    let keep_params = &KeepParams::default();
    let rules = SplitRules { schema: None, keep_params, times: TimeRules::default(), shards };
    let blocks = split_as(release, &encoded, &rules, clock.now()).unwrap().blocks;
    let mut client = IngestClient::connect(cluster.url(0)).await.unwrap();
    let mut acks = client.send_blocks(tokio_stream::iter(blocks)).await.unwrap().into_inner();
    while let Some(ack) = acks.message().await.unwrap() {
        assert_eq!((ack.refused, ack.duplicate), (None, 0));
    }
    assert_eq!(send(&cluster, 0, &new).await, (5, 0), "a new batch");
    for _ in ["from the journal", "from commits"] {
        for node in 0..2 {
            assert_eq!(send(&cluster, node, &old).await, (5, 5));
            assert_eq!(send(&cluster, node, &new).await, (5, 5));
        }
        assert_eq!(views(&cluster, clock.now()).await, EVENTS + 10);
        advance(&clock, 20 * MINUTE);
        cluster.until_committed().await;
    }
    // Senders of orders repeat them for days, in other batches.
    advance(&clock, 12 * 60 * MINUTE);
    let order = v1::EventBatch {
        producer: vec![3; 16].into(),
        sealed_at_ms: clock.now().as_unix_ms(),
        events: vec![old.events[4].clone()],
        ..old
    };
    assert_eq!(send(&cluster, 1, &order).await, (1, 1));
}

#[tokio::test]
async fn a_batch_that_the_first_release_has_counted_counts_once_when_it_is_sent_again() {
    counts_once_after_an_upgrade(EarlierRelease::First, &["store", "complete-until", "acceptance-rules"])
        .await;
}

#[tokio::test]
async fn a_batch_that_the_second_release_has_counted_counts_once_when_it_is_sent_again() {
    counts_once_after_an_upgrade(EarlierRelease::Second, &["complete-until", "acceptance-rules"]).await;
}
