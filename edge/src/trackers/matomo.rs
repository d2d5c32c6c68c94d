//! Matomo: `matomo.php` and `piwik.php`, with one request in the query or a form, or many in JSON.
//!
//! Facts from Matomo's *Tracking HTTP API*, and from `core/Tracker`, which decides what a request is.

use super::fields::{
    add_dimension, add_properties, add_revenue, add_value, device_hash, first, flat, form, parse_json,
    time_ms, with_tag, wrong,
};
use super::{TrackedCounts, TrackedEvent, TrackedEvents, TrackerRequest, check_shared, collect_events};
use crate::api::http::pixel_reply;
use crate::post::PostedEvent;
use axum::Json;
use axum::response::{IntoResponse, Response};
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// Times of a page view, which add up to its load time.
const LOAD_TIMES: [&str; 6] = ["pf_net", "pf_srv", "pf_tfr", "pf_dm1", "pf_dm2", "pf_onl"];

/// Names of the parameters of a link. Matomo also reads them after `#`.
const TAGS: [&[&str]; 3] = [
    &[
        "utm_campaign",
        "mtm_campaign",
        "pk_campaign",
        "matomo_campaign",
        "piwik_campaign",
        "mtm_cpn",
        "pk_cpn",
    ],
    &["utm_source", "mtm_source", "pk_source"],
    &["utm_medium", "mtm_medium", "pk_medium"],
];

type Fields = BTreeMap<String, String>;

