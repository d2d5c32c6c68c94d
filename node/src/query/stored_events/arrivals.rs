//! Events that arrive, for callers that follow them.

use super::sources::has_commits_since;
use super::{EventFinder, read_block};
use crate::query::QueryRefused;
use crate::query::job::Job;
use std::sync::Arc;
use tidemark_model::data::blocks::block::DecodedBlock;
use tidemark_model::data::blocks::sharding::ShardId;
use tidemark_model::data::blocks::slice::BlockPart;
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
    /// True if further events may have arrived, which only a search finds.
    pub(crate) has_gap: bool,
}

impl EventFinder {
    /// Returns the events that arrived after a place in the journal; none if no place is given.
    pub(crate) async fn arrivals(
        &self,
        job: &Job,
        shards: Vec<ShardId>,
        search: EventSearch,
        after: Option<(u32, u64)>,
        committed_since_ms: i64,
    ) -> Result<Arrivals, QueryRefused> {
        let resources = Arc::clone(&self.resources);
        let history = Arc::clone(&self.history);
        let allowance = job.allowance.clone();
        job.run(move || {
            // Read first: the next call returns later blocks.
            let last = resources
                .journal
                .last_place()
                .max(resources.journal.last_trimmed_place())
                .unwrap_or_default();
            let place = after.map_or(last, |after| after.max(last));
            let mut newest = NewestEvents::new(search.limit);
            let mut matching = 0;
            let mut has_gap = false;
            let mut decoded = DecodedBlock::default();
            let after = after.unwrap_or(place);
            let entries = shards.into_iter().flat_map(|shard| resources.journal.blocks_after(shard, after));
            for entry in
                entries.filter(|entry| entry.place() <= place).take_while(|_| !allowance.is_stopped())
            {
                // The buckets come first: commits may cover the block at any time.
                let buckets = resources.journal.buckets_of(&entry);
                // Blocks that cannot be read are reported by searches.
                let outcome = read_block(&resources, &entry, &mut decoded);
                has_gap |= outcome.is_err();
                if outcome == Ok(true) {
                    for bucket in buckets {
                        let events = BlockPart::in_bucket(&decoded, bucket).events;
                        matching += search.search_block((entry.id, &decoded), bucket, &events, &mut newest);
                    }
                }
            }
            // Read last: blocks can leave the journal while the others are searched.
            has_gap |= resources.journal.last_trimmed_place() > Some(after)
                && has_commits_since(&history, &search, committed_since_ms);
            let left_out = matching - newest.len() as u64;
            Arrivals {
                events: newest.into_events().map(|(_, event)| event).collect(),
                place,
                left_out,
                has_gap,
            }
        })
        .await
    }
}
