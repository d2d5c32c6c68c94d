//! Pages whose views disagree about a fact, as after a corrected byline.

use super::agreement::Agreement;
use super::counts::{CountedPage, PageCount};
use super::fields::WantedPages;
use super::regroup::{PageRows, value};
use super::{SITE, URL, with_all_rows};
use crate::data::web::canonical::site_name;
use crate::pages::{Fact, is_name};
use crate::query::MAX_FILTER_VALUES;
use crate::query::partial::counted_hash;
use std::collections::BTreeMap;
use tidemark_proto::v1;

/// Most pages that a query [seeks](crate::query::Query::sought_pages).
pub const MAX_SOUGHT_PAGES: usize = 50_000;

/// Pages by their [`counted_hash`].
pub type PageNames = BTreeMap<u64, PageName>;

/// Identity of a page.
#[derive(Clone, Debug)]
pub struct PageName {
    /// The site.
    pub site: String,
    /// The URL, spelled as in the rows of answers.
    pub url: String,
}

/// Corrected pages of some rows.
#[derive(Debug, Default)]
pub struct Corrections {
    /// By the hash of a page: the facts about which its views disagree.
    disputed: BTreeMap<u64, Vec<Fact>>,
    /// Those of these pages whose URLs are known so far.
    pub names: PageNames,
    /// By hash and time step: stories that some rows show without their time of publication, as the views of an app do.
    dated: BTreeMap<(u64, u32), CountedPage>,
    /// Hashes of the pages whose views of some step have no such time at all.
    undated: Vec<u64>,
}

impl Corrections {
    /// Finds the pages that have several values of one of these facts.
    pub fn find(rows: PageRows<'_>, facts: &[Fact]) -> Self {
        let mut corrections = Self::default();
        let groups = Vec::from_iter(facts.iter().filter_map(|&fact| Some((fact, rows.group(fact.name())?))));
        let mut pages = Vec::with_capacity(rows.max_pages());
        for (row, &step) in (0..).zip(&rows.partial.time) {
            pages.extend(rows.counted_pages(row as usize).map(|page| PageInRow { page, row, step }));
        }
        pages.sort_unstable_by_key(|seen| seen.page.hash());
        for same in pages.chunk_by_mut(|a, b| a.page.hash() == b.page.hash()) {
            for &(fact, group) in &groups {
                let differs = if fact == Fact::PublishedAt {
                    corrections.note_missing_times(same);
                    times_differ(same)
                } else {
                    names_differ(same, rows, group)
                };
                if differs {
                    corrections.disputed.entry(same[0].page.hash()).or_default().push(fact);
                }
            }
        }
        corrections.with_names(rows)
    }

    fn note_missing_times(&mut self, same: &mut [PageInRow]) {
        same.sort_unstable_by_key(|seen| seen.step);
        for step in same.chunk_by(|a, b| a.step == b.step) {
            let page = CountedPage(step.iter().fold(0, |bits, seen| bits | seen.page.0));
            if !page.is_in(PageCount::Stories) {
                self.undated.extend((self.undated.last() != Some(&page.hash())).then_some(page.hash()));
            } else if step.iter().any(|seen| !seen.page.is_in(PageCount::Stories)) {
                self.dated.insert((page.hash(), step[0].step), page);
            }
        }
    }

    /// Returns true if views of other days may show that a page is a story.
    pub const fn has_undated_pages(&self) -> bool {
        !self.undated.is_empty()
    }

    /// Lets the facts decide for the pages that have a time of publication only on other days.
    #[must_use]
    pub fn with_stories(mut self, stories: &Agreement, rows: PageRows<'_>) -> Self {
        for hash in std::mem::take(&mut self.undated).into_iter().filter(|&hash| stories.has_page(hash)) {
            let facts = self.disputed.entry(hash).or_default();
            facts.extend((!facts.contains(&Fact::PublishedAt)).then_some(Fact::PublishedAt));
        }
        self.with_names(rows)
    }

    /// Returns a page of a time step with the counts that any of its rows give it.
    pub(super) fn dated(&self, page: CountedPage, step: u32) -> CountedPage {
        self.dated.get(&(page.hash(), step)).copied().unwrap_or(page)
    }

    /// Finds the pages of these rows that have no agreed value; `None` if a filter cannot list them.
    pub fn without_agreement(rows: PageRows<'_>, agreement: &Agreement) -> Option<Self> {
        let mut corrections = Self::default();
        for page in (0..rows.partial.len()).flat_map(|row| rows.counted_pages(row)) {
            if agreement.value(page.hash()).is_none() {
                corrections.disputed.insert(page.hash(), vec![agreement.fact]);
            }
            if corrections.disputed.len() > MAX_FILTER_VALUES {
                return None;
            }
        }
        Some(corrections.with_names(rows))
    }

    fn with_names(mut self, rows: PageRows<'_>) -> Self {
        if !self.disputed.is_empty() {
            self.names.extend(find_names(rows, &self.unnamed()));
        }
        self
    }

    /// Returns the hashes of the pages without a URL, ascending.
    pub fn unnamed(&self) -> Vec<u64> {
        self.disputed.keys().copied().filter(|hash| !self.names.contains_key(hash)).collect()
    }

    pub(super) fn add_pages(&self, pages: &mut WantedPages) {
        pages.facts.extend(self.disputed.values().flatten());
        for PageName { site, url } in self.names.values() {
            pages.add(site, url);
        }
    }

    /// Returns the name and the disputed facts of a corrected page.
    pub(super) fn get(&self, page: CountedPage) -> Option<(&PageName, &[Fact])> {
        Some((self.names.get(&page.hash())?, self.disputed.get(&page.hash())?.as_slice()))
    }
}

/// Returns the query for the URLs of another query's pages. It has no filter on dimensions, so that totals can answer.
pub fn names_query(by_page: &v1::Query) -> v1::Query {
    let mut query = by_page.clone();
    query.group_by.retain(|name| name == SITE || name == URL);
    query.filters.retain(|filter| filter.dimension == SITE || filter.dimension == URL);
    query.measures.truncate(1);
    with_all_rows(query)
}

/// Returns those of some pages that have a row of their own. The hashes ascend.
pub fn find_names(rows: PageRows<'_>, hashes: &[u64]) -> PageNames {
    let mut names = PageNames::new();
    for (site, url) in (0..rows.partial.len()).filter_map(|row| rows.page(row)) {
        let hash = counted_hash(&site_name(site), url);
        if hashes.binary_search(&hash).is_ok() {
            names.entry(hash).or_insert_with(|| PageName { site: site.to_owned(), url: url.to_owned() });
        }
    }
    names
}

struct PageInRow {
    page: CountedPage,
    row: u32,
    step: u32,
}

/// Returns true if the rows of one page have several names in a group.
fn names_differ(same: &[PageInRow], rows: PageRows<'_>, group: usize) -> bool {
    let mut names =
        same.iter().map(|seen| value(rows.partial, group, seen.row as usize)).filter(|name| is_name(name));
    same.len() > 1 && names.next().is_some_and(|first| names.any(|name| name != first))
}

/// Returns true if the times of one page give it two counts within a step. Any story is new in one step and old in the next. The steps ascend.
fn times_differ(same: &[PageInRow]) -> bool {
    same.chunk_by(|a, b| a.step == b.step)
        .any(|step| CountedPage(step.iter().fold(0, |bits, seen| bits | seen.page.0)).is_disputed())
}
