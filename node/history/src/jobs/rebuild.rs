//! Rebuild: recounts the past of a site from raw events with the current schema.
//!
//! Owns: the buckets to recount, and the rows that are copied unchanged.
//! Does not own: counting (`tidemark_model::data::shard`), making segments and replacing commits (`compact`).
//!
//! Invariants:
//! * A rebuild replaces all of its days at once, or none. Days that only lose repeated commits come first, one by one.
//! * It copies rows of other sites and of other buckets unchanged, with their schema.
//! * It recounts only what raw events determine completely.

use super::files::inputs::{InputGroup, RollupInput, RowPick};
use super::files::row_files::first_bucket;
use crate::catalog::replacement::ReplacementRecord;
use crate::catalog::{DamageScope, DayHistory, DayRows, History, HistoryFault, RefreshScope};
use crate::day::DayStart;
use crate::format::scan::Selection;
use crate::format::table::is_table;
use crate::jobs::compact::compactor::MAX_ATTEMPTS;
use crate::jobs::compact::day::{CoverageByBucket, by_schema, group_of, raw_segments, replaced_buckets};
use crate::jobs::compact::replace::ReplaceAttempt;
use crate::jobs::compact::{CompactError, Compactor, check_damage, collect_sites};
use crate::legacy::rows::recount::RawInput;
use std::sync::Arc;
use tidemark_model::data::canonical::is_same_site;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;

/// Reason why nothing was rebuilt.
#[derive(Debug, thiserror::Error)]
pub enum RebuildError {
    /// Rebuild a range without this bucket.
    #[error("the raw events of bucket {} are no longer kept: start from a later bucket", .0.time())]
    RawGone(BucketStart),
    /// Only rows of whole days are left. Rebuild the whole day.
    #[error("{0} has only rows of the whole day left: rebuild the whole day")]
    FiveMinutesGone(DayStart),
    /// Error of the store or of the day's objects.
    #[error(transparent)]
    Compact(#[from] CompactError),
}

/// Result of a rebuild.
#[derive(Clone, Debug)]
pub struct Rebuilt {
    /// Replacement that is now in effect.
    pub record: Arc<ReplacementRecord>,
    /// Number of recounted buckets.
    pub buckets: u64,
}

#[derive(Clone, Debug)]
struct RebuildRequest {
    /// All sites if not set.
    site: Option<Arc<str>>,
    from: BucketStart,
    /// Exclusive.
    to: BucketStart,
    schema: Arc<Schema>,
}

impl RebuildRequest {
    fn includes(&self, bucket: BucketStart) -> bool {
        self.from <= bucket && bucket < self.to
    }

    fn includes_all_of(&self, day: DayStart) -> bool {
        self.from.time() <= day.time() && self.to.time() >= day.end()
    }

    fn days(&self) -> Vec<DayStart> {
        let days = std::iter::successors(Some(DayStart::of(self.from)), |day| day.next());
        days.take_while(|&day| first_bucket(day) < self.to).collect()
    }

    /// Returns whether the rebuild copies nothing of the day. The day may then be damaged.
    fn repairs(&self, day: DayStart) -> bool {
        self.site.is_none() && self.includes_all_of(day)
    }

