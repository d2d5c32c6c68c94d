//! Raw segments of format 1.
//!
//! The first release wrote one row per block:
//!
//! | column | type | |
//! | --- | --- | --- |
//! | `producer` | 16 bytes | with `shard` and `seq` the block's identity |
//! | `shard` | integer | |
//! | `seq` | unsigned | |
//! | `sealed_at` | timestamp, ms, UTC | |
//! | `event_count` | unsigned | |
//! | `columns` | binary | an encoded `tidemark.v1.Columns`: the events |

use crate::format::FormatError;
use crate::format::parquet::chunk::PageSink;
use crate::format::parquet::column::read_integers;
use crate::format::parquet::file::chunk_of;
use crate::format::parquet::page::{Page, PageValues, Unpacker, each_binary};
use bytes::Bytes;
use parquet::basic::Type as Physical;
use parquet::file::metadata::{ParquetMetaData, RowGroupMetaData};
use std::ops::Range;
use tidemark_proto::v1;

const PRODUCER_BYTES: usize = 16;
const COLUMNS: [(&str, Physical); 6] = [
    ("producer", Physical::FIXED_LEN_BYTE_ARRAY),
    ("shard", Physical::INT32),
    ("seq", Physical::INT64),
    ("sealed_at", Physical::INT64),
    ("event_count", Physical::INT32),
    ("columns", Physical::BYTE_ARRAY),
];

/// Reads all blocks of a raw segment.
pub(super) fn read(metadata: &ParquetMetaData, body: &Bytes) -> Result<Vec<v1::Block>, FormatError> {
    let columns = metadata.file_metadata().schema_descr().columns();
    let expected = COLUMNS.iter().copied();
    let actual = columns.iter().map(|column| (column.name(), column.physical_type()));
    if !actual.eq(expected)
        || columns.iter().any(|column| column.max_def_level() + column.max_rep_level() > 0)
    {
        return Err("it does not have the columns of raw segments".into());
    }
    let mut blocks = Vec::new();
    for group in metadata.row_groups() {
        read_group(group, body, &mut blocks)?;
    }
    Ok(blocks)
}

fn read_group(
    group: &RowGroupMetaData,
    body: &Bytes,
    blocks: &mut Vec<v1::Block>,
) -> Result<(), FormatError> {
    let len = u32::try_from(group.num_rows()).map_err(|_| "a row group has too many rows")?;
    if group.num_columns() != COLUMNS.len() {
        return Err("a row group lacks a column".into());
    }
    let unpacker = Unpacker::shared()?;
    let chunk = |at: usize| chunk_of(group, at, body, &unpacker);
    let all = 0..len;
    let wanted = std::slice::from_ref(&all);
    let wanted = if len == 0 { &[] } else { wanted };
    let integers = |at: usize, width: usize| -> Result<Vec<u64>, FormatError> {
        let mut values = Vec::new();
        read_integers(&chunk(at)?, width, wanted, |value| values.extend(value))?;
        Ok(values)
    };
    let bytes = |at: usize, width: Option<usize>| -> Result<Vec<Bytes>, FormatError> {
        let mut sink = BlobSink { width, blobs: Vec::new() };
        chunk(at)?.read(wanted, &mut sink)?;
        Ok(sink.blobs)
    };
    let producers = bytes(0, Some(PRODUCER_BYTES))?;
    let columns = bytes(5, None)?;
    let shards = integers(1, 4)?;
    let seqs = integers(2, 8)?;
    let sealed = integers(3, 8)?;
    let events = integers(4, 4)?;
    let lengths = [producers.len(), columns.len(), shards.len(), seqs.len(), sealed.len(), events.len()];
    if lengths.iter().any(|&length| length != len as usize) {
        return Err("its columns have different lengths".into());
    }
    let identities = producers.into_iter().zip(shards).zip(seqs);
    let rest = sealed.into_iter().zip(events).zip(columns);
    blocks.extend(identities.zip(rest).map(|(((producer, shard), seq), ((sealed, events), columns))| {
        v1::Block {
            producer,
            shard: shard as u32,
            seq,
            sealed_at_ms: sealed as i64,
            event_count: events as u32,
            columns,
        }
    }));
    Ok(())
}

/// Collects the values of a column without a dictionary. Copies each value, so that a block does not keep its whole page in
/// memory.
struct BlobSink {
    /// Size of each value, if all have the same.
    width: Option<usize>,
    blobs: Vec<Bytes>,
}

impl PageSink for BlobSink {
    fn dictionary(&mut self, _: &[u8], _: usize) -> Result<(), FormatError> {
        Err("a raw segment has a dictionary".into())
    }

    fn page(&mut self, page: &Page<'_>, picks: &[Range<usize>]) -> Result<(), FormatError> {
        let len = picks.iter().map(Range::len).sum();
        let (PageValues::Plain(values), Some(width)) = (page.values, self.width) else {
            return each_binary(page.values, len, |value| {
                self.blobs.push(Bytes::copy_from_slice(value));
                Ok(())
            });
        };
        self.blobs.extend(values.chunks_exact(width).take(len).map(Bytes::copy_from_slice));
        Ok(())
    }
}
