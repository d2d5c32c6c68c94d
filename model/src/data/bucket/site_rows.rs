//! Rows of one site in a bucket.
//!
//! Owns: reading the columns of these rows, and adding them to measures.
//! Does not own: the columns (`table`), the meaning of a query (`scan`).

use super::{Bucket, Site};
use crate::data::cardinality::ValueSet;
use crate::data::column::RowSet;
use crate::data::dictionary::mix;
use crate::data::measure::unique::{PendingHashes, Unique};
use crate::data::measure::{MeasureColumn, TargetRows};
use crate::data::pages::SiteUrls;
use crate::data::schema::Aggregate;
use crate::data::table::{Cells, SiteFacts};
use std::borrow::Cow;
use std::collections::BTreeSet;

/// Rows of one site, by position from 0.
#[derive(Clone, Debug)]
pub(crate) struct SiteRows<'a> {
    pub(crate) bucket: &'a Bucket,
    pub(crate) id: u32,
    pub(crate) name: &'a str,
    site: &'a Site,
    rows: RowSet,
}

impl<'a> SiteRows<'a> {
    pub(super) fn new(bucket: &'a Bucket, id: u32, rows: RowSet) -> Self {
        Self { bucket, id, name: bucket.site_names.get(id), site: &bucket.sites[id as usize], rows }
    }

    /// Returns the number of rows.
    pub(crate) fn len(&self) -> usize {
        self.rows.len()
    }

    /// Returns true if there are rows.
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

    /// Returns the URLs of the site.
    pub(crate) fn urls(&self) -> SiteUrls<'a> {
        self.bucket.pages.of_site(self.id)
    }

    /// Returns whether each row is an event.
    pub(crate) fn has_events(&self) -> bool {
        matches!(self.bucket.table.cells, Cells::Events(_))
    }

    /// Returns the rows of some distinct URLs. Only events can be read that way: measures are read as a range.
    pub(crate) fn of_urls(&self, urls: &[u32]) -> Self {
        let rows = self.bucket.table.rows_of_urls(&self.rows, self.id, urls.iter().copied());
        Self { rows, ..*self }
    }

    /// Returns for each row if it has one of these URLs.
    pub(crate) fn url_mask(&self, urls: &[u32]) -> Vec<bool> {
        let mut is_wanted = vec![false; self.urls().len()];
        for &url in urls {
            is_wanted[url as usize] = true;
        }
        self.url_ids().iter().map(|&url| is_wanted[url as usize]).collect()
    }

    /// Returns the id of each row's URL.
    pub(crate) fn url_ids(&self) -> Cow<'a, [u32]> {
        self.bucket.table.url.ids(&self.rows)
    }

    /// Returns the id of each row's value.
    pub(crate) fn dimension_ids(&self, dimension: usize) -> Cow<'a, [u32]> {
        self.bucket.table.dimensions[dimension].ids(&self.rows)
    }

    /// Returns true if no row has a value of this dimension.
    pub(crate) fn lacks_dimension(&self, dimension: usize) -> bool {
        self.bucket.table.dimensions[dimension].is_zero()
    }

    /// Returns the distinct values of a dimension.
    pub(crate) fn value_set(&self, dimension: usize) -> Cow<'a, ValueSet> {
        match self.limited_values(dimension) {
            Some(values) => Cow::Borrowed(values),
            None => Cow::Owned(ValueSet::of(&self.dimension_ids(dimension))),
        }
    }

    /// Returns the largest hash that keeps its name, if the dimension has more values than the limit.
    pub(crate) fn max_kept_hash(&self, dimension: usize) -> Option<u64> {
        self.limited_values(dimension)?.max_kept_hash()
    }

    /// Returns the distinct values of a dimension, if the bucket stores them because they may exceed the limit.
    fn limited_values(&self, dimension: usize) -> Option<&'a ValueSet> {
        self.site.values.get(dimension).filter(|_| self.bucket.limited >> dimension & 1 == 1)
    }

    /// Returns the number of distinct combinations of a URL and values, as [`Unique`] counts them.
    pub(crate) fn distinct_keys(&self) -> u64 {
        let mut hashes: Vec<u64> = self.url_ids().iter().map(|&url| mix(u64::from(url))).collect();
        for dimension in (0..self.bucket.dictionaries.len()).filter(|&at| !self.lacks_dimension(at)) {
            let ids = self.dimension_ids(dimension);
            let hashes = hashes.iter_mut().zip(&*ids);
            hashes.for_each(|(hash, &id)| *hash = mix(*hash ^ (dimension as u64 + 1) << 32 ^ u64::from(id)));
        }
        let (mut keys, mut pending) = ([Unique::default()], PendingHashes::default());
        hashes.into_iter().for_each(|hash| pending.insert(&mut keys, 0, hash));
        pending.finish(&mut keys);
        keys[0].count()
    }

    /// Adds a measure of the rows to rows of another column.
    pub(crate) fn merge_measure(
        &self,
        measure: usize,
        to: TargetRows<'_>,
        (out, pending): (&mut MeasureColumn, &mut PendingHashes),
    ) {
        let schema = &*self.bucket.schema;
        match &self.bucket.table.cells {
            Cells::Events(events) => {
                let names = (schema, &*self.bucket.kinds);
                events.merge_into(&self.rows, names, &schema.measures()[measure], to, (out, pending));
            }
            Cells::Measures(measures) => {
                out.merge_range(&measures[measure], self.rows.range.clone(), to, pending);
            }
        }
    }

    /// Returns the sum of a count or sum by URL, or zeros if the bucket lacks the measure.
    pub(crate) fn sums_by_url(&self, measure: &str) -> Vec<u64> {
        if let Some(starts) = self.bucket.table.url_starts(self.id).filter(|_| self.counts_every_row(measure))
        {
            return starts.windows(2).map(|url| u64::from(url[1] - url[0])).collect();
        }
        let mut sums = MeasureColumn::Integers(vec![0; self.urls().len()]);
        if let Some(measure) = self.bucket.schema.measure_index(measure) {
            let (urls, mut pending) = (self.url_ids(), PendingHashes::default());
            self.merge_measure(measure, TargetRows::Each(&urls), (&mut sums, &mut pending));
        }
        match sums {
            MeasureColumn::Integers(sums) => sums,
            MeasureColumn::Uniques(_) | MeasureColumn::Distributions(_) => Vec::new(),
        }
    }

    /// Returns whether a measure is the number of events.
    fn counts_every_row(&self, measure: &str) -> bool {
        let schema = &self.bucket.schema;
        schema.measure_index(measure).map(|at| &schema.measures()[at]).is_some_and(|measure| {
            measure.aggregate == Aggregate::Count && self.bucket.kinds.iter().all(|kind| measure.counts(kind))
        })
    }

    /// Returns for each row if it has a visitor who was active in the intervals from `first` on.
    pub(crate) fn active(&self, first: u8) -> Vec<bool> {
        match &self.bucket.table.cells {
            Cells::Events(events) => events.active(&self.rows, first),
            Cells::Measures(_) => vec![false; self.len()],
        }
    }

    /// Adds the visitors who were active in the intervals from `first` on to the sets of their target rows.
    pub(crate) fn merge_active(&self, first: u8, to: &[u32], out: (&mut [Unique], &mut PendingHashes)) {
        if let Cells::Events(events) = &self.bucket.table.cells {
            events.merge_active(&self.rows, first, to, out);
        }
    }
}
