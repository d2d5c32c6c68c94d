//! Page of the newspaper: its address, its byline, and its effect on readers.

use super::profile::{AUTHORS, Headline, SECTIONS};
use crate::traffic::dimension;
use crate::traffic::random::{Random, pick};
use bytes::Bytes;
use jiff::Timestamp;
use rand::RngExt as _;
use tidemark_model::data::events::list::ListDimension;
use tidemark_model::data::web::story::length::{self, STORY_LENGTH};
use tidemark_proto::v1::event::DimensionsEntry;

pub(in crate::traffic) struct Page {
    pub(in crate::traffic) url: Bytes,
    pub(in crate::traffic) median_bytes: f64,
    pub(super) median_engaged_ms: f64,
    pub(super) title: DimensionsEntry,
    pub(super) section: Option<DimensionsEntry>,
    /// Present for stories.
    pub(super) byline: Option<Byline>,
    /// Weight for winning subscribers.
    pub(super) appeal: f64,
    pub(super) is_in_depth: bool,
}

pub(super) struct Byline {
    pub(super) authors: DimensionsEntry,
    pub(super) tags: DimensionsEntry,
    pub(super) published_at: DimensionsEntry,
    pub(super) length: DimensionsEntry,
}

impl Byline {
    fn new(authors: Vec<&str>, tags: &str, published: Timestamp, words: u64) -> Self {
        Self {
            authors: dimension("author", ListDimension::Author.join(authors)),
            tags: dimension("tag", ListDimension::Tag.join(tags.split(','))),
            published_at: dimension("published_at", published.strftime("%Y-%m-%dT%H:%M:00Z").to_string()),
            length: dimension(STORY_LENGTH, length::band(words)),
        }
    }
}

impl Page {
    pub(super) fn plain(url: &str, title: &str, section: Option<&'static str>) -> Self {
        Self {
            url: url.to_owned().into(),
            median_bytes: 64_000.0,
            median_engaged_ms: 11_000.0,
            title: dimension("title", title.to_owned()),
            section: section.map(|section| dimension("section", section)),
            byline: None,
            appeal: 0.0,
            is_in_depth: false,
        }
    }

    /// Returns a page that readers find at any time. With a time of publication, it is an old story.
    pub(super) fn guide(url: &str, title: &str, published_ms: Option<i64>) -> Self {
        let published = published_ms.and_then(|ms| Timestamp::from_millisecond(ms).ok());
        let byline = published.map(|time| Byline::new(vec![AUTHORS[0]], "History", time, 1_400));
        Self { byline, ..Self::plain(url, title, Some("Guides")) }
    }

    pub(super) fn story(headline: &Headline<'_>, published_ms: i64, random: &mut Random) -> Self {
        let section =
            SECTIONS.iter().find(|section| section.name == headline.section).unwrap_or(&SECTIONS[0]);
        debug_assert_eq!(section.name, headline.section);
        let is_investigation = headline.tags.contains("Investigation");
        let mut authors = vec![pick(random, &AUTHORS[section.authors.clone()])];
        if is_investigation || random.random_bool(0.1) {
            authors.push(pick(random, &AUTHORS));
            authors.dedup();
        }
        let (appeal, engaged_ms) = if is_investigation {
            (8.0, 70_000.0)
        } else if section.is_in_depth {
            (2.0, 56_000.0)
        } else {
            (0.5, 42_000.0)
        };
        let published = Timestamp::from_millisecond(published_ms).unwrap_or_default();
        let url =
            format!("/{}/{}/{}", slug(section.name), published.strftime("%Y/%m/%d"), slug(headline.title));
        let median_bytes: f64 = random.random_range(35_000.0..160_000.0);
        // A story that holds its readers longer has more words.
        let words = median_bytes * engaged_ms / 7_000_000.0;
        Self {
            median_bytes,
            median_engaged_ms: engaged_ms * random.random_range(0.85..1.15),
            byline: Some(Byline::new(authors, headline.tags, published, words as u64)),
            appeal,
            is_in_depth: section.is_in_depth,
            ..Self::plain(&url, headline.title, Some(section.name))
        }
    }

    /// Returns the percentage of the page that a reader sees in this time. The first screen shows a fifth, and a larger page takes longer.
    pub(super) fn depth(&self, engaged_ms: i64) -> i64 {
        let whole_ms = 50_000.0 + self.median_bytes / 2.0;
        (20.0 + 80.0 * engaged_ms as f64 / whole_ms).min(100.0) as i64
    }

    /// Returns the factor for the interest of a regular or an occasional reader.
    pub(super) fn taste(&self, is_regular: bool) -> f64 {
        match (self.is_in_depth, is_regular) {
            (true, true) => 4.0,
            (true, false) => 0.5,
            (false, _) => 1.0,
        }
    }
}

pub(super) fn slug(title: &str) -> String {
    let mut slug = title.to_lowercase().replace(' ', "-").replace('é', "e");
    slug.retain(|letter| letter.is_ascii_alphanumeric() || letter == '-');
    slug
}
