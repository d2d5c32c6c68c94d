//! Distributed traces.
//!
//! There is no global state: each server is given a [`Tracing`]. Trace contexts are passed on even without a collector, so that a
//! trace does not end at such a member. There are no spans for single events or messages between actors.

use crate::http_error::code_name;
use crate::telemetry::server_kind::ServerKind;
use http::HeaderMap;
use opentelemetry::propagation::TextMapPropagator as _;
use opentelemetry::trace::{
    FutureExt as _, SpanBuilder, SpanKind, Status, TraceContextExt as _, Tracer as _,
};
use opentelemetry::{Context, KeyValue};
use opentelemetry_http::{HeaderExtractor, HeaderInjector};
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::SdkTracer;
use std::borrow::Cow;
use std::future::Future;
use std::pin::Pin;
use tonic::Code;

const TRACEPARENT: &str = "traceparent";

/// Creates spans if a collector is configured. Cheap to clone. The default value creates none.
#[derive(Clone, Debug, Default)]
pub struct Tracing {
    tracer: Option<SdkTracer>,
}

/// Returns whether a request is a periodic one of machines. Such requests start no trace.
fn is_routine(name: &str) -> bool {
    name.starts_with("Health/")
        || matches!(
            name,
            "Cluster/Status" | "Cluster/WatchChanges" | "Cluster/ApplyEach" | "Cluster/CompareCoverage"
        )
        || matches!(name, "/metrics" | "/healthz" | "/readyz")
}

impl Tracing {
    pub(crate) fn new(tracer: SdkTracer) -> Self {
        Self { tracer: Some(tracer) }
    }

    /// Starts the span of an incoming request, which ends when it is dropped. `None` if the request belongs to no trace and
    /// starts none.
    pub(crate) fn incoming(&self, headers: &HeaderMap, name: &str, server: ServerKind) -> Option<CallSpan> {
        let is_traced = headers.contains_key(TRACEPARENT);
        if !is_traced && (self.tracer.is_none() || is_routine(name)) {
            return None;
        }
        let none = Context::new();
        let parent = TraceContextPropagator::new().extract_with_context(&none, &HeaderExtractor(headers));
        match &self.tracer {
            None => parent.has_active_span().then(|| CallSpan::passed_on(parent)),
            Some(tracer) => Some(CallSpan::begin(tracer, name, SpanKind::Server, server, &parent)),
        }
    }

    /// Starts the span of an outgoing request, which ends when it is dropped, and adds the context of the current trace to the
    /// headers.
    pub(crate) fn outgoing(
        &self,
        headers: &mut HeaderMap,
        name: &str,
        server: ServerKind,
    ) -> Option<CallSpan> {
        let parent = Context::current();
        let is_traced = parent.has_active_span();
        let span = match &self.tracer {
            Some(tracer) if is_traced || !is_routine(name) => {
                Some(CallSpan::begin(tracer, name, SpanKind::Client, server, &parent))
            }
            Some(_) | None => is_traced.then(|| CallSpan::passed_on(parent)),
        };
        if let Some(span) = &span {
            TraceContextPropagator::new().inject_context(&span.context, &mut HeaderInjector(headers));
        }
        span
    }
}

/// Open span, or the context of a trace that is only passed on.
#[derive(Debug)]
pub(crate) struct CallSpan {
    context: Context,
    /// The span was created here, and ends here.
    is_own: bool,
    outcome: Option<Outcome>,
}

#[derive(Clone, Copy, Debug)]
enum Outcome {
    Call(Code),
    Request(u16),
}

impl CallSpan {
    fn passed_on(context: Context) -> Self {
        Self { context, is_own: false, outcome: None }
    }

    fn begin(tracer: &SdkTracer, name: &str, kind: SpanKind, server: ServerKind, parent: &Context) -> Self {
        let attributes = [KeyValue::new("tidemark.server", server.name())];
        let builder = SpanBuilder::from_name(Cow::Owned(name.to_owned()));
        let builder = builder.with_kind(kind).with_attributes(attributes);
        let span = tracer.build_with_context(builder, parent);
        Self { context: parent.with_span(span), is_own: true, outcome: None }
    }

    /// Runs a future within the span, so that its outgoing requests belong to the trace.
    pub(crate) fn around<F: Future>(&self, future: F) -> impl Future<Output = F::Output> + use<F> {
        future.with_context(self.context.clone())
    }

    pub(crate) fn ends_with(&mut self, code: Code) {
        self.outcome = Some(Outcome::Call(code));
    }

    pub(crate) fn ends_with_status(&mut self, status: u16) {
        self.outcome = Some(Outcome::Request(status));
    }
}

