//! View of a shard for a query.
//!
//! Owns: selecting the buckets of the shard that a query reads, and scanning the open ones.
//! Does not own: their relation to commits (`commits`), scanning closed buckets, tables and history (`crate::query`).

use super::ShardState;
use super::commits::PartlyCommitted;
use crate::query::plan::ReadPass;
use crate::query::query_context::{OpenPositions, QueryContext};
use crate::shard::message::{LiveView, ShardView};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tidemark_history::day::DayStart;
use tidemark_model::data::active;
use tidemark_model::data::event::{GRACE, MAX_AHEAD};
use tidemark_model::data::frame::Frame;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::query::scan::{
    ScanResult, needs_bucket, ranges_of, scan_active, scan_changes, scan_without_active,
};

/// Buckets that the window of `active`, with events slightly ahead of the clock, can touch.
const MAX_ACTIVE_BUCKETS: usize = 3;

pub(in crate::shard) enum ViewError {
    /// Other nodes own it.
    NotOwned,
    /// This bucket must be rebuilt first: see [`ShardState::drop_committed`].
    PartlyCommitted(BucketStart),
}

impl ShardState {
    /// Returns the view without changing the shard; `None` if its actor must do work first.
    pub(in crate::shard) fn try_view(&self, ctx: &QueryContext, pass: &ReadPass) -> Option<ShardView> {
        let is_current = self.commits.version() >= ctx.committed.version();
        if self.is_rebuilding || !is_current || self.must_drop_lost_blocks() {
            return None;
        }
        self.view(ctx, pass).ok()
    }

    /// Returns the view. The shard must know the commits of the query.
    ///
    /// # Errors
    /// If the shard was released meanwhile, or a bucket must be rebuilt first.
    pub(in crate::shard) fn view(&self, ctx: &QueryContext, pass: &ReadPass) -> Result<ShardView, ViewError> {
        if self.is_released {
            return Err(ViewError::NotOwned);
        }
        let mut view = ShardView::default();
        if ctx.committed.version() < self.min_commit_version {
            ctx.is_outdated.store(true, Ordering::Relaxed);
            return Ok(view);
        }
        let buckets = self.select_buckets(ctx, &mut view)?;
        if !view.unloaded_days.is_empty() {
            return Ok(ShardView { unloaded_days: view.unloaded_days, ..ShardView::default() });
        }
        Ok(match pass {
            ReadPass::Live(positions) => {
                let previous = positions.get(&self.shard.id()).map(Arc::as_ref);
                self.scan_live(view, ctx, previous, &buckets)
            }
            _ => self.scan(view, ctx, pass, &buckets),
        })
    }

    /// Returns the buckets in memory that count for the query. Notes in the view what is read elsewhere.
    fn select_buckets(
        &self,
        ctx: &QueryContext,
        view: &mut ShardView,
    ) -> Result<Vec<&Arc<Frame>>, ViewError> {
        let QueryContext { query, committed, days, unreadable_days, .. } = ctx;
        let unloaded_day =
            |start: BucketStart| committed.coverage(start, self.shard.id()).err().map(|day| day.0);
        // The answer reports an unreadable day as a gap.
        let is_readable = |day: &DayStart| !unreadable_days.contains_key(day);
        for &start in self.journal_only.iter().filter(|&&start| needs_bucket(query, start)) {
            match unloaded_day(start) {
                None => view.journal_only.push(start),
                day => view.unloaded_days.extend(day.filter(is_readable)),
            }
        }
        let mut buckets = Vec::new();
        for bucket in self.shard.buckets().filter(|bucket| needs_bucket(query, bucket.start())) {
            let start = bucket.start();
            match self.partly_committed_buckets.get(&start) {
                None => buckets.push(bucket),
                // Daily rows cannot leave out a bucket.
                Some(PartlyCommitted::HasAllCommits) if !days.contains(&DayStart::of(start)) => {
                    view.complete.push(start);
                    buckets.push(bucket);
                }
                Some(_) => match unloaded_day(start) {
                    None => return Err(ViewError::PartlyCommitted(start)),
                    // The bucket is needed for `active` only. `active_gap` reports it.
                    _ if !ranges_of(query).any(|(from, to)| (from..to).contains(&start.time())) => {}
                    day => view.unloaded_days.extend(day.filter(is_readable)),
                },
            }
        }
        Ok(buckets)
    }

