//! Queue of blocks to one node.
//!
//! Owns: the order of the blocks, the size and number of calls, and the reply for each block.
//! Does not own: the decision to call a failing node (`circuit_breaker`).
//!
//! Blocks gather during a call and are sent together in the next one: a call costs tens of microseconds, however many blocks it has.

use super::circuit_breaker::CircuitBreaker;
use super::error::PeerError;
use super::full_journal::FullJournal;
use crate::metrics::NodeMeter;
use crate::shard::WriteTargets;
use prost::Message as _;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tidemark_model::data::sharding::ShardCount;
use tidemark_proto::MAX_BATCH_BYTES;
use tidemark_proto::v1;
use tidemark_proto::v1::cluster_client::ClusterClient;
use tidemark_server::net::link::Link;
use tidemark_server::telemetry::trace::TraceContext;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};
use tokio::time::Instant;

/// Concurrent calls to one node.
const CALLS: usize = 4;
/// Blocks in one call.
const BLOCKS: usize = 512;
/// Blocks in the queue.
const WAITING: usize = 4096;

#[derive(Clone, Debug)]
pub(crate) struct SendSettings {
    pub(crate) shards: ShardCount,
    /// Timeout for a node to acknowledge.
    pub(crate) timeout: Duration,
    /// Size limit of the queue to one node, in bytes of blocks.
    pub(crate) bytes: usize,
}

type Reply = Result<v1::BlockAck, PeerError>;

pub(super) struct OutgoingBlock {
    block: v1::Block,
    targets: WriteTargets,
    bytes: usize,
    /// Trace of the request that the block belongs to.
    trace: TraceContext,
}

impl OutgoingBlock {
    pub(super) fn new(block: v1::Block, targets: WriteTargets) -> Self {
        let bytes = block.encoded_len();
        Self { block, targets, bytes, trace: TraceContext::current() }
    }
}

struct QueuedBlock {
    outgoing: OutgoingBlock,
    reply: oneshot::Sender<Reply>,
    /// Reserves the block's bytes until the node replies.
    _permit: OwnedSemaphorePermit,
}

/// Queue to one node. Cheap to clone. Its task ends with the last clone.
#[derive(Clone, Debug)]
pub(super) struct SendQueue {
    address: Arc<str>,
    blocks: mpsc::Sender<QueuedBlock>,
    budget: Arc<Semaphore>,
    bytes: usize,
    breaker: Arc<Mutex<CircuitBreaker>>,
    full_journal: Arc<Mutex<FullJournal>>,
}

impl SendQueue {
    pub(super) fn start(
        address: String,
        client: ClusterClient<Link>,
        settings: SendSettings,
        metrics: NodeMeter,
    ) -> Self {
        let (blocks, waiting) = mpsc::channel(WAITING);
        // The largest block must fit.
        let bytes = settings.bytes.clamp(2 * MAX_BATCH_BYTES, Semaphore::MAX_PERMITS);
        let send_queue = Self {
            address: address.into(),
            blocks,
            budget: Arc::new(Semaphore::new(bytes)),
            bytes,
            breaker: Arc::default(),
            full_journal: Arc::default(),
        };
        let sender = BatchSender {
            address: Arc::clone(&send_queue.address),
            client,
            settings,
            breaker: Arc::clone(&send_queue.breaker),
            full_journal: Arc::clone(&send_queue.full_journal),
            metrics,
        };
        tokio::spawn(sender.run(waiting));
        send_queue
    }

    /// Returns the refusal of the node if its journal was full a moment ago.
    pub(super) fn full_journal(&self) -> Option<v1::Refusal> {
        let full_journal = self.full_journal.lock().unwrap_or_else(PoisonError::into_inner);
        full_journal.refusal(Instant::now()).cloned()
    }

    /// Queues a block, and returns the reply for it.
    pub(super) async fn send(&self, outgoing: OutgoingBlock) -> Reply {
        let address = || self.address.to_string();
        if self.breaker.lock().unwrap_or_else(PoisonError::into_inner).is_open(Instant::now()) {
            return Err(PeerError::CircuitOpen { address: address() });
        }
        let full = || PeerError::Full { address: address(), bytes: self.bytes };
        let permits = u32::try_from(outgoing.bytes).unwrap_or(u32::MAX);
        let permit = Arc::clone(&self.budget).try_acquire_many_owned(permits).map_err(|_| full())?;
        let (reply, replied) = oneshot::channel();
        let queued = QueuedBlock { outgoing, reply, _permit: permit };
        self.blocks.try_send(queued).map_err(|_| full())?;
        let left = |_| PeerError::Unreachable { address: address(), message: "the node left".to_owned() };
        replied.await.map_err(left)?
    }
}

