//! Opens the journal and the store of a starting node.

use super::{NodeParts, StartError};
use crate::committed::history::{HistoryParts, NodeHistory};
use crate::config::NodeConfig;
use crate::ingest::acceptance::Acceptance;
use crate::metrics::NodeMeter;
use crate::replication::completeness::Completeness;
use crate::replication::peers::store_discovery::StoreDiscovery;
use std::sync::Arc;
use std::time::Duration;
use tidemark_history::imported_logs::StateCopies;
use tidemark_history::reader::{Reader, ReaderConfig};
use tidemark_history::rules::{StoreRules, kept_so_far};
use tidemark_history::store::known_store::KnownStoreFile;
use tidemark_history::store::retry::{Backoff, RetryError, RetryPolicy, writer_seed};
use tidemark_history::store::{Store, StoreLocation};
use tidemark_journal::{Damage, Journal, JournalConfig, Recovered};
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::time::EventTime;
use tidemark_refused::{Keeper, StoreConfig};
use tokio_util::sync::CancellationToken;

/// Backoff of reads for a query, which waits for them.
const READ_BACKOFF: Backoff = Backoff { first: Duration::from_millis(20), most: Duration::from_millis(500) };
/// Time for which the node waits for its store before it starts without it.
const CONNECT_WITHIN: Duration = Duration::from_secs(5);
/// Number of files of a journal that has reached its limit, unless they would be smaller than [`MIN_FILE_BYTES`].
const FILES_OF_JOURNAL: u64 = 16;
const MIN_FILE_BYTES: u64 = 64 << 10;
/// Additional time if the store answers, but has many commits to load.
const LOAD_WITHIN: Duration = Duration::from_secs(25);

/// Everything that a node has on its disk and in the store.
pub(super) struct Storage {
    pub(super) journal: Journal,
    pub(super) acceptance: Arc<Acceptance>,
    pub(super) completeness: Arc<Completeness>,
    pub(super) refused: Option<Arc<Keeper>>,
    pub(super) log_copies: Arc<StateCopies>,
    pub(super) history: Arc<NodeHistory>,
    /// History outlives the services: closed buckets are flushed after the last stream has ended.
    pub(super) history_stop: CancellationToken,
    pub(super) meter: NodeMeter,
    /// True if the node has never seen a store.
    is_new: bool,
}

impl Storage {
    /// Reads the journal, and prepares history without waiting for the store. Takes both out of `parts`, if they are open already.
    pub(super) async fn open(config: &NodeConfig, parts: &mut NodeParts) -> Result<Self, StartError> {
        let meter = parts.metrics.of_node(&config.id);
        // This comes before the journal is created: a folder with a journal was used by a node.
        let was_used = config.data.join("journal").exists();
        let known_store = KnownStoreFile::open(config.data.clone(), was_used, config.forget_store)?;
        let (refused, (journal, recovered)) = match parts.journal.take() {
            // A simulation has no files for refused events.
            Some(opened) => (None, opened),
            None => {
                let clock = Arc::clone(&parts.clock);
                let limits = StoreConfig { space_bytes: config.refused_space, keep: config.refused_keep };
                let refused = Keeper::new(config.id.clone(), &config.data, limits, clock);
                (refused.map(Arc::new), open_journal(config).await?)
            }
        };
        log_recovery(&config.id, &recovered, &meter);
        let acceptance = open_acceptance(config, was_used, parts.clock.now()).await;
        let completeness =
            open_completeness(config, &journal, recovered.damaged, &acceptance, parts.clock.now()).await;
        let is_new = known_store.expected().is_none();
        let history_stop = CancellationToken::new();
        let history = open_history(
            config,
            parts.store.take(),
            known_store,
            &journal,
            parts.seed,
            &meter,
            &history_stop,
        );
        let history = Arc::new(history.await?);
        let folder = config.data.join("imported-logs");
        let location = StoreLocation::Folder(folder.clone());
        let log_copies =
            Arc::new(StateCopies::open(folder).map_err(|error| StartError::Store { location, error })?);
        Ok(Self {
            journal,
            acceptance,
            completeness,
            refused,
            log_copies,
            history,
            history_stop,
            meter,
            is_new,
        })
    }

    /// Waits for the store, and joins the cluster.
    pub(super) async fn connect(
        &self,
        config: &NodeConfig,
        parts: &NodeParts,
        stop: &CancellationToken,
    ) -> Result<(), StartError> {
        let membership = &parts.membership;
        // A new node joins at once, because it asks the others for their store. Any other node joins when it can accept blocks.
        if self.is_new {
            membership.begin();
        }
        let connect = Arc::clone(&parts.connect);
        let peers =
            StoreDiscovery::new(config.id.clone(), membership.view(), membership.expects_others(), connect);
        let now = parts.clock.now();
        let repeated_since = now.minus(self.acceptance.rules().times_since(now).dedup_window());
        connect_store(&self.history, peers, repeated_since, stop).await?;
        membership.begin();
        Ok(())
    }

    /// Asks the store which default names are the user's, and logs them. Without an answer, the settings decide until the next start.
    pub(super) async fn decide_own_names(&self, config: &mut NodeConfig) {
        let deciding = tidemark_history::rules::decide_own_names(self.history.store(), &config.schema);
        let decided = tokio::time::timeout(CONNECT_WITHIN, deciding).await;
        if let Ok(Ok(schema)) = decided {
            config.schema = schema;
        }
        let names = config.schema.own_defaults().join(",");
        if !names.is_empty() {
            let remedy = "to let edges fill one, write default.NAME in --dimensions, or remove it from --add-dimensions: docs/schema.md";
            tracing::warn!(%names, remedy, "your dimensions replace defaults of their names");
        }
    }

