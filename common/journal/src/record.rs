//! Format of a file's header and of a record.
//!
//! ```text
//! file    "TIDEMJNL" | version | number | shards | salt | 0 | CRC32C of all before           32 bytes
//! record  marker | salt | CRC32C of the salt and all that follows | length of what follows | 16 bytes
//!         version | number of buckets | shard | producer (16) | seq (8) | buckets           36 bytes and 4 per bucket
//!         version 1: the block, encoded as on the wire
//!         version 2: the size of the encoded block | the same in LZ4's block format
//! ```
//! Numbers are little-endian, and have 4 bytes unless stated otherwise.
//!
//! The salt is random for each file, and is part of each of its records. Without it, a producer could put the bytes of a record
//! into a block. Damage to the surrounding record would then make the forged one valid.

use bytes::Bytes;
use lz4::block::CompressionMode;
use prost::Message as _;
use tidemark_model::data::blocks::block::{BlockId, ProducerId};
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;

pub(crate) const FILE_HEADER_BYTES: usize = 32;
/// First bytes of each record. They are not valid UTF-8, so no text has them.
pub(crate) const MARKER: [u8; 4] = [0xF5, b'T', b'B', 0xC1];

const FILE_MAGIC: [u8; 8] = *b"TIDEMJNL";
const VERSION: u32 = 1;
const COMPRESSED_VERSION: u32 = 2;
/// Only blocks that are mostly texts are compressed: their URLs and headlines resemble each other, so LZ4 halves them.
/// A block with fewer events has little to share. In one with fewer bytes for each, the events share their texts already.
const MIN_COMPRESSED_EVENTS: u32 = 8;
const MIN_COMPRESSED_EVENT_BYTES: usize = 100;
/// LZ4 tries every fourth position for a match.
const COMPRESSION: CompressionMode = CompressionMode::FAST(4);
/// Largest ratio that LZ4 can reach. A record that claims more is damaged.
const MAX_COMPRESSION_RATIO: usize = 255;
/// Size of the marker, salt, checksum and length.
pub(crate) const FRAME_BYTES: usize = 16;
/// Size of the fixed fields between the length and the buckets.
const FIXED_BYTES: usize = 36;

/// Random number that distinguishes a file's records from bytes that look like records.
pub(crate) type Salt = u32;

/// Reason for which bytes cannot be parsed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum RecordError {
    /// They are incomplete, changed, or not a record.
    Damaged,
    /// They are valid, and have an unknown version.
    Version(u32),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileHeader {
    pub(crate) number: u32,
    pub(crate) shards: u32,
    pub(crate) salt: Salt,
}

impl FileHeader {
    pub(crate) fn encode(self) -> [u8; FILE_HEADER_BYTES] {
        let mut bytes = [0; FILE_HEADER_BYTES];
        bytes[..8].copy_from_slice(&FILE_MAGIC);
        for (at, number) in [(8, VERSION), (12, self.number), (16, self.shards), (20, self.salt)] {
            bytes[at..at + 4].copy_from_slice(&number.to_le_bytes());
        }
        let crc = crc32c::crc32c(&bytes[..28]);
        bytes[28..].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    pub(crate) fn parse(bytes: &[u8]) -> Result<Self, RecordError> {
        let bytes = bytes.get(..FILE_HEADER_BYTES).ok_or(RecordError::Damaged)?;
        if !bytes.starts_with(&FILE_MAGIC) || u32_at(bytes, 28)? != crc32c::crc32c(&bytes[..28]) {
            return Err(RecordError::Damaged);
        }
        match u32_at(bytes, 8)? {
            VERSION => {
                Ok(Self { number: u32_at(bytes, 12)?, shards: u32_at(bytes, 16)?, salt: u32_at(bytes, 20)? })
            }
            version => Err(RecordError::Version(version)),
        }
    }
}

/// Returns the size of a block's record with this number of buckets, without compression. No record is larger.
pub(crate) fn record_bytes(block: &v1::Block, buckets: usize) -> u64 {
    (FRAME_BYTES + FIXED_BYTES + 4 * buckets + block.encoded_len()) as u64
}

/// Appends the record of a block to `out`. The record must be smaller than 4 GiB: see [`record_bytes`].
pub(crate) fn encode(out: &mut Vec<u8>, salt: Salt, id: BlockId, buckets: &[BucketStart], block: &v1::Block) {
    let start = out.len();
    let compressed = compress(block);
    let version = if compressed.is_some() { COMPRESSED_VERSION } else { VERSION };
    let block_bytes = compressed.as_ref().map_or_else(|| block.encoded_len(), Vec::len);
    let length = FIXED_BYTES + 4 * buckets.len() + block_bytes;
    out.reserve(FRAME_BYTES + length);
    out.extend_from_slice(&MARKER);
    out.extend_from_slice(&salt.to_le_bytes());
    out.extend_from_slice(&[0; 4]);
    for number in [length as u32, version, buckets.len() as u32, id.shard.get()] {
        out.extend_from_slice(&number.to_le_bytes());
    }
    out.extend_from_slice(&id.producer.as_u128().to_be_bytes());
    out.extend_from_slice(&id.seq.to_le_bytes());
    for bucket in buckets {
        out.extend_from_slice(&bucket.as_unix_seconds().to_le_bytes());
    }
    match compressed {
        Some(compressed) => out.extend_from_slice(&compressed),
        // Encoding into a vector cannot fail, because the vector grows.
        None => _ = block.encode(out),
    }
    debug_assert_eq!(out.len() - start, FRAME_BYTES + length, "a record is whole");
    let crc = checksum(salt, &out[start + 12..]);
    out[start + 8..start + 12].copy_from_slice(&crc.to_le_bytes());
}

/// Returns the size and the compressed bytes of a block; `None` if that is not worth it.
fn compress(block: &v1::Block) -> Option<Vec<u8>> {
    let events = block.event_count;
    if events < MIN_COMPRESSED_EVENTS || block.columns.len() < events as usize * MIN_COMPRESSED_EVENT_BYTES {
        return None;
    }
    let encoded = block.encode_to_vec();
    lz4::block::compress(&encoded, Some(COMPRESSION), true)
        .ok()
        .filter(|compressed| compressed.len() < encoded.len())
}

pub(crate) fn checksum(salt: Salt, covered: &[u8]) -> u32 {
    crc32c::crc32c_append(crc32c::crc32c(&salt.to_le_bytes()), covered)
}

/// Record with a valid checksum.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Record<'a> {
    /// Size of the whole record.
    pub(crate) bytes: usize,
    pub(crate) salt: Salt,
    shard: u32,
    producer: ProducerId,
    seq: u64,
    buckets: &'a [u8],
    /// Encoded block, as it is stored.
    stored: &'a [u8],
    /// Size of the encoded block, if it is compressed.
    inflated_bytes: Option<usize>,
}

