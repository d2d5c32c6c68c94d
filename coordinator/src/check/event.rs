//! Counted event, as the rules of a check see it.

use super::Subject;
use super::personal::{self, PersonalField};
use super::report::{EventRow, Outcome, cut, quoted};
use crate::output::stored_event_json::text;
use tidemark_model::data::events::event::OTHER_REQUEST;
use tidemark_model::data::schema::{Aggregate, Measure};
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::enrich::PAGE;
use tidemark_model::data::web::visits::{VISIT_MS, VISIT_START, VISIT_VIEW};
use tidemark_proto::v1;

const MAX_IGNORED_NAMES: usize = 8;

#[derive(Clone, Debug)]
pub(super) struct CountedEvent {
    pub(super) time: EventTime,
    pub(super) row: EventRow,
    /// A person's browser sent this view to an edge. Logs and servers do not count as browsers.
    pub(super) is_browser_view: bool,
    /// The view has a field that only a script on the page knows. A pixel has none.
    pub(super) has_tracker_fields: bool,
    /// The view did not follow a link of the site.
    pub(super) is_arrival: bool,
    pub(super) starts_visit: bool,
    /// A measure counts the event by its kind or by one of its values.
    pub(super) is_measured: bool,
    pub(super) personal_fields: Vec<PersonalField>,
    /// Dimension `request`, also if the schema lacks it.
    request: String,
}

impl CountedEvent {
    pub(super) fn of(stored: &v1::StoredEvent, subject: &Subject) -> Option<Self> {
        let event = stored.event.as_ref()?;
        let url = text(&event.url);
        let dimension = |name: &str| {
            let entry = event.dimensions.iter().rfind(|entry| entry.key == name.as_bytes());
            entry.map_or("", |entry| text(&entry.value))
        };
        let has_value = |name: &str| event.values.iter().any(|entry| entry.key == name.as_bytes());
        let kind = text(&event.kind);
        let adds_to = |measure: &&Measure| {
            let has_input = match &measure.aggregate {
                Aggregate::Count => true,
                Aggregate::Unique | Aggregate::Active | Aggregate::Moments(_) => event.visitor_hash != 0,
                Aggregate::Sum(value) | Aggregate::Distribution(value) => has_value(value),
            };
            has_input && measure.counts(kind)
        };
        let measures: Vec<&Measure> = subject.schema.measures().iter().filter(adds_to).collect();
        // Any event of a person adds to its visitor and to the time of its visit.
        let is_specific = |measure: &&Measure| {
            measure.event_kind.is_some()
                || (measure.aggregate != Aggregate::Unique && measure.aggregate.value() != Some(VISIT_MS))
        };
        let outcome = match kind {
            "view" => Outcome::View,
            OTHER_REQUEST => Outcome::Request,
            _ => Outcome::Event,
        };
        let visit = if has_value(VISIT_START) {
            "starts"
        } else if has_value(VISIT_VIEW) || has_value(VISIT_MS) {
            "continues"
        } else {
            ""
        };
        let time = EventTime::from_unix_ms(event.time_ms);
        let mut row = EventRow {
            id: stored.id.clone(),
            time: subject.calendar.format(time),
            outcome,
            kind: kind.to_owned(),
            url: url.to_owned(),
            visit: visit.to_owned(),
            source: source(dimension("source"), dimension("channel")),
            measures: measures.iter().map(|measure| measure.name.clone()).collect(),
            ..EventRow::default()
        };
        if event.visitor_hash != 0 {
            row.visitor = format!("{:016x}", event.visitor_hash);
        }
        if outcome == Outcome::Request {
            row.why = why_no_view(dimension("request"), dimension("device"), dimension("browser"));
        }
        add_fields(&mut row, event, subject);
        // Edges set `request`, logs also `status`. The browser of an HTTP library is `other`.
        let is_browser_view = outcome == Outcome::View
            && dimension("request") == PAGE
            && dimension("status").is_empty()
            && !matches!(dimension("browser"), "" | "other");
        Some(Self {
            time,
            row,
            is_browser_view,
            has_tracker_fields: !dimension("title").is_empty() || has_value("load_ms"),
            is_arrival: outcome == Outcome::View && dimension("channel") != "internal",
            starts_visit: has_value(VISIT_START),
            is_measured: measures.iter().any(is_specific),
            personal_fields: personal::fields(event, subject),
            request: cut(dimension("request")),
        })
    }

    pub(super) fn is_of_person(&self) -> bool {
        self.row.outcome != Outcome::Request
    }

    pub(super) fn request(&self) -> &str {
        if self.request.is_empty() { "other" } else { &self.request }
    }

    pub(super) fn url(&self) -> &str {
        &self.row.url
    }

    pub(super) fn dimension(&self, name: &str) -> &str {
        self.row.dimensions.get(name).map_or("", String::as_str)
    }
}

pub(super) fn without_query(url: &str) -> &str {
    url.split_once('?').map_or(url, |(path, _)| path)
}

fn add_fields(row: &mut EventRow, event: &v1::Event, Subject { schema, .. }: &Subject) {
    for entry in event.dimensions.iter().filter(|entry| !entry.value.is_empty()) {
        let name = text(&entry.key);
        if schema.dimension_index(name).is_some() {
            row.dimensions.insert(name.to_owned(), cut(text(&entry.value)));
        } else if schema.misses_dimension(name) && row.ignored_dimensions.len() < MAX_IGNORED_NAMES {
            row.ignored_dimensions.push(name.to_owned());
        }
    }
    for entry in &event.values {
        let name = text(&entry.key);
        if schema.reads_value(name) {
            row.values.insert(name.to_owned(), entry.value);
        } else if schema.misses_value(name) && row.ignored_values.len() < MAX_IGNORED_NAMES {
            row.ignored_values.push(name.to_owned());
        }
    }
}

fn source(source: &str, channel: &str) -> String {
    if source.is_empty() || channel.is_empty() {
        return cut(if source.is_empty() { channel } else { source });
    }
    format!("{} ({})", cut(source), cut(channel))
}

fn why_no_view(request: &str, device: &str, browser: &str) -> String {
    match (request, device) {
        ("", _) => "its kind is http_request".to_owned(),
        (_, "bot") => format!("a bot: {} ({})", cut(browser), cut(request)),
        ("error", _) => {
            "an error page; if it is a real page, give its tracker data-status=\"200\"".to_owned()
        }
        ("prefetch", _) => "the browser fetched it ahead".to_owned(),
        ("preview", _) => "the preview of a draft".to_owned(),
        ("spam", _) => "its referrer is spam".to_owned(),
        _ => format!("its request is {}", quoted(request)),
    }
}
