//! Reads memory, journal and history.
//!
//! Owns: dividing the data between them, so that each block counts once; and restarting when commits change.
//! Does not own: selecting segments (`crate::query::segment_selection`), reading them (`tidemark-history`), merging pieces (`day_merger`), the
//! scan of each piece (`crate::query::read_pass`), the number of passes (`passes`).

use super::day_merger::{DayMerger, ScannedPiece};
use super::partial_cache::{ShardBasis, merge_active};
use super::{QueryExecutor, QueryRefused, TRIES};
use crate::committed::history::HistoryError;
use crate::query::query_context::QueryContext;
use crate::query::read_pass::ReadPass;
use crate::query::segment_selection::{SelectedSegment, SelectedSegments, select_segments};
use crate::shard::rebuild::{UncommittedBlocks, build_rollup, uncommitted_blocks};
use crate::shard::{ShardHandle, ShardView};
use futures::StreamExt as _;
use futures::future::{BoxFuture, FutureExt as _};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tidemark_history::catalog::History;
use tidemark_history::day::DayStart;
use tidemark_history::reader::{ReadError, ShardFilter};
use tidemark_model::data::bucket::Bucket;
use tidemark_model::data::sharding::ShardId;
use tidemark_model::data::time::BucketStart;

use tidemark_model::query::scan::{ScanResult, scan_active};
use tidemark_server::telemetry::trace::{SPAN_TARGET, span_if_sampled};
use tracing::{Instrument as _, debug_span};

/// Concurrent reads of one query.
const PARTS: usize = 32;
/// Maximum number of buckets of memory in one scan.
const MOST_BUCKETS_AT_A_TIME: usize = 256;

/// Attempts to read the shards. Each further one knows newer commits, or the coverage of further days.
const VIEWS: usize = 20;

/// Views of the shards that responded.
pub(super) struct ShardViews {
    pub(super) answered: Vec<ShardId>,
    pub(super) views: Vec<ShardView>,
}

impl ShardViews {
    /// Returns the shards and buckets that have to be read from segments.
    pub(super) fn shard_filter(&self, ctx: &QueryContext) -> ShardFilter {
        let complete = self.views.iter().map(|view| view.complete.as_slice());
        ctx.shard_filter(self.answered.iter().copied().zip(complete))
    }
}

pub(super) enum ReadStopped {
    /// A piece cannot be read because commits have changed.
    Outdated,
    Refused(QueryRefused),
}

impl QueryExecutor {
    /// Reads these shards.
    ///
    /// # Errors
    /// If the result exceeds the limit of a node.
    pub(super) async fn read(
        &self,
        shards: &[ShardHandle],
        mut ctx: Arc<QueryContext>,
        pass: ReadPass,
    ) -> Result<ReadResult, QueryRefused> {
        let mut tries = 0;
        loop {
            tries += 1;
            let pass = pass.without_results();
            let views = self.views(shards, &mut ctx, &pass).await;
            let keep = Arc::new(views.shard_filter(&ctx));
            let schema = &self.resources.rules.schema;
            let history = ctx.committed.history();
            let mut selected = match history {
                Some(history) => select_segments(&ctx.query, schema, history, &ctx.days, &keep),
                None => SelectedSegments::default(),
            };
            if ctx.narrows_segments {
                selected.narrow(|want| pass.narrow(want, &ctx.query));
            }
            let not_loaded = history.is_none().then(|| HistoryError::NotLoaded.to_string());
            let unreadable: Vec<String> = ctx.unreadable_days.values().cloned().chain(not_loaded).collect();
            let reading = ReadAttempt { ctx: &ctx, pass: &pass, is_last_try: tries == TRIES };
            match self.merge(reading, views, selected, keep).await {
                Ok(mut output) => {
                    for gap in unreadable {
                        output.scanned.partial.facts.note_unreadable(gap);
                    }
                    return Ok(output);
                }
                Err(ReadStopped::Refused(refused)) => return Err(refused),
                Err(ReadStopped::Outdated) => ctx = self.with_new_commits(&ctx).await,
            }
        }
    }

