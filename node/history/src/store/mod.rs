//! Object store of history.
//!
//! Invariant: [`Store::create`] never returns [`CreateOutcome::Created`] if the object at the path has other bytes.

mod cloud;
mod error;
#[cfg(feature = "test-util")]
pub mod faults;
mod folder;
mod identity;
pub mod join;
pub mod known_store;
mod link;
mod location;
mod open;
pub mod paths;
mod pin;
pub mod probe;
mod remedy;
pub mod retry;
#[cfg(feature = "test-util")]
pub mod s3_server;
mod transport;

pub use error::{Operation, StoreCall, StoreError};
pub use identity::{IdentityError, StoreIdentity};
pub use location::{LocationError, OpenError, StoreLocation};

use bytes::Bytes;
use folder::Backend;
use futures::TryStreamExt as _;
use futures::future::BoxFuture;
use link::Link;
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStore, ObjectStoreExt as _, PutMode, PutOptions};
use paths::ObjectPath;
use pin::IdentityPin;
use std::collections::BTreeSet;
use std::fmt;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::time::EventTime;
use tokio::time::Instant;

/// Default timeout of a call; [`Store::with_timeout`] changes it. Large objects get more time, for slow links.
pub const TIMEOUT: Duration = Duration::from_secs(20);

/// Cache lifetime of an identity check. Folders are checked each time.
const IDENTITY_LIFETIME: Duration = Duration::from_secs(1);

/// Object store. Cheap to clone; clones share the store.
#[derive(Clone)]
pub struct Store {
    backend: Backend,
    name: Arc<str>,
    is_distant: bool,
    timeout: Duration,
    link: Link,
    pin: Arc<IdentityPin>,
}

/// Outcome of a creation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CreateOutcome {
    /// The object exists and has the given bytes.
    Created,
    /// Another object existed already. Contains its bytes.
    Taken(Bytes),
}

/// Entry of a list of objects.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct ObjectInfo {
    /// Path of the object.
    pub path: String,
    /// Size in bytes.
    pub size_bytes: u64,
    /// Time of the last write, by the clock of the store.
    pub modified: EventTime,
}

impl Store {
    /// Opens a store. Takes settings of clouds from the environment (`AWS_*`, `GOOGLE_*`, `AZURE_*`).
    ///
    /// # Errors
    /// Names the setting to correct. Opening sends no request to the store; `probe` does.
    pub fn open(location: &StoreLocation) -> Result<Self, OpenError> {
        Self::open_with(location, environment())
    }

    /// Opens a store without creating anything. A folder that does not exist is opened as soon as it does, because its file
    /// system may be mounted later.
    ///
    /// # Errors
    /// Names the setting to correct.
    pub fn attach(location: &StoreLocation) -> Result<Self, OpenError> {
        match location {
            StoreLocation::Folder(folder) => Ok(Self::named(Backend::late(folder), location)),
            _ => Self::open(location),
        }
    }

    /// Opens a store with settings of clouds as pairs, named like environment variables: `AWS_ENDPOINT` (or
    /// `AWS_ENDPOINT_URL`), `AWS_REGION`, `AWS_ACCESS_KEY_ID`, `AWS_SECRET_ACCESS_KEY`, `AWS_SESSION_TOKEN`,
    /// `AWS_ALLOW_HTTP` and all others that the crate `object_store` knows. Profiles are read below `HOME`. Trims newlines
    /// at the end of values, and ignores settings of other kinds of stores.
    ///
    /// # Errors
    /// Names the setting to correct.
    pub fn open_with(
        location: &StoreLocation,
        options: impl IntoIterator<Item = (String, String)>,
    ) -> Result<Self, OpenError> {
        Ok(Self::named(Backend::Open(open::open(location, options)?), location))
    }

    fn named(backend: Backend, location: &StoreLocation) -> Self {
        let lifetime =
            if matches!(location, StoreLocation::Folder(_)) { Duration::ZERO } else { IDENTITY_LIFETIME };
        Self {
            backend,
            name: location.to_string().into(),
            is_distant: location.is_distant(),
            timeout: TIMEOUT,
            link: Link::default(),
            pin: Arc::new(IdentityPin::new(lifetime)),
        }
    }

