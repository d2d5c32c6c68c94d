//! Conversion of a producer's events into blocks.
//!
//! Invariant: no event is refused, or loses a name, because of another event of its batch.

use crate::error::SendError;
use crate::placement::region_routes::RegionRoutes;
use crate::producer::ticket::BatchOutcome;
use std::collections::BTreeMap;
use tidemark_model::data::blocks::block::{MAX_BLOCK_EVENTS, ProducerId};
use tidemark_model::data::blocks::order::mark_order;
use tidemark_model::data::blocks::split::{
    BatchError, SplitBatch, SplitRules, divide_block, group_by_names, split,
};
use tidemark_model::data::time::EventTime;
use tidemark_proto::v1::IgnoredWhy;
use tidemark_proto::{MAX_BATCH_BYTES, v1};

/// Largest size of a block without its columns: identity, times and lengths.
pub(crate) const BLOCK_OVERHEAD_BYTES: usize = 64;

/// Batch as blocks that are not accepted yet. They ascend by shard. A shard has several if its events cannot share one.
pub(crate) struct SealedBatch {
    pub(crate) events: Vec<v1::Event>,
    pub(crate) blocks: Vec<v1::Block>,
    /// Outcome of the events that are rejected here.
    pub(crate) outcome: BatchOutcome,
}

/// Converts events into blocks without sequence numbers. Each event with an id becomes an order.
pub(crate) fn seal(
    events: Vec<v1::Event>,
    producer: ProducerId,
    sealed_at: EventTime,
    rules: &SplitRules<'_>,
    routes: &RegionRoutes,
) -> Result<SealedBatch, SendError> {
    let batch =
        v1::EventBatch { producer: producer.to_wire(), seq: 0, sealed_at_ms: sealed_at.as_unix_ms(), events };
    let split = match split_by_site(&batch, rules, routes) {
        Ok(split) => split,
        Err(error) => return Err(SendError::Batch { events: batch.events, error }),
    };
    let mut outcome = BatchOutcome { events: batch.events.len() as u64, ..BatchOutcome::default() };
    for rejection in &split.rejected {
        *outcome.rejected.entry(rejection.reason()).or_default() += 1;
        outcome.rejected_at.push((rejection.index, rejection.reason()));
    }
    let mut blocks = Vec::with_capacity(split.blocks.len());
    for mut block in split.blocks {
        mark_order(&mut block, producer);
        divide_block(block, MAX_BATCH_BYTES - BLOCK_OVERHEAD_BYTES, rules.shards, &mut blocks);
    }
    blocks.sort_by_key(|block| block.shard);
    Ok(SealedBatch { events: batch.events, blocks, outcome })
}

/// Splits a batch so that no block has sites that go to different regions, or of which nodes may refuse only some.
fn split_by_site(
    batch: &v1::EventBatch,
    rules: &SplitRules<'_>,
    routes: &RegionRoutes,
) -> Result<SplitBatch, BatchError> {
    let mut groups: BTreeMap<_, Vec<u32>> = BTreeMap::new();
    if routes.separates_sites() && batch.events.len() <= MAX_BLOCK_EVENTS {
        let mut start = 0;
        for run in batch.events.chunk_by(|a, b| a.site == b.site) {
            let end = start + run.len() as u32;
            groups.entry(routes.group_of(&run[0].site)).or_default().extend(start..end);
            start = end;
        }
    }
    if groups.len() < 2 {
        return split_by_names(batch, rules);
    }
    split_groups(batch, groups.into_values(), |group| split_by_names(group, rules))
}

/// Splits a batch so that each block has room for the names of its events.
fn split_by_names(batch: &v1::EventBatch, rules: &SplitRules<'_>) -> Result<SplitBatch, BatchError> {
    let sealed_at = EventTime::from_unix_ms(batch.sealed_at_ms);
    let whole = split(batch, rules, sealed_at)?;
    if whole.ignored.iter().all(|ignored| ignored.why() != IgnoredWhy::DroppedName) {
        return Ok(whole);
    }
    let groups = group_by_names(&batch.events, rules.schema);
    if groups.len() < 2 {
        return Ok(whole);
    }
    split_groups(batch, groups, |group| split(group, rules, sealed_at))
}

/// Splits the events at each list of positions as a batch of their own.
fn split_groups(
    batch: &v1::EventBatch,
    groups: impl IntoIterator<Item = Vec<u32>>,
    split_group: impl Fn(&v1::EventBatch) -> Result<SplitBatch, BatchError>,
) -> Result<SplitBatch, BatchError> {
    let mut all = SplitBatch::default();
    for indexes in groups {
        let events = indexes.iter().map(|&index| batch.events[index as usize].clone()).collect();
        let group = v1::EventBatch { producer: batch.producer.clone(), events, ..*batch };
        let SplitBatch { blocks, rejected, .. } = split_group(&group)?;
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

#[cfg(test)]
mod tests;
