//! The meaning of an event's id.
//!
//! `{"kind": "purchase", "id": "1017"}` names one order, but `{"kind": "form_submit", "id": "contact"}` names a form that many readers send. The
//! sender can say which it is with the field `order`. Without that field, this module guesses from the kind and the amount. In doubt, it counts the
//! events of two readers as two events.
//!
//! Edges, the Rust client and nodes all call [`IdRule::new`], so an id means the same on every path into the cluster.
//!
//! The lists of words exist for senders that do not set `order`. Do not extend them: a sender whose kind is guessed wrong should set the field.

use crate::data::events::event::OTHER_REQUEST;
use crate::data::events::event_ref::EventRef;
use crate::data::events::refund::is_refund;
use crate::data::schema::REVENUE;

/// Texts that templates and scripts write for a missing id. If they counted as ids, all orders with such a text would become one.
const PLACEHOLDERS: [&str; 9] =
    ["", "0", "undefined", "null", "none", "nan", "false", "(not set)", "[object Object]"];

/// Words of kinds that name a conversion.
const CONVERSION_WORDS: &str = "purchase purchases purchased order orders ordered membership upgrade buy bought sale payment paid transaction conversion \
    refund refunded subscribe subscribed subscription renewal trial donate donated donation booking booked reservation signup signedup register registered \
    registration lead";
/// Words of kinds that name an interaction, or a step before an order. The id and the price of such an event are those of a product or a story.
const STEP_WORDS: &str = "cart addtocart basket bag wishlist add added remove removed view viewed click clicked select selected sort button impression begin initiate detail details \
    play played pause paused progress watch watched listen read scroll open opened share shared like liked favorite favourite bookmark bookmarked save saved \
    follow rate rated vote comment search download outbound warenkorb panier carrito";
/// Words of kinds whose id names a thing that a reader uses many times, unless an amount or another word tells of a conversion.
const THING_WORDS: &str = "product products item items sku variant article story post video audio podcast episode image photo gallery slide banner ad \
    promo promotion teaser widget tab menu compare zoom hover print copy expand close dismiss filter preview quickview swipe tap seen shown unlike unfollow \
    upvote downvote reaction rating produkt artikel produit producto";

/// Rule for the events that have the same site, kind and id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IdRule {
    /// The events count once, whoever sends them.
    Order,
    /// The events count once for each reader, like `signup`. If a page and a server report the same one, it counts once.
    Conversion,
    /// The events are plain ones, like `poll_answer`. An edge drops those that one reader repeats.
    OwnEvent,
    /// The events all count, like `add_to_cart`, whose id names a product.
    Ignored,
}

impl IdRule {
    /// Returns the rule for an event. `cents` is its `revenue_cents`, and `order` its field of that name.
    pub fn new(kind: &str, cents: Option<i64>, order: Option<bool>) -> Self {
        match order {
            _ if matches!(kind, "" | "view" | "engage" | "link_click" | OTHER_REQUEST) => Self::Ignored,
            Some(true) => Self::Order,
            Some(false) => Self::Ignored,
            None => Self::guess(kind, cents),
        }
    }

    /// Returns the rule for an event whose fields are all read.
    pub fn for_event(event: &EventRef<'_>) -> Self {
        let revenue = event.values.iter().rfind(|(name, _)| name.trim_ascii() == REVENUE.as_bytes());
        Self::new(String::from_utf8_lossy(event.kind).trim(), revenue.map(|&(_, cents)| cents), event.order)
    }

    /// Returns true if the nodes vote on the copies of such an event.
    pub fn is_voted_on(self) -> bool {
        matches!(self, Self::Order | Self::Conversion)
    }