impl<'a> Record<'a> {
    /// Parses the record at the start of `bytes`. With an `expected` salt, a record with another one counts as damaged.
    pub(crate) fn parse(bytes: &'a [u8], expected: Option<Salt>) -> Result<Self, RecordError> {
        if !bytes.starts_with(&MARKER) {
            return Err(RecordError::Damaged);
        }
        let salt = u32_at(bytes, 4)?;
        let end = FRAME_BYTES.checked_add(u32_at(bytes, 12)? as usize).ok_or(RecordError::Damaged)?;
        let covered = bytes.get(12..end).ok_or(RecordError::Damaged)?;
        if expected.is_some_and(|expected| expected != salt) || u32_at(bytes, 8)? != checksum(salt, covered) {
            return Err(RecordError::Damaged);
        }
        let body = bytes.get(FRAME_BYTES..end).ok_or(RecordError::Damaged)?;
        match u32_at(body, 0)? {
            VERSION => Self::parse_body(body, salt).ok_or(RecordError::Damaged),
            COMPRESSED_VERSION => {
                let record = Self::parse_body(body, salt).ok_or(RecordError::Damaged)?;
                let size = u32_at(record.stored, 0)? as usize;
                let is_possible = size <= record.stored.len() * MAX_COMPRESSION_RATIO;
                is_possible
                    .then_some(Self { inflated_bytes: Some(size), ..record })
                    .ok_or(RecordError::Damaged)
            }
            version => Err(RecordError::Version(version)),
        }
    }

    fn parse_body(body: &'a [u8], salt: Salt) -> Option<Self> {
        let buckets_bytes = (u32_at(body, 4).ok()? as usize).checked_mul(4)?;
        let block_at = FIXED_BYTES.checked_add(buckets_bytes)?;
        Some(Self {
            bytes: FRAME_BYTES + body.len(),
            salt,
            shard: u32_at(body, 8).ok()?,
            producer: ProducerId::from_wire(body.get(12..28)?)?,
            seq: u64::from_le_bytes(body.get(28..36)?.try_into().ok()?),
            buckets: body.get(FIXED_BYTES..block_at)?,
            stored: body.get(block_at..)?,
            inflated_bytes: None,
        })
    }

    /// Returns the size that the record would have without compression.
    pub(crate) fn plain_bytes(&self) -> usize {
        self.bytes - self.stored.len() + self.inflated_bytes.unwrap_or(self.stored.len())
    }

    /// Returns the encoded block. Unless it is compressed, it shares the memory of `source`, from which the record was parsed.
    pub(crate) fn block(&self, source: &Bytes) -> Option<Bytes> {
        match self.inflated_bytes {
            None => Some(source.slice_ref(self.stored)),
            Some(_) => lz4::block::decompress(self.stored, None).ok().map(Bytes::from),
        }
    }

    /// Returns the identity of the block, or `None` if a cluster with this number of shards does not have its shard.
    pub(crate) fn id(&self, shards: ShardCount) -> Option<BlockId> {
        Some(BlockId { producer: self.producer, shard: shards.shard(self.shard)?, seq: self.seq })
    }

