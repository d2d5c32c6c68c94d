//! Events of a chunk, as they are sent.
//!
//! The identity of a block is its producer, its shard and the number of its batch. So a chunk that is sent again needs the same events in the same
//! batches. Its lines cannot give them: clock, flags and the node's settings may have changed.

use bytes::Bytes;
use prost::Message;
use std::io;
use tidemark_proto::v1;

/// A very fast level of zstd. The file lives for a moment.
const COMPRESSION: i32 = -5;

/// Batches of a chunk, and those of its marks.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ChunkBatches {
    #[prost(message, repeated, tag = "3")]
    pub(crate) events: Vec<v1::BlockBatch>,
    #[prost(message, repeated, tag = "4")]
    pub(crate) marks: Vec<v1::BlockBatch>,
    /// Batches of events that are not blocks yet. Only files of earlier releases have them.
    #[prost(message, repeated, tag = "1")]
    pub(crate) event_rows: Vec<v1::EventBatch>,
    #[prost(message, repeated, tag = "2")]
    pub(crate) mark_rows: Vec<v1::EventBatch>,
}

impl ChunkBatches {
    pub(super) fn to_bytes(&self) -> io::Result<Vec<u8>> {
        zstd::bulk::compress(&self.encode_to_vec(), COMPRESSION)
    }

    pub(super) fn from_bytes(bytes: &[u8]) -> io::Result<Self> {
        Self::decode(Bytes::from(zstd::decode_all(bytes)?)).map_err(io::Error::other)
    }
}
