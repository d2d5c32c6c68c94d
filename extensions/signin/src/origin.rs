//! Protection against cross-site request forgery.
//!
//! `SameSite` is not enough: it trusts other subdomains and ports, and the cookie of a proxy is not ours.

use axum::http::Method;
use axum::http::header::{HOST, ORIGIN};
use axum::http::request::Parts;

/// Header of the dashboard. A page of another origin can send it only after a preflight, which the coordinator refuses.
const REQUESTED_WITH: &str = "x-requested-with";

/// Returns true if the dashboard made the request, a program did, or a person followed a link.
pub(crate) fn is_trusted(request: &Parts) -> bool {
    let header = |name: &str| request.headers.get(name).map(|value| value.to_str().unwrap_or_default());
    if let Some(site) = header("sec-fetch-site") {
        let is_link = matches!(request.method, Method::GET | Method::HEAD)
            && header("sec-fetch-mode") == Some("navigate");
        return matches!(site, "same-origin" | "none") || is_link;
    }
    // Over plain HTTP, browsers send no `sec-fetch-site`. They send `origin` with every method that changes something.
    let Some(origin) = header(ORIGIN.as_str()) else { return true };
    let host = header(HOST.as_str()).or(request.uri.authority().map(|authority| authority.as_str()));
    let is_own_host = origin.split_once("://").is_some_and(|(_, origin)| Some(origin) == host);
    // A proxy may have replaced the host. Views of Android apps add `x-requested-with` to all requests, with the name of the app.
    is_own_host || header(REQUESTED_WITH) == Some("tidemark")
}
