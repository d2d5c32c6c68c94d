//! Properties of sets that do not depend on the order of hashes.

use super::*;
use hyperloglogplus::{HyperLogLog as _, HyperLogLogPlus};
use proptest::prelude::*;
use std::hash::{BuildHasherDefault, Hasher};

fn hash(number: u64) -> u64 {
    xxhash_rust::xxh3::xxh3_64(&number.to_le_bytes())
}

fn set(numbers: impl IntoIterator<Item = u64>) -> Unique {
    let mut unique = Unique::default();
    for number in numbers {
        unique.insert(hash(number));
    }
    unique
}

#[test]
fn up_to_2048_visitors_are_counted_exactly_and_without_registers() {
    for n in (0..300).chain([2047, 2048]) {
        let unique = set((0..n).chain(0..n));
        assert_eq!(unique.count(), n);
        assert!(!unique.is_estimated());
    }
    assert!(set(0..2049).is_estimated());
    assert_eq!([1, 2, 3].map(|n| set(0..n).heap_bytes()), [0, 32, 32]);
    assert!(set(0..4).heap_bytes() > 32);
    let mut merged = set(0..2);
    merged.merge(&set(1..3));
    assert_eq!((merged.count(), merged.heap_bytes()), (3, 32));
    // A copy has no spare capacity.
    assert_eq!(set(0..1_025).clone().heap_bytes(), 32 + 1_025 * 8);
}

#[test]
fn estimates_stay_within_four_standard_errors() {
    for n in [2_049, 5_000, 20_000, 100_000, 1_000_000] {
        let count = set(0..n).count() as f64;
        let error = (count - n as f64).abs() / n as f64;
        assert!(error < 4.0 * STANDARD_ERROR, "{n}: {count}, off by {error}");
    }
}

#[derive(Default)]
struct Identity(u64);
impl Hasher for Identity {
    fn finish(&self) -> u64 {
        self.0
    }
    fn write(&mut self, _: &[u8]) {
        unreachable!("only u64 is hashed")
    }
    fn write_u64(&mut self, hash: u64) {
        self.0 = hash;
    }
}

#[test]
fn an_independent_implementation_agrees_on_large_sets() {
    for n in [3_000_u64, 30_000, 300_000] {
        let mut other: HyperLogLogPlus<u64, BuildHasherDefault<Identity>> =
            HyperLogLogPlus::new(14, BuildHasherDefault::default()).unwrap();
        for number in 0..n {
            other.insert(&hash(number));
        }
        let ours = set(0..n).count() as f64;
        let theirs = other.count();
        assert!((ours - theirs).abs() / theirs < 0.03, "{n}: {ours} against {theirs}");
    }
}

#[test]
fn malformed_bytes_are_refused() {
    let mut rank_too_high = vec![0x81, 16];
    rank_too_high.extend([52; REGISTERS]);
    for bytes in [
        &[][..],
        &[1],
        &[2, 0, 0],
        &[0x81, 16, 0],
        &[0x82, 16, 1, 0xFF, 0xFF, 3, 1],
        &[0xFF, 0xFF],
        &[0, 0],
        &rank_too_high,
    ] {
        assert_eq!(Unique::decode(bytes), None, "{:?}", &bytes[..bytes.len().min(8)]);
    }
    let mut descending = vec![2];
    descending.extend([9_u64.to_le_bytes(), 3_u64.to_le_bytes()].concat());
    assert_eq!(Unique::decode(&descending), None);
}

