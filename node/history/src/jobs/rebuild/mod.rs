//! Rebuild: recounts the past of a site from raw events with the current schema.
//!
//! A rebuilt day is a compacted day whose tables have the new schema. But a table has one schema, and a flush must stay in one table, where destinations
//! and searches find it. So if only one of its sites is rebuilt, the table stays as the raw events, and queries read two *excerpts* in its place: that
//! site under the new schema, and the rest under the old one. Excerpts expire with the raw events. A day of many sites gets none (`parts`).
//!
//! Invariants:
//! * A rebuild replaces all of its days at once, or none. Days that only lose repeated commits come first, one by one.
//! * Other sites and other buckets keep their schema.
//! * It recounts only what raw events determine completely.

mod parts;
mod tables;

pub(crate) use parts::with_earlier_rebuilds;

use super::files::row_files::first_bucket;
use super::merge::repair;
use super::steps::day::{check_damage, check_hidden_events, check_no_old_files, with_coverage};
use super::steps::repeated_blocks::without_repeated_blocks;
use super::steps::replace::{MAX_ATTEMPTS, ReplaceAttempt, is_outdated, replace};
use super::{JobContext, JobError};
use crate::catalog::part::have_many_sites;
use crate::catalog::replacement::ReplacementRecord;
use crate::catalog::{DayForm, DayHistory, DayRecord, History, HistoryFault, RefreshScope};
use crate::day::DayStart;
use futures::future::BoxFuture;
use parts::with_rebuilt_parts;
use std::collections::BTreeMap;
use std::sync::Arc;
use tables::{rebuilt_from_raw, rebuilt_in_part};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::BucketStart;
use tidemark_model::data::web::canonical::is_same_site;

/// Reason why nothing was rebuilt.
#[derive(Debug, thiserror::Error)]
pub enum RebuildError {
    /// Rebuild a range without this bucket.
    #[error("the raw events of bucket {} are no longer kept: start from a later bucket", .0.time())]
    RawGone(BucketStart),
    /// Rebuild a range without this day.
    #[error("{0} has only rows, which cannot be recounted: start from a later day")]
    Frozen(DayStart),
    /// Error of the store or of the day's objects.
    #[error(transparent)]
    Job(#[from] JobError),
}

/// Result of a rebuild.
#[derive(Clone, Debug)]
pub struct Rebuilt {
    /// Replacement that is now in effect.
    pub record: Arc<ReplacementRecord>,
    /// Number of recounted buckets.
    pub buckets: u64,
}

/// Recounts a site, or all sites if none is given, in the buckets from `from` up to but not including `to`, under
/// `schema`. Returns `None` if nothing is committed there.
///
/// For all sites and whole days the rebuild also repairs damage of these days, except for raw events.
///
/// # Errors
/// See [`RebuildError`]. Days without raw events may be repaired then; nothing else has changed. Retries are idempotent.
pub fn rebuild<'a>(
    context: &'a JobContext,
    site: Option<&'a str>,
    from: BucketStart,
    to: BucketStart,
    schema: &'a Arc<Schema>,
) -> BoxFuture<'a, Result<Option<Rebuilt>, RebuildError>> {
    Box::pin(async move {
        let request = RebuildRequest { site: site.map(Arc::from), from, to, schema: Arc::clone(schema) };
        let mut days = request.days();
        let repaired = repair_days_without_raw(context, &mut days, &request).await?;
        let mut finished = FinishedDays::new();
        for _ in 0..MAX_ATTEMPTS {
            context.catalog.refresh(RefreshScope::Days(&days)).await.map_err(JobError::from)?;
            let history = context.catalog.current();
            let (records, buckets) =
                match rebuilt_days(context, &history, &days, &request, &mut finished).await {
                    Ok(Some(rebuilt)) => rebuilt,
                    Ok(None) => return Ok(repaired),
                    Err(error) if are_outdated(context, &history, &days).await => {
                        tracing::debug!(%error, "retrying the rebuild after a concurrent replacement");
                        continue;
                    }
                    Err(error) => return Err(error),
                };
            if let ReplaceAttempt::Done(record) = replace(context, &history, "rebuild", &records).await? {
                tracing::info!(?site, buckets, number = record.number(), "rebuilt from raw events");
                return Ok(Some(Rebuilt { record, buckets }));
            }
        }
        Err(JobError::Busy.into())
    })
}

