//! Queries with steps of one minute.
//!
//! Such a query selects its data like one with steps of five minutes, and then divides each bucket.

use super::Query;
use crate::data::time::{BUCKET_SECONDS, BucketStart, EventTime, Granularity};
use std::ops::Range;

/// Name of this granularity on the wire.
pub const MINUTE_STEPS: &str = "1m";

const MINUTE_SECONDS: u32 = 60;
const MINUTE_MS: i64 = 60_000;

pub(super) fn minute_start(time: EventTime) -> EventTime {
    EventTime::from_unix_ms(time.as_unix_ms().div_euclid(MINUTE_MS) * MINUTE_MS)
}

/// Rounds a range outwards.
pub(super) fn whole_minutes((from, to): (EventTime, EventTime)) -> Range<EventTime> {
    minute_start(from)..minute_start(EventTime::from_unix_ms(to.as_unix_ms() + MINUTE_MS - 1))
}

impl Query {
    /// Returns true if the answer has a step for each minute.
    pub fn has_minute_steps(&self) -> bool {
        self.minutes.is_some()
    }

    /// Returns the range of the answer. With steps of a minute, [`from`](Self::from) and [`to`](Self::to) are the buckets around it.
    pub fn range(&self) -> Range<EventTime> {
        self.minutes.clone().unwrap_or(self.from..self.to)
    }

    /// Returns the time of a step of the answer, given its start.
    pub(super) fn step_range(&self, step: u32) -> Range<EventTime> {
        let start = EventTime::from_unix_ms(i64::from(step) * 1000);
        if self.granularity == Granularity::All {
            self.range()
        } else if self.has_minute_steps() {
            start..EventTime::from_unix_ms(start.as_unix_ms() + MINUTE_MS)
        } else {
            start..self.calendar.step_end(self.granularity, BucketStart::containing(start))
        }
    }

    /// Returns the start of the open bucket; with steps of a minute, that of the current minute.
    pub fn last_tick(&self) -> EventTime {
        if self.has_minute_steps() {
            minute_start(self.as_of)
        } else {
            BucketStart::containing(self.as_of).time()
        }
    }

    /// Returns the steps of the answer within a [step of whole buckets](Self::step_of): that one, or its minutes with their numbers from 0.
    pub(super) fn steps_within(&self, step: u32) -> impl Iterator<Item = (u32, Option<u32>)> {
        let minutes = self.minutes.iter().flat_map(move |range| {
            let all = (0..BUCKET_SECONDS / MINUTE_SECONDS)
                .map(move |at| (step.saturating_add(at * MINUTE_SECONDS), Some(at)));
            all.filter(|&(start, _)| range.contains(&EventTime::from_unix_ms(i64::from(start) * 1000)))
        });
        minutes.chain(self.minutes.is_none().then_some((step, None)))
    }
}
