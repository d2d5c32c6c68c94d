//! Recent samples of the nodes' counters.
//!
//! Owns: the selection of the samples that are kept, and the differences between them. Pure: times are arguments.
//! Does not own: the conditions that follow from them (`conditions`).
//!
//! Counters are compared only within the same incarnation of a node, so a restart does not look like a decrease.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;
use tidemark_proto::v1;
use tokio::time::Instant;

/// Period over which changes are computed.
const PERIOD: Duration = Duration::from_secs(10);
const MAX_AGE: Duration = Duration::from_secs(60);
/// Maximum number of samples. It only bounds memory, because samples are taken less often.
const MAX_SAMPLES: usize = 64;

/// Name and incarnation of a node.
type NodeKey = (String, u64);

#[derive(Debug)]
struct Sample {
    at: Instant,
    nodes: BTreeMap<NodeKey, v1::NodeFlow>,
}

/// Samples of the last seconds, oldest first.
#[derive(Debug, Default)]
pub(super) struct SampleWindow {
    samples: VecDeque<Sample>,
}

/// Changes of all counters over the last seconds.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct RecentChanges {
    pub(super) received: CounterChange,
    pub(super) rejected: CounterChange,
    pub(super) duplicate: CounterChange,
    pub(super) counted: CounterChange,
    pub(super) journaled: CounterChange,
    pub(super) flushed: CounterChange,
    pub(super) flush_failures: CounterChange,
    pub(super) committed: CounterChange,
    pub(super) verified: CounterChange,
    pub(super) delivered: CounterChange,
}

/// Increase of a counter, over all nodes.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub(super) struct CounterChange {
    pub(super) count: u64,
    pub(super) per_second: f64,
}

impl CounterChange {
    fn add(&mut self, before: u64, after: u64, seconds: f64) {
        let count = after.saturating_sub(before);
        self.count += count;
        self.per_second += count as f64 / seconds;
    }
}

impl SampleWindow {
    pub(super) fn push(&mut self, at: Instant, members: &[v1::Member]) {
        let nodes = members.iter().filter_map(|member| {
            let flow = member.status.as_ref()?.flow.clone()?;
            Some(((member.id.clone(), member.incarnation), flow))
        });
        self.samples.retain(|sample| at.saturating_duration_since(sample.at) <= MAX_AGE);
        self.samples.push_back(Sample { at, nodes: nodes.collect() });
        // The newest sample that covers the period is the first one that is needed.
        let is_old = |sample: &Sample| at.saturating_duration_since(sample.at) >= PERIOD;
        while self.samples.len() > MAX_SAMPLES || self.samples.get(1).is_some_and(is_old) {
            self.samples.pop_front();
        }
    }

    /// Returns the changes since the first sample.
    pub(super) fn recent_changes(&self) -> RecentChanges {
        let mut changes = RecentChanges::default();
        let Some(last) = self.samples.back() else { return changes };
        for (node, now) in &last.nodes {
            let first = self.samples.iter().find_map(|sample| Some((sample.at, sample.nodes.get(node)?)));
            let Some((at, before)) = first.filter(|(at, _)| *at < last.at) else { continue };
            changes.add(before, now, (last.at - at).as_secs_f64());
        }
        // All nodes know the same commits, so they are not summed up.
        let newest = |sample: &Sample| sample.nodes.values().map(|node| node.committed_buckets).max();
        if let Some(first) = self.samples.front().filter(|first| first.at < last.at)
            && let (Some(before), Some(after)) = (newest(first), newest(last))
        {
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
        self.flush_failures.add(before.flush_failures, now.flush_failures, seconds);
        self.verified.add(before.verified_buckets, now.verified_buckets, seconds);
        let delivered = |flow: &v1::NodeFlow| {
            flow.destinations.iter().map(|destination| destination.delivered_events).sum()
        };
        self.delivered.add(delivered(before), delivered(now), seconds);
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
        assert_eq!(window.recent_changes(), RecentChanges::default());
        // A thousand events at once, then ten per second.
        window.push(start, &[node(1, 0)]);
        for second in 1..=30 {
            window.push(after(start, second), &[node(1, 1000 + 10 * second)]);
        }
        assert_eq!(window.recent_changes().received, CounterChange { count: 100, per_second: 10.0 });
        assert_eq!(window.samples.len(), 11);
    }

    #[tokio::test]
    async fn a_restarted_node_does_not_decrease_counters() {
        let mut window = SampleWindow::default();
        let start = Instant::now();
        window.push(start, &[node(1, 5000)]);
        window.push(after(start, 1), &[node(2, 100)]);
        assert_eq!(window.recent_changes().received.count, 0);
        window.push(after(start, 2), &[node(2, 130)]);
        assert_eq!(window.recent_changes().received, CounterChange { count: 30, per_second: 30.0 });
    }

    #[tokio::test]
    async fn occasional_samples_are_compared_over_the_time_between_them() {
        let mut window = SampleWindow::default();
        let start = Instant::now();
        window.push(start, &[node(1, 0)]);
        window.push(after(start, 30), &[node(1, 60)]);
        assert_eq!(window.recent_changes().received, CounterChange { count: 60, per_second: 2.0 });
        // Samples older than a minute are not compared.
        window.push(after(start, 300), &[node(1, 600)]);
        assert_eq!(window.recent_changes().received, CounterChange::default());
    }
}
