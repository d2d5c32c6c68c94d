//! Active visitors: distinct visitors of the last five minutes, in intervals of ten seconds.
//!
//! A sketch cannot forget a visitor, and a sketch for each interval would allow no filters. So each event in memory has the number of its interval,
//! and a query selects the events in the window.

use crate::data::time::{BucketStart, EventTime};
use std::time::Duration;

/// Length of an interval. Intervals are aligned to the Unix epoch, as buckets are.
pub const ACTIVE_INTERVAL: Duration = Duration::from_secs(10);
/// Length of the window.
pub const WINDOW: Duration = Duration::from_secs(300);
/// Largest delay between an event and the sealing of its block for its visitor to be active. Later events are outside of the window already. The limit
/// is the window plus a minute for clocks that differ.
pub const MAX_DELAY: Duration = Duration::from_secs(360);

pub(crate) const INTERVAL_MS: i64 = ACTIVE_INTERVAL.as_millis() as i64;

/// Returns the start of the window at `as_of`. Intervals that start at this time or later count. The window has no end, so events from clocks that
/// are ahead, within the accepted limit, count too.
pub fn window_start(as_of: EventTime) -> EventTime {
    let intervals = as_of.as_unix_ms().saturating_add(INTERVAL_MS - 1).div_euclid(INTERVAL_MS);
    EventTime::from_unix_ms(intervals.saturating_mul(INTERVAL_MS)).minus(WINDOW)
}

/// Returns the first bucket that the window at `as_of` reaches.
pub fn first_bucket(as_of: EventTime) -> BucketStart {
    BucketStart::containing(window_start(as_of))
}

/// Returns the first bucket whose log is still needed at `now`, by queries from clocks up to a minute behind.
pub fn first_kept(now: EventTime) -> BucketStart {
    BucketStart::containing(now.minus(MAX_DELAY))
}

/// Returns the interval of a bucket that contains `time_ms`.
pub(crate) fn interval_of(start: BucketStart, time_ms: i64) -> u8 {
    let interval = time_ms.saturating_sub(start.time().as_unix_ms()) / INTERVAL_MS;
    u8::try_from(interval).unwrap_or(u8::MAX)
}

/// Returns the first interval of a bucket that is in the window at `as_of`. The result is beyond the last interval if the window has passed the
/// bucket.
pub(crate) fn first_interval(start: BucketStart, as_of: EventTime) -> u8 {
    interval_of(start, window_start(as_of).as_unix_ms().max(start.time().as_unix_ms()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const MINUTE_MS: i64 = 60_000;

    fn at(ms: i64) -> EventTime {
        EventTime::from_unix_ms(ms)
    }

    fn bucket(seconds: u32) -> BucketStart {
        BucketStart::from_unix_seconds(seconds).unwrap()
    }

    #[test]
    fn the_window_moves_in_intervals_and_is_at_most_five_minutes_long() {
        assert_eq!(window_start(at(10 * MINUTE_MS)), at(5 * MINUTE_MS));
        assert_eq!(window_start(at(10 * MINUTE_MS + 1)), at(5 * MINUTE_MS + 10_000));
        assert_eq!(window_start(at(10 * MINUTE_MS + 10_000)), at(5 * MINUTE_MS + 10_000));
        assert_eq!(window_start(at(10 * MINUTE_MS + 10_001)), at(5 * MINUTE_MS + 20_000));
    }

    #[test]
    fn a_window_reaches_the_previous_bucket_until_its_last_interval_has_passed() {
        assert_eq!(first_bucket(at(10 * MINUTE_MS)), bucket(300));
        assert_eq!(first_bucket(at(15 * MINUTE_MS - 10_000)), bucket(300));
        assert_eq!(first_bucket(at(15 * MINUTE_MS - 9_999)), bucket(600));
        assert_eq!((interval_of(bucket(300), 300_000), interval_of(bucket(300), 599_999)), (0, 29));
        assert_eq!(first_interval(bucket(300), at(15 * MINUTE_MS - 10_000)), 29);
        assert_eq!(first_interval(bucket(300), at(15 * MINUTE_MS - 9_999)), 30);
        assert_eq!(first_interval(bucket(600), at(15 * MINUTE_MS - 10_000)), 0);
        assert_eq!(first_interval(bucket(300), EventTime::MAX), u8::MAX);
    }

    #[test]
    fn buckets_that_a_window_can_reach_are_kept() {
        for ms in (0..900_000).step_by(999) {
            assert!(first_kept(at(ms)) <= first_bucket(at(ms - MINUTE_MS)));
        }
        assert_eq!(first_kept(at(16 * MINUTE_MS - 1)), bucket(300));
        assert_eq!(first_kept(at(16 * MINUTE_MS)), bucket(600));
    }
}
