//! Forwards posted events to a node.
//!
//! Owns: the identity and seal time of a post, the choice of the node, and retries on other nodes.
//! Does not own: parsing the body (`event_json`), counting the events (done by the nodes).
//!
//! # Identities
//!
//! Sending a batch is idempotent: nodes count it once per identity (producer, seq). So the same batch can go to one node after another
//! until one acknowledges it. The identity comes from the caller, or is derived from the idempotency key and then the same on each
//! coordinator, or is a new one of this coordinator. A post without an acknowledgement may be counted in part. The next post with the
//! same content resumes its identity (`unacknowledged`).
//!
//! A resumed post keeps its seal time, which is the time of events without a time. Other repetitions have a new one, so nodes learn which
//! times come from this coordinator's clock.
//!
//! # Choice of the node
//!
//! Any active node can split a batch and forward its blocks. Suspect nodes come last. If a node cannot reach the owners, or has
//! another view of them, the same batch goes to the next node after a pause. The rounds over all nodes continue until the time limit, so
//! that membership can converge.
//!
//! If another region is reachable, the own one gets half of the time, and the other one the same batch afterwards. Regions exchange what
//! they have, so one acknowledgement is enough.

mod identity;
mod unacknowledged;

pub(crate) use identity::BatchIdentity;
pub(crate) use unacknowledged::{DedupKey, RunningPost};

use crate::cluster::fanout::{Deadline, NodeFailure};
use crate::cluster::peers::Peers;
use crate::cluster::regions::Regions;
use crate::cluster::routing::{NO_NODES, Peer};
use crate::events::event_json::EventBody;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;
use tidemark_model::cluster::member::{Member, MemberState, View};
use tidemark_model::data::block::ProducerId;
use tidemark_model::data::canonical;
use tidemark_model::data::derived_id::DerivedId;
use tidemark_model::data::sender_clock::ReceiverClock;
use tidemark_model::data::time::{Clock, EventTime};
use tidemark_proto::{CLOCK_OFFSET_METADATA, SEALED_ON_RECEIPT_METADATA, v1};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout_at};
use unacknowledged::UnacknowledgedPosts;

/// Pause before a batch goes to the next node, after a node failed to send it to the owners.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

#[derive(Debug, thiserror::Error)]
pub(crate) enum PostError {
    /// Retry a moment later.
    #[error("{max} posts are in progress (max_posts): retry in a moment")]
    Busy { max: NonZeroUsize },
    /// Start a node, or configure the addresses of the nodes.
    #[error("{NO_NODES}")]
    NoMembers,
    /// A node refused the batch. Follow its message.
    #[error("{}", .0.message)]
    Refused(v1::Refusal),
    /// The events may be counted. Retry with the same identity, so that they count once.
    #[error("no node acknowledged the events; the last one, {node}, {reason}")]
    Unacknowledged { node: String, reason: String },
}

impl PostError {
    /// Returns true if the region cannot accept any events, as opposed to these.
    fn is_outage(&self) -> bool {
        match self {
            Self::Busy { .. } => false,
            Self::NoMembers | Self::Unacknowledged { .. } => true,
            Self::Refused(refusal) => is_transient(refusal),
        }
    }
}

/// Post that no node acknowledged.
#[derive(Debug)]
pub(crate) struct FailedPost {
    pub(crate) error: PostError,
    /// True if a node may have counted some of the events. Otherwise the post can be repeated as a new one.
    pub(crate) may_be_counted: bool,
}

impl FailedPost {
    pub(crate) fn is_sealed_too_long_ago(&self) -> bool {
        matches!(&self.error, PostError::Refused(refusal) if refusal.reason() == v1::RefusalReason::BadSealTime)
    }
}

/// Batch, and the part of this coordinator's clock in its times.
struct Post {
    batch: v1::EventBatch,
    clock: ReceiverClock,
}

pub(crate) struct EventForwarder {
    regions: Arc<Regions>,
    clock: Arc<dyn Clock>,
    producer: ProducerId,
    next_seq: AtomicU64,
    next_node: AtomicUsize,
    pub(crate) timeout: Duration,
    max_posts: NonZeroUsize,
    permits: Arc<Semaphore>,
    unacknowledged: UnacknowledgedPosts,
}

impl EventForwarder {
    pub(crate) fn new(
        timeout: Duration,
        max_posts: NonZeroUsize,
        regions: Arc<Regions>,
        clock: Arc<dyn Clock>,
        producer: ProducerId,
    ) -> Self {
        Self {
            regions,
            unacknowledged: UnacknowledgedPosts::new(Arc::clone(&clock)),
            clock,
            producer,
            next_seq: AtomicU64::new(1),
            next_node: AtomicUsize::new(0),
            timeout,
            max_posts,
            permits: Arc::new(Semaphore::new(max_posts.get())),
        }
    }

