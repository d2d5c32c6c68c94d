//! `Admin`: for operators, and for clients that send blocks directly to their owners.

use super::cluster::forgotten_node;
use super::reads::{in_time, reserved};
use super::{Inner, Services};
use crate::replication::routing::ShardRouting;
use futures::StreamExt as _;
use futures::future::join_all;
use futures::stream::BoxStream;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::cluster::member::{Member, NodeId, Role};
use tidemark_model::cluster::placement::Placement;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::frames::shard::ShardRules;
use tidemark_model::data::time::BucketStart;
use tidemark_model::data::web::canonical;
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::access::token::Scope;
use tidemark_server::regions::add_protocol;
use tonic::{Request, Response, Status};

const STATUS_WITHIN: Duration = Duration::from_secs(1);

/// State of a node that cannot write to its data disk.
const READ_ONLY: &str = "read-only";

impl Inner {
    async fn members(&self, with_status: bool) -> v1::MembersReply {
        let view = Arc::clone(&self.view.borrow());
        let read_only = view.read_only().iter().map(|member| (member, READ_ONLY));
        let all = view.members().iter().map(|member| (member, member.state.name())).chain(read_only);
        let members = all.map(|(member, state)| async move {
            let asked = with_status && member.role == Role::Node;
            let status = if asked { self.status_of(member).await } else { None };
            v1::Member { status, state: state.to_owned(), ..member.to_wire() }
        });
        v1::MembersReply {
            members: join_all(members).await,
            missing: view.failed().iter().map(ToString::to_string).collect(),
        }
    }

    /// Gives up a node that failed, or a region that is unreachable, on this node only.
    pub(super) async fn give_up(&self, node: &NodeId) -> Result<(), Status> {
        if let Some(is_given_up) = self.regions.give_up(node.as_str()) {
            if !is_given_up {
                return Err(Status::failed_precondition(format!(
                    "region {node} answers: to leave it, remove it from --region-nodes"
                )));
            }
            tracing::warn!(region = %node, "gave up an unreachable region");
            return Ok(());
        }
        if self.anti_entropy.give_up(node).await {
            tracing::warn!(%node, "gave up the events of a missing node");
            return Ok(());
        }
        Err(Status::failed_precondition(format!(
            "{node} is present: to remove it, run `tidemark drain --node` with its address"
        )))
    }

    /// Gives up a node that failed, on all nodes. Returns those that could not be told.
    async fn forget(&self, request: v1::ForgetRequest) -> Result<Vec<String>, Status> {
        self.give_up(&forgotten_node(&request)?).await?;
        let view = Arc::clone(&self.view.borrow());
        let others = view.nodes().filter(|node| node.id != self.id);
        let told = join_all(others.map(|node| async {
            let mut client = self.peers.client(node).ok()?;
            tokio::time::timeout(STATUS_WITHIN, client.give_up(request.clone())).await.ok()?.ok()
        }))
        .await;
        let others = view.nodes().filter(|node| node.id != self.id);
        Ok(others.zip(told).filter(|(_, told)| told.is_none()).map(|(node, _)| node.id.to_string()).collect())
    }

    /// Adds what senders of events and other regions need to know, about the sites of the caller.
    fn with_rules(&self, placement: v1::PlacementReply, caller: &Caller) -> v1::PlacementReply {
        let ShardRules { schema, times, .. } = &self.rules;
        let mut bindings = self.regions.bindings().to_wire();
        bindings.retain(|binding| caller.only_sites().is_none_or(|sites| sites.contains(&binding.site)));
        v1::PlacementReply {
            // 0 would mean that it is not known.
            accepted_since_ms: self.clock.now().minus(times.oldest()).as_unix_ms().max(1),
            imports_since_ms: self.clock.now().minus(self.import_times.oldest()).as_unix_ms(),
            region: self.regions.name().to_owned(),
            bindings,
            token_sites: caller.only_sites().into_iter().flatten().cloned().collect(),
            has_site_quotas: self.quotas.are_set(),
            ..schema.add_to_placement(placement)
        }
    }

    async fn status_of(&self, node: &Member) -> Option<v1::StatusReply> {
        if node.id == self.id {
            return Some(self.status());
        }
        let mut client = self.peers.client(node).ok()?;
        let asked = tokio::time::timeout(STATUS_WITHIN, client.status(v1::StatusRequest {})).await;
        asked.ok()?.ok().map(Response::into_inner)
    }

