//! Sets of blocks: the coverage of a frame, commit or shard.
//!
//! Equal sets are equal values.

mod seq_set;

use crate::data::blocks::block::{BlockId, ProducerId};
use crate::data::blocks::sharding::ShardId;
use crate::data::frames::dictionary::mix;
use crate::data::wire::{take_bytes, take_varint};
use prost::Message as _;
use seq_set::SeqSet;
use std::collections::HashMap;
use std::hash::{BuildHasherDefault, Hasher};
use tidemark_proto::v1;

/// Set of blocks of one shard, by producer and sequence number.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Coverage {
    producers: HashMap<ProducerId, SeqSet, BuildHasherDefault<ProducerHasher>>,
}

/// Each block is looked up in several coverages, and producer ids are random already.
#[derive(Default)]
struct ProducerHasher(u64);

impl Hasher for ProducerHasher {
    fn write(&mut self, id: &[u8]) {
        self.0 = id.as_chunks().0.iter().fold(self.0, |hash, &half| mix(hash ^ u64::from_le_bytes(half)));
    }

    fn finish(&self) -> u64 {
        self.0
    }
}

impl Coverage {
    /// Adds a block. Returns false if it was covered already.
    pub fn insert(&mut self, producer: ProducerId, seq: u64) -> bool {
        self.producers.entry(producer).or_default().insert(seq)
    }

    /// Adds all blocks that a producer can have.
    pub fn insert_all(&mut self, producer: ProducerId) {
        let mut all = SeqSet::default();
        all.append(0, u64::MAX);
        self.producers.insert(producer, all);
    }

    /// Returns the sequence numbers of a producer, ascending.
    pub(crate) fn seqs(&self, producer: ProducerId) -> impl Iterator<Item = u64> {
        self.producers
            .get(&producer)
            .into_iter()
            .flat_map(SeqSet::ranges)
            .flat_map(|(start, end)| start..=end)
    }

    /// Returns true if the block is covered.
    pub fn contains(&self, producer: ProducerId, seq: u64) -> bool {
        self.producers.get(&producer).is_some_and(|seqs| seqs.contains(seq))
    }

    /// Returns the producers that have blocks, in any order.
    pub fn producers(&self) -> impl Iterator<Item = ProducerId> {
        self.producers.keys().copied()
    }

    /// Returns the number of covered blocks.
    pub fn len(&self) -> u64 {
        self.producers.values().map(SeqSet::len).fold(0, u64::saturating_add)
    }

    /// Returns true if no block is covered.
    pub fn is_empty(&self) -> bool {
        self.producers.is_empty()
    }

    /// Adds all blocks of `other`.
    pub fn merge(&mut self, other: &Self) {
        for (producer, theirs) in &other.producers {
            let mine = self.producers.entry(*producer).or_default();
            *mine = mine.union(theirs);
        }
    }

    /// Returns true if all blocks of `other` are covered.
    pub fn includes(&self, other: &Self) -> bool {
        other
            .producers
            .iter()
            .all(|(producer, theirs)| self.producers.get(producer).is_some_and(|mine| mine.includes(theirs)))
    }

    /// Returns true if no block of `other` is covered.
    pub fn is_disjoint(&self, other: &Self) -> bool {
        self.producers.iter().all(|(producer, mine)| {
            other.producers.get(producer).is_none_or(|theirs| mine.is_disjoint(theirs))
        })
    }

    /// Returns the blocks of this coverage that `other` lacks.
    #[must_use]
    pub fn without(&self, other: &Self) -> Self {
        let left = self.producers.iter().filter_map(|(producer, mine)| {
            let left = match other.producers.get(producer) {
                Some(theirs) => mine.without(theirs),
                None => mine.clone(),
            };
            (!left.is_empty()).then_some((*producer, left))
        });
        Self { producers: left.collect() }
    }

    /// Removes the blocks of `other`. Unlike [`without`](Self::without), it does not visit the other producers.
    pub fn subtract(&mut self, other: &Self) {
        for (producer, theirs) in &other.producers {
            let Some(mine) = self.producers.get_mut(producer) else { continue };
            *mine = mine.without(theirs);
            if mine.is_empty() {
                self.producers.remove(producer);
            }
        }
        self.producers.shrink_to(2 * self.producers.len());
    }

