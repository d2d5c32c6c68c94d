//! Real processes on real file systems that are full, frozen, dead or gone. Without root or loop devices, these tests print `SKIPPED` and
//! pass.
#![allow(clippy::unwrap_used, reason = "what cannot be here is a failed test")]

use serde_json::json;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::clusters::processes::{Process, READY_COORDINATOR, READY_NODE, run, start_all};
use tidemark_tests::faults::loop_disk::LoopDisk;
use tidemark_tests::http::{Http, until_ready};
use tokio::time::{Instant, sleep};

/// Size of a disk. It must hold more than the journal's reserve of 64 MiB.
const MIB: u64 = 200;
const SITE: &str = "disks.example";
const EVENTS: u64 = 20;

fn disk(test: &str, folder: &Path) -> Option<LoopDisk> {
    let disk = LoopDisk::new(folder, MIB);
    // Written to the terminal directly, because the test runner hides the output of passing tests.
    disk.inspect_err(|why| {
        _ = writeln!(std::io::stderr().lock(), "SKIPPED {test}: no disk of its own: {why}")
    })
    .ok()
}

/// Posts events until it is stopped. Repeats each post until it is acknowledged.
struct Sender {
    acknowledged: Arc<AtomicU64>,
    is_over: Arc<AtomicBool>,
    task: tokio::task::JoinHandle<()>,
}

impl Sender {
    fn to(coordinator: &str) -> Self {
        let acknowledged = Arc::new(AtomicU64::new(0));
        let is_over = Arc::new(AtomicBool::new(false));
        let http = Http::new(coordinator);
        let count = Arc::clone(&acknowledged);
        let over = Arc::clone(&is_over);
        let task = tokio::spawn(async move {
            for seq in 0.. {
                if over.load(Ordering::SeqCst) {
                    return;
                }
                let events: Vec<_> = (0..EVENTS)
                    .map(|at| json!({ "site": SITE, "url": format!("/{}", seq * EVENTS + at) }))
                    .collect();
                let path = format!("/v1/events?producer=00000000000000000000000000000007&seq={seq}");
                while http
                    .try_post(&path, json!(events).to_string())
                    .await
                    .is_ok_and(|reply| reply.status() != 200)
                {
                    sleep(Duration::from_millis(50)).await;
                }
                count.fetch_add(EVENTS, Ordering::SeqCst);
            }
        });
        Self { acknowledged, is_over, task }
    }

    /// Waits until more events are acknowledged, and returns the time that it took.
    async fn next_acknowledgement(&self) -> Duration {
        let began = Instant::now();
        let before = self.acknowledged.load(Ordering::SeqCst);
        // One post may have been in flight already.
        while self.acknowledged.load(Ordering::SeqCst) < before + 5 * EVENTS {
            assert!(began.elapsed() < WAIT_TIMEOUT, "nothing is acknowledged any more");
            sleep(Duration::from_millis(20)).await;
        }
        began.elapsed()
    }

    async fn finish(self) -> u64 {
        self.is_over.store(true, Ordering::SeqCst);
        self.task.await.unwrap();
        self.acknowledged.load(Ordering::SeqCst)
    }
}

/// Three nodes and a coordinator. The last node has its data folder on a separate disk.
struct Cluster {
    folder: PathBuf,
    addresses: Vec<String>,
    nodes: Vec<Option<Process>>,
    _coordinator: Process,
}

fn arguments(folder: &Path, addresses: &[String], me: usize) -> Vec<String> {
    let seeds = addresses[..3].join(",");
    let store = folder.join("store");
    let data = if me == 2 { folder.join("disk/data") } else { folder.join(format!("n{me}")) };
    let id = format!("n{me}");
    let data = data.to_str().unwrap();
    let store = store.to_str().unwrap();
    let all = [
        "node",
        "--id",
        &id,
        "--listen",
        &addresses[me],
        "--seeds",
        &seeds,
        "--data",
        data,
        "--store",
        store,
    ];
    all.map(str::to_owned).to_vec()
}

