//! Segment: its HTTP API, as `analytics.js` and server libraries call it.
//!
//! Facts from Segment's documentation, *HTTP Tracking API*, *Spec: Common Fields* and *Spec: V2 Ecommerce Events*.

use super::fields::{
    add_properties, add_revenue, device_hash, first, parse_json, text, time_ms, with_campaign, wrong,
};
use super::{TrackedCounts, TrackedEvent, TrackedEvents, TrackerRequest, collect_events};
use crate::post::PostedEvent;
use axum::Json;
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};
use tidemark_model::data::events::refund::is_refund;
use tidemark_model::data::web::story::text::folded;

/// Calls by name, and by the first letter, as browsers send them.
pub(super) const PATHS: &[&str] = &[
    "/v1/track",
    "/v1/page",
    "/v1/screen",
    "/v1/identify",
    "/v1/group",
    "/v1/alias",
    "/v1/batch",
    "/v1/import",
    "/v1/t",
    "/v1/p",
    "/v1/s",
    "/v1/i",
    "/v1/g",
    "/v1/a",
    "/v1/b",
];

/// Names of a purchase. In another spelling, it is still an order, but keeps its name as its kind.
const PURCHASES: [&str; 3] = ["Order Completed", "Completed Order", "purchase"];
/// Events of an order that repeat its revenue before or after *Order Completed*.
const OTHER_ORDER_EVENTS: [&str; 3] = ["Checkout Started", "Order Updated", "Order Cancelled"];

pub(super) fn parse(request: &TrackerRequest<'_>) -> Result<TrackedEvents, String> {
    let posted = parse_json(request.body)?;
    let sent_ms = sent_ms(&posted);
    let call = request.path.rsplit('/').next().unwrap_or_default();
    let (all, call) = match posted.get("batch") {
        Some(Value::Array(all)) => (all.as_slice(), ""),
        _ => (std::slice::from_ref(&posted), call),
    };
    collect_events(all.iter(), |one| {
        let kind = first([text(one, "type").trim().to_lowercase(), call.to_owned()]);
        match kind.as_str() {
            "track" | "t" => Some(event(request, one, false, sent_ms)),
            "page" | "p" | "screen" | "s" => Some(event(request, one, true, sent_ms)),
            // Data about users and groups is no event.
            "identify" | "i" | "group" | "g" | "alias" | "a" => None,
            other => Some(Err(wrong("type", other, "track, page, screen, identify, group or alias"))),
        }
    })
}

fn event(
    request: &TrackerRequest<'_>,
    posted: &Value,
    is_view: bool,
    sent_ms: Option<i64>,
) -> Result<TrackedEvent, String> {
    let text_at = |path: &str| posted.pointer(path).and_then(Value::as_str).unwrap_or_default().to_owned();
    let mut properties = posted.get("properties").and_then(Value::as_object).cloned().unwrap_or_default();
    // The properties of a view describe its page, and those of other events may have the address of a product.
    let page = |name: &str| {
        let of_properties = text_at(&format!("/properties/{name}"));
        let of_context = text_at(&format!("/context/page/{name}"));
        first(if is_view { [of_properties, of_context] } else { [of_context, of_properties] })
    };
    let url = request.page(page("url"), is_view);
    let site = request.site_of("context.page.url", &url)?;
    let campaign = ["name", "source", "medium", "term", "content"];
    let url = with_campaign(url, campaign.map(|name| text_at(&format!("/context/campaign/{name}"))));
    let name = text_at("/event").trim().to_owned();
    let kind = match name.as_str() {
        _ if is_view => "view",
        name if PURCHASES.contains(&name) => "purchase",
        name => name,
    };
    let mut event = PostedEvent {
        kind: kind.to_owned().into(),
        url: url.into(),
        // The property of another event may name a friend who has recommended the site.
        referrer: if is_view { page("referrer") } else { text_at("/context/page/referrer") }.into(),
        device_hash: device_hash(&text_at("/anonymousId")),
        visitor: first([text(posted, "userId"), text_at("/anonymousId")]).into(),
        user_agent: text_at("/context/userAgent").into(),
        address: text_at("/context/ip").into(),
        time_ms: time_ms("timestamp", &text(posted, "timestamp"))?,
        ..PostedEvent::default()
    };
    let fields = Value::Object(properties.clone());
    let is_purchase = contains_name(&PURCHASES, kind);
    if !contains_name(&OTHER_ORDER_EVENTS, &name) {
        let names = if is_purchase || is_refund(kind) { &["revenue", "total"][..] } else { &["revenue"] };
        let amount = names.iter().find(|name| !text(&fields, name).is_empty());
        if let Some(amount) = amount
            && add_revenue(&mut event, &text(&fields, amount), &text(&fields, "currency"))
        {
            for name in ["revenue", "total"] {
                properties.remove(name);
            }
        }
    }
    if is_view {
        // The address and the referrer have fields of their own.
        for name in ["url", "referrer", "path", "search"] {
            properties.remove(name);
        }
    }
    add_properties(&mut event, &properties);
    if is_purchase {
        event.id = text(&fields, "order_id");
    }
    let id = Some(text_at("/messageId")).filter(|id| !id.is_empty());
    Ok(TrackedEvent { site, id, sent_ms: self::sent_ms(posted).or(sent_ms), event })
}

/// Returns true if one of the names is this one in any spelling: `order_completed` is *Order Completed*.
fn contains_name(names: &[&str], name: &str) -> bool {
    let name = folded(name);
    names.iter().any(|known| folded(known) == name)
}

/// Returns the time at which a message or a batch was sent. Each message of a batch may have its own.
fn sent_ms(posted: &Value) -> Option<i64> {
    time_ms("sentAt", &text(posted, "sentAt")).ok().flatten()
}

pub(super) fn reply(_: &TrackerRequest<'_>, _: &TrackedCounts) -> Response {
    Json(json!({ "success": true })).into_response()
}
