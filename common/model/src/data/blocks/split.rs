//! Splits batches of events into blocks.
//!
//! Invariants:
//! * The same batch always results in the same blocks, byte for byte, on any node or client with the same rules. This requires that the batch has a
//!   seal time. Otherwise its time of receipt is used, and only the identities are the same.
//! * Every event is either in exactly one block, or rejected with a reason.
//! * An event with an id has a block of its own, whose identity is derived from the id. So the event has the same block in every batch.
//! * An invalid event does not affect other events.

mod block_builder;
mod divide;
mod first_attempt;
mod hot_urls;
mod names;
mod other_rules;
mod reader;

pub use divide::{divide_block, group_by_names};
pub use first_attempt::{KnownParts, ReceivedBatch};
pub use other_rules::{KnownBlockSizes, choose_split};
pub use reader::SplitRules;

use crate::data::blocks::block::{MAX_BLOCK_EVENTS, ProducerId};
use crate::data::blocks::derived_id::DerivedId;
use crate::data::blocks::hot_keys::HotKeySplitting;
use crate::data::blocks::sharding::{ShardCount, ShardId, page_hash};
use crate::data::events::event::{TimeRules, check_seal_time};
use crate::data::events::event_ref::AsEventRef;
use crate::data::events::sender_clock::ReceiverClock;
use crate::data::schema::Schema;
use crate::data::time::EventTime;
use crate::data::web::canonical::{self, CanonicalUrl, KeepParams};
use block_builder::BlockBuilder;
use bytes::Bytes;
use prost::Message as _;
use reader::{BatchReader, EventWithId, UrlRule, ValidEvent};
use std::collections::BTreeMap;
use std::time::Duration;
use tidemark_proto::encoded::EncodedBatch;
use tidemark_proto::v1;

/// Result of splitting a batch.
#[derive(Debug, Default)]
pub struct SplitBatch {
    /// At most one block per shard, by ascending shard. Then one block for each event with an id, in the order of the events.
    pub blocks: Vec<v1::Block>,
    /// Rejected events, by ascending index.
    pub rejected: Vec<v1::Rejection>,
    /// Names of ignored dimensions and values.
    pub ignored: Vec<v1::Ignored>,
}

/// Error of a batch that is refused as a whole. None of its events are checked.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// Send batches with events.
    #[error("the batch has no events")]
    Empty,
    /// Make producer ids of 16 random bytes.
    #[error("the producer id has {0} bytes instead of 16")]
    Producer(usize),
    /// Make smaller batches.
    #[error("the batch has {0} events; at most {MAX_BLOCK_EVENTS} are possible")]
    TooManyEvents(usize),
    /// Correct the producer's clock.
    #[error("{0}")]
    SealTime(&'static str),
}

/// Splits `batch`, which was received at `now`, into blocks.
///
/// # Errors
/// If the batch as a whole is refused.
pub fn split(
    batch: &v1::EventBatch,
    rules: &SplitRules<'_>,
    now: EventTime,
) -> Result<SplitBatch, BatchError> {
    split_with(HotKeySplitting::default(), batch, rules, now)
}

/// Same as [`split`], for a batch with encoded events. An event that cannot be decoded is rejected as `unreadable`.
///
/// # Errors
/// Same as [`split`].
pub fn split_encoded(
    batch: &EncodedBatch,
    rules: &SplitRules<'_>,
    now: EventTime,
) -> Result<SplitBatch, BatchError> {
    ReceivedBatch { batch, clock: ReceiverClock::default(), now }.split(rules)
}

/// Same as [`split`], with other thresholds for hot URLs than the default. Only for tests, so that small batches have salted pages.
///
/// # Errors
/// Same as [`split`].
pub fn split_with(
    splitting: HotKeySplitting,
    batch: &v1::EventBatch,
    rules: &SplitRules<'_>,
    now: EventTime,
) -> Result<SplitBatch, BatchError> {
    let v1::EventBatch { producer, seq, sealed_at_ms, events } = batch;
    let header =
        BatchHeader { producer, seq: *seq, sealed_at_ms: *sealed_at_ms, clock: ReceiverClock::default() };
    split_events(header, events, splitting, rules, now)
}

/// Returns the columns of a block with these events, whose URLs stay as they are; `None` if one is invalid.
pub(super) fn columns_for_events(events: &[v1::Event], sealed_at_ms: i64) -> Option<v1::Columns> {
    let keep_params = KeepParams::default();
    let rules = SplitRules {
        schema: None,
        keep_params: &keep_params,
        times: TimeRules::ANY_AGE,
        shards: ShardCount::DEFAULT,
    };
    let unchanged: UrlRule = |_, url, _| Ok(CanonicalUrl::plain(url.into()));
    let sealed_at = EventTime::from_unix_ms(sealed_at_ms);
    let mut reader =
        BatchReader::new(&rules, unchanged, sealed_at, ReceiverClock::default(), events.len(), &[]);
    reader.read_all(events);
    let all: Vec<u32> = (0..events.len() as u32).collect();
    reader.rejected.is_empty().then(|| BlockBuilder::default().build(&reader, &all, Vec::new()))
}

struct BatchHeader<'a> {
    producer: &'a Bytes,
    seq: u64,
    sealed_at_ms: i64,
    clock: ReceiverClock,
}