impl Cluster {
    async fn start(folder: &Path) -> Self {
        let ready = [READY_NODE, READY_NODE, READY_NODE, READY_COORDINATOR];
        let (addresses, mut processes) = start_all(4, &ready, |addresses| {
            let seeds = addresses[..3].join(",");
            let coordinator = ["coordinator", "--http", &addresses[3], "--seeds", &seeds].map(str::to_owned);
            (0..3).map(|me| arguments(folder, addresses, me)).chain([coordinator.to_vec()]).collect()
        })
        .await;
        until_ready(&addresses).await;
        let coordinator = processes.pop().unwrap();
        let nodes = processes.into_iter().map(Some).collect();
        Self { folder: folder.to_owned(), addresses, nodes, _coordinator: coordinator }
    }

    async fn kill(&mut self, node: usize) {
        self.nodes[node].take().unwrap().kill().await;
    }

    async fn start_again(&mut self, node: usize) {
        let arguments = arguments(&self.folder, &self.addresses, node);
        let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
        self.nodes[node] = Some(Process::start(&arguments, READY_NODE).await.unwrap());
    }

    /// Waits until the first node sees the last one in this state.
    async fn until(&self, state: &str) {
        let began = Instant::now();
        loop {
            let members = run(&["members", "--node", &format!("http://{}", self.addresses[0])]).await;
            let members = String::from_utf8(members.stdout).unwrap();
            let line = members.lines().find(|line| line.trim_start().starts_with("n2 ")).unwrap_or_default();
            if line.contains(state) {
                return;
            }
            assert!(began.elapsed() < WAIT_TIMEOUT, "n2 is not {state}:\n{members}");
            sleep(Duration::from_millis(100)).await;
        }
    }

