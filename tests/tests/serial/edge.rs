//! An edge as a separate process, while its cluster is up, down, killed and restarted.
//!
//! Every event that the edge accepted must count once, and the edge must respond quickly.

use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::processes::{Process, free_port};
use tidemark_tests::clusters::secured::Secured;
use tidemark_tests::http::{Http, until_ready};

const NODE_READY: &str = "coordinator is listening";
const EDGE_READY: &str = "the edge is listening";
const SITE: &str = "edge.example";
const CLIENTS: u64 = 16;

struct TestWorld {
    folder: tempfile::TempDir,
    node: String,
    http: String,
    edge: String,
}

impl TestWorld {
    fn new() -> Self {
        let [node, http, edge] = [0; 3].map(|_| format!("127.0.0.1:{}", free_port()));
        Self { folder: tempfile::tempdir().unwrap(), node, http, edge }
    }

    fn path(&self, name: &str) -> String {
        self.folder.path().join(name).to_str().unwrap().to_owned()
    }

    async fn start_node(&self) -> Process {
        let data = self.path("node");
        let at = [
            "node", "--single", "--listen", &self.node, "--http", &self.http, "--data", &data, "--shards",
            "16",
        ];
        Process::start(&at, NODE_READY).await.unwrap_or_else(|seen| panic!("{seen}"))
    }

    async fn start_edge(&self) -> Process {
        self.start_edge_with(&[]).await
    }

    async fn start_edge_with(&self, settings: &[&str]) -> Process {
        let to = format!("http://{}", self.node);
        let spool = self.path("edge");
        let at = ["edge", "--listen", &self.edge, "--to", &to, "--spool", &spool, "--sites", SITE];
        let arguments: Vec<&str> =
            at.iter().chain(&["--address-rate", "0"]).chain(settings).copied().collect();
        let edge = Process::start(&arguments, EDGE_READY).await.unwrap_or_else(|seen| panic!("{seen}"));
        until_ready(std::slice::from_ref(&self.edge)).await;
        edge
    }

    async fn views(&self) -> BTreeMap<String, u64> {
        let question = json!({"site": SITE, "from": "-1h", "groupBy": ["url"], "limit": 10_000});
        let rows = Http::new(&self.http).rows(question).await;
        rows.iter().map(|row| (row[0].as_str().unwrap().to_owned(), row[1].as_u64().unwrap())).collect()
    }
}

/// Posts events one at a time, each with a URL of its own, until the edge is gone. Returns the accepted events and the latency of each.
async fn post(edge: String, next: Arc<AtomicU64>, stop: Arc<AtomicU64>) -> (Vec<u64>, Vec<Duration>) {
    let client = tidemark_tests::http::plain_client().build().unwrap();
    let mut taken = Vec::new();
    let mut times = Vec::new();
    loop {
        let number = next.fetch_add(1, Ordering::Relaxed);
        if number >= stop.load(Ordering::Relaxed) {
            return (taken, times);
        }
        let body = json!({"site": SITE, "events": [{"url": format!("/{number}")}]}).to_string();
        let started = Instant::now();
        let sent =
            client.post(format!("http://{edge}/v1/collect")).body(body).timeout(WAIT_TIMEOUT).send().await;
        // The edge was killed during the request, so the outcome is unknown.
        let Ok(reply) = sent else { return (taken, times) };
        assert_eq!(reply.status(), 204, "{}", reply.text().await.unwrap());
        taken.push(number);
        times.push(started.elapsed());
    }
}

