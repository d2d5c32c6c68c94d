//! Folder with the states of a site's logs, and the search for the log that a file continues.

use super::{FORMAT, Fingerprint, KnownLog};
use crate::reader::LogReader;
use anyhow::Context as _;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::path::{Path, PathBuf};
use tidemark_model::data::web::canonical::{is_same_site, site_name};
use tidemark_proto::v1;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Two logs with this many first lines in common are one log that was changed. Fewer can be the headers of different ones.
const SAME_LOG_FROM: u64 = 100;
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

/// Imported logs of one site in one cluster.
pub(in crate::import) struct KnownLogs {
    folder: PathBuf,
    /// This folder, and those beside it for other spellings of the site.
    folders: Vec<PathBuf>,
    /// Time of the site's last erasure. Logs from before it count as unknown.
    erased_ms: i64,
    locks: Vec<File>,
}

impl KnownLogs {
    /// Opens the folder, which is named after the site, and locks it.
    ///
    /// # Errors
    /// If the folder cannot be written, or another import has locked it.
    pub(in crate::import) fn open(folder: &Path, erased_ms: i64) -> anyhow::Result<Self> {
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
        Ok(Self { folder: folder.to_owned(), folders, erased_ms, locks })
    }

    pub(in crate::import) fn has_own_host(&self) -> bool {
        self.folders.iter().any(|folder| folder.join(OWN_HOST).exists())
    }

    pub(in crate::import) fn note_own_host(&self) -> anyhow::Result<()> {
        let file = self.folder.join(OWN_HOST);
        File::create(&file)
            .map(drop)
            .with_context(|| format!("cannot store the state of imports in {}", file.display()))
    }

    /// Returns the state of a log that was never imported. Machines that know the same logs choose the same name.
    pub(in crate::import) fn new_log(&self, first_line: &[u8]) -> KnownLog {
        let erased_ms = self.erased_ms;
        let beginning = first_line_hash(first_line);
        let mut number = self.number_for_site(erased_ms.cast_unsigned());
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

    /// The identities of blocks follow from the name of a log, and several sites may import one log.
    fn number_for_site(&self, seed: u64) -> u64 {
        let site = self.folder.file_name().unwrap_or_default().to_string_lossy().to_lowercase();
        xxh3_64_with_seed(site_name(&site).as_bytes(), seed)
    }

    fn find_file(&self, name: &str) -> Option<PathBuf> {
        self.folders.iter().map(|folder| folder.join(name)).find(|file| file.exists())
    }

    /// Returns the states of all logs. One that has a short serial number is renamed, because each machine has used the same.
    pub(in crate::import) fn all(&self) -> anyhow::Result<Vec<KnownLog>> {
        let mut logs = self.named("")?;
        for log in &mut logs {
            let name = log.name();
            let Some((first_line, _)) = name.split_once('-').filter(|(_, number)| number.len() < 16) else {
                continue;
            };
            let file =
                log.file.with_file_name(format!("{first_line}-{:016x}.json", self.number_for_site(log.last)));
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
    pub(in crate::import) fn adopt(&self, shared: &v1::LogState) -> anyhow::Result<()> {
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
    pub(in crate::import) fn has_beginning(&self, first_line: &[u8]) -> anyhow::Result<bool> {
        Ok(!self.beginning_with(first_line)?.is_empty())
    }

    /// Finds the imported log that a file continues. Reads only as many lines as have hashes.
    ///
    /// # Errors
    /// If the file cannot be read, or is an imported log that was changed ([`ChangedLog`]).
    pub(in crate::import) fn find(&self, path: &Path, first_line: &[u8]) -> anyhow::Result<Option<KnownLog>> {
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
        let mut logs = self.named(&first_line_hash(first_line))?;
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

impl Drop for KnownLogs {
    fn drop(&mut self) {
        // Closing a file does not unlock it while a child process that is just starting has a copy of its descriptor.
        for lock in &self.locks {
            _ = lock.unlock();
        }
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

fn first_line_hash(first_line: &[u8]) -> String {
    let mut lines = Fingerprint::default();
    lines.add(first_line);
    format!("{:016x}", lines.hash())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::import::ChunkBatches;
    use tidemark_model::data::time::EventTime;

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
    fn a_new_log_has_one_name_for_each_site() {
        let folder = tempfile::tempdir().unwrap();
        let [first, with_www, other] = ["a.example", "www.a.example", "b.example"]
            .map(|site| KnownLogs::open(&folder.path().join(site), 0).unwrap().new_log(b"line 0").name());
        assert_eq!(first, with_www);
        assert_ne!(first, other);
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
        let batches = ChunkBatches { event_rows: vec![batch], ..ChunkBatches::default() };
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
        let _inherited_by_a_child = first.locks[0].try_clone().unwrap();
        drop(first);
        assert!(KnownLogs::open(folder.path(), 0).is_ok());
    }

    /// Writes the state of an interrupted import with a serial number and without chunks.
    fn interrupted_old_log(folder: &Path) -> KnownLog {
        let logs = KnownLogs::open(folder, 0).unwrap();
        let state = r#"{"format":1,"lines":0,"extent":1,"last":7,"hashes":[7],"pending":{"producer":"9","sealed_at_ms":5}}"#;
        fs::write(folder.join("0000000000000007-1.json"), state).unwrap();
        logs.all().unwrap().remove(0)
    }

    #[test]
    fn old_states_of_one_log_get_another_name_for_each_site() {
        let folder = tempfile::tempdir().unwrap();
        let [a, b] = ["a.example", "b.example"].map(|site| interrupted_old_log(&folder.path().join(site)));
        assert_ne!(a.name(), b.name());
    }

    #[test]
    fn only_its_own_machine_resumes_an_import_whose_identity_is_random() {
        let folder = tempfile::tempdir().unwrap();
        let log = interrupted_old_log(&folder.path().join("a.example"));
        assert!(!log.needs_claim());
        assert!(serde_json::from_slice::<KnownLog>(&log.to_shared().state).unwrap().is_followed_elsewhere);
    }
}
