//! Fields that follow from a story's time of publication: `story_age` and `published_on`.
//!
//! No event stores them. A scan derives them from `published_at` and the day of the event, in the time zone of the query. So they cover the past.

use super::Predicate;
use crate::data::calendar::{Timezone, civil_date};
use crate::data::excerpt::quoted;
use crate::data::frames::cardinality::OTHER;
use crate::data::schema::Schema;
use crate::pages::{Fact, is_name, publication_time_in};
use jiff::civil::Date;
use std::borrow::Cow;
use std::collections::BTreeSet;

/// Values of `story_age`, each with the number of days after the publication at which it ends.
const AGES: [(&str, i64); 4] =
    [("first_day", 1), ("first_week", 7), ("first_month", 30), ("older", i64::MAX)];
/// Stands between the first and the last date of a range.
const RANGE: &str = "..";
/// Each time of publication is compared with all dates of a filter.
const MAX_DATES: usize = 100;

/// Field that is derived from dates.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum DateField {
    /// Age of the story on the day of the event.
    Age,
    /// Day of the publication.
    PublishedOn,
    /// Day of the event, in days since 1970. The coordinator needs it for the age of another page than the event's own.
    EventDay,
}

impl DateField {
    /// All of these fields.
    pub const ALL: [Self; 3] = [Self::Age, Self::PublishedOn, Self::EventDay];
    /// The fields that describe a page.
    pub const OF_PAGES: [Self; 2] = [Self::Age, Self::PublishedOn];

    /// Returns the name in queries.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Age => "story_age",
            Self::PublishedOn => "published_on",
            Self::EventDay => "event.day",
        }
    }

    /// Returns the field that a name means with a schema. The user's own dimensions keep their names.
    pub fn parse(name: &str, schema: &Schema) -> Option<Self> {
        let field = Self::ALL.into_iter().find(|field| field.name() == name)?;
        (schema.dimension_index(Fact::PublishedAt.name()).is_some() && !schema.has_name(name))
            .then_some(field)
    }

    /// Returns true if the value changes at midnight.
    pub const fn depends_on_day(self) -> bool {
        !matches!(self, Self::PublishedOn)
    }

    /// Returns the value for an event with this `published_at`. `day` is the [date](Timezone::date) of the event.
    pub(crate) fn value(self, published_at: &str, day: i64, timezone: &Timezone) -> Cow<'static, str> {
        let published = || Some(timezone.date(publication_time_in(published_at, timezone)?));
        match self {
            Self::EventDay => day.to_string().into(),
            _ if published_at == OTHER => OTHER.into(),
            Self::Age => published().map_or("", |date| age(day - date)).into(),
            Self::PublishedOn => {
                published().map(|date| civil_date(date).to_string()).unwrap_or_default().into()
            }
        }
    }

    /// Returns true if a value of this field satisfies a condition. A list of dates may have ranges.
    pub(crate) fn passes(self, predicate: &Predicate, value: &str) -> bool {
        match predicate {
            Predicate::In(dates) if self == Self::PublishedOn => includes(dates, value),
            Predicate::NotIn(dates) if self == Self::PublishedOn => !includes(dates, value),
            _ => predicate.passes(value),
        }
    }

    /// Refuses a listed value that no event can have. The answer would be 0.
    pub(super) fn check(self, predicate: &Predicate) -> Result<(), String> {
        let (Predicate::In(values) | Predicate::NotIn(values)) = predicate else { return Ok(()) };
        // A filter lists each value with and without the spaces around it.
        let values = BTreeSet::from_iter(values.iter().map(|value| value.trim()));
        if values.len() > MAX_DATES {
            return Err(format!("has over {MAX_DATES} values: give a range like 2026-03-01..2026-03-31"));
        }
        for value in values.into_iter().filter(|value| is_name(value)) {
            let remedy = match self {
                Self::Age if AGES.iter().all(|(name, _)| *name != value) => {
                    format!("is not an age: give one of {}", AGES.map(|(name, _)| name).join(", "))
                }
                Self::PublishedOn if !is_range(value) => {
                    "is not a date: give 2026-03-01, or the first and the last day like 2026-03-01..2026-03-31".to_owned()
                }
                _ => continue,
            };
            return Err(format!("{} {remedy}", quoted(value)));
        }
        Ok(())
    }
}

/// A wrong time zone can put a publication one day ahead. A story that was read even earlier has got a new date, and its age then is unknown.
fn age(days: i64) -> &'static str {
    AGES.iter().find(|(_, end)| (-1..*end).contains(&days)).map_or("", |(name, _)| name)
}

fn ends(range: &str) -> (&str, &str) {
    range.split_once(RANGE).unwrap_or((range, range))
}

fn is_range(text: &str) -> bool {
    let (first, last) = ends(text);
    first <= last
        && [first, last].iter().all(|&end| end.parse().is_ok_and(|date: Date| date.to_string() == end))
}

/// Dates of this form sort as texts.
fn includes(ranges: &BTreeSet<String>, date: &str) -> bool {
    ranges.iter().map(|range| ends(range.trim())).any(|(first, last)| (first..=last).contains(&date))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::time::EventTime;

    fn listed(values: &[&str]) -> Predicate {
        Predicate::In(values.iter().map(|&value| value.to_owned()).collect())
    }

    #[test]
    fn an_age_counts_the_days_of_the_time_zone() {
        let zone: Timezone = "America/New_York".parse().unwrap();
        let first_of_march = zone.date(EventTime::parse_rfc3339("2026-03-01T17:00:00Z").unwrap());
        for published_at in ["2026-03-02T04:59:00Z", "2026-03-01T00:00:00", "2026-03-01", "March 1, 2026"] {
            let ages = [-2, -1, 0, 1, 6, 7, 29, 30]
                .map(|days| DateField::Age.value(published_at, first_of_march + days, &zone));
            let expected = " first_day first_day first_week first_week first_month first_month older";
            assert_eq!(ages.join(" "), expected, "{published_at}");
            assert_eq!(DateField::PublishedOn.value(published_at, 0, &zone), "2026-03-01");
        }
        assert_eq!(["", "soon", OTHER].map(|text| DateField::Age.value(text, 0, &zone)), ["", "", OTHER]);
    }

    #[test]
    fn a_range_of_dates_includes_both_ends() {
        let march = listed(&[" 2026-03-01..2026-03-31", "2026-05-05"]);
        let dates = ["", OTHER, "2026-02-28", "2026-03-01", "2026-03-31", "2026-04-01", "2026-05-05"];
        let passing = dates.into_iter().filter(|date| DateField::PublishedOn.passes(&march, date));
        assert_eq!(Vec::from_iter(passing), ["2026-03-01", "2026-03-31", "2026-05-05"]);
    }

    #[test]
    fn a_value_that_no_event_can_have_is_refused() {
        assert_eq!(DateField::Age.check(&listed(&["older", ""])), Ok(()));
        assert!(DateField::Age.check(&listed(&["old"])).unwrap_err().contains("first_day, first_week"));
        for date in ["1.3.2026", "20260301", "2026-02-30", "2026-03-02..2026-03-01", "2026-03-01.."] {
            assert!(
                DateField::PublishedOn.check(&listed(&[date])).unwrap_err().contains("is not a date"),
                "{date}"
            );
        }
        let days =
            |count: usize| Predicate::In((0..count as i64).map(|day| civil_date(day).to_string()).collect());
        assert_eq!(DateField::PublishedOn.check(&days(MAX_DATES)), Ok(()));
        assert!(DateField::PublishedOn.check(&days(MAX_DATES + 1)).unwrap_err().contains("over 100"));
    }
}
