//! Writer of the journal, which runs on one thread.
//!
//! All queued blocks are written and synced together, then reported. An error fails the batch, and truncates the file to the
//! blocks that were reported as kept. If the truncation or a sync fails, the file is never written again: after a failed sync,
//! the state of the disk is unknown, and the next sync of that file would still succeed.

pub(crate) mod active_file;
#[cfg(feature = "test-util")]
pub(crate) mod manual_driver;
pub(crate) mod plug;
pub(crate) mod queue;

use crate::config::SyncPolicy;
use crate::disk::folder_lock::FolderLock;
use crate::disk::{FileNumber, PROBE, file_path, write_all_at};
use crate::error::AppendError;
use crate::index::RecordLocation;
use crate::inner::JournalInner;
use crate::record::{self, FileHeader, Salt};
use active_file::ActiveFile;
use queue::{AppendCallback, AppendJob, WriterBatch};
use std::collections::VecDeque;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tidemark_model::data::blocks::block::BlockId;
use tidemark_model::data::time::BucketStart;

/// Approximate size of one write call.
const WRITE_BYTES: usize = 4 << 20;

/// Size of the files that one round deletes. The commit of a large bucket frees gigabytes, and blocks must not wait until all of them are gone.
const DELETE_BYTES: u64 = 64 << 20;

/// Shortest interval between batches while several blocks are queued, so that more blocks share a sync. A sync of a fast disk
/// takes less time than this. Without the interval, each sync would cover only a few blocks, and syncing would take more CPU time
/// than counting events.
const MIN_BATCH_INTERVAL: Duration = Duration::from_millis(1);

/// Interval between probes of a failing disk, and the size of each probe. While the disk fails, callers refuse blocks before they
/// are counted. Without probes, no write would show that the disk works again.
const PROBE_INTERVAL: Duration = Duration::from_millis(500);
const PROBE_BYTES: usize = 64 << 10;

/// Record that is buffered or written, and not reported yet.
struct UnreportedRecord {
    id: BlockId,
    buckets: Vec<BucketStart>,
    at: RecordLocation,
    done: AppendCallback,
}

/// State of the writer. Dropping it fails all remaining blocks, so that no caller waits for ever.
pub(crate) struct Writer {
    inner: Arc<JournalInner>,
    active: Option<ActiveFile>,
    next_file: FileNumber,
    jobs: VecDeque<AppendJob>,
    unreported: Vec<UnreportedRecord>,
    /// Records of the active file that are not written yet.
    buffer: Vec<u8>,
    /// Time at which the oldest unsynced record was written.
    dirty_since: Option<Instant>,
    /// Time of the next probe, while the disk fails.
    probe_at: Option<Instant>,
    /// Lock on the folder, held as long as the writer exists.
    _lock: FolderLock,
}

impl Writer {
    pub(crate) fn new(inner: Arc<JournalInner>, next_file: FileNumber, lock: FolderLock) -> Self {
        Self {
            inner,
            active: None,
            next_file,
            jobs: VecDeque::new(),
            unreported: Vec::new(),
            buffer: Vec::new(),
            dirty_since: None,
            probe_at: None,
            _lock: lock,
        }
    }

    /// Writes until the journal is closed.
    pub(crate) fn run(mut self) {
        let mut not_before = Instant::now();
        loop {
            self.inner.queue.wait(self.sync_due().into_iter().chain(self.probe_at).min());
            if let Some(pause) = not_before.checked_duration_since(Instant::now()) {
                std::thread::sleep(pause);
            }
            let batch = self.inner.queue.take(self.inner.disk.now());
            // A single block usually means that its sender waits for it before it sends the next. Waiting would gather nothing.
            if batch.jobs.len() > 1 {
                not_before = Instant::now() + MIN_BATCH_INTERVAL;
            }
            if self.run_round(batch) {
                return;
            }
        }
    }

    /// Writes and reports a batch, and maintains the active file. Returns `true` if that was the last round, because the journal
    /// is closed.
    pub(crate) fn run_round(&mut self, batch: WriterBatch) -> bool {
        let is_last = batch.closing && batch.jobs.is_empty();
        self.jobs = batch.jobs;
        if let Err(error) = self.write_batch() {
            self.fail(error);
        }
        if self.probe_at.is_some_and(|due| due <= self.inner.disk.now()) {
            self.probe();
        }
        let mut dead_files = batch.dead_files;
        if !batch.closing {
            let at_once = DELETE_BYTES.div_ceil(self.inner.config.segment_bytes.max(1)) as usize;
            self.inner.queue.delete(dead_files.split_off(at_once.min(dead_files.len())));
        }
        self.inner.remove_files(dead_files);
        if is_last || self.sync_due().is_some_and(|due| due <= self.inner.disk.now()) {
            self.sync_reported();
        }
        if is_last || self.inner.index().active_is_dead() {
            self.close_file();
        }
        is_last
    }