    /// Returns the views of the shards, after loading the coverage that they need.
    async fn views(
        &self,
        shards: &[ShardHandle],
        ctx: &mut Arc<QueryContext>,
        pass: &ReadPass,
    ) -> ShardViews {
        let mut unreadable_days = BTreeMap::new();
        for attempt in 0..VIEWS {
            // The first attempt delays no commit. The others cannot be overtaken by one.
            let pause = if attempt == 0 { None } else { Some(self.history.hand_over.pause().await) };
            if pause.is_some() {
                *ctx =
                    Arc::new(QueryContext { unreadable_days: unreadable_days.clone(), ..self.renewed(ctx) });
            }
            let (answered, views) = self.views_of(shards, ctx, pass).await;
            drop(pause);
            let unknown: BTreeSet<DayStart> =
                views.iter().flat_map(|view| view.unloaded_days.iter().copied()).collect();
            if unknown.is_empty() && !ctx.is_outdated.load(Ordering::Relaxed) {
                return ShardViews { answered, views };
            }

            for day in unknown {
                let loaded = tokio::time::timeout(self.timeout / 2, self.history.load_day(day)).await;
                let error = match loaded {
                    Ok(Ok(_)) => continue,
                    Ok(Err(error)) => error.to_string(),
                    Err(_) => "the store does not answer".to_owned(),
                };
                if let Some(left_out) = self.log_throttles.unloaded_day.due() {
                    tracing::warn!(error, %day, left_out, "cannot load the coverage of a day");
                }
                unreadable_days.insert(day, format!("events of {day} in memory: {error}"));
            }
        }
        ShardViews { answered: Vec::new(), views: Vec::new() }
    }

    async fn with_new_commits(&self, ctx: &QueryContext) -> Arc<QueryContext> {
        // If this fails, the next attempt finds the same commits, and the last one reports the gap.
        self.history.refresh_all().await;
        Arc::new(self.renewed(ctx))
    }

    async fn merge(
        &self,
        reading: ReadAttempt<'_>,
        views: ShardViews,
        selected: SelectedSegments,
        keep: Arc<ShardFilter>,
    ) -> Result<ReadResult, ReadStopped> {
        let ReadAttempt { ctx, pass, .. } = reading;
        let ShardViews { answered, mut views } = views;
        let mut bases = Vec::new();
        let mut active = None;
        for (&shard, view) in answered.iter().zip(&mut views) {
            bases.extend(view.live.as_ref().map(|live| (shard, ShardBasis::of(view, live))));
            merge_active(&mut active, view.active.take());
        }
        if pass.goes_on() {
            merge_active(&mut active, self.active_in_tables(ctx, &keep).await);
        }
        // From the day of the first open bucket on, no day is complete before everything is read.
        let first_open = views.iter().filter_map(|view| view.first_open).min().map(DayStart::of);
        let unit = |day: DayStart| first_open.map_or(day, |open| day.min(open));
        let mut pieces: Vec<PendingPieces<'_>> = Vec::new();
        let mut closed: BTreeMap<DayStart, Vec<Arc<Bucket>>> = BTreeMap::new();

        let mut open = Vec::new();
        let mut uncommitted = BTreeSet::new();
        for (&shard, view) in answered.iter().zip(views) {
            open.extend(view.open);
            uncommitted.extend(
                view.closed.iter().map(|bucket| bucket.start()).chain(view.journal_only.iter().copied()),
            );
            for bucket in view.closed {
                closed.entry(unit(DayStart::of(bucket.start()))).or_default().push(bucket);
            }
            for bucket in view.journal_only {
                let day = unit(DayStart::of(bucket));
                pieces.push(at(day, self.scan_journal(reading, shard, bucket)));
            }
        }
        if let Some(day) = first_open.filter(|_| !open.is_empty()) {
            let scan = self.scan(reading, move |ctx, pass| pass.merge_open(&open, ctx));
            pieces.push(at(day, async { Ok(ScannedPiece::memory(scan.await)) }));
        }
        for (day, buckets) in closed {
            for part in buckets.chunks(self.buckets_at_a_time(buckets.len())) {
                let part = part.to_vec();
                let scan = self.scan(reading, move |ctx, pass| pass.scan(&refs(&part), ctx));
                pieces.push(at(day, async { Ok(ScannedPiece::memory(scan.await)) }));
            }
        }
        let in_tables: Vec<BucketStart> = keep.in_memory.keys().copied().collect();
        for of_day in in_tables.chunk_by(|a, b| unit(DayStart::of(*a)) == unit(DayStart::of(*b))) {
            let day = unit(DayStart::of(of_day[0]));
            for starts in of_day.chunks(self.buckets_at_a_time(of_day.len())) {
                let tables = self.tables(starts.to_vec(), &keep);
                let scan = self.scan(reading, move |ctx, pass| pass.scan(&refs(&tables(ctx)), ctx));
                pieces.push(at(day, async { Ok(ScannedPiece::committed(scan.await)) }));
            }
        }
        for source in selected.segments {
            let day = unit(source.day);
            pieces.push(at(day, self.scan_segment(reading, source, Arc::clone(&keep))));
        }
        for source in selected.cold {
            pieces.push(self.cold_pieces(reading, source, &keep.shards, &uncommitted, unit));
        }
        pieces.sort_by_key(|pending| pending.days.first().copied());

        let uncut_from = first_open.filter(|_| pass.goes_on());
        let mut merging =
            DayMerger::new(ctx, pieces.iter().flat_map(|pending| pending.days.iter().copied()), uncut_from);
        let reads: Vec<_> = pieces.into_iter().map(|pending| pending.read).collect();
        let mut results = futures::stream::iter(reads).buffer_unordered(PARTS);
        while let Some(pieces) = results.next().await {
            merging = merging.add(pieces?).await;
            merging.check().map_err(ReadStopped::Refused)?;
            pass.check().map_err(|refused| ReadStopped::Refused(refused.into()))?;
        }
        let mut scanned = merging.finish(selected.gaps);
        for (timezone, end_s) in &selected.other_days {
            scanned.partial.facts.note_other_day(timezone, *end_s);
        }
        let committed = ctx.committed.history().cloned();
        Ok(ReadResult { pass: pass.clone(), scanned, answered, committed, bases, active })
    }

