//! Hints for answers about conversions and visits that are right, but probably not what the caller meant.
//!
//! A conversion happens on a page like `/thanks`, which has no author, and which the reader reaches from the checkout.
//!
//! Invariant: a hint follows from the query and its answer alone, so it reveals nothing else.

use super::fields::FactField;
use super::goal::{GoalMeasure, goal_measures, has_goal};
use super::{URL, field_names, first_group, include, is_nonzero, position, rank, text};
use crate::data::schema::{MORE_PREFIX, Measure, Schema, is_of_person};
use crate::data::web::visits::{VISIT_CHANNEL, VISIT_SOURCE, VISIT_STORY};
use crate::pages::Fact;
use crate::query::DateField;
use crate::query::{kind_filter_name, split_ratio};
use tidemark_proto::v1;
use v1::value::Kind;

/// Kinds that happen on the story itself, and the pattern that includes them.
const READING_KINDS: [&str; 7] = ["view", "engage", "share", "link_click", "outbound_link", "download", "*"];

const NEEDS_EDGE: &str = "Only edges and log imports derive sources and visits. If these events came by gRPC or /v1/events, \
    post them with their referrer to /v1/collect of an edge instead.";
const NOT_RECORDED: &str = "An empty visit_channel was not recorded: the event had no known visit, or its edge did not record channels.";

/// Returns a hint if events lack what an edge derives. It is for single answers: live ones would lose their increments to it.
pub fn sender_hint(query: &v1::Query, schema: &Schema, answer: &v1::Answer) -> Option<&'static str> {
    let facts = answer.facts.as_ref()?;
    let keys = first_group(query) + query.group_by.len();
    let rows: Vec<&v1::Row> =
        answer.rows.iter().filter(|row| row.values.iter().skip(keys).any(is_nonzero)).collect();
    let empty_rows = |name: &str| {
        let column = position(&answer.columns, name);
        column.map_or(0, |column| rows.iter().filter(|row| text(row, column).is_empty()).count())
    };
    if schema.is_latest_default(VISIT_CHANNEL) && empty_rows(VISIT_CHANNEL) > 0 {
        return Some(NOT_RECORDED);
    }
    // A part of the events may well have no source, or start no visit.
    if !query.filters.is_empty() || facts.truncated || !facts.complete {
        return None;
    }
    let lacks = match position(&answer.columns, "visits") {
        Some(column) => {
            let has_events = !rows.is_empty() || facts.from_memory > 0 || facts.from_history > 0;
            has_events && !rows.iter().any(|row| row.values.get(column).is_some_and(is_nonzero))
        }
        None => {
            !rows.is_empty()
                && ["source", "channel", VISIT_SOURCE].into_iter().any(|name| empty_rows(name) == rows.len())
        }
    };
    lacks.then_some(NEEDS_EDGE)
}

/// Returns the hints for an answer, as sentences.
pub fn hints(query: &v1::Query, schema: &Schema, answer: &v1::Answer) -> Vec<String> {
    let is_goal = has_goal(query, schema);
    let selects_conversions = selects_conversions(query, schema);
    let keys = first_group(query) + query.group_by.len();
    let mut hints = Vec::new();
    for (column, name) in answer.columns.iter().enumerate().skip(keys).take(query.measures.len().max(1)) {
        if !selects_conversions && !counts_conversions(name, schema) {
            continue;
        }
        let rows: Vec<&v1::Row> =
            answer.rows.iter().filter(|row| row.values.get(column).is_some_and(is_nonzero)).collect();
        for field in field_names(query) {
            let Some(better) = field_of_visit(field, schema) else { continue };
            let is_misleading = match position(&query.group_by, field) {
                Some(at) => is_mostly_unset(&rows, first_group(query) + at, column),
                None => rows.is_empty(),
            };
            if is_goal || is_misleading {
                let remedy = format!("For what led to it, use {better}.");
                include(
                    &mut hints,
                    &format!("{field} is that of the page on which a conversion happened. {remedy}"),
                );
            }
        }
        if name == "views" && selects_conversions && rows.is_empty() {
            let better =
                if is_goal { GoalMeasure::Conversions.name_in(schema) } else { "count()".to_owned() };
            hints.push(format!("views counts only page views. For these events, use the measure {better}."));
        }
        if goal_measures(name, schema).any(|measure| measure == GoalMeasure::Rate)
            && !rows.is_empty()
            && rows.iter().all(|row| row.values[column].kind == Some(Kind::Number(1.0)))
            && let Some(field) = field_names(query).find(|field| is_custom(field, schema))
        {
            hints.push(format!("Only converting visitors have {field}. For a rate, send it with views too."));
        }
    }
    hints
}

/// Returns false if no answer with these measures has [`hints`].
pub fn may_have_hints(query: &v1::Query, schema: &Schema) -> bool {
    let first = schema.measures().first().filter(|_| query.measures.is_empty()).map(|measure| &measure.name);
    selects_conversions(query, schema)
        || query.measures.iter().chain(first).any(|name| counts_conversions(name, schema))
}

fn selects_conversions(query: &v1::Query, schema: &Schema) -> bool {
    has_goal(query, schema) || query.filters.iter().any(|filter| lists_conversions(filter, schema))
}

/// Returns true if at least half of a measure has no value in a group. A few conversions may happen on a story, at its paywall.
fn is_mostly_unset(rows: &[&v1::Row], group: usize, measure: usize) -> bool {
    let mut lead = 0.0;
    for row in rows {
        let amount = rank(&row.values[measure]).abs();
        lead += if text(row, group).is_empty() { amount } else { -amount };
    }
    lead >= 0.0
}

