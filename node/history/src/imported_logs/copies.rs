//! Copies of the latest states in a node's data folder.
//!
//! A journal can outlive the store. It then has lines whose claims the backup lacks, and another machine would send them again under other
//! identities. So each node keeps the claims beside its journal, and puts them back into a restored store.

use super::{FOLDER, erased_ms_in, parse_path, site_path, write_in};
use crate::store::probe::{ClusterError, store_facts};
use crate::store::{ObjectInfo, OpenError, Store, StoreError, StoreLocation};
use std::path::PathBuf;
use std::time::Duration;
use tidemark_proto::v1;

/// Time after which the lines of a finished import have long left the journals.
const KEPT_FOR: Duration = Duration::from_hours(24);

/// States of logs that were imported lately, laid out as in the store.
pub struct StateCopies {
    folder: PathBuf,
    files: Store,
}

impl StateCopies {
    /// Opens the copies in a folder, which the first copy creates.
    ///
    /// # Errors
    /// If the folder cannot be used.
    pub fn open(folder: PathBuf) -> Result<Self, OpenError> {
        Ok(Self { files: Store::attach(&StoreLocation::Folder(folder.clone()))?, folder })
    }

    async fn list(&self) -> Result<Vec<ObjectInfo>, StoreError> {
        if self.folder.exists() { self.files.list(FOLDER).await } else { Ok(Vec::new()) }
    }

    /// Keeps a state that the store has accepted.
    ///
    /// # Errors
    /// If the disk fails.
    pub async fn keep(&self, site: &str, log: v1::LogState) -> Result<(), StoreError> {
        // If this fails, the write tells the reason.
        _ = self.files.create_folder();
        write_in(&self.files, &site_path(FOLDER, site), log).await.map(drop)
    }

    /// Writes the states from before the last restore into the store, unless it has later ones.
    ///
    /// # Errors
    /// If the store or the disk fails. Retries are idempotent.
    pub async fn put_back(&self, store: &Store) -> Result<(), ClusterError> {
        let copies = self.list().await?;
        if copies.is_empty() {
            return Ok(());
        }
        let restored = store_facts(store).await?.lost.iter().map(|lost| lost.end).max();
        for copy in copies.iter().filter(|copy| Some(copy.modified) < restored) {
            let Some((folder, name, progress)) = parse_path(&copy.path) else { continue };
            if erased_ms_in(store, folder).await? < copy.modified.as_unix_ms() {
                let state = self.files.get(&copy.path).await?;
                write_in(store, folder, v1::LogState { name: name.to_owned(), progress, state }).await?;
            }
        }
        Ok(())
    }

    /// Deletes old copies, except those of imports that are still sending: a followed log is claimed only once.
    ///
    /// # Errors
    /// If the disk fails.
    pub async fn delete_old(&self) -> Result<(), StoreError> {
        let copies = self.list().await?;
        let Some(newest) = copies.iter().map(|copy| copy.modified).max() else { return Ok(()) };
        for copy in copies.iter().filter(|copy| copy.modified < newest.minus(KEPT_FOR)) {
            if parse_path(&copy.path).is_none_or(|(_, _, progress)| progress.is_multiple_of(2)) {
                self.files.delete(&copy.path).await?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::fs::File;
    use std::time::SystemTime;

    #[tokio::test]
    async fn only_copies_of_finished_imports_are_deleted_after_a_day() {
        let data = tempfile::tempdir().unwrap();
        let copies = StateCopies::open(data.path().to_owned()).unwrap();
        for (name, progress, hours) in [("a", 2, 25), ("b", 3, 25), ("c", 2, 23), ("d", 2, 0)] {
            let log = v1::LogState { name: name.to_owned(), progress, ..v1::LogState::default() };
            copies.keep("a.example", log).await.unwrap();
            let file = data.path().join(site_path(FOLDER, "a.example")).join(format!("{name}.{progress}"));
            File::open(file).unwrap().set_modified(SystemTime::now() - Duration::from_hours(hours)).unwrap();
        }
        copies.delete_old().await.unwrap();
        let kept = super::super::list(&copies.files, &site_path(FOLDER, "a.example")).await.unwrap();
        assert_eq!(Vec::from_iter(kept.iter().map(|(name, _)| name)), ["b", "c", "d"]);
    }
}
