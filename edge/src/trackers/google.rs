//! Google Analytics 4: `gtag` (`/g/collect`), and the Measurement Protocol (`/mp/collect`).
//!
//! Facts from Google's *Measurement Protocol reference*, and from requests of `gtag`, whose format has no documentation.

use super::fields::{
    add_dimension, add_engaged, add_properties, add_revenue, device_hash, first, form, parse_json, text,
    with_campaign, wrong,
};
use super::{
    TrackedCounts, TrackedEvent, TrackedEvents, TrackerRequest, check_shared, collect_events, refund_id,
};
use crate::post::PostedEvent;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use serde_json::{Map, Value};
use std::collections::BTreeMap;
use tidemark_model::data::events::refund::is_refund;

/// Parameters that have a place of their own in an event.
const NO_PROPERTIES: [&str; 5] =
    ["page_location", "page_referrer", "page_title", "engagement_time_msec", "debug_mode"];

pub(super) fn parse(request: &TrackerRequest<'_>) -> Result<TrackedEvents, String> {
    let mut events = match request.path {
        "/mp/collect" => parse_protocol(request)?,
        _ => parse_tag(request)?,
    };
    // Equal refunds in one request are not retries of each other.
    let mut refunds: BTreeMap<String, u32> = BTreeMap::new();
    for TrackedEvent { event, .. } in events.iter_mut().flatten() {
        if !event.id.is_empty() && is_refund(&event.kind) {
            let count = refunds.entry(event.id.clone()).or_default();
            *count += 1;
            event.id = format!("{} {count}", event.id);
        }
    }
    Ok(events)
}

/// Reads a request of `gtag`. The query has what all events share, and the body a line for each event. A single event may be in the query.
fn parse_tag(request: &TrackerRequest<'_>) -> Result<TrackedEvents, String> {
    let shared = form(request.query.as_bytes());
    let lines =
        request.body.split(|&byte| byte == b'\n').map(<[u8]>::trim_ascii).filter(|line| !line.is_empty());
    check_shared(lines.clone().count(), request.query.len())?;
    let mut events = collect_events(lines, |line| {
        let mut fields = shared.clone();
        fields.append(&mut form(line));
        Some(event_of_tag(request, &fields))
    })?;
    if events.is_empty() {
        events.push(event_of_tag(request, &shared));
    }
    Ok(events)
}

fn event_of_tag(
    request: &TrackerRequest<'_>,
    fields: &BTreeMap<String, String>,
) -> Result<TrackedEvent, String> {
    let field = |name: &str| fields.get(name).cloned().unwrap_or_default();
    let url = field("dl");
    let site = request.site_of("dl", &url)?;
    // Without consent to analytics cookies (`G100`, `G110`), the client has another id on each page.
    let client = if field("gcs").ends_with('0') { String::new() } else { field("cid") };
    let mut event = PostedEvent {
        kind: kind(&field("en")).into(),
        url: with_campaign(url, ["cn", "cs", "cm", "ck", "cc"].map(field)).into(),
        referrer: field("dr").into(),
        device_hash: device_hash(&client),
        visitor: first([field("uid"), client]).into(),
        ..PostedEvent::default()
    };
    add_dimension(&mut event, "title", field("dt"));
    add_engaged(&mut event, &field("_et"));
    let parameter = |(name, value): (&String, &String)| {
        let name = name.strip_prefix("ep.").or_else(|| name.strip_prefix("epn."))?;
        Some((name.to_owned(), Value::String(value.clone())))
    };
    let parameters: Map<String, Value> = fields.iter().filter_map(parameter).collect();
    add_parameters(&mut event, parameters, &field("cu"));
    Ok(TrackedEvent { site, event, ..TrackedEvent::default() })
}

fn parse_protocol(request: &TrackerRequest<'_>) -> Result<TrackedEvents, String> {
    let posted = parse_json(request.body)?;
    let events = posted.get("events").and_then(Value::as_array);
    let events =
        events.ok_or(r#"events is missing: send {"client_id": "1.2", "events": [{"name": "..."}]}"#)?;
    let visitor = first(["user_id", "client_id"].map(|name| text(&posted, name)));
    let device_hash = device_hash(&text(&posted, "client_id"));
    let shared = ["user_agent", "ip_override", "timestamp_micros"].map(|name| text(&posted, name).len());
    check_shared(events.len(), visitor.len() + shared.iter().sum::<usize>())?;
    let parse = |posted_event: &Value| {
        let empty = Value::Object(Map::new());
        let parameters = posted_event.get("params").unwrap_or(&empty);
        let kind = kind(&text(posted_event, "name"));
        let url = request.page(text(parameters, "page_location"), kind == "view");
        let site = request.site_of("page_location", &url)?;
        let mut event = PostedEvent {
            kind: kind.into(),
            url: url.into(),
            referrer: text(parameters, "page_referrer").into(),
            visitor: visitor.clone().into(),
            device_hash,
            user_agent: text(&posted, "user_agent").into(),
            address: text(&posted, "ip_override").into(),
            time_ms: time_ms(posted_event)?.or(time_ms(&posted)?),
            ..PostedEvent::default()
        };
        add_dimension(&mut event, "title", text(parameters, "page_title"));
        add_engaged(&mut event, &text(parameters, "engagement_time_msec"));
        let parameters = parameters.as_object().cloned().unwrap_or_default();
        add_parameters(&mut event, parameters, "");
        Ok(TrackedEvent { site, event, ..TrackedEvent::default() })
    };
    collect_events(events.iter(), |one| Some(parse(one)))
}

fn time_ms(fields: &Value) -> Result<Option<i64>, String> {
    let micros = text(fields, "timestamp_micros");
    if micros.is_empty() {
        return Ok(None);
    }
    let whole =
        micros.parse::<i64>().map_err(|_| wrong("timestamp_micros", &micros, "microseconds since 1970"));
    Ok(Some(whole? / 1000))
}

/// Adds parameters as dimensions, except for those that have a place of their own.
fn add_parameters(event: &mut PostedEvent<'_>, mut parameters: Map<String, Value>, currency: &str) {
    let parameter = |parameters: &Map<String, Value>, name: &str| {
        parameters.get(name).map(|value| value.as_str().map_or_else(|| value.to_string(), str::to_owned))
    };
    let currency = first([currency.to_owned(), parameter(&parameters, "currency").unwrap_or_default()]);
    let is_purchase = event.kind.eq_ignore_ascii_case("purchase");
    if (is_purchase || is_refund(&event.kind))
        && let Some(value) = parameter(&parameters, "value")
        && add_revenue(event, &value, &currency)
    {
        parameters.remove("value");
    }
    add_dimension(event, "currency", currency.to_ascii_uppercase());
    for name in NO_PROPERTIES {
        parameters.remove(name);
    }
    add_properties(event, &parameters);
    let order = parameter(&parameters, "transaction_id").unwrap_or_default();
    if is_purchase {
        event.id = order;
    } else if is_refund(&event.kind) && event.values.contains_key("revenue_cents") {
        let details = parameter(&parameters, "refund_id").filter(|id| !id.is_empty()).unwrap_or_else(|| {
            format!("{} {}", event.time_ms.unwrap_or(0), parameter(&parameters, "items").unwrap_or_default())
        });
        event.id = refund_id(event, &order, &details);
    }
}

fn kind(name: &str) -> String {
    match name.trim() {
        "" | "page_view" => "view",
        "user_engagement" => "engage",
        other => other,
    }
    .to_owned()
}

pub(super) fn reply(_: &TrackerRequest<'_>, _: &TrackedCounts) -> Response {
    StatusCode::NO_CONTENT.into_response()
}
