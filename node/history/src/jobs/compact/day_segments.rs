//! Makes the segments of a day, a batch of shards at a time.
//!
//! Owns: the number of rows in memory at once, the passes over the inputs, and writing the segments.
//! Does not own: choosing the inputs (`day`, `rebuild`), replacing other segments (`replace`).
//!
//! Invariant: the rows are a function of the inputs. The number of rows in memory only determines the division into
//! segments.

use super::compactor::Compactor;
use super::cutoffs::{CutoffFinder, dimensions_over_limit};
use super::error::CompactError;
use super::inputs::{InputGroup, InputLoader, LoadedInputs};
use super::layout;
use crate::day::{DAY_SECONDS, DayStart};
use crate::format::day_rows::DayRows;
use crate::format::segment::{EncodedSegment, RollupWriter, RowGroup};
use crate::store::paths::{DaySegment, ObjectPath};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;
use tidemark_model::data::bucket::Bucket;
use tidemark_model::data::rows::SegmentRows;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::sharding::{ShardCount, ShardId};
use tidemark_model::data::time::{BUCKET_SECONDS, BucketStart};
use tidemark_model::query::scan::{CardinalityCutoffs, DimensionOfBucket};
use tidemark_proto::v1;
use tidemark_server::work;

/// Maximum number of sketches in memory. Each has one hash more than the limit on values.
const MAX_SKETCHES: usize = 256;

/// New segments of a day, stored.
#[derive(Debug, Default)]
pub(crate) struct DaySegments {
    pub(crate) five_minutes: Vec<v1::Segment>,
    pub(crate) days: Vec<v1::Segment>,
}

/// Range of shards of one group of inputs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct ShardBatch {
    pub(crate) group: usize,
    pub(crate) shards: Range<u32>,
}

/// Divides the shards into ranges of about `rows_at_once` rows at most, out of `rows` in total.
pub(crate) fn ranges(rows: u64, rows_at_once: u64, shards: ShardCount) -> impl Iterator<Item = Range<u32>> {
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
        let mut batches = Vec::new();
        for (group, inputs) in groups.iter().enumerate() {
            let ranges = ranges(inputs.rows(), rows_at_once, loader.segment_store.shards);
            batches.extend(ranges.map(|shards| ShardBatch { group, shards }));
        }
        Self { loader, groups, batches, last: None }
    }

    async fn load(&mut self, at: usize) -> Result<Arc<LoadedInputs>, CompactError> {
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
    pub(crate) async fn cutoffs(&mut self) -> Result<CardinalityCutoffs, CompactError> {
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
    ) -> Result<(Arc<LoadedInputs>, Arc<Schema>, Vec<ShardId>), CompactError> {
        let loaded = self.load(at).await?;
        let batch = &self.batches[at];
        let shards = self.loader.segment_store.shards;
        let batch_shards = batch.shards.clone().filter_map(|shard| shards.shard(shard)).collect();
        Ok((loaded, Arc::clone(&self.groups[batch.group].schema), batch_shards))
    }
}

pub(crate) fn first_bucket(day: DayStart) -> BucketStart {
    BucketStart::containing(day.time())
}

impl Compactor {
    pub(crate) async fn make(
        &self,
        day_rows: &DayRows,
        groups: &[InputGroup],
        keep_five_minutes: bool,
    ) -> Result<DaySegments, CompactError> {
        let day = DayStart::of(day_rows.first());
        let mut batches = ShardBatches::new(&self.loader, groups, self.settings.rows_at_once);
        let cutoffs = Arc::new(batches.cutoffs().await?);
        let mut made = DaySegments::default();
        let attempt = self.attempt();
        for at in 0..batches.len() {
            let (loaded, schema, shards) = batches.get(at).await?;
            let encoder = self.encoder(schema, shards);
            let name = |n| DaySegment { day, writer: self.settings.writer.clone(), attempt, n };
            if keep_five_minutes {
                let encoder = encoder.clone();
                let loaded = Arc::clone(&loaded);
                let written = work::run_on_own_thread(move || encoder.five_minutes(&loaded)).await?;
                let path = ObjectPath::DayFiveMinutes(name(made.five_minutes.len() as u32));
                self.store(&mut made.five_minutes, path, written).await?;
            }
            let cutoffs = Arc::clone(&cutoffs);
            let day_rows = day_rows.clone();
            let written = work::run_on_own_thread(move || encoder.days(&loaded, &cutoffs, &day_rows)).await?;
            let path = ObjectPath::DayRollup(name(made.days.len() as u32));
            self.store(&mut made.days, path, written).await?;
        }
        Ok(made)
    }

