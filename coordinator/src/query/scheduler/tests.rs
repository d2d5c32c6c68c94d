use super::*;
use proptest::prelude::*;
use tidemark_model::cluster::member::{Member, NodeId, View};
use tidemark_model::cluster::placement::Replication;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_proto::SCHEMA_METADATA;
use tonic::{Code, Status};

const MS: Duration = Duration::from_millis(1);

/// Returns a routing over the nodes with these numbers.
fn routing(nodes: &[usize], shards: u32, replication: u8) -> ReadRouting {
    let member = |at: &usize| Member::node(NodeId::new(format!("n{at}")).unwrap(), format!("h{at}:1"));
    let view = View::new(nodes.iter().map(member).collect()).unwrap();
    ReadRouting::of(&Arc::new(view), ShardCount::new(shards).unwrap(), Replication::new(replication).unwrap())
}

/// Returns a scheduler that hedges after 100 ms and ends after ten seconds.
fn scheduler(routing: &ReadRouting) -> (FanoutScheduler, Instant) {
    let now = Instant::now();
    (
        FanoutScheduler::for_all_shards(
            routing,
            FanoutTiming { hedge_delay: 100 * MS, until: now + 10_000 * MS },
        ),
        now,
    )
}

fn node_failure() -> NodeFailure {
    NodeFailure::new("gone")
}

fn missing_measure() -> NodeFailure {
    let mut status = Status::failed_precondition("the schema of node n2 has no measure likes yet");
    status.metadata_mut().insert(SCHEMA_METADATA, "likes".parse().unwrap());
    status.into()
}

/// Returns the shards of all requests, ascending.
fn shards_of<'a>(requests: impl IntoIterator<Item = &'a ShardRequest>) -> Vec<u32> {
    let mut shards: Vec<u32> = requests.into_iter().flat_map(|request| request.shards.clone()).collect();
    shards.sort_unstable();
    shards
}

fn missing(scheduler: &FanoutScheduler, now: Instant) -> BTreeMap<u32, MissingShard> {
    scheduler.missing_shards(now, &"silent".into())
}

fn answer(scheduler: &mut FanoutScheduler, request: &ShardRequest, now: Instant) {
    scheduler.record_latency(request.id, now);
    scheduler.on_reply(request.id, &request.shards);
}

fn counted_alone() -> ReplyVerdict {
    ReplyVerdict::Counted { replaces: Vec::new() }
}

#[test]
fn the_first_reader_of_each_shard_is_asked_in_one_request_per_node() {
    let routing = routing(&[0, 1, 2], 64, 2);
    let (mut scheduler, now) = scheduler(&routing);
    let requests = scheduler.next_requests(now);
    assert_eq!(requests.len(), 3);
    assert_eq!(shards_of(&requests), (0..64).collect::<Vec<_>>());
    for request in &requests {
        assert!(request.shards.iter().all(|&shard| routing.readers(shard)[0] == request.peer));
        assert_eq!(request.reason, RequestReason::First);
        assert_eq!(scheduler.on_reply(request.id, &request.shards), counted_alone());
    }
    assert!(scheduler.is_settled() && missing(&scheduler, now).is_empty());
}

#[test]
fn a_slow_request_is_hedged_after_the_delay_and_not_before() {
    let routing = routing(&[0, 1, 2], 64, 2);
    let (mut scheduler, now) = scheduler(&routing);
    let requests = scheduler.next_requests(now);
    for request in &requests[1..] {
        answer(&mut scheduler, request, now);
    }
    assert_eq!(scheduler.next_wakeup(now), Some(now + 100 * MS));
    assert_eq!(scheduler.next_requests(now + 99 * MS), []);
    let hedges = scheduler.next_requests(now + 100 * MS);
    assert_eq!(shards_of(&hedges), requests[0].shards);
    for hedge in &hedges {
        assert_eq!(hedge.reason, RequestReason::Hedge(requests[0].id));
        assert!(hedge.shards.iter().all(|&shard| routing.readers(shard)[1] == hedge.peer));
        assert_eq!(scheduler.on_reply(hedge.id, &hedge.shards), counted_alone());
    }
    assert!(scheduler.is_settled());
    assert_eq!(scheduler.on_reply(requests[0].id, &requests[0].shards), ReplyVerdict::Discarded);
}

