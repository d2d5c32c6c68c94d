//! An acknowledged event counts once, whatever happens to settings, clocks and the store afterwards.
#![allow(clippy::unwrap_used, reason = "what cannot be here is a failed test")]

use crate::forms::support::until_files;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::store::faults::Faults;
use tidemark_model::cluster::placement::Replication;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::blocks::split::{SplitRules, split};
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_model::data::web::canonical::KeepParams;
use tidemark_node::NodeConfig;
use tidemark_proto::v1;
use tidemark_proto::v1::RefusalReason;
use tidemark_proto::v1::ingest_client::IngestClient;
use tidemark_tests::clusters::in_process::{Cluster, TestClock};
use tidemark_tests::traffic::history_support::{
    DAY, MINUTE, SITE, advance, event, faulty_store, noon, quick,
};

const SHARDS: u32 = 16;
const HOUR: Duration = Duration::from_secs(3600);

pub(super) async fn start(nodes: usize, clock: &Arc<TestClock>, change: impl Fn(&mut NodeConfig)) -> Cluster {
    Cluster::start(nodes, SHARDS, clock.clone(), |node, coordinator| {
        quick(node, coordinator);
        node.replication = Replication::DEFAULT;
        change(node);
    })
    .await
}

async fn restart(cluster: &mut Cluster, node: usize, change: impl FnOnce(&mut NodeConfig)) {
    cluster.stop_node(node).await;
    cluster.start_node_with(node, change).await;
    cluster.until_history_is_read().await;
}

pub(super) async fn commit(cluster: &Cluster, clock: &TestClock) {
    advance(clock, 10 * MINUTE);
    cluster.until_committed().await;
}

/// Returns the numbers of accepted, repeated and rejected events.
pub(super) async fn post(cluster: &Cluster, body: &Value) -> (u64, u64, usize) {
    let (status, reply) = cluster.http.post("/v1/events", body.to_string()).await;
    assert_eq!(status, 200, "{reply}");
    let number = |name: &str| reply[name].as_u64().unwrap();
    (number("accepted"), number("duplicate"), reply["rejected"].as_array().unwrap().len())
}

async fn views(cluster: &Cluster) -> u64 {
    let rows = cluster
        .http
        .rows(json!({ "site": SITE, "from": "-100d", "to": "2027-01-01", "measures": ["views"] }))
        .await;
    rows.first().map_or(0, |row| row[0].as_u64().unwrap())
}

/// Returns the blocks that a producer makes of fifty events.
fn blocks(seq: u64, time: EventTime, sealed_at: EventTime) -> Vec<v1::Block> {
    blocks_with((0..50).map(|n| event(n, time)).collect(), seq, sealed_at, SHARDS)
}

pub(crate) fn blocks_with(
    events: Vec<v1::Event>,
    seq: u64,
    sealed_at: EventTime,
    shards: u32,
) -> Vec<v1::Block> {
    let batch =
        v1::EventBatch { producer: vec![7; 16].into(), seq, sealed_at_ms: sealed_at.as_unix_ms(), events };
    let shards = ShardCount::new(shards).unwrap();
    let rules =
        SplitRules { schema: None, keep_params: &KeepParams::default(), times: TimeRules::ANY_AGE, shards };
    split(&batch, &rules, sealed_at).unwrap().blocks
}

