//! Lists of pages in the place of filters on their facts.
//!
//! Without the list, nodes send every page with all its steps, groups and sketches, and the coordinator drops most of them.

use super::fields::{FactCondition, FactField, KnownPages, WantedPages, plain_filters};
use super::{SITE, filter_by, with_all_rows};
use crate::data::frames::cardinality::OTHER;
use crate::data::time::{BucketStart, EventTime};
use crate::query::partial::Partial;
use crate::query::{MAX_FILTER_VALUES, Query};
use std::collections::BTreeSet;
use std::time::Duration;
use tidemark_proto::v1;

/// Ranges up to this length have few rows. Their list would change with most updates of a live answer, which nodes then compute from the start.
const SHORT_RANGE: Duration = Duration::from_secs(2 * 3600);
const MANY_CANDIDATES: usize = 20_000;

/// Search for the pages that pass the filters on the facts of one field.
#[derive(Debug)]
pub struct Selection {
    /// Plain queries whose rows are the candidates.
    pub listings: Vec<v1::Query>,
    site: String,
    page: &'static str,
    conditions: Vec<FactCondition>,
    candidates: BTreeSet<String>,
}

impl Selection {
    /// Plans the search for the first such field; `None` if it would not pay. `parsed` is the query's stand-in.
    pub fn plan(query: &v1::Query, parsed: &Query) -> Option<Self> {
        let site = parsed.site.only().filter(|_| parsed.to.since(parsed.from) > SHORT_RANGE)?;
        let mut conditions = FactCondition::in_query(query);
        // Whether a page passes a filter by its age changes from day to day.
        conditions.retain(|condition| condition.field.derived.is_none());
        let page = conditions.first()?.field.page;
        conditions.retain(|condition| condition.field.page == page);
        // A comparison also reads a part of the bucket after its range.
        let earlier = parsed
            .versus_range()
            .map(|(from, to)| (from.max(EventTime::EPOCH), BucketStart::containing(to).end()));
        let mut listings = Vec::new();
        for (from, to) in std::iter::once((parsed.from, parsed.to)).chain(earlier) {
            listings.push(with_all_rows(v1::Query {
                site: query.site.clone(),
                from: from.to_string(),
                to: to.to_string(),
                timezone: query.timezone.clone(),
                group_by: vec![page.to_owned()],
                filters: plain_filters(query),
                ..v1::Query::default()
            }));
        }
        Some(Self { listings, site: site.to_owned(), page, conditions, candidates: BTreeSet::new() })
    }

    /// Adds the rows of one of the [`listings`](Self::listings). Returns the memory of their copies.
    pub fn add_candidates(&mut self, listed: &Partial) -> usize {
        let urls = &listed.groups[0].values;
        self.candidates.extend(urls.iter().map(str::to_owned));
        2 * urls.heap_bytes()
    }

    /// Returns the candidates.
    pub fn pages(&self) -> WantedPages {
        let mut pages = WantedPages::default();
        pages.facts.extend(self.conditions.iter().map(|condition| condition.field.fact));
        for url in &self.candidates {
            pages.add(&self.site, url);
        }
        pages
    }

    /// Returns the filters on the dimensions of the facts, if it is cheaper to search the site for them than to look up all candidates.
    pub fn search_filters(&self, query: &v1::Query) -> Option<Vec<v1::Filter>> {
        let filters = query.filters.iter().filter_map(|filter| {
            let field = self.replaced_field(filter)?;
            Some(v1::Filter { dimension: field.fact.name().to_owned(), ..filter.clone() })
        });
        (self.candidates.len() > MANY_CANDIDATES).then(|| filters.collect())
    }

    fn replaced_field(&self, filter: &v1::Filter) -> Option<FactField> {
        FactField::parse(&filter.dimension).filter(|field| field.page == self.page && field.derived.is_none())
    }

    /// Replaces the filters by the pages that pass them, unless a filter cannot list these.
    pub fn narrow(mut self, query: &mut v1::Query, facts: &KnownPages) {
        self.candidates
            .retain(|url| self.conditions.iter().all(|condition| condition.passes(facts, &self.site, url)));
        let values: usize = query.filters.iter().map(|filter| filter.r#in.len() + filter.not_in.len()).sum();
        if values + self.candidates.len() > MAX_FILTER_VALUES || self.candidates.contains(OTHER) {
            return;
        }
        // A part of an export stays, because it also chooses among the authors of a page.
        query.filters.retain(|filter| filter.part.is_some() || self.replaced_field(filter).is_none());
        query.filters.push(if self.candidates.is_empty() {
            // A list cannot be empty.
            v1::Filter { dimension: SITE.to_owned(), not_in: vec![self.site], ..v1::Filter::default() }
        } else {
            filter_by(self.page, self.candidates)
        });
    }
}
