//! Cache of this node's partials for repeated queries.
//!
//! Owns: the cached partials with the data that they were made from, their versions, and eviction.
//! Does not own: filling and updating the cache (`live_queries`).
//!
//! The cache is limited by queries and bytes. A site evicts its own entries, the least recently used first.
//! Queries that are not repeated are dropped after [`IDLE`].

use super::job::JobOwner;
use crate::query::query_context::OpenPositions;
use crate::shard::{ShardReader, ShardView};
use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;
use tidemark_history::catalog::History;
use tidemark_model::data::allowance::Allowance;
use tidemark_model::data::frame::Frame;
use tidemark_model::data::sharding::ShardId;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::query::Query;
use tidemark_model::query::scan::ScanResult;
use tidemark_server::work::budget::{Budget, OverBudget, Reservation};
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Instant, sleep};
use xxhash_rust::xxh3::xxh3_128;

/// Cached queries. The dashboard of one site has about twenty.
const MAX_QUERIES: usize = 4_096;
/// Approximate size of the basis of one shard.
const SHARD_BASIS_BYTES: usize = 512;
/// Time after which an unused entry is dropped.
const IDLE: Duration = Duration::from_secs(90);
/// Time for which a query is not cached after other queries have held its memory.
const PAUSE: Duration = Duration::from_secs(60);

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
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

    /// Returns the key for an equal query of the same call, which cannot lock the same entry.
    pub(super) fn for_copy(self) -> Self {
        Self { query: self.query.wrapping_add(1), ..self }
    }
}

pub(super) struct PartialCache {
    entries: Mutex<HashMap<CacheKey, Arc<CacheEntry>>>,
    /// Next version. Versions are unique, even across restarts of this node.
    versions: AtomicU64,
    budget: Budget,
}

pub(super) struct CacheEntry {
    /// Locked during an update, so that equal queries wait for it.
    partial: Arc<tokio::sync::Mutex<Option<CachedPartial>>>,
    owner: JobOwner,
    pub(super) has_rows: AtomicBool,
    /// Set if the query has too many rows to cache. It is then answered from scratch each time.
    pub(super) is_too_large: AtomicBool,
    paused_until: Mutex<Instant>,
    used: Mutex<Instant>,
}

/// An entry that one query updates.
pub(super) struct LockedEntry {
    pub(super) entry: Arc<CacheEntry>,
    pub(super) cached: OwnedMutexGuard<Option<CachedPartial>>,
}

impl CacheEntry {
    /// Waits for the current update. Returns `None` if the query is not cached now.
    pub(super) async fn lock(self: Arc<Self>) -> Option<LockedEntry> {
        if !self.is_cacheable() {
            return None;
        }
        let cached = Arc::clone(&self.partial).lock_owned().await;
        self.is_cacheable().then_some(LockedEntry { entry: self, cached })
    }

    fn is_cacheable(&self) -> bool {
        let paused_until = *self.paused_until.lock().unwrap_or_else(PoisonError::into_inner);
        !self.is_too_large.load(Ordering::Relaxed) && paused_until <= Instant::now()
    }

    pub(super) fn pause(&self) {
        *self.paused_until.lock().unwrap_or_else(PoisonError::into_inner) = Instant::now() + PAUSE;
    }
}

/// A partial without truncation.
pub(super) struct CachedPartial {
    pub(super) version: u64,
    pub(super) basis: CacheBasis,
    pub(super) result: ScanResult,
    /// Not set until the cache has admitted the partial.
    pub(super) memory: Option<Reservation>,
}

/// Data that a partial was made from. The partial is valid as long as the data is unchanged.
pub(super) struct CacheBasis {
    pub(super) shards: BTreeMap<ShardId, ShardBasis>,
    /// Commits. Each new commit creates another object.
    pub(super) committed: Option<Arc<History>>,
}

