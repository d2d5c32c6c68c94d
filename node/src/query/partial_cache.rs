//! Cache of this node's partials for repeated queries.
//!
//! Owns: the cached partials with the data that they were made from, their versions, and eviction.
//! Does not own: filling and updating the cache (`live_queries`).
//!
//! Eviction is LRU, limited by queries and rows. Queries that are not repeated are dropped after [`IDLE`].

use crate::query::query_context::OpenPositions;
use crate::shard::{LiveView, ShardReader, ShardView};
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;
use tidemark_history::catalog::History;
use tidemark_model::data::frame::Frame;
use tidemark_model::data::sharding::ShardId;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::query::Query;
use tidemark_model::query::scan::ScanResult;
use tokio::time::{Instant, sleep};
use xxhash_rust::xxh3::xxh3_128;

/// Cached queries. The dashboard of one site has about twenty.
const MAX_QUERIES: usize = 4_096;
/// Lookups after which the rows of all entries are added up again, because entries grow.
const CHECK_EVERY: u64 = 64;
/// Cached rows of all queries together.
const MAX_ROWS: u64 = 2_000_000;
/// Time after which an unused entry is dropped.
const IDLE: Duration = Duration::from_secs(90);

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(super) struct CacheKey {
    /// Hash of the query with absolute times. Its filters can have megabytes.
    query: u128,
    shards: Vec<ShardId>,
}

impl CacheKey {
    pub(super) fn of(query: &Query, shards: &[ShardReader]) -> Self {
        // The time of the query matters only for `active`, which is read each time, and for the part of a period that has passed.
        let elapsed = query.versus.map(|_| BucketStart::containing(query.as_of));
        let mut timeless = query.clone();
        timeless.as_of = elapsed.map_or(EventTime::EPOCH, BucketStart::time);
        Self {
            query: xxh3_128(format!("{timeless:?}").as_bytes()),
            shards: shards.iter().map(ShardReader::id).collect(),
        }
    }
}

pub(super) struct PartialCache {
    entries: Mutex<HashMap<CacheKey, Arc<CacheEntry>>>,
    /// Next version. Versions are unique, even across restarts of this node.
    versions: AtomicU64,
    lookups: AtomicU64,
}

pub(super) struct CacheEntry {
    /// Locked during an update, so that equal queries wait for it.
    pub(super) partial: tokio::sync::Mutex<Option<CachedPartial>>,
    pub(super) rows: AtomicU64,
    /// Set if the query has too many rows to cache. It is then answered from scratch each time.
    pub(super) is_too_large: AtomicBool,
    used: Mutex<Instant>,
}

/// A partial without truncation.
pub(super) struct CachedPartial {
    pub(super) version: u64,
    pub(super) basis: CacheBasis,
    pub(super) result: ScanResult,
}

/// Data that a partial was made from. The partial is valid as long as the data is unchanged.
pub(super) struct CacheBasis {
    pub(super) shards: BTreeMap<ShardId, ShardBasis>,
    /// Commits. Each new commit creates another object.
    pub(super) committed: Option<Arc<History>>,
}

impl CacheBasis {
    /// Moves the positions to those of new views. Returns scans of the events since the previous positions, and the active visitors, or `None` if
    /// anything else has changed.
    pub(super) fn advance(
        &mut self,
        answered: &[ShardId],
        views: Vec<ShardView>,
    ) -> Option<(Vec<ScanResult>, Option<ScanResult>)> {
        let mut changes = Vec::new();
        let mut active = None;
        for (shard, mut view) in answered.iter().zip(views) {
            let basis = self.shards.get_mut(shard)?;
            let live = view.live.take().filter(|_| view.unloaded_days.is_empty())?;
            if !basis.is_basis_of(&view) {
                return None;
            }
            changes.extend(live.since?);
            basis.positions = live.positions;
            merge_active(&mut active, view.active);
        }
        Some((changes, active))
    }
}

/// Buckets of one shard, and how far they were read.
pub(super) struct ShardBasis {
    /// A bucket that still has the same address is unchanged.
    closed: Vec<Weak<Frame>>,
    complete: Vec<BucketStart>,
    journal_only: Vec<BucketStart>,
    pub(super) positions: Arc<OpenPositions>,
}

impl ShardBasis {
    pub(super) fn of(view: &ShardView, live: &LiveView) -> Self {
        Self {
            closed: view.closed.iter().map(Arc::downgrade).collect(),
            complete: view.complete.clone(),
            journal_only: view.journal_only.clone(),
            positions: Arc::clone(&live.positions),
        }
    }

