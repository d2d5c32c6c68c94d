//! Stages of the flow of events, each with its count, rate and lag. The functions are pure.

use crate::health::format::{names, since};
use crate::health::{CounterChange, RecentChanges, edges};
use std::collections::BTreeMap;
use tidemark_model::data::digits::thousands;
use tidemark_proto::v1::{self, Severity};

/// Returns the stages of a report with findings, in the order of the flow.
pub(super) fn stages(flow: &v1::Flow, recent: &RecentChanges) -> Vec<v1::Stage> {
    fn reported(member: &v1::Member) -> Option<(&str, &v1::NodeFlow)> {
        Some((&member.id, member.status.as_ref()?.flow.as_ref()?))
    }
    let nodes = Nodes { report: flow, flows: flow.members.iter().filter_map(reported).collect() };
    let explained = |stage: v1::Stage, text: &str| v1::Stage {
        explanation: format!("{} {text}", thousands(stage.count)),
        ..stage
    };
    let stages = [
        nodes.received(recent),
        nodes.rejected(recent),
        explained(
            nodes.stage("duplicate", "events", recent.duplicate, |flow| flow.duplicate_events),
            "events were sent again after they had been counted. They count once.",
        ),
        explained(
            nodes.stage("counted", "events", recent.counted, |flow| flow.counted_events),
            "events were counted, by every owner of their shard, before they were acknowledged.",
        ),
        explained(
            v1::Stage {
                lag_ms: nodes.flows.iter().map(|(_, flow)| flow.journal_lag_ms).max(),
                ..nodes.stage("journaled", "blocks", recent.journaled, |flow| flow.journaled_blocks)
            },
            "blocks were written to journals, once per owner. Each was synced according to the sync policy.",
        ),
        explained(
            v1::Stage {
                lag_ms: nodes.longest_wait_ms(|flow| flow.oldest_unflushed_s),
                ..nodes.stage("flushed", "buckets", recent.flushed, |flow| flow.flushed_buckets)
            },
            "closed buckets were flushed; none is due for long.",
        ),
        nodes.committed(recent),
        nodes.verified(recent),
    ];
    let delivered = nodes
        .delivered(recent)
        .map(|stage| explained(stage, "committed events were exported to other services."));
    let exchanged = nodes.exchanged(recent).map(|stage| {
        explained(stage, "events were pulled from other regions. Copies from senders count as received.")
    });
    stages
        .into_iter()
        .chain(delivered)
        .chain(exchanged)
        .map(|stage| with_findings(stage, &flow.findings))
        .collect()
}

/// Sets the condition of a stage. Its most severe finding replaces the explanation.
fn with_findings(stage: v1::Stage, findings: &[v1::Finding]) -> v1::Stage {
    let mut own = findings
        .iter()
        .filter(|finding| finding.stage == stage.name && finding.severity() > Severity::Notice);
    let Some(worst) = own.next() else { return v1::Stage { condition: v1::Condition::Fine.into(), ..stage } };
    let others: Vec<&str> =
        own.filter(|finding| finding.condition == worst.condition).map(|finding| &*finding.member).collect();
    let others =
        if others.is_empty() { String::new() } else { format!(" This also affects {}.", names(&others)) };
    let condition = if worst.severity() == Severity::Critical {
        v1::Condition::OnFire
    } else {
        v1::Condition::Questionable
    };
    v1::Stage {
        condition: condition.into(),
        explanation: format!("{}{others} {}", worst.problem, worst.remedy),
        ..stage
    }
}

/// Returns a stage whose count is the sum of its parts. Parts with the same name are added up.
fn stage_of<'a>(
    name: &str,
    unit: &str,
    change: CounterChange,
    parts: impl Iterator<Item = (&'a str, u64)>,
) -> v1::Stage {
    let mut by_name: BTreeMap<&str, u64> = BTreeMap::new();
    for (name, count) in parts {
        // Any token that sends events can report the counts of an edge.
        let total = by_name.entry(name).or_default();
        *total = total.saturating_add(count);
    }
    v1::Stage {
        name: name.to_owned(),
        count: by_name.values().copied().fold(0, u64::saturating_add),
        unit: unit.to_owned(),
        per_second: change.per_second,
        parts: by_name
            .into_iter()
            .map(|(name, count)| v1::StagePart { name: name.to_owned(), count })
            .collect(),
        ..v1::Stage::default()
    }
}

fn sum<'a>(parts: impl IntoIterator<Item = &'a v1::StagePart>) -> u64 {
    parts.into_iter().map(|part| part.count).fold(0, u64::saturating_add)
}

/// Nodes that have reported their status.
struct Nodes<'a> {
    report: &'a v1::Flow,
    flows: Vec<(&'a str, &'a v1::NodeFlow)>,
}

