//! Figures of `tidemark status`, which are also its JSON.
//!
//! The functions are pure. An unknown figure is `None`, never 0.

use super::scrape::ProcessMetrics;
use crate::commands::doctor::gather::Observation;
use crate::commands::doctor::report::{is_problem, summary};
use serde::Serialize;
use tidemark_proto::v1;

const HOUR_S: u64 = 3600;
/// Time after which a node has a trend of its disk. Its first sample may be a moment younger than its process.
const TREND_AFTER_S: u64 = HOUR_S + 60;

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct Report {
    #[serde(skip)]
    pub(super) summary: String,
    pub(super) healthy: bool,
    pub(super) findings: Vec<FindingReport>,
    pub(super) members: Vec<MemberReport>,
    /// Nodes that failed without leaving.
    pub(super) missing: Vec<String>,
    pub(super) events_per_second: Option<f64>,
    pub(super) store: Option<StoreReport>,
    /// Days that do not have the current format of the store yet.
    pub(super) unconverted_days: u32,
}

#[derive(Clone, Debug, Serialize)]
pub(super) struct FindingReport {
    pub(super) severity: String,
    pub(super) condition: String,
    pub(super) member: String,
    pub(super) what: String,
}

#[derive(Clone, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct MemberReport {
    pub(super) id: String,
    pub(super) role: String,
    pub(super) state: String,
    pub(super) version: String,
    /// Earlier member of the same process, which has the figures of that process.
    pub(super) shares_process_with: Option<String>,
    pub(super) uptime_seconds: Option<u64>,
    pub(super) cores_now: Option<f64>,
    pub(super) cores_average: Option<f64>,
    pub(super) memory_bytes: Option<u64>,
    pub(super) memory_budget_bytes: Option<u64>,
    pub(super) journal_bytes: Option<u64>,
    pub(super) disk: Option<DiskReport>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct DiskReport {
    pub(super) free_bytes: u64,
    #[serde(flatten)]
    pub(super) forecast: Forecast,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
#[serde(tag = "forecast", content = "fullInSeconds", rename_all = "lowercase")]
pub(super) enum Forecast {
    /// There are too few measurements.
    Unknown,
    /// At the measured pace, the disk never fills.
    Lasts,
    /// Seconds until the disk is full.
    Fills(u64),
}

#[derive(Clone, Debug, PartialEq, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct StoreReport {
    pub(super) bytes: u64,
    pub(super) events: u64,
    pub(super) bytes_per_event: Option<f64>,
    pub(super) events_per_day: Option<u64>,
    pub(super) bytes_per_day: Option<u64>,
    /// Size at which as much expires as is added.
    pub(super) final_bytes: Option<u64>,
    /// `None` for a store in a cloud, and during an outage.
    pub(super) disk: Option<DiskReport>,
}

impl Report {
    pub(super) fn of(observed: &Observation, findings: &[v1::Finding], processes: &[ProcessMetrics]) -> Self {
        let now_s = u64::try_from(observed.now.as_unix_ms() / 1000).unwrap_or(0);
        let members = observed.members();
        let finding = |finding: &v1::Finding| FindingReport {
            severity: finding.severity().name(),
            condition: finding.condition.clone(),
            member: finding.member.clone(),
            what: finding.problem.clone(),
        };
        let counted = observed.reports().flat_map(|flow| &flow.stages).find(|stage| stage.name == "counted");
        // A node that has not read the store reports an empty one.
        let stores =
            members.iter().filter_map(|member| store_of(member, process_of(member, processes)?, now_s));
        let flows = members.iter().filter_map(|member| member.status.as_ref()?.flow.as_ref());
        Self {
            unconverted_days: flows.map(|flow| flow.unconverted_days).max().unwrap_or(0),
            summary: summary(observed),
            healthy: !findings.iter().any(is_problem),
            findings: findings.iter().map(finding).collect(),
            members: members.iter().map(|member| member_of(member, members, processes, now_s)).collect(),
            missing: observed.missing().to_vec(),
            events_per_second: counted.map(|stage| stage.per_second),
            store: stores.max_by_key(|store| (store.bytes > 0, store.disk.is_some(), store.events)),
        }
    }
}

