//! The latest pages of one reader, in memory.
//!
//! Invariant: the visit at each stop follows from the stops before it, in whatever order their pages have arrived.

use super::mark::{KeptView, mark_at};
use super::packed_reader::PackedReader;
use super::page::Page;
use super::visit::{LastStory, Visit};
use super::{PAUSE_MS, RECENT_STORY, add_dimension, add_pause, count_view};
use bytes::Bytes;
use std::sync::Arc;
use tidemark_proto::v1;

/// Number of pages by which a post can be late.
pub(super) const MAX_STOPS: usize = 12;
/// Time by which a server's event may seem to precede its visit.
const CLOCK_ERROR_MS: i64 = 60_000;

/// Reader while an event is placed.
#[derive(Debug, Default)]
pub(super) struct Reader {
    /// The latest stop, or for a late event all of them, and those that were added.
    pub(super) stops: Vec<Stop>,
    /// The stops before these, and all other facts.
    pub(super) rest: PackedReader,
}

/// The time from one page to the next.
#[derive(Clone, Debug)]
pub(super) struct Stop {
    pub(super) time_ms: i64,
    /// Time of the latest event.
    pub(super) last_ms: i64,
    /// `None` if the visit does not follow from earlier stops: a device has told it, or they are forgotten.
    pub(super) page: Option<Arc<Page>>,
    pub(super) visit: Arc<Visit>,
    pub(super) recent_story: Bytes,
}

impl Stop {
    pub(super) fn lasts_until(&self, time_ms: i64) -> bool {
        time_ms.saturating_sub(self.last_ms) <= PAUSE_MS
    }

    fn starts_visit(&self) -> bool {
        self.visit.views == 1 && self.page.as_ref().is_some_and(|page| page.is_view)
    }

    /// Returns what this stop tells about a moment before it.
    fn before_it(&self) -> Self {
        let story = if self.visit.views <= 1 { LastStory::NoStory } else { LastStory::Unknown };
        Self {
            visit: Arc::new(Visit { story, headline: Bytes::new(), ..Visit::clone(&self.visit) }),
            recent_story: Bytes::new(),
            ..self.clone()
        }
    }
}

impl Reader {
    pub(super) fn latest(&self) -> Option<&Stop> {
        self.stops.last()
    }

    /// Returns the time of an event among the stops, and unpacks those around it. A post that the network has held up would otherwise seem to
    /// follow later ones.
    pub(super) fn align(&mut self, time_ms: i64, lag_ms: Option<i64>) -> i64 {
        let time_ms = time_ms.saturating_sub(lag_ms.map_or(0, |lag_ms| self.delay_ms(time_ms, lag_ms)));
        if self.stops.first().is_some_and(|first| time_ms < first.time_ms) {
            self.unpack_rest();
        }
        time_ms
    }

    fn delay_ms(&mut self, time_ms: i64, lag_ms: i64) -> i64 {
        let is_recent = self.latest().is_some_and(|stop| stop.lasts_until(time_ms.saturating_sub(PAUSE_MS)));
        match self.rest.lag_ms.filter(|_| is_recent).map(|shortest| lag_ms.saturating_sub(shortest)) {
            Some(delay_ms @ 0..=PAUSE_MS) => return delay_ms,
            // The earlier posts were held up. Packed stops move with the lag.
            Some(delay_ms) if (-PAUSE_MS..0).contains(&delay_ms) => {
                for stop in &mut self.stops {
                    stop.time_ms = stop.time_ms.saturating_add(delay_ms);
                    stop.last_ms = stop.last_ms.saturating_add(delay_ms);
                }
            }
            // This is another clock, so no stop may move.
            _ => self.unpack_rest(),
        }
        self.rest.lag_ms = Some(lag_ms);
        0
    }

    /// Places an event that opens no page. A page that was left open may send events after hours, which start no visit.
    pub(super) fn place_action(&mut self, event: &mut v1::Event, time_ms: i64) {
        let at = self.position(time_ms);
        let is_latest = at == self.stops.len();
        if let Some(stop) = self.stops[..at].last_mut().filter(|stop| stop.lasts_until(time_ms)) {
            stop.visit.label(event);
            add_dimension(event, RECENT_STORY, &stop.recent_story);
            // A device that tells its visit tells the pauses as well.
            if is_latest && stop.page.is_some() && stop.visit.views > 0 {
                add_pause(event, time_ms.saturating_sub(stop.last_ms));
            }
            stop.last_ms = stop.last_ms.max(time_ms);
            self.replay_from(at);
        } else if let Some(first) = self.first_shortly_after(time_ms)
            && (first.visit.views > 1 || first.time_ms - time_ms <= CLOCK_ERROR_MS)
        {
            first.before_it().visit.label(event);
        } else if event.order_sender() == v1::OrderSender::Server {
            // A program that names no reader, and views no pages itself, is no visitor.
            event.visitor_hash = 0;
        }
    }

