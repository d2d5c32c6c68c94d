//! Measures that count pages, such as the stories of each author.
//!
//! The time of publication is that of the page's events in the range, unless they disagree (`corrections`).

use super::regroup::{PageRows, value};
use super::{SITE, URL};
use crate::data::web::canonical::site_name;
use crate::pages::{Fact, publication_time_on};
use crate::query::Statistic;
use crate::query::partial::{PageSet, counted_hash};
use crate::query::statistic::read;
use std::ops::Range;
use tidemark_proto::v1::value::Kind;

/// Bits of a [`CountedPage`] that hold its counts.
pub(crate) const COUNT_BITS: u64 = 0b11;

/// Number of distinct pages. Each includes the pages of the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PageCount {
    /// All pages.
    Pages,
    /// Pages with a time of publication.
    Stories,
    /// Pages that were published within the range, or within the time step.
    NewStories,
}

impl PageCount {
    /// All of these measures.
    pub const ALL: [Self; 3] = [Self::Pages, Self::Stories, Self::NewStories];

    /// Returns the name in queries.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Pages => "url.count",
            Self::Stories => "url.stories",
            Self::NewStories => "url.new_stories",
        }
    }

    /// Returns the measure of this name.
    pub fn parse(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|count| count.name() == name)
    }

    /// Returns a plain measure that holds the place of the named one. No node is asked for it.
    pub(super) fn stand_in(name: &str) -> Option<String> {
        Self::parse(name).map(|_| format!("count({name})"))
    }

    pub(super) fn from_stand_in(name: &str) -> Option<Self> {
        Self::parse(name.strip_prefix("count(")?.strip_suffix(')')?)
    }

    /// Returns the last of the counts that include a page.
    pub(crate) fn narrowest<T: PartialOrd>(published: Option<T>, range: &Range<T>) -> Self {
        match published {
            None => Self::Pages,
            Some(time) if range.contains(&time) => Self::NewStories,
            Some(_) => Self::Stories,
        }
    }
}

/// Hash of a page, with the narrowest [`PageCount`] of each of its events in the lowest bits.
#[derive(Clone, Copy, Debug)]
pub(crate) struct CountedPage(pub(crate) u64);

impl CountedPage {
    pub(crate) const fn new(hash: u64, count: PageCount) -> Self {
        Self((hash & !COUNT_BITS) | count as u64)
    }

    /// Returns the page's [`counted_hash`].
    pub(crate) const fn hash(self) -> u64 {
        self.0 & !COUNT_BITS
    }

    pub(crate) const fn is_in(self, count: PageCount) -> bool {
        (self.0 & COUNT_BITS) >= count as u64
    }

    /// Returns true if the story is new by some of its events, and old by others.
    pub(super) const fn is_disputed(self) -> bool {
        self.0 & COUNT_BITS == COUNT_BITS
    }
}

impl<'a> PageRows<'a> {
    /// Returns the site and the URL of a row, unless all its pages are packed.
    pub(super) fn page(self, row: usize) -> Option<(&'a str, &'a str)> {
        let url = value(self.partial, self.group(URL)?, row);
        let site = self.query.site.only().or_else(|| Some(value(self.partial, self.group(SITE)?, row)))?;
        (!url.is_empty()).then_some((site, url))
    }

    /// Returns an upper bound on the [counted pages](Self::counted_pages) of all rows.
    pub(super) fn max_pages(self) -> usize {
        (0..self.partial.len()).map(|row| 1 + self.partial.packed_pages(row).map_or(0, PageSet::len)).sum()
    }

    /// Returns the pages that a row stands for.
    pub(super) fn counted_pages(self, row: usize) -> impl Iterator<Item = CountedPage> {
        // Files and errors have rows too, but no views.
        let has_views = read(&self.partial.measures[0], row, Statistic::Count) != Some(Kind::Integer(0));
        let own = self.page(row).filter(|_| has_views).map(|(site, url)| {
            let site = site_name(site);
            let group = self.group(Fact::PublishedAt.name());
            let published = group.and_then(|group| {
                publication_time_on(&site, self.calendars, value(self.partial, group, row))
            });
            CountedPage::new(
                counted_hash(&site, url),
                PageCount::narrowest(published, &self.query.step_range(self.partial.time[row])),
            )
        });
        self.partial.packed_pages(row).into_iter().flat_map(PageSet::pages).chain(own)
    }

    pub(super) fn group(self, name: &str) -> Option<usize> {
        self.query.group_by.iter().position(|field| field.name() == name)
    }
}
