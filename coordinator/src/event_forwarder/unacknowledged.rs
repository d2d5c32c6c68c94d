//! Cache of the identities of posts that were sent but not acknowledged.
//!
//! Owns: keeping the identity of such a post, and reusing it for the next post with the same content.
//! Does not own: sending posts (`event_forwarder`), identities from callers.
//!
//! A refused post may be counted in part: its events go to several shards, and one of these may be overloaded. The sender repeats the
//! body after `Retry-After`, but does not know the identity. With a new identity, the counted part would count again.
//!
//! Invariants:
//! * An identity belongs to one running post, or is cached once. Equal posts that run at the same time have different identities.
//! * The number of equal posts that count equals the number of acknowledgements, because a resumed post replaces the refused one.

use super::identity::BatchIdentity;
use bytes::Bytes;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tidemark_model::data::time::{Clock, EventTime};
use tidemark_server::access::Caller;

/// Maximum number of cached identities. Each takes about 200 bytes. The oldest are evicted first.
const MAX_IDENTITIES: usize = 65_536;
/// Time for which an identity is cached. A sender repeats a post within seconds or minutes. A post with the same content much later is a new
/// one, and has its own seal time.
const IDENTITY_TTL: Duration = Duration::from_secs(3600);

/// Hash of the sender of a post, and of its body or idempotency key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PostHash([u8; 32]);

impl PostHash {
    /// Hashes a post without an idempotency key.
    pub(crate) fn of_body(caller: &Caller, body: &[u8]) -> Self {
        Self::of(caller, b"body", body)
    }

    /// Hashes a post with an idempotency key. The body is ignored.
    pub(crate) fn of_key(caller: &Caller, key: &[u8]) -> Self {
        Self::of(caller, b"idempotency key", key)
    }

    fn of(caller: &Caller, kind: &[u8], content: &[u8]) -> Self {
        let token = match caller {
            Caller::Token(grant) => grant.id.to_string(),
            Caller::Anyone | Caller::Member | Caller::Unauthenticated => String::new(),
        };
        let mut hash = Sha256::new();
        // The separators are unambiguous, because neither a kind nor the id of a token has a zero byte.
        for part in [kind, b"\0", token.as_bytes(), b"\0", content] {
            hash.update(part);
        }
        Self(hash.finalize().into())
    }

    /// Returns the first 128 bits.
    pub(crate) fn first_half(self) -> u128 {
        self.0.iter().take(16).fold(0, |hash, &byte| hash << 8 | u128::from(byte))
    }
}

/// Key by which repeated posts are recognized. A body is hashed only if needed.
#[derive(Clone, Debug)]
pub(crate) enum DedupKey {
    /// Sender and body.
    Body(Caller, Bytes),
    /// Hash of the idempotency key.
    Key(PostHash),
}

impl DedupKey {
    /// Returns the key of a post with an idempotency key.
    pub(crate) fn of_key(caller: &Caller, key: &[u8]) -> Self {
        Self::Key(PostHash::of_key(caller, key))
    }

    fn hash(&self) -> PostHash {
        match self {
            Self::Body(caller, body) => PostHash::of_body(caller, body),
            Self::Key(hash) => *hash,
        }
    }
}

pub(crate) struct UnacknowledgedPosts {
    clock: Arc<dyn Clock>,
    cache: Mutex<IdentityCache>,
}

#[derive(Default)]
struct IdentityCache {
    /// Identity and time of insertion, by hash and insertion number. Equal posts have an entry each.
    by_hash: BTreeMap<(PostHash, u64), (BatchIdentity, EventTime)>,
    /// Hashes by insertion number, oldest first.
    by_age: BTreeMap<u64, PostHash>,
    next_number: u64,
}

impl IdentityCache {
    fn remove(&mut self, hash: PostHash, number: u64) -> Option<(BatchIdentity, EventTime)> {
        self.by_age.remove(&number);
        self.by_hash.remove(&(hash, number))
    }
}

impl UnacknowledgedPosts {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        Self { clock, cache: Mutex::default() }
    }

    /// Begins a post with the identity of an equal one that was not acknowledged, or with a new one.
    pub(crate) fn begin(&self, key: DedupKey, new: impl FnOnce() -> BatchIdentity) -> RunningPost<'_> {
        let resumed = self.take(&key);
        let is_resumed = resumed.is_some();
        let identity = resumed.unwrap_or_else(new);
        RunningPost { unacknowledged: self, key: Some(key), identity, is_resumed }
    }

    fn take(&self, key: &DedupKey) -> Option<BatchIdentity> {
        // Hashing takes time, and the cache is mostly empty.
        if self.lock().by_hash.is_empty() {
            return None;
        }
        let hash = key.hash();
        let now = self.clock.now();
        let mut cache = self.lock();
        loop {
            let (&(_, number), _) = cache.by_hash.range((hash, 0)..=(hash, u64::MAX)).next()?;
            let (identity, at) = cache.remove(hash, number)?;
            if now.since(at) <= IDENTITY_TTL {
                return Some(identity);
            }
        }
    }

    /// Removes a post that was acknowledged with an identity from its caller.
    pub(crate) fn forget(&self, key: &DedupKey, identity: BatchIdentity) {
        if self.lock().by_hash.is_empty() {
            return;
        }
        let hash = key.hash();
        let mut cache = self.lock();
        let mut equal = cache.by_hash.range((hash, 0)..=(hash, u64::MAX));
        let entry_number = equal.find(|(_, (cached, _))| *cached == identity).map(|(&(_, number), _)| number);
        if let Some(number) = entry_number {
            cache.remove(hash, number);
        }
    }

    fn insert(&self, hash: PostHash, identity: BatchIdentity) {
        let now = self.clock.now();
        let mut cache = self.lock();
        let number = cache.next_number;
        cache.next_number += 1;
        cache.by_hash.insert((hash, number), (identity, now));
        cache.by_age.insert(number, hash);
        while let Some((&oldest, &hash)) = cache.by_age.first_key_value() {
            let is_expired =
                cache.by_hash.get(&(hash, oldest)).is_none_or(|(_, at)| now.since(*at) > IDENTITY_TTL);
            if !is_expired && cache.by_age.len() <= MAX_IDENTITIES {
                return;
            }
            cache.remove(hash, oldest);
        }
    }

    fn lock(&self) -> MutexGuard<'_, IdentityCache> {
        self.cache.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Post in progress. Dropping it without [`settle`](Self::settle) caches its identity, for example when the sender disconnects.
