//! Order of nodes for the blocks of each shard.

use std::collections::BTreeSet;
use std::sync::Arc;
use tidemark_model::cluster::member::MemberState;
use tidemark_model::cluster::region::{RegionName, SiteBindings};
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum RoutesError {
    #[error("the cluster has an invalid number of shards: {0}")]
    InvalidCount(u32),
    #[error("the cluster has {found} shards, but this producer was started with {ours}: check the addresses")]
    OtherCount { found: u32, ours: u32 },
}

/// Order of nodes for each shard. An immutable value that is replaced with each placement.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Routes {
    addresses: Vec<Arc<str>>,
    /// Positions in `addresses` for each shard, in the order in which nodes are tried. Empty without a placement.
    orders: Vec<Vec<u32>>,
    /// Addresses of the nodes that are active and not suspect.
    healthy: Vec<Arc<str>>,
    shards: u32,
    /// Oldest time of an event that nodes accepted when they sent the placement.
    accepted_since: Option<EventTime>,
    /// Schema of the node that sent the placement.
    schema: Option<Arc<Schema>>,
    region: Option<RegionName>,
    bindings: SiteBindings,
    token_sites: Option<Arc<BTreeSet<String>>>,
    has_site_quotas: bool,
}

impl Routes {
    /// Returns routes without a placement: every shard uses the configured nodes.
    pub(crate) fn unknown(configured: &[Arc<str>]) -> Self {
        Self { addresses: configured.to_vec(), ..Self::default() }
    }

    /// Derives the routes from a placement. A shard's settled owners come first, then its other writers, other nodes, and finally
    /// the configured addresses, because the addresses in the placement may only be reachable inside the cluster.
    pub(crate) fn of(
        reply: &v1::PlacementReply,
        configured: &[Arc<str>],
        ours: Option<ShardCount>,
    ) -> Result<Self, RoutesError> {
        let shards =
            ShardCount::new(reply.shard_count).ok_or(RoutesError::InvalidCount(reply.shard_count))?;
        if let Some(ours) = ours.filter(|&ours| ours != shards) {
            return Err(RoutesError::OtherCount { found: shards.get(), ours: ours.get() });
        }
        let mut addresses: Vec<Arc<str>> =
            reply.nodes.iter().map(|node| Arc::from(node.address.as_str())).collect();
        let nodes = addresses.len();
        for address in configured {
            if !addresses.contains(address) {
                addresses.push(Arc::clone(address));
            }
        }
        let is_suspect = |node: u32| reply.nodes.get(node as usize).is_some_and(|node| node.doubtful);
        let orders = shards.shards().map(|shard| {
            let mut order = Vec::with_capacity(addresses.len());
            let mut add = |node: u32| {
                if (node as usize) < addresses.len() && !order.contains(&node) {
                    order.push(node);
                }
            };
            if let Some(owners) = reply.owners.get(shard.index()) {
                let settled = (owners.settled as usize).min(owners.writers.len());
                let (settled, joining) = owners.writers.split_at(settled);
                let real = |node: &u32| (*node as usize) < nodes;
                for node in settled.iter().copied().filter(|node| real(node) && !is_suspect(*node)) {
                    add(node);
                }
                for node in settled.iter().copied().filter(real) {
                    add(node);
                }
                for node in joining.iter().copied().filter(real) {
                    add(node);
                }
            }
            // The first of the other nodes depends on the shard, which spreads the load of shards without a reachable owner.
            for at in 0..nodes {
                add(((at + shard.index()) % nodes) as u32);
            }
            for at in nodes..addresses.len() {
                add(at as u32);
            }
            order
        });
        let orders = orders.collect();
        let accepted_since = Some(reply.accepted_since_ms).filter(|&ms| ms > 0).map(EventTime::from_unix_ms);
        let healthy =
            reply.nodes.iter().filter(|node| node.state == MemberState::Active.name() && !node.doubtful);
        Ok(Self {
            addresses,
            healthy: healthy.map(|node| Arc::from(node.address.as_str())).collect(),
            orders,
            shards: shards.get(),
            accepted_since,
            schema: Schema::from_placement(reply).map(Arc::new),
            region: reply.region.parse().ok(),
            bindings: SiteBindings::from_wire(&reply.bindings),
            has_site_quotas: reply.has_site_quotas,
            token_sites: (!reply.token_sites.is_empty())
                .then(|| Arc::new(reply.token_sites.iter().cloned().collect())),
        })
    }

    pub(crate) fn shards(&self) -> Option<ShardCount> {
        ShardCount::new(self.shards)
    }

    /// Returns the oldest accepted time of an event at the time of the placement, if a node told it.
    pub(crate) fn accepted_since(&self) -> Option<EventTime> {
        self.accepted_since
    }

    pub(crate) fn schema(&self) -> Option<&Arc<Schema>> {
        self.schema.as_ref()
    }