#[test]
fn a_query_that_is_slow_on_all_nodes_is_hedged_only_well_after_a_reply() {
    for (reply_ms, hedge_ms) in [(1_000, 1_500), (6_000, 7_000)] {
        let (mut scheduler, now) = scheduler(&routing(&[0, 1, 2], 64, 2));
        let requests = scheduler.next_requests(now);
        assert_eq!(scheduler.next_requests(now + reply_ms * MS), []);
        answer(&mut scheduler, &requests[0], now + reply_ms * MS);
        assert_eq!(scheduler.next_requests(now + (hedge_ms - 1) * MS), []);
        assert_eq!(shards_of(&scheduler.next_requests(now + hedge_ms * MS)), shards_of(&requests[1..]));
    }
}

#[test]
fn the_only_request_of_a_round_is_hedged_after_half_of_the_time() {
    let (mut scheduler, now) = scheduler(&routing(&[0, 1, 2], 1, 3));
    scheduler.next_requests(now);
    assert_eq!(scheduler.next_wakeup(now), Some(now + 5_000 * MS));
    assert_eq!(
        [4_999, 5_000, 7_499, 7_500].map(|ms| scheduler.next_requests(now + ms * MS).len()),
        [0, 1, 0, 1]
    );
}

#[test]
fn the_hedge_delay_is_at_most_half_of_the_remaining_time() {
    let routing = routing(&[0, 1], 2, 2);
    let now = Instant::now();
    for (hedge_delay, left, expected) in [(100, 60, 30), (1, 1000, 20), (1, 10, 5)] {
        let timing = FanoutTiming { hedge_delay: hedge_delay * MS, until: now + left * MS };
        let mut scheduler = FanoutScheduler::for_all_shards(&routing, timing);
        let requests = scheduler.next_requests(now);
        answer(&mut scheduler, &requests[0], now);
        assert_eq!(scheduler.next_wakeup(now), Some(now + expected * MS));
    }
}

#[test]
fn shards_that_a_node_fails_or_is_not_ready_for_go_to_the_next_reader_at_once() {
    let routing = routing(&[0, 1, 2], 64, 3);
    let (mut scheduler, now) = scheduler(&routing);
    let requests = scheduler.next_requests(now);
    scheduler.on_failure(requests[0].id, node_failure());
    let next = scheduler.next_requests(now);
    assert_eq!(shards_of(&next), requests[0].shards);
    for request in &next {
        assert_eq!(request.reason, RequestReason::Failover);
        assert!(request.shards.iter().all(|&shard| routing.readers(shard)[1] == request.peer));
        // The node is ready for the first shard only.
        scheduler.on_reply(request.id, &request.shards[..1]);
    }
    let last = scheduler.next_requests(now);
    assert_eq!(shards_of(&last).len(), requests[0].shards.len() - next.len());
    assert!(
        last.iter()
            .all(|request| request.shards.iter().all(|&shard| routing.readers(shard)[2] == request.peer))
    );
}

#[test]
fn a_reader_whose_schema_lacks_a_measure_is_not_asked_again_and_without_others_the_scheduler_settles() {
    let routing = routing(&[0, 1], 1, 2);
    let (mut scheduler, now) = scheduler(&routing);
    let first = scheduler.next_requests(now);
    scheduler.on_failure(first[0].id, missing_measure());
    let next = scheduler.next_requests(now);
    assert_eq!((next[0].reason, &next[0].peer), (RequestReason::Failover, &routing.readers(0)[1]));
    scheduler.on_failure(next[0].id, node_failure());
    assert_eq!(scheduler.next_requests(now), []);
    assert!(!scheduler.is_settled(), "a failed node may recover");
    // Only the failed node is retried.
    let retry = scheduler.next_requests(now + 50 * MS);
    assert_eq!((retry.len(), &retry[0].peer), (1, &routing.readers(0)[1]));
    scheduler.on_failure(retry[0].id, missing_measure());
    assert_eq!(scheduler.next_requests(now + 50 * MS), []);
    assert!(scheduler.is_settled() && scheduler.refusal().is_none());
    let reason = "the schema of node n2 has no measure likes yet".into();
    let missing = missing(&scheduler, now + 50 * MS);
    assert_eq!(
        missing[&0],
        MissingShard::Failed { peer: Arc::clone(&routing.readers(0)[1]), reason, cause: Cause::Other }
    );
}