    /// Waits for a complete answer, and compares it with the acknowledged events.
    async fn assert_has(&self, acknowledged: u64) {
        let http = Http::new(&self.addresses[3]);
        let began = Instant::now();
        loop {
            let answer = http.query(json!({ "site": SITE, "from": "-1h", "to": "now" })).await;
            if answer["facts"]["complete"] == true {
                assert_eq!(answer["rows"][0][0], acknowledged, "{answer}");
                return;
            }
            assert!(began.elapsed() < WAIT_TIMEOUT, "{answer}");
            sleep(Duration::from_millis(100)).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_full_frozen_or_dead_disk_of_three_stops_no_ingestion_and_costs_no_event() {
    let folder = tempfile::tempdir().unwrap();
    let Some(disk) = disk("one bad disk of three", folder.path()) else { return };
    let mut cluster = Cluster::start(folder.path()).await;
    let sender = Sender::to(&cluster.addresses[3]);
    sender.next_acknowledgement().await;

    disk.fill();
    cluster.until("read-only").await;
    let full = sender.next_acknowledgement().await;
    disk.empty();
    cluster.until("active").await;
    sender.next_acknowledgement().await;

    disk.freeze();
    cluster.until("read-only").await;
    let frozen = sender.next_acknowledgement().await;
    disk.thaw();
    cluster.until("active").await;
    sender.next_acknowledgement().await;

    disk.shut_down();
    cluster.until("read-only").await;
    let dead = sender.next_acknowledgement().await;
    // Another node fails at the same time.
    cluster.kill(1).await;
    sender.next_acknowledgement().await;
    cluster.start_again(1).await;
    // An empty disk replaces the dead one.
    cluster.kill(2).await;
    drop(disk);
    let _disk = LoopDisk::new(folder.path(), MIB).unwrap();
    cluster.start_again(2).await;
    cluster.until("active").await;
    sender.next_acknowledgement().await;
    let acknowledged = sender.finish().await;
    cluster.assert_has(acknowledged).await;
    let took = [full, frozen, dead];
    assert!(took.iter().all(|took| *took < Duration::from_secs(15)), "{took:?}");
}

/// Starts a single node with its data on a separate disk.
async fn start_single(disk: &LoopDisk) -> Process {
    let data = disk.path().join("data");
    let listen = ["node", "--single", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0"];
    let data = ["--data", data.to_str().unwrap()];
    Process::start(&[&listen[..], &data].concat(), READY_COORDINATOR).await.unwrap()
}

/// Posts events once, and returns the status.
async fn post(http: &Http, first: u64) -> u16 {
    let events: Vec<_> =
        (first..first + EVENTS).map(|at| json!({ "site": SITE, "url": format!("/{at}") })).collect();
    http.post("/v1/events", json!(events).to_string()).await.0
}

/// Returns the completeness and the views of an answer.
async fn views(http: &Http) -> (bool, u64) {
    let answer = http.query(json!({ "site": SITE, "from": "-1h", "to": "now" })).await;
    (answer["facts"]["complete"] == true, answer["rows"][0][0].as_u64().unwrap_or(0))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_single_node_answers_from_memory_while_its_disk_fails() {
    let folder = tempfile::tempdir().unwrap();
    let Some(disk) = disk("a single node with a bad disk", folder.path()) else { return };
    let node = start_single(&disk).await;
    let http = Http::new(&node.address(READY_COORDINATOR));
    let health = Http::new(&node.address(READY_NODE));
    for at in 0..10 {
        assert_eq!(post(&http, at * EVENTS).await, 200);
    }

    disk.freeze();
    let waits = tokio::spawn({
        let http = http.clone();
        async move { post(&http, 10 * EVENTS).await }
    });
    for _ in 0..20 {
        let began = Instant::now();
        assert_eq!(health.get("/healthz").await.0, 200);
        let (is_complete, views) = views(&http).await;
        assert!(is_complete && views >= 10 * EVENTS, "{views}");
        assert!(began.elapsed() < Duration::from_secs(2), "it waits for the disk: {:?}", began.elapsed());
        sleep(Duration::from_millis(50)).await;
    }
    disk.thaw();
    let mut acknowledged = 10 * EVENTS + if waits.await.unwrap() == 200 { EVENTS } else { 0 };
    let began = Instant::now();
    while post(&http, 20 * EVENTS).await != 200 {
        assert!(began.elapsed() < WAIT_TIMEOUT, "it takes no events after its disk was frozen");
        sleep(Duration::from_millis(100)).await;
    }
    acknowledged += EVENTS;
    node.kill().await;

    // On a full disk, the node starts, answers, and reports that it accepts no events.
    disk.fill();
    let node = start_single(&disk).await;
    let http = Http::new(&node.address(READY_COORDINATOR));
    http.until_complete().await;
    assert!(views(&http).await.1 >= acknowledged);
    assert_eq!(post(&http, 30 * EVENTS).await, 429);
    disk.empty();
    let began = Instant::now();
    while post(&http, 40 * EVENTS).await != 200 {
        assert!(began.elapsed() < WAIT_TIMEOUT, "it takes no events although there is room");
        sleep(Duration::from_millis(100)).await;
    }
    let before = views(&http).await.1;

    // Refused events may or may not count, but a complete answer never lacks acknowledged ones.
    disk.shut_down();
    for at in 50..70 {
        assert_ne!(post(&http, at * EVENTS).await, 200, "it acknowledges what no disk has");
        let (is_complete, views) = views(&http).await;
        assert!(!is_complete || views >= before, "{views} of {before}");
    }
}

#[tokio::test]
async fn a_node_whose_data_folder_is_deleted_acknowledges_nothing_more() {
    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let arguments = ["node", "--single", "--listen", "127.0.0.1:0", "--http", "127.0.0.1:0", "--data"];
    let arguments = [&arguments[..], &[data.to_str().unwrap()]].concat();
    let node = Process::start(&arguments, READY_COORDINATOR).await.unwrap();
    let http = Http::new(&node.address(READY_COORDINATOR));
    assert_eq!(post(&http, 0).await, 200);
    std::fs::remove_dir_all(&data).unwrap();
    for at in 1..5 {
        assert_ne!(post(&http, at * EVENTS).await, 200);
    }
    assert!(views(&http).await.1 >= EVENTS, "what was acknowledged is in memory");
}
