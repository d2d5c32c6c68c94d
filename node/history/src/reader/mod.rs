//! Cached reads of segments for queries.
//!
//! ```text
//! frames(segment, ScanRequest, ShardFilter) ──> footer ──> frames ───> without the buckets that memory answers for
//!                                               cached     cached        memory_cache.rs
//!                                               one caller loads
//!                                               disk cache, store        fetch.rs, disk_cache.rs
//!                                               parse, decode            decode.rs
//! ```
//!
//! Invariants:
//! * The returned frames contain exactly the rows that match the request and the filter, whatever the caches held before.
//! * No byte is decoded before its checksum matches, whatever its source. A bad copy is fetched once more from the store,
//!   and the disk cache drops it.
//! * Memory, disk space, bytes in flight and concurrent CPU work are limited.
//!
//! If a filter excludes some rows of a segment, the filter is a part of the cache key. Caching pays off, because a node
//! that shares a segment with other nodes reads the same rows of it repeatedly.

pub mod archive;
mod budget;
mod cold;
mod decode;
mod disk_cache;
mod error;
mod fetch;
mod frames;
mod memory_cache;
mod piece;
mod scan_request;
mod shard_filter;

pub use crate::format::ShardSet;
pub use budget::ReadBudget;
pub use error::ReadError;
pub use scan_request::ScanRequest;
pub use shard_filter::ShardFilter;

use crate::format::SegmentError;
use crate::format::cold::ColdFooter;
use crate::store::Store;
use crate::store::retry::RetryPolicy;
use bytes::Bytes;
use decode::{LoadedFrames, OpenSegment};
use disk_cache::DiskCache;
use fetch::{ByteSource, Fetcher, with_second_try};
use memory_cache::{FramesKey, MemoryCache, SegmentKey};
use std::fmt;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tidemark_model::data::allowance::Allowance;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::frames::frame::Frame;
use tidemark_model::data::schema::Schema;
use tidemark_proto::v1;
use tidemark_server::explain::Step;
use tidemark_server::work::cache::SingleFlight;
use tidemark_server::work::lanes::FairPool;

/// Maximum size of a segment that is fetched whole. Transferring this many bytes takes as long as a request to an object
/// store.
const SMALL_BYTES: u64 = 256 << 10;
/// Minimum number of bytes that a bloom filter or a list of pages may save to be worth reading first.
const MIN_SAVING_BYTES: u64 = 512 << 10;
/// Entries for which each cache has room.
const MIN_CACHED: u64 = 4;
/// Minimum of the limit on bytes in flight.
const MIN_ROOM_BYTES: u64 = 32 << 20;

/// Settings of a [`Reader`].
#[derive(Clone, Debug)]
pub struct ReaderConfig {
    /// Folder of the disk cache. `None` disables the cache, which is right if the store is a local folder.
    pub disk_dir: Option<PathBuf>,
    /// Size limit of the disk cache. One file takes at most a quarter of it.
    pub disk_bytes: u64,
    /// Size limit of the memory cache. One entry takes at most a quarter of it; larger ones are loaded for each query.
    /// Bytes in flight from the store may take another quarter beside the cache.
    pub memory_bytes: u64,
    /// Shard count of the cluster.
    pub shards: ShardCount,
    /// Retries of requests to the store. Their time limit should be shorter than that of queries.
    pub retry: RetryPolicy,
}

/// Counters and sizes of a [`Reader`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ReaderUsage {
    /// Number of loads that the memory cache served.
    pub hits: u64,
    /// Number of loads that the memory cache did not serve.
    pub misses: u64,
    /// Number of byte ranges from the disk cache.
    pub disk_hits: u64,
    /// Number of requests to the store, including failed ones.
    pub fetches: u64,
    /// Number of bytes from the store.
    pub fetched_bytes: u64,
    /// Size of the memory cache.
    pub memory_bytes: u64,
    /// Size of the disk cache.
    pub disk_bytes: u64,
}

/// Reader of segments. Cheap to clone; clones share everything.
#[derive(Clone)]
pub struct Reader(Arc<Inner>, ReadBudget);

