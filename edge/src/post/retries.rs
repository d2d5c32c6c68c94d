//! Retries of posts, which count once.
//!
//! A post with an id is remembered in any case, because a browser may lose the reply. A post without one is recognised by its content, and
//! only if its sender got no answer: a disk may take longer than the time limit of a request, and store the events a moment later.
//!
//! The ids are part of the [memory of readers](crate::readers), so they outlast a crash, and the site's next edge has them.

use super::{PostedEvent, UnreadableEvent};
use crate::visits::budget::{RETRY_WINDOW, Share};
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

/// Tells posts with the same id apart. Servers with an edge each may count their posts with the same numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct PostSender {
    /// Edge that got the post from its sender; 0 stands for any.
    edge: u64,
    /// Hash of the fields that a retry repeats.
    events: u64,
}

impl PostSender {
    pub(crate) fn new(edge: u64, events: &[Result<PostedEvent<'_>, UnreadableEvent>]) -> Self {
        Self { edge, events: events.iter().flatten().fold(0, |hash, event| event.content_hash(hash)) }
    }

    const fn may_be(self, other: Self) -> bool {
        self.edge == other.edge || self.edge == 0 || self.events == other.events
    }
}

/// Post with an id that counts.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CountedPost {
    id: PostHash,
    arrival: Arrival,
    sender: PostSender,
}

impl CountedPost {
    pub(crate) fn pack(&self, out: &mut Packer) {
        let Arrival { now, times } = self.arrival;
        out.bytes(&self.id.to_bytes());
        out.signed(now.as_unix_ms());
        out.number(times.accept_late.as_secs());
        out.number(times.accept_old.as_secs());
        out.number(self.sender.edge);
        out.number(self.sender.events);
    }

    pub(crate) fn unpack(input: &mut Unpacker<'_>) -> Option<Self> {
        let post = Self::unpack_without_sender(input)?;
        Some(Self { sender: PostSender { edge: input.number()?, events: input.number()? }, ..post })
    }

    pub(crate) fn unpack_without_sender(input: &mut Unpacker<'_>) -> Option<Self> {
        let id = PostHash::from_bytes(input.bytes()?.try_into().ok()?);
        let now = EventTime::from_unix_ms(input.signed()?);
        let [accept_late, accept_old] = [input.number()?, input.number()?].map(Duration::from_secs);
        let arrival = Arrival { now, times: TimeRules { accept_late, accept_old } };
        Some(Self { id, arrival, sender: PostSender::default() })
    }
}

#[derive(Debug)]
struct AttemptState {
    arrival: Arrival,
    sender: PostSender,
    /// True if the events count. It may be set after the request has ended.
    counts: OnceLock<bool>,
}

impl AttemptState {
    fn counted(arrival: Arrival, sender: PostSender) -> Outcome {
        Arc::new(Self { arrival, sender, counts: true.into() })
    }

    const fn as_counted(&self, id: PostHash) -> CountedPost {
        CountedPost { id, arrival: self.arrival, sender: self.sender }
    }
}

type Outcome = Arc<AttemptState>;
type PostsBySite = FairTables<RecentPosts<Outcome>>;

/// Sets the outcome of a post. If it is dropped unused, the events do not count.
#[derive(Debug)]
pub(crate) struct OutcomeSender {
    outcome: Outcome,
    id: Option<PostHash>,
}

