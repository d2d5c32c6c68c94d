//! Comparisons of two clusters as JSON and CSV.

use super::{ClusterComparison, EventComparison, OneSidedEvent, Pair};
use serde_json::{Value, json};
use tidemark_coordinator::{CsvCell, CsvWriter};
use tidemark_model::data::calendar::Calendar;
use tidemark_proto::v1::value::Kind;

/// Reason for which a comparison has no single events.
pub const EVENTS_NOT_COMPARED: &str = "a token is not valid for single events: only rows are compared";

/// Formats a number; an absent one as an empty text.
pub fn shown_number(number: &Option<Kind>) -> String {
    match number {
        Some(Kind::Integer(number)) => number.to_string(),
        Some(Kind::Number(number)) => number.to_string(),
        Some(Kind::Text(text)) => text.clone(),
        None => String::new(),
    }
}

/// Converts a comparison to JSON, with at most `limit` rows and events each.
pub fn clusters_to_json(comparison: &ClusterComparison, limit: usize) -> Value {
    let rows = comparison.rows.iter().take(limit).map(|row| {
        json!({
            "time": row.time,
            "dimension": (!row.dimension.is_empty()).then_some(&row.dimension),
            "value": (!row.dimension.is_empty()).then_some(&row.value),
            "numbers": row.numbers.iter().map(pair).collect::<Vec<Value>>(),
        })
    });
    json!({
        "site": comparison.site,
        "from": comparison.from,
        "to": comparison.to,
        "step": comparison.step,
        "timezone": comparison.timezone,
        "versions": comparison.versions,
        "complete": comparison.missing.is_empty(),
        "missing": comparison.missing,
        "rowsCompared": comparison.compared,
        "rowsDifferent": comparison.different,
        "rows": rows.collect::<Vec<Value>>(),
        "oneSided": comparison.one_sided,
        "leftOut": comparison.left_out,
        "events": match &comparison.events {
            Some(events) => events_json(events, &calendar(comparison), limit),
            None => json!({ "notCompared": EVENTS_NOT_COMPARED }),
        },
    })
}

fn pair(pair: &Pair) -> Value {
    let number = |number: &Option<Kind>| match number {
        Some(Kind::Integer(number)) => Value::from(*number),
        Some(Kind::Number(number)) => Value::from(*number),
        Some(Kind::Text(_)) | None => Value::Null,
    };
    json!({ "measure": pair.measure, "ours": number(&pair.ours), "theirs": number(&pair.theirs) })
}

fn events_json(events: &EventComparison, calendar: &Calendar, limit: usize) -> Value {
    let listed = events.listed.iter().take(limit).map(|event| {
        json!({
            "id": event.id,
            "time": calendar.format(event.time),
            "url": event.url,
            "kind": event.kind,
            "only": side(event),
        })
    });
    json!({
        "same": events.same,
        "otherIds": events.other_ids,
        "onlyOurs": events.only_ours,
        "onlyTheirs": events.only_theirs,
        "readFrom": events.read_from.map(|time| calendar.format(time)),
        "complete": events.missing.is_empty(),
        "missing": events.missing,
        "listed": listed.collect::<Vec<Value>>(),
    })
}

fn side(event: &OneSidedEvent) -> &'static str {
    if event.is_ours { "ours" } else { "theirs" }
}

fn calendar(comparison: &ClusterComparison) -> Calendar {
    Calendar { timezone: comparison.timezone.parse().unwrap_or_default(), ..Calendar::default() }
}

/// Converts all differences to CSV, one number per line. An event that only one cluster has is a line of the dimension `event`.
pub fn clusters_to_csv(comparison: &ClusterComparison) -> Vec<u8> {
    let mut writer = CsvWriter::default();
    writer.row(["time", "dimension", "value", "measure", "here", "there"].map(CsvCell::text));
    for row in &comparison.rows {
        for Pair { measure, ours, theirs } in &row.numbers {
            let texts = [&row.time, &row.dimension, &row.value, measure].map(|text| CsvCell::text(text));
            let numbers = [ours, theirs].map(|number| CsvCell::value(number.as_ref()));
            writer.row(texts.into_iter().chain(numbers));
        }
    }
    let calendar = calendar(comparison);
    let events = comparison.events.iter().flat_map(|events| &events.listed);
    for event in events {
        let (ours, theirs) = if event.is_ours { ("1", "0") } else { ("0", "1") };
        let time = calendar.format(event.time);
        writer.row([&time, "event", &event.id, &event.kind, ours, theirs].map(CsvCell::text));
    }
    writer.finish()
}
