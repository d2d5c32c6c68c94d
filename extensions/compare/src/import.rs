//! Events that store the days of an export.
//!
//! Owns: the choice of the rows, and the event of each page and day.
//! Does not own: sending the events.
//!
//! Invariants:
//! * Imported numbers have measures of their own, so no number that Tidemark counted includes them.
//! * The event of a page and day always has the same id, so a repeated post counts once. Its time depends on the site's time zone, so a later import
//!   leaves out the pages and days that the cluster has.

use crate::export::{Date, Export};
use crate::page::Spelling;
use jiff::tz::TimeZone;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

const KIND: &str = "imported";
/// Measures that the cluster needs, with their definitions.
pub const MEASURES: [(&str, &str); 2] = [
    ("imported_views", "imported_views=sum(imported_views)"),
    ("imported_visitors", "imported_visitors=sum(imported_visitors)"),
];

/// Days of an export that can be stored.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct ImportedDays {
    /// First and last day. `None` without events.
    pub range: Option<(Date, Date)>,
    /// Events in the form of `POST /v1/events`, ordered by day.
    pub events: Vec<Value>,
    /// Day and page of each event.
    pages: Vec<(Date, String)>,
    /// Views of all events.
    pub views: u64,
}

impl ImportedDays {
    /// Makes the events of all days in `days`. `timezone` is that of the site.
    pub fn of(export: &Export, site: &str, days: &Range<Date>, timezone: &TimeZone) -> Self {
        let spelling = Spelling::of(site, std::iter::empty());
        let mut pages: BTreeMap<(Date, String), (u64, u64)> = BTreeMap::new();
        for row in &export.rows {
            let Some(day) = row.day.filter(|day| days.contains(day)) else { continue };
            let Some(url) = spelling.url(&row.page) else { continue };
            let (views, visitors) = pages.entry((day, url)).or_default();
            *views += row.views;
            *visitors += row.visitors.unwrap_or(0);
        }
        let mut imported = Self::default();
        for ((day, url), (views, visitors)) in pages {
            // Noon belongs to the same day in the time zones nearby, if that of the site changes.
            let noon = timezone.to_ambiguous_timestamp(day.at(12, 0, 0, 0)).compatible();
            let Ok(noon) = noon else { continue };
            let first = imported.range.map_or(day, |(first, _)| first);
            imported.range = Some((first, day));
            imported.views += views;
            imported.events.push(json!({
                "site": site,
                "url": url,
                "kind": KIND,
                // Ids are unique within a site.
                "id": format!("{KIND} {day} {url}"),
                "time": noon.to_string(),
                "values": { "imported_views": views, "imported_visitors": visitors },
                "properties": { "product": export.product },
            }));
            imported.pages.push((day, url));
        }
        imported
    }

    /// Removes the events of these days and pages, and returns their number.
    pub fn leave_out(&mut self, known: &BTreeSet<(Date, String)>) -> u64 {
        let before = self.events.len();
        let all = std::mem::take(&mut self.pages).into_iter().zip(std::mem::take(&mut self.events));
        (self.pages, self.events) = all.filter(|(page, _)| !known.contains(page)).unzip();
        (before - self.events.len()) as u64
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_has_one_event_per_day_before_the_end() {
        let export = "date,page,views,visitors\n2024-05-02,/a,1,1\n2024-05-01,/a/?ref=x,3,2\n2024-05-01,/a,4,\n2024-05-03,/a,9,9\n";
        let export = Export::read(export.as_bytes()).unwrap();
        let tokyo = TimeZone::get("Asia/Tokyo").unwrap();
        let days = Date::constant(2024, 5, 1)..Date::constant(2024, 5, 3);
        let imported = ImportedDays::of(&export, "example.com", &days, &tokyo);
        let days = imported.range.map(|(first, last)| format!("{first} {last}"));
        assert_eq!((imported.views, days.as_deref()), (8, Some("2024-05-01 2024-05-02")));
        let first = json!({
            "site": "example.com", "url": "/a", "kind": "imported", "id": "imported 2024-05-01 /a", "time": "2024-05-01T03:00:00Z",
            "values": { "imported_views": 4, "imported_visitors": 0 }, "properties": { "product": "CSV" },
        });
        assert!(imported.events.contains(&first), "{:?}", imported.events);

        let mut imported = imported;
        assert_eq!(imported.leave_out(&[(Date::constant(2024, 5, 1), "/a".to_owned())].into()), 1);
        assert!(!imported.events.is_empty() && !imported.events.contains(&first));
    }
}
