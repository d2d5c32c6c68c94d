//! `POST /v1/events`.

use super::support::fake_node::{Behavior, NodeCall};
use super::support::test_cluster::{TestCluster, config, dead_member, now};
use serde_json::json;
use std::io::Write as _;
use tidemark_proto::MAX_BATCH_BYTES;
use tidemark_proto::v1::RefusalReason;
use tokio::time::Instant;

const GOOD: &str = r#"{"site":"s.de","url":"/","visitor":"v"}"#;
const PRODUCER: &str = "000102030405060708090a0b0c0d0e0f";

async fn views(cluster: &TestCluster) -> serde_json::Value {
    // The only node counts the events of all shards.
    let answer = cluster.query(&json!({"site": "s.de"})).await;
    answer["rows"][0][0].clone()
}

#[tokio::test]
async fn good_events_count_and_bad_ones_are_named_by_index_and_reason() {
    let cluster = TestCluster::of(1).await;
    let body = format!(
        "[{GOOD}, 7, {{\"site\":\"s.de\"}}, {GOOD}, {{\"site\":\"s.de\",\"url\":\"/\",\"time\":\"2020-01-01T00:00:00Z\"}},\
         {{\"site\":\"s.de\",\"url\":\"/\",\"values\":{{\"bytes\":\"many\"}}}},\
         {{\"site\":\"s.de\",\"url\":\"/\",\"dimensions\":{{\"colour\":\"red\"}},\"URL\":1}}]"
    );
    let reply = cluster.post("/v1/events", body).await;
    assert_eq!(reply.status, 200);
    let expected = json!({
        "accepted": 3, "duplicate": 0,
        "rejected": [
            {
                "index": 1, "reason": "unreadable",
                "message": r#"the element is 7: give an event like {"site": "example.com", "url": "/"}"#
            },
            {"index": 2, "reason": "missing_url"},
            {"index": 4, "reason": "too_late"},
            {"index": 5, "reason": "unreadable", "message": r#"values.bytes is "many": give a number"#},
        ],
        "ignored": [
            {"name": "URL", "why": "unknown_field", "events": 1},
        ],
    });
    assert_eq!(reply.json(), expected);
    assert_eq!(views(&cluster).await, 3);

    let metrics = cluster.get("/metrics").await.text();
    for line in [
        "tidemark_http_events_accepted_total 3",
        "tidemark_http_events_rejected_total{reason=\"unreadable\"} 2",
        "tidemark_http_events_rejected_total{reason=\"bad_url\"} 0",
        "tidemark_http_posts_total{outcome=\"taken\"} 1",
    ] {
        assert!(metrics.contains(line), "{line} in {metrics}");
    }
}

#[tokio::test]
async fn lines_and_one_object_count_like_an_array() {
    let cluster = TestCluster::of(1).await;
    let lines = cluster.post("/v1/events", format!("{GOOD}\nnonsense\n{GOOD}\n")).await.json();
    assert_eq!((&lines["accepted"], &lines["rejected"][0]["index"]), (&json!(2), &json!(1)));
    let one = cluster.post("/v1/events", GOOD).await.json();
    assert_eq!(one["accepted"], 1);
    let none = cluster.post("/v1/events", "nonsense").await;
    assert_eq!((none.status, &none.json()["accepted"]), (200, &json!(0)));
    assert_eq!(views(&cluster).await, 3);
}

#[tokio::test]
async fn compressed_bodies_are_read_at_every_route_within_the_same_limits() {
    let cluster = TestCluster::of(1).await;
    let gzip = |text: &str| {
        let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
        encoder.write_all(text.as_bytes()).unwrap();
        encoder.finish().unwrap()
    };
    let post = async |path: &str, encoding: &str, body: &[u8]| {
        let header = format!("content-encoding: {encoding}\r\n");
        cluster.post_with(path, &header, body).await
    };
    let events = post("/v1/events", "gzip", &gzip(GOOD)).await.json();
    assert_eq!(events["accepted"], 1);
    let answer = post("/v1/query", "gzip", &gzip(r#"{"site":"s.de"}"#)).await.json();
    assert_eq!(answer["rows"][0][0], 1);
    for path in ["/v1/events", "/v1/query"] {
        let reply = post(path, "br", &gzip(GOOD)).await;
        assert_eq!((reply.status, reply.json()["field"].clone()), (415, json!("Content-Encoding")), "{path}");
        assert!(reply.text().contains("uncompressed"), "{}", reply.text());
    }
    let large = post("/v1/events", "gzip", &gzip(&" ".repeat(MAX_BATCH_BYTES + 1))).await;
    assert_eq!((large.status, large.json()["code"].clone()), (413, json!("too_large")));
}

#[tokio::test]
async fn a_post_under_the_same_identity_counts_once() {
    let cluster = TestCluster::of(1).await;
    let path = format!("/v1/events?producer={PRODUCER}&seq=9&sealedAt={}", now().as_unix_ms() - 1000);
    let first = cluster.post(&path, GOOD).await.json();
    assert_eq!((&first["accepted"], &first["duplicate"]), (&json!(1), &json!(0)));
    let again = cluster.post(&path, GOOD).await.json();
    assert_eq!((&again["accepted"], &again["duplicate"]), (&json!(1), &json!(1)));
    assert_eq!(views(&cluster).await, 1);

    let other = cluster.post(&path.replace("seq=9", "seq=10"), GOOD).await.json();
    assert_eq!(other["duplicate"], 0);
    for _ in 0..2 {
        cluster.post("/v1/events", GOOD).await;
    }
    assert_eq!(views(&cluster).await, 4);
}

#[tokio::test]
async fn an_invalid_post_is_refused_with_a_remedy() {
    let cluster = TestCluster::of(1).await;
    for (path, body, status, code, hint) in [
        ("/v1/events", String::new(), 400, "empty", "JSON array"),
        ("/v1/events", "[]".to_owned(), 400, "empty", "JSON array"),
        ("/v1/events", format!("[{GOOD}"), 400, "invalid_argument", "breaks off at element 1"),
        ("/v1/events?seq=1", GOOD.to_owned(), 400, "invalid_argument", "32 hexadecimal"),
        ("/v1/events", " ".repeat(MAX_BATCH_BYTES + 1), 413, "too_large", "smaller"),
        ("/v1/events", format!("[{}0]", "0,".repeat(65_536)), 413, "too_large", "at most 65536"),
    ] {
        let reply = cluster.post(path, body).await;
        assert_eq!((reply.status, reply.json()["code"].as_str()), (status, Some(code)));
        assert!(reply.text().contains(hint), "{}", reply.text());
    }
    assert_eq!(cluster.nodes[0].take_calls(), []);
}

#[tokio::test]
async fn a_body_of_four_mebibytes_is_accepted() {
    let cluster = TestCluster::of(1).await;
    let body = format!("{GOOD}{}", " ".repeat(MAX_BATCH_BYTES - GOOD.len()));
    assert_eq!(cluster.post("/v1/events", body).await.json()["accepted"], 1);
}

#[tokio::test]
async fn a_refusal_has_a_time_to_retry() {
    let cluster = TestCluster::of(1).await;
    cluster.nodes[0].set_behavior(Behavior::RefusesRows(RefusalReason::Overloaded));
    let reply = cluster.post("/v1/events", GOOD).await;
    assert_eq!((reply.status, &reply.json()["code"]), (429, &json!("overloaded")));
    assert!(reply.head.contains("retry-after: 3"), "{}", reply.head);

    cluster.nodes[0].set_behavior(Behavior::RefusesRows(RefusalReason::OwnerUnavailable));
    let reply = cluster.post("/v1/events", GOOD).await;
    assert_eq!((reply.status, &reply.json()["code"]), (503, &json!("owner_unavailable")));
    assert!(reply.head.contains("retry-after: 1"), "{}", reply.head);
}

#[tokio::test]
async fn a_post_goes_to_the_next_node_if_one_is_dead_or_hangs() {
    let cluster = TestCluster::with(2, vec![dead_member("dead")], config()).await;
    cluster.nodes[0].set_behavior(Behavior::HangsOn(NodeCall::Rows));
    let start = Instant::now();
    for _ in 0..3 {
        let reply = cluster.post("/v1/events", GOOD).await;
        assert_eq!(reply.status, 200, "{}", reply.text());
    }
    assert!(start.elapsed() < 3 * config().ingest_timeout);
    assert_eq!(cluster.nodes[1].take_calls().len(), 3);
}

#[tokio::test]
async fn an_unacknowledged_post_can_be_repeated_with_its_identity() {
    let cluster = TestCluster::of(1).await;
    cluster.nodes[0].set_behavior(Behavior::HangsOn(NodeCall::Rows));
    let reply = cluster.post("/v1/events", GOOD).await;
    assert_eq!((reply.status, &reply.json()["code"]), (503, &json!("unavailable")));
    assert!(reply.head.contains("retry-after: 1"));
    let message = reply.json()["message"].as_str().unwrap().to_owned();
    let path =
        message.split_whitespace().find(|word| word.starts_with("/v1/events?")).expect("where to repeat it");

    cluster.nodes[0].set_behavior(Behavior::Healthy);
    for duplicate in [0, 1] {
        assert_eq!(cluster.post(path, GOOD).await.json()["duplicate"], duplicate, "{message}");
    }
    assert_eq!(cluster.post("/v1/events", GOOD).await.json()["duplicate"], 0, "another post");
}

#[tokio::test]
async fn a_body_that_is_repeated_after_a_refusal_counts_once_without_an_identity() {
    let cluster = TestCluster::of(1).await;
    let pages = |from: usize| -> String {
        (from..from + 100).map(|page| format!("{{\"site\":\"s.de\",\"url\":\"/{page}\"}}\n")).collect()
    };
    cluster.nodes[0].set_behavior(Behavior::HalfOverloaded);
    for _ in 0..5 {
        let reply = cluster.post("/v1/events", pages(0)).await;
        assert_eq!((reply.status, &reply.json()["code"]), (429, &json!("overloaded")));
        assert!(reply.json()["repeatAt"].as_str().unwrap().starts_with("/v1/events?producer="));
    }
    cluster.nodes[0].set_behavior(Behavior::Healthy);
    let reply = cluster.post("/v1/events", pages(0)).await.json();
    assert_eq!(reply["accepted"], 100);
    assert!(reply["duplicate"].as_u64().is_some_and(|events| 0 < events && events < 100), "{reply}");
    assert_eq!(views(&cluster).await, 100);
    // After the acknowledgement, the same body is a new post.
    assert_eq!(cluster.post("/v1/events", pages(0)).await.json()["duplicate"], 0);
    assert_eq!(views(&cluster).await, 200);
    let metrics = cluster.get("/metrics").await.text();
    assert!(metrics.contains("tidemark_http_posts_resumed_total 5"), "{metrics}");
}

#[tokio::test]
async fn a_post_with_the_key_of_an_earlier_one_is_a_duplicate() {
    let cluster = TestCluster::of(1).await;
    let post = async |key: &str| {
        let headers = format!("Idempotency-Key: {key}\r\n");
        cluster.post_with("/v1/events", &headers, GOOD).await.json()
    };
    for (key, duplicate, counted) in [("\"a\"", 0, 1), ("a", 1, 1), ("b", 0, 2), ("a", 1, 2)] {
        let reply = post(key).await;
        assert_eq!((&reply["accepted"], &reply["duplicate"]), (&json!(1), &json!(duplicate)), "{key}");
        assert_eq!(views(&cluster).await, counted, "{key}");
    }
    assert_eq!(post("").await["field"], "Idempotency-Key");
}

#[tokio::test]
async fn an_event_with_an_id_counts_once_however_posts_group_it() {
    let cluster = TestCluster::of(1).await;
    let event = |id: u32| json!({ "site": "s.de", "url": "/", "id": id, "time": now().as_unix_ms() });
    let posts = [(json!([event(1), event(2)]), 0), (json!([event(2), event(3)]), 1), (event(3), 1)];
    for (post, duplicate) in posts {
        assert_eq!(cluster.post("/v1/events", post.to_string()).await.json()["duplicate"], duplicate);
    }
    assert_eq!(views(&cluster).await, 3);
}

#[tokio::test]
async fn posts_rotate_over_the_nodes() {
    let cluster = TestCluster::of(2).await;
    for _ in 0..4 {
        cluster.post("/v1/events", GOOD).await;
    }
    assert_eq!((cluster.nodes[0].take_calls().len(), cluster.nodes[1].take_calls().len()), (2, 2));
}

#[tokio::test]
async fn without_nodes_no_events_are_accepted() {
    let cluster = TestCluster::of(0).await;
    let reply = cluster.post("/v1/events", GOOD).await;
    assert_eq!((reply.status, &reply.json()["code"]), (503, &json!("unavailable")));
    assert!(reply.text().contains("start a node"));
}