/// Sends blocks to a node. Returns the numbers of accepted and repeated events, or a refusal.
async fn send(cluster: &Cluster, node: usize, blocks: &[v1::Block]) -> Result<(u32, u32), RefusalReason> {
    let mut client = IngestClient::connect(cluster.url(node)).await.unwrap();
    let mut acks = client.send_blocks(tokio_stream::iter(blocks.to_vec())).await.unwrap().into_inner();
    let mut sums = (0, 0);
    while let Some(ack) = acks.message().await.unwrap() {
        ack.refused.map_or(Ok(()), |refusal| Err(refusal.reason()))?;
        sums = (sums.0 + ack.accepted, sums.1 + ack.duplicate);
    }
    Ok(sums)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_that_one_node_accepts_count_at_owners_with_a_lower_limit() {
    let clock = noon();
    let days = |node: &NodeConfig| if node.id.as_str() == "n0" { 30 } else { 3 };
    let cluster = start(2, &clock, |node| {
        node.times.accept_late = days(node) * DAY;
        // A second owner looks for the commits of old days only after this time.
        node.backup_flush = Duration::from_secs(2);
    })
    .await;
    assert_eq!(send(&cluster, 0, &blocks(1, clock.now().minus(10 * DAY), clock.now())).await, Ok((50, 0)));
    assert_eq!(views(&cluster).await, 50);
    commit(&cluster, &clock).await;
    assert_eq!(views(&cluster).await, 50);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_spool_is_delivered_under_the_limit_with_which_it_was_filled() {
    let clock = noon();
    let mut cluster = start(1, &clock, |node| node.times.accept_late = 30 * DAY).await;
    let spooled = blocks(1, clock.now().minus(10 * DAY), clock.now());
    let forgotten = blocks(2, clock.now(), clock.now());
    advance(&clock, 3 * HOUR);
    restart(&mut cluster, 0, |node| node.times.accept_late = HOUR).await;
    assert_eq!(send(&cluster, 0, &spooled).await, Ok((50, 0)));
    advance(&clock, 2 * MINUTE);
    let later = blocks(3, clock.now().minus(10 * DAY), clock.now());
    assert_eq!(send(&cluster, 0, &later).await, Ok((50, 0)), "its edge may have been cut off");

    commit(&cluster, &clock).await;
    advance(&clock, 8 * DAY);
    assert_eq!(send(&cluster, 0, &spooled).await, Ok((50, 50)), "commits cover it");
    assert_eq!(send(&cluster, 0, &forgotten).await, Ok((50, 0)), "its edge has acknowledged it");
    let too_late = blocks(4, clock.now().minus(10 * DAY), clock.now());
    assert_eq!(send(&cluster, 0, &too_late).await, Ok((0, 0)), "the new limit");
    assert_eq!(views(&cluster).await, 150);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn acknowledged_events_count_once_after_an_outage_of_any_length_that_the_store_keeps() {
    let clock = noon();
    let cluster = start(2, &clock, |node| node.backup_flush = Duration::from_secs(2)).await;
    let friday = clock.now().minus(5 * DAY);
    let spooled = blocks(1, friday, friday);
    assert_eq!(send(&cluster, 0, &spooled).await, Ok((50, 0)));
    assert_eq!(send(&cluster, 1, &spooled).await, Ok((50, 50)));
    commit(&cluster, &clock).await;
    advance(&clock, 9 * DAY);
    assert_eq!(send(&cluster, 1, &spooled).await, Ok((50, 50)));
    assert_eq!(views(&cluster).await, 50);

    let expired = clock.now().minus(731 * DAY);
    assert_eq!(send(&cluster, 0, &blocks(2, expired, expired)).await, Err(RefusalReason::BadSealTime));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_post_counts_once_although_kept_parameters_change_node_by_node() {
    let clock = noon();
    let mut cluster = start(2, &clock, |_| {}).await;
    let time = clock.now().as_unix_ms();
    let body = |name: &str| {
        let pages = (0..20).map(|page| json!({ "url": format!("/list?page={page}"), "time": time }));
        let order = json!({ "url": "/order?page=2", "id": name, "time": time });
        json!({ "site": SITE, "id": name, "events": pages.chain([order]).collect::<Vec<_>>() })
    };
    let mut posts = vec![body("first")];
    assert_eq!(post(&cluster, &posts[0]).await, (21, 0, 0));
    for (node, lines) in [(0, &["*:page"][..]), (1, &["*:page"]), (0, &[]), (1, &[])] {
        restart(&mut cluster, node, |node| {
            node.keep_params = KeepParams::parse(lines.iter().copied()).unwrap()
        })
        .await;
        // The coordinator takes the nodes in turn.
        for earlier in posts.iter().flat_map(|post| [post; 2]) {
            assert_eq!(post(&cluster, earlier).await, (21, 21, 0), "{node} {lines:?}");
        }
        posts.push(body(&format!("{node} {lines:?}")));
        assert_eq!(post(&cluster, posts.last().unwrap()).await, (21, 0, 0));
        if node == 1 {
            commit(&cluster, &clock).await;
        }
    }
    assert_eq!(views(&cluster).await, 5 * 21);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repetition_gets_the_first_reply_although_the_age_of_its_events_is_judged_otherwise() {
    let clock = noon();
    let mut cluster = start(1, &clock, |_| {}).await;
    let body = |name: &str, age: Duration| {
        let events = [age, Duration::ZERO]
            .map(|age| json!({ "url": "/", "time": clock.now().minus(age).to_string() }));
        json!({ "site": SITE, "id": name, "events": events })
    };
    let aging = body("aging", 2 * DAY - MINUTE);
    let too_old = body("too old", 5 * DAY);
    assert_eq!(post(&cluster, &aging).await, (2, 0, 0));
    assert_eq!(post(&cluster, &too_old).await, (1, 0, 1));
    for accept_late in [2 * DAY, 30 * DAY, HOUR] {
        advance(&clock, 2 * MINUTE);
        restart(&mut cluster, 0, |node| node.times.accept_late = accept_late).await;
        assert_eq!(post(&cluster, &aging).await, (2, 2, 0), "{accept_late:?}");
        assert_eq!(post(&cluster, &too_old).await, (1, 1, 1), "{accept_late:?}");
        commit(&cluster, &clock).await;
        assert_eq!(views(&cluster).await, 3);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn posts_whose_times_come_from_the_receiver_count_once_for_as_long_as_late_events_are_accepted() {
    let clock = noon();
    let mut cluster = start(1, &clock, |node| node.compact_after = Duration::ZERO).await;
    let sent = clock.now();
    let ago = |seconds| sent.minus(Duration::from_secs(seconds)).to_string();
    let timed = [1, 100, 299].map(|seconds| json!({ "url": "/", "time": ago(seconds) }));
    let with_ids = [1, 299].map(|seconds| json!({ "url": "/", "id": seconds, "time": ago(seconds) }));
    let posts = [
        (json!({ "site": SITE, "sent": ago(0), "id": "shifted", "events": timed }), 3),
        (json!({ "site": SITE, "sent": ago(0), "events": with_ids }), 2),
        (
            json!({ "site": SITE, "id": "mixed", "events": [{ "url": "/", "time": ago(900) }, { "url": "/" }] }),
            2,
        ),
        (json!({ "site": SITE, "events": [{ "url": "/", "id": "order" }] }), 1),
    ];
    for (body, events) in &posts {
        assert_eq!(post(&cluster, body).await, (*events, 0, 0));
    }
    // The first pause moves some events into the next bucket, and the last one has the day compacted.
    for pause in [Duration::from_secs(4), 3 * HOUR, 40 * HOUR] {
        advance(&clock, pause);
        if pause > DAY {
            until_files(&cluster.folder.path().join("history"), "replacements", 1).await;
        }
        restart(&mut cluster, 0, |_| {}).await;
        for (body, events) in &posts {
            assert_eq!(post(&cluster, body).await, (*events, *events, 0), "{pause:?}: {body}");
        }
        commit(&cluster, &clock).await;
        assert_eq!(views(&cluster).await, 8, "{pause:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_event_counts_once_although_its_owners_have_accepted_it_apart_at_different_times() {
    let clock = noon();
    let mut cluster = start(2, &clock, |node| node.backup_flush = Duration::from_millis(100)).await;
    let order = json!([{ "site": SITE, "url": "/", "id": "order" }]);
    cluster.stop_node(1).await;
    assert_eq!(post(&cluster, &order).await, (1, 0, 0));
    cluster.stop_node(0).await;
    advance(&clock, 10 * MINUTE);
    cluster.start_node(1).await;
    assert_eq!(post(&cluster, &order).await, (1, 0, 0), "only the absent node knows it");
    cluster.start_node(0).await;
    cluster.until_committed().await;
    cluster.until_history_is_read().await;
    assert_eq!(views(&cluster).await, 1);
    commit(&cluster, &clock).await;
    assert_eq!(views(&cluster).await, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_without_its_store_refuses_only_posts_that_it_could_count_twice() {
    let (faulty, store) = faulty_store(1);
    let clock = noon();
    let mut cluster = Cluster::start_on(Some(store), 1, SHARDS, clock.clone(), |node, coordinator| {
        quick(node, coordinator);
    })
    .await;
    let untimed = json!([{ "site": SITE, "url": "/", "id": "order 1" }]);
    let timed = json!([{ "site": SITE, "url": "/", "id": "order 2", "time": clock.now().to_string() }]);
    for body in [&untimed, &timed] {
        assert_eq!(post(&cluster, body).await, (1, 0, 0));
    }
    commit(&cluster, &clock).await;
    cluster.stop_node(0).await;
    // Without its journal, only the store knows the events.
    std::fs::remove_dir_all(cluster.folder.path().join("n0/journal")).unwrap();
    faulty.set(Faults { away: true, ..Faults::default() });
    cluster.start_node(0).await;
    let (status, reply) = cluster.http.post("/v1/events", untimed.to_string()).await;
    assert_eq!(status, 429, "{reply}");
    assert_eq!(post(&cluster, &timed).await.0, 1);
    assert_eq!(post(&cluster, &json!([{ "site": SITE, "url": "/" }])).await, (1, 0, 0));

    faulty.set(Faults::default());
    cluster.until_history_is_read().await;
    assert_eq!(post(&cluster, &untimed).await, (1, 1, 0));
    commit(&cluster, &clock).await;
    assert_eq!(views(&cluster).await, 3);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn late_events_of_more_compacted_days_than_a_node_caches_are_committed_once() {
    const DAYS: u32 = 66;
    let clock = noon();
    let mut cluster = start(1, &clock, |node| {
        node.times.accept_late = 100 * DAY;
        node.retention.raw = Some(100 * DAY);
        node.compact_after = Duration::ZERO;
    })
    .await;
    let import = |name: &str| {
        let events = (2..2 + DAYS)
            .map(|days| json!({ "url": "/", "time": clock.now().minus(days * DAY).to_string() }));
        json!({ "site": SITE, "id": name, "events": events.collect::<Vec<_>>() })
    };
    let days = u64::from(DAYS);
    let first = import("first");
    assert_eq!(post(&cluster, &first).await, (days, 0, 0));
    until_files(&cluster.folder.path().join("history"), "replacements", DAYS as usize).await;
    restart(&mut cluster, 0, |node| (node.compact_after, node.settle) = (365 * DAY, HOUR)).await;
    assert_eq!(post(&cluster, &first).await, (days, days, 0));
    assert_eq!(post(&cluster, &import("second")).await, (days, 0, 0));
    assert_eq!(views(&cluster).await, 2 * days, "from memory and compacted days");

    restart(&mut cluster, 0, |node| node.settle = Duration::ZERO).await;
    cluster.until_committed().await;
    assert_eq!(views(&cluster).await, 2 * days);
    assert_eq!(cluster.metric("tidemark_commits_total"), 2 * days);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeated_block_gets_its_first_acknowledgement_after_the_limit_was_raised() {
    let clock = noon();
    let mut cluster = start(1, &clock, |node| node.times.accept_late = HOUR).await;
    let times = [clock.now(), clock.now().minus(2 * HOUR)];
    let events: Vec<v1::Event> = (0..50).flat_map(|n| times.map(|time| event(n, time))).collect();
    let [before, after] = [1, 2].map(|seq| blocks_with(events.clone(), seq, clock.now(), SHARDS));
    assert_eq!(send(&cluster, 0, &before).await, Ok((50, 0)));
    restart(&mut cluster, 0, |node| node.times.accept_late = 3 * HOUR).await;
    assert_eq!(send(&cluster, 0, &after).await, Ok((100, 0)));
    for source in ["journal", "commits"] {
        assert_eq!(send(&cluster, 0, &before).await, Ok((50, 50)), "{source}");
        assert_eq!(send(&cluster, 0, &after).await, Ok((100, 100)), "{source}");
        commit(&cluster, &clock).await;
        assert_eq!(views(&cluster).await, 150, "{source}");
    }
}
