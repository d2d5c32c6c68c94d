//! Ids of posted events, and their senders.
//!
//! The model's [`IdRule`] gives an id its meaning. Only the edge can tell a page from a server, so it adds that for the nodes. It also gives an
//! id to a conversion without one: then a retry of the post counts once at any edge, and the sale can wait for its visit.

use super::{Post, PostedEvent};
use parking_lot::Mutex;
use serde_json::value::RawValue;
use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Once;
use tidemark_model::cluster::rates::{Rate, RateLimiter};
use tidemark_model::data::blocks::order::IdRule;
use tidemark_model::data::events::json::shortened;
use tidemark_model::data::events::post::number_as_id;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1::{self, OrderSender};
use tidemark_server::log_throttle::LogThrottle;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed, xxh3_128};

pub(crate) use tidemark_model::data::blocks::order::is_placeholder;

/// Senders of one id that an order can have: a browser, a server, and a second device.
const MAX_SENDERS: usize = 3;
/// Recent orders whose senders are remembered.
const ORDER_SLOTS: u64 = 4_096;
/// Ids that an edge gives to a site and kind at once. After that, it gives one a second, because each costs a vote.
const BURST_IDS: u32 = 600;
const MAX_BUDGETS: usize = 100_000;
/// Start of the ids that an edge gives.
pub(crate) const ASSIGNED: &str = "post ";

/// Reads the field `id`. Anything but a text or a number is from a sender that has its own use for the name.
pub(super) fn parse(id: Option<&RawValue>) -> String {
    let Some(id) = id else { return String::new() };
    number_as_id(id).map_or_else(|| serde_json::from_str(id.get()).unwrap_or_default(), str::to_owned)
}

impl PostedEvent<'_> {
    /// Returns the id, unless it means nothing.
    fn valid_id(&self) -> Option<&str> {
        (!is_placeholder(&self.id) && self.id_rule() != IdRule::Ignored).then(|| self.id.trim())
    }

    /// Returns true for an order or another conversion that a server may have posted. Its own user agent says nothing about the buyer.
    pub(crate) fn may_be_sale_of_server(&self) -> bool {
        !self.is_from_page && !self.is_pixel && self.id_rule().is_voted_on()
    }

    /// Gives the built event the id by which it counts once. `has_browser` is true if its user agent is that of a browser.
    pub(crate) fn identify(&self, event: &mut v1::Event, has_browser: bool) {
        let Some(id) = self.valid_id() else { return };
        let sender = self.sender(has_browser);
        // With `--visitor none`, all readers look alike.
        let tells_readers_apart = event.visitor_hash != 0 || !event.visitor.is_empty();
        event.order = match (self.id_rule(), sender) {
            (IdRule::Order, _) => Some(true),
            (IdRule::Conversion, _) => None,
            (IdRule::OwnEvent, _) if tells_readers_apart && sender != OrderSender::Server => Some(false),
            _ => return,
        };
        event.id = id.to_owned().into();
        event.set_order_sender(sender);
    }

    fn sender(&self, has_browser: bool) -> OrderSender {
        let speaks_for_reader =
            !self.address.is_empty() || !self.user_agent.is_empty() || self.visit_text.is_some();
        let has_visitor = !self.visitor.is_empty();
        let is_page =
            self.is_from_page || (has_browser && !speaks_for_reader && (self.is_pixel || has_visitor));
        match (is_page, has_visitor) {
            (true, true) => OrderSender::PageWithVisitor,
            (true, false) => OrderSender::Page,
            (false, true) => OrderSender::ServerWithVisitor,
            (false, false) if has_browser || speaks_for_reader => OrderSender::ServerForReader,
            (false, false) => OrderSender::Server,
        }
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

    fn id_rule(&self) -> IdRule {
        let cents =
            self.values.iter().find(|(name, _)| name.trim() == "revenue_cents").map(|(_, &cents)| cents);
        IdRule::new(self.kind.trim(), cents, self.order)
    }

    fn may_convert(&self) -> bool {
        !self.is_view() && !super::is_added_by_tracker(self.kind.trim())
    }
}

/// Source of ids for conversions.
pub(crate) struct ConversionIds {
    /// By the hash of the site, and one byte for the kind, which bounds the budgets of a site.
    budgets: RateLimiter<(u64, u8)>,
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
            budgets: RateLimiter::new(Rate::new(1, BURST_IDS), MAX_BUDGETS),
            senders: Mutex::default(),
            shared_id: LogThrottle::default(),
            ignored_id: Once::new(),
        }
    }
}

impl ConversionIds {
    /// Removes the ids that mean nothing, and returns true if there was one. Warns of an order whose id seems to name a product.
    pub(crate) fn remove_ignored(&self, post: &mut Post<'_>, address: IpAddr) -> bool {
        let mut has_removed = false;
        for event in
            post.events.iter_mut().flatten().filter(|event| !event.id.is_empty() && event.may_convert())
        {
            let rule = event.id_rule();
            if rule == IdRule::Ignored || is_placeholder(&event.id) {
                event.id.clear();
                has_removed = true;
                self.ignored_id.call_once(|| {
                    let remedy = "if it is an order, give it a real id and order: true";
                    let kind = shortened(&event.kind);
                    tracing::info!(?kind, remedy, "an event's id is ignored");
                });
            } else if rule == IdRule::Order
                && self.has_too_many_senders(&post.site, event, address)
                && self.shared_id.due().is_some()
            {
                let remedy = "an id names one order; if it names a product or a plan, send order: false";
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
        let mut slots = self.senders.lock();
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
            if !event.id.is_empty() || !event.id_rule().is_voted_on() {
                continue;
            }
            let budget = (xxh3_64(post.site.as_bytes()), xxh3_64(event.kind.as_bytes()) as u8);
            if self.budgets.take(&budget, 1.0, now).is_ok() {
                event.order = Some(true);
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

    fn ids(post_id: &str, events: &str) -> Vec<String> {
        let body = format!(r#"{{"site":"a","id":"{post_id}","events":[{events}]}}"#);
        let mut post = from_body(body.as_bytes()).unwrap();
        ConversionIds::default().remove_ignored(&mut post, IpAddr::from([192, 0, 2, 1]));
        ConversionIds::default().assign(&mut post, EventTime::EPOCH);
        post.events.iter().filter_map(|event| event.as_ref().unwrap().valid_id()).map(str::to_owned).collect()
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
        let frequent = r#"{"kind":"donate"},"#.repeat(BURST_IDS as usize + 1);
        let ids = ids("p", &(frequent + r#"{"kind":"signup"}"#));
        assert!(ids.last().unwrap().contains(&format!(" {} ", BURST_IDS + 1)));
        assert_eq!(BTreeSet::from_iter(ids).len(), BURST_IDS as usize + 1);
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
    fn shares_and_own_events_get_no_id() {
        assert!(
            ids(
                "p",
                r#"{"kind":"share"},{"kind":"scroll"},{"kind":"api_call"},{"kind":"signup","order":false}"#
            )
            .is_empty()
        );
    }

    #[test]
    fn the_field_order_is_true_or_false_and_otherwise_the_senders_own() {
        for (order, kept) in
            [("true", 2), (r#""True""#, 2), ("false", 0), ("1017", 1), ("null", 1), ("{}", 1)]
        {
            let events = ["add_to_cart", "purchase"]
                .map(|kind| format!(r#"{{"kind":"{kind}","id":"7","order":{order}}}"#));
            assert_eq!(ids("", &events.join(",")).len(), kept, "{order}");
        }
    }
}
