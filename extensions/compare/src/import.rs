//! Rows of an export that an [import](tidemark_model::owner::import) stores, and their events.
//!
//! Imported numbers have measures of their own, so no number that Tidemark counted includes them.

use crate::export::{Date, ExportRow};
use crate::page::Spelling;
use jiff::tz::TimeZone;
use serde_json::{Value, json};
use std::ops::Range;
use std::time::Duration;
use tidemark_model::data::calendar::Timezone;
use tidemark_model::data::digits::thousands;
use tidemark_model::data::excerpt::quoted;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical::NO_PAGE;
use tidemark_model::owner::import::{IMPORTED_VIEWS, import_kind, time_of_day};
use tidemark_model::query::corrections::Corrections;
use tidemark_proto::v1;
use xxhash_rust::xxh3::Xxh3;

/// Measures that the cluster needs.
const MEASURES: [&str; 2] = [IMPORTED_VIEWS, "imported_visitors"];
/// Events of a post. With the longest URLs, it has 2 MiB.
const BATCH: usize = 1_000;

/// Checks that a cluster can store imports.
///
/// # Errors
/// The remedy for a schema of the user's own that lacks the measures.
pub(crate) fn check_measures(has_measure: impl Fn(&str) -> bool) -> Result<(), String> {
    let missing = MEASURES.into_iter().filter(|name| !has_measure(name));
    let missing = Vec::from_iter(missing.map(|name| format!("{name}=sum({name})")));
    if missing.is_empty() {
        return Ok(());
    }
    Err(format!(
        "the cluster cannot store these days: start its members with --add-measures '{}'",
        missing.join(",")
    ))
}

/// Days that can be imported.
#[derive(Clone, Debug)]
pub(crate) struct Limits {
    /// Days that the request names.
    pub(crate) wanted: Range<Date>,
    /// First day that the cluster keeps.
    pub(crate) oldest: Date,
    /// First day with views of the site's own, or today.
    pub(crate) end: Date,
}

/// Rows that are not imported, and their views.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct LeftOut {
    pub(crate) rows: u64,
    views: u64,
}

/// Part of an export that is to be stored.
#[derive(Debug)]
pub(crate) struct Import {
    site: String,
    product: String,
    /// One for each day and address, ascending. There is at least one.
    rows: Vec<ExportRow>,
    pub(crate) first_day: Date,
    pub(crate) last_day: Date,
    /// Time of the events after midnight in UTC.
    time_of_day: Duration,
    timezone: Timezone,
    pub(crate) old: LeftOut,
    pub(crate) later: LeftOut,
    /// Sentences on what does not count as the file has it.
    pub(crate) notes: Vec<String>,
}

impl Import {
    /// Chooses the rows. It works in place, because they can take much of the caller's memory.
    ///
    /// # Errors
    /// The reason why no row is left.
    pub(crate) fn new(
        site: &str,
        product: &str,
        mut rows: Vec<ExportRow>,
        limits: &Limits,
        timezone: Timezone,
    ) -> Result<Self, String> {
        rows.retain(|row| row.day.is_some_and(|day| limits.wanted.contains(&day)));
        let earliest = rows.iter().filter_map(|row| row.day).min().unwrap_or(limits.oldest);
        let old = remove(&mut rows, |day| day < limits.oldest);
        let later = remove(&mut rows, |day| day >= limits.end);
        let mut notes = Vec::from_iter(old.describe(&too_old(earliest, limits.oldest)));
        notes.extend(
            later.describe(&format!("from {} on, because Tidemark counts these days itself", limits.end)),
        );

        let spelling = Spelling::with_all_parameters(site);
        for row in &mut rows {
            // Nodes remove the parameters that the site does not keep.
            let without_query = || spelling.url(row.page.split('?').next()?);
            row.page = spelling.url(&row.page).or_else(without_query).unwrap_or_else(|| NO_PAGE.to_owned());
        }
        rows.sort_unstable_by(|a, b| (a.day, &a.page).cmp(&(b.day, &b.page)));
        rows.dedup_by(|row, kept| {
            let is_same = (row.day, &row.page) == (kept.day, &kept.page);
            if is_same {
                kept.views += row.views;
                kept.visitors = Some(kept.visitors.unwrap_or(0) + row.visitors.unwrap_or(0));
            }
            is_same
        });
        let without_page: u64 = rows.iter().filter(|row| row.page == NO_PAGE).map(|row| row.views).sum();
        if without_page > 0 {
            notes.push(format!("Views without a page count for their day: {}.", thousands(without_page)));
        }
        let day = |row: Option<&ExportRow>| row?.day;
        let Some((first_day, last_day)) = day(rows.first()).zip(day(rows.last())) else {
            return Err(format!(
                "the export has no day that can be stored, so nothing is imported. {}",
                notes.join(" ")
            )
            .trim_end_matches([' ', '.'])
            .to_owned());
        };
        let time_of_day = time_of_day(&timezone, midnight(first_day), midnight(last_day));
        let [site, product] = [site, product].map(str::to_owned);
        Ok(Self { site, product, rows, first_day, last_day, time_of_day, timezone, old, later, notes })
    }

