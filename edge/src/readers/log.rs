//! Log from which an edge gets its [memory of readers](ReaderMemory) back after any end.
//!
//! One entry has the changes of a batch and its blocks, and is written before a block leaves. So a crash keeps both or neither: a post whose id
//! is remembered counts, and the retry of one that counts is recognised. A later entry says that the blocks need no repetition.
//!
//! The files of the folder have ascending numbers. From time to time, a copy of the memory replaces all but the newest.
//!
//! ```text
//! length(4, LE)  xxh3(8, LE)  entry
//! ```

use super::{ReaderMemory, old_files};
use crate::private_file;
use bytes::Bytes;
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, BufReader, Read as _, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;
use tidemark_server::log_throttle::LogThrottle;
use tidemark_server::work;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::Instant;
use xxhash_rust::xxh3::xxh3_64;

const FOLDER: &str = "readers";
const HEAD_BYTES: usize = 12;
/// The log is replaced when it has twice the size of the last copy, and at least this one.
const MIN_REPLACED_BYTES: u64 = 16 << 20;
/// It is also replaced at this age, so that the disk forgets soon after the memory.
const MAX_AGE: Duration = Duration::from_hours(1);
const RETRY_AFTER: Duration = Duration::from_secs(10);

#[derive(prost::Message)]
struct Entry {
    /// 0 for a piece of a copy.
    #[prost(uint64, tag = "1")]
    batch: u64,
    #[prost(bytes = "bytes", tag = "2")]
    changes: Bytes,
    #[prost(message, repeated, tag = "3")]
    blocks: Vec<v1::Block>,
    /// Sales that wait, and so are in no block.
    #[prost(message, repeated, tag = "4")]
    held: Vec<v1::Event>,
    /// Earlier batches whose blocks and sales are safe.
    #[prost(uint64, repeated, tag = "5")]
    settled: Vec<u64>,
}

impl Entry {
    fn framed(&self) -> Vec<u8> {
        let length = self.encoded_len();
        let mut frame = Vec::with_capacity(HEAD_BYTES + length);
        frame.resize(HEAD_BYTES, 0);
        _ = self.encode(&mut frame);
        let checksum = xxh3_64(&frame[HEAD_BYTES..]);
        frame[..4].copy_from_slice(&(length as u32).to_le_bytes());
        frame[4..HEAD_BYTES].copy_from_slice(&checksum.to_le_bytes());
        frame
    }

    /// Returns `None` at the end of the file, or where a crash has cut it.
    fn read(file: &mut BufReader<File>) -> Option<Self> {
        let mut head = [0; HEAD_BYTES];
        file.read_exact(&mut head).ok()?;
        let (length, checksum) = head.split_first_chunk::<4>()?;
        let mut bytes = Vec::new();
        file.take(u32::from_le_bytes(*length).into()).read_to_end(&mut bytes).ok()?;
        (*checksum == xxh3_64(&bytes).to_le_bytes()).then(|| Self::decode(Bytes::from(bytes)).ok())?
    }
}

/// Content of the batches that a crash has interrupted.
#[derive(Default)]
pub(crate) struct Unfinished {
    pub(crate) blocks: Vec<v1::Block>,
    pub(crate) held: Vec<v1::Event>,
}

/// Fills the memory from the log of a spool. Changes no file, and blocks the thread.
pub(crate) fn replay(spool: &Path, memory: &ReaderMemory, now: EventTime) -> Unfinished {
    let mut open = BTreeMap::new();
    for (_, path) in files(&spool.join(FOLDER)) {
        let Ok(mut file) = File::open(&path).map(BufReader::new) else {
            tracing::warn!(file = %path.display(), "cannot read visits: the restart splits them");
            continue;
        };
        while let Some(Entry { batch, changes, blocks, held, settled }) = Entry::read(&mut file) {
            memory.apply(&changes, now, |_| true);
            open.insert(batch, (blocks, held));
            for batch in settled {
                open.remove(&batch);
            }
        }
    }
    let mut unfinished = Unfinished::default();
    for (blocks, held) in open.into_values() {
        unfinished.blocks.extend(blocks);
        unfinished.held.extend(held);
    }
    unfinished
}

fn files(folder: &Path) -> BTreeMap<u64, PathBuf> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.filter_map(|entry| Some((entry.file_name().to_str()?.parse().ok()?, entry.path()))).collect()
}

/// Batch in the log whose blocks are not safe yet. Dropping it says that they are.
pub(crate) struct OpenBatch(u64, mpsc::UnboundedSender<u64>);

impl Drop for OpenBatch {
    fn drop(&mut self) {
        _ = self.1.send(self.0);
    }
}

/// Writer of the log. A failure of the disk stops no post: a crash then splits visits, and lets retries count.
pub(crate) struct ReaderLog {
    spool: PathBuf,
    memory: Arc<ReaderMemory>,
    /// `None` after a failure, until the next file.
    file: Option<Arc<File>>,
    number: u64,
    opened: Instant,
    bytes: u64,
    is_synced: bool,
    /// Begins with the number of its file, so that no run repeats one.
    next_batch: u64,
    open: BTreeSet<u64>,
    settle: mpsc::UnboundedSender<u64>,
    settled: mpsc::UnboundedReceiver<u64>,
    /// True if earlier files wait for their replacement.
    has_earlier_files: bool,
    /// Returns the size of the copy.
    copying: JoinSet<io::Result<u64>>,
    copy_bytes: u64,
    syncing: JoinSet<io::Result<()>>,
    failures: LogThrottle,
}

