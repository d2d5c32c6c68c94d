//! Old days that nodes see in different forms, and their totals, which the node with the first shard adds for all shards.

use super::support::fake_node::{Behavior, NodeCall};
use super::support::test_cluster::{TestCluster, config, event};
use serde_json::{Value, json};
use tonic::Status;

async fn cluster_of(behaviors: [Behavior; 2]) -> TestCluster {
    let cluster = TestCluster::with(2, Vec::new(), config()).await;
    cluster.ingest((0..40).map(|page| event("s.de", &format!("/{page}"), "v", &[])).collect());
    for (node, behavior) in cluster.nodes.iter().zip(behaviors) {
        node.set_behavior(behavior);
    }
    cluster
}

async fn views(cluster: &TestCluster) -> Value {
    cluster.query(&json!({"site": "s.de", "measures": ["views"]})).await
}

#[tokio::test]
async fn nodes_that_agree_are_asked_once() {
    let cluster = cluster_of([Behavior::SeesOldDaysAs(7, 0), Behavior::SeesOldDaysAs(7, 0)]).await;
    assert_eq!(views(&cluster).await["facts"]["complete"], true);
    assert_eq!(cluster.nodes[0].take_calls(), [NodeCall::Partial]);
}

#[tokio::test]
async fn nodes_that_disagree_are_asked_again_for_their_own_shards() {
    let cluster = cluster_of([Behavior::SeesOldDaysAs(7, 0), Behavior::SeesOldDaysAs(8, 0)]).await;
    let answer = views(&cluster).await;
    assert_eq!((&answer["rows"], &answer["facts"]["complete"]), (&json!([[40]]), &json!(true)));
    assert_eq!(cluster.nodes[0].take_calls(), [NodeCall::Partial; 2]);
}

#[tokio::test]
async fn an_answer_is_incomplete_while_nodes_disagree_about_their_own_shards() {
    let cluster = cluster_of([Behavior::SeesOldDaysAs(7, 1), Behavior::SeesOldDaysAs(8, 2)]).await;
    let facts = views(&cluster).await["facts"].take();
    assert_eq!(facts["complete"], false);
    assert!(facts["missing"].to_string().contains("being merged into its month"), "{facts}");
}

#[tokio::test]
async fn an_answer_without_the_first_shard_names_the_missing_totals() {
    let mut named = 0;
    for failing in 0..2 {
        let mut behaviors = [Behavior::SeesOldDaysAs(7, 0), Behavior::SeesOldDaysAs(7, 0)];
        behaviors[failing] = Behavior::Fails(Status::unavailable("away"));
        let facts = views(&cluster_of(behaviors).await).await["facts"].take();
        assert_eq!(facts["complete"], false);
        named += usize::from(facts["missing"].to_string().contains("totals of whole sites"));
    }
    assert_eq!(named, 1, "one of the two nodes has the first shard");
}

#[tokio::test]
async fn an_answer_has_a_hint_until_all_nodes_know_a_compaction() {
    for (other, agree) in [((5, 5), true), ((4, 4), false), ((4, 5), false)] {
        let behaviors = [Behavior::SeesReplacedDaysAs(5, 5), Behavior::SeesReplacedDaysAs(other.0, other.1)];
        let facts = views(&cluster_of(behaviors).await).await["facts"].take();
        assert_eq!(facts["complete"], true, "{other:?}");
        assert_eq!(facts["hints"].to_string().contains("late and rejected"), !agree, "{facts}");
    }
}
