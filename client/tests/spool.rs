//! Spooling while a cluster is down, and recovery afterwards.

#![allow(clippy::unwrap_used)]

use super::support;

use proptest::prelude::*;
use std::path::Path;
use std::time::Duration;
use support::{Cluster, NOW, NodeBehavior, SHARDS, WAIT_TIMEOUT, events, events_of};
use tidemark_client::{
    Backoff, ClientError, DeliveryError, Producer, ProducerConfig, SendError, SpoolConfig, SpoolError,
    SyncPolicy, Totals,
};
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_proto::v1::RefusalReason;
use tokio::time::Instant;

const ID: ProducerId = ProducerId::from_u128(0xABCD);

/// Returns settings with short timeouts, so that the tests are fast.
fn config(dir: &Path) -> ProducerConfig {
    let spool = SpoolConfig {
        sync: SyncPolicy::Interval(Duration::from_millis(1)),
        spool_after: Duration::from_millis(30),
        ..SpoolConfig::new(dir)
    };
    ProducerConfig {
        timeout: Duration::from_millis(500),
        backoff: Backoff { first: Duration::from_millis(2), most: Duration::from_millis(20) },
        spool: Some(spool),
        ..ProducerConfig::new("http://a:1")
    }
}

/// Starts a producer. Retries while an earlier one still has the folder locked.
async fn start(cluster: &Cluster, config: &ProducerConfig, id: u128) -> Producer {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        let id = ProducerId::from_u128(id);
        match Producer::connect_with(config.clone(), id, cluster.parts(1)).await {
            Ok(producer) => return producer,
            Err(ClientError::Spool(SpoolError::Open(_))) if Instant::now() < deadline => {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
            Err(error) => panic!("{error}"),
        }
    }
}

/// Waits until this number of events is on disk.
async fn spooled(producer: &mut Producer, events: u64) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while producer.totals().spooled < events {
        assert!(Instant::now() < deadline, "not yet on disk: {:?}", producer.totals());
        tokio::time::sleep(Duration::from_millis(1)).await;
        producer.settle_ready().await.unwrap();
    }
}

fn assert_sum(totals: &Totals) {
    assert_eq!(totals.events + totals.recovered, totals.settled(), "{totals:?}");
}

#[tokio::test]
async fn undelivered_blocks_survive_a_crash_and_arrive_once_with_their_identity() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::of(&["a:1", "b:1"]);
    let mut producer = start(&cluster, &config(dir.path()), 1).await;
    producer.try_send(events(100), NOW).unwrap().await;
    cluster.set_all(&NodeBehavior::Down);
    for _ in 0..3 {
        drop(producer.try_send(events(100), NOW).unwrap());
    }
    spooled(&mut producer, 300).await;
    // Spooled blocks take no room in memory, so the flush succeeds while the cluster is down.
    producer.flush().await.unwrap();
    drop(producer);
    // The cluster is still down, and the caller gives another id.
    let mut producer = start(&cluster, &config(dir.path()), 2).await;
    assert_eq!(producer.id(), ProducerId::from_u128(1));
    assert_eq!((producer.found().events, producer.found().blocks), (300, 3 * u64::from(SHARDS)));
    let ticket = producer.try_send(events(100), NOW).unwrap();
    cluster.set_all(&NodeBehavior::Normal);
    assert_eq!(ticket.await.accepted, 100);
    let totals = producer.finish().await.unwrap();
    assert_eq!((totals.events, totals.recovered, totals.accepted), (100, 300, 400));
    assert_sum(&totals);
    assert_eq!((cluster.events(), cluster.producers()), (500, 1));
    let seqs = cluster.seqs();
    assert_eq!(seqs[..4], [0, 1, 2, 3]);
    assert!(seqs[4] > 3 && seqs.len() == 5, "{seqs:?}");
    // The spool is empty for the next producer.
    let producer = start(&cluster, &config(dir.path()), 3).await;
    assert_eq!(producer.close(WAIT_TIMEOUT).await.recovered, 0);
}

