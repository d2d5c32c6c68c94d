//! Cache of values that follow from ranges that have ended, for all readers.
//!
//! Owns: loading each value once, also for concurrent readers, and eviction.
//! Does not own: the stamps, which tell if the events of a range have changed (`crate::cluster::stamps`).
//!
//! Invariants:
//! * A value is returned only for the stamp that was taken before it was loaded.
//! * A full cache evicts from the owner that has most, so no site or link displaces a more modest one.

use super::lock;
use crate::admission::FairQueue;
use crate::query::AnswerError;
use futures::future::BoxFuture;
use std::any::{Any, TypeId};
use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, Weak};
use tidemark_model::data::time::EventTime;
use tidemark_model::query::Query;
use tidemark_proto::v1::{self, Cause};
use tidemark_server::explain::Step;
use tokio::sync::OnceCell;

/// Memory of an entry without its value and name.
const ENTRY_BYTES: usize = 1 << 10;
/// Past ranges that a site reads at a time. A screen may need hundreds, and each takes one of a node's `max_queries`.
const MAX_READS: usize = 16;
/// The same for the shared links of a site.
const MAX_LINK_READS: usize = 8;

pub(super) type AnyValue = Arc<dyn Any + Send + Sync>;

/// Value for the cache.
pub(crate) struct Loaded<T> {
    pub(crate) value: T,
    pub(crate) bytes: usize,
    /// False if another attempt may give a better value from the same events.
    pub(crate) is_lasting: bool,
}

/// Returns true if an answer lasts as long as the events of its range. Stamps say nothing about other regions.
pub(crate) fn is_lasting(facts: &v1::Facts) -> bool {
    facts.instead_of.is_empty()
        && facts.missing.iter().all(|gap| matches!(gap.cause(), Cause::NotKept | Cause::WholeDaysOnly))
}

