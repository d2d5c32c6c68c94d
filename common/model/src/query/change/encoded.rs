//! Answers whose rows stay encoded.
//!
//! A row is encoded and hashed once. Later answers and changes copy its bytes.

use super::{Key, MAX_CLASSES};
use hashbrown::HashTable;
use prost::Message;
use prost::encoding::{
    WireType, decode_varint, encode_key, encode_varint, encoded_len_varint, message, uint32,
};
use std::sync::Arc;
use tidemark_proto::v1;
use v1::value::Kind;
use xxhash_rust::xxh3::xxh3_64;

const ANSWER_ROWS: u32 = 2;
const ROW_VALUES: u32 = 1;
const PLACED_AT: u32 = 1;
const PLACED_ROW: u32 = 2;
const CHANGE_ADDED: u32 = 1;
const CHANGE_CHANGED: u32 = 2;
const CHANGE_GONE: u32 = 3;
/// Most bytes of the fields around a row.
const FRAME_BYTES: usize = 16;

/// [`Answer`](v1::Answer) that shares its rows with other versions of itself.
#[derive(Clone, Debug)]
pub struct EncodedAnswer {
    /// Names of the columns.
    pub columns: Arc<[String]>,
    /// Rows in their order.
    pub rows: Arc<EncodedRows>,
    /// Facts about the rows.
    pub facts: v1::Facts,
}

impl From<v1::Answer> for EncodedAnswer {
    fn from(v1::Answer { columns, rows, facts }: v1::Answer) -> Self {
        Self {
            columns: columns.into(),
            rows: Arc::new(EncodedRows::new(&rows)),
            facts: facts.unwrap_or_default(),
        }
    }
}

impl EncodedAnswer {
    /// Returns the answer with decoded rows.
    pub fn decode(&self) -> v1::Answer {
        self.decode_rows(0..self.rows.count())
    }

    pub(crate) fn decode_rows(&self, positions: impl Iterator<Item = usize>) -> v1::Answer {
        let rows = positions.map(|at| &self.rows.heads[at]).map(|head| {
            decode_into(v1::Row { values: Vec::with_capacity(self.columns.len()) }, self.rows.row(head))
        });
        v1::Answer { columns: self.columns.to_vec(), rows: rows.collect(), facts: Some(self.facts.clone()) }
    }

    /// Returns the approximate memory of the decoded rows.
    pub fn decoded_bytes(&self) -> usize {
        let row_bytes = size_of::<v1::PlacedRow>() + self.columns.len() * size_of::<v1::Value>() * 9 / 8;
        self.rows.heads.len() * row_bytes + self.rows.bytes.len()
    }

    /// Returns the message `Answer`, with other facts.
    pub fn to_message(&self, facts: v1::Facts) -> Vec<u8> {
        let rest = v1::Answer { columns: self.columns.to_vec(), rows: Vec::new(), facts: Some(facts) };
        let mut out = rest.encode_to_vec();
        out.reserve(self.rows.message_bytes());
        for head in &self.rows.heads {
            put_field(ANSWER_ROWS, self.rows.row(head), &mut out);
        }
        out
    }

    /// Returns the sum of the last column with this name.
    pub(crate) fn column_sum(&self, name: &str) -> Option<f64> {
        let column = self.columns.iter().rposition(|column| column == name)?;
        Some(self.rows.heads.iter().filter_map(|head| number_at(self.rows.row(head), column)).sum())
    }
}

/// Messages `Row`, end to end.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct EncodedRows {
    bytes: Vec<u8>,
    heads: Vec<RowHead>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct RowHead {
    start: usize,
    len: u32,
    /// The first bytes of a row are a row with only its key.
    key_len: u32,
    key_hash: u64,
    digest: u64,
    /// One of [`MAX_CLASSES`].
    class: u32,
}

impl EncodedRows {
    pub(super) fn new(rows: &[v1::Row]) -> Self {
        let mut encoded = Self::with_capacity(rows.len(), rows.iter().map(Message::encoded_len).sum());
        for row in rows {
            encoded.push(row);
        }
        encoded
    }

