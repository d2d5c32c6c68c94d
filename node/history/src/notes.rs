//! Notes of sites in the store, one object for each: `notes/example.com/<id>`.
//!
//! Owns: their paths and ids, and reading, writing and deleting them.
//! Does not own: limits and caches (`tidemark-node`).
//!
//! Invariants:
//! * The id is a hash of the content. So writers need no agreement, retries are idempotent, and a cached note never becomes outdated.
//! * The paths are no [`ObjectPath`](crate::store::paths::ObjectPath)s, so garbage collection and verification of every version ignore them.

use crate::store::{Store, StoreError};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use prost::Message as _;
use std::collections::HashMap;
use tidemark_model::data::canonical::site_spellings;
use tidemark_proto::v1::Note;
use xxhash_rust::xxh3::xxh3_128;

/// Folder of the notes of all sites.
pub const NOTES: &str = "notes";
/// Objects that are read at the same time.
const PARALLEL: usize = 32;

/// Returns the id of a note.
pub fn id_of(note: &Note) -> String {
    format!("{:032x}", xxh3_128(format!("{} {}", note.time_ms, note.text).as_bytes()))
}

/// Returns the folder of a site. Names that a store or a file system might read differently are hashed.
fn folder(site: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit();
    if site.starts_with(is_plain) && site.chars().all(|letter| is_plain(letter) || "-.".contains(letter)) {
        format!("{NOTES}/{site}")
    } else {
        format!("{NOTES}/_{:032x}", xxh3_128(site.as_bytes()))
    }
}

/// Returns the notes of a site, in any order. Reads only the objects that `cached` lacks, and skips damaged ones.
///
/// # Errors
/// See [`StoreError`].
pub async fn read(store: &Store, site: &str, cached: &[Note]) -> Result<Vec<Note>, StoreError> {
    let cached: HashMap<&str, &Note> = cached.iter().map(|note| (note.id.as_str(), note)).collect();
    let mut notes = Vec::new();
    let mut reads = Vec::new();
    for spelling in site_spellings(site) {
        for object in store.list(&folder(&spelling)).await? {
            match object.path.rsplit('/').next().and_then(|id| cached.get(id)) {
                Some(&note) => notes.push(note.clone()),
                None => reads.push(read_one(store, object.path)),
            }
        }
    }
    let fetched: Vec<Option<Note>> = stream::iter(reads).buffer_unordered(PARALLEL).try_collect().await?;
    notes.extend(fetched.into_iter().flatten());
    // Earlier releases may have stored a note under two spellings.
    notes.sort_unstable_by(|a, b| a.id.cmp(&b.id));
    notes.dedup_by(|a, b| a.id == b.id);
    Ok(notes)
}

async fn read_one(store: &Store, path: String) -> Result<Option<Note>, StoreError> {
    let bytes = match store.get(&path).await {
        Ok(bytes) => bytes,
        // Deleted since it was listed.
        Err(error) if error.is_not_found() => return Ok(None),
        Err(error) => return Err(error),
    };
    let is_intact = |note: &Note| note.id == id_of(note) && path == path_of(&note.site, &note.id);
    let note = Note::decode(bytes).ok().filter(is_intact);
    if note.is_none() {
        tracing::warn!(path, remedy = "delete the object", "a note is damaged");
    }
    Ok(note.map(|note| Note { site: String::new(), ..note }))
}

/// Writes a note that has its [id](id_of).
///
/// # Errors
/// See [`StoreError`].
pub async fn write(store: &Store, site: &str, note: &Note) -> Result<(), StoreError> {
    debug_assert_eq!(note.id, id_of(note));
    let stored = Note { site: site.to_owned(), ..note.clone() };
    store.put(&path_of(site, &note.id), stored.encode_to_vec().into()).await
}

/// Deletes a note. Succeeds if it does not exist.
///
/// # Errors
/// See [`StoreError`].
pub async fn delete(store: &Store, site: &str, note: &Note) -> Result<(), StoreError> {
    for spelling in site_spellings(site) {
        store.delete(&path_of(&spelling, &id_of(note))).await?;
    }
    Ok(())
}

fn path_of(site: &str, id: &str) -> String {
    format!("{}/{id}", folder(site))
}