pub(super) fn parse(request: &TrackerRequest<'_>) -> Result<TrackedEvents, String> {
    if !is_bulk(request) {
        let mut fields = form(request.query.as_bytes());
        fields.append(&mut form(request.body));
        return Ok(event(request, &fields).transpose().into_iter().collect());
    }
    let bulk = parse_json(request.body)?;
    let requests = bulk.get("requests").and_then(Value::as_array);
    let requests =
        requests.ok_or(r#"requests is missing: send {"requests": ["?idsite=1&rec=1&url=..."]}"#)?;
    check_shared(requests.len(), request.referer.len())?;
    let parse = |one: &Value| match one {
        Value::String(query) => event(request, &form(query_of(query).as_bytes())),
        Value::Object(fields) => event(request, &flat(fields)),
        other => {
            Err(wrong("an element of requests", &other.to_string(), "a query string like ?idsite=1&rec=1"))
        }
    };
    collect_events(requests.iter(), |one| parse(one).transpose())
}

fn is_bulk(request: &TrackerRequest<'_>) -> bool {
    request.body.trim_ascii_start().starts_with(b"{")
}

/// Returns the query of a request in a list, which may be a whole address.
fn query_of(request: &str) -> &str {
    match request.split_once('?') {
        Some((address, query)) if !address.contains('=') => query,
        _ => request,
    }
}

/// Returns `None` for requests that are no events by design.
fn event(request: &TrackerRequest<'_>, fields: &Fields) -> Result<Option<TrackedEvent>, String> {
    let parameter = |name: &str| fields.get(name).cloned().unwrap_or_default();
    let has = |name: &str| fields.get(name).is_some_and(|value| !value.is_empty());
    if fields.get("rec").is_some_and(|rec| rec == "0") {
        return Ok(None);
    }
    let Some(kind) = kind(fields) else { return Ok(None) };
    let target = first([parameter("download"), parameter("link")]);
    let referrer = parameter("urlref");
    // An image without a script has only the page that shows it.
    let shown_by = if referrer.is_empty() { request.referer } else { "" };
    let url = request.page(first([parameter("url"), target.clone(), shown_by.to_owned()]), kind == "view");
    // Servers send the target of a link as its page, also if it belongs to another company.
    let site = if url != target {
        request.site_of("url", &url)?
    } else if kind == "download" {
        request.linking_site(&[&url, &referrer])?
    } else {
        request.linking_site(&[&referrer])?
    };
    let mut event = PostedEvent {
        url: TAGS.iter().fold(url, |url, names| with_tag(url, names)).into(),
        referrer: referrer.into(),
        device_hash: device_hash(&first([parameter("cid"), parameter("_id")])),
        visitor: first([parameter("uid"), parameter("cid"), parameter("_id")]).into(),
        user_agent: parameter("ua").into(),
        address: parameter("cip").into(),
        time_ms: time_ms("cdt", &parameter("cdt"))?,
        ..PostedEvent::default()
    };
    let mut sent_ms = None;
    if has("cdo") {
        let ago = parameter("cdo")
            .parse::<i64>()
            .map_err(|_| wrong("cdo", &parameter("cdo"), "seconds before now"))?;
        let ago_ms = ago.saturating_abs().saturating_mul(1000);
        // Without a time, the event is that old by a clock that shows 0.
        sent_ms = event.time_ms.is_none().then_some(0);
        event.time_ms = Some(event.time_ms.unwrap_or(0).saturating_sub(ago_ms));
    }
    match kind {
        "purchase" => {
            event.id = parameter("ec_id");
            add_revenue(&mut event, &parameter("revenue"), "");
        }
        "goal" => {
            add_dimension(&mut event, "goal", parameter("idgoal"));
            add_revenue(&mut event, &parameter("revenue"), "");
        }
        "view" => add_dimension(&mut event, "title", parameter("action_name")),
        "search" => add_dimension(&mut event, "search", parameter("search")),
        "download" | "outbound_link" => add_dimension(&mut event, "link_url", target),
        "content_impression" | "content_interaction" => {
            for (name, field) in
                [("content_name", "c_n"), ("content_piece", "c_p"), ("content_target", "c_t")]
            {
                add_dimension(&mut event, name, parameter(field));
            }
        }
        EVENT => {
            add_dimension(&mut event, "event_category", parameter("e_c"));
            add_dimension(&mut event, "event_name", parameter("e_n"));
            add_value(&mut event, "event_value", &parameter("e_v"));
        }
        _ => {}
    }
    event.kind = if kind == EVENT { parameter("e_a").into() } else { kind.into() };
    let load_ms = LOAD_TIMES.iter().filter_map(|name| fields.get(*name)?.parse::<i64>().ok());
    let load_ms = load_ms.filter(|ms| *ms > 0).fold(0, i64::saturating_add);
    if load_ms > 0 {
        event.values.insert("load_ms".to_owned(), load_ms);
    }
    let is_custom = |name: &str| {
        name.strip_prefix("dimension")
            .is_some_and(|number| !number.is_empty() && number.bytes().all(|byte| byte.is_ascii_digit()))
    };
    let custom = fields.iter().filter(|(name, _)| is_custom(name));
    add_properties(&mut event, &custom.map(|(name, value)| (name.clone(), value.clone().into())).collect());
    Ok(Some(TrackedEvent { site, id: None, sent_ms, event }))
}

/// Stands for events that have a name of their own.
const EVENT: &str = "";

/// Returns the kind of a request, in the order in which Matomo decides. `None` is a request for a plugin.
fn kind(fields: &Fields) -> Option<&'static str> {
    let has = |name: &str| fields.get(name).is_some_and(|value| !value.is_empty());
    let goal = fields.get("idgoal").and_then(|goal| goal.parse::<i64>().ok());
    Some(match goal {
        // The page is still open.
        _ if fields.get("ping").is_some_and(|ping| ping == "1") => "engage",
        Some(0) | None if has("ec_id") => "purchase",
        // The revenue is that of all items in the cart, each time.
        Some(0) => "cart_update",
        Some(1..) => "goal",
        _ if has("download") => "download",
        _ if has("link") => "outbound_link",
        _ if has("e_a") => EVENT,
        _ if has("c_n") && has("c_i") => "content_interaction",
        _ if has("c_n") => "content_impression",
        _ if has("search") => "search",
        _ if fields.get("ca").is_some_and(|ca| ca == "1") => return None,
        _ => "view",
    })
}

pub(super) fn reply(request: &TrackerRequest<'_>, counts: &TrackedCounts) -> Response {
    if is_bulk(request) {
        let reply = json!({ "status": "success", "tracked": counts.accepted, "invalid": counts.rejected });
        return Json(reply).into_response();
    }
    pixel_reply()
}
