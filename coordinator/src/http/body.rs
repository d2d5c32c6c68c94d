//! Reads the bodies of requests, within limits on size and time.

use crate::error::ApiError;
use crate::fanout::Deadline;
use axum::http::StatusCode;
use bytes::Bytes;
use std::time::Duration;
use tidemark_proto::MAX_BATCH_BYTES;
use tidemark_server::request_body::{RequestBody, RequestBodyError};
use tokio::time::timeout;
use tonic::Code;

/// Reads a body of at most [`MAX_BATCH_BYTES`].
pub(super) async fn read_body(body: RequestBody, deadline: Deadline) -> Result<Bytes, ApiError> {
    read_body_within(MAX_BATCH_BYTES, body, deadline.remaining()).await
}

/// Reads a body of at most `max_bytes`.
///
/// # Errors
/// If it is larger, arrives too slowly, or has an unknown encoding.
pub async fn read_body_within(
    max_bytes: usize,
    body: RequestBody,
    time_limit: Duration,
) -> Result<Bytes, ApiError> {
    let body = timeout(time_limit, body.read(max_bytes)).await.map_err(|_| slow_body())?;
    Ok(body?)
}

pub(super) fn slow_body() -> ApiError {
    let error = ApiError::of(Code::DeadlineExceeded, "the body did not arrive in time: send it faster", None);
    error.with_status(StatusCode::REQUEST_TIMEOUT)
}

impl From<RequestBodyError> for ApiError {
    fn from(error: RequestBodyError) -> Self {
        match error {
            RequestBodyError::Incomplete(_) | RequestBodyError::Damaged { .. } => Self::invalid(error),
            RequestBodyError::TooLarge(_) => Self::too_large(error),
            RequestBodyError::UnknownEncoding(_) => {
                Self::invalid_field("Content-Encoding", error).with_status(StatusCode::UNSUPPORTED_MEDIA_TYPE)
            }
        }
    }
}
