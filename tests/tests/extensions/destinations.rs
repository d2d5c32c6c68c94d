//! Destinations: every event arrives although the node is killed, and a repetition has the same id.
//!
//! The tests use real processes, SIGKILL at random times, and a webhook that fails now and then.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "what cannot be here is a failed test")]

use axum::body::Bytes;
use axum::extract::State;
use axum::http::StatusCode;
use parking_lot::Mutex;
use serde_json::Value;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use tidemark_client::{Producer, ProducerConfig};
use tidemark_history::store::retry::SplitMix64;
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::time::{Clock as _, EventTime};
use tidemark_node::clock::SystemClock;
use tidemark_proto::v1;
use tidemark_tests::clusters::processes::{Process, free_port};
use tidemark_tests::http::Http;
use tidemark_tests::traffic::history_support::seeds;

/// Events that a webhook has accepted.
#[derive(Debug, Default)]
struct Received {
    /// Number of each event, by its id.
    by_id: HashMap<String, u32>,
    repeated: u64,
    calls: u64,
}

type Shared = Arc<Mutex<Received>>;

/// Accepts a batch, except for every seventh call.
async fn receive(State(received): State<Shared>, body: Bytes) -> StatusCode {
    let mut received = received.lock();
    received.calls += 1;
    if received.calls.is_multiple_of(7) {
        return StatusCode::SERVICE_UNAVAILABLE;
    }
    let body: Value = serde_json::from_slice(&body).unwrap();
    for event in body["data"].as_array().unwrap() {
        let number = event["url"].as_str().unwrap().trim_start_matches("/n/").parse().unwrap();
        let id = event["id"].as_str().unwrap().to_owned();
        if let Some(before) = received.by_id.insert(id, number) {
            assert_eq!(before, number, "two events have the same id");
            received.repeated += 1;
        }
    }
    StatusCode::NO_CONTENT
}

/// Event number `n`, in one of the last buckets, so that it is committed soon.
fn event(n: u64, per_bucket: u64, now: EventTime) -> v1::Event {
    let ago_ms = (1 + n / per_bucket % 500) as i64 * 300_000;
    v1::Event {
        site: "destinations.example".into(),
        url: format!("/n/{n}").into(),
        time_ms: now.as_unix_ms() - ago_ms,
        ..v1::Event::default()
    }
}

/// Sends events of some buckets to a node that is killed repeatedly, and waits until the webhook has all of them.
async fn export_through_kills(events: u64, buckets: u64, kills: u32, within: Duration) {
    let mut random = SplitMix64::new(seeds("destinations")[0]);
    let received = Shared::default();
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let hook = listener.local_addr().unwrap();
    let app = axum::Router::new().fallback(receive).with_state(Arc::clone(&received));
    tokio::spawn(async move { axum::serve(listener, app).await });

    let folder = tempfile::tempdir().unwrap();
    let data = folder.path().join("data");
    let secret = folder.path().join("secret");
    std::fs::write(&secret, "whsec_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA\n").unwrap();
    let config = folder.path().join("tidemark.toml");
    let lines = format!(
        "[destinations.hook]\nkind = \"webhook\"\naddress = \"http://{hook}\"\nsecret_file = \"{}\"\n",
        secret.display()
    );
    std::fs::write(&config, lines).unwrap();
    let [listen, http] = [0, 1].map(|_| format!("127.0.0.1:{}", free_port()));
    let data = data.to_str().unwrap();
    let config = config.to_str().unwrap();
    let arguments =
        ["node", "--single", "--listen", &listen, "--http", &http, "--data", data, "--config", config];
    let arguments = [&arguments[..], &["--settle", "100ms", "--keep", "0s", "--shards", "8"]].concat();
    let start = async || Process::start(&arguments, "coordinator is listening").await.unwrap();

    let mut node = start().await;
    let to = ProducerConfig { retry_for: within, ..ProducerConfig::new(format!("http://{listen}")) };
    let mut producer = Producer::connect(to, ProducerId::from_u128(1)).await.unwrap();
    let per_bucket = events.div_ceil(buckets);
    let producing = tokio::spawn(async move {
        for first in (0..events).step_by(500) {
            let now = SystemClock.now();
            let batch = (first..events.min(first + 500)).map(|n| event(n, per_bucket, now)).collect();
            producer.send(batch, now).await.unwrap();
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        producer.finish().await.unwrap().accepted
    });
    let arrived = || received.lock().by_id.len() as u64;
    for kill in 1..=u64::from(kills) {
        // Each kill interrupts another part of the events.
        let deadline = Instant::now() + within;
        while arrived() < events * kill / u64::from(kills + 2) {
            assert!(Instant::now() < deadline, "{} of {events} events after {kill} kills", arrived());
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        tokio::time::sleep(Duration::from_millis(random.next() % 200)).await;
        node.kill().await;
        node = start().await;
    }
    assert_eq!(producing.await.unwrap(), events);
    let deadline = Instant::now() + within;
    while arrived() < events {
        assert!(Instant::now() < deadline, "only {} of {events} events arrived", arrived());
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let received = std::mem::take(&mut *received.lock());
    let mut numbers: Vec<u32> = received.by_id.into_values().collect();
    numbers.sort_unstable();
    assert!(numbers.iter().copied().eq(0..events as u32), "each event has one id");
    eprintln!("{events} events through {kills} kills, {} repeated", received.repeated);

    let (status, flow) = Http::new(&http).get("/v1/flow").await;
    let flow: Value = serde_json::from_str(&flow).unwrap_or_else(|_| panic!("{status}: {flow}"));
    let stage = flow["stages"].as_array().unwrap().last().unwrap();
    assert_eq!((&stage["name"], &stage["parts"][0]["name"]), (&"delivered".into(), &"hook".into()));
    drop(node);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_event_reaches_a_webhook_although_the_node_is_killed() {
    export_through_kills(4_000, 8, 2, Duration::from_secs(60)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "takes minutes: `tests/long` runs it"]
async fn a_million_events_reach_a_webhook_through_thirty_kills() {
    export_through_kills(1_000_000, 400, 30, Duration::from_secs(900)).await;
}
