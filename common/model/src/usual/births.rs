//! The search for the first event of a page, a source or a goal.
//!
//! An earlier noon without events is a 0 if the source existed, and no basis if it did not. The compared times alone cannot tell these apart, so the
//! days between and before them are asked, too. These queries have whole days, which totals can answer, and stay the same for a day.

use super::columns::{named_number, texts};
use super::counted::day_start;
use super::period::{Period, Plan};
use super::weeks::{EarlierWeeks, MAX_WEEKS, Silence};
use super::with_range;
use crate::data::time::EventTime;
use std::collections::BTreeSet;
use std::ops::Range;
use tidemark_proto::v1;

/// Days whose events prove that a group existed in an earlier week.
#[derive(Debug)]
pub struct DaysBefore {
    days: Range<EventTime>,
    /// Start of the compared time of that week.
    compared: EventTime,
}

impl Period<'_> {
    /// Returns the days to search, in two rounds. The week before the oldest compared time mostly makes the second round needless.
    pub fn birth_rounds(&self, earlier: &EarlierWeeks) -> [Vec<DaysBefore>; 2] {
        let mut starts = earlier.weeks.iter().rev().map(|week| week.range.start);
        let Some(oldest) = starts.next() else { return Default::default() };
        let mut end = day_start(&self.query.calendar, oldest);
        let week_before = DaysBefore { days: self.shift(end, 1)..end, compared: oldest };
        let mut others =
            vec![DaysBefore { days: self.shift(end, MAX_WEEKS)..self.shift(end, 1), compared: oldest }];
        for compared in starts {
            let start = std::mem::replace(&mut end, day_start(&self.query.calendar, compared));
            others.push(DaysBefore { days: start..end, compared });
        }
        [vec![week_before], others]
    }

    /// Returns the query for some of these days; `None` if its answer would change nothing.
    pub fn birth_query(&self, plan: &Plan, earlier: &EarlierWeeks, before: &DaysBefore) -> Option<v1::Query> {
        let mut measures = BTreeSet::new();
        for (at, measure) in self.measures.0.iter().enumerate() {
            if measure.scale().is_some()
                && self.silence(&measure.name) != Silence::Zero
                && earlier.groups.values().any(|series| !series[at].is_born_by(before.compared))
            {
                measures.insert(measure.sign_of_life.clone());
            }
        }
        (!measures.is_empty() && before.days.end > EventTime::EPOCH).then(|| v1::Query {
            measures: Vec::from_iter(measures),
            granularity: String::new(),
            fill: None,
            ..with_range(&plan.template, &before.days)
        })
    }

    /// Takes the answer to that query.
    pub fn add_births(&self, earlier: &mut EarlierWeeks, before: &DaysBefore, answer: &v1::Answer) {
        for row in &answer.rows {
            let Some(group) = earlier.groups.get_mut(&texts(row, 0..self.group_columns().len())) else {
                continue;
            };
            for (measure, series) in self.measures.0.iter().zip(group) {
                if named_number(&answer.columns, row, &measure.sign_of_life)
                    .is_some_and(|number| number != 0.0)
                {
                    series.note_life(before.days.end);
                }
            }
        }
    }
}
