//! Coordinator with fake nodes, on real sockets and at a fixed time.

use super::fake_node::FakeNode;
use super::http_client::{self, Reply};
use crate::{Coordinator, CoordinatorConfig, CoordinatorMetrics, CoordinatorParts, RunningCoordinator};
use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use serde_json::Value;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::cluster::member::{Member, NodeId, View};
use tidemark_model::cluster::placement::{Placement, Replication};
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::blocks::split::{SplitRules, split};
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::frames::shard::ShardRules;
use tidemark_model::data::time::{Clock, EventTime};
use tidemark_model::data::web::canonical::KeepParams;
use tidemark_proto::v1;
use tidemark_proto::v1::analytics_client::AnalyticsClient;
use tidemark_server::net::link::{Connect, Dialer};
use tidemark_server::net::port::Port;
use tidemark_server::telemetry::Telemetry;
use tokio::net::TcpSocket;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::transport::{Channel, Endpoint};

struct FixedClock(EventTime);

impl Clock for FixedClock {
    fn now(&self) -> EventTime {
        self.0
    }
}

/// Returns the time of all tests, 2026-11-22T12:02:30Z.
pub(crate) fn now() -> EventTime {
    EventTime::parse_rfc3339("2026-11-22T12:02:30Z").unwrap()
}

/// Maximum latency of an answer with these settings, on a machine that is busy with other tests.
pub(crate) const MAX_ANSWER_TIME: Duration = Duration::from_millis(2500);

/// Returns settings with any port, one owner per shard, and short time limits.
pub(crate) fn config() -> CoordinatorConfig {
    CoordinatorConfig {
        http: SocketAddr::from((Ipv4Addr::LOCALHOST, 0)),
        replication: Replication::ONE,
        query_timeout: Duration::from_millis(600),
        ingest_timeout: Duration::from_secs(2),
        ..CoordinatorConfig::default()
    }
}

pub(crate) struct TestCluster {
    pub(crate) nodes: Vec<FakeNode>,
    pub(crate) address: SocketAddr,
    pub(crate) view: watch::Sender<Arc<View>>,
    pub(crate) stop: CancellationToken,
    pub(crate) running: Option<RunningCoordinator>,
    rules: ShardRules,
    replication: Replication,
}

impl TestCluster {
    /// Starts fake nodes and a coordinator.
    pub(crate) async fn of(nodes: usize) -> Self {
        Self::with(nodes, Vec::new(), config()).await
    }

    /// Starts fake nodes and a coordinator, with further members in the view and other settings.
    pub(crate) async fn with(nodes: usize, others: Vec<Member>, config: CoordinatorConfig) -> Self {
        let rules = rules(&config);
        let replication = config.replication;
        let mut started = Vec::new();
        for at in 0..nodes {
            started.push(FakeNode::start(&format!("n{at}"), &rules, now()).await);
        }
        let members = started.iter().map(|node| node.member.clone()).chain(others);
        let (view, receiver) = watch::channel(Arc::new(View::new(members.collect()).unwrap()));
        let stop = CancellationToken::new();
        let parts = parts(receiver, Port::Address(config.http), Arc::new(Dialer::default()));
        let running = Coordinator::start(config, parts, stop.clone()).await.unwrap();
        let address = running.address();
        Self { nodes: started, address, view, stop, running: Some(running), rules, replication }
    }

    /// Counts events on the nodes that own their shards.
    pub(crate) fn ingest(&self, events: Vec<v1::Event>) {
        self.ingest_batch(1, events);
    }

    /// Counts events like [`ingest`](Self::ingest), in a batch of this number.
    pub(crate) fn ingest_batch(&self, seq: u64, events: Vec<v1::Event>) {
        ingest(&self.nodes, &self.placement(), &self.rules, seq, events);
    }

    fn placement(&self) -> Placement {
        Placement::of(&self.view.borrow(), self.rules.shards, self.replication)
    }

    pub(crate) async fn get(&self, path: &str) -> Reply {
        http_client::get(self.address, path).await
    }

