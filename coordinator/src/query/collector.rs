//! Collects the partials of a query from the nodes, mostly in one round.
//!
//! One node per shard is asked for a partial. Nearly always this round is the only one. The queries of a screen or tick share it (`gathering`).
//!
//! In the first round, one node reads a part, or the totals of an old day, for all shards. If nodes see different states of these days, the round
//! is repeated, and each node reads the events of its own shards. Before that, a node that has missed a compaction gets a moment to read it.
//!
//! If the first round shows that a site may be stored in several spellings, the rounds of a list of URLs start again, and nodes drop no rows.
//!
//! All rounds share one deadline. Another owner may answer for a shard in a later round. A shard without a reply in a later round is missing from
//! the answer.

mod gathering;
mod node_call;

pub(super) use gathering::Gatherings;

use super::error::AnswerError;
use super::has_long_range;
use super::latency::LatencyTracker;
use super::node_partial::{CollectedPartials, NodePartial};
use super::partial_cache::PartialCache;
use super::round::{FanoutRound, NodeReply, RoundResult};
use super::scheduler::{FanoutScheduler, FanoutTiming, ShardRequest};
use crate::admission::Job;
use crate::cluster::fanout::{Deadline, NodeFailure};
use crate::cluster::peers::Peers;
use crate::cluster::routing::{Peer, ReadRouting};
use crate::metrics::CoordinatorMetrics;
use gathering::{Occasion, WaitingQuery};
use node_call::{Outcome, Question};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tidemark_model::query::partial::PartialFacts;
use tidemark_model::query::{Field, Filter, ListStage, Predicate, Query, ValuePart};
use tidemark_server::explain::Step;
use tokio::sync::oneshot;

/// Memory of a reply while it is read, in multiples of its encoded size.
const REPLY_FACTOR: usize = 2;

pub(super) struct PartialCollector<'a> {
    pub(super) job: &'a Job,
    pub(super) peers: &'a Peers,
    pub(super) query: &'a Arc<Query>,
    /// Definitions of the query's measures, as the schema spells them.
    pub(super) measures: &'a [String],
    pub(super) shard_count: u32,
    pub(super) deadline: Deadline,
    pub(super) gatherings: &'a Gatherings,
    pub(super) latencies: &'a LatencyTracker,
    pub(super) metrics: &'a CoordinatorMetrics,
    /// Earlier partials, if the query is repeated.
    pub(super) cache: Option<&'a PartialCache>,
    /// Name under which nodes keep it, or 0.
    pub(super) follower: u64,
}

