//! Memory of recent posts, by which coordinators and edges recognise a retry.
//!
//! Equal posts have an entry each, oldest first. So each entry matches one retry, and posts that are equal on purpose all count.

use crate::cluster::quota::fair_tables::FairTable;
use crate::data::blocks::derived_id::DerivedId;
use crate::data::time::EventTime;
use sha2::{Digest as _, Sha256};
use smallvec::SmallVec;
use std::collections::{BTreeMap, HashMap};
use std::hash::{BuildHasherDefault, DefaultHasher};
use std::time::Duration;

/// Identity of a post: 128 bits of a hash of its sender, and of its idempotency key or body.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct PostHash([u8; 16]);

impl PostHash {
    /// Hashes a post without an idempotency key. `sender` has no zero byte.
    pub fn of_body(sender: &[u8], body: &[u8]) -> Self {
        Self::of(b"body", sender, body)
    }

    /// Hashes a post with an idempotency key. `sender` has no zero byte.
    pub fn of_key(sender: &[u8], key: &[u8]) -> Self {
        Self::of(b"idempotency key", sender, key)
    }

    fn of(kind: &[u8], sender: &[u8], content: &[u8]) -> Self {
        let mut hash = Sha256::new();
        for part in [kind, b"\0", sender, b"\0", content] {
            hash.update(part);
        }
        let hash = hash.finalize();
        Self(std::array::from_fn(|at| hash[at]))
    }

    /// Returns the bits.
    pub const fn to_bytes(self) -> [u8; 16] {
        self.0
    }

    /// Returns the hash with these bits.
    pub const fn from_bytes(bytes: [u8; 16]) -> Self {
        Self(bytes)
    }

    /// Returns the identity of the post's blocks, which is the same on all members and in all releases.
    pub const fn block_id(self) -> DerivedId {
        DerivedId::of_keyed_request(u128::from_be_bytes(self.0))
    }
}

/// Returns the key in the value of an `Idempotency-Key`, without the quotation marks that the standard of the header requires.
pub fn idempotency_key(header: &[u8]) -> &[u8] {
    let text = header.trim_ascii();
    text.strip_prefix(b"\"").and_then(|text| text.strip_suffix(b"\"")).unwrap_or(text)
}

/// Values by post, for a limited time. Above the capacity the oldest are evicted.
#[derive(Debug)]
pub struct RecentPosts<T> {
    capacity: usize,
    ttl: Duration,
    by_hash: HashMap<PostHash, EqualPosts<T>, BuildHasherDefault<DefaultHasher>>,
    /// Post and time of each insertion, by its number.
    by_age: BTreeMap<u64, (PostHash, EventTime)>,
    next_number: u64,
}

/// Values of equal posts with the numbers of their insertions, oldest first. Never empty.
type EqualPosts<T> = SmallVec<(u64, T), 1>;

impl<T> RecentPosts<T> {
    /// Creates an empty memory.
    pub const fn new(capacity: usize, ttl: Duration) -> Self {
        Self {
            capacity,
            ttl,
            by_hash: HashMap::with_hasher(BuildHasherDefault::new()),
            by_age: BTreeMap::new(),
            next_number: 0,
        }
    }

    /// Returns true if there is no entry, so that the caller need not hash a body.
    pub fn is_empty(&self) -> bool {
        self.by_age.is_empty()
    }

