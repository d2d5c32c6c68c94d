//! HTTP interface of the edge.

use crate::api::address::{self, Client, TrustedProxies, UNKNOWN_ADDRESS};
use crate::api::cdn;
use crate::api::headlines::HeadlineScripts;
use crate::api::refusal::{self, RefusalReason};
use crate::api::setting_warnings::SettingWarnings;
use crate::api::tracker::{CurrentTracker, PageScript};
use crate::event::EventBuilder;
use crate::forwarding::Forwarder;
use crate::intake::Intake;
use crate::known_sites::KnownSites;
use crate::metrics::EdgeMetrics;
use crate::peers::Peers;
use crate::post::ids::ConversionIds;
use crate::post::new_values::NewValues;
use crate::post::post_result::name_ignored;
use crate::post::refused_events::RefusedEvents;
use crate::post::{self, Post};
use crate::readers::ReaderMemory;
use crate::sites::origin_of;
use crate::trackers;
use axum::Extension;
use axum::extract::{RawQuery, State};
use axum::http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS, CACHE_CONTROL,
    CONTENT_TYPE, DNT, ORIGIN, REFERER, RETRY_AFTER, VARY,
};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures::FutureExt as _;
use parking_lot::Mutex;
use serde_json::json;
use std::net::IpAddr;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::cluster::rates::RateLimiter;
use tidemark_model::data::time::Clock;
use tidemark_model::data::web::canonical;
use tidemark_server::http_error::ApiError;
use tidemark_server::metrics::{self, Registry};
use tidemark_server::net::maybe_tls_stream::PeerInfo;
use tidemark_server::request_body::{ReceivedBody, RequestBody};
use tidemark_server::routes::Content;
use tidemark_server::work::budget::{Budget, Owner, Share};
use tokio::time::timeout;

const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// Memory for bodies that have arrived in part, as a number of the largest ones.
pub(crate) const MAX_BODIES: u64 = 256;
/// Part of this memory that one address may hold.
const ADDRESS_SHARE: Share = Share::sixteenths(8);
/// Statuses with which the edge refuses events.
pub(crate) const REFUSALS: &[u16] = &[400, 403, 408, 413, 415, 429, 500, 503];
pub(crate) const PIXEL: Content = Content::Media("image/gif");
/// A transparent pixel.
const GIF: &[u8] = b"GIF89a\x01\x00\x01\x00\x80\x00\x00\x00\x00\x00\xff\xff\xff!\xf9\x04\x01\x00\x00\x00\x00,\x00\x00\x00\x00\x01\x00\x01\x00\x00\x02\x02D\x01\x00;";
/// Pages with cross-origin isolation load only resources with this header.
const RESOURCE_POLICY: HeaderName = HeaderName::from_static("cross-origin-resource-policy");
const GLOBAL_PRIVACY_CONTROL: HeaderName = HeaderName::from_static("sec-gpc");

pub(crate) struct AppState {
    pub(crate) sites: KnownSites,
    pub(crate) proxies: TrustedProxies,
    pub(crate) ignore_do_not_track: bool,
    pub(crate) max_body_bytes: usize,
    pub(crate) builder: EventBuilder,
    pub(crate) memory: Arc<ReaderMemory>,
    pub(crate) peers: Arc<Peers>,
    /// Memory of the posts that wait for other edges.
    pub(crate) passing: Budget,
    pub(crate) intake: Intake,
    pub(crate) forwarder: Option<Forwarder>,
    pub(crate) address_rates: RateLimiter<u128>,
    pub(crate) site_rates: RateLimiter<String>,
    pub(crate) conversion_ids: ConversionIds,
    pub(crate) new_values: Arc<NewValues>,
    pub(crate) refused: RefusedEvents,
    pub(crate) reading: Budget,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) tracker: CurrentTracker,
    pub(crate) overlay: PageScript,
    pub(crate) headlines: HeadlineScripts,
    pub(crate) warnings: SettingWarnings,
    pub(crate) metrics: EdgeMetrics,
    pub(crate) registry: Arc<Mutex<Registry>>,
}

pub(crate) async fn pixel(
    State(app): State<Arc<AppState>>,
    peer: Option<Extension<PeerInfo>>,
    headers: HeaderMap,
    RawQuery(query): RawQuery,
) -> Response {
    let client = app.client(peer.as_deref(), &headers);
    let referer = text(&headers, &REFERER);
    let mut post = post::from_query(query.as_deref().unwrap_or_default(), referer);
    let outcome = async {
        // Requests for images usually have no origin, but most browsers send the page in `Referer`.
        let of_page = referer.and_then(origin_of);
        app.admit_origin(&mut post, text(&headers, &ORIGIN).or(of_page.as_deref()))?;
        app.take(post, client, &headers, Bytes::new())?.stored().await
    };
    let reply = match outcome.await {
        Ok(result) => match result.refusal() {
            None => name_ignored(&result.ignored, pixel_reply()),
            Some(refusal) => app.refuse(refusal),
        },
        Err(refusal) => app.refuse(refusal),
    };
    let mut reply = app.allowing(reply, &headers);
    reply.headers_mut().insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    reply.headers_mut().insert(RESOURCE_POLICY, HeaderValue::from_static("cross-origin"));
    reply
}

