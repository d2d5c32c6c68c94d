//! Readers of each shard under a view of the cluster.

use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use tidemark_model::cluster::member::{Member, NodeId, View};
use tidemark_model::cluster::placement::{Placement, Replication};
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_proto::v1;

/// Error text for a cluster without nodes, with the remedy.
pub(crate) const NO_NODES: &str =
    "the cluster has no nodes: start a node, or configure the addresses of the nodes";

/// Identity and address of a node. A node that restarts at another address is another peer, so earlier failures do not count against it.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Peer {
    pub(crate) id: NodeId,
    pub(crate) address: String,
}

impl Peer {
    pub(crate) fn of(member: &Member) -> Self {
        Self { id: member.id.clone(), address: member.address.clone() }
    }
}

/// Name of a node in answers and errors: `id (address)`.
impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.id, self.address)
    }
}

/// Readers of each shard. Immutable: each view has a routing of its own.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ReadRouting {
    view: Arc<View>,
    shards: ShardCount,
    /// Readers by shard number, in the order of preference.
    readers: Vec<Vec<Arc<Peer>>>,
    first_readers: Vec<(Arc<Peer>, Vec<u32>)>,
    settled_nodes: Vec<v1::SeenNode>,
}

impl ReadRouting {
    pub(crate) fn of(view: &Arc<View>, shards: ShardCount, replication: Replication) -> Self {
        let placement = Placement::of(view, shards, replication);
        let peers: Vec<Arc<Peer>> = placement.nodes().iter().map(|node| Arc::new(Peer::of(node))).collect();
        // The placement lists nodes by name.
        let peer_of = |node: &Member| peers.binary_search_by(|peer| peer.id.cmp(&node.id)).ok();
        let readers = shards.shards().map(|shard| {
            let positions = placement.readers(shard).filter_map(peer_of);
            positions.map(|at| Arc::clone(&peers[at])).collect()
        });
        let readers: Vec<Vec<Arc<Peer>>> = readers.collect();
        let mut first_readers: BTreeMap<Arc<Peer>, Vec<u32>> = BTreeMap::new();
        for (shard, first) in (0..).zip(&readers).filter_map(|(shard, all)| Some((shard, all.first()?))) {
            first_readers.entry(Arc::clone(first)).or_default().push(shard);
        }
        let first_readers = first_readers.into_iter().collect();
        Self { view: Arc::clone(view), shards, readers, first_readers, settled_nodes: view.settled_nodes() }
    }

    pub(crate) fn view(&self) -> &Arc<View> {
        &self.view
    }

    /// Returns the readers of a shard, in the order of preference.
    pub(crate) fn readers(&self, shard: u32) -> &[Arc<Peer>] {
        self.readers.get(shard as usize).map_or(&[], Vec::as_slice)
    }

    /// Returns the nodes that are asked first, each with its shards.
    pub(crate) fn first_readers(&self) -> &[(Arc<Peer>, Vec<u32>)] {
        &self.first_readers
    }

    /// Returns the nodes that are active or leaving, and not suspect. A reader must have reconciled with all of them before it answers.
    pub(crate) fn settled_nodes(&self) -> &[v1::SeenNode] {
        &self.settled_nodes
    }

    pub(crate) fn shards(&self) -> impl Iterator<Item = u32> + Clone + use<> {
        0..self.shards.get()
    }

    pub(crate) fn shard_count(&self) -> u32 {
        self.shards.get()
    }

    /// Returns an entry of the facts, for a number of shards that a node did not answer for.
    pub(crate) fn missing_entry(
        &self,
        node: String,
        shards: usize,
        cause: v1::Cause,
        reason: String,
    ) -> v1::Missing {
        let share = shards as f64 / f64::from(self.shards.get());
        v1::Missing { node, shards: shards as u32, share, reason, cause: cause.into() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_model::cluster::member::Incarnation;
    use tidemark_model::cluster::member::MemberState;

    fn member(at: usize) -> Member {
        Member::node(NodeId::new(format!("n{at}")).unwrap(), format!("h{at}:1"))
    }

    fn routing(members: Vec<Member>) -> ReadRouting {
        let view = Arc::new(View::new(members).unwrap());
        ReadRouting::of(&view, ShardCount::DEFAULT, Replication::DEFAULT)
    }

    #[test]
    fn every_shard_has_as_many_readers_as_there_are_owners() {
        for (members, readers) in [(1, 1), (2, 2), (5, 2)] {
            let routing = routing((0..members).map(member).collect());
            assert!(routing.shards().all(|shard| routing.readers(shard).len() == readers));
        }
    }

    #[test]
    fn a_joining_node_is_no_reader_and_a_suspect_one_is_the_last_reader() {
        let joining = Member { state: MemberState::Joining, ..member(0) };
        let suspect = Member { is_suspect: true, ..member(1) };
        let routing = routing(vec![joining, suspect, member(2)]);
        for shard in routing.shards() {
            let names: Vec<&str> = routing.readers(shard).iter().map(|peer| peer.id.as_str()).collect();
            assert_eq!(names, ["n2", "n1"]);
        }
    }

    #[test]
    fn joining_and_suspect_nodes_are_not_settled() {
        let joining = Member { state: MemberState::Joining, ..member(0) };
        let suspect = Member { is_suspect: true, ..member(1) };
        let leaving = Member { state: MemberState::Leaving, incarnation: Incarnation(7), ..member(2) };
        let expected = [(2, 7), (3, member(3).incarnation.0)]
            .map(|(at, incarnation)| v1::SeenNode { key: member(at).id.key(), incarnation });
        assert_eq!(routing(vec![joining, suspect, leaving, member(3)]).settled_nodes(), expected);
    }

    #[test]
    fn without_members_no_shard_has_a_reader() {
        let routing = routing(Vec::new());
        assert!(routing.shards().all(|shard| routing.readers(shard).is_empty()));
    }
}
