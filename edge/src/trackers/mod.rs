//! Requests of other products' trackers.
//!
//! A site changes the address in its tracker, and nothing else. The edge knows the site by its host name, because the ids that products give to
//! sites mean nothing here.

mod fields;
mod google;
mod matomo;
mod plausible;
mod segment;
mod snowplow;
mod umami;

use crate::api::address::Client;
use crate::api::http::{AppState, PIXEL, REFUSALS, preflight_of_tracker};
use crate::api::refusal;
use crate::config::EdgeConfig;
use crate::post::ids::is_placeholder;
use crate::post::post_result::name_ignored;
use crate::post::{Post, PostedEvent};
use crate::sites::Sites;
use axum::Extension;
use axum::extract::State;
use axum::http::header::{ACCESS_CONTROL_ALLOW_CREDENTIALS, CONTENT_TYPE, ORIGIN, REFERER};
use axum::http::{HeaderMap, HeaderName, HeaderValue, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use fields::wrong;
use futures::future::{join, join_all};
use std::collections::{BTreeSet, HashSet};
use std::sync::Arc;
use tidemark_model::data::web::canonical::NO_PAGE;
use tidemark_server::access::Requirement;
use tidemark_server::http_error::ApiError;
use tidemark_server::net::maybe_tls_stream::PeerInfo;
use tidemark_server::request_body::RequestBody;
use tidemark_server::routes::{Content, Route, Routes, Shape};
use url::Url;
use xxhash_rust::xxh3::{xxh3_64, xxh3_128};

/// Header with the number of events of a request that do not count, if others do.
const REJECTED: HeaderName = HeaderName::from_static("x-tidemark-rejected");
/// Header with the reason for the first of them.
const REASON: HeaderName = HeaderName::from_static("x-tidemark-reason");

/// Most bytes in all copies of the texts that the events of a request share: 8 KiB for each of the most events.
const MAX_COPIED_BYTES: usize = EdgeConfig::MAX_EVENTS * (8 << 10);

/// Remedy for an event whose site is not known.
const TAKES_PAGE: &str = "the address of a page, like https://example.com/";

/// Products whose requests the edge accepts.
const FORMATS: [TrackerFormat; 6] = [
    TrackerFormat {
        name: "Plausible",
        key: "plausible",
        paths: &["/api/event"],
        parse: plausible::parse,
        reply: plausible::reply,
    },
    TrackerFormat {
        name: "Umami",
        key: "umami",
        paths: &["/api/send", "/api/batch"],
        parse: umami::parse,
        reply: umami::reply,
    },
    TrackerFormat {
        name: "Matomo",
        key: "matomo",
        paths: &["/matomo.php", "/piwik.php"],
        parse: matomo::parse,
        reply: matomo::reply,
    },
    TrackerFormat {
        name: "Google Analytics",
        key: "google",
        paths: &["/g/collect", "/mp/collect"],
        parse: google::parse,
        reply: google::reply,
    },
    TrackerFormat {
        name: "Segment",
        key: "segment",
        paths: segment::PATHS,
        parse: segment::parse,
        reply: segment::reply,
    },
    TrackerFormat {
        name: "Snowplow",
        key: "snowplow",
        paths: &["/com.snowplowanalytics.snowplow/tp2", "/i"],
        parse: snowplow::parse,
        reply: snowplow::reply,
    },
];

/// Requests of one product.
struct TrackerFormat {
    name: &'static str,
    /// Name in settings.
    key: &'static str,
    paths: &'static [&'static str],
    parse: fn(&TrackerRequest<'_>) -> Result<TrackedEvents, String>,
    /// Returns the reply that the tracker expects for accepted events.
    reply: fn(&TrackerRequest<'_>, &TrackedCounts) -> Response,
}

#[derive(Clone, Copy, Debug)]
struct TrackerRequest<'a> {
    path: &'a str,
    query: &'a str,
    body: &'a [u8],
    /// Page that shows an image, as browsers name it.
    referer: &'a str,
    sites: &'a Sites,
}

impl TrackerRequest<'_> {
    /// Returns the part of the request that has its events.
    fn content(&self) -> &[u8] {
        if self.body.is_empty() { self.query.as_bytes() } else { self.body }
    }

    /// Returns the host of a page. A path belongs to the [implied site](Self::implied_site).
    fn site_of(&self, field: &str, page: &str) -> Result<String, String> {
        if page.starts_with('/') {
            return self.implied_site(&[]).ok_or_else(|| wrong(field, page, TAKES_PAGE));
        }
        host_of(page).ok_or_else(|| wrong(field, page, TAKES_PAGE))
    }

    /// Returns the page of an event. Only a view needs one, if the request implies a site.
    fn page(&self, url: String, is_view: bool) -> String {
        if url.is_empty() && !is_view && self.implied_site(&[]).is_some() { NO_PAGE.to_owned() } else { url }
    }

    /// Returns the site of a click whose page is missing.
    fn linking_site(&self, pages: &[&str]) -> Result<String, String> {
        self.implied_site(pages).ok_or_else(|| wrong("url", "", TAKES_PAGE))
    }

    /// Returns the site of the first of these pages that has one, or of the page that sent the request, or the only site.
    fn implied_site(&self, pages: &[&str]) -> Option<String> {
        let site = pages.iter().chain([&self.referer]).find_map(|page| self.sites.for_host(&host_of(page)?));
        site.or(self.sites.only_site()).map(str::to_owned)
    }
}

