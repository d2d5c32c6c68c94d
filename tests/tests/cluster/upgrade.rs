//! A rolling change of the schema: a dimension and a measure are added member by member while events arrive. Only queries for the new names
//! are affected.
//!
//! The test uses real processes and signals: three nodes with two owners for each shard, a coordinator with the old schema, and one with
//! the new schema from the start.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

use bytes::Bytes;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};
use tidemark_client::{Producer, ProducerConfig, Totals};
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_model::query::change::apply;
use tidemark_node::clock::SystemClock;
use tidemark_proto::v1;
use tidemark_proto::v1::analytics_client::AnalyticsClient;
use tidemark_tests::WAIT_TIMEOUT;
use tidemark_tests::churn::members::{Member, find_unsettled, until};
use tidemark_tests::clusters::processes::{free_port, run};
use tidemark_tests::http::{Http, rows_of, until_ready};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use v1::update::Kind;

/// Site with events of an hour ago, which are committed before the change.
const OLD: &str = "old.example";
/// Site with events that arrive continuously.
const ROLLING: &str = "rolling.example";
/// Site with events that are sent after the change.
const NEW: &str = "new.example";
/// Number of events of the sites `OLD` and `NEW`.
const EVENTS: u64 = 600;
const HOUR_MS: i64 = 3_600_000;
const COLOURS: [&str; 3] = ["red", "green", ""];

/// Counts by colour: events, likes, and the sum of `read_ms`.
type Counts = BTreeMap<String, [u64; 3]>;

/// Returns event number `n`. The old schema has neither the measures `likes` and `read_ms` nor the dimension `colour`. Every event has one
/// byte, so `bytes` counts all of them.
fn event(site: &'static str, n: u64, time: EventTime) -> v1::Event {
    let value = |key: &'static str, value: u64| v1::event::ValuesEntry {
        key: Bytes::from_static(key.as_bytes()),
        value: value as i64,
    };
    let colour = v1::event::DimensionsEntry {
        key: Bytes::from_static(b"colour"),
        value: Bytes::from_static(COLOURS[n as usize % 3].as_bytes()),
    };
    v1::Event {
        site: Bytes::from_static(site.as_bytes()),
        url: format!("/{}", n % 97).into(),
        kind: Bytes::from_static(if n.is_multiple_of(5) { b"like" } else { b"view" }),
        time_ms: time.as_unix_ms(),
        dimensions: vec![colour],
        values: vec![value("bytes", 1), value("read_ms", n % 1000)],
        ..Default::default()
    }
}

/// Returns the expected counts of `events` events under the new schema.
fn counts(events: u64) -> Counts {
    let mut counts = Counts::new();
    for n in 0..events {
        let [all, likes, read_ms] = counts.entry(COLOURS[n as usize % 3].to_owned()).or_default();
        (*all, *likes, *read_ms) = (*all + 1, *likes + u64::from(n.is_multiple_of(5)), *read_ms + n % 1000);
    }
    counts
}

fn now() -> EventTime {
    SystemClock.now()
}

fn new_schema() -> [String; 4] {
    ["--add-dimensions", "colour", "--add-measures", "likes=count(like), read_ms=sum(read_ms)"]
        .map(str::to_owned)
}

fn borrowed(flags: &[String]) -> Vec<&str> {
    flags.iter().map(String::as_str).collect()
}

struct Cluster {
    nodes: Vec<Member>,
    /// Coordinator with the old schema until the end.
    coordinator: Member,
    /// Coordinator with the new schema from the start.
    ahead: Member,
}

impl Cluster {
    async fn start(folder: &Path) -> Self {
        let address = || format!("127.0.0.1:{}", free_port());
        let addresses: Vec<String> = (0..3).map(|_| address()).collect();
        let seeds = addresses.join(",");
        let small = ["--shards", "16"];
        let node = |at: usize| {
            let member = Member::node(&format!("n{at}"), &addresses[at], &seeds, folder);
            // Late events are committed at once and leave memory, so committed data is read from history.
            member.with(&small).with(&["--settle", "200ms", "--keep", "0s"])
        };
        let coordinator = |id: &str| Member::coordinator(id, &address(), &seeds).with(&small);
        let mut cluster = Self {
            nodes: (0..3).map(node).collect(),
            coordinator: coordinator("c-old"),
            ahead: coordinator("c-new").with(&borrowed(&new_schema())),
        };
        for member in cluster.nodes.iter_mut().chain([&mut cluster.coordinator, &mut cluster.ahead]) {
            member.start().await;
        }
        cluster.until_settled("the start").await;
        cluster
    }

    async fn until_settled(&self, after: &str) {
        let nodes = self.nodes.iter().map(|node| (node.id.clone(), node.address.clone())).collect();
        until(&format!("peace after {after}"), WAIT_TIMEOUT, || find_unsettled(&nodes)).await;
        until_ready(&[self.coordinator.address.clone(), self.ahead.address.clone()]).await;
    }

