//! Recently counted blocks of a shard, for deduplication.
//!
//! Blocks are stored in two generations. At the end of a period the older generation is dropped, so each block is known for at least one period and
//! at most two. A block takes no memory except for its sequence number.
//!
//! Requests with an idempotency key have hashes as sequence numbers, which take more memory in each shard. Their periods are shorter, because senders
//! retry soon. Later retries are detected by the coverage of commits.

use crate::data::blocks::block::{BlockId, ProducerId};
use crate::data::blocks::coverage::Coverage;
use crate::data::time::EventTime;
use std::time::Duration;

/// Longest period for requests with an idempotency key.
const KEYED_PERIOD: Duration = Duration::from_secs(3600);

/// Blocks that a shard has counted.
#[derive(Clone, Debug, Default)]
pub struct KnownBlocks {
    /// Requests with an idempotency key.
    keyed: RecentBlocks,
    others: RecentBlocks,
}

/// Blocks of one shard, in two generations. Each stays for at least one period, and at most two.
#[derive(Clone, Debug, Default)]
pub struct RecentBlocks {
    /// Blocks of the current period.
    current: Coverage,
    /// Blocks of the previous period, and those that were retained at its end.
    previous: Coverage,
    /// Start of the current period; `None` until the first check.
    started: Option<EventTime>,
}

impl RecentBlocks {
    /// Returns true if the block is among these.
    pub fn contains(&self, id: BlockId) -> bool {
        self.current.contains(id.producer, id.seq) || self.previous.contains(id.producer, id.seq)
    }

    /// Returns the blocks of `candidates` that are not among these.
    #[must_use]
    pub fn missing(&self, candidates: &Coverage) -> Coverage {
        candidates.without(&self.current).without(&self.previous)
    }

    /// Adds blocks.
    pub fn merge(&mut self, blocks: &Coverage) {
        self.current.merge(blocks);
    }

    /// Ends the period if it has lasted for `after`.
    pub fn rotate(&mut self, now: EventTime, after: Duration) {
        if self.is_over(now, after) {
            self.end(now, &Coverage::default());
        }
    }

    /// Returns the approximate size on the heap in bytes.
    pub fn heap_bytes(&self) -> usize {
        self.current.heap_bytes() + self.previous.heap_bytes()
    }

    fn is_over(&mut self, now: EventTime, after: Duration) -> bool {
        now.since(*self.started.get_or_insert(now)) >= after
    }

    fn end(&mut self, now: EventTime, keep: &Coverage) {
        self.previous = std::mem::take(&mut self.current);
        self.previous.merge(keep);
        self.started = Some(now);
    }
}

impl KnownBlocks {
    /// Returns true if this block is known to be counted.
    pub fn contains(&self, id: BlockId) -> bool {
        let generations = if id.producer.has_keyed_requests() { &self.keyed } else { &self.others };
        generations.contains(id)
    }

    /// Returns the blocks of `candidates` that are not known to be counted.
    #[must_use]
    pub fn missing(&self, candidates: &Coverage) -> Coverage {
        self.keyed.missing(&self.others.missing(candidates))
    }

    /// Returns the approximate size on the heap in bytes.
    pub fn heap_bytes(&self) -> usize {
        self.keyed.heap_bytes() + self.others.heap_bytes()
    }

    /// Adds a block. Returns false if it was known.
    pub(super) fn insert(&mut self, id: BlockId) -> bool {
        let generations = if id.producer.has_keyed_requests() { &mut self.keyed } else { &mut self.others };
        generations.current.insert(id.producer, id.seq) && !generations.previous.contains(id.producer, id.seq)
    }

    /// Adds blocks.
    pub fn merge(&mut self, blocks: &Coverage) {
        let (keyed, others) = blocks.partition(ProducerId::has_keyed_requests);
        self.keyed.current.merge(&keyed);
        self.others.current.merge(&others);
    }

    /// Ends periods that lasted longer than `after`; blocks in `keep` stay known. Returns true if the period of blocks with consecutive sequence
    /// numbers ended.
    pub fn rotate(&mut self, now: EventTime, after: Duration, keep: impl FnOnce() -> Coverage) -> bool {
        let is_over = self.others.is_over(now, after);
        let is_keyed_over = self.keyed.is_over(now, after.min(KEYED_PERIOD));
        if is_over || is_keyed_over {
            let (keyed, others) = keep().partition(ProducerId::has_keyed_requests);
            if is_over {
                self.others.end(now, &others);
            }
            if is_keyed_over {
                self.keyed.end(now, &keyed);
            }
        }
        is_over
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::data::blocks::derived_id::DerivedId;
    use crate::data::blocks::sharding::ShardCount;
    use proptest::prelude::*;
    use std::collections::BTreeMap;

    const PERIOD: Duration = Duration::from_secs(10);

    fn block(seq: u64) -> BlockId {
        let shard = ShardCount::DEFAULT.shard(0).unwrap();
        BlockId { producer: ProducerId::from_u128(u128::from(seq % 3)), shard, seq }
    }

    fn held() -> Coverage {
        let mut held = Coverage::default();
        held.insert(block(0).producer, block(0).seq);
        held
    }

    #[test]
    fn keyed_requests_are_forgotten_sooner_unless_they_are_retained() {
        let keyed = |hash| {
            let DerivedId { producer, seq } = DerivedId::of_keyed_request(hash);
            BlockId { producer, seq, ..block(0) }
        };
        let mut known_blocks = KnownBlocks::default();
        let mut kept = Coverage::default();
        kept.insert(keyed(2).producer, keyed(2).seq);
        known_blocks.merge(&kept);
        known_blocks.insert(keyed(1));
        known_blocks.insert(block(1));
        let mut now = EventTime::EPOCH;
        let day = Duration::from_secs(86_400);
        for is_known in [true, true, false] {
            known_blocks.rotate(now, day, || kept.clone());
            assert_eq!(
                [keyed(1), keyed(2), block(1)].map(|id| known_blocks.contains(id)),
                [is_known, true, true]
            );
            now = now.plus(KEYED_PERIOD);
        }
    }

    proptest! {
        #[test]
        fn a_block_is_known_for_at_least_one_period_and_at_most_two(
            steps in prop::collection::vec((1..20_u64, 0..12_u64), 1..60),
        ) {
            let mut known_blocks = KnownBlocks::default();
            known_blocks.insert(block(0));
            let (mut now, mut noted, mut periods) = (EventTime::EPOCH, BTreeMap::new(), 0);
            for (seq, seconds) in steps {
                now = now.plus(Duration::from_secs(seconds));
                periods += u32::from(known_blocks.rotate(now, PERIOD, held));
                for (&seq, &(at, period)) in &noted {
                    if now.since(at) < PERIOD {
                        prop_assert!(known_blocks.contains(block(seq)), "{seq} of {at} is forgotten at {now}");
                    }
                    prop_assert_eq!(known_blocks.contains(block(seq)), periods - period < 2);
                    let mut asked = Coverage::default();
                    asked.insert(block(seq).producer, seq);
                    prop_assert_eq!(known_blocks.missing(&asked).is_empty(), periods - period < 2);
                }
                prop_assert!(known_blocks.contains(block(0)), "a retained block is forgotten");
                known_blocks.insert(block(seq));
                noted.insert(seq, (now, periods));
            }
        }
    }
}