/// Returns the range that a query reads, if its answer no longer changes with time.
pub(super) fn range(query: &Query) -> Option<(EventTime, EventTime)> {
    let has_ended = query.to <= query.as_of && query.active_from().is_none();
    has_ended.then(|| (query.versus_range().map_or(query.from, |(from, _)| from), query.to))
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) struct Key {
    pub(super) owner: Owner,
    pub(super) range: (EventTime, EventTime),
    /// Encoded filter of a link.
    pub(super) scope: Vec<u8>,
    pub(super) kind: TypeId,
    pub(super) name: Vec<u8>,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Owner {
    pub(super) site: String,
    pub(super) is_link: bool,
}

pub(crate) struct PastCache {
    pub(super) reads: FairQueue,
    max_bytes: usize,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    entries: HashMap<Arc<Key>, Entry>,
    shares: BTreeMap<Owner, Share>,
    /// Loads in progress, by key and stamp.
    loads: HashMap<(Arc<Key>, u64), Weak<OnceCell<AnyValue>>>,
    bytes: usize,
    uses: u64,
}

struct Entry {
    value: AnyValue,
    stamp: u64,
    bytes: usize,
    last_use: u64,
}

#[derive(Default)]
struct Share {
    bytes: usize,
    by_last_use: BTreeMap<u64, Arc<Key>>,
}

impl PastCache {
    pub(crate) fn new(max_bytes: usize) -> Self {
        Self { reads: FairQueue::new(MAX_READS, MAX_LINK_READS), max_bytes, state: Mutex::default() }
    }

    /// Returns the value for this stamp. If a reader's load fails or is cancelled, the next reader runs its own.
    pub(super) async fn get_or_load(
        &self,
        key: Key,
        stamp: u64,
        load: BoxFuture<'_, Result<Loaded<AnyValue>, AnswerError>>,
    ) -> Result<AnyValue, AnswerError> {
        let key = Arc::new(key);
        let cell = {
            let mut state = lock(&self.state);
            if let Some(value) = state.find(&key, stamp) {
                Step::current().count("cached results", 1);
                return Ok(value);
            }
            state.join_load(&key, stamp)
        };
        let loading = cell.get_or_try_init(|| async move {
            let Loaded { value, bytes, is_lasting } = load.await?;
            let bytes = ENTRY_BYTES + key.name.len() + bytes;
            let mut state = lock(&self.state);
            state.loads.remove(&(Arc::clone(&key), stamp));
            if is_lasting && bytes <= self.max_bytes / 2 {
                state.insert(key, Entry { value: Arc::clone(&value), stamp, bytes, last_use: 0 });
                state.evict_to(self.max_bytes);
            }
            Ok::<_, AnswerError>(value)
        });
        loading.await.cloned()
    }
}

impl State {
    fn find(&mut self, key: &Arc<Key>, stamp: u64) -> Option<AnyValue> {
        let entry = self.remove(key).filter(|entry| entry.stamp == stamp)?;
        let value = Arc::clone(&entry.value);
        self.insert(Arc::clone(key), entry);
        Some(value)
    }

    fn join_load(&mut self, key: &Arc<Key>, stamp: u64) -> Arc<OnceCell<AnyValue>> {
        self.loads.retain(|_, load| load.strong_count() > 0);
        let load = self.loads.entry((Arc::clone(key), stamp)).or_default();
        let cell = load.upgrade().unwrap_or_default();
        *load = Arc::downgrade(&cell);
        cell
    }

    /// Inserts an entry as the most recently used one.
    fn insert(&mut self, key: Arc<Key>, entry: Entry) {
        self.remove(&key);
        self.uses += 1;
        self.bytes += entry.bytes;
        let share = self.shares.entry(key.owner.clone()).or_default();
        share.bytes += entry.bytes;
        share.by_last_use.insert(self.uses, Arc::clone(&key));
        self.entries.insert(key, Entry { last_use: self.uses, ..entry });
    }

    fn remove(&mut self, key: &Key) -> Option<Entry> {
        let entry = self.entries.remove(key)?;
        self.bytes -= entry.bytes;
        let share = self.shares.get_mut(&key.owner)?;
        share.bytes -= entry.bytes;
        share.by_last_use.remove(&entry.last_use);
        if share.by_last_use.is_empty() {
            self.shares.remove(&key.owner);
        }
        Some(entry)
    }

    fn evict_to(&mut self, max_bytes: usize) {
        while self.bytes > max_bytes
            && let Some(largest) = self.shares.values().max_by_key(|share| share.bytes)
            && let Some(oldest) = largest.by_last_use.values().next().cloned()
        {
            self.remove(&oldest);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use std::future::pending;

    fn key(site: &str, name: u8) -> Key {
        Key {
            owner: Owner { site: site.to_owned(), is_link: false },
            range: (EventTime::EPOCH, EventTime::MAX),
            scope: Vec::new(),
            kind: TypeId::of::<()>(),
            name: vec![name],
        }
    }

    /// Returns true if this reader had to load the value.
    async fn loads(cache: &PastCache, key: Key, stamp: u64) -> bool {
        let mut has_loaded = false;
        let load = async {
            has_loaded = true;
            tokio::task::yield_now().await;
            Ok(Loaded { value: Arc::new(()) as AnyValue, bytes: 0, is_lasting: true })
        };
        cache.get_or_load(key, stamp, load.boxed()).await.unwrap();
        has_loaded
    }

    #[tokio::test]
    async fn concurrent_readers_share_a_load_only_with_the_same_stamp() {
        let cache = PastCache::new(1 << 20);
        let readers = [1, 1, 2].map(|stamp| loads(&cache, key("a", 0), stamp));
        assert_eq!(futures::future::join_all(readers).await, [true, false, true]);
    }

    #[tokio::test]
    async fn a_reader_that_leaves_does_not_block_the_next() {
        let cache = PastCache::new(1 << 20);
        let mut first = Box::pin(cache.get_or_load(key("a", 0), 1, pending().boxed()));
        let mut second = Box::pin(loads(&cache, key("a", 0), 1));
        assert!(futures::poll!(&mut first).is_pending() && futures::poll!(&mut second).is_pending());
        drop(first);
        assert!(second.await);
    }

    #[tokio::test]
    async fn a_full_cache_evicts_the_least_recently_used_entry_of_the_largest_site() {
        let cache = PastCache::new(3 * (ENTRY_BYTES + 1));
        for (site, name) in [("modest", 0), ("greedy", 0), ("greedy", 1), ("greedy", 0), ("greedy", 2)] {
            loads(&cache, key(site, name), 1).await;
        }
        assert!(!loads(&cache, key("modest", 0), 1).await);
        assert!(!loads(&cache, key("greedy", 0), 1).await);
        assert!(loads(&cache, key("greedy", 1), 1).await);
    }
}
