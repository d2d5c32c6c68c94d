//! Copies of the events and posts that this edge refused.
//!
//! Owns: making the copies, and sending them to a node.
//! Does not own: files of copies (nodes), the replies to senders (`refusal`).
//!
//! Nodes copy the events that they refuse themselves, such as late ones.

use crate::metrics::RefusalReason;
use crate::refusal::Refusal;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tidemark_model::data::block::ProducerId;
use tidemark_model::data::time::EventTime;
use tidemark_model::refused::copy::{RefusedBatch, RefusedBy};
use tidemark_proto::v1::Reason;
use tidemark_server::link::{Connect, LinkPool};
use tidemark_server::refused_events::{DEFAULT_SPACE_BYTES, RefusedEventQueue};
use tokio_util::sync::CancellationToken;

/// Copies of refused events, on their way to a node.
pub(crate) struct RefusedEvents {
    queue: RefusedEventQueue,
    /// Identifies the posts of this run of the edge, together with their numbers.
    producer: ProducerId,
    next_post: AtomicU64,
}

pub(crate) enum RefusedElement<'a> {
    /// Event that was built from the post, encoded.
    Event(Reason, Vec<u8>),
    /// JSON that is not an event, with the error.
    Unreadable(&'a str, String),
}

impl RefusedEvents {
    pub(crate) fn new(producer: ProducerId) -> Self {
        let queue = RefusedEventQueue::new(DEFAULT_SPACE_BYTES);
        Self { queue, producer, next_post: AtomicU64::new(1) }
    }

    /// Sends copies to the first node that takes them, until `stop`.
    pub(crate) async fn run(&self, nodes: &[String], connect: Arc<dyn Connect>, stop: CancellationToken) {
        let plain = |address: &String| {
            let plain = address.split_once("://").map_or(address.as_str(), |(_, rest)| rest);
            plain.trim_end_matches('/').to_owned()
        };
        let nodes: Vec<String> = nodes.iter().map(plain).collect();
        let links = LinkPool::new(connect);
        self.queue.send_to_nodes(|| nodes.clone(), |address| links.to(address), stop).await;
    }

    /// Copies refused elements of a post, each with its position.
    pub(crate) fn add(&self, site: &str, elements: Vec<(usize, RefusedElement<'_>)>, now: EventTime) {
        if elements.is_empty() {
            return;
        }
        self.with_batch(now, |batch| {
            for (position, element) in elements {
                let position = position as u64;
                match element {
                    RefusedElement::Event(reason, event) => {
                        self.queue.add_events(batch, [(position, reason, &event[..])]);
                    }
                    RefusedElement::Unreadable(json, message) => {
                        let reason = Reason::Unreadable;
                        self.queue.add(batch.request(position, reason, site, json.as_bytes(), message), now);
                    }
                }
            }
        });
    }

    /// Copies the body of a post that was refused for a reason that its sender or the edge's settings can correct.
    ///
    /// The copy has no site, because the edge does not know the site, or the sender may not send its events.
    pub(crate) fn add_post(&self, body: &[u8], refusal: &Refusal, now: EventTime) {
        let reason = match refusal.reason() {
            Some(RefusalReason::Malformed) => Reason::Unreadable,
            Some(RefusalReason::UnknownSite | RefusalReason::Origin) => Reason::SiteNotAllowed,
            _ => return,
        };
        self.with_batch(now, |batch| {
            self.queue.add(batch.request(0, reason, "", body, refusal.message().to_owned()), now);
        });
    }

    fn with_batch(&self, now: EventTime, add: impl FnOnce(&RefusedBatch<'_>)) {
        let producer = self.producer.to_wire();
        let seq = self.next_post.fetch_add(1, Ordering::Relaxed);
        let refused_by = RefusedBy::Edge;
        add(&RefusedBatch { producer: &producer, seq, sealed_at: now, refused_at: now, refused_by });
    }
}
