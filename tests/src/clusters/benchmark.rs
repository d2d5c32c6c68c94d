//! Clusters of release processes for benchmarks.

use crate::clusters::processes::{Process, free_port};
use crate::http::{Http, until_ready};
use bytes::Bytes;
use serde_json::json;
use std::path::Path;
use tempfile::TempDir;
use tidemark_client::{Producer, ProducerConfig};
use tidemark_history::store::retry::SplitMix64;
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::time::Clock as _;
use tidemark_node::clock::SystemClock;
use tidemark_proto::v1;

const SHARDS: u32 = 64;
const URLS: u64 = 200_000;
/// Number of batches that are prepared before a measurement, and sent repeatedly under new identities.
const PREPARED: usize = 40;
const BATCH: u64 = 8_192;

/// Nodes and a coordinator.
pub struct Cluster {
    folder: TempDir,
    addresses: Vec<String>,
    nodes: Vec<Option<Process>>,
    coordinator: String,
    coordinator_process: Process,
    replication: u32,
    shards: u32,
    settings: Vec<String>,
}

impl Cluster {
    /// Starts `nodes` nodes with `replication` owners for each shard.
    pub async fn start(nodes: usize, replication: u32) -> Self {
        Self::start_with(nodes, replication, &[]).await
    }

    /// Starts a cluster with additional settings for each node.
    pub async fn start_with(nodes: usize, replication: u32, settings: &[&str]) -> Self {
        Self::start_sharded(nodes, replication, SHARDS, settings).await
    }

    /// Starts a cluster with this number of shards, a power of two.
    pub async fn start_sharded(nodes: usize, replication: u32, shards: u32, settings: &[&str]) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let addresses: Vec<String> = (0..nodes).map(|_| format!("127.0.0.1:{}", free_port())).collect();
        let coordinator = format!("127.0.0.1:{}", free_port());
        let owners = replication.to_string();
        let count = shards.to_string();
        let of_cluster = ["--seeds", &addresses[0], "--replication", &owners, "--shards", &count];
        let arguments = [&["coordinator", "--http", &coordinator][..], &of_cluster].concat();
        let process = Process::start(&arguments, "coordinator is listening").await.unwrap();
        let mut cluster = Self {
            folder,
            addresses,
            nodes: Vec::new(),
            coordinator,
            coordinator_process: process,
            replication,
            shards,
            settings: settings.iter().map(|&setting| setting.to_owned()).collect(),
        };
        for _ in 0..nodes {
            cluster.start_node().await;
        }
        until_ready(&cluster.addresses).await;
        cluster
    }

    /// Starts another node.
    pub async fn start_node(&mut self) {
        let at = self.nodes.len();
        if at == self.addresses.len() {
            self.addresses.push(format!("127.0.0.1:{}", free_port()));
        }
        let folder = |name: String| self.folder.path().join(name).to_str().unwrap().to_owned();
        let data = folder(format!("n{at}"));
        let store = folder("history".into());
        let id = format!("n{at}");
        let owners = self.replication.to_string();
        let shards = self.shards.to_string();
        let arguments = [
            "node",
            "--id",
            &id,
            "--listen",
            &self.addresses[at],
            "--seeds",
            &self.addresses[0],
            "--data",
            &data,
            "--store",
            &store,
            "--replication",
            &owners,
            "--shards",
            &shards,
            "--log",
            "warn,tidemark_node::start=info",
        ];
        let settings: Vec<&str> = self.settings.iter().map(String::as_str).collect();
        let arguments = [&arguments[..], &settings].concat();
        self.nodes.push(Some(Process::start(&arguments, "the node serves").await.unwrap()));
    }

    /// Returns a new producer with an identity of its own.
    pub async fn producer(&self, number: u128) -> Producer {
        let config = ProducerConfig {
            max_in_flight: 4_096,
            ..ProducerConfig::new(format!("http://{}", self.addresses[0]))
        };
        let id = SystemClock.now().as_unix_ms() as u128 * 1_000 + number;
        Producer::connect(config, ProducerId::from_u128(id)).await.unwrap()
    }

    /// Returns the CPU time of all nodes.
    pub fn cpu_seconds(&self) -> f64 {
        self.nodes.iter().flatten().map(|node| cpu_seconds(node.id())).sum()
    }

    /// Returns the resident memory of all nodes.
    pub fn memory_bytes(&self) -> u64 {
        self.nodes.iter().flatten().map(|node| resident_bytes(node.id())).sum()
    }

    /// Returns the CPU time of the coordinator.
    pub fn coordinator_cpu_seconds(&self) -> f64 {
        cpu_seconds(self.coordinator_process.id())
    }

    /// Returns the address of the coordinator, `host:port`.
    pub fn coordinator(&self) -> &str {
        &self.coordinator
    }

    /// Returns the address of a node, `host:port`.
    pub fn node(&self, at: usize) -> &str {
        &self.addresses[at]
    }

    /// Takes a node's process out of the cluster, for example to kill it.
    ///
    /// # Panics
    /// If the node is not running.
    pub fn take_node(&mut self, at: usize) -> Process {
        self.nodes[at].take().expect("it runs")
    }

    /// Returns the views of a new answer, and a flag for its completeness.
    pub async fn views(&self) -> (bool, u64) {
        let question = json!({"site": "*", "from": "-1h", "to": "now", "measures": ["views"]});
        let (status, answer) = Http::new(&self.coordinator).post("/v1/query", question.to_string()).await;
        let views = answer["rows"][0][0].as_u64().unwrap_or(0);
        (status == 200 && answer["facts"]["complete"] == true, views)
    }
}

/// Returns the CPU time of a process, user and system; 0 if it does not exist.
pub fn cpu_seconds(pid: u32) -> f64 {
    let text = std::fs::read_to_string(Path::new(&format!("/proc/{pid}/stat"))).unwrap_or_default();
    let fields: Vec<&str> = text.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
    let ticks = |at: usize| fields.get(at).and_then(|field| field.parse::<f64>().ok()).unwrap_or(0.0);
    (ticks(11) + ticks(12)) / 100.0
}

fn resident_bytes(pid: u32) -> u64 {
    let text = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap_or_default();
    let line = text.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap_or_default();
    line.split_whitespace().next().and_then(|kib| kib.parse::<u64>().ok()).unwrap_or(0) * 1024
}

/// Returns batches of events with many pages and visitors on `sites` sites. They have no times, so the time of sealing applies.
pub fn prepared(sites: u64) -> Vec<Vec<v1::Event>> {
    let mut random = SplitMix64::new(1);
    let mut pick = |bound: u64| random.next() % bound;
    let dimension = |key: &'static str, value: String| v1::event::DimensionsEntry {
        key: Bytes::from_static(key.as_bytes()),
        value: value.into(),
    };
    let mut event = || v1::Event {
        site: format!("site{}.example", pick(sites)).into(),
        url: format!("/articles/{}/a-title-of-some-words", (pick(URLS) * pick(URLS)) / URLS).into(),
        visitor_hash: pick(1 << 40) + 1,
        dimensions: vec![
            dimension("country", format!("C{}", pick(20))),
            dimension("device", format!("device{}", pick(3))),
            dimension("browser", format!("browser{}", pick(6))),
            dimension("referrer", format!("referrer{}.example", pick(40))),
        ],
        values: vec![v1::event::ValuesEntry {
            key: Bytes::from_static(b"load_ms"),
            value: 50 + pick(3000) as i64,
        }],
        ..Default::default()
    };
    (0..PREPARED).map(|_| (0..BATCH).map(|_| event()).collect()).collect()
}
