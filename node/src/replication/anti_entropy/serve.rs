//! Serves the anti-entropy calls of other nodes: comparisons, pulls and invitations.

use super::{AntiEntropy, COMPARE_WITHIN};
use futures::future::join_all;
use std::collections::BTreeSet;
use std::sync::Arc;
use tidemark_history::day::DayStart;
use tidemark_journal::Entry;
use tidemark_model::cluster::member::{Incarnation, NodeId};
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_proto::v1;
use tidemark_server::work;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

/// Bytes of blocks in one message.
const BATCH_BYTES: u64 = 1 << 20;
/// Messages in the send queue.
const WAITING: usize = 2;

pub(crate) type BlockBatchStream = ReceiverStream<Result<v1::BlockBatch, Status>>;

impl AntiEntropy {
    /// Returns the blocks that this node has of the shards that the asker owns.
    pub(crate) async fn compare(&self, request: v1::CompareRequest) -> Result<v1::CompareReply, Status> {
        let asker = node_id(&request.asker)?;
        let asked: BTreeSet<ShardId> =
            request.shards.iter().filter_map(|&shard| self.shards.shard(shard)).collect();
        // This comes first: a shard without missing blocks has all that were acknowledged so far.
        let evidence = self.ownership().evidence(&asker, &asked);
        let journaled_shards = asked.iter().map(|shard| {
            let handle = self.local_shards.get(shard.index());
            let asker = asker.clone();
            async move {
                Some((*shard, handle?.journaled_blocks(Some(asker), COMPARE_WITHIN).await.ok().flatten()))
            }
        });
        let journaled_shards: Vec<Option<(ShardId, Option<Coverage>)>> = join_all(journaled_shards).await;
        let names = |ids: &BTreeSet<NodeId>| ids.iter().map(ToString::to_string).collect();
        let today = request.commits_day_s.and_then(DayStart::from_unix_seconds);
        let mut reply = v1::CompareReply {
            next_commits: today.and_then(|today| self.history.next_commits(today)).unwrap_or_default(),
            complete: evidence.complete.iter().map(|shard| shard.get()).collect(),
            lacking: names(&evidence.lacking),
            missing: names(&evidence.missing),
            ..v1::CompareReply::default()
        };
        let journaled_shards: Vec<(ShardId, Option<Coverage>)> =
            journaled_shards.into_iter().flatten().collect();
        // An active node sends no incarnation: it may be an unreconciled peer that this node must compare with.
        if request.life != 0
            && journaled_shards.iter().any(|(_, journaled_shards)| journaled_shards.is_some())
        {
            // From now on the asker receives all blocks that are accepted here.
            let mut ownership = self.ownership();
            ownership.note_comparison_by(&asker, Incarnation(request.life));
            self.publish_ready_shards(&ownership);
        }
        for (shard, journaled) in journaled_shards {
            match journaled {
                None => reply.not_yet.push(shard.get()),
                Some(blocks) if blocks.is_empty() => {}
                Some(blocks) => reply.holds.push(blocks.to_shard_wire(shard)),
            }
        }
        Ok(reply)
    }

    /// Returns these blocks from the journal. Blocks that commits cover meanwhile are left out.
    pub(crate) fn blocks(self: &Arc<Self>, request: v1::PullRequest) -> Result<BlockBatchStream, Status> {
        let turn = Arc::clone(&self.pull_slots).try_acquire_owned();
        let turn = turn.map_err(|_| Status::resource_exhausted("too many nodes are pulling; retry later"))?;
        let mut wanted: Vec<Entry> = Vec::new();
        for shard_blocks in &request.wanted {
            let (Some(shard), Some(coverage)) = (
                self.shards.shard(shard_blocks.shard),
                shard_blocks.coverage.as_ref().and_then(Coverage::from_wire),
            ) else {
                return Err(Status::invalid_argument(
                    "cannot read a coverage: run the same version on all members",
                ));
            };
            let journaled_shards = self.resources.journal.blocks(shard).into_iter();
            wanted
                .extend(journaled_shards.filter(|entry| coverage.contains(entry.id.producer, entry.id.seq)));
        }
        let (sender, blocks) = mpsc::channel(WAITING);
        let resources = Arc::clone(&self.resources);
        tokio::spawn(async move {
            let _turn = turn;
            let mut rest = &wanted[..];
            while !rest.is_empty() {
                let mut bytes = 0;
                let fits = rest.iter().take_while(|entry| {
                    let fits = bytes < BATCH_BYTES;
                    bytes += u64::from(entry.record_bytes());
                    fits
                });
                let (batch, others) = rest.split_at(fits.count());
                rest = others;
                let resources = Arc::clone(&resources);
                let batch = batch.to_vec();
                let loaded = work::run(move || read(&resources, &batch)).await;
                if sender.send(Ok(v1::BlockBatch { blocks: loaded })).await.is_err() {
                    return;
                }
            }
        });
        Ok(ReceiverStream::new(blocks))
    }

    /// Pulls the blocks that this node lacks of its own shards from the inviting node.
    pub(crate) async fn accept_invitation(
        &self,
        request: v1::InviteRequest,
    ) -> Result<v1::InviteReply, Status> {
        let holder = node_id(&request.holder)?;
        let routing = Arc::clone(&self.routing.borrow());
        let read_only = || routing.view.read_only().iter().find(|node| node.id == holder);
        let Some(holder) = routing.view.member(&holder).or_else(read_only).cloned() else {
            return Err(Status::unavailable("the inviting node is not in view yet"));
        };
        let owned = |held: &&v1::ShardCoverage| {
            self.shards.shard(held.shard).is_some_and(|shard| routing.placement.is_writer(shard, &self.me))
        };
        let holds: Vec<v1::ShardCoverage> = request.holds.iter().filter(owned).cloned().collect();
        let wanted = self.missing_blocks(&holds).await?;
        let pulled = self.pull(&holder, wanted.clone()).await;
        let done = holds.iter().filter_map(|held| self.shards.shard(held.shard));
        let done: Vec<ShardId> =
            done.filter(|shard| !wanted.contains_key(shard) || pulled.contains(shard)).collect();
        let ownership = self.ownership();
        let ready =
            done.iter().filter(|shard| ownership.is_ready(**shard)).map(|shard| shard.get()).collect();
        Ok(v1::InviteReply { done: done.iter().map(|shard| shard.get()).collect(), ready })
    }
}

fn read(resources: &crate::shard::ShardResources, entries: &[Entry]) -> Vec<v1::Block> {
    let blocks = entries.iter().filter_map(|entry| match resources.journal.read(entry) {
        Ok(block) => Some(block),
        // Commits cover the block meanwhile.
        Err(tidemark_journal::ReadError::Trimmed { .. }) => None,
        Err(error) => {
            resources.metrics.journal_blocks_lost.inc();
            tracing::error!(block = %entry.id, %error, "cannot read a block of the journal");
            None
        }
    });
    blocks.collect()
}

fn node_id(name: &str) -> Result<NodeId, Status> {
    NodeId::new(name).map_err(|error| Status::invalid_argument(error.to_string()))
}
