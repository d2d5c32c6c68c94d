//! Rows of one frame, as columns.
//!
//! A row is a position in all columns. In memory each event is a row, in the order of arrival. Rows from a segment are events that were added up.

use super::events::EventColumns;
use super::totals::SiteTotals;
use crate::data::frames::column::{Column, RowSet};
use crate::data::frames::measure::MeasureColumn;
use crate::data::schema::Schema;
use std::collections::BTreeMap;
use std::ops::Range;

/// Rows of all sites.
#[derive(Clone, Debug)]
pub(crate) struct FrameColumns {
    /// By site: its rows among the grouped ones, which come first.
    groups: Vec<Range<usize>>,
    /// By site: the first row of each URL, and the end of the last one. Empty unless the rows are sorted by URL.
    url_starts: Vec<Vec<u32>>,
    /// Site of each row after the grouped ones.
    pub(crate) site: Column,
    /// Per row: id of its URL within the site.
    pub(crate) url: Column,
    /// For each dimension of the schema, per row: id of its value.
    pub(crate) dimensions: Vec<Column>,
    pub(crate) cells: Cells,
    /// By site. Only the large sites of a merged table have them.
    pub(super) totals: BTreeMap<u32, SiteTotals>,
}

#[derive(Clone, Debug)]
pub(crate) enum Cells {
    /// Each row is an event.
    Events(EventColumns),
    /// Each row has a value for each measure of the schema. Rows beyond the end of a column are empty. All rows must be grouped before they are read.
    Measures(Vec<MeasureColumn>),
}

impl FrameColumns {
    pub(crate) fn of_events(schema: &Schema) -> Self {
        Self::with_cells(schema, Cells::Events(EventColumns::new(schema)))
    }

    /// Makes columns of events that are sorted by site and URL. `url_starts` has by site the first row of each URL, and the end of the last one.
    pub(crate) fn of_sorted_events(
        url_starts: Vec<Vec<u32>>,
        dimensions: Vec<Column>,
        events: EventColumns,
    ) -> Self {
        let rows_of = |starts: &Vec<u32>| match (starts.first(), starts.last()) {
            (Some(&first), Some(&end)) => first as usize..end as usize,
            _ => 0..0,
        };
        let groups: Vec<Range<usize>> = url_starts.iter().map(rows_of).collect();
        let mut ids = Vec::with_capacity(groups.iter().map(Range::len).sum());
        for starts in &url_starts {
            for (id, &end) in (0_u32..).zip(starts.iter().skip(1)) {
                ids.resize(end as usize, id);
            }
        }
        let mut url = Column::default();
        url.extend(ids.iter().map(|&id| u64::from(id)));
        Self {
            groups,
            url_starts,
            site: Column::default(),
            totals: BTreeMap::new(),
            url: url.packed(),
            dimensions,
            cells: Cells::Events(events),
        }
    }

    pub(crate) fn of_measures(schema: &Schema) -> Self {
        let measures = schema.measures().iter().map(|measure| MeasureColumn::new(&measure.aggregate));
        Self::with_cells(schema, Cells::Measures(measures.collect()))
    }

    fn with_cells(schema: &Schema, cells: Cells) -> Self {
        Self {
            groups: Vec::new(),
            url_starts: Vec::new(),
            site: Column::default(),
            totals: BTreeMap::new(),
            url: Column::default(),
            dimensions: vec![Column::default(); schema.dimensions().len()],
            cells,
        }
    }

    pub(crate) fn len(&self) -> usize {
        self.url.len()
    }

    /// Returns the number of rows that are grouped by site.
    fn grouped_len(&self) -> usize {
        self.len() - self.site.len()
    }

    pub(crate) fn rows_of(&self, site: u32) -> RowSet {
        let range = self.groups.get(site as usize).cloned().unwrap_or_default();
        if range.len() == self.grouped_len() && site == 0 && self.site.is_zero() {
            // There is no other site.
            return self.url.all();
        }
        RowSet { range, rest: self.site.positions_of(site, 0, self.grouped_len()) }
    }

    /// Returns the rows that a site has gained since the columns had `len` rows; `None` if these were grouped meanwhile.
    pub(crate) fn rows_since(&self, len: usize, site: u32) -> Option<RowSet> {
        let from = len.checked_sub(self.grouped_len()).filter(|&from| from <= self.site.len())?;
        Some(RowSet { range: 0..0, rest: self.site.positions_of(site, from, len) })
    }

    /// Returns the rows of each site. This is faster than [`rows_of`](Self::rows_of) for all of them.
    pub(crate) fn rows_by_site(&self, sites: usize) -> Vec<RowSet> {
        let mut rows: Vec<RowSet> = vec![RowSet::default(); sites];
        for (rows, range) in rows.iter_mut().zip(&self.groups) {
            rows.range = range.clone();
        }
        let tail = self.site.ids(&self.site.all());
        for (at, &site) in (self.grouped_len() as u32..).zip(&*tail) {
            rows[site as usize].rest.push(at);
        }
        rows
    }

