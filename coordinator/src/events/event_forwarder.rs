//! Forwards posted events to a node.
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
//! A node that has taken a batch keeps it for as long as it answers health checks. A second node would only repeat the work of a busy one.
//!
//! If another region is reachable, the own one gets half of the time, and the other one the same batch afterwards. Regions exchange what
//! they have, so one acknowledgement is enough. A region that is counting the batch keeps it while none of its nodes is silent.

mod identity;
mod unacknowledged;

pub(crate) use identity::BatchIdentity;
pub(crate) use unacknowledged::{DedupKey, RunningPost};

use crate::cluster::fanout::{Deadline, NodeFailure};
use crate::cluster::peers::Peers;
use crate::cluster::regions::Regions;
use crate::cluster::routing::{NO_NODES, Peer};
use crate::events::admission::PostAdmission;
use crate::events::event_json::EventBody;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use identity::OwnIdentities;
use prost::Message as _;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tidemark_model::cluster::member::{Member, MemberState, View};
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::blocks::derived_id::DerivedId;
use tidemark_model::data::events::sender_clock::ReceiverClock;
use tidemark_model::data::time::{Clock, EventTime};
use tidemark_model::data::web::canonical;
use tidemark_proto::{
    CLOCK_OFFSET_METADATA, MAX_BATCH_BYTES, SEALED_ON_RECEIPT_METADATA, WITHHELD_SITES_METADATA, v1,
};
use tidemark_server::access::Caller;
use tidemark_server::net::link::Link;
use tokio::time::{sleep, sleep_until, timeout, timeout_at};
use tonic::Code;
use tonic::metadata::MetadataValue;
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_client::HealthClient;
use unacknowledged::UnacknowledgedPosts;

/// Pause before a batch goes to the next node, after a node failed to send it to the owners.
const RETRY_PAUSE: Duration = Duration::from_millis(50);
/// Number of nodes that share the time of a post if they are silent. With more, a short delay would look like silence.
const SILENT_NODES: usize = 3;

#[derive(Debug, thiserror::Error)]
pub(crate) enum PostError {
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
    /// Value of [`WITHHELD_SITES_METADATA`].
    withheld: Option<String>,
    deadline: Deadline,
}

pub(crate) struct EventForwarder {
    regions: Arc<Regions>,
    clock: Arc<dyn Clock>,
    own_identities: OwnIdentities,
    next_node: AtomicUsize,
    pub(crate) timeout: Duration,
    pub(crate) admission: PostAdmission,
    unacknowledged: UnacknowledgedPosts,
}

impl EventForwarder {
    pub(crate) fn new(
        timeout: Duration,
        admission: PostAdmission,
        regions: Arc<Regions>,
        clock: Arc<dyn Clock>,
        producer: ProducerId,
    ) -> Self {
        Self {
            regions,
            unacknowledged: UnacknowledgedPosts::new(Arc::clone(&clock)),
            clock,
            own_identities: OwnIdentities::new(producer),
            next_node: AtomicUsize::new(0),
            timeout,
            admission,
        }
    }

    pub(crate) fn now(&self) -> EventTime {
        self.clock.now()
    }

