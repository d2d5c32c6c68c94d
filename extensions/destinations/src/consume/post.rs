//! Posts messages to `POST /v1/events`.

use super::content::Post;
use super::{ConsumeError, ConsumerConfig};
use crate::destination::SendError;
use crate::services::http;
use reqwest::StatusCode;
use reqwest::header::{CONTENT_TYPE, HeaderMap};
use serde::Deserialize;
use std::time::Duration;
use tidemark_model::data::time::Clock;
use tidemark_server::backoff::Backoff;
use tidemark_server::log_throttle::LogThrottle;
use url::Url;

/// Delay between attempts. Without a coordinator, the consumer waits for as long as it takes.
const BACKOFF: Backoff = Backoff { first: Duration::from_millis(200), most: Duration::from_secs(10) };
/// Longest delay that a response may ask for.
const MAX_DELAY: Duration = Duration::from_secs(60);

#[derive(Debug, PartialEq, Eq)]
pub(super) enum PostedMessage {
    /// The message has no value.
    Empty,
    Accepted {
        accepted: u64,
        duplicate: u64,
        /// Reason of each rejected event.
        rejected: Vec<String>,
    },
    /// No event of the message will ever count.
    Refused { code: String, message: String },
}

#[derive(Debug, Deserialize)]
struct Accepted {
    accepted: u64,
    duplicate: u64,
    rejected: Vec<RejectedEvent>,
}

#[derive(Debug, Deserialize)]
struct RejectedEvent {
    reason: String,
}

#[derive(Debug, Deserialize)]
struct Refusal {
    code: String,
    message: String,
}

#[derive(Debug)]
pub(super) struct Poster {
    client: reqwest::Client,
    events: Url,
    unavailable: LogThrottle,
}

impl Poster {
    pub(super) fn new(config: &ConsumerConfig) -> Result<Self, ConsumeError> {
        let events = config.coordinator.join("/v1/events");
        let events = events.map_err(|error| ConsumeError::Coordinator(error.to_string()))?;
        let mut headers = HeaderMap::new();
        if let Some(credential) = &config.credential {
            credential.add_to(&mut headers);
        }
        let client = http::client_with(headers, config.ca.as_deref())
            .and_then(http::build)
            .map_err(ConsumeError::Coordinator)?;
        Ok(Self { client, events, unavailable: LogThrottle::default() })
    }

    /// Posts a message until a coordinator accepts or refuses it.
    pub(super) async fn post(
        &self,
        Post { producer, seq, sealed_at, body }: Post,
        clock: &dyn Clock,
    ) -> Result<PostedMessage, ConsumeError> {
        if body.is_empty() {
            return Ok(PostedMessage::Empty);
        }
        let Some(sealed_at) = sealed_at else {
            let message = "it has no time, so it could count twice: give it a timestamp, give its events a time, \
                           or set message.timestamp.type=LogAppendTime for the topic";
            return Ok(PostedMessage::Refused {
                code: "bad_seal_time".to_owned(),
                message: message.to_owned(),
            });
        };
        let mut url = self.events.clone();
        url.set_query(Some(&format!("producer={producer}&seq={seq}&sealedAt={}", sealed_at.as_unix_ms())));
        let mut failures = 0;
        loop {
            let request = self.client.post(url.clone()).header(CONTENT_TYPE, "application/json");
            let delay = match http::send(request.body(body.clone()), clock.now()).await {
                Ok(reply) if !is_temporary(reply.status) => return outcome(reply.status, &reply.body),
                Ok(reply) => self.delay(&reply.into_error()),
                Err(error) => self.delay(&error),
            };
            failures += 1;
            // Posts that failed together are spread by their offsets.
            let jitter = (seq % 16) as f64 / 16.0;
            tokio::time::sleep(delay.unwrap_or_else(|| BACKOFF.delay(failures, jitter)).min(MAX_DELAY)).await;
        }
    }

    /// Logs a failure, and returns the delay that the coordinator asks for.
    fn delay(&self, error: &SendError) -> Option<Duration> {
        if let Some(suppressed) = self.unavailable.due() {
            tracing::warn!(reason = %error, suppressed, "cannot post messages: retrying");
        }
        match error {
            SendError::Unavailable { retry_after, .. } => *retry_after,
            _ => None,
        }
    }
}

fn is_temporary(status: StatusCode) -> bool {
    status.is_server_error() || matches!(status, StatusCode::TOO_MANY_REQUESTS | StatusCode::REQUEST_TIMEOUT)
}

/// Returns the outcome of a post that a repetition does not change.
fn outcome(status: StatusCode, body: &[u8]) -> Result<PostedMessage, ConsumeError> {
    if status == StatusCode::OK
        && let Ok(Accepted { accepted, duplicate, rejected }) = serde_json::from_slice(body)
    {
        let rejected = rejected.into_iter().map(|event| event.reason).collect();
        return Ok(PostedMessage::Accepted { accepted, duplicate, rejected });
    }
    match (status, serde_json::from_slice(body)) {
        (StatusCode::BAD_REQUEST | StatusCode::PAYLOAD_TOO_LARGE, Ok(Refusal { code, message })) => {
            Ok(PostedMessage::Refused { code, message })
        }
        (_, Ok(Refusal { message, .. })) => Err(ConsumeError::Coordinator(message)),
        (status, Err(_)) => {
            let why = format!("it responded with {status}. Is it the address of a coordinator?");
            Err(ConsumeError::Coordinator(why))
        }
    }
}
