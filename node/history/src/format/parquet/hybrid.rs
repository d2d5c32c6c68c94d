//! Hybrid encoding of Parquet: run-length encoding mixed with bit packing.

/// Appends `len` integers of `width` bits. Returns `None` if the input contains fewer.
pub(super) fn read(mut input: &[u8], width: u32, len: usize, out: &mut Vec<u32>) -> Option<()> {
    if width > 32 {
        return None;
    }
    let end = out.len().checked_add(len)?;
    out.reserve(len);
    while out.len() < end {
        let header = prost::encoding::decode_varint(&mut input).ok()?;
        let count = header >> 1;
        let left = end - out.len();
        if header & 1 == 1 {
            let packed = usize::try_from(count.checked_mul(u64::from(width))?).ok()?;
            let (packed, rest) = input.split_at_checked(packed)?;
            input = rest;
            unpack(packed, width, left.min(usize::try_from(count.checked_mul(8)?).ok()?), out);
        } else {
            let (value, rest) = input.split_at_checked(width.div_ceil(8) as usize)?;
            input = rest;
            let value = value.iter().rev().fold(0, |value, &byte| value << 8 | u32::from(byte));
            out.resize(out.len() + left.min(usize::try_from(count).ok()?), value);
        }
    }
    Some(())
}

fn unpack(packed: &[u8], width: u32, len: usize, out: &mut Vec<u32>) {
    let mask = (1_u64 << width) - 1;
    let mut done = 0;
    // Most columns have few values, so that a word has eight of them.
    if (1..=8).contains(&width) {
        for &word in packed.array_windows().step_by(width as usize).take(len / 8) {
            let word = u64::from_le_bytes(word);
            out.extend((0..8).map(|at| (word >> (at * width) & mask) as u32));
            done += 8;
        }
    }
    out.extend((done..len).map(|at| {
        let bit = at * width as usize;
        let tail = packed.get(bit / 8..).unwrap_or_default();
        // An integer has at most 32 bits and starts within a byte, so 8 bytes always contain it.
        let word = match tail.first_chunk::<8>() {
            Some(&word) => u64::from_le_bytes(word),
            None => tail.iter().rev().fold(0, |word, &byte| word << 8 | u64::from(byte)),
        };
        (word >> (bit % 8) & mask) as u32
    }));
}

/// Minimum length of a run of equal integers that is stored as a run. Shorter ones are packed.
const MIN_RUN: usize = 16;

/// Appends the encoding of integers of `width` bits.
pub(super) fn write<T: Copy + PartialEq + Into<u64>>(values: &[T], width: u32, out: &mut Vec<u8>) {
    // Packed integers come in groups of eight, so a run begins after a whole group.
    let mut packed_from = 0;
    let mut at = 0;
    while let Some(&value) = values.get(at) {
        let mut groups = values[at..].as_chunks::<MIN_RUN>().0.iter();
        if !groups.next().is_some_and(|group| are_all(group, value)) {
            at += 8;
            continue;
        }
        let mut run = MIN_RUN * (1 + groups.take_while(|group| are_all(group, value)).count());
        run += values[at + run..].iter().take_while(|&&other| other == value).count();
        write_packed(&values[packed_from..at], width, out);
        write_run(value.into(), run, width, out);
        at += run;
        packed_from = at;
    }
    write_packed(&values[packed_from..], width, out);
}

/// Compares without branches, so that the compiler uses vector instructions.
fn are_all<T: Copy + PartialEq>(group: &[T; MIN_RUN], value: T) -> bool {
    group.iter().fold(true, |are_equal, &other| are_equal & (other == value))
}

fn write_run(value: u64, len: usize, width: u32, out: &mut Vec<u8>) {
    prost::encoding::encode_varint((len as u64) << 1, out);
    out.extend(&value.to_le_bytes()[..width.div_ceil(8) as usize]);
}

fn write_packed<T: Copy + Into<u64>>(values: &[T], width: u32, out: &mut Vec<u8>) {
    if !values.is_empty() {
        prost::encoding::encode_varint((values.len().div_ceil(8) as u64) << 1 | 1, out);
        pack(values, values.len(), width, out);
    }
}

/// Appends integers of `width` bits, one directly after the other. Zeros follow up to `len` integers, and then up to a multiple of eight.
pub(super) fn pack<T: Copy + Into<u64>>(values: &[T], len: usize, width: u32, out: &mut Vec<u8>) {
    let start = out.len();
    let end = start + len.div_ceil(8) * width as usize;
    // The last word may reach beyond the end.
    out.resize(end + 8, 0);
    let words = out[start..].as_chunks_mut().0;
    match width {
        0 => {}
        1..=8 => pack_groups::<T, 8>(values, width, words),
        9..=16 => pack_groups::<T, 4>(values, width, words),
        17..=32 => pack_groups::<T, 2>(values, width, words),
        64 => {
            for (word, &value) in words.iter_mut().zip(values) {
                *word = value.into().to_le_bytes();
            }
        }
        _ => pack_groups::<T, 1>(values, width, words),
    }
    out.truncate(end);
}

