//! `/v1/explain`: the answer of `/v1/query`, with its plan.

use super::app_state::AppState;
use super::params::{self, Pairs};
use super::query::{json_response, read_query};
use crate::output::plan_json::ExplanationJson;
use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::{HeaderMap, Uri};
use axum::response::Response;
use std::sync::Arc;
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::http_error::ApiError;

pub(super) async fn get(
    State(app): State<Arc<AppState>>,
    Extension(caller): Extension<Caller>,
    uri: Uri,
) -> Result<Response, ApiError> {
    explain(&app, &params::parse_query(Pairs::of(&uri)?)?, &caller).await
}

pub(super) async fn post(
    State(app): State<Arc<AppState>>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let (query, _memory) = read_query(&app, &caller, &headers, body).await?;
    explain(&app, &query, &caller).await
}

async fn explain(app: &AppState, query: &v1::Query, caller: &Caller) -> Result<Response, ApiError> {
    let explanation = app.screens.explain(query, caller, None).await?;
    json_response(explanation, |explanation| serde_json::to_vec(&ExplanationJson::new(explanation))).await
}
