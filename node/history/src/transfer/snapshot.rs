//! Objects that a copy of a store needs.
//!
//! A copy leaves out only the derived objects. It takes every other object, even of a kind that this version does not know.

use super::{LOST_AND_FOUND, RetryingStore, StoredObject, TransferError, is_placeholder, manifest};
use crate::catalog::{Catalog, RefreshScope};
use crate::export::MARKER;
use crate::store::ObjectInfo;
use crate::store::paths::ObjectPath;

/// Folders that a copy leaves out: the tables for other engines, which nodes write again, and the folder of the file system's repair tool.
const DERIVED: [&str; 4] = ["tables", "raw/_delta_log", "raw/converted", LOST_AND_FOUND];

/// Objects that a store needed at one moment.
pub(super) struct Snapshot {
    /// Segments and markers.
    pub(super) files: Vec<StoredObject>,
    /// Paths of the records of history. No other record has their checksums.
    pub(super) records: Vec<String>,
    /// Objects beside history, such as notes, rules and requests to forget. They may change or disappear at any time.
    pub(super) others: Vec<ObjectInfo>,
}

impl Snapshot {
    pub(super) async fn take(source: &RetryingStore, catalog: &Catalog) -> Result<Self, TransferError> {
        // The order matters: a mark that a request is done must not be newer than the history that shows its effect.
        let listed = list_underived(source).await?;
        catalog.refresh(RefreshScope::All).await?;
        let history = catalog.current();
        if let Some(damage) = history.damaged().first() {
            return Err(source.damaged(damage.to_string()));
        }
        let mut records = history.referenced_paths();
        let mut files = Vec::new();
        for segment in history.all_days().flat_map(|day| day.segments()) {
            // Several buckets and days may name one segment.
            if records.remove(&segment.path) {
                let path = segment.path.clone();
                files.push(StoredObject { path, size_bytes: segment.size_bytes, checksum: segment.checksum });
            }
        }
        let markers = listed.iter().map(|object| StoredObject::of(&object.path, MARKER));
        files.extend(markers.filter(StoredObject::is_marker));
        Ok(Self { files, records: records.into_iter().collect(), others: beside_history(listed) })
    }
}

pub(super) fn is_in(folder: &str, path: &str) -> bool {
    path.strip_prefix(folder).is_some_and(|rest| rest.starts_with('/'))
}

async fn list_underived(store: &RetryingStore) -> Result<Vec<ObjectInfo>, TransferError> {
    let mut objects = store.list_except(&DERIVED).await?;
    objects.retain(|object| !DERIVED.iter().any(|folder| is_in(folder, &object.path)));
    Ok(objects)
}

/// Returns the objects that are not a part of history. Leaves out backups and other stores within this one, which would be copied into
/// themselves.
pub(super) fn beside_history(mut objects: Vec<ObjectInfo>) -> Vec<ObjectInfo> {
    let mut nested = Vec::new();
    for object in &objects {
        // A note has an id for a name, so it is never taken for an identity.
        nested.extend(object.path.strip_suffix("/identity").map(str::to_owned));
        if let Some((folder, name)) = object.path.rsplit_once(&format!("/{}/", manifest::FOLDER))
            && manifest::time_of(&format!("{}/{name}", manifest::FOLDER)).is_some()
        {
            nested.push(folder.to_owned());
        }
    }
    nested.dedup();
    // Some stores return the marker of an empty folder like a file. Its copy would take the name of the folder.
    objects.retain(|object| !is_placeholder(object));
    objects.retain(|object| {
        object.path.parse::<ObjectPath>().is_err() && !nested.iter().any(|folder| is_in(folder, &object.path))
    });
    objects
}