fn process_of<'a>(member: &v1::Member, processes: &'a [ProcessMetrics]) -> Option<&'a ProcessMetrics> {
    processes.iter().find(|process| process.runs(&member.id))
}

fn health_of(member: &v1::Member) -> Option<&v1::NodeHealth> {
    member.status.as_ref()?.health.as_ref()
}

pub(super) fn member_of(
    member: &v1::Member,
    members: &[v1::Member],
    processes: &[ProcessMetrics],
    now_s: u64,
) -> MemberReport {
    let process = process_of(member, processes);
    let first = process.and_then(|process| members.iter().find(|other| process.runs(&other.id)));
    let shares_process_with = first.filter(|first| first.id != member.id).map(|first| first.id.clone());
    let own = process.filter(|_| shares_process_with.is_none());
    let started_s = process.and_then(|process| process.value("process_start_time_seconds"));
    let uptime_seconds = started_s.and_then(|started_s| now_s.checked_sub(started_s as u64));
    let cpu_seconds = own.and_then(|process| process.value("process_cpu_seconds_total"));
    let health = health_of(member);
    MemberReport {
        id: member.id.clone(),
        role: member.role.clone(),
        state: if member.doubtful { "suspect".to_owned() } else { member.state.clone() },
        version: member.version.clone(),
        shares_process_with,
        uptime_seconds,
        cores_now: own.and_then(|process| process.cores),
        // The start is known to a second.
        cores_average: cpu_seconds
            .zip(uptime_seconds.filter(|&up| up >= 10))
            .map(|(used, up)| used / up as f64),
        memory_bytes: own
            .and_then(|process| process.value("process_resident_memory_bytes"))
            .map(|bytes| bytes as u64),
        memory_budget_bytes: health.map(|health| health.memory_budget_bytes),
        journal_bytes: health.map(|health| health.journal_bytes),
        disk: health.and_then(|health| data_disk(health, uptime_seconds)),
    }
}

/// Extends the last hour of the journal's disk, like the condition `disk-filling`.
fn data_disk(health: &v1::NodeHealth, uptime_seconds: Option<u64>) -> Option<DiskReport> {
    let free_bytes = health.disk_free_bytes?;
    let usable = free_bytes.saturating_sub(health.disk_reserve_bytes);
    let forecast = match health.last_hour.map(|faults| faults.disk_loss_bytes) {
        _ if usable == 0 => Forecast::Fills(0),
        Some(lost @ 1..) => Forecast::Fills((usable as f64 / lost as f64 * HOUR_S as f64) as u64),
        Some(0) if uptime_seconds.is_some_and(|up| up >= TREND_AFTER_S) => Forecast::Lasts,
        _ => Forecast::Unknown,
    };
    Some(DiskReport { free_bytes, forecast })
}

pub(super) fn store_of(member: &v1::Member, process: &ProcessMetrics, now_s: u64) -> Option<StoreReport> {
    let value = |name: &str| process.value_of(&member.id, &format!("tidemark_store_{name}"));
    let positive = |name: &str| value(name).filter(|&value| value > 0);
    let bytes = value("bytes")?;
    let events = value("events")?;
    if bytes == 0 && health_of(member).is_none_or(|health| !health.store_away.is_empty()) {
        return None;
    }
    let final_bytes = positive("final_bytes");
    let forecast = match (final_bytes, positive("full_timestamp_seconds")) {
        (None, _) => Forecast::Unknown,
        (Some(_), None) => Forecast::Lasts,
        (Some(_), Some(full_s)) => Forecast::Fills(full_s.saturating_sub(now_s)),
    };
    let free_bytes = positive("disk_bytes").and(value("disk_free_bytes"));
    Some(StoreReport {
        bytes,
        events,
        bytes_per_event: (events > 0).then(|| bytes as f64 / events as f64),
        events_per_day: positive("day_events"),
        bytes_per_day: positive("day_bytes"),
        final_bytes,
        disk: free_bytes.map(|free_bytes| DiskReport { free_bytes, forecast }),
    })
}
