//! Refunds: events whose amount lowers the revenue.

use crate::data::events::event::MAX_KIND_BYTES;
use crate::data::schema::REVENUE;
use std::collections::BTreeSet;
use std::sync::LazyLock;

/// Kind of the orders that a refund belongs to, unless it names another kind.
pub(crate) const PURCHASE: &str = "purchase";
/// Names that shops and webhooks have for a refund. A request for one is none.
const NAMES: &str = "refund,refunds,refunded,order refund,order refunded,purchase refund,purchase refunded,payment refunded,charge refunded,\
    partial refund,refund issued,refund created,refunds create";
/// Kinds that do not name what they refund. Filters are case-sensitive, so they need each spelling.
pub(crate) static KINDS: LazyLock<BTreeSet<String>> =
    LazyLock::new(|| NAMES.split(',').flat_map(spellings).chain([REFUNDED_AMOUNT.to_owned()]).collect());
/// Starts of a kind that names the refunded one: `refund:donate`.
pub(crate) const PREFIXES: [&str; 4] = ["refund:", "Refund:", "REFUND:", "amount:refund:"];
const REFUNDED_AMOUNT: &str = "amount:refund";
/// Each of these kinds contains one of these texts, so that two filters find them.
pub(crate) const COMMON_TEXTS: [&str; 2] = ["efund", "EFUND"];

/// Returns true for the kind of a refund.
pub fn is_refund(kind: &str) -> bool {
    KINDS.contains(kind) || PREFIXES.into_iter().any(|prefix| kind.starts_with(prefix))
}

/// Returns the kind of a refund for an order of this kind, such as `refund:donate`. Returns `None` if a plain refund says the same, or if the
/// kind would be too long.
pub(crate) fn named_refund_kind(order_kind: &str) -> Option<String> {
    Some(format!("refund:{order_kind}")).filter(|kind| order_kind != PURCHASE && kind.len() <= MAX_KIND_BYTES)
}

/// Returns true for the kind of an event that only adds an amount to an earlier one, or takes it back.
pub fn is_amount(kind: &str) -> bool {
    kind.starts_with("amount:")
}

/// Returns the kind of the event that adds the amount to an order or a refund which has counted without one: `amount:purchase`.
pub(crate) fn amount_kind(kind: &str) -> String {
    let mut amount = match PREFIXES.into_iter().find_map(|prefix| kind.strip_prefix(prefix)) {
        Some(refunded) => format!("{REFUNDED_AMOUNT}:{refunded}"),
        None if is_refund(kind) => REFUNDED_AMOUNT.to_owned(),
        None => format!("amount:{kind}"),
    };
    amount.truncate(amount.floor_char_boundary(MAX_KIND_BYTES));
    amount
}

/// Returns `order_refunded`, `ORDER.REFUNDED`, `orderRefunded` and so on.
fn spellings(name: &str) -> Vec<String> {
    let camel = name
        .split_once(' ')
        .map_or_else(|| name.to_owned(), |(first, last)| format!("{first} {}", capitalized(last)));
    let mut spellings = vec![camel.replace(' ', "")];
    for words in [name.to_owned(), name.to_ascii_uppercase(), capitalized(name), capitalized(&camel)] {
        spellings.extend([" ", "_", ".", "-", "/", ""].map(|separator| words.replace(' ', separator)));
    }
    spellings
}

fn capitalized(words: &str) -> String {
    words[..1].to_ascii_uppercase() + &words[1..]
}

/// Returns a value as it is stored. Shops write the amount of a refund with either sign, and stored values have none.
#[inline]
pub fn stored_value(kind: &[u8], name: &[u8], value: i64) -> i64 {
    if value < 0 && name == REVENUE.as_bytes() && str::from_utf8(kind).is_ok_and(is_refund) {
        value.saturating_neg()
    } else {
        value
    }
}
