//! Entry points for `tests/fuzz/`: encoding and reading a journal file in memory.

use crate::record::{self, FILE_HEADER_BYTES, FRAME_BYTES, FileHeader, MARKER};
use crate::recovery::read_buckets;
use crate::recovery::scan::scan;
use bytes::Bytes;
use std::ops::Range;
use tidemark_model::data::blocks::block::BlockId;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;

/// Encodes the header of a file.
pub fn header(number: u32, shards: ShardCount, salt: u32) -> [u8; FILE_HEADER_BYTES] {
    FileHeader { number, shards: shards.get(), salt }.encode()
}

/// Appends the record of a block.
pub fn append(out: &mut Vec<u8>, salt: u32, id: BlockId, buckets: &[BucketStart], block: &v1::Block) {
    record::encode(out, salt, id, buckets, block);
}

/// Appends a record with any body and a valid checksum.
pub fn append_framed(out: &mut Vec<u8>, salt: u32, body: &[u8]) {
    let length = (body.len() as u32).to_le_bytes();
    let checksum = record::checksum(salt, &[&length, body].concat());
    for part in [&MARKER[..], &salt.to_le_bytes(), &checksum.to_le_bytes(), &length, body] {
        out.extend_from_slice(part);
    }
}

/// Record found in a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FoundRecord {
    /// Range of the whole record.
    pub at: Range<usize>,
    /// Size of the marker, salt, checksum and length before its body.
    pub frame: usize,
    /// Identity of the block.
    pub id: BlockId,
    /// Buckets of the block, in ascending order and without duplicates.
    pub buckets: Vec<BucketStart>,
    /// Encoded block.
    pub block: Bytes,
}

/// Content of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ScannedFile {
    /// The file has a valid header.
    pub has_header: bool,
    /// Records in the order of the file.
    pub records: Vec<FoundRecord>,
    /// Bytes that are neither header nor record, in ascending order.
    pub bad: Vec<Range<usize>>,
}

/// Reads a file.
///
/// # Errors
/// The version of the file if it is unknown.
pub fn read(bytes: &[u8], shards: ShardCount) -> Result<ScannedFile, u32> {
    let mut records = Vec::new();
    let bytes = &Bytes::copy_from_slice(bytes);
    let scanned = scan(bytes, |offset, record| {
        let mut buckets = Vec::new();
        let Some(id) = record.id(shards).filter(|_| read_buckets(&record, &mut buckets)) else {
            return false;
        };
        let at = offset..offset + record.bytes;
        records.push(FoundRecord {
            at,
            frame: FRAME_BYTES,
            id,
            buckets,
            block: record.block(bytes).unwrap_or_default(),
        });
        true
    })?;
    Ok(ScannedFile { has_header: scanned.header.is_some(), records, bad: scanned.bad })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{block, bucket, id};

    #[test]
    fn a_framed_body_is_a_valid_record() {
        let mut file = header(1, ShardCount::DEFAULT, 5).to_vec();
        append(&mut file, 5, id(1, 2, 3), &[bucket(1)], &block(1, 2, 3, 50));
        let first = read(&file, ShardCount::DEFAULT).unwrap().records.remove(0);
        let body = file[first.at.start + first.frame..first.at.end].to_vec();
        append_framed(&mut file, 5, &body);
        let contents = read(&file, ShardCount::DEFAULT).unwrap();
        assert!(contents.has_header && contents.bad.is_empty());
        assert_eq!(contents.records.len(), 2);
        assert_eq!((&contents.records[1].id, &contents.records[1].block), (&first.id, &first.block));
    }
}
