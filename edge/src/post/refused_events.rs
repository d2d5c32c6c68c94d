//! Choice of the refused events and posts that this edge copies.
//!
//! Nodes copy the events that they refuse themselves, such as late ones.

use crate::api::refusal::RefusalReason;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1::{Cause, Reason};
use tidemark_refused::{CopyQueue, CopyTask, DEFAULT_SPACE_BYTES, RefusedBatch, RefusedBy, send_to_nodes};
use tidemark_server::http_error::ApiError;
use tidemark_server::net::link::{Connect, LinkPool};

pub(crate) struct RefusedEvents {
    queue: Arc<CopyQueue>,
    /// Identifies the posts of this run of the edge, together with their numbers.
    producer: ProducerId,
    next_post: AtomicU64,
}

pub(crate) enum RefusedElement {
    /// Event that was built from the post, encoded.
    Event(Reason, Vec<u8>),
    /// JSON that is not an event, with the error.
    Unreadable(String, String),
}

impl RefusedEvents {
    /// Starts the task that sends copies to the first node that takes them.
    pub(crate) fn start(
        producer: ProducerId,
        nodes: Vec<String>,
        connect: Arc<dyn Connect>,
    ) -> (Self, CopyTask) {
        let links = LinkPool::new(connect);
        let queue = Arc::new(CopyQueue::new(DEFAULT_SPACE_BYTES));
        let refused = Self { queue: Arc::clone(&queue), producer, next_post: AtomicU64::new(1) };
        let task = CopyTask::start(async move |stop| {
            send_to_nodes(&queue, || nodes.clone(), |address| links.to(address), stop).await
        });
        (refused, task)
    }

    /// Copies refused elements of a post, each with its position.
    pub(crate) fn add(&self, site: &str, elements: Vec<(u32, RefusedElement)>, now: EventTime) {
        if elements.is_empty() {
            return;
        }
        let batch = self.next_batch(now);
        for (position, element) in elements {
            match element {
                RefusedElement::Event(reason, event) => {
                    self.queue.add_events(&batch, [(position.into(), reason, &event[..])])
                }
                RefusedElement::Unreadable(json, message) => {
                    self.queue.add(
                        batch.request(position.into(), Reason::Unreadable, site, json.as_bytes(), message),
                        now,
                    );
                }
            }
        }
    }

    /// Copies the body of a post that was refused for a reason that its sender or the edge's settings can correct.
    ///
    /// The copy has no site, because the edge does not know the site, or the sender may not send its events.
    pub(crate) fn add_post(&self, body: &[u8], refusal: &ApiError, now: EventTime) {
        let reason = if RefusalReason::MALFORMED.is_reason_of(refusal) {
            Reason::Unreadable
        } else if RefusalReason::UNKNOWN_SITE.is_reason_of(refusal)
            || RefusalReason::ORIGIN.is_reason_of(refusal)
        {
            Reason::SiteNotAllowed
        } else {
            return;
        };
        let mut copy = self.next_batch(now).request(0, reason, "", body, refusal.message.clone());
        copy.set_cause(refusal.cause.unwrap_or(Cause::Other));
        self.queue.add(copy, now);
    }

    fn next_batch(&self, now: EventTime) -> RefusedBatch<'static> {
        let seq = self.next_post.fetch_add(1, Ordering::Relaxed);
        RefusedBatch {
            producer: self.producer.to_wire(),
            seq,
            sealed_at: now,
            refused_at: now,
            refused_by: RefusedBy::Edge,
        }
    }
}
