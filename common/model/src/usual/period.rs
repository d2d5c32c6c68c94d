//! A period beside the same local times of earlier weeks.
//!
//! Invariant: the queries for earlier weeks stay the same for at least a step or five minutes, so that all readers can share their answers.

use super::columns::{is_complete, is_truncated, text, texts, time};
use super::counted::{self, CountedDays};
use super::measures::{JudgedMeasures, traffic_measure};
use super::rule::lumps::lump;
use super::rule::{Observed, Place, against_weeks};
use super::weeks::{EarlierWeeks, MAX_WEEKS, Series, Silence, Week};
use super::{
    BUCKET, DAY, HOUR, Judgement, LONGEST_TOTAL, Mode, Reason, Verdict, WEEK, elapsed, floor, url_filter,
    with_range,
};
use crate::data::frames::cardinality::OTHER;
use crate::data::schema::Schema;
use crate::data::time::{BucketStart, EventTime, Granularity};
use crate::query::stories::fields::PAGE_FIELDS;
use crate::query::stories::goal::{CURRENCY_FIELDS, has_goal};
use crate::query::{MAX_LIMIT, Query, QueryError, kind_filter_name};
use std::collections::BTreeSet;
use std::ops::Range;
use tidemark_proto::v1;

/// Pages that are looked up in earlier weeks by name. A longer list is compared with their top pages.
const MAX_NAMED_PAGES: usize = 2_000;

/// Comparison of a query with earlier weeks.
///
/// Ask [`own_query`](Self::own_query) and [`days_query`](Self::days_query), then the queries of the [`plan`](Self::plan).
/// [`read`](Self::read) their answers, search for [`births`](super::births), and [`finish`](Self::finish).
#[derive(Debug)]
pub struct Period<'a> {
    wire: &'a v1::Query,
    pub(super) query: &'a Query,
    pub(super) schema: &'a Schema,
    pub(super) measures: JudgedMeasures,
    is_sum: bool,
    /// For running sums: the [lumps](Self::lumps) of their [total](Self::total_query), by measure.
    pub total_lumps: Vec<f64>,
}

/// Queries for the earlier weeks that were counted.
#[derive(Debug, Default)]
pub struct Plan {
    counted: CountedDays,
    /// The query of these weeks, apart from its range.
    pub(super) template: v1::Query,
    weeks: Vec<PlannedWeek>,
}

#[derive(Debug)]
struct PlannedWeek {
    weeks_ago: i64,
    range: Range<EventTime>,
    /// Each with its weight.
    queries: Vec<(v1::Query, f64)>,
}

impl Plan {
    /// Returns the queries.
    pub fn queries(&self) -> Vec<v1::Query> {
        self.weeks.iter().flat_map(|week| &week.queries).map(|(query, _)| query.clone()).collect()
    }
}

impl<'a> Period<'a> {
    /// Begins the comparison of a query. `query` is its parsed stand-in.
    ///
    /// # Errors
    /// If there are too many steps to add up.
    pub fn new(
        mode: Mode,
        wire: &'a v1::Query,
        query: &'a Query,
        schema: &'a Schema,
    ) -> Result<Self, QueryError> {
        let period = Self {
            wire,
            query,
            schema,
            measures: JudgedMeasures::new(wire, schema),
            is_sum: mode == Mode::Sum,
            total_lumps: Vec::new(),
        };
        if period.is_sum && period.steps().nth(MAX_LIMIT).is_some() {
            let message =
                format!("usual:sum adds up at most {MAX_LIMIT} steps: give longer steps, or a shorter range");
            return Err(QueryError::new("granularity", message));
        }
        Ok(period)
    }

    /// Returns the query for the period itself.
    pub fn own_query(&self) -> v1::Query {
        let names = self.measures.names();
        let measures = if self.obstacle().is_some() { names } else { self.measures.with_inputs(names) };
        v1::Query { measures, versus: String::new(), ..self.wire.clone() }
    }

    /// Returns further measures for that query and those of the plan, which tell how much the numbers vary by chance.
    pub fn lump_measures(&self) -> Vec<String> {
        if self.is_sum || self.obstacle().is_some() { Vec::new() } else { self.measures.lump_measures() }
    }

    /// Returns the total of a running sum, if it needs one. Visitors and percentiles do not add up, so only the total has them.
    pub fn total_query(&self) -> Option<v1::Query> {
        let is_needed = self.is_sum && self.obstacle().is_none() && !self.measures.lump_measures().is_empty();
        // The last of eight days would make the total too long.
        let range = self.query.from..self.query.to.min(self.shift(self.query.from, -1));
        is_needed.then(|| v1::Query {
            granularity: String::new(),
            fill: None,
            versus: String::new(),
            ..with_range(self.wire, &range)
        })
    }

