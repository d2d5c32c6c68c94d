//! Sets of events, with a bit for each.
//!
//! The operations have no branch for each event, because the processor could not predict it.

use std::ops::Range;

pub(super) const WORD: usize = u64::BITS as usize;

/// By byte: the positions of its set bits, and their number.
static SET_BITS: [([u32; 8], u8); 256] = {
    let mut table = [([0; 8], 0); 256];
    let mut byte = 0;
    while byte < table.len() {
        let (positions, count) = &mut table[byte];
        let mut rest = byte;
        while rest != 0 {
            positions[*count as usize] = rest.trailing_zeros();
            *count += 1;
            rest &= rest - 1;
        }
        byte += 1;
    }
    table
};

/// Set of the positions below a length. It also has a word for the position at that length.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Bitmap(Vec<u64>);

impl Bitmap {
    pub(super) fn empty(len: usize) -> Self {
        Self(vec![0; len / WORD + 1])
    }

    pub(super) fn full(len: usize) -> Self {
        let mut words = vec![u64::MAX; len / WORD + 1];
        words[len / WORD] = bits_below(len);
        Self(words)
    }

    /// Returns the positions of the values that pass. The compiler turns a comparison into vector instructions.
    pub(super) fn from_values<T: Copy>(values: &[T], passes: impl Fn(T) -> bool) -> Self {
        let (whole, rest) = values.as_chunks::<WORD>();
        let mut words = Vec::with_capacity(whole.len() + 1);
        words.extend(whole.iter().map(|values| pack_word(values, &passes)));
        words.push(pack_word(rest, &passes));
        Self(words)
    }

    /// The same for a test without vector instructions. Its results stay in a register: reading eight single bytes as a word stalls the processor.
    pub(super) fn from_lookups<T: Copy>(values: &[T], passes: impl Fn(T) -> bool) -> Self {
        let word =
            |values: &[T]| values.iter().rfold(0_u64, |word, &value| word << 1 | u64::from(passes(value)));
        let (whole, rest) = values.as_chunks::<WORD>();
        Self(whole.iter().map(|values| word(values)).chain([word(rest)]).collect())
    }

    pub(super) fn words(&self) -> &[u64] {
        &self.0
    }

    pub(super) fn words_mut(&mut self) -> &mut [u64] {
        &mut self.0
    }

    pub(super) fn set(&mut self, position: usize) {
        self.0[position / WORD] |= 1 << (position % WORD);
    }

    pub(super) fn contains(&self, position: usize) -> bool {
        self.0[position / WORD] >> (position % WORD) & 1 == 1
    }

    pub(super) fn insert(&mut self, positions: Range<usize>) {
        let first = positions.start / WORD;
        let last = positions.end / WORD;
        let mut bits = !bits_below(positions.start);
        for word in &mut self.0[first..last] {
            *word |= std::mem::replace(&mut bits, u64::MAX);
        }
        self.0[last] |= bits & bits_below(positions.end);
    }

    pub(super) fn intersect(&mut self, other: &Self) {
        for (word, other) in self.0.iter_mut().zip(&other.0) {
            *word &= other;
        }
    }

    pub(super) fn unite(&mut self, other: &Self) {
        for (word, other) in self.0.iter_mut().zip(&other.0) {
            *word |= other;
        }
    }

    pub(super) fn subtract(&mut self, other: &Self) {
        for (word, other) in self.0.iter_mut().zip(&other.0) {
            *word &= !other;
        }
    }

    /// Returns the members, and the other positions of their words, up to the length.
    pub(super) fn widened(&self, len: usize) -> Self {
        let mut wide = Self::full(len);
        for (wide, &word) in wide.0.iter_mut().zip(&self.0) {
            *wide = if word == 0 { 0 } else { *wide };
        }
        wide
    }

