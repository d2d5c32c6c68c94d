//! Spans on their way to a collector that fails.
#![allow(clippy::unwrap_used, clippy::expect_used, reason = "tests")]

use axum::Router;
use axum::body::Body;
use axum::http::{Request, StatusCode};
use axum::routing::{get, post};
use parking_lot::Mutex;
use std::fmt::Debug;
use std::num::NonZeroUsize;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use tidemark_server::telemetry::otlp::{Otlp, OtlpConfig};
use tidemark_server::telemetry::{ServerKind, Telemetry};
use tower::ServiceExt as _;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};

/// The messages of all warnings, of whatever thread.
#[derive(Clone, Default)]
struct Warnings(Arc<Mutex<Vec<String>>>);

impl Subscriber for Warnings {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= tracing::Level::WARN
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn event(&self, event: &Event<'_>) {
        event.record(&mut self.clone());
    }

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

impl Visit for Warnings {
    fn record_debug(&mut self, field: &Field, value: &dyn Debug) {
        if field.name() == "message" {
            self.0.lock().push(format!("{value:?}"));
        }
    }
}

/// Makes a span, and exports it to a collector that refuses the first requests; returns how many there were.
async fn export(refused: usize, with: StatusCode) -> usize {
    let requests = Arc::new(AtomicUsize::new(0));
    let counted = Arc::clone(&requests);
    let take = move || async move {
        if counted.fetch_add(1, Ordering::Relaxed) < refused { with } else { StatusCode::OK }
    };
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let collector = Router::new().route("/v1/traces", post(take));
    let serving = tokio::spawn(async move { axum::serve(listener, collector).await });
    let (otlp, tracing) = Otlp::begin(OtlpConfig {
        endpoint,
        one_in: NonZeroUsize::MIN,
        service: "test".to_owned(),
        instance: "test".to_owned(),
        version: "test".to_owned(),
    })
    .unwrap();
    let routes = Router::new().route("/v1/query", get(|| async {}));
    let routes = Telemetry::default().traced(tracing).http(ServerKind::coordinator, routes);
    let request = Request::builder().uri("/v1/query").body(Body::empty()).unwrap();
    assert_eq!(routes.oneshot(request).await.unwrap().status(), StatusCode::OK);
    otlp.finish().await;
    serving.abort();
    requests.load(Ordering::Relaxed)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn spans_are_logged_as_dropped_only_after_all_retries() {
    let warnings = Warnings::default();
    tracing::subscriber::set_global_default(warnings.clone()).unwrap();
    assert_eq!(export(1, StatusCode::SERVICE_UNAVAILABLE).await, 2, "refused, then taken");
    assert_eq!(*warnings.0.lock(), [""; 0]);
    assert_eq!(export(1, StatusCode::BAD_REQUEST).await, 1, "not worth a retry");
    assert_eq!(*warnings.0.lock(), ["cannot export spans: they are dropped"]);
}
