//! Record of the events of a batch that were rejected as `from_future`.
//!
//! A batch that is sealed on receipt has a later seal time in each attempt, so its events become acceptable. They cannot count then, because
//! their blocks are duplicates. The record is a block without events. Its producer derives from the batch, and its number says how many of the
//! latest events were rejected. So journals and commits answer for it like for any block, and no file is read.
//!
//! Events with ids are left out: each is a block of its own, which counts once it is acceptable.

use super::Inner;
use super::identities::OPTIONAL_LOOKUP;
use futures::StreamExt as _;
use futures::stream::FuturesUnordered;
use prost::Message as _;
use std::cmp::Reverse;
use std::sync::Arc;
use tidemark_history::regions::parts::CoverageByShard;
use tidemark_model::cluster::identity_scope::{IdentityScope, SiteSet};
use tidemark_model::data::blocks::block::{BlockId, ProducerId};
use tidemark_model::data::blocks::coverage::Coverage;
use tidemark_model::data::blocks::order::record_block;
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId, page_hash};
use tidemark_model::data::events::event::MAX_AHEAD;
use tidemark_model::data::events::event_ref::{EventRef, site_of};
use tidemark_model::data::time::EventTime;
use tidemark_model::data::web::canonical;
use tidemark_proto::encoded::EncodedBatch;
use tidemark_proto::v1;
use tidemark_proto::v1::Reason;

/// Most events that are read to save the lookup of a record. A larger batch shares the cost of the lookup among its events.
const MAX_EVENTS_TO_READ: usize = 128;

/// Place of the record of one batch.
pub(super) struct FutureRecord {
    producer: ProducerId,
    shard: ShardId,
}

impl FutureRecord {
    /// Returns `None` for a batch without a valid site, of which nothing ever counts.
    pub(super) fn new(producer: ProducerId, seq: u64, sites: &SiteSet, shards: ShardCount) -> Option<Self> {
        let shard = shards.shard_of(page_hash(sites.first()?, "/"));
        let producer = IdentityScope::for_sites(sites).producer(producer.child(&seq.to_be_bytes()));
        Some(Self { producer, shard })
    }

    /// Returns the number of events that an earlier attempt has recorded, or 0. Without an answer the batch is judged as it is now: no event
    /// counts twice for that.
    pub(super) async fn find(&self, inner: &Inner, events: usize) -> usize {
        let mut numbers = Coverage::default();
        for number in 1..=events {
            numbers.insert(self.producer, number as u64);
        }
        let wanted = CoverageByShard::from([(self.shard, numbers)]);
        let routing = Arc::clone(&inner.router.routing.borrow());
        // All owners have the record of an acknowledged batch, so one answer is enough.
        let is_owner = routing.placement.readers(self.shard).any(|owner| owner.id == inner.id);
        let mut calls = FuturesUnordered::new();
        for owner in routing.placement.readers(self.shard) {
            if !is_owner || owner.id == inner.id {
                calls.push(inner.ask_owner(owner, &wanted, OPTIONAL_LOOKUP));
            }
        }
        while let Some(reply) = calls.next().await {
            let Ok(reply) = reply else { continue };
            let Some(known) = reply.known.get(&self.shard) else { return 0 };
            return (1..=events).rfind(|&number| known.contains(self.producer, number as u64)).unwrap_or(0);
        }
        0
    }

    /// Returns the record of a first attempt with these rejections; `None` if it needs none.
    pub(super) fn block(
        &self,
        batch: &EncodedBatch,
        rejected: &[v1::Rejection],
        sealed_at: EventTime,
    ) -> Option<v1::Block> {
        let first = rejected.iter().find(|rejection| rejection.reason() == Reason::FromFuture)?;
        let site = std::str::from_utf8(site_of(batch.events.get(first.index as usize)?)?).ok()?;
        let limit_ms = sealed_at.plus(MAX_AHEAD).as_unix_ms();
        let events = latest_first(batch).iter().take_while(|event| event.time_ms > limit_ms).count();
        let site = canonical::site(site).ok()?.into_owned();
        let id = BlockId { producer: self.producer, shard: self.shard, seq: events as u64 };
        (events > 0).then(|| record_block(id, site, sealed_at, sealed_at.as_unix_ms()))
    }
}

/// Returns false if no attempt of a batch can have left a record.
pub(super) fn may_have_record(batch: &EncodedBatch) -> bool {
    batch.events.len() > MAX_EVENTS_TO_READ || !latest_first(batch).is_empty()
}

/// Gives the latest events a time that is from the future under any seal time.
pub(super) fn reject_latest(batch: &mut EncodedBatch, events: usize) {
    let never = v1::Event { time_ms: EventTime::MAX.as_unix_ms(), ..v1::Event::default() }.encode_to_vec();
    for TimedEvent { position, .. } in latest_first(batch).into_iter().take(events) {
        // The last value of a field counts.
        batch.events[position] = [&batch.events[position][..], &never[..]].concat().into();
    }
}

struct TimedEvent {
    position: usize,
    time_ms: i64,
}

/// Returns the events with a time and without an id.
fn latest_first(batch: &EncodedBatch) -> Vec<TimedEvent> {
    let mut event = EventRef::default();
    let mut timed = Vec::new();
    for (position, encoded) in batch.events.iter().enumerate() {
        if event.read(encoded).is_ok() && event.id.is_empty() && event.time_ms != 0 {
            timed.push(TimedEvent { position, time_ms: event.time_ms });
        }
    }
    timed.sort_by_key(|event| Reverse(event.time_ms));
    timed
}
