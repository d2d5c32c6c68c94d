//! One pass over the sources of a query.

mod cold;

pub(super) use cold::ColdRequests;

use super::day_merger::DayMerger;
use super::memory::{ShardViews, table_frames};
use super::pass::ReadPass;
use super::query_context::QueryContext;
use super::segment_selection::{SelectedCold, SelectedSegment, SelectedSegments};
use super::shared_reads::{ColdTicket, FileRows, SegmentTicket};
use super::{NodePartial, QueryExecutor, QueryRefused, TRIES};
use crate::committed::history::HistoryError;
use crate::shard::ShardReader;
use futures::{FutureExt as _, StreamExt as _};
use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_history::day::DayStart;
use tidemark_history::format::scan::UrlList;
use tidemark_history::reader::{ReadError, ScanRequest, ShardFilter};
use tidemark_model::data::allowance::Stopped;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::frames::frame::Frame;
use tidemark_model::data::time::BucketStart;
use tidemark_model::query::Query;
use tidemark_model::query::scan::ScanResult;
use tidemark_proto::v1;
use tidemark_server::explain::Step;
use tidemark_server::telemetry::trace::{SPAN_TARGET, span_if_sampled};
use tracing::{Instrument as _, Span, debug_span};

const CONCURRENT_SOURCES: usize = 32;
const MAX_BUCKETS_PER_SCAN: usize = 256;
const OPEN_BUCKETS: &str = "memory: open buckets";

/// Data that a pass reads.
#[derive(Clone, Copy)]
pub(super) struct ReadScope<'a> {
    pub(super) shards: &'a [ShardReader],
    pub(super) ctx: &'a Arc<QueryContext>,
    /// Files that were selected for these shards and this context.
    pub(super) planned: Option<&'a SelectedSegments>,
    /// The pass loads only the columns and URLs of segments that it needs.
    pub(super) narrows_segments: bool,
    /// Pages that each cold table adds to a ranking, if not all.
    pub(super) first_pages: Option<usize>,
}

impl<'a> ReadScope<'a> {
    pub(super) fn new(shards: &'a [ShardReader], ctx: &'a Arc<QueryContext>) -> Self {
        Self { shards, ctx, planned: None, narrows_segments: false, first_pages: None }
    }
}

pub(super) struct ReadResult {
    /// The pass, with its results.
    pub(super) pass: ReadPass,
    pub(super) part: NodePartial,
    /// Has the commits that the read used.
    pub(super) ctx: Arc<QueryContext>,
}

/// Events that one scan reads.
enum Source<'a> {
    /// Open buckets, which are scanned already.
    Open(Box<ScanResult>),
    /// Closed buckets that wait for their commit.
    Uncommitted(Vec<Arc<Frame>>),
    /// An uncommitted bucket that was evicted from memory.
    Journal(ShardId, BucketStart),
    /// Committed buckets in memory.
    ClosedTables(Vec<BucketStart>),
    Segment(&'a SelectedSegment, Option<SegmentTicket>),
    Cold(&'a SelectedCold, Option<ColdTicket>),
}

impl Source<'_> {
    fn name(&self) -> &'static str {
        match self {
            Self::Open(_) => OPEN_BUCKETS,
            Self::Uncommitted(_) => "memory: uncommitted buckets",
            Self::Journal(..) => "journal",
            Self::ClosedTables(_) => "memory: committed buckets",
            Self::Segment(..) => "store: segments",
            Self::Cold(..) => "store: cold tables",
        }
    }
}

enum ReadStopped {
    /// A source cannot be read because commits have changed.
    Outdated,
    Refused(QueryRefused),
}

impl From<QueryRefused> for ReadStopped {
    fn from(refused: QueryRefused) -> Self {
        Self::Refused(refused)
    }
}

impl QueryExecutor {
    /// Runs a pass. If that needs too much memory, runs it again with one source at a time.
    ///
    /// # Errors
    /// If the result exceeds the limit of a node.
    pub(super) async fn read(
        &self,
        scope: ReadScope<'_>,
        pass: ReadPass,
    ) -> Result<ReadResult, QueryRefused> {
        let job = &scope.ctx.job;
        loop {
            job.resume().await?;
            match self.read_with_current_commits(scope, &pass).await.map_err(|refused| job.stop(refused)) {
                Err(QueryRefused::TooLarge { .. } | QueryRefused::MemoryInUse) if job.make_sequential() => {
                    Step::new("start again with one source at a time").note("too much memory");
                }
                result => return result,
            }
        }
    }

