//! Top lists for which nodes ask for a ranking.

use super::{EVERY, Subscriber, by_url, views};
use crate::tests::support::fake_node::Behavior;
use crate::tests::support::paused_cluster::PausedCluster;
use serde_json::json;
use tokio::time::{Instant, sleep};

const RANKS: Behavior = Behavior::HasLargeParts { can_rank: true };
const CANNOT_RANK: Behavior = Behavior::HasLargeParts { can_rank: false };

/// Page 40 has 40 views, and page 1 has one.
async fn cluster_with(behaviors: &[Behavior]) -> PausedCluster {
    let cluster = PausedCluster::of(behaviors.len()).await;
    cluster.ingest(views((1..=40).flat_map(|first| first..=40)));
    for (node, behavior) in cluster.nodes.iter().zip(behaviors) {
        node.set_behavior(behavior.clone());
    }
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_list_is_complete_in_time_beside_a_node_that_cannot_take_its_stages() {
    let slow = Behavior::Slow(60 * EVERY);
    for behaviors in [[RANKS, RANKS], [RANKS, Behavior::Healthy], [RANKS, slow], [CANNOT_RANK, CANNOT_RANK]] {
        let cluster = cluster_with(&behaviors).await;
        let start = Instant::now();
        let answer = cluster.query(&json!({"site": "s.de", "groupBy": ["url"], "limit": 2})).await;
        assert_eq!(answer["rows"], json!([["/40", 40], ["/39", 39]]), "{behaviors:?}");
        assert!(answer["facts"]["complete"] == true && answer["facts"]["truncated"] == true, "{answer}");
        assert!(start.elapsed() < EVERY, "{behaviors:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_live_list_is_partial_while_an_earlier_shortlist_stands_in() {
    let cluster = cluster_with(&[RANKS]).await;
    let mut subscriber = Subscriber::of(&cluster, by_url(1)).await;
    subscriber.settle().await;
    cluster.ingest(views([1; 50]));
    for (behavior, row, is_complete) in
        [(CANNOT_RANK, json!(["/40", 40]), false), (RANKS, json!(["/1", 51]), true)]
    {
        cluster.nodes[0].set_behavior(behavior);
        sleep(10 * EVERY).await;
        subscriber.settle().await;
        let answer = subscriber.json();
        assert_eq!((&answer["rows"][0], &answer["facts"]["complete"]), (&row, &json!(is_complete)));
    }
}
