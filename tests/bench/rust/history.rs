//! Benchmarks of durable data: the cost of the journal, and the duration of a start.
//!
//! `cargo bench -p tidemark-tests --bench history [-- journal|recovery]`. The first one needs `cargo build --release`. The
//! benchmark only prints its results; it asserts nothing.
#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::print_stdout,
    reason = "a benchmark may stop where it is"
)]

use bytes::Bytes;
use serde_json::json;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tidemark_client::{Producer, ProducerConfig};
use tidemark_history::retention::Retention;
use tidemark_history::store::retry::SplitMix64;
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_node::NodeConfig;
use tidemark_node::clock::SystemClock;
use tidemark_proto::v1;
use tidemark_tests::clusters::in_process::{Cluster, TestClock};
use tidemark_tests::clusters::processes::{Process, free_port};

const DAY_MS: i64 = 86_400_000;
/// Midnight of the simulated day.
const TODAY_MS: i64 = 20_820 * DAY_MS;
const LONG: Duration = Duration::from_secs(20 * 366 * 86_400);
const SITES: u64 = 50;
const SHARDS: u32 = 64;

#[tokio::main(flavor = "multi_thread", worker_threads = 2)]
async fn main() {
    let wanted = std::env::args().skip(1).find(|argument| !argument.starts_with("--"));
    let is_wanted = |name: &str| wanted.as_deref().is_none_or(|wanted| name.contains(wanted));
    println!("{} cores", std::thread::available_parallelism().map_or(1, usize::from));
    if is_wanted("journal") {
        journal().await;
    }
    if is_wanted("recovery") {
        recovery().await;
    }
}

/// Returns an event with one of many pages, visitors and devices.
fn event(random: &mut SplitMix64, time_ms: i64, urls: u64) -> v1::Event {
    let pick = |random: &mut SplitMix64, of: u64| random.next() % of;
    // A few pages get most views.
    let url = (pick(random, urls) * pick(random, urls)) / urls;
    let dimension = |key: &'static str, value: String| v1::event::DimensionsEntry {
        key: Bytes::from_static(key.as_bytes()),
        value: value.into(),
    };
    let value = |key: &'static str, value: u64| v1::event::ValuesEntry {
        key: Bytes::from_static(key.as_bytes()),
        value: value as i64,
    };
    v1::Event {
        site: format!("site{}.example", pick(random, SITES)).into(),
        url: format!("/articles/{url}/a-title-of-some-words").into(),
        time_ms,
        visitor_hash: random.next().max(1),
        dimensions: vec![
            dimension("country", format!("C{}", pick(random, 20))),
            dimension("device", format!("device{}", pick(random, 3))),
            dimension("browser", format!("browser{}", pick(random, 6))),
            dimension("referrer", format!("referrer{}.example", pick(random, 40))),
        ],
        values: vec![value("load_ms", 50 + pick(random, 3000)), value("bytes", pick(random, 100_000))],
        ..Default::default()
    }
}

fn settings(config: &mut NodeConfig) {
    config.times.accept_late = LONG;
    config.retention = Retention { five_minutes: LONG, raw: LONG, days: LONG }.into();
    config.settle = Duration::from_secs(2);
    config.compact_after = LONG;
    config.keep = Duration::ZERO;
    config.query_timeout = Duration::from_secs(60);
}

async fn cluster() -> (Arc<TestClock>, Cluster) {
    let clock = TestClock::at(EventTime::from_unix_ms(TODAY_MS + 3_600_000));
    let cluster = Cluster::start(1, SHARDS, clock.clone(), |node, coordinator| {
        settings(node);
        coordinator.query_timeout = Duration::from_secs(60);
    })
    .await;
    (clock, cluster)
}

async fn send(to: String, batches: impl Iterator<Item = Vec<v1::Event>>) -> u64 {
    let mut producer = Producer::connect(ProducerConfig::new(to), ProducerId::from_u128(7)).await.unwrap();
    let now = EventTime::from_unix_ms(TODAY_MS + 3_600_000);
    for batch in batches {
        producer.send(batch, now).await.unwrap();
    }
    producer.finish().await.unwrap().accepted
}