    async fn read_with_current_commits(
        &self,
        scope: ReadScope<'_>,
        pass: &ReadPass,
    ) -> Result<ReadResult, QueryRefused> {
        let mut ctx = Arc::clone(scope.ctx);
        let mut tries = 0;
        loop {
            tries += 1;
            let mut pass = pass.clone();
            let open_step = Step::new(OPEN_BUCKETS);
            let views = open_step.run(self.views(scope.shards, &mut ctx, &mut pass)).await?;
            let filter = Arc::new(views.shard_filter(&ctx));
            let lacks_shards = filter.shards.len() < self.resources.rules.shards.get() as usize;
            let cold_requests = Arc::new(ColdRequests {
                ctx: Arc::clone(&ctx),
                for_rows: ctx.without_hidden(),
                pass: pass.clone(),
                shards: lacks_shards.then(|| filter.shards.clone()),
                shard_count: self.resources.rules.shards,
                first_pages: scope.first_pages,
            });
            let reading = Reading {
                executor: self,
                scope,
                filter,
                cold_requests,
                first_open: views.views.iter().filter_map(|view| view.first_open).min().map(DayStart::of),
                ctx: &ctx,
                pass,
                open_step,
                is_last_try: tries == TRIES,
            };
            match reading.run(views).await {
                Ok(result) => return Ok(result),
                Err(ReadStopped::Refused(refused)) => return Err(refused),
                Err(ReadStopped::Outdated) => {
                    // If this fails, the next try finds the same commits, and the last one reports the gap.
                    Step::new("start again with new commits").run(self.history.refresh_all()).await;
                    ctx = Arc::new(self.renewed(&ctx));
                }
            }
        }
    }
}

/// One try of a pass.
struct Reading<'a> {
    executor: &'a QueryExecutor,
    scope: ReadScope<'a>,
    /// Its commits may be newer than those of the scope.
    ctx: &'a Arc<QueryContext>,
    pass: ReadPass,
    filter: Arc<ShardFilter>,
    cold_requests: Arc<ColdRequests>,
    first_open: Option<DayStart>,
    open_step: Step,
    /// Missing data becomes a gap instead of causing another try.
    is_last_try: bool,
}

