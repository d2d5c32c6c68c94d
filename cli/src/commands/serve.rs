//! `tidemark node` and `tidemark coordinator`.

use super::one_server::BuiltInEdge;
use crate::failure::UsageError;
use crate::process::listen::{cannot_listen, listen, listen_gossip};
use crate::process::memory::fit_budget;
use crate::process::random;
use crate::process::shutdown::served;
use crate::settings::TraceSettings;
use crate::settings::access::AccessSettings;
use crate::settings::coordinator::CoordinatorSettings;
use crate::settings::gossip::GossipSettings;
use crate::settings::node::NodeSettings;
use crate::settings::sign_in::stored_key;
use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use std::sync::Arc;
use tidemark_alerts::Alerts;
use tidemark_compare::CompareRoute;
use tidemark_coordinator::{
    Coordinator, CoordinatorConfig, CoordinatorMetrics, Extension, RunningCoordinator, StartError,
};
use tidemark_edge::EdgeMetrics;
use tidemark_membership::{Membership, MembershipConfig, MembershipMetrics, Timing};
use tidemark_model::cluster::member::{NodeId, Role, View};
use tidemark_model::data::schema::{MAX_DIMENSIONS, MAX_MEASURES, Schema, SchemaLists};
use tidemark_model::data::time::Clock;
use tidemark_node::clock::SystemClock;
use tidemark_node::{Node, NodeConfig, NodeMetrics};
use tidemark_server::access::Access;
use tidemark_server::access::keyring::Keyring;
use tidemark_server::access::metrics::AccessMetrics;
use tidemark_server::net::link::{Connect, Credential, Dialer};
use tidemark_server::net::open_files;
use tidemark_server::net::port::Port;
use tidemark_server::net::tls::MemberTls;
use tidemark_server::routes::in_process::WithOwnMember;
use tidemark_server::telemetry::Telemetry;
use tidemark_server::telemetry::otlp::{Otlp, OtlpConfig};
use tidemark_signin::{SignIn, SignInConfig};
use tokio::net::{TcpListener, UdpSocket};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;

pub(crate) const VERSION: &str = env!("CARGO_PKG_VERSION");

#[derive(Clone)]
pub(crate) struct ProcessContext {
    pub(crate) clock: Arc<dyn Clock>,
    registry: Arc<Mutex<Registry>>,
    telemetry: Telemetry,
    /// Reads the resident memory of the process; set only if the process runs a single node.
    resident_bytes: Option<fn() -> Option<u64>>,
}

impl ProcessContext {
    pub(crate) fn new() -> Self {
        let mut registry = Registry::default();
        let telemetry = Telemetry::new(&mut registry, VERSION);
        Self {
            clock: Arc::new(SystemClock),
            registry: Arc::new(Mutex::new(registry)),
            telemetry,
            resident_bytes: None,
        }
    }

    /// Lets the node's memory budget apply to the whole process, because the process runs no other node.
    fn with_single_node(self) -> Self {
        Self { resident_bytes: Some(tidemark_server::telemetry::process::resident_bytes), ..self }
    }

    /// Exports spans if a collector is configured. Call [`Otlp::finish`] at the end.
    fn traced(
        self,
        settings: &TraceSettings,
        service: &str,
        member: &NodeId,
    ) -> anyhow::Result<(Self, Option<Otlp>)> {
        let Some(endpoint) = settings.otlp.clone() else { return Ok((self, None)) };
        let (otlp, tracing) = Otlp::begin(OtlpConfig {
            endpoint,
            one_in: settings.otlp_one_in,
            service: service.to_owned(),
            instance: member.to_string(),
            version: VERSION.to_owned(),
        })?;
        crate::process::log::export_spans(otlp.tracer());
        Ok((Self { telemetry: self.telemetry.traced(tracing), ..self }, Some(otlp)))
    }

    /// Creates the metrics of all nodes of this process. Call it once.
    pub(crate) fn node_metrics(&self) -> NodeMetrics {
        NodeMetrics::new(&mut self.registry.lock())
    }

    /// Creates the metrics of the edge of this process. Call it once.
    pub(crate) fn edge_metrics(&self) -> EdgeMetrics {
        EdgeMetrics::new(&mut self.registry.lock())
    }

    pub(crate) fn telemetry(&self) -> Telemetry {
        self.telemetry.clone()
    }

    /// Returns the metrics that `/metrics` serves.
    pub(crate) fn registry(&self) -> Arc<Mutex<Registry>> {
        Arc::clone(&self.registry)
    }

