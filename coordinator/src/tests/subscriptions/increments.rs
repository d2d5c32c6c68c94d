//! Subscriptions that follow the increments of nodes.

use super::{EVERY, Subscriber, by_url, views};
use crate::tests::support::fake_node::{Behavior, NodeCall};
use crate::tests::support::paused_cluster::PausedCluster;
use crate::tests::support::test_cluster::event;
use serde_json::{Value, json};
use std::time::Duration;
use tidemark_proto::v1;
use tokio::time::sleep;

const SITES: [&str; 2] = ["s.de", "t.de"];

/// Returns a cluster, and subscribers whose queries it follows. Each of 40 pages of each site has three views.
async fn following(nodes: usize, queries: &[v1::Query]) -> (PausedCluster, Vec<Subscriber>) {
    let cluster = PausedCluster::of(nodes).await;
    for node in &cluster.nodes {
        node.set_behavior(Behavior::SendsIncrements(Duration::ZERO));
    }
    let mut subscribers = Vec::new();
    for query in queries {
        subscribers.push(Subscriber::of(&cluster, query.clone()).await);
    }
    for _ in 0..3 {
        view_all_pages(&cluster).await;
    }
    for node in &cluster.nodes {
        node.take_calls();
    }
    (cluster, subscribers)
}

async fn view_all_pages(cluster: &PausedCluster) {
    for site in SITES {
        cluster.ingest((0..40).map(|page| event(site, &format!("/{page}"), "v", &[])).collect());
    }
    sleep(3 * EVERY).await;
}

async fn assert_current(cluster: &PausedCluster, subscriber: &mut Subscriber, query: &v1::Query) {
    subscriber.settle().await;
    let mut once = cluster.analytics().query(query.clone()).await.unwrap().into_inner();
    let mut live = subscriber.has.clone().unwrap();
    for facts in [&mut once.facts, &mut live.facts].into_iter().flatten() {
        (facts.freshness_ms, facts.from_memory) = (None, 0);
    }
    assert_eq!(live, once);
}

#[tokio::test(start_paused = true)]
async fn all_sites_share_one_call_with_up_to_64_queries_in_an_entry() {
    for (count, from, entries) in [(64, "-1h", 2), (65, "-1h", 3), (64, "-30d", 2)] {
        let mut queries: Vec<v1::Query> =
            (1..=count).map(|limit| v1::Query { from: from.into(), ..by_url(limit) }).collect();
        queries.push(v1::Query { site: SITES[1].into(), ..by_url(5) });
        let (cluster, mut subscribers) = following(1, &queries).await;
        view_all_pages(&cluster).await;
        let mut calls = cluster.nodes[0].take_calls();
        calls.retain(|call| *call != NodeCall::Status);
        assert_eq!(calls, [NodeCall::Follow(entries)]);
        for (subscriber, query) in subscribers.iter_mut().zip(&queries).skip(62) {
            assert_current(&cluster, subscriber, query).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn answers_equal_single_ones_while_nodes_hang_die_and_send_no_increments() {
    let measures = ["views", "visitors", "visitors/views"].map(str::to_owned).to_vec();
    let series = v1::Query { granularity: "5m".into(), fill: Some(true), ..by_url(50) };
    let queries = [by_url(3), series, v1::Query { measures, versus: "week".into(), ..by_url(7) }];
    let (cluster, mut subscribers) = following(3, &queries).await;
    for round in 0..16 {
        match round {
            2 => cluster.pause(0),
            6 => cluster.kill(0),
            3 | 7 => cluster.restart(0),
            12 => cluster.nodes[1].set_behavior(Behavior::KeepsQueries),
            _ => {}
        }
        cluster.nodes[2].take_calls();
        cluster.ingest(views([round, round, 3 * round]));
        sleep(8 * EVERY).await;
        let calls = cluster.nodes[2].take_calls();
        if [1, 11].contains(&round) {
            assert!(!calls.contains(&NodeCall::Partial), "increments are enough in round {round}");
        }
        for (subscriber, query) in subscribers.iter_mut().zip(&queries) {
            assert_current(&cluster, subscriber, query).await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn slow_increments_keep_their_pace_within_the_interval_and_answers_tell_their_delay() {
    let (cluster, mut subscribers) = following(1, &[by_url(1)]).await;
    let subscriber = &mut subscribers[0];
    subscriber.settle().await;
    cluster.nodes[0].set_behavior(Behavior::SendsIncrements(Duration::from_millis(900)));
    for _ in 0..90 {
        cluster.ingest(views([1]));
        sleep(EVERY / 5).await;
    }
    let rounds =
        cluster.nodes[0].take_calls().into_iter().filter(|call| *call == NodeCall::Follow(1)).count();
    assert!((18..=20).contains(&rounds), "{rounds} of the 19 rounds that fit into 18 s");
    subscriber.next().await;
    assert_eq!(subscriber.json()["facts"]["delayMs"], 3_000);

    sleep(4 * EVERY).await;
    subscriber.settle().await;
    assert_eq!(subscriber.json()["rows"], json!([["/1", 93]]));
    assert_eq!(subscriber.json()["facts"]["delayMs"], Value::Null);
}

#[tokio::test(start_paused = true)]
async fn a_query_without_subscribers_frees_its_memory_while_its_site_is_quiet() {
    let (cluster, mut subscribers) = following(1, &[by_url(1), by_url(100)]).await;
    let both = cluster.metric("tidemark_reader_memory_bytes").await;
    subscribers.pop();
    sleep(EVERY).await;
    let one = cluster.metric("tidemark_reader_memory_bytes").await;
    assert!(2 * one < both, "{one} of {both} bytes");
    subscribers.pop();
    sleep(EVERY).await;
    assert_eq!(cluster.metric("tidemark_reader_memory_bytes").await, 0);
}

#[tokio::test(start_paused = true)]
async fn the_first_countries_and_the_spellings_of_all_take_one_call() {
    let query = v1::Query { group_by: vec!["country".into()], ..by_url(1) };
    let (cluster, mut subscribers) = following(1, std::slice::from_ref(&query)).await;
    for _ in 0..4 {
        cluster.nodes[0].take_calls();
        cluster.ingest(vec![event(SITES[0], "/", "v", &[("country", "DE")])]);
        sleep(3 * EVERY).await;
    }
    let mut calls = cluster.nodes[0].take_calls();
    calls.retain(|call| *call != NodeCall::Status);
    assert_eq!(calls, [NodeCall::Follow(1)]);
    assert_current(&cluster, &mut subscribers[0], &query).await;
}
