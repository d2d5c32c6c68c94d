//! Ids by which nodes count an event once, at whichever edges it arrives.
//!
//! Owns: the id of an order, and the ids of a post's other conversions.
//! Does not own: recognising them (`tidemark_model::data::order`), retries at one edge (`retries`).

use super::{Post, PostedEvent};
use serde_json::value::RawValue;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Mutex, Once, PoisonError};
use tidemark_model::data::json::shortened;
use tidemark_model::data::order::{KindBudgets, is_order};
use tidemark_model::data::time::EventTime;
use tidemark_server::log_throttle::LogThrottle;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed, xxh3_128};

/// Texts that templates and scripts write for a missing id. They would make one order of all.
const PLACEHOLDERS: [&str; 9] =
    ["", "0", "undefined", "null", "none", "nan", "false", "(not set)", "[object Object]"];
/// Senders of one id that an order can have: a browser, a server, and a second device.
const MAX_SENDERS: usize = 3;
/// Recent orders whose senders are remembered.
const ORDER_SLOTS: u64 = 4_096;
/// Start of the ids that an edge gives.
pub(crate) const ASSIGNED: &str = "post ";

/// Reads the field `id`. Anything but a text or a number is from a sender that has its own use for the name.
pub(super) fn parse(id: Option<&RawValue>) -> String {
    let json = id.map_or("", RawValue::get);
    if json.starts_with(|first: char| first.is_ascii_digit()) {
        // As written, so that a long number keeps its digits.
        return json.strip_suffix(".0").unwrap_or(json).to_owned();
    }
    if json.starts_with('"') { serde_json::from_str(json).unwrap_or_default() } else { String::new() }
}

pub(crate) fn is_placeholder(id: &str) -> bool {
    PLACEHOLDERS.iter().any(|text| id.trim().eq_ignore_ascii_case(text))
}

impl PostedEvent<'_> {
    /// Returns the id by which the event counts once.
    pub(crate) fn order_id(&self) -> Option<&str> {
        let id = self.id.trim();
        (self.may_convert() && !is_placeholder(id)).then_some(id)
    }

    /// Returns a hash of fields that a retry repeats.
    pub(super) fn content_hash(&self, seed: u64) -> u64 {
        let mut hash = seed;
        for number in self.time_ms.iter().chain(self.values.values()) {
            hash = xxh3_64_with_seed(&number.to_le_bytes(), hash);
        }
        let texts = [&self.kind, &self.url, &self.visitor, &self.address, &self.properties];
        for text in texts.into_iter().chain(self.dimensions.values()) {
            hash = xxh3_64_with_seed(text.as_bytes(), hash);
        }
        // An id from `assign` depends on the budget of its edge.
        if self.id.is_empty() || self.id.starts_with(ASSIGNED) {
            hash
        } else {
            xxh3_64_with_seed(self.id.as_bytes(), hash)
        }
    }

    fn is_order(&self) -> bool {
        is_order(&self.kind, self.values.keys().any(|name| name.trim() == "revenue_cents"))
    }

    fn may_convert(&self) -> bool {
        !self.is_view() && !matches!(self.kind.trim(), "engage" | "link_click")
    }
}

/// Source of ids for conversions.
pub(crate) struct ConversionIds {
    budgets: KindBudgets,
    senders: Mutex<HashMap<u64, OrderSenders>>,
    shared_id: LogThrottle,
    ignored_id: Once,
}

#[derive(Default)]
struct OrderSenders {
    order: u64,
    senders: Vec<u16>,
}

impl Default for ConversionIds {
    fn default() -> Self {
        Self {
            budgets: KindBudgets::default(),
            senders: Mutex::default(),
            shared_id: LogThrottle::default(),
            ignored_id: Once::new(),
        }
    }
}

impl ConversionIds {
    /// Removes the ids of events that are not orders, and returns true if there was one. Warns of an order whose id seems to name a product.
    pub(crate) fn keep_only_orders(&self, post: &mut Post<'_>, address: IpAddr) -> bool {
        let mut has_removed = false;
        for event in
            post.events.iter_mut().flatten().filter(|event| !event.id.is_empty() && event.may_convert())
        {
            if event.order_id().is_none() || !event.is_order() {
                event.id.clear();
                has_removed = true;
                self.ignored_id.call_once(|| {
                    let remedy = "if it is an order, give it a real id and a kind like purchase";
                    let kind = shortened(&event.kind);
                    tracing::info!(?kind, remedy, "an event's id is ignored");
                });
            } else if self.has_too_many_senders(&post.site, event, address) && self.shared_id.due().is_some()
            {
                let remedy = "an id names one order; send that of a product or a plan as a dimension";
                let kind = shortened(&event.kind);
                tracing::warn!(site = ?post.site, ?kind, remedy, "many readers send one id, which counts once");
            }
        }
        has_removed
    }

