//! One call to a node, for the partials of one or more queries.
//!
//! A reply counts for all of its queries or for none, so each shard comes from the same snapshot in all answers.

use super::{PartialCollector, REPLY_FACTOR, unreadable};
use crate::admission::Job;
use crate::cluster::fanout::{Deadline, NodeFailure};
use crate::cluster::routing::ReadRouting;
use crate::query::AnswerError;
use crate::query::node_partial::NodePartial;
use crate::query::partial_cache::KnownReplies;
use crate::query::round::{NodeReply, ReplyData, RoundResult};
use crate::query::scheduler::ShardRequest;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use prost::Message as _;
use std::sync::Arc;
use tidemark_model::query::Query;
use tidemark_model::query::answer::size::decoded_bytes;
use tidemark_model::query::partial::Partial;
use tidemark_proto::v1;
use tidemark_proto::v1::cluster_client::ClusterClient;
use tidemark_server::explain::Step;
use tidemark_server::net::link::Link;

/// A query as a round asks it.
pub(super) struct Question {
    pub(super) query: Arc<Query>,
    /// Has the fields that are the same for all nodes.
    pub(super) request: v1::PartialRequest,
    known: Option<KnownReplies>,
    /// Pays for its partials.
    job: Job,
}

/// Result of one query of a call. A call for a single query fails as a whole instead.
pub(super) enum Outcome {
    Answered(NodePartial),
    OverLimit(String),
    Failed,
}

impl Outcome {
    pub(super) fn partial(&self) -> Option<&NodePartial> {
        match self {
            Self::Answered(partial) => Some(partial),
            Self::OverLimit(_) | Self::Failed => None,
        }
    }
}

impl PartialCollector<'_> {
    pub(super) fn question(&self) -> Question {
        let (stage, shortlist) = self.query.stage.to_wire();
        let request = v1::PartialRequest {
            query: Some(self.query.to_node_wire()),
            shard_count: self.shard_count,
            as_of_ms: self.query.as_of.as_unix_ms(),
            live: self.cache.is_some(),
            follower: self.follower,
            measures: self.measures.to_vec(),
            // Nodes read a repeated query in different spans, so they would choose different totals.
            shares_totals: self.cache.is_none(),
            shares_parts: true,
            stored_urls: self.query.stored_urls.to_wire(),
            derived_order: self.query.derived_order_to_wire(),
            has_spread_urls: self.query.has_spread_urls,
            packs_pages: self.query.packs_pages,
            sought_pages: self.query.sought_pages.clone(),
            stage: stage.into(),
            shortlist,
            corrections: self.query.corrections_to_wire(),
            explain: Step::current().is_recorded(),
            is_for_link: self.job.is_for_link(),
            snapshot: self.job.snapshot(),
            ..v1::PartialRequest::default()
        };
        let known = self.cache.map(|cache| cache.replies.clone());
        Question { query: Arc::clone(self.query), request, known, job: self.job.clone() }
    }

    /// Asks a node. The reply has an outcome for each question.
    pub(super) fn call_node(
        &self,
        request: &ShardRequest,
        questions: &[Arc<Question>],
    ) -> BoxFuture<'static, Result<NodeReply<Vec<Outcome>>, NodeFailure>> {
        let job = self.job.clone();
        let deadline = self.deadline;
        let received = Arc::new(job.empty_lease());
        let client = self.peers.metered_cluster(&request.peer.address, &received, REPLY_FACTOR);
        let routing = self.peers.routing();
        let questions = questions.to_vec();
        let request = request.clone();
        async move {
            let mut outcomes = send(client?, &questions, &request, &routing, deadline).await?;
            if outcomes.len() != questions.len() {
                return Err(unreadable());
            }
            for reply in outcomes.iter_mut().filter_map(|outcome| outcome.reply.as_mut()) {
                record_plan(reply);
                check_shards(reply, &request.shards)?;
            }
            let decoding = job.compute(4 * received.bytes(), move |_| {
                let _received = received;
                let decoded = questions
                    .iter()
                    .zip(outcomes)
                    .map(|(question, outcome)| question.decode(outcome, &request));
                let outcomes = decoded.collect::<Result<Vec<Outcome>, NodeFailure>>();
                outcomes.map(|outcomes| node_reply(request, outcomes))
            });
            decoding.await
        }
        .boxed()
    }
}

async fn send(
    mut client: ClusterClient<Link>,
    questions: &[Arc<Question>],
    request: &ShardRequest,
    routing: &ReadRouting,
    deadline: Deadline,
) -> Result<Vec<v1::PartialOutcome>, NodeFailure> {
    if let [question] = questions {
        let reply =
            client.query_partial(deadline.request(question.message(request, routing))).await?.into_inner();
        return Ok(vec![v1::PartialOutcome { reply: Some(reply), over_limit: String::new() }]);
    }
    let requests = questions.iter().map(|question| question.message(request, routing)).collect();
    // One query that takes too long must not cost the others their answers.
    let patience_ms = deadline.remaining().as_millis() as u64 * 9 / 10;
    let message = deadline.request(v1::PartialsRequest { requests, patience_ms });
    Ok(client.query_partials(message).await?.into_inner().outcomes)
}

