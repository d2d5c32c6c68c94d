//! Memory that partials and answers will take, estimated before they exist.

use crate::data::frames::measure::MeasureColumn;
use crate::data::frames::measure::distribution::{Distribution, SAMPLES_MAX};
use crate::data::frames::measure::unique::EXACT_MAX;
use crate::data::wire::{UintColumn, take_varint};
use crate::query::Query;
use crate::query::partial::{MAX_PARTIAL_ROWS, PAGE_BYTES, Partial, READER_BYTES};
use tidemark_proto::v1;

/// A value of an answer, with room for its encoding.
pub const VALUE_BYTES: usize = size_of::<v1::Value>() + 12;
/// Overhead of a text or a sketch on the heap.
const BLOCK_BYTES: usize = 48;
const HISTOGRAM_BYTES: usize = 28 << 10;
const REGISTER_BYTES: usize = EXACT_MAX * size_of::<u64>();
/// Length of a time with its offset.
const TIME_BYTES: usize = 25;

/// Returns the size of a partial's row without texts and sketches, with its share of the index and of the buffers for sorting.
pub(in crate::query) fn row_bytes(groups: usize, measures: usize) -> usize {
    32 + 8 * groups + 16 * measures
}

/// Returns the size of a decoded partial. A histogram can take a thousand times its encoded size.
pub fn decoded_bytes(wire: &v1::Partial, query: &Query) -> usize {
    let rows = (wire.row_count as usize).min(MAX_PARTIAL_ROWS);
    let mut bytes = rows * row_bytes(wire.groups.len(), wire.measures.len());
    if let Some(list) = &wire.readers {
        bytes += list.readers.len() * READER_BYTES + size_of_val(list.rows.as_slice());
    }
    for set in &wire.page_sets {
        bytes += set.pages.len() * PAGE_BYTES + BLOCK_BYTES;
    }
    for value in wire.groups.iter().flat_map(|group| &group.values) {
        bytes += value.len() + BLOCK_BYTES;
    }
    for (encoded, column) in wire.measures.iter().zip(query.empty_columns()) {
        let sketch_bytes: fn(&[u8]) -> usize = match column {
            MeasureColumn::Integers(_) => continue,
            MeasureColumn::Uniques(_) => unique_bytes,
            MeasureColumn::Distributions(_) => distribution_bytes,
            MeasureColumn::Moments(..) => <[u8]>::len,
        };
        // Malformed columns are refused when they are decoded.
        let Some(encoded_lengths) = UintColumn::of(encoded.sketch_lengths.clone(), rows) else { continue };
        let mut lengths = Vec::new();
        encoded_lengths.read_into(rows, &mut lengths);
        let mut rest = &encoded.sketches[..];
        for length in lengths {
            let Some(sketch) = rest.split_off(..length as usize) else { break };
            bytes += sketch_bytes(sketch);
        }
    }
    bytes
}

fn unique_bytes(encoded: &[u8]) -> usize {
    match take_varint(&mut &*encoded) {
        None | Some(0 | 1) => 0,
        // Registers hold more than `EXACT_MAX` hashes, so shorter encodings have anonymous visitors instead.
        Some(tag) if tag > EXACT_MAX as u64 && encoded.len() > EXACT_MAX => REGISTER_BYTES + BLOCK_BYTES,
        Some(_) => (encoded.len() - 1).next_power_of_two() + BLOCK_BYTES,
    }
}

fn distribution_bytes(mut encoded: &[u8]) -> usize {
    match take_varint(&mut encoded) {
        None | Some(0..=3) => 0,
        // These are inline. The first list beyond them has room for 16.
        Some(4..=6) => BLOCK_BYTES,
        Some(tag) if tag > SAMPLES_MAX as u64 => HISTOGRAM_BYTES,
        Some(samples) => (samples as usize).next_power_of_two().max(16) * size_of::<u32>() + BLOCK_BYTES,
    }
}

/// Estimates what merged partials take beyond the sum of their sizes: samples of several partials may become a histogram.
pub fn growth_by_merging(partials: &[&Partial]) -> usize {
    let mut samples = 0;
    for column in partials.iter().flat_map(|partial| &partial.measures) {
        let MeasureColumn::Distributions(distributions) = column else { continue };
        for distribution in distributions {
            if let Distribution::Samples(values) = distribution
                && values.len() * partials.len() > SAMPLES_MAX
            {
                samples += SAMPLES_MAX.min(2 * values.len());
            }
        }
    }
    samples.div_ceil(SAMPLES_MAX) * HISTOGRAM_BYTES
}

/// Returns the size of an answer with `width` columns and these rows of the partial, with room for encoding it.
pub(super) fn answer_bytes(partial: &Partial, rows: &[u32], width: usize) -> usize {
    let mut texts = rows.len() * TIME_BYTES;
    for group in &partial.groups {
        texts += rows.iter().map(|&row| group.values.get(group.ids[row as usize]).len()).sum::<usize>();
    }
    // Encoders copy their output once.
    rows.len() * (size_of::<v1::Row>() + width * VALUE_BYTES) + 3 * texts
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::frames::dictionary::mix;
    use crate::data::frames::measure::unique::Unique;

    #[test]
    fn estimates_cover_decoded_sketches_of_every_form() {
        for count in [0, 1, 2, 3, 4, 7, 300, SAMPLES_MAX, SAMPLES_MAX + 1, EXACT_MAX, EXACT_MAX + 1, 20_000] {
            let mut set = Unique::default();
            let mut distribution = Distribution::default();
            for value in 0..count as u64 {
                set.insert(mix(value + 1));
                distribution.record(7);
            }
            let mut encoded = Vec::new();
            set.encode(&mut encoded);
            let bytes = Unique::decode(&encoded).unwrap().heap_bytes();
            assert!((bytes..=3 * bytes).contains(&unique_bytes(&encoded)), "{count}: {bytes}");
            encoded.clear();
            distribution.encode(&mut encoded);
            let bytes = Distribution::decode(&encoded).unwrap().heap_bytes();
            assert!((bytes..=3 * bytes).contains(&distribution_bytes(&encoded)), "{count}: {bytes}");
        }
    }
}
