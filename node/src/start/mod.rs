//! Starts and stops a node.

mod running;
mod storage;

use crate::api::serve::{limits, open_port};
use crate::api::startup_server::StartupServer;
use crate::committed::history::StoreRefused;
use crate::config::NodeConfig;
use crate::metrics::NodeMetrics;
use crate::query::job::QueryBudgets;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use running::RunningParts;
use std::net::SocketAddr;
use std::sync::Arc;
use storage::Storage;
use tidemark_history::store::known_store::KnownStoreError;
use tidemark_history::store::{Store, StoreLocation};
use tidemark_journal::{Journal, Recovered};
use tidemark_membership::Membership;
use tidemark_model::cluster::member::{NodeId, View};
use tidemark_model::data::time::Clock;
use tidemark_server::access::Access;
use tidemark_server::net::link::{Connect, Link};
use tidemark_server::net::port::Port;
use tidemark_server::net::tls::MemberTls;
use tidemark_server::routes::in_process;
use tidemark_server::telemetry::Telemetry;
use tidemark_server::work::budget::Budget;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;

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
pub struct Node {
    id: NodeId,
    address: SocketAddr,
    view: watch::Receiver<Arc<View>>,
    link: Link,
    serving: JoinHandle<()>,
    drain: CancellationToken,
    journal: Journal,
    query_budgets: Arc<QueryBudgets>,
    #[cfg(test)]
    pub(crate) context: crate::upkeep::TaskContext,
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Node").field("id", &self.id).field("address", &self.address).finish_non_exhaustive()
    }
}

impl Node {
    /// Starts a node. It serves until `shutdown` or a drain. Then it hands over its uncommitted blocks, leaves the cluster, and stops.
    ///
    /// # Errors
    /// If it cannot start. No part of it keeps running.
    pub fn start(
        config: NodeConfig,
        parts: NodeParts,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, Result<Self, StartError>> {
        // The caller's crate would otherwise compile all of the node again.
        Box::pin(Self::start_parts(config, parts, shutdown))
    }

    async fn start_parts(
        mut config: NodeConfig,
        mut parts: NodeParts,
        shutdown: CancellationToken,
    ) -> Result<Self, StartError> {
        let listen_error = |error| StartError::Listen { address: config.listen, error };
        let port = std::mem::replace(&mut parts.port, Port::Address(config.listen));
        let (port, address) = open_port(port).await.map_err(listen_error)?;
        let startup = StartupServer::serve(&port, limits(config.max_connections), parts.tls.clone())
            .map_err(listen_error)?;

        startup.enter("reading the journal");
        let storage = Storage::open(&config, &mut parts).await?;
        startup.enter("waiting for the store");
        let stop = CancellationToken::new();
        storage.connect(&config, &parts, &stop).await?;
        storage.decide_own_names(&mut config).await;
        storage.complete_retention(&mut config).await;

        let id = config.id.clone();
        let journal = storage.journal.clone();
        let drain = shutdown.child_token();
        let (running, services) =
            RunningParts::start(config, &parts, storage, stop.clone(), drain.clone()).await?;
        let routes = running.routes(services, &parts)?;
        #[cfg(test)]
        let context = running.context.clone();
        // The startup server closes its connections, so a script that waits for this line must not reach it.
        startup.finish().await;
        tracing::info!(node = %id, %address, shards = running.context.shards.len(), "the node serves");

        let query_budgets = Arc::clone(&running.context.query_budgets);
        let view = parts.membership.view();
        let link = in_process::link(routes.clone(), stop);
        let serving = tokio::spawn(running.serve(port, routes, parts.telemetry, parts.tls));
        Ok(Self {
            id,
            address,
            view,
            link,
            serving,
            drain,
            journal,
            query_budgets,
            #[cfg(test)]
            context,
        })
    }

    /// Makes the readers of a coordinator in the same process share its free memory with the queries of this node.
    pub fn share_process(&self, reader_memory: Budget) {
        self.query_budgets.add_coordinator(reader_memory);
    }

    /// Returns a link for a member in the same process.
    pub fn link(&self) -> Link {
        self.link.clone()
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