    pub(crate) fn region(&self) -> Option<&RegionName> {
        self.region.as_ref()
    }

    pub(crate) fn bindings(&self) -> &SiteBindings {
        &self.bindings
    }

    pub(crate) fn token_sites(&self) -> Option<&Arc<BTreeSet<String>>> {
        self.token_sites.as_ref()
    }

    pub(crate) fn has_site_quotas(&self) -> bool {
        self.has_site_quotas
    }

    pub(crate) fn addresses(&self) -> &[Arc<str>] {
        &self.addresses
    }

    pub(crate) fn healthy(&self) -> &[Arc<str>] {
        &self.healthy
    }

    /// Number of nodes to which a block can be sent.
    pub(crate) fn count(&self) -> usize {
        self.addresses.len()
    }

    /// Returns the node at position `at` of a shard's order. `at` must be below [`count`](Self::count).
    pub(crate) fn at(&self, shard: u32, at: usize) -> Option<&Arc<str>> {
        match self.orders.get(shard as usize) {
            Some(order) => self.addresses.get(*order.get(at)? as usize),
            None => self.addresses.get(at),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn node(address: &str, is_suspect: bool) -> v1::Member {
        v1::Member {
            id: address.to_owned(),
            address: address.to_owned(),
            doubtful: is_suspect,
            ..Default::default()
        }
    }

    fn order(routes: &Routes, shard: u32) -> Vec<&str> {
        (0..routes.count()).filter_map(|at| routes.at(shard, at)).map(|address| &**address).collect()
    }

    #[test]
    fn the_schema_is_known_if_a_node_told_it() {
        let schema = Schema::default();
        let empty = v1::PlacementReply { shard_count: 8, ..Default::default() };
        let reply = schema.add_to_placement(empty.clone());
        let schema_in = |reply: &v1::PlacementReply| Routes::of(reply, &[], None).unwrap().schema().cloned();
        assert_eq!(schema_in(&reply), Some(Arc::new(schema)));
        assert_eq!(schema_in(&empty), None);
        let later = v1::PlacementReply { measures: vec!["x=median(y)".to_owned()], ..reply };
        assert_eq!(schema_in(&later), None, "a function of a later version");
    }

    #[test]
    fn settled_owners_come_first_then_suspect_ones_joining_ones_and_all_others() {
        let reply = v1::PlacementReply {
            shard_count: 2,
            replication: 2,
            nodes: vec![node("a:1", false), node("b:1", true), node("c:1", false), node("d:1", false)],
            owners: vec![
                v1::Owners { writers: vec![1, 2, 3], settled: 2 },
                v1::Owners { writers: vec![3, 0], settled: 2 },
            ],
            ..v1::PlacementReply::default()
        };
        let configured = [Arc::from("a:1"), Arc::from("proxy:1")];
        let routes = Routes::of(&reply, &configured, None).unwrap();
        assert_eq!(order(&routes, 0), ["c:1", "b:1", "d:1", "a:1", "proxy:1"]);
        assert_eq!(order(&routes, 1), ["d:1", "a:1", "b:1", "c:1", "proxy:1"]);
    }

    #[test]
    fn without_a_placement_blocks_go_to_the_configured_nodes() {
        let routes = Routes::unknown(&[Arc::from("a:1"), Arc::from("b:1")]);
        assert_eq!(order(&routes, 40), ["a:1", "b:1"]);
        assert_eq!(routes.shards(), None);
    }

    #[test]
    fn the_placement_of_another_cluster_is_refused() {
        let reply = |shard_count| v1::PlacementReply { shard_count, ..Default::default() };
        let ours = ShardCount::new(8);
        assert_eq!(Routes::of(&reply(16), &[], ours), Err(RoutesError::OtherCount { found: 16, ours: 8 }));
        assert_eq!(Routes::of(&reply(7), &[], ours), Err(RoutesError::InvalidCount(7)));
        assert!(Routes::of(&reply(8), &[], ours).is_ok());
    }

    proptest! {
        #[test]
        fn with_any_placement_each_shard_has_each_node_once(
            nodes in 0..5_u32,
            owners in prop::collection::vec((prop::collection::vec(0..8_u32, 0..5), 0..8_u32), 0..6),
        ) {
            let reply = v1::PlacementReply {
                shard_count: 4,
                replication: 2,
                nodes: (0..nodes).map(|n| node(&format!("n{n}:1"), n == 1)).collect(),
                owners: owners.into_iter().map(|(writers, settled)| v1::Owners { writers, settled }).collect(), ..v1::PlacementReply::default()
            };
            let routes = Routes::of(&reply, &[Arc::from("x:1")], None).unwrap();
            for shard in 0..4 {
                let mut order = order(&routes, shard);
                order.sort_unstable();
                order.dedup();
                prop_assert_eq!(order.len(), nodes as usize + 1);
            }
        }
    }
}
