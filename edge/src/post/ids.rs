//! Ids by which nodes count an event once, at whichever edges it arrives.
//!
//! Owns: the id of an order, and the ids of a post's other conversions.
//! Does not own: recognising them (`tidemark_model::data::order`), retries at one edge (`retries`).

use super::{Post, PostedEvent};
use serde_json::value::RawValue;
use tidemark_model::cluster::rates::{Rate, RateLimiter};
use tidemark_model::data::time::EventTime;
use xxhash_rust::xxh3::{xxh3_64, xxh3_128};

/// Texts that templates and scripts write for a missing id. They would make one order of all.
const PLACEHOLDERS: [&str; 9] =
    ["", "0", "undefined", "null", "none", "nan", "false", "(not set)", "[object Object]"];
/// Parts of kinds whose id names a product, even if they have its price.
const CARTS: [&str; 3] = ["cart", "basket", "wishlist"];
/// Parts of kinds whose id names a product or some content, unless they have a revenue.
const INTERACTIONS: [&str; 11] =
    ["item", "product", "view", "click", "share", "like", "play", "video", "download", "search", "scroll"];
/// Parts of kinds whose id names an order, whatever else the kind has.
const ORDERS: [&str; 3] = ["purchase", "order", "refund"];
/// Ids that a site and kind can get at once. After that, they get one a second.
const BURST_IDS: u32 = 600;
const MAX_BUDGETS: usize = 100_000;

/// Reads the field `id`. Anything but a text or a number is from a sender that has its own use for the name.
pub(super) fn parse(id: Option<&RawValue>) -> String {
    let json = id.map_or("", RawValue::get);
    if json.starts_with(|first: char| first.is_ascii_digit()) {
        // As written, so that a long number keeps its digits.
        return json.strip_suffix(".0").unwrap_or(json).to_owned();
    }
    if json.starts_with('"') { serde_json::from_str(json).unwrap_or_default() } else { String::new() }
}

impl PostedEvent<'_> {
    /// Returns the id by which the event counts once.
    pub(crate) fn order_id(&self) -> Option<&str> {
        let id = self.id.trim();
        (self.may_convert() && !PLACEHOLDERS.iter().any(|text| id.eq_ignore_ascii_case(text))).then_some(id)
    }

    /// Returns true if the id names a thing, which the events of many readers share.
    fn has_id_of_thing(&self) -> bool {
        if self.id.is_empty() {
            return false;
        }
        let kind = self.kind.to_ascii_lowercase();
        let has = |parts: &[&str]| parts.iter().any(|part| kind.contains(*part));
        !has(&ORDERS) && (has(&CARTS) || (has(&INTERACTIONS) && !self.values.contains_key("revenue_cents")))
    }

    fn may_convert(&self) -> bool {
        !self.is_view() && !matches!(self.kind.trim(), "engage" | "link_click")
    }
}

/// Source of ids for conversions. Each id costs a block, so a frequent kind like `scroll` gets few.
pub(crate) struct ConversionIds(RateLimiter<(u64, u8)>);

impl Default for ConversionIds {
    fn default() -> Self {
        Self(RateLimiter::new(Rate::new(1, BURST_IDS), MAX_BUDGETS))
    }
}

impl ConversionIds {
    /// Removes the ids of things. Gives each conversion without an id one that a retry of the post has as well.
    pub(crate) fn assign(&self, post: &mut Post<'_>, now: EventTime) {
        for event in post.events.iter_mut().flatten().filter(|event| event.has_id_of_thing()) {
            event.id.clear();
        }
        let Some(post_id) = post.id.as_deref() else { return };
        for (at, event) in post.events.iter_mut().flatten().enumerate() {
            if !event.may_convert() || event.order_id().is_some() {
                continue;
            }
            // One byte for the kind bounds the budgets of a site.
            let budget = (xxh3_64(post.site.as_bytes()), xxh3_64(event.kind.as_bytes()) as u8);
            if self.0.take(&budget, 1.0, now).is_ok() {
                event.id = format!("{:x} {at} {}", xxh3_128(post_id.as_bytes()), event.time_ms.unwrap_or(0));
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
        let frequent = r#"{"kind":"scroll"},"#.repeat(BURST_IDS as usize + 1);
        let ids = ids("p", &(frequent + r#"{"kind":"signup"}"#));
        assert!(ids.last().unwrap().contains(&format!(" {} ", BURST_IDS + 1)));
        assert_eq!(BTreeSet::from_iter(ids).len(), BURST_IDS as usize + 1);
    }

    #[test]
    fn the_id_of_a_product_does_not_make_an_order() {
        let price = r#""revenue_cents":990"#;
        for (kind, values, orders) in [
            ("add_to_cart", "", 0),
            ("AddToCart", price, 0),
            ("video_play", "", 0),
            ("video_rental", price, 1),
            ("product_purchase", "", 1),
            ("signup", "", 1),
        ] {
            let event = format!(r#"{{"kind":"{kind}","id":"7","values":{{{values}}}}}"#);
            assert_eq!(ids("", &event).len(), orders, "{kind}");
        }
    }
}
