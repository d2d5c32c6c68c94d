//! Sales whose credit may improve within seconds.
//!
//! A counted event never changes, and the first copy of an order counts. So waiting is the only way to a better credit.

use crate::post::ids::ASSIGNED;
use std::sync::Arc;
use std::time::Duration;
use tidemark_model::data::blocks::order::Amount;
use tidemark_model::data::events::event::OTHER_REQUEST;
use tidemark_model::data::events::refund::is_refund;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::visits::{
    Clues, Credit, PAUSE, Page, VISIT_ENTRY, VISIT_SOURCE, VisitTracker,
};
use tidemark_proto::v1;

/// Memory of a page with long texts.
const PAGE_BYTES: usize = 4 << 10;

/// Post that a sale waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Awaited {
    /// A view of its visit.
    Page,
    /// The same order from the buyer's browser, at any edge.
    BrowserCopy,
}

impl Awaited {
    pub(crate) fn longest_wait(self) -> Duration {
        match self {
            // Without storage, nothing repeats the post of a closed page. Only the network can delay it.
            Self::Page => Duration::from_secs(10),
            // The provider redirects the buyer, and the confirmation loads.
            Self::BrowserCopy => Duration::from_secs(20),
        }
    }
}

/// Facts by which a placed event is credited again.
#[derive(Clone, Debug)]
pub(crate) struct Evidence {
    /// Number of its dimensions before it was placed.
    pub(super) own_dimensions: usize,
    pub(super) clues: Clues,
    pub(super) unanswered: Vec<(i64, Arc<Page>)>,
}

/// Reason for a sale to wait.
#[derive(Clone, Debug)]
pub(crate) struct Doubt {
    /// Position among the events of the post.
    pub(crate) at: usize,
    pub(crate) awaited: Awaited,
    pub(crate) evidence: Evidence,
}

impl Evidence {
    pub(super) fn credit(&self, event: &mut v1::Event, visits: &VisitTracker) -> Credit {
        if event.kind == OTHER_REQUEST {
            return Credit::NoVisit;
        }
        visits.credit_again(event, self.own_dimensions, &self.clues, &self.unanswered)
    }

    /// Returns `None` if the event counts at once.
    pub(super) fn awaited(&self, event: &v1::Event, credit: Credit, now: EventTime) -> Option<Awaited> {
        if !may_wait(event, now) {
            return None;
        }
        match credit {
            Credit::Complete => None,
            Credit::LacksPage => Some(Awaited::Page),
            Credit::NoVisit if names_visit(event) => None,
            Credit::NoVisit if self.clues.lag_ms.is_some() => {
                // With `--visitor none`, no page will make a visit.
                (event.visitor_hash != 0).then_some(Awaited::Page)
            }
            Credit::NoVisit => may_have_copy(event).then_some(Awaited::BrowserCopy),
        }
    }

    pub(crate) fn memory_bytes(&self) -> usize {
        self.unanswered.len() * PAGE_BYTES
    }
}

/// Returns true for a recent sale. Only its id keeps it from counting twice after a crash.
fn may_wait(event: &v1::Event, now: EventTime) -> bool {
    !event.id.is_empty()
        && event.order != Some(false)
        && !str::from_utf8(&event.kind).is_ok_and(is_refund)
        && EventTime::from_unix_ms(event.time_ms) >= now.minus(PAUSE)
}

fn may_have_copy(event: &v1::Event) -> bool {
    !event.id.starts_with(ASSIGNED.as_bytes())
}

/// Returns true for an order whose amount may still come from the shop's server.
pub(crate) fn awaits_amount(event: &v1::Event, now: EventTime) -> bool {
    event.order == Some(true)
        && may_wait(event, now)
        && may_have_copy(event)
        && Amount::from_event(event).is_none()
}

pub(crate) fn names_visit(event: &v1::Event) -> bool {
    let mut filled = event.dimensions.iter().filter(|entry| !entry.value.is_empty());
    filled.any(|entry| entry.key == VISIT_ENTRY || entry.key == VISIT_SOURCE)
}
