//! Space that the journal may use.

use crate::config::JournalConfig;
use crate::disk::Disk;
use crate::error::Full;
use parking_lot::Mutex;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Shortest interval between two measurements of free space.
pub(crate) const REFRESH_INTERVAL: Duration = Duration::from_millis(200);

/// Bytes that count against the limits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DiskLoad {
    /// Size of all files.
    pub(crate) on_disk: u64,
    /// Size of accepted blocks that are not in files yet.
    pub(crate) queued: u64,
}

pub(crate) struct DiskBudget {
    disk: Arc<dyn Disk>,
    dir: PathBuf,
    min_free_bytes: u64,
    limit_bytes: Option<u64>,
    refresh_interval: Duration,
    free_space: Mutex<FreeSpace>,
}

struct FreeSpace {
    measured_at: Option<Instant>,
    /// `u64::MAX` if the disk did not report it.
    free: u64,
    /// Size of blocks that were queued at the measurement or accepted since.
    reserved: u64,
    /// Size of the record that was refused last.
    refused: u64,
}

impl DiskBudget {
    pub(crate) fn new(config: &JournalConfig, disk: Arc<dyn Disk>, refresh_interval: Duration) -> Self {
        Self {
            disk,
            dir: config.dir.clone(),
            min_free_bytes: config.min_free_bytes,
            limit_bytes: config.limit_bytes,
            refresh_interval,
            free_space: Mutex::new(FreeSpace { measured_at: None, free: u64::MAX, reserved: 0, refused: 0 }),
        }
    }

    /// Measures free space if the last measurement is old enough.
    pub(crate) fn refresh(&self, queued: u64) {
        let now = self.disk.now();
        {
            let mut free_space = self.free_space.lock();
            if free_space.measured_at.is_some_and(|at| now.duration_since(at) < self.refresh_interval) {
                return;
            }
            // Set before the measurement, so that no other thread measures too.
            free_space.measured_at = Some(now);
        }
        // A disk that does not report free space counts as empty. If it is full, the write fails.
        let free = self.disk.free_bytes(&self.dir).unwrap_or(u64::MAX);
        let mut free_space = self.free_space.lock();
        free_space.free = free;
        free_space.reserved = queued;
    }

    /// Checks that a record of `bytes` fits. With 0, checks that one as large as the last refused one does: a journal with room for a
    /// few bytes accepts no blocks.
    pub(crate) fn check(&self, bytes: u64, load: DiskLoad) -> Result<(), Full> {
        self.check_in(&mut self.free_space.lock(), bytes, load)
    }

    fn check_in(&self, free_space: &mut FreeSpace, bytes: u64, load: DiskLoad) -> Result<(), Full> {
        let needed = if bytes == 0 { free_space.refused.max(1) } else { bytes };
        let fits = self.fits(needed, load, free_space);
        if fits.is_err() {
            // A record that is larger than the journal would make it look full for ever.
            free_space.refused = needed.min(self.limit_bytes.map_or(u64::MAX, |limit| limit / 4));
        }
        fits
    }

    fn fits(&self, bytes: u64, load: DiskLoad, free_space: &FreeSpace) -> Result<(), Full> {
        let used_bytes = load.on_disk.saturating_add(load.queued);
        if let Some(limit_bytes) = self.limit_bytes
            && used_bytes.saturating_add(bytes) > limit_bytes
        {
            return Err(Full::Limit { used_bytes, limit_bytes });
        }
        let free_bytes = free_space.free.saturating_sub(free_space.reserved);
        if free_bytes < self.min_free_bytes.saturating_add(bytes) {
            return Err(Full::Disk { free_bytes, min_free_bytes: self.min_free_bytes });
        }
        Ok(())
    }

    /// Returns the free space at the last measurement, or `None` if the disk did not report it.
    pub(crate) fn free_bytes(&self) -> Option<u64> {
        Some(self.free_space.lock().free).filter(|&free| free < u64::MAX)
    }

    /// Returns true if the journal can take this many bytes in advance, without coming near any limit.
    pub(crate) fn can_spare(&self, bytes: u64) -> bool {
        let usable_bytes = self.free_bytes().unwrap_or(0).saturating_sub(self.min_free_bytes);
        self.limit_bytes.is_none() && bytes <= usable_bytes / 16
    }

    /// Reserves space for a record, if it [fits](Self::check).
    pub(crate) fn reserve(&self, bytes: u64, load: DiskLoad) -> Result<(), Full> {
        let mut free_space = self.free_space.lock();
        self.check_in(&mut free_space, bytes, load)?;
        free_space.reserved = free_space.reserved.saturating_add(bytes);
        Ok(())
    }

    /// Discards the last measurement, because a write failed or a file was deleted.
    pub(crate) fn expire(&self) {
        self.free_space.lock().measured_at = None;
    }
}
