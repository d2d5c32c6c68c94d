//! Sets of shards.
//!
//! Invariant: equal sets have equal representations: the last word is never zero.

use tidemark_model::data::blocks::sharding::ShardId;

/// Set of shards. A word holds 64 of them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ShardSet {
    words: Vec<u64>,
}

impl ShardSet {
    /// Creates an empty set.
    pub const fn new() -> Self {
        Self { words: Vec::new() }
    }

    /// Adds a shard.
    pub fn insert(&mut self, shard: ShardId) {
        let (word, bit) = place(shard);
        if self.words.len() <= word {
            self.words.resize(word + 1, 0);
        }
        self.words[word] |= bit;
    }

    /// Adds all shards of `other`.
    pub fn add_all(&mut self, other: &Self) {
        self.words.resize(self.words.len().max(other.words.len()), 0);
        for (mine, theirs) in self.words.iter_mut().zip(&other.words) {
            *mine |= theirs;
        }
    }

    /// Returns whether the set contains the shard.
    pub fn contains(&self, shard: ShardId) -> bool {
        let (word, bit) = place(shard);
        self.words.get(word).is_some_and(|word| word & bit != 0)
    }

    /// Returns whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.words.is_empty()
    }

    /// Returns the number of shards.
    pub fn len(&self) -> usize {
        self.words.iter().map(|word| word.count_ones() as usize).sum()
    }

    /// Returns whether the set contains all shards of `other`.
    pub fn is_superset(&self, other: &Self) -> bool {
        debug_assert_ne!(other.words.last(), Some(&0), "the last word is never zero");
        other.words.len() <= self.words.len() && self.pairs(other).all(|(mine, theirs)| theirs & !mine == 0)
    }

    /// Returns whether the sets have no shard in common.
    pub fn is_disjoint(&self, other: &Self) -> bool {
        self.pairs(other).all(|(mine, theirs)| mine & theirs == 0)
    }

    /// Returns the shards that both sets contain.
    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        let mut both = Self { words: self.pairs(other).map(|(mine, theirs)| mine & theirs).collect() };
        both.trim();
        both
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        self.words.capacity() * size_of::<u64>()
    }

    fn pairs(&self, other: &Self) -> impl Iterator<Item = (u64, u64)> {
        self.words.iter().copied().zip(other.words.iter().copied())
    }

    fn trim(&mut self) {
        while self.words.last() == Some(&0) {
            self.words.pop();
        }
    }
}

const fn place(shard: ShardId) -> (usize, u64) {
    (shard.index() / 64, 1 << (shard.index() % 64))
}

impl FromIterator<ShardId> for ShardSet {
    fn from_iter<I: IntoIterator<Item = ShardId>>(shards: I) -> Self {
        let mut set = Self::new();
        set.extend(shards);
        set
    }
}

impl Extend<ShardId> for ShardSet {
    fn extend<I: IntoIterator<Item = ShardId>>(&mut self, shards: I) {
        for shard in shards {
            self.insert(shard);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;
    use tidemark_model::data::blocks::sharding::ShardCount;

    fn set(numbers: &BTreeSet<u32>) -> ShardSet {
        let shards = ShardCount::new(ShardCount::MAX).unwrap();
        numbers.iter().filter_map(|&number| shards.shard(number)).collect()
    }

    proptest! {
        #[test]
        fn a_set_of_shards_is_a_set(
            a in prop::collection::btree_set(0_u32..300, 0..40),
            b in prop::collection::btree_set(0_u32..300, 0..40),
            other in 0_u32..300,
        ) {
            let (left, right) = (set(&a), set(&b));
            prop_assert_eq!(left.len(), a.len());
            prop_assert_eq!(left.is_empty(), a.is_empty());
            prop_assert_eq!(left.is_superset(&right), a.is_superset(&b));
            prop_assert_eq!(left.is_disjoint(&right), a.is_disjoint(&b));
            let both: BTreeSet<u32> = a.intersection(&b).copied().collect();
            prop_assert_eq!(left.intersection(&right), set(&both));
            prop_assert!(left.is_superset(&left.intersection(&right)));

            let shard = ShardCount::new(ShardCount::MAX).unwrap().shard(other).unwrap();
            prop_assert_eq!(left.contains(shard), a.contains(&other));
        }
    }
}
