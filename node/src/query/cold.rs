//! Reads cold tables for a query.
//!
//! Owns: the request for a table, and dividing its rows into pieces by day.
//! Does not own: selecting the tables (`crate::segment_selection`), choosing between events and totals (`tidemark_history::cold`).

use super::QueryExecutor;
use super::day_merger::ScannedPiece;
use super::read::{PendingPieces, ReadAttempt, refs};
use crate::query_context::QueryContext;
use crate::read_pass::ReadPass;
use crate::segment_selection::SelectedCold;
use futures::FutureExt as _;
use tidemark_history::cold::{ColdRequest, ColdRows};
use tidemark_history::day::DayStart;
use tidemark_history::reader::ShardSet;
use tidemark_model::query::scan::ScanResult;
use tidemark_server::telemetry::trace::{SPAN_TARGET, span_if_sampled};
use tracing::{Instrument as _, debug_span};

impl QueryExecutor {
    /// Returns the read of a cold table for these shards. `unit` returns the day that the rows of a day complete.
    pub(super) fn cold_pieces<'a>(
        &'a self,
        reading: ReadAttempt<'a>,
        SelectedCold { segment, mut days }: SelectedCold,
        shards: &ShardSet,
        unit: impl Fn(DayStart) -> DayStart,
    ) -> PendingPieces<'a> {
        let QueryContext { query, scan_context, .. } = &**reading.ctx;
        let mut request = ColdRequest::of_query(query, &self.resources.rules.schema, &days);
        if shards.len() < self.resources.rules.shards.get() as usize {
            request.shards = Some(shards.clone());
            request.shares_totals = scan_context.shares_totals;
        }
        reading.pass.narrow_cold(&mut request, reading.ctx);
        // Rows of a day are cut to the limit when all pieces of that day are there. Others are never cut while an earlier day is open.
        if !query.has_independent_days() {
            days.truncate(1);
        }
        let mut days: Vec<DayStart> = days.into_iter().map(unit).collect();
        days.dedup();
        let completed = days.clone();
        let scan = async move {
            let span =
                span_if_sampled(|| debug_span!(target: SPAN_TARGET, "read segment", path = segment.path));
            let pieces = match self.history.reader.cold_rows(&segment, request).instrument(span).await {
                Ok(rows) => {
                    reading.pass.note_left_out(&rows, query);
                    let days = completed.clone();
                    self.scan(reading, move |ctx, pass| scan_by_day(&rows, &days, ctx, pass)).await
                }
                Err(error) => vec![self.unreadable(reading, &error)?],
            };
            let empty = std::iter::repeat_with(|| ScannedPiece::committed(ScanResult::new(query)));
            Ok(completed.into_iter().zip(pieces.into_iter().chain(empty)).collect())
        };
        PendingPieces { days, read: scan.boxed() }
    }
}

/// Returns a piece for each of these days, with the rows from that day up to the next one.
fn scan_by_day(rows: &ColdRows, days: &[DayStart], ctx: &QueryContext, pass: &ReadPass) -> Vec<ScannedPiece> {
    let mut rest = rows.rollups.as_slice();
    let mut pieces = Vec::new();
    for next in days.iter().skip(1).map(Some).chain([None]) {
        let count =
            rest.partition_point(|rollup| next.is_none_or(|&next| DayStart::of(rollup.start()) < next));
        let (of_day, later) = rest.split_at(count);
        rest = later;
        let mut scanned = pass.scan(&refs(of_day), ctx);
        if next.is_none() {
            scanned.partial.facts.merge(&rows.facts);
        }
        pieces.push(ScannedPiece::committed(scanned));
    }
    pieces
}
