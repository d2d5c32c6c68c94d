//! Shards that a node may answer for, and comparisons that are due before it may.
//!
//! A comparison makes answers complete for this reason. A block is acknowledged only when all its receivers took it. A node takes a block
//! only if the sender names all owners that this node knows. It replies to a comparison only if it knows the other node as an owner. From
//! then on, it takes no block that the other node does not get. So a node that compared with all peers, and pulled what it lacked, has every
//! block that was or will be acknowledged.
//!
//! A node may learn of peers late, if its first messages were lost or if it started alone. Its ready shards were not compared with these
//! peers. While the node joins, such shards stop being ready. Later they stay ready, but the node has to compare them with each unreconciled
//! peer (`peer_reconciliation`).
//!
//! **A shard is complete if a node that answers for it can show that no acknowledged block is missing.** Two things speak against it:
//!
//! * [`Ownership::may_lack`]: nodes may have blocks that this node lacks, because it was away, or because all owners disappeared at once.
//! * [`Ownership::cut_off_from`]: as many nodes are missing as a shard has owners. Behind a broken network they may accept events.
//!
//! Invariants:
//! * A shard becomes ready only after a comparison with every node that has been present since this node gained the shard.
//! * While a node joins, no shard is ready that was not compared with every node present now.
//! * A node that was given up by others, and joins again, starts with no ready shard.

mod peer_reconciliation;
mod shard_sync;

pub use peer_reconciliation::KnownPeers;

use crate::cluster::member::{Incarnation, Member, MemberState, NodeId, View};
use crate::cluster::placement::{Placement, Replication};
use crate::data::blocks::sharding::{ShardCount, ShardId};
use peer_reconciliation::{PeerChanges, PeerReconciliation};
use shard_sync::ShardSyncState;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Effect of a new view on the shards of this node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct OwnershipChanges {
    /// Shards that this node is written to for now, and was not before.
    pub gained: Vec<ShardId>,
    /// Shards that this node is no longer written to for.
    pub lost: Vec<ShardId>,
}

/// Result of a comparison with a peer.
#[derive(Clone, Debug, Default)]
pub struct Compared {
    /// Shards of which this node now has all blocks that the peer had.
    pub done: BTreeSet<ShardId>,
    /// Shards of which the peer can show that it lacks no acknowledged block.
    pub complete: BTreeSet<ShardId>,
    /// Nodes that may have blocks of the other shards which the peer lacks.
    pub lacking: BTreeSet<NodeId>,
    /// Nodes that the peer misses.
    pub missing: BTreeSet<NodeId>,
}

/// Blocks that the journal of this node has lost.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LostJournal {
    /// Name under which they are missing, like a failed node.
    pub name: NodeId,
    /// Other nodes that were active when this node stopped. Together they have its blocks if shards have several owners.
    pub companions: BTreeSet<NodeId>,
}

impl LostJournal {
    /// End of the name.
    pub const SUFFIX: &str = ":damaged-journal";

    /// Name under which the lost blocks of a node's journal are missing. No node is ever present under it.
    pub fn name_of(node: &NodeId) -> Option<NodeId> {
        let name = node.as_str();
        let room = name.len().min(NodeId::MAX_BYTES - Self::SUFFIX.len());
        NodeId::new(format!("{}{}", &name[..room], Self::SUFFIX)).ok()
    }
}

/// A comparison of shards with a peer that is in progress. It is void for shards that this node lost meanwhile, and for a peer that turned
/// out to be unreconciled meanwhile.
#[derive(Clone, Debug)]
pub struct Comparison {
    peer: NodeId,
    peer_epoch: u64,
    shard_epochs: BTreeMap<ShardId, u64>,
}

/// State machine of the shards that a node may answer for. The caller reports events, and asks for the work that is due.
#[derive(Clone, Debug)]
pub struct Ownership {
    me: NodeId,
    /// Incarnation in which this node last joined.
    incarnation: Incarnation,
    state: MemberState,
    shards: Vec<ShardSyncState>,
    /// Other nodes that are present and not suspects.
    peers: BTreeSet<NodeId>,
    /// Other nodes that leave.
    leaving: BTreeSet<NodeId>,
    /// There are other nodes, and all of them are suspects: they may come back, or fail.
    has_only_suspects: bool,
    reconciliation: PeerReconciliation,
    /// Nodes that failed and are not active again.
    failed: BTreeSet<NodeId>,
    /// The same, as each peer sees it: this node may be younger than a failure.
    failed_for_peers: BTreeMap<NodeId, BTreeSet<NodeId>>,
    replication: usize,
    lost_journal: Option<LostJournal>,
    writers: Vec<Vec<NodeId>>,
}

