//! Catalog: this process's view of all that is committed.
//!
//! Invariant: a published history equals the state of the store at some moment of the refresh that read it, except for the
//! damage that it lists.

pub mod commit;
mod coverage;
mod damage;
mod day;
mod error;
mod history;
pub mod known_records;
pub mod part;
mod refresh;
pub mod replacement;
mod settings;
pub mod usage;

pub use coverage::{CoverageError, DAY_COVERAGES};
pub use damage::{Damage, DamageScope, HistoryFault};
pub use day::{BucketHistory, DayDivision, DayForm, DayHistory, DayRecord, DayReplacement, ZoneDivision};
pub(crate) use day::{FORMAT_WITHOUT_LIMIT, LAST_UNNUMBERED_FORMAT};
pub use error::CatalogError;
pub use history::{History, KnownSites};
pub use settings::{CatalogSettings, RefreshScope};

use crate::day::DayStart;
use crate::store::Store;
use crate::store::retry::{RetryPolicy, retry};
use commit::CommitRecord;
use coverage::CoverageCache;
use known_records::KnownRecords;
use replacement::{DayCoverage, ReplacementRecord};
use std::future::pending;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use tokio::sync::{Mutex, watch};

/// Status of a commit that this process wrote.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CommitStatus {
    /// The commit is in effect: its blocks are part of history.
    Effective,
    /// The commit has no effect, because commits up to its number were replaced. Its blocks are part of history if the
    /// day's coverage includes them. Commit the other blocks again.
    Replaced,
}

/// View of all that is committed. Share it in an `Arc`.
#[derive(Debug)]
pub struct Catalog {
    store: Store,
    settings: CatalogSettings,
    current: watch::Sender<Arc<History>>,
    /// Serializes refreshes.
    refreshing: Mutex<()>,
    /// Number of refreshes that have begun.
    begun: AtomicU64,
    /// Number of the last successful refresh.
    succeeded: AtomicU64,
    coverages: CoverageCache,
}

impl Catalog {
    /// Reads all commits and replacements.
    ///
    /// # Errors
    /// If the store cannot be read for longer than [`CatalogSettings::give_up`].
    pub async fn load(store: Store, settings: CatalogSettings) -> Result<Self, CatalogError> {
        let (current, _) = watch::channel(Arc::default());
        let catalog = Self {
            store,
            settings,
            current,
            refreshing: Mutex::new(()),
            begun: AtomicU64::new(0),
            succeeded: AtomicU64::new(0),
            coverages: CoverageCache::new(),
        };
        catalog.refresh(RefreshScope::All).await?;
        Ok(catalog)
    }

    /// Returns the newest known history.
    pub fn current(&self) -> Arc<History> {
        Arc::clone(&self.current.borrow())
    }

    /// Subscribes to changes of the history.
    pub fn watch(&self) -> watch::Receiver<Arc<History>> {
        self.current.subscribe()
    }

    /// Adds a commit that this process wrote or found.
    pub fn note_commit(&self, record: Arc<CommitRecord>) {
        self.publish(|history| history.with_commit(record));
    }

    /// Adds a replacement that this process wrote or found.
    pub fn note_replacement(&self, record: &ReplacementRecord) {
        self.publish(|history| history.with_replacement(record));
    }

    /// Reports records as damage that this store had before and that are gone.
    pub fn expect(&self, records: &KnownRecords) {
        self.publish(|history| history.with_known(records));
    }

    /// Reads new commits and replacements of all members, and retries unreadable ones.
    ///
    /// Lists the commits of the scope and all replacements, and reads only unknown ones.
    ///
    /// # Errors
    /// If the store cannot be read for longer than [`CatalogSettings::give_up`]. The current history stays.
    pub async fn refresh(&self, scope: RefreshScope<'_>) -> Result<(), CatalogError> {
        let _one_at_a_time = self.refreshing.lock().await;
        self.refresh_alone(scope).await
    }

