//! `GET /v1/check?site=...`: tells a sender the fate that its posts would have, for `tidemark check`.
//!
//! The request counts and logs nothing. The reply reveals no more of the settings than the reply to a post does, besides the handling of
//! the sender's own address.

use crate::api::address::UNKNOWN_ADDRESS;
use crate::api::http::AppState;
use crate::api::{cdn, refusal};
use axum::extract::{RawQuery, State};
use axum::http::HeaderMap;
use axum::http::header::{CACHE_CONTROL, ORIGIN};
use axum::response::{IntoResponse as _, Response};
use axum::{Extension, Json};
use serde_json::json;
use std::net::IpAddr;
use std::sync::Arc;
use tidemark_model::data::web::canonical;
use tidemark_server::http_error::ApiError;
use tidemark_server::net::maybe_tls_stream::PeerInfo;
use url::form_urlencoded;

pub(crate) async fn get(
    State(app): State<Arc<AppState>>,
    peer: Option<Extension<PeerInfo>>,
    headers: HeaderMap,
    RawQuery(query): RawQuery,
) -> Response {
    let query = query.unwrap_or_default();
    let site = form_urlencoded::parse(query.as_bytes()).find(|(name, _)| name == "site");
    let site = site.map(|(_, site)| site).unwrap_or_default();
    let origin = headers.get(ORIGIN).map(|origin| origin.to_str().unwrap_or("null"));
    let connected = peer.map_or(UNKNOWN_ADDRESS, |Extension(peer)| peer.address.ip());
    let client = app.proxies.client(connected, &headers);
    let reply = json!({
        "refusal": admit(&app, &site, origin).err(),
        "ignoresProxy": app.proxies.ignored_header(client, &headers).is_some(),
        "seesPrivateAddress": is_private(client.address),
        "seesCdnAgent": cdn::has_cloudfront_agent(&headers),
        "seesCdnAddress": cdn::has_fastly_address(client, &headers),
    });
    ([(CACHE_CONTROL, "no-store")], Json(reply)).into_response()
}

fn admit(app: &AppState, site: &str, origin: Option<&str>) -> Result<(), ApiError> {
    let site = canonical::site_spelling(site)
        .map_err(|_| refusal::malformed("`site` is invalid: give a host name, like example.com"))?;
    let sites = app.sites.get();
    let site = sites.known(&site).ok_or_else(refusal::unknown_site)?;
    if origin.is_some_and(|origin| !sites.allow(site, origin)) {
        return Err(refusal::origin());
    }
    app.intake.rules().check_deliverable(site)?;
    app.intake.check().map(|_| ()).map_err(refusal::unavailable)
}

fn is_private(address: IpAddr) -> bool {
    match address.to_canonical() {
        IpAddr::V4(address) => address.is_loopback() || address.is_private(),
        IpAddr::V6(address) => address.is_loopback() || address.is_unique_local(),
    }
}
