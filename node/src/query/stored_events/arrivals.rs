//! Events that arrive, for callers that follow them.
//!
//! Owns: the events of journal blocks that were appended after a place.
//! Does not own: the time of the next call (the coordinator).

use super::{EventFinder, read_block};
use std::sync::Arc;
use tidemark_model::data::block::DecodedBlock;
use tidemark_model::data::sharding::ShardId;
use tidemark_model::data::slice::BlockPart;
use tidemark_model::query::event_search::{EventSearch, NewestEvents};
use tidemark_proto::v1;

/// Events that arrived since a place.
pub(crate) struct Arrivals {
    /// The newest first.
    pub(crate) events: Vec<v1::StoredEvent>,
    /// File and offset in the journal, for the next call.
    pub(crate) place: (u32, u64),
    /// Number of matching events that are not in `events`.
    pub(crate) left_out: u64,
}

impl EventFinder {
    /// Returns the events that arrived after a place in the journal; none if no place is given.
    pub(crate) async fn arrivals(
        &self,
        shards: Vec<ShardId>,
        search: EventSearch,
        after: Option<(u32, u64)>,
    ) -> Arrivals {
        let resources = Arc::clone(&self.resources);
        tidemark_server::work::run(move || {
            // Read first: the next call returns later blocks.
            let last = resources.journal.last_place().unwrap_or_default();
            let place = after.map_or(last, |after| after.max(last));
            let mut newest = NewestEvents::new(search.limit);
            let mut matching = 0;
            let mut decoded = DecodedBlock::default();
            let after = after.unwrap_or(place);
            let entries = shards.into_iter().flat_map(|shard| resources.journal.blocks_after(shard, after));
            for entry in entries.filter(|entry| entry.place() <= place) {
                // The buckets come first: commits may cover the block at any time.
                let buckets = resources.journal.buckets_of(&entry);
                // Blocks that cannot be read are reported by searches.
                if let Ok(true) = read_block(&resources, &entry, &mut decoded) {
                    for bucket in buckets {
                        let events = BlockPart::in_bucket(&decoded, bucket).events;
                        matching += search.search_block((entry.id, &decoded), bucket, &events, &mut newest);
                    }
                }
            }
            let left_out = matching - newest.len() as u64;
            Arrivals { events: newest.into_events().map(|(_, event)| event).collect(), place, left_out }
        })
        .await
    }
}