impl Reading<'_> {
    async fn run(self, mut views: ShardViews) -> Result<ReadResult, ReadStopped> {
        let files = self.files(&views).await;
        let sources = self.sources(&mut views, &files);
        if self.shares_reads() && files.segments.len() + files.cold.len() > 0 {
            self.ctx.participant.wait_for_others(&self.pass).await;
        }
        let ScanResult { mut partial } = self.merge(sources).await?;

        partial.facts.note_gaps(&files.gaps);
        partial.facts.history_digest =
            partial.facts.history_digest.wrapping_add(self.cold_requests.digest(&files.cold, &partial));
        for (timezone, end_s) in &files.other_days {
            partial.facts.note_other_day(timezone, *end_s);
        }
        let not_loaded = self.ctx.committed.history().is_none().then(|| HistoryError::NotLoaded.to_string());
        for gap in self.ctx.unreadable_days.values().cloned().chain(not_loaded) {
            partial.facts.note_unreadable(gap);
        }
        let part = NodePartial { partial, answered: views.answered, slack: 0 };
        Ok(ReadResult { pass: self.pass.clone(), part, ctx: Arc::clone(self.ctx) })
    }

    /// Returns the files of the plan, unless there are new commits, or a shard is silent or answers for committed blocks itself.
    async fn files(&self, views: &ShardViews) -> Cow<'_, SelectedSegments> {
        let is_as_planned = Arc::ptr_eq(self.ctx, self.scope.ctx)
            && views.answered.len() == self.scope.shards.len()
            && views.views.iter().all(|view| view.complete.is_empty());
        let mut files = match self.scope.planned {
            Some(planned) if is_as_planned => Cow::Borrowed(planned),
            _ => Cow::Owned(self.executor.select_files(self.ctx, &self.filter).await),
        };
        if self.scope.narrows_segments {
            files.to_mut().narrow(|request| self.narrow(request));
        }
        files
    }

    /// Lists the sources by kind, and announces the files. Buckets in memory are divided so that each core has some of each day.
    fn sources<'f>(&self, views: &mut ShardViews, files: &'f SelectedSegments) -> Vec<Source<'f>> {
        let mut sources: Vec<_> = views.open.drain(..).map(Box::new).map(Source::Open).collect();
        let closed = views.views.iter_mut().flat_map(|view| view.closed.drain(..));
        sources.extend(self.divide(closed, |frame| frame.start()).into_iter().map(Source::Uncommitted));
        for (&shard, view) in views.answered.iter().zip(&views.views) {
            sources.extend(view.journal_only.iter().map(|&bucket| Source::Journal(shard, bucket)));
        }
        let in_tables = self.filter.in_memory.keys().copied();
        sources.extend(self.divide(in_tables, |&start| start).into_iter().map(Source::ClosedTables));
        let participant = self.shares_reads().then_some(&self.ctx.participant);
        for file in &files.segments {
            sources.push(Source::Segment(
                file,
                participant.map(|participant| participant.announce_segment(file, &self.filter)),
            ));
        }
        for file in files.cold.iter().filter(|file| self.cold_requests.includes(&file.segment)) {
            sources.push(Source::Cold(
                file,
                participant.map(|participant| participant.announce_cold(file, &self.cold_requests)),
            ));
        }
        self.ctx.participant.end_announcements(&self.pass);
        sources
    }

    /// Returns false if the query is alone or must save memory.
    fn shares_reads(&self) -> bool {
        self.ctx.participant.has_others() && !self.ctx.job.is_sequential()
    }

    fn divide<T: Clone>(
        &self,
        buckets: impl Iterator<Item = T>,
        start: fn(&T) -> BucketStart,
    ) -> Vec<Vec<T>> {
        let mut by_day: BTreeMap<DayStart, Vec<T>> = BTreeMap::new();
        for bucket in buckets {
            by_day.entry(self.merged_day(DayStart::of(start(&bucket)))).or_default().push(bucket);
        }
        let mut scans = Vec::new();
        for buckets in by_day.values() {
            let per_scan = buckets
                .len()
                .div_ceil(self.ctx.job.concurrency(self.executor.budgets.cores))
                .min(MAX_BUCKETS_PER_SCAN);
            scans.extend(buckets.chunks(per_scan).map(<[T]>::to_vec));
        }
        scans
    }

    /// From the day of the first open bucket on, no day is complete before everything is read. So these days are merged as one.
    fn merged_day(&self, day: DayStart) -> DayStart {
        self.first_open.map_or(day, |open| day.min(open))
    }

    /// Returns the days for which a source has a piece, ascending.
    fn days(&self, source: &Source<'_>) -> Vec<DayStart> {
        let days: &[DayStart] = match source {
            Source::Open(_) => self.first_open.as_slice(),
            Source::Uncommitted(frames) => &[DayStart::of(frames[0].start())],
            Source::Journal(_, bucket) => &[DayStart::of(*bucket)],
            Source::ClosedTables(buckets) => &[DayStart::of(buckets[0])],
            Source::Segment(file, _) => &[file.day],
            // An independent day is cut to the limit when all its pieces are there. Otherwise the table is one piece, of its first day.
            Source::Cold(file, _) if self.ctx.query.has_independent_days() => &file.days,
            Source::Cold(file, _) => &file.days[..1],
        };
        let mut days: Vec<DayStart> = days.iter().map(|&day| self.merged_day(day)).collect();
        days.dedup();
        days
    }

    /// Scans the sources, the oldest first, and merges their pieces.
    async fn merge(&self, sources: Vec<Source<'_>>) -> Result<ScanResult, ReadStopped> {
        let mut merger = DayMerger::new(self.ctx, &self.pass);
        let mut scans = Vec::new();
        // Sources of one kind share a step.
        let mut kind = OPEN_BUCKETS;
        let mut step = self.open_step.clone();
        for source in sources {
            if source.name() != kind {
                kind = source.name();
                step = Step::new(kind);
            }
            let days = self.days(&source);
            merger.expect_pieces(&days);
            let step = step.clone();
            scans.push((
                days.first().copied(),
                async move { step.run(self.read_source(source, days)).await }.boxed(),
            ));
        }
        scans.sort_by_key(|(first_day, _)| *first_day);
        let scans: Vec<_> = scans.into_iter().map(|(_, scan)| scan).collect();

        let merging = Step::new("merge");
        let mut results =
            futures::stream::iter(scans).buffer_unordered(self.ctx.job.concurrency(CONCURRENT_SOURCES));
        while let Some(pieces) = results.next().await {
            merger = merging.run(merger.add(pieces?)).await?;
            merger.check()?;
            self.pass.check().map_err(|refused| ReadStopped::Refused(refused.into()))?;
        }
        Ok(merger.finish())
    }

    /// Returns a piece for each of the source's days.
    async fn read_source(
        &self,
        source: Source<'_>,
        days: Vec<DayStart>,
    ) -> Result<Vec<(DayStart, ScanResult)>, ReadStopped> {
        // Reads of files are boxed: their futures are large, and a query may have thousands of sources that wait.
        let mut pieces = match source {
            Source::Open(scanned) => vec![count_rows(*scanned)],
            Source::Uncommitted(frames) => {
                vec![self.scan(|ctx, pass| pass.scan(frames, ctx)).await?]
            }
            Source::Journal(shard, bucket) => vec![self.read_journal(shard, bucket).await?],
            Source::ClosedTables(buckets) => {
                let filter = Arc::clone(&self.filter);
                let shards = self.executor.resources.rules.shards;
                let scan =
                    self.scan(move |ctx, pass| pass.scan(table_frames(&buckets, &filter, shards, ctx), ctx));
                vec![scan.await?]
            }
            Source::Segment(file, ticket) => self.or_gap(
                Box::pin(self.read_segment(file, ticket)).instrument(note_file(&file.segment)).await,
            )?,
            Source::Cold(file, ticket) => self.or_gap(
                Box::pin(self.read_cold(file, ticket, &days)).instrument(note_file(&file.segment)).await,
            )?,
        };
        pieces.resize_with(days.len(), || self.ctx.empty_result());
        Ok(days.into_iter().zip(pieces).collect())
    }

    async fn scan(
        &self,
        scan: impl FnOnce(&QueryContext, &ReadPass) -> ScanResult + Send + 'static,
    ) -> Result<ScanResult, QueryRefused> {
        let ctx = Arc::clone(self.ctx);
        let pass = self.pass.clone();
        self.ctx.job.run(move || scan(&ctx, &pass)).await.map(count_rows)
    }

    async fn read_journal(&self, shard: ShardId, bucket: BucketStart) -> Result<ScanResult, ReadStopped> {
        match self.executor.scan_journal(Arc::clone(self.ctx), self.pass.clone(), shard, bucket).await? {
            Some(scanned) => Ok(count_rows(scanned)),
            None if self.is_last_try => {
                let gap = format!("{} was committed while it was read; ask again", bucket.time());
                Ok(self.gap(gap))
            }
            None => Err(ReadStopped::Outdated),
        }
    }

    async fn read_segment(
        &self,
        file: &SelectedSegment,
        ticket: Option<SegmentTicket>,
    ) -> Result<Vec<ScanResult>, ReadError> {
        let FileRows { rows, reader: _reserved } =
            match self.ctx.participant.frames(self.executor, &file.segment, ticket).await {
                Some(shared) => shared,
                None => {
                    let reader = Arc::new(self.executor.reader(&self.ctx.job));
                    let rows = reader.frames(&file.segment, &file.request, &self.filter).await;
                    FileRows { rows, reader }
                }
            };
        let mut frames = rows?;
        frames.retain(|frame| self.ctx.span.contains(&frame.start().time()));
        let file = file.clone();
        let scan = self.scan(move |ctx, pass| pass.scan(file.place(frames), ctx));
        Ok(vec![scan.await.map_err(|_| Stopped)?])
    }

    /// Returns a piece for data that cannot be read.
    fn gap(&self, reason: String) -> ScanResult {
        let mut scanned = self.ctx.empty_result();
        scanned.partial.facts.note_unreadable(reason);
        scanned
    }

    /// Restricts a read of segments to the data that the pass needs.
    fn narrow(&self, request: &mut ScanRequest) {
        let query = &self.ctx.query;
        match &self.pass {
            ReadPass::Everything | ReadPass::Live | ReadPass::LiveRange => {}
            ReadPass::UrlSums(_) => request.measures.retain(|measure| measure.name == order_measure(query)),
            ReadPass::Winners(winners) => {
                request.urls = winners.page_names(query).map(UrlList::from_iter).or(request.urls.take());
                request.facts = false;
            }
        }
    }

    /// Turns an unreadable file into a gap, unless newer commits may name another file.
    fn or_gap(&self, read: Result<Vec<ScanResult>, ReadError>) -> Result<Vec<ScanResult>, ReadStopped> {
        self.ctx.job.check()?;
        let error = match read {
            Ok(pieces) => return Ok(pieces),
            Err(ReadError::Gone { .. }) if !self.is_last_try => return Err(ReadStopped::Outdated),
            Err(error) => error,
        };
        Step::current().count("unreadable", 1);
        self.executor.metrics.store_failures.inc();
        if let Some(left_out) = self.executor.log_throttles.missing_history.due() {
            tracing::error!(%error, left_out, "an answer lacks a part of history");
        }
        Ok(vec![self.gap(error.to_string())])
    }
}

fn order_measure(query: &Query) -> &str {
    &query.columns[query.measures[query.order_by].column].name
}

fn count_rows(scanned: ScanResult) -> ScanResult {
    Step::current().add_rows(scanned.partial.facts.rows_scanned);
    scanned
}

/// Counts a file in the current step. Returns the span for its read.
fn note_file(segment: &v1::Segment) -> Span {
    Step::current().count("files", 1);
    span_if_sampled(|| debug_span!(target: SPAN_TARGET, "read segment", path = segment.path))
}
