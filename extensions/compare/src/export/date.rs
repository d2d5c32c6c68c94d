//! Days in the forms that products and spreadsheets write.
//!
//! `03/04/2026` is a day in March or in April. The other dates of a file show which: `03/25/2026` begins with the month. If none does, such a
//! date is an error.

use super::error::shorten;
use jiff::Timestamp;
use jiff::civil::{Date, Time};
use jiff::tz::Offset;
use std::ops::RangeInclusive;

/// Forms with one reading, besides those of ISO 8601. With hyphens the year comes first: 12-11-2026 could be of two months.
const FORMATS: [&str; 6] = ["%Y-%m-%d", "%Y/%m/%d", "%d.%m.%Y", "%Y.%m.%d", "%Y. %m. %d.", "%Y年%m月%d日"];
/// Forms of the time after a day.
const CLOCKS: [&str; 4] = ["%H:%M:%S%.f", "%H:%M", "%I:%M:%S %p", "%I:%M %p"];
/// An earlier year is a misread one, like that of `12/21/26`.
const FIRST_YEAR: i16 = 1990;
/// In a column of unknown meaning, a later year shows a count, like `45120103`.
const LAST_YEAR: i16 = 2099;
/// Lengths from `20261221` to a time with its zone.
const DAY_BYTES: RangeInclusive<usize> = 8..=64;

/// Beginnings of the names of months in English, German and French, by number.
const MONTHS: [&[&str]; 12] = [
    &["jan"],
    &["feb", "fév", "fev"],
    &["mar", "mär", "mrz"],
    &["apr", "avr"],
    &["may", "mai"],
    &["jun", "juin"],
    &["jul", "juil"],
    &["aug", "aoû"],
    &["sep"],
    &["oct", "okt"],
    &["nov"],
    &["dec", "dez", "déc"],
];

/// Order of day and month in dates with slashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DateOrder {
    /// `25/03/2026`
    DayFirst,
    /// `03/25/2026`
    MonthFirst,
    /// No date of the file is unambiguous, or they contradict each other.
    Unknown,
}

/// Readings that the dates of a file require.
#[derive(Default)]
pub(super) struct OrderProof {
    day_first: bool,
    month_first: bool,
}

impl OrderProof {
    pub(super) fn add(&mut self, text: &str) {
        let readings = with_slashes(without_time(text));
        self.day_first |= matches!(readings, (Some(_), None));
        self.month_first |= matches!(readings, (None, Some(_)));
    }

    pub(super) fn order(&self) -> DateOrder {
        match (self.day_first, self.month_first) {
            (true, false) => DateOrder::DayFirst,
            (false, true) => DateOrder::MonthFirst,
            _ => DateOrder::Unknown,
        }
    }
}

pub(super) fn parse(text: &str, order: DateOrder) -> Result<Date, String> {
    let text = text.trim();
    if text.is_empty() {
        return Err("the day is missing: write it like 2026-12-21".to_owned());
    }
    let day = without_time(text);
    let date = match (with_slashes(day), order) {
        ((Some(day_first), Some(month_first)), DateOrder::Unknown) if day_first != month_first => {
            return Err(format!(
                "{:?} has its day or its month first: write it like 2026-12-21",
                shorten(text)
            ));
        }
        ((_, Some(date)), DateOrder::MonthFirst) | ((Some(date), _) | (_, Some(date)), _) => Some(date),
        ((None, None), _) => day.parse().ok(),
    };
    date.or_else(|| FORMATS.iter().find_map(|format| Date::strptime(format, day).ok()))
        .or_else(|| with_name(text))
        .filter(|date| date.year() >= FIRST_YEAR)
        .ok_or_else(|| format!("{:?} is not a day: write it like 2026-12-21", shorten(text)))
}

/// Returns the day in a comment, if it has one reading.
pub(super) fn recognise(text: &str) -> Option<Date> {
    looks_like_day(text.trim()).then(|| parse(text, DateOrder::Unknown).ok())?
}

/// Reports if a value of unknown meaning is a day in either order.
pub(super) fn looks_like_day(text: &str) -> bool {
    DAY_BYTES.contains(&text.len())
        && (text.contains("20") || text.contains("199"))
        && parse(text, DateOrder::DayFirst).is_ok_and(|day| day.year() <= LAST_YEAR)
}

