//! Division of a UTC day into the rows of its sites.
//!
//! Days are stored by UTC day. If local midnight of a site is inside of a UTC day, the site has separate rows before and after it. So the
//! rows of a local day are whole rows of two UTC days, and each UTC day still has each of its events in exactly one row.
//!
//! Invariants:
//! * A division covers each bucket of the UTC day once, whatever the time zones are.
//! * The record of a day has the division of its rows, so a later change of settings does not affect their meaning.

use crate::day::DayStart;
use crate::format::cold::Span;
use std::collections::{BTreeMap, BTreeSet};
use tidemark_model::data::calendar::{ALL_SITES, Calendar, SiteCalendars, WeekStart};
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_model::data::web::canonical::site_spellings;
use tidemark_proto::v1;

/// Name of the time zone of sites without another one.
const UTC: &str = "UTC";

/// Rows of a UTC day in one time zone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ZoneDivision {
    /// IANA name of the time zone.
    pub timezone: String,
    /// First bucket and end of each row, ascending.
    pub spans: Vec<(BucketStart, EventTime)>,
}

impl ZoneDivision {
    fn new(day: DayStart, timezone: &str, midnights: &[BucketStart]) -> Self {
        let starts: Vec<BucketStart> =
            std::iter::once(BucketStart::containing(day.time())).chain(midnights.iter().copied()).collect();
        let ends = starts[1..].iter().map(|start| start.time()).chain([day.end()]);
        Self { timezone: timezone.to_owned(), spans: starts.iter().copied().zip(ends).collect() }
    }

    /// Returns the first bucket of the row that contains `bucket`.
    fn start_of(&self, bucket: BucketStart) -> BucketStart {
        let after = self.spans.partition_point(|(start, _)| *start <= bucket);
        self.spans[after.saturating_sub(1)].0
    }
}

/// Division of a UTC day into rows, by site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DayDivision {
    day: DayStart,
    /// Rows of sites that are not named.
    others: ZoneDivision,
    sites: BTreeMap<String, ZoneDivision>,
}

impl DayDivision {
    /// Divides a day by the present time zones of sites.
    pub fn new(day: DayStart, calendars: &SiteCalendars) -> Self {
        let mut rows = Self { day, others: ZoneDivision::new(day, UTC, &[]), sites: BTreeMap::new() };
        for (site, timezone) in calendars.timezones() {
            let calendar = Calendar { timezone: timezone.clone(), week_start: WeekStart::default() };
            let midnights = calendar.midnights(BucketStart::containing(day.time()), day.end());
            rows.insert(site, ZoneDivision::new(day, timezone.name(), &midnights));
        }
        rows
    }

    /// Returns the division of a replaced day. Rows of a day without an entry cover the whole UTC day.
    pub(super) fn decode(day: DayStart, entries: &[v1::LocalMidnights]) -> Self {
        let mut rows = Self { day, others: ZoneDivision::new(day, UTC, &[]), sites: BTreeMap::new() };
        for entry in entries {
            let midnights =
                entry.bucket_start_s.iter().filter_map(|&start| BucketStart::from_unix_seconds(start));
            let of_zone = ZoneDivision::new(day, &entry.timezone, &midnights.collect::<Vec<_>>());
            for site in &entry.sites {
                rows.insert(site, of_zone.clone());
            }
        }
        rows
    }

    fn insert(&mut self, site: &str, rows: ZoneDivision) {
        match site {
            ALL_SITES => self.others = rows,
            site => _ = self.sites.insert(site.to_owned(), rows),
        }
    }

    /// Encodes the division for the record of the day.
    pub(super) fn encode(&self) -> Vec<v1::LocalMidnights> {
        let others = (self.others.timezone != UTC).then_some((ALL_SITES, &self.others));
        let sites = self.sites.iter().map(|(site, rows)| (site.as_str(), rows));
        let mut entries: Vec<v1::LocalMidnights> = Vec::new();
        for (site, rows) in others.into_iter().chain(sites.filter(|(_, rows)| **rows != self.others)) {
            let bucket_start_s: Vec<u32> =
                rows.spans[1..].iter().map(|(start, _)| start.as_unix_seconds()).collect();
            let same = entries.iter_mut().find(|entry| entry.timezone == rows.timezone);
            match same.filter(|entry| entry.bucket_start_s == bucket_start_s) {
                Some(entry) => entry.sites.push(site.to_owned()),
                None => entries.push(v1::LocalMidnights {
                    timezone: rows.timezone.clone(),
                    bucket_start_s,
                    sites: vec![site.to_owned()],
                }),
            }
        }
        entries
    }