    /// Creates the membership metrics of all members of this process. Call it once.
    pub(crate) fn membership_metrics(&self) -> MembershipMetrics {
        MembershipMetrics::new(&mut self.registry.lock())
    }

    /// Opens the configured certificates and tokens. `is_alone`: no members exist outside this process.
    pub(crate) fn secured(
        &self,
        settings: &AccessSettings,
        is_alone: bool,
    ) -> anyhow::Result<SecurityContext> {
        let tls = settings.tls.as_deref().map(MemberTls::open).transpose()?;
        let client = tls.as_ref().map(MemberTls::client);
        let Some(file) = &settings.tokens else {
            let connect = Arc::new(Dialer { tls: client, credential: None });
            return Ok(SecurityContext { access: Access::LOCAL, tls, connect });
        };
        if tls.is_none() && !is_alone {
            return Err(UsageError::new(
                "tokens is set without tls: members authenticate each other by certificates; give --tls DIR as well",
            )
            .into());
        }
        let secret = if tls.is_none() { Some(random::producer_id()?.to_string()) } else { None };
        let credential = secret.as_deref().and_then(Credential::member);
        let keyring = Keyring::open(file, Arc::clone(&self.clock))?;
        let metrics = AccessMetrics::new(&mut self.registry.lock());
        let access = Access::with_tokens(keyring, Arc::clone(&self.clock), metrics, secret);
        Ok(SecurityContext { access, tls, connect: Arc::new(Dialer { tls: client, credential }) })
    }

    pub(crate) fn join(
        &self,
        config: MembershipConfig,
        metrics: &MembershipMetrics,
        socket: UdpSocket,
        stop: &CancellationToken,
    ) -> anyhow::Result<Membership> {
        let parts = tidemark_membership::MembershipParts {
            clock: Arc::clone(&self.clock),
            datagrams: Arc::new(socket),
            meter: metrics.of(&config.id),
            seed: random::seed()?,
        };
        Ok(Membership::prepare(config, parts, stop.clone())?)
    }

    pub(crate) async fn start_node(
        &self,
        config: NodeConfig,
        metrics: NodeMetrics,
        listener: TcpListener,
        membership: Membership,
        secured: &SecurityContext,
        shutdown: &CancellationToken,
    ) -> anyhow::Result<Node> {
        let parts = tidemark_node::NodeParts {
            clock: Arc::clone(&self.clock),
            metrics,
            registry: Arc::clone(&self.registry),
            telemetry: self.telemetry.clone(),
            port: Port::Listener(listener),
            membership,
            connect: Arc::clone(&secured.connect),
            access: secured.access.clone(),
            tls: secured.tls.clone(),
            journal: None,
            store: None,
            seed: random::seed()?,
            resident_bytes: self.resident_bytes,
        };
        Ok(Node::start(config, parts, shutdown.clone()).await?)
    }

    pub(crate) async fn start_coordinator(
        &self,
        mut config: CoordinatorConfig,
        sign_in: SignInConfig,
        port: Port,
        view: watch::Receiver<Arc<View>>,
        secured: &SecurityContext,
        shutdown: &CancellationToken,
    ) -> anyhow::Result<RunningCoordinator> {
        if sign_in.key.is_none() && !secured.access.is_open() {
            tracing::warn!(remedy = "give --session-key or --cluster-key", "sessions end with this process");
        }
        let sign_in = SignIn::new(sign_in, secured.access.clone(), Arc::clone(&self.clock))?;
        let access = sign_in.access();
        config.extensions.push(Arc::new(sign_in));
        let parts = tidemark_coordinator::CoordinatorParts {
            clock: Arc::clone(&self.clock),
            view,
            connect: Arc::clone(&secured.connect),
            access,
            tls: secured.tls.clone(),
            port,
            producer: random::producer_id()?,
            metrics: CoordinatorMetrics::new(&mut self.registry.lock()),
            registry: Arc::clone(&self.registry),
            telemetry: self.telemetry.clone(),
        };
        Coordinator::start(config, parts, shutdown.clone()).await.map_err(|error| match error {
            StartError::Bind { address, source } => cannot_listen(address, &source, "--http"),
            StartError::ProxyPath(error) => UsageError::new(format!("--proxy-path: {error}")).into(),
            error => error.into(),
        })
    }
}

/// Returns the parts that every coordinator of this program has besides its own.
pub(crate) fn coordinator_extensions(alerts: Alerts) -> Vec<Arc<dyn Extension>> {
    vec![Arc::new(alerts), Arc::new(CompareRoute)]
}

