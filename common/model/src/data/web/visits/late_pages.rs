//! Events that may have overtaken pages of their visit.
//!
//! Invariant: no visit changes here. Events and pages count by their own posts.

use super::packed_reader::PackedReader;
use super::page::{LinkPlace, Page, page_url, url_hash};
use super::reader::{MAX_STOPS, Stop};
use super::{Clues, RECENT_STORY, VisitTracker, add_dimension, key_in_site, visitor_key};
use std::sync::Arc;
use tidemark_proto::v1;

/// Knowledge about the visit of an event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Credit {
    /// No page seems to be missing.
    Complete,
    /// The reader has been on a page whose view has not arrived.
    LacksPage,
    /// No visit was running.
    NoVisit,
}

impl VisitTracker {
    /// Replaces the dimensions after `own_dimensions` of a placed event that opens no page, unless it has no visit. `unanswered` are pages with
    /// their times, whose posts may still be on their way.
    pub fn credit_again(
        &self,
        event: &mut v1::Event,
        own_dimensions: usize,
        clues: &Clues,
        unanswered: &[(i64, Arc<Page>)],
    ) -> Credit {
        let Some(key) = visitor_key(event) else { return Credit::NoVisit };
        let device = clues.device_hash.and_then(|hash| self.readers.get(&key_in_site(event, hash)));
        let candidates = self.readers.get(&key).into_iter().chain(device);
        let latest = candidates.max_by_key(|reader| reader.head().map(|head| head.time_ms));
        let mut reader = latest.map(PackedReader::unpack).unwrap_or_default();
        // A page that the reader has twice changes no credit.
        for (time_ms, page) in &unanswered[unanswered.len().saturating_sub(MAX_STOPS)..] {
            let time_ms = reader.align(*time_ms, clues.lag_ms);
            reader.place_page(&mut v1::Event::default(), page, time_ms);
        }
        let time_ms = reader.align(event.time_ms, clues.lag_ms);
        reader.unpack_rest();
        let at = reader.position(time_ms);
        let Some(stop) = reader.running(at, time_ms) else { return Credit::NoVisit };
        event.dimensions.truncate(own_dimensions);
        stop.visit.label(event);
        add_dimension(event, RECENT_STORY, &stop.recent_story);
        let stops = &reader.stops[..at];
        // Only events from a page have a lag. A server may name any URL.
        let lacks_own_page = clues.lag_ms.is_some() && !has_page(stops, url_hash(&page_url(event)));
        if lacks_own_page || lacks_linking_page(stops) { Credit::LacksPage } else { Credit::Complete }
    }
}

/// Returns true if a link of the last visit was on a page of the site that no earlier stop has.
fn lacks_linking_page(mut stops: &[Stop]) -> bool {
    while let [earlier @ .., Stop { page: Some(page), visit, .. }] = stops {
        let link = &page.link;
        if link.place == LinkPlace::Outside {
            if !visit.began_before(page) {
                return false;
            }
        } else if earlier.is_empty() || (link.from != 0 && !has_page(earlier, link.from)) {
            return true;
        }
        stops = earlier;
    }
    false
}

fn has_page(stops: &[Stop], hash: u32) -> bool {
    let mut urls = stops.iter().map(|stop| stop.page.as_ref().map_or(&stop.visit.page, |page| &page.url));
    urls.any(|url| url_hash(url) == hash)
}
