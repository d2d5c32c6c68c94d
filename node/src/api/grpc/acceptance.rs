//! `Acceptance`: tells other nodes the rules and blocks that a first attempt of a batch may have met.

use super::{Inner, Services};
use crate::committed::history::HistoryError;
use futures::future::try_join_all;
use std::sync::Arc;
use tidemark_history::regions::parts::CoverageByShard;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_proto::v1;
use tonic::{Request, Response, Status};

pub(super) fn write_blocks(blocks: &CoverageByShard, shards: ShardCount) -> v1::BlockSet {
    let by_shard = blocks.iter().map(|(&shard, blocks)| blocks.to_shard_wire(shard));
    v1::BlockSet { shard_count: shards.get(), shards: by_shard.collect(), incomplete: Vec::new() }
}

pub(super) fn read_blocks(wire: &v1::BlockSet, shards: ShardCount) -> Result<CoverageByShard, Status> {
    let mut by_shard = CoverageByShard::new();
    for part in &wire.shards {
        let shard = shards.shard(part.shard).filter(|_| wire.shard_count == shards.get());
        let blocks = part.coverage.as_ref().and_then(Coverage::from_wire);
        let (shard, blocks) =
            shard.zip(blocks).ok_or_else(|| Status::invalid_argument("shards: is malformed"))?;
        by_shard.insert(shard, blocks);
    }
    Ok(by_shard)
}

/// Reply of an owner that was asked for blocks.
pub(super) struct OwnerReply {
    pub(super) known: CoverageByShard,
    /// Shards of which the owner may lack acknowledged blocks.
    pub(super) incomplete: Vec<u32>,
}

impl Inner {
    pub(super) async fn reply_as_owner(&self, asked: &CoverageByShard) -> Result<OwnerReply, Status> {
        // This comes first: a shard that becomes complete meanwhile may have been read before it had all blocks.
        let routing = Arc::clone(&self.router.routing.borrow());
        let view = Arc::clone(&self.view.borrow());
        let incomplete = asked
            .keys()
            .filter(|&&shard| !routing.has_all_blocks(shard, &view))
            .map(|shard| shard.get())
            .collect();
        Ok(OwnerReply { known: self.known_blocks(asked).await?, incomplete })
    }

    /// Returns those of these blocks that the shards of this node have counted, or that recent commits cover.
    pub(super) async fn known_blocks(&self, asked: &CoverageByShard) -> Result<CoverageByShard, Status> {
        if !self.history.committed().is_loaded() {
            return Err(Status::unavailable(HistoryError::NotLoaded.to_string()));
        }
        let by_shard = asked.iter().map(|(&shard, blocks)| async move {
            // The shard comes first: it forgets a block only after a commit covers it.
            let unknown =
                self.router.local_shards[shard.index()].unknown_blocks(blocks.clone(), self.timeout).await;
            let unknown = unknown.map_err(|error| Status::unavailable(error.to_string()))?;
            Ok::<_, Status>((
                shard,
                blocks.without(&self.resources.committed_blocks.missing(shard, &unknown)),
            ))
        });
        Ok(try_join_all(by_shard).await?.into_iter().filter(|(_, known)| !known.is_empty()).collect())
    }
}

#[tonic::async_trait]
impl v1::acceptance_server::Acceptance for Services {
    async fn exchange_rules(
        &self,
        request: Request<v1::NodeRules>,
    ) -> Result<Response<v1::NodeRules>, Status> {
        self.0.acceptance.add_peer(request.get_ref(), self.0.clock.now());
        Ok(Response::new(self.0.acceptance.to_wire()))
    }

    async fn find_known_blocks(
        &self,
        request: Request<v1::BlockSet>,
    ) -> Result<Response<v1::BlockSet>, Status> {
        let shards = self.0.rules.shards;
        let OwnerReply { known, incomplete } =
            self.0.reply_as_owner(&read_blocks(request.get_ref(), shards)?).await?;
        Ok(Response::new(v1::BlockSet { incomplete, ..write_blocks(&known, shards) }))
    }

    async fn find_votes(&self, request: Request<v1::BlockSet>) -> Result<Response<v1::BlockSet>, Status> {
        let asked = read_blocks(request.get_ref(), self.0.rules.shards)?;
        Ok(Response::new(self.0.reply_with_votes(&asked).await))
    }
}
