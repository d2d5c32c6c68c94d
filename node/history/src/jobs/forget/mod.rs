//! Forget: removes one visitor from the stored events.
//!
//! In a table the events stay, so that they still count, but without visitor, properties, own dimensions, id and exact time. Marks of visits have no visitor. Those of a
//! visitor are found by their times, which are the times of the views that made them.
//!
//! Invariants:
//! * All counts, sums and distributions stay, except those by own dimensions. So do the identities of blocks: a late copy of a block never counts again.
//! * A replacement takes effect for a whole day, in its raw and its cold tables. An interrupted run leaves finished days and unreferenced objects, and the next one does the rest.

mod cold;

use super::files::ObjectError;
use super::files::site_events::SiteEvents;
use super::merge::compacted;
use super::steps::day::{check_damage, check_no_old_files};
use super::steps::replace::{MAX_ATTEMPTS, ReplaceAttempt, is_outdated, replace};
use super::steps::tables::{ReplacedTables, put_table, replace_tables};
use super::{JobContext, JobError};
use crate::catalog::part::time_range;
use crate::catalog::{DayForm, DayHistory, DayRecord, History, RefreshScope};
use crate::day::DayStart;
use crate::format::scan::ColumnNames;
use crate::format::table::TableWriter;
use cold::{find_in_day, forget_in_cold, forget_in_day};
use futures::future::BoxFuture;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_proto::v1;
use tidemark_server::work;

/// Longest time until a node commits an event, if its store is available: five minutes for the bucket or for late events, and a minute for the flush.
pub const UNCOMMITTED: Duration = Duration::from_secs(360);
/// Segments that are read at once. Each may take some hundred megabytes.
const PARALLEL: usize = 2;

/// Visitor to remove from the events.
#[derive(Clone, Debug)]
pub struct ForgetRequest {
    /// Canonical name of the site.
    pub site: String,
    /// Hash of the visitor, not 0.
    pub visitor: u64,
    /// Only counts the events.
    pub dry_run: bool,
}

/// Result of a run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ForgetReport {
    /// Number of days with events of the visitor.
    pub days: u64,
    /// Number of segments with such events.
    pub segments: u64,
    /// Number of these events.
    pub events: u64,
}

impl ForgetReport {
    const fn add(&mut self, other: Self) {
        self.days += other.days;
        self.segments += other.segments;
        self.events += other.events;
    }
}

/// Times of the visitor's events, by path of the segment.
type TimesBySegment = BTreeMap<String, BTreeSet<i64>>;

/// Removes a visitor from all stored events.
///
/// # Errors
/// See [`JobError`]. A damaged or unconverted day is reported after all others are done. Repeat the call: it skips what is done.
pub fn forget<'a>(
    context: &'a JobContext,
    request: &'a ForgetRequest,
) -> BoxFuture<'a, Result<ForgetReport, JobError>> {
    Box::pin(async move {
        context.catalog.refresh(RefreshScope::All).await?;
        let days: Vec<DayStart> = context.catalog.current().all_days().map(|day| day.start()).collect();
        let mut report = ForgetReport::default();
        let mut failed = None;
        for day in days {
            match forget_on(context, day, request).await {
                Ok(of_day) => report.add(of_day),
                Err(error)
                    if error.is_damage() || matches!(error, JobError::Busy | JobError::Unconverted(_)) =>
                {
                    _ = failed.get_or_insert(error)
                }
                Err(error) => return Err(error),
            }
        }
        report.add(forget_in_cold(context, request).await?);
        failed.map_or(Ok(report), Err)
    })
}

async fn forget_on(
    context: &JobContext,
    day: DayStart,
    request: &ForgetRequest,
) -> Result<ForgetReport, JobError> {
    // A further attempt searches only new segments.
    let mut times = TimesBySegment::new();
    for _ in 0..MAX_ATTEMPTS {
        context.catalog.refresh(RefreshScope::Days(&[day])).await?;
        let history = context.catalog.current();
        check_damage(&history, day)?;
        let (report, replaced) = match without_visitor(context, &history, day, request, &mut times).await {
            Err(_) if is_outdated(context, &history, day).await => continue,
            other => other?,
        };
        let Some(replaced) = replaced else { return Ok(report) };
        if let ReplaceAttempt::Done(record) = replace(context, &history, "forget", &[replaced]).await? {
            tracing::info!(%day, events = report.events, number = record.number(), "removed a visitor from events");
            return Ok(report);
        }
    }
    Err(JobError::Busy)
}

/// Returns what is deleted from a day, and its replacement if there is one.
async fn without_visitor(
    context: &JobContext,
    history: &History,
    day: DayStart,
    request: &ForgetRequest,
    times: &mut TimesBySegment,
) -> Result<(ForgetReport, Option<DayRecord>), JobError> {
    let Some(day) = history.day(day) else { return Ok((ForgetReport::default(), None)) };
    check_no_old_files(day)?;
    let mut before = day.event_files();
    let mut is_in_cold = false;
    if let DayForm::Compacted { .. } = day.form() {
        let (_, buckets) = find_in_day(context, day.form(), request).await?;
        let unmerged: BTreeSet<&String> =
            day.commits().flat_map(|commit| commit.segments()).map(|table| &table.path).collect();
        before.retain(|table| unmerged.contains(&table.path) || has_any(table, &buckets));
        is_in_cold = !buckets.is_empty();
    }
    let times = Arc::new(times_in_all(context, &before, request, times).await?);
    if times.is_empty() && !is_in_cold {
        return Ok((ForgetReport::default(), None));
    }
    let has_excerpts = day.record().is_some_and(DayRecord::has_excerpts);
    if request.dry_run {
        let rewritten = rewrite_all(context, day, &day.event_files(), request, &times).await?;
        return Ok((rewritten.report(&day.next_record(), has_excerpts), None));
    }
    // Nodes replace a large day every few minutes, so a merge of all its commits would lose each race.
    let buckets = containing_buckets(&times);
    let day = &day.with_commits(|commit| buckets.contains(&commit.bucket()));
    let mut record = match day.record().filter(|_| day.open_buckets().next().is_none()) {
        Some(record) => record.clone(),
        None => compacted(context, day).await?,
    };
    let rewritten = rewrite_all(context, day, &record.event_files(), request, &times).await?;
    let report = rewritten.report(&record, has_excerpts);
    replace_tables(&mut record, &rewritten.tables);
    if let DayForm::Compacted { .. } = record.form {
        forget_in_day(context, &mut record, request).await?;
    }
    Ok((report, Some(record)))
}

