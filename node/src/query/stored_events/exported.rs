//! Destinations that are done with an event.

use super::EventFinder;
use futures::future::join_all;
use std::collections::{BTreeMap, BTreeSet};
use tidemark_history::day::DayStart;
use tidemark_history::export::{day_flushes, exported_at};
use tidemark_history::store::paths::BucketSegment;
use tidemark_model::data::time::{BucketStart, EventTime};
use tidemark_proto::v1;

/// Days whose markers a search reads, the newest first. Events of earlier days have no destinations in the answer.
const MAX_DAYS: usize = 3;

impl EventFinder {
    /// Adds the destinations that are done with each event. Leaves them out if the store does not answer.
    pub(super) async fn add_destinations(&self, events: &mut [v1::StoredEvent]) {
        let committed = self.history.committed();
        let Some(history) = committed.history().filter(|_| !self.destinations.is_empty()) else { return };
        let days = events.iter().filter(|event| event.commit > 0).filter_map(bucket_of).map(DayStart::of);
        let days: BTreeSet<DayStart> = days.collect();
        let days: Vec<DayStart> = days.into_iter().rev().take(MAX_DAYS).collect();
        let segments = days.iter().filter_map(|&day| history.day(day)).flat_map(|day| day_flushes(day));
        let segments: BTreeMap<(BucketStart, u64), BucketSegment> =
            segments.map(|raw| ((raw.name.bucket, raw.commit), raw.name)).collect();
        for destination in &self.destinations {
            let store = self.history.store();
            let reads = days.iter().map(|&day| exported_at(store, destination.name(), day));
            let done: BTreeMap<BucketSegment, EventTime> =
                join_all(reads).await.into_iter().flatten().flatten().collect();
            for event in events.iter_mut() {
                let Some(bucket) = bucket_of(event) else { continue };
                let segment = segments.get(&(bucket, event.commit));
                let Some(at) = segment.and_then(|segment| done.get(segment)) else { continue };
                if event.event.as_ref().is_some_and(|event| destination.gets(event, bucket)) {
                    event.handed_on.push(v1::HandedOn {
                        destination: destination.name().to_string(),
                        at_ms: at.as_unix_ms(),
                    });
                }
            }
        }
    }
}

fn bucket_of(event: &v1::StoredEvent) -> Option<BucketStart> {
    let time_ms = event.event.as_ref()?.time_ms;
    Some(BucketStart::containing(EventTime::from_unix_ms(time_ms)))
}
