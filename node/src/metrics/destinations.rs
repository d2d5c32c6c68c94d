//! Metrics of destinations.
//!
//! Owns: the progress of each destination, and reporting it to coordinators and `/metrics`.
//! Does not own: exporting events (`tidemark-destinations`), judging the numbers (`tidemark-coordinator`).

use super::flow::{NodeCounter, seconds};
use super::labels::DestinationLabels;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use std::sync::{Mutex, MutexGuard, PoisonError};
use tidemark_history::export::Observer;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;

/// Metrics of the destinations of all nodes of a process.
#[derive(Clone, Debug, Default)]
pub(super) struct DestinationMetrics {
    delivered: Family<DestinationLabels, Counter>,
    refused: Family<DestinationLabels, Counter>,
    expired: Family<DestinationLabels, Counter>,
    failures: Family<DestinationLabels, Counter>,
    waiting: Family<DestinationLabels, Gauge>,
    oldest: Family<DestinationLabels, Gauge>,
}

impl DestinationMetrics {
    pub(super) fn register(&self, registry: &mut Registry) {
        let m = self;
        registry.register(
            "destination_events_delivered",
            "Events that the destination has accepted; repetitions count",
            m.delivered.clone(),
        );
        registry.register(
            "destination_events_refused",
            "Events that the destination has refused for good",
            m.refused.clone(),
        );
        registry.register(
            "destination_segments_expired",
            "Segments whose events expired before they were exported",
            m.expired.clone(),
        );
        registry.register(
            "destination_failures",
            "Failed attempts to export events; they are retried",
            m.failures.clone(),
        );
        registry.register(
            "destination_segments_waiting",
            "Archived segments that wait for the destination",
            m.waiting.clone(),
        );
        registry.register(
            "destination_waiting_since_timestamp_seconds",
            "End of the first bucket that waits for the destination; 0: none",
            m.oldest.clone(),
        );
    }

    pub(super) fn of(&self, node: &str, destination: &str) -> DestinationMeter {
        let labels = DestinationLabels { node: node.to_owned(), destination: destination.to_owned() };
        let count = |family: &Family<_, Counter>| NodeCounter::of(family.get_or_create(&labels).clone());
        let gauge = |family: &Family<_, Gauge>| family.get_or_create(&labels).clone();
        DestinationMeter {
            delivered: count(&self.delivered),
            refused: count(&self.refused),
            expired: count(&self.expired),
            failures: count(&self.failures),
            waiting: gauge(&self.waiting),
            oldest: gauge(&self.oldest),
            error: Mutex::default(),
            labels,
        }
    }
}

/// Metrics of a destination on one node.
#[derive(Debug)]
pub(crate) struct DestinationMeter {
    labels: DestinationLabels,
    delivered: NodeCounter,
    refused: NodeCounter,
    expired: NodeCounter,
    failures: NodeCounter,
    waiting: Gauge,
    oldest: Gauge,
    /// Last error; empty once the destination accepts events again.
    error: Mutex<String>,
}

impl DestinationMeter {
    fn lock_error(&self) -> MutexGuard<'_, String> {
        self.error.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn to_wire(&self) -> v1::DestinationFlow {
        v1::DestinationFlow {
            name: self.labels.destination.clone(),
            delivered_events: self.delivered.since_start(),
            refused_events: self.refused.since_start(),
            waiting_segments: self.waiting.get().unsigned_abs(),
            oldest_waiting_s: u32::try_from(self.oldest.get()).unwrap_or_default(),
            error: self.lock_error().clone(),
        }
    }
}

impl Observer for DestinationMeter {
    fn delivered(&self, events: u64) {
        self.delivered.add(events);
        self.lock_error().clear();
    }

    fn refused(&self, events: u64) {
        self.refused.add(events);
    }

    fn expired(&self, segments: u64) {
        self.expired.add(segments);
    }

    fn failed(&self, error: &str) {
        self.failures.add(1);
        error.clone_into(&mut self.lock_error());
    }

    fn waiting(&self, segments: usize, oldest: Option<BucketStart>) {
        self.waiting.set(i64::try_from(segments).unwrap_or(i64::MAX));
        self.oldest.set(oldest.map_or(0, |bucket| seconds(bucket.end()).into()));
    }
}
