//! Visits of the edge's visitors.
//!
//! Owns: the visits of the last half hour, the marks of a post's events, and the visit in the reply.
//! Does not own: the rules of visits (`tidemark_model::data::visits`).
//!
//! A crash and a second edge start a new visit for a visitor who is in the middle of one, unless the device carries it.

pub(crate) mod restart;
mod seen_pages;
pub(crate) mod texts;

use crate::event::{BuiltEvent, EventBuilder, RequestContext};
use crate::post::post_result::PostResult;
use crate::post::trail::PostedTrail;
use crate::story::StoryReader;
use seen_pages::SeenPages;
use serde::Serialize;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use texts::VisitTexts;
use tidemark_model::cluster::quota::fair_tables::FairTables;
use tidemark_model::data::event::TimeRules;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::visits::{
    CarriedVisit, Clues, DevicePlace, DeviceTrail, PlacedPost, Session, VisitChange, VisitTracker,
};
use tidemark_proto::v1;

/// Memory for visits. A visit of two stories takes about 2 KB. If those of half an hour need more, the largest site splits its oldest ones.
const MAX_BYTES: usize = 192 << 20;

/// Visit that a tracker of 0.4.0 or earlier remembers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct DeviceVisit {
    /// Random id, which the device keeps until the visit ends.
    pub(crate) id: String,
    /// Place of the event in the visit.
    pub(crate) place: DevicePlace,
    pub(crate) trail: DeviceTrail,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum VisitOf {
    /// None: nodes will reject the event.
    Nobody,
    /// The visit in the text that a server has got, or else that of the event's visitor.
    Visitor { clues: Clues, text: Option<String> },
    /// The visit in the trail of the post.
    Session(Session, Clues),
    /// The visit that the device has named.
    Device(DeviceVisit),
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
#[derive(Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct VisitReply {
    /// State of the device after the post.
    #[serde(skip_serializing_if = "Option::is_none")]
    known: Option<String>,
    /// True if other hosts need that state.
    #[serde(skip_serializing_if = "Option::is_none")]
    shared: Option<bool>,
    /// Text for the page's server.
    #[serde(skip_serializing_if = "Option::is_none")]
    visit: Option<String>,
}

/// Recent visits of all sites.
pub(crate) struct Visits {
    by_site: Mutex<FairTables<VisitTracker>>,
    texts: VisitTexts,
    pages: SeenPages,
}

impl Visits {
    pub(crate) fn new(texts: VisitTexts) -> Self {
        let by_site = Mutex::new(FairTables::new(MAX_BYTES, || VisitTracker::new(MAX_BYTES)));
        Self { by_site, texts, pages: SeenPages::new() }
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
            let Ok(mut step) = builder.event(step, &context) else { continue };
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
        Trail { state, steps, has_subdomains: builder.sites.has_subdomains(context.site) }
    }

    /// Adds to each event its place in its visit, and appends the marks for earlier views. The changes can be undone if the events are not
    /// accepted.
    pub(crate) fn place(
        &self,
        site: &str,
        events: &mut Vec<v1::Event>,
        told: ToldVisits,
        now: EventTime,
        result: &mut PostResult,
    ) -> Vec<VisitChange> {
        let ToldVisits { by_event, mut trail, asks_for_visit } = told;
        let mut post = PlacedPost { now_ms: now.as_unix_ms(), ..PlacedPost::default() };
        let mut in_order: Vec<(&mut v1::Event, &VisitOf)> = events.iter_mut().zip(&by_event).collect();
        in_order.sort_by_key(|(event, _)| event.time_ms);
        self.lock().update(site, |visits| {
            let mut state = trail.as_mut().map(|trail| trail.replay(visits));
            for (event, visit) in in_order {
                match (visit, state.as_deref_mut()) {
                    (VisitOf::Nobody, _) => {}
                    (VisitOf::Session(session, clues), Some(state)) => {
                        if let Some(page) = &clues.page {
                            self.pages.note(event, page.is_story == Some(true));
                        }
                        visits.place_carried(state, event, *session, clues, &mut post);
                    }
                    (VisitOf::Visitor { clues, text: Some(text) }, _) => {
                        if !self.texts.read(text).is_some_and(|visit| visit.credit(event)) {
                            result.ignored.insert("visit".to_owned());
                            visits.place_by_time(event, clues, &mut post);
                        }
                    }
                    (VisitOf::Visitor { clues, .. } | VisitOf::Session(_, clues), _) => {
                        visits.place_by_time(event, clues, &mut post)
                    }
                    (VisitOf::Device(visit), _) => {
                        visits.place_numbered(event, &visit.id, &visit.place, &visit.trail, &mut post)
                    }
                }
            }
        });
        if let Some(trail) = &trail {
            result.visit.known = Some(texts::plain(&trail.state));
            result.visit.shared = Some(trail.has_subdomains);
        }
        if let Some(event) = events.last().filter(|_| asks_for_visit) {
            let is_carried = matches!(by_event.last(), Some(VisitOf::Session(..)))
                && trail.is_some_and(|trail| !trail.state.is_by_address());
            result.visit.visit = if is_carried {
                result.visit.known.clone()
            } else {
                let visit = self.lock().update(site, |visits| visits.visit_at_address(event));
                self.texts.encrypted(&visit)
            };
        }
        events.append(&mut post.marks);
        post.changes
    }

    /// Undoes the changes of events that were not accepted.
    pub(crate) fn undo(&self, site: &str, changes: Vec<VisitChange>) {
        self.lock().update(site, |visits| visits.undo(changes));
    }

    /// Forgets visits that have ended, even if no visitor comes.
    pub(crate) fn forget_ended(&self, now: EventTime) {
        self.lock().expire(|visits| visits.forget_ended(now.as_unix_ms()));
    }

    fn lock(&self) -> MutexGuard<'_, FairTables<VisitTracker>> {
        self.by_site.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Trail {
    /// Returns the state after the steps.
    fn replay(&mut self, visits: &VisitTracker) -> &mut CarriedVisit {
        for step in &self.steps {
            if let VisitOf::Session(session, clues) = &step.visit {
                visits.replay(&mut self.state, &step.event, *session, clues);
            }
        }
        &mut self.state
    }
}

#[cfg(test)]
mod tests;
