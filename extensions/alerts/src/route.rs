//! `GET /v1/alerts?site=...`: the alerts of this coordinator, and their recent incidents.

use crate::delivery::message::incident_json;
use crate::detection::detector::Readiness;
use crate::detection::incident::Incident;
use crate::status::{AlertStatus, SharedStatus};
use axum::extract::State;
use axum::http::Uri;
use axum::{Extension, Json};
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::sync::Arc;
use tidemark_coordinator::{ApiError, Pairs, set_once};
use tidemark_model::data::calendar::ALL_SITES;
use tidemark_model::data::web::canonical;
use tidemark_server::access::token::Scope;
use tidemark_server::access::{Caller, Requirement};
use tidemark_server::routes::Shape::{self, Integer, List, Number, Object, Text};
use tidemark_server::routes::{Content, Field, Route, Routes};

const MAX_INCIDENTS: usize = 100;

const REPLY: Shape = Object(
    "Alerts",
    &[
        Field::required("alerts", List(&Shape::ANY_OBJECT)),
        Field::required("incidents", List(&INCIDENT)),
        Field::required("leftOut", Integer),
    ],
);

const INCIDENT: Shape = Object(
    "Incident",
    &[
        Field::required("id", Text),
        Field::required("alert", Text),
        Field::required("site", Text),
        Field::required("dimension", Text),
        Field::required("subject", Text),
        Field::required("direction", Text),
        Field::required("views", Integer),
        Field::required("usual", Number),
        Field::required("seconds", Integer),
        Field::required("since", Text),
        Field::required("until", Shape::TEXT_OR_NULL),
    ],
);

pub(crate) fn routes(statuses: Vec<SharedStatus>) -> Routes {
    let route = Route::get("/v1/alerts", Requirement::QUERY, "Alerts and their recent incidents")
        .manual("alerts.md#alerts-over-http")
        .parameters(&[Field::SITE.or_absent()])
        .reply(200, &[Content::Json(REPLY)]);
    Routes::default().route(route, get).with_state(Arc::new(statuses))
}

async fn get(
    State(statuses): State<Arc<Vec<SharedStatus>>>,
    Extension(caller): Extension<Caller>,
    uri: Uri,
) -> Result<Json<Value>, ApiError> {
    let site = parse_site(Pairs::of(&uri)?)?;
    if let Some(site) = &site {
        caller.may(Scope::Query, site)?;
    }
    let is_shown = |other: &str| {
        site.as_ref().is_none_or(|site| canonical::is_same_site(site, other))
            && caller.may(Scope::Query, other).is_ok()
    };
    // Each task locks only its own record, so holding all locks cannot deadlock.
    let locked: Vec<_> = statuses.iter().map(SharedStatus::lock).collect();
    Ok(Json(list(locked.iter().map(|status| &**status), is_shown)))
}

/// Returns the site that the parameters name; `None` for all sites.
fn parse_site(pairs: Pairs) -> Result<Option<String>, ApiError> {
    let mut site = String::new();
    for (name, value) in pairs {
        if name != "site" {
            return Err(ApiError::invalid_field(name, "is not a parameter: give site, or none"));
        }
        set_once(&mut site, name, value)?;
    }
    if site.is_empty() || site == ALL_SITES {
        return Ok(None);
    }
    let invalid = |_| ApiError::invalid_field("site", "is not a site: give a host name, or none for all");
    Ok(Some(canonical::site(&site).map_err(invalid)?.into_owned()))
}

fn list<'a>(statuses: impl Iterator<Item = &'a AlertStatus>, is_shown: impl Fn(&str) -> bool) -> Value {
    let mut alerts = Vec::new();
    let mut incidents: Vec<(&str, &str, &Incident)> = Vec::new();
    for status in statuses.filter(|status| status.site == ALL_SITES || is_shown(&status.site)) {
        alerts.push(alert_json(status));
        for incident in status.incidents() {
            // An alert about all sites watches only the dimension `site`.
            let site = if status.site == ALL_SITES { &incident.subject } else { &status.site };
            if is_shown(site) {
                incidents.push((&status.name, site, incident));
            }
        }
    }
    incidents.sort_by_key(|(_, _, incident)| (incident.until.map(Reverse), Reverse(incident.views)));
    let left_out = incidents.len().saturating_sub(MAX_INCIDENTS);
    let listed = incidents.into_iter().take(MAX_INCIDENTS).map(|(alert, site, incident)| {
        let mut json = incident_json(incident);
        json["alert"] = alert.into();
        json["site"] = site.into();
        json
    });
    json!({ "alerts": alerts, "incidents": listed.collect::<Vec<_>>(), "leftOut": left_out })
}

fn alert_json(status: &AlertStatus) -> Value {
    let watch = status.watched.iter().map(|(dimension, readiness)| {
        let state = match readiness {
            Some(Readiness::Ready) => "watching",
            Some(Readiness::Starting) => "starting",
            Some(Readiness::NoHistory) => "no_history",
            Some(Readiness::Full) => "full",
            None => "failing",
        };
        json!({ "dimension": dimension, "state": state })
    });
    json!({
        "name": status.name, "site": status.site, "since": status.since.to_string(), "watch": watch.collect::<Vec<_>>(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::detection::incident::{Direction, IncidentId};
    use std::time::Duration;
    use tidemark_model::data::time::EventTime;

    fn incident(id: u64, subject: &str, until_s: Option<i64>) -> Incident {
        Incident {
            id: IncidentId(id),
            dimension: "site".to_owned(),
            subject: subject.to_owned(),
            direction: Direction::More,
            views: 100,
            usual: 1.0,
            length: Duration::from_secs(20),
            since: EventTime::EPOCH,
            until: until_s.map(|seconds| EventTime::from_unix_ms(seconds * 1_000)),
        }
    }

    fn status(site: &str, incidents: impl IntoIterator<Item = Incident>) -> AlertStatus {
        let mut status = AlertStatus::new(site, site, &["site".to_owned()], EventTime::EPOCH);
        for incident in incidents {
            status.record(incident);
        }
        status
    }

    #[test]
    fn a_caller_sees_nothing_of_other_sites() {
        let ours = incident(1, "ours.example", None);
        let theirs = || (2..200).map(|id| incident(id, "theirs.example", None));
        let statuses = [status("theirs.example", theirs()), status(ALL_SITES, theirs().chain([ours]))];
        let reply = list(statuses.iter(), |site| site == "ours.example");
        assert!(!reply.to_string().contains("theirs"), "{reply}");
        assert_eq!(reply["incidents"][0]["site"], "ours.example");
        assert_eq!(reply["leftOut"], 0);
    }

    #[test]
    fn an_end_replaces_its_begin_and_the_oldest_ends_are_evicted() {
        let ended = (1..=300).flat_map(|id| [incident(id, "a", None), incident(id, "a", Some(id as i64))]);
        let statuses = [status("a", [incident(0, "a", None)].into_iter().chain(ended))];
        let reply = list(statuses.iter(), |_| true);
        assert_eq!(reply["incidents"][0]["until"], Value::Null);
        assert_eq!(reply["incidents"][1]["until"], "1970-01-01T00:05:00Z");
        assert_eq!(reply["leftOut"], 101);
        assert_eq!(reply["alerts"][0]["since"], "1970-01-01T00:01:40Z");
    }
}
