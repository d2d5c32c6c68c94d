//! Records of a load test, written by its tasks and read by monitors.

use super::batch::Batch;
use super::failures::{Failures, of_block};
use super::options::RunOptions;
use super::sent::SentEvents;
use super::stats::Timeline;
use crate::traffic::views::ViewGenerator;
use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;
use std::time::Duration;
use tidemark_client::BatchOutcome;

pub(super) struct Records {
    pub(super) timeline: Timeline,
    pub(super) failures: Failures,
    pub(super) retries: u64,
    /// Empty unless the run is verified.
    pub(super) sent: SentEvents,
}

impl Records {
    pub(super) fn new(options: &RunOptions) -> Self {
        let timeline = Timeline::of(options.schedule.duration);
        Self { timeline, failures: Failures::default(), retries: 0, sent: SentEvents::default() }
    }

    /// Adds the records of another task, and takes its sent events.
    pub(super) fn merge(&mut self, other: &mut Self) {
        self.timeline.merge(&other.timeline);
        self.failures.merge(&other.failures);
        self.retries += other.retries;
        self.sent.merge(std::mem::take(&mut other.sent));
    }
}

/// State that the tasks of one producer, or all queries, share. Each producer has its own, so that producers do not contend for the lock.
pub(super) struct Recorder {
    pub(super) options: Arc<RunOptions>,
    pub(super) generator: Arc<ViewGenerator>,
    records: Mutex<Records>,
}

impl Recorder {
    pub(super) fn new(options: &Arc<RunOptions>, generator: &Arc<ViewGenerator>) -> Arc<Self> {
        let records = Mutex::new(Records::new(options));
        Arc::new(Self { options: Arc::clone(options), generator: Arc::clone(generator), records })
    }

    pub(super) fn records(&self) -> MutexGuard<'_, Records> {
        self.records.lock()
    }

    pub(super) fn record_sent(&self, batch: &Batch) {
        let timeline = &mut self.records().timeline;
        for part in batch.parts(timeline) {
            timeline.note(batch.due.at(part.start), |then| then.sent += part.end - part.start);
        }
    }

    /// Records an outcome that arrived at `elapsed`.
    pub(super) fn record_outcome(&self, batch: &Batch, outcome: &BatchOutcome, elapsed: Duration) {
        let mut records = self.records();
        let undelivered = outcome.undelivered_events();
        let is_whole = outcome.accepted == batch.count();
        for part in batch.parts(&records.timeline) {
            records.timeline.note(batch.due.at(part.start), |then| {
                if is_whole {
                    then.accepted += part.end - part.start;
                }
                if undelivered == 0 {
                    for place in part.clone() {
                        then.acknowledged.add(elapsed.saturating_sub(batch.due.at(place)));
                    }
                }
            });
        }
        // The outcome does not always name the events that are not counted, so it is attributed to the time of the first event.
        if !is_whole {
            records.timeline.note(batch.due.at(0), |then| {
                then.accepted += outcome.accepted;
                then.undelivered += undelivered;
                then.rejected += outcome.rejected_events();
            });
        }
        for block in &outcome.undelivered {
            records.failures.blocks.add(&of_block(&block.why));
        }
        for (reason, &events) in &outcome.rejected {
            records.failures.rejected.add_all(&reason.name(), events);
        }
        if self.options.keeps_sent {
            let names_all_rejected = outcome.rejected_at.len() as u64 == outcome.rejected_events();
            // If a part of the batch was not delivered, its events are unknown.
            let is_sure = undelivered == 0 && names_all_rejected;
            for (place, view) in (0_u32..).zip(batch.views.iter()) {
                if outcome.rejected_at.iter().all(|&(rejected, _)| rejected != place) {
                    records.sent.add(self.generator.site_of(view), view, is_sure);
                }
            }
        }
    }

    pub(super) fn record_second_copy(&self, batch: &Batch, outcome: &BatchOutcome) {
        let mut records = self.records();
        records.timeline.note(batch.due.at(0), |then| then.duplicates += outcome.duplicate);
        for undelivered in &outcome.undelivered {
            records.failures.blocks.add(&format!("second copy: {}", of_block(&undelivered.why)));
        }
    }
}
