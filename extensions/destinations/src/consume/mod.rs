//! Consumes a Kafka topic: posts its messages to a coordinator, each of which counts once.
//!
//! Invariant: a message has the same identity each time, whoever reads it. A partition is a producer, the offset of a message is its sequence
//! number, and its seal time follows from it (`content`). So a reader can be killed at any moment, and several can read the same topic.

mod content;
mod fetch;
mod messages;
mod metrics;
mod partition;
mod positions;
mod post;
mod topic_id;
mod transactions;

use crate::services::kafka::open_topic;
use content::Post;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use messages::Message;
use metrics::ConsumerMetrics;
use parking_lot::Mutex;
use partition::{PartitionError, PartitionReader};
use positions::Positions;
use post::{PostedMessage, Poster};
use std::collections::BTreeMap;
use std::fmt;
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::events::event::MAX_AHEAD;
use tidemark_model::data::time::Clock;
use tidemark_server::metrics::Registry;
use tidemark_server::net::link::Credential;
use tokio::sync::Semaphore;
use url::Url;
use xxhash_rust::xxh3::xxh3_128;

/// Pause after a response without messages.
const PAUSE: Duration = Duration::from_millis(100);
/// Pause after a failed request.
const RETRY_AFTER: Duration = Duration::from_secs(2);
/// Retries in a row of a consumer that stops at the end. They outlast the election of a leader.
const MAX_RETRIES: u32 = 10;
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
    /// The topic has another id than the one that was read under this name. None of its messages was posted.
    #[error(
        "the topic was created again: give it another --cluster, or delete {} if the topic is a copy with the same offsets",
        path.display()
    )]
    CreatedAgain {
        /// File with the id of the earlier topic.
        path: PathBuf,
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
    /// Messages with a timestamp in the future. The time of reading replaces it, so nodes recognise them only within `accept_late`.
    pub ahead: u64,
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
    metrics: ConsumerMetrics,
    registry: Arc<Registry>,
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
        let mut registry = Registry::default();
        let metrics = ConsumerMetrics::register(&mut registry).of([&config.topic]);
        Ok(Self {
            config,
            poster,
            posts: Semaphore::new(POSTS),
            positions,
            report: Mutex::default(),
            metrics,
            registry: Arc::new(registry),
            clock,
        })
    }

    /// Returns the report on the messages until now.
    pub fn report(&self) -> ConsumeReport {
        self.report.lock().clone()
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
        let (_, first) = open_topic(brokers, topic).await.map_err(ConsumeError::Kafka)?;
        let added = stream::unfold(first.clone(), |mut started| async move {
            if *until_end {
                return None;
            }
            tokio::time::sleep(look_every).await;
            let mut new_partitions = Vec::new();
            match open_topic(brokers, topic).await {
                Ok((_, partitions)) => new_partitions.extend(partitions.difference(&started).copied()),
                Err(error) => tracing::warn!(error, "cannot look for new partitions: retrying"),
            }
            for &partition in &new_partitions {
                tracing::info!(partition, "reading a new partition");
                started.insert(partition);
            }
            Some((stream::iter(new_partitions), started))
        });
        let partitions = stream::iter(first).chain(added.flatten());
        partitions.map(Ok).try_for_each_concurrent(None, |partition| self.read(partition)).await
    }

    async fn read(&self, partition: i32) -> Result<(), ConsumeError> {
        let ConsumerConfig { brokers, cluster, topic, until_end, .. } = &self.config;
        let mut reader = PartitionReader::new(brokers, topic, partition);
        let producer = producer_id(cluster, topic, partition);
        let Range { start: mut position, end } = self.seek(&mut reader, partition).await?;
        let mut failures = 0;
        while !until_end || position < end {
            let fetched = match reader.fetch(position).await {
                // A new leader may not have the end yet.
                Ok(fetched) if *until_end && fetched.next == position => {
                    failures += 1;
                    self.back_off(partition, &PartitionError::Behind, failures).await?;
                    continue;
                }
                Ok(fetched) => fetched,
                Err(error) => {
                    failures += 1;
                    self.back_off(partition, &error, failures).await?;
                    if matches!(error, PartitionError::OutOfRange) {
                        position = self.seek(&mut reader, partition).await?.start;
                    }
                    continue;
                }
            };
            self.positions.check_topic(reader.topic_id)?;
            failures = 0;
            if fetched.next == position {
                tokio::time::sleep(PAUSE).await;
                continue;
            }
            let posts = stream::iter(fetched.messages).map(|message| self.post(partition, producer, message));
            posts.buffer_unordered(POSTS).try_collect::<()>().await?;
            position = fetched.next;
            self.positions.set(partition, position)?;
        }
        Ok(())
    }

    /// Returns the offsets of the unread messages that exist, and reports the deleted ones before them.
    async fn seek(
        &self,
        reader: &mut PartitionReader<'_>,
        partition: i32,
    ) -> Result<Range<i64>, ConsumeError> {
        let mut failures = 0;
        let Range { start: oldest, end } = loop {
            match reader.offsets().await {
                Ok(offsets) => break offsets,
                Err(error) => {
                    failures += 1;
                    self.back_off(partition, &error, failures).await?;
                }
            }
        };
        self.positions.check_topic(reader.topic_id)?;
        let position = self.positions.get(partition).unwrap_or(oldest);
        if position > end {
            return Err(ConsumeError::Shorter { partition, end, position });
        }
        if position < oldest {
            let messages = oldest.abs_diff(position);
            let remedy = "raise retention.ms and retention.bytes of the topic";
            tracing::error!(partition, messages, remedy, "messages lost: deleted before they were read");
            self.metrics.messages_lost.add(messages);
            self.report.lock().deleted += messages;
        }
        // Stored at once, so that the next run reports each later loss, and not this one again.
        let position = position.max(oldest);
        self.positions.set(partition, position)?;
        Ok(position..end)
    }

    /// Waits before a retry. A consumer that stops at the end gives up instead, if the failures last.
    async fn back_off(
        &self,
        partition: i32,
        error: &PartitionError,
        failures: u32,
    ) -> Result<(), ConsumeError> {
        if self.config.until_end && (failures > MAX_RETRIES || matches!(error, PartitionError::Compression)) {
            return Err(ConsumeError::Kafka(format!("partition {partition}: {error}")));
        }
        // A single failure is normal when the leader changes.
        if failures > 1 {
            tracing::warn!(partition, %error, "cannot read messages: retrying");
            tokio::time::sleep(RETRY_AFTER).await;
        }
        Ok(())
    }

    async fn post(&self, partition: i32, producer: ProducerId, message: Message) -> Result<(), ConsumeError> {
        // The semaphore is never closed.
        let _permit = self.posts.acquire().await;
        let offset = message.offset;
        let now = self.clock.now();
        let is_ahead = message.time.is_some_and(|time| time > now.plus(MAX_AHEAD));
        let post = Post::new(producer, message, now);
        let posted = self.poster.post(post, &*self.clock).await?;
        self.metrics.messages.inc();
        if matches!(posted, PostedMessage::Refused { .. }) {
            self.metrics.messages_refused.inc();
        }
        let mut report = self.report.lock();
        if is_ahead && report.ahead == 0 {
            let remedy = "correct the producer's clock, and keep the stored position";
            tracing::warn!(partition, offset, remedy, "timestamp in the future: using the time of reading");
        }
        report.ahead += u64::from(is_ahead);
        report.add(partition, offset, posted);
        Ok(())
    }
}

fn producer_id(cluster: &str, topic: &str, partition: i32) -> ProducerId {
    // Names of topics have no zero byte.
    ProducerId::from_u128(xxh3_128(format!("kafka\0{cluster}\0{topic}\0{partition}").as_bytes()))
}

#[cfg(test)]
mod tests;
