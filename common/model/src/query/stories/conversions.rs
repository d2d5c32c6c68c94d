//! Numbers of a goal.

use super::goal::{GoalMeasure, GoalQuery};
use super::reach::Reach;
use super::revenue::{AMOUNTS, NetRevenue};
use super::sites::has_site_rows;
use super::{
    filter_by, first_group, has_zero, include, integer, is_nonzero, order_and_limit, page_pattern, position,
    rename_measure, with_all_rows,
};
use crate::data::schema::Schema;
use crate::query::answer::bounds::is_within_error;
use crate::query::kind_filter_name;
use tidemark_proto::v1;
use v1::value::Kind;

/// Plan of a query about one goal.
#[derive(Debug)]
pub struct Conversions {
    /// Query for the goal's events. It may still name facts of pages.
    pub events: v1::Query,
    /// Set if a measure needs all visitors.
    pub reach: Option<Reach>,
    asked: GoalQuery,
    columns: Vec<Column>,
    /// Positions among the measures of `events`.
    conversions: usize,
    converting: Option<usize>,
}

/// Measure of the answer.
#[derive(Debug)]
struct Column {
    measure: Option<GoalMeasure>,
    /// Position among the measures of the events.
    input: usize,
    /// True for a count or sum, which is 0 without events.
    has_zero: bool,
}

impl Conversions {
    /// Plans a query, given its goal.
    pub fn plan(asked: GoalQuery, goal: &v1::Goal, schema: &Schema) -> Self {
        let mut events = v1::Query { measures: Vec::new(), ..asked.wire.clone() };
        events.filters.splice(asked.filter..=asked.filter, goal_filters(goal, schema));
        // Beside this exact number, no estimate of visitors is too high.
        let conversions = include(&mut events.measures, input_name(GoalMeasure::Conversions, goal));
        let mut columns = Vec::new();
        for name in &asked.wire.measures {
            let renamed = rename_measure(name, |side| {
                Some(input_name(GoalMeasure::parse(side, schema)?, goal).to_owned())
            });
            let input = renamed.as_deref().unwrap_or(name);
            columns.push(Column {
                measure: GoalMeasure::parse(name, schema),
                input: include(&mut events.measures, input),
                has_zero: has_zero(input, schema),
            });
        }
        events.order_by = events.measures[columns[asked.order].input].clone();
        if columns[asked.order].needs_reach() {
            events = with_all_rows(events);
        }
        let converting = position(&events.measures, input_name(GoalMeasure::Converting, goal));
        let reach = if columns.iter().any(Column::needs_reach) { Reach::plan(&asked, schema) } else { None };
        Self { events, reach, asked, columns, conversions, converting }
    }

    /// Plans a query whose rows are [added up](super::sites::add_up) with those of other sites.
    pub fn plan_part(mut asked: GoalQuery, goal: &v1::Goal, schema: &Schema) -> Self {
        // A row beyond the limit of each site may be within that of their sum.
        if !has_site_rows(&asked.wire) && !asked.wire.group_by.is_empty() {
            asked.wire = with_all_rows(asked.wire);
        }
        Self::plan(asked, goal, schema)
    }

    /// Returns the refunds to subtract from [`events`](Self::events), if the query has the revenue.
    pub fn net_revenue(&self, goal: &v1::Goal, schema: &Schema) -> Option<NetRevenue> {
        let mut filters = self.asked.wire.filters.clone();
        filters.remove(self.asked.filter);
        NetRevenue::for_goal(&self.events, filters, goal, schema)
    }

    /// Returns true if nodes cannot order the rows, so that the answer needs all of them.
    pub fn needs_all_rows(&self) -> bool {
        self.columns[self.asked.order].needs_reach()
    }

    /// Converts the answer to [`events`](Self::events), after [`reach`](Self::reach) has got its answers.
    pub fn finish(&self, mut answer: v1::Answer) -> v1::Answer {
        let wire = &self.asked.wire;
        let keys = self.keys();
        let prefixes: &[&str] = if wire.versus.is_empty() { &[""] } else { &["", "versus."] };
        let mut facts = answer.facts.take().unwrap_or_default();
        if keys == 0 && answer.rows.is_empty() && facts.complete {
            answer.rows.push(self.row_without_events(prefixes.len()));
        } else if !wire.group_by.is_empty() && wire.fill != Some(true) {
            // A goal's page also has events that are not views.
            answer.rows.retain(|row| row.values.iter().any(is_nonzero));
        }
        let converting_error = self.rename_errors(&mut facts);
        for row in &mut answer.rows {
            let numbers: Vec<v1::Value> =
                (0..prefixes.len()).flat_map(|range| self.numbers(row, range, converting_error)).collect();
            row.values.truncate(keys);
            row.values.extend(numbers);
        }
        answer.columns.truncate(keys);
        for prefix in prefixes {
            answer.columns.extend(wire.measures.iter().map(|name| format!("{prefix}{name}")));
        }
        if self.needs_all_rows() {
            order_and_limit(wire, &mut answer.rows, &mut facts);
        }
        v1::Answer { facts: Some(facts), ..answer }
    }

    /// Returns the number of columns before the measures.
    fn keys(&self) -> usize {
        first_group(&self.events) + self.events.group_by.len()
    }

    /// Returns the row of a total without conversions, which still has its visitors and a rate of 0.
    fn row_without_events(&self, ranges: usize) -> v1::Row {
        let mut values = vec![v1::Value { kind: Some(Kind::Integer(0)) }; self.events.measures.len()];
        for column in self.columns.iter().filter(|column| !column.has_zero) {
            values[column.input].kind = None;
        }
        v1::Row { values: vec![values; ranges].concat() }
    }

