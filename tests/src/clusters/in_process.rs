//! Cluster inside the test's process.

use crate::faults::gated_socket::GatedSocket;
use crate::http::Http;
use futures::future::join_all;
use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;
use tempfile::TempDir;
use tidemark_alerts::Alerts;
use tidemark_compare::CompareRoute;
use tidemark_coordinator::{Coordinator, CoordinatorConfig, CoordinatorMetrics};
use tidemark_history::store::{Store, StoreLocation};
use tidemark_membership::{
    ClusterConfig, ClusterKey, Membership, MembershipConfig, MembershipMetrics, Timing,
};
use tidemark_model::cluster::member::{MemberState, NodeId, Role, View};
use tidemark_model::cluster::placement::Replication;
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::blocks::sharding::ShardCount;
use tidemark_model::data::time::{Clock, EventTime};
use tidemark_node::{Node, NodeConfig, NodeMetrics};
use tidemark_server::net::link::Dialer;
use tidemark_server::net::port::Port;
use tidemark_server::telemetry::Telemetry;
use tokio::net::{TcpListener, UdpSocket};
use tokio::sync::watch;
use tokio_util::sync::{CancellationToken, DropGuard};

const VERSION: &str = "test";

/// Clock that the test sets.
#[derive(Debug)]
pub struct TestClock(AtomicI64);

impl TestClock {
    /// Makes a clock that stands still at this time.
    pub fn at(now: EventTime) -> Arc<Self> {
        Arc::new(Self(AtomicI64::new(now.as_unix_ms())))
    }

    /// Sets the clock.
    pub fn set(&self, now: EventTime) {
        self.0.store(now.as_unix_ms(), Ordering::SeqCst);
    }
}

impl Clock for TestClock {
    fn now(&self) -> EventTime {
        EventTime::from_unix_ms(self.0.load(Ordering::SeqCst))
    }
}

struct Running {
    node: Node,
    token: CancellationToken,
    _gossip: DropGuard,
}

/// Nodes and a coordinator in this process. Each shard has one owner by default.
pub struct Cluster {
    nodes: Vec<Option<Running>>,
    configs: Vec<NodeConfig>,
    /// Gossip address of each node.
    gossip: Vec<SocketAddr>,
    clock: Arc<dyn Clock>,
    metrics: NodeMetrics,
    membership_metrics: MembershipMetrics,
    registry: Arc<Mutex<Registry>>,
    telemetry: Telemetry,
    store: Option<Store>,
    starts: u64,
    /// Folder with each node's data (`n0`, `n1`, ...) and the shared history (`history`).
    pub folder: TempDir,
    /// HTTP client of the coordinator.
    pub http: Http,
    /// Address of the coordinator, `host:port`.
    pub http_address: String,
    /// Members that the coordinator sees.
    pub seen_by_coordinator: watch::Receiver<Arc<View>>,
    stop: CancellationToken,
}

impl Cluster {
    /// Starts nodes `n0`, `n1`, ... and a coordinator, with history in a folder. `change` adjusts the settings.
    pub async fn start(
        nodes: usize,
        shards: u32,
        clock: Arc<dyn Clock>,
        change: impl Fn(&mut NodeConfig, &mut CoordinatorConfig),
    ) -> Self {
        let cluster = Self::start_on(None, nodes, shards, clock, change).await;
        // Answers are partial until the coordinator has the settings of owners.
        let why_not = || async {
            let (status, reply) = cluster.http.get("/v1/settings").await;
            (nodes > 0 && status == 503).then_some(reply)
        };
        crate::churn::members::until("the settings are known", crate::WAIT_TIMEOUT, why_not).await;
        cluster
    }

