//! Several owners per shard: no event is lost and answers stay complete while nodes fail, return, join and leave.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

use bytes::Bytes;
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tidemark_client::{Producer, ProducerConfig};
use tidemark_model::cluster::member::{MemberState, View};
use tidemark_model::cluster::placement::Replication;
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_node::NodeConfig;
use tidemark_proto::v1;
use tidemark_proto::v1::admin_client::AdminClient;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::in_process::{Cluster, TestClock};

const SITE: &str = "example.com";

fn clock() -> Arc<TestClock> {
    TestClock::at(EventTime::parse_rfc3339("2026-11-22T12:03:00Z").unwrap())
}

async fn cluster(nodes: usize, clock: &Arc<TestClock>) -> Cluster {
    cluster_with(nodes, clock, |_| {}).await
}

async fn cluster_with(nodes: usize, clock: &Arc<TestClock>, change: impl Fn(&mut NodeConfig)) -> Cluster {
    Cluster::start(nodes, 16, clock.clone(), |node, _| {
        node.replication = Replication::DEFAULT;
        change(node);
    })
    .await
}

/// Producer of numbered events. Each has a URL of its own.
struct Sender {
    producer: Producer,
    sent: u64,
}

impl Sender {
    async fn to(cluster: &Cluster, node: usize) -> Self {
        Self::as_producer(cluster, node, 5).await
    }

    async fn as_producer(cluster: &Cluster, node: usize, id: u128) -> Self {
        let config = ProducerConfig::new(cluster.url(node));
        Self { producer: Producer::connect(config, ProducerId::from_u128(id)).await.unwrap(), sent: 0 }
    }

    /// Sends `events` events, and waits until they are acknowledged.
    async fn send(&mut self, events: u64, now: EventTime) {
        let event = |n: u64| v1::Event {
            site: Bytes::from_static(SITE.as_bytes()),
            url: format!("/{n}").into(),
            visitor_hash: n + 1,
            time_ms: now.as_unix_ms(),
            ..Default::default()
        };
        self.producer.send((self.sent..self.sent + events).map(event).collect(), now).await.unwrap();
        self.producer.flush().await.unwrap();
        self.sent += events;
        let totals = self.producer.totals();
        assert_eq!(totals.accepted, self.sent, "{totals:?}");
    }
}

async fn answer(cluster: &Cluster) -> Value {
    cluster.http.query(json!({"site": SITE, "from": "-1h"})).await
}

async fn assert_complete(cluster: &Cluster, views: u64) {
    let answer = answer(cluster).await;
    assert_eq!(
        (&answer["facts"]["complete"], &answer["rows"][0][0]),
        (&json!(true), &json!(views)),
        "{answer}"
    );
}

