//! Messages in Kafka's record batches.
//!
//! The decoder of `rskafka` fails on marks of transactions and on headers without a value, and has no limit.

use super::transactions::AbortedTransactions;
use bytes::Buf as _;
use rskafka::protocol::primitives::Varlong;
use rskafka::protocol::traits::ReadType as _;
use std::io::{self, Read};
use tidemark_model::data::time::EventTime;

/// Bytes of a batch before its records, from the end of its length on.
const HEAD_BYTES: usize = 49;
const COMPRESSION_BITS: i16 = 0b111;
/// Attribute of a batch whose latest time is the broker's, and holds for all records. These still have the times of the producer.
const LOG_APPEND_TIME_BIT: i16 = 1 << 3;
const TRANSACTIONAL_BIT: i16 = 1 << 4;
/// Attribute of a batch that marks the end of a transaction.
const CONTROL_BIT: i16 = 1 << 5;
/// Largest batch after decompression.
const MAX_BATCH_BYTES: usize = 128 << 20;
/// Decompressed size from which further batches are left to the next request.
const ENOUGH_BYTES: usize = 16 << 20;
/// Further messages are left to the next request, also within a batch. An empty one takes six times its size in memory.
const MAX_MESSAGES: usize = 500_000;

pub(super) struct Message {
    pub(super) offset: i64,
    /// `None` if the producer gave no timestamp.
    pub(super) time: Option<EventTime>,
    pub(super) value: Vec<u8>,
}

pub(super) struct FetchedMessages {
    pub(super) messages: Vec<Message>,
    /// Offset of the next request. It also passes aborted messages, marks of transactions, and messages that log compaction has removed.
    pub(super) next: i64,
    decompressed_bytes: usize,
    aborted: AbortedTransactions,
}

impl FetchedMessages {
    /// Decodes the messages from `position` on. The first batch may begin earlier, and the last one may be cut off.
    pub(super) fn decode(
        mut batches: &[u8],
        position: i64,
        aborted: AbortedTransactions,
    ) -> io::Result<Self> {
        let mut fetched = Self { messages: Vec::new(), next: position, decompressed_bytes: 0, aborted };
        while fetched.decompressed_bytes < ENOUGH_BYTES
            && fetched.messages.len() < MAX_MESSAGES
            && let (Ok(base_offset), Ok(length)) = (batches.try_get_i64(), batches.try_get_u32())
            && let Some(batch) = batches.split_off(..length as usize)
        {
            let complete = fetched.messages.len();
            if let Err(error) = fetched.add(base_offset, batch) {
                if fetched.next == position {
                    return Err(io::Error::other(format!("batch at offset {base_offset}: {error}")));
                }
                // The batches before it count first. The next request meets the error again.
                fetched.messages.truncate(complete);
                break;
            }
        }
        Ok(fetched)
    }

    fn add(&mut self, base_offset: i64, mut batch: &[u8]) -> io::Result<()> {
        if batch.len() < HEAD_BYTES || batch[4] != 2 {
            return Err(io::Error::other(
                "its format is from before Kafka 0.11: copy the messages to a new topic",
            ));
        }
        batch.advance(5); // leader epoch, format
        if batch.get_u32() != crc32c::crc32c(batch) {
            return Err(damaged());
        }
        let attributes = batch.get_i16();
        let end = base_offset.saturating_add(i64::from(batch.get_i32()) + 1);
        let base_ms = batch.get_i64();
        let latest_ms = batch.get_i64();
        let producer = batch.get_i64();
        batch.advance(6); // epoch and sequence number of the producer
        let count = batch.get_i32();
        self.aborted.advance(end);
        let is_aborted = attributes & TRANSACTIONAL_BIT != 0 && self.aborted.contains(producer);
        if attributes & CONTROL_BIT != 0 {
            self.aborted.finish(producer);
        } else if count > 0 && !is_aborted {
            let records = decompress(attributes & COMPRESSION_BITS, batch, MAX_BATCH_BYTES)?;
            self.decompressed_bytes += records.len();
            let mut records = records.as_slice();
            for _ in 0..count {
                let mut message = take_message(&mut records, base_offset, base_ms).ok_or_else(damaged)?;
                if attributes & LOG_APPEND_TIME_BIT != 0 {
                    message.time = timestamp(latest_ms);
                }
                if self.messages.len() == MAX_MESSAGES {
                    self.next = self.next.max(message.offset);
                    return Ok(());
                }
                if message.offset >= self.next {
                    self.messages.push(message);
                }
            }
        }
        self.next = self.next.max(end);
        Ok(())
    }
}

fn take_message(records: &mut &[u8], base_offset: i64, base_ms: i64) -> Option<Message> {
    // The first byte is unused, and so are the headers after the value.
    let mut record = take_bytes(records)?.get(1..)?;
    let time = timestamp(base_ms.checked_add(Varlong::read(&mut record).ok()?.0)?);
    let offset = base_offset.checked_add(Varlong::read(&mut record).ok()?.0)?;
    let _key = take_bytes(&mut record)?;
    Some(Message { offset, time, value: take_bytes(&mut record)?.to_vec() })
}

/// Kafka's value for a missing timestamp is -1, and some clients write 0.
fn timestamp(ms: i64) -> Option<EventTime> {
    (ms > 0).then_some(EventTime::from_unix_ms(ms))
}

/// Takes a length and its bytes. Null has the length -1, and is returned as empty.
fn take_bytes<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = Varlong::read(bytes).ok()?.0.max(0);
    bytes.split_off(..usize::try_from(length).ok()?)
}

