//! Recounts raw events, and compares the result with stored rows.
//!
//! The two sides have their rows in different orders, and their texts under different ids. Sorting them would compare every dimension. So each text
//! is hashed once, and the hashes of a page and its dimensions together name a row. If two rows get the same name, they are compared as one.

use super::compare::{Cell, FactsBySite};
use super::report::{ComparedPart, Difference, DifferenceKind, VerifyReport};
use crate::format::table::CheckedFlush;
use foldhash::fast::RandomState;
use std::collections::{BTreeSet, HashMap};
use std::sync::Arc;
use tidemark_model::data::blocks::checksum::dimension_cell;
use tidemark_model::data::blocks::event_table::MoreObject;
use tidemark_model::data::blocks::sharding::page_hash;
use tidemark_model::data::events::event::{MAX_DIMENSION_BYTES, is_sealed_late};
use tidemark_model::data::frames::dictionary::{Dictionary, hash_text, mix};
use tidemark_model::data::frames::frame::SiteFacts;
use tidemark_model::data::frames::measure::{MeasureColumn, NO_ROW};
use tidemark_model::data::frames::rows::{MeasuredEvents, SegmentRows};
use tidemark_model::data::schema::Schema;
use tidemark_model::data::time::{BucketStart, EventTime};

/// Comparison of a bucket under a schema that all stored rows of its sites have.
pub(super) struct RowComparison<'a> {
    pub(super) bucket: BucketStart,
    pub(super) schema: &'a Arc<Schema>,
    pub(super) stored: &'a [&'a SegmentRows],
    pub(super) raw: &'a [CheckedFlush],
    /// Only sites to compare; all sites if not set.
    pub(super) sites: Option<&'a BTreeSet<String>>,
}

/// First row or event with a key.
#[derive(Clone, Copy)]
struct Place {
    /// Position among the stored rows or the flushes.
    source: u32,
    at: u32,
}

/// Distinct keys of both sides. Each has a row in the comparison.
#[derive(Default)]
struct Keys {
    rows: HashMap<u64, u32, RandomState>,
    /// By row.
    stored: Vec<Option<Place>>,
    raw: Vec<Option<Place>>,
}

impl Keys {
    fn row(&mut self, key: u64) -> u32 {
        *self.rows.entry(key).or_insert_with(|| {
            self.stored.push(None);
            self.raw.push(None);
            self.raw.len() as u32 - 1
        })
    }
}

