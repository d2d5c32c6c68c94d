//! Records of history that a node knows, in the data folder of the node.
//!
//! The file `known-records` has the newest commit of each bucket and the replacement of each day.
//!
//! Commits of a bucket are numbered, so a lost one shows if there is a later one. Only this file shows that the newest one is
//! lost. An absent or damaged file, or one of another store, expects nothing: it cannot cause a false alarm. A restored store counts
//! as another one, because callers name a store by its [timeline](crate::store::probe::StoreFacts::timeline).

use crate::catalog::History;
use crate::day::DayStart;
use crate::store::StoreIdentity;
use crate::store::known_store::write_file;
use crate::store::paths::ObjectPath;
use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::path::Path;
use std::{fs, io};
use tidemark_model::data::time::BucketStart;
use xxhash_rust::xxh3::xxh3_64;

const FILE: &str = "known-records";

/// Newest records of a store at some moment. The store must always have them, or records that replace them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KnownRecords {
    /// Newest commit of each bucket with commits that are not replaced.
    pub(crate) commits: BTreeMap<BucketStart, u64>,
    /// Replacement in effect of each day.
    pub(crate) replacements: BTreeMap<DayStart, u64>,
}

impl KnownRecords {
    /// Returns the newest records of a history, including lost ones.
    pub fn of(history: &History) -> Self {
        let mut records = Self::default();
        for day in history.all_days() {
            records.commits.extend(day.newest_commits());
            records.replacements.extend(day.newest_replacement().map(|number| (day.start(), number)));
        }
        records
    }

    /// Reads the records that the node of a data folder knew of this store. Blocks.
    ///
    /// # Errors
    /// If the file cannot be read, or is damaged.
    pub fn read(data: &Path, store: StoreIdentity) -> io::Result<Self> {
        let text = match fs::read_to_string(data.join(FILE)) {
            Ok(text) => text,
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(Self::default()),
            Err(error) => return Err(error),
        };
        let damaged = || io::Error::new(io::ErrorKind::InvalidData, format!("{FILE} is damaged"));
        let (records, checksum) = text.trim_end().rsplit_once('\n').ok_or_else(damaged)?;
        if checksum != checksum_of(records) {
            return Err(damaged());
        }
        let mut lines = records.lines();
        if lines.next() != Some(store.to_string().as_str()) {
            return Ok(Self::default());
        }
        let mut records = Self::default();
        for line in lines {
            records.add(line).ok_or_else(damaged)?;
        }
        Ok(records)
    }

    fn add(&mut self, line: &str) -> Option<()> {
        let (path, day) = line.split_once(' ').unwrap_or((line, ""));
        match path.parse::<ObjectPath>().ok()? {
            ObjectPath::Commit { bucket, number } => _ = self.commits.insert(bucket, number),
            ObjectPath::Replacement { number } => {
                _ = self.replacements.insert(DayStart::parse(day)?, number);
            }
            _ => return None,
        }
        Some(())
    }

    /// Saves the records durably. Blocks.
    ///
    /// # Errors
    /// If the file cannot be written. It then has its previous content.
    pub fn write(&self, data: &Path, store: StoreIdentity) -> io::Result<()> {
        let mut records = store.to_string();
        for (&bucket, &number) in &self.commits {
            let _ = write!(records, "\n{}", ObjectPath::Commit { bucket, number });
        }
        for (day, &number) in &self.replacements {
            let _ = write!(records, "\n{} {day}", ObjectPath::Replacement { number });
        }
        write_file(data, FILE, &format!("{records}\n{}", checksum_of(&records)))
    }
}

fn checksum_of(records: &str) -> String {
    format!("{:016x}", xxh3_64(records.as_bytes()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const STORE: StoreIdentity = StoreIdentity::new(1);

    #[test]
    fn records_are_read_back_for_the_same_store_only() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(KnownRecords::read(folder.path(), STORE).unwrap(), KnownRecords::default());
        let bucket = BucketStart::from_unix_seconds(86_700).unwrap();
        let day = DayStart::from_unix_seconds(0).unwrap();
        let records = KnownRecords { commits: [(bucket, 2)].into(), replacements: [(day, 7)].into() };
        records.write(folder.path(), STORE).unwrap();
        assert_eq!(KnownRecords::read(folder.path(), STORE).unwrap(), records);
        let other = KnownRecords::read(folder.path(), StoreIdentity::new(2)).unwrap();
        assert_eq!(other, KnownRecords::default());
    }

    #[test]
    fn a_changed_file_expects_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let bucket = BucketStart::from_unix_seconds(300).unwrap();
        let records = KnownRecords { commits: [(bucket, 2)].into(), ..KnownRecords::default() };
        records.write(folder.path(), STORE).unwrap();
        let file = folder.path().join(FILE);
        let text = fs::read_to_string(&file).unwrap();
        for changed in
            [text.replace("00000002", "00000003"), text[..text.len() / 2].to_owned(), String::new()]
        {
            fs::write(&file, changed).unwrap();
            assert!(KnownRecords::read(folder.path(), STORE).is_err());
        }
    }
}
