//! Own events that a reader repeats with the same id, such as a second answer to one poll.
//!
//! They are too many and too cheap for a vote of the nodes. So an edge remembers their hashes beside those of other edges' posts, and passes
//! them on in the same way. A hash that is forgotten lets a repeat count; it never loses an event.

use super::other_edges::Hashes;
use std::collections::HashSet;
use tidemark_proto::v1;
use xxhash_rust::xxh3::xxh3_64_with_seed;

const DAY_MS: i64 = 86_400_000;

/// Own events with an id in one batch.
#[derive(Default)]
pub(super) struct OwnEvents {
    in_batch: HashSet<u64>,
    /// For the edges to remember once the batch is stored.
    pub(super) hashes: Hashes,
}

impl OwnEvents {
    /// Moves the repeats of a request aside. Those of an earlier attempt are judged again: the request with their first copy may have ended.
    pub(super) fn set_aside(
        &mut self,
        events: &mut Vec<v1::Event>,
        repeats: &mut Vec<v1::Event>,
        is_stored: impl Fn(&str, u64) -> bool,
    ) {
        events.append(repeats);
        repeats.extend(events.extract_if(.., |event| self.is_repeat(event, &is_stored)));
    }

    /// Returns true if this batch or a stored one has the event from the same reader.
    fn is_repeat(&mut self, event: &v1::Event, is_stored: impl Fn(&str, u64) -> bool) -> bool {
        if event.order != Some(false) || event.id.is_empty() {
            return false;
        }
        // A reader without a name is another one each day, so the same holds for all.
        let mut hash = event.visitor_hash ^ (event.time_ms / DAY_MS) as u64;
        for text in [&event.site, &event.kind, &event.id, &event.visitor] {
            hash = xxh3_64_with_seed(text, hash);
        }
        let site = String::from_utf8_lossy(&event.site);
        if is_stored(&site, hash) || !self.in_batch.insert(hash) {
            return true;
        }
        self.hashes.add_post(&site, hash);
        false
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
        let mut batch = OwnEvents::default();
        batch.set_aside(&mut first, &mut Vec::new(), |_, _| false);
        batch.set_aside(&mut second, &mut repeats, |_, _| false);
        assert_eq!([first.len(), second.len(), repeats.len()], [1, 0, 1]);

        OwnEvents::default().set_aside(&mut second, &mut repeats, |_, _| false);
        assert_eq!([second.len(), repeats.len()], [1, 0]);
    }
}
