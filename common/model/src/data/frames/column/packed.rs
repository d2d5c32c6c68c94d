//! Bit-packed integers, for columns that no longer grow.
//!
//! Each chunk stores its smallest value, and the differences in as few bits as they need (frame of reference). Closed tables are sorted by page,
//! so in most chunks the URL, headline and author take no bits at all.

use super::RowSet;
use std::ops::Range;

const CHUNK: usize = 128;
/// Size of a chunk for each bit of its values.
const BYTES_PER_BIT: usize = CHUNK / 8;
/// Each value is read with one load of this size, so the bytes end with as much padding.
const WORD_BYTES: usize = size_of::<u64>();
/// Rows of a chunk from which unpacking all of it is faster than reading each one.
const MANY_ROWS: usize = 32;

#[derive(Clone, Debug)]
pub(crate) struct Packed {
    len: usize,
    /// With a further one, at which the last chunk ends.
    heads: Box<[ChunkHead]>,
    bytes: Box<[u8]>,
}

#[derive(Clone, Copy, Debug)]
struct ChunkHead {
    smallest: u32,
    /// Sum of the widths of all earlier chunks, in bits.
    start: u32,
}

impl Packed {
    /// Packs values; `None` if they would take more than `most_bytes`.
    pub(super) fn new(values: &[u32], most_bytes: usize) -> Option<Self> {
        let mut heads = Vec::with_capacity(values.len().div_ceil(CHUNK) + 1);
        let mut start = 0;
        for chunk in values.chunks(CHUNK) {
            let smallest = chunk.iter().copied().fold(u32::MAX, u32::min);
            let bits = chunk.iter().fold(0_u32, |bits, value| bits | (value - smallest));
            heads.push(ChunkHead { smallest, start });
            start += bits.checked_ilog2().map_or(0, |highest| highest + 1);
        }
        heads.push(ChunkHead { smallest: 0, start });
        let size = start as usize * BYTES_PER_BIT + WORD_BYTES;
        if size_of::<Self>() + size_of_val(heads.as_slice()) + size > most_bytes {
            return None;
        }
        let mut bytes = Vec::with_capacity(size);
        for (at, chunk) in values.chunks(CHUNK).enumerate() {
            pack(chunk, heads[at].smallest, heads[at + 1].start - heads[at].start, &mut bytes);
        }
        bytes.resize(size, 0);
        Some(Self { len: values.len(), heads: heads.into(), bytes: bytes.into() })
    }

    pub(super) fn len(&self) -> usize {
        self.len
    }

    #[inline]
    pub(super) fn get(&self, at: usize) -> u32 {
        debug_assert!(at < self.len, "the column has the row");
        let (width, bytes) = self.chunk(at / CHUNK);
        self.heads[at / CHUNK].smallest + difference(bytes, width, at % CHUNK)
    }

    pub(super) fn read<T: From<u32>>(&self, rows: &RowSet) -> Vec<T> {
        let mut values = Vec::with_capacity(rows.len());
        self.read_range(rows.range.clone(), &mut values);
        let mut differences = [0; CHUNK];
        for near in rows.rest.chunk_by(|&a, &b| a as usize / CHUNK == b as usize / CHUNK) {
            if near.len() < MANY_ROWS {
                values.extend(near.iter().map(|&at| T::from(self.get(at as usize))));
            } else {
                let smallest = self.unpack(near[0] as usize / CHUNK, &mut differences);
                values.extend(near.iter().map(|&at| T::from(smallest + differences[at as usize % CHUNK])));
            }
        }
        values
    }

    fn read_range<T: From<u32>>(&self, rows: Range<usize>, out: &mut Vec<T>) {
        if rows.len() < MANY_ROWS {
            out.extend(rows.map(|at| T::from(self.get(at))));
            return;
        }
        let mut differences = [0; CHUNK];
        for first in (rows.start / CHUNK * CHUNK..rows.end).step_by(CHUNK) {
            let smallest = self.unpack(first / CHUNK, &mut differences);
            let wanted = &differences[rows.start.saturating_sub(first)..CHUNK.min(rows.end - first)];
            out.extend(wanted.iter().map(|&difference| T::from(smallest + difference)));
        }
    }

    /// Returns the smallest value of a chunk, to which the differences add.
    fn unpack(&self, chunk: usize, differences: &mut [u32; CHUNK]) -> u32 {
        let (width, bytes) = self.chunk(chunk);
        UNPACK[width](bytes, differences);
        self.heads[chunk].smallest
    }

