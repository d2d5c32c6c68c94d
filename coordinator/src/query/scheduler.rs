//! Schedules the requests for the shards of a query, and decides which replies count.
//!
//! The first reader of a shard is asked first. The next reader gets a hedge if the first is slow, and the request if the first fails or is not ready. After a
//! pause, all readers are asked again.
//!
//! A reply is one merged partial over several shards, and none of them can be taken out. So it counts as a whole or not at all.
//!
//! A node may lack some data of its shards, for example if it cannot read the store. Its reply is a fallback: it counts only if no other
//! reader has all of the data.
//!
//! A request is hedged if another node has answered, and the request takes clearly longer than that one did. If all nodes take long, the
//! query is expensive, and hedges would only multiply it. A round may also have no other node to compare with. So after half of the time,
//! a request is hedged if one of its readers has nothing to do in this round.
//!
//! Invariants:
//! * No two counted replies have a shard in common. A shard counts once, however many requests ask for it.
//! * The number of counted shards never decreases.
//! * A node has at most one request in flight for the same shard.
//! * A shard that does not count yet has a request in flight, or waits for the next retry, or has a fallback, or has no reader that can
//!   answer.

#[cfg(test)]
mod tests;

use crate::cluster::fanout::{NodeFailure, NodeRefusal};
use crate::cluster::routing::{Peer, ReadRouting};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tidemark_proto::v1::Cause;
use tokio::time::Instant;

/// Minimum delay of a hedge. Waiting less is not worth a second request.
const MIN_HEDGE_DELAY: Duration = Duration::from_millis(20);
/// Pause before the first retry of readers that all failed. It doubles with each retry.
const FIRST_RETRY_PAUSE: Duration = Duration::from_millis(50);
/// Maximum pause between retries.
const MAX_RETRY_PAUSE: Duration = Duration::from_millis(400);

/// Number of a request, in the order of sending.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct RequestId(usize);

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RequestReason {
    First,
    /// The previous reader of these shards failed, or is not ready.
    Failover,
    /// The given request is slow.
    Hedge(RequestId),
}

impl RequestReason {
    /// Returns the words after the node's name in a plan.
    pub(super) fn suffix(self) -> &'static str {
        match self {
            Self::First => "",
            Self::Failover => ", after a failure",
            Self::Hedge(_) => ", beside a slow node",
        }
    }
}

