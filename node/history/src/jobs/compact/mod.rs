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
//! * Answers are the same before and after, except for the limit on values, which is exact afterwards.
//! * A block counts once afterwards, also if a writer has committed it twice.
//! * A reader sees all of a compaction or nothing. An interrupted compaction leaves only unreferenced objects.

pub(crate) mod cold_day;
pub(crate) mod compactor;
pub(crate) mod day;
mod due;
mod error;
mod import;
mod late_events;
pub(crate) mod merge_tables;
pub(crate) mod replace;

pub use compactor::{Compactor, CompactorSettings};
pub use due::{plan, plan_with_imports};
pub use error::CompactError;

use super::files::inputs::{InputGroup, SegmentInput, by_schema};
use crate::catalog::replacement::ReplacementRecord;
use crate::catalog::{DayDivision, DayForm, DayHistory, DayRecord, History, HistoryFault, RefreshScope};
use crate::day::DayStart;
use cold_day::ColdSource;
use compactor::MAX_ATTEMPTS;
use futures::future::BoxFuture;
use replace::ReplaceAttempt;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Returns the first damage of a day as an error.
pub(crate) fn check_damage(history: &History, day: DayStart) -> Result<(), CompactError> {
    Goal::Compaction.check_damage(history, day)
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

    fn check_damage(self, history: &History, day: DayStart) -> Result<(), CompactError> {
        let mut damage = history.damage_of(day);
        if self == Self::Repair {
            damage.retain(|damage| !matches!(damage.fault, HistoryFault::Overlaps { .. }));
        }
        damage
            .into_iter()
            .next()
            .map_or(Ok(()), |damage| Err(CompactError::Damaged { day, damage: Box::new(damage) }))
    }

    fn has_inputs(self, day: &DayHistory) -> bool {
        day.open_buckets().next().is_some()
            || self == Self::Repair && matches!(day.form(), DayForm::Compacted { .. } | DayForm::Rows { .. })
    }
}

impl Compactor {
    /// Compacts a day: replaces all of its current commits. Returns `None` if the day has no unreplaced commits.
    ///
    /// # Errors
    /// See [`CompactError`]. Retries are idempotent.
    pub fn compact(
        &self,
        day: DayStart,
    ) -> BoxFuture<'_, Result<Option<Arc<ReplacementRecord>>, CompactError>> {
        Box::pin(async move {
            let record = self.replace_day(day, Goal::Compaction).await?;
            Ok(record.inspect(|record| tracing::info!(%day, number = record.number(), "compacted a day")))
        })
    }

    /// Compacts a day again: drops blocks that were committed twice, and makes its cold tables or day rows again from its tables or five-minute
    /// rows. Returns `None` if the day has neither these nor commits.
    ///
    /// # Errors
    /// See [`CompactError`]. Retries are idempotent.
    pub fn repair(
        &self,
        day: DayStart,
    ) -> BoxFuture<'_, Result<Option<Arc<ReplacementRecord>>, CompactError>> {
        Box::pin(async move {
            let record = self.replace_day(day, Goal::Repair).await?;
            Ok(record.inspect(|record| tracing::info!(%day, number = record.number(), "repaired a day")))
        })
    }

    async fn replace_day(
        &self,
        day: DayStart,
        goal: Goal,
    ) -> Result<Option<Arc<ReplacementRecord>>, CompactError> {
        for _ in 0..MAX_ATTEMPTS {
            self.catalog.refresh(RefreshScope::Days(&[day])).await?;
            let history = self.catalog.current();
            goal.check_damage(&history, day)?;
            let Some(committed) = history.day(day).filter(|day| goal.has_inputs(day)) else {
                return Ok(None);
            };
            let replaced = match self.compacted(&history, committed).await {
                Ok(replaced) => replaced,
                // Another writer may have replaced the day, and garbage collection may have deleted the inputs.
                Err(error) if self.is_outdated(&history, day).await => {
                    tracing::debug!(%day, %error, "retrying the compaction after a concurrent replacement");
                    continue;
                }
                Err(error) => return Err(error),
            };
            if let ReplaceAttempt::Done(record) = self.replace(&history, goal.reason(), &[replaced]).await? {
                return Ok(Some(record));
            }
        }
        Err(CompactError::Busy)
    }

    /// Returns the record that replaces all commits of a day by fewer and larger segments.
    pub(crate) async fn compacted(
        &self,
        history: &History,
        day: &DayHistory,
    ) -> Result<DayRecord, CompactError> {
        let day = &self.without_repeated_blocks(day).await?;
        let inputs = self.open_queried(day, false).await?;
        let coverage = self.coverage(history, day).await?;
        let mut record = match day.form() {
            DayForm::Cold { cold } => self.with_late_events(history, day, cold, by_schema(inputs)).await?,
            _ if day.has_rows() => self.compacted_rows(day, &by_schema(inputs)).await?,
            _ => self.with_tables(day.next_record(), inputs).await?,
        };
        record.coverage = Some(self.put_coverage(day.start(), &coverage).await?);
        Ok(record)
    }

    /// Gives a record the compacted form: merges the tables that have its events, and makes their cold tables.
    pub(crate) async fn with_tables(
        &self,
        mut record: DayRecord,
        inputs: Vec<SegmentInput>,
    ) -> Result<DayRecord, CompactError> {
        let tables = self.merge_tables(&mut record, &inputs).await?;
        let groups = by_schema(self.loader.open(&tables).await?);
        record.set_sites(collect_sites(&groups, |_| true));
        record.set_division(&DayDivision::new(record.start(), &self.settings.calendars));
        record.value_limit = Some(self.loader.limit);
        let sources: Vec<ColdSource> = groups.into_iter().map(ColdSource::from_tables).collect();
        record.form = DayForm::Compacted { tables, cold: self.cold_day(record.start(), &sources).await? };
        Ok(record)
    }
}

pub(crate) fn collect_sites(
    groups: &[InputGroup],
    is_included: impl Fn(&SegmentInput) -> bool,
) -> BTreeSet<String> {
    let inputs = groups.iter().flat_map(|group| &group.inputs).filter(|input| is_included(input));
    inputs.flat_map(|input| input.footer.sites()).map(str::to_owned).collect()
}
