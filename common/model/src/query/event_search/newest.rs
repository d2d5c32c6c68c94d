//! Collects the newest events.

use super::EventCursor;
use std::collections::BTreeMap;

/// The newest events up to a limit. An event that is added twice counts once.
#[derive(Clone, Debug)]
pub struct NewestEvents<T> {
    limit: usize,
    events: BTreeMap<EventCursor, T>,
}

impl<T> NewestEvents<T> {
    /// Creates an empty collection.
    pub const fn new(limit: usize) -> Self {
        Self { limit, events: BTreeMap::new() }
    }

    /// Returns whether an event at this time can be among the newest.
    pub fn admits(&self, time_ms: i64) -> bool {
        !self.is_full() || self.events.first_key_value().is_some_and(|(oldest, _)| time_ms >= oldest.time_ms)
    }

    /// Returns whether the limit is reached.
    pub fn is_full(&self) -> bool {
        self.events.len() >= self.limit
    }

    /// Adds an event. Removes the oldest one if there are too many.
    pub fn add(&mut self, place: EventCursor, event: T) {
        self.events.insert(place, event);
        if self.events.len() > self.limit {
            self.events.pop_first();
        }
    }

    /// Adds the events of another collection.
    pub fn merge(&mut self, other: Self) {
        for (place, event) in other.events {
            self.add(place, event);
        }
    }

    /// Removes the events before a time.
    pub fn remove_before(&mut self, time_ms: i64) {
        self.events.retain(|place, _| place.time_ms >= time_ms);
    }

    /// Returns the number of events.
    pub fn len(&self) -> usize {
        self.events.len()
    }

    /// Returns whether there are no events.
    pub fn is_empty(&self) -> bool {
        self.events.is_empty()
    }

    /// Returns the events for changes.
    pub fn events_mut(&mut self) -> impl Iterator<Item = &mut T> {
        self.events.values_mut()
    }

    /// Returns the events, the newest first.
    pub fn into_events(self) -> impl DoubleEndedIterator<Item = (EventCursor, T)> {
        self.events.into_iter().rev()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::events::event_id::EventId;

    #[test]
    fn only_the_newest_events_stay_and_each_once() {
        let mut newest = NewestEvents::new(3);
        for (time_ms, id) in [(5, 1), (3, 1), (9, 1), (5, 2), (1, 1), (9, 1)] {
            newest.add(EventCursor { time_ms, id: EventId::from_u128(id) }, ());
        }
        assert!(newest.is_full() && newest.admits(5) && !newest.admits(4));
        let places: Vec<_> =
            newest.into_events().map(|(place, ())| (place.time_ms, place.id.as_u128())).collect();
        assert_eq!(places, [(9, 1), (5, 2), (5, 1)]);
    }
}
