//! Stages of the flow of events, with their condition and a remedy.
//!
//! Owns: the counters of each stage, the thresholds for questionable and on fire, and the explanations. Pure.
//! Does not own: polling the nodes (`flow`), rates (`sample_window`).

pub(super) mod format;

#[cfg(test)]
mod tests;

use super::sample_window::{CounterChange, RecentChanges};
use format::{duration, names, percent};
use std::collections::BTreeMap;
use std::time::Duration;
use tidemark_model::data::digits::thousands;
use tidemark_proto::v1;
use v1::Condition::{Fine, OnFire, Questionable};

/// Thresholds of the share of recent events that are rejected or refused: questionable, on fire.
const REJECTED_SHARES: (f64, f64) = (0.01, 0.10);
/// Threshold of the share of duplicates. They are questionable at most, because they do not affect any number.
const DUPLICATE_SHARE: f64 = 0.5;
/// Thresholds of the time that a block waits for the journal's disk.
const JOURNAL_LAG: (Duration, Duration) = (Duration::from_secs(1), Duration::from_secs(10));
/// Thresholds of the time for which a bucket is due.
const FLUSH_LAG: (Duration, Duration) = (Duration::from_secs(120), Duration::from_secs(600));
/// Threshold of the difference between the newest commits that nodes know: two buckets.
const COMMIT_DIFFERENCE: Duration = Duration::from_secs(600);
/// Threshold of the time that a commit waits for verification. A starting node verifies two days of commits within this time, at the default pause.
const VERIFY_LAG: Duration = Duration::from_secs(6 * 3600);

/// Threshold of the time that events wait for a destination, and the time after which an outage needs attention before events expire.
const DELIVERY_LAG: (Duration, Duration) = (Duration::from_secs(3600), Duration::from_secs(86_400));

/// Condition and its explanation.
type Finding = (v1::Condition, String);

/// Returns the stages in the order of the flow.
pub(super) fn stages(flow: &v1::Flow, recent: &RecentChanges) -> Vec<v1::Stage> {
    let cluster = ClusterStatus::of(flow);
    let stages = [
        cluster.received(recent),
        cluster.rejected(recent),
        cluster.duplicate(recent),
        cluster.counted(recent),
        cluster.journaled(recent),
        cluster.flushed(recent),
        cluster.committed(recent),
        cluster.verified(recent),
    ];
    stages.into_iter().chain(cluster.delivered(recent)).collect()
}

/// Status of the nodes, grouped for the checks.
struct ClusterStatus<'a> {
    flow: &'a v1::Flow,
    now_ms: u64,
    nodes: Vec<(&'a str, &'a v1::StatusReply, &'a v1::NodeFlow)>,
    /// Nodes in the view without a status.
    without_status: Vec<&'a str>,
    /// Suspect and failed nodes.
    missing: Vec<&'a str>,
}