#[test]
fn a_node_that_refuses_a_query_permanently_is_not_asked_again() {
    let routing = routing(&[0, 1], 1, 2);
    let (mut scheduler, now) = scheduler(&routing);
    let first = scheduler.next_requests(now).remove(0);
    scheduler.on_failure(first.id, Status::invalid_argument("limit: is too large").into());
    let next = scheduler.next_requests(now).remove(0);
    scheduler.on_failure(next.id, node_failure());
    assert_eq!(scheduler.next_requests(now), []);
    // Only the failed node is retried, because it may have recovered.
    let retry = scheduler.next_requests(now + 50 * MS);
    assert_eq!((retry.len(), &retry[0].peer), (1, &next.peer));
    scheduler.on_failure(retry[0].id, Status::failed_precondition("use the same --shards").into());
    assert!(scheduler.is_settled(), "no reply is outstanding");
}

#[test]
fn readers_that_all_failed_are_retried_after_growing_pauses() {
    let routing = routing(&[0, 1], 1, 2);
    let (mut scheduler, mut now) = scheduler(&routing);
    for pause in [50, 100, 200, 400, 400] {
        for reader in routing.readers(0) {
            let requests = scheduler.next_requests(now);
            assert_eq!(&requests[0].peer, reader);
            scheduler.on_failure(requests[0].id, node_failure());
        }
        assert_eq!(scheduler.next_requests(now), []);
        assert_eq!(scheduler.next_wakeup(now), Some(now + pause * MS));
        now += pause * MS;
    }
    assert_eq!(scheduler.next_requests(now).len(), 1);
}

#[test]
fn a_reader_that_was_not_ready_is_retried_although_another_one_hangs() {
    let routing = routing(&[0, 1], 1, 2);
    let (mut scheduler, now) = scheduler(&routing);
    scheduler.next_requests(now);
    let now = now + 5_000 * MS;
    let hedge = scheduler.next_requests(now + 100 * MS).remove(0);
    scheduler.on_reply(hedge.id, &[]);
    assert_eq!(scheduler.next_requests(now + 100 * MS), []);
    let retry = scheduler.next_requests(now + 150 * MS);
    assert_eq!((retry.len(), &retry[0].peer), (1, &hedge.peer));
}

#[test]
fn a_reply_that_lacks_data_counts_only_if_no_other_reader_has_it() {
    let routing = routing(&[0, 1, 2], 64, 2);
    for others_have_it in [true, false] {
        let (mut scheduler, now) = scheduler(&routing);
        let mut requests = scheduler.next_requests(now);
        let lacking = requests.remove(0);
        for request in &requests {
            assert_eq!(scheduler.on_reply(request.id, &request.shards), counted_alone());
        }
        scheduler.on_incomplete_reply(lacking.id, &lacking.shards);
        assert!(!scheduler.is_settled());
        // The others are asked at once, without a pause.
        let next = scheduler.next_requests(now);
        assert_eq!(shards_of(&next), lacking.shards);
        for request in &next {
            assert_eq!(request.reason, RequestReason::Failover);
            assert_ne!(request.peer, lacking.peer);
            if others_have_it {
                assert_eq!(scheduler.on_reply(request.id, &request.shards), counted_alone());
            } else {
                scheduler.on_failure(request.id, node_failure());
            }
        }
        assert!(scheduler.is_settled(), "no reader remains that may have the data");
        let expected = if others_have_it { ReplyVerdict::Discarded } else { counted_alone() };
        assert_eq!(scheduler.count(lacking.id, &lacking.shards), expected);
        assert!(missing(&scheduler, now).is_empty());
    }
}

#[test]
fn an_overlapping_reply_counts_only_if_it_increases_the_number_of_counted_shards() {
    let routing = routing(&[0, 1, 2], 64, 3);
    let (mut scheduler, now) = scheduler(&routing);
    let requests = scheduler.next_requests(now);
    answer(&mut scheduler, &requests[1], now);
    let hedges = scheduler.next_requests(now + 100 * MS);
    let slow = &requests[0];
    let mut of_slow = hedges.iter().filter(|hedge| hedge.reason == RequestReason::Hedge(slow.id));
    let first = of_slow.next().unwrap();
    let second = of_slow.next().unwrap();
    assert_eq!(scheduler.on_reply(first.id, &first.shards), counted_alone());
    // The slow reply also covers the shards of the other hedge, so nothing remains to wait for.
    let instead = ReplyVerdict::Counted { replaces: vec![first.id] };
    assert_eq!(scheduler.on_reply(slow.id, &slow.shards), instead);
    assert_eq!(scheduler.on_reply(second.id, &second.shards), ReplyVerdict::Discarded);
    assert!(slow.shards.iter().all(|shard| !missing(&scheduler, now).contains_key(shard)));
}

