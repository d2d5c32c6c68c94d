//! Applies changes of the view, and moves this node through the states of a member.

use super::{AntiEntropy, JOIN_WAIT};
use crate::replication::routing::ShardRouting;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tidemark_model::cluster::member::{MemberState, View};
use tidemark_model::cluster::ownership::Ownership;
use tokio_util::sync::CancellationToken;

impl AntiEntropy {
    /// Applies each change of the view at once, until `stop`, even while comparisons run.
    pub(crate) async fn follow_views(self: Arc<Self>, stop: CancellationToken) {
        let mut views = self.membership.view();
        loop {
            let view = Arc::clone(&views.borrow_and_update());
            self.apply_view(view);
            tokio::select! {
                biased;
                () = stop.cancelled() => return,
                changed = views.changed() => if changed.is_err() { return },
            }
        }
    }

    /// Applies a view: updates the owners of all shards, and the shards that this node answers for.
    pub(crate) fn apply_view(&self, view: Arc<View>) {
        let mut ownership = self.ownership();
        let expects_others = self.membership.expects_others();
        let routing = ShardRouting::of(
            self.me.clone(),
            Arc::clone(&view),
            expects_others,
            self.shards,
            self.replication,
        );
        let changes = ownership.update(&view, &routing.placement);
        self.routing.send_replace(self.with_ready(&routing, &ownership));
        self.report_ownership(&ownership);
        // Lock order: `release_shards` takes `released` while it holds this lock.
        drop(ownership);
        self.peers.retain_members(&view);
        if !changes.gained.is_empty() || !changes.lost.is_empty() {
            self.meter.shards_given.add(changes.gained.len() as u64);
            self.meter.shards_taken.add(changes.lost.len() as u64);
            let present = view.nodes().count();
            let given = changes.gained.len();
            let taken = changes.lost.len();
            tracing::info!(node = %self.me, present, given, taken, "shard ownership changed");
        }
        let mut released = self.released.lock();
        for shard in changes.gained.into_iter().filter(|shard| released.remove(shard)) {
            if let Some(handle) = self.local_shards.get(shard.index()) {
                handle.restore();
            }
        }
    }

    /// Publishes the shards that this node answers for.
    pub(super) fn publish_ready_shards(&self, ownership: &Ownership) {
        self.routing.send_modify(|routing| *routing = self.with_ready(routing, ownership));
        self.report_ownership(ownership);
    }

    fn with_ready(&self, routing: &ShardRouting, ownership: &Ownership) -> Arc<ShardRouting> {
        let routing = routing.with_ready(ownership);
        let is_joining = routing.state() == MemberState::Joining;
        self.completeness.observe(routing.may_lack(), is_joining, self.clock.now());
        Arc::new(routing)
    }

    fn report_ownership(&self, ownership: &Ownership) {
        let (owned, ready) = ownership.owned_and_ready();
        self.meter.shards_owned.set(owned);
        self.meter.shards_ready.set(ready);
        self.meter.repair_blocks_behind.set(self.blocks_behind.used());
    }

    /// Moves to the next member state when its conditions are met.
    pub(super) async fn advance_membership(&self) {
        let holds = self.journaled_shards();
        let (state, waits) = {
            let routing = self.routing.borrow();
            (routing.state(), routing.waits_for_peers())
        };
        if self.is_read_only() {
            return self.release_shards(&holds);
        }
        let incarnation = self.ownership().incarnation();
        let is_leaving = self.is_leaving.load(Ordering::Relaxed);
        match state {
            // Other members declared this node failed while it was leaving. It continues to leave.
            MemberState::Joining if is_leaving => self.membership.set_state(MemberState::Leaving).await,
            MemberState::Joining => {
                let waits = waits && self.started.elapsed() < JOIN_WAIT;
                let (has_joined, owned) = {
                    let ownership = self.ownership();
                    (ownership.has_joined(&holds), ownership.owned_and_ready().0)
                };
                if has_joined && !waits {
                    // Fails if other members declared this node failed meanwhile: it then lacks what was written since.
                    if self.membership.set_state_in(incarnation, MemberState::Active).await {
                        tracing::info!(node = %self.me, owned, "node is active: all owned shards are in sync");
                    }
                }
            }
            MemberState::Active if is_leaving => self.membership.set_state(MemberState::Leaving).await,
            MemberState::Active => {}
            MemberState::Leaving => {
                if self.ownership().has_left(&holds) {
                    self.left.notify_one();
                }
            }
        }
        self.release_shards(&holds);
    }

    /// Drops shards from memory that this node no longer owns, once their owners have all blocks.
    fn release_shards(
        &self,
        holds: &std::collections::BTreeSet<tidemark_model::data::blocks::sharding::ShardId>,
    ) {
        let ownership = self.ownership();
        let mut released = self.released.lock();
        for shard in self.shards.shards() {
            let is_done = ownership.can_release(shard) || !holds.contains(&shard);
            if !ownership.is_writer(shard)
                && is_done
                && released.insert(shard)
                && let Some(handle) = self.local_shards.get(shard.index())
            {
                handle.release();
            }
        }
    }
}
