//! Visits of the edge's visitors.
//!
//! Owns: the visits of the last half hour, in memory only, and the marks of a post's events.
//! Does not own: the rules of visits (`tidemark_model::data::visits`).
//!
//! A restart and a second edge start a new visit for a visitor who is in the middle of one, unless the device remembers it.

use std::sync::{Mutex, MutexGuard, PoisonError};
use tidemark_model::cluster::quota::fair_tables::FairTables;
use tidemark_model::data::time::EventTime;
use tidemark_model::data::visits::{DevicePlace, DeviceTrail, PlacedEvent, VisitChange, VisitTracker};
use tidemark_proto::v1;

/// Memory for visits. The visit of a story takes about 1 KB. If those of half an hour need more, the largest site splits its oldest ones.
const MAX_BYTES: usize = 192 << 20;

/// Visit that a device remembers, so that its views are numbered across addresses, edges and restarts.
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
    /// The visit of the event's visitor.
    Visitor,
    /// The visit that the device has named.
    Device(DeviceVisit),
}

/// Recent visits of all sites.
pub(crate) struct Visits(Mutex<FairTables<VisitTracker>>);

impl Default for Visits {
    fn default() -> Self {
        Self(Mutex::new(FairTables::new(MAX_BYTES, || VisitTracker::new(MAX_BYTES))))
    }
}

impl Visits {
    /// Adds to each event its place in its visit, and appends the marks for earlier views. The changes can be undone if the events are not
    /// accepted.
    pub(crate) fn place(
        &self,
        site: &str,
        events: &mut Vec<v1::Event>,
        visits_of: &[VisitOf],
        now: EventTime,
    ) -> Vec<VisitChange> {
        let mut marks = Vec::new();
        let mut changes = Vec::new();
        let mut in_order: Vec<(&mut v1::Event, &VisitOf)> = events.iter_mut().zip(visits_of).collect();
        in_order.sort_by_key(|(event, _)| event.time_ms);
        self.lock().update(site, |visits| {
            for (event, visit) in in_order {
                let placed = match visit {
                    VisitOf::Nobody => continue,
                    VisitOf::Visitor => visits.place(event, now.as_unix_ms()),
                    VisitOf::Device(visit) => place_on_device(visits, event, visit, now),
                };
                marks.extend(placed.mark);
                changes.extend(placed.change);
            }
        });
        events.append(&mut marks);
        changes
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
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Places an event in the visit that its device remembers.
fn place_on_device(
    visits: &mut VisitTracker,
    event: &mut v1::Event,
    visit: &DeviceVisit,
    now: EventTime,
) -> PlacedEvent {
    // The id stands for the visitor, who may have another address than before.
    let visitor = std::mem::replace(&mut event.visitor, visit.id.clone().into());
    let placed = visits.place_with_trail(event, now.as_unix_ms(), &visit.place, &visit.trail);
    event.visitor = visitor;
    placed
}

#[cfg(test)]
mod tests {
    use super::*;
    use tidemark_model::data::event::MAX_DIMENSION_BYTES;
    use tidemark_model::data::visits::{VISIT_CAMPAIGN, VISIT_START};

    const NOW: EventTime = EventTime::from_unix_ms(1_700_000_000_000);

    fn place(visits: &Visits, address: u64, views: u64) -> (bool, usize) {
        let event = v1::Event { visitor_hash: address, time_ms: NOW.as_unix_ms(), ..v1::Event::default() };
        let mut events = vec![event];
        let place = DevicePlace { views, ..DevicePlace::default() };
        let visit = DeviceVisit { id: "x".to_owned(), place, trail: DeviceTrail::default() };
        visits.place("a.example", &mut events, &[VisitOf::Device(visit)], NOW);
        assert!(events[0].visitor.is_empty() && events[0].visitor_hash == address);
        (events[0].values.iter().any(|entry| entry.key == VISIT_START.as_bytes()), events.len() - 1)
    }

    #[test]
    fn a_visit_that_the_device_remembers_starts_once() {
        let visits = Visits::default();
        assert_eq!(place(&visits, 1, 1), (true, 0));
        assert_eq!(place(&visits, 2, 2), (false, 1), "at another address");
        assert_eq!(place(&Visits::default(), 1, 3), (false, 0), "after a restart");
    }

    /// Returns a view with its place in the visit, and the mark that it makes.
    fn view(visits: &Visits, site: &str, visitor_hash: u64, campaign: &str) -> Vec<v1::Event> {
        let dimensions =
            vec![v1::event::DimensionsEntry { key: "campaign".into(), value: campaign.to_owned().into() }];
        let mut events =
            vec![v1::Event { visitor_hash, dimensions, time_ms: NOW.as_unix_ms(), ..v1::Event::default() }];
        visits.place(site, &mut events, &[VisitOf::Visitor], NOW);
        events
    }

    #[test]
    fn a_flood_of_visitors_splits_only_the_visits_of_its_site() {
        let visits = Visits(Mutex::new(FairTables::new(20_000, || VisitTracker::new(MAX_BYTES))));
        view(&visits, "a.example", 1, "");
        for visitor in 1..200 {
            view(&visits, "b.example", visitor, "");
        }
        assert_eq!(["a.example", "b.example"].map(|site| view(&visits, site, 1, "").len()), [2, 1]);
    }

    #[test]
    fn later_events_do_not_copy_a_campaign_that_is_too_long() {
        for (bytes, is_copied) in [(MAX_DIMENSION_BYTES, true), (MAX_DIMENSION_BYTES + 1, false)] {
            let visits = Visits::default();
            view(&visits, "a.example", 1, &"x".repeat(bytes));
            let second = view(&visits, "a.example", 1, "");
            assert_eq!(second[0].dimensions.iter().any(|entry| entry.key == VISIT_CAMPAIGN), is_copied);
        }
    }
}
