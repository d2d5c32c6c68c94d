//! Queue of copies of refused events on their way to a file or a node.
//!
//! A site may fill a sixteenth of the space at once, and with one reason half of that. Over three days each may add three times as much.
//! So a sender that is broken never pushes out the events of others, and its newest events still appear, as a sample.

use crate::copy::{MAX_COPIES, RefusedBatch, disown, site_of};
use crate::search::{LeftOut, left_out_to_wire};
use parking_lot::Mutex;
use prost::Message as _;
use std::time::Duration;
use tidemark_model::cluster::rates::{Rate, RateLimiter};
use tidemark_model::data::events::event_ref;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;
use tidemark_proto::v1::Reason;
use tidemark_server::log_throttle::LogThrottle;
use tokio::sync::Notify;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

/// Time for which copies are gathered.
const GATHER: Duration = Duration::from_secs(1);
/// Time in which a used share is available again.
const REFILL_SECONDS: u32 = 24 * 3600;
/// Sites and reasons with a share of their own. Further ones have one share together.
const MAX_SHARES: usize = 10_000;
/// Sites and reasons whose events without a copy are counted separately. The others are counted without their site.
const MAX_COUNTS: usize = 1_000;

/// Copies of refused events, up to a size.
#[derive(Debug)]
pub struct CopyQueue {
    limit_bytes: usize,
    by_site: RateLimiter<String>,
    by_reason: RateLimiter<(String, i32)>,
    waiting: Mutex<WaitingCopies>,
    added: Notify,
    failures: LogThrottle,
}

#[derive(Debug, Default)]
struct WaitingCopies {
    copies: Vec<v1::RefusedEvent>,
    bytes: usize,
    left_out: LeftOut,
}

impl CopyQueue {
    /// Creates a queue for a place with `space_bytes` for copies.
    pub fn new(space_bytes: u64) -> Self {
        let share = |part: u64| {
            let per_second = (space_bytes / part / u64::from(REFILL_SECONDS)).max(1);
            Rate::new(per_second, REFILL_SECONDS)
        };
        Self {
            limit_bytes: usize::try_from(space_bytes / 8).unwrap_or(usize::MAX),
            by_site: RateLimiter::new(share(16), MAX_SHARES),
            by_reason: RateLimiter::new(share(32), MAX_SHARES),
            waiting: Mutex::default(),
            added: Notify::new(),
            failures: LogThrottle::default(),
        }
    }

    /// Adds copies of encoded events of a batch, each with its position and reason.
    pub fn add_events<'a>(
        &self,
        batch: &RefusedBatch<'_>,
        events: impl IntoIterator<Item = (u64, Reason, &'a [u8])>,
    ) {
        for (at, (position, reason, event)) in events.into_iter().enumerate() {
            if at < MAX_COPIES {
                self.add(batch.encoded(position, reason, event), batch.refused_at);
            } else {
                // Reading only the site is cheap enough for a flood.
                let site = event_ref::site_of(event).map(site_of).unwrap_or_default();
                self.leave_out(site, reason, 1);
            }
        }
    }

    /// Adds a copy, or only counts the event if its site and reason have used up their share.
    pub fn add(&self, mut copy: v1::RefusedEvent, now: EventTime) {
        disown(&mut copy.site, copy.reason);
        let bytes = copy.encoded_len();
        let key = (copy.site.clone(), copy.reason);
        let has_share = self.by_site.check(&copy.site, now).is_ok()
            && self.by_reason.take(&key, bytes as f64, now).is_ok();
        let mut waiting = self.waiting.lock();
        self.added.notify_one();
        if !has_share || waiting.bytes + bytes > self.limit_bytes {
            waiting.leave_out(key, 1);
            return;
        }
        self.by_site.charge(&copy.site, bytes as f64, now);
        waiting.bytes += bytes;
        waiting.copies.push(copy);
    }

    /// Counts events without a copy.
    pub fn leave_out(&self, mut site: String, reason: Reason, events: u64) {
        disown(&mut site, reason.into());
        self.waiting.lock().leave_out((site, reason.into()), events);
        self.added.notify_one();
    }

    /// Waits for copies, and returns those of a second. Returns the rest at once when `stop` is cancelled, and then `None`.
    pub(crate) async fn next(&self, stop: &CancellationToken) -> Option<v1::KeepRefusedRequest> {
        loop {
            let gathered = async {
                self.added.notified().await;
                sleep(GATHER).await;
            };
            let is_last = stop.run_until_cancelled(gathered).await.is_none();
            let taken = self.take();
            if !taken.events.is_empty() || !taken.left_out.is_empty() {
                return Some(taken);
            }
            if is_last {
                return None;
            }
        }
    }

    /// Logs that copies are lost, at most every ten seconds.
    pub fn log_loss(&self, events: usize, error: &str) {
        if let Some(left_out) = self.failures.due() {
            tracing::warn!(events, error, left_out, "copies of refused events are lost");
        }
    }

