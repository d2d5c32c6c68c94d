//! Owners of each shard.
//!
//! Rendezvous hashing (Thaler and Ravishankar, 1998): each node ranks all shards, and the nodes that rank a shard highest own it.
//! Every member computes the same placement from the same view. A node that joins or leaves moves only its own shards. A node's
//! ranks are a random permutation instead of random numbers, so that no node has better ranks than another. This halves the
//! unevenness of plain rendezvous hashing.
//!
//! While nodes join and leave, a shard has two sets of owners. *Settled* owners have its blocks: they are active or leaving.
//! *Target* owners shall have them: they are joining or active. Blocks are written to both. So settled owners never lack an
//! acknowledged block, and target owners can synchronize without haste.

use crate::cluster::member::{Member, MemberState, NodeId, View};
use crate::data::blocks::sharding::{ShardCount, ShardId};
use std::collections::BTreeSet;
use std::fmt;
use tidemark_proto::v1;
use xxhash_rust::xxh3::xxh3_64;

/// Number of owners of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replication(u8);

impl Replication {
    /// Default: one owner may fail.
    pub const DEFAULT: Self = Self(2);
    /// One owner: uncommitted blocks have no second copy.
    pub const ONE: Self = Self(1);
    /// Largest number of owners.
    pub const MAX: u8 = 7;

    /// Returns `None` if `owners` is not between 1 and [`MAX`](Self::MAX).
    pub fn new(owners: u8) -> Option<Self> {
        (1..=Self::MAX).contains(&owners).then_some(Self(owners))
    }

    /// The number.
    pub const fn get(self) -> u8 {
        self.0
    }
}

impl fmt::Display for Replication {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// Owners of a shard, as positions among the nodes of the placement.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ShardOwners {
    /// Settled owners, then those that are only target.
    writers: Vec<u32>,
    /// Number of settled owners among them.
    settled: usize,
    target: Vec<u32>,
}

/// Owners of all shards. An immutable value that is computed for every view.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Placement {
    nodes: Vec<Member>,
    replication: Replication,
    owners: Vec<ShardOwners>,
}

impl Placement {
    /// Places all shards on the nodes of `view`.
    pub fn of(view: &View, shards: ShardCount, replication: Replication) -> Self {
        let nodes: Vec<Member> = view.nodes().cloned().collect();
        let ranks: Vec<Ranks> = nodes.iter().map(|node| Ranks::of(&node.id, shards)).collect();
        let zones = zones(&nodes);
        let owners = shards.shards().map(|shard| {
            let mut order: Vec<u32> = (0..nodes.len() as u32).collect();
            // Names break ties: nodes are sorted by name, and the sort is stable.
            order.sort_by_key(|&node| std::cmp::Reverse(ranks[node as usize].rank(shard)));
            let pick = |states: [MemberState; 2]| {
                let eligible = order.iter().filter(|&&node| states.contains(&nodes[node as usize].state));
                spread(eligible.copied(), &zones, usize::from(replication.get()))
            };
            let mut writers = pick([MemberState::Active, MemberState::Leaving]);
            let settled = writers.len();
            let target = pick([MemberState::Joining, MemberState::Active]);
            writers.extend(
                target.iter().filter(|node| !writers[..settled].contains(node)).copied().collect::<Vec<_>>(),
            );
            ShardOwners { writers, settled, target }
        });
        let owners = owners.collect();
        Self { nodes, replication, owners }
    }

    /// Nodes, by name.
    pub fn nodes(&self) -> &[Member] {
        &self.nodes
    }

    /// The placement on the wire.
    pub fn to_wire(&self) -> v1::PlacementReply {
        let owners = self
            .owners
            .iter()
            .map(|owners| v1::Owners { writers: owners.writers.clone(), settled: owners.settled as u32 });
        v1::PlacementReply {
            shard_count: self.owners.len() as u32,
            replication: u32::from(self.replication.get()),
            nodes: self.nodes.iter().map(Member::to_wire).collect(),
            owners: owners.collect(),
            ..v1::PlacementReply::default()
        }
    }

    /// Configured number of owners of a shard.
    pub fn replication(&self) -> Replication {
        self.replication
    }

    fn owners(&self, shard: ShardId) -> &ShardOwners {
        &self.owners[shard.index()]
    }

