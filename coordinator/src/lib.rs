//! Coordinator: the stateless frontend of a Tidemark cluster. It answers queries and forwards events.
//!
//! ```text
//! config --> api --+--> check --> live --> screen --+--> query --+--> cluster --> nodes
//!                  +--> health ---------------------'            |
//!                  +--> events ----------------------------------'
//!                  '--> output
//! ```
//!
//! Other crates add routes and background tasks as an [`Extension`].
//!
//! A query asks one owner per shard, with one request per node. If an owner is slow, fails or is not ready, the query continues with the
//! next owner; see `query/scheduler.rs`. If the answer is partial, the nodes of other regions are asked; see `query/failover.rs`.
//!
//! A cluster can have any number of coordinators, also within one process. Nothing is global. Between two queries a coordinator keeps only
//! caches, quotas, the latencies of nodes, and open subscriptions.
//!
//! On a runtime with one thread, the behavior is a function of the arguments: a simulation provides the view, the connections, the
//! port and the time.
#![forbid(unsafe_code)]

mod admission;
pub mod api;
pub mod check;
mod cluster;
pub mod config;
mod events;
mod headline_judge;
pub mod health;
pub mod metrics;
mod output;

mod live;
pub mod query;
mod screen;
#[cfg(test)]
mod tests;

pub use admission::MemoryError;
pub use api::extension::{CoordinatorApi, Extension, ExtensionError, FixedKind, FixedSetting};
pub use api::http::params::{Pairs, set_once};
pub use api::http::{MailedLink, ProxyPath, ProxyPathError, read_body_within};
pub use api::sign_outs::SignOutReplica;
pub use config::{ConfigError, CoordinatorConfig};
pub use metrics::CoordinatorMetrics;
pub use output::answer_csv::{answer_to_csv, rows_to_csv};
pub use output::answer_json::{answer_to_json, change_to_json};
pub use output::csv_writer::{CsvCell, CsvWriter};
pub use output::plan_json::explanation_to_json;
pub use output::readable::{isolated, readable_url};
pub use output::stored_event_csv::events_to_csv;
pub use output::stored_event_json::{events_to_json, stored_event_to_json};
pub use query::{AnswerError, RefreshCache};
pub use screen::is_lasting;
pub use tidemark_server::http_error::ApiError;

use crate::api::http::AppState;
use crate::cluster::peers::Peers;
use crate::cluster::readiness::Readiness;
use crate::cluster::regions::Regions;
use crate::cluster::shared_links::SharedLinks;
use crate::events::admission::PostAdmission;
use crate::events::event_forwarder::EventForwarder;
use crate::events::refused_events::RefusedEventService;
use crate::health::flow::FlowMonitor;
use crate::health::region_differences::compare_receipts;
use crate::live::Subscriptions;
use crate::query::QueryService;
use crate::query::sites::similar::SimilarSites;
use crate::screen::ScreenService;
use axum::Router;
use futures::future::{BoxFuture, Either};
use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use tidemark_model::cluster::member::View;
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::time::Clock;
use tidemark_refused::CopyTask;
use tidemark_server::access::Access;
use tidemark_server::net::link::Connect;
use tidemark_server::net::listener::{self, Limits};
use tidemark_server::net::port::Port;
use tidemark_server::net::tls::MemberTls;
use tidemark_server::routes::Routes;
use tidemark_server::telemetry::{ServerKind, Telemetry};
use tidemark_server::work::budget::Budget;
use tokio::net::TcpListener;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

/// Dependencies of a coordinator, in addition to its settings.
pub struct CoordinatorParts {
    /// Wall clock.
    pub clock: Arc<dyn Clock>,
    /// View of the cluster. Queries and posts in progress follow its changes.
    pub view: watch::Receiver<Arc<View>>,
    /// Opens connections to nodes.
    pub connect: Arc<dyn Connect>,
    /// Port to serve on: [`Port::Address`] the configured address, or another one.
    pub port: Port,
    /// Producer of events that were posted without an identity. Must be 128 random bits that are new at every start, because the sequence
    /// numbers restart at 1.
    pub producer: ProducerId,
    /// Metrics of the coordinator. Create them with [`CoordinatorMetrics::new`] and the registry that exports them.
    pub metrics: CoordinatorMetrics,
    /// Counts calls, requests and connections.
    pub telemetry: Telemetry,
    /// Access control.
    pub access: Access,
    /// TLS settings of the port. `None` serves without TLS.
    pub tls: Option<MemberTls>,
    /// Registry of the whole process, exported at `/metrics`. Locked only while it is encoded.
    pub registry: Arc<Mutex<Registry>>,
}

