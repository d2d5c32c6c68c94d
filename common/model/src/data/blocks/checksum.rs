//! Checksum of a set of events, independent of their order and of their form.
//!
//! Stored tables record this checksum, so the function must never change.

use crate::data::blocks::block::DecodedBlock;
use crate::data::frames::dictionary::{hash_text, mix};
use std::iter::Sum;
use std::ops::AddAssign;

/// Distinguish fields that could otherwise swap their contents.
const TIME: u64 = 0x243F_6A88_85A3_08D3;
const KIND: u64 = 0x1319_8A2E_0370_7344;
const VISITOR: u64 = 0xA409_3822_299F_31D0;
const PROPERTIES: u64 = 0x082E_FA98_EC4E_6C89;

/// Number of events that are hashed together, column by column.
const STEP: usize = 64;

/// Sum of the hashes of events. Each hash covers the page, time, kind, visitor, dimensions, values and properties.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EventsChecksum(pub u64);

impl EventsChecksum {
    /// Returns the checksum of some events of a block.
    pub fn of(block: &DecodedBlock, events: impl Iterator<Item = u32>) -> Self {
        Self::for_events(block, &events.collect::<Vec<_>>())
    }

    /// The same for a list of events.
    pub fn for_events(block: &DecodedBlock, events: &[u32]) -> Self {
        events.chunks(STEP).map(|events| Self::for_step(block, events)).sum()
    }

    fn for_step(block: &DecodedBlock, events: &[u32]) -> Self {
        let hashes = &mut [0; STEP][..events.len()];
        let texts = block.text_hashes.as_slice();
        add_column(hashes, events, &block.page, |page| block.pages[page as usize].hash);
        add_column(hashes, events, &block.time_ms, time_cell);
        add_column(hashes, events, &block.kind, |kind| kind_cell(texts[kind as usize]));
        add_column(hashes, events, &block.visitor, visitor_cell);
        for dimension in &block.dimensions {
            let cell = dimension_cell(&dimension.name);
            add_column(hashes, events, &dimension.ids, |id| cell(texts[id as usize]));
        }
        for value in &block.values {
            add_column(hashes, events, &value.plus_one, value_cell(&value.name));
        }
        if !block.properties.is_empty() {
            for (hash, &event) in hashes.iter_mut().zip(events) {
                *hash ^= properties_cell(block.properties.get(event as usize));
            }
        }
        Self::from_cells(hashes)
    }

    /// Returns the checksum of events, given for each the XOR of its page's hash and all its cells.
    pub(super) fn from_cells(events: &[u64]) -> Self {
        events.iter().map(|&cells| Self(mix(cells))).sum()
    }
}

pub(super) fn time_cell(time_ms: i64) -> u64 {
    mix(time_ms as u64 ^ TIME)
}

pub(super) fn kind_cell(text_hash: u64) -> u64 {
    mix(text_hash ^ KIND)
}

pub(super) fn visitor_cell(visitor: u64) -> u64 {
    mix(visitor ^ VISITOR)
}

/// Returns the function from the hash of a text to its cell. The empty text is not set, and its cell is 0.
pub fn dimension_cell(name: &str) -> impl Fn(u64) -> u64 + use<> {
    let name = mix(hash_text(name));
    let unset = hash_text("");
    move |text_hash| if text_hash == unset { 0 } else { mix(text_hash ^ name) }
}

/// Returns the function from a number plus one to its cell.
pub(super) fn value_cell(name: &str) -> impl Fn(u64) -> u64 + use<> {
    let name = hash_text(name);
    move |plus_one| if plus_one == 0 { 0 } else { mix(plus_one ^ name) }
}

pub(super) fn properties_cell(properties: &str) -> u64 {
    if properties.is_empty() { 0 } else { mix(hash_text(properties) ^ PROPERTIES) }
}

fn add_column<T: Copy>(hashes: &mut [u64], events: &[u32], column: &[T], hash_cell: impl Fn(T) -> u64) {
    for (hash, &event) in hashes.iter_mut().zip(events) {
        *hash ^= hash_cell(column[event as usize]);
    }
}

impl AddAssign for EventsChecksum {
    fn add_assign(&mut self, other: Self) {
        self.0 = self.0.wrapping_add(other.0);
    }
}

impl Sum for EventsChecksum {
    fn sum<I: Iterator<Item = Self>>(checksums: I) -> Self {
        Self(checksums.fold(0, |sum, checksum| sum.wrapping_add(checksum.0)))
    }
}