/// Answers the request that browsers send before a post that is not plain text. It does not name the site.
pub(crate) async fn preflight(State(app): State<Arc<AppState>>, headers: HeaderMap) -> Response {
    let mut reply = app.allowing(StatusCode::NO_CONTENT.into_response(), &headers);
    let allowed = reply.headers().contains_key(ACCESS_CONTROL_ALLOW_ORIGIN);
    if allowed {
        let all = reply.headers_mut();
        all.insert(ACCESS_CONTROL_ALLOW_METHODS, HeaderValue::from_static("POST"));
        all.insert(ACCESS_CONTROL_ALLOW_HEADERS, HeaderValue::from_static("content-type"));
        all.insert(ACCESS_CONTROL_MAX_AGE, HeaderValue::from_static("86400"));
    }
    reply
}

/// Answers the same for trackers of other products. Their scripts send headers of their own.
pub(crate) async fn preflight_of_tracker(state: State<Arc<AppState>>, headers: HeaderMap) -> Response {
    let mut reply = preflight(state, headers.clone()).await;
    if let (true, Some(wanted)) = (
        reply.headers().contains_key(ACCESS_CONTROL_ALLOW_ORIGIN),
        headers.get(ACCESS_CONTROL_REQUEST_HEADERS),
    ) {
        reply.headers_mut().insert(ACCESS_CONTROL_ALLOW_HEADERS, wanted.clone());
    }
    trackers::with_credentials(reply)
}

pub(crate) fn pixel_reply() -> Response {
    ([(CONTENT_TYPE, "image/gif")], GIF).into_response()
}

pub(crate) async fn tracker(State(app): State<Arc<AppState>>, headers: HeaderMap) -> Response {
    for_any_origin(app.tracker.reply(app.ignore_do_not_track, &app.sites.get(), &headers))
}

pub(crate) async fn overlay(State(app): State<Arc<AppState>>, headers: HeaderMap) -> Response {
    for_any_origin(app.overlay.reply(&headers))
}

pub(super) fn for_any_origin(mut reply: Response) -> Response {
    reply.headers_mut().insert(RESOURCE_POLICY, HeaderValue::from_static("cross-origin"));
    reply
}

pub(crate) async fn metrics(State(app): State<Arc<AppState>>) -> Response {
    metrics::page(&[&app.registry.lock()])
}

pub(crate) async fn readyz(State(app): State<Arc<AppState>>) -> Response {
    let message = match app.intake.check() {
        Ok(_) if app.peers.has_joined() => return axum::Json(json!({ "ready": true })).into_response(),
        Ok(_) => "the edge waits for the visits that other edges know".to_owned(),
        Err(error) => error.to_string(),
    };
    let body = json!({ "ready": false, "code": "unavailable", "message": message, "field": null });
    (StatusCode::SERVICE_UNAVAILABLE, axum::Json(body)).into_response()
}

pub(crate) async fn wrong_method(method: Method, uri: Uri) -> Response {
    let message = format!("{} does not support {method}", uri.path());
    ApiError::new(StatusCode::METHOD_NOT_ALLOWED, "unimplemented", message).into_response()
}

pub(crate) async fn unknown_route(uri: Uri) -> Response {
    let path = uri.path();
    let message = format!(
        "there is no route {path}: send events with POST /v1/collect, and let a proxy remove a path of its own"
    );
    ApiError::new(StatusCode::NOT_FOUND, "not_found", message).into_response()
}

impl AppState {
    pub(crate) fn client(&self, peer: Option<&PeerInfo>, headers: &HeaderMap) -> Client {
        let client = self.proxies.client(peer.map_or(UNKNOWN_ADDRESS, |peer| peer.address.ip()), headers);
        if let Some(header) = self.proxies.ignored_header(client, headers) {
            self.metrics.requests_with_ignored_proxy.inc();
            self.warnings.ignored_proxy(header);
        }
        if cdn::has_cloudfront_agent(headers) {
            self.warnings.cloudfront_agent();
        }
        if cdn::has_fastly_address(client, headers) {
            self.warnings.fastly_address();
        }
        client
    }

    pub(crate) fn admit_address(&self, address: IpAddr, events: usize) -> Result<(), ApiError> {
        let admitted = self.address_rates.take(&address::rate_key(address), events as f64, self.clock.now());
        admitted.map_err(|after| refusal::over_rate(RefusalReason::ADDRESS_RATE, "address", after))
    }