impl RowComparison<'_> {
    /// Compares every row and every value.
    pub(super) fn compare(&self, report: &mut VerifyReport) {
        let mut keys = Keys::default();
        let stored_rows = self.place_stored(&mut keys);
        let raw_rows = self.place_raw(&mut keys);
        report.rows += keys.raw.len() as u64;
        let mut common = Vec::new();
        for (row, places) in keys.stored.iter().zip(&keys.raw).enumerate() {
            match places {
                (&Some(place), Some(_)) => common.push((row, place)),
                (&Some(place), None) => {
                    report.add(self.stored_difference(place, DifferenceKind::Row, ["a row", "none"]))
                }
                (None, &Some(place)) => report.add(self.missing_row(place)),
                (None, None) => unreachable!("a key comes from a row or an event"),
            }
        }

        let events = self.measured_events();
        for measure in self.schema.measures() {
            let recounted = events.column(measure, &raw_rows, keys.raw.len());
            let mut stored = MeasureColumn::new(&measure.aggregate);
            stored.resize(keys.raw.len());
            for (source, rows) in self.stored.iter().zip(&stored_rows) {
                if let Some(at) = source.schema.measures().iter().position(|other| other == measure) {
                    stored.merge_rows(&source.measures[at], rows);
                }
            }
            report.cells += common.len() as u64;
            if let (MeasureColumn::Integers(stored), MeasureColumn::Integers(recounted)) =
                (&stored, &recounted)
                && stored == recounted
            {
                continue;
            }
            for &(row, place) in &common {
                let cells = [Cell::new(&stored, row), Cell::new(&recounted, row)];
                if cells[0].differs_from(cells[1]) {
                    let kind = DifferenceKind::Measure(measure.name.clone());
                    report.add(self.stored_difference(place, kind, cells.map(Cell::to_text)));
                }
            }
        }
    }

    pub(super) fn includes(&self, site: &str) -> bool {
        self.sites.is_none_or(|sites| sites.contains(site))
    }

    /// Returns the row in the comparison for each stored row.
    fn place_stored(&self, keys: &mut Keys) -> Vec<Vec<u32>> {
        keys.rows.reserve(self.stored.iter().map(|rows| rows.len()).sum());
        let mut placed = Vec::new();
        for (source, stored) in (0..).zip(self.stored) {
            let mut rows = vec![NO_ROW; stored.len()];
            for (at, key) in (0..).zip(self.stored_keys(stored)) {
                if self.includes(&stored.sites[stored.site[at as usize] as usize]) {
                    let row = keys.row(key);
                    keys.stored[row as usize].get_or_insert(Place { source, at });
                    rows[at as usize] = row;
                }
            }
            placed.push(rows);
        }
        placed
    }

    /// Returns the row in the comparison for each event of all flushes.
    fn place_raw(&self, keys: &mut Keys) -> Vec<u32> {
        let mut rows = Vec::new();
        for (source, flush) in (0..).zip(self.raw) {
            let table = &flush.table;
            for (at, key) in self.raw_keys(flush).into_iter().enumerate() {
                if !self.includes(&table.texts[table.site[at] as usize]) {
                    rows.push(NO_ROW);
                    continue;
                }
                let row = keys.row(key);
                keys.raw[row as usize].get_or_insert(Place { source, at: at as u32 });
                rows.push(row);
            }
        }
        rows
    }

    fn stored_keys(&self, rows: &SegmentRows) -> Vec<u64> {
        let mut keys = Vec::with_capacity(rows.len());
        let mut page = (None, 0);
        for ((&site, &url), &bucket) in rows.site.iter().zip(&rows.url).zip(&rows.bucket) {
            if page.0 != Some((site, url)) {
                page = (Some((site, url)), page_hash(&rows.sites[site as usize], &rows.urls[url as usize]));
            }
            keys.push(page_key(page.1, bucket));
        }
        for name in self.schema.dimensions() {
            let Some(at) = rows.schema.dimension_index(name).filter(|&at| rows.values[at].len() > 1) else {
                continue;
            };
            let cell = dimension_cell(name);
            let cells = Vec::from_iter(rows.values[at].iter().map(|value| cell(hash_text(value))));
            add_cells(&mut keys, rows.dimensions[at].iter().map(|&value| cells[value as usize]));
        }
        keys
    }

    fn raw_keys(&self, flush: &CheckedFlush) -> Vec<u64> {
        let table = &flush.table;
        let buckets =
            table.time_ms.iter().map(|&time| BucketStart::containing(EventTime::from_unix_ms(time)));
        let mut keys = Vec::from_iter(
            flush.hashes.pages.iter().zip(buckets).map(|(&page, bucket)| page_key(page, bucket)),
        );
        for name in self.schema.dimensions() {
            let cell = dimension_cell(name);
            let Some(at) = flush.schema.dimension_index(name) else {
                let cells = read_more(flush, |more| {
                    cell(hash_text(counted(&more.dimension(name).unwrap_or_default())))
                });
                add_cells(&mut keys, cells.into_iter());
                continue;
            };
            let texts = &table.dimensions[at];
            add_cells(&mut keys, texts.iter().map(|&text| cell(flush.hashes.counted_texts[text as usize])));
        }
        keys
    }

    /// Returns the inputs of measures, for the events of all flushes.
    fn measured_events(&self) -> MeasuredEvents {
        let mut kinds = Dictionary::default();
        let mut kind_ids = Vec::new();
        let mut visitors = Vec::new();
        for flush in self.raw {
            let table = &flush.table;
            for &kind in &table.kind {
                kind_ids.push(
                    kinds.intern_hashed(
                        &table.texts[kind as usize],
                        flush.hashes.counted_texts[kind as usize],
                    ),
                );
            }
            visitors.extend_from_slice(&table.visitor);
        }
        let mut events = MeasuredEvents::new(Arc::clone(self.schema), kinds, &kind_ids);
        events.set_visitors(visitors);
        for (position, name) in self.schema.values().iter().enumerate() {
            let mut values = Vec::with_capacity(kind_ids.len());
            for flush in self.raw {
                let end = values.len() + flush.table.site.len();
                match flush.schema.value_index(name) {
                    Some(at) => values.extend(&flush.table.values[at]),
                    None => {
                        values.extend(read_more(flush, |more| more.value(name).map_or(0, |value| value + 1)))
                    }
                }
                values.resize(end, 0);
            }
            events.set_value(position, values);
        }
        events
    }

    fn stored_difference(
        &self,
        place: Place,
        kind: DifferenceKind,
        [stored, recounted]: [impl ToString; 2],
    ) -> Difference {
        let rows = self.stored[place.source as usize];
        let row = place.at as usize;
        let value = |name: &str| {
            let at = rows.schema.dimension_index(name)?;
            Some(rows.values[at][rows.dimensions[at][row] as usize].clone())
        };
        Difference {
            site: rows.sites[rows.site[row] as usize].clone(),
            url: rows.urls[rows.url[row] as usize].clone(),
            dimensions: self.set_dimensions(value),
            ..Difference::of(
                ComparedPart::Bucket(self.bucket),
                kind,
                stored.to_string(),
                recounted.to_string(),
            )
        }
    }

    fn missing_row(&self, place: Place) -> Difference {
        let flush = &self.raw[place.source as usize];
        let table = &flush.table;
        let event = place.at as usize;
        let more = MoreObject::parse(&table.texts[table.more[event] as usize]).unwrap_or_default();
        let value = |name: &str| match flush.schema.dimension_index(name) {
            Some(at) => Some(table.texts[*table.dimensions[at].get(event)? as usize].clone()),
            None => more.dimension(name).map(String::from),
        };
        Difference {
            site: table.texts[table.site[event] as usize].clone(),
            url: table.page(event).into_owned(),
            dimensions: self.set_dimensions(value),
            ..Difference::of(ComparedPart::Bucket(self.bucket), DifferenceKind::Row, "none", "a row")
        }
    }

    fn set_dimensions(&self, value: impl Fn(&str) -> Option<String>) -> Vec<(String, String)> {
        let named = self.schema.dimensions().iter().filter_map(|name| Some((name.clone(), value(name)?)));
        named.filter(|(_, value)| !counted(value).is_empty()).collect()
    }
}

