//! Handle of an open journal.

mod reader;

use crate::config::JournalConfig;
use crate::disk::disk_budget::{DiskBudget, DiskLoad, REFRESH_INTERVAL};
use crate::disk::folder_lock::FolderLock;
use crate::disk::{Disk, RealDisk, file_path};
use crate::error::{AppendError, Full, OpenError, ReadError};
use crate::index::Entry;
use crate::inner::JournalInner;
use crate::record::{Record, record_bytes};
use crate::recovery::{self, Recovered};
use crate::writer::Writer;
use crate::writer::plug::Plug;
use crate::writer::queue::{AppendCallback, AppendJob};
use bytes::Bytes;
use parking_lot::Mutex;
use prost::Message as _;
use std::fmt;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::{self, JoinHandle, ThreadId};
use std::time::Duration;
use tidemark_model::data::blocks::block::{BlockId, MAX_BLOCK_EVENTS, ProducerId};
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId};
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;

/// Size of a journal, and if it accepts blocks.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Usage {
    /// Size of all files, including headers and records of blocks that are no longer live.
    pub disk_bytes: u64,
    /// Size of the records of live blocks.
    pub live_bytes: u64,
    /// Number of live blocks.
    pub blocks: usize,
    /// Number of files.
    pub files: usize,
    /// Size of accepted blocks that are not in files yet.
    pub queued_bytes: u64,
    /// Reason for which no blocks are accepted, if any.
    pub accepting: Result<(), Full>,
    /// Limit on the size of all files. `None`: the size of the disk.
    pub limit_bytes: Option<u64>,
    /// Free space on the disk at the last measurement. `None` if the disk does not report it.
    pub free_bytes: Option<u64>,
    /// Space that stays free for other users of the disk.
    pub min_free_bytes: u64,
}

/// Progress of the writer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Progress {
    /// Number of blocks written since the journal was opened.
    pub kept: u64,
    /// Age of the oldest block without an outcome. Zero if there is none.
    pub lag: Duration,
}

/// Closes the journal when it is dropped.
struct JournalHandle {
    inner: Arc<JournalInner>,
    driver: WriterDriver,
}

/// Mechanism that runs the writer.
enum WriterDriver {
    Thread {
        id: ThreadId,
        running: Mutex<Option<JoinHandle<()>>>,
    },
    /// A simulation runs it step by step.
    #[cfg(feature = "test-util")]
    Manual(Arc<crate::writer::manual_driver::ManualWriter>),
}

/// Journal of a node. Cheap to clone. Dropping the last clone closes it.
///
/// The queue of the writer has no limit of its own. The caller must bound the bytes in flight, for instance with permits that the
/// callbacks release.
#[derive(Clone)]
pub struct Journal {
    handle: Arc<JournalHandle>,
}

/// Space for a block that is about to be counted. Dropping it frees the space.
#[must_use = "dropping a reservation frees its space"]
pub struct Reservation {
    inner: Arc<JournalInner>,
    bytes: u64,
}

impl Reservation {
    /// Returns `true` if the block was neither live nor in flight.
    pub fn is_for_new_block(&self) -> bool {
        self.bytes > 0
    }

    /// Ends the reservation while the queue is locked. Returns its bytes.
    fn end(mut self) -> u64 {
        std::mem::take(&mut self.bytes)
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        if self.bytes > 0 {
            self.inner.queue.lock().release(self.bytes);
        }
    }
}

impl fmt::Debug for Reservation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Reservation").field("bytes", &self.bytes).finish_non_exhaustive()
    }
}

impl fmt::Debug for Journal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Journal").field("usage", &self.usage()).finish_non_exhaustive()
    }
}

