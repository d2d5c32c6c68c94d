//! Responses to requests that match no route.

use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use tidemark_proto::v1::Cause;
use tidemark_server::http_error::ApiError;
use tonic::{Code, Status};

const NODE_SERVICES: [&str; 2] = ["/tidemark.v1.Ingest/", "/tidemark.v1.Admin/"];
const WRONG_MEMBER: &str = "; this is the port of a coordinator: call a node, which has port 7100 by default";

pub(super) async fn wrong_method(method: Method, uri: Uri) -> ApiError {
    let message = format!("{method} is not supported on {}: see GET /start for the routes", uri.path());
    ApiError::of(Code::Unimplemented, message, None).with_status(StatusCode::METHOD_NOT_ALLOWED)
}

/// Responds in the protocol of the caller, gRPC or JSON.
pub(super) async fn unknown_route(headers: HeaderMap, uri: Uri) -> Response {
    let is_grpc = |value: &HeaderValue| value.as_bytes().starts_with(b"application/grpc");
    if headers.get(CONTENT_TYPE).is_some_and(is_grpc) {
        let is_for_nodes = NODE_SERVICES.iter().any(|service| uri.path().starts_with(service));
        let remedy = if is_for_nodes { WRONG_MEMBER } else { "" };
        let status = Status::unimplemented(format!("no such method: {}{remedy}", uri.path()));
        return Cause::UnknownCall.attach_to(status).into_http::<Body>();
    }
    let message = format!("no such route: {}; see GET /start for the routes", uri.path());
    ApiError::of(Code::NotFound, message, None).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_call_for_nodes_names_their_port() {
        for (path, names_port) in [("/tidemark.v1.Ingest/SendRows", true), ("/other.Service/Call", false)] {
            let headers =
                HeaderMap::from_iter([(CONTENT_TYPE, HeaderValue::from_static("application/grpc"))]);
            let response = unknown_route(headers, Uri::from_static(path)).await;
            let status = Status::from_header_map(response.headers()).unwrap();
            assert!(status.message().starts_with("no such method"), "{status}");
            assert_eq!(status.message().contains("7100"), names_port, "{status}");
        }
    }
}
