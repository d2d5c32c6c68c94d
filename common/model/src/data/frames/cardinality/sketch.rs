//! Census of the values of a dimension.
//!
//! Owns: the first values of a set, merging them, their encoding, and the choice that follows from them.
//! Does not own: applying the choice (`cardinality`).
//!
//! A sketch has the first values in two orders. The order by lateness decides. The order by hash makes the result short, as a cutoff with few
//! exceptions, and is the only one that members up to 0.4.0 know.

use super::KeptValues;
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use tidemark_proto::v1;

/// Sketch of the first values of a set, merged over several shards.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct BottomKSketch {
    hashes: BTreeSet<u64>,
    /// Not set while all values are on time, so that both orders are the same.
    earliest: Option<EarliestValues>,
    /// True if hashes alone decide.
    ignores_lateness: bool,
}

/// Values with the lateness of their first event.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct EarliestValues {
    /// Lateness and hash.
    ordered: BTreeSet<(u64, u64)>,
    lateness_by_hash: BTreeMap<u64, u64>,
}

impl EarliestValues {
    fn new(values: impl Iterator<Item = (u64, u64)>) -> Self {
        let mut earliest = Self::default();
        earliest.extend(values);
        earliest
    }

    fn extend(&mut self, values: impl Iterator<Item = (u64, u64)>) {
        for (lateness, hash) in values {
            let least = self.lateness_by_hash.entry(hash).or_insert(u64::MAX);
            if lateness < *least {
                self.ordered.remove(&(*least, hash));
                self.ordered.insert((lateness, hash));
                *least = lateness;
            }
        }
    }

    fn truncate(&mut self, len: usize) {
        while self.ordered.len() > len
            && let Some((_, hash)) = self.ordered.pop_last()
        {
            self.lateness_by_hash.remove(&hash);
        }
    }
}

impl BottomKSketch {
    /// Returns the approximate size on the heap in bytes.
    pub fn heap_bytes(&self) -> usize {
        let earliest = self.earliest.as_ref().map_or(0, |earliest| earliest.ordered.len());
        // Trees are about half full.
        2 * (self.hashes.len() + 4 * earliest) * size_of::<u64>()
    }

    /// Largest size of a value in a [census](Self::to_census).
    pub const BYTES_PER_VALUE: u64 = 24;

    pub(super) fn on_time(hashes: BTreeSet<u64>) -> Self {
        Self { hashes, ..Self::default() }
    }

    /// Sets the lateness of the values, from the lateness and the hash of each event.
    pub(crate) fn with_lateness(self, events: impl Iterator<Item = (u64, u64)>) -> Self {
        let mut earliest = EarliestValues::new(events);
        earliest.truncate(self.hashes.len());
        Self { earliest: Some(earliest), ..self }
    }

    /// Adds the values of another part.
    pub fn merge(&mut self, other: &Self, limit: u32) {
        let len = limit as usize + 1;
        if self.earliest.is_some() || other.earliest.is_some() {
            let mine = self
                .earliest
                .get_or_insert_with(|| EarliestValues::new(self.hashes.iter().map(|&hash| (0, hash))));
            match &other.earliest {
                Some(theirs) => mine.extend(theirs.ordered.iter().copied()),
                None => mine.extend(other.hashes.iter().map(|&hash| (0, hash))),
            }
            mine.truncate(len);
        }
        self.ignores_lateness |= other.ignores_lateness;
        self.hashes.extend(&other.hashes);
        while self.hashes.len() > len {
            self.hashes.pop_last();
        }
    }

    /// Returns the largest hash that keeps its name in the order by hash, if there are more values than `limit`.
    pub fn max_kept_hash(&self, limit: u32) -> Option<u64> {
        match limit.checked_sub(1) {
            _ if self.hashes.len() <= limit as usize => None,
            Some(last_kept) => self.hashes.iter().nth(last_kept as usize).copied(),
            None => Some(0),
        }
    }

