//! Backpressure on live answers.
//!
//! A cluster that cannot keep up answers slowly. An upstream then rests as long as it has waited, which leaves the nodes time for events and commits.

use super::DEFAULT_INTERVAL;
use super::change_notifier::ChangeListener;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

const MAX_REST: Duration = Duration::from_secs(10);
/// Time after which a single answer tells its delay.
const LATE_ANSWER: Duration = Duration::from_secs(3);

pub(super) struct Pace {
    interval: Duration,
    /// Lengths of the last rounds, with the wait for their turn. A single slow one is no overload.
    rounds: [Duration; 2],
}

impl Pace {
    pub(super) fn new(interval: Duration) -> Self {
        Self { interval, rounds: [Duration::ZERO; 2] }
    }

    /// An unsettled round can only shorten the rest, because it may have waited for a failed node.
    pub(super) fn note_round(&mut self, length: Duration, is_settled: bool) {
        let length = if is_settled { length } else { length.min(self.rounds[1]) };
        self.rounds = [self.rounds[1], length];
    }

    /// Returns the pause before the next round; `None` if rounds keep up. The shortest rest misses a tick, which would double their delay.
    pub(super) fn rest(&self) -> Option<Duration> {
        self.slow_round()
            .filter(|&round| round > self.interval.max(DEFAULT_INTERVAL))
            .map(|round| round.min(MAX_REST))
    }

    /// Returns the value of `Facts::delay_ms`. It is in whole seconds, so that it seldom changes.
    pub(super) fn delay_ms(&self) -> u32 {
        let Some(round) = self.slow_round() else { return 0 };
        // An event that just misses a round waits for its end, the rest, a tick, and the next round.
        whole_seconds_ms(2 * round + self.rest().unwrap_or_default() + self.interval)
    }

    fn slow_round(&self) -> Option<Duration> {
        let shorter = self.rounds[0].min(self.rounds[1]);
        (shorter > self.interval.max(DEFAULT_INTERVAL) / 2).then_some(shorter)
    }
}

fn whole_seconds_ms(time: Duration) -> u32 {
    time.as_millis().next_multiple_of(1000) as u32
}

/// Delay of the answers of one round.
#[derive(Clone)]
pub(super) struct Delay {
    pub(super) ms: u32,
    pub(super) listener: Arc<ChangeListener>,
    /// Changes that the round covers.
    pub(super) changes: u64,
    /// Start of the round, if one of its answers can be later than the others.
    pub(super) started: Option<Instant>,
}

impl Delay {
    /// Returns 0 if the answer has all changes. So a delay is always followed by another round, which can end it.
    pub(super) fn current_ms(&self) -> u32 {
        if self.listener.changes() == self.changes {
            return 0;
        }
        let own = self.started.map(|started| started.elapsed()).filter(|&own| own > LATE_ANSWER);
        self.ms.max(whole_seconds_ms(own.unwrap_or_default()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn two_slow_rounds_begin_a_bounded_rest_and_one_quick_round_ends_it() {
        let mut pace = Pace::new(DEFAULT_INTERVAL);
        for (round_ms, rest_ms, delay_ms) in [
            (501, 0, 0),
            (1_000, 0, 3_000),
            (1_001, 0, 3_000),
            (11_000, 1_001, 5_000),
            (11_000, 10_000, 33_000),
            (500, 0, 0),
        ] {
            pace.note_round(Duration::from_millis(round_ms), true);
            assert_eq!((pace.rest().unwrap_or_default().as_millis(), pace.delay_ms()), (rest_ms, delay_ms));
        }
    }
}
