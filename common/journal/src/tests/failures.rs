//! Failures of the disk. They fail the current batch and no other block.

use super::disk::{FaultPlan, TestDisk};
use super::*;
use crate::disk::file_path;
use crate::{Full, SyncPolicy};
use std::sync::Arc;
use tempfile::{TempDir, tempdir};

const FILE_HEADER: u64 = crate::record::FILE_HEADER_BYTES as u64;
/// Size of the record of a block with 100 bytes of columns.
const RECORD: u64 = 184;

fn journal(segment_bytes: u64) -> (TempDir, TestDisk, Journal) {
    let dir = tempdir().unwrap();
    let disk = TestDisk::default();
    let journal = reopen(&disk, config(dir.path(), segment_bytes)).0;
    (dir, disk, journal)
}

fn reopen(disk: &TestDisk, config: JournalConfig) -> (Journal, Recovered) {
    Journal::open_on(config, ShardCount::DEFAULT, Arc::new(disk.clone()), Duration::ZERO).unwrap()
}

fn file_numbers(journal: &Journal) -> Vec<u32> {
    journal.blocks(shard(2)).iter().map(|entry| entry.at.file).collect()
}

#[test]
fn short_writes_are_continued() {
    let (_dir, disk, journal) = journal(1000);
    disk.change(|plan| plan.short_writes = Some(7));
    for seq in 0..5 {
        append(&journal, seq, &[1], 300).unwrap();
    }
    assert_eq!(live(&journal), [0, 1, 2, 3, 4]);
}

#[test]
fn a_disk_that_fills_up_at_any_byte_fails_only_the_batch() {
    for room in 0..200 {
        let (dir, disk, journal) = journal(1 << 20);
        append(&journal, 0, &[1], 100).unwrap();
        disk.change(|plan| plan.room = Some(room));
        let outcome = append(&journal, 1, &[1], 100);
        assert_eq!(outcome.is_ok(), room >= RECORD, "{room}: {outcome:?}");
        disk.change(|plan| plan.room = None);
        append(&journal, 2, &[1], 100).unwrap();
        let expected: &[u64] = if outcome.is_ok() { &[0, 1, 2] } else { &[0, 2] };
        assert_eq!(live(&journal), expected);
        assert_eq!(files(dir.path()).len(), 1, "the same file is used");
        drop(journal);
        let (journal, recovered) = reopen(&disk, config(dir.path(), 1 << 20));
        assert_eq!((live(&journal).as_slice(), recovered.cut, recovered.damaged), (expected, vec![], vec![]));
    }
}

#[test]
fn a_new_file_on_a_full_disk_is_deleted() {
    for room in 0..FILE_HEADER {
        let (dir, disk, journal) = journal(1 << 20);
        disk.change(|plan| plan.room = Some(room));
        let error = append(&journal, 1, &[1], 100).unwrap_err();
        assert!(matches!(error, AppendError::Write { .. }), "{error}");
        assert!(files(dir.path()).is_empty());
        disk.change(|plan| plan.room = None);
        append(&journal, 1, &[1], 100).unwrap();
        assert_eq!(live(&journal), [1]);
    }
}

#[test]
fn a_torn_end_that_cannot_be_truncated_is_reported_at_the_next_opening() {
    let (dir, disk, journal) = journal(1 << 20);
    append(&journal, 0, &[1], 100).unwrap();
    disk.change(|plan| (plan.room, plan.fail_truncates) = (Some(50), true));
    append(&journal, 1, &[1], 100).unwrap_err();
    disk.change(|plan| (plan.room, plan.fail_truncates) = (None, false));
    append(&journal, 2, &[1], 100).unwrap();
    assert_eq!(file_numbers(&journal), [1, 2]);
    drop(journal);
    let (journal, recovered) = reopen(&disk, config(dir.path(), 1 << 20));
    assert_eq!(live(&journal), [0, 2]);
    assert_eq!((recovered.cut.len(), recovered.damaged.len()), (0, 1));
    assert_eq!((recovered.damaged[0].bytes, &recovered.damaged[0].file), (50, &file_path(dir.path(), 1)));
}

