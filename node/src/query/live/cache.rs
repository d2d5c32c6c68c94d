//! The live queries that this node keeps.
//!
//! The cache is limited by queries and bytes. A site evicts its own entries, the least recently used first, and the [`IDLE`] ones of others.

use super::kept::KeptQuery;
use crate::query::job::JobOwner;
use crate::shard::ShardReader;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tidemark_model::data::frames::dictionary::mix;
use tidemark_model::data::time::EventTime;
use tidemark_model::query::Query;
use tidemark_server::work::budget::{Budget, OverBudget, Reservation, Share};
use tidemark_server::work::cache::Cache;
use tokio::sync::OwnedMutexGuard;
use tokio::time::{Instant, sleep};
use xxhash_rust::xxh3::xxh3_128;

/// Kept queries. The dashboard of one site has about twenty.
const MAX_QUERIES: usize = 16_384;
/// Time after which an unused entry gives way to one of its site, and to any other. Entries in use would evict each other in a circle.
const IN_USE: Duration = Duration::from_secs(3);
const IDLE: Duration = Duration::from_secs(90);
/// Time after which it is dropped. The queries of a site without events are repeated once for each bucket.
const UNUSED: Duration = Duration::from_secs(330);
/// Time for which a query is not kept after other queries have held its memory, and after it has proved too large.
pub(super) const NO_ROOM: Duration = Duration::from_secs(60);
pub(super) const TOO_LARGE: Duration = Duration::from_secs(900);

/// Identity of a request that will be repeated.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Repetition {
    /// The caller's name for it. 0 if the caller takes no increments.
    pub(crate) follower: u64,
    /// Version that the caller has, or 0.
    pub(crate) known_version: u64,
    /// Hash of the request without its times.
    pub(crate) shape: u128,
    /// Memory of a copy of the query. Its filters can have megabytes.
    pub(crate) query_bytes: usize,
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(in crate::query) struct CacheKey {
    query: u128,
    /// Hash of their numbers.
    shards: u128,
}

impl CacheKey {
    pub(in crate::query) fn new(repetition: Repetition, query: &Query, shards: &[ShardReader]) -> Self {
        if repetition.follower != 0 {
            return Self::of_follower(repetition.follower, hash_shards(shards));
        }
        let times = [query.range().start, query.range().end].into_iter().chain(query.versus_until());
        let query =
            repetition.shape ^ u128::from(times.fold(0, |hash, time| mix(hash ^ time.as_unix_ms() as u64)));
        Self { query, shards: hash_shards(shards) }
    }

    fn of_follower(follower: u64, shards: u128) -> Self {
        Self { query: u128::from(follower) << u64::BITS, shards }
    }

    /// Returns the key for an equal query of the same call, which cannot lock the same entry.
    pub(in crate::query) fn for_copy(self) -> Self {
        Self { query: self.query.wrapping_add(1), ..self }
    }
}

pub(in crate::query) struct LiveCache {
    entries: Mutex<Cache<CacheKey, Arc<CacheEntry>>>,
    /// Next version. Versions are unique, even across restarts of this node.
    versions: AtomicU64,
    budget: Budget,
}

pub(super) struct CacheEntry {
    /// Locked during an update, so that equal queries wait for it.
    state: Arc<tokio::sync::Mutex<EntryState>>,
    shape: u128,
    owner: JobOwner,
    paused_until: Mutex<Instant>,
    used: Mutex<Instant>,
}

#[derive(Default)]
pub(super) struct EntryState {
    pub(super) kept: Option<KeptQuery>,
    query_bytes: usize,
    memory: Option<Reservation>,
}

/// An entry that one query updates. Dropping it reserves the memory of its state, or drops that.
pub(in crate::query) struct LockedEntry {
    cache: Arc<LiveCache>,
    pub(super) entry: Arc<CacheEntry>,
    pub(super) state: OwnedMutexGuard<EntryState>,
    pub(super) repetition: Repetition,
}

impl CacheEntry {
    fn is_paused(&self) -> bool {
        *self.paused_until.lock() > Instant::now()
    }

    fn unused_for(&self) -> Duration {
        self.used.lock().elapsed()
    }

    /// Lets the query be answered like any other for some time. If the entry is locked, its holder drops the state.
    pub(super) fn pause(&self, time: Duration) {
        *self.paused_until.lock() = Instant::now() + time;
        if let Ok(mut state) = self.state.try_lock() {
            *state = EntryState::default();
        }
    }
}

impl LockedEntry {
    pub(super) fn next_version(&self) -> u64 {
        self.cache.next_version()
    }

    pub(super) fn pause(&self, time: Duration) {
        self.entry.pause(time);
    }

    /// Reserves memory for something that only saves time. That leaves half of the budget free, and a site gets a quarter.
    pub(super) fn spare_memory(&self, bytes: usize) -> Option<Reservation> {
        let budget = &self.cache.budget;
        let JobOwner { name, shares } = &self.entry.owner;
        let memory =
            budget.reserve(&shares.clone().and("pieces", name, Share::sixteenths(4)), bytes as u64).ok()?;
        (budget.used() <= budget.total() / 2).then_some(memory)
    }

