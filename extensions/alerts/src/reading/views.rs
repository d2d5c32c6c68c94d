//! Views of a site by one dimension, for its detector.
//!
//! Recent views are read like a live query: nodes send only what has changed. Incomplete answers are errors, because missing views would look
//! like fewer views.

use super::rows::corrections;
use crate::config::VIEWS;
use crate::detection::counts::Sample;
use std::collections::HashMap;
use std::time::Duration;
use tidemark_coordinator::{AnswerError, CoordinatorApi, RefreshCache};
use tidemark_model::data::calendar::Calendar;
use tidemark_model::data::time::{BUCKET_SECONDS, BucketStart, EventTime, Granularity};
use tidemark_model::usual::surges::{Counts, DAYS, Past};
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use v1::value::Kind;

/// Subjects in an answer about the last minutes, and in each answer about the past.
const RECENT_ROWS: u32 = 1_000;
const PAST_ROWS: u32 = 2_000;
/// Length of the time that is compared on each day of the past, around the present time of the day.
const PAST_LENGTH: Duration = Duration::from_secs(3600);
/// Former weeks whose days are compared.
const WEEKS: i64 = 4;

#[derive(Debug, thiserror::Error)]
pub(crate) enum ReadError {
    /// Retry later.
    #[error(transparent)]
    Refused(#[from] AnswerError),
    /// Retry when the nodes or the history are available again.
    #[error("the answer is incomplete")]
    Incomplete,
}

/// Reads the views of a site, by the values of a dimension.
pub(crate) struct ViewsReader {
    queries: CoordinatorApi,
    site: String,
    dimension: String,
    /// Corrections of the days that the usual comes from.
    past_corrections: Vec<String>,
    cache: RefreshCache,
    /// Last answer about the last minutes. It stays valid until nodes report a change.
    last: v1::Answer,
}

impl ViewsReader {
    pub(crate) fn new(queries: CoordinatorApi, site: &str, dimension: &str) -> Self {
        Self {
            queries,
            site: site.to_owned(),
            dimension: dimension.to_owned(),
            past_corrections: Vec::new(),
            cache: RefreshCache::default(),
            last: v1::Answer::default(),
        }
    }

    fn calendar(&self) -> Calendar {
        self.queries.calendar(&self.site)
    }

    pub(crate) fn corrections(&self) -> impl Iterator<Item = String> {
        corrections(&self.last).chain(self.past_corrections.clone())
    }

    fn query(&self, from: EventTime, to: EventTime) -> v1::Query {
        v1::Query {
            site: self.site.clone(),
            from: from.to_string(),
            to: to.to_string(),
            measures: vec![VIEWS.to_owned()],
            group_by: vec![self.dimension.clone()],
            limit: PAST_ROWS,
            ..v1::Query::default()
        }
    }

    /// Asks about the past. Hours that a restore has lost must not silence the alert for weeks: usual views are medians, which allow for them.
    async fn answer(&self, query: v1::Query) -> Result<v1::Answer, ReadError> {
        let answer = self.queries.answer(&query, &Caller::Member).await?;
        let lacks_only_lost = answer.facts.as_ref().is_some_and(|facts| {
            !facts.missing.is_empty() && facts.missing.iter().all(|gap| gap.cause() == v1::Cause::NotKept)
        });
        if lacks_only_lost { Ok(answer) } else { complete(answer) }
    }

    /// Returns the views of the open bucket and of the one before.
    pub(crate) async fn recent(&mut self) -> Result<Sample, ReadError> {
        let at = self.queries.now();
        let open = BucketStart::containing(at);
        let previous = open.time().minus(Duration::from_secs(u64::from(BUCKET_SECONDS)));
        let query = v1::Query {
            granularity: Granularity::FiveMinutes.name().to_owned(),
            limit: RECENT_ROWS,
            ..self.query(previous, open.end())
        };
        if let Some(answer) = self.queries.refresh(&query, &mut self.cache).await? {
            self.last = answer;
        }
        let answer = complete(self.last.clone())?;
        let [previous, open] = [previous, open.time()].map(|step| counts_at(&answer, Some(step)));
        Ok(Sample { at, previous, open })
    }

    /// Returns the views of the last days around this time of the day, and those of the same weekday in former weeks.
    pub(crate) async fn past(&mut self) -> Result<Past, ReadError> {
        let now = self.queries.now();
        let mut past = Past { length: PAST_LENGTH, ..Past::default() };
        for (hour, days) in past.hours.iter_mut().zip(1..) {
            let middle = BucketStart::containing(self.calendar().add_days(now, -days)).time();
            let query = self.query(middle.minus(PAST_LENGTH / 2), middle.plus(PAST_LENGTH / 2));
            *hour = counts_at(&self.answer(query).await?, None);
        }
        let days = v1::Query {
            granularity: Granularity::Day.name().to_owned(),
            group_by: Vec::new(),
            ..self.query(self.day(now, 7 * WEEKS), self.day(now, 0))
        };
        let days = self.answer(days).await?;
        self.past_corrections = corrections(&days).collect();
        let views_of = |week: i64| counts_at(&days, Some(self.day(now, 7 * week))).total();
        past.weekdays = (1..=WEEKS).map(views_of).collect();
        Ok(past)
    }

    /// Returns the views of these subjects on the last days.
    pub(crate) async fn past_of(&self, subjects: &[String]) -> Result<[Counts; DAYS], ReadError> {
        let now = self.queries.now();
        let filter = v1::Filter {
            dimension: self.dimension.clone(),
            r#in: subjects.to_vec(),
            ..v1::Filter::default()
        };
        let query = v1::Query {
            granularity: Granularity::Day.name().to_owned(),
            filters: vec![filter],
            ..self.query(self.day(now, DAYS as i64), self.day(now, 0))
        };
        let answer = self.answer(query).await?;
        Ok(std::array::from_fn(|day| counts_at(&answer, Some(self.day(now, day as i64 + 1)))))
    }

    /// Returns the first moment of the day some days ago.
    fn day(&self, now: EventTime, days_ago: i64) -> EventTime {
        let day = self.calendar().add_days(now, -days_ago);
        self.calendar().step_start(Granularity::Day, BucketStart::containing(day)).time()
    }
}

fn complete(answer: v1::Answer) -> Result<v1::Answer, ReadError> {
    if answer.facts.as_ref().is_some_and(|facts| facts.complete) {
        Ok(answer)
    } else {
        Err(ReadError::Incomplete)
    }
}

/// Returns the views of a time step, or of the only one.
fn counts_at(answer: &v1::Answer, step: Option<EventTime>) -> Counts {
    let mut rows = HashMap::new();
    for row in &answer.rows {
        let mut texts = row.values.iter().filter_map(|value| match &value.kind {
            Some(Kind::Text(text)) => Some(text.as_str()),
            _ => None,
        });
        if step.is_some_and(|step| {
            texts.next().and_then(|time| EventTime::parse_rfc3339(time).ok()) != Some(step)
        }) {
            continue;
        }
        let subject = texts.next().unwrap_or_default();
        if let Some(Kind::Integer(views)) = row.values.last().and_then(|value| value.kind.as_ref()) {
            rows.insert(subject.to_owned(), *views);
        }
    }
    let facts = answer.facts.as_ref();
    let is_cut_off = facts.is_some_and(|facts| facts.truncated && rows.len() >= facts.limit as usize);
    Counts::new(rows, is_cut_off)
}