/// Access rules, certificates of ports, and connections to other members.
pub(crate) struct SecurityContext {
    pub(crate) access: Access,
    pub(crate) tls: Option<MemberTls>,
    pub(crate) connect: Arc<dyn Connect>,
}

fn warn_of_missing_defaults(schema: &Schema, lists: &SchemaLists) {
    let displaced = lists.displaced(schema);
    if !displaced.is_empty() {
        let remedy = format!(
            "remove names that you do not need: it has room for {MAX_DIMENSIONS} dimensions and {MAX_MEASURES} measures"
        );
        tracing::warn!(gave_way = %displaced.join(","), remedy, "the schema is full");
    }
    let mut missing = schema.missing_defaults();
    missing.retain(|name| !displaced.contains(name));
    let missing = missing.join(",");
    if !missing.is_empty() {
        let remedy = "use only --add-dimensions and --add-measures, with other names than these: \
                      docs/schema.md";
        tracing::warn!(%missing, remedy, "the schema lacks names that the dashboard needs");
    }
}

/// Runs a node, and with `single` also a coordinator, until `shutdown` or until the node is drained.
pub(crate) async fn run_node(
    settings: &NodeSettings,
    edge: Option<BuiltInEdge>,
    shutdown: CancellationToken,
) -> anyhow::Result<()> {
    let settings = &settings.clone().fitted();
    let mut coordinator_config = settings.coordinator_config()?;
    settings.access.check("--listen", settings.listen)?;
    // `serve` always has tokens, and leaves TLS to a proxy, which may be in another container.
    if let Some(config) = coordinator_config.as_ref().filter(|_| settings.single && edge.is_none()) {
        settings.access.check("--http", config.http)?;
    }
    settings.gossip.check(settings.listen)?;
    let mut sign_in = settings.sign_in.config(&settings.access, &settings.gossip)?;
    let listener = listen(settings.listen, "--listen").await?;
    let address = listener.local_addr()?;
    let mut config = settings.node_config(address)?;
    warn_of_missing_defaults(&config.schema, &settings.cluster.lists());
    config.keep_params = config.keep_params.with_sources(settings.source_table.load()?);
    match coordinator_config.as_mut().filter(|_| settings.single) {
        Some(coordinator) => {
            [config.max_connections, coordinator.max_connections] =
                open_files::fit([config.max_connections, coordinator.max_connections]);
        }
        None => [config.max_connections] = open_files::fit([config.max_connections]),
    }
    let advertised = settings.gossip.advertised(address)?;
    let socket = listen_gossip(settings.gossip.listens(address, settings.listen.port() == 0)).await?;
    let (process, otlp) =
        ProcessContext::new().with_single_node().traced(&settings.trace, "tidemark-node", &config.id)?;
    let is_alone = settings.single && settings.gossip.seeds.is_empty();
    let secured = process.secured(&settings.access, is_alone)?;
    let membership = MembershipConfig {
        id: config.id.clone(),
        role: Role::Node,
        zone: settings.zone.clone(),
        address: advertised.to_string(),
        gossip: GossipSettings::advertised_gossip(advertised, socket.local_addr()?),
        seeds: settings.gossip.seeds.clone(),
        cluster: settings.gossip.cluster_config(&settings.cluster)?,
        key: settings.gossip.key(),
        timing: Timing::default(),
        folder: Some(config.data.join("membership")),
        version: VERSION.to_owned(),
    };
    // Gossip outlives the node: its last message is that the node leaves.
    let gossip_stop = CancellationToken::new();
    let _stop = gossip_stop.clone().drop_guard();
    let membership = process.join(membership, &process.membership_metrics(), socket, &gossip_stop)?;
    let data = config.data.clone();
    let edge = edge.map(|edge| edge.beside(&config)).transpose()?;
    // The node outlives the coordinator, whose last requests need it.
    let node_stop = CancellationToken::new();
    let stop_node = node_stop.clone().drop_guard();
    let node = process
        .start_node(config, process.node_metrics(), listener, membership.clone(), &secured, &node_stop)
        .await?;
    let edge = match edge.zip(coordinator_config.as_mut()) {
        Some((edge, coordinator)) => {
            Some(edge.start(settings, coordinator, &process, &secured, &shutdown).await?)
        }
        None => None,
    };
    let coordinator = match coordinator_config {
        Some(config) => {
            if sign_in.key.is_none() && !secured.access.is_open() {
                sign_in.key = Some(stored_key(&data)?);
            }
            let config = CoordinatorConfig { member: Some(node.id().clone()), ..config };
            let port = if settings.single {
                Port::Address(config.http)
            } else {
                // An unspecified address keeps links to a dashboard out of messages.
                Port::InMemory { address: ([0, 0, 0, 0], 0).into(), take: Box::new(drop) }
            };
            let connect =
                WithOwnMember { address: advertised.to_string(), link: node.link(), others: secured.connect };
            let secured = SecurityContext { connect: Arc::new(connect), ..secured };
            let coordinator =
                process.start_coordinator(config, sign_in, port, node.view(), &secured, &shutdown).await?;
            node.share_process(coordinator.reader_memory());
            Some(coordinator)
        }
        None => None,
    };
    let coordinator_stopped = async {
        let served = match coordinator {
            Some(coordinator) => served("the coordinator", coordinator.stopped(), &shutdown).await,
            None => {
                shutdown.cancelled().await;
                Ok(())
            }
        };
        if let Some(edge) = edge {
            edge.stopped().await?;
        }
        drop(stop_node);
        served
    };
    let node_stopped = async {
        let drained = node.drained();
        let served = served("the node", node.stopped(), &shutdown).await;
        // A drained node is expected to stop.
        if drained.is_cancelled() { Ok(()) } else { served }
    };
    let failed = stop_if_refused(&membership, &shutdown);
    let (node, coordinator, failed) = tokio::join!(node_stopped, coordinator_stopped, failed);
    export_last_spans(otlp).await;
    failed?;
    node.and(coordinator)?;
    tracing::info!("stopped");
    Ok(())
}

