//! Rate limit for log messages that requests can repeat.

use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::Instant;

const EVERY: Duration = Duration::from_secs(10);

/// Lets a message through at most every ten seconds.
#[derive(Debug, Default)]
pub struct LogThrottle(Mutex<Throttled>);

#[derive(Debug, Default)]
struct Throttled {
    logged: Option<Instant>,
    suppressed: u64,
}

impl LogThrottle {
    /// Returns how often the message was suppressed since it was last logged, or `None` if it is suppressed now.
    pub fn due(&self) -> Option<u64> {
        let mut throttled = self.0.lock();
        let now = Instant::now();
        if throttled.logged.is_some_and(|logged| now.duration_since(logged) < EVERY) {
            throttled.suppressed += 1;
            return None;
        }
        throttled.logged = Some(now);
        Some(std::mem::take(&mut throttled.suppressed))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_message_is_logged_at_once_and_then_every_ten_seconds_with_the_number_suppressed() {
        let throttle = LogThrottle::default();
        assert_eq!(throttle.due(), Some(0));
        assert_eq!([throttle.due(), throttle.due()], [None, None]);
        tokio::time::advance(EVERY).await;
        assert_eq!(throttle.due(), Some(2));
        assert_eq!(throttle.due(), None);
    }
}
