//! Metrics of connections, gRPC calls and HTTP requests.

use crate::http_error::code_name;
use crate::metrics::{Counter, Family, Gauge, Histogram, Raised};
use crate::telemetry::methods::Method;
use crate::telemetry::server_kind::ServerKind;
use std::sync::Arc;
use tokio::time::Instant;
use tonic::Code;

crate::metrics! {
    /// Metrics of the connections and gRPC calls of members.
    pub struct CallMetrics { prefix: "tidemark", from: "members", scope: [] }
    "Calls and connections" {
        /// Accepted connections.
        connections_accepted: Family<Counter> [server],
        /// Open connections.
        connections_open: Family<Gauge> [server],
        /// Duration of calls with one message each way.
        grpc_call_seconds: Family<Histogram> [server, method],
        /// Finished calls; a stream is one call.
        grpc_calls: Family<Counter> [server, method, code],
        /// Calls in progress; a stream is one call.
        grpc_calls_open: Family<Gauge> [server, method],
    }
}

crate::metrics! {
    /// Metrics of HTTP requests.
    pub struct HttpMetrics { prefix: "tidemark", from: "all", scope: [] }
    "Calls and connections" {
        /// Time to the response's header.
        http_request_seconds: Family<Histogram> [server, route],
        /// Answered requests.
        http_requests: Family<Counter> [server, route, status],
    }
}

impl CallMetrics {
    /// Counts a gRPC call as open until the result is dropped.
    pub(crate) fn call(self: &Arc<Self>, server: ServerKind, method: Method) -> ActiveCall {
        let _open = self.grpc_calls_open.with([server.name(), &method.name]).raise();
        ActiveCall {
            metrics: Arc::clone(self),
            server,
            method,
            began: Instant::now(),
            code: Code::Cancelled,
            _open,
        }
    }
}

impl HttpMetrics {
    pub(crate) fn answered(&self, server: ServerKind, route: &str, status: u16, began: Instant) {
        let (seconds, count) = self.series(server, route, status);
        seconds.observe(began.elapsed());
        count.inc();
    }

    pub(crate) fn series(&self, server: ServerKind, route: &str, status: u16) -> (Histogram, Counter) {
        let seconds = self.http_request_seconds.with([server.name(), route]);
        (seconds, self.http_requests.with([server.name(), route, &status.to_string()]))
    }
}

/// Open call. When dropped, it counts with its last status, or as cancelled.
#[derive(Debug)]
pub(crate) struct ActiveCall {
    metrics: Arc<CallMetrics>,
    server: ServerKind,
    method: Method,
    began: Instant,
    code: Code,
    _open: Raised,
}

impl ActiveCall {
    pub(crate) fn ends_with(&mut self, code: Code) {
        self.code = code;
    }
}

impl Drop for ActiveCall {
    fn drop(&mut self) {
        let server = self.server.name();
        if self.method.is_unary {
            self.metrics.grpc_call_seconds.with([server, &self.method.name]).observe(self.began.elapsed());
        }
        self.metrics.grpc_calls.with([server, &self.method.name, code_name(self.code)]).inc();
    }
}
