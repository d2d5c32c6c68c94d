//! Anti-entropy: owners of a shard compare their blocks, and pull the missing ones.
//!
//! It runs after each change of the view, and periodically. Every step is idempotent and may run on several nodes at once, or be
//! interrupted at any point, because a block counts once.

mod pull;
pub(crate) mod serve;
mod view_changes;

use crate::committed::history::NodeHistory;
use crate::ingest::admission::Admission;
use crate::metrics::NodeMeter;
use crate::replication::completeness::Completeness;
use crate::replication::peers::Peers;
use crate::replication::router::Router;
use crate::replication::routing::ShardRouting;
use crate::shard::{ShardHandle, ShardResources};
use futures::future::{BoxFuture, FutureExt as _, join_all};
use parking_lot::{Mutex, MutexGuard};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tidemark_membership::Membership;
use tidemark_model::cluster::member::{Member, MemberState, NodeId, View};
use tidemark_model::cluster::ownership::{Compared, Ownership};
use tidemark_model::cluster::placement::Replication;
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId};
use tidemark_model::data::time::Clock;
use tidemark_proto::v1;
use tidemark_server::work::budget::Budget;
use tokio::sync::{Notify, Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

/// Poll interval with work pending, and when idle.
const BUSY_PAUSE: Duration = Duration::from_millis(100);
const IDLE_PAUSE: Duration = Duration::from_secs(1);
/// Time for which a joining node waits for the peers that it knows of, before it starts alone.
const JOIN_WAIT: Duration = Duration::from_secs(3);
/// Timeout of a health request to another node.
const STATUS_WITHIN: Duration = Duration::from_secs(1);
/// Timeout of a comparison by another node.
const COMPARE_WITHIN: Duration = Duration::from_secs(10);
/// Shards of one invitation, and the timeout for another node to pull them. Small invitations keep a call that hangs from delaying the
/// other shards.
const INVITED_SHARDS: usize = 8;
const INVITE_WITHIN: Duration = Duration::from_secs(30);
/// Bytes of pulled blocks that are counted at a time.
const PULL_BYTES: usize = 32 << 20;
/// Concurrent pulls by other nodes.
const SERVED_PULLS: usize = 8;

/// Keeps the shards of this node in sync with their other owners.
pub(crate) struct AntiEntropy {
    me: NodeId,
    shards: ShardCount,
    replication: Replication,
    membership: Membership,
    routing: watch::Sender<Arc<ShardRouting>>,
    ownership: Mutex<Ownership>,
    resources: Arc<ShardResources>,
    local_shards: Vec<ShardHandle>,
    peers: Arc<Peers>,
    router: Arc<Router>,
    pull_budget: Admission,
    pull_slots: Arc<Semaphore>,
    history: Arc<NodeHistory>,
    completeness: Arc<Completeness>,
    clock: Arc<dyn Clock>,
    check_every: Duration,
    started: Instant,
    is_leaving: AtomicBool,
    left: Notify,
    /// Blocks that other owners have and this node lacks. Each pull reserves its own, so they also go if it is cancelled.
    blocks_behind: Budget,
    released: Mutex<BTreeSet<ShardId>>,
    meter: NodeMeter,
}

#[derive(Clone, Debug, Default)]
struct PeerWork {
    compare: Vec<ShardId>,
    push: Vec<ShardId>,
}

pub(crate) struct AntiEntropyParts {
    pub(crate) shards: ShardCount,
    pub(crate) replication: Replication,
    pub(crate) membership: Membership,
    pub(crate) routing: watch::Sender<Arc<ShardRouting>>,
    pub(crate) resources: Arc<ShardResources>,
    pub(crate) local_shards: Vec<ShardHandle>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) router: Arc<Router>,
    pub(crate) history: Arc<NodeHistory>,
    pub(crate) completeness: Arc<Completeness>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) check_every: Duration,
    pub(crate) meter: NodeMeter,
}

