//! Simulated disk of a host.
//!
//! After a power loss, a file has everything that was synced, and a part of what was written since: perhaps its beginning, perhaps zeros in
//! place of the rest. A new file may be gone if its folder was not synced. A deleted file may be back for the same reason.

use crate::random::Random;
use crate::time::Time;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tidemark_journal::{Disk, DiskFile};

/// Offset of the first record in a journal file.
const FIRST_RECORD: u64 = 32;

/// Injected faults of a disk.
#[derive(Clone, Debug, PartialEq)]
pub struct DiskFaults {
    /// Capacity. `None`: unlimited.
    pub capacity_bytes: Option<u64>,
    /// Fraction of writes that fail, from 0 to 1.
    pub failing_writes: f64,
    /// Fraction of syncs that fail. Their data is lost with the power.
    pub failing_syncs: f64,
    /// Duration of writing and syncing a batch.
    pub takes: Range<Duration>,
    /// All operations fail, including reads.
    pub is_dead: bool,
    /// Writes never return.
    pub is_stalled: bool,
}

impl Default for DiskFaults {
    /// 1 to 8 ms, and no failures.
    fn default() -> Self {
        let takes = Duration::from_millis(1)..Duration::from_millis(8);
        Self {
            capacity_bytes: None,
            failing_writes: 0.0,
            failing_syncs: 0.0,
            takes,
            is_dead: false,
            is_stalled: false,
        }
    }
}

/// Durability of a file's data and of its directory entry.
#[derive(Clone, Copy, Debug, Default)]
struct FileState {
    written: u64,
    durable: u64,
    entry_is_durable: bool,
}

#[derive(Debug)]
struct DiskState {
    generation: u64,
    files: BTreeMap<PathBuf, FileState>,
    /// Deleted files that come back if the power fails now, with the paths of their data.
    deleted: BTreeMap<PathBuf, (PathBuf, FileState)>,
    deletions: u64,
    faults: DiskFaults,
    random: Random,
}

#[derive(Debug)]
struct SharedDisk {
    time: Arc<Time>,
    began: Instant,
    trash: PathBuf,
    state: Mutex<DiskState>,
}

/// Simulated disk. Clones share their state.
#[derive(Clone, Debug)]
pub struct SimDisk(Arc<SharedDisk>);

/// Disk as one process sees it. All operations fail after the process has ended.
#[derive(Debug)]
struct MountedDisk {
    disk: Arc<SharedDisk>,
    generation: u64,
}

struct OpenFile {
    disk: Arc<SharedDisk>,
    generation: u64,
    path: PathBuf,
    file: File,
}

impl SimDisk {
    pub(crate) fn new(time: Arc<Time>, random: Random, trash: PathBuf) -> io::Result<Self> {
        fs::create_dir_all(&trash)?;
        let state = DiskState {
            generation: 0,
            files: BTreeMap::new(),
            deleted: BTreeMap::new(),
            deletions: 0,
            faults: DiskFaults::default(),
            random,
        };
        Ok(Self(Arc::new(SharedDisk { time, began: Instant::now(), trash, state: Mutex::new(state) })))
    }

    /// Replaces the injected faults.
    pub fn set(&self, faults: DiskFaults) {
        self.0.state().faults = faults;
    }

    /// Returns the disk for a process that starts now.
    pub(crate) fn mount(&self) -> Arc<dyn Disk> {
        let generation = self.0.state().generation;
        Arc::new(MountedDisk { disk: Arc::clone(&self.0), generation })
    }

    /// Draws the duration of the next batch.
    pub(crate) fn draw_delay(&self) -> Duration {
        let mut state = self.0.state();
        let takes = state.faults.takes.clone();
        state.random.between(&takes)
    }

    /// Returns true if writes do not return.
    pub(crate) fn is_stalled(&self) -> bool {
        self.0.state().faults.is_stalled
    }

