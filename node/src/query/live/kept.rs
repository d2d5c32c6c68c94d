//! The state of a live query between its updates.
//!
//! Invariant: the total and its unread spans, and each piece, are the result of the query at the cursor. So an update can be cancelled anywhere.
//! Pieces have no `active` and no `reading`. These depend on the last five minutes and not on the range, so a total keeps them when its range moves.
//! Until its other rows are read again, the invariant holds only for them.

use crate::query::cursor::{Changes, Cursor, Tick};
use crate::query::segment_selection::whole_days;
use crate::query::spans::{
    ALL_TIME, Span, active_span, moved_spans, overlap, reads, span_of_bucket, span_of_day, with_days_beside,
};
use std::collections::BTreeSet;
use std::sync::Arc;
use tidemark_history::catalog::{DayForm, History};
use tidemark_history::day::DayStart;
use tidemark_model::data::allowance::Allowance;
use tidemark_model::data::frames::active::window_start;
use tidemark_model::data::frames::frame::Frame;
use tidemark_model::data::time::EventTime;
use tidemark_model::query::Query;
use tidemark_model::query::partial::{Growth, KeptPartial, Partial, TooManyRows};
use tidemark_model::query::scan::ScanResult;
use tidemark_server::work::budget::Reservation;

/// Approximate size of the positions in one shard.
const SHARD_BYTES: usize = 512;
/// Sizes of the rows that another caller gets a copy of. Smaller ones are cheap to read, and larger ones would delay the connections.
const COPIED_BYTES: std::ops::Range<usize> = (128 << 10)..(8 << 20);

pub(super) struct KeptQuery {
    pub(super) query: Query,
    /// Start of the window of `active` in the total.
    window: EventTime,
    pub(super) cursor: Arc<Cursor>,
    /// Days that can only be read whole.
    pub(super) days: BTreeSet<DayStart>,
    pub(super) total: Option<Total>,
    /// Visitors cannot be taken out of a total. If it must lose events, it is put together from pieces.
    pub(super) pieces: Vec<Piece>,
    /// False for the first attempt, which is faster in one read.
    pub(super) reads_pieces: bool,
    /// Version of the last reply; 0 if the total has changed since.
    pub(super) version: u64,
}

pub(super) struct Total {
    pub(super) partial: KeptPartial,
    /// Times that the range has gained.
    pub(super) unread: Vec<Span>,
    /// True if the range has moved past events. Only the window is right then, until the rows are read again.
    pub(super) has_only_window: bool,
}

/// Result of a span. It is dropped when the span changes.
pub(super) struct Piece {
    pub(super) span: Span,
    pub(super) result: ScanResult,
    pub(super) _memory: Reservation,
}

impl Total {
    pub(super) fn new(rows: Partial) -> Self {
        Self { partial: KeptPartial::new(rows), unread: Vec::new(), has_only_window: false }
    }

    /// Adds the read of the last unread span.
    pub(super) fn complete(&mut self, read: &ScanResult, query: &Query) {
        self.unread.pop();
        self.partial.add(&read.partial, query);
    }
}

