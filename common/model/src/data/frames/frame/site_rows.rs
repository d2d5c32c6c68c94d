//! Rows of one site in a frame.

use super::totals::{DimensionSet, Totals};
use super::{Cells, EventNames, Frame, FrameOrigin, Site, SiteFacts};
use crate::data::frames::column::{RowSet, positions_where};
use crate::data::frames::dictionary::mix;
use crate::data::frames::measure::unique::{PendingHashes, Unique};
use crate::data::frames::measure::{MeasureColumn, TargetRows};
use crate::data::frames::pages::SiteUrls;
use crate::data::schema::{Aggregate, DimensionSource, MINUTE_FIELD, Measure};
use std::borrow::Cow;
use std::collections::BTreeSet;
use std::ops::Range;

/// Rows of one site, by position from 0.
#[derive(Clone, Debug)]
pub(crate) struct SiteRows<'a> {
    pub(crate) frame: &'a Frame,
    pub(crate) id: u32,
    pub(crate) name: &'a str,
    site: &'a Site,
    rows: RowSet,
    /// Set if each row stands for its group in these totals.
    totals: Option<&'a Totals>,
}

impl<'a> SiteRows<'a> {
    pub(super) fn new(frame: &'a Frame, id: u32, rows: RowSet) -> Self {
        let site = &frame.sites[id as usize];
        let rows = if frame.rewound_to.is_some() { rows.take(site.facts.counted as usize) } else { rows };
        Self { frame, id, name: frame.site_names.get(id), site, rows, totals: None }
    }

    pub(crate) fn len(&self) -> usize {
        self.rows.len()
    }

    pub(crate) fn has_rows(&self) -> bool {
        self.rows.len() > 0
    }

    /// Returns true if there are neither rows nor facts.
    pub(crate) fn is_empty(&self) -> bool {
        !self.has_rows() && self.site.facts == SiteFacts::default()
    }

