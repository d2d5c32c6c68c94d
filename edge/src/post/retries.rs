//! Retries of posts, which count once.
//!
//! A post with an id is remembered in any case, because a browser may lose the reply. A post without one is recognised by its content, and
//! only if its sender got no answer: a disk may take longer than the time limit of a request, and store the events a moment later.
//!
//! Ids outlast a clean restart. After a crash and at other edges they are known through the nodes (`intake::other_edges`).

use super::{PostedEvent, UnreadableEvent};
use crate::visits::budget::{RETRY_WINDOW, Share};
use crate::visits::restart::{restore_tables, save_tables};
use bytes::Bytes;
use parking_lot::Mutex;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tidemark_model::cluster::quota::fair_tables::{Evictions, FairTables};
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::events::post::recent::{PostHash, RecentPosts};
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::visits::{Packer, Unpacker};

/// Limit of one site. All sites have twice as much, because `FairTables` protects half for quiet ones.
const MAX_UNANSWERED: usize = 10_000;
/// Time after which an equal post without an id is a new one.
const UNANSWERED_TTL: Duration = Duration::from_secs(600);

/// Time and rules by which a post was judged.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Arrival {
    pub(crate) now: EventTime,
    pub(crate) times: TimeRules,
}

#[derive(Debug)]
struct AttemptState {
    arrival: Arrival,
    /// True if the events count. It may be set after the request has ended.
    counts: OnceLock<bool>,
}

type Outcome = Arc<AttemptState>;
type PostsBySite = FairTables<RecentPosts<Outcome>>;

/// Sets the outcome of a post. If it is dropped unused, the events do not count.
#[derive(Debug)]
pub(crate) struct OutcomeSender {
    outcome: Outcome,
    post_id: Option<u64>,
}

impl OutcomeSender {
    /// Makes the id for other edges depend on the events. Servers with an edge each may count their posts with the same numbers.
    pub(crate) fn with_events(mut self, events: &[Result<PostedEvent<'_>, UnreadableEvent>]) -> Self {
        self.post_id =
            self.post_id.map(|id| events.iter().flatten().fold(id, |hash, event| event.content_hash(hash)));
        self
    }

    /// Returns the short form of the id, by which other edges know the post.
    pub(crate) fn post_id(&self) -> Option<u64> {
        self.post_id
    }

    pub(crate) fn counts(self) {
        _ = self.outcome.counts.set(true);
    }
}

impl Drop for OutcomeSender {
    fn drop(&mut self) {
        _ = self.outcome.counts.set(false);
    }
}

/// Key by which a retry is recognised.
#[derive(Debug)]
pub(crate) enum PostKey {
    Id(PostHash),
    /// Hashed only if needed.
    Content {
        sender: Vec<u8>,
        body: Bytes,
    },
    /// A request without an id and a body, such as that of a pixel.
    None,
}

/// Earlier attempt of a post.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Earlier {
    Counted(Arrival),
    /// Its events are still being stored.
    InProgress,
}

#[derive(Debug)]
pub(crate) struct Retries {
    with_id: Mutex<PostsBySite>,
    spare_ids: usize,
    /// Apart from the others, so that a flood of ids does not evict them.
    unanswered: Mutex<PostsBySite>,
}

#[cfg(test)]
impl Default for Retries {
    fn default() -> Self {
        Self::new(crate::visits::budget::MemoryBudget::default().own_ids)
    }
}

impl Retries {
    pub(crate) fn new(ids: Share) -> Self {
        let with_id = FairTables::new(ids.limit, || RecentPosts::new(usize::MAX, Duration::MAX));
        Self {
            with_id: Mutex::new(with_id.largest_first()),
            spare_ids: ids.spare,
            unanswered: Mutex::new(FairTables::new(2 * MAX_UNANSWERED, || {
                RecentPosts::new(MAX_UNANSWERED, UNANSWERED_TTL)
            })),
        }
    }

    /// Trims the ids for which no retry is due. Returns the evictions since the last call.
    pub(crate) fn forget_old(&self, now: EventTime) -> Evictions {
        let mut by_site = self.with_id.lock();
        by_site.trim(self.spare_ids, |posts, most| posts.forget_before(now.minus(RETRY_WINDOW), most));
        by_site.take_evictions()
    }