#[test]
fn after_a_failed_sync_the_file_is_never_synced_nor_written_again() {
    let (dir, disk, journal) = journal(1 << 20);
    append(&journal, 0, &[1], 100).unwrap();
    let len = file_path(dir.path(), 1).metadata().unwrap().len();
    disk.change(|plan| plan.fail_syncs = true);
    let error = append(&journal, 1, &[1], 100).unwrap_err();
    assert!(matches!(error, AppendError::Sync { .. }), "{error}");
    let syncs = disk.plan().syncs;
    disk.change(|plan| plan.fail_syncs = false);
    append(&journal, 2, &[1], 100).unwrap();
    assert_eq!(disk.plan().syncs, syncs + 1, "only the new file is synced");
    assert_eq!(file_numbers(&journal), [1, 2]);
    assert_eq!(file_path(dir.path(), 1).metadata().unwrap().len(), len, "truncated to the kept blocks");
    drop(journal);
    let (journal, recovered) = reopen(&disk, config(dir.path(), 1 << 20));
    assert_eq!((live(&journal), recovered.cut, recovered.damaged), (vec![0, 2], vec![], vec![]));
}

#[test]
fn a_batch_over_several_files_keeps_what_was_synced_before_the_error() {
    let (_dir, disk, journal) = journal(1);
    disk.change(|plan| plan.hold_syncs = true);
    let first = append_later(&journal, 0, &[1], 100);
    disk.wait_until(|plan| plan.syncs == 1);
    let batch: Vec<_> = (1..=5).map(|seq| append_later(&journal, seq, &[1], 100)).collect();
    // Space for two more files and a part of the third.
    disk.change(|plan| (plan.hold_syncs, plan.room) = (false, Some(2 * (FILE_HEADER + RECORD) + 100)));
    first.recv_timeout(PATIENCE).unwrap().unwrap();
    let outcomes: Vec<bool> =
        batch.iter().map(|outcome| outcome.recv_timeout(PATIENCE).unwrap().is_ok()).collect();
    assert_eq!(outcomes, [true, true, false, false, false]);
    assert_eq!(live(&journal), [0, 1, 2]);
    assert_eq!(journal.usage().queued_bytes, 0);
}

#[test]
fn a_failed_sync_after_an_interval_loses_nothing_that_was_acknowledged() {
    let dir = tempdir().unwrap();
    let disk = TestDisk::default();
    let sync = SyncPolicy::Interval(Duration::from_millis(1));
    let (journal, _) = reopen(&disk, JournalConfig { sync, ..config(dir.path(), 1 << 20) });
    disk.change(|plan| plan.fail_syncs = true);
    append(&journal, 0, &[1], 100).unwrap();
    disk.wait_until(|plan| plan.failed_syncs == 1);
    disk.change(|plan| plan.fail_syncs = false);
    append(&journal, 1, &[1], 100).unwrap();
    assert_eq!(live(&journal), [0, 1]);
    assert_eq!(file_numbers(&journal), [1, 2]);
}

#[test]
fn blocks_are_refused_while_free_space_is_below_the_minimum() {
    let dir = tempdir().unwrap();
    let disk = TestDisk::default();
    let (journal, _) = reopen(&disk, JournalConfig { min_free_bytes: 1000, ..config(dir.path(), 1 << 20) });
    let free = |bytes| disk.change(|plan: &mut FaultPlan| plan.free_bytes = Some(bytes));
    free(1500);
    append(&journal, 0, &[1], 100).unwrap();
    free(999);
    let full = Full::Disk { free_bytes: 999, min_free_bytes: 1000 };
    assert_eq!(journal.usage().accepting, Err(full.clone()));
    let error = append(&journal, 1, &[1], 100).unwrap_err();
    assert!(matches!(&error, AppendError::Full(reason) if *reason == full), "{error}");
    append(&journal, 0, &[1], 100).unwrap();
    free(1500);
    assert_eq!(journal.usage().accepting, Ok(()));
    append(&journal, 1, &[1], 100).unwrap();
}

#[test]
fn free_space_is_not_measured_for_each_block_and_accepted_blocks_count_in_between() {
    let dir = tempdir().unwrap();
    let disk = TestDisk::default();
    disk.change(|plan| plan.free_bytes = Some(1000));
    let config = config(dir.path(), 1 << 20);
    let shards = ShardCount::DEFAULT;
    let (journal, _) = Journal::open_on(config, shards, Arc::new(disk.clone()), PATIENCE).unwrap();
    let taken = (0..10).filter(|&seq| append(&journal, seq, &[1], 100).is_ok()).count();
    assert_eq!((taken, disk.plan().asked_for_space), (5, 1), "five records of 184 bytes");
}