    /// Returns false if there is no room for a state of this size.
    fn reserve(&mut self, bytes: usize) -> bool {
        let Self { cache, entry, state, .. } = self;
        let memory = state.memory.get_or_insert_with(|| cache.budget.empty(&entry.owner.shares));
        // In steps, because the budget has a lock.
        let bytes = bytes.next_multiple_of(bytes.next_power_of_two().div_ceil(16)) as u64;
        while memory.amount() != bytes
            && let Err(over) = memory.resize(bytes)
        {
            // A large entry is freed here, after the lock is released.
            if over != OverBudget::Busy || cache.evict_beside(entry).is_none() {
                // Otherwise each update would evict the site's other entries again.
                entry.pause(if over == OverBudget::Busy { NO_ROOM } else { TOO_LARGE });
                return false;
            }
        }
        true
    }
}

impl Drop for LockedEntry {
    fn drop(&mut self) {
        let bytes = self.state.kept.as_ref().map(|kept| kept.bytes() + self.state.query_bytes);
        if self.entry.is_paused() || !bytes.is_some_and(|bytes| self.reserve(bytes)) {
            *self.state = EntryState::default();
        }
    }
}

impl LiveCache {
    pub(in crate::query) fn new(now: EventTime, budget: Budget) -> Arc<Self> {
        // Milliseconds since the epoch, with a million versions in each.
        let first = (now.as_unix_ms().max(1) as u64) << 20;
        Arc::new(Self {
            entries: Mutex::new(Cache::new(MAX_QUERIES as u64, 1)),
            versions: AtomicU64::new(first),
            budget,
        })
    }

    pub(in crate::query) fn next_version(&self) -> u64 {
        self.versions.fetch_add(1, Ordering::Relaxed)
    }

    /// Waits for the current update of a query. Returns `None` if it is not kept now.
    pub(in crate::query) async fn lock(
        self: &Arc<Self>,
        key: CacheKey,
        repetition: Repetition,
        owner: &JobOwner,
    ) -> Option<LockedEntry> {
        let entry = self.entry(key, repetition.shape, owner);
        let mut state = Arc::clone(&entry.state).lock_owned().await;
        state.query_bytes = repetition.query_bytes;
        let locked = LockedEntry { cache: Arc::clone(self), entry, state, repetition };
        (!locked.entry.is_paused()).then_some(locked)
    }

    /// Locks the entry of each follower, if it is free and has the version beside it.
    pub(super) fn lock_followed(
        self: &Arc<Self>,
        queries: &[(u64, u64)],
        shards: &[ShardReader],
        owner: &JobOwner,
    ) -> Vec<Option<LockedEntry>> {
        let shards = hash_shards(shards);
        let now = Instant::now();
        let mut entries = self.entries.lock();
        let lock = |&(follower, known_version): &(u64, u64)| {
            let entry = Arc::clone(entries.get(&owner.name, &CacheKey::of_follower(follower, shards))?);
            let state = Arc::clone(&entry.state).try_lock_owned().ok()?;
            if !state.kept.as_ref()?.has_version(known_version) {
                return None;
            }
            *entry.used.lock() = now;
            let repetition =
                Repetition { follower, known_version, shape: entry.shape, query_bytes: state.query_bytes };
            Some(LockedEntry { cache: Arc::clone(self), entry, state, repetition })
        };
        queries.iter().map(lock).collect()
    }

    /// Gives a new entry the rows of an equal query, as those of a tab that was just closed.
    pub(in crate::query) fn start_from_equal(
        &self,
        new: &mut LockedEntry,
        query: &Query,
        shards: &[ShardReader],
    ) {
        if new.state.kept.is_some() || new.repetition.follower == 0 {
            return;
        }
        let shards = hash_shards(shards);
        let equal: Vec<Arc<CacheEntry>> = {
            let entries = self.entries.lock();
            let equal = entries
                .by_owner()
                .flatten()
                .filter(|(other, entry)| entry.shape == new.entry.shape && other.shards == shards);
            equal.map(|(_, entry)| Arc::clone(entry)).collect()
        };
        new.state.kept =
            equal.iter().find_map(|entry| entry.state.try_lock().ok()?.kept.as_ref()?.copy_for(query));
    }

    /// Returns the entry of a query. Creates it if there is none, or one of another shape.
    fn entry(self: &Arc<Self>, key: CacheKey, shape: u128, owner: &JobOwner) -> Arc<CacheEntry> {
        let mut entries = self.entries.lock();
        let now = Instant::now();
        if let Some(entry) = entries.get(&owner.name, &key).filter(|entry| entry.shape == shape) {
            *entry.used.lock() = now;
            return Arc::clone(entry);
        }
        if entries.size() == 0 {
            tokio::spawn(drop_unused(Arc::downgrade(self)));
        }
        let entry = Arc::new(CacheEntry {
            state: Arc::default(),
            shape,
            owner: owner.clone(),
            paused_until: Mutex::new(now),
            used: Mutex::new(now),
        });
        entries.insert(&owner.name, key, Arc::clone(&entry), 1);
        entry
    }

