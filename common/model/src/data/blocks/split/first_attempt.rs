//! Batches that a node receives, which may repeat an earlier attempt.
//!
//! Between two attempts settings may change, and events grow older. A repetition must still have the blocks and the reply of the first attempt.

use super::{BatchError, BatchHeader, KnownBlockSizes, SplitBatch, SplitRules, split_events};
use crate::data::blocks::block::BlockId;
use crate::data::blocks::hot_keys::HotKeySplitting;
use crate::data::blocks::sharding::ShardCount;
use crate::data::blocks::time_filter::TimeColumns;
use crate::data::events::sender_clock::ReceiverClock;
use crate::data::time::{BucketStart, EventTime};
use std::collections::HashSet;
use tidemark_proto::encoded::EncodedBatch;
use tidemark_proto::v1;

/// Batch at a node.
#[derive(Clone, Copy, Debug)]
pub struct ReceivedBatch<'a> {
    /// The batch.
    pub batch: &'a EncodedBatch,
    /// Part of the receiver's clock in its times.
    pub clock: ReceiverClock,
    /// Time of receipt.
    pub now: EventTime,
}

impl ReceivedBatch<'_> {
    /// Splits the batch into blocks.
    ///
    /// # Errors
    /// If the batch as a whole is refused.
    pub fn split(self, rules: &SplitRules<'_>) -> Result<SplitBatch, BatchError> {
        let EncodedBatch { producer, seq, sealed_at_ms, events } = self.batch;
        let header = BatchHeader { producer, seq: *seq, sealed_at_ms: *sealed_at_ms, clock: self.clock };
        split_events(header, events, HotKeySplitting::default(), rules, self.now)
    }
}

/// Blocks of a batch that the cluster has.
#[derive(Clone, Debug, Default)]
pub struct KnownParts {
    /// The blocks. Journals know their numbers of events, and commits do not.
    pub sizes: KnownBlockSizes,
    /// Those [`first_buckets`](SplitBatch::first_buckets) in which commits cover the block.
    pub committed: HashSet<(BlockId, BucketStart)>,
}

impl KnownParts {
    /// Returns the position of the split that the cluster has counted as a whole.
    ///
    /// A split that lacks the oldest events of a committed block looks counted as well. So the one with the fewest rejected events wins.
    pub fn find_counted<'a>(
        &self,
        splits: impl Iterator<Item = &'a SplitBatch>,
        shards: ShardCount,
    ) -> Option<usize> {
        let counted = splits.enumerate().filter(|(_, split)| self.has_counted(split, shards));
        counted.min_by_key(|(_, split)| split.rejected.len()).map(|(at, _)| at)
    }

    fn has_counted(&self, split: &SplitBatch, shards: ShardCount) -> bool {
        let sizes = split.block_sizes(shards);
        // Events with ids may be known from other batches.
        let has_all_known =
            self.sizes.keys().all(|id| id.producer.has_single_events() || sizes.contains_key(id));
        has_all_known && split.blocks.iter().all(|block| self.has_block(block, shards))
    }

    fn has_block(&self, block: &v1::Block, shards: ShardCount) -> bool {
        let Ok(id) = BlockId::of(block, shards) else { return false };
        match self.sizes.get(&id) {
            None => false,
            Some(Some(size)) => *size == block.event_count,
            Some(None) => first_bucket(block).is_none_or(|bucket| self.committed.contains(&(id, bucket))),
        }
    }
}

impl SplitBatch {
    /// Returns the bucket of the oldest event of each block, unless that event has only the time of its receipt.
    pub fn first_buckets(&self, shards: ShardCount) -> impl Iterator<Item = (BlockId, BucketStart)> {
        self.blocks
            .iter()
            .filter_map(move |block| Some((BlockId::of(block, shards).ok()?, first_bucket(block)?)))
    }
}

