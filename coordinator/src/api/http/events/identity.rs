//! Identities that callers give to their posts.
//!
//! * `Idempotency-Key: <text>` identifies a post. Another post with the same key is a repetition, on any coordinator.
//! * `?producer=<32 hex digits>&seq=<number>` is the identity by which nodes deduplicate batches.
//!
//! `&sealedAt=<RFC 3339 or Unix ms>` is valid with both. It is the seal time, which is the time of events without a time. The default is
//! the current time.

use crate::api::http::params::{Pairs, set_once};
use crate::events::event_forwarder::BatchIdentity;
use axum::http::{HeaderMap, Uri};
use tidemark_model::data::blocks::block::ProducerId;
use tidemark_model::data::events::post::recent::idempotency_key;
use tidemark_model::data::time::EventTime;
use tidemark_server::http_error::ApiError;

/// Header, as spelled in errors. Lookups ignore case.
const KEY: &str = "Idempotency-Key";
/// Maximum length of a key. UUIDs, hashes and paths are much shorter.
const MAX_KEY_BYTES: usize = 1_024;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum GivenIdentity {
    None,
    Batch(GivenBatch),
    Key { key: Vec<u8>, sealed_at: Option<EventTime> },
}

#[derive(Debug, PartialEq, Eq)]
pub(super) struct GivenBatch {
    producer: ProducerId,
    seq: u64,
    sealed_at: Option<EventTime>,
}

impl GivenIdentity {
    pub(super) fn of(uri: &Uri, headers: &HeaderMap) -> Result<Self, ApiError> {
        let mut producer = String::new();
        let mut seq = String::new();
        let mut sealed_at = String::new();
        for (name, value) in Pairs::of(uri)? {
            match name.as_str() {
                "producer" => set_once(&mut producer, name, value)?,
                "seq" => set_once(&mut seq, name, value)?,
                "sealedAt" | "sealed_at" => set_once(&mut sealed_at, name, value)?,
                _ => {
                    return Err(ApiError::invalid_field(
                        name,
                        "is not a parameter: give producer, seq and sealedAt",
                    ));
                }
            }
        }
        let has_number = !producer.is_empty() || !seq.is_empty();
        if let Some(key) = key_of(headers)? {
            if has_number {
                return Err(ApiError::invalid_field(
                    KEY,
                    "cannot be combined with producer and seq: give one identity",
                ));
            }
            return Ok(Self::Key { key, sealed_at: parse_sealed_at(&sealed_at)? });
        }
        if !has_number && sealed_at.is_empty() {
            return Ok(Self::None);
        }
        let no_producer = || ApiError::invalid_field("producer", "must have 32 hexadecimal digits");
        let no_seq =
            || ApiError::invalid_field("seq", "must be a whole number, one higher for each new post");
        Ok(Self::Batch(GivenBatch {
            producer: parse_producer(&producer).ok_or_else(no_producer)?,
            seq: seq.parse().map_err(|_| no_seq())?,
            sealed_at: parse_sealed_at(&sealed_at)?,
        }))
    }

    /// Returns true if a repetition has this identity, but a seal time of its own.
    pub(super) fn is_sealed_on_receipt(&self) -> bool {
        matches!(self, Self::Batch(GivenBatch { sealed_at: None, .. }) | Self::Key { sealed_at: None, .. })
    }

    /// Uses the id in the post if the caller gives no other identity.
    pub(super) fn or_id(self, id: Option<String>) -> Self {
        match (self, id) {
            (Self::None, Some(id)) => Self::Key { key: id.into_bytes(), sealed_at: None },
            (given, _) => given,
        }
    }
}

impl GivenBatch {
    pub(super) fn identity(self, now: EventTime) -> BatchIdentity {
        BatchIdentity { producer: self.producer, seq: self.seq, sealed_at: self.sealed_at.unwrap_or(now) }
    }
}

fn key_of(headers: &HeaderMap) -> Result<Option<Vec<u8>>, ApiError> {
    let mut values = headers.get_all(KEY).iter();
    let Some(value) = values.next() else { return Ok(None) };
    if values.next().is_some() {
        return Err(ApiError::invalid_field(KEY, "is given twice: give it once"));
    }
    let key = idempotency_key(value.as_bytes());
    match key.len() {
        1..=MAX_KEY_BYTES => Ok(Some(key.to_vec())),
        length => {
            let message = format!("has {length} bytes: give 1 to {MAX_KEY_BYTES}, such as a UUID");
            Err(ApiError::invalid_field(KEY, message))
        }
    }
}