    fn has_too_many_senders(&self, site: &str, event: &PostedEvent<'_>, address: IpAddr) -> bool {
        let order = xxh3_64(format!("{site} {} {}", event.kind, event.id).as_bytes());
        // A short hash does not lead back to an address.
        let sender =
            xxh3_64(format!("{order} {address} {} {}", event.address, event.visitor).as_bytes()) as u16;
        let mut slots = self.senders.lock().unwrap_or_else(PoisonError::into_inner);
        let slot = slots.entry(order % ORDER_SLOTS).or_default();
        if slot.order != order {
            *slot = OrderSenders { order, senders: Vec::new() };
        }
        if slot.senders.len() <= MAX_SENDERS && !slot.senders.contains(&sender) {
            slot.senders.push(sender);
        }
        slot.senders.len() > MAX_SENDERS
    }

    /// Gives each conversion without an id one that a retry of the post has as well.
    pub(crate) fn assign(&self, post: &mut Post<'_>, now: EventTime) {
        let Some(post_id) = post.id.as_deref() else { return };
        for (at, event) in post.events.iter_mut().flatten().enumerate() {
            if !event.may_convert() || event.order_id().is_some() {
                continue;
            }
            if self.budgets.take(&post.site, &event.kind, now) {
                event.id =
                    format!("{ASSIGNED}{:x} {at} {}", xxh3_128(post_id.as_bytes()), event.content_hash(0));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::post::from_body;
    use std::collections::BTreeSet;
    use tidemark_model::data::order::BURST_EVENTS;

    fn ids(post_id: &str, events: &str) -> Vec<String> {
        let body = format!(r#"{{"site":"a","id":"{post_id}","events":[{events}]}}"#);
        let mut post = from_body(body.as_bytes()).unwrap();
        ConversionIds::default().keep_only_orders(&mut post, IpAddr::from([192, 0, 2, 1]));
        ConversionIds::default().assign(&mut post, EventTime::EPOCH);
        post.events.iter().filter_map(|event| event.as_ref().unwrap().order_id()).map(str::to_owned).collect()
    }

    #[test]
    fn an_id_is_a_text_or_a_number_and_never_a_placeholder() {
        for id in ["1017", "1017.0", r#""1017""#, r#"" 1017 ""#] {
            assert_eq!(ids("", &format!(r#"{{"kind":"purchase","id":{id}}}"#)), ["1017"]);
        }
        for id in ["null", "true", "{}", "[7]", "0", r#""""#, r#""undefined""#, r#""None""#] {
            assert!(ids("", &format!(r#"{{"kind":"purchase","id":{id}}}"#)).is_empty(), "{id}");
        }
        assert!(ids("p", r#"{"id":"story-7"},{"kind":"engage","id":"story-7"}"#).is_empty());
    }

    #[test]
    fn each_conversion_has_its_own_id_within_the_budget_of_its_kind() {
        let frequent = r#"{"kind":"scroll"},"#.repeat(BURST_EVENTS as usize + 1);
        let ids = ids("p", &(frequent + r#"{"kind":"signup"}"#));
        assert!(ids.last().unwrap().contains(&format!(" {} ", BURST_EVENTS + 1)));
        assert_eq!(BTreeSet::from_iter(ids).len(), BURST_EVENTS as usize + 1);
    }

    #[test]
    fn an_id_is_suspect_from_its_fourth_sender_on() {
        let ids = ConversionIds::default();
        let event = PostedEvent { kind: "subscribe".into(), id: "yearly".into(), ..PostedEvent::default() };
        let suspect = [1, 2, 3, 1, 4]
            .map(|host| ids.has_too_many_senders("a", &event, IpAddr::from([192, 0, 2, host])));
        assert_eq!(suspect, [false, false, false, false, true]);
    }

    #[test]
    fn the_id_of_a_product_does_not_make_an_order() {
        let price = r#""revenue_cents":990"#;
        for (kind, values, orders) in [
            ("add_to_cart", "", 0),
            ("AddToCart", price, 0),
            ("video_play", "", 0),
            ("bookmark", "", 0),
            ("view_item", price, 0),
            ("video_rental", price, 1),
            ("product_purchase", "", 1),
            ("signup", "", 1),
            ("Kauf", "", 1),
            ("購入", "", 1),
        ] {
            let event = format!(r#"{{"kind":"{kind}","id":"7","values":{{{values}}}}}"#);
            assert_eq!(ids("", &event).len(), orders, "{kind}");
        }
    }
}