fn decompress(compression: i16, bytes: &[u8], limit: usize) -> io::Result<Vec<u8>> {
    match compression {
        0 => read_within(bytes, limit),
        1 => read_within(flate2::read::MultiGzDecoder::new(bytes), limit),
        2 => decompress_snappy(bytes, limit),
        3 => read_within(lz4::Decoder::new(bytes)?, limit),
        4 => read_within(zstd::Decoder::new(bytes)?, limit),
        _ => Err(io::Error::other("its compression is unknown: set compression.type of the topic to zstd")),
    }
}

fn read_within(reader: impl Read, limit: usize) -> io::Result<Vec<u8>> {
    let mut plain = Vec::new();
    if reader.take(limit as u64 + 1).read_to_end(&mut plain)? > limit {
        return Err(too_large());
    }
    Ok(plain)
}

/// Reads one block, or Java's form: a name, two versions, and blocks with their lengths.
fn decompress_snappy(mut bytes: &[u8], limit: usize) -> io::Result<Vec<u8>> {
    let is_framed = bytes.starts_with(b"\x82SNAPPY\0");
    if is_framed {
        bytes = bytes.get(16..).ok_or_else(damaged)?;
    }
    let mut plain = Vec::new();
    while !bytes.is_empty() {
        let length = if is_framed { bytes.try_get_u32()? as usize } else { bytes.len() };
        let block = bytes.split_off(..length).ok_or_else(damaged)?;
        if snap::raw::decompress_len(block)? > limit - plain.len() {
            return Err(too_large());
        }
        plain.extend(snap::raw::Decoder::new().decompress_vec(block)?);
    }
    Ok(plain)
}

fn damaged() -> io::Error {
    io::Error::other("it is damaged: check the disk of the partition's leader")
}

fn too_large() -> io::Error {
    let limit = MAX_BATCH_BYTES >> 20;
    io::Error::other(format!(
        "it has over {limit} MiB: delete it with kafka-delete-records, and lower batch.size of its producer"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::services::kafka::broker::RawBatch;

    fn decode(batches: &[u8], position: i64) -> io::Result<FetchedMessages> {
        FetchedMessages::decode(batches, position, AbortedTransactions::default())
    }

    #[test]
    fn an_aborted_transaction_ends_at_its_mark_and_spares_other_producers() {
        let data = TRANSACTIONAL_BIT;
        let mark = TRANSACTIONAL_BIT | CONTROL_BIT;
        let log = [
            (1, data),
            (1, mark),
            (1, data),
            (2, data),
            (2, mark),
            (-1, 0),
            (1, data),
            (1, mark),
            (1, data),
            (2, data),
        ];
        let mut batches = Vec::new();
        for (offset, (producer, attributes)) in (0..).zip(log) {
            batches.extend(RawBatch { offset, producer, attributes, ..RawBatch::default() }.encode());
        }
        let mut aborted = AbortedTransactions::default();
        aborted.insert(2, 9);
        aborted.insert(1, 2);
        let fetched = FetchedMessages::decode(&batches, 0, aborted).unwrap();
        let offsets: Vec<_> = fetched.messages.iter().map(|message| message.offset).collect();
        assert_eq!((offsets, fetched.next), (vec![0, 3, 5, 8], 10));
    }

    #[test]
    fn a_key_and_a_header_may_be_null() {
        let record = [20, 0, 4, 6, 1, 2, b'v', 2, 2, b'h', 1];
        let Message { offset, time, value } = take_message(&mut &record[..], 70, 1_000).unwrap();
        assert_eq!((offset, time.unwrap().as_unix_ms(), &value[..]), (73, 1_002, &b"v"[..]));
        for length in 0..record.len() {
            assert!(take_message(&mut &record[..length], 0, 0).is_none());
        }
    }

    #[test]
    fn decompression_ends_at_its_limit() {
        let block = b"\0\0\0\x05\x03\x08abc";
        let from_java = [&b"\x82SNAPPY\0\0\0\0\x01\0\0\0\x01"[..], block, block].concat();
        for (compression, bytes) in [(2, from_java), (4, zstd::encode_all(&b"abcabc"[..], 1).unwrap())] {
            assert_eq!(decompress(compression, &bytes, 6).unwrap(), b"abcabc");
            assert!(decompress(compression, &bytes, 5).unwrap_err().to_string().contains("batch.size"));
        }
    }

    #[test]
    fn a_wrong_checksum_is_an_error_after_the_batches_before_it() {
        let mut batch = [0; 12 + HEAD_BYTES];
        batch[11] = HEAD_BYTES as u8;
        batch[16] = 2;
        assert!(decode(&batch, 0).is_err_and(|error| error.to_string().contains("damaged")));
        let mut intact = batch;
        intact[17..21].copy_from_slice(&crc32c::crc32c(&batch[21..]).to_be_bytes());
        assert_eq!(decode(&[intact, batch].concat(), 0).unwrap().next, 1);
    }

    #[test]
    fn messages_past_the_limit_are_left_to_the_next_request() {
        let mut batch = vec![0; HEAD_BYTES];
        batch[4] = 2;
        batch[14] = 1; // last offset
        batch[HEAD_BYTES - 1] = 2; // messages
        batch.extend([12, 0, 0, 0, 1, 1, 0, 12, 0, 0, 2, 1, 1, 0]);
        let checksum = crc32c::crc32c(&batch[9..]);
        batch[5..9].copy_from_slice(&checksum.to_be_bytes());
        let mut fetched = decode(&[], 70).unwrap();
        fetched.messages.resize_with(MAX_MESSAGES - 1, || Message {
            offset: 0,
            time: None,
            value: Vec::new(),
        });
        fetched.add(70, &batch).unwrap();
        assert_eq!((fetched.messages.len(), fetched.next), (MAX_MESSAGES, 71));
    }
}
