//! Cache of values that follow from ranges that have ended, for all readers.
//!
//! Invariant: a value is returned only for the stamp that was taken before it was loaded.

use crate::admission::FairQueue;
use crate::query::AnswerError;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use std::any::{Any, TypeId};
use std::sync::Arc;
use tidemark_model::data::time::EventTime;
use tidemark_model::query::Query;
use tidemark_proto::v1::{self, Cause};
use tidemark_server::explain::Step;
use tidemark_server::work::cache::{Cache, SingleFlight};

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
pub fn is_lasting(facts: &v1::Facts) -> bool {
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
    pub(super) owner: String,
    pub(super) sites: String,
    pub(super) range: (EventTime, EventTime),
    /// Encoded filter of a link.
    pub(super) scope: Vec<u8>,
    /// Digest of the owners' settings.
    pub(super) settings: u64,
    pub(super) kind: TypeId,
    pub(super) name: Vec<u8>,
}

pub(crate) struct PastCache {
    pub(super) reads: FairQueue,
    /// Each with its stamp.
    values: Mutex<Cache<Key, (u64, AnyValue)>>,
    loads: SingleFlight<(Key, u64), AnyValue>,
}

impl PastCache {
    pub(crate) fn new(max_bytes: u64) -> Self {
        Self {
            reads: FairQueue::new(MAX_READS, MAX_LINK_READS),
            values: Mutex::new(Cache::new(max_bytes, 2)),
            loads: SingleFlight::default(),
        }
    }

    /// Returns the value for this stamp. If a reader's load fails or is cancelled, the next reader runs its own.
    pub(super) async fn get_or_load(
        &self,
        key: Key,
        stamp: u64,
        load: BoxFuture<'_, Result<Loaded<AnyValue>, AnswerError>>,
    ) -> Result<AnyValue, AnswerError> {
        if let Some((_, value)) =
            self.values.lock().get(&key.owner, &key).filter(|(known, _)| *known == stamp)
        {
            Step::current().count("cached results", 1);
            return Ok(Arc::clone(value));
        }
        let loading = async {
            let Loaded { value, bytes, is_lasting } = load.await?;
            if is_lasting {
                let bytes = (ENTRY_BYTES + key.name.len() + bytes) as u64;
                let _evicted =
                    self.values.lock().insert(&key.owner, key.clone(), (stamp, Arc::clone(&value)), bytes);
            }
            Ok(value)
        };
        self.loads.try_join((key.clone(), stamp), loading).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use std::future::pending;

    fn key(site: &str, name: u8) -> Key {
        Key {
            owner: site.to_owned(),
            sites: site.to_owned(),
            range: (EventTime::EPOCH, EventTime::MAX),
            scope: Vec::new(),
            kind: TypeId::of::<()>(),
            name: vec![name],
            settings: 0,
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
        let cache = PastCache::new(3 * (ENTRY_BYTES as u64 + 1));
        for (site, name) in [("modest", 0), ("greedy", 0), ("greedy", 1), ("greedy", 0), ("greedy", 2)] {
            loads(&cache, key(site, name), 1).await;
        }
        assert!(!loads(&cache, key("modest", 0), 1).await);
        assert!(!loads(&cache, key("greedy", 0), 1).await);
        assert!(loads(&cache, key("greedy", 1), 1).await);
    }
}
