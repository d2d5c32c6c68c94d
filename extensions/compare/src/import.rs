//! Days of another product as events: one for each page and day.
//!
//! No day may count twice. So an import ends before the site's first own view, and leaves out the pages and days that an earlier one has.
//! Each import has a kind of its own, by which an owner can hide it. A corrected file then takes its place.
//!
//! Imported numbers have measures of their own, so no number that Tidemark counted includes them.

use crate::export::{Date, Export};
use crate::page::Spelling;
use crate::{Coordinator, Numbers, NumbersError, Request};
use jiff::Timestamp;
use jiff::tz::TimeZone;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::ops::Range;
use tidemark_model::data::digits::thousands;
use tidemark_model::data::excerpt::quoted;
use tidemark_model::data::time::EventTime;
use tidemark_model::owner::correction::{IMPORTED_VIEWS, import_kind};
use tidemark_model::query::corrections::Corrections;

/// Measures that the cluster needs, with their definitions.
pub(crate) const MEASURES: [(&str, &str); 2] = [
    (IMPORTED_VIEWS, "imported_views=sum(imported_views)"),
    ("imported_visitors", "imported_visitors=sum(imported_visitors)"),
];
/// Events of a post.
const BATCH: usize = 500;

/// Views and visitors by day and page.
type PageDays = BTreeMap<(Date, String), (u64, u64)>;

/// Part of an export that is to be stored.
#[derive(Debug)]
pub struct Import {
    /// First and last day.
    pub range: (Date, Date),
    /// Kind of the events.
    pub kind: String,
    /// Views of these days, with those that were imported before.
    pub views: u64,
    /// Rows of the export that are outside of these days.
    pub later_rows: usize,
    /// False if no correction can [hide](Self::check_visible) these days.
    pub is_corrected: bool,
    /// Changes only after an import was hidden. So two runs of one file at the same time send the same ids, which count once.
    id_prefix: String,
    site: String,
    product: &'static str,
    timezone: TimeZone,
    new: Vec<((Date, String), (u64, u64))>,
    known: u64,
}

/// Numbers of pages and days, by their fate.
#[derive(Debug, Default)]
pub struct Outcome {
    /// Stored now.
    pub stored: u64,
    /// Views of those.
    pub views: u64,
    /// Imported before. They stay as they were.
    pub known: u64,
    /// Refused by the cluster.
    pub rejected: u64,
    first_rejected: Option<String>,
}

/// Checks that a cluster can store imports.
///
/// # Errors
/// The remedy for a schema of the user's own that lacks the measures.
pub fn check_measures(has_measure: impl Fn(&str) -> bool) -> Result<(), String> {
    let missing = Vec::from_iter(
        MEASURES.iter().filter(|(name, _)| !has_measure(name)).map(|(_, definition)| *definition),
    );
    if missing.is_empty() {
        return Ok(());
    }
    Err(format!(
        "the cluster cannot store these days: start its members with --add-measures '{}'",
        missing.join(",")
    ))
}

impl Import {
    /// Chooses the pages and days.
    ///
    /// # Errors
    /// If no day is left, or a query fails.
    pub async fn plan<C: Coordinator>(
        coordinator: &C,
        request: &Request,
        export: &Export,
        now: EventTime,
    ) -> Result<Self, NumbersError<C::Error>> {
        let first = Numbers::first_day(coordinator, request, export).await?;
        let timezone = TimeZone::get(&first.timezone).unwrap_or(TimeZone::UTC);
        let today =
            timezone.to_datetime(Timestamp::from_millisecond(now.as_unix_ms()).unwrap_or_default()).date();
        let end =
            request.to.and_then(|to| to.tomorrow().ok()).unwrap_or(Date::MAX).min(first.day.unwrap_or(today));
        let days = request.from.unwrap_or(Date::MIN)..end;
        let pages = page_days(export, &request.site, &days);
        let all_days = || pages.keys().map(|(day, _)| *day);
        let range = all_days().next().zip(all_days().next_back()).ok_or(NumbersError::NothingToImport)?;
        let earlier = Numbers::earlier_imports(coordinator, request, range, today).await?;
        let views = pages.values().map(|(views, _)| views).sum();
        let (known, new): (Vec<_>, _) = pages.into_iter().partition(|(page, _)| earlier.pages.contains(page));
        Ok(Self {
            range,
            kind: import_kind(earlier.last.saturating_add(1)),
            id_prefix: import_kind(earlier.last_hidden.saturating_add(1)),
            views,
            later_rows: export
                .rows
                .iter()
                .filter(|row| row.day.is_some_and(|day| !days.contains(&day)))
                .count(),
            is_corrected: earlier.is_corrected,
            site: request.site.clone(),
            product: export.product,
            timezone,
            new,
            known: known.len() as u64,
        })
    }

