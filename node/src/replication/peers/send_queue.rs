//! Queue of blocks to one node.
//!
//! Batches gather during a call and are sent together in the next one: a call costs tens of microseconds, however many blocks it has.

use super::apply_streams::ApplyStreams;
use super::circuit_breaker::CircuitBreaker;
use super::error::PeerError;
use super::full_journal::FullJournal;
use super::patience::wait_while_alive;
use crate::metrics::NodeMeter;
use crate::shard::WriteTargets;
use parking_lot::Mutex;
use prost::Message as _;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::blocks::sharding::ShardCount;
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
/// Blocks in the queue and in calls.
const UNACKNOWLEDGED: usize = 4096 + CALLS * BLOCKS;

#[derive(Clone, Debug)]
pub(crate) struct SendSettings {
    pub(crate) shards: ShardCount,
    /// Time for which a node may be silent.
    pub(crate) timeout: Duration,
    /// Size limit of the queue to one node, in bytes of blocks.
    pub(crate) bytes: usize,
}

type Reply = Result<Vec<v1::BlockAck>, PeerError>;

/// Blocks for one node that fit into one call.
#[derive(Default)]
pub(crate) struct OutgoingBlocks {
    blocks: Vec<v1::Block>,
    writers: Vec<v1::Writers>,
    bytes: usize,
}

impl OutgoingBlocks {
    pub(crate) fn with_capacity(blocks: usize) -> Self {
        let blocks = blocks.min(BLOCKS);
        Self { blocks: Vec::with_capacity(blocks), writers: Vec::with_capacity(blocks), bytes: 0 }
    }

    pub(crate) fn has_room_for(&self, block: &v1::Block) -> bool {
        self.fits(1, block.encoded_len())
    }

    pub(crate) fn push(&mut self, block: v1::Block, targets: &WriteTargets) {
        self.bytes += block.encoded_len();
        self.blocks.push(block);
        self.writers.push(targets.to_wire());
    }

    fn fits(&self, blocks: usize, bytes: usize) -> bool {
        self.blocks.len() + blocks <= BLOCKS && self.bytes + bytes <= MAX_BATCH_BYTES
    }

    fn append(&mut self, other: Self) {
        self.blocks.extend(other.blocks);
        self.writers.extend(other.writers);
        self.bytes += other.bytes;
    }
}

/// Sender of some consecutive blocks of a call.
struct Waiter {
    blocks: usize,
    /// Trace of the request that the blocks belong to.
    trace: TraceContext,
    reply: oneshot::Sender<Reply>,
    /// Reserve the blocks and their bytes until the node replies.
    _permits: [OwnedSemaphorePermit; 2],
}

struct QueuedBlocks {
    outgoing: OutgoingBlocks,
    waiter: Waiter,
}

/// Queue to one node. Cheap to clone. Its task ends with the last clone.
#[derive(Clone, Debug)]
pub(super) struct SendQueue {
    address: Arc<str>,
    blocks: mpsc::Sender<QueuedBlocks>,
    free_blocks: Arc<Semaphore>,
    free_bytes: Arc<Semaphore>,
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
        let (blocks, waiting) = mpsc::channel(UNACKNOWLEDGED);
        // The largest block must fit.
        let bytes = settings.bytes.clamp(2 * MAX_BATCH_BYTES, Semaphore::MAX_PERMITS);
        let send_queue = Self {
            address: address.into(),
            blocks,
            free_blocks: Arc::new(Semaphore::new(UNACKNOWLEDGED)),
            free_bytes: Arc::new(Semaphore::new(bytes)),
            bytes,
            breaker: Arc::default(),
            full_journal: Arc::default(),
        };
        let sender = BatchSender {
            address: Arc::clone(&send_queue.address),
            streams: ApplyStreams::new(client),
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
        let full_journal = self.full_journal.lock();
        full_journal.refusal(Instant::now()).cloned()
    }

    /// Queues blocks. The future returns the reply for them.
    pub(super) fn push(self, outgoing: OutgoingBlocks) -> Result<impl Future<Output = Reply>, PeerError> {
        if self.breaker.lock().is_open(Instant::now()) {
            return Err(PeerError::CircuitOpen { address: self.address.to_string() });
        }
        let blocks = outgoing.blocks.len();
        // The columns of a batch of rows can exceed the whole queue. Such a block travels alone.
        let bytes = outgoing.bytes.min(self.bytes);
        let permits = [self.reserve(&self.free_blocks, blocks)?, self.reserve(&self.free_bytes, bytes)?];
        let (reply, replied) = oneshot::channel();
        let waiter = Waiter { blocks, trace: TraceContext::current(), reply, _permits: permits };
        self.blocks.try_send(QueuedBlocks { outgoing, waiter }).map_err(|_| self.full())?;
        Ok(async move {
            replied.await.map_err(|_| PeerError::Unreachable {
                address: self.address.to_string(),
                message: "the node left".to_owned(),
            })?
        })
    }

    fn reserve(&self, free: &Arc<Semaphore>, count: usize) -> Result<OwnedSemaphorePermit, PeerError> {
        let count = u32::try_from(count).unwrap_or(u32::MAX);
        Arc::clone(free).try_acquire_many_owned(count).map_err(|_| self.full())
    }