#[test]
fn shards_that_only_a_discarded_reply_covered_are_requested_again() {
    let routing = routing(&[0, 1], 2, 2);
    let (mut scheduler, now) = scheduler(&routing);
    let requests = scheduler.next_requests(now);
    // A second scheduler asks one node for both shards, so that its reply overlaps with the hedge.
    let both: BTreeMap<u32, Arc<Peer>> = [0, 1].map(|shard| (shard, Arc::clone(&requests[0].peer))).into();
    let mut scheduler = FanoutScheduler::for_shards(
        &routing,
        &both,
        FanoutTiming { hedge_delay: 100 * MS, until: now + 10_000 * MS },
    );
    let slow = scheduler.next_requests(now).remove(0);
    assert_eq!(slow.shards, [0, 1]);
    let now = now + 5_000 * MS;
    let hedge = scheduler.next_requests(now + 100 * MS).remove(0);
    assert_eq!(scheduler.on_reply(hedge.id, &[0]), counted_alone());
    // The node is not ready for shard 1, so its reply does not replace that of the hedge.
    assert_eq!(scheduler.on_reply(slow.id, &[0]), ReplyVerdict::Discarded);
    assert_eq!(scheduler.next_requests(now + 101 * MS), []);
    let retry = scheduler.next_requests(now + 151 * MS);
    assert_eq!(shards_of(&retry), [1]);
}

#[test]
fn a_new_reader_is_asked_at_once() {
    let before = routing(&[0], 4, 1);
    let after = routing(&[1], 4, 1);
    let (mut scheduler, now) = scheduler(&before);
    let requests = scheduler.next_requests(now);
    scheduler.on_failure(requests[0].id, node_failure());
    assert_eq!(scheduler.next_requests(now), []);
    scheduler.set_routing(&after);
    let next = scheduler.next_requests(now);
    assert_eq!((shards_of(&next), &next[0].peer.id), (vec![0, 1, 2, 3], &after.readers(0)[0].id));
}

#[test]
fn shards_without_a_reader_wait_for_one() {
    let (mut scheduler, now) = scheduler(&routing(&[], 4, 2));
    assert_eq!((scheduler.next_requests(now), scheduler.next_wakeup(now)), (Vec::new(), None));
    assert_eq!(missing(&scheduler, now)[&3], MissingShard::NoReader);
    scheduler.set_routing(&routing(&[7], 4, 2));
    assert_eq!(shards_of(&scheduler.next_requests(now)), [0, 1, 2, 3]);
}

#[test]
fn a_query_is_refused_if_all_nodes_refuse_it_or_one_has_too_many_rows() {
    let refusal = |text: &str| NodeFailure::from(Status::new(Code::FailedPrecondition, text));
    let routing = routing(&[0, 1], 2, 2);
    // The first request fails with `first`, all others with a refusal.
    let refuse_all = |scheduler: &mut FanoutScheduler, now: Instant, first: NodeFailure| {
        let mut pending = scheduler.next_requests(now);
        let mut failure = Some(first);
        while let Some(request) = pending.pop() {
            assert_eq!(scheduler.refusal(), None);
            scheduler.on_failure(request.id, failure.take().unwrap_or_else(|| refusal("no")));
            pending.extend(scheduler.next_requests(now));
        }
    };
    let (mut refused, now) = scheduler(&routing);
    refuse_all(&mut refused, now, refusal("no"));
    assert_eq!(refused.refusal().map(|refusal| &refusal.message[..]), Some("no"));

    let (mut mixed, now) = scheduler(&routing);
    refuse_all(&mut mixed, now, node_failure());
    assert_eq!(mixed.refusal(), None);

    let (mut large, now) = scheduler(&routing);
    let requests = large.next_requests(now);
    let too_many = tidemark_model::query::partial::TooManyRows.to_string();
    let too_many = Cause::QueryTooLarge.attach_to(Status::invalid_argument(too_many));
    large.on_failure(requests[0].id, NodeFailure::from(too_many));
    assert!(large.refusal().is_some());
}

