//! Table of gRPC services.
//!
//! Invariant: a client reaches only the calls that are declared. Any other one is `UNIMPLEMENTED`, even if the service has it.

use super::upload::limit_messages;
use crate::access::{Access, Requirement};
use crate::net::listener::limit_streams;
use crate::work::budget::Budget;
use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::middleware::map_request_with_state;
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use std::convert::Infallible;
use tonic::Status;
use tonic::server::NamedService;
use tower::Service;

/// Smallest budget for incomplete messages. The share of a caller holds two of the largest.
const MIN_UPLOAD_BYTES: u64 = 64 << 20;

/// Method of a service, with its permission.
#[derive(Clone, Copy, Debug)]
pub struct Call {
    name: &'static str,
    requirement: Requirement,
    stays_open: bool,
}

impl Call {
    /// Declares a call that ends by itself, or whose handler limits the number of its streams.
    pub const fn new(name: &'static str, requirement: Requirement) -> Self {
        Self { name, requirement, stays_open: false }
    }

    /// Declares a call that stays open as long as its caller wants. It is refused once too many connections have such calls.
    pub const fn stream(name: &'static str, requirement: Requirement) -> Self {
        Self { name, requirement, stays_open: true }
    }
}

/// Services of a port.
#[must_use]
pub struct GrpcServices {
    access: Access,
    uploads: Budget,
    router: Router,
}

impl GrpcServices {
    /// Creates a table without services.
    pub fn new(access: &Access) -> Self {
        Self { access: access.clone(), uploads: Budget::new(MIN_UPLOAD_BYTES), router: Router::new() }
    }

    /// Raises the memory for incomplete messages to the services that are added afterwards.
    pub fn with_upload_bytes(self, bytes: u64) -> Self {
        Self { uploads: Budget::new(bytes.max(MIN_UPLOAD_BYTES)), ..self }
    }

    /// Adds these calls of a service.
    pub fn service<S>(mut self, service: S, calls: &[Call]) -> Self
    where
        S: Service<Request, Error = Infallible, Response: IntoResponse, Future: Send + 'static>,
        S: NamedService + Clone + Send + Sync + 'static,
    {
        for call in calls {
            let route = Router::new().route_service(&format!("/{}/{}", S::NAME, call.name), service.clone());
            let route = route.route_layer(map_request_with_state(self.uploads.clone(), limit_messages));
            self = self.guarded(call.requirement, if call.stays_open { limit_streams(route) } else { route });
        }
        self.guarded(Requirement::AnyToken, Router::new().route(&all_calls::<S>(), any(unimplemented)))
    }

    /// Adds all calls of a service, for members alone.
    pub fn service_for_members<S>(self, service: S) -> Self
    where
        S: Service<Request, Error = Infallible, Response: IntoResponse, Future: Send + 'static>,
        S: NamedService + Clone + Send + Sync + 'static,
    {
        self.guarded(Requirement::Member, Router::new().route_service(&all_calls::<S>(), service))
    }

    /// Returns a router that answers all other paths with `UNIMPLEMENTED`.
    pub fn into_router(self) -> Router {
        self.guarded(Requirement::AnyToken, Router::new().fallback(unimplemented)).router
    }

    fn guarded(self, requirement: Requirement, routes: Router) -> Self {
        Self { router: self.router.merge(self.access.guard(requirement, routes)), ..self }
    }
}

fn all_calls<S: NamedService>() -> String {
    format!("/{}/{{*rest}}", S::NAME)
}

async fn unimplemented() -> Response {
    Status::unimplemented("").into_http::<Body>()
}
