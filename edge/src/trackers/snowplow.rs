//! Snowplow: `POST /com.snowplowanalytics.snowplow/tp2`, and `GET /i`.
//!
//! Facts from Snowplow's documentation, *Snowplow Tracker Protocol* and *Ecommerce events and entities*.

use super::fields::{
    add_dimension, add_properties, add_revenue, add_value, device_hash, first, flat, form, parse_json, text,
    wrong,
};
use super::{
    TrackedCounts, TrackedEvent, TrackedEvents, TrackerRequest, check_shared, collect_events, text_reply,
};
use crate::api::http::pixel_reply;
use crate::post::PostedEvent;
use axum::http::StatusCode;
use axum::response::Response;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde_json::Value;
use std::collections::BTreeMap;

type Fields = BTreeMap<String, String>;

pub(super) fn parse(request: &TrackerRequest<'_>) -> Result<TrackedEvents, String> {
    if request.body.is_empty() {
        let event = event(request, &form(request.query.as_bytes()));
        return Ok(event.transpose().into_iter().collect());
    }
    let posted = parse_json(request.body)?;
    let all = posted.get("data").and_then(Value::as_array);
    let all = all.ok_or(r#"data is missing: send {"schema": "...", "data": [{"e": "pv", "url": "..."}]}"#)?;
    check_shared(all.len(), request.referer.len())?;
    let parse = |one: &Value| match one {
        Value::Object(fields) => event(request, &flat(fields)),
        other => Err(wrong("an element of data", &other.to_string(), r#"an event like {"e": "pv"}"#)),
    };
    collect_events(all.iter(), |one| parse(one).transpose())
}

/// Returns `None` for the items of a transaction, which is an event itself.
fn event(request: &TrackerRequest<'_>, fields: &Fields) -> Result<Option<TrackedEvent>, String> {
    let parameter = |name: &str| fields.get(name).cloned().unwrap_or_default();
    let ms = |name: &str| fields.get(name).and_then(|ms| ms.parse::<i64>().ok());
    let url = request.page(first([parameter("url"), request.referer.to_owned()]), parameter("e") == "pv");
    let site = request.site_of("url", &url)?;
    // The application has set a true timestamp by a clock that it trusts.
    let (time_ms, sent_ms) = match ms("ttm") {
        Some(true_ms) => (Some(true_ms), None),
        None => (ms("dtm"), ms("stm")),
    };
    let mut event = PostedEvent {
        url: url.into(),
        referrer: parameter("refr").into(),
        device_hash: device_hash(&first([parameter("duid"), parameter("nuid")])),
        visitor: first([parameter("uid"), parameter("duid"), parameter("nuid")]).into(),
        user_agent: parameter("ua").into(),
        address: parameter("ip").into(),
        time_ms,
        ..PostedEvent::default()
    };
    let kind = match parameter("e").as_str() {
        "pv" => {
            add_dimension(&mut event, "title", parameter("page"));
            "view".to_owned()
        }
        // The page is still open.
        "pp" => "engage".to_owned(),
        "se" => {
            for (name, field) in
                [("event_category", "se_ca"), ("event_name", "se_la"), ("event_property", "se_pr")]
            {
                add_dimension(&mut event, name, parameter(field));
            }
            add_value(&mut event, "event_value", &parameter("se_va"));
            parameter("se_ac")
        }
        "tr" => {
            add_revenue(&mut event, &parameter("tr_tt"), &parameter("tr_cu"));
            event.id = parameter("tr_id");
            "purchase".to_owned()
        }
        "ti" => return Ok(None),
        "ue" => {
            let described = described(fields, "ue_pr", "ue_px")?;
            let data = described.get("data").cloned().unwrap_or_default();
            let name = schema_name(&data)?;
            event.kind = name.clone().into();
            if let Some(Value::Object(properties)) = data.get("data") {
                add_properties(&mut event, properties);
            }
            let action =
                if name == "snowplow_ecommerce_action" { text(&data["data"], "type") } else { String::new() };
            if action == "transaction" {
                let transaction = entity(fields, "transaction");
                add_revenue(&mut event, &text(&transaction, "revenue"), &text(&transaction, "currency"));
                event.id = text(&transaction, "transaction_id");
                "purchase".to_owned()
            } else if action == "refund" {
                let refund = entity(fields, "refund");
                add_revenue(&mut event, &text(&refund, "refund_amount"), &text(&refund, "currency"));
                action
            } else {
                name
            }
        }
        other => return Err(wrong("e", other, "pv, pp, se, ue, tr or ti")),
    };
    event.kind = kind.into();
    let id = fields.get("eid").cloned();
    Ok(Some(TrackedEvent { site, id, sent_ms, event }))
}

/// Returns the JSON of a field, or of its encoded form.
fn described(fields: &Fields, plain: &str, encoded: &str) -> Result<Value, String> {
    if let Some(text) = fields.get(plain) {
        return parse_json(text.as_bytes()).map_err(|error| format!("{plain}: {error}"));
    }
    let text =
        fields.get(encoded).ok_or_else(|| format!("{plain} is missing: send the data of the event"))?;
    let text = URL_SAFE_NO_PAD.decode(text.trim_end_matches('='));
    parse_json(&text.map_err(|error| format!("{encoded}: {error}"))?)
        .map_err(|error| format!("{encoded}: {error}"))
}

/// Returns the data of an entity that describes an event further; null if it has none of this name.
fn entity(fields: &Fields, name: &str) -> Value {
    let contexts = described(fields, "co", "cx").unwrap_or_default();
    let mut entities = contexts["data"].as_array().into_iter().flatten();
    let named = entities.find(|one| schema_name(one).is_ok_and(|schema| schema == name));
    named.map(|one| one["data"].clone()).unwrap_or_default()
}

/// Returns the name in `iglu:VENDOR/NAME/jsonschema/VERSION`.
fn schema_name(described: &Value) -> Result<String, String> {
    let schema = text(described, "schema");
    let name = schema.split('/').nth(1).filter(|name| !name.is_empty()).map(str::to_owned);
    name.ok_or_else(|| wrong("schema", &schema, "iglu:VENDOR/NAME/jsonschema/VERSION"))
}

pub(super) fn reply(request: &TrackerRequest<'_>, _: &TrackedCounts) -> Response {
    if request.body.is_empty() { pixel_reply() } else { text_reply(StatusCode::OK, "ok") }
}