    /// Takes from the store what the settings leave open about retention. Without an answer, maintenance asks before it deletes anything.
    pub(super) async fn complete_retention(&self, config: &mut NodeConfig) {
        let Some(history) = self.history.catalog().map(|catalog| catalog.current()) else { return };
        let reading = tokio::time::timeout(CONNECT_WITHIN, kept_so_far(self.history.store(), &history));
        let Ok(Ok(kept)) = reading.await else { return };
        let own = StoreRules { old_events: std::mem::take(&mut config.old_events), ..StoreRules::default() };
        let StoreRules { old_events, retention, .. } = own.completed(config.retention, &kept);
        if retention != config.retention.or_default() {
            tracing::info!(
                ?retention,
                "the store keeps more than the defaults, until a setting says otherwise"
            );
        }
        config.old_events = old_events;
        config.retention = retention.into();
    }
}

async fn open_acceptance(config: &NodeConfig, was_used: bool, now: EventTime) -> Arc<Acceptance> {
    let config = config.clone();
    Arc::new(tidemark_server::work::run(move || Acceptance::open(&config, was_used, now)).await)
}

async fn open_completeness(
    config: &NodeConfig,
    journal: &Journal,
    damaged: Vec<Damage>,
    acceptance: &Acceptance,
    now: EventTime,
) -> Arc<Completeness> {
    let data = config.data.clone();
    let id = config.id.clone();
    let rules = acceptance.rules();
    let oldest = journal.buckets().first().map(|(bucket, ..)| *bucket);
    let open = move || Completeness::open(&data, &id, &damaged, oldest, &rules, now);
    Arc::new(tidemark_server::work::run(open).await)
}

async fn open_journal(config: &NodeConfig) -> Result<(Journal, Recovered), StartError> {
    let defaults = JournalConfig::new(config.data.join("journal"));
    // A commit frees space once it covers all blocks of a file. So a small journal has small files.
    let file_bytes = config.journal_limit_bytes.map_or(u64::MAX, |limit| limit / FILES_OF_JOURNAL);
    let settings = JournalConfig {
        sync: config.sync,
        limit_bytes: config.journal_limit_bytes,
        segment_bytes: file_bytes.clamp(MIN_FILE_BYTES, defaults.segment_bytes),
        ..defaults
    };
    let shards = config.shards;
    Ok(tidemark_server::work::run(move || Journal::open(settings, shards)).await?)
}

fn log_recovery(node: &NodeId, recovered: &Recovered, meter: &NodeMeter) {
    for cut in &recovered.cut {
        tracing::warn!(file = %cut.file.display(), bytes = cut.bytes, "truncated an unacknowledged write of the journal");
    }
    for damage in &recovered.damaged {
        // The number of lost blocks is unknown: at least one.
        meter.journal_blocks_lost.inc();
        tracing::error!(file = %damage.file.display(), offset = damage.offset, bytes = damage.bytes, "journal has damaged bytes; their blocks are lost");
    }
    tracing::info!(%node, blocks = recovered.blocks, bytes = recovered.bytes, took = ?recovered.took, "opened the journal");
}

async fn open_history(
    config: &NodeConfig,
    store: Option<Store>,
    known_store: KnownStoreFile,
    journal: &Journal,
    seed: u64,
    meter: &NodeMeter,
    stop: &CancellationToken,
) -> Result<NodeHistory, StartError> {
    let location = config.store_location();
    let is_distant = location.is_distant();
    let store = match store {
        Some(store) => store,
        None => Store::attach(&location).map_err(|error| StartError::Store { location, error })?,
    };
    let reader = Reader::open(
        store.clone(),
        ReaderConfig {
            disk_dir: is_distant.then(|| config.data.join("cache")),
            disk_bytes: config.cache_disk_bytes,
            memory_bytes: config.cache_memory_bytes,
            shards: config.shards,
            retry: RetryPolicy { backoff: READ_BACKOFF, give_up: Some(config.query_timeout), seed },
        },
    )
    .await;
    Ok(NodeHistory::new(HistoryParts {
        store,
        known_store,
        journal: journal.clone(),
        shards: config.shards,
        reader,
        seed: writer_seed(seed, &config.id),
        metrics: meter.clone(),
        shutdown: stop.clone(),
    }))
}

/// Connects to the store. After a timeout this continues in the background: a node accepts events without its store.
async fn connect_store(
    history: &Arc<NodeHistory>,
    peers: StoreDiscovery,
    repeated_since: EventTime,
    stop: &CancellationToken,
) -> Result<(), StartError> {
    let stop = stop.clone();
    let mut connecting = Box::pin({
        let history = Arc::clone(history);
        async move { history.connect(&peers, repeated_since).await }
    });
    let mut connected = tokio::time::timeout(CONNECT_WITHIN, &mut connecting).await;
    if connected.is_err() && history.is_loading() {
        connected = tokio::time::timeout(LOAD_WITHIN, &mut connecting).await;
    }
    match connected {
        Ok(Err(RetryError::Failed(refused))) => return Err(refused.into()),
        Ok(_) => return Ok(()),
        Err(_) if history.is_loading() => {
            tracing::warn!("starting before history is loaded");
        }
        Err(_) => {
            if history.outage().is_none() {
                history.note_store_failure(&format!("no answer within {CONNECT_WITHIN:?}"));
            }
            tracing::warn!("starting without the store");
        }
    }
    tokio::spawn(async move {
        match connecting.await {
            Ok(()) => {}
            Err(RetryError::Failed(refused)) => {
                tracing::error!(error = %refused, "stopping: the store must not be used");
                stop.cancel();
            }
            Err(error) => tracing::info!(%error, "stopped connecting to the store"),
        }
    });
    Ok(())
}