impl Ownership {
    /// State of a node that owns nothing yet.
    pub fn new(me: NodeId, shards: ShardCount) -> Self {
        let count = shards.get() as usize;
        Self {
            me,
            incarnation: Incarnation::default(),
            state: MemberState::Joining,
            shards: vec![ShardSyncState::default(); count],
            peers: BTreeSet::new(),
            leaving: BTreeSet::new(),
            has_only_suspects: false,
            reconciliation: PeerReconciliation::default(),
            failed: BTreeSet::new(),
            failed_for_peers: BTreeMap::new(),
            replication: usize::from(Replication::DEFAULT.get()),
            lost_journal: None,
            writers: vec![Vec::new(); count],
        }
    }

    /// Adds the lost blocks of this node's journal. They may be of any shard.
    #[must_use]
    pub fn with_lost_journal(self, lost_journal: Option<LostJournal>) -> Self {
        Self { lost_journal, ..self }
    }

    /// Applies a view and the placement that follows from it.
    pub fn update(&mut self, view: &View, placement: &Placement) -> OwnershipChanges {
        if let Some(me) = view.member(&self.me) {
            self.state = me.state;
            if me.state == MemberState::Joining && me.incarnation != self.incarnation {
                self.incarnation = me.incarnation;
                for shard in &mut self.shards {
                    shard.lose();
                }
            }
        }
        let is_reachable = |node: &&Member| node.id != self.me && !node.is_suspect;
        self.peers = view.nodes().filter(is_reachable).map(|node| node.id.clone()).collect();
        let is_leaving = |node: &&Member| node.id != self.me && node.state == MemberState::Leaving;
        self.leaving = view.nodes().filter(is_leaving).map(|node| node.id.clone()).collect();
        self.has_only_suspects = self.peers.is_empty() && view.nodes().any(|node| node.id != self.me);
        self.failed = view.failed().iter().cloned().collect();
        self.failed_for_peers.retain(|peer, _| self.peers.contains(peer));
        self.replication = usize::from(placement.replication().get());
        let PeerChanges { unreconciled, departed } = self.reconciliation.update(view, &self.me);
        for id in &departed {
            self.give_up(id);
        }
        let has_joined = self.state != MemberState::Joining;
        let waits = self.waits_for_suspects();
        let suspects = view.nodes().filter(|node| node.is_suspect && node.id != self.me).map(|node| &node.id);
        let incomparable = self.reconciliation.absent().iter().chain(suspects);
        let lost = self.lost_journal.iter().map(|lost| &lost.name);
        let incomparable: BTreeSet<NodeId> = incomparable.chain(lost).cloned().collect();
        let mut changes = OwnershipChanges::default();
        for shard in placement.shards() {
            let Some(sync) = self.shards.get_mut(shard.index()) else { continue };
            let writers: Vec<NodeId> = placement.writers(shard).map(|node| node.id.clone()).collect();
            let is_writer = writers.contains(&self.me);
            sync.is_target = placement.is_target(shard, &self.me);
            match (sync.is_writer, is_writer) {
                (false, true) => {
                    sync.gain();
                    changes.gained.push(shard);
                }
                (true, false) => {
                    sync.lose();
                    changes.lost.push(shard);
                }
                (true, true) => {
                    sync.has_new_owners |= self.writers[shard.index()] != writers;
                    for peer in &unreconciled {
                        sync.note_unreconciled(peer, has_joined);
                    }
                    sync.is_ready &= has_joined || (!waits && self.peers.is_subset(&sync.compared));
                }
                (false, false) => {}
            }
            let before = std::mem::replace(&mut self.writers[shard.index()], writers);
            if !sync.is_writer || sync.is_ready {
                continue;
            }
            if has_joined {
                let may_have_blocks =
                    |owner: &NodeId| *owner != self.me && !self.reconciliation.has_departed(owner);
                sync.former_owners.extend(before.into_iter().filter(may_have_blocks));
            } else {
                sync.note_absent(&incomparable);
            }
        }
        self.update_ready();
        changes
    }