    fn full(&self) -> PeerError {
        PeerError::Full { address: self.address.to_string(), bytes: self.bytes }
    }
}

struct BatchSender {
    address: Arc<str>,
    streams: ApplyStreams,
    settings: SendSettings,
    breaker: Arc<Mutex<CircuitBreaker>>,
    full_journal: Arc<Mutex<FullJournal>>,
    metrics: NodeMeter,
}

impl BatchSender {
    async fn run(self, mut waiting: mpsc::Receiver<QueuedBlocks>) {
        let sender = Arc::new(self);
        let calls = Arc::new(Semaphore::new(CALLS));
        // First batch that did not fit into the last call.
        let mut next: Option<QueuedBlocks> = None;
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
            let mut outgoing = first.outgoing;
            let mut waiters = vec![first.waiter];
            while let Ok(more) = waiting.try_recv() {
                if !outgoing.fits(more.outgoing.blocks.len(), more.outgoing.bytes) {
                    next = Some(more);
                    break;
                }
                outgoing.append(more.outgoing);
                waiters.push(more.waiter);
            }
            let sender = Arc::clone(&sender);
            tokio::spawn(async move {
                sender.deliver(outgoing, waiters).await;
                drop(call);
            });
        }
    }

    async fn deliver(&self, OutgoingBlocks { blocks, writers, .. }: OutgoingBlocks, waiters: Vec<Waiter>) {
        // A call belongs to one trace: the first sampled one of its blocks.
        let traced = waiters.iter().map(|waiter| &waiter.trace).find(|trace| trace.is_sampled());
        let trace = traced.cloned().unwrap_or_default();
        self.metrics.blocks_forwarded.add(blocks.len() as u64);
        let request = v1::ApplyRequest { shard_count: self.settings.shards.get(), blocks, writers };
        let replies = self.call(request, trace).await;
        self.update_breaker(&replies);
        if let Ok(acks) = &replies {
            let mut full_journal = self.full_journal.lock();
            full_journal.note(acks, Instant::now());
        }
        let mut replies = replies.map(Vec::into_iter);
        for waiter in waiters {
            // A reply fails if the sender has stopped waiting.
            _ = waiter.reply.send(match &mut replies {
                Ok(acks) => Ok(acks.take(waiter.blocks).collect()),
                Err(error) => Err(error.clone()),
            });
        }
    }

    async fn call(&self, request: v1::ApplyRequest, trace: TraceContext) -> Reply {
        let blocks = request.blocks.len();
        let address = || self.address.to_string();
        let reply = self.streams.apply(request, trace);
        match wait_while_alive(
            reply,
            || self.streams.probe(self.settings.shards.get()),
            self.settings.timeout,
        )
        .await
        {
            Some(Ok(reply)) if reply.acks.len() == blocks => Ok(reply.acks),
            Some(Ok(_)) => {
                let message = "not all blocks were acknowledged".to_owned();
                Err(PeerError::Unreachable { address: address(), message })
            }
            Some(Err(status)) if status.code() == tonic::Code::ResourceExhausted => {
                Err(PeerError::Full { address: address(), bytes: self.settings.bytes })
            }
            Some(Err(status)) => {
                Err(PeerError::Unreachable { address: address(), message: status.message().to_owned() })
            }
            None => Err(PeerError::NoReply { address: address(), waited: self.settings.timeout }),
        }
    }

    fn update_breaker<T>(&self, outcome: &Result<T, PeerError>) {
        let mut breaker = self.breaker.lock();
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NodeMetrics;
    use tidemark_model::cluster::member::NodeId;
    use tidemark_server::net::link::{Connect as _, Dialer};

    fn outgoing(blocks: usize) -> OutgoingBlocks {
        let mut outgoing = OutgoingBlocks::default();
        for _ in 0..blocks {
            outgoing.push(v1::Block::default(), &WriteTargets { writers: [7].into(), is_retry: false });
        }
        outgoing
    }

    #[tokio::test]
    async fn one_block_past_the_limit_is_refused_and_all_others_get_a_reply() {
        let silent = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = silent.local_addr().unwrap().to_string();
        let client = ClusterClient::new(Dialer::default().connect(&address).unwrap());
        let settings =
            SendSettings { shards: ShardCount::DEFAULT, timeout: Duration::from_millis(1), bytes: 0 };
        let meter = NodeMetrics::default().of_node(&NodeId::new("n1").unwrap());
        let queue = SendQueue::start(address, client, settings, meter);

        let replies: Vec<_> =
            (0..UNACKNOWLEDGED / BLOCKS).map(|_| queue.clone().push(outgoing(BLOCKS)).unwrap()).collect();
        assert!(matches!(queue.clone().push(outgoing(1)), Err(PeerError::Full { .. })));
        for reply in replies {
            assert!(matches!(reply.await, Err(PeerError::NoReply { .. })));
        }
        assert_eq!(queue.free_blocks.available_permits(), UNACKNOWLEDGED);

        let oversized = OutgoingBlocks { bytes: queue.bytes + 1, ..outgoing(1) };
        *queue.breaker.lock() = CircuitBreaker::default();
        assert!(queue.push(oversized).is_ok(), "an empty queue takes any block");
    }
}
