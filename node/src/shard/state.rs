//! State of a shard, and the changes that its actor makes.
//!
//! Invariants:
//! * A block is acknowledged only if the journal has it, or commits cover it.
//! * The journal has space for a block before the block is counted.
//! * The buckets in memory are a function of blocks. If the journal fails to store a counted block (an I/O error), the shard is rebuilt
//!   soon. Until then it keeps its counts: the block was never acknowledged, and counts once if it is sent again.
//! * A bucket that is evicted before its commit receives no further counts until commits cover it: the journal has all its blocks.

pub(super) mod commits;
pub(super) mod receipts;
mod repetition;
pub(super) mod view;

use super::error::ApplyError;
use super::incoming::{AcceptedBlock, IncomingBlock, JournalOutcomes};
use super::message::{BucketToFlush, Eviction, ShardUsage};
use super::resources::ShardResources;
use super::write_targets::WriteTargets;
use crate::committed::commit_snapshot::CommitSnapshot;
use crate::ingest::quotas::SiteUsage;
use crate::shard::rebuild::RebuiltShard;
use commits::{BucketRebuild, PartlyCommitted};
use ractor::RpcReplyPort;
use repetition::Repetition;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::blocks::block::BlockId;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::frames::frame::Frame;
use tidemark_model::data::frames::shard::{ApplyOutcome, BlockOrigin, Shard};
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;
use tokio::time::Instant;

/// Shortest interval between rebuilds because of blocks that the journal failed to store.
const REBUILD_INTERVAL: Duration = Duration::from_secs(5);

pub(super) struct ShardState {
    shard: Shard,
    resources: Arc<ShardResources>,
    /// Rows and size of each bucket at the last measurement.
    bucket_sizes: BTreeMap<BucketStart, (usize, u64)>,
    /// Evicted buckets with uncommitted blocks: only the journal has these blocks.
    journal_only: BTreeSet<BucketStart>,
    /// Commits that the buckets were compared with, without tables.
    commits: Arc<CommitSnapshot>,
    /// Buckets of which these commits may cover blocks. They cover none of the others.
    partly_committed_buckets: BTreeMap<BucketStart, PartlyCommitted>,
    bucket_rebuild: Option<BucketRebuild>,
    /// Version of the commits at the last change of these buckets. A query that knows older commits would miss events, or count them twice.
    min_commit_version: u64,
    outcomes: Arc<JournalOutcomes>,
    /// Part of the lost blocks that the last rebuild removed, and the time of that rebuild.
    handled_lost_blocks: u64,
    lost_blocks_handled_at: Option<Instant>,
    /// The shard lacks blocks until the rebuild is complete. Queries cannot read it.
    is_rebuilding: bool,
    /// Other nodes own the shard: new blocks are journaled, but not kept in memory.
    is_released: bool,
}

impl ShardState {
    pub(super) fn new(id: ShardId, resources: Arc<ShardResources>) -> Self {
        let shard = Shard::new(id, resources.rules.clone()).with_scratch(&resources.scratch_pool);
        let outcomes =
            Arc::new(JournalOutcomes { lost_blocks: AtomicU64::new(0), metrics: resources.metrics.clone() });
        Self {
            shard,
            resources,
            outcomes,
            is_rebuilding: true,
            bucket_sizes: BTreeMap::new(),
            journal_only: BTreeSet::new(),
            commits: Arc::default(),
            partly_committed_buckets: BTreeMap::new(),
            bucket_rebuild: None,
            min_commit_version: 0,
            handled_lost_blocks: 0,
            lost_blocks_handled_at: None,
            is_released: false,
        }
    }

    pub(super) fn resources(&self) -> (ShardId, Arc<ShardResources>) {
        (self.shard.id(), Arc::clone(&self.resources))
    }

    /// Counts a block at once. Replies when the journal has it: many blocks share one write.
    pub(super) fn apply(&mut self, incoming: IncomingBlock) {
        let accepted = match self.check_and_count(&incoming) {
            Ok(accepted) => accepted,
            Err(error) => return incoming.reply.send(Err(error)),
        };
        if self.resources.changes.has_subscribers() {
            self.resources.changes.mark(self.shard.last_sites(), &accepted.applied.buckets);
        }
        // Repeated blocks as well: the first copy may still be in the queue, or have failed.
        incoming.journal(accepted, &self.resources.journal, &self.outcomes);
    }

