//! `/v1/screen`: several queries in one request.

use super::app_state::AppState;
use super::query::{json_response, read_query};
use crate::output::screen_json::ScreenJson;
use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::HeaderMap;
use axum::response::Response;
use std::sync::Arc;
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::http_error::ApiError;

pub(super) async fn post(
    State(app): State<Arc<AppState>>,
    Extension(caller): Extension<Caller>,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, ApiError> {
    let (screen, _memory) = read_query::<v1::Screen>(&app, &caller, &headers, body).await?;
    let reply = app.screens.answer_screen(&screen, &caller, None).await?;
    json_response(reply, |reply| serde_json::to_vec(&ScreenJson::new(reply))).await
}
