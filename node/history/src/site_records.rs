//! Small records of sites in the store, one object for each: `notes/<site>/<id>`, `goals/<site>/<id>` and `shared-links/<id>`.
//!
//! Invariants:
//! * The id is a hash of the content. So writers need no agreement, retries are idempotent, and a cached record never becomes outdated.
//!   The steps and the new name of a goal are the exception: the last writer wins, and readers fetch goals again.
//! * The paths are no [`ObjectPath`](crate::store::paths::ObjectPath)s, so garbage collection and verification of every version ignore them.

use crate::store::{ObjectInfo, Store, StoreError};
use futures::future::try_join_all;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use prost::Message;
use std::collections::{BTreeSet, HashMap};
use tidemark_model::data::web::canonical::{listed_sites, lists_site, site_spellings};
use tidemark_proto::v1::{Goal, Note, SharedLink};
use xxhash_rust::xxh3::xxh3_128;

/// Objects that are read at the same time. A list of sites can have thousands of goals, and its caller waits for four seconds.
const PARALLEL: usize = 256;
/// Folders that are listed one by one. For more of them, one list of all sites takes fewer requests.
const FEW_FOLDERS: usize = 32;

/// Kind of records.
pub trait SiteRecord: Message + Default + Clone + 'static {
    /// Folder of the records of all sites.
    const FOLDER: &str;
    /// False if the records of all sites are in one folder, and are read together.
    const HAS_SITE_FOLDERS: bool = true;
    /// True if a record can change without its id.
    const IS_MUTABLE: bool = false;

    /// Returns the id.
    fn id(&self) -> &str;

    /// Returns the site.
    fn site(&self) -> &str;

    /// Sets the site, and the id that follows from the content.
    #[must_use]
    fn for_site(self, site: &str) -> Self;
}

impl SiteRecord for Note {
    const FOLDER: &str = "notes";

    fn id(&self) -> &str {
        &self.id
    }

    fn site(&self) -> &str {
        &self.site
    }

    fn for_site(self, site: &str) -> Self {
        let id = hash(format!("{} {}", self.time_ms, self.text).as_bytes());
        Self { id, site: site.to_owned(), ..self }
    }
}

impl SiteRecord for Goal {
    const FOLDER: &str = "goals";
    const IS_MUTABLE: bool = true;

    fn id(&self) -> &str {
        &self.id
    }

    fn site(&self) -> &str {
        &self.site
    }

    fn for_site(self, site: &str) -> Self {
        // The id leaves out the steps and a later name, so that a goal keeps it when they change.
        let content =
            Self { id: String::new(), site: site.to_owned(), steps: None, new_name: String::new(), ..self };
        Self { id: hash(&content.encode_to_vec()), steps: self.steps, new_name: self.new_name, ..content }
    }
}

impl SiteRecord for SharedLink {
    const FOLDER: &str = "shared-links";
    // The address of a link has only its secret.
    const HAS_SITE_FOLDERS: bool = false;

    fn id(&self) -> &str {
        &self.id
    }

    fn site(&self) -> &str {
        &self.site
    }

    fn for_site(self, site: &str) -> Self {
        // The ids of stored links do not cover their makers.
        let content = Self { id: String::new(), site: site.to_owned(), maker: String::new(), ..self };
        Self { id: hash(&content.encode_to_vec()), maker: self.maker, ..content }
    }
}

fn hash(bytes: &[u8]) -> String {
    format!("{:032x}", xxh3_128(bytes))
}

/// Returns the folder of a site. Names that a store or a file system might read differently are hashed.
fn folder<R: SiteRecord>(site: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_lowercase() || letter.is_ascii_digit();
    if !R::HAS_SITE_FOLDERS {
        R::FOLDER.to_owned()
    } else if site.starts_with(is_plain)
        && site.chars().all(|letter| is_plain(letter) || "-.".contains(letter))
    {
        format!("{}/{site}", R::FOLDER)
    } else {
        format!("{}/_{}", R::FOLDER, hash(site.as_bytes()))
    }
}

