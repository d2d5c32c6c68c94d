//! Files that are made from the tables of metrics and conditions.
//!
//! To write the files, run `TIDEMARK_WRITE=1 cargo test -p tidemark-tests --test all generated`.

#![allow(clippy::unwrap_used, reason = "tests")]

use serde_json::json;
use std::fmt::Write as _;
use std::path::Path;
use tidemark_coordinator::health::{Alert, CONDITIONS, Condition, HealthMetrics};
use tidemark_proto::v1::Severity;
use tidemark_server::metrics::MetricGroup;
use tidemark_server::{access, telemetry};

const METRICS: [MetricGroup; 12] = [
    telemetry::process::TABLE,
    telemetry::CallMetrics::TABLE,
    telemetry::HttpMetrics::TABLE,
    access::metrics::AccessMetrics::TABLE,
    tidemark_node::NodeSeries::TABLE,
    tidemark_node::DestinationSeries::TABLE,
    tidemark_node::RegionSeries::TABLE,
    tidemark_membership::MembershipMeter::TABLE,
    tidemark_coordinator::CoordinatorMetrics::TABLE,
    HealthMetrics::TABLE,
    tidemark_alerts::AlertMetrics::TABLE,
    tidemark_edge::EdgeMetrics::TABLE,
];

/// Checks that `update` does not change a file, or writes the file.
pub(crate) fn check(file: &str, update: impl FnOnce(&str) -> String) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("..").join(file);
    let actual = std::fs::read_to_string(&path).unwrap();
    let expected = update(&actual);
    if std::env::var_os("TIDEMARK_WRITE").is_some() {
        return std::fs::write(path, expected).unwrap();
    }
    assert!(
        actual == expected,
        "{file} is out of date: TIDEMARK_WRITE=1 cargo test -p tidemark-tests --test all generated"
    );
}

/// Replaces the rows of the first table below a heading.
pub(crate) fn with_rows(page: &str, heading: &str, rows: &str) -> String {
    let section =
        page.find(&format!("# {heading}\n")).unwrap_or_else(|| panic!("the page has no heading {heading}"));
    let start = section + page[section..].find("--- |\n").unwrap() + "--- |\n".len();
    let old: usize =
        page[start..].lines().take_while(|line| line.starts_with('|')).map(|line| line.len() + 1).sum();
    [&page[..start], rows, &page[start + old..]].concat()
}

/// Replaces everything after the line that says so.
fn with_end(file: &str, end: &str) -> String {
    let mark = "Do not edit below.\n";
    [&file[..file.find(mark).unwrap()], mark, end].concat()
}

#[test]
fn the_page_of_metrics_has_the_rows_of_the_tables() {
    let mut sections = std::collections::BTreeMap::<&str, Vec<String>>::new();
    for table in METRICS {
        for row in table.rows {
            let kind = row.kind.as_str();
            let suffix = match kind {
                "counter" => "_total",
                "info" => "_info",
                _ => "",
            };
            let unit = row.name_and_unit().1.map(|unit| unit.as_str().to_owned()).unwrap_or_default();
            let labels: Vec<String> =
                table.scope.iter().chain(row.labels).map(|label| format!("`{label}`")).collect();
            let line = format!(
                "| `{}{suffix}` | {} | {kind} | {unit} | {} | {} |\n",
                row.name,
                table.from,
                labels.join(", "),
                row.help()
            );
            sections.entry(row.section).or_default().push(line);
        }
    }
    check("docs/metrics.md", |page| {
        sections.into_iter().fold(page.to_owned(), |page, (heading, mut rows)| {
            rows.sort();
            with_rows(&page, heading, &rows.concat())
        })
    });
}

#[test]
fn the_manual_lists_all_conditions() {
    let mut rows = String::new();
    for condition in CONDITIONS {
        let alert = match condition.alert {
            Some(Alert { name, .. }) => format!("[{name}](runbook.md#{})", name.to_lowercase()),
            None if condition.needs_visit() => "`doctor` only".to_owned(),
            None => String::new(),
        };
        _ = writeln!(
            rows,
            "| `{}` | {} | {} | {alert} |",
            condition.name, condition.meaning, condition.stage
        );
    }
    check("docs/conditions.md", |page| with_rows(page, "Conditions", &rows));
}

