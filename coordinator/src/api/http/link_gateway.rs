//! `/v1/shared/<secret>/...`: the dashboard and its few routes, for people with a shared link.
//!
//! The dashboard calls relative addresses, so each request has the secret without a cookie. Handlers get the path without the secret, and
//! metrics and traces name only the pattern. Pages of the origins that a link names may call its routes, too.

mod basis;

use super::app_state::AppState;
use super::pages;
use crate::admission::Reader;
use crate::cluster::shared_links::LinkRejection;
use axum::extract::{Request, State};
use axum::http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_ORIGIN, ACCESS_CONTROL_MAX_AGE, AUTHORIZATION,
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, COOKIE, ORIGIN, REFERRER_POLICY, REFRESH, RETRY_AFTER,
};
use axum::http::{HeaderValue, Method, StatusCode, Uri};
use axum::response::{Html, IntoResponse as _, Response};
use axum::routing::{any, get};
use axum::{Json, Router};
use serde_json::json;
use std::sync::Arc;
use std::time::Duration;
use tidemark_server::access::Caller;
use tidemark_server::access::caller::LinkGrant;
use tidemark_server::access::layer::grpc_refusal;
use tidemark_server::http_error::ApiError;
use tonic::{Code, Status};
use tower::ServiceExt as _;

/// Below `/v1`, because the path of a proxy may begin with any other name.
pub(super) const PREFIX: &str = "/v1/shared/";

const RETRY: Duration = Duration::from_secs(1);
const ENDED: &str = "the link has ended: ask for another one";

/// The handlers of these paths apply `query::link_scope`.
const SHARED_PATHS: [&str; 9] = [
    "/v1/query",
    "/v1/screen",
    "/v1/watch",
    "/v1/describe",
    "/tidemark.v1.Analytics/Query",
    "/tidemark.v1.Analytics/Subscribe",
    "/tidemark.v1.Analytics/Describe",
    "/tidemark.v1.Analytics/Sites",
    "/tidemark.v1.Screens/Ask",
];

#[derive(Clone)]
struct Gateway {
    routes: Router,
    app: Arc<AppState>,
}

/// Adds the routes of shared links.
pub(super) fn add_to(routes: Router, app: Arc<AppState>) -> Router {
    let link_routes = routes.clone().route(basis::PATH, get(basis::get).with_state(Arc::clone(&app)));
    routes.route(&format!("{PREFIX}{{*link}}"), any(serve).with_state(Gateway { routes: link_routes, app }))
}

async fn serve(State(gateway): State<Gateway>, mut request: Request) -> Response {
    let Some((secret, uri)) = split_secret(request.uri()) else {
        return refuse(&request, Code::InvalidArgument, "this is not a shared link: copy all of it");
    };
    // Scripts and styles are public, and browsers may cache them.
    if request.method() == Method::GET && uri.path().starts_with("/assets/") {
        return pages::file(uri, request.headers().clone()).await;
    }
    *request.uri_mut() = uri;
    let mut response = gateway.respond(&secret, request).await;
    let headers = response.headers_mut();
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    headers.insert("x-robots-tag", HeaderValue::from_static("noindex"));
    response
}

/// Returns the secret, and the address below it.
fn split_secret(uri: &Uri) -> Option<(String, Uri)> {
    let link = uri.path().strip_prefix(PREFIX)?;
    let (secret, path) = link.split_once('/').unwrap_or((link, ""));
    Some((secret.to_owned(), format!("/{path}?{}", uri.query().unwrap_or_default()).parse().ok()?))
}

impl Gateway {
    async fn respond(self, secret: &str, request: Request) -> Response {
        let link = self.app.shared_links.find(secret).await;
        let origin = request.headers().get(ORIGIN).filter(|origin| {
            link.as_ref().is_ok_and(|link| link.origins.iter().any(|named| is_origin(named, origin)))
        });
        let Some(origin) = origin.cloned() else { return self.route(link, request).await };
        let mut response =
            if request.method() == Method::OPTIONS { preflight() } else { self.route(link, request).await };
        // Without a header for credentials, browsers show the reply only to requests that had no session.
        response.headers_mut().insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        response
    }

