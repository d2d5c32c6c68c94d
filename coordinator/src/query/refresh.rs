//! Answers queries that are repeated, for live answers and alerts.

mod calls;
mod followed;

pub(super) use calls::FollowCalls;
pub(crate) use followed::FollowedQuery;

use super::collector::{contents, has_spread_urls};
use super::partial_cache::PartialCache;
use super::probe::collect_probe;
use super::shortlist::{RankedList, needs_ranking};
use super::{
    AnswerError, Form, LONG_TIMEOUT, LONGEST_TIMEOUT, QueryService, derive, has_long_range, missing,
};
use crate::admission::{Held, Job};
use crate::cluster::fanout::Deadline;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::plan::Plan;
use tidemark_model::query::Query;
use tidemark_proto::v1;
use tokio::time::Instant;

/// Time limit when the range of a kept query moves. That happens to all of them at once, and is no outage.
const MOVING_TIMEOUT: Duration = Duration::from_secs(8);
const MISSES_PER_LONG_ATTEMPT: u64 = 32;

/// Partials of a repeated query.
#[derive(Default)]
pub struct RefreshCache {
    /// Partials of the query itself.
    answer: PartialCache,
    /// Replaces the partials of the query and its probe while nodes send increments.
    followed: Option<Box<FollowedQuery>>,
    /// Partials of its probe (see [`tidemark_model::query::versus`]).
    probe: PartialCache,
    /// Partials of the lookups of its URLs.
    lookups: Vec<PartialCache>,
    /// True if the last answer needed all rows of the nodes, because the site has several spellings.
    has_spread_urls: bool,
    /// Set once a node has asked for a ranking.
    list: Option<Box<RankedList>>,
    times: RefreshTimes,
    /// Digest of the corrections that the partials have.
    corrections: u64,
}

/// Outcomes of the earlier answers to a query.
#[derive(Clone, Copy, Default)]
struct RefreshTimes {
    /// Longest time in which all nodes have replied.
    slowest: Option<Duration>,
    /// Answers since the last such one.
    misses: u64,
    /// True if no shard has replied in time for the first answer.
    began_empty: bool,
    /// Time limit of the last attempt, if none so far has had any numbers within its limit.
    too_short: Option<Duration>,
}

/// One refresh, after the lookup of its URLs.
struct Attempt {
    asked: Arc<Query>,
    /// With the results of the lookup.
    query: Arc<Query>,
    probe: Option<Arc<Query>>,
    unknown_urls: Option<v1::Missing>,
    started: Instant,
    timeout: Duration,
    deadline: Deadline,
    /// True if the query was followed before this refresh.
    was_followed: bool,
}

impl RefreshCache {
    /// Returns a cache for one answer to a query that will be asked again.
    pub(crate) fn unnamed() -> Self {
        Self { answer: PartialCache::unnamed(), probe: PartialCache::unnamed(), ..Self::default() }
    }

    /// Returns true if all nodes keep the query.
    pub(crate) fn is_kept(&self) -> bool {
        self.answer.is_kept && self.list.as_deref().is_none_or(RankedList::is_kept)
    }

    /// Drops the partials, so that the next answer is computed in any case.
    pub(crate) fn clear(&mut self) {
        self.followed = None;
        self.has_spread_urls = false;
        self.list = None;
        for partials in [&mut self.answer, &mut self.probe].into_iter().chain(&mut self.lookups) {
            partials.clear();
        }
    }

    /// Makes the next refresh return an answer, even if no node has a change.
    pub(crate) fn forget_answer(&mut self) {
        self.answer.forget_answer();
        if let Some(followed) = &mut self.followed {
            followed.has_news = true;
        }
    }

    /// Returns the query if increments alone keep it up to date.
    pub(crate) fn followed(&mut self) -> Option<&mut FollowedQuery> {
        let needs_lookups =
            !self.lookups.is_empty() || self.list.as_deref().is_some_and(RankedList::is_ranked);
        self.followed.as_deref_mut().filter(|followed| !followed.is_lost() && !needs_lookups)
    }