pub(crate) async fn run_coordinator(
    settings: &CoordinatorSettings,
    shutdown: CancellationToken,
) -> anyhow::Result<()> {
    let mut config = settings.config()?;
    config.memory_budget_bytes =
        fit_budget(config.memory_budget_bytes, CoordinatorConfig::default().memory_budget_bytes);
    warn_of_missing_defaults(&config.schema, &settings.cluster.lists());
    [config.max_connections] = open_files::fit([config.max_connections]);
    settings.access.check("--http", config.http)?;
    settings.gossip.check(config.http)?;
    let sign_in = settings.sign_in.config(&settings.access, &settings.gossip)?;
    let listener = listen(config.http, "--http").await?;
    let address = listener.local_addr()?;
    let advertised = settings.gossip.advertised(address)?;
    let socket = listen_gossip(settings.gossip.listens(address, config.http.port() == 0)).await?;
    let random_id =
        || NodeId::new(format!("coordinator-{:08x}", random::seed()? as u32)).map_err(anyhow::Error::from);
    let id = settings.id.clone().map_or_else(random_id, Ok)?;
    let (process, otlp) = ProcessContext::new().traced(&settings.trace, "tidemark-coordinator", &id)?;
    let secured = process.secured(&settings.access, false)?;
    let config = CoordinatorConfig { member: Some(id.clone()), ..config };
    let membership = MembershipConfig {
        id,
        role: Role::Coordinator,
        zone: None,
        address: advertised.to_string(),
        gossip: GossipSettings::advertised_gossip(advertised, socket.local_addr()?),
        seeds: settings.gossip.seeds.clone(),
        cluster: settings.gossip.cluster_config(&settings.cluster)?,
        key: settings.gossip.key(),
        timing: Timing::default(),
        folder: None,
        version: VERSION.to_owned(),
    };
    let gossip_stop = CancellationToken::new();
    let _stop = gossip_stop.clone().drop_guard();
    let membership = process.join(membership, &process.membership_metrics(), socket, &gossip_stop)?;
    membership.begin();
    let running = process
        .start_coordinator(config, sign_in, Port::Listener(listener), membership.view(), &secured, &shutdown)
        .await?;
    let failed = stop_if_refused(&membership, &shutdown);
    let (running, failed) = tokio::join!(served("the coordinator", running.stopped(), &shutdown), failed);
    export_last_spans(otlp).await;
    failed?;
    running?;
    membership.leave().await;
    tracing::info!("stopped");
    Ok(())
}

async fn export_last_spans(otlp: Option<Otlp>) {
    if let Some(otlp) = otlp {
        otlp.finish().await;
    }
}

/// Stops the process if other members refuse it. Returns at `shutdown`.
async fn stop_if_refused(membership: &Membership, shutdown: &CancellationToken) -> anyhow::Result<()> {
    tokio::select! {
        biased;
        () = shutdown.cancelled() => Ok(()),
        failure = membership.failed() => {
            shutdown.cancel();
            Err(anyhow::Error::new(failure))
        }
    }
}
