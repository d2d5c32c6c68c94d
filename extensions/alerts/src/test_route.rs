//! `POST /v1/alerts/test?name=...`: sends the summary of an alert now, and reports the result of each receiver.

use crate::config::AlertConfig;
use crate::delivery;
use crate::detection::summary::SummaryInterval;
use crate::summary::{Occasion, Summary};
use axum::Json;
use axum::extract::State;
use axum::http::header::ORIGIN;
use axum::http::{HeaderMap, StatusCode, Uri};
use serde_json::{Value, json};
use std::sync::Arc;
use tidemark_coordinator::{ApiError, CoordinatorApi, Pairs, set_once};
use tidemark_proto::v1;
use tidemark_server::access::Requirement;
use tidemark_server::routes::Shape::{self, Boolean, List, Object, Text};
use tidemark_server::routes::{Content, Field, Route, Routes};
use tokio::sync::Semaphore;

const REPLY: Shape = Object(
    "AlertTest",
    &[
        Field::required("message", Shape::ANY_OBJECT),
        Field::required("scheduled", Boolean),
        Field::required("receivers", List(&Shape::ANY_OBJECT)),
    ],
);

struct TestRoute {
    api: CoordinatorApi,
    alerts: Vec<AlertConfig>,
    running: Semaphore,
}

pub(crate) fn routes(api: &CoordinatorApi, alerts: &[AlertConfig]) -> Routes {
    let state = TestRoute { api: api.clone(), alerts: alerts.to_vec(), running: Semaphore::new(1) };
    let route = Route::post("/v1/alerts/test", Requirement::ADMIN, "Send the summary of an alert now")
        .manual("alerts.md#the-morning-mail")
        .parameters(&[Field::optional("name", Text).about("Name of the alert, if there are several.")])
        .reply(200, &[Content::Json(REPLY)])
        .asks_nodes();
    Routes::default().route(route, send).with_state(Arc::new(state))
}

async fn send(
    State(route): State<Arc<TestRoute>>,
    headers: HeaderMap,
    uri: Uri,
) -> Result<Json<Value>, ApiError> {
    // Otherwise any web page could make a coordinator without tokens send mails.
    if headers.contains_key(ORIGIN) {
        let message = "pages may not send tests: use `tidemark alerts --test`";
        return Err(ApiError::new(StatusCode::FORBIDDEN, "permission_denied", message));
    }
    let alert = route.alert(&uri)?;
    let Ok(_permit) = route.running.try_acquire() else {
        let message = "another test is being sent: retry in a moment";
        return Err(ApiError::new(StatusCode::TOO_MANY_REQUESTS, "resource_exhausted", message));
    };
    let api = &route.api;
    let interval = alert.summary.unwrap_or(SummaryInterval::Daily);
    let period = interval.last_ended(api.now(), &api.calendar(&alert.site));
    let summary = Summary::read(api, &alert.site, &v1::SavedView::default(), interval, period).await?;
    let message = summary.message(alert, alert.dashboard_url(api).as_ref(), Occasion::Test, api.now());
    let result = |(receiver, error): (String, Option<String>)| json!({ "receiver": receiver, "delivered": error.is_none(), "error": error });
    let receivers: Vec<Value> = delivery::send_once(alert, &message).await.into_iter().map(result).collect();
    Ok(Json(json!({ "message": message.json, "scheduled": alert.summary.is_some(), "receivers": receivers })))
}

impl TestRoute {
    fn alert(&self, uri: &Uri) -> Result<&AlertConfig, ApiError> {
        let mut wanted = String::new();
        for (name, value) in Pairs::of(uri)? {
            if name != "name" {
                return Err(ApiError::invalid_field(name, "is not a parameter: give name"));
            }
            set_once(&mut wanted, name, value)?;
        }
        match self.alerts.as_slice() {
            [] => Err(ApiError::invalid(
                "the coordinator has no alert: add a table [alerts.NAME] to its settings",
            )),
            [only] if wanted.is_empty() => Ok(only),
            alerts => alerts.iter().find(|alert| alert.name == wanted).ok_or_else(|| {
                let names: Vec<&str> = alerts.iter().map(|alert| alert.name.as_str()).collect();
                ApiError::invalid_field("name", format!("give the name of an alert: {}", names.join(", ")))
            }),
        }
    }
}