    /// Opens the backlog, if a block that neither the journal nor recent commits have would simply count.
    pub(super) fn open_backlog(&self) {
        let id = self.shard.id();
        if !self.has_lost_blocks() && self.resources.quarantine(id).is_empty() {
            self.resources.backlog(id).open(Arc::clone(&self.outcomes));
        }
    }

    /// Counts the waiting blocks together. If one makes the shard fail, the rebuild counts them one by one, and finds it.
    pub(super) fn count_backlog(&mut self) {
        let mut waiting = self.resources.backlog(self.shard.id()).take();
        // The blocks were new when they arrived. If a later commit covers one, the hand-over of that commit follows.
        for (start, blocks) in self.shard.apply_group(&mut waiting.blocks) {
            for &id in &blocks {
                self.resources.unreadable.counted(id);
            }
            self.forget_unless_kept(start);
            self.check_counted(start, &blocks);
        }
        self.resources.backlog(self.shard.id()).recycle(waiting);
    }

    fn check_and_count(&mut self, incoming: &IncomingBlock) -> Result<AcceptedBlock, ApplyError> {
        let IncomingBlock { block, targets, .. } = incoming;
        if !incoming.reaches_all_owners(self.shard.id(), &self.resources) {
            return Err(ApplyError::OwnersDiffer);
        }
        let id = BlockId::of(block, self.resources.rules.shards)?;
        // Another owner has accepted a block that is pulled.
        if targets.is_some() && self.may_repeat_unknown_commit(id, block) {
            return Err(ApplyError::CommitsUnknown);
        }
        // This comes first: a counted block that cannot be journaled causes a rebuild of the shard.
        let space = self.resources.journal.reserve(&incoming.plug, id, block).map_err(ApplyError::Journal)?;
        let origin = match targets {
            Some(WriteTargets { is_retry: false, .. }) => BlockOrigin::Producer,
            _ => BlockOrigin::Replica,
        };
        let applied = self.count(id, block, origin, self.find_repetition(id, block, origin))?;
        self.keep_for_rebuild(id, block);
        Ok(AcceptedBlock { id, applied, space })
    }

    fn count(
        &mut self,
        id: BlockId,
        block: &v1::Block,
        origin: BlockOrigin,
        repetition: Repetition,
    ) -> Result<ApplyOutcome, ApplyError> {
        if !self.resources.quarantine(id.shard).begin(id) {
            return Err(ApplyError::Quarantined);
        }
        let applied = match &repetition {
            Repetition::Unknown => self.shard.apply_uncommitted(block, origin, &|_| false),
            Repetition::SameTimes(committed) => {
                // The shard leaves out what these commits cover, so queries must know them.
                self.require_commits(committed.version());
                self.shard.apply_uncommitted(block, origin, &|start| committed.covers(start, id) == Ok(true))
            }
            Repetition::OtherTimes(_) if origin == BlockOrigin::Producer => {
                self.shard.apply_repetition(block)
            }
            Repetition::OtherTimes(_) => self.shard.apply_uncommitted(block, origin, &|_| true),
        };
        self.resources.quarantine(id.shard).end();
        let mut applied = applied?;
        self.resources.unreadable.counted(id);
        for &start in &applied.buckets {
            self.forget_unless_kept(start);
            if applied.counted > 0 || !applied.repeated {
                self.check_counted(start, &[id]);
            }
        }
        match repetition {
            Repetition::OtherTimes(committed) => {
                self.require_commits(committed.version());
                applied.buckets.clear();
            }
            _ if applied.repeated && self.is_committed(id, &applied.buckets) => applied.buckets.clear(),
            Repetition::SameTimes(committed)
                if applied.buckets.iter().all(|&start| committed.covers(start, id) != Ok(false)) =>
            {
                // The events stay in the shard until the coverage of their days is loaded. The sender learns now that they are repeated.
                applied.duplicate += std::mem::take(&mut applied.counted);
            }
            Repetition::SameTimes(_) | Repetition::Unknown => {}
        }
        Ok(applied)
    }

