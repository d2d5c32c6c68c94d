//! Limit on connections with open streams.
//!
//! Beyond the limit, a call that would stay open is refused, so that there is always a permit for short requests.

use super::body::HeldBody;
use super::table::{Activity, OpenStream, TooManyStreams};
use crate::access::Caller;
use crate::work::budget::{Owner, Share};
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
    /// Reserves a permit for a response that stays open. Streams of one connection share the permit of the first one. The address plays no
    /// part, because many readers may come through one proxy.
    ///
    /// # Errors
    /// If the owner has its share of [`Limits::connections`](super::Limits::connections).
    pub fn open_stream(&self, owner: &Owner) -> Result<OpenStream, TooManyStreams> {
        self.0.open_stream(owner)
    }

    /// Checks that a permit is left, before the owner of a stream is known.
    ///
    /// # Errors
    /// If other connections have all permits.
    pub fn check_room(&self) -> Result<(), TooManyStreams> {
        self.0.check_room()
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
    let owner = match request.extensions().get::<Caller>() {
        Some(Caller::Token(grant)) => Owner::default().and("token", &grant.id.to_string(), Share::TOKEN),
        Some(Caller::Link(link)) => Owner::links(&link.site),
        // Watching the health needs no token.
        Some(Caller::Unauthenticated) | None => {
            Owner::default().and("strangers", "", Share::sixteenths(8).of_total())
        }
        Some(Caller::Anyone | Caller::Member) => Owner::default(),
    };
    match connection.open_stream(&owner) {
        Ok(stream) => next.run(request).await.map(|body| Body::new(HeldBody::new(body, stream))),
        Err(refused) => Status::resource_exhausted(refused.to_string()).into_http(),
    }
}
