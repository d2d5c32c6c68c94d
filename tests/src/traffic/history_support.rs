//! Helpers for tests of history: numbered events, their expected counts, and a check that a store has each event once.

use crate::clusters::in_process::{Cluster, TestClock};
use crate::http::Http;
use futures::StreamExt as _;
use object_store::memory::InMemory;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tidemark_client::{Producer, ProducerConfig, Totals};
use tidemark_coordinator::CoordinatorConfig;
use tidemark_history::catalog::{Catalog, CatalogSettings};
use tidemark_history::jobs::JobSettings;
use tidemark_history::jobs::verify::{Verifier, VerifyReport};
use tidemark_history::store::Store;
use tidemark_history::store::faults::FaultyStore;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId};
use tidemark_model::data::time::{BucketStart, Clock as _, EventTime};
use tidemark_node::NodeConfig;
use tidemark_node::clock::SystemClock;
use tidemark_proto::v1;
use tidemark_proto::v1::ingest_client::IngestClient;
use tokio::time::Instant;

/// Site of all events.
pub const SITE: &str = "history.example";
/// Number of URLs.
pub const URLS: u64 = 200;
/// Timeout for the store to have everything. Nodes retry an unreachable store after at most 15 s.
const WAIT_TIMEOUT: Duration = Duration::from_secs(120);
/// One day.
pub const DAY: Duration = Duration::from_secs(86_400);
/// One minute.
pub const MINUTE: Duration = Duration::from_secs(60);

/// Views by URL.
pub type Counts = BTreeMap<String, u64>;

/// Returns a clock at 2026-03-10T12:00:00Z. It is before the day on which tests run, so that no object in the store looks old enough to be
/// deleted as garbage.
pub fn noon() -> Arc<TestClock> {
    TestClock::at(EventTime::from_unix_ms(1_773_144_000_000))
}

/// Advances a clock.
pub fn advance(clock: &TestClock, by: Duration) {
    clock.set(clock.now().plus(by));
}

/// Returns the seeds of a test, and prints them: `TIDEMARK_SEED`, or three new ones.
pub fn seeds(test: &str) -> Vec<u64> {
    let given = std::env::var("TIDEMARK_SEED").ok().and_then(|seed| seed.parse().ok());
    let now = SystemClock.now().as_unix_ms() as u64;
    let seeds = given.map_or_else(|| (0..3).map(|n| now + n).collect(), |seed| vec![seed]);
    // Written to the terminal directly, because the test runner hides the output of passing tests.
    let _ = writeln!(std::io::stderr().lock(), "{test}: TIDEMARK_SEED is one of {seeds:?}");
    seeds
}

/// Returns a store in memory with injected faults.
pub fn faulty_store(seed: u64) -> (FaultyStore, Store) {
    let faulty = FaultyStore::new(Arc::new(InMemory::new()), seed);
    let store = Store::of(Arc::new(faulty.clone()));
    (faulty, store)
}

/// Changes the settings for a slow machine: due buckets are flushed at once, timeouts of queries are long, and days are compacted only on
/// request.
pub fn quick(node: &mut NodeConfig, coordinator: &mut CoordinatorConfig) {
    node.settle = Duration::from_millis(100);
    node.query_timeout = Duration::from_secs(30);
    node.forward_timeout = Duration::from_secs(20);
    coordinator.query_timeout = Duration::from_secs(60);
    node.compact_after = 365 * DAY;
}

/// Returns event number `n`.
pub fn event(n: u64, time: EventTime) -> v1::Event {
    v1::Event {
        site: SITE.into(),
        url: format!("/{}", n % URLS).into(),
        time_ms: time.as_unix_ms(),
        visitor_hash: n + 1,
        ..v1::Event::default()
    }
}

/// Counts events by URL.
pub fn counts<'a>(events: impl IntoIterator<Item = &'a v1::Event>) -> Counts {
    let mut counts = Counts::new();
    for event in events {
        *counts.entry(String::from_utf8(event.url.to_vec()).unwrap()).or_default() += 1;
    }
    counts
}

/// Producer of numbered events that records the acknowledged ones.
pub struct Stream {
    producer: Producer,
    id: u128,
    clock: Arc<TestClock>,
    batches: Vec<(Vec<v1::Event>, EventTime)>,
    events: u64,
}

impl Stream {
    /// Connects a producer to a node.
    pub async fn connect(to: &str, id: u128, clock: &Arc<TestClock>) -> Self {
        let producer = connect(to, id).await;
        Self { producer, id, clock: Arc::clone(clock), batches: Vec::new(), events: 0 }
    }

    /// Sends events whose ages are taken from `ages` in turn.
    pub async fn send(&mut self, events: u64, ages: &[Duration]) {
        let now = self.clock.now();
        let all = self.events..self.events + events;
        let batch: Vec<v1::Event> =
            all.map(|n| event(n, now.minus(ages[(n % ages.len() as u64) as usize]))).collect();
        self.producer.send(batch.clone(), now).await.unwrap();
        self.batches.push((batch, now));
        self.events += events;
    }

