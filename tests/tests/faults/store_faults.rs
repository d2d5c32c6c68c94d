//! Unreliable stores: no event is lost or counts twice, and answers name missing parts.
//!
//! The tests run whole nodes over a store whose faults depend on a seed. The seeds are printed, and `TIDEMARK_SEED` sets one.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

use futures::future::join_all;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::store::Operation;
use tidemark_history::store::faults::{Action, Faults};
use tidemark_model::cluster::placement::Replication;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::in_process::{Cluster, TestClock};
use tidemark_tests::traffic::history_support::{
    DAY, MINUTE, Stream, advance, ask, ask_until, assert_sound, faulty_store, noon, quick, seeds,
    until_all_is_history,
};
use tokio::time::Instant;

/// Ages of events: current, in a bucket that closes soon, and in buckets that closed long ago.
const AGES: [Duration; 4] = [Duration::ZERO, Duration::from_secs(420), Duration::from_secs(3 * 3600), DAY];

fn everything(clock: &Arc<TestClock>) -> (EventTime, EventTime) {
    (clock.now().minus(3 * DAY), clock.now().plus(MINUTE))
}

async fn restart_without_memory(cluster: &mut Cluster, nodes: usize) {
    for node in 0..nodes {
        cluster.stop_node(node).await;
        cluster.start_node_with(node, |config| config.keep = Duration::ZERO).await;
    }
}

