//! A form of a sketch that is read without decompression, for files in which a query merges thousands of sketches.
//!
//! ```text
//! registers:  tag | four bits for each register | for each register of 15 or more, in their order: its value
//! ```
//!
//! Any other set has the form of [`Unique::encode`].

use super::{ENCODED_ANONYMOUS, MAX_RANK, REGISTERS, Unique};
use crate::data::wire::{put_varint, take_varint};

const ENCODED_HALF_BYTES: u64 = ENCODED_ANONYMOUS + 1;
/// One hash in 16,384 has this rank or a higher one.
const HIGH_RANK: u8 = 15;
const HALF: usize = REGISTERS / 2;

impl Unique {
    /// Appends the packed set.
    pub fn pack(&self, out: &mut Vec<u8>) {
        let Self::Registers(registers) = self else { return self.encode(out) };
        put_varint(ENCODED_HALF_BYTES, out);
        // A byte has a register of each half, so that both directions use vector instructions.
        let (first, second) = registers.split_at(HALF);
        out.extend(
            first.iter().zip(second).map(|(&low, &high)| low.min(HIGH_RANK) | high.min(HIGH_RANK) << 4),
        );
        out.extend(registers.iter().filter(|&&rank| rank >= HIGH_RANK));
    }

    /// Decodes the output of [`pack`](Self::pack); `None` if the input is malformed.
    pub fn unpack(input: &[u8]) -> Option<Self> {
        let mut rest = input;
        if take_varint(&mut rest)? != ENCODED_HALF_BYTES {
            return Self::decode(input);
        }
        let (pairs, mut high_ranks) = rest.split_at_checked(HALF)?;
        let mut registers = Vec::with_capacity(REGISTERS);
        registers.extend(pairs.iter().map(|pair| pair & HIGH_RANK));
        registers.extend(pairs.iter().map(|pair| pair >> 4));
        for at in Vec::from_iter(memchr::memchr_iter(HIGH_RANK, &registers)) {
            let rank = *high_ranks.split_off_first()?;
            registers[at] = (HIGH_RANK..=MAX_RANK as u8).contains(&rank).then_some(rank)?;
        }
        high_ranks.is_empty().then_some(Self::Registers(registers.into_boxed_slice().try_into().ok()?))
    }
}

#[cfg(test)]
mod tests {
    use super::super::EXACT_MAX;
    use super::*;
    use crate::data::frames::dictionary::mix;

    fn packed(set: &Unique) -> Vec<u8> {
        let mut bytes = Vec::new();
        set.pack(&mut bytes);
        bytes
    }

    fn set(hashes: impl Iterator<Item = u64>) -> Unique {
        let mut set = Unique::default();
        set.insert_all(&mut hashes.collect());
        set
    }

    #[test]
    fn sets_of_each_size_and_rank_come_back() {
        for len in [0, 1, EXACT_MAX as u64, EXACT_MAX as u64 + 1, 300_000] {
            let usual = set((0..len).map(mix));
            let each_rank = set((0..len).map(mix).chain((0..=50).map(|rank| rank << 58 | 1 << rank >> 1)));
            for set in [usual, each_rank] {
                assert_eq!(Unique::unpack(&packed(&set)), Some(set), "{len}");
            }
        }
    }

    #[test]
    fn missing_further_and_impossible_high_ranks_are_refused() {
        let bytes = packed(&set((0..9_000).map(mix).chain([u64::MAX << 50])));
        let (_, without_last) = bytes.split_last().unwrap();
        assert!(Unique::unpack(&bytes).is_some());
        for end in [&[][..], &[HIGH_RANK - 1], &[MAX_RANK as u8 + 1], &[HIGH_RANK, HIGH_RANK]] {
            assert_eq!(Unique::unpack(&[without_last, end].concat()), None, "{end:?}");
        }
    }
}