impl Journal {
    /// Opens the journal in `config.dir`, or creates one, for a cluster with this number of shards.
    ///
    /// A damaged journal opens too. It has all readable blocks, and [`Recovered`] reports the rest. Trimming is not persisted, so
    /// blocks that commits cover may be back, and so may duplicates of them. Trim again with all commits.
    ///
    /// # Errors If another process uses the folder, if a later version or a cluster with another number of shards wrote it, and
    /// if I/O fails.
    pub fn open(config: JournalConfig, shards: ShardCount) -> Result<(Self, Recovered), OpenError> {
        Self::open_on(config, shards, Arc::new(RealDisk), REFRESH_INTERVAL)
    }

    pub(crate) fn open_on(
        config: JournalConfig,
        shards: ShardCount,
        disk: Arc<dyn Disk>,
        refresh_interval: Duration,
    ) -> Result<(Self, Recovered), OpenError> {
        let (inner, writer, recovered) = read(config, shards, disk, refresh_interval)?;
        let thread = thread::Builder::new()
            .name("journal".to_owned())
            .spawn(move || writer.run())
            .map_err(|source| OpenError::System { what: "a thread", source })?;
        let driver = WriterDriver::Thread { id: thread.thread().id(), running: Mutex::new(Some(thread)) };
        Ok((Self { handle: Arc::new(JournalHandle { inner, driver }) }, recovered))
    }

    /// Opens a journal on a given disk and without a thread: the caller's [`ManualDriver`](crate::ManualDriver) runs the writer
    /// step by step. Dropping the last handle or the driver without [`close`](Self::close) simulates a crash: queued blocks are
    /// lost, and the folder is unlocked.
    ///
    /// # Errors As [`open`](Self::open).
    #[cfg(feature = "test-util")]
    pub fn open_driven(
        config: JournalConfig,
        shards: ShardCount,
        disk: Arc<dyn Disk>,
    ) -> Result<(Self, Recovered, crate::ManualDriver), OpenError> {
        let (inner, writer, recovered) = read(config, shards, disk, REFRESH_INTERVAL)?;
        let writer = Arc::new(crate::writer::manual_driver::ManualWriter::new(Arc::clone(&inner), writer));
        let handle = JournalHandle { inner, driver: WriterDriver::Manual(Arc::clone(&writer)) };
        Ok((Self { handle: Arc::new(handle) }, recovered, crate::ManualDriver::new(writer)))
    }

    /// Queues a block, with the buckets of its events. Calls `done` once: from the writer's thread when the block is kept or has
    /// failed, or at once from this thread if the outcome is known (full, closed, or kept before).
    ///
    /// Appending is idempotent, so a retry may simply be appended. A live block is not written again. A block in flight gets the
    /// outcome of its first copy. A block that failed is tried again. A block without buckets is reported as kept and not
    /// written, because no commit could ever cover it.
    pub fn append(&self, id: BlockId, buckets: Vec<BucketStart>, block: v1::Block, done: AppendCallback) {
        let inner = &self.handle.inner;
        inner.refresh_budget();
        self.append_in(None, id, buckets, block, done);
        inner.queue.submit(inner.disk.now());
    }

    /// Returns a plug for blocks that shall share one write.
    pub fn plug(&self) -> Plug {
        Plug::new(Arc::clone(&self.handle.inner))
    }

    /// Reserves space for a block. So the caller can count the block before it appends it, and the journal is not full then. A
    /// block that is live or in flight needs no space.
    ///
    /// # Errors
    /// If the journal does not accept the block now. The caller must not count it.
    pub fn reserve(&self, plug: &Plug, id: BlockId, block: &v1::Block) -> Result<Reservation, AppendError> {
        let inner = &self.handle.inner;
        plug.check_disk()?;
        let mut state = inner.queue.lock();
        if state.closing() {
            return Err(AppendError::Closed);
        }
        let reservation = |bytes| Reservation { inner: Arc::clone(inner), bytes };
        let index = inner.index();
        if state.is_open(&id) || index.contains(&id) {
            return Ok(reservation(0));
        }
        // Only counting shows the buckets. There are rarely more than events.
        let most_buckets = MAX_BLOCK_EVENTS.min(block.event_count as usize);
        let bytes = record_bytes(block, most_buckets);
        let load = DiskLoad { on_disk: index.totals().disk_bytes, queued: state.queued_bytes() };
        drop(index);
        inner.budget.reserve(bytes, load)?;
        state.reserve(bytes);
        Ok(reservation(bytes))
    }

