//! Events of a chunk, as they are sent.
//!
//! The identity of a block is its producer, its shard and the number of its batch. So a chunk that is sent again needs the same events in the same
//! batches. Its lines cannot give them: clock, flags and the node's settings may have changed.

use crate::log_sender::BATCH_EVENTS;
use crate::visits::LogVisits;
use bytes::Bytes;
use prost::Message;
use std::io;
use tidemark_proto::v1;

/// The fastest level of zstd. The file lives for a moment.
const COMPRESSION: i32 = 1;

/// Batches of a chunk. Only their events are set.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct ChunkBatches {
    #[prost(message, repeated, tag = "1")]
    pub(crate) events: Vec<v1::EventBatch>,
    #[prost(message, repeated, tag = "2")]
    pub(crate) marks: Vec<v1::EventBatch>,
}

impl ChunkBatches {
    /// Divides events into batches, and finds their visits.
    pub(super) fn new(events: Vec<v1::Event>, visits: &mut LogVisits) -> Self {
        let mut batches = Self::default();
        let mut marks = Vec::new();
        let mut rest = events.into_iter();
        while rest.len() > 0 {
            let mut events: Vec<v1::Event> = rest.by_ref().take(BATCH_EVENTS).collect();
            visits.place(&mut events, &mut marks);
            batches.events.push(v1::EventBatch { events, ..v1::EventBatch::default() });
            if marks.len() >= BATCH_EVENTS || (rest.len() == 0 && !marks.is_empty()) {
                let events = std::mem::take(&mut marks);
                batches.marks.push(v1::EventBatch { events, ..v1::EventBatch::default() });
            }
        }
        batches
    }

    pub(super) fn to_bytes(&self) -> io::Result<Vec<u8>> {
        zstd::bulk::compress(&self.encode_to_vec(), COMPRESSION)
    }

    pub(super) fn from_bytes(bytes: &[u8]) -> io::Result<Self> {
        Self::decode(Bytes::from(zstd::decode_all(bytes)?)).map_err(io::Error::other)
    }
}