/// Returns the CPU seconds of a process, and of its thread with this name.
fn cpu_seconds(pid: u32, thread: &str) -> (f64, f64) {
    let seconds = |stat: &Path| -> f64 {
        let text = std::fs::read_to_string(stat).unwrap_or_default();
        let fields: Vec<&str> = text.rsplit(')').next().unwrap_or_default().split_whitespace().collect();
        let ticks = |at: usize| fields.get(at).and_then(|field| field.parse::<f64>().ok()).unwrap_or(0.0);
        (ticks(11) + ticks(12)) / 100.0
    };
    let folder = std::path::PathBuf::from(format!("/proc/{pid}"));
    let tasks = std::fs::read_dir(folder.join("task")).unwrap().flatten();
    let named = tasks.filter(|task| {
        std::fs::read_to_string(task.path().join("comm")).is_ok_and(|name| name.trim() == thread)
    });
    (seconds(&folder.join("stat")), named.map(|task| seconds(&task.path().join("stat"))).sum())
}

/// Measures the journal's cost on a node that receives blocks as fast as it can.
async fn journal() {
    let folder = tempfile::tempdir().unwrap();
    let [listen, http] = [0, 1].map(|_| format!("127.0.0.1:{}", free_port()));
    let data = folder.path().to_str().unwrap();
    let arguments = [
        "node",
        "--single",
        "--listen",
        &listen,
        "--http",
        &http,
        "--data",
        data,
        "--accept-late",
        "20years",
        "--memory-budget",
        "8GiB",
    ];
    let node = Process::start(&arguments, "coordinator is listening").await.unwrap();
    let mut random = SplitMix64::new(1);
    let now = SystemClock.now().as_unix_ms();
    let batches: Vec<Vec<v1::Event>> =
        (0..200).map(|_| (0..10_000).map(|_| event(&mut random, now, 2_000)).collect()).collect();
    let mut producer =
        Producer::connect(ProducerConfig::new(format!("http://{listen}")), ProducerId::from_u128(7))
            .await
            .unwrap();
    let before = cpu_seconds(node.id(), "journal");
    let started = Instant::now();
    for batch in batches {
        producer.send(batch, EventTime::from_unix_ms(now)).await.unwrap();
    }
    let events = producer.finish().await.unwrap().accepted as f64;
    let wall = started.elapsed().as_secs_f64();
    let after = cpu_seconds(node.id(), "journal");
    let all = after.0 - before.0;
    let thread = after.1 - before.1;
    println!(
        "journal: {events} events in {wall:.1} s ({:.0}/s), {:.2} CPU-s, of these {thread:.2} in the journal's thread: {:.2} M events per CPU-second, {:.2} M without that thread ({:.0} %)",
        events / wall,
        all,
        events / all / 1e6,
        events / (all - thread) / 1e6,
        100.0 * (all - thread) / all,
    );
}

/// Measures the duration of a start with ten million events in the journal.
async fn recovery() {
    let (_, mut cluster) = cluster().await;
    let mut random = SplitMix64::new(2);
    // An open bucket, which a query up to now includes.
    let open = TODAY_MS + 3_600_000 - 60_000;
    let batches = (0..1_000).map(|_| (0..10_000).map(|_| event(&mut random, open, 500)).collect());
    let events = send(cluster.url(0), batches).await;
    let bytes = cluster.metric("tidemark_journal_bytes");
    cluster.stop_node(0).await;
    let started = Instant::now();
    cluster.start_node(0).await;
    let serving = started.elapsed();
    let question = json!({"site": "*", "from": "-1h", "to": "now"});
    loop {
        let (status, answer) = cluster.http.post("/v1/query", question.to_string()).await;
        if status == 200 && answer["rows"][0][0] == events {
            break;
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    println!(
        "recovery: {events} events, {} MB of journal: serves after {serving:.2?}, answers with all after {:.2?}",
        bytes >> 20,
        started.elapsed()
    );
}
