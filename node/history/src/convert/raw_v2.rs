//! Raw segments of format 2: the [columns of a table](crate::format::table::columns), in the order of their blocks.
//!
//! The footer has the blocks without events, and the rejected events of the others.

use crate::format::FormatError;
use crate::format::parquet::file::value_of;
use crate::format::scan::index::{self, IndexHead};
use crate::format::table::columns::{decode_rejected, read_columns};
use crate::format::table::flat_events::FlatEvents;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use parquet::file::metadata::ParquetMetaData;
use std::collections::HashMap;
use tidemark_model::data::blocks::event_table::TableBlock;
use tidemark_proto::v1;

const REJECTED_KEY: &str = "tidemark.rejected";

/// Returns whether a segment has columns of events. Format 1 has blocks.
pub(super) fn has_event_columns(metadata: &ParquetMetaData) -> bool {
    value_of(metadata, index::KEY).is_some()
}

/// Reads all blocks of a raw segment. Those without events come last.
pub(super) fn read(metadata: &ParquetMetaData, body: &Bytes) -> Result<Vec<v1::Block>, FormatError> {
    let (IndexHead { schema, .. }, columns) = read_columns(metadata)?;
    let bytes = STANDARD.decode(value_of(metadata, REJECTED_KEY).unwrap_or_default());
    let with_rejected = decode_rejected(bytes.map_err(|_| "its rejected events are not base64")?.into())?;
    let id = |block: &TableBlock| (block.producer, block.shard, block.seq);
    let mut rejected: HashMap<_, _> =
        with_rejected.iter().map(|block| (id(block), &block.rejected)).collect();
    let mut blocks = Vec::new();
    for group in metadata.row_groups() {
        let mut flat = FlatEvents::new(&schema);
        flat.read_all(group, &columns, body)?;
        let mut table = flat.into_blocks()?;
        for block in &mut table.blocks {
            block.rejected = rejected.remove(&id(block)).cloned().unwrap_or_default();
        }
        blocks.extend(table.to_blocks(&schema)?);
    }
    let mut table = FlatEvents::new(&schema).into_table();
    table.blocks = with_rejected.iter().filter(|block| rejected.contains_key(&id(block))).cloned().collect();
    blocks.extend(table.to_blocks(&schema)?);
    Ok(blocks)
}