/// Request for shards, to be sent now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ShardRequest {
    pub(super) id: RequestId,
    pub(super) peer: Arc<Peer>,
    /// Ascending, never empty.
    pub(super) shards: Vec<u32>,
    pub(super) reason: RequestReason,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum ReplyVerdict {
    /// The reply counts, and replaces the replies to these requests.
    Counted { replaces: Vec<RequestId> },
    /// The reply does not count, because other replies have its shards.
    Discarded,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum MissingShard {
    NoReader,
    /// Last failure of a request for the shard.
    Failed {
        peer: Arc<Peer>,
        reason: Arc<str>,
        cause: Cause,
    },
}

#[derive(Clone, Copy, Debug)]
pub(super) struct FanoutTiming {
    /// Shortest delay before a slow request is hedged. At most half of the remaining time is used.
    pub(super) hedge_delay: Duration,
    /// Deadline of the whole fan-out.
    pub(super) until: Instant,
}

#[derive(Debug, Default)]
struct ShardState {
    /// Reader that is asked before all others.
    preferred: Option<Arc<Peer>>,
    readers: Vec<Arc<Peer>>,
    in_flight: Vec<RequestId>,
    /// Readers that failed, or were not ready, since the last retry.
    failed: Vec<Arc<Peer>>,
    /// Readers that cannot answer the query, because of their schema or a permanent refusal. They are never asked again.
    excluded: Vec<Arc<Peer>>,
    /// Readers whose reply is a fallback. They are not asked again.
    incomplete: Vec<Arc<Peer>>,
    counted_by: Option<RequestId>,
    was_requested: bool,
    last_failure: Option<MissingShard>,
    /// Readers that were busy with other queries, and have not failed in another way since.
    busy: BTreeMap<Arc<Peer>, NodeRefusal>,
}

#[derive(Debug)]
struct RequestState {
    peer: Arc<Peer>,
    /// Requested shards; empty once the request is finished.
    shards: Vec<u32>,
    sent_at: Instant,
    /// End of the usual latency.
    slow_at: Instant,
    is_finished: bool,
    /// Shards that count through the reply to this request.
    counted_shards: Vec<u32>,
}

/// State of a query's fan-out to the readers of its shards.
#[derive(Debug)]
pub(super) struct FanoutScheduler {
    timing: FanoutTiming,
    shards: BTreeMap<u32, ShardState>,
    requests: Vec<RequestState>,
    /// Longest time that each node has taken for a reply.
    latencies: BTreeMap<Arc<Peer>, Duration>,
    /// Time of the next retry of readers that all failed.
    retry_at: Option<Instant>,
    retries: u32,
    refusals: BTreeMap<Arc<Peer>, NodeRefusal>,
    /// At least one request ended otherwise than with a refusal.
    has_other_outcome: bool,
}

impl FanoutScheduler {
    pub(super) fn for_all_shards(routing: &ReadRouting, timing: FanoutTiming) -> Self {
        Self::new(routing, routing.shards().map(|shard| (shard, None)), timing)
    }

    /// Schedules requests for these shards, each with the reader to ask first.
    pub(super) fn for_shards(
        routing: &ReadRouting,
        shards: &BTreeMap<u32, Arc<Peer>>,
        timing: FanoutTiming,
    ) -> Self {
        Self::new(routing, shards.iter().map(|(&shard, peer)| (shard, Some(Arc::clone(peer)))), timing)
    }

    fn new(
        routing: &ReadRouting,
        shards: impl Iterator<Item = (u32, Option<Arc<Peer>>)>,
        timing: FanoutTiming,
    ) -> Self {
        let shards =
            shards.map(|(shard, preferred)| (shard, ShardState { preferred, ..ShardState::default() }));
        let mut scheduler = Self {
            timing,
            shards: shards.collect(),
            requests: Vec::new(),
            latencies: BTreeMap::new(),
            retry_at: None,
            retries: 0,
            refusals: BTreeMap::new(),
            has_other_outcome: false,
        };
        scheduler.set_routing(routing);
        scheduler
    }

    /// Replaces the routing. Requests in flight continue.
    pub(super) fn set_routing(&mut self, routing: &ReadRouting) {
        for (&number, shard) in &mut self.shards {
            let others =
                routing.readers(number).iter().filter(|reader| shard.preferred.as_ref() != Some(reader));
            shard.readers = shard.preferred.iter().chain(others).cloned().collect();
        }
    }

    /// Returns the requests to send now.
    pub(super) fn next_requests(&mut self, now: Instant) -> Vec<ShardRequest> {
        self.retry_if_due(now);
        // One request per node. But hedges of two requests are two requests, so that each of their replies has shards of only one
        // slow reply. Otherwise two replies could overlap, and neither could replace the other.
        let mut grouped: BTreeMap<(RequestReason, Arc<Peer>), Vec<u32>> = BTreeMap::new();
        let mut exhausted = false;
        for (&number, shard) in &self.shards {
            if !self.needs_request(shard, now) {
                continue;
            }
            match shard.next_reader(&self.requests) {
                Some(reader) => {
                    grouped.entry((shard.request_reason(), Arc::clone(reader))).or_default().push(number);
                }
                None => exhausted |= !shard.failed.is_empty(),
            }
        }
        if exhausted && self.retry_at.is_none() {
            let pause = FIRST_RETRY_PAUSE.saturating_mul(1 << self.retries.min(16)).min(MAX_RETRY_PAUSE);
            self.retry_at = Some(now + pause);
        }
        grouped.into_iter().map(|((reason, peer), shards)| self.request(reason, peer, shards, now)).collect()
    }

    /// Makes failed readers eligible again for each shard that has no other reader left.
    fn retry_if_due(&mut self, now: Instant) {
        if self.retry_at.is_none_or(|at| at > now) {
            return;
        }
        self.retry_at = None;
        self.retries += 1;
        for shard in self.shards.values_mut() {
            if shard.next_reader(&self.requests).is_none() {
                shard.failed.clear();
            }
        }
    }

    /// Returns `true` if the shard does not count yet, and all its requests in flight are slow.
    fn needs_request(&self, shard: &ShardState, now: Instant) -> bool {
        let mut in_flight = shard.in_flight.iter().map(|id| &self.requests[id.0]);
        shard.counted_by.is_none()
            && in_flight.all(|request| {
                self.hedge_time(request) <= now
                    && (self.other_latency(request).is_some() || shard.has_idle_reader(&self.requests))
            })
    }

    /// Returns the longest time that another node has taken; `None` if none has answered.
    fn other_latency(&self, request: &RequestState) -> Option<Duration> {
        self.latencies.iter().filter(|(peer, _)| **peer != request.peer).map(|(_, &latency)| latency).max()
    }

    fn hedge_time(&self, request: &RequestState) -> Instant {
        let available = self.timing.until.saturating_duration_since(request.sent_at);
        let patience = match self.other_latency(request) {
            // Nodes never finish at the same moment, but the hedge needs most of the remaining time.
            Some(latency) => latency + (latency / 2).min(available.saturating_sub(latency) / 4),
            None => available / 2,
        };
        request.slow_at.max(request.sent_at + patience)
    }

    fn request(
        &mut self,
        reason: RequestReason,
        peer: Arc<Peer>,
        shards: Vec<u32>,
        now: Instant,
    ) -> ShardRequest {
        let id = RequestId(self.requests.len());
        for number in &shards {
            if let Some(shard) = self.shards.get_mut(number) {
                shard.in_flight.push(id);
                shard.was_requested = true;
            }
        }
        let half = self.timing.until.saturating_duration_since(now) / 2;
        let slow_at = now + self.timing.hedge_delay.max(MIN_HEDGE_DELAY).min(half);
        self.requests.push(RequestState {
            peer: Arc::clone(&peer),
            shards: shards.clone(),
            sent_at: now,
            slow_at,
            is_finished: false,
            counted_shards: Vec::new(),
        });
        ShardRequest { id, peer, shards, reason }
    }

    /// Marks a request as finished, and returns its shards.
    fn finish(&mut self, id: RequestId) -> Vec<u32> {
        let request = &mut self.requests[id.0];
        assert!(!request.is_finished, "a request finishes once");
        request.is_finished = true;
        let shards = std::mem::take(&mut request.shards);
        for number in &shards {
            if let Some(shard) = self.shards.get_mut(number) {
                shard.in_flight.retain(|&other| other != id);
            }
        }
        shards
    }

    /// Records a reply with all data. `answered` are the requested shards that it covers, ascending; the node is not ready for the others.
    pub(super) fn on_reply(&mut self, id: RequestId, answered: &[u32]) -> ReplyVerdict {
        self.finish_answered(id, answered);
        self.count(id, answered)
    }

    /// Records a reply that lacks some data. The next readers of its shards are asked as well. At the end of the fan-out, [`count`](Self::count)
    /// such replies, the best one first.
    pub(super) fn on_incomplete_reply(&mut self, id: RequestId, answered: &[u32]) {
        self.finish_answered(id, answered);
        let peer = &self.requests[id.0].peer;
        for number in answered {
            if let Some(shard) = self.shards.get_mut(number) {
                shard.incomplete.push(Arc::clone(peer));
            }
        }
    }

    fn finish_answered(&mut self, id: RequestId, answered: &[u32]) {
        let requested = self.finish(id);
        assert!(answered.iter().all(|shard| requested.binary_search(shard).is_ok()), "replies are checked");
        self.has_other_outcome = true;
        let others = requested.iter().filter(|shard| answered.binary_search(shard).is_err());
        self.mark_failed(id, others, Cause::Unavailable, "is not ready to answer for these shards yet");
    }

    /// Counts a reply if that increases the number of counted shards.
    pub(super) fn count(&mut self, id: RequestId, answered: &[u32]) -> ReplyVerdict {
        let overlapping: BTreeSet<RequestId> =
            answered.iter().filter_map(|shard| self.shards.get(shard)?.counted_by).collect();
        let counted: usize =
            overlapping.iter().map(|other| self.requests[other.0].counted_shards.len()).sum();
        // The reply must cover more shards than the replies that it would replace.
        if answered.len() <= counted {
            return ReplyVerdict::Discarded;
        }
        for other in &overlapping {
            for number in std::mem::take(&mut self.requests[other.0].counted_shards) {
                if let Some(shard) = self.shards.get_mut(&number) {
                    shard.counted_by = None;
                }
            }
        }
        for number in answered {
            if let Some(shard) = self.shards.get_mut(number) {
                shard.counted_by = Some(id);
            }
        }
        self.requests[id.0].counted_shards = answered.to_vec();
        ReplyVerdict::Counted { replaces: overlapping.into_iter().collect() }
    }

    pub(super) fn on_failure(&mut self, id: RequestId, failure: NodeFailure) {
        let requested = self.finish(id);
        self.mark_failed(id, requested.iter(), failure.cause, &failure.reason);
        if failure.lacks_schema || failure.refusal.as_ref().is_some_and(NodeRefusal::is_permanent) {
            self.exclude(id, &requested);
        }
        if let Some(refusal) = failure.refusal.as_ref().filter(|refusal| !refusal.is_permanent()) {
            for number in &requested {
                if let Some(shard) = self.shards.get_mut(number) {
                    shard.busy.insert(Arc::clone(&self.requests[id.0].peer), refusal.clone());
                }
            }
        }
        match failure.refusal {
            Some(refusal) => _ = self.refusals.insert(Arc::clone(&self.requests[id.0].peer), refusal),
            None => self.has_other_outcome = true,
        }
    }

    fn mark_failed<'a>(
        &mut self,
        id: RequestId,
        shards: impl Iterator<Item = &'a u32>,
        cause: Cause,
        reason: &str,
    ) {
        let peer = &self.requests[id.0].peer;
        let failure = MissingShard::Failed { peer: Arc::clone(peer), reason: reason.into(), cause };
        for number in shards {
            if let Some(shard) = self.shards.get_mut(number) {
                shard.failed.push(Arc::clone(peer));
                shard.busy.remove(peer);
                shard.last_failure = Some(failure.clone());
            }
        }
    }

    fn exclude(&mut self, id: RequestId, shards: &[u32]) {
        let peer = &self.requests[id.0].peer;
        for number in shards {
            if let Some(shard) = self.shards.get_mut(number) {
                shard.failed.retain(|failed| failed != peer);
                shard.excluded.push(Arc::clone(peer));
            }
        }
    }

    /// Returns the time at which to call [`next_requests`](Self::next_requests) again if no reply arrives before.
    pub(super) fn next_wakeup(&self, now: Instant) -> Option<Instant> {
        let pending = self.requests.iter().filter(|request| !request.is_finished);
        let hedges = pending.map(|request| self.hedge_time(request)).filter(|&at| at > now);
        hedges.chain(self.retry_at).min()
    }

    /// Returns `true` if waiting is pointless: every shard counts, or has a fallback and no other reader to ask, or all its readers are
    /// excluded.
    pub(super) fn is_settled(&self) -> bool {
        let has_only_fallbacks = |shard: &ShardState| {
            let is_waiting = !shard.in_flight.is_empty() || shard.next_reader(&self.requests).is_some();
            !shard.incomplete.is_empty() && !is_waiting
        };
        self.shards
            .values()
            .all(|shard| shard.counted_by.is_some() || shard.is_hopeless() || has_only_fallbacks(shard))
    }

    /// Returns the refusal of the query as a whole: by all nodes, or by one node because of a limit on groups.
    pub(super) fn refusal(&self) -> Option<&NodeRefusal> {
        if let Some(refusal) = self.refusals.values().find(|refusal| refusal.is_over_limit()) {
            return Some(refusal);
        }
        let is_exhausted =
            |shard: &ShardState| shard.in_flight.is_empty() && shard.next_reader(&self.requests).is_none();
        let by_all = !self.has_other_outcome && self.shards.values().all(is_exhausted);
        self.refusals.values().next().filter(|_| by_all)
    }

    /// Returns the refusal of a busy node for a shard that does not count. Other callers must not turn an answer into a partial one.
    pub(super) fn busy_refusal(&self) -> Option<&NodeRefusal> {
        self.shards
            .values()
            .filter(|shard| shard.counted_by.is_none())
            .find_map(|shard| shard.busy.values().next())
    }

    /// Returns the shards that do not count, with the reason. `timeout_reason` is the reason for nodes that have not replied.
    pub(super) fn missing_shards(
        &self,
        now: Instant,
        timeout_reason: &Arc<str>,
    ) -> BTreeMap<u32, MissingShard> {
        let missing = self.shards.iter().filter(|(_, shard)| shard.counted_by.is_none());
        missing.map(|(&number, shard)| (number, self.missing_reason(shard, now, timeout_reason))).collect()
    }

    fn missing_reason(&self, shard: &ShardState, now: Instant, timeout_reason: &Arc<str>) -> MissingShard {
        let in_flight = shard.in_flight.first().map(|id| &self.requests[id.0]);
        match (in_flight, &shard.last_failure) {
            // A request sent at the very end had no time to be answered. The failure before it says more.
            (Some(request), last) if last.is_none() || request.slow_at <= now => MissingShard::Failed {
                peer: Arc::clone(&request.peer),
                reason: Arc::clone(timeout_reason),
                cause: Cause::TimedOut,
            },
            (_, Some(failure)) => failure.clone(),
            (_, None) => MissingShard::NoReader,
        }
    }

    /// Gives the requests in flight a quarter of their time before a hedge, because they may have far more work than those that are done.
    pub(super) fn expect_uneven_work(&mut self) {
        for request in &mut self.requests {
            let available = self.timing.until.saturating_duration_since(request.sent_at);
            request.slow_at = request.slow_at.max(request.sent_at + available / 4);
        }
    }

    /// Records that the reply to a request has arrived. Returns its latency.
    pub(super) fn record_latency(&mut self, id: RequestId, now: Instant) -> Duration {
        let request = &self.requests[id.0];
        let latency = now.saturating_duration_since(request.sent_at);
        let longest = self.latencies.entry(Arc::clone(&request.peer)).or_default();
        *longest = latency.max(*longest);
        latency
    }
}