    pub(crate) fn is_of(&self, id: &BlockId) -> bool {
        (self.producer, self.shard, self.seq) == (id.producer, id.shard.get(), id.seq)
    }

    /// Returns the buckets. An invalid bucket is `None`.
    pub(crate) fn buckets(&self) -> impl Iterator<Item = Option<BucketStart>> + use<'a> {
        self.buckets
            .as_chunks()
            .0
            .iter()
            .map(|&bytes| BucketStart::from_unix_seconds(u32::from_le_bytes(bytes)))
    }
}

/// Returns the end of a record according to its length field, if it has one. The record may be invalid.
pub(crate) fn declared_end(bytes: &[u8]) -> Option<usize> {
    let length = u32_at(bytes, 12).ok()? as usize;
    FRAME_BYTES.checked_add(length).filter(|_| length >= FIXED_BYTES)
}

fn u32_at(bytes: &[u8], at: usize) -> Result<u32, RecordError> {
    let four = bytes.get(at..at.saturating_add(4)).and_then(|four| four.try_into().ok());
    four.map(u32::from_le_bytes).ok_or(RecordError::Damaged)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tests::{block, bucket, id};

    #[test]
    fn a_record_survives_encoding() {
        let id = id(3, 9, u64::MAX);
        let buckets = [bucket(1), bucket(2)];
        let block = block(3, 9, u64::MAX, 100);
        let mut bytes = b"before".to_vec();
        encode(&mut bytes, 77, id, &buckets, &block);
        assert_eq!(bytes.len() as u64, 6 + record_bytes(&block, 2));
        bytes.extend_from_slice(b"after");
        let bytes = Bytes::from(bytes);
        let record = Record::parse(&bytes[6..], Some(77)).unwrap();
        assert_eq!(record.id(ShardCount::DEFAULT), Some(id));
        assert!(record.is_of(&id));
        assert_eq!(record.buckets().collect::<Vec<_>>(), [Some(bucket(1)), Some(bucket(2))]);
        assert_eq!(v1::Block::decode(record.block(&bytes).unwrap()).unwrap(), block);
        assert_eq!(record.bytes, bytes.len() - 11);
    }

    #[test]
    fn only_a_block_of_several_events_with_long_texts_is_compressed() {
        for (event_count, is_compressed) in [(7, false), (8, true), (40, true), (41, false)] {
            let block = v1::Block { event_count, ..block(3, 9, 1, 4_000) };
            let mut bytes = Vec::new();
            encode(&mut bytes, 77, id(3, 9, 1), &[bucket(1)], &block);
            let bytes = Bytes::from(bytes);
            let record = Record::parse(&bytes, Some(77)).unwrap();
            assert_eq!(record.plain_bytes() as u64, record_bytes(&block, 1));
            assert_eq!(record.bytes < record.plain_bytes(), is_compressed, "{event_count}");
            assert_eq!(v1::Block::decode(record.block(&bytes).unwrap()).unwrap(), block);
        }
    }

    #[test]
    fn every_flipped_bit_of_a_record_is_detected() {
        let mut bytes = Vec::new();
        encode(&mut bytes, 77, id(3, 9, 1), &[bucket(1)], &block(3, 9, 1, 20));
        for bit in 0..bytes.len() * 8 {
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Record::parse(&bytes, None).unwrap_err(), RecordError::Damaged, "{bit}");
            bytes[bit / 8] ^= 1 << (bit % 8);
        }
    }

    #[test]
    fn a_record_with_the_salt_of_another_file_is_invalid() {
        let mut bytes = Vec::new();
        encode(&mut bytes, 77, id(3, 9, 1), &[bucket(1)], &block(3, 9, 1, 20));
        assert_eq!(Record::parse(&bytes, Some(78)).unwrap_err(), RecordError::Damaged);
    }

    #[test]
    fn a_file_header_survives_encoding_and_every_flipped_bit_is_detected() {
        let header = FileHeader { number: 5, shards: 64, salt: 9 };
        let mut bytes = header.encode();
        assert_eq!(FileHeader::parse(&bytes), Ok(header));
        assert_eq!(FileHeader::parse(&bytes[..31]), Err(RecordError::Damaged));
        for bit in 0..bytes.len() * 8 {
            bytes[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(FileHeader::parse(&bytes), Err(RecordError::Damaged), "{bit}");
            bytes[bit / 8] ^= 1 << (bit % 8);
        }
    }

    #[test]
    fn a_later_version_is_distinguished_from_damage() {
        let mut bytes = FileHeader { number: 5, shards: 64, salt: 9 }.encode();
        bytes[8] = 2;
        let crc = crc32c::crc32c(&bytes[..28]).to_le_bytes();
        bytes[28..].copy_from_slice(&crc);
        assert_eq!(FileHeader::parse(&bytes), Err(RecordError::Version(2)));
    }
}
