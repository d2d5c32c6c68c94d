//! Metrics and traces that every server has.
//!
//! No metric is per event, site or URL. A request counts once, however many events it contains. Labels come from lists that are fixed when
//! the process starts.

mod incoming;
mod methods;
pub mod otlp;
mod outgoing;
pub mod process;
mod requests;
mod route;
mod server_kind;
pub mod standard_services;
pub mod trace;

pub use requests::{CallMetrics, HttpMetrics};
pub use route::RouteTelemetry;
pub use server_kind::ServerKind;

use crate::metrics::Raised;
use crate::net::link::Connect;
use axum::Router;
use axum::middleware;
use http::StatusCode;
use incoming::InstrumentedServer;
use methods::MethodTable;
use outgoing::TracingConnect;
use prometheus_client::registry::Registry;
use std::sync::{Arc, OnceLock};
use trace::Tracing;

/// Metrics and traces of a process's servers. Cheap to clone. The default value exports nothing.
#[derive(Clone, Debug)]
pub struct Telemetry {
    calls: Arc<CallMetrics>,
    requests: Arc<HttpMetrics>,
    methods: Arc<MethodTable>,
    tracing: Tracing,
}

impl Default for Telemetry {
    fn default() -> Self {
        Self::new(&mut Registry::default(), "")
    }
}

impl Telemetry {
    /// Registers the metrics, including those of the process. To be called once per registry. `version` is that of the program.
    pub fn new(registry: &mut Registry, version: &str) -> Self {
        process::register(registry, version);
        Self {
            calls: Arc::new(CallMetrics::register(registry).of([])),
            requests: Arc::new(HttpMetrics::register(registry).of([])),
            methods: Arc::default(),
            tracing: Tracing::default(),
        }
    }

    /// Adds spans.
    #[must_use]
    pub fn traced(self, tracing: Tracing) -> Self {
        Self { tracing, ..self }
    }

    /// Wraps `inner` so that its calls continue the trace of their caller.
    pub fn connect(&self, server: ServerKind, inner: Arc<dyn Connect>) -> Arc<dyn Connect> {
        let tracing = self.tracing.clone();
        let methods = Arc::clone(&self.methods);
        Arc::new(TracingConnect { inner, server, tracing, methods })
    }

    /// Counts the calls of the gRPC services in `router`. To be the innermost layer, inside the one that translates gRPC-Web.
    pub fn grpc(&self, server: ServerKind, router: Router) -> Router {
        router.layer(middleware::from_fn_with_state(self.instrumented(server), incoming::grpc))
    }

    /// Counts the requests of all other routes in `router`. To be the outermost layer. It ignores gRPC calls.
    pub fn http(&self, server: ServerKind, router: Router) -> Router {
        router.layer(middleware::from_fn_with_state(self.instrumented(server), incoming::http))
    }

    /// Counts the requests of a route that bypass the router. Responses with the `usual` status cost least.
    pub fn route(&self, server: ServerKind, route: &'static str, usual: StatusCode) -> RouteTelemetry {
        RouteTelemetry {
            server: self.instrumented(server),
            route,
            usual,
            usual_series: [OnceLock::new(), OnceLock::new()],
        }
    }

    /// Counts an accepted connection as open until the value is dropped.
    pub fn connection(&self, server: ServerKind) -> Raised {
        self.calls.connections_accepted.with([server.name()]).inc();
        self.calls.connections_open.with([server.name()]).raise()
    }

    fn instrumented(&self, kind: ServerKind) -> InstrumentedServer {
        InstrumentedServer {
            kind,
            calls: Arc::clone(&self.calls),
            requests: Arc::clone(&self.requests),
            methods: Arc::clone(&self.methods),
            tracing: self.tracing.clone(),
        }
    }
}
