//! Visits that devices remember.
//!
//! Owns: placing an event by the numbers that its device sends, whichever process gets it, and in whatever order.
//! Does not own: visits without such numbers, the memory for visits (`visits`).

use super::trail::{HOMEPAGE, LastStory, Trail};
use super::visit::{Origin, Visit, mark, pause};
use super::{Step, VISIT_CAMPAIGN, VISIT_ENTRY, VISIT_SOURCE, VISIT_START, VISIT_VIEW, is_view, value};
use bytes::Bytes;
use tidemark_proto::v1;
use v1::event::DimensionsEntry;

/// Dimensions that all views of a visit share. `reader` changes only if the reader signs in or out.
const OF_VISIT: [&str; 14] = [
    "device",
    "browser",
    "os",
    "country",
    "region",
    "subdivision",
    "city",
    "language",
    "visitor_type",
    "reader",
    "loyalty",
    VISIT_ENTRY,
    VISIT_SOURCE,
    VISIT_CAMPAIGN,
];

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

impl DeviceTrail {
    /// Returns the trail after this number of views. The visit in memory has precedence if it ends with the last of them.
    fn merge(&self, current: Option<&Visit>, views: u64) -> Trail {
        let entry = current.and_then(|visit| visit.trail.entry.as_ref()).or(self.entry.as_ref());
        let story = match (current, &self.story) {
            (Some(visit), _) if visit.views == views => visit.trail.last_story().clone(),
            // The device has overlooked a story, and so perhaps a later one as well.
            (Some(visit), LastStory::NoStory)
                if visit.views < views && *visit.trail.last_story() != LastStory::NoStory =>
            {
                LastStory::Unknown
            }
            (_, LastStory::Url(url)) if url == HOMEPAGE => LastStory::Unknown,
            (_, story) => story.clone(),
        };
        Trail::new(entry.cloned(), story)
    }
}

impl DevicePlace {
    /// Places an event. Returns `None` if this process has seen no view of the visit.
    pub(super) fn step(
        &self,
        told: &DeviceTrail,
        current: Option<&Visit>,
        event: &mut v1::Event,
    ) -> Option<Step> {
        let is_view = is_view(event);
        let is_start = is_view && self.is_first();
        let mut trail = if is_start {
            event.values.push(value(VISIT_START, 1));
            Trail::starting_with(event)
        } else {
            let pause_ms = self.pause_ms.or(current.map(|visit| event.time_ms.saturating_sub(visit.last_ms)));
            event.values.extend(pause_ms.and_then(pause));
            told.merge(current, self.views - u64::from(is_view))
        };
        let origin = match current {
            _ if is_start => Origin::from_view(event),
            Some(visit) => visit.origin(),
            None if is_view && told.entry.is_none() => Origin::from_view(event),
            // A direct visit stays direct if this view returns from a payment provider.
            None => Origin::default(),
        };
        origin.add_to(event);
        trail.follow(event);
        let mut mark = None;
        if is_view {
            event.values.push(value(VISIT_VIEW, 1));
            mark = self.mark(current, event);
        }
        let is_latest_view = is_view && current.is_none_or(|visit| visit.views < self.views);
        let mut visit = if is_latest_view {
            Visit::after_view(event, self.views.max(1), &origin, trail)
        } else {
            current?.clone()
        };
        visit.last_ms = current.map_or(event.time_ms, |visit| visit.last_ms.max(event.time_ms));
        Some(Step { visit, mark })
    }

    fn is_first(&self) -> bool {
        self.views <= 1
    }

    /// Returns the mark that a view makes for the one before, of which `last_visit` may have the texts.
    fn mark(&self, last_visit: Option<&Visit>, view: &v1::Event) -> Option<v1::Event> {
        if self.is_first() {
            return None;
        }
        let is_previous = |visit: &&Visit| match self.previous_url {
            Some(_) => visit.views == self.views - 1,
            None => visit.views < self.views,
        };
        if let Some(visit) = last_visit.filter(is_previous) {
            return visit.mark(view.time_ms);
        }
        let of_visit = |entry: &&DimensionsEntry| OF_VISIT.iter().any(|name| entry.key == name.as_bytes());
        let page = (view.site.clone(), self.previous_url.clone()?);
        let dimensions = view.dimensions.iter().filter(of_visit).cloned().collect();
        Some(mark(self.views - 1, page, dimensions, view.time_ms))
    }
}
