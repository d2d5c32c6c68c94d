//! Rounds and requests in the plan of a query. Fake nodes report no steps.

use super::support::fake_node::{Behavior, NodeCall};
use super::support::paused_cluster::PausedCluster;
use super::support::test_cluster::event;
use axum::http::Method;
use serde_json::{Value, json};
use tonic::Status;

/// Returns the steps of a query as lines like `name: note`.
async fn explain(behaviors: [Behavior; 2]) -> Vec<String> {
    let cluster = PausedCluster::of(2).await;
    cluster.ingest((0..40).map(|page| event("s.de", &format!("/{page}"), "v", &[])).collect());
    for (node, behavior) in cluster.nodes.iter().zip(behaviors) {
        node.set_behavior(behavior);
    }
    let (_, body) = cluster.request(Method::GET, "/v1/explain?site=s.de", String::new()).await;
    let reply: Value = serde_json::from_slice(&body).unwrap();
    assert_eq!(reply["answer"]["rows"], json!([[40]]), "{reply}");
    let mut lines = Vec::new();
    for step in reply["plan"].as_array().unwrap() {
        assert!(step["timeUs"].is_u64(), "{step}");
        lines.push(format!("{}: {}", step["name"].as_str().unwrap(), step["note"].as_str().unwrap()));
    }
    lines
}

fn count(lines: &[String], text: &str) -> usize {
    lines.iter().filter(|line| line.contains(text)).count()
}

#[tokio::test(start_paused = true)]
async fn each_round_is_a_step() {
    let lines = explain([Behavior::SeesOldDaysAs(7, 0), Behavior::SeesOldDaysAs(8, 0)]).await;
    let texts = ["ask the nodes", "ask again: nodes disagree", "not used"];
    assert_eq!(texts.map(|text| count(&lines, text)), [1, 1, 0], "{lines:#?}");
}

#[tokio::test(start_paused = true)]
async fn a_request_that_does_not_count_has_its_reason() {
    for (behavior, texts) in [
        (Behavior::Fails(Status::unavailable("away")), [": failed: ", "after a failure"]),
        (Behavior::HangsOn(NodeCall::Partial), ["cancelled before its reply", "beside a slow node"]),
        (Behavior::LacksHistory, ["reply not used", "after a failure"]),
    ] {
        let lines = explain([behavior, Behavior::Healthy]).await;
        assert_eq!(texts.map(|text| count(&lines, text)), [1, 1], "{lines:#?}");
    }
}
