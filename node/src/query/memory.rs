//! Reads the events that the node has itself: in shards, closed tables and the journal.
//!
//! Owns: taking views of all shards that agree with one state of the commits.
//! Does not own: the view of one shard (`crate::shard`), the order of sources and their merge (`read`).
//!
//! Open buckets are scanned within their shards, between two blocks. Closed and committed ones no longer change, so they are scanned afterwards.

use super::QueryExecutor;
use super::plan::ReadPass;
use super::query_context::QueryContext;
use crate::shard::rebuild::{UncommittedBlocks, build_frame, uncommitted_blocks};
use crate::shard::{ShardError, ShardReader, ShardView};
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tidemark_history::day::DayStart;
use tidemark_history::reader::ShardFilter;
use tidemark_model::data::frame::Frame;
use tidemark_model::data::sharding::ShardId;
use tidemark_model::data::time::BucketStart;
use tidemark_model::query::scan::{ScanResult, scan_active};
use tidemark_server::telemetry::trace::{SPAN_TARGET, span_if_sampled};
use tracing::{Instrument as _, debug_span};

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

    /// Returns the closed buckets that have uncommitted blocks.
    pub(super) fn uncommitted_buckets(&self) -> BTreeSet<BucketStart> {
        let mut buckets = BTreeSet::new();
        for view in &self.views {
            buckets.extend(view.closed.iter().map(|frame| frame.start()));
            buckets.extend(&view.journal_only);
        }
        buckets
    }
}

impl QueryExecutor {
    /// Returns the views of the shards, after loading the coverage that they need.
    pub(super) async fn views(
        &self,
        shards: &[ShardReader],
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

    /// Returns the shards that respond, with their views.
    pub(super) async fn views_of(
        &self,
        shards: &[ShardReader],
        ctx: &Arc<QueryContext>,
        pass: &ReadPass,
    ) -> (Vec<ShardId>, Vec<ShardView>) {
        let span = span_if_sampled(|| debug_span!(target: SPAN_TARGET, "read shards", shards = shards.len()));
        let views = async {
            let shown = self.views_now(shards, ctx, pass).await;
            let asked = shards.iter().zip(shown).map(|(shard, shown)| async {
                match shown {
                    Some(view) => Ok(view),
                    None => shard.view(Arc::clone(ctx), pass.clone(), self.timeout).await,
                }
            });
            join_all(asked).await
        };
        self.answers(shards, views.instrument(span).await)
    }

    /// Reads the shards on all cores, without their actors; `None` for a shard whose actor must do work first.
    async fn views_now(
        &self,
        shards: &[ShardReader],
        ctx: &Arc<QueryContext>,
        pass: &ReadPass,
    ) -> Vec<Option<ShardView>> {
        let backlogs = join_all(shards.iter().filter_map(|shard| shard.count_backlog(&self.resources)));
        if tokio::time::timeout(self.timeout, backlogs).await.is_err() {
            return shards.iter().map(|_| None).collect();
        }
        let parts = shards.chunks(shards.len().div_ceil(self.cores).max(1)).map(|part| {
            let part = part.to_vec();
            let ctx = Arc::clone(ctx);
            let pass = pass.clone();
            self.compute(move || {
                let mut views: Vec<Option<ShardView>> =
                    part.iter().map(|shard| shard.try_view(&ctx, &pass)).collect();
                merge_neighbours(&mut views);
                views
            })
        });
        join_all(parts).await.into_iter().flatten().collect()
    }

    /// Separates the results of shards from the errors.
    fn answers<T>(
        &self,
        shards: &[ShardReader],
        results: Vec<Result<T, ShardError>>,
    ) -> (Vec<ShardId>, Vec<T>) {
        let mut answered = Vec::new();
        let mut parts = Vec::new();
        for (shard, result) in shards.iter().zip(results) {
            match result {
                Ok(part) => {
                    answered.push(shard.id());
                    parts.push(part);
                }
                Err(error) => {
                    if let Some(left_out) = self.log_throttles.silent_shard.due() {
                        tracing::warn!(shard = %shard.id(), %error, left_out, "a shard does not answer a query");
                    }
                }
            }
        }
        (answered, parts)
    }

    /// Returns a function that selects the events of these buckets from their tables. It may copy events, so it runs within a scan.
    pub(super) fn tables(
        &self,
        starts: Vec<BucketStart>,
        filter: &Arc<ShardFilter>,
    ) -> impl FnOnce(&QueryContext) -> Vec<Arc<Frame>> + Send + use<> {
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

    /// Reads an evicted, uncommitted bucket from the journal. Returns `None` if it was committed meanwhile.
    pub(super) async fn scan_journal(
        &self,
        ctx: Arc<QueryContext>,
        pass: ReadPass,
        shard: ShardId,
        bucket: BucketStart,
    ) -> Option<ScanResult> {
        let resources = Arc::clone(&self.resources);
        let history = Arc::clone(&self.history);
        let scan = self.compute(move || {
            let covered = ctx.committed.coverage(bucket, shard).ok()?;
            let UncommittedBlocks { blocks, unreadable } =
                uncommitted_blocks(&resources, shard, bucket, &covered);
            // Blocks that were committed since may have left the journal.
            if history.committed().coverage(bucket, shard) != Ok(covered) {
                return None;
            }
            let frame = build_frame(&resources, shard, bucket, &blocks);
            let mut scanned = pass.scan(&refs(frame.as_slice()), &ctx);
            if !unreadable.is_empty() {
                let gap = format!("{} blocks of the journal cannot be read", unreadable.len());
                scanned.partial.facts.note_unreadable(gap);
            }
            Some(scanned)
        });
        scan.await
    }
}

/// Merges the scans of some shards into one of their views, so that each core merges its own.
fn merge_neighbours(views: &mut [Option<ShardView>]) {
    let mut scans = views.iter_mut().flatten().map(|view| &mut view.open).filter(|open| open.is_some());
    if let Some(Some(first)) = scans.next() {
        first.merge_all(&scans.filter_map(Option::take).collect::<Vec<ScanResult>>());
    }
}

pub(super) fn refs(frames: &[Arc<Frame>]) -> Vec<&Frame> {
    frames.iter().map(Arc::as_ref).collect()
}
