//! A repeated query that needs only the increments of the nodes.
//!
//! A query is followed while its answer is complete, its range stays, and the first reader of each shard keeps it. Otherwise it is *lost*,
//! and the next refresh asks for whole partials, with failover.

use super::RefreshCache;
use super::calls::Wanted;
use crate::admission::{Held, Job, Lease, run_in_place};
use crate::cluster::routing::ReadRouting;
use crate::query::node_partial::NodePartial;
use crate::query::partial_cache::PartialCache;
use crate::query::{AnswerError, FACTS_BYTES, Form, Merged, QueryService};
use std::sync::Arc;
use tidemark_model::data::time::EventTime;
use tidemark_model::plan::Plan;
use tidemark_model::query::Query;
use tidemark_model::query::answer::{Finish, RunningAnswer, size};
use tidemark_model::query::change::EncodedAnswer;
use tidemark_model::query::derived::DerivedQuery;
use tidemark_model::query::partial::{FollowedRows, Partial};
use tidemark_proto::v1;

/// Size of the rows that an increment touches, in multiples of its own.
const INCREMENT_FACTOR: usize = 32;

pub(crate) struct FollowedQuery {
    own: MergedRows,
    probe: Option<Box<MergedRows>>,
    derived: Option<Box<DerivedQuery>>,
    routing: Arc<ReadRouting>,
    /// True if the next answer can differ from the last one.
    pub(super) has_news: bool,
    is_lost: bool,
    job: Job,
    memory: Lease,
}

/// Rows of a query or its probe.
struct MergedRows {
    follower: u64,
    query: Arc<Query>,
    running: RunningAnswer,
    /// In the order of [`ReadRouting::first_readers`].
    nodes: Vec<NodeState>,
}

struct NodeState {
    version: u64,
    rows: FollowedRows,
}

/// Whole partials from which following starts.
struct Start {
    follower: u64,
    query: Arc<Query>,
    partials: Vec<NodePartial>,
}

impl QueryService {
    /// Returns the state for following the query of a cache, if that is possible. The first call merges the cached partials, and drops them.
    pub(super) async fn take_followed(
        &self,
        job: &Job,
        plan: &Plan,
        (query, probe): (&Arc<Query>, Option<&Arc<Query>>),
        cache: &mut RefreshCache,
    ) -> Option<Box<FollowedQuery>> {
        let followed = cache.followed.take();
        let routing = self.peers.routing();
        if !cache.answer.is_complete_with(&routing)
            || (probe.is_some() && !cache.probe.is_complete_with(&routing))
        {
            return None;
        }
        if let Some(mut followed) = followed {
            followed.is_lost |= query.as_of < followed.own.query.as_of;
            followed.own.query = Arc::clone(query);
            return (!followed.is_lost && followed.probe.is_some() == probe.is_some()).then_some(followed);
        }
        let own = self.start_from(&cache.answer, query, &routing)?;
        let probe = match probe {
            Some(probe) => Some(self.start_from(&cache.probe, probe, &routing)?),
            None => None,
        };
        let job = job.sibling();
        let memory = job.lease(own.bytes() + probe.as_ref().map_or(0, Start::bytes)).ok()?;
        let merging =
            job.compute(memory.bytes(), move |_| (own.merge(), probe.map(Start::merge).map(Box::new)));
        let (own, probe) = merging.await;
        let has_news = !cache.answer.has_answer();
        cache.answer.drop_partials();
        cache.probe.drop_partials();
        let derived = plan.stages.derived.clone().map(Box::new);
        Some(Box::new(FollowedQuery { own, probe, derived, routing, has_news, is_lost: false, job, memory }))
    }

