//! Consumers that are killed, with a broker and a coordinator that counts each identity once, as nodes do.

use super::*;
use crate::services::kafka::broker::{Broker, PARTITIONS, TOPIC};
use axum::extract::{RawQuery, State};
use axum::http::StatusCode;
use rskafka::chrono::DateTime;
use rskafka::client::partition::Compression;
use rskafka::record::Record;
use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use tidemark_server::net::link::Credential;

const NOW: EventTime = EventTime::from_unix_ms(1_797_820_200_000);

#[derive(Debug)]
struct FixedClock;

impl Clock for FixedClock {
    fn now(&self) -> EventTime {
        NOW
    }
}

/// Coordinator with the body of each identity.
#[derive(Debug, Default)]
struct Coordinator {
    counted: Mutex<HashMap<String, String>>,
    posts: AtomicUsize,
}

impl Coordinator {
    async fn start() -> (Arc<Self>, Url) {
        let coordinator = Arc::new(Self::default());
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap()).parse().unwrap();
        let routes = axum::Router::new().route("/v1/events", axum::routing::post(post));
        let routes = routes.with_state(Arc::clone(&coordinator));
        tokio::spawn(async { axum::serve(listener, routes).await });
        (coordinator, address)
    }
}

async fn post(
    State(coordinator): State<Arc<Coordinator>>,
    RawQuery(identity): RawQuery,
    body: String,
) -> (StatusCode, String) {
    if body == "old" {
        return (StatusCode::BAD_REQUEST, r#"{"code":"bad_seal_time","message":"raise accept_late"}"#.into());
    }
    let posts = coordinator.posts.fetch_add(1, Ordering::Relaxed);
    let before = coordinator.counted.lock().unwrap().insert(identity.unwrap(), body.clone());
    assert!(before.as_ref().is_none_or(|before| *before == body), "one identity for two messages");
    // The events count, but the response is lost.
    if posts % 7 == 3 {
        return (StatusCode::SERVICE_UNAVAILABLE, r#"{"code":"unavailable","message":"later"}"#.into());
    }
    let duplicate = u32::from(before.is_some());
    (StatusCode::OK, format!(r#"{{"accepted":1,"duplicate":{duplicate},"rejected":[],"ignored":[]}}"#))
}

async fn produce(broker: &Broker, partition: usize, values: impl Iterator<Item = String>) {
    let partitions = connect(&[broker.address()], TOPIC, &BTreeSet::new()).await.unwrap();
    let record = |value: String| Record {
        key: Some(b"k".to_vec()),
        value: Some(value.into_bytes()),
        headers: BTreeMap::new(),
        timestamp: DateTime::from_timestamp_millis(NOW.as_unix_ms() - 1_000).unwrap(),
    };
    let records = values.map(record).collect();
    partitions[partition].produce(records, Compression::NoCompression).await.unwrap();
}

fn config(broker: &Broker, coordinator: Url, folder: &std::path::Path) -> ConsumerConfig {
    ConsumerConfig {
        brokers: vec![broker.address()],
        topic: TOPIC.to_owned(),
        cluster: String::new(),
        coordinator,
        ca: None,
        credential: Credential::token("tmk_x"),
        positions: folder.to_owned(),
        until_end: true,
    }
}

#[tokio::test]
async fn messages_that_were_deleted_before_they_were_read_are_reported() {
    let broker = Broker::start(&[]).await;
    let (_, address) = Coordinator::start().await;
    produce(&broker, 0, (0..3).map(|at| at.to_string())).await;
    let folder = tempfile::tempdir().unwrap();
    let consumer = Consumer::new(config(&broker, address, folder.path()), Arc::new(FixedClock)).unwrap();
    // The first message of this broker always has the offset 0.
    consumer.positions.set(0, -5).unwrap();
    consumer.run().await.unwrap();
    assert_eq!((consumer.report().deleted, consumer.report().messages), (5, 3));
}

#[tokio::test]
async fn each_message_counts_once_however_often_the_consumer_is_killed() {
    let broker = Broker::start(&[]).await;
    let (coordinator, address) = Coordinator::start().await;
    for partition in 0..PARTITIONS as usize {
        for batch in 0..4 {
            produce(&broker, partition, (0..50).map(|at| format!("{partition} {batch} {at}"))).await;
        }
    }
    let folder = tempfile::tempdir().unwrap();
    let config = config(&broker, address, folder.path());
    for kill in 1..12 {
        let consumer = Consumer::new(config.clone(), Arc::new(FixedClock)).unwrap();
        let until = coordinator.posts.load(Ordering::Relaxed) + 40;
        let reached = async {
            while coordinator.posts.load(Ordering::Relaxed) < until {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        };
        tokio::select! {
            ended = consumer.run() => ended.unwrap(),
            () = reached => {}
        }
        if kill % 4 == 0 {
            std::fs::remove_dir_all(folder.path()).unwrap();
        }
    }
    let consumer = Consumer::new(config.clone(), Arc::new(FixedClock)).unwrap();
    consumer.run().await.unwrap();
    let counted = coordinator.counted.lock().unwrap().clone();
    assert_eq!(counted.len(), 600);
    assert_eq!(counted.values().collect::<std::collections::BTreeSet<_>>().len(), 600);
    assert!(counted.keys().all(|identity| identity.ends_with("&sealedAt=1797820199000")), "{counted:?}");
    // All positions are at the end.
    let again = Consumer::new(config, Arc::new(FixedClock)).unwrap();
    again.run().await.unwrap();
    assert_eq!(again.report(), ConsumeReport::default());
}

#[tokio::test]
async fn unusable_messages_are_reported_and_do_not_stop_the_others() {
    let broker = Broker::start(&[]).await;
    let (_, address) = Coordinator::start().await;
    produce(&broker, 1, ["old", "", "new"].into_iter().map(str::to_owned)).await;
    let folder = tempfile::tempdir().unwrap();
    let consumer = Consumer::new(config(&broker, address, folder.path()), Arc::new(FixedClock)).unwrap();
    consumer.run().await.unwrap();
    let report = consumer.report();
    assert_eq!((report.messages, report.accepted), (3, 1));
    assert_eq!(report.refused, [("bad_seal_time".to_owned(), 1)].into());
    assert_eq!(report.first_refused.as_deref(), Some("message 0 of partition 1: raise accept_late"));
}

#[tokio::test]
async fn partitions_that_are_added_later_are_read_without_a_restart() {
    let broker = Broker::start(&[]).await;
    let (coordinator, address) = Coordinator::start().await;
    let folder = tempfile::tempdir().unwrap();
    let config = ConsumerConfig { until_end: false, ..config(&broker, address, folder.path()) };
    let consumer = Consumer::new(config, Arc::new(FixedClock)).unwrap();
    produce(&broker, 0, ["first".to_owned()].into_iter()).await;
    let until_counted = |messages: usize| {
        let coordinator = &coordinator;
        async move {
            while coordinator.counted.lock().unwrap().len() < messages {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        }
    };
    let adding = async {
        until_counted(1).await;
        broker.added.store(2, Ordering::Relaxed);
        produce(&broker, PARTITIONS as usize + 1, ["second".to_owned()].into_iter()).await;
        until_counted(2).await;
    };
    tokio::select! {
        ended = consumer.read_all(Duration::from_millis(5)) => panic!("{ended:?}"),
        () = adding => {}
    }
}

#[tokio::test]
async fn a_topic_that_was_created_again_needs_another_name() {
    let broker = Broker::start(&[]).await;
    let (_, address) = Coordinator::start().await;
    let folder = tempfile::tempdir().unwrap();
    let mut config = config(&broker, address, folder.path());
    let consumer = Consumer::new(config.clone(), Arc::new(FixedClock)).unwrap();
    consumer.positions.set(0, 7).unwrap();
    assert!(consumer.run().await.unwrap_err().to_string().contains("--cluster"));
    config.cluster = "second".to_owned();
    Consumer::new(config, Arc::new(FixedClock)).unwrap().run().await.unwrap();
    assert_ne!(producer_of("", TOPIC, 0), producer_of("second", TOPIC, 0));
}
