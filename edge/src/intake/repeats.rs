//! Own events that a reader repeats with the same id, such as a second answer to one poll.
//!
//! They are too many and too cheap for a vote of the nodes. So the site's edge has a [note](crate::readers::notes) of each for its day. A note
//! that is forgotten lets a repeat count; it never loses an event.

use crate::readers::ReaderMemory;
use crate::readers::notes::Note;
use std::collections::BTreeMap;
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// Own events with an id in one batch.
#[derive(Default)]
pub(super) struct OwnEvents {
    /// Site by hash.
    in_batch: BTreeMap<u64, String>,
}

impl OwnEvents {
    /// Moves the repeats of a request aside. Those of an earlier attempt are judged again: the request with their first copy may have ended.
    pub(super) fn set_aside(
        &mut self,
        events: &mut Vec<v1::Event>,
        repeats: &mut Vec<v1::Event>,
        memory: &ReaderMemory,
    ) {
        events.append(repeats);
        repeats.extend(events.extract_if(.., |event| self.is_repeat(event, memory)));
    }

    /// Returns true if this batch or a stored one has the event from the same reader.
    fn is_repeat(&mut self, event: &v1::Event, memory: &ReaderMemory) -> bool {
        if event.order != Some(false) || event.id.is_empty() {
            return false;
        }
        // A reader without a name is another one each day, so the same holds for all.
        let site = String::from_utf8_lossy(&event.site);
        let date = memory.salts.timezone(&site).date(EventTime::from_unix_ms(event.time_ms));
        let mut hash = event.visitor_hash ^ date as u64;
        for text in [&event.site, &event.kind, &event.id, &event.visitor] {
            hash = xxh3_64_with_seed(text, hash);
        }
        memory.notes.get(&site, hash).is_some() || self.in_batch.insert(hash, site.into_owned()).is_some()
    }

    /// Notes the events of a batch that is certain to count.
    pub(super) fn remember(self, memory: &ReaderMemory, time: EventTime) {
        for (key, site) in self.in_batch {
            memory.notes.add(&site, Note { key, value: 0, time });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_repeat_counts_if_its_first_copy_has_left_the_batch() {
        let answer = v1::Event { id: "poll".into(), order: Some(false), ..v1::Event::default() };
        let [mut first, mut second] = [(); 2].map(|()| vec![answer.clone()]);
        let mut repeats = Vec::new();
        let memory = crate::event::visitor::Visitors::fixed().memory;
        let mut batch = OwnEvents::default();
        batch.set_aside(&mut first, &mut Vec::new(), &memory);
        batch.set_aside(&mut second, &mut repeats, &memory);
        assert_eq!([first.len(), second.len(), repeats.len()], [1, 0, 1]);

        OwnEvents::default().set_aside(&mut second, &mut repeats, &memory);
        assert_eq!([second.len(), repeats.len()], [1, 0]);
    }
}
