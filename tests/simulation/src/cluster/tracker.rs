//! Tracks the delivery of simulated events.

use super::shop::Sales;
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_proto::v1;

/// Site of all views.
pub(crate) const SITE: &str = "simulated.example";
const URLS: u64 = 20;
/// Ages of events in turn, in seconds. Late events settle and are flushed while faults are still active.
const AGES_S: [u64; 5] = [0, 0, 420, 900, 0];
const KEPT: usize = 20;

/// Start of a bucket in seconds, and the number of a URL.
pub(crate) type Cell = (u32, u32);
/// Events by cell.
pub(crate) type Counts = BTreeMap<Cell, u64>;

/// Cells of the events in a batch.
pub(crate) type Batch = Vec<Cell>;

/// Sent and acknowledged events, and the violations.
#[derive(Debug, Default)]
pub(crate) struct DeliveryTracker {
    next: u64,
    /// Events that may be counted.
    pub(crate) sent: Counts,
    /// Events that must be counted.
    pub(crate) acknowledged: Counts,
    pub(crate) acknowledged_sales: Sales,
    /// Events of the shop in the last complete answer.
    pub(crate) shop_events: u64,
    /// Steps of the merge that have taken effect.
    pub(crate) merges: u64,
    /// Until this time, a complete answer may lack events: a node that was cut off or paused may not know yet that it is outdated.
    stale_until: Duration,
    /// Time in which answers must be complete, because each shard has an owner with all events.
    complete: Range<Duration>,
    /// Producers that have delivered all their events.
    pub(crate) finished: usize,
    /// Number of answers, and of those that were complete and had to contain all acknowledged events.
    pub(crate) answers: u64,
    pub(crate) held: u64,
    pub(crate) violations: Vec<String>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct SharedTracker(Arc<Mutex<DeliveryTracker>>);

impl SharedTracker {
    pub(crate) fn lock(&self) -> MutexGuard<'_, DeliveryTracker> {
        self.0.lock()
    }

    pub(crate) fn violations(&self) -> Vec<String> {
        self.lock().violations.clone()
    }
}

impl DeliveryTracker {
    /// Generates the next `count` events, and counts them as sent.
    pub(crate) fn make(&mut self, count: u64, now: EventTime) -> (Vec<v1::Event>, Batch) {
        let numbers = self.next..self.next + count;
        self.next = numbers.end;
        let made: Vec<(v1::Event, Cell)> = numbers.map(|number| event(number, now)).collect();
        let (events, batch): (Vec<v1::Event>, Batch) = made.into_iter().unzip();
        for cell in &batch {
            *self.sent.entry(*cell).or_default() += 1;
        }
        (events, batch)
    }

    /// Withdraws events that were not sent after all.
    pub(crate) fn take_back(&mut self, batch: &Batch) {
        for cell in batch {
            if let Some(sent) = self.sent.get_mut(cell) {
                *sent -= 1;
            }
        }
    }

    pub(crate) fn acknowledge(&mut self, batch: &Batch) {
        for cell in batch {
            *self.acknowledged.entry(*cell).or_default() += 1;
        }
    }

    pub(crate) fn add_violation(&mut self, what: String) {
        if self.violations.len() < KEPT {
            self.violations.push(what);
        }
    }

    /// Accepts complete answers that lack events until this time.
    pub(crate) fn allow_stale_until(&mut self, until: Duration) {
        self.stale_until = self.stale_until.max(until);
    }

    /// Rejects partial answers to queries of this time.
    pub(crate) fn require_complete_answers(&mut self, time: Range<Duration>) {
        self.complete = time;
    }

    /// Checks a partial answer to a query that was sent and answered at these times.
    pub(crate) fn check_partial(&mut self, sent_at: Duration, answered_at: Duration, why: &str) {
        if self.complete.contains(&sent_at) && self.complete.contains(&answered_at) {
            self.add_violation(format!(
                "{}: a partial answer, although others have all events: {why}",
                format_time(answered_at)
            ));
        }
    }

    /// Returns true if a complete answer may lack acknowledged events at this time.
    pub(crate) fn may_be_stale(&self, now: Duration) -> bool {
        now < self.stale_until
    }

    /// Checks an answer. `floor` has the smallest correct counts, if the answer is complete. Events that an earlier answer contained are
    /// not among them: unacknowledged events may be on a single owner.
    pub(crate) fn check(&mut self, views: &Counts, floor: Option<&Counts>, when: &str) {
        self.answers += 1;
        for (cell, &views) in views {
            let sent = self.sent.get(cell).copied().unwrap_or_default();
            if views > sent {
                self.add_violation(format!(
                    "{when}: {cell:?} has {views} views of {sent} events that were sent"
                ));
            }
        }
        let Some(floor) = floor else { return };
        self.held += 1;
        for (cell, &least) in floor {
            let views = views.get(cell).copied().unwrap_or_default();
            if views < least {
                self.add_violation(format!(
                    "{when}: {cell:?} has {views} views in a complete answer; {least} were acknowledged before it was asked for"
                ));
            }
        }
    }
}

/// Returns event number `number`. Each event has a visitor of its own, so an event that counts twice has more views than visitors.
fn event(number: u64, now: EventTime) -> (v1::Event, Cell) {
    let age = AGES_S[(number / 3 % AGES_S.len() as u64) as usize];
    let time = now.minus(Duration::from_secs(age));
    let url = number % URLS;
    let event = v1::Event {
        site: SITE.into(),
        url: format!("/{url}").into(),
        time_ms: time.as_unix_ms(),
        visitor_hash: xxhash_rust::xxh3::xxh3_64(&number.to_le_bytes()) | 1,
        ..v1::Event::default()
    };
    (event, (BucketStart::containing(time).as_unix_seconds(), url as u32))
}

pub(crate) fn format_time(elapsed: Duration) -> String {
    format!("at {:.2} s", elapsed.as_secs_f64())
}