/// Returns the facts of the sites in some flushes of a bucket.
pub(super) fn recount_facts(bucket: BucketStart, raw: &[CheckedFlush]) -> FactsBySite {
    let mut by_name = FactsBySite::new();
    for flush in raw {
        let table = &flush.table;
        let mut by_id: HashMap<u32, SiteFacts, RandomState> = HashMap::default();
        let mut events = 0..table.site.len();
        for block in &flush.table.blocks {
            let is_late = is_sealed_late(bucket, block.sealed_at_ms);
            for event in events.by_ref().take(block.events as usize) {
                let facts = by_id.entry(table.site[event]).or_default();
                facts.counted += 1;
                facts.late += u64::from(is_late);
                facts.newest_event_ms = facts.newest_event_ms.max(Some(table.time_ms[event]));
            }
            for rejected in &block.rejected {
                if rejected.events > 0 && rejected.bucket_start_s == bucket.as_unix_seconds() {
                    let facts = by_name.entry(rejected.site.clone()).or_default();
                    *facts.rejected.entry(rejected.reason()).or_default() += u64::from(rejected.events);
                }
            }
        }
        for (site, facts) in by_id {
            by_name.entry(table.texts[site as usize].clone()).or_default().merge(&facts);
        }
    }
    by_name
}

/// Values that are too long are not set, as in memory.
const fn counted(value: &str) -> &str {
    if value.len() > MAX_DIMENSION_BYTES { "" } else { value }
}

fn page_key(page_hash: u64, bucket: BucketStart) -> u64 {
    mix(page_hash ^ u64::from(bucket.as_unix_seconds()))
}

fn add_cells(keys: &mut [u64], cells: impl Iterator<Item = u64>) {
    for (key, cell) in keys.iter_mut().zip(cells) {
        *key ^= cell;
    }
}

/// Reads a name that the table's schema lacks, for each event of a flush.
fn read_more(flush: &CheckedFlush, read: impl Fn(&MoreObject) -> u64) -> Vec<u64> {
    let results = flush.table.read_more(|more| Some(read(more)));
    results.unwrap_or_else(|| unreachable!("the checksum has read each entry"))
}
