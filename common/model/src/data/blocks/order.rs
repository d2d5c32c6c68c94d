//! Orders: events that count once by site, kind and id, whatever their URL and time.
//!
//! A buyer's page reports order 1017 on `/thanks`, and the shop's server reports it on `/checkout`. An event is stored in the shard of its URL,
//! so no shard would see both. Therefore the copies first meet in a shard that the id chooses:
//!
//! 1. A copy travels as a block of its own, with the hash of its id. It has a number of its producer, as spools need it.
//! 2. The node that receives it votes for it in the shard of the id. Exactly one copy wins (`vote`).
//! 3. The winner is stored in the shard of its URL, and a last vote says so.
//! 4. Only then are the other copies acknowledged. Most are duplicates, and a few have something to add (`claim`).
//!
//! Votes are blocks without events, so they are journaled, replicated and committed like all others. A node keeps nothing else: after any
//! fault, the sender's retry continues from the votes, at any node. Shards forget votes after a few days, so each node also keeps the
//! [`Outcomes`] of older contests.
//!
//! A refund is an order of its own kind, and may have the id of the order that it refunds. Refunds with one id and different amounts all count
//! (`claim`), and each is stored with the kind of its order (`order_kind`).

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
    /// Returns `None` if the event has no valid amount. Templates write 0 for one that they do not know.
    pub fn from_event(event: &v1::Event) -> Option<Self> {
        let cents = cents(event)?;
        let currency = event.dimensions.iter().rfind(|entry| entry.key.trim_ascii() == CURRENCY.as_bytes());
        let currency = currency.map(|entry| entry.value.clone()).filter(|code| !code.is_empty());
        (cents != 0 && check_value(cents).is_ok()).then_some(Self { cents, currency })
    }

    /// Gives this amount to a copy of its order, unless that has one.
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

/// Returns a block without events, which only makes the cluster remember its identity.
pub fn record_block(id: BlockId, site: String, time: EventTime, sealed_at_ms: i64) -> v1::Block {
    // A block is stored in the buckets of its receipts.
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
