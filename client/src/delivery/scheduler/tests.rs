use super::*;
use crate::placement::routes::Routes;
use bytes::Bytes;
use proptest::prelude::*;

const MS: Duration = Duration::from_millis(1);

fn config() -> SchedulerConfig {
    SchedulerConfig {
        stream: StreamLimits { blocks: 2, bytes: 1 << 20 },
        timeout: 1_000 * MS,
        retry_for: 5_000 * MS,
        backoff: Backoff::default(),
        spool: None,
    }
}

fn with_spool(window: usize) -> SchedulerConfig {
    SchedulerConfig { spool: Some(SpoolRules { after: 2_000 * MS, window }), ..config() }
}

fn block(seq: u64, shard: u32) -> v1::Block {
    v1::Block { seq, shard, event_count: 10, columns: Bytes::from_static(b"columns"), ..Default::default() }
}

fn key(seq: u64, shard: u32) -> BlockKey {
    BlockKey { batch: seq, shard, seq }
}

/// Returns routes for two shards. Node `a` is the first owner of shard 0, and `b` of shard 1. Each is the second owner of the other.
fn routes() -> Arc<Routes> {
    let node = |address: &str| v1::Member { address: address.to_owned(), ..Default::default() };
    let owners = |writers| v1::Owners { writers, settled: 2 };
    let reply = v1::PlacementReply {
        shard_count: 2,
        replication: 2,
        nodes: vec![node("a:1"), node("b:1"), node("c:1")],
        owners: vec![owners(vec![0, 1]), owners(vec![1, 0])],
        ..v1::PlacementReply::default()
    };
    Arc::new(Routes::of(&reply, &[], None).unwrap())
}

struct Fixture {
    scheduler: DeliveryScheduler,
    now: Instant,
}

impl Fixture {
    fn new(config: SchedulerConfig) -> Self {
        let now = Instant::now();
        Self { scheduler: DeliveryScheduler::new(config, routes(), 1, now), now }
    }

    fn add(&mut self, block: v1::Block) {
        self.scheduler.add(block.seq, block, 7, self.now);
    }

    /// Advances the time, and returns descriptions of the resulting actions.
    fn after(&mut self, by: Duration) -> Vec<String> {
        self.now += by;
        self.scheduler.advance(self.now);
        self.scheduler.take_actions().iter().map(describe).collect()
    }

    fn acknowledge(&mut self, from: &str, seq: u64, shard: u32) {
        let ack = v1::BlockAck { seq, shard, accepted: 10, ..Default::default() };
        self.scheduler.acknowledged(from, ack, self.now);
    }

    fn refuse(&mut self, from: &str, seq: u64, shard: u32, reason: RefusalReason, retry_after_ms: u32) {
        let refused =
            v1::Refusal { reason: reason.into(), retry_after_ms, message: "no".to_owned(), limit: None };
        self.scheduler.acknowledged(
            from,
            v1::BlockAck { seq, shard, refused: Some(refused), ..Default::default() },
            self.now,
        );
    }

    fn close_stream(&mut self, address: &str) {
        self.scheduler.stream_closed(address, "gone", self.now);
    }
}

fn describe(action: &Action) -> String {
    let name = |key: &BlockKey| format!("{}/{}", key.seq, key.shard);
    match action {
        Action::Send { address, block, is_retry } => {
            format!(
                "send {} {address}{}",
                name(&key(block.seq, block.shard)),
                if *is_retry { " again" } else { "" }
            )
        }
        Action::CloseStream { address } => format!("close {address}"),
        Action::Spool { key, .. } => format!("spool {}", name(key)),
        Action::Spooled { .. } => "spooled".to_owned(),
        Action::Copy { .. } => "copy".to_owned(),
        Action::Unspool { key } => format!("unspool {}", name(key)),
        Action::Completed { key, outcome: BlockOutcome::Acknowledged { .. }, .. } => {
            format!("acknowledged {}", name(key))
        }
        Action::Completed { key, outcome: BlockOutcome::Undelivered(error), .. } => {
            let error = match error {
                DeliveryError::Refused { .. } => "refused",
                DeliveryError::GivenUp { .. } => "given up",
                DeliveryError::Spooled => "left on disk",
                DeliveryError::Unreadable(_) => "unreadable",
                DeliveryError::Abandoned => "abandoned",
            };
            format!("{error} {}", name(key))
        }
    }
}

