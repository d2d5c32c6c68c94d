//! HTTP interface of the edge.
//!
//! Owns: checks of site, origin and rate, reading bodies, and replies.
//! Does not own: the table of routes (`routes`), parsing posts (`post`), judging their events (`post_result`), storing them (`intake`),
//! the tracker (`tracker`).

use crate::api::address::{self, UNKNOWN_ADDRESS};
use crate::api::json;
use crate::api::refusal::{self, RefusalReason};
use crate::api::setting_warnings::SettingWarnings;
use crate::api::tracker::PageScript;
use crate::event::{EventBuilder, RequestContext};
use crate::forwarding::Forwarder;
use crate::intake::{Intake, TakeError};
use crate::metrics::EdgeMetrics;
use crate::post::post_result::{JudgedPost, PostResult, name_ignored};
use crate::post::refused_events::{RefusedElement, RefusedEvents};
use crate::post::retries::{Arrival, Earlier, OutcomeSender, PostKey, Retries};
use crate::post::{self, Post};
use crate::sites::{Sites, origin_of};
use crate::trackers;
use crate::visits::Visits;
use axum::Extension;
use axum::extract::{RawQuery, State};
use axum::http::header::{
    ACCESS_CONTROL_ALLOW_HEADERS, ACCESS_CONTROL_ALLOW_METHODS, ACCESS_CONTROL_ALLOW_ORIGIN,
    ACCESS_CONTROL_EXPOSE_HEADERS, ACCESS_CONTROL_MAX_AGE, ACCESS_CONTROL_REQUEST_HEADERS, CACHE_CONTROL,
    CONTENT_TYPE, ORIGIN, REFERER, USER_AGENT, VARY,
};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use serde_json::json;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;
use tidemark_model::cluster::rates::RateLimiter;
use tidemark_model::data::canonical;
use tidemark_model::data::enrich::ClientHints;
use tidemark_model::data::event::TimeRules;
use tidemark_model::data::post::recent::{PostHash, idempotency_key};
use tidemark_model::data::time::Clock;
use tidemark_server::http_error::ApiError;
use tidemark_server::metrics::{self, Registry};
use tidemark_server::net::maybe_tls_stream::PeerInfo;
use tidemark_server::request_body::{ReceivedBody, RequestBody};
use tidemark_server::routes::Content;
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

const BODY_TIMEOUT: Duration = Duration::from_secs(10);
/// Bodies that are read at a time. Further ones wait up to the same time limit.
pub(crate) const MAX_BODIES: usize = 256;
/// Statuses with which the edge refuses events.
pub(crate) const REFUSALS: &[u16] = &[400, 403, 408, 413, 415, 429, 500, 503];
pub(crate) const PIXEL: Content = Content::Media("image/gif");
/// A transparent pixel.
const GIF: &[u8] = b"GIF89a\x01\x00\x01\x00\x80\x00\x00\x00\x00\x00\xff\xff\xff!\xf9\x04\x01\x00\x00\x00\x00,\x00\x00\x00\x00\x01\x00\x01\x00\x00\x02\x02D\x01\x00;";
/// Pages with cross-origin isolation load only resources with this header.
const RESOURCE_POLICY: HeaderName = HeaderName::from_static("cross-origin-resource-policy");
/// Header that identifies a post, like its `id`.
const IDEMPOTENCY_KEY: HeaderName = HeaderName::from_static("idempotency-key");

pub(crate) struct AppState {
    pub(crate) sites: Sites,
    pub(crate) trusted_proxies: u32,
    pub(crate) ignore_do_not_track: bool,
    pub(crate) max_body_bytes: usize,
    pub(crate) builder: EventBuilder,
    pub(crate) visits: Arc<Visits>,
    pub(crate) intake: Intake,
    pub(crate) forwarder: Option<Forwarder>,
    pub(crate) address_rates: RateLimiter<u128>,
    pub(crate) site_rates: RateLimiter<String>,
    pub(crate) retries: Retries,
    pub(crate) refused: RefusedEvents,
    pub(crate) reading: Semaphore,
    pub(crate) clock: Arc<dyn Clock>,
    pub(crate) tracker: PageScript,
    pub(crate) overlay: PageScript,
    pub(crate) warnings: SettingWarnings,
    pub(crate) metrics: EdgeMetrics,
    pub(crate) registry: Arc<Mutex<Registry>>,
}

