//! Reads the events that the node has itself: in shards, closed tables and the journal.
//!
//! Open buckets keep changing, so each view is taken just before its open buckets are scanned. Closed and committed ones are scanned afterwards.

use super::job::Job;
use super::pass::{OpenScan, ReadPass};
use super::query_context::QueryContext;
use super::{QueryExecutor, QueryRefused};
use crate::shard::rebuild::rebuild_bucket;
use crate::shard::{ShardReader, ShardView};
use futures::future::{join_all, try_join_all};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tidemark_history::day::DayStart;
use tidemark_history::reader::ShardFilter;
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId};
use tidemark_model::data::frames::frame::Frame;
use tidemark_model::data::time::BucketStart;
use tidemark_model::query::scan::ScanResult;
use tidemark_server::telemetry::trace::{SPAN_TARGET, span_if_sampled};
use tracing::{Instrument as _, debug_span};

/// Attempts to read the shards. Each further one knows newer commits, or the coverage of further days.
const VIEWS: usize = 20;

/// Views of the shards that responded.
#[derive(Default)]
pub(super) struct ShardViews {
    pub(super) answered: Vec<ShardId>,
    pub(super) views: Vec<ShardView>,
    /// Scans of their open buckets.
    pub(super) open: Vec<ScanResult>,
}

impl ShardViews {
    /// Returns the shards and buckets that have to be read from segments.
    pub(super) fn shard_filter(&self, ctx: &QueryContext) -> ShardFilter {
        let complete = self.views.iter().map(|view| view.complete.as_slice());
        ctx.shard_filter(self.answered.iter().copied().zip(complete))
    }
}

