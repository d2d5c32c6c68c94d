//! Visits that the trackers of 0.4.0 and earlier number by themselves. Caches and bundles keep these scripts for a long time.
//!
//! Owns: placing an event by the numbers that its device sends, whichever process gets it, and in whatever order.
//! Does not own: visits of the current tracker (`carried`).

use super::details::LinkDetails;
use super::mark::{KeptView, mark_at};
use super::page::{HOMEPAGE, Link, LinkPlace, Origin, Page};
use super::reader::Reader;
use super::visit::{LastStory, Visit};
use super::{
    Clues, PlacedEvent, PlacedPost, VISIT_CAMPAIGN, VISIT_SOURCE, VisitTracker, add_pause, count_view,
    is_placeable, is_view, key_in_site, visitor_key,
};
use crate::data::events::event::visitor_hash;
use bytes::Bytes;
use std::sync::Arc;
use tidemark_proto::v1;

/// Place of an event in a visit that its device remembers. It holds whichever process gets the event, and in which order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DevicePlace {
    /// Number of views so far, including the event.
    pub views: u64,
    /// Time since the previous event of the visit, in milliseconds.
    pub pause_ms: Option<i64>,
    /// URL of the previous view.
    pub previous_url: Option<Bytes>,
}

/// Pages of a visit before an event, as its device remembers them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeviceTrail {
    /// Canonical URL of the first view. With it, the event must have source and campaign of its visit already.
    pub entry: Option<Bytes>,
    /// Last page that the device took for a story. Its test is simpler than that of an edge.
    pub story: LastStory,
}

impl VisitTracker {
    /// Places an event like [`place`](Self::place), in a visit that its device remembers. The event's visitor must stand for this visit.
    pub fn place_on_device(&mut self, event: &mut v1::Event, now_ms: i64, at: &DevicePlace) -> PlacedEvent {
        self.place_with_trail(event, now_ms, at, &DeviceTrail::default())
    }

    /// Places an event like [`place_on_device`](Self::place_on_device). The trail stands in for views that this tracker has not seen.
    pub fn place_with_trail(
        &mut self,
        event: &mut v1::Event,
        now_ms: i64,
        at: &DevicePlace,
        trail: &DeviceTrail,
    ) -> PlacedEvent {
        let mut placed = PlacedEvent::default();
        if let Some(key) = visitor_key(event).filter(|_| is_placeable(event, &Clues::default(), now_ms)) {
            placed.change = self.change(key, now_ms, |reader| placed.mark = at.step(trail, reader, event));
        }
        placed
    }

    /// Places an event like [`place_with_trail`](Self::place_with_trail), in the visit with this id. Its visitor's other events join that visit.
    pub fn place_numbered(
        &mut self,
        event: &mut v1::Event,
        id: &str,
        at: &DevicePlace,
        trail: &DeviceTrail,
        post: &mut PlacedPost,
    ) {
        if is_placeable(event, &Clues::default(), post.now_ms) {
            let key = key_in_site(event, visitor_hash(id.as_bytes()));
            let change =
                self.change(key, post.now_ms, |reader| post.marks.extend(at.step(trail, reader, event)));
            post.changes.extend(change);
            self.share_with_address(key, event, post);
        }
    }
}

impl DeviceTrail {
    /// Returns the visit before an event, which had this number of views. The visit in memory has precedence if it ends with the last of them.
    fn merge(&self, current: Option<&Visit>, views: u64, event: &v1::Event) -> Visit {
        let story = match (current, &self.story) {
            _ if views == 0 && is_view(event) => LastStory::NoStory,
            (Some(visit), _) if visit.views == views => visit.story.clone(),
            // The device has overlooked a story, and so perhaps a later one as well.
            (Some(visit), LastStory::NoStory) if visit.views < views && visit.story != LastStory::NoStory => {
                LastStory::Unknown
            }
            (_, LastStory::Url(url)) if url == HOMEPAGE => LastStory::Unknown,
            (_, story) => story.clone(),
        };
        let mut origin = match current {
            Some(visit) if views > 0 => visit.origin.clone(),
            _ if is_view(event) && (views == 0 || self.entry.is_none()) => {
                Link::new(event, LinkPlace::Outside, false).origin
            }
            // A direct visit stays direct if this view returns from a payment provider.
            _ => Origin::from_dimensions(event, [VISIT_SOURCE, VISIT_CAMPAIGN]),
        };
        let told = LinkDetails::from_labels(event);
        if told != LinkDetails::default() {
            origin.details = told;
        }
        let entry =
            current.map(|visit| &visit.entry).filter(|entry| !entry.is_empty()).or(self.entry.as_ref());
        Visit { views, origin, entry: entry.cloned().unwrap_or_default(), page: Bytes::new(), story }
    }
}

impl DevicePlace {
    /// Places an event, and returns its mark.
    fn step(&self, told: &DeviceTrail, reader: &mut Reader, event: &mut v1::Event) -> Option<v1::Event> {
        let latest = reader.latest().cloned();
        let current = latest.as_ref().map(|stop| &*stop.visit);
        let last_ms = latest.as_ref().map_or(event.time_ms, |stop| stop.last_ms);
        let time_ms = last_ms.max(event.time_ms);
        // These devices start no visit for a campaign, so the link of the page has no effect.
        let page = Page::opened_by(event, Link::default);
        let before = told.merge(current, self.views.saturating_sub(page.is_some().into()), event);
        if page.is_none() || before.views > 0 {
            add_pause(event, self.pause_ms.unwrap_or(time_ms.saturating_sub(last_ms)));
        }
        let Some(page) = page else {
            before.label(event);
            reader.note(&latest?.visit, Bytes::new(), time_ms);
            return None;
        };
        let visit = Visit::after(Some(&before), &page);
        visit.label_page(event, &page, Some(&before));
        count_view(event, visit.views == 1);
        let mark = self.mark(reader, event);
        if current.is_none_or(|current| current.views < visit.views) {
            reader.note(&Arc::new(visit), Bytes::new(), time_ms);
            reader.rest.last_view = KeptView::new(event);
        }
        mark
    }

    /// Returns the mark that a view makes for the one before, of which the reader may have the texts.
    fn mark(&self, reader: &Reader, view: &v1::Event) -> Option<v1::Event> {
        if self.views <= 1 {
            return None;
        }
        match (reader.latest().map(|stop| stop.visit.views), &self.previous_url) {
            (Some(kept), Some(_)) if kept == self.views - 1 => reader.rest.last_view.mark(kept, view),
            (Some(kept), None) if kept < self.views => reader.rest.last_view.mark(kept, view),
            (_, url) => mark_at(url.as_ref()?, self.views - 1, view),
        }
    }
}
