//! Copies events of a table into a table with another schema.
//!
//! No field is lost: the column `more` has the dimensions and values that a schema lacks.
//!
//! Invariant: the events are compared with their checksums first, so that new checksums hide no earlier damage.

use super::write::TableWriter;
use super::{ArchivedBlocks, FlushId, Origin, StoredTable};
use crate::format::{FormatError, SegmentError};
use std::sync::Arc;
use tidemark_model::data::blocks::block::{BlockError, BlockId, DecodedBlock, ProducerId};
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::blocks::slice::BlockPart;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::BucketStart;

/// Blocks of a table that match the checksums of their flushes.
pub(crate) struct VerifiedFlushes {
    shards: ShardCount,
    flushes: Vec<(Origin, ArchivedBlocks)>,
    /// Site of each event in the order of the blocks, as a position in `texts`.
    sites: Vec<u32>,
    texts: Vec<String>,
}

impl VerifiedFlushes {
    /// Restores the blocks of a table. `path` names the table in errors.
    pub(crate) fn new(table: StoredTable, path: &str) -> Result<Self, SegmentError> {
        let mut blocks = table.to_blocks(path)?;
        let mut flushes = Vec::new();
        for origin in table.origins {
            let flushed = blocks
                .remove(&origin.flush)
                .ok_or_else(|| FormatError::from("it has a flush twice").unreadable(path))?;
            flushes.push((origin, flushed));
        }
        Ok(Self { shards: table.shards, flushes, sites: table.events.site, texts: table.events.texts })
    }

    /// Copies whole flushes. They keep their names, and their events keep their ids.
    pub(crate) fn copy(
        &self,
        schema: &Arc<Schema>,
        includes: impl Fn(FlushId) -> bool,
    ) -> Result<TableWriter, BlockError> {
        let mut writer = TableWriter::new(schema, self.shards);
        let mut decoded = DecodedBlock::default();
        for (origin, flushed) in self.flushes.iter().filter(|(origin, _)| includes(origin.flush)) {
            writer.begin_flush(origin.flush, origin.duplicates.clone());
            let start = writer.event_count();
            writer.mark_forgotten(flushed.forgotten.iter().map(|&event| start + event as usize));
            for block in &flushed.blocks {
                decoded.read(block, self.shards)?;
                writer.push_part(BlockId::of(block, self.shards)?, &decoded, BlockPart::whole(&decoded));
            }
        }
        Ok(writer)
    }

    /// Copies the events and facts of some sites in some buckets. Flushes and blocks get new identities from the random number `unique`, so that no job
    /// mistakes them for repetitions of the originals.
    pub(crate) fn excerpt(
        &self,
        schema: &Arc<Schema>,
        unique: u64,
        includes: impl Fn(BucketStart, &str) -> bool,
    ) -> Result<TableWriter, BlockError> {
        let mut writer = TableWriter::new(schema, self.shards);
        let mut decoded = DecodedBlock::default();
        let producer = ProducerId::from_u128(unique.into());
        let mut seq = 0;
        let mut sites = self.sites.iter().map(|&site| &self.texts[site as usize]);
        for (origin, flushed) in &self.flushes {
            let (bucket, attempt) = origin.flush;
            let mut duplicates = origin.duplicates.clone();
            duplicates.retain(|site, _| includes(bucket, site));
            let mut has_begun = false;
            let mut end = 0;
            for block in &flushed.blocks {
                let start = end;
                end += u64::from(block.event_count);
                decoded.read(block, self.shards)?;
                let mut part = BlockPart::whole(&decoded);
                part.events.retain(|_| sites.next().is_some_and(|site| includes(bucket, site)));
                part.rejected.retain(|rejected| includes(bucket, &rejected.site));
                // A flush needs a block to report its duplicates, if necessary an empty one.
                if part == BlockPart::default() && duplicates.is_empty() {
                    continue;
                }
                if !has_begun {
                    writer.begin_flush((bucket, attempt ^ unique), std::mem::take(&mut duplicates));
                    has_begun = true;
                }
                let written = writer.event_count();
                let forgotten = flushed.forgotten.range(start..end).map(|event| (event - start) as u32);
                writer.mark_forgotten(
                    forgotten.filter_map(|event| Some(written + part.events.binary_search(&event).ok()?)),
                );
                seq += 1;
                writer.push_part(
                    BlockId { producer, seq, ..BlockId::of(block, self.shards)? },
                    &decoded,
                    part,
                );
            }
        }
        Ok(writer)
    }
}
