//! Settings and dependencies of a producer.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tidemark_journal::SyncPolicy;
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::web::canonical::KeepParams;
use tidemark_server::backoff::Backoff;
use tidemark_server::net::link::{Connect, Dialer};

/// Settings of a producer.
#[derive(Clone, Debug)]
pub struct ProducerConfig {
    /// Address of a node, `http://host:port`. The producer learns the others from it.
    pub address: String,
    /// Addresses of further nodes, `http://host:port`, for the case that the first one is down.
    pub more_addresses: Vec<String>,
    /// Addresses of nodes in other regions: one list for each region, the nearest first.
    ///
    /// A block is acknowledged by the first region that accepts it. Each other region then gets a copy, which waits in a spool of its
    /// own while that region is away. Events of a site that is bound to a region go there only.
    pub other_regions: Vec<Vec<String>>,
    /// Most unacknowledged blocks in memory. Beyond that, callers wait or get an error. A single batch with more blocks is
    /// accepted if no other block is in memory.
    ///
    /// A larger limit bridges longer stalls of the cluster. With a smaller one, a crash of this process loses fewer events.
    pub max_in_flight: usize,
    /// Largest total size of these blocks.
    pub buffer_bytes: usize,
    /// Most blocks in flight to one node. Further ones wait for it, or go to other nodes.
    ///
    /// A larger limit makes full use of a connection with a high latency. With a smaller one, fewer blocks are sent again after a
    /// failure.
    pub max_in_flight_per_node: usize,
    /// Largest total size of the blocks in flight to one node. One block may exceed it.
    pub node_bytes: usize,
    /// Timeout of a connection attempt and of an acknowledgement. After it, the block goes to another node. A stream without any
    /// reply for this long counts as broken.
    pub timeout: Duration,
    /// Time without a spool after which a block is given up. Also the timeout of [`Producer::send`], [`Producer::flush`] and
    /// [`Producer::finish`].
    ///
    /// [`Producer::send`]: crate::Producer::send
    /// [`Producer::flush`]: crate::Producer::flush
    /// [`Producer::finish`]: crate::Producer::finish
    pub retry_for: Duration,
    /// Delay before a retry.
    pub backoff: Backoff,
    /// Query parameters that stay in URLs, because blocks have canonical URLs. By default all except `utm_*`.
    pub keep_params: KeepParams,
    /// Storage for blocks that cannot be delivered. Without it, they stay in memory for [`retry_for`](Self::retry_for).
    pub spool: Option<SpoolConfig>,
}

impl ProducerConfig {
    /// Returns the default settings for a node: 1,024 blocks or 64 MiB in memory, of these 256 blocks or 16 MiB in flight to one
    /// node, 10 s until an acknowledgement times out, 60 s until a block is given up, no spool.
    pub fn new(address: impl Into<String>) -> Self {
        Self {
            address: address.into(),
            more_addresses: Vec::new(),
            other_regions: Vec::new(),
            max_in_flight: 1_024,
            buffer_bytes: 64 << 20,
            max_in_flight_per_node: 256,
            node_bytes: 16 << 20,
            timeout: Duration::from_secs(10),
            retry_for: Duration::from_secs(60),
            backoff: Backoff::default(),
            keep_params: KeepParams::all(),
            spool: None,
        }
    }
}

/// Settings of the spool, a folder for blocks that cannot be delivered at the moment.
#[derive(Clone, Debug)]
pub struct SpoolConfig {
    /// Path of the folder. It is created if necessary. Only one producer can use it at a time. A later producer with the same
    /// folder keeps its id and sends its blocks. The folder may be copied or restored: each start draws new sequence numbers.
    pub dir: PathBuf,
    /// Largest size of the blocks in the spool. A full spool keeps the oldest blocks, and callers get an error that the producer
    /// is full.
    ///
    /// Nodes refuse blocks that were sealed longer ago than they keep days (two years by default), and those with a site that the token or
    /// the region does not allow. Such blocks are reported as undelivered. They stay in the folder, and the next producer sends them again.
    pub limit_bytes: u64,
    /// Condition under which a block counts as written.
    pub sync: SyncPolicy,
    /// Time without an acknowledgement after which a block is written to disk.
    ///
    /// A crash loses the blocks that are only in memory, so with a shorter time it loses fewer. With a longer one, a slow cluster
    /// causes fewer writes. With zero, each block is written at once while it is sent, and [`Ticket::safe`](crate::Ticket::safe)
    /// returns when it is on disk.
    pub spool_after: Duration,
    /// Most spooled blocks that are in memory to be sent again. A larger window empties the spool faster, and leaves less
    /// capacity for new blocks.
    pub window: usize,
}

impl SpoolConfig {
    /// Returns the default settings for a folder: up to 1 GiB, every write synced, blocks written after 2 s, 64 blocks sent again
    /// at a time.
    pub fn new(dir: impl Into<PathBuf>) -> Self {
        Self {
            dir: dir.into(),
            limit_bytes: 1 << 30,
            sync: SyncPolicy::Always,
            spool_after: Duration::from_secs(2),
            window: 64,
        }
    }
}

/// Dependencies of a producer. A simulation replaces them.
#[derive(Clone, Debug)]
pub struct ProducerParts {
    /// Opens connections to nodes.
    pub connect: Arc<dyn Connect>,
    /// Seed of the backoff jitter.
    pub seed: u64,
}

impl ProducerParts {
    /// Returns TCP connections, and a seed derived from the producer's random id.
    pub fn of(id: ProducerId) -> Self {
        let wire = id.to_wire();
        let seed = wire.iter().fold(0_u64, |seed, &byte| seed.rotate_left(8) ^ u64::from(byte));
        Self { connect: Arc::new(Dialer::default()), seed }
    }
}
