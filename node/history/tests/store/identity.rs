//! Stores with an identity, in folders whose file system is mounted and unmounted.

#![allow(clippy::unwrap_used, clippy::expect_used)]

use crate::records::{bucket, commit};
use bytes::Bytes;
use object_store::memory::InMemory;
use std::fs;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tempfile::TempDir;
use tidemark_history::catalog::commit::{CommitOutcome, CommitRecord, commit as make};
use tidemark_history::catalog::{Catalog, CatalogError, CatalogSettings, CommitStatus, RefreshScope};
use tidemark_history::store::faults::{Action, Faults, FaultyStore};
use tidemark_history::store::join::{JoinError, join};
use tidemark_history::store::probe::check_cluster;
use tidemark_history::store::retry::Retryable as _;
use tidemark_history::store::{CreateOutcome, Operation, Store, StoreError, StoreIdentity, StoreLocation};
use tidemark_model::data::blocks::sharding::ShardCount;

const SHARDS: ShardCount = ShardCount::DEFAULT;

/// Folder that can be moved away, like a file system that is unmounted.
struct Mount {
    folder: TempDir,
}

impl Mount {
    fn new() -> Self {
        Self { folder: tempfile::tempdir().unwrap() }
    }

    fn point(&self) -> PathBuf {
        self.folder.path().join("store")
    }

    fn attach(&self) -> Store {
        Store::attach(&StoreLocation::Folder(self.point())).unwrap()
    }

    fn unmount(&self) {
        fs::rename(self.point(), self.folder.path().join("disk")).unwrap();
        fs::create_dir(self.point()).unwrap();
    }

    fn mount(&self) {
        // Fails if anything was written to the mount point.
        fs::remove_dir(self.point()).unwrap();
        fs::rename(self.folder.path().join("disk"), self.point()).unwrap();
    }
}

fn settings() -> CatalogSettings {
    CatalogSettings { give_up: std::time::Duration::ZERO, ..CatalogSettings::new(1) }
}

async fn committed(store: &Store, number: u64) -> Arc<CommitRecord> {
    match make(store, number, &commit(bucket(3), "n1", number, [number])).await.unwrap() {
        CommitOutcome::Committed(record) => record,
        CommitOutcome::Taken(record) => panic!("{record:?}"),
    }
}

fn is_other(error: &StoreError) -> bool {
    matches!(error, StoreError::OtherStore { .. }) && error.retry_may_help() && !error.may_have_happened()
}

#[tokio::test]
async fn a_store_has_one_identity_from_its_first_member_on() {
    let mount = Mount::new();
    let first = join(&mount.attach(), SHARDS, None, 7).await.unwrap();
    assert_eq!(join(&mount.attach(), SHARDS, None, 8).await.unwrap(), first);
    assert_eq!(join(&mount.attach(), SHARDS, Some(first), 9).await.unwrap(), first);
    assert_eq!(mount.attach().identity().await.unwrap(), Some(first));
}

#[tokio::test]
async fn nothing_is_written_read_or_deleted_while_the_store_is_unmounted() {
    let mount = Mount::new();
    let store = mount.attach();
    join(&store, SHARDS, None, 7).await.unwrap();
    store.put("raw/1", Bytes::from_static(b"x")).await.unwrap();
    mount.unmount();
    let clone = store.clone();
    for error in [
        clone.put("raw/2", Bytes::from_static(b"x")).await.unwrap_err(),
        clone.create("raw/3", Bytes::from_static(b"x")).await.unwrap_err(),
        clone.get("raw/1").await.unwrap_err(),
        clone.get_ranges("raw/1", std::slice::from_ref(&(0..1))).await.unwrap_err(),
        clone.list("raw").await.unwrap_err(),
        clone.delete("raw/1").await.unwrap_err(),
    ] {
        assert!(is_other(&error) && error.to_string().contains("--forget-store"), "{error}");
    }
    mount.mount();
    assert_eq!(store.get("raw/1").await.unwrap(), "x");
    assert!(store.get("raw/2").await.unwrap_err().is_not_found());
}

#[tokio::test]
async fn a_member_joins_the_store_that_it_knows_although_the_disk_is_full() {
    let faulty = FaultyStore::new(Arc::new(InMemory::new()), 7);
    let open = || Store::of(Arc::new(faulty.clone()));
    let identity = join(&open(), SHARDS, None, 7).await.unwrap();
    faulty.set_hook(|operation, _| match operation {
        Operation::Put | Operation::Create => Action::DiskFull,
        _ => Action::AsSet,
    });
    for expected in [identity, StoreIdentity::UNKNOWN] {
        assert_eq!(join(&open(), SHARDS, Some(expected), 8).await.unwrap(), identity);
    }
    let error = join(&open(), SHARDS, None, 9).await.unwrap_err();
    assert!(error.retry_may_help(), "a new member has to test the store: {error}");
}

