//! Retention: limits the age of rows and raw events.
//!
//! Owns: the ages, the days that exceed them, and replacing such days by less.
//! Does not own: deleting unreferenced objects (`garbage`), the combined effect of commits and replacements (`catalog`).
//!
//! Invariants:
//! * A plan is a function of the history, the time and the ages.
//! * A day with cold tables loses its other tables with its raw events, and keeps steps of five minutes as long as anything.
//! * A day loses a copy of its events only after the segments that stay were read and have their checksums.
//! * Only replaced commits expire: compaction comes first.
//! * Replaced commits stay replaced, however little is left of their day: a late copy of one never counts again.

mod garbage;

pub use garbage::{DamageSummary, Garbage, GarbageError};

use crate::catalog::replacement::ReplacementRecord;
use crate::catalog::{DayHistory, History, RefreshScope, named_segments};
use crate::day::DayStart;
use crate::format::table::is_table;
use crate::jobs::compact::compactor::MAX_ATTEMPTS;
use crate::jobs::compact::day::{CoverageByBucket, expired_bucket_starts};
use crate::jobs::compact::replace::ReplaceAttempt;
use crate::jobs::compact::{CompactError, Compactor};
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;

const DAY: Duration = Duration::from_secs(86_400);

/// Minimum age of an unreferenced object at its deletion: longer than any flush, compaction or query takes.
pub const GARBAGE_AFTER: Duration = DAY;

/// Retention periods of committed data, from the end of its day. Longer periods answer more, shorter ones cost less.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Retention {
    /// Period for five-minute rows, which only days without cold tables have.
    pub five_minutes: Duration,
    /// Period for raw events, and for the hashes of visitors in cold tables. Searches and rebuilds need them.
    pub raw: Duration,
    /// Period for cold tables, rows of days, and everything else about a day.
    pub days: Duration,
}

impl Retention {
    /// Periods that delete nothing.
    pub const FOREVER: Self = Self { five_minutes: Duration::MAX, raw: Duration::MAX, days: Duration::MAX };
}

impl Default for Retention {
    fn default() -> Self {
        Self { five_minutes: 9 * DAY, raw: 30 * DAY, days: 730 * DAY }
    }
}

/// Data of a day that exceeds its retention period.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Expiry {
    /// The day.
    pub day: DayStart,
    /// Its five-minute rows expire.
    pub five_minutes: bool,
    /// Its raw events expire.
    pub raw: bool,
    /// Everything that is left of the day expires.
    pub all: bool,
}

/// Returns the days with expired data, oldest first. Leaves out damaged days.
pub fn plan(history: &History, now: EventTime, retention: &Retention) -> Vec<Expiry> {
    let due = history.all_days().filter_map(|day| expiry(day, now, retention));
    due.filter(|expiry| history.damage_of(expiry.day).is_empty()).collect()
}

fn expiry(day: &DayHistory, now: EventTime, retention: &Retention) -> Option<Expiry> {
    let replacement = &day.replacement()?.day;
    let outgrew = |age: Duration| day.start().end().plus(age) <= now;
    let has_raw = replacement.buckets.iter().any(|bucket| !bucket.raw.is_empty())
        || replacement.five_minutes.iter().any(is_table);
    let has_rows =
        !replacement.five_minutes.is_empty() || !replacement.days.is_empty() || !replacement.cold.is_empty();
    let all = outgrew(retention.days) && (has_rows || has_raw);
    let expiry = Expiry {
        day: day.start(),
        // Without rows of the day, expired five-minute rows would leave none at all.
        five_minutes: !replacement.five_minutes.is_empty()
            && (all || (outgrew(retention.five_minutes) && !replacement.days.is_empty())),
        raw: has_raw && (all || outgrew(retention.raw)),
        all,
    };
    (expiry.five_minutes || expiry.raw || expiry.all).then_some(expiry)
}

