//! Refunds: events whose amount lowers the revenue.
//!
//! Owns: their kinds, and the sign of their amounts.
//! Does not own: the subtraction (`query::stories::revenue`).

use crate::data::schema::REVENUE;

/// Kinds that do not name what they refund.
pub(crate) const KINDS: [&str; 8] = [
    "refund",
    "Refund",
    "refunded",
    "Refunded",
    "Order Refunded",
    "OrderRefunded",
    "order_refunded",
    "order.refunded",
];
/// Start of a kind that names the refunded one: `refund:donate`.
pub(crate) const PREFIX: &str = "refund:";
/// Text that all these kinds contain, so that one filter finds them.
pub(crate) const COMMON_TEXT: &str = "efund";

/// Returns true for the kind of a refund.
pub fn is_refund(kind: &str) -> bool {
    KINDS.contains(&kind) || kind.starts_with(PREFIX)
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