    /// Returns the width of a chunk, and the bytes from its start on.
    #[inline]
    fn chunk(&self, at: usize) -> (usize, &[u8]) {
        let start = self.heads[at].start as usize;
        (self.heads[at + 1].start as usize - start, &self.bytes[start * BYTES_PER_BIT..])
    }

    /// Returns an upper bound on the values.
    pub(crate) fn highest_possible(&self) -> u64 {
        let ends = self.heads.iter().zip(&self.heads[1..]);
        let bounds =
            ends.map(|(head, next)| u64::from(head.smallest) + (1_u64 << (next.start - head.start)) - 1);
        bounds.max().unwrap_or(0).min(u32::MAX.into())
    }

    pub(super) fn heap_bytes(&self) -> usize {
        size_of::<Self>() + size_of_val(&*self.heads) + self.bytes.len()
    }
}

fn pack(values: &[u32], smallest: u32, width: u32, out: &mut Vec<u8>) {
    if width == 0 {
        return;
    }
    let mut waiting = 0_u64;
    let mut waiting_bits = 0;
    for value in values {
        waiting |= u64::from(value - smallest) << waiting_bits;
        waiting_bits += width;
        if waiting_bits >= u32::BITS {
            out.extend_from_slice(&(waiting as u32).to_le_bytes());
            waiting >>= u32::BITS;
            waiting_bits -= u32::BITS;
        }
    }
    // Only the last chunk can end within a word.
    if waiting_bits > 0 {
        out.extend_from_slice(&(waiting as u32).to_le_bytes());
    }
}

#[inline]
fn difference(bytes: &[u8], width: usize, at: usize) -> u32 {
    let bit = at * width;
    let mut word = [0; WORD_BYTES];
    word.copy_from_slice(&bytes[bit / 8..][..WORD_BYTES]);
    ((u64::from_le_bytes(word) >> (bit % 8)) & ((1_u64 << width) - 1)) as u32
}

/// Eight values take whole bytes. With a constant width, their offsets and shifts are constants too.
fn unpack<const WIDTH: usize>(bytes: &[u8], out: &mut [u32; CHUNK]) {
    let bytes = &bytes[..WIDTH * BYTES_PER_BIT + WORD_BYTES];
    for (group, values) in out.as_chunks_mut::<8>().0.iter_mut().enumerate() {
        let bytes = &bytes[group * WIDTH..][..WIDTH + WORD_BYTES];
        for (at, value) in values.iter_mut().enumerate() {
            *value = difference(bytes, WIDTH, at);
        }
    }
}

type Unpack = fn(&[u8], &mut [u32; CHUNK]);

macro_rules! by_width {
    ($($width:literal)*) => { [$(unpack::<$width>),*] };
}

static UNPACK: [Unpack; 33] =
    by_width!(0 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20 21 22 23 24 25 26 27 28 29 30 31 32);

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::frames::dictionary::mix;

    #[test]
    fn values_of_every_width_read_back_in_ranges_runs_and_singly() {
        for width in 0..=32 {
            for len in [0, 1, CHUNK - 1, CHUNK, CHUNK + 1, 3 * CHUNK + 5] {
                // Each chunk is narrower than the one before.
                let values = (0..len).map(|at| !((mix(at as u64) % (1_u64 << width)) as u32 >> (at / CHUNK)));
                let values: Vec<u32> = values.collect();
                let packed = Packed::new(&values, usize::MAX).unwrap();
                assert!(values.iter().all(|&value| u64::from(value) <= packed.highest_possible()));
                let all = 0..len as u32;
                let rows =
                    RowSet { range: len / 5..len * 4 / 5, rest: all.clone().rev().chain(all).collect() };
                let expected: Vec<u32> = rows.positions().map(|at| values[at as usize]).collect();
                assert_eq!(packed.read::<u32>(&rows), expected, "{len} values of {width} bits");
            }
        }
    }

    #[test]
    fn runs_take_under_a_bit_for_each_value() {
        let values: Vec<u32> = (0..12_800).map(|at| at / 1_280 * 70_000).collect();
        let bytes = Packed::new(&values, values.len() / 8).unwrap().heap_bytes();
        assert!(Packed::new(&values, bytes).is_some() && Packed::new(&values, bytes - 1).is_none());
    }
}
