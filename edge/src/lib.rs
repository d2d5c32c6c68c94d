//! The edge: accepts events from browsers and servers, and delivers them to nodes.
//!
//! A sender gets a confirmation only after its events are on disk, or acknowledged by nodes.
//!
//! ```text
//! browsers, servers ──> http.rs: site, origin, rate     sites.rs, address.rs
//!                          │ <──> peers: the edge that owns the site
//!                          │ post ──> story: headline, authors ──> event: canonical URL, device, place, visitor
//!                       intake: batches ──> tidemark-client: blocks ──> disk, nodes
//! ```
#![forbid(unsafe_code)]

mod api;
mod config;
mod event;
mod forwarding;
#[cfg(feature = "fuzzing")]
#[doc(hidden)]
pub mod fuzzing;
mod intake;
mod known_sites;
mod metrics;
mod peers;
mod post;
mod private_file;
mod readers;
mod sites;
mod story;
mod trackers;
mod visits;

pub use config::{ConfigError, EdgeConfig};
pub use event::geo::{PlaceDatabase, PlaceDatabaseError};
pub use event::place::PlaceDetail;
pub use event::visitor::{RandomSource, VisitorMode};
pub use forwarding::{ForwardingTargetError, ForwardingTargets};
pub use metrics::EdgeMetrics;
pub use sites::{SiteError, Sites};

use crate::api::address::TrustedProxies;
use crate::api::http::AppState;
use crate::api::tracker::{CurrentTracker, PageScript};
use crate::event::EventBuilder;
use crate::event::place::Places;
use crate::event::visitor::Visitors;
use crate::forwarding::Forwarder;
use crate::intake::{Intake, IntakeParts};
use crate::peers::check_in::CheckIn;
use crate::peers::{Peers, PeersParts};
use crate::post::refused_events::RefusedEvents;
use crate::readers::ReaderMemory;
use crate::story::StoryCache;
use crate::visits::budget::{EvictionLog, MemoryBudget};
use futures::future::{BoxFuture, Either};
use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tidemark_client::ClientError;
use tidemark_model::cluster::rates::{Rate, RateLimiter};
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::time::Clock;
use tidemark_proto::v1;
use tidemark_server::access::Access;
use tidemark_server::net::link::Connect;
use tidemark_server::net::listener::{self, Handlers, Limits};
use tidemark_server::net::port::Port;
use tidemark_server::net::tls::MemberTls;
use tidemark_server::telemetry::{ServerKind, Telemetry};
use tidemark_server::work::budget::Budget;
use tokio::net::TcpListener;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// Limit for addresses with a rate of their own; further ones share one rate. Each takes about 64 bytes.
const MAX_ADDRESSES: usize = 65_536;
/// Burst of an address, in seconds of its rate. A page sends several events after a pause, and many people may share an address.
const ADDRESS_BURST_SECONDS: u32 = 10;
/// Burst of a site, in seconds of its rate.
const SITE_BURST_SECONDS: u32 = 2;
/// Longest time for which posts wait to go to another edge together.
const MAX_GATHER: Duration = Duration::from_millis(5);
const PASSING_BYTES: u64 = 64 << 20;

/// Dependencies of an edge besides its settings.
pub struct EdgeParts {
    /// Source of the current time.
    pub clock: Arc<dyn Clock>,
    /// Port to serve on.
    pub port: Port,
    /// Access rules for the edge's metrics. Events are accepted from everyone, as [`Sites`] allow.
    pub access: Access,
    /// Certificates of the port.
    pub tls: Option<MemberTls>,
    /// Opens connections to nodes and other edges.
    pub connect: Arc<dyn Connect>,
    /// Producer id for a new spool: 128 random bits.
    pub producer: ProducerId,
    /// Source of randomness for salts and keys.
    pub entropy: RandomSource,
    /// Places of addresses, if there is a database.
    pub geo: Option<PlaceDatabase>,
    /// Metrics of the edge, created by [`EdgeMetrics::new`] from `registry`.
    pub metrics: EdgeMetrics,
    /// Metrics of requests.
    pub telemetry: Telemetry,
    /// Metrics that `/metrics` serves. Locked only while they are encoded.
    pub registry: Arc<Mutex<Registry>>,
}