    /// Narrows the copied rows of a segment to those that are not recounted.
    fn narrow(&self, rollup: &mut RollupInput) {
        let all = Selection::everything(rollup.footer.schema());
        let select_site =
            |site: &Arc<str>| Selection { sites: Some(rollup.footer.spellings(site)), ..all.clone() };
        let mine = self.site.as_ref().map_or_else(|| all.clone(), select_site);
        let before = Selection { to: self.from, ..mine.clone() };
        let after = Selection { from: self.to, ..mine.clone() };
        let within = Selection { from: self.from, to: self.to, rows: false, ..mine };
        let others = self.site.as_ref().map(|site| {
            let others = rollup.footer.sites().filter(|name| !is_same_site(name, site)).map(str::to_owned);
            Selection { sites: Some(others.collect()), ..all.clone() }
        });
        let taken = others.into_iter().chain([before, after]);
        rollup.picks = taken.map(|selection| RowPick { selection, duplicates_only: false }).collect();
        rollup.picks.push(RowPick { selection: within, duplicates_only: true });
    }
}

/// Returns the buckets of the day to recount.
///
/// # Errors
/// If one of them cannot be recounted.
fn buckets_of(day: &DayHistory, request: &RebuildRequest) -> Result<Vec<BucketStart>, RebuildError> {
    let committed = replaced_buckets(day).into_iter();
    let starts = committed.filter_map(|bucket| BucketStart::from_unix_seconds(bucket.bucket_start_s));
    // Nothing is left to recount of a bucket that has lost all of its commits.
    let is_lost = |bucket: BucketStart| {
        let committed = day.bucket(bucket);
        committed.commits.is_empty() && committed.through == 0
    };
    let starts: Vec<BucketStart> =
        starts.filter(|&bucket| request.includes(bucket) && !is_lost(bucket)).collect();
    if let Some(&expired) = starts.iter().find(|&&bucket| raw_segments(day, bucket).is_empty()) {
        return Err(RebuildError::RawGone(expired));
    }
    if !starts.is_empty() && day.is_summarized() && !request.includes_all_of(day.start()) {
        return Err(RebuildError::FiveMinutesGone(day.start()));
    }
    Ok(starts)
}

fn check(history: &History, day: DayStart, request: &RebuildRequest) -> Result<(), CompactError> {
    // An unreadable replacement may name any day, and may be in effect for this one. An unreadable commit names raw events
    // that no other record names: a rebuild would lose them for good.
    let hidden = history.damage_of(day).iter().any(|damage| {
        damage.scope == DamageScope::Everything || matches!(damage.fault, HistoryFault::Unreadable(_))
    });
    if request.repairs(day) && !hidden { Ok(()) } else { check_damage(history, day) }
}

impl Compactor {
    /// Recounts a site, or all sites if none is given, in the buckets from `from` up to but not including `to`, under
    /// `schema`. Returns `None` if nothing is committed there.
    ///
    /// For all sites and whole days the rebuild also repairs damage of these days, except for raw events.
    ///
    /// # Errors
    /// See [`RebuildError`]. Days without raw events may be repaired then; nothing else has changed. Retries are idempotent.
    pub async fn rebuild(
        &self,
        site: Option<&str>,
        from: BucketStart,
        to: BucketStart,
        schema: &Arc<Schema>,
    ) -> Result<Option<Rebuilt>, RebuildError> {
        let request = RebuildRequest { site: site.map(Arc::from), from, to, schema: Arc::clone(schema) };
        let mut days = request.days();
        let repaired = self.repair_days_without_raw(&mut days, &request).await?;
        for _ in 0..MAX_ATTEMPTS {
            self.catalog.refresh(RefreshScope::Days(&days)).await.map_err(CompactError::from)?;
            let history = self.catalog.current();
            let (message, buckets) = match self.rebuilt(&history, &days, &request).await {
                Ok(Some(rebuilt)) => rebuilt,
                Ok(None) => return Ok(repaired),
                Err(error) if self.are_outdated(&history, &days).await => {
                    tracing::debug!(%error, "retrying the rebuild after a concurrent replacement");
                    continue;
                }
                Err(error) => return Err(error),
            };
            if let ReplaceAttempt::Done(record) = self.replace(&history, &message).await? {
                tracing::info!(?site, buckets, number = record.number(), "rebuilt from raw events");
                return Ok(Some(Rebuilt { record, buckets }));
            }
        }
        Err(CompactError::Busy.into())
    }

