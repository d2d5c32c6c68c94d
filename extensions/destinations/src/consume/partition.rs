//! Reader of one partition.

use super::fetch::FetchRequest;
use super::messages::FetchedMessages;
use super::topic_id::{TopicId, TopicIdRequest, TopicIdResponse};
use rskafka::client::error::ProtocolError;
use rskafka::messenger::{Messenger, RequestError};
use rskafka::protocol::api_key::ApiKey;
use rskafka::protocol::api_version::{ApiVersion, ApiVersionRange};
use rskafka::protocol::messages::{
    IsolationLevel, ListOffsetsRequest, ListOffsetsRequestPartition, ListOffsetsRequestTopic,
    MetadataRequest, MetadataRequestTopic, MetadataResponse, NORMAL_CONSUMER, RequestBody,
    WriteVersionedError, WriteVersionedType,
};
use rskafka::protocol::primitives::{Boolean, Int32, Int64, String_};
use std::fmt::Display;
use std::ops::Range;
use std::time::Duration;
use tokio::io::BufStream;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(60);
/// Limit of brokers for a request, and so for a batch.
const MAX_RESPONSE_BYTES: usize = 100 << 20;
/// Timestamps with which `ListOffsets` asks for the ends of a partition.
const EARLIEST: i64 = -2;
const LATEST: i64 = -1;

type Connection = Messenger<BufStream<TcpStream>>;

#[derive(Debug, thiserror::Error)]
pub(super) enum PartitionError {
    /// Continue at the oldest message.
    #[error("the position is outside of the partition")]
    OutOfRange,
    #[error("the leader sends no messages before the end that it has named: run the command again")]
    Behind,
    #[error(
        "the broker does not send the topic's compression: set compression.type=producer on the topic, or upgrade the broker"
    )]
    Compression,
    /// Retry.
    #[error("{0}")]
    Failed(String),
}

impl From<ProtocolError> for PartitionError {
    fn from(error: ProtocolError) -> Self {
        match error {
            ProtocolError::OffsetOutOfRange => Self::OutOfRange,
            ProtocolError::UnsupportedCompressionType => Self::Compression,
            error => failed(format_args!("the broker answers {error}")),
        }
    }
}

pub(super) struct PartitionReader<'a> {
    configured_brokers: &'a [String],
    /// Brokers of the last metadata. They name the leader while the configured ones are down.
    discovered_brokers: Vec<String>,
    topic: &'a str,
    partition: i32,
    /// Taken out for a request, so that a failure leads to a new search for the leader.
    leader: Option<Connection>,
    /// Id of the topic; `None` before Kafka 2.8. It is read after each response with offsets or messages, which costs a round trip. So an
    /// unchanged id proves that the response came from the same topic.
    pub(super) topic_id: Option<TopicId>,
}

impl<'a> PartitionReader<'a> {
    pub(super) fn new(brokers: &'a [String], topic: &'a str, partition: i32) -> Self {
        Self {
            configured_brokers: brokers,
            discovered_brokers: Vec::new(),
            topic,
            partition,
            leader: None,
            topic_id: None,
        }
    }

    /// Returns the offsets of the messages that exist.
    pub(super) async fn offsets(&mut self) -> Result<Range<i64>, PartitionError> {
        let leader = self.take_leader().await?;
        let offsets = self.offset(&leader, EARLIEST).await?..self.offset(&leader, LATEST).await?;
        self.topic_id = self.read_topic_id(&leader).await?;
        self.leader = Some(leader);
        Ok(offsets)
    }

    /// Returns the next messages from `offset` on.
    pub(super) async fn fetch(&mut self, offset: i64) -> Result<FetchedMessages, PartitionError> {
        let leader = self.take_leader().await?;
        loop {
            let request = FetchRequest { topic: self.topic.to_owned(), partition: self.partition, offset };
            let response = within(REQUEST_TIMEOUT, leader.request(request)).await?;
            if let Some(error) = response.error {
                return Err(error.into());
            }
            if !response.batches.is_empty() {
                self.topic_id = self.read_topic_id(&leader).await?;
            }
            // An empty response to a throttled client is not the end of the partition.
            if response.throttle_ms <= 0 || !response.batches.is_empty() {
                self.leader = Some(leader);
                return FetchedMessages::decode(&response.batches, offset, response.aborted).map_err(failed);
            }
            sleep(Duration::from_millis(response.throttle_ms.unsigned_abs().into()).min(REQUEST_TIMEOUT))
                .await;
        }
    }

    async fn offset(&self, leader: &Connection, timestamp: i64) -> Result<i64, PartitionError> {
        let partitions = vec![ListOffsetsRequestPartition {
            partition_index: Int32(self.partition),
            timestamp: Int64(timestamp),
            max_num_offsets: Some(Int32(1)),
        }];
        let request = ListOffsetsRequest {
            replica_id: NORMAL_CONSUMER,
            isolation_level: Some(IsolationLevel::ReadCommitted),
            topics: vec![ListOffsetsRequestTopic { name: String_(self.topic.to_owned()), partitions }],
        };
        let response = within(REQUEST_TIMEOUT, leader.request(request)).await?;
        for partition in response.topics.into_iter().flat_map(|topic| topic.partitions) {
            if let Some(error) = partition.error_code {
                return Err(error.into());
            }
            if let Some(Int64(offset @ 0..)) = partition.offset {
                return Ok(offset);
            }
        }
        Err(failed("the broker names no offset"))
    }