#[test]
fn the_size_limit_holds_and_trimming_frees_space() {
    let dir = tempdir().unwrap();
    let disk = TestDisk::default();
    let (journal, _) = reopen(&disk, JournalConfig { limit_bytes: Some(900), ..config(dir.path(), 1 << 20) });
    let taken = (0..10).take_while(|&seq| append(&journal, seq, &[1], 100).is_ok()).count();
    assert_eq!((taken, journal.usage().blocks), (4, 4));
    let error = append(&journal, 9, &[1], 100).unwrap_err();
    assert!(matches!(error, AppendError::Full(Full::Limit { limit_bytes: 900, .. })), "{error}");
    assert!(journal.usage().disk_bytes <= 900);
    // The active file is deleted too. Otherwise a small limit would stay reached for ever.
    journal.trim(shard(2), bucket(1), &covering(&[(1, 0), (1, 1), (1, 2), (1, 3)]));
    while journal.usage().files > 0 {
        std::thread::yield_now();
    }
    append(&journal, 9, &[1], 100).unwrap();
    assert_eq!(live(&journal), [9]);
}

#[test]
fn a_block_fits_into_its_reservation_whatever_is_appended_meanwhile() {
    let dir = tempdir().unwrap();
    let disk = TestDisk::default();
    let (journal, _) = reopen(&disk, JournalConfig { limit_bytes: Some(900), ..config(dir.path(), 1 << 20) });
    for seq in 0..3 {
        append(&journal, seq, &[1], 100).unwrap();
    }
    let is_full =
        |error: AppendError| matches!(error, AppendError::Full(Full::Limit { limit_bytes: 900, .. }));
    let reserve = |seq| journal.reserve(&journal.plug(), id(1, 2, seq), &block(1, 2, seq, 100));
    let space = reserve(3).unwrap();
    assert!(is_full(reserve(4).unwrap_err()) && is_full(append(&journal, 5, &[1], 100).unwrap_err()));
    let _live_block = reserve(0).expect("a live block needs no space");
    let (done, outcome) = done();
    journal.append_reserved(&journal.plug(), space, id(1, 2, 3), vec![bucket(1)], block(1, 2, 3, 100), done);
    outcome.recv_timeout(PATIENCE).unwrap().unwrap();
    assert_eq!(live(&journal), [0, 1, 2, 3]);
    assert_eq!(journal.usage().queued_bytes, 0);
}

#[test]
fn a_reservation_that_is_not_used_frees_its_space() {
    let dir = tempdir().unwrap();
    let disk = TestDisk::default();
    let (journal, _) = reopen(&disk, JournalConfig { limit_bytes: Some(300), ..config(dir.path(), 1 << 20) });
    let space = journal.reserve(&journal.plug(), id(1, 2, 0), &block(1, 2, 0, 100)).unwrap();
    append(&journal, 1, &[1], 100).unwrap_err();
    drop(space);
    append(&journal, 1, &[1], 100).unwrap();
}

#[test]
fn a_journal_with_less_space_than_the_last_refused_block_needs_is_full() {
    let dir = tempdir().unwrap();
    let disk = TestDisk::default();
    let (journal, _) = reopen(&disk, JournalConfig { limit_bytes: Some(900), ..config(dir.path(), 1 << 20) });
    for seq in 0..4 {
        append(&journal, seq, &[1], 100).unwrap();
    }
    assert_eq!(journal.accepting(), Ok(()), "a small block fits");
    append(&journal, 4, &[1], 100).unwrap_err();
    assert!(matches!(journal.accepting(), Err(Full::Limit { .. })));
    journal.trim(shard(2), bucket(1), &covering(&[(1, 0), (1, 1), (1, 2), (1, 3)]));
    while journal.usage().files > 0 {
        std::thread::yield_now();
    }
    assert_eq!(journal.accepting(), Ok(()));
}

#[test]
fn a_file_that_cannot_be_deleted_is_deleted_after_the_next_opening() {
    let (dir, disk, journal) = journal(1);
    append(&journal, 0, &[1], 100).unwrap();
    append(&journal, 1, &[1], 100).unwrap();
    disk.change(|plan| plan.fail_removes = true);
    journal.trim(shard(2), bucket(1), &covering(&[(1, 0)]));
    disk.wait_until(|plan| plan.removes == 1);
    assert_eq!((live(&journal), files(dir.path()).len()), (vec![1], 2));
    disk.change(|plan| plan.fail_removes = false);
    drop(journal);
    // Trimmed blocks may be back after a restart.
    let (journal, _) = reopen(&disk, config(dir.path(), 1));
    assert_eq!(live(&journal), [0, 1]);
    journal.trim(shard(2), bucket(1), &covering(&[(1, 0)]));
    assert_eq!(live(&journal), [1]);
    journal.close();
    assert_eq!(files(dir.path()).len(), 1);
}

