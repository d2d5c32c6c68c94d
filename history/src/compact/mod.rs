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
//! * A reader sees all of a compaction or nothing. An interrupted compaction leaves only unreferenced objects.

pub(crate) mod cold_day;
pub(crate) mod cold_files;
pub(crate) mod compactor;
pub(crate) mod cutoffs;
pub(crate) mod day;
pub(crate) mod day_segments;
mod error;
pub(crate) mod inputs;
pub(crate) mod layout;
pub(crate) mod merge_tables;
pub(crate) mod replace;
pub(crate) mod segment_store;
mod site_rows;

pub use compactor::{Compactor, CompactorSettings};
pub use error::CompactError;
pub use segment_store::ObjectError;

use crate::catalog::{DayHistory, History, RefreshScope};
use crate::commit::listed_sites;
use crate::day::DayStart;
use crate::day_rows::DayRows;
use crate::replacement::ReplacementRecord;
use crate::segment::is_table;
use cold_day::ColdSource;
use compactor::MAX_ATTEMPTS;
use day::{CoverageByBucket, by_schema, is_expired, replaced_buckets};
use day_segments::DaySegments;
use inputs::{InputGroup, RollupInput};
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
    match history.damage_of(day).into_iter().next() {
        Some(damage) => Err(CompactError::Damaged { day, damage: Box::new(damage) }),
        None => Ok(()),
    }
}

impl Compactor {
    /// Compacts a day: replaces all of its current commits. Returns `None` if the day has no unreplaced commits.
    ///
    /// # Errors
    /// See [`CompactError`]. Retries are idempotent.
    pub async fn compact(&self, day: DayStart) -> Result<Option<Arc<ReplacementRecord>>, CompactError> {
        for _ in 0..MAX_ATTEMPTS {
            self.catalog.refresh(RefreshScope::Days(&[day])).await?;
            let history = self.catalog.current();
            check_damage(&history, day)?;
            let Some(committed) = history.day(day).filter(|day| day.open_buckets().next().is_some()) else {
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
            let message = self.replacement("compaction", vec![replaced]);
            if let ReplaceAttempt::Done(record) = self.replace(&history, &message).await? {
                tracing::info!(%day, number = record.number(), "compacted a day");
                return Ok(Some(record));
            }
        }
        Err(CompactError::Busy)
    }

    /// Returns the division of a day into rows, for these inputs. Rows of a day without five-minute rows cannot be divided again, so only new
    /// sites get the present time zone.
    pub(crate) fn day_rows(&self, day: &DayHistory, groups: &[InputGroup]) -> DayRows {
        let now = DayRows::new(day.start(), &self.settings.calendars);
        let Some(replacement) = day.replacement().filter(|_| is_expired(day)) else { return now };
        let with_days = sites_of(groups, |rollup| rollup.of_days);
        let all = sites_of(groups, |_| true);
        let before = DayRows::of_record(day.start(), &replacement.day);
        all.difference(&with_days).fold(before, |rows, site| rows.with_site_of(site, &now))
    }

    /// Returns the replacement of all commits of a day by fewer and larger segments.
    pub(crate) async fn compacted(
        &self,
        history: &History,
        day: &DayHistory,
    ) -> Result<v1::ReplacedDay, CompactError> {
        let inputs = self.rollups(day, false).await?;
        let groups = by_schema(inputs.clone());
        let coverage = self.coverage(history, day).await?;
        let record = day.replacement().map(|replacement| &replacement.day);
        if let Some(record) = record.filter(|record| is_expired(day) && !record.cold.is_empty()) {
            return self.with_late_events(day, record, groups, &coverage).await;
        }
        let rows = self.day_rows(day, &groups);
        if !inputs.iter().all(|input| is_table(&input.segment)) {
            let made = self.make(&rows, &groups, !is_expired(day)).await?;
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

    /// Returns the record of a day that has only cold tables, with further ones for its commits.
    async fn with_late_events(
        &self,
        day: &DayHistory,
        record: &v1::ReplacedDay,
        commits: Vec<InputGroup>,
        coverage: &CoverageByBucket,
    ) -> Result<v1::ReplacedDay, CompactError> {
        let mut sites = sites_of(&commits, |_| true);
        sites.extend(record.sites.iter().cloned());
        let sources: Vec<ColdSource> = commits.into_iter().map(|queried| source_of(queried, day)).collect();
        let late = self.cold_day(day.start(), &sources).await?;
        Ok(v1::ReplacedDay {
            buckets: replaced_buckets(day),
            cold: record.cold.iter().cloned().chain(late).collect(),
            coverage: Some(self.put_coverage(day.start(), coverage).await?),
            sites: if record.sites.is_empty() { Vec::new() } else { listed_sites(sites) },
            ..record.clone()
        })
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
            local_midnights: rows.to_record(),
            coverage: Some(self.put_coverage(day.start(), coverage).await?),
            sites: listed_sites(sites_of(groups, |_| true)),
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

pub(crate) fn sites_of(
    groups: &[InputGroup],
    is_included: impl Fn(&RollupInput) -> bool,
) -> BTreeSet<String> {
    let rollups = groups.iter().flat_map(|group| &group.rollups).filter(|rollup| is_included(rollup));
    rollups.flat_map(|rollup| rollup.footer.sites()).map(str::to_owned).collect()
}
