//! `Edges`: passes hashes from each edge to the others.

mod log;

use super::{Inner, Services};
use log::HashLog;
use std::sync::Arc;
use std::time::Duration;
use tidemark_proto::v1::edges_client::EdgesClient;
use tidemark_proto::{MAX_MESSAGE_BYTES, v1};
use tidemark_server::access::Caller;
use tidemark_server::access::token::Scope;
use tidemark_server::net::link::Link;
use tokio::sync::watch;
use tonic::{Request, Response, Status};

const LONGEST_POLL: Duration = Duration::from_secs(10);

pub(crate) struct EdgeService {
    node: Arc<Inner>,
    log: watch::Sender<HashLog>,
}

impl Services {
    pub(crate) fn edges(&self) -> EdgeService {
        let name = format!("{} {}", self.0.id, self.0.clock.now().as_unix_ms());
        EdgeService { node: Arc::clone(&self.0), log: watch::Sender::new(HashLog::new(name)) }
    }
}

impl EdgeService {
    /// Returns a client of the node that keeps the log; `None` if this one does.
    fn keeper(&self, is_forwarded: bool) -> Option<EdgesClient<Link>> {
        let routing = Arc::clone(&self.node.router.routing.borrow());
        let keeper = routing.placement.writers(self.node.rules.shards.shard(0)?).next()?;
        if is_forwarded || keeper.id == self.node.id {
            return None;
        }
        Some(self.node.peers.edges_client(keeper).ok()?.max_decoding_message_size(MAX_MESSAGE_BYTES))
    }

    /// Waits for hashes, unless the log is new to the edge. Meanwhile it moves the request past those of its own edge.
    async fn next_hashes(&self, request: &mut v1::PollRequest) -> Result<v1::PollReply, Status> {
        if let Some(mut keeper) = self.keeper(request.is_forwarded) {
            let forwarded = v1::PollRequest { is_forwarded: true, ..request.clone() };
            return Ok(keeper.poll(forwarded).await?.into_inner());
        }
        let mut log = self.log.subscribe();
        loop {
            let reply = log.borrow_and_update().read(request);
            if !reply.sites.is_empty() || reply.log != request.log {
                return Ok(reply);
            }
            request.position = reply.position;
            _ = log.changed().await;
        }
    }
}

#[tonic::async_trait]
impl v1::edges_server::Edges for EdgeService {
    async fn publish(
        &self,
        request: Request<v1::PublishRequest>,
    ) -> Result<Response<v1::PublishReply>, Status> {
        let caller = Caller::of(request.extensions());
        let mut request = request.into_inner();
        request.sites.retain(|hashes| caller.may(Scope::Ingest, &hashes.site).is_ok());
        let evictions = std::mem::take(&mut request.evictions);
        if let Some(mut keeper) = self.keeper(request.is_forwarded) {
            keeper.publish(v1::PublishRequest { is_forwarded: true, ..request }).await?;
        } else {
            self.log.send_modify(|log| log.append(request));
        }
        // After a failure, the edge reports them again.
        self.node.metrics.evictions_at_edges.add(evictions.into());
        Ok(Response::new(v1::PublishReply {}))
    }

    async fn list_sites(
        &self,
        request: Request<v1::EdgeSitesRequest>,
    ) -> Result<Response<v1::EdgeSitesReply>, Status> {
        let caller = Caller::of(request.extensions());
        let known = self.node.settings.known().filter(|known| known.is_confirmed());
        let known = known.ok_or_else(|| Status::unavailable("the store does not answer"))?;
        let sites = known.settings.edge_sites(|site| caller.may(Scope::Ingest, site).is_ok());
        Ok(Response::new(v1::EdgeSitesReply { sites }))
    }

    async fn poll(&self, request: Request<v1::PollRequest>) -> Result<Response<v1::PollReply>, Status> {
        let caller = Caller::of(request.extensions());
        let mut request = request.into_inner();
        request.sites.retain(|site| caller.may(Scope::Ingest, site).is_ok());
        if request.sites.is_empty() {
            return Err(Status::permission_denied("the token permits none of these sites"));
        }
        let mut routing = self.node.router.routing.clone();
        routing.mark_unchanged();
        // The keeper answers before the node that has forwarded the call gives up.
        let wait = if request.is_forwarded { LONGEST_POLL / 2 } else { LONGEST_POLL };
        tokio::select! {
            biased;
            () = self.node.shutdown.cancelled() => return Err(Status::unavailable("the node is stopping")),
            reply = self.next_hashes(&mut request) => return reply.map(Response::new),
            Ok(()) = routing.changed() => {}
            () = tokio::time::sleep(wait) => {}
        }
        Ok(Response::new(v1::PollReply { sites: Vec::new(), log: request.log, position: request.position }))
    }
}
