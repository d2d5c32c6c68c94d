//! Compaction: merges the many small segments of a day into a few large ones, and makes its cold tables.
//!
//! Owns: choosing the days to compact, and making their replacements.
//! Does not own: the combined effect of commits and replacements (`catalog`), retention periods (`retention`), recounting
//! (`rebuild`).
//!
//! ```text
//! plan(history, now) ─> day ─> merged tables ─> cold tables ─> coverage ─> replacement
//! ```
//!
//! A day with five-minute rows (of format 1 or 2, or after a rebuild) keeps that form: its tables are added to these rows, and it gets rows of the day.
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
mod error;
mod late_events;
pub(crate) mod merge_tables;
pub(crate) mod replace;

pub use compactor::{Compactor, CompactorSettings};
pub use error::CompactError;

use super::files::inputs::{InputGroup, RollupInput};
use super::files::row_files::DaySegments;
use crate::catalog::commit::listed_sites;
use crate::catalog::replacement::ReplacementRecord;
use crate::catalog::{DayHistory, DayRows, DayStage, History, HistoryFault, RefreshScope};
use crate::day::DayStart;
use crate::format::table::is_table;
use cold_day::ColdSource;
use compactor::MAX_ATTEMPTS;
use day::{CoverageByBucket, by_schema, expired_bucket_starts, replaced_buckets};
use merge_tables::replace_tables;
use replace::ReplaceAttempt;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;

/// Returns finished days with unreplaced commits, oldest first. The end and the newest commit of such a day are at least
/// `compact_after` old. If `compact_after` is not set, returns all days with unreplaced commits. Leaves out damaged days.
pub fn plan(history: &History, now: EventTime, compact_after: Option<Duration>) -> Vec<DayStart> {
    let is_due = |day: &DayHistory| {
        let Some(newest) = day.commits().map(|commit| commit.message().committed_at_ms).max() else {
            return false;
        };
        let old = |moment: EventTime| compact_after.is_none_or(|after| moment.plus(after) <= now);
        old(day.start().end()) && old(EventTime::from_unix_ms(newest))
    };
    let due = history.all_days().filter(|day| is_due(day)).map(|day| day.start());
    due.filter(|&day| {
        let damage = history.damage_of(day);
        if let Some(damage) = damage.first() {
            tracing::warn!(%day, %damage, "skipped the compaction of a damaged day");
        }
        damage.is_empty()
    })
    .collect()
}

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
        day.open_buckets().next().is_some() || self == Self::Repair && day.stage() == DayStage::Compacted
    }
}

impl Compactor {
    /// Compacts a day: replaces all of its current commits. Returns `None` if the day has no unreplaced commits.
    ///
    /// # Errors
    /// See [`CompactError`]. Retries are idempotent.
    pub async fn compact(&self, day: DayStart) -> Result<Option<Arc<ReplacementRecord>>, CompactError> {
        let record = self.replace_day(day, Goal::Compaction).await?;
        Ok(record.inspect(|record| tracing::info!(%day, number = record.number(), "compacted a day")))
    }

