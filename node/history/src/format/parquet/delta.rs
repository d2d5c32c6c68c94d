//! Delta encoding of Parquet (`DELTA_BINARY_PACKED`).

use super::hybrid::pack;

/// Appends `len` integers. Returns the remaining input, or `None` if the input does not contain exactly `len` integers.
pub(super) fn read<'a>(mut input: &'a [u8], len: usize, out: &mut Vec<u64>) -> Option<&'a [u8]> {
    let block = usize::try_from(varint(&mut input)?).ok()?;
    let parts = usize::try_from(varint(&mut input)?).ok()?;
    let total = varint(&mut input)?;
    let first = zigzag(&mut input)?;
    let part = block.checked_div(parts)?;
    if u64::try_from(len) != Ok(total) || part == 0 || part % 8 != 0 || parts > MAX_PARTS {
        return None;
    }
    if len == 0 {
        return Some(input);
    }
    let end = out.len().checked_add(len)?;
    out.reserve(len);
    out.push(first);
    while out.len() < end {
        let least = zigzag(&mut input)?;
        let (widths, rest) = input.split_at_checked(parts)?;
        input = rest;
        for &width in widths {
            if out.len() == end {
                // The rest of the block is absent.
                break;
            }
            let bytes = (part / 8).checked_mul(usize::from(width))?;
            let rest = input.get(bytes..)?;
            // With the bytes after the part, its last integers are read as whole words, too.
            add_up(input, u32::from(width), part.min(end - out.len()), least, out)?;
            input = rest;
        }
    }
    Some(input)
}

/// Maximum number of parts in a block. Writers use 4.
const MAX_PARTS: usize = 1024;

fn add_up(packed: &[u8], width: u32, len: usize, least: u64, out: &mut Vec<u64>) -> Option<()> {
    if width > 64 {
        return None;
    }
    let mask = if width == 64 { u64::MAX } else { (1 << width) - 1 };
    let mut last = *out.last()?;
    out.extend((0..len).map(move |at| {
        let bit = at * width as usize;
        let tail = packed.get(bit / 8..).unwrap_or_default();
        // An integer has at most 64 bits and starts within a byte, so 16 bytes always contain it.
        let word = match tail.first_chunk::<16>() {
            Some(&word) => u128::from_le_bytes(word),
            None => tail.iter().rev().fold(0, |word, &byte| word << 8 | u128::from(byte)),
        };
        let difference = (word >> (bit % 8)) as u64 & mask;
        last = last.wrapping_add(least).wrapping_add(difference);
        last
    }));
    Some(())
}

fn varint(input: &mut &[u8]) -> Option<u64> {
    prost::encoding::decode_varint(input).ok()
}

fn zigzag(input: &mut &[u8]) -> Option<u64> {
    let value = varint(input)?;
    Some(value >> 1 ^ (value & 1).wrapping_neg())
}

/// Number of integers in a written block, and in each of its parts.
const BLOCK: usize = 128;
const PART: usize = 32;

pub(super) fn write(values: &[u64], out: &mut Vec<u8>) {
    let first = values.first().copied().unwrap_or_default();
    for number in [BLOCK as u64, (BLOCK / PART) as u64, values.len() as u64, to_zigzag(first)] {
        prost::encoding::encode_varint(number, out);
    }
    let mut differences = [0; BLOCK];
    for (block, previous) in values.get(1..).unwrap_or_default().chunks(BLOCK).zip(values.chunks(BLOCK)) {
        let mut least = i64::MAX;
        for ((difference, &value), &before) in differences.iter_mut().zip(block).zip(previous) {
            *difference = value.wrapping_sub(before);
            least = least.min(*difference as i64);
        }
        prost::encoding::encode_varint(to_zigzag(least as u64), out);
        let widths_at = out.len();
        out.extend([0; BLOCK / PART]);
        for (at, part) in differences[..block.len()].chunks_mut(PART).enumerate() {
            for difference in part.iter_mut() {
                *difference = difference.wrapping_sub(least as u64);
            }
            let width = u64::BITS - part.iter().fold(0, |all, &difference| all | difference).leading_zeros();
            out[widths_at + at] = width as u8;
            // A part is always whole.
            pack(part, PART, width, out);
        }
    }
}

fn to_zigzag(value: u64) -> u64 {
    value << 1 ^ ((value as i64 >> 63) as u64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Encodes blocks of 8 integers in one part, with 64 bits each.
    fn pack_whole(values: &[u64]) -> Vec<u8> {
        let mut bytes = Vec::new();
        let zigzag = |value: u64| value << 1 ^ ((value as i64 >> 63) as u64);
        let first = values.first().copied().unwrap_or_default();
        for number in [8, 1, values.len() as u64, zigzag(first)] {
            prost::encoding::encode_varint(number, &mut bytes);
        }
        let differences: Vec<u64> = values.windows(2).map(|pair| pair[1].wrapping_sub(pair[0])).collect();
        for block in differences.chunks(8) {
            prost::encoding::encode_varint(zigzag(7), &mut bytes);
            bytes.push(64);
            let padded =
                block.iter().map(|difference| difference.wrapping_sub(7)).chain(std::iter::repeat(0));
            for difference in padded.take(8) {
                bytes.extend(difference.to_le_bytes());
            }
        }
        bytes
    }

    proptest! {
        #[test]
        fn differences_add_up_to_the_numbers(values in prop::collection::vec(any::<u64>(), 0..40)) {
            let bytes = [pack_whole(&values), vec![1, 2, 3]].concat();
            let mut out = Vec::new();
            prop_assert_eq!(read(&bytes, values.len(), &mut out), Some(&[1, 2, 3][..]));
            prop_assert_eq!(out, values);
        }

        #[test]
        fn written_integers_read_back(
            parts in prop::collection::vec((0_u32..64, prop::collection::vec(any::<u64>(), 0..90)), 0..8),
        ) {
            let values: Vec<u64> =
                parts.into_iter().flat_map(|(shift, part)| part.into_iter().map(move |value| value >> shift)).collect();
            let (mut bytes, mut out) = (Vec::new(), Vec::new());
            write(&values, &mut bytes);
            bytes.push(7);
            prop_assert_eq!(read(&bytes, values.len(), &mut out), Some(&[7][..]));
            prop_assert_eq!(out, values);
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..60), len in 0_usize..300) {
            _ = read(&bytes, len, &mut Vec::new());
        }
    }
}
