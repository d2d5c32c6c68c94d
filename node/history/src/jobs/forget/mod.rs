//! Forget: removes one visitor from the stored events.
//!
//! Owns: finding the segments with the visitor's events, and replacing them.
//! Does not own: segments of earlier formats (`raw`), cold tables (`cold`), replacing commits (`compact`), deleting the old objects (`retention`), the memory and journals of nodes.
//!
//! In a table the events stay, so that they still count, but without visitor, properties, id and exact time. Marks of visits have no visitor. Those of a
//! visitor are found by their times, which are the times of the views that made them.
//!
//! Invariants:
//! * All counts, sums and distributions stay. So do the identities of blocks: a late copy of a block never counts again.
//! * A replacement takes effect for a whole day. An interrupted run leaves finished days and unreferenced objects, and the next one does the rest.

mod cold;

use super::files::ObjectError;
use super::files::inputs::RollupInput;
use crate::catalog::{DayHistory, DayRows, History, RefreshScope};
use crate::day::DayStart;
use crate::format::table::{TableWriter, is_table};
use crate::jobs::compact::compactor::MAX_ATTEMPTS;
use crate::jobs::compact::day::{by_schema, replaced_buckets};
use crate::jobs::compact::merge_tables::{ReplacedTables, replace_tables};
use crate::jobs::compact::replace::ReplaceAttempt;
use crate::jobs::compact::{CompactError, Compactor, check_damage};
use crate::legacy::forget::RewrittenSegments;
use crate::reader::archive::flush_name;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_proto::v1;
use tidemark_server::work;

/// Longest time until a node commits an event, if its store is available: five minutes for the bucket or for late events, and a minute for the flush.
pub const UNCOMMITTED: Duration = Duration::from_secs(360);
/// Segments that are read at once. Each may take some hundred megabytes.
const PARALLEL: usize = 2;

/// Visitor whose events are deleted.
#[derive(Clone, Debug)]
pub struct ForgetRequest {
    /// Canonical name of the site.
    pub site: String,
    /// Hash of the visitor, not 0.
    pub visitor: u64,
    /// Schema for the columns of new raw segments. A table keeps its own.
    pub schema: Arc<Schema>,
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

impl Compactor {
    /// Removes a visitor from all stored events.
    ///
    /// # Errors
    /// See [`CompactError`]. A damaged day is reported after all others are done. Repeat the call: it skips what is done.
    pub async fn forget(&self, request: &ForgetRequest) -> Result<ForgetReport, CompactError> {
        self.catalog.refresh(RefreshScope::All).await?;
        let days: Vec<DayStart> = self.catalog.current().all_days().map(|day| day.start()).collect();
        let mut report = ForgetReport::default();
        let mut damaged = None;
        for day in days {
            match self.forget_on(day, request).await {
                Ok(of_day) => report.add(of_day),
                Err(error) if error.is_damage() => _ = damaged.get_or_insert(error),
                Err(error) => return Err(error),
            }
        }
        report.add(self.forget_in_cold(request).await?);
        damaged.map_or(Ok(report), Err)
    }

    async fn forget_on(&self, day: DayStart, request: &ForgetRequest) -> Result<ForgetReport, CompactError> {
        // A further attempt searches only new segments.
        let mut times = TimesBySegment::new();
        for _ in 0..MAX_ATTEMPTS {
            self.catalog.refresh(RefreshScope::Days(&[day])).await?;
            let history = self.catalog.current();
            check_damage(&history, day)?;
            let (report, replaced) = match self.without_visitor(&history, day, request, &mut times).await {
                Err(_) if self.is_outdated(&history, day).await => continue,
                other => other?,
            };
            let Some(replaced) = replaced else { return Ok(report) };
            let message = self.replacement("forget", vec![replaced]);
            if let ReplaceAttempt::Done(record) = self.replace(&history, &message).await? {
                tracing::info!(%day, events = report.events, number = record.number(), "deleted events of a visitor");
                return Ok(report);
            }
        }
        Err(CompactError::Busy)
    }

    /// Returns what is deleted from a day, and its replacement if there is one.
    async fn without_visitor(
        &self,
        history: &History,
        day: DayStart,
        request: &ForgetRequest,
        times: &mut TimesBySegment,
    ) -> Result<(ForgetReport, Option<v1::ReplacedDay>), CompactError> {
        let Some(day) = history.day(day) else { return Ok((ForgetReport::default(), None)) };
        let replaced = day.replacement().map(|replacement| &replacement.day);
        let queried = replaced
            .into_iter()
            .flat_map(|day| &day.five_minutes)
            .chain(day.commits().flat_map(|commit| &commit.message().rollup));
        let before = event_segments(&replaced_buckets(day), queried);
        let times = Arc::new(self.times_in_all(&before, request, times).await?);
        if times.is_empty() {
            return Ok((ForgetReport::default(), None));
        }
        if request.dry_run {
            return Ok((self.rewrite_all(day, &before, request, &times).await?.report(), None));
        }
        let mut replaced = match replaced.filter(|_| day.open_buckets().next().is_none()) {
            Some(replaced) => replaced.clone(),
            None => self.compacted(history, day).await?,
        };
        let segments = event_segments(&replaced.buckets, replaced.five_minutes.iter());
        let rewritten = self.rewrite_all(day, &segments, request, &times).await?;
        for segment in replaced.buckets.iter_mut().flat_map(|bucket| &mut bucket.raw) {
            if let Some(rewritten) = rewritten.raw.get(&segment.path) {
                *segment = rewritten.segment.clone();
            }
        }
        let changes_rows =
            replaced.five_minutes.iter().any(|segment| rewritten.tables.contains_key(&segment.path));
        replace_tables(&mut replaced, &rewritten.tables);
        if changes_rows && replaced.cold.is_empty() {
            replaced.days = self.recounted_rows(day.start(), &replaced).await?;
            replaced.dimension_values = self.loader.limit;
        }
        self.keep_markers(&rewritten.raw).await?;
        Ok((rewritten.report(), Some(replaced)))
    }