pub(crate) async fn collect(
    State(app): State<Arc<AppState>>,
    peer: Option<Extension<PeerInfo>>,
    headers: HeaderMap,
    body: RequestBody,
) -> Response {
    let address = app.address(peer, &headers);
    let outcome = async {
        // A client over its rate is refused before its body is read.
        app.admit_address(address, 0)?;
        let body = app.read(body).await?;
        let copied = |refusal| app.copied(&body, &headers, refusal);
        let json = json::readable(&body);
        let mut post = post::from_json(&json).map_err(|error| copied(refusal::malformed(error)))?;
        app.origin_may(&post.site, text(&headers, &ORIGIN)).map_err(copied)?;
        let key = headers
            .get(IDEMPOTENCY_KEY)
            .map(|header| idempotency_key(header.as_bytes()))
            .filter(|key| !key.is_empty());
        post.id = post.id.or_else(|| key.map(String::from_utf8_lossy));
        app.take(post, address, &headers, body.clone()).await
    };
    let reply = match outcome.await {
        Ok(result) if result.rejected.is_empty() => {
            name_ignored(&result.ignored, StatusCode::NO_CONTENT.into_response())
        }
        Ok(result) => {
            let body = json!({ "accepted": result.accepted, "rejected": result.rejected });
            name_ignored(&result.ignored, axum::Json(body).into_response())
        }
        Err(refusal) => app.refuse(refusal),
    };
    app.allowing(reply, &headers)
}

