//! Umami: `POST /api/send`, and `/api/batch` with a list of the same.
//!
//! Facts from Umami's documentation, *Sending stats* and *Revenue*, from its tracker (`src/tracker`), and from `src/app/api/send`.

use super::fields::{
    add_dimension, add_engaged, add_properties, add_revenue, parse_amount, parse_json, text, time_ms,
    with_route, wrong,
};
use super::{TrackedCounts, TrackedEvent, TrackedEvents, TrackerRequest, collect_events, refund_id};
use crate::post::PostedEvent;
use axum::Json;
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};
use tidemark_model::data::events::refund::is_refund;
use url::{Url, form_urlencoded};

pub(super) fn parse(request: &TrackerRequest<'_>) -> Result<TrackedEvents, String> {
    let posted = parse_json(request.body)?;
    let all = match posted {
        Value::Array(all) => all,
        one => vec![one],
    };
    collect_events(all.iter(), |one| {
        let kind = text(one, "type").trim().to_lowercase();
        match kind.as_str() {
            "" | "event" => Some(event(request, one, false)),
            "engagement" => Some(event(request, one, true)),
            // Data about a visitor, web vitals, and errors of scripts.
            "identify" | "performance" | "error" => None,
            other => Some(Err(wrong("type", other, "event, engagement, identify, performance or error"))),
        }
    })
}

fn event(request: &TrackerRequest<'_>, posted: &Value, is_engagement: bool) -> Result<TrackedEvent, String> {
    let payload = posted.get("payload").filter(|payload| payload.is_object());
    let payload = payload.ok_or_else(|| {
        let example = r#"{"type": "event", "payload": {"hostname": "example.com", "url": "/"}}"#;
        format!("payload is missing: send {example}")
    })?;
    // Anchors within a page are no pages, but routes are.
    let url = with_route(&text(payload, "url"), |hash| hash.trim_start_matches('!').strip_prefix('/'));
    let site = match text(payload, "hostname") {
        host if host.is_empty() => request.site_of("hostname", &url)?,
        host => host,
    };
    let kind = match text(payload, "name") {
        _ if is_engagement => "engage".to_owned(),
        name if name.is_empty() => "view".to_owned(),
        name => name,
    };
    let timestamp = text(payload, "timestamp");
    let mut event = PostedEvent {
        kind: kind.into(),
        url: url.into(),
        referrer: referrer(&site, text(payload, "referrer")).into(),
        visitor: text(payload, "id").into(),
        user_agent: text(payload, "userAgent").into(),
        address: text(payload, "ip").into(),
        time_ms: time_ms("timestamp", &timestamp)?,
        ..PostedEvent::default()
    };
    add_engaged(&mut event, &text(payload, "engagement"));
    add_dimension(&mut event, "title", decoded(text(payload, "title")));
    add_dimension(&mut event, "tag", text(payload, "tag"));
    if let Some(Value::Object(properties)) = payload.get("data") {
        let mut properties = properties.clone();
        let data = Value::Object(properties.clone());
        let order = data.get("commerce").filter(|order| !text(order, "orderId").is_empty());
        let revenue = text(&data, "revenue");
        if !revenue.is_empty() && add_revenue(&mut event, &revenue, &text(&data, "currency")) {
            properties.remove("revenue");
        } else if let Some(order) = order {
            add_total(&mut event, order);
        }
        event.id = order.map(|order| order_id(&event, order)).unwrap_or_default();
        add_properties(&mut event, &properties);
    }
    Ok(TrackedEvent { site, event, ..TrackedEvent::default() })
}

/// Adds the price of an order's items as its revenue, without tax and shipping. The reply tells if an item is unreadable.
fn add_total(event: &mut PostedEvent<'_>, order: &Value) {
    let mut total = 0.0;
    let mut is_complete = true;
    for item in order["items"].as_array().into_iter().flatten() {
        let quantity = item.get("quantity").map_or(Some(1.0), number);
        match number(&item["price"]).zip(quantity) {
            Some((price, quantity)) => total += price * quantity,
            None => is_complete = false,
        }
    }
    if add_revenue(event, &total.to_string(), &text(order, "currency")) && !is_complete {
        event.unreadable_values.push("revenue_cents".to_owned());
    }
}

fn number(value: &Value) -> Option<f64> {
    // The price of a discount is negative, and so not an amount.
    value.as_f64().or_else(|| value.as_str()?.parse().ok()).or_else(|| parse_amount(value.as_str()?))
}

fn order_id(event: &PostedEvent<'_>, order: &Value) -> String {
    let id = text(order, "orderId");
    if !is_refund(&event.kind) {
        return id;
    }
    let mut items = order["items"].clone();
    items.sort_all_objects();
    refund_id(event, &id, &items.to_string())
}

/// Completes the address of a referring page of the same site, which the tracker sends as a path.
fn referrer(host: &str, referrer: String) -> String {
    if !referrer.starts_with('/') {
        return referrer;
    }
    let page = Url::parse(&format!("https://{host}")).and_then(|site| site.join(&referrer));
    page.map_or(referrer, String::from)
}

/// Decodes a title that an old tracker has encoded: it has an escape, and no character that needs one. A title with only `%25` may be "100%25"
/// itself, so it stays.
fn decoded(title: String) -> String {
    let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b";,/?:@&=+$-_.!~*'()#%".contains(&byte);
    if !title.bytes().all(is_plain) || title.split('%').skip(1).all(|rest| rest.starts_with("25")) {
        return title;
    }
    let form = format!("={}", title.replace('+', "%2B").replace('&', "%26"));
    let decoded = form_urlencoded::parse(form.as_bytes()).next().map(|(_, title)| title.into_owned());
    decoded.filter(|title| !title.contains('\u{fffd}')).unwrap_or(title)
}

pub(super) fn reply(_: &TrackerRequest<'_>, _: &TrackedCounts) -> Response {
    // The tracker returns this text with its next request.
    Json(json!({})).into_response()
}
