//! Delivery of blocks to a mock cluster, and the reported outcomes. Time is paused, so timeouts are exact.

#![allow(clippy::unwrap_used)]

use super::support;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use support::{Cluster, NOW, NodeBehavior, SHARDS, WAIT_TIMEOUT, event, events, events_of, placement, until};
use tidemark_client::{
    BatchConfig, Batcher, ClientError, DeliveryError, Producer, ProducerConfig, SendError, Totals,
};
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::time::{Clock, EventTime};
use tidemark_proto::v1::{Reason, RefusalReason};
use tokio::time::Instant;

const ID: ProducerId = ProducerId::from_u128(0xABCD);

fn config() -> ProducerConfig {
    ProducerConfig::new("http://a:1")
}

async fn connect(cluster: &Cluster, config: ProducerConfig) -> Producer {
    Producer::connect_with(config, ID, cluster.parts(1)).await.unwrap()
}

fn assert_sum(totals: &Totals) {
    assert_eq!(totals.events + totals.recovered, totals.settled(), "{totals:?}");
}

#[tokio::test(start_paused = true)]
async fn blocks_go_directly_to_the_owners_of_their_shards() {
    let cluster = Cluster::of(&["a:1", "b:1"]);
    let mut producer = connect(&cluster, config()).await;
    let outcome = producer.try_send(events(100), NOW).unwrap().await;
    assert_eq!((outcome.events, outcome.accepted, outcome.is_delivered()), (100, 100, true));
    let received = cluster.received();
    assert_eq!(received.len(), SHARDS as usize);
    for block in received {
        assert_eq!(block.node, ["a:1", "b:1"][block.shard as usize % 2], "{block:?}");
    }
    let totals = producer.finish().await.unwrap();
    assert_eq!((totals.accepted, totals.retries, cluster.events()), (100, 0, 100));
}