impl CacheBasis {
    /// Moves the positions to those of new views. Returns `None` if anything else has changed.
    pub(super) fn advance(&mut self, answered: &[ShardId], views: Vec<ShardView>) -> Option<()> {
        for (shard, view) in answered.iter().zip(views) {
            let basis = self.shards.get_mut(shard)?;
            if !view.unloaded_days.is_empty() || !basis.is_basis_of(&view) {
                return None;
            }
            basis.positions = view.positions?;
        }
        Some(())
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
    pub(super) fn for_view(view: &ShardView) -> Option<Self> {
        Some(Self {
            positions: view.positions.clone()?,
            closed: view.closed.iter().map(Arc::downgrade).collect(),
            complete: view.complete.clone(),
            journal_only: view.journal_only.clone(),
        })
    }

    fn is_basis_of(&self, view: &ShardView) -> bool {
        let same = |(then, now): (&Weak<Frame>, &Arc<Frame>)| std::ptr::eq(then.as_ptr(), Arc::as_ptr(now));
        self.closed.len() == view.closed.len()
            && self.closed.iter().zip(&view.closed).all(same)
            && (&self.complete, &self.journal_only) == (&view.complete, &view.journal_only)
    }
}

impl PartialCache {
    pub(super) fn new(now: EventTime, budget: Budget) -> Arc<Self> {
        // Milliseconds since the epoch, with a million versions in each.
        let first = (now.as_unix_ms().max(1) as u64) << 20;
        Arc::new(Self { entries: Mutex::default(), versions: AtomicU64::new(first), budget })
    }

    pub(super) fn next_version(&self) -> u64 {
        self.versions.fetch_add(1, Ordering::Relaxed)
    }

    /// Returns the entry of a query. Creates it if needed.
    pub(super) fn entry(self: &Arc<Self>, key: CacheKey, owner: &JobOwner) -> Arc<CacheEntry> {
        let mut entries = self.entries.lock().unwrap_or_else(PoisonError::into_inner);
        if entries.is_empty() {
            tokio::spawn(drop_idle(Arc::downgrade(self)));
        }
        let now = Instant::now();
        let entry = Arc::clone(entries.entry(key).or_insert_with(|| {
            Arc::new(CacheEntry {
                partial: Default::default(),
                owner: owner.clone(),
                has_rows: AtomicBool::new(false),
                is_too_large: AtomicBool::new(false),
                paused_until: Mutex::new(now),
                used: Mutex::new(now),
            })
        }));
        *entry.used.lock().unwrap_or_else(PoisonError::into_inner) = now;
        if entries.len() > MAX_QUERIES {
            let site = site_with_most(&entries);
            evict_oldest(&mut entries, |other| other.owner.name == site);
        }
        entry
    }

    /// Moves the memory of a partial from its query to the cache. Returns `None` if there is no room for it.
    pub(super) fn admit(&self, entry: &CacheEntry, mut cached: CachedPartial) -> Option<CachedPartial> {
        let ScanResult { partial, distinct } = &mut cached.result;
        let bytes =
            partial.counted_bytes() + distinct.heap_bytes() + cached.basis.shards.len() * SHARD_BASIS_BYTES;
        let memory = cached.memory.get_or_insert_with(|| self.budget.empty(&entry.owner.shares));
        while let Err(over) = memory.resize(bytes as u64) {
            if over != OverBudget::Busy {
                entry.is_too_large.store(true, Ordering::Relaxed);
                return None;
            }
            // A large entry is freed here, after the lock is released.
            if self.evict_beside(entry).is_none() {
                // Otherwise each update would evict the site's other entries again.
                entry.pause();
                return None;
            }
        }
        partial.charge_to(&Allowance::default()).ok()?;
        Some(cached)
    }

