//! Local days, weeks and months.
//!
//! Invariants:
//! * The steps of a calendar follow each other without gap or overlap, also if clocks change at midnight or a date is skipped.
//! * Each step starts with a bucket. Offsets from UTC are multiples of 15 minutes today. If one was not, as before 1972, its steps
//!   start with the bucket that contains the local time.
//! * All members have the same zones, because the database is a part of the program.

use super::excerpt::quoted;
use super::similar::did_you_mean;
use super::time::{BUCKET_SECONDS, BucketStart, EventTime, Granularity};
use crate::data::web::canonical::{is_site_list, listed_sites, site_name};
use jiff::civil::{Date, Weekday};
use jiff::tz::{AmbiguousOffset, TimeZone, TimeZoneDatabase};
use jiff::{Span, Timestamp};
use std::collections::BTreeMap;
use std::fmt;
use std::str::FromStr;

const HOUR_SECONDS: i64 = 3_600;
const DAY_SECONDS: i64 = 86_400;

/// Site that stands for all sites without a setting of their own.
pub const ALL_SITES: &str = "*";

/// Time zone by its IANA name, such as `America/New_York`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Timezone(TimeZone);

impl Default for Timezone {
    fn default() -> Self {
        Self(TimeZone::UTC)
    }
}

impl Timezone {
    /// Returns the IANA name.
    pub fn name(&self) -> &str {
        self.0.iana_name().unwrap_or("UTC")
    }

    /// Returns the time that clocks of this zone show, as if they showed UTC.
    pub(crate) fn local_time(&self, time: EventTime) -> EventTime {
        let ahead_ms = i64::from(self.0.to_offset(timestamp(time)).seconds()) * 1000;
        EventTime::from_unix_ms(time.as_unix_ms().saturating_add(ahead_ms))
    }

    /// Returns the local date at a time, in days since 1970.
    pub fn date(&self, time: EventTime) -> i64 {
        self.local_time(time).as_unix_ms().div_euclid(86_400_000)
    }

    /// Returns the time at which clocks of this zone show `shown`, which is given as if they showed UTC. Of an hour that they show twice, the
    /// first one counts.
    pub fn time_of_local(&self, shown: EventTime) -> EventTime {
        let shown = TimeZone::UTC.to_datetime(timestamp(shown));
        let time = self.0.to_ambiguous_timestamp(shown).compatible().unwrap_or(Timestamp::MAX);
        EventTime::from_unix_ms(time.as_millisecond())
    }
}

impl fmt::Display for Timezone {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Timezone {
    type Err = TimezoneError;

    fn from_str(text: &str) -> Result<Self, TimezoneError> {
        let database = TimeZoneDatabase::bundled();
        let zone = database.get(text).ok().filter(|zone| zone.iana_name().is_some());
        zone.map(Self).ok_or_else(|| {
            let names: Vec<String> = database.available().map(|name| name.as_str().to_owned()).collect();
            let asked = text.trim().replace(' ', "_");
            let hint = did_you_mean(&asked, names.iter().map(String::as_str));
            TimezoneError { name: text.to_owned(), hint }
        })
    }
}

/// Returns the year, month and day of a [date](Timezone::date).
pub(crate) fn civil_date(date: i64) -> Date {
    TimeZone::UTC
        .to_datetime(timestamp(EventTime::from_unix_ms(date.saturating_mul(DAY_SECONDS * 1000))))
        .date()
}

/// Error of an unknown time zone.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} is not a time zone: {hint}give an IANA name like America/New_York, or UTC", quoted(.name))]
pub struct TimezoneError {
    name: String,
    hint: String,
}

/// First day of the week.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WeekStart(Weekday);

/// Names of weekdays, from Monday.
const WEEKDAYS: [&str; 7] = ["monday", "tuesday", "wednesday", "thursday", "friday", "saturday", "sunday"];

impl WeekStart {
    /// Returns the first day of the week of a [date](Timezone::date).
    pub fn on_or_before(self, date: i64) -> i64 {
        date - i64::from(civil_date(date).weekday().since(self.0))
    }
}

impl Default for WeekStart {
    fn default() -> Self {
        Self(Weekday::Monday)
    }
}

impl fmt::Display for WeekStart {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(WEEKDAYS[self.0.to_monday_zero_offset() as usize])
    }
}

impl FromStr for WeekStart {
    type Err = WeekStartError;

