//! Metrics of the ingest pipeline, from received events to verified commits.
//!
//! Reports to coordinators count from the node's start.

use super::destinations::DestinationMeter;
use super::{DestinationSeries, NodeSeries};
use crate::committed::commit_snapshot::CommitSnapshot;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, Ordering};
use std::time::Duration;
use tidemark_journal::Journal;
use tidemark_model::cluster::member::NodeId;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_proto::v1;
use tidemark_proto::v1::Reason;
use tidemark_server::metrics::{Counter, Registered};

/// Metrics of one node's ingest pipeline, since its start.
#[derive(Debug)]
pub(crate) struct FlowMeter {
    node: NodeId,
    series: Arc<NodeSeries>,
    rejected: [(Reason, Counter); Reason::ALL.len()],
    /// Due buckets that are not flushed, and when they became due.
    due: Mutex<BTreeMap<BucketStart, EventTime>>,
    /// Time of the flusher's last poll, in milliseconds since the Unix epoch.
    last_poll_ms: AtomicI64,
    verifies: AtomicBool,
    newest_verified: AtomicU32,
    verified_from: AtomicU32,
    unverified_bucket: AtomicU32,
    destination_series: Registered<DestinationSeries>,
    destinations: Mutex<Vec<Arc<DestinationMeter>>>,
}

impl FlowMeter {
    pub(super) fn new(
        node: &NodeId,
        series: Arc<NodeSeries>,
        destination_series: Registered<DestinationSeries>,
    ) -> Self {
        // An earlier run of the node in this process may have left a value.
        series.unverified_since_timestamp_seconds.set(0);
        Self {
            node: node.clone(),
            rejected: Reason::ALL
                .map(|reason| (reason, series.ingest_events_rejected.with([&reason.name()]))),
            series,
            due: Mutex::default(),
            last_poll_ms: AtomicI64::new(i64::MAX),
            verifies: AtomicBool::new(false),
            newest_verified: AtomicU32::new(0),
            verified_from: AtomicU32::new(0),
            unverified_bucket: AtomicU32::new(0),
            destination_series,
            destinations: Mutex::default(),
        }
    }

    /// Counts an acknowledged batch of this many events.
    pub(crate) fn batch(&self, events: usize, ack: &v1::BatchAck) {
        self.series.ingest_events_received.add(events as u64);
        if ack.refused.is_some() {
            return self.series.ingest_events_refused.add(events as u64);
        }
        self.accepted(ack.accepted, ack.duplicate);
        for rejection in &ack.rejected {
            self.rejected(rejection.reason(), 1);
        }
    }

    /// Counts an acknowledged block. `event_count` is the number that the block declares.
    pub(crate) fn block(&self, event_count: u32, ack: &v1::BlockAck) {
        let rejected = |ack: &v1::BlockAck| {
            ack.rejected.iter().map(|rejection| u64::from(rejection.events)).sum::<u64>()
        };
        match &ack.refused {
            // For a refused block, the declared number is the only one.
            Some(_) => {
                self.series.ingest_events_received.add(event_count.into());
                self.series.ingest_events_refused.add(event_count.into());
            }
            None => {
                self.series.ingest_events_received.add(u64::from(ack.accepted) + rejected(ack));
                self.accepted(ack.accepted, ack.duplicate);
                for rejection in &ack.rejected {
                    self.rejected(rejection.reason(), rejection.events.into());
                }
            }
        }
    }

    fn accepted(&self, accepted: u32, duplicate: u32) {
        self.series.ingest_events_counted.add(accepted.saturating_sub(duplicate).into());
        self.series.ingest_events_duplicate.add(duplicate.into());
    }

    fn rejected(&self, reason: Reason, events: u64) {
        let entry = self.rejected.iter().find(|(candidate, _)| *candidate == reason);
        if let Some((_, count)) = &entry {
            count.add(events);
        }
    }

    /// Updates the due buckets as of `now`.
    pub(crate) fn due(&self, buckets: &[BucketStart], now: EventTime) {
        let buckets: BTreeSet<BucketStart> = buckets.iter().copied().collect();
        self.last_poll_ms.store(now.as_unix_ms(), Ordering::Relaxed);
        let mut due = self.due.lock();
        due.retain(|bucket, _| buckets.contains(bucket));
        for bucket in buckets {
            due.entry(bucket).or_insert(now);
        }
        self.update_due_gauge(&due);
    }

