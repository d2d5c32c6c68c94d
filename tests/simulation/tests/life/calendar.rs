//! Times of the model. All times and durations of this test are milliseconds.

use jiff::civil::Date;
use jiff::tz::TimeZone;
use jiff::{Span, Timestamp, ZonedDateTime};
use std::time::Duration;

pub(crate) const SECOND: i64 = 1_000;
pub(crate) const MINUTE: i64 = 60 * SECOND;
pub(crate) const BUCKET: i64 = 5 * MINUTE;
pub(crate) const HOUR: i64 = 60 * MINUTE;
pub(crate) const DAY: i64 = 24 * HOUR;

pub(crate) const ZONES: [&str; 4] = ["UTC", "America/New_York", "Asia/Kolkata", "Europe/Berlin"];

pub(crate) fn duration(ms: i64) -> Duration {
    Duration::from_millis(ms.try_into().unwrap())
}

/// Rounds a time down to a multiple of `unit`.
pub(crate) fn floor(time: i64, unit: i64) -> i64 {
    time - time.rem_euclid(unit)
}

pub(crate) fn timestamp(time: i64) -> Timestamp {
    Timestamp::from_millisecond(time).unwrap()
}

/// Local days, weeks and months.
pub(crate) struct Calendar {
    zone: TimeZone,
    weeks_start_on_sunday: bool,
}

impl Calendar {
    pub(crate) fn new(zone: &str, weeks_start_on_sunday: bool) -> Self {
        Self { zone: TimeZone::get(zone).unwrap(), weeks_start_on_sunday }
    }

    fn local(&self, time: i64) -> ZonedDateTime {
        timestamp(time).to_zoned_datetime(self.zone.clone())
    }

    pub(crate) fn date(&self, time: i64) -> Date {
        self.local(time).date()
    }

    pub(crate) fn day_start(&self, date: Date) -> i64 {
        date.to_zoned_datetime(self.zone.clone()).unwrap().timestamp().as_millisecond()
    }

    /// Returns the start of the step that contains `time`. The range of the granularity `all` is rounded to buckets.
    pub(crate) fn step_start(&self, granularity: &str, time: i64) -> i64 {
        let local = self.local(time);
        let days_into_step = match granularity {
            "1m" => return floor(time, MINUTE),
            "all" | "5m" => return floor(time, BUCKET),
            "1h" => return floor(time, MINUTE) - i64::from(local.minute()) * MINUTE,
            "1d" => 0,
            "1w" if self.weeks_start_on_sunday => local.weekday().to_sunday_zero_offset(),
            "1w" => local.weekday().to_monday_zero_offset(),
            _ => local.day() - 1,
        };
        let first_day = self.local(self.add_days(time, -i64::from(days_into_step)));
        first_day.start_of_day().unwrap().timestamp().as_millisecond()
    }

    /// Returns the start of the step after the one that starts at `start`.
    pub(crate) fn next_step(&self, granularity: &str, start: i64) -> i64 {
        match granularity {
            "1m" => start + MINUTE,
            "all" | "5m" => start + BUCKET,
            "1h" => start + HOUR,
            "1d" => self.add_days(start, 1),
            "1w" => self.add_days(start, 7),
            _ => self.add_months(start, 1),
        }
    }

    pub(crate) fn add_days(&self, time: i64, days: i64) -> i64 {
        self.add(time, Span::new().days(days))
    }

    pub(crate) fn add_months(&self, time: i64, months: i64) -> i64 {
        self.add(time, Span::new().months(months))
    }

    fn add(&self, time: i64, span: Span) -> i64 {
        self.local(time).checked_add(span).unwrap().timestamp().as_millisecond()
    }
}
