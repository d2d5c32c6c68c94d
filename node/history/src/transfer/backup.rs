//! Backups: states of a store at several times, in one location.
//!
//! Backups share their objects, which are named `objects/<path>.<checksum>`. The path alone is not unique: after a restore,
//! other commits take the same numbers.
//!
//! A backup leaves out the journals. Nodes trim them after each commit, so a copy of them would fit no copy of the store.
//!
//! Invariant: a manifest is written after all of its objects, and deleted before them.

use super::manifest::{self, Manifest};
use super::snapshot::{Snapshot, is_in};
use super::{
    RetryingStore, StoreState, StoredObject, TransferError, Volume, archived, run_all, until_complete,
};
use crate::catalog::Catalog;
use crate::convert::UndatedRules;
use crate::erasures;
use crate::retention::GARBAGE_AFTER;
use crate::rules;
use crate::settings;
use crate::site_records::SiteRecord as _;
use crate::store::paths::ObjectPath;
use crate::store::probe::mark_restored;
use crate::store::retry::RetryError;
use crate::store::retry::retry;
use crate::store::{ObjectInfo, StoreIdentity};
use crate::{deliveries, imported_logs, sign_outs};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use std::future::pending;
use std::time::Duration;
use tidemark_model::cluster::sign_outs::SignOut;
use tidemark_model::data::time::{Clock, EventTime};
use tidemark_model::owner::change::suspend;
use tidemark_proto::v1::{Goal, SharedLink};

const OBJECTS: &str = "objects";
/// Age up to which events are usually only in the journals, which no backup has.
const UNCOMMITTED: Duration = Duration::from_mins(10);

fn path_of(object: &StoredObject) -> String {
    format!("{OBJECTS}/{}.{:016x}", object.path, object.checksum)
}

fn sizes(objects: Vec<ObjectInfo>) -> BTreeMap<String, u64> {
    objects.into_iter().map(|object| (object.path, object.size_bytes)).collect()
}

/// Backup that was taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BackupReport {
    /// Its name. It has all events that were committed before this time.
    pub time: EventTime,
    /// All of its objects.
    pub total: Volume,
    /// Objects that the location lacked.
    pub copied: Volume,
    /// Those of the copied objects that the location had, but in an archive.
    pub archived: Volume,
}

/// Location with the backups of one store.
#[derive(Clone, Debug)]
pub struct Backups(RetryingStore);

impl Backups {
    /// Uses a location, which may be empty.
    pub const fn at(location: RetryingStore) -> Self {
        Self(location)
    }

    /// Returns the times of all backups, oldest first.
    ///
    /// # Errors
    /// If the location cannot be listed.
    pub async fn times(&self) -> Result<Vec<EventTime>, TransferError> {
        let listed = self.0.list(manifest::FOLDER).await?;
        let mut times: Vec<EventTime> =
            listed.iter().filter_map(|object| manifest::time_of(&object.path)).collect();
        times.sort_unstable();
        Ok(times)
    }

    async fn manifest(&self, time: EventTime) -> Result<Manifest, TransferError> {
        let path = manifest::path_of(time);
        let unreadable =
            || self.0.damaged(format!("{path} is unreadable: delete it, and use another backup"));
        let mut manifest = Manifest::decode(&self.0.get(&path).await?).ok_or_else(unreadable)?;
        if let Some(bytes) = self.0.get_if_present(&manifest::supplement_path(time)).await? {
            manifest.objects.extend(Manifest::decode(&bytes).ok_or_else(unreadable)?.objects);
        }
        Ok(manifest)
    }