    /// Notes that a peer compared its shards with this node, in the incarnation in which the peer last joined.
    pub fn note_comparison_by(&mut self, peer: &NodeId, incarnation: Incarnation) {
        self.reconciliation.note_comparison_by(peer, incarnation);
    }

    /// Nodes whose blocks this node accounts for.
    pub fn known_peers(&self) -> &Arc<KnownPeers> {
        self.reconciliation.known()
    }

    /// Nodes that may have acknowledged blocks which this node lacks, each with the shards of these blocks.
    pub fn may_lack(&self) -> BTreeMap<NodeId, BTreeSet<ShardId>> {
        let mut lacking: BTreeMap<NodeId, BTreeSet<ShardId>> = BTreeMap::new();
        for (shard, sync) in self.numbered().filter(|(_, sync)| sync.is_ready) {
            for node in sync.may_lack() {
                lacking.entry(node.clone()).or_default().insert(shard);
            }
        }
        lacking
    }

    /// Missing nodes, if there are as many as a shard has owners, and none otherwise.
    pub fn cut_off_from(&self) -> BTreeSet<NodeId> {
        let missing = self.missing();
        if missing.len() < self.replication { BTreeSet::new() } else { missing }
    }

    /// Failed nodes that this node or a peer knows of.
    fn missing(&self) -> BTreeSet<NodeId> {
        let of_peers = self.failed_for_peers.values().flatten();
        let of_peers = of_peers.filter(|id| **id != self.me && !self.peers.contains(*id));
        self.failed.iter().chain(of_peers).cloned().collect()
    }

    /// Returns what `asker`, another owner of these shards, must know of this node's blocks. The caller adds the shards that it compared.
    pub fn evidence(&self, asker: &NodeId, shards: &BTreeSet<ShardId>) -> Compared {
        let lost = self.lost_journal.iter().map(|lost| lost.name.clone()).collect();
        let mut evidence = Compared { lacking: lost, missing: self.missing(), ..Compared::default() };
        for (shard, sync) in self.numbered().filter(|(shard, _)| shards.contains(shard)) {
            // Any former owner has all blocks, so the asker lacks none if it is one.
            if !sync.former_owners.contains(asker) {
                evidence.lacking.extend(sync.may_lack().cloned());
            }
            if !sync.is_ready {
                evidence.lacking.extend(self.reconciliation.absent().iter().cloned());
            } else if sync.may_lack().next().is_none() {
                evidence.complete.insert(shard);
            }
        }
        evidence
    }

    /// Notes that a node does not come back, or that others have its blocks.
    pub fn give_up(&mut self, id: &NodeId) {
        self.lost_journal.take_if(|lost| lost.name == *id);
        for sync in &mut self.shards {
            sync.give_up(id);
        }
        for failed in self.failed_for_peers.values_mut() {
            failed.remove(id);
        }
    }

    /// Returns whether the shard is not ready, or not compared with this peer although it has to be.
    pub fn needs_comparison(&self, shard: ShardId, peer: &NodeId) -> bool {
        let sync = self.shards.get(shard.index());
        sync.is_some_and(|sync| !sync.is_ready || sync.may_lack().any(|node| node == peer))
    }

    /// Incarnation in which this node last joined. Shards are ready in this incarnation only.
    pub fn incarnation(&self) -> Incarnation {
        self.incarnation
    }

    /// The same, or `None` if this node is not joining.
    pub fn joining_incarnation(&self) -> Option<Incarnation> {
        (self.state == MemberState::Joining).then_some(self.incarnation)
    }

    /// Returns whether this node answers for a shard.
    pub fn is_ready(&self, shard: ShardId) -> bool {
        self.shards.get(shard.index()).is_some_and(|sync| sync.is_ready)
    }

    /// Numbers of shards that this node is written to for, and of those among them that it answers for.
    pub fn owned_and_ready(&self) -> (usize, usize) {
        let owned = self.shards.iter().filter(|sync| sync.is_writer);
        (owned.clone().count(), owned.filter(|sync| sync.is_ready).count())
    }

    /// Returns whether this node is written to for a shard.
    pub fn is_writer(&self, shard: ShardId) -> bool {
        self.shards.get(shard.index()).is_some_and(|sync| sync.is_writer)
    }

