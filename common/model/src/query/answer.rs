//! Converts a merged partial into the answer for the user.

pub(super) mod bounds;
mod ranking;
mod running;
pub mod size;

pub use running::{Finish, RunningAnswer};

use crate::data::frames::measure::MeasureColumn;
use crate::data::frames::measure::distribution::{RELATIVE_ERROR, VALUE_MAX};
use crate::data::frames::measure::unique::STANDARD_ERROR;
use crate::data::schema::Aggregate;
use crate::data::time::{EventTime, Granularity};
use crate::query::partial::Partial;
use crate::query::scan::ranks_urls_by_sums;
use crate::query::statistic::read;
use crate::query::{Query, QueryMeasure};
use bounds::Estimates;
use std::cmp::Ordering;
use std::collections::HashMap;
use std::convert::Infallible;
use tidemark_proto::v1;
use v1::value::Kind;

/// Rows after which the caller may stop the work.
const ROWS_PER_CHECK: usize = 4096;

/// Returns the answer to `query` at `now`, from a partial that was merged over all shards.
///
/// The facts do not say yet which shards were asked and answered.
pub fn answer(partial: Partial, query: &Query, now: EventTime) -> v1::Answer {
    let Ok(answer) = answer_within(partial, query, now, &|_| Ok::<(), Infallible>(()));
    answer
}

/// Returns the same as [`answer`]. Calls `reserve` with a number of bytes before it allocates them, and regularly with 0. The bytes include
/// room for encoding the answer.
///
/// # Errors
/// The first error of `reserve`.
pub fn answer_within<E>(
    mut partial: Partial,
    query: &Query,
    now: EventTime,
    reserve: &dyn Fn(usize) -> Result<(), E>,
) -> Result<v1::Answer, E> {
    // The partial has all rows of all shards now, so salted URLs need no exception.
    partial.salted_urls.clear();
    let rows_before = partial.len();
    partial.truncate_to_limit(query);
    let truncated = partial.len() < rows_before || may_lack_rows(&partial, query);
    if query.fill && !truncated {
        partial.fill_steps(query, reserve)?;
    }
    let columns = columns(query);
    let mut rows: Vec<u32> = (0..partial.len() as u32).collect();
    reserve(size::answer_bytes(&partial, &rows, columns.len()))?;
    // An estimate that gives way to a bound keeps its error.
    let facts = v1::Facts { truncated, ..facts(&partial, &rows, query, now) };
    bounds::apply(&mut partial, query);
    let keys = partial.order_keys(query);
    rows.sort_by(|&a, &b| compare_rows(&partial, a, b, |row| keys[row as usize]));
    let mut answer_rows = Vec::with_capacity(rows.len());
    for chunk in rows.chunks(ROWS_PER_CHECK) {
        reserve(0)?;
        answer_rows.extend(
            chunk
                .iter()
                .map(|&row| answer_row(&partial, query, row as usize, columns.len(), &Estimates::default())),
        );
    }
    Ok(v1::Answer { columns, rows: answer_rows, facts: Some(facts) })
}

/// Orders two rows by their time, then by their descending keys, then by their groups.
fn compare_rows<K: Ord>(partial: &Partial, a: u32, b: u32, key: impl Fn(u32) -> K) -> Ordering {
    let by_time = partial.time[a as usize].cmp(&partial.time[b as usize]);
    by_time.then_with(|| key(b).cmp(&key(a))).then_with(|| partial.compare_groups(a, b))
}

/// Returns whether nodes may have more rows than they returned. Nodes return one row more than the limit, but never more than
/// the largest limit.
fn may_lack_rows(partial: &Partial, query: &Query) -> bool {
    let nodes_truncate =
        query.has_shard_local_groups() || ranks_urls_by_sums(query) && !query.needs_all_rows();
    nodes_truncate && query.limit >= query.max_limit() && partial.has_step_with(query.limit)
}

fn columns(query: &Query) -> Vec<String> {
    let time = (query.granularity != Granularity::All).then(|| "time".to_owned());
    let groups = query.group_by.iter().map(|field| field.name().to_owned());
    let measures = query.measures.iter().map(|measure| measure.name.clone());
    let versus =
        query.versus.map(|_| query.measures.iter().map(|measure| format!("versus.{}", measure.name)));
    time.into_iter().chain(groups).chain(measures).chain(versus.into_iter().flatten()).collect()
}

