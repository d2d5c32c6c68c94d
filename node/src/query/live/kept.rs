//! The state of a live query between its updates.
//!
//! Owns: applying new events and moves of the range, and the list of what must be read after that.
//! Does not own: reading (`live`), finding changes (`moment`), increments (`tidemark_model::query::partial`).
//!
//! Invariant: the total and its unread spans, and each piece, are the result of the query at the moment. So an update can be cancelled anywhere.

use super::moment::{Changes, Moment};
use super::spans::{
    ALL_TIME, Span, active_span, moved_spans, overlap, reads, span_of_bucket, span_of_day, with_days_beside,
};
use crate::query::QueryRefused;
use crate::query::query_context::QueryContext;
use crate::query::segment_selection::whole_days;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_history::catalog::{DayForm, History};
use tidemark_history::day::DayStart;
use tidemark_model::data::active::window_start;
use tidemark_model::data::frame::Frame;
use tidemark_model::query::Query;
use tidemark_model::query::partial::{KeptPartial, Partial};
use tidemark_model::query::scan::{DimensionOfBucket, ScanKind, ScanResult};
use tidemark_server::work::budget::Reservation;

/// Approximate size of the positions in one shard.
const SHARD_BYTES: usize = 512;
/// Sizes of the rows that another caller gets a copy of. Smaller ones are cheap to read, and larger ones would delay the connections.
const COPIED_BYTES: std::ops::Range<usize> = (128 << 10)..(8 << 20);

pub(super) struct KeptQuery {
    query: Query,
    pub(super) moment: Arc<Moment>,
    /// Days that can only be read whole.
    pub(super) days: BTreeSet<DayStart>,
    pub(super) total: Option<Total>,
    /// Visitors cannot be taken out of a total. If it must lose events, it is put together from pieces.
    pub(super) pieces: Vec<Piece>,
    /// False for the first answer, which is faster in one read.
    pub(super) reads_pieces: bool,
    /// Version of the last reply; 0 if the total has changed since.
    pub(super) version: u64,
}

pub(super) struct Total {
    pub(super) partial: KeptPartial,
    /// Upper bounds on the values of dimensions. One without an entry has at most a share for each shard, and one for history.
    pub(super) values: BTreeMap<DimensionOfBucket, u64>,
    /// Times that the range has gained.
    pub(super) unread: Vec<Span>,
    /// The window of `active` has moved.
    pub(super) has_stale_active: bool,
}

/// Result of a span. It is dropped when the span changes.
pub(super) struct Piece {
    pub(super) span: Span,
    pub(super) result: ScanResult,
    pub(super) _memory: Reservation,
}

impl Total {
    pub(super) fn new(read: ScanResult, shards: u32, share: u32) -> Self {
        let values =
            read.distinct.bounds(shards, share).map(|(key, at_most)| (key.clone(), at_most)).collect();
        Self { partial: KeptPartial::new(read.partial), values, unread: Vec::new(), has_stale_active: false }
    }

    /// Adds the read of the last unread span, or else that of the window of `active`.
    pub(super) fn complete(&mut self, read: ScanResult, shards: u32, ctx: &QueryContext) {
        if self.unread.pop().is_some() {
            let bounds = read.distinct.bounds(shards, ctx.scan_context.share);
            self.values.extend(bounds.map(|(key, at_most)| (key.clone(), at_most)));
            self.partial.add(read.partial, &ctx.query);
        } else {
            self.partial.renew_active(read.partial, &ctx.query);
            self.has_stale_active = false;
        }
    }
}

impl KeptQuery {
    pub(super) fn new(query: &Query, moment: Arc<Moment>) -> Self {
        let days = whole_days(query, &moment.history);
        Self {
            query: query.clone(),
            moment,
            days,
            total: None,
            pieces: Vec::new(),
            reads_pieces: false,
            version: 0,
        }
    }

    /// Returns a copy for another caller of the same query, if its rows are large and have the same range.
    pub(super) fn copy_for(&self, query: &Query) -> Option<Self> {
        let is_useful =
            self.is_complete() && COPIED_BYTES.contains(&self.row_bytes()) && !self.has_moved(query);
        let total = self.total.as_ref().filter(|_| is_useful)?;
        Some(Self {
            query: self.query.clone(),
            moment: Arc::clone(&self.moment),
            days: self.days.clone(),
            total: Some(Total {
                partial: KeptPartial::new(total.partial.rows().clone()),
                values: total.values.clone(),
                unread: Vec::new(),
                has_stale_active: false,
            }),
            pieces: Vec::new(),
            reads_pieces: self.reads_pieces,
            version: 0,
        })
    }

    pub(super) fn shards(&self) -> u32 {
        self.moment.watermark.shards.len() as u32
    }

    pub(super) fn row_bytes(&self) -> usize {
        self.total.as_ref().map_or(0, |total| total.partial.rows().counted_bytes())
    }

    /// Returns the size without the query and the pieces.
    pub(super) fn bytes(&self) -> usize {
        let values = self.total.as_ref().map_or(0, |total| total.values.len());
        self.row_bytes() + values * 3 * size_of::<DimensionOfBucket>() + self.shards() as usize * SHARD_BYTES
    }

    /// Returns the bounds above the one that a coordinator assumes without a report.
    pub(super) fn large_values(&self, share: u32) -> impl Iterator<Item = (DimensionOfBucket, u64)> {
        let assumed = 2 * u64::from(share) * u64::from(self.shards());
        let values = self.total.iter().flat_map(|total| &total.values);
        values.filter(move |(_, at_most)| **at_most > assumed).map(|(of, &at_most)| (of.clone(), at_most))
    }

