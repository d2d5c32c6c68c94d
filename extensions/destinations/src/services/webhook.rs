//! Webhooks: batches of JSON, signed.
//!
//! The request and its signature follow the specification *Standard Webhooks 1.0.0*.
//!
//! The id of a message is the same for each repetition, and its timestamp is that of the attempt. A response with 2xx accepts the batch, 410
//! refuses all further ones, and 413 asks for smaller ones. After any other response, and without one, the batch is sent again.

use crate::batch::{Batch, BatchLimits};
use crate::destination::{Destination, SendError};
use crate::event::ArchivedEvent;
use crate::mapping::Mapping;
use crate::secret::Secret;
use crate::services::http;
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use hmac::{Hmac, KeyInit as _, Mac as _};
use reqwest::StatusCode;
use reqwest::header::CONTENT_TYPE;
use sha2::Sha256;
use std::fmt;
use tidemark_model::data::time::EventTime;
use url::Url;

/// Fits the body limit that many web frameworks have by default, 1 MB. Others respond with 413.
const LIMITS: BatchLimits = BatchLimits { events: 1_000, bytes: 512 << 10 };
const KEY_BYTES: std::ops::RangeInclusive<usize> = 24..=64;

#[derive(Clone)]
struct SigningKey(Hmac<Sha256>);

impl fmt::Debug for SigningKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("(secret)")
    }
}

impl SigningKey {
    /// Reads `whsec_` and the key in base64.
    fn parse(secret: &Secret) -> Result<Self, String> {
        let key = secret.expose().strip_prefix("whsec_").and_then(|key| BASE64_STANDARD.decode(key).ok());
        let key = key.filter(|key| KEY_BYTES.contains(&key.len()));
        let key = key.and_then(|key| Hmac::new_from_slice(&key).ok()).map(Self);
        key.ok_or_else(|| {
            "the secret must be whsec_ and 24 to 64 random bytes in base64: make one with \
             echo whsec_$(openssl rand -base64 32)"
                .to_owned()
        })
    }

    fn sign(&self, id: &str, timestamp: i64, body: &[u8]) -> String {
        let mut mac = self.0.clone();
        mac.update(format!("{id}.{timestamp}.").as_bytes());
        mac.update(body);
        format!("v1,{}", BASE64_STANDARD.encode(mac.finalize().into_bytes()))
    }
}

#[derive(Debug)]
pub(crate) struct Webhook {
    client: reqwest::Client,
    address: Url,
    key: SigningKey,
    mapping: Mapping,
}

impl Webhook {
    /// Creates a destination.
    ///
    /// # Errors
    /// If the secret has another form.
    pub(crate) fn new(address: Url, secret: &Secret, mapping: Mapping) -> Result<Self, String> {
        Ok(Self { client: http::client()?, address, key: SigningKey::parse(secret)?, mapping })
    }
}

#[async_trait::async_trait]
impl Destination for Webhook {
    fn limits(&self) -> BatchLimits {
        LIMITS
    }

    fn encode(&self, event: &ArchivedEvent) -> Vec<u8> {
        serde_json::Value::from(self.mapping.object(event)).to_string().into_bytes()
    }

    async fn send(&self, batch: &Batch, now: EventTime) -> Result<u64, SendError> {
        let newest = batch.records.iter().map(|record| record.time).max().unwrap_or(now);
        let mut body = format!(r#"{{"type":"tidemark.events","timestamp":"{newest}","data":["#).into_bytes();
        body.extend(batch.joined());
        body.extend(b"]}");
        let id = format!("msg_{}", batch.id());
        let timestamp = now.as_unix_ms() / 1000;
        let request = self
            .client
            .post(self.address.clone())
            .header(CONTENT_TYPE, "application/json")
            .header("webhook-id", &id)
            .header("webhook-timestamp", timestamp)
            .header("webhook-signature", self.key.sign(&id, timestamp, &body))
            .body(body);
        let reply = http::send(request, now).await?;
        match reply.status {
            status if status.is_success() => Ok(0),
            StatusCode::GONE => Err(SendError::Closed),
            _ => Err(reply.into_error()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_signature_is_that_of_the_specification() {
        // Independently computed:
        // printf 'msg_1.1674087231.{"a":1}' | openssl dgst -sha256 -mac HMAC -macopt hexkey:$(printf '0%.0s' {1..48}) -binary | base64
        let key = SigningKey::parse(&Secret::of("whsec_AAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA")).unwrap();
        assert_eq!(
            key.sign("msg_1", 1_674_087_231, b"{\"a\":1}"),
            "v1,4E59FsITVp/2/GJkuEcKQkEouQlfmHOc++MVv7v9r2U="
        );
    }

    #[test]
    fn a_weak_secret_is_an_error_that_shows_how_to_make_one() {
        for text in ["swordfish", "whsec_", "whsec_c3dvcmRmaXNo", "whsec_*"] {
            assert!(SigningKey::parse(&Secret::of(text)).unwrap_err().contains("openssl rand"), "{text}");
        }
    }
}
