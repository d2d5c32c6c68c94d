//! The protocol of a shard: every message to its actor, and the replies.

use super::error::ShardError;
use super::incoming::IncomingBlock;
use super::journal_read::ReadOutcome;
use super::state::commits::CommitChange;
use super::state::receipts::ReceiptsInMemory;
use crate::committed::commit_snapshot::CommitSnapshot;
use crate::ingest::quotas::SiteUsage;
use crate::query::query_context::QueryContext;
use ractor::RpcReplyPort;
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_history::day::DayStart;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::frames::frame::Frame;
use tidemark_model::data::time::{BucketStart, EventTime};

pub(super) enum ShardMsg {
    // The life of a bucket.
    /// Counts a block, and replies once the journal has it.
    ///
    /// The actor checks here, and nowhere earlier, that the sender writes to all owners: [`JournaledBlocks`](Self::JournaledBlocks) relies on that.
    Apply(IncomingBlock),
    /// Only wakes the actor, which counts its backlog before each message.
    CountBacklog,
    /// Returns a bucket for its flush, and takes the duplicates that were recorded since the last flush.
    BeginFlush { bucket: BucketStart, reply: RpcReplyPort<BucketToFlush> },
    /// Records these duplicates again after a failed flush. A restart loses them, like all duplicates that are not flushed.
    ReturnDuplicates { bucket: BucketStart, by_site: BTreeMap<String, u64> },
    /// Causes a rebuild, because a flush has dropped a counted block from the journal as a repetition.
    BlockDropped,
    /// Takes over new commits, and replies with the buckets that they cover. These leave the shard, and become closed tables.
    HandOver { change: Arc<CommitChange>, reply: RpcReplyPort<Vec<Arc<Frame>>> },
    /// Drops old buckets from memory, and forgets blocks whose copies are no longer accepted.
    Evict { eviction: Eviction, reply: RpcReplyPort<()> },

    // Changes of the owners.
    /// Drops the shard from memory: other nodes own it.
    Release,
    /// Loads the shard into memory: this node owns it again.
    Restore,
    /// Returns the blocks in the journal, once it has all that were accepted before; `None` if this node does not see `asker` as an owner.
    /// Blocks that arrive later are accepted only if the sender writes them to the asker as well.
    JournaledBlocks { asker: Option<NodeId>, reply: RpcReplyPort<Option<Coverage>> },
    /// Returns those of these blocks that the shard has not counted.
    UnknownBlocks { blocks: Coverage, reply: RpcReplyPort<Coverage> },

    // Reads.
    /// Returns the shard as a query sees it, for a query that could not read it directly.
    View { ctx: Arc<QueryContext>, reply: RpcReplyPort<Result<ShardView, ShardError>> },
    /// Returns the receipts of the uncommitted blocks in memory.
    Receipts {
        from: BucketStart,
        to: BucketStart,
        committed: Arc<CommitSnapshot>,
        reply: RpcReplyPort<Receipts>,
    },
    /// Returns the sites that have events.
    Sites { reply: RpcReplyPort<Vec<String>> },
    /// Returns the memory use of the shard, and that of each site in buckets from `by_site_from` on.
    Usage { by_site_from: Option<BucketStart>, reply: RpcReplyPort<ShardUsage> },

    /// Ends a read of the journal that the actor has started, with its outcome or its panic.
    ReadFinished(std::thread::Result<ReadOutcome>),
    /// Makes the shard fail, as a defect would.
    #[cfg(test)]
    Panic,
}

/// A shard as a query sees it.
#[derive(Debug, Default)]
pub struct ShardView {
    /// Open buckets of the query, until they are scanned. While the view has one, the shard must copy it for a change.
    pub open: Vec<Arc<Frame>>,
    /// Earliest open bucket of the query.
    pub first_open: Option<BucketStart>,
    /// Closed buckets of the query, oldest first. They rarely change.
    pub closed: Vec<Arc<Frame>>,
    /// Partly committed buckets that the shard and the tables together have completely: the query does not read their commits.
    pub complete: Vec<BucketStart>,
    /// Evicted buckets with uncommitted blocks: only the journal has these blocks.
    pub journal_only: Vec<BucketStart>,
    /// Reason why the shard lacks some visitors of the last five minutes.
    pub active_gap: Option<String>,
    /// Days whose coverage must be loaded first. The rest of the view is empty in this case.
    pub unloaded_days: Vec<DayStart>,
}

/// A shard as live queries follow it.
#[derive(Debug, Default)]
pub(crate) struct ShardFrames {
    pub(crate) frames: Vec<Arc<Frame>>,
    /// As in [`ShardView`].
    pub(crate) complete: Vec<BucketStart>,
    /// Buckets that have no frame to follow. Those in the journal come with their number of blocks.
    pub(crate) unreadable: Vec<(BucketStart, Option<usize>)>,
}

/// Memory use of a shard.
#[derive(Clone, Debug, Default)]
pub struct ShardUsage {
    /// Bytes of its frames.
    pub frame_bytes: u64,
    /// Rows of its frames.
    pub rows: u64,
    /// True if it has evicted buckets with uncommitted blocks.
    pub has_evicted: bool,
    /// Bytes by bucket.
    pub buckets: Vec<(BucketStart, u64)>,
    /// Usage by bucket and site, for the requested buckets.
    pub by_site: Vec<(BucketStart, String, SiteUsage)>,
}

/// Data of a bucket that its commit includes.
#[derive(Debug, Default)]
pub struct BucketToFlush {
    /// The bucket, if it is in memory.
    pub bucket: Option<Arc<Frame>>,
    /// Duplicate events by site.
    pub duplicates: BTreeMap<String, u64>,
}

/// Buckets that may leave memory.
#[derive(Clone, Copy, Debug)]
pub struct Eviction {
    /// Evicts the closed tables of buckets before this one.
    pub committed_before: BucketStart,
    /// Evicts buckets before this one even if only the journal has their blocks.
    pub any_before: BucketStart,
    /// Time of the decision.
    pub now: EventTime,
}

/// Receipts by bucket and site, or the days whose coverage must be loaded first.
pub(crate) type Receipts = Result<ReceiptsInMemory, Vec<DayStart>>;