    /// Begins a post without an identity from its caller. It resumes the identity of an equal post that was not acknowledged.
    pub(crate) fn begin(&self, key: DedupKey, caller: &Caller, events: &[v1::Event]) -> RunningPost<'_> {
        let named = match &key {
            DedupKey::Key(hash) => Some(hash.block_id()),
            DedupKey::Body(..) => None,
        };
        let sealed_at = self.now();
        self.unacknowledged.begin(key, || match named {
            Some(DerivedId { producer, seq }) => BatchIdentity { producer, seq, sealed_at },
            None => self.own_identities.next(caller, events, sealed_at),
        })
    }

    /// Records the acknowledgement of a post that had an identity from its caller.
    pub(crate) fn acknowledged(&self, key: &DedupKey, identity: BatchIdentity) {
        self.unacknowledged.forget(key, identity);
    }

    /// Converts the times of a body and sends its events. `is_sealed_on_receipt`: a repetition may have this identity with another seal time.
    /// `may_change_sites`: it may have this identity with a token for other sites.
    pub(crate) async fn send(
        &self,
        body: &mut EventBody,
        identity: BatchIdentity,
        is_sealed_on_receipt: bool,
        may_change_sites: bool,
        deadline: Deadline,
    ) -> Result<v1::BatchAck, FailedPost> {
        let offset_ms = body.convert_times(identity.sealed_at);
        let clock = ReceiverClock { is_seal_time: is_sealed_on_receipt, offset_ms };
        let withheld =
            may_change_sites.then(|| Vec::from_iter(body.withheld_sites.iter().cloned()).join("\n"));
        self.send_post(&Post {
            batch: identity.batch(std::mem::take(&mut body.events)),
            clock,
            withheld,
            deadline,
        })
        .await
    }

    /// Sends events whose seal time is the same for each attempt.
    pub(crate) async fn send_events(
        &self,
        events: Vec<v1::Event>,
        identity: BatchIdentity,
        deadline: Deadline,
    ) -> Result<v1::BatchAck, FailedPost> {
        self.send_post(&Post {
            batch: identity.batch(events),
            clock: ReceiverClock::default(),
            withheld: None,
            deadline,
        })
        .await
    }

    /// Sends a post to one node after another until one acknowledges or refuses it.
    async fn send_post(&self, post: &Post) -> Result<v1::BatchAck, FailedPost> {
        let deadline = post.deadline;
        // Nodes cannot even refuse a batch that is far too large.
        let size_bytes = post.batch.encoded_len();
        if size_bytes > MAX_BATCH_BYTES {
            let message = format!("the batch has {size_bytes} bytes; at most {MAX_BATCH_BYTES} are possible");
            return Err(FailedPost {
                error: refused(v1::RefusalReason::TooLarge, message),
                may_be_counted: false,
            });
        }
        let others =
            if self.has_bound_site(&post.batch.events) { Vec::new() } else { self.regions.reachable() };
        let share = |regions_left: usize| Deadline::after(deadline.remaining() / regions_left as u32);
        let own_deadline = if others.is_empty() { deadline } else { share(others.len() + 1) };
        let mut failed = match self.send_to_region(&self.regions.own.peers, post, own_deadline).await {
            Err(failed) if failed.error.is_outage() => failed,
            outcome => return outcome,
        };
        for (tried, region) in others.iter().enumerate() {
            if deadline.remaining().is_zero() {
                break;
            }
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

    /// Begins attempts in a region until `deadline`, which ends its part of the post's time.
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
            if tried > 0 && deadline.remaining().is_zero() {
                break;
            }
            let patience = deadline.remaining() / (nodes.len() - tried).min(SILENT_NODES) as u32;
            match self.send_to(peers, node, post, patience, deadline).await {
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
                // The node had no memory to receive the batch. A connection that it closes for too many resets has the same code.
                Err(NodeFailure { refusal: Some(refusal), .. })
                    if refusal.code == Code::ResourceExhausted =>
                {
                    *may_be_counted = true;
                    last = refused(v1::RefusalReason::Overloaded, refusal.message);
                }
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

    /// Waits for a node unless it is silent for `patience`. After the region's `deadline`, the same holds for all its nodes, which own the shards.
    async fn send_to(
        &self,
        peers: &Peers,
        node: &Peer,
        post: &Post,
        patience: Duration,
        deadline: Deadline,
    ) -> Result<v1::BatchAck, NodeFailure> {
        let mut client = peers.ingest(&node.address)?;
        let mut request = post.deadline.request(tokio_stream::once(post.batch.clone()));
        if post.clock.is_seal_time {
            request.metadata_mut().insert(SEALED_ON_RECEIPT_METADATA, 1.into());
        }
        if let Some(sites) = &post.withheld {
            request
                .metadata_mut()
                .insert_bin(WITHHELD_SITES_METADATA, MetadataValue::from_bytes(sites.as_bytes()));
        }
        if let Some(offset_ms) = post.clock.offset_ms {
            request.metadata_mut().insert(CLOCK_OFFSET_METADATA, offset_ms.into());
        }
        let health = HealthClient::new(peers.link(&node.address)?);
        let sending = async {
            // A node accepts the call before it reads the batch.
            let silence = Deadline::after(patience);
            let call = timeout_at(silence.at(), client.send_rows(request)).await;
            let mut acks = call.map_err(|_| silence.timeout_failure())??.into_inner();
            tokio::select! {
                biased;
                ack = acks.message() => ack?.ok_or_else(|| NodeFailure::new("closed the stream without an acknowledgement")),
                () = until_silent(health, patience) => Err(silence.timeout_failure()),
            }
        };
        let region_fails = async {
            sleep_until(deadline.at() - patience).await;
            until_any_is_silent(peers, patience).await;
        };
        tokio::select! {
            biased;
            sent = timeout_at(post.deadline.at(), sending) => sent.map_err(|_| post.deadline.timeout_failure())?,
            () = region_fails, if deadline.at() < post.deadline.at() => Err(deadline.timeout_failure()),
        }
    }
}

async fn until_any_is_silent(peers: &Peers, patience: Duration) {
    let mut silences = FuturesUnordered::new();
    for node in nodes_in_order(peers.routing().view(), 0) {
        if let Ok(link) = peers.link(&node.address) {
            silences.push(until_silent(HealthClient::new(link), patience));
        }
    }
    silences.next().await;
}

/// Returns once a node has not answered for this long. Errors are left to the call of the batch: a node that stops finishes it, and refuses
/// new ones.
async fn until_silent(mut health: HealthClient<Link>, patience: Duration) {
    let pause = (patience / 4).max(RETRY_PAUSE);
    loop {
        sleep(pause).await;
        if timeout(patience * 3 / 4, health.check(HealthCheckRequest::default())).await.is_err() {
            return;
        }
    }
}

fn refused(reason: v1::RefusalReason, message: String) -> PostError {
    PostError::Refused(v1::Refusal { reason: reason.into(), message, ..v1::Refusal::default() })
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
