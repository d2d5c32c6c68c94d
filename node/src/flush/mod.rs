//! Flushes closed buckets: writes their uncommitted blocks as a table, and commits it.
//!
//! Memory and journal are limited, so events must move to the store. Several owners have each block, and any of them may crash in the middle
//! of an upload. Yet the store must get each block once. So a flush starts from the journal and the commits alone, and any owner may repeat it:
//!
//! 1. The first owner of a shard waits until the bucket is due (`schedule`). The other owners wait longer, and mostly find nothing left.
//! 2. It collects the blocks of its journal that no commit of the bucket covers (`uncommitted`).
//! 3. It uploads their events as a table (`write`). A table without a commit does not count.
//! 4. It creates a commit under the bucket's next number (`commit`). The store gives each number to one writer. If another node was first
//!    with some of the same blocks, the flush returns to step 2.
//! 5. Each owner that reads the commit drops its blocks from the journal.
//!
//! For example, A uploads the blocks 1 to 8 of the bucket of 12:00, and crashes before the commit. B finds them uncommitted, and commits a
//! table of its own. After its restart, A reads that commit, and only trims its journal. A late block 9 gets the bucket's next commit.
//!
//! Invariants:
//! * A block leaves the journal only if a commit covers it that was read back after it was made.
//! * No two commits of a bucket cover the same block.

mod block_reader;
mod checksums;
mod commit;
mod repetitions;
mod schedule;
mod uncommitted;
mod write;

pub(crate) use block_reader::BlockReader;
pub(crate) use uncommitted::COMMIT_BYTES;
pub(crate) use write::{GROUP_EVENTS, TABLE_EVENTS};

use crate::committed::history::{HistoryError, NodeHistory};
use crate::metrics::NodeMeter;
use crate::replication::anti_entropy::AntiEntropy;
use crate::shard::{ShardHandle, ShardResources};
use crate::upkeep::TaskContext;
use checksums::FlushChecksums;
use futures::StreamExt as _;
use schedule::FlushSchedule;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::catalog::commit::CommitOutcome;
use tidemark_journal::Full;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::time::{BucketStart, Clock};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;

const LOOK_EVERY: Duration = Duration::from_millis(500);
/// Doublings of that interval while flushes fail, up to two seconds: senders may wait for the space that a flush frees.
const MOST_DOUBLINGS: u32 = 2;
/// Time for which a full journal waits for the first owners of its blocks to commit them.
const HELP_WHEN_FULL_AFTER: Duration = Duration::from_secs(5);
/// Interval of looking for commits of other nodes while the journal is full.
const REFRESH_WHEN_FULL: Duration = Duration::from_secs(2);
/// Concurrent flushes.
const FLUSHES: usize = 4;
/// Time after which a round begins no further flush. Late events can make thousands of buckets due at once, and a bucket that closes
/// meanwhile must not wait for them.
const ROUND: Duration = Duration::from_secs(2);
/// Timeout for a shard to return a bucket.
const HAND_OUT_WITHIN: Duration = Duration::from_secs(30);

/// Age of the buckets in which each new commit starts a search for repetitions with other times. In older ones the flush finds them.
const REPETITIONS_WITHIN: Duration = Duration::from_secs(600);

/// Time for which a flush waits for a comparison with other owners.
const CATCH_UP_WITHIN: Duration = Duration::from_secs(2);

pub(crate) struct Flusher {
    pub(crate) id: NodeId,
    pub(crate) resources: Arc<ShardResources>,
    pub(crate) history: Arc<NodeHistory>,
    pub(crate) anti_entropy: Arc<AntiEntropy>,
    /// By shard.
    pub(crate) shards: Vec<ShardHandle>,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) settle: Duration,
    /// Additional delay if this node is not the first owner of a shard.
    pub(crate) backup_delay: Duration,
    pub(crate) metrics: NodeMeter,
    /// A flush holds the lock while it encodes its table, but not while it uploads. So each table reuses the memory of the previous one.
    pub(crate) reader: Arc<tokio::sync::Mutex<BlockReader>>,
}

struct RoundResult {
    flushed: Vec<BucketStart>,
    has_failed: bool,
}

/// Uncommitted blocks of a bucket: bucket, shard, number of blocks.
type Unflushed = (BucketStart, ShardId, usize);

impl Flusher {
    pub(crate) fn new(context: &TaskContext) -> Self {
        let TaskContext { config, clock, resources, shards, anti_entropy, history, meter, .. } = context;
        Self {
            id: config.id.clone(),
            resources: Arc::clone(resources),
            history: Arc::clone(history),
            anti_entropy: Arc::clone(anti_entropy),
            shards: shards.clone(),
            clock: Arc::clone(clock),
            settle: config.settle,
            backup_delay: config.backup_flush,
            metrics: meter.clone(),
            reader: Arc::default(),
        }
    }

    /// Flushes and trims until `shutdown`. Trimming does not wait for flushes, which can take as long as an outage of the store.
    pub(crate) async fn run(&self, shutdown: CancellationToken) {
        tokio::join!(self.flush_due_buckets(&shutdown), self.trim_journal(&shutdown));
    }

