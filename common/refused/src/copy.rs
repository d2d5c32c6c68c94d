//! Copy of a refused event.
//!
//! The id is a function of the event's batch and position, so that a batch that is refused twice has one copy of each event. An event with
//! an id of its own keeps it, also if it comes in another batch.

use crate::redaction::{Format, redacted};
use bytes::Bytes;
use prost::Message as _;
use sha2::{Digest as _, Sha256};
use tidemark_model::data::blocks::block::DecodedBlock;
use tidemark_model::data::blocks::order::IdRule;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::events::event::{TimeRules, visitor_hash};
use tidemark_model::data::events::event_ref::{self, EventRef};
use tidemark_model::data::schema::REVENUE;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical;
use tidemark_proto::v1;
use tidemark_proto::v1::Reason;
use tidemark_proto::v1::refused_event::Content;

/// Largest content of a copy. The rest is cut, and the event cannot be sent again.
pub const MAX_CONTENT_BYTES: usize = 16 << 10;
/// Largest number of copies of one batch. Further events are only counted.
pub(crate) const MAX_COPIES: usize = 1_000;
/// Start of the ids of events that were sent again. The id of their copy follows, as hexadecimal digits.
pub(crate) const RESENT: &str = "refused:";

/// Member that refused an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RefusedBy<'a> {
    /// Node with this name.
    Node(&'a str),
    /// Coordinator, which received the event as JSON.
    Coordinator,
    /// Edge.
    Edge,
}

impl RefusedBy<'_> {
    fn name(self) -> String {
        match self {
            Self::Node(name) => format!("node {name}"),
            Self::Coordinator => "coordinator".to_owned(),
            Self::Edge => "edge".to_owned(),
        }
    }

    /// Number that separates the positions of events in a batch from those in a posted body.
    fn stage(self) -> u8 {
        match self {
            Self::Node(_) => 0,
            Self::Coordinator => 1,
            Self::Edge => 2,
        }
    }
}

/// Batch with refused events.
#[derive(Clone, Debug)]
pub struct RefusedBatch<'a> {
    /// Producer of the batch.
    pub producer: Bytes,
    /// Its sequence number.
    pub seq: u64,
    /// Its seal time, which is the time of events without one.
    pub sealed_at: EventTime,
    /// Time of the refusal.
    pub refused_at: EventTime,
    /// Member that refused the events.
    pub refused_by: RefusedBy<'a>,
}

impl RefusedBatch<'_> {
    /// Copies an encoded event, with the hash of its visitor. `position` is unique within the batch.
    pub(crate) fn encoded(&self, position: u64, reason: Reason, event: &[u8]) -> v1::RefusedEvent {
        let mut parsed = EventRef::default();
        if parsed.read(event).is_err() || event.len() > MAX_CONTENT_BYTES {
            // The permission was checked for this site. The fields before the damage can name another one.
            let site = event_ref::site_of(event).map(site_of).unwrap_or_default();
            let content = Content::Other(cut(&without_visitor(&parsed, event)));
            return self.copy(position, reason, &site, content, event.len());
        }
        let content = Content::Event(without_visitor(&parsed, event));
        let copy = self.copy(position, reason, &site_of(parsed.site), content, event.len());
        // With the id of another site's event, the copy would hide that one in lists.
        let id = own_id(&parsed).filter(|_| reason != Reason::SiteNotAllowed);
        v1::RefusedEvent { id: id.unwrap_or(copy.id), ..copy }
    }

    /// Copies an element of a posted body that is not an event. `site` may be empty.
    pub fn unreadable_json(
        &self,
        position: u64,
        site: &str,
        json: &[u8],
        message: String,
    ) -> v1::RefusedEvent {
        let content = match json.len() {
            ..=MAX_CONTENT_BYTES => Content::Json(cut_text(json, Format::Event)),
            _ => Content::Other(cut_text(json, Format::Event)),
        };
        v1::RefusedEvent { message, ..self.copy(position, Reason::Unreadable, site, content, json.len()) }
    }

    /// Copies a request that cannot be sent again, such as a post to an edge.
    pub fn request(
        &self,
        position: u64,
        reason: Reason,
        site: &str,
        body: &[u8],
        message: String,
    ) -> v1::RefusedEvent {
        v1::RefusedEvent {
            message,
            ..self.copy(position, reason, site, Content::Other(cut_text(body, Format::Request)), body.len())
        }
    }

    fn copy(
        &self,
        position: u64,
        reason: Reason,
        site: &str,
        content: Content,
        bytes: usize,
    ) -> v1::RefusedEvent {
        let hash = Sha256::new()
            .chain_update([self.refused_by.stage()])
            .chain_update(&self.producer)
            .chain_update(self.seq.to_le_bytes())
            .chain_update(position.to_le_bytes());
        v1::RefusedEvent {
            id: first_half(hash),
            refused_at_ms: self.refused_at.as_unix_ms(),
            sealed_at_ms: self.sealed_at.as_unix_ms(),
            reason: reason.into(),
            site: site.to_owned(),
            refused_by: self.refused_by.name(),
            message: String::new(),
            content: Some(content),
            cut_from_bytes: if bytes > MAX_CONTENT_BYTES { bytes as u64 } else { 0 },
            cause: v1::Cause::Unspecified.into(),
        }
    }
}

