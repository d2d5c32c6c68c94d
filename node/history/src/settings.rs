//! The [settings of owners](tidemark_model::owner) in the store: `settings/<number>` has a whole version, followed by its checksum.
//!
//! Like notes, the objects are ignored by garbage collection of every release, and copied by its backups.

use crate::store::retry::Retryable;
use crate::store::{CreateOutcome, ObjectInfo, Store, StoreError};
use prost::Message as _;
use std::time::Duration;
use tidemark_model::data::time::EventTime;
use tidemark_model::owner::Settings;
use tidemark_proto::v1;
use xxhash_rust::xxh3::xxh3_64;

pub(crate) const FOLDER: &str = "settings";
/// Versions that stay, for readers and backups that have just listed them.
const KEPT_VERSIONS: u64 = 32;
/// Time for which any number of versions stay. Those who look for the next version this often never miss it.
pub const KEPT_FOR: Duration = Duration::from_secs(30);
const MAX_ATTEMPTS: usize = 16;

/// Reason why the settings are unknown, or unchanged.
#[derive(Debug, thiserror::Error)]
pub enum SettingsError {
    /// Try again when the store answers.
    #[error(transparent)]
    Store(#[from] StoreError),
    /// An earlier version of the settings could give a removed person access again, so only an operator may go back to it.
    #[error("{0} is damaged: restore it from a backup, or delete it to undo the last change")]
    Damaged(String),
    /// Upgrade this program.
    #[error("{0}")]
    TooNew(String),
    /// Try again.
    #[error("others are changing the settings: try again")]
    Busy,
}

impl Retryable for SettingsError {
    fn retry_may_help(&self) -> bool {
        matches!(self, Self::Store(error) if error.retry_may_help())
    }
}

fn path(number: u64) -> String {
    format!("{FOLDER}/{number:012}")
}

/// Returns the numbers of the stored versions, with the times at which they were written.
async fn versions(store: &Store) -> Result<Vec<(u64, EventTime)>, StoreError> {
    let version =
        |object: &ObjectInfo| Some((object.path.rsplit('/').next()?.parse().ok()?, object.modified));
    Ok(store.list(FOLDER).await?.iter().filter_map(version).collect())
}

/// Returns the newest version; `None` if it has the number `known`.
///
/// # Errors
/// See [`SettingsError`].
pub async fn read_unless(store: &Store, known: Option<u64>) -> Result<Option<Settings>, SettingsError> {
    let number = versions(store).await?.into_iter().max().map_or(0, |(number, _)| number);
    if Some(number) == known {
        return Ok(None);
    }
    if number == 0 {
        return Ok(Some(Settings::default()));
    }
    let bytes = store.get(&path(number)).await?;
    let intact =
        bytes.split_last_chunk().filter(|(body, checksum)| xxh3_64(body).to_le_bytes() == **checksum);
    let version = intact.and_then(|(body, _)| v1::OwnerSettings::decode(body).ok());
    let version = version
        .filter(|version| version.number == number)
        .ok_or_else(|| SettingsError::Damaged(path(number)))?;
    Settings::new(version).map(Some).map_err(SettingsError::TooNew)
}

/// Returns the newest version.
///
/// # Errors
/// See [`SettingsError`].
pub async fn read(store: &Store) -> Result<Settings, SettingsError> {
    Ok(read_unless(store, None).await?.unwrap_or_default())
}

/// Returns true if the store lacks the version after this one, which was the newest less than [`KEPT_FOR`] ago. In a cloud, that request costs a tenth of a listing.
pub async fn seems_newest(store: &Store, number: u64) -> bool {
    store.lacks(&path(number + 1)).await
}

/// Stores a version. Returns false if another one has taken its number. Retries are idempotent.
///
/// # Errors
/// See [`StoreError`].
pub async fn write(store: &Store, version: &v1::OwnerSettings) -> Result<bool, StoreError> {
    let mut bytes = version.encode_to_vec();
    bytes.extend(xxh3_64(&bytes).to_le_bytes());
    if store.create(&path(version.number), bytes.into()).await? != CreateOutcome::Created {
        return Ok(false);
    }
    let versions = versions(store).await?;
    let (newest, now) = versions.iter().max().copied().unwrap_or((0, EventTime::EPOCH));
    let last_outdated = newest.saturating_sub(KEPT_VERSIONS);
    for (number, written) in versions {
        if number <= last_outdated && now.since(written) > KEPT_FOR {
            // The next writer tries again.
            _ = store.delete(&path(number)).await;
        }
    }
    // A writer that has stalled may have found its number free because that version was deleted.
    Ok(version.number > last_outdated)
}

/// Applies a change to the newest version, and stores the result if it differs. `attempt` must be random.
///
/// # Errors
/// See [`SettingsError`].
pub async fn change<T>(
    store: &Store,
    attempt: u64,
    apply: impl Fn(&mut v1::OwnerSettings) -> T,
) -> Result<T, SettingsError> {
    for _ in 0..MAX_ATTEMPTS {
        let before = read(store).await?.version;
        let mut next =
            v1::OwnerSettings { number: before.number + 1, attempt, records: before.records.clone() };
        let result = apply(&mut next);
        if next.records == before.records || write(store, &next).await? {
            return Ok(result);
        }
    }
    Err(SettingsError::Busy)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::store::StoreLocation;
    use std::time::UNIX_EPOCH;

    #[tokio::test]
    async fn a_burst_of_changes_hides_none_of_them_and_is_pruned_later() {
        let folder = tempfile::tempdir().unwrap();
        let store = Store::open(&folder.path().to_str().unwrap().parse::<StoreLocation>().unwrap()).unwrap();
        let version = |number| v1::OwnerSettings { number, ..v1::OwnerSettings::default() };
        for number in 1..=KEPT_VERSIONS + 8 {
            assert!(write(&store, &version(number)).await.unwrap());
        }
        assert!(!seems_newest(&store, 0).await && !seems_newest(&store, 1).await);

        for file in std::fs::read_dir(folder.path().join(FOLDER)).unwrap() {
            std::fs::File::open(file.unwrap().path()).unwrap().set_modified(UNIX_EPOCH).unwrap();
        }
        assert!(write(&store, &version(KEPT_VERSIONS + 9)).await.unwrap());
        assert_eq!(versions(&store).await.unwrap().len() as u64, KEPT_VERSIONS);
    }
}
