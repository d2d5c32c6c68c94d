//! The visitor and the time of each event, from which a [funnel](crate::query::stories::funnel) follows.
//!
//! The pages of one visitor are in different shards, so no node can tell their order. Unlike other measures, this one therefore grows with the
//! events. A query that has too many asks for one [part](VisitorPart) of the visitors at a time. No file stores it.

use crate::data::frames::dictionary::mix;
use std::fmt;
use std::num::NonZeroU32;

const VISITOR_BYTES: usize = size_of::<u64>();
const MOMENT_BYTES: usize = VISITOR_BYTES + size_of::<u32>();

/// One of several disjoint parts of all visitors.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct VisitorPart {
    index: u32,
    count: NonZeroU32,
}

impl VisitorPart {
    /// Returns this many parts, which together have each visitor once.
    pub fn divide(count: NonZeroU32) -> impl Iterator<Item = Self> + Send {
        (0..count.get()).map(move |index| Self { index, count })
    }

    /// Parses the name of a measure, like `moments(0/4)`.
    pub(crate) fn parse(name: &str) -> Option<Self> {
        let (index, count) = name.strip_prefix("moments(")?.strip_suffix(')')?.split_once('/')?;
        Some(Self { index: index.parse().ok()?, count: count.parse().ok()? })
    }

    fn includes(self, visitor: u64) -> bool {
        // Senders may give small numbers in place of hashes.
        visitor != 0 && ((mix(visitor) >> 32) * u64::from(self.count.get())) >> 32 == u64::from(self.index)
    }
}

impl fmt::Display for VisitorPart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "moments({}/{})", self.index, self.count)
    }
}

/// Events of one bucket, in any order. They have the same bytes in memory as on the wire.
#[derive(Clone, Debug, Default)]
pub struct Moments(Vec<[u8; MOMENT_BYTES]>);

impl Moments {
    /// Adds an event, if it has a visitor of this part. `offset_ms` is its time since the start of the bucket.
    #[inline]
    pub fn record(&mut self, part: VisitorPart, visitor: u64, offset_ms: u32) {
        if part.includes(visitor) {
            let mut moment = [0; MOMENT_BYTES];
            moment[..VISITOR_BYTES].copy_from_slice(&visitor.to_le_bytes());
            moment[VISITOR_BYTES..].copy_from_slice(&offset_ms.to_le_bytes());
            self.0.push(moment);
        }
    }

    /// Returns the size on the heap.
    #[inline]
    pub fn heap_bytes(&self) -> usize {
        self.0.capacity() * MOMENT_BYTES
    }

    pub(crate) fn count(&self) -> u64 {
        self.0.len() as u64
    }

    /// Returns the visitor and the offset of each event.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (u64, u32)> {
        self.0.iter().map(|&[visitor @ .., a, b, c, d]| {
            (u64::from_le_bytes(visitor), u32::from_le_bytes([a, b, c, d]))
        })
    }

    pub(crate) fn merge(&mut self, other: &Self) {
        self.0.extend_from_slice(&other.0);
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(self.0.as_flattened());
    }

    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let (moments, rest) = bytes.as_chunks();
        rest.is_empty().then(|| Self(moments.to_vec()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_parts_share_the_visitors_evenly_and_survive_the_wire() {
        let mut all = Vec::new();
        for part in VisitorPart::divide(NonZeroU32::new(4).unwrap()) {
            assert_eq!(VisitorPart::parse(&part.to_string()), Some(part));
            let mut moments = Moments::default();
            for visitor in 0..=1_000 {
                moments.record(part, visitor, 299_999);
            }
            assert!((200..300).contains(&moments.count()), "{}", moments.count());
            moments.encode(&mut all);
        }
        let mut decoded = Vec::from_iter(Moments::decode(&all).unwrap().iter());
        decoded.sort_unstable();
        assert_eq!(decoded, Vec::from_iter((1..=1_000).map(|visitor| (visitor, 299_999))));
        assert!(Moments::decode(&all[1..]).is_none());
        assert_eq!(VisitorPart::parse("moments(0/0)"), None);
    }
}
