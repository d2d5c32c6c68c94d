//! Compact sets of sequence numbers.
//!
//! Numbers are stored in chunks of 64. Consecutive full chunks are stored as one run of any length, other chunks as a bitmap. A producer that gives
//! consecutive numbers to a shard's blocks therefore costs 16 or 32 bytes in total. A producer whose batches reach the shard only sometimes costs 16
//! bytes per 64 batches.
//!
//! Invariant: spans are ascending and disjoint, runs do not touch, and a bitmap is neither full nor empty. So equal sets are equal values.

use smallvec::SmallVec;
use std::iter::from_fn;

/// Flag in the number of a run's first chunk. Chunk numbers are below 2^58.
const RUN: u64 = 1 << 63;
const ALL: u64 = u64::MAX;

/// Set of sequence numbers.
///
/// A typical set has two spans, a run and the chunk after it, which are stored inline. Sets live for days, while heap blocks around them come and go:
/// each set with a heap allocation of its own could keep a whole page in use.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct SeqSet(SmallVec<Span, 2>);

/// One chunk with a bitmap, or a run of full chunks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Span {
    /// Number of the first chunk, with the flag [`RUN`] for a run.
    first: u64,
    /// Bitmap of the chunk, or number of the run's last chunk.
    rest: u64,
}

/// Consecutive chunks that have the same bits within each of two sets. If there is more than one chunk, each set has either all or none of their
/// bits.
struct SharedSpan {
    first: u64,
    last: u64,
    mine: u64,
    theirs: u64,
}

impl Span {
    /// Makes a span of consecutive chunks with these bits. More than one chunk must be full.
    const fn new(first: u64, last: u64, bits: u64) -> Self {
        match bits {
            ALL => Self { first: first | RUN, rest: last },
            _ => Self { first, rest: bits },
        }
    }

    const fn is_run(self) -> bool {
        self.first & RUN != 0
    }

    const fn first(self) -> u64 {
        self.first & !RUN
    }

    const fn last(self) -> u64 {
        if self.is_run() { self.rest } else { self.first }
    }

    const fn bits(self) -> u64 {
        if self.is_run() { ALL } else { self.rest }
    }

    /// Returns the rest of a span after a chunk.
    fn after(self, chunk: u64) -> Option<Self> {
        (chunk < self.last()).then(|| Self::new(chunk + 1, self.last(), ALL))
    }
}

const fn position_of(seq: u64) -> (u64, u64) {
    (seq / 64, 1 << (seq % 64))
}

impl SeqSet {
    /// Adds a number. Returns false if the set had it already.
    pub(super) fn insert(&mut self, seq: u64) -> bool {
        let (chunk, bit) = position_of(seq);
        let at = self.position(chunk);
        match self.0.get_mut(at).filter(|span| span.first() <= chunk) {
            Some(span) if span.bits() & bit != 0 => return false,
            Some(span) => {
                *span = Span::new(chunk, chunk, span.bits() | bit);
                if span.is_run() {
                    self.merge_neighbors(at);
                }
            }
            None => self.0.insert(at, Span::new(chunk, chunk, bit)),
        }
        true
    }

    pub(super) fn contains(&self, seq: u64) -> bool {
        let (chunk, bit) = position_of(seq);
        let span = self.0.get(self.position(chunk)).filter(|span| span.first() <= chunk);
        span.is_some_and(|span| span.bits() & bit != 0)
    }

