//! The way to a goal: the visitors who took its steps in order, on one day.
//!
//! Ann views a product at 9:00, fills her cart at 9:02, and buys at 9:10. Ben fills his cart from a list at 9:00, views a product at 9:05, and
//! leaves. The steps *product, cart, purchase* have 2, 1 and 1 visitors: Ben's cart came too early.
//!
//! 1. Each step is a plain query, whose filters select its events. Its measure lists their [visitors and times](crate::data::frames::measure::moments).
//! 2. [`Counts::add_visitors`] keeps each visitor's earliest event of the first step, then the earliest one of the second step from that time on,
//!    and so on. An earlier event never leaves fewer chances than a later one, so this finds every visitor who took the steps.
//!    One event takes one step. If two steps can have the same events, a further query finds these.
//! 3. Days add up, and so do parts of the visitors. That bounds the memory, and a day that has ended is counted once.
//!
//! The day is that of the site's calendar, so that the days of a range add up, and each can be kept.
//!
//! The steps are computed when a query asks, so new steps cover the past and the events of servers. An edge that marked the progress of a visit would
//! know neither.

use super::fields::FactField;
use super::goal::{GoalQuery, is_goal_filter};
use super::reach::{is_of_conversion, page_field};
use super::{filter_by, first_group, page_pattern, row_limit, text};
use crate::data::digits::thousands;
use crate::data::excerpt::quoted;
use crate::data::frames::measure::MeasureColumn;
use crate::data::frames::measure::moments::{Moments, VisitorPart};
use crate::data::schema::{Aggregate, Schema};
use crate::data::time::{BucketStart, EventTime, Granularity};
use crate::data::web::visits::{RECENT_STORY, VISIT_STORY};
use crate::query::partial::Partial;
use crate::query::{MAX_FILTER_VALUES, Query, QueryError, kind_filter_name};
use hashbrown::{HashMap, HashSet};
use std::ops::Range;
use tidemark_proto::v1;
use v1::value::Kind;

/// Most steps before a goal.
pub const MAX_EARLIER_STEPS: usize = 5;
/// Measure with the share of a step's visitors who did not take the next one.
pub const LOSS_RATE: &str = "loss_rate";

const STEP: &str = "goal.step";
const VISITORS: &str = "visitors";
const LOST: &str = "lost_visitors";
pub(super) const MEASURES: [&str; 3] = [VISITORS, LOST, LOSS_RATE];
const EVENTS: &str = "count()";
/// A little more than the two years that a store keeps by default.
const MAX_DAYS: usize = 800;

/// Returns true if a query asks for the steps of a goal.
pub fn is_funnel(query: &v1::Query) -> bool {
    query.group_by.iter().any(|name| name == STEP)
}

/// Returns the kind or the pattern.
pub fn step_name(step: &v1::GoalStep) -> &str {
    if step.url.is_empty() { &step.kind } else { &step.url }
}

/// Returns the earlier steps of a goal, and the goal itself.
pub fn all_steps(goal: &v1::Goal) -> Vec<v1::GoalStep> {
    let earlier = goal.steps.iter().flat_map(|steps| &steps.list).take(MAX_EARLIER_STEPS).cloned();
    earlier.chain([v1::GoalStep { kind: goal.kind.clone(), url: goal.url.clone() }]).collect()
}

/// Refuses the parts of a query that have no meaning for steps.
pub(crate) fn check(query: &v1::Query, schema: &Schema) -> Result<(), QueryError> {
    if !is_funnel(query) {
        return Ok(());
    }
    let has_goal = query.filters.iter().any(|filter| is_goal_filter(filter, schema));
    let has_age = query.filters.iter().any(|filter| FactField::depends_on_day(&filter.dimension));
    let has_other_measure = query.measures.iter().any(|name| !MEASURES.contains(&name.as_str()));
    for (is_wrong, field, remedy) in [
        (!has_goal, "filters", "add one like goal=Orders"),
        (query.group_by.len() > 1, "groupBy", "give no other group, but a filter"),
        (first_group(query) > 0, "granularity", "give all"),
        (!query.versus.is_empty(), "versus", "ask for each range by itself"),
        (has_age, "filters", "select pages by published_on in place of their story_age"),
        (has_other_measure, "measures", "give visitors, lost_visitors or loss_rate"),
    ] {
        if is_wrong {
            return Err(QueryError::new(field, format!("does not fit {STEP}: {remedy}")));
        }
    }
    Ok(())
}