    /// Returns the same division, with the rows that `other` has for this site.
    pub(crate) fn with_site_of(mut self, site: &str, other: &Self) -> Self {
        self.sites.insert(site.to_owned(), other.of_site(site).clone());
        self
    }

    /// Returns the rows of a site. A record may name another spelling.
    pub fn of_site(&self, site: &str) -> &ZoneDivision {
        let other_spelling = || site_spellings(site).iter().find_map(|spelling| self.sites.get(spelling));
        if self.sites.is_empty() {
            return &self.others;
        }
        self.sites.get(site).or_else(other_spelling).unwrap_or(&self.others)
    }

    /// Returns the different rows of all sites.
    pub fn all(&self) -> impl Iterator<Item = &ZoneDivision> {
        std::iter::once(&self.others).chain(self.sites.values().filter(|rows| **rows != self.others))
    }

    /// Returns the first bucket of the row that counts a site's events of `bucket`.
    pub(crate) fn start_of(&self, site: &str, bucket: BucketStart) -> BucketStart {
        self.of_site(site).start_of(bucket)
    }

    /// Returns parts of the day that no row of any site divides.
    pub(crate) fn spans(&self) -> Vec<Span> {
        let starts: BTreeSet<BucketStart> =
            self.all().flat_map(|rows| &rows.spans).map(|(start, _)| *start).collect();
        let ends = starts.iter().skip(1).map(|start| start.time()).chain([self.day.end()]);
        starts.iter().zip(ends).map(|(&start, end)| Span::until(start, end)).collect()
    }

    /// Returns the first bucket of the UTC day.
    pub(crate) fn first(&self) -> BucketStart {
        BucketStart::containing(self.day.time())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const ZONES: [&str; 8] = [
        "UTC",
        "America/New_York",
        "Europe/London",
        "Asia/Kathmandu",
        "Asia/Tokyo",
        "Pacific/Auckland",
        "Pacific/Marquesas",
        "Australia/Lord_Howe",
    ];

    fn calendars(zones: &[(&str, usize)]) -> SiteCalendars {
        let zone = |&(site, zone): &(&str, usize)| (site.to_owned(), ZONES[zone].parse().unwrap());
        SiteCalendars::new(zones.iter().map(zone), [])
    }

    proptest! {
        #[test]
        fn each_bucket_is_in_one_row_and_the_record_keeps_the_division(
            day in 14_000..22_000_u32,
            zones in (0..8_usize, 0..8_usize, 0..8_usize),
        ) {
            let day = DayStart::from_unix_seconds(day * 86_400).unwrap();
            let calendars = calendars(&[("a", zones.0), ("b", zones.1), (ALL_SITES, zones.2)]);
            let rows = DayDivision::new(day, &calendars);
            let decoded = DayDivision::decode(day, &rows.encode());
            for site in ["a", "b", "c"] {
                prop_assert_eq!(decoded.of_site(site), rows.of_site(site));
                let spans = &rows.of_site(site).spans;
                prop_assert!(spans.windows(2).all(|pair| pair[0].1 == pair[1].0.time()));
                prop_assert_eq!((spans[0].0.time(), spans[spans.len() - 1].1), (day.time(), day.end()));
                let calendar = calendars.of(site);
                let date = |bucket| calendar.step_start(tidemark_model::data::time::Granularity::Day, bucket);
                for bucket in day.buckets() {
                    let start = rows.start_of(site, bucket);
                    prop_assert!(start <= bucket);
                    // All buckets of a row are in one local day.
                    prop_assert_eq!(date(start), date(bucket));
                }
            }
        }
    }
}
