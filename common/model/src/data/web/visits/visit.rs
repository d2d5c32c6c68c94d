//! The definition of a visit.
//!
//! Invariant: an event gets [`VISIT_ENTRY`] only if its story is known, so an entry without a story means that none was read.

use super::pack::{Packer, Unpacker};
use super::page::{Link, LinkPlace, Origin, Page, own_story};
use super::{
    VISIT_CAMPAIGN, VISIT_ENTRY, VISIT_HEADLINE, VISIT_SOURCE, VISIT_STORY, add_dimension, fits_dimension,
};
use bytes::Bytes;
use tidemark_proto::v1;

/// Last story that was viewed in a visit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum LastStory {
    /// Views of the visit are missing.
    #[default]
    Unknown,
    /// No page so far was a story.
    NoStory,
    /// Canonical URL of the story.
    Url(Bytes),
}

/// State of a visit after a page. A clone shares the texts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Visit {
    /// 0 while the reader has seen only error pages.
    pub(super) views: u64,
    pub(super) origin: Origin,
    /// URLs of the first and the latest view; empty if they are unknown.
    pub(super) entry: Bytes,
    pub(super) page: Bytes,
    pub(super) story: LastStory,
    /// Tested headline that led to the last story. Not part of [`pack`](Self::pack): each form has it at its end.
    pub(super) headline: Bytes,
}

impl Visit {
    /// Returns the visit after a page. `before` is `None` after a pause.
    pub(super) fn after(before: Option<&Self>, page: &Page) -> Self {
        let mut visit = match before {
            Some(visit) if !visit.gives_way_to(&page.link) => visit.clone(),
            _ => Self { origin: page.link.origin.clone(), story: LastStory::NoStory, ..Self::default() },
        };
        if !page.is_view {
            return visit;
        }
        if visit.views == 0 {
            visit.entry = page.url.clone();
        }
        visit.views = visit.views.saturating_add(1);
        visit.page = page.url.clone();
        let opens_other_story = page.is_story != Some(false) && !visit.has_story(&page.url);
        if opens_other_story || !page.headline.is_empty() {
            visit.headline = page.headline.clone();
        }
        match page.is_story {
            Some(true) => visit.story = LastStory::Url(page.url.clone()),
            Some(false) => {}
            None => visit.story = LastStory::Unknown,
        }
        visit
    }

    fn has_story(&self, url: &Bytes) -> bool {
        matches!(&self.story, LastStory::Url(last) if last == url)
    }

    fn gives_way_to(&self, link: &Link) -> bool {
        if link.is_empty() || link.place != LinkPlace::Outside {
            return false;
        }
        let Origin { source, campaign, details } = &link.origin;
        // A search engine and its ads have one source.
        let is_other_origin = *source != self.origin.source || details.differs_by_ad(&self.origin.details);
        let is_other = *campaign != self.origin.campaign || (link.is_tagged && is_other_origin);
        self.views == 0 || (link.is_campaign && is_other)
    }

    /// Returns true if the visit had a view before this page, which is its latest one.
    pub(super) fn began_before(&self, page: &Page) -> bool {
        self.views > u64::from(page.is_view)
    }

    /// Labels the event of the visit's latest page. A view names the story before it.
    pub(super) fn label_page(&self, event: &mut v1::Event, page: &Page, before: Option<&Self>) {
        if self.views > 0 {
            let before = before.filter(|_| self.began_before(page));
            self.label_with(event, before.map_or(&LastStory::NoStory, |visit| &visit.story));
            add_dimension(event, VISIT_HEADLINE, &self.headline);
        }
    }

    /// Labels an event after the visit's latest page.
    pub(super) fn label(&self, event: &mut v1::Event) {
        let own = own_story(event);
        let is_of_last_story = own.as_ref().is_none_or(|url| self.has_story(url));
        self.label_with(event, own.map(LastStory::Url).as_ref().unwrap_or(&self.story));
        if is_of_last_story {
            add_dimension(event, VISIT_HEADLINE, &self.headline);
        }
    }

    fn label_with(&self, event: &mut v1::Event, story: &LastStory) {
        add_dimension(event, VISIT_SOURCE, &self.origin.source);
        add_dimension(event, VISIT_CAMPAIGN, &self.origin.campaign);
        match story {
            LastStory::NoStory => add_dimension(event, VISIT_ENTRY, &self.entry),
            LastStory::Url(url) if fits_dimension(url) && fits_dimension(&self.entry) => {
                add_dimension(event, VISIT_ENTRY, &self.entry);
                add_dimension(event, VISIT_STORY, url);
            }
            LastStory::Url(_) | LastStory::Unknown => {}
        }
        self.origin.details.label(event);
    }

    pub(super) fn pack(&self, out: &mut Packer) {
        out.number(self.views);
        self.origin.pack(out);
        out.text(&self.entry);
        out.text(&self.page);
        match &self.story {
            LastStory::Unknown => out.number(0),
            LastStory::NoStory => out.number(1),
            LastStory::Url(url) => {
                out.number(2);
                out.text(url);
            }
        }
    }

    pub(super) fn unpack(input: &mut Unpacker<'_>) -> Option<Self> {
        Some(Self {
            views: input.number()?,
            origin: Origin::unpack(input)?,
            entry: input.text()?,
            page: input.text()?,
            story: match input.number()? {
                0 => LastStory::Unknown,
                1 => LastStory::NoStory,
                _ => LastStory::Url(input.text()?),
            },
            headline: Bytes::new(),
        })
    }
}
