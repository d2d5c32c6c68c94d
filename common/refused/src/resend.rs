//! Batches that send refused events again.
//!
//! Invariants:
//! * An event is a block of its own, whose identity derives from its copy or from the sender's id. So it counts once, in any batch.
//! * A batch has the seal time of the refused one. So events keep their times, nodes judge them as at the first time unless a setting has
//!   changed, and a block that nodes may have forgotten is refused by its age.

use crate::copy::{RESENT, id_in_site, site_of};
use bytes::Bytes;
use prost::Message as _;
use sha2::{Digest as _, Sha256};
use std::collections::BTreeMap;
use tidemark_model::data::blocks::derived_id::DerivedId;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical::is_same_site;
use tidemark_proto::v1::refused_event::Content;
use tidemark_proto::v1::{self, Reason};

const MAX_EVENTS: usize = 1_000;
const MAX_BYTES: usize = 2 << 20;

/// Event to send again.
#[derive(Clone, Debug, PartialEq)]
pub struct ResentEvent {
    /// Id of its copy.
    pub id: Bytes,
    /// Seal time of the batch in which it was refused.
    pub sealed_at: EventTime,
    /// The event.
    pub event: v1::Event,
}

impl ResentEvent {
    /// Returns the event of a copy, if it is complete and valid. `from_json` parses a posted element.
    pub fn of(copy: &v1::RefusedEvent, from_json: impl Fn(&[u8]) -> Option<v1::Event>) -> Option<Self> {
        let event = match copy.content.as_ref()? {
            Content::Event(bytes) => v1::Event::decode(bytes.clone()).ok()?,
            Content::Json(json) => from_json(json)?,
            Content::Other(_) => return None,
        };
        Some(Self { id: copy.id.clone(), sealed_at: EventTime::from_unix_ms(copy.sealed_at_ms), event })
    }

    /// Returns true if the event may count. Its sender had the permission only for the site of its copy. An event of any other site needs a
    /// request whose `reasons` name `site_not_allowed`.
    pub fn is_permitted(&self, copy: &v1::RefusedEvent, reasons: &[i32]) -> bool {
        if copy.reason() == Reason::SiteNotAllowed {
            return reasons.contains(&copy.reason);
        }
        let site = site_of(&self.event.site);
        site.is_empty() || is_same_site(&site, &copy.site)
    }
}

/// Batch of events that are sent again.
#[derive(Clone, Debug, PartialEq)]
pub struct ResentBatch {
    /// Ids of the copies, in the order of the events.
    pub ids: Vec<Bytes>,
    /// Identity of the batch.
    pub identity: DerivedId,
    /// Seal time of the batch.
    pub sealed_at: EventTime,
    /// The events, with their ids.
    pub events: Vec<v1::Event>,
}

/// Makes batches of one site each, because a batch shares its limits on names and its quotas. The same events always make the same batches.
pub fn batches(mut events: Vec<ResentEvent>) -> Vec<ResentBatch> {
    events.sort_by(|a, b| (a.sealed_at, &a.event.site, &a.id).cmp(&(b.sealed_at, &b.event.site, &b.id)));
    let mut batches: Vec<ResentBatch> = Vec::new();
    let mut bytes: usize = 0;
    for ResentEvent { id, sealed_at, mut event } in events {
        if event.id.is_empty() {
            let digits: String = id.iter().map(|byte| format!("{byte:02x}")).collect();
            event.id = format!("{RESENT}{digits}").into();
        }
        bytes += event.encoded_len();
        let fits = |batch: &&mut ResentBatch| {
            batch.sealed_at == sealed_at
                && batch.events[0].site == event.site
                && batch.events.len() < MAX_EVENTS
                && bytes <= MAX_BYTES
        };
        match batches.last_mut().filter(fits) {
            Some(batch) => {
                batch.ids.push(id);
                batch.events.push(event);
            }
            None => {
                bytes = event.encoded_len();
                let identity = DerivedId::of_keyed_request(0);
                batches.push(ResentBatch { ids: vec![id], identity, sealed_at, events: vec![event] });
            }
        }
    }
    for batch in &mut batches {
        batch.identity = identity_of(&batch.ids);
    }
    batches
}

fn identity_of(ids: &[Bytes]) -> DerivedId {
    let mut hash = Sha256::new().chain_update(RESENT);
    for id in ids {
        hash.update(id);
    }
    let hash = hash.finalize().iter().take(16).fold(0_u128, |hash, &byte| hash << 8 | u128::from(byte));
    DerivedId::of_keyed_request(hash)
}

/// Outcomes of events that were sent again.
#[derive(Debug, Default)]
pub struct Tally {
    reply: v1::ResendReply,
    rejected: BTreeMap<Reason, u32>,
    counted: Vec<Bytes>,
}