impl ReaderLog {
    /// Begins a new file. The caller has locked the spool, and has made the [unfinished](Unfinished) batches safe.
    pub(crate) fn open(spool: PathBuf, memory: Arc<ReaderMemory>) -> Self {
        let (settle, settled) = mpsc::unbounded_channel();
        let mut log = Self {
            number: files(&spool.join(FOLDER)).into_keys().next_back().unwrap_or(0),
            spool,
            memory,
            file: None,
            opened: Instant::now(),
            bytes: 0,
            is_synced: true,
            next_batch: 0,
            open: BTreeSet::new(),
            settle,
            settled,
            has_earlier_files: false,
            copying: JoinSet::new(),
            copy_bytes: 0,
            syncing: JoinSet::new(),
            failures: LogThrottle::default(),
        };
        log.begin_file();
        log
    }

    /// Returns when a crash of the process cannot lose the entry. The disk has it a second later.
    pub(crate) fn write(
        &mut self,
        changes: Vec<u8>,
        blocks: &[v1::Block],
        held: Vec<v1::Event>,
    ) -> OpenBatch {
        let batch = self.next_batch;
        self.next_batch += 1;
        let settled = self.take_settled();
        self.append(&Entry { batch, changes: changes.into(), blocks: blocks.to_vec(), held, settled });
        self.open.insert(batch);
        OpenBatch(batch, self.settle.clone())
    }

    /// Syncs and shortens the log in the background. Call it every second.
    pub(crate) fn maintain(&mut self) {
        let settled = self.take_settled();
        if !settled.is_empty() {
            self.append(&Entry { settled, ..Entry::default() });
        }
        if let Some(Ok(Err(error))) = self.syncing.try_join_next() {
            self.fail(&error);
        }
        if let Some(file) = self.file.clone().filter(|_| !self.is_synced && self.syncing.is_empty()) {
            self.is_synced = true;
            self.syncing.spawn(work::run(move || file.sync_data()));
        }
        match self.copying.try_join_next() {
            Some(Ok(Ok(bytes))) => self.copy_bytes = bytes,
            Some(Ok(Err(error))) => self.fail(&error),
            Some(Err(_)) | None => {}
        }
        if !self.copying.is_empty() {
            return;
        }
        let is_large = self.bytes > MIN_REPLACED_BYTES.max(2 * self.copy_bytes);
        let is_old = self.opened.elapsed() > if self.file.is_some() { MAX_AGE } else { RETRY_AFTER };
        if !self.has_earlier_files && (is_large || is_old) {
            self.begin_file();
        }
        self.replace_earlier_files();
    }

    /// Leaves only a copy of the memory, which includes the changes from other edges. All batches must have ended.
    pub(crate) async fn close(mut self) {
        self.maintain();
        while self.copying.join_next().await.is_some() {}
        self.begin_file();
        self.replace_earlier_files();
        if let Some(Ok(Err(error))) = self.copying.join_next().await {
            self.fail(&error);
        }
    }

    fn take_settled(&mut self) -> Vec<u64> {
        let settled: Vec<u64> = std::iter::from_fn(|| self.settled.try_recv().ok()).collect();
        for batch in &settled {
            self.open.remove(batch);
        }
        settled
    }

    fn append(&mut self, entry: &Entry) {
        let Some(mut file) = self.file.as_deref() else { return };
        let frame = entry.framed();
        self.bytes += frame.len() as u64;
        self.is_synced = false;
        if let Err(error) = file.write_all(&frame) {
            self.fail(&error);
        }
    }

    /// Leaves out a number, for the copy.
    fn begin_file(&mut self) {
        self.number += 2;
        self.next_batch = self.number << 32;
        self.opened = Instant::now();
        self.bytes = 0;
        self.has_earlier_files = true;
        let folder = self.spool.join(FOLDER);
        match fs::create_dir_all(&folder)
            .and_then(|()| private_file::create(&folder.join(self.number.to_string())))
        {
            Ok(file) => self.file = Some(Arc::new(file)),
            Err(error) => self.fail(&error),
        }
    }

    /// Waits for the batches of these files, because the memory has the id of a post only when it counts.
    fn replace_earlier_files(&mut self) {
        if !self.has_earlier_files || self.open.first().is_some_and(|batch| batch >> 32 < self.number) {
            return;
        }
        self.has_earlier_files = false;
        let spool = self.spool.clone();
        let memory = Arc::clone(&self.memory);
        let number = self.number - 1;
        self.copying.spawn(work::run_on_own_thread(move || write_copy(&spool, &memory, number)));
    }

    fn fail(&mut self, error: &io::Error) {
        // Nothing could be read after a part of an entry.
        self.file = None;
        if let Some(left_out) = self.failures.due() {
            tracing::warn!(%error, left_out, spool = %self.spool.display(), "cannot store visits: a crash would split them");
        }
    }
}

fn write_copy(spool: &Path, memory: &ReaderMemory, number: u64) -> io::Result<u64> {
    let folder = spool.join(FOLDER);
    let file = folder.join(number.to_string());
    let pieces = memory.sites().into_iter().flat_map(|site| memory.copy(&site));
    let entries = pieces.map(|piece| Entry { changes: piece.0.finish().into(), ..Entry::default() });
    private_file::write(&file, entries.map(|entry| entry.framed()))?;
    for entry in fs::read_dir(&folder)? {
        let path = entry?.path();
        // A copy that a crash has interrupted has an extension.
        if path
            .file_stem()
            .and_then(|name| name.to_str()?.parse().ok())
            .is_some_and(|other: u64| other < number)
        {
            private_file::remove(&path)?;
        }
    }
    private_file::remove(&spool.join(old_files::VISITS))?;
    Ok(fs::metadata(file)?.len())
}
