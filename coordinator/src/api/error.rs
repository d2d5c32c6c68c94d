//! Errors of queries as callers see them.

use crate::admission::MemoryError;
use crate::query::AnswerError;
use tidemark_proto::v1::{self, Cause};
use tidemark_server::http_error::ApiError;
use tonic::metadata::MetadataValue;
use tonic::{Code, Status};

/// Metadata key of gRPC for the time after which to retry.
const RETRY_METADATA: &str = "grpc-retry-pushback-ms";

fn grpc_code(error: &AnswerError) -> Code {
    match error {
        AnswerError::Forbidden(_) | AnswerError::Hidden(_) => Code::PermissionDenied,
        AnswerError::Invalid(_)
        | AnswerError::TooManyRows(_)
        | AnswerError::OverLimit { .. }
        | AnswerError::Memory(MemoryError::TooLarge { .. }) => Code::InvalidArgument,
        AnswerError::Busy { .. }
        | AnswerError::OverShare { .. }
        | AnswerError::OverQuota(_)
        | AnswerError::Memory(MemoryError::Busy) => Code::ResourceExhausted,
        AnswerError::Refused { code, .. } => *code,
        AnswerError::Failed => Code::Internal,
    }
}

fn cause(error: &AnswerError) -> Option<Cause> {
    match error {
        AnswerError::Forbidden(forbidden) => Some(forbidden.to_cause()),
        error => error.is_too_large().then_some(Cause::QueryTooLarge),
    }
}

impl From<AnswerError> for Status {
    fn from(error: AnswerError) -> Self {
        let mut status = Self::new(grpc_code(&error), error.to_string());
        if let Some(retry_after) = error.retry_after() {
            let ms = MetadataValue::from(retry_after.as_millis() as u64);
            status.metadata_mut().insert(RETRY_METADATA, ms);
        }
        cause(&error).unwrap_or(Cause::Other).attach_to(status)
    }
}

impl From<AnswerError> for ApiError {
    fn from(error: AnswerError) -> Self {
        match error {
            AnswerError::Invalid(error) => Self::invalid_field(error.field, error.message),
            error => {
                Self { cause: cause(&error), ..Self::of(grpc_code(&error), &error, error.retry_after()) }
            }
        }
    }
}

impl From<AnswerError> for v1::Failure {
    fn from(error: AnswerError) -> Self {
        let ApiError { code, message, field, cause, .. } = error.into();
        Self {
            code: code.into_owned(),
            message,
            field: field.unwrap_or_default(),
            cause: cause.unwrap_or(Cause::Other).into(),
        }
    }
}

impl From<MemoryError> for Status {
    fn from(error: MemoryError) -> Self {
        AnswerError::from(error).into()
    }
}

impl From<MemoryError> for ApiError {
    fn from(error: MemoryError) -> Self {
        AnswerError::from(error).into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::StatusCode;
    use axum::http::header::RETRY_AFTER;
    use axum::response::IntoResponse as _;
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
        let json = serde_json::to_value(ApiError::from(error())).unwrap();
        assert_eq!(
            json,
            serde_json::json!({"code": "invalid_argument", "message": "is too large", "field": "limit"})
        );
    }
}
