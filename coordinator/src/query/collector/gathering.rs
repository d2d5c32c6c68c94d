//! Gathers the queries of a job or tick that can share their first round.
//!
//! Queries go together if they ask the same nodes about the same site from the same time on. Those read the same files, and only their numbers
//! can add up. The last five minutes therefore never wait for a year. Live queries that the nodes keep read only new events, so those of a tick
//! go together whatever their start.

use super::node_call::Question;
use crate::cluster::fanout::Deadline;
use crate::cluster::routing::ReadRouting;
use crate::query::node_partial::NodePartial;
use crate::query::round::RoundResult;
use parking_lot::Mutex;
use prost::Message as _;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use tidemark_proto::{MAX_MESSAGE_BYTES, MAX_QUERIES_PER_CALL};
use tokio::sync::oneshot;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Occasion {
    Job(usize),
    Tick(u64),
}

/// Each gathering lasts while a query waits in it.
#[derive(Default)]
pub(in crate::query) struct Gatherings(Mutex<BTreeMap<Occasion, Weak<Gathering>>>);

impl Gatherings {
    pub(super) fn at(&self, occasion: Occasion) -> Arc<Gathering> {
        let mut all = self.0.lock();
        if let Some(gathering) = all.get(&occasion).and_then(Weak::upgrade) {
            return gathering;
        }
        all.retain(|_, gathering| gathering.strong_count() > 0);
        let gathering = Arc::new(Gathering { occasion, waiting: Mutex::default() });
        all.insert(occasion, Arc::downgrade(&gathering));
        gathering
    }
}

/// Queries that are about to ask the nodes.
pub(super) struct Gathering {
    occasion: Occasion,
    waiting: Mutex<Vec<WaitingQuery>>,
}

pub(super) struct WaitingQuery {
    pub(super) question: Arc<Question>,
    /// Stands for the region.
    pub(super) routing: Arc<ReadRouting>,
    pub(super) deadline: Deadline,
    /// Dropped if the query must ask alone.
    pub(super) result: oneshot::Sender<RoundResult<NodePartial>>,
}

impl Gathering {
    /// Waits for the queries that begin at the same moment. Returns those for which the caller runs the round: none if another query has taken it along.
    pub(super) async fn join(&self, query: WaitingQuery) -> Vec<WaitingQuery> {
        let question = Arc::clone(&query.question);
        self.waiting.lock().push(query);
        loop {
            let before = self.waiting.lock().len();
            tokio::task::yield_now().await;
            if self.waiting.lock().len() <= before {
                return self.take_group(&question);
            }
        }
    }

    fn take_group(&self, question: &Arc<Question>) -> Vec<WaitingQuery> {
        let mut waiting = self.waiting.lock();
        waiting.retain(|query| !query.result.is_closed());
        let Some(at) = waiting.iter().position(|query| Arc::ptr_eq(&query.question, question)) else {
            return Vec::new();
        };
        let mut group = vec![waiting.remove(at)];
        let mut bytes = 0;
        for other in std::mem::take(&mut *waiting) {
            if group.len() < MAX_QUERIES_PER_CALL
                && bytes < MAX_MESSAGE_BYTES
                && group[0].goes_with(&other, self.occasion)
            {
                bytes += other.question.request.encoded_len();
                group.push(other);
            } else {
                waiting.push(other);
            }
        }
        group
    }
}

impl WaitingQuery {
    fn goes_with(&self, other: &Self, occasion: Occasion) -> bool {
        let ours = &self.question.query;
        let theirs = &other.question.query;
        // A round has one deadline. That of a lookup, for example, leaves half of the time to its query.
        let time = self.deadline.remaining();
        Arc::ptr_eq(&self.routing, &other.routing)
            && ours.site == theirs.site
            && (ours.from == theirs.from || matches!(occasion, Occasion::Tick(_)))
            && time.abs_diff(other.deadline.remaining()) <= time / 4
    }
}
