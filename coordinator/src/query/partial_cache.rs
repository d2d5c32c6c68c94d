//! Cache of partials for a query that is repeated.

use super::node_partial::{CollectedPartials, NodePartial};
use super::round::NodeReply;
use super::{QueryService, missing};
use crate::cluster::routing::{Peer, ReadRouting};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use tidemark_model::cluster::member::View;
use tidemark_model::query::Query;

/// Partials of the last answer to a query.
#[derive(Default)]
pub(super) struct PartialCache {
    /// Name under which nodes keep the query, also when its range moves.
    follower: OnceLock<u64>,
    /// Query of the cached partials. Its times are absolute, so it changes as time passes.
    query: Option<Query>,
    pub(super) replies: KnownReplies,
    /// View of the last answer, if `replies` has all of its inputs.
    view: Option<Arc<View>>,
    /// Routing of the last answer, if that was complete, and all nodes keep the query.
    complete_with: Option<Arc<ReadRouting>>,
    /// True if all nodes keep the query, so that they answer it again in little time.
    pub(super) is_kept: bool,
    /// Set while the query takes too long. It then asks alone, so that it does not delay each update of its screen.
    pub(super) is_overdue: AtomicBool,
    /// Set if the partials that nodes keep do not add up. They would stay so, unless the query gets a new name.
    pub(super) is_disputed: AtomicBool,
}

/// Replies with a version and a whole partial. Cheap to clone.
#[derive(Clone, Default)]
pub(super) struct KnownReplies(Arc<Vec<NodeReply<NodePartial>>>);

impl KnownReplies {
    /// Returns the last reply to the same request.
    pub(super) fn find(&self, peer: &Peer, shards: &[u32]) -> Option<&NodePartial> {
        self.0.iter().find(|known| known.is_for(peer, shards)).map(|known| &known.content)
    }
}

impl NodeReply<NodePartial> {
    fn is_for(&self, peer: &Peer, shards: &[u32]) -> bool {
        *self.peer == *peer && self.requested == shards
    }
}

impl PartialCache {
    /// Returns a cache for one answer. Nodes keep its query by its text, and send whole partials.
    pub(super) fn unnamed() -> Self {
        Self { follower: OnceLock::from(0), ..Self::default() }
    }

    /// Returns an empty cache for a further query of the same answer.
    pub(super) fn sibling(&self) -> Self {
        if self.follower.get() == Some(&0) { Self::unnamed() } else { Self::default() }
    }

    pub(super) fn follower(&self, queries: &QueryService) -> u64 {
        *self.follower.get_or_init(|| queries.unique_name())
    }

    /// Drops all but the name.
    pub(super) fn clear(&mut self) {
        *self = Self { follower: self.follower.clone(), ..Self::default() };
    }

    /// Makes the next update report a difference.
    pub(super) fn forget_answer(&mut self) {
        self.view = None;
    }

    pub(super) fn has_answer(&self) -> bool {
        self.view.is_some()
    }

    pub(super) fn drop_partials(&mut self) {
        self.replies = KnownReplies::default();
        self.forget_answer();
    }

    pub(super) fn is_complete_with(&self, routing: &Arc<ReadRouting>) -> bool {
        self.complete_with.as_ref().is_some_and(|known| Arc::ptr_eq(known, routing))
    }

    /// Returns true if a bucket or minute has begun since the last answer.
    pub(super) fn has_moved(&self, query: &Query) -> bool {
        self.query.as_ref().is_some_and(|cached| cached.last_tick() != query.last_tick())
    }

    /// Drops the partials if they belong to another query, for example to an earlier time range.
    pub(super) fn set_query(&mut self, query: &Query) {
        // `as_of` differs in each repetition, and a new bucket or minute changes the running step and the filled ones. In between it affects
        // only `active`, which nodes cover with the version of their reply.
        if !self.has_moved(query)
            && let Some(cached) = &mut self.query
        {
            cached.as_of = query.as_of;
        }
        if self.query.as_ref() != Some(query) {
            self.is_kept &= self.has_moved(query);
            self.query = Some(query.clone());
            self.complete_with = None;
            self.drop_partials();
        }
    }

    /// Caches the partials of a new answer. Returns true if it can differ from the last one.
    pub(super) fn update(&mut self, collected: &CollectedPartials, routing: &Arc<ReadRouting>) -> bool {
        let is_known = |NodeReply { peer, requested, content, .. }: &NodeReply<NodePartial>| {
            content.reply.unchanged && self.replies.find(peer, requested).is_some()
        };
        let is_same = self.view.as_ref() == Some(routing.view())
            && self.replies.0.len() == collected.replies.len()
            && collected.replies.iter().all(is_known);
        let versioned = collected.replies.iter().filter(|reply| reply.content.reply.version != 0);
        self.replies = KnownReplies(Arc::new(versioned.cloned().collect()));
        self.is_kept = collected.are_kept();
        self.view = self.is_kept.then(|| Arc::clone(routing.view()));
        let is_complete = self.is_kept && self.query.is_some() && !missing::has_gaps(collected);
        self.complete_with = is_complete.then(|| Arc::clone(routing));
        if std::mem::take(self.is_disputed.get_mut()) && self.follower.get() != Some(&0) {
            self.follower = OnceLock::new();
        }
        !is_same
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_model::data::schema::Schema;
    use tidemark_model::data::time::EventTime;
    use tidemark_proto::v1;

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
            cache.view = Some(Arc::new(View::new(Vec::new()).unwrap()));
            cache.set_query(&at(time));
            assert_eq!(cache.view.is_some(), is_kept, "{time}");
        }
    }
}
