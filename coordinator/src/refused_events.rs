//! Refused events of all nodes.
//!
//! Owns: passing copies of refused posts on to a node, searching the copies of all nodes, and sending events again.
//! Does not own: files of copies (nodes), their JSON (`json`), the batches that send events again (`tidemark_model::refused`).

mod grpc;
mod json;
mod merge;
mod posts;

pub(crate) use grpc::RefusedEventsApi;
pub(crate) use json::resent_to_json;
pub use json::{refused_event_text, refused_to_csv, refused_to_json};

use crate::event_forwarder::{BatchIdentity, EventForwarder};
use crate::event_json;
use crate::fanout::{Deadline, NodeFailure, call_all};
use crate::peers::Peers;
use crate::plan::Peer;
use crate::site_names::SiteNames;
use futures::StreamExt as _;
use futures::stream;
use prost::Message as _;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::time::EventTime;
use tidemark_model::refused::resend::{ResentBatch, ResentEvent, batches};
use tidemark_proto::v1::refused_event::Content;
use tidemark_proto::v1::refused_events_client::RefusedEventsClient;
use tidemark_proto::v1::{self, Reason};
use tidemark_proto::{MAX_MEMBER_MESSAGE_BYTES, MAX_MESSAGE_BYTES};
use tidemark_server::access::token::Scope;
use tidemark_server::access::{Caller, Forbidden};
use tidemark_server::link::{AddressError, Link};
use tidemark_server::refused_events::{DEFAULT_SPACE_BYTES, RefusedEventQueue, limit_sites};
use tokio_util::sync::CancellationToken;

const LIST_TIMEOUT: Duration = Duration::from_secs(10);
/// Largest number of events that are listed, or sent again, at a time.
const MAX_EVENTS: u32 = 10_000;
const DEFAULT_EVENTS: u32 = 100;
/// Concurrent batches of events that are sent again.
const BATCHES_AT_A_TIME: usize = 16;

/// Refused events of all nodes.
pub(crate) struct RefusedEventService {
    peers: Arc<Peers>,
    forwarder: Arc<EventForwarder>,
    site_names: Arc<SiteNames>,
    queue: RefusedEventQueue,
}

impl RefusedEventService {
    pub(crate) fn new(peers: Arc<Peers>, forwarder: Arc<EventForwarder>, site_names: Arc<SiteNames>) -> Self {
        Self { peers, forwarder, site_names, queue: RefusedEventQueue::new(DEFAULT_SPACE_BYTES) }
    }

    /// Passes copies on to nodes until `stop`.
    pub(crate) async fn run(&self, stop: CancellationToken) {
        let nodes = || self.peers.plan().view().nodes().map(|node| node.address.clone()).collect();
        self.queue.send_to_nodes(nodes, |address| self.peers.link(address), stop).await;
    }

    fn client(&self, address: &str) -> Result<RefusedEventsClient<Link>, AddressError> {
        let client = RefusedEventsClient::new(self.peers.link(address)?);
        Ok(client
            .max_decoding_message_size(MAX_MEMBER_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_MESSAGE_BYTES))
    }

    /// Returns the newest refused events of all nodes that the caller may read.
    ///
    /// # Errors
    /// If the caller lacks a permission.
    pub(crate) async fn list(
        &self,
        mut request: v1::ListRefusedRequest,
        caller: &Caller,
    ) -> Result<v1::ListRefusedReply, Forbidden> {
        limit_sites(&mut request, caller)?;
        request.limit = if request.limit == 0 { DEFAULT_EVENTS } else { request.limit.min(MAX_EVENTS) };
        let plan = self.peers.plan();
        let nodes: Vec<Peer> = plan.view().nodes().map(Peer::of).collect();
        let deadline = Deadline::after(LIST_TIMEOUT);
        let calls = nodes.iter().map(|node| {
            let client = self.client(&node.address);
            let request = deadline.request(request.clone());
            async move { Ok::<_, NodeFailure>(client?.list(request).await?.into_inner()) }
        });
        let replies = call_all(calls, deadline, |_| false).await;
        let mut merged =
            merge::merge(request.limit as usize, nodes.iter().map(|node| node.id.to_string()).zip(replies));
        merged.missing.extend(plan.view().failed().iter().map(|node| format!("{node} failed")));
        Ok(merged)
    }

