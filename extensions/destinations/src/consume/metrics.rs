//! Metrics of a consumer.

use super::Consumer;
use futures::future::BoxFuture;
use reqwest::StatusCode;
use std::num::NonZeroUsize;
use std::sync::Arc;
use tidemark_server::access::Access;
use tidemark_server::metrics::{self, Counter};
use tidemark_server::net::listener::{self, Limits};
use tidemark_server::net::tls::MemberTls;
use tidemark_server::routes::Routes;
use tokio::net::TcpListener;
use tokio_util::sync::CancellationToken;

const MAX_CONNECTIONS: NonZeroUsize = NonZeroUsize::new(64).unwrap();

tidemark_server::metrics! {
    /// Metrics of a consumer.
    pub(super) struct ConsumerMetrics { prefix: "tidemark_consume", from: "consumer", scope: [topic] }
    "Kafka" {
        /// Messages that were read.
        messages: Counter,
        /// Messages that the coordinator refused as a whole.
        messages_refused: Counter,
        /// Messages that the brokers deleted before they were read.
        messages_lost: Counter,
    }
}

impl Consumer {
    /// Serves `/metrics` and `/healthz` until `shutdown`.
    pub fn serve_metrics(
        &self,
        port: TcpListener,
        access: &Access,
        tls: Option<MemberTls>,
        shutdown: CancellationToken,
    ) -> BoxFuture<'static, ()> {
        let registry = Arc::clone(&self.registry);
        let router = Routes::default()
            .with_standard_routes(
                "Tidemark consumer",
                move || async move { metrics::page(&[&registry]) },
                "ok",
            )
            .into_router(access, StatusCode::METHOD_NOT_ALLOWED);
        listener::serve(port, router.into(), Limits::of(MAX_CONNECTIONS), tls, Box::new(|| None), shutdown)
    }
}
