//! Refused events of all nodes.

use crate::admission::{Held, Job, metered_link};
use crate::cluster::fanout::{Deadline, NodeFailure, call_all};
use crate::cluster::peers::Peers;
use crate::cluster::routing::Peer;
use crate::events::event_forwarder::{BatchIdentity, EventForwarder};
use crate::events::event_json::{self, EventBody};
use crate::query::AnswerError;
use futures::StreamExt as _;
use futures::stream;
use prost::Message as _;
use std::sync::Arc;
use std::time::Duration;
use tidemark_proto::v1::refused_events_client::RefusedEventsClient;
use tidemark_proto::v1::{self, Reason};
use tidemark_proto::{MAX_MEMBER_MESSAGE_BYTES, MAX_MESSAGE_BYTES};
use tidemark_refused::resend::{ResentBatch, ResentEvent, Tally, batches};
use tidemark_refused::{
    CopyQueue, DEFAULT_SPACE_BYTES, RefusedBatch, RefusedBy, limit_sites, search, send_to_nodes,
};
use tidemark_server::access::Caller;
use tidemark_server::access::token::Scope;
use tidemark_server::net::link::Link;
use tokio_util::sync::CancellationToken;

const LIST_TIMEOUT: Duration = Duration::from_secs(10);
/// Memory of decoded copies and their JSON, in multiples of their encoded size.
const LIST_FACTOR: usize = 4;
/// Concurrent batches of events that are sent again.
const BATCHES_AT_A_TIME: usize = 16;

/// Refused events of all nodes.
pub(crate) struct RefusedEventService {
    peers: Arc<Peers>,
    forwarder: Arc<EventForwarder>,
    queue: CopyQueue,
}

impl RefusedEventService {
    pub(crate) fn new(peers: Arc<Peers>, forwarder: Arc<EventForwarder>) -> Self {
        Self { peers, forwarder, queue: CopyQueue::new(DEFAULT_SPACE_BYTES) }
    }

    /// Passes copies on to nodes until `stop`.
    pub(crate) async fn run(&self, stop: CancellationToken) {
        let nodes = || self.peers.routing().view().nodes().map(|node| node.address.clone()).collect();
        send_to_nodes(&self.queue, nodes, |address| self.peers.link(address), stop).await;
    }

    fn client(link: Link) -> RefusedEventsClient<Link> {
        RefusedEventsClient::new(link)
            .max_decoding_message_size(MAX_MEMBER_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES)
    }

    /// Returns the newest refused events of all nodes that the caller may read.
    ///
    /// # Errors
    /// If the caller lacks a permission, or the list gets no memory.
    pub(crate) async fn list(
        &self,
        job: &Job,
        mut request: v1::ListRefusedRequest,
        caller: &Caller,
    ) -> Result<Held<v1::ListRefusedReply>, AnswerError> {
        limit_sites(&mut request, caller)?;

        let routing = self.peers.routing();
        let nodes: Vec<Peer> = routing.view().nodes().map(Peer::of).collect();
        let deadline = Deadline::after(LIST_TIMEOUT);
        let received = Arc::new(job.empty_lease());
        let calls = nodes.iter().map(|node| {
            let client = self
                .peers
                .link(&node.address)
                .map(|link| Self::client(metered_link(link, &received, LIST_FACTOR)));
            let request = deadline.request(request.clone());
            async move { Ok::<_, NodeFailure>(client?.list(request).await?.into_inner()) }
        });
        let replies = call_all(calls, deadline, |_| false).await;
        if let Some(error) = replies.iter().find_map(|reply| reply.as_ref().err()?.memory) {
            return Err(error.into());
        }
        let replies = nodes
            .iter()
            .zip(replies)
            .map(|(node, reply)| reply.map_err(|failure| format!("{} {}", node.id, failure.reason)));
        let mut merged = search::merge(&request, replies);
        merged.missing.extend(routing.view().failed().iter().map(|node| format!("{node} failed")));
        Ok(job.hold(merged, received.take()))
    }