    /// Waits until everything is acknowledged as counted.
    pub async fn acknowledged(&mut self) {
        self.producer.flush().await.unwrap();
        let totals = self.producer.totals();
        assert_eq!(totals.accepted, self.events, "{totals:?}");
    }

    /// Returns the counts of events in a time range.
    pub fn counts(&self, from: EventTime, to: EventTime) -> Counts {
        let range = from.as_unix_ms()..to.as_unix_ms();
        counts(
            self.batches.iter().flat_map(|(batch, _)| batch).filter(|event| range.contains(&event.time_ms)),
        )
    }

    /// Returns the counts of all events.
    pub fn all(&self) -> Counts {
        counts(self.batches.iter().flat_map(|(batch, _)| batch))
    }

    /// Returns the number of events.
    pub fn len(&self) -> u64 {
        self.events
    }

    /// Returns true if there are no events.
    pub fn is_empty(&self) -> bool {
        self.events == 0
    }

    /// Sends all blocks again, as a producer does that never saw an acknowledgement. Later events go to this node as well.
    pub async fn send_again(&mut self, to: &str) -> Totals {
        let mut producer = connect(to, self.id).await;
        for (batch, sealed_at) in &self.batches {
            producer.send(batch.clone(), *sealed_at).await.unwrap();
        }
        producer.flush().await.unwrap();
        let totals = producer.totals().clone();
        assert_eq!(totals.accepted, self.events, "{totals:?}");
        self.producer = producer;
        totals
    }
}

async fn connect(to: &str, id: u128) -> Producer {
    let config = ProducerConfig { retry_for: WAIT_TIMEOUT, ..ProducerConfig::new(to) };
    Producer::connect(config, ProducerId::from_u128(id)).await.unwrap()
}

/// Sends blocks unchanged, and asserts that all are acknowledged.
pub async fn send_blocks(to: &str, blocks: Vec<v1::Block>) {
    let sent = blocks.len();
    let mut client = IngestClient::connect(to.to_owned()).await.unwrap();
    let acks = client.send_blocks(futures::stream::iter(blocks)).await.unwrap().into_inner();
    let acks: Vec<v1::BlockAck> = acks.map(Result::unwrap).collect().await;
    assert_eq!(acks.len(), sent);
    assert_eq!(acks.iter().find_map(|ack| ack.refused.clone()), None);
}

/// Answer with views by URL, and its facts.
#[derive(Clone, Debug)]
pub struct Views {
    /// Views by URL, over all time steps.
    pub by_url: Counts,
    /// Facts of the answer.
    pub facts: Value,
}

impl Views {
    /// Returns true if the answer is complete.
    pub fn is_complete(&self) -> bool {
        self.facts["complete"] == true
    }

    /// Returns true if the answer uses neither memory nor the journal.
    pub fn is_from_history(&self) -> bool {
        self.facts["fromMemory"].as_u64().unwrap_or(0) == 0 && self.facts["fromHistory"].as_u64() > Some(0)
    }

    /// Returns the missing parts of the answer.
    pub fn missing(&self) -> String {
        self.facts["missing"].to_string()
    }

    /// Asserts that the answer is correct if it is complete. A partial answer must name the missing parts, and must not count any event
    /// twice.
    pub fn assert_honest(&self, expected: &Counts) {
        if self.is_complete() {
            assert_eq!(&self.by_url, expected, "{}", self.facts);
        } else {
            assert!(self.facts["missing"].as_array().is_some_and(|all| !all.is_empty()), "{}", self.facts);
            for (url, views) in &self.by_url {
                assert!(views <= &expected[url], "{views} views of {url}: {}", self.facts);
            }
        }
    }

    /// Asserts that the answer is complete and correct.
    pub fn assert_right(&self, expected: &Counts) {
        assert!(self.is_complete(), "{}", self.facts);
        assert_eq!(&self.by_url, expected, "{}", self.facts);
    }
}

/// Queries views by URL.
pub async fn ask(http: &Http, from: EventTime, to: EventTime) -> Views {
    ask_in_steps(http, from, to, "all").await
}

/// Queries views by URL in time steps.
pub async fn ask_in_steps(http: &Http, from: EventTime, to: EventTime, granularity: &str) -> Views {
    let answer = http
        .query(json!({
            "site": SITE, "from": from.to_string(), "to": to.to_string(), "granularity": granularity,
            "measures": ["views"], "groupBy": ["url"], "limit": 10_000,
        }))
        .await;
    let url = usize::from(granularity != "all");
    let mut by_url = Counts::new();
    for row in answer["rows"].as_array().unwrap() {
        *by_url.entry(row[url].as_str().unwrap().to_owned()).or_default() += row[url + 1].as_u64().unwrap();
    }
    Views { by_url, facts: answer["facts"].clone() }
}

