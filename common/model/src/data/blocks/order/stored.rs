//! The stored events of one order.
//!
//! An amount that came later is an event with its own time, page and dimensions, and no event keeps the order's id. But the identity of its block
//! derives from that of the order.

use super::claim::Contest;
use crate::data::blocks::block::ProducerId;
use crate::data::blocks::derived_id::DerivedId;
use crate::data::events::refund::{KINDS, PREFIXES, amount_kind};
use crate::data::web::canonical::{site_name, site_spellings};
use tidemark_proto::v1;

/// Returns the [`v1::StoredEvent::order_key`] of an event in a block. The event has the name of its site.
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

/// Id that a sender has given to an order, in the form in which blocks keep it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SentId {
    site: String,
    /// One for each spelling of the site.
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

/// Returns the kinds of the events that add an amount to an order, and that take a replaced one back.
pub fn amount_kinds(kind: &str) -> [String; 2] {
    [amount_kind(kind), amount_kind(&format!("refund:{kind}"))]
}

/// Returns the kinds that may refund an order. A stored refund does not keep the id of its order.
pub fn refund_kinds(kind: &str) -> Vec<String> {
    let named = PREFIXES.into_iter().filter(|prefix| prefix.eq_ignore_ascii_case("refund:"));
    named.map(|prefix| format!("{prefix}{kind}")).chain(KINDS.iter().cloned()).collect()
}

/// Keys of the later amounts of an order.
#[derive(Clone, Copy, Debug)]
pub struct AmountKeys {
    added: u64,
    replaced: u64,
}

impl AmountKeys {
    /// Returns `None` for an event without an id.
    pub fn new(order_key: u64) -> Option<Self> {
        let [added, replaced] = [Contest::Amount, Contest::Correction { cents: 0, has_currency: false }]
            .map(|contest| DerivedId::for_contest(order_key, contest.number()).seq);
        (order_key != 0).then_some(Self { added, replaced })
    }

    /// Returns true if an event may be such an amount.
    pub fn includes(self, event: &v1::StoredEvent) -> bool {
        [self.added, self.replaced].contains(&event.order_key)
    }

    /// Drops a replacement that takes nothing back. It completes a copy with a token, which counts beside this order.
    pub fn drop_foreign(self, amounts: &mut Vec<v1::StoredEvent>) {
        if amounts.iter().filter(|event| event.order_key == self.replaced).count() == 1 {
            amounts.retain(|event| event.order_key != self.replaced);
        }
    }
}
