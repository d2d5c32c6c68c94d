//! Plain HTTP pages of a node, on its gRPC port.
//!
//! A node is ready if its journal is counted, it has joined and is not leaving, and its shards are up.

use crate::replication::routing::ShardRouting;
use crate::shard::ShardHandle;
use axum::Router;
use axum::body::Body;
use axum::extract::Path;
use axum::http::{HeaderMap, HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Response};
use axum::routing::any;
use parking_lot::Mutex;
use prometheus_client::registry::Registry;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use tidemark_model::cluster::member::MemberState;
use tidemark_server::access::{Access, Requirement};
use tidemark_server::routes::{Content, Route, Routes};
use tokio::sync::watch;
use tokio_util::sync::CancellationToken;
use tonic::Status;

/// Response to requests for a coordinator.
const WRONG_MEMBER: &str = "this is the port of a node: ask a coordinator, which has port 8100 by default";

pub(crate) struct Pages {
    pub(crate) registry: Arc<Mutex<Registry>>,
    pub(crate) shards: Vec<ShardHandle>,
    /// True once the shards have counted the journal.
    pub(crate) recovered: Arc<AtomicBool>,
    /// Cancelled when the node starts to drain.
    pub(crate) drain: CancellationToken,
    /// Has the member state of the node.
    pub(crate) routing: watch::Receiver<Arc<ShardRouting>>,
    pub(crate) duties: Arc<[String]>,
}

impl Pages {
    pub(crate) fn add_to(self, router: Router, access: &Access) -> Router {
        let Self { registry, shards, recovered, drain, routing, duties } = self;
        let has_duty = move |Path(name): Path<String>| async move {
            if duties.contains(&name) { StatusCode::NO_CONTENT } else { StatusCode::NOT_FOUND }
        };
        let pages = Routes::default()
            .route(
                Route::get("/duties/{name}", Requirement::Member, "Ask if the node is set up for an alert")
                    .reply(204, &[])
                    .reply(404, &[]),
                has_duty,
            )
            .route(
                Route::get("/readyz", Requirement::Open, "Readiness for events and queries")
                    .manual("observing.md#health-checks")
                    .reply(200, &[Content::TEXT])
                    .reply(503, &[Content::TEXT]),
                move || async move { readiness(&shards, &recovered, &drain, &routing) },
            )
            .with_standard_routes("Tidemark node", move || async move { metrics(&registry) }, "ok\n");
        let mut router = router.merge(pages.into_router(access, StatusCode::METHOD_NOT_ALLOWED));
        for (path, requirement) in [
            ("/", Requirement::Open),
            ("/start", Requirement::Open),
            ("/v1/{*route}", Requirement::AnyToken),
            ("/tidemark.v1.Analytics/{call}", Requirement::AnyToken),
        ] {
            router = router.merge(access.guard(requirement, Router::new().route(path, any(wrong_member))));
        }
        router
    }
}

/// Responds to requests that only coordinators answer, in the protocol of the caller.
async fn wrong_member(headers: HeaderMap) -> Response {
    let is_grpc = |value: &HeaderValue| value.as_bytes().starts_with(b"application/grpc");
    if headers.get(header::CONTENT_TYPE).is_some_and(is_grpc) {
        return Status::unimplemented(WRONG_MEMBER).into_http::<Body>();
    }
    let error = format!("{{\"code\":\"not_found\",\"message\":\"{WRONG_MEMBER}\",\"field\":null}}\n");
    (StatusCode::NOT_FOUND, [(header::CONTENT_TYPE, "application/json")], error).into_response()
}

fn metrics(registry: &Mutex<Registry>) -> Response {
    tidemark_server::metrics::page(&[&registry.lock()])
}

/// Returns the answer of `/readyz`. gRPC health reports the same.
pub(crate) fn readiness(
    shards: &[ShardHandle],
    recovered: &AtomicBool,
    drain: &CancellationToken,
    routing: &watch::Receiver<Arc<ShardRouting>>,
) -> (StatusCode, String) {
    let up = shards.iter().filter(|shard| shard.is_up()).count();
    // The token changes before the view does: a draining node is not ready from that moment on.
    let state = if drain.is_cancelled() { MemberState::Leaving } else { routing.borrow().state() };
    ready(recovered.load(Ordering::Relaxed), state, up, shards.len())
}

fn ready(is_recovered: bool, state: MemberState, up: usize, shards: usize) -> (StatusCode, String) {
    let not_yet = match state {
        MemberState::Leaving => Some("leaving".to_owned()),
        _ if !is_recovered => Some("counting the blocks of the journal".to_owned()),
        MemberState::Active if up < shards => {
            Some(format!("{} of {shards} shards are down; see the log", shards - up))
        }
        MemberState::Active => None,
        state => Some(state.name().to_owned()),
    };
    match not_yet {
        None => (StatusCode::OK, "ready\n".to_owned()),
        Some(why) => (StatusCode::SERVICE_UNAVAILABLE, format!("{why}\n")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_request_for_a_coordinator_gets_its_port_in_both_protocols() {
        let json = wrong_member(HeaderMap::new()).await;
        assert_eq!(json.status(), StatusCode::NOT_FOUND);
        let body = axum::body::to_bytes(json.into_body(), 1_000).await.unwrap();
        assert!(String::from_utf8_lossy(&body).contains("port 8100"));
        let grpc = [(header::CONTENT_TYPE, HeaderValue::from_static("application/grpc"))];
        let grpc = wrong_member(grpc.into_iter().collect()).await;
        assert_eq!(
            (grpc.status(), &grpc.headers()["grpc-status"]),
            (StatusCode::OK, &HeaderValue::from_static("12"))
        );
    }

    #[test]
    fn a_node_is_ready_once_its_journal_is_counted_it_has_joined_and_its_shards_are_up() {
        use MemberState::{Active, Joining, Leaving};
        for (is_recovered, state, up, says) in [
            (false, Joining, 4, "counting the blocks of the journal\n"),
            (false, Active, 4, "counting the blocks of the journal\n"),
            (true, Joining, 4, "joining\n"),
            (true, Active, 3, "1 of 4 shards are down; see the log\n"),
            (true, Leaving, 4, "leaving\n"),
            (false, Leaving, 0, "leaving\n"),
        ] {
            assert_eq!(ready(is_recovered, state, up, 4), (StatusCode::SERVICE_UNAVAILABLE, says.to_owned()));
        }
        assert_eq!(ready(true, Active, 4, 4), (StatusCode::OK, "ready\n".to_owned()));
    }
}
