//! Edges that act as one, and an edge after a crash. The simulator has more faults.

use super::orders::{SITE, sale, until_delivered, until_rows};
use super::rig::{NOW, PAGE, TestEdge, code};
use serde_json::{Value, json};
use std::fs;
use std::path::Path;
use std::sync::Arc;
use tidemark_edge::{EdgeConfig, VisitorMode};
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::churn::members::until;
use tidemark_tests::clusters::in_process::{Cluster, TestClock};

const NUMBERS: &str =
    "measures=views,visitors,visits,count(poll_answer),count(purchase)&groupBy=visit_source";

async fn post(edge: &TestEdge, reader: u8, id: &str, events: Value) {
    let post = json!({"site": SITE, "id": format!("{id} {reader}"), "events": events});
    let reply =
        edge.beacon(&post).header("x-forwarded-for", format!("81.2.0.{reader}")).send().await.unwrap();
    assert!(reply.status().is_success(), "{}", reply.text().await.unwrap());
}

fn vote() -> Value {
    json!({"kind": "poll_answer", "id": "poll", "url": "/", "markup": {}})
}

async fn arrive(edge: &TestEdge, reader: u8) {
    let view = json!({"url": format!("{PAGE}/socks"), "referrer": "https://www.google.com/", "markup": {}});
    post(edge, reader, "first", json!([view, vote()])).await;
}

/// Repeats the first post and the vote, and buys.
async fn go_on(edge: &TestEdge, reader: u8) {
    arrive(edge, reader).await;
    let view = json!({"url": format!("{PAGE}/thanks"), "referrer": format!("{PAGE}/socks"), "markup": {}});
    post(
        edge,
        reader,
        "second",
        json!([view, vote(), sale("purchase", &format!("o{reader}"), "/thanks", 990)]),
    )
    .await;
}

/// Starts two edges. The first one has the cluster.
async fn two_edges([change_first, change_second]: [impl FnOnce(&mut EdgeConfig); 2]) -> [TestEdge; 2] {
    let clock = TestClock::at(NOW);
    let cluster = Cluster::start(2, 4, clock.clone(), |_, _| {}).await;
    let second =
        TestEdge::start_on(cluster.url(1), None, Arc::clone(&clock), change_second).await.ready().await;
    [TestEdge::start_on(cluster.url(0), Some(cluster), clock, change_first).await.ready().await, second]
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn readers_who_change_between_two_edges_count_once_with_their_source() {
    // With a wrong path, calls arrive only through a node.
    for path in ["", "/unreachable"] {
        let edges = two_edges([|config: &mut EdgeConfig| config.path = path.to_owned(); 2]).await;
        for reader in 0..10 {
            arrive(&edges[usize::from(reader % 2)], reader).await;
            go_on(&edges[usize::from(1 - reader % 2)], reader).await;
        }
        until_rows(&edges[0], NUMBERS, json!([["Google", 20, 10, 10, 10, 10]])).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edge_with_other_settings_keeps_its_posts() {
    let edges = two_edges(
        [VisitorMode::Daily { key: None }, VisitorMode::None]
            .map(|mode| |config: &mut EdgeConfig| config.visitor = mode),
    )
    .await;
    for (reader, edge) in (0..).zip(&edges) {
        post(edge, reader, "first", json!([{"url": format!("/{reader}")}])).await;
    }
    until_rows(&edges[0], "measures=views,visitors&groupBy=url", json!([["/0", 1, 1], ["/1", 1, 0]])).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn edges_meet_although_the_node_that_one_was_set_up_with_has_left() {
    let clock = TestClock::at(NOW);
    let mut cluster = Cluster::start(2, 4, clock.clone(), |_, _| {}).await;
    let first = TestEdge::start_on(cluster.url(1), None, Arc::clone(&clock), |_| {}).await.ready().await;
    cluster.stop_node(1).await;
    let edges = [TestEdge::start_on(cluster.url(0), Some(cluster), clock, |_| {}).await.ready().await, first];
    until("a post is passed on", WAIT_TIMEOUT, || async {
        let mut metrics = String::new();
        for edge in &edges {
            let probe = json!({"site": SITE, "events": [{"kind": "probe", "url": "/"}]});
            edge.beacon(&probe).send().await.unwrap();
            metrics += &edge.get("/metrics").send().await.unwrap().text().await.unwrap();
        }
        (metrics.matches("edge_posts_of_other_edges_total 0\n").count() == 2).then(|| "none".to_owned())
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_edge_that_is_ready_can_replace_the_only_other_one() {
    let clock = TestClock::at(NOW);
    let cluster = Cluster::start(1, 4, clock.clone(), |_, _| {}).await;
    let old = TestEdge::start_on(cluster.url(0), None, Arc::clone(&clock), |_| {}).await.ready().await;
    for reader in 0..10 {
        arrive(&old, reader).await;
    }
    let new = TestEdge::start_on(cluster.url(0), Some(cluster), clock, |_| {}).await.ready().await;
    until_delivered(&old, 20).await;
    drop(old);
    for reader in 0..10 {
        go_on(&new, reader).await;
    }
    until_rows(&new, NUMBERS, json!([["Google", 20, 10, 10, 10, 10]])).await;
}

fn copy_folder(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap().map(Result::unwrap) {
        let to = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy_folder(&entry.path(), &to);
        } else {
            // The edge may have deleted the file meanwhile.
            _ = fs::copy(entry.path(), to);
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_spool_of_a_crashed_edge_has_its_visits_ids_and_votes() {
    let [spool, crashed] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let rig = TestEdge::start_with(|config| config.spool = spool.path().to_owned()).await;
    for reader in 0..10 {
        arrive(&rig, reader).await;
    }
    copy_folder(spool.path(), crashed.path());
    let node = rig.cluster.as_ref().unwrap().url(0);
    let next = TestEdge::start_on(node, None, Arc::clone(&rig.clock), |config| {
        config.spool = crashed.path().to_owned();
        // It gets nothing from the first edge.
        config.ignore_addresses = vec!["192.0.2.0/24".parse().unwrap()];
    });
    let next = next.await.ready().await;
    for reader in 0..10 {
        go_on(&next, reader).await;
    }
    until_rows(&rig, NUMBERS, json!([["Google", 20, 10, 10, 10, 10]])).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_route_between_edges_refuses_a_caller_without_a_key() {
    let rig = TestEdge::start().await;
    for caller in ["", "1", "1 2"] {
        let reply =
            rig.client.post(rig.url("/v1/edges")).header("x-tidemark-edge", caller).body("{}").send().await;
        assert_eq!(code(reply.unwrap()).await, (403, "permission_denied".to_owned()));
    }
}