/// Keeps the measure of the inner queries from callers.
///
/// # Errors
/// If the query has it.
pub fn refuse_moments(query: &Query) -> Result<(), QueryError> {
    match query.columns.iter().find(|column| matches!(column.aggregate, Aggregate::Moments(_))) {
        Some(column) => Err(QueryError::new(
            "measures",
            format!("{} is not a measure: group a goal by {STEP}", quoted(&column.name)),
        )),
        None => Ok(()),
    }
}

/// Divides the range of a query at each midnight, up to the end of today. There is at least one day.
///
/// # Errors
/// If they are too many.
pub fn days(query: &Query) -> Result<Vec<Range<EventTime>>, QueryError> {
    let mut days = Vec::new();
    let mut start = query.from;
    while days.len() < MAX_DAYS {
        let end = query.calendar.step_end(Granularity::Day, BucketStart::containing(start)).min(query.to);
        days.push(start..end);
        if end == query.to || end > query.as_of {
            return Ok(days);
        }
        start = end;
    }
    Err(QueryError::new("from", format!("{STEP} reads at most {MAX_DAYS} days: give a shorter range")))
}

/// Returns true for a filter that only a conversion can pass.
fn is_for_last_step(filter: &v1::Filter, schema: &Schema) -> bool {
    let name = page_field(&filter.dimension);
    is_of_conversion(name, schema) || [VISIT_STORY, RECENT_STORY].contains(&name)
}

/// Returns true if one event can belong to both steps.
fn may_overlap(a: &v1::GoalStep, b: &v1::GoalStep) -> bool {
    let [(start_a, has_star_a), (start_b, has_star_b)] = [a, b].map(|step| {
        step.url.split_once('*').map_or((step.url.as_str(), step.url.is_empty()), |(start, _)| (start, true))
    });
    event_kind(a) == event_kind(b)
        && (start_a == start_b
            || (has_star_a && start_b.starts_with(start_a))
            || (has_star_b && start_a.starts_with(start_b)))
}

fn event_kind(step: &v1::GoalStep) -> &str {
    if step.url.is_empty() { &step.kind } else { "view" }
}

/// Returns the positions of the pairs of steps that can have the same events, the earlier step first.
pub fn overlaps(steps: &[v1::GoalStep]) -> Vec<[usize; 2]> {
    let pairs = (0..steps.len()).flat_map(|later| (0..later).map(move |earlier| [earlier, later]));
    pairs.filter(|&[earlier, later]| may_overlap(&steps[earlier], &steps[later])).collect()
}

/// The events of one step, or those that two steps have in common.
#[derive(Debug)]
pub struct StepEvents(v1::Query);

impl StepEvents {
    /// Returns those of each step.
    ///
    /// The filters of the query choose the visitors who enter. If they applied to all steps, `device=mobile` would lose every buyer whose order
    /// comes from the shop's server. Filters that only a conversion can pass, like its currency, apply to the last step.
    pub fn for_steps(asked: &GoalQuery, steps: &[v1::GoalStep], schema: &Schema) -> Vec<Self> {
        let v1::Query { site, timezone, filters, .. } = &asked.wire;
        let mut all = Vec::new();
        for step in steps {
            let mut filters = vec![filter_by(kind_filter_name(schema), [event_kind(step)])];
            if !step.url.is_empty() {
                filters.extend(page_pattern::filters(&step.url));
            }
            all.push(Self(v1::Query {
                site: site.clone(),
                timezone: timezone.clone(),
                filters,
                ..v1::Query::default()
            }));
        }
        for filter in filters.iter().filter(|filter| !is_goal_filter(filter, schema)) {
            let step = if is_for_last_step(filter, schema) { all.last_mut() } else { all.first_mut() };
            if let Some(Self(query)) = step {
                query.filters.push(filter.clone());
            }
        }
        all
    }

