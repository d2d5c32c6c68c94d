//! Replicates blocks to the owners of their shards.
//!
//! Owns: the owners that receive a block under the current placement, the moment of its acknowledgement, and merging the replies of all
//! owners into one.
//! Does not own: creating blocks (`grpc`), counting them (`shard`), connections to other nodes (`peers`).
//!
//! A block is forwarded as the bytes that arrived; nothing on the way decodes it. It is acknowledged when all present owners have it, so
//! that each of them can answer for it. An owner refuses a block if it knows of another owner that the sender does not write to. Views
//! differ for a moment when members come and go; the router sends the block again until they agree.

use crate::ingest::admission::Permit;
use crate::ingest::refusal::{accept, refusal, refuse};
use crate::metrics::NodeMeter;
use crate::replication::peers::{PeerError, Peers};
use crate::replication::routing::ShardRouting;
use crate::shard::{AckCollector, ApplyError, ShardHandle, WriteTargets};
use futures::future::{join, join_all};
use std::collections::BTreeSet;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;
use tidemark_journal::Journal;
use tidemark_model::cluster::member::Member;
use tidemark_model::data::block::BlockError;
use tidemark_model::data::sharding::{ShardCount, ShardId};
use tidemark_proto::v1;
use tidemark_proto::v1::RefusalReason;
use tokio::sync::watch;
use tokio::time::Instant;

/// Pause before a block is sent again because views differ.
const VIEWS_DIFFER_PAUSE: Duration = Duration::from_millis(50);

pub(crate) struct Router {
    pub(crate) shards: ShardCount,
    pub(crate) routing: watch::Receiver<Arc<ShardRouting>>,
    /// Handles of this node's shards, by shard number.
    pub(crate) local_shards: Vec<ShardHandle>,
    pub(crate) journal: Journal,
    pub(crate) peers: Arc<Peers>,
    pub(crate) min_owners: NonZeroUsize,
    /// Timeout for each owner to acknowledge a block.
    pub(crate) timeout: Duration,
    pub(crate) metrics: NodeMeter,
}

/// Block, and the memory that is reserved for it.
#[derive(Clone)]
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

impl Router {
    /// Groups blocks by their owners, so that a slow owner delays no blocks of others.
    pub(crate) fn group_by_owners(&self, blocks: Vec<v1::Block>) -> Vec<Vec<v1::Block>> {
        let routing = Arc::clone(&self.routing.borrow());
        let mut groups: Vec<(Arc<[u64]>, Vec<v1::Block>)> = Vec::new();
        for block in blocks {
            // A block of an unknown shard is refused later.
            let writers =
                self.shards.shard(block.shard).map(|shard| routing.writers(shard)).unwrap_or_default();
            match groups.iter_mut().find(|(group_writers, _)| *group_writers == writers) {
                Some((_, group)) => group.push(block),
                None => groups.push((writers, vec![block])),
            }
        }
        groups.into_iter().map(|(_, group)| group).collect()
    }

    /// Checks that the journals of all owners have space for blocks that arrived together, before the first of them counts. Otherwise the
    /// other owners would count blocks that a full one refuses.
    ///
    /// # Errors
    /// The refusal of an owner whose journal is full, as far as this node knows.
    pub(crate) fn check_room(&self, blocks: &[&v1::Block]) -> Result<(), v1::Refusal> {
        let routing = Arc::clone(&self.routing.borrow());
        let shard_of = |block: &v1::Block| self.shards.shard(block.shard);
        let is_own = |block: &&v1::Block| {
            shard_of(block).is_some_and(|shard| routing.placement.is_writer(shard, &routing.me))
        };
        let own_blocks: Vec<&v1::Block> = blocks.iter().copied().filter(is_own).collect();
        if !own_blocks.is_empty() {
            let room = self.journal.has_space_for(&own_blocks);
            room.map_err(|full| v1::Refusal::from(&ApplyError::Journal(full.into())))?;
        }
        let shards: BTreeSet<ShardId> = blocks.iter().filter_map(|block| shard_of(block)).collect();
        let mut owners = shards.into_iter().flat_map(|shard| routing.placement.writers(shard));
        owners.find_map(|owner| self.peers.full_journal(owner)).map_or(Ok(()), Err)
    }

    /// Replicates blocks to their owners. Returns the acknowledgements in the order of the blocks. Blocks are sent again until the timeout
    /// if views differ.
    pub(crate) async fn replicate(&self, blocks: Vec<AdmittedBlock>) -> Vec<v1::BlockAck> {
        self.replicate_as(blocks, false).await
    }

    /// Like [`replicate`](Self::replicate), for blocks from another region. Receipts do not list their repetitions as duplicates.
    pub(crate) async fn replicate_copies(&self, blocks: Vec<AdmittedBlock>) -> Vec<v1::BlockAck> {
        self.replicate_as(blocks, true).await
    }

    async fn replicate_as(&self, blocks: Vec<AdmittedBlock>, is_retry: bool) -> Vec<v1::BlockAck> {
        let deadline = Instant::now() + self.timeout;
        let mut acks = self.send_to_owners(&blocks, is_retry).await;
        loop {
            let differs = |ack: &v1::BlockAck| {
                ack.refused.as_ref().is_some_and(|refusal| refusal.reason() == RefusalReason::OwnersDiffer)
            };
            let refused: Vec<usize> = (0..acks.len()).filter(|&at| differs(&acks[at])).collect();
            if refused.is_empty() || Instant::now() + VIEWS_DIFFER_PAUSE >= deadline {
                return acks;
            }
            for _ in &refused {
                self.metrics.owners_differed.inc();
            }
            tokio::time::sleep(VIEWS_DIFFER_PAUSE).await;
            let again: Vec<AdmittedBlock> = refused.iter().map(|&at| blocks[at].clone()).collect();
            for (at, ack) in refused.into_iter().zip(self.send_to_owners(&again, true).await) {
                acks[at] = ack;
            }
        }
    }

