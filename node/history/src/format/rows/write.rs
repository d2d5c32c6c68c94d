//! Writes row segments.

use super::encode::{RowGroupEncoder, check};
use super::layout::{ColumnKind, Layout};
use super::row_slices::slices;
use crate::format::parquet::chunk_writer::{ChunkIndex, ChunkWriter};
use crate::format::parquet::file::base_properties;
use crate::format::parquet::file::{bloom_checksum, checksums};
use crate::format::scan::index;
use crate::format::{EncodedSegment, WriteError};
use parquet::file::metadata::{KeyValue, SortingColumn};
use parquet::file::writer::SerializedFileWriter;
use std::sync::Arc;
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId};
use tidemark_model::data::frames::rows::SegmentRows;
use tidemark_model::data::schema::Schema;
use tidemark_proto::v1;

/// Rows for a row group.
#[derive(Clone, Copy, Debug)]
pub struct RowGroup<'a> {
    /// Shards of the rows.
    pub shards: &'a [ShardId],
    /// The rows.
    pub rows: &'a SegmentRows,
}

/// Writer that adds row groups to a row segment one by one. A row covers 300 or 86,400 seconds.
///
/// The bytes are a function of the arguments of `new` and of the row groups.
pub struct RowsWriter {
    schema: Arc<Schema>,
    layout: Layout,
    file: SerializedFileWriter<Vec<u8>>,
    chunks: ChunkWriter,
    row_seconds: u32,
    shards: ShardCount,
    groups: Vec<v1::RowGroupIndex>,
    /// Number of rows in all groups.
    rows: u64,
}

impl RowsWriter {
    /// Creates a segment without rows.
    ///
    /// # Errors
    /// None that a caller can cause.
    pub fn new(schema: &Arc<Schema>, row_seconds: u32, shards: ShardCount) -> Result<Self, WriteError> {
        let layout = Layout::of(schema);
        let properties =
            Arc::new(base_properties().set_sorting_columns(Some(sorting_columns(&layout))).build());
        let file = SerializedFileWriter::new(Vec::new(), layout.to_parquet()?, properties)?;
        Ok(Self {
            schema: Arc::clone(schema),
            layout,
            file,
            chunks: ChunkWriter::new()?,
            row_seconds,
            shards,
            groups: Vec::new(),
            rows: 0,
        })
    }

    /// Adds a row group after the previous ones. Ignores a row group without rows and facts.
    ///
    /// # Errors
    /// If its schema differs, or its rows violate the invariants of [`SegmentRows`].
    pub fn push(&mut self, group: RowGroup<'_>) -> Result<(), WriteError> {
        self.push_divided(group, usize::MAX)
    }

    /// Adds rows like [`push`](Self::push), in row groups of at most `max_rows` rows and facts.
    ///
    /// # Errors
    /// If their schema differs, or they violate the invariants of [`SegmentRows`].
    pub fn push_divided(&mut self, group: RowGroup<'_>, max_rows: usize) -> Result<(), WriteError> {
        if *group.rows.schema != *self.schema {
            return Err(WriteError::Schema);
        }
        check(group.rows)?;
        let slices = slices(group.rows, max_rows).into_iter();
        slices
            .map(|slice| RowGroupEncoder::new(group.rows, slice))
            .try_for_each(|rows| self.write(&rows, group.shards))
    }

    fn write(&mut self, rows: &RowGroupEncoder<'_>, shards: &[ShardId]) -> Result<(), WriteError> {
        let descriptors = self.file.schema_descr().columns().to_vec();
        let mut writer = self.file.next_row_group()?;
        for (column, descriptor) in self.layout.columns().iter().zip(&descriptors) {
            let index = match column.kind {
                ColumnKind::Url => ChunkIndex::PagesAndValues,
                ColumnKind::Time | ColumnKind::Site => ChunkIndex::Pages,
                _ => ChunkIndex::None,
            };
            let (bytes, close) = self.chunks.write(rows.column(column.kind)?, descriptor, index)?;
            writer.append_column(&bytes, close)?;
        }
        writer.close()?;
        // Checksums cover the written bytes.
        self.file.flush()?;
        let metadata =
            self.file.flushed_row_groups().last().ok_or(WriteError::Rows("a row group is missing"))?;
        self.groups.push(v1::RowGroupIndex {
            shards: index::shard_runs(shards),
            sites: rows.sites(),
            checksums: checksums(metadata, self.file.inner()),
            bloom_checksum: bloom_checksum(metadata, self.file.inner()),
        });
        self.rows += rows.row_count() as u64;
        Ok(())
    }

    /// Finishes the segment.
    ///
    /// # Errors
    /// None that a caller can cause.
    pub fn finish(mut self) -> Result<EncodedSegment, WriteError> {
        let index = v1::SegmentIndex {
            shard_count: self.shards.get(),
            row_seconds: self.row_seconds,
            dimensions: self.schema.dimensions().to_vec(),
            measures: self.schema.measures().iter().map(ToString::to_string).collect(),
            row_groups: self.groups,
        };
        self.file.append_key_value_metadata(KeyValue::new(index::KEY.to_owned(), index::to_text(&index)));
        self.file.finish()?;
        Ok(EncodedSegment::of(std::mem::take(self.file.inner_mut()), self.rows))
    }
}

/// Writes a segment of row groups with the same schema; see [`RowsWriter`].
///
/// # Errors
/// If the schemas differ, there is no row group, or rows violate the invariants of [`SegmentRows`].
pub fn write_row_groups(
    groups: &[RowGroup<'_>],
    row_seconds: u32,
    shards: ShardCount,
) -> Result<EncodedSegment, WriteError> {
    let schema = &groups.first().ok_or(WriteError::Schema)?.rows.schema;
    let mut writer = RowsWriter::new(schema, row_seconds, shards)?;
    groups.iter().try_for_each(|&group| writer.push(group))?;
    writer.finish()
}

/// Returns the sort order: site, URL (facts first), time.
fn sorting_columns(layout: &Layout) -> Vec<SortingColumn> {
    let position = |kind: ColumnKind| layout.position(kind);
    let positions = [ColumnKind::Site, ColumnKind::Url, ColumnKind::Time].into_iter().filter_map(position);
    let sorted = |at| SortingColumn { column_idx: at as i32, descending: false, nulls_first: true };
    positions.map(sorted).collect()
}