impl Tally {
    /// Counts an event that is rejected again.
    pub fn reject(&mut self, reason: Reason) {
        *self.rejected.entry(reason).or_default() += 1;
    }

    /// Adds the outcome of a batch with these copies.
    pub fn add(&mut self, ids: Vec<Bytes>, outcome: Result<v1::BatchAck, String>) {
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

    /// Returns the reply for the listed events, and the ids of the copies whose events count now, each with its site.
    pub fn finish(self, listed: v1::ListRefusedReply) -> (v1::ResendReply, Vec<Bytes>) {
        let rejected = self
            .rejected
            .into_iter()
            .map(|(reason, events)| v1::ReasonCount { reason: reason.into(), events });
        let reply = v1::ResendReply {
            sent: listed.events.len() as u32,
            has_more: listed.has_more,
            missing: listed.missing,
            rejected: rejected.collect(),
            ..self.reply
        };
        // If copies of several sites have one id and not all count, all stay listed.
        let mut uncounted: BTreeMap<&Bytes, i64> = BTreeMap::new();
        for copy in &listed.events {
            *uncounted.entry(&copy.id).or_default() += 1;
        }
        for id in &self.counted {
            *uncounted.entry(id).or_default() -= 1;
        }
        let counted = listed.events.iter().filter(|copy| uncounted.get(&copy.id) == Some(&0));
        (reply, counted.map(id_in_site).collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn event(id: u8, sealed_ms: i64, own_id: &'static str) -> ResentEvent {
        ResentEvent {
            id: vec![id; 16].into(),
            sealed_at: EventTime::from_unix_ms(sealed_ms),
            event: v1::Event { site: "a.example".into(), id: own_id.into(), ..v1::Event::default() },
        }
    }

    #[test]
    fn events_have_the_seal_time_of_their_batch_and_an_id() {
        let batches = batches(vec![event(3, 9, ""), event(2, 5, "order 1"), event(1, 5, "")]);
        let seals: Vec<i64> = batches.iter().map(|batch| batch.sealed_at.as_unix_ms()).collect();
        assert_eq!(seals, [5, 9]);
        let ids: Vec<&[u8]> = batches[0].events.iter().map(|event| &event.id[..]).collect();
        assert_eq!(ids, [&b"refused:01010101010101010101010101010101"[..], b"order 1"]);
    }

    #[test]
    fn the_same_events_make_the_same_batches_in_any_order() {
        let all: Vec<ResentEvent> = (0..250).map(|id| event(id, i64::from(id % 3), "")).collect();
        let reversed = all.iter().rev().cloned().collect();
        assert_eq!(batches(all), batches(reversed));
    }

    #[test]
    fn sites_do_not_share_a_batch() {
        let mut events = vec![event(1, 1, ""), event(2, 1, ""), event(3, 1, "")];
        events[1].event.site = "b.example".into();
        let sizes: Vec<usize> = batches(events).iter().map(|batch| batch.events.len()).collect();
        assert_eq!(sizes, [2, 1]);
    }

    #[test]
    fn batches_are_limited() {
        let many: Vec<ResentEvent> = (0..2_500).map(|id| event((id % 251) as u8, 1, "")).collect();
        let sizes: Vec<usize> = batches(many).iter().map(|batch| batch.events.len()).collect();
        assert_eq!(sizes, [1_000, 1_000, 500]);
        let mut long = event(1, 1, "");
        long.event.url = vec![b'x'; MAX_BYTES / 2].into();
        assert_eq!(batches(vec![long.clone(), long.clone(), long]).len(), 3);
    }

    #[test]
    fn a_copy_with_the_same_id_does_not_hide_that_of_another_site() {
        let copies = ["a.example", "b.example"].map(|site| v1::RefusedEvent {
            id: vec![1; 16].into(),
            site: site.to_owned(),
            ..Default::default()
        });
        let listed = |counted| {
            let reply = v1::ListRefusedReply { events: copies.to_vec(), counted, ..Default::default() };
            crate::search::merge(&v1::ListRefusedRequest::default(), [Ok(reply)].into_iter()).events
        };
        assert_eq!(listed(Vec::new()).len(), 2);
        let mut tally = Tally::default();
        tally.add(vec![copies[1].id.clone()], Ok(v1::BatchAck::default()));
        let (_, counted) =
            tally.finish(v1::ListRefusedReply { events: copies[1..].to_vec(), ..Default::default() });
        assert_eq!(listed(counted), copies[..1]);
        let mut tally = Tally::default();
        tally.add(vec![copies[1].id.clone()], Ok(v1::BatchAck::default()));
        let (_, counted) =
            tally.finish(v1::ListRefusedReply { events: copies.to_vec(), ..Default::default() });
        assert!(listed(counted).contains(&copies[0]));
    }
}
