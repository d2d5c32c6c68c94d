//! View of a shard for a query.

use super::ShardState;
use super::commits::PartlyCommitted;
use crate::query::cursor::watermark::ShardMark;
use crate::query::query_context::QueryContext;
use crate::shard::message::{ShardFrames, ShardView};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tidemark_history::day::DayStart;
use tidemark_model::data::events::event::{GRACE, MAX_AHEAD};
use tidemark_model::data::frames::active;
use tidemark_model::data::frames::frame::Frame;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::query::scan::ranges_of;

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
    pub(in crate::shard) fn try_view(&self, ctx: &QueryContext) -> Option<ShardView> {
        let is_current = self.commits.version() >= ctx.committed.version();
        if is_current && self.is_readable() { self.view(ctx).ok() } else { None }
    }

    /// Returns false if the actor must rebuild the shard first.
    pub(in crate::shard) fn is_readable(&self) -> bool {
        !self.is_rebuilding && !self.must_drop_lost_blocks()
    }

    /// Returns the positions of the buckets that end after `from`.
    pub(in crate::shard) fn mark(
        &self,
        site: Option<&str>,
        from: EventTime,
        earlier: Option<&ShardMark>,
    ) -> Option<ShardMark> {
        let buckets = self.shard.buckets().filter(|bucket| bucket.start().end() > from);
        let in_memory = buckets.map(|bucket| {
            let position = earlier.and_then(|earlier| earlier.get(&bucket.start())?.as_ref());
            (bucket.start(), Some(bucket.position_after(position, site)))
        });
        let evicted = self.journal_only.iter().map(|&start| (start, None));
        (self.is_readable() && !self.is_released).then(|| in_memory.chain(evicted).collect())
    }

    /// Returns all buckets, if they agree with this version of the commits.
    pub(in crate::shard) fn frames(&self, version: u64) -> Option<ShardFrames> {
        let agrees = (self.min_commit_version..=self.commits.version()).contains(&version);
        if !agrees || !self.is_readable() || self.is_released {
            return None;
        }
        let mut all = ShardFrames::default();
        for frame in self.shard.buckets() {
            match self.partly_committed_buckets.get(&frame.start()) {
                None => all.frames.push(Arc::clone(frame)),
                Some(PartlyCommitted::HasAllCommits) => {
                    all.complete.push(frame.start());
                    all.frames.push(Arc::clone(frame));
                }
                Some(_) => all.unreadable.push((frame.start(), None)),
            }
        }
        for &start in &self.journal_only {
            all.unreadable
                .push((start, Some(self.resources.journal.blocks_of(self.shard.id(), start).len())));
        }
        Some(all)
    }

    /// Returns the view. The shard must know the commits of the query.
    ///
    /// # Errors
    /// If the shard was released meanwhile, or a bucket must be rebuilt first.
    pub(in crate::shard) fn view(&self, ctx: &QueryContext) -> Result<ShardView, ViewError> {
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
        // Open buckets have not ended, or still wait for stragglers.
        let closed_before = ctx.now.minus(GRACE);
        (view.closed, view.open) =
            buckets.into_iter().partition(|bucket| bucket.start().end() <= closed_before);
        view.active_gap = self.active_gap(ctx, &view);
        view.first_open = view.open.first().map(|bucket| bucket.start());
        if view.active_gap.is_some() {
            view.first_open = view.first_open.or_else(|| ctx.query.active_from());
        }
        Ok(view)
    }

    /// Returns the buckets in memory that count for the query. Notes in the view what is read elsewhere.
    fn select_buckets(&self, ctx: &QueryContext, view: &mut ShardView) -> Result<Vec<Arc<Frame>>, ViewError> {
        let QueryContext { query, committed, unreadable_days, .. } = ctx;
        let unloaded_day =
            |start: BucketStart| committed.coverage(start, self.shard.id()).err().map(|day| day.0);
        // The answer reports an unreadable day as a gap.
        let is_readable = |day: &DayStart| !unreadable_days.contains_key(day);
        for &start in self.journal_only.iter().filter(|&&start| ctx.needs_bucket(start)) {
            match unloaded_day(start) {
                None => view.journal_only.push(start),
                day => view.unloaded_days.extend(day.filter(is_readable)),
            }
        }
        let mut buckets = Vec::new();
        for bucket in self.shard.buckets().filter(|bucket| ctx.needs_bucket(bucket.start())) {
            let start = bucket.start();
            let Some(bucket) = ctx.watermark.rewind(self.shard.id(), bucket, query.site.listed()) else {
                continue;
            };
            match self.partly_committed_buckets.get(&start) {
                None => buckets.push(bucket),
                Some(PartlyCommitted::HasAllCommits) if ctx.may_skip_files(start) => {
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

    /// Returns the gap of `active`, if there is one. Only memory has the data for `active`, and it may lack committed events.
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
        let lacking = buckets
            .take_while(|&start| start <= last)
            .take(MAX_ACTIVE_BUCKETS)
            .filter(|&start| ctx.needs_bucket(start) && lacks(start));
        let complete_at = lacking.last()?.end().plus(active::WINDOW);
        let minutes = (complete_at.as_unix_ms() - query.as_of.as_unix_ms()).max(0) as u64 / 60_000 + 1;
        Some(format!(
            "active: some visitors of the last five minutes are only in history; complete again in {minutes}m"
        ))
    }
}
