//! Reads whole tables, for jobs that need every field of the events.

use super::columns::{decode_rejected, read_columns};
use super::flat_events::FlatEvents;
use super::index::{RejectedMessage, TableIndex};
use super::{Origin, StoredTable, is_table};
use crate::format::parquet::chunk_location::ChunkLocation;
use crate::format::parquet::file::open_file;
use crate::format::{FormatError, SegmentError};
use bytes::Bytes;
use foldhash::fast::RandomState;
use parquet::file::metadata::ParquetMetaData;
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet, HashMap};
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::blocks::event_table::{EventTable, TableBlock};
use tidemark_model::data::schema::Schema;
use tidemark_proto::v1;

const NO_ROW: u32 = u32::MAX;

/// Reads a table from all of its bytes.
///
/// # Errors
/// If the bytes differ from the committed ones, or are invalid.
pub fn read_table(segment: &v1::Segment, bytes: &Bytes) -> Result<StoredTable, SegmentError> {
    let (metadata, body) = open_table(segment, bytes)?;
    read(segment, &metadata, &body).map_err(|error| error.unreadable(&segment.path))
}

/// Reads the blocks of a table from all of its bytes, without forgotten events.
///
/// # Errors
/// As [`read_table`].
pub fn read_visible_blocks(segment: &v1::Segment, bytes: &Bytes) -> Result<Vec<v1::Block>, SegmentError> {
    read_table(segment, bytes)?.into_visible_blocks().map_err(|error| error.unreadable(&segment.path))
}

pub(super) fn open_table(
    segment: &v1::Segment,
    bytes: &Bytes,
) -> Result<(ParquetMetaData, Bytes), SegmentError> {
    if !is_table(segment) {
        return Err(SegmentError::Unconverted { path: segment.path.clone() });
    }
    open_file(segment, bytes)
}

/// Reads the events of a table in the order of its rows, without their blocks. Equal texts can have different ids.
/// Returns `None` if the table has another schema.
pub(crate) fn read_events(
    segment: &v1::Segment,
    bytes: &Bytes,
    schema: &Schema,
) -> Result<Option<EventTable>, SegmentError> {
    let (metadata, body) = open_table(segment, bytes)?;
    let (head, columns) = read_columns(&metadata).map_err(|error| error.unreadable(&segment.path))?;
    if *head.schema != *schema {
        return Ok(None);
    }
    let mut flat = FlatEvents::without_identities(schema);
    flat.read_file(&metadata, segment.rows, &columns, &body)
        .map_err(|error| error.unreadable(&segment.path))?;
    if flat.len() as u64 != segment.rows {
        return Err(FormatError::from("it has another number of events than its commit says")
            .unreadable(&segment.path));
    }
    Ok(Some(flat.into_table()))
}

fn read(segment: &v1::Segment, metadata: &ParquetMetaData, body: &Bytes) -> Result<StoredTable, FormatError> {
    let (head, columns) = read_columns(metadata)?;
    let index = TableIndex::read(metadata, columns, segment, head.shards)?;
    let mut flat = FlatEvents::new(&head.schema);
    flat.read_file(metadata, segment.rows, &index.columns, body)?;
    let (mut blocks, block_of_row) = blocks_of(&flat)?;
    add_rejected(&mut blocks, &index, body)?;
    if (blocks.len() as u64, flat.len() as u64) != (segment.table_blocks, segment.rows) {
        return Err("it has other numbers of blocks and events than its commit says".into());
    }
    let mut origins = origins_of(&index, body)?;
    // Any fixed order would do. This one is close to the order of arrival.
    let mut order: Vec<usize> = (0..blocks.len()).collect();
    order.sort_unstable_by_key(|&at| {
        let (origin, block) = &blocks[at];
        (*origin, block.shard, block.sealed_at_ms, block.producer, block.seq)
    });
    let mut slots = vec![0..0; blocks.len()];
    let mut end = 0;
    for &at in &order {
        let (origin, block) = &blocks[at];
        origins.get_mut(*origin).ok_or("an event has no origin")?.blocks += 1;
        slots[at] = end..end + block.events as usize;
        end = slots[at].end;
    }
    let (rows, forgotten) =
        place_rows(&flat.positions, &block_of_row, slots).ok_or("the positions of its events are invalid")?;
    let mut events = flat.into_table();
    events.select(&rows);
    events.blocks = order.into_iter().map(|at| blocks[at].1.clone()).collect();
    Ok(StoredTable { schema: head.schema, shards: head.shards, events, origins, forgotten })
}

