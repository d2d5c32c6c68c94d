//! Limit on the number of distinct values of a dimension.
//!
//! Owns: the limit per site, dimension and bucket, and the choice of the values that keep their names.
//! Does not own: the values' names (`dictionary`), the agreement of several shards (`cutoffs`).
//!
//! Beyond the limit, the first values by [lateness](lateness_ms) and then by hash keep their names, and all others count under `(other)`. The choice
//! is a function of the set of blocks alone, so it does not depend on their order. Shards that see different parts of the set can agree on it,
//! because the first values of a union are among the first of its parts. (Bottom-k sampling; Cohen and Kaplan, 2007.)
//!
//! A frame alone orders its values only by hash. That shows that it exceeds the limit, and the census (`sketch`) then decides.
//!
//! Addresses of previous pages are ordered by their length first: see `KeepOrder`.
//!
//! Invariant: a late value displaces no value of a block that was sealed before its own.

mod sketch;

pub use sketch::BottomKSketch;

use crate::data::events::event::GRACE;
use crate::data::frames::dictionary::Dictionary;
use crate::data::schema::PREVIOUS_URL;
use crate::data::time::BucketStart;
use std::collections::{BTreeSet, BinaryHeap};
use std::sync::Arc;

/// Default limit.
pub const DEFAULT_LIMIT: u32 = 10_000;
/// Name under which values beyond the limit count.
pub const OTHER: &str = "(other)";
/// Id of "not set" in the dictionary of each dimension.
pub(crate) const UNSET_ID: u32 = 0;
/// Id of [`OTHER`] in the dictionary of each dimension.
pub(crate) const OTHER_ID: u32 = 1;

/// Bits of both in a bitmap by id.
const SPECIAL_BITS: u64 = 1 << UNSET_ID | 1 << OTHER_ID;

/// Name of the [lateness](lateness_ms) of events among dimensions, as a decimal number. Rows of tables have it for a census. Other stored rows count
/// as on time.
pub const LATENESS_FIELD: &str = "event.lateness";

/// Returns the time from the closing of a bucket to the sealing of a block, or 0 for a block on time.
pub fn lateness_ms(bucket: BucketStart, sealed_at_ms: i64) -> u64 {
    u64::try_from(sealed_at_ms.saturating_sub(bucket.end().plus(GRACE).as_unix_ms())).unwrap_or(0)
}

/// Order in which the values of a dimension keep their names. The rest of this module calls a value's rank its hash.
#[derive(Clone, Copy, Debug)]
pub(crate) enum KeepOrder {
    ByHash,
    /// The homepage and the fronts of sections have the shortest addresses, so their links stay countable on a site of any size.
    ShortestFirst,
}

impl KeepOrder {
    pub(crate) fn of(dimension: &str) -> Self {
        if dimension == PREVIOUS_URL { Self::ShortestFirst } else { Self::ByHash }
    }

    pub(crate) fn rank(self, value: &str, hash: u64) -> u64 {
        match self {
            Self::ByHash => hash,
            Self::ShortestFirst => (value.len().min(255) as u64) << 56 | hash >> 8,
        }
    }

    pub(crate) fn rank_of(self, dictionary: &Dictionary, id: u32) -> u64 {
        self.rank(dictionary.get(id), dictionary.hash_of(id))
    }
}

/// Cutoff of one dimension in one bucket, by hash alone.
#[derive(Clone, Copy, Debug)]
pub struct ValueCutoff {
    order: KeepOrder,
    max_kept_hash: u64,
}

impl ValueCutoff {
    /// Creates the cutoff of a dimension from the result of [`BottomKSketch::max_kept_hash`].
    pub fn new(dimension: &str, max_kept_hash: u64) -> Self {
        Self { order: KeepOrder::of(dimension), max_kept_hash }
    }

    /// Returns true if a value counts under [`OTHER`]. The dictionary begins with "not set" and [`OTHER`].
    pub fn folds(self, dictionary: &Dictionary, id: u32) -> bool {
        id > OTHER_ID && self.order.rank_of(dictionary, id) > self.max_kept_hash
    }
}

/// Values of one dimension in one bucket that keep their names. Memory, rows, days and months all apply the limit through it.
#[derive(Clone, Debug)]
pub struct KeptValues {
    cutoff: ValueCutoff,
    /// Hashes for which the opposite of the cutoff holds: late values below it, and the earlier ones that they would displace.
    exceptions: Arc<BTreeSet<u64>>,
}

impl KeptValues {
    /// Keeps the values up to a hash, and does the opposite for the exceptions.
    pub fn new(dimension: &str, max_kept_hash: u64, exceptions: impl IntoIterator<Item = u64>) -> Self {
        Self {
            cutoff: ValueCutoff::new(dimension, max_kept_hash),
            exceptions: Arc::new(exceptions.into_iter().collect()),
        }
    }

