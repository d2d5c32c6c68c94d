//! Metrics of the ingest pipeline, from received events to verified commits.
//!
//! Owns: the counters of received events and their outcomes, of flushing and of verification; and reporting them to coordinators and
//! `/metrics`.
//! Does not own: counts of the shards, which include blocks from other nodes (`metrics`); judging the numbers (`tidemark-coordinator`).
//!
//! Counting takes no lock: each counter is resolved once, when the node starts. Metrics of a process outlive a node that is restarted in
//! it. Reports to coordinators count from the node's start.

use super::destinations::{DestinationMeter, DestinationMetrics};
use super::labels::{NodeLabel, ReasonLabels};
use crate::commit_snapshot::CommitSnapshot;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::{Registry, Unit};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tidemark_journal::Journal;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_proto::v1;
use tidemark_proto::v1::Reason;

type Seconds<N> = Family<NodeLabel, Gauge<N, AtomicU64>>;

/// Metrics of the ingest pipeline of all nodes of a process.
#[derive(Clone, Debug, Default)]
pub(crate) struct FlowMetrics {
    received: Family<NodeLabel, Counter>,
    counted: Family<NodeLabel, Counter>,
    duplicate: Family<NodeLabel, Counter>,
    refused: Family<NodeLabel, Counter>,
    rejected: Family<ReasonLabels, Counter>,
    journaled: Family<NodeLabel, Counter>,
    journal_lag: Seconds<f64>,
    flush_due_since: Family<NodeLabel, Gauge>,
    committed: Family<NodeLabel, Gauge>,
    newest_committed: Family<NodeLabel, Gauge>,
    verified: Family<NodeLabel, Counter>,
    differing: Family<NodeLabel, Counter>,
    verify_failures: Family<NodeLabel, Counter>,
    verify_seconds: Family<NodeLabel, Counter<f64, AtomicU64>>,
    unverified_since: Family<NodeLabel, Gauge>,
    destinations: DestinationMetrics,
}

impl FlowMetrics {
    pub(crate) fn register(&self, registry: &mut Registry) {
        let m = self;
        registry.register("ingest_events_received", "Events received from producers", m.received.clone());
        registry.register("ingest_events_counted", "Of these, counted events", m.counted.clone());
        registry.register(
            "ingest_events_duplicate",
            "Of these, events that were counted before",
            m.duplicate.clone(),
        );
        registry.register(
            "ingest_events_refused",
            "Of these, events in refused batches and blocks",
            m.refused.clone(),
        );
        registry.register(
            "ingest_events_rejected",
            "Of these, rejected events, by reason",
            m.rejected.clone(),
        );
        registry.register("journal_blocks_written", "Blocks written to the journal", m.journaled.clone());
        registry.register_with_unit(
            "journal_lag",
            "Age of the oldest block that waits for the journal's disk",
            Unit::Seconds,
            m.journal_lag.clone(),
        );
        registry.register(
            "flush_due_since_timestamp_seconds",
            "Time at which the oldest unflushed bucket became due; 0: none",
            m.flush_due_since.clone(),
        );
        registry.register("committed_buckets", "Known committed buckets", m.committed.clone());
        registry.register(
            "newest_committed_timestamp_seconds",
            "End of the newest committed bucket; 0: none",
            m.newest_committed.clone(),
        );
        m.register_verify(registry);
        m.destinations.register(registry);
    }

    fn register_verify(&self, registry: &mut Registry) {
        let m = self;
        registry.register(
            "verified_buckets",
            "Commits of this node that were recounted from raw events",
            m.verified.clone(),
        );
        registry.register(
            "verify_differing_buckets",
            "Of these, commits that differ from their raw events",
            m.differing.clone(),
        );
        registry.register(
            "verify_failures",
            "Commits that could not be read for verification; they are retried",
            m.verify_failures.clone(),
        );
        registry.register_with_unit(
            "verify",
            "Time spent on verification, including reads",
            Unit::Seconds,
            m.verify_seconds.clone(),
        );
        registry.register(
            "unverified_since_timestamp_seconds",
            "Time since which the oldest unverified commit of this node waits; 0: none",
            m.unverified_since.clone(),
        );
    }

