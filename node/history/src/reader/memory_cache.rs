//! Memory cache of footers and decoded frames.

use super::decode::{LoadedFrames, OpenSegment};
use super::scan_request::ScanRequest;
use super::shard_filter::RowShardFilter;
use crate::format::cold::{ColdFooter, ColdRequest, ColdRows};
use crate::format::scan::digest::Digest;
use parking_lot::Mutex;
use std::hash::{BuildHasher as _, Hash, Hasher, RandomState};
use std::sync::Arc;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;
use tidemark_server::work::cache::{Cache, EVERYONE};

/// Approximate overhead of an entry beside its key and value: entries in two maps.
const ENTRY_BYTES: usize = 256;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct SegmentKey {
    path: String,
    checksum: u64,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct FramesKey {
    segment: SegmentKey,
    /// Copies of a request with many URLs would evict the frames.
    request_digest: Digest,
    times: (BucketStart, BucketStart),
    filter: Option<RowShardFilter>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct ColdKey {
    pub(super) segment: SegmentKey,
    pub(super) request: Arc<ColdRequest>,
}

/// Borrowed form of [`FramesKey`]. Most lookups are hits, and need no owned key.
#[derive(Clone, Debug)]
pub(super) struct FramesKeyRef<'a> {
    pub(super) segment: &'a v1::Segment,
    pub(super) request: &'a ScanRequest,
    pub(super) request_digest: Digest,
    /// Time range that replaces the one in `request`.
    pub(super) times: (BucketStart, BucketStart),
    pub(super) filter: Option<&'a RowShardFilter>,
}

impl SegmentKey {
    pub(super) fn of(segment: &v1::Segment) -> Self {
        Self { path: segment.path.clone(), checksum: segment.checksum }
    }

    fn is(&self, segment: &v1::Segment) -> bool {
        self.checksum == segment.checksum && self.path == segment.path
    }
}

impl FramesKeyRef<'_> {
    pub(super) fn to_key(&self) -> FramesKey {
        FramesKey {
            segment: SegmentKey::of(self.segment),
            request_digest: self.request_digest,
            times: self.times,
            filter: self.filter.cloned(),
        }
    }

    fn is(&self, key: &FramesKey) -> bool {
        key.segment.is(self.segment)
            && key.times == self.times
            && key.filter.as_ref() == self.filter
            && key.request_digest == self.request_digest
    }
}

impl Hash for FramesKeyRef<'_> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (&self.segment.path, self.segment.checksum, self.request_digest, self.times, self.filter).hash(state);
    }
}

impl FramesKey {
    fn heap_bytes(&self) -> usize {
        let filter = self.filter.as_ref().map_or(0, RowShardFilter::heap_bytes);
        size_of::<Self>() + self.segment.path.len() + filter
    }
}

/// Footers and decoded frames, by the hash of their keys. If two keys collide, which is very rare, the cache keeps one.
#[derive(Debug)]
pub(super) struct MemoryCache {
    held: Mutex<Cache<u64, CacheEntry>>,
    hasher: RandomState,
}

#[derive(Debug)]
enum CacheEntry {
    Segment(SegmentKey, Arc<OpenSegment>),
    Frames(FramesKey, LoadedFrames),
    ColdFooter(SegmentKey, ColdFooter),
    ColdRows(ColdKey, Arc<ColdRows>),
}

impl MemoryCache {
    pub(super) fn new(limit: u64) -> Self {
        Self { held: Mutex::new(Cache::new(limit, super::MIN_CACHED)), hasher: RandomState::new() }
    }

    pub(super) fn bytes(&self) -> u64 {
        self.held.lock().size()
    }

    pub(super) fn set_limit(&self, limit: u64) {
        let evicted = self.held.lock().set_limit(limit);
        drop(evicted);
    }

    pub(super) fn opened(&self, segment: &v1::Segment) -> Option<Arc<OpenSegment>> {
        match self.held.lock().get(EVERYONE, &self.hash_of(segment))? {
            CacheEntry::Segment(key, opened) if key.is(segment) => Some(Arc::clone(opened)),
            _ => None,
        }
    }

    pub(super) fn insert_segment(&self, segment: &v1::Segment, opened: &Arc<OpenSegment>) {
        let bytes = opened.heap_bytes() + segment.path.len() + ENTRY_BYTES;
        let held = CacheEntry::Segment(SegmentKey::of(segment), Arc::clone(opened));
        self.hold(self.hash_of(segment), held, bytes);
    }

    pub(super) fn frames(&self, lookup: &FramesKeyRef<'_>) -> Option<LoadedFrames> {
        match self.held.lock().get(EVERYONE, &self.hasher.hash_one(lookup))? {
            CacheEntry::Frames(key, frames) if lookup.is(key) => Some(LoadedFrames::clone(frames)),
            _ => None,
        }
    }

    pub(super) fn insert_frames(
        &self,
        lookup: &FramesKeyRef<'_>,
        frames: &LoadedFrames,
        frames_bytes: usize,
    ) {
        let key = lookup.to_key();
        let bytes = frames_bytes + key.heap_bytes() + ENTRY_BYTES;
        self.hold(self.hasher.hash_one(lookup), CacheEntry::Frames(key, LoadedFrames::clone(frames)), bytes);
    }

    pub(super) fn cold_footer(&self, segment: &v1::Segment) -> Option<ColdFooter> {
        match self.held.lock().get(EVERYONE, &self.hash_of(segment))? {
            CacheEntry::ColdFooter(key, footer) if key.is(segment) => Some(footer.clone()),
            _ => None,
        }
    }

    pub(super) fn insert_cold_footer(&self, segment: &v1::Segment, footer: &ColdFooter) {
        let entry = CacheEntry::ColdFooter(SegmentKey::of(segment), footer.clone());
        self.hold(self.hash_of(segment), entry, footer.heap_bytes() + 2 * segment.path.len() + ENTRY_BYTES);
    }

    pub(super) fn cold_rows(&self, key: &ColdKey) -> Option<Arc<ColdRows>> {
        let hash = self.hasher.hash_one(key);
        match self.held.lock().get(EVERYONE, &hash)? {
            CacheEntry::ColdRows(cached, rows) if cached == key => Some(Arc::clone(rows)),
            _ => None,
        }
    }

    pub(super) fn insert_cold_rows(&self, key: &ColdKey, rows: &Arc<ColdRows>, rows_bytes: usize) {
        let bytes = rows_bytes + key.request.heap_bytes() + ENTRY_BYTES;
        self.hold(self.hasher.hash_one(key), CacheEntry::ColdRows(key.clone(), Arc::clone(rows)), bytes);
    }

    fn hold(&self, hash: u64, held: CacheEntry, bytes: usize) {
        let evicted = self.held.lock().insert(EVERYONE, hash, held, bytes as u64);
        // Large values are freed after the lock is released.
        drop(evicted);
    }

    fn hash_of(&self, segment: &v1::Segment) -> u64 {
        self.hasher.hash_one((&segment.path, segment.checksum))
    }
}
