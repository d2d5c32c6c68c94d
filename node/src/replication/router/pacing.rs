//! Time for which a small batch waits for those of other senders. Pure: times are arguments.
//!
//! A round of replication costs a message and a sync for each node, however many batches it has. So the number of rounds must not grow
//! with the number of senders. A batch waits only if the last round began a moment ago, further batches will probably join it,
//! and its own sender is not in a hurry.

use std::time::Duration;
use tokio::time::Instant;

/// Interval of rounds as a multiple of their duration. The faster the disks and the fewer the events, the shorter a batch waits.
const INTERVAL_FACTOR: u32 = 10;
/// Longest interval of rounds: half the default age of a batch.
pub(super) const MAX_INTERVAL: Duration = Duration::from_millis(25);
/// Size from which a round begins at once, because its fixed costs no longer matter.
const ROUND_BYTES: usize = 256 << 10;

/// Time of the last batch of one sender.
#[derive(Debug, Default)]
pub(crate) struct SenderPace(Option<Instant>);

#[derive(Debug, Default)]
pub(super) struct Pacing {
    last_arrival: Option<Instant>,
    /// Moving average of the time between two batches of any senders.
    mean_gap: Duration,
    last_round: Option<Instant>,
    round_duration: Duration,
}

impl Pacing {
    /// Notes a batch, and returns the time at which its round must begin. With it, the round has `round_bytes`.
    pub(super) fn arrive(&mut self, sender: &mut SenderPace, round_bytes: usize, now: Instant) -> Instant {
        let last_arrival = self.last_arrival.replace(now);
        let gap = last_arrival.map_or(MAX_INTERVAL, |last| (now - last).min(2 * MAX_INTERVAL));
        self.mean_gap = (self.mean_gap * 7 + gap) / 8;
        let interval = (self.round_duration * INTERVAL_FACTOR).min(MAX_INTERVAL);
        let is_alone = last_arrival == sender.0 || 2 * self.mean_gap > interval;
        let (Some(previous), Some(last_round)) = (sender.0.replace(now), self.last_round) else { return now };
        // A sender that waits for each acknowledgement, and then sends at once, has no such pause.
        let pause = (now - previous).saturating_sub(self.round_duration);
        let due = last_round + interval;
        let is_last = now + self.mean_gap > due;
        if is_alone || is_last || round_bytes >= ROUND_BYTES { now } else { due.min(now + pause * 2 / 3) }
    }

    pub(super) fn begin_round(&mut self, now: Instant) {
        self.last_round = Some(now);
    }

    pub(super) fn end_round(&mut self, duration: Duration) {
        self.round_duration = duration.min(MAX_INTERVAL);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// Returns the wait of a batch that comes `gap` after the last one of its sender, and 1 ms after a round began.
    fn wait(gap: Duration, round: Duration, others: u32) -> Duration {
        wait_with_bytes(gap, round, others, 0)
    }

    fn wait_with_bytes(gap: Duration, round: Duration, others: u32, bytes: usize) -> Duration {
        let start = Instant::now();
        let mut pacing = Pacing::default();
        let mut sender = SenderPace::default();
        assert_eq!(pacing.arrive(&mut sender, 0, start), start, "a first batch");
        let now = start + gap;
        for _ in 0..others {
            pacing.arrive(&mut SenderPace::default(), 0, now - MS);
        }
        pacing.begin_round(now - MS);
        pacing.end_round(round);
        pacing.arrive(&mut sender, bytes, now) - now
    }

    #[test]
    fn a_batch_waits_in_proportion_to_the_last_round_up_to_the_limit() {
        assert_eq!(wait(50 * MS, MS / 10, 20), Duration::ZERO);
        assert_eq!(wait(50 * MS, 2 * MS, 20), 19 * MS);
        assert_eq!(wait(1_000 * MS, 500 * MS, 20), MAX_INTERVAL - MS);
    }

    #[test]
    fn a_large_round_begins_at_once() {
        let waits = [ROUND_BYTES - 1, ROUND_BYTES].map(|bytes| wait_with_bytes(50 * MS, 2 * MS, 20, bytes));
        assert_eq!(waits, [19 * MS, Duration::ZERO]);
    }

    #[test]
    fn the_only_sender_never_waits() {
        assert_eq!(wait(50 * MS, 5 * MS, 0), Duration::ZERO);
    }

    #[test]
    fn batches_that_are_too_far_apart_to_share_a_round_do_not_wait() {
        let mut now = Instant::now();
        let mut pacing = Pacing::default();
        let mut senders = [SenderPace::default(), SenderPace::default()];
        for turn in 0..40 {
            let due = pacing.arrive(&mut senders[turn % 2], 0, now);
            assert!(turn < 10 || due == now, "batch {turn} waits");
            pacing.begin_round(now);
            pacing.end_round(10 * MS);
            now += 20 * MS;
        }
    }

    #[test]
    fn a_round_begins_with_the_last_batch_that_is_expected_in_time() {
        let earlier = Instant::now();
        let now = earlier + 50 * MS;
        let mut pacing = Pacing { mean_gap: 10 * MS, last_arrival: Some(now), ..Pacing::default() };
        pacing.begin_round(now);
        pacing.end_round(3 * MS);
        let dues =
            [10_u32, 20].map(|ms| pacing.arrive(&mut SenderPace(Some(earlier)), 0, now + ms * MS) - now);
        assert_eq!(dues, [MAX_INTERVAL, 20 * MS]);
    }

    #[test]
    fn a_sender_waits_for_less_than_its_own_pause() {
        assert_eq!(wait(5 * MS, 5 * MS, 20), Duration::ZERO);
        assert_eq!(wait(8 * MS, 5 * MS, 20), 2 * MS);
    }
}
