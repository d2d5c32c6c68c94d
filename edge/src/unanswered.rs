//! Posts without an id whose sender got no answer.
//!
//! Owns: recognising the retry of such a post, and the outcome of the first copy.
//! Does not own: posts with an id (`recent`).
//!
//! A disk may take longer than the time limit of a request. The sender then has to retry, although its events may be stored a moment later.
//! Without an id, the retry is recognised by its content. Each unanswered post matches one later post with the same content, so
//! intentionally equal posts still count.

use bytes::Bytes;
use sha2::{Digest as _, Sha256};
use std::collections::{BTreeMap, VecDeque};
use std::net::IpAddr;
use std::sync::atomic::{AtomicU8, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Limit for unanswered posts; the oldest ones are evicted.
const MAX_LATE: usize = 10_000;
/// Retention of an unanswered post. An equal post that arrives later counts as a new one.
const REMEMBERED_FOR: Duration = Duration::from_secs(600);

const OPEN: u8 = 0;
const COUNTED: u8 = 1;
const NOT_COUNTED: u8 = 2;

/// Outcome of a post, which may be known only after its request has ended.
#[derive(Clone, Debug, Default)]
pub(crate) struct PostOutcome(Arc<AtomicU8>);

impl PostOutcome {
    pub(crate) fn set(&self, counted: bool) {
        self.0.store(if counted { COUNTED } else { NOT_COUNTED }, Ordering::Release);
    }
}

/// Content that identifies a post without an id.
#[derive(Clone, Debug)]
pub(crate) struct PostContent {
    pub(crate) address: IpAddr,
    pub(crate) agent: Bytes,
    pub(crate) body: Bytes,
}

type Hash = [u8; 32];

impl PostContent {
    fn hash(&self) -> Hash {
        let Self { address, agent, body } = self;
        let head = format!("{address} {} ", agent.len());
        Sha256::new().chain_update(head).chain_update(agent).chain_update(body).finalize().into()
    }
}

/// Outcome of an earlier equal post whose sender got no answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EarlierPost {
    /// There is no such post, or it does not count.
    Nothing,
    /// The earlier post counts, so this one is its retry.
    Counted,
    /// The events of the earlier post are still being stored.
    InProgress,
}

/// Unanswered posts of the last minutes.
#[derive(Debug, Default)]
pub(crate) struct UnansweredPosts(Mutex<PostIndex>);

#[derive(Debug, Default)]
struct PostIndex {
    by_hash: BTreeMap<Hash, VecDeque<(PostOutcome, Instant)>>,
    order: VecDeque<Hash>,
}

impl PostIndex {
    fn take_first(&mut self, hash: &Hash) {
        if let Some(equal) = self.by_hash.get_mut(hash) {
            equal.pop_front();
            if equal.is_empty() {
                self.by_hash.remove(hash);
            }
        }
    }
}

impl UnansweredPosts {
    /// Looks up an unanswered post with the same content, and removes it if its outcome is known.
    pub(crate) fn earlier(&self, content: &PostContent) -> EarlierPost {
        // Hashing takes time, and usually there are no unanswered posts.
        if self.lock().by_hash.is_empty() {
            return EarlierPost::Nothing;
        }
        let hash = content.hash();
        let mut posts = self.lock();
        loop {
            let Some((outcome, at)) = posts.by_hash.get(&hash).and_then(VecDeque::front) else {
                return EarlierPost::Nothing;
            };
            let outcome = outcome.0.load(Ordering::Acquire);
            let is_over = at.elapsed() > REMEMBERED_FOR;
            if outcome == OPEN && !is_over {
                return EarlierPost::InProgress;
            }
            posts.take_first(&hash);
            if outcome == COUNTED && !is_over {
                return EarlierPost::Counted;
            }
        }
    }

    /// Starts a post. It is stored as unanswered when the returned guard is dropped, unless [`PostGuard::answered`] was called.
    pub(crate) fn begin(&self, content: PostContent) -> PostGuard<'_> {
        PostGuard { posts: self, content: Some(content), outcome: PostOutcome::default() }
    }

    fn remember(&self, hash: Hash, outcome: PostOutcome) {
        let mut posts = self.lock();
        posts.by_hash.entry(hash).or_default().push_back((outcome, Instant::now()));
        posts.order.push_back(hash);
        while posts.order.len() > MAX_LATE {
            if let Some(oldest) = posts.order.pop_front() {
                posts.take_first(&oldest);
            }
        }
    }

    fn lock(&self) -> MutexGuard<'_, PostIndex> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Guard of a post whose sender waits for an answer.
#[derive(Debug)]
pub(crate) struct PostGuard<'a> {
    posts: &'a UnansweredPosts,
    content: Option<PostContent>,
    outcome: PostOutcome,
}

impl PostGuard<'_> {
    pub(crate) fn outcome(&self) -> PostOutcome {
        self.outcome.clone()
    }

    /// Records that the sender got the outcome of the post.
    pub(crate) fn answered(mut self) {
        self.content = None;
    }
}

impl Drop for PostGuard<'_> {
    fn drop(&mut self) {
        if let Some(content) = self.content.take() {
            self.posts.remember(content.hash(), self.outcome.clone());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::Ipv4Addr;

    fn content(body: &'static str) -> PostContent {
        let body = Bytes::from_static(body.as_bytes());
        PostContent { address: Ipv4Addr::LOCALHOST.into(), agent: Bytes::new(), body }
    }

    #[test]
    fn a_retry_takes_the_outcome_of_the_unanswered_post_and_the_next_equal_post_is_new() {
        let posts = UnansweredPosts::default();
        let unanswered = posts.begin(content("a"));
        let outcome = unanswered.outcome();
        assert_eq!(posts.earlier(&content("a")), EarlierPost::Nothing, "the first request is still open");
        drop(unanswered);
        assert_eq!(posts.earlier(&content("a")), EarlierPost::InProgress);
        assert_eq!(posts.earlier(&content("b")), EarlierPost::Nothing);
        outcome.set(true);
        assert_eq!(posts.earlier(&content("a")), EarlierPost::Counted);
        assert_eq!(posts.earlier(&content("a")), EarlierPost::Nothing);
    }

    #[test]
    fn a_post_that_did_not_count_or_was_answered_has_no_retry() {
        let posts = UnansweredPosts::default();
        let lost = posts.begin(content("a"));
        lost.outcome().set(false);
        drop(lost);
        let answered = posts.begin(content("a"));
        answered.outcome().set(true);
        answered.answered();
        assert_eq!(posts.earlier(&content("a")), EarlierPost::Nothing);
    }

    #[test]
    fn the_oldest_posts_are_evicted() {
        let posts = UnansweredPosts::default();
        for number in 0..MAX_LATE as u64 + 5 {
            let mut hash = [0; 32];
            hash[..8].copy_from_slice(&number.to_le_bytes());
            posts.remember(hash, PostOutcome::default());
        }
        let posts = posts.lock();
        assert_eq!((posts.by_hash.len(), posts.order.len()), (MAX_LATE, MAX_LATE));
    }
}
