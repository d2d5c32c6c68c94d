//! Divides the inputs of a job into ranges of shards that fit into memory.

use super::inputs::{InputGroup, InputLoader, LoadedInputs};
use crate::jobs::JobError;
use std::ops::Range;
use std::sync::Arc;
use tidemark_model::data::blocks::sharding::{ShardCount, ShardId};
use tidemark_model::data::schema::Schema;

/// Range of shards of one group of inputs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ShardBatch {
    pub(crate) group: usize,
    pub(crate) shards: Range<u32>,
}

pub(crate) fn divide_into_batches(
    groups: &[InputGroup],
    rows_at_once: u64,
    shards: ShardCount,
) -> Vec<ShardBatch> {
    let mut batches = Vec::new();
    for (group, inputs) in groups.iter().enumerate() {
        let ranges = ranges(inputs.rows(), rows_at_once, shards);
        batches.extend(ranges.map(|shards| ShardBatch { group, shards }));
    }
    batches
}

/// Divides the shards into ranges of about `rows_at_once` rows at most, out of `rows` in total.
fn ranges(rows: u64, rows_at_once: u64, shards: ShardCount) -> impl Iterator<Item = Range<u32>> {
    let parts = rows.div_ceil(rows_at_once.max(1)).clamp(1, u64::from(shards.get()));
    let parts = parts.next_power_of_two().min(u64::from(shards.get())) as u32;
    let width = shards.get() / parts;
    (0..parts).map(move |part| part * width..(part + 1) * width)
}

/// Loads batches one at a time. Most days have only one.
pub(crate) struct ShardBatches<'a> {
    loader: &'a InputLoader,
    groups: &'a [InputGroup],
    batches: Vec<ShardBatch>,
}

impl<'a> ShardBatches<'a> {
    pub(crate) fn new(loader: &'a InputLoader, groups: &'a [InputGroup], rows_at_once: u64) -> Self {
        let batches = divide_into_batches(groups, rows_at_once, loader.segment_store.shards);
        Self { loader, groups, batches }
    }

    pub(crate) fn len(&self) -> usize {
        self.batches.len()
    }

    /// Returns the data of a batch, its schema, and its shards.
    pub(crate) async fn get(
        &self,
        at: usize,
    ) -> Result<(Arc<LoadedInputs>, Arc<Schema>, Vec<ShardId>), JobError> {
        let batch = &self.batches[at];
        let loaded = Arc::new(self.loader.load(&self.groups[batch.group], &batch.shards).await?);
        let shards = self.loader.segment_store.shards;
        let batch_shards = batch.shards.clone().filter_map(|shard| shards.shard(shard)).collect();
        Ok((loaded, Arc::clone(&self.groups[batch.group].schema), batch_shards))
    }
}