#[test]
fn blocks_that_can_neither_be_delivered_nor_written_to_disk_are_reported_until_one_of_both_succeeds() {
    let rules = SpoolRules { after: Duration::ZERO, window: 9 };
    let mut fixture = Fixture::new(SchedulerConfig { spool: Some(rules), ..config() });
    let fail_to_write = |fixture: &mut Fixture, seq| {
        fixture.scheduler.spooled(key(seq, 0), Err("the spool is full".to_owned()), fixture.now);
    };
    // Nodes acknowledge, so a full disk does not matter.
    fixture.add(block(0, 0));
    fixture.after(MS);
    fail_to_write(&mut fixture, 0);
    fixture.after(100 * MS);
    assert_eq!(fixture.scheduler.blocked_by(), None);
    fixture.acknowledge("a:1", 0, 0);
    // They no longer do.
    fixture.add(block(1, 0));
    assert!(fixture.after(1_000 * MS).contains(&"spool 1/0".to_owned()));
    fail_to_write(&mut fixture, 1);
    fixture.after(Duration::ZERO);
    assert_eq!(fixture.scheduler.blocked_by().as_deref(), Some("the spool is full"));
    // The disk has room again.
    assert!(fixture.after(1_000 * MS).contains(&"spool 1/0".to_owned()));
    assert!(fixture.scheduler.blocked_by().is_some(), "the write has not succeeded yet");
    fixture.scheduler.spooled(key(1, 0), Ok(()), fixture.now);
    fixture.after(Duration::ZERO);
    assert_eq!(fixture.scheduler.blocked_by(), None);
}

#[test]
fn without_a_relay_blocks_go_to_the_first_owner_of_their_shard() {
    let mut fixture = Fixture::new(config());
    fixture.add(block(0, 0));
    fixture.add(block(0, 1));
    assert_eq!(fixture.after(MS), ["send 0/0 a:1", "send 0/1 b:1"]);
    fixture.acknowledge("a:1", 0, 0);
    assert_eq!(fixture.after(MS), ["acknowledged 0/0"]);
}

/// Returns a scheduler whose relay is `b`, because `a` is suspect. `c` owns both shards.
fn with_relay() -> Fixture {
    let nodes = ["a:1", "b:1", "c:1"].map(|address| v1::Member {
        address: address.to_owned(),
        state: "active".to_owned(),
        doubtful: address == "a:1",
        ..Default::default()
    });
    let owners = vec![v1::Owners { writers: vec![2], settled: 1 }; 2];
    let reply = v1::PlacementReply { shard_count: 2, nodes: nodes.to_vec(), owners, ..Default::default() };
    let mut fixture = Fixture::new(config());
    fixture.scheduler.set_routes(Arc::new(Routes::of(&reply, &[], None).unwrap()));
    fixture
}

#[test]
fn small_blocks_go_through_the_relay_until_its_stream_is_full() {
    let mut fixture = with_relay();
    for block in [block(0, 0), block(0, 1), block(1, 0)] {
        fixture.add(block);
    }
    assert_eq!(fixture.after(MS), ["send 0/0 b:1", "send 0/1 b:1", "send 1/0 c:1"]);
}

#[test]
fn bytes_beyond_the_limit_of_the_relay_go_to_their_owners() {
    let mut fixture = with_relay();
    for (seq, bytes) in (0..).zip([relay::RELAY_BYTES - 1, 2, 1]) {
        fixture.scheduler.add(seq, block(seq, 0), bytes, fixture.now);
    }
    assert_eq!(fixture.after(MS), ["send 0/0 b:1", "send 1/0 c:1", "send 2/0 b:1"]);
}

