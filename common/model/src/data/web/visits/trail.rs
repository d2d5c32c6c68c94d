//! Trail of a visit: its first page, and the last story before each event.
//!
//! Owns: the definition of a story, and the dimensions [`VISIT_ENTRY`] and [`VISIT_STORY`].
//! Does not own: the choice between a device's trail and one's own (`device`).
//!
//! Invariant: an event gets [`VISIT_ENTRY`] only if its story is known, so an entry without a story means that none was read.

use super::{VISIT_ENTRY, VISIT_STORY, add_dimension, dimension, is_view};
use crate::data::events::event::MAX_DIMENSION_BYTES;
use crate::data::web::canonical::{self, KeepParams};
use bytes::Bytes;
use std::sync::LazyLock;
use tidemark_proto::v1;

/// Some plug-ins give the homepage a time of publication. It is still not a story.
pub(super) const HOMEPAGE: &str = "/";

/// Senders have removed the parameters that do not make a page.
static ALL_PARAMETERS: LazyLock<KeepParams> = LazyLock::new(KeepParams::all);

/// Last story that was viewed in a visit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum LastStory {
    /// Views of the visit are missing, or the URL does not fit into a dimension.
    #[default]
    Unknown,
    /// No page so far was a story.
    NoStory,
    /// Canonical URL of the story.
    Url(Bytes),
}

#[derive(Clone, Debug)]
pub(super) struct Trail {
    pub(super) entry: Option<Bytes>,
    latest: StoryPeriod,
    /// The post of a closing page can arrive after the view of the next story.
    earlier: StoryPeriod,
}

#[derive(Clone, Debug)]
struct StoryPeriod {
    from_ms: i64,
    story: LastStory,
}

impl Trail {
    pub(super) fn new(entry: Option<Bytes>, story: LastStory) -> Self {
        let earlier = StoryPeriod { from_ms: i64::MIN, story: LastStory::Unknown };
        Self { entry, latest: StoryPeriod { from_ms: i64::MIN, story }, earlier }
    }

    pub(super) fn starting_with(view: &v1::Event) -> Self {
        Self::new(page_url(view), LastStory::NoStory)
    }

    pub(super) fn last_story(&self) -> &LastStory {
        &self.latest.story
    }

    /// Adds entry and story to an event. The view of a story extends the trail.
    pub(super) fn follow(&mut self, event: &mut v1::Event) {
        let own_story =
            is_on_story(event).then(|| page_url(event).map_or(LastStory::Unknown, LastStory::Url));
        match own_story {
            // The reader may have opened another story in a second tab meanwhile.
            Some(story) if !is_view(event) => self.label(event, &story),
            Some(story) => {
                self.label(event, self.story_at(event.time_ms));
                self.insert(StoryPeriod { from_ms: event.time_ms, story });
            }
            None => self.label(event, self.story_at(event.time_ms)),
        }
    }

    pub(super) fn text_bytes(&self) -> usize {
        let mut bytes = self.entry.as_ref().map_or(0, Bytes::len);
        for period in [&self.latest, &self.earlier] {
            if let LastStory::Url(url) = &period.story {
                bytes += url.len();
            }
        }
        bytes
    }

    fn story_at(&self, time_ms: i64) -> &LastStory {
        let period = [&self.latest, &self.earlier].into_iter().find(|period| period.from_ms <= time_ms);
        period.map_or(&LastStory::Unknown, |period| &period.story)
    }

    fn insert(&mut self, period: StoryPeriod) {
        if period.from_ms >= self.latest.from_ms {
            self.earlier = std::mem::replace(&mut self.latest, period);
        } else if period.from_ms >= self.earlier.from_ms {
            self.earlier = period;
        }
    }

    fn label(&self, event: &mut v1::Event, story: &LastStory) {
        let Some(entry) = self.entry.as_ref().filter(|entry| entry.len() <= MAX_DIMENSION_BYTES) else {
            return;
        };
        match story {
            LastStory::NoStory => add_dimension(event, VISIT_ENTRY, entry),
            LastStory::Url(url) if url.len() <= MAX_DIMENSION_BYTES => {
                add_dimension(event, VISIT_ENTRY, entry);
                add_dimension(event, VISIT_STORY, url);
            }
            LastStory::Url(_) | LastStory::Unknown => {}
        }
    }
}

fn is_on_story(event: &v1::Event) -> bool {
    event.url != HOMEPAGE && dimension(event, "published_at").is_some_and(|time| !time.is_empty())
}

/// Returns the URL under which an event counts; `None` if it is invalid. The copy keeps no buffer of a post or log alive.
fn page_url(event: &v1::Event) -> Option<Bytes> {
    let site = std::str::from_utf8(&event.site).ok()?;
    let page = canonical::url(site, std::str::from_utf8(&event.url).ok()?, &ALL_PARAMETERS).ok()?;
    Some(Bytes::copy_from_slice(page.url.as_bytes()))
}
