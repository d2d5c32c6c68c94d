//! Journals that are driven manually, as in simulations.

use super::disk::TestDisk;
use super::*;
use crate::{Disk, ManualDriver, SyncPolicy};
use std::sync::{Arc, Mutex};
use tempfile::{TempDir, tempdir};

fn open_driven(config: JournalConfig, disk: &TestDisk) -> (Journal, Recovered, ManualDriver) {
    Journal::open_driven(config, ShardCount::DEFAULT, Arc::new(disk.clone())).unwrap()
}

fn driven() -> (TempDir, TestDisk, Journal, ManualDriver) {
    let dir = tempdir().unwrap();
    let disk = TestDisk::default();
    let (journal, _, driver) = open_driven(config(dir.path(), 1 << 20), &disk);
    (dir, disk, journal, driver)
}

fn reopened(dir: &TempDir) -> Vec<u64> {
    let (journal, _, _driver) = open_driven(config(dir.path(), 1 << 20), &TestDisk::default());
    live(&journal)
}

#[test]
fn a_step_writes_queued_blocks_and_acknowledged_ones_survive() {
    let (dir, _, journal, driver) = driven();
    let outcomes: Vec<_> = (0..3).map(|seq| append_later(&journal, seq, &[1], 100)).collect();
    assert!(outcomes.iter().all(|outcome| outcome.try_recv().is_err()));
    assert!(driver.step());
    for outcome in &outcomes {
        outcome.try_recv().unwrap().unwrap();
    }
    drop(journal);
    drop(driver);
    assert_eq!(reopened(&dir), [0, 1, 2]);
}

#[test]
fn queued_blocks_are_lost_with_the_last_handle() {
    let (dir, _, journal, driver) = driven();
    let kept = append_later(&journal, 0, &[1], 100);
    driver.step();
    kept.try_recv().unwrap().unwrap();
    let lost = append_later(&journal, 1, &[1], 100);
    drop(journal);
    assert!(matches!(lost.try_recv().unwrap(), Err(AppendError::Closed)));
    assert!(!driver.step());
    assert_eq!(reopened(&dir), [0]);
}

#[test]
fn queued_blocks_are_lost_with_the_driver_although_a_callback_holds_the_journal() {
    let (dir, _, journal, driver) = driven();
    let (done, outcome) = done();
    let held = journal.clone();
    let done = Box::new(move |result| {
        done(result);
        drop(held);
    });
    journal.append(id(1, 2, 0), vec![bucket(1)], block(1, 2, 0, 100), done);
    drop(journal);
    drop(driver);
    assert!(matches!(outcome.try_recv().unwrap(), Err(AppendError::Closed)));
    assert!(reopened(&dir).is_empty());
}

#[test]
fn closing_writes_queued_blocks_and_unlocks_the_folder() {
    let (dir, _, journal, driver) = driven();
    let outcome = append_later(&journal, 0, &[1], 100);
    journal.close();
    outcome.try_recv().unwrap().unwrap();
    assert!(!driver.step());
    assert!(matches!(append_later(&journal, 1, &[1], 100).try_recv().unwrap(), Err(AppendError::Closed)));
    assert_eq!(reopened(&dir), [0]);
}

#[test]
fn a_crash_between_writing_and_syncing_acknowledges_nothing() {
    let (dir, disk, journal, driver) = driven();
    // The disk fails from the sync on.
    disk.change(|plan| (plan.fail_syncs, plan.fail_truncates, plan.fail_removes) = (true, true, true));
    let outcome = append_later(&journal, 0, &[1], 100);
    driver.step();
    assert!(matches!(outcome.try_recv().unwrap(), Err(AppendError::Sync { .. })));
    drop((journal, driver));
    // The block was not reported as kept, so both outcomes are valid. This disk has it.
    assert_eq!(reopened(&dir), [0]);
}