impl<'a> ClusterStatus<'a> {
    fn of(flow: &'a v1::Flow) -> Self {
        let members = || flow.members.iter().filter(|member| member.role == "node");
        let with_status = |member: &'a v1::Member| {
            let status = member.status.as_ref()?;
            Some((member.id.as_str(), status, status.flow.as_ref()?))
        };
        let suspect = members().filter(|member| member.doubtful).map(|member| member.id.as_str());
        let mut missing: Vec<&str> = flow.missing.iter().map(String::as_str).chain(suspect).collect();
        missing.sort_unstable();
        missing.dedup();
        Self {
            flow,
            now_ms: u64::try_from(flow.time_ms).unwrap_or_default(),
            nodes: members().filter_map(with_status).collect(),
            without_status: members()
                .filter(|&member| with_status(member).is_none())
                .map(|member| &*member.id)
                .collect(),
            missing,
        }
    }

    /// Returns the stage of a counter, with a part per node.
    fn stage(
        &self,
        name: &str,
        unit: &str,
        change: CounterChange,
        count: impl Fn(&v1::NodeFlow) -> u64,
    ) -> v1::Stage {
        let part = |(id, _, flow): &(&str, _, &v1::NodeFlow)| v1::StagePart {
            name: (*id).to_owned(),
            count: count(flow),
        };
        let parts: Vec<v1::StagePart> = self.nodes.iter().map(part).collect();
        v1::Stage {
            name: name.to_owned(),
            count: parts.iter().map(|part| part.count).sum(),
            unit: unit.to_owned(),
            per_second: change.per_second,
            parts,
            ..v1::Stage::default()
        }
    }

    /// Returns the time since a moment, given in seconds since the epoch.
    fn since(&self, seconds: u32) -> Duration {
        Duration::from_millis(self.now_ms.saturating_sub(u64::from(seconds) * 1000))
    }

    /// Returns the longest time since the given moment of a node, and the name of that node. Moments are seconds since the epoch, or 0 if
    /// there is none.
    fn longest_wait(&self, since: impl Fn(&v1::NodeFlow) -> u32) -> Option<(Duration, &'a str)> {
        let set = self.nodes.iter().filter(|(.., flow)| since(flow) > 0);
        set.map(|(id, _, flow)| (self.since(since(flow)), *id)).max()
    }

    fn received(&self, recent: &RecentChanges) -> v1::Stage {
        let stage = self.stage("received", "events", recent.received, |flow| flow.received_events);
        let mut findings = Vec::new();
        if self.nodes.is_empty() && self.without_status.is_empty() {
            findings.push((OnFire, "The cluster has no nodes, so no events are accepted: start nodes, or check that this coordinator can reach them.".to_owned()));
        }
        let processed = recent.counted.count + recent.duplicate.count + recent.rejected.count;
        let refused = recent.received.count.saturating_sub(processed);
        findings.extend(grade_share(share(refused, recent.received), REJECTED_SHARES, |share| {
            format!(
                "{} of all events are in refused batches, which clients send again: the cluster lacks memory, disk space or owners, or \
                 batches are malformed. See the reasons in tidemark_batches_refused_total.",
                percent(share)
            )
        }));
        if !self.without_status.is_empty() {
            let who = names(&self.without_status);
            findings.push((Questionable, format!("{who} did not report a status in time, and is not included in these numbers: check that it runs, and see its log.")));
        }
        let fine = format!("{} events were sent to the nodes since they started.", thousands(stage.count));
        with_worst_finding(stage, None, findings, fine)
    }

    fn rejected(&self, recent: &RecentChanges) -> v1::Stage {
        let mut stage = self.stage("rejected", "events", recent.rejected, rejected);
        stage.parts = self.by_reason();
        let most = stage.parts.iter().max_by_key(|part| part.count);
        let most = most.map_or(String::new(), |part| format!(", most of them as {}", part.name));
        let findings = grade_share(share(recent.rejected.count, recent.received), REJECTED_SHARES, |share| {
            format!(
                "{} of all events are rejected{most}. They do not count. `tidemark events --refused` lists them: correct the sender or the setting.",
                percent(share)
            )
        });
        let fine = match stage.count {
            0 => "No event was rejected.".to_owned(),
            count => {
                format!(
                    "{} events were rejected{most}; recently less than 1 % of all events.",
                    thousands(count)
                )
            }
        };
        with_worst_finding(stage, None, findings.into_iter().collect(), fine)
    }

    fn by_reason(&self) -> Vec<v1::StagePart> {
        let mut parts: Vec<v1::StagePart> = Vec::new();
        for part in self.nodes.iter().flat_map(|(.., flow)| &flow.rejected_events) {
            match parts.iter_mut().find(|existing| existing.name == part.name) {
                Some(existing) => existing.count += part.count,
                None => parts.push(part.clone()),
            }
        }
        parts.sort_by(|a, b| a.name.cmp(&b.name));
        parts
    }

    fn duplicate(&self, recent: &RecentChanges) -> v1::Stage {
        let stage = self.stage("duplicate", "events", recent.duplicate, |flow| flow.duplicate_events);
        let mut findings = Vec::new();
        let repeated = share(recent.duplicate.count, recent.received);
        if repeated > DUPLICATE_SHARE {
            findings.push((Questionable, format!("{} of all events are duplicates. They count once, but a producer may not receive its acknowledgements, or restarts its sequence numbers.", percent(repeated))));
        }
        let fine = format!(
            "{} events were sent again after they had been counted. They count once.",
            thousands(stage.count)
        );
        with_worst_finding(stage, None, findings, fine)
    }

    fn counted(&self, recent: &RecentChanges) -> v1::Stage {
        let stage = self.stage("counted", "events", recent.counted, |flow| flow.counted_events);
        let mut findings = Vec::new();
        let replication = self.flow.placement.as_ref().map_or(1, |placement| placement.replication.max(1));
        if !self.missing.is_empty() {
            let condition = if self.missing.len() >= replication as usize { OnFire } else { Questionable };
            findings.push((condition, format!("{} failed, or stopped without a handover, and may have the only copy of some events: start missing nodes with their journals, or replace them. An answer that lacks events says so.", names(&self.missing))));
        }
        findings.extend(self.unready());
        let fine = format!(
            "{} events were counted, by every owner of their shard, before they were acknowledged.",
            thousands(stage.count)
        );
        with_worst_finding(stage, None, findings, fine)
    }

    /// Reports nodes that are not ready for all shards that they own.
    fn unready(&self) -> Option<Finding> {
        let lacks = |status: &v1::StatusReply| status.shards_owned.saturating_sub(status.shards_ready);
        let unready = self.nodes.iter().filter(|(_, status, _)| lacks(status) > 0);
        let (ids, statuses): (Vec<&str>, Vec<&v1::StatusReply>) =
            unready.map(|(id, status, _)| (*id, *status)).unzip();
        let shards: u32 = statuses.iter().map(|status| lacks(status)).sum();
        let behind: u64 = statuses.iter().map(|status| status.blocks_behind).sum();
        (!ids.is_empty()).then(|| {
            let who = names(&ids);
let shards = thousands(shards.into());
let behind = thousands(behind);
            (Questionable, format!("{who} still compares {shards} shards with their other owners, and is {behind} blocks behind. Other owners answer for these shards meanwhile. If this does not end by itself, see the log."))
        })
    }

    fn journaled(&self, recent: &RecentChanges) -> v1::Stage {
        let stage = self.stage("journaled", "blocks", recent.journaled, |flow| flow.journaled_blocks);
        let slowest = self.nodes.iter().map(|(id, _, flow)| (flow.journal_lag_ms, *id)).max();
        let (lag_ms, slow) = slowest.unwrap_or_default();
        let mut findings: Vec<Finding> = Vec::new();
        if let Some((id, _, flow)) = self.nodes.iter().find(|(.., flow)| !flow.journal_refuses.is_empty()) {
            let why = flow.journal_refuses.trim_end_matches('.');
            findings.push((OnFire, format!("The journal of {id} refuses writes ({why}), so senders have to wait: free space on its disk, or check why buckets are not flushed.")));
        }
        findings.extend(grade_delay(Duration::from_millis(lag_ms), JOURNAL_LAG, |lag| {
            format!(
                "Blocks and their acknowledgements wait {} for the disk of {slow}: check why this disk is slow.",
                duration(lag)
            )
        }));
        let fine = format!(
            "{} blocks were written to journals, once per owner. Each was synced according to the sync policy.",
            thousands(stage.count)
        );
        with_worst_finding(stage, (!self.nodes.is_empty()).then_some(lag_ms), findings, fine)
    }

    fn flushed(&self, recent: &RecentChanges) -> v1::Stage {
        let stage = self.stage("flushed", "buckets", recent.flushed, |flow| flow.flushed_buckets);
        let (lag, who) = self.longest_wait(|flow| flow.oldest_unflushed_s).unwrap_or_default();
        let mut findings: Vec<Finding> = Vec::new();
        findings.extend(grade_delay(lag, FLUSH_LAG, |lag| {
            format!(
                "A closed bucket has been due on {who} for {}. Its events are safe in the journal, but the journal grows. Check \
                 that the store can be reached, and see tidemark_store_failures_total.",
                duration(lag)
            )
        }));
        if recent.flush_failures.count > 0 {
            let failed = thousands(recent.flush_failures.count);
            findings.push((
                Questionable,
                format!("{failed} flushes failed recently and will be retried: see the log of the nodes."),
            ));
        }
        let fine = format!("{} closed buckets were flushed; none is due for long.", thousands(stage.count));
        with_worst_finding(stage, (!self.nodes.is_empty()).then_some(millis(lag)), findings, fine)
    }

    fn committed(&self, recent: &RecentChanges) -> v1::Stage {
        let mut stage = self.stage("committed", "buckets", recent.committed, |flow| flow.committed_buckets);
        // All nodes know the same commits.
        stage.count = stage.parts.iter().map(|part| part.count).max().unwrap_or_default();
        let newest = self.nodes.iter().map(|(id, _, flow)| (flow.newest_committed_s, *id));
        let ahead = newest.clone().max().unwrap_or_default();
        let behind = newest.min().unwrap_or_default();
        let waits = self.nodes.iter().any(|(_, status, _)| status.journal_blocks > 0);
        let lag = (ahead.0 > 0 && waits).then(|| millis(self.since(ahead.0)));
        let mut findings = Vec::new();
        let apart = Duration::from_secs(ahead.0.saturating_sub(behind.0).into());
        if apart > COMMIT_DIFFERENCE {
            findings.push((
                Questionable,
                format!(
                    "{} lacks commits of the last {} that {} knows: check that it can read the store.",
                    behind.1,
                    duration(apart),
                    ahead.1
                ),
            ));
        }
        let fine = match stage.count {
            0 => "Nothing is committed yet. Each bucket of five minutes is committed half a minute after its end."
                .to_owned(),
            count => {
                format!("{} buckets are in history. Newer events are in journals.", thousands(count))
            }
        };
        with_worst_finding(stage, lag, findings, fine)
    }

    fn verified(&self, recent: &RecentChanges) -> v1::Stage {
        let stage = self.stage("verified", "buckets", recent.verified, |flow| flow.verified_buckets);
        let differing: u64 = self.nodes.iter().map(|(.., flow)| flow.differing_buckets).sum();
        let (lag, who) = self.longest_wait(|flow| flow.oldest_unverified_s).unwrap_or_default();
        let is_off = !self.nodes.is_empty() && self.nodes.iter().all(|(.., flow)| !flow.verifies);
        let mut findings = Vec::new();
        if differing > 0 {
            let differing = thousands(differing);
            findings.push((OnFire, format!("{differing} committed buckets differ from their raw events: see the log of the nodes, run tidemark verify for details, and tidemark rebuild to correct them.")));
        }
        if lag > VERIFY_LAG {
            findings.push((Questionable, format!("A commit of {who} has waited for {} to be verified: reduce verify_every, or check that its raw events can be read.", duration(lag))));
        }
        let fine = match (stage.count, is_off) {
            (0, true) => {
                "Background verification is switched off (verify_every). Run tidemark verify instead."
                    .to_owned()
            }
            (0, false) => "No commit was old enough to be verified yet.".to_owned(),
            (count, _) => {
                format!("{} commits were recounted from raw events, with equal results.", thousands(count))
            }
        };
        with_worst_finding(stage, (!self.nodes.is_empty() && !is_off).then_some(millis(lag)), findings, fine)
    }
}

