//! Replicates blocks to the owners of their shards.
//!
//! A block is forwarded as the bytes that arrived; nothing on the way decodes it. It is acknowledged when all present owners have it, so
//! that each of them can answer for it. An owner refuses a block if it knows of another owner that the sender does not write to. Views
//! differ for a moment when members come and go; the router sends the block again until they agree.

mod batch;
mod pacing;
mod rounds;

use crate::ingest::admission::Permit;
use crate::ingest::refusal::{accept, empty_ack, refusal};
use crate::metrics::NodeMeter;
use crate::replication::peers::Peers;
use crate::replication::peers::patience::busy_timeout;
use crate::replication::routing::ShardRouting;
use crate::shard::{
    AckCollector, ApplyError, IncomingBlock, ShardHandle, ShardResources, WriteTargets, backlog,
};
pub(crate) use batch::{BatchInFlight, SettledBlock};
pub(crate) use pacing::SenderPace;
pub(crate) use rounds::Rounds;
use std::collections::BTreeMap;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::blocks::block::BlockError;
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId};
use tidemark_proto::v1;
use tidemark_proto::v1::RefusalReason;
use tokio::sync::watch;

pub(crate) struct Router {
    pub(crate) shards: ShardCount,
    pub(crate) routing: watch::Receiver<Arc<ShardRouting>>,
    /// Handles of this node's shards, by shard number.
    pub(crate) local_shards: Vec<ShardHandle>,
    pub(crate) resources: Arc<ShardResources>,
    pub(crate) peers: Arc<Peers>,
    pub(crate) rounds: Rounds,
    pub(crate) min_owners: NonZeroUsize,
    /// Time for which an owner may be silent.
    pub(crate) timeout: Duration,
    pub(crate) metrics: NodeMeter,
}

/// Block, and the memory that is reserved for it.
pub(crate) struct AdmittedBlock {
    pub(crate) block: v1::Block,
    pub(crate) permit: Permit,
}

/// Block for a shard of this node.
pub(crate) struct LocalBlock {
    pub(crate) block: v1::Block,
    /// `None` for a block that was pulled from another owner.
    pub(crate) targets: Option<WriteTargets>,
    pub(crate) permit: Permit,
}

/// Owners whose journals have no space for a batch.
pub(crate) struct FullOwners {
    shards: ShardCount,
    routing: Arc<ShardRouting>,
    refusals: BTreeMap<NodeId, v1::Refusal>,
}

impl FullOwners {
    /// Returns the refusal of a block that one of them owns.
    pub(crate) fn refusal(&self, block: &v1::Block) -> Option<&v1::Refusal> {
        let shard = self.shards.shard(block.shard).filter(|_| !self.refusals.is_empty())?;
        self.routing.placement.writers(shard).find_map(|owner| self.refusals.get(&owner.id))
    }
}

impl Router {
    /// Returns the owners that have no space for blocks that arrived together, as far as this node knows. This must be checked before the
    /// first block counts. Otherwise the other owners would count blocks that a full one refuses.
    pub(crate) fn full_owners<'a>(&self, blocks: impl Iterator<Item = &'a v1::Block>) -> FullOwners {
        let routing = Arc::clone(&self.routing.borrow());
        let mut refusals = BTreeMap::new();
        let own_blocks: Vec<&v1::Block> = blocks
            .filter(|block| {
                self.shards
                    .shard(block.shard)
                    .is_some_and(|shard| routing.placement.is_writer(shard, &routing.me))
            })
            .collect();
        if !own_blocks.is_empty()
            && let Err(full) = self.resources.journal.has_space_for(&own_blocks)
        {
            refusals.insert(routing.me.clone(), (&ApplyError::Journal(full.into())).into());
        }
        for node in routing.view.nodes() {
            refusals.extend(self.peers.full_journal(node).map(|refusal| (node.id.clone(), refusal)));
        }
        FullOwners { shards: self.shards, routing, refusals }
    }

    /// Checks that none of these blocks has a [full owner](Self::full_owners).
    ///
    /// # Errors
    /// The refusal of such an owner.
    pub(crate) fn check_room(&self, blocks: &[v1::Block]) -> Result<(), v1::Refusal> {
        let full = self.full_owners(blocks.iter());
        blocks.iter().find_map(|block| full.refusal(block)).cloned().map_or(Ok(()), Err)
    }

    /// Sends blocks to their owners.
    pub(crate) fn replicate(&self, blocks: Vec<AdmittedBlock>) -> BatchInFlight {
        BatchInFlight::start(self, blocks, false)
    }

    /// Replicates blocks from another region. Receipts do not list their repetitions as duplicates.
    pub(crate) async fn replicate_copies(&self, blocks: Vec<AdmittedBlock>) -> Vec<v1::BlockAck> {
        BatchInFlight::start(self, blocks, true).finish(self).await
    }

    /// Returns a block's shard and the nodes to write it to.
    fn targets(
        &self,
        routing: &ShardRouting,
        block: &v1::Block,
        is_retry: bool,
    ) -> Result<(ShardId, WriteTargets), v1::Refusal> {
        let Some(shard) = self.shards.shard(block.shard) else {
            return Err((&ApplyError::from(BlockError::NoSuchShard(block.shard))).into());
        };
        if routing.waits_for_peers() {
            let message = "the node is still looking for other members; send the same again";
            return Err(refusal(RefusalReason::OwnerUnavailable, message.to_owned()));
        }
        let present = routing.placement.writers(shard).filter(|writer| !writer.is_suspect).count();
        if present < self.min_owners.get() {
            let message = format!(
                "shard {shard} has {present} owners present, and min_owners requires {}; wait for more nodes",
                self.min_owners
            );
            return Err(refusal(RefusalReason::TooFewOwners, message));
        }
        Ok((shard, WriteTargets { writers: routing.writers(shard), is_retry }))
    }

    /// Hands blocks to the shards of this node at once. The future returns the acknowledgements in the order of the blocks.
    pub(crate) fn apply_all(
        &self,
        blocks: Vec<LocalBlock>,
    ) -> impl Future<Output = Vec<v1::BlockAck>> + use<> {
        let (collector, replies) = AckCollector::new(blocks.len());
        let plug = self.resources.journal.plug();
        let mut acks: Vec<v1::BlockAck> = blocks.iter().map(|local| empty_ack(&local.block)).collect();
        self.resources.scratch_pool.with_head(|head| {
            for (LocalBlock { block, targets, permit }, reply) in blocks.into_iter().zip(replies) {
                let Some(shard) = self.local_shards.get(block.shard as usize) else {
                    reply.send(Err(BlockError::NoSuchShard(block.shard).into()));
                    continue;
                };
                let incoming = IncomingBlock { block, targets, permit, plug: plug.clone(), reply };
                if let Some(incoming) = backlog::offer(incoming, &self.resources, head) {
                    shard.apply(incoming);
                }
            }
        });
        let outcomes = collector.wait(busy_timeout(self.timeout));
        async move {
            for (outcome, ack) in outcomes.await.into_iter().zip(&mut acks) {
                match outcome {
                    Ok(outcome) => accept(ack, outcome),
                    Err(error) => ack.refused = Some((&error).into()),
                }
            }
            acks
        }
    }
}