    /// Makes queries that know only older commits start again.
    fn require_commits(&mut self, version: u64) {
        self.min_commit_version = self.min_commit_version.max(version);
    }

    fn is_committed(&self, id: BlockId, buckets: &[BucketStart]) -> bool {
        let committed = self.resources.committed.borrow();
        buckets.iter().all(|&start| committed.covers(start, id) == Ok(true))
    }

    /// Replies with the blocks in the journal, once it has all that were counted.
    pub(super) fn journaled_blocks(&self, asker: Option<NodeId>, reply: RpcReplyPort<Option<Coverage>>) {
        let id = self.shard.id();
        let is_owner = |asker: &NodeId| self.resources.routing.borrow().placement.is_writer(id, asker);
        if asker.as_ref().is_some_and(|asker| !is_owner(asker)) {
            let _ = reply.send(None);
            return;
        }
        let journal = self.resources.journal.clone();
        let call = move || _ = reply.send(Some(journal.coverage(id)));
        self.resources.journal.barrier_for_shard(id, Box::new(move |_| call()));
    }

    pub(super) fn unknown_blocks(&self, blocks: &Coverage) -> Coverage {
        self.shard.known_blocks().missing(blocks)
    }

    /// Drops all buckets from memory. Their blocks stay known, and stay in the journal until commits cover them.
    pub(super) fn release(&mut self) {
        self.is_released = true;
        for start in self.bucket_starts() {
            self.forget(start);
        }
        self.journal_only.clear();
    }

    fn bucket_starts(&self) -> Vec<BucketStart> {
        self.shard.buckets().map(|bucket| bucket.start()).collect()
    }

    /// Removes a bucket from the shard.
    fn forget(&mut self, start: BucketStart) -> Option<Arc<Frame>> {
        self.partly_committed_buckets.remove(&start);
        self.shard.forget(start)
    }

    /// Removes a bucket that has just received counts, if it is not kept in memory.
    fn forget_unless_kept(&mut self, start: BucketStart) {
        if self.is_released || self.journal_only.contains(&start) {
            self.forget(start);
        }
    }

    /// Marks the shard as owned by this node again. Returns whether it must be rebuilt. Queries cannot read it until then.
    pub(super) fn reclaim(&mut self) -> bool {
        self.is_rebuilding |= self.is_released;
        std::mem::take(&mut self.is_released)
    }

    pub(super) fn note_dropped_block(&mut self) {
        self.outcomes.lost_blocks.fetch_add(1, Ordering::SeqCst);
    }

    /// Returns true if the shard has counted blocks that the journal failed to store, so that it must be rebuilt. Returns false
    /// while the disk fails, because the journal could not be read for the rebuild, and soon after the last such rebuild: a disk that fails
    /// again and again would otherwise cause one for each block.
    pub(super) fn must_drop_lost_blocks(&self) -> bool {
        let is_due = || self.lost_blocks_handled_at.is_none_or(|at| at.elapsed() >= REBUILD_INTERVAL);
        self.has_lost_blocks() && is_due() && !self.resources.journal.is_failing()
    }

    fn has_lost_blocks(&self) -> bool {
        self.outcomes.lost_blocks.load(Ordering::SeqCst) != self.handled_lost_blocks
    }

    /// Marks the start of a rebuild, and quarantines the block that made the last actor fail.
    pub(super) fn begin_rebuild(&mut self) {
        let id = self.shard.id();
        self.is_rebuilding = true;
        let lost_blocks = self.outcomes.lost_blocks.load(Ordering::SeqCst);
        if std::mem::replace(&mut self.handled_lost_blocks, lost_blocks) != lost_blocks {
            self.lost_blocks_handled_at = Some(Instant::now());
        }
        if let Some(block) = self.resources.quarantine(id).quarantine_unfinished() {
            self.resources.metrics.blocks_quarantined.inc();
            tracing::error!(%block, "quarantined a block that made the shard fail");
        }
    }

    /// Keeps the shard as it was before [`begin_rebuild`](Self::begin_rebuild), including blocks that the journal failed to store. These
    /// were never acknowledged, and they count once if they are sent again.
    pub(super) fn abort_rebuild(&mut self) {
        self.is_rebuilding = false;
    }

