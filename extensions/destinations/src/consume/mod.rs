//! Consumes a Kafka topic: posts its messages to a coordinator, each of which counts once.
//!
//! Owns: the identity of a message, reading all partitions, and the report.
//! Does not own: posting a message and sorting the responses (`post`), the positions (`positions`), the protocol (`rskafka`).
//!
//! Invariant: a message has the same identity each time, whoever reads it. A partition is a producer, the offset of a message is its sequence
//! number, and the message's time is its seal time. So a reader can be killed at any moment, and several can read the same topic.

mod positions;
mod post;

use crate::services::kafka::connect;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use positions::Positions;
use post::{PostedMessage, Poster};
use rskafka::client::error::Error;
use rskafka::client::partition::{OffsetAt, PartitionClient};
use rskafka::record::RecordAndOffset;
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tidemark_model::data::block::ProducerId;
use tidemark_model::data::time::{Clock, EventTime};
use tidemark_server::net::link::Credential;
use tokio::sync::Semaphore;
use url::Url;
use xxhash_rust::xxh3::xxh3_128;

/// Size of the messages of a partition that are in memory. A larger message is read alone.
const FETCH_BYTES: i32 = 1 << 20;
/// Longest time that a broker waits for further messages.
const FETCH_WAIT_MS: i32 = 500;
/// Pause after a response without messages.
const PAUSE: Duration = Duration::from_millis(100);
/// Pause after the Kafka client has given up. It retries for ten seconds by itself.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Interval at which partitions that were added to the topic are found. Kafka's own clients look every five minutes.
const LOOK_FOR_PARTITIONS: Duration = Duration::from_secs(60);
/// Messages of all partitions that are posted at once. A coordinator accepts 32 posts by default, and others need some of them.
const POSTS: usize = 16;

/// Settings of a consumer.
#[derive(Clone, Debug)]
pub struct ConsumerConfig {
    /// Addresses of brokers, `host:port`.
    pub brokers: Vec<String>,
    /// Name of the topic.
    pub topic: String,
    /// Name that tells topics of the same name apart: those of several Kafka clusters, and one that was created again.
    pub cluster: String,
    /// Address of a coordinator.
    pub coordinator: Url,
    /// CA certificates of the coordinator in PEM; those of the system if not set.
    pub ca: Option<Vec<u8>>,
    /// Token for the coordinator.
    pub credential: Option<Credential>,
    /// Folder with the positions.
    pub positions: PathBuf,
    /// Ends when all messages that exist at the start are read.
    pub until_end: bool,
}

/// Reason that a consumer ends.
#[derive(Debug, thiserror::Error)]
pub enum ConsumeError {
    /// Check the brokers and the name of the topic.
    #[error("cannot read the topic: {0}")]
    Kafka(String),
    /// Name the topic anew, so that its messages are not taken for the earlier ones.
    #[error(
        "partition {partition} has {end} messages, and {position} were read before: if the topic was created again, \
         give it another --cluster"
    )]
    Shorter {
        /// The partition.
        partition: i32,
        /// Offset after its last message.
        end: i64,
        /// Offset of the next message to read.
        position: i64,
    },
    /// Check the address of the coordinator and the token.
    #[error("the coordinator does not accept posts: {0}")]
    Coordinator(String),
    /// Give a folder that can be written.
    #[error("cannot store the position in {}: {source}", path.display())]
    Position {
        /// File of the positions.
        path: PathBuf,
        /// Error of the file system.
        source: std::io::Error,
    },
}

/// Messages that were read, and what became of their events.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ConsumeReport {
    /// Number of messages.
    pub messages: u64,
    /// Events that count, including duplicates.
    pub accepted: u64,
    /// Events of these that had counted before.
    pub duplicate: u64,
    /// Rejected events by reason.
    pub rejected: BTreeMap<String, u64>,
    /// Messages that were refused as a whole, by reason.
    pub refused: BTreeMap<String, u64>,
    /// First refused message, with the explanation.
    pub first_refused: Option<String>,
    /// Messages that the brokers deleted before they were read.
    pub deleted: u64,
}

impl ConsumeReport {
    fn add(&mut self, partition: i32, offset: i64, message: PostedMessage) {
        self.messages += 1;
        match message {
            PostedMessage::Empty => {}
            PostedMessage::Accepted { accepted, duplicate, rejected } => {
                self.accepted += accepted;
                self.duplicate += duplicate;
                for reason in rejected {
                    *self.rejected.entry(reason).or_default() += 1;
                }
            }
            PostedMessage::Refused { code, message } => {
                *self.refused.entry(code).or_default() += 1;
                self.first_refused
                    .get_or_insert_with(|| format!("message {offset} of partition {partition}: {message}"));
            }
        }
    }
}

/// Consumer of a topic.
pub struct Consumer {
    config: ConsumerConfig,
    poster: Poster,
    posts: Semaphore,
    positions: Positions,
    report: Mutex<ConsumeReport>,
    clock: Arc<dyn Clock>,
}

impl fmt::Debug for Consumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Consumer").field("config", &self.config).finish_non_exhaustive()
    }
}

impl Consumer {
    /// Creates a consumer that continues at the stored positions.
    ///
    /// # Errors
    /// If the positions cannot be read, or the coordinator's address or certificates cannot be used.
    pub fn new(config: ConsumerConfig, clock: Arc<dyn Clock>) -> Result<Self, ConsumeError> {
        let poster = Poster::new(&config)?;
        let positions = Positions::open(&config)?;
        Ok(Self { config, poster, posts: Semaphore::new(POSTS), positions, report: Mutex::default(), clock })
    }