#[test]
fn a_slow_relay_gets_no_further_blocks_for_a_while() {
    let mut fixture = with_relay();
    fixture.add(block(0, 0));
    fixture.after(MS);
    fixture.add(block(1, 0));
    assert_eq!(fixture.after(relay::SLOW_AFTER), ["send 1/0 c:1"]);
    fixture.acknowledge("b:1", 0, 0);
    fixture.acknowledge("c:1", 1, 0);
    fixture.after(relay::RELAY_PAUSE - 2 * MS);
    for (seq, expected) in [(2, "send 2/0 c:1"), (3, "send 3/0 b:1")] {
        fixture.add(block(seq, 0));
        assert_eq!(fixture.after(MS), [expected]);
    }
}

#[test]
fn over_a_quota_blocks_go_to_their_owners_for_a_while() {
    let mut fixture = with_relay();
    fixture.add(block(0, 0));
    fixture.after(MS);
    fixture.refuse("b:1", 0, 0, RefusalReason::OverQuota, 100);
    fixture.add(block(1, 0));
    assert_eq!(fixture.after(100 * MS), ["send 0/0 c:1 again", "send 1/0 c:1"]);
    fixture.acknowledge("c:1", 0, 0);
    fixture.acknowledge("c:1", 1, 0);
    fixture.after(relay::QUOTA_PAUSE);
    fixture.add(block(2, 0));
    assert_eq!(fixture.after(MS), ["send 2/0 b:1"]);
}

#[test]
fn a_full_stream_delays_only_its_own_blocks_and_continues_in_order() {
    let mut fixture = Fixture::new(config());
    for seq in 0..4 {
        fixture.add(block(seq, 0));
    }
    fixture.add(block(9, 1));
    assert_eq!(fixture.after(MS), ["send 0/0 a:1", "send 1/0 a:1", "send 9/1 b:1"]);
    fixture.acknowledge("a:1", 1, 0);
    assert_eq!(fixture.after(MS), ["acknowledged 1/0", "send 2/0 a:1"]);
}

#[test]
fn blocks_of_a_broken_stream_go_to_the_next_owner_and_so_do_new_ones() {
    let mut fixture = Fixture::new(config());
    fixture.add(block(0, 0));
    fixture.after(MS);
    fixture.close_stream("a:1");
    fixture.add(block(1, 0));
    assert_eq!(fixture.after(Duration::ZERO), ["send 1/0 b:1"]);
    assert_eq!(fixture.after(50 * MS), ["send 0/0 b:1 again"]);
}

#[test]
fn a_single_block_tests_a_broken_stream_while_others_go_to_other_nodes() {
    let mut fixture = Fixture::new(config());
    fixture.add(block(0, 0));
    fixture.after(MS);
    fixture.close_stream("a:1");
    fixture.after(50 * MS);
    fixture.add(block(1, 0));
    fixture.add(block(2, 0));
    assert_eq!(fixture.after(MS), ["send 1/0 a:1", "send 2/0 b:1"]);
    fixture.acknowledge("a:1", 1, 0);
    fixture.add(block(3, 0));
    fixture.add(block(4, 0));
    assert_eq!(fixture.after(MS), ["acknowledged 1/0", "send 3/0 a:1", "send 4/0 a:1"]);
}

#[test]
fn an_overloaded_node_is_tried_again_and_one_that_cannot_reach_the_owners_is_skipped() {
    for (reason, next) in [
        (RefusalReason::Overloaded, "a:1"),
        (RefusalReason::OwnersDiffer, "b:1"),
        (RefusalReason::OwnerUnavailable, "b:1"),
    ] {
        let mut fixture = Fixture::new(config());
        fixture.add(block(0, 0));
        fixture.after(MS);
        fixture.refuse("a:1", 0, 0, reason, 300);
        assert!(fixture.after(299 * MS).is_empty());
        assert_eq!(fixture.after(MS), [format!("send 0/0 {next} again")]);
    }
}

#[test]
fn a_permanent_refusal_completes_the_block() {
    let mut fixture = Fixture::new(config());
    fixture.add(block(0, 0));
    fixture.after(MS);
    fixture.refuse("a:1", 0, 0, RefusalReason::Malformed, 0);
    assert_eq!(fixture.after(MS), ["refused 0/0"]);
    assert!(fixture.scheduler.is_empty());
}

