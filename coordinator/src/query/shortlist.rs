//! Takes a top list of URLs through its stages.

use super::collector::contents;
use super::node_partial::CollectedPartials;
use super::partial_cache::PartialCache;
use super::{AnswerError, QueryService};
use crate::admission::{Job, run_in_place};
use crate::cluster::fanout::Deadline;
use crate::cluster::peers::Peers;
use std::sync::Arc;
use tidemark_model::query::{ListStage, NodeSums, Query};
use tidemark_proto::v1;
use tidemark_server::explain::Step;

const UNRANKED: &str = "cannot rank the URLs again, so the list may lack one that has just risen";

/// A list for which a node has asked for a ranking.
pub(super) struct RankedList {
    stage: ListStage,
    /// Set if the list is repeated.
    sums: Option<PartialCache>,
    /// Set if the last ranking has failed, and an earlier shortlist stands in.
    pub(super) gap: Option<v1::Missing>,
}

impl RankedList {
    pub(super) fn new(sums: Option<PartialCache>) -> Self {
        Self { stage: ListStage::Ranking, sums, gap: None }
    }

    /// Returns true unless a ranking has proved nothing. The list then stays direct, because each change of stage reads it again.
    pub(super) fn is_ranked(&self) -> bool {
        self.stage != ListStage::Direct
    }

    /// Returns false if each answer takes a new read of all sums.
    pub(super) fn is_kept(&self) -> bool {
        !self.is_ranked() || self.sums.as_ref().is_some_and(|sums| sums.is_kept)
    }
}

/// Returns true if the replies to a query or its probe have no rows, because a node has taken the offer.
pub(super) fn needs_ranking(collected: &CollectedPartials, probed: Option<&CollectedPartials>) -> bool {
    collected.needs_ranking() || probed.is_some_and(CollectedPartials::needs_ranking)
}

impl QueryService {
    /// Returns the query at the stage that reads its rows. Without a `list` that is the offer. A ranking takes up to half of the time.
    pub(super) async fn staged(
        &self,
        job: &Job,
        peers: &Peers,
        query: &Arc<Query>,
        deadline: Deadline,
        list: Option<&mut RankedList>,
    ) -> Result<Arc<Query>, AnswerError> {
        let stage = match list {
            _ if !query.can_have_shortlist() => return Ok(Arc::clone(query)),
            None => ListStage::Offer,
            Some(list) if list.is_ranked() => {
                Step::new("rank the URLs")
                    .run(Box::pin(self.rank(job, peers, query, deadline.half(), list)))
                    .await?
            }
            Some(_) => ListStage::Direct,
        };
        Ok(Arc::new(query.at_stage(stage)))
    }

    async fn rank(
        &self,
        job: &Job,
        peers: &Peers,
        query: &Query,
        deadline: Deadline,
        RankedList { stage, sums, gap }: &mut RankedList,
    ) -> Result<ListStage, AnswerError> {
        *gap = None;
        let ranking = Arc::new(query.at_stage(ListStage::Ranking));
        if let Some(sums) = sums {
            sums.set_query(&ranking);
        }
        let measures = self.measure_definitions(&ranking);
        let collected =
            match self.collector(job, peers, &ranking, &measures, deadline, sums.as_ref()).run().await {
                // The URLs of a node's own shards may fit.
                Err(error) if error.is_too_large() => {
                    *stage = ListStage::Direct;
                    return Ok(ListStage::Direct);
                }
                collected => collected?,
            };
        self.charge(job, query, &collected);
        if let Some(sums) = sums {
            sums.update(&collected, &peers.routing());
        }
        if collected.is_readable() {
            let nodes = Vec::from_iter(
                contents(&collected)
                    .into_iter()
                    .map(|node| NodeSums { rows: &node.partial, slack: node.reply.slack }),
            );
            *stage = run_in_place(collected.bytes(), || query.stage_after(&nodes, stage));
        } else if *stage == ListStage::Ranking {
            return Ok(ListStage::Direct);
        } else {
            // Nodes keep the rows of that shortlist. A direct read would cost far more than the ranking that has just failed.
            *gap = Some(peers.routing().missing_entry(
                String::new(),
                0,
                v1::Cause::Unavailable,
                UNRANKED.to_owned(),
            ));
        }
        Ok(stage.clone())
    }
}
