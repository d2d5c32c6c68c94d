//! Access to history: the known commits, and the store that has them.
//!
//! A node starts even if its store does not answer. It accepts events, keeps them in its journal, and reports in each answer that history
//! cannot be read.

mod coverage;
mod follow;
mod sites;

use crate::committed::commit_snapshot::{CommitSnapshot, UnloadedDay};
use crate::committed::committed_blocks::CommittedBlocks;
use crate::committed::hand_over::HandOver;
use crate::metrics::NodeMeter;
use crate::replication::peers::store_discovery::StoreDiscovery;
use parking_lot::{Mutex, MutexGuard};
use sites::UnlistedSites;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tidemark_history::catalog::commit::{CommitError, CommitOutcome, commit};
use tidemark_history::catalog::known_records::KnownRecords;
use tidemark_history::catalog::{
    Catalog, CatalogError, CatalogSettings, CommitStatus, CoverageError, RefreshScope,
};
use tidemark_history::day::DayStart;
use tidemark_history::jobs::JobError;
use tidemark_history::reader::Reader;
pub(crate) use tidemark_history::store::join::JoinError as StoreRefused;
use tidemark_history::store::join::join;
use tidemark_history::store::known_store::{KnownStore, KnownStoreFile};
use tidemark_history::store::probe::store_facts;
use tidemark_history::store::retry::{Backoff, RetryError, RetryPolicy, Retryable, SplitMix64, retry};
use tidemark_history::store::{Store, StoreError, StoreIdentity};
use tidemark_journal::Journal;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_proto::v1;
use tokio::sync::{Notify, watch};
use tokio::time::{Instant, timeout_at};
use tokio_util::sync::CancellationToken;

/// Time for which queries wait for a replacement that another node has read.
const REPLACEMENT_PATIENCE: Duration = Duration::from_millis(500);
/// Shortest pause between two writes of the known records, and the pause as a multiple of the time that a write takes.
const MIN_SAVE_PAUSE: Duration = Duration::from_millis(500);
const SAVE_PAUSE_FACTOR: u32 = 50;
/// Backoff of retries. A node has a few requests in progress at a time, so short delays are no load for a store in trouble. Senders may
/// wait for the first commit after an outage.
const BACKOFF: Backoff = Backoff { first: Duration::from_millis(100), most: Duration::from_secs(2) };
/// Time after which a flush starts again, with new names. What it has uploaded becomes garbage.
const GIVE_UP: Duration = Duration::from_secs(3600);

