//! Findings as text and as JSON.

use super::gather::Observation;
use serde_json::json;
use tidemark_proto::v1::{Finding, Severity};

const STAGE_CHECK: &str = "way-of-events";

/// Conditions whose `check` in JSON is that of their stage.
const WAY_OF_EVENTS: [&str; 11] = [
    "no-nodes",
    "events-refused",
    "events-repeated",
    "journal-slow",
    "flush-failing",
    "commits-behind",
    "bucket-differs",
    "not-verified",
    "destination-failing",
    "destination-behind",
    "destination-refuses",
];

pub(crate) fn is_problem(finding: &Finding) -> bool {
    finding.severity() > Severity::Notice
}

pub(super) fn subject(finding: &Finding) -> &str {
    if finding.member.is_empty() { "cluster" } else { &finding.member }
}

pub(super) fn text(observed: &Observation, findings: &[Finding]) -> String {
    let mut text = format!("{}\n", summary(observed));
    if !findings.iter().any(is_problem) {
        text.push_str("Healthy: no problems found.\n");
    }
    for finding in findings {
        let Finding { condition, problem, remedy, .. } = finding;
        let severity = finding.severity().name().to_ascii_uppercase();
        let advice = if is_problem(finding) { "To do: " } else { "" };
        text.push_str(&format!(
            "\n{severity} {condition}: {}\n  {problem}\n  {advice}{remedy}\n",
            subject(finding)
        ));
    }
    text
}

fn counted(count: usize, one: &str) -> String {
    if count == 1 { format!("1 {one}") } else { format!("{count} {one}s") }
}

pub(crate) fn summary(observed: &Observation) -> String {
    let members = observed.members();
    let count_role = |role: &str| members.iter().filter(|member| member.role == role).count();
    let placed = observed.placement().map_or_else(String::new, |placement| {
        let shards = placement.shard_count as usize;
        let owners = placement.replication as usize;
        let owners = if observed.is_single() { 1 } else { owners };
        format!(", {}, {} each", counted(shards, "shard"), counted(owners, "owner"))
    });
    // The coordinator of the demo and of `node --single` is no member.
    let answering = observed.coordinators.iter().filter(|seen| seen.report.is_ok()).count();
    let coordinators = count_role("coordinator").max(answering);
    format!("{}, {}{placed}.", counted(count_role("node"), "node"), counted(coordinators, "coordinator"))
}

pub(super) fn json(observed: &Observation, findings: &[Finding]) -> String {
    let members: Vec<_> = observed
        .members()
        .iter()
        .map(|member| json!({ "id": member.id, "role": member.role, "state": member.state, "version": member.version }))
        .collect();
    let mut problems = Vec::new();
    let mut notices = Vec::new();
    for finding in findings {
        let list = if is_problem(finding) { &mut problems } else { &mut notices };
        if WAY_OF_EVENTS.contains(&&*finding.condition) {
            list.push(entry(finding, STAGE_CHECK, &finding.stage));
        } else {
            list.push(entry(finding, &finding.condition, subject(finding)));
        }
    }
    // Programs find every stage with a problem under one check, as docs/observing.md says.
    for finding in findings.iter().filter(|finding| is_problem(finding) && !finding.stage.is_empty()) {
        let stage = entry(finding, STAGE_CHECK, &finding.stage);
        if !problems
            .iter()
            .any(|listed| ["check", "subject", "severity"].iter().all(|&key| listed[key] == stage[key]))
        {
            problems.push(stage);
        }
    }
    let report = json!({ "healthy": problems.is_empty(), "members": members, "findings": problems, "notices": notices });
    format!("{report}\n")
}

fn entry(finding: &Finding, check: &str, subject: &str) -> serde_json::Value {
    json!({
        "severity": finding.severity().name(),
        "check": check,
        "subject": subject,
        "what": finding.problem,
        "remedy": finding.remedy,
        "condition": finding.condition,
        "member": finding.member,
    })
}
