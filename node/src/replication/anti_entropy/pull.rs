//! Pulls blocks from another node.

use super::{AntiEntropy, COMPARE_WITHIN};
use crate::replication::router::LocalBlock;
use futures::StreamExt as _;
use futures::future::{BoxFuture, FutureExt as _};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tidemark_model::cluster::member::Member;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_proto::v1;
use tidemark_server::work::budget::Owner;
use tonic::Status;

/// Shards per stream, and concurrent streams.
const SHARDS: usize = 8;
const STREAMS: usize = 2;
/// Timeout for the next blocks of a stream.
const NEXT_WITHIN: Duration = Duration::from_secs(10);

impl AntiEntropy {
    /// Returns the blocks that another node has and this one lacks, by shard.
    pub(super) async fn missing_blocks(
        &self,
        holds: &[v1::ShardCoverage],
    ) -> Result<BTreeMap<ShardId, Coverage>, Status> {
        let mut missing_blocks = BTreeMap::new();
        for held in holds {
            let (Some(shard), Some(blocks)) =
                (self.shards.shard(held.shard), held.coverage.as_ref().and_then(Coverage::from_wire))
            else {
                return Err(Status::invalid_argument(
                    "cannot read a coverage: run the same version on all members",
                ));
            };
            let Some(handle) = self.local_shards.get(shard.index()) else { continue };
            let left = handle.unknown_blocks(blocks, COMPARE_WITHIN).await;
            let left = left.map_err(|error| Status::unavailable(error.to_string()))?;
            if !left.is_empty() {
                missing_blocks.insert(shard, left);
            }
        }
        Ok(missing_blocks)
    }

    /// Pulls these blocks from a node. Returns the shards that lack none of them any more.
    pub(super) async fn pull(&self, from: &Member, wanted: BTreeMap<ShardId, Coverage>) -> BTreeSet<ShardId> {
        if wanted.is_empty() {
            return BTreeSet::new();
        }
        let blocks: u64 = wanted.values().map(Coverage::len).fold(0, u64::saturating_add);
        let _behind = self.blocks_behind.reserve(&Owner::default(), blocks);
        let all: Vec<(ShardId, Coverage)> = wanted.into_iter().collect();
        let parts: Vec<BoxFuture<'_, BTreeSet<ShardId>>> =
            all.chunks(SHARDS).map(|part| self.pull_shards(from, part).boxed()).collect();
        let done: Vec<BTreeSet<ShardId>> =
            futures::stream::iter(parts).buffer_unordered(STREAMS).collect().await;
        done.into_iter().flatten().collect()
    }

    /// Pulls these blocks in one stream. Returns the shards that lack none of them any more.
    async fn pull_shards(&self, from: &Member, part: &[(ShardId, Coverage)]) -> BTreeSet<ShardId> {
        if let Err(status) = self.pull_stream(from, part).await {
            tracing::debug!(node = %from.id, %status, "pulling blocks was interrupted; retrying later");
        }
        let mut done = BTreeSet::new();
        for (shard, wanted) in part {
            let Some(handle) = self.local_shards.get(shard.index()) else { continue };
            let left = handle.unknown_blocks(wanted.clone(), COMPARE_WITHIN).await;
            if left.is_ok_and(|left| left.is_empty()) {
                done.insert(*shard);
            }
        }
        done
    }

    async fn pull_stream(&self, from: &Member, wanted: &[(ShardId, Coverage)]) -> Result<(), Status> {
        let mut client = self.peers.client(from).map_err(|error| Status::unavailable(error.to_string()))?;
        let wanted = wanted.iter().map(|(shard, blocks)| blocks.to_shard_wire(*shard)).collect();
        let request = v1::PullRequest { shard_count: self.shards.get(), wanted };
        let too_slow = |_| Status::deadline_exceeded("no blocks in time");
        let stream = tokio::time::timeout(NEXT_WITHIN, client.pull_blocks(request)).await;
        let mut stream = stream.map_err(too_slow)??.into_inner();
        while let Some(batch) =
            tokio::time::timeout(NEXT_WITHIN, stream.message()).await.map_err(too_slow)??
        {
            let permit = self.pull_budget.wait(batch.encoded_len()).await;
            let blocks = batch.blocks.into_iter();
            let blocks = blocks.map(|block| LocalBlock { block, targets: None, permit: permit.clone() });
            let acks = self.router.apply_all(blocks.collect()).await;
            drop(permit);
            self.meter.repair_blocks_pulled.add(acks.len() as u64);
            if let Some(refused) = acks.into_iter().find_map(|ack| ack.refused) {
                return Err(Status::unavailable(refused.message));
            }
        }
        Ok(())
    }
}
