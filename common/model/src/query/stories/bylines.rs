//! Visitors by the authors, sections or tags of all pages, without the facts of each page.
//!
//! If all views of a page are in [agreement](super::agreement), their dimension can stand for the fact.

use super::fields::FactField;
use super::{URL, field_names, filter_by, position};
use crate::data::time::{BucketStart, EventTime, Granularity};
use crate::pages::Fact;
use crate::query::{MAX_FILTER_VALUES, Query};
use std::collections::BTreeSet;
use std::ops::Range;
use tidemark_proto::v1;

/// Query whose only facts are `url.author`, `url.section` and `url.tag`.
#[derive(Debug)]
pub struct Bylines<'a> {
    query: &'a v1::Query,
    /// The facts that it names.
    pub facts: BTreeSet<Fact>,
}

impl<'a> Bylines<'a> {
    /// Returns `None` if the query names no such fact, or needs a row for each page anyway.
    pub fn plan(query: &'a v1::Query) -> Option<Self> {
        let mut facts = BTreeSet::new();
        for FactField { page, fact, .. } in field_names(query).filter_map(FactField::parse) {
            if page != URL || matches!(fact, Fact::Title | Fact::PublishedAt) {
                return None;
            }
            facts.insert(fact);
        }
        (!facts.is_empty() && position(&query.group_by, URL).is_none()).then_some(Self { query, facts })
    }

    /// Returns the whole days that a query reads. They stay the same while its range moves within a day.
    pub fn days(query: &Query) -> Range<EventTime> {
        let from = query.versus_range().map_or(query.from, |(from, _)| from.max(EventTime::EPOCH));
        let [first, last] = [from, query.to.min(query.as_of).max(from)].map(BucketStart::containing);
        let calendar = &query.calendar;
        calendar.step_start(Granularity::Day, first).time()..calendar.step_end(Granularity::Day, last)
    }

    /// Returns queries whose events together are those of the query, given the URLs of the corrected pages.
    pub fn parts(&self, corrected: BTreeSet<String>) -> Vec<v1::Query> {
        let mut by_facts = self.query.clone();
        let mut by_views = self.query.clone();
        let filtered = by_views.filters.iter_mut().map(|filter| &mut filter.dimension);
        for name in by_views.group_by.iter_mut().chain(filtered) {
            if let Some(field) = FactField::parse(name) {
                *name = field.fact.name().to_owned();
            }
        }
        if corrected.is_empty() {
            return vec![by_views];
        }
        let values: usize =
            by_facts.filters.iter().map(|filter| filter.r#in.len() + filter.not_in.len()).sum();
        if values + corrected.len() > MAX_FILTER_VALUES {
            return vec![by_facts];
        }
        by_facts.filters.push(filter_by(URL, &corrected));
        let not_in = Vec::from_iter(corrected);
        by_views.filters.push(v1::Filter { dimension: URL.to_owned(), not_in, ..v1::Filter::default() });
        vec![by_facts, by_views]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn more_corrections_than_a_filter_holds_need_the_facts_of_all_pages() {
        let query = v1::Query { group_by: vec!["url.author".to_owned()], ..v1::Query::default() };
        for (count, expected) in
            [(0, "author"), (MAX_FILTER_VALUES, "url.author author"), (MAX_FILTER_VALUES + 1, "url.author")]
        {
            let parts = Bylines::plan(&query).unwrap().parts((0..count).map(|at| format!("/{at}")).collect());
            let groups: Vec<String> = parts.into_iter().flat_map(|part| part.group_by).collect();
            assert_eq!(groups.join(" "), expected);
        }
    }
}
