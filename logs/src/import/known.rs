//! Recognizes logs that were imported before, by their lines and not by their names.
//!
//! Owns: the fingerprint of a log, the files that store it, and the lock that allows one import at a time.
//! Does not own: reading and sending (`import`).
//!
//! A log grows, is renamed and compressed, but its first lines stay the same. A log is therefore identified by hashes of its beginning: one
//! after each of the first 1,024 lines, and one after every further 1,024 lines. A file whose lines have these hashes is the same log, and
//! only its further lines are new.

use crate::reader::LogReader;
use anyhow::Context as _;
use serde::{Deserialize, Serialize};
use std::fs::{self, File, OpenOptions};
use std::io;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use xxhash_rust::xxh3::Xxh3;

const FORMAT: u32 = 1;
/// Number of first lines that have a hash each; also the distance between later hashes.
const DENSE_LINES: u64 = 1_024;

/// Empty file beside the states of logs: one of them had lines of the site's host.
const OWN_HOST: &str = "own-host";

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

    /// Returns the position of that hash.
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
    /// Number of lines of the log up to the last pending one.
    pub(super) lines: u64,
    /// Id of the producer that sends the lines, in hexadecimal.
    pub(super) producer: String,
    pub(super) sealed_at_ms: i64,
}

/// Persisted state of an imported log.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct KnownLog {
    format: u32,
    /// Lines that are counted.
    pub(super) lines: u64,
    /// Lines with a known hash: the counted ones and the pending ones.
    extent: u64,
    /// Hash of all known lines.
    last: u64,
    /// Hashes of the log's beginnings.
    hashes: Vec<u64>,
    pub(super) pending: Option<Pending>,
    #[serde(skip)]
    file: PathBuf,
}

impl KnownLog {
    /// Stores the hash of the lines so far, if it is due and not stored yet.
    pub(super) fn note(&mut self, lines: &Fingerprint) {
        if lines.is_marked() && lines.mark() == self.hashes.len() {
            self.hashes.push(lines.hash());
        }
    }

    /// Marks the lines so far as pending.
    pub(super) fn begin(&mut self, lines: &Fingerprint, pending: Pending) -> anyhow::Result<()> {
        (self.extent, self.last, self.pending) = (lines.lines(), lines.hash(), Some(pending));
        self.save()
    }

    /// Marks the pending lines as counted.
    pub(super) fn settle(&mut self) -> anyhow::Result<()> {
        (self.lines, self.pending) = (self.extent, None);
        self.save()
    }

    /// Writes the file durably and atomically.
    fn save(&self) -> anyhow::Result<()> {
        let failed = || format!("cannot store the state of imports in {}", self.file.display());
        let write = || -> io::Result<()> {
            let new = self.file.with_extension("new");
            let mut file = File::create(&new)?;
            file.write_all(&serde_json::to_vec(self)?)?;
            file.sync_all()?;
            fs::rename(new, &self.file)
        };
        write().with_context(failed)
    }

    fn agrees(&self, lines: &Fingerprint) -> bool {
        !lines.is_marked() || self.hashes.get(lines.mark()) == Some(&lines.hash())
    }
}

/// Imported logs of one site in one cluster.
pub(super) struct KnownLogs {
    folder: PathBuf,
    _lock: File,
}

impl KnownLogs {
    /// Opens the folder and locks it.
    ///
    /// # Errors
    /// If the folder cannot be written, or another import has locked it.
    pub(super) fn open(folder: &Path) -> anyhow::Result<Self> {
        let failed = || format!("cannot store the state of imports in {}", folder.display());
        fs::create_dir_all(folder).with_context(failed)?;
        let lock =
            OpenOptions::new().create(true).append(true).open(folder.join("lock")).with_context(failed)?;
        match lock.try_lock() {
            Err(fs::TryLockError::WouldBlock) => {
                anyhow::bail!("another import for this site is running: wait for it")
            }
            Err(fs::TryLockError::Error(error)) => Err(error).with_context(failed),
            Ok(()) => Ok(Self { folder: folder.to_owned(), _lock: lock }),
        }
    }

    pub(super) fn has_own_host(&self) -> bool {
        self.folder.join(OWN_HOST).exists()
    }

    pub(super) fn note_own_host(&self) -> anyhow::Result<()> {
        let file = self.folder.join(OWN_HOST);
        File::create(&file)
            .map(drop)
            .with_context(|| format!("cannot store the state of imports in {}", file.display()))
    }

