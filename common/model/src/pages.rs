//! Facts of pages: headline, authors, section, tags, time of publication and length.
//!
//! Each view states the facts of its page, and views can differ: an editor corrects a headline, or a stranger makes one up. A `lookup` reads what
//! the views state, with plain queries (`question`). Where they differ, the `rule` lets the latest readers decide.
//!
//! Invariant: the facts of a page are a function of its events and the date. They depend on no range, no other page, and no stored form that keeps events.

mod lookup;
mod question;
mod rule;
mod site_lists;

pub use lookup::{Finding, Lookup, PageViews, Quality, Request};
pub(crate) use question::viewers_measure;
pub use question::{Days, FactSource, Question};
pub use site_lists::{page_name, site_lists, split_page_name};

use crate::data::calendar::{SiteCalendars, Timezone};
use crate::data::events::list::ListDimension;
use crate::data::events::timestamp::parse_plain_utc;
use crate::data::frames::cardinality::OTHER;
use crate::data::time::EventTime;
use crate::data::web::story::date::Publication;
use crate::data::web::story::length::STORY_LENGTH;
use crate::query::Predicate;

/// Dimension that describes a page rather than its reader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Fact {
    /// The headline.
    Title,
    /// The authors.
    Author,
    /// The section.
    Section,
    /// The tags.
    Tag,
    /// The time of publication.
    PublishedAt,
    /// The band of its number of words.
    Length,
}

impl Fact {
    /// All facts.
    pub const ALL: [Self; 6] =
        [Self::Title, Self::Author, Self::Section, Self::Tag, Self::PublishedAt, Self::Length];

    /// Returns the name of the dimension.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Title => "title",
            Self::Author => "author",
            Self::Section => "section",
            Self::Tag => "tag",
            Self::PublishedAt => "published_at",
            Self::Length => STORY_LENGTH,
        }
    }

    /// Returns the fact that a dimension states.
    pub fn from_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|fact| fact.name() == name)
    }

    pub(crate) fn list(self) -> Option<ListDimension> {
        ListDimension::from_name(self.name())
    }
}

type ByFact<T> = [T; Fact::ALL.len()];

/// Facts of one page, spelled as they are stored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PageFacts(ByFact<Vec<String>>);

impl PageFacts {
    /// Returns the facts of a page without views.
    pub fn none() -> &'static Self {
        static NONE: PageFacts = PageFacts([const { Vec::new() }; Fact::ALL.len()]);
        &NONE
    }

    /// Returns the values of a fact, ascending. Only authors and tags can be several.
    pub fn values(&self, fact: Fact) -> &[String] {
        &self.0[fact as usize]
    }

    /// Returns the first value of a fact, or the empty text.
    pub fn value(&self, fact: Fact) -> &str {
        self.values(fact).first().map_or("", String::as_str)
    }

    /// Returns true if an event with these facts would satisfy a condition, which comes from [`Predicate::for_field`].
    pub fn passes(&self, site: &str, fact: Fact, predicate: &Predicate) -> bool {
        match fact.list() {
            Some(list) => predicate.passes_on(site, &list.join(self.values(fact).iter().map(String::as_str))),
            None => predicate.passes_on(site, self.value(fact)),
        }
    }

    /// Estimates the size in memory.
    pub fn bytes(&self) -> usize {
        let values = self.0.iter().flatten().map(|value| value.len() + size_of::<String>());
        size_of::<Self>() + values.sum::<usize>()
    }
}

/// Leaves out the empty text and `(other)`.
impl<'a> FromIterator<(Fact, &'a str)> for PageFacts {
    fn from_iter<I: IntoIterator<Item = (Fact, &'a str)>>(values: I) -> Self {
        let mut facts = Self::default();
        for (fact, value) in values.into_iter().filter(|(_, value)| is_name(value)) {
            facts.0[fact as usize].push(value.to_owned());
        }
        for values in &mut facts.0 {
            values.sort_unstable();
            values.shrink_to_fit();
        }
        facts
    }
}

/// Reads a stored time of publication as on a site in UTC. Summaries keep this time, so that they depend on no setting.
pub fn publication_time(text: &str) -> Option<EventTime> {
    // A count of a year's stories reads millions, nearly all in the form that an edge writes.
    if text.starts_with("20")
        && let Some(ms) = parse_plain_utc(text.as_bytes())
    {
        return Some(EventTime::from_unix_ms(ms));
    }
    // The parser would try all its forms on these.
    if is_name(text) { Publication::parse(text).map(Publication::time) } else { None }
}

/// Reads a stored time of publication of a site.
pub fn publication_time_on(site: &str, calendars: &SiteCalendars, text: &str) -> Option<EventTime> {
    if needs_zone(text) {
        publication_time_in(text, &calendars.of(site).timezone)
    } else {
        publication_time(text)
    }
}

/// Reads a stored time of publication of a site in this zone.
pub(crate) fn publication_time_in(text: &str, timezone: &Timezone) -> Option<EventTime> {
    if needs_zone(text) { Some(Publication::parse(text)?.time_in(timezone)) } else { publication_time(text) }
}

fn needs_zone(text: &str) -> bool {
    is_name(text) && !text.ends_with('Z')
}

/// Returns false for the texts that stand for no value or for many.
pub fn is_name(value: &str) -> bool {
    !value.is_empty() && value != OTHER
}
