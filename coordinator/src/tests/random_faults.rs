//! Queries while random nodes fail, hang or are slow.

use super::support::fake_node::{Behavior, HISTORY_GAP, NodeCall};
use super::support::paused_cluster::{PausedCluster, paused_config};
use super::support::test_cluster::event;
use crate::CoordinatorConfig;
use proptest::prelude::*;
use serde_json::json;
use std::time::Duration;
use tidemark_model::cluster::placement::Replication;
use tidemark_model::data::blocks::sharding::ShardCount;
use tokio::runtime::Builder;
use tokio::time::Instant;
use tonic::Status;

const SHARDS: u32 = 16;

#[derive(Clone, Debug)]
enum Trouble {
    None,
    Dead,
    In(Behavior),
}

fn trouble() -> impl Strategy<Value = Trouble> {
    prop_oneof![
        3 => Just(Trouble::None),
        1 => Just(Trouble::Dead),
        1 => Just(Trouble::In(Behavior::SendsGarbage)),
        2 => Just(Trouble::In(Behavior::LacksHistory)),
        1 => Just(Trouble::In(Behavior::HangsOn(NodeCall::Partial))),
        1 => Just(Trouble::In(Behavior::Fails(Status::internal("broken")))),
        2 => prop::collection::vec(0..SHARDS, 0..12).prop_map(|shards| Trouble::In(Behavior::NotReadyFor(shards))),
        3 => (0_u64..400).prop_map(|ms| Trouble::In(Behavior::Slow(Duration::from_millis(ms)))),
    ]
}

/// Queries the cluster under each of these combinations of faults.
async fn query_under_faults(troubles: Vec<Vec<Trouble>>) {
    let config = CoordinatorConfig {
        shards: ShardCount::new(SHARDS).unwrap(),
        replication: Replication::new(3).unwrap(),
        ..paused_config()
    };
    let cluster = PausedCluster::with(4, config).await;
    cluster
        .ingest((0..300).map(|at| event("s.de", &format!("/{}", at % 97), &format!("v{at}"), &[])).collect());
    for troubles in troubles {
        for (node, trouble) in troubles.iter().enumerate() {
            cluster.restart(node);
            cluster.nodes[node].set_behavior(Behavior::Healthy);
            match trouble {
                Trouble::None => {}
                Trouble::Dead => cluster.kill(node),
                Trouble::In(behavior) => cluster.nodes[node].set_behavior(behavior.clone()),
            }
        }
        let start = Instant::now();
        let answer = cluster.query(&json!({"site": "s.de", "measures": ["views", "visitors"]})).await;
        assert!(start.elapsed() <= paused_config().query_timeout, "{troubles:?}");

        let facts = &answer["facts"];
        let number = |at: usize| answer["rows"][0][at].as_u64().unwrap_or(0);
        // Every event has its own visitor, so a shard that counts twice is visible.
        assert!(number(0) <= 300, "{troubles:?}: {answer}");
        let has_gap = facts["missing"].to_string().contains(HISTORY_GAP);
        let is_whole = facts["shardsAnswered"] == SHARDS && !has_gap;
        assert_eq!(facts["complete"], is_whole, "{troubles:?}: {facts}");
        if facts["complete"] == true {
            assert_eq!((number(0), number(1).abs_diff(300) < 15), (300, true), "{troubles:?}: {answer}");
        }
        let answers = |trouble: &Trouble| matches!(trouble, Trouble::None | Trouble::In(Behavior::Slow(_)));
        // Each shard has three owners among four nodes, so any two nodes include one of them.
        if troubles.iter().filter(|trouble| answers(trouble)).count() >= 2 {
            assert_eq!(facts["complete"], true, "{troubles:?}: {facts}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 48, ..ProptestConfig::default() })]

    #[test]
    fn numbers_are_never_higher_than_those_of_one_copy(
        troubles in prop::collection::vec(prop::collection::vec(trouble(), 4), 1..6),
    ) {
        Builder::new_current_thread().enable_all().start_paused(true).build().unwrap().block_on(query_under_faults(troubles));
    }
}