    /// Adds a backup of a store, which nodes may be using.
    ///
    /// # Errors
    /// See [`TransferError`]. Earlier backups stay as they are.
    pub async fn take(
        &self,
        source: &RetryingStore,
        clock: &dyn Clock,
    ) -> Result<BackupReport, TransferError> {
        let identity = match source.state().await? {
            StoreState::InUse(identity) => identity,
            other => return Err(source.unusable(&other)),
        };
        source.store.pin(identity);
        if self.0.state().await? != StoreState::Absent {
            return Err(self.0.unfit("is a store: give backups a location of their own"));
        }
        if let Some(&newest) = self.times().await?.last()
            && self.manifest(newest).await?.identity != identity
        {
            return Err(self.0.unfit("has backups of another store: give each store a location of its own"));
        }
        // A backup also shares the objects that a failed one has left without a manifest.
        let archived = archived::find(&self.0, self.0.list(OBJECTS).await?.iter().collect()).await?;
        let catalog = source.catalog().await?;
        until_complete(async || self.take_once(source, &catalog, identity, &archived, clock.now()).await)
            .await
    }

    async fn take_once(
        &self,
        source: &RetryingStore,
        catalog: &Catalog,
        identity: StoreIdentity,
        archived: &BTreeSet<String>,
        time: EventTime,
    ) -> Result<BackupReport, TransferError> {
        let Snapshot { files, records, mut others } = Snapshot::take(source, catalog).await?;
        // A restore would bring back the links that were revoked after the backup.
        others.retain(|other| !is_in(SharedLink::FOLDER, &other.path));
        others.retain(|other| {
            ![deliveries::FOLDER, imported_logs::KEYS].iter().any(|folder| is_in(folder, &other.path))
        });
        let mut present = sizes(self.0.list(OBJECTS).await?);
        present.retain(|path, _| !archived.contains(path));
        let is_lacking = &|object: &StoredObject| {
            !object.is_marker() && present.get(&path_of(object)) != Some(&object.size_bytes)
        };
        let copy = &async |path: &str, bytes: Bytes| {
            let object = StoredObject::of(path, &bytes);
            if is_lacking(&object) {
                self.0.put(&path_of(&object), bytes).await?;
            }
            Ok::<_, TransferError>(object)
        };
        // These come first, because they must not be newer than the snapshot by more than a moment.
        let others = others.iter().map(|other| {
            (other.size_bytes, async move {
                let Some(bytes) = source.get_for_copy(other).await? else { return Ok(None) };
                copy(&other.path, bytes).await.map(Some)
            })
        });
        let mut objects: Vec<StoredObject> = run_all(others).await?.into_iter().flatten().collect();
        let records =
            records.iter().map(|path| (0, async move { copy(path, source.get(path).await?).await }));
        objects.extend(run_all(records).await?);
        let copies = files.iter().filter(|file| is_lacking(file)).map(|file| {
            (file.size_bytes, async move {
                self.0.put(&path_of(file), source.get_checked(&file.path, file).await?).await
            })
        });
        run_all(copies).await?;
        objects.extend(files);
        objects.sort_unstable_by(|a, b| a.path.cmp(&b.path));
        let new: Vec<&StoredObject> = objects.iter().filter(|object| is_lacking(object)).collect();
        let renewed: Vec<&StoredObject> =
            objects.iter().filter(|object| archived.contains(&path_of(object))).collect();
        // Some buckets archive each object at once.
        for object in new.iter().max_by_key(|object| object.size_bytes).into_iter().chain(renewed.first()) {
            self.0.check_readable(&path_of(object), object.size_bytes).await?;
        }
        let archived = Volume::of(renewed.iter().map(|object| object.size_bytes));
        let total = Volume::of(objects.iter().map(|object| object.size_bytes));
        let copied = Volume::of(new.iter().map(|object| object.size_bytes));
        self.0.put(&manifest::path_of(time), Manifest { identity, objects }.encode().into()).await?;
        Ok(BackupReport { time, total, copied, archived })
    }