/// Moves the steps of a node into the current step.
fn record_plan(reply: &mut v1::PartialReply) {
    let step = Step::current();
    if !step.is_recorded() {
        return;
    }
    step.attach(std::mem::take(&mut reply.plan));
    step.count("bytes of reply", reply.encoded_len() as u64);
}

/// Shards that are included twice, or were not requested, cannot be taken out of a partial.
fn check_shards(reply: &mut v1::PartialReply, requested: &[u32]) -> Result<(), NodeFailure> {
    reply.answered.sort_unstable();
    let is_unique = reply.answered.is_sorted_by(|a, b| a < b);
    if is_unique && reply.answered.iter().all(|shard| requested.binary_search(shard).is_ok()) {
        Ok(())
    } else {
        Err(NodeFailure::new("answered for shards that it was not asked for"))
    }
}

impl Question {
    /// Lets each node read the events of its own shards. Nodes do not keep that partial, because the next round shares again.
    pub(super) fn by_shard(self) -> Self {
        let is_offer = self.request.stage() == v1::ListStage::Offer;
        let request = v1::PartialRequest {
            stage: if is_offer { v1::ListStage::Unspecified.into() } else { self.request.stage },
            shares_totals: false,
            shares_parts: false,
            live: false,
            follower: 0,
            ..self.request
        };
        Self { request, known: None, ..self }
    }

    /// Returns the node's last reply to the query.
    fn known(&self, request: &ShardRequest) -> Option<&NodePartial> {
        self.known.as_ref()?.find(&request.peer, &request.shards)
    }

    fn message(&self, request: &ShardRequest, routing: &ReadRouting) -> v1::PartialRequest {
        v1::PartialRequest {
            shards: request.shards.clone(),
            known_version: self.known(request).map_or(0, |known| known.reply.version),
            nodes: routing.settled_nodes().to_vec(),
            ..self.request.clone()
        }
    }

    fn decode(&self, outcome: v1::PartialOutcome, request: &ShardRequest) -> Result<Outcome, NodeFailure> {
        let mut reply = match outcome.reply {
            Some(reply) => reply,
            None if outcome.over_limit.is_empty() => return Ok(Outcome::Failed),
            None => return Ok(Outcome::OverLimit(outcome.over_limit)),
        };
        if reply.unchanged {
            let known = self
                .known(request)
                .filter(|known| known.reply.answered == reply.answered)
                .ok_or_else(unreadable)?;
            return Ok(Outcome::Answered(NodePartial { reply: Arc::new(reply), ..known.clone() }));
        }
        let wire = reply.partial.take().unwrap_or_default();
        let memory = Arc::new(self.job.lease(decoded_bytes(&wire, &self.query) + 4 * reply.encoded_len())?);
        let partial = Arc::new(Partial::from_wire(wire, &self.query).ok_or_else(unreadable)?);
        Ok(Outcome::Answered(NodePartial { partial, memory, reply: Arc::new(reply) }))
    }
}

/// Describes the outcomes of a call to its round.
fn node_reply(
    ShardRequest { peer, shards, .. }: ShardRequest,
    outcomes: Vec<Outcome>,
) -> NodeReply<Vec<Outcome>> {
    let partials: Vec<&NodePartial> = outcomes.iter().filter_map(Outcome::partial).collect();
    let answered = partials.first().map_or(&shards, |first| &first.reply.answered).clone();
    let data = if partials.iter().any(|content| content.partial.facts.ask_another_owner) {
        let rows = partials.iter().map(|content| content.partial.facts.rows_scanned);
        ReplyData::Incomplete { rows: rows.fold(0, u64::saturating_add) }
    } else if partials.iter().any(|content| content.partial.facts.history_digest != 0) {
        ReplyData::Uneven
    } else {
        ReplyData::Complete
    };
    NodeReply { peer, answered, requested: shards, data, content: outcomes }
}

impl RoundResult<Vec<Outcome>> {
    /// Returns the result for the question at a position; `None` if a node has failed to answer it beside the others.
    pub(super) fn for_question(&self, at: usize) -> Option<RoundResult<NodePartial>> {
        let mut replies = Vec::new();
        let mut refusal = self.refusal.clone();
        for NodeReply { peer, answered, requested, data, content } in &self.replies {
            match &content[at] {
                Outcome::Answered(partial) if partial.reply.answered == *answered => {
                    replies.push(NodeReply {
                        peer: Arc::clone(peer),
                        answered: answered.clone(),
                        requested: requested.clone(),
                        data: *data,
                        content: partial.clone(),
                    })
                }
                Outcome::OverLimit(message) => {
                    refusal = Some(AnswerError::OverLimit { message: message.clone() })
                }
                Outcome::Answered(_) | Outcome::Failed => return None,
            }
        }
        Some(RoundResult { replies, missing: self.missing.clone(), refusal, latencies: Vec::new() })
    }
}
