//! Coordinator with fake nodes, without sockets. For tests with paused time: it advances only while all tasks wait, so that
//! computation takes no time.

use super::fake_node::FakeNode;
use super::test_cluster::{ingest, now, parts, rules};
use crate::{Coordinator, CoordinatorConfig, RunningCoordinator};
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{Method, Request, StatusCode};
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::BTreeMap;
use std::io;
use std::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tidemark_model::cluster::member::View;
use tidemark_model::cluster::placement::{Placement, Replication};
use tidemark_model::data::frames::shard::ShardRules;
use tidemark_proto::v1;
use tidemark_proto::v1::analytics_client::AnalyticsClient;
use tidemark_server::net::link::{AddressError, Connect, Link, LinkError};
use tidemark_server::net::port::Port;
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tower::ServiceExt as _;

/// In-memory network: connects to services by address.
#[derive(Clone, Default)]
struct Net(Arc<Mutex<BTreeMap<String, Router>>>);

impl std::fmt::Debug for Net {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Net")
    }
}

impl Connect for Net {
    fn connect(&self, address: &str) -> Result<Link, AddressError> {
        let net = Arc::clone(&self.0);
        let address = address.to_owned();
        Ok(Link::new(tower::service_fn(move |request: Request<tonic::body::Body>| {
            let router = net.lock().get(&address).cloned();
            async move {
                let Some(router) = router else {
                    return Err(LinkError::new(io::Error::from(io::ErrorKind::ConnectionRefused)));
                };
                let reply = router.oneshot(request.map(Body::new)).await.map_err(LinkError::new)?;
                Ok(reply.map(tonic::body::Body::new))
            }
        })))
    }
}

/// Fake nodes with a coordinator.
pub(crate) struct PausedCluster {
    pub(crate) nodes: Vec<FakeNode>,
    pub(crate) view: watch::Sender<Arc<View>>,
    pub(crate) running: RunningCoordinator,
    pub(crate) stop: CancellationToken,
    batches: AtomicU64,
    net: Net,
    router: Router,
    rules: ShardRules,
    replication: Replication,
}

/// Returns settings with two owners per shard, and two seconds for a query.
pub(crate) fn paused_config() -> CoordinatorConfig {
    CoordinatorConfig {
        replication: Replication::DEFAULT,
        query_timeout: Duration::from_secs(2),
        ..CoordinatorConfig::default()
    }
}

impl PausedCluster {
    pub(crate) async fn of(nodes: usize) -> Self {
        Self::with(nodes, paused_config()).await
    }

    pub(crate) async fn with(nodes: usize, config: CoordinatorConfig) -> Self {
        let net = Net::default();
        let rules = rules(&config);
        let replication = config.replication;
        let node = |at| FakeNode::new(&format!("n{at}"), format!("n{at}:1"), &rules, now());
        let nodes: Vec<FakeNode> = (0..nodes).map(node).collect();
        let (view, receiver) = watch::channel(Arc::new(view_of(&nodes)));
        let taken = Arc::new(Mutex::new(None));
        let taker = Arc::clone(&taken);
        let port = Port::InMemory {
            address: SocketAddr::from((Ipv4Addr::LOCALHOST, 8100)),
            take: Box::new(move |router| *taker.lock() = Some(router)),
        };
        let stop = CancellationToken::new();
        let parts = parts(receiver, port, Arc::new(net.clone()));
        let running = Coordinator::start(config, parts, stop.clone()).await.unwrap();
        let router = taken.lock().take().expect("given away");
        let batches = AtomicU64::new(0);
        let cluster = Self { nodes, view, running, stop, batches, net, router, rules, replication };
        for node in 0..cluster.nodes.len() {
            cluster.restart(node);
        }
        cluster
    }

    /// Makes a node unreachable. The view does not change.
    pub(crate) fn kill(&self, node: usize) {
        self.net.0.lock().remove(&self.nodes[node].member.address);
    }

    pub(crate) fn serve(&self, address: &str, router: Router) {
        self.net.0.lock().insert(address.to_owned(), router);
    }