    async fn receipts(
        &self,
        request: v1::ReceiptsRequest,
        caller: &Caller,
    ) -> Result<Response<v1::ReceiptsReply>, Status> {
        let bucket = |seconds: u32, field: &str| {
            BucketStart::from_unix_seconds(seconds)
                .ok_or_else(|| Status::invalid_argument(format!("{field}: is not the start of a bucket")))
        };
        let from = bucket(request.from_s, "from_s")?;
        let to = bucket(request.to_s, "to_s")?;
        let name = canonical::site(&request.site);
        let site = Some(name.as_deref().unwrap_or(&request.site)).filter(|site| !matches!(*site, "" | "*"));
        match site {
            None => caller.may_for_all_sites(Scope::Query)?,
            Some(site) => caller.may(Scope::Query, site)?,
        }
        let routing = Arc::clone(&self.router.routing.borrow());
        let is_asked = |number: u32| {
            if request.shards.is_empty() {
                self.rules.shards.shard(number).is_some_and(|shard| routing.rank(shard) == Some(0))
            } else {
                request.shards.contains(&number)
            }
        };
        let shards: Vec<_> = self
            .router
            .local_shards
            .iter()
            .filter(|handle| is_asked(handle.id().get()))
            .map(|handle| handle.reader())
            .collect();
        let ids: Vec<ShardId> = shards.iter().map(|handle| handle.id()).collect();
        let range = [(from.time(), to.time())];
        let mut gaps = self.gaps(&routing, site, &ids, &range);
        gaps.extend(self.resources.unreadable.gap(&ids, &range, &self.history.committed()));
        let view = Arc::clone(&self.view.borrow());
        if !ids.iter().all(|&shard| routing.is_ready(shard, &view)) {
            gaps.push(format!("{} is not ready to answer for all requested shards", self.id));
        }
        let job = self.queries.budgets.start(site);
        let mut reply = self.queries.receipts(&job, &shards, site, from, to, &self.rules.schema).await?;
        reply.gaps.extend(gaps);
        if request.without_bound_sites {
            reply.receipts.retain(|receipt| !self.regions.bindings().is_bound(&receipt.site));
        }
        reserved(reply, &job)
    }
}

#[tonic::async_trait]
impl v1::admin_server::Admin for Services {
    async fn members(
        &self,
        request: Request<v1::MembersRequest>,
    ) -> Result<Response<v1::MembersReply>, Status> {
        Ok(Response::new(self.0.members(request.get_ref().with_status).await))
    }

    async fn receipts(
        &self,
        request: Request<v1::ReceiptsRequest>,
    ) -> Result<Response<v1::ReceiptsReply>, Status> {
        let caller = Caller::of(request.extensions());
        in_time(request, |request| self.0.receipts(request, &caller)).await
    }

    async fn placement(
        &self,
        request: Request<v1::PlacementRequest>,
    ) -> Result<Response<v1::PlacementReply>, Status> {
        let routing = Arc::clone(&self.0.router.routing.borrow());
        let mut reply = Response::new(v1::PlacementReply {
            store: self.0.history.identity().map(|store| store.to_string()).unwrap_or_default(),
            ..self.0.with_rules(routing.placement.to_wire(), &Caller::of(request.extensions()))
        });
        add_protocol(reply.metadata_mut());
        Ok(reply)
    }

    type WatchPlacementStream = BoxStream<'static, Result<v1::PlacementReply, Status>>;

    async fn watch_placement(
        &self,
        request: Request<v1::PlacementRequest>,
    ) -> Result<Response<Self::WatchPlacementStream>, Status> {
        let caller = Caller::of(request.extensions());
        let routing = self.0.router.routing.clone();
        let placements = futures::stream::unfold((routing, None), |(mut routing, last)| async move {
            let placement = next_placement(&mut routing, last.as_ref()).await?;
            Some((placement.to_wire(), (routing, Some(placement))))
        });
        let inner = Arc::clone(&self.0);
        let placements = placements.map(move |placement| Ok(inner.with_rules(placement, &caller)));
        let stopped = self.0.shutdown.clone().cancelled_owned();
        Ok(Response::new(placements.take_until(stopped).boxed()))
    }

    async fn forget(&self, request: Request<v1::ForgetRequest>) -> Result<Response<v1::ForgetReply>, Status> {
        let not_told = self.0.forget(request.into_inner()).await?;
        Ok(Response::new(v1::ForgetReply { not_told }))
    }

    async fn drain(&self, _: Request<v1::DrainRequest>) -> Result<Response<v1::DrainReply>, Status> {
        tracing::info!(node = %self.0.id, "drain requested");
        self.0.drain.cancel();
        Ok(Response::new(v1::DrainReply {}))
    }
}

/// Waits until the placement differs from the last one. Returns `None` if the node stops.
async fn next_placement(
    routing: &mut tokio::sync::watch::Receiver<Arc<ShardRouting>>,
    last: Option<&Arc<Placement>>,
) -> Option<Arc<Placement>> {
    loop {
        let placement = Arc::clone(&routing.borrow_and_update().placement);
        if last.is_none_or(|last| *last != placement) {
            return Some(placement);
        }
        routing.changed().await.ok()?;
    }
}
