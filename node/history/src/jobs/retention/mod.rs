//! Retention: limits the age of rows and raw events.
//!
//! Invariants:
//! * A plan is a function of the history, the time and the ages.
//! * A day with cold tables loses its other tables with its raw events, and keeps steps of five minutes as long as anything.
//! * A day loses a copy of its events only after the segments that stay were read and have their checksums.
//! * Only replaced commits expire: compaction comes first.
//! * Replaced commits stay replaced, however little is left of their day: a late copy of one never counts again.

mod repair;

use super::steps::day::{CoverageByBucket, put_coverage};
use super::steps::replace::{MAX_ATTEMPTS, ReplaceAttempt, replace};
use super::{JobContext, JobError};
use crate::catalog::replacement::ReplacementRecord;
use crate::catalog::{DayForm, DayHistory, DayRecord, History, RefreshScope};
use crate::day::DayStart;
use crate::retention::Retention;
use futures::future::BoxFuture;
use repair::repair_expiring;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;

/// Data of a day that exceeds its retention period.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Expiry {
    /// The day.
    pub day: DayStart,
    /// Its five-minute rows expire.
    pub five_minutes: bool,
    /// Its raw events expire.
    pub raw: bool,
    /// Everything that is left of the day expires.
    pub all: bool,
}

/// Removes the references to expired data, in one replacement for all days. Returns `None` if nothing is expired.
/// Garbage collection deletes the objects later. A day with a damaged segment keeps everything.
/// Call [`merge_months`](super::merge_months) next: it drops the hashes of visitors.
///
/// # Errors
/// See [`JobError`]. Retries are idempotent.
pub fn expire<'a>(
    context: &'a JobContext,
    retention: &'a Retention,
) -> BoxFuture<'a, Result<Option<Arc<ReplacementRecord>>, JobError>> {
    Box::pin(async move {
        let sound = repair_expiring(context, retention).await?;
        for _ in 0..MAX_ATTEMPTS {
            context.catalog.refresh(RefreshScope::All).await?;
            let history = context.catalog.current();
            let due = plan(&history, context.clock.now(), retention);
            // A replaced day must name its coverage. One empty object serves all days that expire completely.
            let empty_coverage = match due.iter().find(|expiry| expiry.all) {
                Some(expiry) => Some(put_coverage(context, expiry.day, &CoverageByBucket::new()).await?),
                None => None,
            };
            let mut remains = Vec::new();
            for expiry in &due {
                let Some(record) = history.day(expiry.day).and_then(|day| day.record()) else { continue };
                match checked_remainder(context, record.clone(), expiry, empty_coverage.as_ref(), &sound)
                    .await
                {
                    Ok(record) => remains.push(record),
                    Err(error) if error.is_damage() => {
                        tracing::error!(%error, day = %expiry.day, "a damaged day keeps its expired data");
                    }
                    Err(error) => return Err(error),
                }
            }
            if remains.is_empty() {
                return Ok(None);
            }
            let days = remains.len();
            if let ReplaceAttempt::Done(record) = replace(context, &history, "retention", &remains).await? {
                tracing::info!(days, number = record.number(), "expired old data");
                return Ok(Some(record));
            }
        }
        Err(JobError::Busy)
    })
}

/// Returns the days with expired data, oldest first. Leaves out damaged days.
pub fn plan(history: &History, now: EventTime, retention: &Retention) -> Vec<Expiry> {
    let due = history.all_days().filter_map(|day| expiry(day, now, retention));
    due.filter(|expiry| history.damage_of(expiry.day).is_empty()).collect()
}

fn expiry(day: &DayHistory, now: EventTime, retention: &Retention) -> Option<Expiry> {
    let record = day.record()?;
    let outgrew = |age: Duration| day.start().end().plus(age) <= now;
    let has_raw = !record.event_files().is_empty();
    let all = outgrew(retention.days) && (record.form != DayForm::Expired || has_raw);
    // The converter needs the raw events.
    if !all && !day.is_converted() {
        return None;
    }
    let five_minutes = match &record.form {
        DayForm::Compacted { .. } => all,
        // Without day rows, expired five-minute rows would leave none at all.
        DayForm::Rows { five_minutes, days } => {
            !five_minutes.is_empty() && (all || outgrew(retention.five_minutes) && !days.is_empty())
        }
        DayForm::Commits | DayForm::Cold { .. } | DayForm::Expired => false,
    };
    let expiry =
        Expiry { day: day.start(), five_minutes, raw: has_raw && (all || outgrew(retention.raw)), all };
    (expiry.five_minutes || expiry.raw || expiry.all).then_some(expiry)
}

/// Returns the record of a day without its expired data, after a check of the segments that stay.
async fn checked_remainder(
    context: &JobContext,
    mut record: DayRecord,
    expiry: &Expiry,
    empty_coverage: Option<&v1::Segment>,
    sound: &BTreeSet<String>,
) -> Result<DayRecord, JobError> {
    if let Some(empty_coverage) = empty_coverage.filter(|_| expiry.all) {
        record.expire(empty_coverage.clone());
        return Ok(record);
    }
    if expiry.raw {
        record.drop_raw_events();
    }
    if expiry.five_minutes
        && let DayForm::Rows { five_minutes, .. } = &mut record.form
    {
        five_minutes.clear();
    }
    let unchecked = record.segments().filter(|segment| !sound.contains(&segment.path)).cloned().collect();
    context.segments().check_all(unchecked).await?;
    Ok(record)
}