/// Reason why history cannot be read or written. No data is lost.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HistoryError {
    /// The commits have not been loaded since the node started.
    #[error("history cannot be read yet: the store has not answered since the node started")]
    NotLoaded,
    /// Try again.
    #[error("the known commits have changed, or are not the newest ones")]
    Outdated,
    #[error(transparent)]
    Store(#[from] RetryError<StoreError>),
    #[error(transparent)]
    Commit(#[from] RetryError<CommitError>),
    #[error(transparent)]
    Catalog(#[from] CatalogError),
    #[error(transparent)]
    Coverage(#[from] CoverageError),
    #[error("cannot restore the coverage of a day: {0}")]
    Restore(Box<JobError>),
}

impl From<UnloadedDay> for HistoryError {
    /// The day was replaced after its coverage was loaded.
    fn from(_: UnloadedDay) -> Self {
        Self::Outdated
    }
}

#[derive(Clone, Debug)]
pub(crate) struct StoreOutage {
    /// Last error.
    pub(crate) error: String,
    pub(crate) since: Instant,
}

/// History as this node sees it.
#[derive(Debug)]
pub(crate) struct NodeHistory {
    store: Store,
    known_store: Arc<KnownStoreFile>,
    /// Records in the data folder.
    saved_records: Arc<Mutex<KnownRecords>>,
    shards: ShardCount,
    pub(crate) reader: Reader,
    catalog: OnceLock<Arc<Catalog>>,
    pub(crate) hand_over: HandOver,
    pub(crate) committed_blocks: Arc<CommittedBlocks>,
    /// Tells the days whose coverage must stay loaded.
    journal: Journal,
    seed: u64,
    attempts: AtomicU64,
    outage: Mutex<Option<StoreOutage>>,
    /// True once the node has joined the store.
    joined: AtomicBool,
    identity: OnceLock<StoreIdentity>,
    /// Name of the store in the known records.
    timeline: OnceLock<StoreIdentity>,
    /// Times whose events a restore may have lost.
    pub(crate) lost: OnceLock<Vec<Range<EventTime>>>,
    unlisted_sites: Mutex<UnlistedSites>,
    /// Newest replacement that queries have missed, and the end of their wait.
    missed_replacement: Mutex<(u64, Instant)>,
    /// Earliest time of the next attempt to restore the coverage of a day. Locked during an attempt.
    restore_again_at: tokio::sync::Mutex<BTreeMap<DayStart, Instant>>,
    look_now: Notify,
    metrics: NodeMeter,
    shutdown: CancellationToken,
}

pub(crate) struct HistoryParts {
    pub(crate) store: Store,
    pub(crate) known_store: KnownStoreFile,
    pub(crate) journal: Journal,
    pub(crate) shards: ShardCount,
    pub(crate) reader: Reader,
    pub(crate) seed: u64,
    pub(crate) metrics: NodeMeter,
    pub(crate) shutdown: CancellationToken,
}

impl NodeHistory {
    pub(crate) fn new(parts: HistoryParts) -> Self {
        let HistoryParts { store, known_store, journal, shards, reader, seed, metrics, shutdown } = parts;
        let catalog = OnceLock::new();
        let attempts = AtomicU64::new(0);
        let outage = Mutex::default();
        let joined = AtomicBool::new(false);
        let known_store = Arc::new(known_store);
        Self {
            store,
            known_store,
            saved_records: Arc::default(),
            shards,
            reader,
            catalog,
            hand_over: HandOver::default(),
            committed_blocks: Arc::new(CommittedBlocks::new(shards)),
            journal,
            seed,
            attempts,
            outage,
            joined,
            identity: OnceLock::new(),
            timeline: OnceLock::new(),
            lost: OnceLock::new(),
            unlisted_sites: Mutex::default(),
            missed_replacement: Mutex::new((0, Instant::now())),
            restore_again_at: tokio::sync::Mutex::default(),
            look_now: Notify::new(),
            metrics,
            shutdown,
        }
    }

    /// Returns the known commits.
    pub(crate) fn committed(&self) -> Arc<CommitSnapshot> {
        self.hand_over.current()
    }

    /// Returns the known commits, including all that shards have handed over so far.
    pub(crate) async fn committed_after_hand_over(&self) -> Arc<CommitSnapshot> {
        let _pause = self.hand_over.pause().await;
        self.committed()
    }

    pub(crate) fn watch(&self) -> watch::Receiver<Arc<CommitSnapshot>> {
        self.hand_over.watch()
    }

    /// Returns the catalog, for changes of history; `None` until the store has answered.
    pub(crate) fn catalog(&self) -> Option<&Arc<Catalog>> {
        self.catalog.get()
    }

    pub(crate) fn store(&self) -> &Store {
        &self.store
    }

    pub(crate) fn outage(&self) -> Option<StoreOutage> {
        self.lock_outage().clone()
    }

    fn lock_outage(&self) -> MutexGuard<'_, Option<StoreOutage>> {
        self.outage.lock()
    }

    /// Ends an outage. Logged once per outage.
    fn note_store_up(&self) {
        if let Some(outage) = self.lock_outage().take() {
            tracing::info!(outage = ?outage.since.elapsed(), "the store answers again");
        }
    }

    /// Records a failed request. Logged once per outage, because there are many retries.
    pub(crate) fn note_store_failure(&self, error: &dyn std::fmt::Display) {
        self.metrics.store_failures.inc();
        let error = error.to_string();
        match &mut *self.lock_outage() {
            Some(outage) => outage.error = error,
            outage @ None => {
                tracing::warn!(error = error, "the store does not answer; events stay journaled");
                *outage = Some(StoreOutage { error, since: Instant::now() });
            }
        }
    }

    /// Records a failed request of a flush. The flusher counts failures that are not retried here.
    fn note_flush_failure(&self, error: &impl Retryable) {
        self.note_store_failure(error);
        if error.retry_may_help() {
            self.metrics.flush_failures.inc();
        }
    }

    /// Returns a random number that no other attempt uses.
    pub(crate) fn new_attempt(&self) -> u64 {
        let attempts = self.attempts.fetch_add(1, Ordering::Relaxed);
        SplitMix64::new(self.seed ^ attempts.wrapping_mul(0x9E37_79B9_7F4A_7C15)).next()
    }

    /// Returns whether the store answers, and the commits are still being loaded.
    pub(crate) fn is_loading(&self) -> bool {
        self.joined.load(Ordering::Relaxed) && !self.committed().is_loaded() && self.outage().is_none()
    }

    /// Joins the store and loads the commits, with the blocks of days that were compacted since `repeated_since`. Takes as long as necessary.
    ///
    /// # Errors
    /// If the store must not be used, or the node stops.
    pub(crate) async fn connect(
        &self,
        peers: &StoreDiscovery,
        repeated_since: EventTime,
    ) -> Result<(), RetryError<StoreRefused>> {
        let unique = self.new_attempt();
        let settings = RetryPolicy { give_up: None, ..self.retry() };
        let (identity, facts) = retry(&settings, self.shutdown.clone().cancelled_owned(), || async {
            let expected = match self.known_store.expected() {
                // A new node asks the others for the cluster's store.
                None => peers.identity(self.known_store.forgotten()).await,
                remembered => remembered,
            };
            let joining = async {
                let identity = join(&self.store, self.shards, expected, unique).await?;
                Ok((identity, store_facts(&self.store).await?))
            };
            let joined: Result<_, StoreRefused> = joining.await;
            // The caller reports a store that must not be used.
            joined.inspect_err(|error| {
                if error.retry_may_help() {
                    self.note_store_failure(error)
                }
            })
        })
        .await?;
        let timeline = facts.timeline(identity);
        let _ = self.timeline.set(timeline);
        let _ = self.lost.set(facts.lost);
        self.remember_store(identity).await;
        self.joined.store(true, Ordering::Relaxed);
        self.note_store_up();
        let catalog =
            self.shutdown.run_until_cancelled(self.load_catalog()).await.ok_or(RetryError::Cancelled)?;
        catalog.expect(&self.read_known_records(timeline).await);
        for damage in catalog.current().damaged() {
            tracing::error!(%damage, "history is damaged");
        }
        let _ = self.catalog.set(catalog);
        self.note_store_up();
        self.publish().await;
        let loading = self.load_recent_days(repeated_since);
        self.shutdown.run_until_cancelled(loading).await.ok_or(RetryError::Cancelled)?;
        self.hand_over.apply_commits(|committed| Some(committed.loaded())).await;
        Ok(())
    }

    /// Returns the identity of the cluster's store, once the node has joined it.
    pub(crate) fn identity(&self) -> Option<StoreIdentity> {
        self.identity.get().copied()
    }

    /// Returns a name that changes if the store is emptied or restored, once the node has joined it.
    pub(crate) fn timeline(&self) -> Option<StoreIdentity> {
        self.timeline.get().copied()
    }

    /// Saves the store's identity, so that the next start knows it.
    async fn remember_store(&self, identity: StoreIdentity) {
        let _ = self.identity.set(identity);
        let store = KnownStore { identity, location: self.store.to_string() };
        let known_store = Arc::clone(&self.known_store);
        if let Err(error) = tidemark_server::work::run(move || known_store.keep(&store)).await {
            // Not fatal, even with a full disk: only commits free space there.
            tracing::warn!(%error, "cannot remember the store's identity");
        }
    }

    /// Reads the records that this node knew before it stopped.
    async fn read_known_records(&self, timeline: StoreIdentity) -> KnownRecords {
        let data = self.known_store.data().to_owned();
        let records = tidemark_server::work::run(move || KnownRecords::read(&data, timeline)).await;
        records.unwrap_or_else(|error| {
            tracing::warn!(%error, "cannot check the newest commits");
            KnownRecords::default()
        })
    }

    /// Saves the known records after each change until the node stops, so that the next start notices lost ones.
    pub(crate) async fn follow_records(&self) {
        let mut changes = self.watch();
        changes.mark_changed();
        while changes.changed().await.is_ok() {
            let began = Instant::now();
            self.save_known_records().await;
            // An import of old logs has hundreds of thousands of buckets.
            let pause = (began.elapsed() * SAVE_PAUSE_FACTOR).max(MIN_SAVE_PAUSE);
            tokio::time::sleep(pause).await;
        }
    }

    pub(crate) async fn save_known_records(&self) {
        let committed = self.committed();
        let (Some(history), Some(&timeline)) = (committed.history().cloned(), self.timeline.get()) else {
            return;
        };
        let saved = Arc::clone(&self.saved_records);
        let data = self.known_store.data().to_owned();
        let save = move || {
            let mut saved = saved.lock();
            let records = KnownRecords::of(&history);
            if *saved != records {
                records.write(&data, timeline)?;
                *saved = records;
            }
            Ok::<_, std::io::Error>(())
        };
        if let Err(error) = tidemark_server::work::run(save).await {
            // Not fatal: the next start cannot notice the loss of the newest commits.
            tracing::debug!(%error, "cannot save the known records");
        }
    }

    /// Loads the catalog. Each object is retried for a while, and then the whole load.
    async fn load_catalog(&self) -> Arc<Catalog> {
        let mut random = SplitMix64::new(self.new_attempt());
        let mut new_attempt = 0_u32;
        loop {
            match Catalog::load(self.store.clone(), CatalogSettings::new(self.new_attempt())).await {
                Ok(catalog) => return Arc::new(catalog),
                Err(error) => self.note_store_failure(&error),
            }
            new_attempt = new_attempt.saturating_add(1);
            tokio::time::sleep(BACKOFF.delay(new_attempt, random.next_share())).await;
        }
    }

    /// Waits until these ranges have a replacement. Each number causes one look and one short wait, because the store may be down.
    pub(crate) async fn wait_for_replacement(&self, number: u64, ranges: &[(EventTime, EventTime)]) {
        let mut changes = self.watch();
        while self.newest_replacement(ranges) < number {
            let until = self.look_for_replacement(number);
            let Ok(Ok(())) = timeout_at(until, changes.changed()).await else { return };
        }
    }

    /// Returns the end of the wait for it.
    fn look_for_replacement(&self, number: u64) -> Instant {
        let mut missed = self.missed_replacement.lock();
        if missed.0 < number {
            *missed = (number, Instant::now() + REPLACEMENT_PATIENCE);
            self.look_now.notify_one();
        }
        missed.1
    }

    /// Returns the highest known number of a replacement in these ranges, or 0.
    pub(crate) fn newest_replacement(&self, ranges: &[(EventTime, EventTime)]) -> u64 {
        self.committed().history().map_or(0, |history| history.newest_replacement(ranges))
    }

    /// Looks for new commits. Returns whether all of them are known.
    async fn refresh(&self, catalog: &Catalog, scope: RefreshScope<'_>) -> bool {
        let looked = catalog.refresh(scope).await;
        match &looked {
            Ok(_) => self.note_store_up(),
            Err(error) => self.note_store_failure(error),
        }
        self.publish().await;
        looked.is_ok()
    }

    /// Looks for commits that other nodes made of these buckets.
    pub(crate) async fn refresh_buckets(&self, buckets: &[BucketStart]) {
        let days: BTreeSet<DayStart> = buckets.iter().copied().map(DayStart::of).collect();
        self.refresh_days(&Vec::from_iter(days)).await;
    }

    /// Returns whether all commits of these days are known.
    pub(crate) async fn refresh_days(&self, days: &[DayStart]) -> bool {
        let Some(catalog) = self.catalog.get() else { return false };
        self.refresh(catalog, RefreshScope::Days(days)).await
    }

    /// Looks for all commits up to now. Returns whether all of them are known, or none could be loaded since the start: answers report the
    /// latter.
    pub(crate) async fn refresh_all(&self) -> bool {
        let Some(catalog) = self.catalog.get() else { return true };
        self.refresh(catalog, RefreshScope::All).await
    }

    /// Publishes the current commits of the catalog.
    pub(crate) async fn publish(&self) {
        let Some(catalog) = self.catalog.get() else { return };
        let with_commits = |committed: &CommitSnapshot| {
            let next = committed.with_history(catalog.current());
            self.committed_blocks.add_commits(committed.history(), &next);
            Some(next)
        };
        self.hand_over.apply_commits(with_commits).await;
    }

    /// Writes an object under a unique name.
    pub(crate) async fn put(&self, path: &str, bytes: bytes::Bytes) -> Result<(), HistoryError> {
        let settings = self.retry();
        let put = retry(&settings, self.shutdown.clone().cancelled_owned(), || async {
            let put = self.store.put(path, bytes.clone()).await;
            put.inspect_err(|error| self.note_flush_failure(error))
        });
        put.await?;
        self.note_store_up();
        Ok(())
    }

    /// Commits uploaded segments. Returns once it is known which commit is valid.
    pub(crate) async fn commit(
        &self,
        number: u64,
        message: v1::Commit,
    ) -> Result<CommitOutcome, HistoryError> {
        let catalog = self.catalog.get().ok_or(HistoryError::NotLoaded)?;
        let settings = self.retry();
        let outcome = retry(&settings, self.shutdown.clone().cancelled_owned(), || async {
            let made = commit(&self.store, number, &message).await;
            made.inspect_err(|error| self.note_flush_failure(error))
        });
        let outcome = outcome.await?;
        self.note_store_up();
        match &outcome {
            CommitOutcome::Committed(record) => {
                if catalog.confirm(record).await? == CommitStatus::Replaced {
                    tracing::info!(path = %record.path(), "commit came after its bucket's replacement; repeating it");
                }
            }
            CommitOutcome::Taken(record) => catalog.read_back(record).await?,
        }
        self.publish().await;
        Ok(outcome)
    }

    fn retry(&self) -> RetryPolicy {
        RetryPolicy { backoff: BACKOFF, give_up: Some(GIVE_UP), seed: self.new_attempt() }
    }
}