    fn sync_due(&self) -> Option<Instant> {
        match self.inner.config.sync {
            SyncPolicy::Always => None,
            // `None` if the sum overflows: such an interval never ends.
            SyncPolicy::Interval(interval) => self.dirty_since?.checked_add(interval),
        }
    }

    fn write_batch(&mut self) -> Result<(), AppendError> {
        while let Some(job) = self.jobs.front() {
            let bytes = job.bytes;
            let salt = self.ensure_file(bytes)?;
            let Some(job) = self.jobs.pop_front() else { break };
            self.buffer_record(job, salt);
            if self.buffer.len() >= WRITE_BYTES {
                self.flush()?;
            }
        }
        self.commit()
    }

    /// Makes sure that the active file has room for a record. Returns the file's salt.
    fn ensure_file(&mut self, bytes: u64) -> Result<Salt, AppendError> {
        if let Some(active) = &self.active {
            let end = active.written() + self.buffer.len() as u64;
            let empty = end == record::FILE_HEADER_BYTES as u64;
            if empty || end + bytes <= self.inner.config.segment_bytes {
                return Ok(active.salt);
            }
            self.commit()?;
            self.sync_reported();
            self.close_file();
            return self.create_file().inspect(|_| self.preallocate());
        }
        self.create_file()
    }

    /// Gives the successor of a full file its space in one piece, so that each sync has less metadata to write.
    fn preallocate(&self) {
        let bytes = self.inner.config.segment_bytes;
        if let Some(active) = self.active.as_ref().filter(|_| self.inner.budget.can_spare(bytes)) {
            active.preallocate(bytes);
        }
    }

    fn create_file(&mut self) -> Result<Salt, AppendError> {
        let number = self.next_file;
        let path = || file_path(&self.inner.config.dir, number);
        let salt = self.inner.disk.draw_salt().map_err(|error| write_error(path(), error))?;
        // The number is not used again, even if creating the file fails. `u32` is large enough for that.
        self.next_file = number.saturating_add(1);
        let header = FileHeader { number, shards: self.inner.shards.get(), salt };
        let active = ActiveFile::create(&*self.inner.disk, &self.inner.config.dir, header)
            .map_err(|error| write_error(path(), error))?;
        let mut index = self.inner.index();
        index.set_file_bytes(number, active.settled());
        index.set_active(Some(number));
        drop(index);
        self.active = Some(active);
        Ok(salt)
    }

    /// Encodes a record into the buffer.
    fn buffer_record(&mut self, job: AppendJob, salt: Salt) {
        let Some(active) = &self.active else { return };
        let start = self.buffer.len();
        record::encode(&mut self.buffer, salt, job.id, &job.buckets, &job.block);
        let at = RecordLocation {
            file: active.number,
            bytes: (self.buffer.len() - start) as u32,
            plain_bytes: job.bytes as u32,
            offset: active.written() + start as u64,
        };
        self.unreported.push(UnreportedRecord { id: job.id, buckets: job.buckets, at, done: job.done });
    }

    fn flush(&mut self) -> Result<(), AppendError> {
        let Some(active) = &mut self.active else { return Ok(()) };
        let written = active.write(&self.buffer);
        self.buffer.clear();
        self.buffer.shrink_to(2 * WRITE_BYTES);
        written.map_err(|error| write_error(active.path.clone(), error))
    }

    /// Writes the buffer, syncs it if that is the policy, and reports its blocks as kept.
    fn commit(&mut self) -> Result<(), AppendError> {
        self.flush()?;
        let Some(active) = &mut self.active else { return Ok(()) };
        if self.unreported.is_empty() {
            return Ok(());
        }
        let sync_error =
            |path: &PathBuf, source| AppendError::Sync { file: path.clone(), source: Arc::new(source) };
        active.check_path().map_err(|source| sync_error(&active.path, source))?;
        match self.inner.config.sync {
            SyncPolicy::Always => active.sync().map_err(|source| sync_error(&active.path, source))?,
            SyncPolicy::Interval(_) => {
                self.dirty_since = self.dirty_since.or_else(|| Some(self.inner.disk.now()));
            }
        }
        active.settle();
        let file = active.number;
        let bytes = active.settled();
        let mut index = self.inner.index();
        index.set_file_bytes(file, bytes);
        for unreported in &self.unreported {
            let is_new = index.insert(unreported.id, unreported.at, &unreported.buckets);
            debug_assert!(is_new, "a live block is not written again");
        }
        drop(index);
        self.inner.kept.fetch_add(self.unreported.len() as u64, Ordering::Relaxed);
        self.recover();
        self.report(&Ok(()));
        Ok(())
    }