    /// Flips a bit of a journal file, as a bad sector does.
    pub(crate) fn flip_bit(&self) -> io::Result<()> {
        let mut state = self.0.state();
        let DiskState { files, random, .. } = &mut *state;
        let has_records =
            |(path, state): &(&PathBuf, &FileState)| path.exists() && state.written > FIRST_RECORD;
        let Some((path, file_state)) = files.iter().rfind(has_records) else { return Ok(()) };
        let at = FIRST_RECORD + random.up_to(file_state.written - FIRST_RECORD - 1);
        let file = OpenOptions::new().read(true).write(true).open(path)?;
        let mut byte = [0];
        DiskFile::read_exact_at(&file, &mut byte, at)?;
        byte[0] ^= 1 << random.up_to(7);
        DiskFile::write_at(&file, &byte, at).map(|_| ())
    }

    /// Deletes all files, even if a process has them open.
    pub(crate) fn lose_files(&self) -> io::Result<()> {
        let mut state = self.0.state();
        let DiskState { files, deleted, .. } = &mut *state;
        let kept = std::mem::take(deleted).into_values().map(|(kept_at, _)| kept_at);
        std::mem::take(files).into_keys().chain(kept).try_for_each(fs::remove_file)
    }

    /// Ends the access of the current process. Data that it has written stays.
    pub(crate) fn detach(&self) {
        self.0.state().generation += 1;
    }

    /// Simulates a power loss.
    pub(crate) fn lose_power(&self) -> io::Result<()> {
        let mut state = self.0.state();
        state.generation += 1;
        let DiskState { files, deleted, random, .. } = &mut *state;
        for (path, (kept_at, file_state)) in std::mem::take(deleted) {
            if random.happens(0.5) && !path.exists() {
                fs::rename(&kept_at, &path)?;
                files.insert(path, file_state);
            } else {
                fs::remove_file(&kept_at)?;
            }
        }
        let mut lost = Vec::new();
        for (path, file_state) in files.iter_mut() {
            if !file_state.entry_is_durable && random.happens(0.5) {
                fs::remove_file(path)?;
                lost.push(path.clone());
                continue;
            }
            let unsynced = file_state.written.saturating_sub(file_state.durable);
            let left = file_state.durable + random.up_to(unsynced);
            let file = OpenOptions::new().write(true).open(path)?;
            file.set_len(left)?;
            if left < file_state.written && random.happens(0.25) {
                file.set_len(file_state.written)?;
            }
            let len = file.metadata()?.len();
            *file_state = FileState { written: len, durable: len, entry_is_durable: true };
        }
        for path in &lost {
            files.remove(path);
        }
        Ok(())
    }
}

fn injected_error(what: &str) -> io::Error {
    io::Error::other(format!("{what} fails, as the simulation has it"))
}

impl SharedDisk {
    fn state(&self) -> MutexGuard<'_, DiskState> {
        self.state.lock()
    }

    /// Returns the state for a process, if the process is still running.
    fn of(&self, generation: u64) -> io::Result<MutexGuard<'_, DiskState>> {
        let state = self.state();
        if state.generation != generation {
            return Err(injected_error("a disk whose process is gone"));
        }
        if state.faults.is_dead {
            return Err(injected_error("a dead disk"));
        }
        Ok(state)
    }
}

impl DiskState {
    fn free_bytes(&self) -> u64 {
        let used: u64 = self.files.values().map(|file_state| file_state.written).sum();
        self.faults.capacity_bytes.map_or(u64::MAX, |capacity| capacity.saturating_sub(used))
    }
}

impl MountedDisk {
    fn open_file(&self, path: &Path, options: &OpenOptions) -> io::Result<Box<dyn DiskFile>> {
        let file = options.open(path)?;
        let mut state = self.disk.of(self.generation)?;
        if !state.files.contains_key(path) {
            let len = file.metadata()?.len();
            let file_state = FileState { written: len, durable: len, entry_is_durable: true };
            state.files.insert(path.to_owned(), file_state);
        }
        let disk = Arc::clone(&self.disk);
        let generation = self.generation;
        Ok(Box::new(OpenFile { disk, generation, path: path.to_owned(), file }))
    }
}

