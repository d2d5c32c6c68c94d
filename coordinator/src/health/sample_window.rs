//! Recent samples of the counters of the nodes and the coordinator.
//!
//! The functions are pure: times are arguments.
//!
//! Counters are compared only within the same incarnation of a node, so a restart does not look like a decrease.

use crate::metrics::OwnCounters;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use tidemark_proto::v1;
use tokio::time::Instant;

/// Period of rates.
const RECENT: Duration = Duration::from_secs(10);
const MINUTE: Duration = Duration::from_secs(60);
/// Longer than the usual intervals between scrapes.
const MAX_AGE: Duration = Duration::from_secs(150);
/// Maximum number of samples. It only bounds memory, because samples are taken less often.
const MAX_SAMPLES: usize = 128;

/// Name and incarnation of a node.
type NodeKey = (String, u64);

#[derive(Debug)]
struct Sample {
    at: Instant,
    nodes: BTreeMap<NodeKey, (v1::NodeFlow, v1::NodeHealth)>,
    own: OwnCounters,
}

/// Samples of the last minute, oldest first.
#[derive(Debug, Default)]
pub(crate) struct SampleWindow {
    samples: VecDeque<Sample>,
}

/// Changes of all counters over a period.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct RecentChanges {
    pub(crate) received: CounterChange,
    pub(crate) rejected: CounterChange,
    pub(crate) duplicate: CounterChange,
    pub(crate) counted: CounterChange,
    pub(crate) journaled: CounterChange,
    pub(crate) flushed: CounterChange,
    pub(crate) committed: CounterChange,
    pub(crate) verified: CounterChange,
    pub(crate) delivered: CounterChange,
    pub(crate) exchanged: CounterChange,
    /// End of the newest bucket that any node knew to be committed when the period began. Not set without an earlier sample.
    pub(crate) committed_before_s: Option<u32>,
    pub(crate) by_node: BTreeMap<String, NodeChanges>,
    pub(crate) own: OwnCounters,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct NodeChanges {
    pub(crate) flush_failures: CounterChange,
    pub(crate) peer_failures: CounterChange,
    pub(crate) store_failures: CounterChange,
    /// By reason.
    pub(crate) gossip_dropped: BTreeMap<String, CounterChange>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(crate) struct CounterChange {
    pub(crate) count: u64,
    pub(crate) per_second: f64,
}

impl CounterChange {
    fn add(&mut self, before: u64, after: u64, seconds: f64) {
        let count = after.saturating_sub(before);
        self.count += count;
        self.per_second += count as f64 / seconds;
    }
}

impl SampleWindow {
    pub(crate) fn push(&mut self, at: Instant, members: &[v1::Member], own: OwnCounters) {
        let nodes = members.iter().filter_map(|member| {
            let status = member.status.as_ref()?;
            Some((
                (member.id.clone(), member.incarnation),
                (status.flow.clone()?, status.health.clone().unwrap_or_default()),
            ))
        });
        self.samples.retain(|sample| at.saturating_duration_since(sample.at) <= MAX_AGE);
        self.samples.push_back(Sample { at, nodes: nodes.collect(), own });
        let unneeded = self.first_covering(MINUTE).max(self.samples.len().saturating_sub(MAX_SAMPLES));
        self.samples.drain(..unneeded);
    }

    /// Returns the position of the newest sample that is at least so much older than the last one, or of the oldest one.
    fn first_covering(&self, period: Duration) -> usize {
        let Some(last) = self.samples.back() else { return 0 };
        self.samples
            .iter()
            .rposition(|sample| last.at.saturating_duration_since(sample.at) >= period)
            .unwrap_or(0)
    }

    pub(crate) fn recent(&self) -> RecentChanges {
        self.changes(RECENT)
    }

    pub(crate) fn last_minute(&self) -> RecentChanges {
        self.changes(MINUTE)
    }

    fn changes(&self, period: Duration) -> RecentChanges {
        let mut changes = RecentChanges::default();
        let Some(last) = self.samples.back() else { return changes };
        let earlier = self.samples.range(self.first_covering(period)..).filter(|sample| sample.at < last.at);
        for (node, (flow, health)) in &last.nodes {
            let first = earlier.clone().find_map(|sample| Some((sample.at, sample.nodes.get(node)?)));
            let Some((at, (flow_before, health_before))) = first else { continue };
            let seconds = (last.at - at).as_secs_f64();
            changes.add(flow_before, flow, seconds);
            let of_node = changes.by_node.entry(node.0.clone()).or_default();
            of_node.flush_failures.add(flow_before.flush_failures, flow.flush_failures, seconds);
            of_node.add(health_before, health, seconds);
        }
        let Some(first) = earlier.clone().next() else { return changes };
        changes.own = last.own.since(first.own);
        changes.committed_before_s = first.nodes.values().map(|(flow, _)| flow.newest_committed_s).max();
        // All nodes know the same commits, so they are not summed up.
        let newest = |sample: &Sample| sample.nodes.values().map(|(flow, _)| flow.committed_buckets).max();
        if let Some((before, after)) = newest(first).zip(newest(last)) {
            changes.committed.add(before, after, (last.at - first.at).as_secs_f64());
        }
        changes
    }
}

impl RecentChanges {
    fn add(&mut self, before: &v1::NodeFlow, now: &v1::NodeFlow, seconds: f64) {
        let rejected = |flow: &v1::NodeFlow| flow.rejected_events.iter().map(|part| part.count).sum();
        self.received.add(before.received_events, now.received_events, seconds);
        self.rejected.add(rejected(before), rejected(now), seconds);
        self.duplicate.add(before.duplicate_events, now.duplicate_events, seconds);
        self.counted.add(before.counted_events, now.counted_events, seconds);
        self.journaled.add(before.journaled_blocks, now.journaled_blocks, seconds);
        self.flushed.add(before.flushed_buckets, now.flushed_buckets, seconds);
        self.verified.add(before.verified_buckets, now.verified_buckets, seconds);
        let delivered = |flow: &v1::NodeFlow| {
            flow.destinations.iter().map(|destination| destination.delivered_events).sum()
        };
        self.delivered.add(delivered(before), delivered(now), seconds);
        let exchanged = |flow: &v1::NodeFlow| flow.regions.iter().map(|region| region.pulled_events).sum();
        self.exchanged.add(exchanged(before), exchanged(now), seconds);
    }
}

impl NodeChanges {
    fn add(&mut self, before: &v1::NodeHealth, now: &v1::NodeHealth, seconds: f64) {
        self.peer_failures.add(before.peer_failures, now.peer_failures, seconds);
        self.store_failures.add(before.store_failures, now.store_failures, seconds);
        for dropped in &now.gossip_dropped {
            let then = before
                .gossip_dropped
                .iter()
                .find(|then| then.name == dropped.name)
                .map_or(0, |then| then.count);
            self.gossip_dropped.entry(dropped.name.clone()).or_default().add(then, dropped.count, seconds);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(incarnation: u64, received_events: u64) -> v1::Member {
        let flow = Some(v1::NodeFlow { received_events, ..v1::NodeFlow::default() });
        let status = Some(v1::StatusReply { flow, ..v1::StatusReply::default() });
        v1::Member { id: "n1".into(), incarnation, status, ..v1::Member::default() }
    }

    fn after(start: Instant, seconds: u64) -> Instant {
        start + Duration::from_secs(seconds)
    }

    #[tokio::test]
    async fn changes_cover_the_last_ten_seconds() {
        let mut window = SampleWindow::default();
        let start = Instant::now();
        assert_eq!(window.recent(), RecentChanges::default());
        // A thousand events at once, then ten per second.
        window.push(start, &[node(1, 0)], OwnCounters::default());
        for second in 1..=30 {
            window.push(after(start, second), &[node(1, 1000 + 10 * second)], OwnCounters::default());
        }
        assert_eq!(window.recent().received, CounterChange { count: 100, per_second: 10.0 });
        assert_eq!(window.last_minute().received.count, 1300);
        window.push(after(start, 85), &[node(1, 1300)], OwnCounters::default());
        assert_eq!((window.last_minute().received.count, window.samples.len()), (50, 7));
    }

    #[tokio::test]
    async fn a_restarted_node_does_not_decrease_counters() {
        let mut window = SampleWindow::default();
        let start = Instant::now();
        window.push(start, &[node(1, 5000)], OwnCounters::default());
        window.push(after(start, 1), &[node(2, 100)], OwnCounters::default());
        assert_eq!(window.recent().received.count, 0);
        window.push(after(start, 2), &[node(2, 130)], OwnCounters::default());
        assert_eq!(window.recent().received, CounterChange { count: 30, per_second: 30.0 });
    }

    #[tokio::test]
    async fn occasional_samples_are_compared_over_the_time_between_them() {
        let mut window = SampleWindow::default();
        let start = Instant::now();
        window.push(start, &[node(1, 0)], OwnCounters::default());
        window.push(after(start, 30), &[node(1, 60)], OwnCounters::default());
        assert_eq!(window.recent().received, CounterChange { count: 60, per_second: 2.0 });
        // Samples older than some minutes are not compared.
        window.push(after(start, 300), &[node(1, 600)], OwnCounters::default());
        assert_eq!(window.recent().received, CounterChange::default());
    }
}
