//! Mock cluster with configurable behavior.
//!
//! The nodes count blocks by identity. They run over TCP, or within the process so that a test can pause time.
#![allow(clippy::unwrap_used, dead_code, missing_docs, unreachable_pub)]

use bytes::Bytes;
use futures::stream::BoxStream;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tidemark_client::ProducerParts;
use tidemark_model::data::blocks::sharding::{ShardCount, page_hash};
use tidemark_model::data::time::EventTime;
use tidemark_proto::encoded::EncodedBatch;
use tidemark_proto::v1;
use tidemark_proto::v1::RefusalReason;
use tidemark_proto::v1::admin_server::{Admin, AdminServer};
use tidemark_proto::v1::ingest_server::{Ingest, IngestServer};
use tidemark_server::net::link::{AddressError, Connect, Link, LinkError};
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_stream::wrappers::{ReceiverStream, WatchStream};
use tonic::{Request, Response, Status, Streaming};
use tower::ServiceExt as _;

pub const SHARDS: u32 = 4;
pub const NOW: EventTime = EventTime::from_unix_ms(1_700_000_000_000);
pub const SITE: &str = "example.com";
/// Timeout of every wait, long enough for a loaded machine.
pub const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Behavior of a node.
#[derive(Clone, Debug, PartialEq)]
pub enum NodeBehavior {
    Normal,
    /// Connections are refused, and open ones break.
    Down,
    /// Accepts blocks without acknowledging them.
    Hang,
    /// Acknowledges each block after this delay.
    Slow(Duration),
    /// Counts a block, and closes the stream without an acknowledgement.
    LoseAcks,
    Refuse(RefusalReason, u32),
    /// Closes the stream after each acknowledged block.
    CloseAfterAck,
}

/// Block that a node received, counted or not.
#[derive(Clone, Debug, PartialEq)]
pub struct ReceivedBlock {
    pub node: String,
    pub shard: u32,
    pub seq: u64,
    pub after: Duration,
}

#[derive(Debug)]
struct ClusterState {
    started: Instant,
    behaviors: BTreeMap<String, watch::Sender<NodeBehavior>>,
    placement: watch::Sender<v1::PlacementReply>,
    /// Number of events of each block.
    counted: Mutex<BTreeMap<(Bytes, u32, u64), u32>>,
    received: Mutex<Vec<ReceivedBlock>>,
}

#[derive(Clone, Debug)]
pub struct Cluster(Arc<ClusterState>);

#[derive(Clone)]
struct Node {
    cluster: Cluster,
    address: String,
}

impl Cluster {
    /// Creates nodes that own the shards in turn. The next node is the second owner.
    pub fn of(addresses: &[&str]) -> Self {
        let behaviors =
            addresses.iter().map(|&address| (address.to_owned(), watch::Sender::new(NodeBehavior::Normal)));
        Self(Arc::new(ClusterState {
            started: Instant::now(),
            behaviors: behaviors.collect(),
            placement: watch::Sender::new(placement(addresses)),
            counted: Mutex::default(),
            received: Mutex::default(),
        }))
    }

    /// Starts nodes over TCP on free ports. Returns the cluster with their addresses.
    pub async fn listening(nodes: usize) -> (Self, Vec<String>) {
        let mut listeners = Vec::new();
        for _ in 0..nodes {
            listeners
                .push(tokio::net::TcpListener::bind(SocketAddr::from(([127, 0, 0, 1], 0))).await.unwrap());
        }
        let addresses: Vec<String> =
            listeners.iter().map(|listener| listener.local_addr().unwrap().to_string()).collect();
        let cluster = Self::of(&addresses.iter().map(String::as_str).collect::<Vec<_>>());
        for (listener, address) in listeners.into_iter().zip(&addresses) {
            let node = Node { cluster: cluster.clone(), address: address.clone() };
            let incoming = tokio_stream::wrappers::TcpListenerStream::new(listener);
            let server = tonic::transport::Server::builder()
                .add_service(IngestServer::new(node.clone()))
                .add_service(AdminServer::new(node));
            tokio::spawn(server.serve_with_incoming(incoming));
        }
        (cluster, addresses)
    }

