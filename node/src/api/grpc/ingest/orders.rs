//! Accepts orders, which count once although their copies may belong to different shards.
//!
//! Owns: looking for an order in all shards, and the turns of its copies at this node.
//! Does not own: its identity (`tidemark_model::data::order`), copies in one shard, which that shard recognises.
//!
//! Invariant: a copy is dropped only if an owner or a commit has another one. Producers send all copies to the same node. If two nodes accept
//! copies with different URLs at the same moment, both count.
//!
//! Rows keep their own rule among themselves. A row and a copy from an edge count once together.

use super::Inner;
use super::identities::{Lookup, OPTIONAL_LOOKUP, record_block};
use crate::ingest::admission::Permit;
use crate::ingest::refusal::{empty_ack, refuse};
use crate::replication::router::AdmittedBlock;
use std::collections::{BTreeMap, BTreeSet, HashSet};
use tidemark_model::data::block::{BlockId, DecodedBlock};
use tidemark_model::data::order::{Order, RowOrder, record_id};
use tidemark_proto::v1;
use tokio::sync::watch;
use tokio::time::Instant;

/// Identities in one lookup. Each order has one for each shard, and so has its record.
const IDS_AT_ONCE: usize = 32_768;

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
        for copies in copies.chunks(self.orders_at_once()) {
            match self.find_orders(copies).await {
                Ok(stored) => acks.extend(self.replicate_orders(copies, &stored).await),
                Err(refusal) => acks.extend(copies.iter().map(|copy| refuse(&copy.sent, refusal.clone()))),
            }
        }
        acks
    }

    /// Replicates the blocks of a batch of rows, except for orders that an edge has sent.
    ///
    /// # Errors
    /// The first refusal.
    pub(super) async fn replicate_rows(
        &self,
        blocks: Vec<v1::Block>,
        permit: &Permit,
    ) -> Result<Vec<v1::BlockAck>, v1::Refusal> {
        let mut orders = self.row_orders(&blocks);
        if orders.is_empty() {
            return self.replicate_all(blocks, permit).await;
        }
        let ids: Vec<BlockId> = orders.values().map(|order| order.id).collect();
        let numbers: BTreeSet<u64> = ids.iter().map(|id| id.seq).collect();
        let _guard = self.orders.lock(numbers).await;
        let of_edges = self.find_orders_of_edges(&ids).await?;
        let mut acks = Vec::new();
        let mut new_blocks = Vec::with_capacity(blocks.len());
        let mut records = Vec::new();
        for (at, block) in blocks.into_iter().enumerate() {
            if let Some(RowOrder { id, site, time }) = orders.remove(&at) {
                if of_edges.contains(&id.seq) {
                    acks.push(v1::BlockAck { accepted: 1, duplicate: 1, ..empty_ack(&block) });
                    continue;
                }
                records.push(record_block(record_id(id), site, time, block.sealed_at_ms));
            }
            new_blocks.push(block);
        }
        acks.extend(self.replicate_all(new_blocks, permit).await?);
        // A record must not exist without its order. Releases up to 0.4.0 would show its empty receipt, and `verify` would miss it.
        if !self.acceptance.scopes().may_go_back(self.clock.now()) {
            self.replicate_all(records, permit).await?;
        }
        Ok(acks)
    }

    /// Returns the orders among blocks by their positions.
    fn row_orders(&self, blocks: &[v1::Block]) -> BTreeMap<usize, RowOrder> {
        let now = self.clock.now();
        let mut decoded = DecodedBlock::default();
        let mut orders = BTreeMap::new();
        for (at, block) in blocks.iter().enumerate() {
            orders.extend(
                RowOrder::from_block(block, self.rules.shards, &mut decoded, &self.order_budgets, now)
                    .map(|order| (at, order)),
            );
        }
        orders
    }

    /// Returns the numbers of those orders that edges have sent. Senders of rows have no spool, so they wait for a silent node only once.
    async fn find_orders_of_edges(&self, orders: &[BlockId]) -> Result<HashSet<u64>, v1::Refusal> {
        let mut numbers = HashSet::new();
        let mut lookup = Lookup::AvailableOwners;
        for orders in orders.chunks(self.orders_at_once()) {
            let ids: Vec<BlockId> = orders.iter().flat_map(|&id| self.in_all_shards(id)).collect();
            let started = Instant::now();
            let stored = self.find_identities(&ids, lookup).await?;
            numbers.extend(stored.iter().map(|id| id.seq));
            if started.elapsed() >= OPTIONAL_LOOKUP {
                lookup = Lookup::Commits;
            }
        }
        Ok(numbers)
    }

    fn orders_at_once(&self) -> usize {
        IDS_AT_ONCE / 2 / self.rules.shards.get() as usize
    }

    async fn find_orders(&self, copies: &[AdmittedOrder]) -> Result<HashSet<BlockId>, v1::Refusal> {
        let mut ids = Vec::new();
        for copy in copies {
            ids.extend(self.in_all_shards(copy.order.id));
            ids.extend(self.in_all_shards(record_id(copy.order.id)));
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

    /// Returns `None` if only a row or another shard has the order. Its own shard gets it again, because the first attempt may have missed an owner.
    fn block_to_store(&self, copy: &AdmittedOrder, stored: &HashSet<BlockId>) -> Option<v1::Block> {
        if let Some(id) = copy.numbered.iter().find(|id| stored.contains(*id)) {
            return Some(v1::Block { producer: id.producer.to_wire(), ..copy.sent.clone() });
        }
        let is_new = !self
            .in_all_shards(copy.order.id)
            .any(|id| stored.contains(&id) || stored.contains(&record_id(id)));
        (is_new || stored.contains(&copy.order.id)).then(|| copy.order.block.clone())
    }

    fn in_all_shards(&self, id: BlockId) -> impl Iterator<Item = BlockId> {
        self.rules.shards.shards().map(move |shard| BlockId { shard, ..id })
    }
}