    /// Returns the report on the messages until now.
    pub fn report(&self) -> ConsumeReport {
        self.report.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    /// Reads all partitions, also those that are added later. It ends only after an error, or if [`until_end`](ConsumerConfig::until_end) is
    /// set. It can be dropped at any moment.
    ///
    /// # Errors
    /// See [`ConsumeError`]. While brokers or coordinators are unavailable, it waits.
    pub async fn run(&self) -> Result<(), ConsumeError> {
        self.read_all(LOOK_FOR_PARTITIONS).await
    }

    async fn read_all(&self, look_every: Duration) -> Result<(), ConsumeError> {
        let ConsumerConfig { brokers, topic, until_end, .. } = &self.config;
        let mut connected = BTreeSet::new();
        let first = connect(brokers, topic, &connected).await.map_err(ConsumeError::Kafka)?;
        connected.extend(first.iter().map(PartitionClient::partition));
        let added = stream::unfold(connected, |mut connected| async move {
            if *until_end {
                return None;
            }
            tokio::time::sleep(look_every).await;
            let new_partitions = connect(brokers, topic, &connected).await.unwrap_or_else(|error| {
                tracing::warn!(error, "cannot look for new partitions: retrying");
                Vec::new()
            });
            for partition in new_partitions.iter().map(PartitionClient::partition) {
                tracing::info!(partition, "reading a new partition");
                connected.insert(partition);
            }
            Some((stream::iter(new_partitions), connected))
        });
        let partitions = stream::iter(first).chain(added.flatten());
        partitions.map(Ok).try_for_each_concurrent(None, |partition| self.read(partition)).await
    }

    async fn read(&self, client: PartitionClient) -> Result<(), ConsumeError> {
        let partition = client.partition();
        let producer = producer_of(&self.config.cluster, &self.config.topic, partition);
        let (first, end) = loop {
            match offsets(&client).await {
                Ok(offsets) => break offsets,
                Err(error) if self.config.until_end => return Err(failed(error)),
                Err(error) => {
                    tracing::warn!(partition, %error, "cannot read offsets: retrying");
                    tokio::time::sleep(RETRY_AFTER).await;
                }
            }
        };
        let mut position =
            self.skip_deleted(partition, self.positions.get(partition).unwrap_or(first), first);
        if position > end {
            return Err(ConsumeError::Shorter { partition, end, position });
        }
        while !self.config.until_end || position < end {
            let fetched = client.fetch_records(position, 1..FETCH_BYTES, FETCH_WAIT_MS).await;
            let records = match fetched {
                Ok((records, _)) => records,
                Err(error) if self.config.until_end => return Err(failed(error)),
                Err(error) => {
                    tracing::warn!(partition, %error, "cannot read messages: retrying");
                    tokio::time::sleep(RETRY_AFTER).await;
                    // The broker may have deleted old messages meanwhile.
                    let first = client.get_offset(OffsetAt::Earliest).await.unwrap_or(first);
                    position = self.skip_deleted(partition, position, first);
                    continue;
                }
            };
            let Some(last) = records.last().map(|record| record.offset) else {
                // At the end, or before the mark of a transaction, which is no message. A broker returns marks at once.
                if self.config.until_end {
                    break;
                }
                tokio::time::sleep(PAUSE).await;
                continue;
            };
            let posts = stream::iter(records).map(|record| self.post(partition, producer, record));
            posts.buffer_unordered(POSTS).try_collect::<()>().await?;
            position = last + 1;
            self.positions.set(partition, position)?;
        }
        Ok(())
    }

    /// Returns the position of the next message that exists, and reports the messages before it. `first` is the oldest one of the partition.
    fn skip_deleted(&self, partition: i32, position: i64, first: i64) -> i64 {
        if position < first {
            let messages = first.abs_diff(position);
            let remedy = "raise the retention of the topic";
            tracing::error!(partition, messages, remedy, "messages were deleted before they were read");
            self.report.lock().unwrap_or_else(PoisonError::into_inner).deleted += messages;
        }
        position.max(first)
    }

    async fn post(
        &self,
        partition: i32,
        producer: ProducerId,
        message: RecordAndOffset,
    ) -> Result<(), ConsumeError> {
        // The semaphore is never closed.
        let _permit = self.posts.acquire().await;
        let RecordAndOffset { record, offset } = message;
        // A clock that is ahead must not make a message wait.
        let sealed_at = EventTime::from_unix_ms(record.timestamp.timestamp_millis()).min(self.clock.now());
        let body = record.value.unwrap_or_default();
        let posted = self.poster.post((producer, offset, sealed_at), body.into(), &*self.clock).await?;
        self.report.lock().unwrap_or_else(PoisonError::into_inner).add(partition, offset, posted);
        Ok(())
    }
}

/// Returns the offsets of the first message of a partition, and after its last one.
async fn offsets(client: &PartitionClient) -> Result<(i64, i64), Error> {
    let first = client.get_offset(OffsetAt::Earliest).await?;
    Ok((first, client.get_offset(OffsetAt::Latest).await?))
}

fn failed(error: Error) -> ConsumeError {
    ConsumeError::Kafka(error.to_string())
}

fn producer_of(cluster: &str, topic: &str, partition: i32) -> ProducerId {
    // Names of topics have no zero byte.
    ProducerId::from_u128(xxh3_128(format!("kafka\0{cluster}\0{topic}\0{partition}").as_bytes()))
}

#[cfg(test)]
mod tests;
