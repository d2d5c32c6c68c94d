//! Recovery after bytes of the files were changed.

use super::*;
use crate::Damage;
use crate::disk::{QUARANTINE, file_path};
use crate::index::RecordLocation;
use proptest::prelude::*;
use std::fs;
use std::ops::Range;
use std::path::PathBuf;
use tempfile::{TempDir, tempdir};

/// Creates and closes a journal. Returns its folder and the locations of its blocks.
fn written(blocks: u64, segment_bytes: u64) -> (TempDir, Vec<RecordLocation>) {
    let dir = tempdir().unwrap();
    let (journal, _) = open(config(dir.path(), segment_bytes));
    let outcomes: Vec<_> =
        (0..blocks).map(|seq| append_later(&journal, seq, &[1], 20 + seq as usize % 7)).collect();
    for outcome in &outcomes {
        outcome.recv_timeout(PATIENCE).unwrap().unwrap();
    }
    let places = journal.blocks(shard(2)).iter().map(|entry| entry.at).collect();
    (dir, places)
}

fn path(dir: &TempDir, at: &RecordLocation) -> PathBuf {
    file_path(dir.path(), at.file)
}

fn flip(path: &PathBuf, at: u64) {
    let mut bytes = fs::read(path).unwrap();
    bytes[at as usize] ^= 1;
    fs::write(path, bytes).unwrap();
}

#[test]
fn a_torn_end_is_truncated_wherever_it_is_torn() {
    let (dir, places) = written(5, 1 << 20);
    let last = places[4];
    let whole = fs::read(path(&dir, &last)).unwrap();
    for end in last.offset..last.offset + u64::from(last.bytes) {
        fs::write(path(&dir, &last), &whole[..end as usize]).unwrap();
        let (journal, recovered) = open(config(dir.path(), 1 << 20));
        assert_eq!(live(&journal), [0, 1, 2, 3], "{end}");
        let cut: Vec<u64> = recovered.cut.iter().map(|cut| cut.bytes).collect();
        let expected = if end == last.offset { vec![] } else { vec![end - last.offset] };
        assert_eq!((cut, recovered.damaged), (expected, vec![]), "{end}");
        assert_eq!(path(&dir, &last).metadata().unwrap().len(), last.offset, "the torn end is truncated");
        drop(journal);
        assert_eq!(open(config(dir.path(), 1 << 20)).1.cut, [], "it is not found again");
    }
}

#[test]
fn trailing_zeros_are_a_torn_end() {
    let (dir, places) = written(3, 1 << 20);
    let mut bytes = fs::read(path(&dir, &places[0])).unwrap();
    bytes.extend_from_slice(&[0; 5000]);
    fs::write(path(&dir, &places[0]), bytes).unwrap();
    let (journal, recovered) = open(config(dir.path(), 1 << 20));
    assert_eq!((live(&journal), recovered.cut[0].bytes, recovered.damaged), (vec![0, 1, 2], 5000, vec![]));
}

#[test]
fn a_file_without_records_is_deleted() {
    for len in 0..=32 {
        let (dir, places) = written(3, 1 << 20);
        let header = fs::read(path(&dir, &places[0])).unwrap()[..len].to_vec();
        fs::write(file_path(dir.path(), 2), header).unwrap();
        let (journal, recovered) = open(config(dir.path(), 1 << 20));
        assert_eq!((live(&journal), recovered.damaged.len()), (vec![0, 1, 2], 0));
        assert_eq!(recovered.cut.len(), usize::from((1..32).contains(&len)), "{len}");
        assert_eq!(files(dir.path()), ["journal-0000000001.log"]);
        append(&journal, 3, &[1], 10).unwrap();
        assert_eq!(live(&journal), [0, 1, 2, 3]);
    }
}