    fn start_from(
        &self,
        cache: &PartialCache,
        query: &Arc<Query>,
        routing: &Arc<ReadRouting>,
    ) -> Option<Start> {
        let known = routing.first_readers().iter().map(|(peer, shards)| {
            cache.replies.find(peer, shards).filter(|known| known.reply.answered == *shards).cloned()
        });
        let partials: Vec<NodePartial> = known.collect::<Option<_>>()?;
        Some(Start { follower: cache.follower(self), query: Arc::clone(query), partials })
    }

    /// Adds the new events to a query. Those of the same moment share their calls.
    pub(crate) async fn follow(&self, query: &mut FollowedQuery, snapshot: u64) {
        let wanted = wanted(query, snapshot);
        let received = Arc::clone(&wanted.memory);
        let Ok(mut replies) = self.follow_calls.ask(wanted).await else {
            unreachable!("a request always ends with its replies")
        };
        let FollowedQuery { own, probe, has_news, is_lost, .. } = query;
        // The earlier numbers of the open bucket grow with time alone.
        *has_news |= probe.is_some();
        run_in_place(INCREMENT_FACTOR * received.bytes(), || {
            for (at, rows) in std::iter::once(own).chain(probe.as_deref_mut()).enumerate() {
                let has_changed = rows.add(&mut replies, at);
                *is_lost |= has_changed.is_none();
                *has_news |= has_changed == Some(true);
            }
        });
    }

    /// Returns the result of a query that has just been followed; `None` if it is the last one.
    pub(super) fn followed_result<F: Form>(
        &self,
        job: &Job,
        followed: &mut FollowedQuery,
    ) -> Result<Option<Held<F>>, AnswerError> {
        if !std::mem::take(&mut followed.has_news) {
            return Ok(None);
        }
        let lease = job.lease(FACTS_BYTES)?;
        let mut result =
            run_in_place(followed.work_bytes(), || F::from_followed(followed, self.now(), &lease))?;
        followed.fit_memory()?;
        self.note_complete(result.facts());
        Ok(Some(job.hold(result, lease)))
    }

    /// Does the same with rows that stay encoded.
    pub(crate) fn followed_answer(
        &self,
        followed: &mut FollowedQuery,
    ) -> Result<Option<Held<EncodedAnswer>>, AnswerError> {
        if !std::mem::take(&mut followed.has_news) {
            return Ok(None);
        }
        let lease = followed.job.empty_lease();
        let mut answer = run_in_place(followed.work_bytes(), || followed.answer(self.now(), &lease))?;
        followed.fit_memory()?;
        self.note_complete(&mut answer.facts);
        Ok(Some(followed.job.hold(answer, lease)))
    }

    fn note_complete(&self, facts: &mut v1::Facts) {
        debug_assert!(facts.missing.is_empty());
        facts.complete = true;
        facts.shards_asked = self.settings.shard_count;
        facts.shards_answered = self.settings.shard_count;
        facts.region.clone_from(&self.regions.own.name);
    }
}

fn wanted(query: &FollowedQuery, snapshot: u64) -> Wanted {
    let versions =
        (0..query.own.nodes.len()).map(|node| query.parts().map(|rows| rows.nodes[node].version).collect());
    Wanted {
        routing: Arc::clone(&query.routing),
        now: query.own.query.as_of,
        site: query.own.query.site.name().to_owned(),
        is_for_link: query.job.is_for_link(),
        snapshot,
        followers: query.parts().map(|rows| rows.follower).collect(),
        versions: versions.collect(),
        memory: Arc::new(query.job.empty_lease()),
    }
}

impl FollowedQuery {
    /// Moves the query to a later time. It is lost if its range or the routing has changed, or the clock has gone back.
    pub(crate) fn advance_to(&mut self, wire: &v1::Query, now: EventTime, routing: &Arc<ReadRouting>) {
        self.is_lost |= now < self.own.query.as_of
            || !Arc::ptr_eq(&self.routing, routing)
            || !Arc::make_mut(&mut self.own.query).advance_to(wire, now);
    }

    pub(super) fn is_lost(&self) -> bool {
        self.is_lost
    }