    /// Replaces the shard by the rebuilt one.
    pub(super) fn finish_rebuild(&mut self, RebuiltShard { shard, unreadable }: RebuiltShard) {
        self.partly_committed_buckets.clear();
        self.journal_only.clear();
        self.resources.unreadable.forget(self.shard.id());
        if !unreadable.is_empty() {
            self.resources.unreadable.note(unreadable);
        }
        self.shard = shard;
        self.resources.rebuilds.fetch_add(1, Ordering::Relaxed);
        self.resources.changes.mark_all();
        self.is_rebuilding = false;
        self.compare_all_with_commits();
        // The rebuilt shard lacks what commits cover, so queries must know these commits.
        self.require_commits(self.commits.version());
        if self.is_released {
            self.release();
        }
    }

    pub(super) fn sites(&self) -> Vec<String> {
        let names = self.shard.buckets().flat_map(|bucket| bucket.sites());
        let distinct: BTreeSet<&str> = names.filter(|name| !name.is_empty()).collect();
        distinct.into_iter().map(str::to_owned).collect()
    }

    pub(super) fn usage(&mut self, by_site_from: Option<BucketStart>) -> ShardUsage {
        let measured =
            self.shard.buckets().filter(|bucket| by_site_from.is_some_and(|from| bucket.start() >= from));
        let by_site = measured.flat_map(|bucket| {
            let sizes = bucket.site_sizes();
            sizes.map(|(site, urls, rows)| (bucket.start(), site.to_owned(), SiteUsage { urls, rows }))
        });
        // Most buckets have not changed since the last measurement, so their columns are not read again.
        let cached_sizes = std::mem::take(&mut self.bucket_sizes);
        let size_of = |bucket: &Arc<Frame>| {
            let start = bucket.start();
            let rows = bucket.row_count();
            let cached = cached_sizes.get(&start).filter(|(known_rows, _)| *known_rows == rows);
            (
                start,
                (
                    rows,
                    cached.map_or_else(
                        || (bucket.heap_bytes() + size_of::<Frame>()) as u64,
                        |&(_, bytes)| bytes,
                    ),
                ),
            )
        };
        self.bucket_sizes = self.shard.buckets().map(size_of).collect();
        let buckets: Vec<_> = self.bucket_sizes.iter().map(|(&start, &(_, bytes))| (start, bytes)).collect();
        let in_buckets: u64 = buckets.iter().map(|(_, bytes)| bytes).sum();
        ShardUsage {
            frame_bytes: in_buckets + self.shard.heap_bytes_outside_buckets() as u64,
            rows: self.shard.row_count() as u64,
            has_evicted: !self.journal_only.is_empty(),
            buckets,
            by_site: by_site.collect(),
        }
    }

    pub(super) fn begin_flush(&mut self, start: BucketStart) -> BucketToFlush {
        let bucket = self.shard.bucket(start).cloned().filter(|_| !self.journal_only.contains(&start));
        BucketToFlush { bucket, duplicates: self.shard.take_duplicates(start) }
    }

    pub(super) fn return_duplicates(&mut self, start: BucketStart, by_site: BTreeMap<String, u64>) {
        self.shard.add_duplicates(start, by_site);
    }

    pub(super) fn evict(&mut self, eviction: Eviction) {
        debug_assert!(
            self.journal_only.iter().all(|&start| self.shard.bucket(start).is_none()),
            "an evicted bucket receives no counts"
        );
        let id = self.shard.id();
        self.shard.forget_blocks(eviction.now, || self.resources.journal.coverage(id));
        for start in self.bucket_starts().into_iter().take_while(|&start| start < eviction.any_before) {
            self.forget(start);
            self.journal_only.insert(start);
        }
        // Buckets without uncommitted blocks are answered by commits, which queries must know.
        let journal = &self.resources.journal;
        let before = self.journal_only.len();
        self.journal_only.retain(|&start| !journal.blocks_of(id, start).is_empty());
        if self.journal_only.len() < before {
            let published = self.resources.committed.borrow().version();
            self.require_commits(published);
        }
    }
}
