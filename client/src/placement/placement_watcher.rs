//! Watcher of the cluster's placement.

use crate::error::{ClientError, root_cause};
use crate::placement::region_routes::RegionRoutes;
use crate::placement::routes::Routes;
use rand::RngExt as _;
use rand::SeedableRng as _;
use rand::rngs::StdRng;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_proto::v1;
use tidemark_proto::v1::admin_client::AdminClient;
use tidemark_server::backoff::Backoff;
use tidemark_server::net::link::LinkPool;
use tokio::sync::watch;
use tonic::{Code, Streaming};

#[derive(Clone, Debug)]
pub(crate) struct PlacementWatcher {
    pub(crate) links: Arc<LinkPool>,
    /// Position of the cluster among the regions, and its nodes.
    pub(crate) region: usize,
    pub(crate) configured: Vec<Arc<str>>,
    pub(crate) timeout: Duration,
    pub(crate) backoff: Backoff,
    pub(crate) seed: u64,
}

type PlacementStream = Streaming<v1::PlacementReply>;

impl PlacementWatcher {
    /// Returns the routes from the first configured node that answers.
    pub(crate) async fn fetch_first(&self, ours: Option<ShardCount>) -> Result<Routes, ClientError> {
        let mut last = None;
        for address in &self.configured {
            let message = match self.fetch(address).await {
                Ok((reply, _)) => match Routes::of(&reply, &self.configured, ours) {
                    Ok(routes) => return Ok(routes),
                    Err(error) => {
                        let code = Code::FailedPrecondition;
                        last = Some(ClientError::Other { code, message: error.to_string() });
                        continue;
                    }
                },
                Err(message) => message,
            };
            let address = format!("http://{address}");
            last.get_or_insert(ClientError::Unreachable { address, message });
        }
        Err(last.unwrap_or(ClientError::Address { address: String::new() }))
    }

    /// Keeps `routes` up to date until it has no receivers.
    pub(crate) async fn run(self, ours: ShardCount, routes: watch::Sender<RegionRoutes>) {
        let mut random = StdRng::seed_from_u64(self.seed);
        let mut turn = 0;
        let mut failures = 0_u32;
        loop {
            let address = self.next_node(&routes.borrow().0[self.region], turn);
            if let Some(address) = address {
                let learnt = tokio::select! {
                    biased;
                    () = routes.closed() => return,
                    learnt = self.follow(&address, ours, &routes) => learnt,
                };
                failures = if learnt { 1 } else { failures.saturating_add(1) };
            }
            turn += 1;
            let pause = self.backoff.delay(failures.max(1), random.random());
            tokio::select! {
                biased;
                () = routes.closed() => return,
                () = tokio::time::sleep(pause) => {}
            }
        }
    }

    /// Returns the node for an attempt: the configured nodes in turn, then those from the placement.
    fn next_node(&self, routes: &Routes, turn: usize) -> Option<Arc<str>> {
        let learnt = routes.addresses().iter().filter(|address| !self.configured.contains(address));
        let all: Vec<&Arc<str>> = self.configured.iter().chain(learnt).collect();
        (!all.is_empty()).then(|| Arc::clone(all[turn % all.len()]))
    }

    /// Follows the placement of one node until that does not answer. Returns `true` if it sent at least one placement.
    async fn follow(&self, address: &str, ours: ShardCount, routes: &watch::Sender<RegionRoutes>) -> bool {
        let Ok((reply, mut changes)) = self.fetch(address).await else { return false };
        let mut newest = reply;
        loop {
            let Ok(learnt) = Routes::of(&newest, &self.configured, Some(ours)) else { return false };
            routes.send_if_modified(|routes| {
                let new = *routes.0[self.region] != learnt;
                if new {
                    routes.0[self.region] = Arc::new(learnt);
                    self.links.keep(&routes.addresses().map(|address| &**address).collect());
                }
                new
            });
            let Ok(Some(reply)) = changes.message().await else { return true };
            newest = reply;
        }
    }

    async fn fetch(&self, address: &str) -> Result<(v1::PlacementReply, PlacementStream), String> {
        let late = || "the node did not answer in time".to_owned();
        tokio::time::timeout(self.timeout, self.fetch_without_timeout(address)).await.map_err(|_| late())?
    }

    async fn fetch_without_timeout(
        &self,
        address: &str,
    ) -> Result<(v1::PlacementReply, PlacementStream), String> {
        let link = self.links.to(address).map_err(|error| error.to_string())?;
        let mut client = AdminClient::new(link);
        let call = client.watch_placement(v1::PlacementRequest {}).await;
        let mut stream = call.map_err(|status| root_cause(&status))?.into_inner();
        match stream.message().await {
            Ok(Some(reply)) => Ok((reply, stream)),
            Ok(None) => Err("the node ended the stream".to_owned()),
            Err(status) => Err(root_cause(&status)),
        }
    }
}
