//! Metrics of gRPC calls and HTTP requests.
//!
//! Owns: the metrics, and counting a request at its end, however it ends.
//! Does not own: observing requests (`incoming`), the list of methods (`methods`).

use crate::telemetry::methods::Method;
use crate::telemetry::server_kind::ServerKind;
use prometheus_client::encoding::EncodeLabelSet;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::{Registry, Unit};
use tokio::time::Instant;
use tonic::Code;

/// Upper bounds of the histogram buckets, in seconds.
const SECONDS: [f64; 12] = [0.001, 0.002, 0.005, 0.01, 0.02, 0.05, 0.1, 0.2, 0.5, 1.0, 2.0, 10.0];

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct CallLabels {
    server: ServerKind,
    method: String,
    code: &'static str,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct MethodLabels {
    server: ServerKind,
    method: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RequestLabels {
    server: ServerKind,
    route: String,
    status: u16,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct RouteLabels {
    server: ServerKind,
    route: String,
}

fn times() -> Histogram {
    Histogram::new(SECONDS)
}

type Times<L> = Family<L, Histogram, fn() -> Histogram>;

#[derive(Clone, Debug)]
pub(crate) struct RequestMetrics {
    calls: Family<CallLabels, Counter>,
    call_seconds: Times<MethodLabels>,
    open: Family<MethodLabels, Gauge>,
    requests: Family<RequestLabels, Counter>,
    request_seconds: Times<RouteLabels>,
}

impl Default for RequestMetrics {
    fn default() -> Self {
        Self {
            calls: Family::default(),
            call_seconds: Family::new_with_constructor(times),
            open: Family::default(),
            requests: Family::default(),
            request_seconds: Family::new_with_constructor(times),
        }
    }
}

impl RequestMetrics {
    pub(crate) fn register(&self, registry: &mut Registry) {
        let m = self;
        registry.register("grpc_calls", "Finished gRPC calls by method and status", m.calls.clone());
        registry.register_with_unit(
            "grpc_call",
            "Duration of unary gRPC calls",
            Unit::Seconds,
            m.call_seconds.clone(),
        );
        registry.register(
            "grpc_calls_open",
            "Open gRPC calls by method; a stream is one call",
            m.open.clone(),
        );
        registry.register("http_requests", "Answered HTTP requests by route and status", m.requests.clone());
        registry.register_with_unit(
            "http_request",
            "Time to the response headers of HTTP requests",
            Unit::Seconds,
            m.request_seconds.clone(),
        );
    }

    /// Counts a gRPC call as open until the result is dropped.
    pub(crate) fn call(&self, server: ServerKind, method: Method) -> ActiveCall {
        let labels = MethodLabels { server, method: method.name.to_string() };
        let open = self.open.get_or_create_owned(&labels);
        open.inc();
        ActiveCall {
            requests: self.clone(),
            labels,
            is_unary: method.is_unary,
            began: Instant::now(),
            open,
            code: Code::Cancelled,
        }
    }

    pub(crate) fn answered(&self, server: ServerKind, route: &str, status: u16, began: Instant) {
        let route = route.to_owned();
        let labels = RouteLabels { server, route: route.clone() };
        self.request_seconds.get_or_create(&labels).observe(began.elapsed().as_secs_f64());
        self.requests.get_or_create(&RequestLabels { server, route, status }).inc();
    }
}

/// Open call. When dropped, it counts with its last status, or as cancelled.
#[derive(Debug)]
pub(crate) struct ActiveCall {
    requests: RequestMetrics,
    labels: MethodLabels,
    is_unary: bool,
    began: Instant,
    open: Gauge,
    code: Code,
}

impl ActiveCall {
    pub(crate) fn ends_with(&mut self, code: Code) {
        self.code = code;
    }
}

impl Drop for ActiveCall {
    fn drop(&mut self) {
        self.open.dec();
        let MethodLabels { server, method } = self.labels.clone();
        if self.is_unary {
            let times = self.requests.call_seconds.get_or_create(&self.labels);
            times.observe(self.began.elapsed().as_secs_f64());
        }
        let labels = CallLabels { server, method, code: code_name(self.code) };
        self.requests.calls.get_or_create(&labels).inc();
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