impl QueryExecutor {
    /// Returns the views of the shards, after loading the coverage that they need.
    pub(super) async fn views(
        &self,
        shards: &[ShardReader],
        ctx: &mut Arc<QueryContext>,
        pass: &mut ReadPass,
    ) -> Result<ShardViews, QueryRefused> {
        let mut unreadable_days = BTreeMap::new();
        for attempt in 0..VIEWS {
            *pass = pass.without_results(&ctx.job.allowance);
            let views = if attempt == 0 {
                self.collect_views(shards, ctx, pass).await?
            } else {
                // No commit can overtake these views. Commits wait only until they are taken, not for their scans.
                let pause = self.history.hand_over.pause().await;
                *ctx =
                    Arc::new(QueryContext { unreadable_days: unreadable_days.clone(), ..self.renewed(ctx) });
                let taken = self.ask_actors(shards, ctx).await;
                drop(pause);
                let mut views = ShardViews::default();
                self.scan_shards(taken, ctx, pass, &mut views).await?;
                views
            };
            let unknown: BTreeSet<DayStart> =
                views.views.iter().flat_map(|view| view.unloaded_days.iter().copied()).collect();
            if unknown.is_empty() && !ctx.is_outdated.load(Ordering::Relaxed) {
                return Ok(views);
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
        *pass = pass.without_results(&ctx.job.allowance);
        Ok(ShardViews::default())
    }

    /// Scans the open buckets of the shards that respond. Asks only the actors that must do work first.
    async fn collect_views(
        &self,
        shards: &[ShardReader],
        ctx: &Arc<QueryContext>,
        pass: &ReadPass,
    ) -> Result<ShardViews, QueryRefused> {
        let span = span_if_sampled(|| debug_span!(target: SPAN_TARGET, "read shards", shards = shards.len()));
        let read = async {
            let mut views = ShardViews::default();
            // The marks would hide the blocks that wait now.
            let has_marks = shards.iter().all(|shard| ctx.watermark.shards.contains_key(&shard.id()));
            let unread = if has_marks || self.count_backlogs(shards).await {
                let direct = shards.iter().map(|shard| (shard.clone(), None)).collect();
                self.scan_shards(direct, ctx, pass, &mut views).await?
            } else {
                shards.to_vec()
            };
            self.scan_shards(self.ask_actors(&unread, ctx).await, ctx, pass, &mut views).await?;
            Ok(views)
        };
        read.instrument(span).await
    }

    /// Waits until the shards have counted all acknowledged blocks. Returns false if that takes too long.
    pub(crate) async fn count_backlogs(&self, shards: &[ShardReader]) -> bool {
        let backlogs = join_all(shards.iter().filter_map(|shard| shard.count_backlog(&self.resources)));
        tokio::time::timeout(self.timeout, backlogs).await.is_ok()
    }

    /// Returns the shards whose actors respond, with their views.
    async fn ask_actors(&self, shards: &[ShardReader], ctx: &Arc<QueryContext>) -> Vec<ViewedShard> {
        let replies = join_all(shards.iter().map(|shard| shard.view(Arc::clone(ctx), self.timeout))).await;
        let mut viewed = Vec::new();
        for (shard, reply) in shards.iter().zip(replies) {
            match reply {
                Ok(view) => viewed.push((shard.clone(), Some(view))),
                Err(error) => {
                    if let Some(left_out) = self.log_throttles.silent_shard.due() {
                        tracing::warn!(shard = %shard.id(), %error, left_out, "a shard does not answer a query");
                    }
                }
            }
        }
        viewed
    }

    /// Scans open buckets on all cores, and adds the shards to `views`. Returns those whose actors must do work first.
    async fn scan_shards(
        &self,
        mut shards: Vec<ViewedShard>,
        ctx: &Arc<QueryContext>,
        pass: &ReadPass,
        views: &mut ShardViews,
    ) -> Result<Vec<ShardReader>, QueryRefused> {
        let job = &ctx.job;
        let per_scan = shards.len().div_ceil(job.concurrency(self.budgets.cores));
        let mut scans = Vec::new();
        while !shards.is_empty() {
            let mut part: Vec<ViewedShard> = shards.drain(..per_scan.min(shards.len())).collect();
            let ctx = Arc::clone(ctx);
            let pass = pass.clone();
            scans.push(job.run(move || (scan_open(&mut part, &ctx, &pass), part)));
        }
        let mut unread = Vec::new();
        for (open, part) in try_join_all(scans).await? {
            views.open.extend(open);
            for (shard, view) in part {
                if let Some(view) = view {
                    let at = views.answered.partition_point(|&other| other < shard.id());
                    views.answered.insert(at, shard.id());
                    views.views.insert(at, view);
                } else {
                    unread.push(shard);
                }
            }
        }
        Ok(unread)
    }

    /// Reads an evicted, uncommitted bucket from the journal. Returns `None` if it was committed meanwhile.
    pub(super) async fn scan_journal(
        &self,
        ctx: Arc<QueryContext>,
        pass: ReadPass,
        shard: ShardId,
        bucket: BucketStart,
    ) -> Result<Option<ScanResult>, QueryRefused> {
        let job = Job::clone(&ctx.job);
        let resources = Arc::clone(&self.resources);
        let history = Arc::clone(&self.history);
        let scan = job.run(move || {
            let covered = ctx.committed.coverage(bucket, shard).ok()?;
            let rebuilt = rebuild_bucket(&resources, shard, bucket, &covered, &ctx.job.allowance);
            // Blocks that were committed since may have left the journal.
            if history.committed().coverage(bucket, shard) != Ok(covered) {
                return None;
            }
            let mut scanned = pass.scan(rebuilt.frame, &ctx);
            if !rebuilt.unreadable.is_empty() {
                let gap = format!("{} blocks of the journal cannot be read", rebuilt.unreadable.len());
                scanned.partial.facts.note_unreadable(gap);
            }
            Some(scanned)
        });
        scan.await
    }
}

/// A shard, and its view once that is taken.
type ViewedShard = (ShardReader, Option<ShardView>);

/// Scans the open buckets of shards. Takes the missing views, if that is possible without the actors.
fn scan_open(shards: &mut [ViewedShard], ctx: &QueryContext, pass: &ReadPass) -> Option<ScanResult> {
    let mut scan = OpenScan::new(pass, ctx);
    for (shard, view) in shards {
        // The results would be dropped.
        if ctx.job.allowance.is_stopped() || ctx.is_outdated.load(Ordering::Relaxed) {
            *view = Some(ShardView::default());
        } else if let Some(view) = view {
            scan.add(view);
        } else {
            *view = shard.try_view(ctx, |mut view| {
                scan.add(&mut view);
                view
            });
        }
    }
    scan.finish()
}

/// Selects the events of these buckets from their tables. That may copy events, so it is lazy and belongs within a scan.
pub(super) fn table_frames(
    starts: &[BucketStart],
    filter: &ShardFilter,
    shards: ShardCount,
    ctx: &QueryContext,
) -> impl Iterator<Item = Arc<Frame>> {
    let frames = starts.iter().filter_map(move |start| {
        Some(ctx.tables_of(*start)?.rows_of(filter.in_memory.get(start)?, ctx.query.site.listed(), shards))
    });
    frames.flatten()
}
