//! `GET /v1/flow` and `GET /v1/describe`: state of the cluster, and its schema.
//!
//! Owns: the handlers.
//! Does not own: the report and its JSON (`crate::health::flow`), the description (`crate::api::describe`).

use super::app_state::AppState;
use crate::api::describe::{DescriptionJson, describe_for};
use crate::health::flow::{FlowError, FlowJson};
use axum::extract::State;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use std::sync::Arc;
use std::time::Duration;
use tidemark_server::access::Caller;
use tidemark_server::http_error::ApiError;
use tonic::Code;

/// Returns one report. Its rates cover the time since the last report for any caller, if that was less than two minutes ago.
pub(super) async fn get(State(app): State<Arc<AppState>>) -> Result<Response, ApiError> {
    let flow = app.flow.watch(0)?.next().await?;
    // Serialization cannot fail, as for answers.
    let json = serde_json::to_string(&FlowJson(&flow)).unwrap_or_default();
    Ok(([(CONTENT_TYPE, "application/json"), (CACHE_CONTROL, "no-store")], json).into_response())
}

pub(super) async fn description(
    State(app): State<Arc<AppState>>,
    Extension(caller): Extension<Caller>,
) -> Json<DescriptionJson> {
    Json(describe_for(&app.schema, &caller).into())
}

impl From<FlowError> for ApiError {
    fn from(error: FlowError) -> Self {
        let retry = Duration::from_secs(1);
        match error {
            FlowError::InvalidInterval(_) => Self::invalid(error),
            FlowError::TooManyWatchers => Self::of(Code::ResourceExhausted, error, Some(retry)),
            FlowError::Stopping => Self::of(Code::Unavailable, error, Some(retry)),
        }
    }
}
