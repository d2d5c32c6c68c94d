//! Last report of each edge, for the page System and the findings about edges.
//!
//! An edge that dies must be noticed, but one that is gone for good must not stay a finding. So a silent edge is forgotten:
//!
//! * at once, if a new edge has taken its address and its spool was empty;
//! * after an hour, if another edge runs;
//! * otherwise after a day.
//!
//! The reports are in memory only. So a node that restarts knows just the edges that run.

use std::collections::BTreeMap;
use std::time::Duration;
use tidemark_proto::v1;
use tokio::time::Instant;

/// Edges in a node's status, which coordinators ask for every second.
const MAX_EDGES: usize = 256;
const MAX_REASONS: usize = 16;
const MAX_REASON_BYTES: usize = 32;
/// An edge reports every second, and a restart takes a few.
const SILENT_AFTER: Duration = Duration::from_secs(15);
const KEEP_BESIDE_OTHERS: Duration = Duration::from_hours(1);
const KEEP_ALONE: Duration = Duration::from_hours(24);

#[derive(Default)]
pub(crate) struct EdgeReports(BTreeMap<u64, ReportedEdge>);

struct ReportedEdge {
    address: String,
    report: v1::EdgeReport,
    first_seen: Instant,
    last_seen: Instant,
}

impl ReportedEdge {
    fn is_silent(&self) -> bool {
        self.last_seen.elapsed() >= SILENT_AFTER
    }

    fn is_replaced_by(&self, other: &Self) -> bool {
        self.address == other.address && other.first_seen > self.last_seen && self.report.spooled_events == 0
    }
}

impl EdgeReports {
    /// Keeps a report. The first one of an edge's process has its address.
    pub(super) fn add(&mut self, id: u64, address: Option<&str>, mut report: v1::EdgeReport) {
        // Any token that sends events can report, and terminals show these texts.
        let address =
            address.map(|address| String::from_iter(address.chars().filter(char::is_ascii_graphic)));
        for parts in [&mut report.rejected_events, &mut report.refused_requests] {
            *parts = parts.drain(..).filter(|part| is_reason(&part.name)).take(MAX_REASONS).collect();
            parts.shrink_to_fit();
        }
        let now = Instant::now();
        if let Some(edge) = self.0.get_mut(&id) {
            // A call that was cancelled by the stop can arrive after the last one.
            if address.is_some() || !edge.report.has_stopped {
                edge.address = address.unwrap_or_else(|| edge.address.clone());
                edge.report = report;
                edge.last_seen = now;
            }
            return;
        }
        let Some(address) = address else { return };
        if self.0.len() == MAX_EDGES {
            let silent = self.0.iter().filter(|(_, edge)| edge.is_silent());
            let Some((&oldest, _)) = silent.min_by_key(|(_, edge)| edge.last_seen) else { return };
            self.0.remove(&oldest);
        }
        self.0.insert(id, ReportedEdge { address, report, first_seen: now, last_seen: now });
    }

    pub(super) fn forget_old(&mut self) {
        let kept = Vec::from_iter(self.listed().map(|(id, _)| id));
        self.0.retain(|id, _| kept.contains(id));
    }

    fn listed(&self) -> impl Iterator<Item = (u64, &ReportedEdge)> {
        let keep = if self.0.values().all(ReportedEdge::is_silent) { KEEP_ALONE } else { KEEP_BESIDE_OTHERS };
        let is_listed = move |edge: &ReportedEdge| {
            let is_gone = edge.is_silent() && self.0.values().any(|other| edge.is_replaced_by(other));
            !is_gone && edge.last_seen.elapsed() < keep
        };
        self.0.iter().map(|(&id, edge)| (id, edge)).filter(move |(_, edge)| is_listed(edge))
    }

    pub(crate) fn statuses(&self) -> Vec<v1::EdgeStatus> {
        let statuses = self.listed().map(|(id, edge)| v1::EdgeStatus {
            id,
            address: edge.address.clone(),
            report: Some(edge.report.clone()),
            report_age_ms: edge.last_seen.elapsed().as_millis() as u64,
            is_silent: edge.is_silent(),
        });
        statuses.collect()
    }
}

fn is_reason(name: &str) -> bool {
    name.len() <= MAX_REASON_BYTES && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

#[cfg(test)]
mod tests {
    use super::*;
    use tokio::time::advance;

    fn silent(reports: &mut EdgeReports) -> Vec<u64> {
        reports.forget_old();
        reports.statuses().iter().filter(|edge| edge.is_silent).map(|edge| edge.id).collect()
    }

    #[tokio::test(start_paused = true)]
    async fn a_silent_edge_is_listed_for_an_hour_beside_others_and_for_a_day_alone() {
        let mut reports = EdgeReports::default();
        reports.add(1, Some("a:1"), v1::EdgeReport::default());
        reports.add(2, Some("b:1"), v1::EdgeReport::default());
        for (wait, expected) in [(SILENT_AFTER / 2, &[][..]), (SILENT_AFTER, &[1]), (KEEP_BESIDE_OTHERS, &[])]
        {
            advance(wait).await;
            reports.add(2, None, v1::EdgeReport::default());
            assert_eq!(silent(&mut reports), expected);
        }
        advance(KEEP_ALONE / 2).await;
        assert_eq!(silent(&mut reports), [2]);
        advance(KEEP_ALONE / 2).await;
        reports.forget_old();
        assert!(reports.0.is_empty());
    }

    #[tokio::test(start_paused = true)]
    async fn a_new_edge_at_an_address_replaces_the_old_one_unless_events_wait_there() {
        let mut reports = EdgeReports::default();
        reports.add(1, Some("a:1"), v1::EdgeReport::default());
        reports.add(2, Some("a:1"), v1::EdgeReport { spooled_events: 3, ..v1::EdgeReport::default() });
        advance(SILENT_AFTER).await;
        assert_eq!(silent(&mut reports), [1, 2]);
        reports.add(3, Some("a:1"), v1::EdgeReport::default());
        assert_eq!(silent(&mut reports), [2]);
    }

    #[tokio::test(start_paused = true)]
    async fn edges_and_reasons_are_bounded_and_a_silent_edge_makes_room() {
        let names =
            ["\x1b[2J".to_owned(), "a".repeat(33)].into_iter().chain((0..99).map(|at| format!("r{at}")));
        let refused_requests = names.map(|name| v1::StagePart { name, count: 1 }).collect();
        let report = v1::EdgeReport { refused_requests, ..v1::EdgeReport::default() };
        let mut reports = EdgeReports::default();
        for id in 0..=MAX_EDGES as u64 {
            reports.add(id, Some("a\n:1"), report.clone());
        }
        let ReportedEdge { address, report: kept, .. } = &reports.0[&0];
        assert_eq!((reports.0.len(), address.as_str()), (MAX_EDGES, "a:1"));
        assert_eq!(
            (kept.refused_requests.len(), kept.refused_requests[0].name.as_str()),
            (MAX_REASONS, "r0")
        );
        advance(SILENT_AFTER).await;
        reports.add(1_000, Some("b:1"), report);
        assert!(reports.0.len() == MAX_EDGES && reports.0.contains_key(&1_000));
    }
}
