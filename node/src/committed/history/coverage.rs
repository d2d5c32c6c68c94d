//! Loads the coverage of compacted days.
//!
//! Owns: reading it for single buckets (`commit_snapshot`) and for recent blocks (`committed_blocks`), and the days that stay loaded.
//! Does not own: the lookups.

use super::{BACKOFF, HistoryError, NodeHistory};
use crate::committed::commit_snapshot::CommitSnapshot;
use std::collections::BTreeSet;
use std::sync::Arc;
use tidemark_history::catalog::CoverageError;
use tidemark_history::day::DayStart;
use tidemark_history::store::retry::RetryError;
use tidemark_model::data::time::{BucketStart, EventTime};

/// Attempts to load a day that is replaced or dropped meanwhile.
const ATTEMPTS: usize = 4;

impl NodeHistory {
    /// Returns the known commits for a flush, with the coverage of the whole day: a repeated block may span other buckets. But damage to that
    /// stops only the buckets that it covers, or one merged hour would stop the rest of today.
    pub(crate) async fn load_bucket(&self, bucket: BucketStart) -> Result<Arc<CommitSnapshot>, HistoryError> {
        match self.load_day(DayStart::of(bucket)).await {
            Err(HistoryError::Coverage(error)) if is_lasting(&error) => {
                let committed = self.committed();
                if committed.has_coverage(bucket) { Ok(committed) } else { Err(error.into()) }
            }
            loaded => loaded,
        }
    }

    /// Returns the known commits with the coverage of this day.
    pub(crate) async fn load_day(&self, day: DayStart) -> Result<Arc<CommitSnapshot>, HistoryError> {
        let catalog = self.catalog.get().ok_or(HistoryError::NotLoaded)?;
        let replacement = || catalog.current().day(day).and_then(|day| Some(day.replacement()?.number));
        for _ in 0..ATTEMPTS {
            let committed = self.committed();
            let Some(number) = committed.unloaded_replacement(day) else {
                return committed.history().is_some().then_some(committed).ok_or(HistoryError::NotLoaded);
            };
            let coverage = catalog.day_coverage(day).await?;
            // The catalog reads the coverage of its own replacement, which may be newer than the published one.
            let Some(coverage) = coverage.filter(|_| replacement() == Some(number)) else {
                self.publish().await;
                continue;
            };
            let with_day = |committed: &CommitSnapshot| {
                committed.with_day(day, number, coverage, || self.journaled_days())
            };
            self.hand_over.apply_commits(with_day).await;
        }
        Err(HistoryError::Outdated)
    }

    fn journaled_days(&self) -> BTreeSet<DayStart> {
        self.journal.buckets().iter().map(|(bucket, ..)| DayStart::of(*bucket)).collect()
    }

    /// Drops the coverage of days without blocks in the journal.
    pub(super) async fn drop_spare_days(&self) {
        self.hand_over.apply_commits(|committed| committed.with_only_days(&self.journaled_days())).await;
    }

    /// Reads the blocks of days that were compacted since `since`, which senders may repeat, however long the store is away.
    pub(super) async fn load_recent_days(&self, since: EventTime) {
        while let Err(error) = self.read_unread_days(since).await {
            self.note_store_failure(&error);
            tokio::time::sleep(BACKOFF.most).await;
        }
        // A journal that was opened again has blocks that commits cover. With the coverage, no shard counts them.
        for day in self.journaled_days() {
            if let Err(error) = self.load_day(day).await {
                tracing::warn!(%error, %day, "cannot load the coverage of a day");
            }
        }
    }

    /// Adds the blocks of days that were compacted since `since`, before this node had read their commits.
    ///
    /// # Errors
    /// If the store does not answer.
    pub(super) async fn read_unread_days(&self, since: EventTime) -> Result<(), HistoryError> {
        let catalog = self.catalog.get().ok_or(HistoryError::NotLoaded)?;
        for day in self.committed_blocks.unread_days(&catalog.current(), since) {
            let coverage = match catalog.day_coverage(day).await {
                Ok(coverage) => coverage,
                // Flushes of its merged buckets fail as well, so only a repetition with other times can count again.
                Err(error) if is_lasting(&error) => {
                    tracing::error!(%error, %day, "cannot load the coverage of a day");
                    None
                }
                Err(error) => return Err(error.into()),
            };
            self.committed_blocks.add_day(day, &coverage.unwrap_or_default());
        }
        Ok(())
    }
}

/// Returns true if no retry helps.
const fn is_lasting(error: &CoverageError) -> bool {
    matches!(error, CoverageError::Record(_) | CoverageError::Store(RetryError::Failed(_)))
}