    pub(super) fn is_complete(&self) -> bool {
        self.total.as_ref().is_some_and(|total| total.unread.is_empty() && !total.has_stale_active)
    }

    /// Returns true if time has changed the events that the query selects.
    pub(super) fn has_moved(&self, query: &Query) -> bool {
        self.query.range() != query.range()
            || self.query.versus_range() != query.versus_range()
            || self.has_other_window(query)
    }

    fn has_other_window(&self, query: &Query) -> bool {
        query.active_from().is_some() && window_start(self.query.as_of) != window_start(query.as_of)
    }

    /// Goes on to the query's current range, and to a later moment. Returns the increment since the last reply, if that is all of the change.
    pub(super) fn advance(
        &mut self,
        ctx: &QueryContext,
        changes: &Changes,
        now: &Arc<Moment>,
    ) -> Result<Option<Partial>, QueryRefused> {
        let query = &ctx.query;
        let has_moved = self.has_moved(query);
        if has_moved || !Arc::ptr_eq(&self.moment.history, &now.history) {
            let days = whole_days(query, &now.history);
            if days != self.days {
                *self = Self::new(query, Arc::clone(now));
                return Ok(None);
            }
        }
        for span in &changes.unknown {
            if reads(&self.query, span) || reads(query, span) {
                self.drop_pieces(span);
                self.drop_total();
            }
        }
        if has_moved {
            self.move_range(query);
        }
        let increment = self.add_events(ctx, changes)?;
        self.moment = Arc::clone(now);
        Ok(increment)
    }

    fn drop_pieces(&mut self, span: &Span) {
        self.pieces.retain(|piece| !overlap(&piece.span, span));
    }

    fn drop_total(&mut self) {
        self.total = None;
        self.version = 0;
    }

    fn move_range(&mut self, query: &Query) {
        self.version = 0;
        // Spans of a cancelled update could overlap the new ones.
        self.total.take_if(|total| !total.unread.is_empty());
        for span in moved_spans(&self.query, query) {
            if span == ALL_TIME || has_rows_near(&self.moment.history, &span) {
                *self = Self::new(query, Arc::clone(&self.moment));
                return;
            }
            self.drop_pieces(&span);
            if self.moment.may_have_events(&span, query.site.only()) {
                let is_gained = self.reads_pieces && !reads(&self.query, &span) && self.can_read_alone(&span);
                match &mut self.total {
                    Some(total) if is_gained => total.unread.push(span),
                    _ => self.drop_total(),
                }
            }
        }
        if self.has_other_window(query) {
            self.move_window(query);
        }
        if let Some(total) = &mut self.total {
            total.partial.move_to(query);
        }
        self.query = query.clone();
    }

    fn move_window(&mut self, query: &Query) {
        // Outside of the range, a row ends with its last active visitor.
        let keeps_rows = [&self.query, query].into_iter().all(|query| {
            active_span(query).is_some_and(|span| query.from <= span.start && self.can_read_alone(&span))
        });
        if let Some(span) = active_span(query) {
            self.drop_pieces(&span);
        }
        match &mut self.total {
            Some(total) if keeps_rows => total.has_stale_active = true,
            _ => self.drop_total(),
        }
    }

    fn can_read_alone(&self, span: &Span) -> bool {
        !self.days.iter().any(|&day| overlap(&span_of_day(day), span))
    }

    /// If the job is stopped, the total stays as it was.
    fn add_events(&mut self, ctx: &QueryContext, changes: &Changes) -> Result<Option<Partial>, QueryRefused> {
        let query = &ctx.query;
        let dimensions = query.all_dimensions();
        let mut frames: Vec<&Frame> = Vec::new();
        for frame in changes.events.frames() {
            let span = span_of_bucket(frame.start());
            if !reads(query, &span) {
                continue;
            }
            self.drop_pieces(&span);
            // Late values share their limit with stored ones, which only a read counts.
            if dimensions
                .iter()
                .any(|name| changes.events.has_folded(frame, name) || !self.can_read_alone(&span))
            {
                self.drop_total();
            }
            frames.push(frame);
        }
        let uncounted = u64::from(self.shards() + 1) * u64::from(ctx.scan_context.share);
        let Some(total) = &mut self.total else { return Ok(None) };
        frames.retain(|frame| !total.unread.iter().any(|span| span.contains(&frame.start().time())));
        if frames.is_empty() {
            return Ok(None);
        }
        let mut scan = ctx.scan(ScanKind::All);
        scan.add(&frames);
        let new = scan.finish();
        ctx.job.check()?;
        for (key, values) in new.distinct.bounds(0, 0) {
            *total.values.entry(key.clone()).or_insert(uncounted) += values;
        }
        let was_sent = std::mem::take(&mut self.version) != 0;
        Ok(total.partial.add(new.partial, query).filter(|_| was_sent))
    }
}

/// Daily rows of earlier releases count or not, depending on both ends of a range.
fn has_rows_near(history: &History, span: &Span) -> bool {
    let near = with_days_beside(span);
    let mut days = history.all_days().filter(|day| overlap(&span_of_day(day.start()), &near));
    days.any(|day| matches!(day.form(), DayForm::Rows { .. } | DayForm::DayRows { .. }))
}
