//! Encoding of chunks: lists of numbers, lists of texts, and bytes.
//!
//! Numbers are stored by byte: first the lowest byte of all of them, then the next one, as far as the largest number needs. Zstandard then finds
//! the runs and the frequent values of each byte.

use super::numbers::Numbers;
use crate::format::FormatError;
use crate::format::compressor::{Compressor, Content};
use bytes::Bytes;
use prost::encoding::{decode_varint, encode_varint};
use std::cell::RefCell;
use std::io;
use tidemark_model::data::frames::rows::builder::PackedTexts;
use tidemark_model::data::web::canonical::MAX_URL_BYTES;
use zstd::zstd_safe::DCtx;

/// Best compression of Zstandard: a block of 128 KiB takes at least four bytes.
const MAX_RATIO: u64 = 32 << 10;

/// Room for a text with its length. URLs are the longest ones.
const MAX_BYTES_PER_TEXT: u64 = 2 * MAX_URL_BYTES as u64;

/// Size from which a plane is worth a code of its own.
const LARGE_PLANE_BYTES: usize = 4 << 10;

/// Size below which a chunk stays plain. Thousands of small sites have a hundred of these each, and Zstandard builds its tables for every one.
const SMALL_CHUNK_BYTES: usize = 128;

/// First byte of a chunk whose parts can be read one by one. Other chunks start with their size, which is never 0.
pub(super) const IN_PARTS: u8 = 0;

const MALFORMED: &str = "a chunk is malformed";

/// Returns the size of a chunk before compression; `None` if it cannot have the size that it states.
pub(super) fn plain_bytes(mut chunk: &[u8]) -> Option<usize> {
    read_size(&mut chunk)
}

fn read_size(chunk: &mut &[u8]) -> Option<usize> {
    let size = decode_varint(chunk).ok()?;
    (size <= MAX_RATIO * chunk.len() as u64).then_some(size as usize)
}

fn max_text_bytes(texts: usize) -> u64 {
    (texts as u64 + 1) * MAX_BYTES_PER_TEXT
}

pub(super) struct Encoder(Compressor);

impl Encoder {
    pub(super) fn new() -> io::Result<Self> {
        Compressor::new().map(Self)
    }

    /// Encodes numbers. Zeros alone take no bytes.
    pub(super) fn numbers(&mut self, numbers: &[u64]) -> io::Result<Vec<u8>> {
        let all_bits = numbers.iter().fold(0, |bits, number| bits | number);
        let width = (u64::BITS - all_bits.leading_zeros()).div_ceil(8);
        let mut planes = Vec::with_capacity(numbers.len() * width as usize);
        for byte in 0..width {
            planes.extend(numbers.iter().map(|number| (number >> (8 * byte)) as u8));
        }
        if width > 1 && numbers.len() >= LARGE_PLANE_BYTES {
            return Ok(shorter_form(&planes, &self.0.compress_parts(&planes, numbers.len())?));
        }
        self.chunk(&planes, Content::Numbers)
    }

    /// Encodes texts: their number, their lengths, and their bytes.
    pub(super) fn texts(&mut self, texts: &[&str]) -> io::Result<Vec<u8>> {
        let mut bytes = Vec::new();
        encode_varint(texts.len() as u64, &mut bytes);
        for text in texts {
            encode_varint(text.len() as u64, &mut bytes);
        }
        for text in texts {
            bytes.extend_from_slice(text.as_bytes());
        }
        if bytes.len() as u64 > max_text_bytes(texts.len()) {
            return Err(io::Error::other("texts are longer than readers accept"));
        }
        self.bytes(&bytes)
    }

    /// Encodes bytes: their number, and then the bytes, compressed if that makes them shorter.
    pub(super) fn bytes(&mut self, bytes: &[u8]) -> io::Result<Vec<u8>> {
        self.chunk(bytes, Content::Texts)
    }

    fn chunk(&mut self, bytes: &[u8], content: Content) -> io::Result<Vec<u8>> {
        Ok(match bytes.len() {
            0 => Vec::new(),
            1..SMALL_CHUNK_BYTES => shorter_form(bytes, bytes),
            _ => shorter_form(bytes, &self.0.compress(bytes, content)?),
        })
    }
}

fn shorter_form(bytes: &[u8], compressed: &[u8]) -> Vec<u8> {
    let mut chunk = Vec::new();
    encode_varint(bytes.len() as u64, &mut chunk);
    chunk.extend_from_slice(if compressed.len() < bytes.len() { compressed } else { bytes });
    chunk
}

thread_local! {
    /// A new context costs as much as the chunks of a small site.
    static CONTEXT: RefCell<DCtx<'static>> = RefCell::new(DCtx::create());
}

pub(super) fn decode_numbers(chunk: Bytes, len: usize) -> Result<Numbers, FormatError> {
    let mut rest = &chunk[..];
    // The hashes of visitors do not compress, and need no copy.
    let is_plain = read_size(&mut rest) == Some(rest.len());
    let planes =
        if is_plain { chunk.slice_ref(rest) } else { decode_at_most(&chunk, 8 * len as u64)?.into() };
    Ok(Numbers::from_planes(planes, len).ok_or(MALFORMED)?)
}