    /// Hands each body for `POST /v1/events` to `post`, which returns the reply. All events have ids, so it may retry.
    ///
    /// # Errors
    /// The first one of `post`. Another import of the same file stores the rest.
    pub async fn store<E, F: Future<Output = Result<Value, E>>>(
        &self,
        post: impl Fn(String) -> F,
    ) -> Result<Outcome, E> {
        let mut outcome = Outcome { known: self.known, ..Outcome::default() };
        for batch in self.new.chunks(BATCH) {
            let events =
                Value::from_iter(batch.iter().map(|((day, url), numbers)| self.event(*day, url, *numbers)));
            let reply = post(events.to_string()).await?;
            let rejected = reply["rejected"].as_array().map_or(&[][..], Vec::as_slice);
            for (index, ((day, url), (views, _))) in batch.iter().enumerate() {
                if let Some(rejection) = rejected.iter().find(|rejection| rejection["index"] == index) {
                    let reason = rejection["reason"].as_str().unwrap_or_default();
                    outcome.rejected += 1;
                    outcome
                        .first_rejected
                        .get_or_insert_with(|| format!("({reason}), first {} on {day}", quoted(url)));
                } else {
                    outcome.stored += 1;
                    outcome.views += views;
                }
            }
        }
        Ok(outcome)
    }

    /// Checks that all events would count under the corrections of their site.
    ///
    /// # Errors
    /// The first page and day that would not, with the remedy.
    pub fn check_visible(&self, corrections: &Corrections) -> Result<(), String> {
        for pages in self.new.chunk_by(|((day, _), _), ((next, _), _)| day == next) {
            let ((day, _), _) = pages[0];
            let time = EventTime::from_unix_ms(self.noon(day).as_millisecond());
            for hidden in corrections.hidden().iter().filter(|hidden| hidden.times.contains(&time)) {
                if let Some(((_, url), _)) =
                    pages.iter().find(|((_, url), _)| hidden.include_bare(&self.kind, url))
                {
                    return Err(format!(
                        "a correction would leave out {} on {day}: undo it first under Settings, or take such rows out of the export",
                        quoted(url)
                    ));
                }
            }
        }
        Ok(())
    }

    /// Noon belongs to the same day in the time zones nearby, if that of the site changes.
    fn noon(&self, day: Date) -> Timestamp {
        self.timezone.to_timestamp(day.at(12, 0, 0, 0)).unwrap_or(Timestamp::MIN)
    }

    fn event(&self, day: Date, url: &str, (views, visitors): (u64, u64)) -> Value {
        json!({
            "site": self.site,
            "url": url,
            "kind": self.kind,
            "id": format!("{} {day} {url}", self.id_prefix),
            "time": self.noon(day).to_string(),
            "values": { "imported_views": views, "imported_visitors": visitors },
            "properties": { "product": self.product },
        })
    }
}

impl Outcome {
    /// Describes what the cluster has refused, with the remedy.
    pub fn rejection(&self) -> Option<String> {
        let first = self.first_rejected.as_ref()?;
        let count = thousands(self.rejected);
        Some(format!(
            "{count} pages and days were rejected {first}: for old days, nodes need a longer --accept-late and --keep-days"
        ))
    }
}

fn page_days(export: &Export, site: &str, days: &Range<Date>) -> PageDays {
    let spelling = Spelling::of(site, std::iter::empty());
    let mut pages = PageDays::new();
    for row in &export.rows {
        let Some(day) = row.day.filter(|day| days.contains(day)) else { continue };
        // The cluster rejects an invalid address, and the outcome then names it.
        let url = spelling.url(&row.page).unwrap_or_else(|| row.page.clone());
        let (views, visitors) = pages.entry((day, url)).or_default();
        *views += row.views;
        *visitors += row.visitors.unwrap_or(0);
    }
    pages
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_page_has_one_event_per_day_before_the_end() {
        let export = "date,page,views,visitors\n2024-05-02,/a,1,1\n2024-05-01,/a,3,2\n2024-05-01,/a,4,\n2024-05-03,/a,9,9\n";
        let days = Date::constant(2024, 5, 1)..Date::constant(2024, 5, 3);
        let pages = page_days(&Export::read(export.as_bytes()).unwrap(), "example.com", &days);
        assert_eq!(Vec::from_iter(pages.into_values()), [(7, 2), (1, 1)]);
    }

    #[tokio::test]
    async fn an_event_lies_at_noon_and_a_rejected_one_is_named() {
        let day = Date::constant(2024, 5, 1);
        let import = Import {
            range: (day, day),
            kind: import_kind(1),
            id_prefix: import_kind(1),
            views: 9,
            later_rows: 0,
            is_corrected: false,
            site: "example.com".to_owned(),
            product: "CSV",
            timezone: TimeZone::get("Asia/Tokyo").unwrap(),
            new: vec![((day, "/a".to_owned()), (4, 0)), ((day, "/b".to_owned()), (5, 1))],
            known: 0,
        };
        let first = json!({
            "site": "example.com", "url": "/a", "kind": "imported", "id": "imported 2024-05-01 /a", "time": "2024-05-01T03:00:00Z",
            "values": { "imported_views": 4, "imported_visitors": 0 }, "properties": { "product": "CSV" },
        });
        let post = |body: String| {
            assert_eq!(serde_json::from_str::<Value>(&body).unwrap()[0], first);
            async { Ok::<_, ()>(json!({ "rejected": [{ "index": 1, "reason": "too_late" }] })) }
        };
        let outcome = import.store(post).await.unwrap();
        assert_eq!((outcome.stored, outcome.views, outcome.rejected), (1, 4, 1));
        assert!(outcome.rejection().unwrap().contains(r#"(too_late), first "/b" on 2024-05-01"#));
    }
}