#[test]
fn a_silent_stream_is_closed_and_a_single_late_block_moves_alone() {
    let mut fixture = Fixture::new(config());
    fixture.add(block(0, 0));
    fixture.add(block(1, 0));
    fixture.after(Duration::ZERO);
    assert!(fixture.after(900 * MS).is_empty());
    fixture.acknowledge("a:1", 1, 0);
    // The node acknowledges other blocks, so only this one goes to another node, after its backoff.
    assert_eq!(fixture.after(100 * MS), ["acknowledged 1/0"]);
    assert_eq!(fixture.after(50 * MS), ["send 0/0 b:1 again"]);
    fixture.acknowledge("b:1", 0, 0);
    fixture.add(block(2, 0));
    fixture.after(Duration::ZERO);
    assert_eq!(fixture.after(1_000 * MS), ["close a:1"]);
}

#[test]
fn a_new_placement_moves_waiting_blocks() {
    let mut fixture = Fixture::new(config());
    for seq in 0..3 {
        fixture.add(block(seq, 0));
    }
    assert_eq!(fixture.after(MS), ["send 0/0 a:1", "send 1/0 a:1"]);
    let node = |address: &str| v1::Member { address: address.to_owned(), ..Default::default() };
    let owners = v1::Owners { writers: vec![1], settled: 1 };
    let reply = v1::PlacementReply {
        shard_count: 2,
        replication: 1,
        nodes: vec![node("a:1"), node("d:1")],
        owners: vec![owners.clone(), owners],
        ..v1::PlacementReply::default()
    };
    fixture.scheduler.set_routes(Arc::new(Routes::of(&reply, &[], None).unwrap()));
    assert_eq!(fixture.after(MS), ["send 2/0 d:1"]);
}

#[test]
fn without_a_spool_a_block_is_given_up_after_its_time_and_not_before() {
    let mut fixture = Fixture::new(config());
    fixture.add(block(0, 0));
    let mut all = Vec::new();
    for _ in 0..4_990 {
        let actions = fixture.after(MS);
        for sent in actions.iter().filter(|done| done.starts_with("send")) {
            fixture.close_stream(sent.split(' ').nth(2).unwrap());
        }
        all.extend(actions);
    }
    assert!(all.iter().all(|done| done.starts_with("send")), "{all:?}");
    // The backoff doubles, so each of the three nodes gets about ten attempts at most.
    assert!((5..30).contains(&all.len()), "{all:?}");
    let end: Vec<String> =
        (0..1_500).flat_map(|_| fixture.after(MS)).filter(|done| done.starts_with("given")).collect();
    assert_eq!(end, ["given up 0/0"]);
    assert!(fixture.scheduler.is_empty());
}

#[test]
fn a_block_that_waits_too_long_is_spooled_once_and_deleted_after_its_acknowledgement() {
    let mut fixture = Fixture::new(with_spool(1));
    fixture.add(block(0, 0));
    fixture.after(MS);
    fixture.close_stream("a:1");
    fixture.after(100 * MS);
    assert!(fixture.after(1_800 * MS).contains(&"close b:1".to_owned()));
    assert!(fixture.after(100 * MS).contains(&"spool 0/0".to_owned()));
    fixture.scheduler.spooled(key(0, 0), Ok(()), fixture.now);
    assert!(fixture.after(MS).contains(&"spooled".to_owned()));
    fixture.acknowledge("c:1", 0, 0);
    assert_eq!(fixture.after(MS), ["unspool 0/0", "acknowledged 0/0"]);
    assert!(fixture.scheduler.is_empty());
}

#[test]
fn a_block_that_is_acknowledged_while_it_is_written_is_deleted_afterwards() {
    let mut fixture = Fixture::new(with_spool(1));
    fixture.add(block(0, 0));
    fixture.after(MS);
    fixture.scheduler.close(fixture.now);
    assert_eq!(fixture.after(MS), ["spool 0/0"]);
    fixture.acknowledge("a:1", 0, 0);
    assert_eq!(fixture.after(MS), ["acknowledged 0/0"]);
    assert!(!fixture.scheduler.is_drained());
    fixture.scheduler.spooled(key(0, 0), Ok(()), fixture.now);
    assert_eq!(fixture.after(MS), ["unspool 0/0"]);
    assert!(fixture.scheduler.is_drained() && fixture.scheduler.is_empty());
}