    /// Returns the events that another step has, too.
    #[must_use]
    pub fn shared_with(&self, other: &Self) -> Self {
        let mut query = self.0.clone();
        query
            .filters
            .extend(other.0.filters.iter().filter(|filter| !self.0.filters.contains(filter)).cloned());
        Self(query)
    }

    /// Returns the query for the pages that pass a filter like `url.author`, which nodes do not know; `None` if there is no such filter left.
    pub fn pages_query(&self, range: &Range<EventTime>) -> Option<v1::Query> {
        let group_by = vec![self.page_with_facts()?.to_owned()];
        Some(v1::Query { group_by, limit: MAX_FILTER_VALUES as u32 / 2, ..self.count(range) })
    }

    /// Replaces that filter by the pages of its answer.
    pub fn list_pages(&mut self, pages: &v1::Answer) {
        let Some(page) = self.page_with_facts() else { return };
        let filters = &mut self.0.filters;
        filters.retain(|filter| FactField::parse(&filter.dimension).is_none_or(|field| field.page != page));
        let mut listed = filter_by(page, pages.rows.iter().map(|row| text(row, 0)));
        listed.r#in.sort_unstable();
        // An empty list is no valid condition, but every text begins with the empty one.
        listed.not_prefix = pages.rows.is_empty().then(String::new);
        filters.push(listed);
    }

    /// Returns the query whose partial [`Counts::add_visitors`] reads.
    pub fn moments_query(&self, day: &Range<EventTime>, part: VisitorPart) -> v1::Query {
        let mut query =
            v1::Query { granularity: Granularity::FiveMinutes.name().to_owned(), ..self.count(day) };
        query.measures.push(part.to_string());
        query
    }

    fn page_with_facts(&self) -> Option<&'static str> {
        self.0.filters.iter().find_map(|filter| Some(FactField::parse(&filter.dimension)?.page))
    }

    fn count(&self, range: &Range<EventTime>) -> v1::Query {
        v1::Query {
            from: range.start.to_string(),
            to: range.end.to_string(),
            measures: vec![EVENTS.to_owned()],
            ..self.0.clone()
        }
    }
}

/// Numbers of a funnel for some days.
#[derive(Clone, Debug, Default)]
pub struct Counts {
    steps: [StepCounts; MAX_EARLIER_STEPS + 1],
    has_coarse_times: bool,
}

#[derive(Clone, Copy, Debug, Default)]
struct StepCounts {
    visitors: u64,
    events: u64,
    events_with_visitor: u64,
}

fn columns(partial: &Partial) -> (&[u64], &[Moments]) {
    let [MeasureColumn::Integers(events), MeasureColumn::Moments(_, buckets)] = &partial.measures[..] else {
        unreachable!("these are the measures of a step")
    };
    (events, buckets)
}

/// Returns the visitor and the time of each event.
fn moments(partial: &Partial, is_coarse: bool) -> impl Iterator<Item = (u64, u64)> {
    partial.time.iter().zip(columns(partial).1).flat_map(move |(&start_s, moments)| {
        let start_ms = u64::from(start_s) * 1_000;
        moments.iter().map(move |(visitor, offset_ms)| {
            (visitor, start_ms + if is_coarse { 0 } else { offset_ms.into() })
        })
    })
}

/// Returns the moments at which two steps have one event together, and no other one.
fn only_events(both: &Partial, steps: [&Partial; 2], is_coarse: bool) -> impl Iterator<Item = (u64, u64)> {
    let mut counts: HashMap<(u64, u64), u32> = moments(both, is_coarse).map(|moment| (moment, 0)).collect();
    for moment in steps.into_iter().flat_map(|step| moments(step, is_coarse)) {
        if let Some(count) = counts.get_mut(&moment) {
            *count += 1;
        }
    }
    counts.into_iter().filter_map(|(moment, count)| (count <= 2).then_some(moment))
}

