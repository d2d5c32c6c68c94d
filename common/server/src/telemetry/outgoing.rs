//! Traces of calls to other members.

use crate::net::link::{AddressError, Connect, Link, LinkError};
use crate::telemetry::incoming::{CallBody, code};
use crate::telemetry::methods::MethodTable;
use crate::telemetry::server_kind::ServerKind;
use crate::telemetry::trace::Tracing;
use futures::future::BoxFuture;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::body::Body;
use tower::Service;

/// Adds traces to the connections of another [`Connect`].
#[derive(Debug)]
pub(crate) struct TracingConnect {
    pub(crate) inner: Arc<dyn Connect>,
    pub(crate) server: ServerKind,
    pub(crate) tracing: Tracing,
    pub(crate) methods: Arc<MethodTable>,
}

impl Connect for TracingConnect {
    fn connect(&self, address: &str) -> Result<Link, AddressError> {
        let link = self.inner.connect(address)?;
        let tracing = self.tracing.clone();
        let methods = Arc::clone(&self.methods);
        Ok(Link::new(TracedLink { link, server: self.server, tracing, methods }))
    }

    fn connect_anonymously(&self, address: &str, has_tls: bool) -> Result<Link, AddressError> {
        self.inner.connect_anonymously(address, has_tls)
    }
}

#[derive(Clone, Debug)]
struct TracedLink {
    link: Link,
    server: ServerKind,
    tracing: Tracing,
    methods: Arc<MethodTable>,
}

impl Service<http::Request<Body>> for TracedLink {
    type Response = http::Response<Body>;
    type Error = LinkError;
    type Future = BoxFuture<'static, Result<http::Response<Body>, LinkError>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), LinkError>> {
        self.link.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let method = self.methods.of(request.uri().path());
        let span = self.tracing.outgoing(request.headers_mut(), &method.name, self.server);
        let reply = self.link.call(request);
        let Some(mut span) = span else { return reply };
        Box::pin(async move {
            let reply = reply.await?;
            if let Some(code) = code(reply.headers()) {
                span.ends_with(code);
                return Ok(reply);
            }
            Ok(reply.map(|body| Body::new(CallBody::new(body, None, Some(span)))))
        })
    }
}
