//! Limits of valid events.

use crate::data::time::{BucketStart, EventTime};
use std::time::Duration;
use tidemark_proto::v1::Reason;

/// Kind of requests that did not show a page to a person: requests for files, errors, and requests of feed readers, monitors and bots.
///
/// They are excluded from all numbers about people; see [`Measure::counts`](crate::data::schema::Measure::counts).
pub const OTHER_REQUEST: &str = "http_request";
/// Longest kind, in bytes.
pub const MAX_KIND_BYTES: usize = 64;
/// Longest value of a dimension, in bytes. A longer value is ignored, but the event counts.
pub const MAX_DIMENSION_BYTES: usize = 1024;
/// Largest value: 2^40. Sums have room for 16 million such values before they saturate.
pub const MAX_VALUE: i64 = 1 << 40;
/// Longest time by which an event may be ahead of its seal time.
pub const MAX_AHEAD: Duration = Duration::from_secs(60);
/// Default of the longest time between an event and its seal time.
pub const DEFAULT_ACCEPT_LATE: Duration = Duration::from_secs(48 * 3600);
/// Grace period after the end of a bucket. An event that is sealed later is *late*.
pub const GRACE: Duration = Duration::from_secs(30);

/// Returns true if a block was sealed after a bucket had closed, so that its events in this bucket are late.
pub fn is_sealed_late(bucket: BucketStart, sealed_at_ms: i64) -> bool {
    sealed_at_ms > bucket.end().plus(GRACE).as_unix_ms()
}
/// Upper bound on the delay of a copy from the accepting node to the last owner, including clock differences.
const MAX_TRANSIT: Duration = Duration::from_secs(3600);

/// Limits on event times, relative to the seal time of the batch or block.
///
/// Only the node that receives events from a sender applies its limits. Blocks have the accepted events, and count everywhere as they are.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimeRules {
    /// Longest time between an event and its seal time. It is also the longest usual time between the seal time of a batch and its arrival.
    pub accept_late: Duration,
    /// Longer limit for events, such as those of an imported log. It does not extend the time for which a batch with a new seal time is
    /// recognised as a repetition.
    pub accept_old: Duration,
}

impl TimeRules {
    /// Rules that accept events of any age. They depend on no setting.
    pub const ANY_AGE: Self = Self { accept_late: Duration::MAX, accept_old: Duration::ZERO };

    /// Returns the rules of a member that does not know `accept_late` of the nodes, such as a producer or an edge.
    pub fn of_producers() -> Self {
        Self::ANY_AGE
    }

    /// Checks the time of an event that was sealed at `sealed_at`.
    ///
    /// # Errors
    /// `from_future` or `too_late`.
    pub fn check(self, time: EventTime, sealed_at: EventTime) -> Result<(), Reason> {
        if time > sealed_at.plus(MAX_AHEAD) || time > EventTime::MAX {
            return Err(Reason::FromFuture);
        }
        if time < sealed_at.minus(self.oldest()) || time < EventTime::EPOCH {
            return Err(Reason::TooLate);
        }
        Ok(())
    }

    /// Returns the longest time between an event and its seal time.
    pub fn oldest(self) -> Duration {
        self.accept_late.max(self.accept_old)
    }

    /// Returns the largest age of an accepted event at its arrival: the oldest event in the block that has waited longest.
    pub fn oldest_on_arrival(self) -> Duration {
        self.oldest().saturating_mul(2)
    }

    /// Returns rules that accept everything that one of both accepts.
    #[must_use]
    pub fn or(self, other: Self) -> Self {
        Self {
            accept_late: self.accept_late.max(other.accept_late),
            accept_old: self.accept_old.max(other.accept_old),
        }
    }

    /// Returns the bucket whose receipt lists a rejected event of this time.
    ///
    /// A rejected event is listed in its own bucket only if that bucket can have events of the batch. Any other time, such as one in 2028, would open
    /// a bucket for this receipt alone.
    pub fn receipt_bucket(self, time: EventTime, sealed_at: EventTime) -> BucketStart {
        let is_accepted = self.check(time, sealed_at).is_ok();
        BucketStart::containing(if is_accepted { time } else { sealed_at })
    }

