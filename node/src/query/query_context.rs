//! Inputs of a query that a node hands to each shard.

use super::cursor::watermark::Watermark;
use super::job::Job;
use super::part_readers::PartReaders;
use super::shared_reads::Participant;
use super::spans::Span;
use crate::committed::closed_tables::BucketTables;
use crate::committed::commit_snapshot::CommitSnapshot;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use tidemark_history::catalog::DayForm;
use tidemark_history::day::DayStart;
use tidemark_history::reader::{ShardFilter, ShardSet};
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::query::Query;
use tidemark_model::query::scan::{RowScan, ScanKind, ScanResult, needs_bucket};

/// A query, and the state that all shards answer it against.
#[derive(Clone, Debug)]
pub(crate) struct QueryContext {
    /// The query.
    pub query: Query,
    /// The reader of the first shard adds totals that have no shards, and all other readers leave their events out.
    pub shares_totals: bool,
    /// Nodes that read its parts.
    pub part_readers: PartReaders,
    /// Only the buckets of this time are read. Of `days`, it divides only compacted ones.
    pub span: Span,
    /// Separates open buckets from closed ones.
    pub now: EventTime,
    /// Commits that history answers for.
    pub committed: Arc<CommitSnapshot>,
    /// Days that are read from daily rows or cold tables, as far as they are merged.
    pub days: BTreeSet<DayStart>,
    /// Days whose coverage cannot be read, with the error. Answers leave out what memory has of them.
    pub unreadable_days: BTreeMap<DayStart, String>,
    /// Set by a shard that has changed under newer commits than `committed`: the node must repeat the query.
    pub is_outdated: Arc<AtomicBool>,
    /// Memory and threads of the query.
    pub job: Job,
    /// End of the events that the queries of its call read.
    pub watermark: Arc<Watermark>,
    /// Its part in their reads of files.
    pub participant: Arc<Participant>,
}

impl QueryContext {
    pub(super) fn scan<'a>(&'a self, kind: ScanKind<'a>) -> RowScan<'a> {
        RowScan::new(kind, &self.query, &self.job.allowance)
    }

    pub(super) fn without_hidden(self: &Arc<Self>) -> Arc<Self> {
        let mut ctx = Arc::clone(self);
        if !self.query.corrections.hidden().is_empty() {
            Arc::make_mut(&mut ctx).query.corrections = self.query.corrections.without_hidden();
        }
        ctx
    }

    pub(super) fn empty_result(&self) -> ScanResult {
        ScanResult::within(&self.query, &self.job.allowance)
    }

    pub(crate) fn needs_bucket(&self, start: BucketStart) -> bool {
        self.span.contains(&start.time()) && needs_bucket(&self.query, start)
    }

    /// Returns the tables of a bucket, if they may answer.
    pub(crate) fn tables_of(&self, start: BucketStart) -> Option<&BucketTables> {
        self.committed.tables().of(start).filter(|_| self.may_skip_files(start))
    }

    /// Returns true if memory may answer for the committed events of a bucket. Daily rows and parts cannot leave one out.
    pub(crate) fn may_skip_files(&self, start: BucketStart) -> bool {
        let day = DayStart::of(start);
        let is_unmerged = || {
            let day = self.committed.history().and_then(|history| history.day(day));
            day.is_some_and(|day| {
                matches!(day.form(), DayForm::Compacted { .. }) && day.bucket(start).through == 0
            })
        };
        !self.days.contains(&day) || is_unmerged()
    }

    /// Returns a filter for these shards that skips what memory has. Each comes with the partly committed buckets that it answers for.
    pub(crate) fn shard_filter<'a>(
        &self,
        shards: impl Iterator<Item = (ShardId, &'a [BucketStart])>,
    ) -> ShardFilter {
        let mut filter = ShardFilter { divides_flushes: true, ..ShardFilter::default() };
        for (shard, complete) in shards {
            filter.shards.insert(shard);
            for &start in complete {
                filter.in_memory.entry(start).or_default().insert(shard);
            }
        }
        for (start, tables) in self.committed.tables().iter() {
            if self.needs_bucket(start) && self.tables_of(start).is_some() {
                let in_memory: &mut ShardSet = filter.in_memory.entry(start).or_default();
                in_memory.add_all(&tables.complete().intersection(&filter.shards));
            }
        }
        filter
    }
}