    fn report(&mut self, outcome: &Result<(), AppendError>) {
        let settled = self.unreported.drain(..);
        let blocks =
            settled.map(|unreported| (unreported.id, u64::from(unreported.at.plain_bytes), unreported.done));
        self.inner.queue.settle(blocks.collect(), outcome, self.inner.disk.now());
    }

    /// Writes, syncs and deletes a test file. If that succeeds, the journal accepts blocks again.
    fn probe(&mut self) {
        let JournalInner { disk, config, .. } = &*self.inner;
        let path = config.dir.join(PROBE);
        let write = || -> io::Result<()> {
            // An earlier probe may have left the file behind.
            let _ = disk.remove(&path);
            let file = disk.create(&path)?;
            write_all_at(&*file, &vec![0; PROBE_BYTES], 0)?;
            file.sync_data()
        };
        let written = write();
        let removed = disk.remove(&path);
        match written.and(removed) {
            Ok(()) => self.recover(),
            Err(error) => {
                self.inner.health.failed(&error.to_string());
                self.probe_at = Some(self.inner.disk.now() + PROBE_INTERVAL);
            }
        }
    }

    fn recover(&mut self) {
        self.probe_at = None;
        if self.inner.health.succeeded() {
            tracing::info!("journal accepts blocks again");
        }
    }

    /// Fails the batch, and restores a file that ends with a whole record.
    fn fail(&mut self, error: AppendError) {
        if self.inner.health.failed(&describe(&error)) {
            tracing::error!(error = describe(&error), "journal cannot write; blocks are refused");
        }
        self.probe_at = Some(self.inner.disk.now() + PROBE_INTERVAL);
        self.buffer.clear();
        let cut = self.active.as_mut().map_or(Ok(()), ActiveFile::cut);
        if let Err(error) = &cut {
            tracing::error!(%error, "cannot truncate the journal; starting a new file");
        }
        if cut.is_err() || matches!(error, AppendError::Sync { .. }) {
            self.close_file();
        }
        self.inner.budget.expire();
        self.fail_all(error);
    }

    fn fail_all(&mut self, error: AppendError) {
        let outcome = Err(error);
        self.report(&outcome);
        let jobs = std::mem::take(&mut self.jobs);
        self.inner.queue.settle(
            jobs.into_iter().map(|job| (job.id, job.bytes, job.done)).collect(),
            &outcome,
            self.inner.disk.now(),
        );
    }

    /// Syncs records that were reported before they were synced.
    fn sync_reported(&mut self) {
        let Some(active) = self.active.as_ref().filter(|_| self.dirty_since.is_some()) else { return };
        self.dirty_since = None;
        if let Err(error) = active.sync() {
            let file = active.path.display();
            tracing::error!(%error, %file, "sync failed; acknowledged blocks may be lost");
            self.close_file();
        }
    }

    /// Stops writing to the active file, and deletes it if it has no live blocks.
    fn close_file(&mut self) {
        if self.active.take().is_none() {
            return;
        }
        self.dirty_since = None;
        let dead = self.inner.index().set_active(None);
        self.inner.remove_files(dead);
    }
}

impl Drop for Writer {
    /// If a callback panicked, this fails all open blocks, so that their callers do not wait for ever.
    fn drop(&mut self) {
        self.inner.queue.close();
        self.fail_all(AppendError::Closed);
        self.jobs = self.inner.queue.take(self.inner.disk.now()).jobs;
        self.fail_all(AppendError::Closed);
    }
}

fn write_error(file: PathBuf, source: io::Error) -> AppendError {
    AppendError::Write { file, source: Arc::new(source) }
}

/// Returns the error with its cause.
fn describe(error: &AppendError) -> String {
    match std::error::Error::source(error) {
        Some(cause) => format!("{error}: {cause}"),
        None => error.to_string(),
    }
}
