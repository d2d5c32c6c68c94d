//! Plausible: `POST /api/event`.
//!
//! Facts from Plausible's documentation, *Events API reference*, from its tracker, and from `lib/plausible/ingestion/request.ex`. Fields have a
//! long and a short name.

use super::fields::{
    add_dimension, add_engaged, add_properties, add_revenue, first, parse_json, text, with_route, with_tag,
    wrong,
};
use super::{
    TrackedCounts, TrackedEvent, TrackedEvents, TrackerRequest, check_shared, collect_events, text_reply,
};
use crate::post::PostedEvent;
use axum::http::StatusCode;
use axum::response::Response;
use serde_json::Value;

pub(super) fn parse(request: &TrackerRequest<'_>) -> Result<TrackedEvents, String> {
    let fields = parse_json(request.body)?;
    let either = |short, long| first([text(&fields, short), text(&fields, long)]);
    let name = either("n", "name");
    if name.is_empty() {
        return Err(wrong("name", &name, "pageview, or the name of an event"));
    }
    let mut url = either("u", "url");
    // The site's routes follow `#`.
    if either("h", "hashMode") == "1" {
        url = with_route(&url, |hash| Some(hash.trim_start_matches('!').trim_start_matches('/')));
    }
    let domains = match either("d", "domain") {
        domains if domains.is_empty() => request.site_of("domain", &url)?,
        domains => domains,
    };
    let kind = match name.as_str() {
        "pageview" => "view",
        "engagement" => "engage",
        other => other,
    };
    let mut event = PostedEvent {
        kind: kind.to_owned().into(),
        url: with_tag(url, &["utm_source", "source", "ref"]).into(),
        referrer: either("r", "referrer").into(),
        ..PostedEvent::default()
    };
    add_engaged(&mut event, &text(&fields, "e"));
    if let Some(Value::Object(properties)) = object(&fields, &["m", "meta", "p", "props"]) {
        add_properties(&mut event, &properties);
    }
    if let Some(revenue) = object(&fields, &["$", "revenue"])
        && !add_revenue(&mut event, &text(&revenue, "amount"), &text(&revenue, "currency"))
    {
        add_dimension(&mut event, "revenue", text(&revenue, "amount"));
    }
    // A page can belong to several sites.
    let sites = domains.split(',').map(str::trim).filter(|site| !site.is_empty());
    check_shared(sites.clone().count(), request.body.len())?;
    collect_events(sites, |site| {
        Some(Ok(TrackedEvent { site: site.to_owned(), event: event.clone(), ..TrackedEvent::default() }))
    })
}

/// Returns the first of these fields that exists. Older trackers send objects as texts in JSON.
fn object(fields: &Value, names: &[&str]) -> Option<Value> {
    let field = names.iter().find_map(|name| fields.get(*name).filter(|value| !value.is_null()))?;
    match field {
        Value::String(json) => serde_json::from_str(json).ok(),
        other => Some(other.clone()),
    }
}

pub(super) fn reply(_: &TrackerRequest<'_>, _: &TrackedCounts) -> Response {
    text_reply(StatusCode::ACCEPTED, "ok")
}
