//! A Parquet file as a whole: its properties, its footer, and the checksums of its parts.

use super::chunk::Chunk;
use super::chunk_location::ChunkLocation;
use super::chunk_writer::PAGE_ROWS;
use super::footer_shape::is_footer;
use super::page::Unpacker;
use crate::format::{FormatError, SegmentError};
use bytes::Bytes;
use parquet::basic::{Compression, ZstdLevel};
use parquet::file::metadata::{ParquetMetaData, ParquetMetaDataReader, RowGroupMetaData};
use parquet::file::properties::{WriterProperties, WriterPropertiesBuilder};
use std::cell::RefCell;
use std::rc::Rc;
use tidemark_proto::v1;
use xxhash_rust::xxh3::xxh3_64;

/// Size of the metadata's length (4 bytes) and the magic, at the end of a Parquet file.
const TAIL_BYTES: usize = 8;

/// Returns the properties that all files share.
pub fn base_properties() -> WriterPropertiesBuilder {
    WriterProperties::builder()
        // The reader for Java warns about any other form.
        .set_created_by(concat!("tidemark version ", env!("CARGO_PKG_VERSION")).to_owned())
        // Level 1. Level 3 takes a third longer and saves 0.3 percent of rows.
        .set_compression(Compression::ZSTD(ZstdLevel::default()))
        .set_data_page_row_count_limit(PAGE_ROWS)
        .set_max_row_group_row_count(None)
}

pub(crate) fn checksums(group: &RowGroupMetaData, file: &[u8]) -> Vec<u64> {
    let checksum = |(start, len): (u64, u64)| checksum(file, start, len);
    group.columns().iter().map(|column| checksum(column.byte_range())).collect()
}

pub(crate) fn bloom_checksum(group: &RowGroupMetaData, file: &[u8]) -> u64 {
    let range = group.columns().iter().find_map(|column| {
        let start = column.bloom_filter_offset()?;
        let len = column.bloom_filter_length()?;
        Some((u64::try_from(start).ok()?, u64::try_from(len).ok()?))
    });
    range.map_or(0, |(start, len)| checksum(file, start, len))
}

fn checksum(file: &[u8], start: u64, len: u64) -> u64 {
    xxh3_64(&file[start as usize..(start + len) as usize])
}

/// Verifies all bytes of a file. Returns the metadata, and the bytes before it.
pub(crate) fn open_file(
    segment: &v1::Segment,
    bytes: &Bytes,
) -> Result<(ParquetMetaData, Bytes), SegmentError> {
    let path = &segment.path;
    if bytes.len() as u64 != segment.size_bytes || xxh3_64(bytes) != segment.checksum {
        let what =
            format!("its {} bytes differ from the {} that were committed", bytes.len(), segment.size_bytes);
        return Err(SegmentError::Damaged { path: path.clone(), what });
    }
    let footer =
        usize::try_from(segment.footer_bytes).ok().and_then(|footer| bytes.len().checked_sub(footer));
    let footer = footer.ok_or_else(|| FormatError::from("its footer exceeds its size").unreadable(path))?;
    let tail = bytes.slice(footer..);
    let metadata = decode_metadata(check_tail(segment, &tail)?).map_err(|error| error.unreadable(path))?;
    Ok((metadata, bytes.slice(..footer)))
}

/// Checks that `tail` is the footer of the segment. Returns the Parquet metadata within it.
pub(crate) fn check_tail<'a>(segment: &v1::Segment, tail: &'a Bytes) -> Result<&'a [u8], SegmentError> {
    let damaged = |what: &str| SegmentError::Damaged { path: segment.path.clone(), what: what.to_owned() };
    if tail.len() as u64 != segment.footer_bytes {
        return Err(SegmentError::WrongRanges {
            path: segment.path.clone(),
            what: format!("the footer has {} bytes, {} were fetched", segment.footer_bytes, tail.len()),
        });
    }
    if xxh3_64(tail) != segment.footer_checksum {
        return Err(damaged("the checksum of its footer does not match"));
    }
    let (metadata, [a, b, c, d, magic @ ..]) =
        tail.split_last_chunk::<TAIL_BYTES>().ok_or_else(|| damaged("its footer is too short"))?;
    if magic != b"PAR1" || u32::from_le_bytes([*a, *b, *c, *d]) as usize != metadata.len() {
        return Err(damaged("its footer is not one of Parquet"));
    }
    Ok(metadata)
}

pub(crate) fn decode_metadata(bytes: &[u8]) -> Result<ParquetMetaData, FormatError> {
    if !is_footer(bytes) {
        return Err("its footer has fields of other types than Parquet's".into());
    }
    Ok(ParquetMetaDataReader::decode_metadata(bytes).map_err(|error| error.to_string())?)
}

pub(crate) fn value_of<'a>(metadata: &'a ParquetMetaData, key: &str) -> Option<&'a str> {
    let pairs = metadata.file_metadata().key_value_metadata()?;
    pairs.iter().find(|pair| pair.key == key)?.value.as_deref()
}

/// Returns a column of a row group. The checksum of the whole object is verified already.
pub(crate) fn chunk_of(
    group: &RowGroupMetaData,
    at: usize,
    body: &Bytes,
    unpacker: &Rc<RefCell<Unpacker>>,
) -> Result<Chunk, FormatError> {
    let rows = u64::try_from(group.num_rows()).map_err(|_| "a row group has a negative number of rows")?;
    let column = group.column(at);
    let at = ChunkLocation::column(column, 0, rows, body.len() as u64)?;
    Ok(Chunk {
        bytes: body.slice(at.bytes.start as usize..at.bytes.end as usize),
        unpacked_bytes: at.unpacked_bytes,
        nullable: column.column_descr().max_def_level() > 0,
        unpacker: Rc::clone(unpacker),
    })
}
