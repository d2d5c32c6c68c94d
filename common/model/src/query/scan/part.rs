//! Parts of an answer that a bucket contributes to.
//!
//! Owns: the time steps and periods that a bucket counts in, and the facts that it adds.
//! Does not own: the rows of its tables (`rows`), the passes over a shard (`scan`).

use super::result::{ScanContext, ScanResult};
use crate::data::active::first_interval;
use crate::data::bucket::{Bucket, BucketOrigin, SiteRows};
use crate::data::canonical::site_name;
use crate::data::cardinality::ValueSet;
use crate::data::cutoffs::DimensionOfBucket;
use crate::data::schema::Aggregate;
use crate::query::{Field, Filter, Query, QueryColumn, SiteSelection};
use std::borrow::Cow;
use std::cell::OnceCell;

/// Contribution of a bucket to one step and period of the answer.
pub(super) struct Part<'a> {
    pub(super) bucket: &'a Bucket,
    /// Start of the step, seconds since the Unix epoch.
    pub(super) step: u32,
    pub(super) period: Period,
    /// An earlier part of the same bucket has added its facts already.
    pub(super) has_noted_facts: bool,
    sites: OnceCell<Vec<SiteRows<'a>>>,
}

/// Rows of a site that a part includes.
pub(super) struct SelectedRows<'s, 'a> {
    pub(super) site: Cow<'s, SiteRows<'a>>,
    /// By row of `site`. An empty mask includes all.
    pub(super) mask: Vec<bool>,
}

/// Columns of the answer that a part adds to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Period {
    /// Range of the query: all measures but `active`.
    Now,
    /// Range to compare with (`versus`): the same measures.
    Then,
    /// Last five minutes, whatever the range: `active`.
    Active,
}

impl<'a> Part<'a> {
    fn new(bucket: &'a Bucket, step: u32, period: Period) -> Self {
        Self { bucket, step, period, has_noted_facts: false, sites: OnceCell::new() }
    }

    /// Returns the rows of the sites that the query reads.
    pub(super) fn sites(&self, query: &Query) -> &[SiteRows<'a>] {
        self.sites.get_or_init(|| selected_sites(self.bucket, query))
    }

    /// Returns whether the part has values for this column.
    pub(super) fn feeds(&self, column: &QueryColumn) -> bool {
        (self.period == Period::Active) == (column.aggregate == Aggregate::Active)
    }

    /// Returns whether all selected rows of a site go to one row of the answer.
    pub(super) fn has_one_target(&self, query: &Query) -> bool {
        self.period != Period::Active
            && query.group_by.iter().all(|field| *field == Field::Site)
            && query.filters.iter().all(|filter| matches!(filter.field, Field::Site | Field::Url))
    }

    /// Returns the rows of a site that the part includes: those of `urls`, or all. Visitors who are no longer active add no row to the answer.
    pub(super) fn select<'s, 'b>(
        &self,
        site: &'s SiteRows<'b>,
        urls: Option<Vec<u32>>,
        query: &Query,
    ) -> SelectedRows<'s, 'b> {
        let (site, mask) = match urls {
            None => (Cow::Borrowed(site), Vec::new()),
            Some(urls) if site.has_events() => (Cow::Owned(site.of_urls(&urls)), Vec::new()),
            Some(urls) => (Cow::Borrowed(site), site.url_mask(&urls)),
        };
        let mask = match self.period {
            Period::Now | Period::Then => mask,
            Period::Active => site.active(first_interval(self.bucket.start(), query.as_of)),
        };
        SelectedRows { site, mask }
    }
}

pub(super) fn parts_of<'a>(buckets: &[&'a Bucket], query: &Query) -> Vec<Part<'a>> {
    let mut parts = Vec::new();
    let versus = query.versus_range();
    let active_from = query.active_from();
    for &bucket in buckets {
        let start = bucket.start().time();
        let already = parts.len();
        if (query.from..query.to).contains(&start) {
            parts.push(Part::new(bucket, query.step_of(start), Period::Now));
        }
        if let Some((from, to)) = versus
            && (from..to).contains(&start)
        {
            parts.push(Part::new(bucket, query.step_of(query.compared_with(start)), Period::Then));
        }
        // Segments have no log of active visitors. A bucket without active visitors still matters to the limit on values.
        let is_segment = matches!(bucket.origin, BucketOrigin::Segment | BucketOrigin::Day);
        if !is_segment && active_from.is_some_and(|from| bucket.start() >= from) {
            let has_noted_facts = parts.len() > already;
            let part = Part::new(bucket, query.step_of(start), Period::Active);
            parts.push(Part { has_noted_facts, ..part });
        }
    }
    parts
}

