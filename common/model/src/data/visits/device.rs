//! Visits that devices remember.
//!
//! Owns: placing an event by the numbers that its device sends, whichever process gets it, and in whatever order.
//! Does not own: visits without such numbers, the memory for visits (`visits`).

use super::{
    VISIT_CAMPAIGN, VISIT_SOURCE, VISIT_START, VISIT_VIEW, Visit, mark, origin_of, pause, set_origin,
    texts_of, value,
};
use bytes::Bytes;
use tidemark_proto::v1;
use v1::event::{DimensionsEntry, ValuesEntry};

/// Dimensions that all views of a visit share.
const OF_VISIT: [&str; 10] = [
    "device",
    "browser",
    "os",
    "country",
    "region",
    "city",
    "language",
    "visitor_type",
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

impl DevicePlace {
    pub(super) fn is_first(&self) -> bool {
        self.views <= 1
    }

    pub(super) fn pause(&self) -> Option<ValuesEntry> {
        self.pause_ms.and_then(pause)
    }

    /// Returns the mark that a view makes for the one before, of which `last_visit` may have the texts.
    pub(super) fn mark(&self, last_visit: Option<&Visit>, view: &v1::Event) -> Option<v1::Event> {
        if self.is_first() {
            return None;
        }
        let is_previous = |visit: &&Visit| match self.previous_url {
            Some(_) => visit.state.views == self.views - 1,
            None => visit.state.views < self.views,
        };
        if let Some(visit) = last_visit.filter(is_previous) {
            return visit.state.mark(&visit.texts, view.time_ms);
        }
        let of_visit = |entry: &&DimensionsEntry| OF_VISIT.iter().any(|name| entry.key == name.as_bytes());
        let page = (view.site.clone(), self.previous_url.clone()?);
        let dimensions = view.dimensions.iter().filter(of_visit).cloned().collect();
        Some(mark(self.views - 1, page, dimensions, view.time_ms))
    }
}

impl Visit {
    /// Continues the visit with an event whose place its device knows.
    pub(super) fn continue_on_device(
        &mut self,
        event: &mut v1::Event,
        is_view: bool,
        place: &DevicePlace,
    ) -> (Option<v1::Event>, Option<Bytes>) {
        let pause_ms = event.time_ms.saturating_sub(self.state.last_ms);
        self.state.last_ms = self.state.last_ms.max(event.time_ms);
        let is_first = is_view && place.is_first();
        let pause = pause(place.pause_ms.unwrap_or(pause_ms));
        event.values.extend(pause.filter(|_| !is_first));
        let origin = if is_first { origin_of(event) } else { self.origin() };
        set_origin(event, origin.each_ref());
        if !is_view {
            return (None, None);
        }
        event.values.extend(is_first.then(|| value(VISIT_START, 1)));
        event.values.push(value(VISIT_VIEW, 1));
        let mark = place.mark(Some(self), event);
        if place.views <= self.state.views {
            return (mark, None);
        }
        (self.state.views, self.state.view_ms) = (place.views, event.time_ms);
        let texts = texts_of(self.origin().each_ref(), event);
        (mark, Some(std::mem::replace(&mut self.texts, texts)))
    }
}
