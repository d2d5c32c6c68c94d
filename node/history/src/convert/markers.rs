//! Keeps the place of a destination that has exported only the first events of a raw segment.
//!
//! A table may have the same blocks in another order. The marker then shrinks to the events that come first in both. So the destination may get
//! some events again, and misses none. That also holds if an interrupted step has shrunk the marker before.

use super::events::read_flush;
use crate::catalog::part::flush_name;
use crate::catalog::{DayHistory, DayRecord};
use crate::export::{day_flushes, mark};
use crate::jobs::{JobContext, JobError};
use crate::reader::archive::ArchiveReader;
use crate::store::paths::{DESTINATIONS, ObjectPath};
use crate::store::retry::retry;
use std::collections::BTreeMap;
use std::future::pending;
use tidemark_proto::v1;

/// Adapts the markers of a day to its next record.
pub(super) async fn adapt(
    context: &JobContext,
    day: &DayHistory,
    record: &DayRecord,
) -> Result<(), JobError> {
    let store = &context.segments().store;
    let policy = context.segments().retry(DESTINATIONS);
    let old_flushes = day_flushes(day);
    let archive = ArchiveReader::default();
    for marker in retry(&policy, pending(), || store.list(DESTINATIONS)).await? {
        let Ok(ObjectPath::Exported { destination, segment: name, events: Some(exported) }) =
            marker.path.parse()
        else {
            continue;
        };
        let Some(old) = old_flushes.iter().find(|old| old.name == name) else { continue };
        let mut flushes = record.raw_events(name.bucket).into_iter().flatten();
        let Some(new) = flushes.find(|new| flush_name(new).as_ref() == Some(&name)) else { continue };
        let before = read_flush(context, &archive, &old.segment).await?.blocks;
        let after = read_flush(context, &archive, new).await?.blocks;
        let still_first = common_start(&before, &after, exported);
        if still_first != exported {
            if still_first > 0 {
                retry(&policy, pending(), || mark(store, &destination, &name, Some(still_first))).await?;
            }
            retry(&policy, pending(), || store.delete(&marker.path)).await?;
        }
    }
    Ok(())
}

/// Returns the number of events at the start of `after` that are among the first `exported` ones of `before`.
fn common_start(before: &[v1::Block], after: &[v1::Block], mut exported: u64) -> u64 {
    let mut unexported = BTreeMap::new();
    for block in before {
        let events = u64::from(block.event_count);
        unexported.insert((&block.producer, block.shard, block.seq), events.saturating_sub(exported));
        exported = exported.saturating_sub(events);
    }
    let mut common = 0;
    for block in after {
        let left = unexported.get(&(&block.producer, block.shard, block.seq)).copied().unwrap_or(u64::MAX);
        common += u64::from(block.event_count).saturating_sub(left);
        if left > 0 && block.event_count > 0 {
            break;
        }
    }
    common
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_marker_keeps_only_the_events_that_come_first_in_both_orders() {
        let blocks =
            |seqs: [u64; 3]| seqs.map(|seq| v1::Block { seq, event_count: 10, ..v1::Block::default() });
        for (order, exported, expected) in [
            ([1, 2, 3], 25, 25),
            ([2, 1, 3], 25, 25),
            ([2, 1, 3], 15, 5),
            ([3, 1, 2], 20, 0),
            ([1, 3, 2], 20, 10),
        ] {
            assert_eq!(
                common_start(&blocks([1, 2, 3]), &blocks(order), exported),
                expected,
                "{order:?}, {exported}"
            );
        }
    }
}
