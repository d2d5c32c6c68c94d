//! A packed column: scans read it as it is stored, and only the stripes that have selected events.
//!
//! ```text
//! column:  0 | for each stripe, as varints: its size, its sum, and its count of the number 1 | stripes | 8 bytes of padding
//! ```
//!
//! The visitor of an event depends on all events before it, and so does its bucket in a part of format 6. The sums and counts stand for those of earlier stripes.
//!
//! Large columns are packed instead of compressed, because decompression would take most of the time of a filtered query.

use super::stripe::{Marks, STRIPE, Stripe, mark};
use crate::format::cold::bitmap::{Bitmap, WORD, has_any};
use crate::format::cold::codec::IN_PARTS;
use bytes::Bytes;
use prost::encoding::decode_varint;
use std::ops::Range;

/// Positions in a stripe from which unpacking all of it is faster.
const MANY_POSITIONS: usize = STRIPE / 3;

/// Totals of the stripes before one.
#[derive(Clone, Copy, Default)]
struct Before {
    bytes: usize,
    sum: u64,
    ones: u32,
}

pub(in crate::format::cold) struct PackedColumn {
    len: usize,
    /// By stripe.
    before: Vec<Before>,
    stripes: Bytes,
}

impl PackedColumn {
    /// Parses a chunk of `len` numbers.
    pub(in crate::format::cold) fn parse(chunk: &Bytes, len: usize) -> Option<Self> {
        let mut rest = chunk.strip_prefix(&[IN_PARTS])?;
        let mut next = |most: u64| decode_varint(&mut rest).ok().filter(|&number| number <= most);
        let mut before = Vec::with_capacity(len.div_ceil(STRIPE));
        let mut all = Before::default();
        for _ in 0..len.div_ceil(STRIPE) {
            before.push(all);
            all.bytes += next((chunk.len() - all.bytes) as u64)? as usize;
            all.sum = all.sum.wrapping_add(next(u64::MAX)?);
            all.ones += next(STRIPE as u64)? as u32;
        }
        (all.bytes + size_of::<u64>() == rest.len()).then(|| Self {
            len,
            before,
            stripes: chunk.slice_ref(rest),
        })
    }

    pub(super) fn unpack<T>(&self, convert: impl Fn(u64) -> T) -> Option<Vec<T>> {
        let mut numbers = Vec::with_capacity(self.len);
        let mut scratch = [0; STRIPE];
        let mut reader = Stripe::empty();
        for stripe in 0..self.before.len() {
            reader.load(self.bytes_from(stripe))?.unpack(&mut scratch);
            let len = STRIPE.min(self.len - numbers.len());
            numbers.extend(scratch[..len].iter().map(|&number| convert(number)));
        }
        Some(numbers)
    }

    pub(super) fn gather<T>(&self, positions: &[u32], convert: impl Fn(u64) -> T + Copy) -> Option<Vec<T>> {
        let mut numbers = Vec::with_capacity(positions.len());
        let mut scratch = None;
        let mut reader = Stripe::empty();
        for (stripe, positions) in by_stripe(positions) {
            let stripe = reader.load(self.bytes_from(stripe))?;
            if positions.len() < MANY_POSITIONS || stripe.is_plain() {
                stripe.gather(positions, convert, &mut numbers);
            } else {
                let scratch = scratch.get_or_insert_with(|| Box::new([0_u64; STRIPE]));
                stripe.unpack(scratch);
                numbers.extend(positions.iter().map(|&at| convert(scratch[at as usize % STRIPE])));
            }
        }
        Some(numbers)
    }

    pub(super) fn retain(&self, events: &mut Bitmap, wanted: &[u32], key_count: usize) -> Option<()> {
        let mut is_wanted = vec![false; key_count];
        for &key in wanted {
            is_wanted[key as usize] = true;
        }
        let is_wanted = is_wanted.as_slice();
        let passes = move |key: u64| is_wanted.get(key as usize).copied().unwrap_or(false);
        let mut reader = Stripe::empty();
        for (stripe, events) in selected_stripes(events) {
            let stripe = reader.load(self.bytes_from(stripe))?;
            // The list has no frequent number, so it can stay unread if all wanted keys are frequent, or all others.
            let frequent = stripe.frequent();
            let distinct = (0..frequent.len()).filter(|&at| at == 0 || frequent[at] != frequent[0]);
            let count = |result: bool| distinct.clone().filter(|&at| passes(frequent[at]) == result).count();
            let others_pass = if count(true) == wanted.len() {
                Some(false)
            } else {
                (count(false) == key_count - wanted.len()).then_some(true)
            };
            stripe.retain(events, passes, others_pass);
        }
        Some(())
    }