impl KeptQuery {
    pub(super) fn new(query: &Query, cursor: Arc<Cursor>) -> Self {
        let days = whole_days(query, &cursor.history);
        Self {
            query: query.clone(),
            window: window_start(query.as_of),
            cursor,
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
            window: self.window,
            cursor: Arc::clone(&self.cursor),
            days: self.days.clone(),
            total: Some(Total::new(total.partial.rows().clone())),
            pieces: Vec::new(),
            reads_pieces: self.reads_pieces,
            version: 0,
        })
    }

    pub(super) fn shards(&self) -> u32 {
        self.cursor.watermark.shards.len() as u32
    }

    pub(super) fn row_bytes(&self) -> usize {
        self.total.as_ref().map_or(0, |total| total.partial.rows().counted_bytes())
    }

    /// Returns the size without the query and the pieces.
    pub(super) fn bytes(&self) -> usize {
        let bytes = |total: &Total| total.partial.bytes();
        self.total.as_ref().map_or(0, bytes) + self.shards() as usize * SHARD_BYTES
    }

    pub(super) fn is_complete(&self) -> bool {
        self.total.as_ref().is_some_and(|total| total.unread.is_empty() && !total.has_only_window)
    }

    /// Returns true if new rows can take the total's window. Outside of the range, the window has rows of its own.
    pub(super) fn has_window(&self) -> bool {
        let Query { from, to, site, .. } = &self.query;
        self.total.as_ref().is_some_and(|total| total.has_only_window)
            && *from <= self.window
            && !self.cursor.may_have_events(&(*to..ALL_TIME.end), site.listed())
    }

    pub(super) fn has_version(&self, version: u64) -> bool {
        version != 0 && version == self.version
    }

    pub(super) fn has_moved(&self, query: &Query) -> bool {
        self.query.range() != query.range() || self.query.versus_range() != query.versus_range()
    }

    pub(super) fn has_other_window(&self, query: &Query) -> bool {
        query.active_from().is_some() && self.window != window_start(query.as_of)
    }

    /// Gives the query a later time. Returns false if its range may then be another one.
    pub(super) fn pass_time(&mut self, as_of: EventTime) -> bool {
        let last_tick = self.query.last_tick();
        let earlier = self.query.as_of;
        self.query.as_of = earlier.max(as_of);
        let stays = self.query.last_tick() == last_tick;
        if !stays {
            self.query.as_of = earlier;
        }
        stays
    }

    /// Goes on to the same query at another time, before the [`advance`](Self::advance) to that tick.
    pub(super) fn set_query(&mut self, query: &Query, tick: &Tick) {
        self.drop_unknown(tick);
        if self.has_moved(query) {
            self.move_range(query);
        }
        self.query = query.clone();
    }

    /// Goes on to the cursor of a tick. If the work is stopped meanwhile, the total is dropped.
    pub(super) fn advance(&mut self, tick: &Tick, allowance: &Allowance) -> Result<Growth, TooManyRows> {
        let Some(changes) = tick.changes_since(&self.cursor) else { return Ok(Growth::default()) };
        self.drop_unknown(tick);
        let then = std::mem::replace(&mut self.cursor, Arc::clone(&tick.cursor));
        let history = &tick.cursor.history;
        if !Arc::ptr_eq(&then.history, history) && whole_days(&self.query, history) != self.days {
            *self = self.restarted(&self.query);
        }
        let mut growth = self.add_events(changes, allowance).unwrap_or_default();
        if self.has_other_window(&self.query) && self.move_window(tick, &mut growth, allowance).is_none() {
            self.drop_total();
        }
        if self.total.as_ref().is_some_and(|total| total.partial.rows().is_over_limit()) {
            // The rows of the new range may fit.
            let is_of_earlier_range = self.total.as_ref().is_some_and(|total| total.has_only_window);
            self.drop_total();
            if !is_of_earlier_range {
                return Err(TooManyRows);
            }
        }
        Ok(growth)
    }

    fn restarted(&self, query: &Query) -> Self {
        Self::new(query, Arc::clone(&self.cursor))
    }

    fn drop_unknown(&mut self, tick: &Tick) {
        let Some(changes) = tick.changes_since(&self.cursor) else { return };
        for span in &changes.unknown {
            if reads(&self.query, span) {
                self.drop_pieces(span);
                self.drop_total();
            }
        }
    }

    pub(super) fn drop_pieces(&mut self, span: &Span) {
        self.pieces.retain(|piece| !overlap(&piece.span, span));
    }

    fn drop_total(&mut self) {
        self.total = None;
        self.version = 0;
    }

    fn move_range(&mut self, query: &Query) {
        if whole_days(query, &self.cursor.history) != self.days {
            *self = self.restarted(query);
            return;
        }
        self.version = 0;
        // Spans of a cancelled update could overlap the new ones.
        self.total.take_if(|total| !total.unread.is_empty());
        for span in moved_spans(&self.query, query) {
            if span == ALL_TIME || has_rows_near(&self.cursor.history, &span) {
                *self = self.restarted(query);
                return;
            }
            self.drop_pieces(&span);
            if self.cursor.may_have_events(&span, query.site.listed()) {
                let is_gained = self.reads_pieces && !reads(&self.query, &span) && self.can_read_alone(&span);
                match &mut self.total {
                    Some(total) if is_gained => total.unread.push(span),
                    Some(total) if self.reads_pieces && query.active_from().is_some() => {
                        total.has_only_window = true;
                    }
                    _ => self.drop_total(),
                }
            }
        }
        if let Some(total) = &mut self.total {
            if total.has_only_window {
                total.unread.clear();
            }
            total.partial.move_to(query);
        }
    }

    /// Returns `None` if the total cannot follow.
    fn move_window(&mut self, tick: &Tick, growth: &mut Growth, allowance: &Allowance) -> Option<()> {
        let earlier = std::mem::replace(&mut self.window, window_start(self.query.as_of));
        let span = active_span(&self.query)?;
        self.version = 0;
        // Outside of the range, a row ends with its last active visitor.
        let keeps_rows = (self.query.from..self.window).contains(&earlier) && self.can_read_alone(&span);
        let Self { query, total, .. } = self;
        let partial = &mut total.as_mut().filter(|_| keeps_rows)?.partial;
        if partial.lacks_visitors(query) {
            tick.read_window(query, |frame| partial.recall_visitors(frame, query, allowance))?;
        }
        partial.move_window(query, growth);
        Some(())
    }

    fn can_read_alone(&self, span: &Span) -> bool {
        let mut days = self.days.iter().filter(|&&day| overlap(&span_of_day(day), span));
        days.all(|&day| {
            self.cursor.history.day(day).is_some_and(|day| matches!(day.form(), DayForm::Compacted { .. }))
        })
    }

    /// Returns `None` if the total gains no events.
    fn add_events(&mut self, changes: &Changes, allowance: &Allowance) -> Option<Growth> {
        let mut frames: Vec<&Frame> = Vec::new();
        for frame in &changes.frames {
            let span = span_of_bucket(frame.start());
            if !reads(&self.query, &span) {
                continue;
            }
            self.drop_pieces(&span);
            frames.push(frame);
        }
        let total = self.total.as_mut()?;
        frames.retain(|frame| !total.unread.iter().any(|span| span.contains(&frame.start().time())));
        if frames.is_empty() {
            return None;
        }
        self.version = 0;
        Some(total.partial.scan(&frames, &self.query, allowance))
    }
}

/// Rows of whole days count or not, depending on both ends of a range.
fn has_rows_near(history: &History, span: &Span) -> bool {
    let near = with_days_beside(span);
    let mut days = history.all_days().filter(|day| overlap(&span_of_day(day.start()), &near));
    days.any(|day| matches!(day.form(), DayForm::Rows { .. }))
}
