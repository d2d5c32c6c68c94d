//! HTTP interface.
//!
//! Owns: the routes, and the endpoints for metrics, health and readiness.
//! Does not own: answering queries (`query`), forwarding events (`event_forwarder`), the form of errors (`tidemark_server::http_error`).
//!
//! | route | content |
//! | --- | --- |
//! | `POST /v1/query`, `GET /v1/query?...` | a query (`http::query`) |
//! | `GET /v1/watch?...` | a live query (`http::watch`) |
//! | `GET /v1/receipts?...` | numbers of events per bucket (`http::receipts`) |
//! | `GET /v1/flow` | one report on the flow of events, and the members (`http::flow`) |
//! | `GET /v1/describe` | dimensions and measures (`http::flow`) |
//! | `POST /v1/events` | events (`http::events`) |
//! | `GET /v1/events/refused`, `POST /v1/events/refused/resend` | refused events (`http::refused`) |
//! | `GET /v1/events?...`, `GET /v1/events/follow?...` | single events (`http::stored_events`) |
//! | `GET`, `POST`, `DELETE /v1/notes?...` | notes of a site (`http::notes`) |
//! | `GET /v1/check?...`, `GET /v1/check/follow?...` | the check of a site (`http::check`) |
//! | `GET /metrics` | metrics for Prometheus, as OpenMetrics text |
//! | `GET /healthz` | 200 while the process runs |
//! | `GET /readyz` | 200 if the reachable nodes have all shards and the coordinator is not stopping, otherwise 503; lists unreachable nodes |
//! | `GET /`, `/assets/*` | the dashboard (`http::pages`) |
//! | `GET /start` | the start page |

mod app_state;
mod body;
mod check;
mod csv;
mod event_export;
mod events;
mod export;
mod fallback;
mod flow;
mod notes;
mod pages;
pub(crate) mod params;
mod proxy_path;
pub(crate) mod query;
mod receipts;
mod refused;
mod stored_events;
mod typed;
mod watch;

pub(crate) use app_state::AppState;
pub use body::read_body_within;
pub use proxy_path::{ProxyPath, ProxyPathError};
pub(crate) use typed::MAX_FILES;

use crate::health;
use crate::plan::NO_NODES;
use axum::Router;
use axum::extract::State;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use axum::routing::{get, post};
use fallback::{unknown_route, wrong_method};
use serde_json::json;
use std::sync::{Arc, PoisonError};
use tidemark_server::access::Access;

/// Error text while the coordinator is stopping.
const STOPPING: &str = "the coordinator is stopping: use another one";

/// Maximum number of queries whose bodies are read at the same time; others wait. Each body has up to 4 MiB.
pub(crate) const MAX_QUERY_BODIES: usize = 64;

/// Returns a router for the HTTP routes, those that extensions have added, and those of gRPC, for one port.
pub(crate) fn router(app: Arc<AppState>, added: Router, grpc: Router, access: &Access) -> Router {
    let routes = Router::new()
        .route("/", get(pages::index))
        .route("/start", get(pages::start))
        .route("/assets/{*file}", get(pages::file))
        .route("/v1/query", post(query::post).get(query::get))
        .route("/v1/watch", get(watch::get))
        .route("/v1/receipts", get(receipts::get))
        .route("/v1/flow", get(flow::get))
        .route("/v1/describe", get(flow::description))
        .route("/v1/events", post(events::post).get(stored_events::get))
        .route("/v1/events/follow", get(stored_events::follow))
        .route("/v1/events/refused", get(refused::get))
        .route("/v1/events/refused/resend", post(refused::resend))
        .route("/v1/notes", get(notes::get).post(notes::post).delete(notes::delete))
        .route("/metrics", get(metrics))
        .route("/healthz", get(|| async { "ok" }))
        .route("/readyz", get(readyz))
        .with_state(Arc::clone(&app))
        .merge(check::routes(app))
        .merge(added)
        .method_not_allowed_fallback(wrong_method);
    access.guard(routes).merge(grpc).fallback(unknown_route)
}

async fn metrics(State(app): State<Arc<AppState>>) -> Response {
    let report = async { app.flow.watch(0).ok()?.next().await.ok() };
    let findings = report.await.map(|flow| health::to_metrics(&flow)).unwrap_or_default();
    tidemark_server::metrics::page(&[&app.registry.lock().unwrap_or_else(PoisonError::into_inner), &findings])
}

async fn readyz(State(app): State<Arc<AppState>>) -> Response {
    if app.readiness.is_stopping() {
        let body = json!({
            "code": "unavailable", "message": STOPPING, "field": null, "ready": false, "notReady": [],
        });
        return (StatusCode::SERVICE_UNAVAILABLE, axum::Json(body)).into_response();
    }
    let report = app.readiness.report().await;
    if report.is_ready() {
        let mut body = json!({ "ready": true, "nodes": report.nodes });
        if !report.unready.is_empty() {
            body["notReady"] = json!(report.unready);
        }
        return axum::Json(body).into_response();
    }
    let message = match report.nodes {
        0 => NO_NODES.to_owned(),
        nodes => format!(
            "{} of {nodes} nodes do not answer, and {} shards have no other reader: answers are partial",
            report.unready.len(),
            report.missing_shards
        ),
    };
    let body = json!({
        "code": "unavailable", "message": message, "field": null, "ready": false, "notReady": report.unready,
    });
    (StatusCode::SERVICE_UNAVAILABLE, axum::Json(body)).into_response()
}
