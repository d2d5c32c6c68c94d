//! Sketch of the distribution of a value.
//!
//! Percentiles are exact up to `SAMPLES_MAX` values. Beyond that they come from an HDR histogram, and are within `RELATIVE_ERROR`.
//!
//! Invariants:
//! * The result is a function of the multiset of recorded values. Order and the way of merging do not matter.
//! * Small multisets are small: three values need no heap memory, and a histogram exists only beyond `SAMPLES_MAX` values.
//! * Sum, count and largest value are exact at any size.
//!
//! Source: the High Dynamic Range histogram by G. Tene, in the `hdrhistogram` crate.

use crate::data::wire::{put_varint, take_varint};
use hdrhistogram::Histogram;
use smallvec::SmallVec;

/// Largest number of values that are stored individually.
pub const SAMPLES_MAX: usize = 512;
/// Largest recorded value. Larger values are recorded as this one.
pub const VALUE_MAX: u64 = u32::MAX as u64;
/// Largest relative error of a percentile: two significant digits.
pub const RELATIVE_ERROR: f64 = 0.01;
const SIGNIFICANT_DIGITS: u8 = 2;
/// Number of values that fit into the enum itself.
const FEW_MAX: usize = 3;
/// Number of values that fit into one heap block of 32 bytes, together with their count.
const INLINE_MAX: usize = 6;

/// Multiset of values.
#[derive(Debug, Default, PartialEq)]
pub enum Distribution {
    /// No value.
    #[default]
    Empty,
    /// 1 to 3 values, in the order of recording. Unused entries are 0.
    Few {
        /// Number of values.
        len: u8,
        /// The values.
        values: [u32; FEW_MAX],
    },
    /// 4 to [`SAMPLES_MAX`] values, in the order of recording.
    // Boxed to keep the enum at 16 bytes: a frame has one multiset per row, and nearly all of them have a single value.
    Samples(Box<SmallVec<u32, INLINE_MAX>>),
    /// More values, as a histogram.
    Histogram(Box<HistogramWithTotals>),
}

const _: () = assert!(size_of::<Distribution>() == 16);
const _: () = assert!(size_of::<SmallVec<u32, INLINE_MAX>>() == 32);

/// Histogram, with the exact numbers that it would round.
#[derive(Clone, Debug, PartialEq)]
pub struct HistogramWithTotals {
    histogram: Histogram<u64>,
    sum: u64,
    max: u32,
}

/// Implemented manually, because the `clone` of `SmallVec` copies one element at a time and allocates the next power of two.
impl Clone for Distribution {
    fn clone(&self) -> Self {
        match self {
            Self::Empty => Self::Empty,
            &Self::Few { len, values } => Self::Few { len, values },
            Self::Samples(samples) => Self::Samples(Box::new(SmallVec::from(samples.as_slice()))),
            Self::Histogram(buckets) => Self::Histogram(buckets.clone()),
        }
    }
}

impl Distribution {
    /// Adds a value. Values above [`VALUE_MAX`] count as `VALUE_MAX`.
    pub fn record(&mut self, value: u64) {
        let value = value.min(VALUE_MAX) as u32;
        match self {
            Self::Empty => *self = Self::Few { len: 1, values: [value, 0, 0] },
            Self::Few { len, values } if usize::from(*len) < FEW_MAX => {
                values[usize::from(*len)] = value;
                *len += 1;
            }
            Self::Few { values, .. } => {
                let mut samples = SmallVec::from(&values[..]);
                samples.push(value);
                *self = Self::Samples(Box::new(samples));
            }
            Self::Samples(samples) if samples.len() < SAMPLES_MAX => samples.push(value),
            Self::Samples(samples) => {
                let mut buckets = HistogramWithTotals::of(samples);
                buckets.record(value, 1);
                *self = Self::Histogram(Box::new(buckets));
            }
            Self::Histogram(buckets) => buckets.record(value, 1),
        }
    }

    /// Adds many values. This is faster than adding them one at a time.
    pub fn record_all(&mut self, values: Vec<u64>) {
        if self.samples().len() + values.len() <= SAMPLES_MAX {
            for value in values {
                self.record(value);
            }
            return;
        }
        if !self.is_estimated() {
            *self = Self::Histogram(Box::new(HistogramWithTotals::of(self.samples())));
        }
        if let Self::Histogram(buckets) = self {
            buckets.record_all(&values);
        }
    }