    /// Starts a cluster on a given store.
    pub async fn start_on(
        store: Option<Store>,
        nodes: usize,
        shards: u32,
        clock: Arc<dyn Clock>,
        change: impl Fn(&mut NodeConfig, &mut CoordinatorConfig),
    ) -> Self {
        let folder = tempfile::tempdir().unwrap();
        // The nodes share a registry, as in one process. The coordinator has its own, as in another process.
        let mut registry = Registry::default();
        let telemetry = Telemetry::new(&mut registry, VERSION);
        let metrics = NodeMetrics::new(&mut registry);
        let membership_metrics = MembershipMetrics::new(&mut registry);
        let registry = Arc::new(Mutex::new(registry));
        let stop = CancellationToken::new();
        let shards = ShardCount::new(shards).unwrap();
        let mut coordinator_config = CoordinatorConfig {
            http: "127.0.0.1:0".parse().unwrap(),
            shards,
            replication: Replication::ONE,
            extensions: vec![Arc::new(Alerts::new(Vec::new())), Arc::new(CompareRoute)],
            ..CoordinatorConfig::default()
        };
        let mut cluster = Self {
            nodes: Vec::new(),
            configs: Vec::new(),
            gossip: Vec::new(),
            clock,
            metrics,
            membership_metrics,
            registry,
            telemetry,
            store,
            starts: 0,
            folder,
            http: Http::new(""),
            http_address: String::new(),
            seen_by_coordinator: watch::channel(Arc::default()).1,
            stop,
        };
        for node in 0..nodes {
            let id = NodeId::new(format!("n{node}")).unwrap();
            let data = cluster.folder.path().join(id.as_str());
            let mut config = NodeConfig::new(id, "127.0.0.1:0".parse().unwrap(), data);
            config.store = Some(StoreLocation::Folder(cluster.folder.path().join("history")));
            config.shards = shards;
            config.replication = Replication::ONE;
            change(&mut config, &mut coordinator_config);
            coordinator_config.replication = config.replication;
            cluster.nodes.push(None);
            cluster.configs.push(config);
            cluster.gossip.push("127.0.0.1:0".parse().unwrap());
            cluster.start_node(node).await;
        }
        let mut registry = Registry::default();
        let listener = listener(coordinator_config.http).await;
        let address = listener.local_addr().unwrap();
        let view = cluster.join_coordinator(address, &MembershipMetrics::new(&mut registry)).await;
        cluster.seen_by_coordinator = view.clone();
        let parts = tidemark_coordinator::CoordinatorParts {
            access: tidemark_server::access::Access::OPEN,
            tls: None,
            clock: Arc::clone(&cluster.clock),
            view,
            connect: Arc::new(Dialer::default()),
            port: Port::Listener(listener),
            producer: ProducerId::from_u128(address.port().into()),
            metrics: CoordinatorMetrics::new(&mut registry),
            telemetry: Telemetry::new(&mut registry, VERSION),
            registry: Arc::new(Mutex::new(registry)),
        };
        let coordinator = Coordinator::start(coordinator_config, parts, cluster.stop.clone()).await.unwrap();
        cluster.http_address = coordinator.address().to_string();
        cluster.http = Http::new(&cluster.http_address);
        for node in 0..nodes {
            cluster.until_active(node, nodes).await;
        }
        until_all_active(cluster.seen_by_coordinator.clone(), nodes).await;
        cluster
    }

    /// Adds the coordinator to the cluster as a member of its own, so that it outlives nodes. Returns its view.
    async fn join_coordinator(
        &self,
        http: SocketAddr,
        metrics: &MembershipMetrics,
    ) -> watch::Receiver<Arc<View>> {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        let gossip = socket.local_addr().unwrap();
        let id = NodeId::new("coordinator").unwrap();
        let config =
            self.membership(id.clone(), Role::Coordinator, http.to_string(), gossip, &self.configs[0]);
        let parts = tidemark_membership::MembershipParts {
            clock: Arc::clone(&self.clock),
            datagrams: Arc::new(socket),
            meter: metrics.of(&id),
            seed: 0,
        };
        Membership::start(config, parts, self.stop.clone()).unwrap().view()
    }

    fn membership(
        &self,
        id: NodeId,
        role: Role,
        address: String,
        gossip: SocketAddr,
        config: &NodeConfig,
    ) -> MembershipConfig {
        MembershipConfig {
            id,
            role,
            zone: None,
            address,
            gossip,
            seeds: self.gossip.iter().filter(|gossip| gossip.port() > 0).map(ToString::to_string).collect(),
            cluster: ClusterConfig {
                name: "in-process".to_owned(),
                shards: config.shards,
                replication: config.replication,
                schema: config.schema.fingerprint(),
            },
            // Keeps clusters of tests apart that run at the same time.
            key: ClusterKey::of(&self.folder.path().to_string_lossy()),
            timing: Timing::default(),
            folder: (role == Role::Node).then(|| config.data.join("membership")),
            version: VERSION.to_owned(),
        }
    }