#[tokio::test]
async fn sequence_numbers_of_unspooled_blocks_are_not_used_again_after_a_crash() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::of(&["a:1"]);
    for run in 1..=4 {
        let mut producer = start(&cluster, &config(dir.path()), 1).await;
        for _ in 0..5 {
            producer.try_send(events(10), NOW).unwrap().await;
        }
        drop(producer);
        assert_eq!(cluster.events(), run * 50, "an identity was used twice");
    }
}

#[tokio::test]
async fn closing_spools_the_remaining_blocks_and_reports_them() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::of(&["a:1"]);
    let without_spooling = |mut config: ProducerConfig| {
        config.spool.as_mut().unwrap().spool_after = WAIT_TIMEOUT;
        config
    };
    let mut producer = start(&cluster, &without_spooling(config(dir.path())), 1).await;
    cluster.set("a:1", NodeBehavior::Hang);
    let ticket = producer.try_send(events(60), NOW).unwrap();
    let totals = producer.close(Duration::from_millis(20)).await;
    assert_eq!((totals.events, totals.accepted, totals.spooled), (60, 0, 60));
    assert_sum(&totals);
    let outcome = ticket.await;
    assert_eq!(outcome.undelivered_events(), 60);
    assert!(outcome.undelivered.iter().all(|block| block.why == DeliveryError::Spooled));
    cluster.set("a:1", NodeBehavior::Normal);
    let totals = start(&cluster, &config(dir.path()), 1).await.finish().await.unwrap();
    assert_eq!((totals.recovered, totals.accepted, cluster.events()), (60, 60, 60));
}

#[tokio::test]
async fn a_full_spool_keeps_the_oldest_blocks_and_callers_get_an_error() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::of(&["a:1"]);
    let mut config = config(dir.path());
    config.max_in_flight = 8;
    config.spool.as_mut().unwrap().limit_bytes = 256 << 10;
    let mut producer = start(&cluster, &config, 1).await;
    cluster.set("a:1", NodeBehavior::Down);
    // Sends batches of about 20 KB, each for one shard, until one is refused.
    let batch = || {
        let mut batch = events_of(0, 1_000);
        for (n, event) in (0..).zip(&mut batch) {
            event.visitor_hash = u64::MAX - n;
        }
        batch
    };
    let mut taken = 0;
    let mut tickets = Vec::new();
    let refused = loop {
        match producer.send_within(batch(), NOW, Duration::from_millis(700)).await {
            Ok(ticket) => tickets.push(ticket),
            Err(SendError::Full { events, .. }) => break events,
            Err(error) => panic!("{error}"),
        }
        taken += 1;
        assert!(taken < 100, "the spool has no limit");
    };
    assert_eq!(refused.len(), 1_000);
    let size: u64 = std::fs::read_dir(dir.path().join("blocks"))
        .unwrap()
        .map(|file| file.unwrap().metadata().unwrap().len())
        .sum();
    assert!(size <= (256 << 10) + 1_000, "{size}");
    // The oldest blocks are on disk. Those in memory are given up, because there is no room for them on disk.
    let totals = producer.close(Duration::ZERO).await;
    assert_sum(&totals);
    let kept = (totals.spooled / 1_000) as usize;
    let lost = (totals.given_up / 1_000) as usize;
    assert_eq!((kept + lost, lost), (taken, 8), "{totals:?}");
    for (at, ticket) in tickets.into_iter().enumerate() {
        let outcome = ticket.await;
        let spooled = outcome.undelivered[0].why == DeliveryError::Spooled;
        assert_eq!(spooled, at < kept, "{at}: {outcome:?}");
    }
    cluster.set("a:1", NodeBehavior::Normal);
    let totals = start(&cluster, &config, 1).await.finish().await.unwrap();
    assert_eq!((totals.recovered, totals.accepted), (kept as u64 * 1_000, kept as u64 * 1_000));
    assert_eq!(cluster.seqs(), (0..kept as u64).collect::<Vec<_>>());
}