    async fn change_node(&mut self, at: usize) {
        self.nodes[at].terminate().await;
        self.nodes[at].add(&borrowed(&new_schema()));
        self.nodes[at].start().await;
        self.until_settled(&format!("n{at} is changed")).await;
    }
}

/// Returns a query for measures of a site over three hours.
fn question(site: &str, measures: &[&str], by: &[&str]) -> Value {
    json!({"site": site, "from": "-3h", "to": "now", "measures": measures, "groupBy": by})
}

/// Returns the counts by colour.
async fn by_colour(coordinator: &Member, site: &str) -> Counts {
    let measures = ["bytes", "likes", "read_ms"];
    let rows = Http::new(&coordinator.address).rows(question(site, &measures, &["colour"])).await;
    let number = |value: &Value| value.as_u64().unwrap();
    let counts = |row: &Vec<Value>| [1, 2, 3].map(|at| number(&row[at]));
    rows.iter().map(|row| (row[0].as_str().unwrap().to_owned(), counts(row))).collect()
}

/// Sends events from number 0 on, with the times that `at` returns, and waits until all are acknowledged.
async fn send(to: &Member, site: &'static str, events: u64, at: impl Fn(u64) -> EventTime) {
    let config = ProducerConfig::new(format!("http://{}", to.address));
    let id = site.len() as u128;
    let mut producer = Producer::connect(config, ProducerId::from_u128(id)).await.unwrap();
    producer.send((0..events).map(|n| event(site, n, at(n))).collect(), now()).await.unwrap();
    assert_eq!(producer.finish().await.unwrap().accepted, events);
}

/// Sends events as rows, which the nodes convert to blocks under their own schema.
async fn post(coordinator: &Member, site: &str, events: u64, time: EventTime) {
    let line = |n: u64| {
        let url = format!("/{}", n % 97);
        let colour = COLOURS[n as usize % 3];
        let kind = if n.is_multiple_of(5) { "like" } else { "view" };
        let values = json!({"bytes": 1, "read_ms": n % 1000});
        let dimensions = json!({"colour": colour});
        let time = time.as_unix_ms();
        json!({"site": site, "url": url, "kind": kind, "time": time, "dimensions": dimensions, "values": values})
    };
    let body = Value::Array((0..events).map(line).collect()).to_string();
    let (status, told) = Http::new(&coordinator.address).post("/v1/events", body).await;
    assert_eq!((status, &told["accepted"]), (200, &json!(events)), "{told}");
    // A coordinator with the old schema reports the names that it ignores.
    let ignored = told["ignored"].to_string();
    assert!(ignored.contains("read_ms"), "{ignored}");
}

/// Waits until an answer is complete and comes from history alone.
async fn until_committed(coordinator: &Member, site: &str, to: &str) {
    let question = json!({"site": site, "from": "-3h", "to": to, "measures": ["bytes"]});
    until(&format!("{site} is committed"), WAIT_TIMEOUT, || async {
        let answer = Http::new(&coordinator.address).query(question.clone()).await;
        let facts = &answer["facts"];
        let is_committed = facts["complete"] == true && facts["fromMemory"] == 0 && facts["fromHistory"] != 0;
        (!is_committed).then(|| answer.to_string())
    })
    .await;
}

struct Streaming {
    sent: Arc<AtomicU64>,
    acknowledged: Arc<AtomicU64>,
    stop: CancellationToken,
    producing: JoinHandle<Totals>,
}

impl Streaming {
    async fn to(nodes: &[Member]) -> Self {
        let mut urls = nodes.iter().map(|node| format!("http://{}", node.address));
        let config = ProducerConfig { retry_for: WAIT_TIMEOUT, ..ProducerConfig::new(urls.next().unwrap()) };
        let config = ProducerConfig { more_addresses: urls.collect(), ..config };
        let producer = Producer::connect(config, ProducerId::from_u128(7)).await.unwrap();
        let sent = Arc::<AtomicU64>::default();
        let acknowledged = Arc::<AtomicU64>::default();
        let stop = CancellationToken::new();
        let producing = stream(producer, Arc::clone(&sent), Arc::clone(&acknowledged), stop.clone());
        Self { producing: tokio::spawn(producing), sent, acknowledged, stop }
    }

    /// Stops the events. Returns their number; all of them were acknowledged.
    async fn finish(self) -> u64 {
        self.stop.cancel();
        let totals = self.producing.await.unwrap();
        assert_eq!(totals.accepted, totals.events, "{totals:?}");
        totals.events
    }
}