    fn guess(kind: &str, cents: Option<i64>) -> Self {
        let spaced = spaced_words(kind).replace(" up ", "up ");
        // The word "checkout" alone does not tell an order from a step before it: `checkout_completed` is an order, and `checkout_started` is not.
        let spaced = spaced
            .replace("checkout complete", "order complete")
            .replace("checkout success", "order complete ")
            .replace("checkout start", "begin ");
        let words: Vec<&str> = spaced.split_whitespace().collect();
        let [names_conversion, names_step, names_thing] = [CONVERSION_WORDS, STEP_WORDS, THING_WORDS]
            .map(|list| list.split(' ').any(|listed| words.contains(&listed)));
        // An amount of 0 may be that of a free order, or the default of a template.
        let has_amount = cents.is_some_and(|cents| cents != 0);
        if names_step {
            if names_conversion && has_amount { Self::Order } else { Self::Ignored }
        } else if has_amount || is_purchase(&words) || is_refund(kind) {
            Self::Order
        } else if names_conversion || cents.is_some() {
            Self::Conversion
        } else if names_thing {
            Self::Ignored
        } else {
            Self::OwnEvent
        }
    }
}

/// Returns true for a text that stands for a missing id.
pub fn is_placeholder(id: &str) -> bool {
    PLACEHOLDERS.iter().any(|text| id.trim().eq_ignore_ascii_case(text))
}

/// Returns the id from which the identity of an event derives. An order's id loses the spaces around it, and is empty if it is a placeholder.
/// The id of any other event stays as it is.
pub(crate) fn effective_id<'a>(event: &EventRef<'a>) -> &'a [u8] {
    let Ok(id) = str::from_utf8(event.id) else { return event.id };
    let of_order = if is_placeholder(id) { "" } else { id.trim() };
    // Nearly all ids need no cleaning, so the cheap comparison comes before the rule.
    if of_order != id && IdRule::for_event(event) == IdRule::Order { of_order.as_bytes() } else { event.id }
}

/// Returns true for `ticket_purchase` and `Order Completed`, and false for `purchase_intent` and `order_form_submit`.
fn is_purchase(words: &[&str]) -> bool {
    matches!(
        words,
        [.., "purchase" | "purchased"]
            | ["order" | "transaction"]
            | ["order" | "purchase", "complete" | "completed" | "placed" | "paid"]
    )
}

/// Turns `AddToCart` and `add_to_cart` into words in lower case, each followed by a space.
fn spaced_words(kind: &str) -> String {
    let mut words = String::new();
    let mut previous = ' ';
    for letter in kind.chars() {
        if letter.is_uppercase() && previous.is_lowercase() {
            words.push(' ');
        }
        words.push(if letter.is_alphabetic() { letter.to_ascii_lowercase() } else { ' ' });
        previous = letter;
    }
    words + " "
}

#[cfg(test)]
mod tests {
    use super::IdRule::{self, Conversion, Ignored, Order, OwnEvent};

    #[test]
    fn kind_and_amount_decide_unless_the_sender_does() {
        for (kinds, expected) in [
            (
                "purchase,Order Completed,refund:donate,orderRefunded,checkout_completed,product_purchase",
                [Order; 2],
            ),
            (
                "sign_up,SignUp,newsletter_signup,generate_lead,order_form_submit,purchase_intent,refund_request",
                [Conversion, Order],
            ),
            ("border,reorder_list,sign_in,form_submit,poll_answer,interview,Kauf,購入", [OwnEvent, Order]),
            ("one_click_purchase,subscribe_click,video_rental,product_zoom,compare", [Ignored, Order]),
            (
                "share,add_to_cart,AddToCart,view_item,Product Added,begin_checkout,Checkout Started",
                [Ignored; 2],
            ),
        ] {
            for kind in kinds.split(',') {
                assert_eq!([None, Some(990)].map(|cents| IdRule::new(kind, cents, None)), expected, "{kind}");
                assert_eq!(IdRule::new(kind, None, Some(true)), Order);
                assert_eq!(IdRule::new(kind, Some(990), Some(false)), Ignored);
            }
        }
        assert_eq!(IdRule::new("Kauf", Some(0), None), Conversion);
        assert_eq!(IdRule::new("view", None, Some(true)), Ignored);
    }
}