    /// Counts some events by their keys.
    pub(in crate::format::cold) fn count(&self, events: &Bitmap, key_count: usize) -> Option<Vec<u32>> {
        let mut counts = vec![0; key_count];
        let mut reader = Stripe::empty();
        for (stripe, events) in events.words().chunks(WORD).enumerate().filter(|(_, words)| has_any(words)) {
            reader.load(self.bytes_from(stripe))?.count(events, &mut counts)?;
        }
        Some(counts)
    }

    pub(super) fn count_ones(&self, positions: &[u32]) -> Option<Vec<u32>> {
        let mut counts = Vec::with_capacity(positions.len());
        let mut reader = Stripe::empty();
        for (stripe, positions) in by_stripe(positions) {
            let before = self.before[stripe].ones;
            // The reports of a busy page have no new visitor. A search for one would read the whole list.
            if self.before.get(stripe + 1).is_some_and(|next| next.ones == before) {
                counts.resize(counts.len() + positions.len(), before);
                continue;
            }
            let stripe = reader.load(self.bytes_from(stripe))?;
            let mut ones = [u64::MAX; WORD];
            stripe.retain(&mut ones, |number| number == 1, stripe.frequent().contains(&1).then_some(false));
            let ones = Marks::new(ones);
            counts.extend(positions.iter().map(|&at| before + ones.through(at as usize % STRIPE) as u32));
        }
        Some(counts)
    }

    /// Returns the remainder of the sum up to and including each position.
    pub(in crate::format::cold) fn sums_modulo(&self, positions: &[u32], modulus: u32) -> Option<Vec<u32>> {
        let mut remainders = Vec::with_capacity(positions.len());
        let mut sums = [0; STRIPE];
        let mut reader = Stripe::empty();
        for (stripe, positions) in by_stripe(positions) {
            reader.load(self.bytes_from(stripe))?.unpack(&mut sums);
            let mut sum = self.before[stripe].sum;
            for number in &mut sums {
                sum = sum.wrapping_add(*number);
                *number = sum;
            }
            // A division is slow, and a busy page has many events before its sums pass the next multiple.
            let mut multiple = 0;
            remainders.extend(positions.iter().map(|&at| {
                let sum = sums[at as usize % STRIPE];
                if sum.wrapping_sub(multiple) >= u64::from(modulus) {
                    multiple = sum - sum % u64::from(modulus);
                }
                sum.wrapping_sub(multiple) as u32
            }));
        }
        Some(remainders)
    }

    /// Keeps the events whose [remainders](Self::sums_modulo) are in a range. Each number must be below the modulus.
    pub(in crate::format::cold) fn retain_sums(
        &self,
        events: &mut Bitmap,
        wanted: &Range<u32>,
        modulus: u32,
    ) -> Option<()> {
        let modulus = u64::from(modulus);
        let mut numbers = [0; STRIPE];
        let mut reader = Stripe::empty();
        for (stripe, events) in selected_stripes(events) {
            reader.load(self.bytes_from(stripe))?.unpack(&mut numbers);
            let numbers = &mut numbers[..STRIPE.min(self.len - stripe * STRIPE)];
            let mut sum = self.before[stripe].sum % modulus;
            for number in &mut *numbers {
                sum += Some(*number).filter(|&number| number < modulus)?;
                sum = sum.min(sum.wrapping_sub(modulus));
                *number = sum;
            }
            for (events, passing) in events
                .iter_mut()
                .zip(mark(numbers, |sum| (wanted.start <= sum as u32) & ((sum as u32) < wanted.end)))
            {
                *events &= passing;
            }
        }
        Some(())
    }

    pub(super) fn retain_changes(&self, events: &mut Bitmap) -> Option<()> {
        let mut scratch = [0; STRIPE];
        let mut reader = Stripe::empty();
        for (stripe, events) in selected_stripes(events) {
            for (events, starts) in
                events.iter_mut().zip(reader.load(self.bytes_from(stripe))?.run_starts(&mut scratch))
            {
                *events &= starts;
            }
        }
        Some(())
    }

    fn bytes_from(&self, stripe: usize) -> &[u8] {
        &self.stripes[self.before[stripe].bytes..]
    }
}

/// Divides ascending positions by their stripes.
fn by_stripe(mut positions: &[u32]) -> impl Iterator<Item = (usize, &[u32])> {
    std::iter::from_fn(move || {
        let stripe = *positions.first()? as usize / STRIPE;
        let count = positions.partition_point(|&at| at as usize / STRIPE == stripe);
        Some((stripe, positions.split_off(..count)?))
    })
}

/// Returns the stripes that have some of these events, with their words.
fn selected_stripes(events: &mut Bitmap) -> impl Iterator<Item = (usize, &mut [u64])> {
    events.words_mut().chunks_mut(WORD).enumerate().filter(|(_, words)| has_any(words))
}