    pub(crate) fn facts(&self) -> &'a SiteFacts {
        &self.site.facts
    }

    /// Returns some names of dimensions and values that events have and the schema lacks.
    pub(crate) fn missed_names(&self) -> &'a BTreeSet<String> {
        &self.site.missed_names
    }

    pub(crate) fn urls(&self) -> SiteUrls<'a> {
        self.frame.pages.of_site(self.id)
    }

    /// Returns whether each URL of the site has rows. A selection from a closed table shares the names of other shards, and a rewound frame
    /// those of later events.
    pub(crate) fn has_all_urls(&self) -> bool {
        self.frame.rewound_to.is_none()
            && (self.frame.origin != FrameOrigin::Closed || self.frame.columns.url_starts(self.id).is_some())
    }

    /// Returns whether each row is an event.
    pub(crate) fn has_events(&self) -> bool {
        matches!(self.frame.columns.cells, Cells::Events(_))
    }

    pub(crate) fn has_totals(&self) -> bool {
        self.frame.columns.totals.contains_key(&self.id)
    }

    /// Returns a row for each combination of these dimensions, if there are such totals with these measures. It must be asked for no others.
    pub(crate) fn totals_by<'m>(
        &self,
        dimensions: DimensionSet,
        mut measures: impl Iterator<Item = &'m Measure>,
    ) -> Option<Self> {
        let totals = self.frame.columns.totals.get(&self.id)?.by(dimensions)?;
        measures
            .all(|measure| {
                totals.can_have(measure) && self.frame.schema.equivalent_measure(measure).is_some()
            })
            .then(|| Self { totals: Some(totals), ..self.at(totals.first_events.clone()) })
    }

    /// Returns the events of all rare kinds, if they are listed and no other kind is wanted.
    pub(crate) fn rare_events(&self, is_wanted: impl Fn(&str) -> bool) -> Option<Self> {
        let totals = self.frame.columns.totals.get(&self.id)?;
        let mut kinds = self.frame.kinds.iter().zip(&totals.is_common_kind);
        kinds
            .all(|(kind, &is_common)| !is_common || !is_wanted(kind))
            .then(|| self.at(totals.rare_events.clone()))
    }

    /// Returns the rows of some distinct URLs.
    pub(crate) fn of_urls(&self, urls: &[u32]) -> Self {
        let rows = self.frame.columns.rows_of_urls(&self.rows, self.id, urls.iter().copied());
        Self { rows, ..*self }
    }

    /// Returns some consecutive rows.
    pub(crate) fn slice(&self, rows: Range<usize>) -> Cow<'_, Self> {
        if rows.len() == self.len() {
            return Cow::Borrowed(self);
        }
        let RowSet { range, rest } = &self.rows;
        let rest =
            rest[rows.start.saturating_sub(range.len())..rows.end.saturating_sub(range.len())].to_vec();
        let range = range.end.min(range.start + rows.start)..range.end.min(range.start + rows.end);
        Cow::Owned(Self { rows: RowSet { range, rest }, ..*self })
    }

    /// Returns the rows at these positions, which may repeat.
    pub(crate) fn pick(&self, positions: &[u32]) -> Self {
        self.at(self.in_frame(positions))
    }

    /// Keeps the rows whose value passes.
    pub(crate) fn retain<T: Copy>(rows: &mut Cow<'_, Self>, values: &[T], passes: impl Fn(T) -> bool) {
        let positions = positions_where(values, passes);
        if positions.len() < rows.len() {
            *rows = Cow::Owned(rows.pick(&positions));
        }
    }

    /// Returns the rows without some that [`retain`](Self::retain) has left of them.
    pub(crate) fn without(&self, some: &Self) -> Self {
        let mut dropped = some.rows.positions().peekable();
        self.at(self.rows.positions().filter(|row| dropped.next_if_eq(row).is_none()).collect())
    }

    /// Returns a value of each event, or 0.
    pub(crate) fn values(&self, name: &str) -> Vec<u64> {
        let sum = Measure { name: name.to_owned(), aggregate: Aggregate::Sum(name.into()), event_kind: None };
        let mut column = MeasureColumn::Integers(vec![0; self.len()]);
        let own_rows = Vec::from_iter(0..self.len() as u32);
        self.merge_measure(&sum, TargetRows::Each(&own_rows), (&mut column, &mut PendingHashes::default()));
        (0..self.len()).map(|row| column.number(row)).collect()
    }

    /// Turns positions among these rows into positions in the frame.
    pub(super) fn in_frame(&self, positions: &[u32]) -> Vec<u32> {
        positions.iter().map(|&at| self.rows.position(at as usize)).collect()
    }

    fn at(&self, in_frame: Vec<u32>) -> Self {
        Self { rows: RowSet { range: 0..0, rest: in_frame }, ..*self }
    }

    /// Returns true if one row was [picked](Self::pick) for both positions.
    pub(crate) fn is_same_row(&self, a: u32, b: u32) -> bool {
        self.rows.position(a as usize) == self.rows.position(b as usize)
    }

    /// Returns for each row if it is known to be in this minute of the bucket.
    pub(crate) fn in_minute(&self, minute: u32) -> Vec<bool> {
        if let Cells::Events(events) = &self.frame.columns.cells {
            return events.in_minute(&self.rows, minute);
        }
        let source = self.frame.schema.dimension_source(MINUTE_FIELD);
        let wanted = self.frame.texts(source).and_then(|texts| texts.find(&minute.to_string()));
        self.ids(source).iter().map(|&id| Some(id) == wanted).collect()
    }

    pub(crate) fn url_ids(&self) -> Cow<'a, [u32]> {
        self.frame.columns.url.ids(&self.rows)
    }

    pub(crate) fn dimension_ids(&self, dimension: usize) -> Cow<'a, [u32]> {
        self.frame.columns.dimensions[dimension].ids(&self.rows)
    }

    /// Returns the id of each row among the [texts](Frame::texts) of a dimension.
    pub(crate) fn ids(&self, source: DimensionSource<'_>) -> Cow<'a, [u32]> {
        match (source, &self.frame.columns.cells, &self.frame.more) {
            (DimensionSource::Column(at), ..) => self.dimension_ids(at),
            (DimensionSource::Kind, Cells::Events(events), _) => events.kind.ids(&self.rows),
            (DimensionSource::More(name), Cells::Events(events), Some(more)) => {
                more.dimension(name, &events.more.ids(&self.rows)).into()
            }
            _ => vec![0; self.len()].into(),
        }
    }

    /// Returns true if no row has a value of this dimension.
    pub(crate) fn lacks_dimension(&self, dimension: usize) -> bool {
        self.frame.columns.dimensions[dimension].is_zero()
    }

    /// Returns the number of distinct combinations of a URL and values, as [`Unique`] counts them.
    pub(crate) fn distinct_keys(&self) -> u64 {
        let mut hashes: Vec<u64> = self.url_ids().iter().map(|&url| mix(u64::from(url))).collect();
        for dimension in (0..self.frame.dictionaries.len()).filter(|&at| !self.lacks_dimension(at)) {
            let ids = self.dimension_ids(dimension);
            let hashes = hashes.iter_mut().zip(&*ids);
            for (hash, &id) in hashes {
                *hash = mix(*hash ^ (dimension as u64 + 1) << 32 ^ u64::from(id));
            }
        }
        let mut keys = [Unique::default()];
        let mut pending = PendingHashes::default();
        for hash in hashes {
            pending.insert(&mut keys, 0, hash);
        }
        pending.finish(&mut keys);
        keys[0].count()
    }

    /// Adds a measure of the rows to rows of another column. Stored rows that lack it add nothing.
    pub(crate) fn merge_measure(
        &self,
        measure: &Measure,
        to: TargetRows<'_>,
        (out, pending): (&mut MeasureColumn, &mut PendingHashes),
    ) {
        let schema = &*self.frame.schema;
        match (&self.frame.columns.cells, self.totals) {
            (_, Some(totals)) => {
                let Some(at) = schema.equivalent_measure(measure) else { return };
                let group = |event| totals.first_events.partition_point(|&first| first < event) as u32;
                out.merge_picked(&totals.measures[at], self.rows.positions().map(group), to, pending);
            }
            (Cells::Events(events), None) => {
                let names = EventNames { schema, kinds: &self.frame.kinds, more: self.frame.more.as_deref() };
                events.merge_into(&self.rows, names, measure, to, (out, pending));
            }
            (Cells::Measures(measures), None) => {
                let Some(at) = schema.measure_index(&measure.name) else { return };
                if self.rows.rest.is_empty() {
                    out.merge_range(&measures[at], self.rows.range.clone(), to, pending);
                } else {
                    out.merge_picked(&measures[at], self.rows.positions(), to, pending);
                }
            }
        }
    }

    /// Returns false if no event of the frame has the kind or the value of a measure.
    pub(super) fn may_have(&self, measure: &Measure) -> bool {
        let Cells::Events(events) = &self.frame.columns.cells else { return true };
        let value = measure.aggregate.value().and_then(|name| self.frame.schema.value_index(name));
        self.frame.kinds.iter().any(|kind| measure.counts(kind))
            && value.is_none_or(|at| !events.values[at].is_zero())
    }

    /// Returns a count or sum by URL, or zeros if the frame lacks the measure. For distinct visitors it returns an upper bound: those of all rows added
    /// up. `urls` has the URL of each row. It may be left out for all rows of the site.
    pub(crate) fn sums_by_url(&self, measure: &Measure, urls: Option<&[u32]>) -> Vec<u64> {
        if let (None, true, Some(starts)) =
            (urls, self.counts_every_row(measure), self.frame.columns.url_starts(self.id))
        {
            return starts.windows(2).map(|url| u64::from(url[1] - url[0])).collect();
        }
        let mut sums = vec![0_u64; self.urls().len()];
        let urls = urls.map_or_else(|| self.url_ids(), Cow::Borrowed);
        if let Cells::Measures(measures) = &self.frame.columns.cells {
            let Some(at) = self.frame.schema.measure_index(&measure.name) else { return sums };
            for (row, &url) in self.rows.positions().zip(&*urls) {
                sums[url as usize] = sums[url as usize].saturating_add(measures[at].number(row as usize));
            }
            return sums;
        }
        let mut column = MeasureColumn::Integers(sums);
        self.merge_measure(measure, TargetRows::Each(&urls), (&mut column, &mut PendingHashes::default()));
        (0..self.urls().len()).map(|url| column.number(url)).collect()
    }

    /// Returns whether each row adds one to [`sums_by_url`](Self::sums_by_url).
    fn counts_every_row(&self, measure: &Measure) -> bool {
        match measure.aggregate {
            Aggregate::Unique if measure.event_kind.is_none() => self.has_events(),
            Aggregate::Count | Aggregate::Unique => {
                self.has_events() && self.frame.kinds.iter().all(|kind| measure.counts(kind))
            }
            Aggregate::Sum(_) | Aggregate::Distribution(_) | Aggregate::Active | Aggregate::Moments(_) => {
                false
            }
        }
    }

    /// Returns for each row if it has a visitor who was active in the intervals from `first` on.
    pub(crate) fn active(&self, first: u8) -> Vec<bool> {
        match &self.frame.columns.cells {
            Cells::Events(events) => events.active(&self.rows, first),
            Cells::Measures(_) => vec![false; self.len()],
        }
    }

    /// Returns the visitor of each event, and its milliseconds since the start of the bucket. Stored rows have neither.
    pub(crate) fn timed_visitors(&self) -> Vec<(u64, u32)> {
        match &self.frame.columns.cells {
            Cells::Events(events) => events.timed_visitors(&self.rows),
            Cells::Measures(_) => Vec::new(),
        }
    }

    /// Adds the visitors who were active in the intervals from `first` on to the sets of their target rows.
    pub(crate) fn merge_active(&self, first: u8, to: &[u32], out: (&mut [Unique], &mut PendingHashes)) {
        if let Cells::Events(events) = &self.frame.columns.cells {
            events.merge_active(&self.rows, first, to, out);
        }
    }
}
