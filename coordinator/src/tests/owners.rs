//! Shards with several owners, some of which are slow, gone, or not ready.

use super::support::fake_node::{Behavior, NodeCall};
use super::support::paused_cluster::{PausedCluster, paused_config};
use super::support::test_cluster::event;
use axum::http::Method;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::cluster::member::{Member, MemberState, View};
use tidemark_proto::v1::RefusalReason;
use tidemark_proto::{SCHEMA_METADATA, v1};
use tokio::time::{Instant, sleep};
use tonic::Status;

const MS: Duration = Duration::from_millis(1);
/// Hedge delay before any latency is known.
const HEDGE: Duration = Duration::from_millis(100);

fn traffic() -> Vec<v1::Event> {
    let visit = |at: usize| event("s.de", &format!("/{}", at % 97), &format!("v{}", at % 101), &[]);
    (0..1000).map(visit).collect()
}

fn totals() -> Value {
    json!({"site": "s.de", "measures": ["views", "visitors"]})
}

/// Queries the totals. Returns the answer and its latency.
async fn query_totals(cluster: &PausedCluster) -> (Value, Duration) {
    let start = Instant::now();
    let answer = cluster.query(&totals()).await;
    (answer, start.elapsed())
}

fn assert_complete(answer: &Value) {
    assert_eq!(answer["rows"], json!([[1000, 101]]));
    let facts = &answer["facts"];
    assert_eq!((&facts["complete"], &facts["shardsAnswered"]), (&json!(true), &json!(64)), "{facts}");
    assert_eq!(facts["missing"], json!([]));
}