    /// Returns the measures of a row in the range (0) or the earlier one (1).
    fn numbers(&self, row: &v1::Row, range: usize, converting_error: f64) -> Vec<v1::Value> {
        let first = self.keys() + range * self.events.measures.len();
        let conversions = integer(row, first + self.conversions);
        let mut converting = self.converting.and_then(|at| integer(row, first + at));
        // An unfinished step has no earlier numbers.
        let reach = self.reach.as_ref().filter(|_| conversions.is_some());
        let mut reached = reach.and_then(|reach| reach.visitors(row, range));
        if converting.zip(reached).is_some_and(|(part, all)| part > all && is_within_error(part, all)) {
            if reach.is_some_and(|reach| reach.error > 0.0) {
                reached = converting;
            } else if converting_error > 0.0 {
                converting = reached;
            }
        }
        let numbers = self.columns.iter().map(|column| match column.measure {
            Some(GoalMeasure::Converting) => converting.map(Kind::Integer),
            Some(GoalMeasure::Reached) => reached.map(Kind::Integer),
            Some(GoalMeasure::Rate) => rate(conversions?, converting?, reached?).map(Kind::Number),
            _ => row.values.get(first + column.input)?.kind.clone(),
        });
        numbers.map(|kind| v1::Value { kind }).collect()
    }

    /// Lists the errors under the names that the query has. Returns that of the converting visitors.
    fn rename_errors(&self, facts: &mut v1::Facts) -> f64 {
        let Some(input) = self.converting else { return 0.0 };
        let converting = facts.errors.remove(&self.events.measures[input]).unwrap_or_default();
        let reached = self.reach.as_ref().map_or(0.0, |reach| reach.error);
        for (column, name) in self.columns.iter().zip(&self.asked.wire.measures) {
            let error = match column.measure {
                Some(GoalMeasure::Reached) => reached,
                Some(GoalMeasure::Rate) => converting.hypot(reached),
                _ if column.input == input => converting,
                _ => continue,
            };
            facts.errors.insert(name.clone(), error);
        }
        converting
    }
}

impl Column {
    fn needs_reach(&self) -> bool {
        self.measure.is_some_and(GoalMeasure::needs_reach)
    }
}

/// Returns the filters for a goal's events.
pub(super) fn goal_filters(goal: &v1::Goal, schema: &Schema) -> Vec<v1::Filter> {
    if goal.url.is_empty() {
        return vec![filter_by(kind_filter_name(schema), [&goal.kind])];
    }
    page_pattern::filters(&goal.url)
}

/// Returns the measure of the goal's events that a measure needs.
fn input_name(measure: GoalMeasure, goal: &v1::Goal) -> &'static str {
    let is_page = !goal.url.is_empty();
    match measure {
        GoalMeasure::Revenue => AMOUNTS,
        GoalMeasure::Conversions if is_page => "count(view)",
        GoalMeasure::Conversions => "count()",
        _ if is_page => "unique(visitor, view)",
        _ => "unique(visitor)",
    }
}

/// Returns the share of the visitors who converted. It has no meaning if conversions have no visitors, or other ones than the views.
fn rate(conversions: u64, converting: u64, reached: u64) -> Option<f64> {
    let has_meaning = reached > 0 && converting <= reached && (conversions == 0 || converting > 0);
    has_meaning.then(|| converting as f64 / reached as f64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::frames::measure::unique::STANDARD_ERROR;

    fn total(numbers: &[u64], facts: v1::Facts) -> v1::Answer {
        let values = numbers.iter().map(|&number| v1::Value { kind: Some(Kind::Integer(number)) }).collect();
        v1::Answer { rows: vec![v1::Row { values }], facts: Some(facts), ..v1::Answer::default() }
    }

    #[test]
    fn a_rate_needs_all_visitors_and_the_same_ones_on_both_sides() {
        let schema = Schema::default();
        let query = v1::Query {
            filters: vec![filter_by("goal", ["Paid"])],
            measures: vec!["conversion_rate".to_owned()],
            ..v1::Query::default()
        };
        let exact = v1::Facts { complete: true, ..v1::Facts::default() };
        let estimated =
            v1::Facts { errors: [("visitors".to_owned(), STANDARD_ERROR)].into(), ..exact.clone() };
        let partial = v1::Facts::default();
        for (conversions, converting, reached, facts, rate) in [
            (3, 2, 8, &exact, Some(0.25)),
            (0, 0, 8, &exact, Some(0.0)),
            (3, 0, 8, &exact, None),
            (0, 0, 0, &exact, None),
            (3, 2, 8, &partial, None),
            (3_001, 3_001, 3_000, &exact, None),
            (3_001, 3_001, 3_000, &estimated, Some(1.0)),
            (4_000, 4_000, 3_000, &estimated, None),
        ] {
            let asked = GoalQuery::parse(&query, &schema).unwrap().unwrap();
            let mut plan = Conversions::plan(asked, &v1::Goal::default(), &schema);
            plan.reach.as_mut().unwrap().add(&total(&[reached], facts.clone()));
            let answer = plan.finish(total(&[conversions, converting], exact.clone()));
            assert_eq!(answer.rows[0].values[0].kind, rate.map(Kind::Number), "{converting} of {reached}");
        }
    }
}