/// Sends mostly current events. Every fourth belongs to a past bucket, which changes every three seconds, so nodes with both schemas make
/// commits all the time.
async fn stream(
    mut producer: Producer,
    sent: Arc<AtomicU64>,
    acknowledged: Arc<AtomicU64>,
    stop: CancellationToken,
) -> Totals {
    let mut ticks = tokio::time::interval(Duration::from_millis(100));
    while stop.run_until_cancelled(ticks.tick()).await.is_some() {
        let first = sent.fetch_add(60, Ordering::SeqCst);
        let now = now();
        let ago_ms =
            |n: u64| if n.is_multiple_of(4) { (2 + now.as_unix_ms() / 3_000 % 8) * 300_000 } else { 0 };
        let at = |n| EventTime::from_unix_ms(now.as_unix_ms() - ago_ms(n));
        producer.send((first..first + 60).map(|n| event(ROLLING, n, at(n))).collect(), now).await.unwrap();
        producer.settle_ready().await.unwrap();
        acknowledged.store(producer.totals().accepted, Ordering::SeqCst);
    }
    producer.finish().await.unwrap()
}

/// Continuous queries for old names.
struct ContinuousQueries {
    stop: CancellationToken,
    asking: JoinHandle<u64>,
}

impl ContinuousQueries {
    fn of(coordinator: &Member, streaming: &Streaming) -> Self {
        let stop = CancellationToken::new();
        let http = Http::new(&coordinator.address);
        let counters = (Arc::clone(&streaming.sent), Arc::clone(&streaming.acknowledged));
        let asking = tokio::spawn(ask_all_the_time(http, counters, stop.clone()));
        Self { stop, asking }
    }

    /// Stops the queries. Returns the number of answers; all of them were complete and correct.
    async fn finish(self) -> u64 {
        self.stop.cancel();
        self.asking.await.unwrap()
    }
}

