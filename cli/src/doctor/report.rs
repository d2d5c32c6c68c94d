//! Findings as text and as JSON.

use super::gather::Observation;
use serde_json::json;
use tidemark_proto::v1::{Finding, Severity};

/// Conditions that the released versions report as the check `way-of-events` of a stage. Programs rely on that in JSON.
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
    let to_json = |finding: &Finding| {
        let is_of_stage = WAY_OF_EVENTS.contains(&&*finding.condition);
        json!({
            "severity": finding.severity().name(),
            "check": if is_of_stage { "way-of-events" } else { &finding.condition },
            "subject": if is_of_stage { &finding.stage } else { subject(finding) },
            "what": finding.problem,
            "remedy": finding.remedy,
            "condition": finding.condition,
            "member": finding.member,
        })
    };
    let problems: Vec<_> = findings.iter().filter(|finding| is_problem(finding)).map(to_json).collect();
    let notices: Vec<_> = findings.iter().filter(|finding| !is_problem(finding)).map(to_json).collect();
    let report = json!({ "healthy": problems.is_empty(), "members": members, "findings": problems, "notices": notices });
    format!("{report}\n")
}