    /// Combines the agreement of all shards with the cutoff of one frame, which knows nothing of lateness.
    pub(crate) fn for_frame(dimension: &str, agreed: Option<&Self>, own: Option<u64>) -> Option<Self> {
        if agreed.is_some_and(|agreed| !agreed.exceptions.is_empty()) {
            return agreed.cloned();
        }
        let max_kept_hash = agreed.map(Self::max_kept_hash).into_iter().chain(own).min()?;
        Some(Self::new(dimension, max_kept_hash, []))
    }

    /// Returns the largest hash that keeps its name, apart from the exceptions.
    pub fn max_kept_hash(&self) -> u64 {
        self.cutoff.max_kept_hash
    }

    /// Returns the hashes for which the opposite of the cutoff holds.
    pub fn exceptions(&self) -> impl Iterator<Item = u64> {
        self.exceptions.iter().copied()
    }

    /// Returns true if a value counts under [`OTHER`]. The dictionary begins with "not set" and [`OTHER`].
    pub fn folds(&self, dictionary: &Dictionary, id: u32) -> bool {
        let is_exception =
            id > OTHER_ID && self.exceptions.contains(&self.cutoff.order.rank_of(dictionary, id));
        self.cutoff.folds(dictionary, id) != is_exception
    }
}

/// Values of one dimension, for one site in one bucket of one shard.
#[derive(Clone, Debug, Default)]
pub(crate) struct ValueSet {
    /// Bitmap by id: set if the value was ever admitted.
    admitted: Vec<u64>,
    /// Number of admitted values, up to the limit.
    count: u32,
    over: Option<Box<OverLimit>>,
    /// True if events count under [`OTHER`].
    has_other: bool,
}

#[derive(Clone, Debug)]
struct OverLimit {
    /// Smallest hashes, as many as the limit.
    kept: BinaryHeap<u64>,
    /// Smallest hash that is not kept.
    next: u64,
}

impl ValueSet {
    /// Collects the values of these rows, without a limit.
    pub(crate) fn of(ids: &[u32]) -> Self {
        let words = ids.iter().max().map_or(0, |&largest| largest as usize / 64 + 1);
        let mut admitted = vec![0_u64; words];
        for &id in ids {
            admitted[id as usize / 64] |= 1 << (id % 64);
        }
        let special = admitted.first_mut().map(|first| std::mem::replace(first, *first & !SPECIAL_BITS));
        let count = admitted.iter().map(|word| word.count_ones()).sum();
        Self {
            admitted,
            count,
            over: None,
            has_other: special.is_some_and(|first| first >> OTHER_ID & 1 == 1),
        }
    }

    /// Returns true if a value may have rows of its own. Otherwise it counts under [`OTHER`].
    pub(crate) fn admit(&mut self, id: u32, limit: u32, hash_of: impl Fn(u32) -> u64) -> bool {
        if id <= OTHER_ID || self.is_admitted(id) {
            return true;
        }
        let hash = hash_of(id);
        if !self.has_room_for(hash, limit, &hash_of) {
            return false;
        }
        match &mut self.over {
            None => self.count += 1,
            Some(over) => {
                over.kept.push(hash);
                over.next = over.kept.pop().unwrap_or(over.next).min(over.next);
            }
        }
        self.set_admitted(id);
        true
    }

    /// Returns true if a value with this hash, which is not admitted yet, would be admitted. Otherwise it is recorded as beyond the limit.
    pub(crate) fn has_room_for(&mut self, hash: u64, limit: u32, hash_of: impl Fn(u32) -> u64) -> bool {
        if self.count < limit {
            return true;
        }
        if self.over.is_none() {
            let kept = self.admitted_ids().map(hash_of).collect();
            self.over = Some(Box::new(OverLimit { kept, next: u64::MAX }));
        }
        let Some(over) = &mut self.over else { return false };
        let fits = over.kept.peek().is_some_and(|&largest| hash <= largest);
        if !fits {
            over.next = over.next.min(hash);
        }
        fits
    }

    /// Returns true if events count under [`OTHER`]. Valid only for sets that were collected from rows.
    pub(crate) fn has_other(&self) -> bool {
        self.has_other
    }

