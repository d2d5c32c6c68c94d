//! Orders: events that count once by site, kind and id, whatever their URL and time.
//!
//! A buyer's page reports order 1017 on `/thanks`, and the shop's server reports it on `/checkout`. Each report is a *copy* of the order. An event is
//! stored in the shard of its URL, so no shard would see both copies. Therefore the copies first meet in a shard that the id chooses:
//!
//! 1. The sender puts each copy into a block of its own, together with the hash of the order's id.
//! 2. The node that receives a copy votes for it in the shard of the id. Exactly one copy wins this *contest* (`vote`).
//! 3. The node stores the winner in the shard of its URL. It then casts the *last vote*, which says that the winner is stored.
//! 4. Only then do nodes acknowledge the other copies as duplicates.
//!
//! A vote does not contain the event, but only a summary of it, which is called a *claim* (`claim`). From the winner's claim, a losing copy can tell
//! if it has something to add. For example, the page has won without an amount, and the server's copy has €9.90. That copy then enters a second
//! contest, and the winner of this contest adds the amount to the order.
//!
//! A vote is a block without events, so nodes journal, replicate and commit it like any other block. Nodes store no other state of a contest. After a
//! fault the sender retries, and any node can continue from the votes. If the winner's sender is gone before its copy is stored, a losing copy is
//! stored in its place, as a *stand-in* (`copy`). Shards forget votes after a few days, so each node also keeps the [`Outcomes`] of older contests.
//!
//! Two further types of events vote in the same way:
//!
//! * A *refund* is an order of its own kind, and may have the id of the order that it refunds. Refunds with one id and different amounts all count.
//!   Each is stored under a kind that names its order, such as `refund:subscribe` (`order_kind`).
//! * A *conversion*, such as a `signup` without an amount, counts once for each reader, because its id may name a form ([`IdRule`]).
//!
//! Edges and the Rust client send copies as blocks. Other senders, such as a coordinator, send *rows*, and the node makes the blocks.

mod claim;
mod copy;
mod id_rule;
mod order_kind;
mod outcomes;
pub mod stored;
#[cfg(test)]
mod tests;
mod vote;

pub use copy::{BallotBox, OrderCopy, Step};
pub(crate) use id_rule::effective_id;
pub use id_rule::{IdRule, is_placeholder};
pub use order_kind::KindLookup;
pub use outcomes::Outcomes;

use crate::data::blocks::block::{BlockId, ColumnsRef, ProducerId};
use crate::data::events::event::check_value;
use crate::data::schema::REVENUE;
use crate::data::time::{BucketStart, EventTime};
use bytes::Bytes;
use prost::Message as _;
use tidemark_proto::v1;
use tidemark_proto::v1::Reason;
use tidemark_proto::v1::event::{DimensionsEntry, ValuesEntry};

const CURRENCY: &str = "currency";

/// Revenue of an event, with its currency.
#[derive(Clone, Debug)]
pub struct Amount {
    cents: i64,
    currency: Option<Bytes>,
}

impl Amount {
    /// Returns `None` if the event has no valid amount. An amount of 0 counts as none, because templates write 0 if they do not know the amount.
    pub fn from_event(event: &v1::Event) -> Option<Self> {
        let cents = cents(event)?;
        let currency = event.dimensions.iter().rfind(|entry| entry.key.trim_ascii() == CURRENCY.as_bytes());
        let currency = currency.map(|entry| entry.value.clone()).filter(|code| !code.is_empty());
        (cents != 0 && check_value(cents).is_ok()).then_some(Self { cents, currency })
    }

    /// Sets this amount on another copy of the same order, unless that copy has an amount of its own.
    pub fn complete(&self, copy: &mut v1::Event) {
        if Self::from_event(copy).is_some() {
            return;
        }
        set_cents(copy, self.cents);
        if let Some(currency) = &self.currency {
            copy.dimensions.retain(|entry| entry.key != CURRENCY);
            copy.dimensions.push(DimensionsEntry { key: CURRENCY.into(), value: currency.clone() });
        }
    }
}

fn cents(event: &v1::Event) -> Option<i64> {
    event.values.iter().rfind(|entry| entry.key.trim_ascii() == REVENUE.as_bytes()).map(|entry| entry.value)
}

fn set_cents(event: &mut v1::Event, cents: i64) {
    event.values.retain(|entry| entry.key != REVENUE);
    event.values.push(ValuesEntry { key: REVENUE.into(), value: cents });
}

/// Marks the block of an event with an id as a copy of an order, and assigns the block to `producer`. The caller must then give the block the next
/// sequence number of that producer, as it does for any block in a spool.
///
/// A block that already belongs to `producer` has only events without ids, and stays as it is.
pub fn mark_order(block: &mut v1::Block, producer: ProducerId) {
    if ProducerId::from_wire(&block.producer) == Some(producer) {
        return;
    }
    // The splitter has put the hash of site and id into `seq`. The hash 0 would mean that the block is no order. Protocol Buffers allow appending a
    // field to an encoded message, so the columns need not be decoded.
    let field = v1::Columns { order_hash: block.seq.max(1), ..v1::Columns::default() }.encode_to_vec();
    block.columns = [&block.columns[..], &field[..]].concat().into();
    block.producer = producer.to_wire();
}

/// Returns the hash of the order's id, or `None` if the block is not a copy of an order.
pub fn order_hash(block: &v1::Block) -> Option<u64> {
    if block.event_count != 1 {
        return None;
    }
    let columns = ColumnsRef::decode_unnamed(&block.columns)?;
    (columns.order_hash != 0).then_some(columns.order_hash)
}

/// Returns a *record*: a block without events, whose only effect is that the cluster remembers its identity. A vote is such a block.
pub fn record_block(id: BlockId, site: String, time: EventTime, sealed_at_ms: i64) -> v1::Block {
    // A block belongs to the buckets of its events and of its rejected events. An entry with zero rejected events gives this block a bucket, and
    // changes no count.
    let bucket_start_s = BucketStart::containing(time).as_unix_seconds();
    let receipt = v1::Rejected { site, bucket_start_s, reason: Reason::FromFuture.into(), events: 0 };
    // The dictionary has only the empty string, with a length of one byte.
    let columns = v1::Columns {
        dictionary_lengths: vec![1, 0].into(),
        rejected: vec![receipt],
        ..v1::Columns::default()
    };
    v1::Block {
        producer: id.producer.to_wire(),
        shard: id.shard.get(),
        seq: id.seq,
        sealed_at_ms,
        event_count: 0,
        columns: columns.encode_to_vec().into(),
    }
}
