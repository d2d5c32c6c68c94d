//! Facts of pages as fields of a query: `url.title`, `visit_story.author`.

use super::counts::PageCount;
use super::{URL, field_names, include, order_position, rename_measure};
use crate::data::events::list::Items;
use crate::data::excerpt::quoted;
use crate::data::frames::cardinality::OTHER;
use crate::data::schema::{PREVIOUS_URL, Schema};
use crate::data::web::canonical::{is_site_list, listed_sites};
use crate::data::web::visits::{RECENT_STORY, VISIT_ENTRY, VISIT_STORY};
use crate::pages::{Fact, PageFacts, is_name, page_name, split_page_name};
use crate::query::condition::{format_value, read_list};
use crate::query::{DateField, Field, Predicate, QueryError, limits};
use smallvec::SmallVec;
use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};
use std::sync::Arc;
use tidemark_proto::v1;

/// Fields that name a page.
pub const PAGE_FIELDS: [&str; 5] = [URL, VISIT_STORY, VISIT_ENTRY, PREVIOUS_URL, RECENT_STORY];

/// Fact of the page that a field names.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FactField {
    /// One of [`PAGE_FIELDS`].
    pub page: &'static str,
    /// The fact.
    pub fact: Fact,
    /// Set if the field is derived from the fact, which is the time of publication.
    pub derived: Option<DateField>,
}

impl FactField {
    /// Parses a name like `url.title`. The schema may lack its dimensions.
    pub fn parse(name: &str) -> Option<Self> {
        let (page, fact) = split_page(name)?;
        Self::all_of(page).find(|field| field.fact_name() == fact)
    }

    fn all_of(page: &'static str) -> impl Iterator<Item = Self> {
        let stored = Fact::ALL.map(|fact| Self { page, fact, derived: None });
        let derived =
            DateField::OF_PAGES.map(|field| Self { page, fact: Fact::PublishedAt, derived: Some(field) });
        stored.into_iter().chain(derived)
    }

    /// Returns true for a name like `url.story_age`. No list of pages can stand for a filter by it.
    pub(super) fn depends_on_day(name: &str) -> bool {
        Self::parse(name).and_then(|field| field.derived).is_some_and(DateField::depends_on_day)
    }

    /// Returns the name of the field that says the same about an event's own page.
    pub fn fact_name(self) -> &'static str {
        self.derived.map_or(self.fact.name(), DateField::name)
    }

    fn missing_dimension(self, schema: &Schema) -> Option<&'static str> {
        [self.page, self.fact.name()]
            .into_iter()
            .find(|name| *name != URL && schema.dimension_index(name).is_none())
    }

    /// Returns the name in queries.
    pub fn name(self) -> String {
        format!("{}.{}", self.page, self.fact_name())
    }

    /// Returns the rows in which a page counts. Pages beyond the limit on values have lost their names, and so their facts.
    pub(super) fn values<'a>(self, facts: &'a PageFacts, url: &str) -> Items<'a> {
        match facts.values(self.fact) {
            [] => SmallVec::from([if url == OTHER { OTHER } else { "" }]),
            values => values.iter().map(String::as_str).collect(),
        }
    }
}

fn split_page(name: &str) -> Option<(&'static str, &str)> {
    let (page, rest) = name.split_once('.')?;
    Some((PAGE_FIELDS.into_iter().find(|known| *known == page)?, rest))
}

/// Returns the names of all facts that a schema has.
pub fn fact_fields(schema: &Schema) -> Vec<String> {
    let fields = PAGE_FIELDS.into_iter().flat_map(FactField::all_of);
    let known = fields.filter(|field| field.missing_dimension(schema).is_none());
    known.map(FactField::name).collect()
}

/// Facts that were looked up, by site and URL.
#[derive(Debug, Default)]
pub struct KnownPages(pub BTreeMap<String, FactsByUrl>);

/// Facts of some pages of one site.
pub type FactsByUrl = Arc<HashMap<String, Arc<PageFacts>>>;

impl KnownPages {
    /// Adds the result of the lookup for a site or a list of sites.
    pub fn add(&mut self, list: &str, pages: FactsByUrl) {
        if !is_site_list(list) {
            self.0.insert(list.to_owned(), pages);
            return;
        }
        for (name, facts) in pages.iter() {
            let (site, url) = split_page_name(list, name);
            Arc::make_mut(self.0.entry(site.to_owned()).or_default())
                .insert(url.to_owned(), Arc::clone(facts));
        }
    }

    pub(super) fn get(&self, site: &str, url: &str) -> &PageFacts {
        self.0.get(site).and_then(|pages| pages.get(url)).map_or(PageFacts::none(), Arc::as_ref)
    }
}

/// Facts that an answer needs, and their pages.
#[derive(Debug, Default)]
pub struct WantedPages {
    /// The facts.
    pub facts: BTreeSet<Fact>,
    /// URLs by site.
    pub urls: BTreeMap<String, HashSet<String>>,
}

impl WantedPages {
    /// Returns the names of the pages in the lookup for a site or a list of sites.
    pub fn names(&self, list: &str) -> Vec<Cow<'_, str>> {
        let mut names = Vec::new();
        for site in listed_sites(list) {
            names.extend(self.urls.get(site).into_iter().flatten().map(|url| page_name(list, site, url)));
        }
        names
    }

    pub(super) fn add(&mut self, site: &str, url: &str) {
        let is_listed = self.urls.get(site).is_some_and(|urls| urls.contains(url));
        if !is_listed && is_name(url) {
            self.urls.entry(site.to_owned()).or_default().insert(url.to_owned());
        }
    }
}