    /// Returns the typical lump of each measure of a total.
    pub fn lumps(&self, own: &v1::Answer, earlier: &EarlierWeeks) -> Vec<f64> {
        let lumps = self.measures.0.iter().enumerate().map_while(|(at, measure)| {
            let own = own.rows.first().and_then(|row| measure.read(&own.columns, row));
            let weeks: Vec<Observed> = earlier.series(&[], at)?.numbers.values().copied().collect();
            Some(lump(measure.scale()?, own.unwrap_or_default(), &weeks))
        });
        lumps.collect()
    }

    /// Returns the query for the site's days; `None` if the period has no usual anyway.
    pub fn days_query(&self) -> Option<v1::Query> {
        let range = self.shift(self.query.from, MAX_WEEKS)..self.query.to;
        counted::days_query(self.query, self.schema, &range).filter(|_| self.obstacle().is_none())
    }

    /// Returns the reason for which no number of the query can be compared.
    fn obstacle(&self) -> Option<Reason> {
        let is_too_long = match self.query.granularity {
            Granularity::Month => true,
            Granularity::All => elapsed(self.query) > LONGEST_TOTAL,
            _ => self.is_sum && self.query.to.since(self.query.from) > WEEK + DAY + HOUR,
        };
        if is_too_long {
            Some(Reason::TooLong)
        } else if self.measures.0.iter().all(|measure| measure.scale().is_none()) {
            Some(Reason::NotComparable)
        } else {
            (self.query.from >= self.query.as_of && !self.is_sum).then_some(Reason::Running)
        }
    }

    /// Chooses the earlier weeks, from the answers to the first two queries.
    pub fn plan(&self, own: &v1::Answer, days: &v1::Answer) -> Plan {
        let counted = CountedDays::new(days, &self.query.calendar);
        let Some(template) = self.earlier_query(own) else { return Plan::default() };
        let mut weeks = Vec::new();
        if self.has_steps() && !self.is_sum {
            for (weeks_ago, range) in self.ranges_for_steps() {
                if !range.is_empty() && counted.overlaps(&range) {
                    weeks.push(PlannedWeek {
                        weeks_ago,
                        queries: vec![(with_range(&template, &range), 1.0)],
                        range,
                    });
                }
            }
        } else {
            let whole = (1..=MAX_WEEKS).filter_map(|weeks_ago| self.plan_whole(&template, weeks_ago));
            weeks.extend(whole.filter(|week| counted.covers(&week.range)));
        }
        Plan { counted, template, weeks }
    }