    /// Returns the members that do not follow another one.
    pub(super) fn firsts(&self) -> Self {
        let mut before = 0_u64;
        Self(
            self.0
                .iter()
                .map(|&word| word & !(word << 1 | std::mem::replace(&mut before, word) >> (WORD - 1)))
                .collect(),
        )
    }

    pub(super) fn heap_bytes(&self) -> usize {
        size_of_val(self.0.as_slice())
    }

    pub(super) fn count(&self) -> usize {
        let used = self.0.chunks(WORD).filter(|words| has_any(words));
        used.map(|words| words.iter().map(|word| word.count_ones() as usize).sum::<usize>()).sum()
    }

    /// Returns a function that counts the members below a position.
    pub(super) fn ranks(&self) -> impl Fn(u32) -> u32 {
        let mut before = vec![0; self.0.len()];
        let mut count = 0;
        // The events of a few pages leave nearly all words empty.
        for (before, words) in before.chunks_mut(WORD).zip(self.0.chunks(WORD)) {
            if has_any(words) {
                for (before, word) in before.iter_mut().zip(words) {
                    *before = count;
                    count += word.count_ones();
                }
            } else {
                before.fill(count);
            }
        }
        move |position| {
            let word = position as usize / WORD;
            before[word] + (self.0[word] & bits_below(position as usize)).count_ones()
        }
    }

    /// Returns the members, ascending.
    pub(super) fn positions(&self) -> Vec<u32> {
        // Each byte writes eight positions, and the next one overwrites those that are too many.
        let mut positions = vec![0; self.count() + 8];
        let mut len = 0;
        for (at, word) in self.0.iter().enumerate().filter(|(_, word)| **word != 0) {
            let mut first = (at * WORD) as u32;
            for byte in word.to_le_bytes() {
                let (bits, count) = &SET_BITS[usize::from(byte)];
                positions[len..][..8].copy_from_slice(&bits.map(|bit| first + bit));
                len += usize::from(*count);
                first += 8;
            }
        }
        positions.truncate(len);
        positions
    }
}

pub(super) fn has_any(words: &[u64]) -> bool {
    words.iter().fold(0, |bits, word| bits | word) != 0
}

/// Returns the bits that precede a position in its word.
const fn bits_below(position: usize) -> u64 {
    (1 << (position % WORD)) - 1
}

/// Returns a bit for each of at most 64 values.
#[inline(always)]
pub(super) fn pack_word<T: Copy>(values: &[T], passes: &impl Fn(T) -> bool) -> u64 {
    /// Moves the lowest bit of each byte into the highest byte.
    const GATHER: u64 = 0x0102_0408_1020_4080;
    let mut flags = [0_u8; WORD];
    for (flag, &value) in flags.iter_mut().zip(values) {
        *flag = u8::from(passes(value));
    }
    let eights = flags.as_chunks::<8>().0.iter();
    eights.rfold(0, |word, &flags| word << 8 | u64::from_le_bytes(flags).wrapping_mul(GATHER) >> 56)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn a_bitmap_is_a_list_of_flags(mut flags in prop::collection::vec(any::<bool>(), 0..200), start in 0..200_usize, more in 0..140_usize) {
            let len = flags.len();
            let mut bitmap = Bitmap::from_values(&flags, |flag| flag);
            let range = start.min(len)..(start + more).min(len);
            bitmap.insert(range.clone());
            flags[range].fill(true);
            let (members, others): (Vec<u32>, Vec<u32>) = (0..len as u32).partition(|&at| flags[at as usize]);
            prop_assert_eq!(&bitmap.positions(), &members);
            let rank = bitmap.ranks();
            for position in 0..=len as u32 {
                prop_assert_eq!(rank(position) as usize, members.partition_point(|&member| member < position));
            }
            let mut rest = Bitmap::full(len);
            rest.subtract(&bitmap);
            prop_assert_eq!(rest.positions(), others);
            rest.intersect(&bitmap);
            prop_assert_eq!(rest.count(), 0);
        }
    }
}
