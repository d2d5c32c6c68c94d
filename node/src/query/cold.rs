//! Reads cold tables for a query.
//!
//! Owns: the requests for a table, its part in the limit on values, and dividing its rows into pieces by day.
//! Does not own: selecting the tables (`crate::query::segment_selection`), choosing between events and totals (`tidemark_history::format::cold`).
//!
//! A cold table has the limit on values applied. Late events beside it can exceed the limit again, so the node reports the number of values in
//! their buckets. If the coordinator then agrees on a cutoff, these buckets are read one by one, and the cutoff applies to them.

use super::QueryExecutor;
use super::day_merger::ScannedPiece;
use super::read::{PendingPieces, ReadAttempt, refs};
use crate::query::query_context::QueryContext;
use crate::query::read_pass::ReadPass;
use crate::query::segment_selection::SelectedCold;
use futures::FutureExt as _;
use std::collections::BTreeSet;
use std::sync::Arc;
use tidemark_history::day::DayStart;
use tidemark_history::format::cold::{ColdRequest, ColdRows};
use tidemark_history::reader::{ReadError, ShardSet};
use tidemark_model::data::time::BucketStart;
use tidemark_model::query::scan::{DistinctCounts, ScanResult};
use tidemark_proto::v1;
use tidemark_server::telemetry::trace::{SPAN_TARGET, span_if_sampled};
use tracing::{Instrument as _, debug_span};

impl QueryExecutor {
    /// Returns the read of a cold table for these shards. `unit` returns the day that the rows of a day complete.
    /// `uncommitted` are the closed buckets of which the shards have uncommitted blocks.
    pub(super) fn cold_pieces<'a>(
        &'a self,
        reading: ReadAttempt<'a>,
        SelectedCold { segment, mut days }: SelectedCold,
        shards: &ShardSet,
        uncommitted: &BTreeSet<BucketStart>,
        unit: impl Fn(DayStart) -> DayStart,
    ) -> PendingPieces<'a> {
        let QueryContext { query, scan_context, .. } = &**reading.ctx;
        let mut request = ColdRequest::of_query(query, &self.resources.rules.schema, &days);
        if shards.len() < self.resources.rules.shards.get() as usize {
            request.shards = Some(shards.clone());
            request.shares_totals = scan_context.shares_totals;
        }
        reading.pass.narrow_cold(&mut request, reading.ctx);
        let mut late = late_buckets(reading.ctx, &days, uncommitted);
        late.retain(|&bucket| request.includes(bucket));
        let cut: BTreeSet<BucketStart> =
            scan_context.cutoffs.iter().map(|(dimension, _)| dimension.bucket).collect();
        let cut_request = request.split_off(&cut, self.resources.rules.dimension_values);
        // An independent day is cut to the limit when all its pieces are there. Otherwise the table is one piece, of its first day.
        if !query.has_independent_days() {
            days.truncate(1);
        }
        let mut days: Vec<DayStart> = days.into_iter().map(unit).collect();
        days.dedup();
        let completed = days.clone();
        let scan = async move {
            let span =
                span_if_sampled(|| debug_span!(target: SPAN_TARGET, "read segment", path = segment.path));
            let read = async {
                let rows = self.cold_rows(&segment, request, cut_request).await?;
                Ok((rows, self.count_cold_values(&segment, reading.ctx, &late).await?))
            };
            let pieces = match read.instrument(span).await {
                Ok((rows, counts)) => {
                    reading.pass.note_left_out(&rows, query);
                    let days = completed.clone();
                    self.scan(reading, move |ctx, pass| scan_by_day(&rows, &counts, &days, ctx, pass)).await
                }
                Err(error) => vec![self.unreadable(reading, &error)?],
            };
            let empty = std::iter::repeat_with(|| ScannedPiece::committed(ScanResult::new(query)));
            Ok(completed.into_iter().zip(pieces.into_iter().chain(empty)).collect())
        };
        PendingPieces { days, read: scan.boxed() }
    }

    /// Returns the rows of both requests.
    async fn cold_rows(
        &self,
        segment: &v1::Segment,
        request: ColdRequest,
        cut_request: Option<ColdRequest>,
    ) -> Result<Arc<ColdRows>, ReadError> {
        let rows = self.history.reader.cold_rows(segment, request).await?;
        let Some(cut_request) = cut_request else { return Ok(rows) };
        let cut = self.history.reader.cold_rows(segment, cut_request).await?;
        let mut rollups = [rows.rollups.as_slice(), &cut.rollups].concat();
        rollups.sort_by_key(|rollup| rollup.start());
        let mut facts = rows.facts.clone();
        facts.merge(&cut.facts);
        let salted_urls = &rows.salted_urls | &cut.salted_urls;
        Ok(Arc::new(ColdRows { rollups, facts, left_out: rows.left_out.clone(), salted_urls }))
    }
}

/// Returns the buckets of these days that have events beside their cold tables.
fn late_buckets(
    ctx: &QueryContext,
    days: &[DayStart],
    uncommitted: &BTreeSet<BucketStart>,
) -> BTreeSet<BucketStart> {
    let Some(history) = ctx.committed.history() else { return BTreeSet::new() };
    let committed = days.iter().filter_map(|&day| history.day(day)).flat_map(|day| day.open_buckets());
    committed
        .chain(uncommitted.iter().copied())
        .filter(|&bucket| history.bucket(bucket).through > 0)
        .collect()
}

/// Returns a piece for each of these days, with the rows from that day up to the next one.
fn scan_by_day(
    rows: &ColdRows,
    counts: &DistinctCounts,
    days: &[DayStart],
    ctx: &QueryContext,
    pass: &ReadPass,
) -> Vec<ScannedPiece> {
    let mut rest = rows.rollups.as_slice();
    let mut pieces = Vec::new();
    for next in days.iter().skip(1).map(Some).chain([None]) {
        let count =
            rest.partition_point(|rollup| next.is_none_or(|&next| DayStart::of(rollup.start()) < next));
        let (of_day, later) = rest.split_at(count);
        rest = later;
        let mut scanned = pass.scan(&refs(of_day), ctx);
        scanned.partial.note_salted_urls(&rows.salted_urls, &ctx.query);
        if next.is_none() {
            scanned.partial.facts.merge(&rows.facts);
            scanned.distinct.merge(counts);
        }
        pieces.push(ScannedPiece::committed(scanned));
    }
    pieces
}
