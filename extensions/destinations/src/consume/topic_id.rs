//! Kafka's request Metadata in version 10, the first one with the id of a topic. `rskafka` ends at version 4.

use bytes::BufMut as _;
use rskafka::client::error::ProtocolError;
use rskafka::protocol::api_key::ApiKey;
use rskafka::protocol::api_version::{ApiVersion, ApiVersionRange};
use rskafka::protocol::messages::{
    ReadVersionedError, ReadVersionedType, RequestBody, WriteVersionedError, WriteVersionedType,
};
use rskafka::protocol::primitives::{
    CompactNullableString, CompactStringRef, Int16, Int32, TaggedFields, UnsignedVarint,
};
use rskafka::protocol::traits::{ReadError, ReadType as _, WriteType as _};
use std::io::{self, Read};
use std::num::NonZeroU128;

/// Random number that brokers give a topic when they create it.
pub(super) type TopicId = NonZeroU128;

pub(super) struct TopicIdRequest(pub(super) String);

impl RequestBody for TopicIdRequest {
    type ResponseBody = TopicIdResponse;
    const API_KEY: ApiKey = ApiKey::Metadata;
    const API_VERSION_RANGE: ApiVersionRange =
        ApiVersionRange::new(ApiVersion(Int16(10)), ApiVersion(Int16(10)));
    const FIRST_TAGGED_FIELD_IN_REQUEST_VERSION: ApiVersion = ApiVersion(Int16(9));
}

impl WriteVersionedType<Vec<u8>> for TopicIdRequest {
    fn write_versioned(&self, out: &mut Vec<u8>, _: ApiVersion) -> Result<(), WriteVersionedError> {
        out.put_u8(2); // topics: their number plus one
        out.put_u128(0); // topic_id: unknown
        CompactStringRef(&self.0).write(out)?;
        out.put_u8(0); // tagged fields of the topic
        out.put_u8(0); // allow_auto_topic_creation
        out.put_bytes(0, 2); // authorized operations of the cluster and the topic
        out.put_u8(0); // tagged fields
        Ok(())
    }
}

pub(super) struct TopicIdResponse {
    pub(super) error: Option<ProtocolError>,
    pub(super) id: Option<TopicId>,
}

impl<R: Read> ReadVersionedType<R> for TopicIdResponse {
    fn read_versioned(reader: &mut R, _: ApiVersion) -> Result<Self, ReadVersionedError> {
        Int32::read(reader)?; // throttle_time_ms
        for _broker in 1..UnsignedVarint::read(reader)?.0 {
            Int32::read(reader)?; // node_id
            CompactNullableString::read(reader)?; // host
            Int32::read(reader)?; // port
            CompactNullableString::read(reader)?; // rack
            TaggedFields::read(reader)?;
        }
        CompactNullableString::read(reader)?; // cluster_id
        Int32::read(reader)?; // controller_id
        UnsignedVarint::read(reader)?; // topics: only the requested one
        let error = ProtocolError::new(Int16::read(reader)?.0);
        CompactNullableString::read(reader)?; // name
        let mut id = [0; 16];
        reader.read_exact(&mut id).map_err(ReadError::IO)?;
        // The client refuses a response that is not read to its end.
        io::copy(reader, &mut io::sink()).map_err(ReadError::IO)?;
        Ok(Self { error, id: TopicId::new(u128::from_be_bytes(id)) })
    }
}
