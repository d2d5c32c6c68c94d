//! Days in the forms that products and spreadsheets write.
//!
//! `03/04/2026` is a day in March or in April. The other dates of a file show which: `03/25/2026` begins with the month. If none does, such a
//! date is an error.

use jiff::civil::Date;

/// Forms with one reading, besides those of ISO 8601. With hyphens the year comes first: 12-11-2026 could be of two months.
const FORMATS: [&str; 3] = ["%Y-%m-%d", "%Y/%m/%d", "%d.%m.%Y"];
/// An earlier year is a misread one, like that of `12/21/26`.
const FIRST_YEAR: i16 = 1990;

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

impl DateOrder {
    /// Returns the order that the dates of a file prove.
    pub(super) fn of<'a>(dates: impl Iterator<Item = &'a str>) -> Self {
        let mut day_first = false;
        let mut month_first = false;
        for text in dates.filter(|text| text.contains('/')) {
            let readings = with_slashes(without_time(text.trim()));
            day_first |= matches!(readings, (Some(_), None));
            month_first |= matches!(readings, (None, Some(_)));
        }
        match (day_first, month_first) {
            (true, false) => Self::DayFirst,
            (false, true) => Self::MonthFirst,
            _ => Self::Unknown,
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
            return Err(format!("{text:?} has its day or its month first: write it like 2026-12-21"));
        }
        ((_, Some(date)), DateOrder::MonthFirst) | ((Some(date), _) | (_, Some(date)), _) => Some(date),
        ((None, None), _) => day.parse().ok(),
    };
    date.or_else(|| FORMATS.iter().find_map(|format| Date::strptime(format, day).ok()))
        .or_else(|| with_name(text))
        .filter(|date| date.year() >= FIRST_YEAR)
        .ok_or_else(|| format!("{text:?} is not a day: write it like 2026-12-21"))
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
        let parse_among = |others: &[&str]| parse("03/04/2026", DateOrder::of(others.iter().copied()));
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