    pub(crate) fn of_node(&self, node: &str) -> FlowMeter {
        let label = NodeLabel { node: node.to_owned() };
        let count =
            |family: &Family<NodeLabel, Counter>| NodeCounter::of(family.get_or_create(&label).clone());
        let gauge = |family: &Family<NodeLabel, Gauge>| family.get_or_create(&label).clone();
        let rejected = Reason::ALL.map(|reason| {
            let labels = ReasonLabels { node: node.to_owned(), reason: reason.name() };
            (reason, NodeCounter::of(self.rejected.get_or_create(&labels).clone()))
        });
        FlowMeter {
            received: count(&self.received),
            counted: count(&self.counted),
            duplicate: count(&self.duplicate),
            refused: count(&self.refused),
            rejected,
            journaled: count(&self.journaled),
            journal_lag: self.journal_lag.get_or_create(&label).clone(),
            flushed: AtomicU64::new(0),
            flush_failures: AtomicU64::new(0),
            due: Mutex::default(),
            last_poll_ms: AtomicI64::new(i64::MAX),
            flush_due_since: gauge(&self.flush_due_since),
            committed: gauge(&self.committed),
            newest_committed: gauge(&self.newest_committed),
            verifies: AtomicBool::new(false),
            verified: count(&self.verified),
            differing: count(&self.differing),
            verify_failures: count(&self.verify_failures),
            verify_seconds: self.verify_seconds.get_or_create(&label).clone(),
            newest_verified: AtomicU32::new(0),
            oldest_unverified: AtomicU32::new(0),
            unverified_since: gauge(&self.unverified_since),
            node: node.to_owned(),
            destination_metrics: self.destinations.clone(),
            destinations: Mutex::default(),
        }
    }
}

/// A counter of the process, with its value at the node's start.
#[derive(Debug)]
pub(super) struct NodeCounter {
    counter: Counter,
    at_start: u64,
}

impl NodeCounter {
    pub(super) fn of(counter: Counter) -> Self {
        let at_start = counter.get();
        Self { counter, at_start }
    }

    pub(super) fn add(&self, more: u64) {
        self.counter.inc_by(more);
    }

    pub(super) fn since_start(&self) -> u64 {
        self.counter.get().saturating_sub(self.at_start)
    }

    /// Sets a counter that is maintained elsewhere.
    fn set_since_start(&self, count: u64) {
        self.counter.inner().fetch_max(self.at_start + count, Ordering::Relaxed);
    }
}

/// Metrics of one node's ingest pipeline, since its start.
#[derive(Debug)]
pub(crate) struct FlowMeter {
    received: NodeCounter,
    counted: NodeCounter,
    duplicate: NodeCounter,
    refused: NodeCounter,
    rejected: [(Reason, NodeCounter); Reason::ALL.len()],
    journaled: NodeCounter,
    journal_lag: Gauge<f64, AtomicU64>,
    flushed: AtomicU64,
    flush_failures: AtomicU64,
    /// Due buckets that are not flushed, and when they became due.
    due: Mutex<BTreeMap<BucketStart, EventTime>>,
    /// Time of the flusher's last poll, in milliseconds since the Unix epoch.
    last_poll_ms: AtomicI64,
    flush_due_since: Gauge,
    committed: Gauge,
    newest_committed: Gauge,
    verifies: AtomicBool,
    verified: NodeCounter,
    differing: NodeCounter,
    verify_failures: NodeCounter,
    verify_seconds: Counter<f64, AtomicU64>,
    newest_verified: AtomicU32,
    oldest_unverified: AtomicU32,
    unverified_since: Gauge,
    node: String,
    destination_metrics: DestinationMetrics,
    destinations: Mutex<Vec<Arc<DestinationMeter>>>,
}

