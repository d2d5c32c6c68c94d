//! One round of requests: runs until every shard counts, or the time is over.

use super::AnswerError;
use super::scheduler::{FanoutScheduler, MissingShard, ReplyVerdict, RequestId, RequestReason, ShardRequest};
use crate::admission::MemoryError;
use crate::cluster::fanout::{Deadline, NodeFailure, NodeRefusal};
use crate::cluster::peers::{Peers, ViewChanges};
use crate::cluster::routing::{Peer, ReadRouting};
use crate::metrics::CoordinatorMetrics;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tidemark_server::explain::Step;
use tokio::time::{Instant, sleep_until};

#[derive(Clone)]
pub(super) struct NodeReply<T> {
    pub(super) peer: Arc<Peer>,
    /// Requested shards that the reply covers, ascending.
    pub(super) answered: Vec<u32>,
    /// All requested shards.
    pub(super) requested: Vec<u32>,
    pub(super) data: ReplyData,
    pub(super) content: T,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ReplyData {
    /// No other owner has more.
    Complete,
    /// The same, but some nodes read files for all. So the time of this reply does not show that another node is slow.
    Uneven,
    /// The node could not read some data that another owner may have. Of several such replies, the one with the most rows per shard is the
    /// best.
    Incomplete { rows: u64 },
}

type RequestResult<T> = (RequestId, Result<NodeReply<T>, NodeFailure>);

pub(super) struct FanoutRound<'a, T, M> {
    scheduler: FanoutScheduler,
    /// Sends a request.
    send: M,
    peers: &'a Peers,
    view_changes: ViewChanges,
    metrics: &'a CoordinatorMetrics,
    pending: FuturesUnordered<BoxFuture<'static, RequestResult<T>>>,
    counted: BTreeMap<RequestId, NodeReply<T>>,
    /// Replies that lack data. They count if no other node has it.
    fallbacks: Vec<(RequestId, NodeReply<T>)>,
    hedges: BTreeSet<RequestId>,
    /// Empty unless the query is explained.
    steps: BTreeMap<RequestId, Step>,
    latencies: Vec<Duration>,
    /// Set if a reply got no memory. That of another owner would need as much.
    memory_error: Option<MemoryError>,
}

pub(super) struct RoundResult<T> {
    /// Replies for disjoint sets of shards.
    pub(super) replies: Vec<NodeReply<T>>,
    pub(super) missing: BTreeMap<u32, MissingShard>,
    /// Refusal of the query as a whole.
    pub(super) refusal: Option<AnswerError>,
    pub(super) latencies: Vec<Duration>,
}

