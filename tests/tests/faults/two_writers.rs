//! Two nodes that both believe to own every shard, over one store: history covers the union of their blocks once.
//!
//! Blocks are assigned at random. The seeds are printed, and `TIDEMARK_SEED` sets one.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

use futures::future::join_all;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tidemark_client::ProducerConfig;
use tidemark_history::jobs::{self, JobContext, JobSettings};
use tidemark_history::store::faults::{Action, Faults, FaultyStore};
use tidemark_history::store::retry::SplitMix64;
use tidemark_history::store::{Operation, Store};
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::blocks::split::{SplitRules, split};
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::time::{BucketStart, Clock as _, EventTime};
use tidemark_node::NodeConfig;
use tidemark_proto::v1;
use tidemark_tests::clusters::in_process::{Cluster, TestClock};
use tidemark_tests::traffic::history_support::{
    Counts, DAY, MINUTE, advance, ask, assert_sound, catalog, counts, event, faulty_store, job_settings,
    noon, quick, seeds, send_blocks, until_all_is_history,
};

const SHARDS: u32 = 4;

/// Starts a cluster of one node that shares its store with unknown others.
async fn alone(
    name: &str,
    store: &Store,
    clock: &Arc<TestClock>,
    change: impl Fn(&mut NodeConfig),
) -> Cluster {
    Cluster::start_on(Some(store.clone()), 1, SHARDS, clock.clone(), |node, coordinator| {
        quick(node, coordinator);
        node.id = NodeId::new(name).unwrap();
        change(node);
    })
    .await
}

fn blocks(seq: u64, events: Vec<v1::Event>, now: EventTime) -> Vec<v1::Block> {
    let producer = ProducerId::from_u128(5).to_wire();
    let batch = v1::EventBatch { producer, seq, sealed_at_ms: now.as_unix_ms(), events };
    let rules = SplitRules {
        schema: None,
        keep_params: &ProducerConfig::new("").keep_params,
        times: TimeRules { accept_late: Duration::MAX, ..TimeRules::default() },
        shards: ShardCount::new(SHARDS).unwrap(),
    };
    split(&batch, &rules, now).unwrap().blocks
}

/// Distributes blocks to two writers: some to one of them, most to both.
struct BlockDistributor {
    random: SplitMix64,
    seq: u64,
    events: Vec<v1::Event>,
}

impl BlockDistributor {
    /// Returns batches of events in a few buckets: the current one, the one before, and some of the two days before.
    fn deal(&mut self, batches: u64, now: EventTime) -> [Vec<v1::Block>; 2] {
        let mut hands = [Vec::new(), Vec::new()];
        for _ in 0..batches {
            let ages = [Duration::ZERO, 6 * MINUTE, 12 * MINUTE, DAY, 2 * DAY - 60 * MINUTE];
            let first = self.events.len() as u64;
            let events: Vec<v1::Event> = (first..first + 12)
                .map(|n| event(n, now.minus(ages[(self.random.next() % ages.len() as u64) as usize])))
                .collect();
            self.seq += 1;
            self.events.extend(events.clone());
            for block in blocks(self.seq, events, now) {
                let who = self.random.next() % 10;
                if who > 1 {
                    hands[0].push(block.clone());
                }
                if !(2..4).contains(&who) {
                    hands[1].push(block);
                }
            }
        }
        for hand in &mut hands {
            for at in (1..hand.len()).rev() {
                hand.swap(at, (self.random.next() % (at as u64 + 1)) as usize);
            }
        }
        hands
    }

    /// Returns blocks with one more event in each bucket that has any.
    fn touch_each_bucket(&mut self, now: EventTime) -> Vec<v1::Block> {
        let times = self.events.iter().map(|event| EventTime::from_unix_ms(event.time_ms));
        let buckets: BTreeSet<BucketStart> = times.map(BucketStart::containing).collect();
        let numbers = self.events.len() as u64..;
        let events = Vec::from_iter(numbers.zip(buckets).map(|(n, bucket)| event(n, bucket.time())));
        self.seq += 1;
        self.events.extend(events.clone());
        blocks(self.seq, events, now)
    }