    /// Returns the values that keep their names, if there are more than `limit`.
    pub fn kept_values(&self, dimension: &str, limit: u32) -> Option<KeptValues> {
        let max_kept_hash = self.max_kept_hash(limit)?;
        let Some(earliest) = self.earliest.as_ref().filter(|_| !self.ignores_lateness) else {
            return Some(KeptValues::new(dimension, max_kept_hash, []));
        };
        let smallest: BTreeSet<u64> = self.hashes.iter().take(limit as usize).copied().collect();
        let kept: BTreeSet<u64> =
            earliest.ordered.iter().take(limit as usize).map(|&(_, hash)| hash).collect();
        Some(KeptValues::new(dimension, max_kept_hash, kept.symmetric_difference(&smallest).copied()))
    }

    /// Encodes the smallest hashes, in 8 bytes each, ascending.
    pub fn to_wire(&self) -> Bytes {
        self.hashes.iter().flat_map(|hash| hash.to_le_bytes()).collect()
    }

    /// Decodes the output of [`to_wire`](Self::to_wire); `None` if the length is not a multiple of 8.
    pub fn from_wire(bytes: &[u8]) -> Option<Self> {
        Some(Self::on_time(read_numbers(bytes)?.into_iter().collect()))
    }

    /// Encodes the whole sketch.
    pub fn to_census(&self, dimension: v1::DimensionOfBucket) -> v1::Census {
        let values = self.earliest.iter().flat_map(|earliest| &earliest.ordered);
        let earliest = values.flat_map(|&(lateness, hash)| [lateness, hash]).flat_map(u64::to_le_bytes);
        v1::Census { of: Some(dimension), hashes: self.to_wire(), earliest: Some(earliest.collect()) }
    }

    /// Decodes the census of a node; `None` if it is malformed.
    pub fn from_census(census: &v1::Census) -> Option<Self> {
        let numbers = read_numbers(census.earliest.as_deref().unwrap_or_default())?;
        let (values, []) = numbers.as_chunks::<2>() else { return None };
        let earliest = EarliestValues::new(values.iter().map(|&[lateness, hash]| (lateness, hash)));
        Some(Self {
            earliest: (!values.is_empty()).then_some(earliest),
            // Such a node would ignore exceptions, and a value must have one name on all nodes.
            ignores_lateness: census.earliest.is_none(),
            ..Self::from_wire(&census.hashes)?
        })
    }
}

fn read_numbers(bytes: &[u8]) -> Option<Vec<u64>> {
    let (numbers, rest) = bytes.as_chunks::<8>();
    rest.is_empty().then(|| numbers.iter().map(|&number| u64::from_le_bytes(number)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn hashes_alone_decide_while_a_node_of_an_earlier_release_takes_part() {
        let late = BottomKSketch::on_time([1, 2].into()).with_lateness([(7, 1), (5, 2)].into_iter());
        let current = BottomKSketch::on_time([9].into()).to_census(v1::DimensionOfBucket::default());
        let earlier = v1::Census { earliest: None, ..current.clone() };
        for (census, exceptions) in [(current, vec![1, 9]), (earlier, vec![])] {
            let mut union =
                BottomKSketch::from_census(&late.to_census(v1::DimensionOfBucket::default())).unwrap();
            union.merge(&BottomKSketch::from_census(&census).unwrap(), 2);
            let kept = union.kept_values("author", 2).unwrap();
            assert_eq!((kept.max_kept_hash(), kept.exceptions().collect::<Vec<_>>()), (2, exceptions));
            assert!(union.kept_values("author", 3).is_none());
        }
    }

    #[test]
    fn a_census_with_half_a_value_is_malformed() {
        let census = v1::Census { earliest: Some(vec![0; 24].into()), ..v1::Census::default() };
        assert_eq!(BottomKSketch::from_census(&census), None);
    }
}