impl<'a, T, M> FanoutRound<'a, T, M>
where
    T: Send + 'static,
    M: Fn(&ShardRequest) -> BoxFuture<'static, Result<NodeReply<T>, NodeFailure>>,
{
    /// Creates a round. `scheduler` makes the scheduler for the current routing.
    pub(super) fn new(
        peers: &'a Peers,
        metrics: &'a CoordinatorMetrics,
        scheduler: impl FnOnce(&ReadRouting) -> FanoutScheduler,
        send: M,
    ) -> Self {
        // Subscribed before the routing is read, so that no change between the two is missed.
        let view_changes = peers.view_changes();
        Self {
            scheduler: scheduler(&peers.routing()),
            send,
            peers,
            view_changes,
            metrics,
            pending: FuturesUnordered::new(),
            counted: BTreeMap::new(),
            fallbacks: Vec::new(),
            hedges: BTreeSet::new(),
            steps: BTreeMap::new(),
            latencies: Vec::new(),
            memory_error: None,
        }
    }

    /// Runs until the round is over, or until the given time.
    pub(super) async fn run_until(&mut self, end: Instant) {
        self.run_until_any(end, |_| false).await;
    }

    /// The same, but a reply may make all others needless.
    pub(super) async fn run_until_any(&mut self, end: Instant, is_enough: impl Fn(&T) -> bool) {
        loop {
            let now = Instant::now();
            if self.is_over() || now >= end || self.counted.values().any(|reply| is_enough(&reply.content)) {
                return;
            }
            for request in self.scheduler.next_requests(now) {
                self.send(&request);
            }
            let wakeup = self.scheduler.next_wakeup(now).map_or(end, |at| at.min(end));
            tokio::select! {
                biased;
                Some((id, result)) = self.pending.next() => self.on_result(id, result),
                () = self.view_changes.next() => self.scheduler.set_routing(&self.peers.routing()),
                () = sleep_until(wakeup) => {}
            }
        }
    }

    /// Returns `true` if no shard remains to wait for, or the nodes refuse the query.
    pub(super) fn is_over(&self) -> bool {
        self.scheduler.is_settled() || self.scheduler.refusal().is_some() || self.memory_error.is_some()
    }

    /// Iterates over the replies that count so far, or may count in the end.
    pub(super) fn replies(&self) -> impl Iterator<Item = &NodeReply<T>> {
        self.counted.values().chain(self.fallbacks.iter().map(|(_, reply)| reply))
    }

    /// Ends the round. Shards without a reply are missing; `deadline` gives the reason for nodes that did not answer.
    pub(super) fn finish(mut self, deadline: Deadline) -> RoundResult<T> {
        self.count_fallbacks();
        for (&id, reply) in &self.counted {
            self.step(id).note(if reply.is_complete() { "" } else { "lacks data" });
        }
        let timeout_reason: Arc<str> = deadline.timeout_failure().reason.into();
        let missing = self.scheduler.missing_shards(Instant::now(), &timeout_reason);
        let refusal = self.scheduler.refusal().or_else(|| self.scheduler.busy_refusal());
        RoundResult {
            missing,
            refusal: self.memory_error.map(AnswerError::from).or_else(|| refusal.cloned().map(refused)),
            replies: self.counted.into_values().collect(),
            latencies: self.latencies,
        }
    }

    /// Counts incomplete replies for shards without a complete one.
    fn count_fallbacks(&mut self) {
        let mut fallbacks = std::mem::take(&mut self.fallbacks);
        fallbacks.sort_by_key(|(_, reply)| std::cmp::Reverse(reply.rows_per_shard()));
        for (id, reply) in fallbacks {
            let verdict = self.scheduler.count(id, &reply.answered);
            self.apply(verdict, id, reply);
        }
    }

    fn send(&mut self, request: &ShardRequest) {
        match request.reason {
            RequestReason::First => {}
            RequestReason::Failover => self.metrics.query_asked_next.inc(),
            RequestReason::Hedge(_) => {
                self.metrics.query_hedges.inc();
                self.hedges.insert(request.id);
            }
        }
        if request.reason != RequestReason::First {
            let node = &request.peer.id;
            let shards = request.shards.len();
            let reason = request.reason;
            tracing::debug!(%node, shards, ?reason, "asking another owner");
        }
        let id = request.id;
        let step = Step::new(format_args!("node {}{}", request.peer.id, request.reason.suffix()));
        step.count("shards", request.shards.len() as u64);
        step.note("cancelled before its reply; its costs are unknown");
        let reply = step.run((self.send)(request));
        if step.is_recorded() {
            self.steps.insert(id, step);
        }
        self.pending.push(async move { (id, reply.await) }.boxed());
    }

    fn on_result(&mut self, id: RequestId, result: Result<NodeReply<T>, NodeFailure>) {
        match result {
            Ok(reply) => {
                let step = self.step(id);
                step.note("reply not used");
                step.count(
                    "unanswered shards",
                    reply.requested.len().saturating_sub(reply.answered.len()) as u64,
                );
                // A node that is not ready replies at once.
                if !reply.answered.is_empty() {
                    self.latencies.push(self.scheduler.record_latency(id, Instant::now()));
                }
                if reply.data == ReplyData::Uneven {
                    self.scheduler.expect_uneven_work();
                }
                if reply.is_complete() {
                    let verdict = self.scheduler.on_reply(id, &reply.answered);
                    self.apply(verdict, id, reply);
                } else {
                    tracing::debug!(node = %reply.peer.id, "reply lacks data");
                    self.scheduler.on_incomplete_reply(id, &reply.answered);
                    self.fallbacks.push((id, reply));
                }
            }
            Err(failure) => {
                tracing::debug!(reason = %failure.reason, "request to a node failed");
                self.step(id).note(format_args!("failed: {}", failure.reason));
                self.memory_error = self.memory_error.or(failure.memory);
                self.scheduler.on_failure(id, failure);
            }
        }
    }

    fn step(&self, id: RequestId) -> Step {
        self.steps.get(&id).cloned().unwrap_or_default()
    }

    fn apply(&mut self, verdict: ReplyVerdict, id: RequestId, reply: NodeReply<T>) {
        match verdict {
            ReplyVerdict::Counted { replaces } => {
                for other in &replaces {
                    self.counted.remove(other);
                }
                self.counted.insert(id, reply);
                if self.hedges.contains(&id) {
                    self.metrics.query_hedges_won.inc();
                }
            }
            ReplyVerdict::Discarded => {
                tracing::debug!(node = %reply.peer.id, "discarded an overlapping reply");
            }
        }
    }
}

impl<T> NodeReply<T> {
    fn is_complete(&self) -> bool {
        !matches!(self.data, ReplyData::Incomplete { .. })
    }

    fn rows_per_shard(&self) -> u64 {
        match self.data {
            ReplyData::Complete | ReplyData::Uneven => u64::MAX,
            ReplyData::Incomplete { rows } => rows / (self.answered.len() as u64).max(1),
        }
    }
}

fn refused(refusal: NodeRefusal) -> AnswerError {
    if refusal.is_over_limit() {
        AnswerError::OverLimit { message: refusal.message }
    } else {
        AnswerError::Refused { code: refusal.code, message: refusal.message }
    }
}