impl OutcomeSender {
    /// Returns the entry that the post has once it counts, if it has an id.
    pub(crate) fn as_counted(&self) -> Option<CountedPost> {
        Some(self.outcome.as_counted(self.id?))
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
    Id(PostHash, PostSender),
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
        Self::new(crate::visits::budget::MemoryBudget::default().post_ids)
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
        let (id, sender) = match key {
            PostKey::Id(hash, sender) => (Some(hash), sender),
            PostKey::Content { .. } | PostKey::None => (None, PostSender::default()),
        };
        let outcome = Arc::new(AttemptState { arrival, sender, counts: OnceLock::new() });
        match &key {
            PostKey::Id(hash, _) => self.with_id.lock().update(site, |posts| {
                let checked = check_earlier(posts, *hash, sender, now);
                // The reply to a retry may be lost as well, so each attempt renews the id.
                let earlier = if checked.is_err() {
                    posts.take(*hash, now, |earlier| earlier.sender.may_be(sender))
                } else {
                    None
                };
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
                    check_earlier(posts, hash, PostSender::default(), now).map_err(|_| Earlier::InProgress)
                })?;
            }
            PostKey::Content { .. } | PostKey::None => {}
        }
        Ok((
            Attempt { retries: self, site: site.to_owned(), key, outcome: Arc::clone(&outcome) },
            OutcomeSender { outcome, id },
        ))
    }

    /// Gives a begun post without an id the one under which an edge passes it on.
    ///
    /// # Errors
    /// If that edge has passed it on before.
    pub(crate) fn identify(&self, site: &str, id: PostHash, post: &mut OutcomeSender) -> Result<(), Earlier> {
        let now = post.outcome.arrival.now;
        post.id = Some(id);
        self.with_id.lock().update(site, |posts| {
            check_earlier(posts, id, PostSender::default(), now)?;
            posts.insert(id, Arc::clone(&post.outcome), now);
            Ok(())
        })
    }

    pub(crate) fn sites(&self) -> Vec<String> {
        self.with_id.lock().iter().map(|(site, _)| site.to_owned()).collect()
    }

    /// Returns the posts of a site that count, oldest first.
    pub(crate) fn counted(&self, site: &str) -> Vec<CountedPost> {
        let by_site = self.with_id.lock();
        let posts = by_site.get(site).into_iter().flat_map(RecentPosts::iter);
        let counted = posts.filter(|(_, outcome)| outcome.counts.get() == Some(&true));
        counted.map(|(id, outcome)| outcome.as_counted(id)).collect()
    }

    /// Adds a post that another process has counted.
    pub(crate) fn merge(&self, site: &str, CountedPost { id, arrival, sender }: CountedPost, now: EventTime) {
        self.with_id.lock().update(site, |posts| {
            if check_earlier(posts, id, sender, now).is_ok() {
                posts.insert(id, AttemptState::counted(arrival, sender), now);
            }
        });
    }

    /// Returns the attempt for a retry of a post that counts. Its sender may miss this confirmation as well.
    pub(crate) fn repeat(&self, site: &str, key: PostKey, arrival: Arrival) -> Attempt<'_> {
        Attempt {
            retries: self,
            site: site.to_owned(),
            key,
            outcome: AttemptState::counted(arrival, PostSender::default()),
        }
    }
}

/// Forgets the attempts of a post that do not count, and fails if there is another one.
fn check_earlier(
    posts: &mut RecentPosts<Outcome>,
    hash: PostHash,
    sender: PostSender,
    now: EventTime,
) -> Result<(), Earlier> {
    if posts.get(hash, now).next().is_none() {
        return Ok(());
    }
    while posts.take(hash, now, |earlier| earlier.counts.get() == Some(&false)).is_some() {}
    match posts.get(hash, now).find(|earlier| earlier.sender.may_be(sender)) {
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
        PostKey::Id(PostHash::of_key(b"a.example", id.as_bytes()), PostSender::default())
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

    #[test]
    fn a_post_without_an_id_that_is_passed_on_again_counts_once_at_the_next_edge() {
        let [owner, second] = [(); 2].map(|()| Retries::new(Share { limit: 100, spare: 100 }));
        let arrival = Arrival { now: EventTime::EPOCH, times: TimeRules::default() };
        let pass = |retries: &Retries, number: &[u8]| {
            let (_attempt, mut post) = retries.begin("a.example", PostKey::None, arrival).unwrap();
            retries.identify("a.example", PostHash::of_key(b"", number), &mut post).map(|()| post)
        };
        second.merge("a.example", pass(&owner, b"1").unwrap().as_counted().unwrap(), arrival.now);
        assert_eq!(pass(&second, b"1").err(), Some(Earlier::Counted(arrival)));
        assert!(pass(&second, b"2").is_ok());
    }
}
