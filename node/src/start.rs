//! Starts and stops a node.
//!
//! Owns: the order of starting and stopping the parts of a node.
//! Does not own: the parts.

use crate::admission::Admission;
use crate::anti_entropy::{AntiEntropy, AntiEntropyParts};
use crate::background::{BackgroundTasks, TaskContext};
use crate::completeness::Completeness;
use crate::config::NodeConfig;
use crate::grpc::ingest::earlier_releases::EarlierReleases;
use crate::grpc::{Inner, Services};
use crate::history::{NodeHistory, StoreRefused};
use crate::http;
use crate::metrics::{NodeMeter, NodeMetrics};
use crate::peers::store_discovery::StoreDiscovery;
use crate::peers::{Peers, SendSettings};
use crate::planted::Planted;
use crate::quarantine::Quarantine;
use crate::query::QueryExecutor;
use crate::quotas::QuotaTracker;
use crate::refused_events::RefusedEvents;
use crate::router::Router;
use crate::routing::ShardRouting;
use crate::serve::{limits, open_port, routes, serve};
use crate::shard::{ShardResources, Supervisor};
use crate::startup_server::StartupServer;
use crate::stored_events::EventFinder;
use crate::unreadable::UnreadableBlocks;
use prometheus_client::registry::Registry;
use std::net::SocketAddr;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex};
use std::time::Duration;
use tidemark_history::known_store::{KnownStoreError, KnownStoreFile};
use tidemark_history::reader::{Reader, ReaderConfig};
use tidemark_history::retry::{Backoff, RetryError, RetryPolicy};
use tidemark_history::store::{Store, StoreLocation};
use tidemark_journal::{Damage, Journal, JournalConfig, Recovered};
use tidemark_membership::Membership;
use tidemark_model::cluster::member::{NodeId, View};
use tidemark_model::data::shard::{ScratchPool, ShardRules};
use tidemark_model::data::time::{Clock, EventTime};
use tidemark_server::access::Access;
use tidemark_server::link::Connect;
use tidemark_server::log_throttle::LogThrottle;
use tidemark_server::port::Port;
use tidemark_server::refused_events::RefusedEventTask;
use tidemark_server::telemetry::{ServerKind, Telemetry};
use tidemark_server::tls::MemberTls;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// Backoff of reads for a query, which waits for them.
const READ_BACKOFF: Backoff = Backoff { first: Duration::from_millis(20), most: Duration::from_millis(500) };
/// Time for flushing closed buckets when the node stops. Unflushed blocks stay in the journal.
const FLUSH_WITHIN: Duration = Duration::from_secs(10);
/// Time for which the node waits for its store before it starts without it.
const CONNECT_WITHIN: Duration = Duration::from_secs(5);
/// Number of files of a journal that has reached its limit, unless they would be smaller than [`MIN_FILE_BYTES`].
const FILES_OF_JOURNAL: u64 = 16;
const MIN_FILE_BYTES: u64 = 64 << 10;
/// Additional time if the store answers, but has many commits to load.
const LOAD_WITHIN: Duration = Duration::from_secs(25);

/// Dependencies of a node that are not settings.
pub struct NodeParts {
    /// Clock.
    pub clock: Arc<dyn Clock>,
    /// Metrics of the process.
    pub metrics: NodeMetrics,
    /// Metrics that `/metrics` shows.
    pub registry: Arc<Mutex<Registry>>,
    /// Counts calls, requests and connections.
    pub telemetry: Telemetry,
    /// Port to serve on. `Port::Address` uses the address of the settings.
    pub port: Port,
    /// Membership of the cluster. Its id is that of the node.
    pub membership: Membership,
    /// Opens connections to other nodes.
    pub connect: Arc<dyn Connect>,
    /// Access control for callers.
    pub access: Access,
    /// TLS of the port.
    pub tls: Option<MemberTls>,
    /// An open journal, for a simulation with its own disk. Otherwise the journal is opened in `data` of the settings.
    pub journal: Option<(Journal, Recovered)>,
    /// An open store, if several nodes of a process share one. Otherwise `store` of the settings is opened.
    pub store: Option<Store>,
    /// Random seed for unique segment names and for jitter. Each start needs another one.
    pub seed: u64,
    /// Returns the resident memory of the process, if the process runs this node only.
    pub resident_bytes: Option<fn() -> Option<u64>>,
    /// Defect that a simulation must find.
    pub planted: Planted,
}