#[test]
fn a_missing_shard_has_the_reason_of_the_last_failure() {
    let routing = routing(&[0, 1], 1, 2);
    let first = &routing.readers(0)[0];
    let second = &routing.readers(0)[1];
    let (mut scheduler, now) = scheduler(&routing);
    let request = scheduler.next_requests(now).remove(0);
    let failed = |peer: &Arc<Peer>, reason: &str, cause| MissingShard::Failed {
        peer: Arc::clone(peer),
        reason: reason.into(),
        cause,
    };
    assert_eq!(missing(&scheduler, now)[&0], failed(first, "silent", Cause::TimedOut));
    scheduler.on_failure(request.id, node_failure());
    let next = scheduler.next_requests(now).remove(0);
    assert_eq!(missing(&scheduler, now)[&0], failed(first, "gone", Cause::Unavailable));
    assert_eq!(missing(&scheduler, now + 100 * MS)[&0], failed(second, "silent", Cause::TimedOut));
    scheduler.on_reply(next.id, &[]);
    let MissingShard::Failed { peer, reason, .. } = missing(&scheduler, now).remove(&0).unwrap() else {
        panic!()
    };
    assert_eq!(&peer, second);
    assert!(reason.contains("not ready"), "{reason}");
}

/// Step of a random run.
#[derive(Clone, Debug)]
enum Event {
    /// A pending request is answered, for the shards in this mask.
    Reply(prop::sample::Index, u64),
    Fail(prop::sample::Index),
    /// The node's schema lacks a measure.
    LackSchema(prop::sample::Index),
    Refuse(prop::sample::Index),
    /// Milliseconds pass.
    Pass(u64),
    /// The view changes to the nodes in this mask.
    View(u8),
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    use prop::sample::Index;
    let event = prop_oneof![
        3 => (any::<Index>(), any::<u64>()).prop_map(|(at, shards)| Event::Reply(at, shards)),
        2 => any::<Index>().prop_map(|at| Event::Reply(at, u64::MAX)),
        2 => any::<Index>().prop_map(Event::Fail),
        1 => any::<Index>().prop_map(Event::LackSchema),
        1 => any::<Index>().prop_map(Event::Refuse),
        4 => (1_u64..150).prop_map(Event::Pass),
        1 => any::<u8>().prop_map(Event::View),
    ];
    prop::collection::vec(event, 0..120)
}

struct Model {
    scheduler: FanoutScheduler,
    routing: ReadRouting,
    replication: u8,
    now: Instant,
    pending: Vec<ShardRequest>,
    counting: BTreeMap<RequestId, Vec<u32>>,
    /// Readers whose schema lacks a measure, by shard.
    excluded: BTreeSet<(Arc<Peer>, u32)>,
}

impl Model {
    fn nodes(mask: u8) -> Vec<usize> {
        (0..5).filter(|at| mask & (1 << at) != 0).collect()
    }

    fn new(mask: u8, shards: u32, replication: u8) -> Self {
        let routing = routing(&Self::nodes(mask), shards, replication);
        let (scheduler, now) = scheduler(&routing);
        let pending = Vec::new();
        let counting = BTreeMap::new();
        let excluded = BTreeSet::new();
        Self { scheduler, routing, replication, now, pending, counting, excluded }
    }

    fn counted(&self) -> BTreeSet<u32> {
        self.counting.values().flatten().copied().collect()
    }

