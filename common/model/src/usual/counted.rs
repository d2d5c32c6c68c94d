//! Days on which a site was counted.
//!
//! Only this module decides if a period is a basis for a comparison, for the usual and for any other `versus`.
//!
//! No record says when a site had its tracker, so its views must tell. A trial before the launch and an outage look alike: they have a small part
//! of the views of other days.

use super::columns::{is_complete, number, time};
use super::measures::{JudgedMeasures, traffic_measure};
use super::rule::{Scale, median};
use super::{DAY, with_range};
use crate::data::calendar::Calendar;
use crate::data::schema::Schema;
use crate::data::time::{BucketStart, EventTime, Granularity};
use crate::query::Query;
use crate::query::change::EncodedAnswer;
use std::collections::BTreeMap;
use std::ops::Range;
use tidemark_proto::v1;

/// Share of a typical day's views below which a day was hardly counted.
const MIN_SHARE: f64 = 0.1;
/// Growth of a whole site that ends a trial.
const MAX_GROWTH: f64 = 100.0;
/// Most views on a day of a trial. A site with more has readers, and a link can bring it any number of others.
const TRIAL_VIEWS: f64 = 20.0;
/// Share of an earlier range that may lie before the start of counting.
const MAX_UNCOUNTED: f64 = 0.2;

/// Returns the query for the views of the days of a range that have ended; `None` if there are none.
pub(super) fn days_query(query: &Query, schema: &Schema, range: &Range<EventTime>) -> Option<v1::Query> {
    let calendar = &query.calendar;
    // Views on the day before prove that counting had begun.
    let start = calendar.add_days(day_start(calendar, range.start), -1).max(EventTime::EPOCH);
    let end = range.end.min(day_start(calendar, query.as_of));
    let days = v1::Query {
        site: query.site.name().to_owned(),
        granularity: Granularity::Day.name().to_owned(),
        measures: vec![traffic_measure(schema).to_owned()],
        timezone: calendar.timezone.to_string(),
        ..v1::Query::default()
    };
    (start < end).then(|| with_range(&days, &(start..end)))
}

pub(super) fn day_start(calendar: &Calendar, time: EventTime) -> EventTime {
    calendar.step_start(Granularity::Day, BucketStart::containing(time)).time()
}

/// Days that were counted in full.
#[derive(Debug, Default)]
pub(super) struct CountedDays {
    /// In ascending order.
    runs: Vec<Range<EventTime>>,
    typical_views: f64,
}

impl CountedDays {
    /// Reads the answer to a [`days_query`].
    pub(super) fn new(days: &v1::Answer, calendar: &Calendar) -> Self {
        let days = days.rows.iter().filter_map(|row| time(row).zip(number(row, 1)));
        let days: BTreeMap<EventTime, f64> = days.filter(|&(_, views)| views > 0.0).collect();
        let typical_views = median(days.values().rev().take(7).copied());
        let enough = MIN_SHARE * typical_views;
        let mut runs: Vec<Range<EventTime>> = Vec::new();
        // Counting may have begun in the middle of the first day.
        for (&start, &views) in days.iter().skip_while(|&(_, &views)| views < enough).skip(1) {
            // A site for offices is almost empty on every Sunday.
            let mut same_weekdays = (-4..=4).filter_map(|week| days.get(&calendar.add_days(start, 7 * week)));
            if views < enough && same_weekdays.any(|&other| other >= enough && views < MIN_SHARE * other) {
                continue;
            }
            let end = calendar.step_end(Granularity::Day, BucketStart::containing(start));
            match runs.last_mut() {
                Some(run) if run.end == start => run.end = end,
                _ => runs.push(start..end),
            }
        }
        Self { runs, typical_views }
    }

    /// Returns true if the events of a whole site show that its earlier days were only a trial. A quiet hour may have any peak.
    pub(super) fn is_launch(&self, events: f64, earlier: f64) -> bool {
        self.typical_views <= TRIAL_VIEWS && events > MAX_GROWTH * earlier.max(self.typical_views)
    }

    pub(super) fn covers(&self, range: &Range<EventTime>) -> bool {
        self.first_run_after(range.start).is_some_and(|run| run.start <= range.start && range.end <= run.end)
    }

    pub(super) fn overlaps(&self, range: &Range<EventTime>) -> bool {
        self.first_run_after(range.start).is_some_and(|run| run.start < range.end)
    }

    fn first_run_after(&self, time: EventTime) -> Option<&Range<EventTime>> {
        self.runs.get(self.runs.partition_point(|run| run.end <= time))
    }
}

/// The two columns of a plain `versus` that can raise a [`Doubt`].
#[derive(Clone, Debug)]
pub struct ComparedCount {
    own: String,
    earlier: String,
}

impl ComparedCount {
    /// Returns `None` if no answer to the query raises a doubt.
    pub fn new(wire: &v1::Query, query: &Query, schema: &Schema) -> Option<Self> {
        query.versus.filter(|&offset| offset >= DAY)?;
        let mut measures = JudgedMeasures::new(wire, schema).0.into_iter();
        let count = measures.find(|measure| measure.scale() == Some(Scale::Count))?;
        Some(Self { earlier: format!("versus.{}", count.name), own: count.name })
    }

    /// Returns false if the answer raises no doubt.
    pub fn is_doubtful(&self, answer: &EncodedAnswer) -> bool {
        self.has_jumped(|name| answer.column_sum(name))
    }

    fn has_jumped(&self, sum: impl Fn(&str) -> Option<f64>) -> bool {
        // A zero gives no factor, and speaks for itself.
        let Some(earlier) = sum(&self.earlier).filter(|&earlier| earlier != 0.0) else { return false };
        sum(&self.own).is_some_and(|own| earlier < (1.0 - MAX_UNCOUNTED) * own)
    }
}

/// Suspicion that the earlier range of a plain `versus` was hardly counted.
#[derive(Debug)]
pub struct Doubt {
    /// Query that settles it.
    pub days_query: v1::Query,
    earlier: Range<EventTime>,
    calendar: Calendar,
}

impl Doubt {
    /// Returns a doubt if the first count of an answer has grown as it would by uncounted days. Most answers raise none, and cost no query.
    pub fn raise(wire: &v1::Query, query: &Query, schema: &Schema, answer: &v1::Answer) -> Option<Self> {
        let (start, end) = query.versus_range().filter(|_| is_complete(answer))?;
        if !ComparedCount::new(wire, query, schema)?.has_jumped(|name| column_sum(answer, name)) {
            return None;
        }
        // A small site has days without views, so the week before tells if counting had begun.
        let days_query = days_query(query, schema, &(start.minus(7 * DAY)..query.to))?;
        Some(Self { days_query, earlier: start..end, calendar: query.calendar.clone() })
    }

    /// Returns true if counting began too late for the earlier range, or left out all of it.
    pub fn is_confirmed_by(&self, days: &v1::Answer) -> bool {
        let Range { start, end } = self.earlier;
        let beginning = EventTime::EPOCH..start.plus(end.since(start).mul_f64(MAX_UNCOUNTED));
        let counted = CountedDays::new(days, &self.calendar);
        !counted.overlaps(&beginning) || !counted.overlaps(&self.earlier)
    }
}

fn column_sum(answer: &v1::Answer, name: &str) -> Option<f64> {
    let column = answer.columns.iter().rposition(|column| column == name)?;
    Some(answer.rows.iter().filter_map(|row| number(row, column)).sum())
}