    /// Begins an attempt.
    ///
    /// # Errors
    /// If an earlier attempt counts, or may count.
    pub(crate) fn begin(
        &self,
        site: &str,
        key: PostKey,
        arrival: Arrival,
    ) -> Result<(Attempt<'_>, OutcomeSender), Earlier> {
        let now = arrival.now;
        let outcome = Arc::new(AttemptState { arrival, counts: OnceLock::new() });
        match &key {
            PostKey::Id(hash) => self.with_id.lock().update(site, |posts| {
                let checked = check_earlier(posts, *hash, now);
                // The reply to a retry may be lost as well, so each attempt renews the id.
                let earlier = if checked.is_err() { posts.take(*hash, now, |_| true) } else { None };
                posts.insert(*hash, earlier.unwrap_or_else(|| Arc::clone(&outcome)), now);
                checked
            })?,
            PostKey::Content { sender, body }
                if self.unanswered.lock().update(site, |posts| !posts.is_empty()) =>
            {
                let hash = PostHash::of_body(sender, body);
                self.unanswered.lock().update(site, |posts| {
                    // An unanswered post has one retry. The next equal post is a new one.
                    if let Some(earlier) =
                        posts.take(hash, now, |earlier| earlier.counts.get() == Some(&true))
                    {
                        return Err(Earlier::Counted(earlier.arrival));
                    }
                    // A post that has counted just now is left for the next retry.
                    check_earlier(posts, hash, now).map_err(|_| Earlier::InProgress)
                })?;
            }
            PostKey::Content { .. } | PostKey::None => {}
        }
        let post_id = if let PostKey::Id(hash) = &key {
            Some(u128::from_le_bytes(hash.to_bytes()) as u64)
        } else {
            None
        };
        Ok((
            Attempt { retries: self, site: site.to_owned(), key, outcome: Arc::clone(&outcome) },
            OutcomeSender { outcome, post_id },
        ))
    }

    /// Writes the ids of the posts that count.
    pub(crate) fn save(&self, out: &mut Packer) {
        save_tables(&self.with_id.lock(), out, |posts: &RecentPosts<Outcome>, out| {
            for (hash, outcome) in posts.iter().filter(|(_, outcome)| outcome.counts.get() == Some(&true)) {
                let Arrival { now, times } = outcome.arrival;
                out.flag(true);
                out.bytes(&hash.to_bytes());
                out.signed(now.as_unix_ms());
                out.number(times.accept_late.as_secs());
                out.number(times.accept_old.as_secs());
            }
            out.flag(false);
        });
    }

    pub(crate) fn restore(&self, input: &mut Unpacker<'_>) -> Option<()> {
        restore_tables(&mut self.with_id.lock(), input, |posts: &mut RecentPosts<Outcome>, input| {
            while input.flag()? {
                let hash = PostHash::from_bytes(input.bytes()?.try_into().ok()?);
                let now = EventTime::from_unix_ms(input.signed()?);
                let [accept_late, accept_old] = [input.number()?, input.number()?].map(Duration::from_secs);
                let arrival = Arrival { now, times: TimeRules { accept_late, accept_old } };
                posts.insert(hash, Arc::new(AttemptState { arrival, counts: true.into() }), now);
            }
            Some(())
        })
    }

    /// Returns the attempt for a retry of a post that counts. Its sender may miss this confirmation as well.
    pub(crate) fn repeat(&self, site: &str, key: PostKey, arrival: Arrival) -> Attempt<'_> {
        Attempt {
            retries: self,
            site: site.to_owned(),
            key,
            outcome: Arc::new(AttemptState { arrival, counts: true.into() }),
        }
    }
}

/// Forgets the attempts of a post that do not count, and fails if there is another one.
fn check_earlier(posts: &mut RecentPosts<Outcome>, hash: PostHash, now: EventTime) -> Result<(), Earlier> {
    if posts.get(hash, now).next().is_none() {
        return Ok(());
    }
    while posts.take(hash, now, |earlier| earlier.counts.get() == Some(&false)).is_some() {}
    match posts.get(hash, now).next() {
        None => Ok(()),
        Some(earlier) if earlier.counts.get() == Some(&true) => Err(Earlier::Counted(earlier.arrival)),
        Some(_) => Err(Earlier::InProgress),
    }
}

/// Post whose sender waits. If it is dropped before [`succeed`](Self::succeed) while its events may count, a retry is expected.
#[derive(Debug)]
pub(crate) struct Attempt<'a> {
    retries: &'a Retries,
    site: String,
    key: PostKey,
    outcome: Outcome,
}

impl Attempt<'_> {
    /// Records that the sender gets a confirmation.
    pub(crate) fn succeed(mut self) {
        self.key = PostKey::None;
    }
}