    /// Adds all values of `other`.
    pub fn merge(&mut self, other: &Self) {
        match (&mut *self, other) {
            (Self::Empty, _) => *self = other.clone(),
            (Self::Histogram(mine), Self::Histogram(theirs)) => mine.merge(theirs),
            (_, Self::Histogram(theirs)) => {
                let mut buckets = (**theirs).clone();
                for &value in self.samples() {
                    buckets.record(value, 1);
                }
                *self = Self::Histogram(Box::new(buckets));
            }
            (_, other) => {
                for &value in other.samples() {
                    self.record(u64::from(value));
                }
            }
        }
    }

    /// Returns the number of values.
    pub fn count(&self) -> u64 {
        match self {
            Self::Histogram(buckets) => buckets.histogram.len(),
            _ => self.samples().len() as u64,
        }
    }

    /// Returns a percentile: the smallest value that is not exceeded by at least the fraction `quantile` (0 to 1) of all values. `None` if there are
    /// no values.
    pub fn quantile(&self, quantile: f64) -> Option<u64> {
        match self {
            Self::Empty => None,
            Self::Few { len: 1, values: [only, ..] } => Some(u64::from(*only)),
            Self::Few { .. } | Self::Samples(_) => {
                let mut ascending = self.samples().to_vec();
                // In floats, 0.55 times 100 is a little more than 55.
                let rank = (quantile * ascending.len() as f64 - 1e-9).ceil() as usize;
                let at = rank.clamp(1, ascending.len()) - 1;
                let (_, value, _) = ascending.select_nth_unstable(at);
                Some(u64::from(*value))
            }
            Self::Histogram(buckets) => {
                let value = buckets.histogram.value_at_quantile(quantile);
                Some(value.min(u64::from(buckets.max)))
            }
        }
    }

    /// Returns the largest value.
    pub fn max(&self) -> Option<u64> {
        match self {
            Self::Histogram(buckets) => Some(u64::from(buckets.max)),
            _ => self.samples().iter().copied().max().map(u64::from),
        }
    }

    /// Returns the sum of all values.
    pub fn sum(&self) -> u64 {
        match self {
            Self::Histogram(buckets) => buckets.sum,
            _ => self.samples().iter().map(|&value| u64::from(value)).sum(),
        }
    }

    /// Returns the arithmetic mean.
    pub fn mean(&self) -> Option<f64> {
        match self {
            Self::Empty => None,
            _ => Some(self.sum() as f64 / self.count() as f64),
        }
    }

    /// Returns true if percentiles are estimated from a histogram.
    pub fn is_estimated(&self) -> bool {
        matches!(self, Self::Histogram(_))
    }

    /// Returns the size on the heap in bytes.
    pub fn heap_bytes(&self) -> usize {
        match self {
            Self::Empty | Self::Few { .. } => 0,
            Self::Samples(samples) => {
                let samples_bytes = if samples.spilled() { samples.capacity() * size_of::<u32>() } else { 0 };
                size_of_val(&**samples) + samples_bytes
            }
            Self::Histogram(buckets) => {
                size_of::<HistogramWithTotals>() + buckets.histogram.distinct_values() * size_of::<u64>()
            }
        }
    }

    /// Appends the encoded multiset. Equal multisets have equal bytes.
    ///
    /// There are two forms. Up to [`SAMPLES_MAX`] values: their number, and the distances between the ascending values, all as varints. Histogram:
    /// the tag 513, the sum, the largest value, and for each filled bucket of the histogram its distance to the previous one and its count, all as
    /// varints.
    pub fn encode(&self, out: &mut Vec<u8>) {
        let Self::Histogram(buckets) = self else {
            let mut ascending = self.samples().to_vec();
            ascending.sort_unstable();
            put_varint(ascending.len() as u64, out);
            let mut previous = 0;
            for value in ascending {
                put_varint(u64::from(value - previous), out);
                previous = value;
            }
            return;
        };
        put_varint(ENCODED_HISTOGRAM, out);
        put_varint(buckets.sum, out);
        put_varint(u64::from(buckets.max), out);
        let mut previous = 0;
        for bucket in buckets.histogram.iter_recorded() {
            // The end of the last histogram bucket can be above the largest value.
            let value = bucket.value_iterated_to().min(VALUE_MAX);
            put_varint(value - previous, out);
            put_varint(bucket.count_at_value(), out);
            previous = value;
        }
    }

