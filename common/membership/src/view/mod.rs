//! Members that are present, suspect and failed.
//!
//! Invariants:
//! * The member itself is in its view exactly once, and never failed. While it is read-only, it is among the read-only nodes instead.
//! * A node that `foca` declares down is suspect for a while. Then it is failed until it is active again or has left for good.
//! * A member that left is neither suspect nor failed.
//! * A read-only node counts as failed: it owns nothing, and may hold blocks that no other node has.

use crate::actor::state_folder::{KnownNode, MAX_NODES};
use crate::event::MembershipEvent;
use crate::wire::identity::Identity;
use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;
use tidemark_model::cluster::member::{MemberState, NodeId, Role, View};
use tokio::time::Instant;

/// Time after the start in which a remembered node may be absent without counting as failed.
pub(crate) const JOIN_GRACE: Duration = Duration::from_secs(3);

#[derive(Clone, Debug)]
struct PresentMember {
    identity: Identity,
    /// End of the suspicion, if `foca` declared the member down.
    suspect_until: Option<Instant>,
}

#[derive(Clone, Copy, Debug)]
pub(crate) struct FailureTiming {
    /// Silence after which `foca` declares a member down.
    pub(crate) silent: Duration,
    /// Time that the member then stays suspect.
    pub(crate) suspect: Duration,
}

/// All members that this member knows.
#[derive(Debug)]
pub(crate) struct Roster {
    own: Identity,
    present: BTreeMap<NodeId, PresentMember>,
    failed: BTreeSet<NodeId>,
    /// Failed nodes that answer and cannot write.
    read_only: BTreeMap<NodeId, Identity>,
    /// Nodes that were seen, in this run or an earlier one, and did not leave.
    known: BTreeMap<NodeId, SocketAddr>,
    known_changed: bool,
    /// `known` has reached its limit.
    is_full: bool,
    /// End of the grace for remembered nodes.
    grace: Option<Instant>,
    timing: FailureTiming,
    events: Vec<MembershipEvent>,
    /// The view may have changed since it was last taken.
    view_changed: bool,
}

impl Roster {
    pub(crate) fn new(
        own: Identity,
        remembered: Vec<KnownNode>,
        timing: FailureTiming,
        now: Instant,
    ) -> Self {
        let others = remembered.into_iter().filter(|node| node.id != own.id);
        let known_nodes: BTreeMap<_, _> = others.map(|node| (node.id, node.gossip)).collect();
        Self {
            own,
            present: BTreeMap::new(),
            failed: BTreeSet::new(),
            read_only: BTreeMap::new(),
            grace: (!known_nodes.is_empty()).then(|| now + JOIN_GRACE),
            known: known_nodes,
            known_changed: false,
            is_full: false,
            timing,
            events: Vec::new(),
            view_changed: true,
        }
    }

    pub(crate) fn set_own(&mut self, own: Identity) {
        self.own = own;
        self.view_changed = true;
    }

    /// Handles a member that `foca` sees for the first time or again.
    pub(crate) fn up(&mut self, identity: &Identity) {
        if identity.is_gone() {
            return self.left(&identity.id);
        }
        if identity.id == self.own.id {
            return;
        }
        self.view_changed = true;
        if identity.is_read_only {
            return self.set_read_only(identity);
        }
        self.read_only.remove(&identity.id);
        let new = PresentMember { identity: identity.clone(), suspect_until: None };
        let id = identity.id.clone();
        let state = identity.state();
        let before = self.present.insert(id.clone(), new);
        match before {
            None if self.failed.contains(&id) => self.events.push(MembershipEvent::Returned { id, state }),
            None => self.events.push(MembershipEvent::Joined {
                id,
                role: identity.role,
                address: identity.address.clone(),
                state,
            }),
            Some(before) if before.suspect_until.is_some() => {
                if identity.role == Role::Node && state == MemberState::Joining {
                    // Other nodes may have taken over its shards. They lack its blocks until it has joined.
                    self.failed.insert(id.clone());
                }
                self.events.push(MembershipEvent::Returned { id, state });
            }
            Some(_) => {}
        }
        self.remember(identity);
        self.recover_if_active(identity);
    }

    /// Handles a new identity of a member. `foca` reports separately if the member is up.
    pub(crate) fn renamed(&mut self, identity: &Identity) {
        if identity.is_gone() {
            return self.left(&identity.id);
        }
        if identity.is_read_only || self.read_only.contains_key(&identity.id) {
            return self.up(identity);
        }
        let Some(present) = self.present.get_mut(&identity.id) else { return };
        self.view_changed = true;
        let before = std::mem::replace(&mut present.identity, identity.clone());
        if present.suspect_until.is_some() {
            return;
        }
        let id = identity.id.clone();
        let state = identity.state();
        let moved = before.address != identity.address || before.gossip != identity.gossip;
        // Without a restart, a member announces neither the same state again nor the first one.
        if moved || before.state() == state || state == MemberState::Joining {
            self.events.push(MembershipEvent::Restarted { id, address: identity.address.clone(), state });
        } else {
            self.events.push(MembershipEvent::StateChanged { id, state });
        }
        self.remember(identity);
        self.recover_if_active(identity);
    }

    fn set_read_only(&mut self, identity: &Identity) {
        let id = &identity.id;
        self.remember(identity);
        self.present.remove(id);
        self.failed.insert(id.clone());
        if self.read_only.insert(id.clone(), identity.clone()).is_none() {
            self.events.push(MembershipEvent::ReadOnly { id: id.clone() });
        }
    }

