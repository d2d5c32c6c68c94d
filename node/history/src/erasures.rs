//! Requests to forget a visitor, kept in the store until all regions can have carried them out.
//!
//! | object | meaning |
//! | --- | --- |
//! | `regions/connected` | nodes of this store exchange events with other regions |
//! | `regions/erasures/<id>` | a request, with the hash of the visitor |
//! | `regions/erased/<id>` | this region has carried the request out for the last time |
//!
//! The paths are no [`ObjectPath`](crate::store::paths::ObjectPath)s: they are not part of history.

use crate::store::{ObjectInfo, Store, StoreError};
use bytes::Bytes;
use prost::Message as _;
use std::collections::BTreeSet;
use std::time::Duration;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1::Erasure;

pub(crate) const FOLDER: &str = "regions";
const CONNECTED: &str = "regions/connected";
const REQUESTS: &str = "regions/erasures/";
const DONE: &str = "regions/erased/";

/// Age at which garbage collection deletes these objects. A region that is away for longer misses the request.
pub const KEEP: Duration = Duration::from_secs(30 * 86_400);

/// Returns true for an object of this module that may be deleted.
pub(crate) fn has_expired(object: &ObjectInfo, now: EventTime) -> bool {
    let is_own = object.path == CONNECTED
        || [REQUESTS, DONE].iter().any(|prefix| id_of(&object.path, prefix).is_some());
    is_own && now.since(object.modified) >= KEEP
}

fn id_of(path: &str, prefix: &str) -> Option<u64> {
    u64::from_str_radix(path.strip_prefix(prefix)?, 16).ok()
}

/// Requests of a store.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ErasureList {
    /// True if nodes have recently exchanged events with other regions.
    pub is_connected: bool,
    /// Ids of all requests.
    pub requested: BTreeSet<u64>,
    /// Ids of the requests that are done.
    pub done: BTreeSet<u64>,
}

/// Lists the requests.
///
/// # Errors
/// See [`StoreError`].
pub async fn list(store: &Store) -> Result<ErasureList, StoreError> {
    let objects = store.list(FOLDER).await?;
    let ids = |prefix| objects.iter().filter_map(|object| id_of(&object.path, prefix)).collect();
    let is_connected = objects.iter().any(|object| object.path == CONNECTED);
    Ok(ErasureList { is_connected, requested: ids(REQUESTS), done: ids(DONE) })
}

/// Reads a request; `None` if it is gone or damaged.
///
/// # Errors
/// See [`StoreError`].
pub async fn read(store: &Store, id: u64) -> Result<Option<Erasure>, StoreError> {
    match store.get(&format!("{REQUESTS}{id:016x}")).await {
        Ok(bytes) => {
            Ok(Erasure::decode(bytes).ok().filter(|erasure| erasure.id == id && erasure.visitor_hash != 0))
        }
        Err(error) if error.is_not_found() => Ok(None),
        Err(error) => Err(error),
    }
}

/// Writes a request. Retries are idempotent.
///
/// # Errors
/// See [`StoreError`].
pub async fn write(store: &Store, erasure: &Erasure) -> Result<(), StoreError> {
    store.put(&format!("{REQUESTS}{:016x}", erasure.id), erasure.encode_to_vec().into()).await
}

/// Records that a request needs no further run.
///
/// # Errors
/// See [`StoreError`].
pub async fn mark_done(store: &Store, id: u64) -> Result<(), StoreError> {
    store.put(&format!("{DONE}{id:016x}"), Bytes::from_static(b"done\n")).await
}

/// Records that `tidemark forget` has to write requests. The record lasts for [`KEEP`].
///
/// # Errors
/// See [`StoreError`].
pub async fn mark_connected(store: &Store) -> Result<(), StoreError> {
    store.put(CONNECTED, Bytes::from_static(b"connected\n")).await
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_own_objects_expire() {
        let has_expired = |path: &str, age| {
            has_expired(
                &ObjectInfo { path: path.to_owned(), size_bytes: 1, modified: EventTime::EPOCH },
                EventTime::EPOCH.plus(age),
            )
        };
        for path in [CONNECTED, "regions/erasures/00000000000004d2", "regions/erased/00000000000004d2"] {
            assert!(has_expired(path, KEEP) && !has_expired(path, KEEP / 2), "{path}");
        }
        assert!(!has_expired("regions/map.csv", KEEP) && !has_expired("notes/a.example/4d2", KEEP));
    }
}