struct BatchSender {
    address: Arc<str>,
    client: ClusterClient<Link>,
    settings: SendSettings,
    breaker: Arc<Mutex<CircuitBreaker>>,
    full_journal: Arc<Mutex<FullJournal>>,
    metrics: NodeMeter,
}

impl BatchSender {
    async fn run(self, mut waiting: mpsc::Receiver<QueuedBlock>) {
        let sender = Arc::new(self);
        let calls = Arc::new(Semaphore::new(CALLS));
        // First block that did not fit into the last call.
        let mut next: Option<QueuedBlock> = None;
        loop {
            let first = match next.take() {
                Some(first) => first,
                None => match waiting.recv().await {
                    Some(first) => first,
                    None => return,
                },
            };
            // The semaphore is never closed.
            let Ok(call) = Arc::clone(&calls).acquire_owned().await else { return };
            let mut bytes = first.outgoing.bytes;
            let mut batch = vec![first];
            while batch.len() < BLOCKS {
                let Ok(more) = waiting.try_recv() else { break };
                if bytes + more.outgoing.bytes > MAX_BATCH_BYTES {
                    next = Some(more);
                    break;
                }
                bytes += more.outgoing.bytes;
                batch.push(more);
            }
            let sender = Arc::clone(&sender);
            tokio::spawn(async move {
                sender.deliver(batch).await;
                drop(call);
            });
        }
    }

    async fn deliver(&self, batch: Vec<QueuedBlock>) {
        // A call belongs to one trace: the first sampled one of its blocks.
        let traced = batch.iter().map(|queued| &queued.outgoing.trace).find(|trace| trace.is_sampled());
        let trace = traced.cloned().unwrap_or_default();
        let mut request = v1::ApplyRequest::default();
        let mut senders = Vec::with_capacity(batch.len());
        request.shard_count = self.settings.shards.get();
        for QueuedBlock { outgoing, reply, _permit } in batch {
            request.blocks.push(outgoing.block);
            request.writers.push(outgoing.targets.to_wire());
            senders.push((reply, _permit));
        }
        self.metrics.blocks_forwarded.add(senders.len() as u64);
        let replies = trace.attach(self.call(request, senders.len())).await;
        self.update_breaker(&replies);
        if let Ok(acks) = &replies {
            let mut full_journal = self.full_journal.lock().unwrap_or_else(PoisonError::into_inner);
            full_journal.note(acks, Instant::now());
        }
        match replies {
            // A reply fails if the sender has stopped waiting.
            Ok(acks) => {
                for ((reply, _), ack) in senders.into_iter().zip(acks) {
                    let _ = reply.send(Ok(ack));
                }
            }
            Err(error) => {
                for (reply, _) in senders {
                    let _ = reply.send(Err(error.clone()));
                }
            }
        }
    }

    async fn call(&self, request: v1::ApplyRequest, blocks: usize) -> Result<Vec<v1::BlockAck>, PeerError> {
        let address = || self.address.to_string();
        let mut client = self.client.clone();
        match tokio::time::timeout(self.settings.timeout, client.apply(request)).await {
            Ok(Ok(reply)) if reply.get_ref().acks.len() == blocks => Ok(reply.into_inner().acks),
            Ok(Ok(_)) => {
                let message = "not all blocks were acknowledged".to_owned();
                Err(PeerError::Unreachable { address: address(), message })
            }
            Ok(Err(status)) if status.code() == tonic::Code::ResourceExhausted => {
                Err(PeerError::Full { address: address(), bytes: self.settings.bytes })
            }
            Ok(Err(status)) => {
                Err(PeerError::Unreachable { address: address(), message: status.message().to_owned() })
            }
            Err(_) => Err(PeerError::NoReply { address: address(), waited: self.settings.timeout }),
        }
    }

    fn update_breaker<T>(&self, outcome: &Result<T, PeerError>) {
        let mut breaker = self.breaker.lock().unwrap_or_else(PoisonError::into_inner);
        match outcome {
            // A full node is healthy.
            Ok(_) | Err(PeerError::Full { .. }) => breaker.succeeded(),
            Err(error) => {
                breaker.failed(Instant::now());
                self.metrics.peer_failures.inc();
                if breaker.just_opened() {
                    tracing::warn!(%error, "circuit breaker opened after repeated failures");
                }
            }
        }
    }
}