/// Segment with a parsed footer. If a small segment was fetched for its footer, also all of its bytes.
type WithBytes = (Arc<OpenSegment>, Option<Bytes>);

struct Inner {
    fetcher: Fetcher,
    memory: MemoryCache,
    footer_loads: SingleFlight<SegmentKey, Result<WithBytes, ReadError>>,
    frame_loads: SingleFlight<Vec<FramesKey>, Result<Vec<LoadedFrames>, ReadError>>,
    cold_footer_loads: SingleFlight<SegmentKey, Result<ColdFooter, ReadError>>,
    cold_loads: cold::BatchLoads,
    /// Budget for footers, which the queries of all sites share.
    common: ReadBudget,
    shards: ShardCount,
    hits: AtomicU64,
    misses: AtomicU64,
}

impl Reader {
    /// Opens a reader for the segments of `store`. If the disk cache cannot be used, the reader works without it.
    pub async fn open(store: Store, config: ReaderConfig) -> Self {
        let disk = match config.disk_dir {
            Some(folder) => {
                let open = move || DiskCache::open(&folder, config.disk_bytes);
                tidemark_server::work::run(open).await
            }
            None => None,
        };
        let processors = std::thread::available_parallelism().map_or(1, usize::from);
        let room_bytes = MIN_ROOM_BYTES.max(config.memory_bytes / 4);
        let common = ReadBudget::new(FairPool::new(processors).lane(""), Allowance::default(), room_bytes);
        let inner = Inner {
            fetcher: Fetcher::new(store, config.retry, disk),
            memory: MemoryCache::new(config.memory_bytes),
            footer_loads: SingleFlight::default(),
            frame_loads: SingleFlight::default(),
            cold_footer_loads: SingleFlight::default(),
            cold_loads: SingleFlight::default(),
            common: common.clone(),
            shards: config.shards,
            hits: AtomicU64::new(0),
            misses: AtomicU64::new(0),
        };
        Self(Arc::new(inner), common)
    }

    /// Returns a reader with the same caches that works within a query's budget. The rows that it decodes stay reserved until it is dropped.
    #[must_use]
    pub fn within(&self, budget: &ReadBudget) -> Self {
        Self(Arc::clone(&self.0), budget.for_new_rows())
    }

    /// Changes the size limit of the memory cache, and evicts what exceeds it.
    pub fn limit_memory_cache(&self, bytes: u64) {
        self.0.memory.set_limit(bytes);
    }

    /// Reads the rows of a segment that match `request` and `shard_filter`. Returns a frame per bucket, or per day,
    /// that has rows or facts, ascending. Their dictionaries may contain sites or URLs without rows.
    ///
    /// For a segment of days, `shard_filter.in_memory` must not contain any of its shards in a bucket of the requested
    /// days.
    ///
    /// # Errors
    /// See [`ReadError`]; each names the segment.
    pub async fn frames(
        &self,
        segment: &v1::Segment,
        request: &ScanRequest,
        shard_filter: &ShardFilter,
    ) -> Result<Vec<Arc<Frame>>, ReadError> {
        Ok(self.frames_together(segment, &[(request, shard_filter)]).await?.remove(0))
    }

    /// Returns an upper bound on the number of rows that a segment has of a site, or of all sites. Reads only the footer.
    /// If the footer cannot be read, returns the number in the commit.
    pub async fn count_rows(&self, segment: &v1::Segment, site: Option<&str>) -> u64 {
        let opened = self.0.opened(segment).await;
        opened.map_or(segment.rows, |(opened, _)| opened.count_rows(site))
    }

    /// Returns the sites of a segment. Reads only the footer.
    ///
    /// # Errors
    /// See [`ReadError`]; each names the segment.
    pub async fn sites(&self, segment: &v1::Segment) -> Result<Vec<String>, ReadError> {
        let (opened, _) = self.0.opened(segment).await?;
        Ok(opened.sites())
    }

    /// Returns the schema with which a table was written. Reads only the footer.
    ///
    /// # Errors
    /// See [`ReadError`]; each names the segment.
    pub async fn schema(&self, segment: &v1::Segment) -> Result<Arc<Schema>, ReadError> {
        let (opened, _) = self.0.opened(segment).await?;
        Ok(opened.schema())
    }