    /// Returns the blocks that both cover.
    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        self.without(&self.without(other))
    }

    /// Returns the blocks of producers for which `is_first` is true, and the remaining blocks.
    pub fn partition(&self, is_first: impl Fn(ProducerId) -> bool) -> (Self, Self) {
        let all = self.producers.iter().map(|(&producer, seqs)| (producer, seqs.clone()));
        let (first, others) = all.partition(|(producer, _)| is_first(*producer));
        (Self { producers: first }, Self { producers: others })
    }

    /// Encodes the coverage for the wire. Equal sets have equal bytes.
    pub fn to_wire(&self) -> v1::Coverage {
        let mut producers: Vec<_> = self.producers.iter().collect();
        producers.sort_unstable_by_key(|&(&producer, _)| producer);
        let producers = producers.into_iter().map(|(producer, seqs)| v1::ProducerCoverage {
            producer: producer.to_wire(),
            ranges: to_wire(seqs),
        });
        v1::Coverage { producers: producers.collect() }
    }

    /// Encodes the coverage for the wire, with the number of its shard.
    pub fn to_shard_wire(&self, shard: ShardId) -> v1::ShardCoverage {
        v1::ShardCoverage { shard: shard.get(), coverage: Some(self.to_wire()) }
    }

    /// Decodes the output of [`to_wire`](Self::to_wire); `None` if the input is malformed.
    pub fn from_wire(wire: &v1::Coverage) -> Option<Self> {
        let mut producers = HashMap::default();
        for part in &wire.producers {
            let seqs = from_wire(&part.ranges)?;
            if producers.insert(ProducerId::from_wire(&part.producer)?, seqs).is_some() {
                return None;
            }
        }
        Some(Self { producers })
    }

    /// Returns true if an encoded [`v1::Coverage`] has a block. Each order adds a producer, so decoding all of them would be slow.
    pub fn encoded_contains(mut encoded: &[u8], id: BlockId) -> bool {
        let producer = id.producer.as_u128().to_be_bytes();
        while let Some(part) = take_varint(&mut encoded).and_then(|_key| take_bytes(&mut encoded)) {
            // The producer is the first field, after its key and length.
            if part.get(2..2 + producer.len()) == Some(&producer) {
                let seqs = v1::ProducerCoverage::decode(part).ok().and_then(|part| from_wire(&part.ranges));
                return seqs.is_some_and(|seqs| seqs.contains(id.seq));
            }
        }
        false
    }

    /// Returns the approximate size on the heap in bytes.
    pub fn heap_bytes(&self) -> usize {
        let seqs: usize = self.producers.values().map(SeqSet::heap_bytes).sum();
        seqs + self.producers.len() * 2 * size_of::<(ProducerId, SeqSet)>()
    }
}

/// Collects blocks of one shard.
impl FromIterator<BlockId> for Coverage {
    fn from_iter<I: IntoIterator<Item = BlockId>>(blocks: I) -> Self {
        let mut coverage = Self::default();
        for id in blocks {
            coverage.insert(id.producer, id.seq);
        }
        coverage
    }
}

/// Encodes sequence numbers. Each range is two numbers: the distance from the end of the previous range, and its length minus one.
fn to_wire(seqs: &SeqSet) -> Vec<u64> {
    let mut previous = 0;
    let mut wire = Vec::new();
    for (start, end) in seqs.ranges() {
        wire.extend([start - previous, end - start]);
        previous = end;
    }
    wire
}

fn from_wire(ranges: &[u64]) -> Option<SeqSet> {
    let (pairs, rest) = ranges.as_chunks::<2>();
    if pairs.is_empty() || !rest.is_empty() {
        return None;
    }
    let mut seqs = SeqSet::default();
    let mut previous = None::<u64>;
    for &[distance, length] in pairs {
        let start = match previous {
            None => distance,
            // Adjacent ranges would have been encoded as one.
            Some(end) => end.checked_add(distance).filter(|_| distance > 1)?,
        };
        let end = start.checked_add(length)?;
        seqs.append(start, end);
        previous = Some(end);
    }
    Some(seqs)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    proptest! {
        #[test]
        fn sets_of_blocks_behave_as_sets(
            a in prop::collection::btree_set((0_u128..3, 0_u64..30), 0..60),
            b in prop::collection::btree_set((0_u128..3, 0_u64..30), 0..60),
        ) {
            let (mine, theirs) = (coverage(&a), coverage(&b));
            prop_assert_eq!(mine.includes(&theirs), a.is_superset(&b));
            prop_assert_eq!(mine.is_disjoint(&theirs), a.is_disjoint(&b));
            let mut union = mine.clone();
            union.merge(&theirs);
            prop_assert_eq!(&union, &coverage(&a.union(&b).copied().collect()));
            prop_assert_eq!(mine.without(&theirs), coverage(&a.difference(&b).copied().collect()));
            let mut rest = mine.clone();
            rest.subtract(&theirs);
            prop_assert_eq!(rest, mine.without(&theirs));
            prop_assert_eq!(mine.intersection(&theirs), coverage(&a.intersection(&b).copied().collect()));
            prop_assert_eq!(Coverage::from_wire(&union.to_wire()), Some(union));
        }
    }

    fn coverage(blocks: &BTreeSet<(u128, u64)>) -> Coverage {
        let mut coverage = Coverage::default();
        for &(producer, seq) in blocks {
            assert!(coverage.insert(ProducerId::from_u128(producer), seq));
        }
        coverage
    }

    #[test]
    fn malformed_ranges_on_the_wire_are_refused() {
        for ranges in [&[][..], &[1], &[0, 5, 1, 0], &[0, 5, 0, 0], &[5, u64::MAX]] {
            assert_eq!(from_wire(ranges), None, "{ranges:?}");
        }
        for ranges in [&[0, u64::MAX][..], &[0, 0, 2, 0], &[3, 1_000, 70, 64, 2, 0]] {
            assert_eq!(to_wire(&from_wire(ranges).unwrap()), ranges);
        }
    }
}
