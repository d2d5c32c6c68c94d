//! The probe of a comparison: a second query, for the bucket that the open one is compared with.

use super::collector::PartialCollector;
use super::node_partial::CollectedPartials;
use super::{AnswerError, Form, QueryService};
use crate::admission::Held;
use crate::cluster::peers::Peers;
use std::sync::Arc;
use tidemark_model::query::Query;
use tidemark_server::explain::Step;

/// Collects the partials of a probe, if the query has one.
pub(super) async fn collect_probe(
    probing: Option<PartialCollector<'_>>,
) -> Result<Option<CollectedPartials>, AnswerError> {
    let Some(probing) = probing else { return Ok(None) };
    Step::new("compare the open bucket").run(probing.run()).await.map(Some)
}

impl QueryService {
    /// Adds the earlier numbers of the open bucket to an answer, if there are any.
    pub(super) async fn with_probe<F: Form>(
        &self,
        peers: &Peers,
        answer: Held<F>,
        query: &Arc<Query>,
        probed: Option<(Arc<Query>, CollectedPartials)>,
    ) -> Result<Held<F>, AnswerError> {
        let Some((probe, collected)) = probed else { return Ok(answer) };
        let Held { value: probed, lease, .. } = self.merge::<F>(peers, collected, probe, &answer.job).await?;
        answer.lease.absorb(&lease);
        let query = Arc::clone(query);
        let adding = answer.map(move |mut answer| {
            add_probe(&mut answer, probed, &query);
            answer
        });
        Ok(adding.await)
    }
}

/// Adds the elapsed part of the open bucket to the earlier numbers of an answer. `probed` is the answer to the probe of `query`.
fn add_probe<F: Form>(answer: &mut F, mut probed: F, query: &Query) {
    let facts = answer.facts();
    if facts.complete && !probed.facts().complete {
        facts.complete = false;
        facts.shards_answered = probed.facts().shards_answered;
        facts.missing.clone_from(&probed.facts().missing);
    }
    answer.add_probe(probed, query);
}
