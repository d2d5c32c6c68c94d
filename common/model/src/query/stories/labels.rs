//! Facts that stand beside their page: `url,url.title`.
//!
//! Invariant: labels change neither the rows of an answer nor their order. So only the listed pages need facts.

use super::fields::{FactField, KnownPages, WantedPages, join_items};
use super::{SITE, first_group, position, text};
use crate::pages::{Fact, PageFacts};
use crate::query::SiteSelection;
use crate::query::answer::size::VALUE_BYTES;
use crate::query::change::{EncodedAnswer, EncodedRows};
use std::sync::Arc;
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
            Fact::Title | Fact::Section | Fact::PublishedAt | Fact::Length => values.concat(),
        }
    }
}

/// The last rows of a live list, without and with their labels. A row that stays keeps its encoded texts, which are most of its bytes.
#[derive(Debug, Default)]
pub struct LabelledRows {
    plain: Arc<EncodedRows>,
    labelled: Arc<EncodedRows>,
}

impl LabelledRows {
    /// Returns an answer with only the rows that need labels.
    pub fn entering(&self, answer: &EncodedAnswer) -> v1::Answer {
        let positions = answer.rows.positions_in(&self.plain).enumerate();
        answer.decode_rows(positions.filter_map(|(at, was)| was.is_none().then_some(at)))
    }

    /// Returns the answer with all labels, given its [`entering`](Self::entering) rows with theirs.
    pub fn advance(&mut self, answer: &EncodedAnswer, entering: v1::Answer) -> EncodedAnswer {
        let mut rows = EncodedRows::with_capacity(answer.rows.count(), self.labelled.message_bytes());
        let mut entered = 0;
        for (at, was) in answer.rows.positions_in(&self.plain).enumerate() {
            if let Some(was) = was {
                rows.splice((&self.labelled, was), (&answer.rows, at));
            } else {
                rows.push(&entering.rows[entered]);
                entered += 1;
            }
        }
        *self = Self { plain: Arc::clone(&answer.rows), labelled: Arc::new(rows) };
        EncodedAnswer {
            columns: entering.columns.into(),
            rows: Arc::clone(&self.labelled),
            facts: entering.facts.unwrap_or_default(),
        }
    }
}

/// Returns the fact of this name if the query groups by its page.
pub(super) fn as_label(name: &str, query: &v1::Query) -> Option<FactField> {
    FactField::parse(name)
        .filter(|field| field.derived.is_none() && position(&query.group_by, field.page).is_some())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn list(rows: &[(&str, u64)], title: Option<&str>) -> v1::Answer {
        let row = |&(url, views): &(&str, u64)| {
            let texts = [url.to_owned()].into_iter().chain(title.map(|title| format!("{title} of {url}")));
            v1::Row {
                values: texts
                    .map(Kind::Text)
                    .chain([Kind::Integer(views)])
                    .map(|kind| v1::Value { kind: Some(kind) })
                    .collect(),
            }
        };
        v1::Answer { rows: rows.iter().map(row).collect(), ..v1::Answer::default() }
    }

    #[test]
    fn only_entering_rows_need_labels_and_the_others_have_the_same_bytes_as_with_new_ones() {
        let mut labelled = LabelledRows::default();
        for (rows, entering) in [
            (&[("/a", 2), ("/b", 1)][..], 0..2),
            (&[("/b", 300), ("/c", 3), ("/a", 2)], 1..2),
            (&[("/c", 400)], 0..0),
            (&[("/a", 500), ("/c", 400)], 0..1),
        ] {
            let plain = list(rows, None).into();
            assert_eq!(labelled.entering(&plain).rows, list(&rows[entering.clone()], None).rows);
            let answer = labelled.advance(&plain, list(&rows[entering], Some("Title")));
            assert_eq!(answer.rows, EncodedAnswer::from(list(rows, Some("Title"))).rows);
        }
    }
}