/// Reason that a coordinator does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// Change the setting.
    #[error(transparent)]
    Config(#[from] ConfigError),
    /// Correct the setting that the message names.
    #[error(transparent)]
    Extension(ExtensionError),
    /// Choose a path that no route uses.
    #[error(transparent)]
    ProxyPath(#[from] ProxyPathError),
    /// Free the address or choose another one.
    #[error("cannot listen on {address}: {source}")]
    Bind {
        /// Requested address.
        address: SocketAddr,
        /// Error of the operating system.
        source: std::io::Error,
    },
    /// Report it: the program contains damaged descriptors.
    #[error("gRPC reflection cannot be set up: {0}")]
    Reflection(#[from] tonic_reflection::server::Error),
}

/// Starts coordinators.
#[derive(Debug)]
pub struct Coordinator;

impl Coordinator {
    /// Starts a coordinator. It serves until `shutdown` is cancelled. Requests in progress then have five seconds to finish. With
    /// [`Port::InMemory`], the receiver of the router serves it.
    ///
    /// The nodes do not have to run yet, because connections are opened when they are first needed.
    ///
    /// # Errors
    /// If a setting is invalid, or the address is not available. Then nothing keeps running.
    pub fn start(
        config: CoordinatorConfig,
        parts: CoordinatorParts,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, Result<RunningCoordinator, StartError>> {
        // The caller's crate would otherwise compile all of the coordinator again.
        Box::pin(Self::start_parts(config, parts, shutdown))
    }

    async fn start_parts(
        config: CoordinatorConfig,
        parts: CoordinatorParts,
        shutdown: CancellationToken,
    ) -> Result<RunningCoordinator, StartError> {
        config.validate()?;
        let defaults = CoordinatorConfig::default();
        let has_default_limits = config.max_connections == defaults.max_connections
            && config.max_subscriptions == defaults.max_subscriptions;
        if config.max_connections < config.max_subscriptions && !has_default_limits {
            // Only informational, because gRPC subscriptions share connections. Those of an `EventSource` do not.
            let CoordinatorConfig { max_connections, max_subscriptions, .. } = &config;
            tracing::info!(%max_connections, %max_subscriptions, "max_connections is below max_subscriptions");
        }
        let (port, address) = BoundPort::bind(parts.port).await?;
        let tasks = shutdown.child_token();
        let stop_tasks = tasks.clone().drop_guard();
        let connect = parts.telemetry.connect(ServerKind::coordinator, parts.connect);
        let peers = Arc::new(Peers::new(parts.view, config.shards, config.replication, Arc::clone(&connect)));
        let regions = Arc::new(Regions::new(&config.regions, Arc::clone(&peers), config.shards, connect));
        let clock = Arc::clone(&parts.clock);
        let access = parts.access;
        let following =
            cluster::settings::follow(Arc::clone(&peers), config.calendars.clone(), access.clone());
        tokio::spawn(tasks.clone().run_until_cancelled_owned(following));
        let metrics = parts.metrics.clone();
        let queries = QueryService::new(
            config.query_settings(),
            Arc::clone(&regions),
            clock,
            metrics,
            access.clone(),
            parts.producer.as_u128(),
        );
        let queries = Arc::new(queries);
        let screens = Arc::new(ScreenService::new(Arc::clone(&queries)));
        let reader_memory = queries.memory();
        if regions.has_others() {
            let regions = Arc::clone(&regions);
            let queries = Arc::clone(&queries);
            let every = config.compare_regions_every;
            let following =
                async move { tokio::join!(regions.watch(), compare_receipts(&regions, &queries, every)) };
            tokio::spawn(tasks.clone().run_until_cancelled_owned(following));
        }
        let judging = headline_judge::run(Arc::clone(&screens), config.member.clone());
        tokio::spawn(tasks.clone().run_until_cancelled_owned(judging));
        let subscriptions = Arc::new(Subscriptions::new(
            Arc::clone(&screens),
            Arc::clone(&peers),
            config.max_subscriptions,
            parts.metrics.clone(),
            shutdown.clone(),
        ));
        let flow = Arc::new(FlowMonitor::new(
            Arc::clone(&regions),
            Arc::clone(&parts.clock),
            (config.shards, config.replication),
            parts.metrics.clone(),
            shutdown.clone(),
        ));
        let schema = Arc::clone(&config.schema);
        let similar_sites = Arc::new(SimilarSites::new(Arc::clone(&peers)));
        let shared_links =
            Arc::new(SharedLinks::new(Arc::clone(&peers), access.clone(), Arc::clone(&parts.clock)));
        tokio::spawn(tasks.clone().run_until_cancelled_owned(Arc::clone(&shared_links).follow()));
        let posts = PostAdmission::new(config.post_budget_bytes(), config.max_posts, config.ingest_timeout);
        let events = EventForwarder::new(
            config.ingest_timeout,
            posts,
            Arc::clone(&regions),
            parts.clock,
            parts.producer,
        );
        let events = Arc::new(events);
        let refused = RefusedEventService::new(Arc::clone(&peers), Arc::clone(&events));
        let refused = Arc::new(refused);
        let sending = CopyTask::start({
            let refused = Arc::clone(&refused);
            async move |stop| refused.run(stop).await
        });
        let service = api::grpc::AnalyticsService {
            similar_sites: Arc::clone(&similar_sites),
            queries: Arc::clone(&queries),
            screens: Arc::clone(&screens),
            subscriptions: Arc::clone(&subscriptions),
            flow: Arc::clone(&flow),
            schema: Arc::clone(&schema),
        };
        let telemetry = parts.telemetry;
        let readiness = Arc::new(Readiness::new(Arc::clone(&regions), shutdown.clone()));
        let services = (service, Arc::clone(&refused));
        let grpc = api::grpc::routes(services, Arc::clone(&readiness), &telemetry, &access)?;
        let scheme = if parts.tls.is_some() { "https" } else { "http" };
        let app = Arc::new(AppState {
            similar_sites,
            queries,
            screens,
            subscriptions,
            flow,
            schema,
            peers,
            regions,
            events,
            refused,
            readiness,
            shared_links,
            member: config.member.clone(),
            duties: config
                .extensions
                .iter()
                .flat_map(|extension| extension.duties())
                .chain([headline_judge::DUTY.to_owned()])
                .collect(),
            fixed_settings: config.fixed_settings(),
            link_permits: Budget::new(config.max_queries.get() as u64),
            file_permits: Budget::new(api::http::MAX_FILES),
            access: access.clone(),
            url: (!address.ip().is_unspecified()).then(|| format!("{scheme}://{address}/")),
            metrics: parts.metrics,
            registry: parts.registry,
        });
        let api = CoordinatorApi(Arc::clone(&app));
        let mut added = Routes::default();
        for extension in &config.extensions {
            added = added.merge(extension.start(&api, &tasks).map_err(StartError::Extension)?);
        }
        let router = api::http::router(app, added, grpc, &access, config.proxy_path.as_ref())?;
        let mut router = telemetry.http(ServerKind::coordinator, router);
        for extension in &config.extensions {
            router = extension.share_port(router);
        }
        if matches!(port, BoundPort::Listening(_)) {
            tracing::info!(%address, dashboard = format!("{scheme}://{address}/"), "coordinator is listening");
        }
        let closed = match port {
            BoundPort::Listening(listener) => Either::Left(async move {
                if !access.is_open() {
                    api.0.peers.settings.wait_until_known().await;
                }
                for extension in &config.extensions {
                    shutdown.run_until_cancelled(extension.warm_up()).await;
                }
                let limits = Limits::of(config.max_connections);
                let opened = Box::new(move || Some(telemetry.connection(ServerKind::coordinator)));
                listener::serve(listener, router.into(), limits, parts.tls, opened, shutdown).await;
            }),
            BoundPort::Handed(take) => {
                take(router);
                Either::Right(shutdown.cancelled_owned())
            }
        };
        let serving = tokio::spawn(async move {
            closed.await;
            drop(stop_tasks);
            sending.finish().await;
        });
        Ok(RunningCoordinator { address, serving, reader_memory })
    }
}

enum BoundPort {
    Listening(TcpListener),
    Handed(Box<dyn FnOnce(Router) + Send + Sync>),
}

impl BoundPort {
    async fn bind(port: Port) -> Result<(Self, SocketAddr), StartError> {
        match port {
            Port::Address(address) => {
                let error = |source| StartError::Bind { address, source };
                let listener = TcpListener::bind(address).await.map_err(error)?;
                let address = listener.local_addr().map_err(error)?;
                Ok((Self::Listening(listener), address))
            }
            Port::Listener(listener) => {
                let unknown = SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0));
                let address =
                    listener.local_addr().map_err(|source| StartError::Bind { address: unknown, source })?;
                Ok((Self::Listening(listener), address))
            }
            Port::InMemory { address, take } => Ok((Self::Handed(take), address)),
        }
    }
}

/// Handle of a running coordinator. Dropping it does not stop the coordinator; cancel its token instead.
#[derive(Debug)]
pub struct RunningCoordinator {
    address: SocketAddr,
    serving: JoinHandle<()>,
    reader_memory: Budget,
}

impl RunningCoordinator {
    /// Returns the address that the coordinator listens on.
    pub fn address(&self) -> SocketAddr {
        self.address
    }

    /// Returns the budget for queries, live answers and unsent replies.
    pub fn reader_memory(&self) -> Budget {
        self.reader_memory.clone()
    }

    /// Waits until the coordinator has stopped.
    ///
    /// # Panics
    /// If the coordinator panicked.
    pub async fn stopped(self) {
        if let Err(error) = self.serving.await
            && let Ok(panic) = error.try_into_panic()
        {
            std::panic::resume_unwind(panic);
        }
    }
}
