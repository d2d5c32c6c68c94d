//! Tables of routes.
//!
//! Invariant: a handler enters a table only together with its permission. The router, the OpenAPI description and all lists of routes are made
//! from the table.

mod call_limits;
mod grpc;
pub mod in_process;
mod openapi;
mod route;
mod shape;
pub mod upload;

pub use call_limits::{grpc_timeout, reserve_until_sent};
pub use grpc::{Call, GrpcServices};
pub use route::{Content, Route};
pub use shape::{Field, Shape};

use crate::access::{Access, Requirement};
use axum::handler::Handler;
use axum::routing::{MethodRouter, on};
use axum::{Extension, Json, Router};
use std::collections::BTreeSet;
use std::sync::Arc;

/// All HTTP routes of a server.
pub type RouteList = Arc<[Route]>;

/// HTTP routes with their handlers, which need the state `S`.
#[must_use]
pub struct Routes<S = ()>(Vec<Entry<S>>);

struct Entry<S> {
    route: Route,
    handler: MethodRouter<S>,
    lists_routes: bool,
}

impl<S> Default for Routes<S> {
    fn default() -> Self {
        Self(Vec::new())
    }
}

impl<S: Clone + Send + Sync + 'static> Routes<S> {
    /// Adds a route.
    pub fn route<T: 'static>(mut self, route: Route, handler: impl Handler<T, S>) -> Self {
        self.0.push(Entry { handler: on(route.filter, handler), route, lists_routes: false });
        self
    }

    /// Adds a route whose handler takes the [`RouteList`] as an [`Extension`].
    pub fn listing<T: 'static>(mut self, route: Route, handler: impl Handler<T, S>) -> Self {
        self.0.push(Entry { handler: on(route.filter, handler), route, lists_routes: true });
        self
    }

    /// Adds `/metrics`, `/healthz` and `/openapi.json`. `server` is the title of the description.
    pub fn with_standard_routes<T: 'static>(
        self,
        server: &'static str,
        metrics: impl Handler<T, S>,
        healthy: &'static str,
    ) -> Self {
        self.route(
            Route::get("/metrics", Requirement::ADMIN, "Metrics for Prometheus")
                .manual("metrics.md")
                .reply(200, &[Content::Media("application/openmetrics-text")]),
            metrics,
        )
        .route(
            Route::get("/healthz", Requirement::Open, "Health of this process")
                .manual("observing.md#health-checks")
                .reply(200, &[Content::TEXT]),
            move || async move { healthy },
        )
        .listing(
            Route::get("/openapi.json", Requirement::Open, "OpenAPI description of these routes")
                .reply(200, &[Content::Json(Shape::ANY_OBJECT)]),
            move |Extension(routes): Extension<RouteList>| async move { Json(openapi::describe(server, &routes)) },
        )
    }

    /// Adds the routes of another table.
    pub fn merge(mut self, other: Self) -> Self {
        self.0.extend(other.0);
        self
    }

    /// Gives the handlers their state.
    pub fn with_state(self, state: S) -> Routes {
        let mut entries = Vec::new();
        for Entry { route, handler, lists_routes } in self.0 {
            entries.push(Entry { route, handler: handler.with_state(state.clone()), lists_routes });
        }
        Routes(entries)
    }
}

impl Routes {
    /// Returns the path of each route.
    pub fn paths(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|entry| entry.route.path)
    }

    /// Returns a router that checks the permission of each route. `wrong_method` answers the other methods of a path, for callers with the
    /// permission of its first route.
    pub fn into_router<T: 'static>(self, access: &Access, wrong_method: impl Handler<T, ()>) -> Router {
        let list: RouteList = self.0.iter().map(|entry| entry.route.clone()).collect();
        let mut router = Router::new();
        let mut paths = BTreeSet::new();
        for Entry { route, mut handler, lists_routes } in self.0 {
            if lists_routes {
                handler = handler.layer(Extension(Arc::clone(&list)));
            }
            if paths.insert(route.path) {
                handler = handler.fallback(wrong_method.clone());
            }
            router = router.merge(access.guard(route.requirement, Router::new().route(route.path, handler)));
        }
        router
    }
}

#[cfg(test)]
mod tests;