/// Checks the size of the texts that each element of a request gets a copy of, before any copy is made.
fn check_shared(elements: usize, shared_bytes: usize) -> Result<(), String> {
    if elements > 1 && elements.saturating_mul(shared_bytes) > MAX_COPIED_BYTES {
        return Err(format!(
            "the request has {elements} events that share {shared_bytes} bytes: send fewer at a time"
        ));
    }
    Ok(())
}

/// Reads the elements of a request up to the limit, because an event can take a thousand times the memory of its element.
fn collect_events<Element>(
    mut elements: impl Iterator<Item = Element>,
    parse: impl Fn(Element) -> Option<Result<TrackedEvent, String>>,
) -> Result<TrackedEvents, String> {
    let most = EdgeConfig::MAX_EVENTS;
    let events: TrackedEvents = elements.by_ref().filter_map(parse).take(most + 1).collect();
    if events.len() > most {
        let count = events.len() + elements.count();
        return Err(format!("the request has {count} events: send at most {most} at a time"));
    }
    Ok(events)
}

fn host_of(page: &str) -> Option<String> {
    Url::parse(page).ok()?.host_str().map(str::to_owned)
}

/// Returns the id of a refund, or an empty text. The partial refunds of an order all name that order, so their amounts and `details` tell them apart.
fn refund_id(refund: &PostedEvent<'_>, order: &str, details: &str) -> String {
    if is_placeholder(order) {
        return String::new();
    }
    let cents = refund.values.get("revenue_cents").unwrap_or(&0);
    format!("{order} {cents} {:x}", xxh3_64(details.as_bytes()))
}

#[derive(Debug, Default, PartialEq)]
struct TrackedEvent {
    /// Host name.
    site: String,
    /// Id of the message, which a retry has as well. That of an order is in the event.
    id: Option<String>,
    /// Time at which the client sent the request, by its own clock.
    sent_ms: Option<i64>,
    event: PostedEvent<'static>,
}

impl TrackedEvent {
    /// Returns the id by which the edge recognises a repeat. A page may report an order again in a new message, and each kind of it counts once.
    fn post_id(&self, product: &str) -> Option<String> {
        let PostedEvent { id: order, kind, .. } = &self.event;
        if is_placeholder(order) { self.id.clone() } else { Some(format!("{product} order {order} {kind}")) }
    }
}

