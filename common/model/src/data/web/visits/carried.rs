//! Visits that devices carry from post to post.
//!
//! A post has the state of an earlier reply and all pages since, so its events need no memory of the edge. Memory adds only further dimensions of
//! marks, and the way to a host that cannot read the device's state.
//!
//! Only an edge can recognise a story, an error page or a campaign. So the tracker has no rules for visits, which could disagree with those of the
//! edge.
//!
//! Invariant: the state has nothing from memory but one flag. Other people may share the device's address.

use super::details::{self, LinkDetails};
use super::mark::{CarriedView, KeptView, mark_at};
use super::pack::{Packer, Unpacker};
use super::packed_reader::PackedReader;
use super::page::{LinkPlace, Page, own_story};
use super::reader::Reader;
use super::returns::DeviceHistory;
use super::visit::{LastStory, Visit};
use super::{
    Clues, PlacedPost, RECENT_STORY, VisitTracker, add_dimension, add_pause, count_view, is_placeable,
    key_in_site, visitor_key,
};
use crate::data::calendar::{Calendar, Timezone};
use crate::data::frames::dictionary::mix;
use crate::data::time::EventTime;
use bytes::Bytes;
use std::sync::Arc;
use tidemark_proto::v1;

const USUAL_BYTES: usize = 384;
const DAY_MS: i64 = 86_400_000;
/// Time for which a story, or a visit that a server has got, can win a conversion.
const RECENT_MS: i64 = 30 * DAY_MS;
/// Time after midnight until which a reader keeps the hash of the day before.
pub const LONGEST_STAY_MS: i64 = 4 * 3_600_000;

/// Events of a device without a long pause. A campaign can start another visit within them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Session {
    /// Hash of the device's random id.
    pub id: u64,
    /// Time since the device's previous event.
    pub pause_ms: i64,
    /// True if the device had no room for some pages before this one.
    pub follows_gap: bool,
    /// True if the sender names the visitor or the address. It must learn nothing about them.
    pub is_relayed: bool,
}

/// State of a device after some of its events.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CarriedVisit {
    session: u64,
    visit: Option<Arc<Visit>>,
    /// True if the session continues a visit that only the edge knows.
    is_by_address: bool,
    recent_story: Bytes,
    recent_ms: i64,
    /// Hash of the visitor, so that it stays the same at all edges and addresses, and the time at which it was made.
    visitor: u64,
    visitor_ms: i64,
    last_view: CarriedView,
    history: DeviceHistory,
}

impl CarriedVisit {
    /// Returns true if the visit is that of the device's address, which only the edge knows.
    pub fn is_by_address(&self) -> bool {
        self.is_by_address
    }

    /// Gives the visit and its visitor to an event that a server posts. Returns false if the visit is too old.
    pub fn credit(&self, event: &mut v1::Event, timezone: &Timezone) -> bool {
        if event.time_ms.saturating_sub(self.visitor_ms) > RECENT_MS {
            return false;
        }
        if let Some(visit) = &self.visit {
            visit.label(event);
        }
        self.label_recent(event);
        if event.visitor.is_empty() && self.visitor != 0 {
            // No hash outlasts its day, but two buyers stay two.
            let day = timezone.date(EventTime::from_unix_ms(event.time_ms)) as u64;
            event.visitor_hash = if self.keeps_visitor(event.time_ms, timezone) {
                self.visitor
            } else {
                mix(self.visitor ^ day)
            };
        }
        true
    }

    /// Returns a shorter copy for [`credit`](Self::credit).
    #[must_use]
    pub fn for_server(&self) -> Self {
        let visit =
            self.visit.as_deref().map(|visit| Arc::new(Visit { page: Bytes::new(), ..visit.clone() }));
        Self {
            session: 0,
            visit,
            last_view: CarriedView::default(),
            history: DeviceHistory::default(),
            ..self.clone()
        }
    }

    /// Returns the binary form.
    pub fn pack(&self) -> Vec<u8> {
        let mut out = Packer::with_capacity(USUAL_BYTES);
        out.number(self.session);
        out.flag(self.visit.is_some());
        if let Some(visit) = &self.visit {
            visit.pack(&mut out);
        }
        out.flag(self.is_by_address);
        out.text(&self.recent_story);
        out.signed(self.recent_ms);
        out.number(self.visitor);
        out.signed(self.visitor_ms);
        out.bytes(&self.last_view.0);
        if let Some(visit) = &self.visit {
            visit.origin.details.pack(&mut out);
            out.text(&visit.headline);
        }
        self.history.pack(&mut out);
        out.finish()
    }

