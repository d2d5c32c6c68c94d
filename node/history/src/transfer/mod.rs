//! Copies of a store in use: backups, restores, and moves to another location.
//!
//! Notes in the object `identity` keep nodes away from an incomplete or retired store.
//!
//! A copy follows one snapshot of the catalog. A copy that follows folders can get a replacement without the files that it
//! names.
//!
//! Invariant: a copy gets its identity last, so no node joins it before it is complete.

mod archived;
pub mod backup;
mod manifest;
pub mod relocation;
mod snapshot;

#[cfg(feature = "fuzzing")]
pub use manifest::reencode_manifest;

use crate::catalog::{Catalog, CatalogError, CatalogSettings};
use crate::convert::UndatedRules;
use crate::export::MARKER;
use crate::store::paths::ObjectPath;
use crate::store::probe::{ClusterError, ProbeError, probe};
use crate::store::retry::{RetryError, RetryPolicy, Retryable as _, retry};
use crate::store::{CreateOutcome, ObjectInfo, Store, StoreError, StoreIdentity};
use bytes::Bytes;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::future::pending;
use std::sync::Arc;
use tokio::sync::{Mutex, Semaphore};
use xxhash_rust::xxh3::xxh3_64;

/// Objects in flight, and their memory in MiB. A larger object is copied alone.
const MAX_PARALLEL: usize = 32;
const MAX_MIB: u32 = 256;
/// Passes of a copy. A pass starts over if garbage collection has deleted an object of its snapshot.
const MAX_PASSES: u32 = 4;
/// Slowest accepted link for a retry, in bytes per second.
const RETRY_RATE: u64 = 8 << 10;
/// Folder of the repair tool of a file system. Only root can list it.
const LOST_AND_FOUND: &str = "lost+found";

