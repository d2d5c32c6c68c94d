//! Facts that stand beside their page: `url,url.title`.
//!
//! Owns: the query without them, and their columns.
//! Does not own: facts without their page, and filters (`regroup`).
//!
//! Invariant: labels change neither the rows of an answer nor their order. So only the listed pages need facts.

use super::fields::{FactField, KnownPages, WantedPages, join_items};
use super::{SITE, first_group, position, text};
use crate::pages::{Fact, PageFacts};
use crate::query::SiteSelection;
use crate::query::answer::size::VALUE_BYTES;
use tidemark_proto::v1;
use v1::value::Kind;

/// Rows between two reservations of memory.
const ROWS_PER_CHECK: usize = 64;

/// Query whose rows get labels.
#[derive(Debug)]
pub struct Labels {
    /// The query without the labels.
    pub rows: v1::Query,
    site: SiteSelection,
    /// In the answer to `rows`.
    site_column: Option<usize>,
    labels: Vec<Label>,
}

#[derive(Debug)]
struct Label {
    field: FactField,
    /// In the final answer.
    column: usize,
    /// In the answer without labels.
    page_column: usize,
}

impl Labels {
    /// Separates the labels from a query of this site; `None` if it has none.
    pub fn split(query: &v1::Query, site: &SiteSelection) -> Option<Self> {
        let mut rows = query.clone();
        rows.group_by.retain(|name| as_label(name, query).is_none());
        let first = first_group(query);
        let site_column = position(&rows.group_by, SITE).map(|at| first + at);
        // Each site has its own page at a URL.
        if site.only().is_none() && site_column.is_none() {
            return None;
        }
        let mut labels = Vec::new();
        for (at, name) in query.group_by.iter().enumerate() {
            let Some(field) = as_label(name, query) else { continue };
            let page_column = first + position(&rows.group_by, field.page)?;
            labels.push(Label { field, column: first + at, page_column });
            // The parts of an export divide the rows. By its authors, a page could be in two of them.
            for filter in
                rows.filters.iter_mut().filter(|filter| filter.dimension == *name && filter.part.is_some())
            {
                filter.dimension = field.page.to_owned();
            }
        }
        (!labels.is_empty()).then(|| Self { rows, site: site.clone(), site_column, labels })
    }

    /// Returns the pages in the answer to [`rows`](Self::rows).
    pub fn pages(&self, answer: &v1::Answer) -> WantedPages {
        let mut pages = WantedPages::default();
        pages.facts.extend(self.facts());
        for row in &answer.rows {
            for labels in self.by_page() {
                pages.add(self.site(row), text(row, labels[0].page_column));
            }
        }
        pages
    }

    /// Returns their URLs, which may repeat.
    pub fn urls<'a>(&self, answer: &'a v1::Answer) -> Vec<&'a str> {
        answer
            .rows
            .iter()
            .flat_map(|row| self.by_page().map(|labels| text(row, labels[0].page_column)))
            .collect()
    }

    /// Returns the facts that the labels show.
    pub fn facts(&self) -> Vec<Fact> {
        self.labels.iter().map(|label| label.field.fact).collect()
    }

    /// Inserts the labels into that answer. Calls `reserve` with the bytes of the labels.
    ///
    /// # Errors
    /// The first error of `reserve`.
    pub fn insert<E>(
        &self,
        answer: &mut v1::Answer,
        facts: &KnownPages,
        reserve: &dyn Fn(usize) -> Result<(), E>,
    ) -> Result<(), E> {
        for Label { field, column, .. } in &self.labels {
            answer.columns.insert(*column, field.name());
        }
        let mut texts = Vec::new();
        for rows in answer.rows.chunks_mut(ROWS_PER_CHECK) {
            let mut bytes = 0;
            for row in rows {
                for labels in self.by_page() {
                    let url = text(row, labels[0].page_column);
                    let facts = facts.get(self.site(row), url);
                    texts.extend(labels.iter().map(|label| label.text(facts, url)));
                }
                row.values.reserve_exact(texts.len());
                for (label, text) in self.labels.iter().zip(texts.drain(..)) {
                    bytes += text.len() + VALUE_BYTES;
                    row.values.insert(label.column, v1::Value { kind: Some(Kind::Text(text)) });
                }
            }
            reserve(bytes)?;
        }
        Ok(())
    }

    /// Returns the runs of labels that describe the same page.
    fn by_page(&self) -> impl Iterator<Item = &[Label]> {
        self.labels.chunk_by(|a, b| a.page_column == b.page_column)
    }

    fn site<'a>(&'a self, row: &'a v1::Row) -> &'a str {
        self.site_column.map_or(self.site.name(), |column| text(row, column))
    }
}

impl Label {
    fn text(&self, facts: &PageFacts, url: &str) -> String {
        let values = self.field.values(facts, url);
        match self.field.fact {
            Fact::Author | Fact::Tag => join_items(&values),
            Fact::Title | Fact::Section | Fact::PublishedAt => values.concat(),
        }
    }
}

/// Returns the fact of this name if the query groups by its page.
pub(super) fn as_label(name: &str, query: &v1::Query) -> Option<FactField> {
    FactField::parse(name).filter(|field| position(&query.group_by, field.page).is_some())
}