    /// Takes one of the permits for concurrent posts. Required before the body is read, because the body uses most of the memory.
    pub(crate) fn admit(&self) -> Result<OwnedSemaphorePermit, PostError> {
        let permit = Arc::clone(&self.permits).try_acquire_owned();
        permit.map_err(|_| PostError::Busy { max: self.max_posts })
    }

    pub(crate) fn now(&self) -> EventTime {
        self.clock.now()
    }

    /// Begins a post without an identity from its caller. It resumes the identity of an equal post that was not acknowledged.
    pub(crate) fn begin(&self, key: DedupKey) -> RunningPost<'_> {
        let named = match &key {
            DedupKey::Key(hash) => Some(hash.block_id()),
            DedupKey::Body(..) => None,
        };
        let sealed_at = self.now();
        self.unacknowledged.begin(key, || match named {
            Some(DerivedId { producer, seq }) => BatchIdentity { producer, seq, sealed_at },
            None => {
                let seq = self.next_seq.fetch_add(1, Ordering::Relaxed);
                BatchIdentity { producer: self.producer, seq, sealed_at }
            }
        })
    }

    /// Records the acknowledgement of a post that had an identity from its caller.
    pub(crate) fn acknowledged(&self, key: &DedupKey, identity: BatchIdentity) {
        self.unacknowledged.forget(key, identity);
    }

    /// Converts the times of a body and sends its events. `is_sealed_on_receipt`: a repetition may have this identity with another seal time.
    pub(crate) async fn send(
        &self,
        body: &mut EventBody,
        identity: BatchIdentity,
        is_sealed_on_receipt: bool,
        deadline: Deadline,
    ) -> Result<v1::BatchAck, FailedPost> {
        let offset_ms = body.convert_times(identity.sealed_at);
        let clock = ReceiverClock { is_seal_time: is_sealed_on_receipt, offset_ms };
        self.send_post(&Post { batch: identity.batch(std::mem::take(&mut body.events)), clock }, deadline)
            .await
    }

    /// Sends events whose seal time is the same for each attempt.
    pub(crate) async fn send_events(
        &self,
        events: Vec<v1::Event>,
        identity: BatchIdentity,
        deadline: Deadline,
    ) -> Result<v1::BatchAck, FailedPost> {
        self.send_post(&Post { batch: identity.batch(events), clock: ReceiverClock::default() }, deadline)
            .await
    }

    /// Sends a post to one node after another until one acknowledges or refuses it.
    async fn send_post(&self, post: &Post, deadline: Deadline) -> Result<v1::BatchAck, FailedPost> {
        let others =
            if self.has_bound_site(&post.batch.events) { Vec::new() } else { self.regions.reachable() };
        let share = |regions_left: usize| Deadline::after(deadline.remaining() / regions_left as u32);
        let own_deadline = if others.is_empty() { deadline } else { share(others.len() + 1) };
        let mut failed = match self.send_to_region(&self.regions.own.peers, post, own_deadline).await {
            Err(failed) if failed.error.is_outage() => failed,
            outcome => return outcome,
        };
        for (tried, region) in others.iter().enumerate() {
            match self.send_to_region(&region.peers, post, share(others.len() - tried)).await {
                Ok(ack) => return Ok(ack),
                Err(elsewhere) => failed.may_be_counted |= elsewhere.may_be_counted,
            }
        }
        Err(failed)
    }

    fn has_bound_site(&self, events: &[v1::Event]) -> bool {
        let bindings = self.regions.bindings();
        let is_bound = |events: &[v1::Event]| {
            let site = std::str::from_utf8(&events[0].site).ok().and_then(|site| canonical::site(site).ok());
            site.is_some_and(|site| bindings.is_bound(&site))
        };
        !bindings.is_empty() && events.chunk_by(|a, b| a.site == b.site).any(is_bound)
    }

    async fn send_to_region(
        &self,
        peers: &Peers,
        post: &Post,
        deadline: Deadline,
    ) -> Result<v1::BatchAck, FailedPost> {
        let first = self.next_node.fetch_add(1, Ordering::Relaxed);
        let mut last = None;
        let mut may_be_counted = false;
        loop {
            let nodes = nodes_in_order(peers.routing().view(), first);
            let error = match self.send_to_each(peers, &nodes, post, deadline, &mut may_be_counted).await {
                // Members may agree in the next round, and the view may have changed.
                Err(PostError::Refused(refusal))
                    if is_transient(&refusal) && deadline.remaining() > RETRY_PAUSE =>
                {
                    last = Some(refusal);
                    continue;
                }
                // The last refusal explains more than the missing members.
                Err(PostError::NoMembers) => last.map_or(PostError::NoMembers, PostError::Refused),
                Err(error) => error,
                Ok(ack) => return Ok(ack),
            };
            return Err(FailedPost { error, may_be_counted });
        }
    }

    /// Sends a batch to these nodes, one after another, until one acknowledges it. Sets `may_be_counted` if a node may have counted some events.
    async fn send_to_each(
        &self,
        peers: &Peers,
        nodes: &[Peer],
        post: &Post,
        deadline: Deadline,
        may_be_counted: &mut bool,
    ) -> Result<v1::BatchAck, PostError> {
        let mut last = PostError::NoMembers;
        for (tried, node) in nodes.iter().enumerate() {
            // Each node gets an equal share of the remaining time, so that one that hangs does not use it up.
            let share = Deadline::after(deadline.remaining() / (nodes.len() - tried) as u32);
            match self.send_to(peers, node, post, share).await {
                Ok(v1::BatchAck { refused: Some(refusal), nothing_counted, .. }) => {
                    *may_be_counted |= !nothing_counted;
                    if !is_transient(&refusal) {
                        return Err(PostError::Refused(refusal));
                    }
                    tracing::debug!(node = %node.id, reason = %refusal.message, "node cannot forward posted events yet");
                    last = PostError::Refused(refusal);
                    sleep(RETRY_PAUSE.min(deadline.remaining() / 2)).await;
                }
                Ok(ack) => return Ok(ack),
                Err(NodeFailure { reason, .. }) => {
                    *may_be_counted = true;
                    tracing::debug!(node = %node.id, %reason, "posted events not acknowledged");
                    // A refusal explains more than a failed connection.
                    if !matches!(last, PostError::Refused(_)) {
                        last = PostError::Unacknowledged { node: node.to_string(), reason };
                    }
                }
            }
        }
        Err(last)
    }

    async fn send_to(
        &self,
        peers: &Peers,
        node: &Peer,
        post: &Post,
        deadline: Deadline,
    ) -> Result<v1::BatchAck, NodeFailure> {
        let mut client = peers.ingest(&node.address)?;
        let mut request = deadline.request(tokio_stream::once(post.batch.clone()));
        if post.clock.is_seal_time {
            request.metadata_mut().insert(SEALED_ON_RECEIPT_METADATA, 1.into());
        }
        if let Some(offset_ms) = post.clock.offset_ms {
            request.metadata_mut().insert(CLOCK_OFFSET_METADATA, offset_ms.into());
        }
        let sending = async {
            let mut acks = client.send_rows(request).await?.into_inner();
            let ack = acks.message().await?;
            ack.ok_or_else(|| NodeFailure::new("closed the stream without an acknowledgement"))
        };
        timeout_at(deadline.at(), sending).await.map_err(|_| deadline.timeout_failure())?
    }
}