    /// Sends blocks to their current owners, and merges the acknowledgements of each block.
    async fn send_to_owners(&self, blocks: &[AdmittedBlock], is_retry: bool) -> Vec<v1::BlockAck> {
        let routing = Arc::clone(&self.routing.borrow());
        let mut acks: Vec<Option<v1::BlockAck>> = vec![None; blocks.len()];
        let mut local_positions = Vec::new();
        let mut local_blocks = Vec::new();
        let mut sent = Vec::new();
        for (at, AdmittedBlock { block, permit }) in blocks.iter().enumerate() {
            let (shard, targets) = match self.targets_of(&routing, block, is_retry) {
                Ok(targets) => targets,
                Err(refused) => {
                    acks[at] = Some(refuse(block, refused));
                    continue;
                }
            };
            for writer in routing.placement.writers(shard) {
                let targets = targets.clone();
                if writer.id == routing.me {
                    local_positions.push(at);
                    let block = block.clone();
                    let permit = permit.clone();
                    local_blocks.push(LocalBlock { block, targets: Some(targets), permit });
                } else {
                    sent.push(async move { (at, self.send_to_peer(writer, block.clone(), targets).await) });
                }
            }
        }
        let local = async { local_positions.into_iter().zip(self.apply_all(local_blocks).await).collect() };
        let (local_acks, peer_acks): (Vec<_>, Vec<_>) = join(local, join_all(sent)).await;
        for (at, ack) in local_acks.into_iter().chain(peer_acks) {
            acks[at] = Some(match acks[at].take() {
                Some(other) => merge(other, ack),
                None => ack,
            });
        }
        acks.into_iter().map(Option::unwrap_or_default).collect()
    }

    /// Returns a block's shard and the nodes to write it to.
    fn targets_of(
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

    async fn send_to_peer(&self, peer: &Member, block: v1::Block, targets: WriteTargets) -> v1::BlockAck {
        let header = without_columns(&block);
        let reply = self.peers.send_block(peer, block, targets).await;
        reply.unwrap_or_else(|error| {
            let reason = match error {
                PeerError::Full { .. } => RefusalReason::Overloaded,
                _ => RefusalReason::OwnerUnavailable,
            };
            refuse(&header, refusal(reason, error.to_string()))
        })
    }

    /// Counts blocks in shards of this node. Returns the acknowledgements in the order of the blocks.
    pub(crate) async fn apply_all(&self, blocks: Vec<LocalBlock>) -> Vec<v1::BlockAck> {
        let (collector, replies) = AckCollector::new(blocks.len());
        let mut headers = Vec::with_capacity(blocks.len());
        for (LocalBlock { block, targets, permit }, reply) in blocks.into_iter().zip(replies) {
            headers.push(without_columns(&block));
            match self.local_shards.get(block.shard as usize) {
                Some(shard) => shard.apply(block, targets, permit, reply),
                None => reply.send(Err(BlockError::NoSuchShard(block.shard).into())),
            }
        }
        let outcomes = collector.wait(self.timeout).await;
        let acks = headers.iter().zip(outcomes).map(|(header, outcome)| match outcome {
            Ok(outcome) => accept(header, &outcome),
            Err(error) => refuse(header, &error),
        });
        acks.collect()
    }
}

/// Merges the acknowledgements of two owners of a block. Events are duplicates only if both had them: what one owner counts for the first
/// time was never acknowledged.
fn merge(one: v1::BlockAck, other: v1::BlockAck) -> v1::BlockAck {
    // A refusal precedes a count, and a final refusal precedes one that ends.
    let order = |ack: &v1::BlockAck| match &ack.refused {
        Some(refused) if refused.retry_after_ms == 0 => (0, 0, 0),
        Some(_) => (1, 0, 0),
        // An owner of an earlier release rejects events by its own settings. The sender must not take them for accepted.
        None => (2, ack.accepted, ack.duplicate),
    };
    if order(&other) < order(&one) { other } else { one }
}

/// Copies the identity of a block that is sent away.
fn without_columns(block: &v1::Block) -> v1::Block {
    v1::Block { columns: bytes::Bytes::new(), ..block.clone() }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn ack(duplicate: u32, refused: Option<RefusalReason>) -> v1::BlockAck {
        let refused = refused.map(|reason| refusal(reason, String::new()));
        v1::BlockAck { accepted: 5, duplicate, refused, ..v1::BlockAck::default() }
    }

    fn reason(one: v1::BlockAck, other: v1::BlockAck) -> Option<RefusalReason> {
        merge(one, other).refused.map(|refused| refused.reason())
    }

    #[test]
    fn a_block_is_a_duplicate_only_if_all_owners_had_it() {
        assert_eq!(merge(ack(5, None), ack(0, None)).duplicate, 0);
        assert_eq!(merge(ack(5, None), ack(5, None)).duplicate, 5);
    }

    #[test]
    fn one_owner_without_the_block_makes_a_refusal_and_a_final_refusal_wins() {
        use RefusalReason::{Malformed, Overloaded};
        assert_eq!(reason(ack(0, None), ack(0, Some(Overloaded))), Some(Overloaded));
        assert_eq!(reason(ack(0, Some(Overloaded)), ack(0, Some(Malformed))), Some(Malformed));
        assert_eq!(reason(ack(0, None), ack(0, None)), None);
    }
}
