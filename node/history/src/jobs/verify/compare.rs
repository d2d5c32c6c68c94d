//! Compares the values of measures, and facts.

use super::report::{ComparedPart, Difference, DifferenceKind, VerifyReport};
use std::collections::{BTreeMap, BTreeSet};
use tidemark_model::data::frames::frame::SiteFacts;
use tidemark_model::data::frames::measure::MeasureColumn;
use tidemark_model::data::frames::measure::distribution::Distribution;
use tidemark_model::data::frames::measure::unique::Unique;
use tidemark_model::data::time::{BucketStart, EventTime};

/// Value of a measure in a row.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Cell<'a> {
    Integer(u64),
    Unique(&'a Unique),
    Distribution(&'a Distribution),
}

impl<'a> Cell<'a> {
    pub(super) fn new(column: &'a MeasureColumn, row: usize) -> Self {
        match column {
            MeasureColumn::Integers(values) => Self::Integer(values.get(row).copied().unwrap_or_default()),
            MeasureColumn::Uniques(values) => Self::Unique(values.get(row).unwrap_or(&Unique::Empty)),
            MeasureColumn::Distributions(values) => {
                Self::Distribution(values.get(row).unwrap_or(&Distribution::Empty))
            }
            MeasureColumn::Moments(..) => unreachable!("no file stores moments"),
        }
    }

    /// Equal sketches may have got their values in another order.
    #[inline]
    pub(super) fn differs_from(self, other: Self) -> bool {
        self != other && self.to_bytes() != other.to_bytes()
    }

    fn to_bytes(self) -> Vec<u8> {
        let mut bytes = Vec::new();
        match self {
            Self::Integer(value) => bytes.extend(value.to_le_bytes()),
            Self::Unique(value) => value.encode(&mut bytes),
            Self::Distribution(value) => value.encode(&mut bytes),
        }
        bytes
    }

    pub(super) fn to_text(self) -> String {
        let sketch = xxhash_rust::xxh3::xxh3_64(&self.to_bytes());
        match self {
            Self::Integer(value) => value.to_string(),
            Self::Unique(value) => format!("{} distinct (sketch {sketch:016x})", value.count()),
            Self::Distribution(value) => {
                format!("{} values, sum {} (sketch {sketch:016x})", value.count(), value.sum())
            }
        }
    }
}

pub(super) type FactsBySite = BTreeMap<String, SiteFacts>;

/// Adds facts to those of a site's day.
pub(super) fn add_day_facts<'a>(
    by_site: &mut FactsBySite,
    site: &str,
    facts: impl IntoIterator<Item = &'a SiteFacts>,
) {
    let all = by_site.entry(site.to_owned()).or_default();
    for more in facts {
        all.merge(more);
    }
    // After `forget`, a cold table may know only the bucket of its newest event.
    all.newest_event_ms = all
        .newest_event_ms
        .map(|time| BucketStart::containing(EventTime::from_unix_ms(time)).time().as_unix_ms());
}

/// Compares facts. Ignores the number of duplicate events unless `duplicates` is set, because raw events do not contain it.
pub(super) fn compare_facts(
    at: ComparedPart,
    stored: &FactsBySite,
    recomputed: &FactsBySite,
    duplicates: bool,
    report: &mut VerifyReport,
) {
    let nothing = SiteFacts::default();
    let plain = |facts: Option<&SiteFacts>| {
        let facts = facts.unwrap_or(&nothing).clone();
        let duplicate = if duplicates { facts.duplicate } else { 0 };
        SiteFacts { duplicate, ..facts }
    };
    let sites: BTreeSet<&String> = stored.keys().chain(recomputed.keys()).collect();
    for site in sites {
        let mine = plain(stored.get(site));
        let theirs = plain(recomputed.get(site));
        if mine != theirs {
            report.add(Difference::of(at, DifferenceKind::Facts, text(&mine), text(&theirs)).on(site));
        }
    }
}

fn text(facts: &SiteFacts) -> String {
    let newest = facts.newest_event_ms.map_or("none".to_owned(), |newest| newest.to_string());
    let SiteFacts { counted, late, duplicate, .. } = facts;
    let rejected: Vec<String> =
        facts.rejected.iter().map(|(reason, events)| format!("{}={events}", reason.name())).collect();
    let rejected = if rejected.is_empty() { "none".to_owned() } else { rejected.join(",") };
    format!("counted {counted}, late {late}, newest {newest}, rejected {rejected}, repeated {duplicate}")
}
