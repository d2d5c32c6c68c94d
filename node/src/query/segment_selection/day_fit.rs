//! Fit of daily rows to the time steps of a query.

use std::collections::{BTreeMap, BTreeSet};
use tidemark_history::catalog::{DayDivision, ZoneDivision};
use tidemark_model::data::calendar::Timezone;
use tidemark_model::data::time::{BucketStart, EventTime, Granularity};
use tidemark_model::data::web::canonical::listed_sites;
use tidemark_model::query::scan::ranges_of;
use tidemark_model::query::{Field, Predicate, Query, SiteSelection};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DayFit {
    /// Each row is within one step.
    Exact,
    /// The query has days of another time zone than the rows.
    OtherZone,
    /// The query needs a part of a day.
    None,
}

/// Returns the rows of the queried sites.
fn zones<'a>(query: &Query, rows: &'a DayDivision) -> Vec<&'a ZoneDivision> {
    let named = query.filters.iter().find_map(|filter| match &filter.predicate {
        Predicate::In(sites) if filter.field == Field::Site => Some(sites),
        _ => None,
    });
    match (&query.site, named) {
        (SiteSelection::One(sites) | SiteSelection::Several(sites), _) => {
            listed_sites(sites).map(|site| rows.of_site(site)).collect()
        }
        (SiteSelection::All, Some(sites)) => sites.iter().map(|site| rows.of_site(site)).collect(),
        (SiteSelection::All, None) => rows.all().collect(),
    }
}

pub(super) fn day_fit(query: &Query, rows: &DayDivision) -> DayFit {
    if matches!(query.granularity, Granularity::FiveMinutes | Granularity::Hour) {
        return DayFit::None;
    }
    let limits: Vec<EventTime> = ranges_of(query).flat_map(|(from, to)| [from, to]).collect();
    let zones = zones(query, rows);
    let spans = || zones.iter().flat_map(|zone| &zone.spans);
    let is_inside = |limit: EventTime| spans().any(|(start, end)| start.time() < limit && limit < *end);
    let inside: Vec<EventTime> = limits.into_iter().filter(|limit| is_inside(*limit)).collect();
    if inside.iter().any(|limit| !query.calendar.is_midnight(*limit)) {
        return DayFit::None;
    }
    // Steps ascend with time, so a row is within a step if its first and last bucket are.
    let is_within_step =
        |start: BucketStart, end: EventTime| query.steps_of(start) == query.steps_of(last_bucket(end));
    if inside.is_empty() && spans().all(|(start, end)| is_within_step(*start, *end)) {
        DayFit::Exact
    } else {
        DayFit::OtherZone
    }
}

fn last_bucket(end: EventTime) -> BucketStart {
    BucketStart::containing(EventTime::from_unix_ms(end.as_unix_ms() - 1))
}

/// Dates of a UTC day's rows that follow another time zone than the query.
///
/// Such rows cannot be divided, and the rows of a stored day can be in two UTC days. So each counts on its date, as if this was a day of the
/// query.
#[derive(Debug)]
pub(crate) struct OtherDays {
    rows: DayDivision,
    /// By time zone: a bucket at noon of each row's date, by the first bucket of the row.
    noons: BTreeMap<String, BTreeMap<BucketStart, BucketStart>>,
}

impl OtherDays {
    /// Returns `None` if all rows are in days of the query. Rows never cross the end of a UTC day, so this includes all queries in UTC.
    pub(super) fn of(query: &Query, rows: DayDivision) -> Option<Self> {
        let calendar = &query.calendar;
        if calendar.is_utc() {
            return None;
        }
        let day_of = |bucket| calendar.step_start(Granularity::Day, bucket);
        let zones: BTreeMap<&str, &ZoneDivision> =
            zones(query, &rows).into_iter().map(|zone| (zone.timezone.as_str(), zone)).collect();
        let mut noons = BTreeMap::new();
        for (name, zone) in zones {
            if name == calendar.timezone.name() {
                continue;
            }
            let Ok(timezone) = zone.timezone.parse::<Timezone>() else { continue };
            let of_zone: BTreeMap<BucketStart, BucketStart> = zone
                .spans
                .iter()
                .map(|(start, _)| (*start, calendar.noon_of_date(&timezone, *start)))
                .collect();
            let fits = |(start, end): &(BucketStart, EventTime)| {
                let day = day_of(*start);
                day == day_of(last_bucket(*end)) && day == day_of(of_zone[start])
            };
            if !zone.spans.iter().all(fits) {
                noons.insert(zone.timezone.clone(), of_zone);
            }
        }
        (!noons.is_empty()).then_some(Self { rows, noons })
    }

    pub(super) fn timezones(&self) -> impl Iterator<Item = &String> {
        self.noons.keys()
    }

    /// Returns the times at which rows count.
    pub(super) fn noons(&self) -> BTreeSet<EventTime> {
        self.noons.values().flat_map(|of_zone| of_zone.values()).map(|noon| noon.time()).collect()
    }

    /// Returns the bucket in which a site's row with this first bucket counts.
    pub(super) fn start_of(&self, site: &str, start: BucketStart) -> BucketStart {
        let of_zone = self.noons.get(&self.rows.of_site(site).timezone);
        of_zone.and_then(|noons| noons.get(&start)).copied().unwrap_or(start)
    }
}