#[tokio::test(start_paused = true)]
async fn a_change_of_the_placement_moves_blocks_to_the_new_owners() {
    let cluster = Cluster::of(&["a:1", "b:1", "c:1"]);
    cluster.place(placement(&["a:1"]));
    let mut producer = connect(&cluster, config()).await;
    producer.try_send(events(100), NOW).unwrap().await;
    assert!(cluster.received().iter().all(|block| block.node == "a:1"));
    cluster.place(placement(&["b:1", "c:1"]));
    until("blocks go to the new owners", || {
        drop(producer.try_send(events(100), NOW));
        cluster.received().last().is_some_and(|block| block.node != "a:1")
    })
    .await;
    let before = cluster.received().len();
    producer.try_send(events(100), NOW).unwrap().await;
    for block in &cluster.received()[before..] {
        assert_eq!(block.node, ["b:1", "c:1"][block.shard as usize % 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn blocks_of_a_hanging_owner_go_to_the_next_one_and_others_are_not_delayed() {
    let cluster = Cluster::of(&["a:1", "b:1"]);
    cluster.set("b:1", NodeBehavior::Hang);
    let mut producer = connect(&cluster, config()).await;
    let started = Instant::now();
    let stuck = producer.try_send(events_of(1, 5), NOW).unwrap();
    for _ in 0..20 {
        assert_eq!(producer.try_send(events_of(0, 5), NOW).unwrap().await.accepted, 5);
    }
    assert!(started.elapsed() < Duration::from_millis(100), "{:?}", started.elapsed());
    assert_eq!(stuck.await.accepted, 5);
    // The timeout and the backoff.
    assert!(started.elapsed() < Duration::from_secs(11), "{:?}", started.elapsed());
    assert_eq!(producer.finish().await.unwrap().accepted, 105);
}

#[tokio::test(start_paused = true)]
async fn a_slow_owner_delays_only_its_own_blocks() {
    let cluster = Cluster::of(&["a:1", "b:1"]);
    cluster.set("b:1", NodeBehavior::Slow(Duration::from_secs(3)));
    let config = ProducerConfig { max_in_flight_per_node: 2, ..config() };
    let mut producer = connect(&cluster, config).await;
    let started = Instant::now();
    let slow: Vec<_> = (0..6).map(|_| producer.try_send(events_of(1, 1), NOW).unwrap()).collect();
    for _ in 0..20 {
        producer.try_send(events_of(0, 1), NOW).unwrap().await;
    }
    assert!(started.elapsed() < Duration::from_millis(100), "{:?}", started.elapsed());
    for ticket in slow {
        assert_eq!(ticket.await.accepted, 1);
    }
    // Two blocks at a time, and no retries.
    assert!(started.elapsed() >= Duration::from_secs(9), "{:?}", started.elapsed());
    let totals = producer.finish().await.unwrap();
    assert_eq!((totals.accepted, totals.duplicate, totals.retries), (26, 0, 0));
}

#[tokio::test(start_paused = true)]
async fn blocks_of_each_shard_have_consecutive_numbers_although_batches_do_not_reach_every_shard() {
    let cluster = Cluster::of(&["a:1", "b:1"]);
    let mut producer = connect(&cluster, config()).await;
    for round in 0..12 {
        let shards = if round % 4 == 0 { vec![0, 1] } else { vec![round % 2] };
        let events = shards.iter().flat_map(|&shard| events_of(shard, 2)).collect();
        assert!(producer.try_send(events, NOW).unwrap().await.is_delivered());
    }
    let seqs = cluster.seqs_by_shard();
    assert_eq!(seqs, BTreeMap::from([(0, (0..6).collect()), (1, (0..9).collect())]));
}

#[tokio::test(start_paused = true)]
async fn after_a_lost_acknowledgement_the_duplicate_counts_once() {
    let cluster = Cluster::of(&["a:1", "b:1"]);
    cluster.set("a:1", NodeBehavior::LoseAcks);
    let mut producer = connect(&cluster, config()).await;
    let outcome = producer.try_send(events_of(0, 7), NOW).unwrap().await;
    assert_eq!((outcome.accepted, outcome.duplicate), (7, 7));
    assert_eq!((cluster.events(), cluster.blocks()), (7, 1));
    let totals = producer.finish().await.unwrap();
    assert_eq!((totals.accepted, totals.duplicate, totals.retries), (7, 7, 1));
}

#[tokio::test(start_paused = true)]
async fn retries_back_off_and_all_blocks_arrive_although_the_stream_keeps_breaking() {
    let cluster = Cluster::of(&["a:1"]);
    cluster.set("a:1", NodeBehavior::Refuse(RefusalReason::Overloaded, 1));
    let mut producer = connect(&cluster, config()).await;
    let ticket = producer.try_send(events_of(0, 1), NOW).unwrap();
    tokio::time::sleep(Duration::from_secs(20)).await;
    let received = cluster.received();
    let pauses: Vec<Duration> = received.windows(2).map(|pair| pair[1].after - pair[0].after).collect();
    assert!(pauses[0] <= Duration::from_millis(60), "{pauses:?}");
    assert!(pauses[6..].iter().all(|pause| *pause >= Duration::from_millis(800)), "{pauses:?}");
    assert!(pauses.iter().all(|pause| *pause <= Duration::from_millis(2_010)), "{pauses:?}");
    // From now on, the node closes the stream after each block.
    cluster.set("a:1", NodeBehavior::CloseAfterAck);
    assert_eq!(ticket.await.accepted, 1);
    producer.send(events(100), NOW).await.unwrap();
    let totals = producer.finish().await.unwrap();
    assert_eq!((totals.accepted, cluster.events()), (101, 101));
}

#[tokio::test(start_paused = true)]
async fn a_permanent_refusal_is_in_the_ticket_an_error_and_the_totals() {
    let cluster = Cluster::of(&["a:1", "b:1"]);
    cluster.set("b:1", NodeBehavior::Refuse(RefusalReason::Malformed, 0));
    let mut producer = connect(&cluster, config()).await;
    let batch = [events_of(0, 3), events_of(1, 4)].concat();
    let outcome = producer.try_send(batch, NOW).unwrap().await;
    assert_eq!((outcome.events, outcome.accepted, outcome.undelivered_events()), (7, 3, 4));
    assert!(matches!(
        outcome.undelivered[0].why,
        DeliveryError::Refused { reason: RefusalReason::Malformed, .. }
    ));
    let error = producer.settle_ready().await.expect_err("a refusal");
    assert!(matches!(error, ClientError::Refused { reason: RefusalReason::Malformed, .. }), "{error}");
    producer.settle_ready().await.expect("it is reported once");
    let totals = producer.finish().await.unwrap();
    assert_eq!((totals.accepted, totals.refused), (3, 4));
    assert_sum(&totals);
}

#[tokio::test(start_paused = true)]
async fn a_caller_waits_for_its_timeout_and_gets_its_events_back() {
    let cluster = Cluster::of(&["a:1"]);
    let config = ProducerConfig { max_in_flight: 2, retry_for: WAIT_TIMEOUT, ..config() };
    let mut producer = connect(&cluster, config).await;
    cluster.set("a:1", NodeBehavior::Down);
    let _a = producer.try_send(events_of(0, 1), NOW);
    let _b = producer.try_send(events_of(0, 1), NOW);
    let started = Instant::now();
    let Err(SendError::Full { events: back, blocks: 2, .. }) = producer.try_send(events_of(0, 9), NOW) else {
        panic!("there is room?")
    };
    assert_eq!((back.len(), started.elapsed()), (9, Duration::ZERO));
    let within = Duration::from_millis(1_234);
    let error = producer.send_within(back, NOW, within).await.expect_err("no room");
    assert!(started.elapsed() - within < Duration::from_millis(5), "{:?}", started.elapsed());
    assert_eq!(error.into_events().len(), 9);
    assert_eq!(producer.totals().events, 2, "no event was accepted");
    // Once there is room, the same call succeeds, and the sequence numbers have no gap.
    cluster.set("a:1", NodeBehavior::Normal);
    let ticket = producer.send_within(events_of(0, 9), NOW, WAIT_TIMEOUT).await.unwrap();
    assert_eq!(ticket.await.accepted, 9);
    assert_eq!(cluster.seqs(), [0, 1, 2]);
}

#[tokio::test(start_paused = true)]
async fn without_a_spool_blocks_are_given_up_and_reported() {
    let cluster = Cluster::of(&["a:1", "b:1"]);
    let config = ProducerConfig { retry_for: Duration::from_secs(5), ..config() };
    let mut producer = connect(&cluster, config).await;
    cluster.set_all(&NodeBehavior::Down);
    let ticket = producer.try_send(events(50), NOW).unwrap();
    let error = producer.flush().await.expect_err("no node is up");
    assert!(matches!(error, ClientError::Unacknowledged { .. }), "{error}");
    let outcome = ticket.await;
    assert_eq!(outcome.undelivered_events(), 50);
    let DeliveryError::GivenUp { waited, last } = &outcome.undelivered[0].why else { panic!("{outcome:?}") };
    assert!((5..6).contains(&waited.as_secs()), "{waited:?}");
    assert!(last.contains("killed") || last.contains("refused"), "{last}");
    let totals = producer.close(Duration::ZERO).await;
    assert_eq!(totals.given_up, 50);
    assert_sum(&totals);
}

#[tokio::test(start_paused = true)]
async fn invalid_events_are_reported_with_their_positions_and_the_others_count() {
    let cluster = Cluster::of(&["a:1"]);
    let mut producer = connect(&cluster, config()).await;
    let batch = vec![event("/a"), event(""), event("/b"), event(&"x".repeat(3_000))];
    let outcome = producer.try_send(batch, NOW).unwrap().await;
    assert_eq!(outcome.rejected_at, [(1, Reason::MissingUrl), (3, Reason::UrlTooLong)]);
    assert_eq!((outcome.accepted, outcome.rejected_events()), (2, 2));
    let Err(SendError::Batch { events: back, .. }) = producer.try_send(vec![event("/"); 65_537], NOW) else {
        panic!("that many events?")
    };
    assert_eq!(back.len(), 65_537);
    let totals = producer.finish().await.unwrap();
    assert_eq!(totals.rejected[&Reason::MissingUrl], 1);
    assert_sum(&totals);
}

#[tokio::test(start_paused = true)]
async fn a_block_that_is_too_large_for_nodes_is_divided_by_the_producer() {
    let cluster = Cluster::of(&["a:1"]);
    let mut producer = connect(&cluster, config()).await;
    // Each event has its own long URL.
    let long = |page: u64| event(&format!("/{page}/{}", "x".repeat(2_000)));
    let outcome = producer.try_send((0..20_000).map(long).collect(), NOW).unwrap().await;
    assert_eq!(outcome.accepted, 20_000);
    let totals = producer.close(WAIT_TIMEOUT).await;
    assert_eq!((totals.refused, cluster.events()), (0, 20_000));
    assert_sum(&totals);
}

#[tokio::test(start_paused = true)]
async fn tickets_of_a_dropped_producer_report_that() {
    let cluster = Cluster::of(&["a:1"]);
    let mut producer = connect(&cluster, config()).await;
    cluster.set("a:1", NodeBehavior::Hang);
    let ticket = producer.try_send(vec![event("/a"), event("")], NOW).unwrap();
    drop(producer);
    let outcome = ticket.await;
    assert_eq!((outcome.events, outcome.undelivered_events(), outcome.rejected_events()), (2, 1, 1));
    assert_eq!(outcome.undelivered[0].why, DeliveryError::Abandoned);
}

#[tokio::test(start_paused = true)]
async fn configured_nodes_are_replaced_by_those_of_the_placement() {
    let cluster = Cluster::of(&["a:1", "b:1"]);
    let mut producer = connect(&cluster, config()).await;
    cluster.set("a:1", NodeBehavior::Down);
    // The watcher learns of the change from the other node.
    let mut without_a = placement(&["b:1"]);
    for owners in &mut without_a.owners {
        owners.writers = vec![0];
    }
    cluster.place(without_a);
    producer.send(events(100), NOW).await.unwrap();
    let totals = producer.finish().await.unwrap();
    assert_eq!(totals.accepted, 100);
    assert!(cluster.received().iter().all(|block| block.node == "b:1"));
}

#[tokio::test(start_paused = true)]
async fn the_same_seed_gives_the_same_run() {
    let mut runs = Vec::new();
    for _ in 0..2 {
        let cluster = Cluster::of(&["a:1", "b:1", "c:1"]);
        let mut producer = connect(&cluster, config()).await;
        for round in 0..30_u64 {
            let behavior = match round % 5 {
                0 => NodeBehavior::LoseAcks,
                1 => NodeBehavior::Refuse(RefusalReason::OwnersDiffer, 5),
                2 => NodeBehavior::Down,
                3 => NodeBehavior::Slow(Duration::from_millis(70)),
                _ => NodeBehavior::Normal,
            };
            cluster.set(["a:1", "b:1", "c:1"][round as usize % 3], behavior);
            producer.send(events(40), NOW).await.unwrap();
            tokio::time::sleep(Duration::from_millis(13 * round)).await;
        }
        cluster.set_all(&NodeBehavior::Normal);
        let totals = producer.finish().await.unwrap();
        assert_eq!((totals.accepted, cluster.events()), (1_200, 1_200));
        assert!(totals.retries > 0);
        runs.push((cluster.received(), totals));
    }
    assert_eq!(runs[0], runs[1]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn over_tcp_a_restarted_node_gets_the_blocks_of_its_shards_again() {
    let (cluster, addresses) = Cluster::listening(2).await;
    let config = ProducerConfig::new(format!("http://{}", addresses[0]));
    let mut producer = Producer::connect(config, ID).await.unwrap();
    producer.try_send(events(100), NOW).unwrap().await;
    for block in cluster.received() {
        assert_eq!(block.node, addresses[block.shard as usize % 2]);
    }
    cluster.set(&addresses[1], NodeBehavior::Down);
    let outcome = producer.send_within(events(100), NOW, WAIT_TIMEOUT).await.unwrap().await;
    assert_eq!(outcome.accepted, 100);
    cluster.set(&addresses[1], NodeBehavior::Normal);
    until("the node gets blocks again", || {
        drop(producer.try_send(events_of(1, 1), NOW));
        cluster.received().last().is_some_and(|block| block.node == addresses[1])
    })
    .await;
    let totals = producer.finish().await.unwrap();
    assert_eq!(totals.accepted, totals.events);
    assert_eq!(cluster.events(), totals.events);
}

#[tokio::test(start_paused = true)]
async fn invalid_and_unreachable_addresses_are_different_errors() {
    let cluster = Cluster::of(&["a:1"]);
    for address in ["a:1", "http://a", "ftp://a:1", "http://a:1/path"] {
        let error = Producer::connect_with(ProducerConfig::new(address), ID, cluster.parts(1)).await;
        assert!(matches!(error, Err(ClientError::Address { .. })), "{address}");
    }
    cluster.set("a:1", NodeBehavior::Down);
    let error = Producer::connect_with(config(), ID, cluster.parts(1)).await.expect_err("no node is up");
    let ClientError::Unreachable { address, message } = error else { panic!("{error}") };
    assert_eq!((address.as_str(), message.as_str()), ("http://a:1", "connection refused"));
}

struct FixedClock(EventTime);

impl Clock for FixedClock {
    fn now(&self) -> EventTime {
        self.0
    }
}

#[tokio::test(start_paused = true)]
async fn a_batcher_sends_full_and_old_batches() {
    let cluster = Cluster::of(&["a:1"]);
    let producer = connect(&cluster, config()).await;
    let config = BatchConfig { events: 10, ..BatchConfig::default() };
    let mut batcher = Batcher::new(producer, config, Arc::new(FixedClock(NOW)));
    for n in 0..9 {
        assert!(batcher.push(event(&format!("/{n}"))).await.unwrap().is_none());
    }
    let outcome = batcher.push(event("/9")).await.unwrap().expect("the batch is full").await;
    assert_eq!(outcome.accepted, 10);
    let started = Instant::now();
    batcher.push(event("/10")).await.unwrap();
    batcher.due().await;
    assert!(started.elapsed() >= Duration::from_millis(50) && started.elapsed() < Duration::from_millis(55));
    let outcome = batcher.send().await.unwrap().expect("it is due").await;
    assert_eq!((outcome.accepted, batcher.waiting()), (1, 0));
    batcher.push(event("/11")).await.unwrap();
    let totals = batcher.close(WAIT_TIMEOUT).await.unwrap();
    assert_eq!((totals.accepted, cluster.events()), (12, 12));
}

#[tokio::test(start_paused = true)]
async fn a_batcher_without_room_keeps_its_batch_and_returns_the_next_event() {
    let cluster = Cluster::of(&["a:1"]);
    let producer = connect(&cluster, ProducerConfig { max_in_flight: 1, ..config() }).await;
    cluster.set("a:1", NodeBehavior::Down);
    let config = BatchConfig { events: 2, ..BatchConfig::default() };
    let mut batcher = Batcher::new(producer, config, Arc::new(FixedClock(NOW)));
    let mut taken = 0;
    let started = Instant::now();
    let back = loop {
        match batcher.push(event("/a")).await {
            Ok(_) => taken += 1,
            Err(error) => break error.into_events(),
        }
    };
    assert_eq!((taken, back.len(), batcher.waiting()), (4, 1, 2));
    // Two pushes waited for room.
    assert!(started.elapsed() < Duration::from_millis(220), "{:?}", started.elapsed());
    cluster.set("a:1", NodeBehavior::Normal);
    let totals = batcher.close(WAIT_TIMEOUT).await.unwrap();
    assert_eq!((totals.accepted, cluster.events()), (4, 4));
}