    /// Makes a node leave all further calls unanswered.
    pub(crate) fn pause(&self, node: usize) {
        let silent = Router::new().fallback(std::future::pending::<()>);
        self.net.0.lock().insert(self.nodes[node].member.address.clone(), silent);
    }

    pub(crate) async fn post_events(&self, body: impl Into<Body>) -> u16 {
        let request = Request::post("/v1/events").body(body.into()).unwrap();
        self.router.clone().oneshot(request).await.unwrap().status().as_u16()
    }

    pub(crate) fn restart(&self, node: usize) {
        let node = &self.nodes[node];
        self.net.0.lock().insert(node.member.address.clone(), node.routes().into_axum_router());
    }

    pub(crate) fn placement(&self) -> Placement {
        Placement::of(&self.view.borrow(), self.rules.shards, self.replication)
    }

    /// Returns the shards of which a node is the first reader.
    pub(crate) fn first_of(&self, node: usize) -> Vec<u32> {
        let placement = self.placement();
        let id = &self.nodes[node].member.id;
        let is_first = |&shard: &_| placement.readers(shard).next().is_some_and(|reader| reader.id == *id);
        placement.shards().filter(is_first).map(|shard| shard.get()).collect()
    }

    pub(crate) fn ingest(&self, events: Vec<v1::Event>) {
        let seq = self.batches.fetch_add(1, Ordering::Relaxed) + 1;
        ingest(&self.nodes, &self.placement(), &self.rules, seq, events);
    }

    /// Starts another coordinator for the same nodes.
    pub(crate) async fn another_coordinator(&self) -> AnalyticsClient<Link> {
        let taken = Arc::new(Mutex::new(None));
        let taker = Arc::clone(&taken);
        let port = Port::InMemory {
            address: SocketAddr::from((Ipv4Addr::LOCALHOST, 8101)),
            take: Box::new(move |router| *taker.lock() = Some(router)),
        };
        let parts = parts(self.view.subscribe(), port, Arc::new(self.net.clone()));
        Coordinator::start(paused_config(), parts, self.stop.clone()).await.unwrap();
        client_of(taken.lock().take().expect("given away"))
    }

    /// Returns a response with a streaming body.
    pub(crate) async fn get(&self, path: &str, headers: &[(&str, &str)]) -> axum::response::Response {
        let mut request = Request::builder().uri(path);
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        self.router.clone().oneshot(request.body(Body::empty()).unwrap()).await.unwrap()
    }

    pub(crate) async fn request(&self, method: Method, path: &str, body: String) -> (StatusCode, Vec<u8>) {
        let request = Request::builder().method(method).uri(path).body(Body::from(body)).unwrap();
        let reply = self.router.clone().oneshot(request).await.unwrap();
        (reply.status(), to_bytes(reply.into_body(), usize::MAX).await.unwrap().to_vec())
    }

    pub(crate) async fn query(&self, query: &Value) -> Value {
        let (status, body) = self.request(Method::POST, "/v1/query", query.to_string()).await;
        assert_eq!(status, 200, "{}", String::from_utf8_lossy(&body));
        serde_json::from_slice(&body).unwrap()
    }

    pub(crate) fn analytics(&self) -> AnalyticsClient<Link> {
        client_of(self.router.clone())
    }

    pub(crate) async fn metric(&self, name: &str) -> u64 {
        let (_, body) = self.request(Method::GET, "/metrics", String::new()).await;
        let text = String::from_utf8(body).unwrap();
        let line = text.lines().find(|line| line.starts_with(name)).expect(name);
        line.rsplit(' ').next().unwrap().parse().unwrap()
    }
}

fn client_of(router: Router) -> AnalyticsClient<Link> {
    let net = Net::default();
    net.0.lock().insert("here:1".to_owned(), router);
    AnalyticsClient::new(net.connect("here:1").unwrap())
}

pub(crate) fn view_of(nodes: &[FakeNode]) -> View {
    View::new(nodes.iter().map(|node| node.member.clone()).collect()).unwrap()
}
