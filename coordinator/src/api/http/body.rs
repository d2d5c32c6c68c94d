//! Reads the bodies of requests, within limits on size and time.

use crate::cluster::fanout::Deadline;
use bytes::Bytes;
use std::time::Duration;
use tidemark_proto::MAX_BATCH_BYTES;
use tidemark_server::http_error::ApiError;
use tidemark_server::request_body::RequestBody;
use tokio::time::timeout;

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
    let body = timeout(time_limit, body.read(max_bytes)).await.map_err(|_| ApiError::slow_body())?;
    Ok(body?)
}
