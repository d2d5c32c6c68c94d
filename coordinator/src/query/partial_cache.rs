//! Cache of partials for a query that is repeated.
//!
//! Owns: the last partial of each node, adding increments to it, and detecting whether any of them changed since the last answer.
//! Does not own: the choice of the replies that count (`scheduler`), the time of repetitions (`crate::live`).

use super::QueryService;
use super::node_partial::{CollectedPartials, NodePartial};
use super::refresh::{RefreshTimes, Running};
use super::round::NodeReply;
use crate::admission::{MemoryError, run_in_place};
use crate::cluster::routing::{Peer, ReadRouting};
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, OnceLock};
use tidemark_model::cluster::member::View;
use tidemark_model::query::Query;

/// Partials of a repeated query.
#[derive(Default)]
pub struct RefreshCache {
    /// Partials of the query itself.
    pub(super) answer: PartialCache,
    /// Their sum.
    pub(super) running: Option<Running>,
    /// Partials of its probe (see [`tidemark_model::query::versus`]).
    pub(super) probe: PartialCache,
    /// Partials of the lookups of its URLs.
    pub(super) lookups: Vec<PartialCache>,
    /// True if the last answer needed all rows of the nodes, because the site has several spellings.
    pub(super) has_spread_urls: bool,
    pub(super) times: RefreshTimes,
}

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
    /// True if all nodes keep the query, so that they answer it again in little time.
    pub(super) is_kept: bool,
    /// Set while the query takes too long. It then asks alone, so that it does not delay each update of its screen.
    pub(super) is_overdue: AtomicBool,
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

/// Difference between the partials of two answers.
pub(super) struct Progress {
    pub(super) can_differ: bool,
    /// `None` if the rows have changed in another way, too.
    pub(super) increments: Option<Vec<NodePartial>>,
}

impl PartialCache {
    /// Returns a cache for one answer. Nodes keep its query by its text, and send whole partials.
    pub(super) fn unnamed() -> Self {
        Self { follower: OnceLock::from(0), ..Self::default() }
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
            self.replies = KnownReplies::default();
            self.view = None;
        }
    }

    /// Caches the partials of a new answer. Replaces each increment among them by the node's whole partial.
    pub(super) fn update(
        &mut self,
        collected: &mut CollectedPartials,
        routing: &ReadRouting,
    ) -> Result<Progress, MemoryError> {
        let mut earlier = Arc::unwrap_or_clone(std::mem::take(&mut self.replies).0);
        let view = self.view.take();
        let mut continues = view.is_some() && earlier.len() == collected.replies.len();
        let mut can_differ = view.as_ref() != Some(routing.view());
        let mut increments = Vec::new();
        for NodeReply { peer, requested, content, .. } in &mut collected.replies {
            if !content.reply.unchanged && !content.reply.is_increment {
                continues = false;
                continue;
            }
            let Some(at) = earlier.iter().position(|known| known.is_for(peer, requested)) else {
                unreachable!("such a reply is decoded only if its base is known")
            };
            let known = earlier.swap_remove(at).content;
            can_differ |= known.reply.missing_nodes != content.reply.missing_nodes;
            if !content.reply.unchanged {
                let whole = add_increment(known, content)?;
                increments.push(std::mem::replace(content, whole));
            }
        }
        let versioned = collected.replies.iter().filter(|reply| reply.content.reply.version != 0);
        self.replies = KnownReplies(Arc::new(versioned.cloned().collect()));
        self.is_kept = collected.are_kept();
        self.view = self.is_kept.then(|| Arc::clone(routing.view()));
        can_differ |= !continues || !increments.is_empty();
        Ok(Progress { can_differ, increments: continues.then_some(increments) })
    }
}

fn add_increment(mut whole: NodePartial, increment: &NodePartial) -> Result<NodePartial, MemoryError> {
    let before = whole.partial.counted_bytes();
    run_in_place(increment.memory.bytes(), || {
        Arc::make_mut(&mut whole.partial).add_increment(&increment.partial);
    });
    whole.memory.grow(whole.partial.counted_bytes().saturating_sub(before))?;
    Ok(NodePartial { reply: Arc::clone(&increment.reply), ..whole })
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
