//! Messages of alerts.
//!
//! URLs and values of dimensions come from visitors. They stay text: without line breaks, shortened, and in their own direction.

use crate::config::AlertConfig;
use crate::detection::incident::{Direction, Incident};
use crate::detection::outbox::IncidentReport;
use crate::reading::why;
use serde_json::{Value, json};
use std::collections::BTreeSet;
use tidemark_coordinator::{isolated, readable_url};
use tidemark_model::data::calendar::{ALL_SITES, Calendar};
use tidemark_model::data::digits::thousands;
use tidemark_model::data::text::one_line;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical::listed_sites;
use tidemark_proto::v1;

/// Incidents in the text, and in the JSON of a message. Further ones are only counted.
const MAX_LINES: usize = 20;
const MAX_IN_JSON: usize = 100;
/// Characters of a subject in a text.
const MAX_SUBJECT: usize = 200;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct AlertMessage {
    /// Identity: the same from every coordinator, and in every repetition.
    pub(crate) id: String,
    pub(crate) at: EventTime,
    pub(crate) title: String,
    /// Further lines.
    pub(crate) lines: Vec<String>,
    /// Body for webhooks.
    pub(crate) json: Value,
    /// Forms with links, beside the text.
    pub(crate) html: Option<String>,
    pub(crate) slack_blocks: Option<Value>,
}

impl AlertMessage {
    /// Combines the parts of a message. `details` are the fields that depend on its kind.
    pub(crate) fn new(
        (id, kind): (String, &str),
        at: EventTime,
        alert: &AlertConfig,
        (title, lines): (String, Vec<String>),
        details: Value,
    ) -> Self {
        let mut json = json!({
            "id": id, "kind": kind, "alert": alert.name, "site": alert.site, "time": at.to_string(),
            "text": text(&title, &lines),
        });
        if let (Value::Object(json), Value::Object(details)) = (&mut json, details) {
            json.extend(details);
        }
        Self { id, at, title, lines, json, html: None, slack_blocks: None }
    }

    /// Names the owner's corrections that have changed the numbers.
    pub(crate) fn with_corrections(mut self, sentences: &BTreeSet<String>) -> Self {
        if !sentences.is_empty() {
            self.lines.extend(sentences.iter().cloned());
            self.json["text"] = self.text().into();
            self.json["corrections"] = json!(sentences);
        }
        self
    }

    pub(crate) fn text(&self) -> String {
        text(&self.title, &self.lines)
    }
}

fn text(title: &str, lines: &[String]) -> String {
    let lines = std::iter::once(title).chain(lines.iter().map(String::as_str));
    lines.collect::<Vec<_>>().join("\n")
}

pub(crate) fn of_incidents(
    alert: &AlertConfig,
    calendar: &Calendar,
    report: &IncidentReport,
    reasons: &[Option<v1::Why>],
    now: EventTime,
) -> AlertMessage {
    let IncidentReport { incidents, left_out } = report;
    let mut listed: Vec<Value> = incidents.iter().take(MAX_IN_JSON).map(incident_json).collect();
    let mut lines = Vec::new();
    for (at, incident) in incidents.iter().take(MAX_LINES).enumerate() {
        lines.push(line(incident, calendar));
        if let Some(Some(reason)) = reasons.get(at) {
            listed[at]["why"] = why::details(reason);
            let line =
                format!("  Since {}: {}", time_of_day(why::start(incident), calendar), why::sentence(reason));
            // A story and its site often have the same reason.
            if !lines.contains(&line) {
                lines.push(line);
            }
        }
    }
    let unlisted = incidents.len().saturating_sub(MAX_LINES) as u64 + left_out;
    if unlisted > 0 {
        lines.push(format!("and {unlisted} more"));
    }
    let site = site_name(&alert.site);
    let title = match (incidents.iter().filter(|incident| incident.until.is_none()).count(), &incidents[..]) {
        (0, _) => format!("{site}: views are as usual again"),
        (_, [one]) => format!("{site}: far {} views than usual", one.direction.name()),
        (_, incidents) => format!("{site}: unusual views ({})", incidents.len() as u64 + left_out),
    };
    let details = json!({
        "incidents": listed,
        "leftOut": incidents.len().saturating_sub(MAX_IN_JSON) as u64 + left_out,
    });
    AlertMessage::new((report.id().to_string(), "incidents"), now, alert, (title, lines), details)
}

pub(crate) fn incident_json(incident: &Incident) -> Value {
    json!({
        "id": incident.id.to_string(),
        "dimension": incident.dimension,
        "subject": incident.subject,
        "direction": incident.direction.name(),
        "views": incident.views,
        "usual": (incident.usual * 10.0).round() / 10.0,
        "seconds": incident.length.as_secs(),
        "since": incident.since.to_string(),
        "until": incident.until.map(|until| until.to_string()),
    })
}

fn line(incident: &Incident, calendar: &Calendar) -> String {
    let subject = printable(&incident.dimension, &incident.subject);
    let subject = match incident.dimension.as_str() {
        "url" => subject,
        dimension => format!("{dimension} {subject}"),
    };
    if let Some(until) = incident.until {
        return format!("{subject}: as usual again since {}", time_of_day(until, calendar));
    }
    let views = thousands(incident.views);
    let seconds = incident.length.as_secs();
    let usual = match (incident.direction, incident.usual) {
        (Direction::More, 0.0) => "hardly viewed before".to_owned(),
        (_, usual) if usual < 9.95 => format!("usually {usual:.1}"),
        (_, usual) => format!("usually {}", thousands(usual.round() as u64)),
    };
    format!("{subject}: {views} views in {seconds} seconds, {usual}")
}

fn time_of_day(time: EventTime, calendar: &Calendar) -> String {
    let minute = calendar.minute_of_day(time);
    format!("{:02}:{:02}", minute / 60, minute % 60)
}

pub(crate) fn site_name(site: &str) -> String {
    match listed_sites(site).count() {
        1 if site == ALL_SITES => "All sites".to_owned(),
        1 => printable("site", site),
        count => format!("{count} sites"),
    }
}

/// Returns a value of a dimension in one line of limited length.
pub(crate) fn printable(dimension: &str, value: &str) -> String {
    let text = match dimension {
        "url" | "referrer_url" => readable_url(value),
        _ => value.into(),
    };
    let text = one_line(&text, " ");
    let mut letters = text.chars();
    let start: String = letters.by_ref().take(MAX_SUBJECT).collect();
    isolated(&if letters.next().is_some() { format!("{start}...") } else { start })
}
