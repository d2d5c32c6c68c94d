//! Members with different schemas: compatible ones during a rollout, and contradictory ones.

use crate::net::{Cluster, FINE, ROUGH, Start, cluster_config, id, names, node, pass, until};
use std::time::Duration;
use tidemark_membership::{ClusterConfig, MembershipFailure};
use tidemark_model::cluster::member::MemberState;
use tidemark_model::data::schema::{Measure, Schema};

fn with_measure(name: &str, line: &str) -> Start {
    let mut measures = Schema::default().measures().to_vec();
    measures.push(line.parse::<Measure>().unwrap());
    let schema = Schema::new(Schema::default().dimensions().to_vec(), measures).unwrap();
    let mut start = node(name);
    start.config.cluster = ClusterConfig { schema: schema.fingerprint(), ..cluster_config() };
    start
}

/// Returns the failure of a member that stops within a time limit in seconds.
async fn failure_within(cluster: &Cluster, name: &str, within: u64) -> Option<MembershipFailure> {
    let failed = cluster.member(name).membership.failed();
    tokio::time::timeout(Duration::from_secs(within), failed).await.ok()
}

#[tokio::test(start_paused = true)]
async fn members_stay_connected_while_a_schema_is_rolled_out() {
    for (seed, conditions) in [(1, FINE), (2, ROUGH), (3, ROUGH), (4, ROUGH)] {
        let mut cluster = Cluster::of(4, seed, conditions).await;
        for name in names(4) {
            cluster.member(&name).membership.set_state(MemberState::Leaving).await;
            pass(1.0).await;
            cluster.member(&name).membership.leave().await;
            cluster.crash(&name);
            pass(1.0).await;
            cluster.start(&name, with_measure(&name, "likes=count(like)"));
            let took = until(20, || cluster.agree()).await;
            assert!(took.is_some(), "seed {seed}, {name}: {:?}", cluster.all());
            cluster.settle().await;
            // They stay connected.
            pass(10.0).await;
            assert!(until(5, || cluster.agree()).await.is_some(), "seed {seed}, {name}: {:?}", cluster.all());
        }
        for name in names(4) {
            assert_eq!(failure_within(&cluster, &name, 0).await, None);
            assert_eq!(cluster.member(&name).metric(&["gossip_rejoins_total"]), 0, "seed {seed}, {name}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn members_with_two_compatible_schemas_meet_as_fast_as_others() {
    let mut cluster = Cluster::empty(5, FINE);
    for name in names(5) {
        let is_new = ["n1", "n3"].contains(&name.as_str());
        cluster.start(&name, if is_new { with_measure(&name, "likes=count(like)") } else { node(&name) });
    }
    let took = cluster.until(10, || cluster.agree()).await.expect("all meet");
    assert!(took < Duration::from_secs(2), "{took:?}");
}

#[tokio::test(start_paused = true)]
async fn a_member_that_redefines_a_new_name_stops_although_others_are_compatible_with_it() {
    for conditions in [FINE, ROUGH] {
        let mut cluster = Cluster::of(3, 6, conditions).await;
        cluster.start("n5", with_measure("n5", "likes=count(like)"));
        cluster.settle().await;
        pass(20.0).await;
        // The old members have no likes, so they are compatible with both.
        cluster.start("n7", with_measure("n7", "likes=count(love)"));
        let ended = failure_within(&cluster, "n7", 8).await.expect("it is refused");
        assert!(
            matches!(&ended, MembershipFailure::Refused { by, difference, .. } if *by == id("n5") && difference.setting == "schema")
        );
        let text = ended.to_string();
        assert!(text.contains("its schema is one where likes means something else"), "{text}");
        for name in ["n0", "n1", "n2", "n5"] {
            assert_eq!(failure_within(&cluster, name, 1).await, None, "{name} joined first");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_member_that_redefines_a_common_name_is_refused() {
    let mut cluster = Cluster::of(3, 7, FINE).await;
    let mut start = node("n7");
    let measures = vec!["views=count(visit)".parse::<Measure>().unwrap()];
    start.config.cluster.schema = Schema::new(Vec::new(), measures).unwrap().fingerprint();
    cluster.start("n7", start);
    let ended = failure_within(&cluster, "n7", 5).await.expect("it is refused").to_string();
    assert!(ended.ends_with("and here it is one with views=count(visit)"), "{ended}");
    assert_eq!(cluster.member("n0").sees(), ["n0", "n1", "n2"]);
}

#[tokio::test(start_paused = true)]
async fn members_of_one_protocol_meet_whatever_their_versions() {
    let mut cluster = Cluster::of(2, 1, FINE).await;
    pass(20.0).await;
    let mut start = with_measure("n7", "likes=count(like)").with_seeds(&["n0"]);
    start.config.version = "9.0.0".into();
    cluster.start("n7", start);
    assert_eq!(failure_within(&cluster, "n7", 20).await, None);
    assert!(cluster.agree(), "{:?}", cluster.all());
}
