//! Orders: events that count once by site, kind and id, whatever their URL and time.
//!
//! Owns: the events whose id names an order, and the block of an order as an edge sends it, and as nodes store it.
//! Does not own: looking for the order in other shards (nodes).
//!
//! The block travels under its producer's own number, as spools and earlier releases need it. The receiving node derives the stored identity
//! from the block's site, so no sender can take the identity of another site's order.

use crate::cluster::rates::{Rate, RateLimiter};
use crate::data::blocks::block::{BlockId, ColumnsRef, DecodedBlock, ProducerId};
use crate::data::blocks::derived_id::DerivedId;
use crate::data::blocks::sharding::ShardCount;
use crate::data::events::event::OTHER_REQUEST;
use crate::data::schema::REVENUE;
use crate::data::time::EventTime;
use crate::data::web::canonical;
use prost::Message as _;
use tidemark_proto::v1;
use xxhash_rust::xxh3::xxh3_64;

/// Events that a site and kind can take from a [`KindBudgets`] at once. After that, they get one a second.
pub const BURST_EVENTS: u32 = 600;
const MAX_BUDGETS: usize = 100_000;

/// Words of kinds that name an order.
const ORDER_WORDS: &str = "purchase purchases purchased order orders ordered membership upgrade buy bought sale payment paid transaction conversion refund refunded \
    subscribe subscribed subscription renewal trial donate donated donation booking booked reservation signup signedup register registered registration lead";
/// Words of kinds that name an interaction, or a step before an order. The id and the price of such an event are those of a product or a story.
const STEP_WORDS: &str = "cart addtocart basket bag wishlist add added remove removed view viewed click clicked select selected sort button impression begin initiate detail details \
    play played pause paused progress watch watched listen read scroll open opened share shared like liked favorite favourite bookmark bookmarked save saved \
    follow rate rated vote comment search download outbound warenkorb panier carrito";
/// Words of kinds whose id names a thing, unless the revenue or another word tells of an order.
const THING_WORDS: &str = "product products item items sku variant article story post video audio podcast episode image photo gallery slide banner ad \
    promo promotion teaser widget tab menu compare zoom hover print copy expand close dismiss filter preview quickview swipe tap seen shown unlike unfollow \
    upvote downvote reaction rating produkt artikel produit producto";

/// Returns true if the id of an event at an edge names an order. Pages also send the ids of products and stories, whose events must all count.
pub fn is_order(kind: &str, has_revenue: bool) -> bool {
    verdict(kind, has_revenue).unwrap_or(true)
}

