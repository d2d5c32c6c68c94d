//! Visits of the edge's visitors.

pub(crate) mod budget;
pub(crate) mod doubt;
mod seen_pages;
pub(crate) mod texts;

use crate::event::visitor::VisitorMode;
use crate::event::{BuiltEvent, EventBuilder, RequestContext};
use crate::post::post_result::PostResult;
use crate::post::trail::PostedTrail;
use crate::readers::salts::Salts;
use crate::story::StoryReader;
use budget::Share;
use doubt::{Doubt, Evidence};
use parking_lot::{Mutex, MutexGuard};
use seen_pages::SeenPages;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use texts::VisitTexts;
use tidemark_model::cluster::quota::fair_tables::{Evictions, FairTables};
use tidemark_model::data::calendar::Calendar;
use tidemark_model::data::events::event::TimeRules;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::visits::{
    CarriedVisit, Clues, Credit, Page, PlacedPost, SavedVisit, Session, VisitChange, VisitTracker,
};
use tidemark_proto::v1;

/// An eviction frees up to one of this many parts of the memory.
const GROUPS: usize = 8;
/// Times for which ended visits wait for late sales. Large sites take the first one with which all visits fit into the spare memory.
const KEEP_ENDED: [Duration; 4] = [
    Duration::from_secs(24 * 3_600),
    Duration::from_secs(4 * 3_600),
    Duration::from_secs(3_600),
    Duration::ZERO,
];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum VisitOf {
    /// None: nodes will reject the event.
    Nobody,
    /// The visit in the text that a server has got, or else that of the event's visitor.
    Visitor { clues: Clues, text: Option<String> },
    /// The visit in the trail of the post.
    Session(Session, Clues),
}

/// Facts of a post about visits.
pub(crate) struct ToldVisits {
    pub(crate) by_event: Vec<VisitOf>,
    pub(crate) trail: Option<Trail>,
    pub(crate) asks_for_visit: bool,
}

/// State of a device, and the pages between it and the events of a post.
pub(crate) struct Trail {
    state: CarriedVisit,
    steps: Vec<BuiltEvent>,
    has_subdomains: bool,
}

/// Fields of a reply for the tracker.
#[derive(Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
pub(crate) struct VisitReply {
    /// State of the device after the post.
    known: Option<String>,
    /// True if other hosts need that state.
    shared: Option<bool>,
    /// Text for the page's server.
    visit: Option<String>,
}

