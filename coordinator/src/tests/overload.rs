//! Posts beside busy nodes and greedy senders.

use super::support::fake_node::{Behavior, NodeCall};
use super::support::paused_cluster::{PausedCluster, paused_config};
use crate::CoordinatorConfig;
use axum::body::Body;
use futures::future::join_all;
use futures::{StreamExt as _, stream};
use std::io::{self, Write as _};
use std::time::Duration;
use tidemark_proto::MAX_BATCH_BYTES;
use tokio::time::{Instant, sleep};

const OF_A: &str = r#"{"site":"a.example","url":"/"}"#;
const OF_B: &str = r#"{"site":"b.example","url":"/"}"#;
const SECOND: Duration = Duration::from_secs(1);

async fn busy_cluster(nodes: usize, per_batch: Duration) -> PausedCluster {
    let config = CoordinatorConfig { memory_budget_bytes: 256 << 20, ..paused_config() };
    let cluster = PausedCluster::with(nodes, config).await;
    for node in &cluster.nodes {
        node.set_behavior(Behavior::CountsSlowly(per_batch));
    }
    cluster
}

fn batches_sent(cluster: &PausedCluster) -> usize {
    cluster.nodes.iter().flat_map(|node| node.take_calls()).filter(|&call| call == NodeCall::Rows).count()
}

/// Returns a post of which three run at a time. It is estimated like one of many events, and is faster to read.
fn large_post(site: &str) -> String {
    format!(r#"{{"site":"{site}","url":"/","x":"{}"}}"#, "{".repeat(20_000))
}

fn count(statuses: &[u16], wanted: u16) -> usize {
    statuses.iter().filter(|&&status| status == wanted).count()
}

/// Posts after all posts that start now have got as far as they can.
async fn post_later(cluster: &PausedCluster, body: impl Into<Body>) -> u16 {
    sleep(SECOND / 1_000).await;
    cluster.post_events(body).await
}

#[tokio::test(start_paused = true)]
async fn a_post_stays_with_a_node_that_is_counting_it() {
    for (seconds, status) in [(4, 200), (6, 503)] {
        let cluster = busy_cluster(3, seconds * SECOND).await;
        assert_eq!((cluster.post_events(OF_A).await, batches_sent(&cluster)), (status, 1));
    }
}

#[tokio::test(start_paused = true)]
async fn a_post_leaves_a_node_that_is_paused_while_counting_it() {
    let cluster = PausedCluster::of(3).await;
    cluster.nodes[0].set_behavior(Behavior::CountsSlowly(60 * SECOND));
    let (status, ()) = tokio::join!(cluster.post_events(OF_A), async {
        sleep(SECOND).await;
        cluster.pause(0);
    });
    assert_eq!((status, batches_sent(&cluster)), (200, 2));
}

#[tokio::test(start_paused = true)]
async fn an_overload_ends_without_repeated_work_and_small_posts_pass_it() {
    let cluster = busy_cluster(1, SECOND).await;
    let start = Instant::now();
    let senders = join_all((0..20).map(|_| async {
        loop {
            match cluster.post_events(large_post("b.example")).await {
                200 => return,
                status => assert_eq!(status, 429),
            }
            sleep(SECOND).await;
        }
    }));
    let (_, small) = tokio::join!(senders, post_later(&cluster, OF_A));
    assert_eq!((small, batches_sent(&cluster), start.elapsed().as_secs()), (200, 21, 21));
}

#[tokio::test(start_paused = true)]
async fn a_large_post_does_not_wait_for_the_whole_queue_of_another_site() {
    let cluster = busy_cluster(1, SECOND).await;
    let flood = join_all((0..20).map(|_| cluster.post_events(large_post("b.example"))));
    let (flood, other) = tokio::join!(flood, post_later(&cluster, large_post("a.example")));
    assert_eq!((count(&flood, 429), other), (16, 200));
}

#[tokio::test(start_paused = true)]
async fn a_site_at_max_posts_leaves_room_for_others() {
    let cluster = busy_cluster(1, SECOND / 10).await;
    let flood = join_all((0..33).map(|_| cluster.post_events(OF_B)));
    let (flood, other) = tokio::join!(flood, post_later(&cluster, OF_A));
    assert_eq!((count(&flood, 200), count(&flood, 429), other), (32, 1, 200));
}

#[tokio::test(start_paused = true)]
async fn slow_and_compressed_bodies_pay_for_their_bytes() {
    let cluster = busy_cluster(1, Duration::ZERO).await;
    let sizes = [MAX_BATCH_BYTES; 5].into_iter().chain([1; 40]);
    let stalled = join_all(sizes.map(|bytes| {
        let chunks = stream::iter([io::Result::Ok(vec![b' '; bytes])]).chain(stream::pending());
        cluster.post_events(Body::from_stream(chunks))
    }));
    let large = gzip(&format!("{OF_B}{}", " ".repeat(200_000)));
    let (stalled, small, refused) =
        tokio::join!(stalled, post_later(&cluster, gzip(OF_A)), post_later(&cluster, large.clone()));
    assert_eq!((count(&stalled, 408), count(&stalled, 429), small, refused), (44, 1, 200, 429));
    assert_eq!(cluster.post_events(large).await, 200);
}

fn gzip(text: &str) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    encoder.write_all(text.as_bytes()).unwrap();
    encoder.finish().unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_post_that_grows_beyond_a_batch_is_refused_for_good() {
    let cluster = PausedCluster::of(1).await;
    // Each event gets a copy of the site, and takes 256 bytes. The head of the batch exceeds the limit.
    let events = vec![serde_json::json!({}); MAX_BATCH_BYTES / 256];
    let body = serde_json::json!({"site": "x".repeat(250), "events": events});
    assert_eq!((cluster.post_events(body.to_string()).await, batches_sent(&cluster)), (413, 0));
}
