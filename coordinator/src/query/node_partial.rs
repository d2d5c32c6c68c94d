//! Partials of a query, as received from the nodes.

use super::round::NodeReply;
use super::scheduler::MissingShard;
use crate::admission::Lease;
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_model::query::Query;
use tidemark_model::query::partial::Partial;
use tidemark_proto::v1;

/// Partial from one node. Cheap to clone.
#[derive(Clone)]
pub(super) struct NodePartial {
    pub(super) partial: Arc<Partial>,
    pub(super) memory: Arc<Lease>,
    /// Reply that contained the partial, without it.
    pub(super) reply: Arc<v1::PartialReply>,
}

impl NodePartial {
    pub(super) fn needs_ranking(&self) -> bool {
        self.reply.needs_ranking && !self.reply.answered.is_empty()
    }
}

/// Partials of all shards that were answered for.
pub(super) struct CollectedPartials {
    /// Replies for disjoint sets of shards.
    pub(super) replies: Vec<NodeReply<NodePartial>>,
    /// All other shards.
    pub(super) missing: BTreeMap<u32, MissingShard>,
}

impl CollectedPartials {
    /// Returns whether all nodes have seen old days in the same form.
    pub(super) fn agree_on_history(&self) -> bool {
        let mut digests = self.answering().map(|content| content.partial.facts.history_digest);
        digests.next().is_none_or(|first| digests.all(|other| other == first))
    }

    /// Returns the newest replacement in the range, if some nodes may have read its days in their earlier form.
    pub(super) fn disputed_replacement(&self) -> Option<u64> {
        let days = || self.answering().filter_map(|content| content.reply.replaced_days);
        let newest = days().map(|days| days.after).max()?;
        (self.answering().count() > 1 && days().any(|days| days.before != newest)).then_some(newest)
    }

    /// Returns true if a node has read nothing, because the query must be [ranked](super::shortlist) first.
    pub(super) fn needs_ranking(&self) -> bool {
        self.answering().any(NodePartial::needs_ranking)
    }

    /// Returns false if some data cannot be read now. Days that are no longer kept do not count.
    pub(super) fn is_readable(&self) -> bool {
        self.missing.is_empty()
            && !self.replies.iter().any(|reply| reply.content.partial.facts.ask_another_owner)
    }

    fn answering(&self) -> impl Iterator<Item = &NodePartial> {
        self.replies.iter().filter(|reply| !reply.answered.is_empty()).map(|reply| &reply.content)
    }

    /// Returns true if the nodes keep the partials of all shards, and can tell their changes.
    pub(super) fn are_kept(&self) -> bool {
        self.missing.is_empty() && self.replies.iter().all(|reply| reply.content.reply.version != 0)
    }

    /// Returns the size of the data of their answer. Rows without events have no size in a partial.
    pub(super) fn work_bytes(&self, query: &Query) -> usize {
        if query.fill { usize::MAX } else { self.bytes() }
    }

    /// Returns the memory of all partials.
    pub(super) fn bytes(&self) -> usize {
        self.replies.iter().map(|reply| reply.content.memory.bytes()).sum()
    }

    /// Returns the number of rows that the nodes scanned.
    pub(super) fn rows_scanned(&self) -> u64 {
        let rows = self.replies.iter().map(|reply| reply.content.partial.facts.rows_scanned);
        rows.fold(0, u64::saturating_add)
    }
}