    /// Comparisons that are due, by peer: for shards that are not ready, shards with new owners, and unreconciled peers.
    ///
    /// A shard that this node owns only until a joining node is ready does not start to synchronize.
    pub fn to_compare(&self) -> BTreeMap<NodeId, Vec<ShardId>> {
        let mut due: BTreeMap<NodeId, Vec<ShardId>> = BTreeMap::new();
        for (shard, sync) in self.numbered().filter(|(_, sync)| sync.is_writer) {
            let with_all = sync.is_target && (!sync.is_ready || sync.has_new_owners);
            let is_due = |peer: &&NodeId| {
                with_all && !sync.compared.contains(*peer) || sync.may_lack().any(|node| node == *peer)
            };
            for peer in self.peers.iter().filter(is_due) {
                due.entry(peer.clone()).or_default().push(shard);
            }
        }
        due
    }

    /// Comparisons for the periodic check, by peer: each owned shard with its other owners, and with peers whose journals lost blocks of it.
    pub fn to_check(&self) -> BTreeMap<NodeId, Vec<ShardId>> {
        let mut due: BTreeMap<NodeId, Vec<ShardId>> = BTreeMap::new();
        for (shard, sync) in self.numbered() {
            if sync.is_writer {
                let lost = |peer: &&NodeId| {
                    LostJournal::name_of(peer).is_some_and(|name| sync.unreconciled.contains(&name))
                };
                let writers: Vec<&NodeId> = self.other_writers(shard).collect();
                for peer in self.peers.iter().filter(|peer| writers.contains(peer) || lost(peer)) {
                    due.entry(peer.clone()).or_default().push(shard);
                }
            }
        }
        due
    }

    /// Begins a comparison of shards with a peer. To be called before the request is sent.
    pub fn begin_comparison(&self, peer: &NodeId, shards: &[ShardId]) -> Comparison {
        let epoch = |shard: &ShardId| Some((*shard, self.shards.get(shard.index())?.epoch));
        Comparison {
            peer: peer.clone(),
            peer_epoch: self.reconciliation.epoch(peer),
            shard_epochs: shards.iter().filter_map(epoch).collect(),
        }
    }

    /// Notes the result of a comparison.
    pub fn finish_comparison(&mut self, comparison: &Comparison, result: &Compared) {
        let Compared { done, complete, lacking, missing } = result;
        let Comparison { peer, peer_epoch, shard_epochs } = comparison;
        if *peer_epoch != self.reconciliation.epoch(peer) {
            return;
        }
        let is_elsewhere = |id: &&NodeId| **id != self.me && !self.reconciliation.has_departed(id);
        let lacking: BTreeSet<NodeId> = lacking.iter().filter(is_elsewhere).cloned().collect();
        for (shard, epoch) in shard_epochs.iter().filter(|(shard, _)| done.contains(shard)) {
            let sync = self.shards.get_mut(shard.index());
            if let Some(sync) = sync.filter(|sync| sync.is_writer && sync.epoch == *epoch) {
                let lacking = (!complete.contains(shard)).then_some(&lacking);
                sync.note_compared(peer, lacking, &self.peers);
            }
        }
        if let Some(lost) = LostJournal::name_of(peer).filter(|lost| !lacking.contains(lost)) {
            // Other nodes have these blocks, as the peer found out.
            for sync in &mut self.shards {
                sync.unreconciled.remove(&lost);
            }
        }
        self.failed_for_peers.insert(peer.clone(), missing.clone());
        self.update_ready();
    }

    /// Returns whether this node joins and all other nodes are suspects. It cannot compare with them, and does not know yet if they failed.
    fn waits_for_suspects(&self) -> bool {
        self.state == MemberState::Joining && self.has_only_suspects
    }

    /// Marks the shards as ready that were compared with all peers.
    fn update_ready(&mut self) {
        let peers = &self.peers;
        let waits = self.waits_for_suspects();
        for sync in self.shards.iter_mut().filter(|sync| sync.is_writer) {
            let ShardSyncState { unreconciled, compared, .. } = sync;
            unreconciled.retain(|peer| !compared.contains(peer));
            if sync.is_target && peers.is_subset(&sync.compared) && !waits {
                (sync.is_ready, sync.has_new_owners) = (true, false);
                // A peer that comes back later has to be compared again.
                sync.compared.clone_from(peers);
            }
        }
        self.settle_lost_journal();
    }