    async fn read_topic_id(&self, leader: &Connection) -> Result<Option<TopicId>, PartitionError> {
        let request = leader.request(TopicIdRequest(self.topic.to_owned()));
        match timeout(REQUEST_TIMEOUT, request).await.map_err(failed)? {
            Ok(TopicIdResponse { error: None, id }) => Ok(id),
            Ok(TopicIdResponse { error: Some(error), .. }) => Err(error.into()),
            Err(RequestError::NoVersionMatch { .. }) => Ok(None),
            Err(error) => Err(failed(error)),
        }
    }

    async fn take_leader(&mut self) -> Result<Connection, PartitionError> {
        if let Some(leader) = self.leader.take() {
            return Ok(leader);
        }
        let mut last_error = failed("no broker is given");
        for broker in [self.configured_brokers, &self.discovered_brokers].concat() {
            match self.find_leader(&broker).await {
                Ok(address) => return connect(&address).await,
                Err(error) => last_error = error,
            }
        }
        Err(last_error)
    }

    /// Asks a broker for the address of the leader.
    async fn find_leader(&mut self, broker: &str) -> Result<String, PartitionError> {
        let request = TopicLookup(self.topic.to_owned());
        let metadata = within(REQUEST_TIMEOUT, connect(broker).await?.request(request)).await?;
        self.discovered_brokers =
            metadata.brokers.iter().map(|broker| format!("{}:{}", broker.host.0, broker.port.0)).collect();
        let topics = metadata.topics.iter().filter(|topic| topic.name.0 == self.topic);
        let mut partitions = topics.flat_map(|topic| &topic.partitions);
        let partition = partitions.find(|partition| partition.partition_index.0 == self.partition);
        let partition = partition.ok_or(ProtocolError::UnknownTopicOrPartition)?;
        let leader = metadata.brokers.iter().position(|broker| broker.node_id == partition.leader_id);
        Ok(self.discovered_brokers[leader.ok_or(ProtocolError::LeaderNotAvailable)?].clone())
    }
}

/// Request for the metadata of a topic, which never makes a broker create the topic.
struct TopicLookup(String);

impl RequestBody for TopicLookup {
    type ResponseBody = MetadataResponse;
    const API_KEY: ApiKey = ApiKey::Metadata;
    const API_VERSION_RANGE: ApiVersionRange = MetadataRequest::API_VERSION_RANGE;
    const FIRST_TAGGED_FIELD_IN_REQUEST_VERSION: ApiVersion =
        MetadataRequest::FIRST_TAGGED_FIELD_IN_REQUEST_VERSION;
}

impl WriteVersionedType<Vec<u8>> for TopicLookup {
    fn write_versioned(&self, out: &mut Vec<u8>, version: ApiVersion) -> Result<(), WriteVersionedError> {
        // Requests before version 4 create each topic that they name, so they ask for all topics.
        let mut request = MetadataRequest { topics: None, allow_auto_topic_creation: None };
        if version.0.0 >= 4 {
            request.topics = Some(vec![MetadataRequestTopic { name: String_(self.0.clone()) }]);
            request.allow_auto_topic_creation = Some(Boolean(false));
        }
        request.write_versioned(out, version)
    }
}

async fn connect(address: &str) -> Result<Connection, PartitionError> {
    let stream = within(CONNECT_TIMEOUT, TcpStream::connect(address)).await;
    let stream = stream.map_err(|error| failed(format_args!("cannot connect to {address}: {error}")))?;
    let mut connection = Messenger::new(BufStream::new(stream), MAX_RESPONSE_BYTES, "tidemark".into());
    within(CONNECT_TIMEOUT, connection.sync_versions()).await?;
    Ok(connection)
}

async fn within<T, E: Display>(
    limit: Duration,
    call: impl Future<Output = Result<T, E>>,
) -> Result<T, PartitionError> {
    timeout(limit, call)
        .await
        .map_err(|_| failed(format_args!("no response within {limit:?}")))?
        .map_err(failed)
}

fn failed(error: impl Display) -> PartitionError {
    PartitionError::Failed(error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use rskafka::protocol::primitives::Int16;

    #[test]
    fn the_search_for_a_leader_creates_no_topic() {
        for (version, expected) in [(3, &b"\xff\xff\xff\xff"[..]), (4, &b"\0\0\0\x01\0\x01t\0"[..])] {
            let mut request = Vec::new();
            TopicLookup("t".to_owned()).write_versioned(&mut request, ApiVersion(Int16(version))).unwrap();
            assert_eq!(request, expected);
        }
    }
}
