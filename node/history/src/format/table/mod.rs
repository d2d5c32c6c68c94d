//! Tables: the events of a bucket or a day as a Parquet file, sorted by site and page.
//!
//! The facts of each site, the totals of large sites, and rejected events follow the last row group, where other programs do not see them.

mod checked;
pub mod columns;
mod copy;
pub(crate) mod flat_events;
pub(crate) mod index;
mod read;
mod search;
mod site_ranges;
mod write;

pub(crate) use checked::CheckedFlush;
pub(crate) use copy::VerifiedFlushes;
pub(crate) use read::read_events;
pub use read::{read_table, read_visible_blocks};
pub use search::RawSearch;
pub use write::TableWriter;

use super::error::{FormatError, SegmentError};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use tidemark_model::data::blocks::checksum::EventsChecksum;
use tidemark_model::data::blocks::event_table::{EventTable, TableBlock};
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::BucketStart;
use tidemark_model::data::web::canonical::is_same_site;
use tidemark_proto::v1;

/// Returns whether a segment is a table.
pub const fn is_table(segment: &v1::Segment) -> bool {
    segment.table_blocks > 0
}

/// Identity of a flush: its bucket, and the random number of its attempt.
pub type FlushId = (BucketStart, u64);

/// Part of a table that one flush has committed.
#[derive(Clone, Debug)]
struct Origin {
    flush: FlushId,
    /// Number of its blocks. They follow those of the previous origin.
    blocks: usize,
    checksum: EventsChecksum,
    /// Repeated events by site.
    duplicates: BTreeMap<String, u64>,
}

/// Content of a table.
#[derive(Clone, Debug)]
pub struct StoredTable {
    schema: Arc<Schema>,
    shards: ShardCount,
    /// Events in the order of their blocks.
    events: EventTable,
    origins: Vec<Origin>,
    /// Positions of the events that count, but are never shown.
    forgotten: BTreeSet<usize>,
}

/// Blocks that one flush has committed.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ArchivedBlocks {
    /// The blocks, always in the same order.
    pub blocks: Vec<v1::Block>,
    /// Positions of the events that count, but must not be shown, among all events of the blocks.
    pub forgotten: BTreeSet<u64>,
}

impl StoredTable {
    /// Returns the blocks of each flush. `path` names the table in errors.
    ///
    /// # Errors
    /// If the events are not the ones that their owner acknowledged.
    pub fn to_blocks(&self, path: &str) -> Result<BTreeMap<FlushId, ArchivedBlocks>, SegmentError> {
        self.check(path)?;
        let mut blocks =
            self.events.to_blocks(&self.schema).map_err(|what| FormatError::from(what).unreadable(path))?;
        let mut by_flush = BTreeMap::new();
        for (origin, events) in self.origins.iter().zip(self.event_ranges()).rev() {
            let blocks = blocks.split_off(blocks.len() - origin.blocks);
            let forgotten =
                self.forgotten.range(events.clone()).map(|&at| (at - events.start) as u64).collect();
            by_flush.insert(origin.flush, ArchivedBlocks { blocks, forgotten });
        }
        Ok(by_flush)
    }

    #[cfg(any(test, feature = "fuzzing"))]
    pub(crate) const fn schema(&self) -> &Arc<Schema> {
        &self.schema
    }

    /// Returns all events that count.
    #[cfg(any(test, feature = "fuzzing"))]
    pub(crate) fn into_events(self) -> EventTable {
        self.events
    }

    /// Returns the blocks without forgotten events.
    pub(crate) fn into_visible_blocks(mut self) -> Result<Vec<v1::Block>, FormatError> {
        self.events.remove(&self.forgotten);
        Ok(self.events.to_blocks(&self.schema)?)
    }