    pub fn parts(&self, seed: u64) -> ProducerParts {
        ProducerParts { connect: Arc::new(self.clone()), seed }
    }

    pub fn set(&self, address: &str, behavior: NodeBehavior) {
        self.0.behaviors[address].send_replace(behavior);
    }

    pub fn set_all(&self, behavior: &NodeBehavior) {
        for of in self.0.behaviors.values() {
            of.send_replace(behavior.clone());
        }
    }

    pub fn place(&self, placement: v1::PlacementReply) {
        self.0.placement.send_replace(placement);
    }

    pub fn received(&self) -> Vec<ReceivedBlock> {
        self.0.received.lock().unwrap().clone()
    }

    /// Number of counted events. Copies of a block count once.
    pub fn events(&self) -> u64 {
        self.0.counted.lock().unwrap().values().map(|&events| u64::from(events)).sum()
    }

    pub fn blocks(&self) -> usize {
        self.0.counted.lock().unwrap().len()
    }

    /// Returns the distinct sequence numbers of counted blocks.
    pub fn seqs(&self) -> Vec<u64> {
        let mut seqs: Vec<u64> = self.0.counted.lock().unwrap().keys().map(|&(_, _, seq)| seq).collect();
        seqs.sort_unstable();
        seqs.dedup();
        seqs
    }

    /// Returns the sequence numbers of counted blocks by shard.
    pub fn seqs_by_shard(&self) -> BTreeMap<u32, Vec<u64>> {
        let mut by_shard = BTreeMap::<u32, Vec<u64>>::new();
        for &(_, shard, seq) in self.0.counted.lock().unwrap().keys() {
            by_shard.entry(shard).or_default().push(seq);
        }
        for seqs in by_shard.values_mut() {
            seqs.sort_unstable();
        }
        by_shard
    }

    pub fn producers(&self) -> usize {
        let counted = self.0.counted.lock().unwrap();
        counted.keys().map(|(producer, ..)| producer).collect::<std::collections::BTreeSet<_>>().len()
    }

    fn behavior(&self, address: &str) -> watch::Receiver<NodeBehavior> {
        self.0.behaviors[address].subscribe()
    }

    fn count(&self, block: &v1::Block) -> v1::BlockAck {
        let key = (block.producer.clone(), block.shard, block.seq);
        let before = self.0.counted.lock().unwrap().insert(key, block.event_count);
        let duplicate = before.unwrap_or(0);
        v1::BlockAck { accepted: block.event_count, duplicate, ..named(block) }
    }
}

fn named(block: &v1::Block) -> v1::BlockAck {
    v1::BlockAck {
        producer: block.producer.clone(),
        shard: block.shard,
        seq: block.seq,
        ..Default::default()
    }
}

pub fn placement(addresses: &[&str]) -> v1::PlacementReply {
    let nodes = addresses.len() as u32;
    let member = |&address: &&str| v1::Member {
        id: address.to_owned(),
        address: address.to_owned(),
        ..Default::default()
    };
    let owners = (0..SHARDS).map(|shard| {
        let mut writers = vec![shard % nodes, (shard + 1) % nodes];
        writers.dedup();
        v1::Owners { settled: writers.len() as u32, writers }
    });
    v1::PlacementReply {
        shard_count: SHARDS,
        replication: 2,
        nodes: addresses.iter().map(member).collect(),
        owners: owners.collect(),
        ..v1::PlacementReply::default()
    }
}