    /// Returns the state of a log that was never imported.
    pub(super) fn new_log(&self, first_line: &[u8]) -> KnownLog {
        let names = (0..).map(|number| self.folder.join(format!("{}-{number}.json", name_of(first_line))));
        let file = names.into_iter().find(|file| !file.exists()).unwrap_or_default();
        KnownLog { format: FORMAT, file, ..KnownLog::default() }
    }

    /// Returns true if an imported log begins with this line.
    pub(super) fn has_beginning(&self, first_line: &[u8]) -> anyhow::Result<bool> {
        Ok(!self.beginning_with(first_line)?.is_empty())
    }

    /// Finds the imported log that a file continues. Reads only as many lines as have hashes.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub(super) fn find(&self, path: &Path, first_line: &[u8]) -> anyhow::Result<Option<KnownLog>> {
        let mut candidates = self.beginning_with(first_line)?;
        let mut longest = None;
        let mut lines = Fingerprint::default();
        let mut reader = LogReader::open(path)?;
        while !candidates.is_empty() {
            let Some(line) = reader.next_line()? else {
                // The file is an older copy of a log that has grown since.
                return Ok(candidates.pop().or(longest));
            };
            lines.add(line.unwrap_or_default());
            candidates.retain(|log| log.agrees(&lines));
            while let Some(at) = candidates.iter().position(|log| log.extent == lines.lines()) {
                let log = candidates.swap_remove(at);
                longest = (log.last == lines.hash()).then_some(log).or(longest);
            }
        }
        Ok(longest)
    }

    fn beginning_with(&self, first_line: &[u8]) -> anyhow::Result<Vec<KnownLog>> {
        let name = name_of(first_line);
        let mut logs = Vec::new();
        for entry in fs::read_dir(&self.folder)? {
            let file = entry?.path();
            let is_of_line = file.file_name().is_some_and(|file| file.to_string_lossy().starts_with(&name));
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
            let pending = Pending { lines: fingerprint.lines(), producer: String::new(), sealed_at_ms: 0 };
            log.begin(&fingerprint, pending).unwrap();
            log.settle().unwrap();
        }
        path
    }

    #[test]
    fn a_log_is_recognized_by_its_lines_at_any_length() {
        let folder = tempfile::tempdir().unwrap();
        let logs = KnownLogs::open(&folder.path().join("state")).unwrap();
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
        other[500] = "another line".to_owned();
        assert_eq!(known_lines(&other), None);
        let ends: Vec<String> = lines.iter().map(|line| format!("{line}\r")).collect();
        assert_eq!(known_lines(&ends), Some(3_000), "line ends make no difference");
    }

    #[test]
    fn among_logs_with_the_same_beginning_the_longest_is_used() {
        let folder = tempfile::tempdir().unwrap();
        let logs = KnownLogs::open(&folder.path().join("state")).unwrap();
        let lines: Vec<String> = (0..50).map(|number| format!("line {number}")).collect();
        log(folder.path(), &logs, &lines, 10);
        log(folder.path(), &logs, &lines, 30);
        let path = log(folder.path(), &logs, &lines, 0);
        assert_eq!(logs.find(&path, b"line 0").unwrap().map(|log| log.lines), Some(30));
    }

    #[test]
    fn an_interrupted_import_is_recognized_and_its_chunk_is_pending() {
        let folder = tempfile::tempdir().unwrap();
        let logs = KnownLogs::open(folder.path()).unwrap();
        let lines: Vec<String> = (0..50).map(|number| format!("line {number}")).collect();
        let mut log = logs.new_log(b"line 0");
        let mut fingerprint = Fingerprint::default();
        for line in &lines[..30] {
            fingerprint.add(line.as_bytes());
            log.note(&fingerprint);
        }
        let pending = Pending { lines: 30, producer: "1".to_owned(), sealed_at_ms: 7 };
        log.begin(&fingerprint, pending.clone()).unwrap();
        let path = folder.path().join("grown.log");
        fs::write(&path, lines.join("\n")).unwrap();
        let recognized = logs.find(&path, b"line 0").unwrap().unwrap();
        assert_eq!((recognized.lines, recognized.pending), (0, Some(pending)));
    }

    #[test]
    fn two_imports_for_one_site_cannot_run_at_the_same_time() {
        let folder = tempfile::tempdir().unwrap();
        let first = KnownLogs::open(folder.path()).unwrap();
        assert!(KnownLogs::open(folder.path()).is_err());
        drop(first);
        assert!(KnownLogs::open(folder.path()).is_ok());
    }
}