    /// Scans the open ones of these buckets, and adds the closed ones unread.
    fn scan(
        &self,
        mut view: ShardView,
        ctx: &QueryContext,
        pass: &ReadPass,
        buckets: &[&Arc<Frame>],
    ) -> ShardView {
        let open = add_closed(&mut view, buckets, ctx.now);
        let gap = self.active_gap(ctx, &view);
        view.open = (!open.is_empty() || gap.is_some()).then(|| pass.scan_open(&open, ctx));
        if let (Some(gap), Some(scanned)) = (gap, &mut view.open) {
            view.first_open = view.first_open.or_else(|| ctx.query.active_from());
            scanned.partial.facts.note_unreadable(gap);
        }
        view
    }

    /// Like [`scan`](Self::scan), for a repeated query. Reads only the events after the known positions, if possible.
    fn scan_live(
        &self,
        mut view: ShardView,
        ctx: &QueryContext,
        previous: Option<&OpenPositions>,
        buckets: &[&Arc<Frame>],
    ) -> ShardView {
        let QueryContext { query, scan_context, .. } = ctx;
        let open = add_closed(&mut view, buckets, ctx.now);
        let site = query.site.only();
        let since = previous.and_then(|positions| scan_since(&open, positions, ctx));
        view.open =
            (since.is_none() && !open.is_empty()).then(|| scan_without_active(&open, query, scan_context));
        let positions = open.iter().map(|bucket| (bucket.start(), bucket.position(site)));
        view.live = Some(LiveView { positions: Arc::new(positions.collect()), since });
        view.active = query.active_from().map(|_| {
            let all: Vec<&Frame> = buckets.iter().map(|bucket| bucket.as_ref()).collect();
            let mut active = scan_active(&all, query, scan_context);
            if let Some(gap) = self.active_gap(ctx, &view) {
                active.partial.facts.note_unreadable(gap);
            }
            active
        });
        view
    }

    /// Returns the gap of `active`, if there is one. Only memory has the data for `active`, and it lacks what was committed before the node started.
    fn active_gap(&self, ctx: &QueryContext, view: &ShardView) -> Option<String> {
        let QueryContext { query, committed, .. } = ctx;
        let id = self.shard.id();
        let lacks = |start: BucketStart| {
            let is_in_tables = ctx.tables_of(start).is_some_and(|tables| tables.complete().contains(id));
            let is_unknown = self.partly_committed_buckets.get(&start) == Some(&PartlyCommitted::Unknown);
            let is_in_memory = is_in_tables || view.complete.contains(&start);
            is_unknown
                || !is_in_memory && !committed.coverage(start, id).is_ok_and(|covered| covered.is_empty())
        };
        let last = BucketStart::containing(query.as_of.plus(MAX_AHEAD));
        let buckets = std::iter::successors(query.active_from(), |start| Some(start.next()));
        let lacking =
            buckets.take_while(|&start| start <= last).take(MAX_ACTIVE_BUCKETS).filter(|&start| lacks(start));
        let complete_at = lacking.last()?.end().plus(active::WINDOW);
        let minutes = (complete_at.as_unix_ms() - query.as_of.as_unix_ms()).max(0) as u64 / 60_000 + 1;
        Some(format!(
            "active: some visitors of the last five minutes are only in history; complete again in {minutes}m"
        ))
    }
}

/// Scans the events after the positions; `None` if everything must be read again.
fn scan_since(open: &[&Frame], positions: &OpenPositions, ctx: &QueryContext) -> Option<Vec<ScanResult>> {
    let mut scans = Vec::new();
    for bucket in open {
        scans.extend(scan_changes(bucket, positions.get(&bucket.start())?, &ctx.query, &ctx.scan_context)?);
    }
    (positions.len() == open.len()).then_some(scans)
}

/// Adds the closed ones of these buckets to the view. Returns the open ones: buckets that have not ended, or still wait for stragglers.
fn add_closed<'a>(view: &mut ShardView, buckets: &[&'a Arc<Frame>], now: EventTime) -> Vec<&'a Frame> {
    let closed_before = now.minus(GRACE);
    let (closed, open) =
        buckets.split_at(buckets.partition_point(|bucket| bucket.start().end() <= closed_before));
    view.closed = closed.iter().copied().cloned().collect();
    view.first_open = open.first().map(|bucket| bucket.start());
    open.iter().map(|&bucket| bucket.as_ref()).collect()
}
