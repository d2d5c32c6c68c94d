//! `Cluster`: calls between members.

use super::follow::{FollowStream, follow};
use super::reads::in_time;
use super::{Inner, Services};
use crate::replication::anti_entropy::serve::BlockBatchStream;
use crate::replication::router::LocalBlock;
use crate::replication::routing::ShardRouting;
use crate::shard::{ShardReader, WriteTargets};
use futures::StreamExt as _;
use futures::future::join_all;
use std::collections::BTreeSet;
use std::sync::Arc;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::web::canonical::site_name;
use tidemark_proto::v1;
use tonic::{Request, Response, Status, Streaming};

impl Inner {
    fn check_count(&self, shard_count: u32) -> Result<(), Status> {
        if shard_count == self.rules.shards.get() {
            Ok(())
        } else {
            Err(Status::failed_precondition(format!(
                "this node has {} shards and the caller has {shard_count}; start all members with the same --shards",
                self.rules.shards.get()
            )))
        }
    }

    async fn apply(&self, request: v1::ApplyRequest) -> Result<v1::ApplyReply, Status> {
        self.check_count(request.shard_count)?;
        if request.blocks.len() != request.writers.len() {
            return Err(Status::invalid_argument("writers: needs one entry for each block"));
        }
        let bytes = request.blocks.iter().map(|block| block.columns.len()).sum();
        // A call has blocks of many sites, whose shares the sending node has checked. The largest block must find room, too.
        let permit = self.admission.admit(usize::min(bytes, self.admission.in_flight_limit_bytes() / 2));
        let permit = permit.map_err(|refused| Status::resource_exhausted(refused.to_string()))?;
        let blocks = request.blocks.into_iter().zip(request.writers).map(|(block, writers)| {
            let targets = Some(WriteTargets::from_wire(writers));
            LocalBlock { block, targets, permit: permit.clone() }
        });
        Ok(v1::ApplyReply { acks: self.router.apply_all(blocks.collect()).await })
    }

    /// Splits the requested shards into those that this node answers for, and the others. If the caller sees a node that this one is not
    /// reconciled with, this node answers for none.
    pub(super) fn shards(
        &self,
        routing: &ShardRouting,
        asked: &[u32],
        shard_count: u32,
        seen: &[v1::SeenNode],
    ) -> Result<(Vec<ShardReader>, Vec<u32>), Status> {
        self.check_count(shard_count)?;
        let distinct: BTreeSet<u32> = asked.iter().copied().collect();
        let view = Arc::clone(&self.view.borrow());
        let mut ready = Vec::new();
        let mut not_ready = Vec::new();
        if !routing.has_reconciled_with(seen) {
            return Ok((ready, distinct.into_iter().collect()));
        }
        for number in distinct {
            let shard = self.rules.shards.shard(number).filter(|shard| routing.is_ready(*shard, &view));
            match shard.and_then(|shard| self.router.local_shards.get(shard.index())) {
                Some(handle) => ready.push(handle.reader()),
                None => not_ready.push(number),
            }
        }
        Ok((ready, not_ready))
    }

    async fn sites(&self) -> Result<v1::SitesReply, Status> {
        let complete = self.router.routing.borrow().is_in_sync(&self.view.borrow());
        let shards: Vec<ShardReader> = self.router.local_shards.iter().map(|shard| shard.reader()).collect();
        let mut sites = BTreeSet::new();
        for shard_sites in join_all(shards.iter().map(|shard| shard.sites(self.timeout))).await {
            sites.extend(shard_sites.map_err(|error| Status::unavailable(error.to_string()))?);
        }
        let committed = self.history.sites().await;
        let names: BTreeSet<_> = sites.iter().chain(&committed.named).map(|site| site_name(site)).collect();
        let sites = names.into_iter().map(String::from).collect();
        Ok(v1::SitesReply { sites, complete: complete && committed.complete, calendars: Vec::new() })
    }
}

#[tonic::async_trait]
impl v1::cluster_server::Cluster for Services {
    async fn apply(&self, request: Request<v1::ApplyRequest>) -> Result<Response<v1::ApplyReply>, Status> {
        self.0.apply(request.into_inner()).await.map(Response::new)
    }