/// Events of a request, and an error message for each element that is not an event. Elements that are no events by design are in neither.
type TrackedEvents = Vec<Result<TrackedEvent, String>>;

/// Numbers for the reply.
#[derive(Clone, Debug, Default)]
struct TrackedCounts {
    accepted: usize,
    rejected: usize,
    /// Reason for the first rejected event.
    reason: String,
    /// Names of dimensions and values that the schema lacks.
    ignored: BTreeSet<String>,
}

/// Returns the products' names in settings.
pub(crate) fn product_names() -> impl Iterator<Item = &'static str> {
    FORMATS.iter().map(|format| format.key)
}

pub(crate) fn routes() -> Routes<Arc<AppState>> {
    let mut routes = Routes::default();
    for format in &FORMATS {
        let accept = move |State(app): State<Arc<AppState>>, peer, method, headers, uri, body| async move {
            accept(format, &app, peer, (method, uri, headers), body).await
        };
        for path in format.paths {
            let post = Route::post(path, Requirement::Open, format.name)
                .body(&[Content::Json(Shape::Any), Content::TEXT]);
            for route in [Route::get(path, Requirement::Open, format.name), post] {
                // Each product defines its own requests and replies.
                let route = route
                    .manual("switch.md#keep-its-tracker")
                    .reply(200, &[Content::Json(Shape::ANY_OBJECT), Content::TEXT, PIXEL])
                    .reply(202, &[Content::TEXT])
                    .reply(204, &[])
                    .errors(REFUSALS);
                routes = routes.route(route, accept);
            }
            routes = routes.route(Route::preflight(path), preflight_of_tracker);
        }
    }
    routes
}

async fn accept(
    format: &TrackerFormat,
    app: &AppState,
    peer: Option<Extension<PeerInfo>>,
    (method, uri, headers): (Method, Uri, HeaderMap),
    body: RequestBody,
) -> Response {
    let client = app.client(peer.as_deref(), &headers);
    let received = match app.receive(body, client).await {
        Ok(received) => received,
        Err(refusal) => return with_credentials(app.allowing(app.refuse(refusal), &headers)),
    };
    let count = async {
        app.admit_address(client.address, 0)?;
        let body = app.decompress(&received).await?;
        let request = TrackerRequest {
            path: uri.path(),
            query: uri.query().unwrap_or_default(),
            body: &body,
            referer: headers.get(REFERER).and_then(|page| page.to_str().ok()).unwrap_or_default(),
            sites: &app.sites.get(),
        };
        let malformed = |message: String| {
            let refusal = refusal::malformed(format!("{}: {message}", format.name));
            app.copied(request.content(), &headers, refusal)
        };
        let events = (format.parse)(&request).map_err(malformed)?;
        let counts = take(app, format.key, events, client, &headers, &request).await?;
        let mut reply = name_ignored(&counts.ignored, (format.reply)(&request, &counts));
        if counts.rejected > 0 {
            // Most formats have no place for them.
            reply.headers_mut().insert(REJECTED, counts.rejected.into());
            let reason = HeaderValue::from_bytes(counts.reason.as_bytes());
            reply.headers_mut().extend(reason.ok().map(|reason| (REASON, reason)));
        }
        Ok(reply)
    };
    // The old system gets the request as it came, also if it is refused here.
    let forward = async {
        if let Some(forwarder) = &app.forwarder {
            forwarder.store(format.key, (&method, &uri, &headers), client.address, &received.bytes).await;
        }
    };
    let reply = match join(count, forward).await.0 {
        Ok(reply) => reply,
        Err(refusal) => app.refuse(refusal),
    };
    with_credentials(app.allowing(reply, &headers))
}

