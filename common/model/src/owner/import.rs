//! Records of imports: days that another product has counted.
//!
//! The rows of an import are events of a kind of their own. Its record decides if they count, so it is stored, replaced and undone as a whole.
//!
//! Invariants:
//! * The events of an import count only while its record is [stored](v1::ImportState::Stored).
//! * A stored import hides the earlier ones on its days. So a day counts once, whichever imports are undone.
//! * An event has the date of its row in UTC and in the site's time zone.

use super::{Content, only_site};
use crate::data::calendar::Timezone;
use crate::data::schema::KIND_FIELD;
use crate::data::time::EventTime;
use std::time::Duration;
use tidemark_proto::v1::{self, ImportState};

/// Kind of the events of a site's first import. Later ones have a number after it, like `imported-2`.
pub const IMPORTED: &str = "imported";

/// Measure with the views of imports. `views` never includes them.
pub const IMPORTED_VIEWS: &str = "imported_views";

const DAY_MS: i64 = 86_400_000;

/// Returns the kind of the events of a site's import, counted from 1.
pub fn import_kind(number: u32) -> String {
    if number == 1 { IMPORTED.to_owned() } else { format!("{IMPORTED}-{number}") }
}

/// Returns the number of the import whose events have this kind.
pub fn import_number(kind: &str) -> Option<u32> {
    if kind == IMPORTED { Some(1) } else { kind.strip_prefix(IMPORTED)?.strip_prefix('-')?.parse().ok() }
}

/// Returns the time of imported events after midnight in UTC.
///
/// At 10:30, all zones from Hawaii to New Zealand have the same date, so the site can change between them. A few islands need another time.
pub fn time_of_day(timezone: &Timezone, first_day: EventTime, last_day: EventTime) -> Duration {
    let [usual, west, east] = [630, 720, 540].map(Duration::from_mins);
    let fits = |time: &Duration| keeps_dates(timezone, first_day.plus(*time), last_day.plus(*time));
    [usual, west, east].into_iter().find(fits).unwrap_or(usual)
}

/// Returns true if events that are a day apart have the same dates in a zone as in UTC.
fn keeps_dates(timezone: &Timezone, first: EventTime, last: EventTime) -> bool {
    let mut times = (first.as_unix_ms()..=last.as_unix_ms()).step_by(DAY_MS as usize);
    times.all(|ms| timezone.date(EventTime::from_unix_ms(ms)) == ms.div_euclid(DAY_MS))
}

/// Returns the imports of a site, oldest first.
pub fn imports<'a>(version: &'a v1::OwnerSettings, site: &str) -> impl Iterator<Item = &'a v1::Import> {
    version.records.iter().filter_map(move |record| match &record.content {
        Some(Content::Import(import)) if only_site(record) == site => Some(import),
        _ => None,
    })
}

/// Returns the events that the record of an import hides: its own, or those that it replaces.
pub(super) fn hidden_events(site: &str, import: &v1::Import) -> Option<v1::HiddenEvents> {
    let numbers = if import.state() == ImportState::Stored { &import.replaces[..] } else { &[import.number] };
    let kinds = Vec::from_iter(numbers.iter().copied().map(import_kind));
    (!kinds.is_empty()).then(|| v1::HiddenEvents {
        site: site.to_owned(),
        from_ms: import.from_ms,
        to_ms: import.to_ms,
        filters: vec![v1::Filter { dimension: KIND_FIELD.to_owned(), r#in: kinds, ..v1::Filter::default() }],
        amount: None,
    })
}

/// Returns the id of the record of an import.
pub fn record_id(site: &str, number: u32) -> String {
    format!("import:{site}:{number}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_zone_has_a_time_of_day_that_keeps_the_dates() {
        let [first, last] = [20_000, 20_400].map(|days| EventTime::from_unix_ms(days * DAY_MS));
        for name in ["Pacific/Kiritimati", "Pacific/Chatham", "Pacific/Pago_Pago", "Etc/GMT+12", "Asia/Tokyo"]
        {
            let timezone = name.parse().unwrap();
            let time = time_of_day(&timezone, first, last);
            assert!(keeps_dates(&timezone, first.plus(time), last.plus(time)), "{name}");
        }
    }
}
