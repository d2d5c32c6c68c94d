//! Record of the store that a node writes to, in the data folder of the node.
//!
//! The file `store` has one line: the identity and location of the store, or `none` before the first join.
//!
//! A data folder of a version without this file has a journal and no file. Its store is unknown, and contains history.

use crate::store::StoreIdentity;
use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};

const FILE: &str = "store";
const NONE: &str = "none";

/// File that cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum KnownStoreError {
    /// Make the file readable.
    #[error("cannot read {}: {source}", file.display())]
    Read {
        /// The file.
        file: PathBuf,
        /// The operating system's error.
        source: io::Error,
    },
    /// Write the identity from the store's object `identity` into the file, or delete the file if the store is mounted.
    #[error("{} does not name a store: write the text of the store's object `identity` into it", file.display())]
    Damaged {
        /// The file.
        file: PathBuf,
    },
}

/// Store that a node joined.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownStore {
    /// Identity of the store.
    pub identity: StoreIdentity,
    /// Location of the store at the time of the join.
    pub location: String,
}

/// Reads which store the node of this data folder joined last.
///
/// # Errors
/// See [`KnownStoreError`].
pub fn read_known_store(data: &Path) -> Result<Option<KnownStore>, KnownStoreError> {
    Ok(read(data)?.and_then(|line| parse(&line)))
}

fn read(data: &Path) -> Result<Option<String>, KnownStoreError> {
    let file = data.join(FILE);
    let text = match fs::read_to_string(&file) {
        Ok(text) => text,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(source) => return Err(KnownStoreError::Read { file, source }),
    };
    let line = text.trim();
    if line == NONE || parse(line).is_some() {
        Ok(Some(line.to_owned()))
    } else {
        Err(KnownStoreError::Damaged { file })
    }
}

fn parse(line: &str) -> Option<KnownStore> {
    let (identity, location) = line.split_once(' ').unwrap_or((line, ""));
    let identity = identity.parse().ok().filter(|&identity| identity != StoreIdentity::UNKNOWN)?;
    Some(KnownStore { identity, location: location.to_owned() })
}

/// File with the store of a node.
#[derive(Debug)]
pub struct KnownStoreFile {
    data: PathBuf,
    expected: Option<StoreIdentity>,
    forgotten: Option<StoreIdentity>,
}

impl KnownStoreFile {
    /// Opens the file in a node's data folder. `is_used`: the folder has a journal from before. `forget` is the identity of
    /// a store that was emptied or replaced on purpose.
    ///
    /// # Errors
    /// See [`KnownStoreError`].
    pub fn open(
        data: PathBuf,
        is_used: bool,
        forget: Option<StoreIdentity>,
    ) -> Result<Self, KnownStoreError> {
        let expected = match read(&data)? {
            Some(line) => parse(&line).map(|store| store.identity),
            None if is_used => Some(StoreIdentity::UNKNOWN),
            None => {
                // A node that cannot write here has no journal either, and the journal reports the error.
                if let Err(error) = write_file(&data, FILE, NONE) {
                    tracing::debug!(%error, "cannot write to the data folder");
                }
                None
            }
        };
        Ok(Self { data, expected: expected.filter(|_| expected != forget), forgotten: forget })
    }

    /// Returns the data folder of the node.
    pub fn data(&self) -> &Path {
        &self.data
    }

    /// Returns the identity of the store that was emptied or replaced on purpose.
    pub const fn forgotten(&self) -> Option<StoreIdentity> {
        self.forgotten
    }

    /// Returns the identity that the store must have; `None` if any store is accepted.
    pub const fn expected(&self) -> Option<StoreIdentity> {
        self.expected
    }

    /// Saves the joined store durably. Blocks.
    ///
    /// # Errors
    /// If the file cannot be written. It then has its previous content.
    pub fn keep(&self, store: &KnownStore) -> io::Result<()> {
        match read_known_store(&self.data) {
            Ok(Some(kept)) if kept == *store => Ok(()),
            _ => write_file(&self.data, FILE, &format!("{} {}", store.identity, store.location)),
        }
    }
}

/// Replaces a text file of a data folder durably.
pub(crate) fn write_file(data: &Path, name: &str, text: &str) -> io::Result<()> {
    fs::create_dir_all(data)?;
    let new = data.join(format!("{name}.new"));
    let mut file = File::create(&new)?;
    file.write_all(format!("{text}\n").as_bytes())?;
    file.sync_all()?;
    fs::rename(new, data.join(name))?;
    File::open(data)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    const ONE: StoreIdentity = StoreIdentity::new(1);

    fn expected(data: &Path, is_used: bool, forget: Option<StoreIdentity>) -> Option<StoreIdentity> {
        KnownStoreFile::open(data.to_owned(), is_used, forget).unwrap().expected()
    }

    #[test]
    fn a_new_folder_expects_no_store_until_one_is_kept() {
        let folder = tempfile::tempdir().unwrap();
        let data = folder.path().join("node");
        assert_eq!(expected(&data, false, None), None);
        // The node was killed before it joined a store.
        assert_eq!(expected(&data, true, None), None);
        let store = KnownStore { identity: ONE, location: "/a folder/history".to_owned() };
        KnownStoreFile::open(data.clone(), true, None).unwrap().keep(&store).unwrap();
        assert_eq!((expected(&data, true, None), read_known_store(&data).unwrap()), (Some(ONE), Some(store)));
    }

    #[test]
    fn a_used_folder_without_a_record_expects_a_store_with_history() {
        let folder = tempfile::tempdir().unwrap();
        assert_eq!(expected(folder.path(), true, None), Some(StoreIdentity::UNKNOWN));
        assert_eq!(expected(folder.path(), true, Some(ONE)), Some(StoreIdentity::UNKNOWN));
        assert_eq!(expected(folder.path(), true, Some(StoreIdentity::UNKNOWN)), None);
    }

    #[test]
    fn only_the_store_that_is_named_is_forgotten() {
        let folder = tempfile::tempdir().unwrap();
        let store = KnownStore { identity: ONE, location: String::new() };
        KnownStoreFile::open(folder.path().to_owned(), false, None).unwrap().keep(&store).unwrap();
        assert_eq!(expected(folder.path(), true, Some(ONE)), None);
        for other in [StoreIdentity::new(2), StoreIdentity::UNKNOWN] {
            assert_eq!(expected(folder.path(), true, Some(other)), Some(ONE));
        }
    }

    #[test]
    fn a_file_that_names_no_store_is_an_error_with_its_path() {
        let folder = tempfile::tempdir().unwrap();
        fs::write(folder.path().join(FILE), "what\n").unwrap();
        let error = KnownStoreFile::open(folder.path().to_owned(), true, None).unwrap_err().to_string();
        assert!(error.contains(&folder.path().join(FILE).display().to_string()), "{error}");
    }
}