    /// Returns the number of nodes, running or not.
    pub fn node_count(&self) -> usize {
        self.nodes.len()
    }

    /// Returns the view of a node.
    pub fn view(&self, node: usize) -> watch::Receiver<Arc<View>> {
        self.nodes[node].as_ref().expect("the node runs").node.view()
    }

    /// Waits until a node sees `nodes` nodes, all of them active.
    pub async fn until_active(&self, node: usize, nodes: usize) {
        until_all_active(self.view(node), nodes).await;
    }

    /// Returns the URL of a node's gRPC server.
    pub fn url(&self, node: usize) -> String {
        format!("http://{}", self.configs[node].listen)
    }

    /// Returns an HTTP client for a node. HTTP and gRPC share a port.
    pub fn http_of(&self, node: usize) -> Http {
        Http::new(&self.configs[node].listen.to_string())
    }

    /// Returns the sum of a metric over all nodes.
    pub fn metric(&self, name: &str) -> u64 {
        self.metric_where(name, "")
    }

    /// Returns the sum over all series whose labels contain this text.
    pub fn metric_where(&self, name: &str, labels: &str) -> u64 {
        let mut text = String::new();
        prometheus_client::encoding::text::encode(&mut text, &self.registry.lock()).unwrap();
        let is_it = |line: &&str| line.strip_prefix(name).is_some_and(|rest| rest.starts_with(['{', ' ']));
        let values = text
            .lines()
            .filter(is_it)
            .filter(|line| line.contains(labels))
            .filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok());
        values.sum()
    }

    /// Waits until `condition` holds.
    pub async fn until(&self, what: &str, condition: impl Fn(&Self) -> bool) {
        self.until_within(crate::WAIT_TIMEOUT, what, condition).await;
    }

    /// Waits until `condition` holds, for `within` at most.
    pub async fn until_within(&self, within: Duration, what: &str, condition: impl Fn(&Self) -> bool) {
        let deadline = tokio::time::Instant::now() + within;
        while !condition(self) {
            assert!(tokio::time::Instant::now() < deadline, "still not: {what}");
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }

    /// Waits until no node has uncommitted blocks.
    pub async fn until_committed(&self) {
        self.until_committed_within(crate::WAIT_TIMEOUT).await;
    }

    /// Waits until no node has uncommitted blocks, for `within` at most.
    pub async fn until_committed_within(&self, within: Duration) {
        let is_committed = |running: &Running| running.node.uncommitted_blocks() == 0;
        self.until_within(within, "all is committed", |cluster| {
            cluster.nodes.iter().flatten().all(is_committed)
        })
        .await;
    }

    /// Waits until every node has loaded the catalog of its store, so that no answer lacks history.
    pub async fn until_history_is_read(&self) {
        self.http.until_complete().await;
    }

    /// Stops a node, and waits until it has handed over its data and left.
    pub async fn stop_node(&mut self, node: usize) {
        let Running { node, token, _gossip } = self.nodes[node].take().expect("the node runs");
        token.cancel();
        node.stopped().await;
    }

    /// Stops all nodes at the same time.
    pub async fn stop_all_nodes(&mut self) {
        let running: Vec<Running> = self.nodes.iter_mut().filter_map(Option::take).collect();
        for Running { token, .. } in &running {
            token.cancel();
        }
        let stopped = running.into_iter().map(|Running { node, _gossip, .. }| async move {
            node.stopped().await;
            drop(_gossip);
        });
        join_all(stopped).await;
    }
}

impl Cluster {
    /// Stops a node without notice to the others, as far as this is possible within one process.
    pub async fn lose_node(&mut self, node: usize) {
        let Running { node, token, _gossip } = self.nodes[node].take().expect("the node runs");
        drop(_gossip);
        token.cancel();
        node.stopped().await;
    }

    /// Restarts a stopped node at its old address and in its old folder. `change` adjusts the settings.
    pub async fn start_node_with(&mut self, node: usize, change: impl FnOnce(&mut NodeConfig)) {
        change(&mut self.configs[node]);
        self.start_node(node).await;
    }