/// Returns each alert with the conditions that it reports.
fn alerts() -> Vec<(Alert, Vec<&'static Condition>)> {
    let mut alerts: Vec<(Alert, Vec<&Condition>)> = Vec::new();
    for condition in CONDITIONS {
        let Some(alert) = condition.alert else { continue };
        match alerts.iter_mut().find(|(other, _)| *other == alert) {
            Some((_, conditions)) => conditions.push(condition),
            None => alerts.push((alert, vec![condition])),
        }
    }
    alerts
}

fn urgency(alert: Alert) -> &'static str {
    if alert.is_page { "page" } else { "ticket" }
}

/// Returns the annotations of an alert as lines of YAML. The first condition describes it.
fn annotations(alert: Alert, condition: &Condition, node: &str, indent: usize) -> String {
    // A second sentence says when the condition is critical.
    let first_sentence = condition.meaning.split(". ").next().unwrap();
    let meaning = if alert.from == Severity::Critical { condition.meaning } else { first_sentence };
    let summary = json!(format!("{node}{meaning}."));
    let lines = [
        format!("summary: {summary}"),
        format!("description: {}", json!(condition.remedy)),
        format!("runbook: docs/runbook.md#{}", alert.name.to_lowercase()),
    ];
    lines.map(|line| format!("{:indent$}{line}\n", "")).concat()
}

#[test]
fn the_rules_of_prometheus_report_the_conditions() {
    let mut rules = String::new();
    for (alert, conditions) in alerts() {
        let names: Vec<&str> = conditions.iter().map(|condition| condition.name).collect();
        let mut series = format!("tidemark_condition{{condition=~\"{}\"}}", names.join("|"));
        if alert.is_intermittent {
            series = format!("max_over_time({series}[{}s])", alert.minutes * 20);
        }
        _ = write!(
            rules,
            "\n      - alert: {}\n        expr: max by (node) ({series}) >= {}\n        for: {}m\n        labels: {{ severity: {} }}\n        annotations:\n{}",
            alert.name,
            i32::from(alert.from),
            alert.minutes,
            urgency(alert),
            annotations(alert, conditions[0], "{{ with $labels.node }}{{ . }}: {{ end }}", 10),
        );
    }
    check("deploy/grafana/alerts.yml", |file| with_end(file, &rules));
}

/// Two coordinators report a severity that is too low for 20 minutes, and then the one of the alert.
#[test]
fn each_rule_has_a_test_at_its_severity_and_time() {
    let mut tests = String::new();
    for (alert, conditions) in alerts() {
        let name = alert.name;
        let from = i32::from(alert.from);
        _ = writeln!(tests, "\n  - name: {name}\n    interval: 1m\n    input_series:");
        for instance in ["a", "b"] {
            let condition = conditions[conditions.len() - 1].name;
            let series = format!(
                "tidemark_condition{{condition=\"{condition}\",node=\"n1\",instance=\"{instance}\"}}"
            );
            _ = writeln!(
                tests,
                "      - {{ series: '{series}', values: \"{}x19 {from}x{}\" }}",
                from - 1,
                alert.minutes.max(20)
            );
        }
        let fires_at = 20 + alert.minutes;
        _ = write!(
            tests,
            "    alert_rule_test:\n      - {{ eval_time: {}m, alertname: {name} }}\n      - eval_time: {fires_at}m\n        alertname: {name}\n        \
             exp_alerts:\n          - exp_labels: {{ severity: {}, node: n1 }}\n            exp_annotations:\n{}",
            fires_at - 1,
            urgency(alert),
            annotations(alert, conditions[0], "n1: ", 14),
        );
    }
    check("deploy/grafana/alerts_test.yml", |file| with_end(file, &tests));
}