    /// Deletes the backups that are older than `keep`, except the newest one, and objects that no backup needs. Returns the
    /// number of deleted backups.
    ///
    /// # Errors
    /// See [`TransferError`]. No object is deleted while a manifest is unreadable, or while no later backup is intact.
    pub async fn expire(&self, keep: Duration, now: EventTime) -> Result<usize, TransferError> {
        let listed = self.0.list(OBJECTS).await?;
        let times = self.times().await?;
        let expired =
            times.partition_point(|&time| now.since(time) > keep).min(times.len().saturating_sub(1));
        let mut needed = BTreeSet::new();
        for &time in &times[expired..] {
            needed.extend(self.manifest(time).await?.objects.iter().map(path_of));
        }
        let mut released = BTreeSet::new();
        // If an object of all expired backups is damaged, none of them is intact. So these objects need no check.
        let mut shared: Option<BTreeSet<String>> = None;
        for &time in &times[..expired] {
            let paths: BTreeSet<String> = match self.manifest(time).await {
                Ok(manifest) => manifest.objects.iter().map(path_of).collect(),
                Err(TransferError::Damaged { .. }) => continue,
                Err(error) => return Err(error),
            };
            shared = Some(shared.map_or_else(|| paths.clone(), |shared| &shared & &paths));
            released.extend(paths);
        }
        let shared = shared.unwrap_or_default();
        // The oldest backup that stays has the fewest new objects. The newest one becomes intact once a damaged file is deleted and copied again.
        if expired > 0 && self.check_except(times[expired], &shared).await.is_err() {
            self.check_except(times[times.len() - 1], &shared).await?;
        }
        for &time in &times[..expired] {
            self.0.delete(&manifest::path_of(time)).await?;
            self.0.delete(&manifest::supplement_path(time)).await?;
        }
        // A young object may belong to a backup in progress.
        let garbage = listed.iter().filter(|object| {
            (is_of_backup(&object.path) || released.contains(&object.path))
                && !needed.contains(&object.path)
                && now.since(object.modified) >= GARBAGE_AFTER
        });
        run_all(garbage.map(|object| (0, self.0.delete(&object.path)))).await?;
        Ok(expired)
    }

    /// Reads all objects of a backup, and compares them with their checksums.
    ///
    /// # Errors
    /// The first object that is missing or damaged.
    pub async fn check(&self, time: EventTime) -> Result<Volume, TransferError> {
        self.check_except(time, &BTreeSet::new()).await
    }

    /// Checks the objects of a backup that are not among the `shared` ones.
    async fn check_except(
        &self,
        time: EventTime,
        shared: &BTreeSet<String>,
    ) -> Result<Volume, TransferError> {
        let mut objects = self.manifest(time).await?.objects;
        objects.retain(|object| !shared.contains(&path_of(object)));
        let checks = objects.iter().map(|object| {
            (object.size_bytes, async move {
                self.0.get_checked(&path_of(object), object).await?;
                Ok(object.size_bytes)
            })
        });
        Ok(Volume::of(run_all(checks).await?))
    }

    /// Makes an empty location the store as it was at a backup. The store keeps its identity, so that nodes accept it, and
    /// imports send no line twice. It records the time from the backup until `now` as lost, and ends all sessions.
    ///
    /// # Errors
    /// See [`TransferError`]. No node joins the location then.
    pub async fn restore(
        &self,
        time: EventTime,
        target: &RetryingStore,
        now: EventTime,
    ) -> Result<Volume, TransferError> {
        let Manifest { identity, objects } = self.manifest(time).await?;
        target.claim(&format!("incomplete restore of {identity} as of {time}")).await?;
        let present = sizes(target.content().await?);
        let cluster = &ObjectPath::Cluster.to_string();
        let lost = &(time.minus(UNCOMMITTED)..now);
        let is_lacking = |object: &&StoredObject| {
            object.path == *cluster || present.get(&object.path) != Some(&object.size_bytes)
        };
        let copies = objects.iter().filter(is_lacking).map(|object| {
            (object.size_bytes, async move {
                let mut bytes = self.0.get_checked(&path_of(object), object).await?;
                if object.path == *cluster {
                    bytes = mark_restored(&bytes, target.settings.seed, lost).map_err(RetryError::Failed)?;
                }
                target.put(&object.path, bytes).await
            })
        });
        run_all(copies).await?;
        date_rules(target, &objects).await?;
        let suspending =
            || settings::change(&target.store, target.settings.seed, |version| suspend(version, now));
        retry(&target.policy(settings::FOLDER), pending(), suspending).await?;
        let everyone = SignOut::for_everyone(now);
        retry(&target.policy(sign_outs::FOLDER), pending(), || sign_outs::write(&target.store, &everyone))
            .await?;
        target.set_identity(&identity.to_string()).await?;
        Ok(Volume::of(objects.iter().map(|object| object.size_bytes)))
    }
}