/// Copy that failed. Repeating it continues where it stopped.
#[derive(Debug, thiserror::Error)]
pub enum TransferError {
    /// Try again when the store answers.
    #[error(transparent)]
    Store(#[from] RetryError<StoreError>),
    /// Try again when the store answers.
    #[error(transparent)]
    Catalog(#[from] CatalogError),
    /// Use another location.
    #[error(transparent)]
    Probe(#[from] RetryError<ProbeError>),
    /// See [`ClusterError`].
    #[error(transparent)]
    Cluster(#[from] RetryError<ClusterError>),
    /// The message has the remedy.
    #[error(transparent)]
    Settings(#[from] RetryError<crate::settings::SettingsError>),
    /// Correct the location.
    #[error("{store} {problem}")]
    Location {
        /// The location.
        store: String,
        /// Reason why it does not fit, with the remedy.
        problem: String,
    },
    /// Restore the object from another copy.
    #[error("{store} is damaged: {damage}")]
    Damaged {
        /// The store or backup.
        store: String,
        /// The object and its fault.
        damage: String,
    },
}

impl TransferError {
    fn is_archived(&self) -> bool {
        matches!(self, Self::Store(RetryError::Failed(error) | RetryError::GaveUp { last: error, .. }) if error.is_archived())
    }

    const fn is_not_found(&self) -> bool {
        matches!(self, Self::Store(RetryError::Failed(StoreError::NotFound(_))))
    }
}

/// Number and size of objects.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Volume {
    /// Number of objects.
    pub objects: u64,
    /// Their size.
    pub bytes: u64,
}

impl Volume {
    fn of(sizes: impl IntoIterator<Item = u64>) -> Self {
        let mut volume = Self::default();
        for bytes in sizes {
            volume.add(Self { objects: 1, bytes });
        }
        volume
    }

    const fn add(&mut self, other: Self) {
        self.objects += other.objects;
        self.bytes = self.bytes.saturating_add(other.bytes);
    }
}

/// Object of a store with known content.
#[derive(Clone, Debug, PartialEq, Eq)]
struct StoredObject {
    path: String,
    size_bytes: u64,
    checksum: u64,
}

impl StoredObject {
    fn of(path: &str, bytes: &[u8]) -> Self {
        Self { path: path.to_owned(), size_bytes: bytes.len() as u64, checksum: xxh3_64(bytes) }
    }

    /// Returns true for the marker of a destination. All markers have the same content, so they are never read.
    fn is_marker(&self) -> bool {
        matches!(self.path.parse(), Ok(ObjectPath::Exported { .. }))
    }
}

/// Content of the object `identity`.
#[derive(Clone, Debug, PartialEq, Eq)]
enum StoreState {
    Absent,
    InUse(StoreIdentity),
    /// Text in place of an identity, which nodes do not accept.
    Closed(String),
}

/// Store whose calls are retried for a while.
#[derive(Clone, Debug)]
pub struct RetryingStore {
    store: Store,
    settings: CatalogSettings,
    /// Transfers that have timed out are repeated one at a time.
    slow_lane: Arc<Mutex<()>>,
}

impl RetryingStore {
    /// Wraps a store. The settings give the backoff and the time limit for each object.
    pub fn new(store: Store, settings: CatalogSettings) -> Self {
        Self { store, settings, slow_lane: Arc::default() }
    }

    /// Checks that this is neither an incomplete copy nor a store that has moved.
    ///
    /// # Errors
    /// [`TransferError::Location`] if it is.
    pub async fn check_open(&self) -> Result<(), TransferError> {
        match self.state().await? {
            StoreState::Absent | StoreState::InUse(_) => Ok(()),
            closed @ StoreState::Closed(_) => Err(self.unusable(&closed)),
        }
    }

    fn policy(&self, path: &str) -> RetryPolicy {
        let seed = self.settings.seed ^ xxh3_64(path.as_bytes());
        RetryPolicy { backoff: self.settings.backoff, give_up: Some(self.settings.give_up), seed }
    }

    /// Reads or writes an object. The time for retries begins at the first failure, because one attempt can take minutes.
    async fn transfer<T, Attempt>(
        &self,
        path: &str,
        attempt: impl Fn(Store) -> Attempt,
    ) -> Result<T, TransferError>
    where
        Attempt: Future<Output = Result<T, StoreError>>,
    {
        let _turn = match attempt(self.store.clone()).await {
            Ok(result) => return Ok(result),
            // Restoring from an archive takes hours.
            Err(error) if !error.retry_may_help() || error.is_archived() => {
                return Err(RetryError::Failed(error).into());
            }
            Err(StoreError::TimedOut { .. }) => Some(self.slow_lane.lock().await),
            Err(_) => None,
        };
        let store = self.store.clone().with_slowest_rate(RETRY_RATE);
        Ok(retry(&self.policy(path), pending(), || attempt(store.clone())).await?)
    }

    /// Reads the first byte of an object.
    async fn check_readable(&self, path: &str, size_bytes: u64) -> Result<(), TransferError> {
        let first_byte = 0..size_bytes.min(1);
        let ranges = std::slice::from_ref(&first_byte);
        self.transfer(path, |store| async move { store.get_ranges(path, ranges).await.map(drop) }).await
    }

    async fn get(&self, path: &str) -> Result<Bytes, TransferError> {
        self.transfer(path, |store| async move { store.get(path).await }).await
    }

    /// Reads the content of `object` from `path`, and checks it.
    async fn get_checked(&self, path: &str, object: &StoredObject) -> Result<Bytes, TransferError> {
        if object.is_marker() {
            return Ok(Bytes::from_static(MARKER));
        }
        let bytes = self.get(path).await?;
        if StoredObject::of(&object.path, &bytes) != *object {
            return Err(self.damaged(format!("{path} does not match its checksum")));
        }
        Ok(bytes)
    }

    /// Reads an object; `None` if it does not exist.
    async fn get_if_present(&self, path: &str) -> Result<Option<Bytes>, TransferError> {
        match self.get(path).await {
            Err(error) if error.is_not_found() => Ok(None),
            outcome => outcome.map(Some),
        }
    }

    /// Reads an object beside history for a copy; `None` if it no longer exists.
    async fn get_for_copy(&self, object: &ObjectInfo) -> Result<Option<Bytes>, TransferError> {
        let Some(bytes) = self.get_if_present(&object.path).await? else { return Ok(None) };
        let undated = UndatedRules::decode(&object.path, &bytes);
        Ok(Some(undated.map_or(bytes, |rules| rules.encode_with_time(object.modified))))
    }

    async fn put(&self, path: &str, bytes: Bytes) -> Result<(), TransferError> {
        let bytes = &bytes;
        self.transfer(path, |store| async move { store.put(path, bytes.clone()).await }).await
    }

    async fn delete(&self, path: &str) -> Result<(), TransferError> {
        Ok(retry(&self.policy(path), pending(), || self.store.delete(path)).await?)
    }

    async fn list(&self, folder: &str) -> Result<Vec<ObjectInfo>, TransferError> {
        Ok(retry(&self.policy(folder), pending(), || self.store.list(folder)).await?)
    }

    /// Lists all objects, without opening these folders of the top level.
    async fn list_except(&self, skipped: &[&str]) -> Result<Vec<ObjectInfo>, TransferError> {
        let (mut objects, folders) = retry(&self.policy(""), pending(), || self.store.list_top()).await?;
        for folder in folders.iter().filter(|folder| !skipped.contains(&folder.as_str())) {
            objects.extend(self.list(folder).await?);
        }
        Ok(objects)
    }

    /// Lists the objects of a target, without those that a new folder or file system may have.
    async fn content(&self) -> Result<Vec<ObjectInfo>, TransferError> {
        let mut objects = self.list_except(&[LOST_AND_FOUND]).await?;
        objects.retain(|object| !is_placeholder(object));
        Ok(objects)
    }

    async fn catalog(&self) -> Result<Catalog, TransferError> {
        Ok(Catalog::load(self.store.clone(), self.settings).await?)
    }

    async fn state(&self) -> Result<StoreState, TransferError> {
        let Some(bytes) = self.get_if_present(&ObjectPath::Identity.to_string()).await? else {
            return Ok(StoreState::Absent);
        };
        let text = String::from_utf8_lossy(&bytes).trim().to_owned();
        Ok(match text.parse() {
            Ok(identity) => StoreState::InUse(identity),
            Err(_) => StoreState::Closed(text),
        })
    }

    async fn set_identity(&self, text: &str) -> Result<(), TransferError> {
        self.put(&ObjectPath::Identity.to_string(), format!("{text}\n").into()).await
    }

    /// Reserves an empty location for the copy that `note` describes, or continues that copy.
    async fn claim(&self, note: &str) -> Result<(), TransferError> {
        if self.state().await? != StoreState::Closed(note.to_owned()) {
            if let Some(object) = self.content().await?.first() {
                return Err(self.not_empty(&object.path));
            }
            let path = ObjectPath::Identity.to_string();
            let create = || self.store.create(&path, format!("{note}\n").into());
            if retry(&self.policy(&path), pending(), create).await? != CreateOutcome::Created {
                return Err(self.not_empty(&path));
            }
        }
        Ok(retry(&self.policy(note), pending(), || probe(&self.store, self.settings.seed)).await?)
    }

    fn not_empty(&self, path: &str) -> TransferError {
        self.unfit(&format!("is not empty: it has {path}. Give another location, or move its content aside"))
    }

    fn unusable(&self, state: &StoreState) -> TransferError {
        match state {
            StoreState::Closed(text) => {
                self.unfit(&format!("is not in use: its object `identity` says {text:?}"))
            }
            _ => self.unfit("holds no history: give its location with --store or --data, or mount it"),
        }
    }

    fn unfit(&self, problem: &str) -> TransferError {
        TransferError::Location { store: self.store.to_string(), problem: problem.to_owned() }
    }

    fn damaged(&self, damage: String) -> TransferError {
        TransferError::Damaged { store: self.store.to_string(), damage }
    }
}

/// Returns true for a folder marker, for its substitutes like `.keep` or `.bzEmpty`, and for the file that macOS leaves in folders.
/// Tidemark writes no empty objects.
fn is_placeholder(object: &ObjectInfo) -> bool {
    (object.size_bytes == 0 && object.path.parse::<ObjectPath>().is_err()) || object.path == ".DS_Store"
}

/// Runs jobs side by side within the limit on memory. Each comes with the bytes that it holds.
async fn run_all<T>(
    jobs: impl Iterator<Item = (u64, impl Future<Output = Result<T, TransferError>>)>,
) -> Result<Vec<T>, TransferError> {
    let memory = &Semaphore::new(MAX_MIB as usize);
    let admitted = jobs.map(|(bytes, job)| async move {
        let mib = (bytes >> 20).clamp(1, MAX_MIB.into()) as u32;
        let _permit = memory.acquire_many(mib).await;
        job.await
    });
    stream::iter(admitted).buffer_unordered(MAX_PARALLEL).try_collect().await
}

/// Runs a pass, and repeats it while objects of its snapshot disappear.
async fn until_complete<T>(pass: impl AsyncFn() -> Result<T, TransferError>) -> Result<T, TransferError> {
    for _ in 1..MAX_PASSES {
        match pass().await {
            Err(error) if error.is_not_found() => {}
            outcome => return outcome,
        }
    }
    pass().await
}