impl FlowMeter {
    /// Counts an acknowledged batch of this many events.
    pub(crate) fn batch(&self, events: usize, ack: &v1::BatchAck) {
        self.received.add(events as u64);
        if ack.refused.is_some() {
            return self.refused.add(events as u64);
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
                self.received.add(event_count.into());
                self.refused.add(event_count.into());
            }
            None => {
                self.received.add(u64::from(ack.accepted) + rejected(ack));
                self.accepted(ack.accepted, ack.duplicate);
                for rejection in &ack.rejected {
                    self.rejected(rejection.reason(), rejection.events.into());
                }
            }
        }
    }

    fn accepted(&self, accepted: u32, duplicate: u32) {
        self.counted.add(accepted.saturating_sub(duplicate).into());
        self.duplicate.add(duplicate.into());
    }

    fn rejected(&self, reason: Reason, events: u64) {
        let entry = self.rejected.iter().find(|(candidate, _)| *candidate == reason);
        if let Some((_, count)) = &entry {
            count.add(events);
        }
    }

    pub(crate) fn flushed(&self) {
        self.flushed.fetch_add(1, Ordering::Relaxed);
    }

    pub(crate) fn flush_failed(&self) {
        self.flush_failures.fetch_add(1, Ordering::Relaxed);
    }

    /// Updates the due buckets as of `now`.
    pub(crate) fn due(&self, buckets: &[BucketStart], now: EventTime) {
        let buckets: BTreeSet<BucketStart> = buckets.iter().copied().collect();
        self.last_poll_ms.store(now.as_unix_ms(), Ordering::Relaxed);
        let mut due = self.lock_due();
        due.retain(|bucket, _| buckets.contains(bucket));
        for bucket in buckets {
            due.entry(bucket).or_insert(now);
        }
        self.update_due_gauge(&due);
    }

    /// Removes a flushed bucket.
    pub(crate) fn done(&self, bucket: BucketStart) {
        let mut due = self.lock_due();
        due.remove(&bucket);
        self.update_due_gauge(&due);
    }

    fn last_poll(&self) -> EventTime {
        EventTime::from_unix_ms(self.last_poll_ms.load(Ordering::Relaxed))
    }

    fn lock_due(&self) -> MutexGuard<'_, BTreeMap<BucketStart, EventTime>> {
        self.due.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn update_due_gauge(&self, due: &BTreeMap<BucketStart, EventTime>) {
        self.flush_due_since.set(due.values().min().map_or(0, |since| since.as_unix_ms() / 1000));
    }

    pub(crate) fn verifies(&self, verifies: bool) {
        self.verifies.store(verifies, Ordering::Relaxed);
    }

    pub(crate) fn verified(&self, bucket: BucketStart, is_equal: bool, took: Duration) {
        self.verified.add(1);
        self.differing.add(u64::from(!is_equal));
        self.verify_seconds.inc_by(took.as_secs_f64());
        self.newest_verified.fetch_max(seconds(bucket.end()), Ordering::Relaxed);
    }

    pub(crate) fn verify_failed(&self) {
        self.verify_failures.add(1);
    }

    /// Sets the time since which the oldest unverified commit waits.
    pub(crate) fn unverified_since(&self, since: Option<EventTime>) {
        let since = since.map_or(0, seconds);
        self.oldest_unverified.store(since, Ordering::Relaxed);
        self.unverified_since.set(since.into());
    }

    pub(crate) fn destination(&self, name: &str) -> Arc<DestinationMeter> {
        let meter = Arc::new(self.destination_metrics.of(&self.node, name));
        self.lock_destinations().push(Arc::clone(&meter));
        meter
    }

    fn lock_destinations(&self) -> MutexGuard<'_, Vec<Arc<DestinationMeter>>> {
        self.destinations.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Updates the metrics of values that are maintained elsewhere.
    pub(crate) fn update_gauges(&self, journal: &Journal, committed: &CommitSnapshot) {
        let progress = journal.progress();
        self.journaled.set_since_start(progress.kept);
        self.journal_lag.set(progress.lag.as_secs_f64());
        let (buckets, newest_end_s) = committed_buckets(committed, self.last_poll());
        self.committed.set(i64::try_from(buckets).unwrap_or(i64::MAX));
        self.newest_committed.set(newest_end_s.into());
    }

    /// Returns all values for coordinators.
    pub(crate) fn to_wire(&self, journal: &Journal, committed: &CommitSnapshot) -> v1::NodeFlow {
        let rejected = self.rejected.iter().map(|(reason, count)| (reason.name(), count.since_start()));
        let rejected = rejected.filter(|(_, count)| *count > 0);
        let progress = journal.progress();
        let (committed_buckets, newest_committed_s) = committed_buckets(committed, self.last_poll());
        let refuses = journal.usage().accepting.err();
        let due_since = self.lock_due().values().min().copied();
        v1::NodeFlow {
            received_events: self.received.since_start(),
            counted_events: self.counted.since_start(),
            duplicate_events: self.duplicate.since_start(),
            rejected_events: rejected.map(|(name, count)| v1::StagePart { name, count }).collect(),
            journaled_blocks: progress.kept,
            journal_lag_ms: progress.lag.as_millis() as u64,
            journal_refuses: refuses.map(|full| full.to_string()).unwrap_or_default(),
            flushed_buckets: self.flushed.load(Ordering::Relaxed),
            oldest_unflushed_s: due_since.map_or(0, seconds),
            flush_failures: self.flush_failures.load(Ordering::Relaxed),
            committed_buckets,
            newest_committed_s,
            verified_buckets: self.verified.since_start(),
            differing_buckets: self.differing.since_start(),
            newest_verified_s: self.newest_verified.load(Ordering::Relaxed),
            oldest_unverified_s: self.oldest_unverified.load(Ordering::Relaxed),
            verifies: self.verifies.load(Ordering::Relaxed),
            destinations: self.lock_destinations().iter().map(|destination| destination.to_wire()).collect(),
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
        let replaced = day.replacement();
        buckets += replaced.map_or(0, |replacement| replacement.day.buckets.len());
        let is_new =
            |&bucket: &BucketStart| replaced.is_none_or(|replacement| replacement.bucket(bucket).is_none());
        buckets += day.open_buckets().filter(is_new).count();
        let replaced = replaced.iter().flat_map(|replacement| replacement.day.buckets.iter().rev());
        let mut replaced =
            replaced.filter_map(|bucket| BucketStart::from_unix_seconds(bucket.bucket_start_s));
        newest = newest.max(replaced.find(has_begun)).max(day.open_buckets().take_while(has_begun).last());
    }
    (buckets as u64, newest.map_or(0, |bucket| seconds(bucket.end())))
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_proto::v1::RefusalReason;

    fn meter() -> FlowMeter {
        FlowMetrics::default().of_node("n1")
    }

    fn counts(meter: &FlowMeter) -> (u64, u64, u64, u64, u64) {
        let rejected = meter.rejected.iter().map(|(_, count)| count.since_start()).sum();
        let total = |count: &NodeCounter| count.since_start();
        (
            total(&meter.received),
            total(&meter.counted),
            total(&meter.duplicate),
            rejected,
            total(&meter.refused),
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
    fn a_restarted_node_in_the_same_process_counts_from_its_start_and_metrics_continue() {
        let metrics = FlowMetrics::default();
        metrics.of_node("n1").received.add(5);
        let again = metrics.of_node("n1");
        again.received.add(2);
        assert_eq!((again.received.since_start(), again.received.counter.get()), (2, 7));
        again.journaled.set_since_start(3);
        again.journaled.set_since_start(4);
        assert_eq!(again.journaled.counter.get(), 4);
    }

    #[test]
    fn a_bucket_is_due_from_the_first_poll_that_finds_it_until_its_flush() {
        let meter = meter();
        let bucket = |seconds| BucketStart::from_unix_seconds(seconds).unwrap();
        let at = |seconds: i64| EventTime::from_unix_ms(seconds * 1000);
        meter.due(&[bucket(600)], at(1000));
        meter.due(&[bucket(600), bucket(900)], at(1300));
        assert_eq!(meter.flush_due_since.get(), 1000);
        meter.done(bucket(600));
        assert_eq!(meter.flush_due_since.get(), 1300);
        meter.due(&[], at(1400));
        assert_eq!(meter.flush_due_since.get(), 0);
    }
}