    /// Sends the refused events that match a request again.
    ///
    /// # Errors
    /// If the caller lacks a permission.
    pub(crate) async fn resend(
        &self,
        mut request: v1::ListRefusedRequest,
        caller: &Caller,
    ) -> Result<v1::ResendReply, Forbidden> {
        caller.may_for_some_site(Scope::Ingest)?;
        if request.limit == 0 {
            request.limit = MAX_EVENTS;
        }
        let listed = self.list(request, caller).await?;
        let mut result = ResendResult {
            reply: v1::ResendReply {
                sent: listed.events.len() as u32,
                has_more: listed.has_more,
                missing: listed.missing,
                ..v1::ResendReply::default()
            },
            ..ResendResult::default()
        };
        let mut events = Vec::new();
        for copy in listed.events {
            match event_of(&copy) {
                Some(event) if caller.may_send(&event.event.site) => events.push(event),
                Some(_) => result.reject(Reason::SiteNotAllowed),
                None => result.reject(Reason::Unreadable),
            }
        }
        let sending = batches(events).into_iter().map(|batch| self.send(batch));
        let mut sent = stream::iter(sending).buffer_unordered(BATCHES_AT_A_TIME);
        while let Some((ids, outcome)) = sent.next().await {
            result.add(ids, outcome);
        }
        Ok(self.finish(result).await)
    }

    async fn send(&self, batch: ResentBatch) -> (Vec<bytes::Bytes>, Result<v1::BatchAck, String>) {
        let ResentBatch { ids, identity, sealed_at, mut events } = batch;
        self.site_names.normalize_events(&mut events).await;
        let identity = BatchIdentity { producer: identity.producer, seq: identity.seq, sealed_at };
        let deadline = Deadline::after(self.forwarder.timeout);
        let sent = self.forwarder.send_events(events, identity, deadline).await;
        (ids, sent.map_err(|post| post.error.to_string()))
    }

    /// Tells a node which events count now, so that they are no longer listed.
    async fn finish(&self, result: ResendResult) -> v1::ResendReply {
        let ResendResult { mut reply, rejected, counted } = result;
        let reasons = rejected.into_iter();
        reply.rejected =
            reasons.map(|(reason, events)| v1::ReasonCount { reason: reason.into(), events }).collect();
        if counted.is_empty() {
            return reply;
        }
        let request = v1::KeepRefusedRequest { counted, ..v1::KeepRefusedRequest::default() };
        for node in self.peers.plan().view().nodes() {
            let Ok(mut client) = self.client(&node.address) else { continue };
            let request = Deadline::after(LIST_TIMEOUT / 4).request(request.clone());
            if client.keep(request).await.is_ok() {
                return reply;
            }
        }
        // The events stay listed. Sending them once more counts nothing.
        self.queue.log_loss(0, "no node noted which events count now");
        reply
    }
}

#[derive(Default)]
struct ResendResult {
    reply: v1::ResendReply,
    rejected: BTreeMap<Reason, u32>,
    /// Ids of the copies whose events count.
    counted: Vec<bytes::Bytes>,
}

impl ResendResult {
    fn reject(&mut self, reason: Reason) {
        *self.rejected.entry(reason).or_default() += 1;
    }

    fn add(&mut self, ids: Vec<bytes::Bytes>, outcome: Result<v1::BatchAck, String>) {
        let ack = match outcome {
            Ok(ack) => ack,
            Err(failure) => {
                self.reply.failed += ids.len() as u32;
                self.reply.failure = failure;
                return;
            }
        };
        self.reply.counted += ack.accepted.saturating_sub(ack.duplicate);
        self.reply.duplicate += ack.duplicate;
        for rejection in &ack.rejected {
            self.reject(rejection.reason());
        }
        let is_rejected = |at: usize| ack.rejected.iter().any(|rejection| rejection.index as usize == at);
        let counted = ids.into_iter().enumerate().filter(|(at, _)| !is_rejected(*at));
        self.counted.extend(counted.map(|(_, id)| id));
    }
}

/// Returns the event of a copy, if it is complete and valid.
fn event_of(copy: &v1::RefusedEvent) -> Option<ResentEvent> {
    let event = match copy.content.as_ref()? {
        Content::Event(bytes) => v1::Event::decode(bytes.clone()).ok()?,
        Content::Json(json) => event_json::read_one(json)?,
        Content::Other(_) => return None,
    };
    Some(ResentEvent { id: copy.id.clone(), sealed_at: EventTime::from_unix_ms(copy.sealed_at_ms), event })
}
