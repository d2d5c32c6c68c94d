//! Limit on connections with open streams.
//!
//! Owns: refusing calls that would stay open on further connections, so that there is always a permit for short requests.
//! Does not own: the list of such calls (`routes`), the permits (`table`).

use super::body::HeldBody;
use super::table::{Activity, OpenStream, TooManyStreams};
use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::middleware::{Next, from_fn};
use axum::response::Response;
use std::sync::Arc;
use tonic::Status;

/// The connection that a request came over, in the request's extensions.
#[derive(Clone, Debug)]
pub struct RequestConnection(pub(super) Arc<Activity>);

impl RequestConnection {
    /// Reserves a permit for a response that stays open. Streams of one connection share a permit.
    ///
    /// # Errors
    /// If [`Limits::connections`](super::Limits::connections) others have open streams.
    pub fn open_stream(&self) -> Result<OpenStream, TooManyStreams> {
        self.0.open_stream()
    }
}

/// Refuses the gRPC calls of a router once too many connections have open streams.
pub fn limit_streams(router: Router) -> Router {
    router.route_layer(from_fn(limit))
}

async fn limit(request: Request, next: Next) -> Response {
    let Some(connection) = request.extensions().get::<RequestConnection>() else {
        return next.run(request).await;
    };
    match connection.open_stream() {
        Ok(stream) => next.run(request).await.map(|body| Body::new(HeldBody::new(body, stream))),
        Err(refused) => Status::resource_exhausted(refused.to_string()).into_http(),
    }
}