    /// Returns `None` for an empty list of pages.
    fn earlier_query(&self, own: &v1::Answer) -> Option<v1::Query> {
        let mut query = v1::Query {
            measures: self.measures.with_inputs(Vec::new()),
            order_by: String::new(),
            limit: MAX_LIMIT as u32,
            // A step without conversions still has visitors, and a rate.
            fill: (self.has_steps() && self.wire.group_by.is_empty() && has_goal(self.wire, self.schema))
                .then_some(true),
            ..self.own_query()
        };
        if self.is_sum {
            query.granularity = self.sum_granularity().name().to_owned();
        }
        if let Some(at) = self.wire.group_by.iter().position(|field| field == "url") {
            let column = self.group_columns().start + at;
            let pages = url_filter(own.rows.iter().map(|row| text(row, column).to_owned()));
            match pages.r#in.len() {
                0 => return None,
                1..=MAX_NAMED_PAGES => query.filters.push(pages),
                _ => {}
            }
        }
        Some(query)
    }

    /// Returns ranges that do not overlap, and have the partners of all steps.
    fn ranges_for_steps(&self) -> Vec<(i64, Range<EventTime>)> {
        let Range { start, end } = self.query.range();
        let end = end.min(self.step_end(self.query.as_of));
        let first_end = end.min(self.shift(start, -1));
        // The steps after the first week have partners within the range itself.
        let mut ranges = vec![(0, start..self.shift(end, 1))];
        ranges.extend((1..=MAX_WEEKS).map(|ago| (ago, self.shift(start, ago)..self.shift(first_end, ago))));
        ranges
    }

    fn plan_whole(&self, template: &v1::Query, weeks_ago: i64) -> Option<PlannedWeek> {
        let mut week =
            PlannedWeek { weeks_ago, range: EventTime::EPOCH..EventTime::EPOCH, queries: Vec::new() };
        for (own, weight) in self.compared_ranges() {
            if own.is_empty() || weight == 0.0 {
                continue;
            }
            week.range = self.shift(own.start, weeks_ago)..self.shift(own.end, weeks_ago);
            // If clocks change within a short range, the same local times span a very different time.
            let length = own.end.since(own.start);
            if week.range.end.since(week.range.start).abs_diff(length) > length / 5 {
                return None;
            }
            week.queries.push((with_range(template, &week.range), weight));
        }
        (!week.queries.is_empty()).then_some(week)
    }

    /// Returns ranges of whole buckets whose weighted sum stands for the period until now.
    fn compared_ranges(&self) -> Vec<(Range<EventTime>, f64)> {
        let Query { from, to, as_of, .. } = *self.query;
        let open = floor(as_of, BUCKET);
        let elapsed = elapsed(self.query);
        if self.is_sum || to <= as_of {
            vec![(from..to, 1.0)]
        } else if elapsed > 4 * DAY {
            // An hour is a hundredth of such a range, whose earlier weeks cost the most.
            let [start, end] = [from, as_of].map(|time| {
                self.query.calendar.step_start(Granularity::Hour, BucketStart::containing(time)).time()
            });
            vec![(start..end, 1.0)]
        } else if elapsed >= DAY {
            vec![(from..open, 1.0)]
        } else {
            let part = as_of.since(open).div_duration_f64(BUCKET);
            vec![(from..open, 1.0 - part), (from..open.plus(BUCKET), part)]
        }
    }

    /// Returns the number of the rows that get a comparison, apart from groups without events.
    pub fn row_count(&self, own: &v1::Answer) -> usize {
        if self.is_sum { self.steps().count() } else { own.rows.len() }
    }

    /// Reads the answers to the queries of the plan.
    pub fn read(&self, own: &v1::Answer, plan: &Plan, answers: &[v1::Answer]) -> EarlierWeeks {
        let mut earlier = EarlierWeeks::default();
        let total = self.wire.group_by.is_empty().then(Vec::new);
        for group in own.rows.iter().map(|row| texts(row, self.group_columns())).chain(total) {
            earlier.groups.entry(group).or_insert_with(|| vec![Series::default(); self.measures.0.len()]);
        }
        let mut answers = answers.iter();
        for week in &plan.weeks {
            let weighted: Vec<_> = week
                .queries
                .iter()
                .zip(answers.by_ref())
                .map(|((_, weight), answer)| (answer, *weight))
                .collect();
            earlier.add(week.weeks_ago, week.range.clone(), &weighted, &self.group_columns(), &self.measures);
        }
        earlier
    }

    /// Adds the comparison to the period's answer. An incomplete `own` gets no verdicts.
    pub fn finish(&self, mut own: v1::Answer, plan: &Plan, earlier: &EarlierWeeks) -> v1::Answer {
        let obstacle = self.obstacle().or((!is_complete(&own)).then_some(Reason::Incomplete));
        if self.is_sum {
            own.rows = self.added_up(&own, earlier, &plan.counted, obstacle);
        } else {
            let basis = Basis { period: self, earlier, counted: &plan.counted, obstacle };
            basis.judge_rows(&mut own);
            if !self.has_steps() && is_complete(&own) && !is_truncated(&own) {
                basis.add_empty_rows(&mut own);
            }
        }
        self.measures.set_columns(&mut own, self.group_columns().end);
        own
    }

    pub(super) fn silence(&self, measure: &str) -> Silence {
        let groups = &self.wire.group_by;
        if self.is_whole_site() && measure == traffic_measure(self.schema) {
            Silence::Zero
        } else if self.place() == Place::Alone
            || groups.iter().any(|field| PAGE_FIELDS.contains(&field.as_str()) || field == "site")
        {
            Silence::Unborn
        } else {
            Silence::News
        }
    }

    /// Applies the rule to a measure, by its position.
    pub(super) fn judge(
        &self,
        at: usize,
        own: Option<Observed>,
        weeks: &[Observed],
        counted: &CountedDays,
    ) -> Judgement {
        let measure = &self.measures.0[at];
        let Some(scale) = measure.scale() else { return Judgement::none(Reason::NotComparable) };
        // Without any amount until now, the total has no lump for the steps that lie ahead.
        let lump = self.total_lumps.get(at).copied().filter(|&lump| lump > 0.0);
        let judgement = against_weeks(scale, self.place(), own, weeks, lump);
        let busiest = weeks.iter().map(|week| week.events).fold(0.0, f64::max);
        if self.is_whole_site()
            && judgement.range.is_some()
            && own.is_some_and(|own| counted.is_launch(own.events, busiest))
        {
            return Judgement::none(Reason::HardlyCounted);
        }
        judgement
    }

    /// Neither sites nor currencies add up, so each is a total, with the same verdict in a list as by itself.
    fn place(&self) -> Place {
        let mut groups = self.wire.group_by.iter();
        if groups.all(|field| field == "site" || CURRENCY_FIELDS.contains(&field.as_str())) {
            Place::Alone
        } else {
            Place::InList
        }
    }

    pub(super) fn shift(&self, time: EventTime, weeks_ago: i64) -> EventTime {
        self.query.calendar.add_days(time, -7 * weeks_ago)
    }

    pub(super) fn step_end(&self, time: EventTime) -> EventTime {
        self.query.calendar.step_end(self.query.granularity, BucketStart::containing(time))
    }

    /// Shared links add filters on kinds and requests, which leave all views.
    fn is_whole_site(&self) -> bool {
        let neutral = [kind_filter_name(self.schema), "request"];
        self.wire.group_by.is_empty()
            && self.wire.filters.iter().all(|filter| neutral.contains(&filter.dimension.as_str()))
    }

    fn has_steps(&self) -> bool {
        self.query.granularity != Granularity::All
    }

    pub(super) fn group_columns(&self) -> Range<usize> {
        let first = usize::from(self.has_steps());
        first..first + self.wire.group_by.len()
    }
}

