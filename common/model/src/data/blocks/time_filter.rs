//! Removes events with unacceptable times from blocks.
//!
//! A producer does not know `accept_late` of the nodes. The node that receives its block decides once, and the filtered block is that decision:
//! owners, journals and other regions count it as it is. Rejected events are listed at the seal time. In their own buckets, an event of 2028 would
//! keep its part of the journal until 2028, and events of two thousand days would cause two thousand commits.

use crate::data::blocks::block::{ColumnsRef, DecodedBlock, MAX_BLOCK_EVENTS};
use crate::data::blocks::sharding::ShardCount;
use crate::data::blocks::slice::Slicer;
use crate::data::events::event::TimeRules;
use crate::data::time::{BucketStart, EventTime};
use crate::data::wire::UintColumn;
use prost::Message as _;
use std::collections::BTreeMap;
use tidemark_proto::v1;
use tidemark_proto::v1::Reason;

/// Block without events of unacceptable times. Its receipts list them in the bucket of the seal time.
#[derive(Clone, Debug, PartialEq)]
pub struct FilteredBlock {
    /// The block, with the same identity.
    pub block: v1::Block,
    /// Number of removed events, by reason.
    pub rejected: BTreeMap<Reason, u32>,
}

/// Returns the block without events of unacceptable times; `None` if it has none, or if it is malformed.
pub fn filter_by_time(block: &v1::Block, times: TimeRules, shards: ShardCount) -> Option<FilteredBlock> {
    if !may_have_unacceptable_times(block, times) {
        return None;
    }
    let mut decoded = DecodedBlock::default();
    decoded.read(block, shards).ok()?;
    let sealed_at = EventTime::from_unix_ms(block.sealed_at_ms);
    let sealed_in = BucketStart::containing(sealed_at);
    let mut receipts: BTreeMap<(&str, BucketStart, Reason), u32> = BTreeMap::new();
    for receipt in &decoded.rejected {
        let bucket = if times.may_reach(receipt.bucket, sealed_at) { receipt.bucket } else { sealed_in };
        let events = receipts.entry((&receipt.site, bucket, receipt.reason)).or_default();
        *events = events.saturating_add(receipt.events);
    }
    let mut kept = Vec::with_capacity(decoded.len());
    let mut rejected = BTreeMap::new();
    for event in 0..decoded.len() {
        match times.check(EventTime::from_unix_ms(decoded.time_ms[event]), sealed_at) {
            Ok(()) => kept.push(event),
            Err(reason) => {
                let site = decoded.text(decoded.pages[decoded.page[event] as usize].site);
                let events = receipts.entry((site, sealed_in, reason)).or_default();
                *events = events.saturating_add(1);
                *rejected.entry(reason).or_default() += 1;
            }
        }
    }
    let receipts = receipts.into_iter().map(|((site, bucket, reason), events)| v1::Rejected {
        site: site.to_owned(),
        bucket_start_s: bucket.as_unix_seconds(),
        reason: reason.into(),
        events,
    });
    let columns = Slicer::new(&decoded).columns(&kept, receipts.collect());
    let block = v1::Block {
        event_count: kept.len() as u32,
        columns: columns.encode_to_vec().into(),
        ..block.clone()
    };
    Some(FilteredBlock { block, rejected })
}

/// Returns true if some event or receipt of a block may have an unacceptable time. Every block is checked, so the function reads only a few bytes of
/// most blocks.
fn may_have_unacceptable_times(block: &v1::Block, times: TimeRules) -> bool {
    let sealed_at = EventTime::from_unix_ms(block.sealed_at_ms);
    let Some(columns) = TimeColumns::of(block) else { return false };
    let may_reach = |receipt: &v1::Rejected| {
        BucketStart::from_unix_seconds(receipt.bucket_start_s)
            .is_none_or(|bucket| times.may_reach(bucket, sealed_at))
    };
    !columns.are_events_timely(times, sealed_at) || !columns.rejected.iter().all(may_reach)
}

/// Same as [`DecodedBlock::is_timed_by_receiver`], without decoding the block.
pub fn is_timed_by_receiver(block: &v1::Block) -> bool {
    TimeColumns::of(block).is_some_and(|columns| columns.is_timed_by_receiver)
}

/// Part of a block's columns that decides in which buckets its events count.
pub(crate) struct TimeColumns {
    /// Range that has all event times, in milliseconds since the Unix epoch. `None` if there are no events.
    pub(crate) range_ms: Option<(i64, i64)>,
    pub(crate) rejected: Vec<v1::Rejected>,
    pub(crate) is_timed_by_receiver: bool,
}

impl TimeColumns {
    /// Reads them. Returns `None` if the block is malformed.
    pub(crate) fn of(block: &v1::Block) -> Option<Self> {
        let len = block.event_count as usize;
        let columns = ColumnsRef::decode_unnamed(&block.columns)?;
        let offsets = UintColumn::of(columns.time, len).filter(|_| len <= MAX_BLOCK_EVENTS)?;
        let last_ms = columns.time_ms(offsets.highest());
        let range_ms = (len > 0).then_some((columns.base_time_ms, last_ms));
        Some(Self {
            range_ms,
            rejected: columns.rejected,
            is_timed_by_receiver: columns.is_timed_by_receiver,
        })
    }