    /// Notes that other nodes have the lost blocks of the journal, if all shards were compared with complete owners, or with all nodes that
    /// were active when this node stopped.
    fn settle_lost_journal(&mut self) {
        let Some(LostJournal { name, companions }) = &self.lost_journal else { return };
        let has_companions =
            self.replication > 1 && !companions.is_empty() && companions.is_subset(&self.peers);
        let is_settled = |sync: &ShardSyncState| {
            let is_compared = has_companions && companions.is_disjoint(&sync.unreconciled);
            sync.is_ready && (is_compared || !sync.unreconciled.contains(name))
        };
        if self.shards.iter().filter(|sync| sync.is_target).all(is_settled) {
            for sync in &mut self.shards {
                sync.unreconciled.remove(name);
            }
            self.lost_journal = None;
        }
    }

    /// Pushes that are due, by receiver. `holds` are the shards with blocks in the journal. A joining or leaving node pushes all of them, an
    /// active one only those that it does not own.
    pub fn to_push(&self, holds: &BTreeSet<ShardId>) -> BTreeMap<NodeId, Vec<ShardId>> {
        let mut due: BTreeMap<NodeId, Vec<ShardId>> = BTreeMap::new();
        for &shard in holds {
            let Some(sync) = self.shards.get(shard.index()) else { continue };
            if sync.is_writer && self.state == MemberState::Active {
                continue;
            }
            let left = self.other_writers(shard).filter(|peer| !sync.pushed.contains(*peer));
            for peer in left.filter(|peer| self.peers.contains(*peer)) {
                due.entry(peer.clone()).or_default().push(shard);
            }
        }
        due
    }

    /// Notes that an owner has all blocks of these shards that this node holds.
    pub fn note_pushed(&mut self, to: &NodeId, shards: impl IntoIterator<Item = ShardId>) {
        for shard in shards {
            if let Some(sync) = self.shards.get_mut(shard.index()) {
                sync.pushed.insert(to.clone());
            }
        }
    }

    /// Makes all pushes due again when this node starts to leave, so that they include the last blocks.
    pub fn begin_leaving(&mut self) {
        for sync in &mut self.shards {
            sync.pushed.clear();
        }
    }

    /// Returns whether the shard can be dropped from memory: this node does not own it, and all its owners have the blocks.
    pub fn can_release(&self, shard: ShardId) -> bool {
        let Some(sync) = self.shards.get(shard.index()) else { return false };
        let mut writers = self.other_writers(shard).peekable();
        !sync.is_writer && writers.peek().is_some() && writers.all(|peer| sync.pushed.contains(peer))
    }

    /// Returns whether a joining node is done: its target shards are ready, and other owners have all blocks that it held.
    pub fn has_joined(&self, holds: &BTreeSet<ShardId>) -> bool {
        let is_ready = |sync: &ShardSyncState| !sync.is_target || sync.is_ready;
        self.shards.iter().all(is_ready) && self.to_push(holds).is_empty()
    }

    /// Returns whether a leaving node is done: it has pushed all blocks that it held, or there is no node that stays.
    ///
    /// An owner that is a suspect counts as well. If it fails, another node takes its place and gets the blocks.
    pub fn has_left(&self, holds: &BTreeSet<ShardId>) -> bool {
        let is_pushed = |&shard: &ShardId| {
            let sync = self.shards.get(shard.index());
            self.successors(shard).all(|peer| sync.is_none_or(|sync| sync.pushed.contains(peer)))
        };
        self.state == MemberState::Leaving && holds.iter().all(is_pushed)
    }

    /// Returns the shards whose blocks this node cannot hand over, because all their other owners leave as well.
    pub fn without_successor(&self, holds: &BTreeSet<ShardId>) -> usize {
        holds.iter().filter(|&&shard| self.successors(shard).next().is_none()).count()
    }

    /// Owners that take a shard over when this node leaves.
    fn successors(&self, shard: ShardId) -> impl Iterator<Item = &NodeId> {
        self.other_writers(shard).filter(|writer| !self.leaving.contains(*writer))
    }

    fn other_writers(&self, shard: ShardId) -> impl Iterator<Item = &NodeId> {
        let writers = self.writers.get(shard.index()).into_iter().flatten();
        writers.filter(|writer| **writer != self.me)
    }

    fn numbered(&self) -> impl Iterator<Item = (ShardId, &ShardSyncState)> {
        let count = ShardCount::new(self.shards.len() as u32);
        count.into_iter().flat_map(ShardCount::shards).zip(&self.shards)
    }
}

#[cfg(test)]
mod tests;