/// Gives undated rules the time of their node's last write, so that those of a node that is long gone do not come first.
async fn date_rules(target: &RetryingStore, objects: &[StoredObject]) -> Result<(), TransferError> {
    let mut undated = Vec::new();
    for StoredObject { path, .. } in objects {
        if is_in(rules::FOLDER, path)
            && let Some(rules) = UndatedRules::decode(path, &target.get(path).await?)
        {
            undated.push((path, rules));
        }
    }
    if undated.is_empty() {
        return Ok(());
    }
    let history = target.catalog().await?.current();
    for (path, rules) in undated {
        if let Some(time) = rules.last_write(&history) {
            target.put(path, rules.encode_with_time(time)).await?;
        }
    }
    Ok(())
}

/// Returns false for the files of other programs, in a location that has a folder `objects` of its own.
fn is_of_backup(path: &str) -> bool {
    let name = path.strip_prefix(OBJECTS).and_then(|rest| rest.strip_prefix('/')?.rsplit_once('.'));
    name.is_some_and(|(path, checksum)| {
        let folder = path.split('/').next().unwrap_or_default();
        checksum.len() == 16
            && (manifest::is_history_or_note(path)
                || [erasures::FOLDER, rules::FOLDER, sign_outs::FOLDER, Goal::FOLDER, settings::FOLDER]
                    .contains(&folder))
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::catalog::CatalogSettings;
    use crate::format::record::{self, RecordKind};
    use crate::rules::{RulesMessage, StoreRules};
    use crate::store::Store;
    use crate::store::join::join;
    use crate::transfer::relocation::move_store;
    use object_store::memory::InMemory;
    use std::sync::Arc;
    use tidemark_model::data::blocks::sharding::ShardCount;

    struct FixedClock(EventTime);

    impl Clock for FixedClock {
        fn now(&self) -> EventTime {
            self.0
        }
    }

    #[tokio::test(start_paused = true)]
    async fn backups_and_moves_keep_the_time_of_rules_that_have_none() {
        let objects = Arc::new(InMemory::new());
        let stores = [Arc::clone(&objects), Arc::default(), Arc::default(), Arc::default()]
            .map(|objects: Arc<InMemory>| Store::of(objects));
        let [source, location, restored, moved] =
            stores.clone().map(|store| RetryingStore::new(store, CatalogSettings::new(1)));
        join(&stores[0], ShardCount::DEFAULT, None, 1).await.unwrap();
        let mut undated = StoreRules::default().to_message(EventTime::EPOCH);
        undated.recorded_at_ms = None;
        stores[0].put("rules/node-a", record::encode(RecordKind::Rules, &undated)).await.unwrap();
        let modified = stores[0].list(rules::FOLDER).await.unwrap()[0].modified;

        let backups = Backups::at(location);
        let time = backups.take(&source, &FixedClock(modified)).await.unwrap().time;
        backups.restore(time, &restored, time).await.unwrap();
        move_store(&RetryingStore::new(Store::of(objects), CatalogSettings::new(1)), &moved).await.unwrap();
        for copy in &stores[2..] {
            let copied: RulesMessage =
                record::decode(RecordKind::Rules, &copy.get("rules/node-a").await.unwrap()).unwrap();
            assert_eq!(copied, StoreRules::default().to_message(modified));
        }
    }
}