    /// Places the event of a page, and returns its mark.
    pub(super) fn place_page(
        &mut self,
        event: &mut v1::Event,
        page: &Arc<Page>,
        time_ms: i64,
    ) -> Option<v1::Event> {
        let at = self.position(time_ms);
        let forgotten =
            self.first_shortly_after(time_ms).filter(|first| first.page.is_none() && first.visit.views > 1);
        let before = self.running(at, time_ms).cloned().or_else(|| forgotten.map(Stop::before_it));
        let visit_before = before.as_ref().map(|stop| &*stop.visit);
        let visit = Arc::new(Visit::after(visit_before, page));
        visit.label_page(event, page, visit_before);
        let mut stop = Stop {
            time_ms,
            last_ms: time_ms,
            page: Some(Arc::clone(page)),
            visit,
            recent_story: Bytes::new(),
        };
        if let Some(before) = &before {
            stop.last_ms = before.last_ms.max(time_ms);
            add_dimension(event, RECENT_STORY, &before.recent_story);
            if page.is_story == Some(false) {
                stop.recent_story = before.recent_story.clone();
            }
            if at == self.stops.len() && stop.visit.began_before(page) {
                add_pause(event, time_ms.saturating_sub(before.last_ms));
            }
        }
        let starts = self.starts_from(at);
        self.stops.insert(at, stop);
        self.replay_from(at + 1);
        let mut mark = None;
        if page.is_view {
            // If the first view is late, the second one has counted the visit.
            let is_start = self.starts_from(at) > starts;
            count_view(event, is_start);
            if !is_start {
                mark = self.mark(at, visit_before, event);
            }
            if self.is_last_view(at) {
                self.rest.last_view = KeptView::new(event);
            }
        }
        mark
    }

    /// Records the visit that a device has told. Returns true if no later one is known.
    pub(super) fn note(&mut self, visit: &Arc<Visit>, recent_story: Bytes, time_ms: i64) -> bool {
        let at = self.position(time_ms);
        let is_latest = at == self.stops.len();
        match self.stops[..at].last_mut().filter(|stop| stop.visit == *visit) {
            Some(stop) => stop.last_ms = stop.last_ms.max(time_ms),
            None => {
                self.stops.insert(
                    at,
                    Stop { time_ms, last_ms: time_ms, page: None, visit: Arc::clone(visit), recent_story },
                );
                if is_latest {
                    self.rest.last_view = KeptView::default();
                }
            }
        }
        is_latest
    }

    /// Returns the mark that the view of a stop makes.
    fn mark(&self, at: usize, before: Option<&Visit>, view: &v1::Event) -> Option<v1::Event> {
        let views = self.stops[at].visit.views;
        let later =
            self.stops[at + 1..].iter().take_while(|stop| stop.visit.views >= views && !stop.starts_visit());
        if let Some(last) = later.max_by_key(|stop| stop.visit.views).filter(|last| last.visit.views > views)
        {
            // The view after it came first, so the mark is for the event itself.
            let mark = KeptView::new(view).mark(last.visit.views - 1, view)?;
            return Some(v1::Event { time_ms: last.time_ms.max(view.time_ms), ..mark });
        }
        let before = before.filter(|visit| visit.views > 0)?;
        let kept = if self.is_last_view(at) { self.rest.last_view.mark(before.views, view) } else { None };
        kept.or_else(|| mark_at(&before.page, before.views, view))
    }

    pub(super) fn position(&self, time_ms: i64) -> usize {
        self.stops.partition_point(|stop| stop.time_ms <= time_ms)
    }

    /// Returns the stop before a position, unless its visit has ended at this time.
    pub(super) fn running(&self, at: usize, time_ms: i64) -> Option<&Stop> {
        self.stops[..at].last().filter(|stop| stop.lasts_until(time_ms))
    }

    fn first_shortly_after(&self, time_ms: i64) -> Option<&Stop> {
        self.stops
            .get(self.position(time_ms))
            .filter(|first| (1..=PAUSE_MS).contains(&first.time_ms.saturating_sub(time_ms)))
    }

    fn starts_from(&self, at: usize) -> usize {
        self.stops[at..].iter().filter(|stop| stop.starts_visit()).count()
    }

    fn is_last_view(&self, at: usize) -> bool {
        self.stops[at + 1..].iter().all(|stop| stop.page.as_ref().is_some_and(|page| !page.is_view))
    }

    fn replay_from(&mut self, first: usize) {
        for at in first..self.stops.len() {
            let Some(page) = &self.stops[at].page else { continue };
            let before = self.running(at, self.stops[at].time_ms).map(|stop| &*stop.visit);
            let visit = Visit::after(before, page);
            self.stops[at].visit = Arc::new(visit);
        }
    }
}
