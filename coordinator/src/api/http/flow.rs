//! `GET /v1/flow`, `/v1/describe` and `/v1/dimensions`: state of the cluster, its schema, and the names beyond it.

use super::app_state::AppState;
use super::params::Pairs;
use super::site_records::permitted_site;
use crate::api::describe::{DescriptionJson, describe_for};
use crate::health::flow::{FlowError, FlowJson};
use axum::extract::State;
use axum::http::Uri;
use axum::http::header::{CACHE_CONTROL, CONTENT_TYPE};
use axum::response::{IntoResponse, Response};
use axum::{Extension, Json};
use serde_json::{Value, json};
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::schema::{MORE_NAMES, MORE_PREFIX};
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::http_error::ApiError;
use tonic::Code;

/// Longest list of the dimensions outside the schema.
const MAX_DIMENSIONS: usize = 50;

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

/// Lists the dimensions outside the schema that a site's events of 30 days have, and that the caller may query. Frequent ones come first.
pub(super) async fn dimensions(
    State(app): State<Arc<AppState>>,
    Extension(caller): Extension<Caller>,
    uri: Uri,
) -> Result<Json<Value>, ApiError> {
    let query = v1::Query {
        site: permitted_site(Pairs::of(&uri)?.into_iter().collect(), &caller)?,
        from: "-30d".to_owned(),
        measures: vec!["count()".to_owned()],
        group_by: vec![format!("{MORE_PREFIX}{MORE_NAMES}")],
        ..v1::Query::default()
    };
    let answer = app.screens.answer(&query, &caller, None).await?;
    let sees_events = caller.sees_events(Some(&query.site));
    let mut fields = Vec::new();
    for cell in answer.value.rows.iter().filter_map(|row| row.values.first()) {
        let Some(v1::value::Kind::Text(names)) = &cell.kind else { continue };
        for name in names.split(',').filter(|name| !name.is_empty() && app.schema.misses_dimension(name)) {
            let field = format!("{MORE_PREFIX}{name}");
            if fields.len() <= MAX_DIMENSIONS
                && !fields.contains(&field)
                && (sees_events || app.queries.field_access().check_name(name).is_ok())
            {
                fields.push(field);
            }
        }
    }
    let has_all_rows = answer.value.facts.as_ref().is_some_and(|facts| facts.complete && !facts.truncated);
    let is_complete = has_all_rows && fields.len() <= MAX_DIMENSIONS;
    fields.truncate(MAX_DIMENSIONS);
    Ok(Json(json!({ "dimensions": fields, "complete": is_complete })))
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
