//! Batches of events for one call of a service.
//!
//! Invariant: a batch depends on its first position, the segment, the configuration, the removed sites and the limits only. So a repetition is equal.

use crate::destination::Destination;
use crate::event::{ArchivedEvent, EventId};
use crate::segment_events::SegmentEvents;
use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use tidemark_history::export::StoredFlush;
use tidemark_model::data::blocks::block::BlockError;
use tidemark_model::data::time::EventTime;

/// Largest batch. A single event may exceed the size.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BatchLimits {
    pub(crate) events: usize,
    /// Size of all encoded events.
    pub(crate) bytes: usize,
}

/// Distinct records of a segment that each site may have, whatever other sites send.
const OWN_COUNTS: usize = 1_000;
/// Further distinct records, for all sites together.
const SHARED_COUNTS: usize = 100_000;

/// Limit on the distinct records of a segment, and so on their memory.
#[derive(Default)]
struct CountQuota {
    own: BTreeMap<Vec<u8>, usize>,
    shared: usize,
}

impl CountQuota {
    /// Takes the room for a new record of a site. Returns false if there is none.
    fn take(&mut self, site: &[u8]) -> bool {
        let own = self.own.entry(site.to_vec()).or_default();
        if *own < OWN_COUNTS {
            *own += 1;
        } else if self.shared < SHARED_COUNTS {
            self.shared += 1;
        } else {
            return false;
        }
        true
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Record {
    pub(crate) id: EventId,
    pub(crate) time: EventTime,
    pub(crate) body: Vec<u8>,
    /// Number of equal events.
    pub(crate) count: u64,
}

/// Events for one call.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Batch {
    pub(crate) segment: StoredFlush,
    /// Position of the first event that was considered.
    pub(crate) from: u64,
    /// Position after the last one.
    pub(crate) to: u64,
    /// Events that passed the filter.
    pub(crate) records: Vec<Record>,
    /// Number of events that passed the filter, and are not in `records` because there were too many distinct ones to count.
    pub(crate) uncounted: u64,
}

impl Batch {
    /// Collects the next events. Returns a batch without records at the end of the segment.
    ///
    /// # Errors
    /// If the segment is damaged.
    pub(crate) fn collect(
        segment: &StoredFlush,
        events: &mut SegmentEvents,
        passes: &dyn Fn(&ArchivedEvent) -> bool,
        destination: &dyn Destination,
        limits: BatchLimits,
    ) -> Result<Self, BlockError> {
        if destination.wants_counts() {
            return Self::count(segment, events, passes, destination);
        }
        let from = events.position();
        let mut bytes = 0;
        let mut records: Vec<Record> = Vec::new();
        while records.len() < limits.events
            && let Some(event) = events.peek()?
        {
            if passes(&event) {
                let body = destination.encode(&event);
                bytes += body.len();
                if bytes > limits.bytes && !records.is_empty() {
                    break;
                }
                records.push(Record { id: event.id, time: event.time(), body, count: 1 });
            }
            events.advance();
        }
        Ok(Self { segment: segment.clone(), from, to: events.position(), records, uncounted: 0 })
    }

    /// Counts all further events of the segment. A part of them would give another number for the same bucket.
    fn count(
        segment: &StoredFlush,
        events: &mut SegmentEvents,
        passes: &dyn Fn(&ArchivedEvent) -> bool,
        destination: &dyn Destination,
    ) -> Result<Self, BlockError> {
        let from = events.position();
        let mut uncounted = 0;
        let mut quota = CountQuota::default();
        let mut counted: BTreeMap<Vec<u8>, Record> = BTreeMap::new();
        while let Some(event) = events.peek()? {
            if passes(&event) {
                match counted.entry(destination.encode(&event)) {
                    Entry::Occupied(mut entry) => entry.get_mut().count += 1,
                    Entry::Vacant(_) if !quota.take(&event.fields.site) => uncounted += 1,
                    Entry::Vacant(new) => {
                        let body = new.key().clone();
                        new.insert(Record { id: event.id, time: event.time(), body, count: 1 });
                    }
                }
            }
            events.advance();
        }
        let records = counted.into_values().collect();
        Ok(Self { segment: segment.clone(), from, to: events.position(), records, uncounted })
    }

    pub(crate) fn events(&self) -> u64 {
        self.records.iter().map(|record| record.count).sum::<u64>() + self.uncounted
    }

    /// Returns the id of the batch, the same for each repetition.
    pub(crate) fn id(&self) -> EventId {
        EventId::of_batch(self.records.iter().map(|record| record.id))
    }

    /// Returns the encoded events, separated by commas, for a JSON array.
    pub(crate) fn joined(&self) -> Vec<u8> {
        self.records.iter().map(|record| record.body.as_slice()).collect::<Vec<_>>().join(&b',')
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_site_with_too_many_distinct_records_leaves_room_for_others() {
        let mut quota = CountQuota::default();
        for (site, room) in [(b"a", OWN_COUNTS + SHARED_COUNTS), (b"b", OWN_COUNTS)] {
            assert!((0..room).all(|_| quota.take(site)));
            assert!(!quota.take(site));
        }
    }
}
