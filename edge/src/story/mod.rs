//! Headline, authors, section, tags, time of publication and length of a page.
//!
//! These dimensions come from the markup that the tracker has collected. A dimension that a sender gives stays as it is.
//!
//! Markup never costs an event: whatever is unreadable counts as absent.
//!
//! The tracker only collects markup, and the edge interprets it, so a corrected rule also applies to cached scripts. The edge does not fetch pages,
//! because it would need a way past paywalls, and would request addresses that any sender can choose.

mod address;
mod byline;
mod cache;
mod dates;
mod markup;
mod things;

pub(crate) use cache::StoryCache;

use crate::post::PostedEvent;
use std::borrow::Cow;
use std::sync::Arc;
use tidemark_model::data::events::event::MAX_DIMENSION_BYTES;
use tidemark_model::data::events::json;
use tidemark_model::data::web::story::headline::SiteNames;
use tidemark_model::data::web::story::length::STORY_LENGTH;
use tidemark_model::data::web::story::{checkout, is_among, text};

/// Markup of an event that has the same as the last event with markup in its post.
const SAME_MARKUP: &str = r#""same""#;
/// The tracker sends at most a third of this, in characters of up to three bytes.
const MAX_MARKUP_BYTES: usize = 60_000;
/// Limit for the markup of a post that is read again for other URLs. Further ones get the story of the last reading.
const MAX_REREAD_BYTES: usize = 4 * MAX_MARKUP_BYTES;

/// Values of the dimensions. An empty one is not set.
#[derive(Debug, Default, PartialEq)]
pub(crate) struct Story {
    title: String,
    author: String,
    section: String,
    tag: String,
    published_at: String,
    length: &'static str,
    /// True if the title is that of an error page.
    says_not_found: bool,
    /// True if the only time has two readings, like `03/04/2024`.
    pub(crate) has_ambiguous_time: bool,
}

/// Reads the stories of one post. It must see every element in order, because any of them can have the markup of the next.
pub(crate) struct StoryReader<'cache, 'post> {
    cache: &'cache StoryCache,
    /// Markup that [`SAME_MARKUP`] stands for; empty if it is unknown.
    markup: Cow<'post, str>,
    /// Its story, with the URL for which it was read.
    last: Option<(Cow<'post, str>, Arc<Story>)>,
    reread_bytes: usize,
}

impl<'cache, 'post> StoryReader<'cache, 'post> {
    pub(crate) fn new(cache: &'cache StoryCache) -> Self {
        Self { cache, markup: Cow::default(), last: None, reread_bytes: 0 }
    }

    /// Takes the markup of an event, also of one that does not count.
    pub(crate) fn remember(&mut self, markup: Cow<'post, str>) {
        if !markup.is_empty() && markup != SAME_MARKUP {
            self.markup = markup;
            self.last = None;
        }
    }

    /// Takes the markup of an element that is not an event.
    pub(crate) fn remember_unreadable(&mut self, element: &str) {
        if !element.contains("markup") {
            return;
        }
        let repaired = json::repaired(element);
        let Ok(fields) = serde_json::from_str::<json::Fields<'_>>(repaired.as_deref().unwrap_or(element))
        else {
            self.markup = Cow::default();
            return;
        };
        for (name, value) in fields {
            if name.trim() == "markup" && value.get() != "null" {
                self.remember(value.get().to_owned().into());
            }
        }
    }

    fn story(&mut self, event: &PostedEvent<'post>, site: &str) -> Option<Arc<Story>> {
        if !(1..=MAX_MARKUP_BYTES).contains(&self.markup.len()) {
            return None;
        }
        if self.reread_bytes < MAX_REREAD_BYTES && self.last.take_if(|(url, _)| *url != event.url).is_some() {
            self.reread_bytes += self.markup.len();
        }
        let (_, story) = self.last.get_or_insert_with(|| {
            (event.url.clone(), self.cache.story(&self.markup, site, &event.page_address()))
        });
        Some(Arc::clone(story))
    }

    /// Sets an event's story, and the status of a page that says that it was not found.
    pub(crate) fn describe(&mut self, event: &mut PostedEvent<'post>, site: &str) {
        let is_from_other_script = event.is_from_page;
        if !event.markup.is_empty() {
            event.is_from_page = true;
            self.remember(std::mem::take(&mut event.markup));
            event.story = self.story(event, site);
        }
        // Safari, single-page apps and other trackers report no status.
        if event.status == 0 && event.is_view() && says_not_found(event, site) {
            event.status = 404;
        }
        // The title is all the markup that another product's script collects. Nodes report a longer one as ignored.
        if is_from_other_script
            && let Some(title) =
                event.dimensions.get("title").filter(|title| title.len() <= MAX_DIMENSION_BYTES)
        {
            let headline =
                SiteNames::new(site, &event.page_address()).remove_from(&text::readable(title)).to_owned();
            event.dimensions.insert("title".into(), headline.into());
        }
    }
}

fn says_not_found(event: &PostedEvent<'_>, site: &str) -> bool {
    let story = event.story.as_deref();
    let is_undated = match event.dimensions.get("published_at") {
        Some(time) => time.is_empty(),
        None => story.is_none_or(|story| story.published_at.is_empty()),
    };
    is_undated
        && match event.dimensions.get("title") {
            Some(title) => SiteNames::new(site, &event.page_address()).says_not_found(title),
            None => story.is_some_and(|story| story.says_not_found),
        }
}

impl Story {
    /// Returns the names and values of the dimensions that are set.
    pub(crate) fn dimensions(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let all = [
            ("author", self.author.as_str()),
            ("published_at", &self.published_at),
            ("section", &self.section),
            (STORY_LENGTH, self.length),
            ("tag", &self.tag),
            ("title", &self.title),
        ];
        all.into_iter().filter(|(_, value)| !value.is_empty())
    }
}

#[cfg(test)]
mod tests;
