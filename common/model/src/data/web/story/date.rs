//! Times of publication, as content systems write them.
//!
//! A date with two readings, like `03/04/2024`, has none.

use crate::data::calendar::Timezone;
use crate::data::events::timestamp::{parse_plain_utc, parse_unix_ms};
use crate::data::time::EventTime;
use jiff::Timestamp;
use jiff::civil::{Date, Time};
use jiff::tz::{Offset, TimeZone};
use regex::{Captures, Regex};
use std::fmt;
use std::sync::LazyLock;

const MAX_BYTES: usize = 100;
/// Earlier years are placeholders.
const YEARS: std::ops::Range<i16> = 1600..2200;

/// Beginnings of the months in English, German, French, Spanish, Italian, Portuguese and Dutch.
const MONTHS: [&str; 12] = [
    "jan jän ene gen",
    "feb fév fev",
    "mar mär maa mrt",
    "apr avr abr",
    "may mai mag mei",
    "jun juin giu",
    "jul juil lug",
    "aug aoû ago",
    "sep set",
    "oct okt ott out",
    "nov",
    "dec dez déc dic",
];

/// Minutes ahead of UTC, by the names that have one usual meaning.
const ZONES: [(i32, &str); 20] = [
    (0, "z ut utc gmt wet"),
    (60, "bst cet mez west wat"),
    (120, "cest mesz eet sast"),
    (180, "eest msk eat"),
    (420, "wib ict"),
    (480, "awst hkt sgt pht"),
    (540, "jst kst"),
    (570, "acst"),
    (600, "aest"),
    (630, "acdt"),
    (660, "aedt"),
    (720, "nzst"),
    (780, "nzdt"),
    (-180, "adt brt"),
    (-240, "edt"),
    (-300, "est cdt"),
    (-360, "cst mdt"),
    (-420, "mst pdt"),
    (-480, "pst akdt"),
    (-600, "hst"),
];

/// Time of day with its zone, in lower case: `10:15:00.5+01:00`, `t101500z`, `3:05 p.m. edt`.
static CLOCK: LazyLock<Regex> = LazyLock::new(|| {
    constant_pattern(concat!(
        r"(?-u)(?:(?<hour>\d\d?)[:h](?<minute>\d\d)(?::\d\d)?|t(?<compact>\d{4})(?:\d\d)?)(?:[.,:]\d+)?",
        r" ?(?:(?<half>[ap])\.? ?m\b\.?|uhr)? ?\(?(?<zone>[a-z]{1,4}\b)?",
        r" ?(?:(?<sign>[+-])(?<hours>\d\d?):?(?<minutes>\d\d)?(?:\b|z))?",
    ))
});
/// Time without minutes: `3pm`.
static WHOLE_HOUR: LazyLock<Regex> = LazyLock::new(|| constant_pattern(r"(?-u)((?:^| )\d\d?)( ?[ap]\.?m\b)"));

fn constant_pattern(pattern: &str) -> Regex {
    Regex::new(pattern).unwrap_or_else(|error| unreachable!("the pattern is a constant: {error}"))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Precision {
    Day,
    /// The text has no zone, so the time is one of the site's clocks.
    Local,
    Exact,
}

/// Time of publication. It displays in whole minutes, and claims no more than its text: `2024-03-12T10:15:00Z`, `2024-03-12T10:15:00` or `2024-03-12`.
#[derive(Clone, Copy, Debug)]
pub struct Publication {
    time: Timestamp,
    precision: Precision,
}

impl fmt::Display for Publication {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let time = Offset::UTC.to_datetime(self.time);
        match self.precision {
            Precision::Day => write!(f, "{}", time.date()),
            Precision::Local => write!(f, "{}T{:02}:{:02}:00", time.date(), time.hour(), time.minute()),
            Precision::Exact => write!(f, "{}T{:02}:{:02}:00Z", time.date(), time.hour(), time.minute()),
        }
    }
}

impl Publication {
    /// Parses a time in any form that has one reading.
    pub fn parse(text: &str) -> Option<Self> {
        let text = Some(text.trim()).filter(|text| text.len() <= MAX_BYTES)?;
        let publication = match text.parse().ok().or_else(|| unix_time(text)) {
            Some(time) => Self { time, precision: Precision::Exact },
            None => Self::from_stored(text)
                .or_else(|| Self::from_words(&WHOLE_HOUR.replace(&text.to_lowercase(), "$1:00$2")))?,
        };
        YEARS.contains(&Offset::UTC.to_datetime(publication.time).year()).then_some(publication)
    }