    fn from_str(text: &str) -> Result<Self, WeekStartError> {
        let days = std::iter::zip(WEEKDAYS, Weekday::Monday.cycle_forward());
        let entry = days.into_iter().find(|(name, _)| name.eq_ignore_ascii_case(text));
        entry.map(|(_, day)| Self(day)).ok_or_else(|| WeekStartError(text.to_owned()))
    }
}

/// Error of an unknown weekday.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{} is not a day of the week: give monday, sunday and the like", quoted(.0))]
pub struct WeekStartError(String);

/// Time zone, and the first day of its weeks.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Calendar {
    /// Time zone of days.
    pub timezone: Timezone,
    /// First day of weeks.
    pub week_start: WeekStart,
}

impl Calendar {
    /// Returns whether local time is UTC.
    pub fn is_utc(&self) -> bool {
        self.timezone.0 == TimeZone::UTC
    }

    /// Returns the first bucket of the time step that contains `bucket`.
    pub fn step_start(&self, granularity: Granularity, bucket: BucketStart) -> BucketStart {
        match granularity {
            Granularity::FiveMinutes | Granularity::All => bucket,
            Granularity::Hour => self.hour_start(bucket),
            Granularity::Day | Granularity::Week | Granularity::Month => {
                containing(self.midnight(self.first_date(granularity, bucket)))
            }
        }
    }

    /// Returns the end of the time step that contains `bucket`, exclusive.
    pub fn step_end(&self, granularity: Granularity, bucket: BucketStart) -> EventTime {
        let first = match granularity {
            Granularity::FiveMinutes | Granularity::All => return bucket.end(),
            Granularity::Hour => return self.hour_end(bucket),
            Granularity::Day | Granularity::Week | Granularity::Month => self.first_date(granularity, bucket),
        };
        let next = |first: Date| match granularity {
            Granularity::Month => first.saturating_add(Span::new().months(1)),
            Granularity::Week => first.saturating_add(Span::new().weeks(1)),
            _ => first.saturating_add(Span::new().days(1)),
        };
        let mut date = next(first);
        let mut end = bucket.end();
        // A skipped date has no length: Samoa had no 30 December 2011.
        for _ in 0..3 {
            let midnight = floor(self.midnight(date));
            if midnight > bucket.time() {
                end = midnight;
                break;
            }
            date = next(date);
        }
        end
    }

    /// Returns whether a day begins at `time`.
    pub fn is_midnight(&self, time: EventTime) -> bool {
        self.step_start(Granularity::Day, BucketStart::containing(time)).time() == time
    }

    /// Returns a bucket at noon of the date that `bucket` has in another time zone.
    pub fn noon_of_date(&self, other: &Timezone, bucket: BucketStart) -> BucketStart {
        let date = Self { timezone: other.clone(), ..Self::default() }.date(bucket);
        let noon = self.timezone.0.to_ambiguous_timestamp(date.at(12, 0, 0, 0)).compatible();
        noon.map_or(bucket, |noon| containing(EventTime::from_unix_ms(noon.as_millisecond())))
    }

    /// Returns the first bucket of each day that begins after `from` and before `to`, ascending.
    pub fn midnights(&self, from: BucketStart, to: EventTime) -> Vec<BucketStart> {
        let ends = std::iter::successors(Some(self.step_end(Granularity::Day, from)), |&end| {
            let next = self.step_end(Granularity::Day, containing(end));
            (next > end).then_some(next)
        });
        ends.take_while(|&end| end < to).map(containing).collect()
    }

    /// Returns the minutes since local midnight, as clocks show them.
    pub fn minute_of_day(&self, time: EventTime) -> u32 {
        let local = self.timezone.0.to_datetime(timestamp(time));
        local.hour().unsigned_abs() as u32 * 60 + local.minute().unsigned_abs() as u32
    }

    /// Returns the same local time some days later, or earlier if `days` is negative. The first moment of a day becomes the first
    /// moment of the other day.
    pub fn add_days(&self, time: EventTime, days: i64) -> EventTime {
        if self.is_utc() {
            return EventTime::from_unix_ms(time.as_unix_ms().saturating_add(days * DAY_SECONDS * 1000));
        }
        self.add(time, Span::new().days(days))
    }

    /// Returns the same local time some months later, or earlier if `months` is negative; the last day of the month if it is shorter.
    pub fn add_months(&self, time: EventTime, months: i64) -> EventTime {
        self.add(time, Span::new().months(months))
    }

