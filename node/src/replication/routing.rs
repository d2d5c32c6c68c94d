//! Owners of all shards, as this node sees them at the moment.
//!
//! Many tasks read the placement and the shards that the node answers for.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_model::cluster::member::{MemberState, NodeId, View};
use tidemark_model::cluster::ownership::{KnownPeers, LostJournal, Ownership};
use tidemark_model::cluster::placement::{Placement, Replication};
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId};
use tidemark_proto::v1;

/// Nodes that may have acknowledged blocks which this node lacks, each with the shards of these blocks.
pub(crate) type Lacking = BTreeMap<NodeId, BTreeSet<ShardId>>;

/// Snapshot of the owners of all shards. Each change creates a new one.
#[derive(Clone, Debug)]
pub(crate) struct ShardRouting {
    pub(crate) me: NodeId,
    pub(crate) view: Arc<View>,
    pub(crate) placement: Arc<Placement>,
    /// By shard: keys of the nodes that receive its blocks.
    writers: Arc<Vec<Arc<[u64]>>>,
    /// By shard: true if this node answers for it.
    ready: Vec<bool>,
    /// Peers that `ready` takes into account, with this node.
    reconciled: Arc<KnownPeers>,
    may_lack: Arc<Lacking>,
    cut_off_from: Arc<BTreeSet<NodeId>>,
    /// True if the node joins and knows of peers, but sees none.
    waits_for_peers: bool,
}

impl ShardRouting {
    /// Creates the routing of a view. No shard is ready yet. `expects_others` tells that this node knows of peers.
    pub(crate) fn of(
        me: NodeId,
        view: Arc<View>,
        expects_others: bool,
        shards: ShardCount,
        replication: Replication,
    ) -> Self {
        let placement = Placement::of(&view, shards, replication);
        let keys = |shard: ShardId| placement.writers(shard).map(|node| node.id.key()).collect();
        let writers = Arc::new(placement.shards().map(keys).collect());
        let ready = vec![false; shards.get() as usize];
        let joins = view.member(&me).is_none_or(|me| me.state == MemberState::Joining);
        let waits_for_peers = expects_others && joins && is_alone(&view);
        Self {
            me,
            view,
            placement: Arc::new(placement),
            writers,
            ready,
            reconciled: Arc::default(),
            may_lack: Arc::default(),
            cut_off_from: Arc::default(),
            waits_for_peers,
        }
    }

    /// Returns true if both have the same ready shards, and the same doubts about their blocks.
    pub(crate) fn is_as_complete_as(&self, other: &Self) -> bool {
        self.ready == other.ready
            && self.may_lack == other.may_lack
            && self.cut_off_from == other.cut_off_from
    }

    /// Returns a copy with the shards that are ready.
    pub(crate) fn with_ready(&self, ownership: &Ownership) -> Self {
        Self {
            ready: self.placement.shards().map(|shard| ownership.is_ready(shard)).collect(),
            reconciled: Arc::clone(ownership.known_peers()),
            may_lack: Arc::new(ownership.may_lack()),
            cut_off_from: Arc::new(ownership.cut_off_from()),
            ..self.clone()
        }
    }

    /// Returns the keys of the nodes that receive a shard's blocks.
    pub(crate) fn writers(&self, shard: ShardId) -> Arc<[u64]> {
        self.writers.get(shard.index()).cloned().unwrap_or_default()
    }

    /// Returns whether `keys` includes all nodes that receive the shard's blocks.
    pub(crate) fn are_all_writers_among(&self, shard: ShardId, keys: &[u64]) -> bool {
        self.writers
            .get(shard.index())
            .is_some_and(|writers| writers.iter().all(|writer| keys.contains(writer)))
    }

    /// Returns whether this node answers for a shard. `now` is the newest view: a joining node answers for nothing, and a node that was
    /// declared failed joins again.
    pub(crate) fn is_ready(&self, shard: ShardId, now: &View) -> bool {
        let joins = now.member(&self.me).is_some_and(|me| me.state == MemberState::Joining);
        !joins && self.ready.get(shard.index()).copied().unwrap_or_default()
    }

    /// Returns whether this node is reconciled with all these nodes in their current incarnations. Any other node may have blocks that are
    /// missing here.
    pub(crate) fn has_reconciled_with(&self, nodes: &[v1::SeenNode]) -> bool {
        let is_reconciled = |seen: &v1::SeenNode| {
            self.reconciled.get(&seen.key).is_some_and(|up_to| seen.incarnation <= up_to.0)
        };
        nodes.iter().all(is_reconciled)
    }

    /// Returns the nodes that may have acknowledged blocks which this node lacks.
    pub(crate) fn may_lack(&self) -> &Arc<Lacking> {
        &self.may_lack
    }

    /// Returns the missing nodes if they may accept events without this node.
    pub(crate) fn cut_off_from(&self) -> &BTreeSet<NodeId> {
        &self.cut_off_from
    }

    /// Returns whether this node has all known blocks of its shards. False for a moment after it is given shards.
    pub(crate) fn is_in_sync(&self, now: &View) -> bool {
        let has = |shard: ShardId| !self.placement.is_writer(shard, &self.me) || self.is_ready(shard, now);
        self.may_lack.is_empty() && self.cut_off_from.is_empty() && self.placement.shards().all(has)
    }

    /// Returns true if this node has all blocks of a shard that any node has acknowledged. Those that a journal has lost never come back, so they
    /// do not count.
    pub(crate) fn has_all_blocks(&self, shard: ShardId, now: &View) -> bool {
        let mut others =
            self.may_lack.iter().filter(|(node, _)| !node.as_str().ends_with(LostJournal::SUFFIX));
        // With three owners a shard, both halves of four nodes have all blocks until they part. Two nodes ask the store.
        let away = count_away(now);
        (away < 2 || away < now.nodes().count())
            && self.is_ready(shard, now)
            && self.cut_off_from.is_empty()
            && others.all(|(_, shards)| !shards.contains(&shard))
    }

