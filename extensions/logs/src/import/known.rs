//! Recognizes logs that were imported before, by their lines and not by their names.
//!
//! A log grows, is renamed and compressed, but its first lines stay the same. A log is therefore identified by hashes of its beginning: one
//! after each of the first 1,024 lines, and one after every further 1,024 lines. A file whose lines have these hashes is the same log, and
//! only its further lines are new.

mod folder;

pub(super) use folder::KnownLogs;
pub use folder::{ChangedLog, folders_of_site};

use super::batches::ChunkBatches;
use anyhow::Context as _;
use serde::{Deserialize, Serialize};
use std::fs::{self, File, OpenOptions};
use std::io;
use std::io::Write as _;
use std::ops::Range;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;
use xxhash_rust::xxh3::{Xxh3, xxh3_64, xxh3_128_with_seed};

const FORMAT: u32 = 1;
/// Number of first lines that have a hash each; also the distance between later hashes.
const DENSE_LINES: u64 = 1_024;
/// Latest chunks that can be sent again after a restore: six weeks of hourly imports.
const MAX_CHUNKS: usize = 1_024;
/// Allows for a clock that differs from that of the backup, and for a chunk that took long to send.
const RESTORE_MARGIN_MS: i64 = 3_600_000;

/// Running hash of a log's lines.
#[derive(Clone, Default)]
pub(super) struct Fingerprint {
    hasher: Xxh3,
    lines: u64,
}

impl Fingerprint {
    /// Adds a line. Line ends and a byte order mark are ignored.
    pub(super) fn add(&mut self, line: &[u8]) {
        let line = line.strip_prefix(b"\xef\xbb\xbf").unwrap_or(line);
        self.hasher.update(line.strip_suffix(b"\r").unwrap_or(line));
        self.hasher.update(b"\n");
        self.lines += 1;
    }

    pub(super) fn lines(&self) -> u64 {
        self.lines
    }

    pub(super) fn hash(&self) -> u64 {
        self.hasher.digest()
    }

    /// Returns true if the log stores the hash of the lines so far.
    fn is_marked(&self) -> bool {
        self.lines <= DENSE_LINES || self.lines.is_multiple_of(DENSE_LINES)
    }

    /// Returns the length of the beginning of the next line that results in this hash.
    fn length_of_half_line(&self, line: &[u8], hash: u64) -> Option<usize> {
        (1..line.len()).find(|&length| {
            let mut lines = self.clone();
            lines.add(&line[..length]);
            lines.hash() == hash
        })
    }

    /// Returns the position of that hash, or of the last one before it.
    fn mark(&self) -> usize {
        let place = match self.lines {
            ..=DENSE_LINES => self.lines,
            lines => DENSE_LINES + lines / DENSE_LINES - 1,
        };
        place.saturating_sub(1) as usize
    }
}

/// Lines that are being sent. After a crash, the same lines are sent under the same identity, so they count once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Pending {
    /// Id of the producer that sends the lines, in hexadecimal.
    pub(super) producer: String,
    pub(super) sealed_at_ms: i64,
    /// Checksum of the file with their events. Without that file, the import is refused, because its lines could count twice.
    #[serde(default)]
    events_checksum: u64,
    /// End of the lines, if the log has further known ones.
    #[serde(default)]
    end: Option<u64>,
    /// The import follows a live log, and does not claim its next chunks.
    #[serde(default)]
    is_followed: bool,
}

/// Lines that were sent under one identity.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct SentChunk {
    lines: Range<u64>,
    sealed_at_ms: i64,
    /// Older lines were left out. Another limit would move the events into other batches.
    accepted_since_ms: Option<i64>,
}

/// Persisted state of an imported log.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct KnownLog {
    format: u32,
    /// Value of the dimension `access_log` in its events.
    #[serde(default)]
    pub(super) title: String,
    /// Time at which it got the title.
    #[serde(default)]
    entitled_ms: i64,
    /// Lines that are counted.
    pub(super) lines: u64,
    /// Lines with a known hash: the counted ones and the pending ones.
    extent: u64,
    /// Hash of all known lines.
    last: u64,
    /// Hashes of the log's beginnings.
    hashes: Vec<u64>,
    pub(super) pending: Option<Pending>,
    /// Latest chunks, oldest first.
    #[serde(default)]
    chunks: Vec<SentChunk>,
    /// Number of times that counted lines were taken back.
    #[serde(default)]
    rewinds: u16,
    /// Time of the site's last erasure before the first import, or 0. After a further one, the state means nothing.
    #[serde(default)]
    pub(super) erased_ms: i64,
    /// Only the machine that follows the log knows how many lines it has sent.
    #[serde(default)]
    pub(super) is_followed_elsewhere: bool,
    /// Length that the last known line had when it was imported, if it has grown since.
    #[serde(skip)]
    pub(super) half_line: Option<usize>,
    #[serde(skip)]
    file: PathBuf,
}

