//! The collector: posts of the tracker and of servers.
//!
//! These posts are nearly all requests of an edge, so a listening port passes them here without the router.

use crate::api::accept::TakenPost;
use crate::api::address::Client;
use crate::api::http::{AppState, allow_origin, text};
use crate::api::refusal;
use crate::post;
use crate::post::post_result::{PostResult, name_ignored};
use crate::visits::VisitReply;
use axum::extract::{Request, State};
use axum::http::header::{CONTENT_TYPE, ORIGIN};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use std::sync::Arc;
use tidemark_model::data::events::post::recent::idempotency_key;
use tidemark_server::http_error::ApiError;
use tidemark_server::net::listener::Shortcut;
use tidemark_server::net::maybe_tls_stream::PeerInfo;
use tidemark_server::request_body::RequestBody;
use tidemark_server::telemetry::{RouteTelemetry, ServerKind, Telemetry};

pub(super) const PATHS: [&str; 2] = ["/v1/collect", "/e"];
/// Header that identifies a post, like its `id`.
const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

/// Answers a post that came through the router, as those of a port in memory do.
pub(super) async fn post(State(app): State<Arc<AppState>>, request: Request) -> Response {
    let peer = request.extensions().get().copied();
    answer(&app, Box::new(request), peer).await
}

pub(crate) fn shortcuts(app: &Arc<AppState>, telemetry: &Telemetry) -> Vec<Shortcut> {
    let mut shortcuts = Vec::new();
    for path in PATHS {
        let telemetry = telemetry.route(ServerKind::edge, path, StatusCode::NO_CONTENT);
        let route = Arc::new(DirectRoute { app: Arc::clone(app), telemetry });
        shortcuts.push(Shortcut {
            path,
            handler: Box::new(move |request, peer| {
                Box::pin(Arc::clone(&route).answer(Box::new(request), peer))
            }),
        });
    }
    shortcuts
}

struct DirectRoute {
    app: Arc<AppState>,
    telemetry: RouteTelemetry,
}

impl DirectRoute {
    async fn answer(self: Arc<Self>, request: Box<Request>, peer: PeerInfo) -> Response {
        self.telemetry.observe(request, |request| answer(&self.app, request, Some(peer))).await
    }
}

async fn answer(app: &AppState, request: Box<Request>, peer: Option<PeerInfo>) -> Response {
    let origin = app.allowed_origin(request.headers());
    // The request and the state of reading it are freed before the wait, so the next request finds their memory in the cache.
    let taken = Box::pin(receive(app, request, peer)).await;
    let result = match taken {
        Ok(post) => post.stored().await,
        Err(refusal) => Err(refusal),
    };
    allow_origin(result.map_or_else(|refusal| app.refuse(refusal), confirm), origin)
}

async fn receive(
    app: &AppState,
    mut request: Box<Request>,
    peer: Option<PeerInfo>,
) -> Result<TakenPost<'_>, ApiError> {
    let body = std::mem::take(request.body_mut());
    let headers = request.headers();
    let client = app.client(peer.as_ref(), headers);
    // A client over its rate is refused before its body is read.
    app.admit_address(client.address, 0)?;
    let body = app.read(RequestBody::new(headers, body), client).await?;
    take(app, &body, client, headers)
}

fn take<'a>(
    app: &'a AppState,
    body: &Bytes,
    client: Client,
    headers: &HeaderMap,
) -> Result<TakenPost<'a>, ApiError> {
    let mut post =
        post::from_body(body).map_err(|error| app.copied(body, headers, refusal::malformed(error)))?;
    app.admit_origin(&mut post, text(headers, &ORIGIN))
        .map_err(|refusal| app.copied(body, headers, refusal))?;
    if post.id.is_none() {
        let key = headers.get(IDEMPOTENCY_KEY).map(|header| idempotency_key(header.as_bytes()));
        post.id = key.filter(|key| !key.is_empty()).map(String::from_utf8_lossy);
    }
    let ignores_id = app.conversion_ids.remove_ignored(&mut post, client.address);
    app.conversion_ids.assign(&mut post, app.clock.now());
    post.may_hold_sales = true;
    let mut taken = app.take(post, client, headers, body.clone())?;
    if ignores_id {
        taken.result.ignored.insert("id".to_owned());
    }
    Ok(taken)
}

/// Returns the JSON of a reply. With `data-storage` each post gets one, mostly of texts that need no escapes.
fn acknowledgement(result: &PostResult) -> String {
    const USUAL_BYTES: usize = 640;
    let mut json = String::with_capacity(USUAL_BYTES);
    let rejected = serde_json::to_string(&result.rejected).unwrap_or_default();
    json.extend([r#"{"accepted":"#, &result.accepted.to_string(), r#","rejected":"#, &rejected]);
    result.visit.append_fields(&mut json);
    json.push('}');
    json
}

fn confirm(result: PostResult) -> Response {
    let reply = if result.rejected.is_empty() && result.visit == VisitReply::default() {
        StatusCode::NO_CONTENT.into_response()
    } else {
        let mut reply = Response::new(acknowledgement(&result).into());
        reply.headers_mut().insert(CONTENT_TYPE, const { HeaderValue::from_static("application/json") });
        reply
    };
    name_ignored(&result.ignored, reply)
}
