//! Messages of which servers keep a part encoded.

use crate::v1;
use crate::v1::update::Kind;
use bytes::Bytes;
use prost::Message;

/// [`EventBatch`](v1::EventBatch) as it is received: each event is an encoded [`Event`](v1::Event).
///
/// An event has about twenty texts. As message fields, each of them would be a counted reference to the received bytes, and pairs
/// would need lists of their own. A reader of the encoded event borrows them instead. In addition, invalid bytes reject a single
/// event and not the whole stream.
#[derive(Clone, PartialEq, Message)]
pub struct EncodedBatch {
    /// Same as in `EventBatch`: 16 bytes.
    #[prost(bytes = "bytes", tag = "1")]
    pub producer: Bytes,
    /// Same as in `EventBatch`.
    #[prost(uint64, tag = "2")]
    pub seq: u64,
    /// Same as in `EventBatch`: milliseconds since the Unix epoch, or 0.
    #[prost(int64, tag = "3")]
    pub sealed_at_ms: i64,
    /// Encoded events.
    #[prost(bytes = "bytes", repeated, tag = "4")]
    pub events: Vec<Bytes>,
}

impl From<&v1::EventBatch> for EncodedBatch {
    fn from(batch: &v1::EventBatch) -> Self {
        Self {
            producer: batch.producer.clone(),
            seq: batch.seq,
            sealed_at_ms: batch.sealed_at_ms,
            events: batch.events.iter().map(|event| event.encode_to_vec().into()).collect(),
        }
    }
}

/// [`Update`](v1::Update) as it is sent.
#[derive(Clone, PartialEq, Message)]
pub struct EncodedUpdate {
    /// Same as in `Update`.
    #[prost(uint32, tag = "1")]
    pub subscription: u32,
    /// Encoded [`Answer`](v1::Answer).
    #[prost(bytes = "bytes", optional, tag = "2")]
    pub answer: Option<Bytes>,
    /// Encoded [`Change`](v1::Change), in place of an answer.
    #[prost(bytes = "bytes", optional, tag = "3")]
    pub change: Option<Bytes>,
    /// Same as in `Update`.
    #[prost(string, tag = "4")]
    pub resume: String,
    /// Same as in `Update`.
    #[prost(message, optional, tag = "5")]
    pub failure: Option<v1::Failure>,
    /// Same as in `Update`.
    #[prost(bool, tag = "6")]
    pub more: bool,
}

impl From<v1::Update> for EncodedUpdate {
    fn from(v1::Update { subscription, kind, resume, failure, more }: v1::Update) -> Self {
        let (answer, change) = match kind {
            Some(Kind::Answer(answer)) => (Some(answer.encode_to_vec().into()), None),
            Some(Kind::Change(change)) => (None, Some(change.encode_to_vec().into())),
            None => (None, None),
        };
        Self { subscription, answer, change, resume, failure, more }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_encoded_update_has_the_bytes_of_the_update() {
        let answer = v1::Answer { columns: vec!["views".into()], ..v1::Answer::default() };
        for kind in [None, Some(Kind::Answer(answer)), Some(Kind::Change(v1::Change::default()))] {
            let failure = Some(v1::Failure::default());
            let update = v1::Update { subscription: 3, kind, resume: "a".into(), failure, more: true };
            assert_eq!(update.encode_to_vec(), EncodedUpdate::from(update).encode_to_vec());
        }
    }

    #[test]
    fn a_batch_of_encoded_events_has_the_bytes_of_the_batch() {
        let event = |url: &'static str| v1::Event { url: url.into(), time_ms: 5, ..v1::Event::default() };
        let batch = v1::EventBatch {
            producer: vec![7; 16].into(),
            seq: 3,
            sealed_at_ms: 9,
            events: vec![event("/a"), v1::Event::default(), event("/b")],
        };
        let bytes = Bytes::from(batch.encode_to_vec());
        let encoded = EncodedBatch::decode(bytes.clone());
        assert_eq!(encoded, Ok(EncodedBatch::from(&batch)));
        assert_eq!(encoded.map(|encoded| encoded.encode_to_vec()), Ok(bytes.to_vec()));
    }
}