#[tokio::test]
async fn a_member_joins_only_the_store_that_it_knows() {
    let mount = Mount::new();
    let identity = join(&mount.attach(), SHARDS, None, 7).await.unwrap();
    mount.unmount();
    for expected in [identity, StoreIdentity::UNKNOWN] {
        let error = join(&mount.attach(), SHARDS, Some(expected), 8).await.unwrap_err();
        assert!(error.retry_may_help() && error.to_string().contains("is it mounted?"), "{error}");
    }
    // If a store's folder is below the mount point, it does not exist at all.
    fs::remove_dir(mount.point()).unwrap();
    let store = mount.attach();
    let error = join(&store, SHARDS, Some(identity), 8).await.unwrap_err();
    assert!(matches!(&error, JoinError::Store(error) if is_other(error)), "{error}");
    assert!(!mount.point().exists(), "nobody makes it");
    assert!(!check_cluster(&mount.attach(), SHARDS).await.unwrap());
    fs::create_dir(mount.point()).unwrap();
    mount.mount();
    assert_eq!(join(&store, SHARDS, Some(identity), 8).await.unwrap(), identity);
}

#[tokio::test]
async fn a_store_of_a_version_without_identities_gets_one() {
    let mount = Mount::new();
    join(&mount.attach(), SHARDS, None, 7).await.unwrap();
    fs::remove_file(mount.point().join("identity")).unwrap();
    let identity = join(&mount.attach(), SHARDS, Some(StoreIdentity::UNKNOWN), 8).await.unwrap();
    assert_eq!(mount.attach().identity().await.unwrap(), Some(identity));
}

#[tokio::test]
async fn a_commit_that_went_to_the_mount_point_is_not_confirmed() {
    let mount = Mount::new();
    // This store is not pinned: as if the file system had been unmounted between the check and the write.
    let unpinned = mount.attach();
    let store = mount.attach();
    join(&store, SHARDS, None, 7).await.unwrap();
    let catalog = Catalog::load(store.clone(), settings()).await.unwrap();
    mount.unmount();
    let record = committed(&unpinned, 1).await;
    assert!(catalog.confirm(&record).await.is_err());
    fs::remove_dir_all(mount.point()).unwrap();
    fs::create_dir(mount.point()).unwrap();
    mount.mount();
    assert!(catalog.confirm(&record).await.is_err());
    assert!(catalog.current().bucket(bucket(3)).commits.is_empty(), "nothing is covered by it");
    assert_eq!(catalog.confirm(&committed(&store, 1).await).await.unwrap(), CommitStatus::Effective);
}

#[tokio::test]
async fn a_write_fails_if_the_store_is_unmounted_between_the_check_and_the_write() {
    let faulty = FaultyStore::new(Arc::new(InMemory::new()), 1);
    let store = Store::of(Arc::new(faulty.clone())).with_identity_always_checked();
    join(&store, SHARDS, None, 7).await.unwrap();
    let unmount_after_check = || {
        let mounted = faulty.clone();
        let is_armed = AtomicBool::new(true);
        faulty.set_hook(move |_, path| {
            if path == "identity" && is_armed.swap(false, Ordering::Relaxed) {
                mounted.set(Faults { is_unmounted: true, ..Faults::default() });
            }
            Action::AsSet
        });
    };
    let bytes = Bytes::from_static(b"x");
    unmount_after_check();
    assert!(is_other(&store.put("raw/1", bytes.clone()).await.unwrap_err()));
    faulty.set(Faults::default());
    unmount_after_check();
    assert!(is_other(&store.create("raw/2", bytes.clone()).await.unwrap_err()));
    faulty.set(Faults::default());
    assert_eq!(store.list("raw").await.unwrap(), []);
    assert_eq!(store.create("raw/2", bytes).await.unwrap(), CreateOutcome::Created);
}

#[tokio::test]
async fn a_commit_in_the_mount_point_is_not_taken_for_the_one_that_the_store_has_under_its_number() {
    let mount = Mount::new();
    let unpinned = mount.attach();
    let store = mount.attach();
    join(&store, SHARDS, None, 7).await.unwrap();
    let catalog = Catalog::load(store.clone(), settings()).await.unwrap();
    mount.unmount();
    let lost = committed(&unpinned, 1).await;
    fs::remove_dir_all(mount.point()).unwrap();
    fs::create_dir(mount.point()).unwrap();
    mount.mount();
    let theirs = make(&store, 1, &commit(bucket(3), "n2", 5, [5])).await.unwrap();
    assert!(matches!(theirs, CommitOutcome::Committed(_)));

    let error = catalog.confirm(&lost).await.unwrap_err();
    assert!(matches!(error, CatalogError::OtherCommit { .. }), "{error}");
    catalog.refresh(RefreshScope::All).await.unwrap();
    let history = catalog.current();
    assert_eq!(history.bucket(bucket(3)).commits[0].message().writer, "n2");
    assert!(history.damaged().is_empty());
}

#[tokio::test]
async fn commits_that_are_all_gone_are_an_outage_and_what_was_known_stays() {
    let mount = Mount::new();
    let store = mount.attach();
    store.create_folder().unwrap();
    for number in 1..=2 {
        committed(&store, number).await;
    }
    let catalog = Catalog::load(store, settings()).await.unwrap();
    mount.unmount();
    let today = [tidemark_history::day::DayStart::of(bucket(3))];
    for scope in [RefreshScope::All, RefreshScope::Days(&today)] {
        let error = catalog.refresh(scope).await.unwrap_err();
        assert!(matches!(error, CatalogError::Emptied { .. }), "{error}");
    }
    assert_eq!(catalog.current().bucket(bucket(3)).commits.len(), 2);
    assert!(catalog.current().damaged().is_empty());
    mount.mount();
    catalog.refresh(RefreshScope::All).await.unwrap();
}
