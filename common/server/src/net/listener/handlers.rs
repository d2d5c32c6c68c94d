//! Handlers of a port: its router, and shortcuts past it.

use crate::net::maybe_tls_stream::PeerInfo;
use axum::Router;
use axum::body::Body;
use http::{Method, Request, Response};
use std::pin::Pin;

/// Response that a shortcut is working on.
pub type ShortcutFuture = Pin<Box<dyn Future<Output = Response<Body>> + Send>>;

/// Handler for the posts to one open path, for routes whose own work is as small as that of a router. No layer of the router sees these
/// requests, and they have no extensions.
pub struct Shortcut {
    /// Exact path.
    pub path: &'static str,
    /// Answers a post.
    pub handler: Box<dyn Fn(Request<Body>, PeerInfo) -> ShortcutFuture + Send + Sync>,
}

/// Handlers of all requests to a port.
pub struct Handlers {
    /// Answers the requests that no shortcut takes.
    pub router: Router,
    /// Few, because each post is compared with all of them.
    pub shortcuts: Vec<Shortcut>,
}

impl From<Router> for Handlers {
    fn from(router: Router) -> Self {
        Self { router, shortcuts: Vec::new() }
    }
}

impl Handlers {
    pub(super) fn shortcut<B>(&self, request: &Request<B>) -> Option<&Shortcut> {
        if request.method() != Method::POST {
            return None;
        }
        self.shortcuts.iter().find(|shortcut| shortcut.path == request.uri().path())
    }
}