    /// Returns the first readable time. A later one replaces it if it tells the same day more exactly.
    pub fn first(texts: impl Iterator<Item = String>) -> Option<Self> {
        // Templates write the first day of 1970 for a missing time.
        let mut times =
            texts.filter_map(|text| Self::parse(&text)).filter(|each| each.time.as_second().abs() > 86_400);
        let mut best = times.next()?;
        while best.precision < Precision::Exact
            && let Some(other) = times.next()
        {
            let hours_later = (other.time.as_second() - best.time.as_second()) / 3_600;
            let latest = if best.precision == Precision::Day { 35 } else { 12 };
            if other.precision > best.precision && (-14..=latest).contains(&hours_later) {
                best = other;
            }
        }
        Some(best)
    }

    /// Returns the time as on a site in UTC. A date alone stands for its midnight.
    pub fn time(self) -> EventTime {
        EventTime::from_unix_ms(self.time.as_millisecond())
    }

    /// Returns the time on a site with this zone.
    pub fn time_in(self, zone: &Timezone) -> EventTime {
        if self.precision == Precision::Exact { self.time() } else { zone.time_of_local(self.time()) }
    }

    /// Returns true if the time of day may be unknown. Many systems write midnight for it, and so do some stored events.
    pub(crate) fn may_be_only_day(self) -> bool {
        self.time.as_second() % 86_400 == 0
    }

    /// Returns the time as one of UTC. Some stored events have a time without a zone in this form.
    pub(crate) fn as_utc(self) -> Self {
        Self { precision: Precision::Exact, ..self }
    }

    /// Reads the two forms without a zone that edges store. A count of stories reads too many for the patterns.
    fn from_stored(text: &str) -> Option<Self> {
        let (precision, rest) =
            if text.contains('T') { (Precision::Local, "Z") } else { (Precision::Day, "T00:00:00Z") };
        let ms = parse_plain_utc([text, rest].concat().as_bytes())?;
        Some(Self { time: Timestamp::from_millisecond(ms - ms.rem_euclid(60_000)).ok()?, precision })
    }

    fn from_words(text: &str) -> Option<Self> {
        if matches!(text.len(), 12 | 14) && text.bytes().all(|byte| byte.is_ascii_digit()) {
            return Self::from_words(&format!("{}t{}", &text[..8], &text[8..]));
        }
        // In `2024-03-12+01:00`, only the zone looks like a time.
        let clock = CLOCK.captures(text).filter(|clock| !text[..clock.get_match().start()].ends_with('+'));
        let Some(clock) = clock else {
            let day = date(text.split('+').next()?)?.to_datetime(Time::MIN);
            return Some(Self { time: Offset::UTC.to_timestamp(day).ok()?, precision: Precision::Day });
        };
        let whole = clock.get_match();
        // The word after the time may be a month.
        let word = clock.name("zone").map_or("", |word| word.as_str());
        let before = &text[..whole.start()];
        let date = date(before).or_else(|| date(&format!("{before} {word} {}", &text[whole.end()..])))?;
        // One content system writes the zone in the place of the T.
        let zone = offset(&clock).or_else(|| named_zone(word)).or_else(|| named_zone(before.get(10..)?));
        let precision = if zone.is_some() { Precision::Exact } else { Precision::Local };
        let time = zone.unwrap_or(TimeZone::UTC).to_timestamp(date.to_datetime(time(&clock)?)).ok()?;
        Some(Self { time, precision })
    }
}

/// Reads seconds or milliseconds since 1970.
fn unix_time(text: &str) -> Option<Timestamp> {
    let digits = text.bytes().take_while(u8::is_ascii_digit).count();
    Timestamp::from_millisecond(parse_unix_ms(text.as_bytes()).filter(|_| matches!(digits, 10 | 13))?).ok()
}

fn date(text: &str) -> Option<Date> {
    let numbers: Vec<&str> =
        text.split(|letter: char| !letter.is_ascii_digit()).filter(|digits| !digits.is_empty()).collect();
    let (year, month, day) = match numbers[..] {
        [compact] if compact.len() == 8 => return compact.parse().ok(),
        [year, month, day] if year.len() == 4 => (year, month.parse().ok()?, day),
        [first, second, year] if year.len() == 4 => {
            match (first.parse::<i8>().ok()?, second.parse::<i8>().ok()?) {
                (month, 13..) => (year, month, second),
                (day, month) if day > 12 || day == month || text.contains(&format!("{first}.")) => {
                    (year, month, first)
                }
                _ => return None,
            }
        }
        [day, year] | [year, day] if year.len() == 4 => (year, named_month(text)?, day),
        _ => return None,
    };
    Date::new(year.parse().ok()?, month, day.parse().ok()?).ok()
}

/// Returns the last month in a text. A weekday before it can look like one: `mardi`.
fn named_month(text: &str) -> Option<i8> {
    text.rsplit(|letter: char| !letter.is_alphabetic()).find_map(|word| {
        (1..).zip(MONTHS).find_map(|(month, starts)| {
            starts.split(' ').any(|start| word.starts_with(start)).then_some(month)
        })
    })
}

