//! Divides the inputs of a job into ranges of shards that fit into memory.
//!
//! Owns: the number of rows in memory at once, and the passes that find the cutoffs of all ranges together.
//! Does not own: loading a range (`inputs`).

use super::cutoffs::{CutoffFinder, dimensions_over_limit};
use super::inputs::{InputGroup, InputLoader, LoadedInputs};
use crate::jobs::JobError;
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::Arc;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::sharding::{ShardCount, ShardId};
use tidemark_model::query::scan::{CardinalityCutoffs, DimensionOfBucket};
use tidemark_server::work;

/// Maximum number of sketches in memory. Each has one hash more than the limit on values.
const MAX_SKETCHES: usize = 256;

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

/// Loads batches, and keeps the last one. Most days have only one batch.
pub(crate) struct ShardBatches<'a> {
    loader: &'a InputLoader,
    groups: &'a [InputGroup],
    batches: Vec<ShardBatch>,
    last: Option<(usize, Arc<LoadedInputs>)>,
}

impl<'a> ShardBatches<'a> {
    pub(crate) fn new(loader: &'a InputLoader, groups: &'a [InputGroup], rows_at_once: u64) -> Self {
        let batches = divide_into_batches(groups, rows_at_once, loader.segment_store.shards);
        Self { loader, groups, batches, last: None }
    }

    async fn load(&mut self, at: usize) -> Result<Arc<LoadedInputs>, JobError> {
        if let Some((last, loaded)) = &self.last
            && *last == at
        {
            return Ok(Arc::clone(loaded));
        }
        // The previous batch leaves memory before the next one is read.
        self.last = None;
        let batch = &self.batches[at];
        let loaded = Arc::new(self.loader.load(&self.groups[batch.group], &batch.shards).await?);
        self.last = Some((at, Arc::clone(&loaded)));
        Ok(loaded)
    }

    /// Returns the cutoffs over all batches together.
    pub(crate) async fn cutoffs(&mut self) -> Result<CardinalityCutoffs, JobError> {
        let limit = self.loader.limit;
        // If all batches together exceed the limit, at least one of them exceeds its share.
        let share = u64::from(limit) / (self.batches.len().max(1) as u64);
        let mut contested: BTreeSet<DimensionOfBucket> = BTreeSet::new();
        for at in 0..self.batches.len() {
            let loaded = self.load(at).await?;
            contested.append(
                &mut work::run_on_own_thread(move || dimensions_over_limit(&loaded.buckets, share)).await,
            );
        }
        let contested: Vec<DimensionOfBucket> = contested.into_iter().collect();
        let mut cutoffs = CardinalityCutoffs::default();
        for some in contested.chunks(MAX_SKETCHES) {
            let mut finder = CutoffFinder::new(some.to_vec(), limit);
            for at in 0..self.batches.len() {
                let loaded = self.load(at).await?;
                finder = work::run_on_own_thread(move || {
                    finder.add(&loaded.buckets);
                    finder
                })
                .await;
            }
            finder.finish(&mut cutoffs);
        }
        Ok(cutoffs)
    }

    pub(crate) fn len(&self) -> usize {
        self.batches.len()
    }

    pub(crate) fn batch(&self, at: usize) -> &ShardBatch {
        &self.batches[at]
    }

    /// Returns the data of a batch, its schema, and its shards.
    pub(crate) async fn get(
        &mut self,
        at: usize,
    ) -> Result<(Arc<LoadedInputs>, Arc<Schema>, Vec<ShardId>), JobError> {
        let loaded = self.load(at).await?;
        let batch = &self.batches[at];
        let shards = self.loader.segment_store.shards;
        let batch_shards = batch.shards.clone().filter_map(|shard| shards.shard(shard)).collect();
        Ok((loaded, Arc::clone(&self.groups[batch.group].schema), batch_shards))
    }
}
