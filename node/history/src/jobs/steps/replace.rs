//! Replaces segments while other writers do the same: optimistic concurrency control.
//!
//! Invariants:
//! * A replacement takes effect only if its inputs are current at that moment. Another replacement of one of its days
//!   either takes the same number, or was seen by the check.
//! * A replacement names only new segments that were read back from the store.
//! * If a replacement fails, nothing has changed except for unreferenced objects.

use crate::catalog::replacement::{self, ReplaceOutcome, ReplacementRecord};
use crate::catalog::{DayRecord, History, RefreshScope};
use crate::day::DayStart;
use crate::jobs::files::cold_files::{ColdChange, with_cold_replaced};
use crate::jobs::{JobContext, JobError};
use crate::store::paths::ObjectPath;
use crate::store::retry::retry;
use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Arc;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;

/// Maximum number of attempts at a day. Another writer may replace the day during each.
pub(crate) const MAX_ATTEMPTS: u32 = 8;

/// Maximum number of successive replacement numbers that other writers may take.
const MAX_NUMBERS: u32 = 64;

#[derive(Debug)]
pub(crate) enum ReplaceAttempt {
    Done(Arc<ReplacementRecord>),
    /// Another writer has replaced one of the days. Make the segments again.
    Raced,
}

/// Writes records that were made from the snapshot `then`, as one replacement.
pub(crate) async fn replace(
    context: &JobContext,
    then: &History,
    reason: &str,
    records: &[DayRecord],
) -> Result<ReplaceAttempt, JobError> {
    check_new_segments(context, then, records).await?;
    replace_checked(context, then, reason, records).await
}

/// Replaces cold tables in the current records. Retries after a conflict, unless another writer has replaced one of these tables.
pub(crate) async fn replace_cold(
    context: &JobContext,
    then: &History,
    reason: &str,
    changes: &[ColdChange],
) -> Result<ReplaceAttempt, JobError> {
    check_new_segments(context, then, &with_cold_replaced(then, changes).unwrap_or_default()).await?;
    for _ in 0..MAX_ATTEMPTS {
        let now = context.catalog.current();
        let Some(records) = with_cold_replaced(&now, changes) else { break };
        if let done @ ReplaceAttempt::Done(_) = replace_checked(context, &now, reason, &records).await? {
            return Ok(done);
        }
    }
    Ok(ReplaceAttempt::Raced)
}

/// Reads the segments back that the days of these records did not name before.
pub(crate) async fn check_new_segments(
    context: &JobContext,
    then: &History,
    records: &[DayRecord],
) -> Result<(), JobError> {
    Ok(context.segments().check_all(new_segments(then, records)).await?)
}

/// Like [`replace`], for records whose new segments have been read back.
pub(crate) async fn replace_checked(
    context: &JobContext,
    then: &History,
    reason: &str,
    records: &[DayRecord],
) -> Result<ReplaceAttempt, JobError> {
    let message = &encode_replacement(context, reason, records);
    let days: Vec<DayStart> = records.iter().map(DayRecord::start).collect();
    for _ in 0..MAX_NUMBERS {
        context.catalog.refresh(RefreshScope::Days(&days)).await?;
        let now = context.catalog.current();
        if !records.iter().all(|record| is_current(then, &now, record)) {
            return Ok(ReplaceAttempt::Raced);
        }
        let number = now.next_replacement();
        let again = context.segments().retry(&ObjectPath::Replacement { number }.to_string());
        let store = &context.segments().store;
        match retry(&again, pending(), || replacement::replace(store, number, message)).await? {
            ReplaceOutcome::Committed(record) => {
                context.catalog.note_replacement(&record);
                return Ok(ReplaceAttempt::Done(record));
            }
            ReplaceOutcome::Taken(theirs) => context.catalog.note_replacement(&theirs),
        }
    }
    Err(JobError::Busy)
}

/// Returns whether another writer has replaced the day since `then`.
pub(crate) async fn is_outdated(context: &JobContext, then: &History, day: DayStart) -> bool {
    let number = |history: &History| Some(history.day(day)?.replacement()?.number);
    context.catalog.refresh(RefreshScope::Days(&[day])).await.is_ok()
        && number(then) != number(&context.catalog.current())
}

/// Returns whether a replacement that was made from `then` may take effect. Later commits are no obstacle: they have higher
/// numbers and stay unreplaced.
fn is_current(then: &History, now: &History, record: &DayRecord) -> bool {
    let number = |history: &History| Some(history.day(record.start())?.replacement()?.number);
    number(then) == number(now) && replaced_commits(then, record) == replaced_commits(now, record)
}

/// Returns bucket and number of the commits that a record replaces.
fn replaced_commits(history: &History, record: &DayRecord) -> Vec<(BucketStart, u64)> {
    let commits = history.day(record.start()).into_iter().flat_map(|day| day.commits());
    let keys = commits.map(|commit| (commit.bucket(), commit.number()));
    keys.filter(|&(bucket, number)| number <= record.through(bucket)).collect()
}

/// Returns the segments of these records that their days did not name before.
fn new_segments(then: &History, records: &[DayRecord]) -> Vec<v1::Segment> {
    let before = records.iter().filter_map(|record| then.day(record.start())).flat_map(|day| day.segments());
    let mut known: BTreeSet<&str> = before.map(|segment| segment.path.as_str()).collect();
    let named = records.iter().flat_map(DayRecord::segments);
    named.filter(|segment| known.insert(&segment.path)).cloned().collect()
}

fn encode_replacement(context: &JobContext, reason: &str, records: &[DayRecord]) -> v1::Replacement {
    v1::Replacement {
        shard_count: context.settings.shards.get(),
        writer: context.settings.writer.to_string(),
        attempt: context.attempt(),
        committed_at_ms: context.clock.now().as_unix_ms(),
        reason: reason.to_owned(),
        days: records.iter().map(DayRecord::encode).collect(),
    }
}
