//! Cache of byte ranges of segments, as files in a folder.
//!
//! The caller verifies the bytes against the commit, and discards bad ones.
//!
//! Invariants:
//! * The files never exceed the limit, not even during a write.
//! * A full or failing disk disables the cache and causes no other error.
//! * The cache ignores files with other names, because a user may have configured the wrong folder.

use super::piece::Piece;
use bytes::Bytes;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tidemark_server::work::cache::{Cache, EVERYONE};
use tokio::sync::Semaphore;
use tokio::time::Instant;

/// Pause after a failed write.
const PAUSE: Duration = Duration::from_secs(60);
/// Maximum memory of ranges that wait to be written, in KiB. The cache drops further ones.
const BACKLOG_KIB: u32 = 64 << 10;
/// Reading a file is slower than the store if the file is this much larger than the requested range.
const MAX_SURPLUS_BYTES: u64 = 4 << 20;
const TEMPORARY: &str = "writing.tmp";

/// Folder of cached ranges.
#[derive(Debug)]
pub(super) struct DiskCache {
    folder: PathBuf,
    index: Mutex<DiskIndex>,
    backlog: Arc<Semaphore>,
    /// Serializes writes.
    writing: tokio::sync::Mutex<()>,
    hits: AtomicU64,
}

#[derive(Debug)]
struct DiskIndex {
    files: Cache<Piece, ()>,
    by_object: HashMap<u128, Vec<Piece>>,
    paused_until: Option<Instant>,
}

impl DiskCache {
    /// Opens the folder, with the files of an earlier run. Returns `None` if the folder cannot be used. Blocks.
    pub(super) fn open(folder: &Path, limit: u64) -> Option<Self> {
        let pieces = fs::create_dir_all(folder).and_then(|()| scan(folder));
        let pieces = pieces.inspect_err(|error| {
            tracing::warn!(%error, folder = %folder.display(), "cannot use the disk cache");
        });
        let mut index = DiskIndex {
            files: Cache::new(limit, super::MIN_CACHED),
            by_object: HashMap::new(),
            paused_until: None,
        };
        for piece in pieces.ok()? {
            let evicted =
                if index.files.admits(piece.file_bytes()) { index.insert(piece) } else { vec![piece] };
            for piece in &evicted {
                delete(folder, piece);
            }
        }
        Some(Self {
            folder: folder.to_owned(),
            index: Mutex::new(index),
            backlog: Arc::new(Semaphore::new(BACKLOG_KIB as usize)),
            writing: tokio::sync::Mutex::default(),
            hits: AtomicU64::new(0),
        })
    }

    /// Returns the size of all files.
    pub(super) fn bytes(&self) -> u64 {
        self.index.lock().files.size()
    }

    /// Returns the number of ranges that were read from this cache.
    pub(super) fn hits(&self) -> u64 {
        self.hits.load(Ordering::Relaxed)
    }

    /// Finds a file that contains a byte range of an object. Does not block.
    pub(super) fn find(&self, object: u128, range: &Range<u64>) -> Option<Piece> {
        let mut index = self.index.lock();
        let most = (range.end - range.start).saturating_mul(4).saturating_add(MAX_SURPLUS_BYTES);
        let fits = |piece: &&Piece| piece.covers(range) && piece.len() <= most;
        let smallest = *index.by_object.get(&object)?.iter().filter(fits).min_by_key(|piece| piece.len())?;
        index.files.get(EVERYONE, &smallest)?;
        Some(smallest)
    }

    /// Reads a range from a file. If the file is damaged, deletes it and returns `None`. Blocks.
    pub(super) fn read(&self, piece: &Piece, range: &Range<u64>) -> Option<Bytes> {
        let path = self.folder.join(piece.file_name());
        let content = fs::read(&path).map(|file| piece.content(file));
        let Ok(Some(content)) = content else {
            // The file may have been evicted meanwhile.
            if content.is_ok_and(|content| content.is_none()) {
                tracing::warn!(path = %path.display(), "deleting a damaged cache file");
            }
            self.forget(piece);
            return None;
        };
        self.hits.fetch_add(1, Ordering::Relaxed);
        let from = usize::try_from(range.start - piece.start).ok()?;
        let to = usize::try_from(range.end - piece.start).ok()?;
        Some(content.slice(from..to))
    }

    /// Deletes all files that overlap these ranges of an object. Blocks.
    pub(super) fn discard(&self, object: u128, ranges: &[Range<u64>]) {
        let mut pieces = self.index.lock().by_object.get(&object).cloned().unwrap_or_default();
        pieces.retain(|piece| ranges.iter().any(|range| piece.start < range.end && range.start < piece.end));
        for piece in &pieces {
            self.forget(piece);
        }
    }