/// Connections within the process.
impl Connect for Cluster {
    fn connect(&self, address: &str) -> Result<Link, AddressError> {
        if !self.0.behaviors.contains_key(address) {
            return Err(AddressError(address.to_owned()));
        }
        let node = Node { cluster: self.clone(), address: address.to_owned() };
        let routes = tonic::service::Routes::new(IngestServer::new(node.clone()))
            .add_service(AdminServer::new(node.clone()))
            .prepare();
        let call = move |request: http::Request<tonic::body::Body>| {
            let routes = routes.clone();
            let is_down = *node.cluster.behavior(&node.address).borrow() == NodeBehavior::Down;
            async move {
                let refused = LinkError::new("connection refused");
                if is_down {
                    Err(refused)
                } else {
                    routes.oneshot(request).await.map_err(|never| match never {})
                }
            }
        };
        Ok(Link::new(tower::service_fn(call)))
    }
}

#[async_trait::async_trait]
impl Ingest for Node {
    type SendRowsStream = BoxStream<'static, Result<v1::BatchAck, Status>>;
    type SendBlocksStream = BoxStream<'static, Result<v1::BlockAck, Status>>;
    type SendBlockBatchesStream = BoxStream<'static, Result<v1::BlockAcks, Status>>;

    async fn send_rows(
        &self,
        _: Request<Streaming<EncodedBatch>>,
    ) -> Result<Response<Self::SendRowsStream>, Status> {
        Err(Status::unimplemented("rows"))
    }

    async fn send_blocks(
        &self,
        _: Request<Streaming<v1::Block>>,
    ) -> Result<Response<Self::SendBlocksStream>, Status> {
        Err(Status::unimplemented("single blocks"))
    }

    async fn send_block_batches(
        &self,
        request: Request<Streaming<v1::BlockBatch>>,
    ) -> Result<Response<Self::SendBlockBatchesStream>, Status> {
        let blocks = request.into_inner().flat_map(|batch| match batch {
            Ok(batch) => stream::iter(batch.blocks.into_iter().map(Ok).collect::<Vec<_>>()),
            Err(status) => stream::iter(vec![Err(status)]),
        });
        let acks = self.start(blocks.boxed()).map_ok(|ack| v1::BlockAcks { acks: vec![ack] });
        Ok(Response::new(acks.boxed()))
    }
}

impl Node {
    fn start(
        &self,
        blocks: BoxStream<'static, Result<v1::Block, Status>>,
    ) -> BoxStream<'static, Result<v1::BlockAck, Status>> {
        let (acks, outgoing) = mpsc::channel(64);
        tokio::spawn(self.clone().serve(blocks, acks));
        ReceiverStream::new(outgoing).boxed()
    }

    async fn serve(
        self,
        mut blocks: BoxStream<'static, Result<v1::Block, Status>>,
        acks: mpsc::Sender<Result<v1::BlockAck, Status>>,
    ) {
        let mut behavior = self.cluster.behavior(&self.address);
        let mut held = Vec::new();
        loop {
            let now = behavior.borrow_and_update().clone();
            if now == NodeBehavior::Down {
                _ = acks.send(Err(Status::unavailable("killed"))).await;
                return;
            }
            if now != NodeBehavior::Hang {
                for block in std::mem::take(&mut held) {
                    if !self.answer(block, &now, &acks).await {
                        return;
                    }
                }
            }
            let block = tokio::select! {
                biased;
                _ = behavior.changed() => continue,
                block = blocks.next() => block,
                () = acks.closed() => return,
            };
            let Some(Ok(block)) = block else { return };
            let node = self.address.clone();
            let after = self.cluster.0.started.elapsed();
            let received = ReceivedBlock { node, shard: block.shard, seq: block.seq, after };
            self.cluster.0.received.lock().unwrap().push(received);
            if now == NodeBehavior::Hang {
                held.push(block);
            } else if !self.answer(block, &now, &acks).await {
                return;
            }
        }
    }

    /// Answers a block. Returns `false` if the stream closes.
    async fn answer(
        &self,
        block: v1::Block,
        behavior: &NodeBehavior,
        acks: &mpsc::Sender<Result<v1::BlockAck, Status>>,
    ) -> bool {
        let ack = match behavior {
            NodeBehavior::Refuse(reason, retry_after_ms) => {
                let reason = (*reason).into();
                let retry_after_ms = *retry_after_ms;
                let refused = Some(v1::Refusal {
                    reason,
                    retry_after_ms,
                    message: "as configured".to_owned(),
                    limit: None,
                });
                v1::BlockAck { refused, ..named(&block) }
            }
            NodeBehavior::Normal
            | NodeBehavior::Down
            | NodeBehavior::Hang
            | NodeBehavior::Slow(_)
            | NodeBehavior::LoseAcks
            | NodeBehavior::CloseAfterAck => self.cluster.count(&block),
        };
        match behavior {
            NodeBehavior::LoseAcks => return false,
            NodeBehavior::Slow(by) => {
                let acks = acks.clone();
                let by = *by;
                tokio::spawn(async move {
                    tokio::time::sleep(by).await;
                    _ = acks.send(Ok(ack)).await;
                });
            }
            _ => return acks.send(Ok(ack)).await.is_ok() && *behavior != NodeBehavior::CloseAfterAck,
        }
        true
    }
}

