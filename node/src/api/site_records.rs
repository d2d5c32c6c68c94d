//! Notes, goals and shared links on their way to and from the store.

use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::site_records::{self, SiteRecord};
use tidemark_history::store::{Store, StoreError};
use tidemark_model::data::excerpt::quoted;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical::{is_site_list, listed_sites, lists_site};
use tidemark_proto::v1;
use tokio::time::Instant;
use tonic::Status;

/// Records in a folder that all sites share.
const MAX_PER_FOLDER: usize = 2_000;
const MAX_CACHED_FOLDERS: usize = 256;
/// Time after which a change through another node is visible.
pub(super) const CACHE_TTL: Duration = Duration::from_secs(5);

pub(super) trait RecordRules: SiteRecord {
    const PLURAL: &str;
    /// Nodes that add records at the same moment can exceed the limit by one each.
    const MAX_PER_SITE: usize;

    fn sort_key(&self) -> (i64, &str);

    fn is_duplicate(&self, other: &Self) -> bool {
        self.id() == other.id()
    }

    /// Returns the record as a duplicate of it changes it.
    fn amended_by(&self, _duplicate: Self) -> Option<Self> {
        None
    }

    /// Checks a record to add against those that exist. Nodes that add records at the same moment do not see each other's.
    fn check_among(&self, _existing: &[Self]) -> Result<(), String> {
        Ok(())
    }

    /// Adapts a new record to one that exists.
    fn follow(&mut self, _earlier: &Self) {}

    fn has_expired(&self, _now: EventTime) -> bool {
        false
    }
}

impl RecordRules for v1::Note {
    const PLURAL: &str = "notes";
    const MAX_PER_SITE: usize = 1_000;

    fn sort_key(&self) -> (i64, &str) {
        (self.time_ms, &self.text)
    }
}

impl RecordRules for v1::Goal {
    const PLURAL: &str = "goals";
    const MAX_PER_SITE: usize = 20;

    fn sort_key(&self) -> (i64, &str) {
        (self.created_ms, &self.name)
    }

    fn is_duplicate(&self, other: &Self) -> bool {
        self.kind == other.kind && self.url == other.url
    }

    fn amended_by(&self, duplicate: Self) -> Option<Self> {
        let mut amended = self.clone();
        amended.steps = duplicate.steps.or(amended.steps);
        if !duplicate.new_name.is_empty() {
            amended.new_name = duplicate.new_name;
        }
        (amended != *self).then_some(amended)
    }

    fn check_among(&self, existing: &[Self]) -> Result<(), String> {
        let is_change = !self.new_name.is_empty();
        let name = current_name(self);
        match existing.iter().find(|other| other.is_duplicate(self)) {
            Some(_) if !is_change => return Ok(()),
            // Goals of earlier releases may share a name, and their steps can still change.
            Some(known) if known.id == self.id && current_name(known) == name => return Ok(()),
            Some(known) if known.id == self.id => {}
            None if !is_change => {}
            _ => return Err("the goal is gone: add it again".to_owned()),
        }
        let mut others = existing.iter().filter(|other| !other.is_duplicate(self));
        if others.any(|other| current_name(other).to_lowercase() == name.to_lowercase()) {
            return Err(format!("another goal has the name {}: choose a different one", quoted(name)));
        }
        Ok(())
    }

    /// The order decides which goal gets refunds, so a new goal is the last one whatever the clocks say.
    fn follow(&mut self, earlier: &Self) {
        self.created_ms = self.created_ms.max(earlier.created_ms.saturating_add(1));
    }
}

pub(super) fn current_name(goal: &v1::Goal) -> &str {
    if goal.new_name.is_empty() { &goal.name } else { &goal.new_name }
}

impl RecordRules for v1::SharedLink {
    const PLURAL: &str = "shared links";
    const MAX_PER_SITE: usize = 200;

    fn sort_key(&self) -> (i64, &str) {
        (self.created_ms, &self.name)
    }

    fn has_expired(&self, now: EventTime) -> bool {
        self.expires_ms <= now.as_unix_ms()
    }
}

pub(super) struct RecordRequest<R> {
    /// Empty for all records of a folder that sites share.
    pub(super) site: String,
    pub(super) add: Option<R>,
    pub(super) delete: Option<String>,
}

impl<R> RecordRequest<R> {
    pub(super) const fn is_change(&self) -> bool {
        self.add.is_some() || self.delete.is_some()
    }
}

/// Records of one kind, by folder or by list of sites.
#[derive(Default)]
pub(super) struct RecordCache<R>(Arc<Mutex<Folders<R>>>);

type Folders<R> = BTreeMap<String, Arc<tokio::sync::Mutex<CachedFolder<R>>>>;

#[derive(Default)]
struct CachedFolder<R> {
    records: Vec<R>,
    listed_at: Option<Instant>,
}