    fn counts(&self) -> Counts {
        counts(&self.events)
    }
}

/// Injects errors, conflicting and repeated commits, and lost responses.
fn fail(faulty: &FaultyStore, seed: u64) {
    faulty.set(Faults { error_share: 0.1, lost_reply_share: 0.1, ..Faults::default() });
    let drawn = AtomicU64::new(seed);
    faulty.set_hook(move |operation, path| {
        let share = SplitMix64::new(drawn.fetch_add(1, Ordering::Relaxed)).next() % 10;
        match (operation, share) {
            (Operation::Create, 0..2) if path.starts_with("commits/") => Action::Conflict,
            (Operation::Create, 2..4) if path.starts_with("commits/") => Action::AlreadyExists,
            (Operation::Create, 4..6) if path.starts_with("commits/") => Action::LoseReply,
            _ => Action::AsSet,
        }
    });
}

/// Waits until the cluster knows the union. Until then it gives complete answers for its own blocks and the commits that it has seen.
async fn until_union_known(cluster: &Cluster, (from, to): (EventTime, EventTime), union: &Counts) {
    let deadline = tokio::time::Instant::now() + 2 * MINUTE;
    loop {
        let views = ask(&cluster.http, from, to).await;
        for (url, count) in &views.by_url {
            assert!(*count <= union[url], "{count} views of {url}: {}", views.facts);
        }
        if views.is_complete() && views.by_url == *union {
            return;
        }
        assert!(tokio::time::Instant::now() < deadline, "it never has the union: {}", views.facts);
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn two_write(seed: u64, fails: bool, compacts: bool) {
    let (faulty, store) = faulty_store(seed);
    let clock = noon();
    let change = |node: &mut NodeConfig| {
        if compacts {
            node.compact_after = Duration::ZERO;
        }
    };
    let one = alone("one", &store, &clock, change).await;
    let two = alone("two", &store, &clock, change).await;
    if fails {
        fail(&faulty, seed);
    }
    let mut dealer = BlockDistributor { random: SplitMix64::new(seed), seq: 0, events: Vec::new() };
    for _ in 0..4 {
        let [mine, theirs] = dealer.deal(30, clock.now());
        let urls = [one.url(0), two.url(0)];
        futures::join!(send_blocks(&urls[0], mine), send_blocks(&urls[1], theirs));
        // Both nodes close the same buckets.
        advance(&clock, 6 * MINUTE);
        let commits = [&one, &two].map(|cluster| cluster.metric("tidemark_commits_total"));
        let [mine, theirs] = commits;
        let more = |cluster: &Cluster, than| {
            let committed = cluster.metric("tidemark_commits_total") > than;
            committed || cluster.metric("tidemark_unflushed_buckets") <= 1
        };
        one.until("one commits", |one| more(one, mine)).await;
        two.until("two commits", |two| more(two, theirs)).await;
    }
    faulty.set(Faults::default());
    faulty.set_hook(|_, _| Action::AsSet);
    advance(&clock, 10 * MINUTE);

    let from = clock.now().minus(3 * DAY);
    let to = clock.now();
    for cluster in [&one, &two] {
        cluster.until_committed().await;
    }
    // A node that knows of no other one lists the store only every five minutes. But its own flush meets all earlier commits of the bucket.
    let last_blocks = dealer.touch_each_bucket(clock.now());
    for cluster in [&one, &two] {
        send_blocks(&cluster.url(0), last_blocks.clone()).await;
    }
    let union = dealer.counts();
    for cluster in [&one, &two] {
        until_union_known(cluster, (from, to), &union).await;
        cluster.until_committed().await;
    }
    let reader = alone("reader", &store, &clock, |node| node.keep = Duration::ZERO).await;
    until_all_is_history(&reader, (from, to), &union).await;
    if compacts {
        let replaced = |cluster: &Cluster| cluster.metric("tidemark_replaced_days_total") > 0;
        assert!(replaced(&one) || replaced(&two), "no node has compacted");
    }
    assert_sound(&store, SHARDS, dealer.events.len() as u64).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn history_covers_the_union_of_what_two_writers_have_once() {
    let seeds = seeds("two writers");
    join_all(seeds.into_iter().map(|seed| two_write(seed, false, false))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn history_covers_the_union_once_although_commits_conflict_and_replies_are_lost() {
    let seeds = seeds("two writers and a failing store");
    join_all(seeds.into_iter().map(|seed| two_write(seed, true, false))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn history_covers_the_union_once_although_both_compact_what_both_still_write() {
    let seeds = seeds("two writers that compact");
    join_all(seeds.into_iter().map(|seed| two_write(seed, true, true))).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_day_that_two_compact_at_once_is_replaced_as_a_whole_and_answers_stay() {
    let (_, store) = faulty_store(1);
    let clock = noon();
    let one = alone("one", &store, &clock, |_| {}).await;
    let mut dealer = BlockDistributor { random: SplitMix64::new(1), seq: 0, events: Vec::new() };
    let [mine, theirs] = dealer.deal(40, clock.now());
    send_blocks(&one.url(0), mine.into_iter().chain(theirs).collect()).await;
    advance(&clock, 20 * MINUTE);
    let from = clock.now().minus(3 * DAY);
    let to = clock.now();
    one.until("it commits", |one| one.metric("tidemark_commits_total") > 0).await;
    one.until_committed().await;

    let catalogs = [catalog(&store).await, catalog(&store).await];
    let days: Vec<_> = catalogs[0]
        .current()
        .all_days()
        .map(|day| day.start())
        .filter(|day| day.end() <= clock.now())
        .collect();
    assert_eq!(days.len(), 2);
    let job_contexts = [0, 1].map(|who| {
        let settings = JobSettings { seed: who as u64, ..job_settings(SHARDS) };
        JobContext::new(store.clone(), Arc::clone(&catalogs[who]), settings, clock.clone())
    });
    for day in days {
        let (first, second) =
            futures::join!(jobs::compact(&job_contexts[0], day), jobs::compact(&job_contexts[1], day));
        let made = [first.unwrap(), second.unwrap()].into_iter().flatten().count();
        assert_eq!(made, 1, "the second one finds nothing to do");
    }
    let reader = alone("reader", &store, &clock, |node| node.keep = Duration::ZERO).await;
    until_all_is_history(&reader, (from, to), &dealer.counts()).await;
    assert_sound(&store, SHARDS, dealer.events.len() as u64).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_table_is_uploaded_once_if_a_commit_of_other_blocks_takes_its_number() {
    let (faulty, store) = faulty_store(1);
    let clock = noon();
    let writers = [alone("one", &store, &clock, |_| {}).await, alone("two", &store, &clock, |_| {}).await];
    // No commit succeeds until both writers have chosen the first number, and uploaded their tables.
    let uploads = Arc::new(AtomicU64::new(0));
    let counted = Arc::clone(&uploads);
    faulty.set_hook(move |operation, path| {
        let is_write = matches!(operation, Operation::Put | Operation::Create);
        let tables = counted.fetch_add(u64::from(is_write && path.ends_with(".parquet")), Ordering::SeqCst);
        if is_write && path.starts_with("commits/") && tables < 2 { Action::Conflict } else { Action::Pass }
    });
    for (seq, writer) in (0..).zip(&writers) {
        send_blocks(&writer.url(0), blocks(seq, vec![event(0, clock.now())], clock.now())).await;
    }
    advance(&clock, 10 * MINUTE);
    for writer in &writers {
        writer.until("a commit", |writer| writer.metric("tidemark_commits_total") == 1).await;
    }
    assert_eq!(uploads.load(Ordering::SeqCst), 2);
    assert_sound(&store, SHARDS, 2).await;
}
