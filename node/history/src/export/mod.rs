//! Cursors of destinations: marker objects that name what was exported.
//!
//! The events of a flush keep their name when its commit is replaced. So a marker belongs to a segment, not to a commit.
//!
//! Invariants:
//! * Markers are only added. Concurrent writers, and writers that repeat their work, agree.
//! * A marker exists only if the destination has confirmed all events that it covers.

mod destination;

pub use crate::store::paths::{DestinationName, DestinationNameError};
pub use destination::{Destination, Exporter, ExporterParts, Observer, Step};

use crate::catalog::part::flush_name;
use crate::catalog::{DayHistory, History};
use crate::day::DayStart;
use crate::store::paths::{BucketSegment, DESTINATIONS, ObjectPath};
use crate::store::{Store, StoreError};
use bytes::Bytes;
use std::collections::{BTreeMap, BTreeSet};
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1;

/// Content of every marker.
pub(crate) const MARKER: &[u8] = b"handed on\n";

/// Events of one flush that history references.
#[derive(Clone, Debug, PartialEq)]
pub struct StoredFlush {
    /// Name that the flush gave them.
    pub name: BucketSegment,
    /// Object that has them. The table of a day has other flushes as well.
    pub segment: v1::Segment,
    /// Number of its commit, unique within the bucket.
    pub commit: u64,
}

/// Returns all stored flushes with events, by bucket.
pub fn stored_flushes(history: &History) -> impl Iterator<Item = StoredFlush> + '_ {
    history.all_days().flat_map(|day| day_flushes(day))
}

/// Returns the stored flushes of a day with events, by bucket.
pub fn day_flushes(day: &DayHistory) -> Vec<StoredFlush> {
    let replaced = day
        .record()
        .into_iter()
        .flat_map(|record| record.buckets().filter_map(|bucket| record.raw_events(bucket)));
    // Replacements keep the segments of all replaced commits, in the order of their numbers.
    let replaced = replaced.flat_map(|raw| (1..).zip(raw));
    let committed = day.commits().filter_map(|commit| Some((commit.number(), commit.raw()?)));
    let segments = replaced.chain(committed).filter(|(_, segment)| segment.rows > 0);
    let mut stored_flushes: Vec<StoredFlush> = segments
        .filter_map(|(commit, segment)| {
            Some(StoredFlush { name: flush_name(segment)?, segment: segment.clone(), commit })
        })
        .collect();
    stored_flushes.sort_by(|a, b| a.name.cmp(&b.name));
    stored_flushes
}

/// Progress of a destination in the segments of a day.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Exported {
    /// Segments of which all events were exported.
    pub complete: BTreeSet<BucketSegment>,
    /// Number of events from the start of other segments that were exported.
    pub partial: BTreeMap<BucketSegment, u64>,
}

/// Reads the markers of a destination for a day.
///
/// # Errors
/// See [`StoreError`].
pub async fn exported(
    store: &Store,
    destination: &DestinationName,
    day: DayStart,
) -> Result<Exported, StoreError> {
    let listed = store.list(&format!("{DESTINATIONS}/{destination}/{day}")).await?;
    let mut markers = Exported::default();
    for object in listed {
        match object.path.parse() {
            Ok(ObjectPath::Exported { segment, events: None, .. }) => {
                markers.complete.insert(segment);
            }
            Ok(ObjectPath::Exported { segment, events: Some(events), .. }) => {
                let most = markers.partial.entry(segment).or_default();
                *most = events.max(*most);
            }
            _ => {}
        }
    }
    Ok(markers)
}

/// Returns the segments of a day of which all events were exported, each with the time of its marker.
///
/// # Errors
/// See [`StoreError`].
pub async fn exported_at(
    store: &Store,
    destination: &DestinationName,
    day: DayStart,
) -> Result<BTreeMap<BucketSegment, EventTime>, StoreError> {
    let listed = store.list(&format!("{DESTINATIONS}/{destination}/{day}")).await?;
    let complete = listed.into_iter().filter_map(|object| match object.path.parse() {
        Ok(ObjectPath::Exported { segment, events: None, .. }) => Some((segment, object.modified)),
        _ => None,
    });
    Ok(complete.collect())
}

/// Marks the first events of a segment as exported; all of them if no number is given.
///
/// # Errors
/// See [`StoreError`]. Retries are idempotent.
pub async fn mark(
    store: &Store,
    destination: &DestinationName,
    segment: &BucketSegment,
    events: Option<u64>,
) -> Result<(), StoreError> {
    let marker = ObjectPath::Exported { destination: destination.clone(), segment: segment.clone(), events };
    // Whoever created the marker, it says the same.
    store.create(&marker.to_string(), Bytes::from_static(MARKER)).await.map(|_| ())
}

#[cfg(test)]
mod tests {
    use super::*;
    use object_store::memory::InMemory;
    use std::sync::Arc;
    use tidemark_model::cluster::member::NodeId;

    #[test]
    fn a_name_is_a_part_of_a_path() {
        for text in ["", "a/b", "..", "a.b", "a b", &"a".repeat(41)] {
            assert!(text.parse::<DestinationName>().unwrap_err().to_string().contains("letters"), "{text}");
        }
        assert_eq!("my-CRM_2".parse::<DestinationName>().unwrap().as_str(), "my-CRM_2");
    }

    #[tokio::test]
    async fn markers_are_found_by_destination_and_day_and_can_be_repeated() {
        let store = Store::of(Arc::new(InMemory::new()));
        let crm = "crm".parse().unwrap();
        let other = "crm-2".parse().unwrap();
        let day = DayStart::parse("2026-11-22").unwrap();
        let segment = |attempt| BucketSegment {
            bucket: day.buckets().nth(7).unwrap(),
            writer: NodeId::new("n-1").unwrap(),
            attempt,
        };
        for events in [Some(20), Some(100), Some(3), Some(100)] {
            mark(&store, &crm, &segment(1), events).await.unwrap();
        }
        mark(&store, &crm, &segment(2), None).await.unwrap();
        mark(&store, &other, &segment(3), None).await.unwrap();
        let markers = exported(&store, &crm, day).await.unwrap();
        assert_eq!(markers.complete, [segment(2)].into());
        assert_eq!(markers.partial, [(segment(1), 100)].into());
        let complete = exported_at(&store, &crm, day).await.unwrap();
        assert_eq!(complete.into_keys().collect::<Vec<_>>(), [segment(2)]);
        assert_eq!(exported(&store, &crm, day.next().unwrap()).await.unwrap(), Exported::default());
    }
}