    fn add(&self, time: EventTime, span: Span) -> EventTime {
        let local = self.timezone.0.to_datetime(timestamp(time));
        let date = local.date().saturating_add(span);
        if floor(self.midnight(local.date())) == time {
            return floor(self.midnight(date));
        }
        let moved = self.timezone.0.to_ambiguous_timestamp(date.to_datetime(local.time())).compatible();
        moved.map_or(time, |moved| EventTime::from_unix_ms(moved.as_millisecond()))
    }

    /// Parses a date such as `2026-12-21`, `today`, `yesterday`, or one of the forms without a date. A date stands for its first moment.
    pub(super) fn parse_date(&self, text: &str, now: EventTime) -> Option<EventTime> {
        let today = || self.date(BucketStart::containing(now));
        let date = match text {
            "today" => today(),
            "yesterday" => today().saturating_sub(Span::new().days(1)),
            // Other forms of ISO 8601, such as week dates, are ambiguous to readers.
            text if text.len() == "2026-12-21".len()
                && text.bytes().all(|byte| byte.is_ascii_digit() || byte == b'-') =>
            {
                text.parse().ok()?
            }
            _ => return None,
        };
        Some(floor(self.midnight(date)))
    }

    /// Formats a time with its offset from UTC: `2026-12-21T00:00:00-05:00`. Times in UTC end in `Z`.
    pub fn format(&self, time: EventTime) -> String {
        if self.is_utc() {
            return time.to_string();
        }
        let at = timestamp(time);
        at.display_with_offset(self.timezone.0.to_offset(at)).to_string()
    }

    /// Returns the local date at the end of a bucket. It differs from the date at its start only if midnight is inside of the bucket.
    fn date(&self, bucket: BucketStart) -> Date {
        let date = self.timezone.0.to_datetime(from_seconds(last_second(bucket))).date();
        // Clocks that return to the previous date extend it until the second midnight.
        let is_extended = floor(self.midnight(date)) > bucket.time();
        if is_extended { date.saturating_sub(Span::new().days(1)) } else { date }
    }

    /// Returns the first date of the day, week or month that contains a bucket.
    fn first_date(&self, granularity: Granularity, bucket: BucketStart) -> Date {
        let date = self.date(bucket);
        match granularity {
            Granularity::Month => date.first_of_month(),
            Granularity::Week => {
                date.saturating_sub(Span::new().days(date.weekday().since(self.week_start.0)))
            }
            _ => date,
        }
    }

    /// Returns the first moment of a date. If clocks skip midnight, this is the moment at which they change. If they return to the
    /// previous date just after midnight, this is the second midnight.
    fn midnight(&self, date: Date) -> EventTime {
        let ambiguous = self.timezone.0.to_ambiguous_timestamp(date.at(0, 0, 0, 0));
        let offset = ambiguous.offset();
        // Dates beyond all times are invalid, and far from all buckets.
        let invalid = if date.year() < 1970 { Timestamp::MIN } else { Timestamp::MAX };
        let midnight = ambiguous.compatible().unwrap_or(invalid);
        let first = match offset {
            AmbiguousOffset::Unambiguous { .. } => midnight,
            AmbiguousOffset::Gap { .. } => self.change_before(midnight),
            AmbiguousOffset::Fold { .. } => {
                let second = ambiguous.later().unwrap_or(invalid);
                let change = self.change_before(second);
                if self.timezone.0.to_datetime(change).date() < date { second } else { midnight }
            }
        };
        EventTime::from_unix_ms(first.as_millisecond())
    }

    /// Returns the last change of clocks until `time`, inclusive.
    fn change_before(&self, time: Timestamp) -> Timestamp {
        let after = time.saturating_add(Span::new().seconds(1)).unwrap_or(time);
        self.timezone.0.preceding(after).next().map_or(time, |change| change.timestamp())
    }

    fn offset(&self, seconds: i64) -> i64 {
        i64::from(self.timezone.0.to_offset(from_seconds(seconds)).seconds())
    }

    fn hour_start(&self, bucket: BucketStart) -> BucketStart {
        let at = last_second(bucket);
        let offset = self.offset(at);
        let start = at - (at + offset).rem_euclid(HOUR_SECONDS);
        // Clocks that change by half an hour end an hour early.
        let start = if self.offset(start) == offset {
            start
        } else {
            self.change_before(from_seconds(at)).as_second()
        };
        containing(EventTime::from_unix_ms(start * 1000))
    }

