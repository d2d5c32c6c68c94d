//! Checksum of a set of events, independent of their order and of their form.
//!
//! Owns: the hash of an event, and adding hashes up.
//! Does not own: comparing checksums (`tidemark-node` at a flush, `tidemark-history` when it reads a table).
//!
//! Stored tables record this checksum, so the function must never change.

use crate::data::block::{DecodedBlock, MAX_BLOCK_COLUMNS};
use crate::data::dictionary::{hash_text, mix};
use std::iter::Sum;
use std::ops::AddAssign;

/// Distinguish fields that could otherwise swap their contents.
const TIME: u64 = 0x243F_6A88_85A3_08D3;
const KIND: u64 = 0x1319_8A2E_0370_7344;
const VISITOR: u64 = 0xA409_3822_299F_31D0;
const PROPERTIES: u64 = 0x082E_FA98_EC4E_6C89;

/// Sum of the hashes of events. Each hash covers the page, time, kind, visitor, dimensions, values and properties.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct EventsChecksum(pub u64);

impl EventsChecksum {
    /// Returns the checksum of some events of a block.
    pub fn of(block: &DecodedBlock, events: impl Iterator<Item = u32>) -> Self {
        let mut dimension_names = [0; MAX_BLOCK_COLUMNS];
        for (hash, dimension) in dimension_names.iter_mut().zip(&block.dimensions) {
            *hash = mix(hash_text(&dimension.name));
        }
        let mut value_names = [0; MAX_BLOCK_COLUMNS];
        for (hash, value) in value_names.iter_mut().zip(&block.values) {
            *hash = hash_text(&value.name);
        }
        // A dimension with the empty text is not set.
        let unset = hash_text("");
        let hash_of = |event: u32| {
            let at = event as usize;
            let mut hash = block.pages[block.page[at] as usize].hash;
            hash ^= mix(block.time_ms[at] as u64 ^ TIME);
            hash ^= mix(block.text_hashes[block.kind[at] as usize] ^ KIND);
            hash ^= mix(block.visitor[at] ^ VISITOR);
            for (dimension, name) in block.dimensions.iter().zip(&dimension_names) {
                let text = block.text_hashes[dimension.ids[at] as usize];
                hash ^= if text == unset { 0 } else { mix(text ^ name) };
            }
            for (value, name) in block.values.iter().zip(&value_names) {
                let plus_one = value.plus_one[at];
                hash ^= if plus_one == 0 { 0 } else { mix(plus_one ^ name) };
            }
            let properties = block.properties.get(at);
            if !properties.is_empty() {
                hash ^= mix(hash_text(properties) ^ PROPERTIES);
            }
            Self(mix(hash))
        };
        events.map(hash_of).sum()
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