/// Splits events of any form.
fn split_events(
    header: BatchHeader<'_>,
    events: &[impl AsEventRef],
    splitting: HotKeySplitting,
    rules: &SplitRules<'_>,
    now: EventTime,
) -> Result<SplitBatch, BatchError> {
    if events.is_empty() {
        return Err(BatchError::Empty);
    }
    if events.len() > MAX_BLOCK_EVENTS {
        return Err(BatchError::TooManyEvents(events.len()));
    }
    let producer =
        ProducerId::from_wire(header.producer).ok_or(BatchError::Producer(header.producer.len()))?;
    let sealed_at = match header.sealed_at_ms {
        0 => now,
        ms => EventTime::from_unix_ms(ms),
    };
    // Only a node knows which age is too high.
    check_seal_time(sealed_at, now, Duration::MAX).map_err(BatchError::SealTime)?;

    let reserved = rules.schema.map(Schema::dimensions).unwrap_or_default();
    let mut reader = BatchReader::new(rules, canonical::url, sealed_at, header.clock, events.len(), reserved);
    reader.read_all(events);
    if let Some(reserved) = reader.fewer_reserved_dimensions() {
        reader = BatchReader::new(rules, canonical::url, sealed_at, header.clock, events.len(), &reserved);
        reader.read_all(events);
    }
    reader.salt_hot_urls(splitting, events.len());
    let split = reader.into_split(producer, header.seq);
    debug_assert_eq!(
        split.blocks.iter().map(|block| block.event_count as usize).sum::<usize>() + split.rejected.len(),
        events.len(),
        "each event is in one block, or rejected"
    );
    Ok(split)
}

impl BatchReader<'_> {
    fn into_split(mut self, producer: ProducerId, seq: u64) -> SplitBatch {
        // The rejections of a site are in the block for the shard of its front page.
        let mut rejected_by_shard: BTreeMap<ShardId, Vec<v1::Rejected>> = BTreeMap::new();
        for ((site, bucket, reason), events) in std::mem::take(&mut self.rejected_by) {
            let shard = self.rules.shards.shard_of(page_hash(&site, "/"));
            let rejected = v1::Rejected { site, bucket_start_s: bucket.as_unix_seconds(), reason, events };
            rejected_by_shard.entry(shard).or_default().push(rejected);
        }
        let by_shard = self.events_by_shard();
        let mut builder = BlockBuilder::default();
        let mut blocks = Vec::new();
        for (shard, events) in self.rules.shards.shards().zip(by_shard.chunks()) {
            let rejected = rejected_by_shard.remove(&shard).unwrap_or_default();
            if events.is_empty() && rejected.is_empty() {
                continue;
            }
            let columns = builder.build(&self, events, rejected);
            blocks.push(self.block(producer, shard, seq, events.len(), &columns));
        }
        for &EventWithId { at, identity: DerivedId { producer, seq }, order, order_sender } in &self.with_ids
        {
            if let Ok(page) = &self.pages[self.events[at as usize].page as usize].read {
                let columns = v1::Columns { order, order_sender, ..builder.build(&self, &[at], Vec::new()) };
                blocks.push(self.block(producer, page.shard, seq, 1, &columns));
            }
        }
        let ignored = self.ignored.into_iter().map(|((why, name), events)| v1::Ignored { name, why, events });
        SplitBatch { blocks, rejected: self.rejected, ignored: ignored.collect() }
    }

    fn block(
        &self,
        producer: ProducerId,
        shard: ShardId,
        seq: u64,
        events: usize,
        columns: &v1::Columns,
    ) -> v1::Block {
        v1::Block {
            producer: producer.to_wire(),
            shard: shard.get(),
            seq,
            sealed_at_ms: self.sealed_at.as_unix_ms(),
            event_count: events as u32,
            columns: columns.encode_to_vec().into(),
        }
    }

    /// Returns the events without ids, by shard, in their original order.
    fn events_by_shard(&self) -> ByShard {
        let have_ids = self.have_ids();
        let shard_of = |(at, event): (usize, &ValidEvent)| {
            let page = self.pages[event.page as usize].read.as_ref().ok();
            page.filter(|_| !have_ids.get(at).copied().unwrap_or_default())
                .map(|page| page.shard.get() as usize)
        };
        // Counting sort: `ends` first has the number of events per shard, then their first positions, and finally their ends.
        let mut ends = vec![0_u32; self.rules.shards.get() as usize];
        for shard in self.events.iter().enumerate().filter_map(shard_of) {
            ends[shard] += 1;
        }
        let mut begin = 0;
        for end in &mut ends {
            begin += std::mem::replace(end, begin);
        }
        let mut events = vec![0; self.events.len()];
        for (at, event) in self.events.iter().enumerate() {
            if let Some(shard) = shard_of((at, event)) {
                events[ends[shard] as usize] = at as u32;
                ends[shard] += 1;
            }
        }
        ByShard { events, ends }
    }
}

/// Positions of events, grouped by shard.
struct ByShard {
    events: Vec<u32>,
    /// End of the group by shard.
    ends: Vec<u32>,
}

impl ByShard {
    /// Returns the events of each shard, by ascending shard.
    fn chunks(&self) -> impl Iterator<Item = &[u32]> {
        let mut begin = 0;
        self.ends
            .iter()
            .map(move |&end| &self.events[std::mem::replace(&mut begin, end as usize)..end as usize])
    }
}