    /// Returns the counters and sizes.
    pub fn usage(&self) -> ReaderUsage {
        let inner = &self.0;
        let (fetches, fetched_bytes) = inner.fetcher.fetched();
        let disk = inner.fetcher.disk();
        ReaderUsage {
            hits: inner.hits.load(Ordering::Relaxed),
            misses: inner.misses.load(Ordering::Relaxed),
            disk_hits: disk.map_or(0, DiskCache::hits),
            fetches,
            fetched_bytes,
            memory_bytes: inner.memory.bytes(),
            disk_bytes: disk.map_or(0, DiskCache::bytes),
        }
    }

    /// Waits until the disk cache has written, or dropped, all bytes that were fetched so far.
    pub async fn settled(&self) {
        if let Some(disk) = self.0.fetcher.disk() {
            disk.settled().await;
        }
    }
}

impl fmt::Debug for Reader {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reader").field("usage", &self.usage()).finish_non_exhaustive()
    }
}

impl Inner {
    fn count_hit(&self) {
        self.hits.fetch_add(1, Ordering::Relaxed);
        Step::current().count("cache hits", 1);
    }

    /// Returns a segment with its footer, from memory if possible.
    async fn opened(&self, segment: &v1::Segment) -> Result<WithBytes, ReadError> {
        match self.memory.opened(segment) {
            Some(opened) => Ok((opened, None)),
            None => self.footer_loads.join(SegmentKey::of(segment), self.open(segment)).await,
        }
    }

    async fn open(&self, segment: &v1::Segment) -> Result<WithBytes, ReadError> {
        // Another caller may have loaded it just before.
        if let Some(opened) = self.memory.opened(segment) {
            return Ok((opened, None));
        }
        let (opened, bytes) = with_second_try(|source| self.open_from(segment, source)).await?;
        self.memory.insert_segment(segment, &opened);
        Ok((opened, bytes))
    }

    async fn open_from(&self, segment: &v1::Segment, source: ByteSource) -> Result<WithBytes, ReadError> {
        let body = segment.size_bytes.checked_sub(segment.footer_bytes);
        let body = body.ok_or_else(|| unreadable(segment, "its footer exceeds its size"))?;
        let range = if is_small(segment) { 0..segment.size_bytes } else { body..segment.size_bytes };
        let mut fetched =
            self.fetcher.fetch(segment, std::slice::from_ref(&range), source, &self.common).await?;
        let bytes = fetched.parts.pop().unwrap_or_default();
        let wanted = segment.clone();
        let shards = self.shards;
        let footer_bytes = bytes.clone();
        let opened = self.common.work(move || OpenSegment::read(&wanted, &footer_bytes, shards)).await?;
        self.fetcher.cache(&mut fetched);
        Ok((Arc::new(opened), is_small(segment).then_some(bytes)))
    }
}

/// Lets all callers of a load have its error, unless the budget of this one has stopped it.
fn shared_unless_stopped<T>(result: Result<T, ReadError>) -> Result<Result<T, ReadError>, ReadError> {
    if matches!(result, Err(ReadError::Stopped(_))) { result.map(Ok) } else { Ok(result) }
}

fn is_small(segment: &v1::Segment) -> bool {
    segment.size_bytes <= SMALL_BYTES
}

/// Returns true if an index is worth a fetch of its own, because it may exclude parts of the data.
fn is_worth_reading_first(index: &[Range<u64>], data: &[Range<u64>]) -> bool {
    !index.is_empty() && total(data) >= MIN_SAVING_BYTES.max(2 * total(index))
}

fn total(ranges: &[Range<u64>]) -> u64 {
    ranges.iter().map(|range| range.end.saturating_sub(range.start)).sum()
}

fn unreadable(segment: &v1::Segment, what: &str) -> ReadError {
    let path = segment.path.clone();
    let what = what.to_owned();
    ReadError::Damaged(SegmentError::Unreadable { path, what })
}