/// Packs `N` integers at a time, which must fit into one word.
fn pack_groups<T: Copy + Into<u64>, const N: usize>(values: &[T], width: u32, words: &mut [[u8; 8]]) {
    let group_bits = width * N as u32;
    let (groups, rest) = values.as_chunks::<N>();
    let mut at = 0;
    let mut word = 0;
    let mut bits = 0;
    for group in groups {
        let group = join(group, width);
        word |= group << bits;
        bits += group_bits;
        if bits >= 64 {
            words[at] = word.to_le_bytes();
            at += 1;
            bits -= 64;
            word = group.unbounded_shr(group_bits - bits);
        }
    }
    let rest = join(rest, width);
    for (word, last) in words[at..].iter_mut().zip([word | rest << bits, rest.unbounded_shr(64 - bits)]) {
        *word = last.to_le_bytes();
    }
}

#[inline]
fn join<T: Copy + Into<u64>>(values: &[T], width: u32) -> u64 {
    values.iter().rfold(0, |joined, &value| joined << width | value.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use tidemark_model::data::frames::dictionary::mix;

    /// Encodes one bit at a time, as the format defines it.
    fn pack(values: &[u32], width: u32) -> Vec<u8> {
        let groups = values.len().div_ceil(8);
        let mut bytes = vec![0; groups * width as usize];
        for (at, value) in values.iter().enumerate() {
            for bit in (0..width).filter(|bit| value >> bit & 1 == 1) {
                let bit = at * width as usize + bit as usize;
                bytes[bit / 8] |= 1 << (bit % 8);
            }
        }
        let mut run = Vec::new();
        prost::encoding::encode_varint((groups as u64) << 1 | 1, &mut run);
        [run, bytes].concat()
    }

    #[test]
    fn each_bit_is_packed_into_its_place_at_every_width() {
        for width in 1..=64 {
            for len in 0..=33 {
                let values: Vec<u64> = (0..len).map(|at| mix(at as u64) >> (64 - width)).collect();
                let mut bytes = Vec::new();
                super::pack(&values, len, width as u32, &mut bytes);
                assert_eq!(bytes.len(), len.div_ceil(8) * width);
                for bit in 0..8 * bytes.len() {
                    let expected = values.get(bit / width).map_or(0, |value| value >> (bit % width) & 1);
                    assert_eq!(u64::from(bytes[bit / 8] >> (bit % 8) & 1), expected, "{len} of {width} bits");
                }
            }
        }
    }

    proptest! {
        #[test]
        fn runs_and_packed_bits_read_back(
            width in 0_u32..=32,
            values in prop::collection::vec(any::<u32>(), 1..100),
            run in 1_usize..300,
        ) {
            let values: Vec<u32> =
                values.into_iter().map(|value| if width == 0 { 0 } else { value >> (32 - width) }).collect();
            let mut bytes = Vec::new();
            prost::encoding::encode_varint((run as u64) << 1, &mut bytes);
            bytes.extend(&values[0].to_le_bytes()[..width.div_ceil(8) as usize]);
            bytes.extend(pack(&values, width));
            let mut out = Vec::new();
            prop_assert_eq!(read(&bytes, width, run + values.len(), &mut out), Some(()));
            prop_assert!(out[..run].iter().all(|&value| value == values[0]));
            prop_assert_eq!(&out[run..], &values[..]);
            // Bit-packed integers are padded to a multiple of eight.
            prop_assert_eq!(read(&bytes, width, run + values.len() + 8, &mut Vec::new()), None);
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..40), width in 0_u32..70, len in 0_usize..5000) {
            let mut out = Vec::new();
            _ = read(&bytes, width, len, &mut out);
            prop_assert!(out.len() <= len);
        }
    }

    proptest! {
        #[test]
        fn written_integers_read_back(
            width in 0_u32..=32,
            runs in prop::collection::vec((any::<u32>(), prop_oneof![1_usize..4, 1_usize..60]), 0..30),
        ) {
            let value = |value: u32| if width == 0 { 0 } else { value >> (32 - width) };
            let values: Vec<u32> =
                runs.into_iter().flat_map(|(seed, len)| std::iter::repeat_n(value(seed), len)).collect();
            let (mut bytes, mut out) = (Vec::new(), Vec::new());
            write(&values, width, &mut bytes);
            prop_assert_eq!(read(&bytes, width, values.len(), &mut out), Some(()));
            prop_assert_eq!(out, values);
        }
    }
}
