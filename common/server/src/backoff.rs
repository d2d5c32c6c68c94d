//! Delays between retries.

use std::time::Duration;

/// Exponential backoff with jitter. The jitter keeps clients that failed together from retrying together.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    /// Largest delay after the first failure. It doubles with each further one.
    pub first: Duration,
    /// Upper limit of the delay. A larger one spares a server in trouble; a smaller one notices sooner that the server is back.
    pub most: Duration,
}

impl Default for Backoff {
    /// Returns a backoff from 50 ms to 2 s.
    fn default() -> Self {
        Self { first: Duration::from_millis(50), most: Duration::from_secs(2) }
    }
}

impl Backoff {
    /// Returns the delay after `failures` consecutive failures, at least one. `jitter` is a random number from 0 to 1: the delay is between half of the
    /// doubled delay and all of it.
    pub fn delay(&self, failures: u32, jitter: f64) -> Duration {
        let doubled = self.first.saturating_mul(1 << failures.saturating_sub(1).min(20));
        let most = doubled.min(self.most).max(Duration::from_millis(1));
        most / 2 + (most / 2).mul_f64(jitter)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_doubles_up_to_the_limit_and_jitter_takes_at_most_half() {
        let backoff = Backoff::default();
        for (failures, most_ms) in [(1, 50), (2, 100), (4, 400), (6, 1_600), (7, 2_000), (u32::MAX, 2_000)] {
            assert_eq!(backoff.delay(failures, 0.0), Duration::from_millis(most_ms / 2));
            assert_eq!(backoff.delay(failures, 1.0), Duration::from_millis(most_ms));
        }
    }
}