    /// Flushes due buckets until `shutdown`: at once if this node is their first owner, and later if the first owner has not done so.
    async fn flush_due_buckets(&self, shutdown: &CancellationToken) {
        let mut due = FlushSchedule::for_first_owner(self.settle);
        let mut overdue = FlushSchedule::new(self.settle + self.backup_delay);
        let mut failed_rounds = 0_u32;
        // Time since which the journal is full although the store answers.
        let mut full_since: Option<Instant> = None;
        while !shutdown.is_cancelled() {
            let (first, others) = self.unflushed();
            let now = self.clock.now();
            let instant = Instant::now();
            let mut ready = due.update(&first, now, instant);
            let is_full = self.is_journal_full();
            if is_full {
                // Only commits free space, so no bucket waits until it settles.
                ready = schedule::closed_buckets(&first, now);
            }
            let mut late = overdue.update(&others, now.minus(self.backup_delay), instant);
            full_since = full_since.or(Some(instant)).filter(|_| is_full && self.history.outage().is_none());
            if full_since.is_some_and(|since| instant >= since + HELP_WHEN_FULL_AFTER) {
                // The first owners may have space, and wait until these buckets settle.
                late = schedule::closed_buckets(&others, now);
            }
            if !late.is_empty() {
                // Other nodes have most likely committed them.
                self.history.refresh_buckets(&late).await;
            }
            self.metrics.flow().due(&[&ready[..], &late[..]].concat(), now);
            let due_buckets = ready.len() + late.len();
            let mut ready = with_shards(ready, &first);
            let mut late = with_shards(late, &others);
            if is_full {
                let order = self.resources.journal.buckets_by_age();
                let positions: BTreeMap<BucketStart, usize> = order.into_iter().zip(0..).collect();
                for buckets in [&mut ready, &mut late] {
                    buckets.sort_by_key(|(bucket, _)| positions.get(bucket).copied());
                }
            } else {
                // The newest buckets come first, and the oldest ones of other nodes: those begin at the other end.
                ready.reverse();
            }
            let ready = self.flush_all(ready, Some(ROUND), shutdown).await;
            let late = self.flush_all(late, Some(ROUND), shutdown).await;
            for &bucket in &ready.flushed {
                due.flushed(bucket);
            }
            for &bucket in &late.flushed {
                overdue.flushed(bucket);
            }
            let has_failed = ready.has_failed || late.has_failed;
            failed_rounds = if has_failed { failed_rounds.saturating_add(1) } else { 0 };
            if !has_failed && ready.flushed.len() + late.flushed.len() < due_buckets {
                // The round was too short for all of them.
                continue;
            }
            tokio::select! {
                biased;
                () = shutdown.cancelled() => {}
                () = tokio::time::sleep(LOOK_EVERY * (1 << failed_rounds.min(MOST_DOUBLINGS))) => {}
            }
        }
    }

    /// Flushes all closed buckets of which this node is the first owner, settled or not, until `cut_off`.
    pub(crate) async fn finish(&self, cut_off: CancellationToken) {
        let (first, _) = self.unflushed();
        if let Some(outage) = self.history.outage() {
            tracing::info!(error = outage.error, "stopping without a flush: the store does not answer");
            return;
        }
        let closed = schedule::closed_buckets(&first, self.clock.now());
        self.flush_all(with_shards(closed, &first), None, &cut_off).await;
    }

    /// Returns the uncommitted blocks that this node must flush, and those of other first owners.
    fn unflushed(&self) -> (Vec<Unflushed>, Vec<Unflushed>) {
        let buckets = self.resources.journal.buckets();
        self.metrics.unflushed(&buckets);
        let routing = Arc::clone(&self.resources.routing.borrow());
        buckets.into_iter().partition(|(_, shard, _)| routing.rank(*shard) == Some(0))
    }

    /// Returns whether senders wait until commits free space.
    fn is_journal_full(&self) -> bool {
        matches!(self.resources.journal.accepting(), Err(Full::Disk { .. } | Full::Limit { .. }))
    }

    /// Removes committed blocks from the journal until `shutdown`.
    async fn trim_journal(&self, shutdown: &CancellationToken) {
        let mut trimmed_at = None;
        let mut refreshed_at = Instant::now();
        while !shutdown.is_cancelled() {
            if refreshed_at.elapsed() >= REFRESH_WHEN_FULL && self.is_journal_full() {
                let closed = schedule::closed_buckets(&self.resources.journal.buckets(), self.clock.now());
                shutdown.run_until_cancelled(self.history.refresh_buckets(&closed)).await;
                refreshed_at = Instant::now();
            }
            self.trim_committed(&mut trimmed_at).await;
            shutdown.run_until_cancelled(tokio::time::sleep(LOOK_EVERY)).await;
        }
    }