/// Everything that the rows of a period are compared with.
struct Basis<'a> {
    period: &'a Period<'a>,
    earlier: &'a EarlierWeeks,
    counted: &'a CountedDays,
    obstacle: Option<Reason>,
}

impl Basis<'_> {
    fn judge_rows(&self, own: &mut v1::Answer) {
        let Period { measures, query, .. } = self.period;
        let group_columns = self.period.group_columns();
        let running_from = query.running_from().unwrap_or(EventTime::MAX);
        for row in &mut own.rows {
            let step = if self.period.has_steps() { time(row) } else { None };
            let partners = self.partners(step);
            let group = texts(row, group_columns.clone());
            let mut judgements = Vec::new();
            for (at, measure) in measures.0.iter().enumerate() {
                judgements.push(if step >= Some(running_from) {
                    self.judge(&group, at, None, &partners).without_verdict(Reason::Running)
                } else {
                    self.judge(&group, at, measure.read(&own.columns, row), &partners)
                });
            }
            measures.set_cells(row, group_columns.end, judgements);
        }
    }

    /// Adds the total if it has no row, and the groups whose lack of events is unusual.
    fn add_empty_rows(&self, own: &mut v1::Answer) {
        let Period { measures, query, .. } = self.period;
        let keys = self.period.group_columns().end;
        let listed: BTreeSet<Vec<String>> = own.rows.iter().map(|row| texts(row, 0..keys)).collect();
        let partners = self.partners(None);
        let total = Vec::new();
        let groups: Vec<&Vec<String>> =
            if keys == 0 { vec![&total] } else { self.earlier.groups.keys().collect() };
        for group in groups.into_iter().filter(|group| !listed.contains(*group)) {
            let judgements: Vec<Judgement> = measures
                .0
                .iter()
                .enumerate()
                .map(|(at, measure)| self.judge(group, at, measure.absent(), &partners))
                .collect();
            let is_missed = judgements.iter().any(|judgement| judgement.verdict == Ok(Verdict::Weaker));
            if (keys == 0 || is_missed) && own.rows.len() < query.limit {
                let mut row = measures.empty_row(group);
                measures.set_cells(&mut row, keys, judgements);
                own.rows.push(row);
            }
        }
    }

    /// Returns the earlier times that stand beside a step or the total, each with the week that has its numbers.
    fn partners(&self, step: Option<EventTime>) -> Vec<(&Week, EventTime)> {
        let weeks = &self.earlier.weeks;
        let Some(step) = step else { return weeks.iter().map(|week| (week, week.range.start)).collect() };
        let calendar = &self.period.query.calendar;
        let mut partners = Vec::new();
        for weeks_ago in 1..=MAX_WEEKS {
            let start = self.period.shift(step, weeks_ago);
            // The clocks of that week may have skipped the step.
            let exists =
                calendar.minute_of_day(start) == calendar.minute_of_day(step) || calendar.is_midnight(step);
            if exists && self.counted.covers(&(start..self.period.step_end(start))) {
                partners
                    .extend(weeks.iter().find(|week| week.range.contains(&start)).map(|week| (week, start)));
            }
        }
        partners
    }

    fn judge(
        &self,
        group: &[String],
        at: usize,
        own: Option<Observed>,
        partners: &[(&Week, EventTime)],
    ) -> Judgement {
        // The rest beyond the limit on values is another one each week.
        let is_rest = group.iter().any(|value| value == OTHER);
        if let Some(reason) = self.obstacle.or(is_rest.then_some(Reason::NotComparable)) {
            return Judgement::none(reason);
        }
        let measure = &self.period.measures.0[at];
        let series = self.earlier.series(group, at);
        let silence = self.period.silence(&measure.name);
        let mut numbers = Vec::new();
        if let Some(reason) = partners.iter().find_map(|&(week, time)| week.number(series, time).err()) {
            return Judgement::none(reason);
        }
        for (week, time) in silence.select(series, partners) {
            numbers.extend(week.number(series, time).ok().flatten().or(measure.absent()));
        }
        self.period.judge(at, own, &numbers, self.counted)
    }
}