    /// Handles a member that `foca` declares down.
    pub(crate) fn down(&mut self, identity: &Identity, now: Instant) {
        if identity.is_gone() {
            return self.left(&identity.id);
        }
        if self.read_only.remove(&identity.id).is_some() {
            self.view_changed = true;
            self.events.push(MembershipEvent::Failed { id: identity.id.clone() });
        }
        let Some(present) = self.present.get_mut(&identity.id) else { return };
        if present.suspect_until.is_none() {
            self.view_changed = true;
            present.suspect_until = Some(now + self.timing.suspect);
            let FailureTiming { silent, suspect } = self.timing;
            self.events.push(MembershipEvent::Suspected {
                id: identity.id.clone(),
                role: identity.role,
                silent,
                fails_in: suspect,
            });
        }
    }

    /// Removes a member that has left for good.
    pub(crate) fn left(&mut self, id: &NodeId) {
        let was_known = self.known.remove(id).is_some();
        self.known_changed |= was_known;
        self.read_only.remove(id);
        let removed = [self.present.remove(id).is_some(), self.failed.remove(id), was_known];
        if removed.contains(&true) {
            self.view_changed = true;
            self.events.push(MembershipEvent::Left { id: id.clone() });
        }
    }

    /// Ends suspicions and the grace of remembered nodes.
    pub(crate) fn tick(&mut self, now: Instant) {
        let is_over = |present: &PresentMember| present.suspect_until.is_some_and(|until| until <= now);
        let over: Vec<NodeId> =
            self.present.iter().filter(|(_, present)| is_over(present)).map(|(id, _)| id.clone()).collect();
        for id in over {
            self.view_changed = true;
            let removed = self.present.remove(&id);
            if removed.is_some_and(|removed| removed.identity.role == Role::Node)
                && self.known.contains_key(&id)
            {
                self.failed.insert(id.clone());
                self.events.push(MembershipEvent::Failed { id });
            }
        }
        if self.grace.is_some_and(|until| until <= now) {
            self.grace = None;
            self.view_changed = true;
            for id in self.known.keys().filter(|id| !self.present.contains_key(*id)) {
                if self.failed.insert(id.clone()) {
                    self.events.push(MembershipEvent::AbsentAfterStart { id: id.clone() });
                }
            }
        }
    }

    /// Returns the time at which [`tick`](Self::tick) has something to do.
    pub(crate) fn next_due(&self) -> Option<Instant> {
        self.present.values().filter_map(|present| present.suspect_until).chain(self.grace).min()
    }

    fn remember(&mut self, identity: &Identity) {
        let Identity { id, gossip, .. } = identity;
        if identity.role != Role::Node || self.known.get(id) == Some(gossip) {
            return;
        }
        if self.known.len() >= MAX_NODES && !self.known.contains_key(id) {
            if !std::mem::replace(&mut self.is_full, true) {
                self.events.push(MembershipEvent::TooManyNodes { limit: MAX_NODES });
            }
            return;
        }
        self.known.insert(id.clone(), *gossip);
        self.known_changed = true;
    }

    fn recover_if_active(&mut self, identity: &Identity) {
        if identity.state() == MemberState::Active && self.failed.remove(&identity.id) {
            self.events.push(MembershipEvent::Recovered { id: identity.id.clone() });
        }
    }

    pub(crate) fn add_event(&mut self, event: MembershipEvent) {
        self.events.push(event);
    }

    pub(crate) fn take_events(&mut self) -> Vec<MembershipEvent> {
        std::mem::take(&mut self.events)
    }

    /// Returns the nodes to remember if they changed since the last call.
    pub(crate) fn take_known(&mut self) -> Option<Vec<KnownNode>> {
        let nodes = self.known.iter().map(|(id, gossip)| KnownNode { id: id.clone(), gossip: *gossip });
        std::mem::take(&mut self.known_changed).then(|| nodes.collect())
    }

    /// Returns the known nodes that are not present. They may have left unnoticed, or be looking for this member.
    pub(crate) fn absent(&self) -> impl Iterator<Item = (&NodeId, SocketAddr)> {
        let is_present = |id: &NodeId| self.present.contains_key(id) || self.read_only.contains_key(id);
        self.known.iter().filter(move |(id, _)| !is_present(id)).map(|(id, gossip)| (id, *gossip))
    }

    /// Returns `true` if a member that answers has this gossip address.
    pub(crate) fn has_member_at(&self, gossip: SocketAddr) -> bool {
        self.present
            .values()
            .any(|present| present.identity.gossip == gossip && present.suspect_until.is_none())
    }

    /// Returns the view if it may have changed since the last call.
    pub(crate) fn take_view(&mut self) -> Option<View> {
        std::mem::take(&mut self.view_changed).then(|| self.view())
    }

    pub(crate) fn view(&self) -> View {
        let others =
            self.present.values().map(|present| present.identity.member(present.suspect_until.is_some()));
        let own = self.own.member(false);
        let (own, own_read_only) = if self.own.is_read_only { (None, Some(own)) } else { (Some(own), None) };
        let read_only = self.read_only.values().map(|identity| identity.member(false)).chain(own_read_only);
        debug_assert!(!self.present.contains_key(&self.own.id), "the member is in its view once");
        debug_assert!(!self.failed.contains(&self.own.id), "the member itself is never failed");
        let view = View::new(others.chain(own).collect()).unwrap_or_default();
        let awaited =
            if self.grace.is_some() { self.absent().map(|(id, _)| id.clone()).collect() } else { Vec::new() };
        view.with_failed(self.failed.iter().cloned().collect())
            .with_awaited(awaited)
            .with_read_only(read_only.collect())
    }
}

#[cfg(test)]
mod tests;
