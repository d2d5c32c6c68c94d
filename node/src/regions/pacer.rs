//! Limit on the bytes per second that a node sends to a region.

use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::Instant;

/// Rate limit that serves messages in the order of their arrival. So a long transfer delays a new block by one message at most.
#[derive(Debug)]
pub(super) struct Pacer {
    bytes_per_second: u64,
    /// Time at which all earlier messages have had their share.
    free_at: Mutex<Option<Instant>>,
}

impl Pacer {
    pub(super) fn new(bytes_per_second: u64) -> Self {
        Self { bytes_per_second: bytes_per_second.max(1), free_at: Mutex::default() }
    }

    /// Reserves the time for a message. Returns the moment at which it may be sent.
    pub(super) fn reserve(&self, bytes: usize, now: Instant) -> Instant {
        let mut free_at = self.free_at.lock();
        let start = free_at.map_or(now, |at| at.max(now));
        *free_at = Some(start + Duration::from_secs_f64(bytes as f64 / self.bytes_per_second as f64));
        start
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_follow_each_other_at_the_rate_and_idle_time_is_not_saved_up() {
        let pacer = Pacer::new(1_000);
        let start = Instant::now();
        let at = |ms| start + Duration::from_millis(ms);
        assert_eq!([2_000, 500, 1].map(|bytes| pacer.reserve(bytes, start)), [0, 2_000, 2_500].map(at));
        assert_eq!([1_000, 1].map(|bytes| pacer.reserve(bytes, at(60_000))), [60_000, 61_000].map(at));
    }
}