fn answer_row(partial: &Partial, query: &Query, row: usize, width: usize, estimates: &Estimates) -> v1::Row {
    let text = |text: String| v1::Value { kind: Some(Kind::Text(text)) };
    let time = (query.granularity != Granularity::All)
        .then(|| text(query.calendar.format(EventTime::from_unix_ms(i64::from(partial.time[row]) * 1000))));
    let groups = partial.groups.iter().map(|group| text(group.values.get(group.ids[row]).to_owned()));
    let numbers = |offset: usize| {
        let number = move |measure: &QueryMeasure| {
            let column = measure.column + offset;
            let estimate = estimates.get(column).map(Kind::Integer);
            estimate.or_else(|| read(&partial.measures[column], row, measure.statistic))
        };
        query.measures.iter().map(move |measure| v1::Value { kind: number(measure) })
    };
    let versus = query.versus.map(|_| {
        let is_comparable = query.is_comparable(partial.time[row]);
        let of_then = query.measures.iter().zip(numbers(query.columns.len()));
        // Null instead of zero: an unfinished step and past values of `active` have no number to compare.
        of_then.map(move |(measure, number)| {
            let is_there = is_comparable && query.columns[measure.column].aggregate != Aggregate::Active;
            if is_there { number } else { v1::Value { kind: None } }
        })
    });
    let mut values = Vec::with_capacity(width);
    values.extend(time.into_iter().chain(groups).chain(numbers(0)).chain(versus.into_iter().flatten()));
    v1::Row { values }
}

/// Returns the facts of an answer with these rows.
fn facts(partial: &Partial, rows: &[u32], query: &Query, now: EventTime) -> v1::Facts {
    let facts = &partial.facts;
    let text = |time: Option<EventTime>| time.map(|time| query.calendar.format(time)).unwrap_or_default();
    let age = |newest: i64| u64::try_from(now.as_unix_ms().saturating_sub(newest)).unwrap_or(0);
    v1::Facts {
        freshness_ms: facts.newest_event_ms.map(age),
        from_memory: facts.rollups_from_memory,
        from_history: facts.rollups_from_history,
        from_tables: facts.from_tables.iter().cloned().collect(),
        late: facts.late,
        rejected: facts.rejected,
        errors: errors(partial, rows, query),
        limit: query.limit as u32,
        capped: facts.capped.iter().cloned().collect(),
        ignored: facts.missed_names.iter().filter(|name| !query.reads(name)).cloned().collect(),
        missing: facts.gaps.iter().map(|(cause, text)| missing_history(cause, text)).collect(),
        running_from: text(query.running_from()),
        versus_until: text(query.versus_until()),
        timezone: query.calendar.timezone.to_string(),
        week_start: query.calendar.week_start.to_string(),
        other_days: facts
            .other_days
            .iter()
            .map(|(timezone, &end_s)| v1::OtherDays {
                timezone: timezone.clone(),
                until: query.calendar.format(EventTime::from_unix_ms(i64::from(end_s) * 1000)),
            })
            .collect(),
        ..v1::Facts::default()
    }
}

/// Reports a gap in history, for which no shard is responsible.
fn missing_history(cause: v1::Cause, text: &str) -> v1::Missing {
    v1::Missing {
        node: "history".to_owned(),
        reason: text.to_owned(),
        cause: cause.into(),
        ..v1::Missing::default()
    }
}

/// Error of each sketch that the query reads; 0 if no row is estimated.
fn errors(partial: &Partial, rows: &[u32], query: &Query) -> HashMap<String, f64> {
    let mut errors = HashMap::new();
    for (at, column) in partial.measures.iter().enumerate() {
        let (error, estimated) = match column {
            MeasureColumn::Integers(_) | MeasureColumn::Moments(..) => continue,
            MeasureColumn::Uniques(sets) => {
                (STANDARD_ERROR, rows.iter().any(|&row| sets[row as usize].is_estimated()))
            }
            // Larger values count as the largest one, so a number may be too small by any share.
            MeasureColumn::Distributions(distributions)
                if rows.iter().any(|&row| distributions[row as usize].max() == Some(VALUE_MAX)) =>
            {
                (1.0, true)
            }
            MeasureColumn::Distributions(distributions) => {
                (RELATIVE_ERROR, rows.iter().any(|&row| distributions[row as usize].is_estimated()))
            }
        };
        let worst: &mut f64 = errors.entry(query.columns[at % query.columns.len()].name.clone()).or_default();
        if estimated {
            *worst = error.max(*worst);
        }
    }
    errors
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::schema::Schema;
    use crate::query::MAX_LIMIT;

    #[test]
    fn a_list_that_a_node_may_have_cut_at_the_largest_limit_is_truncated() {
        let wire = v1::Query {
            site: "a.example".to_owned(),
            measures: vec!["views".to_owned(), "visitors".to_owned()],
            group_by: vec!["url".to_owned()],
            limit: MAX_LIMIT as u32,
            ..v1::Query::default()
        };
        let now = EventTime::from_unix_ms(1_700_000_000_000);
        let query = Query::parse(&wire, &Schema::default(), now).unwrap();
        for (rows, is_truncated) in [(MAX_LIMIT - 1, false), (MAX_LIMIT, true)] {
            let mut partial = Partial::new(&query);
            for page in 0..rows {
                partial.add_url(0, "", &format!("/{page}"), 1);
            }
            assert_eq!(answer(partial, &query, now).facts.unwrap().truncated, is_truncated);
        }
    }
}
