//! Compares the events of a table with the checksums of the acknowledged ones.

use super::{FlushId, Origin, StoredTable};
use crate::format::{FormatError, SegmentError};
use std::collections::BTreeMap;
use std::sync::Arc;
use tidemark_model::data::blocks::event_table::{EventTable, TableHashes};
use tidemark_model::data::schema::Schema;

/// Events of a flush that match their checksum.
#[derive(Debug)]
pub(crate) struct CheckedFlush {
    pub(crate) schema: Arc<Schema>,
    pub(crate) table: EventTable,
    pub(crate) hashes: TableHashes,
}

impl StoredTable {
    /// Returns the flushes of the table. `path` names it in errors.
    pub(crate) fn into_flushes(self, path: &str) -> Result<BTreeMap<FlushId, CheckedFlush>, SegmentError> {
        let unreadable = |what: &'static str| FormatError::from(what).unreadable(path);
        let hashes = self.check(path)?;
        // No checksum covers the time at which a block was sealed.
        if self.events.has_uncountable_event() {
            return Err(unreadable("it has an event that no node would count"));
        }
        if let [Origin { flush, .. }] = self.origins[..] {
            return Ok(BTreeMap::from([(
                flush,
                CheckedFlush { schema: self.schema, table: self.events, hashes },
            )]));
        }
        drop(hashes);
        // Copies, so that a small flush keeps no large table in memory.
        let mut flushes = BTreeMap::new();
        let mut blocks = 0..0;
        for (origin, events) in self.origins.iter().zip(self.event_ranges()) {
            blocks = blocks.end..blocks.end + origin.blocks;
            let table = self.events.excerpt(blocks.clone(), events);
            let hashes = table.hashes(&self.schema).map_err(unreadable)?;
            flushes.entry(origin.flush).or_insert(CheckedFlush {
                schema: Arc::clone(&self.schema),
                table,
                hashes,
            });
        }
        Ok(flushes)
    }

    /// Returns the hashes of the events, if these are the acknowledged ones.
    pub(super) fn check(&self, path: &str) -> Result<TableHashes, SegmentError> {
        let unreadable = |what: &'static str| FormatError::from(what).unreadable(path);
        let hashes = self.events.hashes(&self.schema).map_err(unreadable)?;
        let mut pages = hashes.pages.iter();
        for block in &self.events.blocks {
            let mut own_pages = pages.by_ref().take(block.events as usize);
            if !own_pages.all(|&page| self.shards.shard_of(page).get() == block.shard) {
                return Err(unreadable("a block has a page of another shard"));
            }
        }
        for (origin, events) in self.origins.iter().zip(self.event_ranges()) {
            if hashes.checksum(events) != origin.checksum {
                let what = format!(
                    "its events of {} are not the ones that were acknowledged",
                    origin.flush.0.time()
                );
                return Err(SegmentError::Damaged { path: path.to_owned(), what });
            }
        }
        Ok(hashes)
    }
}