    /// Returns the number of pages and days.
    pub(crate) fn len(&self) -> usize {
        self.rows.len()
    }

    /// Returns the days that have views, with these.
    pub(crate) fn views_by_day(&self) -> Vec<(Date, u64)> {
        let days = self.rows.chunk_by(|row, next| row.day == next.day);
        let days = days.filter_map(|rows| Some((rows[0].day?, rows.iter().map(|row| row.views).sum())));
        days.filter(|&(_, views)| views > 0).collect()
    }

    fn time(&self, day: Option<Date>) -> EventTime {
        midnight(day.unwrap_or(self.first_day)).plus(self.time_of_day)
    }

    /// Returns its record, without what depends on other imports.
    pub(crate) fn record(&self) -> v1::Import {
        let mut digest = Xxh3::new();
        for row in &self.rows {
            let numbers =
                [self.time(row.day).as_unix_ms().cast_unsigned(), row.views, row.visitors.unwrap_or(0)];
            digest.update(numbers.map(u64::to_le_bytes).as_flattened());
            digest.update(row.page.as_bytes());
        }
        let start = |day| self.timezone.time_of_local(midnight(day)).as_unix_ms();
        v1::Import {
            from_ms: start(self.first_day),
            to_ms: start(self.last_day.tomorrow().unwrap_or(self.last_day)),
            first_ms: self.time(Some(self.first_day)).as_unix_ms(),
            last_ms: self.time(Some(self.last_day)).as_unix_ms(),
            product: self.product.clone(),
            views: self.rows.iter().map(|row| row.views).sum(),
            digest: digest.digest(),
            ..v1::Import::default()
        }
    }

    /// Checks that all events would count under the corrections of their site.
    ///
    /// # Errors
    /// The first page and day that would not, with the remedy.
    pub(crate) fn check_visible(&self, number: u32, corrections: &Corrections) -> Result<(), String> {
        let kind = import_kind(number);
        for rows in self.rows.chunk_by(|row, next| row.day == next.day) {
            let time = self.time(rows[0].day);
            for hidden in corrections.hidden().iter().filter(|hidden| hidden.times.contains(&time)) {
                if let Some(row) = rows.iter().find(|row| hidden.include_bare(&kind, &row.page)) {
                    return Err(format!(
                        "a correction would leave out {} on {}: undo it first under Settings, or take such rows out of the export",
                        quoted(&row.page),
                        row.day.unwrap_or(self.first_day)
                    ));
                }
            }
        }
        Ok(())
    }

    /// Returns the bodies for `POST /v1/events`.
    pub(crate) fn posts(&self, number: u32) -> impl Iterator<Item = String> {
        let kind = import_kind(number);
        self.rows
            .chunks(BATCH)
            .map(move |rows| Value::from_iter(rows.iter().map(|row| self.event(&kind, row))).to_string())
    }

