//! Asks other regions if the own one has a partial answer.
//!
//! An answer always comes from one region. Merging shards of several would hide which events it may lack.

use super::{Form, QueryService};
use crate::admission::Held;
use crate::cluster::fanout::Deadline;
use crate::query::sites::list_sites;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::query::{Query, SiteSelection};
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::access::token::Scope;
use tidemark_server::explain::Step;

/// Returns a key that is greater for a more complete answer. Counts decide between two partial ones: after an outage, each region lacks
/// events of the other, and readers should keep the numbers of the one that has stayed.
fn completeness(answer: &mut impl Form) -> (bool, u32, u64) {
    (answer.facts().complete, answer.facts().shards_answered, answer.weight())
}

impl QueryService {
    /// Returns the time to wait for the own region: none, if it has no node and another region can answer.
    pub(super) fn own_timeout(&self, sites: &SiteSelection, timeout: Duration) -> Duration {
        let has_nodes = self.peers.routing().view().nodes().next().is_some();
        if has_nodes || !self.has_other_region(sites) { timeout } else { Duration::ZERO }
    }

    pub(crate) fn has_other_region(&self, sites: &SiteSelection) -> bool {
        !self.regions.reachable_for(sites).is_empty()
    }

    pub(crate) fn is_bound_to_region(&self, site: &str) -> bool {
        self.regions.bindings().is_bound(site)
    }

    /// Returns the answer of the nearest region that is complete. Without one, it is the answer that lacks the least.
    pub(super) async fn most_complete<F: Form>(
        &self,
        own: Held<F>,
        query: &Arc<Query>,
        timeout: Duration,
    ) -> Held<F> {
        let own_name = &self.regions.own.name;
        let mut best = own;
        best.value.facts().region.clone_from(own_name);
        if best.value.facts().complete {
            return best;
        }
        for region in self.regions.reachable_for(&query.site) {
            let step = Step::new(format_args!("ask region {}", region.name));
            let answer = step.run(self.answer_from::<F>(&region.peers, query, timeout, &best.job)).await;
            let Ok(mut answer) = answer.inspect_err(|error| step.note(format_args!("failed: {error}")))
            else {
                continue;
            };
            step.note("not used: no more complete");
            if completeness(&mut answer.value) > completeness(&mut best.value) {
                let facts = answer.value.facts();
                facts.region = region.name;
                facts.instead_of.clone_from(own_name);
                step.note("replaces the partial answer above");
                best = answer;
            }
            if best.value.facts().complete {
                break;
            }
        }
        self.metrics.queries_from_other_region.add(u64::from(!best.value.facts().instead_of.is_empty()));
        best
    }

    /// Lists the sites that a caller may see. Other regions add theirs if the own list is incomplete, so that a dashboard still opens.
    pub(crate) async fn sites(&self, caller: &Caller, deadline: Deadline) -> v1::SitesReply {
        let timeout = deadline.remaining();
        let mut reply = list_sites(&self.peers, caller, deadline).await;
        let others = if reply.complete { Vec::new() } else { self.regions.reachable() };
        for region in others {
            let theirs = list_sites(&region.peers, caller, Deadline::after(timeout)).await.sites;
            reply.sites.extend(theirs.into_iter().filter(|site| {
                !self.regions.bindings().is_bound(site) && !self.followed().settings.is_removed(site)
            }));
        }
        reply.sites.sort_unstable();
        reply.sites.dedup();
        if reply.sites.iter().all(|site| caller.may(Scope::Query, site).is_ok()) {
            reply.calendars = self.list_calendars(&reply.sites);
        }
        reply
    }

    fn list_calendars(&self, sites: &[String]) -> Vec<v1::SiteCalendar> {
        let mut calendars = Vec::new();
        let common = self.calendar("*");
        for site in sites.iter().map(String::as_str).chain(["*"]) {
            let calendar = self.calendar(site);
            if calendar != common || site == "*" {
                calendars.push(v1::SiteCalendar {
                    site: site.to_owned(),
                    timezone: calendar.timezone.to_string(),
                    week_start: calendar.week_start.to_string(),
                });
            }
        }
        calendars
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_proto::v1::value::Kind;

    #[test]
    fn a_complete_answer_goes_before_more_shards_and_these_go_before_higher_counts() {
        let answer = |(complete, shards_answered, views)| v1::Answer {
            rows: vec![v1::Row { values: vec![v1::Value { kind: Some(Kind::Integer(views)) }] }],
            facts: Some(v1::Facts { complete, shards_answered, ..v1::Facts::default() }),
            ..v1::Answer::default()
        };
        let ascending = [(false, 7, 900), (false, 8, 100), (false, 8, 101), (true, 8, 5)].map(answer);
        assert!(ascending.map(|mut answer| completeness(&mut answer)).is_sorted_by(|a, b| a < b));
    }
}
