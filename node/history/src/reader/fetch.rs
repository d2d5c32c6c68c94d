//! Fetches bytes of segments from the disk cache or from the store.

use super::budget::{FetchRoom, ReadBudget};
use super::disk_cache::DiskCache;
use super::error::ReadError;
use super::piece::{Piece, object_of};
use crate::store::Store;
use crate::store::retry::{RetryPolicy, retry};
use bytes::Bytes;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tidemark_proto::v1;
use tidemark_server::explain::Step;
use xxhash_rust::xxh3::xxh3_64_with_seed;

#[derive(Debug)]
pub(super) struct Fetcher {
    store: Store,
    retry: RetryPolicy,
    disk: Option<Arc<DiskCache>>,
    fetches: AtomicU64,
    fetched_bytes: AtomicU64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ByteSource {
    /// The disk cache, then the store.
    Nearest,
    /// Only the store, because the bytes in the disk cache were bad.
    Store,
}

/// Fetched bytes. They use up budget until they are dropped.
#[derive(Debug)]
pub(super) struct FetchedBytes {
    /// One part per requested range.
    pub(super) parts: Vec<Bytes>,
    /// Ranges that the disk cache did not have.
    fresh: Vec<(Piece, Bytes)>,
    _room: FetchRoom,
}

impl Fetcher {
    pub(super) fn new(store: Store, retry: RetryPolicy, disk: Option<DiskCache>) -> Self {
        Self {
            store,
            retry,
            disk: disk.map(Arc::new),
            fetches: AtomicU64::new(0),
            fetched_bytes: AtomicU64::new(0),
        }
    }

    pub(super) fn reads_folder(&self) -> bool {
        self.store.is_folder()
    }

    pub(super) fn disk(&self) -> Option<&DiskCache> {
        self.disk.as_deref()
    }

    /// Returns the number of requests to the store, and the number of bytes that it returned.
    pub(super) fn fetched(&self) -> (u64, u64) {
        (self.fetches.load(Ordering::Relaxed), self.fetched_bytes.load(Ordering::Relaxed))
    }

    /// Fetches ranges of a segment.
    pub(super) async fn fetch(
        &self,
        segment: &v1::Segment,
        ranges: &[Range<u64>],
        source: ByteSource,
        budget: &ReadBudget,
    ) -> Result<FetchedBytes, ReadError> {
        let room = budget.room_for(super::total(ranges)).await?;
        let object = object_of(segment);
        let mut parts = match (&self.disk, source) {
            (Some(disk), ByteSource::Nearest) => read_disk(disk, object, ranges).await,
            (Some(disk), ByteSource::Store) => {
                discard(disk, object, ranges).await;
                vec![None; ranges.len()]
            }
            (None, _) => vec![None; ranges.len()],
        };
        let step = Step::current();
        let cached_bytes = parts.iter().flatten().map(|part| part.len() as u64).sum();
        step.add_bytes(cached_bytes);
        step.count("bytes from the disk cache", cached_bytes);
        let missing: Vec<Range<u64>> = ranges
            .iter()
            .zip(&parts)
            .filter(|(_, part)| part.is_none())
            .map(|(range, _)| range.clone())
            .collect();
        let mut fresh = Vec::new();
        if !missing.is_empty() {
            let mut came = self.ask_store(&segment.path, &missing).await?.into_iter();
            for (part, range) in parts.iter_mut().zip(ranges).filter(|(part, _)| part.is_none()) {
                *part = came.next();
                fresh.extend(part.clone().map(|part| (Piece::new(object, range), part)));
            }
        }
        Ok(FetchedBytes { parts: parts.into_iter().flatten().collect(), fresh, _room: room })
    }

    /// Adds fetched ranges to the disk cache. The caller must have verified the requested columns. Columns between them may
    /// be unverified.
    pub(super) fn cache(&self, fetched: &mut FetchedBytes) {
        let Some(disk) = &self.disk else { return };
        for (piece, bytes) in fetched.fresh.drain(..) {
            disk.save(piece, bytes);
        }
    }

    async fn ask_store(&self, path: &str, ranges: &[Range<u64>]) -> Result<Vec<Bytes>, ReadError> {
        let settings =
            RetryPolicy { seed: xxh3_64_with_seed(path.as_bytes(), self.retry.seed), ..self.retry.clone() };
        let ask = || {
            self.fetches.fetch_add(1, Ordering::Relaxed);
            self.store.get_ranges(path, ranges)
        };
        let parts = retry(&settings, std::future::pending(), ask)
            .await
            .map_err(|error| ReadError::of(path, error))?;
        let bytes = parts.iter().map(|part| part.len() as u64).sum();
        self.fetched_bytes.fetch_add(bytes, Ordering::Relaxed);
        Step::current().add_bytes(bytes);
        Ok(parts)
    }
}

/// Reads the ranges that the disk cache has.
async fn read_disk(disk: &Arc<DiskCache>, object: u128, ranges: &[Range<u64>]) -> Vec<Option<Bytes>> {
    let hits: Vec<Option<(Piece, Range<u64>)>> =
        ranges.iter().map(|range| Some((disk.find(object, range)?, range.clone()))).collect();
    if hits.iter().all(Option::is_none) {
        return vec![None; ranges.len()];
    }
    let disk = Arc::clone(disk);
    let read_pieces = move || {
        let hits = hits.into_iter();
        hits.map(|hit| hit.and_then(|(piece, range)| disk.read(&piece, &range))).collect()
    };
    tidemark_server::work::run(read_pieces).await
}

/// Removes the ranges from the disk cache.
async fn discard(disk: &Arc<DiskCache>, object: u128, ranges: &[Range<u64>]) {
    let disk = Arc::clone(disk);
    let ranges = ranges.to_vec();
    tidemark_server::work::run(move || disk.discard(object, &ranges)).await;
}

/// Reads once more from the store if the first copy of the bytes may be bad.
pub(super) async fn with_second_try<T, F: Future<Output = Result<T, ReadError>>>(
    read_from: impl Fn(ByteSource) -> F,
) -> Result<T, ReadError> {
    match read_from(ByteSource::Nearest).await {
        Err(error) if error.is_damage() => read_from(ByteSource::Store).await,
        other => other,
    }
}

/// Takes the bytes of these ranges, each with its start.
pub(super) fn take_parts(ranges: &[Range<u64>], fetched: &mut FetchedBytes) -> Vec<(u64, Bytes)> {
    ranges.iter().map(|range| range.start).zip(std::mem::take(&mut fetched.parts)).collect()
}
