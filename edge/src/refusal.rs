//! Replies to requests whose events do not count.
//!
//! Owns: status, code and text of each refusal, and `Retry-After`.
//! Does not own: counting refusals (`metrics`).

use crate::metrics::RefusalReason;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use std::time::Duration;
use tidemark_server::http_error::HttpError;
use tidemark_server::request_body::RequestBodyError;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refusal {
    status: StatusCode,
    code: &'static str,
    message: String,
    reason: Option<RefusalReason>,
    retry_after: Option<Duration>,
    may_count: bool,
}

impl Refusal {
    /// Creates a refusal that is not counted, because the request had no events.
    pub(crate) fn new(status: StatusCode, code: &'static str, message: impl Into<String>) -> Self {
        Self { status, code, message: message.into(), reason: None, retry_after: None, may_count: false }
    }

    fn of(status: StatusCode, reason: RefusalReason, message: impl Into<String>) -> Self {
        Self { reason: Some(reason), ..Self::new(status, reason.name(), message) }
    }

    /// Refuses an unknown site. The text does not reveal the known ones.
    pub(crate) fn unknown_site() -> Self {
        let message = "this edge does not accept events of this site: add the site to --sites";
        Self::of(StatusCode::FORBIDDEN, RefusalReason::UnknownSite, message)
    }

    pub(crate) fn site(reason: &str) -> Self {
        Self::of(
            StatusCode::BAD_REQUEST,
            RefusalReason::Malformed,
            format!("`site` is invalid ({reason}): give a host name, like example.com"),
        )
    }

    pub(crate) fn origin() -> Self {
        let message = "pages of this origin may not send events of this site: add SITE=ORIGIN to --sites";
        Self::of(StatusCode::FORBIDDEN, RefusalReason::Origin, message)
    }

    pub(crate) fn too_many(reason: RefusalReason, retry_after: Duration) -> Self {
        let who = if reason == RefusalReason::SiteRate { "this site" } else { "this address" };
        let message =
            format!("{who} is over its rate of events: post the same again after Retry-After seconds");
        Self { retry_after: Some(retry_after), ..Self::of(StatusCode::TOO_MANY_REQUESTS, reason, message) }
    }

    pub(crate) fn slow() -> Self {
        Self::of(
            StatusCode::REQUEST_TIMEOUT,
            RefusalReason::Slow,
            "the body did not arrive in time: send it faster",
        )
    }

    pub(crate) fn malformed(message: impl Into<String>) -> Self {
        Self::of(StatusCode::BAD_REQUEST, RefusalReason::Malformed, message)
    }

    pub(crate) fn unavailable(message: impl Into<String>) -> Self {
        let refusal = Self::of(StatusCode::SERVICE_UNAVAILABLE, RefusalReason::Unavailable, message);
        Self { retry_after: Some(Duration::from_secs(1)), ..refusal }
    }

    /// Refuses a retry while the outcome of the first copy is unknown.
    pub(crate) fn in_progress() -> Self {
        Self::unavailable("an equal post is still in progress: post again in a moment")
    }

    /// Refuses a post whose events may still count.
    pub(crate) fn outcome_unknown(message: impl Into<String>) -> Self {
        Self { may_count: true, ..Self::unavailable(message) }
    }

    pub(crate) fn lost(message: impl Into<String>) -> Self {
        Self::of(StatusCode::INTERNAL_SERVER_ERROR, RefusalReason::Lost, message)
    }

    /// Reports if a retry of the same request can succeed.
    pub(crate) fn may_repeat(&self) -> bool {
        self.retry_after.is_some() || self.status.is_server_error()
    }

    /// Reports if the events may count although the client has to retry.
    pub(crate) fn may_count(&self) -> bool {
        self.may_count
    }

    pub(crate) fn message(&self) -> &str {
        &self.message
    }

    /// Returns the reason for the metrics.
    pub(crate) fn reason(&self) -> Option<RefusalReason> {
        self.reason
    }
}

impl From<RequestBodyError> for Refusal {
    fn from(error: RequestBodyError) -> Self {
        let message = error.to_string();
        match error {
            RequestBodyError::Incomplete(_) | RequestBodyError::Damaged { .. } => Self::malformed(message),
            RequestBodyError::TooLarge(_) => {
                Self::of(StatusCode::PAYLOAD_TOO_LARGE, RefusalReason::TooLarge, message)
            }
            RequestBodyError::UnknownEncoding(_) => {
                Self::of(StatusCode::UNSUPPORTED_MEDIA_TYPE, RefusalReason::Malformed, message)
            }
        }
    }
}

impl IntoResponse for Refusal {
    fn into_response(self) -> Response {
        let Self { status, code, message, retry_after, .. } = self;
        HttpError { status, code, message: &message, field: None, repeat_at: None, retry_after }
            .into_response()
    }
}