    /// Returns the first row of each URL of a site, and the end of the last one; `None` unless the rows are sorted by URL.
    pub(crate) fn url_starts(&self, site: u32) -> Option<&[u32]> {
        self.url_starts.get(site as usize).map(Vec::as_slice)
    }

    /// Returns the rows of some distinct URLs. `rows` are all rows of their site.
    pub(crate) fn rows_of_urls(&self, rows: &RowSet, site: u32, urls: impl Iterator<Item = u32>) -> RowSet {
        if let Some(starts) = self.url_starts(site) {
            let mut ranges = urls.map(|url| starts[url as usize]..starts[url as usize + 1]);
            let first = ranges.next().unwrap_or_default();
            return RowSet {
                range: first.start as usize..first.end as usize,
                rest: ranges.flatten().collect(),
            };
        }
        let mut is_wanted = Vec::new();
        for url in urls {
            is_wanted.resize(is_wanted.len().max(url as usize + 1), false);
            is_wanted[url as usize] = true;
        }
        // A URL is in one shard, so this is the case in all others.
        if is_wanted.is_empty() {
            return RowSet::default();
        }
        let ids = self.url.ids(rows);
        let wanted =
            rows.positions().zip(&*ids).filter(|&(_, &url)| is_wanted.get(url as usize) == Some(&true));
        RowSet { range: 0..0, rest: wanted.map(|(row, _)| row).collect() }
    }

    /// Groups the rows by site, if many of them are not. Rows of a site keep their order.
    pub(crate) fn group_if_many(&mut self, sites: usize, at_least: usize) {
        if self.site.len() >= at_least.max(self.grouped_len()).max(1) {
            self.group(sites);
        }
    }

    /// Groups all rows by site. Rows of a site keep their order.
    pub(crate) fn group(&mut self, sites: usize) {
        let rows = self.rows_by_site(sites);
        self.groups = consecutive_ranges(&rows);
        self.site = Column::default();
        let order: Vec<u32> = rows.iter().flat_map(RowSet::positions).collect();
        if order.is_sorted() {
            return;
        }
        if let Cells::Measures(measures) = &mut self.cells {
            for column in measures.iter_mut() {
                column.resize(order.len());
                column.select(&order);
            }
        }
        let order = RowSet { range: 0..0, rest: order };
        if let Cells::Events(events) = &mut self.cells {
            *events = events.select(&order);
        }
        self.url = self.url.select(&order);
        for column in &mut self.dimensions {
            *column = column.select(&order);
        }
    }

    /// Returns columns with these rows of each site.
    pub(crate) fn select(&self, rows: &[RowSet]) -> Self {
        let all = RowSet { range: 0..0, rest: rows.iter().flat_map(RowSet::positions).collect() };
        Self {
            groups: consecutive_ranges(rows),
            url_starts: Vec::new(),
            site: Column::default(),
            totals: BTreeMap::new(),
            url: self.url.select(&all),
            dimensions: self.dimensions.iter().map(|column| column.select(&all)).collect(),
            cells: match &self.cells {
                Cells::Events(events) => Cells::Events(events.select(&all)),
                Cells::Measures(measures) => {
                    Cells::Measures(measures.iter().map(|column| column.pick(&all.rest)).collect())
                }
            },
        }
    }

    pub(crate) fn heap_bytes(&self) -> usize {
        let cells = match &self.cells {
            Cells::Events(events) => events.heap_bytes(),
            Cells::Measures(measures) => {
                let bytes = |column: &MeasureColumn| column.column_bytes() + column.sketch_bytes();
                measures.iter().map(bytes).sum::<usize>() + measures.capacity() * size_of::<MeasureColumn>()
            }
        };
        self.groups.capacity() * size_of::<Range<usize>>()
            + self.url_starts.iter().map(|starts| starts.capacity() * size_of::<u32>()).sum::<usize>()
            + self.site.heap_bytes()
            + self.url.heap_bytes()
            + self.dimensions.iter().map(Column::heap_bytes).sum::<usize>()
            + self.dimensions.capacity() * size_of::<Column>()
            + cells
            + self.totals.values().map(SiteTotals::heap_bytes).sum::<usize>()
    }
}

/// Returns the ranges of these rows if they are stored one site after another.
fn consecutive_ranges(rows: &[RowSet]) -> Vec<Range<usize>> {
    let mut end = 0;
    let mut next = |rows: &RowSet| {
        let start = end;
        end += rows.len();
        start..end
    };
    rows.iter().map(&mut next).collect()
}
