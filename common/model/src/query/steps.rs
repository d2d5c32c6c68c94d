//! Time steps of a query, and the earlier range that it is compared with.
//!
//! Invariant: each bucket of a range counts in exactly one step, also if clocks change.

use super::Query;
use super::minutes::minute_start;
use crate::data::calendar::Calendar;
use crate::data::time::{BUCKET_SECONDS, BucketStart, EventTime, Granularity};
use std::sync::Arc;
use std::time::Duration;

const DAY: Duration = Duration::from_secs(86_400);

/// Longest time whose steps are listed, so that parsing a range of a century takes no longer than parsing one of three years.
const LISTED_TIME: Duration = Duration::from_secs(3 * 366 * 86_400);

/// Distances of calendar months, with steps of a month. The lengths are those of the named distances `month` and `year`.
const MONTHS: [(Duration, i64); 2] =
    [(Duration::from_secs(28 * 86_400), 1), (Duration::from_secs(364 * 86_400), 12)];

/// Rounds a range to whole steps.
pub(super) fn whole_steps(
    calendar: &Calendar,
    granularity: Granularity,
    (from, to): (EventTime, EventTime),
) -> (EventTime, EventTime) {
    let bucket = BucketStart::containing(to);
    let is_start = calendar.step_start(granularity, bucket).time() == to;
    let end = if is_start { to } else { calendar.step_end(granularity, bucket) };
    (calendar.step_start(granularity, BucketStart::containing(from)).time(), end)
}

/// Returns the starts of the recent days, weeks or months between `from` and `to`, and the end of the last one, in seconds since the Unix epoch.
/// Looking up a bucket in this list is faster than computing its date. Other steps are computed.
pub(super) fn starts(
    calendar: &Calendar,
    granularity: Granularity,
    (from, to): (EventTime, EventTime),
    now: EventTime,
) -> Arc<[u32]> {
    let is_listed = match granularity {
        Granularity::FiveMinutes | Granularity::Hour | Granularity::All => false,
        Granularity::Day => !calendar.is_utc(),
        Granularity::Week | Granularity::Month => true,
    };
    let next = |&start: &EventTime| {
        let end = calendar.step_end(granularity, BucketStart::containing(start));
        (end > start).then_some(end)
    };
    let to = to.min(calendar.step_end(granularity, BucketStart::containing(now)));
    let first = calendar.step_start(granularity, BucketStart::containing(to.minus(LISTED_TIME))).time();
    let steps =
        std::iter::successors(is_listed.then_some(from.max(first)), next).take_while(|&start| start <= to);
    steps.map(|start| BucketStart::containing(start).as_unix_seconds()).collect()
}

/// Returns whether a query with these steps can be compared at this distance.
pub(super) fn fits_steps(offset: Duration, granularity: Granularity) -> bool {
    match granularity {
        Granularity::Month => MONTHS.iter().any(|(length, _)| *length == offset),
        Granularity::Week => offset.as_secs().is_multiple_of(7 * DAY.as_secs()),
        _ => true,
    }
}

impl Query {
    /// Start of the time step that contains a bucket, in seconds since the Unix epoch.
    pub fn step_of(&self, start: EventTime) -> u32 {
        let start = if self.granularity == Granularity::All { self.from } else { start };
        let bucket = BucketStart::containing(start);
        let seconds = bucket.as_unix_seconds();
        match self.granularity {
            Granularity::FiveMinutes | Granularity::All => seconds,
            Granularity::Hour | Granularity::Day if self.calendar.is_utc() => {
                seconds - seconds % self.granularity.seconds()
            }
            _ => match self.step_starts.partition_point(|&start| start <= seconds) {
                next if (1..self.step_starts.len()).contains(&next) => self.step_starts[next - 1],
                _ => self.calendar.step_start(self.granularity, bucket).as_unix_seconds(),
            },
        }
    }

    /// Returns the steps that a bucket counts in: that of the range, and that of the earlier range to compare with.
    pub fn steps_of(&self, bucket: BucketStart) -> [Option<u32>; 2] {
        let start = bucket.time();
        let is_in = |(from, to): (EventTime, EventTime)| (from..to).contains(&start);
        [
            is_in((self.from, self.to)).then(|| self.step_of(start)),
            self.versus_range()
                .filter(|range| is_in(*range))
                .map(|_| self.step_of(self.compared_with(start))),
        ]
    }

    /// Start of the bucket that is open at [`Query::as_of`].
    fn running(&self) -> EventTime {
        BucketStart::containing(self.as_of).time()
    }

    /// Start of the first step in the range that has not ended; its numbers still grow. With granularity `all`, only the open
    /// bucket counts as unfinished.
    pub fn running_from(&self) -> Option<EventTime> {
        let running = match self.minutes {
            Some(_) => minute_start(self.as_of),
            None => self.calendar.step_start(self.granularity, BucketStart::containing(self.as_of)).time(),
        };
        let range = self.range();
        Some(running.max(range.start)).filter(|&start| start < range.end)
    }

    /// End of the buckets to compare, if it is before the end of the range: only those that have ended. See [`versus`](super::versus) for
    /// the open bucket.
    pub fn versus_until(&self) -> Option<EventTime> {
        self.versus?;
        Some(self.running().max(self.from)).filter(|&end| end < self.to)
    }

    /// Range to compare with, or `None` if nothing is compared.
    pub fn versus_range(&self) -> Option<(EventTime, EventTime)> {
        let offset = self.versus?;
        let end = self.to.min(self.running());
        if self.from >= end {
            return None;
        }
        let mut earlier_end = self.shifted(end, offset, -1);
        // The earlier month can be shorter. Then all of it is compared.
        if self.granularity == Granularity::Month && self.shifted(earlier_end, offset, 1) != end {
            let next = self.calendar.step_end(self.granularity, BucketStart::containing(end));
            earlier_end = self.shifted(next, offset, -1);
        }
        Some((self.shifted(self.from, offset, -1), earlier_end))
    }

    /// Returns the bucket of the range that a bucket of the earlier range is compared with.
    pub(crate) fn compared_with(&self, earlier: EventTime) -> EventTime {
        let Some(offset) = self.versus else { return earlier };
        let last = self.to.minus(Duration::from_secs(u64::from(BUCKET_SECONDS)));
        // If clocks change, an hour of one range may have no counterpart in the other.
        self.shifted(earlier, offset, 1).min(last).max(self.from)
    }

    /// Moves a time by the distance to the earlier range. Distances of whole days keep the local time.
    fn shifted(&self, time: EventTime, offset: Duration, direction: i64) -> EventTime {
        if self.granularity == Granularity::Month
            && let Some((_, months)) = MONTHS.iter().find(|(length, _)| *length == offset)
        {
            return self.calendar.add_months(time, direction * months);
        }
        let days = offset.as_secs() / DAY.as_secs();
        match (offset.as_secs().is_multiple_of(DAY.as_secs()), direction > 0) {
            (true, _) => self.calendar.add_days(time, direction * days as i64),
            (false, true) => time.plus(offset),
            (false, false) => time.minus(offset),
        }
    }

    /// Returns whether a step has at least one bucket that has ended, so that it can be compared. `step` is its start in seconds
    /// since the Unix epoch.
    pub fn is_comparable(&self, step: u32) -> bool {
        let first_end = i64::from(step - step % BUCKET_SECONDS) + i64::from(BUCKET_SECONDS);
        first_end.saturating_mul(1000) <= self.as_of.as_unix_ms()
    }
}
