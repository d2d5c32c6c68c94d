//! Search for the URLs of a filter that are stored with their parameters.
//!
//! Imports, clients and earlier settings store parameters that a node's setting would remove. So only the data can tell if `/list?page=2` is a
//! page of its own or a link to `/list`. The two pages are in different shards, so a coordinator decides for all nodes.
//!
//! A page without events is still no other page. So a URL that is not found keeps its parameters if the site has ever had a similar one: with the
//! same path, or with a parameter of the same name.

use super::{NO_SITE, UrlPredicate, holds_urls, loses_parameters};
use crate::data::calendar::Calendar;
use crate::data::time::{BucketStart, EventTime, Granularity};
use crate::data::web::canonical::{self, KeepParams};
use crate::query::condition::filter_by;
use crate::query::{Field, MAX_LIMIT, Predicate, SiteSelection};
use std::collections::{BTreeMap, BTreeSet};
use tidemark_proto::v1;
use v1::value::Kind;

/// Days that are searched besides the range of a query, before all others.
const RECENT_DAYS: i64 = 30;
/// Parameters that usually tell the origin of a link. They are no sign that two URLs are similar.
const LINK_MARKERS: [&str; 6] = ["from", "ref", "share", "source", "src", "via"];
/// Most examples of stored parameters that are compared with the setting of the nodes.
const MAX_EXAMPLES: usize = 100;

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
        self.0.iter().map(|(field, urls)| filter_by(field, urls)).collect()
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
        let filter = filter_by(self.field.name(), self.pending.keys());
        (self.rows_query((from, to), filter.clone()), StoredUrls::from_wire(vec![filter]))
    }

    /// Returns the query for the URLs with any parameters, on all days before `to`.
    pub fn query_for_similar(&self, to: EventTime) -> v1::Query {
        let dimension = self.field.name().to_owned();
        self.rows_query(
            (EventTime::EPOCH, to),
            v1::Filter { dimension, contains: Some("?".to_owned()), ..v1::Filter::default() },
        )
    }

    fn rows_query(&self, (from, to): (EventTime, EventTime), filter: v1::Filter) -> v1::Query {
        v1::Query {
            site: self.site.name().to_owned(),
            from: from.to_string(),
            to: to.to_string(),
            group_by: vec![self.field.name().to_owned()],
            filters: vec![filter],
            limit: MAX_LIMIT as u32,
            ..v1::Query::default()
        }
    }

    /// Returns a search for one URL of the answer with each parameter. Nodes tell in their replies if they would remove one.
    #[must_use]
    pub fn for_examples(&self, answer: &v1::Answer) -> Self {
        let examples: BTreeMap<&str, &str> =
            urls_in(answer).flat_map(|url| parameter_names(url).map(move |name| (name, url))).collect();
        let pending = examples.into_values().take(MAX_EXAMPLES).map(|url| (url.to_owned(), BTreeSet::new()));
        Self { site: self.site.clone(), field: self.field.clone(), pending: pending.collect() }
    }

    /// Moves the URLs that are similar to a row of the answer to `stored`.
    pub fn take_similar(&mut self, answer: &v1::Answer, stored: &mut StoredUrls) {
        let paths: BTreeSet<&str> = urls_in(answer).map(path).collect();
        let parameters: BTreeSet<&str> = urls_in(answer).flat_map(parameter_names).collect();
        self.take(stored, |url| {
            page_parameters(url)
                .iter()
                .any(|name| paths.contains(path(url)) || parameters.contains(name.as_str()))
        });
    }

    /// Returns true if a remaining URL has a parameter that makes the search for similar ones worth its cost.
    pub fn may_have_similar(&self) -> bool {
        self.pending.keys().any(|url| !page_parameters(url).is_empty())
    }

    /// Moves the URLs that have a row in the answer to `stored`.
    pub fn take_found(&mut self, answer: &v1::Answer, stored: &mut StoredUrls) {
        let rows: BTreeSet<&str> = urls_in(answer).collect();
        self.take(stored, |url| rows.contains(url));
    }

    fn take(&mut self, stored: &mut StoredUrls, is_page: impl Fn(&str) -> bool) {
        self.pending.retain(|url, names| {
            let is_taken = names.iter().any(|name| is_page(name));
            if is_taken {
                stored.0.entry(self.field.name().to_owned()).or_default().insert(url.clone());
            }
            !is_taken
        });
    }
}

fn urls_in(answer: &v1::Answer) -> impl Iterator<Item = &str> {
    answer.rows.iter().filter_map(|row| match &row.values.first()?.kind {
        Some(Kind::Text(url)) if url.contains('?') => Some(url.as_str()),
        _ => None,
    })
}

fn path(url: &str) -> &str {
    url.split_once('?').map_or(url, |(path, _)| path)
}

/// Returns the names of the parameters that can tell pages apart: neither those for analytics nor markers of links.
fn page_parameters(url: &str) -> Vec<String> {
    let Ok(page) = canonical::url(NO_SITE, url, &KeepParams::all()) else { return Vec::new() };
    parameter_names(&page.url).filter(|name| !LINK_MARKERS.contains(name)).map(str::to_owned).collect()
}

fn parameter_names(url: &str) -> impl Iterator<Item = &str> {
    let parameters = url.split_once('?').into_iter().flat_map(|(_, query)| query.split('&'));
    parameters.map(|parameter| parameter.split_once('=').map_or(parameter, |(name, _)| name))
}
