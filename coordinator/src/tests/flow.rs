//! Reports on the flow of events.

use super::support::fake_node::{Behavior, FakeNode, NodeCall};
use super::support::test_cluster::{TestCluster, config, dead_member, now};
use crate::CoordinatorConfig;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::cluster::member::{Member, NodeId, Role, View};
use tidemark_model::cluster::placement::Replication;
use tidemark_proto::v1;
use tokio::time::{Instant, sleep, timeout};
use tonic::{Code, Streaming};

const TIMEOUT: Duration = Duration::from_secs(10);

fn set_counters(node: &FakeNode, received_events: u64, verified_buckets: u64) {
    let flow = v1::NodeFlow { received_events, verified_buckets, verifies: true, ..v1::NodeFlow::default() };
    node.set_status(v1::StatusReply {
        flow: Some(flow),
        shards_owned: 64,
        shards_ready: 64,
        ..v1::StatusReply::default()
    });
}

async fn watch(cluster: &TestCluster, every_ms: u32) -> Streaming<v1::Flow> {
    cluster.analytics().await.watch_flow(v1::FlowRequest { every_ms }).await.unwrap().into_inner()
}

async fn next(flow: &mut Streaming<v1::Flow>) -> v1::Flow {
    timeout(TIMEOUT, flow.message()).await.unwrap().unwrap().unwrap()
}

async fn until(flow: &mut Streaming<v1::Flow>, condition: impl Fn(&v1::Flow) -> bool) -> v1::Flow {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let report = next(flow).await;
        if condition(&report) {
            return report;
        }
        assert!(Instant::now() < deadline, "still not: {report:?}");
    }
}

fn stage<'a>(flow: &'a v1::Flow, name: &str) -> &'a v1::Stage {
    flow.stages.iter().find(|stage| stage.name == name).unwrap()
}

/// Returns the number of status calls since the last use of this function.
fn status_calls(node: &FakeNode) -> usize {
    node.take_calls().into_iter().filter(|&call| call == NodeCall::Status).count()
}

#[tokio::test]
async fn a_report_has_totals_of_all_nodes_members_and_placement() {
    let coordinator =
        Member { role: Role::Coordinator, ..Member::node(NodeId::new("c0").unwrap(), "127.0.0.1:1") };
    let cluster = TestCluster::with(2, vec![coordinator], config()).await;
    set_counters(&cluster.nodes[0], 100, 3);
    set_counters(&cluster.nodes[1], 20, 4);
    let mut flow = watch(&cluster, 200).await;
    let first = next(&mut flow).await;
    assert_eq!(first.time_ms, now().as_unix_ms());
    assert_eq!((stage(&first, "received").count, stage(&first, "verified").count), (120, 7));
    let members: Vec<(&str, &str, bool)> =
        first.members.iter().map(|member| (&*member.id, &*member.role, member.status.is_some())).collect();
    assert_eq!(members, [("c0", "coordinator", false), ("n0", "node", true), ("n1", "node", true)]);
    let placement = first.placement.unwrap();
    assert_eq!((placement.shard_count, placement.owners.len(), placement.nodes.len()), (64, 64, 2));

    set_counters(&cluster.nodes[0], 180, 3);
    let later = until(&mut flow, |flow| stage(flow, "received").count == 200).await;
    assert!(stage(&later, "received").per_second > 0.0, "{later:?}");
}

#[tokio::test]
async fn nodes_are_polled_once_per_second_for_all_watchers_and_never_without_one() {
    let cluster = TestCluster::of(1).await;
    sleep(Duration::from_millis(50)).await;
    assert_eq!(status_calls(&cluster.nodes[0]), 0);
    let mut watching = Vec::new();
    for _ in 0..5 {
        watching.push(watch(&cluster, 200).await);
    }
    let began = Instant::now();
    for _ in 0..3 {
        for flow in &mut watching {
            next(flow).await;
        }
    }
    let seconds = began.elapsed().as_secs() as usize;
    let times = status_calls(&cluster.nodes[0]);
    assert!((3..=seconds + 3).contains(&times), "{times} in {seconds} s");

    drop(watching);
    // A call in progress may still arrive. After that, the node is not polled.
    let deadline = Instant::now() + TIMEOUT;
    loop {
        status_calls(&cluster.nodes[0]);
        sleep(Duration::from_millis(1500)).await;
        if status_calls(&cluster.nodes[0]) == 0 {
            break;
        }
        assert!(Instant::now() < deadline, "still polled");
    }
}

#[tokio::test]
async fn a_node_without_a_reply_is_a_member_without_status() {
    let cluster = TestCluster::with(1, vec![dead_member("x")], config()).await;
    let mut flow = watch(&cluster, 200).await;
    let report = next(&mut flow).await;
    let has_status: Vec<bool> = report.members.iter().map(|member| member.status.is_some()).collect();
    assert_eq!(has_status, [true, false]);
    assert_eq!(stage(&report, "received").condition(), v1::Condition::Questionable);

    cluster.nodes[0].set_behavior(Behavior::HangsOn(NodeCall::Status));
    let report = until(&mut flow, |flow| flow.members.iter().all(|member| member.status.is_none())).await;
    let explanation = &stage(&report, "received").explanation;
    assert!(
        explanation.starts_with("n0 did not report") && explanation.contains("also affects x."),
        "{report:?}"
    );
}