#[test]
fn nothing_is_acknowledged_into_a_deleted_folder() {
    let (dir, _disk, journal) = journal(1 << 20);
    append(&journal, 0, &[1], 100).unwrap();
    std::fs::remove_dir_all(dir.path()).unwrap();
    for seq in 1..4 {
        let error = append(&journal, seq, &[1], 100).unwrap_err();
        assert!(matches!(error, AppendError::Sync { .. } | AppendError::Write { .. }), "{error}");
        assert!(matches!(journal.accepting(), Err(Full::Failing { .. })));
    }
    let entry = journal.blocks(shard(2))[0];
    assert!(matches!(journal.read(&entry), Err(crate::ReadError::Io { .. })), "it is lost, not trimmed");
}

#[test]
fn a_dead_disk_refuses_blocks_before_they_are_counted_until_a_probe_succeeds() {
    let (dir, disk, journal) = journal(1 << 20);
    append(&journal, 0, &[1], 100).unwrap();
    disk.change(|plan| plan.is_dead = true);
    append(&journal, 1, &[1], 100).unwrap_err();
    let refused = journal.accepting().unwrap_err().to_string();
    assert!(refused.contains("cannot write to the journal's disk: cannot"), "{refused}");
    disk.change(|plan| plan.is_dead = false);
    let patience = std::time::Instant::now() + PATIENCE;
    while journal.accepting().is_err() {
        assert!(std::time::Instant::now() < patience, "no probe found that it works again");
        std::thread::yield_now();
    }
    append(&journal, 2, &[1], 100).unwrap();
    assert_eq!(live(&journal), [0, 2]);
    assert!(!dir.path().join(crate::disk::PROBE).exists());
}

#[test]
fn a_stalled_disk_blocks_only_the_writer_and_blocks_are_refused_after_a_while() {
    let (dir, disk, journal) = journal(1);
    append(&journal, 0, &[1], 100).unwrap();
    append(&journal, 1, &[1], 100).unwrap();
    disk.change(|plan| plan.hold_syncs = true);
    let waits = append_later(&journal, 2, &[1], 100);
    assert_eq!(journal.accepting(), Ok(()));
    // Leaves a file to delete. The deletion would block too.
    journal.trim(shard(2), bucket(1), &covering(&[(1, 0)]));
    disk.change(|plan| plan.passed = Duration::from_secs(5));
    assert!(matches!(journal.accepting(), Err(Full::Stalled { waited }) if waited.as_secs() >= 5));
    disk.change(|plan| plan.hold_syncs = false);
    waits.recv_timeout(PATIENCE).unwrap().unwrap();
    assert_eq!(journal.accepting(), Ok(()));
    journal.close();
    assert_eq!((live(&journal), files(dir.path()).len()), (vec![1, 2], 2));
}

#[test]
fn an_unreadable_sector_loses_only_the_records_in_it() {
    let (dir, disk, journal) = journal(1 << 20);
    for seq in 0..40 {
        append(&journal, seq, &[1], 1000).unwrap();
    }
    drop(journal);
    disk.change(|plan| plan.bad_page = Some(4));
    let (journal, recovered) = reopen(&disk, config(dir.path(), 1 << 20));
    disk.change(|plan| plan.bad_page = None);
    let lost = 40 - live(&journal).len();
    assert!((4..=6).contains(&lost), "{lost}");
    assert_eq!((recovered.cut.len(), recovered.damaged.len()), (0, 1));
}

#[test]
fn an_unreadable_end_is_not_truncated_as_torn() {
    let (dir, disk, journal) = journal(1 << 20);
    for seq in 0..4 {
        append(&journal, seq, &[1], 1100).unwrap();
    }
    drop(journal);
    disk.change(|plan| plan.bad_page = Some(1));
    let (journal, recovered) = reopen(&disk, config(dir.path(), 1 << 20));
    assert_eq!((recovered.cut.len(), recovered.damaged.len()), (0, 1));
    drop(journal);
    disk.change(|plan| plan.bad_page = None);
    assert_eq!(
        live(&reopen(&disk, config(dir.path(), 1 << 20)).0),
        [0, 1, 2, 3],
        "it was readable after all"
    );
}