#[tokio::test]
async fn after_an_outage_old_and_new_blocks_are_sent_together_and_the_spool_is_emptied() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::of(&["a:1", "b:1"]);
    let mut config = config(dir.path());
    config.max_in_flight = 16;
    config.spool.as_mut().unwrap().window = 4;
    let mut producer = start(&cluster, &config, 1).await;
    cluster.set_all(&NodeBehavior::Down);
    for _ in 0..50 {
        drop(producer.send_within(events(40), NOW, WAIT_TIMEOUT).await.unwrap());
    }
    spooled(&mut producer, 50 * 40 - 640).await;
    cluster.set_all(&NodeBehavior::Slow(Duration::from_millis(2)));
    let outcome = producer.send_within(events(40), NOW, WAIT_TIMEOUT).await.unwrap().await;
    assert_eq!(outcome.accepted, 40);
    assert!(cluster.blocks() < 51 * SHARDS as usize, "new blocks do not wait for all old ones");
    let totals = producer.finish().await.unwrap();
    assert_eq!((totals.accepted, totals.spooled, cluster.events()), (51 * 40, 0, 51 * 40));
    let left = start(&cluster, &config, 1).await;
    assert_eq!(left.found().blocks, 0);
}

#[tokio::test]
async fn a_permanently_refused_block_is_reported_and_deleted_from_disk() {
    assert_eq!(events_left_after(RefusalReason::Malformed).await, 0);
}

#[tokio::test]
async fn a_block_that_a_setting_refuses_is_reported_and_left_for_the_next_producer() {
    assert_eq!(events_left_after(RefusalReason::BadSealTime).await, 5);
    assert_eq!(events_left_after(RefusalReason::SiteNotAllowed).await, 5);
}

#[tokio::test]
async fn deleting_the_folder_of_blocks_discards_them_and_later_events_count() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::of(&["a:1"]);
    for run in 1..=2 {
        cluster.set("a:1", NodeBehavior::Normal);
        let mut producer = start(&cluster, &config(dir.path()), 1).await;
        assert_eq!(producer.found().events, 0);
        producer.try_send(events_of(0, 5), NOW).unwrap().await;
        assert_eq!(cluster.events(), run * 5);
        cluster.set("a:1", NodeBehavior::Down);
        let _ticket = producer.try_send(events_of(0, 5), NOW).unwrap();
        spooled(&mut producer, 5).await;
        producer.close(Duration::ZERO).await;
        std::fs::remove_dir_all(dir.path().join("blocks")).unwrap();
    }
}

/// Returns the events that a spool has after nodes refused its five for good.
async fn events_left_after(refusal: RefusalReason) -> u64 {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::of(&["a:1"]);
    let mut producer = start(&cluster, &config(dir.path()), 1).await;
    cluster.set("a:1", NodeBehavior::Down);
    let ticket = producer.try_send(events_of(0, 5), NOW).unwrap();
    spooled(&mut producer, 5).await;
    cluster.set("a:1", NodeBehavior::Refuse(refusal, 0));
    let outcome = ticket.await;
    assert!(matches!(
        outcome.undelivered[0].why,
        DeliveryError::Refused { reason, .. } if reason == refusal
    ));
    let totals = producer.close(WAIT_TIMEOUT).await;
    assert_eq!((totals.refused, totals.spooled), (5, 0));
    assert_sum(&totals);
    start(&cluster, &config(dir.path()), 1).await.found().events
}

#[tokio::test]
async fn invalid_folders_are_refused_with_a_remedy() {
    let cluster = Cluster::of(&["a:1"]);
    let connect = |dir: &Path| Producer::connect_with(config(dir), ID, cluster.parts(1));
    let dir = tempfile::tempdir().unwrap();
    let mut producer = start(&cluster, &config(dir.path()), 1).await;
    // Two producers in one folder would use each sequence number twice.
    let error = connect(dir.path()).await.expect_err("the folder is in use").to_string();
    assert!(error.contains("another folder"), "{error}");
    cluster.set("a:1", NodeBehavior::Down);
    drop(producer.try_send(events(10), NOW).unwrap());
    drop(producer.close(Duration::ZERO).await);
    cluster.set("a:1", NodeBehavior::Normal);
    let sequence = dir.path().join("sequence");
    let good = std::fs::read(&sequence).unwrap();
    std::fs::remove_file(&sequence).unwrap();
    let error = connect(dir.path()).await.expect_err("the file is missing").to_string();
    assert!(error.contains("restore it"), "{error}");
    std::fs::write(&sequence, &good[..20]).unwrap();
    let error = connect(dir.path()).await.expect_err("the file is damaged").to_string();
    assert!(error.contains("damaged") && error.contains("another folder"), "{error}");
    // File of another producer.
    let other = tempfile::tempdir().unwrap();
    drop(start(&cluster, &config(other.path()), 77).await.close(Duration::ZERO).await);
    std::fs::copy(other.path().join("sequence"), &sequence).unwrap();
    let error = connect(dir.path()).await.expect_err("the file is of another producer").to_string();
    assert!(error.contains("another folder"), "{error}");
    std::fs::write(&sequence, good).unwrap();
    let totals = connect(dir.path()).await.unwrap().finish().await.unwrap();
    assert_eq!(totals.recovered, 10, "no block was lost");
}