    /// Removes a flushed bucket.
    pub(crate) fn done(&self, bucket: BucketStart) {
        let mut due = self.due.lock();
        due.remove(&bucket);
        self.update_due_gauge(&due);
    }

    fn last_poll(&self) -> EventTime {
        EventTime::from_unix_ms(self.last_poll_ms.load(Ordering::Relaxed))
    }

    fn update_due_gauge(&self, due: &BTreeMap<BucketStart, EventTime>) {
        self.series
            .flush_due_since_timestamp_seconds
            .set(due.values().min().map_or(0, |since| since.as_unix_ms() / 1000));
    }

    pub(crate) fn verifies(&self, verifies: bool) {
        self.verifies.store(verifies, Ordering::Relaxed);
    }

    pub(crate) fn verified(&self, bucket: BucketStart, is_equal: bool, took: Duration) {
        self.series.verified_buckets.add(1);
        self.series.verify_differing_buckets.add(u64::from(!is_equal));
        self.series.verify_seconds.add(took);
        self.newest_verified.fetch_max(seconds(bucket.end()), Ordering::Relaxed);
    }

    /// Sets the time from which all commits are verified, up to the oldest bucket that waits.
    pub(crate) fn verified_range(&self, from: EventTime, waiting: Option<BucketStart>) {
        self.verified_from.store(seconds(from).max(1), Ordering::Relaxed);
        self.unverified_bucket.store(waiting.map_or(0, BucketStart::as_unix_seconds), Ordering::Relaxed);
    }

    /// Sets the time since which the oldest unverified commit waits.
    pub(crate) fn unverified_since(&self, since: Option<EventTime>) {
        self.series.unverified_since_timestamp_seconds.set(since.map_or(0, seconds));
    }

    pub(crate) fn destination(&self, name: &str) -> Arc<DestinationMeter> {
        let meter =
            Arc::new(DestinationMeter::new(name, self.destination_series.of([self.node.as_str(), name])));
        self.destinations.lock().push(Arc::clone(&meter));
        meter
    }

    /// Updates the metrics of values that are maintained elsewhere.
    pub(crate) fn update_gauges(&self, journal: &Journal, committed: &CommitSnapshot) {
        let progress = journal.progress();
        self.series.journal_blocks_written.follow(progress.kept);
        self.series.journal_lag_seconds.set(progress.lag);
        let (buckets, newest_end_s) = committed_buckets(committed, self.last_poll());
        self.series.committed_buckets.set(buckets);
        self.series.newest_committed_timestamp_seconds.set(newest_end_s);
    }

    /// Returns all values for coordinators, except for the progress with other regions.
    pub(crate) fn to_wire(&self, journal: &Journal, committed: &CommitSnapshot) -> v1::NodeFlow {
        let rejected = self.rejected.iter().map(|(reason, count)| (reason.name(), count.since_start()));
        let rejected = rejected.filter(|(_, count)| *count > 0);
        let progress = journal.progress();
        let (committed_buckets, newest_committed_s) = committed_buckets(committed, self.last_poll());
        let refuses = journal.usage().accepting.err();
        let due_since = self.due.lock().values().min().copied();
        let unflushed = self.due.lock().keys().next().map(|bucket| bucket.as_unix_seconds());
        let unverified =
            [self.unverified_bucket.load(Ordering::Relaxed)].into_iter().filter(|&start| start > 0);
        v1::NodeFlow {
            received_events: self.series.ingest_events_received.since_start(),
            counted_events: self.series.ingest_events_counted.since_start(),
            duplicate_events: self.series.ingest_events_duplicate.since_start(),
            rejected_events: rejected.map(|(name, count)| v1::StagePart { name, count }).collect(),
            journaled_blocks: progress.kept,
            journal_lag_ms: progress.lag.as_millis() as u64,
            journal_refuses: refuses.map(|full| full.to_string()).unwrap_or_default(),
            flushed_buckets: self.series.commits.since_start(),
            oldest_unflushed_s: due_since.map_or(0, seconds),
            flush_failures: self.series.flush_failures.since_start(),
            committed_buckets,
            newest_committed_s,
            verified_buckets: self.series.verified_buckets.since_start(),
            differing_buckets: self.series.verify_differing_buckets.since_start(),
            newest_verified_s: self.newest_verified.load(Ordering::Relaxed),
            verified_from_s: self.verified_from.load(Ordering::Relaxed),
            unverified_bucket_s: unverified.chain(unflushed).min().unwrap_or_default(),
            oldest_unverified_s: u32::try_from(self.series.unverified_since_timestamp_seconds.get())
                .unwrap_or_default(),
            oldest_unmerged_s: u32::try_from(self.series.merge_due_since_timestamp_seconds.get())
                .unwrap_or_default(),
            unconverted_days: u32::try_from(self.series.unconverted_days.get()).unwrap_or_default(),
            verifies: self.verifies.load(Ordering::Relaxed),
            destinations: self.destinations.lock().iter().map(|destination| destination.to_wire()).collect(),
            regions: Vec::new(),
        }
    }
}