pub(crate) struct RunningPost<'a> {
    unacknowledged: &'a UnacknowledgedPosts,
    key: Option<DedupKey>,
    pub(crate) identity: BatchIdentity,
    /// True if an equal post was sent with the same identity before.
    pub(crate) is_resumed: bool,
}

impl RunningPost<'_> {
    /// Ends the post without caching its identity. Call it if the post is acknowledged, or none of its events can be counted.
    pub(crate) fn settle(mut self) {
        self.key = None;
    }
}

impl Drop for RunningPost<'_> {
    fn drop(&mut self) {
        if let Some(key) = self.key.take() {
            self.unacknowledged.insert(key.hash(), self.identity);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
    use tidemark_model::data::block::ProducerId;

    #[derive(Default)]
    struct TestClock(AtomicI64);

    impl Clock for TestClock {
        fn now(&self) -> EventTime {
            EventTime::from_unix_ms(self.0.load(Ordering::Relaxed))
        }
    }

    struct TestPosts {
        clock: Arc<TestClock>,
        posts: UnacknowledgedPosts,
        next: AtomicU64,
    }

    impl TestPosts {
        fn new() -> Self {
            let clock = Arc::<TestClock>::default();
            Self { posts: UnacknowledgedPosts::new(clock.clone()), clock, next: AtomicU64::new(1) }
        }

        fn begin(&self, body: &'static str) -> RunningPost<'_> {
            let key = DedupKey::Body(Caller::Anyone, Bytes::from_static(body.as_bytes()));
            let new = || BatchIdentity {
                producer: ProducerId::from_u128(1),
                seq: self.next.fetch_add(1, Ordering::Relaxed),
                sealed_at: self.clock.now(),
            };
            self.posts.begin(key, new)
        }
    }

    #[test]
    fn a_repetition_resumes_the_identity_of_a_refused_post_until_one_is_acknowledged() {
        let test = TestPosts::new();
        let first = test.begin("a").identity;
        for _ in 0..3 {
            let again = test.begin("a");
            assert_eq!((again.identity, again.is_resumed), (first, true));
        }
        test.begin("a").settle();
        let next = test.begin("a");
        assert_eq!((next.identity.seq, next.is_resumed), (2, false), "the next one is a new post");
    }

    #[test]
    fn a_post_that_was_acknowledged_with_its_identity_is_not_resumed_again() {
        let test = TestPosts::new();
        let one = test.begin("a");
        let two = test.begin("a");
        let first = one.identity;
        let second = two.identity;
        drop((one, two));
        test.posts.forget(&DedupKey::Body(Caller::Anyone, Bytes::from_static(b"a")), first);
        let again = test.begin("a");
        assert_eq!((again.identity, test.begin("a").is_resumed), (second, false));
    }

    #[test]
    fn equal_posts_at_the_same_time_have_one_identity_each_and_resume_one_each() {
        let test = TestPosts::new();
        let one = test.begin("a");
        let two = test.begin("a");
        let mut first = [one.identity.seq, two.identity.seq];
        assert_ne!(first[0], first[1]);
        drop((one, two));
        let one = test.begin("a");
        let two = test.begin("a");
        let three = test.begin("a");
        let mut again = [one.identity.seq, two.identity.seq];
        first.sort_unstable();
        again.sort_unstable();
        assert_eq!((first, three.is_resumed), (again, false));
    }

    #[test]
    fn posts_with_another_body_or_key_are_different() {
        let test = TestPosts::new();
        drop(test.begin("a"));
        assert!(!test.begin("b").is_resumed);
        assert_ne!(PostHash::of_body(&Caller::Anyone, b"a"), PostHash::of_key(&Caller::Anyone, b"a"));
        assert!(test.begin("a").is_resumed);
    }

    #[test]
    fn identities_expire_after_an_hour_and_are_evicted_above_the_limit() {
        let test = TestPosts::new();
        drop(test.begin("a"));
        test.clock.0.store(3_600_001, Ordering::Relaxed);
        assert!(!test.begin("a").is_resumed);
        for number in 0..MAX_IDENTITIES as u128 + 10 {
            let hash = PostHash::of_body(&Caller::Anyone, &number.to_be_bytes());
            test.posts.insert(hash, test.begin("b").identity);
        }
        let cache = test.posts.lock();
        assert_eq!((cache.by_hash.len(), cache.by_age.len()), (MAX_IDENTITIES, MAX_IDENTITIES));
    }
}