    pub(in crate::query) fn answer(
        &mut self,
        now: EventTime,
        lease: &Lease,
    ) -> Result<EncodedAnswer, AnswerError> {
        let mut probed = None;
        if let Some(probe) = &mut self.probe {
            let answer = probe.answer(now, Finish::default(), lease)?;
            lease.grow(answer.decoded_bytes())?;
            probed = Some(answer.decode());
        }
        self.own.answer(now, Finish { probed: probed.as_ref(), derived: self.derived.as_deref() }, lease)
    }

    pub(in crate::query) fn merged(&self, now: EventTime, lease: &Lease) -> Result<Merged, AnswerError> {
        lease.grow(self.parts().map(|rows| rows.running.partial().counted_bytes()).sum())?;
        let copy = |rows: &MergedRows| Merged::new(rows.running.partial().clone(), &rows.query, now);
        Ok(Merged { probe: self.probe.as_deref().map(copy).map(Box::new), ..copy(&self.own) })
    }

    fn parts(&self) -> impl Iterator<Item = &MergedRows> {
        std::iter::once(&self.own).chain(self.probe.as_deref())
    }

    /// Rows without events have no size in a partial.
    fn work_bytes(&self) -> usize {
        let query = &self.own.query;
        if query.fill && !query.group_by.is_empty() { usize::MAX } else { self.memory.bytes() }
    }

    fn fit_memory(&self) -> Result<(), AnswerError> {
        let bytes: usize = self.parts().map(MergedRows::bytes).sum();
        // The margin saves most answers a visit to the budget.
        if !(bytes..=bytes + bytes / 8).contains(&self.memory.bytes()) {
            self.memory.grow_to(bytes + bytes / 16)?;
            self.memory.shrink_to(bytes + bytes / 16);
        }
        Ok(())
    }
}

impl Start {
    fn bytes(&self) -> usize {
        let partials: Vec<&Partial> = self.partials.iter().map(|known| &*known.partial).collect();
        self.partials.iter().map(|known| known.memory.bytes()).sum::<usize>()
            + size::growth_by_merging(&partials)
    }

    fn merge(self) -> MergedRows {
        let Self { follower, query, partials } = self;
        let mut merged = Partial::new(&query);
        let mut nodes = Vec::new();
        for NodePartial { partial, reply, .. } in partials {
            nodes.push(NodeState { version: reply.version, rows: merged.merge_followed(&partial) });
        }
        MergedRows { follower, running: RunningAnswer::new(merged, &query), query, nodes }
    }
}

impl MergedRows {
    /// Adds each node's reply at a position. Returns true if any has a change; `None` if the rows are lost.
    fn add(&mut self, replies: &mut [Vec<v1::FollowedQuery>], at: usize) -> Option<bool> {
        let Self { query, running, nodes, .. } = self;
        let mut has_changed = false;
        for (node, replies) in nodes.iter_mut().zip(replies.iter_mut()) {
            let reply = replies.get_mut(at).filter(|reply| reply.version != 0)?;
            if reply.version != node.version {
                node.version = reply.version;
                has_changed = true;
            }
        }
        if has_changed {
            let increments = replies.iter().map(|replies| &replies[at].increment[..]);
            let nodes = nodes.iter_mut().map(|node| &mut node.rows).zip(increments);
            running.add(|partial| partial.add_increments(query, nodes))?;
        }
        Some(has_changed)
    }

    fn answer(
        &mut self,
        now: EventTime,
        finish: Finish<'_>,
        lease: &Lease,
    ) -> Result<EncodedAnswer, AnswerError> {
        Ok(self.running.answer(&self.query, now, finish, &|bytes| lease.grow(bytes))?)
    }

    fn bytes(&self) -> usize {
        self.running.bytes() + self.nodes.iter().map(|node| node.rows.heap_bytes()).sum::<usize>()
    }
}