    pub(crate) fn with_capacity(rows: usize, bytes: usize) -> Self {
        Self { bytes: Vec::with_capacity(bytes), heads: Vec::with_capacity(rows) }
    }

    pub(crate) fn push(&mut self, row: &v1::Row) {
        let start = self.bytes.len();
        message::encode_repeated(ROW_VALUES, &row.values, &mut self.bytes);
        let bytes = &self.bytes[start..];
        let key = Key::of(row);
        let key_len = message::encoded_len_repeated(ROW_VALUES, key.0);
        self.heads.push(RowHead {
            start,
            len: bytes.len() as u32,
            key_len: key_len as u32,
            key_hash: xxh3_64(&bytes[..key_len]),
            digest: xxh3_64(bytes),
            class: key.class(MAX_CLASSES),
        });
    }

    /// Appends the row at a position of another list.
    pub(crate) fn copy(&mut self, other: &Self, at: usize) {
        let head = &other.heads[at];
        self.heads.push(RowHead { start: self.bytes.len(), ..*head });
        self.bytes.extend_from_slice(other.row(head));
    }

    /// Appends a row with the key of one row and the numbers of another.
    pub(crate) fn splice(&mut self, (keys, key_at): (&Self, usize), (numbers, numbers_at): (&Self, usize)) {
        let key = &keys.heads[key_at];
        let row = &numbers.heads[numbers_at];
        let start = self.bytes.len();
        self.bytes.extend_from_slice(keys.key(key));
        self.bytes.extend_from_slice(&numbers.row(row)[row.key_len as usize..]);
        let bytes = &self.bytes[start..];
        self.heads.push(RowHead { start, len: bytes.len() as u32, digest: xxh3_64(bytes), ..*key });
    }

    /// Returns for each row the position of its key in `old`.
    pub(crate) fn positions_in(&self, old: &Self) -> impl Iterator<Item = Option<usize>> {
        let by_key = old.positions_by_key(0);
        self.heads.iter().map(move |head| {
            by_key.find(head.key_hash, |&was| old.key(&old.heads[was]) == self.key(head)).copied()
        })
    }

    fn positions_by_key(&self, first: usize) -> HashTable<usize> {
        let mut positions = HashTable::with_capacity(self.heads.len() - first);
        for (at, head) in self.heads.iter().enumerate().skip(first) {
            positions.insert_unique(head.key_hash, at, |&at| self.heads[at].key_hash);
        }
        positions
    }

    pub(crate) fn count(&self) -> usize {
        self.heads.len()
    }

    /// Returns the size in memory.
    pub fn heap_bytes(&self) -> usize {
        self.bytes.capacity() + self.heads.capacity() * size_of::<RowHead>()
    }

    /// Returns the largest size that the rows can have in an answer or a change.
    pub fn message_bytes(&self) -> usize {
        self.bytes.len() + self.heads.len() * FRAME_BYTES
    }

    /// Returns the message `Change` that leads from `old` to these rows, without facts. It is empty if they are equal.
    pub fn change_from(&self, old: &Self) -> Vec<u8> {
        let is_equal =
            |new: &RowHead, was: &RowHead| new.digest == was.digest && self.row(new) == old.row(was);
        // A series changes at its end.
        let same = self.heads.iter().zip(&old.heads).take_while(|(new, was)| is_equal(new, was)).count();
        let mut unmatched = old.positions_by_key(same);
        let mut placed = Vec::with_capacity(self.heads.len() - same);
        // Receivers keep the order of the rows that stay.
        let mut last_staying = 0;
        for (at, head) in self.heads.iter().enumerate().skip(same) {
            let found =
                unmatched.find_entry(head.key_hash, |&was| old.key(&old.heads[was]) == self.key(head));
            match found.ok().map(|entry| entry.remove().0) {
                Some(was) if was >= last_staying && is_equal(head, &old.heads[was]) => last_staying = was,
                Some(_) => placed.push((CHANGE_CHANGED, at)),
                None => placed.push((CHANGE_ADDED, at)),
            }
        }
        let mut gone = Vec::from_iter(unmatched);
        gone.sort_unstable();
        let sent =
            placed.iter().map(|&(_, at)| &self.heads[at]).chain(gone.iter().map(|&was| &old.heads[was]));
        let mut out = Vec::with_capacity(sent.map(|head| head.len as usize + FRAME_BYTES).sum());
        for (field, at) in placed {
            self.put_placed(field, at, &mut out);
        }
        for was in gone {
            put_field(CHANGE_GONE, old.key(&old.heads[was]), &mut out);
        }
        out
    }

