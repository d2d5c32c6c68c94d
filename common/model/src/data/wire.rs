//! Encodings that blocks, partials and sketches share: columns of little-endian integers, varints, and protobuf fields.

use bytes::Bytes;
use prost::encoding::{DecodeContext, WireType, skip_field};
use std::ops::Deref;

/// Column of unsigned integers of equal width: 0, 1, 2, 4 or 8 bytes each.
///
/// A column of width 0 consists of zeros. The width is the length in bytes divided by the number of entries.
#[derive(Clone, Debug)]
pub(crate) struct UintColumn<D = Bytes> {
    data: D,
    width: usize,
}

impl<D: Deref<Target = [u8]>> UintColumn<D> {
    /// Wraps the column of `len` entries in `data`; `None` if the length in bytes is invalid.
    #[inline]
    pub(crate) fn of(data: D, len: usize) -> Option<Self> {
        if data.is_empty() {
            return Some(Self { data, width: 0 });
        }
        let width = [1, 2, 4, 8].into_iter().find(|&width| len.checked_mul(width) == Some(data.len()))?;
        Some(Self { data, width })
    }

    /// Replaces `out` by the `len` entries.
    pub(crate) fn read_into(&self, len: usize, out: &mut Vec<u64>) {
        self.read_as(len, out, |value| value);
    }

    /// Replaces `out` by the `len` entries, as 32-bit ids.
    ///
    /// Returns `None` if an entry is not below `bound`.
    pub(crate) fn read_ids(&self, len: usize, bound: u32, out: &mut Vec<u32>) -> Option<()> {
        self.read_as(len, out, |value| value as u32);
        (len == 0 || self.highest() < u64::from(bound)).then_some(())
    }

    /// Replaces `out` by the `len` converted entries.
    pub(crate) fn read_as<T>(&self, len: usize, out: &mut Vec<T>, convert: impl Fn(u64) -> T) {
        out.clear();
        self.append_to(len, out, convert);
    }

    /// Appends the `len` converted entries. There is one loop per width, so that each compiles to vector instructions.
    #[inline(always)]
    pub(crate) fn append_to<T>(&self, len: usize, out: &mut Vec<T>, convert: impl Fn(u64) -> T) {
        match self.width {
            0 => out.resize_with(out.len() + len, || convert(0)),
            1 => out.extend(self.data.iter().map(|&byte| convert(byte.into()))),
            2 => out.extend(chunks(&self.data).map(|bytes| convert(u16::from_le_bytes(bytes).into()))),
            4 => out.extend(chunks(&self.data).map(|bytes| convert(u32::from_le_bytes(bytes).into()))),
            _ => out.extend(chunks(&self.data).map(|bytes| convert(u64::from_le_bytes(bytes)))),
        }
    }

    pub(crate) fn count_nonzero(&self) -> usize {
        self.data.chunks(self.width.max(1)).filter(|entry| entry.iter().any(|&byte| byte != 0)).count()
    }

    /// Returns the highest entry, or 0 if there are none.
    #[inline]
    pub(crate) fn highest(&self) -> u64 {
        match self.width {
            0 | 1 => self.data.iter().copied().fold(0, u8::max).into(),
            2 => chunks(&self.data).map(u16::from_le_bytes).fold(0, u16::max).into(),
            4 => chunks(&self.data).map(u32::from_le_bytes).fold(0, u32::max).into(),
            _ => chunks(&self.data).map(u64::from_le_bytes).fold(0, u64::max),
        }
    }
}

fn chunks<const N: usize>(data: &[u8]) -> impl Iterator<Item = [u8; N]> + '_ {
    data.as_chunks::<N>().0.iter().copied()
}

/// Encodes values in the smallest width that fits all of them. The result is empty if all are zero.
pub(crate) fn uint_column(values: &[u64]) -> Bytes {
    column_of(values)
}

/// Same as [`uint_column`], for 32-bit values.
pub(crate) fn id_column(ids: &[u32]) -> Bytes {
    column_of(ids)
}

fn column_of<T: Copy + Into<u64>>(values: &[T]) -> Bytes {
    // The union of all bits is as wide as the highest value.
    let bits = values.iter().fold(0, |bits, &value| bits | value.into());
    match bits {
        0 => Bytes::new(),
        1..=0xFF => encode::<T, 1>(values),
        0x100..=0xFFFF => encode::<T, 2>(values),
        0x1_0000..=0xFFFF_FFFF => encode::<T, 4>(values),
        _ => encode::<T, 8>(values),
    }
}

/// Encodes the low `WIDTH` bytes of each value.
fn encode<T: Copy + Into<u64>, const WIDTH: usize>(values: &[T]) -> Bytes {
    let mut data = vec![0; values.len() * WIDTH];
    for (entry, &value) in data.as_chunks_mut::<WIDTH>().0.iter_mut().zip(values) {
        entry.copy_from_slice(&value.into().to_le_bytes()[..WIDTH]);
    }
    data.into()
}

