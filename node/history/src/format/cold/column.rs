//! A number for each event of a slice, in either layout.
//!
//! An operation returns `None` if it meets malformed bytes. Positions ascend.

mod pack;
mod packed;
mod stripe;
#[cfg(test)]
mod tests;

pub(super) use pack::pack;
pub(super) use packed::PackedColumn;

use super::bitmap::Bitmap;
use super::numbers::Numbers;
use std::sync::Arc;

pub(super) enum Column {
    /// Small slices, copies of rare events, and zeros.
    Planes(Numbers),
    Packed(Arc<PackedColumn>),
}

impl Column {
    pub(super) fn are_zeros(&self) -> bool {
        matches!(self, Self::Planes(numbers) if numbers.are_zeros())
    }

    pub(super) fn to_wide(&self) -> Option<Vec<u64>> {
        match self {
            Self::Planes(numbers) => Some(numbers.to_wide()),
            Self::Packed(column) => column.unpack(|number| number),
        }
    }

    pub(super) fn to_narrow(&self) -> Option<Vec<u32>> {
        match self {
            Self::Planes(numbers) => numbers.to_narrow(),
            Self::Packed(column) => column.unpack(narrow),
        }
    }

    pub(super) fn gather(&self, positions: &[u32]) -> Option<Vec<u64>> {
        match self {
            Self::Planes(numbers) => Some(numbers.gather(positions)),
            Self::Packed(column) => column.gather(positions, |number| number),
        }
    }

    pub(super) fn gather_narrow(&self, positions: &[u32]) -> Option<Vec<u32>> {
        match self {
            Self::Planes(numbers) => numbers.gather_narrow(positions),
            Self::Packed(column) => column.gather(positions, narrow),
        }
    }

    /// Keeps the events that have one of the `wanted` keys, which ascend.
    pub(super) fn retain(&self, events: &mut Bitmap, wanted: &[u32], key_count: usize) -> Option<()> {
        match self {
            Self::Planes(numbers) => events.intersect(&numbers.find_all(wanted, key_count)?),
            Self::Packed(column) => column.retain(events, wanted, key_count)?,
        }
        Some(())
    }

    /// Counts the number 1 up to and including each position.
    pub(super) fn count_ones(&self, positions: &[u32]) -> Option<Vec<u32>> {
        match self {
            Self::Planes(numbers) => {
                let ones = numbers.find(1);
                let rank = ones.ranks();
                Some(positions.iter().map(|&at| rank(at + 1)).collect())
            }
            Self::Packed(column) => column.count_ones(positions),
        }
    }

    /// Keeps at least the events whose number differs from the one before.
    pub(super) fn retain_changes(&self, events: &mut Bitmap) -> Option<()> {
        match self {
            Self::Planes(numbers) => events.intersect(&numbers.changes()),
            Self::Packed(column) => column.retain_changes(events)?,
        }
        Some(())
    }
}

/// No key, bucket or visitor has the largest number, so readers refuse it.
fn narrow(number: u64) -> u32 {
    u32::try_from(number).unwrap_or(u32::MAX)
}