impl Drop for Attempt<'_> {
    fn drop(&mut self) {
        if let PostKey::Content { sender, body } = &self.key
            && self.outcome.counts.get() != Some(&false)
        {
            let hash = PostHash::of_body(sender, body);
            self.retries.unanswered.lock().update(&self.site, |posts| {
                posts.insert(hash, Arc::clone(&self.outcome), self.outcome.arrival.now)
            });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Arrival = Arrival { now: EventTime::from_unix_ms(1_000), times: TimeRules::ANY_AGE };

    fn id(id: &str) -> PostKey {
        PostKey::Id(PostHash::of_key(b"a.example", id.as_bytes()))
    }

    fn content(body: &'static str) -> PostKey {
        PostKey::Content { sender: Vec::new(), body: body.into() }
    }

    /// Returns the earlier attempt of a post. If there is none, the post does not count.
    fn earlier(retries: &Retries, key: PostKey) -> Option<Earlier> {
        retries.begin("a.example", key, NOW).map(|(_attempt, outcome)| drop(outcome)).err()
    }

    #[test]
    fn a_retry_with_an_id_is_known_if_the_first_attempt_counts_and_new_otherwise() {
        let retries = Retries::default();
        let (attempt, outcome) = retries.begin("a.example", id("1"), NOW).unwrap();
        assert_eq!(earlier(&retries, id("1")), Some(Earlier::InProgress));
        outcome.counts();
        attempt.succeed();
        assert_eq!(
            [earlier(&retries, id("1")), earlier(&retries, id("1"))],
            [Some(Earlier::Counted(NOW)); 2]
        );
        assert_eq!([earlier(&retries, id("2")), earlier(&retries, id("2"))], [None; 2]);
    }

    #[test]
    fn a_retry_takes_the_outcome_of_the_unanswered_post_and_the_next_equal_post_is_new() {
        let retries = Retries::default();
        let (attempt, outcome) = retries.begin("a.example", content("a"), NOW).unwrap();
        assert_eq!(earlier(&retries, content("a")), None, "the first request is still open");
        drop(attempt);
        assert_eq!(earlier(&retries, content("a")), Some(Earlier::InProgress));
        assert_eq!(earlier(&retries, content("b")), None);
        outcome.counts();
        assert_eq!(
            [earlier(&retries, content("a")), earlier(&retries, content("a"))],
            [Some(Earlier::Counted(NOW)), None]
        );
    }

    #[test]
    fn a_post_that_did_not_count_or_was_answered_has_no_retry() {
        let retries = Retries::default();
        let (lost, outcome) = retries.begin("a.example", content("a"), NOW).unwrap();
        drop(lost);
        drop(outcome);
        let (answered, outcome) = retries.begin("a.example", content("a"), NOW).unwrap();
        outcome.counts();
        answered.succeed();
        assert!(retries.begin("a.example", content("a"), NOW).is_ok());
    }

    /// Sends posts with these ids. Returns the number of those that count.
    fn post(retries: &Retries, site: &str, ids: std::ops::Range<u32>, now: EventTime) -> usize {
        let mut counted = 0;
        for number in ids {
            if let Ok((_, outcome)) = retries.begin(site, id(&number.to_string()), Arrival { now, ..NOW }) {
                outcome.counts();
                counted += 1;
            }
        }
        counted
    }

    #[test]
    fn a_flood_of_ids_evicts_only_those_of_its_site_and_is_reported() {
        let retries = Retries::new(Share { limit: 100, spare: 25 });
        let later = NOW.now.plus(Duration::from_secs(1));
        post(&retries, "smaller", 0..40, NOW.now);
        post(&retries, "busy", 0..60, later);
        assert_eq!(retries.forget_old(later).entries, 0);
        post(&retries, "busy", 60..61, later);
        assert_eq!(retries.forget_old(later), Evictions { entries: 8, owner: "busy".to_owned() });
        post(&retries, "busy", 61..1_000, later);
        assert_eq!([post(&retries, "smaller", 0..40, later), post(&retries, "busy", 0..1, later)], [0, 1]);
    }

    #[test]
    fn an_id_stays_while_retries_come_and_then_only_in_the_spare_memory() {
        let retries = Retries::new(Share { limit: 100, spare: 20 });
        post(&retries, "quiet", 0..5, NOW.now);
        post(&retries, "busy", 0..90, NOW.now);
        let mut now = NOW.now;
        for _ in 0..3 {
            now = now.plus(RETRY_WINDOW);
            retries.forget_old(now);
            assert_eq!(post(&retries, "busy", 0..90, now), 0);
        }
        now = now.plus(RETRY_WINDOW + Duration::from_millis(1));
        assert_eq!(retries.forget_old(now).entries, 0);
        assert_eq!([post(&retries, "quiet", 0..5, now), post(&retries, "busy", 0..90, now)], [0, 75]);
    }
}