    /// Applies the limit after all values were admitted without one.
    ///
    /// The set may have exceeded the limit when its rows were written. Then all values that keep their names have rows, and values that were never
    /// admitted are under [`OTHER`].
    pub(crate) fn apply_limit(&mut self, limit: u32, hash_of: impl Fn(u32) -> u64) {
        if self.count < limit || (self.count == limit && !self.has_other) {
            return;
        }
        let mut hashes: Vec<u64> = self.admitted_ids().map(hash_of).collect();
        hashes.sort_unstable();
        let beyond = hashes.split_off(limit as usize);
        let next = beyond.first().copied().unwrap_or(u64::MAX);
        self.count = limit;
        self.over = Some(Box::new(OverLimit { kept: hashes.into(), next }));
    }

    /// Returns the largest hash that keeps its name, if the set exceeds the limit.
    pub(crate) fn max_kept_hash(&self) -> Option<u64> {
        self.over.as_ref().map(|over| over.kept.peek().copied().unwrap_or(0))
    }

    /// Returns an upper bound on the number of distinct values that this set adds to a union.
    pub(crate) fn len(&self) -> u64 {
        u64::from(self.count) + u64::from(self.over.is_some())
    }

    /// Returns a sketch of the smallest hashes, at most one more than the limit.
    pub(crate) fn sketch(&self, hash_of: impl Fn(u32) -> u64) -> BottomKSketch {
        match &self.over {
            None => BottomKSketch::on_time(self.admitted_ids().map(hash_of).collect()),
            Some(over) => BottomKSketch::on_time(over.kept.iter().copied().chain([over.next]).collect()),
        }
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let over = self.over.as_ref().map_or(0, |over| size_of::<OverLimit>() + over.kept.capacity() * 8);
        self.admitted.capacity() * 8 + over
    }

    fn is_admitted(&self, id: u32) -> bool {
        self.admitted.get(id as usize / 64).is_some_and(|word| word >> (id % 64) & 1 == 1)
    }

    fn set_admitted(&mut self, id: u32) {
        let word = id as usize / 64;
        if word >= self.admitted.len() {
            self.admitted.resize(word + 1, 0);
        }
        self.admitted[word] |= 1 << (id % 64);
    }

    fn admitted_ids(&self) -> impl Iterator<Item = u32> + '_ {
        let words = self.admitted.iter().enumerate();
        words.flat_map(|(at, &word)| {
            (0..64).filter(move |bit| word >> bit & 1 == 1).map(move |bit| at as u32 * 64 + bit)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::frames::dictionary::mix;
    use proptest::prelude::*;

    fn hash_of(id: u32) -> u64 {
        mix(u64::from(id))
    }

    fn set(ids: &[u32], limit: u32) -> ValueSet {
        let mut set = ValueSet::default();
        for &id in ids {
            set.admit(id, limit, hash_of);
        }
        set
    }

    #[test]
    fn up_to_the_limit_every_value_keeps_its_name() {
        let set = set(&[2, 3, 4, 3, 2, 0, 1], 3);
        assert_eq!((set.len(), set.max_kept_hash()), (3, None));
    }

    proptest! {
        #[test]
        fn a_set_loaded_from_rows_keeps_the_same_names(
            ids in prop::collection::vec(2_u32..60, 0..120),
            limit in 1_u32..20,
        ) {
            let mut made = ValueSet::default();
            let rows: Vec<u32> =
                ids.iter().map(|&id| if made.admit(id, limit, hash_of) { id } else { OTHER_ID }).collect();
            let mut from_rows = ValueSet::of(&rows);
            from_rows.apply_limit(limit, hash_of);
            prop_assert_eq!(from_rows.max_kept_hash(), made.max_kept_hash());
            prop_assert_eq!(from_rows.sketch(hash_of).max_kept_hash(limit), made.sketch(hash_of).max_kept_hash(limit));
        }

        #[test]
        fn the_smallest_hashes_keep_their_names_in_any_order_and_split(
            ids in prop::collection::vec(2_u32..60, 0..120),
            limit in 1_u32..20,
            cut in 0_usize..120,
        ) {
            let distinct: BTreeSet<u64> = ids.iter().map(|&id| hash_of(id)).collect();
            let expected = (distinct.len() > limit as usize).then(|| *distinct.iter().nth(limit as usize - 1).unwrap());

            let whole = set(&ids, limit);
            prop_assert_eq!(whole.max_kept_hash(), expected);
            let reversed: Vec<u32> = ids.iter().rev().copied().collect();
            prop_assert_eq!(set(&reversed, limit).max_kept_hash(), expected);

            let (a, b) = ids.split_at(cut.min(ids.len()));
            let mut union = set(a, limit).sketch(hash_of);
            union.merge(&set(b, limit).sketch(hash_of), limit);
            prop_assert_eq!(union.max_kept_hash(limit), expected);
            prop_assert_eq!(BottomKSketch::from_wire(&union.to_wire()), Some(union));
        }
    }
}