    async fn route(self, link: Result<Arc<LinkGrant>, LinkRejection>, request: Request) -> Response {
        let is_read = matches!(*request.method(), Method::GET | Method::HEAD);
        match (request.uri().path(), link) {
            ("/", link) if is_read => page(link),
            (_, Err(LinkRejection::Ended)) => refuse(&request, Code::Unauthenticated, ENDED),
            (_, Err(LinkRejection::Unconfirmed)) => {
                refuse(&request, Code::Unavailable, "the link cannot be checked: retry later")
            }
            ("/session", Ok(link)) if is_read => session(&link),
            (basis::PATH, Ok(link)) if is_read && link.shows_basis => self.forward(link, request).await,
            ("/v1/goals", Ok(link)) if is_read && link.shows_goals => self.forward(link, request).await,
            (path, Ok(link)) if SHARED_PATHS.contains(&path) => self.forward(link, request).await,
            _ => refuse(&request, Code::PermissionDenied, "a shared link does not show this: sign in"),
        }
    }

    /// Holds a permit until the reply begins, or the link ends. A query also has a permit of its own, which lasts as long as its work.
    async fn forward(self, link: Arc<LinkGrant>, mut request: Request) -> Response {
        let caller = Caller::Link(Arc::clone(&link));
        // An `EventSource` never retries after a refusal, and subscriptions have their own limit.
        let permits = u64::from(request.uri().path() != "/v1/watch");
        let permit = self.app.link_permits.reserve(Reader::without_site(&caller).owner(), permits);
        if permit.is_err() {
            return refuse(&request, Code::ResourceExhausted, "shared links are busy: retry in a moment");
        }
        request.headers_mut().remove(AUTHORIZATION);
        request.headers_mut().remove(COOKIE);
        request.extensions_mut().insert(caller);
        let ended = refuse(&request, Code::Unauthenticated, ENDED);
        match link.ended.run_until_cancelled(self.routes.oneshot(request)).await {
            Some(response) => response.into_response(),
            None => ended,
        }
    }
}

/// Returns true if a link names this origin. `https://*.example.com` stands for all subdomains.
fn is_origin(named: &str, origin: &HeaderValue) -> bool {
    let Some((scheme, domain)) = named.split_once('*') else { return origin == named };
    origin.as_bytes().strip_prefix(scheme.as_bytes()).is_some_and(|host| host.ends_with(domain.as_bytes()))
}

/// Answers the request that a browser sends before it posts JSON, or resumes an `EventSource`.
fn preflight() -> Response {
    let headers =
        [(ACCESS_CONTROL_ALLOW_HEADERS, "content-type, last-event-id"), (ACCESS_CONTROL_MAX_AGE, "600")];
    (StatusCode::NO_CONTENT, headers).into_response()
}

fn refuse(request: &Request, code: Code, message: &str) -> Response {
    let retry_after = matches!(code, Code::Unavailable | Code::ResourceExhausted).then_some(RETRY);
    grpc_refusal(request.headers(), Status::new(code, message))
        .unwrap_or_else(|| ApiError::of(code, message, retry_after).into_response())
}

fn session(link: &LinkGrant) -> Response {
    let session = json!({
        "state": "shared", "site": link.site, "filters": link.filters, "goals": link.shows_goals, "basis": link.shows_basis,
    });
    Json(session).into_response()
}

fn page(link: Result<Arc<LinkGrant>, LinkRejection>) -> Response {
    match link {
        Ok(link) => pages::shared_index(&link.origins).unwrap_or_else(|| {
            notice(StatusCode::OK, "No dashboard here", "This Tidemark was built without its dashboard.")
        }),
        Err(LinkRejection::Ended) => {
            let text =
                "It has expired, was revoked, or is incomplete. Ask the person who shared it for a new one.";
            notice(StatusCode::NOT_FOUND, "This link has ended", text)
        }
        Err(LinkRejection::Unconfirmed) => {
            let text = "Tidemark cannot check this link at the moment. This page tries again by itself.";
            (
                [(REFRESH, "10"), (RETRY_AFTER, "10")],
                notice(StatusCode::SERVICE_UNAVAILABLE, "Not available right now", text),
            )
                .into_response()
        }
    }
}

/// Any page may embed a notice, because it has neither numbers nor scripts.
fn notice(status: StatusCode, title: &'static str, text: &'static str) -> Response {
    let page = include_str!("pages/link_notice.html")
        .replace("<!-- title -->", title)
        .replace("<!-- text -->", text);
    (status, [(CONTENT_SECURITY_POLICY, "default-src 'none'; style-src 'unsafe-inline'")], Html(page))
        .into_response()
}
