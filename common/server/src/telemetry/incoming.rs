//! Layers that count incoming requests.

use crate::telemetry::methods::{MethodTable, OTHER};
use crate::telemetry::requests::{ActiveCall, CallMetrics, HttpMetrics};
use crate::telemetry::server_kind::ServerKind;
use crate::telemetry::trace::{CallSpan, Tracing};
use axum::body::Body;
use axum::extract::{MatchedPath, Request, State};
use axum::middleware::Next;
use axum::response::Response;
use bytes::Bytes;
use http::{HeaderMap, header};
use http_body::{Frame, SizeHint};
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::time::Instant;
use tonic::{Code, Status};

/// Server whose requests are counted, and its metrics and traces.
#[derive(Clone, Debug)]
pub(crate) struct InstrumentedServer {
    pub(crate) kind: ServerKind,
    pub(crate) calls: Arc<CallMetrics>,
    pub(crate) requests: Arc<HttpMetrics>,
    pub(crate) methods: Arc<MethodTable>,
    pub(crate) tracing: Tracing,
}

/// Layer around gRPC services.
pub(crate) async fn grpc(State(server): State<InstrumentedServer>, request: Request, next: Next) -> Response {
    let method = server.methods.of(request.uri().path());
    let mut span = server.tracing.incoming(request.headers(), &method.name, server.kind);
    let mut call = server.calls.call(server.kind, method);
    let response = match &span {
        None => next.run(request).await,
        Some(span) => span.around(next.run(request)).await,
    };
    // A call that fails at once has its status in the headers, and no body.
    if let Some(code) = code(response.headers()) {
        call.ends_with(code);
        if let Some(span) = &mut span {
            span.ends_with(code);
        }
        return response;
    }
    response.map(|body| Body::new(CallBody::new(body, Some(call), span)))
}

/// Layer around all routes. It ignores gRPC and gRPC-Web calls.
pub(crate) async fn http(State(server): State<InstrumentedServer>, request: Request, next: Next) -> Response {
    let content_type = request.headers().get(header::CONTENT_TYPE);
    if content_type.is_some_and(|value| value.as_bytes().starts_with(b"application/grpc")) {
        return next.run(request).await;
    }
    let route = request.extensions().get::<MatchedPath>().cloned();
    // Other requests to a gRPC path count as unknown.
    let route = route.as_ref().map(MatchedPath::as_str).filter(|route| !is_grpc_path(route));
    let route = route.unwrap_or(OTHER);
    let span = server.tracing.incoming(request.headers(), route, server.kind);
    let began = Instant::now();
    let response = match &span {
        None => next.run(request).await,
        Some(span) => span.around(next.run(request)).await,
    };
    let status = response.status().as_u16();
    if let Some(mut span) = span {
        span.ends_with_status(status);
    }
    server.requests.answered(server.kind, route, status, began);
    response
}

fn is_grpc_path(route: &str) -> bool {
    route.starts_with("/tidemark.v1.") || route.starts_with("/grpc.")
}

/// Returns the status of a call, if these headers or trailers contain it.
pub(crate) fn code(headers: &HeaderMap) -> Option<Code> {
    headers.get(Status::GRPC_STATUS).map(|code| Code::from_bytes(code.as_bytes()))
}

/// Body of the response to a call. Its trailers contain the status.
pub(crate) struct CallBody<B> {
    body: B,
    /// Dropped with the last frame, because the call is over even if the body is kept.
    call: Option<ActiveCall>,
    span: Option<CallSpan>,
}

impl<B> CallBody<B> {
    pub(crate) fn new(body: B, call: Option<ActiveCall>, span: Option<CallSpan>) -> Self {
        Self { body, call, span }
    }

    fn ends_with(&mut self, code: Code) {
        if let Some(mut call) = self.call.take() {
            call.ends_with(code);
        }
        if let Some(mut span) = self.span.take() {
            span.ends_with(code);
        }
    }
}

impl<B: http_body::Body<Data = Bytes> + Unpin> http_body::Body for CallBody<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let polled = Pin::new(&mut self.body).poll_frame(context);
        match &polled {
            Poll::Pending => {}
            Poll::Ready(Some(Ok(frame))) => {
                if let Some(trailers) = frame.trailers_ref() {
                    self.ends_with(code(trailers).unwrap_or(Code::Unknown));
                }
            }
            Poll::Ready(Some(Err(_))) => self.ends_with(Code::Unknown),
            Poll::Ready(None) => self.ends_with(Code::Ok),
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