#[test]
fn if_callers_wait_for_room_without_acknowledgements_all_blocks_are_spooled_oldest_first() {
    let mut fixture = Fixture::new(with_spool(1));
    for seq in 0..4 {
        fixture.add(block(seq, 0));
    }
    fixture.after(MS);
    fixture.scheduler.request_room();
    assert!(fixture.after(100 * MS).is_empty());
    assert_eq!(fixture.after(100 * MS), ["spool 0/0", "spool 1/0", "spool 2/0", "spool 3/0"]);
    for seq in 0..4 {
        fixture.scheduler.spooled(key(seq, 0), Ok(()), fixture.now);
    }
    // Two are still in flight. Of the others, one may stay in memory.
    assert!(fixture.scheduler.blocks_to_load().is_empty());
    fixture.acknowledge("a:1", 0, 0);
    fixture.acknowledge("a:1", 1, 0);
    fixture.after(MS);
    assert_eq!(fixture.scheduler.blocks_to_load(), [key(2, 0)]);
    fixture.scheduler.loaded(key(2, 0), Ok(block(2, 0)), fixture.now);
    assert_eq!(fixture.after(MS), ["send 2/0 a:1"]);
}

#[test]
fn with_a_full_disk_further_blocks_stay_in_memory() {
    let mut fixture = Fixture::new(with_spool(0));
    for seq in 0..3 {
        fixture.add(block(seq, 0));
    }
    fixture.after(MS);
    fixture.close_stream("a:1");
    fixture.scheduler.request_room();
    let written: Vec<String> =
        fixture.after(300 * MS).into_iter().filter(|done| done.starts_with("spool ")).collect();
    assert_eq!(written, ["spool 0/0", "spool 1/0", "spool 2/0"]);
    fixture.scheduler.spooled(key(0, 0), Ok(()), fixture.now);
    fixture.scheduler.spooled(key(1, 0), Err("full".to_owned()), fixture.now);
    fixture.scheduler.spooled(key(2, 0), Err("full".to_owned()), fixture.now);
    let retried: Vec<String> = (0..20)
        .flat_map(|_| fixture.after(50 * MS))
        .filter(|done| done.starts_with("spool ") || done.starts_with("given"))
        .collect();
    assert_eq!(retried, ["spool 1/0", "spool 2/0"], "tried again after a second");
    fixture.scheduler.spooled(key(1, 0), Err("full".to_owned()), fixture.now);
    fixture.scheduler.spooled(key(2, 0), Err("full".to_owned()), fixture.now);
    fixture.scheduler.close(fixture.now);
    fixture.after(MS);
    fixture.scheduler.spooled(key(1, 0), Ok(()), fixture.now);
    fixture.scheduler.spooled(key(2, 0), Err("full".to_owned()), fixture.now);
    assert!(fixture.after(MS).contains(&"given up 2/0".to_owned()));
    fixture.scheduler.leave_on_disk();
    assert_eq!(fixture.after(MS), ["left on disk 0/0", "left on disk 1/0"]);
}

#[derive(Clone, Debug)]
enum Step {
    Add(u32),
    AdvanceTime(u64),
    Answer { which: usize, how: u8 },
    CloseStream(usize),
    WriteFinished(bool),
    RequestRoom,
    ChangeRoutes,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        4 => (0..2_u32).prop_map(Step::Add),
        4 => (1..1_500_u64).prop_map(Step::AdvanceTime),
        6 => (any::<usize>(), 0..5_u8).prop_map(|(which, how)| Step::Answer { which, how }),
        1 => any::<usize>().prop_map(Step::CloseStream),
        3 => any::<bool>().prop_map(Step::WriteFinished),
        1 => Just(Step::RequestRoom),
        1 => Just(Step::ChangeRoutes),
    ];
    prop::collection::vec(step, 1..120)
}