#[test]
fn a_callback_can_append_and_add_barriers() {
    let (_dir, _, journal, driver) = driven();
    let inner = Arc::new(Mutex::new(None));
    let outer = journal.clone();
    let slot = Arc::clone(&inner);
    let done = Box::new(move |_| {
        let (done, passed) = done();
        append_and_forget(&outer, 1);
        outer.barrier_for_shard(shard(3), done);
        *slot.lock().unwrap() = Some(passed);
    });
    journal.append(id(1, 2, 0), vec![bucket(1)], block(1, 2, 0, 100), done);
    driver.step();
    inner.lock().unwrap().take().unwrap().try_recv().unwrap().unwrap();
    assert_eq!(journal.usage().blocks, 1);
}

#[test]
fn a_shard_barrier_waits_for_queued_blocks_although_a_kept_one_was_appended_again_after_them() {
    let (_dir, _, journal, driver) = driven();
    append_and_forget(&journal, 0);
    driver.step();
    append_and_forget(&journal, 1);
    append_later(&journal, 0, &[1], 100).try_recv().unwrap().unwrap();
    let barrier = |number| {
        let (done, passed) = done();
        journal.barrier_for_shard(shard(number), done);
        passed
    };
    let of_shard = barrier(2);
    let of_another = barrier(3);
    of_another.try_recv().unwrap().unwrap();
    assert!(of_shard.try_recv().is_err(), "block 1 is not written yet");
    driver.step();
    of_shard.try_recv().unwrap().unwrap();
    barrier(2).try_recv().unwrap().unwrap();
}

#[test]
fn an_interval_is_measured_with_the_disks_clock() {
    let dir = tempdir().unwrap();
    let disk = TestDisk::default();
    let interval = SyncPolicy::Interval(Duration::from_secs(3600));
    let settings = JournalConfig { sync: interval, ..config(dir.path(), 1 << 20) };
    let (journal, _, driver) = open_driven(settings, &disk);
    let outcome = append_later(&journal, 0, &[1], 100);
    driver.step();
    outcome.try_recv().unwrap().unwrap();
    assert_eq!(disk.plan().syncs, 0);
    disk.change(|plan| plan.passed = Duration::from_secs(3600));
    driver.step();
    assert_eq!(disk.plan().syncs, 1);
}

#[test]
fn a_file_without_live_blocks_is_deleted_by_the_next_step() {
    let (dir, _, journal, driver) = driven();
    let outcome = append_later(&journal, 0, &[1], 100);
    driver.step();
    outcome.try_recv().unwrap().unwrap();
    journal.trim(shard(2), bucket(1), &covering(&[(1, 0)]));
    assert_eq!(files(dir.path()).len(), 1);
    driver.step();
    assert!(files(dir.path()).is_empty());
}

#[test]
fn the_disk_draws_the_salts() {
    let contents = |salt| {
        let dir = tempdir().unwrap();
        let disk = TestDisk::default();
        disk.change(|plan| plan.salt = Some(salt));
        let (journal, _, driver) = open_driven(config(dir.path(), 1 << 20), &disk);
        append_and_forget(&journal, 0);
        driver.step();
        std::fs::read(dir.path().join(&files(dir.path())[0])).unwrap()
    };
    assert_eq!(contents(7), contents(7));
    assert_ne!(contents(7), contents(8));
    let disk: &dyn Disk = &crate::disk::RealDisk;
    assert_ne!(disk.draw_salt().unwrap(), disk.draw_salt().unwrap());
}

fn append_and_forget(journal: &Journal, seq: u64) {
    journal.append(id(1, 2, seq), vec![bucket(1)], block(1, 2, seq, 100), Box::new(|_| {}));
}

#[test]
fn the_lag_is_the_age_of_the_oldest_block_without_an_outcome() {
    let (_dir, disk, journal, driver) = driven();
    assert_eq!(journal.progress(), Progress { kept: 0, lag: Duration::ZERO });
    let _first = append_later(&journal, 0, &[1], 100);
    disk.change(|plan| plan.passed += Duration::from_secs(2));
    let _second = append_later(&journal, 1, &[1], 100);
    disk.change(|plan| plan.passed += Duration::from_secs(1));
    let queued = journal.progress();
    assert!(queued.kept == 0 && (3..4).contains(&queued.lag.as_secs()), "{queued:?}");
    driver.step();
    assert_eq!(journal.progress(), Progress { kept: 2, lag: Duration::ZERO });
}