impl ClusterStatus<'_> {
    /// Returns the stage of events that were exported; `None` without destinations.
    fn delivered(&self, recent: &RecentChanges) -> Option<v1::Stage> {
        let all = || self.nodes.iter().flat_map(|(.., flow)| &flow.destinations);
        let mut by_name: BTreeMap<&str, u64> = BTreeMap::new();
        for destination in all() {
            *by_name.entry(&destination.name).or_default() += destination.delivered_events;
        }
        if by_name.is_empty() {
            return None;
        }
        let parts: Vec<v1::StagePart> =
            by_name.iter().map(|(&name, &count)| v1::StagePart { name: name.to_owned(), count }).collect();
        let stage = v1::Stage {
            name: "delivered".to_owned(),
            count: parts.iter().map(|part| part.count).sum(),
            unit: "events".to_owned(),
            per_second: recent.delivered.per_second,
            parts,
            ..v1::Stage::default()
        };
        let lag_of = |destination: &v1::DestinationFlow| match destination.oldest_waiting_s {
            0 => Duration::ZERO,
            since => self.since(since),
        };
        let mut findings: Vec<Finding> = Vec::new();
        for destination in all() {
            let name = &destination.name;
            let lag = lag_of(destination);
            if !destination.error.is_empty() {
                let condition = if lag > DELIVERY_LAG.1 { OnFire } else { Questionable };
                findings.push((condition, format!("The destination {name} does not accept events ({}). Events of the last {} wait in history, until --keep-raw ends: check the destination and its settings.", destination.error, duration(lag))));
            } else if lag > DELIVERY_LAG.0 {
                findings.push((Questionable, format!("The destination {name} lacks events of the last {}. If this does not shrink, it is too slow: use a filter, or a faster service.", duration(lag))));
            }
        }
        let refused: u64 = all().map(|destination| destination.refused_events).sum();
        if refused > 0 {
            findings.push((
                Questionable,
                format!(
                    "Destinations have refused {} events for good: see the log of the nodes.",
                    thousands(refused)
                ),
            ));
        }
        let fine = format!("{} committed events were exported to other services.", thousands(stage.count));
        let lag = all().map(lag_of).max().unwrap_or_default();
        Some(with_worst_finding(stage, Some(millis(lag)), findings, fine))
    }
}

