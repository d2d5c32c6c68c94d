//! The list of a slice's visitors.
//!
//! ```text
//! chunk of a packed slice:  0 | the hash of each visitor, in eight bytes
//! ```
//!
//! Hashes do not compress, and a scan looks them up in any order, so they are read as they are stored. Any other chunk has numbers in planes.

use super::{NO_VISITOR, SectionReader};
use crate::format::SegmentError;
use crate::format::cold::codec::IN_PARTS;
use crate::format::cold::footer::{EventColumn, EventsPlace};
use bytes::Bytes;

/// Hash or pseudonym of each visitor. Cheap to clone.
#[derive(Clone, Default)]
pub(in crate::format::cold) struct VisitorList(Bytes);

impl VisitorList {
    /// Encodes the chunk of a packed slice.
    pub(in crate::format::cold) fn encode(hashes: &[u64]) -> Vec<u8> {
        [&[IN_PARTS], to_words(hashes).as_flattened()].concat()
    }

    pub(in crate::format::cold) fn to_vec(&self) -> Vec<u64> {
        self.0.as_chunks().0.iter().map(|&hash| u64::from_le_bytes(hash)).collect()
    }

    /// Returns the hash for each of these numbers of visitors, and 0 for the number 0.
    pub(in crate::format::cold) fn hashes(&self, numbers: &[u32]) -> Vec<u64> {
        let hashes = self.0.as_chunks().0;
        let listed = numbers.iter().map(|&number| hashes.get((number as usize).wrapping_sub(1)));
        listed.map(|hash| hash.map_or(0, |&hash| u64::from_le_bytes(hash))).collect()
    }
}

fn to_words(hashes: &[u64]) -> Vec<[u8; 8]> {
    hashes.iter().map(|hash| hash.to_le_bytes()).collect()
}

impl SectionReader {
    /// Returns the list of a slice, and keeps it for the next request.
    pub(in crate::format::cold) fn list(&mut self, place: &EventsPlace) -> Result<VisitorList, SegmentError> {
        if self.list.0 != place.list {
            let chunk = place.chunk(EventColumn::List);
            let bytes = if place.is_packed { self.bytes(chunk)? } else { Bytes::new() };
            let words = match bytes.strip_prefix(&[IN_PARTS]) {
                Some(words) if words.len() == place.list.range.len() * size_of::<u64>() => {
                    self.decoded_bytes += words.len() as u64;
                    bytes.slice_ref(words)
                }
                Some(_) => return Err(self.invalid(NO_VISITOR)),
                None => to_words(&self.numbers(chunk, &place.list)?.to_wide()).into_flattened().into(),
            };
            self.list = (place.list.clone(), VisitorList(words));
        }
        Ok(self.list.1.clone())
    }
}
