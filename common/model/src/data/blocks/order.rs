//! Orders: events that count once by site, kind and id, whatever their URL and time.
//!
//! Owns: the events whose id names an order, and the block of an order as an edge sends it, and as nodes store it.
//! Does not own: looking for the order in other shards (nodes).
//!
//! The block travels under its producer's own number, as spools and earlier releases need it. The receiving node derives the stored identity
//! from the block's site, so no sender can take the identity of another site's order.

use crate::data::blocks::block::{BlockId, ColumnsRef, DecodedBlock, ProducerId};
use crate::data::blocks::derived_id::DerivedId;
use crate::data::blocks::sharding::ShardCount;
use crate::data::events::event::OTHER_REQUEST;
use crate::data::time::EventTime;
use crate::data::web::canonical;
use crate::data::web::visits::is_mark;
use prost::Message as _;
use tidemark_proto::v1;

/// Returns true if an id makes an event of this kind an order. That holds for all kinds but those that measure traffic.
pub fn may_be_order(kind: &str) -> bool {
    !matches!(kind.trim(), "" | "view" | "engage" | "link_click" | "imported" | OTHER_REQUEST)
        && !is_mark(kind)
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
    pub fn from_block(block: &v1::Block, shards: ShardCount, decoded: &mut DecodedBlock) -> Option<Self> {
        if block.event_count != 1 || !ProducerId::from_wire(&block.producer)?.has_single_events() {
            return None;
        }
        decoded.read(block, shards).ok()?;
        let event = decoded.event(0);
        let kind = str::from_utf8(&event.kind).ok().filter(|kind| may_be_order(kind))?;
        let site = str::from_utf8(&event.site).ok()?;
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
