//! Kafka's request Fetch, in the versions 4 to 10.
//!
//! `rskafka` has only version 4. Brokers refuse versions before 10 for a topic with `compression.type=zstd`.

use super::transactions::AbortedTransactions;
use bytes::BufMut as _;
use rskafka::client::error::ProtocolError;
use rskafka::protocol::api_key::ApiKey;
use rskafka::protocol::api_version::{ApiVersion, ApiVersionRange};
use rskafka::protocol::messages::{
    ReadVersionedError, ReadVersionedType, RequestBody, WriteVersionedError, WriteVersionedType,
};
use rskafka::protocol::primitives::{Int16, Int32, Int64, NullableBytes, String_};
use rskafka::protocol::traits::{ReadType as _, WriteType as _};
use std::io::Read;

/// Size of the messages of a partition that are read at once. A larger batch is read alone.
const FETCH_BYTES: i32 = 1 << 20;
/// Longest time that a broker waits for further messages.
const FETCH_WAIT_MS: i32 = 500;

pub(super) struct FetchRequest {
    pub(super) topic: String,
    pub(super) partition: i32,
    pub(super) offset: i64,
}

impl RequestBody for FetchRequest {
    type ResponseBody = FetchResponse;
    const API_KEY: ApiKey = ApiKey::Fetch;
    const API_VERSION_RANGE: ApiVersionRange =
        ApiVersionRange::new(ApiVersion(Int16(4)), ApiVersion(Int16(10)));
    const FIRST_TAGGED_FIELD_IN_REQUEST_VERSION: ApiVersion = ApiVersion(Int16(12));
}

impl WriteVersionedType<Vec<u8>> for FetchRequest {
    fn write_versioned(
        &self,
        out: &mut Vec<u8>,
        ApiVersion(Int16(version)): ApiVersion,
    ) -> Result<(), WriteVersionedError> {
        out.put_i32(-1); // replica_id: a consumer
        out.put_i32(FETCH_WAIT_MS);
        out.put_i32(1); // min_bytes
        out.put_i32(FETCH_BYTES);
        out.put_i8(1); // isolation_level: read committed
        if version >= 7 {
            out.put_i32(0); // session_id
            out.put_i32(-1); // session_epoch: no session
        }
        out.put_i32(1); // topics
        String_(self.topic.clone()).write(out)?;
        out.put_i32(1); // partitions
        out.put_i32(self.partition);
        if version >= 9 {
            out.put_i32(-1); // current_leader_epoch: unknown
        }
        out.put_i64(self.offset);
        if version >= 5 {
            out.put_i64(-1); // log_start_offset: only for replicas
        }
        out.put_i32(FETCH_BYTES);
        if version >= 7 {
            out.put_i32(0); // forgotten_topics_data
        }
        Ok(())
    }
}

#[derive(Default)]
pub(super) struct FetchResponse {
    pub(super) throttle_ms: i32,
    pub(super) error: Option<ProtocolError>,
    pub(super) aborted: AbortedTransactions,
    pub(super) batches: Vec<u8>,
}

impl<R: Read> ReadVersionedType<R> for FetchResponse {
    fn read_versioned(
        reader: &mut R,
        ApiVersion(Int16(version)): ApiVersion,
    ) -> Result<Self, ReadVersionedError> {
        let mut response = Self { throttle_ms: Int32::read(reader)?.0, ..Self::default() };
        if version >= 7 {
            response.error = ProtocolError::new(Int16::read(reader)?.0);
            Int32::read(reader)?; // session_id
        }
        // The response to a throttled client has no topic.
        for _topic in 0..Int32::read(reader)?.0 {
            String_::read(reader)?;
            for _partition in 0..Int32::read(reader)?.0 {
                Int32::read(reader)?; // partition_index
                response.error = response.error.or(ProtocolError::new(Int16::read(reader)?.0));
                Int64::read(reader)?; // high_watermark
                Int64::read(reader)?; // last_stable_offset
                if version >= 5 {
                    Int64::read(reader)?; // log_start_offset
                }
                for _aborted_transaction in 0..Int32::read(reader)?.0 {
                    let producer = Int64::read(reader)?.0;
                    let first_offset = Int64::read(reader)?.0;
                    response.aborted.insert(producer, first_offset);
                }
                response.batches = NullableBytes::read(reader)?.0.unwrap_or_default();
            }
        }
        Ok(response)
    }
}
