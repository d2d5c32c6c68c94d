//! HTTP client for calls to the provider.
//!
//! A call has limits on time and size, follows no redirect, and uses plain HTTP only on loopback.

use crate::config::is_private;
use futures::future::BoxFuture;
use openidconnect::{AsyncHttpClient, HttpRequest, HttpResponse};
use reqwest::StatusCode;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_BODY_BYTES: usize = 1 << 20;

#[derive(Debug, thiserror::Error)]
pub(super) enum RequestError {
    #[error("no answer")]
    Unreachable(#[from] reqwest::Error),
    #[error("{0} lacks https")]
    Unencrypted(String),
    #[error("the answer has more than {MAX_BODY_BYTES} bytes")]
    TooLarge,
}

pub(super) struct ProviderClient(reqwest::Client);

impl ProviderClient {
    pub(super) fn new() -> Result<Self, reqwest::Error> {
        tidemark_server::crypto::install_provider();
        // A redirect could lead the client's secret to another receiver.
        reqwest::Client::builder()
            .redirect(reqwest::redirect::Policy::none())
            .timeout(TIMEOUT)
            .build()
            .map(Self)
    }

    async fn send(&self, request: HttpRequest) -> Result<HttpResponse, RequestError> {
        let request = reqwest::Request::try_from(request)?;
        if !is_private(request.url()) {
            return Err(RequestError::Unencrypted(request.url().to_string()));
        }
        let mut reply = self.0.execute(request).await?;
        // These replies come from a provider that is down or overloaded, or from a proxy before it.
        if reply.status().is_server_error() || reply.status() == StatusCode::TOO_MANY_REQUESTS {
            reply.error_for_status_ref()?;
        }
        let mut response = HttpResponse::new(Vec::new());
        *response.status_mut() = reply.status();
        *response.headers_mut() = reply.headers().clone();
        while let Some(chunk) = reply.chunk().await? {
            if response.body().len() + chunk.len() > MAX_BODY_BYTES {
                return Err(RequestError::TooLarge);
            }
            response.body_mut().extend_from_slice(&chunk);
        }
        // authentik without a signing key publishes `{}` as its keys, and signs with the client's secret. No other reply is valid as `{}`.
        if response.status().is_success() && is_empty_object(response.body()) {
            *response.body_mut() = br#"{"keys":[]}"#.to_vec();
        }
        Ok(response)
    }
}

fn is_empty_object(body: &[u8]) -> bool {
    body.iter().filter(|byte| !byte.is_ascii_whitespace()).eq(b"{}")
}

impl<'c> AsyncHttpClient<'c> for ProviderClient {
    type Error = RequestError;
    type Future = BoxFuture<'c, Result<HttpResponse, RequestError>>;

    fn call(&'c self, request: HttpRequest) -> Self::Future {
        Box::pin(self.send(request))
    }
}