fn folders<R: SiteRecord>(sites: &str) -> BTreeSet<String> {
    listed_sites(sites).flat_map(site_spellings).map(|spelling| folder::<R>(&spelling)).collect()
}

async fn list<R: SiteRecord>(store: &Store, sites: &str) -> Result<Vec<ObjectInfo>, StoreError> {
    let folders = folders::<R>(sites);
    if folders.len() <= FEW_FOLDERS {
        return Ok(try_join_all(folders.iter().map(|folder| store.list(folder))).await?.concat());
    }
    let mut objects = store.list(R::FOLDER).await?;
    objects.retain(|object| object.path.rsplit_once('/').is_some_and(|(folder, _)| folders.contains(folder)));
    Ok(objects)
}

fn object_path<R: SiteRecord>(record: &R) -> String {
    format!("{}/{}", folder::<R>(record.site()), record.id())
}

/// Returns the records in the folder of a site, or in those of a list, in any order. Reads only the objects that `cached` lacks, and skips damaged ones.
///
/// # Errors
/// See [`StoreError`].
pub async fn read<R: SiteRecord>(store: &Store, site: &str, cached: &[R]) -> Result<Vec<R>, StoreError> {
    let cached: HashMap<&str, &R> = cached.iter().map(|record| (record.id(), record)).collect();
    let mut records = Vec::new();
    let mut reads = Vec::new();
    for object in list::<R>(store, site).await? {
        match object.path.rsplit('/').next().and_then(|id| cached.get(id)) {
            Some(&record) if !R::IS_MUTABLE => records.push(record.clone()),
            _ => reads.push(read_one::<R>(store, object.path)),
        }
    }
    let fetched: Vec<Option<R>> = stream::iter(reads).buffer_unordered(PARALLEL).try_collect().await?;
    records.extend(fetched.into_iter().flatten());
    // A note may be stored under two spellings.
    records.sort_unstable_by(|a, b| a.id().cmp(b.id()));
    records.dedup_by(|a, b| a.id() == b.id());
    Ok(records)
}

async fn read_one<R: SiteRecord>(store: &Store, path: String) -> Result<Option<R>, StoreError> {
    let bytes = match store.get(&path).await {
        Ok(bytes) => bytes,
        // Deleted since it was listed.
        Err(error) if error.is_not_found() => return Ok(None),
        Err(error) => return Err(error),
    };
    let record = R::decode(bytes).ok().filter(|record| is_intact(record) && path == object_path(record));
    if record.is_none() {
        tracing::warn!(path, remedy = "delete the object", "a record of a site is damaged");
    }
    Ok(record)
}

fn is_intact<R: SiteRecord>(record: &R) -> bool {
    record.clone().for_site(record.site()).id() == record.id()
}

/// Writes a record that has its [site and id](SiteRecord::for_site).
///
/// # Errors
/// See [`StoreError`].
pub async fn write<R: SiteRecord>(store: &Store, record: &R) -> Result<(), StoreError> {
    debug_assert!(is_intact(record));
    store.put(&object_path(record), record.encode_to_vec().into()).await
}

/// Deletes a record of a site. Succeeds if it does not exist.
///
/// # Errors
/// See [`StoreError`].
pub async fn delete<R: SiteRecord>(store: &Store, site: &str, record: &R) -> Result<(), StoreError> {
    for folder in folders::<R>(site) {
        store.delete(&format!("{folder}/{}", record.id())).await?;
    }
    Ok(())
}

/// Deletes all records of one kind that a site has.
///
/// # Errors
/// See [`StoreError`].
pub async fn delete_all<R: SiteRecord>(store: &Store, site: &str) -> Result<(), StoreError> {
    for record in read::<R>(store, site, &[]).await? {
        if R::HAS_SITE_FOLDERS || lists_site(record.site(), site) {
            delete(store, site, &record).await?;
        }
    }
    Ok(())
}