fn parse_producer(text: &str) -> Option<ProducerId> {
    let is_hex = text.len() == 32 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    let id = u128::from_str_radix(text, 16).ok().filter(|_| is_hex)?;
    Some(ProducerId::from_u128(id))
}

fn parse_sealed_at(text: &str) -> Result<Option<EventTime>, ApiError> {
    if text.is_empty() {
        return Ok(None);
    }
    let time = text.parse().map(EventTime::from_unix_ms).or_else(|_| EventTime::parse_rfc3339(text));
    // On the wire 0 means the time of receipt, which would differ for each repetition.
    let time = time.ok().filter(|time| time.as_unix_ms() > 0);
    let no_time = || {
        ApiError::invalid_field(
            "sealedAt",
            format!("{text:?} is not a time: give RFC 3339 or Unix milliseconds"),
        )
    };
    time.map(Some).ok_or_else(no_time)
}

#[cfg(test)]
mod tests {
    use super::*;

    const PRODUCER: &str = "0123456789abcdef0123456789ABCDEF";

    fn given(query: &str, keys: &[&str]) -> Result<GivenIdentity, ApiError> {
        let mut headers = HeaderMap::new();
        for key in keys {
            headers.append("idempotency-key", key.parse().unwrap());
        }
        GivenIdentity::of(&format!("/v1/events?{query}").parse().unwrap(), &headers)
    }

    #[test]
    fn an_identity_is_written_as_it_is_read() {
        let query = format!("producer={PRODUCER}&seq=7&sealedAt=1431857100500");
        let GivenIdentity::Batch(batch) = given(&query, &[]).unwrap() else { panic!("not a batch identity") };
        let identity = batch.identity(EventTime::EPOCH);
        assert_eq!(identity.to_string(), query.to_lowercase().replace("sealedat", "sealedAt"));
        assert_eq!(given("", &[]).unwrap(), GivenIdentity::None);
    }

    #[test]
    fn errors_name_the_missing_or_invalid_part_of_an_identity() {
        for (query, field) in [
            ("seq=1".to_owned(), "producer"),
            ("sealedAt=1431857100500".to_owned(), "producer"),
            ("producer=12&seq=1".to_owned(), "producer"),
            (format!("producer=+{}&seq=1", &PRODUCER[1..]), "producer"),
            (format!("producer={PRODUCER}"), "seq"),
            (format!("producer={PRODUCER}&seq=-1"), "seq"),
            (format!("producer={PRODUCER}&seq=1&sealedAt=0"), "sealedAt"),
            (format!("producer={PRODUCER}&seq=1&sealedAt=then"), "sealedAt"),
            ("sequence=1".to_owned(), "sequence"),
        ] {
            assert_eq!(given(&query, &[]).expect_err(&query).field.as_deref(), Some(field));
        }
    }

    #[test]
    fn a_key_is_the_same_with_and_without_quotation_marks() {
        let key = |text: &str| GivenIdentity::Key { key: text.into(), sealed_at: None };
        assert_eq!(given("", &["\"order 1\""]).unwrap(), key("order 1"));
        assert_eq!(given("", &["order 1"]).unwrap(), key("order 1"));
        assert_eq!(given("", &["\""]).unwrap(), key("\""));
        let sealed = given("sealedAt=5", &["order 1"]).unwrap();
        let sealed_at = Some(EventTime::from_unix_ms(5));
        assert_eq!(sealed, GivenIdentity::Key { key: b"order 1".to_vec(), sealed_at });
    }

    #[test]
    fn an_invalid_key_is_refused() {
        let long = "k".repeat(MAX_KEY_BYTES + 1);
        let identity = format!("producer={PRODUCER}&seq=1");
        for (query, keys) in [
            ("", &[""][..]),
            ("", &["\"\""]),
            ("", &[long.as_str()]),
            ("", &["a", "b"]),
            (identity.as_str(), &["a"]),
        ] {
            assert_eq!(given(query, keys).expect_err("a bad key").field.as_deref(), Some(KEY));
        }
    }
}
