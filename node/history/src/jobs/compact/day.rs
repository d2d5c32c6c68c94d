//! Inputs of a day's next record.
//!
//! Owns: the day's coverage, and opening the segments that its answers come from.
//! Does not own: the record (`catalog`), making segments (`merge_tables`, `cold_day`).

use super::compactor::Compactor;
use super::error::CompactError;
use crate::catalog::replacement::DayCoverage;
use crate::catalog::{DayHistory, History};
use crate::day::DayStart;
use crate::jobs::files::inputs::SegmentInput;
use crate::store::paths::ObjectPath;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::BTreeMap;
use tidemark_model::data::coverage::Coverage;
use tidemark_model::data::sharding::ShardId;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;

pub(crate) type CoverageByBucket = BTreeMap<BucketStart, BTreeMap<ShardId, Coverage>>;

impl Compactor {
    /// Returns the blocks that a day's commits cover, replaced or not.
    pub(crate) async fn coverage(
        &self,
        history: &History,
        day: &DayHistory,
    ) -> Result<CoverageByBucket, CompactError> {
        let mut coverage = CoverageByBucket::new();
        let before = match day.replacement() {
            Some(_) => self.catalog.day_coverage(day.start()).await?,
            None => None,
        };
        for (bucket, packed) in before.iter().flat_map(|before| before.buckets()) {
            let shards = coverage.entry(bucket).or_default();
            for shard in packed.shards() {
                shards.entry(shard).or_default().merge(&packed.of(shard));
            }
        }
        let commits = history.day(day.start()).into_iter().flat_map(|day| day.commits());
        for commit in commits {
            let shards = coverage.entry(commit.bucket()).or_default();
            for shard in commit.shards() {
                shards.entry(shard).or_default().merge(&commit.coverage(shard));
            }
        }
        Ok(coverage)
    }

    pub(crate) async fn put_coverage(
        &self,
        day: DayStart,
        coverage: &CoverageByBucket,
    ) -> Result<v1::Segment, CompactError> {
        let bucket = |(bucket, shards): (&BucketStart, &BTreeMap<ShardId, Coverage>)| v1::BucketCoverage {
            bucket_start_s: bucket.as_unix_seconds(),
            shards: shards.iter().map(|(&shard, blocks)| blocks.to_shard_wire(shard)).collect(),
        };
        let message = v1::DayCoverage { buckets: coverage.iter().map(bucket).collect() };
        let path = ObjectPath::Coverage { day, attempt: self.attempt() };
        let (bytes, segment) = DayCoverage::encode(&path, &message);
        self.loader.segment_store.put(&segment.path, bytes).await?;
        Ok(segment)
    }

    /// Opens the tables and rows that a day's answers come from, the oldest first. If `optional` is set, leaves out damaged
    /// ones.
    pub(crate) async fn open_queried(
        &self,
        day: &DayHistory,
        optional: bool,
    ) -> Result<Vec<SegmentInput>, CompactError> {
        let mut commits: Vec<_> = day.commits().collect();
        commits.sort_by_key(|commit| (commit.message().committed_at_ms, commit.bucket(), commit.number()));
        let committed = commits.into_iter().filter_map(|commit| commit.queried());
        let segments: Vec<v1::Segment> =
            day.form().finest_segments().iter().chain(committed).cloned().collect();
        let objects = &self.loader.segment_store;
        let open = |segment: v1::Segment| async move {
            match objects.footer(&segment).await {
                Ok(footer) => Ok(Some(SegmentInput { optional, ..SegmentInput::whole(footer, &segment) })),
                Err(error) if optional && error.is_damage() => {
                    tracing::warn!(%error, "skipped a damaged segment");
                    Ok(None)
                }
                Err(error) => Err(error),
            }
        };
        let opened: Vec<Option<SegmentInput>> =
            stream::iter(segments).map(open).buffered(self.loader.parallel).try_collect().await?;
        Ok(opened.into_iter().flatten().collect())
    }
}