    fn event(&self, kind: &str, row: &ExportRow) -> Value {
        json!({
            "site": self.site,
            "url": row.page,
            "kind": kind,
            "time": self.time(row.day).to_string(),
            "values": { "imported_views": row.views, "imported_visitors": row.visitors.unwrap_or(0) },
            "properties": { "product": self.product },
        })
    }
}

impl LeftOut {
    fn describe(self, reason: &str) -> Option<String> {
        let [rows, views] = [(self.rows, "row"), (self.views, "view")]
            .map(|(count, noun)| format!("{} {noun}{}", thousands(count), if count == 1 { "" } else { "s" }));
        (self.rows > 0).then(|| format!("Left out: {rows} with {views} {reason}."))
    }
}

fn too_old(earliest: Date, oldest: Date) -> String {
    let days = earliest.duration_until(oldest).as_hours() / 24;
    format!(
        "before {oldest}, because the server accepts no older days. To keep them, raise its setting keep_days by {days} days or more, and \
         accept_late if that is set. Then import the file again"
    )
}

fn remove(rows: &mut Vec<ExportRow>, is_left_out: impl Fn(Date) -> bool) -> LeftOut {
    let mut left_out = LeftOut::default();
    for row in rows.extract_if(.., |row| row.day.is_some_and(&is_left_out)) {
        left_out.rows += 1;
        left_out.views += row.views;
    }
    left_out
}

/// Returns the start of a date in UTC.
fn midnight(day: Date) -> EventTime {
    let start = TimeZone::UTC.to_timestamp(day.into()).unwrap_or_default();
    EventTime::from_unix_ms(start.as_millisecond())
}

/// Returns the date of a moment in a zone.
pub(crate) fn date(timezone: &Timezone, time: EventTime) -> Date {
    Date::constant(1970, 1, 1).saturating_add(jiff::SignedDuration::from_hours(24 * timezone.date(time)))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn import(rows: &[(i8, &str, u64)]) -> Result<Import, String> {
        let day = |day| Date::constant(2024, 5, day);
        let rows = rows.iter().map(|&(at, page, views)| ExportRow {
            day: Some(day(at)),
            page: page.to_owned(),
            views,
            visitors: None,
        });
        let limits = Limits { wanted: Date::MIN..Date::MAX, oldest: day(10), end: day(20) };
        Import::new("example.com", "CSV", rows.collect(), &limits, "Asia/Tokyo".parse().unwrap())
    }

    #[test]
    fn each_view_is_stored_once_or_named_as_left_out() {
        let long = format!("/b?x={}", "a".repeat(3_000));
        let rows = [
            (19, "/a", 1),
            (10, "example.com/a", 3),
            (10, "/a", 4),
            (10, "", 50),
            (10, &long, 2),
            (20, "/a", 9),
            (3, "/a", 1),
        ];
        let import = import(&rows).unwrap();
        let events: Value = serde_json::from_str(&import.posts(2).next().unwrap()).unwrap();
        let events = events.as_array().unwrap().iter();
        let events = Value::from_iter(
            events.map(|event| json!([event["time"], event["url"], event["values"]["imported_views"]])),
        );
        let [first, last] = ["2024-05-10T10:30:00Z", "2024-05-19T10:30:00Z"];
        assert_eq!(
            events,
            json!([[first, NO_PAGE, 50], [first, "/a", 7], [first, "/b", 2], [last, "/a", 1]])
        );
        assert_eq!(import.record().views, 60);
        assert_eq!(EventTime::from_unix_ms(import.record().to_ms).to_string(), "2024-05-19T15:00:00Z");
        for (note, part) in
            import.notes.iter().zip(["keep_days by 7 days", "1 row with 9 views from 2024-05-20", "day: 50."])
        {
            assert!(note.contains(part), "{note}");
        }
    }

    #[test]
    fn an_export_without_a_day_to_store_is_refused_with_the_reason() {
        assert!(import(&[(3, "/a", 1)]).unwrap_err().contains("accepts no older days"));
    }
}
