//! Calls between a coordinator and the node in its own process.
//!
//! They pass the same routes as any call, with their access rules, budgets and metrics, but need neither HTTP/2 nor a socket.
//! The handler runs in the task of its caller.

use super::call_limits::parse_timeout;
use crate::net::link::{AddressError, Connect, Link, LinkError};
use crate::net::maybe_tls_stream::PeerInfo;
use axum::Router;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;
use tokio_util::sync::CancellationToken;
use tonic::body::Body;
use tower::ServiceExt as _;

/// Returns a link that calls these routes as a member, and fails once `closed` is cancelled.
pub fn link(routes: Router, closed: CancellationToken) -> Link {
    Link::new(tower::service_fn(move |mut request: http::Request<Body>| {
        request
            .extensions_mut()
            .insert(PeerInfo { address: (Ipv4Addr::LOCALHOST, 0).into(), is_member: true });
        let timeout =
            request.headers().get("grpc-timeout").and_then(|text| parse_timeout(text.to_str().ok()?));
        let response = (!closed.is_cancelled()).then(|| routes.clone().oneshot(request));
        async move {
            let response =
                response.ok_or_else(|| LinkError::new(tonic::Status::unavailable("the node has stopped")))?;
            let response = tokio::time::timeout(timeout.unwrap_or(Duration::MAX), response).await;
            let Ok(response) = response.map_err(|_| LinkError::new(tonic::TimeoutExpired(())))?;
            Ok(response.map(Body::new))
        }
    }))
}

/// Opens connections, except to the member in this process.
#[derive(Debug)]
pub struct WithOwnMember {
    /// Address under which the cluster knows that member.
    pub address: String,
    /// [`link`] to it.
    pub link: Link,
    /// Connections to all others.
    pub others: Arc<dyn Connect>,
}

impl Connect for WithOwnMember {
    fn connect(&self, address: &str) -> Result<Link, AddressError> {
        if address == self.address { Ok(self.link.clone()) } else { self.others.connect(address) }
    }

    fn connect_anonymously(&self, address: &str, has_tls: bool) -> Result<Link, AddressError> {
        self.others.connect_anonymously(address, has_tls)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::Extension;
    use http::StatusCode;

    #[tokio::test]
    async fn a_link_calls_as_a_member_until_it_is_closed() {
        let handler = async |Extension(peer): Extension<PeerInfo>| {
            if peer.is_member { StatusCode::OK } else { StatusCode::FORBIDDEN }
        };
        let closed = CancellationToken::new();
        let link = link(Router::new().fallback(handler), closed.clone());
        let response = link.clone().oneshot(http::Request::default()).await.unwrap();
        assert_eq!(response.status(), StatusCode::OK);
        closed.cancel();
        assert!(link.oneshot(http::Request::default()).await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn a_call_ends_at_its_timeout() {
        let link = link(Router::new().fallback(std::future::pending::<()>), CancellationToken::new());
        let request = http::Request::builder().header("grpc-timeout", "5S").body(Body::empty()).unwrap();
        let started = tokio::time::Instant::now();
        assert!(link.oneshot(request).await.is_err());
        assert_eq!(started.elapsed().as_secs(), 5);
    }
}