impl Drop for CallSpan {
    fn drop(&mut self) {
        if !self.is_own {
            return;
        }
        let span = self.context.span();
        match self.outcome.unwrap_or(Outcome::Call(Code::Cancelled)) {
            Outcome::Call(code) => {
                span.set_attribute(KeyValue::new("rpc.grpc.status_code", i64::from(code as i32)));
                if code != Code::Ok {
                    span.set_status(Status::error(code_name(code)));
                }
            }
            Outcome::Request(status) => {
                span.set_attribute(KeyValue::new("http.response.status_code", i64::from(status)));
                if status >= 500 {
                    span.set_status(Status::error(status.to_string()));
                }
            }
        }
        span.end();
    }
}

/// Target of the spans inside of a member. The program exports them with the spans of requests. They are not part of the log.
pub const SPAN_TARGET: &str = "tidemark::trace";

/// Returns the span that `make` creates, or none if the current trace is not collected.
pub fn span_if_sampled(make: impl FnOnce() -> tracing::Span) -> tracing::Span {
    let is_sampled =
        |context: &Context| context.has_active_span() && context.span().span_context().is_sampled();
    if Context::map_current(is_sampled) { make() } else { tracing::Span::none() }
}

/// Context of the current trace, to continue it in another task. Costs next to nothing without a trace.
#[derive(Clone, Debug, Default)]
pub struct TraceContext(Option<Context>);

impl TraceContext {
    /// Returns the context of the current task.
    pub fn current() -> Self {
        Self(Context::map_current(|context| context.has_active_span().then(|| context.clone())))
    }

    /// Returns whether the trace is collected.
    pub fn is_sampled(&self) -> bool {
        self.0.as_ref().is_some_and(|context| context.span().span_context().is_sampled())
    }

    /// Runs a future in this context.
    pub fn attach<'a, T>(
        &self,
        future: impl Future<Output = T> + Send + 'a,
    ) -> Pin<Box<dyn Future<Output = T> + Send + 'a>> {
        match &self.0 {
            None => Box::pin(future),
            Some(context) => Box::pin(future.with_context(context.clone())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use opentelemetry::trace::TracerProvider as _;
    use opentelemetry_sdk::trace::{InMemorySpanExporter, SdkTracerProvider};

    const PARENT: &str = "00-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01";

    fn headers(value: &str) -> HeaderMap {
        [(http::HeaderName::from_static(TRACEPARENT), value.parse().unwrap())].into_iter().collect()
    }

    #[tokio::test]
    async fn a_trace_context_is_passed_on_without_a_collector() {
        let tracing = Tracing::default();
        let mut out = HeaderMap::new();
        let span = tracing.incoming(&headers(PARENT), "Cluster/QueryPartial", ServerKind::node).unwrap();
        span.around(async { _ = tracing.outgoing(&mut out, "Cluster/Apply", ServerKind::node) }).await;
        assert_eq!(out[TRACEPARENT], PARENT);
        for bad in ["", "00-0-0-01", "nonsense", "ff-0af7651916cd43dd8448eb211c80319c-b7ad6b7169203331-01"] {
            assert!(tracing.incoming(&headers(bad), "Cluster/Apply", ServerKind::node).is_none(), "{bad}");
        }
        let mut out = HeaderMap::new();
        assert!(tracing.outgoing(&mut out, "Cluster/Apply", ServerKind::node).is_none() && out.is_empty());
        assert!(!TraceContext::current().is_sampled());
    }

    #[tokio::test]
    async fn spans_have_parents_and_periodic_requests_start_no_trace() {
        let exporter = InMemorySpanExporter::default();
        let provider = SdkTracerProvider::builder().with_simple_exporter(exporter.clone()).build();
        let tracing = Tracing::new(provider.tracer("test"));
        assert!(tracing.incoming(&HeaderMap::new(), "/metrics", ServerKind::node).is_none());
        let mut out = HeaderMap::new();
        {
            let mut span = tracing.incoming(&headers(PARENT), "/v1/query", ServerKind::coordinator).unwrap();
            span.around(async {
                let here = TraceContext::current();
                assert!(here.is_sampled());
                here.attach(async {
                    tracing
                        .outgoing(&mut out, "Cluster/QueryPartial", ServerKind::coordinator)
                        .unwrap()
                        .ends_with(Code::Ok)
                })
                .await;
            })
            .await;
            span.ends_with_status(200);
        }
        let spans = exporter.get_finished_spans().unwrap();
        let [client, server] = &spans[..] else { panic!("{spans:?}") };
        assert_eq!((client.name.as_ref(), server.name.as_ref()), ("Cluster/QueryPartial", "/v1/query"));
        assert_eq!(server.parent_span_id.to_string(), "b7ad6b7169203331");
        assert_eq!(client.parent_span_id, server.span_context.span_id());
        let passed_on = out[TRACEPARENT].to_str().unwrap();
        assert!(passed_on.contains("0af7651916cd43dd8448eb211c80319c"), "{passed_on}");
        assert!(passed_on.contains(&client.span_context.span_id().to_string()), "{passed_on}");
    }
}