/// Waits until all owners of a shard have the same data, and no node has data of other shards.
async fn until_repaired(cluster: &Cluster, owned: u64) {
    cluster
        .until_within(WAIT_TIMEOUT, "all owners have everything", |cluster| {
            let ready = cluster.metric("tidemark_shards_ready");
            ready == owned && cluster.metric("tidemark_shards_owned") == owned
        })
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_node_costs_no_event_and_no_answer() {
    let clock = clock();
    let mut cluster = cluster(3, &clock).await;
    let mut sender = Sender::to(&cluster, 0).await;
    sender.send(1_000, clock.now()).await;
    assert_complete(&cluster, 1_000).await;

    cluster.lose_node(2).await;
    let lost = Instant::now();
    // Others answer for its shards immediately.
    assert_complete(&cluster, 1_000).await;
    // They also accept events for these shards.
    sender.send(1_000, clock.now()).await;
    assert_complete(&cluster, 2_000).await;
    assert!(lost.elapsed() < Duration::from_secs(20), "{:?}", lost.elapsed());
    cluster.until_active(0, 2).await;
    cluster.until_active(1, 2).await;

    // Each of the two nodes has all data.
    assert_complete(&cluster, 2_000).await;
    cluster.lose_node(1).await;
    // Both owners of some shards failed without a hand-over, so data may be missing. The coordinator detects this after a moment.
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        let answer = answer(&cluster).await;
        assert_eq!(answer["rows"][0][0], json!(2_000), "{answer}");
        if answer["facts"]["complete"] == false {
            assert!(answer["facts"]["missing"].to_string().contains("n1"), "{answer}");
            break;
        }
        assert!(Instant::now() < deadline, "{answer}");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_comes_back_names_the_one_that_was_there_until_it_returns_or_is_given_up() {
    let clock = clock();
    let mut cluster = cluster(2, &clock).await;
    let mut sender = Sender::to(&cluster, 0).await;
    sender.send(100, clock.now()).await;
    cluster.lose_node(1).await;
    sender.send(100, clock.now()).await;
    cluster.lose_node(0).await;
    cluster.start_node(1).await;
    let partial = answer(&cluster).await;
    assert_eq!(
        (&partial["rows"][0][0], &partial["facts"]["complete"]),
        (&json!(100), &json!(false)),
        "{partial}"
    );
    let missing = partial["facts"]["missing"].to_string();
    assert!(missing.contains("may lack events of n0, which is missing"), "{missing}");
    let later = json!({"site": SITE, "from": "2026-11-22T12:30:00Z", "to": "2026-11-22T13:00:00Z"});
    clock.set(clock.now().plus(Duration::from_secs(3_600)));
    assert_eq!(cluster.http.query(later).await["facts"]["complete"], true, "n1 gets all later events");

    let mut admin = AdminClient::connect(cluster.url(1)).await.unwrap();
    let present = admin.forget(v1::ForgetRequest { node: "n1".into() }).await.unwrap_err();
    assert!(present.message().contains("tidemark drain"), "{present}");
    admin.forget(v1::ForgetRequest { node: "n0".into() }).await.unwrap();
    let day = json!({"site": SITE, "from": "2026-11-22T00:00:00Z", "to": "2026-11-22T13:00:00Z"});
    let given_up = cluster.http.query(day.clone()).await;
    assert_eq!(
        (&given_up["rows"][0][0], &given_up["facts"]["complete"]),
        (&json!(100), &json!(true)),
        "{given_up}"
    );
    cluster.start_node(0).await;
    let all = cluster.http.query(day).await;
    assert_eq!((&all["rows"][0][0], &all["facts"]["complete"]), (&json!(200), &json!(true)), "{all}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_that_comes_back_gets_what_it_missed() {
    let clock = clock();
    let mut cluster = cluster(2, &clock).await;
    let mut sender = Sender::to(&cluster, 0).await;
    sender.send(500, clock.now()).await;
    cluster.lose_node(1).await;
    sender.send(500, clock.now()).await;
    cluster.start_node(1).await;
    until_repaired(&cluster, 32).await;
    sender.send(500, clock.now()).await;
    // Only the returned node is left to answer for what it missed.
    cluster.lose_node(0).await;
    assert_complete(&cluster, 1_500).await;
    assert!(cluster.metric("tidemark_repair_blocks_pulled_total") > 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leaving_node_hands_over_even_if_it_is_the_only_owner() {
    let clock = clock();
    let mut cluster = cluster_with(2, &clock, |node| node.replication = Replication::ONE).await;
    let mut sender = Sender::to(&cluster, 0).await;
    sender.send(1_000, clock.now()).await;
    cluster.stop_node(1).await;
    assert_complete(&cluster, 1_000).await;
    sender.send(1_000, clock.now()).await;
    assert_complete(&cluster, 2_000).await;
    cluster.start_node(1).await;
    assert_complete(&cluster, 2_000).await;
    cluster.stop_node(0).await;
    assert_complete(&cluster, 2_000).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nodes_that_stop_together_do_not_wait_for_each_other() {
    let clock = clock();
    let mut cluster = cluster(3, &clock).await;
    let mut sender = Sender::to(&cluster, 0).await;
    sender.send(500, clock.now()).await;
    let begun = Instant::now();
    cluster.stop_all_nodes().await;
    assert!(begun.elapsed() < NodeConfig::default().drain_timeout / 2, "{:?}", begun.elapsed());
    for node in 0..3 {
        cluster.start_node(node).await;
    }
    cluster.http.until_complete().await;
    assert_complete(&cluster, 500).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_is_restarted_and_nothing_is_lost_or_doubled() {
    let clock = clock();
    let mut cluster = cluster(3, &clock).await;
    let mut sender = Sender::to(&cluster, 1).await;
    for node in [0, 1, 2, 0] {
        sender.send(300, clock.now()).await;
        cluster.stop_node(node).await;
        sender.send(300, clock.now()).await;
        assert_complete(&cluster, sender.sent).await;
        cluster.start_node(node).await;
        assert_complete(&cluster, sender.sent).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn without_enough_owners_events_are_refused() {
    let clock = clock();
    let mut cluster = cluster_with(2, &clock, |node| node.min_owners = 2.try_into().unwrap()).await;
    let mut sender = Sender::to(&cluster, 0).await;
    sender.send(100, clock.now()).await;
    cluster.lose_node(1).await;
    cluster.until_active(0, 1).await;
    let event = json!([{"site": SITE, "url": "/x", "visitor": "v"}]).to_string();
    let (status, reply) = cluster.http.post("/v1/events", event.clone()).await;
    assert_eq!(status, 503, "{reply}");
    assert!(reply["message"].as_str().unwrap().contains("min_owners"), "{reply}");
    cluster.start_node(1).await;
    let (status, reply) = cluster.http.post("/v1/events", event).await;
    assert_eq!((status, &reply["accepted"]), (200, &json!(1)), "{reply}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_owner_flushes_and_all_trim() {
    let clock = clock();
    let mut cluster = cluster_with(3, &clock, |node| node.settle = Duration::from_millis(100)).await;
    let mut sender = Sender::to(&cluster, 0).await;
    sender.send(1_000, clock.now()).await;
    let in_journals = |cluster: &Cluster| cluster.metric("tidemark_journal_blocks");
    cluster.until("all owners have the blocks", |cluster| in_journals(cluster) == 2 * 16).await;
    clock.set(clock.now().plus(Duration::from_secs(600)));
    cluster.until("all journals are empty", |cluster| cluster.metric("tidemark_journal_blocks") == 0).await;
    let committed = cluster.metric("tidemark_committed_rows_total");
    assert!((1_000..1_200).contains(&committed), "{committed} rows of 1,000 events were committed");
    assert_complete(&cluster, 1_000).await;
    for node in 0..3 {
        cluster.stop_node(node).await;
    }
    for node in 0..3 {
        cluster.start_node(node).await;
    }
    assert_complete(&cluster, 1_000).await;
}

/// Repeats a query until both nodes are active, own their shards, and nothing is missing. Until then, every complete answer must have at
/// least `before` views, and `all` views if the coordinator already knew both nodes.
async fn assert_never_lacking(cluster: &Cluster, before: u64, all: u64) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        let has_met = are_active(&cluster.seen_by_coordinator.borrow());
        let answer = answer(cluster).await;
        let is_complete = answer["facts"]["complete"] == true;
        let views = answer["rows"][0][0].as_u64();
        let least = if has_met { all } else { before };
        assert!(!is_complete || views >= Some(least), "{least} were acknowledged: {answer}");
        if has_met && is_complete && cluster.metric("tidemark_shards_ready") == 16 {
            return;
        }
        assert!(Instant::now() < deadline, "{answer}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_node_whose_first_gossip_is_lost_does_not_answer_before_it_is_in_sync() {
    let clock = clock();
    let mut cluster = cluster_with(1, &clock, |node| node.replication = Replication::ONE).await;
    let mut sender = Sender::to(&cluster, 0).await;
    for _ in 0..40 {
        sender.send(2_000, clock.now()).await;
    }
    let late = cluster.add_node();
    // The node serves and joins, but sees no other member.
    let gossip = cluster.begin_gated(late, None).await;
    assert_eq!(states(&cluster.view(late).borrow()), [MemberState::Joining]);
    gossip.open();
    assert_never_lacking(&cluster, sender.sent, sender.sent).await;
    assert!(cluster.metric("tidemark_repair_blocks_pulled_total") > 0, "it owns some shards");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_of_a_node_that_started_alone_are_reported_as_missing_until_it_is_in_sync() {
    let clock = clock();
    let mut cluster = cluster_with(1, &clock, |node| node.replication = Replication::ONE).await;
    let mut sender = Sender::to(&cluster, 0).await;
    sender.send(2_000, clock.now()).await;
    let late = cluster.add_node();
    let gossip = cluster.begin_gated(late, None).await;
    // The node waits for others for a while and refuses events. Then it starts as a cluster of its own.
    let mut taken_alone = Sender::as_producer(&cluster, late, 6).await;
    taken_alone.send(2_000, clock.now()).await;
    assert_eq!(states(&cluster.view(late).borrow()), [MemberState::Active]);
    for _ in 1..40 {
        taken_alone.send(2_000, clock.now()).await;
    }
    gossip.open();
    assert_never_lacking(&cluster, sender.sent, sender.sent + taken_alone.sent).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn answers_name_a_node_that_started_alone_while_it_cannot_be_compared() {
    let clock = clock();
    let mut cluster = cluster(1, &clock).await;
    let mut sender = Sender::to(&cluster, 0).await;
    sender.send(2_000, clock.now()).await;
    assert_complete(&cluster, 2_000).await;
    let late = cluster.add_node();
    // No server listens at the advertised address, so no other node can get the events.
    let gossip = cluster.begin_gated(late, Some("127.0.0.1:1")).await;
    cluster.until_active(late, 1).await;
    Sender::as_producer(&cluster, late, 6).await.send(1_000, clock.now()).await;
    assert_complete(&cluster, 2_000).await;
    gossip.open();
    until_all_active(&cluster).await;
    // Each shard has an owner that answers.
    let answer = answer(&cluster).await;
    assert_eq!(
        (&answer["facts"]["complete"], &answer["rows"][0][0]),
        (&json!(false), &json!(2_000)),
        "{answer}"
    );
    assert!(
        answer["facts"]["missing"].to_string().contains("events of n1, which has not been compared"),
        "{answer}"
    );
}

fn states(view: &View) -> Vec<MemberState> {
    view.nodes().map(|node| node.state).collect()
}

async fn until_all_active(cluster: &Cluster) {
    cluster.until("both nodes are active", |cluster| are_active(&cluster.seen_by_coordinator.borrow())).await;
}

fn are_active(view: &View) -> bool {
    view.nodes().count() == 2 && view.nodes().all(|node| node.state == MemberState::Active)
}