/// Accepts the events of a request. If any event can succeed on a retry, the reply asks for the whole request again: events that count have
/// an id, or are recognized by their content.
async fn take(
    app: &AppState,
    product: &str,
    events: TrackedEvents,
    client: Client,
    headers: &HeaderMap,
    request: &TrackerRequest<'_>,
) -> Result<TrackedCounts, ApiError> {
    let mut counts = TrackedCounts::default();
    // Elements that are no events, and events of sites that the edge does not accept.
    let mut refused = None;
    let mut posts: Vec<Post<'static>> = Vec::new();
    let mut ids = HashSet::new();
    let rules = app.intake.rules();
    let is_of_browser = headers.contains_key(ORIGIN) || !request.referer.is_empty();
    for event in events {
        let tracked = match event {
            Ok(event) => event,
            Err(message) => {
                counts.rejected += 1;
                refused = refused.or_else(|| Some(refusal::malformed(message)));
                continue;
            }
        };
        let id = tracked.post_id(product);
        let TrackedEvent { site, sent_ms, mut event, .. } = tracked;
        if id.as_ref().is_some_and(|id| !ids.insert((site.clone(), id.clone()))) {
            // The request has the event twice.
            continue;
        }
        fields::restore_own_names(&mut event, &rules.own_defaults);
        // These products have a field for the ids of orders, and no other id is read.
        event.order = (!is_placeholder(&event.id)).then_some(true);
        event.is_from_page = is_of_browser && event.user_agent.is_empty();
        let is_same =
            |post: &&mut Post<'_>| post.id.is_none() && post.site == site && post.sent_ms == sent_ms;
        match posts.iter_mut().find(is_same).filter(|_| id.is_none()) {
            Some(post) => post.events.push(Ok(event)),
            None => {
                posts.push(Post {
                    site: site.into(),
                    sent_ms,
                    id: id.map(Into::into),
                    events: vec![Ok(event)],
                    ..Post::default()
                });
            }
        }
    }
    app.metrics.events_unreadable.add(counts.rejected as u64);
    let origin = headers.get(ORIGIN).map(|origin| origin.to_str().unwrap_or("null"));
    let body_hash = xxh3_128(request.body);
    let taken = posts.into_iter().map(async |mut post| {
        let events = post.events.len();
        let taken = async {
            app.admit_origin(&mut post, origin)?;
            // The posts of a request differ in their site or their time.
            let has_content = post.id.is_none() && !request.body.is_empty();
            let content = if has_content {
                format!("{body_hash:x} {:?} {}", post.sent_ms, post.site)
            } else {
                String::new()
            };
            app.take(post, client, headers, content.into())?.stored_unconfirmed().await
        };
        (events, taken.await)
    });
    let mut rejected = None;
    let mut attempts = Vec::new();
    for (events, result) in join_all(taken).await {
        match result {
            Ok((result, attempt)) => {
                attempts.extend(attempt);
                counts.accepted += result.accepted;
                counts.rejected += result.rejected.len();
                rejected = rejected.or_else(|| result.refusal());
                counts.ignored.extend(result.ignored);
            }
            Err(refusal) if refusal::may_repeat(&refusal) => return Err(refusal),
            Err(refusal) => {
                counts.rejected += events;
                refused = refused.or(Some(refusal));
            }
        }
    }
    for attempt in attempts {
        attempt.succeed();
    }
    // Rejected events are copied one by one.
    let refused = refused.map(|refusal| app.copied(request.content(), headers, refusal));
    match refused.or(rejected) {
        Some(refusal) if counts.accepted == 0 => Err(refusal),
        refused => {
            counts.reason = refused.map(|refusal| refusal.message).unwrap_or_default();
            Ok(counts)
        }
    }
}

/// Lets scripts read the reply that send cookies along. The edge reads none.
pub(crate) fn with_credentials(mut reply: Response) -> Response {
    reply.headers_mut().insert(ACCESS_CONTROL_ALLOW_CREDENTIALS, HeaderValue::from_static("true"));
    reply
}

fn text_reply(status: StatusCode, text: &'static str) -> Response {
    (status, [(CONTENT_TYPE, "text/plain")], text).into_response()
}

#[cfg(test)]
mod tests;