    /// Wraps an existing client.
    pub fn of(inner: Arc<dyn ObjectStore>) -> Self {
        let name = inner.to_string().into();
        let pin = Arc::new(IdentityPin::new(IDENTITY_LIFETIME));
        Self {
            backend: Backend::Open(inner),
            name,
            is_distant: false,
            timeout: TIMEOUT,
            link: Link::default(),
            pin,
        }
    }

    /// Returns this store with an identity check at every call. Folders always have it, because a file system can be
    /// unmounted at any moment.
    #[must_use]
    pub fn with_identity_always_checked(self) -> Self {
        Self { pin: Arc::new(IdentityPin::new(Duration::ZERO)), ..self }
    }

    pub(crate) fn is_folder(&self) -> bool {
        self.backend.folder().is_some()
    }

    /// Creates the folder of an [attached](Self::attach) store if it is absent. Does nothing for other stores.
    ///
    /// # Errors
    /// [`OpenError::Folder`] if the folder cannot be created.
    pub fn create_folder(&self) -> Result<(), OpenError> {
        self.backend.folder().map_or(Ok(()), |folder| open::create_folder(folder).map(|_| ()))
    }

    /// Returns this store with another timeout for each call. Each 64 KiB of an object add a second, or more beside other transfers.
    #[must_use]
    pub fn with_timeout(self, timeout: Duration) -> Self {
        Self { timeout, ..self }
    }

    /// Returns this store with time limits for another slowest link.
    pub(crate) fn with_slowest_rate(mut self, bytes_per_second: u64) -> Self {
        self.link.slowest_rate = bytes_per_second;
        self
    }

    /// Writes an object, and overwrites an existing one. Use it only for unique names.
    ///
    /// # Errors
    /// See [`StoreError`]. Retries are idempotent.
    pub async fn put(&self, path: &str, bytes: Bytes) -> Result<(), StoreError> {
        self.write(Operation::Put, path, bytes).await
    }

    /// Writes an object only if the path is free.
    ///
    /// Stores may reply with an error, or with "exists already", to a write that succeeded. If the reply leaves this open,
    /// `create` reads the object, and compares its bytes with the given ones. So the bytes must be unique to this writer.
    ///
    /// # Errors
    /// See [`StoreError`]. If [`StoreError::may_have_happened`], the object may exist or may appear later. Retry with the
    /// same path and the same bytes until there is an outcome, or never use the bytes elsewhere.
    pub async fn create(&self, path: &str, bytes: Bytes) -> Result<CreateOutcome, StoreError> {
        let error = match self.write(Operation::Create, path, bytes.clone()).await {
            Ok(()) => return Ok(CreateOutcome::Created),
            Err(error) if !error.may_have_happened() => return Err(error),
            Err(error) => error,
        };
        // If no object can be read, possibly no writer has won: S3 replies to concurrent writers with 409.
        let Ok(existing) = self.get(path).await else { return Err(error) };
        self.ensure_identity(Operation::Create, path).await?;
        Ok(if existing == bytes { CreateOutcome::Created } else { CreateOutcome::Taken(existing) })
    }

