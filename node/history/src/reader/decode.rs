//! Decodes bytes of segments into frames. This is CPU work without I/O.

use super::scan_request::ScanRequest;
use super::shard_filter::{RowShardFilter, SegmentFilter, ShardFilter};
use crate::day::{DAY_SECONDS, DayStart};
use crate::format::ShardSet;
use crate::format::scan::read::{FrameRead, read_together};
use crate::format::scan::{Footer, ReadPlan, Selection};
use crate::format::{FetchedRanges, SegmentError};
use crate::store::paths::ObjectPath;
use bytes::Bytes;
use std::sync::Arc;
use tidemark_model::data::allowance::Allowance;
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId};
use tidemark_model::data::frames::frame::Frame;
use tidemark_model::data::frames::rows::builder::RowFilter;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{BUCKET_SECONDS, BucketStart, EventTime};
use tidemark_proto::v1;
use xxhash_rust::xxh3::xxh3_64;

/// Decoded frames, by bucket.
pub(super) type LoadedFrames = Arc<[Arc<Frame>]>;

#[derive(Debug)]
pub(super) struct OpenSegment {
    footer: Footer,
    /// Shards of the segment's rows.
    shards: ShardSet,
    /// Range of buckets that contains all rows, end exclusive. `None` if it is unknown.
    span: Option<(BucketStart, BucketStart)>,
}

impl OpenSegment {
    /// Parses the footer from the last bytes of a segment, or from all of them. In the latter case it verifies all bytes.
    pub(super) fn read(
        segment: &v1::Segment,
        bytes: &Bytes,
        shards: ShardCount,
    ) -> Result<Self, SegmentError> {
        if bytes.len() as u64 == segment.size_bytes {
            check_whole(segment, bytes)?;
        }
        let body = bytes.len().saturating_sub(usize::try_from(segment.footer_bytes).unwrap_or(usize::MAX));
        let footer = Footer::parse(segment, &bytes.slice(body..))?;
        if footer.shard_count() != shards {
            let what = format!(
                "it belongs to a cluster of {} shards, and this one has {}",
                footer.shard_count().get(),
                shards.get()
            );
            return Err(SegmentError::Unreadable { path: segment.path.clone(), what });
        }
        Ok(Self { shards: footer.shards().collect(), span: span_of(&footer), footer })
    }

    /// Returns the requested time range, limited to the range of the segment; `None` if both are disjoint. A request for
    /// more than the segment has equals one for the whole segment. So its cache key stays the same while the range of a
    /// query moves.
    pub(super) fn times(&self, request: &ScanRequest) -> Option<(BucketStart, BucketStart)> {
        let mut from = request.from;
        let mut to = request.to;
        if from >= to {
            return None;
        }
        if self.footer.has_day_rows() {
            (from, to) = (day_of(from), end_of_days(to));
        }
        if let Some((first, end)) = self.span {
            (from, to) = (from.max(first), to.min(end));
        }
        (from < to).then_some((from, to))
    }

    /// Returns the filter for this segment; `None` if it excludes all rows.
    pub(super) fn segment_filter<'a>(
        &self,
        shard_filter: &'a ShardFilter,
        times: (BucketStart, BucketStart),
    ) -> Option<SegmentFilter<'a>> {
        if self.footer.has_day_rows() {
            SegmentFilter::of_days(&self.shards, shard_filter, times)
        } else {
            SegmentFilter::of(&self.shards, shard_filter, times)
        }
    }

    /// Returns the read plan of a request.
    pub(super) fn plan(&self, request: &ScanRequest, filter: Option<&RowShardFilter>) -> ReadPlan {
        let mine = |filter: &RowShardFilter| -> Vec<ShardId> {
            self.footer.shards().filter(|&shard| filter.shards().contains(shard)).collect()
        };
        let sites = request.site.as_ref().map(|site| self.footer.spellings(site));
        let mut plan = self.footer.plan(&request.selection(sites, filter, filter.map(mine)));
        if let Some(filter) = filter.filter(|filter| filter.divides_flushes) {
            plan = plan.with_divided_flushes(&as_predicate(filter));
        }
        match filter {
            _ if !request.reads_whole_sites() => plan,
            None => plan.with_totals(None),
            Some(filter) => plan.with_totals(Some(&|bucket, shard| filter.includes(bucket, shard))),
        }
    }

    /// Returns the number of rows of a site, or of all sites.
    pub(super) fn count_rows(&self, site: Option<&str>) -> u64 {
        self.footer.count_rows(site)
    }

    pub(super) fn sites(&self) -> Vec<String> {
        self.footer.sites().map(str::to_owned).collect()
    }

    pub(super) fn schema(&self) -> Arc<Schema> {
        Arc::clone(self.footer.schema())
    }

    pub(super) fn heap_bytes(&self) -> usize {
        size_of::<Self>() + self.footer.heap_bytes() + self.shards.heap_bytes()
    }
}