impl Disk for MountedDisk {
    fn create(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        let mut state = self.disk.of(self.generation)?;
        let file = OpenOptions::new().read(true).write(true).create_new(true).open(path)?;
        if let Some((kept_at, _)) = state.deleted.remove(path) {
            fs::remove_file(kept_at)?;
        }
        state.files.insert(path.to_owned(), FileState::default());
        let disk = Arc::clone(&self.disk);
        let generation = self.generation;
        Ok(Box::new(OpenFile { disk, generation, path: path.to_owned(), file }))
    }

    fn open(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.open_file(path, OpenOptions::new().read(true))
    }

    fn open_for_repair(&self, path: &Path) -> io::Result<Box<dyn DiskFile>> {
        self.open_file(path, OpenOptions::new().read(true).write(true))
    }

    fn remove(&self, path: &Path) -> io::Result<()> {
        let mut state = self.disk.of(self.generation)?;
        let file_state = state.files.remove(path).unwrap_or_default();
        if !file_state.entry_is_durable {
            return fs::remove_file(path);
        }
        state.deletions += 1;
        let kept_at = self.disk.trash.join(state.deletions.to_string());
        fs::rename(path, &kept_at)?;
        state.deleted.insert(path.to_owned(), (kept_at, file_state));
        Ok(())
    }

    fn sync_dir(&self, dir: &Path) -> io::Result<()> {
        let mut state = self.disk.of(self.generation)?;
        let share = state.faults.failing_syncs;
        if state.random.happens(share) {
            return Err(injected_error("syncing a folder"));
        }
        for (path, file_state) in &mut state.files {
            file_state.entry_is_durable |= path.parent() == Some(dir);
        }
        let deleted: Vec<PathBuf> =
            state.deleted.keys().filter(|path| path.parent() == Some(dir)).cloned().collect();
        for path in deleted {
            if let Some((kept_at, _)) = state.deleted.remove(&path) {
                fs::remove_file(kept_at)?;
            }
        }
        Ok(())
    }

    fn free_bytes(&self, _: &Path) -> io::Result<u64> {
        Ok(self.disk.of(self.generation)?.free_bytes())
    }

    fn draw_salt(&self) -> io::Result<u32> {
        Ok(self.disk.of(self.generation)?.random.next() as u32)
    }

    fn now(&self) -> Instant {
        self.disk.began + self.disk.time.now()
    }
}

impl DiskFile for OpenFile {
    fn len(&self) -> io::Result<u64> {
        let _state = self.disk.of(self.generation)?;
        DiskFile::len(&self.file)
    }

    fn read_exact_at(&self, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        let _state = self.disk.of(self.generation)?;
        DiskFile::read_exact_at(&self.file, bytes, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> io::Result<usize> {
        let mut state = self.disk.of(self.generation)?;
        let share = state.faults.failing_writes;
        if state.random.happens(share) {
            return Err(injected_error("writing"));
        }
        let room = usize::try_from(state.free_bytes()).unwrap_or(usize::MAX);
        let taken = bytes.get(..room).unwrap_or(bytes);
        if taken.is_empty() {
            return Err(io::ErrorKind::StorageFull.into());
        }
        let count = DiskFile::write_at(&self.file, taken, offset)?;
        if let Some(file_state) = state.files.get_mut(&self.path) {
            file_state.written = file_state.written.max(offset + count as u64);
            file_state.durable = file_state.durable.min(offset);
        }
        Ok(count)
    }

    fn truncate(&self, len: u64) -> io::Result<()> {
        let mut state = self.disk.of(self.generation)?;
        DiskFile::truncate(&self.file, len)?;
        if let Some(file_state) = state.files.get_mut(&self.path) {
            file_state.written = len;
            file_state.durable = file_state.durable.min(len);
        }
        Ok(())
    }

    fn sync_data(&self) -> io::Result<()> {
        let mut state = self.disk.of(self.generation)?;
        let share = state.faults.failing_syncs;
        if state.random.happens(share) {
            return Err(injected_error("syncing"));
        }
        if let Some(file_state) = state.files.get_mut(&self.path) {
            file_state.durable = file_state.written;
        }
        Ok(())
    }

    fn is_at(&self, path: &Path) -> io::Result<bool> {
        let _state = self.disk.of(self.generation)?;
        self.file.is_at(path)
    }
}