/// Repeats a query until the condition holds, and checks every answer on the way.
pub async fn ask_until(
    what: &str,
    http: &Http,
    (from, to): (EventTime, EventTime),
    expected: &Counts,
    good: impl Fn(&Views) -> bool,
) -> Views {
    let deadline = Instant::now() + WAIT_TIMEOUT;
    loop {
        let views = ask(http, from, to).await;
        views.assert_honest(expected);
        if good(&views) {
            return views;
        }
        assert!(Instant::now() < deadline, "still not: {what}: {}", views.facts);
        // The interval is short, because wrong answers appear only during a transition.
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

/// Waits until the cluster's answer comes from history alone, and is complete and correct.
pub async fn until_all_is_history(cluster: &Cluster, range: (EventTime, EventTime), expected: &Counts) {
    let is_there = |views: &Views| views.is_complete() && views.is_from_history();
    ask_until("all is history", &cluster.http, range, expected, is_there).await;
}

/// Loads the catalog of a store.
pub async fn catalog(store: &Store) -> Arc<Catalog> {
    Arc::new(Catalog::load(store.clone(), CatalogSettings::new(1)).await.unwrap())
}

/// Returns settings for a job that a test runs itself.
pub fn job_settings(shards: u32) -> JobSettings {
    let shards = ShardCount::new(shards).unwrap();
    JobSettings::new(shards, NodeId::new("by-hand").unwrap(), 77)
}

/// Compares all of history with the raw events.
pub async fn verify(store: &Store, shards: u32) -> VerifyReport {
    verify_catalog(store, catalog(store).await, shards).await
}

/// Compares all of a catalog with the raw events.
pub async fn verify_catalog(store: &Store, catalog: Arc<Catalog>, shards: u32) -> VerifyReport {
    let verifier = Verifier::new(store.clone(), catalog, &job_settings(shards));
    let from = EventTime::EPOCH;
    let to = EventTime::from_unix_ms(4_000_000_000_000);
    verifier.verify(BucketStart::containing(from), BucketStart::containing(to)).await.unwrap()
}

/// Asserts that history is undamaged, equals the raw events, has this number of events, and covers no block twice.
pub async fn assert_sound(store: &Store, shards: u32, events: u64) {
    let report = verify(store, shards).await;
    assert!(report.is_equal(), "{:#?}", report.differences);
    let history = catalog(store).await.current();
    assert_eq!(history.damaged(), []);
    // Rows of days count the events of their buckets again.
    let compacted = history.all_days().any(|day| day.replacement().is_some());
    assert!(report.events == events || compacted && report.events > events, "{events} events: {report:?}");
    assert_covered_once(store, shards).await;
}

/// Asserts that no block of a bucket is covered by two commits, or by a commit and a replacement.
pub async fn assert_covered_once(store: &Store, shards: u32) {
    let catalog = catalog(store).await;
    let shards: Vec<ShardId> = ShardCount::new(shards).unwrap().shards().collect();
    for day in catalog.current().all_days() {
        let replaced = catalog.day_coverage(day.start()).await.unwrap();
        for bucket in day.open_buckets() {
            for &shard in &shards {
                let mut covered = replaced
                    .as_ref()
                    .map_or_else(Coverage::default, |day_coverage| day_coverage.of(bucket, shard));
                for commit in day.bucket(bucket).commits {
                    let more = commit.coverage(shard);
                    assert!(covered.is_disjoint(&more), "{} covers blocks again", commit.path());
                    covered.merge(&more);
                }
            }
        }
    }
}

/// Returns the relative paths of all files below a folder, in order.
pub fn files(folder: &Path) -> Vec<String> {
    fn add(root: &Path, folder: &Path, out: &mut Vec<String>) {
        let Ok(entries) = std::fs::read_dir(folder) else { return };
        for path in entries.flatten().map(|entry| entry.path()) {
            if path.is_dir() {
                add(root, &path, out)
            } else {
                out.push(path.strip_prefix(root).unwrap().to_str().unwrap().to_owned())
            }
        }
    }
    let mut all = Vec::new();
    add(folder, folder, &mut all);
    all.sort_unstable();
    all
}

/// Damaged file, with its original content.
#[derive(Debug)]
pub struct DamagedFile {
    path: PathBuf,
    before: Vec<u8>,
}

/// Kind of damage.
#[derive(Clone, Copy, Debug)]
pub enum Damage {
    /// The second half is missing.
    Truncate,
    /// One byte in the middle is changed.
    Flip,
    /// The file is deleted.
    Delete,
}

impl DamagedFile {
    /// Damages a file.
    pub fn new(path: PathBuf, damage: Damage) -> Self {
        let before = std::fs::read(&path).unwrap();
        let mut bytes = before.clone();
        match damage {
            Damage::Truncate => bytes.truncate(before.len() / 2),
            Damage::Flip => bytes[before.len() / 2] ^= 0x40,
            Damage::Delete => {}
        }
        match damage {
            Damage::Delete => std::fs::remove_file(&path).unwrap(),
            Damage::Truncate | Damage::Flip => std::fs::write(&path, bytes).unwrap(),
        }
        Self { path, before }
    }

    /// Restores the original content.
    pub fn restore(self) {
        std::fs::write(self.path, self.before).unwrap();
    }
}