    /// Returns the time that the next answer gets, even if that of queries is shorter.
    fn needed_time(&self, query: &Query) -> Duration {
        let needed =
            if has_long_range(query) || self.is_slow() { self.times.needed() } else { Duration::ZERO };
        if self.is_kept() && self.answer.has_moved(query) { needed.max(MOVING_TIMEOUT) } else { needed }
    }

    /// Returns true if the query is treated like a long range. On a busy node, each short attempt would end without any numbers.
    pub(crate) fn is_slow(&self) -> bool {
        self.times.began_empty
    }
}

impl RefreshTimes {
    /// Returns the time that a long range may need. One that has proved to be fast shows an outage as early as others. During an outage few
    /// attempts wait long, so that the other shards stay up to date.
    fn needed(self) -> Duration {
        if let Some(limit) = self.too_short {
            return limit.saturating_mul(2).clamp(LONG_TIMEOUT, LONGEST_TIMEOUT);
        }
        match self.slowest {
            _ if self.misses % MISSES_PER_LONG_ATTEMPT == 1 => LONG_TIMEOUT,
            None if self.misses == 0 => LONG_TIMEOUT,
            slowest => LONGEST_TIMEOUT.min(2 * slowest.unwrap_or_default()),
        }
    }

    fn note(&mut self, took: Duration, has_all_shards: bool) {
        self.misses = if has_all_shards { 0 } else { self.misses + 1 };
        self.slowest = self.slowest.max(has_all_shards.then_some(took));
    }
}