    /// Removes the oldest other entry of a site that may hold memory.
    fn evict_beside(&self, current: &CacheEntry) -> Option<Arc<CacheEntry>> {
        let mut entries = self.entries.lock().unwrap_or_else(PoisonError::into_inner);
        evict_oldest(&mut entries, |other| {
            other.owner.name == current.owner.name && !std::ptr::eq(other, current) && other.is_cacheable()
        })
    }
}

fn site_with_most(entries: &HashMap<CacheKey, Arc<CacheEntry>>) -> String {
    let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
    for entry in entries.values() {
        *counts.entry(&entry.owner.name).or_default() += 1;
    }
    counts.into_iter().max_by_key(|&(_, count)| count).unwrap_or_default().0.to_owned()
}

/// Removes the least recently used one of some entries.
fn evict_oldest(
    entries: &mut HashMap<CacheKey, Arc<CacheEntry>>,
    is_candidate: impl Fn(&CacheEntry) -> bool,
) -> Option<Arc<CacheEntry>> {
    let others = entries.iter().filter(|(_, entry)| is_candidate(entry));
    let (oldest, _) = others
        .min_by_key(|(key, entry)| (*entry.used.lock().unwrap_or_else(PoisonError::into_inner), key.query))?;
    let oldest = oldest.clone();
    entries.remove(&oldest)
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

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_server::work::budget::Owner;

    fn key(query: usize) -> CacheKey {
        CacheKey { query: query as u128, shards: Vec::new() }
    }

    fn has(cache: &PartialCache, query: usize) -> bool {
        cache.entries.lock().unwrap().contains_key(&key(query))
    }

    #[tokio::test(start_paused = true)]
    async fn one_query_past_the_limit_evicts_the_oldest_entry_of_the_site_with_the_most() {
        let cache = PartialCache::new(EventTime::EPOCH, Budget::new(0));
        for query in 0..=MAX_QUERIES {
            cache
                .entry(key(query), &JobOwner::new(Some(if query == 0 { "modest" } else { "greedy" }), false));
            tokio::time::advance(Duration::from_millis(1)).await;
        }
        assert_eq!([0, 1, 2].map(|query| has(&cache, query)), [true, false, true]);
    }

    #[tokio::test(start_paused = true)]
    async fn a_query_is_cached_again_after_the_peak_of_another_site() {
        let budget = Budget::new(1 << 20);
        let cache = PartialCache::new(EventTime::EPOCH, budget.clone());
        let peak = budget.reserve(&Owner::default(), budget.total()).unwrap();
        assert!(!store(&cache, 0, "a.example", 1));
        drop(peak);
        let entry = cache.entry(key(0), &JobOwner::new(Some("a.example"), false));
        assert!(!entry.is_cacheable());
        tokio::time::advance(PAUSE).await;
        assert!(entry.is_cacheable());
    }

    /// Caches a partial that has the size of this many shards.
    fn store(cache: &Arc<PartialCache>, query: usize, site: &str, shards: usize) -> bool {
        let wire = tidemark_proto::v1::Query { site: site.to_owned(), ..Default::default() };
        let parsed = Query::parse(&wire, &Default::default(), EventTime::from_unix_ms(1 << 40)).unwrap();
        let view = ShardView { positions: Some(Arc::default()), ..ShardView::default() };
        let ids = tidemark_model::data::sharding::ShardCount::new(8).unwrap().shards().take(shards);
        let basis = CacheBasis {
            shards: ids.map(|id| (id, ShardBasis::for_view(&view).unwrap())).collect(),
            committed: None,
        };
        let entry = cache.entry(key(query), &JobOwner::new(Some(site), false));
        let mut slot = entry.partial.try_lock().unwrap();
        *slot = cache.admit(
            &entry,
            CachedPartial { version: 1, basis, result: ScanResult::new(&parsed), memory: None },
        );
        slot.is_some()
    }

    #[tokio::test(start_paused = true)]
    async fn a_site_past_its_share_of_the_bytes_evicts_only_its_own_entries() {
        let cache = PartialCache::new(EventTime::EPOCH, Budget::new(8 * SHARD_BASIS_BYTES as u64));
        assert!(
            store(&cache, 0, "modest", 1) && store(&cache, 1, "greedy", 3) && store(&cache, 2, "greedy", 3)
        );
        assert!(!store(&cache, 3, "greedy", 7));
        assert!(
            cache.entry(key(3), &JobOwner::new(Some("greedy"), false)).is_too_large.load(Ordering::Relaxed)
        );
        assert_eq!([0, 1, 2].map(|query| has(&cache, query)), [true, false, true]);
    }
}
