//! The first step of the merge: commits become runs, and a replacement takes their place.
//!
//! A frozen day keeps its form.
//!
//! Invariant: a block counts once afterwards, also if a writer has committed it twice.

use crate::catalog::replacement::ReplacementRecord;
use crate::catalog::{DayForm, DayHistory, DayRecord, History, HistoryFault, RefreshScope};
use crate::day::DayStart;
use crate::jobs::coverage::mend_coverage;
use crate::jobs::files::cold_output::Division;
use crate::jobs::frozen::compacted_rows;
use crate::jobs::rebuild::with_earlier_rebuilds;
use crate::jobs::steps::cold_day::make_cold_day;
use crate::jobs::steps::day::{
    check_damage_except, check_no_old_files, collect_sites, open_queried, with_coverage,
};
use crate::jobs::steps::repeated_blocks::without_repeated_blocks;
use crate::jobs::steps::replace::{
    MAX_ATTEMPTS, ReplaceAttempt, check_new_segments, is_outdated, replace, replace_checked,
};
use crate::jobs::steps::tables::{Runs, with_tables};
use crate::jobs::{JobContext, JobError};
use futures::future::BoxFuture;
use std::collections::BTreeSet;
use std::sync::Arc;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;

const REASON: &str = "compaction";

/// Replaces the commits that some buckets have in `history`.
pub(super) async fn merge_commits(
    context: &JobContext,
    history: &History,
    start: DayStart,
    buckets: &BTreeSet<BucketStart>,
) -> Result<ReplaceAttempt, JobError> {
    let Some(whole) = history.day(start) else { return Ok(ReplaceAttempt::Raced) };
    let planned = whole.with_commits(|commit| buckets.contains(&commit.bucket()));
    let day = without_repeated_blocks(context, &planned).await?;
    // The search for repeated blocks has used the newest coverage.
    if day != planned && is_outdated(context, history, start).await {
        return Ok(ReplaceAttempt::Raced);
    }
    if day != planned || !takes_runs(&day) {
        return replace(context, history, REASON, &[remade(context, &day).await?]).await;
    }
    let runs = Runs::write(context, &day.next_record(), committed_tables(&day)).await?;
    check_new_segments(context, history, &[runs.add_to(context, day.next_record())]).await?;
    // Other nodes may have merged other commits or parts of the day meanwhile.
    for _ in 0..MAX_ATTEMPTS {
        let now = context.catalog.current();
        let current = now.day(start).map(|current| {
            current.with_commits(|commit| {
                buckets.contains(&commit.bucket()) && commit.number() < day.next_number(commit.bucket())
            })
        });
        let is_usable = |current: &DayHistory| {
            takes_runs(current) && current.commits().eq(day.commits()) && now.damage_of(start).is_empty()
        };
        let Some(current) = current.filter(is_usable) else { break };
        let record = with_coverage(context, &current, runs.add_to(context, current.next_record())).await?;
        context.segments().check_all(record.coverage().cloned().into_iter().collect()).await?;
        if let done @ ReplaceAttempt::Done(_) = replace_checked(context, &now, REASON, &[record]).await? {
            return Ok(done);
        }
    }
    Ok(ReplaceAttempt::Raced)
}

/// Returns the record that replaces all commits of a day.
pub(crate) async fn compacted(context: &JobContext, committed: &DayHistory) -> Result<DayRecord, JobError> {
    let day = &without_repeated_blocks(context, committed).await?;
    if day != committed || !takes_runs(day) {
        return remade(context, day).await;
    }
    let record = day.next_record();
    let runs = Runs::write(context, &record, committed_tables(day)).await?;
    with_coverage(context, day, runs.add_to(context, record)).await
}

/// Compacts a day again: restores its coverage, drops blocks that were committed twice, and makes its cold tables or day rows again from its tables
/// or five-minute rows. Returns `None` if the day has neither these nor commits.
///
/// # Errors
/// See [`JobError`].
pub fn repair(
    context: &JobContext,
    day: DayStart,
) -> BoxFuture<'_, Result<Option<Arc<ReplacementRecord>>, JobError>> {
    Box::pin(async move {
        for _ in 0..MAX_ATTEMPTS {
            context.catalog.refresh(RefreshScope::Days(&[day])).await?;
            let history = context.catalog.current();
            check_damage_except(&history, day, |fault| matches!(fault, HistoryFault::Overlaps { .. }))?;
            let has_inputs = |day: &&Arc<DayHistory>| {
                day.commits().next().is_some() || !day.form().five_minutes().is_empty()
            };
            let Some(committed) = history.day(day).filter(has_inputs) else { return Ok(None) };
            check_no_old_files(committed)?;
            if let Some(record) = committed.record() {
                mend_coverage(context, record).await?;
            }
            let remaking =
                async { remade(context, &without_repeated_blocks(context, committed).await?).await };
            let record = match remaking.await {
                // Garbage collection may have deleted the inputs.
                Err(_) if is_outdated(context, &history, day).await => continue,
                other => other?,
            };
            if let ReplaceAttempt::Done(record) = replace(context, &history, "repair", &[record]).await? {
                tracing::info!(%day, number = record.number(), "repaired a day");
                return Ok(Some(record));
            }
        }
        Err(JobError::Busy)
    })
}

/// Returns true if the commits of a day become runs beside its parts.
fn takes_runs(day: &DayHistory) -> bool {
    !matches!(day.form(), DayForm::Cold { .. } | DayForm::Rows { .. })
}

/// Returns a record with new files for all events that the day has outside of cold tables.
async fn remade(context: &JobContext, day: &DayHistory) -> Result<DayRecord, JobError> {
    let record = match day.form() {
        DayForm::Cold { cold } => with_late_parts(context, day, cold).await?,
        DayForm::Rows { .. } => compacted_rows(context, day).await?,
        form => {
            let tables = [form.five_minutes(), &committed_tables(day)].concat();
            let record = with_tables(context, day.next_record(), tables).await?;
            with_earlier_rebuilds(context, record, form.cold_tables()).await?
        }
    };
    with_coverage(context, day, record).await
}

/// Returns the record of a day that has only cold tables, with further ones for its commits.
async fn with_late_parts(
    context: &JobContext,
    day: &DayHistory,
    cold: &[v1::Segment],
) -> Result<DayRecord, JobError> {
    let commits = open_queried(context, day).await?;
    let mut record = day.next_record();
    record.add_sites(collect_sites(&commits, |_| true));
    let late = make_cold_day(context, day.start(), &commits, Division::ForMerge).await?;
    record.form = DayForm::Cold { cold: [cold, &late].concat() };
    Ok(record)
}

fn committed_tables(day: &DayHistory) -> Vec<v1::Segment> {
    day.commits().filter_map(|commit| commit.queried()).cloned().collect()
}
