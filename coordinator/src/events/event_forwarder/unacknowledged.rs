//! Cache of the identities of posts that were sent but not acknowledged.
//!
//! A refused post may be counted in part: its events go to several shards, and one of these may be overloaded. The sender repeats the
//! body after `Retry-After`, but does not know the identity. With a new identity, the counted part would count again.
//!
//! Invariants:
//! * An identity belongs to one running post, or is cached once. Equal posts that run at the same time have different identities.
//! * The number of equal posts that count equals the number of acknowledgements, because a resumed post replaces the refused one.

use super::identity::BatchIdentity;
use bytes::Bytes;
use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::cluster::quota::fair_tables::FairTables;
use tidemark_model::data::blocks::derived_id::DerivedId;
use tidemark_model::data::events::post::recent::{PostHash, RecentPosts};
use tidemark_model::data::time::Clock;
use tidemark_server::access::Caller;

/// Maximum number of cached identities. Each takes about 200 bytes. Each sender has a protected share.
const MAX_IDENTITIES: usize = 65_536;
/// Time for which an identity is cached. A sender repeats a post within seconds or minutes. A post with the same content much later is a new
/// one, and has its own seal time.
const IDENTITY_TTL: Duration = Duration::from_secs(3600);

/// Key by which repeated posts are recognized. A body is hashed only if needed.
#[derive(Clone, Debug)]
pub(crate) enum DedupKey {
    /// Sender and body.
    Body(Caller, Bytes),
    Key(IdempotencyKey),
}

#[derive(Clone, Debug)]
pub(crate) struct IdempotencyKey {
    sender: String,
    id: DerivedId,
    /// Includes the first site, so that a post does not resume the seal time of another site with the same key.
    hash: PostHash,
}

impl IdempotencyKey {
    pub(super) fn block_id(&self) -> DerivedId {
        self.id
    }
}

impl DedupKey {
    /// Returns the key of a post with an idempotency key.
    pub(crate) fn of_key(caller: &Caller, key: &[u8], first_site: &[u8]) -> Self {
        let sender = sender(caller);
        let id = PostHash::of_key(sender.as_bytes(), key).block_id();
        let hash = PostHash::of_key(sender.as_bytes(), &[first_site, key].join(&0_u8));
        Self::Key(IdempotencyKey { sender, id, hash })
    }

    fn sender(&self) -> String {
        match self {
            Self::Body(caller, _) => sender(caller),
            Self::Key(key) => key.sender.clone(),
        }
    }

    fn hash(&self) -> PostHash {
        match self {
            Self::Body(caller, body) => PostHash::of_body(sender(caller).as_bytes(), body),
            Self::Key(key) => key.hash,
        }
    }
}

fn sender(caller: &Caller) -> String {
    match caller {
        Caller::Token(grant) => grant.id.to_string(),
        Caller::Anyone | Caller::Member | Caller::Unauthenticated | Caller::Link(_) => String::new(),
    }
}

pub(crate) struct UnacknowledgedPosts {
    clock: Arc<dyn Clock>,
    identities: Mutex<FairTables<RecentPosts<BatchIdentity>>>,
}

impl UnacknowledgedPosts {
    pub(crate) fn new(clock: Arc<dyn Clock>) -> Self {
        let identities = FairTables::new(MAX_IDENTITIES, || RecentPosts::new(MAX_IDENTITIES, IDENTITY_TTL));
        Self { clock, identities: Mutex::new(identities) }
    }

    /// Begins a post with the identity of an equal one that was not acknowledged, or with a new one.
    pub(crate) fn begin(&self, key: DedupKey, new: impl FnOnce() -> BatchIdentity) -> RunningPost<'_> {
        let resumed = self.take(&key, |_| true);
        let is_resumed = resumed.is_some();
        let identity = resumed.unwrap_or_else(new);
        RunningPost { unacknowledged: self, key: Some(key), identity, is_resumed }
    }

    /// Removes a post that was acknowledged with an identity from its caller.
    pub(crate) fn forget(&self, key: &DedupKey, identity: BatchIdentity) {
        self.take(key, |cached| *cached == identity);
    }

    fn take(&self, key: &DedupKey, matches: impl Fn(&BatchIdentity) -> bool) -> Option<BatchIdentity> {
        let sender = key.sender();
        // Hashing takes time, and the cache is mostly empty.
        if self.lock().update(&sender, |posts| posts.is_empty()) {
            return None;
        }
        let hash = key.hash();
        self.lock().update(&sender, |posts| posts.take(hash, self.clock.now(), matches))
    }

    fn lock(&self) -> MutexGuard<'_, FairTables<RecentPosts<BatchIdentity>>> {
        self.identities.lock()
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
            let hash = key.hash();
            let now = self.unacknowledged.clock.now();
            self.unacknowledged.lock().update(&key.sender(), |posts| posts.insert(hash, self.identity, now));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicI64, AtomicU64, Ordering};
    use tidemark_model::data::blocks::block::ProducerId;
    use tidemark_model::data::time::EventTime;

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
    fn posts_with_another_body_are_different() {
        let test = TestPosts::new();
        drop(test.begin("a"));
        assert!(!test.begin("b").is_resumed);
        assert!(test.begin("a").is_resumed);
    }

    #[test]
    fn a_key_resumes_only_a_post_of_the_same_site() {
        let test = TestPosts::new();
        let identity = test.begin("a").identity;
        let resumed = ["a.example", "b.example", "a.example"].map(|site| {
            test.posts
                .begin(DedupKey::of_key(&Caller::Anyone, b"key", site.as_bytes()), || identity)
                .is_resumed
        });
        assert_eq!(resumed, [false, false, true]);
    }

    #[test]
    fn identities_expire_after_an_hour() {
        let test = TestPosts::new();
        drop(test.begin("a"));
        test.clock.0.store(3_600_001, Ordering::Relaxed);
        assert!(!test.begin("a").is_resumed);
    }

    #[test]
    fn a_flood_of_another_sender_evicts_no_identity() {
        let test = TestPosts::new();
        let identity = test.begin("a").identity;
        for number in 0..MAX_IDENTITIES {
            let key = IdempotencyKey {
                id: DerivedId::of_keyed_request(0),
                sender: "b".to_owned(),
                hash: PostHash::of_key(b"b", &number.to_le_bytes()),
            };
            drop(test.posts.begin(DedupKey::Key(key), || identity));
        }
        assert!(test.begin("a").is_resumed);
    }
}
