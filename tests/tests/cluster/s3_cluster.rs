//! Clusters with their history on S3.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

use std::path::Path;
use std::process::Stdio;
use std::time::Duration;
use tidemark_coordinator::CoordinatorConfig;
use tidemark_history::retention::Retention;
use tidemark_history::store::s3_server::S3Server;
use tidemark_history::store::{Store, StoreLocation};
use tidemark_node::NodeConfig;
use tidemark_tests::clusters::in_process::Cluster;
use tidemark_tests::clusters::processes::{free_port, program, run};
use tidemark_tests::http::Http;
use tidemark_tests::traffic::history_support::{assert_sound, files, noon, quick};
use tidemark_tests::traffic::logs::{ACCEPT_LATE, KnownLog, assert_answers, stored_events};
use tokio::process::{Child, Command};
use tokio::time::Instant;

/// Differs from the log's own site, whose pages would not count as referrers.
const SITE: &str = "log.example";
const NODES: usize = 3;
const SHARDS: u32 = 16;

fn s3() -> S3Server {
    S3Server::start(&["tide"]).unwrap()
}

/// Adjusts settings for a log that is years old.
fn relax_timeouts(node: &mut NodeConfig, coordinator: &mut CoordinatorConfig) {
    quick(node, coordinator);
    node.times.accept_late = ACCEPT_LATE;
    node.retention = Retention { five_minutes: ACCEPT_LATE, raw: ACCEPT_LATE, days: ACCEPT_LATE }.into();
    node.compact_after = ACCEPT_LATE;
}

async fn restart(cluster: &mut Cluster, change: impl Fn(&mut NodeConfig)) {
    for node in 0..NODES {
        cluster.stop_node(node).await;
        cluster.start_node_with(node, &change).await;
    }
    cluster.until_history_is_read().await;
}