    /// Queues a block like [`append`](Self::append), in space that was reserved for it. The block may wait until the plug is dropped.
    pub fn append_reserved(
        &self,
        _: &Plug,
        reservation: Reservation,
        id: BlockId,
        buckets: Vec<BucketStart>,
        block: v1::Block,
        done: AppendCallback,
    ) {
        self.append_in(Some(reservation), id, buckets, block, done);
    }

    fn append_in(
        &self,
        reservation: Option<Reservation>,
        id: BlockId,
        mut buckets: Vec<BucketStart>,
        block: v1::Block,
        done: AppendCallback,
    ) {
        buckets.sort_unstable();
        buckets.dedup();
        let bytes = record_bytes(&block, buckets.len());
        match self.enqueue(AppendJob { id, buckets, block, bytes, done }, reservation) {
            Ok(()) => {}
            Err((done, outcome)) => done(outcome),
        }
    }

    /// Queues a block. Returns the callback and the outcome if that is known at once.
    fn enqueue(
        &self,
        job: AppendJob,
        reservation: Option<Reservation>,
    ) -> Result<(), (AppendCallback, Result<(), AppendError>)> {
        let inner = &self.handle.inner;
        if job.buckets.is_empty() {
            return Err((job.done, Ok(())));
        }
        if u32::try_from(job.bytes).is_err() {
            return Err((job.done, Err(AppendError::TooLarge { bytes: job.bytes })));
        }
        let is_reserved = reservation.is_some();
        let mut state = inner.queue.lock();
        state.release(reservation.map_or(0, Reservation::end));
        let AppendJob { id, buckets, block, bytes, done } = job;
        let Err(done) = state.wait_for(&id, done) else { return Ok(()) };
        if state.closing() {
            return Err((done, Err(AppendError::Closed)));
        }
        let index = inner.index();
        let is_live = index.contains(&id);
        let on_disk = index.totals().disk_bytes;
        drop(index);
        if is_live {
            return Err((done, Ok(())));
        }
        if !is_reserved {
            let load = DiskLoad { on_disk, queued: state.queued_bytes() };
            if let Err(full) = inner.budget.reserve(bytes, load) {
                return Err((done, Err(full.into())));
            }
        }
        state.push(AppendJob { id, buckets, block, bytes, done });
        Ok(())
    }

    /// Calls `done` once each block of the shard that was appended before this call is kept or has failed. Calls it from the
    /// writer's thread, or at once if no block is in flight. The argument is the outcome of the last block.
    pub fn barrier_for_shard(&self, shard: ShardId, done: AppendCallback) {
        let waiting = self.handle.inner.queue.lock().wait_for_shard(shard, done);
        if let Err(done) = waiting {
            done(Ok(()));
        }
    }

    /// Returns the kept blocks of a bucket that no commit covers, in append order. Blocks in flight are not included.
    pub fn blocks_of(&self, shard: ShardId, bucket: BucketStart) -> Vec<Entry> {
        self.handle.inner.index().blocks_of(shard, bucket)
    }

    /// Returns the buckets of a live block in which no commit covers it.
    pub fn buckets_of(&self, entry: &Entry) -> Vec<BucketStart> {
        self.handle.inner.index().buckets_of(&entry.id)
    }

    /// Returns each live block of a shard once, in append order.
    pub fn blocks(&self, shard: ShardId) -> Vec<Entry> {
        self.handle.inner.index().blocks(shard)
    }

    /// Returns the identities of the live blocks of a shard.
    pub fn coverage(&self, shard: ShardId) -> Coverage {
        self.handle.inner.index().coverage(shard)
    }

    /// Returns true if a shard has a live block of such a producer.
    pub fn has_producer(&self, shard: ShardId, is_wanted: fn(ProducerId) -> bool) -> bool {
        self.handle.inner.index().has_producer(shard, is_wanted)
    }