/// New records, each with the day that it was made from. Nodes replace today several times an hour, which must not undo the work on other days.
type FinishedDays = BTreeMap<DayStart, (Arc<DayHistory>, DayRecord)>;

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

    fn includes_site(&self, site: &str) -> bool {
        self.site.as_ref().is_none_or(|only| is_same_site(site, only))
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
}

/// Returns the buckets of the day to recount.
///
/// # Errors
/// If one of them cannot be recounted.
fn buckets_of(day: &DayHistory, request: &RebuildRequest) -> Result<Vec<BucketStart>, RebuildError> {
    check_no_old_files(day)?;
    let record = day.next_record();
    // Nothing is left to recount of a bucket that has lost all of its commits.
    let is_lost = |bucket: BucketStart| {
        let committed = day.bucket(bucket);
        committed.commits.is_empty() && committed.through == 0
    };
    let starts: Vec<BucketStart> =
        record.buckets().filter(|&bucket| request.includes(bucket) && !is_lost(bucket)).collect();
    if let Some(&expired) = starts.iter().find(|&&bucket| record.raw_events(bucket).is_none()) {
        return Err(RebuildError::RawGone(expired));
    }
    match (day.form(), starts.first()) {
        // Late events are raw for a while, but the cold tables that they have joined cannot be made again.
        (DayForm::Cold { .. }, Some(&first)) => Err(RebuildError::RawGone(first)),
        (DayForm::Rows { .. }, Some(_)) => Err(RebuildError::Frozen(day.start())),
        _ => Ok(starts),
    }
}

fn check(history: &History, day: DayStart, request: &RebuildRequest) -> Result<(), JobError> {
    if request.repairs(day) { check_hidden_events(history, day) } else { check_damage(history, day) }
}

/// Drops the repeated commits of days that cannot be recounted, and removes these days from `days`. Returns the last replacement.
async fn repair_days_without_raw(
    context: &JobContext,
    days: &mut Vec<DayStart>,
    request: &RebuildRequest,
) -> Result<Option<Rebuilt>, JobError> {
    context.catalog.refresh(RefreshScope::Days(days)).await?;
    let history = context.catalog.current();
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
        last = repair(context, day).await?.or(last);
    }
    Ok(last.map(|record| Rebuilt { record, buckets }))
}

async fn are_outdated(context: &JobContext, then: &History, days: &[DayStart]) -> bool {
    for &day in days {
        if is_outdated(context, then, day).await {
            return true;
        }
    }
    false
}

async fn rebuilt_days(
    context: &JobContext,
    history: &History,
    days: &[DayStart],
    request: &RebuildRequest,
    finished: &mut FinishedDays,
) -> Result<Option<(Vec<DayRecord>, u64)>, RebuildError> {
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
    for (day, _) in planned {
        if finished.get(&day.start()).is_none_or(|(source, _)| source != day) {
            let record = rebuilt_day(context, day, request).await?;
            finished.insert(day.start(), (Arc::clone(day), record));
        }
        replaced.push(finished[&day.start()].1.clone());
    }
    Ok((!replaced.is_empty()).then_some((replaced, total)))
}

async fn rebuilt_day(
    context: &JobContext,
    day: &DayHistory,
    request: &RebuildRequest,
) -> Result<DayRecord, JobError> {
    if !request.repairs(day.start()) && have_many_sites(day.form().cold_tables()) {
        return with_rebuilt_parts(context, day, request).await;
    }
    let day = &without_repeated_blocks(context, day).await?;
    let record = if request.repairs(day.start()) {
        rebuilt_from_raw(context, day.next_record(), &request.schema).await?
    } else {
        rebuilt_in_part(context, day, request).await?
    };
    with_coverage(context, day, record).await
}