    /// Checks that pages of this origin may send the post, and gives copies of pages the addresses of their originals. Requests of servers have no
    /// origin.
    pub(crate) fn admit_origin(&self, post: &mut Post<'_>, origin: Option<&str>) -> Result<(), ApiError> {
        let sites = self.sites.get();
        let original = post.restore_copies(&sites);
        let site = &self.site(&post.site)?;
        match origin {
            Some(origin)
                if !sites.allow(site, origin) && !sites.allow_copy(site, origin, original.as_deref()) =>
            {
                self.warnings.refused_origin(site, origin, self.clock.now());
                Err(refusal::origin())
            }
            _ => Ok(()),
        }
    }

    /// Returns a site as `--sites` spells it. A tracker without `data-site` names its host, which may be a subdomain. The hashes of its visitors depend on the spelling.
    pub(super) fn site(&self, site: &str) -> Result<String, ApiError> {
        let site = canonical::site_spelling(site).map_err(|reason| {
            refusal::malformed(format!(
                "`site` is invalid ({}): give a host name, like example.com",
                reason.name()
            ))
        })?;
        self.sites.get().for_host(&site).map(str::to_owned).ok_or_else(refusal::unknown_site)
    }

    /// Reports if the browser asks not to be tracked, and the edge complies.
    pub(super) fn is_not_tracked(&self, headers: &HeaderMap) -> bool {
        let asks = |name: &HeaderName| headers.get(name).is_some_and(|value| value == "1");
        !self.ignore_do_not_track && (asks(&DNT) || asks(&GLOBAL_PRIVACY_CONTROL))
    }

    /// Keeps a copy of a refused post, so that its developer can see it. Returns the refusal.
    pub(crate) fn copied(&self, body: &[u8], headers: &HeaderMap, refusal: ApiError) -> ApiError {
        if !self.is_not_tracked(headers) {
            self.refused.add_post(body, &refusal, self.clock.now());
        }
        refusal
    }

    /// Reads and decompresses a body.
    pub(super) async fn read(&self, body: RequestBody, client: Client) -> Result<Bytes, ApiError> {
        self.decompress(&self.receive(body, client).await?).await
    }

    /// Reads a body as it was sent.
    pub(crate) async fn receive(&self, body: RequestBody, client: Client) -> Result<ReceivedBody, ApiError> {
        let mut reserved = None;
        let receive = body.receive_within(self.max_body_bytes, |bytes| {
            let reserved = reserved.get_or_insert_with(|| {
                let address = address::rate_key(client.address).to_string();
                self.reading.empty(&Owner::default().and("address", &address, ADDRESS_SHARE))
            });
            reserved
                .resize(bytes as u64)
                .map_err(|_| refusal::unavailable("too many bodies are incomplete: post again in a moment"))
        });
        let mut receive = pin!(receive);
        // Most bodies arrive with their head, and need no timer.
        if let Some(received) = receive.as_mut().now_or_never() {
            return received.map_err(refusal::of_body);
        }
        timeout(BODY_TIMEOUT, receive).await.map_err(|_| refusal::slow())?.map_err(refusal::of_body)
    }

    /// Returns the content of a body.
    pub(crate) async fn decompress(&self, received: &ReceivedBody) -> Result<Bytes, ApiError> {
        received.decompress(self.max_body_bytes).await.map_err(refusal::of_body)
    }

    pub(crate) fn refuse(&self, refusal: ApiError) -> Response {
        self.metrics.requests_refused.with([&refusal.code]).inc();
        refusal.into_response()
    }

    /// Allows pages to read the reply, if their origin may send events of any site.
    pub(crate) fn allowing(&self, reply: Response, headers: &HeaderMap) -> Response {
        allow_origin(reply, self.allowed_origin(headers))
    }

    /// Returns the origin of a request, if it may send events of any site. It is a copy, which does not hold the connection's buffer.
    pub(super) fn allowed_origin(&self, headers: &HeaderMap) -> Option<HeaderValue> {
        let origin =
            headers.get(ORIGIN)?.to_str().ok().filter(|origin| self.sites.get().any_allows(origin))?;
        HeaderValue::from_str(origin).ok()
    }
}

/// Allows the pages of an origin to read a reply.
pub(super) fn allow_origin(mut reply: Response, origin: Option<HeaderValue>) -> Response {
    let headers = reply.headers_mut();
    headers.append(VARY, const { HeaderValue::from_static("Origin") });
    if let Some(origin) = origin {
        headers.insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin);
        // The tracker reads this header to time its retry.
        if headers.contains_key(RETRY_AFTER) {
            headers.insert(ACCESS_CONTROL_EXPOSE_HEADERS, const { HeaderValue::from_static("Retry-After") });
        }
    }
    reply
}

pub(super) fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or("null"))
}
