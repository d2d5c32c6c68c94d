//! Compaction: merges the many small segments of a day into a few large ones, and makes its cold tables.
//!
//! Owns: making the replacement of a day.
//! Does not own: choosing the days (`due`), the combined effect of commits and replacements (`catalog`), retention periods (`retention`), recounting
//! (`rebuild`).
//!
//! ```text
//! plan(history, now) ─> day ─> merged tables ─> cold tables ─> coverage ─> replacement
//! ```
//!
//! A day of an old store that has rows keeps that form (`legacy`).
//!
//! Inputs with different schemas become separate segments. A row distinguishes "not set" from a dimension that its schema
//! lacks, and a redefined measure keeps both meanings. So compaction loses nothing, and verify can compare the rows with
//! raw events.
//!
//! Invariants:
//! * Answers are the same before and after, except that values which an earlier release has capped may get their names back.
//! * A block counts once afterwards, also if a writer has committed it twice.
//! * A reader sees all of a compaction or nothing. An interrupted compaction leaves only unreferenced objects.

mod due;
mod late_events;

pub use due::{plan, plan_with_imports};

use super::files::inputs::by_schema;
use super::steps::day::{check_damage_except, covered_blocks, open_queried, put_coverage};
use super::steps::replace::{MAX_ATTEMPTS, ReplaceAttempt, is_outdated, replace};
use super::steps::tables::with_tables;
use super::{JobContext, JobError};
use crate::catalog::replacement::ReplacementRecord;
use crate::catalog::{DayForm, DayHistory, DayRecord, History, HistoryFault, RefreshScope};
use crate::day::DayStart;
use crate::legacy::repeated_blocks::without_repeated_blocks;
use crate::legacy::rows::upkeep::compacted_rows;
use futures::future::BoxFuture;
use late_events::with_late_events;
use std::sync::Arc;

/// Compacts a day: replaces all of its current commits. Returns `None` if the day has no unreplaced commits.
///
/// # Errors
/// See [`JobError`]. Retries are idempotent.
pub fn compact(
    context: &JobContext,
    day: DayStart,
) -> BoxFuture<'_, Result<Option<Arc<ReplacementRecord>>, JobError>> {
    Box::pin(async move {
        let record = replace_day(context, day, Goal::Compaction).await?;
        Ok(record.inspect(|record| tracing::info!(%day, number = record.number(), "compacted a day")))
    })
}

/// Compacts a day again: drops blocks that were committed twice, and makes its cold tables or day rows again from its tables or five-minute
/// rows. Returns `None` if the day has neither these nor commits.
///
/// # Errors
/// See [`JobError`]. Retries are idempotent.
pub fn repair(
    context: &JobContext,
    day: DayStart,
) -> BoxFuture<'_, Result<Option<Arc<ReplacementRecord>>, JobError>> {
    Box::pin(async move {
        let record = replace_day(context, day, Goal::Repair).await?;
        Ok(record.inspect(|record| tracing::info!(%day, number = record.number(), "repaired a day")))
    })
}

/// Cause of a compaction.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Goal {
    Compaction,
    Repair,
}

impl Goal {
    const fn reason(self) -> &'static str {
        match self {
            Self::Compaction => "compaction",
            Self::Repair => "repair",
        }
    }

    fn repairs(self, fault: &HistoryFault) -> bool {
        self == Self::Repair && matches!(fault, HistoryFault::Overlaps { .. })
    }

    fn has_inputs(self, day: &DayHistory) -> bool {
        day.open_buckets().next().is_some()
            || self == Self::Repair && matches!(day.form(), DayForm::Compacted { .. } | DayForm::Rows { .. })
    }
}

async fn replace_day(
    context: &JobContext,
    day: DayStart,
    goal: Goal,
) -> Result<Option<Arc<ReplacementRecord>>, JobError> {
    for _ in 0..MAX_ATTEMPTS {
        context.catalog.refresh(RefreshScope::Days(&[day])).await?;
        let history = context.catalog.current();
        check_damage_except(&history, day, |fault| goal.repairs(fault))?;
        let Some(committed) = history.day(day).filter(|day| goal.has_inputs(day)) else {
            return Ok(None);
        };
        let replaced = match compacted(context, &history, committed).await {
            Ok(replaced) => replaced,
            // Another writer may have replaced the day, and garbage collection may have deleted the inputs.
            Err(error) if is_outdated(context, &history, day).await => {
                tracing::debug!(%day, %error, "retrying the compaction after a concurrent replacement");
                continue;
            }
            Err(error) => return Err(error),
        };
        if let ReplaceAttempt::Done(record) = replace(context, &history, goal.reason(), &[replaced]).await? {
            return Ok(Some(record));
        }
    }
    Err(JobError::Busy)
}

/// Returns the record that replaces all commits of a day by fewer and larger segments.
pub(crate) async fn compacted(
    context: &JobContext,
    history: &History,
    day: &DayHistory,
) -> Result<DayRecord, JobError> {
    let day = &without_repeated_blocks(context, day).await?;
    let inputs = open_queried(context, day, false).await?;
    let coverage = covered_blocks(context, history, day).await?;
    let mut record = match day.form() {
        DayForm::Cold { cold } => with_late_events(context, day, cold, by_schema(inputs)).await?,
        _ if day.has_rows() => compacted_rows(context, day, &by_schema(inputs)).await?,
        _ => with_tables(context, day.next_record(), inputs).await?,
    };
    record.coverage = Some(put_coverage(context, day.start(), &coverage).await?);
    Ok(record)
}
