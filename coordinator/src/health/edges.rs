//! Judges the reports of edges. The functions are pure.

use super::Verdict;
use super::format::{duration, names};
use std::time::Duration;
use tidemark_model::data::digits::thousands;
use tidemark_proto::v1::{self, Severity};

/// Returns each edge once, by address. Two nodes list an edge for some seconds after shard 0 has moved, and the newer report holds.
pub(super) fn all(flow: &v1::Flow) -> Vec<&v1::EdgeStatus> {
    let statuses = flow.members.iter().filter_map(|member| member.status.as_ref());
    let mut edges = Vec::from_iter(statuses.flat_map(|status| &status.edges));
    edges.sort_by_key(|edge| (edge.id, edge.report_age_ms));
    edges.dedup_by_key(|edge| edge.id);
    edges.sort_by(|a, b| a.address.cmp(&b.address));
    edges
}

/// Returns the sum of a count over the reports of these edges.
pub(super) fn total(edges: &[&v1::EdgeStatus], count: impl Fn(&v1::EdgeReport) -> u64) -> u64 {
    edges.iter().filter_map(|edge| edge.report.as_ref()).map(count).fold(0, u64::saturating_add)
}

fn subject(edges: &[&v1::EdgeStatus]) -> String {
    let addresses = names(&Vec::from_iter(edges.iter().map(|edge| edge.address.as_str())));
    if edges.len() == 1 {
        format!("The edge at {addresses} has")
    } else {
        format!("The edges at {addresses} have")
    }
}

/// An edge that was stopped on purpose is a finding only if it has left events behind, or if no other one runs.
pub(super) fn silent(flow: &v1::Flow) -> Option<Verdict> {
    let mut edges = all(flow);
    let has_running = edges.iter().any(|edge| !edge.is_silent);
    edges.retain(|edge| {
        let is_done =
            edge.report.as_ref().is_some_and(|report| report.has_stopped && report.spooled_events == 0);
        edge.is_silent && !(is_done && has_running)
    });
    let silence = duration(Duration::from_millis(edges.iter().map(|edge| edge.report_age_ms).min()?));
    let has_failed = total(&edges, |report| u64::from(!report.has_stopped)) > 0;
    let state = if has_failed { "silent" } else { "stopped" };
    let mut sentences = vec![format!("{} been {state} for {silence}.", subject(&edges))];
    if let spooled @ 1.. = total(&edges, |report| report.spooled_events) {
        sentences.push(format!("Events on disk at the last report: {}.", thousands(spooled)));
    }
    if !has_running {
        sentences.push("No other edge reports.".to_owned());
    }
    let severity = if has_failed && !has_running { Severity::Critical } else { Severity::Warning };
    Some((severity, sentences.join(" ")))
}

pub(super) fn full(flow: &v1::Flow) -> Option<Verdict> {
    let mut edges = all(flow);
    edges.retain(|edge| !edge.is_silent && edge.report.as_ref().is_some_and(|report| report.is_spool_full));
    (!edges.is_empty())
        .then(|| (Severity::Critical, format!("{} a full spool, so events are refused.", subject(&edges))))
}
