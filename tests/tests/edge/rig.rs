//! An edge and a node in one process, and requests to them.

use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use reqwest::{RequestBuilder, Response, StatusCode};
use serde_json::{Value, json};
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tidemark_edge::{Edge, EdgeConfig, EdgeMetrics, EdgeParts, PlaceDatabase, RunningEdge, Sites};
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::time::EventTime;
use tidemark_server::net::link::Dialer;
use tidemark_server::telemetry::Telemetry;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::in_process::{Cluster, TestClock};
use tidemark_tests::http::{Http, rows_of};
use tokio::net::TcpListener;
use tokio_util::sync::{CancellationToken, DropGuard};

pub(super) const NOW: EventTime = EventTime::from_unix_ms(1_773_129_660_000);
pub(super) const PAGE: &str = "https://www.shop.example";
pub(super) const CHROME: &str = "Mozilla/5.0 (Linux; Android 10; K) AppleWebKit/537.36 (KHTML, like Gecko) Chrome/122.0.0.0 Mobile Safari/537.36";

pub(super) struct TestEdge {
    pub(super) cluster: Option<Cluster>,
    pub(super) clock: Arc<TestClock>,
    pub(super) edge: RunningEdge,
    pub(super) client: reqwest::Client,
    _folder: tempfile::TempDir,
    _stop: DropGuard,
}

impl TestEdge {
    pub(super) async fn start() -> Self {
        Self::start_with(|_| {}).await
    }

    pub(super) async fn start_with(change: impl FnOnce(&mut EdgeConfig)) -> Self {
        let clock = TestClock::at(NOW);
        let cluster = Cluster::start(1, 4, clock.clone(), |_, _| {}).await;
        let node = cluster.url(0);
        Self::start_on(node, Some(cluster), clock, change).await.ready().await
    }

    pub(super) async fn ready(self) -> Self {
        let deadline = Instant::now() + WAIT_TIMEOUT;
        while self.get("/readyz").send().await.unwrap().status() != StatusCode::OK {
            assert!(Instant::now() < deadline, "the edge is not ready");
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        self
    }

    pub(super) async fn start_on(
        node: String,
        cluster: Option<Cluster>,
        clock: Arc<TestClock>,
        change: impl FnOnce(&mut EdgeConfig),
    ) -> Self {
        tidemark_server::crypto::install_provider();
        let folder = tempfile::tempdir().unwrap();
        let sites = Sites::parse(["shop.example", "other.example=https://elsewhere.example"]).unwrap();
        let mut config =
            EdgeConfig { spool: folder.path().join("edge"), ..EdgeConfig::new(vec![node], sites) };
        change(&mut config);
        let file =
            Path::new(env!("CARGO_MANIFEST_DIR")).parent().unwrap().join("edge/tests/data/countries.mmdb");
        let mut registry = Registry::default();
        let stop = CancellationToken::new();
        let parts = EdgeParts {
            access: tidemark_server::access::Access::OPEN,
            tls: None,
            clock: clock.clone(),
            port: tidemark_server::net::port::Port::Listener(TcpListener::bind("127.0.0.1:0").await.unwrap()),
            connect: Arc::new(Dialer::default()),
            producer: ProducerId::from_u128(if cluster.is_some() { 7 } else { 8 }),
            entropy: Arc::new(|bytes| {
                bytes.fill(7);
                Ok(())
            }),
            geo: Some(PlaceDatabase::open(&file).unwrap()),
            metrics: EdgeMetrics::new(&mut registry),
            telemetry: Telemetry::default(),
            registry: Arc::new(Mutex::new(registry)),
        };
        let edge = Edge::start(config, parts, stop.clone()).await.unwrap();
        let client = tidemark_tests::http::plain_client().build().unwrap();
        Self { cluster, clock, edge, client, _folder: folder, _stop: stop.drop_guard() }
    }

    /// Stops the edge on purpose, and leaves its cluster running.
    pub(super) async fn stop(self) -> Option<Cluster> {
        let Self { cluster, edge, _stop: stop, _folder: folder, .. } = self;
        drop(stop);
        edge.stopped().await.unwrap();
        drop(folder);
        cluster
    }

    pub(super) fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.edge.address())
    }

    pub(super) fn get(&self, path: &str) -> RequestBuilder {
        self.client.get(self.url(path))
    }

    /// Returns a post as a browser's `sendBeacon` sends it, from a page of the shop.
    pub(super) fn beacon(&self, post: &Value) -> RequestBuilder {
        let post = self.client.post(self.url("/v1/collect")).body(post.to_string());
        post.header("content-type", "text/plain;charset=UTF-8")
            .header("origin", PAGE)
            .header("user-agent", CHROME)
    }

    pub(super) async fn status(request: RequestBuilder) -> StatusCode {
        request.send().await.unwrap().status()
    }

    /// Waits until `views` are counted, and returns the rows of a query.
    pub(super) async fn rows(&self, views: u64, measures: &[&str], by: &[&str]) -> Vec<Vec<Value>> {
        let http = Http::new(&self.cluster.as_ref().unwrap().http_address.to_string());
        let deadline = Instant::now() + WAIT_TIMEOUT;
        loop {
            let all = http.query(json!({"site": "*", "from": "-1h", "measures": ["views"]})).await;
            if rows_of(&all).first().is_some_and(|row| row[0] == views) {
                break;
            }
            assert!(Instant::now() < deadline, "{all}");
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        http.rows(json!({"site": "*", "from": "-1h", "measures": measures, "groupBy": by})).await
    }

    /// Returns the value of a line in the metrics.
    pub(super) async fn metric(&self, line: &str) -> u64 {
        let text = self.get("/metrics").send().await.unwrap().text().await.unwrap();
        let value = text.lines().find_map(|text| text.strip_prefix(line)?.strip_prefix(' '));
        value.unwrap_or_else(|| panic!("no {line} in\n{text}")).parse().unwrap()
    }

    pub(super) async fn refused(&self, reason: &str) -> u64 {
        self.metric(&format!("tidemark_edge_requests_refused_total{{reason=\"{reason}\"}}")).await
    }
}

pub(super) fn view(url: &str) -> Value {
    json!({"site": "shop.example", "events": [{"url": url}]})
}

pub(super) async fn code(reply: Response) -> (u16, String) {
    let status = reply.status().as_u16();
    let body: Value = reply.json().await.unwrap();
    (status, body["code"].as_str().unwrap().to_owned())
}
