//! Numbers of earlier weeks, by group and time.

use super::Reason;
use super::columns::{is_complete, is_truncated, texts, time};
use super::measures::JudgedMeasures;
use super::rule::{MIN_WEEKS, Observed};
use crate::data::time::EventTime;
use std::collections::BTreeMap;
use std::ops::Range;
use tidemark_proto::v1;

/// Most earlier weeks that a period is compared with.
pub const MAX_WEEKS: i64 = 8;

/// Earlier period that has complete answers.
#[derive(Debug)]
pub(super) struct Week {
    pub(super) weeks_ago: i64,
    pub(super) range: Range<EventTime>,
    is_truncated: bool,
    /// False if no event had a value for the groups: the site did not send the dimension yet.
    has_names: bool,
}

/// Numbers of one group and measure.
#[derive(Clone, Debug, Default)]
pub(super) struct Series {
    /// By the start of their step, or of their week if there are no steps.
    pub(super) numbers: BTreeMap<EventTime, Observed>,
    /// Earliest time by which the group is known to have had a number other than 0.
    born: Option<EventTime>,
}

/// Meaning of the weeks before the first event of a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Silence {
    /// The site was counted, so they had no events.
    Zero,
    /// The page, author or goal did not exist yet.
    Unborn,
    /// The same, unless too few weeks would remain: a new source in a list is worth telling.
    News,
}

/// Numbers that a period is compared with.
#[derive(Debug, Default)]
pub struct EarlierWeeks {
    pub(super) weeks: Vec<Week>,
    /// A series for each measure.
    pub(super) groups: BTreeMap<Vec<String>, Vec<Series>>,
}

impl EarlierWeeks {
    /// Adds a week, unless an answer is incomplete. Its totals are the weighted sum of the answers; other numbers are those of the last one.
    pub(super) fn add(
        &mut self,
        weeks_ago: i64,
        range: Range<EventTime>,
        answers: &[(&v1::Answer, f64)],
        group_columns: &Range<usize>,
        measures: &JudgedMeasures,
    ) {
        if !answers.iter().all(|(answer, _)| is_complete(answer)) {
            return;
        }
        let mut week = Week { weeks_ago, range, is_truncated: false, has_names: false };
        for &(answer, weight) in answers {
            week.is_truncated |= is_truncated(answer);
            for row in &answer.rows {
                let step = if group_columns.start > 0 { time(row) } else { None };
                let group = texts(row, group_columns.clone());
                week.has_names |= group.iter().any(|value| !value.is_empty());
                let all_series =
                    self.groups.entry(group).or_insert_with(|| vec![Series::default(); measures.0.len()]);
                for (measure, series) in measures.0.iter().zip(all_series) {
                    let Some(observed) = measure.read(&answer.columns, row) else { continue };
                    let number = series.numbers.entry(step.unwrap_or(week.range.start)).or_default();
                    if step.is_some() {
                        // Periods of a little over a week overlap, and both have this step.
                        *number = Observed::default();
                    }
                    number.events += weight * observed.events;
                    number.readers += weight * observed.readers;
                    number.dispersion = observed.dispersion;
                    number.value = if measure.is_total() {
                        number.value + weight * observed.value
                    } else {
                        observed.value
                    };
                    if observed.value != 0.0 {
                        series.note_life(step.unwrap_or(week.range.start));
                    }
                }
            }
        }
        self.weeks.push(week);
    }

    pub(super) fn series(&self, group: &[String], measure: usize) -> Option<&Series> {
        self.groups.get(group)?.get(measure)
    }
}

impl Series {
    pub(super) fn note_life(&mut self, time: EventTime) {
        self.born = Some(self.born.map_or(time, |born| born.min(time)));
    }

    pub(super) fn is_born_by(&self, time: EventTime) -> bool {
        self.born.is_some_and(|born| born <= time)
    }
}

impl Silence {
    /// Returns those of some times of earlier weeks that tell something about a group.
    pub(super) fn select<'a>(
        self,
        series: Option<&Series>,
        times: &[(&'a Week, EventTime)],
    ) -> Vec<(&'a Week, EventTime)> {
        let is_born = |time| series.is_some_and(|series| series.is_born_by(time));
        let is_news =
            self == Self::News && times.iter().filter(|&&(_, time)| is_born(time)).count() < MIN_WEEKS;
        let mut times = times.to_vec();
        times.retain(|&(week, time)| self == Self::Zero || is_born(time) || (is_news && week.has_names));
        times
    }
}

impl Week {
    /// Returns the number of a group at a time of this week; `None` if it had no events.
    pub(super) fn number(
        &self,
        series: Option<&Series>,
        time: EventTime,
    ) -> Result<Option<Observed>, Reason> {
        match series.and_then(|series| series.numbers.get(&time)) {
            None if self.is_truncated => Err(Reason::TooManyRows),
            number => Ok(number.copied()),
        }
    }
}