    /// Makes and stores only five-minute rows. `path` returns the path of a segment by its number.
    pub(crate) async fn make_five_minutes(
        &self,
        groups: &[InputGroup],
        path: impl Fn(u32) -> ObjectPath,
    ) -> Result<Vec<v1::Segment>, CompactError> {
        let mut batches = ShardBatches::new(&self.loader, groups, self.settings.rows_at_once);
        let mut made = Vec::new();
        for at in 0..batches.len() {
            let (loaded, schema, shards) = batches.get(at).await?;
            let encoder = self.encoder(schema, shards);
            let written = work::run_on_own_thread(move || encoder.five_minutes(&loaded)).await?;
            let path = path(made.len() as u32);
            self.store(&mut made, path, written).await?;
        }
        Ok(made)
    }

    fn encoder(&self, schema: Arc<Schema>, shards: Vec<ShardId>) -> SegmentEncoder {
        SegmentEncoder { schema, shards, count: self.settings.shards, rows: self.settings.group_rows }
    }

    async fn store(
        &self,
        segments: &mut Vec<v1::Segment>,
        path: ObjectPath,
        written: Option<EncodedSegment>,
    ) -> Result<(), CompactError> {
        let Some(written) = written else { return Ok(()) };
        let path = path.to_string();
        segments.push(written.to_segment(&path));
        self.loader.segment_store.put(&path, written.bytes).await?;
        Ok(())
    }
}

#[derive(Clone)]
struct SegmentEncoder {
    schema: Arc<Schema>,
    shards: Vec<ShardId>,
    count: ShardCount,
    rows: usize,
}

impl SegmentEncoder {
    fn five_minutes(&self, loaded: &LoadedInputs) -> Result<Option<EncodedSegment>, CompactError> {
        let Some(&shard) = self.shards.first() else { return Ok(None) };
        self.write(&layout::five_minutes(&self.schema, loaded, shard), BUCKET_SECONDS)
    }

    fn days(
        &self,
        loaded: &LoadedInputs,
        cutoffs: &CardinalityCutoffs,
        day_rows: &DayRows,
    ) -> Result<Option<EncodedSegment>, CompactError> {
        let Some(&shard) = self.shards.first() else { return Ok(None) };
        self.write(&layout::days(&self.schema, loaded, cutoffs, (day_rows, shard, self.count)), DAY_SECONDS)
    }

    fn write(&self, rows: &SegmentRows, row_seconds: u32) -> Result<Option<EncodedSegment>, CompactError> {
        if rows.is_empty() {
            return Ok(None);
        }
        let mut writer = RollupWriter::new(&rows.schema, row_seconds, self.count)?;
        writer.push_divided(RowGroup { shards: &self.shards, rows }, self.rows)?;
        Ok(Some(writer.finish()?))
    }
}

pub(crate) fn by_bucket(buckets: &[Arc<Bucket>]) -> BTreeMap<BucketStart, Vec<Arc<Bucket>>> {
    let mut by_bucket: BTreeMap<BucketStart, Vec<Arc<Bucket>>> = Default::default();
    for bucket in buckets {
        by_bucket.entry(bucket.start()).or_default().push(Arc::clone(bucket));
    }
    by_bucket
}