    /// Returns the place of the live block that was appended last; `None` if there are no live blocks.
    pub fn last_place(&self) -> Option<(u32, u64)> {
        self.handle.inner.index().last_place()
    }

    /// Returns the greatest place of a block that was trimmed in any of its buckets since the journal was opened.
    pub fn last_trimmed_place(&self) -> Option<(u32, u64)> {
        self.handle.inner.index().last_trimmed_place
    }

    /// Returns the live blocks of a shard that were appended after a [place](Entry::place), in append order.
    pub fn blocks_after(&self, shard: ShardId, place: (u32, u64)) -> Vec<Entry> {
        self.handle.inner.index().blocks_after(shard, place)
    }

    /// Returns all buckets with uncovered blocks and the number of those blocks, by time.
    pub fn buckets(&self) -> Vec<(BucketStart, ShardId, usize)> {
        self.handle.inner.index().buckets()
    }

    /// Returns all buckets with uncovered blocks, in the order of the oldest block of each. A file is deleted as a whole, so space
    /// is freed sooner if commits follow this order.
    pub fn buckets_by_age(&self) -> Vec<BucketStart> {
        self.handle.inner.index().buckets_by_age()
    }

    /// Reads a block and verifies its checksum.
    ///
    /// # Errors
    /// If commits cover the block by then, if it is damaged, and if I/O fails.
    pub fn read(&self, entry: &Entry) -> Result<v1::Block, ReadError> {
        let inner = &self.handle.inner;
        if !inner.index().has_file(entry.at.file) {
            return Err(ReadError::Trimmed { id: entry.id });
        }
        let file = file_path(&inner.config.dir, entry.at.file);
        let mut bytes = vec![0; entry.at.bytes as usize];
        let outcome = inner.disk.open(&file).and_then(|file| file.read_exact_at(&mut bytes, entry.at.offset));
        let damaged = |file| ReadError::Damaged { id: entry.id, file, offset: entry.at.offset };
        match outcome {
            Ok(()) => {}
            // If the index still has the file, the journal did not delete it.
            Err(error)
                if error.kind() == io::ErrorKind::NotFound && !inner.index().has_file(entry.at.file) =>
            {
                return Err(ReadError::Trimmed { id: entry.id });
            }
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => return Err(damaged(file)),
            Err(source) => return Err(ReadError::Io { file, source }),
        }
        decode(bytes, &entry.id).ok_or_else(|| damaged(file))
    }

    /// Marks the blocks in `covered` as committed for one bucket. A block that is committed for all its buckets is no longer
    /// live, and a file without live blocks is deleted. Blocks in flight are not affected: trim again once they are kept.
    pub fn trim(&self, shard: ShardId, bucket: BucketStart, covered: &Coverage) {
        let inner = &self.handle.inner;
        let trimmed = inner.index().trim(shard, bucket, covered);
        inner.queue.delete(trimmed.files);
        if trimmed.active_is_dead {
            inner.queue.nudge();
        }
    }

    /// Returns the size of the journal, and if it accepts blocks. Free space is measured every 200 ms at most.
    pub fn usage(&self) -> Usage {
        let inner = &self.handle.inner;
        let queued_bytes = inner.queue.lock().queued_bytes();
        let totals = inner.index().totals();
        let accepting = self.accepting();
        Usage {
            disk_bytes: totals.disk_bytes,
            live_bytes: totals.live_bytes,
            blocks: totals.blocks,
            files: totals.files,
            queued_bytes,
            accepting,
            limit_bytes: inner.config.limit_bytes,
            free_bytes: inner.budget.free_bytes(),
            min_free_bytes: inner.config.min_free_bytes,
        }
    }

    /// Checks that the journal accepts blocks, and has as much space as was last refused.
    ///
    /// # Errors
    /// If the journal or its disk is full, and if the disk fails or stalls.
    pub fn accepting(&self) -> Result<(), Full> {
        self.check_space(0)
    }