proptest! {
    #[test]
    fn each_block_is_completed_once_after_any_sequence_of_events(steps in steps(), has_spool in any::<bool>()) {
        let mut fixture = Fixture::new(if has_spool { with_spool(2) } else { config() });
        let (mut taken, mut ended) = (0_u64, BTreeMap::<BlockKey, u32>::new());
        let (mut room, mut sent, mut writing) = (0_i64, Vec::<(String, BlockKey)>::new(), Vec::new());
        let nodes = ["a:1", "b:1", "c:1"];
        let mut run_actions = |fixture: &mut Fixture, sent: &mut Vec<(String, BlockKey)>, writing: &mut Vec<BlockKey>, room: &mut i64| {
            for key in fixture.scheduler.blocks_to_load() {
                fixture.scheduler.loaded(key, Ok(block(key.seq, key.shard)), fixture.now);
            }
            fixture.scheduler.advance(fixture.now);
            for action in fixture.scheduler.take_actions() {
                match action {
                    Action::Send { address, block, .. } => sent.push((address.to_string(), key(block.seq, block.shard))),
                    Action::Spool { key, .. } => writing.push(key),
                    Action::Spooled { .. } => *room -= 1,
                    Action::Completed { key, on_disk, .. } => {
                        *ended.entry(key).or_default() += 1;
                        *room -= i64::from(!on_disk);
                    }
                    Action::Unspool { .. } | Action::CloseStream { .. } | Action::Copy { .. } => {}
                }
            }
        };
        for step in steps {
            match step {
                Step::Add(shard) => {
                    fixture.add(block(taken, shard));
                    taken += 1;
                    room += 1;
                }
                Step::AdvanceTime(ms) => fixture.now += ms as u32 * MS,
                Step::Answer { which, how } if !sent.is_empty() => {
                    let (from, key) = sent[which % sent.len()].clone();
                    match how {
                        0 => fixture.refuse(&from, key.seq, key.shard, RefusalReason::Overloaded, 10),
                        1 => fixture.refuse(&from, key.seq, key.shard, RefusalReason::OwnersDiffer, 10),
                        2 => fixture.refuse(&from, key.seq, key.shard, RefusalReason::Malformed, 0),
                        _ => fixture.acknowledge(&from, key.seq, key.shard),
                    }
                }
                Step::Answer { .. } => {}
                Step::CloseStream(which) => fixture.close_stream(nodes[which % 3]),
                Step::WriteFinished(fine) => {
                    if let Some(key) = writing.pop() {
                        fixture.scheduler.spooled(key, if fine { Ok(()) } else { Err("full".to_owned()) }, fixture.now);
                    }
                }
                Step::RequestRoom => fixture.scheduler.request_room(),
                Step::ChangeRoutes => fixture.scheduler.set_routes(routes()),
            }
            run_actions(&mut fixture, &mut sent, &mut writing, &mut room);
            prop_assert!(room >= 0);
        }
        // From here on, all nodes and the disk work.
        for _ in 0..400 {
            sent.retain(|(_, key)| fixture.scheduler.pending.contains_key(key));
            for (from, key) in std::mem::take(&mut sent) {
                fixture.acknowledge(&from, key.seq, key.shard);
            }
            for key in std::mem::take(&mut writing) {
                fixture.scheduler.spooled(key, Ok(()), fixture.now);
            }
            fixture.now += 50 * MS;
            run_actions(&mut fixture, &mut sent, &mut writing, &mut room);
        }
        prop_assert!(fixture.scheduler.is_empty(), "{:?}", fixture.scheduler);
        prop_assert_eq!(room, 0);
        prop_assert_eq!(ended.len() as u64, taken);
        prop_assert!(ended.values().all(|&times| times == 1), "{ended:?}");
        prop_assert!(fixture.scheduler.delayed.is_empty() && fixture.scheduler.ack_deadlines.is_empty() && fixture.scheduler.checks.is_empty());
        prop_assert!(fixture.scheduler.streams.states.values().all(|stream| stream.blocks == 0 && stream.parked.is_empty()));
    }
}

#[test]
fn a_block_that_is_refused_on_its_way_to_disk_is_reported_as_safe_first() {
    let rules = SpoolRules { after: Duration::ZERO, window: 9 };
    let mut fixture = Fixture::new(SchedulerConfig { spool: Some(rules), ..config() });
    fixture.add(block(0, 0));
    assert!(fixture.after(MS).contains(&"spool 0/0".to_owned()));
    fixture.refuse("a:1", 0, 0, RefusalReason::SiteNotAllowed, 0);
    fixture.scheduler.spooled(key(0, 0), Ok(()), fixture.now);
    assert_eq!(fixture.after(1_000 * MS), ["spooled", "send 0/0 b:1 again"]);
    fixture.refuse("b:1", 0, 0, RefusalReason::SiteNotAllowed, 0);
    assert_eq!(fixture.after(MS), ["refused 0/0"]);
}

