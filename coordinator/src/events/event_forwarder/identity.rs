//! Identity of a posted batch.

use std::fmt;
use tidemark_model::data::block::ProducerId;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchIdentity {
    pub(crate) producer: ProducerId,
    pub(crate) seq: u64,
    pub(crate) sealed_at: EventTime,
}

impl BatchIdentity {
    /// Returns the batch of these events.
    pub(super) fn batch(self, events: Vec<v1::Event>) -> v1::EventBatch {
        let sealed_at_ms = self.sealed_at.as_unix_ms();
        v1::EventBatch { producer: self.producer.to_wire(), seq: self.seq, sealed_at_ms, events }
    }
}

/// Formats as query parameters of `POST /v1/events`.
impl fmt::Display for BatchIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { producer, seq, sealed_at } = self;
        write!(f, "producer={producer}&seq={seq}&sealedAt={}", sealed_at.as_unix_ms())
    }
}
