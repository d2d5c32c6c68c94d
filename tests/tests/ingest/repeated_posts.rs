//! Posts without ids that are refused and repeated: every acknowledged event counts once.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

use serde_json::{Value, json};
use std::sync::Arc;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_node::NodeConfig;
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
