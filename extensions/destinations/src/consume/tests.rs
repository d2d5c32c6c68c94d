//! Consumers that are killed, with a broker and a coordinator that counts each identity once, as nodes do.

use super::*;
use crate::services::kafka::broker::{Broker, FetchFault, PARTITIONS, RawBatch, TOPIC};
use crate::services::kafka::connect;
use axum::extract::{RawQuery, State};
use axum::http::StatusCode;
use rskafka::chrono::DateTime;
use rskafka::client::partition::Compression;
use rskafka::record::Record;
use std::collections::HashMap;
use std::sync::atomic::{AtomicUsize, Ordering};
use tidemark_model::data::time::EventTime;
use tidemark_server::access::Access;
use tidemark_server::net::link::Credential;
use tokio_util::sync::CancellationToken;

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
    let before = coordinator.counted.lock().insert(identity.unwrap(), body.clone());
    assert!(before.as_ref().is_none_or(|before| *before == body), "one identity for two messages");
    // The events count, but the response is lost.
    if posts % 7 == 3 {
        return (StatusCode::SERVICE_UNAVAILABLE, r#"{"code":"unavailable","message":"later"}"#.into());
    }
    let duplicate = u32::from(before.is_some());
    (StatusCode::OK, format!(r#"{{"accepted":1,"duplicate":{duplicate},"rejected":[],"ignored":[]}}"#))
}

async fn produce(broker: &Broker, partition: usize, values: impl Iterator<Item = String>) {
    produce_compressed(broker, partition, values, Compression::NoCompression).await;
}

fn batch_of_now() -> RawBatch<'static> {
    RawBatch { first_ms: NOW.as_unix_ms(), latest_ms: NOW.as_unix_ms(), ..RawBatch::default() }
}

fn numbers(range: Range<i32>) -> impl Iterator<Item = String> {
    range.map(|number| number.to_string())
}

async fn produce_compressed(
    broker: &Broker,
    partition: usize,
    values: impl Iterator<Item = String>,
    compression: Compression,
) {
    let partitions = connect(&[broker.address()], TOPIC).await.unwrap();
    let record = |value: String| Record {
        key: Some(b"k".to_vec()),
        value: Some(value.into_bytes()),
        headers: BTreeMap::new(),
        timestamp: DateTime::from_timestamp_millis(NOW.as_unix_ms() - 1_000).unwrap(),
    };
    let records = values.map(record).collect();
    partitions[partition].produce(records, compression).await.unwrap();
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

/// Runs a consumer to the end of the topic.
async fn consume(broker: &Broker, folder: &tempfile::TempDir) -> Result<Consumer, ConsumeError> {
    let (_, address) = Coordinator::start().await;
    let consumer = Consumer::new(config(broker, address, folder.path()), Arc::new(FixedClock))?;
    consumer.run().await?;
    Ok(consumer)
}

#[tokio::test]
async fn lost_messages_are_in_the_report_and_in_a_metric() {
    let broker = Broker::start(&[]).await;
    let folder = tempfile::tempdir().unwrap();
    produce(&broker, 0, numbers(0..3)).await;
    consume(&broker, &folder).await.unwrap();
    produce(&broker, 0, numbers(3..75)).await;
    broker.oldest.store(73, Ordering::Relaxed);
    let consumer = consume(&broker, &folder).await.unwrap();
    assert_eq!((consumer.report().deleted, consumer.report().messages), (70, 2));

    let port = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}/metrics", port.local_addr().unwrap());
    tokio::spawn(consumer.serve_metrics(port, &Access::OPEN, None, CancellationToken::new()));
    let page = reqwest::get(url).await.unwrap().text().await.unwrap();
    assert!(page.contains("tidemark_consume_messages_lost_total{topic=\"events\"} 70\n"), "{page}");
    assert!(page.contains("tidemark_consume_messages_total{topic=\"events\"} 2\n"), "{page}");
}

#[tokio::test]
async fn the_loss_of_all_messages_of_a_partition_is_reported_once() {
    let broker = Broker::start(&[]).await;
    let folder = tempfile::tempdir().unwrap();
    consume(&broker, &folder).await.unwrap();
    produce(&broker, 0, numbers(0..5)).await;
    broker.oldest.store(5, Ordering::Relaxed);
    for lost in [5, 0] {
        assert_eq!(consume(&broker, &folder).await.unwrap().report().deleted, lost);
    }
}

#[tokio::test]
async fn a_run_outlasts_retention_a_new_leader_and_a_quota() {
    for (fault, lost) in
        [(FetchFault::DeleteBefore(2), 2), (FetchFault::NotLeader, 0), (FetchFault::Throttled, 0)]
    {
        let broker = Broker::start(&[]).await;
        produce(&broker, 0, numbers(0..3)).await;
        broker.fetch_faults.lock().push(fault);
        let report = consume(&broker, &tempfile::tempdir().unwrap()).await.unwrap().report();
        assert_eq!((report.deleted, report.messages), (lost, 3 - lost), "{fault:?}");
    }
}

#[tokio::test]
async fn a_topic_with_zstd_counts_or_the_error_names_its_setting() {
    let broker = Broker::start(&[]).await;
    broker.is_zstd.store(true, Ordering::Relaxed);
    for value in ["0", "1", "2"] {
        broker.append(0, &RawBatch { attributes: RawBatch::ZSTD, value, ..batch_of_now() }.encode());
    }
    assert_eq!(consume(&broker, &tempfile::tempdir().unwrap()).await.unwrap().report().accepted, 3);
    broker.max_fetch_version.store(9, Ordering::Relaxed);
    let error = consume(&broker, &tempfile::tempdir().unwrap()).await.unwrap_err();
    assert!(error.to_string().contains("compression.type=producer"), "{error}");
}

#[tokio::test]
async fn compressed_transactions_count_with_each_version_of_fetch() {
    let broker = Broker::start(&[]).await;
    for compression in [Compression::Gzip, Compression::Lz4, Compression::Snappy] {
        produce_compressed(&broker, 0, numbers(0..1), compression).await;
        broker.commit_transaction(0);
    }
    for version in 4..=10 {
        broker.max_fetch_version.store(version, Ordering::Relaxed);
        let consumer = consume(&broker, &tempfile::tempdir().unwrap()).await.unwrap();
        assert_eq!((consumer.report().accepted, consumer.positions.get(0)), (3, Some(6)), "{version}");
    }
}

#[tokio::test]
async fn an_aborted_transaction_does_not_count_wherever_a_run_begins() {
    let broker = Broker::start(&[]).await;
    for attributes in [0x10, 0x10, 0x30, 0x10, 0x10, 0x30] {
        broker.append(0, &RawBatch { attributes, producer: 9, value: "1", ..batch_of_now() }.encode());
    }
    broker.aborted.lock().push((9, 0..3));
    for start in 0..=3 {
        broker.oldest.store(start, Ordering::Relaxed);
        let consumer = consume(&broker, &tempfile::tempdir().unwrap()).await.unwrap();
        assert_eq!((consumer.report().accepted, consumer.positions.get(0)), (2, Some(6)), "{start}");
    }
}

#[tokio::test]
async fn the_seal_time_is_that_of_the_broker_or_an_event() {
    let broker = Broker::start(&[]).await;
    let (coordinator, address) = Coordinator::start().await;
    let mut expected = HashMap::new();
    for (attributes, first_ms, latest_ms, value, seal) in [
        (8, 1_797_812_800_000, 1_797_820_000_000, "{}", "&sealedAt=1797820000000"),
        (0, -1, -1, r#"{"time":1797820100000}"#, "&sealedAt=1797820100000"),
    ] {
        let identity = format!("producer={}&seq={}{seal}", producer_id("", TOPIC, 0), broker.end(0));
        expected.insert(identity, value.to_owned());
        broker
            .append(0, &RawBatch { attributes, first_ms, latest_ms, value, ..RawBatch::default() }.encode());
    }
    let folder = tempfile::tempdir().unwrap();
    Consumer::new(config(&broker, address, folder.path()), Arc::new(FixedClock))
        .unwrap()
        .run()
        .await
        .unwrap();
    assert_eq!(*coordinator.counted.lock(), expected);
}

#[tokio::test]
async fn a_message_without_a_time_is_refused_and_one_from_the_future_is_reported() {
    let broker = Broker::start(&[]).await;
    let latest = NOW.plus(MAX_AHEAD).as_unix_ms();
    for ms in [-1, latest, latest + 1] {
        broker.append(
            0,
            &RawBatch { first_ms: ms, latest_ms: ms, value: "{}", ..RawBatch::default() }.encode(),
        );
    }
    let report = consume(&broker, &tempfile::tempdir().unwrap()).await.unwrap().report();
    assert_eq!((report.accepted, report.ahead), (2, 1));
    assert_eq!(report.refused, [("bad_seal_time".to_owned(), 1)].into());
    assert!(report.first_refused.unwrap().contains("LogAppendTime"));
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
    let counted = coordinator.counted.lock().clone();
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
            while coordinator.counted.lock().len() < messages {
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
    assert_ne!(producer_id("", TOPIC, 0), producer_id("second", TOPIC, 0));
}

#[tokio::test]
async fn no_message_is_skipped_in_a_new_topic_that_has_passed_the_old_position() {
    let broker = Broker::start(&[]).await;
    let folder = tempfile::tempdir().unwrap();
    broker.create_topic();
    for batch in [0..2, 2..3] {
        produce(&broker, 0, numbers(batch)).await;
        consume(&broker, &folder).await.unwrap();
    }
    broker.create_topic();
    produce(&broker, 0, numbers(10..15)).await;

    let (coordinator, address) = Coordinator::start().await;
    let mut config = config(&broker, address, folder.path());
    for _restart in 0..2 {
        let consumer = Consumer::new(config.clone(), Arc::new(FixedClock)).unwrap();
        assert!(consumer.run().await.unwrap_err().to_string().contains("--cluster"));
    }
    config.cluster = "second".to_owned();
    Consumer::new(config, Arc::new(FixedClock)).unwrap().run().await.unwrap();
    assert_eq!(coordinator.counted.lock().len(), 5);
}

#[tokio::test]
async fn a_running_consumer_stops_at_a_topic_that_was_created_again() {
    let broker = Broker::start(&[]).await;
    let (coordinator, address) = Coordinator::start().await;
    let folder = tempfile::tempdir().unwrap();
    let config = ConsumerConfig { until_end: false, ..config(&broker, address, folder.path()) };
    let consumer = Consumer::new(config, Arc::new(FixedClock)).unwrap();
    let creating = async {
        for (values, end) in [(0..3, 3), (10..15, 5)] {
            broker.create_topic();
            produce(&broker, 0, numbers(values)).await;
            while consumer.positions.get(0) != Some(end) {
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        }
    };
    tokio::select! {
        biased;
        () = creating => panic!("the first three messages of the new topic were skipped"),
        ended = consumer.run() => assert!(ended.unwrap_err().to_string().contains("--cluster")),
    }
    assert_eq!(coordinator.counted.lock().len(), 3);
}
