//! HTTP calls of destinations.

use crate::destination::SendError;
use reqwest::header::{HeaderMap, RETRY_AFTER};
use reqwest::{Certificate, ClientBuilder, RequestBuilder, Response, StatusCode};
use std::time::Duration;
use tidemark_model::data::events::timestamp::parse_unix_ms;
use tidemark_model::data::time::EventTime;

/// Time limit of a call. Services need time to store a batch.
const TIMEOUT: Duration = Duration::from_secs(30);
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);
/// Largest part of a response that is read.
const MAX_BODY_BYTES: usize = 256 << 10;
/// Largest part of a response in an error.
const REASON_CHARS: usize = 200;

/// Creates a client that does not follow redirects, because they could lead to an address outside of the configuration.
///
/// # Errors
/// If the system has no usable certificates.
pub(crate) fn client() -> Result<reqwest::Client, String> {
    build(client_with(HeaderMap::new(), None)?)
}

pub(crate) fn build(client: ClientBuilder) -> Result<reqwest::Client, String> {
    client.build().map_err(|error| format!("cannot create an HTTP client: {error}"))
}

/// Returns the settings of a client that adds these headers to each request, and trusts only the CA certificates in `ca` (PEM), if it is set. It
/// does not follow redirects, because they could take a key elsewhere.
///
/// # Errors
/// If the certificates cannot be used.
pub fn client_with(headers: HeaderMap, ca: Option<&[u8]>) -> Result<ClientBuilder, String> {
    tidemark_server::crypto::install_provider();
    let mut client = reqwest::Client::builder()
        .redirect(reqwest::redirect::Policy::none())
        .default_headers(headers)
        .connect_timeout(CONNECT_TIMEOUT)
        .timeout(TIMEOUT);
    if let Some(ca) = ca {
        let certificates = Certificate::from_pem_bundle(ca);
        client = client.tls_certs_only(certificates.map_err(|error| format!("cannot use the CA: {error}"))?);
    }
    Ok(client)
}

#[derive(Debug)]
pub(crate) struct Reply {
    pub(crate) status: StatusCode,
    retry_after: Option<Duration>,
    pub(crate) body: Vec<u8>,
}

impl Reply {
    /// Returns true if the body may lack its end.
    pub(crate) const fn is_cut(&self) -> bool {
        self.body.len() >= MAX_BODY_BYTES
    }

    /// Returns the error for a status that no service gives a meaning of its own.
    pub(crate) fn into_error(self) -> SendError {
        match self.status {
            StatusCode::PAYLOAD_TOO_LARGE => SendError::TooLarge,
            status => {
                let body: String = String::from_utf8_lossy(&self.body).chars().take(REASON_CHARS).collect();
                let reason = format!("the service responded with {}: {body:?}", status.as_u16());
                SendError::Unavailable { reason, retry_after: self.retry_after }
            }
        }
    }
}

/// Sends a request.
///
/// # Errors
/// If there is no response.
pub(crate) async fn send(request: RequestBuilder, now: EventTime) -> Result<Reply, SendError> {
    // The address may contain a token.
    let failed = |error: reqwest::Error| {
        let error = error.without_url();
        let cause = std::error::Error::source(&error).map(|cause| format!(": {cause}")).unwrap_or_default();
        SendError::unavailable(format!("{error}{cause}"))
    };
    let mut response = request.send().await.map_err(failed)?;
    let status = response.status();
    let retry_after = retry_after(&response, now);
    let mut body = Vec::new();
    while body.len() < MAX_BODY_BYTES
        && let Some(chunk) = response.chunk().await.map_err(failed)?
    {
        body.extend_from_slice(&chunk);
    }
    Ok(Reply { status, retry_after, body })
}

/// Returns the delay of `Retry-After`, which is a number of seconds or a date.
fn retry_after(response: &Response, now: EventTime) -> Option<Duration> {
    let text = response.headers().get(RETRY_AFTER)?.to_str().ok()?.trim();
    let date = || parse_unix_ms(text.as_bytes()).map(|ms| EventTime::from_unix_ms(ms).since(now));
    text.parse().ok().map(Duration::from_secs).or_else(date)
}