    fn step(&mut self) {
        for request in self.scheduler.next_requests(self.now) {
            assert!(!request.shards.is_empty() && request.shards.is_sorted_by(|a, b| a < b));
            for shard in &request.shards {
                assert!(!self.counted().contains(shard), "requests a counted shard");
                assert!(
                    self.routing.readers(*shard).contains(&request.peer),
                    "asks a node that is not a reader"
                );
                let is_excluded = self.excluded.contains(&(Arc::clone(&request.peer), *shard));
                assert!(!is_excluded, "asks a reader whose schema lacks the measure");
                let mut same = self.pending.iter().filter(|other| other.peer == request.peer);
                assert!(
                    !same.any(|other| other.shards.contains(shard)),
                    "asks a node twice at the same time"
                );
            }
            self.pending.push(request);
        }
        assert!(self.scheduler.next_wakeup(self.now).is_none_or(|at| at > self.now), "would spin");
        let missing: BTreeSet<u32> = missing(&self.scheduler, self.now).into_keys().collect();
        let counted = self.counted();
        assert!(missing.is_disjoint(&counted));
        assert_eq!(missing.len() + counted.len(), self.routing.shards().count());
        let hopeless = |shard: &u32| {
            let readers = self.routing.readers(*shard);
            let fits = |reader: &Arc<Peer>| !self.excluded.contains(&(Arc::clone(reader), *shard));
            let asked = !self.scheduler.shards[shard].in_flight.is_empty();
            !readers.is_empty() && !readers.iter().any(fits) && !asked
        };
        assert_eq!(self.scheduler.is_settled(), missing.iter().all(hopeless));
    }

    fn reply(&mut self, at: usize, mask: u64) {
        let request = self.pending.swap_remove(at);
        let answered: Vec<u32> =
            request.shards.iter().copied().filter(|shard| mask & (1 << shard) != 0).collect();
        self.scheduler.record_latency(request.id, self.now);
        let before = self.counted().len();
        if let ReplyVerdict::Counted { replaces } = self.scheduler.on_reply(request.id, &answered) {
            for other in replaces {
                self.counting.remove(&other).expect("counted");
            }
            self.counting.insert(request.id, answered);
            let sum: usize = self.counting.values().map(Vec::len).sum();
            assert_eq!(sum, self.counted().len(), "a shard counts twice");
            assert!(sum > before, "fewer shards count");
        }
    }

    fn apply(&mut self, event: Event) {
        match event {
            Event::Pass(ms) => self.now += ms as u32 * MS,
            Event::View(mask) => {
                self.routing = routing(&Self::nodes(mask), self.routing.shard_count(), self.replication);
                self.scheduler.set_routing(&self.routing);
            }
            _ if self.pending.is_empty() => {}
            Event::Reply(at, mask) => self.reply(at.index(self.pending.len()), mask),
            Event::Fail(at) => {
                let request = self.pending.swap_remove(at.index(self.pending.len()));
                self.scheduler.on_failure(request.id, node_failure());
            }
            Event::LackSchema(at) => {
                let request = self.pending.swap_remove(at.index(self.pending.len()));
                self.excluded.extend(request.shards.iter().map(|&shard| (Arc::clone(&request.peer), shard)));
                self.scheduler.on_failure(request.id, missing_measure());
            }
            Event::Refuse(at) => {
                let request = self.pending.swap_remove(at.index(self.pending.len()));
                self.scheduler.on_failure(request.id, NodeFailure::from(Status::resource_exhausted("busy")));
            }
        }
        self.step();
    }
}

proptest! {
    #[test]
    fn a_shard_counts_at_most_once_and_all_shards_count_after_recovery(
        mask in 1_u8..32, bits in 0_u32..5, replication in 1_u8..4, events in events(),
    ) {
        let mut model = Model::new(mask, 1 << bits, replication);
        model.step();
        for event in events { model.apply(event); }
        // From here on the nodes of this view answer all requests, but requests that hang continue to hang.
        model.apply(Event::View(mask));
        model.pending.clear();
        for _ in 0..200 {
            while !model.pending.is_empty() {
                model.reply(0, u64::MAX);
                model.step();
            }
            if model.scheduler.is_settled() {
                break;
            }
            let Some(at) = model.scheduler.next_wakeup(model.now) else { break };
            model.now = at;
            model.step();
        }
        // A shard may be missing only if each of its readers hangs or is excluded. Until two nodes have answered, a reader may hang for any shard.
        let hang = |shard: &u32| {
            let (number, shard) = (*shard, &model.scheduler.shards[shard]);
            shard.readers.iter().all(|reader| {
                let asked = |id: &RequestId| model.scheduler.requests[id.0].peer == *reader;
                let is_busy = model.scheduler.requests.iter().any(|request| !request.is_finished && request.peer == *reader);
                let is_spared = is_busy && model.scheduler.latencies.len() < 2 && !shard.in_flight.is_empty();
                is_spared || model.excluded.contains(&(Arc::clone(reader), number)) || shard.in_flight.iter().any(asked)
            })
        };
        prop_assert!(missing(&model.scheduler, model.now).keys().all(hang));
    }
}