    /// Makes the events of a visitor anonymous, and the marks of visits at these times. Returns their number.
    ///
    /// # Errors
    /// As [`to_blocks`](Self::to_blocks): new checksums must not hide earlier damage.
    pub fn forget(
        &mut self,
        site: &str,
        visitor: u64,
        times: &BTreeSet<i64>,
        path: &str,
    ) -> Result<u64, SegmentError> {
        let events = self.events.events_of(site, visitor, times).filter(|at| !self.forgotten.contains(at));
        let events: Vec<usize> = events.collect();
        if events.is_empty() {
            return Ok(0);
        }
        self.check(path)?;
        for &at in &events {
            self.events.make_anonymous(at, &self.schema);
            self.forgotten.insert(at);
        }
        self.update_checksums().map_err(|error| error.unreadable(path))?;
        Ok(events.len() as u64)
    }

    /// Removes the events and receipts of a site. Their blocks stay, so that a late copy of one never counts again.
    ///
    /// # Errors
    /// As [`to_blocks`](Self::to_blocks): new checksums must not hide earlier damage.
    pub(crate) fn erase(&mut self, site: &str, path: &str) -> Result<(), SegmentError> {
        self.check(path)?;
        let is_erased = |at: &usize| is_same_site(&self.events.texts[self.events.site[*at] as usize], site);
        let (erased, kept): (Vec<usize>, Vec<usize>) = (0..self.events.site.len()).partition(is_erased);
        self.forgotten = self.forgotten.iter().filter_map(|at| kept.binary_search(at).ok()).collect();
        self.events.remove(&erased.into_iter().collect());
        for block in &mut self.events.blocks {
            block.rejected.retain(|rejected| !is_same_site(&rejected.site, site));
        }
        for origin in &mut self.origins {
            origin.duplicates.retain(|other, _| !is_same_site(other, site));
        }
        self.update_checksums().map_err(|error| error.unreadable(path))
    }

    /// Returns the flushes that have blocks in the table.
    pub(crate) fn flushes(&self) -> impl Iterator<Item = FlushId> + '_ {
        self.origins.iter().map(|origin| origin.flush)
    }

    /// Drops the blocks that the predicate refuses, and flushes without blocks. Returns the number of dropped blocks.
    ///
    /// # Errors
    /// As [`to_blocks`](Self::to_blocks): new checksums must not hide earlier damage.
    pub(crate) fn retain_blocks(
        &mut self,
        path: &str,
        mut is_kept: impl FnMut(BucketStart, &TableBlock) -> bool,
    ) -> Result<usize, SegmentError> {
        self.check(path)?;
        let all = std::mem::take(&mut self.events.blocks);
        let count = all.len();
        let mut blocks = all.into_iter();
        let mut kept_events: Vec<u32> = Vec::new();
        let mut first = 0;
        for origin in &mut self.origins {
            for block in blocks.by_ref().take(std::mem::take(&mut origin.blocks)) {
                let events = first..first + block.events;
                first = events.end;
                if is_kept(origin.flush.0, &block) {
                    kept_events.extend(events);
                    origin.blocks += 1;
                    self.events.blocks.push(block);
                }
            }
        }
        self.origins.retain(|origin| origin.blocks > 0);
        self.events.select(&kept_events);
        self.forgotten =
            self.forgotten.iter().filter_map(|&at| kept_events.binary_search(&(at as u32)).ok()).collect();
        self.update_checksums().map_err(|error| error.unreadable(path))?;
        Ok(count - self.events.blocks.len())
    }

    fn update_checksums(&mut self) -> Result<(), FormatError> {
        let hashes = self.events.hashes(&self.schema)?;
        let ranges = self.event_ranges();
        for (origin, events) in self.origins.iter_mut().zip(ranges) {
            origin.checksum = hashes.checksum(events);
        }
        Ok(())
    }

    /// Returns the positions of the events of each origin.
    fn event_ranges(&self) -> Vec<Range<usize>> {
        let mut blocks = self.events.blocks.iter();
        let mut end = 0;
        let mut next = |origin: &Origin| {
            let start = end;
            end += blocks.by_ref().take(origin.blocks).map(|block| block.events as usize).sum::<usize>();
            start..end
        };
        self.origins.iter().map(&mut next).collect()
    }
}
