//! Asks other regions if the own one has a partial answer.
//!
//! Owns: the choice among the answers of several regions, and the facts about it.
//! Does not own: the regions that may be asked (`regions`).
//!
//! An answer always comes from one region. Merging shards of several would hide which events it may lack.

use super::{AnswerError, QueryService};
use crate::admission::Held;
use crate::cluster::fanout::Deadline;
use crate::cluster::peers::Peers;
use crate::query::sites::list_sites;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::query::SiteSelection;
use tidemark_proto::v1;
use tidemark_proto::v1::value::Kind;
use tidemark_server::access::Caller;
use tidemark_server::explain::Step;

/// Returns true if the nodes of another region have answered. They report no changes to this coordinator.
pub(crate) fn is_from_other_region(answer: &v1::Answer) -> bool {
    answer.facts.as_ref().is_some_and(|facts| !facts.instead_of.is_empty())
}

/// Returns a key that is greater for a more complete answer. Counts decide between two partial ones: after an outage, each region lacks
/// events of the other, and readers should keep the numbers of the one that has stayed.
fn completeness(answer: &v1::Answer) -> (bool, u32, u64) {
    let count = |value: &v1::Value| if let Some(Kind::Integer(count)) = value.kind { count } else { 0 };
    let counts = answer.rows.iter().flat_map(|row| &row.values).map(count).fold(0, u64::saturating_add);
    answer.facts.as_ref().map_or((false, 0, 0), |facts| (facts.complete, facts.shards_answered, counts))
}

impl QueryService {
    /// Returns the time to wait for the own region: none, if it has no node and another region can answer.
    pub(super) fn own_timeout(&self, sites: &SiteSelection, timeout: Duration) -> Duration {
        let has_nodes = self.peers.routing().view().nodes().next().is_some();
        if has_nodes || self.regions.reachable_for(sites).is_empty() { timeout } else { Duration::ZERO }
    }

    /// Returns the answer of the nearest region that is complete. Without one, it is the answer that lacks the least.
    pub(super) async fn most_complete<F: Future<Output = Result<Held<v1::Answer>, AnswerError>>>(
        &self,
        own: Held<v1::Answer>,
        sites: &SiteSelection,
        answer_from: impl Fn(Arc<Peers>) -> F,
    ) -> Held<v1::Answer> {
        let own_name = &self.regions.own.name;
        let mut best = own;
        best.value.facts.get_or_insert_default().region.clone_from(own_name);
        let is_complete = |answer: &v1::Answer| answer.facts.as_ref().is_some_and(|facts| facts.complete);
        if is_complete(&best.value) {
            return best;
        }
        for region in self.regions.reachable_for(sites) {
            let step = Step::new(format_args!("ask region {}", region.name));
            let answer = step.run(answer_from(region.peers)).await;
            let Ok(mut answer) = answer.inspect_err(|error| step.note(format_args!("failed: {error}")))
            else {
                continue;
            };
            step.note("not used: no more complete");
            if completeness(&answer.value) > completeness(&best.value) {
                let facts = answer.value.facts.get_or_insert_default();
                facts.region = region.name;
                facts.instead_of.clone_from(own_name);
                step.note("replaces the partial answer above");
                best = answer;
            }
            if is_complete(&best.value) {
                break;
            }
        }
        self.metrics.queries_from_other_region.add(is_from_other_region(&best.value).into());
        best
    }

    /// Lists the sites that a caller may see. Other regions add theirs if the own list is incomplete, so that a dashboard still opens.
    pub(crate) async fn sites(&self, caller: &Caller, deadline: Deadline) -> v1::SitesReply {
        let timeout = deadline.remaining();
        let mut reply = list_sites(&self.peers, caller, deadline).await;
        let others = if reply.complete { Vec::new() } else { self.regions.reachable() };
        for region in others {
            let theirs = list_sites(&region.peers, caller, Deadline::after(timeout)).await.sites;
            reply.sites.extend(theirs.into_iter().filter(|site| !self.regions.bindings().is_bound(site)));
        }
        reply.sites.sort_unstable();
        reply.sites.dedup();
        reply
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_complete_answer_goes_before_more_shards_and_these_go_before_higher_counts() {
        let answer = |(complete, shards_answered, views)| v1::Answer {
            rows: vec![v1::Row { values: vec![v1::Value { kind: Some(Kind::Integer(views)) }] }],
            facts: Some(v1::Facts { complete, shards_answered, ..v1::Facts::default() }),
            ..v1::Answer::default()
        };
        let ascending = [(false, 7, 900), (false, 8, 100), (false, 8, 101), (true, 8, 5)].map(answer);
        assert!(ascending.is_sorted_by(|a, b| completeness(a) < completeness(b)));
    }
}