fn time(clock: &Captures<'_>) -> Option<Time> {
    let (hour, minute) = match clock.name("compact") {
        Some(compact) => compact.as_str().split_at(2),
        None => (&clock["hour"], &clock["minute"]),
    };
    let hour: i8 = hour.parse().ok()?;
    let hour = match clock.name("half").map(|half| half.as_str()) {
        Some("a") if hour == 12 => 0,
        Some("p") if hour < 12 => hour + 12,
        _ => hour,
    };
    Time::new(hour, minute.parse().ok()?, 0, 0).ok()
}

fn offset(clock: &Captures<'_>) -> Option<TimeZone> {
    let sign = if clock.name("sign")?.as_str() == "-" { -1 } else { 1 };
    let hours: i32 = clock["hours"].parse().ok()?;
    let minutes: i32 = clock.name("minutes").map_or("0", |minutes| minutes.as_str()).parse().ok()?;
    fixed_zone(sign * (hours * 60 + minutes))
}

fn named_zone(name: &str) -> Option<TimeZone> {
    let city = match name {
        "et" => "America/New_York",
        "ct" => "America/Chicago",
        "mt" => "America/Denver",
        "pt" => "America/Los_Angeles",
        _ => return fixed_zone(ZONES.iter().find(|(_, names)| names.split(' ').any(|each| each == name))?.0),
    };
    TimeZone::get(city).ok()
}

fn fixed_zone(minutes: i32) -> Option<TimeZone> {
    Offset::from_seconds(minutes * 60).ok().map(TimeZone::fixed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn parsed(text: &str) -> Option<String> {
        Publication::parse(text).map(|time| time.as_utc().to_string())
    }

    #[test]
    fn all_forms_of_a_time_are_the_same_minute() {
        for text in [
            "2024-03-12T16:15:59.123+01:00",
            "2024-03-12 15:15",
            "2024-03-12 10:15:00 -0500",
            "2024-03-12T20:45:00+5:30",
            "2024-03-12T16:15:00+01:00Z",
            "2024-03-12T10:15:00CDT",
            "2024-03-12EDT11:15:00",
            "2024-03-12 15:15:00 +0000 UTC",
            "20240312T15:15:00Z",
            "20240312T151500",
            "20240312151500",
            "2024/3/12 15:15",
            "2024年3月12日 15:15",
            "12.03.2024, 16:15 Uhr MEZ",
            "mardi 12 mars 2024 à 15h15",
            "Tue, 12 Mar 2024 15:15:00 GMT",
            "Tue Mar 12 10:15:00 CDT 2024",
            "Tue Mar 12 2024 16:15:00 GMT+0100 (Central European Standard Time)",
            "March 12th, 2024 at 11:15 a.m. ET",
            "3:15PM Mar 12, 2024",
            "1710256500",
            "1710256500000",
        ] {
            assert_eq!(parsed(text).as_deref(), Some("2024-03-12T15:15:00Z"), "{text}");
        }
    }

    #[test]
    fn a_time_without_a_zone_is_stored_without_one_and_read_in_that_of_the_site() {
        for (text, stored, in_berlin) in [
            ("March 12, 2024", "2024-03-12", "2024-03-11T23:00:00Z"),
            ("12.07.2024 10:15", "2024-07-12T10:15:00", "2024-07-12T08:15:00Z"),
            ("12.03.2024 10:15 EST", "2024-03-12T15:15:00Z", "2024-03-12T15:15:00Z"),
        ] {
            assert_eq!(Publication::parse(text).unwrap().to_string(), stored);
            let time = Publication::parse(stored).unwrap().time_in(&"Europe/Berlin".parse().unwrap());
            assert_eq!(time.to_string(), in_berlin);
        }
    }

    #[test]
    fn a_day_begins_at_midnight() {
        for text in [
            "March 13, 2024",
            "March 13, 2024 12am",
            "13. März 2024",
            "2024-03-13",
            "2024-03-13+01:00",
            "20240313",
            "3/13/2024",
            "13/03/2024",
        ] {
            assert_eq!(parsed(text).as_deref(), Some("2024-03-13T00:00:00Z"), "{text}");
        }
    }

    #[test]
    fn an_ambiguous_or_impossible_date_is_none() {
        for text in [
            "03/04/2024",
            "12/03/24",
            "2024",
            "March 2024",
            "2024-02-30",
            "0001-01-01T00:00:00Z",
            "2 hours ago",
            "",
        ] {
            assert_eq!(parsed(text), None, "{text}");
        }
    }

    proptest! {
        #[test]
        fn any_text_is_parsed_without_a_panic(text in "([0-9]{1,4}|[-+:/. ,TZé]|pm|mar){0,14}") {
            prop_assert!(parsed(&text).is_none_or(|time| time.parse::<Timestamp>().is_ok()));
        }
    }
}
