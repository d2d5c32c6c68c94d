//! Corrections and removals in copies of stored events and rows, so that other programs get the numbers of the dashboard.

use super::Settings;
use crate::data::blocks::event_table::{EventTable, MoreObject};
use crate::data::blocks::hot_keys::url_of;
use crate::data::calendar::ALL_SITES;
use crate::data::frames::rows::SegmentRows;
use crate::data::schema::{DimensionSource, REVENUE, Schema};
use crate::data::time::EventTime;
use crate::data::web::canonical::{is_same_site, site_name};
use crate::query::corrections::{AMOUNT_FIELD, HiddenEvents, hidden_times};
use crate::query::{Field, has_own_pages};
use prost::Message as _;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use xxhash_rust::xxh3::xxh3_64;

impl Settings {
    /// Returns a number that changes with all that can change a copy of these times; 0 if nothing does.
    pub fn copy_digest(&self, times: &Range<EventTime>) -> u64 {
        let corrections = self.corrections(ALL_SITES);
        let hidden = corrections.stored_hidden().iter().filter(|hidden| {
            let hidden = hidden_times(hidden);
            hidden.start < times.end && times.start < hidden.end
        });
        let hidden = hidden.map(|hidden| xxh3_64(&hidden.encode_to_vec()));
        let removed = self.removed.iter().map(|site| xxh3_64(site.as_bytes()));
        hidden.chain(removed).fold(corrections.moves_digest(), u64::wrapping_add)
    }

    /// Returns the hidden events of all sites that have some of these times.
    pub fn hidden_in(&self, times: &Range<EventTime>) -> Vec<Arc<HiddenEvents>> {
        self.corrections(ALL_SITES).hidden().iter().filter(|hidden| hidden.overlaps(times)).cloned().collect()
    }

    /// Drops the events that are hidden or of removed sites, and renames moved pages. The blocks of the table become invalid.
    pub fn correct_events(&self, table: &mut EventTable, schema: &Schema) {
        let mut is_kept = vec![true; table.site.len()];
        for (id, events) in by_site(&table.site) {
            let site = site_name(&table.texts[id as usize]);
            let corrections = self.corrections(&site);
            let is_removed = self.is_removed(&site);
            for at in events {
                let time = EventTime::from_unix_ms(table.time_ms[at]);
                let mut hidden = corrections.hidden().iter().filter(|hidden| hidden.times.contains(&time));
                is_kept[at] = !is_removed && !hidden.any(|hidden| hides_event(hidden, table, schema, at));
            }
        }
        table.select(&positions(&is_kept));

        let sites = BTreeSet::from_iter(table.site.iter().copied());
        let sites = BTreeMap::from_iter(sites.into_iter().map(|id| (id, table.texts[id as usize].clone())));
        self.rename(&sites, &table.site, &mut table.texts, &mut table.url);
        for at in page_dimensions(schema) {
            self.rename(&sites, &table.site, &mut table.texts, &mut table.dimensions[at]);
        }
    }

    /// Drops the rows of removed sites, and renames moved pages. Afterwards texts and rows may repeat, and need not ascend.
    pub fn correct_rows(&self, rows: &mut SegmentRows) {
        let is_removed = Vec::from_iter(rows.sites.iter().map(|site| self.is_removed(site)));
        rows.select(&positions(&Vec::from_iter(rows.site.iter().map(|&site| !is_removed[site as usize]))));

        let sites = BTreeMap::from_iter((0..).zip(rows.sites.iter().cloned()));
        self.rename(&sites, &rows.site, &mut rows.urls, &mut rows.url);
        for at in page_dimensions(&rows.schema) {
            self.rename(&sites, &rows.site, &mut rows.values[at], &mut rows.dimensions[at]);
        }
    }

    /// Gives a column of pages their current addresses. Sites share the texts, so an address is added to them, and replaces none.
    fn rename(
        &self,
        names: &BTreeMap<u32, String>,
        sites: &[u32],
        texts: &mut Vec<String>,
        pages: &mut [u32],
    ) {
        let corrections = self.corrections(ALL_SITES);
        if pages.is_empty() || !corrections.has_moves() {
            return;
        }
        for (site, rows) in by_site(sites) {
            let Some(moves) = corrections.moves(&names[&site]) else { continue };
            let mut renamed = BTreeMap::new();
            for row in rows {
                pages[row] = *renamed.entry(pages[row]).or_insert_with_key(|&page| {
                    let stored = url_of(&texts[page as usize]);
                    let current = moves.current(stored);
                    if current == stored {
                        return page;
                    }
                    texts.push(current.into_owned());
                    texts.len() as u32 - 1
                });
            }
        }
    }
}

/// Drops hidden rows. They must have been read with the [dimensions](HiddenEvents::dimensions) that tell them from the others.
pub fn hide_rows(rows: &mut SegmentRows, hidden: &[Arc<HiddenEvents>]) {
    let mut is_kept = vec![true; rows.len()];
    for (site, of_site) in by_site(&rows.site) {
        for hidden in hidden.iter().filter(|hidden| is_same_site(&hidden.site, &rows.sites[site as usize])) {
            for &row in of_site.iter().filter(|&&row| hidden.times.contains(&rows.bucket[row].time())) {
                let amount = row_text(rows, Some(AMOUNT_FIELD), row).parse().ok();
                is_kept[row] &= !hidden.includes(amount, |name| row_text(rows, name, row).into());
            }
        }
    }
    rows.select(&positions(&is_kept));
}

/// Returns a dimension of a row, or without a name its URL.
fn row_text<'a>(rows: &'a SegmentRows, dimension: Option<&str>, row: usize) -> &'a str {
    let Some(name) = dimension else { return url_of(&rows.urls[rows.url[row] as usize]) };
    rows.schema.dimension_index(name).map_or("", |at| &rows.values[at][rows.dimensions[at][row] as usize])
}

fn hides_event(hidden: &HiddenEvents, table: &EventTable, schema: &Schema, at: usize) -> bool {
    let text = |column: &[u32]| column.get(at).map_or("", |&id| table.texts[id as usize].as_str());
    let stored = schema.value_index(REVENUE).and_then(|value| table.values[value].get(at));
    // A value is stored plus one.
    let amount = stored.map_or(0, |stored| stored.saturating_sub(1));
    hidden.includes(Some(amount), |name| match name.map(|name| schema.dimension_source(name)) {
        None => text(&table.url).into(),
        Some(DimensionSource::Kind) => text(&table.kind).into(),
        Some(DimensionSource::Column(dimension)) => text(&table.dimensions[dimension]).into(),
        Some(DimensionSource::More(name)) => {
            let more = MoreObject::parse(text(&table.more)).unwrap_or_default();
            more.dimension(name).map(Cow::into_owned).unwrap_or_default().into()
        }
        Some(DimensionSource::Minute) => Cow::default(),
    })
}

fn page_dimensions(schema: &Schema) -> Vec<usize> {
    let names = schema.dimensions().iter().cloned().map(Field::Dimension);
    names.enumerate().filter_map(|(at, field)| has_own_pages(&field).then_some(at)).collect()
}

/// Returns the positions of each site in a column.
fn by_site(sites: &[u32]) -> BTreeMap<u32, Vec<usize>> {
    let mut by_site: BTreeMap<u32, Vec<usize>> = BTreeMap::new();
    for (at, &site) in sites.iter().enumerate() {
        by_site.entry(site).or_default().push(at);
    }
    by_site
}

fn positions(is_kept: &[bool]) -> Vec<u32> {
    (0..).zip(is_kept).filter_map(|(at, is_kept)| is_kept.then_some(at)).collect()
}