    /// Returns the number of elements; `u64::MAX` if the set is complete.
    pub(super) fn len(&self) -> u64 {
        let span_len = |span: &Span| {
            if span.is_run() {
                (span.last() - span.first() + 1).saturating_mul(64)
            } else {
                u64::from(span.bits().count_ones())
            }
        };
        self.0.iter().map(span_len).fold(0, u64::saturating_add)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn union(&self, other: &Self) -> Self {
        self.combined(other, |mine, theirs| mine | theirs)
    }

    pub(super) fn without(&self, other: &Self) -> Self {
        self.combined(other, |mine, theirs| mine & !theirs)
    }

    pub(super) fn includes(&self, other: &Self) -> bool {
        self.side_by_side(other).all(|shared| shared.theirs & !shared.mine == 0)
    }

    pub(super) fn is_disjoint(&self, other: &Self) -> bool {
        self.side_by_side(other).all(|shared| shared.mine & shared.theirs == 0)
    }

    pub(super) fn heap_bytes(&self) -> usize {
        if self.0.spilled() { self.0.capacity() * size_of::<Span>() } else { 0 }
    }

    /// Returns the numbers as inclusive ranges. They are ascending and do not touch.
    pub(super) fn ranges(&self) -> Vec<(u64, u64)> {
        let mut ranges: Vec<(u64, u64)> = Vec::new();
        let mut add = |start: u64, end: u64| match ranges.last_mut() {
            Some(last) if last.1.checked_add(1) == Some(start) => last.1 = end,
            _ => ranges.push((start, end)),
        };
        for span in &self.0 {
            let base = span.first() * 64;
            if span.is_run() {
                add(base, span.last() * 64 + 63);
                continue;
            }
            let mut bits = span.bits();
            while bits != 0 {
                let start = bits.trailing_zeros();
                let ones = (bits >> start).trailing_ones();
                add(base + u64::from(start), base + u64::from(start + ones - 1));
                // A full bitmap would have been stored as a run, so the shift does not overflow.
                bits &= !(((1 << ones) - 1) << start);
            }
        }
        ranges
    }

    /// Adds a range that begins after all numbers of the set.
    pub(super) fn append(&mut self, start: u64, end: u64) {
        let (first, _) = position_of(start);
        let (last, _) = position_of(end);
        let from_start = ALL << (start % 64);
        let to_end = ALL >> (63 - end % 64);
        if first == last {
            return self.append_bits(first, from_start & to_end);
        }
        self.append_bits(first, from_start);
        if first + 1 < last {
            self.push(Span::new(first + 1, last - 1, ALL));
        }
        self.append_bits(last, to_end);
    }

    fn append_bits(&mut self, chunk: u64, bits: u64) {
        let last = self.0.last().filter(|span| span.last() == chunk && !span.is_run()).copied();
        if last.is_some() {
            self.0.pop();
        }
        self.push(Span::new(chunk, chunk, last.map_or(0, Span::bits) | bits));
    }

    /// Returns the position of the first span that ends at or after a chunk.
    fn position(&self, chunk: u64) -> usize {
        // The chunk is nearly always the last one or the next one.
        match self.0.last() {
            Some(span) if span.last() < chunk => self.0.len(),
            Some(span) if span.first() <= chunk => self.0.len() - 1,
            _ => self.0.partition_point(|span| span.last() < chunk),
        }
    }

    /// Merges a chunk that became full with the runs on both sides.
    fn merge_neighbors(&mut self, at: usize) {
        let next = self.0.get(at + 1).filter(|next| next.is_run() && next.first() == self.0[at].last() + 1);
        if let Some(next) = next.copied() {
            self.0[at].rest = next.rest;
            self.0.remove(at + 1);
        }
        let before = at.checked_sub(1).and_then(|before| self.0.get(before));
        if before.is_some_and(|before| before.is_run() && before.last() + 1 == self.0[at].first()) {
            self.0[at - 1].rest = self.0[at].rest;
            self.0.remove(at);
        }
    }

    /// Appends a span after all others.
    fn push(&mut self, span: Span) {
        debug_assert!(span.bits() != 0, "no span is empty");
        debug_assert!(self.0.last().is_none_or(|last| last.last() < span.first()), "spans ascend");
        match self.0.last_mut() {
            Some(last) if last.is_run() && span.is_run() && last.last() + 1 == span.first() => {
                last.rest = span.rest
            }
            _ => self.0.push(span),
        }
    }

    fn combined(&self, other: &Self, combine: impl Fn(u64, u64) -> u64) -> Self {
        let mut combined = Self::default();
        for SharedSpan { first, last, mine, theirs } in self.side_by_side(other) {
            match combine(mine, theirs) {
                0 => {}
                bits => combined.push(Span::new(first, last, bits)),
            }
        }
        combined
    }

    /// Iterates over both sets side by side, ascending. Chunks that are empty in both sets are skipped.
    fn side_by_side(&self, other: &Self) -> impl Iterator<Item = SharedSpan> {
        let mut mine = self.0.iter().copied();
        let mut theirs = other.0.iter().copied();
        let mut my_next = mine.next();
        let mut their_next = theirs.next();
        from_fn(move || {
            let first = my_next.iter().chain(&their_next).map(|span| span.first()).min()?;
            // The step ends at the next start or end of a span in either set.
            let end = |span: &Span| if span.first() == first { span.last() } else { span.first() - 1 };
            let last = my_next.iter().chain(&their_next).map(end).min()?;
            let bits_of = |next: &mut Option<Span>, rest: &mut dyn Iterator<Item = Span>| {
                let Some(span) = next.filter(|span| span.first() == first) else { return 0 };
                *next = span.after(last).or_else(|| rest.next());
                span.bits()
            };
            Some(SharedSpan {
                first,
                last,
                mine: bits_of(&mut my_next, &mut mine),
                theirs: bits_of(&mut their_next, &mut theirs),
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::BTreeSet;

    /// Some runs of several chunks, and some single numbers.
    fn numbers() -> impl Strategy<Value = BTreeSet<u64>> {
        let range = prop_oneof![
            3 => (0_u64..700, 0_u64..200),
            2 => (0_u64..700, 0_u64..3),
            1 => (0_u64..11, Just(63_u64)).prop_map(|(chunk, more)| (chunk * 64, more)),
        ];
        prop::collection::vec(range, 0..8)
            .prop_map(|ranges| ranges.iter().flat_map(|&(start, more)| start..=start + more).collect())
    }

    fn set(numbers: impl IntoIterator<Item = u64>) -> SeqSet {
        let mut set = SeqSet::default();
        for number in numbers {
            assert!(set.insert(number));
        }
        set
    }

    fn appended(ranges: &[(u64, u64)]) -> SeqSet {
        let mut set = SeqSet::default();
        for &(start, end) in ranges {
            set.append(start, end);
        }
        set
    }

    #[test]
    fn a_million_consecutive_numbers_take_three_spans_in_any_order() {
        let ascending = set(7..1_000_007);
        assert_eq!(ascending.0.len(), 3, "the first chunk, the run, the last chunk");
        assert_eq!(set((7..1_000_007).rev()), ascending);
        assert_eq!(set(0..1_000_000).0.len(), 1, "which is a multiple of 64");
    }

    #[test]
    fn scattered_numbers_take_sixteen_bytes_per_chunk() {
        let every_third = set((0..64_000).map(|number| number * 3));
        assert_eq!(every_third.0.len(), 3_000);
        assert!(every_third.heap_bytes() < 2 * 3_000 * 16);
    }

    #[test]
    fn the_smallest_and_largest_numbers_are_supported() {
        let mut ends = SeqSet::default();
        for seq in [u64::MAX, 0, u64::MAX - 1] {
            assert!(!ends.contains(seq) && ends.insert(seq) && ends.contains(seq));
            assert!(!ends.insert(seq));
        }
        assert_eq!((ends.ranges(), ends.len()), (vec![(0, 0), (u64::MAX - 1, u64::MAX)], 3));
        let whole = appended(&[(0, u64::MAX)]);
        assert_eq!((whole.ranges(), whole.len(), whole.0.len()), (vec![(0, u64::MAX)], u64::MAX, 1));
        assert!(whole.contains(u64::MAX) && whole.includes(&ends) && whole.without(&whole).is_empty());
        assert_eq!(whole.without(&ends).ranges(), [(1, u64::MAX - 2)]);
        assert_eq!(whole.without(&ends).union(&ends), whole);
    }

    proptest! {
        #[test]
        fn a_set_has_exactly_the_inserted_numbers_in_any_order(inserted in numbers(), seed in any::<u64>()) {
            let mut shuffled: Vec<u64> = inserted.iter().copied().collect();
            shuffled.sort_by_key(|number| (number ^ seed).wrapping_mul(0x9e37_79b9_7f4a_7c15));
            let mut mine = set(shuffled);
            for number in 0..1_000 {
                prop_assert_eq!(mine.contains(number), inserted.contains(&number));
            }
            prop_assert_eq!(mine.len(), inserted.len() as u64);
            prop_assert_eq!(&mine, &set(inserted.iter().copied()), "equal sets are equal values");
            prop_assert_eq!(&appended(&mine.ranges()), &mine);
            prop_assert!(mine.ranges().windows(2).all(|pair| pair[0].1 + 1 < pair[1].0));
            prop_assert!(inserted.iter().all(|&number| !mine.insert(number)));
        }

        #[test]
        fn sets_behave_as_sets(a in numbers(), b in numbers()) {
            let (mine, theirs) = (set(a.iter().copied()), set(b.iter().copied()));
            prop_assert_eq!(mine.includes(&theirs), a.is_superset(&b));
            prop_assert_eq!(mine.is_disjoint(&theirs), a.is_disjoint(&b));
            prop_assert_eq!(mine.union(&theirs), set(a.union(&b).copied()));
            prop_assert_eq!(mine.without(&theirs), set(a.difference(&b).copied()));
        }
    }
}