fn rejected(flow: &v1::NodeFlow) -> u64 {
    flow.rejected_events.iter().map(|part| part.count).sum()
}

/// Sets the condition and explanation of the worst finding, or of the first one among equals. Without findings, the stage is fine.
fn with_worst_finding(
    stage: v1::Stage,
    lag_ms: Option<u64>,
    findings: Vec<Finding>,
    fine: String,
) -> v1::Stage {
    let first = findings.into_iter().reduce(|first, next| if next.0 > first.0 { next } else { first });
    let (condition, explanation) = first.unwrap_or((Fine, fine));
    v1::Stage { lag_ms, condition: condition.into(), explanation, ..stage }
}

/// Returns the share of recently received events.
fn share(count: u64, received: CounterChange) -> f64 {
    if received.count == 0 { 0.0 } else { count as f64 / received.count as f64 }
}

/// Returns a finding if the share exceeds a threshold.
fn grade_share(share: f64, thresholds: (f64, f64), explain: impl FnOnce(f64) -> String) -> Option<Finding> {
    let condition = match share {
        share if share > thresholds.1 => OnFire,
        share if share > thresholds.0 => Questionable,
        _ => return None,
    };
    Some((condition, explain(share)))
}

/// Returns a finding if the time exceeds a threshold.
fn grade_delay(
    time: Duration,
    thresholds: (Duration, Duration),
    explain: impl FnOnce(Duration) -> String,
) -> Option<Finding> {
    let condition = match time {
        time if time > thresholds.1 => OnFire,
        time if time > thresholds.0 => Questionable,
        _ => return None,
    };
    Some((condition, explain(time)))
}

fn millis(time: Duration) -> u64 {
    u64::try_from(time.as_millis()).unwrap_or(u64::MAX)
}