/// Returns the day without its expired data.
fn without_expired(
    mut day: v1::ReplacedDay,
    expiry: &Expiry,
    nothing: Option<&v1::Segment>,
) -> v1::ReplacedDay {
    if expiry.five_minutes || expiry.raw && !day.cold.is_empty() {
        day.five_minutes.clear();
    }
    if expiry.raw {
        for bucket in &mut day.buckets {
            bucket.raw.clear();
        }
    }
    if let Some(nothing) = nothing.filter(|_| expiry.all) {
        day.days.clear();
        day.cold.clear();
        day.sites.clear();
        day.expired_bucket_start_s.clear();
        day.coverage = Some(nothing.clone());
    }
    day
}

impl Compactor {
    /// Gives cold tables to the days of rows whose raw events expire. Version 0.1.0 cannot read them, so a store gets them only after its first table.
    async fn migrate_expired(&self, retention: &Retention) -> Result<(), CompactError> {
        self.catalog.refresh(RefreshScope::All).await?;
        let history = self.catalog.current();
        if !history.has_tables() {
            return Ok(());
        }
        for expiry in
            plan(&history, self.clock.now(), retention).iter().filter(|expiry| expiry.raw && !expiry.all)
        {
            if !self.migrate(&history, expiry.day).await? {
                return Err(CompactError::Busy);
            }
        }
        Ok(())
    }

    /// Returns the record of a day without its expired data, after a check of the segments that stay.
    async fn checked_remainder(
        &self,
        day: &DayHistory,
        expiry: &Expiry,
        nothing: Option<&v1::Segment>,
    ) -> Result<Option<v1::ReplacedDay>, CompactError> {
        let Some(replacement) = day.replacement() else { return Ok(None) };
        let record =
            v1::ReplacedDay { expired_bucket_start_s: expired_bucket_starts(day), ..replacement.day.clone() };
        let mut record = without_expired(record, expiry, nothing);
        if expiry.raw {
            // Single events must go, and their five minutes stay.
            for segment in std::mem::take(&mut record.five_minutes) {
                record.five_minutes.extend(self.five_minute_rows(expiry.day, &segment).await?);
            }
        }
        if !expiry.all {
            self.loader.segment_store.check_all(named_segments(&record).cloned().collect()).await?;
        }
        Ok(Some(record))
    }

    /// Removes the references to expired data, in one replacement for all days. Returns `None` if nothing is expired.
    /// Garbage collection deletes the objects later. A day with a damaged segment keeps everything. Call [`merge_months`](Self::merge_months) next: it drops the hashes of visitors.
    ///
    /// # Errors
    /// See [`CompactError`]. Retries are idempotent.
    pub async fn expire(
        &self,
        retention: &Retention,
    ) -> Result<Option<Arc<ReplacementRecord>>, CompactError> {
        self.migrate_expired(retention).await?;
        self.repair_expiring(retention).await?;
        for _ in 0..MAX_ATTEMPTS {
            self.catalog.refresh(RefreshScope::All).await?;
            let history = self.catalog.current();
            let due = plan(&history, self.clock.now(), retention);
            // A replaced day must name its coverage. One empty object serves all days that expire completely.
            let nothing = match due.iter().find(|expiry| expiry.all) {
                Some(expiry) => Some(self.put_coverage(expiry.day, &CoverageByBucket::new()).await?),
                None => None,
            };
            let mut remains = Vec::new();
            for expiry in &due {
                let Some(day) = history.day(expiry.day) else { continue };
                match self.checked_remainder(day, expiry, nothing.as_ref()).await {
                    Ok(record) => remains.extend(record),
                    Err(error) if error.is_damage() => {
                        tracing::error!(%error, day = %expiry.day, "a damaged day keeps its expired data");
                    }
                    Err(error) => return Err(error),
                }
            }
            if remains.is_empty() {
                return Ok(None);
            }
            let days = remains.len();
            let message = self.replacement("retention", remains);
            if let ReplaceAttempt::Done(record) = self.replace(&history, &message).await? {
                tracing::info!(days, number = record.number(), "expired old data");
                return Ok(Some(record));
            }
        }
        Err(CompactError::Busy)
    }
}
