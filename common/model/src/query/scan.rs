//! Scans frames into a partial.
//!
//! One pass reads everything: [`scan_all`]. The first rows of many take two passes, if the caller has all rows of their groups. The first one finds these
//! rows with the measure that orders them: [`UrlSums`] for pages, [`scan_order_untruncated`] and [`winners`] for all others.
//! [`scan_winners`] reads the other measures. These functions have no limits. A node uses [`RowScan`], which can stop.

mod changes;
mod groups;
mod lists;
mod part;
mod readers;
mod result;
mod row_scan;
mod rows;
mod selection;
#[cfg(test)]
mod test_frames;
mod url_sums;
mod urls;

use crate::data::allowance::Allowance;
use crate::data::frames::frame::Frame;
use crate::data::schema::Aggregate;
use crate::data::time::{BucketStart, EventTime};
use crate::query::partial::{Partial, PartialFacts};
use crate::query::{Query, QueryColumn};
pub use changes::scan_changes;
pub use groups::Groups;
pub(crate) use lists::item_keys;
pub(crate) use readers::first_order;
pub use result::ScanResult;
pub use row_scan::{RowScan, ScanKind};
use std::sync::Arc;
pub use url_sums::{OtherUrls, RankedUrls, TooManyUrls, UrlSums, ranks_urls_by_bounds, ranks_urls_by_sums};

/// Answers `query` from the frames of each shard, in any order. The caller has all shards.
pub fn scan<'a>(shards: impl IntoIterator<Item = &'a [Arc<Frame>]>, query: &Query) -> ScanResult {
    let frames: Vec<&Frame> = shards.into_iter().flatten().map(Arc::as_ref).collect();
    if !query.has_shard_local_groups() {
        return scan_all(&frames, query);
    }
    by_url_sums(&frames, query).unwrap_or_else(|| {
        let (winners, facts) = winners(scan_order_untruncated(&frames, query), query);
        let mut partial = scan_winners(&frames, &winners, query);
        partial.facts = facts;
        ScanResult { partial }
    })
}

/// Answers a query whose URLs [`UrlSums`] can rank. Returns `None` for others.
fn by_url_sums(frames: &[&Frame], query: &Query) -> Option<ScanResult> {
    if !ranks_urls_by_sums(query) {
        return None;
    }
    let sums = UrlSums::default();
    let first_pass = sums.add(frames, query);
    let RankedUrls { mut rows, others, .. } = sums.winners(query).ok()?;
    if ranks_urls_by_bounds(query) || !query.needs_only_order_measure() {
        rows = scan_winners(frames, &rows, query);
        rows.truncate_to_limit(query);
    }
    rows.facts = first_pass.partial.facts;
    others.are_below(&rows, query).then_some(ScanResult { partial: rows })
}

/// Reads all rows and measures from some frames of a shard.
pub fn scan_all(frames: &[&Frame], query: &Query) -> ScanResult {
    scan_parts(frames, query, ScanKind::All)
}

/// Reads everything but `active`, which changes with time. The result can be cached.
pub fn scan_without_active(frames: &[&Frame], query: &Query) -> ScanResult {
    scan_parts(frames, query, ScanKind::WithoutActive)
}

fn scan_parts(frames: &[&Frame], query: &Query, kind: ScanKind<'_>) -> ScanResult {
    let unlimited = Allowance::default();
    let mut scan = RowScan::new(kind, query, &unlimited);
    scan.add(frames);
    scan.finish()
}

/// Reads all rows from some frames, with the measure that orders them. No row is dropped, because rows that are small here may be among the first in all
/// frames together.
pub fn scan_order_untruncated(frames: &[&Frame], query: &Query) -> ScanResult {
    scan_all(frames, &order_query(query))
}

/// Returns the top rows after [`scan_order_untruncated`] over all frames, and the facts of that pass.
pub fn winners(mut order: ScanResult, query: &Query) -> (Partial, PartialFacts) {
    order.partial.truncate_to_limit(&order_query(query));
    let facts = std::mem::take(&mut order.partial.facts);
    (order.partial, facts)
}

/// Reads all measures of the top rows from some frames of a shard. Of the facts it counts only the scanned rows.
pub fn scan_winners(frames: &[&Frame], winners: &Partial, query: &Query) -> Partial {
    scan_parts(frames, query, ScanKind::Winners(winners)).partial
}

/// Returns the query with only the measures that order its rows, and with `active` if it has that: visitors who are active now add rows.
pub fn order_query(query: &Query) -> Query {
    let mut measure = query.measures[query.order_by].clone();
    let order = measure.column;
    let is_needed = |column: &QueryColumn| {
        column.aggregate == Aggregate::Active
            || query.derived_order.as_ref().is_some_and(|derived| derived.reads(column))
    };
    let others = query.columns.iter().enumerate().filter(|&(at, column)| at != order && is_needed(column));
    let columns =
        std::iter::once(&query.columns[order]).chain(others.map(|(_, column)| column)).cloned().collect();
    measure.column = 0;
    Query { measures: vec![measure], columns, order_by: 0, ..query.clone() }
}

/// Time ranges that a query reads from memory and history: its own, and the one to compare with.
pub fn ranges_of(query: &Query) -> impl Iterator<Item = (EventTime, EventTime)> {
    [(query.from, query.to)].into_iter().chain(query.versus_range())
}

/// Returns whether a query reads this bucket from memory, for its ranges or for `active`.
pub fn needs_bucket(query: &Query, start: BucketStart) -> bool {
    ranges_of(query).any(|(from, to)| (from..to).contains(&start.time()))
        || query.active_from().is_some_and(|from| start >= from)
}