/// Returns true for a dimension that only the site's own code can send.
fn is_custom(field: &str, schema: &Schema) -> bool {
    field.starts_with(MORE_PREFIX)
        || (schema.dimension_index(field).is_some() && Schema::default().dimension_index(field).is_none())
}

fn is_conversion(kind: &str) -> bool {
    is_of_person(kind) && !READING_KINDS.contains(&kind)
}

fn lists_conversions(filter: &v1::Filter, schema: &Schema) -> bool {
    filter.dimension == kind_filter_name(schema)
        && !filter.r#in.is_empty()
        && filter.r#in.iter().all(|kind| is_conversion(kind))
}

fn counts_conversions(name: &str, schema: &Schema) -> bool {
    let name = split_ratio(name).map_or(name, |(sum, _)| sum);
    let defined = Measure::from_definition(name);
    let Some(measure) = defined.as_ref().or_else(|| schema.measure(name)) else { return false };
    match &measure.event_kind {
        Some(kinds) => kinds.split('|').map(str::trim).all(is_conversion),
        None => measure.aggregate.value() == Some("revenue_cents"),
    }
}

/// Returns the field that describes the visit as this one describes the event's own page.
fn field_of_visit(name: &str, schema: &Schema) -> Option<String> {
    let name =
        FactField::parse(name).filter(|field| field.page == URL).map_or(name, |field| field.fact_name());
    let dimension = match name {
        "channel" if schema.is_latest_default(VISIT_CHANNEL) => VISIT_CHANNEL,
        "source" | "referrer" | "channel" => VISIT_SOURCE,
        "campaign" => "visit_campaign",
        _ if Fact::from_name(name).is_some() && !schema.is_own_default(name) => VISIT_STORY,
        _ if DateField::parse(name, schema).is_some_and(|field| field != DateField::EventDay) => VISIT_STORY,
        _ => return None,
    };
    schema.dimension_index(dimension)?;
    Some(if dimension == VISIT_STORY { format!("{dimension}.{name}") } else { dimension.to_owned() })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rate_by_a_dimension_that_only_conversions_have_gets_a_hint() {
        let dimensions = vec!["device".to_owned(), "plan".to_owned()];
        let schema = Schema::new(dimensions, Schema::default().measures().to_vec()).unwrap();
        for (field, rate, count) in
            [("plan", 1.0, 1), ("more.offer", 1.0, 1), ("plan", 0.5, 0), ("device", 1.0, 0)]
        {
            let columns = vec![field.to_owned(), "conversion_rate".to_owned()];
            let query = v1::Query {
                group_by: columns[..1].to_vec(),
                measures: columns[1..].to_vec(),
                filters: vec![super::super::filter_by("goal", ["Sales"])],
                ..v1::Query::default()
            };
            let values =
                [Kind::Text("a".to_owned()), Kind::Number(rate)].map(|kind| v1::Value { kind: Some(kind) });
            let answer = v1::Answer { columns, rows: vec![v1::Row { values: values.into() }], facts: None };
            assert_eq!(hints(&query, &schema, &answer).len(), count, "{field} {rate}");
        }
    }

    #[test]
    fn events_without_sources_or_visits_get_a_hint() {
        for (field, value, measure, number, hint) in [
            ("source", "", "views", 3, Some(NEEDS_EDGE)),
            ("source", "Google", "views", 3, None),
            ("source", "", "visits", 3, None),
            ("url", "/", "visits", 0, Some(NEEDS_EDGE)),
            (VISIT_CHANNEL, "", "views", 3, Some(NOT_RECORDED)),
            (VISIT_CHANNEL, "", "views", 0, None),
        ] {
            let mut query = v1::Query { group_by: vec![field.to_owned()], ..v1::Query::default() };
            let values = [Kind::Text(value.to_owned()), Kind::Integer(number)]
                .map(|kind| v1::Value { kind: Some(kind) });
            let answer = v1::Answer {
                columns: vec![field.to_owned(), measure.to_owned()],
                rows: vec![v1::Row { values: values.into() }],
                facts: Some(v1::Facts { complete: true, from_memory: 3, ..v1::Facts::default() }),
            };
            assert_eq!(sender_hint(&query, &Schema::default(), &answer), hint, "{answer:?}");
            query.filters.push(super::super::filter_by("url", ["/"]));
            assert_ne!(sender_hint(&query, &Schema::default(), &answer), Some(NEEDS_EDGE));
        }
    }

    #[test]
    fn a_few_conversions_on_stories_do_not_hide_the_hint() {
        let columns = vec!["author".to_owned(), "count(subscribe)".to_owned()];
        let query = v1::Query {
            group_by: columns[..1].to_vec(),
            measures: columns[1..].to_vec(),
            ..v1::Query::default()
        };
        for (on_stories, count) in [(0, 1), (5, 1), (6, 0)] {
            let rows = [("", 5), ("Ann", on_stories)].map(|(author, number)| v1::Row {
                values: [Kind::Text(author.to_owned()), Kind::Integer(number)]
                    .map(|kind| v1::Value { kind: Some(kind) })
                    .into(),
            });
            let answer = v1::Answer { columns: columns.clone(), rows: rows.into(), ..v1::Answer::default() };
            assert_eq!(hints(&query, &Schema::default(), &answer).len(), count, "{on_stories}");
        }
    }
}
