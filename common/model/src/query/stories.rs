//! Questions about stories and goals, which nodes do not know.
//!
//! The facts of pages ([`fields`]) take up to three steps, from the cheapest: [`labels`] for the pages that an answer lists, a [`selection`] of pages
//! in the place of a filter, and [`regroup`] for the rest. A [`goal`] needs its [`conversions`], and the visitors whom it could [`reach`].
//! Questions about all pages of a site take the facts from the views ([`agreement`], [`bylines`], [`counts`]), and look up only the [`corrections`].

pub mod agreement;
pub mod bylines;
pub mod codes;
pub mod conversions;
pub mod corrections;
pub mod counts;
pub mod currencies;
pub mod fields;
pub mod funnel;
pub mod goal;
pub mod hints;
pub mod labels;
pub mod page_pattern;
pub mod reach;
pub mod regroup;
pub mod revenue;
pub mod selection;
pub mod sites;

use super::condition::filter_by;
use super::derived::Formula;
use super::{DEFAULT_LIMIT, MAX_PART_LIMIT, QueryError, split_ratio, split_statistic};
use crate::data::excerpt::quoted;
use crate::data::schema::Schema;
use crate::data::time::{EventTime, Granularity};
use tidemark_proto::v1;
use v1::value::Kind;

const SITE: &str = "site";
const URL: &str = "url";

/// Turns a query into the only page of an export. It then has the larger limit, and nodes do not rank its rows.
pub(crate) fn with_all_rows(mut query: v1::Query) -> v1::Query {
    let part = Some("0/1".to_owned());
    if query.filters.iter().all(|filter| filter.part.is_none()) {
        query.filters.push(v1::Filter { dimension: SITE.to_owned(), part, ..v1::Filter::default() });
    }
    v1::Query { limit: MAX_PART_LIMIT as u32, ..query }
}

/// Returns the names in the groups and filters of a query.
fn field_names(query: &v1::Query) -> impl Iterator<Item = &str> {
    query.group_by.iter().chain(query.filters.iter().map(|filter| &filter.dimension)).map(String::as_str)
}

fn position(names: &[String], name: &str) -> Option<usize> {
    names.iter().position(|listed| listed == name)
}

/// Appends a name unless it is listed. Returns its position.
fn include(names: &mut Vec<String>, name: &str) -> usize {
    position(names, name).unwrap_or_else(|| {
        names.push(name.to_owned());
        names.len() - 1
    })
}

/// Replaces the name of a measure, or the names on both sides of a ratio.
fn rename_measure(measure: &str, rename: impl Fn(&str) -> Option<String>) -> Option<String> {
    let Some((sum, per)) = split_ratio(measure) else { return rename(measure) };
    match (rename(sum), rename(per)) {
        (None, None) => None,
        (new_sum, new_per) => {
            Some(format!("{}/{}", new_sum.as_deref().unwrap_or(sum), new_per.as_deref().unwrap_or(per)))
        }
    }
}

/// Returns the position of the measure that orders the rows. The error names the measures as they were written.
fn order_position(query: &v1::Query) -> Result<usize, QueryError> {
    if query.order_by.is_empty() {
        return Ok(0);
    }
    position(&query.measures, &query.order_by).ok_or_else(|| {
        let remedy = format!("give one of {}", query.measures.join(", "));
        QueryError::new(
            "orderBy",
            format!("{} is not among the query's measures: {remedy}", quoted(&query.order_by)),
        )
    })
}

/// Returns the column of the first group, which follows that of the time.
fn first_group(query: &v1::Query) -> usize {
    usize::from(!query.granularity.is_empty() && !matches!(query.granularity.parse(), Ok(Granularity::All)))
}

fn text(row: &v1::Row, column: usize) -> &str {
    match row.values.get(column).and_then(|value| value.kind.as_ref()) {
        Some(Kind::Text(text)) => text,
        _ => "",
    }
}

fn integer(row: &v1::Row, column: usize) -> Option<u64> {
    match row.values.get(column)?.kind {
        Some(Kind::Integer(integer)) => Some(integer),
        _ => None,
    }
}

/// Returns true for a count or sum, which is 0 without events.
fn has_zero(measure: &str, schema: &Schema) -> bool {
    Formula::parse(measure, schema).is_none() && split_statistic(measure).1.is_none()
}

fn is_nonzero(value: &v1::Value) -> bool {
    rank(value).is_normal()
}

fn rank(value: &v1::Value) -> f64 {
    match value.kind {
        Some(Kind::Integer(integer)) => integer as f64,
        Some(Kind::Number(number)) => number,
        Some(Kind::Text(_)) | None => f64::NEG_INFINITY,
    }
}

fn row_limit(query: &v1::Query) -> usize {
    if query.limit == 0 { DEFAULT_LIMIT } else { query.limit as usize }
}

/// Orders rows by a measure that nodes do not know, and cuts each time step.
fn order_and_limit(query: &v1::Query, rows: &mut Vec<v1::Row>, facts: &mut v1::Facts) {
    let limit = row_limit(query);
    let order = first_group(query) + query.group_by.len() + order_position(query).unwrap_or(0);
    let has_steps = first_group(query) > 0;
    let mut all = std::mem::take(rows);
    if has_steps {
        all.sort_by_cached_key(|row| EventTime::parse_rfc3339(text(row, 0)).ok());
    }
    for step in all.chunk_by_mut(|a, b| !has_steps || text(a, 0) == text(b, 0)) {
        step.sort_by(|a, b| rank(&b.values[order]).total_cmp(&rank(&a.values[order])));
        facts.truncated |= step.len() > limit;
        rows.extend(step.iter_mut().take(limit).map(std::mem::take));
    }
    facts.limit = limit as u32;
}