    /// Removes the oldest other entry that may hold memory, and is no longer used.
    fn evict_beside(&self, current: &CacheEntry) -> Option<Arc<CacheEntry>> {
        let mut entries = self.entries.lock();
        let oldest = entries.by_owner().filter_map(|mut own| {
            own.find(|&(_, other)| !std::ptr::eq(&**other, current) && !other.is_paused())
        });
        let unused = oldest.filter(|(_, other)| {
            other.unused_for() >= if other.owner.name == current.owner.name { IN_USE } else { IDLE }
        });
        let (key, entry) = unused
            .min_by_key(|(_, other)| *other.used.lock())
            .map(|(key, entry)| (key.clone(), Arc::clone(entry)))?;
        entries.remove(&entry.owner.name, &key)
    }
}

fn hash_shards(shards: &[ShardReader]) -> u128 {
    xxh3_128(&shards.iter().flat_map(|shard| shard.id().get().to_le_bytes()).collect::<Vec<u8>>())
}

/// Drops unused entries until the cache is empty.
async fn drop_unused(cache: Weak<LiveCache>) {
    loop {
        sleep(IDLE / 3).await;
        let Some(cache) = cache.upgrade() else { return };
        let mut entries = cache.entries.lock();
        entries.retain(|entry| entry.unused_for() < UNUSED);
        if entries.size() == 0 {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_server::work::budget::Owner;

    fn key(query: usize) -> CacheKey {
        CacheKey { query: query as u128, shards: 0 }
    }

    fn has(cache: &LiveCache, query: usize) -> bool {
        cache.entries.lock().by_owner().flatten().any(|(kept, _)| *kept == key(query))
    }

    #[tokio::test(start_paused = true)]
    async fn one_query_past_the_limit_evicts_the_oldest_entry_of_the_site_with_the_most() {
        let cache = LiveCache::new(EventTime::EPOCH, Budget::new(0));
        for query in 0..=MAX_QUERIES {
            cache.entry(
                key(query),
                0,
                &JobOwner::new(Some(if query == 0 { "modest" } else { "greedy" }), false),
            );
            tokio::time::advance(Duration::from_millis(1)).await;
        }
        assert_eq!([0, 1, 2].map(|query| has(&cache, query)), [true, false, true]);
    }

    /// Reserves kilobytes for a query. Returns `None` if it is paused.
    async fn store(cache: &Arc<LiveCache>, query: usize, site: &str, kilobytes: usize) -> Option<bool> {
        let mut locked =
            cache.lock(key(query), Repetition::default(), &JobOwner::new(Some(site), false)).await?;
        let fits = locked.reserve(kilobytes << 10);
        // Without a state, the memory would end with the lock.
        let memory = locked.state.memory.take();
        let entry = Arc::clone(&locked.entry);
        drop(locked);
        entry.state.try_lock().unwrap().memory = memory;
        Some(fits)
    }

    #[tokio::test(start_paused = true)]
    async fn a_query_is_cached_again_after_the_peak_of_another_site() {
        let budget = Budget::new(1 << 20);
        let cache = LiveCache::new(EventTime::EPOCH, budget.clone());
        let peak = budget.reserve(&Owner::default(), budget.total()).unwrap();
        assert_eq!(store(&cache, 0, "a.example", 1).await, Some(false));
        drop(peak);
        assert_eq!(store(&cache, 0, "a.example", 1).await, None);
        tokio::time::advance(NO_ROOM).await;
        assert_eq!(store(&cache, 0, "a.example", 1).await, Some(true));
    }

    #[tokio::test(start_paused = true)]
    async fn a_site_past_its_share_of_the_bytes_evicts_only_its_own_entries() {
        let cache = LiveCache::new(EventTime::EPOCH, Budget::new(8 << 10));
        for (query, site, kilobytes) in
            [(0, "modest", 1), (1, "greedy", 3), (2, "greedy", 3), (3, "greedy", 7)]
        {
            assert_eq!(store(&cache, query, site, kilobytes).await, Some(query < 3));
            tokio::time::advance(IN_USE).await;
        }
        assert_eq!(store(&cache, 2, "greedy", 3).await, Some(true));
        assert_eq!(store(&cache, 4, "greedy", 3).await, Some(false), "an entry in use stays");
        tokio::time::advance(NO_ROOM).await;
        assert_eq!(store(&cache, 3, "greedy", 7).await, None);
        assert_eq!([0, 1, 2].map(|query| has(&cache, query)), [true, false, true]);
    }
}
