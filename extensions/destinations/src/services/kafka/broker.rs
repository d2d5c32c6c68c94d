//! Broker for tests, which speaks the part of the protocol that producers and consumers need.

use bytes::{Buf as _, BufMut as _};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI16, AtomicI32, AtomicI64, AtomicU64, Ordering};
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};

pub(crate) const TOPIC: &str = "events";
pub(crate) const PARTITIONS: i32 = 3;
/// Largest batch of records that the broker accepts.
const MAX_BYTES: usize = 100_000;

#[derive(Debug)]
pub(crate) struct StoredRecord {
    pub(crate) timestamp_ms: i64,
    pub(crate) value: String,
    pub(crate) headers: BTreeMap<String, String>,
}

/// Event at a request Fetch of partition 0.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FetchFault {
    NotLeader,
    Throttled,
    DeleteBefore(i64),
}

/// Batch of one short record, with fields that the client cannot set.
#[derive(Default)]
pub(crate) struct RawBatch<'a> {
    pub(crate) offset: i64,
    pub(crate) attributes: i16,
    pub(crate) first_ms: i64,
    pub(crate) latest_ms: i64,
    pub(crate) producer: i64,
    pub(crate) value: &'a str,
}

impl RawBatch<'_> {
    /// Attributes of a batch that is compressed with Zstandard.
    pub(crate) const ZSTD: i16 = 4;

    pub(crate) fn encode(&self) -> Vec<u8> {
        assert!(self.value.len() < 58, "each length has one byte");
        let length = self.value.len() as u8;
        let mut checked = Vec::new();
        checked.put_i16(self.attributes);
        checked.put_i32(0);
        for number in [self.first_ms, self.latest_ms, self.producer] {
            checked.put_i64(number);
        }
        checked.put_bytes(0, 6);
        checked.put_i32(1);
        let mut record = vec![2 * (length + 6), 0, 0, 0, 1, 2 * length];
        record.put_slice(self.value.as_bytes());
        record.put_u8(0);
        if self.attributes == Self::ZSTD {
            record = zstd::encode_all(record.as_slice(), 3).unwrap();
        }
        checked.put_slice(&record);
        let mut batch = Vec::new();
        batch.put_i64(self.offset);
        batch.put_i32(checked.len() as i32 + 9);
        batch.put_slice(&[0, 0, 0, 0, 2]);
        batch.put_u32(crc32c::crc32c(&checked));
        [batch, checked].concat()
    }
}

/// Broker with one topic.
#[derive(Debug, Default)]
pub(crate) struct Broker {
    pub(crate) port: u16,
    /// With 0, the broker has no ids of topics, as before Kafka 2.8.
    pub(crate) topic_id: AtomicU64,
    /// Number of partitions beyond those of the start.
    pub(crate) added: AtomicI32,
    /// Offset of the oldest message of partition 0.
    pub(crate) oldest: AtomicI64,
    pub(crate) max_fetch_version: AtomicI16,
    /// The topic has `compression.type=zstd`.
    pub(crate) is_zstd: AtomicBool,
    pub(crate) fetch_faults: Mutex<Vec<FetchFault>>,
    /// Producers and offsets of the aborted transactions of partition 0, with their marks.
    pub(crate) aborted: Mutex<Vec<(i64, Range<i64>)>>,
    /// Records by partition and key, as after log compaction.
    pub(crate) records: Mutex<BTreeMap<(i32, String), StoredRecord>>,
    pub(crate) produced: Mutex<usize>,
    /// Batches as they are stored, by partition and first offset.
    batches: Mutex<BTreeMap<(i32, i64), Vec<u8>>>,
    /// Error codes for the next batches.
    errors: Mutex<Vec<i16>>,
}

fn string(bytes: &mut &[u8]) -> Option<String> {
    let length = usize::try_from(bytes.get_i16()).ok()?;
    let text = String::from_utf8(bytes[..length].to_vec()).unwrap();
    bytes.advance(length);
    Some(text)
}