async fn ask_all_the_time(
    http: Http,
    (sent, acknowledged): (Arc<AtomicU64>, Arc<AtomicU64>),
    stop: CancellationToken,
) -> u64 {
    let mut answers = 0;
    let mut most = 0;
    let views = EVENTS * 4 / 5;
    let likes = EVENTS / 5;
    while !stop.is_cancelled() {
        let least = acknowledged.load(Ordering::SeqCst).max(most);
        let answer = http.query(question(ROLLING, &["bytes"], &[])).await;
        assert_eq!(answer["facts"]["complete"], true, "{answer}");
        let told = answer["rows"][0][0].as_u64().unwrap_or(0);
        let sent = sent.load(Ordering::SeqCst);
        assert!((least..=sent).contains(&told), "{told} are not {least} to {sent}: {answer}");
        let old = http.rows(question(OLD, &["views", "bytes"], &["device"])).await;
        assert_eq!(old, [[json!(""), json!(views), json!(views + likes)]]);
        (answers, most) = (answers + 1, told);
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    answers
}

/// Subscribes to likes, and keeps the latest answer.
fn subscribe(coordinator: &Member) -> (Arc<parking_lot::Mutex<v1::Answer>>, JoinHandle<()>) {
    let newest = Arc::new(parking_lot::Mutex::new(v1::Answer::default()));
    let kept = Arc::clone(&newest);
    let url = format!("http://{}", coordinator.address);
    let listening = tokio::spawn(async move {
        let likes = v1::Query {
            site: ROLLING.into(),
            from: "-3h".into(),
            measures: vec!["likes".into()],
            ..v1::Query::default()
        };
        let subscription =
            v1::Subscription { query: Some(likes), every_ms: 200, ..v1::Subscription::default() };
        let request = v1::SubscribeRequest { subscriptions: vec![subscription], screen: false };
        let mut client = AnalyticsClient::connect(url).await.unwrap();
        let mut updates = client.subscribe(request).await.unwrap().into_inner();
        while let Some(update) = updates.message().await.unwrap() {
            match update.kind.unwrap() {
                Kind::Answer(answer) => *kept.lock() = answer,
                Kind::Change(change) => apply(&mut kept.lock(), change).unwrap(),
            }
        }
    });
    (newest, listening)
}

/// Returns true if an answer for the new measure is complete. Otherwise asserts that it names the nodes without the measure, and the
/// reason.
fn knows_likes(facts: &Value, lacking: &[&str]) -> bool {
    if facts["complete"] == true {
        assert_eq!(facts["missing"], json!([]));
        return true;
    }
    let missing = facts["missing"].as_array().unwrap();
    assert!(!missing.is_empty(), "{facts}");
    for entry in missing {
        let id = entry["node"].as_str().unwrap().split(' ').next().unwrap();
        assert!(lacking.contains(&id), "{facts}");
        assert_eq!(entry["reason"], format!("the schema of node {id} has no measure likes yet"));
    }
    false
}

async fn likes_of(coordinator: &Member, lacking: &[&str]) -> bool {
    let begun = Instant::now();
    let answer = Http::new(&coordinator.address).query(question(OLD, &["likes"], &[])).await;
    assert!(begun.elapsed() < Duration::from_secs(1), "it is known at once who lacks what");
    knows_likes(&answer["facts"], lacking)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dimension_and_a_measure_are_added_node_by_node_while_events_stream() {
    let folder = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::start(folder.path()).await;
    let an_hour_ago = EventTime::from_unix_ms(now().as_unix_ms() - HOUR_MS);
    post(&cluster.coordinator, OLD, EVENTS, an_hour_ago).await;
    until_committed(&cluster.coordinator, OLD, "now").await;

    let streaming = Streaming::to(&cluster.nodes).await;
    let asking = ContinuousQueries::of(&cluster.coordinator, &streaming);
    let (live, listening) = subscribe(&cluster.ahead);
    assert!(!likes_of(&cluster.ahead, &["n0", "n1", "n2"]).await, "no node has the measure");
    cluster.change_node(0).await;
    assert!(!likes_of(&cluster.ahead, &["n1", "n2"]).await, "two nodes own some shards alone");
    cluster.change_node(1).await;
    assert!(likes_of(&cluster.ahead, &[]).await, "each shard has an owner that knows it");
    cluster.change_node(2).await;

    let answers = asking.finish().await;
    assert!(answers > 20, "{answers} answers tell little");
    cluster.coordinator.terminate().await;
    cluster.coordinator.add(&borrowed(&new_schema()));
    cluster.coordinator.start().await;
    cluster.until_settled("the coordinator is changed").await;
    let asking = ContinuousQueries::of(&cluster.coordinator, &streaming);
    send(&cluster.nodes[0], NEW, EVENTS, |n| if n % 2 == 0 { now() } else { an_hour_ago }).await;
    let events = streaming.finish().await;
    assert!(asking.finish().await > 0);

    assert_new_data_has_the_new_columns(&cluster).await;
    assert_old_history_has_them_too(&cluster).await;
    assert_eq!(by_colour(&cluster.coordinator, ROLLING).await, counts(events));
    until("the live answer is that of now", WAIT_TIMEOUT, || async {
        let answer = live.lock().clone();
        let json = tidemark_coordinator::answer_to_json(&answer);
        let is_whole = knows_likes(&json["facts"], &["n0", "n1", "n2"]);
        let fresh = Http::new(&cluster.ahead.address).rows(question(ROLLING, &["likes"], &[])).await;
        (!is_whole || rows_of(&json) != fresh).then(|| format!("{json}, not {fresh:?}"))
    })
    .await;
    listening.abort();
    assert_a_rebuild_changes_no_answer(&cluster, folder.path(), &counts(events)).await;
}

async fn assert_new_data_has_the_new_columns(cluster: &Cluster) {
    for coordinator in [&cluster.coordinator, &cluster.ahead] {
        assert_eq!(by_colour(coordinator, NEW).await, counts(EVENTS));
    }
    until_committed(&cluster.coordinator, NEW, "-30m").await;
    assert_eq!(by_colour(&cluster.coordinator, NEW).await, counts(EVENTS));
}

async fn assert_old_history_has_them_too(cluster: &Cluster) {
    assert_eq!(by_colour(&cluster.coordinator, OLD).await, counts(EVENTS));
    let http = Http::new(&cluster.coordinator.address);
    let rows = http.rows(question(OLD, &["views", "bytes"], &[])).await;
    assert_eq!(rows, [[json!(EVENTS * 4 / 5), json!(EVENTS)]]);
}

async fn assert_a_rebuild_changes_no_answer(cluster: &Cluster, folder: &Path, rolling: &Counts) {
    let store = folder.join("history");
    let schema = new_schema();
    let on_store = ["--store", store.to_str().unwrap(), "--shards", "16"];
    let on_store: Vec<&str> = on_store.into_iter().chain(borrowed(&schema)).collect();
    let command = |name: &'static str, more: &[&'static str]| {
        let arguments: Vec<&str> =
            [name].into_iter().chain(more.iter().copied()).chain(on_store.clone()).collect();
        async move {
            let output = run(&arguments).await;
            let told = [output.stdout, output.stderr].concat();
            assert!(output.status.success(), "{name}: {}", String::from_utf8_lossy(&told));
        }
    };
    command("verify", &["--from", "-3h"]).await;
    command("rebuild", &["--site", "*", "--from", "-3h"]).await;
    command("verify", &["--from", "-3h"]).await;
    until("the past has the new columns", WAIT_TIMEOUT, || async {
        let old = by_colour(&cluster.coordinator, OLD).await;
        let streamed = by_colour(&cluster.coordinator, ROLLING).await;
        let is_so = old == counts(EVENTS) && streamed == *rolling;
        (!is_so).then(|| format!("{old:?}, {streamed:?} of {rolling:?}"))
    })
    .await;
}