    /// Checks that the journal has space for several blocks. A quarter of the size limit is enough, so that more blocks than the
    /// journal can hold get through in parts.
    ///
    /// # Errors
    /// As [`accepting`](Self::accepting).
    pub fn has_space_for(&self, blocks: &[&v1::Block]) -> Result<(), Full> {
        let bytes = blocks.iter().map(|block| record_bytes(block, 1)).sum::<u64>();
        let most_bytes = self.handle.inner.config.limit_bytes.map_or(u64::MAX, |limit| limit / 4);
        self.check_space(bytes.min(most_bytes))
    }

    fn check_space(&self, bytes: u64) -> Result<(), Full> {
        let inner = &self.handle.inner;
        inner.check_disk()?;
        inner.refresh_budget();
        let queued = inner.queue.lock().queued_bytes();
        let on_disk = inner.index().totals().disk_bytes;
        inner.budget.check(bytes, DiskLoad { on_disk, queued })
    }

    /// Returns `true` while the disk fails every write. Blocks cannot be read reliably either.
    pub fn is_failing(&self) -> bool {
        self.handle.inner.health.is_failing()
    }

    /// Returns the progress of the writer.
    pub fn progress(&self) -> Progress {
        let inner = &self.handle.inner;
        let oldest = inner.queue.lock().oldest();
        Progress {
            kept: inner.kept.load(Ordering::Relaxed),
            lag: oldest.map_or(Duration::ZERO, |at| inner.disk.now().saturating_duration_since(at)),
        }
    }

    /// Writes and syncs the queued blocks, and unlocks the folder. Later appends fail. Blocks can still be read.
    pub fn close(&self) {
        self.handle.close();
    }
}

impl WriterDriver {
    /// Waits until the queued blocks are written. The queue must be closed.
    fn finish(&self) {
        match self {
            Self::Thread { id, running } => join(*id, running),
            #[cfg(feature = "test-util")]
            Self::Manual(writer) => while writer.step() {},
        }
    }
}

fn join(id: ThreadId, running: &Mutex<Option<JoinHandle<()>>>) {
    // A callback may hold the last handle. The thread cannot join itself.
    if thread::current().id() == id {
        return;
    }
    // Locked until the thread has ended, so that all concurrent callers wait for it.
    let mut running = running.lock();
    if let Some(thread) = running.take()
        && thread.join().is_err()
    {
        tracing::error!("journal thread panicked");
    }
}

impl JournalHandle {
    fn close(&self) {
        self.inner.queue.close();
        self.driver.finish();
    }
}

impl Drop for JournalHandle {
    fn drop(&mut self) {
        match &self.driver {
            WriterDriver::Thread { .. } => self.close(),
            #[cfg(feature = "test-util")]
            WriterDriver::Manual(writer) => writer.abandon(),
        }
    }
}

/// Locks the folder, reads the journal, and creates its writer.
fn read(
    config: JournalConfig,
    shards: ShardCount,
    disk: Arc<dyn Disk>,
    refresh_interval: Duration,
) -> Result<(Arc<JournalInner>, Writer, Recovered), OpenError> {
    let lock = FolderLock::take(&config.dir)?;
    let opened = recovery::recover(&*disk, &config.dir, shards)?;
    let budget = DiskBudget::new(&config, Arc::clone(&disk), refresh_interval);
    let inner = Arc::new(JournalInner::new(config, shards, disk, budget, opened.index));
    let writer = Writer::new(Arc::clone(&inner), opened.next_file, lock);
    Ok((inner, writer, opened.recovered))
}

/// Decodes the block of a record. The block shares the record's memory.
fn decode(bytes: Vec<u8>, id: &BlockId) -> Option<v1::Block> {
    let bytes = Bytes::from(bytes);
    let record = Record::parse(&bytes, None).ok()?;
    if record.bytes != bytes.len() || !record.is_of(id) {
        return None;
    }
    v1::Block::decode(record.block(&bytes)?).ok()
}