/// Posts from many clients at the same time.
async fn post_all(edge: &str, next: &Arc<AtomicU64>, stop: &Arc<AtomicU64>) -> (Vec<u64>, Vec<Duration>) {
    let clients: Vec<_> = (0..CLIENTS)
        .map(|_| tokio::spawn(post(edge.to_owned(), Arc::clone(next), Arc::clone(stop))))
        .collect();
    let mut taken = Vec::new();
    let mut times = Vec::new();
    for client in clients {
        let (its, took) = client.await.unwrap();
        taken.extend(its);
        times.extend(took);
    }
    (taken, times)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn browsers_need_no_token_at_an_edge_with_tls_and_tokens() {
    let _turn = crate::TURN.write().await;
    let secured = Secured::with_certificates(&["localhost"]).with_token();
    let world = TestWorld::new();
    let _node = world.start_node().await;
    let certs = secured.certs();
    let tokens = secured.tokens();
    let to = format!("http://{}", world.node);
    let spool = world.path("edge");
    let _edge = Process::start(
        &[
            "edge",
            "--listen",
            &world.edge,
            "--to",
            &to,
            "--spool",
            &spool,
            "--sites",
            SITE,
            "--tls",
            certs.to_str().unwrap(),
            "--tokens",
            tokens.to_str().unwrap(),
        ],
        EDGE_READY,
    )
    .await
    .unwrap_or_else(|seen| panic!("{seen}"));
    let client = secured.http();
    let url = |path: &str| format!("https://localhost:{}{path}", world.edge.rsplit(':').next().unwrap());
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while client.get(url("/readyz")).send().await.unwrap().status() != 200 {
        assert!(Instant::now() < deadline, "the edge has not reached a node");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    for path in ["/s.js", "/tidemark.js", "/healthz"] {
        let reply = client.get(url(path)).send().await.unwrap();
        assert_eq!(reply.status(), 200, "{path}: {}", reply.text().await.unwrap());
    }
    let page = |path: &str| format!("https://{SITE}{path}");
    let posts = [
        ("/e", json!({"site": SITE, "events": [{"url": "/own"}]})),
        ("/v1/collect", json!({"site": SITE, "events": [{"url": "/older"}]})),
        ("/api/event", json!({"n": "pageview", "d": SITE, "u": page("/plausible")})),
        ("/v1/page", json!({"anonymousId": "a", "context": {"page": {"url": page("/segment")}}})),
    ];
    for (path, body) in posts {
        // Segment's libraries send their key like this.
        let post = client.post(url(path)).basic_auth("write-key", Some("")).header("origin", page(""));
        let reply = post.body(body.to_string()).send().await.unwrap();
        assert!(reply.status().is_success(), "{path}: {} {}", reply.status(), reply.text().await.unwrap());
    }
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while world.views().await.len() < 4 {
        assert!(Instant::now() < deadline, "{:?}", world.views().await);
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert_eq!(client.get(url("/metrics")).send().await.unwrap().status(), 401);
    let with_token = client.get(url("/metrics")).bearer_auth(secured.token()).send().await.unwrap();
    assert_eq!(with_token.status(), 200);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn accepted_events_count_once_although_the_cluster_is_down_and_the_edge_is_killed() {
    let _turn = crate::TURN.write().await;
    tidemark_server::crypto::install_provider();
    let world = TestWorld::new();
    let next = Arc::new(AtomicU64::new(0));
    let never = Arc::new(AtomicU64::new(u64::MAX));
    let node = world.start_node().await;
    let mut taken = BTreeSet::new();
    let mut node = Some(node);
    for life in 0..4 {
        let edge = world.start_edge().await;
        let address = world.edge.clone();
        let clients_next = Arc::clone(&next);
        let clients_stop = Arc::clone(&never);
        let posting = tokio::spawn(async move { post_all(&address, &clients_next, &clients_stop).await.0 });
        // Some events go to a running node. Then the node is killed, and the edge still accepts more.
        let seen = next.load(Ordering::Relaxed);
        until("some are taken", || next.load(Ordering::Relaxed) > seen + 200).await;
        if life == 1 {
            node.take().unwrap().kill().await;
        }
        until("some more are taken", || next.load(Ordering::Relaxed) > seen + 500).await;
        edge.kill().await;
        taken.extend(posting.await.unwrap());
    }
    // The edge was restarted twice without its cluster.
    assert!(node.is_none() && taken.len() > 1_000, "{} were taken", taken.len());
    let _node = world.start_node().await;
    let _edge = world.start_edge().await;
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        let views = world.views().await;
        let missing = taken.iter().filter(|number| !views.contains_key(&format!("/{number}"))).count();
        if missing == 0 {
            assert!(views.values().all(|&views| views == 1), "an event counts twice");
            // Further events were on disk, but the edge was killed before it could respond.
            assert!(views.len() <= taken.len() + 4 * CLIENTS as usize, "{} of {}", views.len(), taken.len());
            break;
        }
        assert!(Instant::now() < deadline, "{missing} of {} that were taken are not counted", taken.len());
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_edge_responds_quickly_with_and_without_its_cluster_and_loses_nothing_when_it_stops() {
    let _turn = crate::TURN.write().await;
    const EVENTS: u64 = 1_500;
    tidemark_server::crypto::install_provider();
    let world = TestWorld::new();
    let node = world.start_node().await;
    // Syncs rarely, because a disk may stall for a second, which would hide the effect of the cluster.
    let edge = world.start_edge_with(&["--sync", "interval:60000ms"]).await;
    let next = Arc::new(AtomicU64::new(0));
    let (with, mut present) = post_all(&world.edge, &next, &Arc::new(AtomicU64::new(EVENTS))).await;
    node.kill().await;
    next.store(EVENTS, Ordering::Relaxed);
    let (without, mut away) = post_all(&world.edge, &next, &Arc::new(AtomicU64::new(2 * EVENTS))).await;
    for (what, times) in [("there", &mut present), ("away", &mut away)] {
        times.sort();
        let at = |share: f64| times[((times.len() as f64 * share) as usize).min(times.len() - 1)];
        let p50 = at(0.5);
        let p90 = at(0.9);
        let p99 = at(0.99);
        // Written to the terminal directly, because the test runner hides the output of passing tests.
        let _ = writeln!(
            std::io::stderr().lock(),
            "an edge with its cluster {what}: {} replies to {CLIENTS} clients, p50 {p50:?}, p99 {p99:?}",
            times.len()
        );
        // Other programs on the machine delay single replies by seconds, but not a tenth of them.
        assert!(p90 < Duration::from_millis(500), "p90 {p90:?} with the cluster {what}");
    }
    assert_eq!((with.len() + without.len()) as u64, 2 * EVENTS);
    // The spool keeps its events when the edge is stopped.
    assert_eq!(edge.terminate().await, Some(0));
    assert!(Path::new(&world.path("edge/salts")).exists());
    let _node = world.start_node().await;
    let _edge = world.start_edge().await;
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while world.views().await.values().sum::<u64>() < 2 * EVENTS {
        assert!(Instant::now() < deadline, "{:?}", world.views().await.len());
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    assert!(world.views().await.values().all(|&views| views == 1));
}

async fn until(what: &str, condition: impl Fn() -> bool) {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    while !condition() {
        assert!(Instant::now() < deadline, "not yet: {what}");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}