    fn take(&self) -> v1::KeepRefusedRequest {
        let WaitingCopies { copies, left_out, .. } = std::mem::take(&mut *self.waiting.lock());
        v1::KeepRefusedRequest { events: copies, left_out: left_out_to_wire(left_out), counted: Vec::new() }
    }
}

impl WaitingCopies {
    fn leave_out(&mut self, mut key: (String, i32), events: u64) {
        if self.left_out.len() >= MAX_COUNTS && !self.left_out.contains_key(&key) {
            key.0.clear();
        }
        let count = self.left_out.entry(key).or_default();
        *count = count.saturating_add(events);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::copy::RefusedBy;

    const NOW: EventTime = EventTime::from_unix_ms(1_700_000_000_000);

    fn add(queue: &CopyQueue, site: &'static str, reason: Reason, events: u64, now: EventTime) {
        let batch = RefusedBatch {
            producer: vec![1; 16].into(),
            seq: 1,
            sealed_at: now,
            refused_at: now,
            refused_by: RefusedBy::Edge,
        };
        let url = "x".repeat(1_000).into();
        let event = v1::Event { site: site.into(), url, ..v1::Event::default() }.encode_to_vec();
        queue.add_events(&batch, (0..events).map(|at| (at, reason, &event[..])));
    }

    #[test]
    fn a_flood_of_one_site_leaves_space_for_others_and_is_counted() {
        let queue = CopyQueue::new(16 << 20);
        for _ in 0..5 {
            add(&queue, "flood.example", Reason::TooLate, 2_000, NOW);
        }
        add(&queue, "flood.example", Reason::BadUrl, 10, NOW);
        add(&queue, "calm.example", Reason::TooLate, 10, NOW);
        let taken = queue.take();
        let copies = |site: &str, reason| {
            taken.events.iter().filter(|copy| copy.site == site && copy.reason() == reason).count()
        };
        // A thirty-second of 16 MiB.
        assert!((400..520).contains(&copies("flood.example", Reason::TooLate)));
        assert_eq!(
            (copies("flood.example", Reason::BadUrl), copies("calm.example", Reason::TooLate)),
            (10, 10)
        );
        let [left_out] = &taken.left_out[..] else { panic!("{:?}", taken.left_out) };
        assert_eq!(left_out.events as usize + copies("flood.example", Reason::TooLate), 10_000);

        let later = NOW.plus(Duration::from_secs(600));
        add(&queue, "flood.example", Reason::TooLate, 100, later);
        let taken = queue.take();
        assert!(
            (1..100).contains(&taken.events.len()),
            "new events appear as a sample: {}",
            taken.events.len()
        );
    }

    #[test]
    fn a_full_queue_counts_and_the_number_of_counts_is_limited() {
        let queue = CopyQueue::new(0);
        for at in 0..MAX_COUNTS as u64 + 5 {
            queue.leave_out(format!("s{at}.example"), Reason::TooLate, 2);
        }
        add(&queue, "s1.example", Reason::TooLate, 3, NOW);
        let taken = queue.take();
        assert!(taken.events.is_empty() && taken.left_out.len() <= MAX_COUNTS + 1);
        assert_eq!(
            taken.left_out.iter().map(|left_out| left_out.events).sum::<u64>(),
            2 * (MAX_COUNTS as u64 + 5) + 3
        );
        assert_eq!(taken.left_out[0].site, "");
    }

    #[tokio::test(start_paused = true)]
    async fn copies_are_gathered_and_the_rest_is_returned_at_the_end() {
        let queue = CopyQueue::new(crate::DEFAULT_SPACE_BYTES);
        let stop = CancellationToken::new();
        queue.leave_out("a.example".to_owned(), Reason::TooLate, 1);
        queue.leave_out("a.example".to_owned(), Reason::TooLate, 1);
        assert_eq!(queue.next(&stop).await.unwrap().left_out[0].events, 2);
        queue.leave_out("a.example".to_owned(), Reason::TooLate, 3);
        stop.cancel();
        assert_eq!(queue.next(&stop).await.unwrap().left_out[0].events, 3);
        assert_eq!(queue.next(&stop).await, None);
    }

    #[test]
    fn events_that_were_not_allowed_are_neither_copied_nor_counted_under_their_site() {
        let queue = CopyQueue::new(crate::DEFAULT_SPACE_BYTES);
        add(&queue, "b.example", Reason::SiteNotAllowed, MAX_COPIES as u64 + 1, NOW);
        let taken = queue.take();
        assert!(taken.events.len() == MAX_COPIES && taken.events.iter().all(|copy| copy.site.is_empty()));
        assert_eq!((taken.left_out[0].site.as_str(), taken.left_out[0].events), ("", 1));
    }
}