pub(crate) async fn pixel(
    State(app): State<Arc<AppState>>,
    peer: Option<Extension<PeerInfo>>,
    headers: HeaderMap,
    RawQuery(query): RawQuery,
) -> Response {
    let address = app.address(peer, &headers);
    let referer = text(&headers, &REFERER);
    let post = post::from_query(query.as_deref().unwrap_or_default(), referer);
    let outcome = async {
        // Requests for images usually have no origin, but most browsers send the page in `Referer`.
        let of_page = referer.and_then(origin_of);
        app.origin_may(&post.site, text(&headers, &ORIGIN).or(of_page.as_deref()))?;
        app.take(post, address, &headers, Bytes::new()).await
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
    for_any_origin(app.tracker.reply(&headers))
}

pub(crate) async fn overlay(State(app): State<Arc<AppState>>, headers: HeaderMap) -> Response {
    for_any_origin(app.overlay.reply(&headers))
}

fn for_any_origin(mut reply: Response) -> Response {
    reply.headers_mut().insert(RESOURCE_POLICY, HeaderValue::from_static("cross-origin"));
    reply
}

pub(crate) async fn metrics(State(app): State<Arc<AppState>>) -> Response {
    metrics::page(&[&app.registry.lock().unwrap_or_else(PoisonError::into_inner)])
}

pub(crate) async fn readyz(State(app): State<Arc<AppState>>) -> Response {
    match app.intake.check() {
        Ok(_) => axum::Json(json!({ "ready": true })).into_response(),
        Err(error) => {
            let message = error.to_string();
            let body = json!({ "ready": false, "code": "unavailable", "message": message, "field": null });
            (StatusCode::SERVICE_UNAVAILABLE, axum::Json(body)).into_response()
        }
    }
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
    pub(crate) fn address(&self, peer: Option<Extension<PeerInfo>>, headers: &HeaderMap) -> IpAddr {
        if self.trusted_proxies == 0
            && let Some(header) = address::PROXY_HEADERS.iter().find(|header| headers.contains_key(**header))
        {
            self.metrics.requests_with_ignored_proxy.inc();
            self.warnings.ignored_proxy(header);
        }
        address::client(
            peer.map_or(UNKNOWN_ADDRESS, |Extension(peer)| peer.address.ip()),
            headers,
            self.trusted_proxies,
        )
    }

    pub(crate) fn admit_address(&self, address: IpAddr, events: usize) -> Result<(), ApiError> {
        let admitted = self.address_rates.take(&address::rate_key(address), events as f64, self.clock.now());
        admitted.map_err(|after| refusal::over_rate(RefusalReason::ADDRESS_RATE, "address", after))
    }

    /// Checks that pages of this origin may send events of the site. Requests of servers have no origin.
    pub(crate) fn origin_may(&self, site: &str, origin: Option<&str>) -> Result<(), ApiError> {
        let site = self.site(site)?;
        match origin {
            Some(origin) if !self.sites.allow(site, origin) => {
                self.warnings.refused_origin(site, origin, self.clock.now());
                Err(refusal::origin())
            }
            _ => Ok(()),
        }
    }

    /// Returns a site as `--sites` spells it. The hashes of its visitors depend on the spelling.
    fn site(&self, site: &str) -> Result<&str, ApiError> {
        let site = canonical::site_spelling(site).map_err(|reason| {
            refusal::malformed(format!(
                "`site` is invalid ({}): give a host name, like example.com",
                reason.name()
            ))
        })?;
        self.sites.known(&site).ok_or_else(refusal::unknown_site)
    }

    /// Refuses a site whose events the edge could acknowledge, but never deliver.
    pub(crate) fn check_deliverable(&self, site: &str) -> Result<(), ApiError> {
        if self.intake.token_lacks(site) {
            return Err(refusal::site_not_allowed());
        }
        self.intake.unreachable_region(site).map_or(Ok(()), |region| Err(refusal::other_region(&region)))
    }

    /// Refuses a retry while the outcome of the first attempt is unknown, which may wait for a full spool.
    fn in_progress(&self) -> ApiError {
        match self.intake.check() {
            Ok(_) => refusal::unavailable("an equal post is still in progress: post again in a moment"),
            Err(error) => refusal::unavailable(error),
        }
    }

    /// Reports if the browser asks not to be tracked, and the edge complies.
    fn is_not_tracked(&self, headers: &HeaderMap) -> bool {
        let asks = |name: &str| headers.get(name).is_some_and(|value| value == "1");
        !self.ignore_do_not_track && (asks("dnt") || asks("sec-gpc"))
    }

    /// Keeps a copy of a refused post, so that its developer can see it. Returns the refusal.
    pub(crate) fn copied(&self, body: &[u8], headers: &HeaderMap, refusal: ApiError) -> ApiError {
        if !self.is_not_tracked(headers) {
            self.refused.add_post(body, &refusal, self.clock.now());
        }
        refusal
    }

    /// Accepts a post, unless it is a retry of one that counts. A post without an id is recognised by `content`, if there is any.
    pub(crate) async fn take(
        &self,
        post: Post<'_>,
        address: IpAddr,
        headers: &HeaderMap,
        content: Bytes,
    ) -> Result<PostResult, ApiError> {
        let Post { site, sent_ms, id, events } = post;
        if self.is_not_tracked(headers) {
            return Ok(self.ignore(RefusalReason::DO_NOT_TRACK));
        }
        let site = self.site(&site)?;
        let agent = headers.get(USER_AGENT).map_or(&b""[..], HeaderValue::as_bytes);
        let key = match id {
            Some(id) => PostKey::Id(PostHash::of_key(site.as_bytes(), id.as_bytes())),
            None if content.is_empty() => PostKey::None,
            None => {
                PostKey::Content { sender: [format!("{address} ").as_bytes(), agent].concat(), body: content }
            }
        };
        let hint = |name: &str| headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default();
        let hints = ClientHints { brands: hint("sec-ch-ua"), platform: hint("sec-ch-ua-platform") };
        let now = self.clock.now();
        // Without the rules of nodes, the events are not accepted anyway.
        let times = self.intake.check().unwrap_or_else(|_| TimeRules::of_producers());
        let context = RequestContext { site, address, agent, hints, sent_ms, now, times, is_retry: false };
        let (attempt, counted) = match self.retries.begin(key, Arrival { now, times }) {
            Ok(begun) => begun,
            Err(Earlier::Counted(Arrival { now, times })) => {
                self.metrics.requests_refused.with([RefusalReason::REPEATED.name]).inc();
                let first = RequestContext { now, times, is_retry: true, ..context };
                return Ok(
                    JudgedPost::new(events, &first, &self.builder, self.intake.schema().as_deref())?.result
                );
            }
            Err(Earlier::InProgress) => return Err(self.in_progress()),
        };
        let result = self.take_events(events, &context, counted).await?;
        attempt.succeed();
        Ok(result)
    }

    fn ignore(&self, reason: RefusalReason) -> PostResult {
        self.metrics.requests_refused.with([reason.name]).inc();
        PostResult::default()
    }

    async fn take_events(
        &self,
        posted: Vec<Result<post::PostedEvent<'_>, post::UnreadableEvent<'_>>>,
        context: &RequestContext<'_>,
        counted: OutcomeSender,
    ) -> Result<PostResult, ApiError> {
        let started = Instant::now();
        self.check_deliverable(context.site)?;
        self.admit_address(context.address, posted.len())?;
        let site_rate = self.site_rates.take(context.site, posted.len() as f64, context.now);
        site_rate.map_err(|after| refusal::over_rate(RefusalReason::SITE_RATE, "site", after))?;
        let JudgedPost { result, mut events, visits, refused, bot } =
            JudgedPost::new(posted, context, &self.builder, self.intake.schema().as_deref())?;
        let unreadable =
            refused.iter().filter(|(_, element)| matches!(element, RefusedElement::Unreadable(..)));
        self.metrics.events_unreadable.add(unreadable.count() as u64);
        if let Some(name) = bot {
            self.warnings.bot(name);
        }
        let changes = self.visits.place(&mut events, &visits, context.now);
        self.intake.take(events, counted).await.map_err(|error| {
            // The sender posts the same events again.
            self.visits.undo(changes);
            match error {
                TakeError::Lost(_) => RefusalReason::LOST.refuse(error),
                TakeError::Busy | TakeError::Full(_) | TakeError::NotReady | TakeError::Late(_) => {
                    refusal::unavailable(error)
                }
            }
        })?;
        // Copies go to the first nodes only.
        if !self.intake.is_foreign(context.site) {
            self.refused.add(context.site, refused, context.now);
        }
        self.metrics.events_taken.add(result.accepted as u64);
        self.metrics.safe_seconds.observe(started.elapsed());
        Ok(result)
    }

    /// Reads and decompresses a body.
    async fn read(&self, body: RequestBody) -> Result<Bytes, ApiError> {
        self.decompress(&self.receive(body).await?).await
    }

    /// Reads a body as it was sent.
    pub(crate) async fn receive(&self, body: RequestBody) -> Result<ReceivedBody, ApiError> {
        let receive = async {
            // The semaphore is never closed.
            let _permit = self.reading.acquire().await.map_err(|_| refusal::slow())?;
            body.receive(self.max_body_bytes).await.map_err(refusal::of_body)
        };
        timeout(BODY_TIMEOUT, receive).await.map_err(|_| refusal::slow())?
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
    pub(crate) fn allowing(&self, mut reply: Response, headers: &HeaderMap) -> Response {
        reply.headers_mut().append(VARY, HeaderValue::from_static("Origin"));
        if let Some(origin) = headers.get(ORIGIN)
            && origin.to_str().is_ok_and(|origin| self.sites.any_allows(origin))
        {
            reply.headers_mut().insert(ACCESS_CONTROL_ALLOW_ORIGIN, origin.clone());
            // The tracker reads this header to time its retry.
            reply
                .headers_mut()
                .insert(ACCESS_CONTROL_EXPOSE_HEADERS, HeaderValue::from_static("Retry-After"));
        }
        reply
    }
}

fn text<'a>(headers: &'a HeaderMap, name: &HeaderName) -> Option<&'a str> {
    headers.get(name).map(|value| value.to_str().unwrap_or("null"))
}
