//! Compares rows with rows, and facts with facts.

use super::report::{ComparedPart, Difference, DifferenceKind, VerifyReport};
use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use tidemark_model::data::frames::frame::SiteFacts;
use tidemark_model::data::frames::measure::MeasureColumn;
use tidemark_model::data::frames::measure::distribution::Distribution;
use tidemark_model::data::frames::measure::unique::Unique;
use tidemark_model::data::frames::rows::SegmentRows;
use tidemark_model::data::time::{BucketStart, EventTime};

/// Two sets of rows with one schema. Their keys are unique and ascend.
pub(super) struct RowComparison<'a> {
    pub(super) at: ComparedPart,
    pub(super) stored: &'a SegmentRows,
    pub(super) recomputed: &'a SegmentRows,
    /// Only sites to compare; all sites if not set.
    pub(super) sites: Option<&'a BTreeSet<String>>,
}

impl RowComparison<'_> {
    /// Compares every row and every value.
    pub(super) fn compare(&self, report: &mut VerifyReport) {
        let keys = KeyOrder::new(self.stored, self.recomputed);
        let mut stored = 0;
        let mut recomputed = 0;
        loop {
            let order = match (stored < self.stored.len(), recomputed < self.recomputed.len()) {
                (false, false) => return,
                (true, false) => Ordering::Less,
                (false, true) => Ordering::Greater,
                (true, true) => keys.compare(stored, recomputed),
            };
            match order {
                Ordering::Less => self.one_sided(self.stored, stored, ("a row", "none"), report),
                Ordering::Greater => self.one_sided(self.recomputed, recomputed, ("none", "a row"), report),
                Ordering::Equal => self.cells(stored, recomputed, report),
            }
            stored += usize::from(order.is_le());
            recomputed += usize::from(order.is_ge());
        }
    }

    fn is_asked(&self, rows: &SegmentRows, row: usize) -> bool {
        self.sites.is_none_or(|sites| sites.contains(&rows.sites[rows.site[row] as usize]))
    }

    fn one_sided(&self, rows: &SegmentRows, row: usize, texts: (&str, &str), report: &mut VerifyReport) {
        if self.is_asked(rows, row) {
            report.rows += 1;
            report.add(self.difference(
                rows,
                row,
                DifferenceKind::Row,
                texts.0.to_owned(),
                texts.1.to_owned(),
            ));
        }
    }

    fn cells(&self, stored: usize, recomputed: usize, report: &mut VerifyReport) {
        if !self.is_asked(self.stored, stored) {
            return;
        }
        report.rows += 1;
        let columns = self.stored.measures.iter().zip(&self.recomputed.measures);
        for ((mine, theirs), measure) in columns.zip(self.stored.schema.measures()) {
            report.cells += 1;
            let cells = [Cell::new(mine, stored), Cell::new(theirs, recomputed)];
            // Equal sketches may have got their values in another order.
            if cells[0] != cells[1] && cells[0].to_bytes() != cells[1].to_bytes() {
                let differs = DifferenceKind::Measure(measure.name.clone());
                let [mine, theirs] = cells.map(Cell::to_text);
                report.add(self.difference(self.stored, stored, differs, mine, theirs));
            }
        }
    }

    fn difference(
        &self,
        rows: &SegmentRows,
        row: usize,
        differs: DifferenceKind,
        stored: String,
        recomputed: String,
    ) -> Difference {
        let names = rows.schema.dimensions().iter().zip(dimensions(rows, row));
        let set = names.filter(|(_, value)| !value.is_empty());
        Difference {
            at: self.at,
            site: rows.sites[rows.site[row] as usize].clone(),
            url: rows.urls[rows.url[row] as usize].clone(),
            dimensions: set.map(|(name, value)| (name.clone(), value.to_owned())).collect(),
            differs,
            stored,
            recomputed,
        }
    }
}

fn dimensions(rows: &SegmentRows, row: usize) -> impl Iterator<Item = &str> {
    rows.dimensions.iter().zip(&rows.values).map(move |(ids, values)| values[ids[row] as usize].as_str())
}