/// Returns the events of a block whose times are not accepted, with their positions, up to [`MAX_COPIES`].
pub(crate) fn with_unacceptable_times(
    block: &v1::Block,
    times: TimeRules,
    shards: ShardCount,
) -> Vec<(u64, Reason, Vec<u8>)> {
    let mut decoded = DecodedBlock::default();
    if decoded.read(block, shards).is_err() {
        return Vec::new();
    }
    let sealed_at = EventTime::from_unix_ms(block.sealed_at_ms);
    let refused = (0..decoded.len()).filter_map(|at| {
        let reason = times.check(decoded.time(at), sealed_at).err()?;
        // Positions in blocks of other shards differ.
        let position = u64::from(block.shard) << 32 | at as u64;
        Some((position, reason, decoded.event(at).encode_to_vec()))
    });
    refused.take(MAX_COPIES).collect()
}

/// Returns the canonical name of a site, or an empty text if it is not valid.
pub(crate) fn site_of(site: &[u8]) -> String {
    let site = std::str::from_utf8(site).ok().and_then(|site| canonical::site_spelling(site).ok());
    site.unwrap_or_default().into_owned()
}

/// Returns the id of a copy, followed by its site. Senders choose producers and ids, so copies of two sites can have the same id.
pub(crate) fn id_in_site(copy: &v1::RefusedEvent) -> Bytes {
    [&copy.id[..], b" ", canonical::site_name(&copy.site).as_bytes()].concat().into()
}

/// Removes the site of a copy or count whose sender was not allowed to write to it. So it is neither shown to that site nor uses its share.
pub(crate) fn disown(site: &mut String, reason: i32) {
    if reason == i32::from(Reason::SiteNotAllowed) {
        site.clear();
    }
}

/// Returns the encoded event with the hash of its visitor, because names of visitors are never stored. The event counts the same.
fn without_visitor(parsed: &EventRef<'_>, event: &[u8]) -> Bytes {
    let bytes = Bytes::copy_from_slice(event);
    if parsed.visitor.is_empty() {
        return bytes;
    }
    let hash = visitor_hash(parsed.visitor);
    let hashed = v1::Event::decode(bytes.clone());
    hashed.map_or(bytes, |event| {
        v1::Event { visitor: Bytes::new(), visitor_hash: hash, ..event }.encode_to_vec().into()
    })
}

/// Returns the id of an event that was sent again, or one that derives from the id that its sender gave it.
fn own_id(event: &EventRef<'_>) -> Option<Bytes> {
    if event.id.is_empty() {
        return None;
    }
    let resent = std::str::from_utf8(event.id).ok().and_then(|id| id.strip_prefix(RESENT));
    let resent = resent.filter(|id| id.len() == 32 && id.bytes().all(|digit| digit.is_ascii_hexdigit()));
    if let Some(id) = resent.and_then(|digits| u128::from_str_radix(digits, 16).ok()) {
        return Some(Bytes::copy_from_slice(&id.to_be_bytes()));
    }
    let hash = Sha256::new().chain_update(b"event id\0").chain_update(site_of(event.site)).chain_update([0]);
    let hash =
        hash.chain_update(event.time_ms.to_le_bytes()).chain_update((event.id.len() as u64).to_le_bytes());
    let mut hash = hash.chain_update(event.id).chain_update(event.url);
    // An order and its partial refunds can have the same id, URL and time.
    if IdRule::for_event(event) == IdRule::Order {
        hash.update([0]);
        hash.update(event.kind);
        for (_, cents) in event.values.iter().filter(|(name, _)| *name == REVENUE.as_bytes()) {
            hash.update(cents.unsigned_abs().to_le_bytes());
        }
    }
    Some(first_half(hash))
}

