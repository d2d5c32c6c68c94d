//! Kafka as a destination.

use super::broker::{Broker, PARTITIONS, TOPIC};
use crate::exporter::tests::{Archive, FixedClock, begin};
use tidemark_model::data::time::Clock as _;

#[tokio::test]
async fn kafka_gets_each_event_under_its_id_and_compaction_removes_repetitions() {
    let mut archive = Archive::new().await;
    archive.commit(3_000).await;
    // 19: too few in-sync replicas.
    let broker = Broker::start(&[19]).await;
    let settings = format!(r#"k={{kind="kafka", address="127.0.0.1:{}", topic="{TOPIC}"}}"#, broker.port);
    let (mut exporter, counts) = begin(&archive, &settings);
    archive.run(&mut exporter).await;
    assert_eq!(counts.get(), (3_000, 0, 0));
    for marker in archive.store.list("destinations").await.unwrap() {
        archive.store.delete(&marker.path).await.unwrap();
    }
    archive.run(&mut begin(&archive, &settings).0).await;
    assert!(*broker.produced.lock() >= 6_000);
    let records = broker.records.lock();
    assert_eq!(records.len(), 3_000);
    for partition in 0..PARTITIONS {
        let events = records.keys().filter(|(record_partition, _)| *record_partition == partition).count();
        assert!((800..1_200).contains(&events), "{events} in partition {partition}");
    }
    let ((_, key), record) = records.first_key_value().unwrap();
    let value: serde_json::Value = serde_json::from_str(&record.value).unwrap();
    assert_eq!((value["id"].as_str(), value["site"].as_str()), (Some(key.as_str()), Some("example.com")));
    // Brokers delete records by their timestamp.
    assert_eq!(record.timestamp_ms, FixedClock.now().as_unix_ms());
    assert_eq!(record.headers, [("time".to_owned(), value["time"].as_str().unwrap().to_owned())].into());
}

#[tokio::test]
async fn a_missing_topic_is_named() {
    let broker = Broker::start(&[]).await;
    let error = super::connect(&[broker.address()], "other").await.unwrap_err();
    assert_eq!(error, "the topic other does not exist: create it");
}
