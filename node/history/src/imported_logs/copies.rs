//! Copies of the latest states in a node's data folder.
//!
//! A journal can outlive the store. It then has lines whose claims the backup lacks, and another machine would send them again under other
//! identities. So each node keeps the claims beside its journal, and puts them back before an import begins.

use super::{FOLDER, erased_ms_in, parse_path, site_path, write_in};
use crate::store::{ObjectInfo, OpenError, Store, StoreError, StoreLocation};
use std::cmp::Reverse;
use std::path::PathBuf;
use std::time::Duration;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;

/// Time after which the lines of a finished import have long left the journals.
const KEPT_FOR: Duration = Duration::from_hours(24);

/// Limit of a site: the states of about 2,000 logs with a million lines each.
const MAX_SITE_BYTES: u64 = 64 << 20;
/// Least room of a file on a disk.
const BLOCK_BYTES: u64 = 4 << 10;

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

    async fn list(&self, folder: &str) -> Result<Vec<ObjectInfo>, StoreError> {
        if self.folder.exists() { self.files.list(folder).await } else { Ok(Vec::new()) }
    }

    /// Keeps a state that the store has accepted. Beyond the limit of a site, it replaces the copies whose lines have left the journals first.
    ///
    /// # Errors
    /// If the disk fails.
    pub async fn keep(&self, site: &str, log: v1::LogState) -> Result<(), StoreError> {
        // Without the folder, the write fails with the same cause.
        _ = self.files.create_folder();
        let folder = &site_path(FOLDER, site);
        write_in(&self.files, folder, log).await?;
        let mut copies = self.list(folder).await?;
        copies.sort_by_key(|copy| Reverse((is_sending(copy), copy.modified)));
        let mut bytes = 0;
        for copy in copies {
            bytes += copy.size_bytes.max(BLOCK_BYTES);
            if bytes > MAX_SITE_BYTES {
                self.files.delete(&copy.path).await?;
            }
        }
        Ok(())
    }

    /// Writes the states of a site into the store, unless it has the same or later ones.
    ///
    /// # Errors
    /// If the store or the disk fails. Retries are idempotent.
    pub async fn put_back(&self, store: &Store, site: &str) -> Result<(), StoreError> {
        for copy in self.list(&site_path(FOLDER, site)).await? {
            self.put_back_or_erase(store, &copy).await?;
        }
        Ok(())
    }

    /// Leaves old states to the store. Those of imports that are still sending stay here too, because a followed log is claimed only once.
    ///
    /// # Errors
    /// If the store or the disk fails.
    pub async fn delete_old(&self, store: &Store, now: EventTime) -> Result<(), StoreError> {
        for copy in self.list(FOLDER).await?.iter().filter(|copy| copy.modified < now.minus(KEPT_FOR)) {
            self.put_back_or_erase(store, copy).await?;
            if !is_sending(copy) {
                self.files.delete(&copy.path).await?;
            }
        }
        Ok(())
    }

    async fn put_back_or_erase(&self, store: &Store, copy: &ObjectInfo) -> Result<(), StoreError> {
        let Some((folder, name, progress)) = parse_path(&copy.path) else { return Ok(()) };
        if !store.lacks(&copy.path).await {
            return Ok(());
        }
        if copy.modified.as_unix_ms() <= erased_ms_in(store, folder).await? {
            return self.files.delete(&copy.path).await;
        }
        match self.files.get(&copy.path).await {
            // A running import has replaced the copy since it was listed.
            Err(error) if error.is_not_found() => Ok(()),
            state => {
                let log = v1::LogState { name: name.to_owned(), progress, state: state? };
                write_in(store, folder, log).await.map(drop)
            }
        }
    }
}

fn is_sending(copy: &ObjectInfo) -> bool {
    parse_path(&copy.path).is_some_and(|(_, _, progress)| progress % 2 == 1)
}

#[cfg(test)]
mod tests {
    use super::super::{MAX_STATE_BYTES, erase, list};
    use super::*;
    use std::fs::File;
    use std::time::UNIX_EPOCH;

    const SITE: &str = "a.example";

    async fn names(store: &Store) -> Vec<String> {
        list(store, &site_path(FOLDER, SITE)).await.unwrap().into_iter().map(|(name, _)| name).collect()
    }

    #[tokio::test]
    async fn one_state_beyond_the_limit_replaces_the_oldest_one_of_a_finished_import() {
        let folder = tempfile::tempdir().unwrap();
        let copies = StateCopies::open(folder.path().join("copies")).unwrap();
        let fitting = MAX_SITE_BYTES / MAX_STATE_BYTES as u64;
        for number in 0..=fitting {
            let (name, progress) = (format!("{number:02}"), if number == 0 { 3 } else { 2 });
            let file = copies.folder.join(site_path(FOLDER, SITE)).join(format!("{name}.{progress}"));
            let state = vec![0; MAX_STATE_BYTES].into();
            copies.keep(SITE, v1::LogState { name, progress, state }).await.unwrap();
            File::open(file).unwrap().set_modified(UNIX_EPOCH + Duration::from_hours(number)).unwrap();
        }
        let kept = names(&copies.files).await;
        assert_eq!((kept.len() as u64, &kept[..2]), (fitting, &["00", "02"].map(String::from)[..]));
    }

    #[tokio::test]
    async fn old_copies_move_to_the_store_unless_their_import_is_sending_or_their_site_is_erased() {
        let folder = tempfile::tempdir().unwrap();
        let store = Store::open(&StoreLocation::Folder(folder.path().join("store"))).unwrap();
        let copies = StateCopies::open(folder.path().join("copies")).unwrap();
        let hour = |hours| EventTime::EPOCH.plus(Duration::from_hours(hours));
        for (name, progress, hours) in [("a", 2, 1), ("b", 3, 1), ("c", 2, 3)] {
            let log = v1::LogState { name: name.to_owned(), progress, ..v1::LogState::default() };
            copies.keep(SITE, log).await.unwrap();
            let file = copies.folder.join(site_path(FOLDER, SITE)).join(format!("{name}.{progress}"));
            let modified = UNIX_EPOCH + Duration::from_hours(hours);
            File::open(file).unwrap().set_modified(modified).unwrap();
        }
        copies.delete_old(&store, hour(26)).await.unwrap();
        assert_eq!([names(&copies.files).await, names(&store).await], [["b", "c"], ["a", "b"]]);

        erase(&store, SITE, hour(27)).await.unwrap();
        copies.delete_old(&store, hour(28)).await.unwrap();
        assert!(names(&copies.files).await.is_empty() && names(&store).await.is_empty());
    }
}
