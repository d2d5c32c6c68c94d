use super::*;
use crate::access::keyring::Keyring;
use crate::access::metrics::AccessMetrics;
use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use http::StatusCode;
use std::convert::Infallible;
use std::future::{Ready, ready};
use std::task::{Context, Poll};
use tidemark_model::data::time::{Clock, EventTime};
use tower::ServiceExt as _;

struct Now;

impl Clock for Now {
    fn now(&self) -> EventTime {
        EventTime::EPOCH
    }
}

/// Service that accepts every call.
#[derive(Clone)]
struct Accepting;

impl tonic::server::NamedService for Accepting {
    const NAME: &str = "Service";
}

impl tower::Service<Request> for Accepting {
    type Response = StatusCode;
    type Error = Infallible;
    type Future = Ready<Result<StatusCode, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, _: Request) -> Self::Future {
        ready(Ok(StatusCode::ACCEPTED))
    }
}

async fn send(router: &Router, method: &str, path: &str) -> Response {
    let request = Request::builder().method(method).uri(path).body(Body::empty()).unwrap();
    router.clone().oneshot(request).await.unwrap()
}

#[tokio::test]
async fn no_http_method_bypasses_the_permission_of_its_route() {
    let tokens = tempfile::NamedTempFile::new().unwrap();
    let keyring = Keyring::open(tokens.path(), Arc::new(Now)).unwrap();
    let access = Access::with_tokens(keyring, Arc::new(Now), AccessMetrics::default(), None);
    let router = Routes::default()
        .route(Route::get("/mixed", Requirement::AnyToken, ""), || async {})
        .route(Route::delete("/mixed", Requirement::Open, ""), || async {})
        .into_router(&access, || async {})
        .merge(GrpcServices::new(&access).service_for_members(Accepting).into_router());
    for method in ["OPTIONS", "HEAD", "GET", "POST", "CONNECT", "ANYTHING"] {
        for path in ["/mixed", "/mixed/", "/Service/Call", "/Other/Call"] {
            assert_eq!(send(&router, method, path).await.status(), 401, "{method} {path}");
        }
    }
    assert_eq!(send(&router, "DELETE", "/mixed").await.status(), 200);
}

#[tokio::test]
async fn a_call_without_a_declaration_is_refused_even_without_tokens() {
    let calls = [Call::new("Declared", Requirement::AnyToken)];
    let router = GrpcServices::new(&Access::OPEN).service(Accepting, &calls).into_router();
    assert_eq!(send(&router, "POST", "/Service/Declared").await.status(), 202);
    assert_eq!(send(&router, "POST", "/Service/Forgotten").await.headers()["grpc-status"], "12");
}
