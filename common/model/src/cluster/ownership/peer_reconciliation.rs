//! Peers that this node has reconciled its blocks with, and those that it has not.
//!
//! A node that joins compares its shards with every node that it sees. Only then does it become active, in the incarnation after the one of
//! the comparison. A peer that becomes active without a comparison did not see this node: it started alone, or with other nodes, and may have
//! accepted events that are unknown here. Such a peer is *unreconciled* until its blocks are compared. So is a peer that owned no shard when
//! it joined, and thus had nothing to compare.

use crate::cluster::member::{Incarnation, MemberState, NodeId, View};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Nodes that left and are still known. Above this number all of them are forgotten.
const MAX_LEFT: usize = 1_024;

/// Observations of a peer that is present.
#[derive(Clone, Copy, Debug, Default)]
struct PeerRecord {
    /// Changes when the peer is first seen, and whenever it turns out to be unreconciled.
    epoch: u64,
    /// Last incarnation seen.
    last: Incarnation,
    /// Last incarnation in which the peer was active or leaving.
    settled: Option<Incarnation>,
    /// Last incarnation in which the peer compared its shards with this node while it joined.
    compared: Option<Incarnation>,
}

/// Incarnations from joining to active. A joining node becomes active in the next one.
const ACTIVE_AFTER: u64 = 1;
/// Most incarnations from joining to leaving: a node may leave before others saw it active.
const LEAVING_AFTER: u64 = 2;

impl PeerRecord {
    /// Notes that the peer is active or leaving. Returns whether it became so without a comparison.
    fn settles_unreconciled(&mut self, state: MemberState, now: Incarnation) -> bool {
        let was = self.settled.replace(now);
        // Leaving directly follows being active. A node that joined again in between has skipped incarnations.
        let next = was.map(|was| Incarnation(was.0.saturating_add(1)));
        let continues = was == Some(now) || (state == MemberState::Leaving && next == Some(now));
        let steps = if state == MemberState::Leaving { LEAVING_AFTER } else { ACTIVE_AFTER };
        let has_compared =
            self.compared.is_some_and(|compared| compared < now && now.0 - compared.0 <= steps);
        !continues && !has_compared
    }

    /// Last incarnation whose blocks this node accounts for. It includes the next one if the peer compared or was settled. It does not
    /// include a peer that joins again, because no node needs to know that one yet.
    fn known_up_to(&self) -> Incarnation {
        let next = self.compared.max(self.settled).map_or(0, |incarnation| incarnation.0.saturating_add(1));
        self.last.max(Incarnation(next))
    }
}

/// Nodes whose blocks are accounted for, each up to an incarnation. The key is [`NodeId::key`].
pub type KnownPeers = BTreeMap<u64, Incarnation>;

#[derive(Clone, Debug, Default)]
pub(super) struct PeerChanges {
    /// Peers that turned out to be unreconciled.
    pub(super) unreconciled: Vec<NodeId>,
    /// Nodes that left, or that the operator gave up. Other nodes have their blocks.
    pub(super) departed: Vec<NodeId>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct PeerReconciliation {
    /// Other nodes that are present, suspects included.
    present: BTreeMap<NodeId, PeerRecord>,
    last_epoch: u64,
    /// Nodes that are not present and may come back.
    absent: BTreeSet<NodeId>,
    /// Nodes that left, or that the operator gave up. Peers may not know it yet.
    departed: BTreeSet<NodeId>,
    known: Arc<KnownPeers>,
}

impl PeerReconciliation {
    /// Applies a view.
    pub(super) fn update(&mut self, view: &View, me: &NodeId) -> PeerChanges {
        let absent: BTreeSet<NodeId> = view.absent().cloned().collect();
        let has_departed = |id: &&NodeId| view.member(id).is_none() && !absent.contains(*id);
        let departed: Vec<NodeId> =
            self.present.keys().chain(&self.absent).filter(has_departed).cloned().collect();
        if self.departed.len() >= MAX_LEFT {
            self.departed.clear();
        }
        self.departed.extend(departed.iter().cloned());
        self.departed.retain(|id| view.member(id).is_none() && !absent.contains(id));
        self.absent = absent;
        self.present.retain(|id, _| view.member(id).is_some());
        let mut unreconciled = Vec::new();
        // The state of a suspect is out of date.
        for node in view.nodes().filter(|node| node.id != *me && !node.is_suspect) {
            let peer = self.present.entry(node.id.clone()).or_default();
            peer.last = node.incarnation;
            let is_unreconciled =
                node.state != MemberState::Joining && peer.settles_unreconciled(node.state, node.incarnation);
            if is_unreconciled {
                unreconciled.push(node.id.clone());
            }
            if is_unreconciled || peer.epoch == 0 {
                self.last_epoch += 1;
                peer.epoch = self.last_epoch;
            }
        }
        self.update_known(me);
        PeerChanges { unreconciled, departed }
    }

    /// Nodes that left stay known, so that members that hear of it later can still query this node. Failed nodes do not: they may come back
    /// with blocks of any kind.
    fn update_known(&mut self, me: &NodeId) {
        let mut peers = KnownPeers::clone(&self.known);
        for id in &self.absent {
            peers.remove(&id.key());
        }
        if peers.len() > self.present.len() + MAX_LEFT {
            peers.clear();
        }
        peers.insert(me.key(), Incarnation(u64::MAX));
        peers.extend(self.present.iter().map(|(id, peer)| (id.key(), peer.known_up_to())));
        if peers != *self.known {
            self.known = Arc::new(peers);
        }
    }

    /// Notes that a joining peer compared its shards with this node in this incarnation.
    pub(super) fn note_comparison_by(&mut self, id: &NodeId, incarnation: Incarnation) {
        if let Some(peer) = self.present.get_mut(id) {
            peer.compared = peer.compared.max(Some(incarnation));
            Arc::make_mut(&mut self.known).insert(id.key(), peer.known_up_to());
        }
    }

    pub(super) fn known(&self) -> &Arc<KnownPeers> {
        &self.known
    }

    /// Nodes that are not present and may come back.
    pub(super) fn absent(&self) -> &BTreeSet<NodeId> {
        &self.absent
    }

    /// Returns whether a node left, or was given up.
    pub(super) fn has_departed(&self, id: &NodeId) -> bool {
        self.departed.contains(id)
    }

    /// Epoch of a peer; 0 if it is unknown.
    pub(super) fn epoch(&self, id: &NodeId) -> u64 {
        self.present.get(id).map_or(0, |peer| peer.epoch)
    }
}
