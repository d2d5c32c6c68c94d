//! Accepts orders, which count once although their copies may belong to different shards.
//!
//! Owns: looking for an order in all shards, and the turns of its copies at this node.
//! Does not own: its identity (`tidemark_model::data::order`), copies in one shard, which that shard recognises.
//!
//! Invariant: a copy is dropped only if an owner or a commit has another one. Producers send all copies to the same node. If two nodes accept
//! copies with different URLs at the same moment, both count.

use super::Inner;
use super::identities::Lookup;
use crate::ingest::admission::Permit;
use crate::ingest::refusal::{empty_ack, refuse};
use crate::replication::router::AdmittedBlock;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use tidemark_model::data::block::BlockId;
use tidemark_model::data::order::Order;
use tidemark_proto::v1;
use tokio::sync::watch;

/// Identities in one lookup. Each order has one for each shard.
const IDS_AT_ONCE: usize = 16_384;

pub(super) struct AdmittedOrder {
    pub(super) order: Order,
    pub(super) sent: v1::Block,
    /// Identities under which a node up to 0.4.0 may have counted the block.
    pub(super) numbered: Vec<BlockId>,
    pub(super) permit: Permit,
}

/// Orders between their lookup and their acknowledgement, by sequence number.
#[derive(Default)]
pub(crate) struct OrderLocks(watch::Sender<BTreeSet<u64>>);

struct OrderGuard<'a> {
    locks: &'a OrderLocks,
    orders: BTreeSet<u64>,
}

impl OrderLocks {
    /// Takes all orders at once, so that two groups cannot wait for each other.
    async fn lock(&self, orders: BTreeSet<u64>) -> OrderGuard<'_> {
        let mut changes = self.0.subscribe();
        while !self.try_lock(&orders) {
            _ = changes.changed().await;
        }
        OrderGuard { locks: self, orders }
    }

    fn try_lock(&self, orders: &BTreeSet<u64>) -> bool {
        self.0.send_if_modified(|locked| {
            let is_free = locked.is_disjoint(orders);
            if is_free {
                locked.extend(orders);
            }
            is_free
        })
    }
}

impl Drop for OrderGuard<'_> {
    fn drop(&mut self) {
        self.locks.0.send_modify(|locked| locked.retain(|order| !self.orders.contains(order)));
    }
}

impl Inner {
    /// Counts the earliest copy of each order that the cluster lacks. Returns an acknowledgement for each copy.
    pub(super) async fn accept_orders(&self, mut copies: Vec<AdmittedOrder>) -> Vec<v1::BlockAck> {
        copies.sort_by_key(|copy| copy.order.time);
        let orders: BTreeSet<u64> = copies.iter().map(|copy| copy.order.id.seq).collect();
        let _guard = self.orders.lock(orders).await;
        let mut acks = Vec::with_capacity(copies.len());
        for copies in copies.chunks(IDS_AT_ONCE / self.rules.shards.get() as usize) {
            match self.find_orders(copies).await {
                Ok(stored) => acks.extend(self.replicate_orders(copies, &stored).await),
                Err(refusal) => acks.extend(copies.iter().map(|copy| refuse(&copy.sent, refusal.clone()))),
            }
        }
        acks
    }

    async fn find_orders(&self, copies: &[AdmittedOrder]) -> Result<HashSet<BlockId>, v1::Refusal> {
        let mut ids = Vec::new();
        for copy in copies {
            ids.extend(self.in_all_shards(copy.order.id));
            ids.extend_from_slice(&copy.numbered);
        }
        // The first releases do not know the question.
        let may_be_mixed = self.acceptance.scopes().may_go_back(self.clock.now());
        self.find_identities(&ids, if may_be_mixed { Lookup::AvailableOwners } else { Lookup::AllOwners })
            .await
    }

    async fn replicate_orders(
        &self,
        copies: &[AdmittedOrder],
        stored: &HashSet<BlockId>,
    ) -> Vec<v1::BlockAck> {
        let mut blocks = Vec::new();
        // The position in `copies` of each order's replicated copy, and its position in `blocks`.
        let mut chosen = BTreeMap::new();
        for (at, copy) in copies.iter().enumerate() {
            if let Some(block) = self.block_to_store(copy, stored) {
                chosen.entry(copy.order.id.seq).or_insert_with(|| {
                    blocks.push(AdmittedBlock { block, permit: copy.permit.clone() });
                    (at, blocks.len() - 1)
                });
            }
        }
        let replicated = self.router.replicate(blocks).finish(&self.router).await;
        let mut acks = Vec::with_capacity(copies.len());
        for (at, AdmittedOrder { order, sent, .. }) in copies.iter().enumerate() {
            acks.push(match chosen.get(&order.id.seq) {
                Some(&(copy, block)) if copy == at || replicated[block].refused.is_some() => v1::BlockAck {
                    producer: sent.producer.clone(),
                    shard: sent.shard,
                    seq: sent.seq,
                    ..replicated[block].clone()
                },
                _ => v1::BlockAck { accepted: 1, duplicate: 1, ..empty_ack(sent) },
            });
        }
        acks
    }

    /// Returns `None` if only another shard has the order. Its own shard gets it again, because the first attempt may have missed an owner.
    fn block_to_store(&self, copy: &AdmittedOrder, stored: &HashSet<BlockId>) -> Option<v1::Block> {
        if let Some(id) = copy.numbered.iter().find(|id| stored.contains(*id)) {
            return Some(v1::Block { producer: id.producer.to_wire(), ..copy.sent.clone() });
        }
        let is_new = !self.in_all_shards(copy.order.id).any(|id| stored.contains(&id));
        (is_new || stored.contains(&copy.order.id)).then(|| copy.order.block.clone())
    }

    fn in_all_shards(&self, id: BlockId) -> impl Iterator<Item = BlockId> {
        self.rules.shards.shards().map(move |shard| BlockId { shard, ..id })
    }
}