    /// Drops the repeated commits of days that cannot be recounted, and removes these days from `days`. Returns the last replacement.
    async fn repair_days_without_raw(
        &self,
        days: &mut Vec<DayStart>,
        request: &RebuildRequest,
    ) -> Result<Option<Rebuilt>, CompactError> {
        self.catalog.refresh(RefreshScope::Days(days)).await?;
        let history = self.catalog.current();
        let needs_repair = |start: &mut DayStart| {
            history.day(*start).is_some_and(|day| {
                request.repairs(*start)
                    && day.damage().iter().any(|damage| matches!(damage.fault, HistoryFault::Overlaps { .. }))
                    && matches!(buckets_of(day, request), Err(RebuildError::RawGone(_)))
            })
        };
        let mut buckets = 0;
        let mut last = None;
        for day in days.extract_if(.., needs_repair).collect::<Vec<_>>() {
            buckets += history.day(day).map_or(0, |day| day.open_buckets().count() as u64);
            last = self.repair(day).await?.or(last);
        }
        Ok(last.map(|record| Rebuilt { record, buckets }))
    }

    async fn are_outdated(&self, then: &History, days: &[DayStart]) -> bool {
        for &day in days {
            if self.is_outdated(then, day).await {
                return true;
            }
        }
        false
    }

    async fn rebuilt(
        &self,
        history: &History,
        days: &[DayStart],
        request: &RebuildRequest,
    ) -> Result<Option<(v1::Replacement, u64)>, RebuildError> {
        let mut planned = Vec::new();
        for day in days.iter().filter_map(|&day| history.day(day)) {
            check(history, day.start(), request)?;
            let buckets = buckets_of(day, request)?;
            if !buckets.is_empty() || request.repairs(day.start()) && !day.damage().is_empty() {
                planned.push((day, buckets));
            }
        }
        let total = planned.iter().map(|(_, buckets)| buckets.len() as u64).sum();
        let mut replaced = Vec::new();
        for (day, buckets) in planned {
            replaced.push(self.rebuilt_day(history, day, &buckets, request).await?);
        }
        Ok((!replaced.is_empty()).then(|| (self.replacement("rebuild", replaced), total)))
    }

    async fn rebuilt_day(
        &self,
        history: &History,
        day: &DayHistory,
        buckets: &[BucketStart],
        request: &RebuildRequest,
    ) -> Result<v1::ReplacedDay, CompactError> {
        let day = &self.without_repeated_blocks(day).await?;
        let coverage = self.coverage(history, day).await?;
        let groups = self.inputs(day, buckets, &coverage, request).await?;
        let new = DayRows::new(day.start(), &self.settings.calendars);
        let rows = match &request.site {
            // Copied rows of other sites keep their division.
            Some(site) => {
                let stored = collect_sites(&groups, |_| true);
                let spellings = stored.iter().filter(|spelling| is_same_site(spelling, site));
                let rows = self.day_rows(day, &groups).with_site_of(site, &new);
                spellings.fold(rows, |rows, spelling| rows.with_site_of(spelling, &new))
            }
            None => new,
        };
        let made = self.make(&rows, &groups, !day.is_summarized()).await?;
        self.replaced_day(day, &rows, &groups, made, &coverage).await
    }

    async fn inputs(
        &self,
        day: &DayHistory,
        buckets: &[BucketStart],
        coverage: &CoverageByBucket,
        request: &RebuildRequest,
    ) -> Result<Vec<InputGroup>, CompactError> {
        let mut rollups = self.rollups(day, request.repairs(day.start())).await?;
        for rollup in &mut rollups {
            request.narrow(rollup);
        }
        let rows = rollups.iter().map(|rollup| rollup.segment.rows).sum();
        let mut groups = by_schema(rollups);
        let group = group_of(&mut groups, &request.schema);
        group.schema = Arc::clone(&request.schema);
        group.raw_rows = rows;
        group.raw = buckets
            .iter()
            .map(|&bucket| {
                let segments = raw_segments(day, bucket);
                // Blocks of which `forget` deleted all events cannot be recounted.
                let is_whole =
                    segments.iter().all(|segment| is_table(segment) || segment.removed_events == 0);
                let coverage = coverage.get(&bucket).filter(|_| is_whole).cloned().unwrap_or_default();
                RawInput { bucket, segments, coverage, site: request.site.clone() }
            })
            .collect();
        Ok(groups)
    }
}