/// Returns the times of the visitor's events in these segments. Reads those that are not `cached` yet.
async fn times_in_all(
    context: &JobContext,
    segments: &[v1::Segment],
    request: &ForgetRequest,
    cached: &mut TimesBySegment,
) -> Result<BTreeSet<i64>, JobError> {
    let unread: Vec<v1::Segment> =
        segments.iter().filter(|segment| !cached.contains_key(&segment.path)).cloned().collect();
    let reads = stream::iter(unread).map(|segment| async move {
        let times = times_in_table(context, segment.clone(), request).await?;
        Ok::<_, JobError>((segment.path, times))
    });
    let mut reads = reads.buffered(PARALLEL);
    while let Some((path, times)) = reads.try_next().await? {
        cached.insert(path, times);
    }
    Ok(segments.iter().filter_map(|segment| cached.get(&segment.path)).flatten().copied().collect())
}

async fn times_in_table(
    context: &JobContext,
    table: v1::Segment,
    request: &ForgetRequest,
) -> Result<BTreeSet<i64>, ObjectError> {
    let buckets = BucketStart::containing(EventTime::EPOCH)..BucketStart::containing(EventTime::MAX);
    let chosen = SiteEvents { site: Some(&request.site), buckets, names: ColumnNames::default() };
    let mut times = BTreeSet::new();
    let mut reads = chosen.read(context.segments(), vec![table]);
    while let Some(piece) = reads.try_next().await? {
        let events = piece.groups.iter().flat_map(|group| group.visitor.iter().zip(&group.time_ms));
        times.extend(events.filter_map(|(&visitor, &time)| (visitor == request.visitor).then_some(time)));
    }
    Ok(times)
}

/// Rewrites the segments that have events at these times. A view and its mark can be in different segments. A dry run writes nothing.
async fn rewrite_all(
    context: &JobContext,
    day: &DayHistory,
    segments: &[v1::Segment],
    request: &ForgetRequest,
    times: &Arc<BTreeSet<i64>>,
) -> Result<RewrittenDay, JobError> {
    let buckets = containing_buckets(times);
    let mut rewritten = RewrittenDay::default();
    for segment in segments.iter().filter(|segment| has_any(segment, &buckets)) {
        if let Some((table, events)) =
            rewrite_table(context, day.start(), segment, request, Arc::clone(times)).await?
        {
            rewritten.tables.insert(segment.path.clone(), table);
            rewritten.events.push((segment.clone(), events));
        }
    }
    Ok(rewritten)
}

fn containing_buckets(times: &BTreeSet<i64>) -> BTreeSet<BucketStart> {
    times.iter().map(|&time| BucketStart::containing(EventTime::from_unix_ms(time))).collect()
}

fn has_any(segment: &v1::Segment, buckets: &BTreeSet<BucketStart>) -> bool {
    let times = time_range(segment);
    buckets.iter().any(|bucket| times.contains(&bucket.time()))
}

/// Makes the visitor's events in a table anonymous. Returns the new table and their number, if there are any.
async fn rewrite_table(
    context: &JobContext,
    day: DayStart,
    segment: &v1::Segment,
    request: &ForgetRequest,
    times: Arc<BTreeSet<i64>>,
) -> Result<Option<(v1::Segment, u64)>, JobError> {
    let mut table = context.segments().table(segment).await?;
    let ForgetRequest { site, visitor, dry_run, .. } = request.clone();
    let path = segment.path.clone();
    let forget = move || {
        let events = table.forget(&site, visitor, &times, &path)?;
        Ok::<_, ObjectError>((events > 0).then(|| (TableWriter::of_table(table), events)))
    };
    let Some((writer, events)) = work::run_on_own_thread(forget).await? else { return Ok(None) };
    let table = if dry_run { segment.clone() } else { put_table(context, day, writer).await? };
    Ok(Some((table, events)))
}

/// Segments of a day that had events of the visitor.
#[derive(Default)]
struct RewrittenDay {
    tables: ReplacedTables,
    /// Old segments, each with the number of these events.
    events: Vec<(v1::Segment, u64)>,
}

impl RewrittenDay {
    /// Counts the events once, although excerpts repeat those of the raw files in `record`.
    fn report(&self, record: &DayRecord, has_excerpts: bool) -> ForgetReport {
        let originals =
            self.events.iter().filter(|(segment, _)| !has_excerpts || record.is_raw_file(segment));
        let segments = self.events.len() as u64;
        ForgetReport {
            days: u64::from(segments > 0),
            segments,
            events: originals.map(|(_, events)| events).sum(),
        }
    }
}