fn first_bucket(block: &v1::Block) -> Option<BucketStart> {
    let times = TimeColumns::of(block)?;
    let (first_ms, _) = times.range_ms?;
    let is_seal_time = times.is_timed_by_receiver && first_ms == block.sealed_at_ms;
    (!is_seal_time).then(|| BucketStart::containing(EventTime::from_unix_ms(first_ms)))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::blocks::time_filter::is_timed_by_receiver;
    use crate::data::events::event::TimeRules;
    use crate::data::web::canonical::KeepParams;
    use std::time::Duration;

    const NOW: EventTime = EventTime::from_unix_ms(1_773_144_000_000);
    const DAY: Duration = Duration::from_secs(86_400);

    fn event(id: &str, time_ms: i64) -> v1::Event {
        let id = id.to_owned().into();
        v1::Event { site: "a.example".into(), url: "/".into(), id, time_ms, ..v1::Event::default() }
    }

    fn split(events: &[v1::Event], clock: ReceiverClock, times: TimeRules, shards: u32) -> SplitBatch {
        let events = events.to_vec();
        let batch = v1::EventBatch { producer: vec![1; 16].into(), seq: 1, sealed_at_ms: 0, events };
        let shards = ShardCount::new(shards).unwrap();
        let rules = SplitRules { schema: None, keep_params: &KeepParams::default(), times, shards };
        ReceivedBatch { batch: &EncodedBatch::from(&batch), clock, now: NOW }.split(&rules).unwrap()
    }

    #[test]
    fn the_blocks_of_a_post_do_not_depend_on_the_correction_of_its_times() {
        let shards = ShardCount::new(64).unwrap();
        let sent_ms = NOW.minus(DAY).as_unix_ms();
        let attempt = |offset_ms: i64| {
            // A viral URL with few events in each bucket, and an event with an id at the end of its bucket.
            let mut events: Vec<v1::Event> =
                (0..2_000).map(|n| event("", sent_ms + offset_ms - n * 40_000)).collect();
            events.push(event("order 1", sent_ms + offset_ms - 1));
            let clock = ReceiverClock { is_seal_time: true, offset_ms: Some(offset_ms) };
            split(&events, clock, TimeRules::default(), shards.get())
        };
        let first = attempt(0);
        assert!(first.blocks.len() > 2 && first.blocks.iter().all(is_timed_by_receiver));
        for offset_ms in [4_000, 150_000, 3_600_000] {
            assert_eq!(attempt(offset_ms).block_sizes(shards), first.block_sizes(shards), "{offset_ms}");
        }
    }

    #[test]
    fn only_blocks_whose_repetition_may_have_other_times_say_so() {
        let time_ms = NOW.as_unix_ms();
        for (id, time_ms, is_seal_time, expected) in [
            ("", time_ms, true, false),
            ("", 0, false, false),
            ("", 0, true, true),
            ("order 1", time_ms, true, false),
            ("order 1", 0, false, true),
        ] {
            let clock = ReceiverClock { is_seal_time, offset_ms: None };
            let blocks = split(&[event(id, time_ms)], clock, TimeRules::default(), 1).blocks;
            assert_eq!(is_timed_by_receiver(&blocks[0]), expected, "{id:?} {time_ms} {is_seal_time}");
        }
    }

    #[test]
    fn the_counted_split_is_found_although_another_has_the_same_identities() {
        let shards = ShardCount::new(1).unwrap();
        let events = [NOW.minus(5 * DAY), NOW].map(|time| event("", time.as_unix_ms()));
        let splits = [TimeRules::default(), TimeRules::ANY_AGE]
            .map(|times| split(&events, ReceiverClock::default(), times, 1));
        assert_eq!(KnownParts::default().find_counted(splits.iter(), shards), None, "a new batch");
        for (at, counted) in splits.iter().enumerate() {
            let sizes = counted.block_sizes(shards);
            let journaled = KnownParts {
                sizes: sizes.iter().map(|(id, size)| (*id, Some(*size))).collect(),
                committed: HashSet::new(),
            };
            let committed = KnownParts {
                sizes: sizes.keys().map(|id| (*id, None)).collect(),
                // Both have the newer event.
                committed: counted.first_buckets(shards).chain(splits[0].first_buckets(shards)).collect(),
            };
            assert_eq!(journaled.find_counted(splits.iter(), shards), Some(at));
            assert_eq!(committed.find_counted(splits.iter(), shards), Some(at));
        }
    }
}
