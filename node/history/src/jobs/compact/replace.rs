//! Replaces segments while other writers do the same: optimistic concurrency control.
//!
//! Owns: checking that the inputs are still current, and the number of the replacement.
//! Does not own: the new segments, the effect of a replacement (`catalog`).
//!
//! Invariants:
//! * A replacement takes effect only if its inputs are current at that moment. Another replacement of one of its days
//!   either takes the same number, or was seen by the check.
//! * A replacement names only new segments that were read back from the store.
//! * If a replacement fails, nothing has changed except for unreferenced objects.

use super::compactor::Compactor;
use super::error::CompactError;
use crate::catalog::replacement::{ReplaceOutcome, ReplacementRecord, replace};
use crate::catalog::{History, RefreshScope, named_segments};
use crate::day::DayStart;
use crate::store::paths::ObjectPath;
use crate::store::retry::retry;
use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Arc;
use tidemark_proto::v1;

/// Maximum number of successive replacement numbers that other writers may take.
const MAX_NUMBERS: u32 = 64;

#[derive(Debug)]
pub(crate) enum ReplaceAttempt {
    Done(Arc<ReplacementRecord>),
    /// Another writer has replaced one of the days. Make the segments again.
    Raced,
}

/// Returns whether a replacement that was made from `then` may take effect. Later commits are no obstacle: they have higher
/// numbers and stay unreplaced.
pub(crate) fn is_current(then: &History, now: &History, message: &v1::Replacement) -> bool {
    let days =
        message.days.iter().filter_map(|day| Some((day, DayStart::from_unix_seconds(day.day_start_s)?)));
    days.into_iter().all(|(replaced, day)| {
        let number = |history: &History| Some(history.day(day)?.replacement()?.number);
        number(then) == number(now) && commits(then, day, replaced) == commits(now, day, replaced)
    })
}

/// Returns bucket and number of the replaced commits.
fn commits(history: &History, day: DayStart, replaced: &v1::ReplacedDay) -> Vec<(u32, u64)> {
    let through = |bucket: u32| {
        let at = replaced.buckets.binary_search_by_key(&bucket, |bucket| bucket.bucket_start_s).ok()?;
        Some(replaced.buckets[at].through)
    };
    let held = history.day(day).into_iter().flat_map(|day| day.commits());
    let keys = held.map(|commit| (commit.bucket().as_unix_seconds(), commit.number()));
    keys.filter(|&(bucket, number)| through(bucket).is_some_and(|through| number <= through)).collect()
}

/// Returns the segments of a replacement that its days did not name before.
fn new_segments(then: &History, days: &[DayStart], message: &v1::Replacement) -> Vec<v1::Segment> {
    let before = days.iter().filter_map(|&day| then.day(day)).flat_map(|day| day.segments());
    let mut known: BTreeSet<&str> = before.map(|segment| segment.path.as_str()).collect();
    let named = message.days.iter().flat_map(named_segments);
    named.filter(|segment| known.insert(&segment.path)).cloned().collect()
}

impl Compactor {
    /// Writes a replacement that was made from the snapshot `then`.
    pub(crate) async fn replace(
        &self,
        then: &History,
        message: &v1::Replacement,
    ) -> Result<ReplaceAttempt, CompactError> {
        let days: Vec<DayStart> =
            message.days.iter().filter_map(|day| DayStart::from_unix_seconds(day.day_start_s)).collect();
        self.loader.segment_store.check_all(new_segments(then, &days, message)).await?;
        for _ in 0..MAX_NUMBERS {
            self.catalog.refresh(RefreshScope::Days(&days)).await?;
            let now = self.catalog.current();
            if !is_current(then, &now, message) {
                return Ok(ReplaceAttempt::Raced);
            }
            let number = now.next_replacement();
            let again = self.loader.segment_store.retry(&ObjectPath::Replacement { number }.to_string());
            let store = &self.loader.segment_store.store;
            match retry(&again, pending(), || replace(store, number, message)).await? {
                ReplaceOutcome::Committed(record) => {
                    self.catalog.note_replacement(&record);
                    return Ok(ReplaceAttempt::Done(record));
                }
                ReplaceOutcome::Taken(theirs) => self.catalog.note_replacement(&theirs),
            }
        }
        Err(CompactError::Busy)
    }

    pub(crate) fn replacement(&self, reason: &str, days: Vec<v1::ReplacedDay>) -> v1::Replacement {
        v1::Replacement {
            shard_count: self.settings.shards.get(),
            writer: self.settings.writer.to_string(),
            attempt: self.attempt(),
            committed_at_ms: self.clock.now().as_unix_ms(),
            reason: reason.to_owned(),
            days,
        }
    }
}