/// Decodes at most `most` texts.
pub(super) fn decode_texts(chunk: &[u8], most: usize) -> Result<PackedTexts, FormatError> {
    let mut bytes = decode_at_most(chunk, max_text_bytes(most))?;
    let mut rest = bytes.as_slice();
    let count = decode_varint(&mut rest)
        .ok()
        .filter(|&count| count <= rest.len().min(most) as u64)
        .ok_or(MALFORMED)?;
    let mut ends = Vec::with_capacity(count as usize);
    let mut end = 0_usize;
    for _ in 0..count {
        end = end.saturating_add(decode_varint(&mut rest).map_err(|_| MALFORMED)? as usize);
        ends.push(end);
    }
    // The texts stay in their buffer: new pages would cost as much as decompression.
    let lengths = bytes.len() - rest.len();
    bytes.drain(..lengths);
    Ok(String::from_utf8(bytes).ok().and_then(|text| PackedTexts::from_ends(text, ends)).ok_or(MALFORMED)?)
}

pub(super) fn decode_bytes(chunk: &[u8]) -> Result<Vec<u8>, FormatError> {
    decode_at_most(chunk, u64::MAX)
}

fn decode_at_most(mut chunk: &[u8], most_bytes: u64) -> Result<Vec<u8>, FormatError> {
    if chunk.is_empty() {
        return Ok(Vec::new());
    }
    let len = read_size(&mut chunk).filter(|&len| len as u64 <= most_bytes).ok_or(MALFORMED)?;
    if chunk.len() == len {
        return Ok(chunk.to_vec());
    }
    // The buffer is allocated before any byte is read. The frame states its size, too.
    if !matches!(zstd::zstd_safe::get_frame_content_size(chunk), Ok(Some(size)) if size == len as u64) {
        return Err(MALFORMED.into());
    }
    let mut bytes: Vec<u8> = Vec::new();
    bytes.try_reserve_exact(len).map_err(|_| "a chunk does not fit into memory")?;
    let size = CONTEXT.with_borrow_mut(|context| context.decompress(&mut bytes, chunk));
    size.ok().filter(|&size| size == len).ok_or(MALFORMED)?;
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    #[test]
    fn more_or_longer_texts_than_the_index_allows_are_refused() {
        let mut encoder = Encoder::new().unwrap();
        let longest = "x".repeat(MAX_URL_BYTES);
        let three = encoder.texts(&[longest.as_str(); 3]).unwrap();
        assert!(decode_texts(&three, 3).is_ok());
        assert!(decode_texts(&three, 2).is_err());
        // The count and the length take three bytes.
        let fitting = "x".repeat(max_text_bytes(1) as usize - 3);
        assert!(decode_texts(&encoder.texts(&[&fitting]).unwrap(), 1).is_ok());
        let too_long = fitting + "x";
        assert!(encoder.texts(&[&too_long]).is_err());
        let mut unchecked: Vec<u8> = vec![1];
        encode_varint(too_long.len() as u64, &mut unchecked);
        unchecked.extend_from_slice(too_long.as_bytes());
        assert!(decode_texts(&encoder.bytes(&unchecked).unwrap(), 1).is_err());
    }

    #[test]
    fn only_the_best_compression_limits_the_size_of_a_chunk() {
        let equal = vec![7; 8 << 20];
        let chunk = Encoder::new().unwrap().bytes(&equal).unwrap();
        assert!(decode_bytes(&chunk).unwrap() == equal);
        for (size, is_possible) in [(2 << 30, true), ((2 << 30) + 1, false)] {
            let mut chunk: Vec<u8> = Vec::new();
            encode_varint(size, &mut chunk);
            chunk.resize(chunk.len() + (64 << 10), 0);
            assert_eq!(plain_bytes(&chunk).is_some(), is_possible);
        }
    }

    #[test]
    fn planes_with_their_own_blocks_come_back() {
        let mut encoder = Encoder::new().unwrap();
        for len in [LARGE_PLANE_BYTES, LARGE_PLANE_BYTES - 1, 140_000] {
            let numbers: Vec<u64> = (0..len as u64).map(|at| at * at % 70_001).collect();
            let chunk = encoder.numbers(&numbers).unwrap();
            assert!(chunk.len() < 3 * len);
            assert!(decode_numbers(chunk.into(), len).unwrap().to_wide() == numbers);
        }
    }

    proptest! {
        #[test]
        fn numbers_and_texts_come_back(numbers in prop::collection::vec(any::<u64>(), 0..200), shift in 0..64_u32, texts: Vec<String>) {
            let mut encoder = Encoder::new().unwrap();
            let numbers: Vec<u64> = numbers.iter().map(|number| number >> shift).collect();
            prop_assert_eq!(&decode_numbers(encoder.numbers(&numbers).unwrap().into(), numbers.len()).unwrap().to_wide(), &numbers);
            let texts: Vec<&str> = texts.iter().map(String::as_str).collect();
            let decoded = decode_texts(&encoder.texts(&texts).unwrap(), texts.len()).unwrap();
            prop_assert_eq!(decoded.iter().collect::<Vec<_>>(), texts);
        }

        #[test]
        fn any_bytes_give_the_declared_number_of_values_or_an_error(bytes: Vec<u8>, len in 0..50_usize) {
            prop_assert!(decode_numbers(bytes.clone().into(), len).ok().is_none_or(|numbers| numbers.to_wide().len() == len));
            prop_assert!(decode_texts(&bytes, len).ok().is_none_or(|texts| texts.iter().count() <= bytes.len().min(len)));
        }
    }
}