    /// Returns all entries, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = (PostHash, &T)> {
        self.by_age.iter().filter_map(|(number, (hash, _))| {
            let (_, value) = self.by_hash.get(hash)?.iter().find(|(other, _)| other == number)?;
            Some((*hash, value))
        })
    }

    /// Adds an entry behind those of equal posts.
    pub fn insert(&mut self, hash: PostHash, value: T, now: EventTime) {
        self.by_hash.entry(hash).or_default().push((self.next_number, value));
        self.by_age.insert(self.next_number, (hash, now));
        self.next_number += 1;
        self.evict(now);
    }

    /// Returns the values of equal posts, oldest first.
    pub fn get(&mut self, hash: PostHash, now: EventTime) -> impl Iterator<Item = &T> {
        self.evict(now);
        self.by_hash.get(&hash).into_iter().flatten().map(|(_, value)| value)
    }

    /// Removes and returns the oldest value of an equal post that matches.
    pub fn take(&mut self, hash: PostHash, now: EventTime, matches: impl Fn(&T) -> bool) -> Option<T> {
        self.evict(now);
        self.remove_oldest(hash, matches)
    }

    /// Removes up to `most` of the entries from before a time, oldest first.
    pub fn forget_before(&mut self, time: EventTime, most: usize) {
        for _ in 0..most {
            let Some(&(hash, _)) = self.by_age.values().next().filter(|(_, inserted)| *inserted < time)
            else {
                break;
            };
            self.remove_oldest(hash, |_| true);
        }
        self.by_hash.shrink_to(4 * self.by_hash.len());
    }

    fn evict(&mut self, now: EventTime) {
        while let Some((_, &(hash, inserted))) = self.by_age.first_key_value()
            && (now.since(inserted) > self.ttl || self.by_age.len() > self.capacity)
        {
            let evicted = self.remove_oldest(hash, |_| true);
            assert!(evicted.is_some(), "both maps have every entry");
        }
    }

    fn remove_oldest(&mut self, hash: PostHash, matches: impl Fn(&T) -> bool) -> Option<T> {
        let equal = self.by_hash.get_mut(&hash)?;
        let (number, value) = equal.remove(equal.iter().position(|(_, value)| matches(value))?);
        if equal.is_empty() {
            self.by_hash.remove(&hash);
        }
        self.by_age.remove(&number);
        Some(value)
    }
}

impl<T> FairTable for RecentPosts<T> {
    fn size(&self) -> usize {
        self.by_age.len()
    }

    fn oldest(&self) -> Option<EventTime> {
        self.by_age.first_key_value().map(|(_, &(_, inserted))| inserted)
    }

    fn make_room(&mut self) {
        const MAX_EVICTED: usize = 32;
        self.forget_before(EventTime::from_unix_ms(i64::MAX), self.size().div_ceil(8).min(MAX_EVICTED));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: EventTime = EventTime::from_unix_ms(1_000);
    const HOUR: Duration = Duration::from_secs(3600);

    fn post(number: u32) -> PostHash {
        PostHash::of_body(b"", &number.to_be_bytes())
    }

    #[test]
    fn a_hash_depends_on_sender_kind_and_content() {
        let hashes = [
            PostHash::of_key(b"a", b"x"),
            PostHash::of_body(b"a", b"x"),
            PostHash::of_key(b"b", b"x"),
            PostHash::of_key(b"", b"ax"),
        ];
        assert_eq!(std::collections::BTreeSet::from(hashes).len(), 4);
    }

    #[test]
    fn the_blocks_of_a_key_keep_their_stored_identity() {
        assert_eq!(
            PostHash::of_key(b"", b"order 1").block_id(),
            DerivedId::of_keyed_request(0xfc18_6951_8caf_872e_56a4_02da_8bdd_4bdd)
        );
    }

    #[test]
    fn equal_posts_have_an_entry_each() {
        let mut posts = RecentPosts::new(10, HOUR);
        for value in ["first", "second", "third"] {
            posts.insert(post(1), value, NOW);
        }
        assert_eq!(posts.take(post(2), NOW, |_| true), None);
        assert_eq!(posts.take(post(1), NOW, |value| *value == "second"), Some("second"));
        assert_eq!(posts.take(post(1), NOW, |_| true), Some("first"));
        assert_eq!(posts.get(post(1), NOW).collect::<Vec<_>>(), [&"third"]);
    }

    #[test]
    fn entries_expire_and_the_oldest_are_evicted() {
        let mut posts = RecentPosts::new(3, HOUR);
        for number in 0..100 {
            posts.insert(post(number), number, NOW);
        }
        assert_eq!((posts.by_hash.len(), posts.by_age.len()), (3, 3));
        assert_eq!(posts.get(post(96), NOW).next(), None);
        assert_eq!(posts.get(post(97), NOW.plus(HOUR)).next(), Some(&97));
        assert_eq!(posts.get(post(97), NOW.plus(HOUR + Duration::from_millis(1))).next(), None);
        assert!(posts.is_empty());
    }
}
