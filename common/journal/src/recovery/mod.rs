//! Recovery of a journal when it is opened.
//!
//! The newest file may end with a torn write. None of its blocks was reported as kept, so the end is truncated. All other invalid
//! bytes were records once, and are copied to the quarantine before the file can be deleted. Old files are never appended to:
//! each opening starts a new file.

pub(crate) mod scan;

use crate::disk::{Disk, DiskFile, FileNumber, QUARANTINE, file_name, file_number, file_path, write_all_at};
use crate::error::OpenError;
use crate::index::{Index, RecordLocation};
use crate::record::{FILE_HEADER_BYTES, Record, declared_end};
use scan::{FileScan, scan};
use std::fs;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::time::BucketStart;

/// Size of a read call.
const READ_BYTES: usize = 1 << 20;
/// Size of a read call within a range that cannot be read at once, so that a bad sector loses as little as possible.
const SECTOR_BYTES: usize = 4 << 10;

/// Report of an opened journal.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovered {
    /// Number of live blocks.
    pub blocks: usize,
    /// Number of bytes read.
    pub bytes: u64,
    /// Duration of the recovery.
    pub took: Duration,
    /// Torn ends that were truncated. A crash had interrupted writing them.
    pub cut: Vec<TornTail>,
    /// Damaged ranges. Their blocks are lost here, but other owners have them.
    pub damaged: Vec<Damage>,
}

/// Torn end of a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TornTail {
    /// Path of the file.
    pub file: PathBuf,
    /// Number of truncated bytes.
    pub bytes: u64,
}

/// Range of damaged bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// Path of the file.
    pub file: PathBuf,
    /// Offset of the range, in bytes.
    pub offset: u64,
    /// Length of the range.
    pub bytes: u64,
    /// Path of a copy. `None` if copying failed.
    pub set_aside: Option<PathBuf>,
}

pub(crate) struct RecoveredJournal {
    pub(crate) index: Index,
    pub(crate) next_file: FileNumber,
    pub(crate) recovered: Recovered,
}

/// Recovers the journal in `dir`. The folder must exist and be locked.
pub(crate) fn recover(
    disk: &dyn Disk,
    dir: &Path,
    shards: ShardCount,
) -> Result<RecoveredJournal, OpenError> {
    let started = disk.now();
    let files = list(dir)?;
    let newest = files.last().copied();
    let mut recovery = Recovery {
        disk,
        dir,
        shards,
        index: Index::default(),
        recovered: Recovered::default(),
        contents: Vec::new(),
        undeletable: Vec::new(),
    };
    for &number in &files {
        recovery.read_file(number, Some(number) == newest)?;
    }
    recovery.delete_dead_files();
    let Recovery { index, mut recovered, .. } = recovery;
    recovered.blocks = index.totals().blocks;
    recovered.took = disk.now().duration_since(started);
    Ok(RecoveredJournal { index, next_file: newest.map_or(1, |newest| newest.saturating_add(1)), recovered })
}

/// Returns the numbers of the journal files, in ascending order.
fn list(dir: &Path) -> Result<Vec<FileNumber>, OpenError> {
    let io_error = |source| OpenError::Io { act: "list", path: dir.to_owned(), source };
    let mut numbers = Vec::new();
    for entry in fs::read_dir(dir).map_err(io_error)? {
        numbers.extend(entry.map_err(io_error)?.file_name().to_str().and_then(file_number));
    }
    numbers.sort_unstable();
    Ok(numbers)
}

struct Recovery<'a> {
    disk: &'a dyn Disk,
    dir: &'a Path,
    shards: ShardCount,
    index: Index,
    recovered: Recovered,
    /// Content of the current file. The buffer is reused for the next one.
    contents: Vec<u8>,
    /// Files with damaged bytes that could not be copied.
    undeletable: Vec<FileNumber>,
}

