//! Findings about an observed cluster.
//!
//! The functions are pure. The conditions and their thresholds are in `tidemark_coordinator::health`.

use super::gather::{Failure, Observation, names};
use crate::show::facts::reasons;
use tidemark_coordinator::health::{self, Probe, Unanswered, Visit};
use tidemark_model::cluster::member::Role;
use tidemark_proto::v1;

/// Returns all findings, the most severe first.
pub(super) fn all(observed: &Observation) -> Vec<v1::Finding> {
    let mut findings = if observed.reports().next().is_none() {
        judge_members(observed)
    } else {
        observed.reports().flat_map(|report| report.findings.clone()).collect()
    };
    findings.extend(health::judge_visit(&visit(observed)));
    health::most_severe_first(findings)
}

/// Judges the members in place of a coordinator, for when none answers.
pub(super) fn judge_members(observed: &Observation) -> Vec<v1::Finding> {
    let mut times_ms: Vec<i64> = observed.healths().map(|(_, health)| health.time_ms).collect();
    times_ms.sort_unstable();
    let flow = v1::Flow {
        // This machine's clock may be the wrong one.
        time_ms: times_ms.get(times_ms.len() / 2).copied().unwrap_or(observed.now.as_unix_ms()),
        members: observed.members().to_vec(),
        missing: observed.missing().to_vec(),
        placement: observed.placement().cloned(),
        ..v1::Flow::default()
    };
    let before = observed.node.as_ref().map_or(&[][..], |report| &report.before.members);
    health::judge_report(&flow, before, observed.watched_for)
}

fn visit(observed: &Observation) -> Visit {
    let mut visit = Visit::default();
    let mut unanswered = |role, name: &String, failure: &Failure| {
        visit.unanswered.push(Unanswered {
            role,
            name: name.clone(),
            error: failure.message.clone(),
            is_denied: failure.is_denied,
        });
    };
    match &observed.node {
        Err(failure) => unanswered(Role::Node, &observed.to, failure),
        Ok(report) => {
            visit.nodes = Some(names(&report.after.members));
            visit.clock_uncertainty = report.uncertainty;
            let offsets =
                observed.healths().map(|(id, health)| (id.to_owned(), health.time_ms - report.local_time_ms));
            visit.clocks_ahead_ms = offsets.collect();
        }
    }
    visit.views = observed.views.iter().map(|(id, nodes)| (Role::Node, id.clone(), nodes.clone())).collect();
    for coordinator in &observed.coordinators {
        match &coordinator.report {
            Err(failure) => unanswered(Role::Coordinator, &coordinator.name, failure),
            Ok(report) => {
                visit.views.push((Role::Coordinator, coordinator.name.clone(), names(&report.members)))
            }
        }
    }
    match &observed.answer {
        None => {}
        Some(Err(failure)) if failure.is_denied => {
            unanswered(Role::Coordinator, &observed.coordinators[0].name, failure)
        }
        Some(Err(failure)) => visit.probe = Some(Err(failure.message.clone())),
        Some(Ok((facts, views))) => {
            let missing = (!facts.complete).then(|| reasons(&facts.missing));
            visit.probe = Some(Ok(Probe { missing, facts: facts.clone(), views: *views }));
        }
    }
    let now_ms = observed.now.as_unix_ms();
    let certificates = observed.certificates.iter();
    visit.certificates_left_ms =
        certificates.map(|shown| (shown.subject.clone(), shown.not_after.as_unix_ms() - now_ms)).collect();
    visit
}
