//! Cache of partials for a query that is repeated.
//!
//! Owns: the last replies of the nodes, and detecting whether any of them changed since the last answer.
//! Does not own: the choice of the replies that count (`scheduler`), the time of repetitions (`crate::live`).

use super::node_partial::{CollectedPartials, NodePartial};
use super::round::NodeReply;
use super::scheduler::ShardRequest;
use crate::cluster::routing::ReadRouting;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use tidemark_model::cluster::member::View;
use tidemark_model::query::Query;
use tidemark_proto::v1;

/// Partials of a repeated query.
#[derive(Default)]
pub struct RefreshCache {
    /// Partials of the query itself.
    pub(super) answer: PartialCache,
    /// Partials of its probe (see [`tidemark_model::query::versus`]).
    pub(super) probe: PartialCache,
    /// Partials of the lookups of its URLs.
    pub(super) lookups: Vec<PartialCache>,
    pub(super) times: super::refresh::RefreshTimes,
}

/// Partials of the last answer to a query, by node address and requested shards.
#[derive(Clone, Default)]
pub(super) struct PartialCache {
    /// Query of the cached partials. Its times are absolute, so it changes as time passes.
    query: Option<Query>,
    partials: HashMap<(String, Vec<u32>), NodePartial>,
    last_inputs: Option<AnswerInputs>,
    /// Set while the query takes too long. It then asks alone, so that it does not delay each update of its screen.
    pub(super) is_overdue: Arc<AtomicBool>,
}

/// Everything that determines an answer, apart from the query.
#[derive(Clone, PartialEq)]
struct AnswerInputs {
    /// Requested shards, address of the node, version of its reply, and the nodes that it reports as missing.
    versions: Vec<(Vec<u32>, String, u64, Vec<String>)>,
    view: Arc<View>,
}

impl PartialCache {
    /// Clears the cache if it belongs to another query, for example to an earlier time range.
    pub(super) fn set_query(&mut self, query: &Query) {
        // `as_of` differs in each repetition, and a new bucket or minute changes the running step and the filled ones. In between it affects
        // only `active`, which nodes cover with the version of their reply.
        let mut query = query.clone();
        query.as_of = query.last_tick();
        if self.query.as_ref() != Some(&query) {
            *self = Self { query: Some(query), is_overdue: Arc::clone(&self.is_overdue), ..Self::default() };
        }
    }

    /// Returns the last reply to the same request.
    pub(super) fn find(&self, request: &ShardRequest, cutoffs: &[v1::Fold]) -> Option<NodePartial> {
        // Cutoffs are determined again for each answer, so partials with cutoffs are not cached.
        let key = cutoffs.is_empty().then_some((request.peer.address.clone(), request.shards.clone()))?;
        self.partials.get(&key).cloned()
    }

    /// Caches the partials of a new answer. Returns `true` if the answer can differ from the last one.
    pub(super) fn update(&mut self, collected: &CollectedPartials, routing: &ReadRouting) -> bool {
        self.partials.clear();
        let mut versions = Vec::new();
        for NodeReply { peer, requested, content, .. } in &collected.replies {
            let reply = &content.reply;
            versions.push((
                requested.clone(),
                peer.address.clone(),
                reply.version,
                reply.missing_nodes.clone(),
            ));
            if reply.version != 0 {
                self.partials.insert((peer.address.clone(), requested.clone()), content.clone());
            }
        }
        versions.sort_unstable();
        // Version 0 means that the node cannot detect changes.
        let is_known = versions.iter().all(|(.., version, _)| *version != 0) && collected.missing.is_empty();
        let inputs = is_known.then(|| AnswerInputs { versions, view: Arc::clone(routing.view()) });
        let can_differ = inputs.is_none() || inputs != self.last_inputs;
        self.last_inputs = inputs;
        can_differ
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_model::data::schema::Schema;
    use tidemark_model::data::time::EventTime;

    #[test]
    fn a_new_bucket_changes_the_answer_of_a_fixed_range() {
        let wire = v1::Query {
            site: "a.example".to_owned(),
            from: "today".to_owned(),
            granularity: "1d".to_owned(),
            ..v1::Query::default()
        };
        let at =
            |time| Query::parse(&wire, &Schema::default(), EventTime::parse_rfc3339(time).unwrap()).unwrap();
        let mut cache = PartialCache::default();
        cache.set_query(&at("2026-03-18T12:01:00Z"));
        for (time, is_kept) in [("2026-03-18T12:04:59Z", true), ("2026-03-18T12:05:00Z", false)] {
            cache.last_inputs =
                Some(AnswerInputs { versions: Vec::new(), view: Arc::new(View::new(Vec::new()).unwrap()) });
            cache.set_query(&at(time));
            assert_eq!(cache.last_inputs.is_some(), is_kept, "{time}");
        }
    }
}
