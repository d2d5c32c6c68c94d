//! Synchronization of one shard on this node with the blocks of other nodes.
//!
//! Two kinds of nodes may have such blocks:
//!
//! * *Unreconciled* nodes accepted blocks while this node was away, or started alone. Each of them may have blocks of its own. A comparison
//!   with an owner that lacks nothing makes up for those that are absent, because that owner was there all the time.
//! * *Former owners* disappeared together before this node had their blocks. This node was there all the time, so no block was acknowledged
//!   since without it, and any one of them has all earlier ones.

use crate::cluster::member::NodeId;
use std::collections::BTreeSet;
use std::mem::take;

#[derive(Clone, Debug, Default)]
pub(super) struct ShardSyncState {
    pub(super) is_writer: bool,
    pub(super) is_target: bool,
    pub(super) is_ready: bool,
    /// Grows whenever this node gains or loses the shard. Comparisons of earlier epochs are void.
    pub(super) epoch: u64,
    /// Nodes that the shard was compared with in this epoch.
    pub(super) compared: BTreeSet<NodeId>,
    /// Nodes that the shard has to be compared with, although it may be ready.
    pub(super) unreconciled: BTreeSet<NodeId>,
    /// Owners before this node, until the shard has the blocks of one of them.
    pub(super) former_owners: BTreeSet<NodeId>,
    /// The shard was compared with an owner that lacks nothing, in this epoch.
    has_complete_source: bool,
    /// Owners that have all blocks that this node held when it began to push.
    pub(super) pushed: BTreeSet<NodeId>,
    /// The owners have changed since the shard was last compared with all of them.
    pub(super) has_new_owners: bool,
}

impl ShardSyncState {
    pub(super) fn gain(&mut self) {
        let is_target = self.is_target;
        self.lose();
        (self.is_writer, self.is_target) = (true, is_target);
    }

    /// This node is no longer an owner of the shard. Unreconciled peers stay noted, because they may still hold blocks of it.
    pub(super) fn lose(&mut self) {
        *self = Self { epoch: self.epoch + 1, unreconciled: take(&mut self.unreconciled), ..Self::default() };
    }

    /// Voids the comparison with an earlier run of the peer. If `is_owed`, a new one is due although the shard may be ready.
    pub(super) fn note_unreconciled(&mut self, peer: &NodeId, is_owed: bool) {
        self.compared.remove(peer);
        if is_owed {
            self.unreconciled.insert(peer.clone());
        }
    }

    /// Notes nodes that this node cannot compare with while it joins.
    pub(super) fn note_absent(&mut self, absent: &BTreeSet<NodeId>) {
        if !self.has_complete_source {
            self.unreconciled.extend(absent.difference(&self.compared).cloned());
        }
    }

    /// Notes that this node now has all blocks that the peer had. `lacking` are the nodes whose blocks the peer may lack, or `None` if it
    /// lacks nothing.
    pub(super) fn note_compared(
        &mut self,
        peer: &NodeId,
        lacking: Option<&BTreeSet<NodeId>>,
        present: &BTreeSet<NodeId>,
    ) {
        self.compared.insert(peer.clone());
        if self.former_owners.contains(peer) {
            self.former_owners.clear();
        }
        match lacking {
            None => {
                self.has_complete_source = true;
                self.former_owners.clear();
                self.unreconciled.retain(|node| present.contains(node));
            }
            // This node had a ready shard all the time, whatever the peer missed.
            Some(_) if self.is_ready => {}
            Some(lacking) => self.note_absent(lacking),
        }
    }

    /// Notes that a node does not come back, or that others have its blocks.
    pub(super) fn give_up(&mut self, id: &NodeId) {
        self.unreconciled.remove(id);
        self.former_owners.remove(id);
    }

    /// Nodes that may have acknowledged blocks which this node lacks.
    pub(super) fn may_lack(&self) -> impl Iterator<Item = &NodeId> {
        // A shard that is not ready is compared with all present owners first.
        self.unreconciled.iter().chain(self.former_owners.iter().filter(|_| self.is_ready))
    }
}