impl PartialCollector<'_> {
    /// Runs all rounds that the query needs.
    pub(super) async fn run(&self) -> Result<CollectedPartials, AnswerError> {
        let mut collected = Step::new("ask the nodes").run(self.first_round()).await?;
        if collected.needs_ranking() {
            return Ok(collected);
        }
        if has_spread_urls(self.query, &contents(&collected)) {
            // A row that one node has dropped may be large together with that of the other spelling.
            let mut query = Query::clone(self.query);
            query.has_spread_urls = true;
            query.stage = ListStage::Direct;
            let query = Arc::new(query);
            drop(collected);
            let again = PartialCollector { query: &query, cache: None, follower: 0, ..*self };
            return Step::new("start again: the site has several spellings").run(Box::pin(again.run())).await;
        }
        if let Some(replacement) = collected.disputed_replacement() {
            Step::new("ask again: a day has just been compacted")
                .run(Box::pin(self.catch_up(&mut collected, replacement)))
                .await;
        }
        if !collected.agree_on_history() {
            if let Some(cache) = self.cache {
                cache.is_disputed.store(true, Ordering::Relaxed);
            }
            let participants = readers_of(&std::mem::take(&mut collected.replies));
            let CollectedPartials { replies, missing } =
                Step::new("ask again: nodes disagree about old days")
                    .run(self.ask_again(self.question().by_shard(), &participants))
                    .await?;
            collected.replies = replies;
            collected.missing.extend(missing);
        }
        Ok(collected)
    }

    fn is_kept(&self) -> bool {
        self.cache.is_some_and(|cache| cache.is_kept)
    }

    fn occasion(&self) -> Occasion {
        let tick = self.job.tick().filter(|_| self.is_kept() && !has_long_range(self.query));
        tick.map_or(Occasion::Job(self.job.id()), Occasion::Tick)
    }

    /// Asks for partials of all shards, together with the job's other queries of this moment.
    async fn first_round(&self) -> Result<CollectedPartials, AnswerError> {
        let question = Arc::new(self.question());
        let is_overdue = self.cache.is_some_and(|cache| cache.is_overdue.load(Ordering::Relaxed));
        let half = self.deadline.half();
        if !is_overdue && let Some(result) = self.ask_with_others(Arc::clone(&question)).await {
            return collected(result);
        }
        let round = self.ask_all_shards(&[question]).await;
        if let Some(cache) = self.cache {
            cache.is_overdue.store(half.remaining().is_zero(), Ordering::Relaxed);
        }
        collected_alone(&round)
    }

    /// Returns `None` if the query must ask alone.
    async fn ask_with_others(&self, question: Arc<Question>) -> Option<RoundResult<NodePartial>> {
        let (result, shared) = oneshot::channel();
        let waiting =
            WaitingQuery { question, routing: self.peers.routing(), deadline: self.deadline, result };
        let group = self.gatherings.at(self.occasion()).join(waiting).await;
        self.ask_for_group(group).await;
        shared.await.ok()
    }

    /// Runs one round for several queries. Each that gets no result from it asks alone.
    async fn ask_for_group(&self, group: Vec<WaitingQuery>) {
        if group.len() < 2 {
            return;
        }
        Step::current().count("queries", group.len() as u64);
        let questions: Vec<Arc<Question>> = group.iter().map(|query| Arc::clone(&query.question)).collect();
        let round = self.ask_all_shards(&questions).await;
        // Each of the replies alone may fit, and the queries of a tick may have other callers.
        let is_for_one_caller =
            matches!((&round.refusal, self.occasion()), (Some(AnswerError::Memory(_)), Occasion::Tick(_)));
        if is_for_one_caller || round.refusal.as_ref().is_some_and(AnswerError::is_too_large) {
            return;
        }
        for (at, query) in group.into_iter().enumerate() {
            if let Some(result) = round.for_question(at) {
                _ = query.result.send(result);
            }
        }
    }

    /// Waits until the deadline, but only for half of the time if the shards that answered must be asked again anyway. Otherwise one shard
    /// without a reply would use up the time of all others.
    async fn ask_all_shards(&self, questions: &[Arc<Question>]) -> RoundResult<Vec<Outcome>> {
        let scheduler =
            |routing: &ReadRouting| FanoutScheduler::for_all_shards(routing, self.timing(self.deadline));
        let send = |request: &ShardRequest| self.call_node(request, questions);
        let mut round = FanoutRound::new(self.peers, self.metrics, scheduler, send);
        let all_need_rankings = |outcomes: &Vec<Outcome>| {
            outcomes.iter().all(|outcome| outcome.partial().is_some_and(NodePartial::needs_ranking))
        };
        let mut end = self.deadline.half();
        round.run_until_any(end.at(), all_need_rankings).await;
        if round.is_over() || !self.needs_further_round(questions, round.replies().collect()) {
            end = self.deadline;
            round.run_until_any(end.at(), all_need_rankings).await;
        }
        let result = round.finish(end);
        if self.has_usual_latency() {
            for &latency in &result.latencies {
                self.latencies.record(self.query.site.name(), latency);
            }
        }
        result
    }

    fn needs_further_round(
        &self,
        questions: &[Arc<Question>],
        replies: Vec<&NodeReply<Vec<Outcome>>>,
    ) -> bool {
        questions.iter().enumerate().any(|(at, question)| {
            let partials: Vec<&NodePartial> =
                replies.iter().filter_map(|reply| reply.content[at].partial()).collect();
            has_spread_urls(&question.query, &partials)
        })
    }

    /// Lets all nodes read a replacement. A cold table gives all late and rejected events to the first shard, and commits do not.
    async fn catch_up(&self, collected: &mut CollectedPartials, replacement: u64) {
        let mut question = self.question();
        question.request.replacement = replacement;
        let participants = readers_of(&collected.replies);
        // The rows are right already, so this round must not cost the answer a shard, or all its time.
        let hurried = PartialCollector { deadline: self.deadline.half(), ..*self };
        let again = hurried.ask_again(question, &participants).await;
        if let Ok(CollectedPartials { replies, missing }) = again
            && missing.is_empty()
        {
            collected.replies = replies;
        }
    }

    /// Asks the participants for further partials.
    async fn ask_again(
        &self,
        question: Question,
        participants: &BTreeMap<u32, Arc<Peer>>,
    ) -> Result<CollectedPartials, AnswerError> {
        let timing = self.timing(self.deadline);
        let scheduler = |routing: &ReadRouting| FanoutScheduler::for_shards(routing, participants, timing);
        let questions = [Arc::new(question)];
        let send = |request: &ShardRequest| self.call_node(request, &questions);
        let mut round = FanoutRound::new(self.peers, self.metrics, scheduler, send);
        round.run_until(self.deadline.at()).await;
        collected_alone(&round.finish(self.deadline))
    }

    /// Returns false if an early hedge would not help: a page of an export takes long on any node, and another owner has to read all
    /// events of a kept query.
    fn has_usual_latency(&self) -> bool {
        !is_export_page(self.query) && !self.is_kept()
    }

    fn timing(&self, deadline: Deadline) -> FanoutTiming {
        let hedge_delay = if self.has_usual_latency() {
            self.latencies.hedge_delay(self.query.site.name())
        } else {
            deadline.remaining()
        };
        FanoutTiming { hedge_delay, until: deadline.at() }
    }
}

