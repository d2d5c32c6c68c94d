//! Findings as text and as JSON.

use super::finding::Finding;
use super::gather::Observation;
use serde_json::json;

pub(super) fn text(observed: &Observation, findings: &[Finding]) -> String {
    let mut text = format!("{}\n", summary(observed));
    if findings.is_empty() {
        text.push_str("Healthy: no problems found.\n");
    }
    for Finding { severity, check, subject, what, remedy } in findings {
        let severity = severity.name().to_ascii_uppercase();
        text.push_str(&format!("\n{severity} {check}: {subject}\n  {what}\n  To do: {remedy}\n"));
    }
    text
}

fn counted(count: usize, one: &str) -> String {
    if count == 1 { format!("1 {one}") } else { format!("{count} {one}s") }
}

fn summary(observed: &Observation) -> String {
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
    let findings: Vec<_> = findings
        .iter()
        .map(|finding| {
            json!({
                "severity": finding.severity.name(),
                "check": finding.check,
                "subject": finding.subject,
                "what": finding.what,
                "remedy": finding.remedy,
            })
        })
        .collect();
    let report = json!({ "healthy": findings.is_empty(), "members": members, "findings": findings });
    format!("{report}\n")
}
