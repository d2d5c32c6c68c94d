//! Metrics and spans of a route whose requests pass no layer.
//!
//! Invariant: a request counts in the same series as in the layer (`incoming`), and no series exists before its first request.

use crate::metrics::{Counter, Histogram};
use crate::telemetry::incoming::InstrumentedServer;
use axum::extract::Request;
use axum::response::Response;
use http::StatusCode;
use std::sync::OnceLock;
use tokio::time::Instant;

/// Telemetry of a [`Shortcut`](crate::net::listener::Shortcut).
#[derive(Debug)]
pub struct RouteTelemetry {
    pub(super) server: InstrumentedServer,
    pub(super) route: &'static str,
    /// Status of nearly all responses beside 200. The series of both are looked up once.
    pub(super) usual: StatusCode,
    pub(super) usual_series: [OnceLock<(Histogram, Counter)>; 2],
}

impl RouteTelemetry {
    /// Runs the handler of a request, and counts its response. The request is boxed, because each nested future has a copy of its arguments.
    pub async fn observe<F>(&self, request: Box<Request>, handler: impl FnOnce(Box<Request>) -> F) -> Response
    where
        F: Future<Output = Response>,
    {
        let InstrumentedServer { kind, requests, tracing, .. } = &self.server;
        let began = Instant::now();
        let response = match tracing.incoming(request.headers(), self.route, *kind) {
            None => handler(request).await,
            Some(mut span) => {
                let response = Box::pin(span.around(handler(request))).await;
                span.ends_with_status(response.status().as_u16());
                response
            }
        };
        let status = response.status().as_u16();
        if let Some(at) = [self.usual, StatusCode::OK].iter().position(|&usual| status == usual) {
            let (seconds, count) =
                self.usual_series[at].get_or_init(|| requests.series(*kind, self.route, status));
            seconds.observe(began.elapsed());
            count.inc();
        } else {
            requests.answered(*kind, self.route, status, began);
        }
        response
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::telemetry::{ServerKind, Telemetry};
    use axum::response::IntoResponse as _;

    #[tokio::test]
    async fn each_response_counts_under_its_status() {
        let telemetry = Telemetry::default();
        let route = telemetry.route(ServerKind::edge, "/e", StatusCode::NO_CONTENT);
        for status in [StatusCode::FORBIDDEN, StatusCode::OK, StatusCode::NO_CONTENT, StatusCode::NO_CONTENT]
        {
            route.observe(Box::default(), |_| async move { status.into_response() }).await;
        }
        let counts =
            [204, 200, 403].map(|status| telemetry.requests.series(ServerKind::edge, "/e", status).1.get());
        assert_eq!(counts, [2, 1, 1]);
    }
}
