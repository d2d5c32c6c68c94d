//! Recognizes logs that were imported before, by their lines and not by their names.
//!
//! A log grows, is renamed and compressed, but its first lines stay the same. A log is therefore identified by hashes of its beginning: one
//! after each of the first 1,024 lines, and one after every further 1,024 lines. A file whose lines have these hashes is the same log, and
//! only its further lines are new.

use super::batches::ChunkBatches;
use crate::reader::LogReader;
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
use tidemark_model::data::web::canonical::is_same_site;
use tidemark_proto::v1;
use xxhash_rust::xxh3::{Xxh3, xxh3_64, xxh3_64_with_seed, xxh3_128_with_seed};

const FORMAT: u32 = 1;
/// Number of first lines that have a hash each; also the distance between later hashes.
const DENSE_LINES: u64 = 1_024;
/// Two logs with this many first lines in common are one log that was changed. Fewer can be the headers of different ones.
const SAME_LOG_FROM: u64 = 100;

/// Latest chunks that can be sent again after a restore: six weeks of hourly imports.
const MAX_CHUNKS: usize = 1_024;
/// Allows for a clock that differs from that of the backup, and for a chunk that took long to send.
const RESTORE_MARGIN_MS: i64 = 3_600_000;

/// Empty file beside the states of logs: one of them had lines of the site's host.
const OWN_HOST: &str = "own-host";

