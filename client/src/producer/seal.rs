//! Conversion of a producer's events into blocks.
//!
//! Owns: the blocks of a batch before they are accepted.
//! Does not own: splitting (`tidemark_model::data::split`), sequence numbers (`sequence_numbers`).

use crate::error::SendError;
use crate::placement::region_routes::RegionRoutes;
use crate::producer::ticket::{BatchOutcome, DeliveryError, Undelivered};
use std::collections::BTreeMap;
use tidemark_model::data::block::{MAX_BLOCK_EVENTS, ProducerId};
use tidemark_model::data::split::{BatchError, SplitBatch, SplitRules, split};
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1::RefusalReason;
use tidemark_proto::{MAX_BATCH_BYTES, v1};

/// Largest size of a block without its columns: identity, times and lengths.
pub(crate) const BLOCK_OVERHEAD_BYTES: usize = 64;

/// Batch as blocks that are not accepted yet. They ascend by shard. A shard has several only if sites are bound to regions.
pub(crate) struct SealedBatch {
    pub(crate) events: Vec<v1::Event>,
    pub(crate) blocks: Vec<v1::Block>,
    pub(crate) bytes: usize,
    /// Outcome of the events that are rejected here.
    pub(crate) outcome: BatchOutcome,
    /// Blocks that exceed the size limit of nodes.
    pub(crate) too_large: Vec<Undelivered>,
}

/// Converts events into blocks without sequence numbers. Removes event ids: see `Event.id`.
pub(crate) fn seal(
    mut events: Vec<v1::Event>,
    producer: ProducerId,
    sealed_at: EventTime,
    rules: &SplitRules<'_>,
    routes: &RegionRoutes,
) -> Result<SealedBatch, SendError> {
    // Events with ids would give their block another identity. The spool needs the producer's own sequence numbers.
    for event in &mut events {
        event.id.clear();
    }
    let batch =
        v1::EventBatch { producer: producer.to_wire(), seq: 0, sealed_at_ms: sealed_at.as_unix_ms(), events };
    let split = match split_by_region(&batch, rules, routes) {
        Ok(split) => split,
        Err(error) => return Err(SendError::Batch { events: batch.events, error }),
    };
    let mut outcome = BatchOutcome { events: batch.events.len() as u64, ..BatchOutcome::default() };
    for rejection in &split.rejected {
        *outcome.rejected.entry(rejection.reason()).or_default() += 1;
        outcome.rejected_at.push((rejection.index, rejection.reason()));
    }
    let mut sealed =
        SealedBatch { events: batch.events, blocks: split.blocks, bytes: 0, outcome, too_large: Vec::new() };
    sealed.blocks.retain(|block| {
        let bytes = block.columns.len();
        let fits = bytes + BLOCK_OVERHEAD_BYTES <= MAX_BATCH_BYTES;
        if fits {
            sealed.bytes += bytes;
        } else {
            // A node could close the stream because of it, which would fail other blocks too.
            sealed.too_large.push(too_large(block))
        }
        fits
    });
    Ok(sealed)
}

/// Splits a batch so that no block has events of sites that go to different regions.
fn split_by_region(
    batch: &v1::EventBatch,
    rules: &SplitRules<'_>,
    routes: &RegionRoutes,
) -> Result<SplitBatch, BatchError> {
    let sealed_at = EventTime::from_unix_ms(batch.sealed_at_ms);
    let mut groups: BTreeMap<_, Vec<u32>> = BTreeMap::new();
    if routes.separates_sites() && batch.events.len() <= MAX_BLOCK_EVENTS {
        for (index, event) in (0..).zip(&batch.events) {
            groups.entry(routes.group_of(&event.site)).or_default().push(index);
        }
    }
    if groups.len() < 2 {
        return split(batch, rules, sealed_at);
    }
    let mut all = SplitBatch::default();
    for indexes in groups.into_values() {
        let events = indexes.iter().map(|&index| batch.events[index as usize].clone()).collect();
        let group = v1::EventBatch { producer: batch.producer.clone(), events, ..*batch };
        let SplitBatch { blocks, rejected, .. } = split(&group, rules, sealed_at)?;
        all.blocks.extend(blocks);
        all.rejected.extend(
            rejected
                .into_iter()
                .map(|rejection| v1::Rejection { index: indexes[rejection.index as usize], ..rejection }),
        );
    }
    all.blocks.sort_by_key(|block| block.shard);
    all.rejected.sort_by_key(|rejection| rejection.index);
    Ok(all)
}

fn too_large(block: &v1::Block) -> Undelivered {
    let message = format!("the block has {} bytes: make smaller batches", block.columns.len());
    let why = DeliveryError::Refused { reason: RefusalReason::TooLarge, message };
    Undelivered { shard: Some(block.shard), events: u64::from(block.event_count), why }
}