    /// Removes committed blocks from the journal if there are new commits, whichever node made them.
    async fn trim_committed(&self, trimmed_at: &mut Option<u64>) {
        let committed = self.history.committed();
        if trimmed_at.replace(committed.version()) == Some(committed.version()) {
            return;
        }
        let recent = self.clock.now().minus(REPETITIONS_WITHIN);
        for (bucket, shard, _) in self.resources.journal.buckets() {
            // Days without loaded coverage are trimmed when their buckets are flushed.
            if let Ok(covered) = committed.coverage(bucket, shard)
                && !covered.is_empty()
            {
                self.resources.journal.trim(shard, bucket, &covered);
            }
            if bucket.end() > recent {
                self.drop_repetitions(bucket, shard).await;
            }
        }
    }

    /// Flushes buckets in their order. Begins no flush after `within`.
    async fn flush_all(
        &self,
        buckets: Vec<(BucketStart, Vec<ShardId>)>,
        within: Option<Duration>,
        stop: &CancellationToken,
    ) -> RoundResult {
        if self.history.catalog().is_none() {
            // Without the known commits, each flush would fail, with a line in the log. `NodeHistory` reports the outage.
            return RoundResult { flushed: Vec::new(), has_failed: !buckets.is_empty() };
        }
        let began = tokio::time::Instant::now();
        let has_time = |_: &_| std::future::ready(within.is_none_or(|within| began.elapsed() < within));
        let flushes = futures::stream::iter(buckets).take_while(has_time).map(|(bucket, shards)| async move {
            tokio::select! {
                biased;
                () = stop.cancelled() => None,
                flushed = self.flush(bucket, &shards) => match flushed {
                    Ok(()) => {
                        self.metrics.flow().done(bucket);
                        Some(bucket)
                    }
                    Err(error) => {
                        self.metrics.flush_failures.inc();
                        tracing::warn!(%error, bucket = %bucket.time(), "cannot flush a bucket; retrying later");
                        None
                    }
                },
            }
        });
        let results: Vec<Option<BucketStart>> = flushes.buffer_unordered(FLUSHES).collect().await;
        RoundResult { has_failed: results.contains(&None), flushed: results.into_iter().flatten().collect() }
    }

    /// Commits the journal's blocks of a bucket, in as many commits as necessary.
    pub(crate) async fn flush(&self, bucket: BucketStart, shards: &[ShardId]) -> Result<(), FlushError> {
        self.anti_entropy.compare_before_flush(shards, CATCH_UP_WITHIN).await;
        let checksums = FlushChecksums::default();
        loop {
            let committed = self.history.load_bucket(bucket).await?;
            for &shard in shards {
                self.drop_repetitions(bucket, shard).await;
            }
            let uncommitted =
                self.collect_uncommitted(bucket, shards, &committed).await.map_err(HistoryError::from)?;
            if uncommitted.is_empty() {
                return Ok(());
            }
            let is_full = uncommitted::fills_commit(&uncommitted);
            let (draft, duplicates) = match self.write(bucket, uncommitted, &checksums).await {
                Err(FlushError::Overtaken) => continue,
                written => written?,
            };
            match self.commit(bucket, committed, draft).await {
                Ok(CommitOutcome::Committed(record)) => {
                    self.metrics.flushed(&record);
                    tracing::info!(node = %self.id, bucket = %bucket.time(), number = record.number(), rows = record.rows(), blocks = record.blocks(), "committed a bucket");
                    // The flush has begun early, and each straggler would get a commit of its own.
                    if !is_full && !schedule::is_closed(bucket, self.clock.now()) {
                        return Ok(());
                    }
                }
                Ok(CommitOutcome::Taken(theirs)) => {
                    tracing::info!(bucket = %bucket.time(), number = theirs.number(), writer = theirs.message().writer, "another node committed first; flushing the rest");
                    self.return_duplicates(bucket, duplicates);
                }
                Err(error) => {
                    self.return_duplicates(bucket, duplicates);
                    return Err(error.into());
                }
            }
        }
    }
}

/// Adds to each bucket the shards that have uncommitted blocks. An import of old logs has hundreds of thousands of buckets.
fn with_shards(buckets: Vec<BucketStart>, unflushed: &[Unflushed]) -> Vec<(BucketStart, Vec<ShardId>)> {
    let mut shards: BTreeMap<BucketStart, Vec<ShardId>> =
        buckets.into_iter().map(|bucket| (bucket, Vec::new())).collect();
    for (bucket, shard, _) in unflushed {
        if let Some(of_bucket) = shards.get_mut(bucket) {
            of_bucket.push(*shard);
        }
    }
    shards.into_iter().collect()
}

/// Reason why a bucket was not flushed. No data is lost: the journal has the blocks.
#[derive(Debug, thiserror::Error)]
pub(crate) enum FlushError {
    /// Wait for the store.
    #[error(transparent)]
    History(#[from] HistoryError),
    /// Report this error.
    #[error("cannot write the segment: {0}")]
    Write(#[from] tidemark_history::format::WriteError),
    /// Choose the blocks again.
    #[error("another owner has committed a block meanwhile")]
    Overtaken,
    /// The node's log has the cause. Report it.
    #[error("a block of the journal cannot be archived")]
    Failed,
}