/// Reason why a node does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Choose another address, or stop the program that uses it.
    #[error("cannot listen on {address}: {error}")]
    Listen {
        /// Address that is in use.
        address: SocketAddr,
        /// The operating system's error.
        error: std::io::Error,
    },
    /// Report this error.
    #[error("cannot start the shards: {0}")]
    Shards(#[from] ractor::SpawnErr),
    /// Check the folder, or use another one for each node.
    #[error(transparent)]
    Journal(#[from] tidemark_journal::OpenError),
    /// Correct `store`.
    #[error("cannot open the store {location}: {error}")]
    Store {
        /// Location of the store.
        location: StoreLocation,
        /// Error of the store.
        error: tidemark_history::store::OpenError,
    },
    /// Use another store.
    #[error(transparent)]
    Refused(#[from] StoreRefused),
    /// Correct the file that names the store of this node.
    #[error(transparent)]
    KnownStore(#[from] KnownStoreError),
    /// Report this error.
    #[error("cannot serve reflection: {0}")]
    Reflection(#[from] tonic_reflection::server::Error),
}

/// A running node.
#[derive(Debug)]
pub struct Node {
    id: NodeId,
    address: SocketAddr,
    view: watch::Receiver<Arc<View>>,
    serving: JoinHandle<()>,
    drain: CancellationToken,
    journal: Journal,
    #[cfg_attr(not(test), allow(dead_code, reason = "tests make shards fail through these"))]
    pub(crate) shards: Vec<crate::shard::ShardHandle>,
}

impl Node {
    /// Starts a node. It serves until `shutdown` or a drain. Then it hands over its uncommitted blocks, leaves the cluster, and stops.
    ///
    /// # Errors
    /// If it cannot start. No part of it keeps running.
    pub async fn start(
        config: NodeConfig,
        parts: NodeParts,
        shutdown: CancellationToken,
    ) -> Result<Self, StartError> {
        let listen_error = |error| StartError::Listen { address: config.listen, error };
        let (port, address) = open_port(parts.port).await.map_err(listen_error)?;
        let startup = StartupServer::serve(&port, limits(config.max_connections), parts.tls.clone());
        let startup = startup.map_err(listen_error)?;
        startup.enter("reading the journal");
        let meter = parts.metrics.of_node(&config.id);
        // This comes before the journal is created: a folder with a journal was used by a node.
        let was_used = config.data.join("journal").exists();
        let earlier_releases = EarlierReleases::of(&config.data, was_used, parts.clock.now())?;
        let known_store = KnownStoreFile::open(config.data.clone(), was_used, config.forget_store)?;
        // A simulation has no files for them.
        let refused = match parts.journal {
            Some(_) => None,
            None => {
                let id = config.id.clone();
                let clock = Arc::clone(&parts.clock);
                RefusedEvents::new(id, &config.data, config.refused_events, clock).map(Arc::new)
            }
        };
        let (journal, recovered) = match parts.journal {
            Some(opened) => opened,
            None => open_journal(&config).await?,
        };
        log_recovery(&config.id, &recovered, &meter);
        let completeness = open_completeness(&config, &journal, recovered.damaged, parts.clock.now()).await;
        let stop = CancellationToken::new();
        // History outlives the services: closed buckets are flushed after the last stream has ended.
        let history_stop = CancellationToken::new();
        // A new node joins at once, because it asks the others for their store. Any other node joins when it can accept blocks.
        let is_new = known_store.expected().is_none();
        let history = open_history(&config, parts.store, known_store, parts.seed, &meter, &history_stop)
            .await
            .map(Arc::new)?;
        let view = parts.membership.view();
        let expects_others = parts.membership.expects_others();
        if is_new {
            parts.membership.begin();
        }
        startup.enter("waiting for the store");
        let peers =
            StoreDiscovery::new(config.id.clone(), view.clone(), expects_others, Arc::clone(&parts.connect));
        connect_store(&history, peers, &config, parts.clock.now(), &stop).await?;
        parts.membership.begin();

        let first = Arc::clone(&view.borrow());
        let routing =
            ShardRouting::of(config.id.clone(), first, expects_others, config.shards, config.replication);
        let routing = watch::Sender::new(Arc::new(routing));
        let threads = std::thread::available_parallelism().map_or(1, usize::from);
        let resources = Arc::new(ShardResources {
            scratch_pool: ScratchPool::for_threads(threads),
            rules: ShardRules {
                schema: Arc::clone(&config.schema),
                shards: config.shards,
                times: config.times,
                dimension_values: config.dimension_values.max(1),
            },
            quarantines: config.shards.shards().map(|_| Quarantine::default()).collect(),
            journal,
            committed: history.watch(),

            routing: routing.subscribe(),
            planted: parts.planted,
            rebuild_slots: Semaphore::new(threads),
            unreadable: UnreadableBlocks::default(),
            unreadable_log: LogThrottle::default(),
            rebuild_log: LogThrottle::default(),
            changes: Arc::default(),
            metrics: meter.clone(),
        });
        // Actors for all shards, even if others own them: an actor without blocks costs little, and owners change.
        let all = config.shards.shards().collect();
        let (supervisor, shards) =
            Supervisor::start(all, Arc::clone(&resources), Arc::clone(&parts.clock)).await?;
        history.hand_over.attach(shards.clone());
        let settings =
            SendSettings { shards: config.shards, timeout: config.forward_timeout, bytes: config.peer_bytes };
        let peers = Arc::new(Peers::new(
            settings,
            parts.telemetry.connect(ServerKind::node, parts.connect),
            meter.clone(),
        ));
        let router = Arc::new(Router {
            shards: config.shards,
            routing: routing.subscribe(),
            local_shards: shards.clone(),
            journal: resources.journal.clone(),
            peers: Arc::clone(&peers),
            min_owners: config.min_owners,
            timeout: config.forward_timeout,
            metrics: meter.clone(),
            planted: parts.planted,
        });
        let anti_entropy = Arc::new(AntiEntropy::new(AntiEntropyParts {
            shards: config.shards,
            replication: config.replication,
            membership: parts.membership,
            routing,
            resources: Arc::clone(&resources),
            local_shards: shards.clone(),
            peers: Arc::clone(&peers),
            router: Arc::clone(&router),
            history: Arc::clone(&history),
            completeness: Arc::clone(&completeness),
            clock: Arc::clone(&parts.clock),
            check_every: config.check_every,
            meter: meter.clone(),
            planted: parts.planted,
        }));
        anti_entropy.apply_view(Arc::clone(&view.borrow()));
        let view_follower = tokio::spawn(Arc::clone(&anti_entropy).follow_views(history_stop.clone()));
        tokio::spawn(Arc::clone(&resources.changes).run(
            history.watch(),
            resources.routing.clone(),
            stop.clone(),
        ));

        let admission = Arc::new(Admission::new(config.in_flight_bytes, config.memory_budget_bytes));
        let quotas = Arc::new(QuotaTracker::new(config.site_quotas.clone()));
        let drain = shutdown.child_token();
        let recovered = Arc::new(AtomicBool::new(false));
        let services = Services::new(Inner {
            id: config.id.clone(),
            view: view.clone(),
            router,
            peers,
            anti_entropy: Arc::clone(&anti_entropy),
            admission: Arc::clone(&admission),
            quotas: Arc::clone(&quotas),
            queries: QueryExecutor::new(
                config.max_queries.get(),
                config.query_timeout,
                meter.clone(),
                Arc::clone(&history),
                Arc::clone(&resources),
                parts.clock.now(),
            ),
            events: EventFinder::new(
                Arc::clone(&history),
                Arc::clone(&resources),
                config.destinations.clone(),
            ),
            resources: Arc::clone(&resources),
            history: Arc::clone(&history),
            replication: config.replication,
            completeness,
            recovered: Arc::clone(&recovered),
            rules: resources.rules.clone(),
            keep_params: config.keep_params.clone(),
            earlier_releases,
            clock: Arc::clone(&parts.clock),
            metrics: meter.clone(),
            timeout: config.query_timeout,
            overloaded: LogThrottle::default(),
            ignored_names: LogThrottle::default(),
            refused: refused.clone(),
            shutdown: stop.clone(),
            drain: drain.clone(),
        });
        let pages = http::Pages {
            registry: parts.registry,
            shards: shards.clone(),
            recovered: Arc::clone(&recovered),
            drain: drain.clone(),
            routing: resources.routing.clone(),
        };
        let telemetry = parts.telemetry;
        let grpc = routes(services).await?.into_axum_router();
        // Outside of the access control, so that refused calls are counted as well.
        let grpc = telemetry.grpc(ServerKind::node, parts.access.guard(grpc));
        let routes = telemetry.http(ServerKind::node, pages.add_to(grpc, &parts.access));
        tracing::info!(node = %config.id, %address, shards = config.shards.get(), "the node serves");
        startup.finish().await;
        let id = config.id.clone();
        let drain_timeout = config.drain_timeout;
        let limits = limits(config.max_connections);
        let journal = resources.journal.clone();
        let context = TaskContext {
            config,
            clock: parts.clock,
            resources,
            shards: shards.clone(),
            anti_entropy: Arc::clone(&anti_entropy),
            history,
            admission,
            quotas,
            resident_bytes: parts.resident_bytes,
            meter,
        };
        let serving = tokio::spawn({
            let drain = drain.clone();
            async move {
                let tasks = BackgroundTasks::start(&context, recovered, &stop);
                let writing =
                    refused.map(|refused| RefusedEventTask::start(async move |stop| refused.run(stop).await));
                let leaving = async {
                    tokio::select! {
                        biased;
                        // The node has stopped serving already, so it cannot hand over.
                        () = stop.cancelled() => return,
                        () = drain.cancelled() => {}
                    }
                    anti_entropy.leave(drain_timeout).await;
                    stop.cancel();
                };
                let serving = async {
                    serve(port, routes, limits, (telemetry, parts.tls), stop.clone()).await;
                    stop.cancel();
                };
                tokio::join!(leaving, serving);
                tasks.finish(FLUSH_WITHIN).await;
                if let Some(writing) = writing {
                    writing.finish().await;
                }
                history_stop.cancel();
                view_follower.abort();
                supervisor.stop().await;
                close_journal(&context.resources.journal).await;
            }
        });
        Ok(Self { id, address, view, serving, drain, journal, shards })
    }

    /// Returns the name of the node.
    pub fn id(&self) -> &NodeId {
        &self.id
    }

    /// Returns the address of the port.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the members that the node sees.
    pub fn view(&self) -> watch::Receiver<Arc<View>> {
        self.view.clone()
    }

    /// Returns the number of uncommitted blocks. The gauges of the metrics follow it with a delay.
    pub fn uncommitted_blocks(&self) -> usize {
        self.journal.usage().blocks
    }

    /// Returns a token that is cancelled when the node starts to drain.
    pub fn drained(&self) -> CancellationToken {
        self.drain.clone()
    }

    /// Returns once the node has stopped.
    pub async fn stopped(self) {
        if let Err(error) = self.serving.await {
            tracing::error!(node = %self.id, %error, "the node did not stop cleanly");
        }
    }
}

/// Closes the journal, so that another process can open it.
async fn close_journal(journal: &Journal) {
    let journal = journal.clone();
    tidemark_server::work::run(move || journal.close()).await;
}

async fn open_completeness(
    config: &NodeConfig,
    journal: &Journal,
    damaged: Vec<Damage>,
    now: EventTime,
) -> Arc<Completeness> {
    let data = config.data.clone();
    let id = config.id.clone();
    let times = config.times;
    let oldest = journal.buckets().first().map(|(bucket, ..)| *bucket);
    let open = move || Completeness::open(&data, &id, &damaged, oldest, times, now);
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
        meter.block_lost();
        tracing::error!(file = %damage.file.display(), offset = damage.offset, bytes = damage.bytes, "journal has damaged bytes; their blocks are lost");
    }
    tracing::info!(%node, blocks = recovered.blocks, bytes = recovered.bytes, took = ?recovered.took, "opened the journal");
}

async fn open_history(
    config: &NodeConfig,
    store: Option<Store>,
    known_store: KnownStoreFile,
    seed: u64,
    meter: &NodeMeter,
    stop: &CancellationToken,
) -> Result<NodeHistory, StartError> {
    let location = config.store.clone().unwrap_or_else(|| StoreLocation::Folder(config.data.join("history")));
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
            limit: config.dimension_values.max(1),
            shards: config.shards,
            retry: RetryPolicy { backoff: READ_BACKOFF, give_up: Some(config.query_timeout), seed },
        },
    )
    .await;
    Ok(NodeHistory::new(store, known_store, config.shards, reader, seed, meter.clone(), stop.clone()))
}

/// Connects to the store. After a timeout this continues in the background: a node accepts events without its store.
async fn connect_store(
    history: &Arc<NodeHistory>,
    peers: StoreDiscovery,
    config: &NodeConfig,
    now: EventTime,
    stop: &CancellationToken,
) -> Result<(), StartError> {
    let accept_late = config.times.accept_late;
    let stop = stop.clone();
    let mut connecting = Box::pin({
        let history = Arc::clone(history);
        async move { history.connect(&peers, now, accept_late).await }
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
