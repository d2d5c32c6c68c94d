//! Time steps that are added up, beside the same sums of earlier weeks.
//!
//! The usual range of a sum is narrower than the sum of the ranges of its steps, so a client cannot compute it.

use super::columns::{integer_cell, number, text_cell, time};
use super::counted::CountedDays;
use super::period::Period;
use super::rule::{Observed, SumPoint, remove_falls};
use super::weeks::EarlierWeeks;
use super::{BUCKET, Curve, DAY, Judgement, Reason};
use crate::data::time::{BucketStart, EventTime, Granularity};
use crate::query::Query;
use std::collections::BTreeMap;
use tidemark_proto::v1;

/// Running sum of a measure in an earlier week.
struct EarlierSum {
    weeks_ago: i64,
    values: Curve,
    events: Curve,
    /// Time of that week which the comparison has reached. It waits while the clocks repeat an hour.
    reached: EventTime,
}

impl Period<'_> {
    pub(super) fn steps(&self) -> impl Iterator<Item = EventTime> {
        let starts = std::iter::successors(Some(self.query.from), |&start| {
            Some(self.step_end(start)).filter(|&end| end > start)
        });
        starts.take_while(|&start| start < self.query.to)
    }

    /// Returns the steps of the earlier weeks. They are short, because the running step is compared only until now.
    pub(super) fn sum_granularity(&self) -> Granularity {
        let is_short = self.query.to.since(self.query.from) <= 2 * DAY;
        if is_short || self.query.granularity == Granularity::FiveMinutes {
            Granularity::FiveMinutes
        } else {
            Granularity::Hour
        }
    }

    /// Returns a row for each step of the range, also for those that lie ahead.
    pub(super) fn added_up(
        &self,
        own: &v1::Answer,
        earlier: &EarlierWeeks,
        counted: &CountedDays,
        obstacle: Option<Reason>,
    ) -> Vec<v1::Row> {
        let curves: Vec<Vec<SumPoint>> = (0..self.measures.0.len())
            .map(|at| self.judge_sums(at, own, earlier, counted, obstacle))
            .collect();
        let mut rows = Vec::new();
        for (step, start) in self.steps().enumerate() {
            let mut row = v1::Row { values: vec![text_cell(Some(&self.query.calendar.format(start)))] };
            row.values.extend(curves.iter().map(|points| integer_cell(points[step].value)));
            self.measures.set_cells(&mut row, 1, curves.iter().map(|points| points[step].judgement));
            rows.push(row);
        }
        rows
    }

    /// Returns a point for each step of the measure at a position.
    fn judge_sums(
        &self,
        at: usize,
        own: &v1::Answer,
        earlier: &EarlierWeeks,
        counted: &CountedDays,
        obstacle: Option<Reason>,
    ) -> Vec<SumPoint> {
        let now = self.query.as_of;
        let own_rows: BTreeMap<EventTime, &v1::Row> =
            own.rows.iter().filter_map(|row| Some((time(row)?, row))).collect();
        let mut sum = Observed::default();
        let mut earlier_sums = self.earlier_sums(earlier, at);
        let mut points = Vec::new();
        for start in self.steps() {
            let has_begun = start <= now;
            let end = if has_begun { self.step_end(start).min(now) } else { self.step_end(start) };
            if let Some(step) = own_rows.get(&start) {
                sum.value += number(step, 1 + at).unwrap_or_default();
                sum.events += self.measures.0[at].read(&own.columns, step).unwrap_or_default().events;
            }
            let weeks: Vec<Observed> = earlier_sums.iter_mut().map(|week| self.advance(week, end)).collect();
            let judgement = match obstacle {
                Some(reason) => Judgement::none(reason),
                None if has_begun => self.judge(at, Some(sum), &weeks, counted),
                None => self.judge(at, None, &weeks, counted).without_verdict(Reason::Running),
            };
            points.push(SumPoint { value: has_begun.then_some(sum.value), judgement });
        }
        // A revenue with refunds does fall.
        if earlier_sums.iter().all(|week| week.values.never_falls()) {
            remove_falls(&mut points);
        }
        points
    }

    fn earlier_sums(&self, earlier: &EarlierWeeks, at: usize) -> Vec<EarlierSum> {
        let series = earlier.series(&[], at);
        let silence = self.silence(&self.measures.0[at].name);
        let mut sums = Vec::new();
        // As for the total, a week counts if the group existed by the time that has passed.
        let Query { from, to, as_of, .. } = *self.query;
        let reached = to.minus(BUCKET).min(as_of).max(from);
        let weeks: Vec<_> =
            earlier.weeks.iter().map(|week| (week, self.shift(reached, week.weeks_ago))).collect();
        for (week, _) in silence.select(series, &weeks) {
            let mut values = Curve::default();
            let mut events = Curve::default();
            for (&start, step) in series.iter().flat_map(|series| series.numbers.range(week.range.clone())) {
                let end =
                    self.query.calendar.step_end(self.sum_granularity(), BucketStart::containing(start));
                values.push(start..end, step.value);
                events.push(start..end, step.events);
            }
            sums.push(EarlierSum { weeks_ago: week.weeks_ago, values, events, reached: week.range.start });
        }
        sums
    }

    fn advance(&self, week: &mut EarlierSum, until: EventTime) -> Observed {
        week.reached = week.reached.max(self.shift(until, week.weeks_ago));
        Observed::new(week.values.until(week.reached), week.events.until(week.reached))
    }
}
