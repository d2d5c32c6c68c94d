//! Copies of posted elements that this coordinator refused.
//!
//! Owns: copying elements that are not events, and events of sites that the caller may not send to.
//! Does not own: events that nodes refuse; nodes copy these.

use super::RefusedEventService;
use crate::event_forwarder::BatchIdentity;
use crate::event_json::EventBody;
use prost::Message as _;
use tidemark_model::refused::copy::{RefusedBatch, RefusedBy};
use tidemark_proto::v1::Reason;
use tidemark_server::access::Caller;

impl RefusedEventService {
    /// Copies the refused elements of a post that was answered.
    pub(crate) fn add_post(&self, body: &EventBody, identity: BatchIdentity, caller: &Caller) {
        if body.unreadable.is_empty() && body.not_allowed.is_empty() {
            return;
        }
        let producer = identity.producer.to_wire();
        let refused_at = self.forwarder.now();
        let batch = RefusedBatch {
            producer: &producer,
            seq: identity.seq,
            sealed_at: identity.sealed_at,
            refused_at,
            refused_by: RefusedBy::Coordinator,
        };
        for ((index, message), json) in body.unreadable.iter().zip(&body.unreadable_json) {
            // A caller cannot use up the share of another site.
            let site =
                json.site.as_deref().filter(|site| caller.may_send(site.as_bytes())).unwrap_or_default();
            let copy = batch.unreadable_json((*index).into(), site, &json.text, message.clone());
            self.queue.add(copy, refused_at);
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
        let producer = identity.producer.to_wire();
        let refused_at = self.forwarder.now();
        let batch = RefusedBatch {
            producer: &producer,
            seq: identity.seq,
            sealed_at: identity.sealed_at,
            refused_at,
            refused_by: RefusedBy::Coordinator,
        };
        self.queue.add(batch.request(0, Reason::Unreadable, "", body, message), refused_at);
    }
}