    /// Deletes a file. Blocks.
    fn forget(&self, piece: &Piece) {
        self.index.lock().remove(piece);
        delete(&self.folder, piece);
    }

    /// Writes a range in the background, if the backlog has room.
    pub(super) fn save(self: &Arc<Self>, piece: Piece, content: Bytes) {
        if !self.wants(&piece) {
            return;
        }
        // Waiting ranges are held in memory.
        let permits = u32::try_from(piece.len().div_ceil(1024)).unwrap_or(u32::MAX).clamp(1, BACKLOG_KIB);
        let Ok(permit) = Arc::clone(&self.backlog).try_acquire_many_owned(permits) else { return };
        let disk = Arc::clone(self);
        tokio::spawn(async move {
            let writing = disk.writing.lock().await;
            let writer = Arc::clone(&disk);
            tidemark_server::work::run(move || writer.write(&piece, &content)).await;
            drop((writing, permit));
        });
    }

    /// Waits until the backlog is written.
    pub(super) async fn settled(&self) {
        drop(self.backlog.acquire_many(BACKLOG_KIB).await);
    }

    fn wants(&self, piece: &Piece) -> bool {
        let mut index = self.index.lock();
        let paused = index.paused_until.is_some_and(|until| Instant::now() < until);
        !paused
            && piece.len() > 0
            && index.files.admits(piece.file_bytes())
            && index.files.get(EVERYONE, piece).is_none()
    }

    fn write(&self, piece: &Piece, content: &[u8]) {
        if !self.wants(piece) {
            return;
        }
        let evicted = self.index.lock().make_room(piece.file_bytes());
        for piece in &evicted {
            delete(&self.folder, piece);
        }
        match self.try_write(piece, content) {
            Ok(()) => _ = self.index.lock().insert(*piece),
            Err(error) => {
                tracing::warn!(%error, folder = %self.folder.display(), "disk cache is paused after a failed write");
                self.index.lock().paused_until = Some(Instant::now() + PAUSE);
                _ = fs::remove_file(self.folder.join(TEMPORARY));
            }
        }
    }

    /// Does not call fsync: the checksum reveals a file that a crash left incomplete.
    fn try_write(&self, piece: &Piece, content: &[u8]) -> io::Result<()> {
        let temporary = self.folder.join(TEMPORARY);
        let mut file = File::create(&temporary)?;
        file.write_all(&piece.header(content))?;
        file.write_all(content)?;
        fs::rename(&temporary, self.folder.join(piece.file_name()))
    }
}

impl DiskIndex {
    fn insert(&mut self, piece: Piece) -> Vec<Piece> {
        let evicted = self.make_room(piece.file_bytes());
        self.remove(&piece);
        self.files.insert(EVERYONE, piece, (), piece.file_bytes());
        self.by_object.entry(piece.object).or_default().push(piece);
        evicted
    }

    fn make_room(&mut self, bytes: u64) -> Vec<Piece> {
        let evicted: Vec<Piece> = self.files.make_room(bytes).into_iter().map(|(piece, ())| piece).collect();
        for piece in &evicted {
            self.unlist(piece);
        }
        evicted
    }

    fn remove(&mut self, piece: &Piece) {
        self.files.remove(EVERYONE, piece);
        self.unlist(piece);
    }

    fn unlist(&mut self, piece: &Piece) {
        let Some(pieces) = self.by_object.get_mut(&piece.object) else { return };
        pieces.retain(|listed| listed != piece);
        if pieces.is_empty() {
            self.by_object.remove(&piece.object);
        }
    }
}

/// Lists the cached ranges in a folder, the oldest first. Deletes incomplete files.
fn scan(folder: &Path) -> io::Result<Vec<Piece>> {
    _ = fs::remove_file(folder.join(TEMPORARY));
    let mut pieces = Vec::new();
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        let Some(piece) = entry.file_name().to_str().and_then(Piece::parse) else { continue };
        // Another process may delete the file at this moment.
        let Ok(metadata) = entry.metadata() else { continue };
        if metadata.len() == piece.file_bytes() {
            pieces.push((metadata.modified().ok(), piece.object, piece.start, piece))
        } else {
            delete(folder, &piece)
        }
    }
    pieces.sort_unstable_by_key(|&(modified, object, start, _)| (modified, object, start));
    Ok(pieces.into_iter().map(|(.., piece)| piece).collect())
}

fn delete(folder: &Path, piece: &Piece) {
    let path = folder.join(piece.file_name());
    match fs::remove_file(&path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            tracing::warn!(%error, path = %path.display(), "cannot delete a cache file");
        }
        _ => {}
    }
}
