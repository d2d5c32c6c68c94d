//! `GET /v1/watch`: live queries as server-sent events.
//!
//! | event | data |
//! | --- | --- |
//! | `answer` | first event: `{"columns": [...], "rows": [...], "facts": {...}}` |
//! | `change` | all later events: `{"added": [{"at": 0, "row": [...]}], "changed": [...], "gone": [[...]], "facts": {...}}` |
//! | `error` | last event: an error as on other routes; with `retry`, the milliseconds to wait before reconnecting |
//!
//! A browser's `EventSource` closes permanently on any status other than 200. So clients that accept `text/event-stream` receive transient
//! errors as an event, and reconnect by themselves. All others receive the status. An error is transient if it has a time to retry, or if
//! the query was answered before (`Last-Event-ID`), because another coordinator may still have an older schema.
//!
//! The parameters are those of `GET /v1/query`, `every` (`200ms`, `1s`), and `resume`, the `id` of the last event received. When an
//! `EventSource` reconnects, it sends that id in the header `Last-Event-ID`.

use super::app_state::AppState;
use super::params::{self, Pairs};
use crate::live::{Feed, SubscriptionError};
use axum::Extension;
use axum::body::Body;
use axum::extract::State;
use axum::http::header::{ACCEPT, CACHE_CONTROL, CONTENT_TYPE};
use axum::http::{HeaderMap, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::stream;
use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;
use tidemark_proto::v1;
use tidemark_server::access::Caller;
use tidemark_server::http_error::ApiError;
use tidemark_server::net::listener::RequestConnection;
use tokio::time::timeout;

/// Header with which an `EventSource` resumes.
const LAST_EVENT_ID: &str = "last-event-id";
pub(super) const EVENT_STREAM: &str = "text/event-stream";
/// Pause before an `EventSource` reconnects after an error without a time to retry. Browsers keep it for later errors as well.
const RETRY: Duration = Duration::from_secs(5);
/// Time for which the status waits for the first answer, which may get no memory. A later refusal is an event.
const STATUS_WAIT: Duration = Duration::from_secs(1);

pub(super) async fn get(
    State(app): State<Arc<AppState>>,
    Extension(caller): Extension<Caller>,
    connection: Option<Extension<RequestConnection>>,
    uri: Uri,
    headers: HeaderMap,
) -> Response {
    let connection = connection.map(|Extension(connection)| connection);
    match open(&app, &caller, connection.as_ref(), &uri, &headers).await {
        Ok(events) => event_stream(events),
        Err(error) if is_transient(&error, &headers) => event_stream(Body::from(last_event(&error))),
        Err(error) => error.into_response(),
    }
}

/// Returns `true` if the client is an `EventSource` that should reconnect.
pub(super) fn is_transient(error: &ApiError, headers: &HeaderMap) -> bool {
    let accepted = headers.get(ACCEPT).and_then(|accepted| accepted.to_str().ok()).unwrap_or_default();
    accepted.contains(EVENT_STREAM) && (error.retry_after.is_some() || headers.contains_key(LAST_EVENT_ID))
}

pub(super) fn event_stream(events: Body) -> Response {
    let head = [(CONTENT_TYPE, EVENT_STREAM), (CACHE_CONTROL, "no-store")];
    // Without this header, buffering proxies would delay events.
    (head, [("x-accel-buffering", "no")], events).into_response()
}

async fn open(
    app: &AppState,
    caller: &Caller,
    connection: Option<&RequestConnection>,
    uri: &Uri,
    headers: &HeaderMap,
) -> Result<Body, ApiError> {
    let mut subscription = subscription(Pairs::of(uri)?)?;
    if let Some(last) = headers.get(LAST_EVENT_ID).and_then(|last| last.to_str().ok()) {
        last.clone_into(&mut subscription.resume);
    }
    let request = v1::SubscribeRequest { subscriptions: vec![subscription], screen: false };
    let feed = app.subscriptions.open(&request, caller, connection)?;
    if let Ok(Some(error)) = timeout(STATUS_WAIT, feed.memory_error()).await {
        return Err(error.into());
    }
    let events = stream::unfold(Some(feed), |feed| async move {
        let mut feed: Feed = feed?;
        Some(match feed.next_event().await {
            Ok(event) => (Ok::<Bytes, Infallible>(event), Some(feed)),
            Err(error) => (Ok(last_event(&error.into())), None),
        })
    });
    Ok(Body::from_stream(events))
}

pub(super) fn last_event(error: &ApiError) -> Bytes {
    let retry_ms = error.retry_after.unwrap_or(RETRY).as_millis();
    let json = serde_json::to_string(&error).unwrap_or_default();
    format!("retry: {retry_ms}\nevent: error\ndata: {json}\n\n").into()
}

/// Parses the parameters of the query, `every` and `resume`.
fn subscription(pairs: Pairs) -> Result<v1::Subscription, ApiError> {
    let mut every = String::new();
    let mut resume = String::new();
    let mut others = Vec::new();
    for (name, value) in pairs {
        match name.as_str() {
            "every" => params::set_once(&mut every, name, value)?,
            "resume" => params::set_once(&mut resume, name, value)?,
            _ => others.push((name, value)),
        }
    }
    let query = params::parse_query(others)?;
    Ok(v1::Subscription { query: Some(query), every_ms: every_ms(&every)?, resume, fallback_for: None })
}

fn every_ms(text: &str) -> Result<u32, ApiError> {
    if text.is_empty() {
        return Ok(0);
    }
    let (number, unit_ms) = match (text.strip_suffix("ms"), text.strip_suffix('s')) {
        (Some(number), _) => (number, 1),
        (None, Some(number)) => (number, 1000),
        (None, None) => ("", 0),
    };
    let ms = number.parse().ok().and_then(|number: u32| number.checked_mul(unit_ms)).filter(|&ms| ms > 0);
    ms.ok_or_else(|| {
        ApiError::invalid_field("every", format!("{text:?} is not a duration: give for example 200ms or 1s"))
    })
}

impl From<SubscriptionError> for ApiError {
    fn from(error: SubscriptionError) -> Self {
        use tonic::Code;
        match error {
            SubscriptionError::Invalid { error, .. } => Self::invalid_field(error.field, error.message),
            SubscriptionError::Ended(error) => error.into(),
            SubscriptionError::Count { .. } => Self::invalid(error),
            SubscriptionError::Full { .. }
            | SubscriptionError::OverShare { .. }
            | SubscriptionError::Connections(_) => {
                Self::of(Code::ResourceExhausted, error, Some(Duration::from_secs(5)))
            }
            SubscriptionError::SitesChanged | SubscriptionError::Stopping => {
                Self::of(Code::Unavailable, error, Some(Duration::from_secs(1)))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_interval_is_given_in_milliseconds_or_seconds() {
        assert_eq!(every_ms("200ms").unwrap(), 200);
        assert_eq!(every_ms("1s").unwrap(), 1000);
        for text in ["1", "0s", "-1s", "1m", "s", "ms", "99999999s"] {
            assert_eq!(every_ms(text).expect_err(text).field.as_deref(), Some("every"));
        }
    }
}
