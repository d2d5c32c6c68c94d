//! Responses to requests that match no route.

use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use tidemark_proto::v1::Cause;
use tidemark_server::http_error::ApiError;
use tonic::{Code, Status};

pub(super) async fn wrong_method(method: Method, uri: Uri) -> ApiError {
    let message = format!("{method} is not supported on {}: see GET /start for the routes", uri.path());
    ApiError::of(Code::Unimplemented, message, None).with_status(StatusCode::METHOD_NOT_ALLOWED)
}

/// Responds in the protocol of the caller, gRPC or JSON.
pub(super) async fn unknown_route(headers: HeaderMap, uri: Uri) -> Response {
    let is_grpc = |value: &HeaderValue| value.as_bytes().starts_with(b"application/grpc");
    if headers.get(CONTENT_TYPE).is_some_and(is_grpc) {
        let status = Status::unimplemented(format!("no such method: {}", uri.path()));
        return Cause::UnknownCall.attach_to(status).into_http::<Body>();
    }
    let message = format!("no such route: {}; see GET /start for the routes", uri.path());
    ApiError::of(Code::NotFound, message, None).into_response()
}