    /// Restarts a stopped node at its old address and in its old folder, and waits until it is active.
    pub async fn start_node(&mut self, node: usize) {
        self.begin_node(node).await;
        let running = self.nodes.iter().flatten().count();
        self.until_active(node, running).await;
    }

    /// Adds a node with the settings of `n0`, without starting it. Returns its number.
    pub fn add_node(&mut self) -> usize {
        let node = self.configs.len();
        let id = NodeId::new(format!("n{node}")).unwrap();
        let mut config = self.configs[0].clone();
        config.listen = "127.0.0.1:0".parse().unwrap();
        config.data = self.folder.path().join(id.as_str());
        config.id = id;
        self.nodes.push(None);
        self.configs.push(config);
        self.gossip.push("127.0.0.1:0".parse().unwrap());
        node
    }

    /// Starts a node, and returns as soon as it serves.
    pub async fn begin_node(&mut self, node: usize) {
        self.begin(node, true, None).await;
    }

    /// Starts a node whose gossip is dropped until the returned socket is opened. `address` replaces the address that it advertises.
    pub async fn begin_gated(&mut self, node: usize, address: Option<&str>) -> Arc<GatedSocket> {
        self.begin(node, false, address).await
    }

    async fn begin(&mut self, node: usize, is_heard: bool, address: Option<&str>) -> Arc<GatedSocket> {
        assert!(self.nodes[node].is_none(), "the node runs");
        let listener = listener(self.configs[node].listen).await;
        self.configs[node].listen = listener.local_addr().unwrap();
        let config = self.configs[node].clone();
        let socket = socket(self.gossip[node]).await;
        self.gossip[node] = socket.local_addr().unwrap();
        let datagrams = Arc::new(GatedSocket::new(socket, is_heard));
        self.starts += 1;
        let address = address.map_or_else(|| config.listen.to_string(), str::to_owned);
        let membership = self.membership(config.id.clone(), Role::Node, address, self.gossip[node], &config);
        let parts = tidemark_membership::MembershipParts {
            clock: Arc::clone(&self.clock),
            datagrams: datagrams.clone(),
            meter: self.membership_metrics.of(&config.id),
            seed: self.starts,
        };
        let gossip = CancellationToken::new();
        let membership = Membership::start(membership, parts, gossip.clone()).unwrap();
        let parts = tidemark_node::NodeParts {
            access: tidemark_server::access::Access::OPEN,
            tls: None,
            clock: Arc::clone(&self.clock),
            metrics: self.metrics.clone(),
            registry: Arc::clone(&self.registry),
            telemetry: self.telemetry.clone(),
            port: Port::Listener(listener),
            membership,
            connect: Arc::new(Dialer::default()),
            journal: None,
            store: self.store.clone(),
            seed: self.starts,
            resident_bytes: None,
        };
        let token = self.stop.child_token();
        let started = Node::start(config, parts, token.clone()).await.unwrap();
        self.nodes[node] = Some(Running { node: started, token, _gossip: gossip.drop_guard() });
        datagrams
    }
}

/// Waits until a view has `nodes` nodes, all of them active.
async fn until_all_active(mut view: watch::Receiver<Arc<View>>, nodes: usize) {
    let all = |view: &Arc<View>| {
        view.nodes().count() == nodes && view.nodes().all(|node| node.state == MemberState::Active)
    };
    let met =
        tokio::time::timeout(crate::WAIT_TIMEOUT, view.wait_for(all)).await.is_ok_and(|met| met.is_ok());
    assert!(met, "{:?}", view.borrow());
}

/// Opens a TCP port. Retries, because a port may stay in use for a moment.
async fn listener(address: SocketAddr) -> TcpListener {
    let deadline = tokio::time::Instant::now() + crate::WAIT_TIMEOUT;
    loop {
        match TcpListener::bind(address).await {
            Ok(listener) => return listener,
            Err(error) => assert!(tokio::time::Instant::now() < deadline, "{address}: {error}"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

/// Opens a UDP port in the same way.
async fn socket(address: SocketAddr) -> UdpSocket {
    let deadline = tokio::time::Instant::now() + crate::WAIT_TIMEOUT;
    loop {
        match UdpSocket::bind(address).await {
            Ok(socket) => return socket,
            Err(error) => assert!(tokio::time::Instant::now() < deadline, "{address}: {error}"),
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}
