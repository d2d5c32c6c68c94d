//! Compares the events of a table with the checksums of the acknowledged ones.

use super::{FlushId, StoredTable};
use crate::format::{FormatError, SegmentError};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use tidemark_model::data::blocks::event_table::{EventTable, TableBlock, TableHashes};
use tidemark_model::data::schema::Schema;

/// Events of a flush that match their checksum. The flushes of a table share its columns.
#[derive(Debug)]
pub(crate) struct CheckedFlush {
    shared: Arc<(StoredTable, TableHashes)>,
    blocks: Range<usize>,
    /// Positions in the [`table`](Self::table).
    pub(crate) events: Range<usize>,
}

impl CheckedFlush {
    pub(crate) fn table(&self) -> &EventTable {
        &self.shared.0.events
    }

    pub(crate) fn schema(&self) -> &Schema {
        &self.shared.0.schema
    }

    pub(crate) fn hashes(&self) -> &TableHashes {
        &self.shared.1
    }

    pub(crate) fn blocks(&self) -> &[TableBlock] {
        &self.table().blocks[self.blocks.clone()]
    }
}

impl StoredTable {
    /// Returns the flushes of the table. `path` names it in errors.
    pub(crate) fn into_flushes(self, path: &str) -> Result<BTreeMap<FlushId, CheckedFlush>, SegmentError> {
        let hashes = self.check(path)?;
        let shared = Arc::new((self, hashes));
        let mut flushes = BTreeMap::new();
        let mut blocks = 0..0;
        for (origin, events) in shared.0.origins.iter().zip(shared.0.event_ranges()) {
            blocks = blocks.end..blocks.end + origin.blocks;
            let flush = CheckedFlush { shared: Arc::clone(&shared), blocks: blocks.clone(), events };
            flushes.entry(origin.flush).or_insert(flush);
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
