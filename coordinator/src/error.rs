//! Errors as callers see them.
//!
//! Owns: the mapping from errors to gRPC codes and HTTP statuses, and the JSON form of errors.
//! Does not own: the causes of errors.
//!
//! The JSON form is `{"code": "invalid_argument", "message": "what to do", "field": "limit"}`. `field` is null if no field is at
//! fault. `code` is the name of the gRPC code in lower case, or the reason of a refused post (`too_large`). `repeatAt` exists only for a
//! post of events that may be counted in part. It is the path at which the same body counts once.

use crate::query::AnswerError;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use std::borrow::Cow;
use std::time::Duration;
use tidemark_server::access::Forbidden;
use tidemark_server::http_error::HttpError;
use tidemark_server::telemetry::code_name;
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

/// Metadata key of gRPC for the time after which to retry.
const RETRY_METADATA: &str = "grpc-retry-pushback-ms";

/// Error of an HTTP response.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct ApiError {
    pub(crate) status: StatusCode,
    pub(crate) code: Cow<'static, str>,
    pub(crate) message: String,
    /// Field or parameter that is at fault.
    pub field: Option<String>,
    /// Path at which the same body can be posted again without counting twice.
    pub(crate) repeat_at: Option<String>,
    pub(crate) retry_after: Option<Duration>,
}

impl ApiError {
    /// Returns the response, which is also its JSON form.
    pub(crate) fn response(&self) -> HttpError<'_> {
        HttpError {
            status: self.status,
            code: &self.code,
            message: &self.message,
            field: self.field.as_deref(),
            repeat_at: self.repeat_at.as_deref(),
            retry_after: self.retry_after,
        }
    }

    /// Creates an error with a gRPC code.
    pub fn of(code: Code, message: impl ToString, retry_after: Option<Duration>) -> Self {
        Self {
            status: http_status(code),
            code: code_name(code).into(),
            message: message.to_string(),
            field: None,
            repeat_at: None,
            retry_after,
        }
    }

    /// Creates an error for an invalid request.
    pub fn invalid(message: impl ToString) -> Self {
        Self::of(Code::InvalidArgument, message, None)
    }

    /// Creates an error for an invalid field.
    pub fn invalid_field(field: impl Into<String>, message: impl ToString) -> Self {
        Self { field: Some(field.into()), ..Self::invalid(message) }
    }

    pub(crate) fn too_large(message: impl ToString) -> Self {
        Self { status: StatusCode::PAYLOAD_TOO_LARGE, code: "too_large".into(), ..Self::invalid(message) }
    }

    pub(crate) fn with_status(self, status: StatusCode) -> Self {
        Self { status, ..self }
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        self.response().into_response()
    }
}

fn grpc_code(error: &AnswerError) -> Code {
    match error {
        AnswerError::Forbidden(_) => Code::PermissionDenied,
        AnswerError::Invalid(_) | AnswerError::TooManyRows(_) | AnswerError::OverLimit { .. } => {
            Code::InvalidArgument
        }
        AnswerError::Busy { .. } | AnswerError::OverQuota(_) => Code::ResourceExhausted,
        AnswerError::Refused { code, .. } => *code,
        AnswerError::Failed => Code::Internal,
    }
}

impl From<AnswerError> for Status {
    fn from(error: AnswerError) -> Self {
        let mut status = Self::new(grpc_code(&error), error.to_string());
        if let Some(retry_after) = error.retry_after() {
            let ms = MetadataValue::from(retry_after.as_millis() as u64);
            status.metadata_mut().insert(RETRY_METADATA, ms);
        }
        status
    }
}

impl From<Forbidden> for ApiError {
    fn from(forbidden: Forbidden) -> Self {
        Self::of(Code::PermissionDenied, forbidden, None)
    }
}

impl From<AnswerError> for ApiError {
    fn from(error: AnswerError) -> Self {
        match error {
            AnswerError::Invalid(error) => Self::invalid_field(error.field, error.message),
            error => Self::of(grpc_code(&error), &error, error.retry_after()),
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

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::header::RETRY_AFTER;
    use std::num::NonZeroUsize;
    use tidemark_model::query::QueryError;
    use tidemark_model::query::partial::TooManyRows;

    #[test]
    fn a_busy_coordinator_gives_a_time_to_retry_in_both_protocols() {
        let busy = || AnswerError::Busy { max: NonZeroUsize::MIN };
        let status = Status::from(busy());
        assert_eq!(status.code(), Code::ResourceExhausted);
        assert_eq!(status.metadata().get(RETRY_METADATA).unwrap(), "200");
        let response = ApiError::from(busy()).into_response();
        assert_eq!(response.status(), StatusCode::TOO_MANY_REQUESTS);
        assert_eq!(response.headers()[RETRY_AFTER], "1");
    }

    #[test]
    fn a_query_with_too_many_rows_is_not_to_be_retried() {
        let error = ApiError::from(AnswerError::from(TooManyRows));
        assert_eq!((error.status, error.retry_after), (StatusCode::BAD_REQUEST, None));
        assert!(error.message.contains("narrow the range"), "{}", error.message);
    }

    #[test]
    fn the_field_at_fault_is_named_in_both_protocols() {
        let error = || AnswerError::from(QueryError::new("limit", "is too large"));
        assert_eq!(Status::from(error()).message(), "limit: is too large");
        let json = serde_json::to_value(ApiError::from(error()).response()).unwrap();
        assert_eq!(
            json,
            serde_json::json!({"code": "invalid_argument", "message": "is too large", "field": "limit"})
        );
    }
}