#[tokio::test(start_paused = true)]
async fn each_shard_is_asked_of_one_owner_in_one_request_per_node() {
    let cluster = PausedCluster::of(3).await;
    cluster.ingest(traffic());
    let (answer, took) = query_totals(&cluster).await;
    assert_complete(&answer);
    assert_eq!(took, Duration::ZERO);
    for node in &cluster.nodes {
        assert_eq!(node.take_calls(), [NodeCall::Partial]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_owner_is_hedged_and_its_late_reply_does_not_count() {
    let cluster = PausedCluster::of(3).await;
    cluster.ingest(traffic());
    for slow in [HEDGE + MS, Duration::from_secs(60)] {
        cluster.nodes[0].set_behavior(Behavior::Slow(slow));
        let (answer, took) = query_totals(&cluster).await;
        assert_complete(&answer);
        assert_eq!(took, HEDGE);
        sleep(Duration::from_secs(5)).await;
    }
    assert_eq!(cluster.metric("tidemark_query_hedges_total").await, 4);
    assert_eq!(cluster.metric("tidemark_query_hedges_won_total").await, 4);
}

#[tokio::test(start_paused = true)]
async fn the_node_that_reads_a_part_for_all_is_not_hedged_beside_those_that_do_not() {
    let cluster = PausedCluster::of(3).await;
    cluster.ingest(traffic());
    for node in &cluster.nodes {
        node.set_behavior(Behavior::SeesOldDaysAs(7, 0));
    }
    cluster.nodes[0].set_behavior(Behavior::SlowWithDigest(2 * HEDGE, 7));
    let (answer, took) = query_totals(&cluster).await;
    assert_complete(&answer);
    assert_eq!((took, cluster.metric("tidemark_query_hedges_total").await), (2 * HEDGE, 0));
}

#[tokio::test(start_paused = true)]
async fn fast_replies_are_not_hedged() {
    let cluster = PausedCluster::of(3).await;
    cluster.ingest(traffic());
    cluster.nodes[0].set_behavior(Behavior::Slow(HEDGE - MS));
    let (answer, took) = query_totals(&cluster).await;
    assert_complete(&answer);
    assert_eq!(took, HEDGE - MS);
    for node in &cluster.nodes {
        assert_eq!(node.take_calls(), [NodeCall::Partial]);
    }
    assert_eq!(cluster.metric("tidemark_query_hedges_total").await, 0);
}

#[tokio::test(start_paused = true)]
async fn the_hedge_delay_follows_the_latency_of_replies() {
    let cluster = PausedCluster::of(3).await;
    cluster.ingest(traffic());
    for node in &cluster.nodes {
        node.set_behavior(Behavior::Slow(30 * MS));
    }
    for _ in 0..20 {
        assert_complete(&query_totals(&cluster).await.0);
    }
    cluster.nodes[1].set_behavior(Behavior::HangsOn(NodeCall::Partial));
    let (answer, took) = query_totals(&cluster).await;
    assert_complete(&answer);
    assert_eq!(took, (45 + 30) * MS);
}

#[tokio::test(start_paused = true)]
async fn a_query_that_is_slow_everywhere_takes_one_request_per_node() {
    let cluster = PausedCluster::of(3).await;
    cluster.ingest(traffic());
    for (node, ms) in cluster.nodes.iter().zip([500, 700, 950]) {
        node.set_behavior(Behavior::Slow(ms * MS));
    }
    assert_complete(&query_totals(&cluster).await.0);
    for node in &cluster.nodes {
        assert_eq!(node.take_calls(), [NodeCall::Partial]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_single_url_is_answered_whichever_node_hangs() {
    let cluster = PausedCluster::of(3).await;
    cluster.ingest(traffic());
    let query =
        json!({"site": "s.de", "measures": ["views"], "filters": [{"dimension": "url", "in": ["/1"]}]});
    for node in &cluster.nodes {
        node.set_behavior(Behavior::HangsOn(NodeCall::Partial));
        let start = Instant::now();
        let answer = cluster.query(&query).await;
        assert_eq!((&answer["rows"], &answer["facts"]["complete"]), (&json!([[11]]), &json!(true)));
        assert_eq!(start.elapsed(), HEDGE);
        node.set_behavior(Behavior::Healthy);
    }
}

#[tokio::test(start_paused = true)]
async fn a_slow_reply_that_completes_the_answer_replaces_a_hedge() {
    let cluster = PausedCluster::of(3).await;
    cluster.ingest(traffic());
    cluster.nodes[0].set_behavior(Behavior::Slow(HEDGE + 10 * MS));
    // One hedge is answered at once, the other one never.
    cluster.nodes[1].set_behavior(Behavior::Healthy);
    cluster.nodes[2].set_behavior(Behavior::Slow(HEDGE / 2));
    let start = Instant::now();
    let query = totals();
    let hang = async {
        sleep(HEDGE - MS / 2).await;
        cluster.nodes[2].set_behavior(Behavior::HangsOn(NodeCall::Partial));
    };
    let (answer, ()) = tokio::join!(cluster.query(&query), hang);
    assert_complete(&answer);
    assert_eq!(start.elapsed(), HEDGE + 10 * MS);
}

#[tokio::test(start_paused = true)]
async fn a_dead_owners_shards_are_answered_for_by_the_next_in_the_same_query() {
    let cluster = PausedCluster::of(3).await;
    cluster.ingest(traffic());
    for dead in 0..3 {
        cluster.kill(dead);
        let (answer, took) = query_totals(&cluster).await;
        assert_complete(&answer);
        assert_eq!(took, Duration::ZERO);
        cluster.restart(dead);
    }
    assert!(cluster.metric("tidemark_query_asked_next_total").await >= 3);
}

#[tokio::test(start_paused = true)]
async fn shards_that_an_owner_is_not_ready_for_are_asked_of_the_next() {
    let cluster = PausedCluster::of(3).await;
    cluster.ingest(traffic());
    let first = cluster.first_of(1);
    for lacks in [first[..2].to_vec(), first] {
        cluster.nodes[1].set_behavior(Behavior::NotReadyFor(lacks));
        let (answer, took) = query_totals(&cluster).await;
        assert_complete(&answer);
        assert_eq!(took, Duration::ZERO);
    }
}

#[tokio::test(start_paused = true)]
async fn an_unreadable_reply_is_replaced_by_the_next_owner() {
    let cluster = PausedCluster::of(3).await;
    cluster.ingest(traffic());
    cluster.nodes[2].set_behavior(Behavior::SendsGarbage);
    assert_complete(&query_totals(&cluster).await.0);
}

#[tokio::test(start_paused = true)]
async fn a_shard_that_becomes_ready_during_the_query_completes_the_answer() {
    let cluster = PausedCluster::of(2).await;
    cluster.ingest(traffic());
    for node in &cluster.nodes {
        node.set_behavior(Behavior::NotReadyFor(vec![7, 8]));
    }
    let query = totals();
    let start = Instant::now();
    let ready = async {
        sleep(300 * MS).await;
        cluster.nodes[1].set_behavior(Behavior::Healthy);
    };
    let (answer, ()) = tokio::join!(cluster.query(&query), ready);
    assert_complete(&answer);
    // Retries follow after 50, 100 and 200 ms.
    assert_eq!(start.elapsed(), 350 * MS);
}

#[tokio::test(start_paused = true)]
async fn a_change_of_the_view_during_a_query_takes_effect_at_once() {
    let cluster = PausedCluster::of(3).await;
    // The settings arrive meanwhile.
    sleep(MS).await;
    let all = Arc::clone(&cluster.view.borrow());
    let view = |nodes: &[Member]| Arc::new(View::new(nodes.to_vec()).unwrap());
    let two = view(&all.members()[..2]);
    let third = view(&all.members()[2..]);
    cluster.view.send_replace(Arc::clone(&third));
    cluster.ingest(traffic());
    // The view has two nodes, and both are unreachable.
    cluster.view.send_replace(two);
    for node in [0, 1] {
        cluster.kill(node);
    }
    let start = Instant::now();
    let changed = async {
        sleep(123 * MS).await;
        cluster.view.send_replace(third);
    };
    let (answer, ()) = tokio::join!(query_totals(&cluster), changed);
    assert_complete(&answer.0);
    assert_eq!(start.elapsed(), 123 * MS);
    assert_eq!(cluster.nodes[2].take_calls(), [NodeCall::Partial]);
}

#[tokio::test(start_paused = true)]
async fn an_answer_is_partial_only_at_the_deadline_and_names_the_last_reason() {
    let cluster = PausedCluster::of(2).await;
    cluster.ingest(traffic());
    cluster.kill(0);
    cluster.nodes[1].set_behavior(Behavior::NotReadyFor(vec![3, 4]));
    let (answer, took) = query_totals(&cluster).await;
    assert_eq!(took, paused_config().query_timeout);
    let facts = &answer["facts"];
    assert_eq!((&facts["complete"], &facts["shardsAnswered"]), (&json!(false), &json!(62)));
    let missing = facts["missing"].as_array().unwrap();
    assert_eq!(
        missing.iter().map(|missing| missing["shards"].as_u64().unwrap()).sum::<u64>(),
        2,
        "{missing:?}"
    );
    assert_eq!(cluster.metric("tidemark_query_shards_missing_total").await, 2);
}

#[tokio::test(start_paused = true)]
async fn shards_without_a_ready_node_are_reported() {
    let cluster = PausedCluster::of(1).await;
    let joining = Member { state: MemberState::Joining, ..cluster.nodes[0].member.clone() };
    cluster.view.send_replace(Arc::new(View::new(vec![joining]).unwrap()));
    let (answer, took) = query_totals(&cluster).await;
    assert_eq!(took, paused_config().query_timeout);
    assert_eq!(answer["facts"]["missing"][0]["reason"], "no node is ready to answer for 64 shards yet");
}

#[tokio::test(start_paused = true)]
async fn a_post_goes_on_while_members_disagree_about_owners() {
    let cluster = PausedCluster::of(2).await;
    let agree = async {
        for reason in
            [RefusalReason::OwnersDiffer, RefusalReason::OwnerUnavailable, RefusalReason::TooFewOwners]
        {
            for node in &cluster.nodes {
                node.set_behavior(Behavior::RefusesRows(reason));
            }
            sleep(300 * MS).await;
        }
        cluster.nodes[1].set_behavior(Behavior::Healthy);
    };
    let body = r#"{"site":"s.de","url":"/"}"#.to_owned();
    let start = Instant::now();
    let ((status, _), ()) = tokio::join!(cluster.request(Method::POST, "/v1/events", body.clone()), agree);
    assert_eq!(status, 200);
    assert!((900 * MS..1100 * MS).contains(&start.elapsed()), "{:?}", start.elapsed());

    for node in &cluster.nodes {
        node.set_behavior(Behavior::RefusesRows(RefusalReason::OwnersDiffer));
    }
    let start = Instant::now();
    let (status, reply) = cluster.request(Method::POST, "/v1/events", body).await;
    let reply = String::from_utf8(reply).unwrap();
    assert_eq!(status, 503, "{reply}");
    assert!(reply.contains("owners_differ") && reply.contains("it counts once"), "{reply}");
    let timeout = paused_config().ingest_timeout;
    assert!((timeout - 100 * MS..=timeout).contains(&start.elapsed()), "{:?}", start.elapsed());
}

#[tokio::test(start_paused = true)]
async fn sites_are_complete_without_a_node_whose_shards_others_have() {
    let cluster = PausedCluster::of(3).await;
    cluster.ingest(traffic());
    cluster.nodes[0].set_behavior(Behavior::HangsOn(NodeCall::Partial));
    let mut client = cluster.analytics();
    let start = Instant::now();
    let reply = client.sites(v1::SitesRequest {}).await.unwrap().into_inner();
    assert_eq!((reply.sites, reply.complete), (vec!["s.de".to_owned()], true));
    assert_eq!(start.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_coordinator_without_a_listener_ends_with_its_token() {
    let cluster = PausedCluster::of(1).await;
    assert_eq!(cluster.running.address().port(), 8100);
    cluster.stop.cancel();
    cluster.running.stopped().await;
}

/// Returns the behavior of a node whose schema lacks a measure.
fn lacks(measure: &str) -> Behavior {
    let mut status =
        Status::failed_precondition(format!("the schema of node n7 has no measure {measure} yet"));
    status.metadata_mut().insert(SCHEMA_METADATA, measure.parse().unwrap());
    Behavior::Fails(status)
}

#[tokio::test(start_paused = true)]
async fn a_query_fails_over_if_the_schema_of_an_owner_lacks_a_measure() {
    let cluster = PausedCluster::of(3).await;
    cluster.ingest(traffic());
    cluster.nodes[1].set_behavior(lacks("visitors"));
    let (answer, took) = query_totals(&cluster).await;
    assert_complete(&answer);
    assert_eq!(took, Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn owners_are_reported_at_once_if_all_their_schemas_lack_a_measure() {
    let cluster = PausedCluster::of(3).await;
    cluster.ingest(traffic());
    for node in &cluster.nodes[..2] {
        node.set_behavior(lacks("visitors"));
    }
    let (answer, took) = query_totals(&cluster).await;
    // Waiting is pointless, because schemas do not change during a query.
    assert_eq!(took, Duration::ZERO);
    let facts = &answer["facts"];
    assert_eq!(facts["complete"], json!(false));
    let answered = facts["shardsAnswered"].as_u64().unwrap();
    assert!((1..64).contains(&answered), "{facts}");
    for missing in facts["missing"].as_array().unwrap() {
        assert!(["n0 (n0:1)", "n1 (n1:1)"].contains(&missing["node"].as_str().unwrap()), "{facts}");
        assert_eq!(missing["reason"], "the schema of node n7 has no measure visitors yet");
    }
    // If all schemas lack the measure, the answer is partial as well, because the query is valid.
    cluster.nodes[2].set_behavior(lacks("visitors"));
    let (answer, took) = query_totals(&cluster).await;
    assert_eq!((&answer["facts"]["shardsAnswered"], took), (&json!(0), Duration::ZERO));
    assert_eq!(answer["facts"]["complete"], json!(false));
}

/// Asks for a screen of the totals and of all pages. Returns the views in each of them.
async fn views_of_screen(cluster: &PausedCluster) -> [u64; 2] {
    let screen = json!({"queries": [totals(), {"site": "s.de", "groupBy": ["url"]}]});
    let (_, body) = cluster.request(Method::POST, "/v1/screen", screen.to_string()).await;
    let reply: Value = serde_json::from_slice(&body).unwrap();
    [0, 1].map(|at: usize| {
        let rows = reply["answers"][at]["rows"].as_array().unwrap();
        rows.iter().map(|row| row[at].as_u64().unwrap()).sum()
    })
}

#[tokio::test(start_paused = true)]
async fn a_screen_takes_one_call_per_node() {
    let cluster = PausedCluster::of(2).await;
    cluster.ingest(traffic());
    assert_eq!(views_of_screen(&cluster).await, [1000; 2]);
    assert_eq!(cluster.nodes[0].take_calls(), [NodeCall::Partials(2), NodeCall::Partial, NodeCall::Partial]);
}

#[tokio::test(start_paused = true)]
async fn the_queries_of_a_screen_move_to_the_next_owner_together() {
    for behavior in
        [Behavior::Slow(5 * HEDGE), Behavior::LacksHistory, Behavior::Fails(Status::internal("broken"))]
    {
        let cluster = PausedCluster::of(2).await;
        cluster.ingest(traffic());
        cluster.nodes[0].set_behavior(behavior);
        assert_eq!(views_of_screen(&cluster).await, [1000; 2]);
        let mut calls = cluster.nodes[1].take_calls();
        calls.retain(|call| *call != NodeCall::Partial);
        assert_eq!(calls, [NodeCall::Partials(2); 2]);
    }
}