    pub(crate) async fn post(&self, path: &str, body: impl AsRef<[u8]>) -> Reply {
        http_client::post(self.address, path, body).await
    }

    /// Sends a post with further headers. Each header includes its line break.
    pub(crate) async fn post_with(&self, path: &str, headers: &str, body: impl AsRef<[u8]>) -> Reply {
        http_client::request_with(self.address, "POST", path, headers, body.as_ref()).await
    }

    pub(crate) async fn query(&self, query: &Value) -> Value {
        let reply = self.post("/v1/query", query.to_string()).await;
        assert_eq!(reply.status, 200, "{}", reply.text());
        reply.json()
    }

    /// Returns the number of shards of which a member is the first reader.
    pub(crate) fn shards_of(&self, id: &NodeId) -> usize {
        let placement = self.placement();
        let is_first = |&shard: &_| placement.readers(shard).next().is_some_and(|node| node.id == *id);
        placement.shards().filter(is_first).count()
    }

    pub(crate) async fn channel(&self) -> Channel {
        Endpoint::from_shared(format!("http://{}", self.address)).unwrap().connect().await.unwrap()
    }

    pub(crate) async fn analytics(&self) -> AnalyticsClient<Channel> {
        AnalyticsClient::new(self.channel().await)
    }
}

impl Drop for TestCluster {
    fn drop(&mut self) {
        self.stop.cancel();
    }
}

pub(crate) fn rules(config: &CoordinatorConfig) -> ShardRules {
    ShardRules { schema: Arc::clone(&config.schema), shards: config.shards, times: TimeRules::default() }
}

/// Counts events on all nodes that own their shards.
pub(crate) fn ingest(
    nodes: &[FakeNode],
    placement: &Placement,
    rules: &ShardRules,
    seq: u64,
    events: Vec<v1::Event>,
) {
    let keep_params = KeepParams::default();
    let shards = rules.shards;
    let rules =
        SplitRules { schema: Some(&rules.schema), keep_params: &keep_params, times: rules.times, shards };
    let batch = v1::EventBatch { producer: ProducerId::from_u128(1).to_wire(), seq, sealed_at_ms: 0, events };
    for block in &split(&batch, &rules, now()).unwrap().blocks {
        for owner in placement.writers(shards.shard(block.shard).unwrap()) {
            // Events for other owners are dropped.
            if let Some(node) = nodes.iter().find(|node| node.member.id == owner.id) {
                node.apply(block);
            }
        }
    }
}

pub(crate) fn parts(
    view: watch::Receiver<Arc<View>>,
    port: Port,
    connect: Arc<dyn Connect>,
) -> CoordinatorParts {
    let mut registry = Registry::default();
    CoordinatorParts {
        access: tidemark_server::access::Access::OPEN,
        tls: None,
        clock: Arc::new(FixedClock(now())),
        view,
        connect,
        port,
        producer: ProducerId::from_u128(42),
        metrics: CoordinatorMetrics::new(&mut registry),
        telemetry: Telemetry::default(),
        registry: Arc::new(Mutex::new(registry)),
    }
}

/// Returns a member at an unused address. The port stays reserved, so that no other test can listen on it.
pub(crate) fn dead_member(name: &str) -> Member {
    let held = TcpSocket::new_v4().unwrap();
    held.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let address = held.local_addr().unwrap().to_string();
    std::mem::forget(held);
    Member::node(NodeId::new(name).unwrap(), address)
}

/// Returns a page view, five minutes ago.
pub(crate) fn event(site: &str, url: &str, visitor: &str, dimensions: &[(&str, &str)]) -> v1::Event {
    let entry = |&(key, value): &(&str, &str)| v1::event::DimensionsEntry {
        key: key.to_owned().into(),
        value: value.to_owned().into(),
    };
    v1::Event {
        site: site.to_owned().into(),
        url: url.to_owned().into(),
        time_ms: now().as_unix_ms() - 300_000,
        visitor: visitor.to_owned().into(),
        dimensions: dimensions.iter().map(entry).collect(),
        ..v1::Event::default()
    }
}
