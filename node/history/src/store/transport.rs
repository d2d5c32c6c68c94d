//! HTTP transport to remote stores.
//!
//! The read timeout of the client runs from the start of a request to its response. A longer upload would fail at every
//! retry, even if it makes steady progress. So uploads have no read timeout. The time limit of the whole call, which grows
//! with the size, ends them.

use object_store::ClientOptions;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    ReqwestConnector,
};
use std::time::Duration;

/// Maximum number of characters of a refusal that are kept.
const REASON_CHARS: usize = 300;

/// Default time to the first byte of a response, except for uploads.
pub(super) const READ_TIMEOUT: Duration = Duration::from_secs(20);

/// Creates clients without a read timeout for uploads.
#[derive(Debug)]
pub(super) struct Connector;

impl HttpConnector for Connector {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        let connector = ReqwestConnector::default();
        Ok(HttpClient::new(Transport {
            requests: connector.connect(options)?,
            uploads: connector.connect(&options.clone().with_read_timeout_disabled())?,
        }))
    }
}

#[derive(Debug)]
struct Transport {
    requests: HttpClient,
    uploads: HttpClient,
}

/// Response that refuses a request, and that a retry would not change.
#[derive(Debug, thiserror::Error)]
#[error("the store responded with {status}: {reason}")]
pub(super) struct Refusal {
    pub(super) status: u16,
    reason: String,
}

#[async_trait::async_trait]
impl HttpService for Transport {
    async fn call(&self, mut request: HttpRequest) -> Result<HttpResponse, HttpError> {
        trim_identity(&mut request);
        let client = if request.body().content_length() > 0 { &self.uploads } else { &self.requests };
        let response = client.execute(request).await?;
        let status = response.status().as_u16();
        if !is_refusal(status) {
            return Ok(response);
        }
        let reason = response.into_body().bytes().await.unwrap_or_default();
        let reason = String::from_utf8_lossy(&reason).chars().take(REASON_CHARS).collect();
        // `object_store` does not retry errors of this kind.
        Err(HttpError::new(HttpErrorKind::Unknown, Refusal { status, reason }))
    }
}

/// Trims the newline of a token that `object_store` read from a file. The service would refuse it.
fn trim_identity(request: &mut HttpRequest) {
    let uri = request.uri().to_string();
    let trimmed = uri.trim_end_matches("%0A").trim_end_matches("%0D");
    if trimmed.len() < uri.len()
        && uri.contains("WebIdentityToken=")
        && let Ok(trimmed) = trimmed.parse()
    {
        *request.uri_mut() = trimmed;
    }
}

/// Returns whether the transport reports this status as a [`Refusal`]. `object_store` itself recognizes the other lasting
/// errors, and the remaining ones may be temporary.
fn is_refusal(status: u16) -> bool {
    match status {
        304 | 307 | 401 | 403 | 404 | 408 | 409 | 412 | 416 | 429 => false,
        501 | 505 => true,
        _ => (300..500).contains(&status),
    }
}
