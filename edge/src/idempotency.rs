//! Ids of recent posts, so that a retry counts once.
//!
//! Owns: the ids and the outcomes of the last posts.
//! Does not own: the choice of ids, which clients make.
//!
//! A browser that lost the reply sends the same post again. The ids are only in memory: a post that is retried after a restart of the edge,
//! or at another edge, counts twice.

use std::collections::{HashMap, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum PostIdState {
    /// The id is new. Its post is now in progress.
    New,
    /// The first copy is in progress, and its outcome is unknown.
    InProgress,
    /// The first copy counts.
    Counted,
}

/// Ids of the last posts; the oldest are evicted.
#[derive(Debug)]
pub(crate) struct IdempotencyCache {
    capacity: usize,
    ids: Mutex<PostIds>,
}

#[derive(Debug, Default)]
struct PostIds {
    counted: HashMap<u64, bool>,
    order: VecDeque<u64>,
}

impl IdempotencyCache {
    pub(crate) fn new(capacity: usize) -> Self {
        Self { capacity: capacity.max(1), ids: Mutex::default() }
    }

    /// Starts a post with this id, unless the id is known.
    pub(crate) fn begin(&self, id: u64) -> PostIdState {
        let mut ids = self.ids.lock().unwrap_or_else(PoisonError::into_inner);
        match ids.counted.get(&id) {
            Some(true) => return PostIdState::Counted,
            Some(false) => return PostIdState::InProgress,
            None => {}
        }
        if ids.order.len() >= self.capacity
            && let Some(oldest) = ids.order.pop_front()
        {
            ids.counted.remove(&oldest);
        }
        ids.order.push_back(id);
        ids.counted.insert(id, false);
        PostIdState::New
    }

    /// Records the outcome of a post. If it does not count, its id is removed, so that a retry is a new post.
    fn end(&self, id: u64, counted: bool) {
        let mut ids = self.ids.lock().unwrap_or_else(PoisonError::into_inner);
        if !counted {
            ids.counted.remove(&id);
            ids.order.retain(|other| *other != id);
        } else if let Some(is_counted) = ids.counted.get_mut(&id) {
            *is_counted = true;
        }
    }
}

/// One-shot callback with the outcome of a post; called with `false` if dropped unused.
pub(crate) struct OutcomeCallback(Option<Box<dyn FnOnce(bool) + Send>>);

impl OutcomeCallback {
    pub(crate) fn calling(end: impl FnOnce(bool) + Send + 'static) -> Self {
        Self(Some(Box::new(end)))
    }

    /// Creates a callback that records the outcome of a new post.
    pub(crate) fn new(cache: &Arc<IdempotencyCache>, id: u64) -> Self {
        let cache = Arc::clone(cache);
        Self::calling(move |counted| cache.end(id, counted))
    }

    pub(crate) fn counts(mut self) {
        self.end(true);
    }

    fn end(&mut self, counted: bool) {
        if let Some(end) = self.0.take() {
            end(counted);
        }
    }
}

impl Drop for OutcomeCallback {
    fn drop(&mut self) {
        self.end(false);
    }
}

/// Returns the hash of a post's id, which differs between sites.
pub(crate) fn hash_id(site: &str, id: &str) -> u64 {
    xxhash_rust::xxh3::xxh3_64_with_seed(id.as_bytes(), xxhash_rust::xxh3::xxh3_64(site.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_retry_is_known_if_the_first_copy_counts_and_new_otherwise() {
        let cache = Arc::new(IdempotencyCache::new(10));
        assert_eq!(cache.begin(1), PostIdState::New);
        let callback = OutcomeCallback::new(&cache, 1);
        assert_eq!(cache.begin(1), PostIdState::InProgress);
        callback.counts();
        assert_eq!(cache.begin(1), PostIdState::Counted);
        assert_eq!(cache.begin(2), PostIdState::New);
        drop(OutcomeCallback::new(&cache, 2));
        assert_eq!(cache.begin(2), PostIdState::New);
    }

    #[test]
    fn the_oldest_ids_are_evicted() {
        let cache = IdempotencyCache::new(3);
        for post in 0..100 {
            assert_eq!(cache.begin(post), PostIdState::New);
            cache.end(post, true);
        }
        assert_eq!(cache.ids.lock().unwrap().order.len(), 3);
        assert_eq!(cache.begin(99), PostIdState::Counted);
        assert_eq!(cache.begin(0), PostIdState::New);
    }

    #[test]
    fn the_same_id_on_two_sites_is_two_ids() {
        assert_ne!(hash_id("a.example", "x"), hash_id("b.example", "x"));
    }
}
