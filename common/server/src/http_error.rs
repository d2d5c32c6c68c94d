//! Errors as HTTP responses.

use axum::http::header::RETRY_AFTER;
use axum::http::{HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use serde::Serialize;
use std::borrow::Cow;
use std::time::Duration;
use tidemark_proto::v1::Cause;
use tonic::Code;

/// Error response: `{"code": "invalid_argument", "message": "the remedy", "field": "limit"}`. `field` is null if no field is at fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, thiserror::Error)]
#[error("{message}")]
pub struct ApiError {
    /// HTTP status.
    #[serde(skip)]
    pub status: StatusCode,
    /// Name for programs: that of a gRPC code in lower case, or the reason of a refused post (`too_large`).
    pub code: Cow<'static, str>,
    /// Error and remedy, for people.
    pub message: String,
    /// Field or parameter that is at fault.
    pub field: Option<String>,
    /// Detail of the code, for programs.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub cause: Option<Cause>,
    /// Path at which the same body can be posted again without counting twice. Only for a post that may be counted in part.
    #[serde(rename = "repeatAt", skip_serializing_if = "Option::is_none")]
    pub repeat_at: Option<String>,
    /// Time after which a retry may succeed.
    #[serde(skip)]
    pub retry_after: Option<Duration>,
}

impl ApiError {
    /// Creates an error with a status and a code of its own.
    pub fn new(status: StatusCode, code: impl Into<Cow<'static, str>>, message: impl ToString) -> Self {
        Self {
            status,
            code: code.into(),
            message: message.to_string(),
            field: None,
            cause: None,
            repeat_at: None,
            retry_after: None,
        }
    }

    /// Creates an error with a gRPC code.
    pub fn of(code: Code, message: impl ToString, retry_after: Option<Duration>) -> Self {
        Self { retry_after, ..Self::new(http_status(code), code_name(code), message) }
    }

    /// Creates an error for an invalid request.
    pub fn invalid(message: impl ToString) -> Self {
        Self::of(Code::InvalidArgument, message, None)
    }

    /// Creates an error for an invalid field.
    pub fn invalid_field(field: impl Into<String>, message: impl ToString) -> Self {
        Self { field: Some(field.into()), ..Self::invalid(message) }
    }

    /// Creates an error for a request that is over a limit on its size.
    pub fn too_large(message: impl ToString) -> Self {
        Self::new(StatusCode::PAYLOAD_TOO_LARGE, "too_large", message)
    }

    /// Creates an error for a body that did not arrive in time.
    pub fn slow_body() -> Self {
        let message = "the body did not arrive in time: send it faster";
        Self::of(Code::DeadlineExceeded, message, None).with_status(StatusCode::REQUEST_TIMEOUT)
    }

    /// Replaces the status.
    #[must_use]
    pub fn with_status(self, status: StatusCode) -> Self {
        Self { status, ..self }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let mut response = (self.status, axum::Json(&self)).into_response();
        if let Some(retry_after) = self.retry_after {
            // The header has whole seconds only.
            let seconds = retry_after.as_millis().div_ceil(1_000).max(1) as u64;
            response.headers_mut().insert(RETRY_AFTER, HeaderValue::from(seconds));
        }
        response
    }
}

#[cfg(feature = "access")]
impl From<crate::access::Forbidden> for ApiError {
    fn from(forbidden: crate::access::Forbidden) -> Self {
        Self { cause: Some(forbidden.to_cause()), ..Self::of(Code::PermissionDenied, forbidden, None) }
    }
}

#[cfg(feature = "bodies")]
impl From<crate::request_body::RequestBodyError> for ApiError {
    fn from(error: crate::request_body::RequestBodyError) -> Self {
        use crate::request_body::RequestBodyError::{Damaged, Incomplete, TooLarge, UnknownEncoding};
        match error {
            Incomplete(_) | Damaged { .. } => Self::invalid(error),
            TooLarge(_) => Self::too_large(error),
            UnknownEncoding(_) => {
                Self::invalid_field("Content-Encoding", error).with_status(StatusCode::UNSUPPORTED_MEDIA_TYPE)
            }
        }
    }
}

fn http_status(code: Code) -> StatusCode {
    match code {
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => StatusCode::BAD_REQUEST,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

/// Name of a status in labels, spans and JSON errors.
pub fn code_name(code: Code) -> &'static str {
    match code {
        Code::Ok => "ok",
        Code::Cancelled => "cancelled",
        Code::Unknown => "unknown",
        Code::InvalidArgument => "invalid_argument",
        Code::DeadlineExceeded => "deadline_exceeded",
        Code::NotFound => "not_found",
        Code::AlreadyExists => "already_exists",
        Code::PermissionDenied => "permission_denied",
        Code::ResourceExhausted => "resource_exhausted",
        Code::FailedPrecondition => "failed_precondition",
        Code::Aborted => "aborted",
        Code::OutOfRange => "out_of_range",
        Code::Unimplemented => "unimplemented",
        Code::Internal => "internal",
        Code::Unavailable => "unavailable",
        Code::DataLoss => "data_loss",
        Code::Unauthenticated => "unauthenticated",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_in_whole_seconds_rounded_up() {
        for (after_ms, seconds) in [(1, "1"), (1_000, "1"), (1_001, "2"), (60_000, "60")] {
            let retry_after = Some(Duration::from_millis(after_ms));
            let response = ApiError::of(Code::ResourceExhausted, "retry later", retry_after).into_response();
            assert_eq!(
                (response.status().as_u16(), &response.headers()[RETRY_AFTER]),
                (429, &HeaderValue::from_static(seconds))
            );
        }
    }
}