/// Order of the rows of two sets. It compares each text once, and not once for each row.
struct KeyOrder<'a> {
    site: ColumnOrder<'a>,
    url: ColumnOrder<'a>,
    buckets: [&'a [BucketStart]; 2],
    dimensions: Vec<ColumnOrder<'a>>,
}

impl<'a> KeyOrder<'a> {
    fn new(a: &'a SegmentRows, b: &'a SegmentRows) -> Self {
        let dimensions = (0..a.dimensions.len()).map(|at| {
            ColumnOrder::new([&a.dimensions[at], &b.dimensions[at]], [&a.values[at], &b.values[at]])
        });
        Self {
            site: ColumnOrder::new([&a.site, &b.site], [&a.sites, &b.sites]),
            url: ColumnOrder::new([&a.url, &b.url], [&a.urls, &b.urls]),
            buckets: [&a.bucket, &b.bucket],
            dimensions: dimensions.collect(),
        }
    }

    fn compare(&self, a: usize, b: usize) -> Ordering {
        let mut dimensions = self.dimensions.iter().map(|column| column.compare(a, b));
        (self.site.compare(a, b))
            .then_with(|| self.url.compare(a, b))
            .then_with(|| self.buckets[0][a].cmp(&self.buckets[1][b]))
            .then_with(|| dimensions.find(|order| order.is_ne()).unwrap_or(Ordering::Equal))
    }
}

/// One column of texts in two sets of rows.
struct ColumnOrder<'a> {
    ids: [&'a [u32]; 2],
    /// By id: the position among the texts of both sets.
    ranks: [Vec<u32>; 2],
}

impl<'a> ColumnOrder<'a> {
    /// The texts of each set ascend.
    fn new(ids: [&'a [u32]; 2], texts: [&[String]; 2]) -> Self {
        let mut ranks = [Vec::new(), Vec::new()];
        for rank in 0.. {
            let order = match [0, 1].map(|set| texts[set].get(ranks[set].len())) {
                [None, None] => break,
                [Some(_), None] => Ordering::Less,
                [None, Some(_)] => Ordering::Greater,
                [Some(a), Some(b)] => a.cmp(b),
            };
            ranks[0].extend(order.is_le().then_some(rank));
            ranks[1].extend(order.is_ge().then_some(rank));
        }
        Self { ids, ranks }
    }

    fn compare(&self, a: usize, b: usize) -> Ordering {
        self.ranks[0][self.ids[0][a] as usize].cmp(&self.ranks[1][self.ids[1][b] as usize])
    }
}

/// Value of a measure in a row.
#[derive(Clone, Copy, PartialEq)]
enum Cell<'a> {
    Integer(u64),
    Unique(&'a Unique),
    Distribution(&'a Distribution),
}

impl<'a> Cell<'a> {
    fn new(column: &'a MeasureColumn, row: usize) -> Self {
        match column {
            MeasureColumn::Integers(values) => Self::Integer(values.get(row).copied().unwrap_or_default()),
            MeasureColumn::Uniques(values) => Self::Unique(values.get(row).unwrap_or(&Unique::Empty)),
            MeasureColumn::Distributions(values) => {
                Self::Distribution(values.get(row).unwrap_or(&Distribution::Empty))
            }
            MeasureColumn::Moments(..) => unreachable!("no file stores moments"),
        }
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

    fn to_text(self) -> String {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn columns_with_other_texts_compare_like_their_texts() {
        let texts = [["", "b", "c", "e"], ["", "a", "c", "d"]].map(|texts| texts.map(str::to_owned));
        let ids = [3, 0, 2, 1];
        let order = ColumnOrder::new([&ids, &ids], [&texts[0], &texts[1]]);
        for (a, &a_id) in ids.iter().enumerate() {
            for (b, &b_id) in ids.iter().enumerate() {
                assert_eq!(order.compare(a, b), texts[0][a_id as usize].cmp(&texts[1][b_id as usize]));
            }
        }
    }
}
