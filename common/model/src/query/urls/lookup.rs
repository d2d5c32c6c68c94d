//! Search for the URLs of a filter that are stored with their parameters.
//!
//! Owns: the queries of that search, and reading their answers.
//! Does not own: asking the nodes (`tidemark-coordinator`), the meaning of the result (`urls`).
//!
//! Imports, clients and earlier settings store parameters that a node's setting would remove. So only the data can tell if `/list?page=2` is a
//! page of its own or a link to `/list`. The two pages are in different shards, so a coordinator decides for all nodes.

use super::{UrlPredicate, holds_urls, loses_parameters};
use crate::data::calendar::Calendar;
use crate::data::canonical::KeepParams;
use crate::data::time::{BucketStart, EventTime, Granularity};
use crate::query::{Field, MAX_LIMIT, Predicate, SiteSelection};
use std::collections::{BTreeMap, BTreeSet};
use tidemark_proto::v1;
use v1::value::Kind;

/// Days that are searched besides the range of a query, so that a page does not turn into another one in an hour without readers.
const RECENT_DAYS: i64 = 30;

/// URLs of filters, as they were written, that are stored with their parameters.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StoredUrls(BTreeMap<String, BTreeSet<String>>);

impl StoredUrls {
    /// Decodes the URLs of a request.
    pub fn from_wire(filters: Vec<v1::Filter>) -> Self {
        Self(
            filters.into_iter().map(|filter| (filter.dimension, filter.r#in.into_iter().collect())).collect(),
        )
    }

    /// Encodes the URLs, with a filter for each field.
    pub fn to_wire(&self) -> Vec<v1::Filter> {
        self.0.iter().map(|(field, urls)| in_filter(field, urls.iter())).collect()
    }

    pub(super) fn contains(&self, field: &Field, url: &str) -> bool {
        self.0.get(field.name()).is_some_and(|urls| urls.contains(url))
    }
}

/// Search for the URLs of one field.
#[derive(Clone, Debug)]
pub struct UrlLookup {
    site: SiteSelection,
    field: Field,
    /// URLs that were not found yet, each with the names under which it can be stored.
    pending: BTreeMap<String, BTreeSet<String>>,
}

impl UrlLookup {
    /// Returns the URLs with a query string in these conditions. Most conditions have none.
    pub fn candidates<'a>(
        conditions: impl Iterator<Item = (&'a Field, &'a Predicate)>,
    ) -> Vec<(Field, String)> {
        let mut candidates = Vec::new();
        for (field, predicate) in conditions.filter(|(field, _)| holds_urls(field)) {
            if let Predicate::In(urls) | Predicate::NotIn(urls) = predicate {
                let urls = urls.iter().filter(|url| url.contains('?'));
                candidates.extend(urls.map(|url| (field.clone(), url.clone())));
            }
        }
        candidates
    }

    /// Returns a search for each field that has a URL with a parameter that some setting keeps.
    pub fn for_candidates(site: &SiteSelection, candidates: Vec<(Field, String)>) -> Vec<Self> {
        let mut lookups: BTreeMap<String, Self> = BTreeMap::new();
        for (field, url) in candidates {
            if !loses_parameters(&url, site, &KeepParams::default()) {
                continue;
            }
            let mut page = UrlPredicate::default();
            page.add_page(&url, &field, site, &KeepParams::all());
            let sets = page.by_site.into_values().chain([page.on_all_sites]);
            let lookup = lookups.entry(field.name().to_owned());
            let lookup =
                lookup.or_insert_with(|| Self { site: site.clone(), field, pending: BTreeMap::new() });
            lookup.pending.insert(url, sets.flat_map(|set| set.names).collect());
        }
        lookups.into_values().collect()
    }

    /// Returns the range that is searched after those of the query.
    pub fn recent_range(calendar: &Calendar, now: EventTime) -> (EventTime, EventTime) {
        let first = BucketStart::containing(calendar.add_days(now, -RECENT_DAYS));
        let today = BucketStart::containing(now);
        (calendar.step_start(Granularity::Day, first).time(), calendar.step_end(Granularity::Day, today))
    }

    /// Returns the part of a range that a query can read, if any. The range of a search may have no end.
    pub fn readable_range((from, to): (EventTime, EventTime)) -> Option<(EventTime, EventTime)> {
        let from = from.max(EventTime::EPOCH);
        let to = to.min(BucketStart::containing(EventTime::MAX).time());
        (from < to).then_some((from, to))
    }

    /// Returns true if all URLs were found.
    pub fn is_done(&self) -> bool {
        self.pending.is_empty()
    }

    /// Returns the query for the remaining URLs in a [readable range](Self::readable_range), and the value for its [`stored_urls`](crate::query::Query::stored_urls).
    pub fn query(&self, (from, to): (EventTime, EventTime)) -> (v1::Query, StoredUrls) {
        let filter = in_filter(self.field.name(), self.pending.keys());
        let query = v1::Query {
            site: self.site.name().to_owned(),
            from: from.to_string(),
            to: to.to_string(),
            group_by: vec![self.field.name().to_owned()],
            filters: vec![filter.clone()],
            limit: MAX_LIMIT as u32,
            ..v1::Query::default()
        };
        (query, StoredUrls::from_wire(vec![filter]))
    }

    /// Moves the URLs that have a row in the answer to `stored`.
    pub fn take_found(&mut self, answer: &v1::Answer, stored: &mut StoredUrls) {
        let mut rows = BTreeSet::new();
        for value in answer.rows.iter().filter_map(|row| row.values.first()) {
            if let Some(Kind::Text(url)) = &value.kind {
                rows.insert(url.as_str());
            }
        }
        self.pending.retain(|url, names| {
            let has_row = names.iter().any(|name| rows.contains(name.as_str()));
            if has_row {
                stored.0.entry(self.field.name().to_owned()).or_default().insert(url.clone());
            }
            !has_row
        });
    }
}

fn in_filter<'a>(field: &str, urls: impl Iterator<Item = &'a String>) -> v1::Filter {
    v1::Filter { dimension: field.to_owned(), r#in: urls.cloned().collect(), ..v1::Filter::default() }
}
