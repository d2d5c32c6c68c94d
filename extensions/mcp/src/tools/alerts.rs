//! Tool `alerts`: incidents of a site, and the health of the cluster.
//!
//! Invariant: a site that no alert judges, and a cluster whose health is unknown, never look fine.

use crate::coordinator::CoordinatorClient;
use crate::error::ToolError;
use crate::report::{Quality, Report, cut};
use rmcp::model::object;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tidemark_model::data::calendar::ALL_SITES;

const MAX_FINDINGS: usize = 20;

const NOT_WATCHED: &str = "\
NOT WATCHED: this coordinator has no alert for the site, so it is unknown if anything is unusual. Use `compare` with versus=usual instead.";

const INCIDENT_FIELDS: &str = "\
An incident had `views` instead of `usual` within `seconds` when it was noticed, at `since`. `until` is null until views have been as \
usual for half an hour. Use `query` for current numbers, and `compare` with versus=usual for the reason.";

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct AlertList {
    alerts: Vec<Alert>,
    incidents: Vec<Value>,
    left_out: usize,
}

#[derive(Debug, Deserialize, Serialize)]
struct Alert {
    name: String,
    site: String,
    since: String,
    watch: Vec<Watch>,
}

#[derive(Debug, Deserialize, Serialize)]
struct Watch {
    dimension: String,
    state: String,
}

#[derive(Debug, Deserialize)]
struct Health {
    findings: Vec<Value>,
}

pub(super) async fn call(coordinator: &CoordinatorClient, site: Option<&str>) -> Result<Report, ToolError> {
    let (list, health) = tokio::join!(coordinator.get("/v1/alerts", site), coordinator.get("/v1/flow", None));
    let mut list: AlertList = list?;
    if let Some(site) = site.filter(|site| !["", ALL_SITES].contains(site)) {
        coordinator.may_query(site)?;
    }
    list.alerts.retain(|alert| alert.site == ALL_SITES || coordinator.may_query(&alert.site).is_ok());
    list.incidents
        .retain(|incident| coordinator.may_query(incident["site"].as_str().unwrap_or_default()).is_ok());
    let health = coordinator.may_query(ALL_SITES).map_err(ToolError::from).and(health);
    let mut report = report(list);
    add_health(&mut report, health);
    Ok(report)
}

fn report(AlertList { alerts, mut incidents, left_out }: AlertList) -> Report {
    let mut notes = Vec::new();
    if alerts.iter().all(|alert| alert.watch.is_empty()) {
        notes.push(NOT_WATCHED.to_owned());
    }
    for Alert { name, watch, .. } in &alerts {
        for Watch { dimension, state } in watch {
            if let Some(reason) = reason_not_to_judge(state) {
                notes.push(format!(
                    "PARTIAL: the alert {name} cannot judge {dimension} now, because {reason}."
                ));
            }
        }
    }
    let complete = notes.is_empty();
    if complete {
        let note = "COMPLETE: the listed alerts are watching, each from its time `since` on. Other sites, dimensions and times are unknown.";
        notes.push(note.to_owned());
    }
    let left_out = left_out + cut(&mut incidents);
    if left_out > 0 {
        notes.push(format!(
            "TRUNCATED: {left_out} older or smaller incidents are left out. Ask for one site."
        ));
    }
    let lasting = incidents.iter().filter(|incident| incident["until"].is_null()).count();
    if !incidents.is_empty() {
        let ended = incidents.len() - lasting;
        notes.push(format!(
            "UNUSUAL VIEWS: lasting incidents: {lasting}; ended ones: {ended}. {INCIDENT_FIELDS}"
        ));
    } else if complete {
        notes.push("They found nothing unusual.".to_owned());
    }
    let quality = Quality { complete, truncated: left_out > 0, running: lasting > 0, ..Quality::default() };
    Report { notes, quality, data: object(json!({ "alerts": alerts, "incidents": incidents })) }
}

fn reason_not_to_judge(state: &str) -> Option<&'static str> {
    match state {
        "watching" => None,
        "starting" => Some("it needs five minutes of views after a start or a failure"),
        "no_history" => Some("it has no views of a week ago to compare with"),
        "full" => Some("it has too many lasting incidents to notice further ones"),
        _ => Some("its queries fail or are partial"),
    }
}

fn add_health(report: &mut Report, health: Result<Health, ToolError>) {
    let note = match health {
        Ok(Health { mut findings }) => {
            let total = findings.len();
            findings.truncate(MAX_FINDINGS);
            report.data.insert("findings".to_owned(), findings.into());
            report.quality.truncated |= total > MAX_FINDINGS;
            if total == 0 {
                "CLUSTER HEALTHY: it has no findings.".to_owned()
            } else if total <= MAX_FINDINGS {
                format!("CLUSTER FINDINGS: {total}. Each has a severity, the problem and its remedy.")
            } else {
                format!(
                    "CLUSTER FINDINGS: {total}, TRUNCATED to {MAX_FINDINGS}. `tidemark doctor` shows all."
                )
            }
        }
        Err(error) if error.code == "permission_denied" => {
            "CLUSTER HEALTH UNKNOWN: only a token for all sites may see it.".to_owned()
        }
        Err(error) => {
            report.quality.complete = false;
            report.notes.retain(|note| !note.starts_with("COMPLETE"));
            report.notes.insert(0, format!("PARTIAL: the health of the cluster is unknown: {error}."));
            return;
        }
    };
    report.notes.push(note);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report_of(states: &[&str], incidents: Value) -> Report {
        let watch: Vec<Value> =
            states.iter().map(|state| json!({"dimension": "url", "state": state})).collect();
        let alert = json!({"name": "editors", "site": "example.com", "since": "2026-12-22T12:00:00Z", "watch": watch});
        report(
            serde_json::from_value(json!({"alerts": [alert], "incidents": incidents, "leftOut": 0})).unwrap(),
        )
    }

    #[test]
    fn nothing_is_unusual_only_if_all_alerts_are_watching() {
        let is_calm = |states: &[&str]| {
            let report = report_of(states, json!([]));
            assert_eq!(report.notes.join(" ").contains("nothing unusual"), report.quality.complete);
            report.quality.complete
        };
        assert!(is_calm(&["watching"]));
        for states in [&[][..], &["watching", "starting"], &["no_history"], &["full"], &["failing"]] {
            assert!(!is_calm(states), "{states:?}");
        }
    }

    #[test]
    fn incidents_stay_in_a_result_without_the_health() {
        let mut report =
            report_of(&["watching"], json!([{"until": null}, {"until": "2026-12-22T12:00:00Z"}]));
        add_health(&mut report, Err(ToolError::new("unavailable", "retry later")));
        assert!(report.notes[0].starts_with("PARTIAL") && !report.quality.complete, "{report:?}");
        assert!(report.notes[1].contains("lasting incidents: 1; ended ones: 1"), "{report:?}");
        assert!(!report.data.contains_key("findings"));
    }
}