#[tokio::test]
async fn with_an_old_copy_of_the_sequence_file_numbers_of_spooled_blocks_are_not_used_again() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::of(&["a:1"]);
    let mut first = start(&cluster, &config(dir.path()), 1).await;
    cluster.set("a:1", NodeBehavior::Down);
    drop(first.try_send(events(10), NOW).unwrap());
    drop(first.close(Duration::ZERO).await);
    let old = std::fs::read(dir.path().join("sequence")).unwrap();
    let mut second = start(&cluster, &config(dir.path()), 1).await;
    drop(second.try_send(events(10), NOW).unwrap());
    drop(second.close(Duration::ZERO).await);
    std::fs::write(dir.path().join("sequence"), old).unwrap();
    let mut third = start(&cluster, &config(dir.path()), 1).await;
    cluster.set("a:1", NodeBehavior::Normal);
    drop(third.try_send(events(10), NOW).unwrap());
    let totals = third.finish().await.unwrap();
    assert_eq!((totals.accepted, totals.duplicate, cluster.events()), (30, 0, 30));
}

#[tokio::test]
async fn copies_of_a_folder_count_their_new_events_and_the_spooled_ones_once() {
    for spooled_events in [0, 10] {
        let original = tempfile::tempdir().unwrap();
        let cluster = Cluster::of(&["a:1"]);
        let mut producer = start(&cluster, &config(original.path()), 1).await;
        cluster.set("a:1", NodeBehavior::Down);
        producer.send(events(spooled_events), NOW).await.unwrap();
        assert_eq!(producer.close(Duration::ZERO).await.spooled, spooled_events);
        cluster.set("a:1", NodeBehavior::Normal);
        for id in 2..5 {
            let copy = tempfile::tempdir().unwrap();
            copy_folder(original.path(), copy.path());
            let mut producer = start(&cluster, &config(copy.path()), id).await;
            producer.send(events(100), NOW).await.unwrap();
            assert_eq!(producer.finish().await.unwrap().recovered, spooled_events);
        }
        assert_eq!(cluster.events(), 300 + spooled_events);
    }
}

fn copy_folder(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        if entry.path().is_dir() {
            copy_folder(&entry.path(), &to.join(entry.file_name()));
        } else {
            std::fs::copy(entry.path(), to.join(entry.file_name())).unwrap();
        }
    }
}