/// Block with the position of its origin.
type OriginBlock = (usize, TableBlock);

/// Returns the blocks that have events, and the block of each row.
fn blocks_of(flat: &FlatEvents) -> Result<(Vec<OriginBlock>, Vec<u32>), FormatError> {
    let mut blocks: Vec<OriginBlock> = Vec::new();
    let mut block_positions: HashMap<(u64, u32, u64, u64), u32, RandomState> = HashMap::default();
    let mut block_of_row = Vec::with_capacity(flat.len());
    for (row, &origin) in flat.origins.iter().enumerate() {
        let at = *block_positions
            .entry((origin, flat.producers[row], flat.shards[row], flat.seqs[row]))
            .or_insert(blocks.len() as u32);
        if at as usize == blocks.len() {
            blocks.push((origin as usize, flat.block_of(row)?));
        }
        blocks[at as usize].1.events += 1;
        block_of_row.push(at);
    }
    Ok((blocks, block_of_row))
}

/// Adds the rejected events to their blocks, and the blocks without events.
fn add_rejected(blocks: &mut Vec<OriginBlock>, index: &TableIndex, body: &Bytes) -> Result<(), FormatError> {
    let message = RejectedMessage::decode(bytes_at(body, &index.rejected))
        .map_err(|_| "its rejected events are malformed")?;
    let mut rejected: BTreeMap<(usize, ProducerId, u32, u64), TableBlock> = BTreeMap::new();
    for (origin, bytes) in message.origins.into_iter().enumerate() {
        let of_origin = decode_rejected(bytes.into())?.into_iter();
        rejected.extend(of_origin.map(|block| ((origin, block.producer, block.shard, block.seq), block)));
    }
    for (origin, block) in blocks.iter_mut() {
        if let Some(receipt) = rejected.remove(&(*origin, block.producer, block.shard, block.seq)) {
            block.rejected = receipt.rejected;
        }
    }
    blocks.extend(rejected.into_iter().map(|((origin, ..), block)| (origin, block)));
    Ok(())
}

/// Returns the origins, without blocks.
fn origins_of(index: &TableIndex, body: &Bytes) -> Result<Vec<Origin>, FormatError> {
    let origins = index.origins.iter().map(|origin| Origin {
        flush: origin.flush,
        blocks: 0,
        checksum: origin.checksum,
        duplicates: BTreeMap::new(),
    });
    let mut origins: Vec<Origin> = origins.collect();
    for site in &index.sites {
        for (origin, facts) in index.decode_facts(bytes_at(body, &site.facts))? {
            if facts.duplicate > 0 {
                origins[origin].duplicates.insert(site.name.clone(), facts.duplicate);
            }
        }
    }
    Ok(origins)
}

/// Returns the row of each event in the order of blocks, and the positions of forgotten events. `positions` has for each row its position in its block plus
/// one, or 0. `slots` has the events of each block. Forgotten events take the places that the others leave.
fn place_rows(
    positions: &[u64],
    block_of_row: &[u32],
    mut slots: Vec<std::ops::Range<usize>>,
) -> Option<(Vec<u32>, BTreeSet<usize>)> {
    let mut rows = vec![NO_ROW; positions.len()];
    let all = || (0..).zip(positions.iter().zip(block_of_row));
    for (row, (&position, &block)) in all().filter(|(_, (position, _))| **position != 0) {
        let at = slots[block as usize].clone().nth(usize::try_from(position - 1).ok()?)?;
        if std::mem::replace(&mut rows[at], row) != NO_ROW {
            return None;
        }
    }
    let mut forgotten = BTreeSet::new();
    for (row, (_, &block)) in all().filter(|(_, (position, _))| **position == 0) {
        let at = slots[block as usize].find(|&at| rows[at] == NO_ROW)?;
        rows[at] = row;
        forgotten.insert(at);
    }
    Some((rows, forgotten))
}

/// Returns bytes of the body. The index has checked the location, and the checksum of the whole file covers them.
fn bytes_at<'a>(body: &'a Bytes, at: &ChunkLocation) -> &'a [u8] {
    &body[at.bytes.start as usize..at.bytes.end as usize]
}