/// Returns `true` if another node, or the same one later, may accept the batch.
fn is_transient(refusal: &v1::Refusal) -> bool {
    use v1::RefusalReason::{OwnerUnavailable, OwnersDiffer, TooFewOwners};
    matches!(refusal.reason(), OwnerUnavailable | OwnersDiffer | TooFewOwners)
}

/// Returns the nodes in the order of sending: active ones in rotation, then suspect ones, then joining and leaving ones.
fn nodes_in_order(view: &View, first: usize) -> Vec<Peer> {
    let is_healthy = |node: &&Member| node.state == MemberState::Active && !node.is_suspect;
    let (mut healthy, mut others): (Vec<&Member>, Vec<&Member>) = view.nodes().partition(is_healthy);
    if !healthy.is_empty() {
        let first = first % healthy.len();
        healthy.rotate_left(first);
    }
    others.sort_by_key(|node| node.state != MemberState::Active);
    healthy.into_iter().chain(others).map(Peer::of).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_model::cluster::member::{NodeId, Role};

    #[test]
    fn active_nodes_rotate_and_others_come_last() {
        let member = |name: &str| Member::node(NodeId::new(name).unwrap(), "h:1");
        let view = View::new(vec![
            Member { state: MemberState::Leaving, ..member("a") },
            Member { is_suspect: true, ..member("b") },
            Member { role: Role::Coordinator, ..member("c") },
            member("d"),
            member("e"),
        ]);
        let view = view.unwrap();
        let names = |first| -> Vec<String> {
            nodes_in_order(&view, first).iter().map(|node| node.id.to_string()).collect()
        };
        assert_eq!(names(0), ["d", "e", "b", "a"]);
        assert_eq!(names(3), ["e", "d", "b", "a"]);
        assert!(nodes_in_order(&View::default(), 1).is_empty());
    }
}