#[test]
fn blocks_that_wait_for_a_quota_leave_the_window_to_others_and_stay_on_disk() {
    let mut fixture = Fixture::new(with_spool(1));
    for seq in 0..12 {
        fixture.scheduler.add_from_disk(key(seq, 0), 10);
    }
    for seq in 0..12 {
        assert_eq!(fixture.scheduler.blocks_to_load(), [key(seq, 0)]);
        fixture.scheduler.loaded(key(seq, 0), Ok(block(seq, 0)), fixture.now);
        assert_eq!(fixture.after(Duration::ZERO), [format!("send {seq}/0 a:1")]);
        fixture.refuse("a:1", seq, 0, RefusalReason::OverQuota, 60_000);
    }
    let due = fixture.now + 60_000 * MS;
    assert_eq!(fixture.scheduler.next_due(), Some(due));
    fixture.scheduler.release_held(due - MS);
    assert!(fixture.scheduler.blocks_to_load().is_empty() && !fixture.scheduler.is_empty());
    fixture.scheduler.release_held(due);
    assert_eq!(fixture.scheduler.only_on_disk.len(), 8);
    // The acknowledgement of an earlier attempt may arrive while its block waits.
    fixture.acknowledge("b:1", 11, 0);
    assert_eq!(fixture.after(MS), ["unspool 11/0", "acknowledged 11/0"]);
    assert_eq!(fixture.scheduler.only_on_disk.len(), 10);
    fixture.scheduler.leave_on_disk();
    assert_eq!(fixture.after(MS), Vec::from_iter((0..11).map(|seq| format!("left on disk {seq}/0"))));
}

#[test]
fn blocks_skip_the_disk_only_while_nodes_acknowledge_within_the_grace() {
    let rules = SpoolRules { after: Duration::ZERO, window: 9 };
    let mut fixture = Fixture::new(SchedulerConfig { spool: Some(rules), ..config() });
    fixture.scheduler.spool_grace = 5 * MS;
    // Wait for the acknowledgement, and the moment of the write.
    let blocks = [(4, Some(0)), (4, None), (5, Some(5)), (4, Some(0)), (4, None)];
    for (seq, (wait_ms, expected_ms)) in (0..).zip(blocks) {
        fixture.add(block(seq, 0));
        let mut moments = vec![0, wait_ms];
        moments.retain(|&ms| fixture.after(MS * ms).contains(&format!("spool {seq}/0")));
        assert_eq!(moments.pop(), expected_ms, "block {seq}");
        fixture.acknowledge("a:1", seq, 0);
    }
    fixture.add(block(5, 0));
    fixture.after(MS);
    fixture.refuse("a:1", 5, 0, RefusalReason::SiteNotAllowed, 0);
    assert_eq!(fixture.after(Duration::ZERO), ["spool 5/0"], "a refused block is kept");
}

#[test]
fn refused_orders_leave_half_of_the_window_to_other_blocks() {
    let mut fixture = Fixture::new(with_spool(4));
    // Columns with only an `order_hash`.
    let columns = Bytes::from_static(&[0x88, 1, 1]);
    for seq in 0..12 {
        fixture.scheduler.add_from_disk(key(seq, 0), 1);
    }
    for seq in 0..10 {
        let order = v1::Block { event_count: 1, columns: columns.clone(), ..block(seq, 0) };
        fixture.scheduler.loaded(key(seq, 0), Ok(order), fixture.now);
        assert_eq!(fixture.after(Duration::ZERO), [format!("send {seq}/0 a:1")]);
        fixture.refuse("a:1", seq, 0, RefusalReason::OwnerUnavailable, 100);
    }
    assert_eq!(fixture.scheduler.blocks_to_load(), [key(10, 0), key(11, 0)]);
    assert_eq!((fixture.scheduler.held.count(), fixture.scheduler.held.sites().len()), (8, 0));
}