#[test]
fn damage_in_the_middle_loses_only_the_records_it_touches_and_is_copied_once() {
    for damaged in [0, 2, 8, 9] {
        let (dir, places) = written(10, 500);
        assert!(places[9].file > places[0].file);
        let place = places[damaged];
        let before = fs::read(path(&dir, &place)).unwrap();
        flip(&path(&dir, &place), place.offset + 30);
        let (journal, recovered) = open(config(dir.path(), 500));
        let left: Vec<u64> = (0..10).filter(|&seq| seq != damaged as u64).collect();
        assert_eq!(live(&journal), left);
        assert_eq!(
            (recovered.cut.len(), recovered.damaged.len()),
            (0, 1),
            "{damaged}: it was written to its end"
        );
        for Damage { file, offset, bytes, set_aside } in recovered.damaged.clone() {
            assert_eq!((file, offset, bytes), (path(&dir, &place), place.offset, u64::from(place.bytes)));
            let name = format!("journal-{:010}.log-{}", place.file, place.offset);
            assert_eq!(set_aside, Some(dir.path().join(QUARANTINE).join(name)));
            let mut copy = fs::read(set_aside.unwrap()).unwrap();
            copy[30] ^= 1;
            assert_eq!(copy, before[offset as usize..(offset + bytes) as usize]);
        }
        drop(journal);
        let again = open(config(dir.path(), 500)).1;
        assert_eq!(again.damaged, recovered.damaged);
        let copies = fs::read_dir(dir.path().join(QUARANTINE)).map_or(0, Iterator::count);
        assert_eq!(copies, again.damaged.len());
    }
}

#[test]
fn invalid_bytes_at_the_end_of_an_older_file_are_damage() {
    let (dir, places) = written(10, 500);
    let last_of_first = places.iter().rposition(|at| at.file == 1).unwrap();
    flip(&path(&dir, &places[last_of_first]), places[last_of_first].offset);
    let (journal, recovered) = open(config(dir.path(), 500));
    assert_eq!((live(&journal).len(), recovered.cut.len(), recovered.damaged.len()), (9, 0, 1));
}

#[test]
fn a_block_that_is_damaged_while_the_journal_is_open_is_not_read() {
    let dir = tempdir().unwrap();
    let (journal, _) = open(config(dir.path(), 1 << 20));
    append(&journal, 1, &[1], 100).unwrap();
    let entry = journal.blocks(shard(2))[0];
    for at in [0, 20, 100, u64::from(entry.record_bytes()) - 1] {
        flip(&file_path(dir.path(), 1), entry.at.offset + at);
        let error = journal.read(&entry).unwrap_err();
        assert!(matches!(error, crate::ReadError::Damaged { .. }), "{at}: {error}");
        flip(&file_path(dir.path(), 1), entry.at.offset + at);
    }
    journal.read(&entry).unwrap();
}

#[test]
fn the_first_of_two_copies_is_used() {
    let (dir, places) = written(3, 1 << 20);
    fs::copy(path(&dir, &places[0]), file_path(dir.path(), 7)).unwrap();
    let (journal, recovered) = open(config(dir.path(), 1 << 20));
    assert_eq!((live(&journal), recovered.blocks), (vec![0, 1, 2], 3));
    assert!(journal.blocks(shard(2)).iter().all(|entry| entry.at.file == 1));
    assert_eq!(files(dir.path()).len(), 1, "the file with copies is deleted");
}

#[test]
fn files_of_other_names_are_left_alone() {
    let (dir, _) = written(1, 1 << 20);
    fs::write(dir.path().join("journal-1.log"), "mine").unwrap();
    assert_eq!(live(&open(config(dir.path(), 1 << 20)).0), [0]);
    assert_eq!(fs::read(dir.path().join("journal-1.log")).unwrap(), b"mine");
}

/// Change of a file. Positions are fractions of its length, in 1/65536.
#[derive(Clone, Debug)]
enum Corruption {
    Truncate { at: u16 },
    Flip { at: u16, bits: u8 },
    Insert { at: u16, garbage: Vec<u8> },
    Overwrite { at: u16, garbage: Vec<u8> },
}

fn any_corruption() -> impl Strategy<Value = Corruption> {
    let garbage = || {
        prop_oneof![
            prop::collection::vec(any::<u8>(), 1..200),
            prop::collection::vec(Just(0), 1..200),
            Just(crate::record::MARKER.repeat(9)),
        ]
    };
    prop_oneof![
        1 => any::<u16>().prop_map(|at| Corruption::Truncate { at }),
        3 => (any::<u16>(), 1_u8..).prop_map(|(at, bits)| Corruption::Flip { at, bits }),
        2 => (any::<u16>(), garbage()).prop_map(|(at, garbage)| Corruption::Insert { at, garbage }),
        2 => (any::<u16>(), garbage()).prop_map(|(at, garbage)| Corruption::Overwrite { at, garbage }),
    ]
}