fn put_string(out: &mut Vec<u8>, text: &str) {
    out.put_i16(text.len() as i16);
    out.put_slice(text.as_bytes());
}

fn put_compact_string(out: &mut Vec<u8>, text: &str) {
    out.put_u8(text.len() as u8 + 1);
    out.put_slice(text.as_bytes());
}

/// Reads a number in zigzag encoding, 7 bits per byte.
fn varint(bytes: &mut &[u8]) -> i64 {
    let mut value = 0_u64;
    let mut shift = 0;
    loop {
        let byte = bytes.get_u8();
        value |= u64::from(byte & 0x7f) << shift;
        shift += 7;
        if byte < 0x80 {
            return (value >> 1) as i64 ^ -((value & 1) as i64);
        }
    }
}

fn text(bytes: &mut &[u8]) -> String {
    let length = varint(bytes) as usize;
    let text = String::from_utf8(bytes[..length].to_vec()).unwrap();
    bytes.advance(length);
    text
}

impl Broker {
    pub(crate) async fn start(errors: &[i16]) -> Arc<Self> {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        let broker = Arc::new(Self {
            port,
            max_fetch_version: 17.into(),
            errors: Mutex::new(errors.to_vec()),
            ..Self::default()
        });
        let serving = Arc::clone(&broker);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                tokio::spawn(Arc::clone(&serving).serve(stream));
            }
        });
        broker
    }

    pub(crate) fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    async fn serve(self: Arc<Self>, mut stream: TcpStream) {
        while let Ok(length) = stream.read_i32().await {
            let mut request = vec![0; length as usize];
            stream.read_exact(&mut request).await.unwrap();
            let mut request = request.as_slice();
            let key = request.get_i16();
            let version = request.get_i16();
            let correlation = request.get_i32();
            let mut response = Vec::new();
            response.put_i32(correlation);
            string(&mut request);
            match (key, version) {
                (18, 3) => self.versions(&mut response),
                (3, 1 | 4) => self.metadata(version, &mut response),
                (3, 10) => self.metadata_with_id(request, &mut response),
                (0, 3) => self.produce(request, &mut response),
                (1, 4..=10) => self.fetch(version, request, &mut response).await,
                (2, 1) => self.offset(request, &mut response),
                other => panic!("unexpected request {other:?}"),
            }
            stream.write_i32(response.len() as i32).await.unwrap();
            stream.write_all(&response).await.unwrap();
        }
    }

    fn versions(&self, out: &mut Vec<u8>) {
        let fetch = self.max_fetch_version.load(Ordering::Relaxed);
        let metadata = if self.topic_id.load(Ordering::Relaxed) == 0 { 1 } else { 12 };
        out.put_i16(0);
        out.put_u8(6);
        for (key, least, most) in [(0, 3, 3), (1, 4, fetch), (2, 1, 1), (3, 1, metadata), (18, 0, 3)] {
            for number in [key, least, most] {
                out.put_i16(number);
            }
            out.put_u8(0);
        }
        out.put_i32(0);
        out.put_u8(0);
    }

    fn metadata(&self, version: i16, out: &mut Vec<u8>) {
        if version == 4 {
            out.put_i32(0); // throttle_time_ms
        }
        out.put_i32(1);
        out.put_i32(7);
        put_string(out, "127.0.0.1");
        out.put_i32(self.port.into());
        out.put_i16(-1);
        if version == 4 {
            put_string(out, "cluster");
        }
        out.put_i32(7);
        out.put_i32(1);
        out.put_i16(0);
        put_string(out, TOPIC);
        out.put_u8(0);
        let partitions = PARTITIONS + self.added.load(Ordering::Relaxed);
        out.put_i32(partitions);
        for partition in 0..partitions {
            out.put_i16(0);
            for number in [partition, 7, 1, 7, 1, 7] {
                out.put_i32(number);
            }
        }
    }

    /// Responds in version 10, without the partitions. Headers and structs end with their number of tagged fields.
    fn metadata_with_id(&self, request: &[u8], out: &mut Vec<u8>) {
        let mut expected = vec![0, 2];
        expected.put_u128(0);
        put_compact_string(&mut expected, TOPIC);
        expected.put_bytes(0, 5);
        assert_eq!(request, expected, "one topic by name, which the broker must not create");
        out.put_u8(0);
        out.put_i32(0); // throttle_time_ms
        out.put_u8(2); // one broker
        out.put_i32(7);
        put_compact_string(out, "127.0.0.1");
        out.put_i32(self.port.into());
        out.put_bytes(0, 2); // no rack
        put_compact_string(out, "cluster");
        out.put_i32(7); // controller_id
        out.put_u8(2); // one topic
        out.put_i16(0);
        put_compact_string(out, TOPIC);
        out.put_u128(self.topic_id.load(Ordering::Relaxed).into());
        out.put_slice(&[0, 1]); // not internal, no partitions
        out.put_bytes(0, 10); // authorized operations of the topic and the cluster
    }

    /// Replaces the topic with an empty one that has a new id.
    pub(crate) fn create_topic(&self) {
        self.batches.lock().clear();
        self.topic_id.fetch_add(1, Ordering::Relaxed);
    }

    fn produce(&self, mut request: &[u8], out: &mut Vec<u8>) {
        string(&mut request);
        assert_eq!(request.get_i16(), -1, "all in-sync replicas must acknowledge");
        request.get_i32();
        assert_eq!((request.get_i32(), string(&mut request).as_deref()), (1, Some(TOPIC)));
        assert_eq!(request.get_i32(), 1);
        let partition = request.get_i32();
        let length = request.get_i32() as usize;
        let scripted = self.errors.lock().pop();
        let too_large = (length > MAX_BYTES).then_some(10);
        let error = scripted.or(too_large).unwrap_or_default();
        if error == 0 {
            self.append(partition, request);
            let is_compressed = request[22] & 7 != 0;
            if !is_compressed {
                self.store(partition, request);
            }
        }
        out.put_i32(1);
        put_string(out, TOPIC);
        out.put_i32(1);
        out.put_i32(partition);
        out.put_i16(error);
        out.put_i64(0);
        out.put_i64(-1);
        out.put_i32(0);
    }

    /// Appends a batch under the next offset, which the checksum does not include.
    pub(crate) fn append(&self, partition: i32, batch: &[u8]) {
        let first = self.end(partition);
        let mut batch = batch.to_vec();
        batch[..8].copy_from_slice(&first.to_be_bytes());
        self.batches.lock().insert((partition, first), batch);
    }

    /// Appends the mark of a committed transaction.
    pub(crate) fn commit_transaction(&self, partition: i32) {
        let mut batch = vec![0; 61];
        batch.extend([32, 0, 0, 0, 8, 0, 0, 0, 1, 12, 0, 0, 0, 0, 0, 0, 0]);
        // Length, format, attributes and number of records.
        for (at, byte) in [(11, 66), (16, 2), (22, 0x30), (60, 1)] {
            batch[at] = byte;
        }
        let checksum = crc32c::crc32c(&batch[21..]);
        batch[17..21].copy_from_slice(&checksum.to_be_bytes());
        self.append(partition, &batch);
    }

    fn oldest(&self, partition: i32) -> i64 {
        if partition == 0 { self.oldest.load(Ordering::Relaxed) } else { 0 }
    }

    /// Returns the offset after the last message.
    pub(crate) fn end(&self, partition: i32) -> i64 {
        let batches = self.batches.lock();
        let last = batches.range((partition, 0)..(partition + 1, 0)).next_back();
        // The header has the distance of the last offset from the first one.
        last.map_or(0, |((_, first), batch)| first + i64::from((&batch[23..]).get_i32()) + 1)
    }

    fn offset(&self, mut request: &[u8], out: &mut Vec<u8>) {
        request.get_i32();
        assert_eq!((request.get_i32(), string(&mut request).as_deref()), (1, Some(TOPIC)));
        assert_eq!(request.get_i32(), 1);
        let partition = request.get_i32();
        let is_latest = request.get_i64() == -1;
        out.put_i32(1);
        put_string(out, TOPIC);
        out.put_i32(1);
        out.put_i32(partition);
        out.put_i16(0);
        out.put_i64(-1);
        out.put_i64(if is_latest { self.end(partition) } else { self.oldest(partition) });
    }

    /// Responds with the batch that contains the offset, as brokers do.
    async fn fetch(&self, version: i16, mut request: &[u8], out: &mut Vec<u8>) {
        request.get_i32();
        let wait = Duration::from_millis(request.get_i32() as u64);
        request.advance(if version >= 7 { 17 } else { 9 });
        assert_eq!((request.get_i32(), string(&mut request).as_deref()), (1, Some(TOPIC)));
        assert_eq!(request.get_i32(), 1);
        let partition = request.get_i32();
        request.advance(if version >= 9 { 4 } else { 0 });
        let offset = request.get_i64();
        assert_eq!(request.len(), 4 + 8 * usize::from(version >= 5) + 4 * usize::from(version >= 7));
        let fault = self.fetch_faults.lock().pop_if(|_| partition == 0);
        out.put_i32(matches!(fault, Some(FetchFault::Throttled)).into());
        out.put_bytes(0, if version >= 7 { 6 } else { 0 });
        let mut error = 0;
        match fault {
            Some(FetchFault::Throttled) => return out.put_i32(0),
            Some(FetchFault::NotLeader) => error = 6,
            Some(FetchFault::DeleteBefore(oldest)) => self.oldest.store(oldest, Ordering::Relaxed),
            None => {}
        }
        if offset < self.oldest(partition) {
            error = 1;
        } else if version < 10 && self.is_zstd.load(Ordering::Relaxed) {
            error = 76;
        }
        let end = self.end(partition);
        if offset >= end {
            tokio::time::sleep(wait).await;
        }
        let batches = self.batches.lock();
        let entry = batches.range((partition, 0)..=(partition, offset)).next_back();
        let batch = entry.filter(|_| offset < end).map(|(_, batch)| batch.as_slice()).unwrap_or_default();
        // Brokers fill the response with a part of a further batch.
        let batch = [batch, &batch[..batch.len() / 2]].concat();
        out.put_i32(1);
        put_string(out, TOPIC);
        out.put_i32(1);
        out.put_i32(partition);
        out.put_i16(error);
        out.put_i64(end);
        out.put_i64(end);
        if version >= 5 {
            out.put_i64(self.oldest(partition));
        }
        let mut aborted = self.aborted.lock().clone();
        aborted.retain(|(_, offsets)| partition == 0 && offset < offsets.end);
        out.put_i32(aborted.len() as i32);
        for (producer, offsets) in aborted {
            out.put_i64(producer);
            out.put_i64(offsets.start);
        }
        out.put_i32(batch.len() as i32);
        out.put_slice(&batch);
    }

    /// Stores a batch of records, whose header has 57 bytes before their number, with the first timestamp at 27.
    fn store(&self, partition: i32, mut batch: &[u8]) {
        assert_eq!(batch[16], 2, "version of the format");
        let first_ms = (&batch[27..]).get_i64();
        batch.advance(57);
        let mut records = self.records.lock();
        for _ in 0..batch.get_i32() {
            varint(&mut batch);
            batch.get_u8();
            let timestamp_ms = first_ms + varint(&mut batch);
            varint(&mut batch);
            let key = text(&mut batch);
            let value = text(&mut batch);
            let headers = (0..varint(&mut batch)).map(|_| (text(&mut batch), text(&mut batch))).collect();
            records.insert((partition, key), StoredRecord { timestamp_ms, value, headers });
            *self.produced.lock() += 1;
        }
    }
}