    /// Decodes the output of [`encode`](Self::encode); `None` if the input is malformed.
    pub fn decode(mut input: &[u8]) -> Option<Self> {
        match take_varint(&mut input)? {
            ENCODED_HISTOGRAM => {
                HistogramWithTotals::decode(input).map(|buckets| Self::Histogram(Box::new(buckets)))
            }
            len if len <= SAMPLES_MAX as u64 => {
                let mut decoded = Self::Empty;
                let mut value = 0_u64;
                for _ in 0..len {
                    value =
                        value.checked_add(take_varint(&mut input)?).filter(|&value| value <= VALUE_MAX)?;
                    decoded.record(value);
                }
                input.is_empty().then_some(decoded)
            }
            _ => None,
        }
    }

    fn samples(&self) -> &[u32] {
        match self {
            Self::Few { len, values } => &values[..usize::from(*len)],
            Self::Samples(samples) => samples,
            Self::Empty | Self::Histogram(_) => &[],
        }
    }
}

const ENCODED_HISTOGRAM: u64 = SAMPLES_MAX as u64 + 1;

impl HistogramWithTotals {
    #[allow(clippy::expect_used)]
    fn new() -> Self {
        // All histograms have the same bounds, so that merging two of them is a plain loop.
        let histogram =
            Histogram::new_with_bounds(1, VALUE_MAX, SIGNIFICANT_DIGITS).expect("the bounds are constants");
        Self { histogram, sum: 0, max: 0 }
    }

    fn of(samples: &[u32]) -> Self {
        let mut buckets = Self::new();
        for &value in samples {
            buckets.record(value, 1);
        }
        buckets
    }

    fn record(&mut self, value: u32, count: u64) {
        self.histogram.saturating_record_n(u64::from(value), count);
        self.sum = self.sum.saturating_add(u64::from(value).saturating_mul(count));
        self.max = self.max.max(value);
    }

    /// Counts equal and nearly equal values first, so that the histogram records each of them once.
    fn record_all(&mut self, values: &[u64]) {
        // Values with the same length and the same first bits are in the same bucket of the histogram.
        const FIRST_BITS: u32 = 8;
        let mut counts = [0_u32; (u32::BITS as usize) << FIRST_BITS];
        for &value in values {
            let value = value.min(VALUE_MAX) as u32;
            let shift = (u32::BITS - value.leading_zeros()).saturating_sub(FIRST_BITS);
            counts[(shift << FIRST_BITS | value >> shift) as usize] += 1;
            self.sum = self.sum.saturating_add(u64::from(value));
            self.max = self.max.max(value);
        }
        for (at, &count) in (0_u32..).zip(&counts).filter(|(_, count)| **count > 0) {
            let value = u64::from(at & ((1 << FIRST_BITS) - 1)) << (at >> FIRST_BITS);
            self.histogram.saturating_record_n(value, count.into());
        }
    }

    #[allow(clippy::expect_used)]
    fn merge(&mut self, other: &Self) {
        self.histogram.add(&other.histogram).expect("all histograms have the same bounds");
        self.sum = self.sum.saturating_add(other.sum);
        self.max = self.max.max(other.max);
    }