    /// Sends the refused events that match a request again.
    ///
    /// # Errors
    /// If the caller lacks a permission, or the list gets no memory.
    pub(crate) async fn resend(
        &self,
        job: &Job,
        mut request: v1::ListRefusedRequest,
        caller: &Caller,
    ) -> Result<v1::ResendReply, AnswerError> {
        caller.may_for_some_site(Scope::Ingest)?;
        if request.limit == 0 {
            request.limit = search::MAX_EVENTS;
        }
        let Held { value: listed, lease: _memory, .. } = self.list(job, request.clone(), caller).await?;
        let mut tally = Tally::default();
        let mut events = Vec::new();
        for copy in &listed.events {
            match ResentEvent::of(copy, event_json::read_one) {
                Some(event)
                    if event.is_permitted(copy, &request.reasons) && caller.may_send(&event.event.site) =>
                {
                    events.push(event)
                }
                Some(_) => tally.reject(Reason::SiteNotAllowed),
                None => tally.reject(Reason::Unreadable),
            }
        }
        let sending = batches(events).into_iter().map(|batch| self.send(batch));
        let mut sent = stream::iter(sending).buffer_unordered(BATCHES_AT_A_TIME);
        while let Some((ids, outcome)) = sent.next().await {
            tally.add(ids, outcome);
        }
        let (reply, counted) = tally.finish(listed);
        if !counted.is_empty() {
            self.unlist(counted).await;
        }
        Ok(reply)
    }

    async fn send(&self, batch: ResentBatch) -> (Vec<bytes::Bytes>, Result<v1::BatchAck, String>) {
        let ResentBatch { ids, identity, sealed_at, events } = batch;
        let identity = BatchIdentity { producer: identity.producer, seq: identity.seq, sealed_at };
        let deadline = Deadline::after(self.forwarder.timeout);
        let sent = self.forwarder.send_events(events, identity, deadline).await;
        (ids, sent.map_err(|post| post.error.to_string()))
    }

    /// Tells a node which events count now, so that they are no longer listed.
    async fn unlist(&self, counted: Vec<bytes::Bytes>) {
        let request = v1::KeepRefusedRequest { counted, ..v1::KeepRefusedRequest::default() };
        for node in self.peers.routing().view().nodes() {
            let Ok(mut client) = self.peers.link(&node.address).map(Self::client) else { continue };
            let request = Deadline::after(LIST_TIMEOUT / 4).request(request.clone());
            if client.keep(request).await.is_ok() {
                return;
            }
        }
        // The events stay listed. Sending them once more counts nothing.
        self.queue.log_loss(0, "no node noted which events count now");
    }

    fn batch(&self, BatchIdentity { producer, seq, sealed_at }: BatchIdentity) -> RefusedBatch<'static> {
        RefusedBatch {
            producer: producer.to_wire(),
            seq,
            sealed_at,
            refused_at: self.forwarder.now(),
            refused_by: RefusedBy::Coordinator,
        }
    }

    /// Copies the refused elements of a post that was answered.
    pub(crate) fn add_post(&self, body: &EventBody, identity: BatchIdentity, caller: &Caller) {
        if body.unreadable.is_empty() && body.not_allowed.is_empty() {
            return;
        }
        let batch = self.batch(identity);
        for ((index, message), json) in body.unreadable.iter().zip(&body.unreadable_json) {
            // A caller cannot use up the share of another site.
            let site =
                json.site.as_deref().filter(|site| caller.may_send(site.as_bytes())).unwrap_or_default();
            let copy = batch.unreadable_json((*index).into(), site, &json.text, message.clone());
            self.queue.add(copy, batch.refused_at);
        }
        let left_out = body.unreadable.len() - body.unreadable_json.len();
        if left_out > 0 {
            self.queue.leave_out(String::new(), Reason::Unreadable, left_out as u64);
        }
        let events: Vec<Vec<u8>> =
            body.not_allowed_events.iter().map(|event| event.encode_to_vec()).collect();
        let positions = body.not_allowed.iter().map(|&index| index.into());
        let events = positions.zip(&events).map(|(at, event)| (at, Reason::SiteNotAllowed, &event[..]));
        self.queue.add_events(&batch, events);
    }

    /// Copies the start of a body that is not JSON.
    pub(crate) fn add_malformed(&self, body: &[u8], identity: BatchIdentity, message: String) {
        let batch = self.batch(identity);
        self.queue.add(batch.request(0, Reason::Unreadable, "", body, message), batch.refused_at);
    }
}
