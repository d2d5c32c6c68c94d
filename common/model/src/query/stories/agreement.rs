//! The value on which all stored views of a page agree, for all pages of a site at once.
//!
//! The rule for facts chooses an agreed value whichever readers decide. Fewer days would prove nothing: the readers of a quiet page can be years apart.

use super::counts::{CountedPage, PageCount};
use super::regroup::PageRows;
use crate::data::events::list::SEPARATOR;
use crate::data::frames::cardinality::OTHER;
use crate::data::frames::dictionary::mix;
use crate::data::web::canonical::site_name;
use crate::pages::Fact;
use crate::query::partial::counted_hash;
use hashbrown::HashTable;
use std::sync::Arc;

/// Values that the views of some days state for one fact.
#[derive(Debug, Default)]
pub struct StatedValues {
    /// A list is one text, with its items in order.
    values: Vec<String>,
    pages: HashTable<StatedPage>,
}

#[derive(Clone, Copy, Debug)]
struct StatedPage {
    hash: u64,
    /// Position among the values; `None` if the views disagree.
    value: Option<u32>,
}

impl StatedValues {
    /// Reads packed rows by URL and by the fact. Packed pages do not keep their times of publication, so that fact only tells which pages have one.
    pub fn new(rows: PageRows<'_>, fact: Fact) -> Self {
        let Some(group) = rows.group(fact.name()) else { return Self::default() };
        let group = &rows.partial.groups[group];
        let mut pages: HashTable<StatedPage> = HashTable::with_capacity(rows.max_pages());
        for row in 0..rows.partial.len() {
            let id = group.ids[row];
            // `(other)` hides values, which may differ.
            let value = (!group.values.get(id).contains(OTHER)).then_some(id);
            let stating = rows
                .counted_pages(row)
                .filter(|page| fact != Fact::PublishedAt || page.is_in(PageCount::Stories));
            for hash in stating.map(CountedPage::hash) {
                let entry = pages.entry(mix(hash), |page| page.hash == hash, |page| mix(page.hash));
                let page = entry.or_insert(StatedPage { hash, value }).into_mut();
                if page.value != value {
                    page.value = None;
                }
            }
        }
        Self { values: group.values.iter().map(str::to_owned).collect(), pages }
    }

    /// Estimates the size in memory.
    pub fn bytes(&self) -> usize {
        let values = self.values.iter().map(|value| value.len() + size_of::<String>());
        self.pages.allocation_size() + values.sum::<usize>()
    }

    fn page(&self, hash: u64) -> Option<&StatedPage> {
        self.pages.find(mix(hash), |page| page.hash == hash)
    }

    fn text(&self, page: &StatedPage) -> Option<&str> {
        Some(self.values[page.value? as usize].as_str())
    }
}

/// Stated values of all stored days.
#[derive(Debug)]
pub struct Agreement {
    /// The fact that they state.
    pub fact: Fact,
    /// The oldest days first, which have the most pages.
    pub periods: Vec<Arc<StatedValues>>,
}

impl Agreement {
    /// Returns the items of a page's value; `None` if its views disagree, or if it has none.
    pub fn items(&self, site: &str, url: &str) -> Option<Vec<&str>> {
        let value = self.value(counted_hash(&site_name(site), url))?;
        Some(if self.fact.list().is_some() { value.split(SEPARATOR).collect() } else { vec![value] })
    }

    /// Returns true if the views of some page disagree.
    pub fn has_disputes(&self) -> bool {
        self.periods.iter().enumerate().any(|(at, days)| {
            days.pages.iter().any(|page| {
                let Some(value) = days.text(page) else { return true };
                // One earlier period is enough, because the others are compared with it, too.
                let mut earlier =
                    self.periods[..at].iter().filter_map(|days| Some(days.text(days.page(page.hash)?)));
                earlier.next().is_some_and(|other| other != Some(value))
            })
        })
    }

    /// Returns true if some view has stated the fact for the page with this hash.
    pub(super) fn has_page(&self, hash: u64) -> bool {
        self.periods.iter().any(|days| days.page(hash).is_some())
    }

    pub(super) fn value(&self, hash: u64) -> Option<&str> {
        let mut values = self.periods.iter().filter_map(|days| Some(days.text(days.page(hash)?)));
        let first = values.next()??;
        values.all(|value| value == Some(first)).then_some(first)
    }
}