    /// Returns true if all event times are acceptable.
    pub(crate) fn are_events_timely(&self, times: TimeRules, sealed_at: EventTime) -> bool {
        let is_timely = |ms| times.check(EventTime::from_unix_ms(ms), sealed_at).is_ok();
        self.range_ms.is_none_or(|(first_ms, last_ms)| is_timely(first_ms) && is_timely(last_ms))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::blocks::split::{SplitRules, split};
    use crate::data::frames::shard::{Shard, ShardRules};
    use crate::data::web::canonical::KeepParams;
    use std::sync::Arc;
    use std::time::Duration;

    const NOW: EventTime = EventTime::from_unix_ms(1_773_144_000_000);
    const DAY: Duration = Duration::from_secs(86_400);

    fn rules() -> ShardRules {
        let shards = ShardCount::new(1).unwrap();
        ShardRules { schema: Arc::default(), shards, times: TimeRules::default() }
    }

    /// Returns a block from a producer that does not know `accept_late`. It has one more event, without a URL.
    fn produced(times: impl Iterator<Item = EventTime>) -> v1::Block {
        let event = |time: EventTime| v1::Event {
            site: "a.example".into(),
            url: "/".into(),
            time_ms: time.as_unix_ms(),
            ..v1::Event::default()
        };
        let mut events: Vec<v1::Event> = times.map(event).collect();
        events.push(v1::Event { url: "".into(), ..event(NOW.minus(3_000 * DAY)) });
        let batch =
            v1::EventBatch { producer: vec![1; 16].into(), seq: 1, sealed_at_ms: NOW.as_unix_ms(), events };
        let keep_params = KeepParams::default();
        let times = TimeRules { accept_late: Duration::MAX, ..TimeRules::default() };
        let rules = SplitRules { schema: None, keep_params: &keep_params, times, shards: rules().shards };
        split(&batch, &rules, NOW).unwrap().blocks.remove(0)
    }

    fn filter(block: &v1::Block) -> Option<FilteredBlock> {
        filter_by_time(block, rules().times, rules().shards)
    }

    fn counted(block: &v1::Block) -> Shard {
        let mut shard = Shard::new(rules().shards.shard(0).unwrap(), rules());
        shard.apply(block).unwrap();
        shard
    }

    #[test]
    fn rejected_events_of_two_thousand_days_open_only_the_bucket_of_the_seal_time() {
        let old = (3..2_003).map(|days| NOW.minus(days * DAY));
        let block = produced(old.chain([NOW, NOW.minus(DAY)]));
        assert_eq!(counted(&block).buckets().count(), 2_003, "which is what a shard does with them");
        let kept = filter(&block).expect("a block with untimely events");
        assert_eq!(kept.rejected, [(Reason::TooLate, 2_000)].into());
        assert_eq!(kept.block.event_count, 2);

        let shard = counted(&kept.block);
        let buckets: Vec<BucketStart> = shard.buckets().map(|bucket| bucket.start()).collect();
        assert_eq!(buckets, [NOW.minus(DAY), NOW].map(BucketStart::containing));
        let facts = shard.bucket(buckets[1]).unwrap().facts("a.example").unwrap();
        assert_eq!(facts.counted, 1);
        assert_eq!(facts.rejected, [(Reason::MissingUrl, 1), (Reason::TooLate, 2_000)].into());
        assert_eq!(filter(&kept.block), None, "there is nothing left to do");
    }

    #[test]
    fn a_shard_counts_an_accepted_block_whatever_its_own_limit_is() {
        let block = produced([NOW.minus(10 * DAY)].into_iter());
        let lenient = TimeRules { accept_late: 30 * DAY, ..TimeRules::default() };
        let accepted = filter_by_time(&block, lenient, rules().shards).unwrap().block;
        let shard = counted(&accepted);
        let bucket = shard.bucket(BucketStart::containing(NOW.minus(10 * DAY))).unwrap();
        assert_eq!(bucket.facts("a.example").unwrap().counted, 1);
    }

    #[test]
    fn a_block_with_acceptable_times_is_unchanged() {
        let keep_params = KeepParams::default();
        let event = |url: &str, ago: Duration| v1::Event {
            site: "a.example".into(),
            url: url.to_owned().into(),
            time_ms: NOW.minus(ago).as_unix_ms(),
            ..v1::Event::default()
        };
        let batch = v1::EventBatch {
            producer: vec![1; 16].into(),
            seq: 1,
            sealed_at_ms: NOW.as_unix_ms(),
            events: vec![
                event("/", Duration::ZERO),
                event("", DAY),
                event("/a", 2 * DAY),
                event("/", 900 * DAY),
            ],
        };
        let ShardRules { times, shards, .. } = rules();
        let split =
            split(&batch, &SplitRules { schema: None, keep_params: &keep_params, times, shards }, NOW)
                .unwrap();
        assert_eq!((split.blocks.len(), split.rejected.len()), (1, 2));
        assert_eq!(filter(&split.blocks[0]), None);
    }

    #[test]
    fn a_block_that_claims_more_events_than_it_has_bytes_is_ignored() {
        let block = v1::Block { event_count: u32::MAX, ..produced([NOW].into_iter()) };
        assert_eq!(filter(&block), None);
    }
}