#[derive(Debug)]
pub(super) struct FrameDecoder {
    pub(super) opened: Arc<OpenSegment>,
    pub(super) plans: Vec<ReadPlan>,
    /// By plan.
    pub(super) filters: Vec<Option<RowShardFilter>>,
    pub(super) allowance: Allowance,
}

/// Frames of a request, with their size.
#[derive(Clone, Default)]
pub(super) struct SizedFrames {
    pub(super) frames: LoadedFrames,
    pub(super) bytes: usize,
}

impl SizedFrames {
    fn new(frames: Vec<Frame>) -> Self {
        let bytes = frames.iter().map(|frame| frame.heap_bytes() + size_of::<Frame>() + 32).sum();
        Self { frames: frames.into_iter().map(Arc::new).collect(), bytes }
    }
}

impl FrameDecoder {
    /// Decodes the frames of each plan from parts of the segment, each with its start.
    pub(super) fn read(&self, parts: Vec<(u64, Bytes)>) -> Result<Vec<SizedFrames>, SegmentError> {
        let fetched = FetchedRanges::of_parts(self.opened.footer.path(), parts);
        let predicates: Vec<_> =
            self.filters.iter().map(|filter| filter.as_ref().map(as_predicate)).collect();
        let mut reads = Vec::new();
        for (plan, predicate) in self.plans.iter().zip(&predicates) {
            let keep = predicate.as_ref().map(|predicate| predicate as RowFilter<'_>);
            reads.push(FrameRead::new(plan, &fetched, keep, &self.allowance)?);
        }
        Ok(read_together(reads)?.into_iter().map(SizedFrames::new).collect())
    }
}

fn as_predicate(filter: &RowShardFilter) -> impl Fn(BucketStart, ShardId) -> bool {
    move |bucket, shard| filter.includes(bucket, shard)
}

pub(super) fn check_whole(segment: &v1::Segment, bytes: &[u8]) -> Result<(), SegmentError> {
    if xxh3_64(bytes) == segment.checksum {
        return Ok(());
    }
    let what = "the checksum of all its bytes does not match".to_owned();
    Err(SegmentError::Damaged { path: segment.path.clone(), what })
}

/// Returns the range of the bucket or day in the path, if the footer confirms it.
fn span_of(footer: &Footer) -> Option<(BucketStart, BucketStart)> {
    let after = |start: BucketStart, seconds: u32| {
        BucketStart::from_unix_seconds(start.as_unix_seconds().checked_add(seconds)?)
    };
    let (first, seconds) = match footer.path().parse().ok()? {
        ObjectPath::BucketRows(segment) | ObjectPath::Raw(segment) => (segment.bucket, BUCKET_SECONDS),
        ObjectPath::DayTable(segment)
        | ObjectPath::DayFiveMinutes(segment)
        | ObjectPath::DayRows(segment) => {
            (BucketStart::from_unix_seconds(segment.day.as_unix_seconds())?, DAY_SECONDS)
        }
        _ => return None,
    };
    let end = after(first, seconds)?;
    let has_none = |from, to| footer.plan(&all_between(from, to)).is_empty();
    let epoch = BucketStart::containing(EventTime::EPOCH);
    let last = BucketStart::containing(EventTime::MAX);
    (has_none(epoch, first) && has_none(end, last)).then_some((first, end))
}

fn all_between(from: BucketStart, to: BucketStart) -> Selection {
    Selection {
        sites: None,
        urls: None,
        url_prefix: None,
        from,
        to,
        dimensions: Vec::new(),
        measures: Vec::new(),
        with_urls: false,
        shards: None,
        facts: true,
        rows: true,
    }
}

fn day_of(bucket: BucketStart) -> BucketStart {
    BucketStart::containing(DayStart::of(bucket).time())
}

/// Returns the first day that does not begin before `to`.
fn end_of_days(to: BucketStart) -> BucketStart {
    if DayStart::of(to).time() == to.time() { to } else { BucketStart::containing(DayStart::of(to).end()) }
}
