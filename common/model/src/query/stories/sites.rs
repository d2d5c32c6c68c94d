//! Answers about several sites that are put together from those about some of them.

use super::goal::has_goal;
use super::{SITE, first_group, order_and_limit, position, rank, row_limit, text};
use crate::data::calendar::Calendar;
use crate::data::schema::Schema;
use crate::query::{MAX_LIMIT, QueryError};
use crate::usual::USUAL;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use tidemark_proto::v1;
use v1::value::Kind;

/// Returns true if a query limits the rows of each site.
///
/// # Errors
/// If its rows are not those of single sites.
pub fn has_limit_per_site(query: &v1::Query, schema: &Schema) -> Result<bool, QueryError> {
    let problem = match query.limit_per_site as usize {
        0 => return Ok(false),
        limit if limit > MAX_LIMIT => format!("{limit} is not between 1 and {MAX_LIMIT}"),
        _ if !has_site_rows(query) || first_group(query) > 0 => {
            "needs the group site, and no steps".to_owned()
        }
        _ if has_goal(query, schema) || query.versus.starts_with(USUAL) => {
            "works neither with a goal nor with the usual: leave one of them out".to_owned()
        }
        _ => return Ok(true),
    };
    Err(QueryError::new("limitPerSite", problem))
}

/// Keeps the first `per_site` rows of each site. Returns the sites that may have lost some of these to the query's limit, and removes their rows.
///
/// The rows are ordered. So a site has its first rows if the answer has enough of them, or if the limit has cut none.
pub fn take_unfinished<'a>(
    query: &v1::Query,
    answer: &mut v1::Answer,
    sites: &[&'a str],
    per_site: usize,
) -> Vec<&'a str> {
    let column = position(&query.group_by, SITE).unwrap_or_default();
    let is_cut = answer.rows.len() >= row_limit(query);
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    answer.rows.retain(|row| {
        let count = counts.entry(text(row, column).to_owned()).or_default();
        *count += 1;
        *count <= per_site
    });
    if !is_cut {
        return Vec::new();
    }
    let is_finished = |site: &str| counts.get(site).is_some_and(|&count| count >= per_site);
    answer.rows.retain(|row| is_finished(text(row, column)));
    sites.iter().copied().filter(|site| !is_finished(site)).collect()
}

/// Returns true if each row of the answer belongs to one site.
pub fn has_site_rows(query: &v1::Query) -> bool {
    position(&query.group_by, SITE).is_some()
}

/// Returns a query for some of its sites, in the calendar of all of them.
pub(crate) fn narrowed(query: &v1::Query, sites: &str, calendar: &Calendar) -> v1::Query {
    v1::Query {
        site: sites.to_owned(),
        timezone: calendar.timezone.to_string(),
        week_start: calendar.week_start.to_string(),
        ..query.clone()
    }
}

/// Returns the answer to a query, given those for disjoint sets of its sites. It has the columns of the first one.
///
/// Rows with the same time and groups are added up, so they must have only counts and sums. The caller adds the gaps of the further answers.
pub fn add_up(query: &v1::Query, answers: &[v1::Answer]) -> v1::Answer {
    let Some((first, others)) = answers.split_first() else { return v1::Answer::default() };
    let keys = first_group(query) + query.group_by.len();
    let mut sums: BTreeMap<Vec<&str>, v1::Row> = BTreeMap::new();
    for row in answers.iter().flat_map(|answer| &answer.rows) {
        match sums.entry((0..keys).map(|column| text(row, column)).collect()) {
            Entry::Vacant(entry) => _ = entry.insert(row.clone()),
            Entry::Occupied(sum) => {
                for (sum, value) in sum.into_mut().values.iter_mut().zip(&row.values).skip(keys) {
                    sum.kind = add(sum, value);
                }
            }
        }
    }
    let mut facts = first.facts.clone().unwrap_or_default();
    for other in others {
        add_facts(&mut facts, &first.columns, other);
    }
    facts.truncated = false;
    let mut rows = sums.into_values().collect();
    order_and_limit(query, &mut rows, &mut facts);
    v1::Answer { rows, columns: first.columns.clone(), facts: Some(facts) }
}

/// Only revenue can be negative, and it is a whole number of cents.
fn add(one: &v1::Value, other: &v1::Value) -> Option<Kind> {
    if let (Kind::Integer(one), Kind::Integer(other)) = (one.kind.as_ref()?, other.kind.as_ref()?) {
        return Some(Kind::Integer(one.saturating_add(*other)));
    }
    let sum = rank(one) + rank(other);
    Some(if sum < 0.0 { Kind::Number(sum) } else { Kind::Integer(sum as u64) })
}

/// A measure of the other answer may have another name in the same column.
fn add_facts(facts: &mut v1::Facts, columns: &[String], other: &v1::Answer) {
    let Some(added) = &other.facts else { return };
    facts.freshness_ms = facts.freshness_ms.into_iter().chain(added.freshness_ms).min();
    facts.from_memory += added.from_memory;
    facts.from_history += added.from_history;
    facts.late += added.late;
    facts.rejected += added.rejected;
    for (name, own_name) in other.columns.iter().zip(columns) {
        if let Some(&error) = added.errors.get(name) {
            let largest = facts.errors.entry(own_name.clone()).or_default();
            *largest = largest.max(error);
        }
    }
    add_new(&mut facts.capped, &added.capped);
    add_new(&mut facts.from_tables, &added.from_tables);
    add_new(&mut facts.other_days, &added.other_days);
    add_new(&mut facts.hints, &added.hints);
}

fn add_new<T: Clone + PartialEq>(list: &mut Vec<T>, added: &[T]) {
    for item in added {
        if !list.contains(item) {
            list.push(item.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn answer(rows: &[(&str, i64)]) -> v1::Answer {
        let number = |cents: i64| u64::try_from(cents).map_or(Kind::Number(cents as f64), Kind::Integer);
        let rows = rows.iter().map(|&(source, cents)| v1::Row {
            values: [Kind::Text(source.to_owned()), number(cents)]
                .map(|kind| v1::Value { kind: Some(kind) })
                .into(),
        });
        v1::Answer { rows: rows.collect(), ..v1::Answer::default() }
    }

    #[test]
    fn a_site_is_unfinished_if_the_limit_may_have_cut_its_first_rows() {
        let rows = [("a", 9), ("a", 8), ("b", 7), ("a", 6)];
        for (limit, kept, unfinished) in [(4, 2, &["b", "c"][..]), (5, 3, &[])] {
            let query = v1::Query { group_by: vec![SITE.to_owned()], limit, ..v1::Query::default() };
            let mut first = answer(&rows);
            assert_eq!(take_unfinished(&query, &mut first, &["a", "b", "c"], 2), unfinished);
            assert_eq!(first.rows, answer(&rows[..kept]).rows);
        }
    }

    #[test]
    fn rows_are_added_up_before_they_are_cut() {
        let query = v1::Query { group_by: vec!["source".to_owned()], limit: 3, ..v1::Query::default() };
        let one = answer(&[("a", 9), ("b", 6), ("c", -4), ("d", -2)]);
        let other = answer(&[("b", 6), ("d", 3), ("c", 1)]);
        let sum = add_up(&query, &[one, other]);
        assert_eq!(sum.rows, answer(&[("b", 12), ("a", 9), ("d", 1)]).rows);
        assert!(sum.facts.unwrap().truncated);
    }
}
