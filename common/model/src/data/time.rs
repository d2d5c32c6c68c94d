//! Event times, buckets, and the time steps of answers.
//!
//! The current time is an argument, or comes from a `Clock`.

use super::calendar::Calendar;
use super::excerpt::quoted;
use std::fmt;
use std::str::FromStr;
use std::time::Duration;

/// Width of a bucket, in seconds: five minutes.
pub const BUCKET_SECONDS: u32 = 300;

// Hours and days are unions of buckets, so no bucket may straddle midnight.
const _: () = assert!(86_400 % BUCKET_SECONDS == 0);

/// Source of the current time. The node has the only implementation that reads the system clock.
pub trait Clock: Send + Sync + 'static {
    /// Returns the current time.
    fn now(&self) -> EventTime;
}

/// Time in milliseconds since the Unix epoch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct EventTime(i64);

impl EventTime {
    /// Latest time that a bucket can hold: buckets count seconds in 32 bits, until the year 2106.
    pub const MAX: Self = Self(u32::MAX as i64 * 1000);
    /// The Unix epoch, the earliest time that a bucket can hold.
    pub const EPOCH: Self = Self(0);

    /// Makes a time from milliseconds since the Unix epoch.
    pub const fn from_unix_ms(ms: i64) -> Self {
        Self(ms)
    }

    /// Returns milliseconds since the Unix epoch.
    pub const fn as_unix_ms(self) -> i64 {
        self.0
    }

    /// Returns the time `by` later.
    #[must_use]
    pub fn plus(self, by: Duration) -> Self {
        Self(self.0.saturating_add(duration_ms(by)))
    }

    /// Returns the time `by` earlier.
    #[must_use]
    pub fn minus(self, by: Duration) -> Self {
        Self(self.0.saturating_sub(duration_ms(by)))
    }

    /// Returns the duration since `earlier`; zero if `earlier` is later.
    pub fn since(self, earlier: Self) -> Duration {
        let ms = self.0.saturating_sub(earlier.0);
        Duration::from_millis(u64::try_from(ms).unwrap_or(0))
    }

    /// Parses RFC 3339 ("2015-05-17T10:05:00Z").
    ///
    /// # Errors
    /// If the text is malformed. The message shows a valid form.
    pub fn parse_rfc3339(text: &str) -> Result<Self, TimeError> {
        let parsed: jiff::Timestamp = text.parse().map_err(|_| TimeError(text.to_owned()))?;
        Ok(Self(parsed.as_millisecond()))
    }

    /// Parses a time like [`EventTime::parse_in`], with dates in UTC.
    ///
    /// # Errors
    /// If the text is malformed. The message shows the valid forms.
    pub fn parse(text: &str, now: Self) -> Result<Self, TimeError> {
        Self::parse_in(text, now, &Calendar::default())
    }

    /// Parses RFC 3339, a date such as `2026-12-21`, `today`, `yesterday`, `now`, or a time relative to `now` such as `-1h` or `-7d`.
    /// A date stands for its first moment in the time zone of `calendar`.
    ///
    /// # Errors
    /// If the text is malformed. The message shows the valid forms.
    pub fn parse_in(text: &str, now: Self, calendar: &Calendar) -> Result<Self, TimeError> {
        if text == "now" {
            return Ok(now);
        }
        if let Some(date) = calendar.parse_date(text, now) {
            return Ok(date);
        }
        match text.strip_prefix('-') {
            Some(offset) => Ok(now.minus(parse_offset(offset).map_err(|_| TimeError(text.to_owned()))?)),
            None => Self::parse_rfc3339(text),
        }
    }
}

impl fmt::Display for EventTime {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match jiff::Timestamp::from_millisecond(self.0) {
            Ok(timestamp) => write!(f, "{timestamp}"),
            Err(_) => write!(f, "{} ms", self.0),
        }
    }
}

fn duration_ms(duration: Duration) -> i64 {
    i64::try_from(duration.as_millis()).unwrap_or(i64::MAX)
}

/// Error of a malformed time.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "{} is not a time: give a date like 2015-05-17, `today`, `yesterday`, RFC 3339 like 2015-05-17T10:05:00Z, `now`, or a time \
     ago like -30m, -1h, -7d",
    quoted(.0)
)]
pub struct TimeError(String);

/// Error of a malformed duration.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} is not a duration: give a number and s, m, h, d or w, like 7d", quoted(.0))]
pub struct OffsetError(String);

/// Parses a duration: a whole number and one of `s`, `m`, `h`, `d`, `w`.
///
/// # Errors
/// If the text is malformed, or the duration exceeds 100 years. The message shows a valid form.
pub fn parse_offset(text: &str) -> Result<Duration, OffsetError> {
    let error = || OffsetError(text.to_owned());
    let unit = text.chars().last().ok_or_else(error)?;
    let unit_seconds: u64 = match unit {
        's' => 1,
        'm' => 60,
        'h' => 3_600,
        'd' => 86_400,
        'w' => 7 * 86_400,
        _ => return Err(error()),
    };
    let digits = &text[..text.len() - unit.len_utf8()];
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return Err(error());
    }
    let count: u64 = digits.parse().map_err(|_| error())?;
    let seconds = count.checked_mul(unit_seconds).ok_or_else(error)?;
    if seconds > 100 * 366 * 86_400 {
        return Err(error());
    }
    Ok(Duration::from_secs(seconds))
}

/// Start of a bucket, in whole seconds since the Unix epoch. It is always a multiple of [`BUCKET_SECONDS`], so all nodes assign an event to the same
/// bucket without communication.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BucketStart(u32);