    type ApplyEachStream = futures::stream::BoxStream<'static, Result<v1::ApplyReply, Status>>;

    async fn apply_each(
        &self,
        request: Request<Streaming<v1::ApplyRequest>>,
    ) -> Result<Response<Self::ApplyEachStream>, Status> {
        let inner = Arc::clone(&self.0);
        let requests = request.into_inner().take_until(inner.shutdown.clone().cancelled_owned());
        let replies = requests.then(move |request| {
            let inner = Arc::clone(&inner);
            async move { inner.apply(request?).await }
        });
        Ok(Response::new(replies.boxed()))
    }

    async fn query_partial(
        &self,
        request: Request<v1::PartialRequest>,
    ) -> Result<Response<v1::PartialReply>, Status> {
        in_time(request, |request| self.0.query_partial(request)).await
    }

    async fn query_partials(
        &self,
        request: Request<v1::PartialsRequest>,
    ) -> Result<Response<v1::PartialsReply>, Status> {
        in_time(request, |request| self.0.query_partials(request)).await
    }

    type FollowStream = FollowStream;

    async fn follow(&self, request: Request<v1::FollowRequest>) -> Result<Response<FollowStream>, Status> {
        in_time(request, |request| follow(Arc::clone(&self.0), request)).await.map(Response::new)
    }

    async fn stamp_ranges(
        &self,
        request: Request<v1::StampsRequest>,
    ) -> Result<Response<v1::StampsReply>, Status> {
        in_time(request, |request| self.0.stamp_ranges(request)).await.map(Response::new)
    }

    type WatchChangesStream = futures::stream::BoxStream<'static, Result<v1::ChangesReply, Status>>;

    async fn watch_changes(
        &self,
        _: Request<v1::ChangesRequest>,
    ) -> Result<Response<Self::WatchChangesStream>, Status> {
        Ok(Response::new(self.0.resources.changes.subscribe(self.0.shutdown.clone())))
    }

    async fn local_sites(&self, _: Request<v1::SitesRequest>) -> Result<Response<v1::SitesReply>, Status> {
        self.0.sites().await.map(Response::new)
    }

    async fn find_local_events(
        &self,
        request: Request<v1::LocalEventsRequest>,
    ) -> Result<Response<v1::LocalEventsReply>, Status> {
        in_time(request, |request| self.0.find_local_events(request)).await.map(Response::new)
    }

    async fn find_arrivals(
        &self,
        request: Request<v1::ArrivalsRequest>,
    ) -> Result<Response<v1::ArrivalsReply>, Status> {
        in_time(request, |request| self.0.find_arrivals(request)).await.map(Response::new)
    }

    async fn compare_coverage(
        &self,
        request: Request<v1::CompareRequest>,
    ) -> Result<Response<v1::CompareReply>, Status> {
        self.0.check_count(request.get_ref().shard_count)?;
        self.0.anti_entropy.compare(request.into_inner()).await.map(Response::new)
    }

    type PullBlocksStream = BlockBatchStream;

    async fn pull_blocks(
        &self,
        request: Request<v1::PullRequest>,
    ) -> Result<Response<BlockBatchStream>, Status> {
        self.0.check_count(request.get_ref().shard_count)?;
        self.0.anti_entropy.blocks(request.into_inner()).map(Response::new)
    }

    async fn invite_pull(
        &self,
        request: Request<v1::InviteRequest>,
    ) -> Result<Response<v1::InviteReply>, Status> {
        self.0.check_count(request.get_ref().shard_count)?;
        self.0.anti_entropy.accept_invitation(request.into_inner()).await.map(Response::new)
    }

    async fn give_up(
        &self,
        request: Request<v1::ForgetRequest>,
    ) -> Result<Response<v1::ForgetReply>, Status> {
        self.0.give_up(&forgotten_node(request.get_ref())?).await?;
        Ok(Response::new(v1::ForgetReply::default()))
    }

    async fn status(&self, _: Request<v1::StatusRequest>) -> Result<Response<v1::StatusReply>, Status> {
        Ok(Response::new(self.0.status()))
    }
}

pub(super) fn forgotten_node(request: &v1::ForgetRequest) -> Result<NodeId, Status> {
    NodeId::new(&*request.node).map_err(|error| Status::invalid_argument(format!("node: {error}")))
}