#[async_trait::async_trait]
impl Admin for Node {
    type WatchPlacementStream = BoxStream<'static, Result<v1::PlacementReply, Status>>;

    async fn placement(
        &self,
        _: Request<v1::PlacementRequest>,
    ) -> Result<Response<v1::PlacementReply>, Status> {
        Ok(Response::new(self.cluster.0.placement.borrow().clone()))
    }

    async fn watch_placement(
        &self,
        _: Request<v1::PlacementRequest>,
    ) -> Result<Response<Self::WatchPlacementStream>, Status> {
        let placements = WatchStream::new(self.cluster.0.placement.subscribe()).map(Ok);
        let mut behavior = self.cluster.behavior(&self.address);
        let is_down = async move { _ = behavior.wait_for(|behavior| *behavior == NodeBehavior::Down).await };
        let killed = stream::once(async { Err(Status::unavailable("killed")) });
        Ok(Response::new(placements.take_until(Box::pin(is_down)).chain(killed).boxed()))
    }

    async fn members(&self, _: Request<v1::MembersRequest>) -> Result<Response<v1::MembersReply>, Status> {
        Err(Status::unimplemented("members"))
    }

    async fn forget(&self, _: Request<v1::ForgetRequest>) -> Result<Response<v1::ForgetReply>, Status> {
        Err(Status::unimplemented("no client calls this"))
    }

    async fn drain(&self, _: Request<v1::DrainRequest>) -> Result<Response<v1::DrainReply>, Status> {
        Err(Status::unimplemented("drain"))
    }

    async fn receipts(&self, _: Request<v1::ReceiptsRequest>) -> Result<Response<v1::ReceiptsReply>, Status> {
        Err(Status::unimplemented("receipts"))
    }
}

/// Returns views of `count` different pages, which are spread over all shards.
pub fn events(count: u64) -> Vec<v1::Event> {
    (0..count).map(|page| event(&format!("/{page}"))).collect()
}

pub fn event(url: &str) -> v1::Event {
    v1::Event {
        site: Bytes::from_static(SITE.as_bytes()),
        url: Bytes::copy_from_slice(url.as_bytes()),
        visitor_hash: 1,
        ..Default::default()
    }
}

/// Returns views of two pages of this shard in turn. With a single page, the URL would be hot, and spread over shards.
pub fn events_of(shard: u32, count: usize) -> Vec<v1::Event> {
    let shards = ShardCount::new(SHARDS).unwrap();
    let urls = (0..).map(|page| format!("/{page}"));
    let of_shard = urls.filter(|url| shards.shard_of(page_hash(SITE, url)).get() == shard);
    let two: Vec<v1::Event> = of_shard.take(2).map(|url| event(&url)).collect();
    two.into_iter().cycle().take(count).collect()
}

/// Polls a condition until it holds.
pub async fn until(what: &str, mut condition: impl FnMut() -> bool) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while !condition() {
        assert!(Instant::now() < deadline, "not yet: {what}");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}