    fn at<'a>(&'a self, positions: &'a [u32]) -> impl DoubleEndedIterator<Item = &'a Member> + Clone {
        positions.iter().map(|&node| &self.nodes[node as usize])
    }

    /// Receivers of a shard's blocks: settled and target owners. Empty only if there is no node.
    pub fn writers(&self, shard: ShardId) -> impl DoubleEndedIterator<Item = &Member> + Clone {
        self.at(&self.owners(shard).writers)
    }

    /// Nodes that answer for a shard, in the order in which they are queried. Suspects come last.
    pub fn readers(&self, shard: ShardId) -> impl Iterator<Item = &Member> + Clone {
        let owners = self.owners(shard);
        let settled = self.at(&owners.writers[..owners.settled]);
        settled.clone().filter(|node| !node.is_suspect).chain(settled.filter(|node| node.is_suspect))
    }

    /// Future owners of the shard, once all nodes have synchronized.
    pub fn target(&self, shard: ShardId) -> impl DoubleEndedIterator<Item = &Member> + Clone {
        self.at(&self.owners(shard).target)
    }

    /// Returns whether a node is written to for this shard.
    pub fn is_writer(&self, shard: ShardId, id: &NodeId) -> bool {
        self.writers(shard).any(|node| node.id == *id)
    }

    /// Returns whether a node shall own this shard.
    pub fn is_target(&self, shard: ShardId, id: &NodeId) -> bool {
        self.target(shard).any(|node| node.id == *id)
    }

    /// Position of a node among those that are written to, or `None` if it is not. The first one flushes.
    pub fn rank(&self, shard: ShardId, id: &NodeId) -> Option<usize> {
        self.writers(shard).position(|node| node.id == *id)
    }

    /// All shards.
    pub fn shards(&self) -> impl Iterator<Item = ShardId> + Clone + use<> {
        // The number is that of the `ShardCount` that the placement was computed for.
        ShardCount::new(self.owners.len() as u32).into_iter().flat_map(ShardCount::shards)
    }

    /// Shards that a node is written to for.
    pub fn shards_of<'a>(&'a self, id: &'a NodeId) -> impl Iterator<Item = ShardId> + 'a {
        self.shards().filter(move |&shard| self.is_writer(shard, id))
    }
}

/// Zone of each node, as numbers. A node without a zone has one of its own.
fn zones(nodes: &[Member]) -> Vec<usize> {
    let alike = |node: &Member| match &node.zone {
        Some(zone) => nodes.iter().position(|other| other.zone.as_ref() == Some(zone)),
        None => nodes.iter().position(|other| other.id == node.id),
    };
    nodes.iter().map(|node| alike(node).unwrap_or_default()).collect()
}

/// First `count` nodes of an order, from as many zones as possible.
fn spread(order: impl Iterator<Item = u32> + Clone, zones: &[usize], count: usize) -> Vec<u32> {
    let mut used = BTreeSet::new();
    let mut picked: Vec<u32> =
        order.clone().filter(|&node| used.insert(zones[node as usize])).take(count).collect();
    let others = order.filter(|node| !picked.contains(node)).take(count - picked.len()).collect::<Vec<_>>();
    picked.extend(others);
    picked
}

/// Ranking of all shards by one node.
struct Ranks {
    hash: u64,
    ranks: Vec<u32>,
}

impl Ranks {
    fn of(id: &NodeId, shards: ShardCount) -> Self {
        let hash = xxh3_64(id.as_str().as_bytes());
        let mut ranks: Vec<u32> = (0..shards.get()).collect();
        // Fisher-Yates shuffle. The bias of the modulus is less than one in 2^50.
        for at in (1..ranks.len()).rev() {
            let other = (hashed(hash, at as u64) % (at as u64 + 1)) as usize;
            ranks.swap(at, other);
        }
        Self { hash, ranks }
    }

    /// Returns the rank; larger is better. A hash breaks ties between nodes.
    fn rank(&self, shard: ShardId) -> (u32, u64) {
        (self.ranks[shard.index()], hashed(self.hash, !u64::from(shard.get())))
    }
}

fn hashed(hash: u64, number: u64) -> u64 {
    let mut key = [0; 16];
    key[..8].copy_from_slice(&hash.to_le_bytes());
    key[8..].copy_from_slice(&number.to_le_bytes());
    xxh3_64(&key)
}

#[cfg(test)]
mod tests;