#[derive(Clone, Debug)]
enum Step {
    Send(u64),
    NodeBehavior(usize, u8),
    Wait(u64),
    Restart,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        5 => (1..60_u64).prop_map(Step::Send),
        4 => (0..3_usize, 0..8_u8).prop_map(|(node, behavior)| Step::NodeBehavior(node, behavior)),
        3 => (0..60_u64).prop_map(Step::Wait),
        1 => Just(Step::Restart),
    ];
    prop::collection::vec(step, 1..40)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(24))]
    #[test]
    fn through_failures_and_restarts_each_event_has_one_outcome_and_arrives_once(steps in steps()) {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        runtime.block_on(async {
            let dir = tempfile::tempdir().unwrap();
            let nodes = ["a:1", "b:1", "c:1"];
            let cluster = Cluster::of(&nodes);
            let mut config = config(dir.path());
            config.max_in_flight = 12;
            config.timeout = Duration::from_millis(60);
            config.spool.as_mut().unwrap().window = 3;
            let mut producer = start(&cluster, &config, 1).await;
            let (mut taken, mut tickets) = (0, Vec::new());
            for step in steps {
                match step {
                    Step::Send(count) => {
                        let sent = producer.send_within(events(count), NOW, Duration::from_millis(50)).await;
                        if let Ok(ticket) = sent {
                            taken += count;
                            tickets.push((count, ticket));
                        }
                    }
                    Step::NodeBehavior(node, behavior) => cluster.set(nodes[node], match behavior {
                        0 => NodeBehavior::Down,
                        1 => NodeBehavior::Hang,
                        2 => NodeBehavior::LoseAcks,
                        3 => NodeBehavior::Refuse(RefusalReason::OwnersDiffer, 3),
                        4 => NodeBehavior::CloseAfterAck,
                        5 => NodeBehavior::Slow(Duration::from_millis(20)),
                        _ => NodeBehavior::Normal,
                    }),
                    Step::Wait(ms) => tokio::time::sleep(Duration::from_millis(ms)).await,
                    Step::Restart => {
                        let totals = producer.close(Duration::from_millis(5)).await;
                        assert_sum(&totals);
                        assert_eq!(totals.given_up + totals.refused, 0, "{totals:?}");
                        for (count, ticket) in std::mem::take(&mut tickets) {
                            let outcome = ticket.await;
                            assert_eq!(outcome.accepted + outcome.undelivered_events(), count);
                            assert!(outcome.undelivered.iter().all(|block| block.why == DeliveryError::Spooled));
                        }
                        producer = start(&cluster, &config, 1).await;
                    }
                }
            }
            cluster.set_all(&NodeBehavior::Normal);
            let totals = producer.finish().await.unwrap();
            assert_sum(&totals);
            assert_eq!(totals.events + totals.recovered, totals.accepted);
            for (count, ticket) in tickets {
                assert_eq!(ticket.await.accepted, count);
            }
            assert_eq!(cluster.events(), taken);
        });
    }
}

#[tokio::test]
async fn a_spooled_batch_is_safe_without_a_cluster_and_survives_a_crash() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::of(&["a:1", "b:1"]);
    let mut config = config(dir.path());
    config.spool.as_mut().unwrap().spool_after = Duration::ZERO;
    let mut producer = start(&cluster, &config, 1).await;
    cluster.set_all(&NodeBehavior::Down);
    let mut tickets = Vec::new();
    for _ in 0..3 {
        let mut ticket = producer.try_send(events(100), NOW).unwrap();
        assert_eq!(ticket.safe().await, Ok(()));
        // Further calls return the same result.
        assert_eq!(ticket.safe().await, Ok(()));
        tickets.push(ticket);
    }
    // Dropping the producer simulates a crash: blocks in memory are lost.
    drop(producer);
    cluster.set_all(&NodeBehavior::Normal);
    let totals = start(&cluster, &config, 2).await.finish().await.unwrap();
    assert_eq!((totals.recovered, totals.accepted, cluster.events()), (300, 300, 300));
}

#[tokio::test]
async fn acknowledged_batches_are_safe_and_refused_ones_are_not() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::of(&["a:1"]);
    // Blocks are not spooled during the test.
    let mut config = config(dir.path());
    config.spool.as_mut().unwrap().spool_after = WAIT_TIMEOUT;
    let mut producer = start(&cluster, &config, 1).await;
    let mut ticket = producer.try_send(events(10), NOW).unwrap();
    assert_eq!(ticket.safe().await, Ok(()));
    assert_eq!(ticket.await.accepted, 10);
    cluster.set_all(&NodeBehavior::Refuse(RefusalReason::Malformed, 0));
    let mut ticket = producer.try_send(events(10), NOW).unwrap();
    assert!(matches!(ticket.safe().await, Err(DeliveryError::Refused { .. })));
    assert_eq!(ticket.await.undelivered_events(), 10);
    cluster.set_all(&NodeBehavior::Hang);
    let mut ticket = producer.try_send(events(10), NOW).unwrap();
    drop(producer);
    assert_eq!(ticket.safe().await, Err(DeliveryError::Abandoned));
}
