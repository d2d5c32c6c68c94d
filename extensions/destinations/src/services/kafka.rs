//! Kafka: one record per event.
//!
//! The key is the id of the event, and determines the partition. So repetitions of an event are in one partition, and log compaction removes
//! them. A batch is accepted when all in-sync replicas have it. Brokers with TLS or a login are not supported.
//!
//! The timestamp of a record is the time of writing. Brokers delete old records by it, so those of old events would be gone before anybody
//! reads them. The time of the event is in a header, and in the value unless the mapping leaves it out.

use crate::batch::{Batch, BatchLimits, Record};
use crate::destination::{Destination, SendError};
use crate::event::ArchivedEvent;
use crate::mapping::Mapping;
use rskafka::BackoffConfig;
use rskafka::chrono::DateTime;
use rskafka::client::error::{Error, ProtocolError};
use rskafka::client::partition::{Compression, PartitionClient, UnknownTopicHandling};
use rskafka::client::{Client, ClientBuilder};
use std::collections::BTreeSet;
use std::time::Duration;
use tidemark_model::data::time::EventTime;
use tokio::sync::Mutex;

/// Fits the size limit of brokers, `message.max.bytes`, which is 1 MB by default. Key and header add about 75 bytes to each event.
const LIMITS: BatchLimits = BatchLimits { events: 5_000, bytes: 650_000 };
/// Time limit of a batch, with connecting.
const TIMEOUT: Duration = Duration::from_secs(30);
/// Time for which the client itself retries, for instance after the change of a leader.
const RETRY_FOR: Duration = Duration::from_secs(10);
const TIME_HEADER: &str = "time";

#[derive(Debug)]
pub(crate) struct Kafka {
    brokers: Vec<String>,
    topic: String,
    mapping: Mapping,
    /// Clients of all partitions; empty until there is a connection.
    partitions: Mutex<Vec<PartitionClient>>,
}

impl Kafka {
    pub(crate) fn new(brokers: Vec<String>, topic: String, mapping: Mapping) -> Self {
        Self { brokers, topic, mapping, partitions: Mutex::default() }
    }

    async fn produce(&self, batch: &Batch, now: EventTime) -> Result<(), SendError> {
        let mut partitions = self.partitions.lock().await;
        // Taken out, so that a failure leads to another connection.
        let mut connected = std::mem::take(&mut *partitions);
        if connected.is_empty() {
            let partitions = connect(&self.brokers, &self.topic).await;
            connected = partitions.map_err(SendError::unavailable)?;
        }
        let count = connected.len();
        for (at, partition) in connected.iter().enumerate() {
            let records = batch.records.iter().filter(|record| record.id.part(count) == at);
            let records = records.map(|record| to_kafka(record, now)).collect();
            let produced = partition.produce(records, Compression::NoCompression);
            produced.await.map_err(|error| to_error(&error))?;
        }
        *partitions = connected;
        Ok(())
    }
}

/// Connects to the cluster, and returns the partitions of a topic.
///
/// # Errors
/// If no broker answers, or the topic does not exist.
pub(crate) async fn open_topic(brokers: &[String], topic: &str) -> Result<(Client, BTreeSet<i32>), String> {
    let backoff = BackoffConfig { deadline: Some(RETRY_FOR), ..BackoffConfig::default() };
    let client = ClientBuilder::new(brokers.to_vec()).client_id("tidemark").backoff_config(backoff);
    let client = client.build().await.map_err(|error| error.to_string())?;
    let topics = client.list_topics().await.map_err(|error| error.to_string())?;
    let metadata =
        topics.into_iter().find(|metadata| metadata.name == topic && !metadata.partitions.is_empty());
    let metadata = metadata.ok_or_else(|| format!("the topic {topic} does not exist: create it"))?;
    Ok((client, metadata.partitions))
}

/// Connects to all partitions of a topic.
pub(crate) async fn connect(brokers: &[String], topic: &str) -> Result<Vec<PartitionClient>, String> {
    let (client, numbers) = open_topic(brokers, topic).await?;
    let mut partitions = Vec::new();
    for partition in numbers {
        let connected = client.partition_client(topic, partition, UnknownTopicHandling::Error);
        partitions.push(connected.await.map_err(|error| error.to_string())?);
    }
    Ok(partitions)
}

fn to_kafka(record: &Record, now: EventTime) -> rskafka::record::Record {
    rskafka::record::Record {
        key: Some(record.id.to_string().into_bytes()),
        value: Some(record.body.clone()),
        headers: [(TIME_HEADER.to_owned(), record.time.to_string().into_bytes())].into(),
        timestamp: DateTime::from_timestamp_millis(now.as_unix_ms()).unwrap_or_default(),
    }
}

fn to_error(error: &Error) -> SendError {
    match error {
        Error::ServerError {
            protocol_error: ProtocolError::MessageTooLarge | ProtocolError::RecordListTooLarge,
            ..
        } => SendError::TooLarge,
        error => SendError::unavailable(error),
    }
}

#[async_trait::async_trait]
impl Destination for Kafka {
    fn limits(&self) -> BatchLimits {
        LIMITS
    }

    fn encode(&self, event: &ArchivedEvent) -> Vec<u8> {
        serde_json::Value::from(self.mapping.object(event)).to_string().into_bytes()
    }

    async fn send(&self, batch: &Batch, now: EventTime) -> Result<u64, SendError> {
        let produced = tokio::time::timeout(TIMEOUT, self.produce(batch, now)).await;
        produced.map_err(|_| SendError::unavailable("the brokers did not respond in time"))?.map(|()| 0)
    }
}

#[cfg(test)]
pub(crate) mod broker;
#[cfg(test)]
mod tests;