    /// Reads new replacements. Concurrent callers share one refresh.
    async fn refresh_replacements(&self) -> Result<(), CatalogError> {
        let begun = self.begun.load(Ordering::SeqCst);
        let _one_at_a_time = self.refreshing.lock().await;
        if self.succeeded.load(Ordering::SeqCst) > begun {
            // Another caller's refresh began after this call.
            return Ok(());
        }
        self.refresh_alone(RefreshScope::Days(&[])).await
    }

    /// Refreshes while no other refresh runs. Each refresh includes all replacements.
    async fn refresh_alone(&self, scope: RefreshScope<'_>) -> Result<(), CatalogError> {
        let number = self.begun.fetch_add(1, Ordering::SeqCst) + 1;
        let before = self.current();
        let changes = refresh::RefreshPass::new(&self.store, &self.settings, before).run(scope).await?;
        self.publish(|history| changes.apply(history));
        self.succeeded.store(number, Ordering::SeqCst);
        Ok(())
    }

    /// Reads a commit back from the store and adds it to the history. Fails if the store does not have the commit: the
    /// store may have been unmounted when the commit was written, and the commit is in the empty mount point.
    ///
    /// # Errors
    /// As [`refresh`](Self::refresh).
    pub async fn read_back(&self, record: &Arc<CommitRecord>) -> Result<(), CatalogError> {
        let path = record.path().to_string();
        let day = DayStart::of(record.bucket());
        // The order matters: an object that is read after the check is in the expected store.
        let fetch = || async {
            self.store.check_identity().await?;
            self.store.get(&path).await
        };
        let stored = retry(&self.retry(day), pending(), fetch).await?;
        match CommitRecord::decode(record.bucket(), record.number(), &stored) {
            Ok(stored) if stored == **record => {
                self.note_commit(Arc::clone(record));
                Ok(())
            }
            _ => Err(CatalogError::OtherCommit { path }),
        }
    }

    /// Returns whether a commit of this process is in effect. Trim no journal for a commit before this confirms it.
    ///
    /// A writer that does not know the latest replacement may write a commit under a number that was replaced and deleted.
    /// No member counts such a commit.
    ///
    /// # Errors
    /// As [`read_back`](Self::read_back).
    pub async fn confirm(&self, record: &Arc<CommitRecord>) -> Result<CommitStatus, CatalogError> {
        self.read_back(record).await?;
        // Replacements alone decide. A list of the day's commits would take longer with each of them.
        self.refresh_replacements().await?;
        let through = self.current().bucket(record.bucket()).through;
        Ok(if record.number() > through { CommitStatus::Effective } else { CommitStatus::Replaced })
    }

    /// Returns the coverage of a day's replaced commits; `None` if none are replaced. Caches the last [`DAY_COVERAGES`]
    /// days.
    ///
    /// # Errors
    /// See [`CoverageError`].
    pub async fn day_coverage(&self, day: DayStart) -> Result<Option<Arc<DayCoverage>>, CoverageError> {
        match self.coverages.read(&self.store, self.retry(day), &self.current(), day).await {
            Err(error) if error.is_not_found() => {
                // Most likely, another replacement took its place and the object was deleted.
                self.refresh(RefreshScope::Days(&[day])).await?;
                self.coverages.read(&self.store, self.retry(day), &self.current(), day).await
            }
            other => other,
        }
    }

    fn retry(&self, day: DayStart) -> RetryPolicy {
        let seed = self.settings.seed ^ u64::from(day.as_unix_seconds());
        RetryPolicy { backoff: self.settings.backoff, give_up: Some(self.settings.give_up), seed }
    }

    fn publish(&self, change: impl FnOnce(History) -> History) {
        self.current.send_if_modified(|current| {
            let changed = change(History::clone(current));
            let differs = !changed.is_shared_with(current);
            if differs {
                *current = Arc::new(changed);
            }
            differs
        });
    }
}