impl AntiEntropy {
    pub(crate) fn new(parts: AntiEntropyParts) -> Self {
        let me = parts.membership.id().clone();
        Self {
            ownership: Mutex::new(
                Ownership::new(me.clone(), parts.shards).with_lost_journal(parts.completeness.lost_journal()),
            ),
            me,
            shards: parts.shards,
            replication: parts.replication,
            membership: parts.membership,
            routing: parts.routing,
            resources: parts.resources,
            local_shards: parts.local_shards,
            peers: parts.peers,
            router: parts.router,
            pull_budget: Admission::new(PULL_BYTES, u64::MAX),
            pull_slots: Arc::new(Semaphore::new(SERVED_PULLS)),
            history: parts.history,
            completeness: parts.completeness,
            clock: parts.clock,
            check_every: parts.check_every,
            started: Instant::now(),
            is_leaving: AtomicBool::new(false),
            left: Notify::new(),
            blocks_behind: Budget::new(u64::MAX),
            released: Mutex::default(),
            meter: parts.meter,
        }
    }

    /// The lock is held for short work only, and never across an `await`.
    fn ownership(&self) -> MutexGuard<'_, Ownership> {
        self.ownership.lock()
    }

    fn view(&self) -> Arc<View> {
        Arc::clone(&self.routing.borrow().view)
    }

    /// Compares, pulls and pushes until `stop`.
    pub(crate) async fn run(self: Arc<Self>, stop: CancellationToken) {
        let mut changed = self.routing.subscribe();
        let mut busy: BTreeSet<NodeId> = BTreeSet::new();
        let mut tasks: JoinSet<NodeId> = JoinSet::new();
        let mut checked = Instant::now();
        loop {
            let check = checked.elapsed() >= self.check_every;
            if check {
                checked = Instant::now();
                self.confirm_completeness().await;
            }
            self.record_companions().await;
            let pending_work = self.pending_work(check);
            let idle = pending_work.is_empty();
            for (with, work) in pending_work {
                if busy.insert(with.clone()) {
                    let anti_entropy = Arc::clone(&self);
                    tasks.spawn(async move {
                        anti_entropy.sync_with(&with, work).await;
                        with
                    });
                }
            }
            self.advance_membership().await;
            let pause = if idle && busy.is_empty() { IDLE_PAUSE.min(self.check_every) } else { BUSY_PAUSE };
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                Some(done) = tasks.join_next(), if !tasks.is_empty() => match done {
                    Ok(with) => _ = busy.remove(&with),
                    // The error does not name the peer, so all peers are synchronized again.
                    Err(error) => {
                        tracing::error!(%error, "anti-entropy task failed");
                        tasks.abort_all();
                        busy.clear();
                    }
                },
                _ = changed.changed() => {}
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    /// Returns the pending work by peer. With `check`, it includes shards that need no comparison at the moment.
    fn pending_work(&self, check: bool) -> BTreeMap<NodeId, PeerWork> {
        let holds = self.journaled_shards();
        let ownership = self.ownership();
        let mut pending_work: BTreeMap<NodeId, PeerWork> = BTreeMap::new();
        let compare = ownership.to_compare();
        let compare = if check { merged(compare, ownership.to_check()) } else { compare };
        for (with, shards) in compare {
            pending_work.entry(with).or_default().compare = shards;
        }
        for (with, shards) in ownership.to_push(&holds) {
            pending_work.entry(with).or_default().push = shards;
        }
        pending_work
    }

    fn journaled_shards(&self) -> BTreeSet<ShardId> {
        self.resources.journal.buckets().into_iter().map(|(_, shard, _)| shard).collect()
    }

    /// Compares with a node, and pushes blocks to it. Failed work is pending again after a pause.
    async fn sync_with(&self, with: &NodeId, work: PeerWork) {
        let Some(node) = self.view().member(with).cloned() else { return };
        let compared = self.compare_with(&node, &work.compare).await;
        let handed = self.push_to(&node, &work.push).await;
        let is_done = match (&compared, &handed) {
            (Ok(compared), Ok(handed)) => compared.len() == work.compare.len() && *handed == work.push.len(),
            (Err(error), _) | (_, Err(error)) => {
                tracing::debug!(node = %with, %error, "cannot synchronize with a node; retrying");
                false
            }
        };
        if !is_done {
            tokio::time::sleep(BUSY_PAUSE).await;
        }
    }

    /// Compares shards with a node and pulls the missing blocks. Returns the shards that are in sync.
    async fn compare_with(
        &self,
        node: &Member,
        shards: &[ShardId],
    ) -> Result<BTreeSet<ShardId>, tonic::Status> {
        if shards.is_empty() {
            return Ok(BTreeSet::new());
        }
        // This comes first: a shard that is taken from this node and given back during the call must be compared again.
        let (comparison, incarnation) = {
            let ownership = self.ownership();
            (ownership.begin_comparison(&node.id, shards), ownership.joining_incarnation())
        };
        let mut client =
            self.peers.client(node).map_err(|error| tonic::Status::unavailable(error.to_string()))?;
        let request = v1::CompareRequest {
            shard_count: self.shards.get(),
            asker: self.me.to_string(),
            shards: shards.iter().map(|shard| shard.get()).collect(),
            life: incarnation.map_or(0, |incarnation| incarnation.0),
            commits_day_s: None,
        };
        let reply = tokio::time::timeout(COMPARE_WITHIN, client.compare_coverage(request)).await;
        let reply =
            reply.map_err(|_| tonic::Status::deadline_exceeded("no comparison in time"))??.into_inner();
        let not_yet: BTreeSet<u32> = reply.not_yet.iter().copied().collect();
        let mut done: BTreeSet<ShardId> =
            shards.iter().copied().filter(|shard| !not_yet.contains(&shard.get())).collect();
        let evidence = self.evidence_of(&reply);
        let wanted = self.missing_blocks(&reply.holds).await?;
        let pulled = self.pull(node, wanted.clone()).await;
        done.retain(|shard| !wanted.contains_key(shard) || pulled.contains(shard));
        // The other node does not report blocks that it has committed. This node must load these commits before it answers.
        let begins = || done.iter().any(|&shard| self.ownership().needs_comparison(shard, &node.id));
        if begins() && !self.history.refresh_all().await {
            return Err(tonic::Status::unavailable("cannot load the commits of the other node"));
        }
        let mut ownership = self.ownership();
        ownership.finish_comparison(&comparison, &Compared { done: done.clone(), ..evidence });
        self.publish_ready_shards(&ownership);
        Ok(done)
    }

    /// Returns what a node told of the blocks that it may lack.
    fn evidence_of(&self, reply: &v1::CompareReply) -> Compared {
        let ids = |names: &[String]| names.iter().filter_map(|name| NodeId::new(name).ok()).collect();
        Compared {
            complete: reply.complete.iter().filter_map(|&shard| self.shards.shard(shard)).collect(),
            lacking: ids(&reply.lacking),
            missing: ids(&reply.missing),
            ..Compared::default()
        }
    }

    /// Records the other active nodes, which have the same blocks.
    async fn record_companions(&self) {
        let routing = Arc::clone(&self.routing.borrow());
        if routing.state() != MemberState::Active {
            return;
        }
        let is_companion = |node: &&Member| node.id != self.me && node.state != MemberState::Joining;
        let companions: BTreeSet<NodeId> =
            routing.view.nodes().filter(is_companion).map(|node| node.id.clone()).collect();
        if self.completeness.has_companions(&companions) {
            return;
        }
        let completeness = Arc::clone(&self.completeness);
        tidemark_server::work::run(move || completeness.record_companions(companions)).await;
    }

    /// Records that this node has all events, if nothing speaks against it.
    async fn confirm_completeness(&self) {
        let routing = Arc::clone(&self.routing.borrow());
        if routing.state() != MemberState::Active || !routing.is_in_sync(&routing.view) {
            return;
        }
        let completeness = Arc::clone(&self.completeness);
        let now = self.clock.now();
        tidemark_server::work::run(move || completeness.confirm(now)).await;
    }

    /// Gives up a node that failed, or the lost blocks of a journal. Returns `false` if the node is present.
    pub(crate) async fn give_up(&self, id: &NodeId) -> bool {
        if !self.membership.forget(id.clone()).await {
            return false;
        }
        {
            let mut ownership = self.ownership();
            ownership.give_up(id);
            self.publish_ready_shards(&ownership);
        }
        let completeness = Arc::clone(&self.completeness);
        let id = id.clone();
        tidemark_server::work::run(move || completeness.give_up(&id)).await;
        true
    }

    /// Makes a node pull the blocks that it lacks of these shards. Returns the number of shards that it has completely.
    async fn push_to(&self, node: &Member, shards: &[ShardId]) -> Result<usize, tonic::Status> {
        let mut handed = 0;
        for part in shards.chunks(INVITED_SHARDS) {
            handed += self.invite_to_pull(node, part).await?;
        }
        Ok(handed)
    }

    async fn invite_to_pull(&self, node: &Member, shards: &[ShardId]) -> Result<usize, tonic::Status> {
        let mut holds = Vec::with_capacity(shards.len());
        for &shard in shards {
            let Some(handle) = self.local_shards.get(shard.index()) else { continue };
            let journaled = handle.journaled_blocks(None, COMPARE_WITHIN).await;
            let journaled =
                journaled.map_err(|error| tonic::Status::unavailable(error.to_string()))?.unwrap_or_default();
            holds.push(journaled.to_shard_wire(shard));
        }
        let mut client =
            self.peers.client(node).map_err(|error| tonic::Status::unavailable(error.to_string()))?;
        let request =
            v1::InviteRequest { shard_count: self.shards.get(), holder: self.me.to_string(), holds };
        let reply = tokio::time::timeout(INVITE_WITHIN, client.invite_pull(request)).await;
        let reply = reply.map_err(|_| tonic::Status::deadline_exceeded("not pulled in time"))??.into_inner();
        // A leaving node stops only after the new owners answer for the shard.
        let done = if self.is_leaving.load(Ordering::Relaxed) { reply.ready } else { reply.done };
        let done: Vec<ShardId> = done.into_iter().filter_map(|shard| self.shards.shard(shard)).collect();
        self.meter.repair_shards_handed_over.add(done.len() as u64);
        let mut ownership = self.ownership();
        ownership.note_pushed(&node.id, done.iter().copied());
        self.publish_ready_shards(&ownership);
        Ok(done.len())
    }

    /// Compares shards with their other owners before one of their buckets is committed, as far as `within` allows.
    pub(crate) async fn compare_before_flush(&self, shards: &[ShardId], within: Duration) {
        let pending_work = self.ownership().to_check();
        let view = self.view();
        let compare = pending_work.into_iter().filter_map(|(with, pending)| {
            let common: Vec<ShardId> = pending.into_iter().filter(|shard| shards.contains(shard)).collect();
            Some((view.member(&with)?.clone(), common)).filter(|(_, common)| !common.is_empty())
        });
        let compare = compare.map(|(node, common)| {
            let compare = async move {
                if let Err(error) = self.compare_with(&node, &common).await {
                    tracing::debug!(node = %node.id, %error, "flushing without a comparison");
                }
            };
            compare.boxed()
        });
        let compare: Vec<BoxFuture<'_, ()>> = compare.collect();
        let _ = tokio::time::timeout(within, join_all(compare)).await;
    }

    /// Returns whether this node owns no shards because it cannot write.
    pub(crate) fn is_read_only(&self) -> bool {
        self.routing.borrow().is_read_only()
    }

    /// Makes this node read-only, so that others own its shards from now on. Returns `false` if there is no gossip, or the node is leaving.
    pub(crate) async fn enter_read_only(&self) -> bool {
        !self.is_leaving.load(Ordering::Relaxed) && self.membership.set_read_only().await
    }

    /// Makes this node join again, like a node that was away.
    pub(crate) async fn rejoin(&self) {
        if !self.is_leaving.load(Ordering::Relaxed) {
            self.membership.set_state(MemberState::Joining).await;
        }
    }

    /// Returns the health of another node, if it answers.
    pub(crate) async fn peer_health(&self, node: &Member) -> Option<v1::NodeHealth> {
        let mut client = self.peers.client(node).ok()?;
        let asked = tokio::time::timeout(STATUS_WITHIN, client.status(v1::StatusRequest {})).await;
        asked.ok()?.ok()?.into_inner().health
    }

    /// Leaves the cluster as a read-only node. Others own its shards already, and pull its blocks while they can be read. If they cannot
    /// pull everything, this node ends like one that failed, so that answers report that it may have blocks.
    async fn leave_read_only(&self, within: Duration) {
        self.is_leaving.store(true, Ordering::Relaxed);
        let handed = async {
            while !self.ownership().to_push(&self.journaled_shards()).is_empty() {
                tokio::time::sleep(BUSY_PAUSE).await;
            }
        };
        match tokio::time::timeout(within, handed).await {
            Ok(()) => self.membership.leave().await,
            Err(_) => tracing::warn!(node = %self.me, "stopping with blocks that no node pulled"),
        }
    }

    /// Hands over and leaves the cluster. Returns when the owners that stay have all blocks, or after `within`. If only this node has
    /// some blocks then, it ends like one that failed, so that answers report that it may have blocks.
    pub(crate) async fn leave(&self, within: Duration) {
        if self.is_read_only() {
            return self.leave_read_only(within).await;
        }
        if self.view().nodes().any(|node| node.id != self.me) {
            let begun = Instant::now();
            self.ownership().begin_leaving();
            self.is_leaving.store(true, Ordering::Relaxed);
            self.membership.set_state(MemberState::Leaving).await;
            let me = self.membership.view().borrow().member(&self.me).map(|me| me.state);
            if me != Some(MemberState::Leaving) {
                tracing::warn!("membership has ended; stopping without a handover");
                return;
            }
            if tokio::time::timeout(within, self.left.notified()).await.is_err() {
                tracing::warn!(node = %self.me, waited = ?within, "stopping with blocks that other owners lack");
                return;
            }
            let shards = self.ownership().without_successor(&self.journaled_shards());
            if shards > 0 {
                tracing::warn!(node = %self.me, shards, "stopping without a handover: no other node stays");
                return;
            }
            tracing::info!(node = %self.me, took = ?begun.elapsed(), "handed over all uncommitted blocks");
        }
        self.membership.leave().await;
    }

    pub(crate) fn rejoins(&self) -> u64 {
        self.membership.rejoins()
    }

    /// Returns the number of dropped gossip messages by reason, without zeros.
    pub(crate) fn gossip_dropped(&self) -> Vec<v1::StagePart> {
        let dropped = self.membership.dropped().into_iter().filter(|(_, count)| *count > 0);
        dropped.map(|(reason, count)| v1::StagePart { name: reason.to_owned(), count }).collect()
    }

    /// Returns the progress of this node. The caller adds its health, which needs more than anti-entropy.
    pub(crate) fn status(&self) -> v1::StatusReply {
        let (owned, ready) = self.ownership().owned_and_ready();
        let buckets = self.resources.journal.buckets();
        v1::StatusReply {
            shards_owned: owned as u32,
            shards_ready: ready as u32,
            blocks_behind: self.blocks_behind.used(),
            journal_blocks: self.resources.journal.usage().blocks as u64,
            oldest_uncommitted_s: buckets.first().map_or(0, |(bucket, ..)| bucket.as_unix_seconds()),
            flow: Some(self.meter.flow().to_wire(&self.resources.journal, &self.history.committed())),
            ..v1::StatusReply::default()
        }
    }
}

fn merged(
    mut one: BTreeMap<NodeId, Vec<ShardId>>,
    other: BTreeMap<NodeId, Vec<ShardId>>,
) -> BTreeMap<NodeId, Vec<ShardId>> {
    for (with, shards) in other {
        let combined = one.entry(with).or_default();
        combined.extend(shards);
        combined.sort_unstable();
        combined.dedup();
    }
    one
}
