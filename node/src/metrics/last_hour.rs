//! Faults of a node within the last hour.
//!
//! The node samples its totals once per minute, and subtracts the sample of an hour ago. The functions are pure.
//!
//! The node keeps this history, so that a coordinator that has just started judges like one that has run for days.

use std::collections::VecDeque;
use std::time::Duration;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1::NodeFaults;

const HOUR: Duration = Duration::from_secs(3600);
const SAMPLE_EVERY: Duration = Duration::from_secs(60);

#[derive(Debug)]
struct Sample {
    at: EventTime,
    since_start: NodeFaults,
    disk_free_bytes: Option<u64>,
}

/// Samples, oldest first. At most one of them is older than an hour.
#[derive(Debug, Default)]
pub(super) struct LastHour(VecDeque<Sample>);

impl LastHour {
    /// Records the totals since the node's start, and returns their increase within the last hour.
    pub(super) fn update(
        &mut self,
        now: EventTime,
        since_start: NodeFaults,
        disk_free_bytes: Option<u64>,
    ) -> NodeFaults {
        if self.0.back().is_none_or(|last| now.since(last.at) >= SAMPLE_EVERY) {
            self.0.push_back(Sample { at: now, since_start, disk_free_bytes });
        }
        let is_old = |sample: &&Sample| now.since(sample.at) >= HOUR;
        while self.0.get(1).filter(is_old).is_some() {
            self.0.pop_front();
        }
        // In its first hour, a node has had no faults an hour ago, and its disk has no trend.
        let Some(earlier) = self.0.front().filter(is_old) else { return since_start };
        let before = earlier.since_start;
        NodeFaults {
            blocks_lost: since_start.blocks_lost.saturating_sub(before.blocks_lost),
            blocks_quarantined: since_start.blocks_quarantined.saturating_sub(before.blocks_quarantined),
            differing_buckets: since_start.differing_buckets.saturating_sub(before.differing_buckets),
            shard_restarts: since_start.shard_restarts.saturating_sub(before.shard_restarts),
            rejoins: since_start.rejoins.saturating_sub(before.rejoins),
            evictions_at_edges: since_start.evictions_at_edges.saturating_sub(before.evictions_at_edges),
            disk_loss_bytes: earlier
                .disk_free_bytes
                .zip(disk_free_bytes)
                .map_or(0, |(then, now)| then.saturating_sub(now)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_is_reported_for_an_hour_and_the_disk_has_a_trend_after_one() {
        let mut hour = LastHour::default();
        let mut at = |seconds: u64| {
            let since_start =
                NodeFaults { blocks_lost: 1 + u64::from(seconds >= 5_000), ..NodeFaults::default() };
            let faults = hour.update(
                EventTime::from_unix_ms(seconds as i64 * 1000),
                since_start,
                Some(100_000 - seconds),
            );
            (faults.blocks_lost, faults.disk_loss_bytes)
        };
        let reports: Vec<(u64, u64)> = (0..10_000).map(&mut at).collect();
        assert_eq!([reports[0], reports[3_599], reports[3_600]], [(1, 0), (1, 0), (0, 3_600)]);
        assert_eq!([reports[4_999].0, reports[5_000].0, reports[8_599].0, reports[8_660].0], [0, 1, 1, 0]);
        assert!(hour.0.len() <= 62);
    }
}