impl Recovery<'_> {
    fn read_file(&mut self, number: FileNumber, newest: bool) -> Result<(), OpenError> {
        let path = file_path(self.dir, number);
        let io_error = |act| {
            let path = path.clone();
            move |source| OpenError::Io { act, path, source }
        };
        let file = self.disk.open_for_repair(&path).map_err(io_error("open"))?;
        let contents = std::mem::take(&mut self.contents);
        let (contents, len, readable) = read_whole(&*file, contents).map_err(io_error("read"))?;
        let bytes = contents.get(..len).unwrap_or_default();
        self.recovered.bytes += len as u64;
        self.index.set_file_bytes(number, len as u64);
        let scanned = self.index_records(number, &path, bytes)?;
        self.check_shard_count(&path, &scanned)?;
        for range in &scanned.bad {
            let damaged_end = if readable && is_torn(range, len, newest) {
                range.start + whole_records(&bytes[range.clone()])
            } else {
                range.end
            };
            if damaged_end > range.start {
                self.set_aside(number, bytes, &(range.start..damaged_end));
            }
            if damaged_end < range.end {
                self.cut(number, &*file, &(damaged_end..range.end));
            }
        }
        if newest {
            // The previous process may have crashed between writing and syncing.
            file.sync_data().map_err(io_error("sync"))?;
        }
        self.contents = contents;
        Ok(())
    }

    fn index_records(&mut self, file: FileNumber, path: &Path, bytes: &[u8]) -> Result<FileScan, OpenError> {
        let index = &mut self.index;
        let shards = self.shards;
        let mut buckets = Vec::new();
        let scanned = scan(bytes, |offset, record| {
            let Some(id) = record.id(shards).filter(|_| read_buckets(&record, &mut buckets)) else {
                return false;
            };
            let plain_bytes = u32::try_from(record.plain_bytes()).unwrap_or(u32::MAX);
            let at = RecordLocation { file, bytes: record.bytes as u32, plain_bytes, offset: offset as u64 };
            // If there are two copies, the first is used.
            index.insert(id, at, &buckets);
            true
        });
        scanned.map_err(|version| OpenError::Version { file: path.to_owned(), version })
    }

    fn check_shard_count(&self, path: &Path, scanned: &FileScan) -> Result<(), OpenError> {
        match scanned.header {
            Some(header) if header.shards != self.shards.get() => {
                let stored = header.shards;
                let given = self.shards.get();
                Err(OpenError::ShardCount { file: path.to_owned(), found: stored, given })
            }
            _ => Ok(()),
        }
    }

    fn cut(&mut self, number: FileNumber, file: &dyn DiskFile, range: &Range<usize>) {
        let bytes = range.len() as u64;
        let name = file_name(number);
        tracing::warn!(file = name, bytes, "truncated the torn end of a journal file");
        match file.truncate(range.start as u64) {
            Ok(()) => self.index.set_file_bytes(number, range.start as u64),
            // Nothing is appended to the file, so the torn end is harmless.
            Err(error) => tracing::warn!(%error, file = name, "cannot truncate a torn journal file"),
        }
        self.recovered.cut.push(TornTail { file: file_path(self.dir, number), bytes });
    }

    fn set_aside(&mut self, number: FileNumber, contents: &[u8], range: &Range<usize>) {
        let file = file_path(self.dir, number);
        let offset = range.start as u64;
        let bytes = range.len() as u64;
        let damaged = contents.get(range.clone()).unwrap_or_default();
        let copy = quarantine(self.disk, self.dir, &format!("{}-{offset}", file_name(number)), damaged);
        let set_aside = match copy {
            Ok(path) => Some(path),
            Err(error) => {
                tracing::error!(%error, "cannot copy damaged bytes of the journal");
                self.undeletable.push(number);
                None
            }
        };
        let name = file_name(number);
        tracing::error!(file = name, offset, bytes, "journal file is damaged; blocks are lost here");
        self.recovered.damaged.push(Damage { file, offset, bytes, set_aside });
    }

    fn delete_dead_files(&mut self) {
        for number in self.index.remove_dead_files() {
            let deleted = if self.undeletable.contains(&number) {
                continue;
            } else {
                self.disk.remove(&file_path(self.dir, number))
            };
            if let Err(error) = deleted {
                let file = file_name(number);
                tracing::warn!(%error, file, "cannot delete an empty journal file");
            }
        }
    }
}

