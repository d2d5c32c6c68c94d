//! Own events that a reader repeats with the same id, such as a second answer to one poll.
//!
//! They are too many and too cheap for a vote of the nodes. So an edge remembers their hashes beside those of other edges' posts, and passes
//! them on in the same way. A hash that is forgotten lets a repeat count; it never loses an event.

use super::other_edges::{Hashes, OtherEdges};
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
    /// Returns true if this batch or a stored one has the event from the same reader.
    pub(super) fn is_repeat(&mut self, event: &v1::Event, stored: &OtherEdges) -> bool {
        if event.order != Some(false) || event.id.is_empty() {
            return false;
        }
        // A reader without a name is another one each day, so the same holds for all.
        let mut hash = event.visitor_hash ^ (event.time_ms / DAY_MS) as u64;
        for text in [&event.site, &event.kind, &event.id, &event.visitor] {
            hash = xxh3_64_with_seed(text, hash);
        }
        let site = String::from_utf8_lossy(&event.site);
        if stored.have_stored(&site, hash) || !self.in_batch.insert(hash) {
            return true;
        }
        self.hashes.add_post(&site, hash);
        false
    }
}
