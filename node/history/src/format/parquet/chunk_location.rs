//! Position of a column chunk or bloom filter in a segment.

use crate::format::FormatError;
use parquet::basic::Compression;
use parquet::file::metadata::ColumnChunkMetaData;
use std::ops::Range;

#[derive(Clone, Debug)]
pub(crate) struct ChunkLocation {
    pub(crate) bytes: Range<u64>,
    pub(crate) checksum: u64,
    /// Size of all pages after decompression.
    pub(crate) unpacked_bytes: u64,
}

impl ChunkLocation {
    pub(crate) fn column(
        column: &ColumnChunkMetaData,
        checksum: u64,
        rows: u64,
        body: u64,
    ) -> Result<Self, FormatError> {
        let start = column.dictionary_page_offset().unwrap_or_else(|| column.data_page_offset());
        let range = range_of(start, column.compressed_size())
            .filter(|range| range.end <= body)
            .ok_or("a column lies outside of it")?;
        if u64::try_from(column.num_values()) != Ok(rows) {
            return Err("a column has another number of rows than its row group".into());
        }
        if !matches!(column.compression(), Compression::ZSTD(_)) {
            return Err("a column is not compressed with Zstandard".into());
        }
        let unpacked_bytes =
            u64::try_from(column.uncompressed_size()).map_err(|_| "a column has a negative size")?;
        Ok(Self { bytes: range, checksum, unpacked_bytes })
    }
}

pub(crate) fn range_of(start: i64, len: i64) -> Option<Range<u64>> {
    let start = u64::try_from(start).ok()?;
    let len = u64::try_from(len).ok()?;
    Some(start..start.checked_add(len)?)
}