/// Parses the time of an event. A time without an offset is in UTC.
pub(super) fn parse_utc_time(text: &str, order: DateOrder) -> Result<Timestamp, String> {
    if let Ok(timestamp) = text.parse() {
        return Ok(timestamp);
    }
    let day = parse(text, order)?;
    let clock = text.get(without_time(text).len() + 1..).unwrap_or_default();
    let time = CLOCKS.iter().find_map(|format| Time::strptime(format, clock).ok());
    time.and_then(|time| Offset::UTC.to_timestamp(day.to_datetime(time)).ok())
        .ok_or_else(|| format!("{:?} has no time of day: write it like 2026-12-21 14:30:00", shorten(text)))
}

/// Removes the time after a day in numbers: `2026-12-21T00:00:00Z`, `2026-12-21 00:00`.
fn without_time(text: &str) -> &str {
    match text.find(['T', ' ']) {
        Some(at)
            if text[at + 1..].contains(':') && text.starts_with(|first: char| first.is_ascii_digit()) =>
        {
            &text[..at]
        }
        _ => text,
    }
}

/// Returns the readings of a date with its day first, and with its month first.
fn with_slashes(text: &str) -> (Option<Date>, Option<Date>) {
    if !text.contains('/') {
        return (None, None);
    }
    let read = |format| Date::strptime(format, text).ok().filter(|date| date.year() >= FIRST_YEAR);
    (read("%d/%m/%Y"), read("%m/%d/%Y"))
}

/// Reads a date with the name of its month: `Dec 21, 2026`, `Monday, 21 December 2026`.
fn with_name(text: &str) -> Option<Date> {
    let mut month = None;
    let mut numbers = Vec::new();
    for word in text.split(|letter: char| !letter.is_alphanumeric()).filter(|word| !word.is_empty()) {
        let word = word.to_lowercase();
        match word.parse::<u32>() {
            Ok(number) => numbers.push(number),
            Err(_) if month.is_none() => {
                let is_name = |names: &&[&str]| names.iter().any(|name| word.starts_with(name));
                month = (1..).zip(&MONTHS).find(|(_, names)| is_name(names)).map(|(number, _)| number);
            }
            Err(_) => return None,
        }
    }
    match numbers[..] {
        [day, year] | [year, day] if year >= 1000 => {
            Date::new(year.try_into().ok()?, month?, day.try_into().ok()?).ok()
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_unambiguous_form_is_read() {
        for text in [
            "2026-12-21",
            "20261221",
            "2026/12/21",
            "2026-12-21T00:00:00Z",
            "2026-12-21 00:00:00",
            "21.12.2026",
            "12/21/2026",
            "21/12/2026",
            "12/21/2026 0:00",
            "Dec 21, 2026",
            "Monday, December 21, 2026",
            "Montag, 21. Dezember 2026",
            "21-Dec-2026",
            "2026年12月21日",
            "2026. 12. 21.",
        ] {
            assert_eq!(
                parse(text, DateOrder::Unknown).map(|day| day.to_string()).as_deref(),
                Ok("2026-12-21"),
                "{text}"
            );
        }
    }

    #[test]
    fn the_other_dates_of_a_file_decide_about_an_ambiguous_one() {
        let parse_among = |others: &[&str]| {
            let mut proof = OrderProof::default();
            for other in others {
                proof.add(other);
            }
            parse("03/04/2026", proof.order())
        };
        assert_eq!(parse_among(&["03/25/2026"]).unwrap().to_string(), "2026-03-04");
        assert_eq!(parse_among(&["25/03/2026"]).unwrap().to_string(), "2026-04-03");
        for others in [&["03/04/2026"][..], &["25/03/2026", "03/25/2026"]] {
            assert!(parse_among(others).unwrap_err().contains("write it like 2026-12-21"));
        }
    }

    #[test]
    fn other_texts_are_errors_with_a_remedy() {
        for text in
            ["", "46012", "2026-13-01", "12/21/26", "21-12-2026", "2026-12", "yesterday", "30.2.2026", "0"]
        {
            assert!(parse(text, DateOrder::DayFirst).unwrap_err().contains("2026-12-21"), "{text}");
        }
    }
}
