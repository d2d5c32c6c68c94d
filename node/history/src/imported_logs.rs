//! States of imported access logs, so that each user and machine knows the lines that another one has sent.
//!
//! `logs/<hash of the site>/<name>.<progress>` has a state, which only importers read. Creating it claims the lines that it adds.
//! `logs/<hash of the site>/erased` has the time of the site's last erasure. `log-keys/<hash of the site>` has their key for visitors.
//! Backups leave the keys out, because a key and a hash together let a reader's address be guessed.

mod copies;

pub use copies::StateCopies;

use crate::store::{CreateOutcome, Store, StoreError};
use std::collections::BTreeMap;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;
use xxhash_rust::xxh3::xxh3_128;

const FOLDER: &str = "logs";
pub(crate) const KEYS: &str = "log-keys";
/// Largest state: that of a log with a hundred million lines.
pub const MAX_STATE_BYTES: usize = 2 << 20;
/// Size from which a reply takes no further state.
const REPLY_BYTES: usize = 1 << 20;

fn site_path(folder: &str, site: &str) -> String {
    format!("{folder}/{:032x}", xxh3_128(site.as_bytes()))
}

fn state_path(folder: &str, name: &str, progress: u64) -> String {
    format!("{folder}/{name}.{progress}")
}

/// Returns the folder, the name and the progress of a state.
fn parse_path(path: &str) -> Option<(&str, &str, u64)> {
    let (folder, file) = path.rsplit_once('/')?;
    let (name, progress) = file.split_once('.')?;
    Some((folder, name, progress.parse().ok()?))
}

fn erasure_path(folder: &str) -> String {
    format!("{folder}/erased")
}

/// Returns true for a name that is safe within a path.
pub fn is_name(name: &str) -> bool {
    (1..=64).contains(&name.len()) && name.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'-')
}

/// Returns the name and the progress of each stored state, ascending.
async fn list(store: &Store, folder: &str) -> Result<Vec<(String, u64)>, StoreError> {
    let mut states = Vec::new();
    for object in store.list(folder).await? {
        states.extend(parse_path(&object.path).map(|(_, name, progress)| (name.to_owned(), progress)));
    }
    states.sort_unstable();
    Ok(states)
}

/// Returns the latest state of a log.
///
/// # Errors
/// See [`StoreError`].
pub async fn read(store: &Store, site: &str, name: &str) -> Result<Option<v1::LogState>, StoreError> {
    let folder = &site_path(FOLDER, site);
    let latest = list(store, folder).await?.into_iter().rfind(|(stored, _)| stored == name);
    let Some((name, progress)) = latest else { return Ok(None) };
    Ok(Some(v1::LogState { state: store.get(&state_path(folder, &name, progress)).await?, name, progress }))
}

/// Stores a state, and deletes the earlier ones of its log. Returns the state of another importer that was first, or is further.
///
/// # Errors
/// See [`StoreError`]. Retries are idempotent.
pub async fn write(store: &Store, site: &str, log: v1::LogState) -> Result<Option<v1::LogState>, StoreError> {
    write_in(store, &site_path(FOLDER, site), log).await
}

async fn write_in(
    store: &Store,
    folder: &str,
    log: v1::LogState,
) -> Result<Option<v1::LogState>, StoreError> {
    let outcome = store.create(&state_path(folder, &log.name, log.progress), log.state.clone()).await?;
    // The path is also free after a later state has deleted it. That one is in the list.
    for (name, progress) in list(store, folder).await?.into_iter().rev().filter(|(name, _)| *name == log.name)
    {
        let path = state_path(folder, &name, progress);
        if progress > log.progress {
            return Ok(Some(v1::LogState { name, progress, state: store.get(&path).await? }));
        } else if progress < log.progress {
            store.delete(&path).await?;
        }
    }
    Ok(match outcome {
        CreateOutcome::Taken(state) if state != log.state => Some(v1::LogState { state, ..log }),
        _ => None,
    })
}

/// Returns the time of the site's last erasure in milliseconds since the Unix epoch, or 0.
///
/// # Errors
/// See [`StoreError`].
pub async fn erased_ms(store: &Store, site: &str) -> Result<i64, StoreError> {
    erased_ms_in(store, &site_path(FOLDER, site)).await
}

async fn erased_ms_in(store: &Store, folder: &str) -> Result<i64, StoreError> {
    match store.get(&erasure_path(folder)).await {
        Err(error) if error.is_not_found() => Ok(0),
        bytes => Ok(String::from_utf8_lossy(&bytes?).parse().unwrap_or(0)),
    }
}

/// Compares the states of an importer with those of the store.
///
/// # Errors
/// See [`StoreError`].
pub async fn compare(store: &Store, site: &str, known: &[v1::LogState]) -> Result<v1::LogsReply, StoreError> {
    let folder = &site_path(FOLDER, site);
    // The latest state of a log comes last, and stays.
    let stored = BTreeMap::from_iter(list(store, folder).await?);
    let known = BTreeMap::from_iter(known.iter().map(|log| (&log.name, log.progress)));
    let lacking = known.iter().filter(|&(&name, progress)| stored.get(name) < Some(progress));
    let mut reply =
        v1::LogsReply { wanted: lacking.map(|(&name, _)| name.clone()).collect(), ..Default::default() };
    let mut bytes = 0;
    for (name, &progress) in stored.iter().filter(|&(name, progress)| known.get(name) < Some(progress)) {
        if bytes >= REPLY_BYTES {
            break;
        }
        let state = store.get(&state_path(folder, name, progress)).await?;
        bytes += state.len();
        reply.newer.push(v1::LogState { name: name.clone(), progress, state });
    }
    Ok(reply)
}

/// Returns the key of a site. The first proposal becomes that key.
///
/// # Errors
/// See [`StoreError`].
pub async fn agree_on_key(store: &Store, site: &str, proposal: String) -> Result<String, StoreError> {
    Ok(match store.create(&site_path(KEYS, site), proposal.clone().into()).await? {
        CreateOutcome::Created => proposal,
        CreateOutcome::Taken(key) => String::from_utf8_lossy(&key).into_owned(),
    })
}

/// Deletes the states and the key of an erased site. The time tells importers to forget their own states.
///
/// # Errors
/// See [`StoreError`].
pub async fn erase(store: &Store, site: &str, now: EventTime) -> Result<(), StoreError> {
    let folder = &site_path(FOLDER, site);
    store.put(&erasure_path(folder), now.as_unix_ms().to_string().into()).await?;
    for (name, progress) in list(store, folder).await? {
        store.delete(&state_path(folder, &name, progress)).await?;
    }
    store.delete(&site_path(KEYS, site)).await
}