    /// Reads the binary form, and ignores any bytes after it. Returns `None` if it is malformed.
    pub fn unpack(packed: &[u8]) -> Option<Self> {
        let buffer = Bytes::copy_from_slice(packed);
        let mut input = Unpacker::within(&buffer, &buffer);
        let mut state = Self {
            session: input.number()?,
            visit: if input.flag()? { Some(Arc::new(Visit::unpack(&mut input)?)) } else { None },
            is_by_address: input.flag()?,
            recent_story: input.text()?,
            recent_ms: input.signed()?,
            visitor: input.number()?,
            visitor_ms: input.signed()?,
            last_view: CarriedView(buffer.slice_ref(input.bytes()?)),
            history: DeviceHistory::default(),
        };
        if let Some(visit) = &mut state.visit {
            let visit = Arc::make_mut(visit);
            visit.origin.details = LinkDetails::unpack(&mut input);
            visit.headline = input.text().unwrap_or_default();
        }
        state.history = DeviceHistory::unpack(&mut input).unwrap_or_default();
        Some(state)
    }

    fn keeps_visitor(&self, time_ms: i64, timezone: &Timezone) -> bool {
        let date = |ms| timezone.date(EventTime::from_unix_ms(ms));
        self.visitor != 0 && date(time_ms.saturating_sub(LONGEST_STAY_MS)) <= date(self.visitor_ms)
    }

    fn recent_story_at(&self, time_ms: i64) -> Bytes {
        if time_ms.saturating_sub(self.recent_ms) <= RECENT_MS {
            self.recent_story.clone()
        } else {
            Bytes::new()
        }
    }

    fn label_recent(&self, event: &mut v1::Event) {
        let story = own_story(event).unwrap_or_else(|| self.recent_story_at(event.time_ms));
        add_dimension(event, RECENT_STORY, &story);
    }

    fn enter(&mut self, session: Session) {
        if self.session != session.id {
            let Self { recent_story, recent_ms, history, .. } = std::mem::take(self);
            *self = Self { session: session.id, recent_story, recent_ms, history, ..Self::default() };
        }
        if session.follows_gap {
            self.recent_story = Bytes::new();
            if let Some(visit) = &mut self.visit {
                let visit = Arc::make_mut(visit);
                visit.story = LastStory::Unknown;
                visit.headline = Bytes::new();
            }
        }
    }

    fn open(&mut self, page: &Page, time_ms: i64) {
        self.visit = Some(Arc::new(Visit::after(self.visit.as_deref(), page)));
        self.recent_story = self.recent_story_at(time_ms);
        if page.is_view && page.is_story != Some(false) {
            self.recent_story = if page.is_story.is_some() { page.url.clone() } else { Bytes::new() };
            self.recent_ms = time_ms;
        }
    }

    fn note_view(&mut self, view: &v1::Event, calendar: &Calendar) {
        self.last_view = CarriedView::new(view);
        let first_visit = self.visit.as_ref().filter(|_| details::text(view, "visitor_type") == "new");
        let date = calendar.timezone.date(EventTime::from_unix_ms(view.time_ms));
        self.history.note(date, first_visit.map(|visit| visit.origin.details.channel()), calendar);
    }
}

impl VisitTracker {
    /// Advances the state of a device by an event, without counting it. Its own post does that.
    pub fn replay(
        &self,
        state: &mut CarriedVisit,
        event: &v1::Event,
        session: Session,
        clues: &Clues,
        calendar: &Calendar,
    ) {
        state.enter(session);
        let Some(page) = &clues.page else { return };
        if state.visit.is_none() && !session.is_relayed {
            state.is_by_address =
                self.running_at_address(event).is_some_and(|reader| match page.link.place {
                    LinkPlace::Outside => false,
                    // The page before had no storage.
                    LinkPlace::SameHost => reader.session == 0,
                    LinkPlace::OtherHost => reader.session != session.id,
                });
        }
        state.open(page, event.time_ms);
        if page.is_view {
            state.note_view(event, calendar);
        }
    }

