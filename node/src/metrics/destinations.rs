//! Metrics of destinations.

use super::DestinationSeries;
use super::flow::seconds;
use parking_lot::Mutex;
use tidemark_history::export::Observer;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;

/// Metrics of a destination on one node.
#[derive(Debug)]
pub(crate) struct DestinationMeter {
    name: String,
    series: DestinationSeries,
    /// Last error; empty once the destination accepts events again.
    error: Mutex<String>,
}

impl DestinationMeter {
    pub(super) fn new(name: &str, series: DestinationSeries) -> Self {
        Self { name: name.to_owned(), series, error: Mutex::default() }
    }

    pub(super) fn to_wire(&self) -> v1::DestinationFlow {
        v1::DestinationFlow {
            name: self.name.clone(),
            delivered_events: self.series.events_delivered.since_start(),
            refused_events: self.series.events_refused.since_start(),
            waiting_segments: self.series.segments_waiting.get().unsigned_abs(),
            oldest_waiting_s: u32::try_from(self.series.waiting_since_timestamp_seconds.get())
                .unwrap_or_default(),
            error: self.error.lock().clone(),
        }
    }
}

impl Observer for DestinationMeter {
    fn delivered(&self, events: u64) {
        self.series.events_delivered.add(events);
        self.error.lock().clear();
    }

    fn refused(&self, events: u64) {
        self.series.events_refused.add(events);
    }

    fn expired(&self, segments: u64) {
        self.series.segments_expired.add(segments);
    }

    fn failed(&self, error: &str) {
        self.series.failures.inc();
        error.clone_into(&mut self.error.lock());
    }

    fn waiting(&self, segments: usize, oldest: Option<BucketStart>) {
        self.series.segments_waiting.set(segments);
        self.series.waiting_since_timestamp_seconds.set(oldest.map_or(0, |bucket| seconds(bucket.end())));
    }
}