/// Compares short texts without a call of `memcmp`, which would take longer than the comparison. With AVX-512, it takes longest for an empty
/// text, whose pointer dangles.
#[inline(always)]
pub(crate) fn is_same_text(one: &[u8], other: &[u8]) -> bool {
    one.len() == other.len()
        && match one.len() {
            0 => true,
            2..=3 => both_ends::<2>(one) == both_ends(other),
            4..=8 => both_ends::<4>(one) == both_ends(other),
            9..=16 => both_ends::<8>(one) == both_ends(other),
            17..=32 => both_ends::<16>(one) == both_ends(other),
            _ => one == other,
        }
}

/// Returns the first and the last `N` bytes; `None` unless they cover the text.
#[inline(always)]
pub(crate) fn both_ends<const N: usize>(text: &[u8]) -> Option<([u8; N], [u8; N])> {
    (text.len() <= 2 * N).then_some((*text.first_chunk()?, *text.last_chunk()?))
}

/// Appends a varint, as protobuf encodes it.
#[inline]
pub(crate) fn put_varint(value: u64, out: &mut Vec<u8>) {
    if value < 0x80 { out.push(value as u8) } else { prost::encoding::encode_varint(value, out) }
}

/// Reads a varint, and removes it from the input.
#[inline]
pub(crate) fn take_varint(input: &mut &[u8]) -> Option<u64> {
    let (value, rest) = match input.split_first() {
        // Most varints are lengths below 128.
        Some((&byte, rest)) if byte < 0x80 => (byte.into(), rest),
        _ => split_long_varint(input)?,
    };
    *input = rest;
    Some(value)
}

/// Not inlined, so that its callers are small enough for that.
#[inline(never)]
fn split_long_varint(mut input: &[u8]) -> Option<(u64, &[u8])> {
    Some((prost::encoding::decode_varint(&mut input).ok()?, input))
}

/// Returns the key that precedes an encoded field: its number and wire type.
pub(crate) const fn key(field: u64, wire_type: WireType) -> u64 {
    field << 3 | wire_type as u64
}

/// Reads a length-delimited field, and removes it from the input.
#[inline]
pub(crate) fn take_bytes<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(take_varint(input)?).ok()?;
    let (bytes, rest) = input.split_at_checked(length)?;
    *input = rest;
    Some(bytes)
}

/// Skips a field with a number above `last_field`. A known number with another wire type is an error.
pub(crate) fn skip(key: u64, last_field: u32, input: &mut &[u8]) -> Option<()> {
    let field = u32::try_from(key).ok()? >> 3;
    let wire_type = WireType::try_from(key & 7).ok()?;
    (field > last_field).then(|| skip_field(wire_type, field, input, DecodeContext::default()).ok())?
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn columns_read_back_in_every_width(
            shift in 0_u32..64,
            values in prop::collection::vec(any::<u64>(), 1..50),
        ) {
            let values: Vec<u64> = values.into_iter().map(|value| value >> shift).collect();
            let column = UintColumn::of(uint_column(&values), values.len()).unwrap();
            let mut decoded = Vec::new();
            column.read_into(values.len(), &mut decoded);
            prop_assert_eq!(Some(column.highest()), values.iter().copied().max());
            prop_assert_eq!(decoded, values);
        }
    }

    #[test]
    fn texts_differ_by_any_byte_and_by_their_length() {
        let text = [b'a'; 40];
        for len in 0..text.len() {
            assert!(is_same_text(&text[..len], &text[1..=len]) && !is_same_text(&text[..len], &text[..=len]));
            for at in 0..len {
                let mut other = text;
                other[at] = b'b';
                assert!(!is_same_text(&text[..len], &other[..len]), "{at} of {len}");
            }
        }
    }

    #[test]
    fn a_column_of_the_wrong_length_is_refused() {
        assert!(UintColumn::of(Bytes::from_static(&[1, 2, 3]), 2).is_none());
        assert!(UintColumn::of(Bytes::from_static(&[1, 2, 3]), 1).is_none());
        assert!(UintColumn::of(Bytes::from_static(&[1]), 0).is_none());
        assert!(UintColumn::of(Bytes::new(), 5).is_some());
    }

    #[test]
    fn ids_beyond_their_bound_are_refused() {
        let column = UintColumn::of(id_column(&[0, 3, 70_000]), 3).unwrap();
        let mut ids = Vec::new();
        assert!(column.read_ids(3, 70_001, &mut ids).is_some());
        assert_eq!(ids, [0, 3, 70_000]);
        assert!(column.read_ids(3, 70_000, &mut ids).is_none());
        let wide = UintColumn::of(uint_column(&[1 << 32]), 1).unwrap();
        assert!(wide.read_ids(1, u32::MAX, &mut ids).is_none());
    }
}