impl ShardState {
    /// Returns the first reader that has no request in flight for the shard, and has not failed.
    fn next_reader(&self, requests: &[RequestState]) -> Option<&Arc<Peer>> {
        let has_request = |reader: &Peer| self.in_flight.iter().any(|id| *requests[id.0].peer == *reader);
        let is_out =
            |reader| [&self.failed, &self.excluded, &self.incomplete].iter().any(|out| out.contains(reader));
        self.readers.iter().find(|reader| !is_out(reader) && !has_request(reader))
    }

    /// Returns `true` if a reader has no request in flight for any shard.
    fn has_idle_reader(&self, requests: &[RequestState]) -> bool {
        let mut readers = self.readers.iter().filter(|reader| !self.excluded.contains(reader));
        readers.any(|reader| requests.iter().all(|request| request.is_finished || request.peer != *reader))
    }

    /// Returns `true` if every reader is excluded.
    fn is_hopeless(&self) -> bool {
        let is_excluded = |reader: &Arc<Peer>| self.excluded.contains(reader);
        self.in_flight.is_empty() && !self.readers.is_empty() && self.readers.iter().all(is_excluded)
    }

    fn request_reason(&self) -> RequestReason {
        match self.in_flight.last() {
            Some(&slow) => RequestReason::Hedge(slow),
            None if self.was_requested => RequestReason::Failover,
            None => RequestReason::First,
        }
    }
}
