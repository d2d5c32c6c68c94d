//! Latency of recent replies of nodes.
//!
//! Owns: the latencies of recent replies, and the hedge delay that follows from them.
//! Does not own: measuring (`round`), the time of hedges (`scheduler`).

use std::collections::VecDeque;
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

const MAX_SAMPLES: usize = 256;
/// Minimum number of replies for an estimate.
const MIN_SAMPLES: usize = 20;
/// Hedge delay with fewer replies than [`MIN_SAMPLES`].
const DEFAULT_HEDGE_DELAY: Duration = Duration::from_millis(100);

/// Latencies of the most recent replies, oldest first.
#[derive(Debug, Default)]
pub(super) struct LatencyTracker(Mutex<VecDeque<Duration>>);

impl LatencyTracker {
    pub(super) fn record(&self, latency: Duration) {
        let mut recent = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if recent.len() == MAX_SAMPLES {
            recent.pop_front();
        }
        recent.push_back(latency);
    }

    /// Returns the 95th percentile of recent latencies, as the delay before a request is hedged.
    pub(super) fn hedge_delay(&self) -> Duration {
        let recent = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if recent.len() < MIN_SAMPLES {
            return DEFAULT_HEDGE_DELAY;
        }
        let mut times: Vec<Duration> = recent.iter().copied().collect();
        drop(recent);
        let at = (times.len() * 19).div_ceil(20) - 1;
        *times.select_nth_unstable(at).1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_hedge_delay_is_the_95th_percentile_of_recent_latencies() {
        let latencies = LatencyTracker::default();
        let ms = Duration::from_millis;
        for latency in 1..20 {
            latencies.record(ms(latency));
        }
        assert_eq!(latencies.hedge_delay(), DEFAULT_HEDGE_DELAY);
        latencies.record(ms(20));
        assert_eq!(latencies.hedge_delay(), ms(19));
        for _ in 0..MAX_SAMPLES {
            latencies.record(ms(7));
        }
        assert_eq!(latencies.hedge_delay(), ms(7));
    }
}