    /// Places an event in the state of its device, and advances that state.
    pub fn place_carried(
        &mut self,
        state: &mut CarriedVisit,
        event: &mut v1::Event,
        session: Session,
        clues: &Clues,
        post: &mut PlacedPost,
    ) {
        if !is_placeable(event, clues, post.now_ms) {
            return;
        }
        state.enter(session);
        let before = state.clone();
        self.replay(state, event, session, clues, &post.calendar);
        state.history.mark(event, before.history.latest_date, &post.calendar);
        if state.is_by_address && self.running_at_address(event).is_some() {
            self.place_by_time(event, clues, post);
            before.label_recent(event);
            return;
        }
        before.label_recent(event);
        if let Some(visit) = &state.visit {
            let page = clues.page.as_deref();
            match page {
                Some(page) => visit.label_page(event, page, before.visit.as_deref()),
                None => visit.label(event),
            }
            if page.map_or(visit.views > 0, |page| visit.began_before(page)) {
                add_pause(event, session.pause_ms);
            }
            let is_view = page.is_some_and(|page| page.is_view);
            if is_view {
                count_view(event, visit.views == 1);
            }
            let continued = before.visit.as_deref().filter(|_| is_view && visit.views > 1);
            let detour = continued.and_then(|before| self.mark_after_detour(before, event, session));
            let key = key_in_site(event, session.id);
            let change = self.change(key, post.now_ms, |reader| {
                post.marks
                    .extend(detour.or_else(|| carried_mark(reader, continued?, &before.last_view, event)));
                reader.rest.session = session.id;
                let time_ms = reader.align(event.time_ms, clues.lag_ms);
                if reader.note(visit, state.recent_story_at(event.time_ms), time_ms) && is_view {
                    reader.rest.last_view = KeptView::new(event);
                }
            });
            post.changes.extend(change);
            self.share_with_address(key, event, post);
        }
        if !state.keeps_visitor(post.now_ms, &post.calendar.timezone) {
            state.visitor = if session.is_relayed { 0 } else { event.visitor_hash };
            state.visitor_ms = post.now_ms;
        } else if event.visitor_hash != 0 {
            event.visitor_hash = state.visitor;
        }
    }

    /// Returns the visit of an event's visitor for [`CarriedVisit::credit`]. It is from memory, so the sender must not be able to read it.
    pub fn visit_at_address(&self, event: &v1::Event) -> CarriedVisit {
        let stop = self.running_at_address(event).and_then(PackedReader::latest);
        CarriedVisit {
            visit: stop.as_ref().map(|stop| Arc::clone(&stop.visit)),
            recent_story: stop.map(|stop| stop.recent_story).unwrap_or_default(),
            recent_ms: event.time_ms,
            visitor: event.visitor_hash,
            visitor_ms: event.time_ms,
            ..CarriedVisit::default()
        }
    }

    /// Adds the pages that a result of [`visit_at_address`](Self::visit_at_address) has overtaken. `event` names the site.
    pub fn add_late_pages(&self, told: &mut CarriedVisit, event: &v1::Event) {
        let Some(reader) = self.readers.get(&key_in_site(event, told.visitor)) else { return };
        let mut reader = reader.unpack();
        reader.unpack_rest();
        if let Some(stop) = reader.running(reader.position(told.visitor_ms), told.visitor_ms)
            && told.visit.as_ref().is_none_or(|visit| visit.views < stop.visit.views)
        {
            told.visit = Some(Arc::clone(&stop.visit));
        }
    }

    fn running_at_address(&self, event: &v1::Event) -> Option<&PackedReader> {
        self.readers.get(&visitor_key(event)?).filter(|reader| reader.lasts_until(event.time_ms))
    }

    /// Returns the mark of a view if the reader is back from pages that could not read the state.
    fn mark_after_detour(&self, before: &Visit, view: &v1::Event, session: Session) -> Option<v1::Event> {
        let reader = self.running_at_address(view).filter(|reader| reader.session == session.id)?;
        reader.head().filter(|head| head.has_page)?;
        let stop = reader.latest().filter(|stop| stop.visit.views > before.views)?;
        reader.last_view.mark(stop.visit.views, view)
    }
}

fn carried_mark(reader: &Reader, before: &Visit, told: &CarriedView, view: &v1::Event) -> Option<v1::Event> {
    let kept = reader.latest().filter(|stop| *stop.visit == *before);
    kept.and_then(|_| reader.rest.last_view.mark(before.views, view)).or_else(|| {
        let mut mark = mark_at(&before.page, before.views, view)?;
        told.add_to(&mut mark);
        Some(mark)
    })
}