    /// Compacts a day again: drops blocks that were committed twice, and makes its cold tables or day rows again from its tables or five-minute
    /// rows. Returns `None` if the day has neither these nor commits.
    ///
    /// # Errors
    /// See [`CompactError`]. Retries are idempotent.
    pub async fn repair(&self, day: DayStart) -> Result<Option<Arc<ReplacementRecord>>, CompactError> {
        let record = self.replace_day(day, Goal::Repair).await?;
        Ok(record.inspect(|record| tracing::info!(%day, number = record.number(), "repaired a day")))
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
            let message = self.replacement(goal.reason(), vec![replaced]);
            if let ReplaceAttempt::Done(record) = self.replace(&history, &message).await? {
                return Ok(Some(record));
            }
        }
        Err(CompactError::Busy)
    }

    /// Returns the division of a day into rows, for these inputs. Rows of a day without five-minute rows cannot be divided again, so only new
    /// sites get the present time zone.
    pub(crate) fn day_rows(&self, day: &DayHistory, groups: &[InputGroup]) -> DayRows {
        let now = DayRows::new(day.start(), &self.settings.calendars);
        let Some(replacement) = day.replacement().filter(|_| day.is_summarized()) else { return now };
        let with_days = collect_sites(groups, |rollup| rollup.of_days);
        let all = collect_sites(groups, |_| true);
        let before = DayRows::of_record(day.start(), &replacement.day);
        all.difference(&with_days).fold(before, |rows, site| rows.with_site_of(site, &now))
    }

    /// Returns the replacement of all commits of a day by fewer and larger segments.
    pub(crate) async fn compacted(
        &self,
        history: &History,
        day: &DayHistory,
    ) -> Result<v1::ReplacedDay, CompactError> {
        let day = &self.without_repeated_blocks(day).await?;
        let inputs = self.rollups(day, false).await?;
        let groups = by_schema(inputs.clone());
        let coverage = self.coverage(history, day).await?;
        let record = day.replacement().map(|replacement| &replacement.day);
        if let Some(record) = record.filter(|record| day.is_summarized() && !record.cold.is_empty()) {
            return self.with_late_events(history, day, record, groups, &coverage).await;
        }
        let rows = self.day_rows(day, &groups);
        if !inputs.iter().all(|input| is_table(&input.segment)) {
            let made = self.make(&rows, &groups, !day.is_summarized()).await?;
            return self.replaced_day(day, &rows, &groups, made, &coverage).await;
        }
        let tables = DaySegments {
            five_minutes: inputs.iter().map(|input| input.segment.clone()).collect(),
            days: Vec::new(),
        };
        let mut replaced = self.replaced_day(day, &rows, &groups, tables, &coverage).await?;
        replace_tables(&mut replaced, &self.merge_tables(day.start(), &inputs).await?);
        let mut merged = Vec::new();
        for table in &replaced.five_minutes {
            merged.push(RollupInput::whole(self.loader.segment_store.footer(table).await?, table, false));
        }
        let sources: Vec<ColdSource> =
            by_schema(merged).into_iter().map(|queried| source_of(queried, day)).collect();
        replaced.cold = self.cold_day(day.start(), &sources).await?;
        Ok(replaced)
    }

    /// Returns the record of a day with the segments that were made from these inputs. Stores its coverage.
    pub(crate) async fn replaced_day(
        &self,
        day: &DayHistory,
        rows: &DayRows,
        groups: &[InputGroup],
        made: DaySegments,
        coverage: &CoverageByBucket,
    ) -> Result<v1::ReplacedDay, CompactError> {
        Ok(v1::ReplacedDay {
            day_start_s: day.start().as_unix_seconds(),
            buckets: replaced_buckets(day),
            five_minutes: made.five_minutes,
            days: made.days,
            cold: Vec::new(),
            expired_bucket_start_s: expired_bucket_starts(day),
            dimension_values: self.loader.limit,
            local_midnights: rows.to_record(),
            coverage: Some(self.put_coverage(day.start(), coverage).await?),
            sites: listed_sites(collect_sites(groups, |_| true)),
        })
    }
}

/// Returns tables or commits of a day with their raw events.
fn source_of(queried: InputGroup, day: &DayHistory) -> ColdSource {
    let raw_of = |input: &RollupInput| {
        if is_table(&input.segment) {
            return Some(input.segment.clone());
        }
        let commit = day.commits().find(|commit| commit.message().rollup.as_ref() == Some(&input.segment))?;
        commit.message().raw.clone()
    };
    ColdSource { raw: queried.rollups.iter().filter_map(raw_of).collect(), queried }
}

pub(crate) fn collect_sites(
    groups: &[InputGroup],
    is_included: impl Fn(&RollupInput) -> bool,
) -> BTreeSet<String> {
    let rollups = groups.iter().flat_map(|group| &group.rollups).filter(|rollup| is_included(rollup));
    rollups.flat_map(|rollup| rollup.footer.sites()).map(str::to_owned).collect()
}