impl VisitReply {
    /// Continues a JSON object. The texts are in Base64, so they need no escapes.
    pub(crate) fn append_fields(&self, json: &mut String) {
        if let Some(known) = self.known.as_deref() {
            json.extend([r#","known":""#, known, "\""]);
        }
        if let Some(shared) = self.shared {
            json.extend([r#","shared":"#, if shared { "true" } else { "false" }]);
        }
        if let Some(visit) = self.visit.as_deref() {
            json.extend([r#","visit":""#, visit, "\""]);
        }
    }
}

/// Effects of a post besides those on its events.
pub(crate) struct Placed {
    /// They can be undone if the events are not accepted.
    pub(crate) changes: Vec<VisitChange>,
    pub(crate) doubts: Vec<Doubt>,
}

/// Recent visits of all sites.
pub(crate) struct Visits {
    by_site: Mutex<FairTables<VisitTracker>>,
    spare_bytes: usize,
    pub(crate) texts: VisitTexts,
    salts: Salts,
    pages: SeenPages,
}

impl Visits {
    pub(crate) fn new(mode: &VisitorMode, salts: Salts, bytes: Share) -> Self {
        let texts = VisitTexts::new(mode, salts.clone());
        let by_site = Mutex::new(FairTables::new(bytes.limit, move || {
            VisitTracker::in_groups(bytes.limit / GROUPS).keeping_ended(KEEP_ENDED[0])
        }));
        Self { by_site, spare_bytes: bytes.spare, texts, salts, pages: SeenPages::new() }
    }

    /// Reads the steps of a trail as their own posts are read.
    pub(crate) fn trail(
        &self,
        posted: PostedTrail<'_>,
        builder: &EventBuilder,
        context: &RequestContext<'_>,
        own_defaults: &[String],
    ) -> Trail {
        // A view that is too old to count can still be the last story.
        let context = RequestContext { times: TimeRules::ANY_AGE, ..*context };
        let mut steps = Vec::new();
        for mut step in posted.steps {
            let lacks_markup = step.markup.is_empty();
            step.reserve(own_defaults);
            StoryReader::new(&builder.stories).describe(&mut step, context.site);
            let Ok(mut step) = builder.event(&mut step, &context) else { continue };
            if let VisitOf::Session(_, Clues { page: Some(page), .. }) = &mut step.visit
                && lacks_markup
                && page.is_story == Some(false)
                && step.event.url != "/"
            {
                Arc::make_mut(page).is_story = self.pages.is_story(&step.event);
            }
            steps.push(step);
        }
        let state = texts::read_plain(&posted.known).unwrap_or_default();
        Trail { state, steps, has_subdomains: builder.sites.get().has_subdomains(context.site) }
    }

    /// Adds to each event its place in its visit, and appends the marks for earlier views.
    pub(crate) fn place(
        &self,
        site: &str,
        events: &mut Vec<v1::Event>,
        told: ToldVisits,
        now: EventTime,
        result: &mut PostResult,
    ) -> Placed {
        let ToldVisits { by_event, mut trail, asks_for_visit } = told;
        let has_session = by_event.iter().any(|visit| matches!(visit, VisitOf::Session(..)));
        let unanswered = trail.take_if(|_| !has_session).map(Trail::into_pages).unwrap_or_default();
        let mut post = PlacedPost {
            now_ms: now.as_unix_ms(),
            calendar: self.salts.calendar(site),
            ..PlacedPost::default()
        };
        let mut doubts = Vec::new();
        let mut in_order: Vec<(usize, &mut v1::Event)> = events.iter_mut().enumerate().collect();
        in_order.sort_by_key(|(_, event)| event.time_ms);
        self.lock().update(site, |visits| {
            let mut state = trail.as_mut().map(|trail| trail.replay(visits, &post.calendar));
            for (at, event) in in_order {
                match (&by_event[at], state.as_deref_mut()) {
                    (VisitOf::Nobody, _) => {}
                    (VisitOf::Session(session, clues), Some(state)) => {
                        if let Some(page) = &clues.page {
                            self.pages.note(event, page.is_story == Some(true));
                        }
                        visits.place_carried(state, event, *session, clues, &mut post);
                    }
                    (VisitOf::Session(_, clues), None) => visits.place_by_time(event, clues, &mut post),
                    (VisitOf::Visitor { clues, text }, _) => {
                        if let Some(text) = text {
                            if self.credit_by_text(site, text, event, visits, &post) {
                                continue;
                            }
                            result.ignored.insert("visit".to_owned());
                        }
                        let own_dimensions = event.dimensions.len();
                        visits.place_by_time(event, clues, &mut post);
                        if clues.page.is_some() || (event.id.is_empty() && unanswered.is_empty()) {
                            continue;
                        }
                        let evidence =
                            Evidence { own_dimensions, clues: clues.clone(), unanswered: unanswered.clone() };
                        let credit = evidence.credit(event, visits);
                        if let Some(awaited) = evidence.awaited(event, credit, now) {
                            doubts.push(Doubt { at, awaited, evidence });
                        }
                    }
                }
            }
        });
        if let Some(trail) = &trail {
            result.visit.known = Some(texts::plain(&trail.state));
            result.visit.shared = Some(trail.has_subdomains);
        }
        if let Some(event) = events.last().filter(|_| asks_for_visit) {
            let carried = trail.filter(|trail| {
                matches!(by_event.last(), Some(VisitOf::Session(..))) && !trail.state.is_by_address()
            });
            result.visit.visit = if let Some(trail) = carried {
                Some(texts::plain_for_server(site, &trail.state.for_server()))
            } else {
                let visit = self.lock().update(site, |visits| visits.visit_at_address(event));
                self.texts.encrypted(site, &visit, now)
            };
        }
        events.append(&mut post.marks);
        Placed { changes: post.changes, doubts }
    }

    /// Returns false if the text is unreadable, too old, or that of another site.
    fn credit_by_text(
        &self,
        site: &str,
        text: &str,
        event: &mut v1::Event,
        visits: &VisitTracker,
        post: &PlacedPost,
    ) -> bool {
        let Some(mut visit) = self.texts.read(site, text, EventTime::from_unix_ms(post.now_ms)) else {
            return false;
        };
        if texts::is_from_memory(text) {
            visits.add_late_pages(&mut visit, event);
        }
        visit.credit(event, &post.calendar.timezone)
    }

    /// Credits a sale by the pages that have arrived until now. Returns true if none seems to be missing.
    pub(crate) fn credit_again(&self, site: &str, sale: &mut v1::Event, evidence: &Evidence) -> bool {
        self.lock().get(site).is_some_and(|visits| evidence.credit(sale, visits) == Credit::Complete)
    }

    pub(crate) fn has_readers(&self, site: &str) -> bool {
        self.lock().get(site).is_some_and(|visits| !visits.is_empty())
    }

    pub(crate) fn is_running(&self, site: &str, visitor: u64, time: EventTime) -> bool {
        self.lock().get(site).is_some_and(|visits| visits.is_running(site, visitor, time.as_unix_ms()))
    }

    pub(crate) fn rename(&self, site: &str, from: u64, to: u64, now: EventTime) {
        self.lock().update(site, |visits| visits.rename(site, from, to, now.as_unix_ms()));
    }

    pub(crate) fn sites(&self) -> Vec<String> {
        self.lock().iter().map(|(site, _)| site.to_owned()).collect()
    }

    pub(crate) fn saved(&self, site: &str) -> Vec<SavedVisit> {
        self.lock().get(site).map(|visits| visits.saved().collect()).unwrap_or_default()
    }

    pub(crate) fn merge(&self, site: &str, visit: SavedVisit, now: EventTime) {
        self.lock().update(site, |visits| visits.merge(visit, now.as_unix_ms()));
    }

    /// Undoes the changes of events that were not accepted.
    pub(crate) fn undo(&self, site: &str, changes: Vec<VisitChange>) {
        self.lock().update(site, |visits| visits.undo(changes));
    }

    /// Forgets visits that have ended, even if no visitor comes. Returns the evictions since the last call.
    pub(crate) fn forget_ended(&self, now: EventTime) -> Evictions {
        let mut by_site = self.lock();
        let [longest, shorter @ ..] = KEEP_ENDED;
        by_site.expire(|visits| visits.forget_ended(now.minus(longest).as_unix_ms()));
        for keep in shorter {
            by_site.trim(self.spare_bytes, |visits, _| visits.forget_ended(now.minus(keep).as_unix_ms()));
        }
        by_site.take_evictions()
    }

    fn lock(&self) -> MutexGuard<'_, FairTables<VisitTracker>> {
        self.by_site.lock()
    }
}

impl Trail {
    /// Returns the steps of a device without storage, with their times.
    fn into_pages(self) -> Vec<(i64, Arc<Page>)> {
        let mut pages = Vec::new();
        for step in self.steps {
            if let VisitOf::Visitor { clues, .. } = step.visit {
                pages.extend(clues.page.map(|page| (step.event.time_ms, page)));
            }
        }
        pages
    }

    /// Returns the state after the steps.
    fn replay(&mut self, visits: &VisitTracker, calendar: &Calendar) -> &mut CarriedVisit {
        for step in &self.steps {
            if let VisitOf::Session(session, clues) = &step.visit {
                visits.replay(&mut self.state, &step.event, *session, clues, calendar);
            }
        }
        &mut self.state
    }
}

#[cfg(test)]
mod tests;
