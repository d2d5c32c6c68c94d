//! Rows of one site, with dictionaries of their own.
//!
//! Owns: finding and copying them.
//! Does not own: the order of rows (`tidemark_model::data::rows`).

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use tidemark_model::data::measure::MeasureColumn;
use tidemark_model::data::rows::{FactsRow, SegmentRows};

pub(crate) fn of_site(rows: &SegmentRows, site: &str) -> SegmentRows {
    let Ok(at) = rows.sites.binary_search_by(|name| name.as_str().cmp(site)) else {
        return SegmentRows::new(Arc::clone(&rows.schema));
    };
    let at = at as u32;
    let range = rows.site.partition_point(|&site| site < at)..rows.site.partition_point(|&site| site <= at);
    let first = rows.facts.partition_point(|facts| facts.site < at);
    let facts = first..rows.facts.partition_point(|facts| facts.site <= at);
    slice_rows(rows, range, &rows.facts[facts])
}

/// Copies a slice, with dictionaries of the texts that it uses.
fn slice_rows(rows: &SegmentRows, range: Range<usize>, facts: &[FactsRow]) -> SegmentRows {
    let mut part = SegmentRows::new(Arc::clone(&rows.schema));
    let site_ids = rows.site[range.clone()].iter().copied().chain(facts.iter().map(|facts| facts.site));
    let (sites, site_at) = dictionary(site_ids, &rows.sites);
    let (urls, url_at) = dictionary(rows.url[range.clone()].iter().copied(), &rows.urls);
    part.site = rows.site[range.clone()].iter().map(|id| site_at[id]).collect();
    part.url = rows.url[range.clone()].iter().map(|id| url_at[id]).collect();
    (part.sites, part.urls) = (sites, urls);
    part.bucket = rows.bucket[range.clone()].to_vec();
    for (at, column) in rows.dimensions.iter().enumerate() {
        // The empty value is always the first.
        let ids = std::iter::once(0).chain(column[range.clone()].iter().copied());
        let (values, value_at) = dictionary(ids, &rows.values[at]);
        part.dimensions[at] = column[range.clone()].iter().map(|id| value_at[id]).collect();
        part.values[at] = values;
    }
    part.measures = rows.measures.iter().map(|column| slice_column(column, range.clone())).collect();
    let moved = |row: &FactsRow| FactsRow { site: site_at[&row.site], ..row.clone() };
    part.facts = facts.iter().map(moved).collect();
    part
}

/// Returns the texts of these ids, ascending, and the new position of each id.
fn dictionary(ids: impl Iterator<Item = u32>, texts: &[String]) -> (Vec<String>, BTreeMap<u32, u32>) {
    let mut at: BTreeMap<u32, u32> = ids.map(|id| (id, 0)).collect();
    for (position, next) in at.values_mut().zip(0..) {
        *position = next;
    }
    (at.keys().map(|&id| texts[id as usize].clone()).collect(), at)
}

fn slice_column(column: &MeasureColumn, range: Range<usize>) -> MeasureColumn {
    // Rows beyond the end of a column are empty.
    fn slice<T: Clone>(values: &[T], range: Range<usize>) -> Vec<T> {
        values[range.start.min(values.len())..range.end.min(values.len())].to_vec()
    }
    match column {
        MeasureColumn::Integers(values) => MeasureColumn::Integers(slice(values, range)),
        MeasureColumn::Uniques(values) => MeasureColumn::Uniques(slice(values, range)),
        MeasureColumn::Moments(..) => unreachable!("no file stores moments"),
        MeasureColumn::Distributions(values) => MeasureColumn::Distributions(slice(values, range)),
    }
}