impl<R: RecordRules> RecordCache<R> {
    /// Applies the changes of a request, and returns the records of its site.
    pub(super) async fn exchange(
        &self,
        store: Store,
        request: RecordRequest<R>,
        now: EventTime,
    ) -> Result<Vec<R>, Status> {
        let mut folder = self.folder(&request.site).lock_owned().await;
        let changed_site = request.is_change().then(|| request.site.clone());
        let folders = Arc::clone(&self.0);
        // A task of its own fills the cache even if the caller stops waiting for a slow store.
        let exchange = tokio::spawn(async move {
            let records = folder.exchange(&store, request, now).await;
            if let Some(site) = changed_site {
                folders.lock().retain(|sites, _| !(is_site_list(sites) && lists_site(sites, &site)));
            }
            records
        });
        exchange.await.map_err(|error| Status::internal(error.to_string()))?
    }

    fn folder(&self, site: &str) -> Arc<tokio::sync::Mutex<CachedFolder<R>>> {
        let key = if R::HAS_SITE_FOLDERS { site } else { "" };
        let mut folders = self.0.lock();
        if !folders.contains_key(key) {
            // Outdated lists must not wait for their eviction, because each can have the records of thousands of sites.
            folders.retain(|sites, folder| {
                !(is_site_list(sites) && folder.try_lock().is_ok_and(|folder| folder.is_outdated()))
            });
            if folders.len() >= MAX_CACHED_FOLDERS {
                folders.pop_first();
            }
        }
        Arc::clone(folders.entry(key.to_owned()).or_default())
    }
}

impl<R: RecordRules> CachedFolder<R> {
    fn is_outdated(&self) -> bool {
        self.listed_at.is_none_or(|at| at.elapsed() >= CACHE_TTL)
    }

    async fn exchange(
        &mut self,
        store: &Store,
        request: RecordRequest<R>,
        now: EventTime,
    ) -> Result<Vec<R>, Status> {
        let must_read = request.is_change() || self.is_outdated();
        let RecordRequest { site, add, delete } = request;
        if must_read {
            self.records = site_records::read(store, &site, &self.records).await.map_err(unavailable)?;
            self.listed_at = Some(Instant::now());
        }
        if let Some(id) = delete {
            self.delete_first(store, &site, |record| record.id() == id && belongs_to(record, &site)).await?;
        }
        if let Some(mut record) = add {
            record.check_among(&self.records).map_err(Status::failed_precondition)?;
            for earlier in &self.records {
                record.follow(earlier);
            }
            // Each new record replaces an expired one, so those never fill the folder.
            self.delete_first(store, &site, |record| record.has_expired(now)).await?;
            self.add(store, record.for_site(&site), now).await?;
        }
        self.records.sort_by(|a, b| a.sort_key().cmp(&b.sort_key()));
        Ok(self.current(&site, now).cloned().collect())
    }

    fn current(&self, site: &str, now: EventTime) -> impl Iterator<Item = &R> {
        self.records.iter().filter(move |&record| belongs_to(record, site) && !record.has_expired(now))
    }

    async fn add(&mut self, store: &Store, record: R, now: EventTime) -> Result<(), Status> {
        if let Some(known) = self.records.iter_mut().find(|other| other.is_duplicate(&record)) {
            if let Some(amended) = known.amended_by(record) {
                site_records::write(store, &amended).await.map_err(unavailable)?;
                *known = amended;
            }
            return Ok(());
        }
        let in_site =
            listed_sites(record.site()).map(|site| self.current(site, now).count()).max().unwrap_or(0);
        for (owner, count, max) in
            [("site", in_site, R::MAX_PER_SITE), ("cluster", self.records.len(), MAX_PER_FOLDER)]
        {
            if count >= max {
                return Err(Status::failed_precondition(format!(
                    "the {owner} has {max} {}: delete some",
                    R::PLURAL
                )));
            }
        }
        site_records::write(store, &record).await.map_err(unavailable)?;
        self.records.push(record);
        Ok(())
    }

    async fn delete_first(
        &mut self,
        store: &Store,
        site: &str,
        predicate: impl Fn(&R) -> bool,
    ) -> Result<(), Status> {
        if let Some(at) = self.records.iter().position(predicate) {
            site_records::delete(store, site, &self.records[at]).await.map_err(unavailable)?;
            self.records.remove(at);
        }
        Ok(())
    }
}

/// The link of a group belongs to each of its sites.
fn belongs_to<R: SiteRecord>(record: &R, sites: &str) -> bool {
    R::HAS_SITE_FOLDERS
        || sites.is_empty()
        || listed_sites(record.site()).any(|own| listed_sites(sites).any(|site| site == own))
}

fn unavailable(error: StoreError) -> Status {
    Status::unavailable(error.to_string())
}