pub(super) fn selected_sites<'a>(bucket: &'a Bucket, query: &Query) -> Vec<SiteRows<'a>> {
    let mut sites = match &query.site {
        SiteSelection::One(site) => bucket.rows_by_spelling(site),
        SiteSelection::All => bucket.rows_by_site(),
    };
    let filters: Vec<&Filter> = query.filters.iter().filter(|filter| filter.field == Field::Site).collect();
    sites.retain(|site| {
        !site.is_empty() && filters.iter().all(|filter| filter.predicate.passes(&site_name(site.name)))
    });
    sites
}

pub(super) fn note_facts(part: &Part<'_>, query: &Query, context: &ScanContext, scanned: &mut ScanResult) {
    if part.has_noted_facts {
        return;
    }
    let bucket = part.bucket;
    let sites = part.sites(query);
    let facts = &mut scanned.partial.facts;
    match bucket.origin {
        BucketOrigin::Memory | BucketOrigin::Closed => {
            facts.rollups_from_memory += u64::from(!sites.is_empty());
        }
        BucketOrigin::Segment | BucketOrigin::Day => {
            facts.rollups_from_history += u64::from(!sites.is_empty())
        }
        // The bucket itself counts for that.
        BucketOrigin::Changes => {}
    }
    for site in sites {
        scanned.partial.facts.rows_scanned += site.len() as u64;
        scanned.partial.facts.note_spelling(site.name);
        for name in query.dimensions() {
            let Some(dimension) = bucket.schema.dimension_index(name) else { continue };
            let values = site.value_set(dimension);
            let key = || DimensionOfBucket {
                site: site.name.to_owned(),
                bucket: bucket.start(),
                dimension: name.to_owned(),
            };
            match bucket.origin {
                BucketOrigin::Memory if values.len() > u64::from(context.share) => {
                    scanned.distinct.add(key(), values.len(), true);
                }
                // Several parts of history may hold values of one dimension, so only their sum can be compared with the limit.
                BucketOrigin::Closed | BucketOrigin::Segment if values.len() > 0 => {
                    scanned.distinct.add(key(), values.len(), false);
                }
                BucketOrigin::Memory
                | BucketOrigin::Changes
                | BucketOrigin::Closed
                | BucketOrigin::Segment
                | BucketOrigin::Day => {}
            }
            if values.max_kept_hash().is_some()
                || was_cut(&values, bucket.origin, query, context)
                || bucket.cutoff(name, site.name, &context.cutoffs).is_some()
            {
                scanned.partial.facts.capped.insert(name.to_owned());
            }
        }
        let facts = &mut scanned.partial.facts;
        if part.period != Period::Then {
            facts.newest_event_ms = facts.newest_event_ms.max(site.facts().newest_event_ms);
        }
        if part.period == Period::Now {
            facts.note_missed_names(site.missed_names());
            facts.late += site.facts().late;
            facts.rejected += site.facts().rejected_total();
        }
    }
}

/// Returns whether stored rows may have lost their values to the limit. Then they are under `(other)`, which is an ordinary text as well.
fn was_cut(values: &ValueSet, origin: BucketOrigin, query: &Query, context: &ScanContext) -> bool {
    match origin {
        // These buckets know their cutoffs.
        BucketOrigin::Memory | BucketOrigin::Changes | BucketOrigin::Closed => false,
        // All shards together have as many values as the limit, so some have more than their share. Filters may leave out most values.
        BucketOrigin::Segment | BucketOrigin::Day => {
            values.has_other() && (values.len() >= u64::from(context.share) || !query.filters.is_empty())
        }
    }
}

#[cfg(test)]
mod tests {
    use super::super::test_buckets::{bucket, query};
    use super::*;
    use crate::data::cardinality::OTHER_ID;
    use crate::data::column::Column;
    use tidemark_proto::v1;

    #[test]
    fn an_ordinary_text_other_in_stored_rows_is_no_sign_of_the_limit() {
        let mut bucket = bucket(&[("/a", 7, 1), ("/b", 8, 1), ("/c", 9, 1)]);
        let country = bucket.schema.dimension_index("country").unwrap();
        let mut ids = Column::default();
        ids.extend([OTHER_ID, 2, 3].into_iter().map(u64::from));
        bucket.table.dimensions[country] = ids;
        let by_country = Query { group_by: vec![Field::Dimension("country".to_owned())], ..query(10) };
        let capped = |query: &Query, share: u32| {
            let context = ScanContext { share, ..ScanContext::default() };
            let mut scanned = ScanResult::new(query);
            for part in &parts_of(&[&bucket], query) {
                note_facts(part, query, &context, &mut scanned);
            }
            !scanned.partial.facts.capped.is_empty()
        };
        assert!(!capped(&by_country, 3), "two countries are far from a limit");
        assert!(capped(&by_country, 2));
        let filter = v1::Filter { dimension: "url".into(), r#in: vec!["/a".into()], ..v1::Filter::default() };
        let wire = v1::Query { filters: vec![filter], ..by_country.to_wire() };
        let of_a_page = Query::parse(&wire, &bucket.schema, by_country.as_of).unwrap();
        assert!(capped(&of_a_page, 3), "the filter may have left out the other countries");
    }
}