    fn write<'a>(
        &'a self,
        operation: Operation,
        path: &'a str,
        bytes: Bytes,
    ) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async move {
            let mode = if operation == Operation::Create { PutMode::Create } else { PutMode::Overwrite };
            let size_bytes = bytes.len() as u64;
            self.ensure_identity(operation, path).await?;
            let store = self.opened(operation, path)?;
            let write = async |path: Path| {
                let options = PutOptions { mode, ..PutOptions::default() };
                store.put_opts(&path, bytes.into(), options).await.map(|_| ())
            };
            self.call(operation, path, size_bytes, write).await?;
            // If the file system was unmounted since the first check, the object is in the empty mount point.
            self.ensure_identity(operation, path).await
        })
    }

    /// Reads an object.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn get(&self, path: &str) -> Result<Bytes, StoreError> {
        match self.fetch(path).await {
            Err(error) => Err(self.unless_other_store(error).await),
            outcome => outcome,
        }
    }

    /// Returns true if the store answers that it has no such object. In a cloud this takes one request, and does not check the identity.
    pub async fn lacks(&self, path: &str) -> bool {
        let read = if self.pin.lifetime().is_zero() { self.get(path).await } else { self.fetch(path).await };
        read.is_err_and(|error| error.is_not_found())
    }

    fn fetch<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<Bytes, StoreError>> {
        Box::pin(async move {
            // The size is unknown before the store replies, so the reply and the body have separate time limits.
            let store = self.opened(Operation::Get, path)?;
            let request = async |path: Path| store.get(&path).await;
            let result = self.call(Operation::Get, path, 0, request).await?;
            let size_bytes = result.meta.size;
            self.call(Operation::Get, path, size_bytes, async |_| result.bytes().await).await
        })
    }

    /// Replaces the error if this is not the expected store. In another store, an absent object means nothing.
    async fn unless_other_store(&self, error: StoreError) -> StoreError {
        if error.is_not_found() { self.check_identity().await.err().unwrap_or(error) } else { error }
    }

    /// Reads several ranges of an object at once. Returns the parts in the order of `ranges`, and requests no empty ones.
    ///
    /// # Errors
    /// See [`StoreError`]; [`StoreError::Short`] if the object ends within a range.
    pub fn get_ranges<'a>(
        &'a self,
        path: &'a str,
        ranges: &'a [Range<u64>],
    ) -> BoxFuture<'a, Result<Vec<Bytes>, StoreError>> {
        Box::pin(async move {
            let asked: Vec<Range<u64>> = ranges.iter().filter(|range| !range.is_empty()).cloned().collect();
            let bytes = asked.iter().map(|range| range.end - range.start).sum();
            let store = self.opened(Operation::Get, path)?;
            let request = async |path: Path| {
                if asked.is_empty() {
                    Ok(Vec::new())
                } else if self.is_distant {
                    // Callers have chosen their gaps, and reserved memory for them. The clients of clouds would add gaps of a megabyte.
                    object_store::coalesce_ranges(&asked, |range| store.get_range(&path, range), 0).await
                } else {
                    store.get_ranges(&path, &asked).await
                }
            };
            let parts = match self.call(Operation::Get, path, bytes, request).await {
                Ok(parts) => parts,
                Err(error) => {
                    let error = self.explain(error, path, &asked).await;
                    return Err(self.unless_other_store(error).await);
                }
            };
            let mut parts = parts.into_iter();
            let part = |range: &Range<u64>| {
                let part = if range.is_empty() { Bytes::new() } else { parts.next().unwrap_or_default() };
                if range.is_empty() || part.len() as u64 == range.end - range.start {
                    Ok(part)
                } else {
                    Err(self.short(path, range, part.len() as u64))
                }
            };
            ranges.iter().map(part).collect()
        })
    }

    /// Detects a range past the end of an object. Stores report it in many ways, and a retry never helps.
    async fn explain(&self, error: StoreError, path: &str, asked: &[Range<u64>]) -> StoreError {
        let Ok(store) = self.opened(Operation::Get, path) else { return error };
        let head = async |path: Path| store.head(&path).await;
        match (&error, self.call(Operation::Get, path, 0, head).await) {
            (StoreError::Failed { .. }, Ok(meta)) => match asked.iter().find(|range| range.end > meta.size) {
                Some(range) => self.short(path, range, meta.size.saturating_sub(range.start)),
                None => error,
            },
            _ => error,
        }
    }

    fn short(&self, path: &str, range: &Range<u64>, actual: u64) -> StoreError {
        let object = self.object(Operation::Get, path);
        StoreError::Short { object, from: range.start, wanted: range.end - range.start, found: actual }
    }

    /// Lists the objects in a folder and its subfolders, by path. The name of the folder must match as a whole: `raw` does
    /// not list `rawer/1`. An empty name lists all objects.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub fn list<'a>(&'a self, folder: &'a str) -> BoxFuture<'a, Result<Vec<ObjectInfo>, StoreError>> {
        Box::pin(async move {
            let path =
                Path::parse(folder).map_err(|error| self.error(Operation::List, folder, error.into()))?;
            let prefix = (!path.is_root()).then_some(&path);
            let mut stream = self.opened(Operation::List, folder)?.list(prefix);
            let mut objects = Vec::new();
            // The time limit applies to each step, that is, to each page of a long list.
            loop {
                let next = tokio::time::timeout(self.timeout, stream.try_next()).await;
                let next = next.map_err(|_| self.timed_out(Operation::List, folder, self.timeout))?;
                match next.map_err(|error| self.error(Operation::List, folder, error))? {
                    Some(meta) => objects.push(ObjectInfo::from(meta)),
                    None => break,
                }
            }
            // An empty mount point has an empty list.
            self.ensure_identity(Operation::List, folder).await?;
            // File systems list folders in any order.
            objects.sort_unstable();
            remove_folder_markers(&mut objects, path.as_ref());
            Ok(objects)
        })
    }

    /// Lists the top level: the objects outside of folders, and the names of the folders.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn list_top(&self) -> Result<(Vec<ObjectInfo>, Vec<String>), StoreError> {
        let store = self.opened(Operation::List, "")?;
        let listed = tokio::time::timeout(self.timeout, store.list_with_delimiter(None)).await;
        let listed = listed.map_err(|_| self.timed_out(Operation::List, "", self.timeout))?;
        let listed = listed.map_err(|error| self.error(Operation::List, "", error))?;
        self.ensure_identity(Operation::List, "").await?;
        let folders = listed.common_prefixes.iter().map(ToString::to_string).collect();
        let mut objects: Vec<ObjectInfo> = listed.objects.into_iter().map(ObjectInfo::from).collect();
        objects.sort_unstable();
        remove_folder_markers(&mut objects, "");
        Ok((objects, folders))
    }

    /// Deletes an object. Succeeds if it does not exist.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub fn delete<'a>(&'a self, path: &'a str) -> BoxFuture<'a, Result<(), StoreError>> {
        Box::pin(async move {
            self.ensure_identity(Operation::Delete, path).await?;
            let store = self.opened(Operation::Delete, path)?;
            let delete = async |path: Path| match store.delete(&path).await {
                Err(object_store::Error::NotFound { .. }) => Ok(()),
                other => other,
            };
            self.call(Operation::Delete, path, 0, delete).await
        })
    }

    /// Reads the identity of the store. `None` if it has none: it is empty, not mounted, or older than identities.
    ///
    /// # Errors
    /// See [`StoreError`].
    pub async fn identity(&self) -> Result<Option<StoreIdentity>, StoreError> {
        match self.fetch(&identity_path()).await {
            Ok(bytes) => Ok(parse_identity(&bytes)),
            Err(error) if error.is_not_found() => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Gives the store this identity, unless it has one. Returns the identity of the store.
    ///
    /// # Errors
    /// See [`StoreError`]; [`StoreError::OtherStore`] if the object `identity` holds something else.
    pub async fn identify(&self, identity: StoreIdentity) -> Result<StoreIdentity, StoreError> {
        let path = identity_path();
        let stored = match self.create(&path, Bytes::from(format!("{identity}\n"))).await? {
            CreateOutcome::Created => Some(identity),
            CreateOutcome::Taken(bytes) => parse_identity(&bytes),
        };
        stored.ok_or_else(|| self.other_store(Operation::Get, &path, identity))
    }

    /// Pins this store and its clones to an identity. If the store does not have the identity, calls fail with
    /// [`StoreError::OtherStore`].
    pub fn pin(&self, expected: StoreIdentity) {
        self.pin.expect(expected);
    }

    /// Returns the identity that the store is pinned to.
    pub fn pinned(&self) -> Option<StoreIdentity> {
        self.pin.expected()
    }

    /// Returns the time for which users of this store trust a check of its identity.
    pub(crate) fn identity_lifetime(&self) -> Duration {
        self.pin.lifetime()
    }

    /// Checks that a pinned store has its identity.
    ///
    /// # Errors
    /// [`StoreError::OtherStore`] if it does not.
    pub async fn check_identity(&self) -> Result<(), StoreError> {
        self.check_identity_for(Operation::Get, &identity_path()).await
    }

    /// Checks the identity before or after another call, if the last check is too old.
    async fn ensure_identity(&self, operation: Operation, path: &str) -> Result<(), StoreError> {
        if self.pin.is_fresh() { Ok(()) } else { self.check_identity_for(operation, path).await }
    }

    async fn check_identity_for(&self, operation: Operation, path: &str) -> Result<(), StoreError> {
        let Some(expected) = self.pin.expected() else { return Ok(()) };
        let checked = Instant::now();
        if self.identity().await? != Some(expected) {
            return Err(self.other_store(operation, path, expected));
        }
        self.pin.confirm(expected, checked);
        Ok(())
    }

    fn other_store(&self, operation: Operation, path: &str, expected: StoreIdentity) -> StoreError {
        StoreError::OtherStore { object: self.object(operation, path), expected }
    }

    fn opened(&self, operation: Operation, path: &str) -> Result<Arc<dyn ObjectStore>, StoreError> {
        self.backend.get().map_err(|error| self.error(operation, path, error))
    }

    /// Calls the store with a time limit, which grows with the size of the transfer.
    async fn call<T>(
        &self,
        operation: Operation,
        path: &str,
        size_bytes: u64,
        call: impl AsyncFnOnce(Path) -> object_store::Result<T>,
    ) -> Result<T, StoreError> {
        let parsed = Path::parse(path).map_err(|error| self.error(operation, path, error.into()))?;
        tokio::select! {
            biased;
            result = call(parsed) => result.map_err(|error| self.error(operation, path, error)),
            waited = self.link.overdue(self.timeout, size_bytes) => Err(self.timed_out(operation, path, waited)),
        }
    }

    fn object(&self, operation: Operation, path: &str) -> StoreCall {
        StoreCall { operation, path: path.to_owned(), store: self.name.to_string() }
    }

    fn error(&self, operation: Operation, path: &str, error: object_store::Error) -> StoreError {
        StoreError::new(self.object(operation, path), error)
    }

    fn timed_out(&self, operation: Operation, path: &str, waited: Duration) -> StoreError {
        StoreError::TimedOut { object: self.object(operation, path), waited }
    }
}

/// Removes the objects like `raw/` that consoles and gateways make for folders, from a sorted list of `folder`.
///
/// `object_store` drops their slash. So the marker of an empty subfolder looks like a truncated file, and stays.
fn remove_folder_markers(objects: &mut Vec<ObjectInfo>, folder: &str) {
    let mut markers = BTreeSet::from([folder.to_owned()]);
    for empty in objects.iter().filter(|object| object.size_bytes == 0) {
        let prefix = format!("{}/", empty.path);
        let next = objects.partition_point(|object| object.path < prefix);
        if objects.get(next).is_some_and(|object| object.path.starts_with(&prefix)) {
            markers.insert(empty.path.clone());
        }
    }
    objects.retain(|object| !markers.contains(&object.path));
}

fn identity_path() -> String {
    ObjectPath::Identity.to_string()
}

fn parse_identity(bytes: &[u8]) -> Option<StoreIdentity> {
    let identity: StoreIdentity = std::str::from_utf8(bytes).ok()?.trim().parse().ok()?;
    (identity != StoreIdentity::UNKNOWN).then_some(identity)
}

/// Returns the environment variables as settings of a store.
fn environment() -> impl Iterator<Item = (String, String)> {
    // Values that are not UTF-8 are converted lossily. The validation of settings rejects them by name.
    std::env::vars_os()
        .filter_map(|(key, value)| Some((key.into_string().ok()?, value.to_string_lossy().into_owned())))
}

impl From<ObjectMeta> for ObjectInfo {
    fn from(meta: ObjectMeta) -> Self {
        Self {
            path: meta.location.into(),
            size_bytes: meta.size,
            modified: EventTime::from_unix_ms(meta.last_modified.timestamp_millis()),
        }
    }
}

impl fmt::Display for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.name)
    }
}

impl fmt::Debug for Store {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Store")
            .field("name", &self.name)
            .field("timeout", &self.timeout)
            .finish_non_exhaustive()
    }
}
