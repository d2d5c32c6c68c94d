//! Finds the identity under which the cluster has stored an earlier attempt of a block.
//!
//! Invariant: a block gets an identity outside its own scope only if the cluster has that identity already. So a sender never takes one that
//! another sender will need.

use super::Inner;
use crate::api::grpc::acceptance::{OwnerReply, read_blocks, write_blocks};
use crate::ingest::refusal::refusal;
use futures::future::join_all;
use std::collections::{BTreeMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::day::DayStart;
use tidemark_history::regions::parts::CoverageByShard;
use tidemark_model::cluster::member::Member;
use tidemark_model::data::blocks::block::BlockId;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;
use tidemark_proto::v1::RefusalReason;
use tonic::Status;

/// Time for which a block waits for an answer that it can do without.
pub(super) const OPTIONAL_LOOKUP: Duration = Duration::from_secs(1);

/// Sources that are asked for an identity, in addition to commits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lookup {
    /// None, so the lookup calls no node.
    Commits,
    /// Owners that answer. This is for a change of the token, which is too rare to refuse all senders during an outage.
    AvailableOwners,
    /// All owners. The block is refused unless they answer.
    AllOwners,
}

/// Identities that a block may have.
#[derive(Debug)]
pub(super) struct Candidates {
    /// Identity of the block if it is new.
    pub(super) own: BlockId,
    pub(super) others: Vec<BlockId>,
    /// A bucket of the block, if its first attempt may be older than the recent commits.
    pub(super) old_bucket: Option<BucketStart>,
}

impl Inner {
    /// Returns the identity of each block.
    ///
    /// # Errors
    /// If an owner or the store does not answer.
    pub(super) async fn choose_identities(
        &self,
        blocks: &[Candidates],
        lookup: Lookup,
    ) -> Result<Vec<BlockId>, v1::Refusal> {
        let others: Vec<BlockId> = blocks.iter().flat_map(|block| &block.others).copied().collect();
        let mut known = self.find_identities(&others, lookup).await?;
        for block in blocks {
            let Some(bucket) = block.old_bucket.filter(|_| !block.others.is_empty()) else { continue };
            let loading =
                tokio::time::timeout(self.router.timeout, self.history.load_day(DayStart::of(bucket)));
            let loaded = loading.await.ok().and_then(Result::ok).filter(|committed| committed.is_loaded());
            let committed = match loaded {
                Some(committed) => committed,
                // Nothing suggests another identity, so old events need not wait for the store.
                None if lookup == Lookup::Commits => break,
                None => return Err(unchecked("the store does not answer")),
            };
            known.extend(block.others.iter().filter(|&&id| committed.covers(bucket, id) == Ok(true)));
        }
        let mut chosen = Vec::with_capacity(blocks.len());
        for block in blocks {
            chosen.push(block.others.iter().copied().find(|id| known.contains(id)).unwrap_or(block.own));
        }
        Ok(chosen)
    }

    /// Returns those of these identities that the cluster has.
    ///
    /// # Errors
    /// If all owners must answer, and one does not.
    pub(super) async fn find_identities(
        &self,
        ids: &[BlockId],
        lookup: Lookup,
    ) -> Result<HashSet<BlockId>, v1::Refusal> {
        let mut known: HashSet<BlockId> =
            ids.iter().copied().filter(|&id| self.resources.committed_blocks.contains(id)).collect();
        let within = match lookup {
            Lookup::Commits => return Ok(known),
            Lookup::AvailableOwners => OPTIONAL_LOOKUP,
            Lookup::AllOwners => self.router.timeout,
        };
        let routing = Arc::clone(&self.router.routing.borrow());
        let mut by_owner: BTreeMap<&Member, CoverageByShard> = BTreeMap::new();
        for id in ids.iter().filter(|id| !known.contains(*id)) {
            for owner in routing.placement.writers(id.shard) {
                by_owner.entry(owner).or_default().entry(id.shard).or_default().insert(id.producer, id.seq);
            }
        }
        let calls: Vec<_> =
            by_owner.iter().map(|(owner, wanted)| self.ask_owner(owner, wanted, within)).collect();
        for reply in join_all(calls).await {
            match reply {
                Ok(OwnerReply { known: blocks, .. }) => known.extend(ids.iter().filter(|id| {
                    blocks.get(&id.shard).is_some_and(|blocks| blocks.contains(id.producer, id.seq))
                })),
                Err(status) if lookup == Lookup::AllOwners => return Err(unchecked(status.message())),
                Err(_) => {}
            }
        }
        Ok(known)
    }

    /// Returns those of these blocks that an owner has counted, or that its recent commits cover.
    pub(super) async fn ask_owner(
        &self,
        owner: &Member,
        wanted: &CoverageByShard,
        within: Duration,
    ) -> Result<OwnerReply, Status> {
        let shards = self.rules.shards;
        let asking = async {
            if owner.id == self.id {
                return self.reply_as_owner(wanted).await;
            }
            let mut client = self
                .peers
                .acceptance_client(owner)
                .map_err(|error| Status::unavailable(error.to_string()))?;
            let reply = client.find_known_blocks(write_blocks(wanted, shards)).await?.into_inner();
            Ok(OwnerReply { known: read_blocks(&reply, shards)?, incomplete: reply.incomplete })
        };
        tokio::time::timeout(within, asking)
            .await
            .map_err(|_| Status::deadline_exceeded("no reply in time"))?
    }
}

pub(super) fn unchecked(cause: &str) -> v1::Refusal {
    let message = format!("cannot check if the events have counted before: {cause}; send the same again");
    refusal(RefusalReason::OwnerUnavailable, message)
}