    /// Returns the message `Change` that replaces the rows of some classes, without facts.
    pub(super) fn replacing(&self, replaced: &v1::Replaced) -> Vec<u8> {
        let mut out =
            v1::Change { replaced: Some(replaced.clone()), ..v1::Change::default() }.encode_to_vec();
        for (at, head) in self.heads.iter().enumerate() {
            if replaced.classes.contains(&(head.class % replaced.of)) {
                self.put_placed(CHANGE_ADDED, at, &mut out);
            }
        }
        out
    }

    /// Returns a digest of the rows of each class, independent of their order. The number of classes is a power of two.
    pub(super) fn digests(&self, class_count: u32) -> impl Iterator<Item = u64> {
        let mut sums = [0_u64; MAX_CLASSES as usize];
        for head in &self.heads {
            let sum = &mut sums[(head.class & (class_count - 1)) as usize];
            *sum = sum.wrapping_add(head.digest);
        }
        sums.into_iter().take(class_count as usize)
    }

    fn put_placed(&self, field: u32, at: usize, out: &mut Vec<u8>) {
        let row = self.row(&self.heads[at]);
        let at = at as u32;
        let len = uint32::encoded_len(PLACED_AT, &at) + 1 + encoded_len_varint(row.len() as u64) + row.len();
        encode_key(field, WireType::LengthDelimited, out);
        encode_varint(len as u64, out);
        uint32::encode(PLACED_AT, &at, out);
        put_field(PLACED_ROW, row, out);
    }

    fn row(&self, head: &RowHead) -> &[u8] {
        &self.bytes[head.start..][..head.len as usize]
    }

    fn key(&self, head: &RowHead) -> &[u8] {
        &self.bytes[head.start..][..head.key_len as usize]
    }
}

/// Adds facts to the message `Change`.
pub fn with_facts(rows: &[u8], facts: &v1::Facts) -> Vec<u8> {
    const CHANGE_FACTS: u32 = 5;
    let mut out = Vec::with_capacity(rows.len() + message::encoded_len(CHANGE_FACTS, facts));
    out.extend_from_slice(rows);
    message::encode(CHANGE_FACTS, facts, &mut out);
    out
}

/// Decodes a change that this module has encoded.
pub fn decode_change(bytes: &[u8]) -> v1::Change {
    decode_into(v1::Change::default(), bytes)
}

fn decode_into<M: Message>(mut message: M, bytes: &[u8]) -> M {
    let merged = message.merge(bytes);
    assert!(merged.is_ok(), "the bytes were encoded here");
    message
}

fn put_field(field: u32, bytes: &[u8], out: &mut Vec<u8>) {
    encode_key(field, WireType::LengthDelimited, out);
    encode_varint(bytes.len() as u64, out);
    out.extend_from_slice(bytes);
}

fn number_at(mut row: &[u8], column: usize) -> Option<f64> {
    let mut values = std::iter::from_fn(move || {
        row = row.get(1..)?;
        let len = decode_varint(&mut row).ok()?;
        row.split_off(..len as usize)
    });
    match v1::Value::decode(values.nth(column)?).ok()?.kind? {
        Kind::Integer(integer) => Some(integer as f64),
        Kind::Number(number) => Some(number),
        Kind::Text(_) => None,
    }
}
