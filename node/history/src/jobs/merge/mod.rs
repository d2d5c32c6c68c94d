//! The merge: leads from commits to the [parts](crate::catalog::part) of hours, days and months.
//!
//! A commit has five minutes of all sites, and a query wants a long time of one site. For a blog's last week, it would open more than 2,000
//! tables, and find a few events in each. So history must be sorted by site. But at 20,000 events a second, a day is far too large to sort
//! at once. The merge therefore works like an external sort, in steps of bounded memory:
//!
//! 1. It reads as many commits as fit into memory, and writes their events by site. These parts are a *run* (`commits`).
//! 2. It joins the runs of an hour, one site after the other, into a larger run. After the end of the day it does the same with the hours (`parts`).
//! 3. When the raw events expire, it joins the days into their month, and drops the hashes of visitors (`months`).
//!
//! A small day is a single run, and skips the second step. A late event is one more run, and is joined only with runs of a similar size.
//!
//! Nodes keep no state of this. Each one [plans](plan()) from the catalog, and takes its own share of the steps. A step ends with one
//! replacement, which applies to the day as it is by then. So steps on other commits or parts never undo each other.
//!
//! Invariants:
//! * Answers are the same before and after a step, except that the visitors of a month count once for each local day.
//! * A reader sees all of a step or nothing. An interrupted step leaves only unreferenced objects.

mod commits;
mod months;
mod parts;
mod plan;
mod returning;
mod schedule;

pub(crate) use commits::compacted;
pub use commits::repair;
pub use plan::{due_since, plan};
pub use schedule::{Schedule, Step};

use super::steps::day::{check_damage, check_no_old_files};
use super::steps::replace::{MAX_ATTEMPTS, ReplaceAttempt, is_outdated};
use super::{JobContext, JobError};
use crate::catalog::replacement::ReplacementRecord;
use crate::catalog::{History, RefreshScope};
use crate::day::DayStart;
use crate::retention::Retention;
use futures::future::BoxFuture;
use schedule::Work;
use std::sync::Arc;

/// Memory of a step for each of its [merged events](super::JobSettings::merged_events), if they are of thousands of sites and have all dimensions of an edge.
pub const BYTES_PER_EVENT: u64 = 512;

/// Takes a step that was planned for `history`. Returns `None` if another writer has replaced its inputs.
///
/// # Errors
/// See [`JobError`].
pub fn run<'a>(
    context: &'a JobContext,
    history: &'a History,
    step: &'a Step,
) -> BoxFuture<'a, Result<Option<Arc<ReplacementRecord>>, JobError>> {
    Box::pin(async move {
        let attempt = match &step.work {
            Work::Commits(buckets) => commits::merge_commits(context, history, step.day, buckets).await,
            Work::Parts(merges) => parts::merge_parts(context, history, merges).await,
        };
        match attempt {
            Ok(ReplaceAttempt::Done(record)) => {
                log_step(context, step, &record);
                Ok(Some(record))
            }
            Ok(ReplaceAttempt::Raced) => Ok(None),
            // Garbage collection may have deleted the inputs.
            Err(error) if error.is_damage() && is_outdated(context, history, step.day).await => Ok(None),
            Err(error) => Err(error),
        }
    })
}

fn log_step(context: &JobContext, step: &Step, record: &ReplacementRecord) {
    let Step { day, events, .. } = *step;
    let number = record.number();
    if record.message().reason == parts::MONTH_REASON {
        return tracing::info!(through = %day, events, number, "merged days into their month");
    }
    let schedule = Schedule::new(context);
    let history = context.catalog.current();
    let is_done = history.day(day).is_some_and(|day| plan::is_merged(day, &schedule, step.planned_at));
    if is_done {
        tracing::info!(%day, number, "compacted a day");
    } else {
        tracing::info!(%day, events, number, "merged some events of a day");
    }
}

/// Takes all steps of a day at once. Returns the last replacement; `None` if there was nothing to do.
///
/// # Errors
/// See [`JobError`].
pub async fn compact(
    context: &JobContext,
    day: DayStart,
) -> Result<Option<Arc<ReplacementRecord>>, JobError> {
    context.catalog.refresh(RefreshScope::Days(&[day])).await?;
    let schedule = Schedule::new(context);
    let mut last = None;
    let mut lost_races = 0;
    while lost_races < MAX_ATTEMPTS {
        let history = context.catalog.current();
        check_damage(&history, day)?;
        history.day(day).map_or(Ok(()), |day| check_no_old_files(day))?;
        let Some(step) = history.day(day).and_then(|day| plan::day_step(day, &schedule)) else {
            return Ok(last);
        };
        match run(context, &history, &step).await? {
            Some(record) => last = Some(record),
            None => lost_races += 1,
        }
    }
    Err(JobError::Busy)
}

/// Moves all days whose raw events have [expired](super::expire) into their months. Returns the number of replaced days.
///
/// # Errors
/// See [`JobError`]. A month with a damaged table is skipped with a warning.
pub async fn merge_months(context: &JobContext, retention: &Retention) -> Result<usize, JobError> {
    context.catalog.refresh(RefreshScope::All).await?;
    let mut schedule = Schedule { keep_raw: retention.raw, ..Schedule::new(context) };
    let mut replaced_days = 0;
    let mut lost_races = 0;
    while lost_races < MAX_ATTEMPTS {
        let history = context.catalog.current();
        let Some(step) = months::month_step(&history, &schedule) else { return Ok(replaced_days) };
        match run(context, &history, &step).await {
            Ok(Some(record)) => replaced_days += record.days().count(),
            Ok(None) => lost_races += 1,
            Err(error) if error.is_damage() => {
                tracing::warn!(%error, "skipped a month with a damaged table");
                schedule.skipped.insert(step.day);
            }
            Err(error) => return Err(error),
        }
    }
    Err(JobError::Busy)
}