impl QueryService {
    /// Answers a plain query that is repeated. Nodes send only their changes since the partials in `cache`. Returns `None` if
    /// the answer is the same as the last one.
    pub(crate) fn refresh<'a, F: Form>(
        &'a self,
        job: &'a Job,
        plan: &'a Plan,
        cache: &'a mut RefreshCache,
    ) -> BoxFuture<'a, Result<Option<Held<F>>, AnswerError>> {
        Box::pin(async move {
            if cache.corrections != plan.query.corrections.digest() {
                cache.corrections = plan.query.corrections.digest();
                cache.clear();
            }
            let may_offer = cache.list.is_none();
            let mut result = self.try_refresh(job, plan, self.settings.timeout, cache).await;
            if may_offer && cache.list.is_some() {
                // Both stages read all their events, perhaps just when all ranges move.
                result = self.try_refresh(job, plan, self.settings.timeout.max(MOVING_TIMEOUT), cache).await;
            }
            // The cache may already have the partials of an answer that then fails.
            result.inspect_err(|_| cache.clear())
        })
    }

    async fn try_refresh<F: Form>(
        &self,
        job: &Job,
        plan: &Plan,
        timeout: Duration,
        cache: &mut RefreshCache,
    ) -> Result<Option<Held<F>>, AnswerError> {
        let asked = Arc::clone(&plan.query);
        let reads_sums =
            cache.list.as_ref().is_some_and(|list| !list.is_kept() || cache.answer.has_moved(&asked));
        let ranking_turn = if reads_sums { job.turn().await } else { None };
        let started = Instant::now();
        let timeout = timeout.max(cache.needed_time(&asked));
        let deadline = Deadline::after(self.own_timeout(&asked.site, timeout));
        let (mut query, unknown_urls) =
            self.with_stored_urls(job, &self.peers, &asked, deadline, Some(&mut cache.lookups)).await?;
        if cache.has_spread_urls {
            Arc::make_mut(&mut query).has_spread_urls = true;
            cache.list = None;
        }
        let query = self.staged(job, &self.peers, &query, deadline, cache.list.as_deref_mut()).await?;
        drop(ranking_turn);
        let unknown_urls = unknown_urls.or_else(|| cache.list.as_ref()?.gap.clone());
        let looked_up = Instant::now();
        let probe = query.versus_probe().map(Arc::new);
        let was_followed = cache.followed.is_some();
        cache.answer.set_query(&query);
        match &probe {
            Some(probe) => cache.probe.set_query(probe),
            None => cache.probe.clear(),
        }
        if unknown_urls.is_none()
            && let Some(mut followed) = self.take_followed(job, plan, (&query, probe.as_ref()), cache).await
        {
            self.follow(&mut followed, job.snapshot()).await;
            if !followed.is_lost() {
                let result = self.followed_result(job, &mut followed);
                cache.followed = Some(followed);
                return result;
            }
        }
        cache.followed = None;
        let _turn = job.turn().await;
        // Failed increments and the turn take no time from the nodes.
        let waited = looked_up.elapsed();
        let attempt = Attempt {
            asked,
            query,
            probe,
            unknown_urls,
            started: started + waited,
            timeout,
            deadline: deadline.postponed(waited),
            was_followed,
        };
        // Boxed, because its future is large, and seldom needed.
        Box::pin(self.refresh_in_full(job, plan, attempt, cache)).await
    }

    /// Asks for whole partials. Nodes leave out those that the cache has. If they ask for a ranking, only the cache changes.
    async fn refresh_in_full<F: Form>(
        &self,
        job: &Job,
        plan: &Plan,
        Attempt { asked, query, probe, unknown_urls, started, timeout, deadline, was_followed }: Attempt,
        cache: &mut RefreshCache,
    ) -> Result<Option<Held<F>>, AnswerError> {
        let routing = self.peers.routing();
        let measures = self.measure_definitions(&query);
        let answering = self.collector(job, &self.peers, &query, &measures, deadline, Some(&cache.answer));
        let probing = probe
            .as_ref()
            .map(|probe| self.collector(job, &self.peers, probe, &measures, deadline, Some(&cache.probe)));
        let (collected, probed) = tokio::try_join!(answering.run(), collect_probe(probing))?;
        self.charge(job, &query, &collected);
        if needs_ranking(&collected, probed.as_ref()) {
            cache.list = Some(Box::new(RankedList::new(Some(cache.answer.sibling()))));
            return Ok(None);
        }
        let was_too_short = cache.times.too_short.take().is_some();
        cache.times.note(started.elapsed(), collected.missing.is_empty());
        cache.has_spread_urls = has_spread_urls(&asked, &contents(&collected));
        let can_differ = cache.answer.update(&collected, &routing);
        if let Some(probed) = &probed {
            cache.probe.update(probed, &routing);
        }
        if unknown_urls.is_some() {
            // The next answer may be complete with the same partials.
            cache.forget_answer();
        }
        // The earlier numbers of the open bucket grow with time alone.
        if !can_differ && probed.is_none() && unknown_urls.is_none() {
            return Ok(None);
        }
        // The next refresh would merge the same partials again, to follow them.
        if was_followed
            && unknown_urls.is_none()
            && !cache.has_spread_urls
            && let Some(mut followed) = self.take_followed(job, plan, (&query, probe.as_ref()), cache).await
        {
            followed.has_news = true;
            let result = self.followed_result(job, &mut followed);
            cache.followed = Some(followed);
            return result;
        }
        let mut own = self.merge::<F>(&self.peers, collected, Arc::clone(&query), job).await?;
        missing::add(own.value.facts(), unknown_urls);
        let own = self.with_probe(&self.peers, own, &query, probe.zip(probed)).await?;
        let mut answer = self.most_complete(own, &asked, timeout).await;
        let is_first = cache.times.slowest.is_none() && cache.times.misses == 1;
        if (is_first || was_too_short)
            && started.elapsed() >= timeout
            && answer.value.facts().shards_answered == 0
        {
            cache.times.began_empty = true;
            cache.times.too_short = Some(timeout);
        }
        if !answer.value.facts().instead_of.is_empty() {
            // Unchanged partials of the own nodes say nothing about this answer.
            cache.clear();
        }
        Ok(Some(derive(plan, answer).await?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_attempts_of_an_outage_wait_long() {
        let mut times = RefreshTimes::default();
        times.note(Duration::from_secs(3), true);
        for attempt in 0..40 {
            assert_eq!(
                times.needed().as_secs(),
                if [1, 33].contains(&attempt) { 20 } else { 6 },
                "{attempt}"
            );
            times.note(times.needed(), false);
        }
    }
}