    /// Returns a function that selects the events of these buckets from their tables. It may copy events, so it runs within a scan.
    fn tables(
        &self,
        starts: Vec<BucketStart>,
        filter: &Arc<ShardFilter>,
    ) -> impl FnOnce(&QueryContext) -> Vec<Arc<Bucket>> + Send + use<> {
        let filter = Arc::clone(filter);
        let shards = self.resources.rules.shards;
        move |ctx| {
            let rows_of = |start: &BucketStart| {
                Some(ctx.tables_of(*start)?.rows_of(
                    filter.in_memory.get(start)?,
                    ctx.query.site.only(),
                    shards,
                ))
            };
            starts.iter().filter_map(rows_of).flatten().collect()
        }
    }

    /// Reads `active` from the tables, for a query that is repeated.
    pub(super) async fn active_in_tables(
        &self,
        ctx: &Arc<QueryContext>,
        filter: &Arc<ShardFilter>,
    ) -> Option<ScanResult> {
        let starts: Vec<BucketStart> =
            filter.in_memory.range(ctx.query.active_from()?..).map(|(&start, _)| start).collect();
        if starts.is_empty() {
            return None;
        }
        let tables = self.tables(starts, filter);
        let ctx = Arc::clone(ctx);
        Some(self.compute(move || scan_active(&refs(&tables(&ctx)), &ctx.query, &ctx.scan_context)).await)
    }

    /// Returns the number of buckets in one scan, so that each core has some.
    fn buckets_at_a_time(&self, buckets: usize) -> usize {
        buckets.div_ceil(self.cores).clamp(1, MOST_BUCKETS_AT_A_TIME)
    }

