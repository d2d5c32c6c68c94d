//! HTTP interface.

mod app_state;
mod body;
mod check;
mod csv;
mod events;
mod explain;
mod export;
mod fallback;
mod flow;
mod link_gateway;
mod pages;
pub(crate) mod params;
mod proxy_path;
pub(crate) mod query;
mod receipts;
mod routes;
mod screen;
mod settings;
mod site_records;
mod typed;
mod watch;

pub(crate) use app_state::AppState;
pub use body::read_body_within;
pub(crate) use events::post_as_member;
pub use proxy_path::{ProxyPath, ProxyPathError};
pub use settings::MailedLink;
pub(crate) use settings::{add_token_for, invited_person, join, links_for_address, refused};
pub(crate) use typed::MAX_FILES;

use crate::cluster::routing::NO_NODES;
use crate::health;
use axum::Router;
use axum::extract::{Path, State};
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use fallback::{unknown_route, wrong_method};
use serde_json::json;
use std::sync::Arc;
use tidemark_server::access::Access;
use tidemark_server::routes::Routes;

/// Error text while the coordinator is stopping.
const STOPPING: &str = "the coordinator is stopping: use another one";

/// Returns a router for the HTTP routes, those that extensions have added, and those of gRPC, for one port.
pub(crate) fn router(
    app: Arc<AppState>,
    added: Routes,
    grpc: Router,
    access: &Access,
    proxy_path: Option<&ProxyPath>,
) -> Result<Router, ProxyPathError> {
    let routes = routes::all(&app, added);
    if let Some(path) = proxy_path {
        path.check_against(&routes)?;
    }
    let router = routes.into_router(access, wrong_method).merge(grpc).fallback(unknown_route);
    let router = link_gateway::add_to(router, app);
    Ok(match proxy_path {
        Some(path) => path.add_to(router),
        None => router,
    })
}

async fn metrics(State(app): State<Arc<AppState>>) -> Response {
    let report = async { app.flow.watch(0).ok()?.next().await.ok() };
    let findings = report.await.map(|flow| health::to_metrics(&flow)).unwrap_or_default();
    app.queries.update_gauges();
    tidemark_server::metrics::page(&[&app.registry.lock(), &findings])
}

async fn has_duty(State(app): State<Arc<AppState>>, Path(name): Path<String>) -> StatusCode {
    if app.duties.contains(&name) { StatusCode::NO_CONTENT } else { StatusCode::NOT_FOUND }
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