impl BucketStart {
    /// Returns the bucket of a time. Times outside of the supported range belong to the nearest bucket.
    pub fn containing(time: EventTime) -> Self {
        let ms = time.as_unix_ms().clamp(0, EventTime::MAX.as_unix_ms());
        let seconds = (ms / 1000) as u32;
        Self(seconds - seconds % BUCKET_SECONDS)
    }

    /// Makes a bucket from its start in seconds since the Unix epoch; `None` if no bucket starts then.
    pub fn from_unix_seconds(seconds: u32) -> Option<Self> {
        seconds.is_multiple_of(BUCKET_SECONDS).then_some(Self(seconds))
    }

    /// Returns seconds since the Unix epoch.
    pub const fn as_unix_seconds(self) -> u32 {
        self.0
    }

    /// Returns the first time in the bucket.
    pub const fn time(self) -> EventTime {
        EventTime(self.0 as i64 * 1000)
    }

    /// Returns the next bucket. The last possible bucket returns itself.
    pub fn next(self) -> Self {
        self.0.checked_add(BUCKET_SECONDS).map_or(self, Self)
    }

    /// Returns the first time after the bucket.
    pub const fn end(self) -> EventTime {
        EventTime((self.0 as i64 + BUCKET_SECONDS as i64) * 1000)
    }
}

/// Length of the time steps of an answer. Each step has whole buckets. Those from an hour on follow local time, see [`Calendar`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Granularity {
    /// Five minutes: one bucket.
    FiveMinutes,
    /// One hour.
    Hour,
    /// One day.
    Day,
    /// One week.
    Week,
    /// One month.
    Month,
    /// One step for the whole range.
    All,
}

impl Granularity {
    /// Returns the usual length of a step in seconds; for `All`, the length of a bucket, to which the time range is aligned. A day, week or
    /// month can be shorter or longer.
    pub const fn seconds(self) -> u32 {
        match self {
            Self::FiveMinutes | Self::All => BUCKET_SECONDS,
            Self::Hour => 3_600,
            Self::Day => 86_400,
            Self::Week => 7 * 86_400,
            Self::Month => 30 * 86_400,
        }
    }

    /// Returns the name on the wire, such as `5m`.
    pub const fn name(self) -> &'static str {
        match self {
            Self::FiveMinutes => "5m",
            Self::Hour => "1h",
            Self::Day => "1d",
            Self::Week => "1w",
            Self::Month => "1month",
            Self::All => "all",
        }
    }
}

/// Error of an unknown granularity.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} is not a granularity: give 1m, 5m, 1h, 1d, 1w, 1month or all", quoted(.0))]
pub struct GranularityError(String);

impl FromStr for Granularity {
    type Err = GranularityError;

    fn from_str(text: &str) -> Result<Self, GranularityError> {
        match text {
            "5m" => Ok(Self::FiveMinutes),
            "1h" => Ok(Self::Hour),
            "1d" => Ok(Self::Day),
            "1w" => Ok(Self::Week),
            "1month" => Ok(Self::Month),
            "all" => Ok(Self::All),
            _ => Err(GranularityError(text.to_owned())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_on_the_boundary_belongs_to_the_later_bucket() {
        let at = |ms| BucketStart::containing(EventTime::from_unix_ms(ms)).as_unix_seconds();
        assert_eq!(at(299_999), 0);
        assert_eq!(at(300_000), 300);
        assert_eq!(at(300_001), 300);
    }

    #[test]
    fn times_outside_of_all_buckets_belong_to_the_nearest() {
        assert_eq!(BucketStart::containing(EventTime::from_unix_ms(-5)).as_unix_seconds(), 0);
        assert!(BucketStart::containing(EventTime::from_unix_ms(i64::MAX)).end() > EventTime::MAX);
    }

    #[test]
    fn relative_times_count_back_from_now() {
        let now = EventTime::parse_rfc3339("2015-05-17T12:00:00Z").unwrap();
        assert_eq!(EventTime::parse("now", now), Ok(now));
        assert_eq!(EventTime::parse("-1h", now).unwrap().to_string(), "2015-05-17T11:00:00Z");
        assert_eq!(EventTime::parse("-2w", now).unwrap().to_string(), "2015-05-03T12:00:00Z");
        assert_eq!(EventTime::parse("2015-05-17T14:00:00+02:00", now), Ok(now));
    }

    #[test]
    fn a_date_is_its_first_moment() {
        let now = EventTime::parse_rfc3339("2015-05-17T12:00:00Z").unwrap();
        let at = |text: &str| EventTime::parse(text, now).map(|time| time.to_string());
        assert_eq!(at("2015-05-17").unwrap(), "2015-05-17T00:00:00Z");
        assert_eq!((at("today"), at("yesterday")), (at("2015-05-17"), at("2015-05-16")));
        for text in ["2015-13-01", "2015-02-30", "2015-5-1", "20150517", "----------", "-999999999"] {
            assert!(at(text).is_err(), "{text}");
        }
    }

    #[test]
    fn the_error_of_a_malformed_time_shows_valid_forms() {
        let now = EventTime::EPOCH;
        for text in ["", "-", "-h", "-1", "-1y", "--1h", "-1.5h", "tomorrow", "-99999999999999999999d", "-é"]
        {
            let error = EventTime::parse(text, now).expect_err(text).to_string();
            assert!(error.contains("RFC 3339"), "{error}");
        }
        assert!(parse_offset("7 d").is_err() && parse_offset("200000w").is_err());
    }
}
