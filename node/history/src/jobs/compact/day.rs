//! Committed state of a day, in the form that its replacement stores.
//!
//! Owns: the replaced commits, the raw segments that stay, the day's coverage, and the inputs of a compaction.
//! Does not own: making segments (`day_segments`).
//!
//! Invariant: a bucket keeps all of its raw segments, or none. A part of them would give wrong numbers.

use super::compactor::Compactor;
use super::error::CompactError;
use crate::catalog::replacement::DayCoverage;
use crate::catalog::{DayHistory, History};
use crate::day::DayStart;
use crate::jobs::files::inputs::{InputGroup, RollupInput};
use crate::store::paths::ObjectPath;
use futures::{StreamExt as _, TryStreamExt as _, stream};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tidemark_model::data::coverage::Coverage;
use tidemark_model::data::schema::Schema;
use tidemark_model::data::sharding::ShardId;
use tidemark_model::data::time::BucketStart;
use tidemark_proto::v1;

pub(crate) type CoverageByBucket = BTreeMap<BucketStart, BTreeMap<ShardId, Coverage>>;

/// Returns the entry of a day's record for the buckets whose events have expired.
pub(crate) fn expired_bucket_starts(day: &DayHistory) -> Vec<u32> {
    day.expired_buckets().map(BucketStart::as_unix_seconds).collect()
}

/// Returns the buckets of a day with committed data, with all of their commits replaced.
pub(crate) fn replaced_buckets(day: &DayHistory) -> Vec<v1::ReplacedBucket> {
    let replaced = day.replacement().map(|replacement| &replacement.day.buckets).into_iter().flatten();
    let replaced = replaced.filter_map(|bucket| BucketStart::from_unix_seconds(bucket.bucket_start_s));
    // A rebuild replaces lost commits, too.
    let committed = day.newest_commits().map(|(bucket, _)| bucket);
    let buckets: BTreeSet<BucketStart> = replaced.chain(committed).collect();
    let bucket = |bucket: BucketStart| v1::ReplacedBucket {
        bucket_start_s: bucket.as_unix_seconds(),
        through: day.next_number(bucket).saturating_sub(1),
        raw: raw_segments(day, bucket),
    };
    buckets.into_iter().map(bucket).collect()
}

/// Returns the raw segments with all blocks of a bucket; none if some are no longer kept.
pub(crate) fn raw_segments(day: &DayHistory, bucket: BucketStart) -> Vec<v1::Segment> {
    let bucket_history = day.bucket(bucket);
    let replaced = day.replacement().and_then(|replacement| replacement.bucket(bucket));
    let before = replaced.map(|replaced| &replaced.raw);
    if before.is_some_and(Vec::is_empty) {
        return Vec::new();
    }
    // A commit that only repeated blocks has lost both of its segments.
    let commits = bucket_history.commits.iter().map(|commit| commit.message());
    let commits = commits.filter(|commit| commit.rollup.is_some() || commit.raw.is_some());
    let since: Option<Vec<v1::Segment>> = commits.map(|commit| commit.raw.clone()).collect();
    let Some(since) = since else { return Vec::new() };
    before.into_iter().flatten().cloned().chain(since).collect()
}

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

    /// Opens the rollup segments that a day's answers come from, the oldest first. If `optional` is set, leaves out damaged
    /// ones.
    pub(crate) async fn rollups(
        &self,
        day: &DayHistory,
        optional: bool,
    ) -> Result<Vec<RollupInput>, CompactError> {
        let replacement = day.replacement();
        let of_days = day.is_summarized();
        let before = replacement
            .map(|replacement| if of_days { &replacement.day.days } else { &replacement.day.five_minutes });
        let before = before.into_iter().flatten().map(|segment| (segment, of_days));
        let mut commits: Vec<_> = day.commits().collect();
        commits.sort_by_key(|commit| (commit.message().committed_at_ms, commit.bucket(), commit.number()));
        let since = commits.into_iter().filter_map(|commit| Some((commit.message().rollup.as_ref()?, false)));
        let segments: Vec<(v1::Segment, bool)> =
            before.chain(since).map(|(segment, of_days)| (segment.clone(), of_days)).collect();
        let objects = &self.loader.segment_store;
        let open = |(segment, of_days): (v1::Segment, bool)| async move {
            match objects.footer(&segment).await {
                Ok(footer) => {
                    Ok(Some(RollupInput { optional, ..RollupInput::whole(footer, &segment, of_days) }))
                }
                Err(error) if optional && error.is_damage() => {
                    tracing::warn!(%error, "skipped a damaged segment");
                    Ok(None)
                }
                Err(error) => Err(error),
            }
        };
        let opened: Vec<Option<RollupInput>> =
            stream::iter(segments).map(open).buffered(self.loader.parallel).try_collect().await?;
        Ok(opened.into_iter().flatten().collect())
    }
}

/// Groups inputs by schema. Schemas with the same names form one group, which uses the order of names in the newest one.
pub(crate) fn by_schema(rollups: Vec<RollupInput>) -> Vec<InputGroup> {
    let mut groups: Vec<InputGroup> = Vec::new();
    for rollup in rollups {
        let schema = Arc::clone(rollup.footer.schema());
        let group = group_of(&mut groups, &schema);
        group.schema = schema;
        group.rollups.push(rollup);
    }
    groups
}

/// Returns the group of a schema. Adds the group if it is new.
pub(crate) fn group_of<'a>(groups: &'a mut Vec<InputGroup>, schema: &Arc<Schema>) -> &'a mut InputGroup {
    let at = groups.iter().position(|group| is_same(&group.schema, schema)).unwrap_or_else(|| {
        groups.push(InputGroup::new(Arc::clone(schema)));
        groups.len() - 1
    });
    &mut groups[at]
}

/// Returns whether both schemas name the same dimensions and measures, in any order.
pub(crate) fn is_same(a: &Schema, b: &Schema) -> bool {
    let names = |schema: &Schema| -> (BTreeSet<String>, BTreeSet<String>) {
        let measures = schema.measures().iter().map(ToString::to_string);
        (schema.dimensions().iter().cloned().collect(), measures.collect())
    };
    a == b || names(a) == names(b)
}