/// Returns true for an order, false for an interaction, and `None` for an unknown kind without revenue.
fn verdict(kind: &str, has_revenue: bool) -> Option<bool> {
    let words = spaced_words(kind).replace(" up ", "up ");
    // Only the end of a checkout is an order.
    let words = words
        .replace("checkout complete", "order ")
        .replace("checkout success", "order ")
        .replace("checkout start", "begin ");
    let [names_order, names_step, names_thing] = [ORDER_WORDS, STEP_WORDS, THING_WORDS]
        .map(|list| words.split_whitespace().any(|word| list.split(' ').any(|listed| listed == word)));
    if names_step {
        Some(names_order && has_revenue)
    } else if names_order || has_revenue {
        Some(true)
    } else {
        names_thing.then_some(false)
    }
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

/// Limits the events that are handled as orders just in case. Each costs a block and a lookup in all shards, so a frequent kind gets few.
#[derive(Debug)]
pub struct KindBudgets(RateLimiter<(u64, u8)>);

impl Default for KindBudgets {
    fn default() -> Self {
        Self(RateLimiter::new(Rate::new(1, BURST_EVENTS), MAX_BUDGETS))
    }
}

impl KindBudgets {
    /// Takes one event from a budget. Returns false if that is empty.
    pub fn take(&self, site: &str, kind: &str, now: EventTime) -> bool {
        // One byte for the kind bounds the budgets of a site.
        self.0.take(&(xxh3_64(site.as_bytes()), xxh3_64(kind.as_bytes()) as u8), 1.0, now).is_ok()
    }
}

/// Turns the block of an event with an id into an order of `producer`, which must still number it. Other blocks stay as they are.
pub fn mark_order(block: &mut v1::Block, producer: ProducerId) {
    if ProducerId::from_wire(&block.producer) == Some(producer) {
        return;
    }
    // The splitter has hashed site and id into the number. A field can be appended to an encoded message.
    let field = v1::Columns { order_hash: block.seq.max(1), ..v1::Columns::default() }.encode_to_vec();
    block.columns = [&block.columns[..], &field[..]].concat().into();
    block.producer = producer.to_wire();
}

/// Returns the hash of an order's id; `None` for any other block.
pub fn order_hash(block: &v1::Block) -> Option<u64> {
    if block.event_count != 1 {
        return None;
    }
    let columns = ColumnsRef::decode_unnamed(&block.columns)?;
    (columns.order_hash != 0).then_some(columns.order_hash)
}

/// Order as nodes store it.
#[derive(Debug)]
pub struct Order {
    /// Copies with another URL differ only in the shard.
    pub id: BlockId,
    /// Time of this copy.
    pub time: EventTime,
    /// Block with that identity.
    pub block: v1::Block,
}

impl Order {
    /// Converts a block as it was sent; `None` if it is not an order, or is malformed.
    pub fn from_block(sent: &v1::Block, shards: ShardCount) -> Option<Self> {
        let hash = order_hash(sent)?;
        let mut decoded = DecodedBlock::default();
        decoded.read(sent, shards).ok()?;
        let event = decoded.event(0);
        let site = canonical::site_name(str::from_utf8(&event.site).ok()?);
        let DerivedId { producer, seq } =
            DerivedId::for_order(&site, str::from_utf8(&event.kind).ok()?, hash);
        let mut columns = v1::Columns::decode(sent.columns.clone()).ok()?;
        columns.order_hash = 0;
        columns.is_timed_by_receiver = true;
        let block =
            v1::Block { producer: producer.to_wire(), seq, columns: columns.encode_to_vec().into(), ..*sent };
        Some(Self {
            id: BlockId { producer, shard: shards.shard(sent.shard)?, seq },
            time: decoded.time(0),
            block,
        })
    }
}

/// Order that came as a row. It keeps the identity of an event with an id, which depends on its time. So a record tells edges' copies of it.
#[derive(Debug)]
pub struct RowOrder {
    /// Identity of a copy from an edge, apart from the shard.
    pub id: BlockId,
    /// Site as the block has it.
    pub site: String,
    /// Time of the event.
    pub time: EventTime,
}

impl RowOrder {
    /// Reads a block that a node has made of rows; `None` if it is not an order. `decoded` is a buffer.
    pub fn from_block(
        block: &v1::Block,
        shards: ShardCount,
        decoded: &mut DecodedBlock,
        budgets: &KindBudgets,
        now: EventTime,
    ) -> Option<Self> {
        if block.event_count != 1 || !ProducerId::from_wire(&block.producer)?.has_single_events() {
            return None;
        }
        decoded.read(block, shards).ok()?;
        let event = decoded.event(0);
        let kind = str::from_utf8(&event.kind)
            .ok()
            .filter(|kind| !matches!(*kind, "" | "view" | "engage" | OTHER_REQUEST))?;
        let site = str::from_utf8(&event.site).ok()?;
        let has_revenue = event.values.iter().any(|entry| entry.key == REVENUE);
        // Many senders give each row an id. They must not pay for a lookup of each.
        if !verdict(kind, has_revenue).unwrap_or_else(|| budgets.take(site, kind, now)) {
            return None;
        }
        let DerivedId { producer, seq } =
            DerivedId::for_order(&canonical::site_name(site), kind, block.seq.max(1));
        let id = BlockId { producer, shard: shards.shard(block.shard)?, seq };
        Some(Self { id, site: site.to_owned(), time: decoded.time(0) })
    }
}

/// Returns the identity of the record of a [`RowOrder`] in the same shard.
pub const fn record_id(order: BlockId) -> BlockId {
    BlockId { producer: DerivedId::for_order_record(order.seq).producer, ..order }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whole_words_and_the_revenue_tell_orders_from_interactions() {
        for (kinds, expected) in [
            (
                "purchase,Order Completed,sign_up,SignUp,refund:donate,generate_lead,checkout_completed,product_purchase",
                [Some(true); 2],
            ),
            ("border,reorder_list,sign_in,rental,interview,Kauf", [None, Some(true)]),
            (
                "one_click_purchase,subscribe_click,video_rental,product_zoom,compare",
                [Some(false), Some(true)],
            ),
            (
                "favorite,rate,share,add_to_cart,AddToCart,view_item,Product Added,product_detail,begin_checkout,Checkout Started",
                [Some(false); 2],
            ),
        ] {
            for kind in kinds.split(',') {
                assert_eq!([verdict(kind, false), verdict(kind, true)], expected, "{kind}");
            }
        }
    }
}
