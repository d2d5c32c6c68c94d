//! Measures that count pages, such as the stories of each author.
//!
//! Owns: their names, and the pages that each one counts.
//! Does not own: the rows (`regroup`).
//!
//! The time of publication is that of the page's events in the range. Looking up the facts of all pages would read them a second time.

use crate::data::time::EventTime;
use std::ops::Range;

/// Number of distinct pages. Each includes the pages of the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PageCount {
    /// All pages.
    Pages,
    /// Pages with a time of publication.
    Stories,
    /// Pages that were published within the range.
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
    pub(crate) fn narrowest(published: Option<EventTime>, range: &Range<EventTime>) -> Self {
        match published {
            None => Self::Pages,
            Some(time) if range.contains(&time) => Self::NewStories,
            Some(_) => Self::Stories,
        }
    }
}