    fn is_basis_of(&self, view: &ShardView) -> bool {
        let same = |(then, now): (&Weak<Frame>, &Arc<Frame>)| std::ptr::eq(then.as_ptr(), Arc::as_ptr(now));
        self.closed.len() == view.closed.len()
            && self.closed.iter().zip(&view.closed).all(same)
            && (&self.complete, &self.journal_only) == (&view.complete, &view.journal_only)
    }
}

impl PartialCache {
    pub(super) fn new(now: EventTime) -> Arc<Self> {
        // Milliseconds since the epoch, with a million versions in each.
        let first = (now.as_unix_ms().max(1) as u64) << 20;
        Arc::new(Self {
            entries: Mutex::default(),
            versions: AtomicU64::new(first),
            lookups: AtomicU64::new(0),
        })
    }

    pub(super) fn next_version(&self) -> u64 {
        self.versions.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns the entry of a query. Creates it if needed.
    pub(super) fn entry(self: &Arc<Self>, key: CacheKey) -> Arc<CacheEntry> {
        let mut entries = self.entries.lock().unwrap_or_else(PoisonError::into_inner);
        if entries.is_empty() {
            tokio::spawn(drop_idle(Arc::downgrade(self)));
        }
        let now = Instant::now();
        let is_new = !entries.contains_key(&key);
        let entry = Arc::clone(entries.entry(key).or_insert_with(|| {
            Arc::new(CacheEntry {
                partial: Default::default(),
                rows: AtomicU64::new(0),
                is_too_large: AtomicBool::new(false),
                used: Mutex::new(now),
            })
        }));
        *entry.used.lock().unwrap_or_else(PoisonError::into_inner) = now;
        if is_new || self.lookups.fetch_add(1, Ordering::Relaxed).is_multiple_of(CHECK_EVERY) {
            evict(&mut entries);
        }
        entry
    }
}

/// Drops the least recently used entries until the limits hold.
fn evict(entries: &mut HashMap<CacheKey, Arc<CacheEntry>>) {
    let rows = |entries: &HashMap<CacheKey, Arc<CacheEntry>>| -> u64 {
        entries.values().map(|entry| entry.rows.load(Ordering::Relaxed)).sum()
    };
    while entries.len() > 1 && (entries.len() > MAX_QUERIES || rows(entries) > MAX_ROWS) {
        let used = |entry: &CacheEntry| *entry.used.lock().unwrap_or_else(PoisonError::into_inner);
        let Some(oldest) = entries.iter().min_by_key(|(_, entry)| used(entry)).map(|(key, _)| key.clone())
        else {
            return;
        };
        entries.remove(&oldest);
    }
}

/// Drops idle entries until the cache is empty.
async fn drop_idle(cache: Weak<PartialCache>) {
    loop {
        sleep(IDLE / 3).await;
        let Some(cache) = cache.upgrade() else { return };
        let mut entries = cache.entries.lock().unwrap_or_else(PoisonError::into_inner);
        entries.retain(|_, entry| entry.used.lock().unwrap_or_else(PoisonError::into_inner).elapsed() < IDLE);
        if entries.is_empty() {
            return;
        }
    }
}

pub(super) fn merge_active(all: &mut Option<ScanResult>, more: Option<ScanResult>) {
    match (all, more) {
        (Some(all), Some(more)) => all.merge(&more),
        (all @ None, more) => *all = more,
        (Some(_), None) => {}
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(query: usize) -> CacheKey {
        CacheKey { query: query as u128, shards: Vec::new() }
    }

    #[tokio::test(start_paused = true)]
    async fn one_query_or_row_past_a_limit_evicts_the_oldest_entry() {
        for (queries, rows) in [(MAX_QUERIES + 1, 0), (2, MAX_ROWS + 1)] {
            let cache = PartialCache::new(EventTime::EPOCH);
            let oldest = cache.entry(key(0));
            tokio::time::advance(Duration::from_secs(1)).await;
            for query in 1..queries {
                cache.entry(key(query));
            }
            oldest.rows.store(rows, Ordering::Relaxed);
            for _ in 0..CHECK_EVERY {
                cache.entry(key(1));
            }
            let entries = cache.entries.lock().unwrap();
            assert_eq!((entries.len(), entries.contains_key(&key(0))), (queries - 1, false));
        }
    }
}
