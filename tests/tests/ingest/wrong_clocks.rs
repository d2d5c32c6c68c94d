//! Events from wrong clocks are rejected, appear in the receipt, and have no lasting effect.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::time::Duration;
use tidemark_client::ProducerConfig;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::blocks::split::{SplitRules, split};
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_proto::v1;
use tidemark_proto::v1::Reason;
use tidemark_proto::v1::admin_client::AdminClient;
use tidemark_proto::v1::cluster_client::ClusterClient;
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::traffic::history_support::{
    DAY, MINUTE, SITE, advance, event, faulty_store, noon, quick, send_blocks, verify,
};

const SHARDS: u32 = 4;

/// Returns blocks of a producer that does not know the node's `accept_late`.
fn blocks(producer: u128, events: &[v1::Event], sealed_at: EventTime) -> Vec<v1::Block> {
    let batch = v1::EventBatch {
        producer: ProducerId::from_u128(producer).to_wire(),
        seq: 1,
        sealed_at_ms: sealed_at.as_unix_ms(),
        events: events.to_vec(),
    };
    let rules = SplitRules {
        schema: None,
        keep_params: &ProducerConfig::new("").keep_params,
        times: TimeRules { accept_late: Duration::MAX, ..TimeRules::default() },
        shards: ShardCount::new(SHARDS).unwrap(),
    };
    split(&batch, &rules, sealed_at).unwrap().blocks
}

fn json_of(event: &v1::Event) -> Value {
    json!({ "site": SITE, "url": std::str::from_utf8(&event.url).unwrap(), "time": event.time_ms })
}

/// Returns the number of events by outcome over all time, and the number of buckets with receipts.
async fn receipts(cluster: &Cluster) -> (BTreeMap<String, u64>, usize) {
    let mut admin = AdminClient::connect(cluster.url(0)).await.unwrap();
    let asked = v1::ReceiptsRequest { to_s: u32::MAX / 300 * 300, ..v1::ReceiptsRequest::default() };
    let reply = admin.receipts(asked).await.unwrap().into_inner();
    assert!(reply.gaps.is_empty(), "{:?}", reply.gaps);
    let mut outcomes = BTreeMap::new();
    for receipt in &reply.receipts {
        *outcomes.entry("counted".to_owned()).or_default() += receipt.counted;
        for of in &receipt.rejected {
            *outcomes.entry(of.reason().name()).or_default() += of.events;
        }
    }
    (outcomes, reply.receipts.len())
}

#[tokio::test]
async fn events_of_two_thousand_wrong_days_take_one_commit_and_leave_nothing_in_the_journal() {
    let clock = noon();
    let (_, store) = faulty_store(1);
    let cluster = Cluster::start_on(Some(store.clone()), 1, SHARDS, clock.clone(), quick).await;
    let now = clock.now();
    let ahead = (0..6).map(|n| event(n, now.plus(400 * DAY)));
    let old = (0..2_000).map(|n| event(n, now.minus((n as u32 + 3) * DAY)));
    let good = (0..100).map(|n| event(n, now));
    let events: Vec<v1::Event> = ahead.chain(old).chain(good).collect();

    let (status, reply) =
        cluster.http.post("/v1/events", Value::from_iter(events.iter().map(json_of)).to_string()).await;
    assert_eq!((status, &reply["accepted"]), (200, &json!(100)), "{reply}");
    send_blocks(&cluster.url(0), blocks(7, &events, now)).await;

    advance(&clock, 6 * MINUTE);
    cluster.until_committed().await;
    assert_eq!(cluster.metric("tidemark_commits_total"), 1);
    let expected = [("counted", 200), ("from_future", 12), ("too_late", 4_000)];
    let expected = expected.map(|(outcome, events)| (outcome.to_owned(), events));
    assert_eq!(receipts(&cluster).await, (expected.into(), 1));
    let report = verify(&store, SHARDS).await;
    assert!(report.is_equal(), "{:#?}", report.differences);
}

#[tokio::test]
async fn a_bucket_that_a_journal_has_years_ahead_is_committed_soon_and_verifies() {
    let clock = noon();
    let (_, store) = faulty_store(1);
    let mut cluster = Cluster::start_on(Some(store.clone()), 1, SHARDS, clock.clone(), quick).await;
    let now = clock.now();
    let then = clock.now().plus(400 * DAY);
    let events: Vec<v1::Event> = (0..6).map(|n| event(n, then)).collect();
    let mut blocks = blocks(7, &events, then);
    for block in &mut blocks {
        block.sealed_at_ms = now.as_unix_ms();
    }
    // A journal can contain blocks whose times no node has checked.
    let writers = v1::Writers { nodes: vec![NodeId::new("n0").unwrap().key()], again: false };
    let request = v1::ApplyRequest { shard_count: SHARDS, writers: vec![writers; blocks.len()], blocks };
    let mut member = ClusterClient::connect(cluster.url(0)).await.unwrap();
    let acks = member.apply(request).await.unwrap().into_inner().acks;
    assert_eq!(acks.iter().find_map(|ack| ack.refused.clone()), None);

    cluster.until_committed().await;
    assert_eq!(cluster.metric("tidemark_newest_committed_timestamp_seconds"), 0, "no event is committed");
    let expected = (BTreeMap::from([("counted".to_owned(), 0), (Reason::FromFuture.name(), 6)]), 1);
    assert_eq!(receipts(&cluster).await, expected);
    let report = verify(&store, SHARDS).await;
    assert!(report.is_equal(), "{:#?}", report.differences);
    cluster.stop_node(0).await;
    cluster.start_node(0).await;
    cluster.until_history_is_read().await;
    assert_eq!(receipts(&cluster).await, expected);
}