impl KnownLog {
    /// Returns the name of its state, here and in the cluster: the hash of its first line, and a number.
    pub(super) fn name(&self) -> String {
        self.file.file_stem().unwrap_or_default().to_string_lossy().into_owned()
    }

    /// Returns a number that grows with each change. Two machines that send chunks from the same line have the same one.
    pub(super) fn progress(&self) -> u64 {
        (u64::from(self.rewinds) << 48) | (self.lines << 1) | u64::from(self.lines < self.extent)
    }

    /// Names the log after its file, unless it has a title. A part of its number tells it from the others that had this name.
    pub(super) fn entitle(&mut self, file_name: &str, now: EventTime) {
        if self.title.is_empty() {
            self.entitled_ms = now.as_unix_ms();
            let name = self.name();
            self.title = format!("{file_name} ({})", &name[name.len().saturating_sub(6)..]);
        }
    }

    /// Returns the state for other machines. It has only the extent of the pending lines.
    pub(super) fn to_shared(&self) -> v1::LogState {
        let is_followed = self.pending.as_ref().is_some_and(|pending| pending.is_followed);
        let is_followed_elsewhere = self.is_followed_elsewhere || is_followed || self.has_random_identity();
        let state = serde_json::to_vec(&Self { pending: None, is_followed_elsewhere, ..self.clone() });
        v1::LogState { name: self.name(), progress: self.progress(), state: state.unwrap_or_default().into() }
    }

    /// Returns the end of the chunk after these lines, if it was sent before: by another machine, or before a restore.
    pub(super) fn sent_end(&self, after: u64) -> Option<u64> {
        let ends = self.chunks.iter().map(|chunk| chunk.lines.end).chain([self.extent]);
        ends.into_iter().find(|&end| end > after.max(self.lines))
    }

    /// Returns the oldest time that the first attempt has accepted in the chunk after these lines, if there was such an attempt.
    pub(super) fn first_limit(&self, after: u64) -> Option<EventTime> {
        let chunk = self.chunks.iter().find(|chunk| chunk.lines.contains(&after))?;
        Some(EventTime::from_unix_ms(chunk.accepted_since_ms.unwrap_or(i64::MIN)))
    }

    /// Takes back the lines after the first ones, so that they are sent again.
    pub(super) fn rewind(&mut self, lines: u64) {
        (self.lines, self.pending, self.rewinds) = (lines, None, self.rewinds.saturating_add(1));
    }

    /// Returns the first counted line that a restore may have lost.
    pub(super) fn first_lost_line(&self, restores: &[v1::Restore]) -> Option<u64> {
        let is_lost = |chunk: &&SentChunk| {
            let mut periods =
                restores.iter().map(|restore| restore.lost_since_ms - RESTORE_MARGIN_MS..restore.at_ms);
            periods.any(|period| period.contains(&chunk.sealed_at_ms))
        };
        let first_lost = self.chunks.iter().find(is_lost).map(|chunk| chunk.lines.start);
        first_lost.filter(|&start| start < self.lines)
    }

    /// Returns true if another machine has sent lines since the last restore in other chunks than this state has.
    pub(super) fn diverges_from(&self, stored: &v1::LogState, restores: &[v1::Restore]) -> bool {
        let restored_ms = restores.iter().map(|restore| restore.at_ms).max().unwrap_or(i64::MAX);
        let chunks = serde_json::from_slice::<Self>(&stored.state).map(|log| log.chunks).unwrap_or_default();
        let mut later = chunks.iter().filter(|chunk| chunk.sealed_at_ms >= restored_ms);
        later.any(|chunk| self.chunks.iter().all(|own| own.lines != chunk.lines))
    }

    pub(super) fn delete(&self) -> io::Result<()> {
        _ = fs::remove_file(self.events_file());
        fs::remove_file(&self.file)
    }

    /// Returns the producer of the chunk that ends with these lines. Another machine that sends the same chunk gives its blocks the same identities.
    pub(super) fn producer(&self, lines: &Fingerprint) -> ProducerId {
        ProducerId::from_u128(xxh3_128_with_seed(self.name().as_bytes(), lines.hash()))
    }

    /// Stores the hash of the lines so far, if it is due and not stored yet.
    pub(super) fn note(&mut self, lines: &Fingerprint) {
        if lines.is_marked() && lines.mark() == self.hashes.len() {
            self.hashes.push(lines.hash());
        }
    }