/// Reasons why an edge does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// A setting is invalid.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// The folder cannot be created. Check its disk and permissions.
    #[error("cannot create the folder {}: {source}", folder.display())]
    Folder {
        /// Path of the folder.
        folder: PathBuf,
        /// Error of the operating system.
        source: std::io::Error,
    },
    /// The operating system fails.
    #[error("cannot get random numbers: {0}")]
    Random(std::io::Error),
    /// The port is unusable.
    #[error("cannot use the port: {0}")]
    Listener(std::io::Error),
}

/// Starts edges.
#[derive(Debug)]
pub struct Edge;

impl Edge {
    /// Serves until `shutdown` is cancelled. Then requests have five seconds to end. Unacknowledged events stay on disk for the next edge
    /// with the same folder.
    ///
    /// Nodes may be unavailable: events stay on disk until they are back. Only a new folder needs a node first, to learn the cluster's
    /// settings. Until then `/readyz` reports unready, and senders have to retry.
    ///
    /// # Errors
    /// If a setting is invalid. Nothing keeps running then.
    pub fn start(
        config: EdgeConfig,
        parts: EdgeParts,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, Result<RunningEdge, StartError>> {
        // The caller's crate would otherwise compile all of the edge again.
        Box::pin(Self::start_parts(config, parts, shutdown))
    }

    async fn start_parts(
        config: EdgeConfig,
        parts: EdgeParts,
        shutdown: CancellationToken,
    ) -> Result<RunningEdge, StartError> {
        config.validate()?;
        let (port, address) = open_port(parts.port).await.map_err(StartError::Listener)?;
        let folder = config.spool.clone();
        let made = tidemark_server::work::run({
            let folder = folder.clone();
            move || std::fs::create_dir_all(&folder)
        });
        made.await.map_err(|source| StartError::Folder { folder: folder.clone(), source })?;
        let forwarder = Forwarder::start(
            config.forward.clone(),
            &folder,
            Arc::clone(&parts.entropy),
            Arc::clone(&parts.clock),
            parts.metrics.clone(),
            &shutdown,
        );
        let forwarder = forwarder.await.map_err(|error| StartError::Folder {
            folder: folder.join("forwarding"),
            source: std::io::Error::other(error),
        })?;
        let budget = MemoryBudget::new(config.memory_budget_bytes);
        let memory = Arc::new(ReaderMemory::new(&config.visitor, budget, &parts.entropy));
        let unfinished = tidemark_server::work::run({
            let (folder, memory, now) = (folder.clone(), Arc::clone(&memory), parts.clock.now());
            move || {
                readers::old_files::read(&folder, &memory, now);
                readers::log::replay(&folder, &memory, now)
            }
        });
        let unfinished = unfinished.await;
        let (refused, sending) =
            RefusedEvents::start(parts.producer, config.plain_nodes(), Arc::clone(&parts.connect));
        let new_values = Arc::new(post::new_values::NewValues::new(config.address_rate));
        let sites = known_sites::KnownSites::open(config.sites.clone(), &folder).await;
        let peers = Peers::new(PeersParts {
            memory: Arc::clone(&memory),
            sites: sites.clone(),
            connect: Arc::clone(&parts.connect),
            metrics: parts.metrics.clone(),
            run: parts.producer.as_u128() as u64,
            contact: v1::EdgeContact {
                token: String::new(),
                address: address.to_string(),
                has_tls: parts.tls.is_some(),
                path: config.path.clone(),
                settings: config.fingerprint(),
            },
            gather: (config.batch_age / 2).min(MAX_GATHER),
            may_relay: config.other_regions.is_empty(),
        });
        let check_in = CheckIn::open(Arc::clone(&peers), Arc::clone(&parts.clock), folder)
            .await
            .map_err(StartError::Random)?;
        tokio::spawn(shutdown.clone().run_until_cancelled_owned(check_in.run(config.plain_nodes())));
        let intake_parts = IntakeParts {
            sites: sites.clone(),
            new_values: Arc::clone(&new_values),
            clock: Arc::clone(&parts.clock),
            evictions: EvictionLog::default(),
            connect: parts.connect,
            producer: parts.producer,
            metrics: parts.metrics.clone(),
            memory: Arc::clone(&memory),
            peers: Arc::clone(&peers),
        };
        let (intake, delivery) = Intake::new(&config, intake_parts, unfinished, shutdown.clone());
        let connections = parts.metrics.connections.clone();
        let app = AppState {
            sites: sites.clone(),
            proxies: TrustedProxies::new(config.trusted_proxies, config.client, config.proxy_networks),
            ignore_do_not_track: config.ignore_do_not_track,
            max_body_bytes: config.max_body_bytes,
            builder: EventBuilder {
                sites,
                agents: Mutex::default(),
                stories: StoryCache::default(),
                keep_params: config.keep_params,
                places: Places { database: parts.geo, detail: config.places },
                ignored_addresses: config.ignore_addresses,
                visitors: Visitors { mode: config.visitor, memory: Arc::clone(&memory) },
            },
            memory,
            peers: Arc::clone(&peers),
            passing: Budget::new(PASSING_BYTES),
            intake,
            forwarder,
            address_rates: RateLimiter::new(
                Rate::new(config.address_rate.into(), ADDRESS_BURST_SECONDS),
                MAX_ADDRESSES,
            ),
            conversion_ids: post::ids::ConversionIds::default(),
            site_rates: RateLimiter::new(Rate::new(config.site_rate, SITE_BURST_SECONDS), usize::MAX),
            new_values,
            refused,
            reading: Budget::new(api::http::MAX_BODIES * config.max_body_bytes as u64),
            clock: parts.clock,
            tracker: CurrentTracker::default(),
            overlay: PageScript::overlay(),
            headlines: api::headlines::HeadlineScripts::default(),
            warnings: api::setting_warnings::SettingWarnings::default(),
            metrics: parts.metrics,
            registry: parts.registry,
        };
        let app = Arc::new(app);
        api::passed::answer_relayed(&app, shutdown.clone());
        let shortcuts = api::collect::shortcuts(&app, &parts.telemetry);
        let router = api::routes::router(app, &parts.access);
        let router = parts.telemetry.http(ServerKind::edge, router);
        tracing::info!(%address, "the edge is listening");
        // Browsers open connections in advance, so heads may arrive late. Headers are most of a `GET /t.gif`.
        let limits =
            Limits { head: Duration::from_secs(15), streams: 64, ..Limits::of(config.max_connections) };
        let opened = Box::new(move || Some(connections.raise()));
        let serving = match port {
            OpenPort::Listening(listener) => {
                let handlers = Handlers { router, shortcuts };
                Either::Left(listener::serve(listener, handlers, limits, parts.tls, opened, shutdown.clone()))
            }
            OpenPort::Handed(take) => {
                take(router);
                Either::Right(shutdown.clone().cancelled_owned())
            }
        };
        let serving = tokio::spawn(async move {
            // The intake ends when the routes are dropped, or if it cannot start. Then there is nothing left to serve.
            let delivery = async {
                let ended = delivery.await;
                shutdown.cancel();
                ended
            };
            let (ended, ()) = tokio::join!(delivery, serving);
            peers.close().await;
            sending.finish().await;
            ended
        });
        Ok(RunningEdge { address, serving })
    }
}

enum OpenPort {
    Listening(TcpListener),
    Handed(Box<dyn FnOnce(axum::Router) + Send + Sync>),
}

async fn open_port(port: Port) -> std::io::Result<(OpenPort, SocketAddr)> {
    let listener = match port {
        Port::Address(address) => TcpListener::bind(address).await?,
        Port::Listener(listener) => listener,
        Port::InMemory { address, take } => return Ok((OpenPort::Handed(take), address)),
    };
    let address = listener.local_addr()?;
    Ok((OpenPort::Listening(listener), address))
}

/// A running edge. Dropping it does not stop the edge; its token does.
#[derive(Debug)]
pub struct RunningEdge {
    address: SocketAddr,
    serving: JoinHandle<Result<(), ClientError>>,
}

impl RunningEdge {
    /// Returns the address of the port.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Waits until the edge has stopped.
    ///
    /// # Errors
    /// If the spool cannot be opened, or the address of a node is invalid.
    ///
    /// # Panics
    /// If the edge panicked.
    pub async fn stopped(self) -> Result<(), ClientError> {
        match self.serving.await {
            Ok(ended) => ended,
            Err(error) => match error.try_into_panic() {
                Ok(panic) => std::panic::resume_unwind(panic),
                // The runtime is shutting down.
                Err(_) => Ok(()),
            },
        }
    }
}