impl Nodes<'_> {
    fn stage(
        &self,
        name: &str,
        unit: &str,
        change: CounterChange,
        count: impl Fn(&v1::NodeFlow) -> u64,
    ) -> v1::Stage {
        stage_of(name, unit, change, self.flows.iter().map(|(id, flow)| (*id, count(flow))))
    }

    fn since_ms(&self, seconds: u32) -> u64 {
        since(self.report.time_ms, seconds).as_millis() as u64
    }

    fn longest_wait_ms(&self, moment: impl Fn(&v1::NodeFlow) -> u32) -> Option<u64> {
        self.flows.iter().map(|(_, flow)| self.since_ms(moment(flow))).max()
    }

    fn received(&self, recent: &RecentChanges) -> v1::Stage {
        let stage = self.stage("received", "events", recent.received, |flow| flow.received_events);
        let accepted: u64 =
            self.flows.iter().map(|(_, flow)| flow.counted_events + flow.duplicate_events).sum();
        let refused = stage.count.saturating_sub(accepted + sum(self.rejections()));
        let mut explanation =
            format!("{} events were sent to the nodes since they started.", thousands(stage.count));
        if refused > 0 {
            explanation +=
                &format!(" {} of them were refused, for their senders to retry.", thousands(refused));
        }
        if !self.report.missing.is_empty() {
            explanation += " The stages lack the events that failed nodes received.";
        }
        v1::Stage { explanation, ..stage }
    }

    fn rejections(&self) -> impl Iterator<Item = &v1::StagePart> {
        self.flows.iter().flat_map(|(_, flow)| &flow.rejected_events)
    }

    fn rejected(&self, recent: &RecentChanges) -> v1::Stage {
        let edges = edges::all(self.report);
        let reports = edges.iter().filter_map(|edge| edge.report.as_ref());
        // Late events reach the nodes, which count them.
        let too_late = v1::Reason::TooLate.name();
        let at_edges =
            reports.flat_map(|report| &report.rejected_events).filter(|part| part.name != too_late);
        let parts = self.rejections().chain(at_edges.clone()).map(|part| (&*part.name, part.count));
        let stage = stage_of("rejected", "events", recent.rejected, parts);
        let count = thousands(stage.count);
        let mut explanation = match (stage.parts.iter().max_by_key(|part| part.count), sum(at_edges)) {
            (None, _) => "No event was rejected.".to_owned(),
            (Some(most), 0) => format!(
                "{count} events were rejected, most of them as {}; recently less than 1 % of all events.",
                most.name
            ),
            (Some(most), at_edges) => format!(
                "{count} events were rejected, most of them as {}; {} at edges.",
                most.name,
                thousands(at_edges)
            ),
        };
        if let refused @ 1.. = edges::total(&edges, |report| sum(&report.refused_requests)) {
            explanation += &format!(" Edges have refused {} whole requests.", thousands(refused));
        }
        v1::Stage { explanation, ..stage }
    }

    fn committed(&self, recent: &RecentChanges) -> v1::Stage {
        let stage = self.stage("committed", "buckets", recent.committed, |flow| flow.committed_buckets);
        // All nodes know the same commits.
        let count = stage.parts.iter().map(|part| part.count).max().unwrap_or_default();
        let newest_s = self.flows.iter().map(|(_, flow)| flow.newest_committed_s).max().unwrap_or_default();
        let waits = self
            .report
            .members
            .iter()
            .flat_map(|member| &member.status)
            .any(|status| status.journal_blocks > 0);
        let explanation = match count {
            0 => "Nothing is committed yet. Each bucket of five minutes is committed half a minute after its end.".to_owned(),
            count => format!("{} buckets are in history. Newer events are in journals.", thousands(count)),
        };
        v1::Stage {
            count,
            explanation,
            lag_ms: (newest_s > 0 && waits).then(|| self.since_ms(newest_s)),
            ..stage
        }
    }

    fn verified(&self, recent: &RecentChanges) -> v1::Stage {
        let stage = self.stage("verified", "buckets", recent.verified, |flow| flow.verified_buckets);
        let is_off = !self.flows.is_empty() && self.flows.iter().all(|(_, flow)| !flow.verifies);
        let explanation = match stage.count {
            0 if is_off => {
                "Background verification is switched off (verify_every). Run tidemark verify instead."
                    .to_owned()
            }
            0 => "No commit was old enough to be verified yet.".to_owned(),
            count => {
                format!("{} commits were recounted from raw events, with equal results.", thousands(count))
            }
        };
        v1::Stage {
            explanation,
            lag_ms: self.longest_wait_ms(|flow| flow.oldest_unverified_s).filter(|_| !is_off),
            ..stage
        }
    }

    /// Returns the stage of events from other regions; `None` without any.
    fn exchanged(&self, recent: &RecentChanges) -> Option<v1::Stage> {
        let regions = self.flows.iter().flat_map(|(_, flow)| &flow.regions);
        let lag_ms = regions.clone().map(|region| region.lag_ms).max()?;
        let parts = regions.map(|region| (&*region.name, region.pulled_events));
        Some(v1::Stage { lag_ms: Some(lag_ms), ..stage_of("exchanged", "events", recent.exchanged, parts) })
    }

    /// Returns the stage of exported events; `None` without destinations.
    fn delivered(&self, recent: &RecentChanges) -> Option<v1::Stage> {
        let destinations = self.flows.iter().flat_map(|(_, flow)| &flow.destinations);
        let lag_ms =
            destinations.clone().map(|destination| self.since_ms(destination.oldest_waiting_s)).max()?;
        let parts = destinations.map(|destination| (&*destination.name, destination.delivered_events));
        Some(v1::Stage { lag_ms: Some(lag_ms), ..stage_of("delivered", "events", recent.delivered, parts) })
    }
}