    fn decode(mut input: &[u8]) -> Option<Self> {
        let mut buckets = Self::new();
        let sum = take_varint(&mut input)?;
        let max = u32::try_from(take_varint(&mut input)?).ok()?;
        let mut value = 0_u64;
        let mut total = 0_u64;
        while !input.is_empty() {
            value = value.checked_add(take_varint(&mut input)?).filter(|&value| value <= VALUE_MAX)?;
            let count = take_varint(&mut input)?;
            total = total.checked_add(count)?;
            buckets.record(value as u32, count);
        }
        buckets.sum = sum;
        buckets.max = max;
        (total > SAMPLES_MAX as u64).then_some(buckets)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn of(values: impl IntoIterator<Item = u64>) -> Distribution {
        let mut distribution = Distribution::default();
        for value in values {
            distribution.record(value);
        }
        distribution
    }

    fn bytes(distribution: &Distribution) -> Vec<u8> {
        let mut bytes = Vec::new();
        distribution.encode(&mut bytes);
        bytes
    }

    /// Computes the definition: the smallest value that is not exceeded by a fraction of all values.
    fn exact_quantile(values: &[u64], quantile: f64) -> u64 {
        let mut ascending = values.to_vec();
        ascending.sort_unstable();
        let rank = (quantile * ascending.len() as f64).ceil() as usize;
        ascending[rank.clamp(1, ascending.len()) - 1]
    }

    #[test]
    fn few_values_give_exact_percentiles() {
        let distribution = of(1..=100);
        assert_eq!(distribution.quantile(0.5), Some(50));
        assert_eq!(distribution.quantile(0.95), Some(95));
        assert_eq!(distribution.quantile(0.99), Some(99));
        assert_eq!(
            (distribution.max(), distribution.mean(), distribution.count()),
            (Some(100), Some(50.5), 100)
        );
        assert_eq!(of([]).quantile(0.5), None);
    }

    #[test]
    fn values_beyond_the_bounds_count_as_the_bound() {
        let distribution = of((0..600).map(|_| u64::MAX));
        assert_eq!((distribution.max(), distribution.quantile(0.5)), (Some(VALUE_MAX), Some(VALUE_MAX)));
        assert_eq!(Distribution::decode(&bytes(&distribution)), Some(distribution));
    }

    #[test]
    fn three_values_take_no_heap_memory_and_six_take_one_block() {
        assert_eq!([1, 2, 3, 4, 6].map(|len| of(0..len).heap_bytes()), [0, 0, 0, 32, 32]);
        assert!(of(0..7).heap_bytes() > 32);
        // A copy has no spare capacity.
        assert_eq!(of(0..257).clone().heap_bytes(), 32 + 257 * 4);
        assert!(!of(0..512).is_estimated());
        assert!(of(0..513).is_estimated());
    }

    #[test]
    fn malformed_bytes_are_refused() {
        for bytes in [
            &[][..],
            &[1],
            &[1, 0, 0],
            &[0x81, 4],
            &[0x81, 4, 0, 0],
            &[0x81, 4, 1, 1, 1, 1],
            &[0xFF, 0xFF, 3],
        ] {
            assert_eq!(Distribution::decode(bytes), None, "{bytes:?}");
        }
    }

    fn any_values() -> impl Strategy<Value = Vec<u64>> {
        (0_usize..1200, 0_u32..33).prop_flat_map(|(len, bits)| {
            prop::collection::vec(0..=(u64::from(u32::MAX) >> (32 - bits.min(32))), len)
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]
        #[test]
        fn percentiles_are_within_one_percent_of_the_value(values in any_values(), quantile in 0.0..1.0_f64) {
            prop_assume!(!values.is_empty());
            let exact = exact_quantile(&values, quantile);
            let estimate = of(values.iter().copied()).quantile(quantile).unwrap();
            // HDR histograms have a resolution of 1.
            prop_assert!(estimate.abs_diff(exact) as f64 <= (RELATIVE_ERROR * exact as f64).max(1.0), "{} for {}", estimate, exact);
        }

        #[test]
        fn merging_in_any_order_equals_recording_everything(a in any_values(), b in any_values(), c in any_values()) {
            let all = bytes(&of(a.iter().chain(&b).chain(&c).copied()));
            let (a, b, c) = (of(a), of(b), of(c));
            for order in [[&a, &b, &c], [&c, &a, &b], [&b, &c, &a]] {
                let mut merged = Distribution::default();
                for part in order { merged.merge(part); }
                prop_assert_eq!(&bytes(&merged), &all);
            }
            let mut right = b.clone();
            right.merge(&c);
            let mut left = a.clone();
            left.merge(&right);
            prop_assert_eq!(&bytes(&left), &all);
        }

        #[test]
        fn recording_at_once_equals_recording_one_at_a_time(a in any_values(), b in any_values()) {
            let mut at_once = of(a.iter().copied());
            at_once.record_all(b.clone());
            prop_assert_eq!(bytes(&at_once), bytes(&of(a.into_iter().chain(b))));
        }

        #[test]
        fn multisets_read_back_as_written(values in any_values()) {
            let distribution = of(values);
            let decoded = Distribution::decode(&bytes(&distribution)).unwrap();
            prop_assert_eq!(bytes(&decoded), bytes(&distribution));
            prop_assert_eq!(decoded.mean(), distribution.mean());
        }

        #[test]
        fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..64)) {
            if let Some(distribution) = Distribution::decode(&bytes) {
                distribution.quantile(0.5);
            }
        }
    }

    #[test]
    fn each_percentile_of_a_hundred_values_is_its_own() {
        let mut distribution = Distribution::default();
        distribution.record_all((1..=100).collect());
        for percent in 1..=99_u8 {
            assert_eq!(distribution.quantile(f64::from(percent) / 100.0), Some(percent.into()));
        }
    }
}