fn any_numbers() -> impl Strategy<Value = Vec<u64>> {
    prop_oneof![
        prop::collection::vec(0_u64..40, 0..4),
        prop::collection::vec(0_u64..400, 0..600),
        (0_u64..5_000, 0_u64..20_000).prop_map(|(from, len)| (from..from + len).collect()),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]
    #[test]
    fn merging_in_any_order_equals_inserting_everything(a in any_numbers(), b in any_numbers(), c in any_numbers()) {
        let all = set(a.iter().chain(&b).chain(&c).copied());
        let (a, b, c) = (set(a), set(b), set(c));
        for order in [[&a, &b, &c], [&c, &b, &a], [&b, &a, &c], [&b, &c, &a]] {
            let mut merged = Unique::default();
            for part in order { merged.merge(part); }
            for part in order { merged.merge(part); }
            prop_assert_eq!(&merged, &all);
        }
        let mut right = b.clone();
        right.merge(&c);
        let mut left = a.clone();
        left.merge(&right);
        prop_assert_eq!(&left, &all);
    }

    #[test]
    fn deferred_merges_equal_single_merges(
        parts in prop::collection::vec((0_u32..3, any_numbers()), 0..5),
        singles in prop::collection::vec((0_u32..3, 0_u64..5_000), 0..3_000),
    ) {
        let (mut deferred, mut one_by_one) = (vec![Unique::default(); 3], vec![Unique::default(); 3]);
        let mut pending = PendingHashes::default();
        let singles = singles.into_iter().map(|(row, number)| (row, set([number])));
        for (row, part) in parts.into_iter().map(|(row, numbers)| (row, set(numbers))).chain(singles) {
            pending.merge(&mut deferred, row, &part);
            one_by_one[row as usize].merge(&part);
        }
        pending.finish(&mut deferred);
        prop_assert_eq!(deferred, one_by_one);
    }

    #[test]
    fn merging_many_sets_into_one_equals_single_merges(
        before in any_numbers(),
        columns in prop::collection::vec(
            (prop::collection::vec(any_numbers(), 0..3), (0_u64..20_000, 1_u64..9_000, 1_u64..3)),
            0..4,
        ),
    ) {
        let mut deferred = [Unique::default(), set(before)];
        let mut one_by_one = deferred[1].clone();
        let mut pending = PendingHashes::default();
        for (sets, (first, singles, times)) in columns {
            let singles = (0..times).flat_map(|_| (first..first + singles).map(|number| set([number])));
            let column: Vec<Unique> = sets.into_iter().map(set).chain([Unique::Empty]).chain(singles).collect();
            pending.merge_into_one(&mut deferred, 1, &column);
            for other in &column { one_by_one.merge(other); }
        }
        pending.finish(&mut deferred);
        prop_assert_eq!(deferred, [Unique::default(), one_by_one]);
    }

    #[test]
    fn sets_read_back_as_written(numbers in any_numbers()) {
        let unique = set(numbers);
        let mut bytes = Vec::new();
        unique.encode(&mut bytes);
        prop_assert_eq!(Unique::decode(&bytes), Some(unique));
    }

    #[test]
    fn arbitrary_bytes_never_panic(bytes in prop::collection::vec(any::<u8>(), 0..64)) {
        if let Some(unique) = Unique::decode(&bytes) {
            unique.count();
        }
    }
}

#[test]
fn anonymous_visitors_add_up_beside_hashes_in_any_order() {
    let hashes = |range: std::ops::Range<u64>| {
        let mut set = Unique::Empty;
        for number in range {
            set.insert(crate::data::frames::dictionary::mix(number));
        }
        set
    };
    let parts = [Unique::Counted(5), hashes(0..30), Unique::Counted(7), hashes(20..40), hashes(3..4)];
    let mut merged = Vec::new();
    for first in 0..parts.len() {
        let mut all = Unique::Empty;
        for part in parts.iter().cycle().skip(first).take(parts.len()) {
            all.merge(part);
        }
        merged.push(all);
    }
    assert!(merged.iter().all(|all| *all == merged[0]));
    let mut all = merged.remove(0);
    assert_eq!((all.count(), all.is_estimated()), (52, false));
    all.merge(&hashes(0..10_000));
    assert_eq!((all.count(), all.is_estimated()), (12 + hashes(0..10_000).count(), true));
    for set in [all, Unique::Counted(3)] {
        let mut bytes = Vec::new();
        set.encode(&mut bytes);
        assert_eq!(Unique::decode(&bytes), Some(set));
    }
}