    /// Returns true if this node has lost its only peer, which may go on as well.
    pub(crate) fn is_tied(&self) -> bool {
        count_away(&self.view) == 1 && self.view.nodes().count() == 1
    }

    /// Returns whether this node joins and sees no peer, although it knows of some. Its peers would not know of blocks that it accepts now.
    pub(crate) fn waits_for_peers(&self) -> bool {
        self.waits_for_peers
    }

    /// Returns the position of this node among the owners of a shard. Owner 0 flushes; the others check that it did.
    pub(crate) fn rank(&self, shard: ShardId) -> Option<usize> {
        self.placement.rank(shard, &self.me)
    }

    /// Returns whether this node is the one that does compaction and retention for the cluster.
    pub(crate) fn is_maintainer(&self) -> bool {
        let mut shards = self.placement.shards();
        shards.next().is_some_and(|first| self.rank(first) == Some(0))
    }

    /// Returns whether this node is read-only and therefore owns no shards.
    pub(crate) fn is_read_only(&self) -> bool {
        self.view.read_only().iter().any(|node| node.id == self.me)
    }

    pub(crate) fn state(&self) -> MemberState {
        self.view.member(&self.me).map_or(MemberState::Joining, |me| me.state)
    }
}

fn count_away(view: &View) -> usize {
    view.failed().iter().filter(|node| view.member(node).is_none()).count()
}

/// Returns whether no other node is in view. Coordinators do not count: gossip may find one before any node with blocks. A node that
/// counted it as a peer would start empty, and answer as if it were complete.
fn is_alone(view: &View) -> bool {
    view.nodes().count() <= 1
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_model::cluster::member::{Incarnation, Member, Role};
    use tidemark_model::cluster::ownership::Compared;

    #[test]
    fn a_joining_node_does_not_count_a_coordinator_as_a_peer() {
        let node = |name: &str| Member::node(NodeId::new(name).unwrap(), format!("{name}:1"));
        let coordinator = Member { role: Role::Coordinator, ..node("c0") };
        let is_alone = |members: Vec<Member>| is_alone(&View::new(members).unwrap());
        assert!(is_alone(vec![node("n5")]));
        assert!(is_alone(vec![node("n5"), coordinator.clone()]));
        assert!(!is_alone(vec![node("n5"), coordinator, node("n0")]));
    }

    #[test]
    fn a_node_is_reconciled_up_to_the_incarnation_that_was_compared_and_in_sync_only_after_that() {
        let shards = ShardCount::new(8).unwrap();
        let id = |name: &str| NodeId::new(name).unwrap();
        let node = |name: &str, state, incarnation| Member {
            state,
            incarnation: Incarnation(incarnation),
            ..Member::node(id(name), format!("{name}:1"))
        };
        let mut ownership = Ownership::new(id("a"), shards);
        let mut routing = |members: Vec<Member>, compares: bool| {
            let view = Arc::new(View::new(members).unwrap());
            let routing = ShardRouting::of(id("a"), Arc::clone(&view), true, shards, Replication::DEFAULT);
            ownership.update(&view, &routing.placement);
            for (with, shards) in ownership.to_compare().into_iter().filter(|_| compares) {
                let comparison = ownership.begin_comparison(&with, &shards);
                let done: BTreeSet<ShardId> = shards.into_iter().collect();
                let result = Compared { complete: done.clone(), done, ..Compared::default() };
                ownership.finish_comparison(&comparison, &result);
            }
            (routing.with_ready(&ownership), view)
        };
        let b_joins = || node("b", MemberState::Joining, 5);
        let seen = |incarnation| [v1::SeenNode { key: id("b").key(), incarnation }];

        let (joining, view) = routing(vec![node("a", MemberState::Joining, 1), b_joins()], true);
        assert!(!joining.is_in_sync(&view), "it joins");
        assert!(
            joining.has_reconciled_with(&seen(4))
                && joining.has_reconciled_with(&seen(5))
                && !joining.has_reconciled_with(&seen(6))
        );
        let (active, view) = routing(vec![node("a", MemberState::Active, 2), b_joins()], false);
        assert!(active.is_in_sync(&view));
        let b_is_active = || vec![node("a", MemberState::Active, 2), node("b", MemberState::Active, 6)];
        let (owing, view) = routing(b_is_active(), false);
        assert!(!owing.is_in_sync(&view), "b did not ask");
        let (active, view) = routing(b_is_active(), true);
        assert!(active.is_in_sync(&view));
    }

    #[test]
    fn half_of_four_nodes_may_lack_blocks_and_one_of_two_goes_on() {
        let id = |number: usize| NodeId::new(format!("n{number}")).unwrap();
        let shards = ShardCount::new(1).unwrap();
        for (present, all, expected) in
            [(1, 2, true), (2, 3, true), (1, 3, false), (2, 4, false), (3, 5, true)]
        {
            let nodes = (0..present).map(|number| Member::node(id(number), format!("n:{number}"))).collect();
            let view = Arc::new(View::new(nodes).unwrap().with_failed((present..all).map(id).collect()));
            let routing = ShardRouting::of(id(0), Arc::clone(&view), true, shards, Replication::DEFAULT);
            let ready = ShardRouting { ready: vec![true], ..routing };
            assert_eq!(ready.has_all_blocks(shards.shard_of(0), &view), expected, "{present} of {all}");
        }
    }
}