/// Returns true for a page of an export. The part that has all sites only asks the nodes to drop no rows.
pub(crate) fn is_export_page(query: &Query) -> bool {
    let all_rows = Filter { field: Field::Site, predicate: Predicate::Part(ValuePart::ALL) };
    query.is_part() && !query.filters.contains(&all_rows)
}

pub(super) fn contents(collected: &CollectedPartials) -> Vec<&NodePartial> {
    collected.replies.iter().map(|reply| &reply.content).collect()
}

/// Returns true if nodes took the rows of a URL for those of one shard, although a site is stored in several spellings.
pub(super) fn has_spread_urls(query: &Query, partials: &[&NodePartial]) -> bool {
    query.has_shard_local_groups()
        && PartialFacts::have_several_spellings(partials.iter().map(|content| &content.partial.facts))
}

/// Returns the node that answered for each shard.
fn readers_of<T>(replies: &[NodeReply<T>]) -> BTreeMap<u32, Arc<Peer>> {
    let shards =
        replies.iter().flat_map(|reply| reply.answered.iter().map(move |&shard| (shard, &reply.peer)));
    shards.map(|(shard, peer)| (shard, Arc::clone(peer))).collect()
}

fn unreadable() -> NodeFailure {
    NodeFailure::new("sent a reply that cannot be read: run one version on all members")
}

fn collected(round: RoundResult<NodePartial>) -> Result<CollectedPartials, AnswerError> {
    match round.refusal {
        Some(refusal) => Err(refusal),
        None => Ok(CollectedPartials { replies: round.replies, missing: round.missing }),
    }
}

fn collected_alone(round: &RoundResult<Vec<Outcome>>) -> Result<CollectedPartials, AnswerError> {
    let Some(result) = round.for_question(0) else { unreachable!("a call for one query fails as a whole") };
    collected(result)
}