impl Counts {
    /// Adds a part of one day's visitors, given the partial of each step, and then that of each of the [`overlaps`]. It takes up to three times
    /// their memory.
    pub fn add_visitors(&mut self, partials: &[&Partial], overlaps: &[[usize; 2]]) {
        // An exact time cannot be compared with a bucket, so one cold table decides for its whole day.
        let is_coarse = partials.iter().any(|partial| !partial.facts.from_tables.is_empty());
        self.has_coarse_times |= is_coarse;
        let (steps, shared) = partials.split_at(partials.len() - overlaps.len());
        // By step: the time at which each visitor has taken it.
        let mut taken: Vec<HashMap<u64, u64>> = Vec::new();
        for (step, (counts, partial)) in self.steps.iter_mut().zip(steps).enumerate() {
            // Each part counts the events of all visitors.
            counts.events = columns(partial).0.iter().sum();
            counts.events_with_visitor += columns(partial).1.iter().map(Moments::count).sum::<u64>();
            let mut used = HashSet::new();
            for (&[earlier, _], both) in overlaps.iter().zip(shared).filter(|([_, later], _)| *later == step)
            {
                let only = only_events(both, [steps[earlier], partial], is_coarse);
                used.extend(only.filter(|(visitor, time_ms)| taken[earlier].get(visitor) == Some(time_ms)));
            }
            let mut earliest: HashMap<u64, u64> = HashMap::new();
            for (visitor, time_ms) in moments(partial, is_coarse).filter(|moment| !used.contains(moment)) {
                if taken.last().is_none_or(|times| times.get(&visitor).is_some_and(|&since| since <= time_ms))
                {
                    let first = earliest.entry(visitor).or_insert(time_ms);
                    *first = time_ms.min(*first);
                }
            }
            counts.visitors += earliest.len() as u64;
            taken.push(earliest);
        }
    }

    /// Adds another day.
    pub fn add_day(&mut self, day: &Self) {
        self.has_coarse_times |= day.has_coarse_times;
        for (all, day) in self.steps.iter_mut().zip(day.steps) {
            all.visitors += day.visitors;
            all.events += day.events;
            all.events_with_visitor += day.events_with_visitor;
        }
    }

    /// Returns the answer, with a row for each step.
    pub fn answer(
        &self,
        asked: &GoalQuery,
        steps: &[v1::GoalStep],
        schema: &Schema,
        mut facts: v1::Facts,
    ) -> v1::Answer {
        let v1::Query { measures, filters, .. } = &asked.wire;
        let counts = &self.steps[..steps.len()];
        // A subscriber whom another author has won does not pass such a filter, and yet is not lost.
        let mut comparable = counts;
        if steps.len() > 1 && filters.iter().any(|filter| is_for_last_step(filter, schema)) {
            comparable = &counts[..steps.len() - 1];
            facts.hints.push(
                "A filter applies only to the last step, so the loss before it is not known.".to_owned(),
            );
        }
        let limit = row_limit(&asked.wire);
        let mut rows = Vec::new();
        for (at, step) in steps.iter().enumerate().take(limit) {
            let StepCounts { visitors, events, events_with_visitor } = counts[at];
            let lost = comparable.get(at + 1).map(|next| visitors - next.visitors);
            let mut cells = vec![Some(Kind::Text(step_name(step).to_owned()))];
            cells.extend(measures.iter().map(|name| match name.as_str() {
                VISITORS => Some(Kind::Integer(visitors)),
                LOST => lost.map(Kind::Integer),
                _ => lost.filter(|_| visitors > 0).map(|lost| Kind::Number(lost as f64 / visitors as f64)),
            }));
            rows.push(v1::Row { values: cells.into_iter().map(|kind| v1::Value { kind }).collect() });
            if events > events_with_visitor {
                facts.hints.push(format!(
                    "Events without a visitor take no step: {} of {} at {}. Send the visitor with them.",
                    thousands(events - events_with_visitor),
                    thousands(events),
                    quoted(step_name(step)),
                ));
            }
        }
        if self.has_coarse_times && steps.len() > 1 {
            facts.five_minute_times = true;
            facts.hints.push(
                "Some times are only known to five minutes. Steps within these count as in order.".to_owned(),
            );
        }
        facts.limit = limit as u32;
        facts.truncated = steps.len() > limit;
        v1::Answer {
            columns: [STEP.to_owned()].into_iter().chain(measures.clone()).collect(),
            rows,
            facts: Some(facts),
        }
    }
}