#[tokio::test]
async fn missing_nodes_are_listed_and_on_fire_if_all_owners_of_a_shard_may_be_missing() {
    let settings = CoordinatorConfig { replication: Replication::new(2).unwrap(), ..config() };
    let cluster = TestCluster::with(3, Vec::new(), settings).await;
    let mut flow = watch(&cluster, 200).await;
    assert_eq!(stage(&next(&mut flow).await, "counted").condition(), v1::Condition::Fine);
    let members = |nodes: &[FakeNode]| nodes.iter().map(|node| node.member.clone()).collect();
    for (left, condition) in [(2, v1::Condition::Questionable), (1, v1::Condition::OnFire)] {
        let missing = cluster.nodes[left..].iter().map(|node| node.member.id.clone()).collect();
        let view = View::new(members(&cluster.nodes[..left])).unwrap().with_failed(missing);
        cluster.view.send(Arc::new(view)).unwrap();
        let report = until(&mut flow, |flow| flow.missing.len() == 3 - left).await;
        assert_eq!(stage(&report, "counted").condition(), condition);
        assert_eq!(report.placement.unwrap().nodes.len(), left);
    }
}

#[tokio::test]
async fn the_interval_is_limited_and_a_stream_ends_with_the_coordinator() {
    let cluster = TestCluster::of(1).await;
    for every_ms in [1, 199, 60_001] {
        let refused = cluster.analytics().await.watch_flow(v1::FlowRequest { every_ms }).await.unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument);
        assert!(refused.message().starts_with("every_ms: "), "{refused}");
    }
    let mut flow = watch(&cluster, 60_000).await;
    next(&mut flow).await;
    cluster.stop.cancel();
    let ended = timeout(TIMEOUT, flow.message()).await.unwrap().unwrap_err();
    assert_eq!(ended.code(), Code::Unavailable);
}

#[tokio::test]
async fn a_report_and_the_schema_are_available_as_json() {
    let cluster = TestCluster::of(2).await;
    set_counters(&cluster.nodes[0], 100, 3);
    let reply = cluster.get("/v1/flow").await;
    assert_eq!(reply.status, 200, "{}", reply.text());
    assert!(reply.head.contains("content-type: application/json"), "{}", reply.head);
    let flow = reply.json();
    assert_eq!(flow["stages"][0]["name"], "received");
    assert_eq!(flow["stages"][0]["count"], 100);
    assert_eq!(flow["stages"][0]["condition"], "fine");
    assert_eq!(flow["stages"].as_array().unwrap().len(), 8);
    assert_eq!(flow["members"][0]["status"]["flow"]["receivedEvents"], 100);
    assert_eq!(flow["placement"]["shardCount"], 64);
    // The next report has a rate, although no client watched in between.
    set_counters(&cluster.nodes[0], 200, 3);
    let rate = &cluster.get("/v1/flow").await.json()["stages"][0]["perSecond"];
    assert!(rate.as_f64().unwrap() > 0.0, "{rate}");

    let description = cluster.get("/v1/describe").await.json();
    assert_eq!(description["dimensions"][0], "referrer");
    assert_eq!(description["measures"][0], serde_json::json!({"name": "views", "kind": "count"}));
    let described = cluster.analytics().await.describe(v1::DescribeRequest {}).await.unwrap().into_inner();
    assert_eq!(described.measures.last().unwrap().kind, "active");
    assert_eq!(description["measures"].as_array().unwrap().len(), described.measures.len());
}

#[tokio::test]
async fn a_late_flush_is_the_same_finding_in_the_report_its_stage_and_the_metrics() {
    let cluster = TestCluster::of(2).await;
    set_counters(&cluster.nodes[1], 0, 0);
    let oldest_unflushed_s = (now().as_unix_ms() / 1000) as u32 - 601;
    let flow = Some(v1::NodeFlow { oldest_unflushed_s, ..v1::NodeFlow::default() });
    cluster.nodes[0].set_status(v1::StatusReply { flow, ..v1::StatusReply::default() });
    let report = cluster.get("/v1/flow").await.json();
    let finding = &report["findings"][0];
    assert_eq!(
        [&finding["condition"], &finding["severity"], &finding["member"]],
        ["journal-not-trimmed", "critical", "n0"]
    );
    assert_eq!([&report["stages"][5]["name"], &report["stages"][5]["condition"]], ["flushed", "on_fire"]);
    let metrics = cluster.get("/metrics").await;
    for (node, severity) in [("n0", 3), ("n1", 0)] {
        let line =
            format!("tidemark_condition{{condition=\"journal-not-trimmed\",node=\"{node}\"}} {severity}\n");
        assert!(metrics.text().contains(&line), "{line} is not in {}", metrics.text());
    }
}