async fn survives_faults(seed: u64, nodes: usize, shards: u32, keep: Duration) {
    let (faulty, store) = faulty_store(seed);
    let clock = noon();
    let mut cluster =
        Cluster::start_on(Some(store.clone()), nodes, shards, clock.clone(), |node, coordinator| {
            quick(node, coordinator);
            node.keep = keep;
        })
        .await;
    faulty.set(Faults {
        error_share: 0.3,
        lost_reply_share: 0.2,
        already_exists_after_success: 0.1,
        slow: Some(Duration::ZERO..Duration::from_millis(20)),
        away: false,
        is_unmounted: false,
    });
    let mut stream = Stream::connect(&cluster.url(0), seed.into(), &clock).await;
    for phase in 0..6 {
        let commits = cluster.metric("tidemark_commits_total");
        for _ in 0..10 {
            stream.send(40, &AGES).await;
            advance(&clock, Duration::from_secs(20));
        }
        stream.acknowledged().await;
        let (from, to) = everything(&clock);
        ask(&cluster.http, from, to).await.assert_honest(&stream.all());
        if phase == 3 {
            // Blocks that are partly committed are sent again, while the store fails.
            let totals = stream.send_again(&cluster.url(nodes - 1)).await;
            assert_eq!(totals.duplicate, stream.len(), "seed {seed}");
        }
        let more = |cluster: &Cluster| cluster.metric("tidemark_commits_total") > commits;
        cluster.until("more is committed although calls fail", more).await;
    }
    assert!(cluster.metric("tidemark_store_failures_total") > 0, "the store never failed");
    assert!(faulty.calls(Operation::Create) > 10);

    faulty.set(Faults::default());
    advance(&clock, 10 * MINUTE);
    cluster.until_committed().await;
    restart_without_memory(&mut cluster, nodes).await;
    until_all_is_history(&cluster, everything(&clock), &stream.all()).await;
    assert_sound(&store, shards, stream.len()).await;
    // Repeated blocks are recognized, although memory never had them.
    let totals = stream.send_again(&cluster.url(0)).await;
    assert_eq!(totals.duplicate, stream.len(), "seed {seed}");
    until_all_is_history(&cluster, everything(&clock), &stream.all()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_store_fails_all_the_time_loses_nothing_and_counts_nothing_twice() {
    let seeds = seeds("a node and a failing store");
    join_all(seeds.into_iter().map(|seed| survives_faults(seed, 1, 8, Duration::ZERO))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn three_nodes_whose_store_fails_all_the_time_lose_nothing_and_count_nothing_twice() {
    for seed in seeds("three nodes and a failing store") {
        survives_faults(seed, 3, 16, DAY).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_bucket_that_closes_is_committed_before_hundreds_of_old_ones() {
    const OLD: u32 = 400;
    let (faulty, store) = faulty_store(1);
    let clock = noon();
    let cluster = Cluster::start_on(Some(store), 1, 4, clock.clone(), quick).await;
    let commits: Arc<Mutex<Vec<String>>> = Arc::default();
    let seen = Arc::clone(&commits);
    faulty.set_hook(move |operation, path| {
        if operation == Operation::Create && path.starts_with("commits/") {
            seen.lock().push(path.to_owned());
        }
        Action::AsSet
    });
    // All old buckets together take ten seconds.
    faulty.set(Faults {
        slow: Some(Duration::from_millis(20)..Duration::from_millis(21)),
        ..Faults::default()
    });
    let mut stream = Stream::connect(&cluster.url(0), 1, &clock).await;
    stream.send(1, &[Duration::ZERO]).await;
    let ages: Vec<Duration> = (0..OLD).map(|n| 60 * MINUTE + 5 * n * MINUTE).collect();
    stream.send(OLD.into(), &ages).await;
    stream.acknowledged().await;
    cluster.until("old buckets are being committed", |_| commits.lock().len() > 10).await;
    advance(&clock, 6 * MINUTE);
    let fresh = "commits/2026-03-10/12-00/00000001";
    let position = || commits.lock().iter().position(|path| path == fresh);
    cluster.until("the fresh bucket is committed", |_| position().is_some()).await;
    assert!(position().unwrap() < OLD as usize / 2, "{:?} commits came first", position());
}

/// Starts a single node with committed events and nothing in memory.
async fn with_history(
    store: &tidemark_history::store::Store,
    clock: &Arc<TestClock>,
    shards: u32,
    budget_bytes: u64,
) -> (Cluster, Stream) {
    let cluster = Cluster::start_on(Some(store.clone()), 1, shards, clock.clone(), |node, coordinator| {
        quick(node, coordinator);
        node.keep = Duration::ZERO;
        // Limits the wait of a query for unavailable history.
        node.query_timeout = Duration::from_secs(4);
        node.memory_budget_bytes = budget_bytes;
    })
    .await;
    let mut stream = Stream::connect(&cluster.url(0), 7, clock).await;
    for _ in 0..10 {
        stream.send(40, &AGES).await;
        advance(clock, MINUTE);
    }
    stream.acknowledged().await;
    advance(clock, 10 * MINUTE);
    cluster.until("all is flushed", |cluster| cluster.metric("tidemark_commits_total") > 0).await;
    cluster.until_committed().await;
    cluster.until("memory is empty", |cluster| cluster.metric("tidemark_buckets_in_memory") == 0).await;
    (cluster, stream)
}

/// Enough for five buckets of 200 URLs; an hour has twelve.
const BUDGET_BYTES: u64 = 250_000;

const AWAY: Faults = Faults {
    error_share: 0.0,
    lost_reply_share: 0.0,
    already_exists_after_success: 0.0,
    slow: None,
    away: true,
    is_unmounted: false,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn while_the_store_is_down_for_an_hour_events_are_accepted_and_answers_name_missing_parts() {
    const SHARDS: u32 = 4;
    let (faulty, store) = faulty_store(1);
    let clock = noon();
    let (mut cluster, mut stream) = with_history(&store, &clock, SHARDS, BUDGET_BYTES).await;
    faulty.set(AWAY);
    let since = clock.now();
    let mut in_journal = cluster.metric("tidemark_journal_blocks");
    for _ in 0..12 {
        advance(&clock, 5 * MINUTE);
        for _ in 0..4 {
            stream.send(200, &[Duration::ZERO, 2 * MINUTE, 4 * MINUTE]).await;
        }
        stream.acknowledged().await;
        let to = clock.now().plus(MINUTE);
        // The answer needs no history, so it is complete.
        ask(&cluster.http, since, to).await.assert_right(&stream.counts(since, to));
        cluster.until("the journal grows", |now| now.metric("tidemark_journal_blocks") > in_journal).await;
        in_journal = cluster.metric("tidemark_journal_blocks");
    }
    let away = |cluster: &Cluster| cluster.metric("tidemark_unflushed_buckets") >= 12;
    cluster.until("the gauge says that an hour is not flushed", away).await;

    // Each bucket has rows in every shard.
    let evicted = |cluster: &Cluster| cluster.metric("tidemark_buckets_in_memory") < u64::from(8 * SHARDS);
    cluster.until("what only the journal has is evicted", evicted).await;
    let to = clock.now().plus(MINUTE);
    ask(&cluster.http, since, to).await.assert_right(&stream.counts(since, to));
    // Late events of evicted buckets.
    stream.send(200, &[30 * MINUTE, 50 * MINUTE]).await;
    stream.acknowledged().await;
    ask(&cluster.http, since, to).await.assert_right(&stream.counts(since, to));
    // The whole range needs history, which was never read and is unavailable.
    let (from, to) = everything(&clock);
    let views = ask(&cluster.http, from, to).await;
    views.assert_honest(&stream.all());
    assert!(!views.is_complete() && views.missing().contains("raw/"), "{}", views.facts);

    faulty.set(Faults::default());
    ask_until("history is back", &cluster.http, (from, to), &stream.all(), |views| views.is_complete()).await;
    // Buckets that ended less than six minutes ago stay in memory for the measure `active`.
    advance(&clock, 15 * MINUTE);
    until_all_is_history(&cluster, everything(&clock), &stream.all()).await;
    restart_without_memory(&mut cluster, 1).await;
    until_all_is_history(&cluster, everything(&clock), &stream.all()).await;
    assert_sound(&store, SHARDS, stream.len()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_started_without_its_store_accepts_events_and_is_complete_after_the_outage() {
    const SHARDS: u32 = 4;
    let (faulty, store) = faulty_store(2);
    let clock = noon();
    let (mut cluster, mut stream) = with_history(&store, &clock, SHARDS, 1 << 30).await;
    cluster.stop_node(0).await;
    faulty.set(AWAY);
    cluster.start_node(0).await;
    // The node cannot know yet that these blocks are committed.
    stream.send_again(&cluster.url(0)).await;
    for _ in 0..6 {
        stream.send(40, &AGES).await;
        advance(&clock, 2 * MINUTE);
    }
    stream.acknowledged().await;
    let (from, to) = everything(&clock);
    let views = ask(&cluster.http, from, to).await;
    views.assert_honest(&stream.all());
    assert!(
        !views.is_complete() && views.missing().contains("history cannot be read yet"),
        "{}",
        views.facts
    );
    // After another restart, the journal provides the accepted events.
    cluster.stop_node(0).await;
    cluster.start_node(0).await;
    let views = ask(&cluster.http, from, to).await;
    views.assert_honest(&stream.all());
    assert!(!views.is_complete(), "{}", views.facts);

    faulty.set(Faults::default());
    ask_until("history is back", &cluster.http, (from, to), &stream.all(), |views| views.is_complete()).await;
    // Buckets that ended less than six minutes ago stay in memory for the measure `active`.
    advance(&clock, 15 * MINUTE);
    until_all_is_history(&cluster, everything(&clock), &stream.all()).await;
    restart_without_memory(&mut cluster, 1).await;
    until_all_is_history(&cluster, everything(&clock), &stream.all()).await;
    assert_sound(&store, SHARDS, stream.len()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_started_without_its_store_loads_the_commits_after_the_outage() {
    const SHARDS: u32 = 4;
    let (faulty, store) = faulty_store(4);
    let clock = noon();
    let (mut cluster, mut stream) = with_history(&store, &clock, SHARDS, 1 << 30).await;
    cluster.stop_node(0).await;
    faulty.set(AWAY);
    cluster.start_node(0).await;
    faulty.set(Faults::default());
    until_all_is_history(&cluster, everything(&clock), &stream.all()).await;
    let totals = stream.send_again(&cluster.url(0)).await;
    assert_eq!((totals.accepted, totals.duplicate), (stream.len(), stream.len()));
    until_all_is_history(&cluster, everything(&clock), &stream.all()).await;
    assert_sound(&store, SHARDS, stream.len()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_blocks_that_another_node_sends_after_eviction_count_once() {
    const SHARDS: u32 = 4;
    const HOUR: Duration = Duration::from_secs(3600);
    let (faulty, store) = faulty_store(6);
    let clock = noon();
    let mut cluster =
        Cluster::start_on(Some(store.clone()), 2, SHARDS, clock.clone(), |node, coordinator| {
            quick(node, coordinator);
            node.replication = Replication::DEFAULT;
            node.keep = Duration::ZERO;
            node.times.accept_late = HOUR;
        })
        .await;
    let mut stream = Stream::connect(&cluster.url(0), 8, &clock).await;
    stream.send(400, &[Duration::ZERO]).await;
    stream.acknowledged().await;
    // The journal has all events, because nothing is committed yet.
    cluster.lose_node(1).await;

    let remembered = |cluster: &Cluster| cluster.metric_where("tidemark_rollup_bytes", "n0");
    cluster.until("it is measured", |cluster| remembered(cluster) > 0).await;
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while remembered(&cluster) > 0 {
        assert!(Instant::now() < deadline, "{} bytes are never forgotten", remembered(&cluster));
        advance(&clock, HOUR);
        // The memory of shards is measured every second.
        tokio::time::sleep(Duration::from_millis(1_100)).await;
    }
    until_all_is_history(&cluster, everything(&clock), &stream.all()).await;

    // Without the store, the node cannot know that its data is committed.
    faulty.set(AWAY);
    cluster.start_node(1).await;
    let pulled = |cluster: &Cluster| cluster.metric_where("tidemark_repair_blocks_pulled_total", "n0");
    cluster.until("the other one has them again", |cluster| pulled(cluster) > 0).await;
    faulty.set(Faults::default());
    until_all_is_history(&cluster, everything(&clock), &stream.all()).await;
    assert_sound(&store, SHARDS, stream.len()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_store_answers_slowly_serves_when_it_knows_what_is_committed() {
    let (faulty, store) = faulty_store(5);
    let clock = noon();
    let (mut cluster, stream) = with_history(&store, &clock, 4, 1 << 30).await;
    cluster.stop_node(0).await;
    // All requests are slow. Together they take longer than the node's timeout for an unresponsive store.
    let slow = Faults { slow: Some(Duration::from_secs(3)..Duration::from_secs(4)), ..Faults::default() };
    let until_now = faulty.clone();
    faulty.set_hook(move |operation, _| {
        if operation == Operation::List {
            until_now.set(slow.clone());
        }
        Action::AsSet
    });
    cluster.start_node(0).await;
    faulty.set_hook(|_, _| Action::AsSet);
    faulty.set(Faults::default());
    let (from, to) = everything(&clock);
    ask(&cluster.http, from, to).await.assert_right(&stream.all());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_started_without_its_store_keeps_its_memory_budget_and_accepts_events() {
    const SHARDS: u32 = 4;
    let (faulty, store) = faulty_store(3);
    let clock = noon();
    let (mut cluster, mut stream) = with_history(&store, &clock, SHARDS, BUDGET_BYTES).await;
    cluster.stop_node(0).await;
    faulty.set(AWAY);
    cluster.start_node(0).await;
    // Refused events would fail the test after two minutes.
    for _ in 0..12 {
        let in_journal = cluster.metric("tidemark_journal_blocks");
        advance(&clock, 5 * MINUTE);
        for _ in 0..4 {
            stream.send(200, &[Duration::ZERO, 2 * MINUTE, 4 * MINUTE]).await;
        }
        stream.acknowledged().await;
        // By then, the node has measured its memory again.
        cluster.until("the journal grows", |now| now.metric("tidemark_journal_blocks") > in_journal).await;
        let bytes = cluster.metric("tidemark_memory_bytes");
        assert!(bytes <= 2 * BUDGET_BYTES, "{bytes} bytes");
    }
    faulty.set(Faults::default());
    // Buckets that ended less than six minutes ago stay in memory for the measure `active`.
    advance(&clock, 15 * MINUTE);
    until_all_is_history(&cluster, everything(&clock), &stream.all()).await;
    assert_sound(&store, SHARDS, stream.len()).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_answer_is_right_while_buckets_go_from_memory_to_history() {
    const SHARDS: u32 = 16;
    let (faulty, store) = faulty_store(4);
    let clock = noon();
    let cluster = Cluster::start_on(Some(store.clone()), 1, SHARDS, clock.clone(), |node, coordinator| {
        quick(node, coordinator);
        node.keep = Duration::ZERO;
    })
    .await;
    // A query takes longer than a commit.
    faulty.set(Faults { slow: Some(Duration::ZERO..Duration::from_millis(5)), ..Faults::default() });
    // Buckets that ended less than six minutes ago stay in memory for the measure `active`.
    let ages: Vec<Duration> = (3..15).map(|n| n * 5 * MINUTE).collect();
    let mut stream = Stream::connect(&cluster.url(0), 1, &clock).await;
    let (from, to) = everything(&clock);
    for _ in 0..6 {
        let commits = cluster.metric("tidemark_commits_total");
        stream.send(400, &ages).await;
        stream.acknowledged().await;
        let expected = stream.all();
        // Checks answers continuously until all buckets are committed and out of memory.
        ask_until("all is history", &cluster.http, (from, to), &expected, |views| {
            views.assert_right(&expected);
            views.is_from_history()
        })
        .await;
        assert!(cluster.metric("tidemark_commits_total") > commits);
    }
    assert_sound(&store, SHARDS, stream.len()).await;
}