fn first_half(hash: Sha256) -> Bytes {
    hash.finalize().iter().copied().take(16).collect()
}

fn cut_text(text: &[u8], format: Format) -> Bytes {
    // The first cut bounds the work. The text can grow when it is converted to UTF-8.
    cut(&redacted(&cut(text), format))
}

fn cut(content: &[u8]) -> Bytes {
    Bytes::copy_from_slice(&content[..content.len().min(MAX_CONTENT_BYTES)])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(refused_by: RefusedBy<'_>) -> RefusedBatch<'_> {
        let sealed_at = EventTime::from_unix_ms(5_000);
        let refused_at = EventTime::from_unix_ms(6_000);
        RefusedBatch { producer: vec![7; 16].into(), seq: 3, sealed_at, refused_at, refused_by }
    }

    fn event(id: &str) -> Vec<u8> {
        let event = v1::Event {
            site: "A.Example".into(),
            url: "/a".into(),
            id: Bytes::copy_from_slice(id.as_bytes()),
            ..v1::Event::default()
        };
        event.encode_to_vec()
    }

    #[test]
    fn a_copy_has_the_event_its_site_and_an_id_that_depends_on_the_position() {
        let at = |position, by| batch(by).encoded(position, Reason::TooLate, &event(""));
        let first = at(1, RefusedBy::Node("n1"));
        assert_eq!((first.site.as_str(), first.reason()), ("a.example", Reason::TooLate));
        assert_eq!((first.sealed_at_ms, first.refused_at_ms, first.cut_from_bytes), (5_000, 6_000, 0));
        assert_eq!(first.content, Some(Content::Event(event("").into())));
        assert_eq!(first.id, at(1, RefusedBy::Node("n2")).id, "a retry at another node is the same event");
        assert_ne!(first.id, at(2, RefusedBy::Node("n1")).id);
        assert_ne!(first.id, at(1, RefusedBy::Coordinator).id, "positions in a body are others");
    }

    #[test]
    fn an_event_that_is_refused_again_has_the_copy_of_its_first_refusal() {
        let digits = "000102030405060708090a0b0c0d0e0f";
        let copy = batch(RefusedBy::Edge).encoded(9, Reason::BadUrl, &event(&format!("{RESENT}{digits}")));
        assert_eq!(copy.id, (0..16).collect::<Vec<u8>>());
        let ids = ["order 1", "order 1", "order 2"]
            .map(|id| batch(RefusedBy::Edge).encoded(1, Reason::BadUrl, &event(id)).id);
        assert!(ids[0] == ids[1] && ids[1] != ids[2]);
        // Not an id of ours, although it begins like one.
        let other = batch(RefusedBy::Edge).encoded(
            9,
            Reason::BadUrl,
            &event("refused:+00102030405060708090a0b0c0d0e0f"),
        );
        assert_ne!(other.id, copy.id);
    }

    #[test]
    fn the_name_of_a_visitor_is_not_stored() {
        let event = v1::Event { site: "a.example".into(), visitor: "ann".into(), ..v1::Event::default() };
        let copy = batch(RefusedBy::Edge).encoded(1, Reason::MissingUrl, &event.encode_to_vec());
        let Some(Content::Event(bytes)) = copy.content else { panic!("{copy:?}") };
        let hashed = v1::Event { visitor: Bytes::new(), visitor_hash: visitor_hash(b"ann"), ..event };
        assert_eq!(v1::Event::decode(bytes).unwrap(), hashed);
        let long =
            v1::Event { visitor: "ann".into(), properties: vec![b'1'; MAX_CONTENT_BYTES].into(), ..hashed };
        let copy = batch(RefusedBy::Edge).encoded(1, Reason::MissingUrl, &long.encode_to_vec());
        assert!(!format!("{copy:?}").contains("ann"));
    }

    #[test]
    fn long_and_unreadable_events_are_kept_as_bytes() {
        let long = vec![b'x'; MAX_CONTENT_BYTES + 1];
        let copy = batch(RefusedBy::Coordinator).unreadable_json(0, "", &long, "why".into());
        assert_eq!((copy.cut_from_bytes, copy.message.as_str()), (MAX_CONTENT_BYTES as u64 + 1, "why"));
        assert!(matches!(copy.content, Some(Content::Other(bytes)) if bytes.len() == MAX_CONTENT_BYTES));
        let copy = batch(RefusedBy::Edge).encoded(0, Reason::Unreadable, b"\xff\xff");
        assert_eq!(copy.content, Some(Content::Other(Bytes::from_static(b"\xff\xff"))));
    }
}
