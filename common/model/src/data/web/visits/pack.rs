//! Short binary form of visits, for memory, devices and restarts.
//!
//! A repeated text takes one byte, because the first page, the last page and the story are often the same.

use crate::data::wire::{is_same_text, put_varint, take_varint};
use bytes::Bytes;
use smallvec::SmallVec;
use std::ops::Range;

/// Number of texts that later ones can repeat.
const REPEATABLE: usize = 8;
const LENGTH_BYTES: usize = 4;

/// Returns the fields of the first record, and the records after it.
pub(super) fn split_record(records: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = records.split_first_chunk::<LENGTH_BYTES>()?;
    rest.split_at_checked(u32::from_le_bytes(*length) as usize)
}

/// Writes fields.
#[derive(Debug, Default)]
pub struct Packer {
    out: Vec<u8>,
    texts: SmallVec<Range<usize>, REPEATABLE>,
}

impl Packer {
    /// Starts with room for some bytes.
    pub fn with_capacity(bytes: usize) -> Self {
        Self { out: Vec::with_capacity(bytes), texts: SmallVec::new() }
    }

    /// Appends fields that can be read or skipped without any others.
    pub(super) fn record(&mut self, write: impl FnOnce(&mut Self)) {
        self.texts.clear();
        self.out.extend_from_slice(&[0; LENGTH_BYTES]);
        let start = self.out.len();
        write(self);
        let length = (self.out.len() - start) as u32;
        self.out[start - LENGTH_BYTES..start].copy_from_slice(&length.to_le_bytes());
    }

    /// Appends a number.
    pub fn number(&mut self, number: u64) {
        put_varint(number, &mut self.out);
    }

    /// Appends a number that may be negative, such as a time.
    pub fn signed(&mut self, number: i64) {
        self.number(number as u64);
    }

    /// Appends a boolean.
    pub fn flag(&mut self, flag: bool) {
        self.number(flag.into());
    }

    /// Appends any bytes.
    pub fn bytes(&mut self, bytes: &[u8]) {
        self.number(bytes.len() as u64);
        self.out.extend_from_slice(bytes);
    }

    pub(super) fn text(&mut self, text: &[u8]) {
        let earlier = self.texts.iter().position(|range| is_same_text(&self.out[range.clone()], text));
        self.number(earlier.map_or(0, |at| at as u64 + 1));
        if earlier.is_none() {
            self.bytes(text);
            if self.texts.len() < REPEATABLE {
                self.texts.push(self.out.len() - text.len()..self.out.len());
            }
        }
    }

    /// Returns the fields that are written so far.
    pub fn as_bytes(&self) -> &[u8] {
        &self.out
    }

    /// Returns the written fields.
    pub fn finish(self) -> Vec<u8> {
        self.out
    }
}

/// Reads the fields of a [`Packer`]. Each method returns `None` if the input is malformed.
#[derive(Debug)]
pub struct Unpacker<'a> {
    rest: &'a [u8],
    buffer: Option<&'a Bytes>,
    texts: SmallVec<Bytes, REPEATABLE>,
}

impl<'a> Unpacker<'a> {
    /// Starts at the first field.
    pub fn new(packed: &'a [u8]) -> Self {
        Self { rest: packed, buffer: None, texts: SmallVec::new() }
    }

    /// Reads a part of a buffer, which the texts then share.
    pub(super) fn within(buffer: &'a Bytes, part: &'a [u8]) -> Self {
        Self { rest: part, buffer: Some(buffer), texts: SmallVec::new() }
    }

    /// Reads a number.
    pub fn number(&mut self) -> Option<u64> {
        take_varint(&mut self.rest)
    }

    /// Reads a number that may be negative.
    pub fn signed(&mut self) -> Option<i64> {
        Some(self.number()? as i64)
    }

    /// Reads a boolean.
    pub fn flag(&mut self) -> Option<bool> {
        Some(self.number()? != 0)
    }

    /// Reads any bytes.
    pub fn bytes(&mut self) -> Option<&'a [u8]> {
        let len = usize::try_from(self.number()?).ok()?;
        let (bytes, rest) = self.rest.split_at_checked(len)?;
        self.rest = rest;
        Some(bytes)
    }

    /// Reads UTF-8. Nodes would reject an event with other bytes in a dimension.
    pub(super) fn text(&mut self) -> Option<Bytes> {
        if let Some(at) = self.number()?.checked_sub(1) {
            return self.texts.get(usize::try_from(at).ok()?).cloned();
        }
        let text = str::from_utf8(self.bytes()?).ok()?.as_bytes();
        let text = self.buffer.map_or_else(|| Bytes::copy_from_slice(text), |buffer| buffer.slice_ref(text));
        if self.texts.len() < REPEATABLE {
            self.texts.push(text.clone());
        }
        Some(text)
    }
}