    /// Runs a scan outside of the threads that serve connections.
    pub(super) async fn scan<T: Send + 'static>(
        &self,
        ReadAttempt { ctx, pass, .. }: ReadAttempt<'_>,
        scan: impl FnOnce(&QueryContext, &ReadPass) -> T + Send + 'static,
    ) -> T {
        let ctx = Arc::clone(ctx);
        let pass = pass.clone();
        self.compute(move || scan(&ctx, &pass)).await
    }

    /// Reads an evicted, uncommitted bucket from the journal.
    async fn scan_journal(
        &self,
        reading: ReadAttempt<'_>,
        shard: ShardId,
        bucket: BucketStart,
    ) -> Result<ScannedPiece, ReadStopped> {
        let parts = Arc::clone(&self.resources);
        let history = Arc::clone(&self.history);
        let scan = move |ctx: &QueryContext, pass: &ReadPass| {
            let Ok(covered) = ctx.committed.coverage(bucket, shard) else {
                return Err(ReadStopped::Outdated);
            };
            let UncommittedBlocks { blocks, unreadable } =
                uncommitted_blocks(&parts, shard, bucket, &covered);
            // Blocks that were committed since may have left the journal.
            if history.committed().coverage(bucket, shard) != Ok(covered) {
                return Err(ReadStopped::Outdated);
            }
            let rollup = build_rollup(&parts, shard, bucket, &blocks);
            let rollups: Vec<&Bucket> = rollup.iter().map(Arc::as_ref).collect();
            let mut scanned = pass.scan(&rollups, ctx);
            if !unreadable.is_empty() {
                let gap = format!("{} blocks of the journal cannot be read", unreadable.len());
                scanned.partial.facts.note_unreadable(gap);
            }
            Ok(ScannedPiece::memory(scanned))
        };
        match self.scan(reading, scan).await {
            Err(ReadStopped::Outdated) if reading.is_last_try => {
                let gap = format!("{} was committed while it was read; ask again", bucket.time());
                Ok(ScannedPiece::gap(gap, &reading.ctx.query))
            }
            other => other,
        }
    }

    async fn scan_segment(
        &self,
        reading: ReadAttempt<'_>,
        source: SelectedSegment,
        keep: Arc<ShardFilter>,
    ) -> Result<ScannedPiece, ReadStopped> {
        let path = source.segment.path.as_str();
        let span = span_if_sampled(|| debug_span!(target: SPAN_TARGET, "read segment", path));
        // Only the first pass of the first round reports numbers of values.
        let reports_counts =
            !matches!(reading.pass, ReadPass::Winners(_)) && reading.ctx.scan_context.cutoffs.is_empty();
        let read = async {
            let rollups = self.history.reader.rollups(&source.segment, &source.request, &keep).await?;
            let counts = if reports_counts { self.count_values_beside_urls(&source).await? } else { None };
            Ok((source.place(rollups), counts))
        };
        let (rollups, counts) = match read.instrument(span).await {
            Ok(read) => read,
            Err(error) => return self.unreadable(reading, &error),
        };
        let scan = move |ctx: &QueryContext, pass: &ReadPass| pass.scan(&refs(&rollups), ctx);
        let ScanResult { partial, distinct } = self.scan(reading, scan).await;
        Ok(ScannedPiece::committed(ScanResult { partial, distinct: counts.unwrap_or(distinct) }))
    }

    /// Returns the gap for a segment that cannot be read, unless newer commits may have another one.
    pub(super) fn unreadable(
        &self,
        reading: ReadAttempt<'_>,
        error: &ReadError,
    ) -> Result<ScannedPiece, ReadStopped> {
        if matches!(error, ReadError::Gone { .. }) && !reading.is_last_try {
            return Err(ReadStopped::Outdated);
        }
        self.metrics.store_failures.inc();
        if let Some(left_out) = self.log_throttles.missing_history.due() {
            tracing::error!(%error, left_out, "an answer lacks a part of history");
        }
        Ok(ScannedPiece::gap(error.to_string(), &reading.ctx.query))
    }
}

pub(super) fn refs(buckets: &[Arc<Bucket>]) -> Vec<&Bucket> {
    buckets.iter().map(Arc::as_ref).collect()
}

/// One attempt to read everything.
#[derive(Clone, Copy)]
pub(super) struct ReadAttempt<'a> {
    pub(super) ctx: &'a Arc<QueryContext>,
    pub(super) pass: &'a ReadPass,
    /// Missing data becomes a gap instead of causing another attempt.
    is_last_try: bool,
}

pub(super) struct ReadResult {
    /// The pass, with its results.
    pub(super) pass: ReadPass,
    pub(super) scanned: ScanResult,
    pub(super) answered: Vec<ShardId>,
    /// Commits that the read used.
    pub(super) committed: Option<Arc<History>>,
    /// State of the shards, if the query is repeated.
    pub(super) bases: Vec<(ShardId, ShardBasis)>,
    /// Visitors of the last five minutes, if the query is repeated.
    pub(super) active: Option<ScanResult>,
}

/// Read of one or more pieces.
pub(super) struct PendingPieces<'a> {
    /// Days that the pieces complete, ascending.
    pub(super) days: Vec<DayStart>,
    pub(super) read: BoxFuture<'a, Result<Vec<(DayStart, ScannedPiece)>, ReadStopped>>,
}

fn at<'a>(
    day: DayStart,
    piece: impl Future<Output = Result<ScannedPiece, ReadStopped>> + Send + 'a,
) -> PendingPieces<'a> {
    PendingPieces { days: vec![day], read: async move { Ok(vec![(day, piece.await?)]) }.boxed() }
}
