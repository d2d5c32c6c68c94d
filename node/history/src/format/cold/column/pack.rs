//! Writes packed columns.

use super::stripe::{GROUP, MAX_CODE_BITS, MAX_FREQUENT, RUNS, STRIPE, Words, mark, run_starts, set_bits};
use crate::format::cold::bitmap::{WORD, pack_word};
use crate::format::cold::codec::IN_PARTS;
use prost::encoding::encode_varint;
use std::cmp::Reverse;

/// One number in this many shows the frequent ones. A prime rarely meets a period of the events.
const SAMPLE_STEP: usize = 17;
/// Frequent numbers differ in their remainders by this.
const SLOTS: usize = 1_024;
/// Further bits that an entry of the list counts for, because scans read codes faster.
const LIST_PENALTY_BITS: usize = 4;
/// A wider number may not fit into the word at its first byte, so it takes a whole word.
const MAX_UNALIGNED_BITS: u32 = 56;

/// Encodes a column. Zeros alone take no bytes.
pub(in crate::format::cold) fn pack(numbers: &[u64]) -> Vec<u8> {
    if numbers.iter().all(|&number| number == 0) {
        return Vec::new();
    }
    let mut chunk = vec![IN_PARTS];
    let mut stripes = Vec::new();
    for numbers in numbers.chunks(STRIPE) {
        let start = stripes.len();
        write_stripe(numbers, &mut stripes);
        encode_varint((stripes.len() - start) as u64, &mut chunk);
        encode_varint(numbers.iter().copied().fold(0, u64::wrapping_add), &mut chunk);
        encode_varint(numbers.iter().filter(|&&number| number == 1).count() as u64, &mut chunk);
    }
    [chunk, stripes, vec![0; size_of::<u64>()]].concat()
}

/// The most frequent numbers of a stripe.
struct Ranking {
    /// Filled up with repeats of the first one, which no event refers to.
    frequent: [u64; MAX_FREQUENT],
    /// By event: the position of its number, or [`MAX_FREQUENT`].
    ranks: Vec<u8>,
}

impl Ranking {
    fn new(numbers: &[u64]) -> Self {
        let mut sample: Vec<u64> = numbers.iter().copied().step_by(SAMPLE_STEP).collect();
        sample.sort_unstable();
        let mut repeats: Vec<&[u64]> = sample.chunk_by(|a, b| a == b).collect();
        repeats.sort_by_key(|repeats| Reverse(repeats.len()));

        let mut frequent = [repeats[0][0]; MAX_FREQUENT];
        let mut slots = [MAX_FREQUENT as u8; SLOTS];
        let mut count = 0;
        for number in repeats.iter().map(|repeats| repeats[0]) {
            let slot = &mut slots[number as usize % SLOTS];
            if count < MAX_FREQUENT && usize::from(*slot) == MAX_FREQUENT {
                *slot = count as u8;
                frequent[count] = number;
                count += 1;
            }
        }
        let rank = |&number: &u64| {
            let rank = slots[number as usize % SLOTS];
            let is_frequent = frequent[usize::from(rank) % MAX_FREQUENT] == number;
            std::hint::select_unpredictable(is_frequent, rank, MAX_FREQUENT as u8)
        };
        Self { ranks: numbers.iter().map(rank).collect(), frequent }
    }

    /// Returns how many numbers get a code of this many bits.
    fn coded(&self, bits: usize) -> usize {
        (1 << bits) - usize::from(self.events_from(1 << bits) > 0)
    }

    /// Counts the events with this rank or a later one.
    fn events_from(&self, first: usize) -> usize {
        self.ranks.iter().map(|&rank| u16::from(rank >= first as u8)).sum::<u16>().into()
    }
}

fn write_stripe(numbers: &[u64], bytes: &mut Vec<u8>) {
    let entry_bits = width(numbers) as usize + LIST_PENALTY_BITS;
    let ranking = Ranking::new(numbers);
    let cost = |bits: usize| bits * numbers.len() + ranking.events_from(ranking.coded(bits)) * entry_bits;
    let bits = (0..=MAX_CODE_BITS).min_by_key(|&bits| cost(bits)).unwrap_or(0);
    let starts = run_starts(numbers);
    let stored_words = starts.iter().filter(|&&word| word != 0);
    let cost_of_runs: usize = stored_words.map(|word| WORD + word.count_ones() as usize * entry_bits).sum();

    if cost_of_runs < cost(bits) {
        bytes.extend([RUNS, 0]);
        write_bitmap(&starts, bytes);
        write_list(numbers, &starts, bytes);
        return;
    }
    let coded = ranking.coded(bits) as u8;
    bytes.extend([bits as u8, coded]);
    for &number in &ranking.frequent[..usize::from(coded)] {
        encode_varint(number, bytes);
    }
    for bit in 0..bits {
        write_bitmap(&mark(&ranking.ranks, |rank| rank.min(coded) & (1 << bit) != 0), bytes);
    }
    write_list(numbers, &mark(&ranking.ranks, |rank| rank >= coded), bytes);
}

fn write_bitmap(words: &Words, bytes: &mut Vec<u8>) {
    let present = pack_word(words, &|word: u64| word != 0);
    bytes.extend(present.to_le_bytes());
    for at in set_bits(present) {
        bytes.extend(words[at].to_le_bytes());
    }
}

fn write_list(numbers: &[u64], listed: &Words, bytes: &mut Vec<u8>) {
    let mut list = Vec::with_capacity(numbers.len());
    for (numbers, &word) in numbers.chunks(WORD).zip(listed) {
        list.extend(set_bits(word).map(|bit| numbers[bit]));
    }
    bytes.push(list.len().div_ceil(GROUP) as u8);
    bytes.extend(list.chunks(GROUP).map(|group| width(group) as u8));
    for group in list.chunks(GROUP) {
        let width = width(group);
        let mut pending = 0_u64;
        let mut filled = 0;
        for &number in group {
            pending |= number << filled;
            filled += width;
            if filled >= u64::BITS {
                bytes.extend(pending.to_le_bytes());
                filled -= u64::BITS;
                pending = number.unbounded_shr(width - filled);
            }
        }
        bytes.extend_from_slice(&pending.to_le_bytes()[..u32::div_ceil(filled, 8) as usize]);
    }
}

/// Returns the bits that each of these numbers takes in a list.
fn width(numbers: &[u64]) -> u32 {
    let bits = u64::BITS - numbers.iter().fold(0_u64, |bits, number| bits | number).leading_zeros();
    if bits > MAX_UNALIGNED_BITS { u64::BITS } else { bits }
}
