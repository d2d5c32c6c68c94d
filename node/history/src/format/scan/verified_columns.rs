//! Verified columns of a segment, from its fetched ranges.

use super::plan::{ReadPlan, RowSpan, row_count, row_ranges};
use crate::format::parquet::chunk::Chunk;
use crate::format::parquet::chunk_location::ChunkLocation;
use crate::format::parquet::column::read_integers;
use crate::format::parquet::page::Unpacker;
use crate::format::rows::layout::ColumnKind;
use crate::format::table::columns::TableColumn;
use crate::format::{FetchedRanges, FormatError, SegmentError};
use bytes::Bytes;
use std::cell::RefCell;
use std::rc::Rc;
use tidemark_model::data::time::BucketStart;

/// Columns of the planned row groups.
pub(crate) struct VerifiedColumns<'a> {
    pub(crate) plan: &'a ReadPlan,
    fetched: &'a FetchedRanges,
    unpacker: Rc<RefCell<Unpacker>>,
}

impl<'a> VerifiedColumns<'a> {
    pub(crate) fn new(plan: &'a ReadPlan, fetched: &'a FetchedRanges) -> Result<Self, SegmentError> {
        let unpacker = Unpacker::shared().map_err(|error| error.unreadable(&plan.segment.path))?;
        Ok(Self { plan, fetched, unpacker })
    }

    /// Returns a column of a row group. Verifies its checksum.
    pub(crate) fn chunk(&self, group: usize, kind: ColumnKind) -> Result<Chunk, SegmentError> {
        let located = self.plan.segment.layout().and_then(|layout| Some((layout, layout.position(kind)?)));
        let (layout, at) = located.ok_or_else(|| self.unreadable("a column is missing".into()))?;
        let column = &layout.columns()[at];
        self.chunk_at(group, at, &column.name, column.physical().1)
    }

    /// Like [`chunk`](Self::chunk), for a table.
    pub(crate) fn table_chunk(&self, group: usize, column: TableColumn) -> Result<Chunk, SegmentError> {
        let located = self.plan.segment.table().and_then(|table| Some((table, table.position(column)?)));
        let (table, at) = located.ok_or_else(|| self.unreadable("a column is missing".into()))?;
        self.chunk_at(group, at, &table.columns[at].0, column.types().2)
    }

    fn chunk_at(
        &self,
        group: usize,
        column: usize,
        name: &str,
        nullable: bool,
    ) -> Result<Chunk, SegmentError> {
        let at = &self.plan.segment.groups[group].columns[column];
        let bytes = self.bytes(at, &format!("column {name:?}"))?;
        Ok(Chunk { bytes, unpacked_bytes: at.unpacked_bytes, nullable, unpacker: Rc::clone(&self.unpacker) })
    }

    /// Returns the verified bytes at a location. `what` names them in the error.
    pub(crate) fn bytes(&self, at: &ChunkLocation, what: &str) -> Result<Bytes, SegmentError> {
        self.fetched.verified(&at.bytes, at.checksum, what)
    }

    pub(crate) fn unreadable(&self, error: FormatError) -> SegmentError {
        error.unreadable(&self.plan.segment.path)
    }

    /// Returns the times of these rows.
    pub(crate) fn times(&self, group: usize, spans: &[RowSpan]) -> Result<Vec<BucketStart>, SegmentError> {
        let mut times = Vec::new();
        match self.plan.only_time(group) {
            Some(time) => {
                let start = bucket_start(time).map_err(|error| self.unreadable(error))?;
                times.resize(row_count(spans), start);
            }
            None => {
                let mut error = None;
                let mut last = None;
                let each = |time: Option<u64>| {
                    // Rows are sorted, so most have the time of the previous one.
                    match last.filter(|&(last_time, _)| Some(last_time) == time) {
                        Some((_, start)) => times.push(start),
                        None => match bucket_start(time.unwrap_or_default() as i64) {
                            Ok(start) => {
                                last = time.map(|time| (time, start));
                                times.push(start);
                            }
                            Err(fault) => error = Some(fault),
                        },
                    }
                };
                let outcome =
                    read_integers(&self.chunk(group, ColumnKind::Time)?, 8, &row_ranges(spans), each);
                outcome.and(error.map_or(Ok(()), Err)).map_err(|error| self.unreadable(error))?;
            }
        }
        Ok(times)
    }
}

fn bucket_start(time_ms: i64) -> Result<BucketStart, FormatError> {
    let seconds = u32::try_from(time_ms / 1000).ok().filter(|_| time_ms % 1000 == 0);
    seconds
        .and_then(BucketStart::from_unix_seconds)
        .ok_or_else(|| "the time of a row is not the start of a bucket".into())
}
