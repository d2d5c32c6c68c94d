//! Transport on HTTP, for any number of assistants.
//!
//! There are no sessions: each request stands alone with its own token, and any process can answer it.

use crate::coordinator::CoordinatorClient;
use crate::server::{CALL_TIMEOUT, McpServer, TokenSource};
use axum::Router;
use axum::extract::{Request, State};
use axum::http::header::AUTHORIZATION;
use axum::http::{HeaderMap, StatusCode};
use axum::middleware::map_request;
use axum::response::{IntoResponse as _, Response};
use axum::routing::{any, get};
use futures::future::BoxFuture;
use rmcp::transport::streamable_http_server::session::never::NeverSessionManager;
use rmcp::transport::{StreamableHttpServerConfig, StreamableHttpService};
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::time::Duration;
use tidemark_client::Credential;
use tidemark_server::access::{Access, Requirement};
use tidemark_server::http_error::ApiError;
use tidemark_server::net::listener::{self, Limits};
use tidemark_server::net::tls::MemberTls;
use tokio::net::TcpListener;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

/// Path of the protocol's endpoint.
pub const PATH: &str = "/mcp";

const MAX_CONNECTIONS: NonZeroUsize = NonZeroUsize::new(256).unwrap();
/// Requests at a time on one connection.
const MAX_STREAMS: u32 = 8;
const MAX_BODY_BYTES: usize = 256 << 10;
/// A call ends by itself after its own time limit. The rest is for a slow body.
const REQUEST_TIMEOUT: Duration = CALL_TIMEOUT.saturating_mul(2);

type Endpoint = StreamableHttpService<McpServer, NeverSessionManager>;

/// Port of the HTTP transport.
#[derive(Debug)]
pub struct HttpParts {
    /// Open port.
    pub listener: TcpListener,
    /// Tokens that may use the port. Each sees what both these rights and the coordinator permit.
    pub access: Access,
    /// Certificate of the port.
    pub tls: Option<MemberTls>,
}

/// Serves assistants until `shutdown`, each with the rights of the token in its request.
pub fn serve_http(
    coordinator: CoordinatorClient,
    parts: HttpParts,
    shutdown: CancellationToken,
) -> BoxFuture<'static, ()> {
    let server = McpServer::new(coordinator, TokenSource::Request);
    let endpoint = Endpoint::new(move || Ok(server.clone()), Arc::default(), endpoint_config(&parts));
    let routes = Router::new().route(PATH, any(respond)).with_state(endpoint);
    let router = parts
        .access
        .guard(Requirement::AnyToken, routes)
        .layer(map_request(keep_token))
        .route("/healthz", get(|| async { "ok" }))
        .fallback(|| async {
            ApiError::new(StatusCode::NOT_FOUND, "not_found", format!("no such route: use {PATH}"))
        });
    let limits = Limits { streams: MAX_STREAMS, ..Limits::of(MAX_CONNECTIONS) };
    listener::serve(parts.listener, router.into(), limits, parts.tls, Box::new(|| None), shutdown)
}

fn endpoint_config(parts: &HttpParts) -> StreamableHttpServerConfig {
    // No origin is allowed: browsers name one in each POST, and assistants do not.
    let mut config = StreamableHttpServerConfig::default()
        .with_legacy_session_mode(false)
        .with_json_response(true)
        .with_max_request_body_bytes(MAX_BODY_BYTES)
        .enforce_origin_validation();
    if parts.tls.is_some() {
        // The certificate lists the names. A page under a rebound name fails in the handshake.
        return config.disable_allowed_hosts();
    }
    // The default is the names of loopback.
    config.allowed_hosts.extend(parts.listener.local_addr().ok().map(|address| address.ip().to_string()));
    config
}

/// Copies the token into the extensions, because the guard removes its header.
async fn keep_token(mut request: Request) -> Request {
    if let Some(credential) = bearer(request.headers()) {
        request.extensions_mut().insert(credential);
    }
    request
}

fn bearer(headers: &HeaderMap) -> Option<Credential> {
    let (scheme, token) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    Credential::token(token).filter(|_| scheme.eq_ignore_ascii_case("bearer"))
}

async fn respond(State(endpoint): State<Endpoint>, request: Request) -> Response {
    match timeout(REQUEST_TIMEOUT, endpoint.handle(request)).await {
        Ok(response) => response.into_response(),
        Err(_) => ApiError::slow_body().into_response(),
    }
}
