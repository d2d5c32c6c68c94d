//! Messages to a shard's actor, and the replies.

use super::ack_collector::ApplyReply;
use super::error::ShardError;
use super::state::ShardState;
use super::write_targets::WriteTargets;
use crate::committed::commit_snapshot::CommitSnapshot;
use crate::ingest::admission::Permit;
use crate::ingest::quotas::SiteUsage;
use crate::query::plan::ReadPass;
use crate::query::query_context::{OpenPositions, QueryContext};
use ractor::RpcReplyPort;
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_history::day::DayStart;
use tidemark_model::data::bucket::Bucket;
use tidemark_model::data::table::SiteFacts;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::query::scan::ScanResult;
use tidemark_proto::v1;

pub(super) enum ShardMsg {
    /// Counts a block. The reply comes once the journal has it.
    ///
    /// The permit is part of the message, so a sender that gives up does not free memory that is still in use.
    /// The actor checks here, and nowhere earlier, that the sender writes to all owners: see [`ShardHandle::journaled_blocks`](super::ShardHandle::journaled_blocks).
    Apply { block: v1::Block, targets: Option<WriteTargets>, permit: Permit, reply: ApplyReply },
    /// Loads the shard into memory: this node owns it again.
    Restore,
    /// Returns the shard as a query sees it. Sent if the shard could not be read directly.
    View { ctx: Arc<QueryContext>, pass: ReadPass, reply: RpcReplyPort<Result<ShardView, ShardError>> },
    /// Returns receipts of uncommitted blocks.
    Receipts {
        from: BucketStart,
        to: BucketStart,
        committed: Arc<CommitSnapshot>,
        reply: RpcReplyPort<Result<Receipts, ShardError>>,
    },
    /// Reads or changes the state, after all earlier messages. The function must not wait.
    Run(Box<dyn FnOnce(&mut ShardState) + Send>),
}

/// A shard as a query sees it.
#[derive(Debug, Default)]
pub struct ShardView {
    /// Result of the scan; `None` if the query needs none of the scanned buckets, or if a neighbour's view has the result.
    pub open: Option<ScanResult>,
    /// Earliest open bucket of the query.
    pub first_open: Option<BucketStart>,
    /// Closed buckets of the query that were not scanned, oldest first. They are immutable.
    pub closed: Vec<Arc<Bucket>>,
    /// Partly committed buckets that the shard and the tables together have completely: the query does not read their commits.
    pub complete: Vec<BucketStart>,
    /// Evicted buckets with uncommitted blocks: only the journal has these blocks.
    pub journal_only: Vec<BucketStart>,
    /// Continuation for a repeated query. If it has the changes since the last scan, `open` is `None`.
    pub live: Option<LiveView>,
    /// Visitors of the last five minutes, if the query requests them apart.
    pub active: Option<ScanResult>,
    /// Days whose coverage must be loaded first. The rest of the view is empty in this case.
    pub unloaded_days: Vec<DayStart>,
}

/// Continuation of a view for a repeated query.
#[derive(Debug)]
pub struct LiveView {
    /// Position up to which each open bucket of the query was read.
    pub positions: Arc<OpenPositions>,
    /// Scan of the events since the requested positions, if open buckets differ in nothing else. Empty if there are no such events.
    pub since: Option<Vec<ScanResult>>,
}

/// Memory use of a shard.
#[derive(Clone, Debug, Default)]
pub struct ShardUsage {
    /// Bytes of its rollups.
    pub rollup_bytes: u64,
    /// Rows of its rollups.
    pub rows: u64,
    /// Bytes by bucket.
    pub buckets: Vec<(BucketStart, u64)>,
    /// Usage by bucket and site, for the requested buckets.
    pub by_site: Vec<(BucketStart, String, SiteUsage)>,
}

/// Data of a bucket that its commit includes.
#[derive(Debug, Default)]
pub struct BucketToFlush {
    /// The bucket, if it is in memory.
    pub bucket: Option<Arc<Bucket>>,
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
pub type Receipts = Result<Vec<(BucketStart, String, SiteFacts)>, Vec<DayStart>>;