    /// Marks the lines so far as pending, and stores their events. Must end before any of them is sent.
    pub(super) fn begin(
        &mut self,
        lines: &Fingerprint,
        sealed_at_ms: i64,
        accepted_since: Option<EventTime>,
        batches: &ChunkBatches,
        is_live: bool,
    ) -> anyhow::Result<()> {
        let bytes = batches.to_bytes()?;
        write_durably(&self.events_file(), &bytes)?;
        let is_new = lines.lines() > self.extent;
        self.pending = Some(Pending {
            producer: self.producer(lines).to_string(),
            sealed_at_ms,
            events_checksum: xxh3_64(&bytes),
            end: (!is_new).then(|| lines.lines()),
            is_followed: is_live,
        });
        if is_new {
            (self.extent, self.last) = (lines.lines(), lines.hash());
            self.hashes.truncate(lines.mark() + 1);
            let accepted_since_ms = accepted_since.map(EventTime::as_unix_ms);
            self.chunks.push(SentChunk { lines: self.lines..self.extent, sealed_at_ms, accepted_since_ms });
            self.chunks.drain(..self.chunks.len().saturating_sub(MAX_CHUNKS));
        }
        self.save()
    }

    /// Returns true if the pending lines are new, so that another machine could send them under another identity.
    pub(super) fn needs_claim(&self) -> bool {
        self.pending.as_ref().is_some_and(|pending| pending.end.is_none()) && !self.has_random_identity()
    }

    /// Returns true if the pending lines were sent before states had chunks. No other machine can repeat their identity.
    fn has_random_identity(&self) -> bool {
        self.pending.is_some() && self.chunks.is_empty() && self.rewinds == 0
    }

    /// Returns the events of the pending lines; `None` if no line is pending.
    pub(super) fn pending_batches(&self) -> anyhow::Result<Option<ChunkBatches>> {
        let Some(checksum) = self.pending.as_ref().map(|pending| pending.events_checksum) else {
            return Ok(None);
        };
        let file = self.events_file();
        let bytes = fs::read(&file).and_then(|bytes| {
            if xxh3_64(&bytes) == checksum { Ok(bytes) } else { Err(io::Error::other("it is damaged")) }
        });
        bytes.and_then(|bytes| ChunkBatches::from_bytes(&bytes)).map(Some).with_context(|| {
            format!(
                "cannot read {}, the events of an interrupted import: restore it, or delete {} to count all lines again",
                file.display(),
                self.file.display()
            )
        })
    }

    /// Marks the pending lines as counted, and deletes their events.
    pub(super) fn settle(&mut self) -> anyhow::Result<()> {
        let Some(pending) = self.pending.take() else { return Ok(()) };
        self.lines = pending.end.unwrap_or(self.extent);
        if let Some(chunk) = self.chunks.iter_mut().rfind(|chunk| chunk.lines.end == self.lines) {
            chunk.sealed_at_ms = pending.sealed_at_ms;
        }
        self.save()?;
        // A file that stays is never read, and the next chunk replaces it.
        let _ = fs::remove_file(self.events_file());
        Ok(())
    }

    pub(super) fn save(&self) -> anyhow::Result<()> {
        write_durably(&self.file, &serde_json::to_vec(self)?)
    }

    fn events_file(&self) -> PathBuf {
        self.file.with_extension("events")
    }

    fn agrees(&self, lines: &Fingerprint) -> bool {
        !lines.is_marked() || self.hashes.get(lines.mark()) == Some(&lines.hash())
    }

    /// Takes the hash of the whole last line, if only its beginning was imported. `before` has the other lines.
    fn complete_last_line(&mut self, before: &Fingerprint, line: &[u8]) {
        let mut whole = before.clone();
        whole.add(line);
        if whole.hash() == self.last {
            return;
        }
        self.half_line = before.length_of_half_line(line, self.last);
        if self.half_line.is_some() {
            self.last = whole.hash();
            if let Some(hash) = self.hashes.get_mut(whole.mark()).filter(|_| whole.is_marked()) {
                *hash = whole.hash();
            }
        }
    }
}

/// Writes a file durably and atomically. Only its owner can read it, because events have hashes of visitors.
fn write_durably(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    let write = || -> io::Result<()> {
        let new = path.with_extension("new");
        let mut file = OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
        file.write_all(bytes)?;
        file.sync_all()?;
        fs::rename(new, path)?;
        // Some file systems cannot sync a folder.
        let _ = path.parent().map(|folder| File::open(folder)?.sync_all());
        Ok(())
    };
    write().with_context(|| format!("cannot store the state of imports in {}", path.display()))
}
