//! Disk with injected failures.

use crate::disk::{Disk, DiskFile, RealDisk};
use std::io;
use std::path::Path;
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// Chosen failures, and counts of operations.
#[derive(Default)]
pub(crate) struct FaultPlan {
    /// Remaining bytes until writes fail because the disk is full. The last write before that is short.
    pub(crate) room: Option<u64>,
    /// Largest number of bytes that one write accepts.
    pub(crate) short_writes: Option<usize>,
    pub(crate) fail_syncs: bool,
    pub(crate) fail_truncates: bool,
    pub(crate) fail_removes: bool,
    pub(crate) removes: usize,
    /// All operations fail.
    pub(crate) is_dead: bool,
    /// Number of a 4 KiB page that cannot be read in any file.
    pub(crate) bad_page: Option<u64>,
    pub(crate) free_bytes: Option<u64>,
    /// Syncs and deletions block while this is set.
    pub(crate) hold_syncs: bool,
    pub(crate) syncs: usize,
    pub(crate) failed_syncs: usize,
    pub(crate) dir_syncs: usize,
    pub(crate) writes: usize,
    pub(crate) asked_for_space: usize,
    /// Salt of all files. Random if not set.
    pub(crate) salt: Option<u32>,
    /// Time by which the disk's clock is ahead.
    pub(crate) passed: Duration,
}

#[derive(Default)]
struct DiskState {
    plan: Mutex<FaultPlan>,
    changed: Condvar,
}

/// Clones share one disk.
#[derive(Clone, Default)]
pub(crate) struct TestDisk(Arc<DiskState>);

struct TestFile {
    disk: TestDisk,
    file: Box<dyn DiskFile>,
}

impl TestDisk {
    pub(crate) fn plan(&self) -> MutexGuard<'_, FaultPlan> {
        self.0.plan.lock().unwrap()
    }

    pub(crate) fn change(&self, change: impl FnOnce(&mut FaultPlan)) {
        change(&mut self.plan());
        self.0.changed.notify_all();
    }

    pub(crate) fn wait_until(&self, reached: impl Fn(&FaultPlan) -> bool) {
        let (_plan, timeout) =
            self.0.changed.wait_timeout_while(self.plan(), super::PATIENCE, |plan| !reached(plan)).unwrap();
        assert!(!timeout.timed_out(), "never reached");
    }

    fn wait_while_held(&self) -> MutexGuard<'_, FaultPlan> {
        let held = |plan: &mut FaultPlan| plan.hold_syncs;
        self.0.changed.wait_timeout_while(self.plan(), super::PATIENCE, held).unwrap().0
    }

    fn wrap(&self, file: Box<dyn DiskFile>) -> Box<dyn DiskFile> {
        Box::new(TestFile { disk: self.clone(), file })
    }
}

fn failed(what: &str) -> io::Error {
    io::Error::other(format!("{what} fails, as planned"))
}

impl Disk for TestDisk {
    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        if self.plan().is_dead {
            return Err(failed("create"));
        }
        Ok(self.wrap(RealDisk.create(path)?))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        Ok(self.wrap(RealDisk.open(path)?))
    }

    fn open_for_repair(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        Ok(self.wrap(RealDisk.open_for_repair(path)?))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let fails = {
            let plan = self.wait_while_held();
            plan.fail_removes || plan.is_dead
        };
        let removed = if fails { Err(failed("remove")) } else { RealDisk.remove(path) };
        self.change(|plan| plan.removes += 1);
        removed
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        self.plan().dir_syncs += 1;
        RealDisk.sync_dir(dir)
    }

    fn free_bytes(&self, dir: &Path) -> io::Result<u64> {
        let mut plan = self.plan();
        plan.asked_for_space += 1;
        plan.free_bytes.map_or_else(|| RealDisk.free_bytes(dir), Ok)
    }

    fn draw_salt(&self) -> io::Result<u32> {
        self.plan().salt.map_or_else(|| RealDisk.draw_salt(), Ok)
    }

    fn now(&self) -> Instant {
        RealDisk.now() + self.plan().passed
    }
}

impl DiskFile for TestFile {
    fn len(&self) -> io::Result<u64> {
        self.file.len()
    }

    fn read_exact_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        if let Some(page) = self.disk.plan().bad_page.map(|page| page * 4096)
            && offset < page + 4096
            && page < offset + bytes.len() as u64
        {
            return Err(failed("read"));
        }
        self.file.read_exact_at(bytes, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        let mut plan = self.disk.plan();
        if plan.is_dead {
            return Err(failed("write"));
        }
        plan.writes += 1;
        let len = bytes.len().min(plan.short_writes.unwrap_or(usize::MAX));
        let len = len.min(plan.room.map_or(usize::MAX, |room| room as usize));
        if len == 0 {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let written = self.file.write_at(&bytes[..len], offset)?;
        plan.room = plan.room.map(|room| room - written as u64);
        Ok(written)
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        if self.disk.plan().fail_truncates { Err(failed("truncate")) } else { self.file.truncate(len) }
    }

    fn sync_data(&self) -> io::Result<()> {
        self.disk.change(|plan| plan.syncs += 1);
        let mut plan = self.disk.wait_while_held();
        if !plan.fail_syncs && !plan.is_dead {
            drop(plan);
            return self.file.sync_data();
        }
        plan.failed_syncs += 1;
        self.disk.0.changed.notify_all();
        Err(failed("sync"))
    }

    fn is_at(&self, path: &Path) -> io::Result<bool> {
        self.file.is_at(path)
    }
}
