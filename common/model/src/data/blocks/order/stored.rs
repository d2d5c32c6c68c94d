//! Finds the stored events of one order, for example so that an owner can leave out a test order.
//!
//! An order can consist of several events. If its amount arrived later, that amount is an event with its own time, page and dimensions. No stored
//! event keeps the order's id. But the identity of the order's block is derived from the id, and the identities of its later amounts are derived from
//! that of the order. So both can be computed again.

use super::claim::Contest;
use crate::data::blocks::block::ProducerId;
use crate::data::blocks::derived_id::DerivedId;
use crate::data::events::refund::{KINDS, PREFIXES, amount_kind};
use crate::data::web::canonical::{site_name, site_spellings};
use tidemark_proto::v1;

/// Returns the [`v1::StoredEvent::order_key`] of an event in the block with this producer and sequence number, or 0 if the event had no id. The site
/// of `event` must be the canonical name.
pub(crate) fn order_key(producer: ProducerId, seq: u64, event: &v1::Event) -> u64 {
    if producer.has_winners() {
        seq
    } else if producer.has_single_events() {
        let [site, kind] = [&event.site, &event.kind].map(|text| String::from_utf8_lossy(text));
        DerivedId::for_order(&site, &kind, seq.max(1)).seq
    } else {
        0
    }
}

/// Id that a sender has given to an order, hashed in the same way as in the identities of blocks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SentId {
    site: String,
    /// One hash for each spelling of the site's name, because the hash of an id includes the site.
    hashes: Vec<u64>,
}

impl SentId {
    pub(crate) fn new(site: &str, id: &str) -> Self {
        let hash = |spelling: &String| DerivedId::of_event(spelling, id.as_bytes(), None).seq.max(1);
        Self { site: site_name(site).into_owned(), hashes: site_spellings(site).iter().map(hash).collect() }
    }

    /// Returns true if an event of this kind, in the block with this identity, was sent with the id.
    pub fn matches(&self, producer: ProducerId, seq: u64, kind: &str) -> bool {
        if producer.has_winners() {
            return self.hashes.iter().any(|&hash| DerivedId::for_order(&self.site, kind, hash).seq == seq);
        }
        producer.has_single_events() && self.hashes.contains(&seq.max(1))
    }
}

/// Returns the kind of the event that adds an amount to an order, and the kind of the event that takes a replaced amount back. For `purchase`, these
/// are `amount:purchase` and `amount:refund:purchase`.
pub fn amount_kinds(kind: &str) -> [String; 2] {
    [amount_kind(kind), amount_kind(&format!("refund:{kind}"))]
}

/// Returns the kinds that may refund an order. A stored refund does not keep the id of its order.
pub fn refund_kinds(kind: &str) -> Vec<String> {
    let named = PREFIXES.into_iter().filter(|prefix| prefix.eq_ignore_ascii_case("refund:"));
    named.map(|prefix| format!("{prefix}{kind}")).chain(KINDS.iter().cloned()).collect()
}

/// Order keys of the events that have added or replaced the amount of an order.
#[derive(Clone, Copy, Debug)]
pub struct AmountKeys {
    added: u64,
    replaced: u64,
}

impl AmountKeys {
    /// Derives the keys from that of the order. Returns `None` if that key is 0, which means that the event had no id.
    pub fn new(order_key: u64) -> Option<Self> {
        let [added, replaced] = [Contest::Amount, Contest::Correction { cents: 0, has_currency: false }]
            .map(|contest| DerivedId::for_contest(order_key, contest.number()).seq);
        (order_key != 0).then_some(Self { added, replaced })
    }

    /// Returns true if an event may be a later amount of the order.
    pub fn includes(self, event: &v1::StoredEvent) -> bool {
        [self.added, self.replaced].contains(&event.order_key)
    }

    /// Removes an amount that has the key of a correction, but belongs to another order.
    ///
    /// A correction has two events: the new amount, and the reversal of the old one. A single event with that key is the amount of a copy with a
    /// token, which has counted as a second order beside this one.
    pub fn drop_foreign(self, amounts: &mut Vec<v1::StoredEvent>) {
        if amounts.iter().filter(|event| event.order_key == self.replaced).count() == 1 {
            amounts.retain(|event| event.order_key != self.replaced);
        }
    }
}
