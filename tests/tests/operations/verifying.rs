//! Background verification: a node recounts its commits and reports differences.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::time::Clock as _;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::in_process::{Cluster, TestClock};
use tidemark_tests::traffic::history_support::{
    Damage, DamagedFile, MINUTE, Stream, advance, files, noon, quick,
};

const OFTEN: Option<Duration> = Some(Duration::from_millis(50));

/// Starts nodes that have committed 600 events in three buckets.
async fn committed(nodes: usize, verify_every: Option<Duration>) -> (Cluster, Arc<TestClock>) {
    let clock = noon();
    let cluster = Cluster::start(nodes, 4, clock.clone(), |node, coordinator| {
        quick(node, coordinator);
        node.verify_every = verify_every;
    })
    .await;
    let mut stream = Stream::connect(&cluster.url(0), 1, &clock).await;
    stream.send(600, &[20 * MINUTE, 30 * MINUTE, 40 * MINUTE]).await;
    stream.acknowledged().await;
    cluster.until_committed().await;
    (cluster, clock)
}

async fn stage(cluster: &Cluster, name: &str) -> Value {
    let (status, body) = cluster.http.get("/v1/flow").await;
    assert_eq!(status, 200, "{body}");
    let flow: Value = serde_json::from_str(&body).unwrap();
    flow["stages"].as_array().unwrap().iter().find(|stage| stage["name"] == name).unwrap().clone()
}

#[tokio::test]
async fn each_commit_is_verified_once_by_the_node_that_made_it() {
    let (cluster, clock) = committed(2, OFTEN).await;
    let commits = cluster.metric("tidemark_commits_total");
    assert!(commits >= 3, "{commits}");
    // Commits are not verified while others are being made.
    assert_eq!(cluster.metric("tidemark_verified_buckets_total"), 0);
    advance(&clock, MINUTE);
    cluster
        .until("all are verified", |cluster| cluster.metric("tidemark_verified_buckets_total") == commits)
        .await;
    assert_eq!(cluster.metric("tidemark_verify_differing_buckets_total"), 0);
    assert_eq!(cluster.metric("tidemark_unverified_since_timestamp_seconds"), 0);
    let verified = stage(&cluster, "verified").await;
    assert_eq!((&verified["count"], &verified["condition"]), (&Value::from(commits), &Value::from("fine")));
    // After many more rounds, the number has not changed.
    let looked = tokio::time::Instant::now();
    cluster.until("many looks", |_| looked.elapsed() > Duration::from_millis(500)).await;
    assert_eq!(cluster.metric("tidemark_verified_buckets_total"), commits);
}

#[tokio::test]
async fn commits_that_wait_are_verified_without_the_pause_between_them() {
    let (mut cluster, clock) = committed(1, None).await;
    cluster.stop_node(0).await;
    advance(&clock, MINUTE);
    cluster.start_node_with(0, |node| node.verify_every = Some(60 * MINUTE)).await;
    cluster.until("all are verified", |cluster| cluster.metric("tidemark_verified_buckets_total") >= 3).await;
}

#[tokio::test]
async fn a_day_that_cannot_be_merged_is_reported() {
    let (mut cluster, clock) = committed(1, None).await;
    let metric = "tidemark_merge_due_since_timestamp_seconds";
    assert_eq!(cluster.metric(metric), 0);
    cluster.stop_node(0).await;
    let history = cluster.folder.path().join("history");
    let raw = files(&history).into_iter().find(|path| path.starts_with("raw/")).expect("a table");
    let _damaged = DamagedFile::new(history.join(raw), Damage::Flip);
    advance(&clock, 20 * 60 * MINUTE);
    cluster.start_node_with(0, |node| node.compact_after = 60 * MINUTE).await;
    cluster.until("a merge is due", |cluster| cluster.metric(metric) > 0).await;
    assert_eq!(cluster.metric(metric) % 86_400, 3_600);
    let deadline = tokio::time::Instant::now() + WAIT_TIMEOUT;
    while !cluster.http.get("/v1/flow").await.1.contains("merge-overdue") {
        assert!(tokio::time::Instant::now() < deadline, "no finding");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test]
async fn a_commit_with_damaged_raw_events_is_reported_and_the_others_are_verified() {
    let (mut cluster, clock) = committed(1, None).await;
    assert!(stage(&cluster, "verified").await["explanation"].as_str().unwrap().contains("switched off"));
    cluster.stop_node(0).await;
    let history = cluster.folder.path().join("history");
    let raw = files(&history).into_iter().find(|path| path.starts_with("raw/")).expect("a table");
    let _damaged = DamagedFile::new(history.join(raw), Damage::Flip);
    cluster.start_node_with(0, |node| node.verify_every = OFTEN).await;
    advance(&clock, MINUTE);
    let commits = cluster.metric("tidemark_commits_total");
    cluster
        .until("all are verified", |cluster| cluster.metric("tidemark_verified_buckets_total") == commits)
        .await;
    assert_eq!(cluster.metric("tidemark_verify_differing_buckets_total"), 1);
    let deadline = tokio::time::Instant::now() + WAIT_TIMEOUT;
    let verified = loop {
        let verified = stage(&cluster, "verified").await;
        // The coordinator may not have reached the restarted node yet.
        if verified["parts"].as_array().is_some_and(|parts| !parts.is_empty()) {
            break verified;
        }
        assert!(tokio::time::Instant::now() < deadline, "{verified}");
    };
    assert_eq!(verified["condition"], "on_fire", "{verified}");
    assert!(verified["explanation"].as_str().unwrap().contains("1 committed buckets differ"), "{verified}");
}

#[tokio::test]
async fn received_events_are_reported_once_for_any_number_of_owners() {
    let clock = noon();
    let cluster = Cluster::start(2, 4, clock.clone(), |node, coordinator| {
        quick(node, coordinator);
        node.replication = tidemark_model::cluster::placement::Replication::DEFAULT;
        node.verify_every = None;
    })
    .await;
    let mut stream = Stream::connect(&cluster.url(0), 1, &clock).await;
    stream.send(500, &[MINUTE]).await;
    stream.acknowledged().await;
    assert_eq!(stream.send_again(&cluster.url(1)).await.duplicate, 500);
    let count = async |name| stage(&cluster, name).await["count"].as_u64().unwrap();
    assert_eq!((count("received").await, count("counted").await, count("duplicate").await), (1000, 500, 500));
    // Every owner has the events in its journal.
    assert!(count("journaled").await >= 2, "{}", count("journaled").await);
    assert_eq!(cluster.metric("tidemark_events_counted_total"), 1000);
    assert_eq!(cluster.metric("tidemark_ingest_events_received_total"), 1000);
    let now_s = clock.now().as_unix_ms() / 1000;
    assert!(cluster.metric("tidemark_flush_due_since_timestamp_seconds") < now_s as u64);
}