/// Filter on a fact. It matches lists and spellings like a filter on the fact's dimension.
#[derive(Debug)]
pub(super) struct FactCondition {
    pub(super) field: FactField,
    pub(super) predicate: Predicate,
}

impl FactCondition {
    /// Returns the conditions of a query whose stand-in is valid.
    pub(super) fn in_query(query: &v1::Query) -> Vec<Self> {
        query.filters.iter().filter_map(Self::parse).collect()
    }

    fn parse(filter: &v1::Filter) -> Option<Self> {
        let field = FactField::parse(&filter.dimension)?;
        let predicate =
            Predicate::parse(filter).ok()?.for_field(&Field::Dimension(field.fact_name().to_owned()));
        Some(Self { field, predicate })
    }

    pub(super) fn passes(&self, facts: &KnownPages, site: &str, url: &str) -> bool {
        debug_assert_eq!(self.field.derived, None);
        if url == OTHER {
            return self.predicate.passes_on(site, OTHER);
        }
        facts.get(site, url).passes(site, self.field.fact, &self.predicate)
    }
}

/// Returns the filters that nodes can apply.
pub(super) fn plain_filters(query: &v1::Query) -> Vec<v1::Filter> {
    query.filters.iter().filter(|filter| FactField::parse(&filter.dimension).is_none()).cloned().collect()
}

/// Writes several authors or tags as one text, like the list of a filter.
pub(super) fn join_items(items: &[&str]) -> String {
    items.iter().map(|item| format_value(item)).reduce(|list, item| list + ", " + &item).unwrap_or_default()
}

/// Splits the authors or tags that stand beside their page in an answer.
pub fn split_items(text: &str) -> Vec<String> {
    read_list(text).iter().map(|item| item.trim().to_owned()).filter(|item| !item.is_empty()).collect()
}

/// Returns a plain query that is valid if this one is; `None` if it names no fact and counts no pages.
///
/// # Errors
/// If a fact is unknown, or the schema lacks its dimensions.
pub fn stand_in(query: &v1::Query, schema: &Schema) -> Result<Option<v1::Query>, QueryError> {
    let counts_pages = query.measures.iter().any(|name| rename_measure(name, PageCount::stand_in).is_some());
    if !counts_pages && field_names(query).all(|name| split_page(name).is_none()) {
        return Ok(None);
    }
    limits::check_query(query)?;
    let mut plain = v1::Query { group_by: Vec::new(), ..query.clone() };
    for (at, name) in query.group_by.iter().enumerate() {
        let field = format!("groupBy[{at}]");
        if query.group_by[..at].contains(name) {
            return Err(QueryError::new(field, "is listed already"));
        }
        include(&mut plain.group_by, plain_name(name, schema, field)?);
    }
    for field in query.group_by.iter().filter_map(|name| FactField::parse(name)) {
        include(&mut plain.group_by, field.page);
    }
    for (at, filter) in plain.filters.iter_mut().enumerate() {
        filter.dimension =
            plain_name(&filter.dimension, schema, format!("filters[{at}].dimension"))?.to_owned();
    }
    if counts_pages {
        if !query.versus.is_empty() {
            return Err(QueryError::new("versus", "cannot compare numbers of pages: ask for each range"));
        }
        for name in &mut plain.measures {
            if let Some(renamed) = rename_measure(name, PageCount::stand_in) {
                *name = renamed;
            }
        }
        plain.order_by = plain.measures[order_position(query)?].clone();
    }
    Ok(Some(plain))
}

/// Returns the dimension of a fact, and any other name as it is.
fn plain_name<'a>(name: &'a str, schema: &Schema, field: String) -> Result<&'a str, QueryError> {
    let Some((page, _)) = split_page(name) else { return Ok(name) };
    let Some(parsed) = FactField::parse(name) else {
        let names = Vec::from_iter(FactField::all_of(page).map(FactField::name)).join(", ");
        return Err(QueryError::new(
            field,
            format!("{} is not a fact of a page: give one of {names}", quoted(name)),
        ));
    };
    match parsed.missing_dimension(schema) {
        Some(missing) => {
            Err(QueryError::new(field, format!("the setting `dimensions` leaves out {missing}: add it")))
        }
        None => Ok(parsed.fact_name()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn items_read_back_as_they_are_joined() {
        let items = ["storm", "Paris, Texas", "5\" screens", "Ann Lee"];
        assert_eq!(join_items(&items[..2]), r#"storm, "Paris, Texas""#);
        for len in 0..=items.len() {
            assert_eq!(split_items(&join_items(&items[..len])), items[..len]);
        }
    }

    #[test]
    fn a_fact_needs_its_dimensions() {
        let schema = Schema::new(vec!["title".to_owned()], Schema::default().measures().to_vec()).unwrap();
        assert_eq!(fact_fields(&schema), ["url.title"]);
        for (name, remedy) in [
            ("url.author", "leaves out author"),
            ("visit_story.title", "leaves out visit_story"),
            ("url.headline", "give one of url.title"),
            ("url.title", "listed already"),
        ] {
            let query = v1::Query { group_by: vec!["url.title".into(), name.into()], ..v1::Query::default() };
            let error = stand_in(&query, &schema).unwrap_err();
            assert!(error.field == "groupBy[1]" && error.message.contains(remedy), "{error}");
        }
    }
}