    fn hour_end(&self, bucket: BucketStart) -> EventTime {
        let at = last_second(bucket);
        let offset = self.offset(at);
        let end = at + HOUR_SECONDS - (at + offset).rem_euclid(HOUR_SECONDS);
        let end = if self.offset(end - 1) == offset {
            end
        } else {
            self.change_before(from_seconds(end - 1)).as_second()
        };
        floor(EventTime::from_unix_ms(end * 1000)).max(bucket.end())
    }
}

/// Returns the time that decides about the date and hour of a bucket. Some clocks changed a minute after midnight.
fn last_second(bucket: BucketStart) -> i64 {
    i64::from(bucket.as_unix_seconds()) + i64::from(BUCKET_SECONDS) - 1
}

fn from_seconds(seconds: i64) -> Timestamp {
    Timestamp::from_second(seconds).unwrap_or(Timestamp::MAX)
}

fn timestamp(time: EventTime) -> Timestamp {
    let nearest = if time < EventTime::EPOCH { Timestamp::MIN } else { Timestamp::MAX };
    Timestamp::from_millisecond(time.as_unix_ms()).unwrap_or(nearest)
}

fn containing(time: EventTime) -> BucketStart {
    BucketStart::containing(time)
}

/// Rounds down to a multiple of a bucket. Unlike [`BucketStart`], the result can be outside of all buckets.
fn floor(time: EventTime) -> EventTime {
    let bucket_ms = i64::from(BUCKET_SECONDS) * 1000;
    EventTime::from_unix_ms(time.as_unix_ms().div_euclid(bucket_ms) * bucket_ms)
}

/// Calendars of sites, as configured.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SiteCalendars {
    timezones: BTreeMap<String, Timezone>,
    week_starts: BTreeMap<String, WeekStart>,
    /// Time zones of the saved groups, by their lists of sites.
    group_zones: BTreeMap<String, Timezone>,
}

impl SiteCalendars {
    /// Collects settings by site. [`ALL_SITES`] sets the default, which is UTC and Monday otherwise.
    pub fn new(
        timezones: impl IntoIterator<Item = (String, Timezone)>,
        week_starts: impl IntoIterator<Item = (String, WeekStart)>,
    ) -> Self {
        Self {
            timezones: timezones.into_iter().collect(),
            week_starts: week_starts.into_iter().collect(),
            group_zones: BTreeMap::new(),
        }
    }

    /// Returns the calendar of a site, of a list of sites, or of a query about [`ALL_SITES`]. A list has the time zone of its saved group.
    /// Otherwise it has the settings that all its sites have, or else the default.
    pub fn of(&self, sites: &str) -> Calendar {
        let timezone =
            if sites == ALL_SITES { self.shared_zone() } else { self.group_zones.get(sites) }.cloned();
        Calendar {
            timezone: timezone.unwrap_or_else(|| common_setting(&self.timezones, sites)),
            week_start: common_setting(&self.week_starts, sites),
        }
    }

    /// Returns the time zone that several sites have, unless any setting names another one.
    fn shared_zone(&self) -> Option<&Timezone> {
        let mut zones = self.timezones.values();
        let first = zones.next().filter(|_| self.timezones.len() > 1)?;
        zones.all(|zone| zone == first).then_some(first)
    }

    /// Returns these calendars with the time zones of further sites, and of lists. A site that has its own keeps it.
    #[must_use]
    pub fn with_further(&self, timezones: impl IntoIterator<Item = (String, Timezone)>) -> Self {
        let all = timezones.into_iter().chain(self.timezones.clone());
        let (group_zones, timezones) = all.partition(|(sites, _)| is_site_list(sites));
        Self { timezones, week_starts: self.week_starts.clone(), group_zones }
    }

    /// Returns the time zones of sites; [`ALL_SITES`] stands for the others.
    pub fn timezones(&self) -> impl Iterator<Item = (&str, &Timezone)> {
        self.timezones.iter().map(|(site, timezone)| (site.as_str(), timezone))
    }
}

fn common_setting<T: Clone + Default + PartialEq>(settings: &BTreeMap<String, T>, sites: &str) -> T {
    let default = settings.get(ALL_SITES).cloned().unwrap_or_default();
    let mut by_site = listed_sites(sites).map(|site| settings.get(&*site_name(site)).unwrap_or(&default));
    let first = by_site.next().unwrap_or(&default);
    if by_site.all(|other| other == first) { first.clone() } else { default.clone() }
}

#[cfg(test)]
mod tests;