/// Error: a log has the beginning of an imported one, and other lines after it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the log begins like one that was imported, but differs after line {same_lines}, so its new lines are unknown"
)]
pub struct ChangedLog {
    /// Number of first lines that are known to be the same.
    pub same_lines: u64,
}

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
        let is_followed_elsewhere = self.is_followed_elsewhere || is_followed;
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

    /// Takes back the chunks that a restore may have lost. Nodes recognize those that the backup had. Returns true if there were some.
    pub(super) fn rewind_to_lost(&mut self, restores: &[v1::Restore]) -> anyhow::Result<bool> {
        let is_lost = |chunk: &&SentChunk| {
            let mut periods =
                restores.iter().map(|restore| restore.lost_since_ms - RESTORE_MARGIN_MS..restore.at_ms);
            periods.any(|period| period.contains(&chunk.sealed_at_ms))
        };
        let first_lost = self.chunks.iter().find(is_lost).map(|chunk| chunk.lines.start);
        let Some(start) = first_lost.filter(|&start| start < self.lines) else { return Ok(false) };
        self.rewind(start);
        self.save().map(|()| true)
    }

    pub(super) fn delete(&self) -> io::Result<()> {
        _ = fs::remove_file(self.events_file());
        fs::remove_file(&self.file)
    }

    /// Returns the producer of the chunk that ends with these lines. Another machine that sends the same chunk gives its blocks the same identities.
    fn producer(&self, lines: &Fingerprint) -> ProducerId {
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
        self.pending.as_ref().is_some_and(|pending| pending.end.is_none())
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

/// Imported logs of one site in one cluster.
pub(super) struct KnownLogs {
    folder: PathBuf,
    /// This folder, and those beside it for other spellings of the site.
    folders: Vec<PathBuf>,
    /// Time of the site's last erasure. Logs from before it count as unknown.
    erased_ms: i64,
    _locks: Vec<File>,
}

impl KnownLogs {
    /// Opens the folder, which is named after the site, and locks it.
    ///
    /// # Errors
    /// If the folder cannot be written, or another import has locked it.
    pub(super) fn open(folder: &Path, erased_ms: i64) -> anyhow::Result<Self> {
        let failed = || format!("cannot store the state of imports in {}", folder.display());
        fs::create_dir_all(folder).with_context(failed)?;
        let folders = folders_of_site(folder).with_context(failed)?;
        let mut locks = Vec::new();
        for folder in &folders {
            let lock = OpenOptions::new()
                .create(true)
                .append(true)
                .open(folder.join("lock"))
                .with_context(failed)?;
            match lock.try_lock() {
                Err(fs::TryLockError::WouldBlock) => {
                    anyhow::bail!("another import for this site is running: wait for it")
                }
                Err(fs::TryLockError::Error(error)) => return Err(error).with_context(failed),
                Ok(()) => locks.push(lock),
            }
        }
        Ok(Self { folder: folder.to_owned(), folders, erased_ms, _locks: locks })
    }

    pub(super) fn has_own_host(&self) -> bool {
        self.folders.iter().any(|folder| folder.join(OWN_HOST).exists())
    }

    pub(super) fn note_own_host(&self) -> anyhow::Result<()> {
        let file = self.folder.join(OWN_HOST);
        File::create(&file)
            .map(drop)
            .with_context(|| format!("cannot store the state of imports in {}", file.display()))
    }

    /// Returns the state of a log that was never imported. Machines that know the same logs choose the same name.
    pub(super) fn new_log(&self, first_line: &[u8]) -> KnownLog {
        let erased_ms = self.erased_ms;
        let beginning = name_of(first_line);
        let mut number = erased_ms.cast_unsigned();
        loop {
            number = xxh3_64_with_seed(beginning.as_bytes(), number);
            let name = format!("{beginning}-{number:016x}.json");
            if self.find_file(&name).is_none() {
                return KnownLog {
                    format: FORMAT,
                    file: self.folder.join(name),
                    erased_ms,
                    ..KnownLog::default()
                };
            }
        }
    }

    fn find_file(&self, name: &str) -> Option<PathBuf> {
        self.folders.iter().map(|folder| folder.join(name)).find(|file| file.exists())
    }

    /// Returns the states of all logs. One that has a short serial number is renamed, because each machine has used the same.
    pub(super) fn all(&self) -> anyhow::Result<Vec<KnownLog>> {
        let mut logs = self.named("")?;
        for log in &mut logs {
            let name = log.name();
            let Some((first_line, _)) = name.split_once('-').filter(|(_, number)| number.len() < 16) else {
                continue;
            };
            let file = log.file.with_file_name(format!("{first_line}-{:016x}.json", log.last));
            if log.pending.is_some() {
                fs::copy(log.events_file(), file.with_extension("events")).ok();
            }
            fs::rename(&log.file, &file)?;
            _ = fs::remove_file(log.events_file());
            log.file = file;
        }
        Ok(logs)
    }

    /// Replaces the state of a log by the later one of another machine.
    pub(super) fn adopt(&self, shared: &v1::LogState) -> anyhow::Result<()> {
        let name = format!("{}.json", shared.name);
        let log = serde_json::from_slice::<KnownLog>(&shared.state).ok();
        let log = log.filter(|log| log.progress() == shared.progress && !name.contains('/'));
        let log = log.with_context(|| {
            format!("the store has a damaged state in its folder logs: delete {}.*", shared.name)
        })?;
        let file = self.find_file(&name).unwrap_or_else(|| self.folder.join(name));
        let log = KnownLog { file, pending: None, ..log };
        log.save()?;
        _ = fs::remove_file(log.events_file());
        Ok(())
    }

    /// Returns true if an imported log begins with this line.
    pub(super) fn has_beginning(&self, first_line: &[u8]) -> anyhow::Result<bool> {
        Ok(!self.beginning_with(first_line)?.is_empty())
    }

    /// Finds the imported log that a file continues. Reads only as many lines as have hashes.
    ///
    /// # Errors
    /// If the file cannot be read, or is an imported log that was changed ([`ChangedLog`]).
    pub(super) fn find(&self, path: &Path, first_line: &[u8]) -> anyhow::Result<Option<KnownLog>> {
        let mut candidates = self.beginning_with(first_line)?;
        // Of equal logs, the last one continues: an owner may have left out the import that it repeats.
        candidates.sort_by_key(|log| log.entitled_ms);
        let mut longest: Option<KnownLog> = None;
        let mut same_lines = 0;
        let mut lines = Fingerprint::default();
        let mut reader = LogReader::open(path)?;
        while !candidates.is_empty() {
            let Some(line) = reader.next_whole_line()? else {
                // The file is an older copy of a log that has grown since.
                return Ok(candidates.pop().or(longest));
            };
            let line = line.unwrap_or_default();
            for log in candidates.iter_mut().filter(|log| log.extent == lines.lines() + 1) {
                log.complete_last_line(&lines, line);
            }
            lines.add(line);
            candidates.retain(|log| log.agrees(&lines));
            if lines.is_marked() && !candidates.is_empty() {
                same_lines = lines.lines();
            }
            while let Some(at) = candidates.iter().position(|log| log.extent == lines.lines()) {
                let log = candidates.remove(at);
                longest = (log.last == lines.hash()).then_some(log).or(longest);
            }
        }
        if same_lines >= SAME_LOG_FROM && longest.as_ref().is_none_or(|log| log.extent < same_lines) {
            return Err(ChangedLog { same_lines }.into());
        }
        Ok(longest)
    }

    fn beginning_with(&self, first_line: &[u8]) -> anyhow::Result<Vec<KnownLog>> {
        let mut logs = self.named(&name_of(first_line))?;
        logs.retain(|log| log.erased_ms == self.erased_ms);
        Ok(logs)
    }

    /// Returns the states whose names begin with this text.
    fn named(&self, name: &str) -> anyhow::Result<Vec<KnownLog>> {
        let mut logs = Vec::new();
        let folders: Vec<fs::ReadDir> = self.folders.iter().map(fs::read_dir).collect::<io::Result<_>>()?;
        for entry in folders.into_iter().flatten() {
            let file = entry?.path();
            let is_of_line = file.file_name().is_some_and(|file| file.to_string_lossy().starts_with(name));
            if !is_of_line || file.extension().is_none_or(|ending| ending != "json") {
                continue;
            }
            let log: KnownLog = serde_json::from_slice(&fs::read(&file)?).with_context(|| {
                format!("{} is damaged: delete it to import its log again", file.display())
            })?;
            anyhow::ensure!(log.format == FORMAT, "{} was written by a later version", file.display());
            logs.push(KnownLog { file, ..log });
        }
        Ok(logs)
    }
}

/// Returns the existing folders for all spellings of the site that a folder is named after, ascending.
///
/// # Errors
/// If the folder above cannot be read.
pub fn folders_of_site(folder: &Path) -> io::Result<Vec<PathBuf>> {
    let site = folder.file_name().and_then(|name| name.to_str());
    let Some((parent, site)) = folder.parent().filter(|parent| parent.is_dir()).zip(site) else {
        return Ok(Vec::from_iter(folder.is_dir().then(|| folder.to_owned())));
    };
    let mut folders = Vec::new();
    for entry in fs::read_dir(parent)? {
        let name = entry?.file_name();
        if name.to_str().is_some_and(|name| is_same_site(name, site)) {
            folders.push(parent.join(name));
        }
    }
    folders.sort_unstable();
    Ok(folders)
}

fn name_of(first_line: &[u8]) -> String {
    let mut lines = Fingerprint::default();
    lines.add(first_line);
    format!("{:016x}", lines.hash())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Writes a file with these lines, and marks the first `counted` ones as imported.
    fn log(folder: &Path, logs: &KnownLogs, lines: &[String], counted: usize) -> PathBuf {
        let path = folder.join(format!("{}-{counted}.log", lines.len()));
        fs::write(&path, lines.join("\n")).unwrap();
        if counted > 0 {
            let mut log = logs.new_log(lines[0].as_bytes());
            let mut fingerprint = Fingerprint::default();
            for line in &lines[..counted] {
                fingerprint.add(line.as_bytes());
                log.note(&fingerprint);
            }
            log.begin(&fingerprint, 0, None, &ChunkBatches::default(), false).unwrap();
            log.settle().unwrap();
        }
        path
    }

    #[test]
    fn a_log_is_recognized_by_its_lines_at_any_length() {
        let folder = tempfile::tempdir().unwrap();
        let logs = KnownLogs::open(&folder.path().join("state"), 0).unwrap();
        let lines: Vec<String> = (0..5_000).map(|number| format!("line {number}")).collect();
        log(folder.path(), &logs, &lines, 3_000);
        let known_lines = |lines: &[String]| {
            let path = log(folder.path(), &logs, lines, 0);
            logs.find(&path, lines[0].as_bytes()).unwrap().map(|log| log.lines)
        };
        assert_eq!(known_lines(&lines), Some(3_000), "it has grown");
        assert_eq!(known_lines(&lines[..3_000]), Some(3_000));
        assert_eq!(known_lines(&lines[..10]), Some(3_000), "an older copy has no further lines");
        assert_eq!(known_lines(&lines[1..]), None);
        let mut other = lines.clone();
        other[50] = "another line".to_owned();
        assert_eq!(known_lines(&other), None);
        let ends: Vec<String> = lines.iter().map(|line| format!("{line}\r")).collect();
        assert_eq!(known_lines(&ends), Some(3_000), "line ends make no difference");
    }

    #[test]
    fn a_log_is_recognized_when_its_last_line_has_grown() {
        // Only the first of these lines has a hash of its own.
        for count in [20, 1_500] {
            let folder = tempfile::tempdir().unwrap();
            let logs = KnownLogs::open(&folder.path().join("state"), 0).unwrap();
            let mut lines: Vec<String> = (0..count).map(|number| format!("line {number}")).collect();
            let half = lines[count - 1].len();
            log(folder.path(), &logs, &lines, count);
            lines[count - 1].push_str(" and its end");
            let known = logs.find(&log(folder.path(), &logs, &lines, 0), b"line 0").unwrap().unwrap();
            assert_eq!((known.lines, known.half_line), (count as u64, Some(half)));
        }
    }

    #[test]
    fn a_log_that_was_changed_is_refused_until_it_is_imported_again() {
        let folder = tempfile::tempdir().unwrap();
        let logs = KnownLogs::open(&folder.path().join("state"), 0).unwrap();
        let mut lines: Vec<String> = (0..3_000).map(|number| format!("line {number}")).collect();
        log(folder.path(), &logs, &lines, 3_000);
        lines.remove(2_500);
        lines.push("line 3000".to_owned());
        let error = logs.find(&log(folder.path(), &logs, &lines, 0), b"line 0").unwrap_err();
        assert_eq!(error.downcast_ref(), Some(&ChangedLog { same_lines: 2_048 }));
        let path = log(folder.path(), &logs, &lines, 3_000);
        assert_eq!(logs.find(&path, b"line 0").unwrap().map(|log| log.lines), Some(3_000));
    }

    #[test]
    fn a_log_is_known_under_each_spelling_of_its_site() {
        let folder = tempfile::tempdir().unwrap();
        let open = |site: &str| KnownLogs::open(&folder.path().join(site), 0).unwrap();
        let path = log(folder.path(), &open("www.a.example"), &["line 0".to_owned()], 1);
        let known = open("a.example").find(&path, b"line 0").unwrap().unwrap();
        assert_eq!(known.lines, 1);
        assert!(open("b.example").find(&path, b"line 0").unwrap().is_none());
    }

    #[test]
    fn among_logs_with_the_same_beginning_the_longest_is_used() {
        let folder = tempfile::tempdir().unwrap();
        let logs = KnownLogs::open(&folder.path().join("state"), 0).unwrap();
        let lines: Vec<String> = (0..50).map(|number| format!("line {number}")).collect();
        log(folder.path(), &logs, &lines, 10);
        log(folder.path(), &logs, &lines, 30);
        let path = log(folder.path(), &logs, &lines, 0);
        assert_eq!(logs.find(&path, b"line 0").unwrap().map(|log| log.lines), Some(30));
    }

    #[test]
    fn among_equal_logs_the_last_import_continues() {
        let folder = tempfile::tempdir().unwrap();
        let logs = KnownLogs::open(&folder.path().join("state"), 0).unwrap();
        let lines = ["line 0".to_owned()];
        let paths = [(); 3].map(|()| log(folder.path(), &logs, &lines, 1));
        for (mut log, time) in logs.all().unwrap().into_iter().zip([1, 3, 2]) {
            log.entitle("access.log", EventTime::from_unix_ms(time));
            log.save().unwrap();
        }
        assert_eq!(logs.find(&paths[0], b"line 0").unwrap().unwrap().entitled_ms, 3);
    }

    #[test]
    fn an_interrupted_import_is_recognized_and_its_chunk_is_pending() {
        let folder = tempfile::tempdir().unwrap();
        let logs = KnownLogs::open(folder.path(), 0).unwrap();
        let lines: Vec<String> = (0..50).map(|number| format!("line {number}")).collect();
        let mut log = logs.new_log(b"line 0");
        let mut fingerprint = Fingerprint::default();
        for line in &lines[..30] {
            fingerprint.add(line.as_bytes());
            log.note(&fingerprint);
        }
        let batch = tidemark_proto::v1::EventBatch::default();
        let batches = ChunkBatches { events: vec![batch], marks: Vec::new() };
        log.begin(&fingerprint, 7, None, &batches, false).unwrap();
        let path = folder.path().join("grown.log");
        fs::write(&path, lines.join("\n")).unwrap();
        let recognized = logs.find(&path, b"line 0").unwrap().unwrap();
        assert_eq!((recognized.lines, &recognized.pending), (0, &log.pending));
        assert_eq!(recognized.pending_batches().unwrap(), Some(batches));
        fs::write(log.events_file(), "other").unwrap();
        assert!(format!("{:#}", recognized.pending_batches().unwrap_err()).contains("damaged"));
    }

    #[test]
    fn pending_lines_without_their_events_are_refused() {
        let folder = tempfile::tempdir().unwrap();
        let mut log = KnownLogs::open(folder.path(), 0).unwrap().new_log(b"line 0");
        log.pending = serde_json::from_str(r#"{"lines":30,"producer":"1","sealed_at_ms":7}"#).unwrap();
        assert!(log.pending_batches().unwrap_err().to_string().contains("interrupted import"));
    }

    #[test]
    fn two_imports_for_one_site_cannot_run_at_the_same_time() {
        let folder = tempfile::tempdir().unwrap();
        let first = KnownLogs::open(folder.path(), 0).unwrap();
        assert!(KnownLogs::open(folder.path(), 0).is_err());
        drop(first);
        assert!(KnownLogs::open(folder.path(), 0).is_ok());
    }
}