/// Converts a time to the wire format, where 0 means none.
pub(super) fn seconds(at: EventTime) -> u32 {
    u32::try_from(at.as_unix_ms() / 1000).unwrap_or_default()
}

/// Counts the committed buckets, and finds the end of the newest one that has begun: a later one has receipts of events from wrong clocks.
/// The cost grows with the number of days, and of buckets in days that are not compacted.
fn committed_buckets(committed: &CommitSnapshot, now: EventTime) -> (u64, u32) {
    let Some(history) = committed.history() else { return (0, 0) };
    let mut buckets = 0;
    let mut newest = None;
    let has_begun = |bucket: &BucketStart| bucket.time() <= now;
    for day in history.all_days() {
        buckets += day.record().map_or(0, |record| record.buckets().len());
        buckets += day.open_buckets().filter(|&bucket| day.bucket(bucket).replaced_by.is_none()).count();
        let mut replaced = day.record().into_iter().flat_map(|record| record.buckets().rev());
        newest = newest.max(replaced.find(has_begun)).max(day.open_buckets().take_while(has_begun).last());
    }
    (buckets as u64, newest.map_or(0, |bucket| seconds(bucket.end())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_proto::v1::RefusalReason;

    fn meter() -> Arc<FlowMeter> {
        crate::NodeMetrics::default().of_node(&NodeId::new("n1").unwrap()).flow
    }

    fn counts(meter: &FlowMeter) -> (u64, u64, u64, u64, u64) {
        let rejected = meter.rejected.iter().map(|(_, count)| count.since_start()).sum();
        let total = |count: &Counter| count.since_start();
        (
            total(&meter.series.ingest_events_received),
            total(&meter.series.ingest_events_counted),
            total(&meter.series.ingest_events_duplicate),
            rejected,
            total(&meter.series.ingest_events_refused),
        )
    }

    #[test]
    fn what_is_received_is_counted_duplicate_rejected_or_refused() {
        let meter = meter();
        let rejection = v1::Rejection { reason: Reason::TooLate.into(), ..v1::Rejection::default() };
        let ack = v1::BatchAck {
            accepted: 7,
            duplicate: 2,
            rejected: vec![rejection; 3],
            ..v1::BatchAck::default()
        };
        meter.batch(10, &ack);
        assert_eq!(counts(&meter), (10, 5, 2, 3, 0));

        let rejection = v1::ReasonCount { reason: Reason::BadUrl.into(), events: 4 };
        meter.block(20, &v1::BlockAck { accepted: 16, rejected: vec![rejection], ..v1::BlockAck::default() });
        assert_eq!(counts(&meter), (30, 21, 2, 7, 0));

        let refused = v1::Refusal { reason: RefusalReason::Overloaded.into(), ..v1::Refusal::default() };
        meter.block(5, &v1::BlockAck { refused: Some(refused), ..v1::BlockAck::default() });
        assert_eq!(counts(&meter), (35, 21, 2, 7, 5));
    }

    #[test]
    fn a_bucket_is_due_from_the_first_poll_that_finds_it_until_its_flush() {
        let meter = meter();
        let bucket = |seconds| BucketStart::from_unix_seconds(seconds).unwrap();
        let at = |seconds: i64| EventTime::from_unix_ms(seconds * 1000);
        meter.due(&[bucket(600)], at(1000));
        meter.due(&[bucket(600), bucket(900)], at(1300));
        assert_eq!(meter.series.flush_due_since_timestamp_seconds.get(), 1000);
        meter.done(bucket(600));
        assert_eq!(meter.series.flush_due_since_timestamp_seconds.get(), 1300);
        meter.due(&[], at(1400));
        assert_eq!(meter.series.flush_due_since_timestamp_seconds.get(), 0);
    }
}