    /// Returns true if a batch sealed at `sealed_at` can have events in a bucket.
    pub fn may_reach(self, bucket: BucketStart, sealed_at: EventTime) -> bool {
        bucket.time() <= sealed_at.plus(MAX_AHEAD) && bucket.end() > sealed_at.minus(self.oldest())
    }

    /// Returns the time for which a counted block must be remembered. Commits recognise later copies with the same times.
    pub fn dedup_window(self) -> Duration {
        self.accept_late.saturating_add(MAX_TRANSIT)
    }
}

impl Default for TimeRules {
    fn default() -> Self {
        Self { accept_late: DEFAULT_ACCEPT_LATE, accept_old: Duration::ZERO }
    }
}

/// Checks the seal time of a batch or block that arrives at `now`.
///
/// # Errors
/// Description of the error, and its remedy.
pub fn check_seal_time(sealed_at: EventTime, now: EventTime, max_age: Duration) -> Result<(), &'static str> {
    if sealed_at > now.plus(MAX_AHEAD) {
        return Err("sealed_at_ms is in the future: set the producer's clock");
    }
    if sealed_at < now.minus(max_age) {
        return Err(
            "sealed_at_ms is too long ago: set the producer's clock, or raise keep_days and accept_late",
        );
    }
    Ok(())
}

/// Returns the kind under which an event counts.
///
/// # Errors
/// `kind_too_long`.
pub fn check_kind(kind: &str) -> Result<&str, Reason> {
    match kind.len() {
        0 => Ok("view"),
        1..=MAX_KIND_BYTES => Ok(kind),
        _ => Err(Reason::KindTooLong),
    }
}

/// Checks a value of an event.
///
/// # Errors
/// `negative_value` or `value_too_large`.
pub fn check_value(value: i64) -> Result<(), Reason> {
    match value {
        ..0 => Err(Reason::NegativeValue),
        0..=MAX_VALUE => Ok(()),
        _ => Err(Reason::ValueTooLarge),
    }
}

/// Returns the hash of a visitor's name. It is never 0, which means "no visitor".
pub fn visitor_hash(visitor: &[u8]) -> u64 {
    xxhash_rust::xxh3::xxh3_64(visitor).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_checked_against_the_seal_time() {
        let rules = TimeRules { accept_late: Duration::from_secs(10), ..TimeRules::default() };
        let at = EventTime::from_unix_ms;
        let check = |ms| rules.check(at(ms), at(1_000_000));
        assert_eq!(check(1_060_000), Ok(()));
        assert_eq!(check(1_060_001), Err(Reason::FromFuture));
        assert_eq!(check(990_000), Ok(()));
        assert_eq!(check(989_999), Err(Reason::TooLate));
    }

    #[test]
    fn a_rejected_event_is_listed_in_its_own_bucket_or_in_that_of_the_seal_time() {
        let rules = TimeRules { accept_late: Duration::from_secs(3_600), ..TimeRules::default() };
        let sealed_at = EventTime::from_unix_ms(10_000_000);
        let bucket_of = |ms: i64| rules.receipt_bucket(EventTime::from_unix_ms(ms), sealed_at);
        assert_eq!(bucket_of(9_000_000).as_unix_seconds(), 9_000);
        for ms in [i64::MIN, 0, 6_399_999, 10_060_001, 40_000_000_000, i64::MAX] {
            assert_eq!(bucket_of(ms).as_unix_seconds(), 9_900, "{ms}");
        }
        let may_reach =
            |seconds| rules.may_reach(BucketStart::from_unix_seconds(seconds).unwrap(), sealed_at);
        assert_eq!([6_000, 6_300, 9_900, 10_200].map(may_reach), [false, true, true, false]);
    }

    #[test]
    fn times_that_no_bucket_can_hold_are_rejected_whatever_the_rules() {
        let rules = TimeRules { accept_late: Duration::MAX, ..TimeRules::default() };
        assert_eq!(rules.check(EventTime::from_unix_ms(-1), EventTime::EPOCH), Err(Reason::TooLate));
        let late = EventTime::from_unix_ms(i64::MAX);
        assert_eq!(rules.check(late, late), Err(Reason::FromFuture));
    }
}