fn cached(cluster: &Cluster) -> usize {
    (0..NODES).map(|node| files(&cluster.folder.path().join(format!("n{node}/cache"))).len()).sum()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes minutes: `tests/long` runs it"]
async fn three_nodes_over_s3_give_the_answers_of_the_log_in_every_stage_of_storage() {
    let server = s3();
    let location: StoreLocation = "s3://tide/three/nodes".parse().unwrap();
    let store = Store::open_with(&location, server.options()).unwrap();
    let clock = noon();
    let mut cluster =
        Cluster::start_on(Some(store.clone()), NODES, SHARDS, clock.clone(), |node, coordinator| {
            relax_timeouts(node, coordinator);
            node.store = Some(location.clone());
        })
        .await;
    let log = KnownLog::sample();
    let at = format!("http://{}", cluster.http_address);
    let report = log.replay(SITE, &cluster.url(0), 1, clock.as_ref()).await;
    let hits = log.number("totals.hits");
    assert_eq!(report.totals.accepted, hits);
    let facts = assert_answers(&log, SITE, &at).await;
    assert!(facts.from_memory > 0, "{facts:?}");
    let events = stored_events(&log, SITE, &at).await;

    // From segments alone. The disks cache everything that is read.
    cluster.until("it commits", |cluster| cluster.metric("tidemark_commits_total") > 0).await;
    until_flushed(&cluster).await;
    restart(&mut cluster, |node| node.keep = Duration::ZERO).await;
    until_flushed(&cluster).await;
    cluster.until("memory is empty", |cluster| cluster.metric("tidemark_buckets_in_memory") == 0).await;
    let facts = assert_answers(&log, SITE, &at).await;
    assert!(facts.from_memory == 0 && facts.from_history > 0, "{facts:?}");
    assert!(cached(&cluster) > 0, "nothing is cached on disk");
    assert_sound(&store, SHARDS, events).await;
    let again = log.replay(SITE, &cluster.url(NODES - 1), 1, clock.as_ref()).await;
    assert_eq!((again.totals.duplicate, again.totals.accepted), (hits, hits));

    let days = log.answers["utc_days"].as_object().unwrap().len() as u64;
    restart(&mut cluster, |node| node.compact_after = Duration::ZERO).await;
    let compacted = |cluster: &Cluster| cluster.metric("tidemark_replaced_days_total") >= days;
    cluster.until("days are compacted", compacted).await;
    assert_answers(&log, SITE, &at).await;
    assert_sound(&store, SHARDS, events).await;

    // Restarted nodes have no data in memory, and almost no memory for segments.
    restart(&mut cluster, |node| node.cache_memory_bytes = 1).await;
    let facts = assert_answers(&log, SITE, &at).await;
    assert!(facts.from_memory == 0 && facts.from_history > 0, "{facts:?}");
    // Repeated queries are answered from the disk cache, without S3.
    drop(server);
    let facts = assert_answers(&log, SITE, &at).await;
    assert!(facts.from_memory == 0 && facts.from_history > 0, "{facts:?}");
}

/// Waits for all flushes. It takes more than a minute, because hundreds of buckets need a dozen requests each to a slow server.
async fn until_flushed(cluster: &Cluster) {
    cluster.until_committed_within(Duration::from_secs(300)).await;
}

/// Single node as a separate process. Its environment variables configure S3.
struct SingleNode {
    arguments: Vec<String>,
    environment: Vec<(String, String)>,
    to: String,
    http: String,
    child: Child,
}

impl SingleNode {
    async fn start(data: &Path, server: &S3Server) -> Self {
        for _ in 0..10 {
            let [listen, http] = [0, 1].map(|_| format!("127.0.0.1:{}", free_port()));
            let data = data.to_str().unwrap();
            let mut arguments =
                vec!["node", "--single", "--listen", &listen, "--http", &http, "--data", data];
            arguments.extend(["--store", "s3://tide/single/node", "--shards", "4", "--settle", "100ms"]);
            arguments.extend(["--query-timeout", "60s"]);
            arguments.extend(["--keep", "0s", "--accept-late", "50years", "--keep-five-minutes", "50years"]);
            arguments.extend([
                "--keep-raw",
                "50years",
                "--keep-days",
                "50years",
                "--compact-after",
                "50years",
            ]);
            let arguments: Vec<String> = arguments.into_iter().map(str::to_owned).collect();
            let environment = server.options();
            let child = spawn(&arguments, &environment);
            let mut single = Self { arguments, environment, to: format!("http://{listen}"), http, child };
            if single.is_ready().await {
                return single;
            }
        }
        panic!("other programs take every port");
    }

    /// Waits until the node serves. Returns false if it has exited because another program uses its ports.
    async fn is_ready(&mut self) -> bool {
        let deadline = Instant::now() + Duration::from_secs(60);
        loop {
            if self.child.try_wait().unwrap().is_some() {
                return false;
            }
            let http = Http::new(&self.http);
            if tokio::net::TcpStream::connect(&self.http).await.is_ok() && http.get("/readyz").await.0 == 200
            {
                // A node waits only for a limited time for its store, and this one gets little CPU time.
                http.until_complete().await;
                return true;
            }
            assert!(Instant::now() < deadline, "{:?} does not serve", self.arguments);
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }

    async fn terminate(&mut self) {
        let id = self.child.id().unwrap().to_string();
        assert!(Command::new("kill").args(["-TERM", &id]).status().await.unwrap().success());
        let ended = tokio::time::timeout(Duration::from_secs(60), self.child.wait()).await;
        assert_eq!(ended.expect("it ends when asked to").unwrap().code(), Some(0));
    }

    async fn start_again(&mut self) {
        self.child = spawn(&self.arguments, &self.environment);
        assert!(self.is_ready().await, "it does not start again");
    }
}

fn spawn(arguments: &[String], environment: &[(String, String)]) -> Child {
    Command::new(program())
        .args(arguments)
        .envs(environment.iter().cloned())
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_process_with_s3_in_its_environment_stores_its_history_there() {
    let server = s3();
    let folder = tempfile::tempdir().unwrap();
    let mut node = SingleNode::start(folder.path(), &server).await;
    let log = KnownLog::sample();
    let path = log.path.to_str().unwrap();
    let replayed = run(&["replay", path, "--site", SITE, "--node", &node.to, "--keep-time", "--json"]).await;
    assert!(replayed.status.success(), "{}", String::from_utf8_lossy(&replayed.stderr));
    let at = format!("http://{}", node.http);
    assert_answers(&log, SITE, &at).await;

    // The journal has the data that is not flushed when the node ends.
    node.terminate().await;
    node.start_again().await;
    assert_answers(&log, SITE, &at).await;
    let events = stored_events(&log, SITE, &at).await;
    let location: StoreLocation = "s3://tide/single/node".parse().unwrap();
    let store = Store::open_with(&location, server.options()).unwrap();
    let deadline = Instant::now() + Duration::from_secs(300);
    while metric(&node.http_of_node(), "tidemark_unflushed_buckets").await > 0 {
        assert!(Instant::now() < deadline, "it is never flushed");
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    node.terminate().await;
    assert!(!folder.path().join("history").exists(), "history is not only on S3");
    assert_sound(&store, 4, events).await;

    // In an empty folder, all data must come from S3.
    let elsewhere = tempfile::tempdir().unwrap();
    let mut node = SingleNode::start(elsewhere.path(), &server).await;
    let facts = assert_answers(&log, SITE, &format!("http://{}", node.http)).await;
    assert!(facts.from_memory == 0 && facts.from_history > 0, "{facts:?}");
    assert!(!files(&elsewhere.path().join("cache")).is_empty(), "nothing is cached on disk");
    node.terminate().await;
}

impl SingleNode {
    fn http_of_node(&self) -> Http {
        Http::new(self.to.strip_prefix("http://").unwrap())
    }
}

/// Returns a gauge of a node; 1 if it does not exist yet.
async fn metric(http: &Http, name: &str) -> u64 {
    let (status, text) = http.get("/metrics").await;
    assert_eq!(status, 200);
    let line = text.lines().find(|line| line.starts_with(name));
    line.and_then(|line| line.rsplit(' ').next()?.parse().ok()).unwrap_or(1)
}