/// Reads the buckets of a record, in order and without duplicates. Returns `false` if one is invalid or there are none.
pub(crate) fn read_buckets(record: &Record<'_>, buckets: &mut Vec<BucketStart>) -> bool {
    buckets.clear();
    for bucket in record.buckets() {
        let Some(bucket) = bucket else { return false };
        buckets.push(bucket);
    }
    buckets.sort_unstable();
    buckets.dedup();
    !buckets.is_empty()
}

/// Returns `true` if a range of invalid bytes can be the result of an interrupted write: the end of the newest file, or a file
/// without a complete header.
fn is_torn(bad: &Range<usize>, len: usize, newest: bool) -> bool {
    len < FILE_HEADER_BYTES || (newest && bad.end == len && bad.start >= FILE_HEADER_BYTES)
}

/// Returns the size of the records at the start of invalid bytes that were written to their end. They were acknowledged, and have changed since:
/// an interrupted write lacks its end, or has zeros there.
fn whole_records(bytes: &[u8]) -> usize {
    let mut whole = 0;
    while let Some(end) = declared_end(&bytes[whole..]).map(|end| whole + end)
        && bytes.get(end - 4..end).is_some_and(|last| last != [0; 4])
    {
        whole = end;
    }
    whole
}

/// Reads a file into `contents`, which never shrinks. Returns the buffer, the length of the file, and `true` if all of it was
/// readable. Unreadable sectors are zero.
fn read_whole(file: &dyn DiskFile, mut contents: Vec<u8>) -> io::Result<(Vec<u8>, usize, bool)> {
    let len = usize::try_from(file.len()?).map_err(io::Error::other)?;
    if contents.len() < len {
        contents.resize(len, 0);
    }
    let mut readable = true;
    let mut offset = 0;
    for piece in contents[..len].chunks_mut(READ_BYTES) {
        if file.read_exact_at(piece, offset).is_err() {
            readable &= read_sectors(file, piece, offset);
        }
        offset += piece.len() as u64;
    }
    Ok((contents, len, readable))
}

fn read_sectors(file: &dyn DiskFile, piece: &mut [u8], mut offset: u64) -> bool {
    let mut readable = true;
    for sector in piece.chunks_mut(SECTOR_BYTES) {
        if let Err(error) = file.read_exact_at(sector, offset) {
            tracing::error!(%error, offset, "cannot read a sector of the journal");
            sector.fill(0);
            readable = false;
        }
        offset += sector.len() as u64;
    }
    readable
}

/// Copies damaged bytes to the quarantine. An identical copy is reused. A different file with that name is not overwritten.
fn quarantine(disk: &dyn Disk, dir: &Path, name: &str, bytes: &[u8]) -> io::Result<PathBuf> {
    let folder = dir.join(QUARANTINE);
    fs::create_dir_all(&folder)?;
    let mut path = folder.join(name);
    for copy in 2.. {
        match disk.create(&path) {
            Ok(file) => {
                let written = write_all_at(&*file, bytes, 0).and_then(|()| file.sync_data());
                return match written.and_then(|()| disk.sync_dir(&folder)) {
                    Ok(()) => Ok(path),
                    Err(error) => {
                        let _ = disk.remove(&path);
                        Err(error)
                    }
                };
            }
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
            Err(_) if fs::read(&path)? == bytes => return Ok(path),
            Err(_) => path = folder.join(format!("{name}-{copy}")),
        }
    }
    Err(io::ErrorKind::AlreadyExists.into())
}
