//! Loads the coverage of compacted days.

use super::{BACKOFF, HistoryError, NodeHistory};
use crate::committed::commit_snapshot::CommitSnapshot;
use std::collections::BTreeSet;
use std::sync::Arc;
use tidemark_history::catalog::replacement::DayCoverage;
use tidemark_history::catalog::{CoverageError, DayHistory, DayRecord};
use tidemark_history::day::DayStart;
use tidemark_history::jobs::{JobError, restore_coverage};
use tidemark_history::store::retry::{RetryError, RetryPolicy, retry};
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_server::work;
use tokio::time::Instant;

/// Attempts to load a day that is replaced or dropped meanwhile.
const ATTEMPTS: usize = 4;
/// Pause after an attempt to restore coverage, as a multiple of the time that it took.
const RESTORE_PAUSE_FACTOR: u32 = 9;

impl NodeHistory {
    /// Returns the known commits for a flush, with the coverage of the whole day: a repeated block may span other buckets. Damaged coverage is
    /// restored in the background, so that the flushes of other days go on.
    pub(crate) async fn load_bucket(
        self: &Arc<Self>,
        bucket: BucketStart,
    ) -> Result<Arc<CommitSnapshot>, HistoryError> {
        let day = DayStart::of(bucket);
        let loaded = self.load_day(day).await;
        if matches!(&loaded, Err(HistoryError::Coverage(error)) if is_lasting(error))
            && self.restore_again_at.try_lock().is_ok()
        {
            let history = Arc::clone(self);
            tokio::spawn(async move { history.shutdown.run_until_cancelled(history.restore(day)).await });
        }
        loaded
    }

    /// Tries to make the coverage of a day again, if it is still damaged. That reads all events of the day.
    ///
    /// # Errors
    /// If the store does not answer.
    async fn restore(&self, day: DayStart) -> Result<(), HistoryError> {
        let catalog = self.catalog.get().ok_or(HistoryError::NotLoaded)?;
        let mut again_at = self.restore_again_at.lock().await;
        again_at.retain(|_, time| Instant::now() < *time);
        if again_at.contains_key(&day) || catalog.day_coverage(day).await.is_ok() {
            return Ok(());
        }
        let history = catalog.current();
        // The converter restores the coverage of a day with old files.
        let readable = history.day(day).filter(|day| !day.has_old_files());
        let Some(record) = readable.and_then(|day| day.record()) else { return Ok(()) };
        let began = Instant::now();
        if let Err(error) = restore_coverage(&self.store, self.shards, record).await {
            tracing::error!(%error, %day, "cannot restore the coverage of a day");
            if !error.is_damage() && !matches!(error, JobError::Store(RetryError::Failed(_))) {
                return Err(HistoryError::Restore(Box::new(error)));
            }
        }
        again_at.insert(day, Instant::now() + began.elapsed() * RESTORE_PAUSE_FACTOR);
        Ok(())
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

    /// Returns the coverage of a day's replaced commits, or `None` if it is damaged beyond repair. The catalog's cache does not get it, because a
    /// month of days that are needed once would fill that cache.
    ///
    /// # Errors
    /// If the store does not answer.
    pub(crate) async fn read_coverage_once(
        &self,
        day: &DayHistory,
    ) -> Result<Option<DayCoverage>, HistoryError> {
        let mut read = self.fetch_coverage(day).await;
        if read.as_ref().is_err_and(is_lasting) {
            self.restore(day.start()).await?;
            read = self.fetch_coverage(day).await;
        }
        match read {
            Err(error) if is_lasting(&error) => {
                tracing::error!(%error, day = %day.start(), "cannot load the coverage of a day");
                Ok(None)
            }
            read => Ok(read?),
        }
    }

    async fn fetch_coverage(&self, day: &DayHistory) -> Result<Option<DayCoverage>, CoverageError> {
        let Some(segment) = day.record().and_then(DayRecord::coverage).cloned() else { return Ok(None) };
        let policy = RetryPolicy { give_up: Some(BACKOFF.most), ..self.retry() };
        let stopped = self.shutdown.clone().cancelled_owned();
        let bytes = retry(&policy, stopped, || self.store.get(&segment.path)).await?;
        let shard_count = self.shards.get();
        work::run(move || {
            let coverage = DayCoverage::decode(shard_count, &segment, &bytes);
            Ok(Some(coverage.map_err(|fault| fault.at(&segment.path))?))
        })
        .await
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
            let mut read = catalog.day_coverage(day).await;
            if read.as_ref().is_err_and(is_lasting) {
                self.restore(day).await?;
                read = catalog.day_coverage(day).await;
            }
            let coverage = match read {
                // Nothing is left of these identities. Flushes of the day fail, so only a repetition that gets another day can count again.
                Err(error) if is_lasting(&error) => {
                    tracing::error!(%error, %day, "cannot load the coverage of a day");
                    None
                }
                read => read?,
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