impl Corruption {
    /// Applies the change. Returns the range of the original bytes that it touched, which is empty for an insertion.
    fn apply(&self, bytes: &mut Vec<u8>) -> Range<usize> {
        let position = |at: u16| usize::from(at) * bytes.len() / 65536;
        match self {
            Self::Truncate { at } => {
                let at = position(*at);
                let len = bytes.len();
                bytes.truncate(at);
                at..len
            }
            Self::Flip { at, bits } => {
                let at = position(*at);
                bytes[at] ^= bits;
                at..at + 1
            }
            Self::Insert { at, garbage } => {
                let at = position(*at);
                bytes.splice(at..at, garbage.iter().copied());
                at..at
            }
            Self::Overwrite { at, garbage } => {
                let at = position(*at);
                let end = bytes.len().min(at + garbage.len());
                bytes[at..end].copy_from_slice(&garbage[..end - at]);
                at..end
            }
        }
    }
}

/// Returns `true` if the change touches the record. An insertion directly before or after a record does not.
fn touches(change: &Range<usize>, at: &RecordLocation) -> bool {
    let record = at.offset as usize..at.offset as usize + at.bytes as usize;
    change.start.max(record.start) < change.end.min(record.end)
        || (change.is_empty() && record.start < change.start && change.start < record.end)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, ..ProptestConfig::default() })]

    #[test]
    fn every_record_that_is_not_touched_is_recovered_and_no_other_record_is_found(
        changes in prop::collection::vec((0_u32..4, any_corruption()), 1..4),
        segment_bytes in prop_oneof![Just(400_u64), Just(1 << 20)],
    ) {
        let (dir, places) = written(12, segment_bytes);
        let mut touched = vec![false; 12];
        let mut changed = Vec::new();
        for (file, change) in changes {
            let file = 1 + file % places[11].file;
            if changed.contains(&file) {
                // Positions of a second change would refer to the changed file.
                continue;
            }
            changed.push(file);
            let mut bytes = fs::read(file_path(dir.path(), file)).unwrap();
            let range = change.apply(&mut bytes);
            fs::write(file_path(dir.path(), file), bytes).unwrap();
            for (at, touched) in places.iter().zip(&mut touched) {
                *touched |= at.file == file && touches(&range, at);
            }
        }
        let (journal, recovered) = open(config(dir.path(), segment_bytes));
        let left = live(&journal);
        let reported: Vec<&PathBuf> =
            recovered.cut.iter().map(|cut| &cut.file).chain(recovered.damaged.iter().map(|damage| &damage.file)).collect();
        for (seq, (at, touched)) in places.iter().zip(&touched).enumerate() {
            let is_left = left.contains(&(seq as u64));
            prop_assert!(is_left || *touched, "block {} is lost", seq);
            // If a file is truncated between two records, the loss is not detectable.
            let len = file_path(dir.path(), at.file).metadata().map_or(0, |file| file.len());
            let beyond = len <= at.offset;
            prop_assert!(is_left || beyond || reported.contains(&&path(&dir, at)), "the loss of {} is not reported", seq);
        }
        let mut in_order = left.clone();
        in_order.sort_unstable();
        in_order.dedup();
        prop_assert_eq!(&left, &in_order);
        // The journal accepts blocks, and a second recovery has the same result.
        append(&journal, 99, &[1], 10).unwrap();
        drop(journal);
        let (journal, _) = open(config(dir.path(), segment_bytes));
        prop_assert_eq!(live(&journal), left.into_iter().chain([99]).collect::<Vec<_>>());
    }

    #[test]
    fn files_with_arbitrary_bytes_can_be_opened(contents in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..100), 1..4)) {
        let dir = tempdir().unwrap();
        for (number, bytes) in contents.iter().enumerate() {
            fs::write(file_path(dir.path(), number as u32), bytes).unwrap();
        }
        let (journal, recovered) = open(config(dir.path(), 1 << 20));
        prop_assert!(live(&journal).is_empty());
        let reported: u64 = recovered.cut.iter().map(|cut| cut.bytes).chain(recovered.damaged.iter().map(|damage| damage.bytes)).sum();
        prop_assert_eq!(reported, contents.iter().map(|bytes| bytes.len() as u64).sum::<u64>());
    }
}
