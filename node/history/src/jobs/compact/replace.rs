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
use crate::catalog::{DayRecord, History, RefreshScope};
use crate::day::DayStart;
use crate::store::paths::ObjectPath;
use crate::store::retry::retry;
use std::collections::BTreeSet;
use std::future::pending;
use std::sync::Arc;
use tidemark_model::data::time::BucketStart;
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

impl Compactor {
    /// Writes records that were made from the snapshot `then`, as one replacement.
    pub(crate) async fn replace(
        &self,
        then: &History,
        reason: &str,
        records: &[DayRecord],
    ) -> Result<ReplaceAttempt, CompactError> {
        let message = &self.replacement(reason, records);
        let days: Vec<DayStart> = records.iter().map(DayRecord::start).collect();
        self.loader.segment_store.check_all(new_segments(then, records)).await?;
        for _ in 0..MAX_NUMBERS {
            self.catalog.refresh(RefreshScope::Days(&days)).await?;
            let now = self.catalog.current();
            if !records.iter().all(|record| is_current(then, &now, record)) {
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

    fn replacement(&self, reason: &str, records: &[DayRecord]) -> v1::Replacement {
        v1::Replacement {
            shard_count: self.settings.shards.get(),
            writer: self.settings.writer.to_string(),
            attempt: self.attempt(),
            committed_at_ms: self.clock.now().as_unix_ms(),
            reason: reason.to_owned(),
            days: records.iter().map(DayRecord::encode).collect(),
        }
    }
}
