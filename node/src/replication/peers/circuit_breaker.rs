//! Circuit breaker for a failing node.
//!
//! The functions are pure: times are arguments.

use std::time::Duration;
use tokio::time::Instant;

/// Consecutive failures that open the breaker.
const FAILURES: u32 = 3;
/// First and longest time that the breaker stays open. The time doubles with each further failure.
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const LONGEST_PAUSE: Duration = Duration::from_secs(2);

#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CircuitBreaker {
    failures: u32,
    open_until: Option<Instant>,
}

impl CircuitBreaker {
    /// Returns whether calls to the node have to wait.
    pub(super) fn is_open(&self, now: Instant) -> bool {
        self.open_until.is_some_and(|until| now < until)
    }

    pub(super) fn succeeded(&mut self) {
        *self = Self::default();
    }

    pub(super) fn failed(&mut self, now: Instant) {
        self.failures = self.failures.saturating_add(1);
        if self.failures >= FAILURES {
            let doublings = (self.failures - FAILURES).min(8);
            self.open_until = Some(now + (FIRST_PAUSE * (1 << doublings)).min(LONGEST_PAUSE));
        }
    }

    /// Returns whether the last failure opened the breaker.
    pub(super) fn just_opened(&self) -> bool {
        self.failures == FAILURES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn three_consecutive_failures_open_the_breaker_for_a_growing_time_and_one_success_closes_it() {
        let mut breaker = CircuitBreaker::default();
        let start = Instant::now();
        breaker.failed(start);
        breaker.failed(start);
        assert!(!breaker.is_open(start));
        breaker.failed(start);
        assert!(breaker.is_open(start) && breaker.just_opened());
        assert!(!breaker.is_open(start + FIRST_PAUSE));
        breaker.failed(start);
        assert!(breaker.is_open(start + FIRST_PAUSE) && !breaker.just_opened());
        for _ in 0..50 {
            breaker.failed(start);
        }
        assert!(!breaker.is_open(start + LONGEST_PAUSE));
        breaker.succeeded();
        assert!(!breaker.is_open(start));
    }
}