    /// Returns the times of the visitor's events in these segments. Reads those that are not `cached` yet.
    async fn times_in_all(
        &self,
        segments: &[v1::Segment],
        request: &ForgetRequest,
        cached: &mut TimesBySegment,
    ) -> Result<BTreeSet<i64>, CompactError> {
        let unread: Vec<v1::Segment> =
            segments.iter().filter(|segment| !cached.contains_key(&segment.path)).cloned().collect();
        let reads = stream::iter(unread).map(|segment| async move {
            let times = if is_table(&segment) {
                let table = self.loader.segment_store.table(&segment).await?;
                let request = request.clone();
                work::run_on_own_thread(move || table.times_of(&request.site, request.visitor)).await
            } else {
                self.times_in_raw(&segment, request).await?
            };
            Ok::<_, CompactError>((segment.path, times))
        });
        let mut reads = reads.buffered(PARALLEL);
        while let Some((path, times)) = reads.try_next().await? {
            cached.insert(path, times);
        }
        Ok(segments.iter().filter_map(|segment| cached.get(&segment.path)).flatten().copied().collect())
    }

    /// Rewrites the segments that have events at these times. A view and its mark can be in different segments. A dry run writes nothing.
    async fn rewrite_all(
        &self,
        day: &DayHistory,
        segments: &[v1::Segment],
        request: &ForgetRequest,
        times: &Arc<BTreeSet<i64>>,
    ) -> Result<RewrittenDay, CompactError> {
        let buckets: BTreeSet<BucketStart> =
            times.iter().map(|&time| BucketStart::containing(EventTime::from_unix_ms(time))).collect();
        let mut rewritten = RewrittenDay::default();
        // A table of a day has no bucket in its name.
        for segment in segments
            .iter()
            .filter(|segment| flush_name(segment).is_none_or(|name| buckets.contains(&name.bucket)))
        {
            if is_table(segment) {
                let Some((table, events)) =
                    self.rewrite_table(day.start(), segment, request, Arc::clone(times)).await?
                else {
                    continue;
                };
                rewritten.tables.insert(segment.path.clone(), table);
                rewritten.events += events;
            } else if let Some(raw) = self.rewrite_raw(segment.clone(), request, Arc::clone(times)).await? {
                rewritten.events += raw.removed.len() as u64;
                rewritten.raw.insert(segment.path.clone(), raw);
            }
        }
        Ok(rewritten)
    }

    /// Makes the visitor's events in a table anonymous. Returns the new table and their number, if there are any.
    async fn rewrite_table(
        &self,
        day: DayStart,
        segment: &v1::Segment,
        request: &ForgetRequest,
        times: Arc<BTreeSet<i64>>,
    ) -> Result<Option<(v1::Segment, u64)>, CompactError> {
        let mut table = self.loader.segment_store.table(segment).await?;
        let ForgetRequest { site, visitor, dry_run, .. } = request.clone();
        let path = segment.path.clone();
        let forget = move || {
            let events = table.forget(&site, visitor, &times, &path)?;
            Ok::<_, ObjectError>((events > 0).then(|| (TableWriter::of_table(table), events)))
        };
        let Some((writer, events)) = work::run_on_own_thread(forget).await? else { return Ok(None) };
        let table = if dry_run { segment.clone() } else { self.put_table(day, writer).await? };
        Ok(Some((table, events)))
    }

    /// Makes the rows of a day again from its tables, so that their sketches lack the visitor as well.
    async fn recounted_rows(
        &self,
        day: DayStart,
        replaced: &v1::ReplacedDay,
    ) -> Result<Vec<v1::Segment>, CompactError> {
        let mut inputs = Vec::new();
        for segment in &replaced.five_minutes {
            inputs.push(RollupInput::whole(self.loader.segment_store.footer(segment).await?, segment, false));
        }
        Ok(self.make(&DayRows::of_record(day, replaced), &by_schema(inputs), false).await?.days)
    }
}

/// Segments of a day that had events of the visitor.
#[derive(Default)]
struct RewrittenDay {
    tables: ReplacedTables,
    raw: RewrittenSegments,
    events: u64,
}

impl RewrittenDay {
    fn report(&self) -> ForgetReport {
        let segments = (self.tables.len() + self.raw.len()) as u64;
        ForgetReport { days: u64::from(segments > 0), segments, events: self.events }
    }
}

/// Returns each segment with single events once. `queried` are the segments that queries read.
fn event_segments<'a>(
    buckets: &'a [v1::ReplacedBucket],
    queried: impl Iterator<Item = &'a v1::Segment>,
) -> Vec<v1::Segment> {
    let all =
        buckets.iter().flat_map(|bucket| &bucket.raw).chain(queried.filter(|segment| is_table(segment)));
    let by_path: BTreeMap<&str, &v1::Segment> = all.map(|segment| (segment.path.as_str(), segment)).collect();
    by_path
        .into_values()
        .map(|segment| v1::Segment { flushed_as: String::new(), ..segment.clone() })
        .collect()
}
